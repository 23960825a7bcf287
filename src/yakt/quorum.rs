//! The Raft quorum: openraft replicates the log, fjall stores it. No other module uses either crate.
//!
//! ```text
//!  controller ──propose──▶ openraft ──▶ RaftLog ──▶ thread "raft-log" ──▶ fjall
//!      ▲                     │  ▲
//!      │                     │  └──── other controllers (peers, peer_server.rs)
//!      │                     ▼
//!      └─ events ◀── Leadership ◀── StateMachine ──▶ PublishedState
//! ```
//!
//! | folder or file | what |
//! |---|---|
//! | [`encoding`] | log entries and messages between controllers as bytes, and the versions of both |
//! | [`log`] | the Raft log, the vote and the applied position on disk |
//! | [`snapshot`] | snapshots of the image: written, read, kept, sent to other controllers |
//! | [`apply`] | from a proposal to its outcome: committed entries change the image; the leader barrier; retention |
//! | [`peers`] | connections between controllers, and which of them are accepted |
//! | [`membership`] | the state machine that decides when this node begins a log, observes and joins; changes of the voters |
//! | [`leadership`] | the state machine that decides when this node follows, campaigns, leads and resigns |
//! | [`comparison`] | the clocks and the states of the voters, compared with each other |
//! | [`offline`] | the store of a node that does not run |
//! | [`start`] [`publisher`] [`peer_server`] [`openraft_config`] [`openraft_types`] [`fault_handler`] | assembly |

mod offline;
mod apply;
mod leadership;
mod log;
mod encoding;
mod local_membership;
mod member_signs;
mod membership;
mod peers;
pub(crate) mod bootstrap_rule;
mod comparison;
mod openraft_config;
mod divergence;
mod fault_handler;
mod fs_util;
mod latencies;
mod leader_confirmation;
pub(crate) mod fuzzing;
mod peer_server;
mod publisher;
mod applied_state;
pub(crate) mod skip_stale_batches;
mod snapshot;
mod start;
mod openraft_types;

#[cfg(test)]
mod damage_test;
#[cfg(test)]
mod openraft_suite_test;

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use openraft::Raft;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use crate::controller::forwarded_request_codec::CHANGE_KEY;
use crate::controller::leader_router::RemoteLeader;
use crate::controller::{BoxedFuture, Proposal, QuorumEvent, RaftClient};
use crate::feed::SuccessorQuorum;
use crate::feed::snapshot_file::SnapshotId;
use crate::quorum::member_signs::MemberEvent;
use crate::security::ConnectionSecurity;
use crate::system::environment::{spawn, spawn_blocking};
use yakt_core::base::ids::{BrokerId, Endpoint, Epoch, ReplicaState, Uuid, Voter};
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::quorum_metrics::QuorumMetrics;
use yakt_core::base::refusal::Refusal;
use yakt_core::image::Image;
use yakt_core::observations::quorum_observation::QuorumObservation;
use yakt_core::settings::Settings;

use apply::leader_barrier::{Leadership, QuorumEventSender};
use apply::proposer::Proposer;
use apply::state_machine::StateMachine;
use comparison::quorum_clock::QuorumClock;
pub(crate) use fault_handler::FaultHandler;
use latencies::Latencies;
use leadership::driver::LeadershipDriver;
use leadership::machine::ResignReason;
use leadership::replica_rows::ReplicaRows;
pub(crate) use log::free_space::{DiskReserve, DiskSpace};
use log::open_store::LogStore;
pub(crate) use log::store_layout::STORE_DIR;
use membership::add_remove_voters::VoterManager;
pub(crate) use membership::bootstrap_check::voters_with_log;
pub(crate) use membership::join::request_to_add_node;
pub(crate) use membership::machine::StartCondition;
pub(crate) use membership::voter_change_log_lines::BROKER_REPAIR_SECTION;
pub(crate) use offline::committed_state::is_empty;
pub(crate) use offline::committed_state::{OfflineStore, accept_loss, known_directory};
pub(crate) use offline::import_log::import_log;
pub(crate) use offline::replay::{LeftOutRecords, ReplayFallback};
pub(crate) use offline::unapplied_log::read_committed_batches;
pub(crate) use offline::whole_log::OfflineLog;
use openraft_types::{TypeConfig, term_to_epoch};
use peer_server::PeerServer;
pub(crate) use peers::configured_addresses::configured_voter_endpoints;
pub(crate) use peers::former_addresses::{
    addresses_before_recovery, describe_former_addresses, former_addresses_at_start,
};
use peers::forward_to_leader::Forwarder;
use peers::hard_states_file::PeerHardStatesFile;
use publisher::Publisher;

