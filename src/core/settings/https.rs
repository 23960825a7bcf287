//! The `https://` listeners in `yakt.http.listeners`: their certificate, their trust store, who can log in, and who
//! may write through them.
//!
//! Their keys are those of a listener with the name `https`, so `listener.name.https.ssl.keystore.location`
//! takes precedence over `ssl.keystore.location`. If neither is set, the value of the first controller
//! listener with TLS applies.

use std::collections::BTreeSet;

use super::Settings;
use super::listeners::HttpListener;
use super::per_listener_keys::PerListenerKeys;
use super::sasl::{self, Mechanism};
use super::tls::{ClientAuth, TlsKeys};

const LISTENER: &str = "https";
const CLIENT_AUTH: &str = "ssl.client.auth";
const LOGIN_DELAY_KEY: &str = "connection.failed.authentication.delay.ms";
/// Kafka's default.
const LOGIN_DELAY_MS: i64 = 100;

/// The TLS configuration of all `https://` listeners, if there are any. The error is one sentence.
pub(super) fn read_tls_keys(settings: &Settings) -> Result<Option<TlsKeys>, String> {
    let Some(listener) = settings.yakt_http_listeners.iter().find(|listener| listener.is_tls)
    else {
        return Ok(None);
    };
    let listener_keys = PerListenerKeys::new(&settings.given, LISTENER);
    let mut keys = TlsKeys::read(&listener_keys, false)?;
    let listeners = settings
        .controller_listener_names
        .iter()
        .filter_map(|name| settings.listener_security.get(name));
    if let Some(fallback) = listeners.filter_map(|security| security.tls.as_ref()).next() {
        keys = apply_fallback(keys, fallback, |key| {
            listener_keys.get(key).is_some_and(|value| !value.is_empty())
        });
    }
    if keys.key_store.is_none() {
        return Err(format!(
            "yakt.http.listeners={listener}: {} must be set, since TLS needs a certificate",
            listener_keys.name("ssl.keystore.location")
        ));
    }
    let client_auth = listener_keys.alone(CLIENT_AUTH).unwrap_or_default().to_ascii_lowercase();
    if client_auth == "required" {
        let key = listener_keys.name(CLIENT_AUTH);
        keys.notes.push(format!(
            "{key}=required: HTTP clients may connect without a certificate, since they can also \
             log in with a password"
        ));
    }
    let takes_certificates = match client_auth.as_str() {
        "" => !settings.requires_sasl(),
        value => value != "none",
    };
    keys.client_auth = match keys.trust_store {
        Some(_) if takes_certificates => ClientAuth::Requested,
        _ => ClientAuth::None,
    };
    Ok(Some(keys))
}

/// The mechanisms whose logins HTTP accepts: those of the controller listeners, and SCRAM if it is enabled for `https`.
/// A stored password of any other mechanism may have been retired with it. The error is one sentence.
pub(super) fn read_mechanisms(settings: &Settings) -> Result<BTreeSet<Mechanism>, String> {
    let logins = settings.listener_security.values().filter_map(|keys| keys.sasl.as_ref());
    let mut mechanisms: BTreeSet<_> =
        logins.flat_map(|keys| &keys.enabled).map(|enabled| enabled.mechanism).collect();
    let listener_keys = PerListenerKeys::new(&settings.given, LISTENER);
    // The key without a listener's name can be a leftover that all controller listeners override.
    if listener_keys.alone(sasl::ENABLED).is_none_or(str::is_empty) {
        return Ok(mechanisms);
    }
    for mechanism in sasl::enabled_mechanisms(&listener_keys)? {
        if mechanisms.insert(mechanism) && !mechanism.is_scram() {
            return Err(format!(
                "{}: {} must be enabled at a controller listener, because HTTP takes its users from there",
                listener_keys.name(sasl::ENABLED),
                mechanism.name()
            ));
        }
    }
    Ok(mechanisms)
}

