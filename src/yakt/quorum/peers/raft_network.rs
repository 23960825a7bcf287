//! openraft's network: votes, appends, heartbeats and snapshots for other controllers.
//!
//! Replication, heartbeats, votes and snapshots each have a connection of their own, so that they do not
//! delay each other. Appends are pipelined: up to [`IN_FLIGHT_MAX`] requests are in flight, and the responses
//! come in order. A connection is opened only when there is a request, because openraft applies its backoff
//! within the stream of requests; earlier attempts would repeat without a pause.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::{BoxFuture, Either, select};
use futures::stream::{BoxStream, Stream, StreamExt};
use openraft::OptionalSend;
use openraft::error::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use rustix::io::Errno;
use tokio::time::{Instant, Interval, MissedTickBehavior, timeout};

use super::commit_linger;
use super::connection_pool::ConnectionPool;
use super::link_progress::{self, PeerLinks, SentEntries};
use super::peer_client::PeerClient;
use super::peer_connection::RESPONSE_TIMEOUT;
use super::quorum_context::QuorumContext;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages::{self, AppendResponse, SnapshotStep};
use crate::quorum::encoding::raft_values;
use crate::quorum::log::quorum_state::HardState;
use crate::quorum::openraft_types::{LogId, Member, TypeConfig, Vote};
use crate::quorum::peers::identity_check::is_plausible_term;
use crate::quorum::snapshot::{RaftSnapshot, SnapshotFiles};

/// Maximum number of appends without a response on one connection.
const IN_FLIGHT_MAX: usize = 32;
/// How often a stream of appends checks whether its entries arrive.
const PROGRESS_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Time limit for the response to a pre-vote. It is short, because pre-votes are repeated, each on a connection of its own.
const PRE_VOTE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for a peer to check, store and load a snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Creates a [`PeerClient`] for each purpose and peer. Clones share their state.
#[derive(Clone)]
pub(crate) struct PeerNetwork {
    pub(super) context: QuorumContext,
    pub(super) links: PeerLinks,
    pub(super) pool: ConnectionPool,
    heartbeat_interval: Duration,
}

