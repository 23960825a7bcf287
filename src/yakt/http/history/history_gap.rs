//! Whether this node lacks history that it should have and that another voter has, as after a new disk. A request for
//! that part gets 503, so that a load balancer or a command repeats it at another node.
//!
//! Voters delete their oldest entries at different moments. So a history that is near a limit of its retention has no gap.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;

use super::committed_log::CommittedLog;
use crate::feed::PublishedState;
use crate::http::NodeContext;
use crate::http::auth::reader_rights::ChangeReader;
use crate::http::read_confirmation::{CONSISTENT, ConfirmedRead};
use crate::http::response::HttpError;
use crate::system::environment::spawn_blocking;
use yakt_core::base::ids::{Millis, Voter, is_loopback};
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::{HttpListener, parse_http};

/// A history is well inside its retention below this share of both limits.
const INSIDE_RETENTION_PERCENT: i64 = 90;
/// The retention and this check both measure the log by its sparse index, and can differ by this much.
const SIZE_ERROR_BYTES_MAX: i64 = 64 * 1024;

/// The check for one request.
pub(crate) struct GapCheck {
    context: Arc<NodeContext>,
    reader: ChangeReader,
    /// `consistent=false` asks for this node's own history.
    is_confirmed: bool,
}

impl FromRequestParts<Arc<NodeContext>> for GapCheck {
    type Rejection = HttpError;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &Arc<NodeContext>,
    ) -> Result<Self, HttpError> {
        let reader = ChangeReader::from_request_parts(parts, context).await?;
        let is_confirmed = parts.extensions.get::<ConfirmedRead>().is_some();
        Ok(Self { context: Arc::clone(context), reader, is_confirmed })
    }
}

impl GapCheck {
    /// The error for a request that reaches before this node's first entry; `None`: no other voter is known to have more.
    pub(super) async fn find_gap(&self, state: &Arc<PublishedState>) -> Option<HttpError> {
        let context = &self.context;
        let log = CommittedLog::from_state(state).ok().filter(|_| self.is_confirmed)?;
        let first_offset = Some(log.first_offset()).filter(|offset| *offset > 0)?;
        let (settings, now) = (Arc::clone(&context.settings), context.clock.now());
        let is_short = spawn_blocking(move || is_inside_retention(&log, &settings, now));
        is_short.await.ok()?.ok().filter(|is_short| *is_short)?;

        let histories = context.health.controller_histories(&context.leader).await;
        let voters = state.quorum.voters.iter();
        let (voter, history) = voters
            .filter_map(|voter| Some((voter, histories.get(&voter.id.0)?)))
            .filter(|(_, history)| history.first_offset < first_offset)
            .min_by_key(|(_, history)| history.first_offset)?;
        let sees_controllers = self.reader.rights(state).ok()?.describes_cluster();
        let listeners = parse_http(&history.http_listeners).ok().filter(|_| sees_controllers);
        let listeners = listeners.into_iter().flatten().filter_map(|it| reachable_at(voter, it));
        let other_node = match sees_controllers {
            true => format!("Controller {}", voter.id.0),
            false => "Another controller".to_owned(),
        };
        let text = format!(
            "This node has no changes before offset {first_offset}, as after a new disk. {other_node} has earlier \
             ones: ask there. To read only those of this node, add {CONSISTENT}=false."
        );
        Some(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text).with_other_nodes(listeners))
    }

    /// The same result, unless it says that a state is older than the history, and the history has a gap.
    pub(super) async fn check_past_state<T>(
        &self,
        state: &Arc<PublishedState>,
        result: Result<T, HttpError>,
    ) -> Result<T, HttpError> {
        match result {
            Err(error) if error.is_history_deleted() => {
                Err(Box::pin(self.find_gap(state)).await.unwrap_or(error))
            }
            result => result,
        }
    }
}

/// Blocks.
fn is_inside_retention(
    log: &CommittedLog,
    settings: &Settings,
    now: Millis,
) -> anyhow::Result<bool> {
    let inside = |limit: i64| (limit >= 0).then(|| limit / 100 * INSIDE_RETENTION_PERCENT);
    let age_ms = now - log.time_at_offset(log.first_offset())?;
    // Old snapshots take up to half of the bytes.
    let bytes = settings.yakt_history_retention_bytes;
    let snapshot_bytes: u64 = log.snapshots().iter().map(|snapshot| snapshot.bytes()).sum();
    let log_bytes = bytes - snapshot_bytes.cast_signed().min(bytes.max(0) / 2);
    let is_shorter = |bytes: i64| {
        u64::try_from(bytes - SIZE_ERROR_BYTES_MAX)
            .is_ok_and(|bytes| log.offset_before(log.end_offset(), bytes) == log.first_offset())
    };
    Ok(inside(settings.yakt_history_retention_ms).is_none_or(|limit| age_ms < limit)
        && inside(log_bytes).is_none_or(is_shorter))
}

/// The listener of a voter as other machines reach it; `None`: they do not, or its port is not known.
fn reachable_at(voter: &Voter, mut listener: HttpListener) -> Option<HttpListener> {
    let host = &voter.endpoints.first()?.host;
    if listener.is_wildcard() {
        listener.host.clone_from(host);
    }
    Some(listener).filter(|it| it.port != 0 && (!it.is_loopback() || is_loopback(host)))
}
