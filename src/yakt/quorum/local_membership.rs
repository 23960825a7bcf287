//! The membership as this node knows it, and its own place in it.
//!
//! Raft uses a membership as soon as its entry is in the log. That is the *effective* membership.
//! The *committed* one differs from it while a change is in progress.
//!
//! openraft does not send a node the entry that removes it. So a node that no leader calls any
//! more asks whether it is still a member (`membership/join.rs`), and that answer overrides its log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::quorum::encoding::peer_messages::ReplicaKey;
use crate::quorum::openraft_types::{Member, Membership};
use yakt_core::base::ids::{Uuid, VotingStatus};
use yakt_core::base::locks::lock;

/// Whether this node votes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LocalMembership {
    pub(crate) effective: VotingStatus,
    pub(crate) committed: VotingStatus,
    /// A leader has said that this node is no longer a member.
    pub(crate) is_removed: bool,
}

impl LocalMembership {
    /// The status by which this node acts.
    pub(crate) fn status(self) -> VotingStatus {
        if self.is_removed { VotingStatus::Absent } else { self.effective }
    }

    /// Whether this node can take part only after a leader has added it again.
    pub(crate) fn must_be_added_again(self) -> bool {
        self.is_removed || self.effective == VotingStatus::OtherDirectory
    }

    /// Whether the membership allows this node to begin an election.
    ///
    /// openraft elects a sole voter at once. That includes a node with a new disk that has received
    /// only the start of the log, in which its lost directory was the only voter. So the membership
    /// must have this node. A leader that has removed itself is the exception until that change is
    /// committed, because it may be the only node with the entry.
    pub(crate) fn may_campaign(self) -> bool {
        !self.must_be_added_again()
            && (self.effective.is_member() || self.committed == VotingStatus::Voter)
    }
}

/// A copy of openraft's membership that requests can read without waiting for openraft.
#[derive(Debug)]
pub(crate) struct KnownMembership {
    local_id: u64,
    /// It changes if an empty directory has the id of a lost one (`membership/reused_directory_id.rs`).
    directory_id: Mutex<Uuid>,
    effective: Mutex<Members>,
    committed_status: Mutex<VotingStatus>,
    /// When a leader last sent a request to this node.
    last_leader_contact: Mutex<Instant>,
    is_removed: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct Members {
    nodes: BTreeMap<u64, Member>,
    /// During a change these are the voters of both sets.
    voters: BTreeSet<u64>,
}

/// What [`KnownMembership::update`] has changed.
pub(crate) struct MembershipDifference {
    pub(crate) have_members_changed: bool,
    pub(crate) have_voters_changed: bool,
}

impl KnownMembership {
    pub(crate) fn new(local_key: ReplicaKey) -> Self {
        Self {
            local_id: local_key.node_id,
            directory_id: Mutex::new(local_key.directory_id),
            effective: Mutex::default(),
            committed_status: Mutex::default(),
            last_leader_contact: Mutex::new(Instant::now()),
            is_removed: watch::Sender::new(false),
        }
    }

    pub(crate) fn local(&self) -> LocalMembership {
        let effective = self.status_of(self.local_key());
        let committed = *lock(&self.committed_status);
        LocalMembership { effective, committed, is_removed: *self.is_removed.borrow() }
    }

    /// Whether the effective membership has this directory id for the node, or none.
    pub(crate) fn accepts_directory(&self, node: ReplicaKey) -> bool {
        self.status_of(node) != VotingStatus::OtherDirectory
    }

    fn status_of(&self, node: ReplicaKey) -> VotingStatus {
        let members = lock(&self.effective);
        let listed_directory = members.nodes.get(&node.node_id).map(|member| member.directory_id);
        let has_vote = members.voters.contains(&node.node_id);
        VotingStatus::of(listed_directory, has_vote, node.directory_id)
    }

    pub(crate) fn local_key(&self) -> ReplicaKey {
        ReplicaKey { node_id: self.local_id, directory_id: *lock(&self.directory_id) }
    }

    pub(crate) fn set_directory_id(&self, directory_id: Uuid) {
        *lock(&self.directory_id) = directory_id;
    }

