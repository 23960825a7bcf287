//! A TCP connection to another controller, with requests and responses in order.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, ensure};
use bytes::{Buf, Bytes, BytesMut};
use futures::FutureExt;
use futures::future::{Either, select};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::time::{Instant, timeout_at};

use crate::quorum::encoding::peer_messages;
use crate::quorum::openraft_types::Member;
use crate::security::ConnectionSecurity;
use crate::system::sockets::{self, ConnectionStream};
use yakt_core::base::ids::Endpoint;
use yakt_core::base::metrics::RaftChannelMetrics;
use yakt_core::settings::listeners::join;

/// Maximum size of a response.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Buffer limit while a request is sent: one response of maximum size.
const READ_BUFFER_BYTES_MAX: usize = 4 + RESPONSE_BYTES_MAX;
/// A peer that does not respond for this long counts as unreachable, whatever TCP reports.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of addresses of a host name that are tried.
const ADDRESSES_MAX: usize = 32;

/// An open connection. Responses come in the order of the requests. Those that are no longer needed are
/// skipped, and no response is ever taken for another one.
pub(crate) struct PeerConnection {
    stream: ConnectionStream,
    metrics: Arc<RaftChannelMetrics>,
    read_buffer: BytesMut,
    /// What the socket has not accepted of the last request.
    unsent_bytes: Bytes,
    /// Whether that request is not written and flushed yet.
    is_sending: bool,
    /// Correlation id of the last request.
    last_request_id: i32,
    /// Correlation id of the last response.
    last_response_id: i32,
    /// Since when a caller has waited without any data from the peer.
    wait_started_at: Option<Instant>,
    /// How long the peer may accept no data, or send none while a caller waits.
    pub(crate) time_limit: Duration,
}

impl PeerConnection {
    /// Connects to a member and authenticates.
    pub(crate) async fn open(
        security: &ConnectionSecurity,
        member: &Member,
        time_limit: Duration,
    ) -> Result<Self> {
        let stream = security.connect(&member.endpoints, time_limit).await?;
        Ok(Self::new(security, stream))
    }

    /// All addresses of the member's host name. Each may belong to another node.
    pub(crate) async fn resolve_addresses(
        security: &ConnectionSecurity,
        member: &Member,
        time_limit: Duration,
    ) -> Result<BTreeSet<SocketAddr>> {
        let Endpoint { host, port, .. } = security.endpoint(&member.endpoints)?;
        let addresses = security.name_resolver().resolve(host, *port, time_limit).await;
        let addresses =
            addresses.with_context(|| format!("{} cannot be reached", join(host, *port)))?;
        Ok(addresses.into_iter().take(ADDRESSES_MAX).collect())
    }

    /// Connects to the member at one of these addresses.
    pub(crate) async fn open_at_address(
        security: &ConnectionSecurity,
        member: &Member,
        address: SocketAddr,
        time_limit: Duration,
    ) -> Result<Self> {
        let stream = security.connect_at(&member.endpoints, address, time_limit).await?;
        Ok(Self::new(security, stream))
    }

    fn new(security: &ConnectionSecurity, stream: ConnectionStream) -> Self {
        Self {
            stream,
            metrics: Arc::clone(security.channel()),
            read_buffer: BytesMut::new(),
            unsent_bytes: Bytes::new(),
            is_sending: false,
            last_request_id: 0,
            last_response_id: 0,
            wait_started_at: None,
            time_limit: RESPONSE_TIMEOUT,
        }
    }

