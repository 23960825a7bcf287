//! What another controller has answered about its identity.

use crate::quorum::encoding::peer_messages::{PeerStatus, ReplicaKey};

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
