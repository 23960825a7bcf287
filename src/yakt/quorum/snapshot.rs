//! Snapshots of the image, for restarts, for nodes that are far behind, and for brokers.
//!
//! Each is a pair of files. Other modules know only the checkpoint:
//!
//! * `<end offset>-<epoch>.checkpoint`: the image as records, in Kafka's own format, the same bytes
//!   on every node. Brokers download it.
//! * `<index>.yakt`: the state that the checkpoint cannot hold, and its length and checksum.
//!
//! At least [`RETAINED_MIN`] are kept, so that a broker that is slightly behind needs no download. Some older ones are
//! kept to rebuild earlier states (`snapshot/retention.rs`).

mod damage;
mod startup_check;
mod file_pair;
mod transfer;
mod retention;
mod raft_state_file;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use openraft::storage::{RaftSnapshotBuilder, Snapshot};

use super::applied_state::AppliedState;
use super::fault_handler::FaultHandler;
use super::log::free_space::DiskReserve;
use super::log::group_commit::StoreOperation;
use super::log::offset_index::OffsetIndex;
use super::log::raft_log_storage::RaftLog;
use super::openraft_types::{LogId, SnapshotMeta, TypeConfig};
use super::publisher::Publisher;
use super::skip_stale_batches::StaleBatchFence;
use crate::system::environment::spawn_blocking;
use file_pair::SnapshotFilePair;
pub(crate) use raft_state_file::RaftStateFile;
use retention::RetainedSnapshots;
pub(crate) use retention::{RetainedSnapshot, RetainedStates};
use startup_check::{SnapshotScan, clean_up_files, scan_snapshots};
pub(crate) use transfer::{IncomingSnapshot, RaftSnapshot, SnapshotFiles};
use yakt_core::base::ids::Stamp;
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::{Clock, Ticks};
use yakt_core::image::Image;
use yakt_core::settings::Settings;

/// Minimum number of snapshots that are kept.
const RETAINED_MIN: usize = 2;

/// The snapshots of a node. Clones share one state.
#[derive(Clone)]
pub(crate) struct SnapshotStore(Arc<SnapshotStoreInner>);

struct SnapshotStoreInner {
    directory: PathBuf,
    clock: Arc<dyn Clock>,
    retained_snapshots: Arc<Mutex<RetainedSnapshots>>,
    /// The snapshots that were found at start.
    startup_scan: SnapshotScan,
    log: Mutex<Option<RaftLog>>,
    publisher: Mutex<Option<Publisher>>,
    history_floor: AtomicU64,
    /// Held while the history floor is chosen and raised, and while snapshots are deleted. Log
    /// retention, an installation and a new snapshot may run at the same time.
    floor_lock: tokio::sync::Mutex<()>,
    /// Held while a snapshot is written or installed, and taken before `floor_lock`. A new snapshot may reuse a
    /// checkpoint that an installation would delete.
    write_lock: tokio::sync::Mutex<()>,
    /// Size of the batches that were applied since the last snapshot.
    bytes_since_snapshot: AtomicU64,
    /// When the last snapshot was begun.
    last_started_at: Mutex<Ticks>,
    /// What was wrong with the last damaged snapshot that was removed, until that is reported.
    removed_damage: Mutex<Option<String>>,
    fault_handler: FaultHandler,
}

