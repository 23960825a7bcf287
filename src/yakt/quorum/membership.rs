//! The voter set: bootstrap of the quorum, joining, adding and removing voters, shutdown. Begin at [`machine`].

pub(super) mod add_remove_voters;
pub(super) mod bootstrap_check;
pub(super) mod driver;
mod known_servers;
pub(super) mod machine;
pub(super) mod observers;
mod observer_sessions;
mod repairs;
mod reused_directory_id;
pub(super) mod peer_comparison;
pub(super) mod status_request;
pub(super) mod peer_status_exchange;
pub(super) mod older_copy_check;
pub(super) mod join;
pub(super) mod membership_change;
pub(super) mod quorum_bootstrap;
pub(super) mod detect_quorum_shutdown;
pub(super) mod skip_used_terms;
pub(super) mod voter_change_log_lines;
