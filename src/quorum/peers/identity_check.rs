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
//! * A node that has another metadata log of the cluster is refused (`divergence.rs`).
//! * A term that does not fit Kafka's epoch, or is far above this node's own, is refused. One forged vote must not
//!   block the quorum.
//!
//! Appends are not checked against the sender's directory id. A quorum elected the leader, and the entry that explains
//! a new directory id may be the one that it sends.
//!
//! A node that a leader calls belongs to the quorum. One that is not called any more may have been removed: openraft
//! does not send a node the entry that removes it, so the node asks (`membership/join.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::hard_states::PeerHardStates;
use crate::ids::Uuid;
use crate::locks::lock;
use crate::quorum::divergence::Divergence;
use crate::quorum::encoding::peer_messages::{PeerRequestHeader, PeerStatus, ReplicaKey};
use crate::quorum::openraft_types::{LogId, Member, Membership, Vote};
use crate::security::ConnectionSecurity;
use crate::text_normalization;

/// The clock never produces a term beyond this one: half of the epochs are left for elections.
pub(crate) const CLOCK_TERM_MAX: u64 = 1 << 30;

/// A term that is this far above the node's own, and above all that the clock produces, is no accident:
/// elections would need days for it.
const TERM_LEAP_MAX: u64 = 1_000_000;

/// After this time without contact a leader no longer considers the node a member, since it sends many
/// heartbeats a second.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// Clones share one state.
#[derive(Clone, Debug)]
pub(crate) struct PeerIdentities(Arc<PeerIdentitiesInner>);

#[derive(Debug)]
struct PeerIdentitiesInner {
    cluster_id: Arc<str>,
    me: ReplicaKey,
    /// The keys for connections to others.
    security: ConnectionSecurity,
    /// Further addresses of nodes: at first those of `controller.quorum.voters`.
    elsewhere: Mutex<Vec<(u64, Member)>>,
    /// The members of the effective membership.
    members: Mutex<BTreeMap<u64, Member>>,
    voters: Mutex<BTreeSet<u64>>,
    /// When a leader last sent a request to this node.
    called: Mutex<Instant>,
    /// Whether a leader reported that this node is no longer a member.
    is_out: watch::Sender<bool>,
    /// When this node last learned that the others have a quorum without it.
    left_out: Mutex<Option<Instant>>,
    /// The last answers of the other nodes: their identity, and whether they accepted the request.
    heard: Mutex<BTreeMap<u64, LastPeerAnswer>>,
    /// Directories that must not return, and whether that was logged.
    left_behind: Mutex<BTreeMap<(u64, Uuid), bool>>,
    peer_hard_states: PeerHardStates,
    divergence: Divergence,
}

/// The last answer of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastPeerAnswer {
    pub(crate) identity: ReplicaKey,
    pub(crate) status: PeerStatus,
}

impl LastPeerAnswer {
    /// Why a node that was addressed with this id does not take part, for messages.
    pub(crate) fn error_reason(&self, node: u64) -> String {
        let other = self.identity.node;
        match self.status {
            PeerStatus::Fine => format!("node {node} answers"),
            PeerStatus::OtherCluster => {
                format!("node {node} was formatted with another cluster id")
            }
            PeerStatus::OtherIdentity if other != node => {
                format!("node {other} answers at the address of node {node}; each needs its own")
            }
            PeerStatus::OtherIdentity => format!("node {node} has a new directory"),
            PeerStatus::UnknownSender => {
                format!("node {node} knows this node with another directory")
            }
            PeerStatus::Refused => format!("node {node} refuses the request"),
            PeerStatus::Stopping => format!("node {node} is stopping"),
            PeerStatus::TooOld => format!(
                "node {node} cannot read the data of this node, because its release is too old. \
                 Start it with the release that this node runs"
            ),
        }
    }
}

impl PeerIdentities {
    /// `configured` are the voters of `controller.quorum.voters`.
    pub(crate) fn new(
        cluster_id: String,
        me: ReplicaKey,
        security: ConnectionSecurity,
        configured: BTreeMap<u64, Member>,
    ) -> Self {
        Self(Arc::new(PeerIdentitiesInner {
            cluster_id: cluster_id.into(),
            me,
            security,
            elsewhere: Mutex::new(configured.into_iter().collect()),
            members: Mutex::default(),
            voters: Mutex::default(),
            called: Mutex::new(Instant::now()),
            is_out: watch::Sender::new(false),
            left_out: Mutex::default(),
            heard: Mutex::default(),
            left_behind: Mutex::default(),
            peer_hard_states: PeerHardStates::default(),
            divergence: Divergence::default(),
        }))
    }

