//! `yakt recover`: continues with this node as the only controller, from the newest copy of the log, when the majority
//! of the controllers is lost.
//!
//! `log_files/log_copies.rs` reads copies of any kind: from YAKt's controllers, from Apache's, from brokers, and backups. The
//! newest becomes the log of a new quorum with one voter (`quorum/offline/import_log.rs`), with later epochs and other
//! entry ids than any old voter has. Its first records raise the counters that brokers may have seen at higher values
//! (`rules/epoch_jump.rs`). `meta.properties` lists the old voters with their directory ids, and
//! `quorum/peers/identity_check.rs` refuses them on these directories. They rejoin with empty ones.
//!
//! A controller's log that cannot be applied counts as far as it can be (`quorum/offline/replay.rs`). The plan shows
//! what that leaves out.
//!
//! The new directory is complete before the old files are moved away, and the exchange consists of renames only. If it
//! is interrupted, the next call finishes it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::admin::log_files::import::{
    ImportedLog, replaced_controller_addresses, write_imported_log,
};
use crate::admin::log_files::log_copies::{
    LogCopy, MissingTopic, UnreadableCopy, brokers_without_copy, check_same_cluster, running_voters,
};
use crate::admin::migration::unfinished::{RECOVERY_MARKER, check_no_unfinished_migration};
use crate::format::bootstrap_checkpoint::{BOOTSTRAP_FILE, LOG_DIRECTORY};
use crate::format::directory_locks::LockedDirectory;
use crate::format::meta_properties;
use crate::format::meta_properties::MetaProperties;
use crate::quorum::{self, LeftOutRecords, Quorum};
use crate::system::clock::SystemClock;
use yakt_core::base::files::{read_small_text, sync_directory, write_durably};
use yakt_core::base::ids::{BrokerId, Epoch, SKIPPED_EPOCHS, Uuid, Voter};
use yakt_core::base::time_and_random::Clock;
use yakt_core::rules::access::omitted_authorizer;
use yakt_core::rules::confirmation_code::confirmation_code;
use yakt_core::settings::Settings;

/// Folder of the new files, until the old ones are moved away.
const RECOVERED: &str = "recovered";
/// Prefix of the folder for the old files; the epoch follows.
const ARCHIVE_PREFIX: &str = "before-epoch-";

/// What a recovery would do, and why.
pub(crate) struct RecoveryPlan {
    /// All copies that can be read, the newest first.
    pub copies: Vec<LogCopy>,
    /// The index of the copy to continue with.
    pub chosen: usize,
    /// Messages about directories without a readable copy.
    pub unusable: Vec<String>,
    /// The voters of the last known quorum.
    pub voters: Vec<Voter>,
    /// Registered brokers without a copy among the given ones.
    pub unseen_brokers: Vec<BrokerId>,
    /// Topics that other copies have and the chosen one lacks, by the index of the copy.
    pub lacks: Vec<(usize, Vec<MissingTopic>)>,
    /// The new quorum begins with a later epoch than this.
    pub epoch: Epoch,
    settings: Settings,
}

impl RecoveryPlan {
    /// Reads the node's own directory and these others, and changes nothing. `take`: the copy to continue
    /// with; by default the newest.
    pub(crate) async fn plan(
        settings: Settings,
        from: &[PathBuf],
        take: Option<&Path>,
    ) -> Result<Self> {
        let local_dir = settings.metadata_log_dir.clone();
        check_no_unfinished_migration(&local_dir)?;
        let mut copies = Vec::new();
        let mut unusable = Vec::new();
        if !Quorum::has_log(&local_dir) {
            unusable
                .push(format!("{}, the directory of this node, holds no log", local_dir.display()));
        }
        let directories =
            Some(&local_dir).filter(|local_dir| Quorum::has_log(local_dir)).into_iter().chain(from);
        for directory in directories {
            match LogCopy::read_with(&settings, directory, true).await {
                Ok(copy) => copies.push(copy),
                Err(UnreadableCopy::InUse(error)) => return Err(error),
                Err(UnreadableCopy::Damaged(error)) => unusable.push(format!("{error:#}")),
            }
        }
        ensure!(!copies.is_empty(), "no copy of the log is usable: {}", unusable.join("; "));
        check_same_cluster(&copies)?;
        copies.sort_by_key(LogCopy::rank);
        let chosen_index = match take {
            None => 0,
            Some(take) => copies
                .iter()
                .position(|copy| copy.directory == take)
                .with_context(|| format!("{} is not one of the usable copies", take.display()))?,
        };
        let best_copy = &copies[chosen_index];
        if let Some(obstacle) = omitted_authorizer::obstacle(&settings, best_copy.image()) {
            bail!(obstacle);
        }
        let missing_topics = copies
            .iter()
            .enumerate()
            .map(|(index, other_copy)| (index, best_copy.missing_topics(other_copy)));
        let missing_topics =
            missing_topics.filter(|(_, unknown_topics)| !unknown_topics.is_empty()).collect();
        let latest_epoch = copies.iter().map(|copy| copy.epoch).max().unwrap_or_default();
        let plan = Self {
            lacks: missing_topics,
            voters: last_known_voters(&copies, &settings),
            unseen_brokers: brokers_without_copy(best_copy.image(), &copies),
            epoch: latest_epoch.saturating_add(SKIPPED_EPOCHS),
            copies,
            chosen: chosen_index,
            unusable,
            settings,
        };
        plan.check_old_controllers_are_stopped().await?;
        Ok(plan)
    }

