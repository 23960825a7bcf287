//! AlterPartition (56): the leader of a partition changes its ISR.
//!
//! The controller relies on the leader's knowledge of its followers. It checks that the sender still is the
//! leader, and that the followers have not restarted since: both may have changed while the request was on
//! its way. Version 3 adds the followers' broker epochs (`ReplicationControlManager.alterPartition`, 4.3.1).
//!
//! A broker sends all its changes in one request. If they need more records than one decision may write, the
//! others fail with an error after which the broker retries (`Partition.handleAlterPartitionError`, 4.3.1).

use std::borrow::Cow;
use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, alter_partition_response,
};

use crate::api::WriteRequest;
use crate::base::ids::{BrokerEpoch, BrokerId, NO_BROKER, PartitionIndex};
use crate::base::refusal::Refusal;
use crate::image::partition::NO_LEADER_CHANGE;
use crate::image::{Partition, TopicView};
use crate::records::Record;
use crate::rules::brokers::broker_changes;
use crate::rules::elections::leader_eligibility::{LeaderEligibility, is_active};
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX};

/// The first version with the broker epoch of each ISR member.
const ISR_EPOCHS_SINCE: i16 = 3;
/// Any broker epoch: for older versions, and for leaders that do not know the epoch.
const ANY_EPOCH: BrokerEpoch = -1;

impl WriteRequest for AlterPartitionRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<AlterPartitionResponse>, Refusal> {
        // Kafka also answers this before it checks the sender.
        if self.topics.is_empty() {
            return Ok(Decision::answer(AlterPartitionResponse::default()));
        }
        broker_changes::registered(ctx, self.broker_id, self.broker_epoch)?;
        let eligibility = LeaderEligibility::of(ctx);
        let mut records = Vec::new();
        let topics = self.topics.iter().map(|topic| {
            let results = alter_topic(self, topic, ctx, &eligibility, &mut records);
            alter_partition_response::TopicData::default()
                .with_topic_id(topic.topic_id)
                .with_partitions(results)
        });
        let response = AlterPartitionResponse::default().with_topics(topics.collect());
        Ok(Decision::write(records, response))
    }

    fn refuse(&self, refusal: &Refusal) -> AlterPartitionResponse {
        AlterPartitionResponse::default().with_error_code(refusal.code())
    }

    fn broker(&self) -> Option<BrokerId> {
        Some(self.broker_id)
    }
}

fn alter_topic(
    request: &AlterPartitionRequest,
    topic: &TopicData,
    ctx: &DecisionContext<'_>,
    eligibility: &LeaderEligibility<'_>,
    records: &mut Vec<Record>,
) -> Vec<alter_partition_response::PartitionData> {
    let view = ctx.image.topic(topic.topic_id);
    let mut results = Vec::with_capacity(topic.partitions.len());
    for requested_partition in &topic.partitions {
        let outcome = match view {
            Some(view) => alter_partition(
                request.broker_id,
                requested_partition,
                view,
                ctx,
                eligibility,
                records,
            ),
            None => Err(ResponseError::UnknownTopicId),
        };
        results.push(partition_result(requested_partition.partition_index, outcome));
    }
    results
}

fn partition_result(
    index: PartitionIndex,
    outcome: Result<Partition, ResponseError>,
) -> alter_partition_response::PartitionData {
    let result = alter_partition_response::PartitionData::default().with_partition_index(index);
    match outcome {
        Ok(partition) => result
            .with_leader_id(partition.leader.unwrap_or(NO_BROKER))
            .with_leader_epoch(partition.leader_epoch)
            .with_isr(partition.isr)
            .with_leader_recovery_state(i8::from(partition.recovering))
            .with_partition_epoch(partition.partition_epoch),
        Err(error) => result.with_error_code(error.code()),
    }
}

