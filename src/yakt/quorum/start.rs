//! Starts a node's part of the quorum: the store, raft, and the tasks around them.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::TryFutureExt;
use openraft::Raft;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::apply::committed_log_reader::StoredLogHistory;
use super::apply::damage_repair::DamageRepair;
use super::apply::images_awaiting_commit::ProposedImages;
use super::apply::leader_barrier::{Leadership, QuorumEventSender};
use super::apply::log_retention::LogRetention;
use super::apply::proposer::Proposer;
use super::apply::state_machine::StateMachine;
use super::comparison::quorum_clock::QuorumClock;
use super::encoding::peer_messages::ReplicaKey;
use super::fault_handler::FaultHandler;
use super::latencies::Latencies;
use super::leadership::driver::LeadershipDriver;
use super::leadership::leader_crash_detection::LeaderWatch;
use super::leadership::machine::ResignReason;
use super::leadership::outdated_addresses::OutdatedAddresses;
use super::leadership::raft_role::RoleReporter;
use super::leadership::replica_rows::ReplicaRows;
use super::log::open_store::LogStore;
use super::log::{deleted_directory_check, raft_log_storage};
use super::membership::add_remove_voters::VoterManager;
use super::membership::driver::MembershipDriver;
use super::membership::observers::ObserverFeed;
use super::membership::{
    older_copy_check, peer_comparison, peer_status_exchange, quorum_bootstrap, skip_used_terms,
};
use super::openraft_types::{TypeConfig, raft_node_id};
use super::peer_server::PeerServer;
use super::peers::configured_addresses;
use super::peers::former_addresses::FormerAddresses;
use super::peers::forward_to_leader::Forwarder;
use super::peers::hard_states_file::PeerHardStatesFile;
use super::peers::link_progress::PeerLinks;
use super::peers::quorum_context::QuorumContext;
use super::peers::raft_network::PeerNetwork;
use super::peers::replication_receiver::ReplicationReceiver;
use super::peers::watch_host_names::watch_host_names;
use super::publisher::Publisher;
use super::snapshot::SnapshotStore;
use super::{Quorum, QuorumEvents, QuorumInner, RunningState, openraft_config};
use crate::feed::PublishedState;
use crate::security::ConnectionSecurity;
use crate::system::environment::spawn_blocking;
use yakt_core::base::ids::{QuorumView, Voter};
use yakt_core::base::time_and_random::Clock;
use yakt_core::settings::Settings;

