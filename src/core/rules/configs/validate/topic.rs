//! Checks topics: each value, and those that depend on each other (`LogConfig.validate`, 4.4.0).
//!
//! Kafka checks all values at every change. YAKt checks only what the change affects: ZooKeeper or an older release may
//! have stored a value that is invalid now, and it must not prevent a throttle or a shorter retention.

use super::{changed_config, check_values, is_true, resolve_number};
use crate::base::refusal::{Refusal, invalid_config, invalid_request};
use crate::rules::configs::config_keys::{TOPIC, find};
use crate::rules::configs::{ConfigLayers, Overrides};
use crate::rules::topics::topic_names::check_topic_name;

/// Checks the name, and the values alone and against each other.
pub(super) fn validate_topic_config(
    name: &str,
    old_config: &Overrides<'_>,
    new_config: &Overrides<'_>,
    layers: &ConfigLayers<'_>,
) -> Result<(), Refusal> {
    if name.is_empty() {
        return Err(invalid_request("Default topic resources are not allowed."));
    }
    check_topic_name(name)?;
    check_values(layers.topic_keys(), &changed_config(old_config, new_config), |name| {
        invalid_config(format!("Unknown topic config name: {name}"))
    })?;
    let number = |name: &str| resolve_number(TOPIC, name, new_config, layers);
    let min_lag = number("min.compaction.lag.ms");
    let max_lag = number("max.compaction.lag.ms");
    let lags = ["min.compaction.lag.ms", "max.compaction.lag.ms"];
    if min_lag > max_lag && is_check_needed(&lags, old_config, new_config) {
        return Err(invalid_config(format!(
            "conflict topic config setting min.compaction.lag.ms ({min_lag}) > \
             max.compaction.lag.ms ({max_lag})"
        )));
    }
    if is_set("remote.storage.enable", new_config) {
        check_tiered_storage(old_config, new_config, layers)
    } else {
        check_tiered_storage_disabled(old_config, new_config)
    }
}

/// Whether a check of these keys applies: to a topic without configurations, and if one of the keys changes.
fn is_check_needed(keys: &[&str], old_config: &Overrides<'_>, new_config: &Overrides<'_>) -> bool {
    old_config.is_empty() || keys.iter().any(|key| old_config.get(key) != new_config.get(key))
}

/// Checks a topic with tiered storage: the brokers must support it, and the local retention must not exceed
/// the total retention.
fn check_tiered_storage(
    old_config: &Overrides<'_>,
    new_config: &Overrides<'_>,
    layers: &ConfigLayers<'_>,
) -> Result<(), Refusal> {
    let is_enabled_now = !is_set("remote.storage.enable", old_config);
    let applies = |keys: &[&str]| is_enabled_now || is_check_needed(keys, old_config, new_config);
    let system = layers.broker("remote.log.storage.system.enable");
    if is_enabled_now && !system.is_some_and(|text| is_true(&text)) {
        return Err(invalid_config(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured \
             with remote log storage.",
        ));
    }
    let policy = resolve_text("cleanup.policy", new_config, layers);
    let only_deletes =
        policy.trim().is_empty() || policy.split(',').all(|it| it.trim() == "delete");
    if applies(&["cleanup.policy"]) && !only_deletes {
        return Err(invalid_config(
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy \
             being an empty list.",
        ));
    }
    let number = |name: &str| resolve_number(TOPIC, name, new_config, layers);
    for (local_name, total_name) in RETENTIONS {
        let local_retention = number(local_name);
        let total = number(total_name);
        // -2: the same as the total retention; -1: unlimited.
        if local_retention == -2 || !applies(&[local_name, total_name]) {
            continue;
        }
        if total > -1 && local_retention == -1 {
            return Err(invalid_config(format!(
                "Invalid value -1 for configuration {local_name}: Value must not be -1 as \
                 {total_name} value is set as {total}."
            )));
        }
        if total > -1 && local_retention > total {
            return Err(invalid_config(format!(
                "Invalid value {local_retention} for configuration {local_name}: Value must not be more than \
                 {total_name} property value: {total}"
            )));
        }
    }
    for (lag_name, (local_name, total_name)) in
        ["remote.copy.lag.bytes", "remote.copy.lag.ms"].into_iter().zip(RETENTIONS)
    {
        let lag = number(lag_name);
        let local_retention = number(local_name);
        let effective = if local_retention == -2 { number(total_name) } else { local_retention };
        if lag > 0
            && effective >= 0
            && lag > effective
            && applies(&[lag_name, local_name, total_name])
        {
            return Err(invalid_config(format!(
                "Invalid value {lag} for configuration {lag_name}: Value must not exceed {local_name} \
                 (effective value: {effective})"
            )));
        }
    }
    if !is_set("remote.log.copy.disable", new_config) {
        return Ok(());
    }
    for (local_name, total_name) in RETENTIONS {
        let local_retention = number(local_name);
        let total = number(total_name);
        let keys = ["remote.log.copy.disable", local_name, total_name];
        if local_retention != -2 && local_retention != total && applies(&keys) {
            return Err(invalid_config(format!(
                "When `remote.log.copy.disable` is set to true, the `{local_name}` and \
                 `{total_name}` must be set to the identical value because there will be no more \
                 logs copied to the remote storage."
            )));
        }
    }
    Ok(())
}

/// The keys for the local and the total retention.
const RETENTIONS: [(&str, &str); 2] =
    [("local.retention.bytes", "retention.bytes"), ("local.retention.ms", "retention.ms")];

fn check_tiered_storage_disabled(
    old_config: &Overrides<'_>,
    new_config: &Overrides<'_>,
) -> Result<(), Refusal> {
    let was_tiered = is_set("remote.storage.enable", old_config);
    if was_tiered && !is_set("remote.log.delete.on.disable", new_config) {
        return Err(invalid_config(
            "It is invalid to disable remote storage without deleting remote data. If you want \
             to keep the remote data and turn to read only, please set \
             `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable \
             remote storage and delete all remote data, please set \
             `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
        ));
    }
    Ok(())
}

fn is_set(name: &str, settings: &Overrides<'_>) -> bool {
    settings.get(name).is_some_and(|text| is_true(text))
}

fn resolve_text(name: &str, new_config: &Overrides<'_>, layers: &ConfigLayers<'_>) -> String {
    let value = find(TOPIC, name).and_then(|key| layers.topic(key, new_config).value);
    value.map(|text| text.into_owned()).unwrap_or_default()
}
