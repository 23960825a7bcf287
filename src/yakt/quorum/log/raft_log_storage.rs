//! The Raft log for openraft: fjall with a cache of the newest entries.
//!
//! Entries can be read as soon as [`RaftLogStorage::append`] returns, before they are durable, because they
//! are in the cache. Only entries that fjall has are removed from it. All operations use only memory, except
//! [`RaftLogStorage::save_vote`], which waits for the disk, and reads of older entries, which are limited by
//! [`READ_BYTES_MAX`].
//!
//! An entry that cannot be read ends the node only if the node has to apply it. If a follower needs it,
//! `apply/damage_repair.rs` has a snapshot sent instead.

#[cfg(test)]
mod testing;

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Result, anyhow};
use fjall::Keyspace;
use futures::Stream;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{OptionalSend, entry::RaftEntry};

use super::group_commit::StoreOperation;
use super::quorum_state::{HardState, REJOIN_ADVICE};
use super::store_layout;
use super::unreadable_entries::{self, UnreadableEntry, UnreadableEntryReport};
use super::writer::LogWriter;
use crate::quorum::encoding::log_format_version::LogFormatVersion;
use crate::quorum::encoding::raft_values;
use crate::quorum::openraft_types::{EntryPayload, LogEntry, LogId, TypeConfig, Vote, log_term};
use yakt_core::base::locks::lock;

/// Size limit of the cache. It allocates memory only as needed.
pub(crate) const CACHE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A limited read ends after this many bytes.
const READ_BYTES_MAX: usize = 1024 * 1024;
/// Memory for an entry beside its payload.
const ENTRY_OVERHEAD: usize = 128;
/// The pause before replication tries an unreadable entry again.
const UNREADABLE_RETRY_DELAY: Duration = Duration::from_millis(200);

/// The log. Clones share one state.
#[derive(Clone)]
pub(crate) struct RaftLog(Arc<RaftLogInner>);

struct RaftLogInner {
    keyspace: Keyspace,
    writer: LogWriter,
    log_format: LogFormatVersion,
    cache_bytes_max: usize,
    cache: Mutex<RaftLogCache>,
    unreadable_entries: UnreadableEntryReport,
}

/// The state of the store at start.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredLogState {
    pub(crate) vote: Option<Vote>,
    pub(crate) committed_id: Option<LogId>,
    pub(crate) purged_id: Option<LogId>,
    /// The last entry, or `purged` if there is none after it.
    pub(crate) last_id: Option<LogId>,
    /// The newest format of its entries.
    pub(crate) format_version: u8,
}

struct RaftLogCache {
    log_state: StoredLogState,
    /// Index of the first entry; 0 unless the log begins later on purpose.
    first_index: u64,
    append_sequence: u64,
    truncation_count: u64,
    cached_entries: VecDeque<CachedEntry>,
    cached_bytes: usize,
}

struct CachedEntry {
    entry: LogEntry,
    append_sequence: u64,
    size_bytes: usize,
}

impl RaftLog {
    pub(crate) fn new(
        keyspace: Keyspace,
        writer: LogWriter,
        log_state: StoredLogState,
        log_format: LogFormatVersion,
        cache_bytes_max: usize,
    ) -> Self {
        let memory = RaftLogCache {
            log_state,
            first_index: 0,
            append_sequence: 0,
            truncation_count: 0,
            cached_entries: VecDeque::new(),
            cached_bytes: 0,
        };
        Self(Arc::new(RaftLogInner {
            keyspace,
            writer,
            log_format,
            cache_bytes_max,
            cache: Mutex::new(memory),
            unreadable_entries: UnreadableEntryReport::default(),
        }))
    }

    /// The thread that writes the log.
    pub(crate) fn writer(&self) -> &LogWriter {
        &self.0.writer
    }

    /// The entries that replication could not read.
    pub(crate) fn unreadable_entries(&self) -> &UnreadableEntryReport {
        &self.0.unreadable_entries
    }

    /// The formats of this node.
    pub(crate) fn log_format(&self) -> &LogFormatVersion {
        &self.0.log_format
    }

