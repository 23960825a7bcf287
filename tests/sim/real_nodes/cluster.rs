//! The controllers of a simulation: their configurations, disks and processes, under the faults that are in force.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, StatusCode};
use serde_json::Value;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};
use tower::ServiceExt;

use super::brokers::Brokers;
use super::clients::Clients;
use super::faults::ActiveFaults;
use super::hosts::{Host, PORT};
use super::process::Process;
use super::safety::Observations;
use super::world::{self, Outcome};
use crate::feed::PublishedState;
use crate::http::{self, NodeContext};
use crate::load_settings_without_environment;
use crate::node::{RunningNode, open_directory};
use crate::quorum::Quorum;
use yakt_core::base::ids::Uuid;
use yakt_core::base::locks::lock;
use yakt_core::settings::Settings;

pub(super) const CLUSTER_ID: &str = "Vk6P8j9jT_iZI0y0_b0KCA";
/// A scenario waits no longer than this for something to happen.
const WAIT_TIME_MAX: Duration = Duration::from_secs(120);
const HTTP_TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster without faults.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) voter_count: usize,
    pub(super) broker_count: usize,
    /// Between controllers. Clients and brokers are near to each of them.
    pub(super) round_trip_ms: u64,
    pub(super) sync_ms: u64,
    /// Further lines of each node's configuration.
    pub(super) properties: Vec<String>,
}

impl Setup {
    /// A quorum on one site, with fast disks.
    pub(super) fn voters(voter_count: usize) -> Self {
        Self { voter_count, broker_count: 3, round_trip_ms: 2, sync_ms: 1, properties: Vec::new() }
    }
}

pub(super) struct Cluster {
    pub(super) setup: Setup,
    pub(super) clients: Clients,
    pub(super) faults: RefCell<ActiveFaults>,
    pub(super) nodes: RefCell<BTreeMap<Host, Node>>,
    pub(super) broker_processes: RefCell<BTreeMap<Host, Arc<Process>>>,
    pub(super) broker_states: Arc<Brokers>,
    observations: Arc<Mutex<Observations>>,
    directory: PathBuf,
}

/// A controller, whether it runs or not.
pub(super) struct Node {
    /// The lines of its configuration. A later line replaces an earlier one.
    pub(super) properties: Vec<String>,
    /// Changes what no line of the configuration can, after the directory is opened.
    pub(super) adjust: fn(&mut Settings),
    pub(super) directory: PathBuf,
    pub(super) process: Option<NodeProcess>,
}

pub(super) struct NodeProcess {
    pub(super) process: Arc<Process>,
    pub(super) started_at: Duration,
    /// Sends SIGTERM.
    stop_sender: Option<oneshot::Sender<()>>,
}

/// What can be seen of a node that has started.
#[derive(Clone)]
pub(super) struct NodeView {
    pub(super) quorum: Quorum,
    pub(super) state: watch::Receiver<Arc<PublishedState>>,
    pub(super) directory_id: Uuid,
    /// It is built at its first use, because that takes longer than the rest of a start.
    router: Arc<(NodeContext, OnceLock<Router>)>,
}

/// Runs a scenario with a cluster whose nodes have not started yet. The checks of `safety.rs` apply.
pub(super) fn run<T: Send>(
    seed: u64,
    setup: Setup,
    scenario: impl AsyncFnOnce(&Cluster) -> T + Send,
) -> Outcome<T> {
    // The stores are real. Their syncs cost nothing in memory.
    let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let path = directory.path().to_owned();
    world::run(seed, async move || scenario(&Cluster::new(setup, path)).await)
}

/// The same for a test, which fails with the timeline.
#[track_caller]
pub(super) fn simulate<T: Send>(
    setup: Setup,
    scenario: impl AsyncFnOnce(&Cluster) -> T + Send,
) -> T {
    let Outcome { result, timeline, .. } = run(1, setup, scenario);
    result.unwrap_or_else(|violation| panic!("{timeline}\n{}: {}", violation.check, violation.text))
}

/// Waits until `condition` returns a value, and fails the scenario if that takes too long.
pub(super) async fn wait_for<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let started_at = world::elapsed();
    loop {
        if let Some(value) = condition() {
            return value;
        }
        let waited = world::elapsed() - started_at;
        if waited > WAIT_TIME_MAX {
            world::fail(
                "scenario",
                format_args!("it has waited {WAIT_TIME_MAX:?} for this: {what}"),
            );
        }
        sleep((waited / 20).clamp(Duration::from_millis(2), Duration::from_millis(250))).await;
    }
}

