//! Reads and describes the log once for all streams of changes. A commit wakes a single task, however many streams there
//! are. The streams take turns, and with more of them the task pauses longer, so that they do not slow down writes.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;
use tokio::sync::{Mutex as AsyncMutex, watch as watch_channel};

use super::log_part::DescribedPart;
use crate::feed::PublishedState;
use crate::http::NodeContext;
use crate::http::history::committed_log::CommittedLog;
use crate::http::history::deleted_names::DeletedNames;
use crate::http::legacy::endpoints::quorum_role;
use crate::http::v1::deltas::cursor::CursorWriter;
use crate::system::environment::spawn_blocking;
use crate::system::turn_queue::TurnQueue;
use yakt_core::base::ids::Offset;
use yakt_core::base::locks::lock;
use yakt_core::image::Image;

/// Shortest pause between two reads of the log. Changes in quick succession are then read together.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// Pause for each stream, so that sending takes only a fraction of the time.
const PAUSE_PER_STREAM: Duration = Duration::from_micros(150);
/// Longest pause: users should see a change within a tenth of a second.
const PAUSE_MAX: Duration = Duration::from_millis(75);
/// Most described parts that are kept, for streams at different positions.
const PARTS_MAX: usize = 8;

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

impl WatchUpdate {
    pub(super) fn new(state: &PublishedState, names: DeletedNames) -> Self {
        let log = CommittedLog::from_state(state).ok().map(|log| Arc::new(log.with_names(names)));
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
    parts: Arc<PartCache>,
    /// The queue in which streams take turns.
    pub(super) turns: TurnQueue,
}

#[derive(Default)]
struct PartCache {
    /// The part that was used last comes first.
    parts: Mutex<VecDeque<Arc<DescribedPart>>>,
    /// Held while a part is read, so that each is read once.
    recent_read: AsyncMutex<()>,
    /// The same for parts that may need a search for names. Streams at the present do not wait for those.
    old_read: AsyncMutex<()>,
}

impl SharedLogReader {
    /// Updates from now on.
    pub(super) fn subscribe(
        &self,
        context: &NodeContext,
        names: DeletedNames,
    ) -> watch_channel::Receiver<Arc<WatchUpdate>> {
        let start_reader = || {
            let (update_sender, updates) = watch_channel::channel(Arc::new(WatchUpdate::new(
                &context.user_visible_state(),
                names.clone(),
            )));
            tokio::spawn(self.clone().read_after_commits(context.clone(), names, update_sender));
            updates
        };
        self.updates.get_or_init(start_reader).clone()
    }

    /// Reads the log after each commit, until the node stops.
    async fn read_after_commits(
        self,
        context: NodeContext,
        names: DeletedNames,
        update_sender: watch_channel::Sender<Arc<WatchUpdate>>,
    ) {
        let mut published_state = context.published.clone();
        // Includes commits from before this task began.
        published_state.mark_changed();
        while published_state.changed().await.is_ok() {
            let subscribers = update_sender.receiver_count() - 1;
            let update = WatchUpdate::new(&context.user_visible_state(), names.clone());
            let previous_end = update_sender.borrow().end_offset;
            if let Some(log) =
                update.log.as_ref().filter(|_| subscribers > 0 && previous_end < update.end_offset)
            {
                // The log is read before the streams wake up, so that none of them has to wait.
                let _ = self.part_at(previous_end, log).await;
            }
            update_sender.send_replace(Arc::new(update));
            let pause = tokio::time::sleep(read_interval(subscribers));
            // All streams get this part before the next one is read.
            self.turns.wait_for_turn().await;
            pause.await;
        }
    }

    /// The part of the log that begins here. It is read unless another stream at the same position has done so.
    pub(super) async fn part_at(
        &self,
        from: Offset,
        log: &Arc<CommittedLog>,
    ) -> Result<Arc<DescribedPart>> {
        let cache = &*self.parts;
        if let Some(part) = cache.get(from) {
            return Ok(part);
        }
        let is_recent = log.resource_names.is_complete_from(from);
        let _reading = if is_recent { &cache.recent_read } else { &cache.old_read }.lock().await;
        if let Some(part) = cache.get(from) {
            return Ok(part);
        }
        log.wait_until_written().await;
        let log = Arc::clone(log);
        let part = Arc::new(spawn_blocking(move || DescribedPart::read(&log, from)).await??);
        let mut parts = lock(&cache.parts);
        parts.push_front(Arc::clone(&part));
        parts.truncate(PARTS_MAX);
        Ok(part)
    }
}

impl PartCache {
    fn get(&self, start_offset: Offset) -> Option<Arc<DescribedPart>> {
        let mut parts = lock(&self.parts);
        let position = parts.iter().position(|part| part.start_offset == start_offset)?;
        let part = parts.remove(position)?;
        parts.push_front(Arc::clone(&part));
        Some(part)
    }
}

/// The pause between two reads of the log for this many streams.
fn read_interval(subscribers: usize) -> Duration {
    let total = PAUSE_PER_STREAM.saturating_mul(u32::try_from(subscribers).unwrap_or(u32::MAX));
    total.clamp(PAUSE_MIN, PAUSE_MAX)
}