    /// The hard state on this node's disk.
    pub(crate) fn hard_state(&self) -> HardState {
        self.0.writer.with_progress(|progress| progress.hard_state)
    }

    /// Waits until all entries that were appended so far are on the disk.
    pub(crate) async fn wait_for_appends(&self) {
        let sequence = self.lock_cache().append_sequence;
        self.0.writer.wait_until_written(sequence).await;
    }

    /// The newest vote.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.lock_cache().log_state.vote
    }

    /// The last entry, committed or not.
    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        self.lock_cache().log_state.last_id
    }

    /// Whether this node has stored neither a vote nor an entry.
    pub(crate) fn is_empty(&self) -> bool {
        self.vote().is_none() && self.last_log_id().is_none()
    }

    /// The last entry that raft no longer needs.
    pub(crate) fn last_purged_id(&self) -> Option<LogId> {
        self.lock_cache().log_state.purged_id
    }

    /// Whether this entry is committed and on the disk. `None`: unknown, since it is after these entries, or
    /// before all that raft still has.
    pub(crate) fn contains_committed(&self, id: &LogId) -> Option<bool> {
        let watermark =
            self.hard_state().committed_id.filter(|watermark| id.index <= watermark.index)?;
        if id.index == watermark.index {
            return Some(*id == watermark);
        }
        match self.term_at(id.index) {
            Some(term) => Some(term == log_term(id)),
            // Terms never decrease along a log.
            None => (log_term(id) > log_term(&watermark)).then_some(false),
        }
    }

    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        {
            let memory = self.lock_cache();
            if let Some(purged_id) =
                memory.log_state.purged_id.filter(|purged_id| index <= purged_id.index)
            {
                return (index == purged_id.index).then(|| log_term(&purged_id));
            }
            let first_index =
                memory.cached_entries.front().map(|cached_entry| cached_entry.entry.log_id.index);
            if let Some(position) =
                first_index.and_then(|first_index| index.checked_sub(first_index))
            {
                return memory
                    .cached_entries
                    .get(position as usize)
                    .map(|cached_entry| log_term(&cached_entry.entry.log_id));
            }
        }
        let entry = self.0.keyspace.get(store_layout::log_key(index)).ok()??;
        raft_values::peek_log_id(index, &entry).ok().map(|id| log_term(&id))
    }

    /// Whether a leader's entries contradict those that are committed and on this disk. That never happens
    /// within one history, and raft does not check it, since it takes entries with the same id for the same.
    /// An earlier leader is refused by its vote.
    pub(crate) fn contradicts_committed(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let Some(watermark) = self.hard_state().committed_id else { return false };
        let is_stale =
            |local_vote: Vote| request.vote.partial_cmp(&local_vote).is_none_or(Ordering::is_lt);
        // The first entry of a request is enough, because it implies all before it.
        let sent_id = request.entries.first().and_then(|first_entry| {
            let position = watermark.index.checked_sub(first_entry.log_id.index)? as usize;
            request
                .entries
                .get(position)
                .or_else(|| request.entries.last())
                .map(|entry| entry.log_id)
        });
        let log_ids = [sent_id.or(request.prev_log_id), request.leader_commit];
        log_ids.iter().flatten().any(|id| self.contains_committed(id) == Some(false))
            && !self.vote().is_some_and(is_stale)
    }

    fn lock_cache(&self) -> MutexGuard<'_, RaftLogCache> {
        lock(&self.0.cache)
    }

    /// The entries `start..end` that raft still needs, up to `bytes_max` (at least one).
    fn read_entries(&self, start: u64, end: u64, bytes_max: usize) -> Result<Vec<LogEntry>> {
        loop {
            let truncations = self.lock_cache().truncation_count;
            let entries = self.try_read_entries(start, end, bytes_max);
            // A new leader may have truncated the log while a reader still used it.
            if entries.is_ok() || self.lock_cache().truncation_count == truncations {
                return entries;
            }
        }
    }

    fn try_read_entries(&self, start: u64, end: u64, bytes_max: usize) -> Result<Vec<LogEntry>> {
        let (start, end, mut cached_entries) = {
            let memory = self.lock_cache();
            let start =
                start.max(memory.log_state.purged_id.map_or(memory.first_index, |id| id.index + 1));
            let end = end.min(memory.log_state.last_id.map_or(0, |id| id.index + 1));
            (start, end, memory.entries_in_cache(start, end, bytes_max))
        };
        if start >= end {
            return Ok(Vec::new());
        }
        let uncached_end = cached_entries.first().map_or(end, |entry| entry.log_id.index);
        if start == uncached_end {
            return Ok(cached_entries);
        }
        let mut entries = self.read_from_disk(start, uncached_end, bytes_max)?;
        // Each of the two parts can have the size limit.
        if bytes_max == usize::MAX {
            entries.append(&mut cached_entries);
        }
        Ok(entries)
    }

    /// Reads `start..end` from fjall, up to `bytes_max`.
    fn read_from_disk(&self, start: u64, end: u64, bytes_max: usize) -> Result<Vec<LogEntry>> {
        let keyspace = &self.0.keyspace;
        let mut items = keyspace.range(store_layout::log_key(start)..store_layout::log_key(end));
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for index in start..end {
            let item =
                items.next().map(|item| unreadable_entries::decode_item(keyspace, index, item));
            let (entry, stored_bytes) = item
                .transpose()?
                .filter(|(entry, _)| entry.log_id.index == index)
                .ok_or_else(|| UnreadableEntry::new(keyspace, index, &anyhow!("it is missing")))?;
            entries.push(entry);
            bytes += stored_bytes;
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(entries)
    }
}

