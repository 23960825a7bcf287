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

use super::directory_owner::{create_for_parent_owner, give_to_parent_owner};
use super::fetch_cluster_state::ClusterState;
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::{FileChecksum, SnapshotHeader, SnapshotId};
use crate::format::directory_locks::{LOCK_FILE, LockedDirectory};
use crate::format::meta_properties::compact;
use yakt_core::base::files::{read_small_file, write_durably};
use yakt_core::base::ids::{Epoch, Millis, Uuid, base64, parse_base64};
use yakt_core::base::text::normalization;
use yakt_core::image::Image;
use yakt_core::settings::parse_properties;
use yakt_core::settings::properties::escape;

/// Name of a backup's manifest.
const MANIFEST: &str = "backup.properties";
/// Version of the manifest's format.
const VERSION: &str = "1";
/// Key of the manifest's last line, the checksum of all lines above it.
const CHECKSUM_KEY: &str = "manifest.crc32c=";
/// Key of a manifest: see [`Backup::lacks_deleted`].
const LACKS_DELETED: &str = "lacks.deleted";
/// Key of a manifest: see [`Backup::sessionless_brokers`].
const SESSIONLESS_BROKERS: &str = "sessionless.incarnations";
/// Suffix of a backup that is not complete yet, or is being deleted.
const UNFINISHED: &str = ".unfinished";
/// How much of a file is read at once.
const READ_BYTES: usize = 1024 * 1024;
/// Exists in each new file system.
const LOST_AND_FOUND: &str = "lost+found";

/// A finished backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Backup {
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
    /// The incarnation ids of the brokers that were registered over HTTP. Kafka's format has no place for that mark.
    pub(crate) sessionless_brokers: Vec<Uuid>,
    /// Size and checksum of the snapshot.
    checksum: FileChecksum,
}

impl Backup {
    /// The backup in this directory, or the newest of several in it; `None`: there is none.
    pub(crate) fn find(directory: &Path) -> Result<Option<Self>> {
        Ok(Self::find_all(directory)?.0.into_iter().next())
    }

    /// The backup in this directory, or all of several in it, the newest first. Also returns why others cannot be used.
    pub(crate) fn find_all(directory: &Path) -> Result<(Vec<Self>, Vec<String>)> {
        if let Some(backup) = Self::read_manifest(directory)? {
            return Ok((vec![backup], Vec::new()));
        }
        let Listing { mut backups, skip_reasons: unusable, .. } = Listing::read(directory)?;
        backups.reverse();
        Ok((backups, unusable))
    }

