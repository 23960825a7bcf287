//! Which replica leads a partition. `partition_change` has Kafka's rules, and `offline_partitions`
//! those with which YAKt compares the logs of the replicas.

pub(crate) mod partition_change;
pub mod leader_eligibility;
pub mod offline_partitions;
pub mod replica_logs;
pub(crate) mod catch_up_wait;
pub mod marked_partitions;
