//! The health of the cluster, as every node shows it.
//!
//! The leader knows the controllers and the brokers; each node alone knows its own disk and certificates. So every node
//! sends its condition to the leader and gets the list of all problems, both as JSON in a tagged field of
//! DescribeQuorum. Kafka's clients ignore that field, and the request needs the permission that it
//! needs in Kafka. `yakt status` asks in the same way.

mod event_reader;
mod leader_searches;
mod local_evaluation;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use self::event_reader::{read_events, read_registrant};
use self::leader_searches::LeaderSearches;
use super::event_loop::SharedElectionState;
use super::kafka_request::KafkaRequest;
use super::large_reads::{LargeReadQueue, SMALL_READ_ITEMS_MAX};
use super::leader_router::LeaderRouter;
use super::move_service::MoveService;
use super::read_context::view;
use crate::feed::PublishedState;
use crate::feed::delayed_fetch::FetchServer;
use crate::system::build_info::RELEASE_AND_COMMIT;
use yakt_core::api::describe_quorum_request;
use yakt_core::base::ids::{ApiKey, BrokerId, Epoch, Offset};
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::{Clock, Ticks};
use yakt_core::health::{
    self, EVIDENCE_WAIT_MS_MAX, FIRST_RESPONSE_WAIT_MS_MAX, HealthAssessment, NodeHistory,
    NodeReport, NoteKind, PartitionProblems, ProblemKind, REPORT_AGE_MS_MAX, RecentEvents,
};
use yakt_core::observations::NodeObservations;
use yakt_core::rules::Caller;
use yakt_core::rules::brokers::client_endpoints::voter_address;
use yakt_core::rules::elections::offline_partitions::pending_election::WaitKind;
use yakt_core::rules::policy::PolicyCache;
use yakt_core::settings::Settings;

/// The tagged field of DescribeQuorum requests and responses. Kafka's own tags are small numbers.
pub const HEALTH_TAG: i32 = 20_100;
/// That field in the question of a client.
const NO_REPORT: &[u8] = b"null";
/// Version of DescribeQuorum that carries it.
pub(crate) const DESCRIBE_QUORUM_VERSION: i16 = 2;
/// Interval at which nodes exchange their conditions.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(5);
/// How often a node looks for a reason to report before its time: a new finding, a new leader, or a broker that looks for the leader.
const CHANGE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often a question looks for evidence that is due.
const CONFIRMATION_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Longest wait for the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(4);
/// Most nodes whose conditions are kept: far more than a quorum has.
const NODES_MAX: usize = 100;

/// The release and commit of each controller that has reported lately, by node id.
pub(crate) type ControllerVersions = BTreeMap<i32, String>;

/// The history of each controller that has reported lately, by node id.
pub(crate) type ControllerHistories = BTreeMap<i32, NodeHistory>;

/// What a response has under [`HEALTH_TAG`].
#[derive(Serialize, Deserialize)]
pub(crate) struct HealthAnswer {
    #[serde(flatten)]
    pub(crate) assessment: HealthAssessment,
    #[serde(default)]
    pub(crate) versions: ControllerVersions,
    /// Without a leader, no response of Kafka's names the voters.
    #[serde(default)]
    pub(crate) voters: VoterAddresses,
    /// Only for other controllers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    histories: ControllerHistories,
}

/// The host and port of each voter, by node id; `None`: the address is not known.
pub(crate) type VoterAddresses = BTreeMap<i32, Option<(String, u16)>>;

impl HealthAnswer {
    /// `None`: the response has none, or it cannot be read.
    pub(crate) fn from_response(response: &DescribeQuorumResponse) -> Option<Self> {
        serde_json::from_slice(response.unknown_tagged_fields.get(&HEALTH_TAG)?).ok()
    }
}