impl Cluster {
    fn new(setup: Setup, directory: PathBuf) -> Self {
        let observations = Arc::default();
        let cluster = Self {
            clients: Clients::new(Arc::clone(&observations)),
            faults: RefCell::default(),
            nodes: RefCell::default(),
            broker_processes: RefCell::default(),
            broker_states: Brokers::new(Arc::clone(&observations)),
            setup,
            observations,
            directory,
        };
        let voters = cluster.initial_voters().map(|it| format!("{}@{}:{PORT}", it.0, it.name()));
        let voters = format!("controller.quorum.voters={}", voters.collect::<Vec<_>>().join(","));
        cluster.initial_voters().for_each(|host| cluster.add_node(host, &voters));
        cluster.update_conditions();
        cluster
    }

    pub(super) fn initial_voters(&self) -> impl Iterator<Item = Host> + use<> {
        (1..=self.setup.voter_count).map(Host)
    }

    /// Adds a node with an empty disk, which finds its quorum by this line of its configuration.
    pub(super) fn add_node(&self, host: Host, quorum_property: &str) {
        let properties = self.properties_of(host, quorum_property);
        let node = Node { properties, adjust: |_| {}, directory: self.new_disk(), process: None };
        self.nodes.borrow_mut().insert(host, node);
    }

    pub(super) fn properties_of(&self, host: Host, quorum_property: &str) -> Vec<String> {
        let mut properties = vec![
            format!("node.id={}", host.id()),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("listeners=CONTROLLER://{}", host.address()),
            format!("advertised.listeners=CONTROLLER://{}:{PORT}", host.name()),
            "yakt.http.listeners=".to_owned(),
            quorum_property.to_owned(),
        ];
        properties.extend(self.setup.properties.iter().cloned());
        properties
    }

    /// The line of the configuration with which a further node finds the initial voters.
    pub(super) fn bootstrap_servers(&self) -> String {
        let servers: Vec<_> =
            self.initial_voters().map(|it| format!("{}:{PORT}", it.name())).collect();
        format!("controller.quorum.bootstrap.servers={}", servers.join(","))
    }

    /// An empty metadata directory. Its parent is its own, because a node looks at the neighbours of its directory.
    pub(super) fn new_disk(&self) -> PathBuf {
        let parent = self.directory.join(self.directory.read_dir().unwrap().count().to_string());
        std::fs::create_dir(&parent).unwrap();
        parent.join("disk/metadata")
    }

    /// Starts all nodes and the brokers, and waits until the brokers are unfenced and the directories of all voters are known.
    pub(super) async fn start_all(&self) {
        self.hosts().into_iter().for_each(|host| self.start(host));
        self.start_brokers();
        wait_for("the cluster has formed", || {
            let observed = self.observed();
            let has_voters = self.initial_voters().all(|host| observed.is_known_voter(host));
            (has_voters && observed.unfenced_brokers.len() == self.setup.broker_count).then_some(())
        })
        .await;
    }

    pub(super) fn start_brokers(&self) {
        self.brokers().iter().for_each(|host| self.start(*host));
    }

    /// Starts a node or a broker unless it runs. The bootstrap servers of a broker are the initial voters and all present nodes.
    pub(super) fn start(&self, host: Host) {
        if Host::BROKERS.contains(&host) {
            let mut processes = self.broker_processes.borrow_mut();
            if processes.get(&host).is_none_or(|process| process.is_killed()) {
                let servers = self.initial_voters().chain(self.hosts()).collect();
                processes.insert(host, self.broker_states.start(host, servers));
            }
            return;
        }
        if self.is_running(host) {
            return;
        }
        let mut nodes = self.nodes.borrow_mut();
        let node = nodes.get_mut(&host).expect("the host has a node");
        let (process, (stop_sender, stop_receiver)) = (Process::new(host), oneshot::channel());
        let (properties, directory) = (node.properties.clone(), node.directory.clone());
        let (adjust, observations) = (node.adjust, Arc::clone(&self.observations));
        world::note(host, "starts");
        process.spawn(async move {
            let result =
                run_node(host, &properties, adjust, &directory, &observations, stop_receiver);
            if let Err(error) = Box::pin(result).await {
                lock(&observations).note_exit(host, format!("{error:#}"));
            }
            world::note(host, "has ended");
            Process::current().expect("it runs").kill();
        });
        let (started_at, stop_sender) = (world::elapsed(), Some(stop_sender));
        node.process = Some(NodeProcess { process, started_at, stop_sender });
    }

    /// `kill -9`.
    pub(super) fn kill(&self, host: Host) {
        if let Some(process) = self.broker_processes.borrow().get(&host) {
            process.kill();
        }
        if let Some(running) =
            self.nodes.borrow_mut().get_mut(&host).and_then(|it| it.process.take())
        {
            running.process.kill();
        }
    }