/// Changes one partition. Returns its new state, or the reason why it stays unchanged.
fn alter_partition(
    sender: BrokerId,
    requested_partition: &PartitionData,
    topic: TopicView<'_>,
    ctx: &DecisionContext<'_>,
    eligibility: &LeaderEligibility<'_>,
    records: &mut Vec<Record>,
) -> Result<Partition, ResponseError> {
    if records.len() >= RECORDS_PER_DECISION_MAX {
        return Err(ResponseError::PolicyViolation);
    }
    let partition = topic.partition(requested_partition.partition_index);
    let partition = partition.ok_or(ResponseError::UnknownTopicOrPartition)?.to_owned();
    let isr = requested_isr(requested_partition, &partition, ctx.version);
    check_partition_change(sender, requested_partition, &isr, &partition)?;
    if isr.iter().any(|member| !is_eligible_for_isr(ctx, member)) {
        return Err(ResponseError::IneligibleReplica);
    }
    let record = eligibility.change(topic, &partition, |change| {
        change.isr = Cow::Owned(isr.iter().map(|member| member.broker_id).collect());
        change.recovering = requested_partition.leader_recovery_state == 1;
    });
    let Some(record) = record else {
        return Ok(partition);
    };
    let new_partition = partition.merge(&record).map_err(|_| ResponseError::UnknownServerError)?;
    let leader_changed = record.leader != NO_LEADER_CHANGE && record.leader != sender.0;
    records.push(record.into());
    // The change is written, but it completed a reassignment after which the sender no longer leads. The
    // sender must read that from the log before it retries.
    if leader_changed { Err(ResponseError::NewLeaderElected) } else { Ok(new_partition) }
}

/// Checks the sender's view of the partition. If its epochs are newer than those here, this node is behind:
/// the error makes the sender look for a newer controller.
fn check_partition_change(
    sender: BrokerId,
    requested_partition: &PartitionData,
    isr: &[BrokerState],
    partition: &Partition,
) -> Result<(), ResponseError> {
    if requested_partition.leader_epoch > partition.leader_epoch
        || requested_partition.partition_epoch > partition.partition_epoch
    {
        return Err(ResponseError::NotController);
    }
    if requested_partition.leader_epoch < partition.leader_epoch {
        return Err(ResponseError::FencedLeaderEpoch);
    }
    if partition.leader != Some(sender) {
        return Err(ResponseError::InvalidRequest);
    }
    if requested_partition.partition_epoch < partition.partition_epoch {
        return Err(ResponseError::InvalidUpdateVersion);
    }
    let distinct: BTreeSet<_> = isr.iter().map(|member| member.broker_id).collect();
    let all_are_replicas = distinct.iter().all(|id| partition.replicas.contains(id));
    if distinct.len() != isr.len() || !all_are_replicas || !distinct.contains(&sender) {
        return Err(ResponseError::InvalidRequest);
    }
    // After an unclean election, the leader is the only ISR member until its recovery ends.
    match requested_partition.leader_recovery_state {
        0 => Ok(()),
        1 if partition.recovering && isr.len() == 1 => Ok(()),
        _ => Err(ResponseError::InvalidRequest),
    }
}

/// The new ISR. One member more than the partition has replicas makes it invalid, so the rest of a longer list is not read.
fn requested_isr<'a>(
    requested_partition: &'a PartitionData,
    partition: &Partition,
    version: i16,
) -> Cow<'a, [BrokerState]> {
    let members_max = partition.replicas.len() + 1;
    if version >= ISR_EPOCHS_SINCE {
        let members = &requested_partition.new_isr_with_epochs;
        return Cow::Borrowed(members.get(..members_max).unwrap_or(members));
    }
    let any_epoch =
        |id: &BrokerId| BrokerState::default().with_broker_id(*id).with_broker_epoch(ANY_EPOCH);
    Cow::Owned(requested_partition.new_isr.iter().take(members_max).map(any_epoch).collect())
}

/// Whether this broker may be in the ISR: its epoch is the one that the leader knows, and it is not shutting
/// down.
fn is_eligible_for_isr(ctx: &DecisionContext<'_>, member: &BrokerState) -> bool {
    let broker = ctx.view.image.broker(member.broker_id);
    is_active(ctx, member.broker_id)
        && broker.is_some_and(|broker| [ANY_EPOCH, broker.epoch].contains(&member.broker_epoch))
}

#[cfg(test)]
mod tests;
