//! Keeps polls from delaying other requests, however many programs poll and however much they read.
//!
//! - Polls take turns, and the HTTP thread serves its other requests between any two turns. A turn is one
//!   short search, or a few pieces of a long response.
//! - Long searches run on a thread of low priority, one after the other.
//! - A commit wakes one task for each combination of kinds that polls wait for, not each poll. That task queues
//!   its polls for a turn if an object of these kinds has changed.
//! - Polls share the JSON of recent changes.

use std::sync::{Arc, Mutex};

use axum::body::Body;
use axum::response::Response;
use futures::{StreamExt, stream};
use tokio::sync::watch;

use crate::controller::large_reads::LargeReadQueue;
use crate::feed::PublishedState;
use crate::http::response::HttpError;
use crate::http::v1::deltas::json_cache::JsonCache;
use crate::system::environment::spawn;
use crate::system::response_memory::ResponseMemory;
use crate::system::turn_queue::TurnQueue;
use yakt_core::base::ids::Offset;
use yakt_core::base::locks::lock;
use yakt_core::image::{Image, ObjectKinds};

/// Most records or tombstones that a search on the HTTP thread looks at.
pub(in crate::http) const SHORT_SEARCH_MAX: usize = 500;
/// Most objects of a reader's own that a search on the HTTP thread looks at. It reads only the offset of most.
pub(in crate::http) const SHORT_SELECTION_MAX: usize = 4 * SHORT_SEARCH_MAX;
/// A response waits for another turn after this many bytes.
const BYTES_PER_TURN: usize = 60 * 1024;

/// The scheduler of a node's polls. Clones share it. Its queues have at most one entry for each connection.
#[derive(Clone)]
pub(crate) struct PollScheduler(Arc<SchedulerState>);

struct SchedulerState {
    turns: TurnQueue,
    long_search_queue: LargeReadQueue,
    /// One for each combination of kinds that has subscribers.
    notifiers: Mutex<Vec<(ObjectKinds, watch::Sender<()>)>>,
    deltas_cache: Arc<JsonCache>,
    records_cache: Arc<JsonCache>,
    memory: Arc<ResponseMemory>,
}

impl Default for PollScheduler {
    fn default() -> Self {
        Self::with_memory(Arc::clone(ResponseMemory::of_process()))
    }
}

impl PollScheduler {
    /// A scheduler whose large responses count towards this memory.
    pub(super) fn with_memory(memory: Arc<ResponseMemory>) -> Self {
        Self(Arc::new(SchedulerState {
            turns: TurnQueue::default(),
            long_search_queue: LargeReadQueue::new("http-polls"),
            notifiers: Mutex::default(),
            deltas_cache: Arc::default(),
            records_cache: Arc::default(),
            memory,
        }))
    }

    /// The memory for the large parts of responses.
    pub(in crate::http) fn memory(&self) -> &ResponseMemory {
        &self.0.memory
    }

    /// Recent changes in the format of `/v1/deltas`.
    pub(super) fn deltas_cache(&self) -> Arc<JsonCache> {
        Arc::clone(&self.0.deltas_cache)
    }

    /// Recent changes in the format of `broker_mgmt` and `client_mgmt`.
    pub(in crate::http) fn records_cache(&self) -> Arc<JsonCache> {
        Arc::clone(&self.0.records_cache)
    }

    /// The queue in which polls take turns.
    pub(in crate::http) fn turns(&self) -> &TurnQueue {
        &self.0.turns
    }

    /// Runs a search: at once if it is short, otherwise in the queue of long searches.
    pub(in crate::http) async fn run_search<T: Send + 'static>(
        &self,
        is_short: bool,
        search: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, HttpError> {
        if is_short {
            return Ok(search());
        }
        Ok(self.0.long_search_queue.run(search).await?)
    }

    /// Returns an equal response, but a long body is made in several turns.
    pub(in crate::http) fn throttle_response_body(&self, response: Response) -> Response {
        response.map(|body| {
            let start = (body.into_data_stream(), self.clone(), 0);
            Body::from_stream(stream::unfold(
                start,
                |(mut chunks, scheduler, mut bytes)| async move {
                    if bytes >= BYTES_PER_TURN {
                        scheduler.turns().wait_for_turn().await;
                        bytes = 0;
                    }
                    let chunk = chunks.next().await?;
                    bytes += chunk.as_ref().map_or(0, |chunk| chunk.len());
                    Some((chunk, (chunks, scheduler, bytes)))
                },
            ))
        })
    }

