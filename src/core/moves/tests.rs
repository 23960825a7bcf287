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

use super::report::{MoveState, MovesReport};
use super::round::MoveRound;
use super::scheduler::MoveScheduler;
use super::sizes::ReplicaSizes;
use super::stalled_copies::STALL_TIMEOUT_MS;
use super::{ConfigsWithoutMoves, MoveContext, removal_records};
use crate::api::WriteRequest;
use crate::api::yakt_only::{MovesAction, MovesRequest};
use crate::base::ids::{BrokerId, ConfigResource};
use crate::records::{ConfigRecord, RemoveTopicRecord, UnregisterBrokerRecord};
use crate::rules::brokers::broker_changes;
use crate::rules::configs::alter::{self, ConfigChanges};
use crate::rules::configs::{ConfigLayers, MIN_INSYNC_REPLICAS, overrides};
use crate::rules::elections::leader_eligibility::{LeaderEligibility, is_active, offline_replicas};
use crate::rules::stored_state::move_intent::MoveIntent;
use crate::rules::stored_state::move_throttles;
use crate::rules::stored_state::undersized_topics::UndersizedMark;
use crate::rules::test_cluster::{TestCluster, broker_ids, raw_ids, topic_id};
use crate::rules::topics::new_partitions;
use crate::rules::{BrokerChangePlan, Decision, SoftStateChange};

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
        let (mut topics, mut used_bytes) = (Vec::new(), 0);
        for partition in image.partitions_on_broker(broker.id, Default::default()) {
            let bytes = if partition.adding().contains(&broker.id) {
                0
            } else {
                size(partition.topic_name(), partition.index())
            };
            used_bytes += bytes;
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
                .with_usable_bytes(total.saturating_sub(std::mem::take(&mut used_bytes)) as i64)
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
    pub(super) broker_volumes: Option<fn(i32) -> Vec<u64>>,
    /// The other active brokers send a heartbeat before each decision.
    pub(super) silent_brokers: Vec<i32>,
    /// The option of the requests that begin an operation.
    pub(super) allows_unknown_disks: bool,
}

impl Operation {
    pub(super) fn new(cluster: TestCluster) -> Self {
        Self {
            cluster,
            scheduler: MoveScheduler::default(),
            broker_volumes: None,
            silent_brokers: Vec::new(),
            allows_unknown_disks: true,
        }
    }

    /// Four brokers; broker 1 has `count` partitions with brokers 2 and 3.
    pub(super) fn start_decommission(count: usize) -> Self {
        let replicas: Vec<&[i32]> = vec![&[1, 2, 3]; count];
        Self::new(TestCluster::new().with_brokers(4).with_topic("a", &replicas)).decommission(&[1])
    }

