//! Removes all that moves have stored: the request, the throttles and the summary.

use super::move_intent::{self, MoveIntent};
use super::move_throttles;
use crate::image::Image;
use crate::records::Record;
use crate::rules::stored_state::StoredState;

/// The records that end all of this: they delete the intent, the throttles and the summary of the last operation. Running
/// reassignments continue.
pub(crate) fn removal_records(image: &Image) -> Vec<Record> {
    let mut records = cancellation_records(image);
    records.extend(StoredState::of(image).change(move_intent::LAST_OPERATION, None));
    records
}

/// Whether [`removal_records`] would end an operation.
pub fn has_operation(image: &Image) -> bool {
    !cancellation_records(image).is_empty()
}

/// The part of [`removal_records`] that ends an operation.
pub fn cancellation_records(image: &Image) -> Vec<Record> {
    let mut lists = move_throttles::ThrottleLists::new(image);
    for (topic, index) in move_throttles::marked_partitions(image) {
        lists.release(topic, index);
    }
    let mut records = lists.records();
    records.extend(move_throttles::restore_rate_records(image));
    records.extend(MoveIntent::default().records(image));
    records
}
