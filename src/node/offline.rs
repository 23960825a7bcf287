//! Commands on the directories of stopped controllers and brokers.

pub(super) mod admit_diverged_broker;
pub(super) mod export;
pub(super) mod log_copies;
pub(super) mod migrate_from_kafka;
pub(super) mod migrate_in_place;
pub(super) mod migrate_to_kafka;
pub(super) mod recover;
pub(super) mod remove_controller_role;
pub(super) mod set_aside_accidental_kafka_log;
pub(super) mod stopped_node;
pub(super) mod restore_strays;
