//! Refuses peers whose release is too old (`system/build_info.rs`): they get no vote and no entries,
//! and send none.
//!
//! The exchange of the status shows the release. 0.1.0 closes the connection, and 0.2.0 sends only
//! a part of the status. 0.3.0 and 0.4.0 send the same, so such a peer is asked for its health, and
//! waits for the result.
//!
//! No node ends for this reason: the old one may be a single node that was started by mistake.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Buf;
use kafka_protocol::messages::DescribeQuorumResponse;
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::time::Instant;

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

/// Most nodes that are remembered. A quorum has far fewer.
const NODES_MAX: usize = 1_000;
/// After this time a peer that cannot be asked counts as 0.4.0, whose requests 0.3.0 shares. It may
/// be a leader that this node does not know yet, or refuse the question for lack of an ACL.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OldRelease {
    /// It runs 0.3.0 or 0.4.0, as this node has known since that time.
    Unchecked(Instant),
    Accepted,
    TooOld,
}

/// The peers whose last status had no standing, which releases after 0.4.0 send.
#[derive(Debug, Default)]
pub(crate) struct OldReleases(Mutex<BTreeMap<u64, OldRelease>>);

impl OldReleases {
    /// An error if this peer may take part only in the exchange of the status.
    pub(crate) fn check(&self, node: u64) -> Result<()> {
        match lock(&self.0).get(&node) {
            Some(OldRelease::TooOld) => bail!("it {TOO_OLD}"),
            Some(OldRelease::Unchecked(since)) if since.elapsed() < ANSWER_WAIT_MAX => {
                bail!("it has not named its release yet")
            }
            _ => Ok(()),
        }
    }

    /// Notes a complete status. Returns whether its sender has to be asked for its release now.
    pub(crate) fn on_status(&self, node: u64, has_standing: bool) -> bool {
        let mut nodes = lock(&self.0);
        if has_standing {
            nodes.remove(&node);
            return false;
        }
        let is_new = nodes.len() < NODES_MAX && !nodes.contains_key(&node);
        nodes.extend(is_new.then(|| (node, OldRelease::Unchecked(Instant::now()))));
        is_new
    }

    /// Refuses this node from now on, and returns the error for the exchange. It is logged once.
    pub(crate) fn refuse(&self, node: u64) -> anyhow::Error {
        let mut nodes = lock(&self.0);
        let has_room = nodes.len() < NODES_MAX || nodes.contains_key(&node);
        if has_room && nodes.insert(node, OldRelease::TooOld) != Some(OldRelease::TooOld) {
            tracing::error!("refused controller {node}: it {TOO_OLD}");
        }
        PeerMismatch(PeerContact::Rejects, format!("it {TOO_OLD}")).into()
    }

    /// Asks a peer without a standing for its release, until it has named one on this connection.
    pub(crate) async fn ask(&self, connection: &mut PeerConnection, node: u64) -> Result<()> {
        if connection.has_accepted_release {
            return Ok(());
        }
        // A follower passes the question to its leader, which may have no report of it yet.
        let Some(release) = reported_release(connection, node).await? else { return Ok(()) };
        if build_info::is_too_old(&release) {
            return Err(self.refuse(node));
        }
        connection.has_accepted_release = true;
        lock(&self.0).entry(node).and_modify(|it| *it = OldRelease::Accepted);
        Ok(())
    }
}

async fn reported_release(connection: &mut PeerConnection, node: u64) -> Result<Option<String>> {
    // Both headers end with an empty list of tagged fields.
    let mut request = vec![0];
    health_question().encode(&mut request, DESCRIBE_QUORUM_VERSION)?;
    let (key, write) = (ApiKey::DescribeQuorum as i16, |out: &mut Vec<u8>| out.extend(request));
    let correlation =
        connection.send_versioned_request(key, DESCRIBE_QUORUM_VERSION, write).await?;
    let mut body = connection.receive_response(correlation).await?;
    body.try_get_u8().context("the response is empty")?;
    let response = DescribeQuorumResponse::decode(&mut body, DESCRIBE_QUORUM_VERSION)?;
    let answer = HealthAnswer::from_response(&response);
    Ok(answer.and_then(|mut answer| answer.versions.remove(&kafka_node_id(node).0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn peer_that_cannot_be_asked_waits_only_for_a_while() {
        let releases = OldReleases::default();
        assert!(releases.on_status(2, false) && releases.check(2).is_err());
        tokio::time::advance(ANSWER_WAIT_MAX).await;
        assert!(!releases.on_status(2, false) && releases.check(2).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn old_peer_is_refused_until_it_is_upgraded() {
        let releases = OldReleases::default();
        drop(releases.refuse(2));
        tokio::time::advance(ANSWER_WAIT_MAX).await;
        releases.on_status(2, false);
        assert!(releases.check(2).unwrap_err().to_string().contains("to 0.7.0 first"));
        releases.on_status(2, true);
        assert!(releases.check(2).is_ok());
    }
}