impl PeerNetwork {
    pub(crate) fn new(
        context: QuorumContext,
        links: PeerLinks,
        heartbeat_interval: Duration,
    ) -> Self {
        Self { context, links, pool: ConnectionPool::default(), heartbeat_interval }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerNetwork {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, member: &Member) -> PeerClient {
        // A new client begins an election, a term or a snapshot transfer, so earlier entries are no longer sent.
        self.links.with_link(target, |link| link.forget_entries());
        PeerClient::new(self.clone(), target, member.clone())
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> PeerClient {
        let mut client = PeerClient::new(self.clone(), target, member.clone());
        client.heartbeat_interval = Some(self.heartbeat_interval);
        client
    }
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotFiles;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let write_body = |out: &mut Vec<u8>| peer_messages::write_append_request(out, &request);
        let take = |input: &mut ByteReader| InFlight::new(0, &request).read_result(input);
        self.exchange_request(peer_messages::APPEND, option.soft_ttl(), write_body, take)
            .await
            .map_err(|error| self.unreachable_error(&error).into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if let Some(interval) = self.heartbeat_interval {
            return Box::pin(async move {
                let Some(request) = input.next().await else {
                    return Ok(futures::stream::empty().boxed());
                };
                // The next heartbeat begins with new connections.
                let body =
                    timeout(option.hard_ttl(), self.send_heartbeat(&request, interval)).await;
                let body = body.context("the peer does not answer").flatten();
                let response = body
                    .and_then(|body| self.read_append_response(&InFlight::new(0, &request), body));
                let response = response.map_err(|error| self.unreachable_error(&error))?;
                Ok(futures::stream::iter([Ok(response)]).boxed())
            });
        }
        let session = AppendStream::new(self, commit_linger::coalesce_commit_requests(input));
        let responses = futures::stream::unfold(Some(session), |session| async move {
            let mut session = session?;
            match session.next_response_unless_stalled().await {
                Ok(Some(response)) => {
                    // After a conflict or a higher vote the following responses are invalid.
                    let next_session = response.is_ok().then_some(session);
                    Some((Ok(response), next_session))
                }
                Ok(None) => None,
                Err(error) => {
                    let unreachable_error = session.close(&error);
                    Some((Err(RPCError::from(unreachable_error)), None))
                }
            }
        });
        Box::pin(std::future::ready(Ok(responses.boxed())))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(peer_messages::VOTE, &request, option.soft_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(peer_messages::PRE_VOTE, &request, PRE_VOTE_TIMEOUT).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let write_body = |out: &mut Vec<u8>| peer_messages::write_transfer_request(out, &request);
        self.exchange_request(
            peer_messages::TRANSFER_LEADER,
            option.soft_ttl(),
            write_body,
            peer_messages::read_transfer_response,
        )
        .await
        .map_err(|error| self.unreachable_error(&error).into())
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let transfer = Box::pin(self.send_snapshot(vote, snapshot));
        let result = match select(transfer, Box::pin(cancel)).await {
            Either::Left((result, _)) => result,
            Either::Right((closed_error, _)) => return Err(closed_error.into()),
        };
        result.map_err(|error| self.unreachable_error(&error).into())
    }
}

/// Refuses a response with an implausible term, which openraft would otherwise adopt.
fn check_vote(peer_vote: &Vote, local_vote: &Vote) -> Result<()> {
    ensure!(
        is_plausible_term(peer_vote, local_vote.leader_id.term),
        "its term {} is implausible",
        peer_vote.leader_id.term
    );
    Ok(())
}

impl PeerClient {
    async fn request_vote(
        &mut self,
        key: i16,
        request: &VoteRequest<TypeConfig>,
        time_limit: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let write_body = |out: &mut Vec<u8>| peer_messages::write_vote_request(out, request);
        let take = |input: &mut ByteReader| {
            let response = peer_messages::read_vote_response(input)?;
            check_vote(&response.vote, &request.vote)?;
            Ok(response)
        };
        let sent_at = Instant::now();
        let result = self.exchange_request(key, time_limit, write_body, take).await;
        if key == peer_messages::VOTE && result.as_ref().is_ok_and(|response| response.vote_granted)
        {
            self.record_hard_state(HardState { vote: Some(request.vote), committed_id: None });
            self.with_link(|link| link.note_response_time(sent_at.elapsed()));
        }
        result.map_err(|error| self.unreachable_error(&error).into())
    }

    async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
    ) -> Result<SnapshotResponse<TypeConfig>> {
        let mut steps = pin!(snapshot.snapshot.transfer_steps(vote, snapshot.meta)?);
        let mut peer_vote = vote;
        self.with_link(|link| link.forget_entries());
        while let Some(step) = steps.next().await.transpose()? {
            if let SnapshotStep::Chunk { bytes, .. } = &step {
                let chunk = SentEntries { first_index: u64::MAX, size_bytes: bytes.len() };
                self.with_link(|link| link.await_entries(chunk, Instant::now()));
            }
            peer_vote = self.send_snapshot_step(&step).await?;
            self.with_link(|link| link.forget_entries());
            check_vote(&peer_vote, &vote)?;
            self.with_link(|link| match &step {
                SnapshotStep::Chunk { bytes, .. } => link.snapshot_bytes += bytes.len() as u64,
                SnapshotStep::Begin { .. } | SnapshotStep::End { .. } => link.snapshot_bytes = 0,
            });
            if peer_vote > vote {
                break;
            }
        }
        self.connection = None;
        Ok(SnapshotResponse::new(peer_vote))
    }

    /// Sends one step and returns the peer's vote.
    async fn send_snapshot_step(&mut self, step: &SnapshotStep) -> Result<Vote> {
        let write_body = |out: &mut Vec<u8>| peer_messages::write_snapshot_request(out, step);
        let take = |input: &mut ByteReader| {
            let vote = input.read_vote()?;
            input.expect_end()?;
            Ok(vote)
        };
        let time_limit = match step {
            SnapshotStep::Begin { .. } => RESPONSE_TIMEOUT,
            // The socket takes a chunk long before the peer has it.
            SnapshotStep::Chunk { bytes, .. } => {
                RESPONSE_TIMEOUT + link_progress::transfer_time(bytes.len())
            }
            SnapshotStep::End { .. } => INSTALL_TIMEOUT,
        };
        self.exchange_request(peer_messages::SNAPSHOT, time_limit, write_body, take).await
    }

    /// Reads the response to an append or a heartbeat, and notes what the peer has acknowledged.
    fn read_append_response(
        &self,
        request: &InFlight,
        body: Bytes,
    ) -> Result<AppendResult<TypeConfig>> {
        let result = request.read_result(&mut self.check_response(body)?)?;
        if result.is_ok() {
            // Entries that are not committed may be removed later.
            let committed_id = request.last_log_id.min(request.leader_commit);
            self.record_hard_state(HardState { vote: Some(request.vote), committed_id });
        }
        Ok(result)
    }
}

/// One stream of pipelined appends. It may be dropped at any time.
struct AppendStream<'s, S> {
    client: &'s mut PeerClient,
    requests: S,
    has_more_requests: bool,
    in_flight: VecDeque<InFlight>,
    /// `None` while it is polled.
    progress_timer: Option<Interval>,
}

/// The reason for a new connection.
#[derive(Debug, thiserror::Error)]
enum Reconnect {
    #[error("it responds to heartbeats, but entries do not reach it")]
    EntriesOverdue,
    #[error("the log was purged")]
    LogPurged,
}

struct InFlight {
    correlation_id: i32,
    vote: Vote,
    prev_log_id: Option<LogId>,
    last_log_id: Option<LogId>,
    leader_commit: Option<LogId>,
    entries: Option<SentEntries>,
}

impl InFlight {
    fn new(correlation_id: i32, request: &AppendEntriesRequest<TypeConfig>) -> Self {
        let entries = request.entries.first().map(|first_entry| SentEntries {
            first_index: first_entry.log_id.index,
            size_bytes: request.entries.iter().map(raft_values::entry_size_hint).sum(),
        });
        Self {
            correlation_id,
            vote: request.vote,
            prev_log_id: request.prev_log_id,
            last_log_id: request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id),
            leader_commit: request.leader_commit,
            entries,
        }
    }

