//! A test node whose quorum commits immediately: each proposal is applied, published and reported.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::{mpsc, watch};
use yakt::internals::client::broker_client::BrokerConnector;
use yakt::internals::controller::cluster_health_monitor::HealthMonitor;
use yakt::internals::controller::event_loop::ControllerLoop;
use yakt::internals::controller::leader_router::{
    AsyncApiHandler, KafkaRequest, LeaderRouter, RemoteLeader,
};
use yakt::internals::controller::mailbox::{ControllerHandle, Mailbox};
use yakt::internals::controller::move_service::MoveService;
use yakt::internals::controller::quorum_controller::QuorumController;
use yakt::internals::controller::{
    BoxedFuture, ChangeSource, Proposal, ProposalOutcome, QuorumEvent, RaftClient,
};
use yakt::internals::feed::PublishedState;
use yakt::internals::feed::delayed_fetch::FetchServer;
use yakt::internals::feed::metadata_log::{LogHistory, MetadataLog};
use yakt::internals::feed::record_origin::LoggedBatch;
use yakt::internals::feed::snapshot_file::SnapshotId;
use yakt::internals::http::{self, HttpServer, NodeContext, SnapshotMaker};
use yakt::internals::security::ConnectionSecurity;
use yakt::internals::system::clock::SystemClock;
use yakt_core::api::{ApiResult, WriteRequest, erase};
use yakt_core::base::ids::{ApiKey, BrokerId, Endpoint, QuorumView, Uuid, Voter};
use yakt_core::base::metrics::Metrics;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::time_and_random::{Clock, RandomSource};
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;
use yakt_core::rules::Caller;
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::HttpListener;

use super::client::Client;

/// A running node.
pub(super) struct Node {
    pub(super) http: HttpServer,
    pub(super) context: NodeContext,
    pub(super) state_sender: watch::Sender<Arc<PublishedState>>,
}

impl Node {
    /// Leads a quorum of one, formatted and activated.
    pub(super) async fn start() -> Self {
        Self::with_settings(|_| {}).await
    }

    /// The same, and a client of it.
    pub(super) async fn start_with_client() -> (Self, Client) {
        let node = Self::start().await;
        let client = Client::connect(node.address()).await;
        (node, client)
    }

    /// The same with other settings.
    pub(super) async fn with_settings(edit: impl FnOnce(&mut Settings)) -> Self {
        let (context, state_sender) = leader_context(edit).await;
        let http = start_server(context.clone()).await;
        Self { http, context, state_sender }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.http.addresses()[0]
    }

    /// Has a request decided as if it had come by frame, and waits until it is committed.
    pub(super) async fn submit_write<R: WriteRequest>(&self, request: R, version: i16) {
        self.submit_write_as(Caller::internal(), request, version).await;
    }

    /// Works like `submit_write`, but for this caller.
    pub(super) async fn submit_write_as<R: WriteRequest>(
        &self,
        caller: Caller,
        request: R,
        version: i16,
    ) {
        let api = ApiKey::try_from(R::KEY).expect("a request has an API");
        let (caller, source) = (Arc::new(caller), ChangeSource::Kafka(api));
        let reply = self.context.mailbox.submit(erase(request), caller, source, version);
        let request_result = reply.await.expect("the controller runs");
        let refusal = request_result.result.err().map(|(refusal, _)| refusal);
        assert_eq!(refusal, None);
    }
}

/// The listener over this context.
pub(super) async fn start_server(context: NodeContext) -> HttpServer {
    let ports = http::bind(&context.settings).await.expect("a free port");
    let security =
        ConnectionSecurity::load(&context.settings).expect("its certificates are good").web();
    http::start(ports, context, security).await.expect("it listens")
}

/// The context of a leader, without the listener.
pub(super) async fn leader_context(
    edit: impl FnOnce(&mut Settings),
) -> (NodeContext, watch::Sender<Arc<PublishedState>>) {
    let settings = test_settings(edit);
    let (events, receiver) = mpsc::unbounded_channel();
    let quorum = quorum_view(&settings, true);
    let log = Arc::new(MemoryLog::default());
    let tail = MetadataLog::new(0, [], Arc::clone(&log) as Arc<dyn LogHistory>);
    let initial_state = PublishedState { quorum, log: tail, ..PublishedState::default() };
    let (state_sender, state_receiver) = watch::channel(Arc::new(initial_state));
    let raft = MemoryQuorum { state_sender: state_sender.clone(), events: Mutex::new(events), log };
    let raft = Arc::new(raft);
    let (controller, handle) =
        start_controller(&settings, Arc::clone(&raft) as Arc<dyn RaftClient>, receiver);
    raft.send_event(QuorumEvent::Voters(vec![test_voter()]));
    raft.send_event(QuorumEvent::Leading { epoch: 1, image: Default::default() });
    let context = node_context(settings, handle, state_receiver, Arc::new(NoLeader));
    tokio::spawn(controller.with_observers(Arc::clone(context.feed.observers())).run());
    let mut activation_receiver = context.published.clone();
    let is_activated =
        |state: &Arc<PublishedState>| state.image.features().metadata_version().is_some();
    activation_receiver.wait_for(is_activated).await.expect("the controller activates");
    (context, state_sender)
}

