//! What a node knows of its place in the quorum, and of the other members. It knows this without a leader, too.

use std::collections::BTreeMap;

use crate::base::ids::{BrokerId, Uuid};

/// What the log and the status say if a node begins no log, because it has seen one.
pub const HOW_TO_BEGIN_AGAIN: &str = "If the cluster was emptied on purpose, begin again: stop all controllers, also removed \
    ones, before you empty the directories of all, which deletes all metadata";

/// The quorum writes these values. The health and the readiness read them.
#[derive(Clone, Debug, Default)]
pub struct QuorumObservation {
    /// For how long the current sync has been running; 0 if there is none.
    pub sync_running_ms: i64,
    /// Whether this node is ready only as a voter.
    pub needs_vote: bool,
    /// Whether this node has a leader, and no member has another log. That of any other node then leaves it ready.
    pub do_members_agree: bool,
    /// Whether the newest membership of this node does not have its directory. An empty node has no membership.
    pub is_no_member: bool,
    /// The first other node that was seen with a log of this cluster.
    pub log_holder: Option<BrokerId>,
    /// Where this node has found a log of its own in another directory, and how to go on; only while it has none.
    pub nearby_log: Option<String>,
    /// The directory id of this node, if it has changed since the start.
    pub renewed_directory_id: Option<Uuid>,
    /// The voters of the newest membership; two sets during a change.
    pub voter_sets: Vec<Vec<BrokerId>>,
    /// The members that are being added, and have no vote yet.
    pub joining_members: Vec<BrokerId>,
    /// The result of the last request to each other member. A request begins every two seconds.
    pub contacts: BTreeMap<BrokerId, PeerContact>,
    /// The other members whose addresses in the log this node keeps away from, with those addresses.
    pub former_addresses: BTreeMap<BrokerId, String>,
    /// While this node waits to create a quorum: the last answer of each other initial voter.
    pub initial_contacts: BTreeMap<BrokerId, PeerContact>,
    /// The initial voters of this node, and the last ones that each of the others has sent.
    pub initial_voter_lists: BTreeMap<BrokerId, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerContact {
    /// It runs on a directory that the membership does not have.
    OtherDirectory,
    /// A node with another id, or of another cluster, answers at its address.
    OtherNode,
    /// TLS or the login has failed.
    LoginFailed,
    /// Its host refuses the connection.
    ClosedPort,
    /// There is no response, or its name cannot be resolved.
    Silent,
    /// It runs, and rejects this node: for its log, its directory or its release, or because it stops.
    Rejects,
    Answers,
}
