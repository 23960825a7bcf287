//! Changes of the replication factor, from the request to the last throttle.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::report::{MoveState, MovesReport};
use super::scheduler::MoveScheduler;
use super::tests::{FOLLOWERS, MB, Operation};
use super::{ConfigsWithoutMoves, removal_records};
use crate::api::yakt_only::{MovesAction, MovesRequest};
use crate::base::ids::{BrokerId, ConfigResource, Uuid};
use crate::records::{PartitionRecord, RemoveTopicRecord, TopicRecord};
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::stored_state::undersized_topics::UndersizedMark;
use crate::rules::test_cluster::{TestCluster, broker_ids, topic_id};

fn change_factor_action(factor: i16, allows_fewer_racks: bool) -> MovesAction {
    let topics = vec!["a".to_owned()];
    MovesAction::ChangeReplicationFactor { topics, factor, allows_fewer_racks, is_forced: true }
}

impl Operation {
    /// Brokers 1 and up in these racks, and topic `a`.
    fn with_racks(racks: &[&str], partitions: &[&[i32]]) -> Self {
        Self::new(TestCluster::new().with_racks(racks).with_topic("a", partitions))
    }

    fn request_factor(mut self, factor: i16) -> Self {
        self.send_request(change_factor_action(factor, false), None);
        self
    }

    fn set_min_isr(self, value: &str) -> Self {
        self.edit_cluster(|cluster| {
            cluster.with_config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, value)
        })
    }

    /// Rounds in which the active brokers send heartbeats, and no replica catches up.
    fn run_heartbeat_rounds(&mut self) -> MovesReport {
        for _ in 0..15 {
            self.run_round();
        }
        self.run_round()
    }

    fn run_to_completion(&mut self) -> MovesReport {
        for _ in 0..2 {
            self.run_until_done();
            self.run_heartbeat_rounds();
        }
        self.run_round()
    }

    fn refusal_message(&self, action: MovesAction) -> String {
        let request = MovesRequest::new(action);
        match request
            .decide(&self.cluster.decision_context(0))
            .map(|decision| (decision.records.len(), decision.response))
        {
            Ok((0, Err(refusal))) => refusal.text.into_owned(),
            Ok(other_response) => panic!("{other_response:?}"),
            Err(refusal) => refusal.text.into_owned(),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(32) })]

    #[test]
    fn factor_change_preserves_leaders_and_rack_spread(
        racks in prop::collection::vec(prop::sample::select(&["a", "b", "c"][..]), 6),
        before in prop::collection::vec(prop::sample::subsequence((1..=6).collect::<Vec<i32>>(), 1..=5).prop_shuffle(), 1..12),
        factor in 1..=5usize,
    ) {
        let count_racks = |replicas: &[i32]| replicas.iter().map(|id| racks[*id as usize - 1]).collect::<BTreeSet<_>>().len();
        let mut fixture = Operation::with_racks(&racks, &before.iter().map(|fixture| &fixture[..]).collect::<Vec<_>>()).request_factor(factor as i16);
        prop_assert_eq!((fixture.run_to_completion().state, fixture.move_configs()), (MoveState::Idle, vec![]));
        for (index, replicas_before) in (0..).zip(&before) {
            let (replicas_after, leader) = (fixture.replicas(index), fixture.cluster.image.partition(topic_id("a"), index).unwrap().leader());
            prop_assert_eq!((replicas_after.len(), replicas_after[0], leader), (factor, replicas_before[0], Some(BrokerId(replicas_before[0]))));
            if let Some(added_count) = factor.checked_sub(replicas_before.len()) {
                prop_assert!(replicas_after.starts_with(replicas_before));
                prop_assert_eq!(count_racks(&replicas_after), (count_racks(replicas_before) + added_count).min(count_racks(&[1, 2, 3, 4, 5, 6])));
            } else {
                prop_assert!(replicas_after.iter().all(|id| replicas_before.contains(id)));
                prop_assert_eq!(count_racks(&replicas_after), count_racks(replicas_before).min(factor));
            }
        }
    }
}

