//! One HTTP/1 request on a connection of its own, for the clients of nodes and of identity providers.
//!
//! Callers connect, and set their own limits of time and size. `http-body-util` would replace only [`next_chunk`]: its
//! functions for whole bodies have no timeout between chunks.

use std::future::poll_fn;
use std::pin::Pin;

use anyhow::Result;
use bytes::Bytes;
use hyper::body::{Body, Incoming};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Sends the request, and waits for the head of the response. The connection ends with the response, or when this
/// future or the body is dropped.
pub(crate) async fn send_request(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<String>,
) -> Result<Response<Incoming>> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The connection makes progress only while it is polled. Its errors reach the response or the body.
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}

/// The next chunk of a response; `None`: it is complete.
pub(crate) async fn next_chunk(body: &mut Incoming) -> Option<Result<Bytes>> {
    let frame = poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await?;
    Some(frame.map(|frame| frame.into_data().unwrap_or_default()).map_err(Into::into))
}
