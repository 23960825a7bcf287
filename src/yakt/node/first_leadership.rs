//! Delays the banner of a quorum's only voter until it leads. The banner has the ports that the system has chosen, so
//! programs wait for it, and then write at once.
//!
//! A node with other voters does not wait, because scripts start those after its banner.

use std::time::Duration;

use tokio::time::timeout;

use crate::http::{self, NodeContext};
use yakt_core::base::ids::Voter;

/// The longest wait. An election takes milliseconds, and about five syncs of a slow disk.
const LEADERSHIP_TIMEOUT: Duration = Duration::from_secs(10);
/// The time to find out why the node does not lead.
const REASON_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns when this node accepts writes, or when it is not the only one of `voters`. If it cannot lead, it logs why.
pub(super) async fn wait_if_only_voter(context: &NodeContext, voters: impl Fn() -> Vec<Voter>) {
    let settings = &context.settings;
    let is_only_voter = || match &voters()[..] {
        [] => matches!(settings.controller_quorum_voters[..], [(id, ..)] if id == settings.node_id),
        [voter] => voter.id == settings.node_id,
        _ => false,
    };
    let mut states = context.published.clone();
    let leadership = async {
        loop {
            let state = states.borrow_and_update().clone();
            let accepts_writes =
                state.quorum.active && state.image.features().metadata_version().is_some();
            // A quorum that has migrated to other controllers never leads again.
            if accepts_writes || state.is_transferred() || !is_only_voter() {
                return;
            }
            if states.changed().await.is_err() {
                return;
            }
        }
    };
    if timeout(LEADERSHIP_TIMEOUT, leadership).await.is_ok() {
        return;
    }
    let reason = timeout(REASON_TIMEOUT, http::unready_reason(context)).await;
    if let Some(reason) = reason.unwrap_or_else(|_| Some("It does not respond.".to_owned())) {
        tracing::warn!(
            "This node is the only voter, but accepts no writes after {} s. {reason} Run yakt status for the cause",
            LEADERSHIP_TIMEOUT.as_secs()
        );
    }
}
