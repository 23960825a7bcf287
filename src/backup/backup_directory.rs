//! Backups: each is a snapshot of all metadata in Kafka's format, in a directory with a manifest that has the cluster
//! id, the time and checksums.
//!
//! A backup is written under a temporary name, read back, and renamed only then. It holds credentials of users, so only
//! its owner can read it.
//!
//! Each manifest says whether objects of the backup before it were deleted since. So the last backup that has a deleted
//! object is found without reading the snapshots, and kept longer than others.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::fetch_cluster_state::ClusterState;
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::{FileChecksum, SnapshotHeader, SnapshotId};
use crate::format::files_and_locks::{LockedDirectory, write_durably};
use crate::format::meta_properties::compact;
use crate::ids::{Epoch, Millis};
use crate::image::Image;
use crate::settings::parse_properties;
use crate::settings::properties::escape;

/// Name of a backup's manifest.
const MANIFEST: &str = "backup.properties";
/// Version of the manifest's format.
const VERSION: &str = "1";
/// Key of the manifest's last line, the checksum of all lines above it.
const SUM: &str = "manifest.crc32c=";
/// Key of a manifest: see [`Backup::lacks_deleted`].
const LACKS_DELETED: &str = "lacks.deleted";
/// Suffix of a backup that is not complete yet, or is being deleted.
const UNFINISHED: &str = ".unfinished";
/// How much of a file is read at once.
const READ_BYTES: usize = 1024 * 1024;
/// Exists in each new file system.
const LOST_AND_FOUND: &str = "lost+found";

/// A finished backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// Its directory.
    pub directory: PathBuf,
    /// The id of the cluster.
    pub cluster_id: String,
    /// The end offset of the state, and the epoch of its last batch.
    pub end: SnapshotId,
    /// When it was taken.
    pub taken: Millis,
    /// The epoch of the controllers at that time.
    pub epoch: Epoch,
    /// Whether the backup before this one has objects that are missing here; `None` if they were not compared.
    pub lacks_deleted: Option<bool>,
    /// Size and checksum of the snapshot.
    sum: FileChecksum,
}

impl Backup {
    /// The backup in this directory, or the newest of several in it; `None`: there is none.
    pub fn find(directory: &Path) -> Result<Option<Self>> {
        Ok(Self::find_all(directory)?.0.into_iter().next())
    }

    /// The backup in this directory, or all of several in it, the newest first. Also returns why others cannot be used.
    pub fn find_all(directory: &Path) -> Result<(Vec<Self>, Vec<String>)> {
        if let Some(backup) = Self::at(directory)? {
            return Ok((vec![backup], Vec::new()));
        }
        let Listing { mut backups, unusable, .. } = Listing::read(directory)?;
        backups.reverse();
        Ok((backups, unusable))
    }

    /// Reads a manifest; `None`: there is none.
    fn at(directory: &Path) -> Result<Option<Self>> {
        let path = directory.join(MANIFEST);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error)
                if [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory]
                    .contains(&error.kind()) =>
            {
                return Ok(None);
            }
            Err(error) => {
                return Err(error).with_context(|| format!("cannot read {}", path.display()));
            }
        };
        let found = Self::parse(&text).with_context(|| path.display().to_string())?;
        Ok(Some(Self { directory: directory.to_owned(), ..found }))
    }

    fn parse(text: &[u8]) -> Result<Self> {
        let damaged = "it is damaged: take another backup";
        let text = std::str::from_utf8(text).context(damaged)?;
        let (above, sum) = text.rsplit_once(SUM).context(damaged)?;
        ensure!(sum == format!("{:08x}\n", crc32c::crc32c(above.as_bytes())), damaged);
        let found = parse_properties(above.as_bytes())?;
        let get = |key: &str| found.get(key).map(String::as_str).context("a line is missing");
        ensure!(
            get("version")? == VERSION,
            "it was created by a newer version of YAKt: use that version"
        );
        let number = |key: &str| get(key)?.parse::<i64>().context(damaged);
        let epoch = |key: &str| Ok::<_, anyhow::Error>(Epoch::try_from(number(key)?)?);
        let crc = u32::from_str_radix(get("snapshot.crc32c")?, 16).context(damaged)?;
        Ok(Self {
            directory: PathBuf::new(),
            cluster_id: get("cluster.id")?.to_owned(),
            end: SnapshotId { epoch: epoch("end.epoch")?, end_offset: number("end.offset")? },
            epoch: epoch("epoch")?,
            taken: number("taken.ms")?,
            lacks_deleted: found.get(LACKS_DELETED).map(|it| it == "true"),
            sum: FileChecksum { bytes: u64::try_from(number("snapshot.bytes")?)?, crc },
        })
    }

    fn text(&self) -> String {
        let Self { cluster_id, end, epoch, taken, lacks_deleted, sum, directory: _ } = self;
        let mut text = format!(
            "# Metadata of a Kafka cluster, by yakt backup.\nversion={VERSION}\ncluster.id={}\nend.offset={}\n\
             end.epoch={}\nepoch={epoch}\ntaken.ms={taken}\nsnapshot.bytes={}\nsnapshot.crc32c={:08x}\n",
            escape(cluster_id),
            end.end_offset,
            end.epoch,
            sum.bytes,
            sum.crc
        );
        if let Some(lacks_deleted) = lacks_deleted {
            text += &format!("{LACKS_DELETED}={lacks_deleted}\n");
        }
        let sum = crc32c::crc32c(text.as_bytes());
        text + &format!("{SUM}{sum:08x}\n")
    }

    /// Reads the whole state. Blocks.
    pub fn state(&self) -> Result<ClusterState> {
        let path = self.directory.join(self.end.file_name());
        let found = sum(&path).with_context(|| format!("cannot read {}", path.display()))?;
        ensure!(
            found == self.sum,
            "{} does not match its checksum: this backup is damaged, or was copied incompletely",
            path.display()
        );
        let image = snapshot_file::load(&path, self.end, None)?;
        Ok(ClusterState { cluster_id: self.cluster_id.clone(), epoch: self.epoch, image })
    }
}

