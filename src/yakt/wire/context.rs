//! The interfaces to other modules that connections need. `node` connects them, and tests use fakes.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;

use crate::controller::BoxedFuture;
use crate::controller::kafka_request::KafkaRequest;
use crate::controller::leader_router::{AsyncApiHandler, LeaderRouter};
use crate::controller::read_context;
use crate::feed::PublishedState;
use yakt_core::base::metrics::Metrics;
use yakt_core::base::time_and_random::Clock;
use yakt_core::observations::NodeObservations;
use yakt_core::rules::ReadContext;
use yakt_core::settings::Settings;

/// All dependencies of a connection.
#[derive(Clone)]
pub struct WireContext {
    /// The state that reads are answered from.
    pub published: watch::Receiver<Arc<PublishedState>>,
    /// Routes requests to the leader: rows of kind `Write` and `Quorum`.
    pub leader: LeaderRouter,
    /// Serves the metadata log to observers: rows of kind `Feed`.
    pub feed: Arc<dyn AsyncApiHandler>,
    /// Handles requests of other YAKt nodes.
    pub peers: Arc<dyn PeerRequestHandler>,
    /// This node's configuration.
    pub settings: Arc<Settings>,
    /// The clock for deadlines and idle times.
    pub clock: Arc<dyn Clock>,
    /// The metrics.
    pub metrics: Arc<Metrics>,
    /// Where connections note what they see of brokers.
    pub observations: Arc<NodeObservations>,
}

/// The context of a read for this request.
pub(super) fn read_context<'a>(
    context: &'a WireContext,
    published_state: &'a PublishedState,
    kafka_request: &'a KafkaRequest,
) -> ReadContext<'a> {
    read_context::view(
        published_state,
        &context.settings,
        &kafka_request.caller,
        kafka_request.version,
    )
}

/// A request of another YAKt node.
#[derive(Clone, Debug)]
pub struct PeerRequest {
    /// The private API, from [`super::frame::PEER_KEY_MIN`] on.
    pub key: i16,
    /// Its version.
    pub version: i16,
    /// The frame after its header, unchecked.
    pub body: Bytes,
}

/// Handles requests of other YAKt nodes.
pub trait PeerRequestHandler: Send + Sync {
    /// Returns the body of the response; `None` closes the connection. Called in the order of arrival, and
    /// each future is polled at once, so several requests can be in flight. The responses are sent in the
    /// same order.
    fn answer(&self, peer_request: PeerRequest) -> BoxedFuture<Option<Bytes>>;
}
