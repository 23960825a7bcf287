//! Whole operations on a cluster in memory: scheduler, rounds, throttles, and requests of other tools.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, DescribeLogDirsResponse, TopicName,
};

use super::intent::MoveIntent;
use super::report::{MoveState, MovesReport};
use super::round::MoveRound;
use super::scheduler::MoveScheduler;
use super::sizes::ReplicaSizes;
use super::stalled_copies::STALL_TIMEOUT_MS;
use super::{ConfigsWithoutMoves, MoveContext, removal_records, throttles};
use crate::api::WriteRequest;
use crate::api::yakt_only::{MovesAction, MovesRequest, YaktRequest};
use crate::ids::{BrokerId, ConfigResource};
use crate::records::{ConfigRecord, RemoveTopicRecord, UnregisterBrokerRecord};
use crate::rules::configs::alter::{self, ConfigChanges};
use crate::rules::configs::{ConfigLayers, MIN_INSYNC_REPLICAS, overrides};
use crate::rules::leader_eligibility::{LeaderEligibility, is_active, offline_replicas};
use crate::rules::test_cluster::{TestCluster, ids, raw_ids, topic_id};
use crate::rules::{BrokerChangePlan, Decision, SoftStateChange, broker_changes, new_partitions};

pub(super) const MB: u64 = 1_000_000;
pub(super) const LEADERS: &str = "leader.replication.throttled.replicas";
pub(super) const FOLLOWERS: &str = "follower.replication.throttled.replicas";

/// What the active brokers would report. Replicas that are being added are empty, and all are on the first volume.
pub(super) fn reported_sizes(
    cluster: &TestCluster,
    size: impl Fn(&str, i32) -> u64,
    volumes: impl Fn(i32) -> Vec<u64>,
) -> ReplicaSizes {
    let (image, mut sizes) = (&cluster.image, ReplicaSizes::new(cluster.now));
    for broker in image.brokers().filter(|broker| broker.is_active()) {
        let (mut topics, mut used) = (Vec::new(), 0);
        for partition in image.partitions_on_broker(broker.id, Default::default()) {
            let bytes = if partition.adding().contains(&broker.id) {
                0
            } else {
                size(partition.topic_name(), partition.index())
            };
            used += bytes;
            let replica =
                DescribeLogDirsPartition::default().with_partition_index(partition.index());
            let topic = DescribeLogDirsTopic::default()
                .with_name(TopicName(partition.topic_name().to_owned().into()));
            topics.push(topic.with_partitions(vec![replica.with_partition_size(bytes as i64)]));
        }
        let dir = |total: u64| {
            DescribeLogDirsResult::default()
                .with_topics(std::mem::take(&mut topics))
                .with_total_bytes(total as i64)
                .with_usable_bytes(total.saturating_sub(std::mem::take(&mut used)) as i64)
        };
        let dirs = volumes(broker.id.0).into_iter().map(dir).collect();
        sizes.add(image, broker.id, &DescribeLogDirsResponse::default().with_results(dirs));
    }
    sizes
}

/// A cluster with its leader's scheduler.
pub(super) struct Operation {
    pub(super) cluster: TestCluster,
    pub(super) scheduler: MoveScheduler,
    /// The volumes of each broker; `None`: brokers report nothing. Every partition has 100 MB.
    pub(super) volumes: Option<fn(i32) -> Vec<u64>>,
}

impl Operation {
    pub(super) fn new(cluster: TestCluster) -> Self {
        Self { cluster, scheduler: MoveScheduler::default(), volumes: None }
    }

    /// Four brokers; broker 1 has `count` partitions with brokers 2 and 3.
    pub(super) fn decommissioning(count: usize) -> Self {
        let replicas: Vec<&[i32]> = vec![&[1, 2, 3]; count];
        Self::new(TestCluster::new().brokers(4).topic("a", &replicas)).decommission(&[1])
    }

