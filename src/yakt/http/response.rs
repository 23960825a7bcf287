//! HTTP responses: JSON, a status, and the headers that name the state of the response.

use std::convert::Infallible;
use std::{fmt, mem};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{FutureExt, stream};
use kafka_protocol::error::ResponseError;
use serde::Serialize;
use serde_json::json;
use tokio::sync::{Semaphore, mpsc};

use yakt_core::base::ids::{Offset, Stamp};
use yakt_core::base::refusal::Refusal;
use yakt_core::image::Image;
use yakt_core::settings::listeners::HttpListener;

/// The end offset of the state in a response.
pub(super) const OFFSET: HeaderName = HeaderName::from_static("yakt-offset");
/// The log time of the last change in an answer, in milliseconds since 1970.
pub(super) const TIME: HeaderName = HeaderName::from_static("yakt-time");
/// `true`: the response is the full state, not a difference.
const FULL: HeaderName = HeaderName::from_static("yakt-full");

/// The memory for a piece of a long response. A client that reads slowly holds one piece.
pub(super) const CHUNK_BYTES: usize = 16 * 1024;
/// The memory for each further piece of the first [`LARGE_CHUNKS_MAX`] responses. Larger pieces halve the kernel's time.
const LARGE_CHUNK_BYTES: usize = 64 * 1024;
/// Most responses with large pieces at a time.
const LARGE_CHUNKS_MAX: usize = 128;
/// A piece ends when it has less room than this, so that the next element seldom makes it grow.
const ELEMENT_BYTES: usize = 1024;
/// Most elements that a response leaves out before other requests run.
const OMITTED_ELEMENTS_MAX: usize = 500;

/// A response: 200, JSON, and the state that it describes.
pub(super) struct JsonReply<T> {
    /// What becomes JSON.
    pub(super) body: T,
    /// End offset and log time of that state.
    pub(super) stamp: Stamp,
}

impl<T> JsonReply<T> {
    /// A response that describes the end of this image.
    pub(super) fn at_image_end(image: &Image, body: T) -> Self {
        Self { body, stamp: end_stamp(image) }
    }
}

/// The end of an image, as the headers of a response name it.
pub(super) fn end_stamp(image: &Image) -> Stamp {
    Stamp { offset: image.end_offset(), time: image.last_time() }
}

impl<T: Serialize> IntoResponse for JsonReply<T> {
    fn into_response(self) -> Response {
        let mut response = json_response(&self.body);
        set_state_headers(response.headers_mut(), self.stamp);
        response
    }
}