    pub(super) fn decommission(mut self, brokers: &[i32]) -> Self {
        let brokers = brokers.to_vec();
        self.send_request(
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

    pub(super) fn edit_cluster(self, edit: impl FnOnce(TestCluster) -> TestCluster) -> Self {
        Self { cluster: edit(self.cluster), ..self }
    }

    pub(super) fn send_request(&mut self, action: MovesAction, throttle: Option<u64>) {
        let request = MovesRequest {
            throttle,
            allows_unknown_disks: self.allows_unknown_disks && action.begins_operation(),
            ..MovesRequest::new(action)
        };
        let decision = request.decide(&self.cluster.decision_context(0)).unwrap();
        self.cluster.apply_decision(decision).unwrap();
    }

    pub(super) fn next_round(&mut self) -> (MoveRound, MovesReport) {
        let cluster = &self.cluster;
        let sizes = self
            .broker_volumes
            .map(|volumes| reported_sizes(cluster, |_, _| 100 * MB, volumes))
            .unwrap_or_default();
        let (view, intent) = (cluster.decision_context(0).view, MoveIntent::of(&cluster.image));
        self.scheduler.next_round(&MoveContext {
            view,
            intent: &intent,
            sizes: &sizes,
            now: cluster.now,
        })
    }

    pub(super) fn decide(&mut self, round: &MoveRound) {
        let brokers = self.cluster.image.brokers().filter(|broker| broker.is_active());
        let mut ids: Vec<_> = brokers.map(|broker| broker.id.0).collect();
        ids.retain(|id| !self.silent_brokers.contains(id));
        ids.into_iter().for_each(|id| self.cluster.receive_heartbeat(id));
        let ctx = self.cluster.decision_context(0);
        self.scheduler.refused_copies = self.scheduler.refused_copies.update(&ctx, &round.start);
        let decision = round.decide(&ctx);
        self.cluster.apply_decision(decision);
    }

    pub(super) fn run_round(&mut self) -> MovesReport {
        self.cluster.advance_clocks(500);
        let (round, report) = self.next_round();
        self.decide(&round);
        report
    }

    /// All replicas on active brokers join the ISR.
    pub(super) fn catch_up(&mut self) {
        let ctx = self.cluster.decision_context(0);
        let eligibility = LeaderEligibility::of(&ctx);
        let changes =
            ctx.image.partitions().filter(|partition| partition.leader().is_some()).filter_map(
                |partition| {
                    let is_offline = |id| {
                        offline_replicas(ctx.image, partition)
                            .any(|(offline_broker, _)| offline_broker == id)
                    };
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
        self.cluster.write_records(changes);
    }

    pub(super) fn run_until_done(&mut self) -> MovesReport {
        for _ in 0..50 {
            self.run_round();
            self.catch_up();
        }
        self.run_round()
    }

    pub(super) fn stop_broker(&mut self, broker: i32) {
        let ctx = self.cluster.decision_context(0);
        let plan = BrokerChangePlan::fence(ctx.image.broker(BrokerId(broker)).unwrap());
        let end = SoftStateChange::SessionOver { broker: BrokerId(broker) };
        let decision = broker_changes::add_plan(Decision::answer(()).with_live(end), &ctx, plan);
        self.cluster.apply_decision(decision);
    }

    /// A request of `kafka-reassign-partitions` for topic `a`.
    pub(super) fn reassign(&mut self, index: i32, target: Option<&[i32]>) {
        let partition = ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(target.map(broker_ids));
        let topic = ReassignableTopic::default()
            .with_name(TopicName("a".into()))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let decision = request.decide(&self.cluster.decision_context(0)).unwrap();
        assert_eq!(self.cluster.apply_decision(decision).responses[0].partitions[0].error_code, 0);
    }

    pub(super) fn moving_count(&self) -> usize {
        self.cluster.image.reassigning().count()
    }

    pub(super) fn replicas(&self, index: i32) -> Vec<i32> {
        raw_ids(&self.cluster.image.partition(topic_id("a"), index).unwrap().replicas())
    }

    /// The configurations that moves write, as `key=value`, without the broker epochs and the summary.
    pub(super) fn move_configs(&self) -> Vec<String> {
        let all_configs = self.cluster.image.configs().flat_map(|(_, config)| config.iter());
        all_configs
            .filter(|(key, _)| {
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
    let mut op = Operation::start_decommission(7);
    let report = op.run_round();
    assert_eq!(
        (report.state, report.partitions_left, op.moving_count()),
        (MoveState::Moving, 7, 5)
    );
    assert!(report.notes[0].contains("placed by count"), "{:?}", report.notes);
    assert_eq!((report.brokers[0].replicas_after, report.brokers[3].replicas_after), (0, 7));
    assert!(op.throttle_list(LEADERS).unwrap().starts_with("0:1,0:2,0:3,0:2147483647,1:1"));
    assert!(op.throttle_list(FOLLOWERS).unwrap().starts_with("0:4,0:2147483647,1:4"));
    assert!(op.move_configs().contains(&"leader.replication.throttled.rate=50000000".to_owned()));
    assert_eq!(
        new_partitions::racks(&op.cluster.decision_context(0)).unfenced(),
        3,
        "it gets no new partitions"
    );
    assert_eq!(op.run_until_done().state, MoveState::Empty);
    assert_eq!(
        (op.replicas(6), op.move_configs()),
        (vec![4, 2, 3], vec!["yakt.decommission=1".to_owned()])
    );
    op.stop_broker(1);
    assert_eq!(op.run_until_done().state, MoveState::Idle);
    assert!(op.cluster.image.broker(BrokerId(1)).is_none() && op.move_configs().is_empty());
    op.cluster.advance_clocks(600_000);
    op.run_until_done();
    assert!(op.scheduler.is_idle(&op.cluster.image));
}

#[test]
fn no_reassignment_starts_without_operator_request() {
    let mut op = Operation::new(
        TestCluster::new().with_brokers(4).with_topic("a", &[&[1][..]; 8]).clear_records(),
    );
    assert_eq!((op.run_until_done().state, op.cluster.take_records()), (MoveState::Idle, vec![]));
}

#[test]
fn reassignment_limit_holds_after_failover_and_stale_scheduler_proposal() {
    let mut op = Operation::start_decommission(12);
    let (mut stale_round, _) = op.next_round();
    op.run_round();
    stale_round.start.iter_mut().for_each(|planned_move| planned_move.partition.1 += 5);
    op.decide(&stale_round);
    op.scheduler = MoveScheduler::default();
    assert_eq!((op.run_round().partitions_moving, op.moving_count()), (5, 5));
    op.catch_up();
    op.scheduler = MoveScheduler::default();
    op.run_until_done();
    assert_eq!(op.move_configs(), ["yakt.decommission=1"]);
}

#[test]
fn throttles_of_the_operator_are_kept() {
    let rate = "leader.replication.throttled.rate";
    let mut op = Operation::start_decommission(2).edit_cluster(|cluster| {
        let topic = || ConfigResource::topic("a");
        cluster
            .with_config(topic(), LEADERS, "9:1")
            .with_config(topic(), FOLLOWERS, "*")
            .with_config(ConfigResource::cluster(), rate, "7")
    });
    let configs_before = op.move_configs();
    assert_eq!((op.run_round().throttle, op.throttle_list(FOLLOWERS)), (7, Some("*")));
    op.send_request(MovesAction::Show, Some(9));
    assert!(op.run_round().throttle == 9 && op.move_configs().contains(&format!("{rate}=9")));
    let restored_config =
        ConfigsWithoutMoves::of(&op.cluster.image).get(&ConfigResource::cluster());
    assert_eq!(
        restored_config.into_iter().collect::<Vec<_>>()[0],
        (rate.to_owned(), "7".to_owned())
    );
    op.run_until_done();
    assert_eq!(op.move_configs()[..4], configs_before);
}

#[test]
fn undersized_topic_is_throttled_and_keeps_its_mark() {
    let name = "__consumer_offsets";
    let cluster = TestCluster::new().with_brokers(2).with_topic(name, &[&[1]]);
    let mut cluster = cluster.with_config(ConfigResource::topic(name), FOLLOWERS, "");
    let topic_id = cluster.image.topic_by_name(name).unwrap().id();
    let mark = UndersizedMark { topic_id, replica_count: 1, raises_min_isr: false };
    cluster.write_records(mark.to_record(&cluster.image, name));
    let mut op = Operation::new(cluster).decommission(&[1]);
    op.run_round();
    let followers = op.cluster.image.config_value(&ConfigResource::topic(name), FOLLOWERS);
    assert_eq!(followers, Some("0:2,0:2147483647"));
    assert_eq!(UndersizedMark::of(&op.cluster.image, name), Some(mark));
    assert_eq!(op.run_until_done().state, MoveState::Empty);
    assert_eq!(UndersizedMark::of(&op.cluster.image, name), Some(mark));
}

#[test]
fn external_cancellation_pauses_moves_across_failover() {
    let mut op = Operation::start_decommission(1);
    op.run_round();
    op.reassign(0, None);
    assert_eq!(op.throttle_list(LEADERS), None);
    op.scheduler = MoveScheduler::default();
    let report = op.run_until_done();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Paused, vec![2, 3, 1]));
    assert!(report.reasons[0].contains("another tool cancelled the move of a-0"));
    assert!(!move_throttles::has_rates(&op.cluster.image));
    op.send_request(MovesAction::Resume, None);
    assert_eq!(op.run_until_done().state, MoveState::Empty);
}

#[test]
fn external_reassignment_pauses_moves_only_on_conflict() {
    let cluster = TestCluster::new().with_brokers(4).with_topic("a", &[&[1, 2], &[2, 3], &[1, 3]]);
    let mut op = Operation::new(cluster).decommission(&[1]);
    op.reassign(2, Some(&[1, 4]));
    assert!(
        op.run_round().reasons[0]
            .contains("a-2 waits for the end of a reassignment of another tool")
    );
    op.reassign(1, Some(&[2, 4]));
    // The tool replaces the lists with entries for all running moves.
    let mut op = op.edit_cluster(|cluster| {
        let topic = || ConfigResource::topic("a");
        cluster.with_config(topic(), LEADERS, "0:1,1:2").with_config(topic(), FOLLOWERS, "0:4,1:4")
    });
    assert_eq!((op.run_until_done().state, op.replicas(1)), (MoveState::Empty, vec![2, 4]));
    assert_eq!(
        (op.throttle_list(LEADERS), op.throttle_list(FOLLOWERS)),
        (Some("1:2"), Some("1:4"))
    );
    op.reassign(1, Some(&[2, 1]));
    assert_eq!((op.run_until_done().state, op.replicas(1)), (MoveState::Paused, vec![2, 1]));
}

#[test]
fn cancelled_decommission_reverts_running_moves() {
    let mut op = Operation::start_decommission(2);
    op.run_round();
    op.send_request(MovesAction::CancelDecommission(vec![1]), None);
    op.run_round();
    assert_eq!((op.moving_count(), op.replicas(0)), (0, vec![1, 2, 3]));
    assert_eq!((op.run_until_done().state, op.move_configs()), (MoveState::Idle, vec![]));
}

#[test]
fn dead_destination_is_replaced_after_timeout() {
    let mut op = Operation::new(TestCluster::new().with_brokers(4).with_topic("a", &[&[1, 2]]))
        .decommission(&[1]);
    op.run_round();
    assert_eq!(op.replicas(0), [3, 2, 1]);
    op.stop_broker(3);
    let report = op.run_until_done();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Waiting, vec![3, 2, 1]));
    assert_eq!(report.reasons, ["a-0 waits for broker 3, which is down or cordoned"]);
    op.cluster.advance_clocks(600_000);
    assert_eq!((op.run_until_done().state, op.replicas(0)), (MoveState::Empty, vec![4, 2]));
}

#[test]
fn dead_broker_is_drained_except_sole_replicas() {
    let mut op =
        Operation::new(TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2], &[1]]));
    op.stop_broker(1);
    let mut op = op.decommission(&[1]);
    let report = op.run_until_done();
    assert_eq!(
        (report.state, op.replicas(0), op.replicas(1)),
        (MoveState::Blocked, vec![3, 2], vec![1])
    );
    assert!(report.brokers[0].reason.as_ref().unwrap().starts_with("a-1 has no leader"));
    assert!(report.seconds_blocked >= 20 && op.cluster.image.broker(BrokerId(1)).is_some());
    assert_eq!(op.move_configs(), ["yakt.decommission=1"], "no throttle without a move");
}

