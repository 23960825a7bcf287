//! Which copies need `--allow-unknown-disks`. A full disk stops its broker, and the controller chooses the destinations, so it
//! must know their free space.

use super::MoveContext;
use super::planned_move::PlannedMove;
use crate::base::ids::BrokerId;
use crate::image::PartitionView;
use crate::rules::elections::leader_eligibility::offline_replicas;
use crate::rules::stored_state::disk_checks::CheckedOperation;

/// What ends the wait for a disk of unknown size, as a sentence without its full stop.
pub(super) const REMEDY: &str = "Correct the cause that `yakt doctor` shows on the active controller, or check the free space \
    yourself and use --allow-unknown-disks";

/// Why an operation does not begin.
pub fn refusal_text(broker: BrokerId) -> String {
    format!(
        "The free space of broker {} is unknown, so the copies could fill its disk. {REMEDY}",
        broker.0
    )
}

/// Whether an operation is refused by this rule, for which `--force` does not help.
pub fn is_refusal(text: &str) -> bool {
    text.ends_with(REMEDY)
}

/// The operation for which this move needs the free space of its destinations; `None` if it may start without.
pub(super) fn checking_operation(
    ctx: &MoveContext<'_>,
    partition: PartitionView<'_>,
    planned_move: &PlannedMove,
) -> Option<CheckedOperation> {
    let (image, intent) = (ctx.view.image, ctx.intent);
    // Waiting would leave the partition with fewer copies of its records.
    let is_lost = |id: BrokerId| {
        image.broker(id).is_none_or(|broker| broker.fenced)
            || offline_replicas(image, partition).any(|(offline, _)| offline == id)
    };
    if planned_move.removing().any(is_lost) {
        return None;
    }
    let leaving_brokers = planned_move.removing().filter(|id| intent.is_leaving(*id));
    let mut operations = Vec::from_iter(leaving_brokers.map(CheckedOperation::Decommission));
    if planned_move.changes_factor() {
        operations.push(CheckedOperation::FactorChange(partition.topic_id()));
    } else if operations.is_empty() {
        operations.push(CheckedOperation::Rebalance);
    }
    operations.into_iter().find(|operation| intent.disk_checks.contains(operation))
}