/// Judges the health of the cluster, on any node. Clones share their state.
#[derive(Clone)]
pub struct HealthMonitor {
    published_state: watch::Receiver<Arc<PublishedState>>,
    fetch_server: FetchServer,
    settings: Arc<Settings>,
    clock: Arc<dyn Clock>,
    observations: Arc<NodeObservations>,
    state: Arc<Mutex<HealthState>>,
    policy_cache: Arc<Mutex<PolicyCache>>,
    election_state: SharedElectionState,
    /// Set by [`Self::run`].
    move_service: Arc<OnceLock<Arc<MoveService>>>,
    /// For evaluations that look at all partitions. They wait for no other kind of read.
    evaluation_queue: LargeReadQueue,
}

#[derive(Default)]
struct HealthState {
    /// What other nodes have reported, by node id.
    node_conditions: BTreeMap<i32, (Ticks, NodeReport)>,
    /// The voters that respond to this leader although it has no report of them, and since when.
    unreported_since: BTreeMap<BrokerId, Ticks>,
    leader_searches: LeaderSearches,
    /// What the last answer of a leader has said of the controllers, and when it came.
    from_leader: Option<(Ticks, ControllerVersions, ControllerHistories)>,
    /// The result of the last exchange.
    latest_health: Option<ExchangedHealth>,
    /// The term in which this node leads, and since when.
    leader_since: Option<(Epoch, Ticks)>,
    /// What the log has shown lately.
    events: Arc<RecentEvents>,
    /// The last long scan of the partitions, if it found problems, and when it ended.
    partition_scan: Option<(Ticks, Arc<PartitionProblems>)>,
    /// The waits of offline partitions at the last evaluation, which the log has.
    logged_waits: Vec<(WaitKind, BTreeSet<BrokerId>)>,
}

impl HealthState {
    /// For how long this node has known that it leads in this term.
    fn leading_ms(&mut self, epoch: Epoch, now: Ticks) -> i64 {
        self.leader_since.take_if(|(known_epoch, _)| *known_epoch != epoch);
        now.ms_since(self.leader_since.get_or_insert((epoch, now)).1)
    }

    /// Notes the voters that respond without a report, and returns for how long each has done so.
    fn note_unreported(&mut self, voters: Vec<BrokerId>, now: Ticks) -> BTreeMap<BrokerId, i64> {
        let since = |id| (id, self.unreported_since.get(&id).copied().unwrap_or(now));
        self.unreported_since = voters.into_iter().map(since).collect();
        self.unreported_since.iter().map(|(id, since)| (*id, now.ms_since(*since))).collect()
    }
}

/// The health that an exchange resulted in. It does not outlive the leader.
struct ExchangedHealth {
    received_at: Ticks,
    leader: Option<BrokerId>,
    epoch: Epoch,
    health: HealthAssessment,
    controllers_without_vote: usize,
}

impl HealthMonitor {
    /// A monitor of this node.
    pub fn new(
        fetch_server: FetchServer,
        published_state: watch::Receiver<Arc<PublishedState>>,
        settings: Arc<Settings>,
        clock: Arc<dyn Clock>,
        observations: Arc<NodeObservations>,
    ) -> Self {
        Self {
            published_state,
            fetch_server,
            settings,
            clock,
            observations,
            state: Arc::default(),
            policy_cache: Arc::default(),
            election_state: Arc::default(),
            move_service: Arc::default(),
            evaluation_queue: LargeReadQueue::new("health"),
        }
    }

    /// Lets it hold the elections of offline partitions as the controller of this node does.
    pub(crate) fn with_election_state(self, election_state: SharedElectionState) -> Self {
        Self { election_state, ..self }
    }

    /// Exchanges conditions with the leader as long as the node runs.
    pub async fn run(self: Arc<Self>, leader: LeaderRouter) {
        self.move_service.get_or_init(|| Arc::clone(&leader.moves));
        tokio::join!(self.exchange_conditions(&leader), self.follow_log());
    }

