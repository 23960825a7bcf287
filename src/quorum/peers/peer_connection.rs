//! A TCP connection to another controller, with requests and responses in order.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, ensure};
use bytes::{Buf, Bytes, BytesMut};
use futures::FutureExt;
use futures::future::{Either, select};
use tokio::io::{AsyncReadExt, AsyncWriteExt, split};
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout, timeout_at};

use crate::ids::Endpoint;
use crate::metrics::RaftChannelMetrics;
use crate::quorum::encoding::peer_messages;
use crate::quorum::openraft_types::Member;
use crate::security::ConnectionSecurity;
use crate::settings::listeners::join;
use crate::sockets::ConnectionStream;

/// Maximum size of a response.
const ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Buffer limit while a request is sent: one response of maximum size.
const INBOX_BYTES_MAX: usize = 4 + ANSWER_BYTES_MAX;
/// A peer that does not respond for this long counts as unreachable, whatever TCP reports.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Maximum number of addresses of a host name that are tried.
const ADDRESSES_MAX: usize = 32;

/// An open connection. Responses come in the order of the requests. Those that are no longer needed are
/// skipped, and no response is ever taken for another one.
pub(crate) struct PeerConnection {
    stream: ConnectionStream,
    counted: Arc<RaftChannelMetrics>,
    inbox: BytesMut,
    /// Correlation id of the last request.
    correlation: i32,
    /// Correlation id of the last response.
    answered: i32,
    /// Since when a caller has waited without any data from the peer.
    silent_since: Option<Instant>,
    /// How long the peer may accept no data, or send none while a caller waits.
    pub(crate) time_limit: Duration,
}

impl PeerConnection {
    /// Connects to a member and authenticates.
    pub(crate) async fn open(
        security: &ConnectionSecurity,
        member: &Member,
        within: Duration,
    ) -> Result<Self> {
        let stream = security.connect(&member.endpoints, within).await?;
        Ok(Self::new(security, stream))
    }

    /// All addresses of the member's host name. Each may belong to another node.
    pub(crate) async fn addresses(
        security: &ConnectionSecurity,
        member: &Member,
        within: Duration,
    ) -> Result<BTreeSet<SocketAddr>> {
        let Endpoint { host, port, .. } = security.endpoint(&member.endpoints)?;
        let found = timeout(within, lookup_host((host.as_str(), *port))).await;
        let found = found.map_err(|_| io::Error::from(io::ErrorKind::TimedOut)).flatten();
        let found = found.with_context(|| format!("{} cannot be reached", join(host, *port)))?;
        Ok(found.take(ADDRESSES_MAX).collect())
    }

    /// Connects to the member at one of these addresses.
    pub(crate) async fn open_at(
        security: &ConnectionSecurity,
        member: &Member,
        address: SocketAddr,
        within: Duration,
    ) -> Result<Self> {
        let stream = security.connect_at(&member.endpoints, address, within).await?;
        Ok(Self::new(security, stream))
    }

    fn new(security: &ConnectionSecurity, stream: ConnectionStream) -> Self {
        Self {
            stream,
            counted: Arc::clone(security.channel()),
            inbox: BytesMut::new(),
            correlation: 0,
            answered: 0,
            silent_since: None,
            time_limit: ANSWER_WITHIN,
        }
    }

    /// Sends a request and returns the correlation id of its response.
    pub(crate) async fn send(&mut self, key: i16, body: impl FnOnce(&mut Vec<u8>)) -> Result<i32> {
        self.send_version(key, peer_messages::version_of(key), body).await
    }