/// A directory with backups of one cluster, locked by this process.
#[derive(Debug)]
pub struct BackupDirectory {
    directory: PathBuf,
    /// Oldest first.
    backups: Vec<Backup>,
    /// Backups that cannot be used, and interrupted ones that were removed.
    pub notes: Vec<String>,
    _lock: LockedDirectory,
}

impl BackupDirectory {
    /// Opens a directory, and creates it if necessary. One that holds anything else is refused.
    pub fn open(directory: &Path) -> Result<Self> {
        let Listing { backups, unfinished, mut unusable, others } = match directory.exists() {
            true => Listing::read(directory)?,
            false => Listing::default(),
        };
        ensure!(
            !backups.is_empty() || others.is_empty(),
            "{} holds {}, but no backup: name an empty directory",
            directory.display(),
            others.join(", ")
        );
        let _lock = LockedDirectory::take(directory)?;
        for path in unfinished {
            remove(&path)?;
            unusable.push(format!("removed {}, an interrupted backup", path.display()));
        }
        Ok(Self { directory: directory.to_owned(), backups, notes: unusable, _lock })
    }

    /// Adds a backup of this state, and reads it back. `previous` is the state of the newest backup, if it is known.
    /// Blocks.
    pub fn add(
        &mut self,
        state: &ClusterState,
        previous: Option<&ClusterState>,
        now: Millis,
    ) -> Result<&Backup> {
        let is_newest = |it: &&ClusterState| {
            self.backups.last().is_some_and(|newest| newest.end == end_of(&it.image))
        };
        let previous = previous.filter(is_newest);
        let lacks_deleted = previous.map(|it| is_any_deleted(&it.image, &state.image));
        let place = |ms| self.directory.join(compact(ms));
        // Names sort by time, even if the clock was set back.
        let after = self.backups.last().map_or(now, |newest| now.max(newest.taken + 1_000));
        let directory = place(after);
        let unfinished = with_end(&directory, UNFINISHED);
        let written = write(state, lacks_deleted, after, &unfinished);
        let backup = written.and_then(|backup| {
            let same = backup.state()?.image.records().eq(state.image.records());
            ensure!(
                same,
                "{} differs from the cluster metadata after writing",
                unfinished.display()
            );
            fs::rename(&unfinished, &directory)
                .and_then(|()| File::open(&self.directory)?.sync_all())
                .with_context(|| format!("cannot create {}", directory.display()))?;
            Ok(Backup { directory, ..backup })
        });
        if backup.is_err() {
            fs::remove_dir_all(&unfinished).ok();
        }
        self.backups.push(backup?);
        Ok(&self.backups[self.backups.len() - 1])
    }

    /// Deletes the oldest backups beyond this number. The last one that has a deleted object stays until `deleted_ms`
    /// after the deletion, and so does the one after it, whose manifest says so.
    pub fn delete_older(&mut self, count: usize, deleted_ms: Millis, now: Millis) -> Result<()> {
        let mut oldest = 0;
        while self.backups.len() - oldest > count.max(1) {
            let is_needed =
                |at: usize| now - self.backups[at].taken < deleted_ms && self.lacks_deleted(at);
            if is_needed(oldest + 1) || (oldest > 0 && is_needed(oldest)) {
                oldest += 1;
                continue;
            }
            let directory = &self.backups[oldest].directory;
            // A partly deleted backup would look like a damaged one.
            let gone = with_end(directory, UNFINISHED);
            let renamed = fs::rename(directory, &gone);
            renamed.with_context(|| format!("cannot remove {}", directory.display()))?;
            remove(&gone)?;
            self.backups.remove(oldest);
        }
        Ok(())
    }

