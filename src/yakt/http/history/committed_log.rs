//! The committed log of this node, for the routes that show history.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Result;
use imbl::Vector;

use super::deleted_names::DeletedNames;
use super::node_lag::NodeLag;
use super::offset_or_time::OffsetOrTime;
use crate::feed::PublishedState;
use crate::feed::metadata_log::{EpochStart, LogHistory};
use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file::Snapshot;
use crate::http::query_warnings::QueryWarnings;
use crate::http::response::HttpError;
use yakt_core::base::ids::{Epoch, Millis, Offset, Stamp};
use yakt_core::describe::ResourceNames;
use yakt_core::describe::resource_names::{NameSearch, NameSource, UNKNOWN_NAMES_WARNING};
use yakt_core::image::Image;

/// Bytes of the log to read at a time.
pub(super) const READ_BYTES: usize = 1024 * 1024;
/// Committed entries are on this node's disk within a moment. Maximum number of checks for them, with a pause
/// in between.
const POLL_ATTEMPTS_MAX: usize = 200;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The committed log of this node at the time of a request.
pub(crate) struct CommittedLog {
    history: Arc<dyn LogHistory>,
    pub(crate) resource_names: ResourceNames,
    deleted_names: DeletedNames,
    /// Whether a description of this log has lacked a name.
    has_unknown_names: AtomicBool,
    /// The published image.
    pub(crate) image: Image,
    epoch_starts: Vector<EpochStart>,
    first_offset: Offset,
    end_stamp: Stamp,
}

impl CommittedLog {
    /// The log up to this state.
    pub(crate) fn from_state(state: &PublishedState) -> Result<Self, HttpError> {
        let history = state.log.history().cloned();
        let history = history.ok_or(NodeLag::NoLog)?;
        let end = Stamp { offset: state.log.end(), time: state.image.last_time() };
        let first_offset = history.first_offset().min(end.offset);
        let resource_names = ResourceNames::new(state.image.clone());
        let epoch_starts = state.log.epochs().clone();
        Ok(Self {
            history,
            resource_names,
            deleted_names: DeletedNames::default(),
            has_unknown_names: AtomicBool::new(false),
            image: state.image.clone(),
            epoch_starts,
            first_offset,
            end_stamp: end,
        })
    }

    /// The same log, for a reader that describes records and shares the names that it finds.
    pub(crate) fn with_names(self, deleted_names: DeletedNames) -> Self {
        Self { deleted_names, ..self }
    }

    /// Warns if a description of this log has lacked a name.
    pub(crate) fn warn_of_unknown_names(&self, warnings: &QueryWarnings) {
        if self.has_unknown_names.load(Relaxed) {
            warnings.add(UNKNOWN_NAMES_WARNING.to_owned());
        }
    }

    /// The stored snapshots after which the log has no gap, oldest first.
    pub(super) fn snapshots(&self) -> Vec<Arc<Snapshot>> {
        self.history.snapshots()
    }

    /// The first offset that is kept.
    pub(crate) fn first_offset(&self) -> Offset {
        self.first_offset
    }

    /// Whether changes from this position on are missing, because they are older than the first offset. Blocks.
    pub(super) fn begins_after(&self, position: OffsetOrTime) -> Result<bool> {
        Ok(self.first_offset > 0
            && match position {
                OffsetOrTime::Offset(offset) => offset < self.first_offset,
                OffsetOrTime::Time(time) => time < self.time_at_offset(self.first_offset)?,
            })
    }

    /// The offset behind the last record.
    pub(crate) fn end_offset(&self) -> Offset {
        self.end_stamp.offset
    }

    /// The first offset that was not in the log yet at this moment.
    pub(crate) fn resolve_offset(&self, position: OffsetOrTime) -> Result<Offset> {
        let resolved_offset = match position {
            OffsetOrTime::Offset(offset) => Some(offset),
            OffsetOrTime::Time(time) => self.history.offset_for_time(time)?,
        };
        Ok(resolved_offset.unwrap_or(Offset::MAX).clamp(self.first_offset, self.end_stamp.offset))
    }

    /// The beginning of a batch, about this many bytes before this offset.
    pub(crate) fn offset_before(&self, offset: Offset, bytes: u64) -> Offset {
        self.history.back(offset, bytes).max(self.first_offset)
    }

