//! The internal topics in which brokers store consumer groups, transactions and share groups.
//!
//! Only brokers create them automatically (`DefaultAutoTopicCreationManager.creatableTopic`, 4.3.1). A broker fixes the
//! number of partitions at its start, by the topic or else by its own file. With a topic of another size, it stores groups where
//! it does not look for them after its next start. So a controller asks a broker (`wire/internal_topic_requests.rs`).
//!
//! Releases up to 0.7.0 created these topics, and marked those with fewer replicas than intended. Such a topic gets the others
//! when more brokers register ([`complete`]). A reassignment by a tool and `yakt replication-factor` remove the mark
//! (`rules/stored_state/undersized_topics.rs`).

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, IncrementalAlterConfigsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::WriteRequest;
use crate::base::ids::{ConfigKind, ConfigResource};
use crate::image::{BrokerRegistration, TopicView};
use crate::records::Record;
use crate::rules::stored_state::undersized_topics::{self, UndersizedMark};
use crate::rules::topics::new_partitions;
use crate::rules::topics::placement::Racks;
use crate::rules::{Decision, DecisionContext};
use crate::settings::Settings;

/// The replication factor of internal topics if none is configured: Kafka's default.
const REPLICATION_FACTOR: i16 = 3;

const MIN_ISR: &str = "min.insync.replicas";

/// An internal topic, numbered by its `CoordinatorType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InternalTopic {
    /// `__consumer_offsets`.
    Groups = 0,
    /// `__transaction_state`.
    Transactions = 1,
    /// `__share_group_state`.
    ShareGroups = 2,
}

impl InternalTopic {
    const ALL: [Self; 3] = [Self::Groups, Self::Transactions, Self::ShareGroups];

    /// The internal topic with this name.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|topic| topic.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Groups => "__consumer_offsets",
            Self::Transactions => "__transaction_state",
            Self::ShareGroups => "__share_group_state",
        }
    }

    /// The replication factor and the `min.insync.replicas` that this topic gets if it is marked.
    fn intended_replication(self, settings: &Settings) -> (i16, i32) {
        let (factor, min_isr) = match self {
            Self::Groups => (settings.offsets_topic_replication_factor, None),
            Self::Transactions => (
                settings.transaction_state_log_replication_factor,
                settings.transaction_state_log_min_isr,
            ),
            Self::ShareGroups => (
                settings.share_coordinator_state_topic_replication_factor,
                settings.share_coordinator_state_topic_min_isr,
            ),
        };
        let factor = factor.unwrap_or(REPLICATION_FACTOR);
        // Kafka's default is two for its default of three replicas.
        (factor, min_isr.unwrap_or_else(|| factor.min(2).into()))
    }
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
    let (factor, min_isr) = topic.intended_replication(ctx.settings);
    if mark.replica_count >= factor as usize {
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