impl SnapshotStore {
    /// Finds the complete snapshots in the metadata directory. Blocks.
    pub(crate) fn open(
        directory: &Path,
        clock: Arc<dyn Clock>,
        fault_handler: FaultHandler,
    ) -> Result<Self> {
        fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        let startup_scan = scan_snapshots(directory)?;
        for message in &startup_scan.damage_messages {
            tracing::error!("{message}");
        }
        let pairs = startup_scan
            .valid_snapshots
            .iter()
            .map(|summary| SnapshotFilePair::open(directory, summary.clone()));
        let retained_snapshots = pairs.collect::<Result<Vec<_>>>()?;
        Ok(Self(Arc::new(SnapshotStoreInner {
            directory: directory.to_owned(),
            last_started_at: Mutex::new(clock.ticks()),
            clock,
            retained_snapshots: Arc::new(Mutex::new(RetainedSnapshots {
                history_snapshots: Vec::new(),
                newest_snapshots: retained_snapshots,
            })),
            removed_damage: Mutex::new(startup_scan.damage_messages.first().cloned()),
            startup_scan,
            log: Mutex::default(),
            publisher: Mutex::default(),
            history_floor: AtomicU64::new(0),
            floor_lock: tokio::sync::Mutex::default(),
            write_lock: tokio::sync::Mutex::default(),
            bytes_since_snapshot: AtomicU64::new(0),
            fault_handler,
        })))
    }

    /// Connects the log, which begins at or before the newest snapshot, and the publisher of the snapshots
    /// for brokers.
    pub(crate) fn attach_log(
        &self,
        log: RaftLog,
        history_floor: u64,
        publisher: Publisher,
    ) -> Result<()> {
        clean_up_files(&self.0.directory, &self.0.startup_scan)?;
        *lock(&self.0.log) = Some(log);
        *lock(&self.0.publisher) = Some(publisher);
        self.0.history_floor.store(history_floor, Ordering::Release);
        let obsolete = self.remove_unreachable_snapshots(history_floor);
        self.publish_snapshots();
        self.delete_snapshots(&obsolete);
        Ok(())
    }

    /// Sets the history floor for a store that is only read.
    pub(crate) fn set_history_floor(&self, floor: u64) {
        self.0.history_floor.store(floor, Ordering::Release);
    }

    /// The oldest snapshot that the log continues; `None` if the log begins at offset 0. Blocks.
    pub(crate) fn oldest_image(&self) -> Result<Option<Image>> {
        let retained_snapshots: Vec<_> = lock(&self.0.retained_snapshots).iter().cloned().collect();
        let is_reachable = |pair: &&SnapshotFilePair| self.history_floor() <= pair.next_index();
        let Some(oldest_snapshot) =
            retained_snapshots.iter().find(is_reachable).or_else(|| retained_snapshots.last())
        else {
            return Ok(None);
        };
        let files = SnapshotFiles::open(&self.0.directory, &oldest_snapshot.summary)?;
        Ok(Some(file_pair::load_state(&files, &files.read_raft_state()?)?.image))
    }

    /// Forgets the newest snapshot of a store that is only read, and returns its path. `None` if the log continues no
    /// older snapshot, and does not begin at its first entry.
    pub(crate) fn skip_newest(&self) -> Option<PathBuf> {
        let newest_snapshots = &mut lock(&self.0.retained_snapshots).newest_snapshots;
        let (_, older_snapshots) = newest_snapshots.split_last()?;
        if older_snapshots.last().map_or(0, SnapshotFilePair::next_index) < self.history_floor() {
            return None;
        }
        newest_snapshots.pop().map(|pair| pair.checkpoint.path().to_owned())
    }

    /// The fence, the index of the history, and the end of the newest snapshot. Loads no image. Blocks.
    pub(crate) fn newest_log_position(&self) -> Result<(StaleBatchFence, OffsetIndex, Stamp)> {
        let Some(newest_snapshot) = self.open_newest()? else { return Ok(Default::default()) };
        let mut raft_state = newest_snapshot.snapshot.read_raft_state()?;
        raft_state.offset_index.remove_below_index(self.history_floor());
        let end = Stamp { offset: raft_state.summary.id.end_offset, time: raft_state.summary.time };
        Ok((raft_state.fence, raft_state.offset_index, end))
    }

