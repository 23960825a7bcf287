//! Sizes of replicas and free space, from the DescribeLogDirs responses of the brokers. Soft state of the leader.

use std::collections::BTreeMap;

use kafka_protocol::messages::DescribeLogDirsResponse;

use super::PartitionKey;
use crate::base::ids::{BrokerId, ConfigResource, Millis, PartitionIndex, TopicId};
use crate::base::text::normalization::list;
use crate::image::Image;
use crate::rules::configs::CORDONED_LOG_DIRS;

/// Larger sizes are cut to this, so that no sum overflows: 64 TiB for a replica.
const REPLICA_BYTES_MAX: u64 = 1 << 46;

/// What the brokers reported at one time. Without any response, partitions are balanced by count.
#[derive(Clone, Debug, Default)]
pub struct ReplicaSizes {
    /// When the first request was sent.
    pub measured_at: Millis,
    /// The largest replica of each partition.
    partition_bytes: BTreeMap<TopicId, BTreeMap<PartitionIndex, u64>>,
    /// The replicas that reassignments are adding.
    adding_replica_bytes: BTreeMap<(PartitionKey, BrokerId), u64>,
    broker_disks: BTreeMap<BrokerId, BrokerDisks>,
    /// The paths of the log directories that have failed.
    failed_dirs: BTreeMap<BrokerId, Vec<String>>,
    /// Why a broker has not reported.
    report_failures: BTreeMap<BrokerId, String>,
}

#[derive(Clone, Debug, Default)]
struct BrokerDisks {
    /// The sum of its replicas.
    replica_bytes: u64,
    /// Total and usable bytes of the volumes that take new replicas, one for each directory. A response does not say which
    /// directories share a volume, and the new disks of a broker report equal figures.
    volumes: Vec<(u64, u64)>,
}

/// The bytes that may still be copied to a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeSpace {
    /// At one time: the space of its fullest volume. The broker chooses the directory of a new replica by the number of
    /// logs and ignores the directory id in the record, so every copy may go there.
    pub at_once: u64,
    /// In all, assuming that the copies are spread evenly over its volumes. It is too high if directories share a
    /// volume; the check of each copy against `at_once` then protects the disk.
    pub in_all: u64,
}

impl ReplicaSizes {
    /// No responses yet.
    pub fn new(measured_at: Millis) -> Self {
        Self { measured_at, ..Self::default() }
    }

    /// Adds the response of a broker, which has no error code.
    pub fn add(&mut self, image: &Image, broker: BrokerId, response: &DescribeLogDirsResponse) {
        let cordoned_dirs = image.config_value(&ConfigResource::broker(broker), CORDONED_LOG_DIRS);
        let mut disks = BrokerDisks::default();
        for dir in response.results.iter().filter(|dir| dir.error_code != 0) {
            self.failed_dirs.entry(broker).or_default().push(dir.log_dir.to_string());
        }
        for dir in response.results.iter().filter(|dir| dir.error_code == 0) {
            let is_cordoned =
                list(cordoned_dirs.unwrap_or_default()).any(|path| path == &*dir.log_dir);
            let volume = u64::try_from(dir.total_bytes).ok().zip(dir.usable_bytes.try_into().ok());
            disks.volumes.extend(volume.filter(|_| !is_cordoned));
            for reported_topic in &dir.topics {
                let Some(topic) = image.topic_by_name(&reported_topic.name) else { continue };
                let largest_sizes = self.partition_bytes.entry(topic.id()).or_default();
                for replica in
                    reported_topic.partitions.iter().filter(|replica| !replica.is_future_key)
                {
                    let index = replica.partition_index;
                    let Some(partition) = topic.partition(index) else { continue };
                    let bytes =
                        u64::try_from(replica.partition_size).unwrap_or(0).min(REPLICA_BYTES_MAX);
                    disks.replica_bytes = disks.replica_bytes.saturating_add(bytes);
                    let size = largest_sizes.entry(index).or_default();
                    *size = bytes.max(*size);
                    if partition.adding().contains(&broker) {
                        self.adding_replica_bytes.insert(((topic.id(), index), broker), bytes);
                    }
                }
            }
        }
        self.broker_disks.insert(broker, disks);
    }

    /// Notes why a broker has not reported.
    pub fn add_failure(&mut self, broker: BrokerId, reason: String) {
        self.report_failures.insert(broker, reason);
    }

    /// The paths of the log directories that have failed, by broker.
    pub fn failed_dirs(&self) -> &BTreeMap<BrokerId, Vec<String>> {
        &self.failed_dirs
    }

    /// Whether any broker has reported.
    pub fn is_known(&self) -> bool {
        !self.broker_disks.is_empty()
    }

    /// The size of a partition; 0 if it is unknown.
    pub fn bytes(&self, (topic, index): PartitionKey) -> u64 {
        self.of_topic(topic)(index)
    }

    /// Works like `bytes`, but for the partitions of one topic.
    pub fn of_topic(&self, topic: TopicId) -> impl Fn(PartitionIndex) -> u64 {
        let sizes = self.partition_bytes.get(&topic);
        move |index| sizes.and_then(|sizes| sizes.get(&index)).copied().unwrap_or(0)
    }

    /// The bytes that a new replica on this broker still lacks.
    pub(crate) fn bytes_to_copy(&self, partition: PartitionKey, broker: BrokerId) -> u64 {
        let copied_bytes =
            self.adding_replica_bytes.get(&(partition, broker)).copied().unwrap_or(0);
        self.bytes(partition).saturating_sub(copied_bytes)
    }

    /// The sum of a broker's replicas, if it has reported.
    pub(crate) fn broker_bytes(&self, broker: BrokerId) -> Option<u64> {
        self.broker_disks.get(&broker).map(|disks| disks.replica_bytes)
    }

    /// The space that is left on a broker whose disks may be filled to `percent`; `None` if it is unknown.
    pub fn free_space(&self, broker: BrokerId, percent: u64) -> Option<FreeSpace> {
        let volumes = &self.broker_disks.get(&broker)?.volumes;
        let free_bytes =
            |(total, usable): &(u64, u64)| usable.saturating_sub(total / 100 * (100 - percent));
        let per_volume = volumes.iter().map(free_bytes).min()?;
        Some(FreeSpace {
            at_once: per_volume,
            in_all: per_volume.saturating_mul(volumes.len() as u64),
        })
    }

    /// The brokers that have not reported, each with the reason.
    pub fn failures(&self) -> impl Iterator<Item = (BrokerId, &str)> {
        self.report_failures.iter().map(|(broker, reason)| (*broker, reason.as_str()))
    }
}