    pub(super) fn decommission(mut self, brokers: &[i32]) -> Self {
        let brokers = brokers.to_vec();
        self.request(
            MovesAction::Decommission {
                brokers,
                to: None,
                allows_fewer_racks: false,
                is_forced: true,
            },
            None,
        );
        self
    }

    pub(super) fn with(self, edit: impl FnOnce(TestCluster) -> TestCluster) -> Self {
        Self { cluster: edit(self.cluster), ..self }
    }

    pub(super) fn request(&mut self, action: MovesAction, throttle: Option<u64>) {
        let request = YaktRequest::Moves(MovesRequest {
            action,
            throttle,
            is_dry_run: false,
            is_command: true,
        });
        let decision = request.decide(&self.cluster.ctx(0)).unwrap();
        self.cluster.apply(decision);
    }

    pub(super) fn next_round(&mut self) -> (MoveRound, MovesReport) {
        let cluster = &self.cluster;
        let sizes = self
            .volumes
            .map(|volumes| reported_sizes(cluster, |_, _| 100 * MB, volumes))
            .unwrap_or_default();
        let (view, intent) = (cluster.ctx(0).view, MoveIntent::of(&cluster.image));
        self.scheduler.next_round(&MoveContext {
            view,
            intent: &intent,
            sizes: &sizes,
            now: cluster.now,
        })
    }

    pub(super) fn decide(&mut self, round: &MoveRound) {
        let decision = round.decide(&self.cluster.ctx(0));
        self.cluster.apply(decision);
    }

    pub(super) fn round(&mut self) -> MovesReport {
        self.cluster.advance_ms(500);
        let (round, report) = self.next_round();
        self.decide(&round);
        report
    }

    /// All replicas on active brokers join the ISR.
    pub(super) fn catch_up(&mut self) {
        let ctx = self.cluster.ctx(0);
        let eligibility = LeaderEligibility::of(&ctx);
        let changes =
            ctx.image.partitions().filter(|partition| partition.leader().is_some()).filter_map(
                |partition| {
                    let is_offline =
                        |id| offline_replicas(ctx.image, partition).any(|(other, _)| other == id);
                    let isr: Vec<_> = partition
                        .replicas()
                        .iter()
                        .copied()
                        .filter(|id| is_active(&ctx, *id) && !is_offline(*id))
                        .collect();
                    eligibility.change(partition.topic(), &partition.to_owned(), |change| {
                        change.isr = isr.into()
                    })
                },
            );
        let changes: Vec<_> = changes.collect();
        self.cluster.write(changes);
    }

    pub(super) fn finish(&mut self) -> MovesReport {
        for _ in 0..50 {
            self.round();
            self.catch_up();
        }
        self.round()
    }

    pub(super) fn stop(&mut self, broker: i32) {
        let ctx = self.cluster.ctx(0);
        let plan = BrokerChangePlan::fence(ctx.image.broker(BrokerId(broker)).unwrap());
        let end = SoftStateChange::SessionOver { broker: BrokerId(broker) };
        let decision = broker_changes::add_plan(Decision::answer(()).with_live(end), &ctx, plan);
        self.cluster.apply(decision);
    }

    /// A request of `kafka-reassign-partitions` for topic `a`.
    pub(super) fn reassign(&mut self, index: i32, target: Option<&[i32]>) {
        let partition = ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(target.map(ids));
        let topic = ReassignableTopic::default()
            .with_name(TopicName("a".into()))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let decision = request.decide(&self.cluster.ctx(0)).unwrap();
        assert_eq!(self.cluster.apply(decision).responses[0].partitions[0].error_code, 0);
    }

    pub(super) fn moving_count(&self) -> usize {
        self.cluster.image.reassigning().count()
    }

    pub(super) fn replicas(&self, index: i32) -> Vec<i32> {
        raw_ids(&self.cluster.image.partition(topic_id("a"), index).unwrap().replicas())
    }