    fn read_result(&self, input: &mut ByteReader) -> Result<AppendResult<TypeConfig>> {
        Ok(match peer_messages::read_append_response(input)? {
            AppendResponse::Success => Ok(self.last_log_id),
            AppendResponse::Conflict => {
                let log_id = self.prev_log_id.context("a conflict without an entry")?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            AppendResponse::HigherVote(peer_vote) => {
                check_vote(&peer_vote, &self.vote)?;
                Err(AppendError::HigherVote(peer_vote))
            }
        })
    }
}

impl<'s, S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> AppendStream<'s, S> {
    fn new(client: &'s mut PeerClient, requests: S) -> Self {
        client.with_link(|link| link.is_log_purged = false);
        let in_flight = VecDeque::new();
        Self { client, requests, has_more_requests: true, in_flight, progress_timer: None }
    }

    /// [`Self::next_response`], or an error if the entries should be sent again on a new connection.
    async fn next_response_unless_stalled(&mut self) -> Result<Option<AppendResult<TypeConfig>>> {
        let mut timer = self.progress_timer.take().unwrap_or_else(|| {
            let mut timer = tokio::time::interval(PROGRESS_CHECK_INTERVAL);
            timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
            timer
        });
        let (links, target) = (self.client.network.links.clone(), self.client.target_id);
        let stall = async {
            loop {
                timer.tick().await;
                if links.with_link(target, |link| link.take_reconnect()) {
                    return Reconnect::EntriesOverdue;
                } else if links.with_link(target, |link| link.is_log_purged) {
                    return Reconnect::LogPurged;
                }
            }
        };
        let result = tokio::select! {
            biased;
            result = self.next_response() => result,
            reason = stall => Err(reason.into()),
        };
        self.progress_timer = Some(timer);
        result
    }

    /// Closes the connection after an error, because responses may be outstanding.
    fn close(self, error: &anyhow::Error) -> Unreachable<TypeConfig> {
        let cause = error.downcast_ref::<io::Error>();
        let is_dead = cause.and_then(Errno::from_io_error) == Some(Errno::TIMEDOUT);
        if is_dead {
            self.client.with_link(|link| link.note_dead_connection());
        } else if !error.is::<Reconnect>() {
            return self.client.unreachable_error(error);
        }
        // The heartbeats tell whether the peer answers.
        let node = self.client.target_id;
        tracing::info!("entries are sent to node {node} again on a new connection: {error:#}");
        self.client.abandon_connections(error)
    }

