//! Keys that can be set for a single listener, or for one SASL mechanism of it. `listener.name.L.m.KEY` takes
//! precedence over `listener.name.L.KEY`, and that over `KEY` (`AbstractConfig.valuesWithPrefixOverride`,
//! 4.3.1). L is the name of the listener and m that of the mechanism, in lower case.

use std::collections::BTreeMap;

/// The configuration from the point of view of one listener.
#[derive(Clone, Debug)]
pub struct PerListenerKeys<'a> {
    properties: &'a BTreeMap<String, String>,
    prefix: String,
}

impl<'a> PerListenerKeys<'a> {
    /// The configuration of the listener with this name.
    pub fn new(properties: &'a BTreeMap<String, String>, listener: &str) -> Self {
        Self { properties, prefix: format!("listener.name.{}.", listener.to_lowercase()) }
    }

    /// The value of this key for the listener, trimmed. An empty value counts as set.
    pub fn get(&self, key: &str) -> Option<&'a str> {
        self.alone(key).or_else(|| self.value_by_full_name(key))
    }

    /// The value that is set only for this listener.
    pub fn alone(&self, key: &str) -> Option<&'a str> {
        self.value_by_full_name(&self.name(key))
    }

    /// The value that is set only for this mechanism of the listener.
    pub fn of(&self, mechanism: &str, key: &str) -> Option<&'a str> {
        self.value_by_full_name(&self.name_of(mechanism, key))
    }

    /// The full name of the key for this listener, for messages.
    pub fn name(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    /// The full name of the key for this mechanism of the listener.
    pub fn name_of(&self, mechanism: &str, key: &str) -> String {
        format!("{}{}.{key}", self.prefix, mechanism.to_lowercase())
    }

    /// The name under which [`Self::get`] finds the key, or its general name if it is not set.
    pub(crate) fn found_as(&self, key: &str) -> String {
        if self.alone(key).is_some() { self.name(key) } else { key.to_owned() }
    }

    /// All keys of the configuration, for suggestions.
    pub fn given(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.properties.keys().map(String::as_str)
    }

    fn value_by_full_name(&self, name: &str) -> Option<&'a str> {
        self.properties.get(name).map(|value| value.trim())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listener_prefixed_key_takes_precedence() {
        let properties = [
            ("ssl.client.auth", "none"),
            ("listener.name.plane-1.ssl.client.auth", " required "),
            ("listener.name.plane-1.scram-sha-512.sasl.jaas.config", "x;"),
        ];
        let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let plane = PerListenerKeys::new(&properties, "PLANE-1");
        let other_listener = PerListenerKeys::new(&properties, "OTHER");
        assert_eq!(plane.get("ssl.client.auth"), Some("required"));
        assert_eq!(plane.found_as("ssl.client.auth"), "listener.name.plane-1.ssl.client.auth");
        assert_eq!(
            (other_listener.get("ssl.client.auth"), other_listener.alone("ssl.client.auth")),
            (Some("none"), None)
        );
        assert_eq!(other_listener.found_as("ssl.client.auth"), "ssl.client.auth");
        assert_eq!(plane.of("SCRAM-SHA-512", "sasl.jaas.config"), Some("x;"));
        assert_eq!(plane.of("PLAIN", "sasl.jaas.config"), None);
    }
}
