//! Begins an election as soon as the process of the leader has ended.
//!
//! The kernel closes the connections and listeners of a process that ends. So each voter keeps an idle connection to
//! its leader. If that is closed and a new one is refused, the voter ends the leader's lease, and `machine.rs` asks for
//! pre-votes.
//!
//! The other voters grant a pre-vote only if they have ended the lease, too, so a firewall in front of one voter causes
//! no election. One voter of three that misses the crash delays the election until its lease ends. So every node that can vote
//! watches the leader, from the moment that it knows the leader's address.
//!
//! A paused process, a lost network and a host without power refuse nothing. They wait for the election timeout.

use std::future::pending;
use std::io;
use std::time::Duration;

use anyhow::{Context, Result};
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use super::driver::LeadershipDriver;
use super::lease::LeaseEnd;
use super::machine::LeadershipEvent;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::openraft_types::{Member, TypeConfig, Vote};
use crate::quorum::peers::hello;
use crate::quorum::peers::peer_connection::PeerConnection;
use crate::quorum::peers::quorum_context::QuorumContext;

/// The pause before a new connection. The listener of an ending process may outlive its connections by a moment.
const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(1);
/// The pause doubles up to this limit while connections fail or end at once.
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Watches the leader of each term.
pub(crate) struct LeaderWatch {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) context: QuorumContext,
    pub(crate) driver: LeadershipDriver,
    /// The interval of the leader's heartbeats.
    pub(crate) heartbeat_interval: Duration,
}

impl LeaderWatch {
    /// Runs until openraft stops.
    pub(crate) async fn run(self) {
        let mut metrics = self.raft.server_metrics();
        loop {
            let vote = metrics.borrow_and_update().vote;
            let next_vote = async {
                while is_still_watched(vote, metrics.borrow_and_update().vote) {
                    metrics.changed().await?;
                }
                anyhow::Ok(())
            };
            let watch_leader = async {
                if !vote.committed || vote.leader_id.voted_for == self.context.local_key().node_id {
                    return pending().await;
                }
                // Only a new leader ends this, since the leader may accept connections again.
                loop {
                    let leader = vote.leader_id.voted_for;
                    wait_for_crash(&self.context, leader, self.heartbeat_interval).await;
                    tracing::info!(
                        "the leader, node {leader}, has closed its connection and refuses new ones: the \
                         election begins as soon as a majority has noticed that"
                    );
                    self.driver.notify(LeadershipEvent::LeaseEnded(vote, LeaseEnd::Crash));
                }
            };
            let outcome = tokio::select! {
                outcome = next_vote => outcome,
                outcome = watch_leader => outcome,
            };
            if outcome.is_err() {
                // `driver.rs` reports that raft has stopped.
                return pending().await;
            }
        }
    }
}

/// Returns when the leader refuses a connection at the address where it has accepted one. Its other addresses may be
/// outdated, so their errors neither prove a crash nor hide one.
async fn wait_for_crash(context: &QuorumContext, leader: u64, heartbeat: Duration) {
    let mut accepted_address = None;
    let mut pauses = ReconnectPauses::default();
    loop {
        let Some(member) = context
            .membership()
            .member(leader)
            .filter(|_| context.membership().local().status().is_member())
        else {
            // A new node learns the leader before the membership.
            sleep(pauses.pause_after_failure().min(heartbeat)).await;
            continue;
        };
        let mut addresses = context.addresses().candidates(leader, &member);
        // An outdated address may drop packets, so the one that has accepted a connection comes first.
        addresses.sort_by_key(|address| Some(address) != accepted_address.as_ref());
        // A leader may replace its entry in the membership. The previous address then comes last.
        addresses.extend(accepted_address.clone().filter(|address| !addresses.contains(address)));
        let mut idle_connection = None;
        for address in addresses {
            let attempted_at = Instant::now();
            match open_idle_connection(context, leader, &member, &address).await {
                Ok(connection) => {
                    accepted_address = Some(address);
                    idle_connection = Some(connection);
                    break;
                }
                Err(error) => {
                    let has_accepted = accepted_address.as_ref() == Some(&address);
                    if has_accepted && is_connection_refused(&error) {
                        // The turns of the election follow from the newest round trip.
                        context.round_trips().record(leader, attempted_at.elapsed());
                        return;
                    }
                }
            }
        }
        let pause = match idle_connection {
            Some(mut connection) => {
                let opened_at = Instant::now();
                connection.wait_closed().await;
                pauses.pause_after_close(opened_at.elapsed())
            }
            None => pauses.pause_after_failure(),
        };
        sleep(pause).await;
    }
}

