//! tokio's TCP types, with the methods that YAKt uses. Each is real or simulated.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::real_nodes_sim::process::Process;
use crate::real_nodes_sim::tcp::{self, SocketId};
use crate::real_nodes_sim::world;
use crate::system::environment::system;

pub(crate) enum TcpSocket {
    Real(system::TcpSocket),
    Simulated(SocketAddr),
}

#[derive(Debug)]
pub enum TcpListener {
    Real(system::TcpListener),
    Simulated(SimulatedListener),
}

#[derive(Debug)]
pub enum TcpStream {
    Real(system::TcpStream),
    Simulated(SimulatedStream),
}

#[derive(Debug)]
pub struct SimulatedListener(SocketAddr);

#[derive(Debug)]
pub struct SimulatedStream {
    id: SocketId,
    local_address: SocketAddr,
    peer: SocketAddr,
}

pub(crate) fn bind_socket(address: SocketAddr) -> io::Result<TcpSocket> {
    match Process::current() {
        Some(_) => Ok(TcpSocket::Simulated(address)),
        None => system::bind_socket(address).map(TcpSocket::Real),
    }
}

/// A simulated host has one address, and never needs this.
pub(crate) async fn connect_bound_socket(
    socket: system::TcpSocket,
    peer: SocketAddr,
) -> io::Result<TcpStream> {
    system::connect_bound_socket(socket, peer).await.map(TcpStream::Real)
}

pub(crate) fn configure_stream(
    stream: &TcpStream,
    unacknowledged_time_max: Duration,
    set_options: impl FnOnce(&system::TcpStream) -> io::Result<()>,
) -> io::Result<()> {
    match stream {
        TcpStream::Real(it) => system::configure_stream(it, unacknowledged_time_max, set_options),
        TcpStream::Simulated(SimulatedStream { id, .. }) => {
            world::with(|it| it.network.sockets.set_user_timeout(*id, unacknowledged_time_max));
            Ok(())
        }
    }
}

pub(crate) fn adopt_stream(stream: &mut TcpStream) -> io::Result<()> {
    match stream {
        TcpStream::Real(it) => system::adopt_stream(it),
        TcpStream::Simulated(_) => Ok(()),
    }
}

impl TcpSocket {
    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(socket) => socket.local_addr(),
            Self::Simulated(address) => Ok(*address),
        }
    }

    pub(crate) fn listen(self, backlog: u32) -> io::Result<TcpListener> {
        match self {
            Self::Real(socket) => socket.listen(backlog).map(TcpListener::Real),
            Self::Simulated(address) => {
                world::with(|world| world.network.sockets.listen(address))?;
                Ok(TcpListener::Simulated(SimulatedListener(address)))
            }
        }
    }
}

impl TcpListener {
    /// A real listener, for other tests.
    pub(crate) async fn bind(address: &str) -> io::Result<Self> {
        system::TcpListener::bind(address).await.map(Self::Real)
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(listener) => listener.local_addr(),
            Self::Simulated(listener) => Ok(listener.0),
        }
    }

    pub(crate) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let local_address = match self {
            Self::Real(listener) => {
                return listener.accept().await.map(|(it, peer)| (TcpStream::Real(it), peer));
            }
            Self::Simulated(listener) => listener.0,
        };
        let accept =
            poll_fn(|cx| world::with(|world| world.network.sockets.poll_accept(local_address, cx)));
        let (id, peer) = accept.await;
        Ok((TcpStream::Simulated(SimulatedStream { id, local_address, peer }), peer))
    }
}

impl TcpStream {
    pub(crate) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let Some(host) = Process::current().map(|process| process.host) else {
            return system::TcpStream::connect(address).await.map(Self::Real);
        };
        let (id, local_address) = tcp::connect(host, address).await?;
        Ok(Self::Simulated(SimulatedStream { id, local_address, peer: address }))
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(stream) => stream.local_addr(),
            Self::Simulated(stream) => Ok(stream.local_address),
        }
    }

    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(stream) => stream.peer_addr(),
            Self::Simulated(stream) => Ok(stream.peer),
        }
    }

    /// A simulated handshake takes no time, so it may get its turn before its first byte.
    pub(crate) fn poll_peek(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Real(stream) => stream.poll_peek(cx, buffer),
            Self::Simulated(_) => Poll::Ready(Ok(0)),
        }
    }

    /// Only HTTP needs this, and it is not simulated.
    pub(crate) async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Real(stream) => stream.peek(buffer).await,
            Self::Simulated(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Simulated(stream) => world::with(|it| it.poll_read(stream.id, cx, buffer)),
        }
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Simulated(stream) => world::with(|it| it.poll_write(stream.id, cx, bytes)),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            stream => {
                let first_part = parts.iter().find(|part| !part.is_empty());
                Pin::new(stream).poll_write(cx, first_part.map_or(&[], |part| part))
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        matches!(self, Self::Real(_))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Simulated(stream) => {
                world::with(|world| world.shut_down(stream.id));
                Poll::Ready(Ok(()))
            }
        }
    }
}

impl Drop for SimulatedListener {
    fn drop(&mut self) {
        world::try_with(|world| world.close_listener(self.0));
    }
}

impl Drop for SimulatedStream {
    fn drop(&mut self) {
        world::try_with(|world| world.close(self.id));
    }
}
