//! Operations during which brokers restart, fail or change their racks, and the active controller changes.

use kafka_protocol::messages::BrokerRegistrationRequest;
use kafka_protocol::messages::broker_registration_request::Feature;

use super::report::MoveState;
use super::scheduler::MoveScheduler;
use super::tests::Operation;
use crate::api::WriteRequest;
use crate::api::yakt_only::MovesAction;
use crate::base::ids::{BrokerId, ConfigResource, Uuid};
use crate::rules::brokers::broker_changes;
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::stored_state::StoredState;
use crate::rules::stored_state::move_intent::{MoveIntent, stored_epochs};
use crate::rules::test_cluster::{CLUSTER_ID, TestCluster, all_features, raw_ids, topic_id};
use crate::rules::topics::new_partitions;
use crate::rules::{BrokerChangePlan, Decision};

/// `yakt.moves.broker.timeout.ms`.
const TIMEOUT_MS: i64 = 600_000;

impl Operation {
    /// A new process of a stopped broker registers with a new disk, and is unfenced.
    fn start_broker(&mut self, broker: i32, rack: Option<&'static str>) {
        let new_id = Uuid::from_u128(50_000 + self.cluster.image.end_offset() as u128);
        let features = all_features().into_iter().map(|feature| {
            Feature::default()
                .with_name(feature.name.into())
                .with_min_supported_version(feature.min_supported_version)
                .with_max_supported_version(feature.max_supported_version)
        });
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(broker))
            .with_cluster_id(CLUSTER_ID.into())
            .with_incarnation_id(new_id)
            .with_log_dirs(vec![new_id])
            .with_features(features.collect())
            .with_rack(rack.map(Into::into));
        let decision = request.decide(&self.cluster.decision_context(4)).unwrap();
        self.cluster.apply_decision(decision);
        self.change_broker(broker, BrokerChangePlan::unfence);
    }

    fn change_broker(
        &mut self,
        broker: i32,
        plan: fn(&crate::image::BrokerRegistration) -> BrokerChangePlan,
    ) {
        let ctx = self.cluster.decision_context(0);
        let plan = plan(ctx.image.broker(BrokerId(broker)).unwrap());
        let decision = broker_changes::add_plan(Decision::answer(()), &ctx, plan);
        self.cluster.apply_decision(decision);
    }

    /// What the log of an older release has when it unregisters the only decommissioned broker, or cancels its decommission.
    fn delete_intent_as_older_release(&mut self) {
        let record = StoredState::of(&self.cluster.image).change("yakt.decommission", None);
        self.cluster.write_records(record);
    }

    /// The number of brokers on which new partitions are placed.
    fn usable_broker_count(&self) -> usize {
        new_partitions::racks(&self.cluster.decision_context(0)).unfenced()
    }

    fn replica_count(&self, broker: i32) -> usize {
        self.cluster.image.replica_count(BrokerId(broker))
    }

    fn is_registered(&self, broker: i32) -> bool {
        self.cluster.image.broker(BrokerId(broker)).is_some()
    }

    fn with_min_isr(self, value: &str) -> Self {
        self.edit_cluster(|cluster| {
            cluster.with_config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, value)
        })
    }
}

fn operation_with_racks(racks: &[&str], replicas: &[i32]) -> Operation {
    Operation::new(TestCluster::new().with_racks(racks).with_topic("a", &[replicas]))
}

/// Broker 1 was emptied, has stopped, and is unregistered.
fn operation_after_unregistration() -> Operation {
    let mut op = Operation::start_decommission(4);
    op.run_until_done();
    op.stop_broker(1);
    assert_eq!((op.run_until_done().state, op.is_registered(1)), (MoveState::Idle, false));
    op
}

#[test]
fn restarted_empty_broker_gets_no_replicas() {
    let cluster = TestCluster::new().with_brokers(4).with_topic("a", &[&[3][..]; 30]);
    let mut op = Operation::new(cluster).decommission(&[3, 4]);
    op.run_round();
    op.stop_broker(4);
    op.run_round();
    assert!(!op.is_registered(4));
    op.cluster.advance_clocks(10 * TIMEOUT_MS);
    op.run_round();
    op.scheduler = MoveScheduler::default();
    op.start_broker(4, None);
    assert_eq!(op.usable_broker_count(), 2, "already before the next round");
    let report = op.run_until_done();
    assert_eq!((report.state, op.replica_count(3), op.replica_count(4)), (MoveState::Empty, 0, 0));
    assert_eq!(report.brokers[3].decommission, Some(MoveState::Empty));
}

