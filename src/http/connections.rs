//! HTTP connections, with limits for their number, duration and size.
//!
//! Every limit is a constant here. Beyond [`CONNECTIONS_MAX`] no connection is accepted until another one
//! ends. A connection is closed if it sends no request for [`HEADER_TIMEOUT`], or reads nothing of its
//! response for [`UNREAD_WAIT_MAX`](sockets::UNREAD_WAIT_MAX), so that idle clients do not block others for
//! long. The TLS handshake has to end within the time for the first head.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::auth::authorization::ConnectionInfo;
use crate::security::ListenerSecurity;
use crate::settings::listeners::HttpListener;
use crate::sockets::{self, ConnectionStream};

/// Maximum number of connections of a listener.
pub const CONNECTIONS_MAX: usize = 1024;
/// Beyond this number, a connection ends after its first response, and its requests do not wait for changes.
/// So clients that wait for changes do not block health checks.
const KEEP_ALIVE_CONNECTIONS_MAX: usize = CONNECTIONS_MAX - 64;
/// Most headers of a request; more are answered 431.
pub const HEADERS_MAX: usize = 64;
/// Most bytes of a request's head; more are answered 431.
pub(super) const HEAD_BYTES_MAX: usize = 32 * 1024;
/// Most bytes of a request's body; more are answered 413.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// Longest wait for the whole head of a request, after the previous response.
pub(super) const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest wait for a request's whole body; then 408.
pub(super) const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for running responses to end when the node stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after a failed accept, which mostly means too many open files.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Marks a connection that ends after its first response, because others are waiting.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShortConnection;

/// Turns true when the node stops. Responses without an end have to end then.
#[derive(Clone, Debug)]
pub(super) struct ShutdownSignal(pub(super) watch::Receiver<bool>);

/// A listener, with its security settings and its router.
#[derive(Clone)]
pub(super) struct HttpAcceptor {
    /// Its configuration.
    pub(super) listener: HttpListener,
    /// Its security settings.
    pub(super) security: ListenerSecurity,
    /// The router for its requests.
    pub(super) router: Router,
}

/// Accepts and serves connections until `stop` turns true, then waits for running responses.
pub(super) async fn serve_connections(
    socket: TcpListener,
    acceptor: HttpAcceptor,
    mut stop: watch::Receiver<bool>,
) {
    let mut connections = JoinSet::new();
    loop {
        let has_capacity = connections.len() < CONNECTIONS_MAX;
        tokio::select! {
            () = wait_for_stop(&mut stop) => break,
            Some(_) = connections.join_next() => {}
            accepted = socket.accept(), if has_capacity => match accepted {
                Ok((stream, peer)) => {
                    let short_connection = (connections.len() >= KEEP_ALIVE_CONNECTIONS_MAX).then_some(ShortConnection);
                    connections.spawn(serve_connection(stream, peer, short_connection, acceptor.clone(), stop.clone()));
                }
                Err(error) => {
                    tracing::warn!(%error, "an HTTP connection could not be accepted");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
        }
    }
    drop(socket);
    let drain_connections = async { while connections.join_next().await.is_some() {} };
    // Connections that are still open are closed when the set is dropped.
    let _ = tokio::time::timeout(STOP_TIMEOUT, drain_connections).await;
}

async fn serve_connection(
    stream: TcpStream,
    peer: SocketAddr,
    short_connection: Option<ShortConnection>,
    acceptor: HttpAcceptor,
    mut stop: watch::Receiver<bool>,
) {
    let HttpAcceptor { listener, security, router } = acceptor;
    let connection_info = Arc::new(ConnectionInfo {
        listener,
        client_host: peer.ip().to_canonical().to_string(),
        certificate_principal: OnceLock::new(),
    });
    let info_for_handshake = Arc::clone(&connection_info);
    let shutdown = ShutdownSignal(stop.clone());
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(Arc::clone(&connection_info));
        request.extensions_mut().insert(shutdown.clone());
        short_connection.map(|marker| request.extensions_mut().insert(marker));
        let response = router.call(request);
        async move { response.await as Result<Response, Infallible> }
    });
    if let Err(error) = sockets::set_socket_options(&stream) {
        tracing::debug!(%peer, %error, "an HTTP connection was closed before its first request");
        return;
    }
    let stream = IdentifiedStream {
        stream: security.accept(stream),
        security,
        connection_info: info_for_handshake,
    };
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(short_connection.is_none())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_headers(HEADERS_MAX)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    let result = tokio::select! {
        result = connection.as_mut() => result,
        () = wait_for_stop(&mut stop) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        tracing::debug!(%peer, %error, "an HTTP connection ended early");
    }
}

/// A connection that stores the principal of the client's certificate after the TLS handshake.
struct IdentifiedStream {
    stream: ConnectionStream,
    security: ListenerSecurity,
    connection_info: Arc<ConnectionInfo>,
}

impl AsyncRead for IdentifiedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, security, connection_info } = self.get_mut();
        let read_result = ready!(Pin::new(&mut *stream).poll_read(cx, buffer));
        if let (Some(tls), Some(certificates)) = (&security.tls, stream.certificates()) {
            connection_info.certificate_principal.get_or_init(|| tls.principal(Some(certificates)));
        }
        Poll::Ready(read_result)
    }
}

impl AsyncWrite for IdentifiedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

/// Returns when the node stops, or when the sender of the signal is dropped.
async fn wait_for_stop(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}
