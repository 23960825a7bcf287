//! Kafka's `ssl.*` keys for one listener. `security/tls.rs` reads the files.

pub mod principal_mapping;

use std::path::PathBuf;

use super::per_listener_keys::PerListenerKeys;
use crate::base::ids::Secret;
use crate::base::text::normalization::list;
use principal_mapping::PrincipalMappingRules;

/// Supported store types. The first bytes of a file show its type: files that keytool calls JKS are mostly
/// PKCS12.
const STORE_TYPES: [&str; 3] = ["JKS", "PKCS12", "PEM"];
/// Keys that choose among implementations inside Java.
const JAVA_ONLY_KEYS: [&str; 5] = [
    "ssl.keymanager.algorithm",
    "ssl.trustmanager.algorithm",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "security.providers",
];
/// Cipher suites that are spoken, and whether they are of TLS 1.3.
pub const SUITES: [(&str, bool); 9] = [
    ("TLS_AES_256_GCM_SHA384", true),
    ("TLS_AES_128_GCM_SHA256", true),
    ("TLS_CHACHA20_POLY1305_SHA256", true),
    ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", false),
    ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", false),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", false),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", false),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", false),
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", false),
];

/// The TLS configuration of one listener.
#[derive(Clone, Debug)]
pub struct TlsKeys {
    /// `ssl.keystore.*`: this node's certificate and its private key.
    pub key_store: Option<StoreKeys>,
    /// `ssl.truststore.*`: the trusted certificates.
    pub trust_store: Option<StoreKeys>,
    /// `ssl.client.auth`; on a SASL listener only if it is set for this listener.
    pub client_auth: ClientAuth,
    /// `ssl.endpoint.identification.algorithm`: whether the certificate of a server must contain its host
    /// name.
    pub checks_host_name: bool,
    /// `ssl.enabled.protocols` has TLSv1.2.
    pub speaks_tls_12: bool,
    /// `ssl.enabled.protocols` has TLSv1.3.
    pub speaks_tls_13: bool,
    /// `ssl.cipher.suites`, as far as they are spoken. Never empty.
    pub cipher_suites: Vec<&'static str>,
    /// `ssl.principal.mapping.rules`.
    pub rules: PrincipalMappingRules,
    /// `ssl.allow.dn.changes`: a new certificate may have another subject.
    pub allows_dn_changes: bool,
    /// `ssl.allow.san.changes`: a new certificate may lack names that the old one has.
    pub allows_san_changes: bool,
    /// Keys that are set but have no effect.
    pub notes: Vec<String>,
}

/// The location of certificates, and their password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreKeys {
    /// The name of the key with the location.
    pub key: String,
    /// A file, or the certificates themselves.
    pub content: StoreLocation,
    /// `ssl.keystore.password` or `ssl.truststore.password`.
    pub password: Option<Secret>,
    /// The name of that key, for errors.
    pub password_key: String,
    /// `ssl.key.password`, of key stores only.
    pub key_password: Option<Secret>,
    /// The name of that key, for errors.
    pub key_password_key: String,
}

/// The certificates of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreLocation {
    /// They are in this file.
    File(PathBuf),
    /// They are in the configuration, as PEM; a key store contains a private key, too.
    Text(Secret),
}

/// Whether clients show certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients need no certificate.
    #[default]
    None,
    /// They may come without.
    Requested,
    /// Clients need a trusted certificate.
    Required,
}

impl TlsKeys {
    /// Reads the keys for the listener of `listener_keys`. The error names the key, the value and what is allowed.
    pub fn read(listener_keys: &PerListenerKeys<'_>, is_sasl: bool) -> Result<Self, String> {
        let keys = TlsKeyReader(listener_keys);
        keys.reject_custom_classes()?;
        let mut notes = keys.startup_notes(is_sasl);
        let (has_tls_12, has_tls_13) = keys.read_protocols(&mut notes)?;
        Ok(Self {
            key_store: keys.key_store()?,
            trust_store: keys.trust_store()?,
            client_auth: keys.client_auth(is_sasl)?,
            checks_host_name: keys.checks_host_name()?,
            speaks_tls_12: has_tls_12,
            speaks_tls_13: has_tls_13,
            cipher_suites: keys.cipher_suites(has_tls_12, has_tls_13, &mut notes)?,
            rules: if is_sasl {
                PrincipalMappingRules::default()
            } else {
                keys.principal_mapping_rules()?
            },
            allows_dn_changes: keys.read_flag("ssl.allow.dn.changes")?,
            allows_san_changes: keys.read_flag("ssl.allow.san.changes")?,
            notes,
        })
    }
}

