//! Reads the metadata log from the leader of a running quorum.
//!
//! Fetch requests have no replica id, like those of a consumer. Under the id of a voter they would
//! acknowledge records for that voter.

use std::fs::File;
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId as SnapshotIdOnWire, TopicSnapshot,
};
use kafka_protocol::messages::{
    DescribeClusterRequest, FetchRequest, FetchResponse, FetchSnapshotRequest, TopicName,
};

use super::single_controller_connection::ControllerConnection;
use crate::feed::snapshot_file::SnapshotId;
use crate::security::ConnectionSecurity;
use yakt_core::base::ids::{BrokerId, Epoch, METADATA_TOPIC, METADATA_TOPIC_ID, NO_BROKER, Offset};
use yakt_core::records::batch::{Batch, CutTail};
use yakt_core::rules::access::omitted_authorizer;

/// Requested size of a response; a longer batch comes whole.
const FETCH_BYTES: i32 = 8 * 1024 * 1024;
/// The leader answers after this time even without new records. This shows that nothing is missing.
const WAIT_MS: i32 = 100;
/// Endpoint type of controllers in DescribeCluster.
pub(super) const CONTROLLERS: i8 = 2;

/// The result of one Fetch request.
#[derive(Debug)]
pub(crate) struct FetchedLog {
    /// All records before this offset were committed at the time of the response; -1: unknown.
    pub(crate) high_watermark: Offset,
    pub(crate) outcome: FetchedNext,
}

/// How to continue.
#[derive(Debug)]
pub(crate) enum FetchedNext {
    /// These batches come next. If there are none, the leader has no more.
    Batches(Vec<Batch>),
    /// The leader's log differs from what was read: start again.
    Diverging,
    /// The log does not reach back this far: continue after this snapshot.
    Snapshot(SnapshotId),
}

/// A connection to the leader.
pub(crate) struct LeaderConnection {
    pub(crate) id: BrokerId,
    pub(crate) epoch: Epoch,
    pub(crate) connection: ControllerConnection,
}

impl LeaderConnection {
    /// Asks these controllers for the leader, as brokers do: each of them names it. `Ok(None)`: there is no
    /// leader.
    pub(crate) async fn connect_to_leader(
        security: &ConnectionSecurity,
        servers: &[(String, u16)],
    ) -> Result<Option<Self>> {
        let mut errors = Vec::new();
        let mut is_reachable = false;
        for server in servers {
            match Self::find_via_controller(security, server).await {
                Ok(Some(leader)) => return Ok(Some(leader)),
                Ok(None) => is_reachable = true,
                Err(error) => errors.push(format!("{error:#}")),
            }
        }
        ensure!(is_reachable, "{}", errors.join("; "));
        Ok(None)
    }

    /// The leader that this controller names, which may be itself.
    async fn find_via_controller(
        security: &ConnectionSecurity,
        server: &(String, u16),
    ) -> Result<Option<Self>> {
        let connection = ControllerConnection::open(security, server).await?;
        let leader = Self::connect_to_named_leader(security, connection).await;
        leader.with_context(|| format!("{}:{}", server.0, server.1))
    }

    async fn connect_to_named_leader(
        security: &ConnectionSecurity,
        mut connection: ControllerConnection,
    ) -> Result<Option<Self>> {
        // No controller serves epoch 0, but each names the current epoch and leader in its response.
        let response = connection.send(&fetch_request(0, SnapshotId::default()), 17).await?;
        check_error_code(response.error_code)?;
        let current_leader = response_partition(&response)?.current_leader.clone();
        let (id, epoch) = (current_leader.leader_id, current_leader.leader_epoch);
        let Some(endpoint) = response.node_endpoints.iter().find(|node| node.node_id == id) else {
            return Ok(None);
        };
        // Only the leader accepts a request for an offset beyond every log, and answers it at once. If this
        // is the leader, the connection stays: the address that it advertises may not work from here.
        let past_end = SnapshotId { epoch, end_offset: Offset::MAX };
        let response = connection.send(&fetch_request(epoch, past_end), 17).await?;
        if response_partition(&response)?.error_code != 0 {
            let address = (endpoint.host.to_string(), u16::try_from(endpoint.port)?);
            let context = || format!("the leader, node {}, at {}:{}", id.0, address.0, address.1);
            connection =
                ControllerConnection::open(security, &address).await.with_context(context)?;
        }
        Ok(Some(Self { id, epoch, connection }))
    }

    /// The id of its cluster.
    pub(crate) async fn cluster_id(&mut self) -> Result<String> {
        fetch_cluster_id(&mut self.connection).await
    }
}

/// The id of this controller's cluster.
pub(crate) async fn fetch_cluster_id(controller: &mut ControllerConnection) -> Result<String> {
    let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
    let cluster = controller.send(&request, 1).await?;
    // No permission would help at a controller whose authorizer is omitted.
    if let Some(reason) =
        cluster.error_message.filter(|text| text.contains(omitted_authorizer::CAUSE))
    {
        bail!("{}", reason.trim_end_matches('.'));
    }
    check_error_code(cluster.error_code).context("it did not return its cluster id")?;
    Ok(cluster.cluster_id.to_string())
}

/// Fetches from the leader of this epoch what follows `end`.
pub(crate) async fn fetch_log(
    leader: &mut ControllerConnection,
    epoch: Epoch,
    end: SnapshotId,
) -> Result<FetchedLog> {
    fetch_as_consumer(NO_BROKER, leader, epoch, end).await
}

