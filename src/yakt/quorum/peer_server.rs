//! Handles the requests of other controllers.

use std::io;

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use openraft::{LogIdOptionExt, Raft};

use super::apply::state_machine::StateMachine;
use super::divergence::OtherLog;
use super::encoding::byte_reader::ByteReader;
use super::encoding::log_format_version::{self, NewerFormatError};
use super::encoding::peer_messages;
use super::encoding::peer_messages::{
    AppendResponse, HelloResponse, PeerRequestHeader, PeerStatus, ReplicaKey, SnapshotStep,
};
use super::encoding::raft_values;
use super::fault_handler::FaultHandler;
use super::leadership::driver::LeadershipDriver;
use super::leadership::lease::LeaseEnd;
use super::leadership::machine::LeadershipEvent;
use super::log::raft_log_storage::RaftLog;
use super::membership::add_remove_voters::VoterManager;
use super::membership::detect_quorum_shutdown::QuorumShutdown;
use super::membership::observers::{FetchedDataSink, ObserverFeed};
use super::membership::status_request::{self, StatusMessage};
use super::openraft_types::{TypeConfig, Vote, kafka_node_id, log_term};
use super::peers::quorum_context::QuorumContext;
use super::peers::replication_receiver::ReplicationReceiver;
use crate::quorum::member_signs::MemberEvent;
use crate::quorum::peers::identity_check::is_plausible_term;
use yakt_core::base::locks::lock;

/// Enough for nine voters with the longest host names.
const VOTER_LIST_CHARS_MAX: usize = 2_500;

pub(super) struct PeerServer {
    pub(super) raft: Raft<TypeConfig, StateMachine>,
    pub(super) replication_receiver: ReplicationReceiver,
    pub(super) leadership: LeadershipDriver,
    pub(super) context: QuorumContext,
    pub(super) log: RaftLog,
    pub(super) shutdown: QuorumShutdown,
    pub(super) voter_manager: VoterManager,
    pub(super) observers: ObserverFeed,
    /// The configured voters, as text ([`super::membership::quorum_bootstrap`]).
    pub(super) voters_text: String,
    pub(super) fault_handler: FaultHandler,
}

/// The error of a request that gets a response with this status. Any other error closes the connection.
#[derive(Debug, thiserror::Error)]
#[error("{0:?}")]
struct RefusedAs(PeerStatus);

const REFUSED: RefusedAs = RefusedAs(PeerStatus::Refused);
const STOPPING: RefusedAs = RefusedAs(PeerStatus::Stopping);

impl PeerServer {
    /// Notes that this node is shutting down. Returns whether so many voters are that no quorum remains.
    pub(super) async fn is_quorum_stopping(&self) -> bool {
        self.shutdown.is_quorum_stopping(&self.context).await
    }

    /// The body of the response; `None` closes the connection.
    pub(super) async fn serve_request(&self, key: i16, version: i16, body: Bytes) -> Option<Bytes> {
        let mut input = ByteReader(body);
        let result = match peer_messages::read_request_header(&mut input) {
            Ok(header) => {
                self.handle_request(key, version, &header, input).await.or_else(|error| {
                    let RefusedAs(status) = error.downcast()?;
                    tracing::debug!("node {} is refused: {status:?}", header.from.node_id);
                    Ok(peer_messages::encode_response(status, self.context.local_key(), |_| {}))
                })
            }
            Err(error) => Err(error),
        };
        result
            .inspect_err(|error| tracing::warn!("invalid request {key} of a peer: {error:#}"))
            .ok()
    }

