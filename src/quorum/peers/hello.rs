//! The first request between two controllers: it exchanges their identity, and whether they have a log.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;

use super::identity_check::{PeerIdentities, PeerReply};
use super::peer_connection::PeerConnection;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::{HelloResponse, PeerStatus};
use crate::quorum::encoding::raft_values;
use crate::quorum::openraft_types::Member;
use crate::settings::Settings;

/// Time limit for a node's response.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A request to this id makes any node answer with its identity.
const UNKNOWN_NODE: u64 = u64::MAX;

/// Sends Hello to one node.
pub(crate) async fn send_hello(
    identities: &PeerIdentities,
    connection: &mut PeerConnection,
    id: u64,
    member: &Member,
    voters_text: &str,
) -> Result<(PeerReply, Option<HelloResponse>)> {
    let response = connection.exchange_request(peer_messages::HELLO, |out| {
        peer_messages::write_request_header(
            out,
            &identities.request_header(id, member.directory_id),
        );
        raft_values::write_string(out, voters_text);
    });
    let mut input = ByteReader(response.await?);
    let (status, identity) = peer_messages::read_response_header(&mut input)?;
    let peer_reply = PeerReply { identity, status };
    if status != PeerStatus::Accepted {
        return Ok((peer_reply, None));
    }
    ensure!(
        identity.node_id == id,
        "node {} answers at the address of node {id}",
        identity.node_id
    );
    Ok((peer_reply, Some(peer_messages::read_hello_response(&mut input)?)))
}

/// Finds out which nodes answer at the bootstrap servers, and whether they belong to a quorum. Errors name
/// the server.
pub(crate) async fn probe_bootstrap_servers(
    identities: &PeerIdentities,
    settings: &Settings,
) -> Vec<Result<(), String>> {
    let servers = settings.controller_quorum_bootstrap_servers.iter();
    let probes = servers.map(|server| async move {
        let result =
            tokio::time::timeout(2 * RESPONSE_TIMEOUT, probe_server(identities, server)).await;
        let (host, port) = server;
        let result = result.context("it accepts connections but does not answer").flatten();
        result.map_err(|error| format!("{host}:{port}: {error:#}"))
    });
    join_all(probes).await
}

async fn probe_server(identities: &PeerIdentities, (host, port): &(String, u16)) -> Result<()> {
    let server = Member::from_address(host, *port);
    let addresses = PeerConnection::resolve_addresses(
        identities.connection_security(),
        &server,
        RESPONSE_TIMEOUT,
    )
    .await?;
    let probes = addresses.into_iter().map(|address| probe_address(identities, &server, address));
    let (successes, failures): (Vec<_>, Vec<_>) =
        join_all(probes).await.into_iter().partition(Result::is_ok);
    failures.into_iter().next().filter(|_| successes.is_empty()).unwrap_or(Ok(()))
}

async fn probe_address(
    identities: &PeerIdentities,
    server: &Member,
    address: SocketAddr,
) -> Result<()> {
    let connect_attempt = PeerConnection::open_at_address(
        identities.connection_security(),
        server,
        address,
        RESPONSE_TIMEOUT,
    );
    let (peer_reply, hello) =
        identify_peer(identities, &mut connect_attempt.await?, server).await?;
    let hello = hello.context("it was formatted with another cluster id")?;
    identities.add_address(peer_reply.identity.node_id, server.clone());
    if !hello.is_empty && peer_reply.identity != identities.local_key() {
        identities.mark_excluded();
    }
    Ok(())
}

/// Finds out which node is at the other end, and its response to Hello.
pub(crate) async fn identify_peer(
    identities: &PeerIdentities,
    connection: &mut PeerConnection,
    server: &Member,
) -> Result<(PeerReply, Option<HelloResponse>)> {
    let (peer_reply, _) = send_hello(identities, connection, UNKNOWN_NODE, server, "").await?;
    send_hello(identities, connection, peer_reply.identity.node_id, server, "").await
}
