//! Bytes of log entries and of the messages between controllers, and the versions of both.

pub(super) mod byte_reader;
pub(super) mod log_format_version;
pub(super) mod peer_messages;
pub(super) mod raft_values;
