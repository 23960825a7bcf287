//! AlterPartitionReassignments (45), v0 and v1: moves partitions to other replicas, or cancels that
//! (`ReplicationControlManager.alterPartitionReassignments`, 4.3.1).
//!
//! Each partition is processed separately: an invalid one gets an error, and the others move.
//! `rules/topics/reassignment.rs` computes the replicas at start and end.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};

use super::{WriteRequest, message};
use crate::base::ids::{BrokerId, PartitionIndex, TopicId};
use crate::base::refusal::{self, Refusal};
use crate::image::{Partition, TopicView};
use crate::moves::other_tools::MoveConflicts;
use crate::records::{PartitionChangeRecord, Record};
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::policy::guard::PolicyGuard;
use crate::rules::stored_state::undersized_topics;
use crate::rules::topics::{new_partitions, reassignment};
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX};

impl WriteRequest for AlterPartitionReassignmentsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Self::Response>, Refusal> {
        // Kafka then returns the default of this field, not the requested value.
        if self.topics.is_empty() {
            return Ok(Decision::answer(Self::Response::default()));
        }
        let mut reassignments = Reassignments {
            ctx,
            eligibility: LeaderEligibility::of(ctx),
            can_change_replica_count: self.allow_replication_factor_change,
            records: Vec::new(),
            changed_partitions: BTreeMap::new(),
            conflicts: MoveConflicts::new(ctx.view.image),
            policy_guard: PolicyGuard::of(ctx),
        };
        let results = self.topics.iter().map(|topic| reassignments.alter_topic(topic)).collect();
        let response = AlterPartitionReassignmentsResponse::default()
            .with_allow_replication_factor_change(self.allow_replication_factor_change)
            .with_error_message(None)
            .with_responses(results);
        reassignments.records.extend(reassignments.conflicts.records());
        // The replicas that a tool has chosen for an internal topic are final, even if they are the current ones.
        let is_accepted = |topic: &&ReassignableTopicResponse| {
            topic.partitions.iter().any(|partition| partition.error_code == 0)
        };
        let accepted_topics: BTreeSet<_> =
            response.responses.iter().filter(is_accepted).map(|topic| &topic.name).collect();
        for name in accepted_topics {
            reassignments.records.extend(undersized_topics::removal_record(ctx.image, name));
        }
        Ok(reassignments.policy_guard.save_in(Decision::write(reassignments.records, response)))
    }

    fn refuse(&self, refusal: &Refusal) -> Self::Response {
        AlterPartitionReassignmentsResponse::default()
            .with_error_code(refusal.code())
            .with_error_message(message(refusal))
            .with_responses(self.topics.iter().map(|topic| topic_error(topic, refusal)).collect())
    }

    fn timeout_ms(&self) -> Option<i32> {
        // An empty request cannot time out.
        (!self.topics.is_empty()).then_some(self.timeout_ms)
    }
}

fn topic_result(
    topic: &ReassignableTopic,
    partition_result: impl FnMut(&ReassignablePartition) -> ReassignablePartitionResponse,
) -> ReassignableTopicResponse {
    ReassignableTopicResponse::default()
        .with_name(topic.name.clone())
        .with_partitions(topic.partitions.iter().map(partition_result).collect())
}

/// Repeats one error for each partition; all share one message.
fn topic_error(topic: &ReassignableTopic, refusal: &Refusal) -> ReassignableTopicResponse {
    let template = partition_response(0, Some(refusal));
    topic_result(topic, |requested_partition| {
        template.clone().with_partition_index(requested_partition.partition_index)
    })
}

fn partition_response(
    index: PartitionIndex,
    refusal: Option<&Refusal>,
) -> ReassignablePartitionResponse {
    ReassignablePartitionResponse::default()
        .with_partition_index(index)
        .with_error_code(refusal.map_or(0, Refusal::code))
        .with_error_message(refusal.and_then(message))
}

fn unknown_partition_error(text: String) -> Refusal {
    Refusal::new(ResponseError::UnknownTopicOrPartition, text)
}

struct Reassignments<'a> {
    ctx: &'a DecisionContext<'a>,
    eligibility: LeaderEligibility<'a>,
    can_change_replica_count: bool,
    records: Vec<Record>,
    /// The partitions after the changes of this request. If a partition is listed again, this state is used.
    /// Kafka uses the state before the request, and then writes contradictory records.
    changed_partitions: BTreeMap<(TopicId, PartitionIndex), Partition>,
    conflicts: MoveConflicts<'a>,
    policy_guard: PolicyGuard<'a>,
}

