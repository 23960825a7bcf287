//! The files of a migration in place. Every change is a rename, so the process can end at any moment.
//!
//! ```text
//! <metadata.log.dir>/
//!   migration/
//!     to-yakt, to-kafka   the directory is sealed
//!     new/                the next contents, while they are written; made again at each start
//!     exported/           the same, complete, while other voters download them
//!     ready/              the same, while the old files move to old/
//!     incoming/           the same, while they move into the directory
//!   replaced/TIME/        the folder migration/ after the last step; the old files are in its old/
//! ```
//!
//! From the seal to the last step neither controller starts: Kafka's because of the guard (`format/kafka_start_guard.rs`),
//! YAKt because of the seal.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use super::stages::{MigrationStage, MigrationTarget};
use crate::format::bootstrap_checkpoint::{BOOTSTRAP_FILE, LOG_DIRECTORY};
use crate::format::{kafka_start_guard, meta_properties};
use crate::quorum;
use yakt_core::base::files::{create_directory, rename_durably, sync_tree, write_durably};
use yakt_core::base::ids::Millis;

const MIGRATION: &str = "migration";
const NEW: &str = "new";
const EXPORTED: &str = "exported";
const READY: &str = "ready";
const INCOMING: &str = "incoming";
const OLD: &str = "old";
const REPLACED: &str = "replaced";

/// The metadata directory of a voter, during a migration to this target.
pub(super) struct MigrationDirectory {
    pub(super) path: PathBuf,
    pub(super) target: MigrationTarget,
}

/// The name of the target on the command line.
fn target_option_name(target: MigrationTarget) -> &'static str {
    match target {
        MigrationTarget::Yakt => "yakt",
        MigrationTarget::Kafka => "kafka",
    }
}

fn start_block_path(directory: &Path, target: MigrationTarget) -> PathBuf {
    directory.join(MIGRATION).join(format!("to-{}", target_option_name(target)))
}

/// Refuses a directory that is sealed, unless for the migration to `allowed_target`.
pub(crate) fn check_is_not_sealed(
    directory: &Path,
    allowed_target: Option<MigrationTarget>,
) -> Result<()> {
    for target in [MigrationTarget::Yakt, MigrationTarget::Kafka] {
        if Some(target) != allowed_target && start_block_path(directory, target).exists() {
            bail!(
                "{} is in a migration to {target} that cannot be undone: finish it with yakt migrate-in-place --to {}",
                directory.display(),
                target_option_name(target)
            );
        }
    }
    Ok(())
}

impl MigrationDirectory {
    fn subfolder_path(&self, name: &str) -> PathBuf {
        self.path.join(MIGRATION).join(name)
    }

    /// The stage that is stored.
    pub(super) fn stage(&self) -> MigrationStage {
        if self.subfolder_path(EXPORTED).exists() {
            MigrationStage::Exported
        } else if start_block_path(&self.path, self.target).exists() {
            MigrationStage::Sealed
        } else {
            MigrationStage::Stopped
        }
    }

    /// Whether an earlier run may have reported to the other voters.
    pub(super) fn has_earlier_attempt(&self) -> bool {
        self.path.join(MIGRATION).exists()
    }

    /// Keeps both kinds of controller from starting.
    pub(super) fn block_controller_start(&self) -> Result<()> {
        create_directory(&self.path.join(MIGRATION))?;
        write_durably(&start_block_path(&self.path, self.target), b"")?;
        kafka_start_guard::write_beside_log(&self.path)
    }

    /// Removes what a migration left that was given up before the seal.
    pub(super) fn remove_leftovers(&self) -> Result<()> {
        remove_folder(&self.path.join(MIGRATION))
    }

    /// An empty folder for the next contents of the directory.
    pub(super) fn create_new_folder(&self) -> Result<PathBuf> {
        let new_folder = self.subfolder_path(NEW);
        remove_folder(&new_folder)?;
        create_directory(&new_folder)?;
        Ok(new_folder)
    }

    /// The folder of the exported log.
    pub(super) fn exported_log_path(&self) -> PathBuf {
        self.subfolder_path(EXPORTED).join(LOG_DIRECTORY)
    }

    /// Makes the new contents the export, which never changes.
    pub(super) fn mark_exported(&self) -> Result<()> {
        self.sync_and_rename(NEW, EXPORTED)
    }

    /// Decides that the new or exported contents replace the old ones. [`Self::finish_file_swap`] does it.
    pub(super) fn commit_file_swap(&self) -> Result<()> {
        self.sync_and_rename(
            if self.stage() == MigrationStage::Exported { EXPORTED } else { NEW },
            READY,
        )
    }

    fn sync_and_rename(&self, from: &str, to: &str) -> Result<()> {
        let from = self.subfolder_path(from);
        sync_tree(&from)?;
        move_durably(&from, &self.subfolder_path(to))
    }

