//! Decides in the background when to take a snapshot and which log entries to delete.
//!
//! Raft's purge only moves a mark. The entries stay as history until `yakt.history.retention.*` allows their
//! deletion. Then fjall drops whole tables, without delaying writes. Entries that the oldest kept snapshot
//! needs always stay. History always begins at the end of a snapshot, so every later state can be rebuilt.
//!
//! When the disk runs short, history is deleted earlier (`disk_shortage.rs`). A follower or a broker that needs deleted
//! entries gets a snapshot.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use fjall::Keyspace;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;

use super::committed_log_reader::StoredLogHistory;
use super::disk_shortage::{self, DiskShortage};
use super::history_age::HistoryAge;
use super::state_machine::StateMachine;
use crate::quorum::log::free_space::DiskSpace;
use crate::quorum::log::offset_index::{INDEX_INTERVAL_BYTES, OffsetIndex};
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::log::table_deletion::drop_tables_below;
use crate::quorum::openraft_types::TypeConfig;
use crate::quorum::snapshot::SnapshotStore;
use crate::system::environment::spawn_blocking;
use yakt_core::base::time_and_random::{Clock, Ticks};
use yakt_core::settings::Settings;

/// How often both decisions are made.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often both decisions are made while a writer could use up the free space in the meantime.
const SHORT_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// No writer adds more than this to the disk in [`CHECK_INTERVAL`].
const WRITTEN_BYTES_MAX: u64 = 512 * 1024 * 1024;
/// A shortage of disk space is logged again if no history had to give way for this time.
const SHORTAGE_LOG_PAUSE_MS: i64 = 24 * 3_600_000;
/// A compaction for fewer entries, or fewer bytes, than this is not worth its cost.
const COMPACTION_ENTRIES_MIN: u64 = 1_000;
const COMPACTION_BYTES_MIN: u64 = 8 * 1024 * 1024;

/// Everything that the retention task needs.
pub(crate) struct LogRetention {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) history: StoredLogHistory,
    pub(crate) log: RaftLog,
    pub(crate) log_keyspace: Keyspace,
    pub(crate) meta_keyspace: Keyspace,
}

/// What the task remembers between its checks.
struct RetentionProgress {
    age: HistoryAge,
    /// The history floor when the store last returned all space that it could.
    reclaimed_floor: Option<u64>,
    /// When history last gave way to a shortage.
    shortened_at: Option<Ticks>,
}

