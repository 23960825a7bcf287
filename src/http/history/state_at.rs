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
use crate::http::openapi::{MOMENT, Parameter};
use crate::http::response::HttpError;
use crate::http::site_check::check_name;
use crate::ids::{Millis, Offset, Stamp};
use crate::image::Image;
use crate::locks::lock;
use crate::records::control::ControlRecord;
use crate::time_and_random::{Clock, Ticks};

/// Maximum number of past states to keep.
const KEPT_MAX: usize = 3;
/// How long a past state is kept after its last use.
const KEPT_FOR: Duration = Duration::from_secs(30);
/// After this time a replay stops, and the next request continues it.
const REPLAY_MAX_MS: i64 = 10_000;
/// A caller's clock may be this far ahead of the node's.
const AHEAD_MAX_MS: Millis = 60_000;

/// The parameter of all routes that answer from a state.
pub(crate) const AT: &[Parameter] = &[Parameter {
    name: "at",
    about: "Return a past state: an end offset, a time, or how long ago, like -2h.",
    kind: MOMENT,
}];

/// The state for a response. Permissions are always checked against the newest state.
pub(crate) struct RequestedState {
    /// The newest state.
    pub(crate) now: Arc<PublishedState>,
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
        self.past.as_ref().map_or(&self.now.image, |past| &past.image)
    }

    /// The requested state, if it is not the newest.
    pub(crate) fn past(&self) -> Option<&PastState> {
        self.past.as_ref()
    }
}

#[derive(Deserialize)]
struct StateAtQuery {
    at: Option<String>,
}

impl FromRequestParts<HttpContext> for RequestedState {
    type Rejection = HttpError;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &HttpContext,
    ) -> Result<Self, HttpError> {
        let asked = Query::<StateAtQuery>::try_from_uri(&parts.uri);
        let Query(StateAtQuery { at }) =
            asked.map_err(|error| HttpError::bad(format!("{error}.")))?;
        let now = context.now();
        let Some(at) = at else { return Ok(Self { now, past: None }) };
        check_name(&parts.headers, &parts.extensions)?;
        let Ok(positions) = PositionParser::from_request_parts(parts, context).await;
        let moment = positions.parse("at", &at)?;
        let states = parts.extensions.get::<PastStates>().cloned().unwrap_or_default();
        let past = states.at(&now, moment, &context.clock).await?;
        Ok(Self { now, past: Some(past) })
    }
}

/// Builds past states, and keeps the last ones. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct PastStates {
    /// Each with the time of its last use.
    kept: Arc<Mutex<Vec<(Ticks, PastState)>>>,
    pub(crate) turns: WorkQueue,
}

impl PastStates {
    /// The state as of this moment.
    pub(crate) async fn at(
        &self,
        now: &Arc<PublishedState>,
        moment: OffsetOrTime,
        clock: &Arc<dyn Clock>,
    ) -> Result<PastState, HttpError> {
        let log = CommittedLog::of(now)?;
        log.until_written().await;
        let (states, ticking) = (self.clone(), Arc::clone(clock));
        let made = self.turns.run(move || states.find(&log, moment, &*ticking)).await??;
        self.expire_later(clock);
        Ok(made)
    }

    /// Drops the kept states when they have not been used for a while.
    pub(super) fn expire_later(&self, clock: &Arc<dyn Clock>) {
        if lock(&self.kept).is_empty() {
            return;
        }
        let (states, clock) = (self.clone(), Arc::clone(clock));
        tokio::spawn(async move {
            tokio::time::sleep(KEPT_FOR).await;
            let now = clock.ticks();
            let is_wanted = |used: Ticks| now.ms_since(used) < KEPT_FOR.as_millis() as i64;
            lock(&states.kept).retain(|(used, _)| is_wanted(*used));
        });
    }

    /// Blocks.
    fn find(
        &self,
        log: &CommittedLog,
        moment: OffsetOrTime,
        clock: &dyn Clock,
    ) -> Result<Result<PastState, HttpError>> {
        let (oldest, end) = (log.oldest_state(), log.end());
        let offset = match moment {
            OffsetOrTime::Offset(offset) if offset > end => {
                let text = format!("Offset {offset} is beyond the end, {end}.");
                return Ok(Err(HttpError::bad(text)));
            }
            OffsetOrTime::Time(time) if time > clock.now() + AHEAD_MAX_MS => {
                return Ok(Err(HttpError::bad("That time is in the future.")));
            }
            OffsetOrTime::Offset(offset) => offset,
            OffsetOrTime::Time(time) => {
                log.offset_of(OffsetOrTime::Time(time.saturating_add(1)))?
            }
        };
        let is_older = |past: &PastState| match moment {
            OffsetOrTime::Offset(_) => false,
            OffsetOrTime::Time(time) => past.image.last_time() > time,
        };
        let gone = |time| HttpError::history_deleted(Stamp { offset: oldest, time });
        if offset < oldest {
            return Ok(Err(gone(log.time_at(oldest)?)));
        }
        Ok(match self.make(log, offset, clock)? {
            Some(past) if is_older(&past) => Err(gone(log.time_at(oldest)?)),
            Some(past) => Ok(past),
            None => {
                let text = "The state at that moment is still being computed. Repeat the request \
                            to continue.";
                Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text))
            }
        })
    }

    /// The state at this offset; `None`: the replay took too long.
    pub(super) fn make(
        &self,
        log: &CommittedLog,
        offset: Offset,
        clock: &dyn Clock,
    ) -> Result<Option<PastState>> {
        // The log does not continue from a state before its first offset.
        let before = |past: &PastState| (log.first()..=offset).contains(&past.image.end_offset());
        let nearest = {
            let mut kept = lock(&self.kept);
            let found = kept.iter_mut().filter(|(_, past)| before(past));
            found.max_by_key(|(_, past)| past.image.end_offset()).map(|(used, past)| {
                *used = clock.ticks();
                past.clone()
            })
        };
        let at = nearest.as_ref().map_or(-1, |past| past.image.end_offset());
        if let Some(past) = nearest.clone().filter(|_| at == offset) {
            return Ok(Some(past.visible()));
        }
        let image = match log.kept_state(at, offset)? {
            Some(nearer) => nearer,
            None => {
                ensure!(nearest.is_some(), "no state before offset {offset} is available");
                nearest.map(|past| past.image).unwrap_or_default()
            }
        };
        let (image, is_there) = replay(log, image, offset, clock)?;
        let made = PastState { leader: leader(log, &image), image };
        let mut kept = lock(&self.kept);
        kept.retain(|(_, past)| past.image.end_offset() != made.image.end_offset());
        kept.push((clock.ticks(), made.clone()));
        if kept.len() > KEPT_MAX {
            kept.sort_by_key(|(used, _)| *used);
            kept.remove(0);
        }
        drop(kept);
        Ok(is_there.then(|| made.visible()))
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
    let begun = clock.ticks();
    while image.end_offset() < to {
        if clock.ticks().ms_since(begun) > REPLAY_MAX_MS {
            return Ok((image, false));
        }
        for logged in log.read_on(image.end_offset(), to)? {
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
    let begun = log.epoch_start(image.last_epoch())?;
    let first = log.read_on(begun, begun + 1).ok()?;
    let records = first.first()?.batch.decode_control().ok()?;
    records.iter().find_map(|record| match record {
        ControlRecord::LeaderChange { leader, .. } => Some(leader.0),
        _ => None,
    })
}