#[test]
fn reregistered_broker_stays_decommissioned_until_cancelled() {
    let mut op = operation_after_unregistration();
    assert!(op.run_round().notes[0].contains("stay decommissioned if they start again: 1."));
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    op.send_request(MovesAction::CancelRebalance, None);
    for _ in 0..2 {
        op.start_broker(1, None);
        op.send_request(MovesAction::Rebalance(Vec::new()), None);
        op.run_until_done();
        op.cluster.advance_clocks(10 * TIMEOUT_MS);
        assert_eq!(
            (op.run_until_done().state, op.replica_count(1), op.usable_broker_count()),
            (MoveState::Empty, 0, 3)
        );
        op.stop_broker(1);
        op.run_until_done();
    }
    op.start_broker(1, None);
    assert_eq!(op.usable_broker_count(), 3);
    op.send_request(MovesAction::CancelDecommission(vec![1]), None);
    assert_eq!((op.usable_broker_count(), op.run_until_done().state), (4, MoveState::Idle));
}

#[test]
fn manually_unregistered_broker_stays_decommissioned() {
    let mut op = Operation::start_decommission(1);
    op.run_until_done();
    op.change_broker(1, BrokerChangePlan::unregister);
    assert_eq!(op.run_until_done().state, MoveState::Idle);
    op.start_broker(1, None);
    assert_eq!((op.usable_broker_count(), op.run_until_done().state), (3, MoveState::Empty));
}

#[test]
fn broker_id_is_freed_by_timeout_or_cancellation() {
    let mut op = operation_after_unregistration();
    op.cluster.advance_clocks(TIMEOUT_MS);
    op.scheduler = MoveScheduler::default();
    op.run_until_done();
    assert_eq!(stored_epochs(&op.cluster.image), "1:-1", "there may have been no leader");
    op.cluster.advance_clocks(TIMEOUT_MS);
    assert!(op.run_until_done().notes.is_empty());
    op.start_broker(1, None);
    assert_eq!((op.usable_broker_count(), op.run_until_done().state), (4, MoveState::Idle));

    let mut op = operation_after_unregistration();
    op.send_request(MovesAction::CancelDecommission(vec![1]), None);
    op.start_broker(1, None);
    assert_eq!((op.usable_broker_count(), op.run_until_done().state), (4, MoveState::Idle));
}

#[test]
fn decommission_survives_unregistration_by_older_release() {
    let restarted_operation = || {
        let cluster = TestCluster::new().with_brokers(3);
        let mut op = Operation::new(cluster).decommission(&[1]);
        op.change_broker(1, BrokerChangePlan::unregister);
        op.delete_intent_as_older_release();
        op.start_broker(1, None);
        op
    };
    assert_eq!(
        (restarted_operation().usable_broker_count(), restarted_operation().run_until_done().state),
        (2, MoveState::Empty)
    );

    let mut op = restarted_operation().edit_cluster(|cluster| cluster.with_topic("a", &[&[2, 1]]));
    let report = op.run_until_done();
    assert_eq!((report.state, op.replica_count(1)), (MoveState::Paused, 1));
    assert!(report.reasons[0].contains("broker 1 was decommissioned, has registered again"));
    op.send_request(MovesAction::Resume, None);
    assert_eq!((op.run_until_done().state, op.replica_count(1)), (MoveState::Empty, 0));
}

#[test]
fn cancellation_by_older_release_survives_restart() {
    let mut op = Operation::start_decommission(1);
    op.delete_intent_as_older_release();
    assert_eq!(
        (op.run_until_done().state, stored_epochs(&op.cluster.image)),
        (MoveState::Idle, "")
    );
    op.stop_broker(1);
    op.start_broker(1, None);
    assert_eq!(MoveIntent::of(&op.cluster.image), MoveIntent::default());
}