#[test]
fn replicas_of_an_unregistered_broker_are_replaced() {
    let mut op = Operation::new(TestCluster::new().with_brokers(3).with_topic("a", &[&[2, 1]]));
    op.stop_broker(1);
    let broker_epoch = op.cluster.image.broker(BrokerId(1)).unwrap().epoch;
    op.cluster.write_records([UnregisterBrokerRecord { broker_id: BrokerId(1), broker_epoch }]);
    let mut op = op.decommission(&[1]);
    assert_eq!(
        (op.run_until_done().state, op.replicas(0), op.move_configs()),
        (MoveState::Idle, vec![2, 3], vec![])
    );
}

#[test]
fn under_replicated_partitions_move_only_to_recover() {
    let mut op = Operation::start_decommission(3).edit_cluster(|cluster| {
        let cluster = cluster.with_config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, "2");
        cluster
            .with_partition_state("a", 0, &[1], 1, &[])
            .with_partition_state("a", 1, &[1, 2], 1, &[])
            .with_partition_state("a", 2, &[2], 2, &[])
    });
    let reasons = op.run_round().reasons;
    assert_eq!(reasons[0], "a-0 has fewer in-sync replicas than min.insync.replicas");
    assert_eq!(reasons[1], "a-1 waits until its replica on broker 3 is in sync");
    assert_eq!((op.moving_count(), op.replicas(2)), (1, vec![4, 2, 3, 1]));
    assert_eq!(
        op.throttle_list(LEADERS),
        Some("2:2147483647"),
        "the leader does not throttle broker 3"
    );
    assert_eq!(op.run_until_done().state, MoveState::Empty);
}

