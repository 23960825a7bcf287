//! Gives each large HTTP response its part of the [`ResponseMemory`].

use std::convert::Infallible;
use std::io;
use std::sync::Mutex;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tokio::time::timeout;

use super::response::HttpError;
use crate::system::response_memory::{
    ReadRate, Reservation, ResponseMemory, SMALL_RESPONSE_BYTES_MAX,
};
use yakt_core::base::locks::lock;

/// Longest wait for memory. Proxies give up after 50 seconds.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(45);
/// These routes send small pieces. A copy of their requests would take memory for as long as they wait.
const WAITING_ROUTES: [&str; 2] = ["/v1/deltas", "/v1/watch"];

/// The extension of a response that is sent as a stream, but holds this many bytes at a time.
#[derive(Clone, Copy)]
pub(super) struct HeldBytes(pub(super) usize);

/// The extension of a stream that begins with one large piece, which has this memory until it is sent.
#[derive(Clone)]
pub(super) struct HeldPiece(pub(super) Reservation);

/// The extension of a response to another method than GET that has changed nothing, so that a refusal can replace it.
#[derive(Clone, Copy)]
pub(super) struct HasNoEffect;

type ReservedResponse = (Response, Option<Reservation>);

/// Answers a request. If memory is short, a GET waits and is answered again, and another read is refused. The response to a
/// write is always sent.
pub(super) fn respond_with_memory(
    router: &TowerToHyperService<Router>,
    request: Request,
) -> impl Future<Output = ReservedResponse> + use<> {
    let (parts, body) = request.into_parts();
    let is_repeatable = parts.method == Method::GET && !WAITING_ROUTES.contains(&parts.uri.path());
    let repetition = is_repeatable.then(|| Box::new((router.clone(), parts.clone())));
    router.call(Request::from_parts(parts, body)).then(
        async |Ok(response): Result<Response, Infallible>| {
            let declared_bytes = response.extensions().get().map(|HeldBytes(bytes)| *bytes);
            let bytes =
                declared_bytes.unwrap_or_else(|| response.body().size_hint().lower() as usize);
            if bytes <= SMALL_RESPONSE_BYTES_MAX {
                return (response, None);
            }
            let reservation = ResponseMemory::of_process().try_reserve(bytes);
            let may_wait =
                repetition.is_some() || response.extensions().get::<HasNoEffect>().is_some();
            if reservation.is_some() || !may_wait {
                return (response, reservation);
            }
            drop(response);
            Box::pin(async move {
                if let Some((router, parts)) = repetition.map(|repetition| *repetition)
                    && let Ok(reservation) =
                        wait_for_memory(ResponseMemory::of_process(), bytes).await
                {
                    let Ok(response) = router.call(Request::from_parts(parts, Body::empty())).await;
                    return (response, Some(reservation));
                }
                (no_memory_error().into_response(), None)
            })
            .await
        },
    )
}

/// Waits for the memory of a response, or of a [`HeldPiece`].
pub(super) async fn wait_for_memory(
    memory: &ResponseMemory,
    bytes: usize,
) -> Result<Reservation, HttpError> {
    timeout(MEMORY_WAIT_MAX, memory.reserve(bytes)).await.map_err(|_| no_memory_error())
}

fn no_memory_error() -> HttpError {
    let text = "Other clients have not read their large responses yet. Try again later.";
    HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text)
}

/// The large response that a connection sends, and how fast its client reads it.
#[derive(Default)]
pub(super) struct HeldResponse(Mutex<Option<(Reservation, ReadRate)>>);

impl HeldResponse {
    pub(super) fn begin(&self, reservation: &Reservation) {
        *lock(&self.0) = Some((reservation.clone(), ReadRate::default()));
    }

    /// Frees the memory if the socket has taken the last byte of the response.
    pub(super) fn release_if_sent(&self) {
        lock(&self.0).take_if(|(reservation, _)| !reservation.is_shared());
    }

    /// Returns the result of a write, or an error if the client is too slow.
    pub(super) fn check_write(
        &self,
        result: Poll<io::Result<usize>>,
        client_host: &str,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let Some((_, read_rate)) = &mut *lock(&self.0) else { return result };
        if read_rate.note_write(&result, ResponseMemory::of_process(), client_host, cx) {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        result
    }
}
