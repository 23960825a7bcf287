//! The directory of `yakt observe`.
//!
//! | name | contents |
//! |---|---|
//! | `observer.properties` | marks the directory as an observer's; the cluster id, and the newest gap |
//! | `__cluster_metadata-0` | segments and snapshots in Kafka's formats, without a gap |
//! | `before-gap` | that folder as it was before the newest gap |

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use tokio::task::{JoinHandle, spawn_blocking};

use super::observed_log::ObservedLog;
use crate::admin::migration::unfinished::OBSERVER_MARKER;
use crate::client::followed_state::FollowedState;
use crate::feed::metadata_log::{LogHistory, MetadataLog};
use crate::feed::snapshot_file::SnapshotId;
use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use crate::format::directory_locks::LockedDirectory;
use yakt_core::base::files::{
    create_directory, read_small_file, rename_file, temp_path, write_durably,
};
use yakt_core::base::ids::Millis;
use yakt_core::observations::observer_report::HistoryGap;
use yakt_core::records::batch::Batch;
use yakt_core::settings::{Settings, parse_properties};

const BEFORE_GAP: &str = "before-gap";
/// A snapshot while it is downloaded.
const DOWNLOAD: &str = "download.tmp";
/// How much of the log is read at once.
const READ_BYTES: usize = 1024 * 1024;

/// An open directory, which no other process uses.
pub(crate) struct ObserverDirectory {
    settings: Arc<Settings>,
    cluster_id: Option<String>,
    gap: Option<HistoryGap>,
    log: Arc<ObservedLog>,
    /// The last task that writes a snapshot and deletes old history.
    snapshot_task: Option<JoinHandle<()>>,
    _lock: LockedDirectory,
}

impl ObserverDirectory {
    /// Whether an observer has used this directory.
    pub(crate) fn exists(path: &Path) -> bool {
        path.join(OBSERVER_MARKER).exists()
    }

    /// Opens `metadata.log.dir`, or creates it for this cluster. It refuses a directory with other files. Blocks.
    pub(crate) fn open(settings: Arc<Settings>, cluster_id: Option<String>) -> Result<Self> {
        let path = &settings.metadata_log_dir;
        let marker = path.join(OBSERVER_MARKER);
        create_directory(path)?;
        let context = || format!("cannot use {}", path.display());
        if !marker.exists() {
            for entry in fs::read_dir(path).with_context(context)? {
                let entry = entry.with_context(context)?.path();
                ensure!(
                    entry == temp_path(&marker)
                        || [".lock", "lost+found"].iter().any(|name| entry.ends_with(name)),
                    "{} has files that are not an observer's: name an empty directory with --override metadata.log.dir=DIR",
                    path.display()
                );
            }
        }
        let lock = LockedDirectory::take(path)?;
        // The owner of a mounted volume is often another user. The files and folders in it are private all the same.
        fs::set_permissions(path, Permissions::from_mode(0o700)).ok();
        if !marker.exists() {
            write_marker(path, cluster_id.as_deref(), None)?;
        }
        let properties = parse_properties(&read_small_file(&marker).with_context(context)?)?;
        let stored_id = properties.get("cluster.id").cloned();
        if let Some((stored_id, cluster_id)) = stored_id.as_ref().zip(cluster_id.as_ref()) {
            ensure!(
                stored_id == cluster_id,
                "{} has the history of cluster {stored_id}, not of {cluster_id}",
                path.display()
            );
        }
        let offset = |key: &str| properties.get(key)?.parse().ok();
        let gap =
            offset("gap.from").zip(offset("gap.to")).map(|(from, to)| HistoryGap { from, to });
        let log = Arc::new(ObservedLog::open(&path.join(LOG_DIRECTORY)).with_context(context)?);
        let cluster_id = stored_id.or(cluster_id);
        Ok(Self { settings, cluster_id, gap, log, snapshot_task: None, _lock: lock })
    }

