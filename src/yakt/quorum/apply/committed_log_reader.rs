//! Reads committed batches that are no longer kept in memory from the disk.
//!
//! Batches are stored once, as Raft's entries. Raft stops using an entry long before it is deleted
//! ([`super::log_retention`]). The reader finds entries through the offset index and skips void batches.
//! Entries above the last applied one are not returned.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::{Context, Result, ensure};
use fjall::Keyspace;
use imbl::Vector;

use crate::feed::metadata_log;
use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file::Snapshot;
use crate::quorum::applied_state::AppliedState;
use crate::quorum::encoding::raft_values;
use crate::quorum::log::offset_index::{IndexedBatch, OffsetIndex};
use crate::quorum::log::store_layout;
use crate::quorum::log::unreadable_entries::{self, UnreadableEntryReport};
use crate::quorum::openraft_types::{BatchEntry, EntryPayload};
use crate::quorum::snapshot::RetainedStates;
use yakt_core::base::ids::{Millis, Offset};
use yakt_core::base::locks::lock;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;

/// Clones share one state.
#[derive(Clone)]
pub(crate) struct StoredLogHistory(Arc<StoredLogHistoryInner>);

struct StoredLogHistoryInner {
    log_keyspace: Keyspace,
    retained_states: RetainedStates,
    log_end: Mutex<AppliedLogEnd>,
    unreadable_entries: UnreadableEntryReport,
}

/// Number of runs of entries whose exact end offset is kept.
const RECENT_MAX: usize = 4_096;

/// The end of the log that was applied last.
#[derive(Clone, Default)]
struct AppliedLogEnd {
    offset_index: OffsetIndex,
    applied_index: Option<u64>,
    end_offset: Offset,
    /// The newest runs: index of the last entry, and the offset after it.
    recent_end_offsets: Vector<(u64, Offset)>,
}

impl StoredLogHistory {
    pub(crate) fn new(log_keyspace: Keyspace, retained_states: RetainedStates) -> Self {
        Self(Arc::new(StoredLogHistoryInner {
            log_keyspace,
            retained_states,
            log_end: Mutex::default(),
            unreadable_entries: UnreadableEntryReport::default(),
        }))
    }

    /// The entries that could not be read.
    pub(crate) fn unreadable_entries(&self) -> &UnreadableEntryReport {
        &self.0.unreadable_entries
    }

    /// Sets the state that was published last.
    pub(crate) fn set_applied_state(&self, state: &AppliedState) {
        let mut log_end = self.lock_log_end();
        log_end.offset_index = state.offset_index.clone();
        log_end.applied_index = state.last_applied_id.map(|last_id| last_id.index);
        log_end.end_offset = state.end_offset();
        let log_position = (log_end.applied_index.unwrap_or_default(), log_end.end_offset);
        if log_end.recent_end_offsets.last() != Some(&log_position) {
            log_end.recent_end_offsets.push_back(log_position);
        }
        if log_end.recent_end_offsets.len() > RECENT_MAX {
            log_end.recent_end_offsets.pop_front();
        }
    }

    /// The offset after the last applied record.
    pub(crate) fn end_offset(&self) -> Offset {
        self.lock_log_end().end_offset
    }

    /// The offset after the last record up to this entry: exact for the newest entries, slightly too low for
    /// older ones.
    pub(crate) fn end_offset_at(&self, index: u64) -> Offset {
        let log_end = self.lock_log_end();
        if log_end.applied_index.is_none_or(|applied_index| applied_index <= index) {
            return log_end.end_offset;
        }
        let recent =
            log_end.recent_end_offsets.iter().rev().find(|(last_index, _)| *last_index <= index);
        let indexed_batch = || {
            log_end
                .offset_index
                .indexed_batch_at_index(index)
                .map_or(0, |indexed_batch| indexed_batch.offset)
        };
        recent.map_or_else(indexed_batch, |(_, end)| *end)
    }

    /// The offset index as last published.
    pub(crate) fn offset_index(&self) -> OffsetIndex {
        self.lock_log_end().offset_index.clone()
    }

    /// Removes what is known about entries below `floor`, which are about to be deleted.
    pub(crate) fn remove_index_below(&self, floor: u64) {
        self.lock_log_end().offset_index.remove_below_index(floor);
    }

