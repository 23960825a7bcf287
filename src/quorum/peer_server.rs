//! Handles the requests of other controllers.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Result, ensure};
use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use openraft::{LogIdOptionExt, Raft};

use super::apply::state_machine::StateMachine;
use super::comparison::comparison_report::ComparisonReport;
use super::divergence::{LogReport, OtherLog};
use super::encoding::byte_reader::ByteReader;
use super::encoding::log_format_version;
use super::encoding::log_format_version::{LogFormatVersion, NewerFormatError};
use super::encoding::peer_messages;
use super::encoding::peer_messages::{HelloResponse, PeerRequestHeader, PeerStatus, SnapshotStep};
use super::encoding::raft_values;
use super::fault_handler::FaultHandler;
use super::leadership::driver::LeadershipDriver;
use super::leadership::lease::LeaseEnd;
use super::leadership::machine::LeadershipEvent;
use super::log::raft_log_storage::RaftLog;
use super::membership::add_remove_voters::VoterManager;
use super::membership::detect_quorum_shutdown::QuorumShutdown;
use super::membership::{peer_comparison, peer_status_exchange};
use super::openraft_types::{StoredMembership, TypeConfig, Vote, log_term};
use super::peers::hard_states::HardStateMessage;
use super::peers::identity_check::PeerIdentities;
use super::peers::replication_receiver::ReplicationReceiver;

/// Clones share one state.
#[derive(Clone)]
pub(super) struct PeerServer(Arc<PeerServerInner>);

struct PeerServerInner {
    raft: Raft<TypeConfig, StateMachine>,
    replication_receiver: ReplicationReceiver,
    leadership: LeadershipDriver,
    identities: PeerIdentities,
    log: RaftLog,
    log_format: LogFormatVersion,
    shutdown: QuorumShutdown,
    voter_manager: VoterManager,
    /// The configured voters, as text ([`super::membership::quorum_bootstrap`]).
    voters_text: String,
    fault_handler: FaultHandler,
}

