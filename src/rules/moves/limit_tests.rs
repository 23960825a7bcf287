//! Operations that meet limits: disks, throttles of the operator, copies without progress, and unusable brokers.

use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsResponse, TopicName};

use super::MoveContext;
use super::intent::MoveIntent;
use super::report::MoveState;
use super::stalled_copies::STALLED_MS;
use super::tests::{MB, Operation, measure};
use crate::ids::BrokerId;
use crate::rules::test_cluster::TestCluster;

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
