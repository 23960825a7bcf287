//! Reads: answered from the published state of this node, without delaying other requests.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use crate::api::AnyReadRequest;
use crate::controller::kafka_request::KafkaRequest;
use crate::controller::large_reads::{LargeReadQueue, RUNNING_READS_MAX, SMALL_READ_ITEMS_MAX};
use crate::feed::PublishedState;
use crate::ids::ApiKey;
use crate::metrics::CloseReason;

use super::authorization;
use super::auto_create_missing_topics::PendingTopicCreations;
use super::context::{WireContext, read_context};
use super::outcome::RequestOutcome;
use super::pending_request::{RequestStage, ShutdownPolicy};

/// The first requests of clients. They wait for a cluster that is about to start.
const BOOTSTRAP_APIS: [ApiKey; 2] = [ApiKey::Metadata, ApiKey::DescribeCluster];

/// How long they wait for a leader and the first feature levels.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

const _: () = assert!(crate::api::COUNTED_ITEMS_MAX > SMALL_READ_ITEMS_MAX);

/// Responses that may contain more topics and partitions than this are created in a [`LargeReadQueue`], because
/// a busy worker would delay brokers, other controllers and elections.
pub const READ_AT_ONCE_PARTITIONS_MAX: usize = SMALL_READ_ITEMS_MAX;

/// Most such responses that are created at a time.
pub const READS_ASIDE_MAX: usize = RUNNING_READS_MAX;

/// Answers the reads of all connections.
pub struct ReadHandler {
    context: WireContext,
    large_reads: LargeReadQueue,
    /// The permits of that queue.
    pub aside: Arc<Semaphore>,
    /// The topics that are being created for clients.
    pending_creations: Arc<PendingTopicCreations>,
}

impl ReadHandler {
    pub(super) fn new(context: WireContext) -> Self {
        let large_reads = LargeReadQueue::new("kafka-reads");
        Self {
            context,
            aside: large_reads.permits(),
            large_reads,
            pending_creations: Arc::default(),
        }
    }

    /// Answers a read, at once or after what it must wait for.
    pub(super) fn begin_read(
        &self,
        request: Box<dyn AnyReadRequest>,
        kafka_request: KafkaRequest,
    ) -> RequestStage {
        let published_state = Arc::clone(&self.context.published.borrow());
        if kafka_request.api != ApiKey::ApiVersions && is_removed_from_quorum(&published_state) {
            return RequestStage::Done(RequestOutcome::Close(CloseReason::NotNow));
        }
        if let Some(outcome) =
            authorization::authorize_request(&self.context, &kafka_request).rejection_outcome()
        {
            return RequestStage::Done(outcome);
        }
        let is_large = request.max_items_in_response(&read_context(
            &self.context,
            &published_state,
            &kafka_request,
        )) > READ_AT_ONCE_PARTITIONS_MAX;
        let has_leader = published_state.quorum.leader.is_some();
        let must_wait =
            !is_initialized(&published_state) && BOOTSTRAP_APIS.contains(&kafka_request.api);
        let creation = has_leader.then(|| {
            self.pending_creations.create_missing_topics(
                &*request,
                &self.context,
                &published_state,
                &kafka_request,
            )
        });
        let creation = creation.flatten();
        if !must_wait && !is_large && creation.is_none() {
            return RequestStage::Done(read_immediately(
                &self.context,
                None,
                &*request,
                &kafka_request,
            ));
        }
        // A broker also responds that the topic does not exist yet. A client that learns of it before the brokers do
        // asks one of them next, and librdkafka before 2.10 then fails its messages.
        let state_before_creation = (creation.is_some() && kafka_request.api == ApiKey::Metadata)
            .then_some(published_state);
        let context = self.context.clone();
        let large_reads = self.large_reads.clone();
        let response = async move {
            if must_wait {
                let mut state_receiver = context.published.clone();
                let initialization = state_receiver.wait_for(|state| is_initialized(state));
                let _ = tokio::time::timeout(LEADER_TIMEOUT, initialization).await;
            }
            if let Some(creation) = creation {
                creation.await;
            }
            if is_large {
                read_via_queue(large_reads, context, state_before_creation, request, kafka_request)
                    .await
            } else {
                read_immediately(&context, state_before_creation, &*request, &kafka_request)
            }
        };
        RequestStage::Async { response: Box::pin(response), on_shutdown: ShutdownPolicy::Cancel }
    }
}

/// Whether this node was removed from its quorum. Its state becomes outdated, so clients should use another
/// node.
fn is_removed_from_quorum(published_state: &PublishedState) -> bool {
    let quorum = &published_state.quorum;
    quorum.leader.is_none() && !quorum.voters.is_empty() && !quorum.votes()
}

/// Whether the cluster has a leader and a metadata.version.
fn is_initialized(published_state: &PublishedState) -> bool {
    published_state.quorum.leader.is_some()
        && published_state.image.features().metadata_version().is_some()
}

/// Creates and encodes the response on the thread of this queue.
async fn read_via_queue(
    queue: LargeReadQueue,
    context: WireContext,
    state: Option<Arc<PublishedState>>,
    request: Box<dyn AnyReadRequest>,
    kafka_request: KafkaRequest,
) -> RequestOutcome {
    let read_and_encode = move || {
        read_immediately(&context, state, &*request, &kafka_request)
            .into_encoded(kafka_request.version)
    };
    match queue.run(read_and_encode).await {
        Ok(RequestOutcome::Body(body)) => RequestOutcome::Body(queue.free_after_use(body)),
        Ok(outcome) => outcome,
        Err(_) => RequestOutcome::Close(CloseReason::Failed),
    }
}

/// Responds from `state`, or else from the newest state.
fn read_immediately(
    context: &WireContext,
    state: Option<Arc<PublishedState>>,
    request: &dyn AnyReadRequest,
    kafka_request: &KafkaRequest,
) -> RequestOutcome {
    let published_state = state.unwrap_or_else(|| Arc::clone(&context.published.borrow()));
    let view = read_context(context, &published_state, kafka_request);
    let result = catch_unwind(AssertUnwindSafe(|| {
        if request.expects_answer() {
            RequestOutcome::Answer(request.answer(&view))
        } else {
            RequestOutcome::Close(CloseReason::NoAnswerWanted)
        }
    }));
    result.unwrap_or_else(|_| {
        tracing::error!(api = ?kafka_request.api, version = kafka_request.version, "an answer panicked");
        RequestOutcome::Close(CloseReason::Failed)
    })
}