    /// Replaces the files, if that was decided. Returns the folder with the old ones.
    pub(super) fn finish_file_swap(&self, now: Millis) -> Result<Option<PathBuf>> {
        if !self.subfolder_path(READY).exists() && !self.subfolder_path(INCOMING).exists() {
            return Ok(None);
        }
        while self.move_next_file()? {}
        if self.target == MigrationTarget::Kafka {
            kafka_start_guard::remove(&self.path)?;
        }
        let replaced_folder = self.path.join(REPLACED);
        create_directory(&replaced_folder)?;
        let time = meta_properties::compact(now);
        let names = std::iter::once(time.clone())
            .chain((2..=u16::MAX).map(|suffix_number| format!("{time}-{suffix_number}")));
        let archive = names.map(|name| replaced_folder.join(name)).find(|path| !path.exists());
        let archive = archive
            .with_context(|| format!("{} has too many folders", replaced_folder.display()))?;
        move_durably(&self.path.join(MIGRATION), &archive)?;
        Ok(Some(archive.join(OLD)))
    }

    /// One rename; `false` if none is left.
    fn move_next_file(&self) -> Result<bool> {
        let is_clearing = self.subfolder_path(READY).exists();
        let (from, to) = if is_clearing {
            (self.path.clone(), self.subfolder_path(OLD))
        } else {
            (self.subfolder_path(INCOMING), self.path.clone())
        };
        match log_files(&from)?.first() {
            Some(name) => move_durably(&from.join(name), &to.join(name))?,
            None if is_clearing => {
                move_durably(&self.subfolder_path(READY), &self.subfolder_path(INCOMING))?
            }
            None => return Ok(false),
        }
        Ok(true)
    }
}

/// The files of a controller of either kind in this directory, relative to it, without the guard.
fn log_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let names = |folder: &Path| -> Result<Vec<String>> {
        if !folder.is_dir() {
            return Ok(Vec::new());
        }
        let listing = fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let listing = listing.with_context(|| format!("cannot list {}", folder.display()))?;
        Ok(listing.iter().filter_map(|entry| entry.file_name().into_string().ok()).collect())
    };
    let top_level = names(directory)?.into_iter().filter(|name| {
        [meta_properties::FILE, BOOTSTRAP_FILE].contains(&name.as_str())
            || quorum::is_log_file(name)
    });
    let kafka_files = names(&directory.join(LOG_DIRECTORY))?.into_iter();
    let kafka_files = kafka_files.filter(|name| name != kafka_start_guard::FILE);
    Ok(top_level
        .map(PathBuf::from)
        .chain(kafka_files.map(|name| Path::new(LOG_DIRECTORY).join(name)))
        .collect())
}

/// Renames durably, and creates the parent of the new name.
fn move_durably(from: &Path, to: &Path) -> Result<()> {
    to.parent().map(create_directory).transpose()?;
    rename_durably(from, to)
}

fn remove_folder(folder: &Path) -> Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("cannot remove {}", folder.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KAFKA_FILES: [&str; 3] =
        ["__cluster_metadata-0/0.log", "__cluster_metadata-0/quorum-state", "meta.properties"];
    const YAKT_FILES: [&str; 3] = ["meta.properties", "quorum-state", "raft"];

    fn write_files(directory: &Path, names: [&str; 3], text: &str) {
        fs::create_dir_all(directory.join(LOG_DIRECTORY)).unwrap();
        names.iter().for_each(|name| fs::write(directory.join(name), text).unwrap());
    }

    #[track_caller]
    fn assert_file_contents(directory: &Path, names: [&str; 3], text: &str) {
        let mut actual = log_files(directory).unwrap();
        actual.sort();
        assert_eq!(actual, names.map(PathBuf::from));
        for name in names {
            assert_eq!(fs::read_to_string(directory.join(name)).unwrap(), text);
        }
    }

    #[test]
    fn interrupted_replacement_blocks_start_until_finished() {
        let cases = [
            (MigrationTarget::Yakt, KAFKA_FILES, YAKT_FILES),
            (MigrationTarget::Kafka, YAKT_FILES, KAFKA_FILES),
        ];
        for (target, old_files, new_files) in cases {
            for renames in 0..=7 {
                let root = tempfile::tempdir().unwrap();
                let path = root.path();
                let guard = path.join(LOG_DIRECTORY).join(kafka_start_guard::FILE);
                write_files(path, old_files, "old");
                fs::write(path.join("notes"), "").unwrap();
                let directory = MigrationDirectory { path: path.to_owned(), target };
                write_files(&directory.create_new_folder().unwrap(), new_files, "new");
                directory.block_controller_start().unwrap();
                assert_eq!(directory.finish_file_swap(0).unwrap(), None);
                directory.commit_file_swap().unwrap();
                (0..renames).for_each(|_| assert!(directory.move_next_file().unwrap()));
                assert!(guard.exists());
                check_is_not_sealed(path, None).expect_err("YAKt must not start");

                let archive = directory.finish_file_swap(0).unwrap().unwrap();
                assert_file_contents(path, new_files, "new");
                assert_file_contents(&archive, old_files, "old");
                assert!(path.join("notes").exists());
                assert_eq!(guard.exists(), target == MigrationTarget::Yakt);
                check_is_not_sealed(path, None).unwrap();
            }
        }
    }
}
