//! Makes connections to other controllers come from the address of this voter.
//!
//! With an authorizer, controllers know each other by their hosts while they have no better proof
//! (`wire/authorize_controller_requests.rs`). A host with several addresses may connect from another one than the voter's. The
//! kernel's choice is tried first and remains in use if the voter's address does not work, which may have no route to the peer.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::TcpSocket;
use tokio::time::timeout;

use super::name_resolver::NameResolver;
use crate::system::environment::{TcpStream, connect_bound_socket};
use crate::system::sockets::host_name;
use yakt_core::settings::Settings;

/// The second connection may take twice as long as the first one, and this much more.
const EXTRA_TIME: Duration = Duration::from_millis(100);

/// The host by which the other controllers know this one; `None` if they never decide by it.
pub(super) fn own_host(settings: &Settings) -> Option<String> {
    let listener = settings.controller_listener_names.first()?;
    let uses_sasl = settings.listener_security.get(listener).is_some_and(|it| it.sasl.is_some());
    let uses_certificates = settings.authenticates() && !uses_sasl;
    if !settings.authorizer_is_set || uses_certificates {
        return None;
    }
    let mut configured_voters = settings.controller_quorum_voters.iter();
    let configured_host = configured_voters.find(|it| it.0 == settings.node_id).map(|it| &it.1);
    let initial_voters =
        settings.identity.initial_voters.iter().filter(|it| it.id == settings.node_id);
    let endpoints = settings.advertised_listeners.iter().chain(&settings.listeners);
    let mut endpoints = endpoints.chain(initial_voters.flat_map(|voter| &voter.endpoints));
    let endpoint = endpoints.find(|it| it.name == *listener && !it.is_wildcard());
    let host = configured_host.or_else(|| endpoint.map(|endpoint| &endpoint.host));
    Some(host.cloned().unwrap_or_else(|| host_name().to_owned()))
}

/// A connection to the same peer from an address of `own_host`, or else this one, which took `connect_time`. It waits for no
/// look-up.
pub(super) async fn reconnect_from_own_host(
    socket: TcpStream,
    connect_time: Duration,
    own_host: &str,
    resolver: &NameResolver,
) -> TcpStream {
    let (Ok(local), Ok(peer)) = (socket.local_addr(), socket.peer_addr()) else { return socket };
    let own_addresses: Vec<IpAddr> = match own_host.parse() {
        Ok(address) => vec![address],
        Err(_) => resolver.known_addresses(own_host, 0).iter().map(SocketAddr::ip).collect(),
    };
    if own_addresses.contains(&local.ip()) {
        return socket;
    }
    let Some(bound_socket) = own_addresses.into_iter().find_map(|it| bind(it, peer).ok()) else {
        return socket;
    };
    match timeout(2 * connect_time + EXTRA_TIME, connect_bound_socket(bound_socket, peer)).await {
        Ok(Ok(own_socket)) => own_socket,
        _ => socket,
    }
}

/// Fails if the address is not one of this machine, or is of another family than the peer's.
fn bind(address: IpAddr, peer: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if peer.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.bind(SocketAddr::new(address, 0))?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it needs several loopback addresses")]
    async fn connection_comes_from_own_host_if_that_is_an_address_of_this_machine() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (resolver, connect_time) = (NameResolver::default(), Duration::from_secs(30));
        for (own_host, expected) in [
            ("127.0.0.1", "127.0.0.1"),
            ("127.0.0.51", "127.0.0.51"),
            ("::1", "127.0.0.1"),
            ("unresolved", "127.0.0.1"),
        ] {
            let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let socket = reconnect_from_own_host(socket, connect_time, own_host, &resolver).await;
            assert_eq!(socket.local_addr().unwrap().ip().to_string(), expected, "{own_host}");
        }
    }
}
