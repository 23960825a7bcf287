//! ISR changes as (partition, report) -> error code and written records.

use super::*;
use crate::base::ids::TopicId;
use crate::rules::test_cluster::{TestCluster, broker_ids, raw_ids, topic_id};

/// An ISR change from the leader, with the correct broker epochs.
struct IsrChange {
    cluster: TestCluster,
    sender_id: i32,
    topic_id: TopicId,
    version: i16,
    requested_partition: PartitionData,
}

impl IsrChange {
    /// Partition a-0 on brokers 1, 2 and 3 with leader 1 and leader epoch 0; broker 3 is out of sync.
    fn new(isr: &[i32]) -> Self {
        let fixture = TestCluster::new().with_brokers(4).with_topic("a", &[&[1, 2, 3]]);
        Self::with_fixture(
            fixture.with_partition_state("a", 0, &[1, 2], 1, &[]).clear_records(),
            isr,
        )
    }

    fn with_fixture(fixture: TestCluster, isr: &[i32]) -> Self {
        let members = isr.iter().map(|id| {
            let epoch = fixture.image.broker(BrokerId(*id)).map_or(-1, |broker| broker.epoch);
            BrokerState::default().with_broker_id(BrokerId(*id)).with_broker_epoch(epoch)
        });
        let requested_partition = PartitionData::default()
            .with_new_isr_with_epochs(members.collect())
            .with_new_isr(broker_ids(isr));
        Self {
            cluster: fixture,
            sender_id: 1,
            topic_id: topic_id("a"),
            version: 3,
            requested_partition,
        }
    }

    fn modify(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    fn request(&self) -> AlterPartitionRequest {
        let sender = BrokerId(self.sender_id);
        let epoch = self.cluster.image.broker(sender).map_or(-1, |broker| broker.epoch);
        let mut requested_partition = self.requested_partition.clone();
        if self.version < 3 {
            requested_partition.new_isr_with_epochs.clear();
        } else {
            requested_partition.new_isr.clear();
        }
        let topic = TopicData::default()
            .with_topic_id(self.topic_id)
            .with_partitions(vec![requested_partition]);
        AlterPartitionRequest::default()
            .with_broker_id(sender)
            .with_broker_epoch(epoch)
            .with_topics(vec![topic])
    }

    fn send(&mut self) -> alter_partition_response::PartitionData {
        let response = self.cluster.send_request(&self.request(), self.version);
        assert_eq!(response.error_code, 0);
        response.topics[0].partitions[0].clone()
    }

    #[track_caller]
    fn assert_outcome(mut self, code: i16, expected_records: &[&str]) {
        assert_eq!(self.send().error_code, code);
        assert_eq!(self.cluster.take_records(), expected_records);
    }
}

#[test]
fn leader_can_change_isr() {
    let mut change = IsrChange::new(&[1, 2, 3]);
    let response = change.send();
    assert_eq!(raw_ids(&response.isr), [1, 2, 3]);
    let state = (response.leader_id.0, response.leader_epoch, response.partition_epoch);
    assert_eq!(state, (1, 0, 1));
    assert_eq!(change.cluster.take_records(), ["a-0 isr=[1, 2, 3]"]);
    IsrChange::new(&[1]).assert_outcome(0, &["a-0 isr=[1]"]);
    IsrChange::new(&[1, 2]).assert_outcome(0, &[]);
    IsrChange::new(&[1, 3])
        .modify(|change| change.version = 2)
        .assert_outcome(0, &["a-0 isr=[1, 3]"]);
}

/// The responses of Apache's controller, in the order of its checks.
#[test]
fn invalid_isr_change_gets_kafka_error_code() {
    let change = || IsrChange::new(&[1, 2, 3]);
    change().modify(|change| change.topic_id = topic_id("b")).assert_outcome(100, &[]);
    change().modify(|change| change.requested_partition.partition_index = 1).assert_outcome(3, &[]);
    change().modify(|change| change.requested_partition.leader_epoch = 1).assert_outcome(41, &[]);
    change()
        .modify(|change| change.requested_partition.partition_epoch = 1)
        .assert_outcome(41, &[]);
    change().modify(|change| change.requested_partition.leader_epoch = -1).assert_outcome(74, &[]);
    change().modify(|change| change.sender_id = 2).assert_outcome(42, &[]);
    change()
        .modify(|change| change.requested_partition.partition_epoch = -1)
        .assert_outcome(95, &[]);
    IsrChange::new(&[1, 2, 2]).assert_outcome(42, &[]);
    IsrChange::new(&[1, 4]).assert_outcome(42, &[]);
    IsrChange::new(&[2, 3]).assert_outcome(42, &[]);
    IsrChange::new(&[]).assert_outcome(42, &[]);
    change()
        .modify(|change| change.requested_partition.leader_recovery_state = 1)
        .assert_outcome(42, &[]);
    change()
        .modify(|change| change.requested_partition.leader_recovery_state = 9)
        .assert_outcome(42, &[]);
    IsrChange::new(&[1])
        .modify(|change| change.requested_partition.leader_recovery_state = 1)
        .assert_outcome(42, &[]);
    change()
        .modify(|change| change.requested_partition.new_isr_with_epochs[2].broker_epoch = 5)
        .assert_outcome(107, &[]);
    change()
        .modify(|change| change.requested_partition.new_isr_with_epochs[2].broker_epoch = -1)
        .assert_outcome(0, &["a-0 isr=[1, 2, 3]"]);
}

#[test]
fn fenced_or_fencing_brokers_cannot_join_isr() {
    let fenced_cluster =
        TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2, 3]]).with_fenced_brokers(&[3]);
    IsrChange::with_fixture(fenced_cluster.clear_records(), &[1, 2, 3]).assert_outcome(107, &[]);
    IsrChange::new(&[1, 2, 3])
        .modify(|change| {
            let broker = BrokerId(3);
            let kind = crate::rules::PlanKind::Fence;
            change.cluster.soft_state.apply(crate::rules::SoftStateChange::PlanBegun {
                broker,
                kind,
                directories: vec![],
            });
        })
        .assert_outcome(107, &[]);
}

