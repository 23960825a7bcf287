//! The state that clients can see: the committed image, the newest batches, the snapshots, and the state of
//! the quorum.
//!
//! `quorum` publishes it as [`PublishedState`] through a watch channel; all other modules read it. [`fetch`]
//! and [`fetch_snapshot`] decide the requests of observers of the metadata log, and [`delayed_fetch`] waits.
//! This module contains no rules or APIs of the controller and no Raft. It sees only committed data, so
//! nothing that a client has seen is revoked.

pub(crate) mod fetch;
pub(crate) mod fetch_snapshot;
pub(crate) mod fetch_reader;
pub(crate) mod observers;
pub(crate) mod record_origin;
pub(crate) mod delayed_fetch;
pub(crate) mod snapshot_file;
pub(crate) mod deletable_file;
pub(crate) mod metadata_log;
pub(crate) mod diverged_brokers;
pub(crate) mod copied_log_end;

mod foreign_brokers;
mod stale_state_guard;
mod leader_check;
mod published_state;
#[cfg(test)]
mod testing;

pub(crate) use published_state::SuccessorQuorum;
pub use published_state::{PublishedState, QuorumContact};
