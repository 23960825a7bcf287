//! The HTTP API: requests and responses in JSON, over the same replicated metadata as the Kafka listeners.
//!
//! There are two families of routes: the original YAKt endpoints at the root ([`legacy`]), and `/v1`
//! ([`v1`]). [`v1::deltas`] finds the changes for both. Handlers contain no rules or defaults of Kafka: reads
//! convert the published image ([`v1::json_views`], [`legacy::record_json`]), and the leader decides writes
//! ([`yakt_core::api::yakt_only`]). Errors are `{"error": "a sentence"}`.
//!
//! Every route is one line of the table below. The router, the access check ([`auth`]) and the entry in
//! `/openapi.json` are made from that line.

mod auth;
mod v1;
mod history;
mod legacy;
pub(crate) mod broker_configs;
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
mod read_confirmation;
mod response;
mod connection_activity;
mod connections;
mod csv_format;
mod deferred_response;
mod held_responses;
mod open_connections;
mod paced_body;
mod page_cursor;
mod unread_body;
mod site_check;
mod size_measurement;
mod unknown_routes;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use axum::Router;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{Extensions, Method};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, post, put};
use futures::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::security::operator_token::{OperatorToken, TokenFiles};
use crate::security::{ListenerSecurity, TokenValidator};
use crate::system::sockets::BoundPort;
use crate::system::worker_threads::WorkerThreads;
use yakt_core::base::ids::ApiKey;
use yakt_core::moves::report::MovesReport;
use yakt_core::rules::access::authorize::AclOperation::{
    Alter, ClusterAction, Describe, DescribeConfigs,
};
use yakt_core::rules::elections::offline_partitions::election_plan::ElectReport;
use yakt_core::rules::maintenance::demotion_report::DemotionReport;
use yakt_core::rules::maintenance::stop_check::StopReport;
use yakt_core::rules::policy::report::PolicyReport;
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::HttpListener;

pub use connections::{BODY_BYTES_MAX, HEADERS_MAX};
pub use context::{NodeContext, SnapshotMaker};
pub(crate) use health::is_ready;
pub(crate) use health::unready_reason;
pub(crate) use history::change_filter::ChangeFilter;
pub(crate) use history::group_by_origin::audit_entries;
pub(crate) use history::offset_or_time::OffsetOrTime;

use auth::authentication::HttpAuthenticator;
use auth::authorization::AuthLayer;
use auth::authorization::RouteAccess;
use auth::authorization::RouteAccess::{Cluster, Each, Login, Nothing, OptionalLogin};
use auth::hidden_kinds::HiddenKind;
use auth::hidden_kinds::HiddenKind::{
    BrokerConfigs, Brokers, GroupConfigs, ProducerIds, TopicConfigs, Topics,
};
use connections::HttpAcceptor;
use openapi::Route;
use read_confirmation::ReadRule::{Confirmed, History, Unconfirmed};
use read_confirmation::{ReadConfirmations, ReadRule};
use unsupported_query_params::QueryCheck;

/// Each caller gets the changes that it may describe.
const CHANGES: RouteAccess = Each(auth::reader_rights::PERMISSIONS);
/// Snapshots have everything that is in the log, including secrets.
const SECRETS: RouteAccess = Cluster(ApiKey::FetchSnapshot, Alter);

