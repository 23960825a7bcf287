//! Operations for the store, and how many of them are written at once.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::Receiver;

use openraft::storage::IOFlushed;
use tokio::sync::oneshot;

use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::openraft_types::{LogId, TypeConfig, Vote};

/// A group is closed at this size, even if more operations wait.
const GROUP_BYTES_MAX: usize = 4 * 1024 * 1024;

/// An operation on the store. They are written in the order in which they were sent.
pub(crate) enum StoreOperation {
    /// Appends entries with consecutive indexes.
    Append {
        /// Counts appends, see [`super::writer::WriterProgress::written_sequence`].
        append_sequence: u64,
        /// Index and encoded entry. The sender allocates what fjall keeps: the allocator would return memory of the writer
        /// thread to the system only while that thread is busy.
        entries: Vec<(u64, fjall::UserValue)>,
        /// The last committed entry when they were sent; never a later one than these.
        committed_id: Option<LogId>,
        /// Called when they are durable.
        callback: IOFlushed<TypeConfig>,
    },
    /// A vote; `done_sender` is called when it is durable, here and in `quorum-state`.
    Vote { vote: Vote, done_sender: oneshot::Sender<io::Result<()>> },
    /// Removes the entries `first..=last`.
    Truncate { first_index: u64, last_index: u64 },
    /// Raft needs no entry up to this one.
    Purge { purged_id: LogId },
    /// History begins at `floor_index`.
    HistoryFloor { floor_index: u64, done_sender: oneshot::Sender<io::Result<()>> },
    /// Notes that entries of this new format follow, so that older releases refuse the store.
    Format { format_version: u8 },
    /// Writes nothing; `done_sender` is called when all earlier operations are durable.
    Sync { done_sender: oneshot::Sender<io::Result<()>> },
    /// The last operation: syncs all earlier ones and ends the thread.
    Stop,
}

/// What is written with one fdatasync.
#[derive(Default)]
pub(crate) struct WriteGroup {
    /// By index; `None` removes the entry. Only the last operation for a key is kept, here and below, because
    /// the result for a key that occurs twice in a fjall batch is undefined.
    pub(crate) entries: BTreeMap<u64, Option<fjall::UserValue>>,
    pub(crate) size_bytes: usize,
    pub(crate) should_stop: bool,
    pub(crate) callbacks: Vec<Callback>,
    pub(crate) vote: Option<Vote>,
    pub(crate) purged_id: Option<LogId>,
    pub(crate) history_floor: Option<u64>,
    pub(crate) format_version: Option<u8>,
    pub(crate) append_sequence: Option<u64>,
    pub(crate) committed_id: Option<LogId>,
}

impl WriteGroup {
    /// Adds waiting operations until the group is large enough.
    pub(crate) fn collect_operations(
        first_operation: Option<Box<StoreOperation>>,
        queue: &Receiver<Box<StoreOperation>>,
    ) -> Self {
        let mut group = Self::default();
        let mut next_operation = first_operation;
        while let Some(op) = next_operation {
            group.add(*op);
            let has_capacity = group.size_bytes < GROUP_BYTES_MAX && !group.should_stop;
            next_operation = if has_capacity { queue.try_recv().ok() } else { None };
        }
        group
    }

    pub(crate) fn add(&mut self, op: StoreOperation) {
        match op {
            StoreOperation::Append {
                append_sequence: sequence,
                entries,
                committed_id,
                callback: done,
            } => {
                self.size_bytes += entries.iter().map(|(_, entry)| entry.len()).sum::<usize>();
                self.entries.extend(entries.into_iter().map(|(index, entry)| (index, Some(entry))));
                self.callbacks.push(Callback::Append(done));
                (self.append_sequence, self.committed_id) = (Some(sequence), committed_id);
            }
            StoreOperation::Vote { vote, done_sender: done } => {
                self.callbacks.push(Callback::Other(done));
                self.vote = Some(vote);
            }
            StoreOperation::Truncate { first_index: first, last_index: last } => {
                self.entries.extend((first..=last).map(|index| (index, None)));
            }
            StoreOperation::Purge { purged_id: upto } => self.purged_id = Some(upto),
            StoreOperation::HistoryFloor { floor_index: floor, done_sender: done } => {
                self.callbacks.push(Callback::Other(done));
                self.history_floor = Some(floor);
            }
            StoreOperation::Format { format_version: format } => self.format_version = Some(format),
            StoreOperation::Sync { done_sender: done } => {
                self.callbacks.push(Callback::Other(done))
            }
            StoreOperation::Stop => self.should_stop = true,
        }
    }
}

/// What to call when something is durable.
pub(crate) enum Callback {
    Append(IOFlushed<TypeConfig>),
    Other(oneshot::Sender<io::Result<()>>),
}

impl Callback {
    pub(crate) fn complete(self, result: io::Result<()>) {
        match self {
            Self::Append(callback) => callback.io_completed(result),
            // The receiver no longer waits.
            Self::Other(callback) => drop(callback.send(result)),
        }
    }
}

/// Reports to the sender of this operation that it was not written.
pub(crate) fn fail_operation(op: StoreOperation, fault: &FaultHandler) {
    match op {
        StoreOperation::Append { callback: done, .. } => {
            Callback::Append(done).complete(Err(fault.to_io_error()))
        }
        StoreOperation::Vote { done_sender: done, .. }
        | StoreOperation::HistoryFloor { done_sender: done, .. }
        | StoreOperation::Sync { done_sender: done } => {
            Callback::Other(done).complete(Err(fault.to_io_error()));
        }
        StoreOperation::Truncate { .. }
        | StoreOperation::Purge { .. }
        | StoreOperation::Format { .. }
        | StoreOperation::Stop => {}
    }
}
