//! The internal topics in which brokers store consumer groups, transactions and share groups.
//!
//! A broker creates such a topic when a client first looks for a coordinator, with a replication factor from
//! its own configuration (`DefaultAutoTopicCreationManager.creatableTopic`, 4.3.1). YAKt does so for clients
//! that send the request here ([`creatable_topic`]), but has that configuration only if it is set on the
//! controllers. Otherwise the topic gets three replicas if three brokers are registered, so that
//! `min.insync.replicas` protects it while some are down, or else as many as there are unfenced brokers. A topic
//! with fewer replicas than intended is marked, and gets the others when more brokers register
//! ([`complete`]). So a single-broker cluster works at once, and the first client of a starting cluster does
//! not fix the replication factor. A reassignment by a tool and `yakt replication-factor` remove the mark
//! (`rules/undersized_topics.rs`).

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, IncrementalAlterConfigsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::WriteRequest;
use crate::ids::{ConfigKind, ConfigResource, TopicId};
use crate::image::{BrokerRegistration, TopicView};
use crate::records::Record;
use crate::rules::configs::Overrides;
use crate::rules::placement::Racks;
use crate::rules::undersized_topics::{self, UndersizedMark};
use crate::rules::{Decision, DecisionContext, ReadContext, new_partitions};
use crate::settings::Settings;

/// The replication factor of internal topics if none is configured: Kafka's default.
const REPLICATION_FACTOR: i16 = 3;

/// With this key and an empty value, a node's own CreateTopics request asks the leader to mark the topic. Nodes of all
/// releases send and understand that. A leader of release 0.3.0 or earlier stores the value as its mark. A stored value
/// means nothing here, because `kafka-reassign-partitions --throttle` writes the same one.
const MARK_REQUEST_KEY: &str = "follower.replication.throttled.replicas";

const MIN_ISR: &str = "min.insync.replicas";

/// An internal topic, numbered by its `CoordinatorType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InternalTopic {
    Groups = 0,
    Transactions = 1,
    ShareGroups = 2,
}

impl InternalTopic {
    const ALL: [Self; 3] = [Self::Groups, Self::Transactions, Self::ShareGroups];

    /// The internal topic with this name.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|topic| topic.name() == name)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Groups => "__consumer_offsets",
            Self::Transactions => "__transaction_state",
            Self::ShareGroups => "__share_group_state",
        }
    }

    /// The configured replication factor, if any.
    pub(super) fn configured_replication_factor(self, settings: &Settings) -> Option<i16> {
        InternalTopicSettings::new(self, settings).replication_factor
    }
}

/// The settings for an internal topic.
struct InternalTopicSettings {
    partition_count: i32,
    replication_factor: Option<i16>,
    min_isr: Option<i32>,
    segment_bytes: i32,
}

impl InternalTopicSettings {
    fn new(topic: InternalTopic, settings: &Settings) -> Self {
        match topic {
            InternalTopic::Groups => Self {
                partition_count: settings.offsets_topic_num_partitions,
                replication_factor: settings.offsets_topic_replication_factor,
                min_isr: None,
                segment_bytes: settings.offsets_topic_segment_bytes,
            },
            InternalTopic::Transactions => Self {
                partition_count: settings.transaction_state_log_num_partitions,
                replication_factor: settings.transaction_state_log_replication_factor,
                min_isr: settings.transaction_state_log_min_isr,
                segment_bytes: settings.transaction_state_log_segment_bytes,
            },
            InternalTopic::ShareGroups => Self {
                partition_count: settings.share_coordinator_state_topic_num_partitions,
                replication_factor: settings.share_coordinator_state_topic_replication_factor,
                min_isr: settings.share_coordinator_state_topic_min_isr,
                segment_bytes: settings.share_coordinator_state_topic_segment_bytes,
            },
        }
    }

    /// Kafka's default is two for its default of three replicas.
    fn min_isr(&self, replication_factor: i16) -> i32 {
        self.min_isr.unwrap_or_else(|| replication_factor.min(2).into())
    }
}