/// The context of a node that follows, with this way to its leader. Nothing moves its state by itself.
pub(super) fn follower_context(
    remote_leader: Arc<dyn RemoteLeader>,
) -> (NodeContext, watch::Sender<Arc<PublishedState>>) {
    follower_context_with_settings(remote_leader, |_| {})
}

/// The same with other settings.
pub(super) fn follower_context_with_settings(
    remote_leader: Arc<dyn RemoteLeader>,
    edit: impl FnOnce(&mut Settings),
) -> (NodeContext, watch::Sender<Arc<PublishedState>>) {
    let settings = test_settings(edit);
    let (events, receiver) = mpsc::unbounded_channel();
    let initial_state =
        PublishedState { quorum: quorum_view(&settings, false), ..PublishedState::default() };
    let (state_sender, state_receiver) = watch::channel(Arc::new(initial_state));
    let (log, events) = (Arc::default(), Mutex::new(events));
    let raft = MemoryQuorum { state_sender: state_sender.clone(), events, log };
    let (controller, handle) = start_controller(&settings, Arc::new(raft), receiver);
    tokio::spawn(controller.run());
    (node_context(settings, handle, state_receiver, remote_leader), state_sender)
}

fn test_settings(edit: impl FnOnce(&mut Settings)) -> Settings {
    let mut settings = Settings {
        identity: NodeIdentity { cluster_id: "a cluster".to_owned(), ..NodeIdentity::default() },
        yakt_http_listeners: vec![HttpListener::plain("127.0.0.1", 0)], // Nothing is written but what a test asks for, however long it takes.
        metadata_max_idle_interval_ms: 0,
        ..Settings::default()
    };
    edit(&mut settings);
    settings
}

fn start_controller(
    settings: &Settings,
    raft_client: Arc<dyn RaftClient>,
    events: mpsc::UnboundedReceiver<QuorumEvent>,
) -> (ControllerLoop, ControllerHandle) {
    let controller = QuorumController::new(
        Arc::new(settings.clone()),
        crate::bootstrap_records(),
        RandomSource::seeded(7),
    );
    ControllerLoop::new(controller, Arc::new(SystemClock::new()), raft_client, events)
}

fn node_context(
    settings: Settings,
    mailbox: ControllerHandle,
    state_receiver: watch::Receiver<Arc<PublishedState>>,
    remote_leader: Arc<dyn RemoteLeader>,
) -> NodeContext {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let fetch_server = FetchServer::new(
        state_receiver.clone(),
        Arc::clone(&clock),
        &settings.identity.cluster_id,
        2_000,
    );
    let settings = Arc::new(settings);
    let leader = LeaderRouter {
        moves: MoveService::new(Arc::clone(&clock), None),
        published: state_receiver.clone(),
        mailbox: Arc::new(mailbox.clone()),
        quorum: Arc::new(NoLeader),
        remote_leader,
        settings: Arc::clone(&settings),
    };
    let metrics = Arc::new(Metrics::default());
    let health = Arc::new(HealthMonitor::new(
        fetch_server.clone(),
        state_receiver.clone(),
        Arc::clone(&settings),
        Arc::clone(&clock),
        Arc::default(),
    ));
    NodeContext {
        broker_connector: BrokerConnector::from_settings(&settings),
        published: state_receiver,
        feed: fetch_server,
        leader,
        mailbox,
        snapshots: Arc::new(NoSnapshots),
        settings,
        clock,
        metrics,
        health,
    }
}

fn test_voter() -> Voter {
    let endpoint =
        Endpoint { name: "CONTROLLER".to_owned(), host: "127.0.0.1".to_owned(), port: 9093 };
    Voter { id: BrokerId(3000), directory_id: Uuid::from_u128(3000), endpoints: vec![endpoint] }
}

fn quorum_view(settings: &Settings, is_leader: bool) -> QuorumView {
    QuorumView {
        node_id: settings.node_id.0,
        epoch: 1,
        leader: Some(BrokerId(if is_leader { settings.node_id.0 } else { 3001 })),
        active: is_leader,
        voters: Arc::new(vec![test_voter()]),
        ..QuorumView::default()
    }
}

