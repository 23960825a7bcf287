//! The security protocol of each listener: TLS, SASL, both or neither (`listener.security.protocol.map`).

use std::collections::BTreeMap;

use super::Settings;
use super::listeners::{parse_names, parse_protocols, protocol_of};
use super::per_listener_keys::PerListenerKeys;
use super::sasl::{OUTBOUND_MECHANISM, SaslKeys};
use super::tls::{ClientAuth, TlsKeys};
use crate::base::ids::SECURITY_PROTOCOLS;

/// What a listener requires of its clients, and how this node connects to the same listener of other
/// controllers.
#[derive(Clone, Debug, Default)]
pub struct ListenerSecurityKeys {
    /// SSL and SASL_SSL.
    pub tls: Option<TlsKeys>,
    /// SASL_PLAINTEXT and SASL_SSL.
    pub sasl: Option<SaslKeys>,
}

impl ListenerSecurityKeys {
    /// Reads the keys that this protocol needs; `read_sasl` reads those for SASL.
    fn read(
        protocol: &str,
        listener_keys: &PerListenerKeys<'_>,
        read_sasl: impl FnOnce(&PerListenerKeys<'_>) -> Result<SaslKeys, String>,
    ) -> Result<Self, String> {
        let is_sasl = protocol.starts_with("SASL_");
        let tls =
            protocol.ends_with("SSL").then(|| TlsKeys::read(listener_keys, is_sasl)).transpose()?;
        let sasl = is_sasl.then(|| read_sasl(listener_keys)).transpose()?;
        Ok(Self { tls, sasl })
    }

    /// The notes for the log at start.
    pub fn notes(&self) -> impl Iterator<Item = &String> {
        let tls_notes = self.tls.iter().flat_map(|tls| &tls.notes);
        tls_notes.chain(self.sasl.iter().flat_map(|sasl| &sasl.notes))
    }

    /// Whether clients can authenticate.
    pub fn authenticates(&self) -> bool {
        self.sasl.is_some()
            || self.tls.as_ref().is_some_and(|tls| tls.client_auth != ClientAuth::None)
    }
}

/// How a broker with this configuration connects to the controllers: the name of their listener, and its
/// keys.
pub fn of_broker(
    properties: &BTreeMap<String, String>,
) -> Result<(String, ListenerSecurityKeys), String> {
    let (name, protocol) = controller_listener(properties)?;
    let keys = ListenerSecurityKeys::read(
        &protocol,
        &PerListenerKeys::new(properties, &name),
        SaslKeys::to_dial,
    )?;
    Ok((name, keys))
}

/// Whether a node with these keys logs in at controllers with SCRAM. It needs none of the secret keys.
pub fn controllers_log_in_by_scram(properties: &BTreeMap<String, String>) -> bool {
    let is_plain = controller_listener(properties).is_ok_and(|(_, it)| !it.starts_with("SASL_"));
    !is_plain
        && properties.get(OUTBOUND_MECHANISM).is_some_and(|it| it.trim().starts_with("SCRAM-"))
}

/// The name and the protocol of the listener through which a node with these keys connects to controllers.
fn controller_listener(properties: &BTreeMap<String, String>) -> Result<(String, String), String> {
    let text =
        |key: &str| properties.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
    let names = parse_names(text("controller.listener.names").unwrap_or("CONTROLLER"))?;
    let map = text("listener.security.protocol.map").map(parse_protocols).transpose()?;
    let protocol = protocol_of(&names[0], map.as_ref(), &names).unwrap_or("PLAINTEXT");
    Ok((names[0].clone(), protocol.to_owned()))
}

/// Works like `of_broker`, but for a file that Kafka's tools accept as `--command-config`, whose keys have no listener names.
pub fn of_client(
    properties: &BTreeMap<String, String>,
) -> Result<(String, ListenerSecurityKeys), String> {
    const NAME: &str = "CLIENT";
    let text =
        |key: &str| properties.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
    let protocol = text("security.protocol").unwrap_or("PLAINTEXT").to_uppercase();
    if !SECURITY_PROTOCOLS.contains(&protocol.as_str()) {
        let known_protocols = SECURITY_PROTOCOLS.join(", ");
        return Err(format!("security.protocol={protocol}: it must be one of {known_protocols}"));
    }
    let mechanism = text("sasl.mechanism").unwrap_or("GSSAPI").to_owned();
    let prefix = format!("listener.name.client.{}.", mechanism.to_lowercase());
    let mut properties = properties.clone();
    for key in ["sasl.jaas.config", "sasl.login.callback.handler.class", "sasl.login.class"] {
        if let Some(value) = properties.remove(key) {
            properties.insert(format!("{prefix}{key}"), value);
        }
    }
    properties.insert("sasl.mechanism.controller.protocol".to_owned(), mechanism);
    let keys = ListenerSecurityKeys::read(
        &protocol,
        &PerListenerKeys::new(&properties, NAME),
        SaslKeys::to_dial,
    );
    // With the key names in the file.
    let with_client_key_names =
        |reason: String| reason.replace(&prefix, "").replace(".controller.protocol", "");
    let explain = |reason| with_client_key_names(reason) + &librdkafka_hint(&properties);
    Ok((NAME.to_owned(), keys.map_err(explain)?))
}

/// Keys of librdkafka's clients, such as kcat, and the keys of Java's clients with the same purpose.
const LIBRDKAFKA_KEYS: [(&str, &str); 6] = [
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.username", "sasl.jaas.config"),
    ("sasl.password", "sasl.jaas.config"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.certificate.location", "ssl.keystore.location"),
    ("ssl.key.location", "ssl.keystore.location"),
];

/// The end of an error that names the keys of librdkafka in a client's file; empty if it has none.
fn librdkafka_hint(properties: &BTreeMap<String, String>) -> String {
    let foreign_keys = LIBRDKAFKA_KEYS.iter().filter(|(key, _)| properties.contains_key(*key));
    let replacements: Vec<_> =
        foreign_keys.map(|(key, java_key)| format!("{key} by {java_key}")).collect();
    if replacements.is_empty() {
        return String::new();
    }
    format!(
        ". The file has keys of librdkafka (kcat), but needs those of Kafka's Java tools: replace {}",
        replacements.join(", ")
    )
}

/// Whether this key has an effect on one of these listeners, or on a config provider.
pub(super) fn is_key_used(
    keys_by_listener: &BTreeMap<String, ListenerSecurityKeys>,
    key: &str,
) -> bool {
    if key.starts_with("config.providers.") {
        return true;
    }
    let mut listeners = keys_by_listener.keys();
    let is_for_listener = key.strip_prefix("listener.name.").map(|key_suffix| {
        listeners.any(|name| {
            key_suffix
                .strip_prefix(&name.to_lowercase())
                .is_some_and(|suffix| suffix.starts_with('.'))
        })
    });
    is_for_listener.unwrap_or_else(|| {
        keys_by_listener.values().any(|keys| {
            keys.tls.is_some() && key.starts_with("ssl.")
                || keys.sasl.is_some() && key.starts_with("sasl.")
        })
    })
}

/// Reads the keys of all listeners, by their names. An error is one sentence.
pub(super) fn read_all_listeners(
    settings: &Settings,
) -> Result<BTreeMap<String, ListenerSecurityKeys>, String> {
    let names = &settings.controller_listener_names;
    let map = settings.listener_security_protocol_map.as_ref();
    let listeners = settings.listeners.iter().map(|listener| &listener.name);
    let read_listener = |name: &String| {
        let protocol = protocol_of(name, map, names).ok_or_else(|| {
            format!(
                "listener.security.protocol.map: it must contain the protocol of {name}, like \
                 {name}:PLAINTEXT or {name}:SASL_SSL"
            )
        })?;
        // The first listener decides how this node connects to other controllers.
        let listener_keys = PerListenerKeys::new(&settings.given, name);
        let is_outbound = names.first() == Some(name);
        Ok((
            name.clone(),
            ListenerSecurityKeys::read(protocol, &listener_keys, |keys| {
                SaslKeys::read(keys, is_outbound)
            })?,
        ))
    };
    listeners.map(read_listener).collect()
}
