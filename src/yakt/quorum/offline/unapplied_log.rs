//! The batches in the store of a stopped node, read without applying them: also a log that cannot be applied.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, ensure};

use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::log::open_store::LogStoreContents;
use crate::quorum::log::{store_layout, unreadable_entries};
use crate::quorum::openraft_types::{EntryPayload, LogId, log_term};
use crate::quorum::skip_stale_batches::BatchBase;
use crate::quorum::snapshot::SnapshotStore;
use yakt_core::base::ids::Stamp;
use yakt_core::base::time_and_random::Clock;
use yakt_core::records::batch::Batch;
use yakt_core::settings::Settings;

/// Passes the retained batches that are known to be committed to `on_batch`, in order. If the log is damaged, the
/// error comes after the batches before the damage. Returns the end of the newest snapshot. Blocks.
pub(crate) fn read_committed_batches(
    settings: &Settings,
    clock: Arc<dyn Clock>,
    on_batch: &mut dyn FnMut(Batch) -> Result<()>,
) -> Result<Stamp> {
    let (contents, snapshots) =
        open_contents(&settings.metadata_log_dir, settings.log_format, clock)?;
    let last_id = contents.log_state.committed_id.max(snapshots.last_log_id());
    scan_batches(&contents, &snapshots, last_id, on_batch)?;
    Ok(snapshots.newest_log_position()?.2)
}

/// Opens the store and the snapshots for reading. Blocks.
pub(super) fn open_contents(
    directory: &Path,
    newest_format: u8,
    clock: Arc<dyn Clock>,
) -> Result<(LogStoreContents, SnapshotStore)> {
    let snapshots = SnapshotStore::open(directory, clock, FaultHandler::new())?;
    let contents = LogStoreContents::open(directory, snapshots.last_log_id(), newest_format)?;
    snapshots.set_history_floor(contents.history_floor(snapshots.last_log_id())?);
    Ok((contents, snapshots))
}

/// Passes the retained batches up to the entry `last_id` to `on_batch`, without the void ones. Up to the newest
/// snapshot its index says which are void; after it the fence does, which needs only offsets. Blocks.
pub(super) fn scan_batches(
    contents: &LogStoreContents,
    snapshots: &SnapshotStore,
    last_id: Option<LogId>,
    on_batch: &mut dyn FnMut(Batch) -> Result<()>,
) -> Result<()> {
    let (mut fence, offset_index, Stamp { offset: mut next_offset, .. }) =
        snapshots.newest_log_position()?;
    let next_index = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
    let snapshot_end = next_index(snapshots.last_log_id());
    let start = offset_index.first_indexed_batch().map_or(snapshot_end, |batch| batch.entry_index);
    let keyspace = &contents.entries_keyspace;
    let items = keyspace.range(store_layout::log_key(start)..);
    for (index, item) in (start..next_index(last_id)).zip(items) {
        let (entry, _) = unreadable_entries::decode_item(keyspace, index, item)?;
        ensure!(entry.log_id.index == index, "entry {index} is missing in the log");
        let EntryPayload::Normal(change) = entry.payload else { continue };
        let batch = Batch(change.batch);
        let is_valid = if index < snapshot_end {
            !offset_index.is_void_batch(index)
        } else {
            let term = u64::try_from(batch.epoch())?;
            let base = BatchBase { term, run: change.run, base_offset: batch.base_offset() };
            fence.pass(base, log_term(&entry.log_id), next_offset)
        };
        if is_valid {
            next_offset = next_offset.max(batch.next_offset());
            on_batch(batch)?;
        }
    }
    Ok(())
}
