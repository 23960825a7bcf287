//! The values and synonyms of the keys of a broker, and of the defaults for all brokers.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::{DescribedConfig, DescribedSynonym, parse_broker_id};
use crate::base::ids::{BrokerId, ConfigResource};
use crate::base::refusal::{self, Refusal};
use crate::rules::ReadContext;
use crate::rules::configs::config_keys::{self, BROKER, ConfigKey, UpdateMode};
use crate::rules::configs::values::{canonical, parse};
use crate::rules::configs::{ConfigLayers, ConfigSource, Overrides, overrides};

/// The dynamic default for all brokers, without other sources.
pub(super) fn describe_cluster_defaults(configured_values: &Overrides<'_>) -> Vec<DescribedConfig> {
    let layers = ConfigLayers { cluster: configured_values.clone(), ..ConfigLayers::default() };
    let names = configured_values.keys().map(|name| (*name).to_owned());
    let mut entries: Vec<DescribedConfig> =
        names.map(|name| describe_broker_config(&layers, name)).collect();
    for entry in &mut entries {
        entry.synonyms.retain(|synonym| synonym.source == ConfigSource::DynamicDefaultBroker);
    }
    entries
}

/// The part of a broker's dynamic configuration, or of the default for all brokers (`is_cluster_wide`), that brokers apply.
/// They ignore keys that need a restart, invalid values, TLS keys without a listener prefix and, in the
/// default for all brokers, keys that are set per broker (`DynamicBrokerConfig.fromPersistentProps`, 4.3.1).
pub fn configs_applied_by_brokers(
    configured_values: Overrides<'_>,
    is_cluster_wide: bool,
) -> Overrides<'_> {
    let is_effective = |name: &str, text: &str| {
        if find_broker_key(name).is_some_and(|key| parse(key, text).is_err()) {
            return false;
        }
        match config_keys::find(BROKER, name).map(|key| key.update) {
            Some(UpdateMode::ReadOnly) => false,
            Some(UpdateMode::PerBroker) => !is_cluster_wide && !is_tls_key(name),
            _ => {
                !is_cluster_wide
                    || strip_listener_prefix(name)
                        .is_none_or(|base_key| FOR_ALL_LISTENERS.contains(&base_key))
            }
        }
    };
    configured_values.into_iter().filter(|(name, text)| is_effective(name, text)).collect()
}

/// The configuration layers of this node, without dynamic configurations that brokers ignore.
pub fn effective_layers<'a>(view: &ReadContext<'a>) -> ConfigLayers<'a> {
    let layers = ConfigLayers::of(view);
    ConfigLayers {
        node: configs_applied_by_brokers(layers.node, false),
        cluster: configs_applied_by_brokers(layers.cluster, true),
        ..layers
    }
}

/// Keys of a single listener that may be set for all brokers.
const FOR_ALL_LISTENERS: [&str; 3] =
    ["max.connections", "max.connection.creation.rate", "num.network.threads"];

/// Whether the key can be changed at runtime only with a listener prefix
/// (`SslConfigs.RECONFIGURABLE_CONFIGS`, 4.3.1).
fn is_tls_key(name: &str) -> bool {
    let store_prefixes = ["ssl.keystore.", "ssl.truststore."];
    store_prefixes.iter().any(|prefix| name.starts_with(prefix)) || name == "ssl.key.password"
}

/// A node by its id: this one with its configuration file, or a registered broker with its registration.
pub(super) fn describe_broker(
    view: &ReadContext<'_>,
    name: &str,
    node: Overrides<'_>,
) -> Result<Vec<DescribedConfig>, Refusal> {
    let id = BrokerId(parse_broker_id(name)?);
    let values = if id == view.settings.node_id {
        effective_node_configs(view)
    } else if let Some(broker) = view.image.broker(id) {
        let rack = broker.rack.clone().map(|rack| ("broker.rack", rack));
        let ids = [("node.id", id.0.to_string()), ("broker.id", id.0.to_string())];
        ids.into_iter().chain(rack).map(|(key, text)| (key.to_owned(), text)).collect()
    } else {
        return Err(refusal::invalid_request(format!(
            "Unexpected broker id, expected {} or empty string, but received {}",
            view.settings.node_id.0, id.0
        )));
    };
    let static_configs: Overrides<'_> =
        values.iter().map(|(key, text)| (&**key, &**text)).collect();
    let node = configs_applied_by_brokers(node, false);
    let cluster =
        configs_applied_by_brokers(overrides(view.image, &ConfigResource::cluster()), true);
    let layers = ConfigLayers { node, cluster, given: static_configs, ..ConfigLayers::default() };
    let public_keys = BROKER.iter().filter(|key| !key.internal).map(|key| key.name);
    let configured_keys = layers.layers().into_iter().flat_map(|(layer, _)| layer.keys().copied());
    let names: BTreeSet<&str> = public_keys.chain(configured_keys).collect();
    Ok(names.into_iter().map(|name| describe_broker_config(&layers, name.to_owned())).collect())
}

