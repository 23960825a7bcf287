//! Adds one partition with its replicas, ISR and leader. Kafka's tools fail on a gap in the indexes, so a new gap is
//! allowed only while no Kafka broker is registered. An existing gap can be filled in any order.

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::change_policy::enforce_policy;
use super::{YaktResponse, broker_ids};
use crate::base::ids::{BrokerId, PartitionIndex, TopicId, base64};
use crate::base::refusal::Refusal;
use crate::records::PartitionRecord;
use crate::rules::elections::leader_eligibility::is_active;
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::topics::new_partitions;
use crate::rules::{Decision, DecisionContext};

/// The request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CreateOnePartition {
    /// Id of its topic.
    pub topic_id: TopicId,
    /// Its index.
    pub index: PartitionIndex,
    /// Registered brokers, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The in-sync replicas; empty: all unfenced replicas.
    pub isr: Vec<i32>,
    /// The leader, which must be in the ISR; absent: the first ISR member that is not demoted.
    pub leader: Option<i32>,
}

impl CreateOnePartition {
    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        let topic = ctx
            .image
            .topic(self.topic_id)
            .ok_or_else(|| super::unknown_topic_uuid(base64(self.topic_id)))?;
        let index = self.index;
        super::check_partition_index(index)?;
        if topic.partition(index).is_some() {
            let text = format!(
                "Topic {} has a partition {index} already. Use another partitionId, or change this partition with /add_replica and /remove_replica.",
                topic.name()
            );
            return Err(Refusal::new(ResponseError::InvalidPartitions, text));
        }
        let next_index = topic.next_partition_index();
        if index > next_index && ctx.image.brokers().any(|it| !ctx.image.is_sessionless(it.id)) {
            let text = format!(
                "Partition {index} would leave a gap in the partition ids of topic {}, and Kafka's tools and clients fail on such a topic. Add partition {next_index} first.",
                topic.name()
            );
            return Err(Refusal::new(ResponseError::InvalidPartitions, text));
        }
        let replicas = broker_ids(&self.replicas);
        new_partitions::check_assignment(ctx, &replicas, None)?;
        let record = new_partitions::record(ctx, self.topic_id, index, replicas);
        let record = record.ok_or_else(|| new_partitions::none_active_by_hand(index))?;
        let record = self.with_isr_and_leader(ctx, record)?;
        let decision = Decision::write(vec![record.into()], YaktResponse::Partition { index });
        Ok(enforce_policy(
            ctx,
            |guard| guard.check_new_partitions(topic, 1, self.replicas.len()),
            decision,
        ))
    }

    /// The record with the requested ISR and leader.
    fn with_isr_and_leader(
        &self,
        ctx: &DecisionContext<'_>,
        mut record: PartitionRecord,
    ) -> Result<PartitionRecord, Refusal> {
        let invalid_assignment = |text: String| Err(new_partitions::assignment(text));
        if !self.isr.is_empty() {
            let isr = broker_ids(&self.isr);
            for (position, id) in isr.iter().enumerate() {
                if !record.replicas.contains(id) || isr[..position].contains(id) {
                    return invalid_assignment(format!(
                        "The ISR includes {}, which is not a replica, or twice.",
                        id.0
                    ));
                }
                if !is_active(ctx, *id) {
                    return invalid_assignment(format!(
                        "The ISR includes broker {}, which is fenced. Leave it out, or make it ALIVE first.",
                        id.0
                    ));
                }
            }
            record.leader = Demotions::of(ctx.image).preferred_replica(&isr).unwrap_or(isr[0]);
            record.isr = isr;
        }
        if let Some(leader) = self.leader.map(BrokerId) {
            if !record.isr.contains(&leader) {
                return invalid_assignment(format!("The leader {} is not in the ISR.", leader.0));
            }
            record.leader = leader;
        }
        Ok(record)
    }
}
