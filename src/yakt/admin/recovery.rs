//! Recovery from failures, on the directories of stopped controllers and brokers: a lost majority, a damaged
//! directory, a diverged broker, stray replicas.

mod recover_quorum;
mod accidental_kafka_log;
pub(crate) mod stopped_node;
mod admit_diverged_broker;
mod restore_strays;

pub(crate) use admit_diverged_broker::{AdmissionPlan, admit_diverged_broker};
pub(crate) use recover_quorum::{RecoveryPlan, finish_recovery};
pub(crate) use restore_strays::{FoundStray, StrayOptions, StrayReplicas, StrayState};
