//! openraft's network: votes, appends, heartbeats and snapshots for other controllers.
//!
//! Replication, heartbeats, votes and snapshots each have a connection of their own, so that they do not
//! delay each other. Appends are pipelined: up to [`IN_FLIGHT_MAX`] requests are in flight, and the responses
//! come in order. A connection is opened only when there is a request, because openraft applies its backoff
//! within the stream of requests; earlier attempts would repeat without a pause.
//!
//! openraft drops a heartbeat, with all its state, if there is no response before the next one. The
//! connection is kept, since otherwise none would stay open if a round trip takes more than half of that
//! time. The late response is skipped. openraft would count it as the response to the next heartbeat, which
//! would extend the lease too far and confirm a barrier that was requested later.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use futures::future::{BoxFuture, Either, select};
use futures::stream::{BoxStream, Stream, StreamExt};
use openraft::OptionalSend;
use openraft::error::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};

use super::commit_linger;
use super::connect::CONNECT_TIMEOUT;
use super::connection_pool::ConnectionPool;
use super::identity_check::PeerIdentities;
use super::peer_client::PeerClient;
use super::reachability_log::PeerReachability;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages;
use crate::quorum::encoding::peer_messages::SnapshotStep;
use crate::quorum::log::quorum_state::HardState;
use crate::quorum::openraft_types::{LogId, Member, TypeConfig, Vote};
use crate::quorum::snapshot::{RaftSnapshot, SnapshotFiles};

/// Maximum number of appends without a response on one connection.
const IN_FLIGHT_MAX: usize = 32;
/// A connection that is silent for this many heartbeats is not used again. After a lost packet TCP retries in
/// growing intervals, and a new connection is faster.
const STALLED_HEARTBEATS: u32 = 2;
/// Missing responses are logged after this many heartbeats in a row, about a second.
const MISSED_RESPONSES_BEFORE_LOG: u32 = 16;
/// Time limit for a peer to check, store and load a snapshot.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Creates a [`PeerClient`] for each purpose and peer.
pub(crate) struct PeerNetwork(
    pub(crate) PeerIdentities,
    pub(crate) PeerReachability,
    pub(crate) ConnectionPool,
);