    /// The copy to continue with.
    pub(crate) fn best(&self) -> &LogCopy {
        &self.copies[self.chosen]
    }

    /// The voters of the last known quorum, without this node.
    pub(crate) fn others(&self) -> impl Iterator<Item = &Voter> {
        self.voters.iter().filter(|voter| voter.id != self.settings.node_id)
    }

    /// The voters whose copies were found.
    pub(crate) fn found_voters(&self) -> impl Iterator<Item = &Voter> {
        let is_found =
            |id| self.copies.iter().any(|copy| !copy.is_brokers() && copy.owner.node_id == id);
        self.voters.iter().filter(move |voter| is_found(voter.id))
    }

    /// The records that some copy has after the end of the chosen one, and that cannot be applied.
    pub(crate) fn left_out(&self) -> Option<&LeftOutRecords> {
        let left_out = self.copies.iter().filter_map(|copy| copy.fallback()?.left_out.as_ref());
        let longest = left_out.max_by_key(|records| records.end_offset);
        longest.filter(|records| records.end_offset > self.best().end.end_offset)
    }

    /// A code for exactly this plan, with which the operator confirms it.
    pub(crate) fn code(&self) -> String {
        let copies =
            self.copies.iter().map(|copy| (&copy.directory, &copy.owner, copy.end, copy.epoch));
        let copies: Vec<_> = copies.collect();
        let mut text = format!("{copies:?} {} {:?} {:?}", self.chosen, self.voters, self.lacks);
        text.extend(self.left_out().map(|records| format!("{records:?}")));
        confirmation_code(&text)
    }

    /// Makes this node the only controller. Returns the folder that its old files were moved to.
    pub(crate) async fn execute(self) -> Result<Option<PathBuf>> {
        let directory = self.settings.metadata_log_dir.clone();
        let new_directory = directory.join(RECOVERED);
        if new_directory.exists() {
            fs::remove_dir_all(&new_directory)
                .with_context(|| format!("cannot remove {}", new_directory.display()))?;
        }
        let mut settings = self.settings.clone();
        settings.metadata_log_dir = new_directory.clone();
        settings.log_dirs = vec![new_directory.clone()];
        // These errors prevent new clusters only, and this one exists.
        settings.formation_errors.clear();
        let (start_state, log) = self.best().first_state_and_batches()?;
        let imported_log = ImportedLog {
            cluster_id: self.best().owner.cluster_id.clone(),
            start_state: Some(start_state),
            log,
            image: self.best().image(),
            epoch: self.epoch,
            is_possibly_outdated: true,
        };
        let result = Box::pin(write_imported_log(&mut settings, imported_log))
            .await
            .and_then(|()| self.save_old_voters(&new_directory));
        if result.is_err() {
            fs::remove_dir_all(&new_directory).ok();
        }
        result?;
        let archive_dir_name = format!("{ARCHIVE_PREFIX}{}", self.epoch);
        // This releases the lock on the old log, which the exchange of files needs.
        drop(self);
        let _lock = LockedDirectory::take(&directory)?;
        DirectorySwap { directory, archive_dir_name }.begin()
    }