    /// Keeps the recent events and the logins of the brokers up to date.
    async fn follow_log(&self) {
        // After a large failure a read takes seconds, for which no evaluation should wait.
        let read_queue = LargeReadQueue::new("health-events");
        let mut before = Arc::clone(&self.published_state.borrow());
        self.read_broker_logins(&read_queue, &before, 0).await;
        loop {
            tokio::time::sleep(CHANGE_CHECK_INTERVAL).await;
            self.note_omitted_authorizer();
            let after = Arc::clone(&self.published_state.borrow());
            let before = std::mem::replace(&mut before, Arc::clone(&after));
            if before.log.end() == after.log.end() {
                continue;
            }
            self.read_broker_logins(&read_queue, &after, before.image.end_offset()).await;
            let mut events = Arc::clone(&lock(&self.state).events);
            let read = read_queue.run(move || {
                read_events(Arc::make_mut(&mut events), &before, &after);
                events
            });
            if let Ok(events) = read.await {
                lock(&self.state).events = events;
            }
        }
    }

    /// Notes who has sent the registrations from this offset on. So followers and restarted nodes know the users of the brokers.
    async fn read_broker_logins(
        &self,
        queue: &LargeReadQueue,
        state: &Arc<PublishedState>,
        start: Offset,
    ) {
        let logins = &self.observations.broker_logins;
        logins.remove_unregistered(|id| state.image.broker(id).is_some());
        if !self.settings.authorizer_is_set && !self.settings.authenticates() {
            // All brokers are anonymous, and none can be locked out.
            return;
        }
        let brokers = state.image.brokers().filter(|it| it.registered_at >= start);
        let offsets: Vec<_> = brokers.map(|it| (it.id, it.registered_at)).collect();
        for (broker, offset) in offsets {
            let state = Arc::clone(state);
            if let Ok(Some(client)) = queue.run(move || read_registrant(&state.log, offset)).await {
                logins.note_accepted(broker, client);
            }
        }
    }

    async fn exchange_conditions(&self, leader: &LeaderRouter) {
        loop {
            let state_before = self.current_state();
            let leader_id = state_before.quorum.leader;
            let epoch = state_before.quorum.epoch;
            drop(state_before);
            let finding_kinds = self.observations.findings.kinds();
            let health = self.ask_once(leader).await;
            let note =
                health.notes.iter().find(|note| note.kind == NoteKind::ControllerWithoutVote);
            let controllers_without_vote = note.map_or(0, |note| note.count);
            let is_provisional = health.is_provisional
                || health.problem(ProblemKind::UnconfirmedControllers).is_some()
                || health.problem(ProblemKind::UnconfirmedBrokers).is_some();
            let received_at = self.clock.ticks();
            lock(&self.state).latest_health = Some(ExchangedHealth {
                received_at,
                leader: leader_id,
                epoch,
                health,
                controllers_without_vote,
            });
            let change = async {
                loop {
                    tokio::time::sleep(CHANGE_CHECK_INTERVAL).await;
                    let has_new_fetches = leader.is_leader_remote()
                        && !self.fetch_server.searching_brokers().is_empty();
                    let quorum = &self.current_state().quorum;
                    if has_new_fetches
                        || is_provisional
                        || (quorum.leader, quorum.epoch) != (leader_id, epoch)
                        || self.observations.findings.kinds() != finding_kinds
                    {
                        // The leader should learn of this before the interval ends.
                        return;
                    }
                }
            };
            tokio::time::timeout(EXCHANGE_INTERVAL, change).await.ok();
        }
    }

    /// The health of the cluster as the leader judges it, or as far as this node knows it if no leader answers.
    pub(crate) async fn assess(&self, leader: &LeaderRouter) -> HealthAssessment {
        let started_at = Instant::now();
        loop {
            let assessment = self.ask_once(leader).await;
            if !wait_for_evidence(Some(&assessment), started_at).await {
                return assessment;
            }
        }
    }

    /// Reports to the leader at once, so that the next status agrees with a response of this node.
    pub(crate) async fn report_now(&self, leader: &LeaderRouter) {
        if leader.is_leader_remote() {
            self.ask_once(leader).await;
        }
    }

    /// The number of running controllers that are not voters, as of the last exchange.
    pub(crate) fn controllers_without_vote(&self) -> usize {
        lock(&self.state).latest_health.as_ref().map_or(0, |latest| latest.controllers_without_vote)
    }