/// JSON with a final line feed, so that the prompt of a shell does not follow it in the same line.
pub(super) fn json_response(value: &impl Serialize) -> Response {
    let Ok(mut body) = serde_json::to_vec(value) else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    body.push(b'\n');
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// A JSON response that may name every partition, so it is written while it is sent. `is_full_state`: it is the full
/// state.
pub(super) fn stream_json<W>(
    is_full_state: bool,
    stamp: Stamp,
    write: impl FnOnce(BodyStream) -> W,
) -> Response
where
    W: Future<Output = ()> + Send + 'static,
{
    static LARGE_CHUNKS: Semaphore = Semaphore::const_new(LARGE_CHUNKS_MAX);
    let (sender, mut receiver) = mpsc::channel(1);
    let mut writer = Box::pin(write(BodyStream { sender, large_chunks: &LARGE_CHUNKS }).fuse());
    let body = stream::poll_fn(move |context| {
        // When the writer ends, it closes the channel.
        let _ = writer.as_mut().poll(context);
        receiver.poll_recv(context).map(|chunk| chunk.map(Ok::<Bytes, Infallible>))
    });
    let full_header = if is_full_state { "true" } else { "false" };
    let headers = [(header::CONTENT_TYPE, "application/json"), (FULL, full_header)];
    let mut response = (headers, Body::from_stream(body)).into_response();
    set_state_headers(response.headers_mut(), stamp);
    response
}

/// The body of a long response.
pub(super) struct BodyStream {
    sender: mpsc::Sender<Bytes>,
    large_chunks: &'static Semaphore,
}

impl BodyStream {
    /// Sends a piece before the rest of the body, without a copy.
    pub(super) async fn send(&self, piece: Bytes) {
        // Both fail if the client has gone. Nothing is made ahead while the piece waits.
        let _ = self.sender.send(piece).await;
        let _ = self.sender.reserve().await;
    }

    /// Writes the whole body, with commas between the elements. They are created as the client reads. `None` stands for
    /// an element that is left out, so that a long series of these does not block the thread.
    pub(super) async fn write<T>(
        self,
        prefix: &[u8],
        elements: impl Iterator<Item = Option<T>>,
        write_element: impl Fn(T, &mut Vec<u8>),
        suffix: &[u8],
    ) {
        let (mut chunk_bytes, mut large_chunk_permit) = (CHUNK_BYTES, None);
        let mut chunk = Vec::with_capacity(chunk_bytes);
        chunk.extend(prefix);
        let (mut is_first, mut omitted_count) = (true, 0);
        for element in elements {
            let Some(element) = element else {
                omitted_count += 1;
                if omitted_count % OMITTED_ELEMENTS_MAX == 0 {
                    tokio::task::yield_now().await;
                }
                continue;
            };
            if !mem::take(&mut is_first) {
                chunk.push(b',');
            }
            write_element(element, &mut chunk);
            if chunk.len() + ELEMENT_BYTES > chunk_bytes {
                chunk.shrink_to(chunk_bytes);
                let _ = self.sender.send(mem::take(&mut chunk).into()).await;
                // No piece is made ahead, because thousands of responses can wait for their turn.
                if self.sender.reserve().await.is_err() {
                    return;
                }
                large_chunk_permit =
                    large_chunk_permit.or_else(|| self.large_chunks.try_acquire().ok());
                chunk_bytes =
                    if large_chunk_permit.is_some() { LARGE_CHUNK_BYTES } else { CHUNK_BYTES };
                chunk.reserve_exact(chunk_bytes);
            }
        }
        chunk.extend(suffix);
        chunk.push(b'\n');
        // This fails if the client has gone.
        let _ = self.sender.send(chunk.into()).await;
    }
}

/// Adds the headers that name the state of a response, unless it has them already.
pub(super) fn set_state_headers(headers: &mut HeaderMap, stamp: Stamp) {
    headers.entry(OFFSET).or_insert_with(|| stamp.offset.into());
    headers.entry(TIME).or_insert_with(|| stamp.time.into());
}

/// Marks a response with the status 401, or a refusal because of a permission that another user may have. It holds the
/// message.
#[derive(Clone)]
pub(super) struct AccessRefusal(pub(super) String);

/// Why a write has no result.
#[derive(Debug)]
pub(super) enum WriteError {
    /// It was refused, or its outcome is unknown.
    Refused(Refusal),
    /// It is committed, but this node has not reached its end offset yet.
    Behind(Offset),
}

impl From<Refusal> for WriteError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// An error response.
#[derive(Debug)]
pub(crate) struct HttpError {
    status: StatusCode,
    message: String,
    /// Whether the caller lacks a permission.
    is_permission_denied: bool,
    /// The write succeeded nevertheless. States from this end offset on include it.
    written_offset: Option<Offset>,
    /// The requested state is too old. This is the oldest one.
    oldest_state_stamp: Option<Stamp>,
    /// The listeners of a node that can answer the request.
    other_nodes: Vec<String>,
}

impl HttpError {
    /// An error with this status and message.
    pub(super) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self {
            status,
            message: text.into(),
            is_permission_denied: false,
            written_offset: None,
            oldest_state_stamp: None,
            other_nodes: Vec::new(),
        }
    }
    /// 400.
    pub(super) fn bad_request(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }
    /// 410: the requested state is too old.
    pub(super) fn history_deleted(oldest_state: Stamp) -> Self {
        let text = format!(
            "History before offset {} is deleted on this node. Another node may still have it.",
            oldest_state.offset
        );
        Self { oldest_state_stamp: Some(oldest_state), ..Self::new(StatusCode::GONE, text) }
    }
    pub(super) fn is_history_deleted(&self) -> bool {
        self.oldest_state_stamp.is_some()
    }
    /// Names the listeners at which a client can repeat the request.
    pub(super) fn with_other_nodes(self, listeners: impl Iterator<Item = HttpListener>) -> Self {
        Self { other_nodes: listeners.map(|listener| listener.to_string()).collect(), ..self }
    }
    /// The sentences of the error.
    pub(super) fn into_message(self) -> String {
        self.message
    }
    /// 404.
    pub(super) fn not_found(text: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }
}