impl<'a> Reassignments<'a> {
    fn alter_topic(&mut self, requested_topic: &ReassignableTopic) -> ReassignableTopicResponse {
        let name = requested_topic.name.as_str();
        let Some(topic) = self.ctx.view.image.topic_by_name(name) else {
            return topic_error(
                requested_topic,
                &unknown_partition_error(format!("Unable to find a topic named {name}.")),
            );
        };
        topic_result(requested_topic, |partition| {
            partition_response(
                partition.partition_index,
                self.alter_partition(topic, partition).as_ref().err(),
            )
        })
    }

    fn alter_partition(
        &mut self,
        topic: TopicView<'a>,
        requested_partition: &ReassignablePartition,
    ) -> Result<(), Refusal> {
        let index = requested_partition.partition_index;
        let view = topic.partition(index).ok_or_else(|| {
            unknown_partition_error(format!("Unable to find partition {}:{index}.", topic.name()))
        })?;
        let id = (topic.id(), index);
        let partition =
            self.changed_partitions.get(&id).cloned().unwrap_or_else(|| view.to_owned());
        let record = match &requested_partition.replicas {
            Some(target) => self.change_reassignment(topic, &partition, target)?,
            None => self.cancel_reassignment(topic, &partition)?,
        };
        let Some(record) = record else { return Ok(()) };
        // Kafka returns UNKNOWN_SERVER_ERROR for each partition above the limit.
        if self.records.len() == RECORDS_PER_DECISION_MAX {
            return Err(refusal::too_many_records());
        }
        let changed_partition = partition.merge(&record).map_err(|_| refusal::internal())?;
        self.changed_partitions.insert(id, changed_partition);
        self.conflicts.note(view, requested_partition.replicas.as_deref());
        self.records.push(record.into());
        Ok(())
    }

    fn change_reassignment(
        &mut self,
        topic: TopicView<'_>,
        partition: &Partition,
        target: &[BrokerId],
    ) -> Result<Option<PartitionChangeRecord>, Refusal> {
        new_partitions::check_assignment(self.ctx, target, None)?;
        let size = reassignment::target_size(partition);
        if !self.can_change_replica_count && size != target.len() {
            return Err(Refusal::new(
                ResponseError::InvalidReplicationFactor,
                format!("The replication factor is changed from {size} to {}", target.len()),
            ));
        }
        self.policy_guard.check_replica_change(topic.name(), size, target.len())?;
        self.policy_guard.check_new_replicas(topic.name(), &partition.replicas, target)?;
        Ok(self.eligibility.reassign(topic, partition, target))
    }