    /// What this node has observed.
    pub fn observations(&self) -> &Arc<NodeObservations> {
        &self.observations
    }

    /// Gives the voters a moment to respond to a new leader before a client gets the health. A node that reports does not
    /// wait, because its forwarded requests share the connection.
    pub(crate) async fn wait_before_answer(&self, report: &[u8]) {
        while report == NO_REPORT && self.awaits_voters() {
            tokio::time::sleep(CONFIRMATION_CHECK_INTERVAL).await;
        }
    }

    fn awaits_voters(&self) -> bool {
        let quorum = self.published_state.borrow().quorum.clone();
        let responding_voters =
            quorum.replicas.iter().filter(|row| quorum.has_vote(row) && row.last_fetch_ms >= 0);
        quorum.active
            && quorum.voters.len() > responding_voters.count().max(1)
            && lock(&self.state).leading_ms(quorum.epoch, self.clock.ticks())
                < FIRST_RESPONSE_WAIT_MS_MAX
    }

    async fn ask_once(&self, leader: &LeaderRouter) -> HealthAssessment {
        let searching_brokers = std::mem::take(&mut *self.fetch_server.searching_brokers());
        if !leader.is_leader_remote() {
            return self.run_evaluation(|this| this.evaluate(false)).await;
        }
        let kafka_request = health_request(&NodeReport {
            has_answered_fetch: !searching_brokers.is_empty(),
            searching_brokers: searching_brokers.iter().map(|id| id.0).collect(),
            ..self.local_report()
        });
        let response = async {
            if self.evaluation_item_count() > SMALL_READ_ITEMS_MAX {
                leader.send_to_leader_unordered(&kafka_request).await
            } else {
                leader.ask_remote_leader(&kafka_request).await
            }
        };
        let body = tokio::time::timeout(LEADER_TIMEOUT, response).await.ok().and_then(Result::ok);
        let Some(HealthAnswer { assessment, versions, histories, .. }) =
            body.and_then(decode_health)
        else {
            return self.run_evaluation(|this| this.evaluate(true)).await;
        };
        lock(&self.state).from_leader = Some((self.clock.ticks(), versions, histories));
        assessment
    }

    /// The brokers that have lately asked other nodes for the leader.
    pub(crate) fn leader_searches(&self) -> LeaderSearches {
        let searches = &mut lock(&self.state).leader_searches;
        searches.remove_old(self.clock.ticks());
        searches.clone()
    }

    /// The partitions of the problem `unclean_elections`, as far as this node has seen the elections.
    pub(crate) fn uncleanly_elected_partitions(&self) -> health::PartitionIds {
        lock(&self.state).events.uncleanly_elected_partitions(self.clock.now())
    }