impl From<Refusal> for HttpError {
    fn from(refusal: Refusal) -> Self {
        use ResponseError::{ClusterAuthorizationFailed, TopicAuthorizationFailed};
        let status = StatusCode::from_u16(refusal.http_status());
        let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let is_permission_denied =
            [ClusterAuthorizationFailed, TopicAuthorizationFailed].contains(&refusal.code);
        Self { is_permission_denied, ..Self::new(status, refusal.text) }
    }
}

impl From<WriteError> for HttpError {
    fn from(error: WriteError) -> Self {
        let offset = match error {
            WriteError::Refused(refusal) => return refusal.into(),
            WriteError::Behind(offset) => offset,
        };
        let text = "Write committed, but this node has not applied it yet.";
        Self { written_offset: Some(offset), ..Self::new(StatusCode::GATEWAY_TIMEOUT, text) }
    }
}

impl fmt::Display for HttpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.status, self.message)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let body = match (self.written_offset, self.status) {
            (Some(_), _) => json!({ "error": self.message, "outcome": "written" }),
            (None, StatusCode::GONE) => {
                let oldest_state = self
                    .oldest_state_stamp
                    .map(|stamp| json!({ "offset": stamp.offset, "time": stamp.time }));
                json!({ "error": self.message, "oldest": oldest_state })
            }
            (None, StatusCode::GATEWAY_TIMEOUT) => {
                json!({ "error": self.message, "outcome": "unknown" })
            }
            _ if !self.other_nodes.is_empty() => {
                json!({ "error": self.message, "other_nodes": self.other_nodes })
            }
            _ => json!({ "error": self.message }),
        };
        let mut response = (self.status, json_response(&body)).into_response();
        if let Some(offset) = self.written_offset {
            response.headers_mut().insert(OFFSET, offset.into());
        }
        if self.is_permission_denied || self.status == StatusCode::UNAUTHORIZED {
            response.extensions_mut().insert(AccessRefusal(self.message));
        }
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            // An election takes less than that.
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;

    #[tokio::test]
    async fn only_a_limited_number_of_responses_has_large_pieces() {
        static ONE_PERMIT: Semaphore = Semaphore::const_new(1);
        let begin_response = || {
            let write_number =
                |number: u32, chunk: &mut Vec<u8>| chunk.extend(number.to_string().bytes());
            let write = async move |body| {
                let body = BodyStream { large_chunks: &ONE_PERMIT, ..body };
                body.write(b"[", (0..30_000).map(Some), write_number, b"]").await;
            };
            let body = stream_json(true, end_stamp(&Image::default()), write).into_body();
            body.into_data_stream().map(Result::unwrap)
        };
        let largest_piece_kib = async || {
            let pieces: Vec<_> = begin_response().collect().await;
            let numbers: Vec<u32> = serde_json::from_slice(&pieces.concat()).unwrap();
            assert!(numbers.into_iter().eq(0..30_000));
            pieces.into_iter().map(|piece| piece.try_into_mut().unwrap().capacity() / 1024).max()
        };
        let mut slow_reader = begin_response();
        assert!(slow_reader.next().await.is_some() && slow_reader.next().await.is_some());
        assert_eq!(largest_piece_kib().await, Some(16));
        drop(slow_reader);
        assert_eq!(largest_piece_kib().await, Some(64));
    }
}