    async fn handle_request(
        &self,
        key: i16,
        version: i16,
        header: &PeerRequestHeader,
        mut input: ByteReader,
    ) -> Result<Bytes> {
        ensure!(
            version == peer_messages::request_version(key),
            self.refuse_as_too_old(header, &format!("request {key} of version {version}"))
        );
        let status = self.context.check().admit_request(header);
        if (key, status) == (peer_messages::APPEND, PeerStatus::OtherIdentity)
            && header.to.node_id == self.context.local_key().node_id
        {
            self.context.note(MemberEvent::CalledAsMember);
        }
        ensure_accepted(status)?;
        // With these two requests a refused controller learns about it, and learns when it is over.
        let is_status_request = matches!(key, peer_messages::HELLO | peer_messages::FORMATS);
        let is_refused = self.context.divergence().has_diverged(header.from)
            || self.context.old_releases().check(header.from.node_id).is_err();
        ensure!(is_status_request || !is_refused, REFUSED);
        if self.context.membership().member_directory(header.from.node_id)
            == Some(header.from.directory_id)
        {
            self.context.addresses().former.note_request_of(header.from.node_id);
        }
        self.check_sender_has_informed(key, header)?;
        match key {
            peer_messages::APPEND => {
                self.context.note_call_of_leader();
                let response = self.handle_append(header, &mut input).await?;
                Ok(self.acceptance_response(|out| {
                    peer_messages::write_append_response(out, &response)
                }))
            }
            peer_messages::OBSERVE => {
                let vote = self.observers.admit(header.from).map_err(RefusedAs)?;
                let body = self.observers.serve(header.from, vote, &mut input).await?;
                // The observer may have become a member while its request waited.
                self.observers.admit(header.from).or(Err(REFUSED))?;
                Ok(self.acceptance_response(|out| out.extend(body)))
            }
            peer_messages::VOTE | peer_messages::PRE_VOTE => {
                self.handle_vote(key, header, &mut input).await
            }
            peer_messages::SNAPSHOT => {
                let step = peer_messages::read_snapshot_request(&mut input)?;
                self.handle_snapshot(header, step).await
            }
            peer_messages::TRANSFER_LEADER => {
                let request = peer_messages::read_transfer_request(&mut input)?;
                let (vote, successor) = (*request.from_leader(), *request.to_node_id());
                if self.is_plausible_vote(&vote) {
                    let reason = LeaseEnd::Transfer(successor);
                    self.leadership.notify(LeadershipEvent::LeaseEnded(vote, reason));
                }
                let is_successor = successor == self.context.local_key().node_id;
                ensure!(!is_successor || self.leadership.accepts_succession(), REFUSED);
                let response = self.raft.handle_transfer_leader(request).await.or(Err(STOPPING))?;
                Ok(self.acceptance_response(|out| {
                    peer_messages::write_transfer_response(out, &response)
                }))
            }
            peer_messages::HELLO => self.handle_hello(header, &mut input).await,
            peer_messages::UPDATE_ENDPOINTS => {
                let member = input.read_member()?;
                input.expect_end()?;
                let status = self.voter_manager.on_announcement(header.from, member.endpoints);
                ensure_accepted(status.await)?;
                Ok(self.acceptance_response(|_| {}))
            }
            peer_messages::FORMATS => self.handle_formats(header, &mut input),
            peer_messages::SHUTDOWN_NOTICE => {
                let from = header.from.node_id;
                ensure!(
                    self.context.membership().member(from).is_some(),
                    "node {from} is not a member"
                );
                let is_stopping = self.shutdown.on_member_shutdown(from);
                Ok(self.acceptance_response(|out| {
                    peer_messages::write_shutdown_flag(out, is_stopping)
                }))
            }
            _ => Err(self.refuse_as_too_old(header, &format!("request {key}")).into()),
        }
    }

    /// Refuses entries until their sender has said what it remembers of this node (`peers/hard_states.rs`). An empty node has no
    /// members to ask at its start, so it treats requests for its vote in the same way.
    fn check_sender_has_informed(&self, key: i16, header: &PeerRequestHeader) -> Result<()> {
        let (hard_states, sender) = (self.context.hard_states(), header.from.node_id);
        let is_informed = match key {
            peer_messages::APPEND | peer_messages::SNAPSHOT => {
                hard_states.accepts_entries_of(sender)
            }
            peer_messages::VOTE | peer_messages::PRE_VOTE if self.log.is_empty() => {
                hard_states.is_informed_by(sender)
            }
            _ => return Ok(()),
        };
        // The signs are set before the sender counts as an informant.
        if is_informed && !self.context.signs().needs_new_directory_id(!self.log.is_empty()) {
            return Ok(());
        }
        // The sender has a log. Both of these make this node ask it.
        self.context.note(MemberEvent::LogSeenAt(sender));
        self.context.exchange_signal().notify_one();
        Err(REFUSED.into())
    }

