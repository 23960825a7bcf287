//! The sizes of topics and disks, as brokers report them when a request needs them.
//!
//! Requests share a measurement for a short time. Then it is dropped, so no response has old sizes, and a node that nobody
//! asks sends nothing to brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use serde::Serialize;
use tokio::task::spawn_blocking;
use utoipa::ToSchema;

use super::NodeContext;
use crate::client::broker_client::BrokerConnector;
use crate::client::log_dirs::{LogDirsResult, query_log_dirs};
use yakt_core::base::ids::{BrokerId, Millis, PartitionIndex, TopicId};
use yakt_core::base::locks::lock;
use yakt_core::image::{BrokerRegistration, Image, PartitionView, TopicView};

/// A measurement is used for this time after its end, plus a millisecond for every [`PARTITIONS_PER_MS`].
const REUSE_TIME: Duration = Duration::from_secs(10);
const PARTITIONS_PER_MS: usize = 20;

/// A log directory of a broker.
#[derive(Clone, Serialize, ToSchema)]
pub(crate) struct LogDirJson {
    /// Its path on the broker.
    path: String,
    /// Whether it has failed. Then its sizes are null.
    is_offline: bool,
    /// The size of all replicas in it.
    #[schema(required = true)]
    pub(super) bytes: Option<u64>,
    /// The size of its volume, which other directories can share; null: unknown.
    #[schema(required = true)]
    total_bytes: Option<u64>,
    /// The free space of that volume; null: unknown.
    #[schema(required = true)]
    usable_bytes: Option<u64>,
    /// How much of that volume is not free, in percent; null: unknown.
    #[schema(required = true)]
    pub(super) used_percent: Option<u8>,
}

impl LogDirJson {
    fn new(dir: &DescribeLogDirsResult) -> Self {
        let is_offline = dir.error_code != 0;
        let known = |bytes: i64| u64::try_from(bytes).ok().filter(|_| !is_offline);
        let replicas = dir.topics.iter().flat_map(|topic| &topic.partitions);
        let (total_bytes, usable_bytes) = (known(dir.total_bytes), known(dir.usable_bytes));
        let used_percent = total_bytes
            .filter(|total| *total > 0)
            .zip(usable_bytes)
            .map(|(total, usable)| (100.0 * (1.0 - usable as f64 / total as f64)).round() as u8);
        Self {
            path: dir.log_dir.to_string(),
            is_offline,
            bytes: sum_if_known(replicas.map(|replica| known(replica.partition_size)))
                .filter(|_| !is_offline),
            total_bytes,
            usable_bytes,
            used_percent,
        }
    }
}

/// The size of a topic or a partition. A sum that lacks a part is unknown, because it would look like a smaller topic.
#[derive(Clone, Copy, Default)]
pub(super) struct MeasuredSize {
    /// The largest in-sync replica of each partition.
    pub(super) bytes: Option<u64>,
    /// All replicas.
    pub(super) disk_bytes: Option<u64>,
}

/// What the brokers reported at one time.
#[derive(Default)]
pub(super) struct SizeMeasurement {
    /// When the first request was sent; `None`: this node connects to no broker.
    pub(super) measured_at: Option<Millis>,
    brokers: BTreeMap<BrokerId, Result<Vec<LogDirJson>, String>>,
    /// The size of each topic, and of each partition that it had at that time.
    topics: BTreeMap<TopicId, (MeasuredSize, Vec<(PartitionIndex, MeasuredSize)>)>,
}

impl SizeMeasurement {
    /// The size of a topic of a later image. It is unknown if the topic has new partitions.
    pub(super) fn topic_size(&self, topic: TopicView<'_>) -> MeasuredSize {
        let entry = self.topics.get(&topic.id());
        entry
            .filter(|(_, partitions)| partitions.len() == topic.partition_count())
            .map(|(size, _)| *size)
            .unwrap_or_default()
    }

    /// The size of a partition of a later image.
    pub(super) fn partition_size(&self, partition: PartitionView<'_>) -> MeasuredSize {
        let size = || {
            let (_, partitions) = self.topics.get(&partition.topic_id())?;
            let position = partitions.binary_search_by_key(&partition.index(), |it| it.0).ok()?;
            Some(partitions[position].1)
        };
        size().unwrap_or_default()
    }

    /// The log directories of a broker of this image, or the reason why they are unknown.
    pub(super) fn log_dirs(
        &self,
        image: &Image,
        broker: &BrokerRegistration,
    ) -> Result<&[LogDirJson], &str> {
        match self.brokers.get(&broker.id) {
            _ if self.measured_at.is_none() => Err("yakt.moves.sizes is false"),
            _ if image.is_sessionless(broker.id) => Err("it was registered over HTTP"),
            _ if broker.fenced => Err("it is down"),
            Some(result) => result.as_deref().map_err(String::as_str),
            None if broker.is_active() => Err("it was not running at the time of the measurement"),
            None => Err("it is shutting down"),
        }
    }
}

/// The sum of these sizes; `None` if one is unknown.
pub(super) fn sum_if_known(mut sizes: impl Iterator<Item = Option<u64>>) -> Option<u64> {
    sizes.try_fold(0, |sum: u64, bytes| Some(sum.saturating_add(bytes?)))
}

/// The responses so far.
#[derive(Default)]
struct SizeCollector {
    brokers: BTreeMap<BrokerId, Result<Vec<LogDirJson>, String>>,
    partitions: BTreeMap<TopicId, BTreeMap<PartitionIndex, ReportedReplicas>>,
}

