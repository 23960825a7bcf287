//! The HTTP API: requests and responses in JSON, over the same replicated metadata as the Kafka listeners.
//!
//! There are two families of routes: the original YAKt endpoints at the root ([`legacy`]), and `/v1`
//! ([`v1`]). [`v1::deltas`] finds the changes for both. Handlers contain no rules or defaults of Kafka: reads
//! convert the published image ([`v1::json_views`], [`legacy::record_json`]), and the leader decides writes
//! ([`crate::api::yakt_only`]). Errors are `{"error": "a sentence"}`.
//!
//! Every route is one line of the table below. The router, the access check ([`auth`]) and the entry in
//! `/openapi.json` are made from that line.

mod auth;
mod v1;
mod history;
mod legacy;
mod broker_configs;
mod console;
mod console_script;
mod context;
mod health;
mod extractors;
mod metrics_page;
mod openapi;
mod query_parameters;
mod unsupported_query_params;
mod query_warnings;
mod response;
mod connections;
mod csv_format;
mod site_check;

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, post, put};
use axum::{Extension, Router};
use tokio::runtime::{self, Runtime};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::ids::ApiKey;
use crate::rules::authorize::AclOperation::{Alter, ClusterAction, Describe, DescribeConfigs};
use crate::rules::maintenance::demotion_report::DemotionReport;
use crate::rules::maintenance::stop_check::StopReport;
use crate::rules::moves::report::MovesReport;
use crate::rules::policy::report::PolicyReport;
use crate::security::{ListenerSecurity, TokenValidator};
use crate::settings::Settings;
use crate::sockets::BoundPort;

pub use connections::{BODY_BYTES_MAX, CONNECTIONS_MAX, HEADERS_MAX};
pub use context::{HttpContext, SnapshotMaker};
pub use health::is_ready;
pub(crate) use history::change_filter::ChangeFilter;
pub use history::group_by_origin::audit_entries;
pub(crate) use history::group_by_origin::matching_audit_entries;
pub use history::offset_or_time::{OffsetOrTime, parse_offset_or_time};

use auth::authentication::HttpAuthenticator;
use auth::authorization::AuthLayer;
use auth::authorization::RouteAccess;
use auth::authorization::RouteAccess::{Cluster, Each, Nothing, OptionalLogin};
use connections::HttpAcceptor;
use openapi::Route;
use response::HttpError;
use unsupported_query_params::QueryCheck;

/// Deltas and snapshots have everything that is in the log, including secrets.
const SECRETS: RouteAccess = Cluster(ApiKey::FetchSnapshot, Alter);