    /// Sends SIGTERM, and does not wait.
    pub(super) fn terminate(&self, host: Host) {
        if Host::BROKERS.contains(&host) {
            self.broker_states.terminate(host);
        }
        if let Some(running) =
            self.nodes.borrow_mut().get_mut(&host).and_then(|it| it.process.as_mut())
            && let Some(sender) = running.stop_sender.take()
        {
            sender.send(()).ok();
        }
    }

    pub(super) fn is_running(&self, host: Host) -> bool {
        self.process_of(host, |running| !running.process.is_killed()).unwrap_or(false)
    }

    pub(super) fn is_stopping(&self, host: Host) -> bool {
        self.process_of(host, |running| running.stop_sender.is_none()).unwrap_or(false)
    }

    pub(super) fn process_of<T>(
        &self,
        host: Host,
        read: impl FnOnce(&NodeProcess) -> T,
    ) -> Option<T> {
        self.nodes.borrow().get(&host)?.process.as_ref().map(read)
    }

    pub(super) fn hosts(&self) -> Vec<Host> {
        self.nodes.borrow().keys().copied().collect()
    }

    pub(super) fn brokers(&self) -> &'static [Host] {
        &Host::BROKERS[..self.setup.broker_count]
    }

    pub(super) fn observed(&self) -> MutexGuard<'_, Observations> {
        lock(&self.observations)
    }

    /// What a node has published, if it has started.
    pub(super) fn state(&self, host: Host) -> Option<Arc<PublishedState>> {
        self.observed().views.get(&host).map(|view| view.state.borrow().clone())
    }

    /// Passes a request to the HTTP router of a node, within its process. `None`: there is no response.
    pub(super) async fn send_http(
        &self,
        host: Host,
        method: Method,
        path: &str,
    ) -> Option<(StatusCode, Value)> {
        let router = self.observed().views.get(&host)?.router.clone();
        let request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
        let respond = async move {
            let router =
                router.1.get_or_init(|| http::router(router.0.clone(), Default::default()));
            let (head, body) = router.clone().oneshot(request).await.ok()?.into_parts();
            let body = to_bytes(body, usize::MAX).await.ok()?;
            Some((head.status, serde_json::from_slice(&body).unwrap()))
        };
        let task = self.process_of(host, |running| running.process.spawn(respond))?;
        timeout(HTTP_TIMEOUT, task).await.ok()?.ok()?
    }

    /// The leader of the newest epoch that has had one. It may have failed since.
    pub(super) fn last_leader(&self) -> Host {
        self.observed().leaders.last_key_value().map_or(Host(1), |(_, leader)| leader.host)
    }
}

/// Runs a node as its process does.
pub(super) async fn run_node(
    host: Host,
    properties: &[String],
    adjust: fn(&mut Settings),
    directory: &Path,
    observations: &Arc<Mutex<Observations>>,
    stop_receiver: oneshot::Receiver<()>,
) -> anyhow::Result<()> {
    /// A view keeps the store open, so it ends with its process.
    struct ViewGuard(Host, Arc<Mutex<Observations>>);
    impl Drop for ViewGuard {
        fn drop(&mut self) {
            lock(&self.1).note_stored_votes();
            let _view = lock(&self.1).views.remove(&self.0);
        }
    }
    let log_dirs = format!("log.dirs={}", directory.display());
    let mut settings = load_settings_without_environment(&[properties, &[log_dirs]].concat())?;
    let opened_directory = open_directory(&mut settings, Some(CLUSTER_ID), None)?;
    adjust(&mut settings);
    let directory_id = settings.identity.directory_id;
    lock(observations).directory_ids.insert(host, directory_id);
    let node = RunningNode::start(settings, opened_directory).await?;
    let (quorum, mut state) = node.quorum_and_state();
    let router = Arc::new((node.node_context(), OnceLock::new()));
    lock(observations)
        .views
        .insert(host, NodeView { quorum, state: state.clone(), directory_id, router });
    let _guard = ViewGuard(host, Arc::clone(observations));
    let observe = async {
        let mut end_offset = 0;
        loop {
            let newest_state = state.borrow_and_update().clone();
            lock(observations).note_state(host, &newest_state, end_offset);
            end_offset = newest_state.image.end_offset();
            drop(newest_state);
            if state.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    };
    let renewed_id = node.quorum_and_state().0.wait_for_other_directory_id(directory_id);
    let observe_directory_id = async {
        let renewed_id = renewed_id.await;
        lock(observations).note_directory_id(host, renewed_id);
        std::future::pending().await
    };
    let serve = async {
        let stop = async {
            stop_receiver.await.ok();
            node.wait_for_brokers().await;
        };
        tokio::select! {
            message = node.fault() => anyhow::bail!("{message}"),
            () = stop => {}
        }
        node.stop().await?;
        let process = Process::current().expect("it runs");
        while Arc::strong_count(&process.threads) > 1 {
            sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        result = observe_directory_id => result,
        result = observe => result,
        result = serve => result,
    }
}