/// Time limit to close a store with a fault. After that the process ends anyway.
const FAULT_CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for a requested snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the leader may take to ask the brokers for sizes and to plan moves.
const PLAN_TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit for a connection to a node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval in which a snapshot is requested again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Events for the controller, in order: at most one outcome for each proposal in flight, and a few events
/// about leadership.
pub type QuorumEvents = mpsc::UnboundedReceiver<QuorumEvent>;

/// This node's part of the quorum. Clones share one state.
#[derive(Clone)]
pub struct Quorum(Arc<QuorumInner>);

struct QuorumInner {
    raft: Raft<TypeConfig, StateMachine>,
    proposer: Proposer,
    forwarder: Forwarder,
    peer_server: Arc<PeerServer>,
    voter_manager: VoterManager,
    latencies: Latencies,
    start_condition: watch::Receiver<StartCondition>,
    replica_rows: ReplicaRows,
    leadership_driver: LeadershipDriver,
    leadership: Leadership,
    publisher: Publisher,
    event_sender: QuorumEventSender,
    fault_handler: FaultHandler,
    settings: Arc<Settings>,
    running_state: Mutex<Option<RunningState>>,
}

/// What [`Quorum::stop`] ends.
struct RunningState {
    store: LogStore,
    hard_states_file: PeerHardStatesFile,
    tasks: Vec<JoinHandle<()>>,
}

/// Sends a frame with this private key and version to the node at this address, and returns the body of the response.
/// For tests that act as a controller.
pub async fn send_versioned_request(
    security: &ConnectionSecurity,
    server: &(String, u16),
    key: i16,
    version: i16,
    body: &[u8],
) -> Result<Bytes> {
    let server = openraft_types::Member::from_address(&server.0, server.1);
    let mut connection =
        peers::peer_connection::PeerConnection::open(security, &server, CONNECT_TIMEOUT).await?;
    if key == CHANGE_KEY {
        connection.time_limit = PLAN_TIMEOUT;
    }
    let correlation =
        connection.send_versioned_request(key, version, |out| out.extend_from_slice(body)).await?;
    connection.receive_response(correlation).await
}

/// Whether a file or folder of this name in a metadata directory belongs to the log.
pub(crate) fn is_log_file(name: &str) -> bool {
    [STORE_DIR, log::quorum_state::FILE, peers::hard_states_file::FILE].contains(&name)
        || [membership::driver::SIGHTING_FILE, peers::former_addresses::FILE].contains(&name)
        || snapshot::is_snapshot_file(name)
}

/// Whether the node of this metadata directory has seen a log of its cluster at another controller.
pub(crate) fn has_seen_log(directory: &Path) -> bool {
    directory.join(membership::driver::SIGHTING_FILE).exists()
}

/// Whether the node of this metadata directory has started, and has never voted or followed a leader. The store is not opened.
pub(crate) fn has_empty_hard_state(directory: &Path) -> bool {
    log::quorum_state::read_hard_state(directory) == Some(Default::default())
}

impl Quorum {
    /// Whether this metadata directory holds a log.
    pub fn has_log(directory: &Path) -> bool {
        directory.join(STORE_DIR).exists()
    }

    /// Reports when this node must not continue: the process ends with status 1 and the message.
    pub fn fault(&self) -> &FaultHandler {
        &self.0.fault_handler
    }

    /// The clock that the quorum was started with, corrected by those of the other voters. The whole node uses it.
    pub(crate) fn clock(&self) -> Arc<QuorumClock> {
        Arc::clone(self.0.latencies.context.clock())
    }

    /// Notes that the listeners accept connections. Returns what else this node needs before it logs that it has started.
    pub(crate) fn note_listening(&self) -> watch::Receiver<StartCondition> {
        self.0.latencies.context.note(MemberEvent::Listening);
        self.0.start_condition.clone()
    }

    pub(crate) fn observation(&self) -> Arc<Mutex<QuorumObservation>> {
        Arc::clone(self.0.latencies.context.observation())
    }

    /// The sync times and round trips of this node.
    pub(crate) fn metrics(&self) -> Arc<QuorumMetrics> {
        Arc::clone(self.0.latencies.sync_times.metrics())
    }

