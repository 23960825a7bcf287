//! Changes of the replication factor, from the request to the last throttle.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::report::{MoveState, MovesReport};
use super::scheduler::MoveScheduler;
use super::tests::{FOLLOWERS, MB, Operation};
use super::{ConfigsWithoutMoves, removal_records};
use crate::api::yakt_only::{MovesAction, MovesRequest, YaktRequest, YaktResponse};
use crate::ids::{BrokerId, ConfigResource, Uuid};
use crate::records::{PartitionRecord, RemoveTopicRecord, TopicRecord};
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::test_cluster::{TestCluster, ids, topic_id};

fn change_factor(factor: i16, allows_fewer_racks: bool) -> MovesAction {
    let topics = vec!["a".to_owned()];
    MovesAction::ChangeReplicationFactor { topics, factor, allows_fewer_racks, is_forced: true }
}

impl Operation {
    /// Brokers 1 and up in these racks, and topic `a`.
    fn in_racks(racks: &[&str], partitions: &[&[i32]]) -> Self {
        Self::new(TestCluster::new().racks(racks).topic("a", partitions))
    }

    fn factor(mut self, factor: i16) -> Self {
        self.request(change_factor(factor, false), None);
        self
    }

    fn min_isr(self, value: &str) -> Self {
        self.with(|cluster| cluster.config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, value))
    }

    /// Rounds in which the active brokers send heartbeats, and no replica catches up.
    fn rounds_with_heartbeats(&mut self) -> MovesReport {
        for _ in 0..15 {
            let active: Vec<_> = self
                .cluster
                .image
                .brokers()
                .filter(|broker| broker.is_active())
                .map(|broker| broker.id.0)
                .collect();
            active.into_iter().for_each(|id| self.cluster.receive_heartbeat(id));
            self.round();
        }
        self.round()
    }

    fn complete(&mut self) -> MovesReport {
        for _ in 0..2 {
            self.finish();
            self.rounds_with_heartbeats();
        }
        self.round()
    }

    fn refusal(&self, action: MovesAction) -> String {
        let request = MovesRequest { action, throttle: None, is_dry_run: false, is_command: true };
        match YaktRequest::Moves(request)
            .decide(&self.cluster.ctx(0))
            .map(|decision| (decision.records.len(), decision.response))
        {
            Ok((0, YaktResponse::Refused { text, .. })) => text,
            Ok(other) => panic!("{other:?}"),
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
        let mut fixture = Operation::in_racks(&racks, &before.iter().map(|fixture| &fixture[..]).collect::<Vec<_>>()).factor(factor as i16);
        prop_assert_eq!((fixture.complete().state, fixture.configs()), (MoveState::Idle, vec![]));
        for (index, before) in (0..).zip(&before) {
            let (after, leader) = (fixture.replicas(index), fixture.cluster.image.partition(topic_id("a"), index).unwrap().leader());
            prop_assert_eq!((after.len(), after[0], leader), (factor, before[0], Some(BrokerId(before[0]))));
            if let Some(added) = factor.checked_sub(before.len()) {
                prop_assert!(after.starts_with(before));
                prop_assert_eq!(count_racks(&after), (count_racks(before) + added).min(count_racks(&[1, 2, 3, 4, 5, 6])));
            } else {
                prop_assert!(after.iter().all(|id| before.contains(id)));
                prop_assert_eq!(count_racks(&after), count_racks(before).min(factor));
            }
        }
    }
}

#[test]
fn raising_and_lowering_factor_keeps_topic_balanced() {
    let partitions: Vec<&[i32]> = [&[1][..], &[2], &[3], &[4]].repeat(3);
    let mut op = Operation::in_racks(&["a"; 4], &partitions).factor(3);
    op.volumes = Some(|_| vec![100_000 * MB]);
    let counts =
        |op: &Operation| [1, 2, 3, 4].map(|id| op.cluster.image.replica_count(BrokerId(id)));
    let report = op.round();
    assert_eq!((report.state, report.bytes_left), (MoveState::Moving, Some(2_400 * MB)));
    assert_eq!(report.operations, ["change of the replication factor of a to 3"]);
    assert!(
        op.throttle_list(FOLLOWERS).unwrap().contains("0:2147483647") && op.moving_count() < 12
    );
    op.scheduler = MoveScheduler::default();
    let last = op.complete().last.unwrap();
    assert_eq!(
        (last.partitions_moved, last.bytes_copied, op.configs()),
        (12, Some(2_400 * MB), vec![])
    );
    assert!(counts(&op).iter().all(|count| (8..=10).contains(count)), "{:?}", counts(&op));
    let mut op = op.factor(2);
    assert_eq!(op.round().removals_left, 12);
    assert_eq!(op.complete().last.unwrap().partitions_moved, 12);
    assert!(counts(&op).iter().all(|count| (5..=7).contains(count)), "{:?}", counts(&op));
}

