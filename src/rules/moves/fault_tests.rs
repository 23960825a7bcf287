//! Operations during which brokers restart, fail or change their racks, and the active controller changes.

use kafka_protocol::messages::BrokerRegistrationRequest;
use kafka_protocol::messages::broker_registration_request::Feature;

use super::intent::{MoveIntent, stored_epochs};
use super::report::MoveState;
use super::scheduler::MoveScheduler;
use super::tests::Operation;
use crate::api::WriteRequest;
use crate::api::yakt_only::MovesAction;
use crate::ids::{BrokerId, ConfigResource, Uuid};
use crate::records::ConfigRecord;
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::test_cluster::{CLUSTER_ID, TestCluster, all_features, numbers, topic_id};
use crate::rules::{BrokerChangePlan, Decision, broker_changes, new_partitions};

/// `yakt.moves.broker.timeout.ms`.
const TIMEOUT_MS: i64 = 600_000;

impl Operation {
    /// A new process of a stopped broker registers with a new disk, and is unfenced.
    fn start(&mut self, broker: i32, rack: Option<&'static str>) {
        let new_id = Uuid::from_u128(50_000 + self.cluster.image.end_offset() as u128);
        let features = all_features().into_iter().map(|it| {
            Feature::default()
                .with_name(it.name.into())
                .with_min_supported_version(it.min_supported_version)
                .with_max_supported_version(it.max_supported_version)
        });
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(broker))
            .with_cluster_id(CLUSTER_ID.into())
            .with_incarnation_id(new_id)
            .with_log_dirs(vec![new_id])
            .with_features(features.collect())
            .with_rack(rack.map(Into::into));
        let decision = request.decide(&self.cluster.ctx(4)).unwrap();
        self.cluster.apply(decision);
        self.change_broker(broker, BrokerChangePlan::unfence);
    }

    fn change_broker(
        &mut self,
        broker: i32,
        plan: fn(&crate::image::BrokerRegistration) -> BrokerChangePlan,
    ) {
        let ctx = self.cluster.ctx(0);
        let plan = plan(ctx.image.broker(BrokerId(broker)).unwrap());
        let decision = broker_changes::add_plan(Decision::answer(()), &ctx, plan);
        self.cluster.apply(decision);
    }

    /// What an older release writes when it unregisters the only decommissioned broker, or cancels its decommission.
    fn delete_intent_as_older_release(&mut self) {
        let name = "yakt.decommission".to_owned();
        let resource_name = String::new();
        self.cluster.write([ConfigRecord { resource_type: 4, resource_name, name, value: None }]);
    }

    /// The number of brokers on which new partitions are placed.
    fn placeable(&self) -> usize {
        new_partitions::racks(&self.cluster.ctx(0)).unfenced()
    }

    fn held(&self, broker: i32) -> usize {
        self.cluster.image.replica_count(BrokerId(broker))
    }

    fn is_registered(&self, broker: i32) -> bool {
        self.cluster.image.broker(BrokerId(broker)).is_some()
    }

    fn with_min_isr(self, value: &str) -> Self {
        self.with(|it| it.config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, value))
    }
}

fn in_racks(racks: &[&str], replicas: &[i32]) -> Operation {
    Operation::of(TestCluster::new().racks(racks).topic("a", &[replicas]))
}

/// Broker 1 was emptied, has stopped, and is unregistered.
fn unregistered() -> Operation {
    let mut it = Operation::emptying(4);
    it.finish();
    it.stop(1);
    assert_eq!((it.finish().state, it.is_registered(1)), (MoveState::Idle, false));
    it
}

