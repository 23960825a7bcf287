//! Lets the reads of clients take turns, so that no number of them delays Raft, heartbeats or writes.
//!
//! The workers that serve the connections also run Raft and the controller, and the runtime takes its ready tasks in
//! order. So all work for a read needs a turn: decoding a long request, creating the response, and sending a long response.
//! The long requests of other APIs are decoded in turns as well.
//!
//! Reads of the same order of magnitude wait in one line, so a small read never waits behind large ones. The lines of up
//! to 1,000 items run on the workers, and each pauses after [`ROUND_ITEMS_MAX`] until the other tasks have run. The two
//! lines of larger reads each have the thread of a [`LargeReadQueue`].
//!
//! A broker or a follower forwards reads on the connection of its writes, whose responses wait for those of the reads. So
//! forwarded reads have a line of their own, except for the largest.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::FutureExt;
use tokio::sync::Mutex;
use tokio::task::yield_now;

use crate::controller::BoxedFuture;
use crate::controller::forwarded_request_codec::CALL_KEY;
use crate::controller::large_reads::{LargeReadQueue, SMALL_READ_ITEMS_MAX};
use crate::system::environment::spawn;
use yakt_core::api::{self, ApiHandler};
use yakt_core::base::ids::header::PEER_KEY_MIN;

/// The largest read of each line that runs on the workers. An item is a topic, a partition or another object, and takes
/// at most about 0.4 µs.
const WORKER_LINES_ITEMS_MAX: [usize; 3] = [10, 100, 1_000];
/// The work of one line after which the other tasks run. It takes less than a millisecond.
pub(super) const ROUND_ITEMS_MAX: usize = 2_000;
/// Each turn also counts this much, for the system calls of its request.
const ITEMS_PER_TURN: usize = 50;
/// So many bytes of a request count as one item.
const REQUEST_BYTES_PER_ITEM: usize = 32;

/// The items of a request of this size.
pub(super) fn request_items(bytes: usize) -> usize {
    bytes / REQUEST_BYTES_PER_ITEM
}

/// The lines of one node.
pub(super) struct ReadLines {
    on_workers: [ReadTurns; WORKER_LINES_ITEMS_MAX.len()],
    forwarded_reads: ReadTurns,
    medium_reads: LargeReadQueue,
    pub(super) large_reads: LargeReadQueue,
    /// For checking and decoding long requests: reads, those of brokers, and all others.
    long_requests: [Arc<ReadTurns>; 3],
    /// For sending the parts of long responses.
    pub(super) long_responses: Arc<ReadTurns>,
}

/// Who has sent a read to this node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadSender {
    Client,
    /// A broker or a follower, for its client.
    Forwarder,
}

/// Where a read waits and runs.
pub(super) enum ReadLine<'a> {
    OnWorkers(&'a ReadTurns),
    OnThread(&'a LargeReadQueue),
}

impl ReadLines {
    pub(super) fn new() -> Self {
        Self {
            on_workers: Default::default(),
            forwarded_reads: ReadTurns::default(),
            medium_reads: LargeReadQueue::new("kafka-medium"),
            large_reads: LargeReadQueue::new("kafka-reads"),
            long_requests: Default::default(),
            long_responses: Arc::default(),
        }
    }

    /// The line for a long request with this API key. Raft's requests never wait, writes do not wait for reads, and brokers
    /// do not wait for clients.
    pub(super) fn line_for_long_request(&self, key: i16) -> Option<&Arc<ReadTurns>> {
        let [reads, from_brokers, others] = &self.long_requests;
        match api::find(key) {
            Some(api) if matches!(api.kind, ApiHandler::Read(_)) => Some(reads),
            Some(api) if api.is_from_nodes() => Some(from_brokers),
            None if (PEER_KEY_MIN..CALL_KEY).contains(&key) => None,
            _ => Some(others),
        }
    }

    /// The line for work on this many items.
    pub(super) fn line_for(&self, items: usize, sender: ReadSender) -> ReadLine<'_> {
        if sender == ReadSender::Forwarder && items <= SMALL_READ_ITEMS_MAX {
            return ReadLine::OnWorkers(&self.forwarded_reads);
        }
        let mut worker_lines = WORKER_LINES_ITEMS_MAX.iter().zip(&self.on_workers);
        match worker_lines.find(|(items_max, _)| items <= **items_max) {
            Some((_, turns)) => ReadLine::OnWorkers(turns),
            None if items <= SMALL_READ_ITEMS_MAX => ReadLine::OnThread(&self.medium_reads),
            None => ReadLine::OnThread(&self.large_reads),
        }
    }

    /// Waits for a turn for work that cannot leave the workers. Much work waits in their last line.
    pub(super) async fn wait_on_workers(&self, items: usize, sender: ReadSender) {
        let [.., last_line] = &self.on_workers;
        match self.line_for(items.min(SMALL_READ_ITEMS_MAX), sender) {
            ReadLine::OnWorkers(turns) => turns.take(items).await,
            ReadLine::OnThread(_) => last_line.take(items).await,
        }
    }
}

/// One line on the workers. It has the items that have been taken since its last pause, and its lock keeps the order.
/// A line is at most as long as there are connections.
#[derive(Default)]
pub(super) struct ReadTurns(Mutex<usize>);