    /// The configurations that moves write, as `key=value`, without the broker epochs and the summary.
    pub(super) fn configs(&self) -> Vec<String> {
        let all = self.cluster.image.configs().flat_map(|(_, config)| config.iter());
        all.filter(|(key, _)| {
            ![MIN_INSYNC_REPLICAS, "yakt.decommission.epochs", "yakt.moves.last"].contains(key)
        })
        .map(|(key, value)| format!("{key}={value}"))
        .collect()
    }

    pub(super) fn throttle_list(&self, key: &str) -> Option<&str> {
        self.cluster.image.config_value(&ConfigResource::topic("a"), key)
    }
}

#[test]
fn decommission_drains_then_unregisters_stopped_broker() {
    let mut op = Operation::decommissioning(7);
    let report = op.round();
    assert_eq!(
        (report.state, report.partitions_left, op.moving_count()),
        (MoveState::Moving, 7, 5)
    );
    assert!(report.notes[0].contains("placed by count"), "{:?}", report.notes);
    assert_eq!((report.brokers[0].replicas_after, report.brokers[3].replicas_after), (0, 7));
    assert!(op.throttle_list(LEADERS).unwrap().starts_with("0:1,0:2,0:3,0:2147483647,1:1"));
    assert!(op.throttle_list(FOLLOWERS).unwrap().starts_with("0:4,0:2147483647,1:4"));
    assert!(op.configs().contains(&"leader.replication.throttled.rate=50000000".to_owned()));
    assert_eq!(
        new_partitions::racks(&op.cluster.ctx(0)).unfenced(),
        3,
        "it gets no new partitions"
    );
    assert_eq!(op.finish().state, MoveState::Empty);
    assert_eq!(
        (op.replicas(6), op.configs()),
        (vec![4, 2, 3], vec!["yakt.decommission=1".to_owned()])
    );
    op.stop(1);
    assert_eq!(op.finish().state, MoveState::Idle);
    assert!(op.cluster.image.broker(BrokerId(1)).is_none() && op.configs().is_empty());
    op.cluster.advance_ms(600_000);
    op.finish();
    assert!(op.scheduler.is_idle(&op.cluster.image));
}

#[test]
fn nothing_moves_without_a_request() {
    let mut op =
        Operation::new(TestCluster::new().brokers(4).topic("a", &[&[1][..]; 8]).clear_records());
    assert_eq!((op.finish().state, op.cluster.take_records()), (MoveState::Idle, vec![]));
}

#[test]
fn move_limits_survive_failover_and_stale_round() {
    let mut op = Operation::decommissioning(12);
    let (mut stale_round, _) = op.next_round();
    op.round();
    stale_round.start.iter_mut().for_each(|planned| planned.partition.1 += 5);
    op.decide(&stale_round);
    op.scheduler = MoveScheduler::default();
    assert_eq!((op.round().partitions_moving, op.moving_count()), (5, 5));
    op.catch_up();
    op.scheduler = MoveScheduler::default();
    op.finish();
    assert_eq!(op.configs(), ["yakt.decommission=1"]);
}

#[test]
fn throttles_of_the_operator_are_kept() {
    let rate = "leader.replication.throttled.rate";
    let mut op = Operation::decommissioning(2).with(|cluster| {
        let topic = || ConfigResource::topic("a");
        cluster.config(topic(), LEADERS, "9:1").config(topic(), FOLLOWERS, "*").config(
            ConfigResource::cluster(),
            rate,
            "7",
        )
    });
    let before = op.configs();
    assert_eq!((op.round().throttle, op.throttle_list(FOLLOWERS)), (7, Some("*")));
    op.request(MovesAction::Show, Some(9));
    assert!(op.round().throttle == 9 && op.configs().contains(&format!("{rate}=9")));
    let restored = ConfigsWithoutMoves::of(&op.cluster.image).get(&ConfigResource::cluster());
    assert_eq!(restored.into_iter().collect::<Vec<_>>()[0], (rate.to_owned(), "7".to_owned()));
    op.finish();
    assert_eq!(op.configs()[..4], before);
}

