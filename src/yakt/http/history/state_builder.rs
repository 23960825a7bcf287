//! Builds a past state from the nearest available state before it, and the log between them, within
//! `yakt.history.memory.bytes`.
//!
//! A request that begins while no other one uses a past state may exceed the limit, so that a cluster of any size has its
//! history. It gets one state, or two for a difference, and all unused states are removed first.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};

use super::committed_log::CommittedLog;
use super::state_cache::{PastState, PastStateCache};
use yakt_core::base::ids::Offset;
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::records::control::ControlRecord;

/// After this time a replay stops, and the next request continues it.
const REPLAY_TIMEOUT_MS: i64 = 10_000;
/// For a state that is more records ahead, a snapshot may be nearer.
pub(super) const REPLAYED_RECORDS_MAX: Offset = 100_000;
/// A snapshot is about this many times as large as its state in memory.
const SNAPSHOT_SIZE_FACTOR: u64 = 2;

/// The state does not fit beside those that other requests use.
#[derive(Debug, thiserror::Error)]
#[error("other requests use the memory for past states")]
pub(super) struct NoMemoryForState;

/// Builds the states of one request. Its methods block, and only one builder exists at a time.
pub(super) struct StateBuilder {
    cache: Arc<PastStateCache>,
    /// The bytes that other requests used when this one began.
    pub(super) bytes_used_by_others: usize,
}

impl StateBuilder {
    pub(super) fn new(cache: Arc<PastStateCache>) -> Self {
        let bytes_used_by_others = *cache.used_bytes.borrow();
        Self { cache, bytes_used_by_others }
    }

    pub(super) fn clock(&self) -> &dyn Clock {
        &*self.cache.clock
    }

    /// The state before the batch that begins at this offset; `None`: the replay took too long. The new state takes the
    /// place of the one that ends at `replaced_offset`, if it is built from that.
    pub(super) fn build(
        &self,
        log: &CommittedLog,
        offset: Offset,
        replaced_offset: Option<Offset>,
    ) -> Result<Option<PastState>> {
        if offset == log.image.end_offset() {
            return Ok(Some(PastState::from_published_image(
                log.image.clone(),
                leader_at_state(log, &log.image),
            )));
        }
        // The log does not continue from a state before its first offset.
        let nearest = self.cache.newest_in_range(log.first_offset()..=offset).filter(|past| {
            let end_offset = past.image.end_offset();
            offset - end_offset <= REPLAYED_RECORDS_MAX
                || log.stored_state_bytes(end_offset, offset).is_none()
        });
        let known_leader = nearest.as_ref().map(|past| (past.image.last_epoch(), past.leader));
        let base = match nearest {
            Some(past) if past.image.end_offset() == offset => return Ok(Some(past)),
            Some(past) => self.image_for_replay(past, log, replaced_offset)?,
            None => self.load_stored_state(log, offset)?,
        };
        let reserve = |image: &Image| self.reserve_memory(image.estimated_bytes());
        let (image, is_complete) = replay_batches(log, base, offset, self.clock(), reserve)?;
        let leader = match known_leader {
            Some((epoch, leader)) if epoch == image.last_epoch() => leader,
            _ => leader_at_state(log, &image),
        };
        let past = self.cache.insert(image, leader);
        Ok(is_complete.then_some(past))
    }

    /// The image of this state for a replay. The state stays in the cache if there is room for both.
    fn image_for_replay(
        &self,
        past: PastState,
        log: &CommittedLog,
        replaced_offset: Option<Offset>,
    ) -> Result<Image> {
        let image = past.image.clone();
        let expected_bytes = image.estimated_bytes().max(log.image.estimated_bytes());
        if replaced_offset != Some(image.end_offset()) && self.cache.can_fit(expected_bytes) {
            self.cache.evict_to_fit(expected_bytes);
            return Ok(image);
        }
        drop(past);
        self.check_memory_available(expected_bytes)?;
        self.cache.remove_unused(image.end_offset());
        self.cache.evict_to_fit(expected_bytes);
        Ok(image)
    }

    /// The newest stored state up to this offset.
    fn load_stored_state(&self, log: &CommittedLog, offset: Offset) -> Result<Image> {
        let snapshot_bytes = log.stored_state_bytes(-1, offset).unwrap_or(0);
        let loaded_bytes = usize::try_from(snapshot_bytes / SNAPSHOT_SIZE_FACTOR)?;
        self.reserve_memory(loaded_bytes.max(log.image.estimated_bytes()))?;
        let image = log.stored_state(-1, offset)?;
        image.with_context(|| format!("no state before offset {offset} is available"))
    }

    /// Makes room for a state of this size that is being built.
    fn reserve_memory(&self, bytes: usize) -> Result<()> {
        self.check_memory_available(bytes)?;
        self.cache.evict_to_fit(bytes);
        Ok(())
    }

    fn check_memory_available(&self, bytes: usize) -> Result<()> {
        ensure!(self.bytes_used_by_others == 0 || self.cache.can_fit(bytes), NoMemoryForState);
        Ok(())
    }
}

/// Applies the whole batches that end at `to` or before. Returns whether it applied all of them. `check` sees the image at
/// the beginning and after each chunk of the log.
pub(super) fn replay_batches(
    log: &CommittedLog,
    mut image: Image,
    to: Offset,
    clock: &dyn Clock,
    check: impl Fn(&Image) -> Result<()>,
) -> Result<(Image, bool)> {
    let started_at = clock.ticks();
    check(&image)?;
    let mut is_complete = image.end_offset() >= to;
    while !is_complete && clock.ticks().ms_since(started_at) <= REPLAY_TIMEOUT_MS {
        for logged_batch in log.read_chunk(image.end_offset(), to)? {
            is_complete = logged_batch.batch.next_offset() >= to;
            if logged_batch.batch.next_offset() <= to {
                logged_batch.batch.verify()?;
                image.apply_batch(&logged_batch.batch, &logged_batch.sessionless)?;
            }
        }
        check(&image)?;
    }
    Ok((image, is_complete))
}

/// The leader at the time of this state: the first record of each epoch names it.
fn leader_at_state(log: &CommittedLog, image: &Image) -> Option<i32> {
    let epoch_start = log.epoch_start(image.last_epoch())?;
    let first_batches = log.read_batches_with_limit(epoch_start, epoch_start + 1, 1).ok()?;
    let records = first_batches.first()?.batch.decode_control().ok()?;
    records.iter().find_map(|record| match record {
        ControlRecord::LeaderChange { leader, .. } => Some(leader.0),
        _ => None,
    })
}
