//! Reads the committed log for the events that the health of the cluster depends on.

use std::cell::LazyCell;
use std::ops::Range;

use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin};
use crate::feed::PublishedState;
use crate::feed::metadata_log::MetadataLog;
use yakt_core::base::ids::{ApiKey, Offset};
use yakt_core::health::RecentEvents;
use yakt_core::observations::refusals::ClientIdentity;
use yakt_core::records::batch::Batch;

/// Most bytes that are read at a time: a change of each of a million partitions. A node that catches up by more than this
/// misses the later events.
const READ_BYTES_MAX: usize = 64 << 20;
/// How much of that is in memory at once.
const SLICE_BYTES: usize = 1 << 20;
/// In a smaller batch, the records of a fencing take less time to note than their origins take to read.
const FENCING_RECORDS_MIN: Offset = 100;

/// Adds the events between two states of this node. It can block on the disk.
pub(super) fn read_events(
    events: &mut RecentEvents,
    before: &PublishedState,
    after: &PublishedState,
) {
    let (mut offset, mut bytes) = (before.log.end(), 0);
    let slices = std::iter::from_fn(|| {
        // A node that has received a snapshot lacks the log before it.
        let batches =
            (bytes < READ_BYTES_MAX).then(|| after.log.slice(offset, SLICE_BYTES))?.ok()?;
        offset = batches.last()?.next_offset();
        bytes += batches.iter().map(Batch::len).sum::<usize>();
        Some(batches)
    });
    for batch in slices.flatten() {
        let is_requested = |offset| {
            origin_of_record(&after.log, offset).is_some_and(|origin| {
                !is_fencing(&origin)
                    && origin.source != ChangeSource::BackgroundTask(BackgroundTask::Unknown)
            })
        };
        let is_large = batch.next_offset() - batch.base_offset() >= FENCING_RECORDS_MIN;
        let fencings = LazyCell::new(|| {
            let mut origins = origins_of_batch(&after.log, batch.base_offset()).unwrap_or_default();
            origins.retain(|(_, origin)| is_fencing(origin));
            origins
        });
        events.note_batch(&batch, [&before.image, &after.image], is_requested, |offset| {
            is_large && fencings.iter().any(|(offsets, _)| offsets.contains(&offset))
        });
    }
    events.forget_outdated(&after.image);
}

/// The broker that has sent the registration at this offset, if the log still has it. It can block on the disk.
pub(super) fn read_registrant(log: &MetadataLog, offset: Offset) -> Option<ClientIdentity> {
    let origin = origin_of_record(log, offset)?;
    (origin.source == ChangeSource::Kafka(ApiKey::BrokerRegistration))
        .then(|| ClientIdentity::new(&origin.principal, &origin.host))
}

fn is_fencing(origin: &RecordOrigin) -> bool {
    matches!(
        origin.source,
        ChangeSource::BackgroundTask(BackgroundTask::SilentBroker | BackgroundTask::CrashedBroker)
    )
}

fn origin_of_record(log: &MetadataLog, offset: Offset) -> Option<RecordOrigin> {
    let mut origins = origins_of_batch(log, offset)?.into_iter();
    origins.find_map(|(offsets, origin)| offsets.contains(&offset).then_some(origin))
}

/// The origins in the batch that has this offset, each with the offsets of its records.
fn origins_of_batch(
    log: &MetadataLog,
    offset: Offset,
) -> Option<Vec<(Range<Offset>, RecordOrigin)>> {
    let logged_batch = log.history()?.logged(offset, 0).ok()?.into_iter().next()?;
    let mut end_offset = logged_batch.batch.base_offset();
    let origins = logged_batch.origins.into_iter().map(|(count, origin)| {
        let start_offset = end_offset;
        end_offset += i64::from(count);
        (start_offset..end_offset, origin)
    });
    Some(origins.collect())
}