#[test]
fn internal_topic_marker_is_preserved() {
    let cluster = TestCluster::new().brokers(2).topic("__consumer_offsets", &[&[1]]);
    let cluster = cluster.config(ConfigResource::topic("__consumer_offsets"), FOLLOWERS, "");
    let mut op = Operation::new(cluster).decommission(&[1]);
    assert_eq!(op.finish().state, MoveState::Empty);
    assert_eq!(op.configs(), [format!("{FOLLOWERS}="), "yakt.decommission=1".to_owned()]);
}

#[test]
fn external_cancellation_pauses_moves_across_failover() {
    let mut op = Operation::decommissioning(1);
    op.round();
    op.reassign(0, None);
    assert_eq!(op.throttle_list(LEADERS), None);
    op.scheduler = MoveScheduler::default();
    let report = op.finish();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Paused, vec![2, 3, 1]));
    assert!(report.reasons[0].contains("another tool cancelled the move of a-0"));
    assert!(!throttles::has_rates(&op.cluster.image));
    op.request(MovesAction::Resume, None);
    assert_eq!(op.finish().state, MoveState::Empty);
}

#[test]
fn external_reassignment_pauses_moves_only_on_conflict() {
    let cluster = TestCluster::new().brokers(4).topic("a", &[&[1, 2], &[2, 3], &[1, 3]]);
    let mut op = Operation::new(cluster).decommission(&[1]);
    op.reassign(2, Some(&[1, 4]));
    assert!(
        op.round().reasons[0].contains("a-2 waits for the end of a reassignment of another tool")
    );
    op.reassign(1, Some(&[2, 4]));
    // The tool replaces the lists with entries for all running moves.
    let mut op = op.with(|cluster| {
        let topic = || ConfigResource::topic("a");
        cluster.config(topic(), LEADERS, "0:1,1:2").config(topic(), FOLLOWERS, "0:4,1:4")
    });
    assert_eq!((op.finish().state, op.replicas(1)), (MoveState::Empty, vec![2, 4]));
    assert_eq!(
        (op.throttle_list(LEADERS), op.throttle_list(FOLLOWERS)),
        (Some("1:2"), Some("1:4"))
    );
    op.reassign(1, Some(&[2, 1]));
    assert_eq!((op.finish().state, op.replicas(1)), (MoveState::Paused, vec![2, 1]));
}

#[test]
fn cancelled_decommission_reverts_running_moves() {
    let mut op = Operation::decommissioning(2);
    op.round();
    op.request(MovesAction::CancelDecommission(vec![1]), None);
    op.round();
    assert_eq!((op.moving_count(), op.replicas(0)), (0, vec![1, 2, 3]));
    assert_eq!((op.finish().state, op.configs()), (MoveState::Idle, vec![]));
}

#[test]
fn dead_destination_is_replaced_after_timeout() {
    let mut op =
        Operation::new(TestCluster::new().brokers(4).topic("a", &[&[1, 2]])).decommission(&[1]);
    op.round();
    assert_eq!(op.replicas(0), [3, 2, 1]);
    op.stop(3);
    let report = op.finish();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Waiting, vec![3, 2, 1]));
    assert_eq!(report.reasons, ["a-0 waits for broker 3, which is down or cordoned"]);
    op.cluster.advance_ms(600_000);
    assert_eq!((op.finish().state, op.replicas(0)), (MoveState::Empty, vec![4, 2]));
}

#[test]
fn dead_broker_is_drained_except_sole_replicas() {
    let mut op = Operation::new(TestCluster::new().brokers(3).topic("a", &[&[1, 2], &[1]]));
    op.stop(1);
    let mut op = op.decommission(&[1]);
    let report = op.finish();
    assert_eq!(
        (report.state, op.replicas(0), op.replicas(1)),
        (MoveState::Blocked, vec![3, 2], vec![1])
    );
    assert!(report.brokers[0].reason.as_ref().unwrap().starts_with("a-1 has no leader"));
    assert!(report.seconds_blocked >= 20 && op.cluster.image.broker(BrokerId(1)).is_some());
    assert_eq!(op.configs(), ["yakt.decommission=1"], "no throttle without a move");
}

