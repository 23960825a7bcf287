//! The health of the cluster, as every node shows it.
//!
//! The leader knows the controllers and the brokers; each node alone knows its own disk and certificates. So every node
//! sends its condition to the leader and gets the list of all problems, both as JSON in a tagged field of
//! DescribeQuorum. Kafka's clients and older releases ignore that field, and the request needs the permission that it
//! needs in Kafka. `yakt status` asks in the same way.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::sync::watch;

use super::kafka_request::KafkaRequest;
use super::large_reads::{LargeReadQueue, SMALL_READ_ITEMS_MAX};
use super::leader_router::LeaderRouter;
use super::move_service::MoveService;
use super::read_context::view;
use crate::feed::PublishedState;
use crate::feed::delayed_fetch::FetchServer;
use crate::ids::{ApiKey, BrokerId, Epoch, METADATA_TOPIC};
use crate::locks::lock;
use crate::metrics::Metrics;
use crate::rules::Caller;
use crate::rules::health::{self, ClusterCondition, ClusterHealth, NodeCondition};
use crate::rules::moves::intent::MoveIntent;
use crate::rules::moves::summary::OperationKind;
use crate::rules::policy::{PolicyCache, TopicPolicy};
use crate::settings::Settings;
use crate::time_and_random::{Clock, Ticks};

/// The tagged field of DescribeQuorum requests and responses. Kafka's own tags are small numbers.
pub const HEALTH_TAG: i32 = 20_100;
/// Version of DescribeQuorum that carries it.
pub const DESCRIBE_QUORUM_VERSION: i16 = 2;
/// Interval at which nodes exchange their conditions.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(5);
/// Longest wait for the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// A condition or a list that is older than this does not count any more.
const AGE_MS_MAX: i64 = 20_000;
/// Most nodes whose conditions are kept: far more than a quorum has.
const NODES_MAX: usize = 100;

/// Judges the health of the cluster, on any node. Clones share their state.
#[derive(Clone)]
pub struct HealthMonitor {
    published_state: watch::Receiver<Arc<PublishedState>>,
    fetch_server: FetchServer,
    settings: Arc<Settings>,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    state: Arc<Mutex<HealthState>>,
    policy_cache: Arc<Mutex<PolicyCache>>,
    /// Set by [`Self::run`].
    move_service: Arc<OnceLock<Arc<MoveService>>>,
    /// For evaluations that look at all partitions. They wait for no other kind of read.
    evaluation_queue: LargeReadQueue,
}

#[derive(Default)]
struct HealthState {
    /// What other nodes have reported, by node id.
    node_conditions: BTreeMap<i32, (Ticks, NodeCondition)>,
    /// The result of the last exchange.
    latest_health: Option<ExchangedHealth>,
    /// The term in which this node leads, and since when.
    leader_since: Option<(Epoch, Ticks)>,
}

/// The health that an exchange resulted in. It does not outlive the leader.
struct ExchangedHealth {
    received_at: Ticks,
    leader: Option<BrokerId>,
    epoch: Epoch,
    health: ClusterHealth,
}

