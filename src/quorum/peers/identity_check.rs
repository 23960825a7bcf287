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
//!
//! A node that a leader calls belongs to the quorum. One that is not called any more may have been removed: openraft
//! does not send a node the entry that removes it, so the node asks (`membership/join.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::former_addresses::FormerAddresses;
use super::hard_states::PeerHardStates;
use crate::ids::Uuid;
use crate::locks::lock;
use crate::observations::quorum_observation::QuorumObservation;
use crate::quorum::comparison::quorum_clock::QuorumClock;
use crate::quorum::comparison::state_hashes::StateHashes;
use crate::quorum::divergence::Divergence;
use crate::quorum::encoding::peer_messages::{PeerRequestHeader, PeerStatus, ReplicaKey};
use crate::quorum::openraft_types::{LogId, Member, Membership, Vote};
use crate::security::ConnectionSecurity;
use crate::text_normalization;
use crate::time_and_random::SystemClock;

/// The clock never produces a term beyond this one: half of the epochs are left for elections.
pub(crate) const CLOCK_TERM_MAX: u64 = 1 << 30;

/// A term that is this far above the node's own, and above all that the clock produces, is no accident:
/// elections would need days for it.
const TERM_JUMP_MAX: u64 = 1_000_000;

/// A round trip is measured every two seconds. One that is older than this says nothing about the link.
const ROUND_TRIP_AGE_MAX: Duration = Duration::from_secs(10);

/// Clones share one state.
#[derive(Clone, Debug)]
pub(crate) struct PeerIdentities(Arc<PeerIdentitiesInner>);

#[derive(Debug)]
struct PeerIdentitiesInner {
    cluster_id: Arc<str>,
    local_id: u64,
    /// It changes if an empty directory has the id of a lost one (`membership/reused_directory_id.rs`).
    directory_id: Mutex<Uuid>,
    former_addresses: FormerAddresses,
    /// The keys for connections to others.
    security: ConnectionSecurity,
    /// Further addresses of nodes: at first those of `controller.quorum.voters`.
    alternate_addresses: Mutex<Vec<(u64, Member)>>,
    /// The members of the effective membership.
    members: Mutex<BTreeMap<u64, Member>>,
    voters: Mutex<BTreeSet<u64>>,
    /// Its receivers also wake at each change of the members and of their answers.
    signs: watch::Sender<QuorumSigns>,
    /// When a leader last sent a request to this node.
    last_leader_contact: Mutex<Instant>,
    /// Whether a leader reported that this node is no longer a member.
    is_removed: watch::Sender<bool>,
    /// The last answers of the other nodes: their identity, and whether they accepted the request.
    last_replies: Mutex<BTreeMap<u64, PeerReply>>,
    /// The last round trip to each member, and when it ended.
    round_trips: Mutex<BTreeMap<u64, (Duration, Instant)>>,
    /// Directories that must not return, and whether that was logged.
    excluded_directories: Mutex<BTreeMap<(u64, Uuid), bool>>,
    peer_hard_states: PeerHardStates,
    divergence: Divergence,
    clock: Arc<QuorumClock>,
    state_hashes: StateHashes,
    exchange_signal: Notify,
    observation: Arc<Mutex<QuorumObservation>>,
}

/// What this process has learned of its place in the quorum (`membership/machine.rs`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct QuorumSigns {
    /// The first node that was seen with a log of this cluster.
    pub(crate) log_holder: Option<u64>,
    /// The number of the initial voters; 0 if this node is not among them.
    pub(crate) initial_voter_count: usize,
    /// It has started without a log, and has found its own in another directory (`format/nearby.rs`).
    pub(crate) has_nearby_log: bool,
    /// While it was empty, another node has remembered a vote or an entry of its directory id.
    pub(crate) has_reused_directory_id: bool,
    /// Another node has refused its directory id, because `yakt recover` has excluded that.
    pub(crate) is_excluded: bool,
    /// It has replaced its directory id. The two signs above are about the old one, also if they come later.
    pub(crate) has_new_directory_id: bool,
    /// A leader has sent entries for this node id, but for another directory.
    pub(crate) is_called_as_member: bool,
    /// It has led, or a leader has sent it entries while it was a voter.
    pub(crate) has_been_voter: bool,
    /// It is a voter of the committed membership. If it has removed itself since, only it may have the log to commit that.
    pub(crate) is_committed_voter: bool,
    /// All its listeners accept connections.
    pub(crate) is_listening: bool,
    pub(crate) leader: Option<u64>,
}

