//! ISR changes as (partition, report) -> error code and written records.

use super::*;
use crate::ids::TopicId;
use crate::rules::test_cluster::{TestCluster, ids, numbers, topic_id};

/// An ISR change from the leader, with the correct broker epochs.
struct Report {
    fixture: TestCluster,
    sender: i32,
    topic: TopicId,
    version: i16,
    wanted: PartitionData,
}

impl Report {
    /// Partition a-0 on brokers 1, 2 and 3 with leader 1 and leader epoch 0; broker 3 is out of sync.
    fn of(isr: &[i32]) -> Self {
        let fixture = TestCluster::new().brokers(4).topic("a", &[&[1, 2, 3]]);
        Self::on(fixture.partition("a", 0, &[1, 2], 1, &[]).begin(), isr)
    }

    fn on(fixture: TestCluster, isr: &[i32]) -> Self {
        let members = isr.iter().map(|id| {
            let epoch = fixture.image.broker(BrokerId(*id)).map_or(-1, |broker| broker.epoch);
            BrokerState::default().with_broker_id(BrokerId(*id)).with_broker_epoch(epoch)
        });
        let wanted = PartitionData::default()
            .with_new_isr_with_epochs(members.collect())
            .with_new_isr(ids(isr));
        Self { fixture, sender: 1, topic: topic_id("a"), version: 3, wanted }
    }