#[test]
fn move_that_would_stop_writes_is_blocked() {
    let min_isr = |value| {
        move |cluster: TestCluster| {
            cluster.with_config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, value)
        }
    };
    let cluster =
        || min_isr("2")(TestCluster::new().with_brokers(2).with_topic("a", &[&[1], &[1]]));
    let mut op = Operation::new(cluster()).decommission(&[1]);
    let report = op.run_until_done();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Blocked, vec![1]));
    assert!(report.reasons[0].contains("Set min.insync.replicas=1 for its topic"));
    assert_eq!(op.edit_cluster(min_isr("1")).run_until_done().state, MoveState::Empty);

    let mut op = Operation::new(cluster());
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    assert_eq!(
        (op.run_until_done().state, op.replicas(0), op.replicas(1)),
        (MoveState::Idle, vec![1], vec![1])
    );
}

#[test]
fn leaderless_moves_do_not_block_others() {
    let cluster = TestCluster::new().with_brokers(3).with_topic("a", &[&[1][..]; 10]);
    let mut op = Operation::new(cluster).decommission(&[1]);
    op.cluster.settings.yakt_moves_max = 5;
    op.run_round();
    let mut op = op.edit_cluster(|cluster| cluster.with_topic("b", &[&[2, 1]]));
    op.stop_broker(1);
    assert_eq!((op.run_until_done().state, op.moving_count()), (MoveState::Blocked, 5));
    assert_eq!(raw_ids(&op.cluster.image.partition(topic_id("b"), 0).unwrap().replicas()), [2, 3]);
}