impl Quorum {
    /// Opens the store, and joins or creates the quorum. `voters` are those that the directory was formatted
    /// with. If there are none, those of `controller.quorum.voters` create the quorum. If there are none
    /// either, the node waits for a leader.
    ///
    /// Returns when all entries that are known to be committed are applied. Errors are messages for the
    /// operator.
    pub async fn start(
        settings: Arc<Settings>,
        security: ConnectionSecurity,
        clock: Arc<dyn Clock>,
        voters: Vec<Voter>,
    ) -> Result<(Self, QuorumEvents, watch::Receiver<Arc<PublishedState>>)> {
        let (node, event_receiver, state_receiver) =
            RaftEnvironment::open(settings, security, clock).await?;
        let raft = node.start_raft().await?;
        let local_id = node.context.local_key().node_id;
        skip_used_terms::raise_term_of_single_voter(&raft, local_id, node.clock.now()).await?;
        let initial_members = quorum_bootstrap::initial_members(&node.settings, &voters);
        node.load_membership(&raft).await?;
        let is_initial_voter = initial_members.contains_key(&local_id);
        older_copy_check::begin_startup_check(&node.context, &node.store.log, is_initial_voter);
        let (log, links) = (|| node.store.log.clone(), || node.links.clone());
        let (settings, context) = (|| Arc::clone(&node.settings), || node.context.clone());
        let sync_times = node.store.log.writer().sync_times().clone();
        let latencies = Latencies { sync_times, context: context() };
        let voter_manager =
            VoterManager::new(raft.clone(), latencies.clone(), links(), log(), settings());
        let leadership_driver =
            LeadershipDriver::new(raft.clone(), log(), links(), latencies.clone(), settings());
        let observers = ObserverFeed {
            raft: raft.clone(),
            context: context(),
            log: log(),
            publisher: node.publisher.clone(),
            sessions: Arc::default(),
        };
        let peer_server = Arc::new(PeerServer {
            observers: observers.clone(),
            raft: raft.clone(),
            replication_receiver: ReplicationReceiver::new(
                raft.clone(),
                log(),
                node.settings.metadata_log_dir.clone(),
                node.context.divergence().clone(),
            ),
            leadership: leadership_driver.clone(),
            context: context(),
            log: log(),
            shutdown: Default::default(),
            voter_manager: voter_manager.clone(),
            voters_text: quorum_bootstrap::voters_text(&initial_members),
            fault_handler: node.fault_handler.clone(),
        });
        let replica_rows = ReplicaRows {
            observers,
            raft: raft.clone(),
            publisher: node.publisher.clone(),
            history: node.history.clone(),
            context: context(),
            clock: Arc::clone(&node.clock),
            caught_up_times: Arc::default(),
            published_at: None,
        };
        let proposer = Proposer::new(
            raft.clone(),
            node.proposed_images.clone(),
            node.store.log.log_format().clone(),
            leadership_driver.lost_epoch(),
            node.event_sender.clone(),
        );
        let (fetch_timeout, measurements) = (node.fetch_timeout(), latencies.clone());
        let (forwarder, forwarder_task) = Forwarder::start(
            node.publisher.clone(),
            context(),
            Box::new(move || fetch_timeout + measurements.round_time()),
            &node.fault_handler,
        );
        let mut tasks = vec![forwarder_task];
        tasks.extend(node.spawn_background_tasks(&raft, &voter_manager));
        tasks.extend(node.spawn_leadership_tasks(&raft, &leadership_driver, replica_rows.clone()));
        let membership = MembershipDriver {
            raft: raft.clone(),
            context: context(),
            log: log(),
            publisher: node.publisher.clone(),
            settings: settings(),
            initial_members,
            sink: peer_server.clone(),
            start_condition: watch::Sender::default(),
        };
        let (start_condition, fault) =
            (membership.start_condition.subscribe(), node.fault_handler.clone());
        let task =
            membership.start().unwrap_or_else(move |it| fault.raise_fault(format!("{it:#}")));
        tasks.push(node.fault_handler.spawn_vital("the membership", task));
        let RaftEnvironment { store, hard_states_file, .. } = node;
        let inner = QuorumInner {
            start_condition,
            latencies,
            leadership_driver,
            raft,
            proposer,
            forwarder,
            peer_server,
            voter_manager,
            replica_rows,
            leadership: node.leadership,
            publisher: node.publisher,
            event_sender: node.event_sender,
            fault_handler: node.fault_handler,
            settings: node.settings,
            running_state: Mutex::new(Some(RunningState { store, hard_states_file, tasks })),
        };
        Ok((Self(Arc::new(inner)), event_receiver, state_receiver))
    }
}

/// What raft needs: the configuration, the disk, and the receivers of its state.
pub(super) struct RaftEnvironment {
    settings: Arc<Settings>,
    clock: Arc<dyn Clock>,
    fault_handler: FaultHandler,
    event_sender: QuorumEventSender,
    publisher: Publisher,
    leadership: Leadership,
    proposed_images: ProposedImages,
    context: QuorumContext,
    links: PeerLinks,
    hard_states_file: PeerHardStatesFile,
    pub(super) store: LogStore,
    snapshots: SnapshotStore,
    history: StoredLogHistory,
}

