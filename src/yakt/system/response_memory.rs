//! Limits the memory of responses that clients have not read yet, for Kafka's protocol and HTTP together.
//!
//! The size of a response is known only when it exists. So one that finds no memory is dropped, waits for that much, and is
//! created again. A response that has its memory is sent to its end, unless its client reads too slowly while others wait.

use std::fmt::Display;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};

use yakt_core::base::locks::lock;

/// A response up to this size is not counted, and never waits.
pub(crate) const SMALL_RESPONSE_BYTES_MAX: usize = 16 * 1024;
/// Responses up to this size have memory of their own, so that they do not wait behind lists of the whole cluster.
const MEDIUM_RESPONSE_BYTES_MAX: usize = 256 * 1024;
/// The memory for all larger responses. A single one beyond it takes all of it.
const LARGE_RESPONSES_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Medium responses have this fraction (a quarter) of that.
const MEDIUM_DIVISOR: usize = 4;

/// While others wait for memory, a client must take this many bytes a second on average, or its connection is closed.
const READ_RATE_MIN: u32 = 4 * 1024;
/// A client may fall this far behind that rate.
const READ_GRACE_TIME: Duration = Duration::from_secs(10);
/// How often a client that is too slow looks whether others wait, and how often the log names such clients.
const SLOW_CLIENT_INTERVAL: Duration = Duration::from_secs(1);

/// The memory for responses. Those that wait get it in the order of arrival, and each connection has at most one.
#[derive(Debug)]
pub(crate) struct ResponseMemory {
    medium: Pool,
    large: Pool,
    waiting_count: AtomicUsize,
    last_warning_at: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Pool {
    free_bytes: Arc<Semaphore>,
    total_bytes: usize,
}

/// The memory of one response. Clones share it.
#[derive(Clone)]
pub(crate) struct Reservation(Arc<OwnedSemaphorePermit>);

impl ResponseMemory {
    /// The memory that all listeners share.
    pub(crate) fn of_process() -> &'static Arc<Self> {
        static MEMORY: LazyLock<Arc<ResponseMemory>> =
            LazyLock::new(|| ResponseMemory::new(LARGE_RESPONSES_BYTES_MAX));
        &MEMORY
    }

    pub(crate) fn new(large_bytes: usize) -> Arc<Self> {
        let pool =
            |total_bytes| Pool { free_bytes: Arc::new(Semaphore::new(total_bytes)), total_bytes };
        Arc::new(Self {
            medium: pool(large_bytes / MEDIUM_DIVISOR),
            large: pool(large_bytes),
            waiting_count: AtomicUsize::new(0),
            last_warning_at: Mutex::default(),
        })
    }

    /// `None`: this much is not free, or others wait for it.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let (free_bytes, count) = self.pool_for(bytes);
        free_bytes.try_acquire_many_owned(count).ok().map(|permit| Reservation(Arc::new(permit)))
    }

    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        struct Waiting<'a>(&'a AtomicUsize);
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Relaxed);
            }
        }
        self.waiting_count.fetch_add(1, Relaxed);
        let _waiting = Waiting(&self.waiting_count);
        let (free_bytes, count) = self.pool_for(bytes);
        let permit = free_bytes.acquire_many_owned(count).await;
        Reservation(Arc::new(permit.expect("the semaphore is never closed")))
    }

    pub(crate) fn used_bytes(&self) -> usize {
        [&self.medium, &self.large]
            .map(|pool| pool.total_bytes - pool.free_bytes.available_permits())
            .iter()
            .sum()
    }

    /// Logs that the connection of this client was closed for reading too slowly.
    fn log_slow_client(&self, client: impl Display) {
        let mut last_warning_at = lock(&self.last_warning_at);
        if last_warning_at.is_none_or(|time| time.elapsed() >= SLOW_CLIENT_INTERVAL) {
            *last_warning_at = Some(Instant::now());
            tracing::warn!(
                "The connection of the client at {client} was closed, because it read less than {READ_RATE_MIN} bytes of its \
                 response a second. Further such clients of this second are not logged."
            );
        }
    }

    fn pool_for(&self, bytes: usize) -> (Arc<Semaphore>, u32) {
        let pool = if bytes <= MEDIUM_RESPONSE_BYTES_MAX { &self.medium } else { &self.large };
        (Arc::clone(&pool.free_bytes), bytes.min(pool.total_bytes).try_into().unwrap_or(u32::MAX))
    }
}