#[test]
fn external_reassignment_after_cancellation_is_not_reverted() {
    let mut op = Operation::new(TestCluster::new().with_brokers(4).with_topic("a", &[&[1, 2]]))
        .decommission(&[1]);
    op.run_round();
    op.send_request(MovesAction::CancelDecommission(vec![1]), None);
    op.reassign(0, Some(&[4, 2]));
    op.run_round();
    assert_eq!(
        (op.run_until_done().state, op.replicas(0), op.move_configs()),
        (MoveState::Idle, vec![4, 2], vec![])
    );
}

#[test]
fn external_reassignment_pauses_rebalance_of_its_topic() {
    for (topic, state) in [("a", MoveState::Paused), ("b", MoveState::Idle)] {
        let cluster = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2], &[2, 1]]);
        let mut op = Operation::new(cluster.with_topic("b", &[&[1]]));
        op.send_request(MovesAction::Rebalance(vec![topic.to_owned()]), None);
        op.reassign(0, Some(&[2, 1]));
        assert_eq!((op.run_until_done().state, op.replicas(0)), (state, vec![2, 1]));
    }
}

#[test]
fn copy_requires_source_and_destination_sizes() {
    let cluster = TestCluster::new()
        .with_brokers(4)
        .with_topic("a", &[&[1, 2]])
        .with_partition_state("a", 0, &[2], 2, &[]);
    let mut op = Operation::new(cluster).decommission(&[1]);
    let mut run_with_reports = |reporting_brokers: &[i32]| {
        let (image, mut sizes) = (&op.cluster.image, ReplicaSizes::new(op.cluster.now));
        for broker in broker_ids(reporting_brokers) {
            sizes.add(image, broker, &DescribeLogDirsResponse::default());
        }
        let (view, intent) = (op.cluster.decision_context(0).view, MoveIntent::of(image));
        op.scheduler.next_round(&MoveContext { view, intent: &intent, sizes: &sizes, now: 0 })
    };
    let (round, report) = run_with_reports(&[1, 4]);
    assert!(round.start.is_empty());
    assert_eq!(report.reasons, ["a-0 waits until broker 2 reports its log directories"]);
    assert_eq!(report.moves[0].bytes, Some(0));
    let (_, report) = run_with_reports(&[4]);
    assert_eq!(report.moves[0].bytes, None, "no replica has reported its size");
    assert_eq!((report.bytes_left, report.brokers[3].bytes_after), (None, None));
    assert_eq!(
        report.notes,
        [
            "No broker has reported the size of 1 partition to copy, so the sums of bytes are incomplete"
        ]
    );
    assert_eq!(raw_ids(&run_with_reports(&[2, 4]).0.start[0].to), [4, 2]);
}

#[test]
fn report_names_the_brokers_that_were_registered_over_http() {
    let mut cluster = TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2]]);
    let incarnation = cluster.image.broker(BrokerId(3)).unwrap().incarnation_id;
    cluster.image.restore_sessionless_marks(&[incarnation]);
    let report = Operation::new(cluster).decommission(&[1]).run_round();
    let cause = "1 broker can take replicas (brokers that were registered over HTTP cannot: 3)";
    assert!(report.reasons[0].contains(cause), "{report:?}");
    assert!(report.notes.iter().any(|note| note.ends_with("copy no records: 3")), "{report:?}");
}

