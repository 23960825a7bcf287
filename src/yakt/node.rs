//! Starts and stops a node.
//!
//! Start: bind the ports, then the store and raft, then the controller, then the listeners. Stop: first serve
//! brokers that are shutting down as well. Then transfer leadership while the listeners still redirect
//! clients, then close the log, then the listeners. A node that leads no other voter closes its client
//! connections first, because pending responses would need a growing log. After a fault of the store (a
//! failed write, a log that cannot be applied) the process ends at once, because it could lose acknowledged
//! data.

mod broker_checks;
mod broker_files;
pub(crate) mod broker_listener_check;
mod broker_sizes;
pub(crate) mod creation_settings;
mod failed_login_hosts;
mod first_leadership;
mod host_addresses;
mod quorum_at_address;
mod replica_log_client;
mod replica_log_queries;
mod reporting_tasks;
pub(crate) mod certificate_reload;
pub(crate) mod disk_space;
pub(crate) mod ineffective_settings;
pub(crate) mod observer;
mod watch_old_controllers;
mod unapplied_configs;
mod unreached_leader;
mod voter_addresses;
mod wait_for_broker_shutdown;
mod quorum_adapters;
mod confirmed_reads;
mod controller_registration;
mod start_line;
pub(crate) mod state_log;
mod stored_secrets;
mod systemd;
mod jwks_refresh;
mod redirect_after_migration;

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, watch};

use crate::controller::cluster_health_monitor::HealthMonitor;
use crate::controller::event_loop::ControllerLoop;
use crate::controller::leader_router::LeaderRouter;
use crate::controller::move_service::MoveService;
use crate::controller::quorum_controller::QuorumController;
use crate::controller::voter_change_origins::VoterChangeOrigins;
use crate::feed::delayed_fetch::FetchServer;
use crate::feed::{PublishedState, copied_log_end};
use crate::format::{self, OpenedDirectory};
// `yakt doctor` asks the brokers as a node does.
use crate::client::broker_client::BrokerConnector;
use crate::client::broker_files::BrokerFileCache;
use crate::http::{self, HttpServer};
use crate::quorum::{Quorum, QuorumEvents};
use crate::security::ConnectionSecurity;
use crate::system::clock::SystemClock;
use crate::system::entropy::random_source;
use crate::wire::{self, BoundListener, KafkaListeners, WireContext};
use confirmed_reads::ConfirmingMailbox;
use quorum_adapters::{PeerApi, QuorumApi};
use reporting_tasks::spawn_reporting;
pub(crate) use systemd::ServiceManager;
use yakt_core::base::ids::{Epoch, Voter};
use yakt_core::base::metrics::Metrics;
use yakt_core::base::time_and_random::Clock;
use yakt_core::observations::NodeObservations;
use yakt_core::settings::Settings;

/// A running node, for the banner.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StartedNode<'a> {
    /// Its configuration.
    pub settings: &'a Settings,
    /// The addresses of its Kafka listeners.
    pub kafka: &'a [SocketAddr],
    /// The addresses of its HTTP listeners.
    pub http: &'a [SocketAddr],
    /// The voters in the log, or those that the directory was formatted with.
    pub voters: &'a [Voter],
}

/// What the process provides for its node.
pub(crate) struct ProcessHooks<'a> {
    /// The service manager that gets the node's status.
    pub manager: ServiceManager,
    /// Reloads the configuration at SIGHUP. Without it that signal ends the process.
    pub reload: Option<&'a dyn Fn()>,
}

