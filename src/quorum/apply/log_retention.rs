//! Decides in the background when to take a snapshot and which log entries to delete.
//!
//! Raft's purge only moves a mark. The entries stay as history until `yakt.history.retention.*` allows their
//! deletion. Then fjall drops whole tables, without delaying writes. Entries that the oldest kept snapshot
//! needs always stay. History always begins at the end of a snapshot, so every later state can be rebuilt.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use fjall::{AbstractTree, Keyspace};
use openraft::Raft;

use super::committed_log_reader::StoredLogHistory;
use super::state_machine::StateMachine;
use crate::ids::Millis;
use crate::quorum::log::offset_index::{INDEX_INTERVAL_BYTES, OffsetIndex};
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::log::store_layout;
use crate::quorum::openraft_types::TypeConfig;
use crate::quorum::snapshot::SnapshotStore;
use crate::settings::Settings;
use crate::time_and_random::Clock;

/// How often both decisions are made.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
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
}

impl LogRetention {
    /// Runs until the node stops.
    pub(crate) async fn run(self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if (self.snapshots.is_snapshot_due(&self.settings)
                || self.snapshots.is_snapshot_awaited())
                && self.raft.trigger().snapshot().await.is_err()
            {
                return;
            }
            if let Err(error) = self.delete_old_entries().await {
                tracing::error!("cannot delete old log entries: {error:#}");
            }
        }
    }

    async fn delete_old_entries(&self) -> Result<()> {
        let Some(oldest_snapshot_index) = self.snapshots.oldest_snapshot_index() else {
            return Ok(());
        };
        let Some(purged_id) = self.log.last_purged_id() else {
            return Ok(());
        };
        let limit = (oldest_snapshot_index + 1).min(purged_id.index + 1);
        let retention = Retention {
            max_age_ms: self.settings.yakt_history_retention_ms,
            max_bytes: log_retention_bytes(
                self.settings.yakt_history_retention_bytes,
                self.snapshots.base_snapshot_bytes(),
            ),
        };
        let index = self.history.offset_index();
        let retention_floor = retention.history_floor(&index, self.clock.now(), limit);
        let choose_floor = || {
            let floor = match self.snapshots.floor_at_base(retention_floor, &index) {
                Some(floor) => floor,
                None if index.starts_at_zero() => return None,
                // This directory was written by a release that kept no older snapshots.
                None => index.indexed_batch_at_index(retention_floor)?.entry_index,
            };
            is_worth_compacting(&index, self.snapshots.history_floor(), floor).then_some(floor)
        };
        let Some(floor) = self.snapshots.choose_history_floor(choose_floor).await? else {
            return Ok(());
        };
        self.history.remove_index_below(floor);
        let entries = self.log_keyspace.clone();
        let snapshots = self.snapshots.clone();
        let drop_entries = move || {
            snapshots.delete_old_bases();
            entries.tree.drop_range(..store_layout::log_key(floor))
        };
        tokio::task::spawn_blocking(drop_entries)
            .await?
            .context("the store cannot drop old entries")?;
        tracing::info!("deleted log entries before {floor} (retention)");
        Ok(())
    }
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

/// How much history is kept; -1: everything.
struct Retention {
    max_age_ms: i64,
    max_bytes: i64,
}

impl Retention {
    /// The first entry that has to stay, no later than `limit`.
    fn history_floor(&self, index: &OffsetIndex, now: Millis, limit: u64) -> u64 {
        let by_time = (self.max_age_ms >= 0).then(|| {
            let cutoff_time = now.saturating_sub(self.max_age_ms);
            let first_retained_batch = index
                .indexed_batches()
                .find(|indexed_batch| indexed_batch.timestamp >= cutoff_time);
            first_retained_batch.map_or(limit, |indexed_batch| indexed_batch.entry_index)
        });
        let by_size = (self.max_bytes >= 0).then(|| {
            let index_entries = index.indexed_batches().count();
            let retained_count =
                usize::try_from(self.max_bytes.unsigned_abs() / INDEX_INTERVAL_BYTES)
                    .unwrap_or(index_entries);
            let first_retained_batch =
                index.indexed_batches().nth(index_entries.saturating_sub(retained_count));
            first_retained_batch.map_or(limit, |indexed_batch| indexed_batch.entry_index)
        });
        by_time.max(by_size).unwrap_or(0).min(limit)
    }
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
    fn stricter_of_time_and_size_retention_applies_up_to_limit() {
        let floor = |max_age_ms, max_bytes, limit| {
            Retention { max_age_ms, max_bytes }.history_floor(&sample_index(1), 1_000, limit)
        };
        assert_eq!(floor(-1, -1, 95), 0);
        assert_eq!(floor(500, -1, 95), 50);
        assert_eq!(floor(0, -1, 95), 95);
        assert_eq!(floor(500, -1, 30), 30);
        assert_eq!(floor(-1, 3 * INDEX_INTERVAL_BYTES as i64, 95), 70);
        assert_eq!(floor(500, 3 * INDEX_INTERVAL_BYTES as i64, 95), 70);
        assert_eq!(floor(100, 3 * INDEX_INTERVAL_BYTES as i64, 95), 90);
        assert_eq!(floor(-1, 0, 95), 95);
        assert_eq!(floor(-1, i64::MAX, 95), 0);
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
        let retention = Retention { max_age_ms: -1, max_bytes: 3 * COMPACTION_BYTES_MIN as i64 };
        assert_eq!(retention.history_floor(&sample_index(index_entries), 1_000, 95), 70);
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
