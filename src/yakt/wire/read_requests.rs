//! Reads: answered from the published state of this node, without delaying other requests.
//!
//! A read takes two turns (`read_lines.rs`). The first one, by the size of its request, decodes a long request, and finds the size
//! of the response and the missing topics. The second one, by the size of the response, creates the response.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;

use crate::controller::kafka_request::KafkaRequest;
use crate::controller::large_reads::SMALL_READ_ITEMS_MAX;
use crate::controller::leader_router::is_health_request;
use crate::feed::PublishedState;
use crate::system::response_memory::{ResponseMemory, SMALL_RESPONSE_BYTES_MAX};
use yakt_core::api::{AnyReadRequest, COUNTED_ITEMS_MAX, COUNTING_APIS};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;
use yakt_core::settings::Settings;

use super::authorization;
use super::auto_create_missing_topics::{MissingTopics, RunningBrokers, TopicCreator};
use super::context::{WireContext, read_context};
use super::outcome::RequestOutcome;
use super::pending_request::{RequestStage, ShutdownPolicy};
use super::read_lines::{KafkaLines, ReadLine, ReadSender, request_items};

/// The first requests of clients. They wait for a cluster that is about to start.
const BOOTSTRAP_APIS: [ApiKey; 2] = [ApiKey::Metadata, ApiKey::DescribeCluster];

/// How long they wait for a leader and the first feature levels.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// The work of a first turn that counts objects. Counting one takes about a twentieth of the time for an item.
const COUNTING_ITEMS: usize = COUNTED_ITEMS_MAX / 20;

const _: () = assert!(COUNTED_ITEMS_MAX > SMALL_READ_ITEMS_MAX);

/// Answers the reads of all connections.
pub struct ReadHandler {
    shared: Arc<SharedReadState>,
    /// The permits of the queue of the largest reads.
    pub aside: Arc<Semaphore>,
}

struct SharedReadState {
    context: WireContext,
    lines: KafkaLines,
    topic_creator: TopicCreator,
}

type DecodeRead = fn(Bytes, i16) -> anyhow::Result<Box<dyn AnyReadRequest>>;

/// The body of a read that has passed the check of its schema.
pub(super) enum ReadBody {
    Decoded(Box<dyn AnyReadRequest>),
    /// It is so long that its first turn is on a thread, which decodes it.
    Encoded(DecodeRead),
}

impl ReadBody {
    pub(super) fn new(decode: DecodeRead, request: &KafkaRequest) -> Result<Self, CloseReason> {
        let body = Self::Encoded(decode);
        if request_items(request.body.len()) > SMALL_READ_ITEMS_MAX {
            return Ok(body);
        }
        body.decode(request).map(Self::Decoded)
    }

    fn decode(self, request: &KafkaRequest) -> Result<Box<dyn AnyReadRequest>, CloseReason> {
        match self {
            Self::Decoded(read_request) => Ok(read_request),
            Self::Encoded(decode) => {
                decode(request.body.clone(), request.version).map_err(|_| CloseReason::Malformed)
            }
        }
    }
}

/// A read that is authorized.
struct Read {
    shared: Arc<SharedReadState>,
    kafka_request: KafkaRequest,
}

/// What the first turn of a read has found in `state`.
struct ExaminedRead {
    read: Read,
    request: Box<dyn AnyReadRequest>,
    state: Arc<PublishedState>,
    response_items: usize,
    missing_topics: Option<MissingTopics>,
}

impl ReadHandler {
    pub(super) fn new(context: WireContext, brokers: Option<Arc<dyn RunningBrokers>>) -> Self {
        let lines = KafkaLines::new();
        let aside = lines.large_reads.permits();
        let topic_creator = TopicCreator::new(&context.settings, brokers);
        Self { shared: Arc::new(SharedReadState { context, lines, topic_creator }), aside }
    }

    /// The lines in which reads wait for their turns.
    pub(super) fn lines(&self) -> &KafkaLines {
        &self.shared.lines
    }

