//! The handle through which the tasks of a node share what they know of its peers. Each part has
//! its own file; only the changes that concern several parts are here.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tokio::sync::{Notify, watch};

use super::addresses::PeerAddresses;
use super::former_addresses::FormerAddresses;
use super::hard_states::PeerHardStates;
use super::identity_check::{ExcludedDirectories, IdentityCheck};
use super::old_releases::OldReleases;
use super::peer_reply::PeerReply;
use super::round_trips::RoundTrips;
use crate::quorum::comparison::quorum_clock::QuorumClock;
use crate::quorum::comparison::state_hashes::StateHashes;
use crate::quorum::divergence::Divergence;
use crate::quorum::encoding::peer_messages::{PeerRequestHeader, ReplicaKey};
use crate::quorum::local_membership::KnownMembership;
use crate::quorum::member_signs::{MemberEvent, QuorumSigns};
use crate::quorum::openraft_types::{Member, Membership};
use crate::security::ConnectionSecurity;
use crate::system::clock::SystemClock;
use yakt_core::base::ids::{Uuid, VotingStatus};
use yakt_core::base::locks::lock;
use yakt_core::observations::quorum_observation::QuorumObservation;

/// Clones share one state.
#[derive(Clone, Debug)]
pub(crate) struct QuorumContext(Arc<QuorumContextInner>);

#[derive(Debug)]
struct QuorumContextInner {
    cluster_id: Arc<str>,
    membership: KnownMembership,
    /// Its receivers also wake at each change of the members and of their answers.
    signs: watch::Sender<QuorumSigns>,
    addresses: PeerAddresses,
    security: ConnectionSecurity,
    last_replies: Mutex<BTreeMap<u64, PeerReply>>,
    round_trips: RoundTrips,
    excluded_directories: ExcludedDirectories,
    old_releases: OldReleases,
    peer_hard_states: PeerHardStates,
    divergence: Divergence,
    clock: Arc<QuorumClock>,
    state_hashes: StateHashes,
    exchange_signal: Notify,
    observation: Arc<Mutex<QuorumObservation>>,
}

impl QuorumContext {
    /// `configured_members` are the voters of `controller.quorum.voters`.
    pub(crate) fn new(
        cluster_id: String,
        local_key: ReplicaKey,
        security: ConnectionSecurity,
        configured_members: BTreeMap<u64, Member>,
    ) -> Self {
        let clock = Arc::new(QuorumClock::new(Arc::new(SystemClock::new())));
        let former_addresses = FormerAddresses::default();
        Self::with_clock(
            cluster_id,
            local_key,
            security,
            configured_members,
            former_addresses,
            clock,
        )
    }

    /// Creates the handle of a running node, whose clock is compared with those of the others.
    pub(crate) fn with_clock(
        cluster_id: String,
        local_key: ReplicaKey,
        security: ConnectionSecurity,
        configured_members: BTreeMap<u64, Member>,
        former_addresses: FormerAddresses,
        clock: Arc<QuorumClock>,
    ) -> Self {
        Self(Arc::new(QuorumContextInner {
            cluster_id: cluster_id.into(),
            membership: KnownMembership::new(local_key),
            signs: watch::Sender::default(),
            addresses: PeerAddresses::new(configured_members, former_addresses),
            security,
            last_replies: Mutex::default(),
            round_trips: RoundTrips::default(),
            excluded_directories: ExcludedDirectories::default(),
            old_releases: OldReleases::default(),
            peer_hard_states: PeerHardStates::default(),
            divergence: Divergence::default(),
            clock,
            state_hashes: StateHashes::default(),
            exchange_signal: Notify::new(),
            observation: Arc::default(),
        }))
    }

    pub(crate) fn membership(&self) -> &KnownMembership {
        &self.0.membership
    }

    pub(crate) fn addresses(&self) -> &PeerAddresses {
        &self.0.addresses
    }

    pub(crate) fn old_releases(&self) -> &OldReleases {
        &self.0.old_releases
    }

    pub(crate) fn round_trips(&self) -> &RoundTrips {
        &self.0.round_trips
    }

    pub(crate) fn excluded_directories(&self) -> &ExcludedDirectories {
        &self.0.excluded_directories
    }