    /// Calls a method that evaluates the health, on a separate thread if that takes long.
    pub(crate) async fn run_evaluation<T: Send + 'static>(
        &self,
        evaluate: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let monitor = self.clone();
        let result = self
            .evaluation_queue
            .run_if_large(self.evaluation_item_count(), move || evaluate(&monitor));
        result.await.expect("an evaluation catches its panics")
    }

    fn evaluation_item_count(&self) -> usize {
        health::max_items_evaluated(&self.published_state.borrow().image)
    }

    /// [`Self::latest`] for async tasks.
    pub(crate) async fn latest_health_async(&self) -> HealthAssessment {
        match self.cached_cluster_health() {
            Some(health) => health,
            None => self.run_evaluation(Self::latest).await,
        }
    }

    /// The result of the last exchange. If that is outdated, this node evaluates the health.
    pub fn latest(&self) -> HealthAssessment {
        self.cached_cluster_health().unwrap_or_else(|| self.evaluate(false))
    }

    fn cached_cluster_health(&self) -> Option<HealthAssessment> {
        let published_state = self.current_state();
        let ticks = self.clock.ticks();
        let state = lock(&self.state);
        let valid_health = state.latest_health.as_ref().filter(|latest_health| {
            (latest_health.leader, latest_health.epoch)
                == (published_state.quorum.leader, published_state.quorum.epoch)
                && ticks.ms_since(latest_health.received_at) <= REPORT_AGE_MS_MAX
                && (latest_health.health.is_complete || !published_state.quorum.active)
        });
        valid_health.map(|latest_report| latest_report.health.clone())
    }

    /// The response to a request with [`HEALTH_TAG`]: the health as this node judges it. Topics and settings that the caller
    /// may not describe are not named.
    pub fn answer(&self, report: &[u8], caller: &Caller) -> Option<Bytes> {
        // Only controllers can send requests as a node.
        if caller.is_trusted()
            && let Ok(Some(report)) = serde_json::from_slice::<Option<NodeReport>>(report)
        {
            let now = self.clock.ticks();
            let mut state = lock(&self.state);
            state
                .node_conditions
                .retain(|_, (received_at, _)| now.ms_since(*received_at) <= REPORT_AGE_MS_MAX);
            state.leader_searches.remove_old(now);
            if state.node_conditions.len() < NODES_MAX {
                let node_id = report.node_id;
                state.leader_searches.note_report(&report, now);
                state.node_conditions.insert(node_id, (now, report));
            }
        }
        let mut assessment = self.evaluate(false);
        let state = self.current_state();
        let view = view(&state, &self.settings, caller, 0);
        assessment.hide_from(&view);
        let ids = state.quorum.voters.iter().map(|voter| voter.id);
        let voters = ids.map(|id| (id.0, voter_address(&view, id))).collect();
        let histories =
            if caller.is_trusted() { self.reported_histories() } else { BTreeMap::new() };
        let versions = self.controller_versions();
        let answer = HealthAnswer { assessment, versions, voters, histories };
        serde_json::to_vec(&answer).ok().map(Bytes::from)
    }

    /// The histories that the leader knows. A follower without a recent answer asks for them.
    pub(crate) async fn controller_histories(&self, leader: &LeaderRouter) -> ControllerHistories {
        if !leader.is_leader_remote() {
            return self.reported_histories();
        }
        let recent_histories = || {
            let histories = lock(&self.state).from_leader.clone();
            histories.filter(|(time, ..)| self.clock.ticks().ms_since(*time) <= REPORT_AGE_MS_MAX)
        };
        if recent_histories().is_none() {
            self.ask_once(leader).await;
        }
        recent_histories().map(|(.., histories)| histories).unwrap_or_default()
    }

    /// The history of this node, and those that the others have reported to it lately.
    fn reported_histories(&self) -> ControllerHistories {
        let (now, own_history) = (self.clock.ticks(), self.local_history());
        let state = lock(&self.state);
        let reports = state.node_conditions.values();
        let reports = reports.filter(|(time, _)| now.ms_since(*time) <= REPORT_AGE_MS_MAX);
        let histories = reports.filter_map(|(_, it)| Some((it.node_id, it.history.clone()?)));
        histories.chain(own_history.map(|it| (self.settings.node_id.0, it))).collect()
    }

    fn local_history(&self) -> Option<NodeHistory> {
        let state = Arc::clone(&self.published_state.borrow());
        // An empty log begins at offset 0, and has nothing.
        let history = state.log.history().filter(|_| state.log.end() > 0)?;
        let listeners = self.settings.yakt_http_listeners.iter().map(ToString::to_string);
        let http_listeners = Vec::from_iter(listeners).join(",");
        Some(NodeHistory { first_offset: history.first_offset(), http_listeners })
    }

    /// The version of this node, and those that it has heard of lately from the others or from its leader.
    pub(crate) fn controller_versions(&self) -> ControllerVersions {
        let now = self.clock.ticks();
        let state = lock(&self.state);
        let is_recent = |time: &Ticks| now.ms_since(*time) <= REPORT_AGE_MS_MAX;
        let from_leader = state.from_leader.as_ref().filter(|(time, ..)| is_recent(time));
        let leader_time = from_leader.map(|(time, ..)| *time);
        let mut versions = from_leader.map(|(_, versions, _)| versions.clone()).unwrap_or_default();
        for (id, (time, report)) in &state.node_conditions {
            if is_recent(time) && Some(*time) >= leader_time {
                versions.insert(*id, report.version.clone());
            }
        }
        versions.insert(self.settings.node_id.0, RELEASE_AND_COMMIT.to_owned());
        versions
    }

    fn current_state(&self) -> Arc<PublishedState> {
        let published_state = Arc::clone(&self.published_state.borrow());
        published_state
            .for_users(self.clock.ticks(), self.settings.controller_quorum_fetch_timeout_ms)
    }
}

