//! Passes appends and snapshots of a leader to raft.
//!
//! openraft drops the entries that a snapshot covers as soon as it receives the snapshot, but installs it
//! after all earlier operations. If one of these is an append, openraft may apply entries that it has
//! dropped, and panic. So it gets a snapshot only while no append is in progress.

use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, ensure};
use futures::future::{Either, select};
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::{Mutex, RwLock};

use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::divergence::{Divergence, OtherLog};
use crate::quorum::encoding::peer_messages::{AppendResponse, SnapshotStep};
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::openraft_types::{LogId, TypeConfig, Vote};
use crate::quorum::snapshot::{IncomingSnapshot, RaftSnapshot};
use crate::system::environment::spawn_blocking;

pub(crate) struct ReplicationReceiver {
    raft: Raft<TypeConfig, StateMachine>,
    log: RaftLog,
    /// Appends share this lock; a snapshot holds it alone until raft has accepted it.
    append_lock: RwLock<()>,
    /// Where snapshots are received.
    snapshot_directory: PathBuf,
    /// The snapshot that is being received, and its sender.
    incoming_snapshot: Mutex<Option<(u64, IncomingSnapshot)>>,
    /// Number of transfers that have begun.
    transfer_count: AtomicU64,
    divergence: Divergence,
}

impl ReplicationReceiver {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        log: RaftLog,
        snapshot_directory: PathBuf,
        divergence: Divergence,
    ) -> Self {
        Self {
            raft,
            log,
            append_lock: RwLock::default(),
            snapshot_directory,
            incoming_snapshot: Mutex::default(),
            transfer_count: AtomicU64::new(0),
            divergence,
        }
    }

    /// The newest vote of this node.
    pub(crate) fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// Handles one step of a snapshot transfer from this node. Returns the newest vote.
    pub(crate) async fn receive_snapshot_step(
        &self,
        from: u64,
        step: SnapshotStep,
    ) -> Result<Vote> {
        let mut incoming_snapshot = self.incoming_snapshot.lock().await;
        let result = self.handle_snapshot_step(from, step, &mut incoming_snapshot).await;
        if result.is_err() {
            // A late step of an earlier leader must not end this transfer.
            incoming_snapshot.take_if(|(sender_id, _)| *sender_id == from);
        }
        result
    }

    async fn handle_snapshot_step(
        &self,
        from: u64,
        step: SnapshotStep,
        incoming_snapshot: &mut Option<(u64, IncomingSnapshot)>,
    ) -> Result<Vote> {
        match step {
            SnapshotStep::Begin { vote, meta, file_sizes: lengths } => {
                if self.vote() > vote {
                    return Ok(self.vote());
                }
                // The files of the previous transfer are deleted first, since there may not be enough disk
                // space for both.
                *incoming_snapshot = None;
                let transfer = self.transfer_count.fetch_add(1, Ordering::Relaxed);
                let transfer_state = IncomingSnapshot::begin(
                    &self.snapshot_directory,
                    transfer,
                    (vote, meta),
                    lengths,
                )?;
                *incoming_snapshot = Some((from, transfer_state));
                Ok(vote)
            }
            SnapshotStep::Chunk { file_index: file, position, bytes } => {
                let current_transfer =
                    incoming_snapshot.as_mut().filter(|(sender, _)| *sender == from);
                let (_, current_transfer) =
                    current_transfer.context("a chunk without a transfer")?;
                current_transfer.write_chunk(file, position, bytes).await?;
                Ok(current_transfer.vote)
            }
            SnapshotStep::End { vote } => {
                let finished_transfer = incoming_snapshot
                    .take_if(|(sender, transfer)| *sender == from && transfer.vote == vote);
                let (_, finished_transfer) =
                    finished_transfer.context("an end without a transfer")?;
                let snapshot = finished_transfer.finish().await?;
                let files = snapshot.snapshot.clone();
                let outline = spawn_blocking(move || files.log_outline()).await??;
                ensure!(!self.divergence.contradicts_snapshot(&outline), OtherLog);
                self.install_snapshot(vote, snapshot).await
            }
        }
    }

    /// Appends entries, or handles a heartbeat. An error means that raft has stopped.
    pub(crate) async fn append_entries(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResponse> {
        let _guard = self.append_lock.read().await;
        self.append_and_sync(request).await
    }

    /// openraft acknowledges a heartbeat before earlier entries are on the disk. Leaders of all releases would take a slow disk for a
    /// link that loses entries (`link_progress.rs`), so the response waits for them.
    async fn append_and_sync(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResponse> {
        let is_heartbeat = request.entries.is_empty();
        let result = self.raft.append_entries(request).await.context("raft has stopped")?;
        if is_heartbeat && result.is_ok() {
            self.log.wait_for_appends().await;
        }
        Ok(result.into())
    }

    /// Installs a snapshot and returns the newest vote.
    async fn install_snapshot(&self, vote: Vote, snapshot: RaftSnapshot) -> Result<Vote> {
        // The previous snapshot may still be on its way to the state machine. Heartbeats are handled
        // meanwhile.
        self.wait_for_raft(vote).await?;
        let guard = self.append_lock.write().await;
        let last_id = snapshot.meta.last_log_id;
        // If the log has all its entries, they only need to be applied.
        match self.append_heartbeat(vote, last_id).await? {
            AppendResponse::Conflict => {}
            AppendResponse::HigherVote(higher_vote) => return Ok(higher_vote),
            _ => return Ok(vote),
        }
        // An append may still be in progress although its connection closed.
        self.wait_for_raft(vote).await?;
        let install = pin!(self.raft.install_full_snapshot(vote, snapshot));
        let result = match select(install, pin!(self.wait_until_received(last_id))).await {
            Either::Left((result, _)) => result,
            Either::Right(((), install)) => {
                drop(guard);
                install.await
            }
        };
        Ok(result.context("raft has stopped")?.vote)
    }

    async fn wait_until_received(&self, last_id: Option<LogId>) {
        let mut state = self.raft.data_metrics();
        loop {
            let committed_id = state.borrow_watched().local_committed;
            if committed_id >= last_id || state.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until raft has handled all earlier requests, and their entries are on the disk.
    async fn wait_for_raft(&self, vote: Vote) -> Result<()> {
        self.append_heartbeat(vote, None).await.map(drop)
    }

    /// Appends no entries, but reports that all up to this one is committed.
    async fn append_heartbeat(&self, vote: Vote, last_id: Option<LogId>) -> Result<AppendResponse> {
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: last_id,
            entries: Vec::new(),
            leader_commit: last_id,
        };
        self.append_and_sync(request).await
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Arc;

    use futures::join;
    use openraft::storage::RaftSnapshotBuilder;

    use super::*;
    use crate::quorum::applied_state::AppliedState;
    use crate::quorum::fault_handler::FaultHandler;
    use crate::quorum::openraft_types::{EntryPayload, LogEntry, log_id};
    use crate::quorum::snapshot::SnapshotStore;
    use crate::quorum::start::RaftEnvironment;
    use crate::security::ConnectionSecurity;
    use yakt_core::base::time_and_random::ManualClock;
    use yakt_core::rules::test_cluster::TestCluster;
    use yakt_core::settings::Settings;

    fn leader_vote(term: u64) -> Vote {
        Vote::new_committed(term, term)
    }

    /// The leader of the term `leader_term` sends entries of the term `term`.
    fn append_request(
        leader_term: u64,
        term: u64,
        indexes: Range<u64>,
    ) -> AppendEntriesRequest<TypeConfig> {
        let entry = |index| LogEntry { log_id: log_id(term, index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: leader_vote(leader_term),
            prev_log_id: indexes.start.checked_sub(1).map(|index| log_id(term, index)),
            entries: indexes.map(entry).collect(),
            leader_commit: None,
        }
    }

    /// A new node that receives two snapshots. At the end it must have the whole state of the second one.
    async fn run_with_follower(
        last_ids: [LogId; 2],
        scenario: impl AsyncFnOnce(&ReplicationReceiver, [RaftSnapshot; 2]),
    ) {
        let [local_dir, leader_dir] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let settings = Settings {
            metadata_log_dir: local_dir.path().to_owned(),
            raft_election_min_ms: 60_000,
            raft_election_max_ms: 120_000,
            ..Settings::default()
        };
        let clock = Arc::new(ManualClock::default());
        let (raft_environment, ..) =
            RaftEnvironment::open(Arc::new(settings), ConnectionSecurity::none(), clock.clone())
                .await
                .unwrap();
        let raft = raft_environment.start_raft().await.unwrap();
        let log_receiver = ReplicationReceiver::new(
            raft.clone(),
            raft_environment.store.log.clone(),
            local_dir.path().to_owned(),
            Divergence::default(),
        );
        let snapshots = SnapshotStore::open(leader_dir.path(), clock, FaultHandler::new()).unwrap();
        let snapshot = async |brokers, last: LogId| {
            let image = TestCluster::new().with_brokers(brokers).image;
            let state =
                AppliedState { last_applied_id: Some(last), image, ..AppliedState::default() };
            snapshots.snapshot_builder(state).build_snapshot().await.unwrap()
        };
        let built_snapshots = [snapshot(1, last_ids[0]).await, snapshot(2, last_ids[1]).await];
        Box::pin(scenario(&log_receiver, built_snapshots)).await;
        let mut state = raft.data_metrics();
        while state.borrow_watched().last_applied != Some(last_ids[1]) {
            state.changed().await.expect("raft has panicked");
        }
        raft.shutdown().await.unwrap();
        spawn_blocking(|| raft_environment.store.close()).await.unwrap();
    }

    /// The connection closed while the first snapshot was installed. The next leader repeats the entries that
    /// this node has, and then sends another snapshot.
    #[tokio::test]
    async fn snapshot_install_waits_for_earlier_appends() {
        let last_ids = [log_id(2, 20), log_id(3, 40)];
        run_with_follower(last_ids, async |log_receiver, [first, second]| {
            let install = pin!(log_receiver.install_snapshot(leader_vote(2), first));
            let wait_for_receipt = pin!(log_receiver.wait_until_received(Some(last_ids[0])));
            let Either::Right(((), install)) = select(install, wait_for_receipt).await else {
                panic!("it is installed at once");
            };
            let delayed_install = async {
                // The appends come first.
                for _ in 0..10 {
                    tokio::task::yield_now().await;
                }
                log_receiver.install_snapshot(leader_vote(3), second).await
            };
            let (first_install, new_append, first_retry, second_retry, second_install) = join!(
                install,
                log_receiver.append_entries(append_request(2, 2, 21..31)),
                log_receiver.append_entries(append_request(3, 2, 21..25)),
                log_receiver.append_entries(append_request(3, 2, 25..31)),
                delayed_install,
            );
            assert!(
                new_append.is_ok() && first_retry.is_ok() && second_retry.is_ok(),
                "raft has panicked"
            );
            assert!(first_install.is_ok());
            assert_eq!(second_install.unwrap(), leader_vote(3));
        })
        .await;
    }

    /// The leader does not know that this node has caught up.
    #[tokio::test]
    async fn snapshot_covered_by_log_is_not_installed() {
        run_with_follower([log_id(1, 3), log_id(1, 5)], async |log_receiver, snapshots| {
            log_receiver.append_entries(append_request(1, 1, 0..11)).await.unwrap();
            for snapshot in snapshots {
                assert_eq!(
                    log_receiver.install_snapshot(leader_vote(1), snapshot).await.unwrap(),
                    leader_vote(1)
                );
            }
        })
        .await;
    }
}
