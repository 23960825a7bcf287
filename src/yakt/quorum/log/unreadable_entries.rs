//! Stored entries that cannot be read while the node runs. Readers report them, and `apply/damage_repair.rs` acts.

use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use bytes::Bytes;
use fjall::{Guard, Keyspace};

use super::store_layout;
use crate::quorum::encoding::raft_values;
use crate::quorum::openraft_types::LogEntry;
use yakt_core::base::locks::lock;

/// An entry that the store has, and cannot return intact.
#[derive(Clone, Debug, thiserror::Error)]
#[error("entry {index} of the store {store} cannot be read: {cause}")]
pub(crate) struct UnreadableEntry {
    pub(crate) index: u64,
    store: String,
    cause: String,
}

impl UnreadableEntry {
    pub(crate) fn new(keyspace: &Keyspace, index: u64, cause: &anyhow::Error) -> Self {
        let path = keyspace.path();
        let store = path.ancestors().find(|path| path.ends_with(store_layout::STORE_DIR));
        Self {
            index,
            store: store.unwrap_or(path).display().to_string(),
            cause: format!("{cause:#}"),
        }
    }
}

/// The entry in an item of the log, and its stored size. It may be a later one than `expected_index`.
pub(crate) fn decode_item(
    keyspace: &Keyspace,
    expected_index: u64,
    item: Guard,
) -> Result<(LogEntry, usize), UnreadableEntry> {
    let decode = || {
        let (key, value) = item.into_inner()?;
        let index = store_layout::log_index(&key).context("the log has an invalid key")?;
        Ok((raft_values::decode_entry(index, Bytes::copy_from_slice(&value))?, value.len()))
    };
    decode().map_err(|error| UnreadableEntry::new(keyspace, expected_index, &error))
}

/// The latest unreadable entry that one reader has met. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct UnreadableEntryReport(Arc<Mutex<Option<UnreadableEntry>>>);

impl UnreadableEntryReport {
    /// Keeps this entry, unless a later one is reported already.
    pub(crate) fn report(&self, entry: &UnreadableEntry) {
        let mut reported = lock(&self.0);
        if reported.as_ref().is_none_or(|reported| reported.index < entry.index) {
            *reported = Some(entry.clone());
        }
    }

    /// The entry that was reported since the last call.
    pub(crate) fn take(&self) -> Option<UnreadableEntry> {
        lock(&self.0).take()
    }
}
