//! Finds the metadata log of a node in another directory than its metadata directory.
//!
//! A new `metadata.log.dir`, another order of `log.dirs` or a changed variable of a container gives the node an empty
//! directory, while its log stays where it was. A new log there would have no topics. So such a node may join a quorum,
//! but begins no log (`quorum/membership/machine.rs`). The log of Apache's controller counts too, until it is migrated.

use std::fs;
use std::path::{Path, PathBuf};

use super::bootstrap_checkpoint::LOG_DIRECTORY;
use super::meta_properties::{LogPresence, MetaProperties};
use super::{check_owner, directories, kafka_start_guard};
use yakt_core::settings::Settings;

/// A metadata log in a configured directory, or directly above or below one.
#[derive(Debug)]
pub(crate) struct NearbyLog {
    directory: PathBuf,
    owner: MetaProperties,
    /// The directory in which the node has looked for its log.
    metadata_directory: PathBuf,
}

impl NearbyLog {
    /// Finds the log of this node; without a `cluster_id`, that of any node. Unreadable directories are ignored. Blocks.
    pub(crate) fn find(settings: &Settings, cluster_id: Option<&str>) -> Option<Self> {
        let metadata_directory = &settings.metadata_log_dir;
        let real_metadata_directory = fs::canonicalize(metadata_directory).ok();
        let is_elsewhere = |path: &PathBuf| fs::canonicalize(path).ok() != real_metadata_directory;
        let with_log = |directory: PathBuf| {
            let owner = MetaProperties::read(&directory).ok().flatten()?;
            let is_own = cluster_id.is_none()
                || check_owner(&directory, &owner, cluster_id, settings.node_id).is_ok();
            let has_log = owner.log != LogPresence::None || holds_unmigrated_kafka_log(&directory);
            let metadata_directory = metadata_directory.clone();
            (is_own && has_log).then_some(Self { directory, owner, metadata_directory })
        };
        let candidates = directories(settings).into_iter().flat_map(with_parent_and_children);
        candidates.filter(is_elsewhere).find_map(with_log)
    }

    /// Where the log is, and how to go on. The text has no final period.
    pub(crate) fn describe(&self) -> String {
        let (empty, other) = (self.metadata_directory.display(), self.directory.display());
        let MetaProperties { cluster_id, node_id, log, .. } = &self.owner;
        let node_id = node_id.0;
        let (log_name, remedy) = if *log == LogPresence::None {
            let remedy = "To migrate that cluster, run yakt take-over on one node only, and start the others with its cluster id, \
                so that they join that node";
            ("Apache Kafka's metadata log", remedy.to_owned())
        } else {
            let remedy = format!(
                "If a disk with a newer log is not mounted, mount it. Otherwise set metadata.log.dir={other} and node.id={node_id}"
            );
            ("the metadata", remedy)
        };
        format!(
            "{empty} has no metadata log, but {other} holds {log_name} of cluster {cluster_id}, node {node_id}, so this node \
             begins no new one. {remedy}. Another cluster needs another cluster id. To begin again without that metadata, stop \
             all controllers, and move the files of both directories away"
        )
    }
}

fn with_parent_and_children(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    let real_path = fs::canonicalize(&directory).or_else(|_| std::path::absolute(&directory));
    let parent = real_path.ok().and_then(|path| path.parent().map(Path::to_owned));
    let children = fs::read_dir(&directory).into_iter().flatten().flatten();
    [directory].into_iter().chain(parent).chain(children.map(|entry| entry.path()))
}

fn holds_unmigrated_kafka_log(directory: &Path) -> bool {
    let folder = directory.join(LOG_DIRECTORY);
    kafka_start_guard::holds_segments(&folder).unwrap_or(false)
        && !kafka_start_guard::is_guard_file(&folder.join(kafka_start_guard::FILE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::{BrokerId, Uuid};

    /// The settings of a node with this metadata directory and these `log.dirs`.
    fn settings_of(node: i32, metadata_directory: &Path, log_dirs: &[&Path]) -> Settings {
        Settings {
            node_id: BrokerId(node),
            metadata_log_dir: metadata_directory.to_owned(),
            log_dirs: log_dirs.iter().map(|it| it.to_path_buf()).collect(),
            ..Settings::default()
        }
    }

    fn write_owner(directory: &Path, log: LogPresence) {
        fs::create_dir_all(directory).unwrap();
        let meta = MetaProperties::new("x".to_owned(), BrokerId(1), Uuid::from_u128(1));
        MetaProperties { log, ..meta }.write(directory, 0).unwrap();
    }

    #[test]
    fn only_an_own_log_that_is_not_migrated_counts() {
        let volume = tempfile::tempdir().unwrap();
        let (parent, child) = (volume.path(), volume.path().join("yakt-data"));
        let find = |cluster_id, node| {
            NearbyLog::find(&settings_of(node, &child, &[]), cluster_id).map(|it| it.describe())
        };
        write_owner(parent, LogPresence::None);
        assert_eq!(find(None, 1), None, "no log was begun there");
        fs::create_dir(parent.join(LOG_DIRECTORY)).unwrap();
        fs::write(parent.join(LOG_DIRECTORY).join("00000000000000000000.log"), "").unwrap();
        assert!(find(Some("x"), 1).unwrap().contains("yakt take-over on one node only"));
        kafka_start_guard::write_beside_log(parent).unwrap();
        assert_eq!(find(Some("x"), 1), None, "that log has been migrated");
        write_owner(parent, LogPresence::Begun);
        let text = find(None, 3000).unwrap();
        assert!(text.contains("holds the metadata of cluster x, node 1"), "{text}");
        assert!(find(Some("x"), 1).is_some());
        assert_eq!(find(Some("x"), 2), None, "several nodes of one cluster");
        assert_eq!(find(Some("y"), 1), None);
    }

    #[test]
    fn log_is_found_in_and_near_each_configured_directory() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        write_owner(&path("old/data"), LogPresence::Begun);
        std::os::unix::fs::symlink(path("old/data"), path("link")).unwrap();
        for (metadata_directory, log_dir, is_found) in [
            ("new/data", "old/data", true),
            ("new/data", "old", true),
            ("new/data", "old/data/brokers", true),
            ("old", "old", true),
            ("old/data/yakt", "new/data", true),
            ("old/other", "old/other", false),
            ("old/data", "old/data", false),
            ("old/data", "link", false),
            ("link", "old", false),
        ] {
            let settings = settings_of(1, &path(metadata_directory), &[&path(log_dir)]);
            let found = NearbyLog::find(&settings, Some("x"));
            assert_eq!(found.is_some(), is_found, "{metadata_directory} and {log_dir}");
        }
    }
}
