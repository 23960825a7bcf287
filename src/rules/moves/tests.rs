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
use super::stalled_copies::STALLED_MS;
use super::{ConfigsWithoutMoves, MoveContext, removal_records, throttles};
use crate::api::WriteRequest;
use crate::api::yakt_only::{MovesAction, MovesRequest, YaktRequest};
use crate::ids::{BrokerId, ConfigResource};
use crate::records::{ConfigRecord, RemoveTopicRecord, UnregisterBrokerRecord};
use crate::rules::configs::alter::{self, ConfigChanges};
use crate::rules::configs::{ConfigLayers, MIN_INSYNC_REPLICAS, overrides};
use crate::rules::leader_eligibility::{LeaderEligibility, is_active, offline_replicas};
use crate::rules::test_cluster::{TestCluster, ids, numbers, topic_id};
use crate::rules::{BrokerChangePlan, Decision, SoftStateChange, broker_changes, new_partitions};

pub(super) const MB: u64 = 1_000_000;
pub(super) const LEADERS: &str = "leader.replication.throttled.replicas";
pub(super) const FOLLOWERS: &str = "follower.replication.throttled.replicas";

/// What the active brokers would report. Replicas that are being added are empty, and all are on the first volume.
pub(super) fn measure(
    cluster: &TestCluster,
    size: impl Fn(&str, i32) -> u64,
    volumes: impl Fn(i32) -> Vec<u64>,
) -> ReplicaSizes {
    let (image, mut sizes) = (&cluster.image, ReplicaSizes::new(cluster.now));
    for broker in image.brokers().filter(|it| it.is_active()) {
        let (mut topics, mut used) = (Vec::new(), 0);
        for it in image.partitions_on_broker(broker.id, Default::default()) {
            let bytes = if it.adding().contains(&broker.id) {
                0
            } else {
                size(it.topic_name(), it.index())
            };
            used += bytes;
            let replica = DescribeLogDirsPartition::default().with_partition_index(it.index());
            let topic = DescribeLogDirsTopic::default()
                .with_name(TopicName(it.topic_name().to_owned().into()));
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
    pub(super) fn of(cluster: TestCluster) -> Self {
        Self { cluster, scheduler: MoveScheduler::default(), volumes: None }
    }

    /// Four brokers; broker 1 has `count` partitions with brokers 2 and 3.
    pub(super) fn emptying(count: usize) -> Self {
        let replicas: Vec<&[i32]> = vec![&[1, 2, 3]; count];
        Self::of(TestCluster::new().brokers(4).topic("a", &replicas)).decommission(&[1])
    }

    pub(super) fn decommission(mut self, brokers: &[i32]) -> Self {
        let brokers = brokers.to_vec();
        self.ask(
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

    pub(super) fn ask(&mut self, action: MovesAction, throttle: Option<u64>) {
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
        let sizes =
            self.volumes.map(|it| measure(cluster, |_, _| 100 * MB, it)).unwrap_or_default();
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
        let changes = ctx.image.partitions().filter(|it| it.leader().is_some()).filter_map(|it| {
            let is_offline = |id| offline_replicas(ctx.image, it).any(|(other, _)| other == id);
            let isr: Vec<_> = it
                .replicas()
                .iter()
                .copied()
                .filter(|id| is_active(&ctx, *id) && !is_offline(*id))
                .collect();
            eligibility.change(it.topic(), &it.to_owned(), |change| change.isr = isr.into())
        });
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

    pub(super) fn moving(&self) -> usize {
        self.cluster.image.reassigning().count()
    }

    pub(super) fn replicas(&self, index: i32) -> Vec<i32> {
        numbers(&self.cluster.image.partition(topic_id("a"), index).unwrap().replicas())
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

    pub(super) fn list(&self, key: &str) -> Option<&str> {
        self.cluster.image.config_value(&ConfigResource::topic("a"), key)
    }
}

#[test]
fn a_decommission_empties_the_broker_and_unregisters_it_when_it_has_stopped() {
    let mut it = Operation::emptying(7);
    let report = it.round();
    assert_eq!((report.state, report.partitions_left, it.moving()), (MoveState::Moving, 7, 5));
    assert!(report.notes[0].contains("placed by count"), "{:?}", report.notes);
    assert_eq!((report.brokers[0].replicas_after, report.brokers[3].replicas_after), (0, 7));
    assert!(it.list(LEADERS).unwrap().starts_with("0:1,0:2,0:3,0:2147483647,1:1"));
    assert!(it.list(FOLLOWERS).unwrap().starts_with("0:4,0:2147483647,1:4"));
    assert!(it.configs().contains(&"leader.replication.throttled.rate=50000000".to_owned()));
    assert_eq!(
        new_partitions::racks(&it.cluster.ctx(0)).unfenced(),
        3,
        "it gets no new partitions"
    );
    assert_eq!(it.finish().state, MoveState::Empty);
    assert_eq!(
        (it.replicas(6), it.configs()),
        (vec![4, 2, 3], vec!["yakt.decommission=1".to_owned()])
    );
    it.stop(1);
    assert_eq!(it.finish().state, MoveState::Idle);
    assert!(it.cluster.image.broker(BrokerId(1)).is_none() && it.configs().is_empty());
    it.cluster.advance_ms(600_000);
    it.finish();
    assert!(it.scheduler.is_idle(&it.cluster.image));
}

#[test]
fn nothing_moves_without_a_request() {
    let mut it = Operation::of(TestCluster::new().brokers(4).topic("a", &[&[1][..]; 8]).begin());
    assert_eq!((it.finish().state, it.cluster.written()), (MoveState::Idle, vec![]));
}

#[test]
fn a_new_leader_and_a_late_round_keep_the_limits() {
    let mut it = Operation::emptying(12);
    let (mut late, _) = it.next_round();
    it.round();
    late.start.iter_mut().for_each(|planned| planned.partition.1 += 5);
    it.decide(&late);
    it.scheduler = MoveScheduler::default();
    assert_eq!((it.round().partitions_moving, it.moving()), (5, 5));
    it.catch_up();
    it.scheduler = MoveScheduler::default();
    it.finish();
    assert_eq!(it.configs(), ["yakt.decommission=1"]);
}

#[test]
fn throttles_of_the_operator_are_kept() {
    let rate = "leader.replication.throttled.rate";
    let mut it = Operation::emptying(2).with(|cluster| {
        let topic = || ConfigResource::topic("a");
        cluster.config(topic(), LEADERS, "9:1").config(topic(), FOLLOWERS, "*").config(
            ConfigResource::cluster(),
            rate,
            "7",
        )
    });
    let before = it.configs();
    assert_eq!((it.round().throttle, it.list(FOLLOWERS)), (7, Some("*")));
    it.ask(MovesAction::Show, Some(9));
    assert!(it.round().throttle == 9 && it.configs().contains(&format!("{rate}=9")));
    let restored = ConfigsWithoutMoves::of(&it.cluster.image).get(&ConfigResource::cluster());
    assert_eq!(restored.into_iter().collect::<Vec<_>>()[0], (rate.to_owned(), "7".to_owned()));
    it.finish();
    assert_eq!(it.configs()[..4], before);
}

#[test]
fn the_mark_of_an_internal_topic_stays() {
    let cluster = TestCluster::new().brokers(2).topic("__consumer_offsets", &[&[1]]);
    let cluster = cluster.config(ConfigResource::topic("__consumer_offsets"), FOLLOWERS, "");
    let mut it = Operation::of(cluster).decommission(&[1]);
    assert_eq!(it.finish().state, MoveState::Empty);
    assert_eq!(it.configs(), [format!("{FOLLOWERS}="), "yakt.decommission=1".to_owned()]);
}

#[test]
fn a_cancellation_by_another_tool_pauses_every_leader() {
    let mut it = Operation::emptying(1);
    it.round();
    it.reassign(0, None);
    assert_eq!(it.list(LEADERS), None);
    it.scheduler = MoveScheduler::default();
    let report = it.finish();
    assert_eq!((report.state, it.replicas(0)), (MoveState::Paused, vec![2, 3, 1]));
    assert!(report.reasons[0].contains("another tool cancelled the move of a-0"));
    assert!(!throttles::has_rates(&it.cluster.image));
    it.ask(MovesAction::Resume, None);
    assert_eq!(it.finish().state, MoveState::Empty);
}

#[test]
fn a_move_of_another_tool_runs_beside_unless_it_contradicts() {
    let cluster = TestCluster::new().brokers(4).topic("a", &[&[1, 2], &[2, 3], &[1, 3]]);
    let mut it = Operation::of(cluster).decommission(&[1]);
    it.reassign(2, Some(&[1, 4]));
    assert!(
        it.round().reasons[0].contains("a-2 waits for the end of a reassignment of another tool")
    );
    it.reassign(1, Some(&[2, 4]));
    // The tool replaces the lists with entries for all running moves.
    let mut it = it.with(|cluster| {
        let topic = || ConfigResource::topic("a");
        cluster.config(topic(), LEADERS, "0:1,1:2").config(topic(), FOLLOWERS, "0:4,1:4")
    });
    assert_eq!((it.finish().state, it.replicas(1)), (MoveState::Empty, vec![2, 4]));
    assert_eq!((it.list(LEADERS), it.list(FOLLOWERS)), (Some("1:2"), Some("1:4")));
    it.reassign(1, Some(&[2, 1]));
    assert_eq!((it.finish().state, it.replicas(1)), (MoveState::Paused, vec![2, 1]));
}

#[test]
fn a_cancelled_decommission_takes_running_moves_back() {
    let mut it = Operation::emptying(2);
    it.round();
    it.ask(MovesAction::CancelDecommission(vec![1]), None);
    it.round();
    assert_eq!((it.moving(), it.replicas(0)), (0, vec![1, 2, 3]));
    assert_eq!((it.finish().state, it.configs()), (MoveState::Idle, vec![]));
}

#[test]
fn a_dead_destination_is_replaced_after_the_timeout() {
    let mut it =
        Operation::of(TestCluster::new().brokers(4).topic("a", &[&[1, 2]])).decommission(&[1]);
    it.round();
    assert_eq!(it.replicas(0), [3, 2, 1]);
    it.stop(3);
    let report = it.finish();
    assert_eq!((report.state, it.replicas(0)), (MoveState::Waiting, vec![3, 2, 1]));
    assert_eq!(report.reasons, ["a-0 waits for broker 3, which is down or cordoned"]);
    it.cluster.advance_ms(600_000);
    assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Empty, vec![4, 2]));
}

#[test]
fn a_dead_broker_is_emptied_except_for_its_only_copies() {
    let mut it = Operation::of(TestCluster::new().brokers(3).topic("a", &[&[1, 2], &[1]]));
    it.stop(1);
    let mut it = it.decommission(&[1]);
    let report = it.finish();
    assert_eq!(
        (report.state, it.replicas(0), it.replicas(1)),
        (MoveState::Blocked, vec![3, 2], vec![1])
    );
    assert!(report.brokers[0].reason.as_ref().unwrap().starts_with("a-1 has no leader"));
    assert!(report.seconds_blocked >= 20 && it.cluster.image.broker(BrokerId(1)).is_some());
    assert_eq!(it.configs(), ["yakt.decommission=1"], "no throttle without a move");
}

#[test]
fn replicas_of_an_unregistered_broker_are_replaced() {
    let mut it = Operation::of(TestCluster::new().brokers(3).topic("a", &[&[2, 1]]));
    it.stop(1);
    let broker_epoch = it.cluster.image.broker(BrokerId(1)).unwrap().epoch;
    it.cluster.write([UnregisterBrokerRecord { broker_id: BrokerId(1), broker_epoch }]);
    let mut it = it.decommission(&[1]);
    assert_eq!(
        (it.finish().state, it.replicas(0), it.configs()),
        (MoveState::Idle, vec![2, 3], vec![])
    );
}

#[test]
fn partitions_that_lack_replicas_move_only_if_that_helps_them() {
    let mut it = Operation::emptying(3).with(|cluster| {
        let cluster = cluster.config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, "2");
        cluster.partition("a", 0, &[1], 1, &[]).partition("a", 1, &[1, 2], 1, &[]).partition(
            "a",
            2,
            &[2],
            2,
            &[],
        )
    });
    let reasons = it.round().reasons;
    assert_eq!(reasons[0], "a-0 has fewer in-sync replicas than min.insync.replicas");
    assert_eq!(reasons[1], "a-1 waits until its replica on broker 3 is in sync");
    assert_eq!((it.moving(), it.replicas(2)), (1, vec![4, 2, 3, 1]));
    assert_eq!(it.list(LEADERS), Some("2:2147483647"), "the leader does not throttle broker 3");
    assert_eq!(it.finish().state, MoveState::Empty);
}

#[test]
fn a_move_that_would_stop_writes_waits_for_the_operator() {
    let min_isr = |value| {
        move |it: TestCluster| it.config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, value)
    };
    let cluster = || min_isr("2")(TestCluster::new().brokers(2).topic("a", &[&[1], &[1]]));
    let mut it = Operation::of(cluster()).decommission(&[1]);
    let report = it.finish();
    assert_eq!((report.state, it.replicas(0)), (MoveState::Blocked, vec![1]));
    assert!(report.reasons[0].contains("Set min.insync.replicas=1 for its topic"));
    assert_eq!(it.with(min_isr("1")).finish().state, MoveState::Empty);

    let mut it = Operation::of(cluster());
    it.ask(MovesAction::Rebalance(Vec::new()), None);
    assert_eq!(
        (it.finish().state, it.replicas(0), it.replicas(1)),
        (MoveState::Idle, vec![1], vec![1])
    );
}

#[test]
fn moves_that_have_lost_their_leader_do_not_hold_up_the_others() {
    let cluster = TestCluster::new().brokers(3).topic("a", &[&[1][..]; 10]);
    let mut it = Operation::of(cluster).decommission(&[1]);
    it.cluster.settings.yakt_moves_max = 5;
    it.round();
    let mut it = it.with(|cluster| cluster.topic("b", &[&[2, 1]]));
    it.stop(1);
    assert_eq!((it.finish().state, it.moving()), (MoveState::Blocked, 5));
    assert_eq!(numbers(&it.cluster.image.partition(topic_id("b"), 0).unwrap().replicas()), [2, 3]);
}

#[test]
fn a_move_of_another_tool_right_after_a_cancellation_is_not_taken_back() {
    let mut it =
        Operation::of(TestCluster::new().brokers(4).topic("a", &[&[1, 2]])).decommission(&[1]);
    it.round();
    it.ask(MovesAction::CancelDecommission(vec![1]), None);
    it.reassign(0, Some(&[4, 2]));
    it.round();
    assert_eq!(
        (it.finish().state, it.replicas(0), it.configs()),
        (MoveState::Idle, vec![4, 2], vec![])
    );
}

#[test]
fn a_reassignment_of_another_tool_pauses_a_rebalance_of_its_topic() {
    for (topic, state) in [("a", MoveState::Paused), ("b", MoveState::Idle)] {
        let cluster = TestCluster::new().brokers(2).topic("a", &[&[1, 2], &[2, 1]]);
        let mut it = Operation::of(cluster.topic("b", &[&[1]]));
        it.ask(MovesAction::Rebalance(vec![topic.to_owned()]), None);
        it.reassign(0, Some(&[2, 1]));
        assert_eq!((it.finish().state, it.replicas(0)), (state, vec![2, 1]));
    }
}

#[test]
fn a_copy_needs_the_sizes_of_its_destination_and_of_a_replica_in_sync() {
    let cluster =
        TestCluster::new().brokers(4).topic("a", &[&[1, 2]]).partition("a", 0, &[2], 2, &[]);
    let mut it = Operation::of(cluster).decommission(&[1]);
    let mut round_with = |reporting: &[i32]| {
        let (image, mut sizes) = (&it.cluster.image, ReplicaSizes::new(it.cluster.now));
        for broker in ids(reporting) {
            sizes.add(image, broker, &DescribeLogDirsResponse::default());
        }
        let (view, intent) = (it.cluster.ctx(0).view, MoveIntent::of(image));
        it.scheduler.next_round(&MoveContext { view, intent: &intent, sizes: &sizes, now: 0 })
    };
    let (round, report) = round_with(&[1, 4]);
    assert!(round.start.is_empty());
    assert_eq!(report.reasons, ["a-0 waits until broker 2 reports its log directories"]);
    assert_eq!(report.moves[0].bytes, Some(0));
    assert_eq!(round_with(&[4]).1.moves[0].bytes, None, "no replica has reported its size");
    assert_eq!(numbers(&round_with(&[2, 4]).0.start[0].to), [4, 2]);
}

#[test]
fn running_copies_fit_on_the_fullest_volume() {
    let mut it = Operation::emptying(4);
    it.volumes =
        Some(|broker| if broker == 4 { vec![10_000 * MB, 300 * MB] } else { vec![10_000 * MB] });
    let report = it.round();
    assert_eq!((it.moving(), report.bytes_left, report.seconds_left), (2, Some(400 * MB), Some(8)));
    assert!(report.reasons[0].contains("does not fit on broker 4 beside the running copies"));
    assert_eq!(
        (report.brokers[0].bytes_after, report.brokers[3].bytes_after),
        (Some(0), Some(400 * MB))
    );
    it.catch_up();
    it.volumes = Some(|_| vec![10_000 * MB, 100 * MB]);
    let report = it.round();
    assert_eq!(
        (report.state, report.bytes_done, it.moving()),
        (MoveState::Blocked, Some(200 * MB), 0)
    );
    it.volumes = None;
    assert_eq!(
        (it.finish().state, it.moving()),
        (MoveState::Waiting, 0),
        "not by count once sizes were known"
    );
}

#[test]
fn copies_start_by_count_only_if_brokers_keep_failing_to_report() {
    let mut it = Operation::emptying(1);
    let (intent, mut sizes) =
        (MoveIntent::of(&it.cluster.image), ReplicaSizes::new(it.cluster.now));
    sizes.add_failure(BrokerId(4), "it did not respond in time".to_owned());
    let starts = [0, 14_000, 15_000].map(|ms| {
        let (view, now) = (it.cluster.ctx(0).view, it.cluster.now + ms);
        let ctx = MoveContext { view, intent: &intent, sizes: &sizes, now };
        it.scheduler.next_round(&ctx).0.start.len()
    });
    assert_eq!(starts, [0, 0, 1]);
}

#[test]
fn a_copy_that_does_not_catch_up_is_blocked_until_the_throttle_changes() {
    let mut it = Operation::emptying(1);
    it.volumes = Some(|_| vec![10_000 * MB]);
    it.round();
    assert_eq!(it.round().state, MoveState::Moving);
    it.cluster.advance_ms(STALLED_MS);
    let report = it.round();
    assert_eq!(report.state, MoveState::Blocked);
    assert!(report.reasons[0].contains("a-0 has no data on broker 4 after 2 minutes"));
    it.ask(MovesAction::Show, Some(80 * MB));
    assert_eq!(it.round().state, MoveState::Moving);
}

#[test]
fn a_rebalance_waits_for_a_restart_and_ends_with_even_leaders() {
    let cluster =
        || TestCluster::new().brokers(4).topic("a", &[&[1, 2][..]; 8]).topic("b", &[&[1][..]; 4]);
    let mut it = Operation::of(cluster().fenced(&[4]));
    it.ask(MovesAction::Rebalance(Vec::new()), None);
    assert_eq!(it.finish().reasons, ["The rebalance waits for broker 4, which is down"]);
    it.cluster.add_broker(4, None);
    assert_eq!((it.finish().state, it.configs()), (MoveState::Idle, vec![]));
    let image = &it.cluster.image;
    let loads: Vec<_> =
        image.brokers().map(|it| (image.replica_count(it.id), image.leader_count(it.id))).collect();
    assert_eq!(loads, [(5, 3); 4]);

    let mut it = Operation::of(cluster());
    it.ask(MovesAction::Rebalance(vec!["b".to_owned()]), None);
    it.finish();
    assert_eq!([1, 3].map(|id| it.cluster.image.replica_count(BrokerId(id))), [9, 1]);
}

#[test]
fn a_deleted_topic_and_a_migration_leave_no_throttle() {
    let mut it = Operation::emptying(7);
    it.round();
    it.cluster.write([RemoveTopicRecord { topic_id: topic_id("a") }]);
    assert_eq!((it.round().state, it.configs().len()), (MoveState::Empty, 1));

    let mut it = Operation::emptying(7);
    it.round();
    it.cluster.write(removal_records(&it.cluster.image));
    assert_eq!((it.moving(), it.configs()), (5, vec![]));
}

#[test]
fn requests_for_configurations_cannot_change_the_intent() {
    let it = Operation::emptying(1);
    let (ctx, resource) = (it.cluster.ctx(0), ConfigResource::cluster());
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
fn the_intent_is_read_as_it_was_written() {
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
