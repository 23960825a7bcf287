//! Begins an election as soon as the process of the leader has ended.
//!
//! The kernel closes the connections and listeners of a process that ends. So each voter keeps an idle connection to
//! its leader. If that is closed and a new one is refused, the voter ends the leader's lease and asks for pre-votes.
//!
//! The other voters grant a pre-vote only if they have ended the lease, too, so a firewall in front of one voter causes
//! no election. The election itself is openraft's ordinary one. Nothing but the time of an election depends on the
//! lease: barriers ask a majority, and do not read the clock.
//!
//! openraft does not renew an ended lease within a term. So a voter that was refused by a living leader grants
//! pre-votes until the term ends, and a second voter that loses contact can then replace that leader.
//!
//! A paused process, a lost network and a host without power refuse nothing. They wait for the election timeout.

use std::future::pending;
use std::io;
use std::time::Duration;

use anyhow::{Context, Result};
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::time::{Instant, sleep};

use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::openraft_types::{TypeConfig, Vote};
use crate::quorum::peers::identity_check::PeerIdentities;
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::quorum::peers::{connect, hello};

/// The pause before a new connection. The listener of an ending process may outlive its connections by a moment.
const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(1);
/// The pause doubles up to this limit while connections fail or end at once.
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Voters ask for pre-votes in turns, because simultaneous candidates split the vote. So many turns fit into a
/// heartbeat interval.
const SLOTS_PER_HEARTBEAT: u32 = 4;
/// A voter takes so many turns. After them the election timeout applies.
const ELECTION_ATTEMPTS_MAX: usize = 12;

/// Watches the leader of each term.
pub(crate) struct LeaderWatch {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) identities: PeerIdentities,
    /// The interval of the leader's heartbeats.
    pub(crate) heartbeat: Duration,
}

impl LeaderWatch {
    /// Runs until openraft stops.
    pub(crate) async fn run(self) {
        let mut metrics = self.raft.server_metrics();
        loop {
            let vote = metrics.borrow_and_update().vote;
            let next_vote = async {
                while is_still_watched(vote, metrics.borrow_and_update().vote) {
                    metrics.changed().await?;
                }
                anyhow::Ok(())
            };
            let watch_leader = async {
                if !vote.committed || vote.leader_id.voted_for == self.identities.local().node {
                    return pending().await;
                }
                // Only a new leader ends this, since the leader may accept connections again.
                loop {
                    self.wait_for_crash(vote.leader_id.voted_for).await;
                    self.replace_leader(vote).await?;
                }
            };
            let outcome = tokio::select! {
                outcome = next_vote => outcome,
                outcome = watch_leader => outcome,
            };
            if outcome.is_err() {
                // `raft_role.rs` reports that raft has stopped.
                return pending().await;
            }
        }
    }

    /// Returns when the leader refuses a connection after it has accepted one.
    async fn wait_for_crash(&self, leader: u64) {
        let mut has_accepted = false;
        let mut pause = RECONNECT_PAUSE_MIN;
        loop {
            match self.connect(leader).await {
                Ok(mut connection) => {
                    has_accepted = true;
                    let opened_at = Instant::now();
                    connection.wait_closed().await;
                    if opened_at.elapsed() >= RECONNECT_PAUSE_MAX {
                        pause = RECONNECT_PAUSE_MIN;
                    }
                }
                Err(error) if has_accepted && is_connection_refused(&error) => return,
                Err(_) => {}
            }
            sleep(pause).await;
            pause = RECONNECT_PAUSE_MAX.min(pause * 2);
        }
    }

    /// Hello makes the leader count the connection as a controller's, so that clients cannot displace it.
    async fn connect(&self, leader: u64) -> Result<PeerConnection> {
        let identities = &self.identities;
        let member = identities.member(leader).filter(|_| identities.is_member());
        let member = member.context("the leader or this node is not a member")?;
        let mut connection =
            connect::connect(identities, leader, member.clone(), hello::RESPONSE_TIMEOUT).await?;
        let (_, response) =
            hello::send_hello(identities, &mut connection, leader, &member, "").await?;
        response.map(|_| connection).context("the leader does not accept this node")
    }

    /// Ends the lease of the leader with this vote, and asks for pre-votes until there is a new leader.
    async fn replace_leader(&self, vote: Vote) -> Result<()> {
        let local_id = self.identities.local().node;
        let leader = vote.leader_id.voted_for;
        tracing::info!(
            "the leader, node {leader}, has closed its connection and refuses new ones: the election \
             begins as soon as a majority has noticed that"
        );
        // A transfer to another node only ends the lease.
        self.raft
            .handle_transfer_leader(TransferLeaderRequest::new(vote, leader, None))
            .await?
            .ok();
        let mut others = self.identities.other_voters();
        others.retain(|voter| *voter != leader);
        let mut slot = self.heartbeat / SLOTS_PER_HEARTBEAT;
        let rank = others.iter().filter(|voter| **voter < local_id).count() as u32;
        // The first candidate waits for a part of a turn, until the others have ended the lease.
        sleep(slot * rank + slot / 4).await;
        let mut previous_vote = vote;
        for _ in 0..ELECTION_ATTEMPTS_MAX {
            // The metrics show a new vote only when it is on the disk.
            let current = self.raft.with_raft_state(|state| *state.vote_ref()).await?;
            let is_unchanged = std::mem::replace(&mut previous_vote, current) == current;
            if !is_unchanged {
                // An election is under way. If it has no winner after a round, the turns were too short for the
                // disks or the network, and the vote was split.
                slot *= 2;
                sleep(slot * rank).await;
            } else if is_still_watched(vote, current) && self.identities.may_become_candidate() {
                self.raft.trigger().elect(true).await?;
            }
            sleep(slot * (others.len() as u32 + 1)).await;
        }
        Ok(())
    }
}

/// Whether the watch that began with one vote continues with the current one. A candidate may lose, so only a new leader
/// ends the watch of the last one.
fn is_still_watched(watched: Vote, current: Vote) -> bool {
    current == watched || (watched.committed && !current.committed)
}

/// Whether the host has answered that nothing listens at the port.
fn is_connection_refused(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    causes.any(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
}