    /// Whether objects of the backup before this one are missing in it.
    fn lacks_deleted(&self, at: usize) -> bool {
        let (before, backup) = (&self.backups[at - 1], &self.backups[at]);
        // Without the answer, it is of an earlier release, or another process took the one before it.
        backup.lacks_deleted.unwrap_or_else(|| match (before.state(), backup.state()) {
            (Ok(before), Ok(backup)) => is_any_deleted(&before.image, &backup.image),
            (before, _) => before.is_ok(),
        })
    }
}

/// The contents of a directory.
#[derive(Debug, Default)]
struct Listing {
    /// Oldest first.
    backups: Vec<Backup>,
    /// Directories of interrupted backups.
    unfinished: Vec<PathBuf>,
    /// Why other backups cannot be used.
    unusable: Vec<String>,
    /// The names of everything else.
    others: Vec<String>,
}

impl Listing {
    fn read(directory: &Path) -> Result<Self> {
        let mut found = Self::default();
        let entries = fs::read_dir(directory);
        for entry in entries.with_context(|| format!("cannot list {}", directory.display()))? {
            let entry = entry.with_context(|| format!("cannot list {}", directory.display()))?;
            let path = entry.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if name.starts_with('.') || name == LOST_AND_FOUND {
                continue;
            }
            if name.ends_with(UNFINISHED) {
                found.unfinished.push(path);
                continue;
            }
            match Backup::at(&path) {
                Ok(Some(backup)) => found.backups.push(backup),
                Ok(None) => found.others.push(name),
                Err(error) => found.unusable.push(format!("skipped a backup: {error:#}")),
            }
        }
        found.backups.sort_by_key(|backup| backup.taken);
        Ok(found)
    }
}

/// Whether the second state lacks objects of the first that `yakt restore` can bring back.
fn is_any_deleted(then: &Image, now: &Image) -> bool {
    then.topics().any(|it| now.topic(it.id()).is_none())
        || then.acls().any(|it| !now.has_acl(it))
        || then.quotas().any(|(entity, _)| now.quota(entity).is_none())
        || then.configs().any(|(resource, _)| now.config(resource).is_none())
        || { then.scram_credentials() }
            .any(|it| now.scram_credential(it.mechanism, &it.name).is_none())
}

fn end_of(image: &Image) -> SnapshotId {
    SnapshotId { epoch: image.last_epoch(), end_offset: image.end_offset() }
}

