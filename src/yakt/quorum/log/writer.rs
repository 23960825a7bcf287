//! The thread that writes to the store. There is only one.
//!
//! ```text
//!  raft task ──append, vote, truncate, purge──▶ bounded FIFO ──▶ thread "raft-log"
//!      ▲                                                           │ takes what waits, ≤ 4 MiB
//!      │                                                           │ one fjall batch, one fdatasync
//!      └────────────── callbacks, in order ◀──────────────────────┘
//! ```
//!
//! While one fdatasync runs, operations for the next group accumulate, so groups grow with the load and need no
//! linger time. A group is one batch, and is always synced before the next one is written. So a power loss can
//! leave only the last batch of the journal incomplete (`journal_repair.rs`). A failed write is not repeated, because
//! the content of the disk is unknown after it: all waiting and later callbacks get the error, and the process ends.
//!
//! Appends and votes wait for about ten syncs while fjall moves entries to a table. The thread must not use a pause
//! for that, because the failure of the leader causes a pause on all followers, and the election would wait.
//!
//! Writing in the raft task instead gains nothing for single writes, and costs a quarter to half of the throughput at
//! 64 connections. Waiting actively doubles the CPU time of one node without lowering its latency. Neither blocks that
//! were written in advance nor `O_DIRECT` make the sync of a new journal faster.

use std::io;
use std::sync::mpsc::{
    Receiver, RecvTimeoutError, SyncSender, TrySendError, channel, sync_channel,
};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use fjall::{Database, Keyspace, OwnedWriteBatch, PersistMode};
use tokio::sync::{Notify, oneshot};

use super::fjall_watchdog::watch_database;
use super::group_commit::{StoreOperation, WriteGroup, fail_operation};
use super::quorum_state::{HardState, QuorumState};
use super::store_layout;
use super::sync_times::SyncTimes;
use crate::quorum::encoding::raft_values;
use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::openraft_types::LogId;
use crate::system::environment::{self, ThreadHandle};
use yakt_core::base::locks::lock;

/// Capacity of the queue. Proposals are limited far below it, so a full queue means that the disk has
/// stopped.
const QUEUE_MAX: usize = 8_192;
/// After this time without an operation, marks that were not part of a group are written. A leader normally
/// writes more often (`metadata.max.idle.interval.ms`), so its next entry saves this sync.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// What the thread and the log share beside the queue.
#[derive(Debug, Default)]
pub(crate) struct WriterProgress {
    /// Sequence of the newest append that can be read from fjall.
    pub(crate) written_sequence: u64,
    /// The newest committed log id. It is written with the next group after which its entry is on the disk.
    /// If it were written earlier, raft would miss that entry at the next start, or take an older one for
    /// committed.
    pub(crate) committed_id: Option<LogId>,
    /// Sequence of the newest append at that time.
    pub(crate) commit_sequence: u64,
    /// The hard state on the disk.
    pub(crate) hard_state: HardState,
    /// Tells that `written_sequence` has risen.
    written_signal: Arc<Notify>,
}

/// Sends operations to the thread. The thread ends when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct LogWriter {
    /// Boxed, because the channel allocates its full capacity at the start.
    queue: SyncSender<Box<StoreOperation>>,
    progress: Arc<Mutex<WriterProgress>>,
    sync_times: SyncTimes,
    fault_handler: FaultHandler,
}

impl LogWriter {
    /// Starts the thread. `committed_id` is the value in the store.
    pub(crate) fn start(
        database: Database,
        entries_keyspace: Keyspace,
        meta_keyspace: Keyspace,
        state: QuorumState,
        committed_id: Option<LogId>,
        fault: FaultHandler,
    ) -> Result<(Self, ThreadHandle)> {
        let (queue, operations) = sync_channel(QUEUE_MAX);
        let hard_state = state.hard_state();
        let progress = Arc::new(Mutex::new(WriterProgress {
            committed_id,
            hard_state,
            ..WriterProgress::default()
        }));
        let sync_times = SyncTimes::default();
        let thread = WriterThread {
            database,
            entries_keyspace,
            meta_keyspace,
            quorum_state: state,
            committed_on_disk: committed_id,
            progress: Arc::clone(&progress),
            sync_times: sync_times.clone(),
            fault_handler: fault.clone(),
        };
        let (done_sender, done_receiver) = channel();
        let path = thread.database_path().display().to_string();
        let watch = watch_database(thread.database.clone(), path, done_receiver, fault.clone());
        let watchdog = environment::spawn_thread("raft-log-watch", watch)
            .context("cannot start the thread that watches the store")?;
        let write = async move {
            thread.run(operations).await;
            // The thread may have ended already after a fault.
            done_sender.send(()).ok();
            environment::wake_threads();
            watchdog.join().ok();
        };
        let handle = environment::spawn_thread("raft-log", write)
            .context("cannot start the thread that writes the log")?;
        Ok((Self { queue, progress, sync_times, fault_handler: fault }, handle))
    }