#[test]
fn replicas_of_an_unregistered_broker_are_replaced() {
    let mut op = Operation::new(TestCluster::new().brokers(3).topic("a", &[&[2, 1]]));
    op.stop(1);
    let broker_epoch = op.cluster.image.broker(BrokerId(1)).unwrap().epoch;
    op.cluster.write([UnregisterBrokerRecord { broker_id: BrokerId(1), broker_epoch }]);
    let mut op = op.decommission(&[1]);
    assert_eq!(
        (op.finish().state, op.replicas(0), op.configs()),
        (MoveState::Idle, vec![2, 3], vec![])
    );
}

#[test]
fn under_replicated_partitions_move_only_to_recover() {
    let mut op = Operation::decommissioning(3).with(|cluster| {
        let cluster = cluster.config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, "2");
        cluster.partition("a", 0, &[1], 1, &[]).partition("a", 1, &[1, 2], 1, &[]).partition(
            "a",
            2,
            &[2],
            2,
            &[],
        )
    });
    let reasons = op.round().reasons;
    assert_eq!(reasons[0], "a-0 has fewer in-sync replicas than min.insync.replicas");
    assert_eq!(reasons[1], "a-1 waits until its replica on broker 3 is in sync");
    assert_eq!((op.moving_count(), op.replicas(2)), (1, vec![4, 2, 3, 1]));
    assert_eq!(
        op.throttle_list(LEADERS),
        Some("2:2147483647"),
        "the leader does not throttle broker 3"
    );
    assert_eq!(op.finish().state, MoveState::Empty);
}

#[test]
fn move_that_would_stop_writes_is_blocked() {
    let min_isr = |value| {
        move |cluster: TestCluster| {
            cluster.config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, value)
        }
    };
    let cluster = || min_isr("2")(TestCluster::new().brokers(2).topic("a", &[&[1], &[1]]));
    let mut op = Operation::new(cluster()).decommission(&[1]);
    let report = op.finish();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Blocked, vec![1]));
    assert!(report.reasons[0].contains("Set min.insync.replicas=1 for its topic"));
    assert_eq!(op.with(min_isr("1")).finish().state, MoveState::Empty);

    let mut op = Operation::new(cluster());
    op.request(MovesAction::Rebalance(Vec::new()), None);
    assert_eq!(
        (op.finish().state, op.replicas(0), op.replicas(1)),
        (MoveState::Idle, vec![1], vec![1])
    );
}

#[test]
fn leaderless_moves_do_not_block_others() {
    let cluster = TestCluster::new().brokers(3).topic("a", &[&[1][..]; 10]);
    let mut op = Operation::new(cluster).decommission(&[1]);
    op.cluster.settings.yakt_moves_max = 5;
    op.round();
    let mut op = op.with(|cluster| cluster.topic("b", &[&[2, 1]]));
    op.stop(1);
    assert_eq!((op.finish().state, op.moving_count()), (MoveState::Blocked, 5));
    assert_eq!(raw_ids(&op.cluster.image.partition(topic_id("b"), 0).unwrap().replicas()), [2, 3]);
}

#[test]
fn external_reassignment_after_cancellation_is_not_reverted() {
    let mut op =
        Operation::new(TestCluster::new().brokers(4).topic("a", &[&[1, 2]])).decommission(&[1]);
    op.round();
    op.request(MovesAction::CancelDecommission(vec![1]), None);
    op.reassign(0, Some(&[4, 2]));
    op.round();
    assert_eq!(
        (op.finish().state, op.replicas(0), op.configs()),
        (MoveState::Idle, vec![4, 2], vec![])
    );
}

