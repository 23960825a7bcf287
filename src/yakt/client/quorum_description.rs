//! An Apache quorum as its leader describes it.

use std::time::Duration;

use anyhow::{Context, Result};
use kafka_protocol::messages::DescribeQuorumResponse;

use super::error_code::check_error_code;
use super::kafka_client::{DESCRIBE_QUORUM_OF_3_9, HostAndPort, KafkaClient};
use super::leader_search::{LeaderAnswer, find_leader};
use crate::security::ConnectionSecurity;
use yakt_core::api::describe_quorum_request;
use yakt_core::base::ids::{BrokerId, Endpoint, Epoch, Millis, Offset, ReplicaState, Voter};

/// The quorum as its leader describes it.
#[derive(Clone, Debug)]
pub(crate) struct QuorumDescription {
    pub(crate) leader: BrokerId,
    pub(crate) epoch: Epoch,
    pub(crate) voters: Vec<Voter>,
    /// Voters that have not fetched from the leader for [`INACTIVE_TIMEOUT_MS`], or never.
    pub(crate) inactive_voters: Vec<BrokerId>,
    /// All records before this offset are committed; -1: a new leader does not know it yet.
    pub(crate) high_watermark: Offset,
    /// The positions of voters and observers, with times of the leader's clock.
    pub(crate) replicas: Vec<ReplicaState>,
    /// The time of the description by that clock.
    pub(crate) leader_time: Millis,
}

/// A follower that runs sends several requests in this time.
const INACTIVE_TIMEOUT_MS: i64 = 10_000;

/// Asks these controllers for their leader.
pub(crate) async fn fetch_quorum_description(
    security: &ConnectionSecurity,
    servers: &[HostAndPort],
) -> Result<QuorumDescription> {
    Ok(find_leader(security, servers.to_vec(), Duration::ZERO, ask_for_description).await?.1)
}

async fn ask_for_description(
    controller: &mut KafkaClient,
) -> Result<LeaderAnswer<QuorumDescription>> {
    controller.has_apache_apis().await?;
    let description = describe_quorum(controller).await?;
    Ok(description.map_or(LeaderAnswer::NotLeader(None), LeaderAnswer::Final))
}

/// The address of a voter's first listener.
pub(crate) fn voter_address(voter: &Voter) -> Result<HostAndPort> {
    let listener = voter.endpoints.first();
    let listener = listener.with_context(|| format!("controller {} has no address", voter.id.0))?;
    Ok((listener.host.clone(), listener.port))
}

/// The description by this controller; `None`: it is not the leader.
pub(crate) async fn describe_quorum(
    controller: &mut KafkaClient,
) -> Result<Option<QuorumDescription>> {
    let response = controller.send(DESCRIBE_QUORUM_OF_3_9, &describe_quorum_request()).await?;
    parse_quorum(&response)
}

fn parse_quorum(response: &DescribeQuorumResponse) -> Result<Option<QuorumDescription>> {
    check_error_code(response.error_code).context("it did not describe the quorum")?;
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let partition = partition.context("its response does not contain the metadata log")?;
    if partition.error_code != 0 || partition.leader_id.0 < 0 {
        return Ok(None);
    }
    let endpoints = |id: BrokerId| {
        let node = response.nodes.iter().find(|node| node.node_id == id);
        let listeners = node.iter().flat_map(|node| &node.listeners);
        let endpoint = listeners.map(|listener| Endpoint {
            name: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
        });
        endpoint.collect()
    };
    let voters = partition.current_voters.iter().map(|voter| Voter {
        id: voter.replica_id,
        directory_id: voter.replica_directory_id,
        endpoints: endpoints(voter.replica_id),
    });
    // The leader reports its current time for itself.
    let voter_state = |id| partition.current_voters.iter().find(|voter| voter.replica_id == id);
    let now = voter_state(partition.leader_id).map_or(0, |leader| leader.last_fetch_timestamp);
    let is_inactive = |time: i64| time < now.saturating_sub(INACTIVE_TIMEOUT_MS);
    let inactive_voters =
        partition.current_voters.iter().filter(|voter| is_inactive(voter.last_fetch_timestamp));
    let replicas = partition.current_voters.iter().chain(&partition.observers);
    let replicas = replicas.map(|replica| ReplicaState {
        id: replica.replica_id,
        directory_id: replica.replica_directory_id,
        end_offset: replica.log_end_offset,
        last_fetch_ms: replica.last_fetch_timestamp,
        last_caught_up_ms: replica.last_caught_up_timestamp,
    });
    Ok(Some(QuorumDescription {
        high_watermark: partition.high_watermark,
        replicas: replicas.collect(),
        leader_time: now,
        leader: partition.leader_id,
        epoch: partition.leader_epoch,
        voters: voters.collect(),
        inactive_voters: inactive_voters.map(|voter| voter.replica_id).collect(),
    }))
}
