//! The lines in which the requests of Kafka's protocol wait, so that a small one never waits behind many large ones.
//!
//! Raft does not depend on these sizes, because reads never run on its threads (`connection_threads.rs`).
//!
//! | line | waits in | on the threads |
//! |---|---|---|
//! | reads of up to 10, 100 and 1,000 items | a [`TurnQueue`] each | of clients |
//! | reads of up to 10,000 items, and larger ones | a [`LargeReadQueue`] each | of that queue |
//! | forwarded reads of up to 10,000 items, for which the writes of their connection wait | a [`TurnQueue`] | of clients |
//! | the parts of long responses | a [`TurnQueue`] | of clients |
//! | long requests, to be decoded | a [`TurnQueue`] for each group of threads | of their connection |

use crate::controller::forwarded_request_codec::CALL_KEY;
use crate::controller::large_reads::{LargeReadQueue, SMALL_READ_ITEMS_MAX};
use crate::system::turn_queue::TurnQueue;
use yakt_core::base::ids::header::PEER_KEY_MIN;

use super::connection_threads::ThreadGroup;

/// The largest read of each line on the threads of clients. An item is a topic, a partition or another object.
const TURN_LINES_ITEMS_MAX: [usize; 3] = [10, 100, 1_000];
/// So many bytes of a request count as one item.
const REQUEST_BYTES_PER_ITEM: usize = 32;

/// The items of a request of this size.
pub(super) fn request_items(bytes: usize) -> usize {
    bytes / REQUEST_BYTES_PER_ITEM
}

/// The lines of one node.
pub(super) struct KafkaLines {
    small_reads: [TurnQueue; TURN_LINES_ITEMS_MAX.len()],
    forwarded_reads: TurnQueue,
    medium_reads: LargeReadQueue,
    pub(super) large_reads: LargeReadQueue,
    long_requests_of_nodes: TurnQueue,
    long_requests_of_clients: TurnQueue,
    pub(super) long_responses: TurnQueue,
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
    InTurns(&'a TurnQueue),
    OnThread(&'a LargeReadQueue),
}

impl KafkaLines {
    pub(super) fn new() -> Self {
        Self {
            small_reads: Default::default(),
            forwarded_reads: TurnQueue::default(),
            medium_reads: LargeReadQueue::new("kafka-medium"),
            large_reads: LargeReadQueue::new("kafka-reads"),
            long_requests_of_nodes: TurnQueue::default(),
            long_requests_of_clients: TurnQueue::default(),
            long_responses: TurnQueue::default(),
        }
    }

    /// The line for a long request with this API key. Raft's requests never wait.
    pub(super) fn line_for_long_request(&self, key: i16, group: ThreadGroup) -> Option<&TurnQueue> {
        match group {
            _ if (PEER_KEY_MIN..CALL_KEY).contains(&key) => None,
            ThreadGroup::Quorum => Some(&self.long_requests_of_nodes),
            ThreadGroup::Clients | ThreadGroup::Logins => Some(&self.long_requests_of_clients),
        }
    }

    /// The line for work on this many items.
    pub(super) fn line_for(&self, items: usize, sender: ReadSender) -> ReadLine<'_> {
        if sender == ReadSender::Forwarder && items <= SMALL_READ_ITEMS_MAX {
            return ReadLine::InTurns(&self.forwarded_reads);
        }
        let mut lines = TURN_LINES_ITEMS_MAX.iter().zip(&self.small_reads);
        match lines.find(|(items_max, _)| items <= **items_max) {
            Some((_, turns)) => ReadLine::InTurns(turns),
            None if items <= SMALL_READ_ITEMS_MAX => ReadLine::OnThread(&self.medium_reads),
            None => ReadLine::OnThread(&self.large_reads),
        }
    }

    /// Waits for a turn for work that cannot leave its task. Much work waits in the last line of small reads.
    pub(super) async fn wait_for_turn(&self, items: usize, sender: ReadSender) {
        let [.., last_line] = &self.small_reads;
        match self.line_for(items.min(SMALL_READ_ITEMS_MAX), sender) {
            ReadLine::InTurns(turns) => turns.take(items).await,
            ReadLine::OnThread(_) => last_line.take(items).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::ReadSender::{Client, Forwarder};
    use super::*;
    use crate::system::turn_queue::ROUND_ITEMS_MAX;

    #[tokio::test]
    async fn small_and_forwarded_reads_do_not_wait_in_the_lines_of_others() {
        let lines = KafkaLines::new();
        lines.wait_for_turn(ROUND_ITEMS_MAX, Client).await;
        assert!(lines.wait_for_turn(1_000, Client).now_or_never().is_none());
        assert!(lines.wait_for_turn(1_000, Forwarder).now_or_never().is_some());
        assert!(lines.wait_for_turn(100, Client).now_or_never().is_some());
        let _running_read = lines.large_reads.permits().acquire_owned().await;
        let ReadLine::OnThread(queue) = lines.line_for(SMALL_READ_ITEMS_MAX, Client) else {
            panic!()
        };
        assert_eq!(queue.run(|| "answered").await, Ok("answered"));
    }
}
