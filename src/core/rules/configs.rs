//! The effective value of a configuration, and its source.
//!
//! Kafka searches these layers in order (`KafkaConfigSchema.resolveEffectiveTopicConfig`, 4.3.1):
//!
//! 1. the dynamic configuration of the topic or group,
//! 2. the dynamic configuration of this node, under the corresponding broker keys,
//! 3. the cluster-wide dynamic defaults, under the same keys,
//! 4. this node's configuration file, under the same keys,
//! 5. the default of the key.
//!
//! "This node" is the controller that decides, so all voters should have the same file.

pub mod alter;
pub mod applied_configs;
pub mod broker_values;
pub mod config_keys;
pub(crate) mod created_topic_configs;
pub mod overridden_settings;
pub mod validate;
pub mod values;

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::ReadContext;
use super::stored_state::{StoredFeature, StoredState};
use crate::base::ids::ConfigResource;
use crate::image::Image;
use crate::rules::brokers::kafka_3_9;
use crate::rules::configs::config_keys::{ConfigKey, ConfigSynonym, TOPIC, TOPIC_3_9};

/// The source of a value, with the number that the protocol uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    /// Set for the topic.
    Topic = 1,
    /// Set for one broker.
    DynamicBroker = 2,
    /// Set for all brokers.
    DynamicDefaultBroker = 3,
    /// Set in the file of the node that answers.
    StaticBroker = 4,
    /// The default of the key.
    Default = 5,
    /// Set for the client-metrics subscription.
    ClientMetrics = 7,
    /// Set for the group.
    Group = 8,
}

/// The dynamic configuration of one resource, by key.
pub type Overrides<'a> = BTreeMap<&'a str, &'a str>;

/// The dynamic configuration of this resource. The defaults for all brokers include the state of moves, policies and
/// demotions, wherever it is stored, because programs read it there from controllers.
pub fn overrides<'a>(image: &'a Image, resource: &ConfigResource) -> Overrides<'a> {
    let mut values: Overrides<'a> =
        image.config(resource).into_iter().flat_map(|config| config.iter()).collect();
    if *resource == ConfigResource::cluster() {
        let is_described = |(key, _): &(&str, &str)| {
            StoredFeature::of_key(key).is_some_and(|feature| feature.row().is_described)
        };
        values.extend(StoredState::of(image).entries("").into_iter().filter(is_described));
    }
    values
}

/// The cluster-wide dynamic defaults. YAKt's own keys are left out: they are not defaults, and topic policies can have
/// thousands.
pub fn cluster_defaults(image: &Image) -> Overrides<'_> {
    let config = image.config(&ConfigResource::cluster());
    config.into_iter().flat_map(|config| config.entries_without_prefix("yakt.")).collect()
}

/// A value and its source. `None` if there is no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedConfig<'a> {
    /// The value as text.
    pub value: Option<Cow<'a, str>>,
    /// The source.
    pub source: ConfigSource,
}

/// The configuration layers below topics and groups, on one node.
#[derive(Clone, Debug, Default)]
pub struct ConfigLayers<'a> {
    /// The dynamic configuration of this node.
    pub node: Overrides<'a>,
    /// The cluster-wide dynamic defaults.
    pub cluster: Overrides<'a>,
    /// This node's configuration file.
    pub given: Overrides<'a>,
    /// Whether all brokers run Kafka 3.9, so that topics have the keys and defaults of that release.
    pub is_kafka_3_9: bool,
}

impl<'a> ConfigLayers<'a> {
    /// The layers of this node.
    pub fn of(view: &ReadContext<'a>) -> Self {
        Self {
            node: overrides(view.image, &ConfigResource::broker(view.settings.node_id)),
            cluster: cluster_defaults(view.image),
            given: view.settings.given.iter().map(|(key, text)| (&**key, &**text)).collect(),
            is_kafka_3_9: kafka_3_9::has_only_3_9_brokers(view.image),
        }
    }

