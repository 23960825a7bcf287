//! Requests to the controllers that the quorum was transferred to: EndQuorumEpoch, so that they begin an election
//! without waiting for a timeout, and the question which of them leads.

use std::sync::Arc;

use anyhow::{Result, ensure};
use futures::future::join_all;
use kafka_protocol::messages::end_quorum_epoch_request::{
    LeaderEndpoint, PartitionData, ReplicaInfo, TopicData,
};
use kafka_protocol::messages::{EndQuorumEpochRequest, TopicName};

use super::kafka_client::{HostAndPort, KafkaClient};
use super::quorum_description::{fetch_quorum_description, voter_address};
use crate::feed::SuccessorQuorum;
use crate::security::ConnectionSecurity;
use yakt_core::base::ids::{Endpoint, Epoch, METADATA_TOPIC, Voter};

/// The leader of these controllers.
pub(crate) async fn describe_successors(
    security: &ConnectionSecurity,
    successors: &[Voter],
) -> Result<SuccessorQuorum> {
    let servers: Vec<_> =
        successors.iter().filter_map(|successor| voter_address(successor).ok()).collect();
    let quorum = fetch_quorum_description(security, &servers).await?;
    let is_reachable = |voter: &Voter| voter.id == quorum.leader && !voter.endpoints.is_empty();
    ensure!(quorum.voters.iter().any(is_reachable), "their leader has no address");
    let epoch = quorum.epoch;
    let leader = quorum.leader;
    Ok(SuccessorQuorum { epoch, leader, voters: Arc::new(quorum.voters) })
}

/// Sends EndQuorumEpoch to the new controllers, for their leader in this epoch. They become candidates one
/// after another, without waiting for a timeout.
pub(crate) async fn end_epoch(
    security: &ConnectionSecurity,
    cluster_id: &str,
    (leader, epoch): (&Voter, Epoch),
    successors: &[Voter],
) {
    let request = end_quorum_epoch_request(cluster_id, (leader, epoch), successors);
    let sends =
        successors.iter().filter_map(|successor| voter_address(successor).ok()).map(|address| {
            let request = &request;
            async move {
                if let Err(error) = send_end_quorum_epoch(security, &address, request).await {
                    // That controller waits for its timeout instead.
                    tracing::debug!(
                        "cannot send EndQuorumEpoch to {}:{}: {error:#}",
                        address.0,
                        address.1
                    );
                }
            }
        });
    join_all(sends).await;
}

async fn send_end_quorum_epoch(
    security: &ConnectionSecurity,
    address: &HostAndPort,
    request: &EndQuorumEpochRequest,
) -> Result<()> {
    let mut connection = KafkaClient::connect(security, address).await?;
    let response = connection.send(1, request).await?;
    ensure!(response.error_code == 0, "error {}", response.error_code);
    Ok(())
}

fn end_quorum_epoch_request(
    cluster_id: &str,
    (leader, epoch): (&Voter, Epoch),
    successors: &[Voter],
) -> EndQuorumEpochRequest {
    let candidate = |successor: &Voter| {
        ReplicaInfo::default()
            .with_candidate_id(successor.id)
            .with_candidate_directory_id(successor.directory_id)
    };
    let partition = PartitionData::default()
        .with_leader_id(leader.id)
        .with_leader_epoch(epoch)
        .with_preferred_candidates(successors.iter().map(candidate).collect());
    let topic = TopicData::default()
        .with_topic_name(TopicName(METADATA_TOPIC.into()))
        .with_partitions(vec![partition]);
    let endpoint = |endpoint: &Endpoint| {
        LeaderEndpoint::default()
            .with_name(endpoint.name.clone().into())
            .with_host(endpoint.host.clone().into())
            .with_port(endpoint.port)
    };
    EndQuorumEpochRequest::default()
        .with_cluster_id(Some(cluster_id.to_owned().into()))
        .with_topics(vec![topic])
        .with_leader_endpoints(leader.endpoints.iter().map(endpoint).collect())
}
