//! AssignReplicasToDirs (73): a broker with several log directories reports which one holds a replica.
//!
//! A directory that is not registered as online counts as failed: the assignment is stored, and the broker
//! leaves the ISR and the leadership of these partitions
//! (`ReplicationControlManager.handleAssignReplicasToDirs`, 4.3.1). Assignments that do not fit into one
//! decision get an error; brokers send them again (`AssignmentsManager`, 4.3.1). The controller refuses the
//! directories of a process that is not registered (`controller/quorum_controller/directory_owners.rs`).
//!
//! A replica that moves from a directory that is not online has lost its records (`rules/elections/offline_partitions.rs`).

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::assign_replicas_to_dirs_response as response;
use kafka_protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};

use crate::api::{BrokerRequest, WriteRequest};
use crate::base::features::gate;
use crate::base::ids::{BrokerId, PartitionIndex, TopicId, Uuid};
use crate::base::refusal::{self, Refusal};
use crate::image::BrokerRegistration;
use crate::records::Record;
use crate::rules::brokers::broker_changes;
use crate::rules::elections::leader_eligibility::{LeaderEligibility, is_online, metadata_version};
use crate::rules::elections::offline_partitions::is_directory_replaced;
use crate::rules::elections::partition_change::Election;
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX};

impl WriteRequest for AssignReplicasToDirsRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<AssignReplicasToDirsResponse>, Refusal> {
        if metadata_version(ctx.image) < gate::DIRECTORIES {
            return Err(refusal::unsupported_version("Directory assignment is not supported yet."));
        }
        let broker = broker_changes::registered(ctx, self.broker_id, self.broker_epoch)?;
        let mut assignment = Assignment {
            ctx,
            broker,
            eligibility: LeaderEligibility::of(ctx),
            records: Vec::new(),
            failed_partitions: BTreeSet::new(),
        };
        let mut directories = Vec::with_capacity(self.directories.len());
        for directory in &self.directories {
            let mut topics = Vec::with_capacity(directory.topics.len());
            for topic in &directory.topics {
                let partitions = topic.partitions.iter().map(|partition| {
                    let index = partition.partition_index;
                    let outcome = assignment.assign_replica(directory.id, topic.topic_id, index);
                    response::PartitionData::default()
                        .with_partition_index(index)
                        .with_error_code(outcome.err().map_or(0, |error| error.code()))
                });
                let topic_result = response::TopicData::default().with_topic_id(topic.topic_id);
                topics.push(topic_result.with_partitions(partitions.collect()));
            }
            let directory_result = response::DirectoryData::default().with_id(directory.id);
            directories.push(directory_result.with_topics(topics));
        }
        assignment.remove_failed_replicas_from_isr();
        let response = AssignReplicasToDirsResponse::default().with_directories(directories);
        Ok(Decision::write(assignment.records, response))
    }

    fn refuse(&self, refusal: &Refusal) -> AssignReplicasToDirsResponse {
        AssignReplicasToDirsResponse::default().with_error_code(refusal.code())
    }

    fn broker_request(&self) -> Option<BrokerRequest<'_>> {
        Some(BrokerRequest::Assignment(self))
    }

    fn broker(&self) -> Option<BrokerId> {
        Some(self.broker_id)
    }
}

struct Assignment<'a> {
    ctx: &'a DecisionContext<'a>,
    broker: &'a BrokerRegistration,
    eligibility: LeaderEligibility<'a>,
    records: Vec<Record>,
    /// Partitions that are now assigned to a directory that is not online.
    failed_partitions: BTreeSet<(TopicId, PartitionIndex)>,
}

