//! Snapshots that are found damaged while the node runs, and those from which the log cannot be read.
//!
//! A damaged snapshot is handed out no more (`feed/snapshot_file.rs`). It stays in the list until the next one is
//! written, because the list also says where the log begins for brokers. Then its files are deleted.

use super::SnapshotStore;
use super::file_pair::SnapshotFilePair;
use super::retention::RetainedSnapshots;
use yakt_core::base::locks::lock;

impl SnapshotStore {
    /// Whether a kept snapshot is damaged, so that a new one is needed.
    pub(crate) fn has_damaged_snapshot(&self) -> bool {
        lock(&self.0.retained_snapshots).iter().any(SnapshotFilePair::is_damaged)
    }

    /// What is wrong with a kept snapshot, or with one that was removed since the last call.
    pub(crate) fn take_damage_report(&self) -> Option<String> {
        let kept_damage = lock(&self.0.retained_snapshots)
            .iter()
            .find_map(|pair| pair.checkpoint.damage().map(str::to_owned));
        lock(&self.0.removed_damage).take().or(kept_damage)
    }

    /// Lets the log begin at the newest snapshot for brokers. The older ones become base snapshots.
    pub(crate) fn serve_only_newest(&self) {
        {
            let RetainedSnapshots { history_snapshots, newest_snapshots, .. } =
                &mut *lock(&self.0.retained_snapshots);
            let older_count = newest_snapshots.len().saturating_sub(1);
            history_snapshots.extend(newest_snapshots.drain(..older_count));
        }
        self.publish_snapshots();
    }

    /// All kept snapshots that are not known to be damaged.
    pub(super) fn intact_snapshots(&self) -> Vec<SnapshotFilePair> {
        lock(&self.0.retained_snapshots).iter().filter(|pair| !pair.is_damaged()).cloned().collect()
    }

    /// Whether a download of a damaged snapshot could continue in this one, which has the same id and other bytes,
    /// as if another release had written the damaged one.
    pub(super) fn would_mix_downloads(&self, replacement: &SnapshotFilePair) -> bool {
        let now = self.0.clock.ticks();
        lock(&self.0.retained_snapshots).iter().any(|pair| {
            pair.summary.id == replacement.summary.id
                && pair.summary.checkpoint_checksum != replacement.summary.checkpoint_checksum
                && pair.checkpoint.is_being_downloaded(now)
        })
    }

    /// Deletes the damaged snapshots, except the newest one. Blocks.
    pub(super) fn delete_damaged_snapshots(&self) {
        let obsolete = self.remove_damaged_snapshots(&mut lock(&self.0.retained_snapshots));
        if !obsolete.is_empty() {
            self.publish_snapshots();
            self.delete_snapshots(&obsolete);
        }
    }

    /// Removes the damaged snapshots from the lists, except the newest one, which raft cannot do without.
    pub(super) fn remove_damaged_snapshots(
        &self,
        retained_snapshots: &mut RetainedSnapshots,
    ) -> Vec<SnapshotFilePair> {
        let RetainedSnapshots { history_snapshots, newest_snapshots, .. } = retained_snapshots;
        let older_count = newest_snapshots.len().saturating_sub(1);
        let mut damaged: Vec<_> =
            history_snapshots.extract_if(.., |pair| pair.is_damaged()).collect();
        damaged.extend(newest_snapshots.extract_if(..older_count, |pair| pair.is_damaged()));
        if let Some(damage) = damaged.last().and_then(|pair| pair.checkpoint.damage()) {
            *lock(&self.0.removed_damage) = Some(damage.to_owned());
        }
        damaged
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use anyhow::anyhow;
    use openraft::storage::RaftSnapshotBuilder;

    use super::*;
    use crate::feed::snapshot_file::{self, DOWNLOAD_IDLE_MS, Snapshot};
    use crate::quorum::applied_state::AppliedState;
    use crate::quorum::fault_handler::FaultHandler;
    use crate::quorum::openraft_types::log_id;
    use yakt_core::base::time_and_random::{Clock, ManualClock};
    use yakt_core::rules::test_cluster::TestCluster;

    fn open_store() -> (tempfile::TempDir, Arc<ManualClock>, SnapshotStore) {
        let directory = tempfile::tempdir().unwrap();
        let clock = Arc::new(ManualClock::default());
        let store = SnapshotStore::open(directory.path(), clock.clone(), FaultHandler::new());
        (directory, clock, store.unwrap())
    }

    /// Takes a snapshot of so many brokers at this entry, and returns the kept checkpoints.
    async fn take_snapshot(store: &SnapshotStore, brokers: i32, index: u64) -> Vec<Arc<Snapshot>> {
        let image = TestCluster::new().with_brokers(brokers).image;
        let state = AppliedState {
            last_applied_id: Some(log_id(1, index)),
            image,
            ..AppliedState::default()
        };
        store.snapshot_builder(state).build_snapshot().await.unwrap();
        store.retained_states().checkpoints(0)
    }

    #[tokio::test]
    async fn next_snapshot_removes_the_damaged_one_and_keeps_the_others() {
        // The damaged one of two snapshots, the brokers and the entry of the next one, and how many remain.
        for (damaged, brokers, index, count) in
            [(1, 2, 20, 2), (1, 2, 21, 2), (1, 3, 30, 2), (0, 2, 20, 1)]
        {
            let (directory, clock, store) = open_store();
            take_snapshot(&store, 1, 10).await;
            let checkpoints = take_snapshot(&store, 2, 20).await;
            let report = checkpoints[damaged].withdraw(&anyhow!("a wrong bit")).to_string();
            assert!(store.has_damaged_snapshot());
            let checkpoints = take_snapshot(&store, brokers, index).await;
            assert!(checkpoints.iter().all(|checkpoint| checkpoint.read_at(0, 1).is_ok()));
            assert_eq!(
                [store.take_damage_report(), store.take_damage_report()],
                [Some(report), None]
            );

            let reopened =
                SnapshotStore::open(directory.path(), clock, FaultHandler::new()).unwrap();
            assert_eq!(
                (reopened.intact_snapshots().len(), reopened.damage_messages()),
                (count, &[][..])
            );
            assert_eq!(snapshot_file::list(directory.path()).unwrap().len(), count);
        }
    }

    #[tokio::test]
    async fn replacement_with_other_bytes_waits_until_downloads_have_ended() {
        let (_directory, clock, store) = open_store();
        let checkpoint = take_snapshot(&store, 1, 10).await.remove(0);
        lock(&store.0.retained_snapshots).newest_snapshots[0].summary.checkpoint_checksum.crc ^= 1;
        checkpoint.touch(clock.ticks());
        checkpoint.withdraw(&anyhow!("a wrong bit"));
        take_snapshot(&store, 1, 10).await;
        assert!(store.has_damaged_snapshot());
        clock.advance_ms(DOWNLOAD_IDLE_MS);
        assert!(take_snapshot(&store, 1, 10).await[0].read_at(0, 1).is_ok());
    }
}
