//! Names of resources in JSON responses.

use crate::ids::{ConfigKind, ConfigResource, Uuid, base64};
use crate::image::QuotaEntity;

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

/// An entity with quotas, like `user=alice`.
pub fn quota_key(QuotaEntity(parts): &QuotaEntity) -> String {
    let part = |(kind, name): &(String, Option<String>)| {
        format!("{kind}={}", name.as_deref().unwrap_or("<default>"))
    };
    parts.iter().map(part).collect::<Vec<_>>().join(",")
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