    /// Whole batches from the one that holds `from` to the last one that begins before `to`.
    pub(crate) fn read_batches(&self, from: Offset, to: Offset) -> Result<Vec<LoggedBatch>> {
        let mut batches = Vec::new();
        let mut offset = from;
        while offset < to {
            let chunk = self.read_chunk(offset, to)?;
            let Some(last_batch) = chunk.last() else { break };
            offset = last_batch.batch.next_offset();
            batches.extend(chunk);
        }
        Ok(batches)
    }

    /// About [`READ_BYTES`] of batches, from the one that holds `from`. None of them begins at `to` or behind
    /// it.
    pub(crate) fn read_chunk(&self, from: Offset, to: Offset) -> Result<Vec<LoggedBatch>> {
        self.read_batches_with_limit(from, to, READ_BYTES)
    }

    /// Works like `read_chunk`, but with a different number of bytes.
    pub(crate) fn read_batches_with_limit(
        &self,
        from: Offset,
        to: Offset,
        bytes: usize,
    ) -> Result<Vec<LoggedBatch>> {
        let mut batches = self.history.logged(from, bytes)?;
        batches.retain(|logged_batch| logged_batch.batch.base_offset() < to);
        Ok(batches)
    }

    /// Waits until this node's disk has the whole log, which takes a moment after a commit.
    pub(crate) async fn wait_until_written(&self) {
        for _ in 0..POLL_ATTEMPTS_MAX {
            let history = Arc::clone(&self.history);
            let last_offset = self.end_stamp.offset - 1;
            let is_written = move || last_offset < 0 || history.logged(last_offset, 1).is_ok();
            if tokio::task::spawn_blocking(is_written).await.unwrap_or(true) {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The end offset of the oldest state that is available.
    pub(crate) fn oldest_state_offset(&self) -> Offset {
        self.history.oldest_state().min(self.end_stamp.offset)
    }

    /// The newest stored state with an end offset after `after_offset`, up to `last_offset`.
    pub(crate) fn stored_state(
        &self,
        after_offset: Offset,
        last_offset: Offset,
    ) -> Result<Option<Image>> {
        self.history.state(after_offset, last_offset)
    }

    /// The size of the snapshot that [`Self::stored_state`] would load.
    pub(crate) fn stored_state_bytes(
        &self,
        after_offset: Offset,
        last_offset: Offset,
    ) -> Option<u64> {
        let snapshots = self.history.snapshots();
        let newest_snapshot =
            snapshots.iter().rfind(|snapshot| snapshot.id().end_offset <= last_offset)?;
        (newest_snapshot.id().end_offset > after_offset).then(|| newest_snapshot.bytes())
    }

    /// The beginning of the batch that holds this offset; at the end of the log, the end.
    pub(crate) fn batch_start(&self, offset: Offset) -> Result<Offset> {
        let batches = if offset < self.end_stamp.offset {
            self.history.logged(offset, 1)?
        } else {
            Vec::new()
        };
        Ok(batches
            .first()
            .map_or(offset, |logged_batch| logged_batch.batch.base_offset().min(offset)))
    }

    /// The log time of the batch that begins here; at the end of the log, that of the last batch.
    pub(crate) fn time_at_offset(&self, offset: Offset) -> Result<Millis> {
        let batches = if offset < self.end_stamp.offset {
            self.history.logged(offset, 1)?
        } else {
            Vec::new()
        };
        Ok(batches.first().map_or(self.end_stamp.time, |logged_batch| logged_batch.batch.time()))
    }

    /// Where this epoch began.
    pub(crate) fn epoch_start(&self, epoch: Epoch) -> Option<Offset> {
        let index =
            self.epoch_starts.binary_search_by_key(&epoch, |start: &EpochStart| start.epoch);
        self.epoch_starts.get(index.ok()?).map(|start| start.offset)
    }
}

impl NameSource for CommittedLog {
    fn newest_names(&self) -> &ResourceNames {
        &self.resource_names
    }

    fn search(&self, offset: Offset, search: &mut NameSearch) -> Result<()> {
        self.deleted_names.search(self, offset, search)?;
        self.has_unknown_names.fetch_or(!search.missing.is_empty(), Relaxed);
        Ok(())
    }
}