/// Hello identifies the leader, and makes it count the connection as a controller's, so that clients cannot displace it.
async fn open_idle_connection(
    context: &QuorumContext,
    leader: u64,
    member: &Member,
    address: &Member,
) -> Result<PeerConnection> {
    let mut connection =
        PeerConnection::open(context.connection_security(), address, hello::RESPONSE_TIMEOUT)
            .await?;
    let (_, response) = hello::send_hello(context, &mut connection, leader, member, "").await?;
    response.map(|_| connection).context("the leader does not accept this node")
}

/// The pauses between connections. Failures before a connection was accepted do not delay the attempts after its end.
#[derive(Default)]
struct ReconnectPauses {
    last_pause: Duration,
    last_pause_after_close: Duration,
}

impl ReconnectPauses {
    /// The pause after an attempt that failed.
    fn pause_after_failure(&mut self) -> Duration {
        self.last_pause = (self.last_pause * 2).clamp(RECONNECT_PAUSE_MIN, RECONNECT_PAUSE_MAX);
        self.last_pause
    }

    /// The pause after the end of a connection that was open for this long.
    fn pause_after_close(&mut self, lifetime: Duration) -> Duration {
        let is_short_lived = lifetime < RECONNECT_PAUSE_MAX;
        self.last_pause = if is_short_lived { self.last_pause_after_close } else { Duration::ZERO };
        self.last_pause_after_close = self.pause_after_failure();
        self.last_pause_after_close
    }
}

/// Whether the watch that began with one vote continues with the current one. A candidate may lose, so only a new leader
/// ends the watch of the last one.
fn is_still_watched(watched_vote: Vote, current_vote: Vote) -> bool {
    current_vote == watched_vote || (watched_vote.committed && !current_vote.committed)
}