/// The CreateTopics entry for an internal topic that is missing.
pub(super) fn creatable_topic(topic: InternalTopic, view: &ReadContext<'_>) -> CreatableTopic {
    let topic_settings = InternalTopicSettings::new(topic, view.settings);
    let unfenced_count = new_partitions::unfenced_racks(view.image).unfenced();
    let has_enough =
        new_partitions::count_usable_session_brokers(view.image) >= REPLICATION_FACTOR as usize;
    let available_brokers = if has_enough {
        REPLICATION_FACTOR
    } else {
        unfenced_count.min(REPLICATION_FACTOR as usize) as i16
    };
    let replication_factor = topic_settings.replication_factor.unwrap_or(available_brokers);
    let mut configs = internal_topic_configs(topic, &topic_settings, replication_factor);
    if topic_settings.replication_factor.is_none() && available_brokers < REPLICATION_FACTOR {
        configs.push((MARK_REQUEST_KEY, String::new()));
    }
    let config = |(name, value): (&'static str, String)| {
        CreatableTopicConfig::default().with_name(name.into()).with_value(Some(value.into()))
    };
    CreatableTopic::default()
        .with_name(TopicName(topic.name().into()))
        .with_num_partitions(topic_settings.partition_count)
        .with_replication_factor(replication_factor)
        .with_configs(configs.into_iter().map(config).collect())
}

/// The configuration that the coordinators need (`groupMetadataTopicConfigs` and the like, 4.3.1).
fn internal_topic_configs(
    topic: InternalTopic,
    topic_settings: &InternalTopicSettings,
    replication_factor: i16,
) -> Vec<(&'static str, String)> {
    let min_isr = topic_settings.min_isr(replication_factor).to_string();
    let mut configs = match topic {
        InternalTopic::Groups => vec![
            ("cleanup.policy", "compact".to_owned()),
            ("compression.type", "producer".to_owned()),
        ],
        InternalTopic::Transactions => vec![
            ("unclean.leader.election.enable", "false".to_owned()),
            ("compression.type", "uncompressed".to_owned()),
            ("cleanup.policy", "compact".to_owned()),
            (MIN_ISR, min_isr),
        ],
        InternalTopic::ShareGroups => vec![
            ("cleanup.policy", "delete".to_owned()),
            ("compression.type", "producer".to_owned()),
            (MIN_ISR, min_isr),
            ("retention.ms", "-1".to_owned()),
        ],
    };
    configs.push(("segment.bytes", topic_settings.segment_bytes.to_string()));
    configs
}

/// Takes the request for a mark out of the configuration of a topic that a node creates. Returns whether there was one.
pub(super) fn take_mark_request(name: &str, configs: &mut Overrides<'_>) -> bool {
    InternalTopic::from_name(name).is_some() && configs.remove(MARK_REQUEST_KEY).is_some()
}

/// The mark of a topic that is created with these replicas and configurations.
pub(super) fn first_mark(
    topic_id: TopicId,
    replication_factor: i16,
    configs: &Overrides<'_>,
) -> UndersizedMark {
    let raises_min_isr = replication_factor == 1 && configs.get(MIN_ISR) == Some(&"1");
    UndersizedMark { topic_id, replica_count: replication_factor as usize, raises_min_isr }
}

/// The next step to add missing replicas to a marked internal topic; `None` if nothing can be done now.
/// Replicas are only added, so no broker deletes data.
pub fn complete(ctx: &DecisionContext<'_>) -> Option<Decision<()>> {
    // Sessionless brokers replicate nothing, so the reassignment would never end.
    let can_replicate =
        |broker: &BrokerRegistration| !broker.fenced && !ctx.image.is_sessionless(broker.id);
    if !ctx.soft_state.is_followed(ctx.image) || !ctx.image.brokers().any(can_replicate) {
        return None;
    }
    InternalTopic::ALL.into_iter().find_map(|topic| next_step(topic, ctx))
}

