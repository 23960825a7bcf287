//! Handles the requests of other controllers.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Result, ensure};
use bytes::Bytes;
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;

use super::apply::state_machine::StateMachine;
use super::divergence::{LogReport, OtherLog};
use super::encoding::byte_reader::ByteReader;
use super::encoding::log_format_version;
use super::encoding::log_format_version::{LogFormatVersion, NewerFormatError};
use super::encoding::peer_messages;
use super::encoding::peer_messages::{HelloResponse, PeerRequestHeader, PeerStatus, SnapshotStep};
use super::encoding::raft_values;
use super::fault_handler::FaultHandler;
use super::log::raft_log_storage::RaftLog;
use super::membership::add_remove_voters::VoterManager;
use super::membership::detect_quorum_shutdown::QuorumShutdown;
use super::membership::peer_status_exchange;
use super::openraft_types::{LogEntry, StoredMembership, TypeConfig, Vote, term_of};
use super::peers::hard_states::HardStateMessage;
use super::peers::identity_check::PeerIdentities;
use super::peers::replication_receiver::ReplicationReceiver;

/// Clones share one state.
#[derive(Clone)]
pub(super) struct PeerServer(Arc<PeerServerInner>);

struct PeerServerInner {
    raft: Raft<TypeConfig, StateMachine>,
    replication: ReplicationReceiver,
    identities: PeerIdentities,
    log: RaftLog,
    level: LogFormatVersion,
    leaving: QuorumShutdown,
    members: VoterManager,
    /// The configured voters, as text ([`super::membership::quorum_bootstrap`]).
    voters: String,
    fault: FaultHandler,
}