    /// A channel that changes after each later state that may have changes for a poll of these kinds. It
    /// closes when the node stops.
    pub(super) fn subscribe(
        &self,
        state_receiver: &watch::Receiver<Arc<PublishedState>>,
        kinds: ObjectKinds,
    ) -> watch::Receiver<()> {
        let mut notifiers = lock(&self.0.notifiers);
        if let Some((_, notifier)) =
            notifiers.iter().find(|(notifier_kinds, _)| *notifier_kinds == kinds)
        {
            return notifier.subscribe();
        }
        let (notifier, subscription) = watch::channel(());
        notifiers.push((kinds, notifier.clone()));
        let mut state_receiver = state_receiver.clone();
        let position = ImagePosition::from_image(&state_receiver.borrow_and_update().image);
        spawn(self.clone().notify_subscribers(state_receiver, position, kinds, notifier));
        subscription
    }

    /// Runs until the first commit that finds no subscriber.
    async fn notify_subscribers(
        self,
        mut state_receiver: watch::Receiver<Arc<PublishedState>>,
        mut position: ImagePosition,
        kinds: ObjectKinds,
        notifier: watch::Sender<()>,
    ) {
        loop {
            let has_stopped = state_receiver.changed().await.is_err();
            {
                let mut notifiers = lock(&self.0.notifiers);
                if has_stopped || notifier.is_closed() {
                    return notifiers.retain(|(notifier_kinds, _)| *notifier_kinds != kinds);
                }
            }
            let state = Arc::clone(&state_receiver.borrow_and_update());
            let previous_position =
                std::mem::replace(&mut position, ImagePosition::from_image(&state.image));
            // If tombstones were removed, a poll may need the full state.
            if position.complete_since != previous_position.complete_since
                || state.image.may_have_changed_since(previous_position.end_offset - 1, kinds)
            {
                notifier.send_replace(());
            }
        }
    }
}

/// What a notifier remembers of the last image that it has checked.
struct ImagePosition {
    end_offset: Offset,
    complete_since: Offset,
}

impl ImagePosition {
    fn from_image(image: &Image) -> Self {
        Self { end_offset: image.end_offset(), complete_since: image.complete_since() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::rules::test_cluster::TestCluster;

    #[tokio::test]
    async fn long_searches_run_on_another_thread_and_are_never_rejected() {
        let scheduler = PollScheduler::default();
        let thread_id = || std::thread::current().id();
        assert_eq!(scheduler.run_search(true, thread_id).await.ok(), Some(thread_id()));
        let searches = (0..200).map(|_| scheduler.run_search(false, thread_id));
        let results = futures::future::join_all(searches).await;
        assert!(results.into_iter().all(|result| result.is_ok_and(|id| id != thread_id())));
    }

    #[tokio::test]
    async fn commit_wakes_only_polls_subscribed_to_changed_object_type() {
        let published_state = |fixture: &TestCluster| {
            Arc::new(PublishedState { image: fixture.image.clone(), ..PublishedState::default() })
        };
        let fixture = TestCluster::new().with_brokers(1);
        let (publisher, state_receiver) = watch::channel(published_state(&fixture));
        let scheduler = PollScheduler::default();
        let subscribe = |kinds| -> Vec<_> {
            (0..100).map(|_| scheduler.subscribe(&state_receiver, kinds)).collect()
        };
        let mut of_brokers = subscribe(ObjectKinds::BROKER);
        let mut of_topics = subscribe(ObjectKinds::TOPIC);
        assert_eq!(publisher.receiver_count(), 1 + 2);

        let fixture = fixture.with_topic("a", &[&[1]]);
        publisher.send_replace(published_state(&fixture));
        for subscription in &mut of_topics {
            subscription.changed().await.expect("the node runs");
        }
        tokio::task::yield_now().await;
        assert!(
            of_brokers.iter().all(|subscription| subscription.has_changed().ok() == Some(false))
        );

        drop(of_topics);
        publisher.send_replace(published_state(&fixture.with_fenced_brokers(&[1])));
        of_brokers[0].changed().await.expect("the node runs");
        tokio::task::yield_now().await;
        assert_eq!(publisher.receiver_count(), 1 + 1, "a task without subscribers ends");

        drop(publisher);
        assert!(of_brokers[0].changed().await.is_err());
    }
}
