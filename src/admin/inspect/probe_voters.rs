//! Finds out which voters answer, for the status of a quorum without a leader. Only a leader would know that.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use serde::Serialize;
use tokio::time::timeout;

use crate::client::kafka_client::KafkaClient;
use crate::controller::cluster_health_monitor::VoterAddresses;
use crate::security::ConnectionSecurity;
use crate::settings::listeners::join;

/// The time for the connection to a voter, the login and two responses: up to ten round trips.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A voter, as this machine reaches it.
#[derive(Debug, Serialize)]
pub(crate) struct ProbedVoter {
    pub(crate) id: i32,
    pub(crate) address: Option<String>,
    /// Why it gave no answer; `None`: it answered.
    pub(crate) error: Option<String>,
}

/// Asks all voters at the same time.
pub(crate) async fn probe_voters(
    voters: &VoterAddresses,
    security: &ConnectionSecurity,
    cluster_id: &str,
) -> Vec<ProbedVoter> {
    let probes = voters.iter().map(|(id, server)| async move {
        let result = probe_voter(server.as_ref(), security, cluster_id).await;
        ProbedVoter {
            id: *id,
            address: server.as_ref().map(|(host, port)| join(host, *port)),
            error: result.err().map(|error| format!("{error:#}")),
        }
    });
    join_all(probes).await
}

async fn probe_voter(
    server: Option<&(String, u16)>,
    security: &ConnectionSecurity,
    expected_id: &str,
) -> Result<()> {
    let server = server.context("it was not asked")?;
    let request = async { KafkaClient::connect(security, server).await?.describe_cluster().await };
    let response = timeout(PROBE_TIMEOUT, request).await.ok();
    let (cluster_id, _) = response.context("the time is over")??;
    ensure!(cluster_id == expected_id, "this address leads to cluster {cluster_id}");
    Ok(())
}