    /// `None`: the controllers did not tell it.
    pub(crate) fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    pub(super) fn gap(&self) -> Option<HistoryGap> {
        self.gap
    }

    pub(super) fn metadata_log(&self) -> MetadataLog {
        MetadataLog::new(self.log.end_offset(), self.log.epoch_starts(), self.log.clone())
    }

    /// The state at the end of the log. Blocks.
    pub(super) fn last_state(&self) -> Result<FollowedState> {
        let snapshot = self.log.snapshots().pop();
        let state = snapshot.map(|snapshot| FollowedState::load(snapshot.path(), snapshot.id()));
        let mut state = state.transpose()?.unwrap_or_default();
        while state.image.end_offset() < self.log.end_offset() {
            let batches = self.log.read(state.image.end_offset(), READ_BYTES)?;
            batches.iter().try_for_each(|batch| state.apply_batch(batch))?;
        }
        Ok(state)
    }

    /// Appends the batches that have led to this state, all or none. A snapshot that is due is written in the background.
    pub(super) fn append(
        &mut self,
        batches: &[Batch],
        state: &FollowedState,
        now: Millis,
    ) -> Result<()> {
        let is_due = self.log.is_snapshot_due(batches, &self.settings)
            && state.image.open_transaction().is_none()
            && self.snapshot_task.as_ref().is_none_or(JoinHandle::is_finished);
        self.log.append(batches, is_due)?;
        if is_due {
            let (log, state) = (Arc::clone(&self.log), state.clone());
            let settings = Arc::clone(&self.settings);
            self.snapshot_task = Some(spawn_blocking(move || {
                let result = log.write_snapshot(&state.image, state.zookeeper_state);
                let deletion = log.delete_old_history(&settings, now);
                if let Err(error) = result.and(deletion) {
                    tracing::warn!("cannot write a snapshot or delete old history: {error:#}");
                }
            }));
        }
        Ok(())
    }

    /// An empty file for a snapshot of the leader, with its path.
    pub(super) fn create_download(&self) -> Result<(File, PathBuf)> {
        let path = self.settings.metadata_log_dir.join(DOWNLOAD);
        let file =
            File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok((file, path))
    }

    /// Begins a new log after the snapshot that was downloaded. An earlier log is set aside, and the gap is noted.
    pub(super) async fn continue_after_download(&mut self, id: SnapshotId) -> Result<()> {
        if let Some(task) = self.snapshot_task.take() {
            task.await?;
        }
        let path = &self.settings.metadata_log_dir;
        let (folder, earlier_folder) = (path.join(LOG_DIRECTORY), path.join(BEFORE_GAP));
        let gap = HistoryGap { from: self.log.end_offset(), to: id.end_offset };
        if gap.from > 0 {
            write_marker(path, self.cluster_id.as_deref(), Some(gap))?;
            // A repetition after an error finds the log set aside already.
            if folder.join(format!("{:020}.log", self.log.first_offset())).exists() {
                fs::remove_dir_all(&earlier_folder).ok(); // there may be none; other errors stop the rename
                rename_file(&folder, &earlier_folder)?;
            }
            self.gap = Some(gap);
            tracing::warn!(
                "the history has a gap from offset {} to {}: the controllers have deleted these records. `yakt tail {}` \
                 shows the last changes before it",
                gap.from,
                gap.to,
                earlier_folder.display()
            );
        }
        self.log = Arc::new(ObservedLog::after_snapshot(&folder, &path.join(DOWNLOAD), id)?);
        Ok(())
    }
}

fn write_marker(directory: &Path, cluster_id: Option<&str>, gap: Option<HistoryGap>) -> Result<()> {
    let mut text = "# The history of yakt observe. No controller can start from it.\n".to_owned();
    text.extend(cluster_id.map(|id| format!("cluster.id={id}\n")));
    text.extend(gap.map(|gap| format!("gap.from={}\ngap.to={}\n", gap.from, gap.to)));
    write_durably(&directory.join(OBSERVER_MARKER), text.as_bytes())
}
