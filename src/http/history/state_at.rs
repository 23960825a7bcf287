//! Past states, for the parameter `at`.
//!
//! A past state is built from the nearest available state before it, and the log between them. One is built
//! at a time, on a blocking thread, and other requests wait. The last ones are kept for a while, so that a
//! client that steps through time waits only for the changes between the steps. States share their unchanged
//! parts.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::extract::{FromRequestParts, Query};
use axum::http::StatusCode;
use axum::http::request::Parts;
use serde::Deserialize;

use super::committed_log::CommittedLog;
use super::offset_or_time::{OffsetOrTime, PositionParser};
use super::work_queue::WorkQueue;
use crate::feed::PublishedState;
use crate::http::HttpContext;
use crate::http::query_parameters::query_parameters;
use crate::http::response::HttpError;
use crate::http::site_check::check_name;
use crate::ids::{Millis, Offset, Stamp};
use crate::image::Image;
use crate::locks::lock;
use crate::records::control::ControlRecord;
use crate::time_and_random::{Clock, Ticks};

/// Maximum number of past states to keep.
const CACHED_STATES_MAX: usize = 3;
/// How long a past state is kept after its last use.
const CACHE_TTL: Duration = Duration::from_secs(30);
/// After this time a replay stops, and the next request continues it.
const REPLAY_TIMEOUT_MS: i64 = 10_000;
/// A caller's clock may be this far ahead of the node's.
const CLOCK_SKEW_MAX_MS: Millis = 60_000;

/// The state for a response. Permissions are always checked against the newest state.
pub(crate) struct RequestedState {
    /// The newest state.
    pub(crate) latest: Arc<PublishedState>,
    /// The state that `at` selects; `None`: the newest.
    past: Option<PastState>,
}

/// A state of the past.
#[derive(Clone)]
pub(crate) struct PastState {
    pub(crate) image: Image,
    /// The leader at that time, if the log still names it.
    pub(crate) leader: Option<i32>,
}

impl RequestedState {
    /// The requested state.
    pub(crate) fn image(&self) -> &Image {
        self.past.as_ref().map_or(&self.latest.image, |past| &past.image)
    }

    /// The requested state, if it is not the newest.
    pub(crate) fn past(&self) -> Option<&PastState> {
        self.past.as_ref()
    }
}

query_parameters! {
    /// The parameter of all routes that answer from a state.
    #[derive(Deserialize)]
    pub(crate) struct StateAtQuery {
        /// Return a past state: an end offset, a time, or how long ago, like -2h.
        at: Option<String> = Position,
    }
}

impl FromRequestParts<HttpContext> for RequestedState {
    type Rejection = HttpError;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &HttpContext,
    ) -> Result<Self, HttpError> {
        let query = Query::<StateAtQuery>::try_from_uri(&parts.uri);
        let Query(StateAtQuery { at }) =
            query.map_err(|error| HttpError::bad_request(format!("{error}.")))?;
        let latest = context.current_state();
        let Some(at) = at else { return Ok(Self { latest, past: None }) };
        check_name(&parts.headers, &parts.extensions)?;
        let Ok(positions) = PositionParser::from_request_parts(parts, context).await;
        let position = positions.parse("at", &at)?;
        let states = parts.extensions.get::<PastStates>().cloned().unwrap_or_default();
        let past = states.state_at(&latest, position, &context.clock).await?;
        Ok(Self { latest, past: Some(past) })
    }
}

/// Builds past states, and keeps the last ones. Clones share them.
#[derive(Clone)]
pub(crate) struct PastStates {
    /// Each with the time of its last use.
    cache: Arc<Mutex<Vec<(Ticks, PastState)>>>,
    pub(crate) queue: WorkQueue,
}

impl Default for PastStates {
    fn default() -> Self {
        Self { cache: Arc::default(), queue: WorkQueue::new("past-states") }
    }
}

impl PastStates {
    /// The state as of this moment.
    pub(crate) async fn state_at(
        &self,
        latest: &Arc<PublishedState>,
        position: OffsetOrTime,
        clock: &Arc<dyn Clock>,
    ) -> Result<PastState, HttpError> {
        let log = CommittedLog::from_state(latest)?;
        log.wait_until_written().await;
        let states = self.clone();
        let task_clock = Arc::clone(clock);
        let state = self.queue.run(move || states.find(&log, position, &*task_clock)).await??;
        self.expire_later(clock);
        Ok(state)
    }

    /// Drops the kept states when they have not been used for a while.
    pub(super) fn expire_later(&self, clock: &Arc<dyn Clock>) {
        if lock(&self.cache).is_empty() {
            return;
        }
        let states = self.clone();
        let clock = Arc::clone(clock);
        tokio::spawn(async move {
            tokio::time::sleep(CACHE_TTL).await;
            let now = clock.ticks();
            let is_fresh =
                |last_used: Ticks| now.ms_since(last_used) < CACHE_TTL.as_millis() as i64;
            lock(&states.cache).retain(|(last_used, _)| is_fresh(*last_used));
        });
    }

