//! The log directories of a broker, and the logs in them (`LogManager`).

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use yakt_core::base::ids::{BrokerEpoch, BrokerId, Uuid};
use yakt_core::image::Image;

use super::partition_log::PartitionLog;
use super::replication::{PartitionKey, partition_key};
use super::requests;

/// It exceeds all broker ids, so that no two brokers get the same directory id.
const DIRECTORY_ID_STEP: u128 = 100;

pub(crate) struct Disk {
    directories: Vec<Directory>,
    /// The id of the next new directory.
    next_id: u128,
    /// The logs of all directories, also of a failed one.
    pub(crate) logs: BTreeMap<PartitionKey, PartitionLog>,
    /// The logs that were lost with a directory, and are not created again yet.
    lost_logs: BTreeSet<PartitionKey>,
    /// The epoch in the files of a clean shutdown.
    pub(crate) clean_shutdown_epoch: Option<BrokerEpoch>,
}

struct Directory {
    id: Uuid,
    failure: Option<DirectoryFailure>,
}

/// A failed directory is usable again at the first start of the broker after `until_ms`.
#[derive(Clone, Copy)]
pub(crate) struct DirectoryFailure {
    pub(crate) until_ms: i64,
    /// Whether an empty directory takes its place.
    pub(crate) is_replaced: bool,
}

impl Disk {
    pub(crate) fn new(broker: BrokerId, directory_count: usize) -> Self {
        let mut disk = Self {
            directories: Vec::new(),
            next_id: requests::broker_directory_id(broker.0).as_u128(),
            logs: BTreeMap::new(),
            lost_logs: BTreeSet::new(),
            clean_shutdown_epoch: None,
        };
        disk.directories = (0..directory_count).map(|_| disk.new_directory()).collect();
        disk
    }

    /// The id of the first directory.
    pub(crate) fn id(&self) -> Uuid {
        self.directories[0].id
    }

    pub(crate) fn online_directories(&self) -> Vec<Uuid> {
        self.directories.iter().filter(|it| it.failure.is_none()).map(|it| it.id).collect()
    }

    pub(crate) fn failed_directories(&self) -> Vec<Uuid> {
        self.directories.iter().filter(|it| it.failure.is_some()).map(|it| it.id).collect()
    }

    pub(crate) fn has_failed_directory(&self) -> bool {
        self.directories.iter().any(|it| it.failure.is_some())
    }

    /// The log of this partition, unless its directory has failed.
    pub(crate) fn online_log(&self, key: PartitionKey) -> Option<&PartitionLog> {
        self.logs.get(&key).filter(|log| is_online(&self.directories, log))
    }

    pub(crate) fn online_log_mut(&mut self, key: PartitionKey) -> Option<&mut PartitionLog> {
        self.logs.get_mut(&key).filter(|log| is_online(&self.directories, log))
    }

    pub(crate) fn online_logs_mut(&mut self) -> impl Iterator<Item = &mut PartitionLog> {
        self.logs.values_mut().filter(|log| is_online(&self.directories, log))
    }

    /// Creates the log unless it exists. The online directories take turns.
    pub(crate) fn create_log(&mut self, key: PartitionKey) {
        if !self.logs.contains_key(&key) {
            let directories = self.online_directories();
            let directory = directories[self.logs.len() % directories.len()];
            self.logs.insert(key, PartitionLog::new(directory, self.lost_logs.remove(&key)));
        }
    }

    /// Creates the logs of this broker's new replicas, and deletes those that were reassigned. Returns the replicas whose directory
    /// the broker has to report.
    pub(crate) fn follow_assignments(&mut self, id: BrokerId, image: &Image) -> Vec<DirectoryData> {
        let is_removed = |key: &PartitionKey| {
            image
                .partition(key.0, key.1)
                .is_some_and(|partition| !partition.replicas().contains(&id))
        };
        self.logs.retain(|key, _| !is_removed(key));
        let mut directories = Vec::new();
        for partition in image.partitions_on_broker(id, Default::default()) {
            self.create_log(partition_key(partition));
            let Some(log) = self.online_log(partition_key(partition)) else { continue };
            let position = partition.replicas().iter().position(|replica| *replica == id);
            if position.is_some_and(|position| partition.directories()[position] != log.directory) {
                let partitions =
                    vec![PartitionData::default().with_partition_index(partition.index())];
                let topic = TopicData::default()
                    .with_topic_id(partition.topic_id())
                    .with_partitions(partitions);
                directories
                    .push(DirectoryData::default().with_id(log.directory).with_topics(vec![topic]));
            }
        }
        directories
    }

