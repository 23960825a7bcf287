//! Commands that ask a running cluster.

pub(super) mod change_moves;
pub(super) mod change_policy;
pub(super) mod maintain_nodes;
pub(super) mod migrate_to_kafka;
pub(super) mod deleted_topics;
pub(super) mod find_deleted_topic_replicas;
pub(super) mod restore;
pub(super) mod send_to_leader;
pub(super) mod status;
pub(super) mod watch_changes;
