//! Snapshots of the image, for restarts, for nodes that are far behind, and for brokers.
//!
//! Each is a pair of files. Other modules know only the checkpoint:
//!
//! * `<end offset>-<epoch>.checkpoint`: the image as records, in Kafka's own format, the same bytes
//!   on every node. Brokers download it.
//! * `<index>.yakt`: the state that the checkpoint cannot hold, and its length and checksum.
//!
//! At least [`KEPT_MIN`] are kept, so that a broker that is slightly behind needs no download. Some older ones are
//! kept to rebuild earlier states (`snapshot/retention.rs`).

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
use super::log::group_commit::StoreOperation;
use super::log::offset_index::OffsetIndex;
use super::log::raft_log_storage::RaftLog;
use super::openraft_types::{LogId, SnapshotMeta, TypeConfig};
use super::publisher::Publisher;
use crate::image::Image;
use crate::locks::lock;
use crate::settings::Settings;
use crate::time_and_random::{Clock, Ticks};
use file_pair::SnapshotFilePair;
pub(crate) use raft_state_file::RaftStateFile;
use retention::KeptSnapshots;
pub(crate) use retention::KeptStates;
use startup_check::{FoundSnapshots, clean_up_files, inspect};
pub(crate) use transfer::{IncomingSnapshot, RaftSnapshot, SnapshotFiles};

/// Minimum number of snapshots that are kept.
const KEPT_MIN: usize = 2;

/// The snapshots of a node. Clones share one state.
#[derive(Clone)]
pub(crate) struct SnapshotStore(Arc<SnapshotStoreInner>);

struct SnapshotStoreInner {
    directory: PathBuf,
    clock: Arc<dyn Clock>,
    kept: Arc<Mutex<KeptSnapshots>>,
    /// The snapshots that were found at start.
    found: FoundSnapshots,
    log: Mutex<Option<RaftLog>>,
    publisher: Mutex<Option<Publisher>>,
    history_floor: AtomicU64,
    /// Held while the history floor is raised, since log retention and an installation may do so at the same
    /// time.
    raising: tokio::sync::Mutex<()>,
    /// Size of the batches that were applied since the last snapshot.
    new_bytes: AtomicU64,
    /// When the last snapshot was begun.
    begun: Mutex<Ticks>,
    fault: FaultHandler,
}

impl SnapshotStore {
    /// Finds the complete snapshots in the metadata directory. Blocks.
    pub(crate) fn open(
        directory: &Path,
        clock: Arc<dyn Clock>,
        fault: FaultHandler,
    ) -> Result<Self> {
        fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        let found = inspect(directory)?;
        for sentence in &found.damaged {
            tracing::error!("{sentence}");
        }
        let opened = found.sound.iter().map(|kept| SnapshotFilePair::open(directory, kept.clone()));
        let kept = opened.collect::<Result<Vec<_>>>()?;
        Ok(Self(Arc::new(SnapshotStoreInner {
            directory: directory.to_owned(),
            begun: Mutex::new(clock.ticks()),
            clock,
            kept: Arc::new(Mutex::new(KeptSnapshots { bases: Vec::new(), newest: kept })),
            found,
            log: Mutex::default(),
            publisher: Mutex::default(),
            history_floor: AtomicU64::new(0),
            raising: tokio::sync::Mutex::default(),
            new_bytes: AtomicU64::new(0),
            fault,
        })))
    }

    /// Connects the log, which begins at or before the newest snapshot, and the publisher of the snapshots
    /// for brokers.
    pub(crate) fn attach(
        &self,
        log: RaftLog,
        history_floor: u64,
        publisher: Publisher,
    ) -> Result<()> {
        clean_up_files(&self.0.directory, &self.0.found)?;
        *lock(&self.0.log) = Some(log);
        *lock(&self.0.publisher) = Some(publisher);
        self.0.history_floor.store(history_floor, Ordering::Release);
        let older = self.remove_unreachable(history_floor);
        self.show();
        self.remove(&older);
        Ok(())
    }

