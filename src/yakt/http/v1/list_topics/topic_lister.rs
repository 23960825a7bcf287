//! Describes a topic of the list: its state, and the settings that apply to it.

use std::sync::Arc;

use super::TopicJson;
use super::topic_retention::TopicRetention;
use crate::http::broker_configs::{Assumption, InheritedConfigs, InheritedValue};
use crate::http::size_measurement::SizeMeasurement;
use crate::http::v1::json_views::id;
use crate::http::v1::partition_conditions::{
    ConditionContext, ConditionCounts, PartitionCondition, PartitionConditions,
};
use yakt_core::base::ids::ConfigResource;
use yakt_core::image::{Image, TopicView};
use yakt_core::rules::configs::{MIN_INSYNC_REPLICAS, Overrides, overrides};
use yakt_core::rules::policy::TopicPolicy;

const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const CLEANUP_POLICY: &str = "cleanup.policy";

/// The value of a key for a topic, or why it is not known.
pub(super) type TopicValue<'a> = (Option<&'a str>, Option<Assumption>);

pub(super) fn parse_number(text: Option<&str>) -> Option<i64> {
    text?.trim().parse().ok()
}

/// What topics are described with.
pub(super) struct TopicLister<'a> {
    image: &'a Image,
    min_isr: InheritedValue,
    retention: InheritedValue,
    retention_bytes: InheritedValue,
    cleanup_policy: InheritedValue,
    context: ConditionContext<'a>,
    policy: Option<Arc<TopicPolicy>>,
    pub(super) sizes: Option<&'a SizeMeasurement>,
}

impl<'a> TopicLister<'a> {
    pub(super) fn new(
        image: &'a Image,
        inherited_configs: &InheritedConfigs<'_>,
        policy: Option<Arc<TopicPolicy>>,
        sizes: Option<&'a SizeMeasurement>,
        context: ConditionContext<'a>,
    ) -> Self {
        Self {
            image,
            min_isr: inherited_configs.value_by_name(MIN_INSYNC_REPLICAS),
            retention: inherited_configs.value_by_name(RETENTION_MS),
            retention_bytes: inherited_configs.value_by_name(RETENTION_BYTES),
            cleanup_policy: inherited_configs.value_by_name(CLEANUP_POLICY),
            context,
            policy,
            sizes,
        }
    }

    pub(super) fn topic_overrides(&self, topic: &str) -> Overrides<'a> {
        overrides(self.image, &ConfigResource::topic(topic))
    }

    pub(super) fn min_isr_text(&self, topic: &str) -> TopicValue<'_> {
        self.min_isr.value_for_topic(self.image, topic, MIN_INSYNC_REPLICAS)
    }

    fn retention_ms(&self, topic: &str) -> TopicValue<'_> {
        self.retention.value_for_topic(self.image, topic, RETENTION_MS)
    }

    pub(super) fn retention(&self, topic: &str) -> TopicRetention<'_> {
        let bytes = self.retention_bytes.value_for_topic(self.image, topic, RETENTION_BYTES);
        TopicRetention {
            cleanup_policy: self.cleanup_policy(topic).0,
            ms: parse_number(self.retention_ms(topic).0),
            bytes: parse_number(bytes.0),
        }
    }

    pub(super) fn cleanup_policy(&self, topic: &str) -> TopicValue<'_> {
        self.cleanup_policy.value_for_topic(self.image, topic, CLEANUP_POLICY)
    }

    /// Whether a search for this condition finds any partition of the topic.
    pub(super) fn has_condition(
        &self,
        topic: TopicView<'_>,
        condition: PartitionCondition,
    ) -> bool {
        topic.partitions().any(|partition| condition.finds(partition, &self.context))
    }

    pub(super) fn count_conditions(&self, topic: TopicView<'_>) -> ConditionCounts {
        let mut counts = ConditionCounts::default();
        for partition in topic.partitions() {
            counts.add(PartitionConditions::new(partition, &self.context));
        }
        counts
    }

    pub(super) fn topic_json(&self, topic: TopicView<'_>, has_configs: bool) -> TopicJson {
        let name = topic.name();
        let topic_config = || {
            self.topic_overrides(name)
                .into_iter()
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
        };
        let min_isr = self.min_isr_text(name);
        let retention = self.retention(name);
        let cleanup_policy = self.cleanup_policy(name);
        let assumed_fields = [
            ("min_insync_replicas", min_isr.1),
            ("retention_ms", self.retention_ms(name).1),
            ("cleanup_policy", cleanup_policy.1),
        ];
        let assumed_fields =
            assumed_fields.into_iter().filter_map(|(field, reason)| Some((field, reason?)));
        let size = self.sizes.map(|sizes| sizes.topic_size(topic));
        TopicJson {
            bytes: size.map(|size| size.bytes),
            disk_bytes: size.map(|size| size.disk_bytes),
            name: name.to_owned(),
            id: id(topic.id()),
            partition_count: topic.partition_count(),
            replication_factor: replication_factor(topic),
            states: self.count_conditions(topic).counts_by_name(),
            min_insync_replicas: min_isr
                .0
                .filter(|_| has_configs)
                .map(|text| text.trim().parse().unwrap_or(1)),
            retention_ms: retention.ms.filter(|_| has_configs),
            cleanup_policy: cleanup_policy.0.filter(|_| has_configs).map(str::to_owned),
            assumed: assumed_fields.filter(|_| has_configs).collect(),
            retention_bytes: retention.bytes.filter(|_| has_configs),
            retention_limit: retention.limit().filter(|_| has_configs),
            config: has_configs.then(|| topic_config().collect()),
            protected: self.policy.as_ref().is_some_and(|policy| policy.is_protected(name)),
        }
    }
}

pub(super) fn replication_factor(topic: TopicView<'_>) -> usize {
    let first_partition = topic.partitions().next();
    first_partition
        .map_or(0, |partition| partition.replicas().len().saturating_sub(partition.adding().len()))
}
