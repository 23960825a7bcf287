//! Names of resources in JSON responses.

use crate::base::ids::{ConfigKind, ConfigResource, Uuid, base64};
use crate::image::QuotaEntity;

/// Stands for the default of a kind of entity.
const DEFAULT_NAME: &str = "<default>";

/// A UUID in Kafka's base64 form.
pub fn id(id: Uuid) -> String {
    base64(id).to_string()
}

/// A resource as a single word, like `topic:orders`.
pub fn config_key(resource: &ConfigResource) -> String {
    format!("{}:{}", resource_type(resource.kind), resource.name)
}

/// The resource of such a word.
pub fn parse_config_key(key: &str) -> Option<ConfigResource> {
    use ConfigKind::{Broker, ClientMetrics, Group, Topic};
    let (kind, name) = key.split_once(':')?;
    let kind = [Topic, Broker, ClientMetrics, Group]
        .into_iter()
        .find(|candidate| resource_type(*candidate) == kind)?;
    Some(ConfigResource { kind, name: name.to_owned() })
}

/// An entity with quotas, like `user=alice`. A name that could be read as the default, or as two names, is quoted after a
/// colon instead: `user:"<default>"`.
pub fn quota_key(QuotaEntity(parts): &QuotaEntity) -> String {
    let part = |(kind, name): &(String, Option<String>)| match name {
        None => format!("{kind}={DEFAULT_NAME}"),
        Some(name) if is_ambiguous_name(name) => {
            format!("{kind}:\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\""))
        }
        Some(name) => format!("{kind}={name}"),
    };
    parts.iter().map(part).collect::<Vec<_>>().join(",")
}

/// Returns the user name of a quota entity.
pub fn quota_user(QuotaEntity(parts): &QuotaEntity) -> Option<&str> {
    parts.iter().find(|(kind, _)| kind == QuotaEntity::USER)?.1.as_deref()
}

/// Other commas stay as they are, for example those in the subject of a certificate.
fn is_ambiguous_name(name: &str) -> bool {
    let begins_part = |text: &str| {
        let kind = text.split_once(['=', ':']).map(|(kind, _)| kind);
        matches!(kind, Some("user" | "client-id" | "ip"))
    };
    name == DEFAULT_NAME || name.split(',').skip(1).any(begins_part)
}

/// The name of a resource type.
pub fn resource_type(kind: ConfigKind) -> &'static str {
    match kind {
        ConfigKind::Topic => "topic",
        ConfigKind::Broker => "broker",
        ConfigKind::ClientMetrics => "client-metrics",
        ConfigKind::Group => "group",
    }
}

/// The name of a SCRAM mechanism.
pub fn mechanism(number: i8) -> String {
    match number {
        1 => "SCRAM-SHA-256".to_owned(),
        2 => "SCRAM-SHA-512".to_owned(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_entities_have_different_quota_keys() {
        let key = |parts: &[(&str, Option<&str>)]| {
            let part =
                |(kind, name): &(&str, Option<&str>)| ((*kind).to_owned(), name.map(str::to_owned));
            quota_key(&QuotaEntity(parts.iter().map(part).collect()))
        };
        assert_eq!(key(&[("user", None)]), "user=<default>");
        assert_eq!(key(&[("user", Some("<default>"))]), r#"user:"<default>""#);
        assert_eq!(key(&[("user", Some("CN=a,OU=b"))]), "user=CN=a,OU=b");
        assert_eq!(key(&[("client-id", Some("a")), ("user", Some("b"))]), "client-id=a,user=b");
        assert_eq!(key(&[("client-id", Some("a,user=b"))]), r#"client-id:"a,user=b""#);
        assert_eq!(
            key(&[("client-id", Some(r#"a,user:"<default>""#))]),
            r#"client-id:"a,user:\"<default>\"""#
        );
    }
}