impl Reservation {
    /// Returns the same bytes, which keep this memory until they are dropped.
    pub(crate) fn hold(&self, bytes: Bytes) -> Bytes {
        struct ReservedBytes(
            Bytes,
            #[expect(dead_code, reason = "it is only dropped")] Reservation,
        );
        impl AsRef<[u8]> for ReservedBytes {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        Bytes::from_owner(ReservedBytes(bytes, self.clone()))
    }

    /// Whether a response still has this memory, apart from this clone.
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// Measures how fast a client takes one response. Only the time in which its socket is full counts.
///
/// A socket takes megabytes at once and then nothing for a long time, so the rate is the average since the first byte.
pub(crate) struct ReadRate {
    /// How long the socket may still be full.
    credit: Duration,
    /// Since when it is full, and the time of the next check.
    stall: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl Default for ReadRate {
    fn default() -> Self {
        Self { credit: READ_GRACE_TIME, stall: None }
    }
}

impl ReadRate {
    /// Notes the result of a write to the socket. Returns whether the connection must close for being too slow, and logs that.
    pub(crate) fn note_write(
        &mut self,
        result: &Poll<io::Result<usize>>,
        memory: &ResponseMemory,
        client: impl Display,
        cx: &mut Context<'_>,
    ) -> bool {
        let is_too_slow = match result {
            Poll::Ready(Ok(bytes)) => {
                self.note_written(*bytes);
                false
            }
            // The kernel ends a connection that has taken nothing for a minute.
            Poll::Ready(Err(error)) => error.kind() == io::ErrorKind::TimedOut,
            Poll::Pending => self.is_too_slow(memory, cx),
        };
        if is_too_slow {
            memory.log_slow_client(client);
        }
        is_too_slow
    }

    fn note_written(&mut self, bytes: usize) {
        let stall_time = self.stall.take().map_or(Duration::ZERO, |(since, _)| since.elapsed());
        let earned_time = Duration::from_secs(bytes as u64) / READ_RATE_MIN;
        self.credit = self.credit.saturating_sub(stall_time) + earned_time;
    }

    /// The socket is full. Returns whether its connection must close now, and otherwise wakes the task for the next check.
    fn is_too_slow(&mut self, memory: &ResponseMemory, cx: &mut Context<'_>) -> bool {
        let (_, timer) =
            self.stall.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(self.credit))));
        while timer.as_mut().poll(cx).is_ready() {
            if memory.waiting_count.load(Relaxed) > 0 {
                return true;
            }
            timer.set(sleep(SLOW_CLIENT_INTERVAL));
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt;
    use tokio::time::timeout;

    use super::*;

    const LARGE: usize = MEDIUM_RESPONSE_BYTES_MAX + 1;

    #[tokio::test]
    async fn large_responses_wait_in_order_and_delay_no_smaller_one() {
        let memory = ResponseMemory::new(3 * LARGE);
        let response = memory.try_reserve(2 * LARGE).unwrap().hold(Bytes::from_static(b"a"));
        let mut largest = Box::pin(memory.reserve(10 * LARGE));
        assert!((&mut largest).now_or_never().is_none());
        assert!(memory.try_reserve(LARGE).is_none(), "another one waits");
        assert!(memory.try_reserve(MEDIUM_RESPONSE_BYTES_MAX / 2).is_some());
        drop(response);
        drop(largest.await);
        assert_eq!((memory.used_bytes(), memory.waiting_count.load(Relaxed)), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_client_is_closed_and_only_while_others_wait() {
        let memory = ResponseMemory::new(LARGE);
        let is_closed_within = async |rate: &mut ReadRate, seconds| {
            let check = poll_fn(|cx| {
                if rate.is_too_slow(&memory, cx) { Poll::Ready(()) } else { Poll::Pending }
            });
            timeout(Duration::from_secs(seconds), check).await.is_ok()
        };
        let _held = memory.try_reserve(LARGE).unwrap();
        let (mut slow, mut steady) = (ReadRate::default(), ReadRate::default());
        assert!(!is_closed_within(&mut slow, 1_000).await);
        let mut waiting = Box::pin(memory.reserve(LARGE));
        assert!((&mut waiting).now_or_never().is_none());
        assert!(is_closed_within(&mut slow, 2).await);
        for _ in 0..10 {
            steady.note_written(100 * READ_RATE_MIN as usize);
            assert!(!is_closed_within(&mut steady, 100).await);
        }
        assert!(is_closed_within(&mut steady, 11).await);
    }
}
