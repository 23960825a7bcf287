//! Recovery from failures, on the directories of stopped controllers and brokers: a lost majority, a damaged
//! directory, a diverged broker, stray replicas.

mod recover_quorum;
mod accidental_kafka_log;
pub mod stopped_node;
mod admit_diverged_broker;
mod restore_strays;

pub use admit_diverged_broker::{AdmissionPlan, admit_diverged_broker};
pub use recover_quorum::{RecoveryPlan, finish_recovery};
pub use restore_strays::{FoundStray, StrayOptions, StrayReplicas, StrayState};
