//! Produces the next piece of a long response only when the socket has taken the previous one.
//!
//! hyper asks for pieces until it has buffered as much as the head of a request may have, and TLS buffers more. Thousands
//! of clients that read slowly would hold all of that.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

use super::connection_activity::RequestInProgress;
use crate::system::response_memory::Reservation;
use yakt_core::base::locks::lock;

/// Pieces are written together up to this size, so that a short response takes one system call.
const UNSENT_BYTES_MAX: usize = 8 * 1024;

/// The bytes of bodies that a connection has not yet passed to its socket, and the body that waits for that.
#[derive(Default)]
pub(super) struct UnsentBytes(Mutex<(usize, Option<Waker>)>);

impl UnsentBytes {
    /// The socket has taken all bytes that were written.
    pub(super) fn note_flush(&self) {
        let (_, waiting_body) = std::mem::take(&mut *lock(&self.0));
        waiting_body.into_iter().for_each(Waker::wake);
    }

    fn poll_room(&self, cx: &Context<'_>) -> Poll<()> {
        let (bytes, waiting_body) = &mut *lock(&self.0);
        if *bytes < UNSENT_BYTES_MAX {
            return Poll::Ready(());
        }
        *waiting_body = Some(cx.waker().clone());
        Poll::Pending
    }
}

/// The body of a response on a connection.
pub(super) struct PacedBody {
    pub(super) body: axum::body::Body,
    pub(super) unsent_bytes: Arc<UnsentBytes>,
    /// The memory of a large response, which its pieces keep until they are sent.
    pub(super) reservation: Option<Reservation>,
    /// hyper drops a body when it has its last piece, which ends the request.
    pub(super) _request: RequestInProgress,
}

impl Body for PacedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        ready!(self.unsent_bytes.poll_room(cx));
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &frame {
            lock(&self.unsent_bytes.0).0 += frame.data_ref().map_or(0, Bytes::len);
        }
        let hold = |piece| match &self.reservation {
            Some(reservation) => reservation.hold(piece),
            None => piece,
        };
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(hold))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;
    use crate::http::connection_activity::ConnectionActivity;

    #[test]
    fn only_short_pieces_are_produced_ahead_of_the_socket() {
        let pieces = [100, UNSENT_BYTES_MAX, UNSENT_BYTES_MAX, 5];
        let pieces = pieces.map(|length| Ok::<_, Infallible>(vec![0; length]));
        let unsent_bytes = Arc::new(UnsentBytes::default());
        let mut body = PacedBody {
            body: axum::body::Body::from_stream(futures::stream::iter(pieces)),
            unsent_bytes: Arc::clone(&unsent_bytes),
            reservation: None,
            _request: Arc::new(ConnectionActivity::new()).begin_request(),
        };
        let mut context = Context::from_waker(Waker::noop());
        for expected in [&[100, UNSENT_BYTES_MAX][..], &[UNSENT_BYTES_MAX], &[5]] {
            let mut lengths = Vec::new();
            while let Poll::Ready(Some(frame)) = Pin::new(&mut body).poll_frame(&mut context) {
                lengths.push(frame.unwrap().into_data().unwrap().len());
            }
            assert_eq!(lengths, expected);
            unsent_bytes.note_flush();
        }
    }
}
