//! Lets the next entries carry a new commit index, while writes follow each other without a pause.
//!
//! openraft sends each follower a request without entries as soon as the commit index rises. For a client that waits for
//! each write, that doubles the requests, and the followers handle the extra one just when the next entry arrives. So
//! during a burst such a request waits for [`LINGER`], and is left out if another one follows. openraft needs no response
//! for it, because the response to a later request acknowledges all earlier ones.
//!
//! A client of a follower cannot send its next write before that follower has the commit index. So a wait in vain ends
//! the burst, and at most one in [`BURST_WRITES_MIN`] of its writes is delayed.

use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, timeout_at};

use crate::quorum::openraft_types::TypeConfig;

type AppendRequest = AppendEntriesRequest<TypeConfig>;

/// The longest wait for the next entries. tokio rounds it up by at most another millisecond.
const LINGER: Duration = Duration::from_millis(1);
/// A burst begins when entries have followed a commit within [`LINGER`] so many times in a row.
const BURST_WRITES_MIN: u32 = 32;

/// These requests, without those that only carry a commit index and are followed by another one during a burst.
pub(super) fn coalesce_commit_requests<S>(requests: S) -> BoxStream<'static, AppendRequest>
where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    CommitLinger { requests: requests.fuse(), linger: LINGER, deadline: None, quick_write_count: 0 }
        .into_stream()
}

struct CommitLinger<S> {
    requests: S,
    linger: Duration,
    /// The end of the linger of the first commit since the last entries.
    deadline: Option<Instant>,
    /// How many times in a row entries have come before the deadline.
    quick_write_count: u32,
}

impl<S: Stream<Item = AppendRequest> + Send + Unpin + 'static> CommitLinger<S> {
    fn into_stream(self) -> BoxStream<'static, AppendRequest> {
        stream::unfold(self, |mut state| async { Some((state.next().await?, state)) }).boxed()
    }

    async fn next(&mut self) -> Option<AppendRequest> {
        let mut request = self.requests.next().await?;
        while request.entries.is_empty() {
            let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + self.linger);
            if self.quick_write_count < BURST_WRITES_MIN {
                return Some(request);
            }
            let Ok(Some(next_request)) = timeout_at(deadline, self.requests.next()).await else {
                (self.quick_write_count, self.deadline) = (0, None);
                return Some(request);
            };
            request = next_request;
        }
        if let Some(deadline) = self.deadline.take() {
            let is_quick = self.quick_write_count >= BURST_WRITES_MIN || Instant::now() <= deadline;
            self.quick_write_count =
                if is_quick { self.quick_write_count.saturating_add(1) } else { 0 };
        }
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use openraft::entry::RaftEntry;
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

    use super::*;
    use crate::quorum::openraft_types::{LogEntry, Vote, log_id};

    /// A linger that no test outlasts.
    const LONG_LINGER: Duration = Duration::from_secs(3_600);

    fn commit_request(index: u64) -> AppendRequest {
        AppendRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, index)),
            entries: Vec::new(),
            leader_commit: Some(log_id(1, index)),
        }
    }

    fn entry_request(index: u64) -> AppendRequest {
        AppendRequest {
            entries: vec![LogEntry::new_blank(log_id(1, index))],
            ..commit_request(index - 1)
        }
    }

    /// The number of entries and the commit index.
    fn request_summary(request: AppendRequest) -> (usize, u64) {
        (request.entries.len(), request.leader_commit.unwrap().index)
    }

    /// The sender of requests, and a stream that has seen so many quick writes.
    fn stream_after_writes(
        linger: Duration,
        quick_write_count: u32,
    ) -> (UnboundedSender<AppendRequest>, BoxStream<'static, (usize, u64)>) {
        let (sender, mut receiver) = unbounded_channel();
        let requests = stream::poll_fn(move |context| receiver.poll_recv(context));
        let state = CommitLinger { requests, linger, deadline: None, quick_write_count };
        (sender, state.into_stream().map(request_summary).boxed())
    }

    #[tokio::test]
    async fn burst_piggybacks_commit_on_next_entries() {
        let (sender, mut output) = stream_after_writes(LONG_LINGER, 0);
        for index in 1..=u64::from(BURST_WRITES_MIN) + 2 {
            sender.send(commit_request(index)).unwrap();
            let expected = (index <= u64::from(BURST_WRITES_MIN)).then_some(Some((0, index)));
            assert_eq!(output.next().now_or_never(), expected);
            sender.send(entry_request(index + 1)).unwrap();
            assert_eq!(output.next().await, Some((1, index)));
        }
    }

    #[tokio::test]
    async fn spaced_writes_send_commit_immediately() {
        let (sender, mut output) = stream_after_writes(LINGER, BURST_WRITES_MIN - 1);
        for index in 1..=3 {
            sender.send(commit_request(index)).unwrap();
            assert_eq!(output.next().now_or_never(), Some(Some((0, index))));
            tokio::time::sleep(LINGER * 2).await;
            sender.send(entry_request(index + 1)).unwrap();
            assert_eq!(output.next().await, Some((1, index)));
        }
    }

    #[tokio::test]
    async fn linger_timeout_sends_commit_and_ends_burst() {
        let (sender, mut output) = stream_after_writes(LINGER, BURST_WRITES_MIN);
        let started_at = Instant::now();
        sender.send(commit_request(50)).unwrap();
        sender.send(commit_request(51)).unwrap();
        assert_eq!(output.next().await, Some((0, 51)));
        assert!(started_at.elapsed() >= LINGER);
        sender.send(commit_request(52)).unwrap();
        assert_eq!(output.next().now_or_never(), Some(Some((0, 52))));
    }

    #[tokio::test]
    async fn pending_commit_is_sent_at_stream_end() {
        let (sender, output) = stream_after_writes(LONG_LINGER, BURST_WRITES_MIN);
        sender.send(commit_request(50)).unwrap();
        drop(sender);
        assert_eq!(output.collect::<Vec<_>>().await, [(0, 50)]);
    }
}