    /// Reads a manifest; `None`: there is none.
    fn read_manifest(directory: &Path) -> Result<Option<Self>> {
        let path = directory.join(MANIFEST);
        let text = match read_small_file(&path) {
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
        let backup = Self::parse_manifest(&text).with_context(|| path.display().to_string())?;
        Ok(Some(Self { directory: directory.to_owned(), ..backup }))
    }

    fn parse_manifest(text: &[u8]) -> Result<Self> {
        let damage_message = "it is damaged: use another backup, or another copy of this one";
        // A copy through git or another system may have changed the line ends, and nothing else.
        let text = normalization::decode(text).context(damage_message)?;
        let lines = text.split(['\r', '\n']).filter(|line| !line.is_empty());
        let text: String = lines.flat_map(|line| [line, "\n"]).collect();
        let (body, checksum) = text.rsplit_once(CHECKSUM_KEY).context(damage_message)?;
        ensure!(checksum == format!("{:08x}\n", crc32c::crc32c(body.as_bytes())), damage_message);
        let properties = parse_properties(body.as_bytes())?;
        let get = |key: &str| properties.get(key).map(String::as_str).context("a line is missing");
        ensure!(
            get("version")? == VERSION,
            "it was created by a newer version of YAKt: use that version"
        );
        let number = |key: &str| get(key)?.parse::<i64>().context(damage_message);
        let epoch = |key: &str| Ok::<_, anyhow::Error>(Epoch::try_from(number(key)?)?);
        let crc = u32::from_str_radix(get("snapshot.crc32c")?, 16).context(damage_message)?;
        let ids = properties.get(SESSIONLESS_BROKERS).into_iter().flat_map(|ids| ids.split(','));
        let sessionless_brokers = ids.map(parse_base64).collect::<Option<_>>();
        Ok(Self {
            directory: PathBuf::new(),
            sessionless_brokers: sessionless_brokers.context(damage_message)?,
            cluster_id: get("cluster.id")?.to_owned(),
            end: SnapshotId { epoch: epoch("end.epoch")?, end_offset: number("end.offset")? },
            epoch: epoch("epoch")?,
            taken: number("taken.ms")?,
            lacks_deleted: properties.get(LACKS_DELETED).map(|value| value == "true"),
            checksum: FileChecksum { bytes: u64::try_from(number("snapshot.bytes")?)?, crc },
        })
    }

    fn manifest_text(&self) -> String {
        let Self { cluster_id, end, epoch, taken: taken_ms, lacks_deleted, checksum, .. } = self;
        let mut text = format!(
            "# Metadata of a Kafka cluster, by yakt backup.\nversion={VERSION}\ncluster.id={}\nend.offset={}\n\
             end.epoch={}\nepoch={epoch}\ntaken.ms={taken_ms}\nsnapshot.bytes={}\nsnapshot.crc32c={:08x}\n",
            escape(cluster_id),
            end.end_offset,
            end.epoch,
            checksum.bytes,
            checksum.crc
        );
        if let Some(lacks_deleted) = lacks_deleted {
            text += &format!("{LACKS_DELETED}={lacks_deleted}\n");
        }
        if !self.sessionless_brokers.is_empty() {
            let ids: Vec<_> =
                self.sessionless_brokers.iter().map(|id| base64(*id).to_string()).collect();
            text += &format!("{SESSIONLESS_BROKERS}={}\n", ids.join(","));
        }
        let checksum = crc32c::crc32c(text.as_bytes());
        text + &format!("{CHECKSUM_KEY}{checksum:08x}\n")
    }

    /// Reads the whole state. Blocks.
    pub(crate) fn state(&self) -> Result<ClusterState> {
        let path = self.directory.join(self.end.file_name());
        let actual =
            file_checksum(&path).with_context(|| format!("cannot read {}", path.display()))?;
        ensure!(
            actual == self.checksum,
            "{} does not match its checksum: this backup is damaged, or was copied incompletely",
            path.display()
        );
        let mut image = snapshot_file::load(&path, self.end, None)?;
        image.restore_sessionless_marks(&self.sessionless_brokers);
        Ok(ClusterState { cluster_id: self.cluster_id.clone(), epoch: self.epoch, image })
    }
}

/// A directory with backups of one cluster, locked by this process.
#[derive(Debug)]
pub(crate) struct BackupDirectory {
    directory: PathBuf,
    /// Oldest first.
    backups: Vec<Backup>,
    /// Backups that cannot be used, and interrupted ones that were removed.
    pub notes: Vec<String>,
    _lock: LockedDirectory,
}

impl BackupDirectory {
    /// Opens a directory, and creates it if necessary. One that holds anything else is refused.
    pub(crate) fn open(directory: &Path) -> Result<Self> {
        let Listing {
            backups,
            unfinished_dirs,
            skip_reasons: mut unusable,
            other_file_names: other_names,
        } = if directory.exists() { Listing::read(directory)? } else { Listing::default() };
        ensure!(
            !backups.is_empty() || other_names.is_empty(),
            "{} holds {}, but no backup: name an empty directory",
            directory.display(),
            other_names.join(", ")
        );
        create_for_parent_owner(directory)?;
        let _lock = LockedDirectory::take_as_any_user(directory)?;
        give_to_parent_owner(&directory.join(LOCK_FILE), &[]);
        for path in unfinished_dirs {
            // It may belong to another user.
            unusable.push(match remove_directory(&path) {
                Ok(()) => format!("removed {}, an interrupted backup", path.display()),
                Err(error) => format!("an interrupted backup remains: {error:#}"),
            });
        }
        Ok(Self { directory: directory.to_owned(), backups, notes: unusable, _lock })
    }

