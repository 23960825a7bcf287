//! Ends a connection in order if a request is answered before its body was read, as after an early refusal.
//!
//! hyper closes such a connection. So the response says `Connection: close`, and the rest of the body is received and dropped:
//! a socket that is closed with unread bytes resets the connection, and a client that still sends then never sees the response.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use futures::{StreamExt, stream};
use hyper::body::Incoming;
use tokio::io::{self, AsyncRead, AsyncReadExt};

use super::connections::BODY_BYTES_MAX;

/// Most time and bytes for the rest of a body.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
const DISCARDED_BYTES_MAX: u64 = 4 * BODY_BYTES_MAX as u64;

/// Whether the last request of a connection has a body that was not read to its end. Clones share that.
#[derive(Clone, Default)]
pub(super) struct UnreadBody(Arc<AtomicBool>);

impl UnreadBody {
    /// The body of the next request.
    pub(super) fn track(&self, body: Incoming) -> Body {
        self.0.store(!body.is_end_stream(), Ordering::Relaxed);
        if body.is_end_stream() {
            return Body::empty();
        }
        let is_unread = Arc::clone(&self.0);
        let end = stream::poll_fn(move |_| {
            is_unread.store(false, Ordering::Relaxed);
            Poll::Ready(None)
        });
        Body::from_stream(Body::new(body).into_data_stream().chain(end))
    }

    pub(super) fn exists(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Reads until the client closes the connection, within the limits.
    pub(super) async fn discard(&self, stream: impl AsyncRead + Unpin) {
        if self.exists() {
            let (mut rest, mut sink) = (stream.take(DISCARDED_BYTES_MAX), io::sink());
            tokio::time::timeout(DISCARD_TIMEOUT, io::copy(&mut rest, &mut sink)).await.ok();
        }
    }
}