impl PeerServer {
    pub(super) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        identities: PeerIdentities,
        log: RaftLog,
        voter_manager: VoterManager,
        directory: PathBuf,
        voters_text: String,
        leadership: LeadershipDriver,
        fault_handler: FaultHandler,
    ) -> Self {
        Self(Arc::new(PeerServerInner {
            replication_receiver: ReplicationReceiver::new(
                raft.clone(),
                log.clone(),
                directory,
                identities.divergence().clone(),
            ),
            leadership,
            raft,
            identities,
            log_format: log.log_format().clone(),
            log,
            shutdown: QuorumShutdown::default(),
            voter_manager,
            voters_text,
            fault_handler,
        }))
    }

    /// Notes that this node is shutting down. Returns whether so many voters are that no quorum remains.
    pub(super) async fn is_quorum_stopping(&self) -> bool {
        self.0.shutdown.is_quorum_stopping(&self.0.identities).await
    }

    /// The body of the response; `None` closes the connection.
    pub(super) async fn serve_request(&self, key: i16, version: i16, body: Bytes) -> Option<Bytes> {
        let mut input = ByteReader(body);
        let header = peer_messages::read_request_header(&mut input);
        let result = match header {
            Ok(header) if version != peer_messages::request_version(key) => {
                let subject = format!("request {key} of version {version}");
                Ok(self.refuse_as_too_old(&header, &subject))
            }
            Ok(header) => self.handle_request(key, &header, input).await,
            Err(error) => Err(error),
        };
        match result {
            Ok(response) => Some(response),
            Err(error) => {
                tracing::warn!("invalid request {key} of a peer: {error:#}");
                None
            }
        }
    }

    async fn handle_request(
        &self,
        key: i16,
        header: &PeerRequestHeader,
        mut input: ByteReader,
    ) -> Result<Bytes> {
        let server = &*self.0;
        let status = server.identities.admit_request(header);
        if status != PeerStatus::Accepted {
            return Ok(self.refusal_response(status, header));
        }
        // With these two requests a diverged controller learns about it, and learns when it is over.
        let is_status_request = matches!(key, peer_messages::HELLO | peer_messages::FORMATS);
        if !is_status_request && server.identities.divergence().has_diverged(header.from) {
            return Ok(self.refusal_response(PeerStatus::Refused, header));
        }
        match key {
            peer_messages::APPEND => self.handle_append(header, &mut input).await,
            peer_messages::VOTE | peer_messages::PRE_VOTE => {
                self.handle_vote(key, header, &mut input).await
            }
            peer_messages::SNAPSHOT => self.handle_snapshot(header, &mut input).await,
            peer_messages::TRANSFER_LEADER => {
                let request = peer_messages::read_transfer_request(&mut input)?;
                self.end_lease(*request.from_leader(), *request.to_node_id());
                let local_id = server.identities.local_key().node_id;
                if *request.to_node_id() == local_id && !server.leadership.accepts_succession() {
                    return Ok(self.refusal_response(PeerStatus::Refused, header));
                }
                let Ok(response) = server.raft.handle_transfer_leader(request).await else {
                    return Ok(self.refusal_response(PeerStatus::Stopping, header));
                };
                Ok(self.acceptance_response(|out| {
                    peer_messages::write_transfer_response(out, &response)
                }))
            }
            peer_messages::HELLO => self.handle_hello(&mut input).await,
            peer_messages::UPDATE_ENDPOINTS => {
                let member = input.read_member()?;
                input.expect_end()?;
                match server.voter_manager.on_announcement(header.from, member.endpoints).await {
                    PeerStatus::Accepted => Ok(self.acceptance_response(|_| {})),
                    status => Ok(self.refusal_response(status, header)),
                }
            }
            peer_messages::FORMATS => self.handle_formats(header, &mut input),
            peer_messages::SHUTDOWN_NOTICE => {
                let from = header.from.node_id;
                ensure!(server.identities.member(from).is_some(), "node {from} is not a member");
                let is_stopping = server.shutdown.on_member_shutdown(from);
                Ok(self.acceptance_response(|out| {
                    peer_messages::write_shutdown_flag(out, is_stopping)
                }))
            }
            _ => Ok(self.refuse_as_too_old(header, &format!("request {key}"))),
        }
    }

    async fn handle_append(
        &self,
        header: &PeerRequestHeader,
        input: &mut ByteReader,
    ) -> Result<Bytes> {
        let server = &*self.0;
        server.identities.note_leader_contact();
        let request = match peer_messages::read_append_request(
            input,
            server.log_format.supported_formats().newest_format,
        ) {
            Err(error) if error.is::<NewerFormatError>() => {
                return Ok(self.refuse_as_too_old(header, "entries of a newer format"));
            }
            request => request?,
        };
        if !self.is_plausible_vote(&request.vote)
            || has_later_term(&request)
            || !has_consecutive_entries(&request)
        {
            return Ok(self.refusal_response(PeerStatus::Refused, header));
        }
        if server.log.contradicts_committed(&request) {
            return Ok(self.refuse_as_diverged(header));
        }
        server.leadership.notify(LeadershipEvent::LeaderRequest(request.vote));
        let Ok(response) = server.replication_receiver.append_entries(request).await else {
            return Ok(self.refusal_response(PeerStatus::Stopping, header));
        };
        Ok(self.acceptance_response(|out| peer_messages::write_append_response(out, &response)))
    }

    async fn handle_vote(
        &self,
        key: i16,
        header: &PeerRequestHeader,
        input: &mut ByteReader,
    ) -> Result<Bytes> {
        let server = &*self.0;
        let request = peer_messages::read_vote_request(input)?;
        if !self.is_plausible_vote(&request.vote) {
            return Ok(self.refusal_response(PeerStatus::Refused, header));
        }
        let status =
            server.identities.admit_vote(header, request.last_log_id, server.log.last_log_id());
        if status != PeerStatus::Accepted {
            return Ok(self.refusal_response(status, header));
        }
        let is_pre_vote = key == peer_messages::PRE_VOTE;
        let response = server.leadership.answer_vote_request(request, is_pre_vote).await;
        let Ok(response) = response else {
            return Ok(self.refusal_response(PeerStatus::Stopping, header));
        };
        Ok(self.acceptance_response(|out| peer_messages::write_vote_response(out, &response)))
    }

    async fn handle_snapshot(
        &self,
        header: &PeerRequestHeader,
        input: &mut ByteReader,
    ) -> Result<Bytes> {
        let server = &*self.0;
        let step = peer_messages::read_snapshot_request(input)?;
        if let SnapshotStep::Begin { vote, meta, .. } = &step {
            if !self.is_plausible_vote(vote) {
                return Ok(self.refusal_response(PeerStatus::Refused, header));
            }
            let last_id = meta.last_log_id;
            if last_id.is_some_and(|last_id| server.log.contains_committed(&last_id) == Some(false))
            {
                return Ok(self.refuse_as_diverged(header));
            }
        }
        match server.replication_receiver.receive_snapshot_step(header.from.node_id, step).await {
            Ok(vote) => Ok(self.acceptance_response(|out| raft_values::write_vote(out, &vote))),
            Err(error) => Ok(self.refuse_snapshot(header, &error)),
        }
    }

    /// The response to a step of a snapshot transfer that failed.
    fn refuse_snapshot(&self, header: &PeerRequestHeader, error: &anyhow::Error) -> Bytes {
        if error.is::<NewerFormatError>() {
            return self.refuse_as_too_old(header, "a snapshot of a newer format");
        }
        if error.is::<OtherLog>() {
            return self.refuse_as_diverged(header);
        }
        let message = format!("a snapshot from node {}: {error:#}", header.from.node_id);
        // A disk that refuses a snapshot refuses the log as well.
        if error.chain().any(|cause| cause.is::<io::Error>()) {
            self.0.fault_handler.raise_fault(message);
        } else {
            tracing::warn!("{message}");
        }
        self.refusal_response(PeerStatus::Refused, header)
    }

    async fn handle_hello(&self, input: &mut ByteReader) -> Result<Bytes> {
        let server = &*self.0;
        let voters = input.read_string()?;
        input.expect_end()?;
        let is_initialized = server.raft.is_initialized().await.unwrap_or(true);
        let membership = self.membership();
        let is_only_voter =
            membership.membership().voter_ids().eq([server.identities.local_key().node_id]);
        let has_same_voters = voters == server.voters_text;
        let hello = HelloResponse { is_empty: !is_initialized, has_same_voters, is_only_voter };
        Ok(self.acceptance_response(|out| peer_messages::write_hello_response(out, hello)))
    }

    fn handle_formats(&self, header: &PeerRequestHeader, input: &mut ByteReader) -> Result<Bytes> {
        let server = &*self.0;
        let from = header.from.node_id;
        let local_id = server.identities.local_key().node_id;
        let (peer_formats, local_formats) =
            (peer_messages::read_formats(input)?, server.log_format.supported_formats());
        let problem = log_format_version::describe_incompatibility(
            (from, peer_formats),
            (local_id, local_formats),
        );
        server.log_format.log_incompatibility(from, problem.as_deref());
        let hard_states = HardStateMessage::decode(input)?;
        let report = LogReport::decode(input)?;
        let comparison_report = ComparisonReport::decode(input)?;
        peer_status_exchange::on_peer_hard_state(
            &server.identities,
            &server.log,
            header.from,
            &hard_states,
            report.as_ref(),
        );
        peer_comparison::on_peer_report(&server.identities, from, comparison_report, None);
        let hard_states =
            server.identities.hard_states().message_for_peer(&server.log, header.from);
        let report = server.identities.divergence().report_for_peer(header.from);
        Ok(self.acceptance_response(|out| {
            peer_messages::write_formats(out, local_formats);
            hard_states.encode(out);
            report.encode(out);
            peer_comparison::own_report(&server.identities).encode(out);
        }))
    }

    /// Notes that the leader with this vote has named a successor.
    fn end_lease(&self, vote: Vote, successor: u64) {
        if self.is_plausible_vote(&vote) {
            self.0
                .leadership
                .notify(LeadershipEvent::LeaseEnded(vote, LeaseEnd::Transfer(successor)));
        }
    }

    fn is_plausible_vote(&self, vote: &Vote) -> bool {
        let plausible = PeerIdentities::is_plausible_term(
            vote,
            self.0.replication_receiver.vote().leader_id.term,
        );
        if !plausible {
            tracing::error!("refused a request with the implausible term {}", vote.leader_id.term);
        }
        plausible
    }

    fn membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.0.raft.server_metrics().borrow_watched().membership_config)
    }

    fn acceptance_response(&self, body: impl FnOnce(&mut Vec<u8>)) -> Bytes {
        peer_messages::encode_response(PeerStatus::Accepted, self.0.identities.local_key(), body)
    }

    fn refusal_response(&self, status: PeerStatus, header: &PeerRequestHeader) -> Bytes {
        tracing::debug!("node {} is refused: {status:?}", header.from.node_id);
        peer_messages::encode_response(status, self.0.identities.local_key(), |_| {})
    }

    /// Notes that the sender has another log, and refuses its request.
    fn refuse_as_diverged(&self, header: &PeerRequestHeader) -> Bytes {
        self.0.identities.divergence().mark_diverged(header.from);
        self.refusal_response(PeerStatus::Refused, header)
    }

    /// The response to a request of a newer release.
    fn refuse_as_too_old(&self, header: &PeerRequestHeader, subject: &str) -> Bytes {
        let from = header.from.node_id;
        let local_id = self.0.identities.local_key().node_id;
        let problem = format!(
            "node {from} runs a newer release, whose data this node cannot read ({subject}). Start \
             node {local_id} with the release that node {from} runs"
        );
        self.0.log_format.log_incompatibility(from, Some(&problem));
        self.refusal_response(PeerStatus::TooOld, header)
    }
}

/// Whether an entry or the commit index is of a later term than the sender's vote. A replication stream of openraft
/// 0.10.0-alpha.37 can outlive its term and send the commit index of a later one, with which this node would apply entries that
/// were never committed. Earlier terms are valid: a new leader sends what its predecessors have committed.
fn has_later_term(request: &AppendEntriesRequest<TypeConfig>) -> bool {
    let mut log_ids = request.entries.iter().map(|entry| entry.log_id).chain(request.leader_commit);
    log_ids.any(|log_id| log_term(&log_id) > request.vote.leader_id.term)
}

/// Whether the entries follow the previous log id one by one. openraft relies on it, but a sender whose entries are purged
/// while it reads them would leave a gap.
fn has_consecutive_entries(request: &AppendEntriesRequest<TypeConfig>) -> bool {
    let mut previous_index = request.prev_log_id.index();
    request.entries.iter().all(|entry| {
        let next_index = previous_index.map_or(Some(0), |index| index.checked_add(1));
        previous_index = Some(entry.log_id.index);
        previous_index == next_index
    })
}

#[cfg(test)]
mod tests;
