//! Connects to a member that may have moved.
//!
//! Another node may use its address now, both the one in the membership and the configured one. So if these
//! differ, the node that answers is identified before it gets any other request.

use std::io;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::timeout;

use super::hello;
use super::peer_connection::PeerConnection;
use super::quorum_context::QuorumContext;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::openraft_types::Member;
use crate::security::HandshakeRejection;
use yakt_core::observations::quorum_observation::PeerContact;

/// Time limit for a connection, unless the caller's limit is longer. It allows for a lost packet on a long link.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// After this time the next address is tried beside the first one, unless the caller's limit requires less.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(100);

/// A server has answered, but not as the expected member.
#[derive(Debug, thiserror::Error)]
#[error("{1}")]
pub(crate) struct PeerMismatch(pub(crate) PeerContact, pub(crate) String);

/// What a failed request shows of the server.
pub(crate) fn contact_after(error: &anyhow::Error) -> PeerContact {
    let kind = error.downcast_ref().map(io::Error::kind);
    match error.downcast_ref::<PeerMismatch>() {
        Some(mismatch) => mismatch.0,
        None if error.is::<HandshakeRejection>() => PeerContact::LoginFailed,
        None if kind == Some(io::ErrorKind::ConnectionRefused) => PeerContact::ClosedPort,
        None => PeerContact::Silent,
    }
}