/// All routes, in the order of the documentation: the path, the required permission, and the handler.
fn all_routes() -> Vec<Route> {
    vec![
        Route::get("/get_node_info", Cluster(ApiKey::DescribeQuorum, Describe), get(legacy::endpoints::get_node_info))
            .with_read_rule(Unconfirmed)
            .with_description("This node: its address, role, leader and term.")
            .with_response_type::<legacy::endpoints::NodeInfo>(),
        Route::post("/register_broker", Cluster(ApiKey::BrokerRegistration, ClusterAction), post(legacy::endpoints::register_broker))
            .with_alias("/register")
            .with_description("Registers a broker that has no session. Kafka clients connect to its host and port, so give it those of a controller unless it listens itself.")
            .with_record_body(&legacy::record_json::BROKER, legacy::endpoints::REGISTER_BROKER)
            .with_required_names(&["name", "fields.brokerId"])
            .with_response_type::<legacy::endpoints::Registered>(),
        Route::get("/get_active_brokers", Cluster(ApiKey::DescribeCluster, Describe), get(legacy::endpoints::get_active_brokers))
            .with_alias("/get_all_active_brokers")
            .with_description("The brokers that are ALIVE.")
            .with_response_type::<legacy::endpoints::ActiveBrokers>(),
        Route::post("/get_broker_by_id", Cluster(ApiKey::DescribeCluster, Describe), post(legacy::endpoints::get_broker_by_id))
            .with_description("The record of a broker, a closed one too.")
            .mark_read_only()
            .with_body(legacy::endpoints::BROKER_LOOKUP, r#"{"internalUUID": "L8yzvSMmSgCYTYFrEhJw8w"}"#)
            .with_response_type::<legacy::record_json::RecordJson>(),
        Route::post("/create_topic", Each(v1::create_topic::PERMISSION), post(legacy::endpoints::create_topic))
            .with_description("Creates a topic without partitions. Kafka's tools fail on it until /create_partition has added partition 0. POST /v1/topics creates a whole topic.")
            .with_record_body(&legacy::record_json::TOPIC, legacy::endpoints::CREATE_TOPIC)
            .with_required_names(&["name", "fields.name"])
            .with_response_type::<legacy::endpoints::TopicCreated>(),
        Route::post("/get_topic_by_name", Each("Describe on the topic"), post(legacy::endpoints::get_topic_by_name))
            .with_description("The record of a topic.")
            .mark_read_only()
            .with_body(legacy::endpoints::TOPIC_LOOKUP, r#"{"topic_name": "Likes"}"#)
            .with_required_names(&["topic_name"])
            .with_response_type::<legacy::record_json::RecordJson>(),
        Route::post("/create_partition", Each("Alter on the topic"), post(legacy::endpoints::create_partition))
            .with_description("Adds one partition to a topic. While a Kafka broker is registered, it refuses an id that would leave a new gap.")
            .with_record_body(&legacy::record_json::PARTITION, legacy::endpoints::CREATE_PARTITION)
            .with_required_names(&["name", "fields.topicUUID", "fields.partitionId"])
            .with_response_type::<legacy::endpoints::PartitionChanged>(),
        Route::post("/add_replica", Cluster(ApiKey::AlterPartitionReassignments, Alter), post(legacy::endpoints::add_replica))
            .with_description("Begins a reassignment that adds replicas.")
            .with_record_body(&legacy::record_json::PARTITION, legacy::endpoints::ADD_REPLICA)
            .with_required_names(&["name", "fields.partitionId"])
            .with_response_type::<legacy::endpoints::PartitionChanged>(),
        Route::post("/remove_replica", Cluster(ApiKey::AlterPartitionReassignments, Alter), post(legacy::endpoints::remove_replica))
            .with_description("Begins a reassignment that removes replicas.")
            .with_record_body(&legacy::record_json::PARTITION, legacy::endpoints::REMOVE_REPLICA)
            .with_required_names(&["name", "fields.partitionId"])
            .with_response_type::<legacy::endpoints::PartitionChanged>(),
        Route::post("/alter_partition", Cluster(ApiKey::AlterPartition, ClusterAction), post(legacy::alter_partition::alter_partition))
            .with_description("Reports the ISR of a partition whose leader was registered over HTTP. That can complete a reassignment.")
            .with_record_body(&legacy::record_json::PARTITION, legacy::alter_partition::EXAMPLE)
            .with_required_names(&["name", "fields.topicUUID", "fields.partitionId", "fields.partitionEpoch"])
            .with_response_type::<legacy::endpoints::PartitionChanged>(),
        Route::post("/record_producer", Cluster(ApiKey::AllocateProducerIds, ClusterAction), post(legacy::endpoints::allocate_producer_ids))
            .with_alias("/register_producer")
            .with_description("Allocates a block of 1,000 producer ids to a broker and gives its first.")
            .with_record_body(&legacy::record_json::PRODUCER_IDS, legacy::endpoints::RECORD_PRODUCER)
            .with_required_names(&["name", "fields.brokerId"])
            .with_response_type::<legacy::endpoints::ProducerRecorded>(),
        Route::post("/register_broker_change", Each("ClusterAction on the cluster, and Alter to close a broker"), post(legacy::endpoints::register_broker_change))
            .with_description("Changes the address or the status of a broker registered over HTTP.")
            .with_record_body(&legacy::record_json::BROKER_CHANGE, legacy::endpoints::CHANGE_BROKER)
            .with_required_names(&["name", "fields.brokerId"])
            .with_response_type::<legacy::record_json::RecordJson>(),
        Route::delete("/unregister_broker", Cluster(ApiKey::UnregisterBroker, Alter), delete(legacy::endpoints::unregister_broker))
            .with_description("Unregisters a broker; it is CLOSED and keeps its record. The id may also come as JSON in a body.")
            .with_parameters(legacy::endpoints::BROKER_ID)
            .with_required_names(&["brokerId"])
            .with_response_type::<legacy::endpoints::MessageJson>(),
        Route::post("/broker_mgmt", CHANGES, post(legacy::changed_records::post_broker_mgmt))
            .with_description("The records that changed since a time or an offset, by key, for brokers.")
            .mark_read_only()
            .with_body(legacy::changed_records::CURSOR, r#"{"timestamp": 1700000000.5}"#)
            .with_map_response::<legacy::record_json::RecordJson>()
            .with_hidden(&[Topics, Brokers, ProducerIds]),
        Route::post("/client_mgmt", CHANGES, post(legacy::changed_records::post_client_mgmt))
            .with_description("The same for clients: topics, partitions and brokers only.")
            .mark_read_only()
            .with_body(legacy::changed_records::CURSOR, r#"{"offset": 42}"#)
            .with_map_response::<legacy::record_json::RecordJson>()
            .with_hidden(&[Topics, Brokers]),
        Route::get("/v1/deltas", CHANGES, get(v1::deltas::get_deltas))
            .with_description("What changed after an offset or since a time, in the order of offsets.")
            .with_query::<v1::deltas::DeltasQuery>()
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::deltas::Deltas>()
            .with_hidden(HiddenKind::ALL),
        Route::get("/v1/audit", CHANGES, get(history::audit_trail::get_audit))
            .with_read_rule(History)
            .with_description("The audit trail: who changed what.")
            .with_query::<history::audit_trail::AuditQuery>()
            .with_response_type::<history::audit_trail::AuditJson>()
            .with_csv_format(csv_format::AUDIT)
            .with_hidden(HiddenKind::ALL),
        Route::get("/v1/watch", CHANGES, get(history::watch_stream::get_watch_stream))
            .with_read_rule(History)
            .with_description("New audit entries as server-sent events: hello, change, quorum, reset, warning.")
            .with_query::<history::watch_stream::WatchQuery>()
            .with_bytes_response("text/event-stream")
            .with_hidden(HiddenKind::ALL),
        Route::get("/v1/diff", CHANGES, get(history::diff::get_diff))
            .with_read_rule(History)
            .with_description("The differences between the states at two moments.")
            .with_query::<history::diff::DiffQuery>()
            .with_required_names(&["from"])
            .with_response_type::<history::diff::DiffJson>()
            .with_hidden(HiddenKind::ALL),
        Route::get("/v1/timeline", CHANGES, get(history::change_histogram::get_timeline))
            .with_read_rule(History)
            .with_description("The number of changes over time.")
            .with_query::<history::change_histogram::TimelineQuery>()
            .with_response_type::<history::change_histogram::TimelineJson>()
            .with_hidden(HiddenKind::ALL),
        Route::get("/v1/login", Login, get(auth::login::get_login))
            .with_read_rule(Unconfirmed)
            .with_description("The user of this request, and how it has logged in.")
            .with_response_type::<auth::login::LoginJson>(),
        Route::get("/v1/time", Login, get(history::offset_or_time::get_time))
            .with_read_rule(Unconfirmed)
            .with_description("The time that a text means, in the forms that all routes and commands take.")
            .with_query::<history::offset_or_time::TimeQuery>()
            .with_response_type::<history::offset_or_time::TimeJson>(),
        Route::get("/v1/quorum", Cluster(ApiKey::DescribeQuorum, Describe), get(v1::cluster_quorum_snapshots::get_quorum))
            .with_read_rule(Unconfirmed)
            .with_description("The quorum as this node sees it; only the leader knows all log positions.")
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::cluster_quorum_snapshots::QuorumJson>(),
        Route::get("/v1/cluster", Cluster(ApiKey::DescribeCluster, Describe), get(v1::cluster_quorum_snapshots::get_cluster))
            .with_description("A summary of the cluster.")
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::cluster_quorum_snapshots::ClusterJson>(),
        Route::get("/v1/health", Cluster(ApiKey::DescribeQuorum, Describe), get(v1::cluster_health::get_health))
            .with_read_rule(Unconfirmed)
            .with_description("The problems of the cluster, the most urgent ones first.")
            .with_response_type::<v1::cluster_health::ClusterHealthJson>()
            .with_hidden(&[Topics, TopicConfigs, BrokerConfigs]),
        Route::get("/v1/brokers", Cluster(ApiKey::DescribeCluster, Describe), get(v1::describe_brokers_acls_users::get_brokers))
            .with_description("The registered brokers, by id.")
            .with_query::<v1::describe_brokers_acls_users::BrokersQuery>()
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::describe_brokers_acls_users::BrokersJson>()
            .with_csv_format(csv_format::BROKERS),
        Route::get("/v1/brokers/{id}/configs", Cluster(ApiKey::DescribeConfigs, DescribeConfigs), get(v1::describe_configs::get_broker_configs))
            .with_description("The configuration that applies to a broker; default: the dynamic defaults of all brokers.")
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::describe_configs::EffectiveConfigsJson>()
            .with_hidden(&[Topics]),
        Route::get("/v1/disks", Cluster(ApiKey::DescribeLogDirs, Describe), get(v1::disks::get_disks))
            .with_description("The log directories of the brokers, with their sizes and their free space, as the brokers report them.")
            .with_response_type::<v1::disks::DisksJson>(),
        Route::get("/v1/partitions", Each("Describe on each topic; partitions of other topics are left out"), get(v1::list_partitions::list_partitions))
            .with_description("The partitions of all topics, by condition, broker and topic.")
            .with_query::<v1::list_partitions::PartitionListQuery>()
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::list_partitions::PartitionsJson>()
            .with_csv_format(csv_format::ALL_PARTITIONS)
            .with_hidden(&[Topics]),
        Route::get("/v1/topics", Each("Describe on each topic; other topics are left out. Sizes need Describe on the cluster"), get(v1::list_topics::list_topics))
            .with_description("The topics with their state and settings, and on request their sizes.")
            .with_query::<v1::list_topics::TopicsQuery>()
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::list_topics::TopicsJson>()
            .with_csv_format(csv_format::TOPICS)
            .with_hidden(&[Topics, TopicConfigs]),
        Route::post("/v1/topics", Each(v1::create_topic::PERMISSION), post(v1::create_topic::create_topic))
            .with_description("Creates a topic with its partitions, as Kafka's CreateTopics does; 409 if the topic exists.")
            .with_body(v1::create_topic::FIELDS, v1::create_topic::EXAMPLE)
            .with_required_names(&["name"])
            .with_response_type::<v1::create_topic::CreatedTopicJson>(),
        Route::get("/v1/topics/{name}", Each("Describe on the topic, and DescribeConfigs to see its configuration"), get(v1::describe_topics::get_topic))
            .with_description("A topic with its configuration and its partitions.")
            .with_query::<v1::describe_topics::PartitionsQuery>()
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::json_views::TopicDetailsJson>()
            .with_csv_format(csv_format::PARTITIONS)
            .with_hidden(&[TopicConfigs]),
        Route::get("/v1/topics/{name}/configs", Each("DescribeConfigs on the topic"), get(v1::describe_configs::get_topic_configs))
            .with_description("The configuration that applies to a topic.")
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::describe_configs::EffectiveConfigsJson>(),
        Route::get("/v1/acls", Cluster(ApiKey::DescribeAcls, Describe), get(v1::describe_brokers_acls_users::get_acls))
            .with_description("The ACLs.")
            .with_query::<v1::describe_brokers_acls_users::AclsQuery>()
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::describe_brokers_acls_users::AclsJson>()
            .with_csv_format(csv_format::ACLS),
        Route::get("/v1/users", Cluster(ApiKey::DescribeUserScramCredentials, Describe), get(v1::describe_brokers_acls_users::list_users))
            .with_description("The users with SCRAM credentials.")
            .with_query::<v1::describe_brokers_acls_users::ListQuery>()
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::describe_brokers_acls_users::UsersJson>()
            .with_csv_format(csv_format::USERS),
        Route::get("/v1/quotas", Cluster(ApiKey::DescribeClientQuotas, DescribeConfigs), get(v1::describe_configs::list_quotas))
            .with_description("The client quotas.")
            .with_query::<v1::describe_brokers_acls_users::ListQuery>()
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<v1::describe_configs::QuotasJson>()
            .with_csv_format(csv_format::QUOTAS),
        Route::get("/v1/brokers/{id}/can-stop", Cluster(ApiKey::DescribeCluster, Describe), get(v1::maintenance::get_stop_report))
            .with_description("Whether a broker can be stopped now, or several with commas between their ids, and the partitions that a stop would affect.")
            .with_parameters(v1::maintenance::CAN_STOP)
            .with_response_type::<StopReport>()
            .with_hidden(&[Topics, TopicConfigs]),
        Route::get("/v1/controllers/{id}/can-stop", Cluster(ApiKey::DescribeCluster, Describe), get(v1::maintenance::get_stop_report))
            .with_description("The same for controllers: whether a majority of the voters would remain.")
            .with_parameters(v1::maintenance::CAN_STOP)
            .with_response_type::<StopReport>(),
        Route::get("/v1/brokers/{id}/demote", Cluster(ApiKey::DescribeCluster, Describe), get(v1::maintenance::get_demotion))
            .with_description("Whether a broker is demoted, and how many leaders still have to move.")
            .with_response_type::<DemotionReport>()
            .with_hidden(&[Topics]),
        Route::post("/v1/brokers/{id}/demote", Each(v1::moves::PERMISSIONS), post(v1::maintenance::change_demotion))
            .with_description("Moves leadership off a broker and keeps it off; 409 if if_can_stop is true and the broker cannot be stopped.")
            .with_parameters(v1::maintenance::IF_CAN_STOP)
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<DemotionReport>()
            .with_hidden(&[Topics]),
        Route::delete("/v1/brokers/{id}/demote", Each(v1::moves::PERMISSIONS), delete(v1::maintenance::change_demotion))
            .with_description("Cancels the demotion: the broker is elected where it is the preferred leader, when it has caught up on all its replicas.")
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<DemotionReport>()
            .with_hidden(&[Topics]),
        Route::get("/v1/elect", Cluster(ApiKey::DescribeCluster, Describe), get(v1::elect::elect_leaders))
            .with_description("The partitions without a leader: their candidates, the ends of their logs, and what an election could lose.")
            .with_parameters(v1::elect::SELECTION)
            .with_response_type::<ElectReport>()
            .with_hidden(&[Topics]),
        Route::post("/v1/elect", Each("Alter on the cluster"), post(v1::elect::elect_leaders))
            .with_description("Elects the best running replica of each partition without a leader. That can lose acknowledged records.")
            .with_parameters(v1::elect::SELECTION)
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<ElectReport>()
            .with_hidden(&[Topics]),
        Route::get("/v1/moves", Cluster(ApiKey::ListPartitionReassignments, Describe), get(v1::moves::get_moves))
            .with_description("The state of the controller's moves: brokers, partitions, progress, why anything waits, and the last result.")
            .with_response_type::<MovesReport>(),
        Route::get("/v1/moves/plan", Each(v1::moves::PERMISSIONS), get(v1::move_plan::get_move_plan))
            .with_description("The plan of a decommission or a rebalance, as its dry run gives it.")
            .with_query::<v1::move_plan::PlanQuery>()
            .with_response_type::<MovesReport>(),
        Route::post("/v1/moves", Each(v1::moves::PERMISSIONS), post(v1::moves::change_moves))
            .with_description("Pauses or resumes the moves, or changes their throttle.")
            .with_parameters(v1::moves::PAUSE)
            .with_parameters(v1::moves::LIMITS)
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<MovesReport>(),
        Route::post("/v1/brokers/{id}/decommission", Each(v1::moves::PERMISSIONS), post(v1::moves::change_decommission))
            .with_description("Begins to empty a broker, or several with commas between their ids; 409 if some replicas cannot move.")
            .with_parameters(v1::moves::DECOMMISSION)
            .with_parameters(v1::moves::LIMITS)
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<MovesReport>(),
        Route::delete("/v1/brokers/{id}/decommission", Each(v1::moves::PERMISSIONS), delete(v1::moves::change_decommission))
            .with_description("Cancels the decommission: running moves are taken back.")
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<MovesReport>(),
        Route::post("/v1/rebalance", Each(v1::moves::PERMISSIONS), post(v1::moves::change_rebalance))
            .with_description("Begins to spread replicas, bytes and leaders evenly over brokers and racks.")
            .with_parameters(v1::moves::REBALANCE)
            .with_parameters(v1::moves::LIMITS)
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<MovesReport>(),
        Route::delete("/v1/rebalance", Each(v1::moves::PERMISSIONS), delete(v1::moves::change_rebalance))
            .with_description("Cancels the rebalance: running moves are taken back.")
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<MovesReport>(),
        Route::post("/v1/replication-factor", Each(v1::moves::PERMISSIONS), post(v1::moves::change_replication_factor))
            .with_description("Begins to add or remove replicas of topics; 409 if some partitions cannot get the factor.")
            .with_parameters(v1::moves::FACTOR_TOPICS)
            .with_parameters(v1::moves::REPLICATION_FACTOR)
            .with_parameters(v1::moves::LIMITS)
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<MovesReport>(),
        Route::delete("/v1/replication-factor", Each(v1::moves::PERMISSIONS), delete(v1::moves::change_replication_factor))
            .with_description("Cancels the change of replication factors: running copies are taken back.")
            .with_parameters(v1::moves::FACTOR_TOPICS)
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<MovesReport>(),
        Route::get("/v1/policy", Cluster(ApiKey::DescribeCluster, Describe), get(v1::policy::get_policy))
            .with_description("The rules for topics, the topics that violate them, and the protected topics.")
            .with_query::<v1::policy::PolicyQuery>()
            .with_query::<history::state_at::StateAtQuery>()
            .with_response_type::<PolicyReport>()
            .with_hidden(&[Topics, TopicConfigs]),
        Route::put("/v1/policy", Each(v1::policy::PERMISSIONS), put(v1::policy::replace_policy))
            .with_description("Replaces all rules by those of the properties file in the body.")
            .with_text_example(v1::policy::EXAMPLE)
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<PolicyReport>()
            .with_hidden(&[Topics, TopicConfigs]),
        Route::delete("/v1/policy", Each(v1::policy::PERMISSIONS), delete(v1::policy::clear_policy))
            .with_description("Deletes all rules. Topics that are protected by name stay protected.")
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<PolicyReport>()
            .with_hidden(&[Topics, TopicConfigs]),
        Route::put("/v1/topics/{name}/protection", Each(v1::policy::PERMISSIONS), put(v1::policy::change_topic_protection))
            .with_description("Protects a topic by name: its deletion and a lower retention are refused.")
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<PolicyReport>(),
        Route::delete("/v1/topics/{name}/protection", Each(v1::policy::PERMISSIONS), delete(v1::policy::change_topic_protection))
            .with_description("Ends the protection by name.")
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<PolicyReport>(),
        Route::post("/v1/snapshots", SECRETS, post(v1::cluster_quorum_snapshots::create_snapshot))
            .with_read_rule(Confirmed)
            .with_description("Makes a snapshot of the state as it is now.")
            .with_query::<v1::dry_run::DryRun>()
            .with_response_type::<v1::cluster_quorum_snapshots::SnapshotJson>(),
        Route::post("/v1/plan", Each("the permissions of the planned request"), post(v1::dry_run::plan_request))
            .with_description("A dry run of a Kafka request: its response and the changes that it would make.")
            .mark_read_only()
            .with_body(v1::dry_run::FIELDS, v1::dry_run::EXAMPLE_BODY)
            .with_required_names(&["api", "request"])
            .with_response_type::<v1::dry_run::PlanJson>()
            .with_hidden(&[TopicConfigs, GroupConfigs, BrokerConfigs]),
        Route::get("/v1/snapshots", SECRETS, get(v1::cluster_quorum_snapshots::list_snapshots))
            .with_read_rule(Unconfirmed)
            .with_description("The available snapshots, oldest first.")
            .with_response_type::<v1::cluster_quorum_snapshots::SnapshotsJson>(),
        Route::get("/v1/snapshots/{id}", SECRETS, get(v1::cluster_quorum_snapshots::download_snapshot))
            .with_read_rule(Unconfirmed)
            .with_description(
                "A snapshot as a Kafka checkpoint file. It contains credentials: 403 if \
                 yakt.http.writes is false, or if no authorizer is set and the user who has logged \
                 in is not in super.users.",
            )
            .with_bytes_response("application/octet-stream"),
        Route::get("/healthz", Nothing, get(health::get_healthz))
            .with_read_rule(Unconfirmed)
            .with_description("Liveness: whether the process responds.")
            .with_response_type::<health::Health>(),
        Route::get("/readyz", Nothing, get(health::get_readyz))
            .with_read_rule(Unconfirmed)
            .with_description("Readiness: 200 if this node has a live quorum and is caught up; else 503.")
            .with_response_type::<health::Health>(),
        Route::get("/metrics", OptionalLogin, get(metrics_page::get_metrics))
            .with_read_rule(Unconfirmed)
            .with_description("Metrics for Prometheus.")
            .with_bytes_response("text/plain"),
        Route::get("/openapi.json", Nothing, get(openapi::get_openapi_document))
            .with_read_rule(Unconfirmed)
            .with_description("This document.")
            .with_bytes_response("application/json"),
    ]
}

/// The routes of `yakt.http.metrics.listeners`.
const MONITORING: [&str; 3] = ["/metrics", "/healthz", "/readyz"];

/// The router for all routes. `token_validator` checks signed tokens.
pub fn router(context: NodeContext, token_validator: TokenValidator) -> Router {
    api_router(context, HttpAuthenticator::new(token_validator, OperatorToken::generate()))
}

fn api_router(context: NodeContext, authenticator: HttpAuthenticator) -> Router {
    let pages = Router::new()
        .route("/", get(console::get_console_page))
        .route("/console/{*name}", get(console::get_console_asset));
    build_router(pages, all_routes(), context, authenticator)
}

/// The router for metrics and health alone.
fn monitoring_router(context: NodeContext, authenticator: HttpAuthenticator) -> Router {
    let mut routes = all_routes();
    routes.retain(|route| route.paths.iter().any(|path| MONITORING.contains(path)));
    build_router(Router::new(), routes, context, authenticator)
}

fn build_router(
    mut router: Router<Arc<NodeContext>>,
    routes: Vec<Route>,
    context: NodeContext,
    authenticator: HttpAuthenticator,
) -> Router {
    // axum clones the state at each layer of each request.
    let context = Arc::new(context);
    let authenticator = Arc::new(authenticator);
    let mut extensions = shared_extensions(&context);
    extensions.insert(unknown_routes::KnownRoutes::new(&routes));
    let mut read_rules = BTreeMap::new();
    for route in routes {
        for path in &route.paths {
            read_rules
                .entry(*path)
                .or_insert_with(Vec::new)
                .push((route.method, route.read_rule()));
        }
        let check = Arc::new(route.query_check());
        let Route { paths, handler, access, .. } = route;
        // The access check comes before the check of the query.
        let handler = handler.route_layer(middleware::from_fn_with_state(
            check,
            QueryCheck::reject_unsupported_params,
        ));
        let layer = Arc::new(AuthLayer {
            context: context.clone(),
            authenticator: Arc::clone(&authenticator),
            access,
        });
        let handler = match access {
            Nothing => handler,
            _ => handler.route_layer(middleware::from_fn_with_state(layer, AuthLayer::authorize)),
        };
        for path in paths {
            router = router.route(path, handler.clone());
        }
    }
    let shared = Arc::new(RouterShared {
        context: context.clone(),
        extensions,
        read_rules,
        confirmations: ReadConfirmations::default(),
    });
    router
        .fallback(unknown_routes::refuse_path)
        .method_not_allowed_fallback(unknown_routes::refuse_method)
        .layer(middleware::from_fn_with_state(shared, |State(shared), request, next_handler| {
            // The box is freed before a deferred response waits.
            Box::pin(request_middleware(shared, request, next_handler))
                .then(deferred_response::resolve)
        }))
        .with_state(context)
}

/// What all requests of a router share.
struct RouterShared {
    context: Arc<NodeContext>,
    extensions: Extensions,
    /// By path, for each method.
    read_rules: BTreeMap<&'static str, Vec<(&'static str, ReadRule)>>,
    confirmations: ReadConfirmations,
}

impl RouterShared {
    /// The pages of the console and the errors for unknown routes show no state.
    fn read_rule(&self, request: &Request) -> ReadRule {
        let method =
            if request.method() == Method::HEAD { "get" } else { request.method().as_str() };
        let rules = request
            .extensions()
            .get::<MatchedPath>()
            .and_then(|path| self.read_rules.get(path.as_str()));
        let rule = rules.into_iter().flatten().find(|(name, _)| name.eq_ignore_ascii_case(method));
        rule.map_or(Unconfirmed, |(_, rule)| *rule)
    }
}

/// The caches and queues of the handlers. They have no layers of their own, because axum clones all
/// inner layers at each layer of each request.
fn shared_extensions(context: &NodeContext) -> Extensions {
    let mut extensions = Extensions::new();
    let connector = context.broker_connector.clone();
    extensions.insert(crate::client::broker_files::BrokerFileCache::with_connector(connector));
    extensions.insert(auth::reader_rights::RightsCache::new(context));
    extensions.insert(size_measurement::SizeCache::new(context));
    extensions.insert(history::watch_stream::SharedLogReader::default());
    extensions.insert(history::state_at::PastStates::new(context));
    extensions.insert(history::work_queue::ListQueue::default());
    extensions.insert(v1::list_topics::SharedPolicyCache::default());
    extensions.insert(history::audit_trail::SearchQueue::default());
    extensions.insert(v1::deltas::poll_scheduler::PollScheduler::default());
    extensions.insert(history::log_index::LogIndex::default());
    extensions.insert(history::deleted_names::DeletedNames::default());
    extensions.insert(history::change_histogram::TimelineCounter::default());
    extensions.insert(Arc::new(metrics_page::Rates::default()));
    extensions
}

/// Runs for every request: refuses pages of other sites, lets the leader confirm a read, and adds the headers that name the
/// state of the response. The confirmation comes before the login, so that passwords and ACLs are current too.
async fn request_middleware(
    shared: Arc<RouterShared>,
    mut request: Request,
    next_handler: Next,
) -> Response {
    let context = &shared.context;
    request.extensions_mut().insert(Arc::clone(&context.settings));
    let mut admission = site_check::reject_cross_site_request(&request);
    if admission.is_ok() {
        let rule = shared.read_rule(&request);
        admission = shared.confirmations.confirm_request(context, rule, &mut request).await;
    }
    // If a response names no state, the state before the handler counts, so that a client that continues from
    // there misses nothing.
    let stamp = response::end_stamp(&context.current_state().image);
    // The shared table has room for the others, so nothing is hashed twice.
    let own_extensions = std::mem::replace(request.extensions_mut(), shared.extensions.clone());
    request.extensions_mut().extend(own_extensions);
    let response = match admission {
        Ok(()) => next_handler.run(request).await,
        Err(error) => error.into_response(),
    };
    deferred_response::map(response, move |mut response| {
        response::set_state_headers(response.headers_mut(), stamp);
        site_check::forbid_embedding(response.headers_mut());
        response
    })
}

/// The HTTP listeners of a node.
pub struct HttpServer {
    addresses: Vec<SocketAddr>,
    shutdown_sender: watch::Sender<bool>,
    tasks: Vec<JoinHandle<()>>,
    operator_token: OperatorToken,
    /// The first listener with all routes, as the programs of this machine reach its socket.
    local_listener: Option<HttpListener>,
    token_files: Option<TokenFiles>,
    /// It serves HTTP and nothing else, so that a slow response delays neither brokers nor elections.
    _worker: WorkerThreads,
}

impl HttpServer {
    /// The actual addresses of the listeners.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The token that gives full access to these listeners.
    pub fn operator_token(&self) -> &str {
        self.operator_token.secret_text()
    }

    /// Keeps the token in this directory until the listeners stop. A controller must also run without that file.
    pub(crate) fn publish_token(&mut self, directory: &Path) {
        let Some(listener) = &self.local_listener else { return };
        match self.operator_token.publish(directory, listener) {
            Ok(files) => self.token_files = Some(files),
            Err(error) => {
                tracing::warn!("The token for HTTP is not available until a restart: {error:#}")
            }
        }
    }

    /// Stops accepting connections, and returns when the running responses have ended.
    pub async fn stop(&mut self) {
        self.token_files = None;
        // This fails if all listeners have ended already.
        let _ = self.shutdown_sender.send(true);
        for task in self.tasks.drain(..) {
            let _ = task.await;
        }
    }
}

/// Binds the ports of all HTTP listeners. An error names the port that is not available.
pub async fn bind(settings: &Settings) -> anyhow::Result<Vec<BoundPort>> {
    let mut ports = Vec::new();
    for (index, listener) in settings.all_http_listeners().enumerate() {
        let is_for_metrics = index >= settings.yakt_http_listeners.len();
        let key =
            if is_for_metrics { "yakt.http.metrics.listeners" } else { "yakt.http.listeners" };
        let port = BoundPort::take(listener.to_string(), &listener.host, listener.port).await;
        ports.push(port.context(key)?);
    }
    Ok(ports)
}

/// Serves the ports of [`bind`] until [`HttpServer::stop`]. `security` is for the `https://` listeners.
pub async fn start(
    ports: Vec<BoundPort>,
    context: NodeContext,
    security: ListenerSecurity,
) -> anyhow::Result<HttpServer> {
    let (shutdown_sender, shutdown) = watch::channel(false);
    let mut addresses = Vec::new();
    let mut tasks = Vec::new();
    let listeners: Vec<_> = context.settings.all_http_listeners().cloned().collect();
    let api_listener_count = context.settings.yakt_http_listeners.len();
    let connection_count = Arc::clone(&context.metrics.http.connections);
    let operator_token = OperatorToken::generate();
    let authenticator =
        || HttpAuthenticator::new(security.token_validator.clone(), operator_token.clone());
    let first_is_tls = context.settings.yakt_http_listeners.first().map(|listener| listener.is_tls);
    let metrics_router = (listeners.len() > api_listener_count)
        .then(|| monitoring_router(context.clone(), authenticator()));
    let router = match api_listener_count {
        0 => Router::new(),
        _ => api_router(context, authenticator()),
    };
    let worker = WorkerThreads::start("http", 1)?;
    let connection_share = connections::connection_share(listeners.len());
    for (index, (port, listener)) in ports.into_iter().zip(listeners).enumerate() {
        let router =
            metrics_router.as_ref().filter(|_| index >= api_listener_count).unwrap_or(&router);
        let security = if listener.is_tls { security.clone() } else { ListenerSecurity::default() };
        let acceptor = Arc::new(HttpAcceptor {
            listener,
            security,
            router: router.clone(),
            connection_count: Arc::clone(&connection_count),
        });
        // The socket belongs to the runtime that serves it.
        let listen_task = worker.handle().spawn(async move { port.listen() });
        let socket = listen_task.await.context("the HTTP thread ended")??;
        addresses.push(socket.local_addr().context("a listener has no address")?);
        tasks.push(worker.handle().spawn(connections::serve_connections(
            socket,
            acceptor,
            connection_share,
            shutdown.clone(),
        )));
    }
    let local_listener = first_is_tls.zip(addresses.first()).map(|(is_tls, address)| {
        // A socket on all interfaces always accepts IPv4.
        let ip =
            if address.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { address.ip() };
        HttpListener { is_tls, host: ip.to_string(), port: address.port() }
    });
    Ok(HttpServer {
        addresses,
        shutdown_sender,
        tasks,
        operator_token,
        local_listener,
        token_files: None,
        _worker: worker,
    })
}