    /// Answers a read in its turn.
    pub(super) fn begin_read(
        &self,
        body: ReadBody,
        kafka_request: KafkaRequest,
        sender: ReadSender,
        is_on_client_threads: bool,
        memory: &Arc<ResponseMemory>,
    ) -> RequestStage {
        let context = &self.shared.context;
        if !may_answer(&context.published.borrow(), &kafka_request) {
            return RequestStage::Done(RequestOutcome::Close(CloseReason::NotNow));
        }
        if let Some(outcome) =
            authorization::authorize_request(context, &kafka_request).rejection_outcome()
        {
            return RequestStage::Done(outcome);
        }
        let read = Read { shared: Arc::clone(&self.shared), kafka_request };
        // It is small, and a broker that sends it before it can show who it is must not wait for the threads of clients.
        if !is_on_client_threads
            && let (ApiKey::ApiVersions, ReadBody::Decoded(request)) =
                (read.kafka_request.api, &body)
        {
            return RequestStage::Done(read.respond(&**request, None, None));
        }
        let memory = Arc::clone(memory);
        let response = async move {
            read.answer_in_turn(body, sender, &memory).await.unwrap_or_else(RequestOutcome::Close)
        };
        RequestStage::Async { response: Box::pin(response), on_shutdown: ShutdownPolicy::Cancel }
    }

    /// Passes a DescribeQuorum request to its handler in its turn. The response has a row for each broker. For the health,
    /// the handler also looks at the partitions of a small cluster.
    pub(super) fn begin_quorum_description(
        &self,
        kafka_request: KafkaRequest,
        sender: ReadSender,
    ) -> RequestStage {
        let items = {
            let image = &self.shared.context.published.borrow().image;
            let partition_count =
                if is_health_request(&kafka_request) { image.counts().partitions } else { 0 };
            image.brokers().len().saturating_add(partition_count)
        };
        let shared = Arc::clone(&self.shared);
        let response = async move {
            shared.lines.wait_for_turn(items, sender).await;
            RequestOutcome::from(shared.context.leader.quorum.serve(kafka_request).await)
        };
        RequestStage::Async { response: Box::pin(response), on_shutdown: ShutdownPolicy::Cancel }
    }
}

impl Read {
    async fn answer_in_turn(
        self,
        body: ReadBody,
        sender: ReadSender,
        memory: &ResponseMemory,
    ) -> Result<RequestOutcome, CloseReason> {
        let shared = Arc::clone(&self.shared);
        let SharedReadState { context, lines, topic_creator } = &*shared;
        if BOOTSTRAP_APIS.contains(&self.kafka_request.api)
            && !is_initialized(&context.published.borrow())
        {
            Box::pin(wait_for_initialization(context)).await;
        }

        let request_items = request_items(self.kafka_request.body.len());
        let is_counted = COUNTING_APIS.contains(&self.kafka_request.api);
        let examined_items = request_items.max(if is_counted { COUNTING_ITEMS } else { 0 });
        let ExaminedRead { read, request, state, response_items, missing_topics } =
            match lines.line_for(examined_items, sender) {
                ReadLine::InTurns(turns) => {
                    turns.take(examined_items).await;
                    self.examine(body)?
                }
                ReadLine::OnThread(queue) => {
                    queue.run(|| self.examine(body)).await.map_err(|_| CloseReason::Failed)??
                }
            };

        let (mut state_before_creation, mut settings) = (None, None);
        if let Some(missing_topics) = missing_topics {
            // Collecting the settings of the brokers takes a step for each of them.
            lines.wait_for_turn(state.image.brokers().len(), sender).await;
            let creation =
                topic_creator.create_topics(missing_topics, context, &state, &read.kafka_request);
            let creation = Box::pin(creation).await;
            settings = creation.settings_for_response;
            // A broker also responds that the topic does not exist yet. A client that learns of it before the brokers do
            // asks one of them next, and librdkafka before 2.10 then fails its messages.
            let hides_creation =
                creation.was_requested && read.kafka_request.api == ApiKey::Metadata;
            state_before_creation = hides_creation.then_some(state);
        } else {
            // A read that waits must not keep an old image in memory.
            drop(state);
        }

        // Most responses repeat the elements of their request.
        let items = response_items.max(request_items);
        let version = read.kafka_request.version;
        let respond =
            move || read.respond(&*request, state_before_creation.clone(), settings.as_deref());
        let line = lines.line_for(items, sender);
        let (mut outcome, respond) = create_response(&line, items, version, respond).await?;
        let bytes = outcome.body_bytes(version);
        // The writes of a broker or a follower would wait for this response.
        if bytes <= SMALL_RESPONSE_BYTES_MAX || sender == ReadSender::Forwarder {
            return Ok(outcome);
        }
        let reservation = match memory.try_reserve(bytes) {
            Some(reservation) => reservation,
            None => {
                drop(outcome);
                let reservation = Box::pin(memory.reserve(bytes)).await;
                (outcome, _) = Box::pin(create_response(&line, items, version, respond)).await?;
                reservation
            }
        };
        Ok(match outcome.into_encoded(version) {
            RequestOutcome::Body(body) => RequestOutcome::Body(reservation.hold(body)),
            outcome => outcome,
        })
    }

