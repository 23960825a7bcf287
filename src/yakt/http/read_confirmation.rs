//! Makes reads linearizable: before a node answers, it applies all that a confirmed leader had decided when the request arrived.
//!
//! Concurrent reads share their confirmation. One runs at a time, and all reads that arrive meanwhile wait for the next one.
//! None may use the one that runs, because a write can have been acknowledged since it began.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, Request, StatusCode, header};
use futures::FutureExt;
use futures::future::Shared;
use tokio::time::{Instant, sleep, timeout};

use super::NodeContext;
use super::query_parameters::parameters_of;
use super::response::HttpError;
use crate::controller::BoxedFuture;
use crate::system::environment::spawn;
use yakt_core::base::locks::lock;

/// The parameter with which a read asks for the node's own state.
pub(super) const CONSISTENT: &str = "consistent";
/// The warning for that state.
pub(super) const UNCONFIRMED_WARNING: &str =
    "This is the state of one node, and may lack committed changes.";

/// Longest wait of a read. A follower responds to its leader only after its own syncs, which can take seconds.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);
/// A node whose last record is younger than this has had a leader a moment ago, so its reads wait this long for the next one.
const ELECTION_WAIT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(25);
/// `yakt status` reads these unconfirmed, also to report that the node's state is wrong.
const STATUS_PATHS: [&str; 2] = ["/v1/cluster", "/v1/brokers"];
const NO_ANSWER: &str = "The leader did not answer.";

/// Whether a route waits for a confirmation if the request does not say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadRule {
    /// It shows the current state of the cluster.
    Confirmed,
    /// It shows the history. So it is confirmed too, except at an observer, whose history must outlast the controllers.
    History,
    /// It is a write, or describes this node, and must work without a leader.
    Unconfirmed,
}

/// The value of `consistent`; `None`: it is neither a yes nor a no.
pub(super) fn parse_consistent(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "1" | "yes" | "" => Some(true),
        "false" | "0" | "no" => Some(false),
        _ => None,
    }
}

/// Marks a request whose state a leader has confirmed.
#[derive(Clone, Copy)]
pub(crate) struct ConfirmedRead;

/// The error is the reason of the failure.
type Confirmation = Shared<BoxedFuture<Result<(), String>>>;

/// The confirmations of one router.
#[derive(Default)]
pub(super) struct ReadConfirmations {
    /// The confirmation that has not begun yet.
    next: Arc<Mutex<Option<Confirmation>>>,
    running: Arc<tokio::sync::Mutex<()>>,
}

impl ReadConfirmations {
    /// Waits for a confirmation if the request needs one, and marks the request.
    pub(super) async fn confirm_request<B>(
        &self,
        context: &Arc<NodeContext>,
        rule: ReadRule,
        request: &mut Request<B>,
    ) -> Result<(), HttpError> {
        // `consistent=false` asks for a state that may be old, and not for one that is wrong.
        if rule != ReadRule::Unconfirmed && !STATUS_PATHS.contains(&request.uri().path()) {
            context.check_image()?;
        }
        let requested = parameters_of(request.uri())
            .filter(|(name, _)| name == CONSISTENT)
            .map(|(_, value)| parse_consistent(&value) != Some(false))
            .max();
        if !requested.unwrap_or_else(|| needs_confirmation(context, rule, request)) {
            return Ok(());
        }
        let is_event_source =
            request.uri().path() == "/v1/watch" && is_event_source(request.headers());
        copy_head(request);
        let result = timeout(CONFIRMATION_TIMEOUT, self.join_next(context)).await;
        match result.unwrap_or_else(|_| Err(NO_ANSWER.to_owned())) {
            Ok(()) => drop(request.extensions_mut().insert(ConfirmedRead)),
            Err(_) if is_event_source && requested.is_none() => {}
            Err(reason) => return Err(unconfirmed_error(&reason)),
        }
        Ok(())
    }

    fn join_next(&self, context: &Arc<NodeContext>) -> Confirmation {
        let begin = || {
            // `next` holds this future. With a strong reference back, a node that stops meanwhile would never close its log.
            let next = Arc::downgrade(&self.next);
            let (running, context) = (Arc::clone(&self.running), Arc::clone(context));
            let confirmation: BoxedFuture<_> = Box::pin(async move {
                let _running = running.lock().await;
                if let Some(next) = next.upgrade() {
                    lock(&next).take();
                }
                timeout(CONFIRMATION_TIMEOUT, catch_up(&context))
                    .await
                    .unwrap_or_else(|_| Err(NO_ANSWER.to_owned()))
            });
            let confirmation = confirmation.shared();
            // It must end even if all its clients have gone, or it would keep the next one waiting.
            spawn(confirmation.clone());
            confirmation
        };
        lock(&self.next).get_or_insert_with(begin).clone()
    }
}

/// A browser's EventSource never reconnects after an error status, so its stream has an event for the warning.
pub(super) fn is_event_source(headers: &HeaderMap) -> bool {
    headers.get(header::ACCEPT).is_some_and(|value| value == "text/event-stream")
}

/// Makes a request independent of its connection's read buffer. While a request waits with a part of it, hyper takes a new one.
fn copy_head<B>(request: &mut Request<B>) {
    if let Ok(uri) = request.uri().to_string().try_into() {
        *request.uri_mut() = uri;
    }
    for value in request.headers_mut().values_mut() {
        if let Ok(copy) = HeaderValue::from_bytes(value.as_bytes()) {
            *value = copy;
        }
    }
}

fn needs_confirmation<B>(context: &NodeContext, rule: ReadRule, request: &Request<B>) -> bool {
    let is_history =
        || rule == ReadRule::History || parameters_of(request.uri()).any(|(name, _)| name == "at");
    rule != ReadRule::Unconfirmed
        && !(context.current_state().quorum.observes_apache() && is_history())
}

async fn catch_up(context: &NodeContext) -> Result<(), String> {
    context.check_image().map_err(HttpError::into_message)?;
    let started_at = Instant::now();
    loop {
        let Err(error) = context.catch_up_with_leader().await else { return Ok(()) };
        let record_age = Duration::from_millis(
            context.clock.now().abs_diff(context.current_state().image.last_time()),
        );
        if record_age.max(started_at.elapsed()) >= ELECTION_WAIT {
            return Err(error.into_message());
        }
        sleep(RETRY_DELAY).await;
    }
}

/// The 503 for a state that may be outdated, for this reason.
pub(super) fn unconfirmed_error(reason: &str) -> HttpError {
    let text = format!(
        "This node cannot confirm that its state is current. {}. To read that state anyway, add {CONSISTENT}=false.",
        reason.trim_end_matches('.')
    );
    HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text)
}
