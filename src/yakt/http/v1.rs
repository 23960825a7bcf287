//! `/v1`: the current state as JSON, deltas since an offset, and dry runs.

pub(super) mod describe_brokers_acls_users;
pub(super) mod cluster_health;
pub(super) mod cluster_quorum_snapshots;
pub(super) mod create_topic;
pub(super) mod deltas;
pub(super) mod disks;
pub(super) mod dry_run;
pub(super) mod elect;
pub(super) mod json_views;
pub(super) mod kafka_json_codec;
pub(super) mod describe_topics;
pub(super) mod describe_configs;
pub(super) mod list_partitions;
pub(super) mod list_topics;
pub(super) mod maintenance;
pub(super) mod move_plan;
pub(super) mod moves;
pub(super) mod policy;
mod partition_conditions;
mod partition_search;