/// Works like `fetch_log`, but under the negative replica id of a consumer.
pub(crate) async fn fetch_as_consumer(
    consumer: BrokerId,
    leader: &mut ControllerConnection,
    epoch: Epoch,
    end: SnapshotId,
) -> Result<FetchedLog> {
    let mut request = fetch_request(epoch, end);
    request.replica_state.replica_id = consumer;
    send_fetch(leader, &request, end).await
}

/// Works like `fetch_as_consumer`, but without a replica id. A leader of another cluster than this one refuses it.
pub(crate) async fn fetch_from_cluster(
    cluster_id: Option<&str>,
    leader: &mut LeaderConnection,
    end: SnapshotId,
) -> Result<FetchedLog> {
    let request =
        fetch_request(leader.epoch, end).with_cluster_id(cluster_id.map(|id| id.to_owned().into()));
    send_fetch(&mut leader.connection, &request, end).await
}

async fn send_fetch(
    leader: &mut ControllerConnection,
    request: &FetchRequest,
    end: SnapshotId,
) -> Result<FetchedLog> {
    let mut response = leader.send(request, 17).await?;
    check_error_code(response.error_code).context("it refused the fetch request")?;
    let high_watermark = response_partition(&response)?.high_watermark;
    let partition = &mut response.responses[0].partitions[0];
    check_error_code(partition.error_code).context("it does not lead")?;
    if partition.diverging_epoch.epoch >= 0 {
        return Ok(FetchedLog { high_watermark, outcome: FetchedNext::Diverging });
    }
    if partition.snapshot_id.epoch >= 0 {
        let (epoch, end_offset) = (partition.snapshot_id.epoch, partition.snapshot_id.end_offset);
        return Ok(FetchedLog {
            high_watermark,
            outcome: FetchedNext::Snapshot(SnapshotId { epoch, end_offset }),
        });
    }
    let records = partition.records.take().unwrap_or_default();
    let is_caught_up = records.is_empty();
    let batches = Batch::split(records, CutTail::Ignore)?;
    ensure!(is_caught_up || !batches.is_empty(), "it sent an incomplete batch");
    let mut next_offset = end.end_offset;
    for batch in &batches {
        batch.verify()?;
        ensure!(
            batch.base_offset() == next_offset,
            "it sends offset {}, not {next_offset}",
            batch.base_offset()
        );
        next_offset = batch.next_offset();
    }
    Ok(FetchedLog { high_watermark, outcome: FetchedNext::Batches(batches) })
}

fn fetch_request(epoch: Epoch, end: SnapshotId) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(epoch)
        .with_fetch_offset(end.end_offset)
        .with_last_fetched_epoch(end.epoch)
        .with_partition_max_bytes(FETCH_BYTES);
    let topic =
        FetchTopic::default().with_topic_id(METADATA_TOPIC_ID).with_partitions(vec![partition]);
    FetchRequest::default()
        .with_max_wait_ms(WAIT_MS)
        .with_max_bytes(FETCH_BYTES)
        .with_topics(vec![topic])
}

fn response_partition(response: &FetchResponse) -> Result<&PartitionData> {
    let partition = response.responses.first().and_then(|topic| topic.partitions.first());
    partition.context("its response does not contain the metadata log")
}

/// Writes one of the leader's snapshots into an empty file.
pub(crate) async fn download_snapshot(
    leader: &mut ControllerConnection,
    epoch: Epoch,
    id: SnapshotId,
    file: &mut File,
) -> Result<()> {
    let wire_id = SnapshotIdOnWire::default().with_end_offset(id.end_offset).with_epoch(id.epoch);
    let mut position = 0;
    loop {
        let partition = PartitionSnapshot::default()
            .with_current_leader_epoch(epoch)
            .with_snapshot_id(wire_id.clone())
            .with_position(position);
        let topic = TopicSnapshot::default()
            .with_name(TopicName(METADATA_TOPIC.into()))
            .with_partitions(vec![partition]);
        let request = FetchSnapshotRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_bytes(FETCH_BYTES)
            .with_topics(vec![topic]);
        let response = leader.send(&request, 1).await?;
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        let partition = partition.context("it did not return its snapshot")?;
        check_error_code(partition.error_code).context("it did not return its snapshot")?;
        ensure!(partition.position == position, "it returned a wrong part of its snapshot");
        let chunk = &partition.unaligned_records;
        file.write_all(chunk).context("cannot write it")?;
        position += chunk.len() as i64;
        if position >= partition.size {
            return Ok(());
        }
        ensure!(!chunk.is_empty(), "it did not return the rest of its snapshot");
    }
}

pub(super) fn check_error_code(code: i16) -> Result<()> {
    match ResponseError::try_from_code(code) {
        None => Ok(()),
        Some(error @ ResponseError::ClusterAuthorizationFailed) => bail!(
            "{error:?} ({code}): this user lacks a permission on the cluster; reading the metadata log needs \
             ClusterAction and Describe, and the cluster id needs Alter. A controller whose file lacks \
             authorizer.class.name grants none while ACLs exist"
        ),
        Some(error @ ResponseError::MismatchedEndpointType) => {
            bail!("{error:?} ({code}): this is the listener of a broker; name that of a controller")
        }
        Some(error @ ResponseError::InconsistentClusterId) => {
            bail!(
                "{error:?} ({code}): it belongs to another cluster than the one that was read before"
            )
        }
        Some(error) => bail!("{error:?} ({code})"),
    }
}
