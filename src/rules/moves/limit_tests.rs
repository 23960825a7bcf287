//! Operations that meet limits: disks, throttles of the operator, copies without progress, and unusable brokers.

use super::report::MoveState;
use super::tests::{MB, Operation};

#[test]
fn equal_empty_disks_count_separately() {
    let mut it = Operation::emptying(5);
    it.volumes = Some(|broker| if broker == 4 { vec![300 * MB; 4] } else { vec![10_000 * MB] });
    let report = it.round();
    assert_eq!((report.state, report.partitions_left), (MoveState::Moving, 5));
    assert_eq!((it.scheduler.obstacles().len(), it.moving()), (0, 2));
}