impl HealthMonitor {
    /// A monitor of this node.
    pub fn new(
        fetch_server: FetchServer,
        published_state: watch::Receiver<Arc<PublishedState>>,
        settings: Arc<Settings>,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            published_state,
            fetch_server,
            settings,
            clock,
            metrics,
            state: Arc::default(),
            policy_cache: Arc::default(),
            move_service: Arc::default(),
            evaluation_queue: LargeReadQueue::new("health"),
        }
    }

    /// Exchanges conditions with the leader as long as the node runs.
    pub async fn run(self: Arc<Self>, leader: LeaderRouter) {
        self.move_service.get_or_init(|| Arc::clone(&leader.moves));
        loop {
            let state_before = self.current_state();
            let leader_id = state_before.quorum.leader;
            let epoch = state_before.quorum.epoch;
            let health = self.ask(&leader).await;
            let received_at = self.clock.ticks();
            lock(&self.state).latest_health =
                Some(ExchangedHealth { received_at, leader: leader_id, epoch, health });
            tokio::time::sleep(EXCHANGE_INTERVAL).await;
        }
    }

    /// The health of the cluster as the leader judges it, or as far as this node knows it if no leader answers.
    pub async fn ask(&self, leader: &LeaderRouter) -> ClusterHealth {
        if !leader.is_leader_remote() {
            return self.run_evaluation(Self::evaluate).await;
        }
        let request = health_request(Some(&self.local_condition()));
        let kafka_request = KafkaRequest {
            api: ApiKey::DescribeQuorum,
            version: DESCRIBE_QUORUM_VERSION,
            body: request,
            caller: Arc::new(Caller::internal()),
        };
        let response = async {
            if self.evaluation_item_count() > SMALL_READ_ITEMS_MAX {
                leader.send_to_leader_unordered(&kafka_request).await
            } else {
                leader.ask_remote_leader(&kafka_request).await
            }
        };
        let Ok(Ok(body)) = tokio::time::timeout(LEADER_TIMEOUT, response).await else {
            let mut health = self.run_evaluation(Self::evaluate).await;
            health.add_unreachable_leader();
            return health;
        };
        match decode_health(body) {
            Some(health) => self.with_policy_problems(health),
            // A leader of an older release sends none.
            None => self.run_evaluation(Self::evaluate).await,
        }
    }

    /// Calls a method that evaluates the health, on a separate thread if that takes long.
    pub async fn run_evaluation<T: Send + 'static>(
        &self,
        evaluate: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let monitor = self.clone();
        let result = self
            .evaluation_queue
            .run_if_large(self.evaluation_item_count(), move || evaluate(&monitor));
        result.await.expect("an evaluation does not panic")
    }

    fn evaluation_item_count(&self) -> usize {
        health::max_items_evaluated(&self.published_state.borrow().image)
    }

    /// [`Self::latest`] for async tasks.
    pub async fn latest_health_async(&self) -> ClusterHealth {
        match self.cached_cluster_health() {
            Some(health) => health,
            None => self.run_evaluation(Self::latest).await,
        }
    }

    /// The result of the last exchange. If that is outdated, this node evaluates the health.
    pub fn latest(&self) -> ClusterHealth {
        self.cached_cluster_health().unwrap_or_else(|| self.evaluate())
    }

    fn cached_cluster_health(&self) -> Option<ClusterHealth> {
        let published_state = self.current_state();
        let ticks = self.clock.ticks();
        let state = lock(&self.state);
        let valid_health = state.latest_health.as_ref().filter(|latest_health| {
            (latest_health.leader, latest_health.epoch)
                == (published_state.quorum.leader, published_state.quorum.epoch)
                && ticks.ms_since(latest_health.received_at) <= AGE_MS_MAX
        });
        valid_health.map(|latest_report| latest_report.health.clone())
    }

    /// The response to a request with [`HEALTH_TAG`]: the health as this node judges it. Topics that the caller may not
    /// describe are not named.
    pub fn answer(&self, report: &[u8], caller: &Caller) -> Option<Bytes> {
        // Only controllers can send requests as a node.
        if caller.is_trusted()
            && let Ok(Some(condition)) = serde_json::from_slice::<Option<NodeCondition>>(report)
        {
            let now = self.clock.ticks();
            let mut state = lock(&self.state);
            state
                .node_conditions
                .retain(|_, (received_at, _)| now.ms_since(*received_at) <= AGE_MS_MAX);
            if state.node_conditions.len() < NODES_MAX {
                state.node_conditions.insert(condition.node_id, (now, condition));
            }
        }
        let mut health = self.evaluate();
        health.hide_topics(&view(&self.current_state(), &self.settings, caller, 0));
        serde_json::to_vec(&health).ok().map(Bytes::from)
    }

    /// The health as far as this node knows it.
    fn evaluate(&self) -> ClusterHealth {
        let published_state = self.current_state();
        let ticks = self.clock.ticks();
        let quorum = &published_state.quorum;
        let mut nodes = vec![self.local_condition()];
        let mut state = lock(&self.state);
        let mut leading_ms = 0;
        if quorum.active {
            let reported_conditions = state.node_conditions.values();
            let valid_conditions = reported_conditions
                .filter(|(received_at, _)| ticks.ms_since(*received_at) <= AGE_MS_MAX);
            nodes.extend(valid_conditions.map(|(_, condition)| condition.clone()));
            let term_start = state.leader_since.filter(|(epoch, _)| *epoch == quorum.epoch);
            let (_, leader_since) =
                *state.leader_since.insert(term_start.unwrap_or((quorum.epoch, ticks)));
            leading_ms = ticks.ms_since(leader_since);
        }
        drop(state);
        nodes.sort_by_key(|node| node.node_id);
        nodes.dedup_by_key(|node| node.node_id);
        let mut replicas = quorum.replicas.as_ref().clone();
        replicas.extend(self.fetch_server.observer_rows(quorum.epoch));
        let mut health = health::evaluate(&ClusterCondition {
            view: view(&published_state, &self.settings, &Caller::internal(), 0),
            replicas: &replicas,
            diverged_brokers: &self.fetch_server.observers().diverged_brokers().all(),
            refused_brokers: &self.metrics.refused_brokers(ticks),
            divergence: published_state.divergence.as_deref(),
            nodes: &nodes,
            now: self.clock.now(),
            leading_ms,
        });
        if let Some(moves) = self.move_service.get().filter(|_| quorum.active) {
            health.add_log_dir_paths(&moves.failed_dir_paths(&health.failed_dirs));
            if let Some(report) = moves.current_report(&published_state) {
                health.add_move_problems(
                    &report,
                    &OperationKind::requested_operations(
                        &MoveIntent::of(&published_state.image),
                        &published_state.image,
                    ),
                );
            }
        }
        self.with_policy_problems(health)
    }

    fn with_policy_problems(&self, mut health: ClusterHealth) -> ClusterHealth {
        let published_state = self.current_state();
        let caller = Caller::internal();
        let view = view(&published_state, &self.settings, &caller, 0);
        if let Some(policy) = TopicPolicy::from_cache(&view, &lock(&self.policy_cache)) {
            health.add_policy_problems(&view, &policy);
        }
        health
    }

    fn local_condition(&self) -> NodeCondition {
        let bytes = |bytes: i64| u64::try_from(bytes).ok().filter(|bytes| *bytes > 0);
        NodeCondition {
            node_id: self.settings.node_id.0,
            disk_free_bytes: bytes(self.metrics.disk_free_bytes.get()),
            disk_size_bytes: bytes(self.metrics.disk_size_bytes.get()),
            certificate_ends_ms: self.metrics.certificate_ends_ms.get(),
            old_controller_leads: self.metrics.old_controllers_active.get() > 0,
        }
    }

    fn current_state(&self) -> Arc<PublishedState> {
        let published_state = Arc::clone(&self.published_state.borrow());
        published_state
            .for_users(self.clock.ticks(), self.settings.controller_quorum_fetch_timeout_ms)
    }
}