    /// An image with everything that any leader had committed at the call. `None` unless a majority confirms in time that this node leads.
    pub(crate) async fn confirmed_image(&self, base_time: Duration) -> Option<Image> {
        let is_leader =
            leader_confirmation::confirm_leadership(&self.0.raft, &self.0.latencies, base_time);
        is_leader.await.then(|| self.0.publisher.committed_image())
    }

    /// Asks this leader to resign in favour of one of these voters, which brokers reach.
    pub(crate) fn resign_for_brokers(&self, voters: &[BrokerId]) {
        let voters = voters.iter().map(|id| openraft_types::raft_node_id(*id)).collect();
        self.0.leadership_driver.ask_to_resign(ResignReason::UnreachedByBrokers(voters));
    }

    /// The advertised controller listeners of this node; empty as long as they have no port.
    pub(crate) fn own_end_points(&self) -> Vec<Endpoint> {
        let settings = &self.0.settings;
        let published_state = self.0.publisher.current_state();
        let voter_entry =
            published_state.quorum.voters.iter().find(|voter| voter.id == settings.node_id);
        let own_member = peers::configured_addresses::local_member(
            settings,
            voter_entry.map(openraft_types::Member::from).as_ref(),
        );
        own_member.map_or_else(Vec::new, |own_member| {
            peers::configured_addresses::all_endpoints(settings, own_member.endpoints)
        })
    }

    /// Succeeds if this member answers at its address in the membership.
    pub(crate) async fn check_address(&self, id: BrokerId) -> Result<()> {
        let context = &self.0.latencies.context;
        peers::connect::check_address(context, openraft_types::raft_node_id(id)).await
    }

    /// Publishes the leader of the controllers that the cluster was migrated to.
    pub(crate) fn show_successor(&self, successor: SuccessorQuorum) {
        self.0.publisher.edit_state(|published_state| published_state.successor = Some(successor));
    }

    /// All members of the quorum with their positions, as this leader knows them; empty on a follower.
    pub fn replicas(&self) -> Vec<ReplicaState> {
        self.0.replica_rows.replica_states()
    }

    /// Raises the quorum's epoch above this one, which brokers have seen: they follow no leader with an
    /// earlier epoch. Does nothing if another leader has it.
    pub async fn exceed_seen_epoch(&self, epoch: Epoch) {
        if self.0.publisher.current_state().is_transferred() {
            return;
        }
        let Some(term_and_role) = self.0.leadership.term_with_leader() else { return };
        if let Err(error) =
            membership::skip_used_terms::raise_term_above_epoch(&self.0.raft, term_and_role, epoch)
                .await
        {
            tracing::debug!(%error, "cannot raise the epoch");
        }
    }

    /// Handles a frame of another node, without its header. `None` closes the connection. The frames of a
    /// connection must be passed in their order, each future must be polled at once, and the responses must
    /// be sent in the same order.
    pub(crate) fn answer_peer(
        &self,
        key: i16,
        version: i16,
        body: Bytes,
    ) -> BoxedFuture<Option<Bytes>> {
        let peer_server = Arc::clone(&self.0.peer_server);
        Box::pin(async move { peer_server.serve_request(key, version, body).await })
    }

    /// Takes a snapshot of the committed state and returns its id.
    pub fn take_snapshot(&self) -> BoxedFuture<Result<SnapshotId>> {
        let inner = Arc::clone(&self.0);
        Box::pin(async move {
            let mut state_receiver = inner.publisher.subscribe();
            let end = state_receiver.borrow().image.end_offset();
            let request_loop = async {
                loop {
                    inner.raft.trigger().snapshot().await.context("raft has stopped")?;
                    let result = state_receiver.wait_for(|state| {
                        state
                            .latest_snapshot()
                            .is_some_and(|newest_snapshot| newest_snapshot.end_offset >= end)
                    });
                    // openraft drops the request while it takes another snapshot.
                    if let Ok(result) = tokio::time::timeout(RETRY_DELAY, result).await {
                        return result?.latest_snapshot().context("there is no snapshot");
                    }
                }
            };
            let result = tokio::time::timeout(SNAPSHOT_TIMEOUT, request_loop).await;
            result.context("the snapshot takes too long")?
        })
    }

    /// Reports the shutdown to the other voters. Returns whether so many are shutting down that no quorum
    /// remains.
    pub(crate) async fn stops_as_a_whole(&self) -> bool {
        self.0.peer_server.is_quorum_stopping().await
    }

