//! Reads the committed log for the events that the health of the cluster depends on.

use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin};
use crate::feed::PublishedState;
use crate::feed::metadata_log::MetadataLog;
use crate::ids::{ApiKey, Offset};
use crate::observations::refusals::ClientIdentity;
use crate::records::batch::Batch;
use crate::rules::health::RecentEvents;

/// Most bytes that are read at a time: a change of each of a million partitions. A node that catches up by more than this
/// misses the later events.
const READ_BYTES_MAX: usize = 64 << 20;
/// How much of that is in memory at once.
const SLICE_BYTES: usize = 1 << 20;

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
        events.note_batch(&batch, [&before.image, &after.image], |offset| {
            origin_of_record(&after.log, offset).is_some_and(|origin| {
                !matches!(
                    origin.source,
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

/// The broker that has sent the registration at this offset, if the log still has it. It can block on the disk.
pub(super) fn read_registrant(log: &MetadataLog, offset: Offset) -> Option<ClientIdentity> {
    let origin = origin_of_record(log, offset)?;
    (origin.source == ChangeSource::Kafka(ApiKey::BrokerRegistration))
        .then(|| ClientIdentity::new(&origin.principal, &origin.host))
}

fn origin_of_record(log: &MetadataLog, offset: Offset) -> Option<RecordOrigin> {
    let batches = log.history()?.logged(offset, 0).ok()?;
    let logged_batch = batches.first().filter(|it| it.batch.base_offset() <= offset)?;
    let mut end_offset = logged_batch.batch.base_offset();
    logged_batch.origins.iter().find_map(|(count, origin)| {
        end_offset += i64::from(*count);
        (offset < end_offset).then(|| origin.clone())
    })
}