/// Fills in unset keys from another listener.
fn apply_fallback(keys: TlsKeys, fallback: &TlsKeys, is_set: impl Fn(&str) -> bool) -> TlsKeys {
    let fallback = fallback.clone();
    let mut merged_keys = TlsKeys {
        key_store: keys.key_store.or(fallback.key_store),
        trust_store: keys.trust_store.or(fallback.trust_store),
        ..keys
    };
    if !is_set("ssl.enabled.protocols") && !is_set("ssl.cipher.suites") {
        merged_keys.speaks_tls_12 = fallback.speaks_tls_12;
        merged_keys.speaks_tls_13 = fallback.speaks_tls_13;
        merged_keys.cipher_suites = fallback.cipher_suites;
    }
    if !is_set("ssl.principal.mapping.rules") {
        merged_keys.rules = fallback.rules;
    }
    merged_keys
}

impl Settings {
    /// Whether this HTTP listener accepts writes, apart from ACLs. If `yakt.http.writes` is set, it applies
    /// to all listeners. Its default is for plain HTTP; HTTPS listeners then accept writes of authenticated
    /// clients, and of all clients if they listen on loopback.
    pub fn takes_writes(&self, listener: &HttpListener, has_logged_in: bool) -> bool {
        if self.given.contains_key("yakt.http.writes") || !listener.is_tls {
            return self.yakt_http_writes;
        }
        has_logged_in || self.yakt_http_writes && listener.is_loopback()
    }

    /// Whether HTTP accepts writes with the operator's token. Only `yakt.http.writes=false` forbids them.
    pub fn takes_operator_writes(&self) -> bool {
        self.yakt_http_writes || !self.given.contains_key("yakt.http.writes")
    }

    /// The delay of the response to a failed login over HTTP, as on the Kafka listeners.
    pub fn http_login_delay_ms(&self) -> i64 {
        let mut sasl_keys =
            self.listener_security.values().filter_map(|security| security.sasl.as_ref());
        let listener_delay =
            sasl_keys.next().map(|sasl| sasl.connection_failed_authentication_delay_ms);
        let configured_delay =
            || self.given.get(LOGIN_DELAY_KEY).and_then(|value| value.trim().parse().ok());
        listener_delay.or_else(configured_delay).unwrap_or(LOGIN_DELAY_MS).max(0)
    }