impl ReadTurns {
    /// Returns when the caller may work on this many items, which is at once unless the round is used up. The caller
    /// holds nothing afterwards. Until then it must poll the future whenever it is woken, or the line stands still.
    pub(super) async fn take(&self, items: usize) {
        let mut round_items = self.0.lock().await;
        if *round_items >= ROUND_ITEMS_MAX {
            // The runtime runs its ready tasks and polls the sockets before it continues a task that has yielded. A
            // connection polls its futures more than once in a row, so the task that yields must be another one.
            let _ = spawn(yield_now()).await;
            *round_items = 0;
        }
        add_turn(&mut round_items, items);
    }

    /// Takes a turn if that needs no wait.
    fn try_take(&self, items: usize) -> bool {
        let open_round = self.0.try_lock().ok().filter(|items| **items < ROUND_ITEMS_MAX);
        open_round.map(|mut round_items| add_turn(&mut round_items, items)).is_some()
    }
}

fn add_turn(round_items: &mut usize, items: usize) {
    *round_items = round_items.saturating_add(items).saturating_add(ITEMS_PER_TURN);
}

/// The turn of a connection for a long request or response.
#[derive(Default)]
pub(super) enum ConnectionTurn {
    #[default]
    NotRequested,
    Awaited(BoxedFuture<()>),
    Granted,
}

impl ConnectionTurn {
    /// Continues the wait. The connection calls this whenever it is woken, also if it cannot use the turn now.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        if let Self::Awaited(turn) = self
            && turn.poll_unpin(cx) == Poll::Ready(())
        {
            *self = Self::Granted;
        }
    }

    /// Whether the connection may work on this many items now. If not, it is woken when it may.
    pub(super) fn take(
        &mut self,
        turns: &Arc<ReadTurns>,
        items: usize,
        cx: &mut Context<'_>,
    ) -> bool {
        if matches!(self, Self::NotRequested) {
            if turns.try_take(items) {
                return true;
            }
            let turns = Arc::clone(turns);
            *self = Self::Awaited(Box::pin(async move { turns.take(items).await }));
            self.advance(cx);
        }
        let is_granted = matches!(self, Self::Granted);
        if is_granted {
            *self = Self::NotRequested;
        }
        is_granted
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use super::ReadSender::{Client, Forwarder};
    use super::*;

    const READS: usize = 1_000;

    /// The most reads that run between two runs of another task, until all have run.
    async fn most_reads_in_a_row(read_count: &Arc<AtomicUsize>) -> usize {
        let read_count = Arc::clone(read_count);
        let other_task = tokio::spawn(async move {
            let (mut previous_count, mut longest_wait) = (0, 0);
            while previous_count < READS {
                let current_count = read_count.load(Relaxed);
                longest_wait = longest_wait.max(current_count - previous_count);
                previous_count = current_count;
                yield_now().await;
            }
            longest_wait
        });
        other_task.await.unwrap()
    }

    #[tokio::test]
    async fn other_tasks_run_after_each_round() {
        for items in [0, 100, 1_000, 1_000_000] {
            let (lines, read_count) = (Arc::new(ReadLines::new()), Arc::new(AtomicUsize::new(0)));
            for _ in 0..READS {
                let (lines, read_count) = (Arc::clone(&lines), Arc::clone(&read_count));
                tokio::spawn(async move {
                    lines.wait_on_workers(items, Client).await;
                    read_count.fetch_add(1, Relaxed);
                });
            }
            let reads_per_round = ROUND_ITEMS_MAX.div_ceil(items + ITEMS_PER_TURN);
            assert!(most_reads_in_a_row(&read_count).await <= 2 * reads_per_round, "{items} items");
        }
    }

    #[tokio::test]
    async fn connection_that_polls_in_a_loop_gets_one_round() {
        let (turns, mut turn) = (Arc::default(), ConnectionTurn::default());
        for _ in 0..3 {
            let count_turns = |cx: &mut Context<'_>| {
                let attempts = (0..10).filter(|_| {
                    turn.advance(cx);
                    turn.take(&turns, ROUND_ITEMS_MAX, cx)
                });
                Some(attempts.count()).filter(|count| *count > 0).map_or(Poll::Pending, Poll::Ready)
            };
            assert_eq!(poll_fn(count_turns).await, 1);
        }
    }

    #[tokio::test]
    async fn small_and_forwarded_reads_do_not_wait_in_the_lines_of_others() {
        let lines = ReadLines::new();
        lines.wait_on_workers(ROUND_ITEMS_MAX, Client).await;
        assert!(lines.wait_on_workers(1_000, Client).now_or_never().is_none());
        assert!(lines.wait_on_workers(1_000, Forwarder).now_or_never().is_some());
        assert!(lines.wait_on_workers(100, Client).now_or_never().is_some());
        let _running_read = lines.large_reads.permits().acquire_owned().await;
        let ReadLine::OnThread(queue) = lines.line_for(SMALL_READ_ITEMS_MAX, Client) else {
            panic!()
        };
        assert_eq!(queue.run(|| "answered").await, Ok("answered"));
    }
}
