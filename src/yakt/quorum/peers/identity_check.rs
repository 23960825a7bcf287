//! Checks which controllers may talk to this one, before openraft sees their requests.
//!
//! A voter is a node id *and* a directory id. A node that lost its directory and returns under its old node id has
//! forgotten its votes and its log. If it took part, committed data could be lost. So controllers address each other by
//! both ids:
//!
//! * A node that is addressed by another directory id than its own neither votes nor acknowledges.
//! * A node that the membership lists under another directory id does not become a candidate.
//! * A candidate that is known under another directory id gets no vote, unless its log is ahead: then it may know a
//!   membership that this node has yet to receive.
//! * A node that comes with a directory which this node has excluded (`yakt recover`) is answered as an unknown sender.
//! * A node that has just started votes only after it has asked the others what they remember of it (`hard_states.rs`).
//! * An empty node under the directory id of a lost disk takes a new id first (`membership/reused_directory_id.rs`).
//! * A node that has another metadata log of the cluster is refused (`divergence.rs`).
//! * A node whose state differs from that of a majority does not become a candidate (`comparison/state_hashes.rs`).
//! * A term that does not fit Kafka's epoch, or is far above this node's own, is refused. One forged vote must not
//!   block the quorum.
//!
//! Appends are not checked against the sender's directory id. A quorum elected the leader, and the entry that explains
//! a new directory id may be the one that it sends.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::quorum_context::QuorumContext;
use crate::quorum::encoding::peer_messages::{PeerRequestHeader, PeerStatus, ReplicaKey};
use crate::quorum::member_signs::MemberEvent;
use crate::quorum::openraft_types::{LogId, Vote};
use yakt_core::base::ids::Uuid;
use yakt_core::base::locks::lock;
use yakt_core::base::text::normalization;

/// The clock never produces a term beyond this one: half of the epochs are left for elections.
pub(crate) const CLOCK_TERM_MAX: u64 = 1 << 30;

/// A term that is this far above the node's own, and above all that the clock produces, is not an accident:
/// elections would need days for it.
const TERM_JUMP_MAX: u64 = 1_000_000;

/// The rules, applied to what this node knows now.
pub(crate) struct IdentityCheck<'a> {
    pub(super) cluster_id: &'a str,
    pub(super) peers: &'a QuorumContext,
}

impl IdentityCheck<'_> {
    /// Decides whether to accept a request other than one for a vote.
    pub(crate) fn admit_request(&self, header: &PeerRequestHeader) -> PeerStatus {
        let PeerRequestHeader { cluster_id, from, to } = header;
        let local_key = self.peers.local_key();
        if !normalization::is_same(cluster_id, self.cluster_id) {
            PeerStatus::OtherCluster
        } else if self.peers.excluded_directories().contains(*from) {
            PeerStatus::UnknownSender
        } else if to.node_id != local_key.node_id {
            PeerStatus::OtherIdentity
        } else if !to.directory_id.is_nil() && to.directory_id != local_key.directory_id {
            // They have a quorum with the directory that this node lost.
            self.peers.note(MemberEvent::LogSeenAt(from.node_id));
            PeerStatus::OtherIdentity
        } else {
            PeerStatus::Accepted
        }
    }

    /// Decides whether to accept a request for a vote: the candidate's log ends at `candidate`, this node's
    /// at `local_last_id`.
    pub(crate) fn admit_vote(
        &self,
        header: &PeerRequestHeader,
        candidate: Option<LogId>,
        local_last_id: Option<LogId>,
    ) -> PeerStatus {
        let status = self.admit_request(header);
        let membership = self.peers.membership();
        let is_candidate_ahead = candidate > local_last_id;
        if status != PeerStatus::Accepted {
            status
        } else if self.peers.hard_states().is_check_pending() {
            PeerStatus::Refused
        } else if !membership.accepts_directory(membership.local_key()) {
            PeerStatus::OtherIdentity
        } else if !membership.accepts_directory(header.from) && !is_candidate_ahead {
            PeerStatus::UnknownSender
        } else {
            PeerStatus::Accepted
        }
    }

    /// Whether this node may begin an election now.
    pub(crate) fn can_become_candidate(&self) -> bool {
        self.peers.membership().local().may_campaign()
            && !self.peers.hard_states().is_check_pending()
            && self.may_lead(self.peers.local_key().node_id)
    }

    /// Whether a voter may lead, as far as this node knows: one whose state differs from that of a majority must not.
    pub(crate) fn may_lead(&self, voter_id: u64) -> bool {
        if voter_id == self.peers.local_key().node_id {
            !self.peers.state_hashes().is_outvoted()
        } else {
            !self.peers.state_hashes().is_peer_outvoted(voter_id)
        }
    }
}

/// Whether a vote may have this term while this node has the term `own_term`.
pub(crate) fn is_plausible_term(vote: &Vote, own_term: u64) -> bool {
    let term = vote.leader_id.term;
    i32::try_from(term).is_ok()
        && term <= own_term.max(CLOCK_TERM_MAX).saturating_add(TERM_JUMP_MAX)
}

/// The directories that must not return, each with whether its return was logged.
#[derive(Debug, Default)]
pub(crate) struct ExcludedDirectories(Mutex<BTreeMap<(u64, Uuid), bool>>);

impl ExcludedDirectories {
    /// Adds the directories that `yakt recover` excluded.
    pub(crate) fn extend(&self, directories: impl Iterator<Item = (u64, Uuid)>) {
        lock(&self.0).extend(directories.map(|directory| (directory, false)));
    }

