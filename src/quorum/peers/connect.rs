//! Connects to a member that may have moved.
//!
//! Another node may use its address now, both the one in the membership and the configured one. So if these
//! differ, the node that answers is identified before it gets any other request.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::timeout;

use super::hello;
use super::identity_check::PeerIdentities;
use super::peer_connection::PeerConnection;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::PeerStatus;
use crate::quorum::openraft_types::Member;

/// Time limit for a connection, unless the caller's limit is longer.
pub(crate) const CONNECT_WITHIN: Duration = Duration::from_millis(200);

/// Connects to a node at its address in the membership, or else at its configured address. The answer must
/// arrive within the caller's time limit, too, so one address may use at most a third of it.
pub(crate) async fn connect(
    identities: &PeerIdentities,
    id: u64,
    known: Member,
    within: Duration,
) -> Result<PeerConnection> {
    let (addresses, limit) = (identities.addresses(id, &known), within.max(CONNECT_WITHIN));
    let (known, is_clear) = (&known, addresses.len() == 1);
    let opening = addresses.into_iter().map(|at| async move {
        if is_clear {
            return PeerConnection::open(identities.security(), &at, limit).await;
        }
        let mut failed = anyhow!("the peer has no address");
        for address in PeerConnection::addresses(identities.security(), &at, limit).await? {
            let opening = PeerConnection::open_at(identities.security(), &at, address, limit);
            match connect_and_check_id(identities, opening, limit, id, known).await {
                Ok(connection) => return Ok(connection),
                Err(error) => failed = error,
            }
        }
        Err(failed)
    });
    first_to_succeed(opening, within / 3).await
}

/// Sends one request to a member, wherever it is. Returns its status and the rest of the response.
pub(crate) async fn request_once(
    identities: &PeerIdentities,
    id: u64,
    within: Duration,
    key: i16,
    put: impl FnOnce(&mut Vec<u8>),
) -> Result<(PeerStatus, ByteReader)> {
    let known = identities.member(id).context("it is no longer a member")?;
    let address = identities.address(id, known.directory_id);
    let mut connection = connect(identities, id, known, within).await?;
    connection.time_limit = within;
    let answer = connection.request(key, |out| {
        peer_messages::put_address(out, &address);
        put(out);
    });
    let mut answer = ByteReader(answer.await?);
    Ok((peer_messages::take_answer(&mut answer)?.0, answer))
}

/// Connects, and checks the node id of the node that answers. A node that lost its directory still counts as
/// the same node.
async fn connect_and_check_id(
    identities: &PeerIdentities,
    opening: impl Future<Output = Result<PeerConnection>>,
    within: Duration,
    id: u64,
    known: &Member,
) -> Result<PeerConnection> {
    let mut connection = opening.await?;
    let asking =
        timeout(within, hello::send_hello(identities, &mut connection, id, known, "")).await;
    let (heard, _) = asking.context("the peer does not identify itself")??;
    let other = heard.identity.node;
    ensure!(
        other == id && heard.status != PeerStatus::OtherCluster,
        "node {other} answers instead"
    );
    Ok(connection)
}

/// The first attempt that succeeds. The next one begins when one fails, or in parallel after a delay, as in
/// web browsers.
async fn first_to_succeed<T>(
    ways: impl IntoIterator<Item = impl Future<Output = Result<T>>>,
    time_limit: Duration,
) -> Result<T> {
    let mut ways = ways.into_iter();
    let mut under_way = FuturesUnordered::new();
    let mut failed = anyhow!("the peer has no address");
    loop {
        under_way.extend(ways.next());
        match timeout(time_limit, under_way.next()).await {
            Ok(Some(Ok(value))) => return Ok(value),
            Ok(Some(Err(error))) => failed = error,
            Ok(None) => return Err(failed),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use futures::future::{BoxFuture, pending, ready};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::ids::{Endpoint, Uuid};
    use crate::quorum::encoding::peer_messages::ReplicaKey;
    use crate::quorum::peers::identity_check::LastPeerAnswer;
    use crate::security::ConnectionSecurity;

    const ME: ReplicaKey = ReplicaKey { node: 1, directory: Uuid::from_u128(1) };
    const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
    const NEVER: Duration = Duration::from_secs(3600);

    fn at(port: u16) -> Member {
        let endpoint = Endpoint { name: "C".to_owned(), host: "127.0.0.1".to_owned(), port };
        Member { directory_id: Uuid::from_u128(2), endpoints: vec![endpoint] }
    }

    /// A server that answers every request with its identity. Returns its address.
    async fn answering(node: u64, status: PeerStatus) -> Member {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let here = at(listener.local_addr().unwrap().port());
        let me = ReplicaKey { node, directory: Uuid::from_u128(9) };
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let length = stream.read_i32().await.unwrap();
                let mut frame = vec![0; length as usize];
                stream.read_exact(&mut frame).await.unwrap();
                let answer = peer_messages::answer(status, me, |_| {});
                let length = (answer.len() as i32 + 4).to_be_bytes();
                let answer = [&length[..], &frame[4..8], &answer[..]].concat();
                stream.write_all(&answer).await.unwrap();
            }
        });
        here
    }

    /// Whether node 2 is found if the membership has one address and the configuration another.
    async fn finds(known: &Member, configured: &Member) -> bool {
        let configured = BTreeMap::from([(2, configured.clone())]);
        let identities =
            PeerIdentities::new("c".to_owned(), ME, ConnectionSecurity::none(), configured);
        // At the last contact another node answered at its address.
        let other = ReplicaKey { node: 3, directory: Uuid::from_u128(3) };
        identities.set_last_answer(
            2,
            LastPeerAnswer { identity: other, status: PeerStatus::OtherIdentity },
        );
        connect(&identities, 2, known.clone(), WAIT_TIMEOUT).await.is_ok()
    }

    #[tokio::test]
    async fn a_node_is_found_at_whichever_address_others_have_not_taken() {
        let wiped = answering(2, PeerStatus::OtherIdentity).await;
        let other = answering(3, PeerStatus::OtherIdentity).await;
        let of_another_cluster = answering(2, PeerStatus::OtherCluster).await;
        for taken in [other, of_another_cluster] {
            assert!(finds(&wiped, &taken).await);
            assert!(finds(&taken, &wiped).await);
            assert!(!finds(&taken, &at(1)).await);
        }
    }

    async fn first(ways: Vec<BoxFuture<'_, Result<u8>>>, time_limit: Duration) -> Result<u8> {
        timeout(WAIT_TIMEOUT, first_to_succeed(ways, time_limit)).await.expect("it waits")
    }

    fn fails<'a>() -> BoxFuture<'a, Result<u8>> {
        Box::pin(ready(Err(anyhow!("refused"))))
    }

    #[tokio::test]
    async fn the_next_address_is_tried_at_once_after_a_failure() {
        let found = first(vec![fails(), Box::pin(ready(Ok(2)))], NEVER).await;
        assert_eq!(found.unwrap(), 2);
        let nowhere = first(vec![fails(), fails()], NEVER).await.unwrap_err();
        assert_eq!(nowhere.to_string(), "refused");
        assert!(first(Vec::new(), NEVER).await.unwrap_err().to_string().contains("no address"));
    }

    #[tokio::test]
    async fn an_address_that_says_nothing_holds_up_the_next_only_for_a_while() {
        let silent_first = vec![Box::pin(pending()) as BoxFuture<'_, _>, Box::pin(ready(Ok(2)))];
        assert_eq!(first(silent_first, Duration::from_millis(1)).await.unwrap(), 2);
    }
}
