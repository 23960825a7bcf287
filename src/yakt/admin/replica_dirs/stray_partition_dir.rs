//! A stray replica: a directory with records of a partition that the broker does not serve.
//!
//! A broker that starts renames the directories of all partitions that the metadata do not assign to it, to
//! `<topic>-<partition>.<32 digits>-stray` (`LocalLog.logStrayDirName`, 4.3.1), and deletes nothing of them. When a topic is
//! deleted, running brokers rename its directories to `...-delete`, and remove them after
//! `log.segment.delete.delay.ms`. That time begins again when the broker starts (`LogManager.loadLog`).

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::replica_dir_on_disk::{
    list_segments, log_size_bytes, parse_replica_dir_name, read_topic_id, write_topic_id,
};
use yakt_core::base::files::{read_small_text, rename_durably, sync_directory};
use yakt_core::base::ids::{Epoch, Millis, Offset, PartitionIndex, TopicId, Uuid};

/// The end of a stray replica's name.
const STRAY: &str = "-stray";
/// The end of the name of a replica that the broker removes while it runs.
const DELETED: &str = "-delete";
/// Number of digits behind the partition, which make the name unique.
const DIGITS: usize = 32;
/// The longest name that Kafka creates. In a name of this length, the end of the topic may be missing.
const NAME_BYTES_MAX: usize = 255;
/// The file with the leader epochs of a replica's records.
const EPOCHS_FILE: &str = "leader-epoch-checkpoint";

/// What the broker has done with a stray replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StrayKind {
    /// It found the replica unassigned when it started, and renamed its directory.
    Renamed,
    /// It was about to remove the files when it was stopped.
    Deleted,
    /// Nothing yet: it will rename the directory when it starts.
    Unassigned,
}

/// A stray replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StrayReplica {
    /// The topic's name, or the beginning of it if `is_cut`.
    pub name: String,
    /// The topic's id; zero if it is unknown.
    pub topic_id: TopicId,
    /// The partition.
    pub index: PartitionIndex,
    /// The epoch of its last records.
    pub leader_epoch: Epoch,
    /// The size of its records.
    pub bytes: u64,
    /// When its newest file was written.
    pub written: Millis,
    /// The directory.
    pub directory: PathBuf,
    /// What the broker has done with it.
    pub kind: StrayKind,
    /// Whether the end of the topic's name may be missing.
    pub is_cut: bool,
}

impl StrayReplica {
    /// Reads a directory; `None`: its name is not that of a replica.
    pub(crate) fn read(directory: &Path) -> Result<Option<Self>> {
        let file_name = directory.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let Some((name, index, kind)) = parse_stray_dir_name(file_name) else { return Ok(None) };
        let bytes = log_size_bytes(directory)?;
        let modified_at = last_modified_ms(directory)?;
        Ok(Some(Self {
            name: name.to_owned(),
            topic_id: read_topic_id(directory)?,
            index,
            leader_epoch: read_leader_epochs(directory)?.last().map_or(0, |(epoch, _)| *epoch),
            bytes,
            written: modified_at,
            directory: directory.to_owned(),
            kind,
            is_cut: kind != StrayKind::Unassigned && file_name.len() >= NAME_BYTES_MAX,
        }))
    }

    /// The path where the broker looks for the replica.
    pub(crate) fn original_path(&self) -> PathBuf {
        self.path_for_topic(&self.name)
    }

    fn path_for_topic(&self, topic: &str) -> PathBuf {
        self.directory.with_file_name(format!("{topic}-{}", self.index))
    }

    /// Gives the directory its original name.
    pub(crate) fn restore(&self) -> Result<()> {
        self.remove_last_index()?;
        rename_to_free_name(&self.directory, &self.original_path())
    }

    /// Makes it a replica of another topic.
    pub(crate) fn restore_as(&self, topic: &str, topic_id: TopicId) -> Result<()> {
        self.remove_last_index()?;
        write_topic_id(&self.directory, topic_id)?;
        rename_to_free_name(&self.directory, &self.path_for_topic(topic))
    }