    /// Blocks.
    fn find(
        &self,
        log: &CommittedLog,
        position: OffsetOrTime,
        clock: &dyn Clock,
    ) -> Result<Result<PastState, HttpError>> {
        let (oldest, end) = (log.oldest_state(), log.end());
        let offset = match position {
            OffsetOrTime::Offset(offset) if offset > end => {
                let text = format!("Offset {offset} is beyond the end, {end}.");
                return Ok(Err(HttpError::bad_request(text)));
            }
            OffsetOrTime::Time(time) if time > clock.now() + CLOCK_SKEW_MAX_MS => {
                return Ok(Err(HttpError::bad_request("That time is in the future.")));
            }
            OffsetOrTime::Offset(offset) => offset,
            OffsetOrTime::Time(time) => {
                log.offset_of(OffsetOrTime::Time(time.saturating_add(1)))?
            }
        };
        let is_older = |past: &PastState| match position {
            OffsetOrTime::Offset(_) => false,
            OffsetOrTime::Time(time) => past.image.last_time() > time,
        };
        let deleted_error = |time| HttpError::history_deleted(Stamp { offset: oldest, time });
        if offset < oldest {
            return Ok(Err(deleted_error(log.time_at(oldest)?)));
        }
        Ok(match self.build(log, offset, clock)? {
            Some(past) if is_older(&past) => Err(deleted_error(log.time_at(oldest)?)),
            Some(past) => Ok(past),
            None => {
                let text = "The state at that moment is still being computed. Repeat the request \
                            to continue.";
                Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text))
            }
        })
    }

    /// The state at this offset; `None`: the replay took too long.
    pub(super) fn build(
        &self,
        log: &CommittedLog,
        offset: Offset,
        clock: &dyn Clock,
    ) -> Result<Option<PastState>> {
        // The log does not continue from a state before its first offset.
        let is_usable =
            |past: &PastState| (log.first()..=offset).contains(&past.image.end_offset());
        let nearest = {
            let mut cache = lock(&self.cache);
            let candidates = cache.iter_mut().filter(|(_, past)| is_usable(past));
            candidates.max_by_key(|(_, past)| past.image.end_offset()).map(|(last_used, past)| {
                *last_used = clock.ticks();
                past.clone()
            })
        };
        let nearest_offset = nearest.as_ref().map_or(-1, |past| past.image.end_offset());
        if let Some(past) = nearest.clone().filter(|_| nearest_offset == offset) {
            return Ok(Some(past.visible()));
        }
        let image = match log.stored_state(nearest_offset, offset)? {
            Some(stored) => stored,
            None => {
                ensure!(nearest.is_some(), "no state before offset {offset} is available");
                nearest.map(|past| past.image).unwrap_or_default()
            }
        };
        let (image, is_complete) = replay(log, image, offset, clock)?;
        let state = PastState { leader: leader(log, &image), image };
        let mut cache = lock(&self.cache);
        cache.retain(|(_, past)| past.image.end_offset() != state.image.end_offset());
        cache.push((clock.ticks(), state.clone()));
        if cache.len() > CACHED_STATES_MAX {
            cache.sort_by_key(|(last_used, _)| *last_used);
            cache.remove(0);
        }
        drop(cache);
        Ok(is_complete.then(|| state.visible()))
    }
}

impl PastState {
    /// Leaves out an unfinished metadata transaction.
    fn visible(self) -> Self {
        Self { image: self.image.visible().clone(), ..self }
    }
}

/// Applies the whole batches that end at `to` or before. Returns whether it applied all of them.
pub(super) fn replay(
    log: &CommittedLog,
    mut image: Image,
    to: Offset,
    clock: &dyn Clock,
) -> Result<(Image, bool)> {
    let started_at = clock.ticks();
    while image.end_offset() < to {
        if clock.ticks().ms_since(started_at) > REPLAY_TIMEOUT_MS {
            return Ok((image, false));
        }
        for logged in log.read_chunk(image.end_offset(), to)? {
            if logged.batch.next_offset() > to {
                return Ok((image, true));
            }
            logged.batch.verify()?;
            image.apply_batch(&logged.batch, &logged.sessionless)?;
        }
    }
    Ok((image, true))
}

/// The leader at the time of this state: the first record of each epoch names it.
fn leader(log: &CommittedLog, image: &Image) -> Option<i32> {
    let epoch_start = log.epoch_start(image.last_epoch())?;
    let first = log.read_chunk(epoch_start, epoch_start + 1).ok()?;
    let records = first.first()?.batch.decode_control().ok()?;
    records.iter().find_map(|record| match record {
        ControlRecord::LeaderChange { leader, .. } => Some(leader.0),
        _ => None,
    })
}
