//! The queues for large reads over HTTP: a [`LargeReadQueue`] with a limit of waiting requests, and HTTP's errors.

use std::cell::Cell;
use std::sync::Arc;

use anyhow::Result;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tokio::sync::Semaphore;

use crate::controller::large_reads::{LargeReadQueue, SMALL_READ_ITEMS_MAX};
use crate::http::response::HttpError;
use yakt_core::base::refusal;

/// Maximum number of waiting requests.
const WAITING_MAX: usize = 64;

/// Most items that a read on the HTTP thread looks at. That thread decides no writes, and a page of 100 topics with 100
/// partitions each must fit.
const INLINE_ITEMS_MAX: usize = 2 * SMALL_READ_ITEMS_MAX;

/// An element in JSON takes about as long as looking at this many objects.
pub(crate) const ITEMS_PER_ELEMENT: usize = 5;

/// A queue for one kind of work. Clones share it.
#[derive(Clone)]
pub(crate) struct WorkQueue {
    waiting_permits: Arc<Semaphore>,
    read_queue: LargeReadQueue,
}

/// The queue for long lists of the current state, so that they do not wait for past states.
#[derive(Clone)]
pub(crate) struct ListQueue(pub(crate) WorkQueue);

impl Default for ListQueue {
    fn default() -> Self {
        Self(WorkQueue::new("http-lists"))
    }
}

impl WorkQueue {
    pub(crate) fn new(thread_name: &str) -> Self {
        let waiting_permits = Arc::new(Semaphore::new(WAITING_MAX));
        Self { waiting_permits, read_queue: LargeReadQueue::new(thread_name) }
    }

    /// This queue with a limit of its own, for a download that has begun. It has one request at a time, which is never refused.
    pub(crate) fn for_download(&self) -> Self {
        Self { waiting_permits: Arc::new(Semaphore::new(1)), read_queue: self.read_queue.clone() }
    }

    /// Runs this on the thread of the queue when all earlier work is done.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T, HttpError> {
        let Ok(_waiting) = self.waiting_permits.try_acquire() else {
            let text = "Too many long requests are running. Try again later.";
            return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text));
        };
        self.run_without_limit(work).await
    }

    /// Works like `run`, but for work that must not be refused, such as the next page of a download. The number of connections limits
    /// how much of it waits.
    pub(crate) async fn run_without_limit<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T, HttpError> {
        self.read_queue.run(work).await?.map_err(internal_error)
    }

    /// Creates and encodes a response: at once if it looks at few `items`, and in this queue otherwise.
    pub(crate) async fn respond<R: IntoResponse>(
        &self,
        items: usize,
        build_response: impl FnOnce() -> R + Send + 'static,
    ) -> Response {
        self.run_if_large(items, move || Ok(build_response().into_response())).await.into_response()
    }

    /// Works like `run`, but at once if the work looks at few `items`.
    pub(crate) async fn run_if_large<T: Send + 'static>(
        &self,
        items: usize,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T, HttpError> {
        if items <= INLINE_ITEMS_MAX {
            work().map_err(internal_error)
        } else {
            self.run(work).await
        }
    }

    /// Works like `respond`, but if only the read itself shows how many items it looks at. If it exceeds the budget of a small read, its
    /// result is dropped, and it begins again in this queue.
    pub(crate) async fn respond_with_budget<R: IntoResponse>(
        &self,
        build_response: impl Fn(&ItemBudget) -> R + Send + 'static,
    ) -> Response {
        {
            let budget = ItemBudget::new(INLINE_ITEMS_MAX);
            let inline_response = build_response(&budget);
            if !budget.is_exceeded() {
                return inline_response.into_response();
            }
        }
        self.respond(usize::MAX, move || build_response(&ItemBudget::new(usize::MAX))).await
    }
}

fn internal_error(error: anyhow::Error) -> HttpError {
    tracing::error!("a long request failed: {error:#}");
    refusal::internal().into()
}

/// Counts the topics, partitions and other objects that a read looks at.
pub(crate) struct ItemBudget {
    spent_item_count: Cell<usize>,
    items_max: usize,
}

impl ItemBudget {
    pub(crate) fn new(items_max: usize) -> Self {
        Self { spent_item_count: Cell::new(0), items_max }
    }

    /// Counts these items before the read looks at them. `false`: the read should end, since its result is dropped.
    pub(crate) fn try_consume(&self, items: usize) -> bool {
        self.spent_item_count.set(self.spent_item_count.get().saturating_add(items));
        !self.is_exceeded()
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.spent_item_count.get() > self.items_max
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn only_reads_above_inline_item_limit_are_queued() {
        use futures::FutureExt;

        let queue = WorkQueue::new("reads");
        let count = |items| {
            Box::pin(queue.respond_with_budget(move |budget| {
                (0..items).take_while(|_| budget.try_consume(1)).count().to_string()
            }))
        };
        let text = async |response: Response| {
            axum::body::to_bytes(response.into_body(), usize::MAX).await.expect("it is complete")
        };
        let permit = queue.read_queue.permits().acquire_owned().await;
        let mut large_read = count(INLINE_ITEMS_MAX + 1);
        assert!((&mut large_read).now_or_never().is_none());
        assert_eq!(text(count(INLINE_ITEMS_MAX).await).await, INLINE_ITEMS_MAX.to_string());
        drop(permit);
        assert_eq!(text(large_read.await).await, (INLINE_ITEMS_MAX + 1).to_string());
    }

    #[tokio::test]
    async fn full_queue_rejects_further_work() {
        let queue = WorkQueue::new("reads");
        let (release, release_receiver) = mpsc::channel::<()>();
        let submit = |work: Box<dyn FnOnce() -> Result<()> + Send>| {
            let queue = queue.clone();
            tokio::spawn(async move { queue.run(work).await.is_ok() })
        };
        let first_task = submit(Box::new(move || Ok(release_receiver.recv()?)));
        let other_tasks: Vec<_> = (0..WAITING_MAX).map(|_| submit(Box::new(|| Ok(())))).collect();
        // They run in the order of arrival, and the last one is refused.
        let mut results = Vec::new();
        for (index, other_task) in other_tasks.into_iter().enumerate().rev() {
            if index == WAITING_MAX - 1 {
                assert!(!other_task.await.expect("it ends"));
                release.send(()).expect("it waits");
            } else {
                results.push(other_task.await.expect("it ends"));
            }
        }
        assert!(
            first_task.await.expect("it ends")
                && results.iter().all(|has_succeeded| *has_succeeded)
        );
    }
}