    async fn handle_append(
        &self,
        header: &PeerRequestHeader,
        input: &mut ByteReader,
    ) -> Result<AppendResponse> {
        self.context.membership().note_leader_contact();
        let request = match peer_messages::read_append_request(
            input,
            self.log.log_format().supported_formats().newest_format,
        ) {
            Err(error) if error.is::<NewerFormatError>() => {
                return Err(self.refuse_as_too_old(header, "entries of a newer format").into());
            }
            request => request?,
        };
        ensure!(self.is_plausible_vote(&request.vote), REFUSED);
        ensure!(!has_later_term(&request) && has_consecutive_entries(&request), REFUSED);
        ensure!(!self.log.contradicts_committed(&request), self.refuse_as_diverged(header));
        self.leadership.notify(LeadershipEvent::LeaderRequest(request.vote));
        Ok(self.replication_receiver.append_entries(request).await.or(Err(STOPPING))?)
    }

    async fn handle_vote(
        &self,
        key: i16,
        header: &PeerRequestHeader,
        input: &mut ByteReader,
    ) -> Result<Bytes> {
        let request = peer_messages::read_vote_request(input)?;
        ensure!(self.is_plausible_vote(&request.vote), REFUSED);
        let local_last_id = self.log.last_log_id();
        ensure_accepted(self.context.check().admit_vote(
            header,
            request.last_log_id,
            local_last_id,
        ))?;
        let is_pre_vote = key == peer_messages::PRE_VOTE;
        let response = self.leadership.answer_vote_request(request, is_pre_vote).await;
        let response = response.or(Err(STOPPING))?;
        Ok(self.acceptance_response(|out| peer_messages::write_vote_response(out, &response)))
    }

    async fn handle_snapshot(
        &self,
        header: &PeerRequestHeader,
        step: SnapshotStep,
    ) -> Result<Bytes> {
        if let SnapshotStep::Begin { vote, meta, .. } = &step {
            ensure!(self.is_plausible_vote(vote), REFUSED);
            let is_in_log = meta.last_log_id.and_then(|id| self.log.contains_committed(&id));
            ensure!(is_in_log != Some(false), self.refuse_as_diverged(header));
        }
        match self.replication_receiver.receive_snapshot_step(header.from.node_id, step).await {
            Ok(vote) => Ok(self.acceptance_response(|out| raft_values::write_vote(out, &vote))),
            Err(error) => Err(self.refuse_snapshot(header, &error).into()),
        }
    }

    /// The refusal of a step of a snapshot transfer that failed.
    fn refuse_snapshot(&self, header: &PeerRequestHeader, error: &anyhow::Error) -> RefusedAs {
        if error.is::<NewerFormatError>() {
            return self.refuse_as_too_old(header, "a snapshot of a newer format");
        }
        if error.is::<OtherLog>() {
            return self.refuse_as_diverged(header);
        }
        let message = format!("a snapshot from node {}: {error:#}", header.from.node_id);
        // A disk that refuses a snapshot refuses the log as well.
        if error.chain().any(|cause| cause.is::<io::Error>()) {
            self.fault_handler.raise_fault(message);
        } else {
            tracing::warn!("{message}");
        }
        REFUSED
    }

    async fn handle_hello(
        &self,
        header: &PeerRequestHeader,
        input: &mut ByteReader,
    ) -> Result<Bytes> {
        let voters = input.read_string()?;
        input.expect_end()?;
        let is_initialized = self.raft.is_initialized().await.unwrap_or(true);
        let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let is_only_voter =
            membership.membership().voter_ids().eq([self.context.local_key().node_id]);
        // Only an empty node names its voters, and it remembers nothing. So the first election needs no further exchange.
        if !is_initialized && !voters.is_empty() {
            self.context.hard_states().note_informant(header.from.node_id);
            self.note_initial_voters(header.from.node_id, &voters);
        }
        // With this answer, a node that knows of a log helps no node of any release to begin another one.
        let signs = self.context.signs();
        let knows_log = signs.log_holder.is_some() || signs.has_nearby_log;
        let has_same_voters = voters == self.voters_text && !knows_log;
        let hello = HelloResponse { is_empty: !is_initialized, has_same_voters, is_only_voter };
        Ok(self.acceptance_response(|out| peer_messages::write_hello_response(out, hello)))
    }