/// The quorum.
struct MemoryQuorum {
    state_sender: watch::Sender<Arc<PublishedState>>,
    events: Mutex<mpsc::UnboundedSender<QuorumEvent>>,
    log: Arc<MemoryLog>,
}

/// What was proposed, as a disk would keep it.
#[derive(Debug, Default)]
struct MemoryLog(Mutex<Vec<LoggedBatch>>);

impl MemoryLog {
    fn batches_after(&self, offset: i64) -> Vec<LoggedBatch> {
        let log = self.0.lock().expect("no test panics with it");
        log.iter()
            .filter(|logged_batch| logged_batch.batch.next_offset() > offset)
            .cloned()
            .collect()
    }
}

impl LogHistory for MemoryLog {
    fn read(&self, offset: i64, bytes_max: usize) -> anyhow::Result<Vec<Batch>> {
        Ok(self
            .logged(offset, bytes_max)?
            .into_iter()
            .map(|logged_batch| logged_batch.batch)
            .collect())
    }
    /// One after another, so that a reader needs several requests.
    fn logged(&self, offset: i64, _bytes_max: usize) -> anyhow::Result<Vec<LoggedBatch>> {
        let log = self.0.lock().expect("no test panics with it");
        let next =
            log.get(log.partition_point(|logged| logged.batch.next_offset() <= offset)).cloned();
        next.map(|logged| vec![logged]).ok_or_else(|| anyhow::anyhow!("{offset} is not there"))
    }
    fn back(&self, offset: i64, _bytes: u64) -> i64 {
        let log = self.batches_after(-1);
        let previous_batch =
            log.iter().rev().find(|logged_batch| logged_batch.batch.base_offset() < offset);
        previous_batch.map_or(0, |logged_batch| logged_batch.batch.base_offset())
    }
    fn offset_for_time(&self, time: i64) -> anyhow::Result<Option<i64>> {
        let log = self.batches_after(-1);
        Ok(log
            .iter()
            .find(|logged_batch| logged_batch.batch.time() >= time)
            .map(|logged_batch| logged_batch.batch.base_offset()))
    }
    fn first_offset(&self) -> i64 {
        0
    }
    fn state(&self, after_offset: i64, _last: i64) -> anyhow::Result<Option<Image>> {
        Ok((after_offset < 0).then(Image::default))
    }
    fn oldest_state(&self) -> i64 {
        0
    }
}

impl MemoryQuorum {
    fn send_event(&self, event: QuorumEvent) {
        let _ = self.events.lock().expect("no test panics with it").send(event);
    }
}

impl RaftClient for MemoryQuorum {
    fn propose(&self, proposal: Proposal) {
        let Proposal { batch, sessionless: sessionless_brokers, origins, .. } = proposal.clone();
        let logged_batch =
            LoggedBatch { batch: batch.clone(), sessionless: sessionless_brokers, origins };
        self.log.0.lock().expect("no test panics with it").push(logged_batch);
        self.state_sender.send_modify(|state| {
            let (image, mut tail) = (proposal.after.clone(), state.log.clone());
            tail.push(batch);
            *state = Arc::new(PublishedState { image, log: tail, ..PublishedState::clone(state) });
        });
        let (ticket, outcome) = (proposal.ticket, ProposalOutcome::Applied);
        self.send_event(QuorumEvent::Outcome { ticket, outcome });
    }
    fn barrier(&self, epoch: i32) {
        let image = Some(self.state_sender.borrow().image.clone());
        self.send_event(QuorumEvent::Barrier { epoch, image });
    }
    fn resign(&self, _epoch: i32) {}
    fn add_voter(&self, _voter: Voter) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(async { Err(refusal::internal()) })
    }
    fn remove_voter(&self, _id: BrokerId, _directory_id: Uuid) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(async { Err(refusal::internal()) })
    }
    fn update_voter(&self, _voter: Voter) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(async { Err(refusal::internal()) })
    }
}

/// The leader is unreachable.
pub(super) struct NoLeader;

impl RemoteLeader for NoLeader {
    fn send(&self, _key: i16, _body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        Box::pin(async { Err(refusal::not_controller(None).into()) })
    }
}

impl AsyncApiHandler for NoLeader {
    fn serve(&self, _call: KafkaRequest) -> BoxedFuture<Option<ApiResult>> {
        Box::pin(async { None })
    }
}

struct NoSnapshots;

impl SnapshotMaker for NoSnapshots {
    fn make(&self) -> BoxedFuture<Result<SnapshotId, Refusal>> {
        Box::pin(async { Ok(SnapshotId { end_offset: 5, epoch: 1 }) })
    }
}
