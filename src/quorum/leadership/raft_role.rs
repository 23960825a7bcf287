//! Follows openraft's state: who leads, and whether this node may become a candidate.
//!
//! openraft asks before an election whether it could be won, and keeps its last leader until then. If too few
//! voters are left, that lasts for ever. Here a leader that is silent counts as no leader.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Raft, ServerState};

use crate::quorum::apply::leader_barrier::{Leadership, RaftRole};
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::membership::voter_change_log_lines;
use crate::quorum::openraft_types::{TypeConfig, kafka_id};
use crate::quorum::peers::identity_check::PeerIdentities;

/// How often the contact with the leader is checked.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Runs until openraft stops; a regular shutdown ends this task first.
pub(crate) async fn watch(
    raft: Raft<TypeConfig, StateMachine>,
    leadership: Leadership,
    identities: PeerIdentities,
    fault: FaultHandler,
    silence_max: Duration,
) {
    let mut metrics = raft.server_metrics();
    let mut outside = identities.watch_removed();
    let mut told = false;
    let mut silent = None;
    let mut voters = leadership.voters_now();
    loop {
        let before = std::mem::replace(&mut voters, leadership.voters_now());
        voter_change_log_lines::of_voters(&before, &voters)
            .iter()
            .for_each(|news| tracing::info!("{news}"));
        let own = kafka_id(identities.me().node);
        if let Some(advice) = voter_change_log_lines::advice_after_move(own, &before, &voters) {
            tracing::warn!("{advice}");
        }
        let (role, elected) = {
            let seen = metrics.borrow_and_update();
            identities.set_membership(seen.membership_config.membership());
            let term = seen.vote.leader_id.term;
            let elected = seen.vote.committed.then_some(seen.vote.leader_id.voted_for);
            let leader = seen.current_leader.filter(|leader| Some(*leader) == elected);
            // A leader that was removed from the quorum stops leading, and may never learn the next leader.
            let leader = leader.filter(|it| *it != seen.id || seen.state == ServerState::Leader);
            // A removed node has no leader. Otherwise it would show the last one for ever.
            let is_out = *outside.borrow_and_update();
            let elected = leader.filter(|_| !is_out);
            let calls = |it: &u64| *it == seen.id || identities.has_leader_contact(silence_max);
            (RaftRole { term, leader: elected.filter(calls), is_out }, elected)
        };
        let lost = elected.filter(|_| role.leader.is_none());
        if let Some(leader) = lost.filter(|_| silent.is_none()) {
            tracing::warn!(
                "lost the leader, node {leader}, and no majority elects another one \
                 ({silence_max:?}): metadata writes are unavailable"
            );
        }
        silent = lost;
        let may_campaign = identities.may_campaign();
        if role.is_out && !told {
            tracing::warn!("this node was removed from the quorum");
        } else if !may_campaign && !told {
            tracing::error!(
                "the directory id differs from the one in the voter set: this node cannot vote or \
                 lead until the leader adds it again"
            );
        }
        told = !may_campaign;
        raft.runtime_config().elect(identities.may_become_candidate());
        leadership.changed(role);
        tokio::select! {
            changed = metrics.changed() => if changed.is_err() {
                break;
            },
            _ = outside.changed() => {}
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
    }
    fault.raise("raft has stopped".to_owned());
}