    fn but(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    fn request(&self) -> AlterPartitionRequest {
        let sender = BrokerId(self.sender);
        let epoch = self.fixture.image.broker(sender).map_or(-1, |broker| broker.epoch);
        let mut wanted = self.wanted.clone();
        if self.version < 3 {
            wanted.new_isr_with_epochs.clear();
        } else {
            wanted.new_isr.clear();
        }
        let topic = TopicData::default().with_topic_id(self.topic).with_partitions(vec![wanted]);
        AlterPartitionRequest::default()
            .with_broker_id(sender)
            .with_broker_epoch(epoch)
            .with_topics(vec![topic])
    }

    fn send(&mut self) -> alter_partition_response::PartitionData {
        let answer = self.fixture.send(&self.request(), self.version);
        assert_eq!(answer.error_code, 0);
        answer.topics[0].partitions[0].clone()
    }

    #[track_caller]
    fn check(mut self, code: i16, written: &[&str]) {
        assert_eq!(self.send().error_code, code);
        assert_eq!(self.fixture.written(), written);
    }
}

#[test]
fn the_isr_is_what_the_leader_says() {
    let mut report = Report::of(&[1, 2, 3]);
    let answer = report.send();
    assert_eq!(numbers(&answer.isr), [1, 2, 3]);
    let state = (answer.leader_id.0, answer.leader_epoch, answer.partition_epoch);
    assert_eq!(state, (1, 0, 1));
    assert_eq!(report.fixture.written(), ["a-0 isr=[1, 2, 3]"]);
    Report::of(&[1]).check(0, &["a-0 isr=[1]"]);
    Report::of(&[1, 2]).check(0, &[]);
    Report::of(&[1, 3]).but(|it| it.version = 2).check(0, &["a-0 isr=[1, 3]"]);
}

/// The recorded responses of rpc 8.2 and the table of rpc 3.7, in their order.
#[test]
fn a_report_is_refused_for_kafkas_reasons() {
    let report = || Report::of(&[1, 2, 3]);
    report().but(|it| it.topic = topic_id("b")).check(100, &[]);
    report().but(|it| it.wanted.partition_index = 1).check(3, &[]);
    report().but(|it| it.wanted.leader_epoch = 1).check(41, &[]);
    report().but(|it| it.wanted.partition_epoch = 1).check(41, &[]);
    report().but(|it| it.wanted.leader_epoch = -1).check(74, &[]);
    report().but(|it| it.sender = 2).check(42, &[]);
    report().but(|it| it.wanted.partition_epoch = -1).check(95, &[]);
    Report::of(&[1, 2, 2]).check(42, &[]);
    Report::of(&[1, 4]).check(42, &[]);
    Report::of(&[2, 3]).check(42, &[]);
    Report::of(&[]).check(42, &[]);
    report().but(|it| it.wanted.leader_recovery_state = 1).check(42, &[]);
    report().but(|it| it.wanted.leader_recovery_state = 9).check(42, &[]);
    Report::of(&[1]).but(|it| it.wanted.leader_recovery_state = 1).check(42, &[]);
    report().but(|it| it.wanted.new_isr_with_epochs[2].broker_epoch = 5).check(107, &[]);
    report()
        .but(|it| it.wanted.new_isr_with_epochs[2].broker_epoch = -1)
        .check(0, &["a-0 isr=[1, 2, 3]"]);
}

#[test]
fn fenced_or_leaving_brokers_cannot_join_the_isr() {
    let fenced = TestCluster::new().brokers(3).topic("a", &[&[1, 2, 3]]).fenced(&[3]);
    Report::on(fenced.begin(), &[1, 2, 3]).check(107, &[]);
    Report::of(&[1, 2, 3])
        .but(|it| {
            let (broker, kind) = (BrokerId(3), crate::rules::PlanKind::Fence);
            it.fixture.live.apply(crate::rules::SoftStateChange::PlanBegun {
                broker,
                kind,
                directories: vec![],
            });
        })
        .check(107, &[]);
}

#[test]
fn a_leader_that_tidied_up_says_so() {
    let recovering = || {
        let mut fixture = TestCluster::new().brokers(2).topic("a", &[&[1, 2]]);
        let partition = fixture.image.partition(topic_id("a"), 0).expect("the fixture has it");
        let mut record = partition.to_owned().to_record();
        (record.isr, record.leader_recovery_state) = (ids(&[1]), 1);
        fixture.write([record]);
        fixture.begin()
    };
    let still = |it: &mut Report| it.wanted.leader_recovery_state = 1;
    Report::on(recovering(), &[1]).but(still).check(0, &[]);
    Report::on(recovering(), &[1, 2]).but(still).check(42, &[]);
    Report::on(recovering(), &[1, 2]).check(0, &["a-0 isr=[1, 2] recovery=0"]);
}

#[test]
fn the_end_of_a_reassignment_may_cost_the_leadership() {
    let moving = || {
        let mut fixture = TestCluster::new().brokers(3).topic("a", &[&[3, 2, 1]]);
        let partition = fixture.image.partition(topic_id("a"), 0).expect("the fixture has it");
        let mut record = partition.to_owned().to_record();
        record.adding_replicas = ids(&[3]);
        record.removing_replicas = ids(&[1]);
        (record.isr, record.leader) = (ids(&[1, 2]), BrokerId(1));
        fixture.write([record]);
        fixture.begin()
    };
    Report::on(moving(), &[1, 2, 3]).check(
        108,
        &["a-0 isr=[2, 3] leader=3 replicas=[3, 2] removing=[] adding=[] directories=[103, 102]"],
    );
}

#[test]
fn what_is_too_much_for_one_request_is_to_be_asked_again() {
    let mut report = Report::of(&[1]);
    let mut request = report.request();
    let partitions = &mut request.topics[0].partitions;
    *partitions = vec![partitions[0].clone(); RECORDS_PER_DECISION_MAX + 1];
    let answer = report.fixture.send(&request, 3);
    let codes = answer.topics[0].partitions.iter().map(|it| it.error_code);
    assert_eq!(codes.skip(RECORDS_PER_DECISION_MAX - 1).collect::<Vec<_>>(), [0, 44]);
}

#[test]
fn nothing_to_report_needs_no_sender() {
    let request = AlterPartitionRequest::default().with_broker_id(BrokerId(9));
    let answer = TestCluster::new().send(&request, 3);
    assert_eq!((answer.error_code, answer.topics.len()), (0, 0));
}

#[test]
fn a_sender_in_another_epoch_is_ignored() {
    let mut fixture = TestCluster::new().brokers(1);
    for (broker_id, epoch) in [(1, 999), (9, 1)] {
        let request = AlterPartitionRequest::default()
            .with_broker_id(BrokerId(broker_id))
            .with_broker_epoch(epoch)
            .with_topics(vec![TopicData::default()]);
        assert_eq!(fixture.send(&request, 3).error_code, 77);
    }
}