    /// Queues an operation. If the thread has ended, the operation's callback gets the error.
    pub(crate) fn send(&self, op: StoreOperation) {
        let rejected_op = match self.queue.try_send(Box::new(op)) {
            Ok(()) => return environment::wake_threads(),
            // Waiting here stops the raft task, which is right if the disk has stopped.
            Err(TrySendError::Full(op)) => match self.queue.send(op) {
                Ok(()) => return,
                Err(error) => error.0,
            },
            Err(TrySendError::Disconnected(op)) => op,
        };
        fail_operation(*rejected_op, &self.fault_handler);
    }

    /// Queues an operation and waits until it is durable. An error means that the thread has ended; if the
    /// disk failed, the thread has raised the fault.
    pub(crate) async fn send_and_sync(
        &self,
        op: impl FnOnce(oneshot::Sender<io::Result<()>>) -> StoreOperation,
    ) -> io::Result<()> {
        let (done_sender, receiver) = oneshot::channel();
        self.send(op(done_sender));
        let stopped_error = |_| io::Error::other("the thread that writes the log has ended");
        receiver.await.map_err(stopped_error)?
    }

    /// Waits until the append with this sequence is durable.
    pub(crate) async fn wait_until_written(&self, sequence: u64) {
        let signal_unless_written = |progress: &mut WriterProgress| {
            let is_written = progress.written_sequence >= sequence;
            (!is_written).then(|| Arc::clone(&progress.written_signal).notified_owned())
        };
        while let Some(signal) = self.with_progress(signal_unless_written) {
            signal.await;
        }
    }

    /// The fault handler of this node.
    pub(crate) fn fault_handler(&self) -> &FaultHandler {
        &self.fault_handler
    }

    /// How long the syncs of the thread take.
    pub(crate) fn sync_times(&self) -> &SyncTimes {
        &self.sync_times
    }

    /// Gives access to the shared progress.
    pub(crate) fn with_progress<T>(&self, access: impl FnOnce(&mut WriterProgress) -> T) -> T {
        access(&mut lock(&self.progress))
    }
}

struct WriterThread {
    database: Database,
    entries_keyspace: Keyspace,
    meta_keyspace: Keyspace,
    quorum_state: QuorumState,
    committed_on_disk: Option<LogId>,
    progress: Arc<Mutex<WriterProgress>>,
    sync_times: SyncTimes,
    fault_handler: FaultHandler,
}

