//! Runs long tasks one after another on blocking threads, so that they delay no other requests.

use std::sync::Arc;

use anyhow::Result;
use axum::http::StatusCode;
use tokio::sync::Semaphore;

use crate::http::response::HttpError;
use crate::refusal;

/// Maximum number of waiting requests.
const WAITING_MAX: usize = 64;

/// A queue for one kind of work. Clones share it.
#[derive(Clone)]
pub(crate) struct WorkQueue {
    waiting: Arc<Semaphore>,
    running: Arc<Semaphore>,
}

/// The queue for long lists of the current state, so that they do not wait for past states.
#[derive(Clone, Default)]
pub(crate) struct ListQueue(pub(crate) WorkQueue);

impl Default for WorkQueue {
    fn default() -> Self {
        let semaphore = |count| Arc::new(Semaphore::new(count));
        Self { waiting: semaphore(WAITING_MAX), running: semaphore(1) }
    }
}

impl WorkQueue {
    /// Runs this on a blocking thread when all earlier work is done.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T, HttpError> {
        let Ok(_waiting) = self.waiting.try_acquire() else {
            let text = "Too many long requests are running. Try again later.";
            return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text));
        };
        let permit = Arc::clone(&self.running).acquire_owned().await;
        let result = tokio::task::spawn_blocking(move || {
            // The work continues if the caller stops waiting, and the next one has to wait for its end.
            let _permit = permit;
            work()
        });
        result.await.map_err(anyhow::Error::from).flatten().map_err(|error| {
            tracing::error!("a long request failed: {error:#}");
            refusal::internal().into()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn full_queue_rejects_further_work() {
        let queue = WorkQueue::default();
        let (release, released) = mpsc::channel::<()>();
        let submit = |work: Box<dyn FnOnce() -> Result<()> + Send>| {
            let queue = queue.clone();
            tokio::spawn(async move { queue.run(work).await.is_ok() })
        };
        let first = submit(Box::new(move || Ok(released.recv()?)));
        let others: Vec<_> = (0..WAITING_MAX).map(|_| submit(Box::new(|| Ok(())))).collect();
        // They run in the order of arrival, and the last one is refused.
        let mut results = Vec::new();
        for (index, other) in others.into_iter().enumerate().rev() {
            if index == WAITING_MAX - 1 {
                assert!(!other.await.expect("it ends"));
                release.send(()).expect("it waits");
            } else {
                results.push(other.await.expect("it ends"));
            }
        }
        assert!(first.await.expect("it ends") && results.iter().all(|succeeded| *succeeded));
    }
}