    /// Removes snapshots that the log does not reach back to, except the newest one: this node stopped when
    /// it had just installed that one, and never had the entries before it.
    fn remove_unreachable_snapshots(&self, history_floor: u64) -> Vec<SnapshotFilePair> {
        let RetainedSnapshots { history_snapshots: bases, newest_snapshots } =
            &mut *lock(&self.0.retained_snapshots);
        let older_count = newest_snapshots.len().saturating_sub(1);
        let is_unreachable = |pair: &&SnapshotFilePair| pair.next_index() < history_floor;
        let unreachable_count =
            newest_snapshots.iter().take(older_count).take_while(is_unreachable).count();
        let unreachable_snapshots = newest_snapshots.drain(..unreachable_count).collect();
        bases.extend(newest_snapshots.drain(..newest_snapshots.len().saturating_sub(RETAINED_MIN)));
        unreachable_snapshots
    }

    /// The last entry up to which history can be deleted so that the rest still begins at a snapshot; `None`
    /// if no snapshot is old enough.
    pub(crate) fn floor_at_base(&self, floor_max: u64, index: &OffsetIndex) -> Option<u64> {
        let retained_snapshots = lock(&self.0.retained_snapshots);
        let base = retained_snapshots.iter().rfind(|pair| pair.next_index() <= floor_max)?;
        Some(index.floor_for_reader(base.next_index(), base.summary.id.end_offset))
    }

    /// Deletes base snapshots that are no longer needed since the history floor was raised.
    pub(crate) async fn delete_old_bases(&self) -> Result<()> {
        let _guard = self.0.floor_lock.lock().await;
        let obsolete = lock(&self.0.retained_snapshots).remove_bases_below(self.history_floor());
        if obsolete.is_empty() {
            return Ok(());
        }
        let snapshots = self.clone();
        let deletion = spawn_blocking(move || snapshots.delete_snapshots(&obsolete));
        deletion.await.context("the task that deletes snapshots panicked")
    }

    /// Disk space of the snapshots that are kept for the past alone.
    pub(crate) fn base_snapshot_bytes(&self) -> u64 {
        lock(&self.0.retained_snapshots)
            .history_snapshots
            .iter()
            .map(SnapshotFilePair::size_bytes)
            .sum()
    }

    /// The kept states, for requests about the past.
    pub(crate) fn retained_states(&self) -> RetainedStates {
        RetainedStates {
            directory: self.0.directory.clone(),
            retained_snapshots: Arc::clone(&self.0.retained_snapshots),
        }
    }

