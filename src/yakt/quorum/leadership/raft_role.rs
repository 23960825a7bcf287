//! Publishes who leads, and logs changes of the membership.
//!
//! openraft asks before an election whether it could be won, and keeps its last leader until then. If too few
//! voters are left, that lasts for ever. Here a leader that is silent counts as no leader.
//!
//! openraft stops while it stores a vote. A node whose disk hangs would show its old leader for ever, or lead. So it shows the newest
//! vote that it has received instead, and sends brokers and its own reports to that leader.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::metrics::RaftServerMetrics;
use tokio::time::Instant;

use super::outdated_addresses::OutdatedAddresses;
use crate::quorum::apply::leader_barrier::{Leadership, RaftRole};
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::member_signs::MemberEvent;
use crate::quorum::membership::voter_change_log_lines;
use crate::quorum::openraft_types::{Member, Membership, TypeConfig, Vote, kafka_node_id};
use crate::quorum::peers::quorum_context::QuorumContext;
use yakt_core::base::ids::Voter;

/// A sync that has been running for this long keeps openraft from reporting a new vote.
const BLOCKING_SYNC_TIME: Duration = Duration::from_millis(500);

pub(crate) struct RoleReporter {
    pub(super) leadership: Leadership,
    context: QuorumContext,
    log: RaftLog,
    outdated_addresses: OutdatedAddresses,
    silence_max: Duration,
    voters: Arc<Vec<Voter>>,
    unsynced_vote: Option<Vote>,
    is_leader_lost: bool,
    is_exclusion_logged: bool,
}

impl RoleReporter {
    pub(crate) fn new(
        leadership: Leadership,
        context: QuorumContext,
        log: RaftLog,
        outdated_addresses: OutdatedAddresses,
        silence_max: Duration,
    ) -> Self {
        Self {
            voters: leadership.current_voters(),
            leadership,
            context,
            log,
            outdated_addresses,
            silence_max,
            unsynced_vote: None,
            is_leader_lost: false,
            is_exclusion_logged: false,
        }
    }

    /// `leader_vote` is that of the newest leader whose request has arrived.
    pub(super) fn update(
        &mut self,
        raft: &RaftServerMetrics<TypeConfig>,
        leader_vote: Option<Vote>,
        is_removed: bool,
    ) {
        self.log_voter_changes();
        let newest = raft.membership_config.membership();
        let committed = raft.committed_membership_config.membership();
        self.context.note_former_addresses(newest, committed);
        self.context.set_membership(newest);
        if self.log.writer().sync_times().running_time() > BLOCKING_SYNC_TIME {
            self.unsynced_vote =
                newer_vote(self.unsynced_vote, newer_vote(self.log.vote(), leader_vote));
        }
        self.unsynced_vote.take_if(|vote| vote.leader_id.term <= raft.vote.leader_id.term);
        let vote = self.unsynced_vote.unwrap_or(raft.vote);
        let leader = vote.committed.then_some(vote.leader_id.voted_for);
        let elected_leader = leader.filter(|id| match self.unsynced_vote {
            Some(_) => *id != raft.id,
            // A leader that was removed from the quorum stops leading, and may never learn the next leader.
            None if *id == raft.id => raft.state == ServerState::Leader,
            None => raft.current_leader == Some(*id),
        });
        let silence_max = self.silence_max;
        let leader = elected_leader.filter(|id| {
            *id == raft.id || self.context.membership().has_leader_contact(silence_max)
        });
        let lost_leader = elected_leader.filter(|_| leader.is_none());
        if let Some(leader) = lost_leader.filter(|_| !self.is_leader_lost) {
            tracing::warn!(
                "lost the leader, node {leader}, and no majority elects another one \
                 ({silence_max:?}): metadata writes are unavailable"
            );
        }
        self.is_leader_lost = lost_leader.is_some();
        self.publish_outdated_addresses(newest, leader);
        self.leadership.on_role_change(RaftRole { term: vote.leader_id.term, leader, is_removed });
        // The machine must not see this node lead before it knows that it has served as a voter.
        if leader == Some(raft.id) {
            self.context.note(MemberEvent::ServedAsVoter);
        }
        self.context.set_committed_membership(committed);
        self.context.note(MemberEvent::Leader(leader));
        let must_be_added_again = self.context.membership().local().must_be_added_again();
        if is_removed && !self.is_exclusion_logged {
            tracing::warn!("this node was removed from the quorum");
        } else if must_be_added_again && !self.is_exclusion_logged {
            tracing::error!(
                "the directory id differs from the one in the voter set: this node cannot vote or \
                 lead until the leader adds it again"
            );
        }
        self.is_exclusion_logged = must_be_added_again;
    }

    fn publish_outdated_addresses(&mut self, newest: &Membership, leader: Option<u64>) {
        let members = newest.nodes().map(|(id, member)| (kafka_node_id(*id), member.clone()));
        let applied_members = self.voters.iter().map(|voter| (voter.id, Member::from(voter)));
        let entries: Vec<_> = members.chain(applied_members).collect();
        let (former, leader) = (&self.context.addresses().former, leader.map(kafka_node_id));
        self.outdated_addresses.update(&entries, former, leader, Instant::now());
    }

    fn log_voter_changes(&mut self) {
        let previous_voters = std::mem::replace(&mut self.voters, self.leadership.current_voters());
        if Arc::ptr_eq(&previous_voters, &self.voters) {
            return;
        }
        for line in voter_change_log_lines::describe_voter_changes(&previous_voters, &self.voters) {
            tracing::info!("{line}");
        }
        let local_id = kafka_node_id(self.context.local_key().node_id);
        if let Some(advice) = voter_change_log_lines::advice_after_address_change(
            local_id,
            &previous_voters,
            &self.voters,
        ) {
            tracing::warn!("{advice}");
        }
    }
}

fn newer_vote(first: Option<Vote>, second: Option<Vote>) -> Option<Vote> {
    if second > first { second } else { first }
}
