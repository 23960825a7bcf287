//! What this node does as a leader or to become one: check quorum, crashed leaders, transfer of leadership, role.

pub(super) mod check_quorum;
pub(super) mod leader_crash_detection;
pub(super) mod leadership_transfer;
pub(super) mod raft_role;
pub(super) mod check_progress;
pub(super) mod election_timer;
pub(super) mod heartbeat_timer;
pub(super) mod leader_lease;