    /// The same in another version than controllers use.
    pub(crate) async fn send_version(
        &mut self,
        key: i16,
        version: i16,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> Result<i32> {
        self.correlation = self.correlation.wrapping_add(1);
        let frame = peer_messages::request(key, version, self.correlation, body);
        self.write(&frame).await?;
        self.counted.requests.inc();
        self.counted.outgoing_bytes.add(frame.len() as u64);
        Ok(self.correlation)
    }

    /// Sends the whole frame, and reads responses meanwhile: a peer with many responses to send accepts no
    /// further request until they are sent.
    async fn write(&mut self, mut frame: &[u8]) -> Result<()> {
        // Usually the socket accepts the whole frame at once.
        if let Some(sent) = self.stream.write_buf(&mut frame).now_or_never() {
            ensure!(sent.context("cannot send to the peer")? > 0, "the peer closed the connection");
        }
        loop {
            if frame.is_empty()
                && let Some(flushed) = self.stream.flush().now_or_never()
            {
                return flushed.context("cannot send to the peer");
            }
            let (mut reader, mut writer) = split(&mut self.stream);
            let send = async {
                match frame.is_empty() {
                    true => writer.flush().await.map(|()| 1),
                    false => writer.write_buf(&mut frame).await,
                }
            };
            let moved = async {
                tokio::select! {
                    biased;
                    sent = send => sent.context("cannot send to the peer"),
                    read = reader.read_buf(&mut self.inbox), if self.inbox.len() < INBOX_BYTES_MAX => {
                        self.silent_since = None;
                        read.context("cannot read from the peer")
                    }
                }
            };
            // A peer that accepts no data blocks the writer, and with it the responses.
            let moved =
                timeout(self.time_limit, moved).await.context("the peer accepts no data")??;
            ensure!(moved > 0, "the peer closed the connection");
        }
    }

    /// The body of the response to this request. It can be dropped and called again without losing data.
    /// Earlier responses belong to callers that did not wait.
    pub(crate) async fn receive(&mut self, correlation: i32) -> Result<Bytes> {
        loop {
            while let Some(mut frame) = self.next_frame()? {
                self.answered = self.answered.wrapping_add(1);
                ensure!(frame.get_i32() == self.answered, "a response of the peer is out of order");
                if self.answered == correlation {
                    return Ok(frame);
                }
            }
            // A repeated call does not extend the time limit; arriving data does.
            let since = *self.silent_since.get_or_insert_with(Instant::now);
            let read = self.stream.read_buf(&mut self.inbox);
            let read = timeout_at(since + self.time_limit, read).await;
            let read =
                read.context("the peer does not answer")?.context("cannot read from the peer")?;
            ensure!(read > 0, "the peer closed the connection");
            self.silent_since = None;
        }
    }

    /// The same, or the result of `more` if that comes first: the next request need not wait for this
    /// response.
    pub(crate) async fn receive_or<M>(
        &mut self,
        correlation: i32,
        more: Option<impl Future<Output = M>>,
    ) -> Either<M, Result<Bytes>> {
        let receive = pin!(self.receive(correlation));
        let Some(more) = more else {
            return Either::Right(receive.await);
        };
        match select(pin!(more), receive).await {
            Either::Left((more, _)) => Either::Left(more),
            Either::Right((answer, _)) => Either::Right(answer),
        }
    }

    /// Whether there was no data for longer than this while a caller waited.
    pub(crate) fn is_silent(&self, within: Duration) -> bool {
        self.silent_since.is_some_and(|since| since.elapsed() > within)
    }

    /// Whether every request has a response.
    pub(crate) fn is_idle(&self) -> bool {
        self.answered == self.correlation
    }

    /// Whether the peer has neither closed the connection nor sent unexpected data.
    pub(crate) fn is_open(&mut self) -> bool {
        self.stream.read_buf(&mut self.inbox).now_or_never().is_none()
    }

    /// Waits until an unused connection ends, and returns the reason.
    pub(crate) async fn ended(&mut self) -> Error {
        match self.stream.read_buf(&mut self.inbox).await {
            Ok(0) => anyhow!("the peer closed the connection"),
            Ok(_) => anyhow!("the peer sent an unexpected response"),
            Err(error) => Error::new(error).context("cannot read from the peer"),
        }
    }

    /// Sends one request and returns its response.
    pub(crate) async fn request(
        &mut self,
        key: i16,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> Result<Bytes> {
        let correlation = self.send(key, body).await?;
        self.receive(correlation).await
    }

    fn next_frame(&mut self) -> Result<Option<Bytes>> {
        let Some(prefix) = self.inbox.first_chunk::<4>() else {
            return Ok(None);
        };
        let length = usize::try_from(i32::from_be_bytes(*prefix)).context("a negative length")?;
        ensure!((4..=ANSWER_BYTES_MAX).contains(&length), "a response of {length} bytes");
        if self.inbox.len() < 4 + length {
            return Ok(None);
        }
        self.counted.responses.inc();
        self.counted.incoming_bytes.add(4 + length as u64);
        self.inbox.advance(4);
        Ok(Some(self.inbox.split_to(length).freeze()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::ids::Uuid;

    /// More than the socket buffers hold.
    const MUCH: usize = 40 * 1024 * 1024;

    /// A connection and its other end.
    async fn pair() -> (PeerConnection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let endpoint = Endpoint { name: "C".to_owned(), host: "127.0.0.1".to_owned(), port };
        let member = Member { directory_id: Uuid::from_u128(2), endpoints: vec![endpoint] };
        let connection = PeerConnection::open(&ConnectionSecurity::none(), &member, ANSWER_WITHIN)
            .await
            .unwrap();
        (connection, listener.accept().await.unwrap().0)
    }

    fn answer(correlation: i32, length: usize) -> Vec<u8> {
        let prefix = (length as i32 + 4).to_be_bytes();
        [&prefix[..], &correlation.to_be_bytes(), &vec![0; length]].concat()
    }

    #[tokio::test]
    async fn a_peer_may_send_a_long_answer_before_it_takes_the_next_request() {
        let (mut connection, mut peer) = pair().await;
        let first = connection.send(0, |_| {}).await.unwrap();
        let answering = async {
            peer.write_all(&answer(first, MUCH)).await.unwrap();
            for _ in 0..2 {
                let length = peer.read_i32().await.unwrap();
                let mut request = (&mut peer).take(length as u64);
                tokio::io::copy(&mut request, &mut tokio::io::sink()).await.unwrap();
            }
        };
        let next = connection.send(0, |out| out.resize(MUCH, 0));
        let (next, ()) = tokio::join!(next, answering);
        assert_eq!(next.unwrap(), first + 1);
        assert_eq!(connection.receive(first).await.unwrap().len(), MUCH);
    }

    #[tokio::test]
    async fn patience_with_an_answer_begins_anew_with_whatever_arrives() {
        let (mut connection, mut peer) = pair().await;
        let asked = connection.send(0, |_| {}).await.unwrap();
        let answer = answer(asked, 10);
        let (half, rest) = answer.split_at(9);
        peer.write_all(half).await.unwrap();
        let ConnectionStream::Plain(socket) = &connection.stream else { panic!("it has no TLS") };
        socket.readable().await.unwrap();
        let long_ago = Instant::now().checked_sub(connection.time_limit);
        connection.silent_since = long_ago;
        let receiving = connection.receive(asked);
        let (received, sent) = tokio::join!(receiving, peer.write_all(rest));
        sent.unwrap();
        assert_eq!(received.unwrap().len(), 10);

        connection.silent_since = long_ago;
        let silent = connection.receive(asked + 1).await.unwrap_err();
        assert!(silent.to_string().contains("does not answer"), "{silent:#}");
    }
}