impl RaftLogCache {
    fn entries_in_cache(&self, start: u64, end: u64, bytes_max: usize) -> Vec<LogEntry> {
        let Some(front) =
            self.cached_entries.front().map(|cached_entry| cached_entry.entry.log_id.index)
        else {
            return Vec::new();
        };
        let skip = start.max(front) - front;
        let mut entries = Vec::new();
        let mut bytes = 0;
        let newer_entries = self.cached_entries.iter().skip(skip as usize);
        for cached_entry in
            newer_entries.take_while(|cached_entry| cached_entry.entry.log_id.index < end)
        {
            entries.push(cached_entry.entry.clone());
            bytes += cached_entry.size_bytes;
            if bytes >= bytes_max {
                break;
            }
        }
        entries
    }

    /// Removes the oldest entries that fjall has until the rest fits.
    fn shrink(&mut self, bytes_max: usize, written_sequence: u64) {
        while self.cached_bytes > bytes_max
            && self
                .cached_entries
                .front()
                .is_some_and(|cached_entry| cached_entry.append_sequence <= written_sequence)
        {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        if let Some(cached_entry) = self.cached_entries.pop_front() {
            self.cached_bytes -= cached_entry.size_bytes;
        }
    }
}

fn entry_size(entry: &LogEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(change) => {
            ENTRY_OVERHEAD + change.batch.len() + change.origins.len() + change.sessionless.len()
        }
        _ => ENTRY_OVERHEAD,
    }
}

fn range_bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(excluded_index) => excluded_index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last_index) => last_index.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

fn io_error(error: anyhow::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{error:#}. {REJOIN_ADVICE}"))
}

impl RaftLogReader<TypeConfig> for RaftLog {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<LogEntry>> {
        let (start, end) = range_bounds(&range);
        self.read_entries(start, end, usize::MAX).map_err(io_error)
    }

    /// Only replication calls this. openraft stops after an error, and sends a heartbeat after an empty result.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        let error = match self.read_entries(start, end, READ_BYTES_MAX) {
            Ok(entries) => return Ok(entries),
            Err(error) => error.downcast::<UnreadableEntry>().map_err(io_error)?,
        };
        self.0.unreadable_entries.report(&error);
        tokio::time::sleep(UNREADABLE_RETRY_DELAY).await;
        Ok(Vec::new())
    }

    async fn entries_stream<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = io::Result<LogEntry>> + OptionalSend {
        let (start, end) = range_bounds(&range);
        let log = self.clone();
        let chunks = futures::stream::try_unfold(start, move |next_index| {
            let chunk = log.read_entries(next_index, end, READ_BYTES_MAX).map_err(io_error);
            futures::future::ready(chunk.map(|chunk| {
                let last_index = chunk.last()?.log_id.index;
                Some((futures::stream::iter(chunk.into_iter().map(Ok)), last_index + 1))
            }))
        });
        futures::TryStreamExt::try_flatten(chunks)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.lock_cache().log_state.vote)
    }
}