/// Pauses if a question that began at this time should be repeated after this answer, and returns whether it should.
pub(crate) async fn wait_for_evidence(
    answer: Option<&HealthAssessment>,
    started_at: Instant,
) -> bool {
    let is_repeated = answer.is_some_and(|it| it.is_provisional)
        && started_at.elapsed() < Duration::from_millis(EVIDENCE_WAIT_MS_MAX as u64);
    if is_repeated {
        tokio::time::sleep(CONFIRMATION_CHECK_INTERVAL).await;
    }
    is_repeated
}

/// A DescribeQuorum request that asks for the health of the cluster, too.
pub fn health_question() -> DescribeQuorumRequest {
    describe_quorum_request().with_unknown_tagged_field(HEALTH_TAG, NO_REPORT.into())
}

/// The request of a controller with its report.
fn health_request(report: &NodeReport) -> KafkaRequest {
    request_of_controller(serde_json::to_vec(report).expect("numbers and names are JSON"))
}

/// The request of a controller without a report. A new leader does not wait for its voters before it answers.
pub(crate) fn immediate_health_request() -> KafkaRequest {
    request_of_controller(Vec::new())
}

fn request_of_controller(report: Vec<u8>) -> KafkaRequest {
    let request = describe_quorum_request().with_unknown_tagged_field(HEALTH_TAG, report.into());
    let mut body = BytesMut::new();
    let encode_result = request.encode(&mut body, DESCRIBE_QUORUM_VERSION);
    encode_result.expect("the request has only fields of this version");
    KafkaRequest {
        api: ApiKey::DescribeQuorum,
        version: DESCRIBE_QUORUM_VERSION,
        body: body.freeze(),
        caller: Arc::new(Caller::internal()),
    }
}

/// The health in the body of a DescribeQuorum response, if it has any.
pub(crate) fn decode_health(mut body: Bytes) -> Option<HealthAnswer> {
    HealthAnswer::from_response(
        &DescribeQuorumResponse::decode(&mut body, DESCRIBE_QUORUM_VERSION).ok()?,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages travel between releases, so their names must stay. These are from 0.7.0.
    #[test]
    fn reports_and_answers_keep_their_json() {
        let report = serde_json::json!({
            "node_id": 2, "disk_free_bytes": 7, "disk_size_bytes": 9, "certificate_ends_ms": 5,
            "old_controller_leads": true, "version": "0.7.0 (commit 13509a21)", "failed_logins": [4],
        });
        assert_keeps_fields::<NodeReport>(&report);
        let problem = serde_json::json!({
            "name": "fenced_brokers", "severity": "warning", "count": 1, "summary": "s", "hint": "h",
            "object_type": "broker", "objects": ["1"],
        });
        let answer = serde_json::json!({
            "node_id": 2, "is_complete": true, "problems": [problem], "moves": "m",
            "claims": [{"name": "active_leader", "state": "confirmed"}], "remedies": [],
            "causes": {"fenced_brokers": "c"}, "typed_notes": [], "is_provisional": true,
            "versions": {"2": "0.7.0 (commit 13509a21)"}, "voters": {"2": ["c2", 9093]},
        });
        assert_keeps_fields::<HealthAnswer>(&answer);
    }

    fn assert_keeps_fields<T: Serialize + for<'a> Deserialize<'a>>(json: &serde_json::Value) {
        let message: T = serde_json::from_str(&json.to_string()).unwrap();
        let written = serde_json::to_value(message).unwrap();
        for (name, value) in json.as_object().unwrap() {
            assert_eq!(&written[name], value, "{name}");
        }
    }
}
