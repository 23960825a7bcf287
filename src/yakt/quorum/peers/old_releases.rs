//! Refuses peers whose release is too old (`system/build_info.rs`), before they get a vote or send entries.
//!
//! The exchange of the status shows the release. 0.1.0 closes the connection, and 0.2.0 sends only
//! a part of the status. 0.3.0 and 0.4.0 send the same, so such a peer is asked for its health.
//!
//! No node ends for this reason: the old one may be a single node that was started by mistake.

use std::collections::BTreeSet;
use std::sync::Mutex;

use anyhow::{Context, Result};
use bytes::Buf;
use kafka_protocol::messages::DescribeQuorumResponse;
use kafka_protocol::protocol::{Decodable, Encodable};

use super::connect::PeerMismatch;
use super::peer_connection::PeerConnection;
use crate::controller::cluster_health_monitor::{
    DESCRIBE_QUORUM_VERSION, HealthAnswer, health_question,
};
use crate::quorum::openraft_types::kafka_node_id;
use crate::system::build_info::{self, TOO_OLD};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::locks::lock;
use yakt_core::observations::quorum_observation::PeerContact;

/// Most refused nodes that are remembered. A quorum has far fewer.
const NODES_MAX: usize = 1_000;

/// The nodes whose last status has shown a release that is too old.
#[derive(Debug, Default)]
pub(crate) struct OldReleases(Mutex<BTreeSet<u64>>);

impl OldReleases {
    pub(crate) fn contains(&self, node: u64) -> bool {
        lock(&self.0).contains(&node)
    }

    /// Refuses this node from now on, and returns the error for the exchange. It is logged once.
    pub(crate) fn refuse(&self, node: u64) -> anyhow::Error {
        let mut nodes = lock(&self.0);
        if nodes.len() < NODES_MAX && nodes.insert(node) {
            tracing::error!("refused controller {node}: it {TOO_OLD}");
        }
        PeerMismatch(PeerContact::Rejects, format!("it {TOO_OLD}")).into()
    }

    pub(crate) fn accept(&self, node: u64) {
        lock(&self.0).remove(&node);
    }
}

/// Whether this node names a release that is too old. It names none to a user without Describe on
/// the cluster. Then it is accepted, because it may run 0.4.0, whose requests 0.3.0 shares.
pub(crate) async fn reports_old_release(
    connection: &mut PeerConnection,
    node: u64,
) -> Result<bool> {
    // Both headers end with an empty list of tagged fields.
    let mut request = vec![0];
    health_question().encode(&mut request, DESCRIBE_QUORUM_VERSION)?;
    let (key, write) = (ApiKey::DescribeQuorum as i16, |out: &mut Vec<u8>| out.extend(request));
    let correlation =
        connection.send_versioned_request(key, DESCRIBE_QUORUM_VERSION, write).await?;
    let mut body = connection.receive_response(correlation).await?;
    body.try_get_u8().context("the response is empty")?;
    let response = DescribeQuorumResponse::decode(&mut body, DESCRIBE_QUORUM_VERSION)?;
    let versions = HealthAnswer::from_response(&response).map(|it| it.versions).unwrap_or_default();
    Ok(versions.get(&kafka_node_id(node).0).is_some_and(|it| build_info::is_too_old(it)))
}