fn next_step(topic: InternalTopic, ctx: &DecisionContext<'_>) -> Option<Decision<()>> {
    let name = topic.name();
    let removal = undersized_topics::removal_record(ctx.image, name)?;
    let Some(mark) = UndersizedMark::of(ctx.image, name) else {
        return Some(Decision::write(vec![removal], ()));
    };
    let view = ctx.view.image.topic(mark.topic_id)?;
    if view.partitions().any(|partition| partition.is_reassigning()) {
        return None;
    }
    let topic_settings = InternalTopicSettings::new(topic, ctx.settings);
    let factor = topic_settings.replication_factor.unwrap_or(REPLICATION_FACTOR);
    if mark.replica_count >= factor as usize {
        let min_isr = topic_settings.min_isr(factor);
        let decision = mark.raises_min_isr.then(|| raise_min_isr(name, min_isr, ctx)).flatten();
        return Some(with_mark_record(decision.unwrap_or_else(|| Decision::answer(())), removal));
    }
    let racks = new_partitions::unfenced_racks(ctx.image);
    let replica_count = racks.unfenced().min(factor as usize);
    if replica_count <= mark.replica_count {
        return None;
    }
    let decision = add_replicas(view, &racks, replica_count, ctx)?;
    let new_mark = UndersizedMark { replica_count, ..mark }.to_record(ctx.image, name)?;
    Some(with_mark_record(decision, new_mark))
}

/// Replaces the change of the mark that the same request of an operator would make.
fn with_mark_record(mut decision: Decision<()>, mark_record: Record) -> Decision<()> {
    decision.records.retain(|record| {
        !matches!(record, Record::Config(config) if undersized_topics::parse_key(&config.name).is_some())
    });
    decision.records.push(mark_record);
    decision
}

/// Adds replicas up to `factor` with a reassignment, to all partitions or to none. The placement also chooses new preferred leaders, so
/// that the coordinators are distributed over all brokers.
fn add_replicas(
    topic: TopicView<'_>,
    racks: &Racks,
    factor: usize,
    ctx: &DecisionContext<'_>,
) -> Option<Decision<()>> {
    let placement = racks.place(topic.partition_count(), factor as i16, ctx.random).ok()?;
    let partitions = topic.partitions().zip(placement).map(|(partition, placement)| {
        ReassignablePartition::default()
            .with_partition_index(partition.index())
            .with_replicas(Some(keep_current_replicas(placement, &partition.replicas())))
    });
    let topics = vec![
        ReassignableTopic::default()
            .with_name(TopicName(topic.name().to_owned().into()))
            .with_partitions(partitions.collect()),
    ];
    let request = AlterPartitionReassignmentsRequest::default().with_topics(topics);
    let decision = request.decide(ctx).ok()?;
    let mut results = decision.response.responses.iter().flat_map(|topic| &topic.partitions);
    let is_accepted = results.all(|partition| partition.error_code == 0);
    is_accepted.then(|| decision.map(drop))
}

/// The placed brokers, with some replaced so that all current replicas are included; their number stays the
/// same.
fn keep_current_replicas(placement: Vec<BrokerId>, current_replicas: &[BrokerId]) -> Vec<BrokerId> {
    let missing_count =
        current_replicas.iter().filter(|broker| !placement.contains(broker)).count();
    let replaced_brokers: BTreeSet<BrokerId> = placement
        .iter()
        .rev()
        .filter(|broker| !current_replicas.contains(broker))
        .take(missing_count)
        .copied()
        .collect();
    let mut replicas: Vec<BrokerId> =
        placement.iter().filter(|broker| !replaced_brokers.contains(*broker)).copied().collect();
    replicas.extend(current_replicas.iter().filter(|broker| !placement.contains(broker)));
    replicas
}

/// Sets `min.insync.replicas` if it is still 1. It may have changed under a controller that does not know the mark.
fn raise_min_isr(
    name: &'static str,
    min_isr: i32,
    ctx: &DecisionContext<'_>,
) -> Option<Decision<()>> {
    if ctx.image.config_value(&ConfigResource::topic(name), MIN_ISR) != Some("1") {
        return None;
    }
    Some(min_isr_request(name, min_isr).decide(ctx).ok()?.map(drop))
}

fn min_isr_request(name: &'static str, min_isr: i32) -> IncrementalAlterConfigsRequest {
    const SET: i8 = 0;
    let config = AlterableConfig::default()
        .with_name(MIN_ISR.into())
        .with_config_operation(SET)
        .with_value(Some(StrBytes::from_string(min_isr.to_string())));
    let resource = AlterConfigsResource::default()
        .with_resource_type(ConfigKind::Topic as i8)
        .with_resource_name(name.into())
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

#[cfg(test)]
mod tests;
