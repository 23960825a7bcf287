//! Listening ports, the options of all TCP connections in both directions, and the name of this machine.

pub(crate) mod open_files;
mod stream;
pub(crate) mod transfer;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::os::fd::AsFd;
use std::sync::LazyLock;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::lookup_host;

use crate::system::environment::{self, TcpListener, TcpSocket, TcpStream, bind_socket};
pub use stream::ConnectionStream;
use yakt_core::settings::listeners::LOCALHOST;

/// Connections that the kernel queues until they are accepted. With Kafka's 50, retransmits cost a second
/// when thousands of clients connect at once.
const BACKLOG: u32 = 4096;
/// The kernel probes a connection after this time without traffic.
const KEEPALIVE_IDLE_TIME: Duration = Duration::from_secs(30);
/// The time between two probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The connection is closed after this many unanswered probes.
const PROBES_MAX: u32 = 3;

/// The kernel closes a connection if its peer has not read pending bytes for this long, even if the peer is
/// alive and keeps its window closed: a pending response holds memory, or a snapshot file open. With this
/// option Linux ignores the number of probes and closes after a lost probe as soon as this time is over, so
/// it must be long enough for all probes.
pub(crate) const UNREAD_WAIT_MAX: Duration = Duration::from_secs(60);

/// The kernel takes no more of a response while it holds this many bytes that it cannot send yet. Otherwise it would hold
/// up to 4 MiB for each client that stops reading, outside of [`super::response_memory`] but within a container's limit.
/// Bytes on their way do not count, so a long round trip does not lower the rate.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 16 * 1024;

/// All interfaces: through IPv6, which also accepts IPv4, or IPv4 alone if the kernel has no IPv6.
const WILDCARD_ADDRESSES: [IpAddr; 2] =
    [IpAddr::V6(Ipv6Addr::UNSPECIFIED), IpAddr::V4(Ipv4Addr::UNSPECIFIED)];

/// A bound port. Connections are refused until it listens, so a node can reserve its ports before it can
/// answer.
pub struct BoundPort {
    name: String,
    socket: TcpSocket,
}

impl BoundPort {
    /// Binds the port on the first address of the host that is available, or on all interfaces if the host is
    /// empty or `0.0.0.0`, which includes IPv6 in a JVM. `name` is what errors call the listener.
    pub async fn take(name: String, host: &str, port: u16) -> anyhow::Result<Self> {
        let bind_any = async {
            let addresses: Vec<SocketAddr> = match host {
                "" | "0.0.0.0" => {
                    WILDCARD_ADDRESSES.map(|address| SocketAddr::new(address, port)).into()
                }
                _ => lookup_host((host, port)).await?.collect(),
            };
            let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
            for address in addresses {
                match bind_socket(address) {
                    Ok(socket) => return Ok(socket),
                    Err(error) => last_error = error,
                }
            }
            Err(last_error)
        };
        match bind_any.await {
            Ok(socket) => Ok(Self { name, socket }),
            Err(error) => Err(listen_error(&name, error)),
        }
    }

    /// The number of the port, which the system has chosen if it was 0.
    pub(crate) fn number(&self) -> io::Result<u16> {
        Ok(self.socket.local_addr()?.port())
    }

    /// Accepts connections from now on, in the current async runtime.
    pub fn listen(self) -> anyhow::Result<TcpListener> {
        self.socket.listen(BACKLOG).map_err(|error| listen_error(&self.name, error))
    }
}

fn listen_error(name: &str, error: io::Error) -> anyhow::Error {
    if error.kind() == io::ErrorKind::AddrInUse {
        return anyhow::anyhow!(
            "cannot listen on {name}: another process listens there. Stop that process, or configure another port"
        );
    }
    anyhow::Error::new(error).context(format!("cannot listen on {name}"))
}

/// Sends small frames at once, and detects a peer that disappeared without closing (power loss, a firewall
/// that dropped the state) on idle connections too, for example during a waiting Fetch.
pub(crate) fn set_socket_options(socket: impl AsFd) -> io::Result<()> {
    let socket = socket.as_fd();
    sockopt::set_tcp_nodelay(socket, true)?;
    sockopt::set_tcp_keepidle(socket, KEEPALIVE_IDLE_TIME)?;
    sockopt::set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(socket, PROBES_MAX)?;
    sockopt::set_socket_keepalive(socket, true)?;
    set_user_timeout(socket, UNREAD_WAIT_MAX)
}

/// [`set_socket_options`] for a connection of this node.
pub(crate) fn set_stream_options(stream: &TcpStream) -> io::Result<()> {
    environment::configure_stream(stream, UNREAD_WAIT_MAX, |socket| set_socket_options(socket))
}

/// [`set_stream_options`] for a connection that a listener has accepted, whose client may not read its responses.
pub(crate) fn set_accepted_stream_options(stream: &TcpStream) -> io::Result<()> {
    set_stream_options(stream)?;
    environment::configure_stream(stream, UNREAD_WAIT_MAX, |socket| limit_unsent_bytes(socket))
}

/// Makes the kernel end the connection if data that it has sent is not acknowledged for this long.
pub(crate) fn set_unacknowledged_time_max(stream: &TcpStream, time: Duration) -> io::Result<()> {
    environment::configure_stream(stream, time, |socket| set_user_timeout(socket, time))
}

