//! Terms that no earlier quorum of the same cluster has used.
//!
//! Brokers identify a record of the metadata log by its epoch and its offset. A quorum that was created again under an
//! old cluster id, or that continues from an older copy, could use both a second time for another record, and no broker
//! would notice. So a new quorum begins with the number of seconds since the start of 2026 as its term, and a quorum of
//! one raises its term to that number at each start. Elections are rarer than one a second. Brokers may still have seen
//! a later epoch, for example after other controllers were started by mistake. Then the leader skips past that epoch.
//!
//! The first release (0.1.0) counts from 1 and refuses terms far above its own. An empty node of that release is
//! raised to the current term in steps.

use anyhow::{Context, Result, ensure};
use openraft::raft::VoteRequest;
use openraft::{Raft, ReadPolicy};

use crate::ids::{Epoch, Millis};
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::openraft_types::{LogId, TypeConfig, Vote, log_id};
use crate::quorum::peers::connect;
use crate::quorum::peers::connect::CONNECT_TIMEOUT;
use crate::quorum::peers::identity_check::{CLOCK_TERM_MAX, is_plausible_term};
use crate::quorum::peers::peer_identities::PeerIdentities;

/// The start of 2026.
const CLOCK_START_MS: Millis = 1_767_225_600_000;
/// A node of the first release accepts terms that are at most this far above its own.
const STEP_OF_FIRST_RELEASE: u64 = 1_000_000;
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

/// Raises the term of a node of the first release in steps until it accepts this one. These terms have no
/// leader.
pub(crate) async fn raise_peer_term(identities: &PeerIdentities, id: u64, term: u64) -> Result<()> {
    let member = identities.membership().member(id).context("it is no longer a member")?;
    let header = identities.request_header(id, member.directory_id);
    let mut connection =
        connect::connect_to_member(identities, id, member, CONNECT_TIMEOUT).await?;
    for step in (STEP_OF_FIRST_RELEASE..term).step_by(STEP_OF_FIRST_RELEASE as usize) {
        let mut request = VoteRequest::new(Vote::new(step, UNUSED_NODE_ID), Some(max_log_id()));
        request.leadership_transfer_from = Some(request.vote);
        let response = connection.exchange_request(peer_messages::VOTE, |out| {
            peer_messages::write_request_header(out, &header);
            peer_messages::write_vote_request(out, &request);
        });
        let (status, _) = peer_messages::read_response_header(&mut ByteReader(response.await?))?;
        ensure!(status == PeerStatus::Accepted, "its status is {status:?} for term {step}");
    }
    Ok(())
}

/// A log id that is later than the end of any log.
fn max_log_id() -> LogId {
    log_id(u64::MAX, u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::ids::{Endpoint, Uuid};
    use crate::quorum::encoding::peer_messages::ReplicaKey;
    use crate::quorum::openraft_types::{Member, Membership};
    use crate::security::ConnectionSecurity;

    /// A node that accepts terms as the first release does, from 0 on. Returns its last term.
    async fn run_first_release_node(listener: TcpListener, target_term: u64) -> u64 {
        let local_id = ReplicaKey { node_id: 2, directory_id: Uuid::from_u128(2) };
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut current_term = 0;
        while current_term < target_term {
            let length = stream.read_i32().await.unwrap();
            let mut frame = vec![0; length as usize];
            stream.read_exact(&mut frame).await.unwrap();
            // After the header: key, version, correlation id, no client id.
            let mut body = ByteReader(frame[10..].to_vec().into());
            peer_messages::read_request_header(&mut body).unwrap();
            let vote = peer_messages::read_vote_request(&mut body).unwrap().vote;
            let accepts = vote.leader_id.term <= current_term + 1_000_000;
            current_term = if accepts { vote.leader_id.term } else { current_term };
            let status = if accepts { PeerStatus::Accepted } else { PeerStatus::Refused };
            let response = peer_messages::encode_response(status, local_id, |_| {});
            let length = (response.len() as i32 + 4).to_be_bytes();
            stream.write_all(&[&length[..], &frame[4..8], &response[..]].concat()).await.unwrap();
        }
        current_term
    }

    #[tokio::test]
    async fn term_of_old_version_peer_is_raised_in_bounded_increments() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let endpoint = Endpoint { name: "C".to_owned(), host: "127.0.0.1".to_owned(), port };
        let member = Member { directory_id: Uuid::from_u128(2), endpoints: vec![endpoint] };
        let local_id = ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(1) };
        let identities = PeerIdentities::new(
            "c".to_owned(),
            local_id,
            ConnectionSecurity::none(),
            BTreeMap::new(),
        );
        let nodes = BTreeMap::from([(1, Member::default()), (2, member)]);
        identities.set_membership(&Membership::new(vec![BTreeSet::from([1, 2])], nodes).unwrap());
        let term = 30_550_520;
        let (result, current_term) = tokio::join!(
            raise_peer_term(&identities, 2, term),
            run_first_release_node(listener, term - 1_000_000)
        );
        result.unwrap();
        assert!(current_term < term && term <= current_term + 1_000_000, "{current_term}");
    }

    #[test]
    fn term_derived_from_wall_clock_is_clamped() {
        assert_eq!(term_from_clock(CLOCK_START_MS + 86_400_999), 86_400);
        assert_eq!(term_from_clock(0), 0);
        assert_eq!(term_from_clock(Millis::MAX), CLOCK_TERM_MAX);
    }
}