    /// The next response; `None` when all requests have one and no more follow.
    async fn next_response(&mut self) -> Result<Option<AppendResult<TypeConfig>>> {
        loop {
            let Some(oldest_request) = self.in_flight.front() else {
                // A stream must not be polled after its end.
                let request =
                    if self.has_more_requests { self.requests.next().await } else { None };
                self.has_more_requests = request.is_some();
                match request {
                    Some(request) => self.send_request(&request).await?,
                    None => return Ok(None),
                }
                continue;
            };
            let correlation = oldest_request.correlation_id;
            let size_bytes = oldest_request.entries.map_or(0, |entries| entries.size_bytes);
            let connection = self.client.connection.as_mut().context("not connected")?;
            connection.time_limit = RESPONSE_TIMEOUT + link_progress::transfer_time(size_bytes);
            let may_send = self.has_more_requests && self.in_flight.len() < IN_FLIGHT_MAX;
            let request = may_send.then(|| self.requests.next());
            match connection.receive_unless_interrupted(correlation, request).await {
                Either::Left(Some(request)) => self.send_request(&request).await?,
                Either::Left(None) => self.has_more_requests = false,
                Either::Right(body) => return self.handle_response(body?).map(Some),
            }
        }
    }

    async fn send_request(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> Result<()> {
        let is_new_connection = self.client.connection.is_none();
        let mut connection = self.client.connect().await?;
        let client = &*self.client;
        if is_new_connection {
            let time = client.with_link(|link| link.unacknowledged_time_max());
            connection.set_unacknowledged_time_max(time)?;
        }
        let mut in_flight = InFlight::new(0, request);
        if let Some(entries) = in_flight.entries {
            client.with_link(|link| link.await_entries(entries, Instant::now()));
        }
        // An earlier stream may have ended while it was sending.
        connection.finish_request().await?;
        let version = peer_messages::request_version(peer_messages::APPEND);
        in_flight.correlation_id =
            connection.begin_request(peer_messages::APPEND, version, |out| {
                client.write_header(out);
                peer_messages::write_append_request(out, request);
            })?;
        self.client.connection = Some(connection);
        self.in_flight.push_back(in_flight);
        Ok(())
    }

    fn handle_response(&mut self, body: Bytes) -> Result<AppendResult<TypeConfig>> {
        let request = self.in_flight.pop_front().context("not asked")?;
        let next_entries = self.in_flight.iter().find_map(|request| request.entries);
        self.client.with_link(|link| {
            if request.entries.is_none() {
                return link.note_empty_request_response(request.prev_log_id.map(|id| id.index));
            }
            link.forget_entries();
            if let Some(entries) = next_entries {
                link.await_entries(entries, Instant::now());
            }
        });
        self.client.read_append_response(&request, body)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::quorum::encoding::peer_messages::{PeerStatus, ReplicaKey};
    use crate::security::ConnectionSecurity;
    use yakt_core::base::ids::{Endpoint, Uuid};

    const LOCAL: ReplicaKey = ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(1) };
    const PEER: ReplicaKey = ReplicaKey { node_id: 2, directory_id: Uuid::from_u128(2) };

    async fn client_for_port(port: u16) -> PeerClient {
        let endpoint = Endpoint { name: "C".to_owned(), host: "127.0.0.1".to_owned(), port };
        let member = Member { directory_id: PEER.directory_id, endpoints: vec![endpoint] };
        let mut network = PeerNetwork::new(
            QuorumContext::new("c".to_owned(), LOCAL, ConnectionSecurity::none(), BTreeMap::new()),
            PeerLinks::default(),
            Duration::from_millis(5),
        );
        network.new_heartbeat_client(PEER.node_id, &member).await
    }

    fn empty_request() -> AppendEntriesRequest<TypeConfig> {
        AppendEntriesRequest {
            vote: Vote::new_committed(1, LOCAL.node_id),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        }
    }

    /// One heartbeat as openraft sends it.
    async fn send_heartbeat(client: &mut PeerClient) -> AppendResult<TypeConfig> {
        let request = empty_request();
        let time_limit = Duration::from_secs(60);
        let responses =
            client.stream_append(futures::stream::iter([request]), RPCOption::new(time_limit));
        let mut responses = timeout(time_limit, responses).await.unwrap().unwrap();
        responses.next().await.unwrap().unwrap()
    }

    /// The correlation id of the next request.
    async fn read_correlation_id(stream: &mut TcpStream) -> Option<i32> {
        let length = stream.read_i32().await.ok()?;
        let mut frame = vec![0; length as usize];
        stream.read_exact(&mut frame).await.ok()?;
        Some(i32::from_be_bytes(frame[4..8].try_into().unwrap()))
    }

    async fn send_response(stream: &mut TcpStream, correlation: i32, response: AppendResponse) {
        let body = peer_messages::encode_response(PeerStatus::Accepted, PEER, |out| {
            peer_messages::write_append_response(out, &response)
        });
        let mut frame = (body.len() as i32 + 4).to_be_bytes().to_vec();
        frame.extend_from_slice(&correlation.to_be_bytes());
        frame.extend_from_slice(&body);
        stream.write_all(&frame).await.ok();
    }

    #[tokio::test]
    async fn late_response_counts_and_responses_to_its_copies_are_skipped() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = client_for_port(listener.local_addr().unwrap().port()).await;
        let rejection = || AppendResponse::HigherVote(Vote::new(2, PEER.node_id));
        // The peer responds only after two copies, and rejects those.
        let peer = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            for _ in 0..3 {
                read_correlation_id(&mut stream).await.unwrap();
            }
            send_response(&mut stream, 1, AppendResponse::Success).await;
            send_response(&mut stream, 2, rejection()).await;
            send_response(&mut stream, 3, rejection()).await;
            while let Some(correlation) = read_correlation_id(&mut stream).await {
                send_response(&mut stream, correlation, AppendResponse::Success).await;
            }
        };
        let leader =
            async { [send_heartbeat(&mut client).await, send_heartbeat(&mut client).await] };
        let responses = tokio::select! {
            responses = leader => responses,
            () = peer => unreachable!(),
        };
        assert!(matches!(responses, [Ok(None), Ok(None)]), "{responses:?}");
    }