/// Whether the host has answered that nothing listens at the port.
fn is_connection_refused(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    causes.any(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::{BTreeMap, BTreeSet};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket, TcpStream};
    use tokio::time::timeout;

    use super::*;
    use crate::quorum::encoding::peer_messages;
    use crate::quorum::encoding::peer_messages::{HelloResponse, PeerStatus, ReplicaKey};
    use crate::quorum::openraft_types::Membership;
    use crate::security::ConnectionSecurity;
    use yakt_core::base::ids::Uuid;

    const LOCAL: ReplicaKey = ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(1) };
    const LEADER: u64 = 2;
    const HEARTBEAT: Duration = Duration::from_millis(60);
    const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

    async fn listen_as_member() -> (TcpListener, Member) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Member::from_address("127.0.0.1", listener.local_addr().unwrap().port());
        (listener, address)
    }

    /// An address that refuses connections as long as the socket exists.
    fn refusing_address() -> (TcpSocket, Member) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = Member::from_address("127.0.0.1", socket.local_addr().unwrap().port());
        (socket, address)
    }

    /// A follower that the membership lists with this directory id, and that knows these addresses of its leader.
    fn follower_identities(
        directory_id: Uuid,
        registered_member: &Member,
        configured_member: &Member,
    ) -> QuorumContext {
        let configured_members = BTreeMap::from([(LEADER, configured_member.clone())]);
        let context = QuorumContext::new(
            "c".to_owned(),
            LOCAL,
            ConnectionSecurity::none(),
            configured_members,
        );
        set_members(&context, directory_id, registered_member);
        context
    }

    fn set_members(context: &QuorumContext, directory_id: Uuid, registered_member: &Member) {
        let local_member = Member { directory_id, endpoints: Vec::new() };
        let members =
            BTreeMap::from([(LOCAL.node_id, local_member), (LEADER, registered_member.clone())]);
        let voters = vec![BTreeSet::from([LOCAL.node_id, LEADER])];
        context.set_membership(&Membership::new(voters, members).unwrap());
    }

    /// Accepts a connection, and responds to its Hello as this node.
    async fn accept_hello(listener: &TcpListener, node: u64) -> TcpStream {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut frame = vec![0; stream.read_i32().await.unwrap() as usize];
        stream.read_exact(&mut frame).await.unwrap();
        let status = if node == LEADER { PeerStatus::Accepted } else { PeerStatus::OtherIdentity };
        let hello = HelloResponse { is_empty: false, has_same_voters: false, is_only_voter: false };
        let identity = ReplicaKey { node_id: node, directory_id: Uuid::from_u128(9) };
        let body = peer_messages::encode_response(status, identity, |out| {
            peer_messages::write_hello_response(out, hello);
        });
        let length = (body.len() as i32 + 4).to_be_bytes();
        stream.write_all(&[&length[..], &frame[4..8], &body[..]].concat()).await.unwrap();
        stream
    }

    /// The leader accepts one connection at this listener, and ends.
    async fn assert_crash_is_detected(context: &QuorumContext, listener: TcpListener) {
        let leader = async move { drop(accept_hello(&listener, LEADER).await) };
        let detection = async { tokio::join!(leader, wait_for_crash(context, LEADER, HEARTBEAT)) };
        timeout(WAIT_TIMEOUT, detection).await.expect("the crash is not detected");
    }

    #[tokio::test]
    async fn voter_without_directory_id_detects_crash() {
        let (listener, address) = listen_as_member().await;
        assert_crash_is_detected(&follower_identities(Uuid::nil(), &address, &address), listener)
            .await;
    }

    #[tokio::test]
    async fn other_node_at_outdated_address_does_not_hide_crash() {
        let (other_listener, outdated_member) = listen_as_member().await;
        tokio::spawn(async move {
            loop {
                accept_hello(&other_listener, 3).await;
            }
        });
        let (listener, address) = listen_as_member().await;
        assert_crash_is_detected(
            &follower_identities(LOCAL.directory_id, &address, &outdated_member),
            listener,
        )
        .await;
        let (listener, address) = listen_as_member().await;
        assert_crash_is_detected(
            &follower_identities(LOCAL.directory_id, &outdated_member, &address),
            listener,
        )
        .await;
    }

    /// A connection to an address that drops packets would delay the detection by its timeout.
    #[tokio::test]
    async fn outdated_address_is_not_tried_after_the_crash() {
        for is_registered in [true, false] {
            let (other_listener, outdated_member) = listen_as_member().await;
            let (listener, address) = listen_as_member().await;
            let context = if is_registered {
                follower_identities(LOCAL.directory_id, &address, &outdated_member)
            } else {
                follower_identities(LOCAL.directory_id, &outdated_member, &address)
            };
            let has_crashed = Cell::new(false);
            let leader = async {
                drop((accept_hello(&listener, LEADER).await, listener));
                has_crashed.set(true);
                pending::<()>().await;
            };
            let other_node = async {
                loop {
                    accept_hello(&other_listener, 3).await;
                    assert!(!has_crashed.get(), "the outdated address is tried first");
                }
            };
            tokio::select! {
                detection = timeout(WAIT_TIMEOUT, wait_for_crash(&context, LEADER, HEARTBEAT)) => {
                    detection.expect("the crash is not detected");
                }
                _ = futures::future::join(leader, other_node) => unreachable!("neither of them ends"),
            }
        }
    }

    #[tokio::test]
    async fn crash_is_detected_after_leader_registers_another_address() {
        let (listener, address) = listen_as_member().await;
        let (_socket, new_address) = refusing_address();
        let (_other_socket, configured_member) = refusing_address();
        let context = &follower_identities(LOCAL.directory_id, &address, &configured_member);
        let leader = async move {
            let _stream = accept_hello(&listener, LEADER).await;
            set_members(context, LOCAL.directory_id, &new_address);
        };
        let detection = async { tokio::join!(leader, wait_for_crash(context, LEADER, HEARTBEAT)) };
        timeout(WAIT_TIMEOUT, detection).await.expect("the crash is not detected");
    }

    #[tokio::test]
    async fn connection_refused_at_outdated_address_is_not_leader_crash() {
        let (_socket, outdated_member) = refusing_address();
        for is_registered in [true, false] {
            let (listener, address) = listen_as_member().await;
            let (registered_member, configured_member) = if is_registered {
                (&address, &outdated_member)
            } else {
                (&outdated_member, &address)
            };
            let context =
                follower_identities(LOCAL.directory_id, registered_member, configured_member);
            // After the first connection a firewall ends each one before its Hello has a response.
            let leader = async {
                accept_hello(&listener, LEADER).await;
                for _ in 0..4 {
                    listener.accept().await.unwrap();
                }
            };
            tokio::select! {
                () = wait_for_crash(&context, LEADER, HEARTBEAT) => panic!("the leader is running"),
                attempts = timeout(WAIT_TIMEOUT, leader) => attempts.expect("the watch has ended"),
            }
        }
    }

    #[test]
    fn connection_close_resets_backoff_from_earlier_connect_failures() {
        let mut pauses = ReconnectPauses::default();
        assert_eq!((0..20).map(|_| pauses.pause_after_failure()).max(), Some(RECONNECT_PAUSE_MAX));
        assert_eq!(pauses.pause_after_close(Duration::ZERO), RECONNECT_PAUSE_MIN);
        assert_eq!(pauses.pause_after_failure(), 2 * RECONNECT_PAUSE_MIN);
    }

    #[test]
    fn reconnect_backoff_grows_while_connections_close_immediately() {
        let mut pauses = ReconnectPauses::default();
        let longest_pause = (0..20).map(|_| pauses.pause_after_close(Duration::ZERO)).max();
        assert_eq!(longest_pause, Some(RECONNECT_PAUSE_MAX));
        assert_eq!(pauses.pause_after_close(RECONNECT_PAUSE_MAX), RECONNECT_PAUSE_MIN);
    }
}