impl RaftNetworkFactory<TypeConfig> for PeerNetwork {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, member: &Member) -> PeerClient {
        PeerClient::new(self.0.clone(), self.1.clone(), self.2.clone(), (target, member.clone()))
    }
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotFiles;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let write_body = |out: &mut Vec<u8>| peer_messages::write_append_request(out, &request);
        let take = |input: &mut ByteReader| read_checked_response(input, &request.vote);
        self.exchange_request(peer_messages::APPEND, option.soft_ttl(), write_body, take)
            .await
            .map_err(|error| self.unreachable_error(&error).into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let time_limit = option.soft_ttl();
        let heartbeat = option.hard_ttl();
        self.connection.take_if(|connection| connection.is_stalled(heartbeat * STALLED_HEARTBEATS));
        if self.missed_response_count == MISSED_RESPONSES_BEFORE_LOG {
            let error = anyhow!(
                "no response within {heartbeat:?}. Set controller.quorum.election.timeout.ms to at \
                 least ten round trips"
            );
            self.reachability.note_failure(self.target_id, &error);
        }
        let session =
            AppendStream::new(self, commit_linger::coalesce_commit_requests(input), time_limit);
        let responses = futures::stream::unfold(Some(session), |session| async move {
            let mut session = session?;
            match session.next_response().await {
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
        self.request_vote(peer_messages::VOTE, &request, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(peer_messages::PRE_VOTE, &request, option).await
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
        PeerIdentities::is_plausible_term(peer_vote, local_vote.leader_id.term),
        "its term {} is implausible",
        peer_vote.leader_id.term
    );
    Ok(())
}

fn read_checked_response(
    input: &mut ByteReader,
    local_vote: &Vote,
) -> Result<AppendEntriesResponse<TypeConfig>> {
    let response = peer_messages::read_append_response(input)?;
    if let AppendEntriesResponse::HigherVote(peer_vote) = &response {
        check_vote(peer_vote, local_vote)?;
    }
    Ok(response)
}

impl PeerClient {
    async fn request_vote(
        &mut self,
        key: i16,
        request: &VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let write_body = |out: &mut Vec<u8>| peer_messages::write_vote_request(out, request);
        let take = |input: &mut ByteReader| {
            let response = peer_messages::read_vote_response(input)?;
            check_vote(&response.vote, &request.vote)?;
            Ok(response)
        };
        let result = self.exchange_request(key, option.soft_ttl(), write_body, take).await;
        if key == peer_messages::VOTE && result.as_ref().is_ok_and(|response| response.vote_granted)
        {
            self.record_hard_state(HardState { vote: Some(request.vote), committed_id: None });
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
        while let Some(step) = steps.next().await.transpose()? {
            if let (SnapshotStep::End { .. }, Some(connection)) = (&step, &mut self.connection) {
                connection.time_limit = INSTALL_TIMEOUT;
            }
            peer_vote = self.send_snapshot_step(&step).await?;
            check_vote(&peer_vote, &vote)?;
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
        self.exchange_request(peer_messages::SNAPSHOT, CONNECT_TIMEOUT, write_body, take).await
    }
}

/// One stream of pipelined appends. It may be dropped at any time.
struct AppendStream<'s, S> {
    client: &'s mut PeerClient,
    requests: S,
    has_more_requests: bool,
    in_flight: VecDeque<InFlight>,
    time_limit: Duration,
}

struct InFlight {
    correlation_id: i32,
    vote: Vote,
    prev_log_id: Option<LogId>,
    last_log_id: Option<LogId>,
    leader_commit: Option<LogId>,
}

impl<'s, S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> AppendStream<'s, S> {
    fn new(client: &'s mut PeerClient, requests: S, time_limit: Duration) -> Self {
        Self { client, requests, has_more_requests: true, in_flight: VecDeque::new(), time_limit }
    }

    /// Closes the connection after an error, because responses may be outstanding.
    fn close(self, error: &anyhow::Error) -> Unreachable<TypeConfig> {
        self.client.connection = None;
        self.client.unreachable_error(error)
    }

    /// The next response; `None` when all requests have one and no more follow.
    async fn next_response(&mut self) -> Result<Option<StreamAppendResult<TypeConfig>>> {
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
            let connection = self.client.connection.as_mut().context("not connected")?;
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
        // A partial request makes the connection unusable, so it is dropped with a caller that is dropped
        // while it sends.
        let mut connection = self.client.connect(self.time_limit).await?;
        let client = &*self.client;
        let correlation = connection.send_request(peer_messages::APPEND, |out| {
            client.write_header(out);
            peer_messages::write_append_request(out, request);
        });
        let correlation_id = correlation.await?;
        self.client.connection = Some(connection);
        if self.in_flight.is_empty() {
            self.client.missed_response_count = self.client.missed_response_count.saturating_add(1);
        }
        let last_log_id = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        self.in_flight.push_back(InFlight {
            correlation_id,
            vote: request.vote,
            prev_log_id: request.prev_log_id,
            last_log_id,
            leader_commit: request.leader_commit,
        });
        Ok(())
    }

    fn handle_response(&mut self, body: Bytes) -> Result<StreamAppendResult<TypeConfig>> {
        self.client.missed_response_count = 0;
        let request = self.in_flight.pop_front().context("not asked")?;
        let InFlight { prev_log_id, last_log_id, .. } = request;
        let response =
            read_checked_response(&mut self.client.check_response(body)?, &request.vote)?;
        if matches!(response, AppendEntriesResponse::Conflict) && prev_log_id.is_none() {
            bail!("a conflict without an entry");
        }
        if matches!(response, AppendEntriesResponse::Success) {
            // Entries that are not committed may be removed later.
            let hard_state = HardState {
                vote: Some(request.vote),
                committed_id: last_log_id.min(request.leader_commit),
            };
            self.client.record_hard_state(hard_state);
        }
        Ok(response.into_stream_result(prev_log_id, last_log_id))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::timeout;

    use super::*;
    use crate::ids::{Endpoint, Uuid};
    use crate::quorum::encoding::peer_messages::{PeerStatus, ReplicaKey};
    use crate::security::ConnectionSecurity;

    const LOCAL: ReplicaKey = ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(1) };
    const PEER: ReplicaKey = ReplicaKey { node_id: 2, directory_id: Uuid::from_u128(2) };

    async fn client_for_port(port: u16) -> PeerClient {
        let endpoint = Endpoint { name: "C".to_owned(), host: "127.0.0.1".to_owned(), port };
        let member = Member { directory_id: PEER.directory_id, endpoints: vec![endpoint] };
        let mut network = PeerNetwork(
            PeerIdentities::new("c".to_owned(), LOCAL, ConnectionSecurity::none(), BTreeMap::new()),
            PeerReachability::default(),
            ConnectionPool::default(),
        );
        network.new_client(PEER.node_id, &member).await
    }

    /// One heartbeat as openraft sends it: after the time limit its whole state is dropped.
    async fn send_heartbeat(
        client: &mut PeerClient,
        heartbeat: Duration,
    ) -> Option<StreamAppendResult<TypeConfig>> {
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(1, LOCAL.node_id),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let requests = futures::stream::iter([request]);
        // This test is not about silence, however slow the machine is.
        let option = RPCOption::new(Duration::from_secs(60));
        let exchange = async {
            let responses = client.stream_append(requests, option).await.unwrap();
            let responses: Vec<_> = responses.collect().await;
            responses.into_iter().next()?.ok()
        };
        timeout(heartbeat, exchange).await.ok().flatten()
    }

    /// The correlation id of the next request.
    async fn read_correlation_id(stream: &mut TcpStream) -> Option<i32> {
        let length = stream.read_i32().await.ok()?;
        let mut frame = vec![0; length as usize];
        stream.read_exact(&mut frame).await.ok()?;
        Some(i32::from_be_bytes(frame[4..8].try_into().unwrap()))
    }

    async fn send_response(
        stream: &mut TcpStream,
        correlation: i32,
        response: AppendEntriesResponse<TypeConfig>,
    ) {
        let body = peer_messages::encode_response(PeerStatus::Accepted, PEER, |out| {
            peer_messages::write_append_response(out, &response)
        });
        let mut frame = (body.len() as i32 + 4).to_be_bytes().to_vec();
        frame.extend_from_slice(&correlation.to_be_bytes());
        frame.extend_from_slice(&body);
        stream.write_all(&frame).await.ok();
    }

    #[tokio::test]
    async fn late_heartbeat_response_is_skipped_on_same_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = client_for_port(listener.local_addr().unwrap().port()).await;
        // The first response on each connection is late: it comes with the next request.
        let peer = async {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut first_correlation = read_correlation_id(&mut stream).await;
                while let Some(next_correlation) = read_correlation_id(&mut stream).await {
                    if let Some(first_correlation) = first_correlation.take() {
                        let rejection =
                            AppendEntriesResponse::HigherVote(Vote::new(2, PEER.node_id));
                        send_response(&mut stream, first_correlation, rejection).await;
                    }
                    send_response(&mut stream, next_correlation, AppendEntriesResponse::Success)
                        .await;
                }
            }
        };
        let leader = async {
            for _ in 0..100 {
                if let Some(response) = send_heartbeat(&mut client, Duration::from_millis(50)).await
                {
                    return response;
                }
            }
            panic!("no heartbeat is ever acknowledged");
        };
        let response = tokio::select! {
            response = leader => response,
            () = peer => unreachable!(),
        };
        assert!(matches!(response, Ok(None)), "{response:?}");
    }
}