    /// Adds a backup of this state, and reads it back. `previous_state` is the state of the newest backup, if it is known.
    /// Blocks.
    pub(crate) fn add(
        &mut self,
        state: &ClusterState,
        previous_state: Option<&ClusterState>,
        now: Millis,
    ) -> Result<&Backup> {
        let is_newest = |candidate: &&ClusterState| {
            self.backups.last().is_some_and(|newest_backup| {
                newest_backup.end == image_snapshot_id(&candidate.image)
            })
        };
        let previous_state = previous_state.filter(is_newest);
        let lacks_deleted = previous_state
            .map(|previous_state| is_any_deleted(&previous_state.image, &state.image));
        let backup_path = |ms| self.directory.join(compact(ms));
        // Names sort by time, even if the clock was set back.
        let mut timestamp =
            self.backups.last().map_or(now, |newest_backup| now.max(newest_backup.taken + 1_000));
        // The list lacks the backups that this user cannot read.
        let is_taken = |path: PathBuf| path.exists() || append_suffix(&path, UNFINISHED).exists();
        while is_taken(backup_path(timestamp)) {
            timestamp += 1_000;
        }
        let directory = backup_path(timestamp);
        let unfinished_dir = append_suffix(&directory, UNFINISHED);
        let write_result = write_backup(state, lacks_deleted, timestamp, &unfinished_dir);
        let backup = write_result.and_then(|backup| {
            let is_identical =
                backup.state()?.image.snapshot_records().eq(state.image.snapshot_records());
            ensure!(
                is_identical,
                "{} differs from the cluster metadata after writing",
                unfinished_dir.display()
            );
            give_to_parent_owner(&unfinished_dir, &[MANIFEST, &backup.end.file_name()]);
            fs::rename(&unfinished_dir, &directory)
                .and_then(|()| File::open(&self.directory)?.sync_all())
                .with_context(|| format!("cannot create {}", directory.display()))?;
            Ok(Backup { directory, ..backup })
        });
        if backup.is_err() {
            fs::remove_dir_all(&unfinished_dir).ok();
        }
        self.backups.push(backup?);
        Ok(&self.backups[self.backups.len() - 1])
    }

    /// Deletes the oldest backups beyond this number. The last one that has a deleted object stays until `deleted_ms`
    /// after the deletion, and so does the one after it, whose manifest says so.
    pub(crate) fn delete_older(
        &mut self,
        count: usize,
        deleted_ms: Millis,
        now: Millis,
    ) -> Result<()> {
        let mut oldest_index = 0;
        while self.backups.len() - oldest_index > count.max(1) {
            let is_needed = |index: usize| {
                now - self.backups[index].taken < deleted_ms
                    && self.has_deletions_since_previous(index)
            };
            if is_needed(oldest_index + 1) || (oldest_index > 0 && is_needed(oldest_index)) {
                oldest_index += 1;
                continue;
            }
            let directory = &self.backups[oldest_index].directory;
            // A partly deleted backup would look like a damaged one.
            let renamed_path = append_suffix(directory, UNFINISHED);
            let rename_result = fs::rename(directory, &renamed_path);
            rename_result.with_context(|| format!("cannot remove {}", directory.display()))?;
            remove_directory(&renamed_path)?;
            self.backups.remove(oldest_index);
        }
        Ok(())
    }