#[test]
fn decommission_reports_broker_empty_only_without_replicas() {
    let mut op = Operation::start_decommission(1);
    let report = op.run_until_done();
    assert_eq!(
        (report.state, report.corrected_report(&op.cluster.image)),
        (MoveState::Empty, None)
    );
    let mut op = op.edit_cluster(|cluster| cluster.with_topic("manual", &[&[1]]));
    let corrected_report = report.corrected_report(&op.cluster.image).unwrap();
    let row = &corrected_report.brokers[0];
    assert_eq!(
        (corrected_report.state, row.decommission, row.replicas),
        (MoveState::Waiting, Some(MoveState::Waiting), 1)
    );
    op.stop_broker(1);
    assert_eq!((op.run_until_done().state, op.is_registered(1)), (MoveState::Blocked, true));
    op.send_request(MovesAction::CancelDecommission(vec![1]), None);
    assert_eq!(report.corrected_report(&op.cluster.image).unwrap().state, MoveState::Idle);
}

#[test]
fn decommission_keeps_two_replicas_per_rack() {
    let mut op = operation_with_racks(&["a", "a", "b", "b", "b"], &[1, 2, 3, 4]).decommission(&[1]);
    let report = op.run_until_done();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Blocked, vec![1, 2, 3, 4]));
    assert!(report.reasons[0].contains("outside rack a, the failure of one rack would take more"));
    let (brokers, to) = (vec![1], None);
    op.send_request(
        MovesAction::Decommission { brokers, to, allows_fewer_racks: true, is_forced: false },
        None,
    );
    assert_eq!((op.run_until_done().state, op.replicas(0)), (MoveState::Empty, vec![5, 2, 3, 4]));
}

#[test]
fn decommission_waits_for_stopped_broker_in_same_rack() {
    let mut op = operation_with_racks(&["a", "a", "b", "b", "b", "a"], &[1, 2, 3, 4]);
    op.stop_broker(6);
    let mut op = op.decommission(&[1]);
    op.cluster.advance_clocks(TIMEOUT_MS);
    assert!(op.run_until_done().reasons[0].contains("Start broker 6 of that rack"));
    op.start_broker(6, Some("a"));
    assert_eq!((op.run_until_done().state, op.replicas(0)), (MoveState::Empty, vec![6, 2, 3, 4]));
}

#[test]
fn dead_destination_is_not_replaced_across_racks() {
    let mut op =
        operation_with_racks(&["a", "a", "b", "b", "b", "a"], &[1, 2, 3, 4]).decommission(&[1]);
    op.run_round();
    op.stop_broker(6);
    op.cluster.advance_clocks(TIMEOUT_MS);
    assert_eq!((op.run_until_done().state, op.replicas(0)), (MoveState::Blocked, vec![1, 2, 3, 4]));
}

#[test]
fn move_keeps_online_replicas_across_racks() {
    let mut op = operation_with_racks(&["a", "a", "b", "b"], &[1, 2, 3]).decommission(&[1]);
    let (stale_round, _) = op.next_round();
    op.stop_broker(2);
    op.decide(&stale_round);
    let report = op.run_until_done();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Blocked, vec![1, 2, 3]));
    assert!(report.reasons[0].contains("Start the brokers that are down (2)"), "{report:?}");
    op.change_broker(2, BrokerChangePlan::unfence);
    assert_eq!((op.run_until_done().state, op.replicas(0)), (MoveState::Empty, vec![4, 2, 3]));
}

#[test]
fn unknown_rack_of_unregistered_broker_blocks_move() {
    let mut op = operation_with_racks(&["c", "a", "b", "a"], &[1, 2, 3]);
    op.change_broker(1, BrokerChangePlan::unregister);
    let mut op = op.decommission(&[1]);
    assert!(op.run_until_done().reasons[0].contains("the rack of the broker is unknown"));
    op.start_broker(5, Some("c"));
    assert_eq!((op.run_until_done().state, op.replicas(0)), (MoveState::Idle, vec![5, 2, 3]));
}

#[test]
fn destination_restarted_in_other_rack_gets_no_replica() {
    for (rack, has_begun) in [(Some("b"), false), (Some("b"), true), (None, false), (None, true)] {
        let mut op = operation_with_racks(&["a", "b", "a"], &[1, 2]).decommission(&[1]);
        let (round, _) = op.next_round();
        if has_begun {
            op.decide(&round);
        }
        op.stop_broker(3);
        op.start_broker(3, rack);
        op.decide(&round);
        assert_eq!(op.moving_count(), usize::from(has_begun));
        assert_eq!((op.run_until_done().state, op.replicas(0)), (MoveState::Blocked, vec![1, 2]));
    }
}

