//! Whether this node has everything that is committed. "Nothing has changed" is true only if it has.

use std::time::Duration;

use axum::http::StatusCode;

use crate::feed::PublishedState;
use crate::http::NodeContext;
use crate::http::query_warnings::QueryWarnings;
use crate::http::response::HttpError;
use yakt_core::base::ids::Offset;

/// An idle leader writes twice a second. A node whose last record is older than this asks the leader.
const RECORD_AGE_MAX_MS: u64 = 750;
/// Longest wait until this node reaches a given offset, before it asks the leader.
const OFFSET_TIMEOUT: Duration = Duration::from_secs(1);
/// Longest wait until this node has all that the leader has committed.
pub(in crate::http) const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Why this node may lack committed changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum NodeLag {
    NoLog,
    NoLeader,
    Behind,
}

impl NodeLag {
    /// The sentences for an error or a warning.
    pub(in crate::http) fn text(self) -> &'static str {
        match self {
            Self::NoLog => "This node has no log yet.",
            Self::NoLeader => "This node knows no leader, and may lack changes. Use another node.",
            Self::Behind => {
                "This node could not catch up with the leader, and may lack changes. Use another node."
            }
        }
    }

    /// Adds the warning to a response.
    pub(in crate::http) fn warn(self, warnings: &QueryWarnings) {
        warnings.add(self.text().to_owned());
    }
}

impl From<NodeLag> for HttpError {
    fn from(lag: NodeLag) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, lag.text())
    }
}

/// Refuses the state of a node that has no metadata yet: it looks like that of an empty cluster.
pub(in crate::http) fn check_has_log(state: &PublishedState) -> Result<(), NodeLag> {
    state.image.features().metadata_version().map(drop).ok_or(NodeLag::NoLog)
}

/// Succeeds if this node leads, has a record of the last moment, or has caught up with the leader.
pub(in crate::http) async fn check_is_current(context: &NodeContext) -> Result<(), NodeLag> {
    {
        let state = context.user_visible_state();
        let age_ms = context.clock.now().abs_diff(state.image.last_time());
        if state.quorum.leader.is_none() {
            return Err(NodeLag::NoLeader);
        }
        if state.quorum.active || age_ms <= RECORD_AGE_MAX_MS {
            return Ok(());
        }
    }
    catch_up(context).await
}

/// Succeeds if this node has reached an offset from another node, or has caught up without reaching it. Only then can it
/// tell whether the offset exists.
pub(in crate::http) async fn reach_offset(
    context: &NodeContext,
    offset: Offset,
) -> Result<(), NodeLag> {
    match context.wait_for_offset(offset, OFFSET_TIMEOUT).await {
        Some(_) => Ok(()),
        None => catch_up(context).await,
    }
}

/// Succeeds if this node has everything that the leader had committed at the call.
pub(in crate::http) async fn catch_up(context: &NodeContext) -> Result<(), NodeLag> {
    let result = tokio::time::timeout(LEADER_TIMEOUT, context.catch_up_with_leader()).await;
    result.ok().and_then(Result::ok).ok_or(NodeLag::Behind)
}
