//! Checks groups: their values must be within the limits in the brokers' configuration
//! (`GroupConfig.validate`, 4.4.0).

use super::{broker_number, each_value, number_of};
use crate::refusal::{Refusal, invalid_config, invalid_request};
use crate::rules::config_keys::GROUP;
use crate::rules::configs::{ConfigLayers, Overrides};

/// Checks the name, each value, and the values against the brokers' limits and each other.
pub(super) fn check(
    name: &str,
    resulting: &Overrides<'_>,
    layers: &ConfigLayers<'_>,
) -> Result<(), Refusal> {
    if name.is_empty() {
        return Err(invalid_request("Default group resources are not allowed."));
    }
    each_value(GROUP, resulting, |name| {
        invalid_config(format!("Unknown group config name: {name}"))
    })?;
    for key in BETWEEN.iter().filter(|key| resulting.contains_key(**key)) {
        between(key, resulting, layers)?;
    }
    for (key, bound) in AT_MOST.iter().filter(|(key, _)| resulting.contains_key(key)) {
        let bound = broker_number(bound, layers);
        if number_of(GROUP, key, resulting, layers) > bound {
            return Err(invalid_config(format!("{key} must be less than or equal to {bound}")));
        }
    }
    for (key, bound) in AT_LEAST.iter().filter(|(key, _)| resulting.contains_key(key)) {
        let bound = broker_number(bound, layers);
        if number_of(GROUP, key, resulting, layers) < bound {
            return Err(invalid_config(format!("{key} must be greater than or equal to {bound}")));
        }
    }
    registered_assignor(resulting, layers)?;
    for protocol in ["consumer", "share", "streams"] {
        sessions_outlast_heartbeats(protocol, resulting, layers)?;
    }
    match resulting.get("errors.deadletterqueue.topic.name") {
        Some(topic) if topic.trim().starts_with("__") => Err(invalid_config(
            "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'",
        )),
        _ => Ok(()),
    }
}

/// Keys with a minimum and a maximum in the broker configuration, see [`bounds_of`].
const BETWEEN: &[&str] = &[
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
const AT_MOST: &[(&str, &str)] = &[
    ("streams.num.standby.replicas", "group.streams.max.standby.replicas"),
    ("streams.num.warmup.replicas", "group.streams.max.warmup.replicas"),
];

/// Keys with the broker key that is their minimum.
const AT_LEAST: &[(&str, &str)] =
    &[("streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms")];

/// The broker keys with the minimum and the maximum. For `share.session.timeout.ms` they are
/// `group.share.min.session.timeout.ms` and `group.share.max.session.timeout.ms`.
fn bounds_of(key: &str) -> (String, String) {
    let (protocol, rest) = key.split_once('.').unwrap_or((key, ""));
    let bound = |which| format!("group.{protocol}.{which}.{rest}");
    (bound("min"), bound("max"))
}

fn between(key: &str, resulting: &Overrides<'_>, layers: &ConfigLayers<'_>) -> Result<(), Refusal> {
    let (least, most) = bounds_of(key);
    let (least, most) = (broker_number(&least, layers), broker_number(&most, layers));
    if (least..=most).contains(&number_of(GROUP, key, resulting, layers)) {
        return Ok(());
    }
    Err(invalid_config(format!("{key} must be in the range {least} to {most} inclusive.")))
}

fn registered_assignor(
    resulting: &Overrides<'_>,
    layers: &ConfigLayers<'_>,
) -> Result<(), Refusal> {
    let Some(name) = resulting.get("streams.assignor.name").map(|name| name.trim()) else {
        return Ok(());
    };
    let registered = layers.broker("group.streams.assignors").unwrap_or_default();
    if registered.split(',').any(|it| it.trim() == name) {
        return Ok(());
    }
    Err(invalid_config(format!(
        "streams.assignor.name '{name}' is not a registered task assignor. Registered assignors are: \
         [{registered}]."
    )))
}

/// Checked only if the group sets one of the two. The other value then comes from the brokers' configuration.
fn sessions_outlast_heartbeats(
    protocol: &str,
    resulting: &Overrides<'_>,
    layers: &ConfigLayers<'_>,
) -> Result<(), Refusal> {
    let session = format!("{protocol}.session.timeout.ms");
    let heartbeat = format!("{protocol}.heartbeat.interval.ms");
    let is_set = [&session, &heartbeat].iter().any(|key| resulting.contains_key(key.as_str()));
    let number = |key: &str| number_of(GROUP, key, resulting, layers);
    if is_set && number(&session) <= number(&heartbeat) {
        return Err(invalid_config(format!("{session} must be greater than {heartbeat}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::config_keys::{BROKER, find};

    #[test]
    fn every_bound_is_a_key_of_the_broker() {
        let between = BETWEEN.iter().flat_map(|key| {
            let (least, most) = bounds_of(key);
            [(*key, least), (*key, most)]
        });
        let single = AT_MOST.iter().chain(AT_LEAST).map(|(key, bound)| (*key, (*bound).to_owned()));
        for (key, bound) in between.chain(single) {
            assert!(find(GROUP, key).is_some(), "{key}");
            assert!(find(BROKER, &bound).is_some(), "{bound}");
        }
    }
}