impl PeerServer {
    pub(super) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        identities: PeerIdentities,
        log: RaftLog,
        members: VoterManager,
        directory: PathBuf,
        voters: String,
        fault: FaultHandler,
    ) -> Self {
        Self(Arc::new(PeerServerInner {
            replication: ReplicationReceiver::new(
                raft.clone(),
                directory,
                identities.divergence().clone(),
            ),
            raft,
            identities,
            level: log.level().clone(),
            log,
            leaving: QuorumShutdown::default(),
            members,
            voters,
            fault,
        }))
    }

    /// Notes that this node is shutting down. Returns whether so many voters are that no quorum remains.
    pub(super) async fn leaves_with_all(&self) -> bool {
        self.0.leaving.is_of_all(&self.0.identities).await
    }

    /// The body of the response; `None` closes the connection.
    pub(super) async fn answer(&self, key: i16, version: i16, body: Bytes) -> Option<Bytes> {
        let mut input = ByteReader(body);
        let address = peer_messages::take_address(&mut input);
        let answered = match address {
            Ok(address) if version != peer_messages::version_of(key) => {
                let what = format!("request {key} of version {version}");
                Ok(self.is_too_old(&address, &what))
            }
            Ok(address) => self.handle_request(key, &address, input).await,
            Err(error) => Err(error),
        };
        match answered {
            Ok(answer) => Some(answer),
            Err(error) => {
                tracing::warn!("invalid request {key} of a peer: {error:#}");
                None
            }
        }
    }

    async fn handle_request(
        &self,
        key: i16,
        address: &PeerRequestHeader,
        mut input: ByteReader,
    ) -> Result<Bytes> {
        let shared = &*self.0;
        let status = shared.identities.admit(address);
        if status != PeerStatus::Fine {
            return Ok(self.refuse(status, address));
        }
        // With these two requests a diverged controller learns about it, and learns when it is over.
        let may_meet = matches!(key, peer_messages::HELLO | peer_messages::FORMATS);
        if !may_meet && shared.identities.divergence().has_diverged(address.from) {
            return Ok(self.refuse(PeerStatus::Refused, address));
        }
        match key {
            peer_messages::APPEND => {
                shared.identities.note_leader_contact();
                let request =
                    match peer_messages::take_append(&mut input, shared.level.own().newest) {
                        Err(error) if error.is::<NewerFormatError>() => {
                            return Ok(self.is_too_old(address, "entries of a newer format"));
                        }
                        request => request?,
                    };
                let term = request.vote.leader_id.term;
                let fits = |entry: &LogEntry| term_of(&entry.log_id) <= term;
                if !self.is_plausible(&request.vote) || !request.entries.iter().all(fits) {
                    return Ok(self.refuse(PeerStatus::Refused, address));
                }
                if shared.log.contradicts(&request) {
                    shared.identities.divergence().set_diverged(address.from);
                    return Ok(self.refuse(PeerStatus::Refused, address));
                }
                let Ok(response) = shared.replication.append(request).await else {
                    return Ok(self.refuse(PeerStatus::Stopping, address));
                };
                Ok(self.fine(|out| peer_messages::put_appended(out, &response)))
            }
            peer_messages::VOTE | peer_messages::PRE_VOTE => {
                self.vote(key, address, &mut input).await
            }
            peer_messages::SNAPSHOT => {
                let step = peer_messages::take_snapshot_step(&mut input)?;
                if let SnapshotStep::Begin { vote, meta, .. } = &step {
                    if !self.is_plausible(vote) {
                        return Ok(self.refuse(PeerStatus::Refused, address));
                    }
                    let last = meta.last_log_id;
                    if last.is_some_and(|last| shared.log.holds(&last) == Some(false)) {
                        shared.identities.divergence().set_diverged(address.from);
                        return Ok(self.refuse(PeerStatus::Refused, address));
                    }
                }
                match shared.replication.receive(address.from.node, step).await {
                    Ok(vote) => Ok(self.fine(|out| raft_values::put_vote(out, &vote))),
                    Err(error) => {
                        if error.is::<NewerFormatError>() {
                            return Ok(self.is_too_old(address, "a snapshot of a newer format"));
                        }
                        if error.is::<OtherLog>() {
                            shared.identities.divergence().set_diverged(address.from);
                            return Ok(self.refuse(PeerStatus::Refused, address));
                        }
                        let what = format!("a snapshot from node {}: {error:#}", address.from.node);
                        // A disk that refuses a snapshot refuses the log as well.
                        if error.chain().any(|cause| cause.is::<io::Error>()) {
                            shared.fault.raise(what);
                        } else {
                            tracing::warn!("{what}");
                        }
                        Ok(self.refuse(PeerStatus::Refused, address))
                    }
                }
            }
            peer_messages::HAND_OVER => {
                let request = peer_messages::take_hand_over(&mut input)?;
                let Ok(response) = shared.raft.handle_transfer_leader(request).await else {
                    return Ok(self.refuse(PeerStatus::Stopping, address));
                };
                Ok(self.fine(|out| peer_messages::put_handed_over(out, &response)))
            }
            peer_messages::HELLO => {
                let voters = input.string()?;
                input.end()?;
                let initialized = shared.raft.is_initialized().await.unwrap_or(true);
                let membership = self.membership();
                let alone = membership.membership().voter_ids().eq([shared.identities.me().node]);
                let same_voters = voters == shared.voters;
                let hello = HelloResponse { empty: !initialized, same_voters, alone };
                Ok(self.fine(|out| peer_messages::put_hello(out, hello)))
            }
            peer_messages::MOVED => {
                let member = input.member()?;
                input.end()?;
                match shared.members.on_announcement(address.from, member.endpoints).await {
                    PeerStatus::Fine => Ok(self.fine(|_| {})),
                    status => Ok(self.refuse(status, address)),
                }
            }
            peer_messages::FORMATS => {
                let (from, me) = (address.from.node, shared.identities.me().node);
                let (theirs, own) = (peer_messages::take_formats(&mut input)?, shared.level.own());
                let problem =
                    log_format_version::describe_incompatibility((from, theirs), (me, own));
                shared.level.log_incompatibility(from, problem.as_deref());
                let (told, report) =
                    (HardStateMessage::take(&mut input)?, LogReport::take(&mut input)?);
                peer_status_exchange::on_peer_hard_state(
                    &shared.identities,
                    &shared.log,
                    address.from,
                    &told,
                    report.as_ref(),
                );
                let told = shared.identities.hard_states().message_to(&shared.log, address.from);
                let report = shared.identities.divergence().report_to(address.from);
                Ok(self.fine(|out| {
                    peer_messages::put_formats(out, own);
                    told.put(out);
                    report.put(out);
                }))
            }
            peer_messages::LEAVING => {
                let from = address.from.node;
                ensure!(shared.identities.member(from).is_some(), "node {from} is not a member");
                let leaves = shared.leaving.on_shutdown_of(from);
                Ok(self.fine(|out| peer_messages::put_leaving(out, leaves)))
            }
            _ => Ok(self.is_too_old(address, &format!("request {key}"))),
        }
    }

    async fn vote(
        &self,
        key: i16,
        address: &PeerRequestHeader,
        input: &mut ByteReader,
    ) -> Result<Bytes> {
        let shared = &*self.0;
        let request = peer_messages::take_vote_request(input)?;
        if !self.is_plausible(&request.vote) {
            return Ok(self.refuse(PeerStatus::Refused, address));
        }
        let status = shared.identities.admit_vote(address, request.last_log_id, shared.log.last());
        if status != PeerStatus::Fine {
            return Ok(self.refuse(status, address));
        }
        let response = if key == peer_messages::VOTE {
            shared.raft.vote(request).await
        } else {
            shared.raft.pre_vote(request).await
        };
        let Ok(response) = response else {
            return Ok(self.refuse(PeerStatus::Stopping, address));
        };
        Ok(self.fine(|out| peer_messages::put_voted(out, &response)))
    }

    fn is_plausible(&self, vote: &Vote) -> bool {
        let plausible =
            PeerIdentities::is_plausible(vote, self.0.replication.vote().leader_id.term);
        if !plausible {
            tracing::error!("refused a request with the implausible term {}", vote.leader_id.term);
        }
        plausible
    }

    fn membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.0.raft.server_metrics().borrow_watched().membership_config)
    }

    fn fine(&self, body: impl FnOnce(&mut Vec<u8>)) -> Bytes {
        peer_messages::answer(PeerStatus::Fine, self.0.identities.me(), body)
    }

    fn refuse(&self, status: PeerStatus, address: &PeerRequestHeader) -> Bytes {
        tracing::debug!("node {} is refused: {status:?}", address.from.node);
        peer_messages::answer(status, self.0.identities.me(), |_| {})
    }

    /// The response to a request of a newer release.
    fn is_too_old(&self, address: &PeerRequestHeader, what: &str) -> Bytes {
        let (from, me) = (address.from.node, self.0.identities.me().node);
        let problem = format!(
            "node {from} runs a newer release, whose data this node cannot read ({what}). Start \
             node {me} with the release that node {from} runs"
        );
        self.0.level.log_incompatibility(from, Some(&problem));
        self.refuse(PeerStatus::TooOld, address)
    }
}
