//! Whether an HTTP connection is idle, so that a listener at its limit can close it without cutting off a request.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use crate::locks::lock;

/// A connection without a request counts as idle after this time. A client sends its request right after it has connected,
/// whatever the round trip is.
const SILENCE_MAX: Duration = Duration::from_millis(100);
/// A connection counts as idle this long after a part of a TLS handshake or of a head, which take several round trips.
const PARTIAL_HEAD_WAIT_MAX: Duration = Duration::from_secs(3);

/// What a connection does. Its task sets it, and its listener reads it.
pub(super) struct ConnectionActivity(Mutex<ExchangeStage>);

#[derive(Clone, Copy)]
enum ExchangeStage {
    /// No request is in progress.
    Waiting { idle_from: Instant },
    /// A request is handled, or a response of unknown length is sent.
    Handling,
    /// A complete response is sent.
    Sending,
}

impl ExchangeStage {
    fn idle_after(duration: Duration) -> Self {
        Self::Waiting { idle_from: Instant::now() + duration }
    }
}

impl ConnectionActivity {
    /// The activity of a connection that was just accepted.
    pub(super) fn new() -> Self {
        Self(Mutex::new(ExchangeStage::idle_after(SILENCE_MAX)))
    }

    /// From when the connection counts as idle; `None` while a request is in progress.
    pub(super) fn idle_from(&self) -> Option<Instant> {
        match *lock(&self.0) {
            ExchangeStage::Waiting { idle_from } => Some(idle_from),
            ExchangeStage::Handling | ExchangeStage::Sending => None,
        }
    }

    /// Bytes have arrived.
    pub(super) fn note_read(&self) {
        let mut stage = lock(&self.0);
        if matches!(*stage, ExchangeStage::Waiting { .. }) {
            *stage = ExchangeStage::idle_after(PARTIAL_HEAD_WAIT_MAX);
        }
    }

    /// The head of a request has arrived.
    pub(super) fn note_request(&self) {
        *lock(&self.0) = ExchangeStage::Handling;
    }

    /// The whole response is ready to be sent.
    pub(super) fn note_response(&self) {
        *lock(&self.0) = ExchangeStage::Sending;
    }

    /// Bytes are written. The head of a response may have been flushed before its body.
    pub(super) fn note_write(&self) {
        let mut stage = lock(&self.0);
        if matches!(*stage, ExchangeStage::Waiting { .. }) {
            *stage = ExchangeStage::Sending;
        }
    }

    /// The socket has taken all bytes that were written.
    pub(super) fn note_flush(&self) {
        let mut stage = lock(&self.0);
        if matches!(*stage, ExchangeStage::Sending) {
            *stage = ExchangeStage::idle_after(SILENCE_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_is_not_idle_from_a_request_until_its_response_is_sent() {
        let activity = ConnectionActivity::new();
        let silent_idle_from = activity.idle_from().unwrap();
        activity.note_read();
        assert!(activity.idle_from().unwrap() > silent_idle_from + Duration::from_secs(2));
        type Step = fn(&ConnectionActivity);
        let steps: [(Step, bool); 8] = [
            (ConnectionActivity::note_request, false),
            (ConnectionActivity::note_read, false),
            (ConnectionActivity::note_write, false),
            (ConnectionActivity::note_flush, false),
            (ConnectionActivity::note_response, false),
            (ConnectionActivity::note_flush, true),
            (ConnectionActivity::note_write, false),
            (ConnectionActivity::note_flush, true),
        ];
        for (number, (step, is_waiting)) in steps.into_iter().enumerate() {
            step(&activity);
            assert_eq!(activity.idle_from().is_some(), is_waiting, "step {number}");
        }
    }
}