#[test]
fn an_empty_broker_that_restarts_gets_nothing_while_another_one_is_emptied() {
    let cluster = TestCluster::new().brokers(4).topic("a", &[&[3][..]; 30]);
    let mut it = Operation::of(cluster).decommission(&[3, 4]);
    it.round();
    it.stop(4);
    it.round();
    assert!(!it.is_registered(4));
    it.cluster.advance_ms(10 * TIMEOUT_MS);
    it.round();
    it.scheduler = MoveScheduler::default();
    it.start(4, None);
    assert_eq!(it.placeable(), 2, "already before the next round");
    let report = it.finish();
    assert_eq!((report.state, it.held(3), it.held(4)), (MoveState::Empty, 0, 0));
    assert_eq!(report.brokers[3].decommission, Some(MoveState::Empty));
}

#[test]
fn an_unregistered_broker_that_returns_gets_nothing_until_the_cancellation() {
    let mut it = unregistered();
    assert!(it.round().notes[0].contains("stay decommissioned if they start again: 1."));
    it.ask(MovesAction::Rebalance(Vec::new()), None);
    it.ask(MovesAction::CancelRebalance, None);
    for _ in 0..2 {
        it.start(1, None);
        it.ask(MovesAction::Rebalance(Vec::new()), None);
        it.finish();
        it.cluster.advance_ms(10 * TIMEOUT_MS);
        assert_eq!((it.finish().state, it.held(1), it.placeable()), (MoveState::Empty, 0, 3));
        it.stop(1);
        it.finish();
    }
    it.start(1, None);
    assert_eq!(it.placeable(), 3);
    it.ask(MovesAction::CancelDecommission(vec![1]), None);
    assert_eq!((it.placeable(), it.finish().state), (4, MoveState::Idle));
}

#[test]
fn a_broker_that_an_operator_unregisters_stays_decommissioned() {
    let mut it = Operation::emptying(1);
    it.finish();
    it.change_broker(1, BrokerChangePlan::unregister);
    assert_eq!(it.finish().state, MoveState::Idle);
    it.start(1, None);
    assert_eq!((it.placeable(), it.finish().state), (3, MoveState::Empty));
}

#[test]
fn the_id_is_free_after_the_timeout_under_one_leader_or_after_a_cancellation() {
    let mut it = unregistered();
    it.cluster.advance_ms(TIMEOUT_MS);
    it.scheduler = MoveScheduler::default();
    it.finish();
    assert_eq!(stored_epochs(&it.cluster.image), "1:-1", "there may have been no leader");
    it.cluster.advance_ms(TIMEOUT_MS);
    assert!(it.finish().notes.is_empty());
    it.start(1, None);
    assert_eq!((it.placeable(), it.finish().state), (4, MoveState::Idle));

    let mut it = unregistered();
    it.ask(MovesAction::CancelDecommission(vec![1]), None);
    it.start(1, None);
    assert_eq!((it.placeable(), it.finish().state), (4, MoveState::Idle));
}

#[test]
fn a_decommission_outlasts_an_older_release_that_unregisters_the_broker() {
    let returned = || {
        let cluster = TestCluster::new().brokers(3);
        let mut it = Operation::of(cluster).decommission(&[1]);
        it.change_broker(1, BrokerChangePlan::unregister);
        it.delete_intent_as_older_release();
        it.start(1, None);
        it
    };
    assert_eq!((returned().placeable(), returned().finish().state), (2, MoveState::Empty));

    let mut it = returned().with(|cluster| cluster.topic("a", &[&[2, 1]]));
    let report = it.finish();
    assert_eq!((report.state, it.held(1)), (MoveState::Paused, 1));
    assert!(report.reasons[0].contains("broker 1 was decommissioned, has registered again"));
    it.ask(MovesAction::Resume, None);
    assert_eq!((it.finish().state, it.held(1)), (MoveState::Empty, 0));
}

#[test]
fn a_cancellation_by_an_older_release_holds_after_a_restart() {
    let mut it = Operation::emptying(1);
    it.delete_intent_as_older_release();
    assert_eq!((it.finish().state, stored_epochs(&it.cluster.image)), (MoveState::Idle, ""));
    it.stop(1);
    it.start(1, None);
    assert_eq!(MoveIntent::of(&it.cluster.image), MoveIntent::default());
}