    fn cancel_reassignment(
        &self,
        topic: TopicView<'_>,
        partition: &Partition,
    ) -> Result<Option<PartitionChangeRecord>, Refusal> {
        if !partition.is_reassigning() {
            let text = "No partition reassignment is in progress.";
            return Err(Refusal::new(ResponseError::NoReassignmentInProgress, text));
        }
        let may_lose_data = self.eligibility.topic(topic).unclean;
        let reverted_assignment = reassignment::cancel(partition)
            .filter(|reverted_assignment| may_lose_data || !reverted_assignment.unclean);
        let reverted_assignment = reverted_assignment.ok_or_else(|| {
            new_partitions::assignment(format!(
                "Unable to revert partition assignment for {}:{} because it would require an \
                 unclean leader election.",
                topic.name(),
                partition.index
            ))
        })?;
        let deletes_complete_copy = partition.adding.iter().any(|id| partition.isr.contains(id));
        if deletes_complete_copy
            && !reverted_assignment.unclean
            && self.eligibility.protected_topics.contains(topic)
        {
            // A reassignment to the original replicas waits until they can be counted on.
            return Ok(self.eligibility.reassign(topic, partition, &reverted_assignment.replicas));
        }
        Ok(self.eligibility.change(topic, partition, |change| {
            change.replicas = reverted_assignment.replicas.into();
            change.isr = reverted_assignment.isr.into();
            change.adding = Vec::new().into();
            change.removing = Vec::new().into();
        }))
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;

    use super::*;
    use crate::base::ids::{ConfigResource, directory};
    use crate::rules::configs::UNCLEAN_LEADER_ELECTION_ENABLE;
    use crate::rules::test_cluster::{TestCluster, broker_ids, topic_id};

    /// Brokers 1 to 5, of which 5 is fenced, and a-0 on 1 and 2.
    fn cluster_fixture() -> TestCluster {
        TestCluster::new()
            .with_brokers(5)
            .with_topic("a", &[&[1, 2], &[1]])
            .with_fenced_brokers(&[5])
            .clear_records()
    }

    fn reassignment_request(
        topic: &str,
        index: i32,
        target: Option<&[i32]>,
    ) -> AlterPartitionReassignmentsRequest {
        let partition = ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(target.map(broker_ids));
        let topic = ReassignableTopic::default()
            .with_name(TopicName(topic.to_owned().into()))
            .with_partitions(vec![partition]);
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
    }

    /// The error code of the request's only partition, and the written records.
    #[track_caller]
    fn assert_outcome(
        fixture: &mut TestCluster,
        request: &AlterPartitionReassignmentsRequest,
        code: i16,
        expected_records: &[&str],
    ) {
        let response = fixture.send_request(request, 1);
        let result = &response.responses[0].partitions[0];
        assert_eq!(result.error_code, code, "{:?}", result.error_message);
        assert_eq!((response.error_code, response.error_message), (0, None));
        assert_eq!(fixture.take_records(), expected_records);
    }

    #[track_caller]
    fn assert_reassignment(
        fixture: &mut TestCluster,
        target: Option<&[i32]>,
        code: i16,
        expected_records: &[&str],
    ) {
        assert_outcome(fixture, &reassignment_request("a", 0, target), code, expected_records);
    }

    #[test]
    fn empty_request_gets_default_response() {
        let request = AlterPartitionReassignmentsRequest::default()
            .with_allow_replication_factor_change(false);
        let response = cluster_fixture().send_request(&request, 1);
        assert!(response.allow_replication_factor_change && response.responses.is_empty());
    }

    #[test]
    fn reassignment_can_be_replaced_and_cancelled() {
        let mut fixture = cluster_fixture();
        let start_record = "a-0 replicas=[3, 4, 1, 2] removing=[1, 2] adding=[3, 4] directories=[103, 104, 101, 102]";
        assert_reassignment(&mut fixture, Some(&[3, 4]), 0, &[start_record]);
        assert_reassignment(&mut fixture, Some(&[3, 4]), 0, &[]);
        // Broker 3 is no longer a target, but it must still be removed.
        let replace_record = "a-0 replicas=[5, 4, 1, 2, 3] removing=[1, 2, 3] adding=[3, 4, 5] \
                        directories=[105, 104, 101, 102, 103]";
        assert_reassignment(&mut fixture, Some(&[5, 4]), 0, &[replace_record]);
        let revert_record =
            "a-0 leader=1 replicas=[1, 2] removing=[] adding=[] directories=[101, 102]";
        assert_reassignment(&mut fixture, None, 0, &[revert_record]);
        assert_reassignment(&mut fixture, None, 85, &[]);
    }

    #[test]
    fn reassignment_without_new_replicas_completes_immediately() {
        let mut fixture = cluster_fixture();
        assert_reassignment(&mut fixture, Some(&[1, 2]), 0, &[]);
        assert_reassignment(
            &mut fixture,
            Some(&[2, 1]),
            0,
            &["a-0 replicas=[2, 1] directories=[102, 101]"],
        );
        let drop_record = "a-0 isr=[1] leader=1 replicas=[1] directories=[101]";
        assert_reassignment(&mut fixture, Some(&[1]), 0, &[drop_record]);
    }

    #[test]
    fn invalid_targets_are_rejected() {
        let mut fixture = cluster_fixture();
        for target in [&[][..], &[1, 1], &[1, 9], &[-1]] {
            assert_reassignment(&mut fixture, Some(target), 39, &[]);
        }
        assert_outcome(&mut fixture, &reassignment_request("b", 0, Some(&[1])), 3, &[]);
        assert_outcome(&mut fixture, &reassignment_request("a", 7, None), 3, &[]);
    }

    #[test]
    fn replication_factor_change_can_be_disallowed() {
        let mut fixture = cluster_fixture();
        let fixed_size_request = |target| {
            reassignment_request("a", 0, Some(target)).with_allow_replication_factor_change(false)
        };
        assert_outcome(&mut fixture, &fixed_size_request(&[3, 4, 5]), 38, &[]);
        let start_record = "a-0 replicas=[3, 4, 1, 2] removing=[1, 2] adding=[3, 4] directories=[103, 104, 101, 102]";
        assert_outcome(&mut fixture, &fixed_size_request(&[3, 4]), 0, &[start_record]);
        // Two replicas are requested, although the partition has four now.
        assert_outcome(&mut fixture, &fixed_size_request(&[3]), 38, &[]);
        let revert_record =
            "a-0 leader=1 replicas=[1, 2] removing=[] adding=[] directories=[101, 102]";
        assert_outcome(&mut fixture, &fixed_size_request(&[1, 2]), 0, &[revert_record]);
    }

    #[test]
    fn unclean_cancellation_requires_unclean_election_enabled() {
        for (is_allowed, code, expected_records) in [
            ("false", 39, &[][..]),
            (
                "true",
                0,
                &["a-1 isr=[1] leader=-1 replicas=[1] removing=[] adding=[] directories=[101]"],
            ),
        ] {
            let mut fixture = cluster_fixture().with_config(
                ConfigResource::topic("a"),
                UNCLEAN_LEADER_ELECTION_ENABLE,
                is_allowed,
            );
            fixture.send_request(&reassignment_request("a", 1, Some(&[2])), 1);
            fixture = fixture
                .with_partition_state("a", 1, &[2], 2, &[])
                .with_fenced_brokers(&[1])
                .clear_records();
            assert_outcome(
                &mut fixture,
                &reassignment_request("a", 1, None),
                code,
                expected_records,
            );
        }
    }

    #[test]
    fn partitions_above_record_limit_are_rejected() {
        let mut fixture =
            TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]).clear_records();
        let mut oversized_request = reassignment_request("a", 0, Some(&[2, 1]));
        let partition = oversized_request.topics[0].partitions[0].clone();
        // Alternating targets, so that each entry changes something.
        let reverted_partition = partition.clone().with_replicas(Some(broker_ids(&[1, 2])));
        let alternating_partitions = [partition, reverted_partition].into_iter().cycle();
        oversized_request.topics[0].partitions =
            alternating_partitions.take(RECORDS_PER_DECISION_MAX + 1).collect();
        let response = fixture.send_request(&oversized_request, 1);
        let codes = response.responses[0].partitions.iter().map(|result| result.error_code);
        assert_eq!(codes.skip(RECORDS_PER_DECISION_MAX - 1).collect::<Vec<_>>(), [0, 44]);
        assert_eq!(fixture.take_records().len(), RECORDS_PER_DECISION_MAX);
    }

    #[test]
    fn refusal_sets_top_level_and_partition_errors() {
        let response = reassignment_request("a", 0, None).refuse(&refusal::not_controller(None));
        assert_eq!(response.error_code, 41);
        assert_eq!(response.responses[0].partitions[0].error_code, 41);
    }

    #[test]
    fn duplicate_partition_sees_earlier_change() {
        let mut fixture = TestCluster::new().with_brokers(4).with_topic("a", &[&[1, 2, 3]]);
        let partition = fixture.image.partition(topic_id("a"), 0).expect("the fixture has it");
        let mut record = partition.to_owned().to_record();
        record.directories = vec![directory::UNASSIGNED; 3];
        fixture.write_records([record]);
        let mut duplicate_request = reassignment_request("a", 0, Some(&[1, 2, 3, 4]));
        duplicate_request.topics.extend(reassignment_request("a", 0, Some(&[3, 2, 1])).topics);
        let response = fixture.send_request(&duplicate_request, 1);
        let codes = response.responses.iter().map(|result| result.partitions[0].error_code);
        assert_eq!(codes.collect::<Vec<_>>(), [0, 0]);
        let partition = fixture.image.partition(topic_id("a"), 0).expect("it is there").to_owned();
        assert_eq!((partition.replicas, partition.directories.len()), (broker_ids(&[3, 2, 1]), 3));
        assert_eq!((partition.adding, partition.removing), (vec![], vec![]), "it would never end");
    }
}