#[test]
fn external_reassignment_pauses_rebalance_of_its_topic() {
    for (topic, state) in [("a", MoveState::Paused), ("b", MoveState::Idle)] {
        let cluster = TestCluster::new().brokers(2).topic("a", &[&[1, 2], &[2, 1]]);
        let mut op = Operation::new(cluster.topic("b", &[&[1]]));
        op.request(MovesAction::Rebalance(vec![topic.to_owned()]), None);
        op.reassign(0, Some(&[2, 1]));
        assert_eq!((op.finish().state, op.replicas(0)), (state, vec![2, 1]));
    }
}

#[test]
fn copy_requires_source_and_destination_sizes() {
    let cluster =
        TestCluster::new().brokers(4).topic("a", &[&[1, 2]]).partition("a", 0, &[2], 2, &[]);
    let mut op = Operation::new(cluster).decommission(&[1]);
    let mut round_with = |reporting: &[i32]| {
        let (image, mut sizes) = (&op.cluster.image, ReplicaSizes::new(op.cluster.now));
        for broker in ids(reporting) {
            sizes.add(image, broker, &DescribeLogDirsResponse::default());
        }
        let (view, intent) = (op.cluster.ctx(0).view, MoveIntent::of(image));
        op.scheduler.next_round(&MoveContext { view, intent: &intent, sizes: &sizes, now: 0 })
    };
    let (round, report) = round_with(&[1, 4]);
    assert!(round.start.is_empty());
    assert_eq!(report.reasons, ["a-0 waits until broker 2 reports its log directories"]);
    assert_eq!(report.moves[0].bytes, Some(0));
    assert_eq!(round_with(&[4]).1.moves[0].bytes, None, "no replica has reported its size");
    assert_eq!(raw_ids(&round_with(&[2, 4]).0.start[0].to), [4, 2]);
}

#[test]
fn running_copies_fit_on_the_fullest_volume() {
    let mut op = Operation::decommissioning(4);
    op.volumes =
        Some(|broker| if broker == 4 { vec![10_000 * MB, 300 * MB] } else { vec![10_000 * MB] });
    let report = op.round();
    assert_eq!(
        (op.moving_count(), report.bytes_left, report.seconds_left),
        (2, Some(400 * MB), Some(8))
    );
    assert!(report.reasons[0].contains("does not fit on broker 4 beside the running copies"));
    assert_eq!(
        (report.brokers[0].bytes_after, report.brokers[3].bytes_after),
        (Some(0), Some(400 * MB))
    );
    op.catch_up();
    op.volumes = Some(|_| vec![10_000 * MB, 100 * MB]);
    let report = op.round();
    assert_eq!(
        (report.state, report.bytes_done, op.moving_count()),
        (MoveState::Blocked, Some(200 * MB), 0)
    );
    op.volumes = None;
    assert_eq!(
        (op.finish().state, op.moving_count()),
        (MoveState::Waiting, 0),
        "not by count once sizes were known"
    );
}

#[test]
fn copies_start_by_count_only_if_brokers_keep_failing_to_report() {
    let mut op = Operation::decommissioning(1);
    let (intent, mut sizes) =
        (MoveIntent::of(&op.cluster.image), ReplicaSizes::new(op.cluster.now));
    sizes.add_failure(BrokerId(4), "it did not respond in time".to_owned());
    let starts = [0, 14_000, 15_000].map(|ms| {
        let (view, now) = (op.cluster.ctx(0).view, op.cluster.now + ms);
        let ctx = MoveContext { view, intent: &intent, sizes: &sizes, now };
        op.scheduler.next_round(&ctx).0.start.len()
    });
    assert_eq!(starts, [0, 0, 1]);
}

