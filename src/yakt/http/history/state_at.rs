//! Past states, for the parameter `at`.
//!
//! One request at a time builds its states, in a queue for large reads. The last ones are kept for a while, so that a
//! client that steps through time waits only for the changes between the steps. A request whose state does not fit the
//! memory waits until others have ended.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;
use axum::body::Body;
use axum::extract::{FromRequestParts, Query};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use futures::StreamExt;
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::committed_log::CommittedLog;
use super::history_gap::GapCheck;
use super::node_lag::check_has_log;
use super::offset_or_time::{OffsetOrTime, PositionParser, is_now};
use super::state_builder::{NoMemoryForState, StateBuilder};
pub(crate) use super::state_cache::PastState;
use super::state_cache::PastStateCache;
use super::work_queue::WorkQueue;
use crate::feed::PublishedState;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::query_parameters::query_parameters;
use crate::http::response::HttpError;
use yakt_core::base::ids::{Millis, Stamp};
use yakt_core::base::refusal;
use yakt_core::image::Image;

/// How long a request waits for memory that other requests use.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which unused states are looked for, while there are states.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);
/// A caller's clock may be this far ahead of the node's.
const CLOCK_SKEW_MAX_MS: Millis = 60_000;

/// The routes that show why a node has no log, and answer without one.
const NODE_ROUTES: [&str; 2] = ["/v1/quorum", "/v1/cluster"];

/// The state for a response. Permissions are always checked against the newest state.
#[derive(Clone)]
pub(crate) struct RequestedState {
    /// The newest state.
    pub(crate) latest_state: Arc<PublishedState>,
    /// The state that `at` selects; `None`: the newest.
    past_state: Option<PastState>,
    /// Whether `at` is an offset, so that it selects the same state in every request.
    pub(crate) is_fixed: bool,
}

/// Gives the state of its first request to all further requests with this extension: the pages of one file.
#[derive(Clone, Default)]
pub(crate) struct PinnedState(Arc<OnceLock<RequestedState>>);

impl RequestedState {
    /// The requested state.
    pub(crate) fn image(&self) -> &Image {
        self.past_state.as_ref().map_or(&self.latest_state.image, |past| &past.image)
    }

    /// The requested state, if it is not the newest.
    pub(crate) fn past_state(&self) -> Option<&PastState> {
        self.past_state.as_ref()
    }
}

query_parameters! {
    /// The parameter of all routes that answer from a state.
    #[derive(Deserialize)]
    pub(crate) struct StateAtQuery {
        /// Return a past state: an end offset, a cursor, a time, or how long ago, like -2h.
        at: Option<String> = Position,
    }
}

impl FromRequestParts<Arc<NodeContext>> for RequestedState {
    type Rejection = HttpError;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &Arc<NodeContext>,
    ) -> Result<Self, HttpError> {
        let state = match parts.extensions.get().cloned() {
            None => Self::select(parts, context).await?,
            Some(PinnedState(pinned)) => match pinned.get() {
                Some(state) => state.clone(),
                None => {
                    let state = Box::pin(Self::select(parts, context)).await?;
                    pinned.get_or_init(|| state).clone()
                }
            },
        };
        if let Some(past) = &state.past_state {
            let client = parts.extensions.get::<Arc<HttpCaller>>();
            client.ok_or_else(refusal::internal)?.read_past_state(past.image.end_offset());
        }
        Ok(state)
    }
}

impl RequestedState {
    async fn select(parts: &mut Parts, context: &Arc<NodeContext>) -> Result<Self, HttpError> {
        let query = Query::<StateAtQuery>::try_from_uri(&parts.uri);
        let Query(StateAtQuery { at: at_parameter }) =
            query.map_err(|error| HttpError::bad_request(format!("{error}.")))?;
        let latest_state = context.current_state();
        if !NODE_ROUTES.contains(&parts.uri.path()) {
            check_has_log(&latest_state)?;
        }
        let Some(at_parameter) = at_parameter else {
            return Ok(Self { latest_state, past_state: None, is_fixed: false });
        };
        let Ok(positions) = PositionParser::from_request_parts(parts, context).await;
        let position = if is_now(&at_parameter) {
            OffsetOrTime::Offset(latest_state.image.end_offset())
        } else {
            positions.parse("at", &at_parameter)?
        };
        let states = parts.extensions.get::<PastStates>().ok_or_else(refusal::internal)?;
        let log = CommittedLog::from_state(&latest_state)?;
        log.wait_until_written().await;
        let past = states
            .run_with_builder(move |builder| build_past_state(builder, &log, position))
            .await?;
        let gap_check = GapCheck::from_request_parts(parts, context).await?;
        let past = gap_check.check_past_state(&latest_state, past).await?;
        let is_fixed = matches!(position, OffsetOrTime::Offset(_)) && !is_now(&at_parameter);
        Ok(Self { latest_state, past_state: Some(past), is_fixed })
    }
}

impl PastState {
    /// Counts this state as used until the body of this response, which streams its image, is dropped.
    pub(crate) fn keep_until_sent(&self, response: Response) -> Response {
        let state = self.clone();
        response.map(|body| {
            Body::from_stream(body.into_data_stream().inspect(move |_| {
                let _state = &state;
            }))
        })
    }
}

