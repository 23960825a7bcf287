//! Which replicas on a broker's disks would become stray under the current metadata.
//!
//! A broker that starts renames the directory of a replica to `-stray` and no longer serves it, if the topic id or the
//! partition is unknown, or if the replicas of the partition do not include the broker (`LogManager.isStrayReplica`,
//! 4.3.1). Only the broker's disks tell which replicas it holds: see `admin/replica_dirs/replicas_on_disk.rs`.

use serde::{Deserialize, Serialize};

use crate::base::ids::{BrokerId, PartitionIndex, TopicId};
use crate::image::Image;

/// Partitions of one topic on a broker's disks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReplicasOnDisk {
    /// The topic name in the directory names.
    pub name: String,
    /// The topic id; zero if the directories do not contain it. No broker keeps such replicas.
    pub topic_id: TopicId,
    /// The partitions.
    pub partitions: Vec<PartitionIndex>,
}

/// The replicas among `on_disk` that become stray if the broker loads this image.
pub fn strays(image: &Image, broker: BrokerId, on_disk: &[ReplicasOnDisk]) -> Vec<ReplicasOnDisk> {
    let is_stray = |topic: &ReplicasOnDisk, index: PartitionIndex| {
        let partition = image.partition(topic.topic_id, index);
        partition.is_none_or(|partition| !partition.replicas().contains(&broker))
    };
    let strays = on_disk.iter().map(|topic| ReplicasOnDisk {
        partitions: topic
            .partitions
            .iter()
            .copied()
            .filter(|index| is_stray(topic, *index))
            .collect(),
        ..topic.clone()
    });
    strays.filter(|topic| !topic.partitions.is_empty()).collect()
}