impl RaftLogStorage<TypeConfig> for RaftLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let memory = self.lock_cache();
        Ok(LogState {
            last_purged_log_id: memory.log_state.purged_id,
            last_log_id: memory.log_state.last_id,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.lock_cache().log_state.vote = Some(*vote);
        let operation = |done_sender| StoreOperation::Vote { vote: *vote, done_sender };
        self.0.writer.send_and_sync(operation).await
    }

    async fn save_committed(&mut self, committed_id: Option<LogId>) -> io::Result<()> {
        let mut memory = self.lock_cache();
        memory.log_state.committed_id = committed_id;
        let last_sequence = memory.append_sequence;
        drop(memory);
        self.0.writer.with_progress(|progress| {
            (progress.committed_id, progress.commit_sequence) = (committed_id, last_sequence)
        });
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.lock_cache().log_state.committed_id)
    }

    async fn append<I>(&mut self, new_entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let written_sequence = self.0.writer.with_progress(|progress| progress.written_sequence);
        let mut memory = self.lock_cache();
        let sequence = memory.append_sequence + 1;
        let mut entries = Vec::new();
        for entry in new_entries {
            memory.append_sequence = sequence;
            let format = raft_values::entry_format(&entry);
            if self.0.log_format.record_appended_format(format) {
                tracing::info!("entry {} is the first with log format {format}", entry.index());
                self.0.writer.send(StoreOperation::Format { format_version: format });
            }
            entries.push((entry.index(), raft_values::encode_entry(&entry).into()));
            let size = entry_size(&entry);
            if memory.log_state.last_id.is_none() {
                memory.first_index = entry.log_id.index;
            }
            memory.log_state.last_id = Some(entry.log_id);
            memory.cached_bytes += size;
            memory.cached_entries.push_back(CachedEntry {
                entry,
                append_sequence: sequence,
                size_bytes: size,
            });
        }
        memory.shrink(self.0.cache_bytes_max, written_sequence);
        let committed_id = memory.log_state.committed_id;
        drop(memory);
        if entries.is_empty() {
            callback.io_completed(Ok(()));
        } else {
            self.0.writer.send(StoreOperation::Append {
                append_sequence: sequence,
                entries,
                committed_id,
                callback,
            });
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last_kept_id: Option<LogId>) -> io::Result<()> {
        let mut memory = self.lock_cache();
        let first_index = last_kept_id.map_or(0, |id| id.index + 1);
        let Some(last_id) = memory.log_state.last_id.filter(|last_id| last_id.index >= first_index)
        else {
            return Ok(());
        };
        while memory
            .cached_entries
            .back()
            .is_some_and(|cached_entry| cached_entry.entry.log_id.index >= first_index)
        {
            if let Some(cached_entry) = memory.cached_entries.pop_back() {
                memory.cached_bytes -= cached_entry.size_bytes;
            }
        }
        memory.log_state.last_id = last_kept_id;
        memory.truncation_count += 1;
        drop(memory);
        self.0.writer.send(StoreOperation::Truncate { first_index, last_index: last_id.index });
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let mut memory = self.lock_cache();
        while memory
            .cached_entries
            .front()
            .is_some_and(|cached_entry| cached_entry.entry.log_id.index <= upto.index)
        {
            memory.pop_front();
        }
        memory.log_state.purged_id = memory.log_state.purged_id.max(Some(upto));
        memory.log_state.last_id = memory.log_state.last_id.max(Some(upto));
        drop(memory);
        self.0.writer.send(StoreOperation::Purge { purged_id: upto });
        Ok(())
    }
}
