//! Connections between controllers: identity checks, requests, replication, forwarding to the leader.

mod addresses;
mod commit_linger;
pub(super) mod configured_addresses;
pub(super) mod connect;
pub(super) mod connection_pool;
pub(super) mod former_addresses;
pub(super) mod forward_to_leader;
pub(super) mod hard_states;
pub(super) mod hard_states_file;
pub(super) mod hello;
pub(super) mod identity_check;
pub(super) mod old_releases;
pub(super) mod peer_client;
pub(super) mod peer_connection;
pub(super) mod quorum_context;
pub(super) mod peer_reply;
mod round_trips;
pub(super) mod raft_network;
pub(super) mod replication_receiver;
pub(super) mod watch_host_names;
mod heartbeats;
pub(super) mod link_progress;
