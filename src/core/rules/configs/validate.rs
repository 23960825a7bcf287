//! Checks the configuration that a resource would have after a change (`ControllerConfigurationValidator`,
//! 4.3.1).

mod client_metrics;
mod group;
mod topic;

use super::values::{ConfigValue, parse};
use super::{ConfigLayers, Overrides};
use crate::base::ids::ConfigKind;
use crate::base::refusal::{Refusal, invalid_config, invalid_request};
use crate::rules::configs::config_keys::{BROKER, ConfigKey, find};

/// Checks name and values of a resource: `old_config` is its current configuration, `new_config` the one after
/// the change. Values of brokers are not checked, because the forwarding broker has done that.
pub fn resource(
    kind: ConfigKind,
    name: &str,
    old_config: &Overrides<'_>,
    new_config: &Overrides<'_>,
    layers: &ConfigLayers<'_>,
) -> Result<(), Refusal> {
    match kind {
        ConfigKind::Topic => topic::validate_topic_config(name, old_config, new_config, layers),
        ConfigKind::Broker => check_broker_name(name),
        ConfigKind::ClientMetrics => client_metrics::validate_client_metrics(name, new_config),
        ConfigKind::Group => group::validate_group_config(name, old_config, new_config, layers),
    }
}

/// Longest broker name in bytes. Kafka also accepts `01` as a broker id, but the record of each key repeats
/// the name, and unlimited leading zeros could exhaust the memory.
const BROKER_NAME_BYTES_MAX: usize = 32;

/// Checks the resource name of a broker: its id, or empty for the cluster-wide defaults.
fn check_broker_name(name: &str) -> Result<(), Refusal> {
    if name.is_empty() {
        return Ok(());
    }
    match name.parse::<i32>() {
        Ok(id) if id < 0 => Err(invalid_request("Invalid negative broker ID.")),
        Ok(_) if name.len() <= BROKER_NAME_BYTES_MAX => Ok(()),
        _ => Err(invalid_request("Unable to parse broker name as a base 10 number.")),
    }
}

/// The keys that a change adds, or whose values it alters.
fn changed_config<'a>(old_config: &Overrides<'_>, new_config: &Overrides<'a>) -> Overrides<'a> {
    let mut changed_config = new_config.clone();
    changed_config.retain(|key, value| old_config.get(key).copied() != Some(*value));
    changed_config
}

/// Parses every value. `unknown_key_error` creates the refusal for a key that is not in the table.
fn check_values(
    table: &'static [ConfigKey],
    new_config: &Overrides<'_>,
    unknown_key_error: impl Fn(String) -> Refusal,
) -> Result<(), Refusal> {
    let lookup = |(name, text)| find(table, name).map(|key| (key, text)).ok_or(name);
    if let Some(key) = new_config.iter().find_map(|(name, text)| lookup((*name, *text)).err()) {
        return Err(unknown_key_error(key.to_owned()));
    }
    for (key, text) in new_config.iter().filter_map(|(name, text)| lookup((*name, *text)).ok()) {
        parse(key, text).map_err(invalid_config)?;
    }
    Ok(())
}

/// The number that a key has after the change; its default if the value of a lower layer is not a number.
fn resolve_number(
    table: &'static [ConfigKey],
    name: &str,
    new_config: &Overrides<'_>,
    layers: &ConfigLayers<'_>,
) -> i64 {
    let Some(key) = find(table, name) else {
        return 0;
    };
    let configured_value =
        new_config.get(name).map(|text| (*text).into()).or_else(|| layers.resolve(key).value);
    parse_number(key, configured_value.as_deref())
        .or_else(|| parse_number(key, key.default))
        .unwrap_or_default()
}

fn numeric_broker_config(name: &str, layers: &ConfigLayers<'_>) -> i64 {
    let Some(key) = find(BROKER, name) else {
        return 0;
    };
    let configured_value = layers.broker(name);
    parse_number(key, configured_value.as_deref())
        .or_else(|| parse_number(key, key.default))
        .unwrap_or_default()
}

fn parse_number(key: &ConfigKey, text: Option<&str>) -> Option<i64> {
    match parse(key, text?) {
        Ok(ConfigValue::Number(number)) => Some(number),
        _ => None,
    }
}

fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

#[cfg(test)]
mod tests;