fn write(
    state: &ClusterState,
    lacks_deleted: Option<bool>,
    taken: Millis,
    directory: &Path,
) -> Result<Backup> {
    let ClusterState { cluster_id, epoch, image } = state;
    let metadata_version = image.features().metadata_version();
    let metadata_version = metadata_version.context("the cluster has no metadata yet")?;
    let made = DirBuilder::new().mode(0o700).create(directory);
    made.with_context(|| format!("cannot create {}", directory.display()))?;
    let end = end_of(image);
    let snapshot = directory.join(end.file_name());
    let head = SnapshotHeader::of(image);
    let sum = snapshot_file::write(&snapshot, end, &head, metadata_version, image.records())?;
    let (cluster_id, epoch) = (cluster_id.clone(), *epoch);
    let directory = directory.to_owned();
    let backup = Backup { directory, cluster_id, end, epoch, taken, lacks_deleted, sum };
    let manifest = backup.directory.join(MANIFEST);
    write_durably(&manifest, backup.text().as_bytes())?;
    for path in [snapshot, manifest] {
        fs::set_permissions(&path, Permissions::from_mode(0o600))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(backup)
}

/// Size and checksum of a file.
fn sum(path: &Path) -> io::Result<FileChecksum> {
    let mut file = File::open(path)?;
    let mut piece = vec![0; READ_BYTES];
    let (mut bytes, mut crc) = (0, 0);
    loop {
        match file.read(&mut piece)? {
            0 => return Ok(FileChecksum { bytes, crc }),
            read => {
                crc = crc32c::crc32c_append(crc, &piece[..read]);
                bytes += read as u64;
            }
        }
    }
}

fn with_end(path: &Path, end: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(end);
    path.into()
}

fn remove(directory: &Path) -> Result<()> {
    fs::remove_dir_all(directory).with_context(|| format!("cannot remove {}", directory.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Uuid;
    use crate::records::{FeatureLevelRecord, Record, TopicRecord};

    fn state(topics: u128) -> ClusterState {
        let level = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 25 };
        let mut records = vec![Record::from(level)];
        records.extend((1..=topics).map(|id| {
            TopicRecord { name: format!("t{id}"), topic_id: Uuid::from_u128(1_000 + id) }.into()
        }));
        let mut image = Image::default();
        image.apply_records(0, 3, 1_700_000_000_000, &records, &[]).expect("valid");
        ClusterState { cluster_id: "c".to_owned(), epoch: 4, image }
    }

    #[test]
    fn backups_are_kept_by_number_and_read_whole() {
        let root = tempfile::tempdir().expect("a directory");
        let place = root.path().join("backups");
        let mut backup_dir = BackupDirectory::open(&place).expect("made");
        let said = BackupDirectory::open(&place).expect_err("one at a time").to_string();
        assert!(said.contains("in use by process"), "{said}");
        // The clock is set back.
        for (topics, now) in [(1, 9_000), (2, 5_000), (3, 20_000)] {
            backup_dir.add(&state(topics), None, now).expect("written");
        }
        backup_dir.delete_older(2, 0, 20_000).expect("removed");
        drop(backup_dir);
        fs::create_dir(place.join("x.unfinished")).expect("made");
        let backup_dir = BackupDirectory::open(&place).expect("there");
        let taken: Vec<_> = backup_dir.backups.iter().map(|backup| backup.taken).collect();
        assert_eq!(taken, [10_000, 20_000]);
        assert_eq!(fs::read_dir(&place).expect("there").count(), 3, "two, and the lock");
        let newest = Backup::find(&place).expect("readable").expect("there");
        assert_eq!(Some(&newest), backup_dir.backups.last());
        assert_eq!(newest.state().expect("whole").image.counts().topics, 3);
        let mode = |path: &Path| fs::metadata(path).expect("there").permissions().mode() & 0o777;
        assert_eq!(mode(&newest.directory), 0o700);
        let files = [MANIFEST.to_owned(), newest.end.file_name()];
        assert_eq!(files.map(|name| mode(&newest.directory.join(name))), [0o600; 2]);
    }

    #[test]
    fn the_last_backup_with_a_deleted_object_is_kept_longer() {
        let root = tempfile::tempdir().expect("a directory");
        // Topics at each time. Nobody compared the first three, as in earlier releases.
        let times = [3, 3, 2, 2, 2, 1, 1, 1, 1];
        let mut backup_dir = BackupDirectory::open(root.path()).expect("empty");
        let mut previous = None;
        for (at, topics) in times.into_iter().enumerate() {
            let now = 10_000 * at as Millis;
            let (taken, known) = (state(topics), previous.as_ref().filter(|_| at > 2));
            backup_dir.add(&taken, known, now).expect("written");
            previous = Some(taken);
            backup_dir.delete_older(2, 50_000, now).expect("removed");
        }
        let left: Vec<_> = backup_dir.backups.iter().map(|it| it.taken / 10_000).collect();
        // The deletion that 2 shows is 60 seconds ago, and the one that 5 shows 30 seconds.
        assert_eq!(left, [4, 5, 7, 8]);
        backup_dir.delete_older(2, 0, 80_000).expect("removed");
        assert_eq!(backup_dir.backups.len(), 2);
    }

    #[test]
    fn a_changed_byte_anywhere_is_noticed() {
        let root = tempfile::tempdir().expect("a directory");
        let mut backup_dir = BackupDirectory::open(root.path()).expect("empty");
        let backup = backup_dir.add(&state(1), None, 0).expect("written").clone();
        for name in [MANIFEST.to_owned(), backup.end.file_name()] {
            let path = backup.directory.join(&name);
            let whole = fs::read(&path).expect("readable");
            for at in 0..whole.len() {
                let mut changed = whole.clone();
                changed[at] ^= 1;
                fs::write(&path, &changed).expect("written");
                let read = Backup::at(&backup.directory).and_then(|it| it.expect("there").state());
                assert!(read.is_err(), "{name}, byte {at}");
            }
            fs::write(&path, &whole[..whole.len() - 1]).expect("written");
            let read = Backup::at(&backup.directory).and_then(|it| it.expect("there").state());
            assert!(read.is_err(), "{name} is truncated");
            fs::write(&path, &whole).expect("written");
        }
        Backup::at(&backup.directory).unwrap().unwrap().state().expect("whole again");
    }

    #[test]
    fn other_directories_and_newer_backups_are_refused() {
        let root = tempfile::tempdir().expect("a directory");
        fs::write(root.path().join("a"), "").expect("written");
        let said = BackupDirectory::open(root.path()).expect_err("something else").to_string();
        assert!(said.ends_with("holds a, but no backup: name an empty directory"), "{said}");
        assert!(!root.path().join(".lock").exists());
        let above = "version=2\n";
        let newer = format!("{above}{SUM}{:08x}\n", crc32c::crc32c(above.as_bytes()));
        let said = Backup::parse(newer.as_bytes()).expect_err("newer").to_string();
        assert!(said.contains("newer version"), "{said}");
    }
}