/// Connects to a node at its address in the membership, or else at its configured address.
pub(crate) async fn connect_to_member(
    context: &QuorumContext,
    id: u64,
    member: Member,
    time_limit: Duration,
) -> Result<PeerConnection> {
    let addresses = context.addresses().candidates(id, &member);
    let limit = time_limit.max(CONNECT_TIMEOUT);
    let member = &member;
    let has_one_address = addresses.len() == 1;
    let attempts = addresses.into_iter().map(|candidate| async move {
        if has_one_address {
            return PeerConnection::open(context.connection_security(), &candidate, limit).await;
        }
        let mut last_error = anyhow!("the peer has no address");
        for address in
            PeerConnection::resolve_addresses(context.connection_security(), &candidate, limit)
                .await?
        {
            let attempt = PeerConnection::open_at_address(
                context.connection_security(),
                &candidate,
                address,
                limit,
            );
            match connect_and_check_id(context, attempt, limit, id, member).await {
                Ok(connection) => return Ok(connection),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    });
    first_successful_attempt(attempts, NEXT_ADDRESS_DELAY.min(time_limit / 3)).await
}

/// Sends one request to a member, wherever it is. Returns its status and the rest of the response.
pub(crate) async fn exchange_request(
    context: &QuorumContext,
    id: u64,
    time_limit: Duration,
    key: i16,
    write_body: impl FnOnce(&mut Vec<u8>),
) -> Result<(PeerStatus, ByteReader)> {
    let member = context.membership().member(id).context("it is no longer a member")?;
    let header = context.request_header(id, member.directory_id);
    let mut connection = connect_to_member(context, id, member, time_limit).await?;
    connection.time_limit = time_limit;
    let response = connection.exchange_request(key, |out| {
        peer_messages::write_request_header(out, &header);
        write_body(out);
    });
    let mut response = ByteReader(response.await?);
    Ok((peer_messages::read_response_header(&mut response)?.0, response))
}

/// Succeeds if this member answers at its address in the membership.
pub(crate) async fn check_address(context: &QuorumContext, id: u64) -> Result<()> {
    let member = context.membership().member(id).context("it is no longer a member")?;
    let member = context.addresses().former.permitted_address(id, &member)?;
    let attempt = PeerConnection::open(context.connection_security(), &member, CONNECT_TIMEOUT);
    connect_and_check_id(context, attempt, CONNECT_TIMEOUT, id, &member).await.map(drop)
}

/// Connects, and checks the node id of the node that answers. A node that lost its directory still counts as
/// the same node.
async fn connect_and_check_id(
    context: &QuorumContext,
    attempt: impl Future<Output = Result<PeerConnection>>,
    time_limit: Duration,
    id: u64,
    member: &Member,
) -> Result<PeerConnection> {
    let mut connection = attempt.await?;
    let result =
        timeout(time_limit, hello::send_hello(context, &mut connection, id, member, "")).await;
    let (peer_reply, _) = result.context("the peer does not identify itself")??;
    let responder_id = peer_reply.identity.node_id;
    ensure!(
        responder_id == id && peer_reply.status != PeerStatus::OtherCluster,
        PeerMismatch(PeerContact::OtherNode, format!("node {responder_id} answers instead"))
    );
    Ok(connection)
}

/// The first attempt that succeeds. The next one begins when one fails, or in parallel after a delay, as in
/// web browsers. If all fail, the cause is the error of the first one: the other addresses may be former ones, so their
/// errors show nothing about the member.
async fn first_successful_attempt<T>(
    attempts: impl IntoIterator<Item = impl Future<Output = Result<T>>>,
    time_limit: Duration,
) -> Result<T> {
    let mut attempts = attempts.into_iter().enumerate();
    let mut in_flight = FuturesUnordered::new();
    let (mut first_error, mut other_error) = (anyhow!("the peer has no address"), None);
    loop {
        in_flight.extend(attempts.next().map(|(index, it)| it.map(move |result| (index, result))));
        match timeout(time_limit, in_flight.next()).await {
            Ok(Some((_, Ok(value)))) => return Ok(value),
            Ok(Some((0, Err(error)))) => first_error = error,
            Ok(Some((_, Err(error)))) => other_error = Some(error),
            Ok(None) => break,
            Err(_) => {}
        }
    }
    let Some(other_error) = other_error else { return Err(first_error) };
    Err(first_error.context(format!(
        "at another known address: {other_error:#}; at its address in the quorum"
    )))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use futures::future::{BoxFuture, pending, ready};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::quorum::encoding::peer_messages::ReplicaKey;
    use crate::quorum::peers::peer_reply::PeerReply;
    use crate::security::ConnectionSecurity;
    use yakt_core::base::ids::{Endpoint, Uuid};

    const LOCAL: ReplicaKey = ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(1) };
    const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
    const NEVER: Duration = Duration::from_secs(3600);

    fn member_at_port(port: u16) -> Member {
        let endpoint = Endpoint { name: "C".to_owned(), host: "127.0.0.1".to_owned(), port };
        Member { directory_id: Uuid::from_u128(2), endpoints: vec![endpoint] }
    }

    /// A server that answers every request with its identity. Returns its address.
    async fn spawn_peer(node_id: u64, status: PeerStatus) -> Member {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let member = member_at_port(listener.local_addr().unwrap().port());
        let identity = ReplicaKey { node_id, directory_id: Uuid::from_u128(9) };
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let length = stream.read_i32().await.unwrap();
                let mut frame = vec![0; length as usize];
                stream.read_exact(&mut frame).await.unwrap();
                let response = peer_messages::encode_response(status, identity, |_| {});
                let length = (response.len() as i32 + 4).to_be_bytes();
                let response = [&length[..], &frame[4..8], &response[..]].concat();
                stream.write_all(&response).await.unwrap();
            }
        });
        member
    }

    /// What a connection shows of node 2 if the membership has one address and the configuration another.
    async fn contact(member: &Member, configured_member: &Member) -> PeerContact {
        let configured_members = BTreeMap::from([(2, configured_member.clone())]);
        let context = QuorumContext::new(
            "c".to_owned(),
            LOCAL,
            ConnectionSecurity::none(),
            configured_members,
        );
        // At the last contact another node answered at its address.
        let other_replica = ReplicaKey { node_id: 3, directory_id: Uuid::from_u128(3) };
        context.set_last_reply(
            2,
            PeerReply { identity: other_replica, status: PeerStatus::OtherIdentity },
        );
        let result = connect_to_member(&context, 2, member.clone(), WAIT_TIMEOUT).await;
        result.err().as_ref().map_or(PeerContact::Answers, contact_after)
    }

    #[tokio::test]
    async fn connect_skips_addresses_of_other_nodes() {
        let wiped_peer = spawn_peer(2, PeerStatus::OtherIdentity).await;
        let other_peer = spawn_peer(3, PeerStatus::OtherIdentity).await;
        let other_cluster = spawn_peer(2, PeerStatus::OtherCluster).await;
        for reused_address in [other_peer, other_cluster] {
            assert_eq!(contact(&wiped_peer, &reused_address).await, PeerContact::Answers);
            assert_eq!(contact(&reused_address, &wiped_peer).await, PeerContact::Answers);
            assert_eq!(contact(&reused_address, &member_at_port(1)).await, PeerContact::OtherNode);
            assert_eq!(contact(&member_at_port(1), &reused_address).await, PeerContact::ClosedPort);
        }
    }

    async fn run_attempts(
        attempts: Vec<BoxFuture<'_, Result<u8>>>,
        time_limit: Duration,
    ) -> Result<u8> {
        timeout(WAIT_TIMEOUT, first_successful_attempt(attempts, time_limit))
            .await
            .expect("it waits")
    }

    fn failing_attempt<'a>() -> BoxFuture<'a, Result<u8>> {
        Box::pin(ready(Err(anyhow!("refused"))))
    }

    #[tokio::test]
    async fn next_address_is_tried_immediately_after_failure() {
        let result = run_attempts(vec![failing_attempt(), Box::pin(ready(Ok(2)))], NEVER).await;
        assert_eq!(result.unwrap(), 2);
        let error =
            run_attempts(vec![failing_attempt(), failing_attempt()], NEVER).await.unwrap_err();
        assert_eq!(
            format!("{error:#}"),
            "at another known address: refused; at its address in the quorum: refused"
        );
        assert!(
            run_attempts(Vec::new(), NEVER).await.unwrap_err().to_string().contains("no address")
        );
    }

    #[tokio::test]
    async fn next_address_is_tried_after_timeout() {
        let silent_first = vec![Box::pin(pending()) as BoxFuture<'_, _>, Box::pin(ready(Ok(2)))];
        assert_eq!(run_attempts(silent_first, Duration::from_millis(1)).await.unwrap(), 2);
    }
}
