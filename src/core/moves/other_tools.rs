//! What AlterPartitionReassignments requests of other tools mean for the controller's own operations.
//!
//! Such a request has the same result as with Apache's controllers. If it contradicts the intent, the controller pauses
//! its own moves, because it would undo the request in its next round. The pause is written in the same batch, so that
//! the next leader respects it too.

use super::partition_name;
use crate::base::ids::BrokerId;
use crate::image::{Image, PartitionView};
use crate::records::Record;
use crate::rules::stored_state::move_intent::MoveIntent;
use crate::rules::stored_state::move_throttles::{self, ThrottleLists};
use crate::rules::topics::reassignment::target_replicas;

/// The conflicts of one request with the controller's moves.
pub(crate) struct MoveConflicts<'a> {
    image: &'a Image,
    intent: MoveIntent,
    throttle_lists: ThrottleLists<'a>,
    reason: Option<String>,
}

impl<'a> MoveConflicts<'a> {
    /// None yet.
    pub(crate) fn new(image: &'a Image) -> Self {
        Self {
            image,
            intent: MoveIntent::of(image),
            throttle_lists: ThrottleLists::new(image),
            reason: None,
        }
    }

    /// Notes that the request gives this partition a target, or with `None` cancels its reassignment.
    pub(crate) fn note(&mut self, partition: PartitionView<'a>, target: Option<&[BrokerId]>) {
        // Moves outlast a cancelled intent until the next round. The rates exist as long as they do.
        let has_moves = !self.intent.is_idle() || move_throttles::has_rates(self.image);
        if !has_moves || target.is_some_and(|replicas| *replicas == *target_replicas(partition)) {
            return;
        }
        let mark = self.throttle_lists.has_mark(partition);
        let is_leaving = |broker: &&BrokerId| self.intent.is_leaving(**broker);
        let is_controller_move = partition.is_reassigning() && mark != Some(false);
        let replicas = partition.replicas();
        let is_added = |id: &&BrokerId| !replicas.contains(id) || partition.removing().contains(id);
        let returning_broker =
            target.unwrap_or_else(|| partition.removing()).iter().filter(is_added).find(is_leaving);
        if mark == Some(true) {
            self.throttle_lists.release(partition.topic_name(), partition.index());
        }
        let name = partition_name(partition);
        let factor = self.intent.requested_factor(partition.topic());
        let reason = match (target, returning_broker) {
            (None, _) if is_controller_move || returning_broker.is_some() => {
                format!("another tool cancelled the move of {name}")
            }
            (Some(_), _) if is_controller_move => {
                format!("another tool changed the move of {name}")
            }
            (Some(_), Some(id)) => format!("another tool assigned {name} to broker {}", id.0),
            (Some(target), None) if factor.is_some_and(|change| change.factor != target.len()) => {
                format!("another tool gave {name} another number of replicas")
            }
            (Some(_), None) if self.intent.rebalances(partition.topic_name()) => {
                format!("another tool reassigned {name}")
            }
            _ => return,
        };
        self.reason.get_or_insert(reason);
    }

    /// The records that pause the controller's moves, and remove the throttles of those that the request has ended.
    pub(crate) fn records(mut self) -> Vec<Record> {
        let mut records = self.throttle_lists.records();
        if self.reason.is_some() && self.intent.paused.is_none() {
            self.intent.paused = self.reason;
            records.extend(self.intent.records(self.image));
        }
        records
    }
}