    /// Looks at the newest state.
    fn examine(self, body: ReadBody) -> Result<ExaminedRead, CloseReason> {
        let request = body.decode(&self.kafka_request)?;
        let context = &self.shared.context;
        let state = Arc::clone(&context.published.borrow());
        let view = read_context(context, &state, &self.kafka_request);
        let result = self.catch_panic(|| {
            let has_leader = state.quorum.leader.is_some();
            let missing_topics = has_leader.then(|| MissingTopics::find(&*request, &view));
            (request.max_items_in_response(&view), missing_topics.flatten())
        });
        let (response_items, missing_topics) = result.ok_or(CloseReason::Failed)?;
        Ok(ExaminedRead { read: self, request, state, response_items, missing_topics })
    }

    /// Responds from `state`, or else from the newest state; with `settings`, or else with those of this node.
    fn respond(
        &self,
        request: &dyn AnyReadRequest,
        state: Option<Arc<PublishedState>>,
        settings: Option<&Settings>,
    ) -> RequestOutcome {
        if !request.expects_answer() {
            return RequestOutcome::Close(CloseReason::NoAnswerWanted);
        }
        let context = &self.shared.context;
        let state = state.unwrap_or_else(|| Arc::clone(&context.published.borrow()));
        let mut view = read_context(context, &state, &self.kafka_request);
        view.settings = settings.unwrap_or(view.settings);
        let response = self.catch_panic(|| request.answer(&view));
        response.map_or(RequestOutcome::Close(CloseReason::Failed), RequestOutcome::Answer)
    }

    fn catch_panic<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let KafkaRequest { api, version, .. } = self.kafka_request;
        let result = catch_unwind(AssertUnwindSafe(work));
        result.inspect_err(|_| tracing::error!(?api, version, "an answer panicked")).ok()
    }
}

/// Calls `respond` in its turn, and hands it back for another call.
async fn create_response<F: Fn() -> RequestOutcome + Send + 'static>(
    line: &ReadLine<'_>,
    items: usize,
    version: i16,
    respond: F,
) -> Result<(RequestOutcome, F), CloseReason> {
    match line {
        ReadLine::InTurns(turns) => {
            turns.take(items).await;
            Ok((respond(), respond))
        }
        ReadLine::OnThread(queue) => {
            let result = queue.run(move || (respond().into_encoded(version), respond)).await;
            Ok(match result.map_err(|_| CloseReason::Failed)? {
                (RequestOutcome::Body(body), respond) if body.len() > SMALL_RESPONSE_BYTES_MAX => {
                    (RequestOutcome::Body(queue.free_after_use(body)), respond)
                }
                result => result,
            })
        }
    }
}

/// Whether this node's state is fit for the read. If not, the connection closes, so that the client uses another node.
fn may_answer(state: &PublishedState, request: &KafkaRequest) -> bool {
    let quorum = &state.quorum;
    // The state of such a node becomes outdated.
    let is_removed_from_quorum =
        quorum.leader.is_none() && !quorum.voters.is_empty() && !quorum.votes();
    // Commands must find the leader through any node, and `yakt status` must report the wrong image.
    let hides_image = state.has_wrong_image && !request.caller.is_command();
    request.api == ApiKey::ApiVersions || !(is_removed_from_quorum || hides_image)
}

/// Whether the cluster has a leader and a metadata.version.
fn is_initialized(published_state: &PublishedState) -> bool {
    published_state.quorum.leader.is_some()
        && published_state.image.features().metadata_version().is_some()
}

async fn wait_for_initialization(context: &WireContext) {
    let mut state_receiver = context.published.clone();
    let initialization = state_receiver.wait_for(|state| is_initialized(state));
    let _ = tokio::time::timeout(LEADER_TIMEOUT, initialization).await;
}