#[cfg(target_os = "linux")]
fn set_user_timeout(socket: impl AsFd, time: Duration) -> io::Result<()> {
    let ms = u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(socket, ms)?)
}

/// Only Linux has this option. Other systems end such a connection after their own limit of retransmissions.
#[cfg(not(target_os = "linux"))]
fn set_user_timeout(_: impl AsFd, _: Duration) -> io::Result<()> {
    Ok(())
}

#[cfg(target_os = "linux")]
fn limit_unsent_bytes(socket: impl AsFd) -> io::Result<()> {
    socket2::SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)
}

/// Other systems limit only the whole buffer.
#[cfg(not(target_os = "linux"))]
fn limit_unsent_bytes(_: impl AsFd) -> io::Result<()> {
    Ok(())
}

/// The name by which other machines may reach this one if its listeners have no host: its host name, or
/// `localhost` if that does not resolve. Kafka asks DNS for the canonical name
/// (`ListenerInfo.withWildcardHostnamesResolved`, 4.3.1).
pub fn host_name() -> &'static str {
    static NAME: LazyLock<String> = LazyLock::new(|| {
        let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
        match (name.as_str(), 0).to_socket_addrs() {
            // Some machines have such a name until their network assigns one.
            Ok(_) if !name.is_empty() && !name.starts_with("localhost.") => name,
            _ => LOCALHOST.to_owned(),
        }
    });
    &NAME
}

/// Whether the host is certainly this machine: one of its addresses or its own name. Other names may resolve
/// to this machine now and to another one later.
pub(crate) fn is_this_machine(host: &str) -> bool {
    let is_local =
        |address: IpAddr| !address.is_unspecified() && UdpSocket::bind((address, 0)).is_ok();
    host == LOCALHOST || host == host_name() || host.parse().is_ok_and(is_local)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn bound_port_refuses_connections_until_listening() {
        let port = BoundPort::take("X".to_owned(), "127.0.0.1", 0).await.unwrap();
        let TcpSocket::Real(socket) = &port.socket else { panic!("it is simulated") };
        let address = socket.local_addr().unwrap();
        TcpStream::connect(address).unwrap_err();
        let listener = port.listen().unwrap();
        TcpStream::connect(address).unwrap();
        let second_bind_error =
            BoundPort::take("Y".to_owned(), "127.0.0.1", address.port()).await.err().unwrap();
        assert_eq!(
            second_bind_error.to_string(),
            "cannot listen on Y: another process listens there. Stop that process, or configure another port"
        );
        drop(listener);
    }

    #[tokio::test]
    async fn wildcard_accepts_ipv4_and_ipv6() {
        for wildcard in ["", "0.0.0.0"] {
            let port = BoundPort::take("X".to_owned(), wildcard, 0).await.unwrap();
            let listener = port.listen().unwrap();
            let port = listener.local_addr().unwrap().port();
            // A machine without IPv6 has no ::1.
            for host in ["127.0.0.1", "::1"].into_iter().filter(|host| is_this_machine(host)) {
                TcpStream::connect((host, port)).expect(host);
            }
        }
    }

    #[test]
    fn local_host_check_accepts_only_local_names_and_addresses() {
        for host in [LOCALHOST, host_name(), "127.0.0.1"] {
            assert!(is_this_machine(host), "{host}");
        }
        for host in ["192.0.2.1", "0.0.0.0", "yakt.example", ""] {
            assert!(!is_this_machine(host), "{host}");
        }
    }

    #[tokio::test]
    #[cfg(target_os = "linux")]
    async fn kernel_holds_little_for_a_client_that_does_not_read() {
        use futures::FutureExt;
        use tokio::io::AsyncWriteExt;

        let port = BoundPort::take("X".to_owned(), "127.0.0.1", 0).await.unwrap();
        let listener = port.listen().unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut stream, _) = listener.accept().await.unwrap();
        set_accepted_stream_options(&stream).unwrap();
        let response = vec![0; 8 << 20];
        let mut written = stream.write(&response).await.unwrap();
        while let Some(result) = stream.write(&response).now_or_never() {
            written += result.unwrap();
        }
        let client_bytes = sockopt::socket_recv_buffer_size(&client).unwrap();
        assert!(written < client_bytes + 128 * 1024, "{written} bytes, beside {client_bytes}");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn socket_options_are_set() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        set_socket_options(&stream).unwrap();
        assert!(stream.nodelay().unwrap());
        assert!(sockopt::socket_keepalive(&stream).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&stream).unwrap(), KEEPALIVE_IDLE_TIME);
        assert_eq!(sockopt::tcp_keepintvl(&stream).unwrap(), KEEPALIVE_INTERVAL);
        assert_eq!(sockopt::tcp_keepcnt(&stream).unwrap(), PROBES_MAX);
        let all_probes = KEEPALIVE_IDLE_TIME + KEEPALIVE_INTERVAL * PROBES_MAX;
        assert!(sockopt::tcp_user_timeout(&stream).unwrap() >= all_probes.as_millis() as u32);
    }
}