    /// Whether this node leads other voters, so that it has to transfer leadership before it stops.
    pub(crate) fn leads_others(&self) -> bool {
        let quorum = &self.0.publisher.current_state().quorum;
        quorum.leads() && quorum.voters.iter().any(|voter| voter.id.0 != quorum.node_id)
    }

    /// Stops: transfers leadership, flushes the log and closes the store. Proposals without an outcome get
    /// [`Outcome::Unknown`](crate::controller::ProposalOutcome::Unknown).
    pub async fn stop(&self) -> Result<()> {
        let running_state = lock(&self.0.running_state).take();
        let Some(running_state) = running_state else {
            return Ok(());
        };
        self.0.proposer.close();
        self.0.leadership_driver.hand_over().await;
        let RunningState { store, hard_states_file, tasks } = running_state;
        for task in tasks {
            // These tasks end before raft, since they would take its end for a fault.
            task.abort();
            task.await.ok();
        }
        let shutdown = async {
            self.0.raft.shutdown().await.context("raft did not stop")?;
            hard_states_file.write().await;
            let close_task = spawn_blocking(move || store.close());
            close_task.await.context("the store could not be closed")
        };
        let fault_timeout = async {
            self.0.fault_handler.raised().await;
            tokio::time::sleep(FAULT_CLOSE_TIMEOUT).await;
        };
        tokio::select! {
            result = shutdown => result?,
            () = fault_timeout => {}
        }
        match self.0.fault_handler.sentence() {
            None => Ok(()),
            Some(message) => Err(anyhow::anyhow!("{message}")),
        }
    }
}

impl RemoteLeader for Quorum {
    fn send(&self, key: i16, body: Bytes) -> BoxedFuture<Result<Bytes>> {
        Box::pin(self.0.forwarder.queue_request(key, body))
    }

    fn send_unordered(&self, key: i16, body: Bytes) -> BoxedFuture<Result<Bytes>> {
        let settings = &self.0.settings;
        let request_timeout_ms = settings.controller_quorum_request_timeout_ms.unsigned_abs();
        let time_limit = request_timeout_ms
            .saturating_add(settings.controller_quorum_fetch_timeout_ms.unsigned_abs());
        let time_limit =
            if key == CHANGE_KEY { PLAN_TIMEOUT } else { Duration::from_millis(time_limit) };
        let time_limit = time_limit + self.0.latencies.round_time();
        Box::pin(self.0.forwarder.send_unshared(key, body, time_limit))
    }
}

impl RaftClient for Quorum {
    fn propose(&self, proposal: Proposal) {
        self.0.proposer.propose(proposal);
    }

    fn barrier(&self, epoch: Epoch) {
        if self.0.proposer.is_closed() {
            // Raft may have stopped already.
            self.0.event_sender.send(QuorumEvent::Barrier { epoch, image: None }).ok();
            return;
        }
        let quorum = self.clone();
        spawn(async move {
            let inner = &quorum.0;
            let base_time = Duration::from_millis(inner.settings.raft_election_max_ms);
            let image = quorum.confirmed_image(base_time).await;
            let image =
                image.filter(|_| inner.leadership.leader_term().map(term_to_epoch) == Some(epoch));
            inner.event_sender.send(QuorumEvent::Barrier { epoch, image }).ok();
        });
    }

    fn resign(&self, epoch: Epoch) {
        if self.0.leadership.leader_term().map(term_to_epoch) == Some(epoch) {
            self.0.leadership_driver.ask_to_resign(ResignReason::ControllerStuck);
        }
    }

    fn add_voter(&self, voter: Voter) -> BoxedFuture<Result<(), Refusal>> {
        let voter_manager = self.0.voter_manager.clone();
        Box::pin(async move { voter_manager.add_voter(voter).await })
    }

    fn remove_voter(&self, id: BrokerId, directory_id: Uuid) -> BoxedFuture<Result<(), Refusal>> {
        let voter_manager = self.0.voter_manager.clone();
        Box::pin(async move { voter_manager.remove_voter(id, directory_id).await })
    }

    fn update_voter(&self, voter: Voter) -> BoxedFuture<Result<(), Refusal>> {
        let voter_manager = self.0.voter_manager.clone();
        Box::pin(async move { voter_manager.update_voter(voter).await })
    }
}