    /// Sets the effective membership.
    pub(crate) fn update(&self, membership: &Membership) -> MembershipDifference {
        let mut known = lock(&self.effective);
        let have_members_changed = !membership.nodes().eq(&known.nodes);
        if have_members_changed {
            known.nodes = membership.nodes().map(|(id, member)| (*id, member.clone())).collect();
        }
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        debug_assert!(voters.iter().all(|id| known.nodes.contains_key(id)), "a voter is a member");
        let have_voters_changed = known.voters != voters;
        known.voters = voters;
        MembershipDifference { have_members_changed, have_voters_changed }
    }

    /// Sets the committed membership. Returns whether this node has gained or lost its vote in it.
    pub(crate) fn update_committed(&self, membership: &Membership) -> bool {
        let ReplicaKey { node_id, directory_id } = self.local_key();
        let listed_directory = membership.get_node(&node_id).map(|member| member.directory_id);
        let has_vote = membership.voter_ids().any(|id| id == node_id);
        let status = VotingStatus::of(listed_directory, has_vote, directory_id);
        let earlier_status = std::mem::replace(&mut *lock(&self.committed_status), status);
        (earlier_status == VotingStatus::Voter) != (status == VotingStatus::Voter)
    }

    /// All members of the effective membership.
    pub(crate) fn members(&self) -> Vec<Member> {
        lock(&self.effective).nodes.values().cloned().collect()
    }

    /// A member of the effective membership.
    pub(crate) fn member(&self, node: u64) -> Option<Member> {
        lock(&self.effective).nodes.get(&node).cloned()
    }

    /// The directory id of a member in the effective membership.
    pub(crate) fn member_directory(&self, node: u64) -> Option<Uuid> {
        lock(&self.effective).nodes.get(&node).map(|member| member.directory_id)
    }

    /// The members with this directory id. Initial voters may have been given the same.
    pub(crate) fn directory_owners(&self, directory: Uuid) -> Vec<u64> {
        let members = lock(&self.effective);
        let owners = members.nodes.iter().filter(|(_, member)| member.directory_id == directory);
        owners.map(|(id, _)| *id).filter(|_| !directory.is_nil()).collect()
    }

    /// All members except this node.
    pub(crate) fn other_members(&self) -> Vec<u64> {
        lock(&self.effective).nodes.keys().copied().filter(|id| *id != self.local_id).collect()
    }

    /// All voters.
    pub(crate) fn voters(&self) -> Vec<u64> {
        lock(&self.effective).voters.iter().copied().collect()
    }

    /// All voters except this node.
    pub(crate) fn other_voters(&self) -> Vec<u64> {
        lock(&self.effective).voters.iter().copied().filter(|id| *id != self.local_id).collect()
    }

    /// Notes a request from a leader.
    pub(crate) fn note_leader_contact(&self) {
        *lock(&self.last_leader_contact) = Instant::now();
    }

    /// Whether a leader sent a request to this node within this time.
    pub(crate) fn has_leader_contact(&self, time_limit: Duration) -> bool {
        lock(&self.last_leader_contact).elapsed() <= time_limit
    }

    /// Notes what a leader has shown: whether this node is no longer a member.
    pub(crate) fn set_removed(&self, is_removed: bool) {
        self.is_removed
            .send_if_modified(|known| std::mem::replace(known, is_removed) != is_removed);
    }

    pub(crate) fn watch_removed(&self) -> watch::Receiver<bool> {
        self.is_removed.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::VotingStatus::*;

    #[test]
    fn node_campaigns_as_a_member_or_until_its_own_removal_is_committed() {
        for (effective, committed, may_campaign) in [
            (Voter, Voter, true),
            (Voter, Learner, true),
            (UnconfirmedVoter, Absent, true),
            (Absent, Voter, true),
            (Absent, UnconfirmedVoter, false),
            (Absent, Absent, false),
            (OtherDirectory, Voter, false),
        ] {
            let local = LocalMembership { effective, committed, is_removed: false };
            assert_eq!(local.may_campaign(), may_campaign, "{local:?}");
            let removed = LocalMembership { is_removed: true, ..local };
            assert_eq!((removed.status(), removed.may_campaign()), (Absent, false));
        }
    }
}