#[test]
fn raising_and_lowering_factor_keeps_topic_balanced() {
    let partitions: Vec<&[i32]> = [&[1][..], &[2], &[3], &[4]].repeat(3);
    let mut op = Operation::with_racks(&["a"; 4], &partitions).request_factor(3);
    op.broker_volumes = Some(|_| vec![100_000 * MB]);
    let counts =
        |op: &Operation| [1, 2, 3, 4].map(|id| op.cluster.image.replica_count(BrokerId(id)));
    let report = op.run_round();
    assert_eq!((report.state, report.bytes_left), (MoveState::Moving, Some(2_400 * MB)));
    assert_eq!(report.operations, ["change of the replication factor of a to 3"]);
    assert!(
        op.throttle_list(FOLLOWERS).unwrap().contains("0:2147483647") && op.moving_count() < 12
    );
    op.scheduler = MoveScheduler::default();
    let last_summary = op.run_to_completion().last.unwrap();
    assert_eq!(
        (last_summary.partitions_moved, last_summary.bytes_copied, op.move_configs()),
        (12, Some(2_400 * MB), vec![])
    );
    assert!(counts(&op).iter().all(|count| (8..=10).contains(count)), "{:?}", counts(&op));
    let mut op = op.request_factor(2);
    assert_eq!(op.run_round().removals_left, 12);
    assert_eq!(op.run_to_completion().last.unwrap().partitions_moved, 12);
    assert!(counts(&op).iter().all(|count| (5..=7).contains(count)), "{:?}", counts(&op));
}

#[test]
fn out_of_sync_replicas_are_removed_first() {
    let op = Operation::with_racks(&["a"; 3], &[&[1, 2, 3], &[1, 2, 3]]);
    let mut op = op
        .edit_cluster(|cluster| {
            cluster.with_partition_state("a", 0, &[3], 3, &[]).with_partition_state(
                "a",
                1,
                &[1, 2],
                2,
                &[],
            )
        })
        .request_factor(1);
    assert_eq!(op.run_heartbeat_rounds().state, MoveState::Idle);
    assert_eq!((op.replicas(0), op.replicas(1)), (vec![3], vec![2]));
}

#[test]
fn removal_requires_healthy_remaining_replicas() {
    let mut op = Operation::with_racks(&["a"; 2], &[&[1, 2]]).request_factor(1);
    // The host of the leader has failed before the request, and its session has not ended.
    op.silent_brokers = vec![1];
    let (stale_round, _) = op.next_round();
    op.run_until_done();
    assert_eq!(op.replicas(0), [1, 2]);
    op.stop_broker(1);
    op.cluster.receive_heartbeat(1);
    op.decide(&stale_round);
    assert_eq!(op.replicas(0), [1, 2]);
    assert_eq!((op.run_heartbeat_rounds().state, op.replicas(0)), (MoveState::Idle, vec![2]));

    let mut op = Operation::with_racks(&["a"; 2], &[&[1, 2]]).request_factor(1);
    op.stop_broker(2);
    op.stop_broker(1);
    assert_eq!((op.run_heartbeat_rounds().state, op.replicas(0)), (MoveState::Blocked, vec![1, 2]));
}

#[test]
fn removal_requires_recent_heartbeat_of_remaining_replica() {
    let mut op = Operation::with_racks(&["a"; 2], &[&[1, 2]]).request_factor(1);
    // The leader has read the request. Then its host fails, and its session has not ended.
    op.cluster.receive_heartbeat(1);
    op.cluster.advance_clocks(op.cluster.settings.broker_session_timeout_ms / 2 + 1);
    op.silent_brokers = vec![1];
    op.run_until_done();
    assert_eq!(op.replicas(0), [1, 2]);
    op.silent_brokers.clear();
    assert_eq!((op.run_to_completion().state, op.replicas(0)), (MoveState::Idle, vec![1]));
}

#[test]
fn last_replica_in_rack_is_awaited_until_timeout() {
    let mut op = Operation::with_racks(&["a", "a", "b"], &[&[1, 2, 3]]).request_factor(2);
    op.stop_broker(3);
    assert_eq!(
        op.run_heartbeat_rounds().reasons,
        ["a-0 waits until its replica on broker 3 is in sync"]
    );
    op.cluster.advance_clocks(600_000);
    assert_eq!((op.run_heartbeat_rounds().state, op.replicas(0)), (MoveState::Idle, vec![1, 2]));
}