    /// The last entry in the newest snapshot.
    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        lock(&self.0.retained_snapshots)
            .newest_snapshots
            .last()
            .and_then(|pair| pair.summary.last_id)
    }

    /// A message for each snapshot that was damaged when the node started.
    pub(crate) fn damage_messages(&self) -> &[String] {
        &self.0.startup_scan.damage_messages
    }

    /// Index of the last entry in the oldest snapshot for raft and brokers.
    pub(crate) fn oldest_snapshot_index(&self) -> Option<u64> {
        lock(&self.0.retained_snapshots)
            .newest_snapshots
            .first()
            .map(|pair| pair.summary.last_index())
    }

    /// First index of the history.
    pub(crate) fn history_floor(&self) -> u64 {
        self.0.history_floor.load(Ordering::Acquire)
    }

    /// Publishes the snapshots for brokers. The list is read under the publisher's lock, so that of two
    /// concurrent calls the later one publishes the newer list.
    fn publish_snapshots(&self) {
        if let Some(publisher) = &*lock(&self.0.publisher) {
            let retained_snapshots = lock(&self.0.retained_snapshots);
            let files = retained_snapshots
                .newest_snapshots
                .iter()
                .map(|pair| Arc::clone(&pair.checkpoint))
                .collect();
            drop(retained_snapshots);
            publisher.edit_state(|published_state| published_state.snapshots = Arc::new(files));
        }
    }

    /// Adds the size of applied batches.
    pub(crate) fn add_applied_bytes(&self, bytes: u64) {
        self.0.bytes_since_snapshot.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Whether the next snapshot is due: after the configured number of bytes, or the size of the last
    /// snapshot if that is larger, or after the configured time if anything was applied.
    pub(crate) fn is_snapshot_due(&self, settings: &Settings) -> bool {
        let new_bytes = self.0.bytes_since_snapshot.load(Ordering::Relaxed);
        let last_bytes = lock(&self.0.retained_snapshots)
            .newest_snapshots
            .last()
            .map_or(0, |pair| pair.summary.checkpoint_checksum.bytes);
        let threshold_bytes =
            settings.metadata_log_max_record_bytes_between_snapshots.max(last_bytes);
        let interval_ms = settings.metadata_log_max_snapshot_interval_ms;
        let waited_ms = self.0.clock.ticks().ms_since(*lock(&self.0.last_started_at));
        new_bytes > 0
            && (new_bytes >= threshold_bytes || (interval_ms > 0 && waited_ms >= interval_ms))
    }

    /// Whether a broker waits for a newer snapshot than there is.
    pub(crate) fn is_snapshot_awaited(&self) -> bool {
        let published_state = lock(&self.0.publisher).as_ref().map(Publisher::current_state);
        published_state.is_some_and(|state| {
            state
                .awaited_snapshots
                .is_any_beyond(state.latest_snapshot().map_or(0, |id| id.end_offset))
        })
    }

    /// A builder that writes this state for openraft.
    pub(crate) fn snapshot_builder(&self, state: AppliedState) -> SnapshotBuilder {
        self.0.bytes_since_snapshot.store(0, Ordering::Relaxed);
        *lock(&self.0.last_started_at) = self.0.clock.ticks();
        SnapshotBuilder { snapshots: self.clone(), state }
    }

    /// Opens the newest snapshot. Files are deleted only after the list is updated, so they exist as long as
    /// the lock is held.
    pub(crate) fn open_newest(&self) -> Result<Option<RaftSnapshot>> {
        let retained_snapshots = lock(&self.0.retained_snapshots);
        let open_snapshot = |newest_pair: &SnapshotFilePair| {
            let checkpoint = Some(Arc::clone(&newest_pair.checkpoint));
            let snapshot =
                SnapshotFiles::open_with(&self.0.directory, &newest_pair.summary, checkpoint)?;
            Ok(Snapshot { meta: newest_pair.summary.snapshot_meta(), snapshot })
        };
        retained_snapshots.newest_snapshots.last().map(open_snapshot).transpose()
    }

    /// Loads the state from a snapshot: the newest one at start, or a received one.
    pub(crate) async fn install_snapshot(
        &self,
        meta: &SnapshotMeta,
        files: SnapshotFiles,
    ) -> Result<AppliedState> {
        let _write_guard = self.0.write_lock.lock().await;
        let last_id = meta.last_log_id;
        let newest_id = lock(&self.0.retained_snapshots)
            .newest_snapshots
            .last()
            .map(|pair| pair.summary.last_id);
        let is_local = newest_id == Some(last_id);
        if !is_local {
            self.raise_history_floor(last_id.map_or(0, |last_id| last_id.index + 1)).await?;
        }
        let _floor_guard = self.0.floor_lock.lock().await;
        let snapshots = self.clone();
        let work = spawn_blocking(move || snapshots.load_snapshot(last_id, &files, is_local));
        work.await.context("the task that installs a snapshot panicked")?
    }

    /// Raises the history floor durably, before anything of the snapshot is durable: an uncommitted tail
    /// below it must never count as history. The floor never falls.
    pub(crate) async fn raise_history_floor(&self, floor: u64) -> Result<()> {
        self.choose_history_floor(|| Some(floor)).await.map(drop)
    }

    /// Raises the history floor to the result of `choose_floor`, and returns it if it rose. A snapshot that
    /// `choose_floor` finds at that floor is kept.
    pub(crate) async fn choose_history_floor(
        &self,
        choose_floor: impl FnOnce() -> Option<u64>,
    ) -> Result<Option<u64>> {
        let _guard = self.0.floor_lock.lock().await;
        let Some(floor) = choose_floor().filter(|floor| *floor > self.history_floor()) else {
            return Ok(None);
        };
        self.write_history_floor(floor).await?;
        Ok(Some(floor))
    }

    /// Writes the history floor once more, for a write to the store that changes nothing.
    pub(crate) async fn rewrite_history_floor(&self) -> Result<()> {
        let _guard = self.0.floor_lock.lock().await;
        self.write_history_floor(self.history_floor()).await
    }

    async fn write_history_floor(&self, floor: u64) -> Result<()> {
        let log = lock(&self.0.log).clone();
        if let Some(log) = log {
            log.writer()
                .send_and_sync(|done_sender| StoreOperation::HistoryFloor {
                    floor_index: floor,
                    done_sender,
                })
                .await?;
        }
        self.0.history_floor.store(floor, Ordering::Release);
        Ok(())
    }

    /// Waits until all applied entries are durable. Raft applies entries before they are synced, and a
    /// snapshot that survives a crash without its entries would leave a gap in the history.
    async fn sync_log(&self) -> io::Result<()> {
        let log = lock(&self.0.log).clone();
        match log {
            Some(log) => {
                log.writer().send_and_sync(|done_sender| StoreOperation::Sync { done_sender }).await
            }
            None => Ok(()),
        }
    }

    fn load_snapshot(
        &self,
        last_id: Option<LogId>,
        files: &SnapshotFiles,
        is_local: bool,
    ) -> Result<AppliedState> {
        let raft_state = files.read_raft_state()?;
        ensure!(
            raft_state.summary.last_id == last_id,
            "the Raft state file belongs to {:?}, not to {last_id:?}",
            raft_state.summary.last_id
        );
        let mut state = file_pair::load_state(files, &raft_state)?;
        if !is_local {
            // This node lacks the entries between the older snapshots and this one.
            let existing_snapshots = self.intact_snapshots();
            let new_snapshot = SnapshotFilePair::from_received(
                &self.0.directory,
                files,
                raft_state,
                &existing_snapshots,
            )?;
            let new_snapshots = RetainedSnapshots {
                history_snapshots: Vec::new(),
                newest_snapshots: vec![new_snapshot],
            };
            let obsolete = std::mem::replace(&mut *lock(&self.0.retained_snapshots), new_snapshots);
            let obsolete: Vec<_> = obsolete.iter().cloned().collect();
            self.publish_snapshots();
            self.delete_snapshots(&obsolete);
        }
        state.offset_index.remove_below_index(self.history_floor());
        Ok(state)
    }

    /// Writes a snapshot of this state, unless there is a newer one by then, and deletes damaged ones. Returns the newest.
    async fn build_snapshot(self, state: AppliedState) -> Result<RaftSnapshot> {
        const PANICKED: &str = "the task that takes a snapshot panicked";
        let _write_guard = self.0.write_lock.lock().await;
        let snapshots = self.clone();
        let write = move || anyhow::Ok((snapshots.write_snapshot(&state)?, state));
        let (new_snapshot, state) = spawn_blocking(write).await.context(PANICKED)??;
        let _guard = self.0.floor_lock.lock().await;
        let snapshots = self.clone();
        let keep = move || {
            if let Some(new_snapshot) = new_snapshot {
                snapshots.keep_snapshot(new_snapshot, &state.offset_index);
            }
            snapshots.open_newest()?.context("none is kept")
        };
        spawn_blocking(keep).await.context(PANICKED)?
    }

    /// Writes the files of a snapshot, unless this state has one. Blocks.
    fn write_snapshot(&self, state: &AppliedState) -> Result<Option<SnapshotFilePair>> {
        let existing_snapshots = self.intact_snapshots();
        if existing_snapshots.iter().any(|pair| pair.summary.last_id == state.last_applied_id) {
            self.delete_damaged_snapshots();
            return Ok(None);
        }
        if self.has_damaged_snapshot() {
            // The state in memory may be the only intact copy, and a failed write would end the process.
            DiskReserve::of(&self.0.directory).release_if_full()?;
        }
        SnapshotFilePair::write(&self.0.directory, state, &existing_snapshots).map(Some)
    }

    /// Publishes a snapshot that this node wrote, and deletes those that it replaces. The caller holds `floor_lock`. Blocks.
    fn keep_snapshot(&self, new_snapshot: SnapshotFilePair, index: &OffsetIndex) {
        let obsolete = if self.would_mix_downloads(&new_snapshot) {
            // It is written again until those downloads have failed.
            vec![new_snapshot]
        } else {
            self.add_and_trim(new_snapshot, index)
        };
        self.publish_snapshots();
        self.delete_snapshots(&obsolete);
    }

    /// Adds a snapshot that this node wrote, unless a leader sent a newer one meanwhile. Returns the
    /// snapshots that are no longer needed, except those that a broker is downloading. Blocks.
    fn add_and_trim(
        &self,
        new_snapshot: SnapshotFilePair,
        index: &OffsetIndex,
    ) -> Vec<SnapshotFilePair> {
        let now = self.0.clock.ticks();
        let retained_snapshots = &mut *lock(&self.0.retained_snapshots);
        if retained_snapshots.newest_snapshots.last().is_some_and(|last_pair| {
            last_pair.summary.last_index() > new_snapshot.summary.last_index()
        }) {
            return vec![new_snapshot];
        }
        retained_snapshots.newest_snapshots.push(new_snapshot);
        let mut obsolete = self.remove_damaged_snapshots(retained_snapshots);
        let newest_snapshots = &mut retained_snapshots.newest_snapshots;
        let surplus = newest_snapshots.len().saturating_sub(RETAINED_MIN);
        let is_unused = |pair: &&SnapshotFilePair| !pair.checkpoint.is_being_downloaded(now);
        let count = newest_snapshots.iter().take(surplus).take_while(is_unused).count();
        retained_snapshots.history_snapshots.extend(newest_snapshots.drain(..count));
        obsolete.extend(retained_snapshots.remove_unneeded_bases(index, self.history_floor()));
        obsolete
    }

    /// Deletes snapshots that are neither kept nor published.
    fn delete_snapshots(&self, obsolete: &[SnapshotFilePair]) {
        let retained_snapshots: Vec<_> = lock(&self.0.retained_snapshots).iter().cloned().collect();
        if let Err(error) =
            file_pair::delete_pairs(&self.0.directory, obsolete, &retained_snapshots)
        {
            tracing::warn!(error = format!("{error:#}"), "could not delete an old snapshot");
        }
    }
}

