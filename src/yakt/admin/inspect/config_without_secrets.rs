//! A configuration as it can be given to strangers.
//!
//! Only values that are known not to be secret are shown. Even the name of an unknown key is left out: a line of a private
//! key or of a login becomes a key if the backslash before it is missing.

use std::collections::BTreeMap;

use yakt_core::base::text::escaping::escape_line;
use yakt_core::base::text::phrases::count_text;
use yakt_core::rules::configs::config_keys::{self, BROKER};
use yakt_core::settings::security_keys::SECURITY_KEYS;
use yakt_core::settings::supported_keys;

const HIDDEN: &str = "[hidden]";
/// A key is secret if its name ends in one of these. Kafka's table does not have all keys that YAKt reads.
const SECRET_ENDINGS: [&str; 6] =
    ["password", "secret", ".key", ".config", ".chain", ".certificates"];
/// A value with one of these has probably taken in the next line, because of a backslash at its end.
const SECRET_MARKS: [&str; 6] =
    ["password", "secret=", "secret.key", "keystore.key", "jaas.config", "-----begin"];

/// One line for each known key, and one with the number of the others.
pub(crate) fn format_without_secrets(properties: &BTreeMap<String, String>) -> String {
    let line = |(key, value): (&String, &String)| {
        let line = format!("{key}={}", public_value(known_name(key)?, value));
        Some(escape_line(&line).into_owned())
    };
    let mut lines: Vec<_> = properties.iter().filter_map(line).collect();
    let unknown_count = properties.len() - lines.len();
    if unknown_count > 0 {
        lines.push(format!("# Left out: {}.", count_text(unknown_count, "unknown key")));
    }
    lines.join("\n")
}

/// The name of a known key, without the listener and the SASL mechanism before it.
fn known_name(key: &str) -> Option<&str> {
    let is_known = |name: &&str| {
        supported_keys::find(name).is_some()
            || config_keys::find(BROKER, name).is_some()
            || SECURITY_KEYS.iter().any(|known_key| known_key.name == *name)
    };
    if let Some(rest) = key.strip_prefix("listener.name.") {
        return rest.match_indices('.').map(|(index, _)| &rest[index + 1..]).find(is_known);
    }
    let is_provider_class = key.starts_with("config.providers.") && key.ends_with(".class");
    Some(key).filter(|key| is_provider_class || is_known(key))
}

fn public_value(name: &str, value: &str) -> String {
    let lowercase = value.to_lowercase();
    let is_secret = config_keys::find(BROKER, name).is_some_and(|key| key.is_sensitive())
        || (SECRET_ENDINGS.iter().any(|ending| name.ends_with(ending)) && !name.starts_with("yakt."))
        || SECRET_MARKS.iter().any(|mark| lowercase.contains(mark))
        // A URL can have a login, or a token in its query.
        || (name.ends_with(".url") && value.contains(['@', '?', '#']))
        || (name.ends_with("listeners") && value.contains('@'));
    if is_secret && !value.is_empty() { HIDDEN } else { value }.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::settings::parse_properties;

    #[test]
    fn only_known_and_public_values_are_shown() {
        let file = r#"
            node.id=1
            log.retention.hours=24
            yakt.moves.client.config=/etc/secrets/client.properties
            config.providers.vault.class=Vault
            config.providers.vault.param.token=SECRET
            delegation.token.secret.key=SECRET
            ssl.key.password=
            ssl.keystore.key=SECRET
            SECRET+/line+of+a+key
            ssl.keystore.pasword=SECRET
            ssl.keystore.location=C:\
            ssl.keystore.password=SECRET
            listener.name.a.ssl.client.auth=required
            listener.name.a.b.ssl.truststore.password=SECRET
            listener.name.a.plain.sasl.jaas.config=Module required user_a=SECRET
              user_b="SECRET";
            sasl.oauthbearer.client.credentials.client.secret=SECRET
            sasl.oauthbearer.jwks.endpoint.url=https://idp/keys
            sasl.oauthbearer.token.endpoint.url=https://a:SECRET@idp/token
        "#;
        expect_test::expect![[r#"
            config.providers.vault.class=Vault
            delegation.token.secret.key=[hidden]
            listener.name.a.b.ssl.truststore.password=[hidden]
            listener.name.a.plain.sasl.jaas.config=[hidden]
            listener.name.a.ssl.client.auth=required
            log.retention.hours=24
            node.id=1
            sasl.oauthbearer.client.credentials.client.secret=[hidden]
            sasl.oauthbearer.jwks.endpoint.url=https://idp/keys
            sasl.oauthbearer.token.endpoint.url=[hidden]
            ssl.key.password=
            ssl.keystore.key=[hidden]
            ssl.keystore.location=[hidden]
            yakt.moves.client.config=/etc/secrets/client.properties
            # Left out: 4 unknown keys."#]]
        .assert_eq(&format_without_secrets(&parse_properties(file.as_bytes()).unwrap()));
    }
}