    /// The rules for who may send requests, vote and lead.
    pub(crate) fn check(&self) -> IdentityCheck<'_> {
        IdentityCheck { cluster_id: &self.0.cluster_id, peers: self }
    }

    /// The hard states of the other voters, and whether this node may vote yet.
    pub(crate) fn hard_states(&self) -> &PeerHardStates {
        &self.0.peer_hard_states
    }

    /// The relations of the other controllers' logs to this one.
    pub(crate) fn divergence(&self) -> &Divergence {
        &self.0.divergence
    }

    /// The clock of this node, corrected by those of the other voters.
    pub(crate) fn clock(&self) -> &Arc<QuorumClock> {
        &self.0.clock
    }

    /// Compares the clock with the last reports of the other voters.
    pub(crate) fn update_clock(&self) {
        let has_voters = !self.membership().voters().is_empty();
        self.0.clock.update(has_voters.then(|| self.membership().other_voters()));
    }

    /// The hashes of this node's state and of those of the others.
    pub(crate) fn state_hashes(&self) -> &StateHashes {
        &self.0.state_hashes
    }

    /// Begins the next exchange with the other members without a delay (`membership/peer_status_exchange.rs`).
    pub(crate) fn exchange_signal(&self) -> &Notify {
        &self.0.exchange_signal
    }

    /// The keys for connections to others.
    pub(crate) fn connection_security(&self) -> &ConnectionSecurity {
        &self.0.security
    }

    /// What the rest of the node may know of the members.
    pub(crate) fn observation(&self) -> &Arc<Mutex<QuorumObservation>> {
        &self.0.observation
    }

    /// This node.
    pub(crate) fn local_key(&self) -> ReplicaKey {
        self.0.membership.local_key()
    }

    /// Replaces a reused directory id.
    pub(crate) fn set_directory_id(&self, directory_id: Uuid) {
        self.0.membership.set_directory_id(directory_id);
        lock(&self.0.observation).renewed_directory_id = Some(directory_id);
        self.note(MemberEvent::DirectoryIdRenewed);
    }

    /// The header of a request from this node.
    pub(crate) fn request_header(&self, node_id: u64, directory_id: Uuid) -> PeerRequestHeader {
        PeerRequestHeader {
            cluster_id: Arc::clone(&self.0.cluster_id),
            from: self.local_key(),
            to: ReplicaKey { node_id, directory_id },
        }
    }

    /// Compares the memberships with the file, and tells the health which addresses this node keeps away from.
    pub(crate) fn note_former_addresses(&self, newest: &Membership, committed: &Membership) {
        let former = &self.addresses().former;
        former.note_memberships(newest, committed);
        lock(self.observation()).former_addresses = former.of_members(newest);
    }

    /// Sets the effective membership.
    pub(crate) fn set_membership(&self, membership: &Membership) {
        let changes = self.0.membership.update(membership);
        if changes.have_voters_changed {
            // The first leader of a new quorum needs the clocks of the others before it writes.
            self.0.exchange_signal.notify_one();
        }
        self.0
            .signs
            .send_if_modified(|_| changes.have_members_changed || changes.have_voters_changed);
    }

    pub(crate) fn set_committed_membership(&self, membership: &Membership) {
        let has_changed = self.0.membership.update_committed(membership);
        self.0.signs.send_if_modified(|_| has_changed);
    }

    pub(crate) fn signs(&self) -> QuorumSigns {
        *self.0.signs.borrow()
    }

    pub(crate) fn watch_signs(&self) -> watch::Receiver<QuorumSigns> {
        self.0.signs.subscribe()
    }

    /// Reports an event to the machine of the membership.
    pub(crate) fn note(&self, event: MemberEvent) {
        self.0.signs.send_if_modified(|signs| {
            let before = *signs;
            signs.apply(event);
            *signs != before
        });
    }

    /// Notes that a leader has sent entries unasked, which it does only to its members.
    pub(crate) fn note_call_of_leader(&self) {
        let membership = self.membership();
        membership.set_removed(false);
        if !self.signs().has_been_voter && membership.local().status() == VotingStatus::Voter {
            self.note(MemberEvent::ServedAsVoter);
        }
    }

    /// Stores the answer of a node.
    pub(crate) fn set_last_reply(&self, node: u64, peer_reply: PeerReply) {
        if lock(&self.0.last_replies).insert(node, peer_reply) != Some(peer_reply) {
            self.0.signs.send_modify(|_| {});
        }
    }

    /// The last answer of a node.
    pub(crate) fn last_reply(&self, node: u64) -> Option<PeerReply> {
        lock(&self.0.last_replies).get(&node).copied()
    }
}