impl QuorumSigns {
    /// Whether this node must neither vote nor take entries before it has replaced its directory id. An excluded directory
    /// with a log is the one that was excluded, and keeps its id.
    pub(crate) fn needs_new_directory_id(&self, has_log: bool) -> bool {
        !self.has_new_directory_id && (self.has_reused_directory_id || self.is_excluded && !has_log)
    }
}

/// The last answer of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerReply {
    pub(crate) identity: ReplicaKey,
    pub(crate) status: PeerStatus,
}

impl PeerReply {
    /// Why a node that was addressed with this id does not take part, for messages.
    pub(crate) fn error_reason(&self, node: u64) -> String {
        let responder_id = self.identity.node_id;
        match self.status {
            PeerStatus::Accepted => format!("node {node} answers"),
            PeerStatus::OtherCluster => {
                format!("node {node} was formatted with another cluster id")
            }
            PeerStatus::OtherIdentity if responder_id != node => {
                format!(
                    "node {responder_id} answers at the address of node {node}; each needs its own"
                )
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

    /// The same for a running node, with the clock that is compared with those of the others.
    pub(crate) fn with_clock(
        cluster_id: String,
        local_key: ReplicaKey,
        security: ConnectionSecurity,
        configured_members: BTreeMap<u64, Member>,
        former_addresses: FormerAddresses,
        clock: Arc<QuorumClock>,
    ) -> Self {
        Self(Arc::new(PeerIdentitiesInner {
            cluster_id: cluster_id.into(),
            local_id: local_key.node_id,
            directory_id: Mutex::new(local_key.directory_id),
            former_addresses,
            security,
            alternate_addresses: Mutex::new(configured_members.into_iter().collect()),
            members: Mutex::default(),
            voters: Mutex::default(),
            signs: watch::Sender::default(),
            last_leader_contact: Mutex::new(Instant::now()),
            is_removed: watch::Sender::new(false),
            last_replies: Mutex::default(),
            round_trips: Mutex::default(),
            excluded_directories: Mutex::default(),
            peer_hard_states: PeerHardStates::default(),
            divergence: Divergence::default(),
            clock,
            state_hashes: StateHashes::default(),
            exchange_signal: Notify::new(),
            observation: Arc::default(),
        }))
    }

    /// Sets the directories that `yakt recover` excluded.
    pub(crate) fn set_excluded_directories(&self, directories: impl Iterator<Item = (u64, Uuid)>) {
        lock(&self.0.excluded_directories).extend(directories.map(|directory| (directory, false)));
    }

    /// Whether this directory is excluded. It is logged once.
    pub(crate) fn is_directory_excluded(
        &self,
        ReplicaKey { node_id: node, directory_id: directory }: ReplicaKey,
    ) -> bool {
        let mut excluded_directories = lock(&self.0.excluded_directories);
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
        let has_voters = !lock(&self.0.voters).is_empty();
        self.0.clock.update(has_voters.then(|| self.other_voters()));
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
        ReplicaKey { node_id: self.0.local_id, directory_id: *lock(&self.0.directory_id) }
    }

    /// Replaces a reused directory id.
    pub(crate) fn set_directory_id(&self, directory_id: Uuid) {
        *lock(&self.0.directory_id) = directory_id;
        lock(&self.0.observation).renewed_directory_id = Some(directory_id);
        self.edit_signs(|signs| signs.has_new_directory_id = true);
    }

    /// The addresses in the log to which this node must not connect.
    pub(crate) fn former_addresses(&self) -> &FormerAddresses {
        &self.0.former_addresses
    }

    /// The header of a request from this node.
    pub(crate) fn request_header(&self, node_id: u64, directory_id: Uuid) -> PeerRequestHeader {
        PeerRequestHeader {
            cluster_id: Arc::clone(&self.0.cluster_id),
            from: self.local_key(),
            to: ReplicaKey { node_id, directory_id },
        }
    }

    /// Sets the effective membership.
    pub(crate) fn set_membership(&self, membership: &Membership) {
        let mut has_changed = !membership.nodes().eq(lock(&self.0.members).iter());
        if has_changed {
            let members = membership.nodes().map(|(id, member)| (*id, member.clone()));
            *lock(&self.0.members) = members.collect();
        }
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        if std::mem::replace(&mut *lock(&self.0.voters), voters.clone()) != voters {
            // The first leader of a new quorum needs the clocks of the others before it writes.
            self.0.exchange_signal.notify_one();
            has_changed = true;
        }
        self.0.signs.send_if_modified(|_| has_changed);
    }

    pub(crate) fn signs(&self) -> QuorumSigns {
        *self.0.signs.borrow()
    }

    pub(crate) fn watch_signs(&self) -> watch::Receiver<QuorumSigns> {
        self.0.signs.subscribe()
    }

    pub(crate) fn edit_signs(&self, edit: impl FnOnce(&mut QuorumSigns)) {
        self.0.signs.send_if_modified(|signs| {
            let before = *signs;
            edit(signs);
            *signs != before
        });
    }

    /// Notes that another node has a log of this cluster.
    pub(crate) fn note_log_at(&self, node: u64) {
        self.edit_signs(|signs| signs.log_holder = signs.log_holder.or(Some(node)));
    }

    /// All members of the effective membership.
    pub(crate) fn members(&self) -> Vec<Member> {
        lock(&self.0.members).values().cloned().collect()
    }

    /// A member of the effective membership.
    pub(crate) fn member(&self, node: u64) -> Option<Member> {
        lock(&self.0.members).get(&node).cloned()
    }

    /// The directory id of a member in the effective membership.
    pub(crate) fn member_directory(&self, node: u64) -> Option<Uuid> {
        lock(&self.0.members).get(&node).map(|member| member.directory_id)
    }

    /// The members with this directory id. Initial voters may have been given the same.
    pub(crate) fn directory_owners(&self, directory: Uuid) -> Vec<u64> {
        let members = lock(&self.0.members);
        let owners = members.iter().filter(|(_, member)| member.directory_id == directory);
        owners.map(|(id, _)| *id).filter(|_| !directory.is_nil()).collect()
    }

    /// All members except this node.
    pub(crate) fn other_members(&self) -> Vec<u64> {
        lock(&self.0.members).keys().copied().filter(|id| *id != self.0.local_id).collect()
    }

    /// All voters.
    pub(crate) fn voters(&self) -> Vec<u64> {
        lock(&self.0.voters).iter().copied().collect()
    }

    /// All voters except this node.
    pub(crate) fn other_voters(&self) -> Vec<u64> {
        lock(&self.0.voters).iter().copied().filter(|id| *id != self.0.local_id).collect()
    }

    /// The possible addresses of a node, the likeliest first: `member_entry` unless it is a former address, the configured
    /// one, and the one where it was found. They differ if nodes moved while there was no leader.
    pub(crate) fn candidate_addresses(&self, node: u64, member_entry: &Member) -> Vec<Member> {
        let member_address = |member: &Member| {
            member.endpoints.first().map(|member| (member.host.clone(), member.port))
        };
        let first = self.0.former_addresses.permitted_address(node, member_entry).ok();
        let first_address = first.as_ref().and_then(member_address);
        let alternate_addresses = lock(&self.0.alternate_addresses);
        let alternates = alternate_addresses
            .iter()
            .filter(|(id, member)| *id == node && member_address(member) != first_address);
        first.into_iter().chain(alternates.map(|(_, member)| member.clone())).collect()
    }

    /// Notes that a node answered at this bootstrap server. Only members are stored, so their number is
    /// limited.
    pub(crate) fn add_address(&self, node: u64, server: Member) {
        let (is_member, entry) = (self.member(node).is_some(), (node, server));
        let mut alternate_addresses = lock(&self.0.alternate_addresses);
        let address = |it: &Member| it.endpoints.first().map(|it| (it.host.clone(), it.port));
        let is_same = |it: &(u64, Member)| it.0 == entry.0 && address(&it.1) == address(&entry.1);
        if is_member && !alternate_addresses.iter().any(is_same) {
            alternate_addresses.push(entry);
        }
    }

    /// Notes a request from a leader.
    pub(crate) fn note_leader_contact(&self) {
        *lock(&self.0.last_leader_contact) = Instant::now();
    }

    /// Notes that a leader has sent entries unasked, which it does only to its members.
    pub(crate) fn note_call_of_leader(&self) {
        self.0.is_removed.send_if_modified(std::mem::take);
        if !self.signs().has_been_voter && self.is_voter() {
            self.edit_signs(|signs| signs.has_been_voter = true);
        }
    }

    /// Whether a leader sent a request to this node within this time.
    pub(crate) fn has_leader_contact(&self, time_limit: Duration) -> bool {
        lock(&self.0.last_leader_contact).elapsed() <= time_limit
    }

    /// Notes that this node is no longer a member, according to the leader.
    pub(crate) fn mark_removed(&self) {
        self.0.is_removed.send_if_modified(|is_removed| !std::mem::replace(is_removed, true));
    }

    /// Whether this node is no longer a member, according to a leader.
    pub(crate) fn is_removed(&self) -> bool {
        *self.0.is_removed.borrow()
    }

    /// The same value, to wait for a change.
    pub(crate) fn watch_removed(&self) -> watch::Receiver<bool> {
        self.0.is_removed.subscribe()
    }

    /// Whether this node is a member, as far as it knows.
    pub(crate) fn is_member(&self) -> bool {
        self.member_directory(self.0.local_id) == Some(self.local_key().directory_id)
            && !self.is_removed()
    }

    /// Whether this node is a voter, as far as it knows.
    pub(crate) fn is_voter(&self) -> bool {
        self.is_member() && lock(&self.0.voters).contains(&self.0.local_id)
    }

    /// Whether the membership allows this node to be a candidate.
    pub(crate) fn can_campaign(&self) -> bool {
        self.matches_membership(self.local_key()) && !self.is_removed()
    }

    /// Whether the membership lists this node, with its directory id or without one. A voter that was absent when the
    /// quorum was created has none until a leader adds it, and takes part in elections all the same.
    pub(crate) fn is_listed_in_membership(&self) -> bool {
        self.member_directory(self.0.local_id).is_some() && self.can_campaign()
    }

    /// Whether this node may begin an election now.
    ///
    /// openraft elects a sole voter at once. That includes a node that has only begun to receive the log of
    /// others, in which it was the only voter before it lost its directory. So a node becomes a candidate only
    /// after it knows the members.
    pub(crate) fn can_become_candidate(&self) -> bool {
        (self.is_listed_in_membership() || self.signs().is_committed_voter && self.can_campaign())
            && !self.0.peer_hard_states.is_check_pending()
            && self.may_lead(self.0.local_id)
    }

    /// Whether a voter may lead, as far as this node knows: one whose state differs from that of a majority must not.
    pub(crate) fn may_lead(&self, voter_id: u64) -> bool {
        if voter_id == self.0.local_id {
            !self.0.state_hashes.is_outvoted()
        } else {
            !self.0.state_hashes.is_peer_outvoted(voter_id)
        }
    }

    /// Decides whether to accept a request that is no request for a vote.
    pub(crate) fn admit_request(&self, header: &PeerRequestHeader) -> PeerStatus {
        let PeerRequestHeader { cluster_id, from, to } = header;
        if !text_normalization::is_same(cluster_id, &self.0.cluster_id) {
            PeerStatus::OtherCluster
        } else if self.is_directory_excluded(*from) {
            PeerStatus::UnknownSender
        } else if to.node_id != self.0.local_id {
            PeerStatus::OtherIdentity
        } else if !to.directory_id.is_nil() && to.directory_id != self.local_key().directory_id {
            // They have a quorum with the directory that this node lost.
            self.note_log_at(from.node_id);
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
        match self.admit_request(header) {
            PeerStatus::Accepted if self.0.peer_hard_states.is_check_pending() => {
                PeerStatus::Refused
            }
            PeerStatus::Accepted if !self.matches_membership(self.local_key()) => {
                PeerStatus::OtherIdentity
            }
            PeerStatus::Accepted
                if !self.matches_membership(header.from) && candidate <= local_last_id =>
            {
                PeerStatus::UnknownSender
            }
            status => status,
        }
    }

    /// Whether a vote may have this term while this node has the term `own_term`.
    pub(crate) fn is_plausible_term(vote: &Vote, own_term: u64) -> bool {
        let term = vote.leader_id.term;
        i32::try_from(term).is_ok()
            && term <= own_term.max(CLOCK_TERM_MAX).saturating_add(TERM_JUMP_MAX)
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

    /// Notes how long a node took to answer a request that needs no disk.
    pub(crate) fn record_round_trip(&self, node: u64, round_trip: Duration) {
        let mut round_trips = lock(&self.0.round_trips);
        round_trips.retain(|_, (_, ended_at)| ended_at.elapsed() <= ROUND_TRIP_AGE_MAX);
        round_trips.insert(node, (round_trip, Instant::now()));
    }

    /// The time since this node last answered a request that needs no disk.
    pub(crate) fn last_answer_age(&self, node: u64) -> Option<Duration> {
        lock(&self.0.round_trips).get(&node).map(|(_, ended_at)| ended_at.elapsed())
    }

    /// The last round trip to each node that has answered recently.
    pub(crate) fn round_trips(&self) -> BTreeMap<u64, Duration> {
        let round_trips = lock(&self.0.round_trips);
        let fresh_round_trips = round_trips
            .iter()
            .filter(|(_, (_, ended_at))| ended_at.elapsed() <= ROUND_TRIP_AGE_MAX);
        fresh_round_trips.map(|(node, (round_trip, _))| (*node, *round_trip)).collect()
    }

    /// Whether the membership has this directory id for the node, or none.
    pub(crate) fn matches_membership(&self, identity: ReplicaKey) -> bool {
        let members = lock(&self.0.members);
        let stored_member = members.get(&identity.node_id);
        let stored_directory = stored_member.map(|member| member.directory_id);
        stored_directory.is_none_or(|stored_directory| {
            stored_directory.is_nil() || stored_directory == identity.directory_id
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::quorum::openraft_types::{Member, log_id};

    const OLD: Uuid = Uuid::from_u128(100);
    const NEW: Uuid = Uuid::from_u128(200);

    /// Node 1 with directory `local_directory`, which knows node 2 with directory `peer_directory`.
    fn node_1_identities(
        local_directory: Uuid,
        listed_directory: Uuid,
        peer_directory: Uuid,
    ) -> PeerIdentities {
        let identities = PeerIdentities::new(
            "c".into(),
            ReplicaKey { node_id: 1, directory_id: local_directory },
            ConnectionSecurity::none(),
            BTreeMap::new(),
        );
        let member = |directory_id| Member { directory_id, endpoints: Vec::new() };
        let nodes = BTreeMap::from([(1, member(listed_directory)), (2, member(peer_directory))]);
        identities.set_membership(&Membership::new(vec![BTreeSet::from([1, 2])], nodes).unwrap());
        identities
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
        let identities = node_1_identities(NEW, NEW, OLD);
        assert_eq!(identities.admit_request(&header_from_node_2(OLD, NEW)), PeerStatus::Accepted);
        assert_eq!(
            identities.admit_request(&header_from_node_2(OLD, Uuid::nil())),
            PeerStatus::Accepted
        );
        assert_eq!(
            identities.admit_request(&header_from_node_2(OLD, OLD)),
            PeerStatus::OtherIdentity
        );
        let mut foreign_header = header_from_node_2(OLD, NEW);
        foreign_header.to.node_id = 3;
        assert_eq!(identities.admit_request(&foreign_header), PeerStatus::OtherIdentity);
        foreign_header.cluster_id = "d".into();
        assert_eq!(identities.admit_request(&foreign_header), PeerStatus::OtherCluster);

        identities.set_excluded_directories([(2, OLD)].into_iter());
        assert_eq!(
            identities.admit_request(&header_from_node_2(OLD, NEW)),
            PeerStatus::UnknownSender
        );
        assert_eq!(identities.admit_request(&header_from_node_2(NEW, NEW)), PeerStatus::Accepted);
    }

    #[test]
    fn wiped_node_cannot_vote_or_campaign_until_readded() {
        let wiped_node = node_1_identities(NEW, OLD, OLD);
        assert!(!wiped_node.can_campaign());
        let header = header_from_node_2(OLD, Uuid::nil());
        assert_eq!(wiped_node.admit_vote(&header, None, None), PeerStatus::OtherIdentity);
        // It still accepts entries, so that it can catch up.
        assert_eq!(wiped_node.admit_request(&header_from_node_2(OLD, NEW)), PeerStatus::Accepted);
        let readded_node = node_1_identities(NEW, NEW, OLD);
        assert!(readded_node.can_campaign());
        assert_eq!(readded_node.admit_vote(&header, None, None), PeerStatus::Accepted);
    }

    #[test]
    fn unknown_candidate_needs_longer_log() {
        let identities = node_1_identities(NEW, Uuid::nil(), OLD);
        let vote = |directory, candidate, local_index| {
            identities.admit_vote(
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
    fn only_fresh_round_trips_are_reported() {
        let identities = node_1_identities(NEW, NEW, OLD);
        let round_trip = Duration::from_millis(300);
        identities.record_round_trip(2, 2 * round_trip);
        identities.record_round_trip(2, round_trip);
        let long_ago = Instant::now() - 2 * ROUND_TRIP_AGE_MAX;
        lock(&identities.0.round_trips).insert(3, (round_trip, long_ago));
        assert_eq!(identities.round_trips(), BTreeMap::from([(2, round_trip)]));
    }

    #[test]
    fn implausible_term_is_rejected() {
        let plausible =
            |term, local_term| PeerIdentities::is_plausible_term(&Vote::new(term, 1), local_term);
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