    /// Whether the HTTPS listeners use this key.
    pub(super) fn is_https_key(&self, key: &str) -> bool {
        let own_key = key.strip_prefix("listener.name.https.");
        let key = own_key.unwrap_or(key);
        own_key == Some(sasl::ENABLED)
            || self.yakt_http_tls.is_some() && (key.starts_with("ssl.") || key == LOGIN_DELAY_KEY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_settings(text: &str) -> anyhow::Result<Settings> {
        let lines = text.lines().filter_map(|line| line.split_once('='));
        Settings::from_given(lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn https_keys_fall_back_to_controller_listener() {
        let stores = |extra_lines: &str| {
            let text = format!(
                "yakt.http.listeners=https://:1\nlisteners=C://:2\ncontroller.listener.names=C\n\
                 listener.security.protocol.map=C:SSL\nlistener.name.c.ssl.keystore.location=c\n\
                 listener.name.c.ssl.truststore.location=t\nlistener.name.c.ssl.client.auth=required\n{extra_lines}"
            );
            let settings = parse_settings(&text).expect("valid");
            assert!(
                !settings.notes.iter().any(|note| note.contains("ignored")),
                "{:?}",
                settings.notes
            );
            let tls = settings.yakt_http_tls.expect("there is https");
            assert!(tls.trust_store.is_some());
            (tls.key_store.expect("a key store").key, tls.client_auth)
        };
        let requested_auth = ClientAuth::Requested;
        let https_key = "listener.name.https.ssl.keystore.location";
        assert_eq!(
            stores(""),
            ("listener.name.c.ssl.keystore.location".to_owned(), requested_auth)
        );
        assert_eq!(
            stores("ssl.keystore.location=b"),
            ("ssl.keystore.location".to_owned(), requested_auth)
        );
        let both_stores_config = format!("ssl.keystore.location=b\n{https_key}=h");
        assert_eq!(stores(&both_stores_config), (https_key.to_owned(), requested_auth));
        let no_auth_config = format!("{https_key}=h\nlistener.name.https.ssl.client.auth=none");
        assert_eq!(stores(&no_auth_config), (https_key.to_owned(), ClientAuth::None));
    }

    #[test]
    fn certificate_is_no_login_if_the_kafka_listeners_require_sasl() {
        let client_auth = |listeners: &str, extra_line: &str| {
            let names = if listeners.contains(',') { "S,M" } else { "S" };
            let text = format!(
                "yakt.http.listeners=https://:1\nlisteners={listeners}\ncontroller.listener.names={names}\n\
                 listener.security.protocol.map=S:SASL_SSL,M:SSL\nssl.keystore.location=k\nssl.truststore.location=t\n\
                 listener.name.m.ssl.client.auth=required\nsasl.enabled.mechanisms=PLAIN\n\
                 sasl.mechanism.controller.protocol=PLAIN\nlistener.name.s.plain.sasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=a user_a=a;\n{extra_line}"
            );
            let settings = parse_settings(&text).expect("valid");
            settings.yakt_http_tls.expect("there is https").client_auth
        };
        for (listeners, extra_line, expected) in [
            ("S://:2", "", ClientAuth::None),
            ("S://:2", "listener.name.s.ssl.client.auth=required", ClientAuth::None),
            ("S://:2", "listener.name.https.ssl.client.auth=requested", ClientAuth::Requested),
            ("S://:2,M://:3", "", ClientAuth::Requested),
        ] {
            assert_eq!(client_auth(listeners, extra_line), expected, "{listeners} {extra_line}");
        }
    }

    #[test]
    fn http_has_the_mechanisms_of_the_listeners_and_its_own() {
        let mechanisms = |line: &str| {
            let text = format!(
                "listeners=C://:2\ncontroller.listener.names=C\nlistener.security.protocol.map=C:SASL_PLAINTEXT\n\
                 listener.name.c.sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
                 listener.name.c.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
                 required username=a password=a user_a=a;\n{line}"
            );
            let settings = parse_settings(&text).map_err(|error| error.to_string())?;
            Ok(settings.http_mechanisms.iter().map(|it| it.name()).collect::<Vec<_>>().join(","))
        };
        let key = "listener.name.https.sasl.enabled.mechanisms";
        for (line, expected) in [
            ("sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(), "PLAIN"),
            (format!("{key}="), "PLAIN"),
            (format!("{key}=SCRAM-SHA-512"), "PLAIN,SCRAM-SHA-512"),
            (format!("{key}=SCRAM-SHA-256, PLAIN"), "PLAIN,SCRAM-SHA-256"),
        ] {
            assert_eq!(mechanisms(&line), Ok::<_, String>(expected.to_owned()), "{line}");
        }
        for (value, reason) in [
            ("OAUTHBEARER", "must be enabled at a controller"),
            ("scram-sha-512", "must be written"),
        ] {
            let error = mechanisms(&format!("{key}={value}")).unwrap_err();
            assert!(error.starts_with(key) && error.contains(reason), "{error}");
        }
    }

    #[test]
    fn https_listener_requires_a_certificate() {
        let error =
            parse_settings("yakt.http.listeners=http://:1,https://:2").expect_err("no key store");
        let error = error.to_string();
        assert!(error.contains("listener.name.https.ssl.keystore.location must be set"), "{error}");
        assert!(
            parse_settings("yakt.http.listeners=http://:1").expect("valid").yakt_http_tls.is_none()
        );
    }

    #[test]
    fn writes_default_to_authenticated_or_loopback_clients() {
        let writes = |has_logged_in: bool, listeners: &str| {
            let text = format!("yakt.http.listeners={listeners}\nssl.keystore.location=k");
            let settings = parse_settings(&text).expect("valid");
            settings
                .yakt_http_listeners
                .iter()
                .map(|listener| settings.takes_writes(listener, has_logged_in))
                .collect::<Vec<_>>()
        };
        let on_loopback = "http://127.0.0.1:1,https://:2,https://localhost:3";
        assert_eq!(writes(false, on_loopback), [true, false, true]);
        assert_eq!(writes(true, on_loopback), [true, true, true]);
        assert_eq!(writes(false, "http://:1,https://localhost:3"), [false, false]);
        assert_eq!(writes(true, "http://:1,https://localhost:3"), [false, true]);
        for has_logged_in in [false, true] {
            let accepts_writes = |value| {
                let lines = format!("http://127.0.0.1:1,https://:2\nyakt.http.writes={value}");
                writes(has_logged_in, &lines)
            };
            assert_eq!(
                (accepts_writes("true"), accepts_writes("false")),
                (vec![true, true], vec![false, false])
            );
        }
    }
}