impl LogRetention {
    /// Runs until the node stops.
    pub(crate) async fn run(self) {
        let mut progress = RetentionProgress {
            age: HistoryAge::new(self.settings.yakt_history_retention_ms),
            reclaimed_floor: None,
            shortened_at: None,
        };
        let mut space = self.disk_space().await;
        loop {
            tokio::time::sleep(self.check_interval(space)).await;
            let snapshots = self.snapshots.retained_states().snapshots();
            space = self.disk_space().await;
            let shortage = space.and_then(|space| DiskShortage::of(space, &snapshots));
            let is_snapshot_needed = shortage.as_ref().is_some_and(|shortage| {
                shortage.needs_snapshot(&self.history.offset_index(), self.history.end_offset())
            });
            if (is_snapshot_needed
                || self.snapshots.is_snapshot_due(&self.settings)
                || self.snapshots.is_snapshot_awaited())
                && self.raft.trigger().snapshot().await.is_err()
            {
                // Raft has stopped, and so does the node.
                return;
            }
            if let Err(error) = self.delete_old_entries(shortage.as_ref(), &mut progress).await {
                tracing::error!("cannot delete old log entries: {error:#}");
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
    }

    async fn disk_space(&self) -> Option<DiskSpace> {
        let directory = self.settings.metadata_log_dir.clone();
        spawn_blocking(move || DiskSpace::from_directory(&directory)).await.ok()?
    }

    fn check_interval(&self, space: Option<DiskSpace>) -> Duration {
        let is_near_shortage = space.is_some_and(|space| {
            let snapshots = self.snapshots.retained_states().snapshots();
            space.free_bytes < disk_shortage::headroom_bytes(space, &snapshots) + WRITTEN_BYTES_MAX
        });
        if is_near_shortage { SHORT_CHECK_INTERVAL } else { CHECK_INTERVAL }
    }

    async fn delete_old_entries(
        &self,
        shortage: Option<&DiskShortage<'_>>,
        progress: &mut RetentionProgress,
    ) -> Result<()> {
        let now = self.clock.ticks();
        let index = self.history.offset_index();
        let next_index =
            self.raft.metrics().borrow_watched().last_applied.map_or(0, |id| id.index + 1);
        let max_bytes = log_retention_bytes(
            self.settings.yakt_history_retention_bytes,
            self.snapshots.base_snapshot_bytes(),
        );
        let retention_floor = progress
            .age
            .first_retained_index(&index, next_index, now)
            .max(first_retained_by_size(&index, max_bytes));
        let shortage_floor = shortage.map_or(0, |shortage| shortage.history_floor(&index));
        let wanted_floor = retention_floor.max(shortage_floor);
        let new_floor = self.raise_floor(&index, wanted_floor, shortage.is_some()).await?;
        let Some(shortage) = shortage else {
            if let Some(floor) = new_floor {
                self.drop_entries(floor).await?;
                tracing::info!("deleted log entries before {floor} (retention)");
            }
            return Ok(());
        };
        if let Some(floor) = new_floor.filter(|floor| *floor > retention_floor) {
            let previous = progress.shortened_at.replace(now);
            if previous.is_none_or(|at| now.ms_since(at) >= SHORTAGE_LOG_PAUSE_MS) {
                tracing::warn!(
                    "history is deleted before its retention ends, because {} has only {} MiB of disk left: first \
                     the log entries before {floor}. Enlarge the disk, or lower yakt.history.retention.bytes",
                    self.settings.metadata_log_dir.display(),
                    shortage.free_bytes >> 20
                );
            }
        }
        // Entries below an earlier floor may be left, after a crash or the installation of a snapshot. An installation raises
        // the floor first, and a restart needs the entries until it has ended.
        let after_oldest_snapshot =
            self.snapshots.oldest_snapshot_index().map_or(0, |index| index + 1);
        let floor =
            self.snapshots.history_floor().min(after_oldest_snapshot).min(self.first_raft_index());
        if progress.reclaimed_floor != Some(floor) {
            // This makes raft's purge durable.
            self.snapshots.rewrite_history_floor().await?;
            self.drop_entries(floor).await?;
            // fjall deletes a full journal only when all that it holds is in tables.
            flush_keyspace(&self.log_keyspace).await?;
            progress.reclaimed_floor = Some(floor);
        }
        Ok(())
    }

    /// Raises the history floor towards `wanted_floor`, and returns it if it rose. `is_urgent`: even a small step is taken.
    async fn raise_floor(
        &self,
        index: &OffsetIndex,
        wanted_floor: u64,
        is_urgent: bool,
    ) -> Result<Option<u64>> {
        let Some(oldest_snapshot_index) = self.snapshots.oldest_snapshot_index() else {
            // Without a snapshot, a restart needs every entry.
            return Ok(None);
        };
        // The log before the only snapshot is the only other copy of its state.
        if self.snapshots.retained_states().snapshots().len() < 2 {
            return Ok(None);
        }
        let wanted_floor = wanted_floor.min(oldest_snapshot_index + 1);
        let choose_floor = |floor_max| {
            let floor = match self.snapshots.floor_at_base(floor_max, index) {
                Some(floor) => floor,
                None if index.starts_at_zero() => return None,
                // This directory was written by a release that kept no older snapshots.
                None => index.indexed_batch_at_index(floor_max)?.entry_index,
            };
            let old_floor = self.snapshots.history_floor();
            (floor > old_floor && (is_urgent || is_worth_compacting(index, old_floor, floor)))
                .then_some(floor)
        };
        let first_raft_index = self.first_raft_index();
        if first_raft_index < wanted_floor && choose_floor(wanted_floor).is_some() {
            // Raft keeps a number of entries, however large they are. The next check finds them purged. An error means that
            // raft has stopped, which another task reports.
            self.raft.trigger().purge_log(oldest_snapshot_index).await.ok();
        }
        let floor_max = wanted_floor.min(first_raft_index);
        self.snapshots.choose_history_floor(|| choose_floor(floor_max)).await
    }

    /// The first entry that raft may read.
    fn first_raft_index(&self) -> u64 {
        self.log.last_purged_id().map_or(0, |id| id.index + 1)
    }

    /// Deletes the entries below `floor` and the base snapshots that are left without them, and returns their space to the
    /// file system.
    async fn drop_entries(&self, floor: u64) -> Result<()> {
        self.history.remove_index_below(floor);
        let entries = self.log_keyspace.clone();
        self.snapshots.delete_old_bases().await?;
        spawn_blocking(move || drop_tables_below(&entries, floor)).await??;
        // fjall deletes the files of dropped tables at the first flush after a later write.
        self.snapshots.rewrite_history_floor().await?;
        flush_keyspace(&self.meta_keyspace).await
    }
}

/// Begins to move what this keyspace has in memory to a table.
async fn flush_keyspace(keyspace: &Keyspace) -> Result<()> {
    let keyspace = keyspace.clone();
    let result = spawn_blocking(move || keyspace.rotate_memtable()).await?;
    result.map(drop).context("the store cannot write a table")
}

/// Whether raising the floor from `old_floor` to `floor` is worth a compaction.
fn is_worth_compacting(index: &OffsetIndex, old_floor: u64, floor: u64) -> bool {
    let index_entries = index
        .indexed_batches()
        .take_while(|indexed_batch| indexed_batch.entry_index < floor)
        .count() as u64;
    floor >= old_floor + COMPACTION_ENTRIES_MIN
        || index_entries * INDEX_INTERVAL_BYTES >= COMPACTION_BYTES_MIN
}

/// How much of `yakt.history.retention.bytes` is left for log entries beside the old snapshots: at least half of it. -1:
/// unlimited.
fn log_retention_bytes(retention_bytes: i64, base_bytes: u64) -> i64 {
    let bases = i64::try_from(base_bytes).unwrap_or(i64::MAX);
    if retention_bytes < 0 { -1 } else { retention_bytes - bases.min(retention_bytes / 2) }
}

/// The first entry of the newest `max_bytes` of the log; -1: unlimited.
fn first_retained_by_size(index: &OffsetIndex, max_bytes: i64) -> u64 {
    // A negative limit keeps everything.
    let Ok(max_bytes) = u64::try_from(max_bytes) else { return 0 };
    let retained_count = usize::try_from(max_bytes / INDEX_INTERVAL_BYTES).unwrap_or(usize::MAX);
    let deleted_count = index.indexed_batches().count().saturating_sub(retained_count);
    let first_retained_batch = index.indexed_batches().nth(deleted_count);
    first_retained_batch.map_or(u64::MAX, |indexed_batch| indexed_batch.entry_index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::log::offset_index::IndexedBatch;

    /// Batches every ten entries and 100 ms, starting with entry 0 at time 0. Each has the size of `index_entries`
    /// index positions.
    fn sample_index(index_entries: u64) -> OffsetIndex {
        let mut index = OffsetIndex::default();
        for batch_number in 0..10 {
            let indexed_batch = IndexedBatch {
                offset: batch_number * 10,
                timestamp: batch_number * 100,
                entry_index: batch_number as u64 * 10,
            };
            index.push(indexed_batch, 1, (index_entries * INDEX_INTERVAL_BYTES) as usize);
        }
        index
    }

    #[test]
    fn size_retention_keeps_the_newest_entries() {
        let floor = |max_bytes| first_retained_by_size(&sample_index(1), max_bytes);
        assert_eq!(
            [-1, 3 * INDEX_INTERVAL_BYTES as i64, 0, i64::MAX].map(floor),
            [0, 70, u64::MAX, 0]
        );
    }

    #[test]
    fn old_snapshots_count_against_retention_bytes() {
        assert_eq!(
            [
                log_retention_bytes(-1, 10),
                log_retention_bytes(100, 0),
                log_retention_bytes(100, 30)
            ],
            [-1, 100, 70]
        );
        assert_eq!(
            [
                log_retention_bytes(100, 90),
                log_retention_bytes(0, 90),
                log_retention_bytes(1, u64::MAX)
            ],
            [50, 0, 1]
        );
    }

    #[test]
    fn large_batches_are_retained_by_size() {
        let index_entries = COMPACTION_BYTES_MIN / INDEX_INTERVAL_BYTES;
        let max_bytes = 3 * COMPACTION_BYTES_MIN as i64;
        assert_eq!(first_retained_by_size(&sample_index(index_entries), max_bytes), 70);
        // Small entries are deleted by the thousand, large ones one by one.
        assert!(
            is_worth_compacting(&sample_index(index_entries), 0, 20)
                && !is_worth_compacting(&sample_index(index_entries), 0, 0)
        );
        assert!(
            is_worth_compacting(&sample_index(1), 0, COMPACTION_ENTRIES_MIN)
                && !is_worth_compacting(&sample_index(1), 0, 90)
        );
    }
}