/// Writes a snapshot of this state into a directory that has none. Blocks.
pub(crate) fn write_first_snapshot(directory: &Path, state: &AppliedState) -> Result<()> {
    SnapshotFilePair::write(directory, state, &[]).map(drop)
}

/// Whether a file of this name belongs to a snapshot, complete or not.
pub(crate) fn is_snapshot_file(name: &str) -> bool {
    name.contains(raft_state_file::RAFT_STATE_SUFFIX) || name.contains(".checkpoint")
}

/// The summary of the newest complete snapshot in this directory. Blocks.
pub(crate) fn newest_snapshot_meta(directory: &Path) -> Result<Option<SnapshotMeta>> {
    Ok(scan_snapshots(directory)?
        .valid_snapshots
        .last()
        .map(raft_state_file::SnapshotSummary::snapshot_meta))
}

/// Writes one snapshot, outside of raft's tasks.
pub(crate) struct SnapshotBuilder {
    snapshots: SnapshotStore,
    state: AppliedState,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFiles;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        self.snapshots.sync_log().await?;
        let result = self.snapshots.clone().build_snapshot(self.state.clone()).await;
        result.map_err(|error| {
            let fault = &self.snapshots.0.fault_handler;
            fault.raise_fault(format!("cannot take a snapshot: {error:#}"));
            fault.to_io_error()
        })
    }
}