/// Runs the requests that need past states. Clones share the states.
#[derive(Clone)]
pub(crate) struct PastStates {
    cache: Arc<PastStateCache>,
    queue: WorkQueue,
    /// Held by the task that removes unused states.
    expiry_permit: Arc<Semaphore>,
}

impl PastStates {
    pub(crate) fn new(context: &NodeContext) -> Self {
        let bytes_max = usize::try_from(context.settings.yakt_history_memory_bytes);
        Self {
            cache: PastStateCache::new(bytes_max.unwrap_or(usize::MAX), Arc::clone(&context.clock)),
            queue: WorkQueue::new("past-states"),
            expiry_permit: Arc::new(Semaphore::new(1)),
        }
    }

    /// Runs `work` after that of earlier requests. If it gets no memory for a state, it begins again when another request
    /// has ended. It holds no state meanwhile, so requests cannot wait for each other.
    pub(super) async fn run_with_builder<T: Send + 'static>(
        &self,
        mut work: impl FnMut(&StateBuilder) -> Result<T> + Send + 'static,
    ) -> Result<T, HttpError> {
        let mut deadline = None;
        loop {
            let attempt = self.bind_builder(move |builder| match work(builder) {
                Err(error) if error.is::<NoMemoryForState>() => {
                    Ok(Err((work, builder.bytes_used_by_others)))
                }
                result => result.map(Ok),
            });
            let blocking_bytes;
            (work, blocking_bytes) = match self.queue.run(attempt).await? {
                Ok(result) => return Ok(result),
                Err(retry) => retry,
            };
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + MEMORY_TIMEOUT);
            let mut used_bytes = self.cache.used_bytes.subscribe();
            let memory_release = used_bytes.wait_for(|bytes| *bytes < blocking_bytes);
            if Instant::now() >= deadline || timeout_at(deadline, memory_release).await.is_err() {
                let text = format!(
                    "Other requests use the memory for past states. Try again later, or raise \
                     yakt.history.memory.bytes ({}).",
                    self.cache.bytes_max
                );
                return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text));
            }
        }
    }

    /// Runs `work` once, however many requests wait. A stream or a download cannot be refused after it has begun.
    pub(super) async fn run_without_limit<T: Send + 'static>(
        &self,
        work: impl FnOnce(&StateBuilder) -> Result<T> + Send + 'static,
    ) -> Result<T, HttpError> {
        self.queue.run_without_limit(self.bind_builder(work)).await
    }

    /// A job for the queue that calls `work` with a new builder.
    fn bind_builder<T, W: FnOnce(&StateBuilder) -> T>(
        &self,
        work: W,
    ) -> impl FnOnce() -> T + use<T, W> {
        let states = self.clone();
        let runtime = tokio::runtime::Handle::current();
        move || {
            let result = work(&StateBuilder::new(Arc::clone(&states.cache)));
            // Not after the wait for the result: the client may have gone by then.
            states.start_expiry_task(&runtime);
            result
        }
    }

    /// Starts the task that removes unused states, unless it runs. It ends with the last state.
    fn start_expiry_task(&self, runtime: &tokio::runtime::Handle) {
        let Ok(permit) = Arc::clone(&self.expiry_permit).try_acquire_owned() else { return };
        let states = self.clone();
        runtime.spawn(async move {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            drop(permit);
            let runtime = tokio::runtime::Handle::current();
            let queue = states.queue.clone();
            let expire = move || {
                states.cache.remove_expired();
                if !states.cache.is_empty() {
                    states.start_expiry_task(&runtime);
                }
                Ok(())
            };
            // If the queue is full, the requests in it start the task again.
            let _ = queue.run(expire).await;
        });
    }
}

/// The state as of this moment. Blocks.
pub(super) fn build_past_state(
    builder: &StateBuilder,
    log: &CommittedLog,
    position: OffsetOrTime,
) -> Result<Result<PastState, HttpError>> {
    let (oldest_offset, end) = (log.oldest_state_offset(), log.end_offset());
    let offset = match position {
        OffsetOrTime::Offset(offset) if offset > end => {
            let text = format!("Offset {offset} is beyond the end, {end}.");
            return Ok(Err(HttpError::bad_request(text)));
        }
        OffsetOrTime::Time(time) if time > builder.clock().now() + CLOCK_SKEW_MAX_MS => {
            return Ok(Err(HttpError::bad_request("That time is in the future.")));
        }
        OffsetOrTime::Offset(offset) => offset,
        OffsetOrTime::Time(time) => {
            log.resolve_offset(OffsetOrTime::Time(time.saturating_add(1)))?
        }
    };
    let is_older = |past: &PastState| match position {
        OffsetOrTime::Offset(_) => false,
        OffsetOrTime::Time(time) => past.image.last_time() > time,
    };
    let deleted_error = |time| HttpError::history_deleted(Stamp { offset: oldest_offset, time });
    if offset < oldest_offset {
        return Ok(Err(deleted_error(log.time_at_offset(oldest_offset)?)));
    }
    let past = builder.build(log, log.batch_start(offset)?.max(oldest_offset), None)?;
    Ok(match past.map(PastState::without_open_transaction) {
        Some(past) if is_older(&past) => Err(deleted_error(log.time_at_offset(oldest_offset)?)),
        Some(past) => Ok(past),
        None => {
            let text = "The state at that moment is still being computed. Repeat the request \
                        to continue.";
            Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text))
        }
    })
}
