//! The values of `principal.builder.class` that give the principals that YAKt builds.

use super::per_listener_keys::PerListenerKeys;

const KEY: &str = "principal.builder.class";
const DEFAULT: &str = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
/// A subclass of the default. It differs only for OAUTHBEARER and PLAIN, where it needs Strimzi's callback handlers. In
/// an Envelope it adds the token as tagged field 575, which YAKt skips (kafka-oauth-server 0.17.1).
const STRIMZI_OAUTH: &str = "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder";

/// Checks the class of a listener. `accepts_oauth_or_plain`: one of these SASL mechanisms is enabled on it.
pub(super) fn check_builder_class(
    keys: &PerListenerKeys<'_>,
    accepts_oauth_or_plain: bool,
) -> Result<(), String> {
    match keys.get(KEY) {
        None | Some("" | DEFAULT) => Ok(()),
        Some(STRIMZI_OAUTH) if !accepts_oauth_or_plain => Ok(()),
        Some(class) => {
            let scope = if class == STRIMZI_OAUTH {
                " on a listener with OAUTHBEARER or PLAIN"
            } else {
                ""
            };
            Err(format!(
                "{}={class}: it must be empty or {DEFAULT}{scope}, since YAKt cannot run Java classes",
                keys.found_as(KEY)
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::sasl::SaslKeys;

    #[test]
    fn strimzi_builder_is_accepted_without_oauth_or_plain() {
        let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
        let properties = |mechanisms: &str| {
            [
                (KEY, STRIMZI_OAUTH),
                ("sasl.enabled.mechanisms", mechanisms),
                ("listener.name.c.scram-sha-512.sasl.jaas.config", scram),
            ]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into()
        };
        assert_eq!(check_builder_class(&PerListenerKeys::new(&properties(""), "C"), false), Ok(()));
        let read_error = |mechanisms| {
            SaslKeys::read(&PerListenerKeys::new(&properties(mechanisms), "C"), false).err()
        };
        assert_eq!(read_error("SCRAM-SHA-512"), None);
        for mechanisms in ["SCRAM-SHA-512,PLAIN", "OAUTHBEARER"] {
            assert!(
                read_error(mechanisms)
                    .is_some_and(|error| error.contains("on a listener with OAUTHBEARER or PLAIN"))
            );
        }
    }
}