impl WriterThread {
    /// Writes until the stop. After an error it fails all operations instead.
    async fn run(mut self, mut operations: Receiver<Box<StoreOperation>>) {
        let mut group = WriteGroup::default();
        let Err(error) = self.write_until_stop(&mut operations, &mut group).await else {
            return tracing::debug!("the log is closed");
        };
        self.fault_handler.raise_fault(format!(
            "cannot write the log in {}: {error:#}",
            self.database_path().display()
        ));
        for callback in group.callbacks {
            callback.complete(Err(self.fault_handler.to_io_error()));
        }
        if group.should_stop {
            // The node stops anyway, so no further operation waits for its error.
            return;
        }
        loop {
            match environment::receive(&mut operations, IDLE_TIMEOUT).await.map(|op| *op) {
                Ok(StoreOperation::Stop) | Err(RecvTimeoutError::Disconnected) => return,
                Ok(op) => fail_operation(op, &self.fault_handler),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }

    /// After an error, `group` has the callbacks that still wait.
    async fn write_until_stop(
        &mut self,
        operations: &mut Receiver<Box<StoreOperation>>,
        group: &mut WriteGroup,
    ) -> Result<()> {
        while !group.should_stop {
            let first_operation = match environment::receive(operations, IDLE_TIMEOUT).await {
                Ok(op) => Some(op),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => Some(Box::new(StoreOperation::Stop)),
            };
            *group = WriteGroup::collect_operations(first_operation, operations);
            self.write_group(group).await?;
            group.callbacks.drain(..).for_each(|callback| callback.complete(Ok(())));
            // The watermark may be late, so nothing waits for it.
            self.raise_watermark()?;
        }
        // A regular end: the marks that the last group left out are written, too.
        self.write_group(&mut WriteGroup::default()).await?;
        self.raise_watermark()?;
        self.quorum_state.sync()
    }

    async fn write_group(&mut self, group: &mut WriteGroup) -> Result<()> {
        let committed_id = self.committed_after_group(group);
        let mut batch = self.database.batch();
        for (index, entry) in std::mem::take(&mut group.entries) {
            match entry {
                Some(entry) => {
                    batch.insert(&self.entries_keyspace, store_layout::log_key(index), entry)
                }
                None => batch.remove(&self.entries_keyspace, store_layout::log_key(index)),
            }
        }
        if let Some(vote) = &group.vote {
            batch.insert(
                &self.meta_keyspace,
                store_layout::META_VOTE,
                raft_values::encode_vote(vote),
            );
        }
        if let Some(upto) = &group.purged_id {
            let value = raft_values::encode_log_id(Some(upto));
            batch.insert(&self.meta_keyspace, store_layout::META_PURGED, value);
        }
        if let Some(floor) = group.history_floor {
            let value = floor.to_be_bytes();
            batch.insert(&self.meta_keyspace, store_layout::META_HISTORY_FLOOR, value);
        }
        if let Some(format) = group.format_version {
            batch.insert(&self.meta_keyspace, store_layout::META_FORMAT, [format]);
        }
        if committed_id != self.committed_on_disk {
            let value = raft_values::encode_log_id(committed_id.as_ref());
            batch.insert(&self.meta_keyspace, store_layout::META_COMMITTED, value);
        }
        if !batch.is_empty() {
            self.sync_times.measure(|| commit_batch(batch)).await?;
        }
        self.committed_on_disk = committed_id;
        if let Some(sequence) = group.append_sequence {
            let mut progress = lock(&self.progress);
            progress.written_sequence = sequence;
            progress.written_signal.notify_waiters();
        }
        let Some(vote) = group.vote else {
            // The group has no vote to note.
            return Ok(());
        };
        // The watermark first, so that the sync of the vote covers it.
        self.raise_watermark()?;
        self.sync_times.measure(|| self.quorum_state.save_vote(vote)).await
    }

    /// The newest committed log id whose entry is on the disk after this group.
    fn committed_after_group(&self, group: &WriteGroup) -> Option<LogId> {
        let progress = lock(&self.progress);
        if progress.commit_sequence <= group.append_sequence.unwrap_or(progress.written_sequence) {
            progress.committed_id
        } else {
            group.committed_id.or(self.committed_on_disk)
        }
    }

    /// Writes the last durable and committed entry to `quorum-state`, too.
    fn raise_watermark(&mut self) -> Result<()> {
        if let Some(committed_id) = self.committed_on_disk {
            self.quorum_state.raise_watermark(committed_id)?;
        }
        lock(&self.progress).hard_state = self.quorum_state.hard_state();
        Ok(())
    }

    fn database_path(&self) -> &std::path::Path {
        // `<directory>/raft/keyspaces/<id>`; operators know the directory.
        let path = self.entries_keyspace.path();
        path.ancestors().nth(2).unwrap_or(path)
    }
}

/// Writes and syncs a batch; does nothing if it is empty. All writes to the journal must use this function.
pub(crate) fn commit_batch(batch: OwnedWriteBatch) -> Result<()> {
    batch.durability(Some(PersistMode::SyncData)).commit().context("fjall")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use fjall::AbstractTree;
    use futures::FutureExt;
    use openraft::storage::IOFlushed;

    use super::*;
    use crate::quorum::log::journal_repair;
    use crate::quorum::openraft_types::{Vote, log_id};

    const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

    /// A writer whose `quorum-state` cannot be written. The log holds a sender as long as it lives.
    #[track_caller]
    fn assert_stops_after_fault(committed_id: Option<LogId>, setup: impl FnOnce(&LogWriter)) {
        let directory = tempfile::tempdir().unwrap();
        let database =
            Database::builder(directory.path().join(store_layout::STORE_DIR)).open().unwrap();
        let log = database.keyspace(store_layout::LOG, store_layout::log_options).unwrap();
        let meta = database.keyspace(store_layout::META, store_layout::meta_options).unwrap();
        let state = QuorumState::with_failing_writes(directory.path());
        let fault = FaultHandler::new();
        let (writer, thread) =
            LogWriter::start(database, log, meta, state, committed_id, fault.clone()).unwrap();
        setup(&writer);
        writer.send(StoreOperation::Stop);
        let (sender, receiver) = sync_channel(1);
        std::thread::spawn(move || sender.send(thread.join().is_ok()));
        assert_eq!(receiver.recv_timeout(WAIT_TIMEOUT), Ok(true), "it does not end");
        assert!(fault.sentence().unwrap().contains("cannot write the log"));
    }

    /// The state of the thread, for tests.
    fn writer_thread(directory: &Path) -> WriterThread {
        let database = Database::builder(directory.join(store_layout::STORE_DIR)).open().unwrap();
        WriterThread {
            sync_times: SyncTimes::default(),
            entries_keyspace: database
                .keyspace(store_layout::LOG, store_layout::log_options)
                .unwrap(),
            meta_keyspace: database
                .keyspace(store_layout::META, store_layout::meta_options)
                .unwrap(),
            database,
            quorum_state: QuorumState::open(directory).unwrap(),
            committed_on_disk: None,
            progress: Arc::default(),
            fault_handler: FaultHandler::new(),
        }
    }

    /// A new leader makes a follower truncate what the old leader sent last, all in one moment.
    #[test]
    fn group_with_truncation_is_one_journal_batch() {
        let directory = tempfile::tempdir().unwrap();
        let mut thread = writer_thread(directory.path());
        let append = |entries: &[(u64, u8)]| {
            let entries = entries.iter().map(|(index, byte)| (*index, vec![*byte; 2_000].into()));
            let entries = entries.collect();
            let callback = IOFlushed::noop();
            StoreOperation::Append { append_sequence: 1, entries, committed_id: None, callback }
        };
        let mut group = WriteGroup::default();
        group.add(append(&[(1, 0xa1), (2, 0xa2), (3, 0xa3)]));
        group.add(StoreOperation::Truncate { first_index: 2, last_index: 3 });
        group.add(append(&[(2, 0xb2)]));
        thread.write_group(&mut group).now_or_never().unwrap().unwrap();
        let stored_byte = |index| {
            thread.entries_keyspace.get(store_layout::log_key(index)).unwrap().map(|entry| entry[0])
        };
        assert_eq!([1, 2, 3].map(stored_byte), [Some(0xa1), Some(0xb2), None]);
        drop(thread);

        let store = directory.path().join(store_layout::STORE_DIR);
        let path = journal_repair::newest_journal(&store).unwrap().unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        let hole = bytes.windows(2_000).position(|window| window == [0xa1; 2_000]).unwrap() + 700;
        bytes[hole..hole + 512].fill(0);
        std::fs::write(&path, bytes).unwrap();
        assert!(journal_repair::truncate_torn_tail(&store).unwrap(), "it is taken for damage");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn entries_and_votes_are_not_acknowledged_without_their_sync() {
        use testkit::failing_syncs::with_failing_syncs;

        let directory = tempfile::tempdir().unwrap();
        let mut thread = writer_thread(directory.path());
        let mut group = WriteGroup::default();
        group.add(first_append(100));
        let result = with_failing_syncs(|| thread.write_group(&mut group).now_or_never().unwrap());
        assert!(result.is_err(), "the journal was not synced");
        assert_eq!(lock(&thread.progress).written_sequence, 0);

        let result = with_failing_syncs(|| thread.quorum_state.save_vote(Vote::new(1, 1)));
        assert!(result.is_err(), "the vote was not synced");
    }

    /// A follower that catches up learns that everything is committed long before it is on the disk.
    #[test]
    fn commit_index_is_not_persisted_before_entry() {
        let directory = tempfile::tempdir().unwrap();
        let mut thread = writer_thread(directory.path());
        let meta = thread.meta_keyspace.clone();
        let progress = Arc::clone(&thread.progress);
        let mut on_disk_after = |appended_entry: Option<(u64, u64, Option<u64>)>| {
            let mut group = WriteGroup::default();
            if let Some((append_sequence, last_index, committed_id)) = appended_entry {
                let entries = vec![(last_index, vec![0].into())];
                let committed_id = committed_id.map(|index| log_id(1, index));
                let callback = IOFlushed::noop();
                let op =
                    StoreOperation::Append { append_sequence, entries, committed_id, callback };
                group.add(op);
            }
            thread.write_group(&mut group).now_or_never().unwrap().unwrap();
            let stored_bytes = meta.get(store_layout::META_COMMITTED).unwrap()?;
            raft_values::decode_log_id(&stored_bytes)
                .unwrap()
                .map(|committed_id| committed_id.index)
        };
        let commit = |index, commit_sequence| {
            let mut progress = lock(&progress);
            (progress.committed_id, progress.commit_sequence) =
                (Some(log_id(1, index)), commit_sequence);
        };
        commit(3, 3);
        assert_eq!(on_disk_after(Some((1, 1, None))), None);
        assert_eq!(on_disk_after(Some((2, 2, Some(1)))), Some(1));
        assert_eq!(on_disk_after(None), Some(1));
        assert_eq!(on_disk_after(Some((3, 3, Some(1)))), Some(3));
        commit(4, 3);
        assert_eq!(on_disk_after(None), Some(4));
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the pause is the input of the test")]
    fn no_table_is_written_in_a_pause() {
        let directory = tempfile::tempdir().unwrap();
        let thread = writer_thread(directory.path());
        let log = thread.entries_keyspace.clone();
        let (operations, queue) = sync_channel(QUEUE_MAX);
        let handle = environment::spawn_thread("raft-log", thread.run(queue)).unwrap();
        let entry_bytes = store_layout::TABLE_BYTES / 2;
        operations.send(Box::new(first_append(entry_bytes))).unwrap();
        std::thread::sleep(2 * IDLE_TIMEOUT);
        operations.send(Box::new(StoreOperation::Stop)).unwrap();
        handle.join().unwrap();
        assert!(log.tree.active_memtable().size() >= entry_bytes);
    }

    fn first_append(entry_bytes: u64) -> StoreOperation {
        StoreOperation::Append {
            append_sequence: 1,
            entries: vec![(1, vec![0; entry_bytes as usize].into())],
            committed_id: None,
            callback: IOFlushed::noop(),
        }
    }

    /// There is no further write that would report the fault.
    #[tokio::test]
    async fn store_worker_panic_raises_fault() {
        let directory = tempfile::tempdir().unwrap();
        let WriterThread {
            database,
            entries_keyspace: log,
            meta_keyspace: meta,
            quorum_state: state,
            ..
        } = writer_thread(directory.path());
        // The directory for new tables is replaced by a file.
        let tables = log.path().join("tables");
        std::fs::remove_dir(&tables).unwrap();
        std::fs::write(&tables, "").unwrap();
        let fault = FaultHandler::new();
        let (writer, handle) =
            LogWriter::start(database, log, meta, state, None, fault.clone()).unwrap();
        writer.send(first_append(store_layout::TABLE_BYTES));
        let message =
            tokio::time::timeout(WAIT_TIMEOUT, fault.raised()).await.expect("nobody notices");
        assert!(message.contains("a thread of the store panicked"), "{message}");
        writer.send(StoreOperation::Stop);
        handle.join().unwrap();
    }

    #[test]
    fn writer_stops_after_disk_failure() {
        assert_stops_after_fault(None, |writer| {
            for _ in 0..2 {
                let (done_sender, receiver) = oneshot::channel();
                writer.send(StoreOperation::Vote { vote: Vote::new(1, 1), done_sender });
                receiver.blocking_recv().unwrap().unwrap_err();
            }
        });
        // The first failure is in its last operation.
        assert_stops_after_fault(Some(log_id(1, 1)), |_| {});
    }
}
