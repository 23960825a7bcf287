//! HTTP connections, with limits for their number, duration and size.
//!
//! The listeners share a part of the process's open files, and borrow those that Kafka clients do
//! not use. Each has at most [`CONNECTIONS_MAX`]. At its limit a listener closes its longest idle
//! connection, so that leaked connections keep no health check out. If all have a request in
//! progress, the next one waits in the backlog.
//!
//! A connection is closed if its next request takes too long ([`ConnectionActivity`]), or if it reads nothing of its
//! response for [`UNREAD_WAIT_MAX`](sockets::UNREAD_WAIT_MAX).

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use futures::FutureExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::auth::authorization::ConnectionInfo;
use super::connection_activity::ConnectionActivity;
use super::held_responses::{HeldPiece, HeldResponse, respond_with_memory};
use super::open_connections::{OpenConnections, SHORT_CONNECTIONS_MAX, ShortConnection};
use super::paced_body::{PacedBody, UnsentBytes};
use super::unread_body::UnreadBody;
use crate::http::open_connections::CONNECTIONS_MAX;
use crate::security::ListenerSecurity;
use crate::system::environment::{TcpListener, TcpStream};
use crate::system::sockets::open_files::{ClientFiles, OpenFileBudget};
use crate::system::sockets::{self, ConnectionStream};
use crate::system::turn_queue::{ConnectionTurn, TurnQueue};
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::Gauge;
use yakt_core::settings::listeners::HttpListener;

/// Most headers of a request; more are answered 431.
pub const HEADERS_MAX: usize = 64;
/// Most bytes of a request's head; more are answered 431.
pub(super) const HEAD_BYTES_MAX: usize = 32 * 1024;
/// Most bytes of a request's body; more are answered 413.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// Longest wait for the next part of a request's body; then 408.
pub(super) const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for running responses to end when the node stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after a failed accept, which mostly means too many open files.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// At its limit, a listener looks this often for a connection that has become idle.
const EVICTION_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Turns true when the node stops. Responses without an end have to end then.
#[derive(Clone, Debug)]
pub(super) struct ShutdownSignal(watch::Receiver<bool>);

impl ShutdownSignal {
    /// Whether the node stops.
    pub(super) fn is_set(&self) -> bool {
        *self.0.borrow()
    }

    /// Returns when the node stops. A router without a listener has no signal, and never stops.
    pub(super) async fn wait(signal: Option<Self>) {
        match signal {
            Some(Self(mut stop)) => wait_for_stop(&mut stop).await,
            None => std::future::pending().await,
        }
    }
}

/// A listener, with its security settings and its router.
pub(super) struct HttpAcceptor {
    /// Its configuration.
    pub(super) listener: HttpListener,
    /// Its security settings.
    pub(super) security: ListenerSecurity,
    /// The router for its requests.
    pub(super) router: Router,
    /// The metric of open connections.
    pub(super) connection_count: Arc<Gauge>,
}

/// The connections that each of so many listeners can have without borrowed files.
pub(super) fn connection_share(listener_count: usize) -> usize {
    // One connection may wait for changes, one is short, and one place stays free.
    (OpenFileBudget::of_process().http / listener_count.max(1)).clamp(4, CONNECTIONS_MAX)
}

