//! openraft's own test-suite of a store, over the real one, with the cache on and off.

use openraft::StorageError;
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogReader, RaftLogStorageExt};
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::apply::committed_log_reader::StoredLogHistory;
use super::apply::images_awaiting_commit::ProposedImages;
use super::encoding::log_format_version;
use super::log::raft_log_storage;
use super::openraft_types::{LogEntry, log_id};
use super::snapshot::SnapshotStore;
use super::*;
use crate::feed::PublishedState;
use yakt_core::base::time_and_random::ManualClock;

struct Stores {
    cache_bytes_max: usize,
}

/// Ends the writer and removes the directory.
struct Cleanup {
    store: Option<LogStore>,
    _directory: TempDir,
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        if let Some(store) = self.store.take() {
            store.close();
        }
    }
}

impl StoreBuilder<TypeConfig, raft_log_storage::RaftLog, StateMachine, Cleanup> for Stores {
    async fn build(
        &self,
    ) -> Result<(Cleanup, raft_log_storage::RaftLog, StateMachine), StorageError<TypeConfig>> {
        let directory = tempfile::tempdir().unwrap();
        let fault = FaultHandler::new();
        let snapshots =
            SnapshotStore::open(directory.path(), Arc::new(ManualClock::default()), fault.clone())
                .unwrap();
        let cache = self.cache_bytes_max;
        let newest_format = log_format_version::OLDEST;
        let store =
            LogStore::open(directory.path(), None, newest_format, cache, fault.clone()).unwrap();
        let publisher = Publisher::new(PublishedState::default());
        snapshots.attach_log(store.log.clone(), store.history_floor, publisher.clone()).unwrap();
        let (events, _) = mpsc::unbounded_channel();
        let clock = Arc::new(ManualClock::default());
        let leadership = Leadership::new(1, clock, publisher.clone(), events);
        let history =
            StoredLogHistory::new(store.entries_keyspace.clone(), snapshots.retained_states());
        let machine = StateMachine::new(
            ProposedImages::default(),
            publisher,
            leadership,
            snapshots,
            history,
            fault,
        );
        let log = store.log.clone();
        Ok((Cleanup { store: Some(store), _directory: directory }, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_passes_openraft_suite() {
    Suite::test_all(Stores { cache_bytes_max: raft_log_storage::CACHE_BYTES_MAX }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_passes_openraft_suite_without_cache() {
    Suite::test_all(Stores { cache_bytes_max: 0 }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limited_read_does_not_add_cached_entries_to_those_from_the_disk() {
    let (_cleanup, mut log, _) = Stores { cache_bytes_max: 0 }.build().await.unwrap();
    // The second append removes the first two entries from the cache.
    for indexes in [0..2, 2..3] {
        let entries = indexes.map(|index| LogEntry::new_blank(log_id(1, index)));
        log.blocking_append(entries).await.unwrap();
        log.wait_for_appends().await;
    }
    assert_eq!(log.limited_get_log_entries(0, 3).await.unwrap().len(), 2);
    assert_eq!(log.try_get_log_entries(0..3).await.unwrap().len(), 3);
}