    /// Sets the directories that `yakt recover` excluded.
    pub(crate) fn set_excluded_directories(&self, others: impl Iterator<Item = (u64, Uuid)>) {
        lock(&self.0.left_behind).extend(others.map(|it| (it, false)));
    }

    /// Whether this directory is excluded. It is logged once.
    pub(crate) fn is_left_behind(&self, ReplicaKey { node, directory }: ReplicaKey) -> bool {
        let mut left_behind = lock(&self.0.left_behind);
        let Some(is_told) = left_behind.get_mut(&(node, directory)) else { return false };
        if !std::mem::replace(is_told, true) {
            tracing::error!(
                "controller {node} runs on the old data directory that yakt recover excluded. It \
                 is refused here, but brokers without metadata may follow it. Stop it, move that \
                 directory away, and start it with an empty one"
            );
        }
        true
    }

    /// The hard states of the other voters, and whether this node may vote yet.
    pub(crate) fn hard_states(&self) -> &PeerHardStates {
        &self.0.peer_hard_states
    }

    /// The relations of the other controllers' logs to this one.
    pub(crate) fn divergence(&self) -> &Divergence {
        &self.0.divergence
    }

    /// The keys for connections to others.
    pub(crate) fn security(&self) -> &ConnectionSecurity {
        &self.0.security
    }

    /// This node.
    pub(crate) fn me(&self) -> ReplicaKey {
        self.0.me
    }

    /// The header of a request from this node.
    pub(crate) fn address(&self, node: u64, directory: Uuid) -> PeerRequestHeader {
        PeerRequestHeader {
            cluster_id: Arc::clone(&self.0.cluster_id),
            from: self.0.me,
            to: ReplicaKey { node, directory },
        }
    }

    /// Sets the effective membership.
    pub(crate) fn set_membership(&self, membership: &Membership) {
        let members = membership.nodes().map(|(id, member)| (*id, member.clone()));
        *lock(&self.0.members) = members.collect();
        *lock(&self.0.voters) = membership.voter_ids().collect();
    }

    /// A member of the effective membership.
    pub(crate) fn member(&self, node: u64) -> Option<Member> {
        lock(&self.0.members).get(&node).cloned()
    }

    /// The directory id of a member in the effective membership.
    pub(crate) fn directory_of(&self, node: u64) -> Option<Uuid> {
        lock(&self.0.members).get(&node).map(|member| member.directory_id)
    }

    /// The member with this directory.
    pub(crate) fn owner_of(&self, directory: Uuid) -> Option<u64> {
        let members = lock(&self.0.members);
        let mut owners = members.iter().filter(|(_, it)| it.directory_id == directory);
        owners.next().map(|(id, _)| *id).filter(|_| !directory.is_nil())
    }

    /// All members except this node.
    pub(crate) fn others(&self) -> Vec<u64> {
        lock(&self.0.members).keys().copied().filter(|id| *id != self.0.me.node).collect()
    }

    /// All voters except this node.
    pub(crate) fn other_voters(&self) -> Vec<u64> {
        lock(&self.0.voters).iter().copied().filter(|id| *id != self.0.me.node).collect()
    }

    /// The possible addresses of a node, the likeliest first: `known`, the configured one, and the one where
    /// it was found. They differ if nodes moved while there was no leader.
    pub(crate) fn addresses(&self, node: u64, known: &Member) -> Vec<Member> {
        let place = |it: &Member| it.endpoints.first().map(|it| (it.host.clone(), it.port));
        let elsewhere = lock(&self.0.elsewhere);
        let others = elsewhere.iter().filter(|(id, it)| *id == node && place(it) != place(known));
        std::iter::once(known).chain(others.map(|(_, it)| it)).cloned().collect()
    }

    /// Notes that a node answered at this bootstrap server. Only members are stored, so their number is
    /// limited.
    pub(crate) fn find(&self, node: u64, server: Member) {
        let (is_member, found) = (self.member(node).is_some(), (node, server));
        let mut elsewhere = lock(&self.0.elsewhere);
        if is_member && !elsewhere.contains(&found) {
            elsewhere.push(found);
        }
    }

    /// Notes a request from a leader.
    pub(crate) fn note_leader_contact(&self) {
        *lock(&self.0.called) = Instant::now();
        self.0.is_out.send_if_modified(std::mem::take);
    }

