//! A connection for reading and writing: the plain socket, or TLS over it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::{Accept, TlsStream};

use crate::system::environment::{TcpStream, adopt_stream};

/// An open connection.
///
/// TLS buffers written bytes, so flush after the last write. It may also hold received bytes that no socket
/// event announces, so read until nothing is left.
pub enum ConnectionStream {
    /// Without TLS.
    Plain(TcpStream),
    /// The TLS handshake is not finished; the first read completes it.
    Handshaking(Box<Accept<TcpStream>>),
    /// With TLS.
    Tls(Box<TlsStream<TcpStream>>),
}

impl ConnectionStream {
    /// Whether the TLS handshake is not finished.
    pub(crate) fn is_handshaking(&self) -> bool {
        matches!(self, Self::Handshaking(_))
    }

    /// Whether the next read would begin or continue a handshake, or fail. If not, the task is woken when it would.
    pub(crate) fn has_handshake_input(&self, cx: &mut Context<'_>) -> bool {
        let Self::Handshaking(accept) = self else { return false };
        accept
            .get_ref()
            .is_none_or(|socket| socket.poll_peek(cx, &mut ReadBuf::new(&mut [0])).is_ready())
    }

    /// Lets the current runtime watch the socket. Without a free file descriptor, the earlier one goes on with that.
    pub(crate) fn move_to_current_runtime(&mut self) {
        let socket = match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.get_mut().0,
            Self::Handshaking(_) => return,
        };
        if let Err(error) = adopt_stream(socket) {
            tracing::debug!(%error, "a socket stays with its earlier threads");
        }
    }

    /// The peer's certificate chain, its own certificate first; `None` if it sent none.
    pub fn certificates(&self) -> Option<&[CertificateDer<'static>]> {
        match self {
            Self::Plain(_) | Self::Handshaking(_) => None,
            Self::Tls(stream) => stream.get_ref().1.peer_certificates(),
        }
    }

    fn poll_handshake(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Self::Handshaking(accept) = self {
            let stream = ready!(Pin::new(accept).poll(cx))?;
            *self = Self::Tls(Box::new(stream.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for ConnectionStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let stream = self.get_mut();
        ready!(stream.poll_handshake(cx))?;
        match stream {
            Self::Plain(socket) => Pin::new(socket).poll_read(cx, buf),
            // A connection that ends without TLS's close_notify is a normal end: frames carry their length,
            // so a truncated one is detected anyway.
            Self::Tls(stream) => match ready!(Pin::new(stream).poll_read(cx, buf)) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
                result => Poll::Ready(result),
            },
            Self::Handshaking(_) => Poll::Pending,
        }
    }
}

impl AsyncWrite for ConnectionStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write(cx, bytes),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Handshaking(_) => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write_vectored(cx, parts),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Self::Handshaking(_) => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
            Self::Handshaking(_) => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Handshaking(_) => Poll::Ready(Ok(())),
        }
    }
}