    /// Sends a request and returns the correlation id of its response.
    pub(crate) async fn send_request(
        &mut self,
        key: i16,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> Result<i32> {
        self.send_versioned_request(key, peer_messages::request_version(key), body).await
    }

    /// Works like `send_request`, but in another version than controllers use.
    pub(crate) async fn send_versioned_request(
        &mut self,
        key: i16,
        version: i16,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> Result<i32> {
        self.finish_request().await?;
        let correlation = self.begin_request(key, version, body)?;
        self.finish_request().await.map(|()| correlation)
    }

    /// Sends the rest of the last request.
    pub(super) async fn finish_request(&mut self) -> Result<()> {
        while self.is_sending {
            self.transfer().await?;
        }
        Ok(())
    }

    /// Gives the socket what it accepts of a request now, which usually is all. A wait for a response sends the rest.
    pub(super) fn begin_request(
        &mut self,
        key: i16,
        version: i16,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> Result<i32> {
        ensure!(!self.is_sending, "an earlier request is not sent yet");
        self.last_request_id = self.last_request_id.wrapping_add(1);
        self.unsent_bytes =
            peer_messages::encode_request(key, version, self.last_request_id, body).into();
        self.metrics.requests.inc();
        self.metrics.outgoing_bytes.add(self.unsent_bytes.len() as u64);
        let send = send_all(&mut self.stream, &mut self.unsent_bytes).now_or_never();
        self.is_sending = send.transpose()?.is_none();
        Ok(self.last_request_id)
    }

    /// Sends more of the request, or reads. A peer with many responses to send accepts no further request until they are sent.
    /// Each byte in either direction begins the time limit again; a repeated call does not.
    async fn transfer(&mut self) -> Result<()> {
        let deadline = *self.wait_started_at.get_or_insert_with(Instant::now) + self.time_limit;
        let read_result = if self.is_sending {
            let (mut reader, mut writer) = split(&mut self.stream);
            let unsent_length = self.unsent_bytes.len();
            let may_read = self.read_buffer.len() < READ_BUFFER_BYTES_MAX;
            let transfer = async {
                tokio::select! {
                    biased;
                    sent = send_all(&mut writer, &mut self.unsent_bytes) => Either::Left(sent),
                    read = reader.read_buf(&mut self.read_buffer), if may_read => Either::Right(read),
                }
            };
            match timeout_at(deadline, transfer).await {
                Ok(Either::Right(read_result)) => read_result,
                Err(elapsed) if self.unsent_bytes.len() == unsent_length => {
                    return Err(elapsed).context("the peer accepts no data");
                }
                result => {
                    (self.is_sending, self.wait_started_at) = (result.is_err(), None);
                    return if let Ok(Either::Left(sent)) = result { sent } else { Ok(()) };
                }
            }
        } else {
            let read = self.stream.read_buf(&mut self.read_buffer);
            timeout_at(deadline, read).await.context("the peer does not answer")?
        };
        ensure!(
            read_result.context("cannot read from the peer")? > 0,
            "the peer closed the connection"
        );
        self.wait_started_at = None;
        Ok(())
    }

    /// The body of the response to this request. It can be dropped and called again without losing data.
    pub(crate) async fn receive_response(&mut self, correlation: i32) -> Result<Bytes> {
        loop {
            if let Some(body) = self.take_response(correlation)? {
                return Ok(body);
            }
            self.transfer().await?;
        }
    }

    /// Works like `receive_response`, or the result of `next_request` if that comes first, once the last request is sent.
    pub(crate) async fn receive_unless_interrupted<M>(
        &mut self,
        correlation: i32,
        next_request: Option<impl Future<Output = M>>,
    ) -> Either<M, Result<Bytes>> {
        while self.is_sending {
            if let Some(response) = self.take_response(correlation).transpose() {
                return Either::Right(response);
            }
            if let Err(error) = self.transfer().await {
                return Either::Right(Err(error));
            }
        }
        let receive = pin!(self.receive_response(correlation));
        let Some(next_request) = next_request else {
            return Either::Right(receive.await);
        };
        match select(receive, pin!(next_request)).await {
            Either::Left((response, _)) => Either::Right(response),
            Either::Right((next_request, _)) => Either::Left(next_request),
        }
    }

    /// The response to this request, if it has been read. Earlier responses belong to callers that did not wait.
    fn take_response(&mut self, correlation: i32) -> Result<Option<Bytes>> {
        while let Some(mut frame) = self.next_frame()? {
            self.last_response_id = self.last_response_id.wrapping_add(1);
            ensure!(
                frame.get_i32() == self.last_response_id,
                "a response of the peer is out of order"
            );
            if self.last_response_id == correlation {
                return Ok(Some(frame));
            }
        }
        Ok(None)
    }

    /// Makes the kernel end the connection if data that it has sent is not acknowledged for this long.
    pub(super) fn set_unacknowledged_time_max(&self, time: Duration) -> Result<()> {
        let socket = match &self.stream {
            ConnectionStream::Plain(socket) => socket,
            ConnectionStream::Tls(stream) => stream.get_ref().0,
            ConnectionStream::Handshaking(_) => return Ok(()),
        };
        sockets::set_unacknowledged_time_max(socket, time)
            .context("cannot set the time limit of a socket")
    }

    /// Whether every request has a response.
    pub(crate) fn is_idle(&self) -> bool {
        self.last_response_id == self.last_request_id
    }

    /// Whether the peer has neither closed the connection nor sent unexpected data.
    pub(crate) fn is_open(&mut self) -> bool {
        self.stream.read_buf(&mut self.read_buffer).now_or_never().is_none()
    }

    /// Waits until an unused connection ends, and returns the reason.
    pub(crate) async fn wait_closed(&mut self) -> Error {
        match self.stream.read_buf(&mut self.read_buffer).await {
            Ok(0) => anyhow!("the peer closed the connection"),
            Ok(_) => anyhow!("the peer sent an unexpected response"),
            Err(error) => Error::new(error).context("cannot read from the peer"),
        }
    }

    /// Sends one request and returns its response.
    pub(crate) async fn exchange_request(
        &mut self,
        key: i16,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> Result<Bytes> {
        let correlation = self.send_request(key, body).await?;
        self.receive_response(correlation).await
    }

    fn next_frame(&mut self) -> Result<Option<Bytes>> {
        let Some(prefix) = self.read_buffer.first_chunk::<4>() else {
            return Ok(None);
        };
        let length = usize::try_from(i32::from_be_bytes(*prefix)).context("a negative length")?;
        ensure!((4..=RESPONSE_BYTES_MAX).contains(&length), "a response of {length} bytes");
        if self.read_buffer.len() < 4 + length {
            return Ok(None);
        }
        self.metrics.responses.inc();
        self.metrics.incoming_bytes.add(4 + length as u64);
        self.read_buffer.advance(4);
        Ok(Some(self.read_buffer.split_to(length).freeze()))
    }
}

/// It can be dropped and called again.
async fn send_all(stream: &mut (impl AsyncWrite + Unpin), bytes: &mut Bytes) -> Result<()> {
    stream.write_all_buf(bytes).await.context("cannot send to the peer")?;
    stream.flush().await.context("cannot send to the peer")
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::system::environment;
    use yakt_core::base::ids::Uuid;

    /// More than the socket buffers hold.
    const LARGE_BYTES: usize = 40 * 1024 * 1024;

    /// A connection and its other end.
    async fn connection_pair() -> (PeerConnection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let endpoint = Endpoint { name: "C".to_owned(), host: "127.0.0.1".to_owned(), port };
        let member = Member { directory_id: Uuid::from_u128(2), endpoints: vec![endpoint] };
        let connection =
            PeerConnection::open(&ConnectionSecurity::none(), &member, RESPONSE_TIMEOUT)
                .await
                .unwrap();
        (connection, listener.accept().await.unwrap().0)
    }

    fn response_frame(correlation: i32, length: usize) -> Vec<u8> {
        let prefix = (length as i32 + 4).to_be_bytes();
        [&prefix[..], &correlation.to_be_bytes(), &vec![0; length]].concat()
    }

    #[tokio::test]
    async fn large_response_during_send_does_not_deadlock() {
        let (mut connection, mut peer) = connection_pair().await;
        let first_correlation = connection.send_request(0, |_| {}).await.unwrap();
        let respond = async {
            peer.write_all(&response_frame(first_correlation, LARGE_BYTES)).await.unwrap();
            for _ in 0..2 {
                let length = peer.read_i32().await.unwrap();
                let mut request = (&mut peer).take(length as u64);
                tokio::io::copy(&mut request, &mut tokio::io::sink()).await.unwrap();
            }
        };
        let next_send = connection.send_request(0, |out| out.resize(LARGE_BYTES, 0));
        let (next_correlation, ()) = tokio::join!(next_send, respond);
        assert_eq!(next_correlation.unwrap(), first_correlation + 1);
        assert_eq!(
            connection.receive_response(first_correlation).await.unwrap().len(),
            LARGE_BYTES
        );
    }

    #[tokio::test]
    async fn incoming_data_resets_response_timeout() {
        let (mut connection, mut peer) = connection_pair().await;
        let correlation = connection.send_request(0, |_| {}).await.unwrap();
        let response = response_frame(correlation, 10);
        let (half, second_half) = response.split_at(9);
        peer.write_all(half).await.unwrap();
        let ConnectionStream::Plain(environment::TcpStream::Real(socket)) = &connection.stream
        else {
            panic!("it has no TLS")
        };
        socket.readable().await.unwrap();
        let expired_start = Instant::now().checked_sub(connection.time_limit);
        connection.wait_started_at = expired_start;
        let receive = connection.receive_response(correlation);
        let (receive_result, write_result) = tokio::join!(receive, peer.write_all(second_half));
        write_result.unwrap();
        assert_eq!(receive_result.unwrap().len(), 10);

        connection.wait_started_at = expired_start;
        let error = connection.receive_response(correlation + 1).await.unwrap_err();
        assert!(error.to_string().contains("does not answer"), "{error:#}");
    }
}
