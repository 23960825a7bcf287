//! The first request between two controllers: it exchanges their identity, and whether they have a log.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::peer_connection::PeerConnection;
use super::peer_reply::PeerReply;
use super::quorum_context::QuorumContext;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::{HelloResponse, PeerStatus};
use crate::quorum::encoding::raft_values;
use crate::quorum::member_signs::MemberEvent;
use crate::quorum::openraft_types::Member;

/// Time limit for a node's response.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A request to this id makes any node answer with its identity.
const UNKNOWN_NODE: u64 = u64::MAX;

/// Sends Hello to one node.
pub(crate) async fn send_hello(
    context: &QuorumContext,
    connection: &mut PeerConnection,
    id: u64,
    member: &Member,
    voters_text: &str,
) -> Result<(PeerReply, Option<HelloResponse>)> {
    let response = connection.exchange_request(peer_messages::HELLO, |out| {
        peer_messages::write_request_header(out, &context.request_header(id, member.directory_id));
        raft_values::write_string(out, voters_text);
    });
    let mut input = ByteReader(response.await?);
    let (status, identity) = peer_messages::read_response_header(&mut input)?;
    let peer_reply = PeerReply { identity, status };
    // Hello gets this status only for an excluded directory.
    if status == PeerStatus::UnknownSender {
        context.note(MemberEvent::LogSeenAt(identity.node_id));
        context.note(MemberEvent::DirectoryExcluded);
    }
    if status != PeerStatus::Accepted {
        return Ok((peer_reply, None));
    }
    ensure!(
        identity.node_id == id,
        "node {} answers at the address of node {id}",
        identity.node_id
    );
    let hello = peer_messages::read_hello_response(&mut input)?;
    if !hello.is_empty && identity != context.local_key() {
        context.note(MemberEvent::LogSeenAt(id));
    }
    Ok((peer_reply, Some(hello)))
}

/// Finds out which node is at the other end, and its response to Hello.
pub(crate) async fn identify_peer(
    context: &QuorumContext,
    connection: &mut PeerConnection,
    server: &Member,
) -> Result<(PeerReply, Option<HelloResponse>)> {
    let (peer_reply, _) = send_hello(context, connection, UNKNOWN_NODE, server, "").await?;
    send_hello(context, connection, peer_reply.identity.node_id, server, "").await
}
