//! Moves while the free space of their destinations is unknown.

use super::report::MoveState;
use super::scheduler::MoveScheduler;
use super::tests::{MB, Operation};
use crate::api::yakt_only::{MovesAction, MovesRequest};
use crate::rules::stored_state::StoredState;
use crate::rules::stored_state::move_intent::DISK_CHECKS;
use crate::rules::test_cluster::TestCluster;

/// Brokers 1 and 2 have all replicas, and brokers 3 and 4 none. Requests lack the option.
fn operation() -> Operation {
    let cluster = TestCluster::new().with_brokers(4).with_topic("a", &[&[1, 2][..]; 12]);
    Operation { allows_unknown_disks: false, ..Operation::new(cluster) }
}

fn decommission(broker: i32) -> MovesAction {
    MovesAction::Decommission {
        brokers: vec![broker],
        to: None,
        allows_fewer_racks: false,
        is_forced: true,
    }
}

fn actions() -> [MovesAction; 3] {
    let topics = vec!["a".to_owned()];
    [
        decommission(1),
        MovesAction::Rebalance(Vec::new()),
        MovesAction::ChangeReplicationFactor {
            topics,
            factor: 3,
            allows_fewer_racks: false,
            is_forced: true,
        },
    ]
}

fn copy_count(op: &Operation) -> usize {
    (0..12).flat_map(|index| op.replicas(index)).filter(|id| *id > 2).count()
}

fn stored_checks(op: &Operation) -> Option<&str> {
    StoredState::of(&op.cluster.image).get(DISK_CHECKS)
}

#[test]
fn each_operation_is_blocked_until_the_option_or_the_sizes_arrive() {
    for (action, gets_sizes) in
        actions().into_iter().flat_map(|it| [(it.clone(), false), (it, true)])
    {
        let mut op = operation();
        op.send_request(action.clone(), None);
        let report = op.run_until_done();
        assert_eq!(
            (report.state, report.has_unknown_disks, copy_count(&op)),
            (MoveState::Blocked, true, 0)
        );
        assert!(
            report.reasons[0].contains("--allow-unknown-disks with `yakt moves`"),
            "{report:?}"
        );
        if gets_sizes {
            op.broker_volumes = Some(|_| vec![100_000 * MB]);
        } else {
            let request =
                MovesRequest { allows_unknown_disks: true, ..MovesRequest::new(MovesAction::Show) };
            let decision = request.decide(&op.cluster.decision_context(0));
            op.cluster.apply_decision(decision.unwrap()).unwrap();
        }
        assert!(!op.run_until_done().has_unknown_disks);
        assert_eq!(copy_count(&op), 12, "{action:?}");
        assert_eq!(
            stored_checks(&op),
            (gets_sizes && action == decommission(1)).then_some("broker:1")
        );
    }
}

#[test]
fn new_leader_without_sizes_starts_no_copy() {
    let mut op = operation();
    op.broker_volumes = Some(|_| vec![100_000 * MB]);
    op.send_request(decommission(1), None);
    op.run_round();
    let started_count = copy_count(&op);
    assert!((1..12).contains(&started_count));
    (op.scheduler, op.broker_volumes) = (MoveScheduler::default(), None);
    assert_eq!((op.run_until_done().state, copy_count(&op)), (MoveState::Blocked, started_count));
}

#[test]
fn report_without_the_size_of_a_volume_does_not_suffice() {
    let mut op = operation();
    // A broker reports -1 if it cannot read the size.
    op.broker_volumes = Some(|_| vec![u64::MAX]);
    op.send_request(decommission(1), None);
    assert_eq!((op.run_until_done().state, copy_count(&op)), (MoveState::Blocked, 0));
}

#[test]
fn lost_replicas_are_replaced_and_leaders_change_without_the_option() {
    let mut op = operation();
    op.send_request(MovesAction::rebalance(Vec::new(), Vec::new(), true), None);
    assert_eq!(op.run_until_done().state, MoveState::Idle);
    assert_eq!((0..12).filter(|index| op.replicas(*index) == [2, 1]).count(), 6);
    op.stop_broker(1);
    op.send_request(decommission(1), None);
    assert!(!op.run_round().has_unknown_disks);
    op.run_until_done();
    assert_eq!(copy_count(&op), 12);
}

/// An older release stores the same as a request with the option.
#[test]
fn operation_without_a_check_goes_on_and_excuses_no_later_one() {
    let mut op = Operation { allows_unknown_disks: true, ..operation() }.decommission(&[1]);
    assert_eq!(stored_checks(&op), None);
    op.allows_unknown_disks = false;
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    let report = op.run_until_done();
    assert_eq!((report.state, copy_count(&op)), (MoveState::Blocked, 12));
    op.send_request(MovesAction::CancelRebalance, None);
    assert_eq!(stored_checks(&op), None);
}