    /// Sets the history floor for a store that is only read.
    pub(crate) fn begin_history(&self, floor: u64) {
        self.0.history_floor.store(floor, Ordering::Release);
    }

    /// The oldest snapshot that the log continues; `None` if the log begins at offset 0. Blocks.
    pub(crate) fn first_state(&self) -> Result<Option<Image>> {
        let kept: Vec<_> = lock(&self.0.kept).iter().cloned().collect();
        let is_reached = |pair: &&SnapshotFilePair| self.history_floor() <= pair.next();
        let Some(oldest) = kept.iter().find(is_reached).or_else(|| kept.last()) else {
            return Ok(None);
        };
        let files = SnapshotFiles::open(&self.0.directory, &oldest.kept)?;
        Ok(Some(file_pair::load(&files, &files.read_raft_state()?)?.image))
    }

    /// Removes snapshots that the log does not reach back to, except the newest one: this node stopped when
    /// it had just installed that one, and never had the entries before it.
    fn remove_unreachable(&self, history_floor: u64) -> Vec<SnapshotFilePair> {
        let KeptSnapshots { bases, newest } = &mut *lock(&self.0.kept);
        let older = newest.len().saturating_sub(1);
        let reached = |pair: &&SnapshotFilePair| pair.next() < history_floor;
        let cut_off = newest.iter().take(older).take_while(reached).count();
        let cut_off = newest.drain(..cut_off).collect();
        bases.extend(newest.drain(..newest.len().saturating_sub(KEPT_MIN)));
        cut_off
    }

    /// The last entry up to which history can be deleted so that the rest still begins at a snapshot; `None`
    /// if no snapshot is old enough.
    pub(crate) fn floor_at_base(&self, wanted: u64, index: &OffsetIndex) -> Option<u64> {
        let kept = lock(&self.0.kept);
        let base = kept.iter().rfind(|pair| pair.next() <= wanted)?;
        Some(index.floor_at(base.next(), base.kept.id.end_offset))
    }

    /// Deletes base snapshots that are no longer needed since the history floor was raised. Blocks.
    pub(crate) fn delete_old_bases(&self) {
        let gone = lock(&self.0.kept).below(self.history_floor());
        self.remove(&gone);
    }

    /// Disk space of the snapshots that are kept for the past alone.
    pub(crate) fn base_bytes(&self) -> u64 {
        lock(&self.0.kept).bases.iter().map(SnapshotFilePair::bytes).sum()
    }

    /// The kept states, for requests about the past.
    pub(crate) fn states(&self) -> KeptStates {
        KeptStates { directory: self.0.directory.clone(), kept: Arc::clone(&self.0.kept) }
    }

    /// The last entry in the newest snapshot.
    pub(crate) fn last(&self) -> Option<LogId> {
        lock(&self.0.kept).newest.last().and_then(|pair| pair.kept.last)
    }

    /// A message for each snapshot that was damaged when the node started.
    pub(crate) fn damaged(&self) -> &[String] {
        &self.0.found.damaged
    }

    /// Index of the last entry in the oldest snapshot for raft and brokers.
    pub(crate) fn oldest(&self) -> Option<u64> {
        lock(&self.0.kept).newest.first().map(|pair| pair.kept.index())
    }

    /// First index of the history.
    pub(crate) fn history_floor(&self) -> u64 {
        self.0.history_floor.load(Ordering::Acquire)
    }

    /// Publishes the snapshots for brokers. The list is read under the publisher's lock, so that of two
    /// concurrent calls the later one publishes the newer list.
    fn show(&self) {
        if let Some(publisher) = &*lock(&self.0.publisher) {
            let kept = lock(&self.0.kept);
            let files = kept.newest.iter().map(|pair| Arc::clone(&pair.checkpoint)).collect();
            drop(kept);
            publisher.edit(|published| published.snapshots = Arc::new(files));
        }
    }

