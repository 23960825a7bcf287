//! A running listener with fakes behind it, and a client that sends raw frames.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    AddRaftVoterResponse, DescribeQuorumResponse, FetchResponse, FetchSnapshotResponse,
    RemoveRaftVoterResponse, UpdateRaftVoterResponse,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot, watch};
use yakt::internals::controller::forwarded_request_codec::CALL_KEY;
use yakt::internals::controller::large_reads::SMALL_READ_ITEMS_MAX;
use yakt::internals::controller::leader_router::{
    AsyncApiHandler, KafkaRequest, LeaderRouter, RemoteLeader,
};
use yakt::internals::controller::mailbox::Mailbox;
use yakt::internals::controller::move_service::MoveService;
use yakt::internals::controller::quorum_controller::{RequestResult, RequestTimes};
use yakt::internals::controller::{BoxedFuture, ChangeSource};
use yakt::internals::feed::PublishedState;
use yakt::internals::feed::delayed_fetch::FetchServer;
use yakt::internals::security::ConnectionSecurity;
use yakt::internals::system::clock::SystemClock;
use yakt::internals::wire::connection_limits::ConnectionLimits;
use yakt::internals::wire::context::{PeerRequest, PeerRequestHandler, WireContext};
use yakt::internals::wire::dispatch::Dispatcher;
use yakt::internals::wire::memory_budget::{BIG_BYTES_MAX, MemoryBudget};
use yakt::internals::wire::{self, KafkaListeners};
use yakt_core::api::{AnyResponse, AnyWriteRequest, ApiResult};
use yakt_core::base::features::METADATA_VERSION;
use yakt_core::base::ids::{ApiKey, BrokerId, Endpoint, Stamp, Uuid, Voter};
use yakt_core::base::metrics::{CloseReason, Metrics};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::time_and_random::{Clock, RandomSource, Ticks};
use yakt_core::records::{FeatureLevelRecord, PartitionRecord, Record, TopicRecord};
use yakt_core::rules::{
    BrokerFetch, Caller, DecisionContext, DisconnectedBroker, LeaderSoftState, ReadContext,
};
use yakt_core::settings::Settings;

/// How long a test waits for what must come.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// A peer API of the fake.
pub(super) const PEER_KEY: i16 = 20_007;

/// The listener and everything behind it.
pub(super) struct Server {
    pub(super) listeners: KafkaListeners,
    pub(super) address: SocketAddr,
    /// Permits for responses that are built in a separate task.
    pub(super) large_read_permits: Arc<Semaphore>,
    pub(super) state_sender: watch::Sender<Arc<PublishedState>>,
    pub(super) fakes: Arc<Fakes>,
    pub(super) metrics: Arc<Metrics>,
}

/// How a server differs from the ordinary one of the tests.
#[derive(Default)]
struct ServerOptions {
    has_real_fetch_server: bool,
    big_request_bytes_max: Option<usize>,
    /// The runtimes for logins and for clients.
    runtimes: Option<[Handle; 2]>,
}

impl Server {
    /// A node that leads a quorum of one, with an empty image.
    pub(super) async fn start_leader() -> Self {
        Self::with_state(Settings::default(), state_with_leader(3000)).await
    }

    /// The same, and its Fetch is the real one.
    pub(super) async fn start_with_fetch_server() -> Self {
        let mut published_state = state_with_leader(3000);
        let endpoint = Endpoint { name: "CONTROLLER".to_owned(), host: "a".to_owned(), port: 9093 };
        let (id, directory_id) = (BrokerId(3000), Uuid::from_u128(3000));
        published_state.quorum.voters =
            vec![Voter { id, directory_id, endpoints: vec![endpoint] }].into();
        let options = ServerOptions { has_real_fetch_server: true, ..ServerOptions::default() };
        Self::start(Settings::default(), published_state, options).await
    }