    /// Whether objects of the backup before this one are missing in it.
    fn has_deletions_since_previous(&self, index: usize) -> bool {
        let previous_backup = &self.backups[index - 1];
        let backup = &self.backups[index];
        // Without the answer, it is of an earlier release, or another process took the one before it.
        backup.lacks_deleted.unwrap_or_else(|| match (previous_backup.state(), backup.state()) {
            (Ok(previous_state), Ok(backup)) => {
                is_any_deleted(&previous_state.image, &backup.image)
            }
            (previous_state, _) => previous_state.is_ok(),
        })
    }
}

/// The contents of a directory.
#[derive(Debug, Default)]
struct Listing {
    /// Oldest first.
    backups: Vec<Backup>,
    /// Directories of interrupted backups.
    unfinished_dirs: Vec<PathBuf>,
    /// Why other backups cannot be used.
    skip_reasons: Vec<String>,
    /// The names of everything else.
    other_file_names: Vec<String>,
}

impl Listing {
    fn read(directory: &Path) -> Result<Self> {
        let mut listing = Self::default();
        let entries = fs::read_dir(directory);
        for entry in entries.with_context(|| format!("cannot list {}", directory.display()))? {
            let entry = entry.with_context(|| format!("cannot list {}", directory.display()))?;
            let path = entry.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if name.starts_with('.') || name == LOST_AND_FOUND {
                continue;
            }
            if name.ends_with(UNFINISHED) {
                listing.unfinished_dirs.push(path);
                continue;
            }
            match Backup::read_manifest(&path) {
                Ok(Some(backup)) => listing.backups.push(backup),
                Ok(None) => listing.other_file_names.push(name),
                Err(error) => listing.skip_reasons.push(format!("skipped a backup: {error:#}")),
            }
        }
        listing.backups.sort_by_key(|backup| backup.taken);
        Ok(listing)
    }
}

/// Whether the second state lacks objects of the first that `yakt restore` can bring back.
fn is_any_deleted(previous_image: &Image, current_image: &Image) -> bool {
    previous_image.topics().any(|topic| current_image.topic(topic.id()).is_none())
        || previous_image.acls().any(|acl| !current_image.has_acl(acl))
        || previous_image.quotas().any(|(entity, _)| current_image.quota(entity).is_none())
        || previous_image.configs().any(|(resource, _)| current_image.config(resource).is_none())
        || { previous_image.scram_credentials() }.any(|credential| {
            current_image.scram_credential(credential.mechanism, &credential.name).is_none()
        })
}

fn image_snapshot_id(image: &Image) -> SnapshotId {
    SnapshotId { epoch: image.last_epoch(), end_offset: image.end_offset() }
}

fn write_backup(
    state: &ClusterState,
    lacks_deleted: Option<bool>,
    taken_ms: Millis,
    directory: &Path,
) -> Result<Backup> {
    let ClusterState { cluster_id, epoch, image } = state;
    let metadata_version = image.features().metadata_version();
    let metadata_version = metadata_version.context("the cluster has no metadata yet")?;
    let create_result = DirBuilder::new().mode(0o700).create(directory);
    create_result.with_context(|| format!("cannot create {}", directory.display()))?;
    let end = image_snapshot_id(image);
    let snapshot = directory.join(end.file_name());
    let header = SnapshotHeader::of(image);
    let checksum =
        snapshot_file::write(&snapshot, end, &header, metadata_version, image.snapshot_records())?;
    let cluster_id = cluster_id.clone();
    let epoch = *epoch;
    let directory = directory.to_owned();
    let backup = Backup {
        directory,
        cluster_id,
        end,
        epoch,
        taken: taken_ms,
        lacks_deleted,
        sessionless_brokers: image.sessionless_incarnations(),
        checksum: checksum.whole_file,
    };
    let manifest = backup.directory.join(MANIFEST);
    write_durably(&manifest, backup.manifest_text().as_bytes())?;
    for path in [snapshot, manifest] {
        fs::set_permissions(&path, Permissions::from_mode(0o600))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(backup)
}

/// Size and checksum of a file.
fn file_checksum(path: &Path) -> io::Result<FileChecksum> {
    let mut file = File::open(path)?;
    let mut buffer = vec![0; READ_BYTES];
    let mut bytes = 0;
    let mut crc = 0;
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(FileChecksum { bytes, crc }),
            read => {
                crc = crc32c::crc32c_append(crc, &buffer[..read]);
                bytes += read as u64;
            }
        }
    }
}

fn append_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

