//! Clients of running controllers: Kafka's protocol and HTTP. Also the requests of a controller to brokers.

pub(crate) mod broker_client;
pub(crate) mod broker_requests;
pub(crate) mod coordinator_requests;
pub(crate) mod log_dirs;
pub(crate) mod login_backoff;
pub(crate) mod awaited_responses;
pub(crate) mod bootstrap_controllers;
pub(crate) mod error_code;
pub(crate) mod followed_state;
pub(crate) mod leader_search;
pub(crate) mod properties_file;
pub(crate) mod quorum_follower;
pub(crate) mod broker_files;
pub(crate) mod cluster_address;
pub(crate) mod http_client;
mod configure_http_client;
pub(crate) mod kafka_client;
pub(crate) mod read_kubernetes_secrets;
pub(crate) mod log_fetcher;
pub(crate) mod quorum_description;
pub(crate) mod detect_returned_controller;
pub(crate) mod detect_yakt_leader;
pub(crate) mod end_quorum_epoch;
