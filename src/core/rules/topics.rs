//! The names of topics, and the brokers that get their replicas.

pub mod topic_names;
pub(crate) mod placement;
pub mod new_partitions;
pub mod reassignment;