impl Assignment<'_> {
    fn assign_replica(
        &mut self,
        directory: Uuid,
        topic_id: TopicId,
        index: PartitionIndex,
    ) -> Result<(), ResponseError> {
        let has_failed = !is_online(self.broker, directory);
        let needed_records = 1 + usize::from(has_failed);
        if self.records.len() + self.failed_partitions.len() + needed_records
            > RECORDS_PER_DECISION_MAX
        {
            return Err(ResponseError::PolicyViolation);
        }
        let topic = self.ctx.view.image.topic(topic_id).ok_or(ResponseError::UnknownTopicId)?;
        let view = topic.partition(index).ok_or(ResponseError::UnknownTopicOrPartition)?;
        let partition = view.to_owned();
        if !partition.replicas.contains(&self.broker.id) {
            return Err(ResponseError::NotLeaderOrFollower);
        }
        let record = self.eligibility.change(topic, &partition, |change| {
            change.directory = Some((self.broker.id, directory));
            change.election = Election::Online;
            if is_directory_replaced(self.ctx, &partition, self.broker.id, directory) {
                change.replace_directory(self.broker.id);
            }
        });
        self.records.extend(record.map(Record::from));
        if has_failed {
            self.failed_partitions.insert((topic_id, index));
        }
        Ok(())
    }

    /// Has the effect of a directory failure. As in Kafka, it uses the partitions as they were before the
    /// request, because the records before these change directories only.
    fn remove_failed_replicas_from_isr(&mut self) {
        let eligibility = LeaderEligibility::of(self.ctx).without(self.broker.id);
        for (topic_id, index) in &self.failed_partitions {
            let Some(view) = self.ctx.view.image.partition(*topic_id, *index) else {
                continue;
            };
            let partition = view.to_owned();
            let record = eligibility.change(view.topic(), &partition, |change| {
                change.leave_isr(self.broker.id);
            });
            self.records.extend(record.map(Record::from));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::directory;
    use crate::rules::test_cluster::{TestCluster, directory_id, topic_id};
    use kafka_protocol::messages::assign_replicas_to_dirs_request as request_data;

    fn assignment_request(
        fixture: &TestCluster,
        directory: Uuid,
        topic: &str,
        index: i32,
    ) -> AssignReplicasToDirsRequest {
        let partition = request_data::PartitionData::default().with_partition_index(index);
        let topic = request_data::TopicData::default()
            .with_topic_id(topic_id(topic))
            .with_partitions(vec![partition]);
        let directory =
            request_data::DirectoryData::default().with_id(directory).with_topics(vec![topic]);
        let broker = fixture.image.broker(BrokerId(1)).expect("the fixture has it");
        AssignReplicasToDirsRequest::default()
            .with_broker_id(broker.id)
            .with_broker_epoch(broker.epoch)
            .with_directories(vec![directory])
    }

    #[track_caller]
    fn assert_assignment(
        directory: Uuid,
        topic: &str,
        index: i32,
        code: i16,
        expected_records: &[&str],
    ) {
        let mut fixture =
            TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2], &[2]]).clear_records();
        let request = assignment_request(&fixture, directory, topic, index);
        let response = fixture.send_request(&request, 0);
        assert_eq!(response.directories[0].id, directory);
        assert_eq!(response.directories[0].topics[0].partitions[0].error_code, code);
        assert_eq!(fixture.take_records(), expected_records);
    }

    #[test]
    fn replica_is_assigned_to_reported_directory() {
        assert_assignment(directory_id(1), "a", 0, 0, &[]);
        assert_assignment(directory_id(1), "b", 0, 100, &[]);
        assert_assignment(directory_id(1), "a", 9, 3, &[]);
        assert_assignment(directory_id(1), "a", 1, 6, &[]);
        // A directory that is not registered as online counts as failed.
        let expected_records = ["a-0 directories=[777, 102]", "a-0 isr=[2] leader=2"];
        assert_assignment(Uuid::from_u128(777), "a", 0, 0, &expected_records);
    }

    #[test]
    fn assignments_above_record_limit_are_rejected() {
        let mut fixture = TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]);
        let partition = fixture.image.partition(topic_id("a"), 0).expect("the fixture has it");
        let mut record = partition.to_owned().to_record();
        record.directories = vec![directory::UNASSIGNED];
        fixture.write_records([record]);
        let mut request = assignment_request(&fixture, directory_id(1), "a", 0);
        let partitions = &mut request.directories[0].topics[0].partitions;
        *partitions = vec![partitions[0].clone(); RECORDS_PER_DECISION_MAX + 1];
        let response = fixture.send_request(&request, 0);
        let codes = response.directories[0].topics[0]
            .partitions
            .iter()
            .map(|partition| partition.error_code);
        assert_eq!(codes.skip(RECORDS_PER_DECISION_MAX - 1).collect::<Vec<_>>(), [0, 44]);
    }

    #[test]
    fn stale_epoch_or_old_metadata_version_is_rejected() {
        let mut fixture = TestCluster::new().with_brokers(1);
        let wrong_epoch =
            assignment_request(&fixture, directory_id(1), "a", 0).with_broker_epoch(9);
        assert_eq!(fixture.send_request(&wrong_epoch, 0).error_code, 77);
        let mut old_cluster = TestCluster::at_version(16).with_brokers(1);
        let request = assignment_request(&old_cluster, directory_id(1), "a", 0);
        assert_eq!(old_cluster.send_request(&request, 0).error_code, 35);
    }
}