    /// The keys of topics in the release of the brokers.
    pub fn topic_keys(&self) -> &'static [ConfigKey] {
        if self.is_kafka_3_9 { TOPIC_3_9.as_slice() } else { TOPIC }
    }

    /// The layers with their sources, in descending precedence.
    pub fn layers(&self) -> [(&Overrides<'a>, ConfigSource); 3] {
        [
            (&self.node, ConfigSource::DynamicBroker),
            (&self.cluster, ConfigSource::DynamicDefaultBroker),
            (&self.given, ConfigSource::StaticBroker),
        ]
    }

    /// The value of a topic or group key that the topic or group does not set.
    pub fn resolve(&self, key: &'static ConfigKey) -> ResolvedConfig<'a> {
        for (layer, source) in self.layers() {
            for synonym in key.behind {
                if let Some(text) = layer.get(synonym.name) {
                    return ResolvedConfig { value: Some(convert_to_ms(*synonym, text)), source };
                }
            }
        }
        let value = self.default_value(key).map(Cow::Borrowed);
        ResolvedConfig { value, source: ConfigSource::Default }
    }

    /// The default of a key in the release of the brokers.
    pub fn default_value(&self, key: &ConfigKey) -> Option<&'static str> {
        let old_key = self.is_kafka_3_9.then(|| config_keys::find(self.topic_keys(), key.name));
        old_key.flatten().map_or(key.default, |old_key| old_key.default)
    }

    /// The value of a broker key.
    pub fn broker(&self, name: &str) -> Option<Cow<'a, str>> {
        let configured_value =
            self.layers().into_iter().find_map(|(layer, _)| layer.get(name).copied());
        configured_value
            .or_else(|| config_keys::find(config_keys::BROKER, name)?.default)
            .map(Cow::Borrowed)
    }

    /// The value of a topic key. `overrides` is the dynamic configuration of the topic.
    pub fn topic(&self, key: &'static ConfigKey, overrides: &Overrides<'a>) -> ResolvedConfig<'a> {
        match overrides.get(key.name) {
            Some(text) => {
                ResolvedConfig { value: Some(Cow::Borrowed(text)), source: ConfigSource::Topic }
            }
            None => self.resolve(key),
        }
    }

    /// `min.insync.replicas` of a topic. A value that is not a number counts as the default, because dynamic
    /// broker configurations are stored unchecked.
    pub fn min_insync_replicas(&self, overrides: &Overrides<'a>) -> i32 {
        let text = self.topic_value(MIN_INSYNC_REPLICAS, overrides);
        text.and_then(|text| text.trim().parse().ok()).unwrap_or(1)
    }

    /// `unclean.leader.election.enable` of a topic.
    pub(crate) fn unclean_leader_election_enable(&self, overrides: &Overrides<'a>) -> bool {
        let text = self.topic_value(UNCLEAN_LEADER_ELECTION_ENABLE, overrides);
        text.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
    }

    fn topic_value(&self, name: &str, overrides: &Overrides<'a>) -> Option<Cow<'a, str>> {
        self.topic(config_keys::find(TOPIC, name)?, overrides).value
    }
}

/// Converts hours and minutes to milliseconds. Text that is not a number is returned unchanged.
fn convert_to_ms(synonym: ConfigSynonym, text: &str) -> Cow<'_, str> {
    match (synonym.factor, text.trim().parse::<i64>()) {
        (1, _) | (_, Err(_)) => Cow::Borrowed(text),
        (factor, Ok(number)) => Cow::Owned(number.saturating_mul(factor).to_string()),
    }
}

/// How many replicas must be in sync for a write with acks=all.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// Whether a replica outside the ISR can lead when no other is left.
pub const UNCLEAN_LEADER_ELECTION_ENABLE: &str = "unclean.leader.election.enable";
/// Log directories that get no new replicas.
pub(crate) const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_layers() -> ConfigLayers<'static> {
        ConfigLayers {
            node: [("log.retention.ms", "1")].into(),
            cluster: [("message.max.bytes", "2"), ("min.insync.replicas", "3")].into(),
            given: [
                ("message.max.bytes", "4"),
                ("log.roll.hours", "5"),
                ("log.retention.hours", "6"),
                ("log.roll.jitter.hours", "many"),
            ]
            .into(),
            is_kafka_3_9: false,
        }
    }

    #[test]
    fn topic_config_is_resolved_in_source_precedence_order() {
        let overrides: Overrides<'_> = [("flush.ms", "7"), ("retention.bytes", "")].into();
        for (name, value, source) in [
            ("flush.ms", Some("7"), ConfigSource::Topic),
            ("retention.bytes", Some(""), ConfigSource::Topic),
            ("retention.ms", Some("1"), ConfigSource::DynamicBroker),
            ("max.message.bytes", Some("2"), ConfigSource::DynamicDefaultBroker),
            ("segment.ms", Some("18000000"), ConfigSource::StaticBroker),
            ("segment.jitter.ms", Some("many"), ConfigSource::StaticBroker),
            ("segment.bytes", Some("1073741824"), ConfigSource::Default),
            ("internal.segment.bytes", None, ConfigSource::Default),
        ] {
            let key = config_keys::find(TOPIC, name).unwrap();
            let expected = ResolvedConfig { value: value.map(Cow::Borrowed), source };
            assert_eq!(sample_layers().topic(key, &overrides), expected, "{name}");
        }
    }

    #[test]
    fn min_isr_and_unclean_election_are_resolved() {
        let check = |overrides: &[(&'static str, &'static str)], min_isr: i32, is_unclean: bool| {
            let overrides = overrides.iter().copied().collect();
            assert_eq!(sample_layers().min_insync_replicas(&overrides), min_isr);
            assert_eq!(sample_layers().unclean_leader_election_enable(&overrides), is_unclean);
        };
        check(&[], 3, false);
        check(
            &[("min.insync.replicas", " 2 "), ("unclean.leader.election.enable", "TRUE")],
            2,
            true,
        );
        check(&[("min.insync.replicas", "two")], 1, false);
    }
}
