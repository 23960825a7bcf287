//! The first request between two controllers: it exchanges their identity, and whether they have a log.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;

use super::identity_check::{LastPeerAnswer, PeerIdentities};
use super::peer_connection::PeerConnection;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::{HelloResponse, PeerStatus};
use crate::quorum::encoding::raft_values;
use crate::quorum::openraft_types::Member;
use crate::settings::Settings;

/// Time limit for a node's response.
pub(crate) const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// A request to this id makes any node answer with its identity.
const UNKNOWN_NODE: u64 = u64::MAX;

/// Sends Hello to one node.
pub(crate) async fn send_hello(
    identities: &PeerIdentities,
    connection: &mut PeerConnection,
    id: u64,
    member: &Member,
    text: &str,
) -> Result<(LastPeerAnswer, Option<HelloResponse>)> {
    let answer = connection.request(peer_messages::HELLO, |out| {
        peer_messages::put_address(out, &identities.address(id, member.directory_id));
        raft_values::put_string(out, text);
    });
    let mut input = ByteReader(answer.await?);
    let (status, identity) = peer_messages::take_answer(&mut input)?;
    let heard = LastPeerAnswer { identity, status };
    if status != PeerStatus::Fine {
        return Ok((heard, None));
    }
    ensure!(identity.node == id, "node {} answers at the address of node {id}", identity.node);
    Ok((heard, Some(peer_messages::take_hello(&mut input)?)))
}

/// Finds out which nodes answer at the bootstrap servers, and whether they belong to a quorum. Errors name
/// the server.
pub(crate) async fn probe_bootstrap_servers(
    identities: &PeerIdentities,
    settings: &Settings,
) -> Vec<Result<(), String>> {
    let servers = settings.controller_quorum_bootstrap_servers.iter();
    let asked = servers.map(|server| async move {
        let looked =
            tokio::time::timeout(2 * ANSWER_WITHIN, contact_server(identities, server)).await;
        let (host, port) = server;
        let looked = looked.context("it accepts connections but does not answer").flatten();
        looked.map_err(|error| format!("{host}:{port}: {error:#}"))
    });
    join_all(asked).await
}

async fn contact_server(identities: &PeerIdentities, (host, port): &(String, u16)) -> Result<()> {
    let server = Member::at(host, *port);
    let addresses =
        PeerConnection::addresses(identities.security(), &server, ANSWER_WITHIN).await?;
    let looking =
        addresses.into_iter().map(|address| contact_address(identities, &server, address));
    let (found, missed): (Vec<_>, Vec<_>) =
        join_all(looking).await.into_iter().partition(Result::is_ok);
    missed.into_iter().next().filter(|_| found.is_empty()).unwrap_or(Ok(()))
}

async fn contact_address(
    identities: &PeerIdentities,
    server: &Member,
    address: SocketAddr,
) -> Result<()> {
    let opening = PeerConnection::open_at(identities.security(), server, address, ANSWER_WITHIN);
    let (who, hello) = introduce(identities, &mut opening.await?, server).await?;
    let hello = hello.context("it was formatted with another cluster id")?;
    identities.find(who.identity.node, server.clone());
    if !hello.empty && who.identity != identities.me() {
        identities.set_excluded();
    }
    Ok(())
}

/// Finds out which node is at the other end, and its response to Hello.
pub(crate) async fn introduce(
    identities: &PeerIdentities,
    connection: &mut PeerConnection,
    server: &Member,
) -> Result<(LastPeerAnswer, Option<HelloResponse>)> {
    let (who, _) = send_hello(identities, connection, UNKNOWN_NODE, server, "").await?;
    send_hello(identities, connection, who.identity.node, server, "").await
}
