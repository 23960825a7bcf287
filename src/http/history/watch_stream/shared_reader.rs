//! Shared by all streams of changes: one read of the log, and one text for all clients with the same filter.
//! A commit wakes a single task, however many streams there are. The streams take turns, and with more of
//! them the task pauses longer, so that they do not slow down writes.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use serde::Serialize;
use tokio::sync::{Mutex, watch as watch_channel};

use super::{EventIds, encode_event};
use crate::environment::spawn_blocking;
use crate::feed::PublishedState;
use crate::feed::record_origin::LoggedBatch;
use crate::http::HttpContext;
use crate::http::history::audit_entry::EntryJson;
use crate::http::history::change_filter::ChangeFilter;
use crate::http::history::committed_log::CommittedLog;
use crate::http::history::previous_values::PreviousValues;
use crate::http::legacy::endpoints::quorum_role;
use crate::http::turn_queue::TurnQueue;
use crate::http::v1::deltas::cursor::CursorWriter;
use crate::ids::Offset;
use crate::image::Image;

/// Shortest pause between two reads of the log. Changes in quick succession are then read together.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// Pause for each stream, so that sending takes only a fraction of the time.
const PAUSE_PER_STREAM: Duration = Duration::from_micros(150);
/// Longest pause: users should see a change within a tenth of a second.
const PAUSE_MAX: Duration = Duration::from_millis(75);
/// Bytes of the log to send at a time.
const UPDATE_BYTES: usize = 16 * 1024;
/// Maximum number of texts to keep for one part of the log.
const TEXTS_MAX: usize = 16;

/// The leader, as far as this node knows.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct QuorumUpdate {
    node: i32,
    role: &'static str,
    pub(super) leader: Option<i32>,
    epoch: i32,
}

impl From<&PublishedState> for QuorumUpdate {
    fn from(state: &PublishedState) -> Self {
        let quorum = &state.quorum;
        let leader = state.quorum.leader.map(|leader| leader.0);
        Self { node: quorum.node_id, role: quorum_role(state), leader, epoch: quorum.epoch }
    }
}

/// What the streams can send at some moment.
pub(super) struct WatchUpdate {
    pub(super) quorum: QuorumUpdate,
    /// The offset behind the last record.
    pub(super) end_offset: Offset,
    /// The state at that offset.
    pub(super) image: Image,
    /// `None`: this node has no log yet.
    pub(super) log: Option<Arc<CommittedLog>>,
    pub(super) cursors: CursorWriter,
}

impl From<&PublishedState> for WatchUpdate {
    fn from(state: &PublishedState) -> Self {
        let log = CommittedLog::from_state(state).ok().map(Arc::new);
        Self {
            quorum: state.into(),
            end_offset: state.log.end(),
            image: state.image.clone(),
            log,
            cursors: CursorWriter::new(state),
        }
    }
}

/// Reads the log for all streams. Clones share it.
#[derive(Clone, Default)]
pub(in crate::http) struct SharedLogReader {
    updates: Arc<OnceLock<watch_channel::Receiver<Arc<WatchUpdate>>>>,
    latest_part: Arc<Mutex<RenderedLogPart>>,
    /// The queue in which streams take turns.
    pub(super) turns: TurnQueue,
}

/// A part of the log, and the texts that describe it.
#[derive(Default)]
struct RenderedLogPart {
    start_offset: Offset,
    batches: Vec<LoggedBatch>,
    /// By filter, by whether the entries are folded, and by whether the ids are exact.
    texts_by_filter: Vec<(ChangeFilter, (bool, bool), Bytes)>,
}

impl SharedLogReader {
    /// Updates from now on.
    pub(super) fn subscribe(
        &self,
        context: &HttpContext,
    ) -> watch_channel::Receiver<Arc<WatchUpdate>> {
        let start_reader = || {
            let (update_sender, updates) =
                watch_channel::channel(Arc::new(WatchUpdate::from(&*context.user_visible_state())));
            tokio::spawn(self.clone().read_after_commits(context.clone(), update_sender));
            updates
        };
        self.updates.get_or_init(start_reader).clone()
    }

    /// Reads the log after each commit, until the node stops.
    async fn read_after_commits(
        self,
        context: HttpContext,
        update_sender: watch_channel::Sender<Arc<WatchUpdate>>,
    ) {
        let mut published_state = context.published.clone();
        // Includes commits from before this task began.
        published_state.mark_changed();
        while published_state.changed().await.is_ok() {
            let subscribers = update_sender.receiver_count() - 1;
            let update = WatchUpdate::from(&*context.user_visible_state());
            let previous_end = update_sender.borrow().end_offset;
            if let Some(log) =
                update.log.as_ref().filter(|_| subscribers > 0 && previous_end < update.end_offset)
            {
                // The log is read before the streams wake up, so that none of them has to wait.
                let _ = self.latest_part.lock().await.read_part(previous_end, log).await;
            }
            update_sender.send_replace(Arc::new(update));
            let pause = tokio::time::sleep(read_interval(subscribers));
            // All streams get this part before the next one replaces it.
            self.turns.wait_for_turn().await;
            pause.await;
        }
    }