    /// Writes the old voters to `meta.properties`, so that none of them can rejoin with its old directory.
    fn save_old_voters(&self, new_directory: &Path) -> Result<()> {
        let mut meta = MetaProperties::read(new_directory)?.context("it was just written")?;
        let old_properties = MetaProperties::read(&self.settings.metadata_log_dir).ok().flatten();
        let (excluded_voters, addresses) = old_properties
            .map(|meta| (meta.left_behind, meta.earlier_controllers))
            .unwrap_or_default();
        let voters = self.voters.iter().filter(|voter| !voter.directory_id.is_nil());
        let voters = voters.map(|voter| (voter.id, voter.directory_id));
        excluded_voters
            .into_iter()
            .chain(voters)
            .for_each(|(id, directory)| meta.exclude_controller(id, directory));
        let endpoints = self.voters.iter().flat_map(|voter| &voter.endpoints);
        let addresses = addresses
            .into_iter()
            .chain(endpoints.map(|endpoint| (endpoint.host.clone(), endpoint.port)));
        meta.earlier_controllers = replaced_controller_addresses(addresses, &self.settings);
        meta.write(new_directory, SystemClock::new().now())
    }

    /// Fails if another controller still runs on its old directory: it is not lost, and may have later
    /// records.
    async fn check_old_controllers_are_stopped(&self) -> Result<()> {
        let other_voters: Vec<_> = self.others().cloned().collect();
        let running_voter_list =
            running_voters(&self.settings, &self.best().owner.cluster_id, &other_voters).await?;
        ensure!(
            running_voter_list.is_empty(),
            "controller {} is running, and has a log: if a majority of the controllers is left, no recovery is \
             needed; otherwise stop it, and name its directory with --from",
            running_voter_list
        );
        Ok(())
    }
}

/// The voters of the last known quorum, from the newest copy that names any.
fn last_known_voters(copies: &[LogCopy], settings: &Settings) -> Vec<Voter> {
    let mut known_voter_sets =
        copies.iter().map(LogCopy::voters).filter(|voters| !voters.is_empty());
    known_voter_sets.next().unwrap_or_else(|| {
        let configured_voters = settings.controller_quorum_voters.iter();
        let voter = |(id, ..): &(BrokerId, String, u16)| Voter {
            id: *id,
            directory_id: Uuid::nil(),
            endpoints: Vec::new(),
        };
        configured_voters.map(voter).collect()
    })
}

/// Exchanges old files for new ones, one rename after another.
struct DirectorySwap {
    directory: PathBuf,
    /// Name of the folder for the old files.
    archive_dir_name: String,
}

impl DirectorySwap {
    fn begin(self) -> Result<Option<PathBuf>> {
        let archive = self.directory.join(&self.archive_dir_name);
        let has_old = !self.list_log_files(&self.directory)?.is_empty();
        if has_old {
            fs::create_dir_all(&archive)
                .with_context(|| format!("cannot create {}", archive.display()))?;
        }
        let step = if has_old { "aside" } else { "in" };
        self.write_marker(step)?;
        self.move_files_from_step(step)?;
        Ok(has_old.then_some(archive))
    }

    /// The last step that was begun in this directory.
    fn find_interrupted_swap(directory: &Path) -> Result<Option<(Self, String)>> {
        let marker = directory.join(RECOVERY_MARKER);
        if !marker.exists() {
            return Ok(None);
        }
        let text = read_small_text(&marker);
        let text = text.with_context(|| format!("cannot read {}", marker.display()))?;
        let Some((step, archive)) = text.split_once(' ') else {
            bail!("{} is invalid: {text}", marker.display());
        };
        let swap = Self { directory: directory.to_owned(), archive_dir_name: archive.to_owned() };
        Ok(Some((swap, step.to_owned())))
    }

    fn write_marker(&self, step: &str) -> Result<()> {
        let text = format!("{step} {}", self.archive_dir_name);
        write_durably(&self.directory.join(RECOVERY_MARKER), text.as_bytes())
    }