#[test]
fn unavailable_rack_requires_allow_fewer_racks() {
    let mut op = Operation::with_racks(&["a", "a", "b"], &[&[1]]).request_factor(2);
    op.stop_broker(3);
    let report = op.run_to_completion();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Blocked, vec![1]));
    assert!(
        report.reasons[0].contains("a rack that they lack are down, cordoned or full (3)"),
        "{report:?}"
    );
    op.send_request(change_factor_action(2, true), None);
    assert_eq!((op.run_to_completion().state, op.replicas(0)), (MoveState::Idle, vec![1, 2]));
}

#[test]
fn min_insync_replicas_restricts_raising_and_lowering_replication_factor() {
    let op = Operation::with_racks(&["a"; 3], &[&[1, 2, 3]]).set_min_isr("2");
    assert!(
        op.refusal_message(change_factor_action(1, false)).contains("has min.insync.replicas=2")
    );
    let mut op = op.request_factor(2);
    let (stale_round, _) = op.next_round();
    let mut op = op.set_min_isr("3");
    op.decide(&stale_round);
    assert_eq!((op.run_to_completion().state, op.replicas(0).len()), (MoveState::Blocked, 3));

    let mut op = Operation::with_racks(&["a"; 3], &[&[1]]).set_min_isr("2").request_factor(3);
    assert!(op.run_to_completion().reasons[0].contains("Set min.insync.replicas=1 for the topic"));
    assert_eq!(op.set_min_isr("1").run_to_completion().state, MoveState::Idle);
}

#[test]
fn policy_rejects_replication_factor_moving_away_from_allowed_range() {
    let op = Operation::with_racks(&["a"; 4], &[&[1, 2]]);
    let fixture = op.edit_cluster(|fixture| {
        fixture.with_config(ConfigResource::cluster(), "yakt.policy.all.replication.factor", "4..")
    });
    assert!(
        fixture.refusal_message(change_factor_action(1, false)).contains("replication.factor of a"),
        "{}",
        fixture.refusal_message(change_factor_action(1, false))
    );
    assert!(
        fixture
            .refusal_message(change_factor_action(5, false))
            .contains("registered brokers, which is 4")
    );
    assert!(fixture.refusal_message(change_factor_action(-1, false)).contains("at least 1"));
    assert_eq!(fixture.request_factor(3).run_to_completion().state, MoveState::Idle);
}

#[test]
fn cancellation_removes_only_adding_replicas_outside_isr() {
    let mut op = Operation::with_racks(&["a"; 3], &[&[1], &[1]]).request_factor(3);
    op.run_round();
    let mut fixture =
        op.edit_cluster(|fixture| fixture.with_partition_state("a", 1, &[1, 3], 1, &[]));
    fixture.send_request(MovesAction::CancelReplicationFactor(Vec::new()), None);
    let report = fixture.run_heartbeat_rounds();
    assert_eq!(
        (fixture.replicas(0), fixture.replicas(1), fixture.move_configs()),
        (vec![1], vec![1, 3], vec![])
    );
    assert!(report.last.unwrap().is_cancelled);

    let mut op = Operation::with_racks(&["a"; 3], &[&[1]]).request_factor(2);
    op.run_round();
    op.stop_broker(2);
    assert_eq!(op.run_to_completion().state, MoveState::Waiting);
    op.cluster.advance_clocks(600_000);
    assert_eq!((op.run_to_completion().state, op.replicas(0)), (MoveState::Idle, vec![1, 3]));
}

