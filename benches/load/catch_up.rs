//! A cold observer that reads a controller's entire metadata, from the log or a snapshot as the controller directs.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::OptionFuture;
use kafka_protocol::messages::fetch_response::SnapshotId;
use kafka_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId as WantedId, TopicSnapshot,
};
use kafka_protocol::messages::{BrokerId, FetchSnapshotRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use testkit::client::check_error_code;
use tokio::time::sleep;

use crate::observer::{Observer, next_batch};

/// The id of the first cold observer among the replicas.
pub(crate) const FIRST_REPLICA: i32 = 500;

/// What a cold observer was given, and how fast.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CatchUpStats {
    pub(crate) snapshot_transfer: Transfer,
    pub(crate) log_transfer: Transfer,
}

/// One of the two ways.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Transfer {
    pub(crate) size_bytes: usize,
    pub(crate) duration: Duration,
}

impl Transfer {
    /// Megabytes of a million bytes in a second.
    pub(crate) fn mb_per_second(&self) -> f64 {
        self.size_bytes as f64 / 1e6 / self.duration.as_secs_f64()
    }
}

/// Reads until the end of the log, with answers of at most so many bytes. A `round_trip` is a pause before each request.
pub(crate) async fn fetch_whole_log(
    address: &str,
    cluster_id: &str,
    replica_id: i32,
    bytes_max: i32,
    round_trip: Option<Duration>,
) -> Result<CatchUpStats> {
    let mut observer = Observer::connect(address, cluster_id, replica_id, bytes_max).await?;
    let mut stats = CatchUpStats::default();
    let mut start = Instant::now();
    loop {
        OptionFuture::from(round_trip.map(sleep)).await;
        observer.send_fetch().await?;
        let mut partition = observer.receive_response().await?;
        if partition.snapshot_id.epoch >= 0 {
            let id = std::mem::take(&mut partition.snapshot_id);
            start = Instant::now();
            stats.snapshot_transfer.size_bytes =
                download_snapshot(&mut observer, &id, round_trip).await?;
            stats.snapshot_transfer.duration = start.elapsed();
            (observer.fetch_offset, observer.last_epoch) = (id.end_offset, id.epoch);
            start = Instant::now();
            continue;
        }
        let mut records = partition.records.unwrap_or_default();
        while let Some((batch, end)) = next_batch(&mut records) {
            stats.log_transfer.size_bytes += batch.len();
            (observer.fetch_offset, observer.last_epoch) =
                (end, super::observer::batch_epoch(&batch));
        }
        observer.high_watermark = partition.high_watermark;
        if observer.fetch_offset >= partition.high_watermark {
            stats.log_transfer.duration = start.elapsed();
            return Ok(stats);
        }
    }
}

/// Reads a whole snapshot; gives its size.
async fn download_snapshot(
    observer: &mut Observer,
    id: &SnapshotId,
    round_trip: Option<Duration>,
) -> Result<usize> {
    let mut position = 0;
    loop {
        let snapshot_id = WantedId::default().with_end_offset(id.end_offset).with_epoch(id.epoch);
        let partition = PartitionSnapshot::default()
            .with_current_leader_epoch(observer.epoch)
            .with_snapshot_id(snapshot_id)
            .with_position(position);
        let topic = TopicSnapshot::default()
            .with_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
            .with_partitions(vec![partition]);
        let request = FetchSnapshotRequest::default()
            .with_cluster_id(Some(observer.cluster_id.clone()))
            .with_replica_id(BrokerId(observer.replica_id))
            .with_max_bytes(observer.bytes_max)
            .with_topics(vec![topic]);
        OptionFuture::from(round_trip.map(sleep)).await;
        let response = observer.client.call_api(&request).await?;
        check_error_code(response.error_code)?;
        let topic = response.topics.into_iter().next();
        let chunk = topic.and_then(|topic| topic.partitions.into_iter().next());
        let chunk = chunk.context("an empty answer to FetchSnapshot")?;
        check_error_code(chunk.error_code)?;
        ensure!(
            chunk.position == position && !chunk.unaligned_records.is_empty(),
            "a piece of a snapshot that was not asked for"
        );
        position += chunk.unaligned_records.len() as i64;
        if position >= chunk.size {
            return Ok(position as usize);
        }
    }
}