    /// Makes the broker rebuild the indexes of the last segment, which it does if the offset index is missing
    /// (`LogLoader.loadSegmentFiles`, 4.3.1).
    ///
    /// A broker does not close a stray replica, so these indexes still end in preallocated zeros. After a clean shutdown it
    /// would take 0 for the newest timestamp, and the next check of the retention would delete the records.
    fn remove_last_index(&self) -> Result<()> {
        let context = || format!("cannot remove an index in {}", self.directory.display());
        let mut segments = list_segments(&self.directory).with_context(context)?;
        let Some((_, segment)) = segments.pop_last() else { return Ok(()) };
        match fs::remove_file(segment.with_extension("index")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result.with_context(context).and_then(|()| sync_directory(&self.directory)),
        }
    }

    /// Whether the broker was stopped while it removed the segments, which it does from the oldest on.
    pub(crate) fn is_partly_deleted(&self) -> Result<bool> {
        if self.kind == StrayKind::Unassigned {
            return Ok(false);
        }
        let segments = list_segments(&self.directory);
        let segments =
            segments.with_context(|| format!("cannot read {}", self.directory.display()))?;
        let log_start = read_leader_epochs(&self.directory)?.first().map(|(_, offset)| *offset);
        let first_segment = segments.keys().next();
        Ok(first_segment
            .is_none_or(|first_offset| log_start.is_some_and(|start| start < *first_offset)))
    }

    /// Keeps the broker from deleting the replica: its directory then ends in `-stray`. Returns the replica there.
    pub(crate) fn protect_from_deletion(&self) -> Result<Self> {
        let name = self.directory.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        // A shorter name would hide that the topic's name is cut.
        let Some(unique) = name.strip_suffix(DELETED).filter(|_| !self.is_cut) else {
            return Ok(self.clone());
        };
        let directory = self.directory.with_file_name(format!("{unique}{STRAY}"));
        rename_to_free_name(&self.directory, &directory)?;
        Ok(Self { directory, kind: StrayKind::Renamed, ..self.clone() })
    }

    /// Undoes [`Self::restore`].
    pub(crate) fn rename_back(&self) -> Result<()> {
        rename_to_free_name(&self.original_path(), &self.directory)
    }
}

/// Makes an unwanted replica stray, as the broker does.
pub(crate) fn set_aside(directory: &Path, unique: Uuid) -> Result<()> {
    let name = directory.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let stray = format!("{name}.{}{STRAY}", unique.simple());
    rename_to_free_name(directory, &directory.with_file_name(stray))
}

/// Renames a directory and syncs that to disk. It never replaces another one.
fn rename_to_free_name(from: &Path, to: &Path) -> Result<()> {
    if from == to {
        return Ok(());
    }
    ensure!(!to.exists(), "{} already exists", to.display());
    rename_durably(from, to)
}

/// Topic, partition and kind of the replica in a directory of this name.
fn parse_stray_dir_name(directory: &str) -> Option<(&str, PartitionIndex, StrayKind)> {
    if let Some((name, index)) = parse_replica_dir_name(directory) {
        return Some((name, index, StrayKind::Unassigned));
    }
    let suffixes = [(STRAY, StrayKind::Renamed), (DELETED, StrayKind::Deleted)];
    let (base_name, kind) = { suffixes.iter() }
        .find_map(|(suffix, kind)| Some((directory.strip_suffix(suffix)?, *kind)))?;
    let (replica, digits) = base_name.rsplit_once('.')?;
    let is_unique = digits.len() == DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let (name, index) = parse_replica_dir_name(replica).filter(|_| is_unique)?;
    Some((name, index, kind))
}

fn last_modified_ms(directory: &Path) -> io::Result<Millis> {
    let mut newest_time = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "log") {
            newest_time = newest_time.max(entry.metadata()?.mtime().saturating_mul(1_000));
        }
    }
    Ok(newest_time)
}