    /// Whether a leader sent a request to this node within this time.
    pub(crate) fn has_leader_contact(&self, within: Duration) -> bool {
        lock(&self.0.called).elapsed() <= within
    }

    /// Notes that this node is no longer a member, according to the leader.
    pub(crate) fn set_removed(&self) {
        self.0.is_out.send_if_modified(|is_out| !std::mem::replace(is_out, true));
    }

    /// Whether this node is no longer a member, according to a leader.
    pub(crate) fn is_removed(&self) -> bool {
        *self.0.is_out.borrow()
    }

    /// The same value, to wait for a change.
    pub(crate) fn watch_removed(&self) -> watch::Receiver<bool> {
        self.0.is_out.subscribe()
    }

    /// Whether this node is a member, as far as it knows.
    pub(crate) fn is_member(&self) -> bool {
        self.directory_of(self.0.me.node) == Some(self.0.me.directory) && !self.is_removed()
    }

    /// Whether this node is a voter, as far as it knows.
    pub(crate) fn is_voter(&self) -> bool {
        self.is_member() && lock(&self.0.voters).contains(&self.0.me.node)
    }

    /// Notes that other nodes of this cluster have a quorum without this one.
    pub(crate) fn set_excluded(&self) {
        *lock(&self.0.left_out) = Some(Instant::now());
    }

    /// Whether this node recently learned that the others have a quorum without it.
    pub(crate) fn is_excluded(&self) -> bool {
        lock(&self.0.left_out).is_some_and(|at| at.elapsed() <= REMEMBERED_FOR)
    }

    /// Whether the membership allows this node to be a candidate.
    pub(crate) fn may_campaign(&self) -> bool {
        self.agrees(self.0.me) && !self.is_removed()
    }

    /// Whether this node may begin an election now.
    ///
    /// openraft elects a sole voter at once. That includes a node that has only begun to receive the log of
    /// others, in which it was the only voter before it lost its directory. So a node becomes a candidate only
    /// after it knows the members.
    pub(crate) fn may_become_candidate(&self) -> bool {
        let is_named = self.directory_of(self.0.me.node).is_some();
        self.may_campaign() && is_named && !self.0.peer_hard_states.is_asking()
    }

    /// Decides whether to accept a request that is no request for a vote.
    pub(crate) fn admit(&self, address: &PeerRequestHeader) -> PeerStatus {
        let PeerRequestHeader { cluster_id, from, to } = address;
        if !text_normalization::is_same(cluster_id, &self.0.cluster_id) {
            PeerStatus::OtherCluster
        } else if self.is_left_behind(*from) {
            PeerStatus::UnknownSender
        } else if to.node != self.0.me.node {
            PeerStatus::OtherIdentity
        } else if !to.directory.is_nil() && to.directory != self.0.me.directory {
            // They have a quorum with the directory that this node lost.
            self.set_excluded();
            PeerStatus::OtherIdentity
        } else {
            PeerStatus::Fine
        }
    }

    /// Decides whether to accept a request for a vote: the candidate's log ends at `candidate`, this node's
    /// at `own`.
    pub(crate) fn admit_vote(
        &self,
        address: &PeerRequestHeader,
        candidate: Option<LogId>,
        own: Option<LogId>,
    ) -> PeerStatus {
        match self.admit(address) {
            PeerStatus::Fine if self.0.peer_hard_states.is_asking() => PeerStatus::Refused,
            PeerStatus::Fine if !self.agrees(self.0.me) => PeerStatus::OtherIdentity,
            PeerStatus::Fine if !self.agrees(address.from) && candidate <= own => {
                PeerStatus::UnknownSender
            }
            status => status,
        }
    }

    /// Whether a vote may have this term while this node has the term `own_term`.
    pub(crate) fn is_plausible(vote: &Vote, own_term: u64) -> bool {
        let term = vote.leader_id.term;
        i32::try_from(term).is_ok()
            && term <= own_term.max(CLOCK_TERM_MAX).saturating_add(TERM_LEAP_MAX)
    }

    /// Stores the answer of a node.
    pub(crate) fn set_last_answer(&self, node: u64, heard: LastPeerAnswer) {
        lock(&self.0.heard).insert(node, heard);
    }

    /// The last answer of a node.
    pub(crate) fn last_answer(&self, node: u64) -> Option<LastPeerAnswer> {
        lock(&self.0.heard).get(&node).copied()
    }

