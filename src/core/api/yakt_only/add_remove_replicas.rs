//! Adds or removes replicas of a partition: a reassignment that starts from the current replicas, or from the
//! target of the reassignment in progress.

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::YaktResponse;
use super::change_policy::enforce_policy;
use crate::base::ids::{BrokerId, PartitionIndex, TopicId, base64};
use crate::base::refusal::{self, Refusal};
use crate::image::{Image, PartitionView};
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::topics::{new_partitions, reassignment};
use crate::rules::{Decision, DecisionContext};

/// The request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeReplicas {
    /// Id of the topic; may be absent if the index identifies the partition.
    pub topic_id: Option<TopicId>,
    /// Index of the partition.
    pub index: PartitionIndex,
    /// Brokers to add.
    pub adding: Vec<i32>,
    /// Replicas to remove.
    pub removing: Vec<i32>,
}

impl ChangeReplicas {
    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        let view = self.find_partition(ctx.image)?;
        let target = self.target_replicas(ctx, view)?;
        let change = LeaderEligibility::of(ctx).reassign(view.topic(), &view.to_owned(), &target);
        let records = change.into_iter().map(Into::into).collect();
        let decision = Decision::write(records, YaktResponse::Partition { index: self.index });
        let size = reassignment::target_replicas(view).len();
        Ok(enforce_policy(
            ctx,
            |guard| guard.check_replica_change(view.topic_name(), size, target.len()),
            decision,
        ))
    }

    /// The requested partition.
    pub fn find_partition<'a>(&self, image: &'a Image) -> Result<PartitionView<'a>, Refusal> {
        let Some(topic_id) = self.topic_id else {
            return self.partition_by_index(image);
        };
        let topic =
            image.topic(topic_id).ok_or_else(|| super::unknown_topic_uuid(base64(topic_id)))?;
        let partition = topic.partition(self.index);
        partition.ok_or_else(|| refusal::no_such_partition(topic.name(), self.index))
    }

    /// The only partition with the requested index. The search looks at all topics.
    pub fn partition_by_index<'a>(&self, image: &'a Image) -> Result<PartitionView<'a>, Refusal> {
        let mut matches = image.topics().filter_map(|topic| topic.partition(self.index));
        let first_match = matches.next().ok_or_else(|| {
            let text = format!(
                "No topic has a partition {}. POST /create_partition adds one.",
                self.index
            );
            Refusal::new(ResponseError::UnknownTopicOrPartition, text)
        })?;
        match matches.next() {
            None => Ok(first_match),
            Some(second_match) => Err(refusal::invalid_request(format!(
                "Both {} and {} have a partition {}: say which by topicUUID.",
                first_match.topic_name(),
                second_match.topic_name(),
                self.index
            ))),
        }
    }

    /// The replicas after the reassignment.
    fn target_replicas(
        &self,
        ctx: &DecisionContext<'_>,
        partition: PartitionView<'_>,
    ) -> Result<Vec<BrokerId>, Refusal> {
        let mut target = reassignment::target_replicas(partition);
        let invalid_assignment = |text: String| Err(new_partitions::assignment(text));
        if self.adding.is_empty() && self.removing.is_empty() {
            return invalid_assignment("There is nothing to add or remove. /add_replica needs addingReplicas, and /remove_replica needs removingReplicas.".to_owned());
        }
        let advice = format!("GET /v1/topics/{} shows the replicas.", partition.topic_name());
        for id in self.removing.iter().copied().map(BrokerId) {
            let Some(position) = target.iter().position(|replica| *replica == id) else {
                let state = if partition.removing().contains(&id) {
                    "is being removed already, which waits until the other replicas are in the ISR"
                } else if partition.replicas().contains(&id) {
                    "is named twice"
                } else {
                    "is not a replica"
                };
                return invalid_assignment(format!("Broker {} {state}. {advice}", id.0));
            };
            target.remove(position);
        }
        let mut named_brokers: BTreeSet<_> = target.iter().copied().collect();
        for id in self.adding.iter().copied().map(BrokerId) {
            if !named_brokers.insert(id) {
                let state = if partition.replicas().contains(&id) {
                    "is a replica already"
                } else {
                    "is named twice"
                };
                return invalid_assignment(format!("Broker {} {state}. {advice}", id.0));
            }
            target.push(id);
        }
        if target.is_empty() {
            return invalid_assignment(
                "A partition needs a replica. Add another one first, or delete the topic."
                    .to_owned(),
            );
        }
        new_partitions::check_assignment(ctx, &target, None)?;
        Ok(target)
    }
}
