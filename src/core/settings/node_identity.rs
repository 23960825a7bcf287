//! What the data directory says about a node. No key sets it: `format` reads it at the start.

use crate::base::ids::{BrokerId, Uuid, Voter};

/// All but the initial voters come from `meta.properties` of the metadata directory.
#[derive(Clone, Debug, Default)]
pub struct NodeIdentity {
    /// The id of the cluster.
    pub cluster_id: String,
    /// Whether the cluster id was generated at this start, so that no other node can belong to the
    /// cluster yet.
    pub cluster_is_new: bool,
    /// With the node id it identifies this voter.
    pub directory_id: Uuid,
    /// An administrator formatted the directory, not an unattended start. A majority of such voters
    /// can create a quorum. Others wait for all voters, since a missing one may have the log of the
    /// cluster.
    pub is_formatted_by_administrator: bool,
    /// This node has lost its log. It cannot create a quorum, only be added again.
    pub log_was_lost: bool,
    /// All host names that this machine has had, if no address of the node is configured.
    pub host_names: Vec<String>,
    /// Controllers that `yakt recover` excluded, with their directory ids.
    pub left_behind: Vec<(BrokerId, Uuid)>,
    /// The voters that create the quorum, from the snapshot that the directory was formatted with.
    pub initial_voters: Vec<Voter>,
    /// The addresses of the Kafka controllers from which this cluster was migrated.
    pub earlier_controllers: Vec<(String, u16)>,
}
