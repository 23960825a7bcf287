//! Finds out which voters answer, for the status of a quorum without a leader. Only a leader would know that.

use std::io;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::join_all;
use serde::Serialize;
use tokio::time::timeout;

use crate::client::kafka_client::KafkaClient;
use crate::controller::cluster_health_monitor::VoterAddresses;
use crate::security::{ConnectionSecurity, HandshakeTimeout};
use yakt_core::settings::listeners::join;

/// The time for the connection to a voter, the login and two responses: up to ten round trips.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A voter, as this machine reaches it.
#[derive(Debug, Serialize)]
pub(crate) struct ProbedVoter {
    pub(crate) id: i32,
    pub(crate) address: Option<String>,
    /// Why it gave no answer; `None`: it answered.
    pub(crate) error: Option<String>,
    /// The error does not show that it is down: it may be slow, or it was not asked.
    pub(crate) is_unknown: bool,
}

/// Asks all voters at the same time.
pub(crate) async fn probe_voters(
    voters: &VoterAddresses,
    security: &ConnectionSecurity,
    cluster_id: &str,
) -> Vec<ProbedVoter> {
    let probes = voters.iter().map(|(id, server)| async move {
        let outcome = match server {
            Some(server) => timeout(PROBE_TIMEOUT, probe_voter(server, security, cluster_id))
                .await
                .map_err(|_| format!("it did not answer within {PROBE_TIMEOUT:?}")),
            None => Err("it was not asked".to_owned()),
        };
        let (error, is_unknown) = match outcome {
            Ok(Ok(())) => (None, false),
            Ok(Err(error)) => (Some(format!("{error:#}")), is_connect_timeout(&error)),
            Err(reason) => (Some(reason), true),
        };
        ProbedVoter {
            id: *id,
            address: server.as_ref().map(|(host, port)| join(host, *port)),
            error,
            is_unknown,
        }
    });
    join_all(probes).await
}

fn is_connect_timeout(error: &anyhow::Error) -> bool {
    let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
    kind == Some(io::ErrorKind::TimedOut) || error.is::<HandshakeTimeout>()
}

async fn probe_voter(
    server: &(String, u16),
    security: &ConnectionSecurity,
    expected_id: &str,
) -> Result<()> {
    let (cluster_id, _) = KafkaClient::connect(security, server).await?.describe_cluster().await?;
    ensure!(cluster_id == expected_id, "this address leads to cluster {cluster_id}");
    Ok(())
}
