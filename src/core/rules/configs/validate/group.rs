//! Checks groups: their values must be within the limits in the brokers' configuration
//! (`GroupConfig.validate`, 4.4.0).
//!
//! As for topics, only what the change affects is checked: a limit may have changed since another value was stored.

use super::{changed_config, check_values, numeric_broker_config, resolve_number};
use crate::base::refusal::{Refusal, invalid_config, invalid_request};
use crate::rules::configs::config_keys::GROUP;
use crate::rules::configs::{ConfigLayers, Overrides};

/// Checks the name, each value, and the values against the brokers' limits and each other.
pub(super) fn validate_group_config(
    name: &str,
    old_config: &Overrides<'_>,
    new_config: &Overrides<'_>,
    layers: &ConfigLayers<'_>,
) -> Result<(), Refusal> {
    if name.is_empty() {
        return Err(invalid_request("Default group resources are not allowed."));
    }
    let changes = changed_config(old_config, new_config);
    check_values(GROUP, &changes, |name| {
        invalid_config(format!("Unknown group config name: {name}"))
    })?;
    for key in RANGE_KEYS.iter().filter(|key| changes.contains_key(**key)) {
        check_range(key, &changes, layers)?;
    }
    for (key, bound) in UPPER_BOUNDS.iter().filter(|(key, _)| changes.contains_key(key)) {
        let bound = numeric_broker_config(bound, layers);
        if resolve_number(GROUP, key, &changes, layers) > bound {
            return Err(invalid_config(format!("{key} must be less than or equal to {bound}")));
        }
    }
    for (key, bound) in LOWER_BOUNDS.iter().filter(|(key, _)| changes.contains_key(key)) {
        let bound = numeric_broker_config(bound, layers);
        if resolve_number(GROUP, key, &changes, layers) < bound {
            return Err(invalid_config(format!("{key} must be greater than or equal to {bound}")));
        }
    }
    check_assignor(&changes, layers)?;
    for protocol in ["consumer", "share", "streams"] {
        check_session_timeout(protocol, old_config, new_config, layers)?;
    }
    match changes.get("errors.deadletterqueue.topic.name") {
        Some(topic) if topic.trim().starts_with("__") => Err(invalid_config(
            "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'",
        )),
        _ => Ok(()),
    }
}

/// Keys with a minimum and a maximum in the broker configuration, see [`bound_keys`].
const RANGE_KEYS: &[&str] = &[
    "consumer.heartbeat.interval.ms",
    "consumer.session.timeout.ms",
    "consumer.assignment.interval.ms",
    "share.heartbeat.interval.ms",
    "share.session.timeout.ms",
    "share.record.lock.duration.ms",
    "share.delivery.count.limit",
    "share.partition.max.record.locks",
    "share.assignment.interval.ms",
    "streams.heartbeat.interval.ms",
    "streams.session.timeout.ms",
    "streams.assignment.interval.ms",
];

/// Keys with the broker key that is their maximum.
const UPPER_BOUNDS: &[(&str, &str)] = &[
    ("streams.num.standby.replicas", "group.streams.max.standby.replicas"),
    ("streams.num.warmup.replicas", "group.streams.max.warmup.replicas"),
];

/// Keys with the broker key that is their minimum.
const LOWER_BOUNDS: &[(&str, &str)] =
    &[("streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms")];

/// The broker keys with the minimum and the maximum. For `share.session.timeout.ms` they are
/// `group.share.min.session.timeout.ms` and `group.share.max.session.timeout.ms`.
fn bound_keys(key: &str) -> (String, String) {
    let (protocol, key_suffix) = key.split_once('.').unwrap_or((key, ""));
    let bound_key = |bound_kind| format!("group.{protocol}.{bound_kind}.{key_suffix}");
    (bound_key("min"), bound_key("max"))
}

fn check_range(
    key: &str,
    new_config: &Overrides<'_>,
    layers: &ConfigLayers<'_>,
) -> Result<(), Refusal> {
    let (min, max) = bound_keys(key);
    let (min, max) = (numeric_broker_config(&min, layers), numeric_broker_config(&max, layers));
    if (min..=max).contains(&resolve_number(GROUP, key, new_config, layers)) {
        return Ok(());
    }
    Err(invalid_config(format!("{key} must be in the range {min} to {max} inclusive.")))
}

fn check_assignor(new_config: &Overrides<'_>, layers: &ConfigLayers<'_>) -> Result<(), Refusal> {
    let Some(name) = new_config.get("streams.assignor.name").map(|name| name.trim()) else {
        return Ok(());
    };
    let registered_assignors = layers.broker("group.streams.assignors").unwrap_or_default();
    let (classes, built_in_assignors): (Vec<_>, Vec<_>) =
        registered_assignors.split(',').map(str::trim).partition(|assignor| assignor.contains('.'));
    // A group names an assignor by its short name, which only the Java code of a class knows.
    if built_in_assignors.contains(&name) || (!classes.is_empty() && !classes.contains(&name)) {
        return Ok(());
    }
    Err(invalid_config(format!(
        "streams.assignor.name '{name}' is not a registered task assignor. Registered assignors are: \
         [{registered_assignors}]."
    )))
}

/// Checked only if the group sets one of the two, and one of them changes. The other value then comes from the brokers' configuration.
fn check_session_timeout(
    protocol: &str,
    old_config: &Overrides<'_>,
    new_config: &Overrides<'_>,
    layers: &ConfigLayers<'_>,
) -> Result<(), Refusal> {
    let session = format!("{protocol}.session.timeout.ms");
    let heartbeat = format!("{protocol}.heartbeat.interval.ms");
    let is_set = [&session, &heartbeat].iter().any(|key| new_config.contains_key(key.as_str()));
    let number = |key: &str| resolve_number(GROUP, key, new_config, layers);
    let is_changed = |key: &str| old_config.get(key) != new_config.get(key);
    if is_set
        && (is_changed(&session) || is_changed(&heartbeat))
        && number(&session) <= number(&heartbeat)
    {
        return Err(invalid_config(format!("{session} must be greater than {heartbeat}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::configs::config_keys::{BROKER, find};

    #[test]
    fn every_group_config_limit_is_a_known_broker_config() {
        let ranges = RANGE_KEYS.iter().flat_map(|key| {
            let (min_key, max_key) = bound_keys(key);
            [(*key, min_key), (*key, max_key)]
        });
        let single = UPPER_BOUNDS
            .iter()
            .chain(LOWER_BOUNDS)
            .map(|(key, bound_key)| (*key, (*bound_key).to_owned()));
        for (key, bound_key) in ranges.chain(single) {
            assert!(find(GROUP, key).is_some(), "{key}");
            assert!(find(BROKER, &bound_key).is_some(), "{bound_key}");
        }
    }
}
