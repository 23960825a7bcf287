//! Asks a majority whether this node still leads.

use std::time::Duration;

use openraft::{Raft, ReadPolicy};

use super::apply::state_machine::StateMachine;
use super::latencies::Latencies;
use super::openraft_types::TypeConfig;

/// Whether a majority confirms now that this node leads. The node has then applied all that was committed at the call.
/// The wait ends after `base_time` and one measured round.
pub(super) async fn confirm_leadership(
    raft: &Raft<TypeConfig, StateMachine>,
    latencies: &Latencies,
    base_time: Duration,
) -> bool {
    let confirmation = raft.ensure_linearizable(ReadPolicy::ReadIndex);
    let result = tokio::time::timeout(base_time + latencies.round_time(), confirmation).await;
    result.is_ok_and(|result| result.is_ok())
}
