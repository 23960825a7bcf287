//! Changes over time: the audit trail, earlier states, differences, the timeline and the stream of changes.

pub(super) mod audit_entry;
pub(super) mod audit_trail;
pub(super) mod change_filter;
pub(super) mod committed_log;
pub(super) mod deleted_names;
pub(super) mod diff;
mod event_summary;
mod history_gap;
pub(super) mod log_index;
pub(super) mod node_lag;
mod previous_values;
pub(super) mod group_by_origin;
pub(super) mod offset_or_time;
pub(super) mod state_at;
mod state_builder;
mod state_cache;
pub(super) mod change_histogram;
pub(super) mod watch_stream;
pub(super) mod work_queue;
