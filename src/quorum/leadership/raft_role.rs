//! Follows openraft's state: who leads, and whether this node may become a candidate.
//!
//! openraft asks before an election whether it could be won, and keeps its last leader until then. If too few
//! voters are left, that lasts for ever. Here a leader that is silent counts as no leader.
//!
//! openraft stops while it stores a vote. A node whose disk hangs would show its old leader for ever, or lead. So it shows the newest
//! vote that it has received instead, and sends brokers and its own reports to that leader.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Raft, ServerState};

use super::leader_lease::LeaderLease;
use crate::quorum::apply::leader_barrier::{Leadership, RaftRole};
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::membership::voter_change_log_lines;
use crate::quorum::openraft_types::{TypeConfig, Vote, kafka_node_id};
use crate::quorum::peers::identity_check::PeerIdentities;

/// How often the contact with the leader is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A sync that has been running for this long keeps openraft from reporting a new vote.
const BLOCKING_SYNC_TIME: Duration = Duration::from_millis(500);

/// Runs until openraft stops; a regular shutdown ends this task first.
pub(crate) async fn watch_raft_role(
    raft: Raft<TypeConfig, StateMachine>,
    leadership: Leadership,
    identities: PeerIdentities,
    log: RaftLog,
    lease: LeaderLease,
    fault: FaultHandler,
    silence_max: Duration,
) {
    let mut metrics = raft.server_metrics();
    let mut removed_watch = identities.watch_removed();
    let mut is_logged = false;
    let mut last_lost_leader = None;
    let mut unsynced_vote = None;
    let mut voters = leadership.current_voters();
    loop {
        let previous_voters = std::mem::replace(&mut voters, leadership.current_voters());
        voter_change_log_lines::describe_voter_changes(&previous_voters, &voters)
            .iter()
            .for_each(|line| tracing::info!("{line}"));
        let local_id = kafka_node_id(identities.local_key().node_id);
        if let Some(advice) =
            voter_change_log_lines::advice_after_address_change(local_id, &previous_voters, &voters)
        {
            tracing::warn!("{advice}");
        }
        if log.writer().sync_times().running_time() > BLOCKING_SYNC_TIME {
            unsynced_vote = newer_vote(unsynced_vote, newer_vote(log.vote(), lease.leader_vote()));
        }
        let (role, elected_leader) = {
            let current_metrics = metrics.borrow_and_update();
            identities.set_membership(current_metrics.membership_config.membership());
            unsynced_vote
                .take_if(|vote| vote.leader_id.term <= current_metrics.vote.leader_id.term);
            let vote = unsynced_vote.unwrap_or(current_metrics.vote);
            let term = vote.leader_id.term;
            let leader = vote.committed.then_some(vote.leader_id.voted_for);
            let leader = leader.filter(|id| match unsynced_vote {
                Some(_) => *id != current_metrics.id,
                // A leader that was removed from the quorum stops leading, and may never learn the next leader.
                None if *id == current_metrics.id => current_metrics.state == ServerState::Leader,
                None => current_metrics.current_leader == Some(*id),
            });
            // A removed node has no leader. Otherwise it would show the last one for ever.
            let is_removed = *removed_watch.borrow_and_update();
            let elected_leader = leader.filter(|_| !is_removed);
            let is_in_contact =
                |id: &u64| *id == current_metrics.id || identities.has_leader_contact(silence_max);
            (
                RaftRole { term, leader: elected_leader.filter(is_in_contact), is_removed },
                elected_leader,
            )
        };
        let lost_leader = elected_leader.filter(|_| role.leader.is_none());
        if let Some(leader) = lost_leader.filter(|_| last_lost_leader.is_none()) {
            tracing::warn!(
                "lost the leader, node {leader}, and no majority elects another one \
                 ({silence_max:?}): metadata writes are unavailable"
            );
        }
        last_lost_leader = lost_leader;
        let may_campaign = identities.can_campaign();
        if role.is_removed && !is_logged {
            tracing::warn!("this node was removed from the quorum");
        } else if !may_campaign && !is_logged {
            tracing::error!(
                "the directory id differs from the one in the voter set: this node cannot vote or \
                 lead until the leader adds it again"
            );
        }
        is_logged = !may_campaign;
        raft.runtime_config().elect(identities.can_become_candidate());
        lease.wake_election_timer();
        leadership.on_role_change(role);
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() {
                break;
            },
            _ = removed_watch.changed() => {}
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
    }
    fault.raise_fault("raft has stopped".to_owned());
}

fn newer_vote(first: Option<Vote>, second: Option<Vote>) -> Option<Vote> {
    if second > first { second } else { first }
}