impl RaftEnvironment {
    pub(super) async fn open(
        settings: Arc<Settings>,
        security: ConnectionSecurity,
        clock: Arc<dyn Clock>,
    ) -> Result<(Self, QuorumEvents, watch::Receiver<Arc<PublishedState>>)> {
        let quorum_clock = Arc::new(QuorumClock::new(clock));
        let clock: Arc<dyn Clock> = quorum_clock.clone();
        let fault_handler = FaultHandler::new();
        let (event_sender, event_receiver) = mpsc::unbounded_channel();
        let quorum = QuorumView { node_id: settings.node_id.0, ..QuorumView::default() };
        let publisher = Publisher::new(PublishedState { quorum, ..PublishedState::default() });
        let state_receiver = publisher.subscribe();
        let node_id = raft_node_id(settings.node_id);
        let leadership =
            Leadership::new(node_id, Arc::clone(&clock), publisher.clone(), event_sender.clone());
        let (store, snapshots) = open_store(&settings, &clock, &publisher, &fault_handler).await?;
        let context = QuorumContext::with_clock(
            settings.identity.cluster_id.clone(),
            ReplicaKey { node_id, directory_id: settings.identity.directory_id },
            security,
            configured_addresses::configured_members(&settings),
            FormerAddresses::load(&settings),
            quorum_clock,
        );
        let hard_states_file =
            PeerHardStatesFile::load(&settings.metadata_log_dir, context.clone());
        let is_formatted = settings.identity.is_formatted_by_administrator;
        context.divergence().set_local_log(publisher.clone(), node_id, is_formatted);
        context.excluded_directories().extend(
            settings
                .identity
                .left_behind
                .iter()
                .map(|(id, directory)| (raft_node_id(*id), *directory)),
        );
        let history =
            StoredLogHistory::new(store.entries_keyspace.clone(), snapshots.retained_states());
        let raft_environment = Self {
            settings,
            clock,
            fault_handler,
            event_sender,
            publisher,
            leadership,
            proposed_images: ProposedImages::default(),
            context,
            links: PeerLinks::default(),
            hard_states_file,
            store,
            snapshots,
            history,
        };
        Ok((raft_environment, event_receiver, state_receiver))
    }

    pub(super) async fn start_raft(&self) -> Result<Raft<TypeConfig, StateMachine>> {
        let state_machine = StateMachine::new(
            self.proposed_images.clone(),
            self.publisher.clone(),
            self.leadership.clone(),
            self.snapshots.clone(),
            self.history.clone(),
            self.fault_handler.clone(),
        )
        .with_image_capture(self.context.state_hashes().image_capture.clone());
        let config = Arc::new(openraft_config::raft_config(&self.settings)?);
        let network =
            PeerNetwork::new(self.context.clone(), self.links.clone(), self.heartbeat_interval());
        let id = self.context.local_key().node_id;
        let raft = Raft::new(id, config, network, self.store.log.clone(), state_machine).await;
        raft.map_err(|error| match self.fault_handler.sentence() {
            Some(message) => anyhow::anyhow!("{message}"),
            None => anyhow::anyhow!("cannot start raft: {error}"),
        })
    }

    /// Sets the members before any request arrives. An error if this directory belongs to another member.
    async fn load_membership(&self, raft: &Raft<TypeConfig, StateMachine>) -> Result<()> {
        let memberships = |state: &openraft::RaftState<TypeConfig>| {
            let memberships = &state.membership_state;
            [memberships.effective(), memberships.committed()].map(|it| it.membership().clone())
        };
        let [newest, committed] =
            raft.with_raft_state(memberships).await.context("raft has stopped")?;
        self.context.note_former_addresses(&newest, &committed);
        self.context.set_membership(&newest);
        let ReplicaKey { node_id: node, directory_id: directory } = self.context.local_key();
        let owners = self.context.membership().directory_owners(directory);
        let is_formatted_with_this_id = (self.settings.identity.initial_voters.iter())
            .any(|voter| (voter.id, voter.directory_id) == (self.settings.node_id, directory));
        let is_own = owners.contains(&node) || is_formatted_with_this_id;
        if let Some(owner) = owners.first().filter(|_| !is_own) {
            bail!(
                "{} is a copy of controller {owner}'s directory. Keep it until that controller \
                 runs and has a leader, and start node {node} with an empty one",
                self.settings.metadata_log_dir.display()
            );
        }
        Ok(())
    }

    fn heartbeat_interval(&self) -> Duration {
        Duration::from_millis(self.settings.raft_heartbeat_ms)
    }

    fn fetch_timeout(&self) -> Duration {
        Duration::from_millis(self.settings.controller_quorum_fetch_timeout_ms.unsigned_abs())
    }