    /// Whether the membership has this directory id for the node, or none.
    fn agrees(&self, identity: ReplicaKey) -> bool {
        let members = lock(&self.0.members);
        let known = members.get(&identity.node);
        let known = known.map(|member| member.directory_id);
        known.is_none_or(|known| known.is_nil() || known == identity.directory)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::quorum::openraft_types::{Member, log_id};

    const OLD: Uuid = Uuid::from_u128(100);
    const NEW: Uuid = Uuid::from_u128(200);

    /// Node 1 with directory `mine`, which knows node 2 with directory `known`.
    fn identities(mine: Uuid, me_known_as: Uuid, known: Uuid) -> PeerIdentities {
        let identities = PeerIdentities::new(
            "c".into(),
            ReplicaKey { node: 1, directory: mine },
            ConnectionSecurity::none(),
            BTreeMap::new(),
        );
        let member = |directory_id| Member { directory_id, endpoints: Vec::new() };
        let nodes = BTreeMap::from([(1, member(me_known_as)), (2, member(known))]);
        identities.set_membership(&Membership::new(vec![BTreeSet::from([1, 2])], nodes).unwrap());
        identities
    }

    fn from_2(directory: Uuid, to: Uuid) -> PeerRequestHeader {
        PeerRequestHeader {
            cluster_id: "c".into(),
            from: ReplicaKey { node: 2, directory },
            to: ReplicaKey { node: 1, directory: to },
        }
    }

    #[test]
    fn a_node_that_is_addressed_by_another_identity_takes_no_part() {
        let identities = identities(NEW, NEW, OLD);
        assert_eq!(identities.admit(&from_2(OLD, NEW)), PeerStatus::Fine);
        assert_eq!(identities.admit(&from_2(OLD, Uuid::nil())), PeerStatus::Fine);
        assert_eq!(identities.admit(&from_2(OLD, OLD)), PeerStatus::OtherIdentity);
        let mut other = from_2(OLD, NEW);
        other.to.node = 3;
        assert_eq!(identities.admit(&other), PeerStatus::OtherIdentity);
        other.cluster_id = "d".into();
        assert_eq!(identities.admit(&other), PeerStatus::OtherCluster);

        identities.set_excluded_directories([(2, OLD)].into_iter());
        assert_eq!(identities.admit(&from_2(OLD, NEW)), PeerStatus::UnknownSender);
        assert_eq!(identities.admit(&from_2(NEW, NEW)), PeerStatus::Fine);
    }

    #[test]
    fn a_wiped_node_neither_votes_nor_campaigns_until_it_is_known_again() {
        let wiped = identities(NEW, OLD, OLD);
        assert!(!wiped.may_campaign());
        let address = from_2(OLD, Uuid::nil());
        assert_eq!(wiped.admit_vote(&address, None, None), PeerStatus::OtherIdentity);
        // It still accepts entries, so that it can catch up.
        assert_eq!(wiped.admit(&from_2(OLD, NEW)), PeerStatus::Fine);
        let known_again = identities(NEW, NEW, OLD);
        assert!(known_again.may_campaign());
        assert_eq!(known_again.admit_vote(&address, None, None), PeerStatus::Fine);
    }

    #[test]
    fn a_stranger_gets_a_vote_only_with_a_longer_log() {
        let identities = identities(NEW, Uuid::nil(), OLD);
        let vote = |directory, candidate, own| {
            identities.admit_vote(
                &from_2(directory, NEW),
                Some(log_id(1, candidate)),
                Some(log_id(1, own)),
            )
        };
        assert_eq!(vote(OLD, 5, 5), PeerStatus::Fine);
        assert_eq!(vote(NEW, 5, 5), PeerStatus::UnknownSender);
        assert_eq!(vote(NEW, 6, 5), PeerStatus::Fine);
    }

    #[test]
    fn a_term_out_of_all_proportion_is_refused() {
        let plausible = |term, own| PeerIdentities::is_plausible(&Vote::new(term, 1), own);
        assert!(plausible(5, 0) && plausible(CLOCK_TERM_MAX + TERM_LEAP_MAX, 5));
        assert!(!plausible(CLOCK_TERM_MAX + TERM_LEAP_MAX + 1, 5));
        let own = CLOCK_TERM_MAX + 5;
        assert!(plausible(own + TERM_LEAP_MAX, own) && !plausible(own + TERM_LEAP_MAX + 1, own));
        assert!(plausible(i32::MAX as u64, i32::MAX as u64 - 1));
        assert!(!plausible(i32::MAX as u64 + 1, i32::MAX as u64));
    }
}