    /// Whether this directory is excluded. It is logged once.
    pub(crate) fn contains(
        &self,
        ReplicaKey { node_id: node, directory_id: directory }: ReplicaKey,
    ) -> bool {
        let mut excluded_directories = lock(&self.0);
        let Some(is_logged) = excluded_directories.get_mut(&(node, directory)) else {
            return false;
        };
        if !std::mem::replace(is_logged, true) {
            tracing::error!(
                "controller {node} runs on the old data directory that yakt recover excluded. It \
                 is refused here, but brokers without metadata may follow it. If this quorum has your \
                 topics and your brokers, stop it, move that directory away, and start it with an empty one"
            );
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::quorum::openraft_types::{Member, Membership, log_id};
    use crate::security::ConnectionSecurity;

    const OLD: Uuid = Uuid::from_u128(100);
    const NEW: Uuid = Uuid::from_u128(200);

    /// Node 1 with directory `local_directory`, which knows node 2 with directory `peer_directory`.
    fn node_1_identities(
        local_directory: Uuid,
        listed_directory: Uuid,
        peer_directory: Uuid,
    ) -> QuorumContext {
        let context = QuorumContext::new(
            "c".into(),
            ReplicaKey { node_id: 1, directory_id: local_directory },
            ConnectionSecurity::none(),
            BTreeMap::new(),
        );
        let member = |directory_id| Member { directory_id, endpoints: Vec::new() };
        let nodes = BTreeMap::from([(1, member(listed_directory)), (2, member(peer_directory))]);
        context.set_membership(&Membership::new(vec![BTreeSet::from([1, 2])], nodes).unwrap());
        context
    }

    fn header_from_node_2(directory_id: Uuid, to: Uuid) -> PeerRequestHeader {
        PeerRequestHeader {
            cluster_id: "c".into(),
            from: ReplicaKey { node_id: 2, directory_id },
            to: ReplicaKey { node_id: 1, directory_id: to },
        }
    }

    #[test]
    fn request_for_other_identity_is_rejected() {
        let context = node_1_identities(NEW, NEW, OLD);
        assert_eq!(
            context.check().admit_request(&header_from_node_2(OLD, NEW)),
            PeerStatus::Accepted
        );
        assert_eq!(
            context.check().admit_request(&header_from_node_2(OLD, Uuid::nil())),
            PeerStatus::Accepted
        );
        assert_eq!(
            context.check().admit_request(&header_from_node_2(OLD, OLD)),
            PeerStatus::OtherIdentity
        );
        let mut foreign_header = header_from_node_2(OLD, NEW);
        foreign_header.to.node_id = 3;
        assert_eq!(context.check().admit_request(&foreign_header), PeerStatus::OtherIdentity);
        foreign_header.cluster_id = "d".into();
        assert_eq!(context.check().admit_request(&foreign_header), PeerStatus::OtherCluster);

        context.excluded_directories().extend([(2, OLD)].into_iter());
        assert_eq!(
            context.check().admit_request(&header_from_node_2(OLD, NEW)),
            PeerStatus::UnknownSender
        );
        assert_eq!(
            context.check().admit_request(&header_from_node_2(NEW, NEW)),
            PeerStatus::Accepted
        );
    }

    #[test]
    fn wiped_node_cannot_vote_or_campaign_until_readded() {
        let wiped_node = node_1_identities(NEW, OLD, OLD);
        assert!(!wiped_node.check().can_become_candidate());
        let header = header_from_node_2(OLD, Uuid::nil());
        assert_eq!(wiped_node.check().admit_vote(&header, None, None), PeerStatus::OtherIdentity);
        // It still accepts entries, so that it can catch up.
        assert_eq!(
            wiped_node.check().admit_request(&header_from_node_2(OLD, NEW)),
            PeerStatus::Accepted
        );
        let readded_node = node_1_identities(NEW, NEW, OLD);
        assert!(readded_node.check().can_become_candidate());
        assert_eq!(readded_node.check().admit_vote(&header, None, None), PeerStatus::Accepted);
    }

    #[test]
    fn unknown_candidate_needs_longer_log() {
        let context = node_1_identities(NEW, Uuid::nil(), OLD);
        let vote = |directory, candidate, local_index| {
            context.check().admit_vote(
                &header_from_node_2(directory, NEW),
                Some(log_id(1, candidate)),
                Some(log_id(1, local_index)),
            )
        };
        assert_eq!(vote(OLD, 5, 5), PeerStatus::Accepted);
        assert_eq!(vote(NEW, 5, 5), PeerStatus::UnknownSender);
        assert_eq!(vote(NEW, 6, 5), PeerStatus::Accepted);
    }

    #[test]
    fn implausible_term_is_rejected() {
        let plausible = |term, local_term| is_plausible_term(&Vote::new(term, 1), local_term);
        assert!(plausible(5, 0) && plausible(CLOCK_TERM_MAX + TERM_JUMP_MAX, 5));
        assert!(!plausible(CLOCK_TERM_MAX + TERM_JUMP_MAX + 1, 5));
        let local_term = CLOCK_TERM_MAX + 5;
        assert!(
            plausible(local_term + TERM_JUMP_MAX, local_term)
                && !plausible(local_term + TERM_JUMP_MAX + 1, local_term)
        );
        assert!(plausible(i32::MAX as u64, i32::MAX as u64 - 1));
        assert!(!plausible(i32::MAX as u64 + 1, i32::MAX as u64));
    }
}