    /// Starts the state machine of leadership, and the tasks that give it inputs.
    fn spawn_leadership_tasks(
        &self,
        raft: &Raft<TypeConfig, StateMachine>,
        driver: &LeadershipDriver,
        rows: ReplicaRows,
    ) -> Vec<JoinHandle<()>> {
        let (context, log) = (|| self.context.clone(), || self.store.log.clone());
        let addresses = OutdatedAddresses::new(Arc::clone(&self.settings), self.publisher.clone());
        let (leadership, silence_max) = (self.leadership.clone(), self.fetch_timeout());
        let role = RoleReporter::new(leadership, context(), log(), addresses, silence_max);
        let resign = |reason: ResignReason| {
            let driver = driver.clone();
            move || driver.ask_to_resign(reason.clone())
        };
        let status_task = peer_status_exchange::negotiate_formats(
            raft.clone(),
            context(),
            log(),
            resign(ResignReason::UnreachedByVoters),
        );
        let state_task = peer_comparison::compare_states(
            raft.clone(),
            context(),
            self.publisher.clone(),
            resign(ResignReason::DifferentState),
        );
        let fault = &self.fault_handler;
        let mut tasks = vec![
            fault.spawn_vital("leadership", driver.clone().run(role, rows, fault.clone())),
            fault.spawn_vital("the exchange with the other members", status_task),
            fault.spawn_vital("the comparison of states", state_task),
        ];
        if self.settings.yakt_crash_detection_enable {
            let watch = LeaderWatch {
                raft: raft.clone(),
                context: self.context.clone(),
                driver: driver.clone(),
                heartbeat_interval: self.heartbeat_interval(),
            };
            tasks.push(fault.spawn_vital("the check of the leader's process", watch.run()));
        }
        tasks
    }

    /// Starts the tasks that run until the node stops.
    fn spawn_background_tasks(
        &self,
        raft: &Raft<TypeConfig, StateMachine>,
        voter_manager: &VoterManager,
    ) -> Vec<JoinHandle<()>> {
        let retention_task = LogRetention {
            raft: raft.clone(),
            settings: Arc::clone(&self.settings),
            clock: Arc::clone(&self.clock),
            snapshots: self.snapshots.clone(),
            history: self.history.clone(),
            log: self.store.log.clone(),
            log_keyspace: self.store.entries_keyspace.clone(),
            meta_keyspace: self.store.meta_keyspace.clone(),
        };
        let links = self.links.clone();
        let damage_repair = DamageRepair {
            raft: raft.clone(),
            snapshots: self.snapshots.clone(),
            history: self.history.clone(),
            log: self.store.log.clone(),
            restart_replication: Box::new(move || links.note_purged_log()),
            findings: self.context.connection_security().findings().clone(),
        };
        let (fault, context) = (&self.fault_handler, || self.context.clone());
        let names_task = watch_host_names(context(), Arc::clone(&self.settings));
        let hard_state_task =
            older_copy_check::check_own_hard_state(context(), self.store.log.clone());
        let file_task = self.hard_states_file.clone().write_periodically();
        let directory = self.settings.metadata_log_dir.clone();
        let addresses_task = self.context.addresses().former.write_changes(&directory);
        let directory_task = deleted_directory_check::watch_directory(directory, fault.clone());
        let clock_task = peer_comparison::compare_clocks(context(), self.publisher.clone());
        vec![
            fault.spawn_vital("name resolution", names_task),
            fault.spawn_vital("the check of hard states", hard_state_task),
            fault.spawn_vital("the file of hard states", file_task),
            fault.spawn_vital("the file of former addresses", addresses_task),
            fault.spawn_vital("log retention", retention_task.run()),
            fault
                .spawn_vital("the check of the voter set", voter_manager.clone().run_repair_loop()),
            fault.spawn_vital("the check of the data directory", directory_task),
            fault.spawn_vital("the comparison of clocks", clock_task),
            fault.spawn_vital("the repair of damaged storage", damage_repair.run()),
        ]
    }
}

/// Opens the metadata directory. Errors are messages for the operator.
pub(super) async fn open_store(
    settings: &Settings,
    clock: &Arc<dyn Clock>,
    publisher: &Publisher,
    fault: &FaultHandler,
) -> Result<(LogStore, SnapshotStore)> {
    let directory = settings.metadata_log_dir.clone();
    let newest_format = settings.log_format;
    let fault = fault.clone();
    let clock = Arc::clone(clock);
    let publisher = publisher.clone();
    let task = spawn_blocking(move || {
        let snapshots = SnapshotStore::open(&directory, clock, fault.clone())?;
        let last_id = snapshots.last_log_id();
        let store = LogStore::open(
            &directory,
            last_id,
            newest_format,
            raft_log_storage::CACHE_BYTES_MAX,
            fault,
        );
        let store = store.map_err(|error| match snapshots.damage_messages() {
            [] => error,
            damaged => error.context(damaged.join("; ")),
        })?;
        snapshots.attach_log(store.log.clone(), store.history_floor, publisher)?;
        Ok((store, snapshots))
    });
    task.await.context("opening the store panicked")?
}
