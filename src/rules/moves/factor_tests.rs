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

fn to_factor(factor: i16, allows_fewer_racks: bool) -> MovesAction {
    let topics = vec!["a".to_owned()];
    MovesAction::ChangeReplicationFactor { topics, factor, allows_fewer_racks, is_forced: true }
}

impl Operation {
    /// Brokers 1 and up in these racks, and topic `a`.
    fn in_racks(racks: &[&str], partitions: &[&[i32]]) -> Self {
        Self::of(TestCluster::new().racks(racks).topic("a", partitions))
    }

    fn factor(mut self, factor: i16) -> Self {
        self.ask(to_factor(factor, false), None);
        self
    }

    fn min_isr(self, value: &str) -> Self {
        self.with(|it| it.config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, value))
    }

    /// Rounds in which the active brokers send heartbeats, and no replica catches up.
    fn rounds_with_heartbeats(&mut self) -> MovesReport {
        for _ in 0..15 {
            let active: Vec<_> = self
                .cluster
                .image
                .brokers()
                .filter(|it| it.is_active())
                .map(|it| it.id.0)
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
            .map(|it| (it.records.len(), it.response))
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
    fn only_replicas_are_added_or_removed_and_leaders_and_racks_stay(
        racks in prop::collection::vec(prop::sample::select(&["a", "b", "c"][..]), 6),
        before in prop::collection::vec(prop::sample::subsequence((1..=6).collect::<Vec<i32>>(), 1..=5).prop_shuffle(), 1..12),
        factor in 1..=5usize,
    ) {
        let count_racks = |it: &[i32]| it.iter().map(|id| racks[*id as usize - 1]).collect::<BTreeSet<_>>().len();
        let mut it = Operation::in_racks(&racks, &before.iter().map(|it| &it[..]).collect::<Vec<_>>()).factor(factor as i16);
        prop_assert_eq!((it.complete().state, it.configs()), (MoveState::Idle, vec![]));
        for (index, before) in (0..).zip(&before) {
            let (after, leader) = (it.replicas(index), it.cluster.image.partition(topic_id("a"), index).unwrap().leader());
            prop_assert_eq!((after.len(), after[0], leader), (factor, before[0], Some(BrokerId(before[0]))));
            if let Some(added) = factor.checked_sub(before.len()) {
                prop_assert!(after.starts_with(before));
                prop_assert_eq!(count_racks(&after), (count_racks(before) + added).min(count_racks(&[1, 2, 3, 4, 5, 6])));
            } else {
                prop_assert!(after.iter().all(|it| before.contains(it)));
                prop_assert_eq!(count_racks(&after), count_racks(before).min(factor));
            }
        }
    }
}

#[test]
fn the_factor_goes_up_with_a_throttle_and_down_again_and_the_topic_stays_even() {
    let partitions: Vec<&[i32]> = [&[1][..], &[2], &[3], &[4]].repeat(3);
    let mut it = Operation::in_racks(&["a"; 4], &partitions).factor(3);
    it.volumes = Some(|_| vec![100_000 * MB]);
    let counts =
        |it: &Operation| [1, 2, 3, 4].map(|id| it.cluster.image.replica_count(BrokerId(id)));
    let report = it.round();
    assert_eq!((report.state, report.bytes_left), (MoveState::Moving, Some(2_400 * MB)));
    assert_eq!(report.operations, ["change of the replication factor of a to 3"]);
    assert!(it.list(FOLLOWERS).unwrap().contains("0:2147483647") && it.moving() < 12);
    it.scheduler = MoveScheduler::default();
    let last = it.complete().last.unwrap();
    assert_eq!(
        (last.partitions_moved, last.bytes_copied, it.configs()),
        (12, Some(2_400 * MB), vec![])
    );
    assert!(counts(&it).iter().all(|it| (8..=10).contains(it)), "{:?}", counts(&it));
    let mut it = it.factor(2);
    assert_eq!(it.round().removals_left, 12);
    assert_eq!(it.complete().last.unwrap().partitions_moved, 12);
    assert!(counts(&it).iter().all(|it| (5..=7).contains(it)), "{:?}", counts(&it));
}

#[test]
fn replicas_that_are_out_of_sync_go_first_whichever_is_preferred() {
    let it = Operation::in_racks(&["a"; 3], &[&[1, 2, 3], &[1, 2, 3]]);
    let mut it = it
        .with(|it| it.partition("a", 0, &[3], 3, &[]).partition("a", 1, &[1, 2], 2, &[]))
        .factor(1);
    assert_eq!(it.rounds_with_heartbeats().state, MoveState::Idle);
    assert_eq!((it.replicas(0), it.replicas(1)), (vec![3], vec![2]));
}

#[test]
fn no_replica_is_removed_while_one_that_stays_is_out_of_sync_or_silent() {
    let mut it = Operation::in_racks(&["a"; 2], &[&[1, 2]]).factor(1);
    // The host of the leader has failed before the request, and its session has not ended.
    it.cluster.receive_heartbeat(2);
    let (planned_before, _) = it.next_round();
    it.finish();
    assert_eq!(it.replicas(0), [1, 2]);
    it.stop(1);
    it.cluster.receive_heartbeat(1);
    it.decide(&planned_before);
    assert_eq!(it.replicas(0), [1, 2]);
    assert_eq!((it.rounds_with_heartbeats().state, it.replicas(0)), (MoveState::Idle, vec![2]));

    let mut it = Operation::in_racks(&["a"; 2], &[&[1, 2]]).factor(1);
    it.stop(2);
    it.stop(1);
    assert_eq!(
        (it.rounds_with_heartbeats().state, it.replicas(0)),
        (MoveState::Blocked, vec![1, 2])
    );
}

#[test]
fn the_last_replica_of_a_rack_is_awaited_until_its_broker_is_given_up() {
    let mut it = Operation::in_racks(&["a", "a", "b"], &[&[1, 2, 3]]).factor(2);
    it.stop(3);
    assert_eq!(
        it.rounds_with_heartbeats().reasons,
        ["a-0 waits until its replica on broker 3 is in sync"]
    );
    it.cluster.advance_ms(600_000);
    assert_eq!((it.rounds_with_heartbeats().state, it.replicas(0)), (MoveState::Idle, vec![1, 2]));
}

#[test]
fn a_rack_whose_broker_is_down_is_not_replaced_without_permission() {
    let mut it = Operation::in_racks(&["a", "a", "b"], &[&[1]]).factor(2);
    it.stop(3);
    let report = it.complete();
    assert_eq!((report.state, it.replicas(0)), (MoveState::Blocked, vec![1]));
    assert!(
        report.reasons[0].contains("a rack that they lack are down, cordoned or full (3)"),
        "{report:?}"
    );
    it.ask(to_factor(2, true), None);
    assert_eq!((it.complete().state, it.replicas(0)), (MoveState::Idle, vec![1, 2]));
}

#[test]
fn min_insync_replicas_limits_both_directions() {
    let it = Operation::in_racks(&["a"; 3], &[&[1, 2, 3]]).min_isr("2");
    assert!(it.refusal(to_factor(1, false)).contains("has min.insync.replicas=2"));
    let mut it = it.factor(2);
    let (planned_before, _) = it.next_round();
    let mut it = it.min_isr("3");
    (1..=3).for_each(|id| it.cluster.receive_heartbeat(id));
    it.decide(&planned_before);
    assert_eq!((it.complete().state, it.replicas(0).len()), (MoveState::Blocked, 3));

    let mut it = Operation::in_racks(&["a"; 3], &[&[1]]).min_isr("2").factor(3);
    assert!(it.complete().reasons[0].contains("Set min.insync.replicas=1 for the topic"));
    assert_eq!(it.min_isr("1").complete().state, MoveState::Idle);
}

#[test]
fn a_topic_policy_refuses_a_factor_that_is_further_from_its_range() {
    let it = Operation::in_racks(&["a"; 4], &[&[1, 2]]);
    let it = it.with(|it| {
        it.config(ConfigResource::cluster(), "yakt.policy.all.replication.factor", "4..")
    });
    assert!(
        it.refusal(to_factor(1, false)).contains("replication.factor of a"),
        "{}",
        it.refusal(to_factor(1, false))
    );
    assert!(it.refusal(to_factor(5, false)).contains("registered brokers, which is 4"));
    assert!(it.refusal(to_factor(-1, false)).contains("at least 1"));
    assert_eq!(it.factor(3).complete().state, MoveState::Idle);
}

#[test]
fn a_cancellation_and_a_dead_destination_give_up_only_copies_that_are_not_in_sync() {
    let mut it = Operation::in_racks(&["a"; 3], &[&[1], &[1]]).factor(3);
    it.round();
    let mut it = it.with(|it| it.partition("a", 1, &[1, 3], 1, &[]));
    it.ask(MovesAction::CancelReplicationFactor(Vec::new()), None);
    let report = it.rounds_with_heartbeats();
    assert_eq!((it.replicas(0), it.replicas(1), it.configs()), (vec![1], vec![1, 3], vec![]));
    assert!(report.last.unwrap().is_cancelled);

    let mut it = Operation::in_racks(&["a"; 3], &[&[1]]).factor(2);
    it.round();
    it.stop(2);
    assert_eq!(it.complete().state, MoveState::Waiting);
    it.cluster.advance_ms(600_000);
    assert_eq!((it.complete().state, it.replicas(0)), (MoveState::Idle, vec![1, 3]));
}

#[test]
fn a_new_partition_is_included_and_a_new_topic_of_the_same_name_is_not() {
    let partition = |topic_id, partition_id, replicas: &[i32]| PartitionRecord {
        topic_id,
        partition_id,
        replicas: ids(replicas),
        isr: ids(replicas),
        leader: BrokerId(1),
        ..PartitionRecord::default()
    };
    let mut it = Operation::in_racks(&["a"; 2], &[&[1]]).factor(2);
    it.round();
    it.catch_up();
    let (last_round, _) = it.next_round();
    it.cluster.write([partition(topic_id("a"), 1, &[1])]);
    it.decide(&last_round);
    assert_eq!((it.complete().state, it.replicas(1)), (MoveState::Idle, vec![1, 2]));

    let (mut it, new_id) = (it.factor(1), Uuid::from_u128(4_242));
    it.cluster.write([RemoveTopicRecord { topic_id: topic_id("a") }]);
    it.cluster.write([TopicRecord { name: "a".to_owned(), topic_id: new_id }]);
    it.cluster.write([partition(new_id, 0, &[1, 2])]);
    assert_eq!(it.complete().state, MoveState::Idle);
    assert_eq!(it.cluster.image.partition(new_id, 0).unwrap().replica_count(), 2);
}

#[test]
fn a_lower_factor_ends_the_obstacle_of_a_decommission_and_a_rebalance_waits_for_both() {
    let mut it = Operation::in_racks(&["a"; 3], &[&[1, 2, 3][..]; 4]).decommission(&[1]);
    it.ask(MovesAction::Rebalance(Vec::new()), None);
    assert_eq!(it.complete().state, MoveState::Blocked);
    let mut it = it.factor(2);
    assert_eq!(it.complete().state, MoveState::Empty);
    assert_eq!([1, 2, 3].map(|id| it.cluster.image.leader_count(BrokerId(id))), [0, 2, 2]);
}

#[test]
fn another_tool_that_sets_another_factor_pauses_the_change() {
    let mut it = Operation::in_racks(&["a"; 3], &[&[1, 2]]).factor(1);
    it.reassign(0, Some(&[1, 2, 3]));
    assert_eq!((it.complete().state, it.replicas(0)), (MoveState::Paused, vec![1, 2, 3]));
}

#[test]
fn neither_a_restore_nor_kafkas_controllers_get_the_request() {
    let mut it = Operation::in_racks(&["a"; 2], &[&[1]]).factor(2);
    it.round();
    let restored = ConfigsWithoutMoves::of(&it.cluster.image).get(&ConfigResource::cluster());
    assert_eq!(restored.into_keys().collect::<Vec<_>>(), [MIN_INSYNC_REPLICAS]);
    it.cluster.write(removal_records(&it.cluster.image));
    assert_eq!((it.moving(), it.configs()), (1, vec![]));
}

#[test]
fn an_internal_topic_does_not_grow_by_itself_after_a_request() {
    let name = "__consumer_offsets";
    let cluster = TestCluster::new().brokers(2).topic(name, &[&[1, 2]]);
    let mut it = Operation::of(cluster.config(ConfigResource::topic(name), FOLLOWERS, ""));
    let topics = vec![name.to_owned()];
    it.ask(
        MovesAction::ChangeReplicationFactor {
            topics,
            factor: 1,
            allows_fewer_racks: false,
            is_forced: false,
        },
        None,
    );
    assert_eq!((it.complete().state, it.configs()), (MoveState::Idle, vec![]));
}