#[test]
fn out_of_sync_replicas_are_removed_first() {
    let op = Operation::in_racks(&["a"; 3], &[&[1, 2, 3], &[1, 2, 3]]);
    let mut op = op
        .with(|cluster| cluster.partition("a", 0, &[3], 3, &[]).partition("a", 1, &[1, 2], 2, &[]))
        .factor(1);
    assert_eq!(op.rounds_with_heartbeats().state, MoveState::Idle);
    assert_eq!((op.replicas(0), op.replicas(1)), (vec![3], vec![2]));
}

#[test]
fn removal_requires_healthy_remaining_replicas() {
    let mut op = Operation::in_racks(&["a"; 2], &[&[1, 2]]).factor(1);
    // The host of the leader has failed before the request, and its session has not ended.
    op.cluster.receive_heartbeat(2);
    let (stale_round, _) = op.next_round();
    op.finish();
    assert_eq!(op.replicas(0), [1, 2]);
    op.stop(1);
    op.cluster.receive_heartbeat(1);
    op.decide(&stale_round);
    assert_eq!(op.replicas(0), [1, 2]);
    assert_eq!((op.rounds_with_heartbeats().state, op.replicas(0)), (MoveState::Idle, vec![2]));

    let mut op = Operation::in_racks(&["a"; 2], &[&[1, 2]]).factor(1);
    op.stop(2);
    op.stop(1);
    assert_eq!(
        (op.rounds_with_heartbeats().state, op.replicas(0)),
        (MoveState::Blocked, vec![1, 2])
    );
}

#[test]
fn removal_requires_recent_heartbeat_of_remaining_replica() {
    let mut op = Operation::in_racks(&["a"; 2], &[&[1, 2]]).factor(1);
    // The leader has read the request. Then its host fails, and its session has not ended.
    op.cluster.receive_heartbeat(1);
    op.cluster.advance_ms(op.cluster.settings.broker_session_timeout_ms / 2 + 1);
    op.cluster.receive_heartbeat(2);
    op.finish();
    assert_eq!(op.replicas(0), [1, 2]);
    assert_eq!((op.complete().state, op.replicas(0)), (MoveState::Idle, vec![1]));
}

#[test]
fn last_replica_in_rack_is_awaited_until_timeout() {
    let mut op = Operation::in_racks(&["a", "a", "b"], &[&[1, 2, 3]]).factor(2);
    op.stop(3);
    assert_eq!(
        op.rounds_with_heartbeats().reasons,
        ["a-0 waits until its replica on broker 3 is in sync"]
    );
    op.cluster.advance_ms(600_000);
    assert_eq!((op.rounds_with_heartbeats().state, op.replicas(0)), (MoveState::Idle, vec![1, 2]));
}

#[test]
fn unavailable_rack_requires_allow_fewer_racks() {
    let mut op = Operation::in_racks(&["a", "a", "b"], &[&[1]]).factor(2);
    op.stop(3);
    let report = op.complete();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Blocked, vec![1]));
    assert!(
        report.reasons[0].contains("a rack that they lack are down, cordoned or full (3)"),
        "{report:?}"
    );
    op.request(change_factor(2, true), None);
    assert_eq!((op.complete().state, op.replicas(0)), (MoveState::Idle, vec![1, 2]));
}

#[test]
fn min_insync_replicas_limits_both_directions() {
    let op = Operation::in_racks(&["a"; 3], &[&[1, 2, 3]]).min_isr("2");
    assert!(op.refusal(change_factor(1, false)).contains("has min.insync.replicas=2"));
    let mut op = op.factor(2);
    let (stale_round, _) = op.next_round();
    let mut op = op.min_isr("3");
    (1..=3).for_each(|id| op.cluster.receive_heartbeat(id));
    op.decide(&stale_round);
    assert_eq!((op.complete().state, op.replicas(0).len()), (MoveState::Blocked, 3));

    let mut op = Operation::in_racks(&["a"; 3], &[&[1]]).min_isr("2").factor(3);
    assert!(op.complete().reasons[0].contains("Set min.insync.replicas=1 for the topic"));
    assert_eq!(op.min_isr("1").complete().state, MoveState::Idle);
}

#[test]
fn policy_rejects_factor_further_from_range() {
    let op = Operation::in_racks(&["a"; 4], &[&[1, 2]]);
    let fixture = op.with(|fixture| {
        fixture.config(ConfigResource::cluster(), "yakt.policy.all.replication.factor", "4..")
    });
    assert!(
        fixture.refusal(change_factor(1, false)).contains("replication.factor of a"),
        "{}",
        fixture.refusal(change_factor(1, false))
    );
    assert!(fixture.refusal(change_factor(5, false)).contains("registered brokers, which is 4"));
    assert!(fixture.refusal(change_factor(-1, false)).contains("at least 1"));
    assert_eq!(fixture.factor(3).complete().state, MoveState::Idle);
}

