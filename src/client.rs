//! Clients of running controllers: Kafka's protocol and HTTP. Also the requests of a controller to brokers.

pub(crate) mod broker_client;
pub(crate) mod broker_requests;
pub(crate) mod coordinator_requests;
pub(crate) mod log_dirs;
pub(crate) mod awaited_responses;
pub mod single_controller_connection;
pub(crate) mod broker_files;
pub mod cluster_address;
pub mod http_client;
mod configure_http_client;
pub mod kafka_client;
pub mod read_kubernetes_secrets;
pub mod log_fetcher;
pub mod quorum_description;
pub mod detect_returned_controller;
pub(crate) mod detect_yakt_leader;
pub mod end_quorum_epoch;
