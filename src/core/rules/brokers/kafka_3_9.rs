//! Brokers of Kafka 3.9, the oldest supported release: whether the cluster has any, and which of their topics prevent
//! an upgrade.
//!
//! A registration does not name a release. The highest `metadata.version` that the broker supports identifies it; the
//! level of the cluster does not, because new brokers often run at an old level.

use crate::base::features::{METADATA_VERSION, gate};
use crate::base::ids::ConfigKind;
use crate::base::text::phrases::first_few;
use crate::image::{BrokerRegistration, Image};
use crate::rules::configs::config_keys::{TOPIC, find};
use crate::rules::configs::values::parse;

/// The only topic key with values that 3.9 accepts and with which later brokers do not start (`LogConfig.fromProps`,
/// 4.1 to 4.4). They ignore the keys that 4.0 removed, and duplicates in lists.
const SEGMENT_BYTES: &str = "segment.bytes";

/// Whether a registered broker runs Kafka 3.9. Fenced brokers count, because they can start again.
pub(crate) fn has_any_3_9_broker(image: &Image) -> bool {
    allows_3_9(image) && image.brokers().any(runs_3_9)
}

/// Whether brokers are registered, and all of them run Kafka 3.9.
pub(crate) fn has_only_3_9_brokers(image: &Image) -> bool {
    allows_3_9(image) && image.brokers().len() > 0 && image.brokers().all(runs_3_9)
}

fn allows_3_9(image: &Image) -> bool {
    image.features().metadata_version() <= Some(gate::KAFKA_3_9)
}

fn runs_3_9(broker: &BrokerRegistration) -> bool {
    broker.supports(METADATA_VERSION).is_some_and(|(_, max_level)| max_level <= gate::KAFKA_3_9)
}

/// The topics whose `segment.bytes` keeps a broker of Kafka 4.1 or later from starting, by name. A cluster at a level
/// of 4.1 has only such brokers, and is not searched.
pub(crate) fn topics_blocking_upgrade(image: &Image) -> Vec<&str> {
    if !may_block_upgrade(image) {
        return Vec::new();
    }
    let key = find(TOPIC, SEGMENT_BYTES).expect("every release has this key");
    let blocking_topics = image.configs().filter(|(resource, config)| {
        resource.kind == ConfigKind::Topic
            && config.get(SEGMENT_BYTES).is_some_and(|text| parse(key, text).is_err())
    });
    blocking_topics.map(|(resource, _)| resource.name.as_str()).collect()
}

/// Whether the cluster can still have [`topics_blocking_upgrade`].
pub(crate) fn may_block_upgrade(image: &Image) -> bool {
    image.features().metadata_version() < Some(gate::KAFKA_4_1)
}

/// A warning about these topics, as a sentence without its full stop.
pub fn upgrade_warning(image: &Image) -> Option<String> {
    let topics = topics_blocking_upgrade(image);
    let names = first_few(topics.iter().map(|name| (*name).to_owned()));
    (!topics.is_empty()).then(|| {
        format!(
            "brokers of Kafka 4.1 and later do not start with a topic whose segment.bytes is below 1048576. Before you \
             upgrade them, raise or delete it for: {names}"
        )
    })
}

#[cfg(test)]
pub mod tests;
