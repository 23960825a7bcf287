//! The `https://` listeners in `yakt.http.listeners`: their certificate, their trust store, and who may write
//! through them.
//!
//! Their keys are those of a listener with the name `https`, so `listener.name.https.ssl.keystore.location`
//! takes precedence over `ssl.keystore.location`. If neither is set, the value of the first controller
//! listener with TLS applies.

use super::Settings;
use super::listeners::HttpListener;
use super::per_listener_keys::PerListenerKeys;
use super::tls::{ClientAuth, TlsKeys};

const LISTENER: &str = "https";
const CLIENT_AUTH: &str = "ssl.client.auth";
const LOGIN_DELAY: &str = "connection.failed.authentication.delay.ms";
/// Kafka's default.
const LOGIN_DELAY_MS: i64 = 100;

/// The TLS configuration of all `https://` listeners, if there are any. The error is one sentence.
pub(super) fn read(settings: &Settings) -> Result<Option<TlsKeys>, String> {
    let Some(listener) = settings.yakt_http_listeners.iter().find(|it| it.is_tls) else {
        return Ok(None);
    };
    let scoped = PerListenerKeys::new(&settings.given, LISTENER);
    let mut keys = TlsKeys::read(&scoped, false)?;
    let listeners = settings
        .controller_listener_names
        .iter()
        .filter_map(|it| settings.listener_security.get(it));
    if let Some(like) = listeners.filter_map(|security| security.tls.as_ref()).next() {
        keys = filled(keys, like, |key| scoped.get(key).is_some_and(|value| !value.is_empty()));
    }
    if keys.key_store.is_none() {
        return Err(format!(
            "yakt.http.listeners={listener}: {} must be set, since TLS needs a certificate",
            scoped.name("ssl.keystore.location")
        ));
    }
    let asked = scoped.alone(CLIENT_AUTH).unwrap_or_default().to_ascii_lowercase();
    if asked == "required" {
        let key = scoped.name(CLIENT_AUTH);
        keys.notes.push(format!(
            "{key}=required: HTTP clients may connect without a certificate, since they can also \
             log in with a password"
        ));
    }
    keys.client_auth = match keys.trust_store {
        Some(_) if asked != "none" => ClientAuth::Requested,
        _ => ClientAuth::None,
    };
    Ok(Some(keys))
}

/// Fills in unset keys from another listener.
fn filled(keys: TlsKeys, like: &TlsKeys, is_set: impl Fn(&str) -> bool) -> TlsKeys {
    let like = like.clone();
    let mut filled = TlsKeys {
        key_store: keys.key_store.or(like.key_store),
        trust_store: keys.trust_store.or(like.trust_store),
        ..keys
    };
    if !is_set("ssl.enabled.protocols") && !is_set("ssl.cipher.suites") {
        filled.speaks_tls_12 = like.speaks_tls_12;
        filled.speaks_tls_13 = like.speaks_tls_13;
        filled.cipher_suites = like.cipher_suites;
    }
    if !is_set("ssl.principal.mapping.rules") {
        filled.rules = like.rules;
    }
    filled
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

    /// The delay of the response to a failed login over HTTP, as on the Kafka listeners.
    pub fn http_login_delay_ms(&self) -> i64 {
        let mut logins =
            self.listener_security.values().filter_map(|security| security.sasl.as_ref());
        let of_kafka = logins.next().map(|it| it.connection_failed_authentication_delay_ms);
        let given = || self.given.get(LOGIN_DELAY).and_then(|value| value.trim().parse().ok());
        of_kafka.or_else(given).unwrap_or(LOGIN_DELAY_MS).max(0)
    }

    /// Whether the HTTPS listeners use this key.
    pub(super) fn use_for_https(&self, key: &str) -> bool {
        let key = key.strip_prefix("listener.name.https.").unwrap_or(key);
        self.yakt_http_tls.is_some() && (key.starts_with("ssl.") || key == LOGIN_DELAY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> anyhow::Result<Settings> {
        let lines = text.lines().filter_map(|line| line.split_once('='));
        Settings::from_given(lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn the_narrower_key_counts_and_a_controller_listener_fills_the_rest() {
        let stores = |more: &str| {
            let text = format!(
                "yakt.http.listeners=https://:1\nlisteners=C://:2\ncontroller.listener.names=C\n\
                 listener.security.protocol.map=C:SSL\nlistener.name.c.ssl.keystore.location=c\n\
                 listener.name.c.ssl.truststore.location=t\nlistener.name.c.ssl.client.auth=required\n{more}"
            );
            let settings = settings(&text).expect("valid");
            assert!(
                !settings.notes.iter().any(|it| it.contains("ignored")),
                "{:?}",
                settings.notes
            );
            let tls = settings.yakt_http_tls.expect("there is https");
            assert!(tls.trust_store.is_some());
            (tls.key_store.expect("a key store").key, tls.client_auth)
        };
        let (asked, own) = (ClientAuth::Requested, "listener.name.https.ssl.keystore.location");
        assert_eq!(stores(""), ("listener.name.c.ssl.keystore.location".to_owned(), asked));
        assert_eq!(stores("ssl.keystore.location=b"), ("ssl.keystore.location".to_owned(), asked));
        let both = format!("ssl.keystore.location=b\n{own}=h");
        assert_eq!(stores(&both), (own.to_owned(), asked));
        let none = format!("{own}=h\nlistener.name.https.ssl.client.auth=none");
        assert_eq!(stores(&none), (own.to_owned(), ClientAuth::None));
    }

    #[test]
    fn without_a_certificate_there_is_no_https() {
        let error = settings("yakt.http.listeners=http://:1,https://:2").expect_err("no key store");
        let error = error.to_string();
        assert!(error.contains("listener.name.https.ssl.keystore.location must be set"), "{error}");
        assert!(settings("yakt.http.listeners=http://:1").expect("valid").yakt_http_tls.is_none());
    }

    #[test]
    fn writes_are_accepted_as_configured_and_by_default_after_a_login_or_on_loopback() {
        let writes = |has_logged_in: bool, listeners: &str| {
            let text = format!("yakt.http.listeners={listeners}\nssl.keystore.location=k");
            let settings = settings(&text).expect("valid");
            settings
                .yakt_http_listeners
                .iter()
                .map(|it| settings.takes_writes(it, has_logged_in))
                .collect::<Vec<_>>()
        };
        let on_loopback = "http://127.0.0.1:1,https://:2,https://localhost:3";
        assert_eq!(writes(false, on_loopback), [true, false, true]);
        assert_eq!(writes(true, on_loopback), [true, true, true]);
        assert_eq!(writes(false, "http://:1,https://localhost:3"), [false, false]);
        assert_eq!(writes(true, "http://:1,https://localhost:3"), [false, true]);
        for has_logged_in in [false, true] {
            let said = |value| {
                let lines = format!("http://127.0.0.1:1,https://:2\nyakt.http.writes={value}");
                writes(has_logged_in, &lines)
            };
            assert_eq!((said("true"), said("false")), (vec![true, true], vec![false, false]));
        }
    }
}
