//! Operations that meet limits: disks, throttles of the operator, copies without progress, and unusable brokers.

use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsResponse, TopicName};

use super::MoveContext;
use super::intent::MoveIntent;
use super::report::MoveState;
use super::scheduler::MoveScheduler;
use super::stalled_copies::STALLED_MS;
use super::tests::{FOLLOWERS, LEADERS, MB, Operation, measure};
use crate::api::yakt_only::MovesAction;
use crate::ids::{BrokerId, ConfigResource};
use crate::records::BrokerRegistrationChangeRecord;
use crate::rules::broker_changes::change_of;
use crate::rules::test_cluster::{TestCluster, directory_id};

#[test]
fn equal_empty_disks_count_separately() {
    let mut it = Operation::emptying(5);
    it.volumes = Some(|broker| if broker == 4 { vec![300 * MB; 4] } else { vec![10_000 * MB] });
    let report = it.round();
    assert_eq!((report.state, report.partitions_left), (MoveState::Moving, 5));
    assert_eq!((it.scheduler.obstacles().len(), it.moving()), (0, 2));
}

#[test]
fn stalled_copies_give_their_slots_to_other_topics_first() {
    let cluster =
        TestCluster::new().brokers(2).topic("a", &[&[1][..]; 30]).topic("b", &[&[1][..]; 3]);
    let mut it = Operation::of(cluster).decommission(&[1]);
    it.cluster.settings.yakt_moves_max = 10;
    it.volumes = Some(|_| vec![100_000 * MB]);
    let moving = [(); 4].map(|()| {
        it.round();
        it.round();
        it.round();
        it.cluster.advance_ms(STALLED_MS);
        let of_b = it.cluster.image.reassigning().filter(|it| it.topic_name() == "b");
        (it.moving(), of_b.count())
    });
    assert_eq!(
        moving,
        [(5, 0), (10, 3), (15, 3), (15, 3)],
        "at most yakt.moves.max give up their slots"
    );
    assert_eq!(it.finish().state, MoveState::Empty);
}

#[test]
fn a_copy_with_some_data_is_stalled_by_the_throttle_until_it_comes_closer() {
    let mut it = Operation::emptying(1);
    it.round();
    let mut reasons_with = |copied: u64| {
        it.cluster.advance_ms(STALLED_MS);
        let (cluster, intent) = (&it.cluster, MoveIntent::of(&it.cluster.image));
        let mut sizes = measure(cluster, |_, _| 100 * MB, |_| vec![10_000 * MB]);
        let replica = DescribeLogDirsPartition::default().with_partition_size(copied as i64);
        let topic = DescribeLogDirsTopic::default().with_name(TopicName("a".into()));
        let dir = DescribeLogDirsResult::default()
            .with_topics(vec![topic.with_partitions(vec![replica])]);
        sizes.add(
            &cluster.image,
            BrokerId(4),
            &DescribeLogDirsResponse::default().with_results(vec![dir]),
        );
        let ctx = MoveContext {
            view: cluster.ctx(0).view,
            intent: &intent,
            sizes: &sizes,
            now: cluster.now,
        };
        it.scheduler.next_round(&ctx).1.reasons
    };
    assert!(reasons_with(MB).is_empty());
    assert!(
        reasons_with(MB)[0].contains("the throttle of 50.0 MB/s is below what producers write")
    );
    assert!(reasons_with(2 * MB).is_empty());
}

#[test]
fn a_plan_names_a_cordoned_broker() {
    let mut it = Operation::of(TestCluster::new().brokers(2).topic("a", &[&[1][..]; 4]));
    let change = change_of(it.cluster.image.broker(BrokerId(2)).unwrap());
    let cordoned_log_dirs = Some(vec![directory_id(2)]);
    it.cluster.write([BrokerRegistrationChangeRecord { cordoned_log_dirs, ..change }]);
    it.ask(MovesAction::Rebalance(Vec::new()), None);
    let report = it.round();
    assert_eq!(report.partitions_left, 0);
    assert!(
        report.notes.iter().any(|it| it.contains("all cordoned get no replicas: 2.")),
        "{report:?}"
    );
}

#[test]
fn a_rebalance_that_waits_for_a_broker_shows_the_plan_without_it() {
    let cluster = TestCluster::new().brokers(3).topic("a", &[&[1][..]; 8]).topic("b", &[&[2]]);
    let mut it = Operation::of(cluster);
    it.stop(2);
    it.ask(MovesAction::Rebalance(Vec::new()), None);
    let report = it.finish();
    assert_eq!((report.state, report.partitions_left, it.moving()), (MoveState::Waiting, 4, 0));
    let note =
        "Broker 2 is down, so the rebalance gives it nothing and leaves its 1 partition unchanged";
    assert!(report.notes.iter().any(|it| it.starts_with(note)), "{report:?}");
    it.cluster.add_broker(2, None);
    assert_eq!(it.finish().state, MoveState::Idle);
    assert_eq!([1, 2, 3].map(|id| it.cluster.image.replica_count(BrokerId(id))), [3; 3]);
}

#[test]
fn throttle_entries_of_replicas_that_stay_outlast_a_move_and_a_change_of_leader() {
    let topic = || ConfigResource::topic("a");
    let mut it = Operation::emptying(1)
        .with(|it| it.config(topic(), LEADERS, "0:1,0:2,7:3").config(topic(), FOLLOWERS, "0:3"));
    it.round();
    assert_eq!(it.list(FOLLOWERS), Some("0:3,0:4,0:2147483647,2147483647:3"));
    it.scheduler = MoveScheduler::default();
    assert_eq!(it.finish().state, MoveState::Empty);
    assert_eq!((it.list(LEADERS), it.list(FOLLOWERS)), (Some("0:2,7:3"), Some("0:3")));
}

#[test]
fn the_estimate_uses_the_rate_of_a_single_broker() {
    let (broker, key) =
        (ConfigResource::broker(BrokerId(4)), "follower.replication.throttled.rate");
    let mut it = Operation::emptying(1).with(|it| it.config(broker, key, "100000"));
    it.volumes = Some(|_| vec![10_000 * MB]);
    let report = it.round();
    assert_eq!(report.seconds_left, Some(1_000));
    assert!(report.notes[0].ends_with("the lowest being 100.0 kB/s: 4"), "{report:?}");
}
