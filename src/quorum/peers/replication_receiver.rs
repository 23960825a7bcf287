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
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use tokio::sync::{Mutex, RwLock};
use tokio::task::spawn_blocking;

use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::divergence::{Divergence, OtherLog};
use crate::quorum::encoding::peer_messages::SnapshotStep;
use crate::quorum::openraft_types::{LogId, TypeConfig, Vote};
use crate::quorum::snapshot::{IncomingSnapshot, RaftSnapshot};

pub(crate) struct ReplicationReceiver {
    raft: Raft<TypeConfig, StateMachine>,
    /// Appends share this lock; a snapshot holds it alone until raft has accepted it.
    under_way: RwLock<()>,
    /// Where snapshots are received.
    directory: PathBuf,
    /// The snapshot that is being received, and its sender.
    receiving: Mutex<Option<(u64, IncomingSnapshot)>>,
    /// Number of transfers that have begun.
    transfers: AtomicU64,
    divergence: Divergence,
}

impl ReplicationReceiver {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        directory: PathBuf,
        divergence: Divergence,
    ) -> Self {
        let under_way = RwLock::default();
        let (receiving, transfers) = (Mutex::default(), AtomicU64::new(0));
        Self { raft, under_way, directory, receiving, transfers, divergence }
    }

    /// The newest vote of this node.
    pub(crate) fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// Handles one step of a snapshot transfer from this node. Returns the newest vote.
    pub(crate) async fn receive(&self, from: u64, step: SnapshotStep) -> Result<Vote> {
        let mut receiving = self.receiving.lock().await;
        let received = self.take(from, step, &mut receiving).await;
        if received.is_err() {
            // A late step of an earlier leader must not end this transfer.
            receiving.take_if(|(other, _)| *other == from);
        }
        received
    }

    async fn take(
        &self,
        from: u64,
        step: SnapshotStep,
        receiving: &mut Option<(u64, IncomingSnapshot)>,
    ) -> Result<Vote> {
        match step {
            SnapshotStep::Begin { vote, meta, lengths } => {
                if self.vote() > vote {
                    return Ok(self.vote());
                }
                // The files of the previous transfer are deleted first, since there may not be enough disk
                // space for both.
                *receiving = None;
                let transfer = self.transfers.fetch_add(1, Ordering::Relaxed);
                let begun =
                    IncomingSnapshot::begin(&self.directory, transfer, (vote, meta), lengths)?;
                *receiving = Some((from, begun));
                Ok(vote)
            }
            SnapshotStep::Chunk { file, position, bytes } => {
                let current = receiving.as_mut().filter(|(sender, _)| *sender == from);
                let (_, current) = current.context("a chunk without a transfer")?;
                current.write(file, position, bytes).await?;
                Ok(current.vote)
            }
            SnapshotStep::End { vote } => {
                let done = receiving.take_if(|(sender, it)| *sender == from && it.vote == vote);
                let (_, done) = done.context("an end without a transfer")?;
                let received = done.finish().await?;
                let files = received.snapshot.clone();
                let outline = spawn_blocking(move || files.log_outline()).await??;
                ensure!(!self.divergence.contradicts(&outline), OtherLog);
                self.install(vote, received).await
            }
        }
    }

    /// Appends entries, or handles a heartbeat. An error means that raft has stopped.
    pub(crate) async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesResponse<TypeConfig>> {
        let _under_way = self.under_way.read().await;
        self.raft.append_entries(request).await.context("raft has stopped")
    }

    /// Installs a snapshot and returns the newest vote.
    async fn install(&self, vote: Vote, snapshot: RaftSnapshot) -> Result<Vote> {
        // The previous snapshot may still be on its way to the state machine. Heartbeats are handled
        // meanwhile.
        self.wait_for_raft(vote).await?;
        let alone = self.under_way.write().await;
        let last = snapshot.meta.last_log_id;
        // If the log has all its entries, they only need to be applied.
        match self.append_nothing(vote, last).await? {
            AppendEntriesResponse::Conflict => {}
            AppendEntriesResponse::HigherVote(higher) => return Ok(higher),
            _ => return Ok(vote),
        }
        // An append may still be in progress although its connection closed.
        self.wait_for_raft(vote).await?;
        let installing = pin!(self.raft.install_full_snapshot(vote, snapshot));
        let installed = match select(installing, pin!(self.wait_until_received(last))).await {
            Either::Left((installed, _)) => installed,
            Either::Right(((), installing)) => {
                drop(alone);
                installing.await
            }
        };
        Ok(installed.context("raft has stopped")?.vote)
    }

    async fn wait_until_received(&self, last: Option<LogId>) {
        let mut state = self.raft.data_metrics();
        loop {
            let committed = state.borrow_watched().local_committed;
            if committed >= last || state.changed().await.is_err() {
                return;
            }
        }
    }

    /// Waits until raft has finished all earlier operations, because only then it responds to an append, even
    /// to an empty one.
    async fn wait_for_raft(&self, vote: Vote) -> Result<()> {
        self.append_nothing(vote, None).await.map(drop)
    }

    /// Appends no entries, but reports that all up to this one is committed.
    async fn append_nothing(
        &self,
        vote: Vote,
        last: Option<LogId>,
    ) -> Result<AppendEntriesResponse<TypeConfig>> {
        let nothing = AppendEntriesRequest {
            vote,
            prev_log_id: last,
            entries: Vec::new(),
            leader_commit: last,
        };
        self.raft.append_entries(nothing).await.context("raft has stopped")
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
    use crate::rules::test_cluster::TestCluster;
    use crate::security::ConnectionSecurity;
    use crate::settings::Settings;
    use crate::time_and_random::ManualClock;

    fn leader(term: u64) -> Vote {
        Vote::new_committed(term, term)
    }

    /// The leader of the term `by` sends entries of the term `term`.
    fn entries(by: u64, term: u64, indexes: Range<u64>) -> AppendEntriesRequest<TypeConfig> {
        let entry = |index| LogEntry { log_id: log_id(term, index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: leader(by),
            prev_log_id: indexes.start.checked_sub(1).map(|index| log_id(term, index)),
            entries: indexes.map(entry).collect(),
            leader_commit: None,
        }
    }

    /// A new node that receives two snapshots. At the end it must have the whole state of the second one.
    async fn follower(
        lasts: [LogId; 2],
        meet: impl AsyncFnOnce(&ReplicationReceiver, [RaftSnapshot; 2]),
    ) {
        let [own, leaders] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let settings = Settings {
            metadata_log_dir: own.path().to_owned(),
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
        let log_receiver =
            ReplicationReceiver::new(raft.clone(), own.path().to_owned(), Divergence::default());
        let snapshots = SnapshotStore::open(leaders.path(), clock, FaultHandler::new()).unwrap();
        let snapshot = async |brokers, last: LogId| {
            let image = TestCluster::new().brokers(brokers).image;
            let state = AppliedState { last: Some(last), image, ..AppliedState::default() };
            snapshots.builder(state).build_snapshot().await.unwrap()
        };
        let whole = [snapshot(1, lasts[0]).await, snapshot(2, lasts[1]).await];
        Box::pin(meet(&log_receiver, whole)).await;
        let mut state = raft.data_metrics();
        while state.borrow_watched().last_applied != Some(lasts[1]) {
            state.changed().await.expect("raft has panicked");
        }
        raft.shutdown().await.unwrap();
        spawn_blocking(|| raft_environment.store.close()).await.unwrap();
    }

    /// The connection closed while the first snapshot was installed. The next leader repeats the entries that
    /// this node has, and then sends another snapshot.
    #[tokio::test]
    async fn a_snapshot_does_not_overtake_the_appends_before_it() {
        let lasts = [log_id(2, 20), log_id(3, 40)];
        follower(lasts, async |log_receiver, [first, second]| {
            let installing = pin!(log_receiver.install(leader(2), first));
            let in_hand = pin!(log_receiver.wait_until_received(Some(lasts[0])));
            let Either::Right(((), installing)) = select(installing, in_hand).await else {
                panic!("it is installed at once");
            };
            let next = async {
                // The appends come first.
                for _ in 0..10 {
                    tokio::task::yield_now().await;
                }
                log_receiver.install(leader(3), second).await
            };
            let (installed, new, repeated, repeated_too, installed_too) = join!(
                installing,
                log_receiver.append(entries(2, 2, 21..31)),
                log_receiver.append(entries(3, 2, 21..25)),
                log_receiver.append(entries(3, 2, 25..31)),
                next,
            );
            assert!(new.is_ok() && repeated.is_ok() && repeated_too.is_ok(), "raft has panicked");
            assert!(installed.is_ok());
            assert_eq!(installed_too.unwrap(), leader(3));
        })
        .await;
    }

    /// The leader does not know that this node has caught up.
    #[tokio::test]
    async fn what_the_log_holds_is_not_installed() {
        follower([log_id(1, 3), log_id(1, 5)], async |log_receiver, snapshots| {
            log_receiver.append(entries(1, 1, 0..11)).await.unwrap();
            for snapshot in snapshots {
                assert_eq!(log_receiver.install(leader(1), snapshot).await.unwrap(), leader(1));
            }
        })
        .await;
    }
}