/// The leader epochs of a replica, each with its first offset. After its version and the number of epochs, the file
/// has a line for each.
fn read_leader_epochs(directory: &Path) -> Result<Vec<(Epoch, Offset)>> {
    let path = directory.join(EPOCHS_FILE);
    let text = match read_small_text(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let parse = |line: &str| {
        let (epoch, offset) = line.split_once(' ')?;
        epoch.parse().ok().zip(offset.parse().ok())
    };
    let entry =
        |line| parse(line).with_context(|| format!("{} is invalid: {line}", path.display()));
    text.lines().skip(2).map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGITS: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn directory_suffix_determines_stray_kind() {
        for (name, expected) in [
            (format!("a-0.{DIGITS}-stray"), Some(("a", 0, StrayKind::Renamed))),
            (format!("a-b.c-12.{DIGITS}-stray"), Some(("a-b.c", 12, StrayKind::Renamed))),
            (format!("a-0.{DIGITS}-delete"), Some(("a", 0, StrayKind::Deleted))),
            (format!("a-0.{DIGITS}-future"), None),
            (format!("a.{DIGITS}-stray"), None),
            ("a-0-stray".to_owned(), None),
            ("a-0.5-stray".to_owned(), None),
            ("a-0".to_owned(), Some(("a", 0, StrayKind::Unassigned))),
        ] {
            assert_eq!(parse_stray_dir_name(&name), expected, "{name}");
        }
    }

    #[test]
    fn replica_without_first_segment_is_partly_deleted() {
        let root = tempfile::tempdir().expect("a directory");
        let directory = root.path().join(format!("a-0.{DIGITS}-delete"));
        fs::create_dir(&directory).expect("made");
        fs::write(directory.join(EPOCHS_FILE), "0\n1\n4 5\n").expect("written");
        let segments = [0, 100].map(|offset| directory.join(format!("{offset:020}.log")));
        segments.iter().for_each(|segment| fs::write(segment, "records").expect("written"));
        let replica = StrayReplica::read(&directory).expect("readable").expect("a stray");
        assert!(!replica.is_partly_deleted().expect("readable"));
        for segment in segments {
            fs::remove_file(segment).expect("removed");
            assert!(replica.is_partly_deleted().expect("readable"));
        }
    }

    #[test]
    fn restored_replica_lacks_only_the_offset_index_of_its_last_segment() {
        for topic in ["a", "b"] {
            let root = tempfile::tempdir().expect("a directory");
            let directory = root.path().join(format!("a-0.{DIGITS}-stray"));
            fs::create_dir(&directory).expect("made");
            let names = [(0, "log"), (0, "index"), (7, "log"), (7, "index")]
                .map(|(offset, extension)| format!("{offset:020}.{extension}"));
            names.iter().for_each(|name| fs::write(directory.join(name), "x").expect("written"));
            let stray = StrayReplica::read(&directory).expect("readable").expect("a stray");
            let result =
                if topic == "a" { stray.restore() } else { stray.restore_as(topic, Uuid::max()) };
            result.expect("restored");
            let exist = names.map(|name| root.path().join(format!("{topic}-0/{name}")).exists());
            assert_eq!(exist, [true, true, true, false]);
        }
    }

    #[test]
    fn stray_is_read_and_restored_once() {
        let root = tempfile::tempdir().expect("a directory");
        let directory = root.path().join(format!("a-3.{DIGITS}-stray"));
        fs::create_dir(&directory).expect("made");
        let write =
            |name: &str, text: &str| fs::write(directory.join(name), text).expect("written");
        write("partition.metadata", "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAABw");
        write(EPOCHS_FILE, "0\n2\n4 0\n7 100\n");
        write("00000000000000000000.log", "0123456789");
        let stray = StrayReplica::read(&directory).expect("readable").expect("a stray");
        assert_eq!((&*stray.name, stray.index, stray.leader_epoch), ("a", 3, 7));
        assert_eq!(stray.topic_id, TopicId::from_u128(7));
        assert!(stray.written > 0 && stray.bytes == 10 && !stray.is_cut);
        stray.restore().expect("renamed");
        assert!(root.path().join("a-3/partition.metadata").exists());
        fs::create_dir(&directory).expect("made");
        let error = stray.restore().expect_err("it is there").to_string();
        assert!(error.ends_with("a-3 already exists"), "{error}");

        let restored_replica =
            StrayReplica::read(&root.path().join("a-3")).expect("readable").expect("there");
        restored_replica.restore_as("b", TopicId::from_u128(8)).expect("renamed");
        let other_replica =
            StrayReplica::read(&root.path().join("b-3")).expect("readable").expect("there");
        assert_eq!((other_replica.topic_id, other_replica.bytes), (TopicId::from_u128(8), 10));
    }
}
