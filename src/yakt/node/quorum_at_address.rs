//! Finds out which quorum answers at an address in the file of a broker.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::timeout;

use crate::client::broker_requests::send_checked;
use crate::client::kafka_client::{DESCRIBE_QUORUM_OF_3_9, KafkaClient};
use crate::security::ConnectionSecurity;
use yakt_core::api::describe_quorum_request;
use yakt_core::api::message_schemas::QUORUM_RESPONSE;
use yakt_core::base::ids::Voter;

/// The time for the connection, the login and the response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FoundQuorum {
    Unknown,
    /// The address leads to this quorum, as that of a load balancer or a NAT does.
    Own,
    Other,
}

/// A clone has the ids of the original, so only the address of its leader tells it from these voters.
pub(super) async fn find_quorum_at(
    security: &ConnectionSecurity,
    server: (String, u16),
    voters: &[Voter],
) -> FoundQuorum {
    // The owner of that address is unknown, so it must not get a password or a token.
    if security.sends_secret() {
        return FoundQuorum::Unknown;
    }
    let Ok(Ok(leader)) = timeout(RESPONSE_TIMEOUT, leader_addresses(security, &server)).await
    else {
        return FoundQuorum::Unknown;
    };
    let mut endpoints = voters.iter().flat_map(|voter| &voter.endpoints);
    if endpoints.any(|it| leader.contains(&(it.host.clone(), it.port))) {
        FoundQuorum::Own
    } else {
        FoundQuorum::Other
    }
}

async fn leader_addresses(
    security: &ConnectionSecurity,
    server: &(String, u16),
) -> Result<Vec<(String, u16)>> {
    let mut client = KafkaClient::connect(security, server).await?;
    let request = describe_quorum_request();
    let response =
        send_checked(&mut client, &QUORUM_RESPONSE, DESCRIBE_QUORUM_OF_3_9, &request).await?;
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let partition = partition.filter(|it| it.error_code == 0).context("it has no leader")?;
    let leader = response.nodes.iter().filter(|node| node.node_id == partition.leader_id);
    let listeners = leader.flat_map(|node| &node.listeners);
    let addresses: Vec<_> = listeners.map(|it| (it.host.to_string(), it.port)).collect();
    ensure!(!addresses.is_empty(), "its leader has no address");
    Ok(addresses)
}