    fn lock_log_end(&self) -> MutexGuard<'_, AppliedLogEnd> {
        lock(&self.0.log_end)
    }

    /// Calls `visit` with each batch that was applied, starting at an index position, until `visit` returns
    /// false.
    fn scan_batches(
        &self,
        from: IndexedBatch,
        log_end: &AppliedLogEnd,
        mut visit: impl FnMut(BatchEntry) -> Result<bool>,
    ) -> Result<()> {
        let Some(applied_index) = log_end.applied_index else {
            // Nothing is applied yet, so there is no batch.
            return Ok(());
        };
        let range = store_layout::log_key(from.entry_index)..=store_layout::log_key(applied_index);
        for (expected, item) in (from.entry_index..).zip(self.0.log_keyspace.range(range)) {
            let (entry, _) = unreadable_entries::decode_item(&self.0.log_keyspace, expected, item)
                .inspect_err(|error| self.0.unreadable_entries.report(error))?;
            let index = entry.log_id.index;
            ensure!(index == expected, "entry {expected} is missing in the log");
            if log_end.offset_index.is_void_batch(index) {
                continue;
            }
            if let EntryPayload::Normal(change) = entry.payload
                && !visit(change)?
            {
                break;
            }
        }
        Ok(())
    }

    /// Whole batches, beginning with the one that contains `offset`: at least one, and at most `bytes_max`.
    fn collect_batches<T>(
        &self,
        offset: Offset,
        bytes_max: usize,
        read_entry: impl Fn(BatchEntry) -> Result<T>,
    ) -> Result<Vec<T>> {
        let log_end = self.lock_log_end().clone();
        let indexed_batch = log_end.offset_index.indexed_batch_for_offset(offset);
        let indexed_batch = indexed_batch.filter(|_| offset < log_end.end_offset);
        let indexed_batch = indexed_batch.with_context(|| format!("offset {offset} is deleted"))?;
        let mut batches = Vec::new();
        let mut bytes = 0;
        self.scan_batches(indexed_batch, &log_end, |change| {
            let batch = Batch(change.batch.clone());
            if batch.next_offset() <= offset {
                return Ok(true);
            }
            bytes += batch.len();
            let fits = batches.is_empty() || bytes <= bytes_max;
            if fits {
                batches.push(read_entry(change)?);
            }
            Ok(fits)
        })?;
        ensure!(!batches.is_empty(), "offset {offset} is not on the disk yet");
        Ok(batches)
    }
}

impl fmt::Debug for StoredLogHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "History(up to {:?})", self.lock_log_end().applied_index)
    }
}

impl metadata_log::LogHistory for StoredLogHistory {
    fn read(&self, offset: Offset, bytes_max: usize) -> Result<Vec<Batch>> {
        self.collect_batches(offset, bytes_max, |change| Ok(Batch(change.batch)))
    }

    fn logged(&self, offset: Offset, bytes_max: usize) -> Result<Vec<LoggedBatch>> {
        self.collect_batches(offset, bytes_max, |change| {
            let sessionless_brokers = raft_values::decode_sessionless_brokers(&change.sessionless)?;
            let origins = raft_values::decode_origins(change.format, &change.origins)?;
            Ok(LoggedBatch {
                batch: Batch(change.batch),
                sessionless: sessionless_brokers,
                origins,
            })
        })
    }

    fn back(&self, offset: Offset, bytes: u64) -> Offset {
        let log_end = self.lock_log_end();
        log_end
            .offset_index
            .indexed_batch_before(offset, bytes)
            .map_or(log_end.end_offset, |indexed_batch| indexed_batch.offset)
    }

    fn offset_for_time(&self, time: Millis) -> Result<Option<Offset>> {
        let log_end = self.lock_log_end().clone();
        let Some(indexed_batch) = log_end.offset_index.indexed_batch_for_time(time) else {
            // The log has no batch yet.
            return Ok(None);
        };
        let mut offset = None;
        self.scan_batches(indexed_batch, &log_end, |change| {
            let batch = Batch(change.batch);
            offset = (batch.time() >= time).then(|| batch.base_offset());
            Ok(offset.is_none())
        })?;
        Ok(offset)
    }

    fn first_offset(&self) -> Offset {
        let log_end = self.lock_log_end();
        log_end
            .offset_index
            .first_indexed_batch()
            .map_or(log_end.end_offset, |indexed_batch| indexed_batch.offset)
    }

    fn state(&self, after_offset: Offset, last_offset: Offset) -> Result<Option<Image>> {
        // The log has a gap after an older one.
        let first_offset = self.first_offset().max(after_offset + 1);
        let image = self.0.retained_states.newest_state(first_offset, last_offset)?;
        Ok(image.or_else(|| (first_offset == 0).then(Image::default)))
    }

    fn snapshots(&self) -> Vec<Arc<Snapshot>> {
        self.0.retained_states.checkpoints(self.first_offset())
    }

    fn oldest_state(&self) -> Offset {
        match self.first_offset() {
            0 => 0,
            first => {
                self.0.retained_states.oldest_end_offset(first).unwrap_or_else(|| self.end_offset())
            }
        }
    }
}
