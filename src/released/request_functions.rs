//! Released functions that serve or send requests, and that YAKt no longer calls. Each forwards to the function that has
//! replaced it.

use anyhow::Result;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{
    DescribeQuorumResponse, FetchRequest, FetchResponse, FetchSnapshotRequest,
    FetchSnapshotResponse,
};

use crate::api::yakt_only::YaktRequest;
use crate::controller::cluster_health_monitor::HealthAnswer;
use crate::controller::forwarded_request_codec::encode_change;
use crate::controller::large_reads::{RUNNING_READS_MAX, SMALL_READ_ITEMS_MAX};
use crate::feed::PublishedState;
use crate::feed::delayed_fetch::FetchServer;
use crate::feed::fetch::{FetchContext, FetchDecision, decide_fetch};
use crate::feed::fetch_snapshot::{FetchSnapshotDecision, decide_snapshot_fetch};
use crate::ids::header::ResponseFrameHeader;
use crate::quorum::{request_version, send_versioned_request};
use crate::refusal::Refusal;
use crate::rules::Caller;
use crate::rules::health::ClusterHealth;
use crate::security::ConnectionSecurity;
use crate::wire::dispatch::Dispatcher;
use crate::wire::envelope::encode_versioned_response;
use crate::wire::outcome::RequestOutcome;
use crate::wire::pending_request::ResponseFormat;
use crate::wire::{BoundListener, KafkaListeners, WireContext, start_with_brokers};

/// Responses that may contain more topics and partitions than this are created in the queue of the largest reads. Smaller
/// ones never wait for that queue.
pub const READ_AT_ONCE_PARTITIONS_MAX: usize = SMALL_READ_ITEMS_MAX;

/// Most such responses that are created at a time.
pub const READS_ASIDE_MAX: usize = RUNNING_READS_MAX;

/// Decides a request on this state.
pub fn fetch_decision(
    request: &FetchRequest,
    published_state: &PublishedState,
    ctx: &FetchContext<'_>,
) -> FetchDecision {
    decide_fetch(request, published_state, ctx, None).0
}

/// Decides a request on this state.
pub fn fetch_snapshot_decision(
    request: &FetchSnapshotRequest,
    published_state: &PublishedState,
    ctx: &FetchContext<'_>,
) -> FetchSnapshotDecision {
    decide_snapshot_fetch(request, published_state, ctx).0
}

impl FetchServer {
    /// Answers a Fetch, possibly after a wait. `None` closes the connection. The future can be dropped at any
    /// time.
    pub async fn fetch(
        &self,
        request: &FetchRequest,
        version: i16,
        listener: &str,
    ) -> Option<FetchResponse> {
        Some(self.handle_fetch(request, version, listener).await?.0)
    }

    /// Answers a FetchSnapshot; `None` closes the connection.
    pub async fn fetch_snapshot(
        &self,
        request: &FetchSnapshotRequest,
        version: i16,
        listener: &str,
    ) -> Option<FetchSnapshotResponse> {
        Some(self.handle_fetch_snapshot(request, version, listener).await?.0)
    }
}

/// The health in a DescribeQuorum response. `None`: the node runs an older release.
pub fn health_of(response: &DescribeQuorumResponse) -> Option<ClusterHealth> {
    HealthAnswer::from_response(response).map(|answer| answer.assessment.health)
}

/// Encodes a forwarded [`YaktRequest`].
pub fn put_change(
    cluster_id: &str,
    caller: &Caller,
    change: &YaktRequest,
) -> Result<Bytes, Refusal> {
    encode_change(cluster_id, caller, change)
}

/// Sends a frame with this private key to the node at this address, and returns the body of the response. For
/// processes that are not a member of the quorum.
pub async fn ask_at(
    security: &ConnectionSecurity,
    server: &(String, u16),
    key: i16,
    body: &[u8],
) -> Result<Bytes> {
    send_versioned_request(security, server, key, request_version(key), body).await
}

/// Serves the listeners until [`KafkaListeners::stop`].
pub fn start(
    listeners: Vec<BoundListener>,
    context: WireContext,
    security: ConnectionSecurity,
) -> Result<KafkaListeners> {
    start_with_brokers(listeners, context, security, None)
}

impl Dispatcher {
    /// A dispatcher with these interfaces and a new memory budget.
    pub fn new(context: WireContext, security: ConnectionSecurity) -> Self {
        Self::with_brokers(context, security, None)
    }
}

/// Appends the envelope's response with the embedded one.
pub fn put_envelope(
    inner_header: ResponseFrameHeader,
    outcome: &RequestOutcome,
    version: i16,
    out: &mut BytesMut,
) -> Result<()> {
    encode_versioned_response(
        inner_header,
        outcome,
        &ResponseFormat::without_wrapper(inner_header, version),
        out,
    )
}