#[test]
fn leader_reports_end_of_recovery() {
    let recovering_change = || {
        let mut fixture = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]);
        let partition = fixture.image.partition(topic_id("a"), 0).expect("the fixture has it");
        let mut record = partition.to_owned().to_record();
        (record.isr, record.leader_recovery_state) = (broker_ids(&[1]), 1);
        fixture.write_records([record]);
        fixture.clear_records()
    };
    let keep_recovering =
        |change: &mut IsrChange| change.requested_partition.leader_recovery_state = 1;
    IsrChange::with_fixture(recovering_change(), &[1])
        .modify(keep_recovering)
        .assert_outcome(0, &[]);
    IsrChange::with_fixture(recovering_change(), &[1, 2])
        .modify(keep_recovering)
        .assert_outcome(42, &[]);
    IsrChange::with_fixture(recovering_change(), &[1, 2])
        .assert_outcome(0, &["a-0 isr=[1, 2] recovery=0"]);
}

#[test]
fn completed_reassignment_can_change_leader() {
    let reassigning_change = || {
        let mut fixture = TestCluster::new().with_brokers(3).with_topic("a", &[&[3, 2, 1]]);
        let partition = fixture.image.partition(topic_id("a"), 0).expect("the fixture has it");
        let mut record = partition.to_owned().to_record();
        record.adding_replicas = broker_ids(&[3]);
        record.removing_replicas = broker_ids(&[1]);
        (record.isr, record.leader) = (broker_ids(&[1, 2]), BrokerId(1));
        fixture.write_records([record]);
        fixture.clear_records()
    };
    IsrChange::with_fixture(reassigning_change(), &[1, 2, 3]).assert_outcome(
        108,
        &["a-0 isr=[2, 3] leader=3 replicas=[3, 2] removing=[] adding=[] directories=[103, 102]"],
    );
}

#[test]
fn changes_above_record_limit_are_rejected() {
    let mut change = IsrChange::new(&[1]);
    let mut request = change.request();
    let partitions = &mut request.topics[0].partitions;
    *partitions = vec![partitions[0].clone(); RECORDS_PER_DECISION_MAX + 1];
    let response = change.cluster.send_request(&request, 3);
    let codes = response.topics[0].partitions.iter().map(|partition| partition.error_code);
    assert_eq!(codes.skip(RECORDS_PER_DECISION_MAX - 1).collect::<Vec<_>>(), [0, 44]);
}

#[test]
fn empty_request_skips_sender_check() {
    let request = AlterPartitionRequest::default().with_broker_id(BrokerId(9));
    let response = TestCluster::new().send_request(&request, 3);
    assert_eq!((response.error_code, response.topics.len()), (0, 0));
}

#[test]
fn stale_broker_epoch_is_rejected() {
    let mut fixture = TestCluster::new().with_brokers(1);
    for (broker_id, epoch) in [(1, 999), (9, 1)] {
        let request = AlterPartitionRequest::default()
            .with_broker_id(BrokerId(broker_id))
            .with_broker_epoch(epoch)
            .with_topics(vec![TopicData::default()]);
        assert_eq!(fixture.send_request(&request, 3).error_code, 77);
    }
}

#[test]
fn isr_is_read_only_to_one_member_more_than_the_replicas() {
    for version in [2, 3] {
        let change = IsrChange::new(&Vec::from_iter(1..=1_000)).modify(|it| it.version = version);
        let partition = change.cluster.image.partition(topic_id("a"), 0).unwrap().to_owned();
        assert_eq!(requested_isr(&change.requested_partition, &partition, version).len(), 4);
        change.assert_outcome(ResponseError::InvalidRequest.code(), &[]);
        IsrChange::new(&[1, 2, 3, 3])
            .modify(|change| change.version = version)
            .assert_outcome(ResponseError::InvalidRequest.code(), &[]);
    }
}