/// The replicas of a partition that brokers have reported.
#[derive(Default)]
struct ReportedReplicas {
    count: usize,
    bytes: u64,
    largest_in_sync: Option<u64>,
}

impl SizeCollector {
    fn add(&mut self, image: &Image, broker: BrokerId, result: LogDirsResult) {
        let dirs = result.and_then(|response| match response.results {
            dirs if dirs.is_empty() => Err("it reports no log directory".to_owned()),
            dirs => Ok(dirs),
        });
        let online_dirs = dirs.iter().flatten().filter(|dir| dir.error_code == 0);
        let mut seen_replicas = BTreeSet::new();
        for reported_topic in online_dirs.flat_map(|dir| &dir.topics) {
            let Some(topic) = image.topic_by_name(&reported_topic.name) else { continue };
            // A future replica is a copy on its way to another directory.
            for replica in reported_topic.partitions.iter().filter(|replica| !replica.is_future_key)
            {
                let index = replica.partition_index;
                if let Some(partition) = topic.partition(index)
                    && let Ok(bytes) = u64::try_from(replica.partition_size)
                    && partition.replicas().contains(&broker)
                    && seen_replicas.insert((topic.id(), index))
                {
                    let reported =
                        self.partitions.entry(topic.id()).or_default().entry(index).or_default();
                    reported.count += 1;
                    reported.bytes = reported.bytes.saturating_add(bytes);
                    let in_sync_bytes = partition.is_in_sync(broker).then_some(bytes);
                    reported.largest_in_sync = reported.largest_in_sync.max(in_sync_bytes);
                }
            }
        }
        self.brokers.insert(broker, dirs.map(|dirs| dirs.iter().map(LogDirJson::new).collect()));
    }

    fn finish(self, image: &Image, measured_at: Millis) -> SizeMeasurement {
        let topic_size = |topic: TopicView<'_>| {
            let partitions = self.partitions.get(&topic.id());
            let partition_size = |partition: PartitionView<'_>| {
                let replicas = partitions.and_then(|all| all.get(&partition.index()));
                let all_replicas = replicas.filter(|it| it.count == partition.replica_count());
                let size = MeasuredSize {
                    bytes: replicas.and_then(|it| it.largest_in_sync),
                    disk_bytes: all_replicas.map(|it| it.bytes),
                };
                (partition.index(), size)
            };
            let sizes: Vec<_> = topic.partitions().map(partition_size).collect();
            let total = MeasuredSize {
                bytes: sum_if_known(sizes.iter().map(|(_, size)| size.bytes)),
                disk_bytes: sum_if_known(sizes.iter().map(|(_, size)| size.disk_bytes)),
            };
            (topic.id(), (total, sizes))
        };
        let topics = image.topics().map(topic_size).collect();
        SizeMeasurement { measured_at: Some(measured_at), brokers: self.brokers, topics }
    }
}

type SharedMeasurement = Shared<BoxFuture<'static, Arc<SizeMeasurement>>>;

/// The running or the recent measurement. Clones share it.
#[derive(Clone)]
pub(crate) struct SizeCache {
    connector: Option<BrokerConnector>,
    current: Arc<Mutex<Option<SharedMeasurement>>>,
}

impl SizeCache {
    pub(super) fn new(context: &NodeContext) -> Self {
        let connector = context
            .broker_connector
            .clone()
            .map(|it| it.with_observations(context.health.observations(), &context.clock));
        Self { connector, current: Arc::default() }
    }

    /// Waits for a fresh measurement. `image` and `now` are those for a new one.
    pub(super) async fn measure(&self, image: &Image, now: Millis) -> Arc<SizeMeasurement> {
        let Some(connector) = self.connector.clone() else { return Arc::default() };
        let extra_time =
            Duration::from_millis((image.counts().partitions / PARTITIONS_PER_MS) as u64);
        let image = image.clone();
        let measurement = async move {
            let collector = SizeCollector::default();
            let collector =
                query_log_dirs(connector, image.clone(), collector, SizeCollector::add).await;
            let task = spawn_blocking(move || collector.finish(&image, now));
            task.await.unwrap_or_else(|_| SizeMeasurement {
                measured_at: Some(now),
                ..Default::default()
            })
        };
        self.get_or_start(measurement.boxed(), REUSE_TIME + extra_time).await
    }

    /// Runs this measurement unless there is one. It goes on if the request that began it ends.
    fn get_or_start(
        &self,
        measurement: BoxFuture<'static, SizeMeasurement>,
        reuse_time: Duration,
    ) -> SharedMeasurement {
        let start = || {
            let measurement = measurement.map(Arc::new).boxed().shared();
            let (task, current) = (measurement.clone(), Arc::clone(&self.current));
            tokio::spawn(async move {
                task.await;
                tokio::time::sleep(reuse_time).await;
                *lock(&current) = None;
            });
            measurement
        };
        lock(&self.current).get_or_insert_with(start).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn measurement_is_shared_and_then_dropped() {
        let cache = SizeCache { connector: None, current: Arc::default() };
        let measure = |time| {
            let measurement = SizeMeasurement { measured_at: Some(time), ..Default::default() };
            cache.get_or_start(std::future::ready(measurement).boxed(), Duration::from_millis(1))
        };
        let (first, second) = (measure(1), measure(2));
        assert_eq!((first.await.measured_at, second.await.measured_at), (Some(1), Some(1)));
        while lock(&cache.current).is_some() {
            tokio::task::yield_now().await;
        }
        assert_eq!(measure(3).await.measured_at, Some(3));
    }
}