/// Accepts and serves connections until `stop` turns true, then waits for running responses.
pub(super) async fn serve_connections(
    socket: TcpListener,
    acceptor: Arc<HttpAcceptor>,
    share: usize,
    mut stop: watch::Receiver<bool>,
) {
    let short_connections_max = SHORT_CONNECTIONS_MAX.min(share / 4);
    let mut connections = JoinSet::new();
    let open_connections = OpenConnections::default();
    let mut loan = ClientFiles::of_process().begin_loan();
    loop {
        let wanted_count = (connections.len() + 1 + short_connections_max).min(CONNECTIONS_MAX);
        let connections_max = share + loan.resize(wanted_count.saturating_sub(share));
        open_connections.set_kept_max(connections_max - short_connections_max);
        if open_connections.count() >= connections_max {
            open_connections.close_longest_idle();
        }
        let has_capacity = connections.len() < connections_max;
        tokio::select! {
            () = wait_for_stop(&mut stop) => break,
            Some(result) = connections.join_next_with_id() => {
                let id = result.map_or_else(|error| error.id(), |(id, ())| id);
                open_connections.remove(id);
            }
            () = sleep(EVICTION_RETRY_DELAY), if !has_capacity => {}
            accepted = socket.accept(), if has_capacity => match accepted {
                Ok((stream, peer)) => open_connections.add(|activity, short_connection| {
                    connections.spawn(serve_connection(stream, peer, short_connection, activity, Arc::clone(&acceptor), stop.clone()))
                }),
                Err(error) => {
                    tracing::warn!(%error, "an HTTP connection could not be accepted");
                    open_connections.close_longest_idle();
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
        }
    }
    drop(socket);
    let drain_connections = async { while connections.join_next().await.is_some() {} };
    // Connections that are still open are closed when the set is dropped.
    let _ = timeout(STOP_TIMEOUT, drain_connections).await;
}

async fn serve_connection(
    stream: TcpStream,
    peer: SocketAddr,
    short_connection: Option<ShortConnection>,
    activity: Arc<ConnectionActivity>,
    acceptor: Arc<HttpAcceptor>,
    mut stop: watch::Receiver<bool>,
) {
    let _counted = acceptor.connection_count.count_until_dropped();
    // The bytes of a TLS handshake are seen only here. A new socket can count as readable without any.
    let mut first_byte = [0];
    tokio::select! {
        biased;
        _ = stream.peek(&mut first_byte) => {}
        () = activity.wait_until_expired() => return,
        () = wait_for_stop(&mut stop) => return,
    }
    activity.note_read();
    let connection_info = Arc::new(ConnectionInfo {
        listener: acceptor.listener.clone(),
        client_host: peer.ip().to_canonical().to_string(),
        certificate_principal: OnceLock::new(),
    });
    let info_for_handshake = Arc::clone(&connection_info);
    let shutdown = ShutdownSignal(stop.clone());
    let router = TowerToHyperService::new(acceptor.router.clone());
    let request_activity = Arc::clone(&activity);
    let next_request_turn = Arc::new(Mutex::new(ConnectionTurn::default()));
    let turn_for_responses = Arc::clone(&next_request_turn);
    let unsent_bytes = Arc::new(UnsentBytes::default());
    let unsent_for_responses = Arc::clone(&unsent_bytes);
    let held_response = Arc::new(HeldResponse::default());
    let held_for_responses = Arc::clone(&held_response);
    let unread_body = UnreadBody::default();
    let unread_for_requests = unread_body.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let unread_body = unread_for_requests.clone();
        let mut request = request.map(|body| unread_body.track(body));
        request.extensions_mut().insert(Arc::clone(&connection_info));
        request.extensions_mut().insert(shutdown.clone());
        short_connection.clone().map(|marker| request.extensions_mut().insert(marker));
        let response = respond_with_memory(&router, request);
        let request = request_activity.begin_request();
        let next_request_turn = Arc::clone(&turn_for_responses);
        let unsent_bytes = Arc::clone(&unsent_for_responses);
        let held_response = Arc::clone(&held_for_responses);
        let (short_connection, shutdown) = (short_connection.clone(), shutdown.clone());
        response.map(move |(mut response, reservation)| {
            if let Some(queue) = response.extensions().get::<TurnQueue>() {
                lock(&next_request_turn).enqueue(queue);
            }
            if shutdown.is_set()
                || unread_body.exists()
                || short_connection.is_some_and(|connection| !connection.is_kept())
            {
                response
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            let piece = response.extensions_mut().remove().map(|HeldPiece(memory)| memory);
            reservation.iter().chain(&piece).for_each(|memory| held_response.begin(memory));
            Ok::<_, Infallible>(response.map(|body| PacedBody {
                body,
                unsent_bytes,
                reservation,
                _request: request,
            }))
        })
    });
    if let Err(error) = sockets::set_accepted_stream_options(&stream) {
        tracing::debug!(%peer, %error, "an HTTP connection was closed before its first request");
        return;
    }
    let mut stream = IdentifiedStream {
        stream: acceptor.security.accept(stream),
        acceptor,
        connection_info: info_for_handshake,
        activity: Arc::clone(&activity),
        next_request_turn,
        unsent_bytes,
        held_response,
    };
    let result = {
        let connection = http1::Builder::new()
            // hyper's limit would include the time between two requests.
            .header_read_timeout(None)
            .max_headers(HEADERS_MAX)
            .max_buf_size(HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(&mut stream), service);
        let mut connection = std::pin::pin!(connection);
        tokio::select! {
            () = wait_for_stop(&mut stop) => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
            result = connection.as_mut() => result,
            () = activity.wait_until_expired() => return,
        }
    };
    match result {
        Ok(()) => Box::pin(unread_body.discard(&mut stream.stream)).await,
        Err(error) => tracing::debug!(%peer, %error, "an HTTP connection ended early"),
    }
}

/// A connection that stores the principal of the client's certificate after the TLS handshake, and notes its activity.
struct IdentifiedStream {
    stream: ConnectionStream,
    acceptor: Arc<HttpAcceptor>,
    connection_info: Arc<ConnectionInfo>,
    activity: Arc<ConnectionActivity>,
    /// Programs poll again at once, and reading a poll costs more than answering it. So a change first reaches all waiting polls.
    next_request_turn: Arc<Mutex<ConnectionTurn>>,
    unsent_bytes: Arc<UnsentBytes>,
    held_response: Arc<HeldResponse>,
}

impl AsyncRead for IdentifiedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, acceptor, connection_info, activity, next_request_turn, .. } =
            self.get_mut();
        ready!(lock(next_request_turn).poll_turn(cx));
        let read_result = ready!(Pin::new(&mut *stream).poll_read(cx, buffer));
        activity.note_read();
        if let (Some(tls), Some(certificates)) = (&acceptor.security.tls, stream.certificates()) {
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
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { stream, held_response, connection_info, .. } = self.get_mut();
        let result = Pin::new(stream).poll_write_vectored(cx, parts);
        held_response.check_write(result, &connection_info.client_host, cx)
    }

    /// Otherwise hyper copies each body into a buffer of the connection, which never shrinks.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, activity, unsent_bytes, held_response, .. } = self.get_mut();
        held_response.release_if_sent();
        let flush_result = ready!(Pin::new(stream).poll_flush(cx));
        activity.note_flush();
        unsent_bytes.note_flush();
        Poll::Ready(flush_result)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

/// Returns when the node stops, or when the sender of the signal is dropped.
async fn wait_for_stop(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}