    /// Keeps the list of an initial voter, so that the health can show how it differs.
    fn note_initial_voters(&self, sender: u64, voters: &str) {
        let (own_id, sender) = (self.context.local_key().node_id, kafka_node_id(sender));
        let mut observed = lock(self.context.observation());
        if observed.initial_contacts.contains_key(&sender) {
            let shorten = |text: &str| text.chars().take(VOTER_LIST_CHARS_MAX).collect();
            observed.initial_voter_lists.insert(sender, shorten(voters));
            observed.initial_voter_lists.insert(kafka_node_id(own_id), shorten(&self.voters_text));
        }
    }

    fn handle_formats(&self, header: &PeerRequestHeader, input: &mut ByteReader) -> Result<Bytes> {
        let from = header.from.node_id;
        let local_id = self.context.local_key().node_id;
        let (peer_formats, local_formats) =
            (peer_messages::read_formats(input)?, self.log.log_format().supported_formats());
        let problem = log_format_version::describe_incompatibility(
            (from, peer_formats),
            (local_id, local_formats),
        );
        self.log.log_format().log_incompatibility(from, problem.as_deref());
        let Some(status) = StatusMessage::decode(input)? else {
            drop(self.context.old_releases().refuse(from));
            return Err(REFUSED.into());
        };
        status_request::on_status(&self.context, &self.log, header.from, status, None);
        Ok(self.acceptance_response(|out| {
            status_request::write_status(&self.context, &self.log, header.from, out);
        }))
    }

    fn is_plausible_vote(&self, vote: &Vote) -> bool {
        let plausible = is_plausible_term(vote, self.replication_receiver.vote().leader_id.term);
        if !plausible {
            tracing::error!("refused a request with the implausible term {}", vote.leader_id.term);
        }
        plausible
    }

    fn acceptance_response(&self, body: impl FnOnce(&mut Vec<u8>)) -> Bytes {
        peer_messages::encode_response(PeerStatus::Accepted, self.context.local_key(), body)
    }

    /// Notes that the sender has another log, and refuses its request.
    fn refuse_as_diverged(&self, header: &PeerRequestHeader) -> RefusedAs {
        self.context.divergence().mark_diverged(header.from, None);
        REFUSED
    }

    /// The refusal of a request of a newer release.
    fn refuse_as_too_old(&self, header: &PeerRequestHeader, subject: &str) -> RefusedAs {
        let from = header.from.node_id;
        let local_id = self.context.local_key().node_id;
        let problem = format!(
            "node {from} runs a newer release, whose data this node cannot read ({subject}). Start \
             node {local_id} with the release that node {from} runs"
        );
        self.log.log_format().log_incompatibility(from, Some(&problem));
        RefusedAs(PeerStatus::TooOld)
    }
}

impl FetchedDataSink for PeerServer {
    fn store(&self, leader: ReplicaKey, mut response: ByteReader) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let own = self.context.request_header(leader.node_id, leader.directory_id);
            let header = PeerRequestHeader { from: own.to, to: own.from, ..own };
            if response.read_bool()? {
                let step = peer_messages::read_snapshot_request(&mut response)?;
                let is_last = matches!(step, SnapshotStep::End { .. });
                return self.handle_snapshot(&header, step).await.map(|_| !is_last);
            }
            let result = self.handle_append(&header, &mut response).await?;
            ensure!(result == AppendResponse::Success, "the entries do not fit: {result:?}");
            Ok(false)
        })
    }
}

fn ensure_accepted(status: PeerStatus) -> Result<(), RefusedAs> {
    if status == PeerStatus::Accepted { Ok(()) } else { Err(RefusedAs(status)) }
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