#[test]
fn replication_factor_change_covers_new_partitions_not_recreated_topic() {
    let partition = |topic_id, partition_id, replicas: &[i32]| PartitionRecord {
        topic_id,
        partition_id,
        replicas: broker_ids(replicas),
        isr: broker_ids(replicas),
        leader: BrokerId(1),
        ..PartitionRecord::default()
    };
    let mut op = Operation::with_racks(&["a"; 2], &[&[1]]).request_factor(2);
    op.run_round();
    op.catch_up();
    let (last_round, _) = op.next_round();
    op.cluster.write_records([partition(topic_id("a"), 1, &[1])]);
    op.decide(&last_round);
    assert_eq!((op.run_to_completion().state, op.replicas(1)), (MoveState::Idle, vec![1, 2]));

    let (mut op, new_id) = (op.request_factor(1), Uuid::from_u128(4_242));
    op.cluster.write_records([RemoveTopicRecord { topic_id: topic_id("a") }]);
    op.cluster.write_records([TopicRecord { name: "a".to_owned(), topic_id: new_id }]);
    op.cluster.write_records([partition(new_id, 0, &[1, 2])]);
    assert_eq!(op.run_to_completion().state, MoveState::Idle);
    assert_eq!(op.cluster.image.partition(new_id, 0).unwrap().replica_count(), 2);
}

#[test]
fn lower_factor_unblocks_decommission_and_rebalance() {
    let mut op = Operation::with_racks(&["a"; 3], &[&[1, 2, 3][..]; 4]).decommission(&[1]);
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    assert_eq!(op.run_to_completion().state, MoveState::Blocked);
    let mut op = op.request_factor(2);
    assert_eq!(op.run_to_completion().state, MoveState::Empty);
    assert_eq!([1, 2, 3].map(|id| op.cluster.image.leader_count(BrokerId(id))), [0, 2, 2]);
}

#[test]
fn external_factor_change_pauses_operation() {
    let mut op = Operation::with_racks(&["a"; 3], &[&[1, 2]]).request_factor(1);
    op.reassign(0, Some(&[1, 2, 3]));
    assert_eq!((op.run_to_completion().state, op.replicas(0)), (MoveState::Paused, vec![1, 2, 3]));
}

#[test]
fn restore_and_kafka_migration_drop_pending_replication_factor_change() {
    let mut op = Operation::with_racks(&["a"; 2], &[&[1]]).request_factor(2);
    op.run_round();
    let restored_config =
        ConfigsWithoutMoves::of(&op.cluster.image).get(&ConfigResource::cluster());
    assert_eq!(restored_config.into_keys().collect::<Vec<_>>(), [MIN_INSYNC_REPLICAS]);
    op.cluster.write_records(removal_records(&op.cluster.image));
    assert_eq!((op.moving_count(), op.move_configs()), (1, vec![]));
}

#[test]
fn factor_request_stops_internal_topic_auto_expansion() {
    let name = "__consumer_offsets";
    let mut cluster = TestCluster::new().with_brokers(2).with_topic(name, &[&[1]]);
    let topic_id = cluster.image.topic_by_name(name).unwrap().id();
    let mark = UndersizedMark { topic_id, replica_count: 1, raises_min_isr: false };
    cluster.write_records(mark.to_record(&cluster.image, name));
    let mut op = Operation::new(cluster);
    let topics = vec![name.to_owned()];
    op.send_request(
        MovesAction::ChangeReplicationFactor {
            topics,
            factor: 1,
            allows_fewer_racks: false,
            is_forced: false,
        },
        None,
    );
    assert_eq!((op.run_to_completion().state, op.move_configs()), (MoveState::Idle, vec![]));
    assert_eq!(UndersizedMark::of(&op.cluster.image, name), None);
}

/// Trying all brokers for each partition first takes minutes in this cluster.
#[test]
fn factor_beyond_the_running_brokers_is_an_obstacle_before_any_placement() {
    let racks: Vec<_> = ["a", "b", "c"].into_iter().cycle().take(200).collect();
    let mut op = Operation::with_racks(&racks, &[&[1][..]; 200])
        .edit_cluster(|cluster| cluster.with_fenced_brokers(&[200]))
        .request_factor(200);
    op.run_round();
    let [(_, text)] = op.scheduler.factor_obstacles() else { panic!("one topic has an obstacle") };
    assert!(text.ends_with("199 brokers can take replicas. Add or start a broker"), "{text}");
}
