//! The Raft log on disk.

pub(super) mod deleted_directory_check;
pub(super) mod fjall_watchdog;
pub(super) mod free_space;
pub(super) mod group_commit;
pub(super) mod journal_repair;
pub(super) mod offset_index;
pub(super) mod quorum_state;
pub(super) mod raft_log_storage;
pub(super) mod open_store;
pub(super) mod store_layout;
pub(super) mod unreadable_entries;
pub(super) mod writer;
pub(super) mod sync_times;
pub(super) mod table_deletion;