    #[tokio::test]
    async fn silent_connection_is_replaced_within_one_heartbeat() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = client_for_port(listener.local_addr().unwrap().port()).await;
        let peer = async {
            let silent_stream = listener.accept().await.unwrap();
            let (mut stream, _) = listener.accept().await.unwrap();
            let correlation = read_correlation_id(&mut stream).await.unwrap();
            send_response(&mut stream, correlation, AppendResponse::Success).await;
            (silent_stream, stream)
        };
        let (response, _streams) = tokio::join!(send_heartbeat(&mut client), peer);
        assert!(matches!(response, Ok(None)), "{response:?}");
    }

    /// The pool has two connections, and the peer reads only from a third one.
    #[tokio::test]
    async fn overdue_entries_are_not_sent_on_another_connection_of_the_pool() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = client_for_port(listener.local_addr().unwrap().port()).await;
        let mut silent_streams = Vec::new();
        for _ in 0..2 {
            client.network.pool.put_back(PEER.node_id, client.open_connection().await.unwrap());
            silent_streams.push(listener.accept().await.unwrap());
        }
        let mut stream = AppendStream::new(&mut client, futures::stream::empty());
        stream.send_request(&empty_request()).await.unwrap();
        stream.close(&Reconnect::EntriesOverdue.into());

        let mut stream = AppendStream::new(&mut client, futures::stream::iter([empty_request()]));
        let peer = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let correlation = read_correlation_id(&mut stream).await.unwrap();
            send_response(&mut stream, correlation, AppendResponse::Success).await;
            std::future::pending().await
        };
        let response = tokio::select! {
            response = stream.next_response() => response,
            () = peer => unreachable!(),
        };
        assert!(matches!(response, Ok(Some(Ok(None)))), "{response:?}");
    }
}