#[test]
fn a_report_says_empty_only_while_the_broker_has_no_replica() {
    let mut it = Operation::emptying(1);
    let report = it.finish();
    assert_eq!((report.state, report.corrected_for(&it.cluster.image)), (MoveState::Empty, None));
    let mut it = it.with(|cluster| cluster.topic("manual", &[&[1]]));
    let corrected = report.corrected_for(&it.cluster.image).unwrap();
    let row = &corrected.brokers[0];
    assert_eq!(
        (corrected.state, row.decommission, row.replicas),
        (MoveState::Waiting, Some(MoveState::Waiting), 1)
    );
    it.stop(1);
    assert_eq!((it.finish().state, it.is_registered(1)), (MoveState::Blocked, true));
    it.ask(MovesAction::CancelDecommission(vec![1]), None);
    assert_eq!(report.corrected_for(&it.cluster.image).unwrap().state, MoveState::Idle);
}

#[test]
fn two_replicas_in_each_of_two_racks_stay_so() {
    let mut it = in_racks(&["a", "a", "b", "b", "b"], &[1, 2, 3, 4]).decommission(&[1]);
    let report = it.finish();
    assert_eq!((report.state, it.replicas(0)), (MoveState::Blocked, vec![1, 2, 3, 4]));
    assert!(report.reasons[0].contains("outside rack a, the failure of one rack would take more"));
    let (brokers, to) = (vec![1], None);
    it.ask(
        MovesAction::Decommission { brokers, to, allows_fewer_racks: true, is_forced: false },
        None,
    );
    assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Empty, vec![5, 2, 3, 4]));
}

#[test]
fn a_plan_waits_for_the_only_destination_in_the_right_rack() {
    let mut it = in_racks(&["a", "a", "b", "b", "b", "a"], &[1, 2, 3, 4]);
    it.stop(6);
    let mut it = it.decommission(&[1]);
    it.cluster.advance_ms(TIMEOUT_MS);
    assert!(it.finish().reasons[0].contains("Start broker 6 of that rack"));
    it.start(6, Some("a"));
    assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Empty, vec![6, 2, 3, 4]));
}

#[test]
fn a_dead_destination_is_not_replaced_from_another_rack() {
    let mut it = in_racks(&["a", "a", "b", "b", "b", "a"], &[1, 2, 3, 4]).decommission(&[1]);
    it.round();
    it.stop(6);
    it.cluster.advance_ms(TIMEOUT_MS);
    assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Blocked, vec![1, 2, 3, 4]));
}

#[test]
fn the_replicas_that_are_up_do_not_end_in_one_rack() {
    let mut it = in_racks(&["a", "a", "b", "b"], &[1, 2, 3]).decommission(&[1]);
    let (planned_before, _) = it.next_round();
    it.stop(2);
    it.decide(&planned_before);
    let report = it.finish();
    assert_eq!((report.state, it.replicas(0)), (MoveState::Blocked, vec![1, 2, 3]));
    assert!(report.reasons[0].contains("Start the brokers that are down (2)"), "{report:?}");
    it.change_broker(2, BrokerChangePlan::unfence);
    assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Empty, vec![4, 2, 3]));
}

#[test]
fn an_unregistered_broker_may_have_been_the_only_one_of_its_rack() {
    let mut it = in_racks(&["c", "a", "b", "a"], &[1, 2, 3]);
    it.change_broker(1, BrokerChangePlan::unregister);
    let mut it = it.decommission(&[1]);
    assert!(it.finish().reasons[0].contains("the rack of the broker is unknown"));
    it.start(5, Some("c"));
    assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Idle, vec![5, 2, 3]));
}

#[test]
fn a_destination_that_restarts_in_another_rack_gets_no_replica() {
    for (rack, has_begun) in [(Some("b"), false), (Some("b"), true), (None, false), (None, true)] {
        let mut it = in_racks(&["a", "b", "a"], &[1, 2]).decommission(&[1]);
        let (round, _) = it.next_round();
        if has_begun {
            it.decide(&round);
        }
        it.stop(3);
        it.start(3, rack);
        it.decide(&round);
        assert_eq!(it.moving(), usize::from(has_begun));
        assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Blocked, vec![1, 2]));
    }
}

