//! The parts of a node that `yakt observe` runs: the HTTP listeners, the health monitor, and plans. It has no store of
//! Raft and no Kafka listener.

use std::future::ready;
use std::sync::Arc;

use tokio::sync::watch;

use super::broker_files::collect_broker_files;
use super::broker_sizes::LogDirsClient;
use crate::client::broker_client::BrokerConnector;
use crate::client::broker_files::BrokerFileCache;
use crate::controller::BoxedFuture;
use crate::controller::cluster_health_monitor::HealthMonitor;
use crate::controller::leader_router::LeaderRouter;
use crate::controller::mailbox::ControllerHandle;
use crate::controller::mailbox::read_only_controller::start_read_only_controller;
use crate::feed::PublishedState;
use crate::feed::delayed_fetch::FetchServer;
use crate::feed::snapshot_file::SnapshotId;
use crate::http::{self, HttpServer, NodeContext, SnapshotMaker};
use crate::security::ConnectionSecurity;
use yakt_core::base::metrics::Metrics;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::time_and_random::Clock;
use yakt_core::observations::NodeObservations;
use yakt_core::settings::Settings;

/// Starts a controller that answers reads and dry runs from this state, and refuses writes.
pub(crate) fn start_read_only_router(
    published: watch::Receiver<Arc<PublishedState>>,
    settings: Arc<Settings>,
    clock: Arc<dyn Clock>,
    observations: &Arc<NodeObservations>,
) -> (LeaderRouter, ControllerHandle) {
    let connector = BrokerConnector::from_settings(&settings);
    let size_source = LogDirsClient::new_size_source(connector.clone(), observations, &clock);
    tokio::spawn(collect_broker_files(
        published.clone(),
        BrokerFileCache::with_connector(connector),
    ));
    start_read_only_controller(published, settings, clock, size_source)
}

/// Serves this state over HTTP.
pub(crate) async fn start_observer_http(
    published: watch::Receiver<Arc<PublishedState>>,
    settings: Arc<Settings>,
    clock: Arc<dyn Clock>,
    observations: Arc<NodeObservations>,
) -> anyhow::Result<HttpServer> {
    let metrics = Arc::<Metrics>::default();
    let ports = http::bind(&settings).await?;
    let https = ConnectionSecurity::load(&settings)?.web();
    let (leader, mailbox) = start_read_only_router(
        published.clone(),
        Arc::clone(&settings),
        Arc::clone(&clock),
        &observations,
    );
    let feed = FetchServer::new(
        published.clone(),
        Arc::clone(&clock),
        &settings.identity.cluster_id,
        settings.controller_quorum_fetch_timeout_ms,
    );
    let health = Arc::new(HealthMonitor::new(
        feed.clone(),
        published.clone(),
        Arc::clone(&settings),
        Arc::clone(&clock),
        Arc::clone(&observations),
    ));
    super::spawn_health_monitor(&health, &leader);
    let snapshots = Arc::new(NoSnapshots);
    let context = NodeContext {
        broker_connector: BrokerConnector::from_settings(&settings),
        published,
        feed,
        leader,
        mailbox,
        snapshots,
        settings,
        clock,
        metrics,
        health,
    };
    http::start(ports, context, https).await
}

/// Snapshots hold credentials, and the users of this machine may have no permission in the cluster.
struct NoSnapshots;

impl SnapshotMaker for NoSnapshots {
    fn make(&self) -> BoxedFuture<Result<SnapshotId, Refusal>> {
        let text = "An observer serves no snapshots, because they contain credentials. Name the controllers instead.";
        Box::pin(ready(Err(refusal::invalid_request(text))))
    }
}