#[test]
fn concurrent_reassignments_must_fit_on_fullest_destination_volume() {
    let mut op = Operation::start_decommission(4);
    op.broker_volumes =
        Some(|broker| if broker == 4 { vec![10_000 * MB, 300 * MB] } else { vec![10_000 * MB] });
    let report = op.run_round();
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
    op.broker_volumes = Some(|_| vec![10_000 * MB, 100 * MB]);
    let report = op.run_round();
    assert_eq!(
        (report.state, report.bytes_done, op.moving_count()),
        (MoveState::Blocked, Some(200 * MB), 0)
    );
    op.broker_volumes = None;
    assert_eq!(
        (op.run_until_done().state, op.moving_count()),
        (MoveState::Waiting, 0),
        "not by count once sizes were known"
    );
}

#[test]
fn reassignment_starts_without_replica_sizes_after_size_queries_keep_failing() {
    let mut op = Operation::start_decommission(1);
    let (intent, mut sizes) =
        (MoveIntent::of(&op.cluster.image), ReplicaSizes::new(op.cluster.now));
    sizes.add_failure(BrokerId(4), "it did not respond in time".to_owned());
    let starts = [0, 14_000, 15_000].map(|ms| {
        let (view, now) = (op.cluster.decision_context(0).view, op.cluster.now + ms);
        let ctx = MoveContext { view, intent: &intent, sizes: &sizes, now };
        op.scheduler.next_round(&ctx).0.start.len()
    });
    assert_eq!(starts, [0, 0, 1]);
}

#[test]
fn stalled_reassignment_is_reported_blocked_until_throttle_changes() {
    let mut op = Operation::start_decommission(1);
    op.broker_volumes = Some(|_| vec![10_000 * MB]);
    op.run_round();
    assert_eq!(op.run_round().state, MoveState::Moving);
    op.cluster.advance_clocks(STALL_TIMEOUT_MS);
    let report = op.run_round();
    assert_eq!(report.state, MoveState::Blocked);
    assert!(report.reasons[0].contains("a-0 has no data on broker 4 after 2 minutes"));
    op.send_request(MovesAction::Show, Some(80 * MB));
    assert_eq!(op.run_round().state, MoveState::Moving);
}

#[test]
fn rebalance_waits_for_restart_then_balances_leaders() {
    let cluster = || {
        TestCluster::new()
            .with_brokers(4)
            .with_topic("a", &[&[1, 2][..]; 8])
            .with_topic("b", &[&[1][..]; 4])
    };
    let mut op = Operation::new(cluster().with_fenced_brokers(&[4]));
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    assert_eq!(op.run_until_done().reasons, ["The rebalance waits for broker 4, which is down"]);
    op.cluster.add_broker(4, None);
    assert_eq!((op.run_until_done().state, op.move_configs()), (MoveState::Idle, vec![]));
    let image = &op.cluster.image;
    let loads: Vec<_> = image
        .brokers()
        .map(|broker| (image.replica_count(broker.id), image.leader_count(broker.id)))
        .collect();
    assert_eq!(loads, [(5, 3); 4]);

    let mut op = Operation::new(cluster());
    op.send_request(MovesAction::Rebalance(vec!["b".to_owned()]), None);
    op.run_until_done();
    assert_eq!([1, 3].map(|id| op.cluster.image.replica_count(BrokerId(id))), [9, 1]);
}

#[test]
fn topic_deletion_and_migration_remove_throttles() {
    let mut op = Operation::start_decommission(7);
    op.run_round();
    op.cluster.write_records([RemoveTopicRecord { topic_id: topic_id("a") }]);
    assert_eq!((op.run_round().state, op.move_configs().len()), (MoveState::Empty, 1));

    let mut op = Operation::start_decommission(7);
    op.run_round();
    op.cluster.write_records(removal_records(&op.cluster.image));
    assert_eq!((op.moving_count(), op.move_configs()), (5, vec![]));
}

#[test]
fn alter_configs_cannot_change_move_intent() {
    let op = Operation::start_decommission(1);
    let (ctx, resource) = (op.cluster.decision_context(0), ConfigResource::cluster());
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
    cluster.write_records([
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