    /// The same, and big requests together may take so many bytes.
    pub(super) async fn with_memory_budget(bytes: usize) -> Self {
        let options =
            ServerOptions { big_request_bytes_max: Some(bytes), ..ServerOptions::default() };
        Self::start(Settings::default(), state_with_leader(3000), options).await
    }

    pub(super) async fn with_state(settings: Settings, published_state: PublishedState) -> Self {
        Self::start(settings, published_state, ServerOptions::default()).await
    }

    /// A server whose logins and clients run on these runtimes.
    pub(super) async fn on_runtimes(
        published_state: PublishedState,
        runtimes: [Handle; 2],
    ) -> Self {
        let options = ServerOptions { runtimes: Some(runtimes), ..ServerOptions::default() };
        Self::start(Settings::default(), published_state, options).await
    }

    async fn start(
        settings: Settings,
        published_state: PublishedState,
        options: ServerOptions,
    ) -> Self {
        let max_connections = settings.max_connections as usize;
        let security = ConnectionSecurity::load(&settings).unwrap();
        let settings = Arc::new(settings);
        let (sender, state_receiver) = watch::channel(Arc::new(published_state));
        let metrics = Arc::new(Metrics::default());
        let fakes = Arc::new(Fakes {
            state_receiver: state_receiver.clone(),
            settings: Arc::clone(&settings),
            should_hold_writes: Mutex::default(),
            held_writes: Mutex::default(),
            is_fetch_ready: watch::Sender::default(),
            forwarded_requests: Mutex::default(),
            unordered_forward_count: Mutex::default(),
            forward_response: Mutex::default(),
            forward_refusal: Mutex::default(),
            peer_frames: Mutex::default(),
            disconnected_brokers: Mutex::default(),
            fetches: Mutex::default(),
        });
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let fetch_server = FetchServer::new(state_receiver.clone(), Arc::clone(&clock), "", 2_000);
        let leader = LeaderRouter {
            moves: MoveService::new(Arc::clone(&clock), None),
            published: state_receiver.clone(),
            mailbox: fakes.clone(),
            quorum: fakes.clone(),
            remote_leader: fakes.clone(),
            settings: Arc::clone(&settings),
        };
        let context = WireContext {
            observations: Arc::default(),
            published: state_receiver,
            leader,
            feed: if options.has_real_fetch_server {
                Arc::new(fetch_server)
            } else {
                fakes.clone()
            },
            peers: fakes.clone(),
            settings,
            clock,
            metrics: Arc::clone(&metrics),
        };
        let endpoint =
            Endpoint { name: "CONTROLLER".to_owned(), host: "127.0.0.1".to_owned(), port: 0 };
        let dispatcher = Dispatcher {
            budget: MemoryBudget::of(options.big_request_bytes_max.unwrap_or(BIG_BYTES_MAX)),
            ..Dispatcher::new(context, security, None)
        };
        let large_read_permits = Arc::clone(&dispatcher.reads.aside);
        let limits = ConnectionLimits::allowed(max_connections);
        let bound_listeners = wire::bind(&[endpoint]).await.unwrap();
        let wire = if let Some([logins, clients]) = &options.runtimes {
            KafkaListeners::start_on(logins, clients, bound_listeners, limits, dispatcher).unwrap()
        } else {
            KafkaListeners::start(bound_listeners, limits, dispatcher).unwrap()
        };
        let address = wire.addresses()[0];
        Self { listeners: wire, address, large_read_permits, state_sender: sender, fakes, metrics }
    }

    pub(super) async fn connect(&self) -> Client {
        Client { stream: TcpStream::connect(self.address).await.unwrap() }
    }

