//! Reads the properties files that commands are given: those of nodes, and those of `--command-config`.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};

use super::read_kubernetes_secrets;
use yakt_core::base::files::read_small_file;
use yakt_core::settings::listener_security::ListenerSecurityKeys;
use yakt_core::settings::{config_providers, jaas_file, listener_security, parse_properties};

/// Reads a properties file, and resolves its config providers.
pub(crate) fn read_properties(file: &Path) -> Result<BTreeMap<String, String>> {
    let text = read_small_file(file).map_err(anyhow::Error::from);
    let properties = text.and_then(|text| parse_properties(&text));
    let mut properties = properties.with_context(|| format!("cannot read {}", file.display()))?;
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    config_providers::resolve(&mut properties, &environment, &read_kubernetes_secrets::read_object)
        .map_err(anyhow::Error::msg)?;
    jaas_file::resolve(&mut properties, &environment).map_err(anyhow::Error::msg)?;
    Ok(properties)
}

/// The security settings in a file as Kafka's tools take it for `--command-config`. A node's own file works
/// as well.
pub(crate) fn client_security(
    properties: &BTreeMap<String, String>,
) -> Result<(String, ListenerSecurityKeys)> {
    let is_client_config = properties.contains_key("security.protocol");
    let keys = if is_client_config {
        listener_security::of_client(properties)
    } else {
        listener_security::of_broker(properties)
    };
    keys.map_err(|reason| hide_joined_secrets(properties, anyhow::Error::msg(reason)))
}

/// Replaces an error about these properties if it could quote a secret, because lines of their file are joined.
pub(super) fn hide_joined_secrets(
    properties: &BTreeMap<String, String>,
    error: anyhow::Error,
) -> anyhow::Error {
    const SECRET_ENDINGS: [&str; 4] = ["password", "secret", "jaas.config", "keystore.key"];
    let is_secret = |key: &str| SECRET_ENDINGS.iter().any(|it| key.trim_end().ends_with(it));
    // Errors never quote the value of a secret key.
    let mut entries = properties.iter().filter(|(key, _)| key.contains('.') && !is_secret(key));
    match entries.find(|(_, value)| value.replace(": ", "=").rsplit('=').skip(1).any(is_secret)) {
        Some((key, _)) => anyhow::anyhow!(
            "the value of {key} contains other keys: each key needs a line of its own"
        ),
        None => error,
    }
}