fn remove_directory(directory: &Path) -> Result<()> {
    fs::remove_dir_all(directory).with_context(|| format!("cannot remove {}", directory.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::Uuid;
    use yakt_core::records::{FeatureLevelRecord, Record, TopicRecord};

    fn cluster_state(topics: u128) -> ClusterState {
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
    fn backups_are_retained_by_count_and_readable() {
        let root = tempfile::tempdir().expect("a directory");
        let path = root.path().join("backups");
        let mut backup_dir = BackupDirectory::open(&path).expect("made");
        let error = BackupDirectory::open(&path).expect_err("one at a time").to_string();
        assert!(error.contains("in use by process"), "{error}");
        // The clock is set back.
        for (topics, now) in [(1, 9_000), (2, 5_000), (3, 20_000)] {
            backup_dir.add(&cluster_state(topics), None, now).expect("written");
        }
        backup_dir.delete_older(2, 0, 20_000).expect("removed");
        drop(backup_dir);
        fs::create_dir(path.join("x.unfinished")).expect("made");
        let backup_dir = BackupDirectory::open(&path).expect("there");
        let backup_times: Vec<_> = backup_dir.backups.iter().map(|backup| backup.taken).collect();
        assert_eq!(backup_times, [10_000, 20_000]);
        assert_eq!(fs::read_dir(&path).expect("there").count(), 3, "two, and the lock");
        let newest_backup = Backup::find(&path).expect("readable").expect("there");
        assert_eq!(Some(&newest_backup), backup_dir.backups.last());
        assert_eq!(newest_backup.state().expect("whole").image.counts().topics, 3);
        let mode = |path: &Path| fs::metadata(path).expect("there").permissions().mode() & 0o777;
        assert_eq!(mode(&newest_backup.directory), 0o700);
        let files = [MANIFEST.to_owned(), newest_backup.end.file_name()];
        assert_eq!(files.map(|name| mode(&newest_backup.directory.join(name))), [0o600; 2]);
    }

    #[test]
    fn last_backup_with_deleted_object_is_retained() {
        let root = tempfile::tempdir().expect("a directory");
        // Topics at each time. Nobody compared the first three, as in earlier releases.
        let topic_counts = [3, 3, 2, 2, 2, 1, 1, 1, 1];
        let mut backup_dir = BackupDirectory::open(root.path()).expect("empty");
        let mut previous_state = None;
        for (index, topics) in topic_counts.into_iter().enumerate() {
            let now = 10_000 * index as Millis;
            let current_state = cluster_state(topics);
            let base = previous_state.as_ref().filter(|_| index > 2);
            backup_dir.add(&current_state, base, now).expect("written");
            previous_state = Some(current_state);
            backup_dir.delete_older(2, 50_000, now).expect("removed");
        }
        let remaining_times: Vec<_> =
            backup_dir.backups.iter().map(|backup| backup.taken / 10_000).collect();
        // The deletion that 2 shows is 60 seconds ago, and the one that 5 shows 30 seconds.
        assert_eq!(remaining_times, [4, 5, 7, 8]);
        backup_dir.delete_older(2, 0, 80_000).expect("removed");
        assert_eq!(backup_dir.backups.len(), 2);
    }

    #[test]
    fn any_corrupted_byte_is_detected() {
        let root = tempfile::tempdir().expect("a directory");
        let mut backup_dir = BackupDirectory::open(root.path()).expect("empty");
        let backup = backup_dir.add(&cluster_state(1), None, 0).expect("written").clone();
        for name in [MANIFEST.to_owned(), backup.end.file_name()] {
            let path = backup.directory.join(&name);
            let original = fs::read(&path).expect("readable");
            for index in 0..original.len() {
                let mut corrupted_bytes = original.clone();
                corrupted_bytes[index] ^= 1;
                fs::write(&path, &corrupted_bytes).expect("written");
                let read_result = Backup::read_manifest(&backup.directory)
                    .and_then(|backup| backup.expect("there").state());
                assert!(read_result.is_err(), "{name}, byte {index}");
            }
            // The last line end of a manifest may be missing.
            fs::write(&path, &original[..original.len() - 2]).expect("written");
            let read_result = Backup::read_manifest(&backup.directory)
                .and_then(|backup| backup.expect("there").state());
            assert!(read_result.is_err(), "{name} is truncated");
            fs::write(&path, &original).expect("written");
        }
        Backup::read_manifest(&backup.directory).unwrap().unwrap().state().expect("whole again");
    }

    #[test]
    fn manifest_opens_with_other_line_ends() {
        let checksum = FileChecksum { bytes: 7, crc: 9 };
        let end = SnapshotId { epoch: 1, end_offset: 5 };
        let backup = Backup {
            directory: PathBuf::new(),
            cluster_id: "a\r\n".to_owned(),
            end,
            taken: 3,
            epoch: 2,
            lacks_deleted: None,
            sessionless_brokers: Vec::new(),
            checksum,
        };
        let text = backup.manifest_text();
        let (crlf, cr) = (text.replace('\n', "\r\n"), text.replace('\n', "\r"));
        for copy in [format!("\u{feff}{crlf}\r\n"), crlf, cr, text.trim_end().to_owned()] {
            assert_eq!(Backup::parse_manifest(copy.as_bytes()).expect(&copy), backup);
        }
        assert!(Backup::parse_manifest(text.replace("offset=5", "offset=6").as_bytes()).is_err());
    }

    #[test]
    fn non_backup_directory_and_newer_manifest_version_are_rejected() {
        let root = tempfile::tempdir().expect("a directory");
        fs::write(root.path().join("a"), "").expect("written");
        let error = BackupDirectory::open(root.path()).expect_err("something else").to_string();
        assert!(error.ends_with("holds a, but no backup: name an empty directory"), "{error}");
        assert!(!root.path().join(".lock").exists());
        let body = "version=2\n";
        let newer_manifest =
            format!("{body}{CHECKSUM_KEY}{:08x}\n", crc32c::crc32c(body.as_bytes()));
        let error =
            Backup::parse_manifest(newer_manifest.as_bytes()).expect_err("newer").to_string();
        assert!(error.contains("newer version"), "{error}");
    }
}
