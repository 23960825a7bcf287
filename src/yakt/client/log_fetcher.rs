//! Reads the metadata log from the leader of a running quorum.
//!
//! Fetch requests have no replica id, like those of a consumer. Under the id of a voter they would
//! acknowledge records for that voter.

use std::fs::File;
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId as SnapshotIdOnWire, TopicSnapshot,
};
use kafka_protocol::messages::{
    DescribeClusterRequest, FetchRequest, FetchResponse, FetchSnapshotRequest, TopicName,
};

use super::bootstrap_controllers::BootstrapControllers;
use super::error_code::check_error_code;
use super::kafka_client::KafkaClient;
use super::leader_search::LeaderAnswer;
use crate::feed::snapshot_file::SnapshotId;
use yakt_core::api::describe_cluster::CONTROLLERS;
use yakt_core::base::ids::{BrokerId, Epoch, METADATA_TOPIC, METADATA_TOPIC_ID, Offset};
use yakt_core::base::refusal::Refusal;
use yakt_core::records::batch::{Batch, CutTail};
use yakt_core::rules::access::omitted_authorizer;

/// Requested size of a response; a longer batch comes whole.
const FETCH_BYTES: i32 = 8 * 1024 * 1024;
/// The leader answers after this time even without new records. This shows that nothing is missing.
const WAIT_MS: i32 = 100;
/// A leader that is silent for this long is frozen or cut off, and its followers have elected another one.
pub(crate) const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const FETCH_VERSION: i16 = 17;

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
    pub(crate) connection: KafkaClient,
}

impl LeaderConnection {
    /// Asks these controllers for the leader, as brokers do: each of them names it.
    pub(crate) async fn find(
        controllers: &BootstrapControllers,
        election_wait: Duration,
    ) -> Result<Self> {
        let (connection, (id, epoch)) =
            controllers.find_leader(election_wait, ask_by_fetch).await?;
        Ok(Self { id, epoch, connection })
    }

    /// The id of its cluster.
    pub(crate) async fn cluster_id(&mut self) -> Result<String> {
        fetch_cluster_id(&mut self.connection).await
    }
}

/// The id and the epoch of this controller, if it leads.
async fn ask_by_fetch(controller: &mut KafkaClient) -> Result<LeaderAnswer<(BrokerId, Epoch)>> {
    controller.response_timeout = FETCH_TIMEOUT;
    let is_apache = controller.has_apache_apis().await?;
    // This also shows that no login is missing.
    if !is_apache && controller.describe_cluster().await?.1.is_none() {
        return Ok(LeaderAnswer::NotLeader(None));
    }
    // No controller serves epoch 0, but each names the current epoch and leader in its response.
    let response = controller.send(FETCH_VERSION, &fetch_request(0, SnapshotId::default())).await;
    let response = match response {
        // A YAKt leader without a majority closes the connection, so that brokers try another node.
        Err(_) if !is_apache => return Ok(LeaderAnswer::NotLeader(None)),
        response => response?,
    };
    check_error_code(response.error_code)?;
    let current_leader = &response_partition(&response)?.current_leader;
    let (id, epoch) = (current_leader.leader_id, current_leader.leader_epoch);
    let Some(endpoint) = response.node_endpoints.iter().find(|node| node.node_id == id) else {
        return Ok(LeaderAnswer::NotLeader(None));
    };
    // Only the leader accepts a request for an offset beyond every log, and answers it at once. If this
    // is the leader, the connection stays: the address that it advertises may not work from here.
    let past_end = SnapshotId { epoch, end_offset: Offset::MAX };
    let response = controller.send(FETCH_VERSION, &fetch_request(epoch, past_end)).await?;
    Ok(if response_partition(&response)?.error_code == 0 {
        LeaderAnswer::Final((id, epoch))
    } else {
        LeaderAnswer::NotLeader(Some((endpoint.host.to_string(), u16::try_from(endpoint.port)?)))
    })
}

/// The id of this controller's cluster.
pub(crate) async fn fetch_cluster_id(controller: &mut KafkaClient) -> Result<String> {
    let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
    let cluster = controller.send(1, &request).await?;
    // No permission would help at a controller whose authorizer is omitted.
    if let Some(reason) =
        cluster.error_message.filter(|text| text.contains(omitted_authorizer::CAUSE))
    {
        return Err(Refusal::new(
            ResponseError::ClusterAuthorizationFailed,
            reason.trim_end_matches('.').to_owned(),
        )
        .into());
    }
    check_error_code(cluster.error_code).context("it did not return its cluster id")?;
    Ok(cluster.cluster_id.to_string())
}

/// Fetches from the leader of this epoch what follows `end`.
pub(crate) async fn fetch_log(
    leader: &mut KafkaClient,
    epoch: Epoch,
    end: SnapshotId,
) -> Result<FetchedLog> {
    send_fetch(leader, &fetch_request(epoch, end), end).await
}

/// Works like `fetch_log`, but under the negative replica id of a consumer. With a cluster id, a leader of another cluster
/// refuses it.
pub(super) async fn fetch_as_consumer(
    consumer: BrokerId,
    cluster_id: Option<&str>,
    leader: &mut LeaderConnection,
    end: SnapshotId,
) -> Result<FetchedLog> {
    let mut request =
        fetch_request(leader.epoch, end).with_cluster_id(cluster_id.map(|id| id.to_owned().into()));
    request.replica_state.replica_id = consumer;
    send_fetch(&mut leader.connection, &request, end).await
}

async fn send_fetch(
    leader: &mut KafkaClient,
    request: &FetchRequest,
    end: SnapshotId,
) -> Result<FetchedLog> {
    let mut response = leader.send(FETCH_VERSION, request).await?;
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
    leader: &mut KafkaClient,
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
        let response = leader.send(1, &request).await?;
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