    fn move_files_from_step(&self, step: &str) -> Result<()> {
        let (old_directory, new_directory) =
            (self.directory.join(&self.archive_dir_name), self.directory.join(RECOVERED));
        if step == "aside" {
            self.move_all_files(&self.directory, &old_directory)?;
            self.write_marker("in")?;
        }
        self.move_all_files(&new_directory, &self.directory)?;
        let finish = || -> std::io::Result<()> {
            fs::remove_dir_all(&new_directory)?;
            fs::remove_file(self.directory.join(RECOVERY_MARKER))?;
            fs::File::open(&self.directory)?.sync_all()
        };
        finish().with_context(|| format!("cannot clean up {}", self.directory.display()))
    }

    fn move_all_files(&self, from: &Path, to: &Path) -> Result<()> {
        for name in self.list_log_files(from)? {
            let (from, to) = (from.join(&name), to.join(&name));
            fs::rename(&from, &to)
                .with_context(|| format!("cannot rename {} to {}", from.display(), to.display()))?;
        }
        sync_directory(to)
    }

    /// Files that belong to a log.
    fn list_log_files(&self, folder: &Path) -> Result<Vec<String>> {
        if !folder.exists() {
            return Ok(Vec::new());
        }
        let listing = fs::read_dir(folder);
        let listing = listing.with_context(|| format!("cannot list {}", folder.display()))?;
        let mut names = Vec::new();
        for entry in listing {
            let name = entry.with_context(|| format!("cannot list {}", folder.display()))?;
            names.extend(name.file_name().into_string().ok().filter(|name| {
                [meta_properties::FILE, BOOTSTRAP_FILE, LOG_DIRECTORY].contains(&name.as_str())
                    || quorum::is_log_file(name)
            }));
        }
        Ok(names)
    }
}

/// Finishes an interrupted recovery in the node's directory. Returns whether there was one.
pub(crate) fn finish_recovery(settings: &Settings) -> Result<bool> {
    let directory = &settings.metadata_log_dir;
    if !directory.join(RECOVERY_MARKER).exists() {
        return Ok(false);
    }
    let _lock = LockedDirectory::take(directory)?;
    if let Some((swap, step)) = DirectorySwap::find_interrupted_swap(directory)? {
        swap.move_files_from_step(&step)?;
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_directory_swap_is_completed() {
        let files = |folder: &Path| {
            let listing = fs::read_dir(folder).expect("it is there");
            let mut files: Vec<_> = listing
                .map(|entry| entry.expect("an entry").path())
                .filter(|path| path.is_file() && !path.ends_with(".lock"))
                .map(|path| (path.clone(), fs::read_to_string(path).expect("readable")))
                .map(|(path, text)| {
                    format!("{}={text}", path.strip_prefix(folder).expect("its").display())
                })
                .collect();
            files.sort();
            files
        };
        // The number of files that were moved before the interruption: two old ones, then three new ones.
        for moved_count in 0..=5 {
            let root = tempfile::tempdir().expect("a directory");
            let settings =
                Settings { metadata_log_dir: root.path().to_owned(), ..Settings::default() };
            let new_directory = root.path().join(RECOVERED);
            let old_directory = root.path().join("before");
            fs::create_dir(&new_directory).expect("made");
            fs::create_dir(&old_directory).expect("made");
            fs::write(root.path().join("notes"), "").expect("written");
            for name in ["quorum-state", "1.yakt"] {
                let is_moved = moved_count > usize::from(name == "1.yakt");
                let directory = if is_moved { &old_directory } else { root.path() };
                fs::write(directory.join(name), "old").expect("written");
            }
            for (index, name) in ["quorum-state", "2.yakt", "meta.properties"].iter().enumerate() {
                let directory = if moved_count > index + 2 { root.path() } else { &new_directory };
                fs::write(directory.join(name), "new").expect("written");
            }
            let swap = DirectorySwap {
                directory: root.path().to_owned(),
                archive_dir_name: "before".to_owned(),
            };
            swap.write_marker(if moved_count > 2 { "in" } else { "aside" }).expect("noted");
            let error =
                check_no_unfinished_migration(root.path()).expect_err("it is not").to_string();
            assert!(error.contains("run it again"), "{error}");

            assert!(finish_recovery(&settings).expect("finished"));
            let expected = ["2.yakt=new", "meta.properties=new", "notes=", "quorum-state=new"];
            assert_eq!(files(root.path()), expected, "{moved_count}");
            assert_eq!(files(&old_directory), ["1.yakt=old", "quorum-state=old"], "{moved_count}");
            assert!(!finish_recovery(&settings).expect("nothing is left"));
        }
    }
}
