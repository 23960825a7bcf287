//! Terms that no earlier quorum of the same cluster has used.
//!
//! Brokers identify a record of the metadata log by its epoch and its offset. A quorum that was created again under an
//! old cluster id, or that continues from an older copy, could use both a second time for another record, and no broker
//! would notice. So a new quorum begins with the number of seconds since the start of 2026 as its term, and a quorum of
//! one raises its term to that number at each start. Elections are rarer than one a second. Brokers may still have seen
//! a later epoch, for example after other controllers were started by mistake. Then the leader skips past that epoch.

use anyhow::{Context, Result};
use openraft::raft::VoteRequest;
use openraft::{Raft, ReadPolicy};

use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::openraft_types::{LogId, TypeConfig, Vote, log_id};
use crate::quorum::peers::identity_check::{CLOCK_TERM_MAX, is_plausible_term};
use yakt_core::base::ids::{Epoch, Millis};

/// The start of 2026.
const CLOCK_START_MS: Millis = 1_767_225_600_000;
/// No node has this id, so a vote for it only ends the term.
const UNUSED_NODE_ID: u64 = u64::MAX;

/// The last term before those of a quorum that begins now.
pub(crate) fn term_from_clock(now: Millis) -> u64 {
    let seconds = (now - CLOCK_START_MS) / 1_000;
    u64::try_from(seconds).map_or(0, |seconds| seconds.min(CLOCK_TERM_MAX))
}

/// Makes sure that the next leader has a later term than this. The log must not end in a later one.
pub(crate) async fn skip_past_term(
    raft: &Raft<TypeConfig, StateMachine>,
    term: u64,
    last_log_id: LogId,
) -> Result<()> {
    let mut request = VoteRequest::new(Vote::new(term, UNUSED_NODE_ID), Some(last_log_id));
    // The first request is queued at once, which the creation of a quorum relies on.
    let response = raft.vote(request.clone()).await.context("raft has stopped")?;
    if !response.vote_granted {
        // This node asks itself, so there is no leader to protect.
        request.leadership_transfer_from = Some(response.vote);
        raft.vote(request).await.context("raft has stopped")?;
    }
    Ok(())
}

/// Raises the term of a quorum of one to the clock, since its disk may be an older copy.
pub(crate) async fn raise_term_of_single_voter(
    raft: &Raft<TypeConfig, StateMachine>,
    local_id: u64,
    now: Millis,
) -> Result<()> {
    // The metrics may not contain any voters yet.
    let is_only_voter = raft
        .with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([local_id]))
        .await;
    if is_only_voter.context("raft has stopped")? {
        skip_past_term(raft, term_from_clock(now), max_log_id()).await?;
    }
    Ok(())
}

/// Raises the term above an epoch that brokers have seen, and that the leader of the term `current_term` never had.
/// Only a leader with a majority, or a follower in contact with it, knows that no other node has that epoch;
/// `is_leader` says which this node is.
pub(crate) async fn raise_term_above_epoch(
    raft: &Raft<TypeConfig, StateMachine>,
    (current_term, is_leader): (u64, bool),
    epoch: Epoch,
) -> Result<()> {
    let term = u64::try_from(epoch).context("a negative epoch")?;
    let is_higher =
        term > current_term && is_plausible_term(&Vote::new(term, UNUSED_NODE_ID), current_term);
    if is_higher && (!is_leader || raft.ensure_linearizable(ReadPolicy::ReadIndex).await.is_ok()) {
        tracing::warn!(
            "brokers have seen epoch {epoch} from other controllers: raising this quorum's epoch above it"
        );
        skip_past_term(raft, term, max_log_id()).await?;
    }
    Ok(())
}

/// A log id that is later than the end of any log.
fn max_log_id() -> LogId {
    log_id(u64::MAX, u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn term_derived_from_wall_clock_is_clamped() {
        assert_eq!(term_from_clock(CLOCK_START_MS + 86_400_999), 86_400);
        assert_eq!(term_from_clock(0), 0);
        assert_eq!(term_from_clock(Millis::MAX), CLOCK_TERM_MAX);
    }
}
