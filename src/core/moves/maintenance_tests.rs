//! Moves beside approved stops, and beside brokers that cannot be counted on.

use super::report::MoveState;
use super::tests::Operation;
use crate::api::yakt_only::{MaintenanceAction, MaintenanceRequest, MovesAction};
use crate::base::ids::{BrokerId, ConfigResource, Uuid};
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::maintenance::broker_reliability::{BrokerDoubts, RequestMark, broker_doubts};
use crate::rules::policy::protection_key;
use crate::rules::stored_state::StoredState;
use crate::rules::test_cluster::TestCluster;

fn request(broker: i32, action: MaintenanceAction) -> MaintenanceRequest {
    MaintenanceRequest { is_strict: false, ..MaintenanceRequest::new(vec![broker], action) }
}

impl Operation {
    fn maintain(mut self, broker: i32, action: MaintenanceAction) -> Self {
        let ctx = self.cluster.decision_context(0);
        let decision = request(broker, action).change_demotions(&ctx, RequestMark::NONE);
        assert_eq!(self.cluster.apply_decision(decision.unwrap()), None);
        self
    }

    fn approve_stop(self, broker: i32) -> Self {
        self.maintain(broker, MaintenanceAction::DemoteIfCanStop(Uuid::from_u128(1)))
    }

    fn with_partition(replicas: &[i32]) -> Self {
        Self::new(TestCluster::new().with_brokers(3).with_topic("a", &[replicas]))
    }

    fn lower_factor(mut self, factor: i16) -> Self {
        let topics = vec!["a".to_owned()];
        let action = MovesAction::ChangeReplicationFactor {
            topics,
            factor,
            allows_fewer_racks: false,
            is_forced: true,
        };
        self.send_request(action, None);
        self
    }
}

#[test]
fn decommission_does_not_leave_a_partition_to_brokers_that_may_stop() {
    let mut op =
        Operation::with_partition(&[1, 3]).approve_stop(1).approve_stop(2).decommission(&[3]);
    let report = op.run_until_done();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Waiting, vec![1, 3]));
    assert!(report.reasons[0].contains("until the demotion of broker 1 ends"), "{report:?}");
    let mut op = op.maintain(2, MaintenanceAction::Cancel);
    op.run_until_done();
    assert_eq!(op.cluster.image.replica_count(BrokerId(3)), 0);
}

#[test]
fn demotion_without_a_check_delays_no_move() {
    let op = Operation::with_partition(&[1, 3]).maintain(1, MaintenanceAction::Demote);
    let mut op = op.maintain(2, MaintenanceAction::Demote).decommission(&[3]);
    op.run_until_done();
    assert_eq!(op.cluster.image.replica_count(BrokerId(3)), 0);
}

#[test]
fn lower_factor_waits_for_the_end_of_an_approved_stop() {
    let op = Operation::with_partition(&[1, 2, 3]).edit_cluster(|cluster| {
        cluster.with_config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, "2")
    });
    let mut op = op.approve_stop(1).lower_factor(2);
    op.run_until_done();
    assert_eq!(op.replicas(0).len(), 3);
    let mut op = op.maintain(1, MaintenanceAction::Cancel);
    assert_eq!((op.run_until_done().state, op.replicas(0).len()), (MoveState::Idle, 2));
}

#[test]
fn check_without_a_demotion_warns_of_further_moves() {
    let mut op = Operation::with_partition(&[1, 3]).decommission(&[3]);
    let warnings = |op: &Operation| {
        let ctx = op.cluster.decision_context(0);
        let request = request(2, MaintenanceAction::CanStop);
        request.stop_report(&ctx, &BrokerDoubts::new(), ctx.now).unwrap().warnings
    };
    assert!(warnings(&op)[0].contains("is moving partitions"));
    op.run_until_done();
    assert_eq!(warnings(&op), [""; 0]);
}

#[test]
fn copy_waits_for_a_silent_destination_and_names_it() {
    let mut op = Operation::with_partition(&[1, 3]).decommission(&[3]);
    op.silent_brokers = vec![2];
    op.run_until_done();
    op.scheduler
        .set_broker_doubts(broker_doubts(&op.cluster.decision_context(0), RequestMark::NONE));
    assert_eq!(op.run_round().reasons, ["a-0 waits for broker 2 (no recent heartbeat)"]);
    assert_eq!(op.replicas(0), [1, 3]);
}

#[test]
fn cancelled_move_keeps_its_copy_while_the_source_is_silent() {
    let mut op = Operation::with_partition(&[3]).decommission(&[3]);
    op.run_round();
    op.silent_brokers = vec![3];
    op.send_request(MovesAction::CancelDecommission(vec![3]), None);
    op.run_round();
    assert_eq!(op.replicas(0).len(), 2);
    op.silent_brokers.clear();
    op.run_round();
    assert_eq!(op.replicas(0), [3]);
}

#[test]
fn protected_topic_is_not_copied_to_a_broker_with_shorter_retention() {
    let mut op = Operation::with_partition(&[1, 3]).edit_cluster(|cluster| {
        let cluster = cluster.with_config(ConfigResource::cluster(), "log.retention.ms", "600000");
        cluster.with_config(ConfigResource::broker(BrokerId(2)), "log.retention.ms", "1000")
    });
    let record =
        StoredState::of(&op.cluster.image).change(&protection_key("a"), Some("true".to_owned()));
    op.cluster.write_records(record);
    let mut op = op.decommission(&[3]);
    let report = op.run_until_done();
    assert_eq!((report.state, op.replicas(0)), (MoveState::Blocked, vec![1, 3]));
    assert!(report.notes.iter().any(|note| note.contains("retention.ms")), "{report:?}");
    let mut op = op.edit_cluster(|cluster| {
        cluster.with_config(ConfigResource::topic("a"), "retention.ms", "600000")
    });
    op.run_until_done();
    assert_eq!(op.cluster.image.replica_count(BrokerId(3)), 0);
}
