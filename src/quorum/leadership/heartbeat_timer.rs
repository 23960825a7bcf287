//! Makes a leader send its heartbeats. openraft's own interval is the time limit for a response, and much longer
//! (`openraft_config.rs`).

use std::time::Duration;

use anyhow::Result;
use openraft::async_runtime::WatchReceiver;
use openraft::{Raft, ServerState};
use tokio::time::{Instant, sleep};

use super::leader_lease::LeaderLease;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::openraft_config::REMOVED_LEADER_DELAY;
use crate::quorum::openraft_types::TypeConfig;

/// Runs until openraft stops, which `raft_role.rs` reports.
pub(crate) async fn send_heartbeats(
    raft: Raft<TypeConfig, StateMachine>,
    lease: LeaderLease,
    interval: Duration,
) -> Result<()> {
    let mut metrics = raft.server_metrics();
    let mut removed_at = None;
    loop {
        let state = metrics.borrow_and_update().clone();
        let is_leader = state.state == ServerState::Leader;
        let members = state.membership_config.membership();
        let is_removed = is_leader
            && members.get_node(&state.id).is_none()
            && state.committed_membership_config == state.membership_config;
        removed_at = is_removed.then(|| removed_at.unwrap_or_else(Instant::now));
        if is_leader {
            lease.begin_own_term(state.vote);
        }
        if !is_leader || members.nodes().all(|(id, _)| *id == state.id) {
            metrics.changed().await?;
            continue;
        }
        raft.trigger().heartbeat().await?;
        // A removed leader has named its successor by now. openraft would let it step down after its own interval.
        if removed_at.is_some_and(|time| time.elapsed() > REMOVED_LEADER_DELAY + interval) {
            let membership_id = *state.membership_config.log_id();
            raft.trigger().refresh_server_state(Some(state.vote), membership_id).await?;
        }
        sleep(interval).await;
    }
}
