//! Black-box tests of the HTTP API, with real sockets, the real controller, and a vector in place of the quorum.

pub(crate) mod broker_configs;
mod client;
mod create_topic;
mod deltas;
mod first_use;
mod follower;
pub(crate) mod https;
mod limits;
mod lists;
mod metrics;
mod mirrors;
mod moves;
mod node;
mod openapi;
mod original;
mod pages;
mod past_states;
mod audit_and_watch;
mod reader_rights;
pub(crate) mod users_fixture;
mod dry_run;
mod authorization;
mod schema;
mod sizes;
mod v1;
mod views_agree;
mod waiting_polls;