    /// Replaces all directories by empty ones.
    pub(crate) fn replace(&mut self) {
        (0..self.directories.len()).for_each(|index| self.replace_directory(index));
    }

    /// Takes the last directory out of `log.dirs`. If it is the only one, a new one gets its file of the clean shutdown.
    pub(crate) fn retire_last_directory(&mut self, moves_replicas: bool) {
        let old_id = self.directories.pop().expect("a broker has a directory").id;
        if self.directories.is_empty() {
            self.directories = vec![self.new_directory()];
        }
        for log in self.logs.values_mut().filter(|it| it.directory == old_id && moves_replicas) {
            (log.directory, log.is_moved) = (self.directories[0].id, true);
        }
        self.lose_logs_in(old_id);
    }

    /// The next process creates the logs again, each in its assigned directory.
    pub(crate) fn delete_logs(&mut self) {
        for log in self.logs.values_mut() {
            *log = PartitionLog::new(log.directory, log.has_new_directory());
        }
    }

    /// Each log loses this share of its unflushed records, unless the broker has shut down cleanly.
    pub(crate) fn lose_unflushed_data(&mut self, percent: usize, now_ms: i64) {
        if self.clean_shutdown_epoch.is_none() {
            self.logs.values_mut().for_each(|log| log.lose_unflushed_records(percent, now_ms));
        }
    }

    /// One of several directories fails, unless another one has.
    pub(crate) fn fail_directory(&mut self, index: usize, failure: DirectoryFailure) {
        if self.directories.len() > 1 && !self.has_failed_directory() {
            self.directories[index].failure = Some(failure);
            self.clean_shutdown_epoch = None;
        }
    }

    /// Whether a restart would end the failure of a directory.
    pub(crate) fn is_repair_due(&self, now_ms: i64) -> bool {
        self.directories.iter().any(|it| it.failure.is_some_and(|it| it.until_ms <= now_ms))
    }

    /// The shutdown counts as clean only if all directories have the file.
    pub(crate) fn shut_down(&mut self, epoch: BrokerEpoch) {
        for log in self.online_logs_mut() {
            log.checkpoint_start_offset();
            log.checkpoint_high_watermark();
        }
        self.clean_shutdown_epoch = (!self.has_failed_directory()).then_some(epoch);
    }

    /// What happens to the directories before a process starts.
    pub(crate) fn repair(&mut self, now_ms: i64) {
        for index in 0..self.directories.len() {
            let failure = self.directories[index].failure.take_if(|it| it.until_ms <= now_ms);
            if failure.is_some_and(|failure| failure.is_replaced) {
                self.replace_directory(index);
            }
        }
    }

    fn replace_directory(&mut self, index: usize) {
        let old_id = self.directories[index].id;
        self.directories[index] = self.new_directory();
        self.lose_logs_in(old_id);
        self.clean_shutdown_epoch = None;
    }

    fn lose_logs_in(&mut self, old_id: Uuid) {
        self.lost_logs
            .extend(self.logs.iter().filter(|(_, it)| it.directory == old_id).map(|(key, _)| *key));
        self.logs.retain(|_, log| log.directory != old_id);
    }

    fn new_directory(&mut self) -> Directory {
        let id = Uuid::from_u128(self.next_id);
        self.next_id += DIRECTORY_ID_STEP;
        Directory { id, failure: None }
    }
}

fn is_online(directories: &[Directory], log: &PartitionLog) -> bool {
    directories.iter().any(|it| it.failure.is_none() && it.id == log.directory)
}