/// The values in use on this node: those of its file, and defaults that it computed.
fn effective_node_configs(view: &ReadContext<'_>) -> BTreeMap<String, String> {
    let settings = view.settings;
    let listener = |endpoint: &crate::base::ids::Endpoint| {
        format!("{}://{}:{}", endpoint.name, endpoint.host, endpoint.port)
    };
    let listeners: Vec<String> = settings.listeners.iter().map(listener).collect();
    let mut values: BTreeMap<String, String> = [
        ("node.id", settings.node_id.0.to_string()),
        ("broker.id", settings.node_id.0.to_string()),
        ("process.roles", "controller".to_owned()),
        ("listeners", listeners.join(",")),
        ("controller.listener.names", settings.controller_listener_names.join(",")),
        ("log.dirs", settings.metadata_log_dir.display().to_string()),
    ]
    .map(|(key, text)| (key.to_owned(), text))
    .into();
    values.extend(settings.given.clone());
    // The empty value is Kafka's default. Strimzi's operator would restart a node without end if it counted as set.
    values.retain(|key, _| !(settings.authorizer_is_declined && key == "authorizer.class.name"));
    values
}

fn describe_broker_config(layers: &ConfigLayers<'_>, name: String) -> DescribedConfig {
    let key = find_broker_key(&name);
    let configured_value =
        layers.layers().into_iter().find_map(|(layer, _)| layer.get(&*name).copied());
    let value = match (key, configured_value) {
        (Some(key), configured_value) => {
            configured_value.or(key.default).map(|text| canonical(key, text))
        }
        (None, configured_value) => configured_value.map(str::to_owned),
    };
    let row = config_keys::find(BROKER, &name);
    let is_read_only = row.is_none_or(|row| row.update == UpdateMode::ReadOnly);
    let synonyms = synonyms_with_values(layers, &name);
    DescribedConfig { name, definition: key, value, is_read_only, synonyms }
}

/// The definition of a broker key, or of the general key behind one with a listener prefix.
fn find_broker_key(name: &str) -> Option<&'static ConfigKey> {
    let general = || broker_synonyms(name).pop().and_then(|key| config_keys::find(BROKER, &key));
    config_keys::find(BROKER, name).or_else(general).or_else(|| find_yakt_key(name))
}

/// YAKt's own keys hold no secrets; their type is string.
fn find_yakt_key(name: &str) -> Option<&'static ConfigKey> {
    const YAKT_KEY: &ConfigKey = &ConfigKey { name: "yakt.", ..BROKER_TEXT };
    name.starts_with(YAKT_KEY.name).then_some(YAKT_KEY)
}

const BROKER_TEXT: ConfigKey = ConfigKey {
    name: "",
    kind: config_keys::ConfigType::String,
    default: None,
    check: config_keys::ConfigValidator::Any,
    internal: false,
    update: UpdateMode::ReadOnly,
    behind: &[],
};

/// The synonyms of a broker key that have a value, from the first one with exactly this name on.
pub(super) fn synonyms_with_values(
    layers: &ConfigLayers<'_>,
    first_key: &str,
) -> Vec<DescribedSynonym> {
    let names = broker_synonyms(first_key);
    let mut synonyms = Vec::new();
    for (layer, source) in layers.layers() {
        for name in &names {
            if let Some(value) = layer.get(&**name) {
                let name = name.to_string();
                let value = (*value).to_owned();
                synonyms.push(DescribedSynonym { name, value, source });
            }
        }
    }
    for name in &names {
        if let Some(default) = config_keys::find(BROKER, name).and_then(|key| key.default) {
            let name = name.to_string();
            let value = default.to_owned();
            synonyms.push(DescribedSynonym { name, value, source: ConfigSource::Default });
        }
    }
    synonyms.into_iter().skip_while(|synonym| synonym.name != first_key).collect()
}

/// Keys for the same setting in other units, and the general key behind one with a listener prefix
/// (`DynamicBrokerConfig.brokerConfigSynonyms`, 4.3.1).
fn broker_synonyms(name: &str) -> Vec<Cow<'_, str>> {
    const FAMILIES: [&[&str]; 3] = [
        &["log.roll.ms", "log.roll.hours"],
        &["log.roll.jitter.ms", "log.roll.jitter.hours"],
        &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    ];
    /// Keys that are set per mechanism: `listener.name.LISTENER.MECHANISM.KEY`.
    const PER_MECHANISM: [&str; 5] = [
        "sasl.jaas.config",
        "sasl.login.callback.handler.class",
        "sasl.login.class",
        "sasl.server.callback.handler.class",
        "connections.max.reauth.ms",
    ];
    if let Some(family) = FAMILIES.iter().find(|family| family.contains(&name)) {
        return family.iter().map(|name| Cow::Borrowed(*name)).collect();
    }
    if name == "log.flush.interval.ms" {
        return vec![Cow::Borrowed(name), Cow::Borrowed("log.flush.scheduler.interval.ms")];
    }
    let Some(base) = strip_listener_prefix(name) else {
        return vec![Cow::Borrowed(name)];
    };
    let general = PER_MECHANISM.iter().find(|key| base.ends_with(**key)).copied();
    vec![Cow::Borrowed(name), Cow::Borrowed(general.unwrap_or(base))]
}

/// The key of a single listener: `KEY` in `listener.name.LISTENER.KEY`.
fn strip_listener_prefix(name: &str) -> Option<&str> {
    let (_, base) = name.strip_prefix("listener.name.")?.split_once('.')?;
    Some(base)
}
