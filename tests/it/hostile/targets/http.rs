//! The HTTP fuzz target sends a request to the router of a follower. A resulting write is decided as on the leader, and
//! then rejected.

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Body;
use axum::http::{Request, StatusCode, header};
use bytes::Bytes;
use futures::FutureExt;
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, watch};
use tower::ServiceExt;
use yakt::internals::client::broker_client::BrokerConnector;
use yakt::internals::controller::cluster_health_monitor::HealthMonitor;
use yakt::internals::controller::event_loop::ControllerLoop;
use yakt::internals::controller::leader_router::{
    AsyncApiHandler, KafkaRequest, LeaderRouter, RemoteLeader,
};
use yakt::internals::controller::mailbox::ControllerHandle;
use yakt::internals::controller::move_service::MoveService;
use yakt::internals::controller::quorum_controller::QuorumController;
use yakt::internals::controller::{BoxedFuture, Proposal, RaftClient};
use yakt::internals::feed::PublishedState;
use yakt::internals::feed::delayed_fetch::FetchServer;
use yakt::internals::feed::snapshot_file::SnapshotId;
use yakt::internals::http::{self, NodeContext, SnapshotMaker};
use yakt::internals::security::TokenValidator;
use yakt::internals::system::clock::SystemClock;
use yakt_core::api::yakt_only::YaktRequest;
use yakt_core::api::{AnyWriteRequest, ApiResult};
use yakt_core::base::ids::{BrokerId, Epoch, QuorumView, Uuid, Voter};
use yakt_core::base::metrics::Metrics;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::time_and_random::{Clock, RandomSource};
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;

use super::{IMAGE, check_records, with_decision_context};

/// One request: method and path in a first line, as in `POST /create_topic`, then the body.
pub(super) fn fuzz_http_request(bytes: &[u8]) {
    let Some(request) = parse_request(bytes) else { return };
    let (runtime, router) = &*NODE;
    let _guard = runtime.enter();
    // A request that waits for changes or for its own thread is not awaited.
    let Some(Ok(response)) = router.clone().oneshot(request).now_or_never() else {
        return;
    };
    let (parts, body) = response.into_parts();
    assert_ne!(parts.status, StatusCode::INTERNAL_SERVER_ERROR);
    let body = axum::body::to_bytes(body, usize::MAX).now_or_never();
    let is_json =
        parts.headers.get(header::CONTENT_TYPE).is_some_and(|value| value == "application/json");
    if is_json && let Some(Ok(body)) = body {
        serde_json::from_slice::<Value>(&body).expect("what claims to be JSON is");
    }
}

fn parse_request(bytes: &[u8]) -> Option<Request<Body>> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let (method, path) = std::str::from_utf8(&bytes[..end]).ok()?.split_once(' ')?;
    let body = Body::from(bytes[end + 1..].to_vec());
    Request::builder().method(method).uri(path).body(body).ok()
}

/// The node. Nothing runs in its runtime; timers are made in it.
static NODE: LazyLock<(Runtime, Router)> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime without threads");
    let router = http::router(node_context(), TokenValidator::default());
    (runtime, router)
});

fn node_context() -> NodeContext {
    let settings = Settings {
        identity: NodeIdentity { cluster_id: "a cluster".to_owned(), ..NodeIdentity::default() },
        node_id: BrokerId(3_000),
        ..Settings::default()
    };
    let quorum = QuorumView {
        node_id: 3_000,
        epoch: 1,
        leader: Some(BrokerId(3_001)),
        ..QuorumView::default()
    };
    let published_state =
        PublishedState { image: IMAGE.clone(), quorum, ..PublishedState::default() };
    let (_, state_receiver) = watch::channel(Arc::new(published_state));
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
    let fetch_server =
        FetchServer::new(state_receiver.clone(), Arc::clone(&clock), "a cluster", 2_000);
    let (mailbox, settings) = (idle_controller(&settings), Arc::new(settings));
    let leader = LeaderRouter {
        moves: MoveService::new(Arc::clone(&clock), None),
        published: state_receiver.clone(),
        mailbox: Arc::new(mailbox.clone()),
        quorum: Arc::new(Stub),
        remote_leader: Arc::new(Stub),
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
        snapshots: Arc::new(Stub),
        settings,
        clock,
        metrics,
        health,
    }
}

/// A mailbox that is never emptied: this node does not lead.
fn idle_controller(settings: &Settings) -> ControllerHandle {
    let controller =
        QuorumController::new(Arc::new(settings.clone()), Vec::new(), RandomSource::seeded(1));
    let (_, events) = mpsc::unbounded_channel();
    let clock = Arc::new(SystemClock::new());
    let (_, handle) = ControllerLoop::new(controller, clock, Arc::new(Stub), events);
    handle
}

/// Everything that this node is not.
struct Stub;

impl RemoteLeader for Stub {
    fn send(&self, _key: i16, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        let forwarded_request: Value =
            serde_json::from_slice(&body).expect("a follower sends JSON");
        let change: YaktRequest = serde_json::from_value(forwarded_request["change"].clone())
            .expect("the leader can read it");
        with_decision_context(0, |ctx| {
            if let Ok(decision) = AnyWriteRequest::decide(&change, ctx) {
                check_records(&decision.records);
            }
        });
        Box::pin(async { Err(refusal::not_controller(None).into()) })
    }
}

impl AsyncApiHandler for Stub {
    fn serve(&self, _: KafkaRequest) -> BoxedFuture<Option<ApiResult>> {
        Box::pin(async { None })
    }
}

impl SnapshotMaker for Stub {
    fn make(&self) -> BoxedFuture<Result<SnapshotId, Refusal>> {
        Box::pin(async { Err(refusal::not_controller(None)) })
    }
}

impl RaftClient for Stub {
    fn propose(&self, _: Proposal) {}
    fn barrier(&self, _: Epoch) {}
    fn resign(&self, _: Epoch) {}
    fn add_voter(&self, _: Voter) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(async { Err(refusal::internal()) })
    }
    fn remove_voter(&self, _: BrokerId, _: Uuid) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(async { Err(refusal::internal()) })
    }
    fn update_voter(&self, _: Voter) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(async { Err(refusal::internal()) })
    }
}
