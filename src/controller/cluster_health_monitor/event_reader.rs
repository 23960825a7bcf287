//! Reads the committed log for the events that the health of the cluster depends on.

use crate::controller::{BackgroundTask, ChangeSource};
use crate::feed::PublishedState;
use crate::feed::metadata_log::MetadataLog;
use crate::ids::Offset;
use crate::rules::health::RecentEvents;

/// Most bytes that are read at a time: a change of each of a million partitions. A node that catches up by more than this
/// misses the later events.
const READ_BYTES_MAX: usize = 64 << 20;

/// Adds the events between two states of this node. It can block on the disk.
pub(super) fn read_events(
    events: &mut RecentEvents,
    before: &PublishedState,
    after: &PublishedState,
) {
    // A node that has received a snapshot lacks the log before it.
    for batch in after.log.slice(before.log.end(), READ_BYTES_MAX).unwrap_or_default() {
        events.note_batch(&batch, [&before.image, &after.image], |offset| {
            source_of_record(&after.log, offset).is_some_and(|source| {
                !matches!(
                    source,
                    ChangeSource::BackgroundTask(
                        BackgroundTask::SilentBroker
                            | BackgroundTask::CrashedBroker
                            | BackgroundTask::Unknown
                    )
                )
            })
        });
    }
    events.forget_outdated(&after.image);
}

fn source_of_record(log: &MetadataLog, offset: Offset) -> Option<ChangeSource> {
    let batches = log.history()?.logged(offset, 0).ok()?;
    let logged_batch = batches.first()?;
    let mut end_offset = logged_batch.batch.base_offset();
    logged_batch.origins.iter().find_map(|(count, origin)| {
        end_offset += i64::from(*count);
        (offset < end_offset).then_some(origin.source)
    })
}