    /// Adds the size of applied batches.
    pub(crate) fn applied(&self, bytes: u64) {
        self.0.new_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Whether the next snapshot is due: after the configured number of bytes, or the size of the last
    /// snapshot if that is larger, or after the configured time if anything was applied.
    pub(crate) fn is_due(&self, settings: &Settings) -> bool {
        let new_bytes = self.0.new_bytes.load(Ordering::Relaxed);
        let last_bytes =
            lock(&self.0.kept).newest.last().map_or(0, |pair| pair.kept.checkpoint.bytes);
        let enough = settings.metadata_log_max_record_bytes_between_snapshots.max(last_bytes);
        let interval_ms = settings.metadata_log_max_snapshot_interval_ms;
        let waited_ms = self.0.clock.ticks().ms_since(*lock(&self.0.begun));
        new_bytes > 0 && (new_bytes >= enough || (interval_ms > 0 && waited_ms >= interval_ms))
    }

    /// Whether a broker waits for a newer snapshot than there is.
    pub(crate) fn is_awaited(&self) -> bool {
        let published = lock(&self.0.publisher).as_ref().map(Publisher::current);
        published.is_some_and(|it| {
            it.awaited_snapshots.is_any_beyond(it.latest_snapshot().map_or(0, |id| id.end_offset))
        })
    }

    /// A builder that writes this state for openraft.
    pub(crate) fn builder(&self, state: AppliedState) -> SnapshotBuilder {
        self.0.new_bytes.store(0, Ordering::Relaxed);
        *lock(&self.0.begun) = self.0.clock.ticks();
        SnapshotBuilder { snapshots: self.clone(), state }
    }

    /// Opens the newest snapshot. Files are deleted only after the list is updated, so they exist as long as
    /// the lock is held.
    pub(crate) fn current(&self) -> Result<Option<RaftSnapshot>> {
        let kept = lock(&self.0.kept);
        let open = |newest: &SnapshotFilePair| {
            let snapshot = SnapshotFiles::open(&self.0.directory, &newest.kept)?;
            Ok(Snapshot { meta: newest.kept.meta(), snapshot })
        };
        kept.newest.last().map(open).transpose()
    }

    /// Loads the state from a snapshot: the newest one at start, or a received one.
    pub(crate) async fn install(
        &self,
        meta: &SnapshotMeta,
        files: SnapshotFiles,
    ) -> Result<AppliedState> {
        let last = meta.last_log_id;
        let newest = lock(&self.0.kept).newest.last().map(|pair| pair.kept.last);
        let is_kept = newest == Some(last);
        if !is_kept {
            self.raise_history_floor(last.map_or(0, |last| last.index + 1)).await?;
        }
        let snapshots = self.clone();
        let work = tokio::task::spawn_blocking(move || snapshots.load(last, &files, is_kept));
        work.await.context("the task that installs a snapshot panicked")?
    }

    /// Raises the history floor durably, before anything of the snapshot is durable: an uncommitted tail
    /// below it must never count as history. The floor never falls.
    pub(crate) async fn raise_history_floor(&self, floor: u64) -> Result<()> {
        let _raising = self.0.raising.lock().await;
        if floor <= self.history_floor() {
            return Ok(());
        }
        let log = lock(&self.0.log).clone();
        if let Some(log) = log {
            log.writer().durable(|done| StoreOperation::HistoryFloor { floor, done }).await?;
        }
        self.0.history_floor.store(floor, Ordering::Release);
        Ok(())
    }

    /// Waits until all applied entries are durable. Raft applies entries before they are synced, and a
    /// snapshot that survives a crash without its entries would leave a gap in the history.
    async fn log_is_durable(&self) -> io::Result<()> {
        let log = lock(&self.0.log).clone();
        match log {
            Some(log) => log.writer().durable(|done| StoreOperation::Sync { done }).await,
            None => Ok(()),
        }
    }

    fn load(
        &self,
        last: Option<LogId>,
        files: &SnapshotFiles,
        is_kept: bool,
    ) -> Result<AppliedState> {
        let side = files.read_raft_state()?;
        ensure!(
            side.kept.last == last,
            "the Raft state file belongs to {:?}, not to {last:?}",
            side.kept.last
        );
        let mut state = file_pair::load(files, &side)?;
        if !is_kept {
            // This node lacks the entries between the older snapshots and this one.
            let known: Vec<_> = lock(&self.0.kept).iter().cloned().collect();
            let new = SnapshotFilePair::take_over(&self.0.directory, files, side, &known)?;
            let new = KeptSnapshots { bases: Vec::new(), newest: vec![new] };
            let older = std::mem::replace(&mut *lock(&self.0.kept), new);
            let older: Vec<_> = older.iter().cloned().collect();
            self.show();
            self.remove(&older);
        }
        state.index.forget_below(self.history_floor());
        Ok(state)
    }

    /// Writes a snapshot of this state, unless there is a newer one by then. Blocks.
    fn build(&self, state: &AppliedState) -> Result<()> {
        let known: Vec<_> = lock(&self.0.kept).iter().cloned().collect();
        if known.iter().any(|pair| pair.kept.last == state.last) {
            return Ok(());
        }
        let older = self
            .add_and_trim(SnapshotFilePair::write(&self.0.directory, state, &known)?, &state.index);
        self.show();
        self.remove(&older);
        Ok(())
    }

    /// Adds a snapshot that this node wrote, unless a leader sent a newer one meanwhile. Returns the
    /// snapshots that are no longer needed, except those that a broker is downloading.
    fn add_and_trim(&self, new: SnapshotFilePair, index: &OffsetIndex) -> Vec<SnapshotFilePair> {
        let now = self.0.clock.ticks();
        let kept = &mut *lock(&self.0.kept);
        let newest = &mut kept.newest;
        if newest.last().is_some_and(|last| last.kept.index() > new.kept.index()) {
            return vec![new];
        }
        newest.push(new);
        let surplus = newest.len().saturating_sub(KEPT_MIN);
        let free = |pair: &&SnapshotFilePair| !pair.checkpoint.is_being_downloaded(now);
        let count = newest.iter().take(surplus).take_while(free).count();
        kept.bases.extend(newest.drain(..count));
        kept.thin(index)
    }

    /// Deletes snapshots that are neither kept nor published.
    fn remove(&self, older: &[SnapshotFilePair]) {
        let kept: Vec<_> = lock(&self.0.kept).iter().cloned().collect();
        older.iter().for_each(|pair| pair.delete(&self.0.directory, &kept));
    }
}

/// Writes a snapshot of this state into a directory that has none. Blocks.
pub(crate) fn write_first_snapshot(directory: &Path, state: &AppliedState) -> Result<()> {
    SnapshotFilePair::write(directory, state, &[]).map(drop)
}

/// Whether a file of this name belongs to a snapshot, complete or not.
pub(crate) fn is_snapshot_file(name: &str) -> bool {
    name.contains(raft_state_file::SIDE) || name.contains(".checkpoint")
}

/// The summary of the newest complete snapshot in this directory. Blocks.
pub(crate) fn newest_in(directory: &Path) -> Result<Option<SnapshotMeta>> {
    Ok(inspect(directory)?.sound.last().map(raft_state_file::SnapshotSummary::meta))
}

/// Writes one snapshot, outside of raft's tasks.
pub(crate) struct SnapshotBuilder {
    snapshots: SnapshotStore,
    state: AppliedState,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFiles;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        self.snapshots.log_is_durable().await?;
        let (snapshots, state) = (self.snapshots.clone(), self.state.clone());
        let build = move || {
            snapshots.build(&state)?;
            snapshots.current()?.context("none is kept")
        };
        let built = tokio::task::spawn_blocking(build).await;
        let built = built.context("the task that takes a snapshot panicked");
        built.and_then(|built| built).map_err(|error| {
            let fault = &self.snapshots.0.fault;
            fault.raise(format!("cannot take a snapshot: {error:#}"));
            fault.as_io()
        })
    }
}
