//! Operations that meet limits: disks, throttles of the operator, copies without progress, and unusable brokers.

use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsResponse, TopicName};

use super::MoveContext;
use super::report::MoveState;
use super::scheduler::MoveScheduler;
use super::stalled_copies::STALL_TIMEOUT_MS;
use super::tests::{FOLLOWERS, LEADERS, MB, Operation, reported_sizes};
use crate::api::yakt_only::MovesAction;
use crate::base::ids::{BrokerId, ConfigResource};
use crate::records::BrokerRegistrationChangeRecord;
use crate::rules::brokers::broker_changes::change_of;
use crate::rules::stored_state::move_intent::MoveIntent;
use crate::rules::test_cluster::{TestCluster, directory_id};

#[test]
fn empty_disks_of_equal_size_each_add_capacity() {
    let mut op = Operation::start_decommission(5);
    op.broker_volumes =
        Some(|broker| if broker == 4 { vec![300 * MB; 4] } else { vec![10_000 * MB] });
    let report = op.run_round();
    assert_eq!((report.state, report.partitions_left), (MoveState::Moving, 5));
    assert_eq!((op.scheduler.obstacles().len(), op.moving_count()), (0, 2));
}

#[test]
fn stalled_reassignments_free_concurrency_slots_for_other_topics_first() {
    let cluster = TestCluster::new()
        .with_brokers(2)
        .with_topic("a", &[&[1][..]; 30])
        .with_topic("b", &[&[1][..]; 3]);
    let mut op = Operation::new(cluster).decommission(&[1]);
    op.cluster.settings.yakt_moves_max = 10;
    op.broker_volumes = Some(|_| vec![100_000 * MB]);
    let moving_by_round = [(); 4].map(|()| {
        op.run_round();
        op.run_round();
        op.run_round();
        op.cluster.advance_clocks(STALL_TIMEOUT_MS);
        let topic_b =
            op.cluster.image.reassigning().filter(|partition| partition.topic_name() == "b");
        (op.moving_count(), topic_b.count())
    });
    assert_eq!(
        moving_by_round,
        [(5, 0), (10, 3), (15, 3), (15, 3)],
        "at most yakt.moves.max give up their slots"
    );
    assert_eq!(op.run_until_done().state, MoveState::Empty);
}

#[test]
fn throttled_copy_is_stalled_until_it_progresses() {
    let mut op = Operation::start_decommission(1);
    op.run_round();
    let mut reasons_after_copy = |copied_bytes: u64| {
        op.cluster.advance_clocks(STALL_TIMEOUT_MS);
        let (cluster, intent) = (&op.cluster, MoveIntent::of(&op.cluster.image));
        let mut sizes = reported_sizes(cluster, |_, _| 100 * MB, |_| vec![10_000 * MB]);
        let replica = DescribeLogDirsPartition::default().with_partition_size(copied_bytes as i64);
        let topic = DescribeLogDirsTopic::default().with_name(TopicName("a".into()));
        let dir = DescribeLogDirsResult::default()
            .with_topics(vec![topic.with_partitions(vec![replica])]);
        sizes.add(
            &cluster.image,
            BrokerId(4),
            &DescribeLogDirsResponse::default().with_results(vec![dir]),
        );
        let ctx = MoveContext {
            view: cluster.decision_context(0).view,
            intent: &intent,
            sizes: &sizes,
            now: cluster.now,
        };
        op.scheduler.next_round(&ctx).1.reasons
    };
    assert!(reasons_after_copy(MB).is_empty());
    assert!(
        reasons_after_copy(MB)[0]
            .contains("the throttle of 50.0 MB/s is below what producers write")
    );
    assert!(reasons_after_copy(2 * MB).is_empty());
}

#[test]
fn plan_reports_cordoned_broker() {
    let mut op = Operation::new(TestCluster::new().with_brokers(2).with_topic("a", &[&[1][..]; 4]));
    let change = change_of(op.cluster.image.broker(BrokerId(2)).unwrap());
    let cordoned_log_dirs = Some(vec![directory_id(2)]);
    op.cluster.write_records([BrokerRegistrationChangeRecord { cordoned_log_dirs, ..change }]);
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    let report = op.run_round();
    assert_eq!(report.partitions_left, 0);
    assert!(
        report.notes.iter().any(|note| note.contains("all cordoned get no replicas: 2.")),
        "{report:?}"
    );
}

#[test]
fn decommission_names_the_broker_that_is_down() {
    let mut op = Operation::new(TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2]]));
    let change = change_of(op.cluster.image.broker(BrokerId(3)).unwrap());
    op.cluster.write_records([BrokerRegistrationChangeRecord { fenced: 1, ..change }]);
    let notes = op.decommission(&[1]).run_round().notes;
    assert!(notes.iter().any(|note| note.ends_with("starting get no replicas: 3")), "{notes:?}");
}

#[test]
fn waiting_rebalance_shows_plan_without_down_broker() {
    let cluster =
        TestCluster::new().with_brokers(3).with_topic("a", &[&[1][..]; 8]).with_topic("b", &[&[2]]);
    let mut op = Operation::new(cluster);
    op.stop_broker(2);
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    let report = op.run_until_done();
    assert_eq!(
        (report.state, report.partitions_left, op.moving_count()),
        (MoveState::Waiting, 4, 0)
    );
    let note =
        "Broker 2 is down, so the rebalance gives it nothing and leaves its 1 partition unchanged";
    assert!(report.notes.iter().any(|text| text.starts_with(note)), "{report:?}");
    op.cluster.add_broker(2, None);
    assert_eq!(op.run_until_done().state, MoveState::Idle);
    assert_eq!([1, 2, 3].map(|id| op.cluster.image.replica_count(BrokerId(id))), [3; 3]);
}

#[test]
fn existing_throttle_entries_survive_move_and_failover() {
    let topic = || ConfigResource::topic("a");
    let mut op = Operation::start_decommission(1).edit_cluster(|cluster| {
        cluster.with_config(topic(), LEADERS, "0:1,0:2,7:3").with_config(topic(), FOLLOWERS, "0:3")
    });
    op.run_round();
    assert_eq!(op.throttle_list(FOLLOWERS), Some("0:3,0:4,0:2147483647,2147483647:3"));
    op.scheduler = MoveScheduler::default();
    assert_eq!(op.run_until_done().state, MoveState::Empty);
    assert_eq!(
        (op.throttle_list(LEADERS), op.throttle_list(FOLLOWERS)),
        (Some("0:2,7:3"), Some("0:3"))
    );
}

#[test]
fn estimate_uses_per_broker_throttle_rate() {
    let (broker, key) =
        (ConfigResource::broker(BrokerId(4)), "follower.replication.throttled.rate");
    let mut fixture = Operation::start_decommission(1)
        .edit_cluster(|fixture| fixture.with_config(broker, key, "100000"));
    fixture.broker_volumes = Some(|_| vec![10_000 * MB]);
    let report = fixture.run_round();
    assert_eq!(report.seconds_left, Some(1_000));
    assert!(report.notes[0].ends_with("the lowest being 100.0 kB/s: 4"), "{report:?}");
}
