//! From a proposal to the published image: the state machine, the leader barrier, older batches, retention.

pub(super) mod leader_barrier;
pub(super) mod committed_log_reader;
pub(super) mod damage_repair;
mod disk_shortage;
mod history_age;
pub(super) mod log_retention;
pub(super) mod images_awaiting_commit;
pub(super) mod proposer;
pub(super) mod state_machine;