/// The keys of one listener. Of an empty value nothing is made, as if the key were not there, but for passwords and
/// where Kafka gives it a meaning.
struct TlsKeyReader<'a>(&'a PerListenerKeys<'a>);

impl TlsKeyReader<'_> {
    fn non_empty_value(&self, key: &str) -> Option<&str> {
        self.0.get(key).filter(|value| !value.is_empty())
    }

    fn read_secret(&self, key: &str) -> Option<Secret> {
        self.0.get(key).map(|value| Secret(value.as_bytes().to_vec()))
    }

    /// `KEY=value: why`.
    fn invalid_value_error(&self, key: &str, reason: &str) -> String {
        format!("{}={}: {reason}", self.0.found_as(key), self.0.get(key).unwrap_or_default())
    }

    fn read_flag(&self, key: &str) -> Result<bool, String> {
        match self.non_empty_value(key).map(str::to_ascii_lowercase).as_deref() {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(_) => Err(self.invalid_value_error(key, "it must be true or false")),
        }
    }

    fn reject_custom_classes(&self) -> Result<(), String> {
        if self.non_empty_value("ssl.engine.factory.class").is_some() {
            let reason = "it must be empty, since YAKt cannot run Java classes";
            return Err(self.invalid_value_error("ssl.engine.factory.class", reason));
        }
        super::principal_builder::check_builder_class(self.0, false)
    }

    fn startup_notes(&self, is_sasl: bool) -> Vec<String> {
        let set_keys = JAVA_ONLY_KEYS.iter().filter(|key| self.non_empty_value(key).is_some());
        let java_keys: Vec<String> = set_keys.map(|key| self.0.found_as(key)).collect();
        let mut notes = Vec::new();
        if !java_keys.is_empty() {
            notes.push(format!("{} has an effect only in Java", java_keys.join(", ")));
        }
        let ignored_value = self
            .non_empty_value("ssl.client.auth")
            .filter(|value| !value.eq_ignore_ascii_case("none"));
        if let Some(value) =
            ignored_value.filter(|_| is_sasl && self.0.alone("ssl.client.auth").is_none())
        {
            notes.push(format!(
                "ssl.client.auth={value} has no effect on a listener with SASL; set {} instead",
                self.0.name("ssl.client.auth")
            ));
        }
        notes
    }

    fn key_store(&self) -> Result<Option<StoreKeys>, String> {
        let key = "ssl.keystore.key";
        let chain = "ssl.keystore.certificate.chain";
        let text = match (self.non_empty_value(key), self.non_empty_value(chain)) {
            (Some(key), Some(chain)) => Some(format!("{key}\n{chain}")),
            (None, None) => None,
            (Some(_), None) => return Err(self.missing_counterpart_error(key, chain)),
            (None, Some(_)) => return Err(self.missing_counterpart_error(chain, key)),
        };
        let store = self.read_store_keys("ssl.keystore", key, text)?;
        let key_password = self.read_secret("ssl.key.password");
        let key_password_key = self.0.found_as("ssl.key.password");
        Ok(store.map(|store| StoreKeys { key_password, key_password_key, ..store }))
    }

    fn trust_store(&self) -> Result<Option<StoreKeys>, String> {
        let key = "ssl.truststore.certificates";
        self.read_store_keys("ssl.truststore", key, self.non_empty_value(key).map(str::to_owned))
    }

    fn missing_counterpart_error(&self, key: &str, other_key: &str) -> String {
        format!("{}: {} must be set as well", self.0.found_as(key), self.0.name(other_key))
    }

    /// `prefix` begins the names of its keys, `text_key` is the one that `text` is from.
    fn read_store_keys(
        &self,
        prefix: &str,
        text_key: &str,
        text: Option<String>,
    ) -> Result<Option<StoreKeys>, String> {
        let location = format!("{prefix}.location");
        let (key, content) = match (self.non_empty_value(&location), text) {
            (None, None) => return Ok(None),
            (Some(file), None) => (location, StoreLocation::File(PathBuf::from(file))),
            (None, Some(text)) => {
                (text_key.to_owned(), StoreLocation::Text(Secret(text.into_bytes())))
            }
            (Some(_), Some(_)) => {
                let reason =
                    format!("{} is set as well; leave one of them out", self.0.found_as(text_key));
                return Err(self.invalid_value_error(&location, &reason));
            }
        };
        let type_key = format!("{prefix}.type");
        if self
            .non_empty_value(&type_key)
            .is_some_and(|store_type| !STORE_TYPES.contains(&store_type.to_uppercase().as_str()))
        {
            let reason = "it must be PEM, PKCS12 or JKS; convert other stores with keytool \
             -importkeystore -deststoretype PKCS12";
            return Err(self.invalid_value_error(&type_key, reason));
        }
        let password = format!("{prefix}.password");
        Ok(Some(StoreKeys {
            key: self.0.found_as(&key),
            content,
            password: self.read_secret(&password),
            password_key: self.0.found_as(&password),
            key_password: None,
            key_password_key: String::new(),
        }))
    }

    fn client_auth(&self, is_sasl: bool) -> Result<ClientAuth, String> {
        let key = "ssl.client.auth";
        let value = if is_sasl { self.0.alone(key) } else { self.0.get(key) };
        match value.unwrap_or("none").to_ascii_lowercase().as_str() {
            "none" => Ok(ClientAuth::None),
            "requested" => Ok(ClientAuth::Requested),
            "required" => Ok(ClientAuth::Required),
            _ => Err(self.invalid_value_error(key, "it must be none, requested or required")),
        }
    }

    fn checks_host_name(&self) -> Result<bool, String> {
        let key = "ssl.endpoint.identification.algorithm";
        match self.0.get(key) {
            Some("") => Ok(false),
            None => Ok(true),
            Some(value) if value.eq_ignore_ascii_case("https") => Ok(true),
            Some(_) => Err(self
                .invalid_value_error(key, "it must be https, or empty for no check of host names")),
        }
    }

    fn read_protocols(&self, notes: &mut Vec<String>) -> Result<(bool, bool), String> {
        let key = "ssl.enabled.protocols";
        let Some(value) = self.non_empty_value(key) else {
            return Ok((true, true));
        };
        let is_listed = |name: &str| list(value).any(|protocol| protocol == name);
        let enabled_versions = (is_listed("TLSv1.2"), is_listed("TLSv1.3"));
        if enabled_versions == (false, false) {
            return Err(self.invalid_value_error(
                key,
                "it must have TLSv1.2 or TLSv1.3, since YAKt supports no older version",
            ));
        }
        let unsupported_protocols: Vec<&str> =
            list(value).filter(|protocol| !["TLSv1.2", "TLSv1.3"].contains(protocol)).collect();
        if !unsupported_protocols.is_empty() {
            let unsupported_protocols = unsupported_protocols.join(", ");
            notes.push(self.invalid_value_error(
                key,
                &format!("{unsupported_protocols} is not supported, only TLSv1.2 and TLSv1.3"),
            ));
        }
        Ok(enabled_versions)
    }

    fn cipher_suites(
        &self,
        tls_12: bool,
        tls_13: bool,
        notes: &mut Vec<String>,
    ) -> Result<Vec<&'static str>, String> {
        let key = "ssl.cipher.suites";
        let supported_suites =
            SUITES.iter().filter(|(_, is_tls_13)| if *is_tls_13 { tls_13 } else { tls_12 });
        let supported_suites: Vec<&str> = supported_suites.map(|(name, _)| *name).collect();
        let Some(value) = self.non_empty_value(key) else {
            return Ok(supported_suites);
        };
        let selected_suites: Vec<&str> = supported_suites
            .iter()
            .copied()
            .filter(|suite| list(value).any(|name| name == *suite))
            .collect();
        if selected_suites.is_empty() {
            return Err(self.invalid_value_error(
                key,
                &format!("it must have one of {}", supported_suites.join(", ")),
            ));
        }
        let unsupported_suites: Vec<&str> =
            list(value).filter(|suite| !selected_suites.contains(suite)).collect();
        if !unsupported_suites.is_empty() {
            notes.push(format!(
                "{}: not supported are {}",
                self.0.found_as(key),
                unsupported_suites.join(", ")
            ));
        }
        Ok(selected_suites)
    }

    fn principal_mapping_rules(&self) -> Result<PrincipalMappingRules, String> {
        let key = "ssl.principal.mapping.rules";
        let rules = self.0.get(key).map(PrincipalMappingRules::parse).transpose();
        Ok(rules.map_err(|reason| self.invalid_value_error(key, &reason))?.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests;
