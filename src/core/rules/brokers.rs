//! The life of a broker: its registration, its session, its crash, and what each means for its
//! partitions and its clients.

pub mod leader_soft_state;
pub mod broker_changes;
pub mod broker_crash_detection;
pub mod crashed_brokers;
pub mod block_registration_on_divergence;
pub mod find_stray_replicas;
pub mod stand_in_brokers;
pub mod client_endpoints;
pub mod kafka_3_9;