#[test]
fn only_out_of_sync_copies_are_abandoned() {
    let mut op = Operation::in_racks(&["a"; 3], &[&[1], &[1]]).factor(3);
    op.round();
    let mut fixture = op.with(|fixture| fixture.partition("a", 1, &[1, 3], 1, &[]));
    fixture.request(MovesAction::CancelReplicationFactor(Vec::new()), None);
    let report = fixture.rounds_with_heartbeats();
    assert_eq!(
        (fixture.replicas(0), fixture.replicas(1), fixture.configs()),
        (vec![1], vec![1, 3], vec![])
    );
    assert!(report.last.unwrap().is_cancelled);

    let mut op = Operation::in_racks(&["a"; 3], &[&[1]]).factor(2);
    op.round();
    op.stop(2);
    assert_eq!(op.complete().state, MoveState::Waiting);
    op.cluster.advance_ms(600_000);
    assert_eq!((op.complete().state, op.replicas(0)), (MoveState::Idle, vec![1, 3]));
}

#[test]
fn change_covers_new_partitions_not_recreated_topic() {
    let partition = |topic_id, partition_id, replicas: &[i32]| PartitionRecord {
        topic_id,
        partition_id,
        replicas: ids(replicas),
        isr: ids(replicas),
        leader: BrokerId(1),
        ..PartitionRecord::default()
    };
    let mut op = Operation::in_racks(&["a"; 2], &[&[1]]).factor(2);
    op.round();
    op.catch_up();
    let (last_round, _) = op.next_round();
    op.cluster.write([partition(topic_id("a"), 1, &[1])]);
    op.decide(&last_round);
    assert_eq!((op.complete().state, op.replicas(1)), (MoveState::Idle, vec![1, 2]));

    let (mut op, new_id) = (op.factor(1), Uuid::from_u128(4_242));
    op.cluster.write([RemoveTopicRecord { topic_id: topic_id("a") }]);
    op.cluster.write([TopicRecord { name: "a".to_owned(), topic_id: new_id }]);
    op.cluster.write([partition(new_id, 0, &[1, 2])]);
    assert_eq!(op.complete().state, MoveState::Idle);
    assert_eq!(op.cluster.image.partition(new_id, 0).unwrap().replica_count(), 2);
}

#[test]
fn lower_factor_unblocks_decommission_and_rebalance() {
    let mut op = Operation::in_racks(&["a"; 3], &[&[1, 2, 3][..]; 4]).decommission(&[1]);
    op.request(MovesAction::Rebalance(Vec::new()), None);
    assert_eq!(op.complete().state, MoveState::Blocked);
    let mut op = op.factor(2);
    assert_eq!(op.complete().state, MoveState::Empty);
    assert_eq!([1, 2, 3].map(|id| op.cluster.image.leader_count(BrokerId(id))), [0, 2, 2]);
}

#[test]
fn external_factor_change_pauses_operation() {
    let mut op = Operation::in_racks(&["a"; 3], &[&[1, 2]]).factor(1);
    op.reassign(0, Some(&[1, 2, 3]));
    assert_eq!((op.complete().state, op.replicas(0)), (MoveState::Paused, vec![1, 2, 3]));
}

#[test]
fn restore_and_kafka_migration_drop_the_request() {
    let mut op = Operation::in_racks(&["a"; 2], &[&[1]]).factor(2);
    op.round();
    let restored = ConfigsWithoutMoves::of(&op.cluster.image).get(&ConfigResource::cluster());
    assert_eq!(restored.into_keys().collect::<Vec<_>>(), [MIN_INSYNC_REPLICAS]);
    op.cluster.write(removal_records(&op.cluster.image));
    assert_eq!((op.moving_count(), op.configs()), (1, vec![]));
}

#[test]
fn factor_request_stops_internal_topic_auto_expansion() {
    let name = "__consumer_offsets";
    let cluster = TestCluster::new().brokers(2).topic(name, &[&[1, 2]]);
    let mut op = Operation::new(cluster.config(ConfigResource::topic(name), FOLLOWERS, ""));
    let topics = vec![name.to_owned()];
    op.request(
        MovesAction::ChangeReplicationFactor {
            topics,
            factor: 1,
            allows_fewer_racks: false,
            is_forced: false,
        },
        None,
    );
    assert_eq!((op.complete().state, op.configs()), (MoveState::Idle, vec![]));
}
