//! Runs reads whose cost grows with the cluster, so that they delay neither writes nor small reads.
//!
//! Each kind of large read has a queue with one thread, which runs them in the order of arrival. So any number of
//! clients takes one core, and a kind that takes seconds delays no other kind. The thread has a low priority, and
//! exists only while there is work. It also frees large responses, and so can use their memory for the next one.

use std::sync::Arc;

use bytes::Bytes;
use tokio::runtime;
use tokio::sync::Semaphore;

use crate::system::environment::spawn_blocking_on;
use crate::system::worker_threads::WorkerThreads;
use yakt_core::base::refusal::{self, Refusal};

/// A read that looks at more topics, partitions or other objects than this is large. This many take a few
/// milliseconds at most.
pub const SMALL_READ_ITEMS_MAX: usize = 10_000;

/// Number of reads that one queue runs at a time.
pub const RUNNING_READS_MAX: usize = 1;

/// Added to the nice value of the process. On a core that writes keep busy, reads get a quarter of the time. With a
/// tenth, searches in the history reach their time limits on a busy host.
#[cfg(target_os = "linux")]
const NICENESS: i32 = 5;

/// The queue of one kind of large reads. Clones share it.
#[derive(Clone)]
pub(crate) struct LargeReadQueue {
    permits: Arc<Semaphore>,
    /// Only the blocking thread of its runtime is used.
    thread: Arc<WorkerThreads>,
}

impl LargeReadQueue {
    /// An empty queue. Linux shows the first 15 bytes of the name.
    pub(crate) fn new(thread_name: &str) -> Self {
        let runtime = runtime::Builder::new_current_thread()
            .max_blocking_threads(RUNNING_READS_MAX)
            .thread_name(thread_name)
            .on_thread_start(lower_thread_priority)
            .build()
            .expect("a runtime without drivers needs nothing from the operating system");
        let permits = Arc::new(Semaphore::new(RUNNING_READS_MAX));
        Self { permits, thread: Arc::new(runtime.into()) }
    }

    /// The permits that running reads hold. No read begins while a caller holds them.
    pub(crate) fn permits(&self) -> Arc<Semaphore> {
        Arc::clone(&self.permits)
    }

    /// Runs `read_fn` after all earlier ones, unless the caller has stopped waiting by then. Fails if it panics.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        read_fn: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        let permit = self.permits().acquire_owned().await;
        let task = spawn_blocking_on(self.thread.handle(), move || {
            // Held until the read ends, even if the caller no longer waits.
            let _permit = permit;
            read_fn()
        });
        task.await.map_err(|_| refusal::internal())
    }

    /// Runs `read_fn` at once if it looks at few `items`, and in this queue otherwise.
    pub(crate) async fn run_if_large<T: Send + 'static>(
        &self,
        items: usize,
        read_fn: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        if items > SMALL_READ_ITEMS_MAX { self.run(read_fn).await } else { Ok(read_fn()) }
    }

    /// Wraps these bytes, which the thread of this queue frees. Freeing megabytes takes milliseconds.
    pub(crate) fn free_after_use(&self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(LargeResponseBytes { bytes, thread: Arc::clone(&self.thread) })
    }
}

/// Bytes that `thread` frees.
struct LargeResponseBytes {
    bytes: Bytes,
    thread: Arc<WorkerThreads>,
}

impl AsRef<[u8]> for LargeResponseBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for LargeResponseBytes {
    fn drop(&mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        self.thread.handle().spawn_blocking(move || drop(bytes));
    }
}

/// Only Linux has a nice value for each thread. If the call is forbidden, reads run at the normal priority.
fn lower_thread_priority() {
    #[cfg(target_os = "linux")]
    let _ = rustix::process::nice(NICENESS);
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    fn thread_name() -> String {
        thread::current().name().unwrap_or_default().to_owned()
    }

    #[tokio::test]
    async fn large_reads_wait_in_order_and_small_ones_do_not() {
        let queue = LargeReadQueue::new("reads");
        let (events, log) = mpsc::channel();
        let queue_read = |items, name| {
            let events = events.clone();
            Box::pin(queue.run_if_large(items, move || events.send(name).unwrap()))
        };
        let permit = queue.permits().acquire_owned().await;
        let mut large_reads =
            ["first", "abandoned", "second"].map(|name| queue_read(SMALL_READ_ITEMS_MAX + 1, name));
        assert!(large_reads.iter_mut().all(|large_read| large_read.now_or_never().is_none()));
        queue_read(SMALL_READ_ITEMS_MAX, "small").await.unwrap();
        let other_kind = LargeReadQueue::new("other reads");
        assert_eq!(other_kind.run(thread_name).await.unwrap(), "other reads");
        let [first_read, abandoned_read, second_read] = large_reads;
        drop((abandoned_read, permit));
        let (second_result, first_result) = tokio::join!(second_read, first_read);
        assert!(first_result.is_ok() && second_result.is_ok());
        assert_eq!(log.try_iter().collect::<Vec<_>>(), ["small", "first", "second"]);
    }

    #[tokio::test]
    async fn panic_fails_only_its_read() {
        let queue = LargeReadQueue::new("reads");
        assert_eq!(queue.run(|| panic!("a bug")).await, Err::<(), _>(refusal::internal()));
        assert_eq!(queue.run(|| 1).await, Ok(1));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn only_the_read_thread_has_a_low_priority() {
        let nice_value = || rustix::process::getpriority_process(None).unwrap();
        let normal = nice_value();
        let read_thread_nice = LargeReadQueue::new("reads").run(nice_value).await.unwrap();
        assert_eq!((nice_value(), read_thread_nice), (normal, (normal + NICENESS).min(19)));
    }

    #[tokio::test]
    async fn read_thread_frees_the_response() {
        struct ReportsDrop(Option<oneshot::Sender<String>>);
        impl AsRef<[u8]> for ReportsDrop {
            fn as_ref(&self) -> &[u8] {
                b"response"
            }
        }
        impl Drop for ReportsDrop {
            fn drop(&mut self) {
                self.0.take().unwrap().send(thread_name()).unwrap();
            }
        }
        let (sender, thread_name_receiver) = oneshot::channel();
        let queue = LargeReadQueue::new("reads");
        let response = queue.free_after_use(Bytes::from_owner(ReportsDrop(Some(sender))));
        assert_eq!(response, &b"response"[..]);
        drop(response);
        assert_eq!(thread_name_receiver.await.unwrap(), "reads");
    }
}