#[test]
fn a_rebalance_gives_nothing_to_a_broker_without_a_rack() {
    let cluster = TestCluster::new().racks(&["a", "b", "c"]).topic("a", &[&[1, 2, 3][..]; 8]);
    let mut it = Operation::of(cluster);
    it.start(4, None);
    it.ask(MovesAction::Rebalance(Vec::new()), None);
    assert!(it.round().notes.iter().any(|it| it.ends_with("brokers that have one: 4")));
    assert_eq!((it.finish().state, it.held(4)), (MoveState::Idle, 0));
}

#[test]
fn a_move_that_is_half_given_up_keeps_the_old_replica_of_the_same_rack() {
    for (dead, expected) in [(4, [1, 5, 3]), (5, [4, 2, 3])] {
        let mut it = in_racks(&["a", "b", "c", "a", "b"], &[1, 2, 3]).decommission(&[1, 2]);
        it.round();
        assert_eq!(it.replicas(0), [4, 5, 3, 1, 2]);
        it.stop(dead);
        it.cluster.advance_ms(TIMEOUT_MS);
        assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Blocked, expected.to_vec()));
    }
}

#[test]
fn a_move_that_is_half_given_up_waits_for_a_restart_and_keeps_the_replicas_in_sync() {
    for (returns, expected) in [(true, [1, 5, 3]), (false, [2, 5, 3])] {
        let mut it = in_racks(&["a", "b", "c", "a", "b"], &[1, 2, 3]).decommission(&[1, 2]);
        it.round();
        it.stop(4);
        it.cluster.advance_ms(TIMEOUT_MS);
        it.stop(1);
        assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Waiting, vec![4, 5, 3, 1, 2]));
        match returns {
            true => it.change_broker(1, BrokerChangePlan::unfence),
            false => it.cluster.advance_ms(TIMEOUT_MS),
        }
        it.finish();
        assert_eq!(it.replicas(0), expected);
    }
}

#[test]
fn a_copy_is_not_given_up_while_it_may_be_all_that_is_left() {
    // Without ELR the last replica stays in the ISR, so the reassignment could end without a leader.
    let cluster = TestCluster::new().feature("eligible.leader.replicas.version", 0);
    let mut it = Operation::of(cluster.brokers(2).topic("a", &[&[1]])).decommission(&[1]);
    it.round();
    it.stop(2);
    it.stop(1);
    it.cluster.advance_ms(TIMEOUT_MS);
    assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Blocked, vec![2, 1]));
    it.ask(MovesAction::CancelDecommission(vec![1]), None);
    assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Blocked, vec![2, 1]));
    it.change_broker(1, BrokerChangePlan::unfence);
    assert_eq!((it.finish().state, it.replicas(0)), (MoveState::Idle, vec![1]));
}

#[test]
fn a_new_replica_in_the_elr_is_not_given_up() {
    let cluster = TestCluster::new().brokers(4).topic("a", &[&[1, 2]]);
    let mut it = Operation::of(cluster).with_min_isr("2").decommission(&[1, 2]);
    it.round();
    let mut it = it.with(|cluster| cluster.partition("a", 0, &[1, 3], 1, &[]));
    it.stop(2);
    it.stop(3);
    it.stop(4);
    it.cluster.advance_ms(TIMEOUT_MS);
    it.finish();
    // The disk of the leader is lost.
    it.stop(1);
    it.start(1, None);
    it.change_broker(3, BrokerChangePlan::unfence);
    let partition = it.cluster.image.partition(topic_id("a"), 0).unwrap().to_owned();
    assert_eq!((numbers(&partition.isr), partition.recovering), (vec![3], false), "{partition:?}");
}