    /// Waits until so many connections were closed for this reason.
    pub(super) async fn wait_for_closed_connections(&self, reason: CloseReason, count: u64) {
        let wait_for_count = async {
            while self.metrics.connections_closed(reason) < count {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        let wait_result = tokio::time::timeout(TIMEOUT, wait_for_count).await;
        let counts =
            CloseReason::ALL.map(|reason| (reason, self.metrics.connections_closed(reason)));
        wait_result.unwrap_or_else(|_| panic!("waited for {count} × {reason:?}, have {counts:?}"));
    }
}

/// What this node publishes when `leader` leads; this node is always 3000.
pub(super) fn state_with_leader(leader: i32) -> PublishedState {
    let mut published_state = PublishedState::default();
    published_state.quorum.node_id = 3000;
    published_state.quorum.epoch = 1;
    published_state.quorum.leader = Some(BrokerId(leader));
    published_state.quorum.active = leader == 3000;
    // Clients that look around would wait for it.
    let feature_level = FeatureLevelRecord { name: METADATA_VERSION.to_owned(), feature_level: 30 };
    published_state.image.apply(&feature_level.into(), Stamp { offset: 0, time: 0 }).unwrap();
    // Its quorum will not be missed for as long as a test runs.
    published_state.contact.note_acknowledgement(Ticks(i64::MAX / 2));
    published_state
}

/// The same for a leader, with a topic "large" whose partitions are too many to be named at once.
pub(super) fn state_with_large_topic() -> PublishedState {
    state_with_partitions(SMALL_READ_ITEMS_MAX + 1)
}

/// The same, but the topic has so many partitions.
pub(super) fn state_with_partitions(count: usize) -> PublishedState {
    let mut published_state = state_with_leader(3000);
    let topic_id = Uuid::from_u128(7);
    let name = "large".to_owned();
    let partitions = (0..count as i32).map(|partition_id| PartitionRecord {
        partition_id,
        topic_id,
        replicas: vec![BrokerId(1)],
        isr: vec![BrokerId(1)],
        leader: BrokerId(1),
        directories: vec![Uuid::from_u128(0)],
        ..PartitionRecord::default()
    });
    let topic = Record::from(TopicRecord { name, topic_id });
    for record in std::iter::once(topic).chain(partitions.map(Record::from)) {
        let stamp = Stamp { offset: 0, time: 0 };
        published_state.image.apply(&record, stamp).unwrap();
    }
    published_state
}

/// A write that waits for the test.
pub(super) struct HeldWrite {
    pub(super) request: Box<dyn AnyWriteRequest>,
    pub(super) caller: Arc<Caller>,
    pub(super) api: ApiKey,
    version: i16,
    result_sender: oneshot::Sender<RequestResult>,
}

impl HeldWrite {
    /// Answers it with what its own decision says, as if that were committed.
    pub(super) fn decide(self, fakes: &Fakes) {
        let Self { request, caller, version, result_sender: reply, .. } = self;
        let _ = reply.send(fakes.decide_write(request.as_ref(), &caller, version));
    }
}

/// Everything behind the listener.
pub(super) struct Fakes {
    state_receiver: watch::Receiver<Arc<PublishedState>>,
    settings: Arc<Settings>,
    /// Writes wait here while `should_hold_writes` says so.
    pub(super) should_hold_writes: Mutex<bool>,
    pub(super) held_writes: Mutex<VecDeque<HeldWrite>>,
    /// Fetches wait until this is true.
    pub(super) is_fetch_ready: watch::Sender<bool>,
    /// What was forwarded, in order.
    pub(super) forwarded_requests: Mutex<Vec<Bytes>>,
    /// How much of it went on a connection of its own.
    pub(super) unordered_forward_count: Mutex<usize>,
    /// How forwarding ends: the answer's bytes, or an error.
    pub(super) forward_response: Mutex<Option<Bytes>>,
    /// That error, where nothing was sent.
    pub(super) forward_refusal: Mutex<Option<Refusal>>,
    /// Peers' frames, in the order they came.
    pub(super) peer_frames: Mutex<Vec<Bytes>>,
    /// Brokers that have closed their connections.
    pub(super) disconnected_brokers: Mutex<Vec<DisconnectedBroker>>,
    /// Fetches that were reported after a crash.
    pub(super) fetches: Mutex<Vec<BrokerFetch>>,
}

impl Fakes {
    fn decide_write(
        &self,
        request: &dyn AnyWriteRequest,
        caller: &Caller,
        version: i16,
    ) -> RequestResult {
        let published_state = Arc::clone(&self.state_receiver.borrow());
        let clock = SystemClock::new();
        let view = ReadContext {
            image: &published_state.image,
            quorum: &published_state.quorum,
            caller,
            settings: &self.settings,
            broker_files: &published_state.broker_files,
            version,
            past_offset: None,
            random: || RandomSource::seeded(1),
        };
        let (soft_state, random) = (LeaderSoftState::default(), RandomSource::seeded(1));
        let ctx = DecisionContext {
            view,
            soft_state: &soft_state,
            now: clock.now(),
            ticks: clock.ticks(),
            random: &random,
        };
        let result = match request.decide(&ctx) {
            Ok(decision) => Ok(decision.response),
            Err(refusal) => {
                let response = request.refuse(&refusal);
                Err((refusal, response))
            }
        };
        RequestResult { result, offset: 7, times: RequestTimes::default() }
    }

    /// Waits until so many writes are held.
    pub(super) async fn wait_for_held_writes(&self, count: usize) -> Vec<HeldWrite> {
        let wait_for_arrival = async {
            while self.held_writes.lock().unwrap().len() < count {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, wait_for_arrival).await.expect("the writes arrive");
        self.held_writes.lock().unwrap().drain(..).collect()
    }
}

impl Mailbox for Fakes {
    fn submit(
        &self,
        request: Box<dyn AnyWriteRequest>,
        caller: Arc<Caller>,
        source: ChangeSource,
        version: i16,
    ) -> oneshot::Receiver<RequestResult> {
        let ChangeSource::Kafka(api) = source else { panic!("it came as a frame") };
        let (result_sender, receiver) = oneshot::channel();
        let held_write = HeldWrite { request, caller, api, version, result_sender };
        if *self.should_hold_writes.lock().unwrap() {
            self.held_writes.lock().unwrap().push_back(held_write);
        } else {
            held_write.decide(self);
        }
        receiver
    }

    fn disconnect(&self, broker: DisconnectedBroker) {
        self.disconnected_brokers.lock().unwrap().push(broker);
    }

    fn report_fetch(&self, fetch: BrokerFetch) {
        self.fetches.lock().unwrap().push(fetch);
    }
}

impl AsyncApiHandler for Fakes {
    fn serve(&self, kafka_request: KafkaRequest) -> BoxedFuture<Option<ApiResult>> {
        let mut fetch_ready = self.is_fetch_ready.subscribe();
        let is_leader = self.state_receiver.borrow().quorum.active;
        Box::pin(async move {
            let response: Box<dyn AnyResponse> = match kafka_request.api {
                ApiKey::Fetch => {
                    let _ = fetch_ready.wait_for(|is_ready| *is_ready).await;
                    Box::new(FetchResponse::default())
                }
                ApiKey::FetchSnapshot => Box::new(FetchSnapshotResponse::default()),
                ApiKey::DescribeQuorum if !is_leader => {
                    let response: Box<dyn AnyResponse> =
                        Box::new(DescribeQuorumResponse::default());
                    return Some(Err((refusal::not_controller(None), response)));
                }
                ApiKey::DescribeQuorum => Box::new(DescribeQuorumResponse::default()),
                ApiKey::AddRaftVoter => Box::new(AddRaftVoterResponse::default()),
                ApiKey::RemoveRaftVoter => Box::new(RemoveRaftVoterResponse::default()),
                ApiKey::UpdateRaftVoter => Box::new(UpdateRaftVoterResponse::default()),
                _ => return None,
            };
            Some(Ok(response))
        })
    }
}

impl RemoteLeader for Fakes {
    fn send(&self, key: i16, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        assert_eq!(key, CALL_KEY);
        self.forwarded_requests.lock().unwrap().push(body);
        let response = self.forward_response.lock().unwrap().clone();
        let refusal = self.forward_refusal.lock().unwrap().clone();
        let error = refusal.map_or_else(|| anyhow::anyhow!("the leader is gone"), Into::into);
        Box::pin(async move { response.ok_or(error) })
    }

    fn send_unordered(&self, key: i16, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        *self.unordered_forward_count.lock().unwrap() += 1;
        self.send(key, body)
    }
}

impl PeerRequestHandler for Fakes {
    fn answer(&self, peer_request: PeerRequest) -> BoxedFuture<Option<Bytes>> {
        let calls = {
            let mut calls = self.peer_frames.lock().unwrap();
            calls.push(peer_request.body.clone());
            calls.len()
        };
        Box::pin(async move {
            // Later frames are ready first; answers leave in order all the same.
            tokio::time::sleep(Duration::from_millis(40 / calls as u64)).await;
            (peer_request.key == PEER_KEY).then_some(peer_request.body)
        })
    }
}

/// A client that speaks in frames.
pub(super) struct Client {
    pub(super) stream: TcpStream,
}

impl Client {
    /// Sends bytes as they are.
    pub(super) async fn send_bytes(&mut self, bytes: &[u8]) {
        // The server may have closed already; what it says to that is what the test looks at.
        let _ = self.stream.write_all(bytes).await;
    }

    pub(super) async fn send_request(
        &mut self,
        key: i16,
        version: i16,
        correlation: i32,
        body: &[u8],
    ) {
        self.send_bytes(&request_frame(key, version, correlation, body)).await;
    }

    /// The next frame without its length; `None` if the server closes instead.
    pub(super) async fn receive_frame(&mut self) -> Option<Bytes> {
        let read_frame = async {
            let length = self.stream.read_i32().await.ok()?;
            let mut frame = vec![0; length as usize];
            self.stream.read_exact(&mut frame).await.ok()?;
            Some(Bytes::from(frame))
        };
        tokio::time::timeout(TIMEOUT, read_frame).await.expect("an answer or the end in time")
    }

    /// The correlation id of the next answer.
    pub(super) async fn receive_correlation_id(&mut self) -> Option<i32> {
        let frame = self.receive_frame().await?;
        Some(i32::from_be_bytes(frame[..4].try_into().unwrap()))
    }

    /// Sends a request and waits for its answer's body.
    pub(super) async fn send_and_receive(
        &mut self,
        key: ApiKey,
        version: i16,
        body: &[u8],
    ) -> Option<Bytes> {
        self.send_request(key as i16, version, 77, body).await;
        let mut frame = self.receive_frame().await?;
        assert_eq!(frame.split_to(4), 77_i32.to_be_bytes().as_slice());
        if key.response_header_version(version) == 1 {
            assert_eq!(frame.split_to(1), [0].as_slice());
        }
        Some(frame)
    }

    /// Whether the connection still answers: ApiVersions 0 is always answered.
    pub(super) async fn is_responsive(&mut self) -> bool {
        self.send_and_receive(ApiKey::ApiVersions, 0, &[]).await.is_some()
    }
}

/// A request frame with its length and the header that its key and version demand.
pub(super) fn request_frame(key: i16, version: i16, correlation: i32, body: &[u8]) -> Vec<u8> {
    let api = ApiKey::try_from(key);
    let flexible = api.is_ok_and(|api| api.request_header_version(version) == 2);
    let mut content = BytesMut::new();
    content.put_i16(key);
    content.put_i16(version);
    content.put_i32(correlation);
    content.put_i16(4);
    content.put_slice(b"test");
    if flexible {
        content.put_u8(0);
    }
    content.put_slice(body);
    [&(content.len() as i32).to_be_bytes(), &content[..]].concat()
}
