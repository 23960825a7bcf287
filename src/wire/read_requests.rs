//! Reads: answered from the published state of this node, without delaying other requests.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::sync::Semaphore;

use crate::api::AnyReadRequest;
use crate::controller::kafka_request::KafkaRequest;
use crate::feed::PublishedState;
use crate::ids::ApiKey;
use crate::metrics::CloseReason;

use super::authorization;
use super::auto_create_missing_topics::PendingTopicCreations;
use super::context::{WireContext, view};
use super::outcome::RequestOutcome;
use super::pending_request::{RequestStage, ShutdownPolicy};

/// The first requests of clients. They wait for a cluster that is about to start.
const BOOTSTRAP_APIS: [ApiKey; 2] = [ApiKey::Metadata, ApiKey::DescribeCluster];

/// How long they wait for a leader and the first feature levels.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// Responses that may contain more topics and partitions than this are created on a blocking thread, because
/// a busy worker would delay brokers, other controllers and elections.
pub const READ_AT_ONCE_PARTITIONS_MAX: usize = 10_000;

/// The same for a DescribeConfigs body of more bytes than this: up to 50 resources, each with all its keys.
const INLINE_DESCRIBE_BYTES_MAX: usize = 250;

/// Most such responses that are created at a time, because each can need about 100 MB until it is encoded.
pub const READS_ASIDE_MAX: usize = 2;

/// Answers the reads of all connections.
pub struct ReadHandler {
    context: WireContext,
    /// Permits for responses on blocking threads.
    pub aside: Arc<Semaphore>,
    /// The topics that are being created for clients.
    pending_creations: Arc<PendingTopicCreations>,
}

impl ReadHandler {
    pub(super) fn new(context: WireContext) -> Self {
        let permits = Arc::new(Semaphore::new(READS_ASIDE_MAX));
        Self { context, aside: permits, pending_creations: Arc::default() }
    }

    /// Answers a read, at once or after what it must wait for.
    pub(super) fn begin(
        &self,
        request: Box<dyn AnyReadRequest>,
        call: KafkaRequest,
    ) -> RequestStage {
        let published = Arc::clone(&self.context.published.borrow());
        if call.api != ApiKey::ApiVersions && is_removed_from_quorum(&published) {
            return RequestStage::Done(RequestOutcome::Close(CloseReason::NotNow));
        }
        if let Some(outcome) = authorization::authorize(&self.context, &call).rejection() {
            return RequestStage::Done(outcome);
        }
        let is_large = match call.api {
            ApiKey::DescribeConfigs => call.body.len() > INLINE_DESCRIBE_BYTES_MAX,
            _ => {
                request.max_items_in_response(&view(&self.context, &published, &call))
                    > READ_AT_ONCE_PARTITIONS_MAX
            }
        };
        let has_leader = published.quorum.leader.is_some();
        let must_wait = !is_initialized(&published) && BOOTSTRAP_APIS.contains(&call.api);
        let creation = has_leader.then(|| {
            self.pending_creations.create_missing(&*request, &self.context, &published, &call)
        });
        let creation = creation.flatten();
        if !must_wait && !is_large && creation.is_none() {
            return RequestStage::Done(read_now(&self.context, &*request, &call));
        }
        let context = self.context.clone();
        let permits = Arc::clone(&self.aside);
        let response = async move {
            if must_wait {
                let mut published = context.published.clone();
                let initialized = published.wait_for(|state| is_initialized(state));
                let _ = tokio::time::timeout(LEADER_TIMEOUT, initialized).await;
            }
            if let Some(creation) = creation {
                creation.await;
            }
            if is_large {
                read_on_blocking_thread(permits, context, request, call).await
            } else {
                read_now(&context, &*request, &call)
            }
        };
        RequestStage::Async { response: Box::pin(response), on_shutdown: ShutdownPolicy::Cancel }
    }
}

/// Whether this node was removed from its quorum. Its state becomes outdated, so clients should use another
/// node.
fn is_removed_from_quorum(published: &PublishedState) -> bool {
    let quorum = &published.quorum;
    quorum.leader.is_none() && !quorum.voters.is_empty() && !quorum.votes()
}

/// Whether the cluster has a leader and a metadata.version.
fn is_initialized(published: &PublishedState) -> bool {
    published.quorum.leader.is_some() && published.image.features().metadata_version().is_some()
}

/// Creates and encodes the response on a blocking thread, once a permit is free.
async fn read_on_blocking_thread(
    permits: Arc<Semaphore>,
    context: WireContext,
    request: Box<dyn AnyReadRequest>,
    call: KafkaRequest,
) -> RequestOutcome {
    let version = call.version;
    let permit = permits.acquire_owned().await;
    let work = move || {
        // Held until the work ends, even if the client no longer waits.
        let _permit = permit;
        let outcome = read_now(&context, &*request, &call);
        let mut body = BytesMut::new();
        match &outcome {
            RequestOutcome::Answer(response) if response.append_to(&mut body, version).is_ok() => {
                RequestOutcome::Body(body.freeze())
            }
            _ => outcome,
        }
    };
    let result = tokio::task::spawn_blocking(work).await;
    result.unwrap_or(RequestOutcome::Close(CloseReason::Failed))
}

fn read_now(
    context: &WireContext,
    request: &dyn AnyReadRequest,
    call: &KafkaRequest,
) -> RequestOutcome {
    let published = Arc::clone(&context.published.borrow());
    let view = view(context, &published, call);
    let result = catch_unwind(AssertUnwindSafe(|| {
        if request.expects_answer() {
            RequestOutcome::Answer(request.answer(&view))
        } else {
            RequestOutcome::Close(CloseReason::NoAnswerWanted)
        }
    }));
    result.unwrap_or_else(|_| {
        tracing::error!(api = ?call.api, version = call.version, "an answer panicked");
        RequestOutcome::Close(CloseReason::Failed)
    })
}