/// A DescribeQuorum request that asks for the health of the cluster, too.
pub fn describe_quorum(condition: Option<&NodeCondition>) -> DescribeQuorumRequest {
    let topic = TopicData::default()
        .with_topic_name(TopicName(METADATA_TOPIC.into()))
        .with_partitions(vec![PartitionData::default()]);
    let mut request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let report = serde_json::to_vec(&condition).expect("numbers and names are JSON");
    request.unknown_tagged_fields.insert(HEALTH_TAG, report.into());
    request
}

fn health_request(condition: Option<&NodeCondition>) -> Bytes {
    let mut body = BytesMut::new();
    let encode_result = describe_quorum(condition).encode(&mut body, DESCRIBE_QUORUM_VERSION);
    encode_result.expect("the request has only fields of this version");
    body.freeze()
}

/// The health in the body of a DescribeQuorum response, if it has any.
fn decode_health(mut body: Bytes) -> Option<ClusterHealth> {
    health_of(&DescribeQuorumResponse::decode(&mut body, DESCRIBE_QUORUM_VERSION).ok()?)
}

/// The health in a DescribeQuorum response. `None`: the node runs an older release.
pub fn health_of(response: &DescribeQuorumResponse) -> Option<ClusterHealth> {
    serde_json::from_slice(response.unknown_tagged_fields.get(&HEALTH_TAG)?).ok()
}
