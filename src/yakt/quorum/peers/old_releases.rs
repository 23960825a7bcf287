//! Refuses peers whose release is too old (`system/build_info.rs`): they get no vote and no entries,
//! and send none.
//!
//! The exchange of the status shows the release. Releases before 0.5.0 close the connection, or send
//! only a part of the status. From 0.9.0 on it ends with a mark. Those between send the same, so such
//! a peer is asked for its health, and waits for the result.
//!
//! No node ends for this reason: the old one may be a single node that was started by mistake.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::Instant;

use super::connect::PeerMismatch;
use super::peer_connection::PeerConnection;
use crate::controller::cluster_health_monitor::{decode_health, immediate_health_request};
use crate::controller::forwarded_request_codec::{
    CALL_KEY, decode_response_body, encode_kafka_request,
};
use crate::quorum::openraft_types::kafka_node_id;
use crate::system::build_info::{self, TOO_OLD};
use yakt_core::base::locks::lock;
use yakt_core::observations::quorum_observation::PeerContact;

/// Most nodes that are remembered. A quorum has far fewer.
const NODES_MAX: usize = 1_000;
/// After this time a peer that cannot be asked counts as 0.7.0, whose requests 0.5.0 shares. It may
/// be a leader that this node does not know yet, or take too long for its health.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OldRelease {
    /// It runs a release from 0.5.0 to 0.8.0, as this node has known since that time.
    Unchecked(Instant),
    Accepted,
    TooOld,
}

/// The peers whose last status had no mark.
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
    pub(crate) fn on_status(&self, node: u64, has_mark: bool) -> bool {
        let mut nodes = lock(&self.0);
        if has_mark {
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

    /// Asks a peer for its release, unless that is settled. A refused one may have been upgraded since.
    pub(crate) async fn ask(
        &self,
        connection: &mut PeerConnection,
        node: u64,
        cluster_id: &str,
    ) -> Result<()> {
        if self.check(node).is_ok() {
            return Ok(());
        }
        // Every controller may forward a request, and the receiver answers that one itself.
        let request = encode_kafka_request(&immediate_health_request(), cluster_id);
        let response = connection.exchange_request(CALL_KEY, |out| out.extend(request)).await?;
        let answer = decode_response_body(response).ok().and_then(|(_, body)| decode_health(body));
        let release = answer.and_then(|mut it| it.versions.remove(&kafka_node_id(node).0));
        // A node that starts may not answer yet, and is asked again at the next exchange.
        let Some(release) = release else { return Ok(()) };
        if build_info::is_too_old(&release) {
            return Err(self.refuse(node));
        }
        lock(&self.0).insert(node, OldRelease::Accepted);
        Ok(())
    }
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