/// Runs a node until SIGTERM or SIGINT. `on_started` is called when its listeners accept connections. The only voter of a
/// quorum also waits until it accepts writes.
pub(crate) async fn run(
    settings: Settings,
    opened_directory: OpenedDirectory,
    process_hooks: ProcessHooks<'_>,
    on_started: impl FnOnce(&StartedNode<'_>),
) -> anyhow::Result<()> {
    let ProcessHooks { manager, reload } = process_hooks;
    let manager = Arc::new(manager);
    let hangup = reload.map(|_| signal(SignalKind::hangup())).transpose();
    let hangup = hangup.context("cannot listen for SIGHUP")?;
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    let quit = state_log::listen_for_sigquit()?;
    let node = RunningNode::start(settings, opened_directory).await?;
    let (quit, context) = (Arc::new(tokio::sync::Mutex::new(quit)), &node.node_context);
    spawn_check(context, "the answer to SIGQUIT", move |context| {
        let quit = Arc::clone(&quit);
        async move { state_log::log_state_at_signals(&mut *quit.lock().await, context.published).await }
    });
    let announcement = async {
        first_leadership::wait_if_only_voter(&node.node_context, || node.voters()).await;
        on_started(&StartedNode {
            settings: &node.settings,
            kafka: node.kafka_listeners.addresses(),
            http: node.http_server.addresses(),
            voters: &node.voters(),
        });
        std::future::pending().await
    };
    let notifier = Arc::clone(&manager);
    spawn_check(context, "the report to systemd", move |context| {
        Arc::clone(&notifier).run_notifications(context.published.clone(), context)
    });
    let reload_task = async {
        let (Some(mut hangup), Some(reload)) = (hangup, reload) else {
            return std::future::pending().await;
        };
        while hangup.recv().await.is_some() {
            manager.notify_reloading();
            node.certificate_reload_signal.notify_one();
            reload();
            manager.notify_reloaded();
        }
    };
    tokio::select! {
        message = node.quorum.fault().raised() => anyhow::bail!("{message}"),
        () = announcement => {}
        () = reload_task => {}
        _ = terminate.recv() => tracing::info!("SIGTERM: stopping"),
        _ = interrupt.recv() => tracing::info!("SIGINT: stopping"),
    }
    manager.notify_stopping();
    tokio::select! {
        message = node.quorum.fault().raised() => anyhow::bail!("{message}"),
        () = node.wait_for_brokers() => {}
        _ = terminate.recv() => tracing::info!("SIGTERM again: stopping at once"),
        _ = interrupt.recv() => tracing::info!("SIGINT again: stopping at once"),
    }
    node.stop().await
}

/// Locks the data directory, formats it if it is new, and checks that it has not lost its log.
pub(crate) fn open_directory(
    settings: &mut Settings,
    cluster_id: Option<&str>,
    release_version: Option<&str>,
) -> anyhow::Result<OpenedDirectory> {
    let (now, random) = (SystemClock::new().now(), random_source());
    let directory = format::open(settings, cluster_id, release_version, now, &random)?;
    for note in &settings.notes {
        tracing::warn!("{note}");
    }
    let has_log = Quorum::has_log(&settings.metadata_log_dir);
    format::lost_log_recovery::check_lost_log(settings, &directory, has_log, now, &random)?;
    Ok(directory)
}

/// A running node.
pub(crate) struct RunningNode {
    settings: Arc<Settings>,
    quorum: Quorum,
    state_receiver: watch::Receiver<Arc<PublishedState>>,
    kafka_listeners: KafkaListeners,
    http_server: HttpServer,
    node_context: http::NodeContext,
    /// Makes the certificates reload without a delay.
    certificate_reload_signal: Arc<Notify>,
    /// Locks the data directory.
    opened_directory: OpenedDirectory,
}

impl RunningNode {
    pub(crate) async fn start(
        settings: Settings,
        opened_directory: OpenedDirectory,
    ) -> anyhow::Result<Self> {
        let settings = Arc::new(settings);
        disk_space::make_space_for_start(&settings.metadata_log_dir)?;
        stored_secrets::close_to_other_users(&settings.metadata_log_dir);
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        // A port that is in use is reported before this node contacts any other.
        let kafka = wire::bind(&settings.listeners).await?;
        let http_ports = http::bind(&settings).await?;
        let security = ConnectionSecurity::load(&settings)?;
        let jwks_tasks = jwks_refresh::key_refresh_tasks(&security)?;
        let (quorum, events, state_receiver) = Quorum::start(
            Arc::clone(&settings),
            security.clone(),
            Arc::clone(&clock),
            opened_directory.voters.clone(),
        )
        .await?;
        let settings = Arc::new(with_bound_ports(&settings, &kafka)?);
        let clock: Arc<dyn Clock> = quorum.clock();
        let observations =
            Arc::new(NodeObservations::new(security.findings().clone(), quorum.observation()));
        let metrics = Metrics::with_channel(Arc::clone(security.channel()));
        let metrics = Arc::new(metrics.with_quorum(quorum.metrics()));
        format::lost_log_recovery::note_log_created(&settings, clock.now())?;
        let connector = BrokerConnector::new(&settings, &security);
        let broker_files = BrokerFileCache::with_connector(connector.clone());
        let context = start_controller(
            &quorum,
            events,
            &state_receiver,
            &opened_directory,
            &settings,
            clock,
            metrics,
            &observations,
            broker_files.clone(),
            connector.clone(),
        );
        let reload_certificates = Arc::new(Notify::new());
        start_background_tasks(&quorum, &context, &security, &reload_certificates);
        for task in jwks_tasks {
            quorum.fault().spawn_vital("the JWKS refresh", task);
        }
        let https = security.web();
        let kafka_listeners = wire::start(
            kafka,
            wire_context(&quorum, &context),
            security,
            Some(Arc::new(creation_settings::BrokerAccess::new(
                &settings,
                broker_files,
                connector,
            ))),
        )?;
        let mut http_server = http::start(http_ports, context.clone(), https).await?;
        http_server.publish_token(&settings.metadata_log_dir);
        let condition = quorum.note_listening();
        spawn_check(&context, "the wait for the start", move |context| {
            start_line::log_when_started(condition.clone(), context)
        });
        Ok(Self {
            settings,
            quorum,
            state_receiver,
            kafka_listeners,
            http_server,
            node_context: context,
            certificate_reload_signal: reload_certificates,
            opened_directory,
        })
    }

    /// The addresses of the Kafka listeners, and those of the HTTP listeners.
    pub(crate) fn addresses(&self) -> (&[SocketAddr], &[SocketAddr]) {
        (self.kafka_listeners.addresses(), self.http_server.addresses())
    }

    /// The voters in the log, or those that the directory was formatted with.
    fn voters(&self) -> Vec<Voter> {
        let voters = Arc::clone(&self.state_receiver.borrow().quorum.voters);
        if voters.is_empty() { self.opened_directory.voters.clone() } else { voters.to_vec() }
    }

    pub(crate) async fn is_ready(&self) -> bool {
        http::is_ready(&self.node_context).await
    }

    /// Waits for a fault after which the store must not be written, and returns its message.
    pub(crate) async fn fault(&self) -> String {
        self.quorum.fault().raised().await.to_string()
    }

    /// Serves the brokers that shut down together with the quorum.
    pub(crate) async fn wait_for_brokers(&self) {
        wait_for_broker_shutdown::wait_for_broker_shutdown(
            self.state_receiver.clone(),
            &self.quorum,
        )
        .await;
    }

    /// What the simulation looks at.
    #[cfg(test)]
    pub(crate) fn quorum_and_state(&self) -> (Quorum, watch::Receiver<Arc<PublishedState>>) {
        (self.quorum.clone(), self.state_receiver.clone())
    }

    #[cfg(test)]
    pub(crate) fn node_context(&self) -> http::NodeContext {
        self.node_context.clone()
    }

    pub(crate) async fn stop(mut self) -> anyhow::Result<()> {
        if !self.quorum.leads_others() {
            tokio::join!(self.http_server.stop(), self.kafka_listeners.close_client_connections());
        }
        let result = self.quorum.stop().await;
        // Both at once: brokers look for another controller when their connections close.
        tokio::join!(self.http_server.stop(), self.kafka_listeners.stop());
        result
    }
}

/// The settings with the ports that the system has chosen for port 0, so that stand-ins at these ports are recognized. The
/// quorum does not get them, because it would store an address that changes at each start.
fn with_bound_ports(
    settings: &Settings,
    bound_listeners: &[BoundListener],
) -> anyhow::Result<Settings> {
    let mut settings = settings.clone();
    for (listener, bound_listener) in settings.listeners.iter_mut().zip(bound_listeners) {
        listener.port = bound_listener.port()?;
    }
    Ok(settings)
}

/// Starts the controller, the health monitor and the partition moves. Returns what requests need of them.
fn start_controller(
    quorum: &Quorum,
    events: QuorumEvents,
    state_receiver: &watch::Receiver<Arc<PublishedState>>,
    opened_directory: &OpenedDirectory,
    settings: &Arc<Settings>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    observations: &Arc<NodeObservations>,
    file_cache: BrokerFileCache,
    broker_connector: Option<BrokerConnector>,
) -> http::NodeContext {
    let fetch_server = FetchServer::new(
        state_receiver.clone(),
        Arc::clone(&clock),
        &settings.identity.cluster_id,
        settings.controller_quorum_fetch_timeout_ms,
    )
    .with_copied_log_end(copied_log_end::read(&settings.metadata_log_dir));
    let bootstrap_records = opened_directory.records.clone();
    let core = QuorumController::new(Arc::clone(settings), bootstrap_records, random_source())
        .with_broker_files(state_receiver.borrow().broker_files.clone());
    let (controller, handle) =
        ControllerLoop::new(core, Arc::clone(&clock), Arc::new(quorum.clone()), events);
    let quorum_clock = quorum.clock();
    let file_reports = broker_files::collect_broker_files(state_receiver.clone(), file_cache);
    quorum.fault().spawn_vital("the requests for the files of brokers", file_reports);
    let voter_changes = VoterChangeOrigins::default();
    let mut controller = controller
        .with_voter_changes(voter_changes.clone())
        .with_clock_check(move || quorum_clock.is_reliable())
        .with_metrics(Arc::clone(&metrics), Arc::clone(observations))
        .with_observers(Arc::clone(fetch_server.observers()));
    if let Some((queries, logs)) = replica_log_queries::ReplicaLogQueries::new(
        settings,
        broker_connector.clone(),
        state_receiver.clone(),
        &clock,
        observations,
    ) {
        controller = controller.with_replica_logs(logs);
        quorum.fault().spawn_vital("the queries of replica logs", queries.run());
    }
    let election_state = controller.election_state();
    quorum.fault().spawn_vital("the controller", controller.run());
    let epoch_raiser = raise_epoch_above_seen(
        quorum.clone(),
        fetch_server.observers().diverged_brokers().later_epoch(),
    );
    quorum.fault().spawn_vital("the epoch check", epoch_raiser);
    let health = HealthMonitor::new(
        fetch_server.clone(),
        state_receiver.clone(),
        Arc::clone(settings),
        Arc::clone(&clock),
        Arc::clone(observations),
    );
    let health = Arc::new(health.with_election_state(election_state));
    let quorum_api = QuorumApi {
        quorum: quorum.clone(),
        fetch_server: fetch_server.clone(),
        state_receiver: state_receiver.clone(),
        settings: Arc::clone(settings),
        health_monitor: Arc::clone(&health),
        voter_changes,
    };
    let moves = MoveService::new(
        Arc::clone(&clock),
        broker_sizes::LogDirsClient::new_size_source(
            broker_connector.clone(),
            health.observations(),
            &clock,
        ),
    );
    let leader = LeaderRouter {
        moves: Arc::clone(&moves),
        published: state_receiver.clone(),
        mailbox: Arc::new(ConfirmingMailbox { controller: handle.clone(), quorum: quorum.clone() }),
        quorum: Arc::new(quorum_api),
        remote_leader: Arc::new(quorum.clone()),
        settings: Arc::clone(settings),
    };
    spawn_health_monitor(&health, &leader);
    quorum.fault().spawn_vital("the partition moves", moves.run(leader.local_controller()));
    http::NodeContext {
        published: state_receiver.clone(),
        feed: fetch_server,
        leader,
        mailbox: handle,
        snapshots: Arc::new(quorum.clone()),
        settings: Arc::clone(settings),
        clock,
        metrics,
        health,
        broker_connector,
    }
}

/// Starts the registration of this controller, and the periodic checks.
fn start_background_tasks(
    quorum: &Quorum,
    context: &http::NodeContext,
    security: &ConnectionSecurity,
    reload_certificates: &Arc<Notify>,
) {
    let http::NodeContext { published: state_receiver, leader, settings, clock, .. } = context;
    let own_end_points = quorum.own_end_points();
    let registration =
        controller_registration::run_registration_loop(leader.clone(), own_end_points);
    quorum.fault().spawn_vital("the registration", registration);
    let redirect_task = redirect_after_migration::redirect_brokers(
        quorum.clone(),
        state_receiver.clone(),
        security.clone(),
        Arc::clone(settings),
    );
    quorum.fault().spawn_vital("the redirect to new controllers", redirect_task);
    if !settings.identity.earlier_controllers.is_empty() {
        let security = security.clone();
        spawn_check(context, "the check for old controllers", move |context| {
            let observations = Arc::clone(context.health.observations());
            let (settings, published) = (context.settings, context.published);
            watch_old_controllers::watch_old_controllers(
                settings,
                security.clone(),
                published,
                observations,
            )
        });
    }
    let quorum_security = security.clone();
    spawn_check(context, "the check of the brokers", move |context| {
        broker_checks::check_brokers(context, quorum_security.clone())
    });
    let config_check = unapplied_configs::find_unapplied_configs;
    spawn_check(context, "the check of the brokers' configurations", config_check);
    let host_lookups = failed_login_hosts::name_hosts_of_failed_logins;
    spawn_check(context, "the look-up of hosts with failed logins", host_lookups);
    let certificate_check = certificate_reload::watch_certificates(
        security.clone(),
        Arc::clone(reload_certificates),
        Arc::clone(settings),
        state_receiver.clone(),
        Arc::clone(clock),
        Arc::clone(context.health.observations()),
    );
    quorum.fault().spawn_vital("the certificate check", certificate_check);
    spawn_check(context, "the check of the settings", |context| {
        let observations = Arc::clone(context.health.observations());
        let http::NodeContext { published, settings, broker_connector, .. } = context;
        ineffective_settings::watch_settings(published, settings, broker_connector, observations)
    });
    let broker_check = unreached_leader::resign_if_unreached(quorum.clone(), context.clone());
    quorum.fault().spawn_vital("the check that brokers reach the leader", broker_check);
    let quorum = quorum.clone();
    spawn_check(context, "the check of the voters' addresses", move |context| {
        voter_addresses::check_voter_addresses(quorum.clone(), context)
    });
    spawn_check(context, "the disk space check", |context| {
        let directory = context.settings.metadata_log_dir.clone();
        disk_space::watch_disk_space(directory, Arc::clone(context.health.observations()))
    });
}

/// Spawns a task that only reports, and gives it the context at each start.
fn spawn_check<F: Future<Output = ()> + Send + 'static>(
    context: &http::NodeContext,
    name: &'static str,
    start: impl Fn(http::NodeContext) -> F + Send + Sync + 'static,
) {
    let task_context = context.clone();
    let findings = &context.health.observations().findings;
    spawn_reporting(findings, name, move || start(task_context.clone()));
}

fn spawn_health_monitor(health: &Arc<HealthMonitor>, leader: &LeaderRouter) {
    let (monitor, leader) = (Arc::clone(health), leader.clone());
    spawn_reporting(&health.observations().findings, "the health monitor", move || {
        Arc::clone(&monitor).run(leader.clone())
    });
}

/// The context of the Kafka listeners, which share the controller with the HTTP listeners.
fn wire_context(quorum: &Quorum, context: &http::NodeContext) -> WireContext {
    let http::NodeContext {
        published: state_receiver, feed, leader, settings, clock, metrics, ..
    } = context.clone();
    let peers = Arc::new(PeerApi { quorum: quorum.clone(), leader_router: leader.clone() });
    WireContext {
        observations: Arc::clone(context.health.observations()),
        published: state_receiver,
        leader,
        feed: Arc::new(feed),
        peers,
        settings,
        clock,
        metrics,
    }
}

/// Raises the epoch above those that brokers have seen from other controllers.
async fn raise_epoch_above_seen(quorum: Quorum, mut epochs: watch::Receiver<Epoch>) {
    while epochs.changed().await.is_ok() {
        let epoch = *epochs.borrow_and_update();
        quorum.exceed_seen_epoch(epoch).await;
    }
}
