//! Follows the metadata log as a broker does: long-polled `Fetch`, committed records only.
//! [`catch_up`](crate::catch_up) reads the log from its beginning.

use std::time::Instant;

use anyhow::{Context, Result, bail};
use bytes::{Buf, Bytes};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use testkit::client::{Client, check_error_code};
use testkit::cluster::quorum_state;
use uuid::Uuid;

/// How long a Fetch may be parked; a broker's value.
const MAX_WAIT_MS: i32 = 500;
/// Most bytes of one answer; a broker's value.
pub(crate) const MAX_BYTES: i32 = 1024 * 1024;
/// The id of `__cluster_metadata`.
pub(crate) const METADATA_TOPIC: Uuid = Uuid::from_u128(1);
/// Empty answers until what is waited for must have come.
const FETCHES_MAX: usize = 40;
/// The header of a record batch.
const BATCH_HEADER_BYTES: usize = 61;

/// An observer. It is asked by [`Self::send_fetch`], and answers in its own time.
pub(crate) struct Observer {
    pub(crate) client: Client,
    pub(crate) replica_id: i32,
    pub(crate) cluster_id: StrBytes,
    /// The term of the controller that it follows.
    pub(crate) epoch: i32,
    /// The term of the last batch it has.
    pub(crate) last_epoch: i32,
    pub(crate) fetch_offset: i64,
    pub(crate) high_watermark: i64,
    pub(crate) bytes_max: i32,
    /// Batches that arrived before they were committed, with their end offsets.
    uncommitted_batches: Vec<(i64, Bytes)>,
}

impl Observer {
    /// Follows the log from its end on. One Fetch is under way when this returns.
    pub(crate) async fn follow_log(address: &str, cluster_id: &str, replica: i32) -> Result<Self> {
        let mut observer = Self::connect(address, cluster_id, replica, MAX_BYTES).await?;
        let state = quorum_state(address).await?;
        (observer.fetch_offset, observer.high_watermark) =
            (state.high_watermark, state.high_watermark);
        observer.last_epoch = state.leader_epoch;
        observer.send_fetch().await?;
        Ok(observer)
    }

    /// Continues at another controller after the batch with this end offset and epoch. One Fetch is under way when this returns.
    pub(crate) async fn resume(&mut self, address: &str, position: (i64, i32)) -> Result<()> {
        *self = Self::connect(address, &self.cluster_id, self.replica_id, self.bytes_max).await?;
        (self.fetch_offset, self.last_epoch) = position;
        self.send_fetch().await
    }

    /// Has nothing yet, and has not asked for anything.
    pub(crate) async fn connect(
        address: &str,
        cluster_id: &str,
        replica_id: i32,
        bytes_max: i32,
    ) -> Result<Self> {
        let state = quorum_state(address).await?;
        Ok(Self {
            client: Client::connect(address).await?,
            replica_id,
            cluster_id: StrBytes::from_string(cluster_id.to_owned()),
            epoch: state.leader_epoch,
            last_epoch: 0,
            fetch_offset: 0,
            high_watermark: 0,
            bytes_max,
            uncommitted_batches: Vec::new(),
        })
    }

    /// When a committed record with these bytes arrives. No Fetch is under way then, so that a
    /// crowd of observers does not ask while the last of them still waits.
    pub(crate) async fn wait_for_record(&mut self, bytes: &[u8]) -> Result<Instant> {
        for _ in 0..FETCHES_MAX {
            let batches = self.receive_committed_batches().await?;
            let arrived_at = Instant::now();
            let contains_bytes =
                |batch: &Bytes| batch.windows(bytes.len()).any(|window| window == bytes);
            if batches.iter().any(contains_bytes) {
                return Ok(arrived_at);
            }
            self.send_fetch().await?;
        }
        bail!("the observer waits in vain")
    }

    /// Sends a Fetch from where it stands.
    pub(crate) async fn send_fetch(&mut self) -> Result<()> {
        let position = LogPosition {
            leader_epoch: self.epoch,
            offset: self.fetch_offset,
            last_epoch: self.last_epoch,
            high_watermark: self.high_watermark,
        };
        let request = fetch_request(&self.cluster_id, self.replica_id, position, self.bytes_max);
        self.client.enqueue_request(&request)?;
        self.client.send_enqueued_requests().await
    }