/// All routes, in the order of the documentation: the path, the required permission, and the handler.
fn routes() -> Vec<Route> {
    vec![
        Route::get("/get_node_info", Cluster(ApiKey::DescribeQuorum, Describe), get(legacy::endpoints::node_info))
            .describe("This node: its address, role, leader and term.")
            .returns::<legacy::endpoints::NodeInfo>(),
        Route::post("/register_broker", Cluster(ApiKey::BrokerRegistration, ClusterAction), post(legacy::endpoints::register_broker))
            .alias("/register")
            .describe("Registers a broker that has no session.")
            .accepts(legacy::endpoints::REGISTER_BROKER)
            .requires(&["name", "fields.brokerId"])
            .returns::<legacy::endpoints::Registered>(),
        Route::get("/get_active_brokers", Cluster(ApiKey::DescribeCluster, Describe), get(legacy::endpoints::active_brokers))
            .alias("/get_all_active_brokers")
            .describe("The brokers that are ALIVE.")
            .returns::<legacy::endpoints::ActiveBrokers>(),
        Route::post("/get_broker_by_id", Cluster(ApiKey::DescribeCluster, Describe), post(legacy::endpoints::broker_by_id))
            .describe("The record of a broker, a closed one too.")
            .read_only()
            .accepts(r#"{"internalUUID": "L8yzvSMmSgCYTYFrEhJw8w"}"#)
            .requires(&["internalUUID"])
            .returns::<legacy::record_json::RecordJson>(),
        Route::post("/create_topic", Each("Create on the cluster or on the topic"), post(legacy::endpoints::create_topic))
            .describe("Creates a topic without partitions.")
            .accepts(legacy::endpoints::CREATE_TOPIC)
            .requires(&["name", "fields.name"])
            .returns::<legacy::endpoints::TopicCreated>(),
        Route::post("/get_topic_by_name", Each("Describe on the topic"), post(legacy::endpoints::topic_by_name))
            .describe("The record of a topic.")
            .read_only()
            .accepts(r#"{"topic_name": "Likes"}"#)
            .requires(&["topic_name"])
            .returns::<legacy::record_json::RecordJson>(),
        Route::post("/create_partition", Each("Alter on the topic"), post(legacy::endpoints::create_partition))
            .describe("Adds one partition to a topic.")
            .accepts(legacy::endpoints::CREATE_PARTITION)
            .requires(&["name", "fields.topicUUID", "fields.partitionId"])
            .returns::<legacy::endpoints::PartitionChanged>(),
        Route::post("/add_replica", Cluster(ApiKey::AlterPartitionReassignments, Alter), post(legacy::endpoints::add_replica))
            .describe("Begins a reassignment that adds replicas.")
            .accepts(legacy::endpoints::ADD_REPLICA)
            .requires(&["name", "fields.partitionId"])
            .returns::<legacy::endpoints::PartitionChanged>(),
        Route::post("/remove_replica", Cluster(ApiKey::AlterPartitionReassignments, Alter), post(legacy::endpoints::remove_replica))
            .describe("Begins a reassignment that removes replicas.")
            .accepts(legacy::endpoints::REMOVE_REPLICA)
            .requires(&["name", "fields.partitionId"])
            .returns::<legacy::endpoints::PartitionChanged>(),
        Route::post("/record_producer", Cluster(ApiKey::AllocateProducerIds, ClusterAction), post(legacy::endpoints::record_producer))
            .alias("/register_producer")
            .describe("Allocates a block of 1,000 producer ids to a broker and gives its first.")
            .accepts(legacy::endpoints::RECORD_PRODUCER)
            .requires(&["name", "fields.brokerId"])
            .returns::<legacy::endpoints::ProducerRecorded>(),
        Route::post("/register_broker_change", Each("ClusterAction on the cluster, and Alter to close a broker"), post(legacy::endpoints::register_broker_change))
            .describe("Changes the address or the status of a broker registered over HTTP.")
            .accepts(legacy::endpoints::CHANGE_BROKER)
            .requires(&["name", "fields.brokerId"])
            .returns::<legacy::record_json::RecordJson>(),
        Route::delete("/unregister_broker", Cluster(ApiKey::UnregisterBroker, Alter), delete(legacy::endpoints::unregister_broker))
            .describe("Unregisters a broker; it is CLOSED and keeps its record. The id may also come as JSON in a body.")
            .parameters(legacy::endpoints::BROKER_ID)
            .requires(&["brokerId"])
            .returns::<legacy::endpoints::MessageJson>(),
        Route::post("/broker_mgmt", SECRETS, post(legacy::changed_records::broker_mgmt))
            .describe("The records that changed since a time or an offset, by key, for brokers.")
            .read_only()
            .accepts(r#"{"timestamp": 1700000000.5}"#)
            .returns_map_of::<legacy::record_json::RecordJson>(),
        Route::post("/client_mgmt", SECRETS, post(legacy::changed_records::client_mgmt))
            .describe("The same for clients: topics, partitions and brokers only.")
            .read_only()
            .accepts(r#"{"offset": 42}"#)
            .returns_map_of::<legacy::record_json::RecordJson>(),
        Route::get("/v1/deltas", SECRETS, get(v1::deltas::since))
            .describe("What changed after an offset or since a time, in the order of offsets.")
            .query::<v1::deltas::DeltasQuery>()
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::deltas::Deltas>(),
        Route::get("/v1/audit", SECRETS, get(history::audit_trail::audit))
            .describe("The audit trail: who changed what.")
            .query::<history::audit_trail::AuditQuery>()
            .returns::<history::audit_trail::AuditJson>()
            .or_csv(csv_format::AUDIT),
        Route::get("/v1/watch", SECRETS, get(history::watch_stream::watch))
            .describe("New audit entries as server-sent events: hello, change, quorum, reset.")
            .query::<history::watch_stream::WatchQuery>()
            .returns_bytes("text/event-stream"),
        Route::get("/v1/diff", SECRETS, get(history::diff::diff))
            .describe("The differences between the states at two moments.")
            .query::<history::diff::DiffQuery>()
            .requires(&["from"])
            .returns::<history::diff::DiffJson>(),
        Route::get("/v1/timeline", SECRETS, get(history::change_histogram::timeline))
            .describe("The number of changes over time.")
            .query::<history::change_histogram::TimelineQuery>()
            .returns::<history::change_histogram::TimelineJson>(),
        Route::get("/v1/time", Cluster(ApiKey::DescribeCluster, Describe), get(history::offset_or_time::time))
            .describe("The time that a text means, in the forms that all routes and commands take.")
            .query::<history::offset_or_time::TimeQuery>()
            .returns::<history::offset_or_time::TimeJson>(),
        Route::get("/v1/quorum", Cluster(ApiKey::DescribeQuorum, Describe), get(v1::cluster_quorum_snapshots::quorum))
            .describe("The quorum as this node sees it; only the leader knows all log positions.")
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::cluster_quorum_snapshots::QuorumJson>(),
        Route::get("/v1/cluster", Cluster(ApiKey::DescribeCluster, Describe), get(v1::cluster_quorum_snapshots::cluster))
            .describe("A summary of the cluster.")
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::cluster_quorum_snapshots::ClusterJson>(),
        Route::get("/v1/health", Cluster(ApiKey::DescribeCluster, Describe), get(v1::cluster_health::health))
            .describe("The problems of the cluster, the most urgent ones first.")
            .returns::<v1::cluster_health::ClusterHealthJson>(),
        Route::get("/v1/brokers", Cluster(ApiKey::DescribeCluster, Describe), get(v1::describe_brokers_acls_users::brokers))
            .describe("The registered brokers, by id.")
            .query::<v1::describe_brokers_acls_users::ListQuery>()
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::describe_brokers_acls_users::BrokersJson>()
            .or_csv(csv_format::BROKERS),
        Route::get("/v1/brokers/{id}/configs", Cluster(ApiKey::DescribeConfigs, DescribeConfigs), get(v1::describe_configs::broker_configs))
            .describe("The configuration that applies to a broker; default: the dynamic defaults of all brokers.")
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::describe_configs::EffectiveConfigsJson>(),
        Route::get("/v1/partitions", Each("Describe on each topic; partitions of other topics are left out"), get(v1::list_partitions::partitions))
            .describe("The partitions of all topics, by condition, broker and topic.")
            .query::<v1::list_partitions::PartitionListQuery>()
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::list_partitions::PartitionsJson>()
            .or_csv(csv_format::ALL_PARTITIONS),
        Route::get("/v1/topics", Each("Describe on each topic; other topics are left out"), get(v1::list_topics::topics))
            .describe("The topics with their state and settings.")
            .query::<v1::list_topics::TopicsQuery>()
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::list_topics::TopicsJson>()
            .or_csv(csv_format::TOPICS),
        Route::get("/v1/topics/{name}", Each("Describe on the topic, and DescribeConfigs to see its configuration"), get(v1::describe_topics::topic))
            .describe("A topic with its configuration and its partitions.")
            .query::<v1::describe_topics::PartitionsQuery>()
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::json_views::TopicDetailsJson>()
            .or_csv(csv_format::PARTITIONS),
        Route::get("/v1/topics/{name}/configs", Each("DescribeConfigs on the topic"), get(v1::describe_configs::topic_configs))
            .describe("The configuration that applies to a topic.")
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::describe_configs::EffectiveConfigsJson>(),
        Route::get("/v1/acls", Cluster(ApiKey::DescribeAcls, Describe), get(v1::describe_brokers_acls_users::acls))
            .describe("The ACLs.")
            .query::<v1::describe_brokers_acls_users::AclsQuery>()
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::describe_brokers_acls_users::AclsJson>()
            .or_csv(csv_format::ACLS),
        Route::get("/v1/users", Cluster(ApiKey::DescribeUserScramCredentials, Describe), get(v1::describe_brokers_acls_users::users))
            .describe("The users with SCRAM credentials.")
            .query::<v1::describe_brokers_acls_users::ListQuery>()
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::describe_brokers_acls_users::UsersJson>()
            .or_csv(csv_format::USERS),
        Route::get("/v1/quotas", Cluster(ApiKey::DescribeClientQuotas, DescribeConfigs), get(v1::describe_configs::quotas))
            .describe("The client quotas.")
            .query::<v1::describe_brokers_acls_users::ListQuery>()
            .query::<history::state_at::StateAtQuery>()
            .returns::<v1::describe_configs::QuotasJson>()
            .or_csv(csv_format::QUOTAS),
        Route::get("/v1/brokers/{id}/can-stop", Cluster(ApiKey::DescribeCluster, Describe), get(v1::maintenance::can_stop))
            .describe("Whether a broker can be stopped now, or several with commas between their ids, and the partitions that a stop would affect.")
            .returns::<StopReport>(),
        Route::get("/v1/controllers/{id}/can-stop", Cluster(ApiKey::DescribeCluster, Describe), get(v1::maintenance::can_stop))
            .describe("The same for controllers: whether a majority of the voters would remain.")
            .returns::<StopReport>(),
        Route::get("/v1/brokers/{id}/demote", Cluster(ApiKey::DescribeCluster, Describe), get(v1::maintenance::demotion))
            .describe("Whether a broker is demoted, and how many leaders still have to move.")
            .returns::<DemotionReport>(),
        Route::post("/v1/brokers/{id}/demote", Each(v1::moves::PERMISSIONS), post(v1::maintenance::demote))
            .describe("Moves leadership off a broker and keeps it off; 409 if if_can_stop is true and the broker cannot be stopped.")
            .parameters(v1::maintenance::IF_CAN_STOP)
            .query::<v1::dry_run::DryRun>()
            .returns::<DemotionReport>(),
        Route::delete("/v1/brokers/{id}/demote", Each(v1::moves::PERMISSIONS), delete(v1::maintenance::demote))
            .describe("Cancels the demotion: the broker is elected where it is the preferred leader, as soon as it is in sync.")
            .query::<v1::dry_run::DryRun>()
            .returns::<DemotionReport>(),
        Route::get("/v1/moves", Cluster(ApiKey::ListPartitionReassignments, Describe), get(v1::moves::moves))
            .describe("The state of the controller's moves: brokers, partitions, progress, why anything waits, and the last result.")
            .returns::<MovesReport>(),
        Route::get("/v1/moves/plan", Each(v1::moves::PERMISSIONS), get(v1::move_plan::plan))
            .describe("The plan of a decommission or a rebalance, as its dry run gives it.")
            .query::<v1::move_plan::PlanQuery>()
            .returns::<MovesReport>(),
        Route::post("/v1/moves", Each(v1::moves::PERMISSIONS), post(v1::moves::change_moves))
            .describe("Pauses or resumes the moves, or changes their throttle.")
            .parameters(v1::moves::PAUSE)
            .parameters(v1::moves::THROTTLE)
            .query::<v1::dry_run::DryRun>()
            .returns::<MovesReport>(),
        Route::post("/v1/brokers/{id}/decommission", Each(v1::moves::PERMISSIONS), post(v1::moves::decommission))
            .describe("Begins to empty a broker, or several with commas between their ids; 409 if some replicas cannot move.")
            .parameters(v1::moves::DECOMMISSION)
            .parameters(v1::moves::THROTTLE)
            .query::<v1::dry_run::DryRun>()
            .returns::<MovesReport>(),
        Route::delete("/v1/brokers/{id}/decommission", Each(v1::moves::PERMISSIONS), delete(v1::moves::decommission))
            .describe("Cancels the decommission: running moves are taken back.")
            .query::<v1::dry_run::DryRun>()
            .returns::<MovesReport>(),
        Route::post("/v1/rebalance", Each(v1::moves::PERMISSIONS), post(v1::moves::rebalance))
            .describe("Begins to spread replicas, bytes and leaders evenly over brokers and racks.")
            .parameters(v1::moves::REBALANCE)
            .parameters(v1::moves::THROTTLE)
            .query::<v1::dry_run::DryRun>()
            .returns::<MovesReport>(),
        Route::delete("/v1/rebalance", Each(v1::moves::PERMISSIONS), delete(v1::moves::rebalance))
            .describe("Cancels the rebalance: running moves are taken back.")
            .query::<v1::dry_run::DryRun>()
            .returns::<MovesReport>(),
        Route::post("/v1/replication-factor", Each(v1::moves::PERMISSIONS), post(v1::moves::replication_factor))
            .describe("Begins to add or remove replicas of topics; 409 if some partitions cannot get the factor.")
            .parameters(v1::moves::FACTOR_TOPICS)
            .parameters(v1::moves::REPLICATION_FACTOR)
            .parameters(v1::moves::THROTTLE)
            .query::<v1::dry_run::DryRun>()
            .returns::<MovesReport>(),
        Route::delete("/v1/replication-factor", Each(v1::moves::PERMISSIONS), delete(v1::moves::replication_factor))
            .describe("Cancels the change of replication factors: running copies are taken back.")
            .parameters(v1::moves::FACTOR_TOPICS)
            .query::<v1::dry_run::DryRun>()
            .returns::<MovesReport>(),
        Route::get("/v1/policy", Cluster(ApiKey::DescribeCluster, Describe), get(v1::policy::policy))
            .describe("The rules for topics, the topics that violate them, and the protected topics.")
            .query::<v1::policy::PolicyQuery>()
            .query::<history::state_at::StateAtQuery>()
            .returns::<PolicyReport>(),
        Route::put("/v1/policy", Each(v1::policy::PERMISSIONS), put(v1::policy::replace))
            .describe("Replaces all rules by those of the properties file in the body.")
            .accepts_text(v1::policy::EXAMPLE)
            .query::<v1::dry_run::DryRun>()
            .returns::<PolicyReport>(),
        Route::delete("/v1/policy", Each(v1::policy::PERMISSIONS), delete(v1::policy::clear))
            .describe("Deletes all rules. Topics that are protected by name stay protected.")
            .query::<v1::dry_run::DryRun>()
            .returns::<PolicyReport>(),
        Route::put("/v1/topics/{name}/protection", Each(v1::policy::PERMISSIONS), put(v1::policy::protection))
            .describe("Protects a topic by name: its deletion and a lower retention are refused.")
            .query::<v1::dry_run::DryRun>()
            .returns::<PolicyReport>(),
        Route::delete("/v1/topics/{name}/protection", Each(v1::policy::PERMISSIONS), delete(v1::policy::protection))
            .describe("Ends the protection by name.")
            .query::<v1::dry_run::DryRun>()
            .returns::<PolicyReport>(),
        Route::post("/v1/snapshots", SECRETS, post(v1::cluster_quorum_snapshots::make_snapshot))
            .describe("Makes a snapshot of the state as it is now.")
            .query::<v1::dry_run::DryRun>()
            .returns::<v1::cluster_quorum_snapshots::SnapshotJson>(),
        Route::post("/v1/plan", Each("the permissions of the planned request"), post(v1::dry_run::plan))
            .describe("A dry run of a Kafka request: its response and the changes that it would make.")
            .read_only()
            .accepts(v1::dry_run::EXAMPLE_BODY)
            .requires(&["api", "request"])
            .returns::<v1::dry_run::PlanJson>(),
        Route::get("/v1/snapshots", SECRETS, get(v1::cluster_quorum_snapshots::snapshots))
            .describe("The available snapshots, oldest first.")
            .returns::<v1::cluster_quorum_snapshots::SnapshotsJson>(),
        Route::get("/v1/snapshots/{id}", SECRETS, get(v1::cluster_quorum_snapshots::snapshot))
            .describe(
                "A snapshot as a Kafka checkpoint file. It contains credentials: 403 if \
                 yakt.http.writes is false, or if no authorizer is set and the user is not in \
                 super.users.",
            )
            .returns_bytes("application/octet-stream"),
        Route::get("/healthz", Nothing, get(health::healthz))
            .describe("Liveness: whether the process responds.")
            .returns::<health::Health>(),
        Route::get("/readyz", Nothing, get(health::readyz))
            .describe("Readiness: 200 if this node has a live quorum and is caught up; else 503.")
            .returns::<health::Health>(),
        Route::get("/metrics", OptionalLogin, get(metrics_page::page))
            .describe("Metrics for Prometheus.")
            .returns_bytes("text/plain"),
        Route::get("/openapi.json", Nothing, get(openapi::page))
            .describe("This document.")
            .returns_bytes("application/json"),
    ]
}

/// The routes of `yakt.http.metrics.listeners`.
const MONITORING: [&str; 3] = ["/metrics", "/healthz", "/readyz"];

/// The router for all routes. `token_validator` checks signed tokens.
pub fn router(context: HttpContext, token_validator: TokenValidator) -> Router {
    let pages =
        Router::new().route("/", get(console::page)).route("/console/{*name}", get(console::asset));
    with_routes(pages, routes(), context, token_validator)
}

/// The router for metrics and health alone.
fn monitoring_router(context: HttpContext, token_validator: TokenValidator) -> Router {
    let mut routes = routes();
    routes.retain(|route| route.paths.iter().any(|path| MONITORING.contains(path)));
    with_routes(Router::new(), routes, context, token_validator)
}

fn with_routes(
    mut router: Router<HttpContext>,
    routes: Vec<Route>,
    context: HttpContext,
    token_validator: TokenValidator,
) -> Router {
    let document = Arc::new(openapi::document(&routes));
    let authenticator = Arc::new(HttpAuthenticator::new(token_validator));
    for route in routes {
        let check = route.query_check();
        let Route { paths, handler, access, .. } = route;
        // The access check comes before the check of the query.
        let handler =
            handler.route_layer(middleware::from_fn_with_state(check, QueryCheck::middleware));
        let layer = AuthLayer {
            context: context.clone(),
            authenticator: Arc::clone(&authenticator),
            access,
        };
        let handler = match access {
            Nothing => handler,
            _ => handler.route_layer(middleware::from_fn_with_state(layer, AuthLayer::authorize)),
        };
        for path in paths {
            router = router.route(path, handler.clone());
        }
    }
    router
        .fallback(async |request: Request| {
            HttpError::not_found(format!("There is no {}.", request.uri().path()))
        })
        .method_not_allowed_fallback(async |request: Request| {
            let text = format!("{} does not take {}.", request.uri().path(), request.method());
            HttpError::new(StatusCode::METHOD_NOT_ALLOWED, text)
        })
        .layer(middleware::from_fn_with_state(context.clone(), request_middleware))
        .layer(Extension(document))
        .layer(Extension(broker_configs::BrokerFileCache::new(&context.settings)))
        .layer(Extension(history::watch_stream::SharedLogReader::default()))
        .layer(Extension(history::state_at::PastStates::new(&context)))
        .layer(Extension(history::work_queue::ListQueue::default()))
        .layer(Extension(v1::list_topics::SharedPolicyCache::default()))
        .layer(Extension(history::audit_trail::SearchQueue::default()))
        .layer(Extension(v1::deltas::poll_scheduler::PollScheduler::default()))
        .layer(Extension(history::log_index::LogIndex::default()))
        .layer(Extension(history::change_histogram::TimelineCounter::default()))
        .layer(Extension(Arc::clone(&context.settings)))
        .layer(Extension(Arc::new(metrics_page::Rates::default())))
        .with_state(context)
}

/// Runs for every request: refuses pages of other sites, waits for the leader if `consistent=true`, and adds
/// the headers that name the state of the response.
async fn request_middleware(
    State(context): State<HttpContext>,
    request: Request,
    next: Next,
) -> Response {
    // If a response names no state, the state before the request counts, so that a client that continues from
    // there misses nothing.
    let stamp = response::end_of(&context.current_state().image);
    let query = request.uri().query().unwrap_or_default();
    let checked =
        site_check::check(&request).map(|()| unsupported_query_params::is_consistent(query));
    let response = match catch_up_if_consistent(&context, checked).await {
        Ok(()) => next.run(request).await,
        Err(error) => error.into_response(),
    };
    let (mut parts, body) = response.into_parts();
    response::set_state_headers(&mut parts.headers, stamp);
    Response::from_parts(parts, body)
}

async fn catch_up_if_consistent(
    context: &HttpContext,
    is_consistent: Result<bool, HttpError>,
) -> Result<(), HttpError> {
    if is_consistent? {
        context.catch_up().await?;
    }
    Ok(())
}

/// The HTTP listeners of a node.
pub struct HttpServer {
    addresses: Vec<SocketAddr>,
    stop: watch::Sender<bool>,
    tasks: Vec<JoinHandle<()>>,
    _worker: Worker,
}

/// The thread that serves HTTP and nothing else, so that a slow response delays neither brokers nor
/// elections.
struct Worker(Option<Runtime>);

impl Worker {
    fn start() -> anyhow::Result<Self> {
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("http")
            .enable_all()
            .build();
        Ok(Self(Some(runtime.context("cannot start the HTTP thread")?)))
    }

    fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let runtime = self.0.as_ref().expect("it goes when the worker is dropped");
        runtime.spawn(task)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // This is dropped in a task, which must not block.
            runtime.shutdown_background();
        }
    }
}

impl HttpServer {
    /// The actual addresses of the listeners.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Stops accepting connections, and returns when the running responses have ended.
    pub async fn stop(&mut self) {
        // This fails if all listeners have ended already.
        let _ = self.stop.send(true);
        for task in self.tasks.drain(..) {
            let _ = task.await;
        }
    }
}

/// Binds the ports of all HTTP listeners. An error names the port that is not available.
pub async fn bind(settings: &Settings) -> anyhow::Result<Vec<BoundPort>> {
    let mut ports = Vec::new();
    for listener in settings.all_http_listeners() {
        ports.push(BoundPort::take(listener.to_string(), &listener.host, listener.port).await?);
    }
    Ok(ports)
}

/// Serves the ports of [`bind`] until [`HttpServer::stop`]. `guard` is for the `https://` listeners.
pub async fn start(
    ports: Vec<BoundPort>,
    context: HttpContext,
    security: ListenerSecurity,
) -> anyhow::Result<HttpServer> {
    let (stop, shutdown) = watch::channel(false);
    let mut addresses = Vec::new();
    let mut tasks = Vec::new();
    let listeners: Vec<_> = context.settings.all_http_listeners().cloned().collect();
    let api_listener_count = context.settings.yakt_http_listeners.len();
    let monitoring = (listeners.len() > api_listener_count)
        .then(|| monitoring_router(context.clone(), security.token_validator.clone()));
    let router = router(context, security.token_validator.clone());
    let worker = Worker::start()?;
    for (index, (port, listener)) in ports.into_iter().zip(listeners).enumerate() {
        let router = monitoring.as_ref().filter(|_| index >= api_listener_count).unwrap_or(&router);
        let security = if listener.is_tls { security.clone() } else { ListenerSecurity::default() };
        let acceptor = HttpAcceptor { listener, security, router: router.clone() };
        // The socket belongs to the runtime that serves it.
        let listening = worker.spawn(async move { port.listen() });
        let socket = listening.await.context("the HTTP thread ended")??;
        addresses.push(socket.local_addr().context("a listener has no address")?);
        tasks.push(worker.spawn(connections::serve(socket, acceptor, shutdown.clone())));
    }
    Ok(HttpServer { addresses, stop, tasks, _worker: worker })
}