    /// The text for the next part of the log from this offset on, and where that part ends. `None`: it cannot
    /// be read.
    pub(super) async fn render_next_part(
        &self,
        from: Offset,
        log: &Arc<CommittedLog>,
        filter: &ChangeFilter,
        folds: bool,
        ids: &EventIds,
    ) -> Option<(Bytes, Offset)> {
        let mut latest_part = self.latest_part.lock().await;
        latest_part.read_part(from, log).await.ok()?;
        latest_part.text_for_filter(log, filter, folds, ids).ok()
    }

    /// Works like `render_next_part`, but with old values. The text is not shared, so that other streams do not wait for a past state.
    pub(super) async fn render_with_old_values(
        &self,
        from: Offset,
        log: &Arc<CommittedLog>,
        filter: &ChangeFilter,
        previous_values: &mut PreviousValues,
        ids: &EventIds,
    ) -> Option<(Bytes, Offset)> {
        let mut latest_part = self.latest_part.lock().await;
        latest_part.read_part(from, log).await.ok()?;
        let part = RenderedLogPart {
            start_offset: from,
            batches: latest_part.batches.clone(),
            texts_by_filter: Vec::new(),
        };
        drop(latest_part);
        let entries = part.entries(log, filter, previous_values.should_fold_entries).ok()?;
        let (entries, _) = previous_values.add_to_entries(entries, log, filter).await.ok()?;
        Some((part.render_entries(&entries, ids), part.end_offset()))
    }
}

/// The pause between two reads of the log for this many streams.
fn read_interval(subscribers: usize) -> Duration {
    let total = PAUSE_PER_STREAM.saturating_mul(u32::try_from(subscribers).unwrap_or(u32::MAX));
    total.clamp(PAUSE_MIN, PAUSE_MAX)
}

impl RenderedLogPart {
    /// Reads the part that begins here, unless another stream at the same position has read it already.
    async fn read_part(&mut self, from: Offset, log: &Arc<CommittedLog>) -> Result<()> {
        if self.start_offset == from && !self.batches.is_empty() {
            return Ok(());
        }
        log.wait_until_written().await;
        let log = Arc::clone(log);
        let read_batches =
            move || log.read_batches_with_limit(from, log.end_offset(), UPDATE_BYTES);
        let batches = spawn_blocking(read_batches).await??;
        ensure!(!batches.is_empty(), "the log from offset {from} on is not available");
        *self = Self { start_offset: from, batches, texts_by_filter: Vec::new() };
        Ok(())
    }

    /// The text of this part for a filter, and where the part ends.
    fn text_for_filter(
        &mut self,
        log: &CommittedLog,
        filter: &ChangeFilter,
        folds: bool,
        ids: &EventIds,
    ) -> Result<(Bytes, Offset)> {
        let form = (folds, ids.is_exact);
        if let Some((.., text)) = self
            .texts_by_filter
            .iter()
            .find(|cached_text| (&cached_text.0, cached_text.1) == (filter, form))
        {
            return Ok((text.clone(), self.end_offset()));
        }
        let text = self.render_entries(&self.entries(log, filter, folds)?, ids);
        if self.texts_by_filter.len() < TEXTS_MAX {
            self.texts_by_filter.push((filter.clone(), form, text.clone()));
        }
        Ok((text, self.end_offset()))
    }

    fn end_offset(&self) -> Offset {
        self.batches.last().map_or(self.start_offset, |last_batch| last_batch.batch.next_offset())
    }

    fn entries(
        &self,
        log: &CommittedLog,
        filter: &ChangeFilter,
        folds: bool,
    ) -> Result<Vec<EntryJson>> {
        let mut entries = Vec::new();
        for logged_batch in &self.batches {
            entries.extend(log.matching_entries(logged_batch, filter)?);
        }
        // The first batch may begin with entries that the client has.
        entries.retain(|entry| entry.end_offset() > self.start_offset);
        if folds {
            entries.iter_mut().for_each(EntryJson::truncate_changes);
        }
        Ok(entries)
    }

    fn render_entries(&self, entries: &[EntryJson], ids: &EventIds) -> Bytes {
        let mut text = Vec::new();
        let mut entries = entries.iter().peekable();
        for logged_batch in &self.batches {
            let next_offset = logged_batch.batch.next_offset();
            while let Some(entry) = entries.next_if(|entry| entry.offset < next_offset) {
                let is_last = entries.peek().is_none_or(|entry| entry.offset >= next_offset);
                let end_offset = if is_last { next_offset } else { entry.end_offset() };
                let id = ids.in_epoch(end_offset, logged_batch.batch.epoch());
                text.extend_from_slice(&encode_event("change", Some(&id), entry));
            }
        }
        text.into()
    }
}