#[test]
fn stalled_copy_is_blocked_until_throttle_changes() {
    let mut op = Operation::decommissioning(1);
    op.volumes = Some(|_| vec![10_000 * MB]);
    op.round();
    assert_eq!(op.round().state, MoveState::Moving);
    op.cluster.advance_ms(STALL_TIMEOUT_MS);
    let report = op.round();
    assert_eq!(report.state, MoveState::Blocked);
    assert!(report.reasons[0].contains("a-0 has no data on broker 4 after 2 minutes"));
    op.request(MovesAction::Show, Some(80 * MB));
    assert_eq!(op.round().state, MoveState::Moving);
}

#[test]
fn rebalance_waits_for_restart_then_balances_leaders() {
    let cluster =
        || TestCluster::new().brokers(4).topic("a", &[&[1, 2][..]; 8]).topic("b", &[&[1][..]; 4]);
    let mut op = Operation::new(cluster().fenced(&[4]));
    op.request(MovesAction::Rebalance(Vec::new()), None);
    assert_eq!(op.finish().reasons, ["The rebalance waits for broker 4, which is down"]);
    op.cluster.add_broker(4, None);
    assert_eq!((op.finish().state, op.configs()), (MoveState::Idle, vec![]));
    let image = &op.cluster.image;
    let loads: Vec<_> = image
        .brokers()
        .map(|broker| (image.replica_count(broker.id), image.leader_count(broker.id)))
        .collect();
    assert_eq!(loads, [(5, 3); 4]);

    let mut op = Operation::new(cluster());
    op.request(MovesAction::Rebalance(vec!["b".to_owned()]), None);
    op.finish();
    assert_eq!([1, 3].map(|id| op.cluster.image.replica_count(BrokerId(id))), [9, 1]);
}

#[test]
fn topic_deletion_and_migration_remove_throttles() {
    let mut op = Operation::decommissioning(7);
    op.round();
    op.cluster.write([RemoveTopicRecord { topic_id: topic_id("a") }]);
    assert_eq!((op.round().state, op.configs().len()), (MoveState::Empty, 1));

    let mut op = Operation::decommissioning(7);
    op.round();
    op.cluster.write(removal_records(&op.cluster.image));
    assert_eq!((op.moving_count(), op.configs()), (5, vec![]));
}

#[test]
fn alter_configs_cannot_change_move_intent() {
    let op = Operation::decommissioning(1);
    let (ctx, resource) = (op.cluster.ctx(0), ConfigResource::cluster());
    let alter = |changes: ConfigChanges<'_>| {
        alter::records(
            &ctx,
            &resource,
            &overrides(ctx.image, &resource),
            &changes,
            &ConfigLayers::of(&ctx),
            false,
        )
    };
    for value in [Some("2".to_owned()), None] {
        let refusal = alter(ConfigChanges {
            named: [("yakt.decommission", value)].into(),
            unnamed: Vec::new(),
        });
        assert!(refusal.unwrap_err().text.contains("use yakt decommission"));
    }
    assert_eq!(
        alter(ConfigChanges { unnamed: vec!["yakt.decommission"], ..Default::default() }),
        Ok(Vec::new())
    );
}

#[test]
fn move_intent_round_trips() {
    let mut cluster = TestCluster::new();
    let record = |name: &str, value: &str| ConfigRecord {
        resource_type: 4,
        resource_name: String::new(),
        name: name.to_owned(),
        value: Some(value.to_owned()),
    };
    cluster.write([
        record("yakt.decommission", "3,4;to=7;fewer-racks"),
        record("yakt.decommission.epochs", "3:-1,4:-1,5:-1"),
        record("yakt.rebalance", "a,b"),
        record("yakt.moves.paused", "why"),
        record("yakt.moves.throttle", "5"),
    ]);
    let intent = MoveIntent::of(&cluster.image);
    assert_eq!(intent.decommissions[&BrokerId(4)].to, Some(BrokerId(7)));
    assert_eq!(
        (intent.records(&cluster.image).len(), MoveIntent::default().records(&cluster.image).len()),
        (0, 5)
    );
}
