//! The replicas in the log directories of a stopped broker.
//!
//! No metadata can list what a diverged broker would lose, because the controllers do not know those topics. So
//! `yakt let-go` and `yakt strays` read the directories, on the broker's machine.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::replica_dir_on_disk::{log_size_bytes, parse_replica_dir_name, read_topic_id};
use super::stray_partition_dir::StrayReplica;
use crate::format::directory_locks::UnusedDirectory;
use crate::format::meta_properties;
use crate::format::meta_properties::MetaProperties;
use yakt_core::base::ids::{PartitionIndex, TopicId};
use yakt_core::base::text::normalization::distinct_list;
use yakt_core::rules::brokers::find_stray_replicas::ReplicasOnDisk;

/// Kafka's default log directory.
const LOG_DIRS: &str = "/tmp/kafka-logs";
/// The file that a broker writes into each log directory when it has flushed all logs and stops.
const CLEAN_SHUTDOWN_FILE: &str = ".kafka_cleanshutdown";

/// All replicas on a broker's disks.
#[derive(Debug)]
pub(crate) struct BrokerLogDirs {
    /// The broker, as its metadata directory names it.
    pub owner: MetaProperties,
    /// Its metadata directory.
    pub metadata_dir: PathBuf,
    /// Bytes of each partition, by topic.
    pub topics: BTreeMap<(String, TopicId), BTreeMap<PartitionIndex, u64>>,
    /// The replicas whose directories it has renamed.
    pub strays: Vec<StrayReplica>,
    /// Whether the broker flushed all logs before it stopped.
    pub(crate) is_clean_shutdown: bool,
    /// The directories of all others. A broker does not start with two for one partition.
    directories: BTreeMap<(String, PartitionIndex), PathBuf>,
    /// Prevent the start of the broker.
    unused_directories: Vec<UnusedDirectory>,
}

impl BrokerLogDirs {
    /// Reads the log directories that a broker's properties name. The broker must not run.
    pub(crate) fn read(properties: &BTreeMap<String, String>) -> Result<Self> {
        let text =
            |key: &str| properties.get(key).map(String::as_str).filter(|value| !value.is_empty());
        let directories = text("log.dirs").or_else(|| text("log.dir")).unwrap_or(LOG_DIRS);
        let directories: Vec<_> = distinct_list(directories).map(PathBuf::from).collect();
        let metadata = text("metadata.log.dir").map(PathBuf::from);
        let metadata = metadata.or_else(|| directories.first().cloned()).unwrap_or_default();
        let owner = MetaProperties::read(&metadata)?;
        let owner = owner
            .with_context(|| format!("{} has no {}", metadata.display(), meta_properties::FILE))?;
        let mut disks = Self {
            owner,
            metadata_dir: metadata,
            topics: BTreeMap::new(),
            strays: Vec::new(),
            is_clean_shutdown: true,
            directories: BTreeMap::new(),
            unused_directories: Vec::new(),
        };
        for directory in &directories {
            disks
                .add_log_dir(directory)
                .with_context(|| format!("cannot read {}", directory.display()))?;
        }
        Ok(disks)
    }

    fn add_log_dir(&mut self, directory: &Path) -> Result<()> {
        let dir_properties = MetaProperties::read(directory)?;
        let dir_properties =
            dir_properties.with_context(|| format!("it has no {}", meta_properties::FILE))?;
        let owner_ids = |meta: &MetaProperties| (meta.cluster_id.clone(), meta.node_id);
        ensure!(
            owner_ids(&dir_properties) == owner_ids(&self.owner),
            "it is another broker's: {dir_properties}"
        );
        let unused_directory = UnusedDirectory::check(directory)?;
        self.unused_directories
            .push(unused_directory.context("its broker is running: stop it first")?);
        self.is_clean_shutdown &= directory.join(CLEAN_SHUTDOWN_FILE).exists();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if !entry.file_type()?.is_dir() {
                continue;
            }
            let name = entry.file_name();
            let Some((topic, index)) = name.to_str().and_then(parse_replica_dir_name) else {
                self.strays.extend(StrayReplica::read(&entry.path())?);
                continue;
            };
            self.directories.insert((topic.to_owned(), index), entry.path());
            let topic = (topic.to_owned(), read_topic_id(&entry.path())?);
            *self.topics.entry(topic).or_default().entry(index).or_default() +=
                log_size_bytes(&entry.path())?;
        }
        Ok(())
    }

    /// The replicas without their sizes.
    pub(crate) fn held(&self) -> Vec<ReplicasOnDisk> {
        let to_replicas =
            |((name, topic_id), partitions): (&(String, TopicId), &BTreeMap<_, _>)| {
                ReplicasOnDisk {
                    name: name.clone(),
                    topic_id: *topic_id,
                    partitions: partitions.keys().copied().collect(),
                }
            };
        self.topics.iter().map(to_replicas).collect()
    }

    /// The directory that the broker uses for this partition, on whichever disk.
    pub(crate) fn directory(&self, topic: &str, index: PartitionIndex) -> Option<&Path> {
        self.directories.get(&(topic.to_owned(), index)).map(PathBuf::as_path)
    }

    /// The size of these replicas on the disks.
    pub(crate) fn bytes(&self, replicas: &ReplicasOnDisk) -> u64 {
        let partitions = self.topics.get(&(replicas.name.clone(), replicas.topic_id));
        let bytes = replicas.partitions.iter().filter_map(|index| partitions?.get(index));
        bytes.sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::{Uuid, parse_base64};

    #[test]
    fn replicas_are_read_from_all_log_dirs() {
        let root = tempfile::tempdir().expect("a directory");
        let path = |name: &str| root.path().join(name);
        let write = |name: &str, text: &str| {
            fs::create_dir_all(path(name).parent().expect("it has one")).expect("made");
            fs::write(path(name), text).expect("written");
        };
        let meta = "version=1\ncluster.id=c\nnode.id=1\ndirectory.id=2Qw-k9fZRgOOLIEHUcMsnQ\n";
        write("a/meta.properties", meta);
        write("b/meta.properties", meta);
        write("a/t-0/partition.metadata", "version: 0\ntopic_id: 2Qw-k9fZRgOOLIEHUcMsnQ");
        write("a/t-0/00000000000000000000.log", "0123456789");
        write("b/t-1/partition.metadata", "version: 0\ntopic_id: 2Qw-k9fZRgOOLIEHUcMsnQ");
        write("b/old-0/00000000000000000000.log", "01234");
        write("b/.lock", "");
        let directories = format!("{},{}", path("a").display(), path("b").display());
        let properties = BTreeMap::from([("log.dirs".to_owned(), directories)]);
        let disks = BrokerLogDirs::read(&properties).expect("readable");
        let replicas = disks.held();
        let id = parse_base64("2Qw-k9fZRgOOLIEHUcMsnQ").expect("a uuid");
        let expected = [("old", Uuid::nil(), vec![0], 5), ("t", id, vec![0, 1], 10)];
        let actual = replicas.iter().map(|replicas| {
            (&*replicas.name, replicas.topic_id, replicas.partitions.clone(), disks.bytes(replicas))
        });
        assert_eq!(actual.collect::<Vec<_>>(), expected);

        write("b/meta.properties", &meta.replace("node.id=1", "node.id=2"));
        let error =
            format!("{:#}", BrokerLogDirs::read(&properties).expect_err("another broker's"));
        assert!(error.contains("another broker's"), "{error}");
    }
}