#[test]
fn rebalance_skips_broker_without_rack() {
    let cluster =
        TestCluster::new().with_racks(&["a", "b", "c"]).with_topic("a", &[&[1, 2, 3][..]; 8]);
    let mut op = Operation::new(cluster);
    op.start_broker(4, None);
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    assert!(op.run_round().notes.iter().any(|note| note.ends_with("brokers that have one: 4")));
    assert_eq!((op.run_until_done().state, op.replica_count(4)), (MoveState::Idle, 0));
}

#[test]
fn partly_abandoned_move_keeps_same_rack_replica() {
    for (dead_broker, expected) in [(4, [1, 5, 3]), (5, [4, 2, 3])] {
        let mut op =
            operation_with_racks(&["a", "b", "c", "a", "b"], &[1, 2, 3]).decommission(&[1, 2]);
        op.run_round();
        assert_eq!(op.replicas(0), [4, 5, 3, 1, 2]);
        op.stop_broker(dead_broker);
        op.cluster.advance_clocks(TIMEOUT_MS);
        assert_eq!(
            (op.run_until_done().state, op.replicas(0)),
            (MoveState::Blocked, expected.to_vec())
        );
    }
}

#[test]
fn partly_abandoned_move_waits_for_restarting_replica() {
    for (restarts, expected) in [(true, [1, 5, 3]), (false, [2, 5, 3])] {
        let mut op =
            operation_with_racks(&["a", "b", "c", "a", "b"], &[1, 2, 3]).decommission(&[1, 2]);
        op.run_round();
        op.stop_broker(4);
        op.cluster.advance_clocks(TIMEOUT_MS);
        op.stop_broker(1);
        assert_eq!(
            (op.run_until_done().state, op.replicas(0)),
            (MoveState::Waiting, vec![4, 5, 3, 1, 2])
        );
        match restarts {
            true => op.change_broker(1, BrokerChangePlan::unfence),
            false => op.cluster.advance_clocks(TIMEOUT_MS),
        }
        op.run_until_done();
        assert_eq!(op.replicas(0), expected);
    }
}

#[test]
fn reassignment_of_leaderless_partition_is_not_cancelled() {
    // Without ELR the last replica stays in the ISR, so the reassignment could end without a leader.
    let cluster = TestCluster::new().with_feature("eligible.leader.replicas.version", 0);
    let mut op =
        Operation::new(cluster.with_brokers(2).with_topic("a", &[&[1]])).decommission(&[1]);
    op.run_round();
    op.stop_broker(2);
    op.stop_broker(1);
    op.cluster.advance_clocks(TIMEOUT_MS);
    assert_eq!((op.run_until_done().state, op.replicas(0)), (MoveState::Blocked, vec![2, 1]));
    op.send_request(MovesAction::CancelDecommission(vec![1]), None);
    assert_eq!((op.run_until_done().state, op.replicas(0)), (MoveState::Blocked, vec![2, 1]));
    op.change_broker(1, BrokerChangePlan::unfence);
    assert_eq!((op.run_until_done().state, op.replicas(0)), (MoveState::Idle, vec![1]));
}

#[test]
fn new_replica_in_elr_is_not_abandoned() {
    let cluster = TestCluster::new().with_brokers(4).with_topic("a", &[&[1, 2]]);
    let mut op = Operation::new(cluster).with_min_isr("2").decommission(&[1, 2]);
    op.run_round();
    let mut fixture =
        op.edit_cluster(|cluster| cluster.with_partition_state("a", 0, &[1, 3], 1, &[]));
    fixture.stop_broker(2);
    fixture.stop_broker(3);
    fixture.stop_broker(4);
    fixture.cluster.advance_clocks(TIMEOUT_MS);
    fixture.run_until_done();
    // The disk of the leader is lost.
    fixture.stop_broker(1);
    fixture.start_broker(1, None);
    fixture.change_broker(3, BrokerChangePlan::unfence);
    let partition = fixture.cluster.image.partition(topic_id("a"), 0).unwrap().to_owned();
    assert_eq!((raw_ids(&partition.isr), partition.recovering), (vec![3], false), "{partition:?}");
}
