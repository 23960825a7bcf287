//! What an HTTP connection does: whether its listener can close it without cutting off a request, and when it expires.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use yakt_core::base::locks::lock;

/// Longest wait for the next request after a response. A request that is sent while the connection closes is lost. So
/// this is longer than balancers keep their connections, which is one to ten minutes, and is no usual interval of polls.
const IDLE_TIMEOUT: Duration = Duration::from_secs(620);
/// Longest wait for the first byte of a new connection, and from the first byte of a request to the end of its head.
/// That includes a TLS handshake.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// A new connection without a request counts as idle after this time. A client sends its request right after it has
/// connected, whatever the round trip is.
pub(super) const SILENCE_MAX: Duration = Duration::from_millis(100);
/// A connection counts as idle this long after a response. A request that follows at once needs a round trip, and its turn.
const NEXT_REQUEST_WAIT_MAX: Duration = Duration::from_secs(2);
/// A connection counts as idle this long after a part of a TLS handshake or of a head, which take several round trips.
const PARTIAL_HEAD_WAIT_MAX: Duration = Duration::from_secs(3);

/// What a connection does. Its task sets it, and its listener reads it.
pub(super) struct ConnectionActivity(Mutex<ExchangeStage>);

#[derive(Clone, Copy)]
enum ExchangeStage {
    /// No byte of the next request has arrived.
    Waiting { idle_from: Instant, expires_at: Instant },
    /// A part of a head has arrived.
    Receiving { idle_from: Instant, expires_at: Instant },
    /// Requests are handled, or their responses are produced. With pipelining, one can begin as the other ends.
    Handling { request_count: usize },
    /// The end of a response waits for the socket.
    Sending,
}

impl ExchangeStage {
    fn waiting(idle_after: Duration, timeout: Duration) -> Self {
        let now = Instant::now();
        Self::Waiting { idle_from: now + idle_after, expires_at: now + timeout }
    }

    /// From when the connection counts as idle, and when it expires; `None` while a request is in progress.
    fn idle_times(self) -> Option<(Instant, Instant)> {
        match self {
            Self::Waiting { idle_from, expires_at } | Self::Receiving { idle_from, expires_at } => {
                Some((idle_from, expires_at))
            }
            Self::Handling { .. } | Self::Sending => None,
        }
    }
}

impl ConnectionActivity {
    /// The activity of a connection that was just accepted.
    pub(super) fn new() -> Self {
        Self(Mutex::new(ExchangeStage::waiting(SILENCE_MAX, HEAD_TIMEOUT)))
    }

    /// From when the connection counts as idle; `None` while a request is in progress.
    pub(super) fn idle_from(&self) -> Option<Instant> {
        lock(&self.0).idle_times().map(|(idle_from, _)| idle_from)
    }

    /// Returns when the client has taken too long for its next request.
    pub(super) async fn wait_until_expired(&self) {
        loop {
            let now = Instant::now();
            // No later stage can expire before this.
            let next_check = now + HEAD_TIMEOUT;
            let expires_at = lock(&self.0).idle_times().map_or(next_check, |(_, time)| time);
            if expires_at <= now {
                return;
            }
            sleep_until(expires_at.min(next_check)).await;
        }
    }

    /// Bytes have arrived.
    pub(super) fn note_read(&self) {
        let (mut stage, now) = (lock(&self.0), Instant::now());
        let expires_at = match *stage {
            ExchangeStage::Waiting { .. } => now + HEAD_TIMEOUT,
            ExchangeStage::Receiving { expires_at, .. } => expires_at,
            ExchangeStage::Handling { .. } | ExchangeStage::Sending => return,
        };
        *stage = ExchangeStage::Receiving { idle_from: now + PARTIAL_HEAD_WAIT_MAX, expires_at };
    }

    /// The head of a request has arrived.
    pub(super) fn begin_request(self: &Arc<Self>) -> RequestInProgress {
        let mut stage = lock(&self.0);
        let request_count = match *stage {
            ExchangeStage::Handling { request_count } => request_count + 1,
            _ => 1,
        };
        *stage = ExchangeStage::Handling { request_count };
        RequestInProgress(Arc::clone(self))
    }

    /// The socket has taken all bytes that were written.
    pub(super) fn note_flush(&self) {
        let mut stage = lock(&self.0);
        if matches!(*stage, ExchangeStage::Sending) {
            *stage = ExchangeStage::waiting(NEXT_REQUEST_WAIT_MAX, IDLE_TIMEOUT);
        }
    }
}

/// A request whose response has not been produced to its end.
pub(super) struct RequestInProgress(Arc<ConnectionActivity>);

impl Drop for RequestInProgress {
    fn drop(&mut self) {
        let mut stage = lock(&self.0.0);
        match &mut *stage {
            ExchangeStage::Handling { request_count: request_count @ 2.. } => *request_count -= 1,
            stage => *stage = ExchangeStage::Sending,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[test]
    fn connection_is_not_idle_from_a_request_until_its_response_is_sent() {
        let activity = Arc::new(ConnectionActivity::new());
        let silent_idle_from = activity.idle_from().unwrap();
        activity.note_read();
        assert!(activity.idle_from().unwrap() > silent_idle_from + Duration::from_secs(2));
        for request in [activity.begin_request(), activity.begin_request()] {
            activity.note_read();
            activity.note_flush();
            assert_eq!(activity.idle_from(), None);
            drop(request);
            assert_eq!(activity.idle_from(), None);
        }
        activity.note_flush();
        assert!(activity.idle_from().unwrap() > Instant::now());
    }

    /// The seconds until a new connection expires, while its client does this.
    async fn seconds_until_expiry(client: impl AsyncFnOnce(&Arc<ConnectionActivity>)) -> u64 {
        let (activity, started_at) = (Arc::new(ConnectionActivity::new()), Instant::now());
        let expiry = async {
            activity.wait_until_expired().await;
            started_at.elapsed().as_secs()
        };
        tokio::join!(expiry, client(&activity)).0
    }

    async fn answer_after(seconds: u64, activity: &Arc<ConnectionActivity>) {
        let request = activity.begin_request();
        sleep(Duration::from_secs(seconds)).await;
        drop(request);
        activity.note_flush();
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_connection_between_two_requests_has_the_long_limit() {
        assert_eq!(seconds_until_expiry(async |_| {}).await, 30);
        let long_request = async |activity: &_| answer_after(1_000, activity).await;
        assert_eq!(seconds_until_expiry(long_request).await, 1_000 + 620);
        let slow_head = async |activity: &_| {
            answer_after(0, activity).await;
            for seconds in [100, 10, 10] {
                sleep(Duration::from_secs(seconds)).await;
                activity.note_read();
            }
        };
        assert_eq!(seconds_until_expiry(slow_head).await, 100 + 30);
    }
}