    /// Takes the answer in, and gives back the batches that are known to be committed by now.
    pub(crate) async fn receive_committed_batches(&mut self) -> Result<Vec<Bytes>> {
        let partition = self.receive_response().await?;
        self.handle_response(partition);
        let high_watermark = self.high_watermark;
        let (committed_batches, uncommitted_batches) =
            std::mem::take(&mut self.uncommitted_batches)
                .into_iter()
                .partition(|(end, _)| *end <= high_watermark);
        self.uncommitted_batches = uncommitted_batches;
        Ok(committed_batches.into_iter().map(|(_, batch)| batch).collect())
    }

    /// The answer to the Fetch under way.
    pub(crate) async fn receive_response(&mut self) -> Result<PartitionData> {
        let partition = metadata_partition(self.client.receive_response::<FetchRequest>().await?)?;
        check_error_code(partition.error_code)?;
        Ok(partition)
    }

    /// Takes in what an answer to Fetch holds.
    fn handle_response(&mut self, partition: PartitionData) {
        self.high_watermark = partition.high_watermark;
        let mut bytes = partition.records.unwrap_or_default();
        while let Some((batch, end)) = next_batch(&mut bytes) {
            self.fetch_offset = end;
            self.last_epoch = batch_epoch(&batch);
            self.uncommitted_batches.push((end, batch));
        }
    }
}

/// What a Fetch says of its sender.
#[derive(Clone, Copy)]
pub(crate) struct LogPosition {
    pub(crate) leader_epoch: i32,
    pub(crate) offset: i64,
    pub(crate) last_epoch: i32,
    pub(crate) high_watermark: i64,
}

/// A Fetch of the metadata log, as a broker sends it.
pub(crate) fn fetch_request(
    cluster_id: &StrBytes,
    replica_id: i32,
    position: LogPosition,
    bytes_max: i32,
) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(position.leader_epoch)
        .with_fetch_offset(position.offset)
        .with_last_fetched_epoch(position.last_epoch)
        .with_high_watermark(position.high_watermark)
        .with_partition_max_bytes(bytes_max);
    let topic = FetchTopic::default()
        .with_topic(TopicName(StrBytes::from_static_str("__cluster_metadata")))
        .with_topic_id(METADATA_TOPIC)
        .with_partitions(vec![partition]);
    let replica =
        ReplicaState::default().with_replica_id(BrokerId(replica_id)).with_replica_epoch(-1);
    FetchRequest::default()
        .with_cluster_id(Some(cluster_id.clone()))
        .with_replica_state(replica)
        .with_max_wait_ms(MAX_WAIT_MS)
        .with_max_bytes(bytes_max)
        .with_topics(vec![topic])
}

/// The only partition of a response, which can have an error.
pub(crate) fn metadata_partition(response: FetchResponse) -> Result<PartitionData> {
    check_error_code(response.error_code)?;
    let topic = response.responses.into_iter().next();
    let partition = topic.and_then(|topic| topic.partitions.into_iter().next());
    partition.context("an empty answer to Fetch")
}

/// The next whole batch, and the offset behind it.
pub(crate) fn next_batch(bytes: &mut Bytes) -> Option<(Bytes, i64)> {
    let mut header = bytes.get(..BATCH_HEADER_BYTES)?;
    let base_offset = header.get_i64();
    let length = 12 + header.get_u32() as usize;
    // Leader epoch, magic, checksum, attributes.
    header.advance(4 + 1 + 4 + 2);
    let last_delta = header.get_i32();
    let batch = (length <= bytes.len()).then(|| bytes.split_to(length))?;
    Some((batch, base_offset + i64::from(last_delta) + 1))
}

/// The term in which a batch was written.
pub(crate) fn batch_epoch(batch: &Bytes) -> i32 {
    // Behind base offset and length.
    (&batch[12..]).get_i32()
}
