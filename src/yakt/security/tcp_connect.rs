//! Opens a TCP connection to a host name, which may have several addresses, and may get a new one meanwhile.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, timeout_at};

use super::name_resolver::{NameResolver, REFRESH_INTERVAL_MIN};
use crate::system::environment::TcpStream;

/// Connects to this address of a host, or else to the first of its addresses that accepts. The time limit begins when an
/// address is known. The cause of an error is an [`io::Error`].
pub(super) async fn connect_to_host(
    resolver: &NameResolver,
    (host, port): (&str, u16),
    address: Option<SocketAddr>,
    time_limit: Duration,
) -> Result<TcpStream> {
    let (addresses, is_fixed) = match address {
        Some(address) => (vec![address], true),
        None => (resolver.resolve(host, port, time_limit).await?, false),
    };
    let newest_addresses =
        || if is_fixed { Vec::new() } else { resolver.known_addresses(host, port) };
    let last_address = resolver.last_connected_address(host);
    let attempt =
        connect_to_any(addresses, newest_addresses, last_address, time_limit, TcpStream::connect);
    match attempt.await {
        Ok((address, socket)) => {
            resolver.note_connection(host, address);
            Ok(socket)
        }
        Err(error) => Err(match resolver.lookup_error(host) {
            None => error.into(),
            Some(text) => anyhow::Error::new(error).context(format!("{text}; at its last address")),
        }),
    }
}

/// The next address is tried when one fails, or in parallel after a delay, as in web browsers.
///
/// A refused connection shows that a process has ended only if that address has accepted one before. So the error is that
/// of `last_address`, if the name still has it.
async fn connect_to_any<T, F: Future<Output = io::Result<T>>>(
    mut addresses: Vec<SocketAddr>,
    newest_addresses: impl Fn() -> Vec<SocketAddr>,
    last_address: Option<SocketAddr>,
    time_limit: Duration,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<(SocketAddr, T)> {
    let deadline = Instant::now() + time_limit;
    // Every address has at least half of the time.
    let delay = REFRESH_INTERVAL_MIN.min(time_limit / (2 * addresses.len().max(1) as u32));
    let last_address = last_address.filter(|last_address| addresses.contains(last_address));
    let mut tried_addresses = BTreeSet::new();
    let mut attempts = FuturesUnordered::new();
    let mut reported_error = io::Error::from(io::ErrorKind::TimedOut);
    loop {
        if let Some(address) = addresses.iter().copied().find(|next| tried_addresses.insert(*next))
        {
            let attempt = connect(address);
            attempts.push(async move { (address, attempt.await) });
        }
        match timeout_at(deadline.min(Instant::now() + delay), attempts.next()).await {
            Ok(Some((address, Ok(socket)))) => return Ok((address, socket)),
            Ok(Some((address, Err(error)))) => {
                if last_address.is_none_or(|last_address| last_address == address) {
                    reported_error = error;
                }
            }
            Ok(None) => return Err(reported_error),
            Err(_) if Instant::now() >= deadline => return Err(reported_error),
            Err(_) => {}
        }
        let newest_addresses = newest_addresses();
        if !newest_addresses.is_empty() {
            addresses = newest_addresses;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::pending;

    use super::*;

    const NEVER: Duration = Duration::from_secs(3_600);
    const ACCEPTING: SocketAddr = address(1);
    const REFUSING: SocketAddr = address(2);
    const UNROUTABLE: SocketAddr = address(3);
    const SILENT: SocketAddr = address(4);

    const fn address(port: u16) -> SocketAddr {
        SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), port)
    }

    async fn connect(address: SocketAddr) -> io::Result<()> {
        match address {
            ACCEPTING => Ok(()),
            REFUSING => Err(io::ErrorKind::ConnectionRefused.into()),
            UNROUTABLE => Err(io::ErrorKind::NetworkUnreachable.into()),
            _ => pending().await,
        }
    }

    #[tokio::test]
    async fn silent_and_refusing_addresses_are_passed_over() {
        let addresses = vec![SILENT, REFUSING, UNROUTABLE, ACCEPTING];
        let result = connect_to_any(addresses, Vec::new, Some(SILENT), NEVER, connect).await;
        assert_eq!(result.unwrap().0, ACCEPTING);
    }

    #[tokio::test]
    async fn new_address_is_tried_while_old_one_is_silent() {
        let calls = Cell::new(0);
        let newest = || vec![if calls.replace(calls.get() + 1) == 0 { SILENT } else { ACCEPTING }];
        let result = connect_to_any(vec![SILENT], newest, Some(SILENT), NEVER, connect).await;
        assert_eq!(result.unwrap().0, ACCEPTING);
    }

    #[tokio::test]
    async fn error_is_that_of_last_connected_address() {
        use io::ErrorKind::{ConnectionRefused, NetworkUnreachable, TimedOut};
        let short = Duration::from_millis(20);
        for (addresses, last_address, time_limit, expected) in [
            (vec![REFUSING, UNROUTABLE], Some(REFUSING), NEVER, ConnectionRefused),
            (vec![UNROUTABLE, REFUSING], Some(REFUSING), NEVER, ConnectionRefused),
            (vec![UNROUTABLE, REFUSING], Some(UNROUTABLE), NEVER, NetworkUnreachable),
            (vec![SILENT, REFUSING], Some(SILENT), short, TimedOut),
            (vec![REFUSING, SILENT], Some(SILENT), short, TimedOut),
            (vec![UNROUTABLE, REFUSING], None, NEVER, ConnectionRefused),
            (vec![REFUSING], Some(SILENT), NEVER, ConnectionRefused),
            (vec![SILENT], None, short, TimedOut),
        ] {
            let case = format!("{addresses:?} {last_address:?}");
            let result = connect_to_any(addresses, Vec::new, last_address, time_limit, connect);
            assert_eq!(result.await.unwrap_err().kind(), expected, "{case}");
        }
    }
}
