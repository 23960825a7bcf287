//! A starting voter asks the other members whether its directory is an older copy (`peers/hard_states.rs`), and ends if it is.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{self, Instant};

use super::status_request::query_member;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::peers::quorum_context::QuorumContext;
use yakt_core::base::ids::VotingStatus;

/// Nodes that start at the same time listen within this time. A node that is lost permanently delays this node's
/// first vote by it, or by the time limit of the request if its host is silent.
const RETRY_TIME_MAX: Duration = Duration::from_secs(2);
/// The interval between two requests to a node that does not answer yet.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Makes a node that has just started ask the others, before it votes, which hard state they remember of it,
/// whether they have the same log, and which release they run.
pub(crate) fn begin_startup_check(context: &QuorumContext, log: &RaftLog, is_initial_voter: bool) {
    let has_state = !log.is_empty();
    let is_one_of_several_voters = has_state
        && context.membership().local().status() == VotingStatus::Voter
        && !context.membership().other_voters().is_empty();
    let may_have_reused_id = !has_state && is_initial_voter;
    if is_one_of_several_voters || may_have_reused_id {
        context.hard_states().require_check_before_entries();
    }
    context.hard_states().set_check_pending(is_one_of_several_voters);
}

/// Asks the others at start. Ends this node if its directory is an older copy, after it has told the others.
pub(crate) async fn check_own_hard_state(context: QuorumContext, log: RaftLog) {
    if context.hard_states().is_check_pending() {
        query_members(&context, &log, RETRY_TIME_MAX).await;
        context.hard_states().set_check_pending(false);
    }
    let reason = context.hard_states().wait_until_outdated().await;
    query_members(&context, &log, Duration::ZERO).await;
    log.writer().fault_handler().raise_fault(reason);
}

/// Asks each member until it answers. No attempt begins after `retry_time`, but one that makes progress is completed.
async fn query_members(context: &QuorumContext, log: &RaftLog, retry_time: Duration) {
    let deadline = Instant::now() + retry_time;
    let requests = context.membership().other_members().into_iter().map(|id| async move {
        while query_member(context, log, id, None).await.is_err() && Instant::now() < deadline {
            time::sleep(RETRY_DELAY).await;
        }
    });
    join_all(requests).await;
}

#[cfg(test)]
#[cfg(tokio_unstable)]
mod tests;
