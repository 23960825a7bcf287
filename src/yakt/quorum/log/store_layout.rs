//! The keyspaces and keys of the store, and the files beside it.
//!
//! ```text
//! <metadata.log.dir>/
//!   raft/                    the fjall database
//!     log                    index (u64, big-endian) -> entry (encoding)
//!     meta                   the keys below -> small values (encoding)
//!     disk-reserve           space for a start on a full disk (free_space.rs); may be missing
//!   quorum-state             two slots: vote and watermark (quorum_state.rs)
//!   <offset>-<epoch>.checkpoint, <index>.yakt    snapshots, always in pairs (snapshot.rs)
//! ```
//!
//! `meta/format` is the newest format in the store (`encoding/log_format_version.rs`). A store with a format that
//! this release cannot read is refused.

use fjall::config::{BlockSizePolicy, CompressionPolicy, FilterPolicy, PinningPolicy};
use fjall::{CompressionType, KeyspaceCreateOptions};

/// Directory of the fjall database within the metadata directory.
pub(crate) const STORE_DIR: &str = "raft";

/// The file in that directory that reserves disk space.
pub(crate) const RESERVE_FILE: &str = "disk-reserve";

/// Entries are moved from memory to a table when they have this size.
pub(crate) const TABLE_BYTES: u64 = 8 * 1024 * 1024;

/// Keyspace of the entries.
pub(crate) const LOG: &str = "log";
/// Keyspace of the single values.
pub(crate) const META: &str = "meta";

/// The newest format of any entry that was ever in the log, one byte.
pub(crate) const META_FORMAT: &[u8] = b"format";
/// The last vote that raft saved.
pub(crate) const META_VOTE: &[u8] = b"vote";
/// The last entry that is known to be committed.
pub(crate) const META_COMMITTED: &[u8] = b"committed";
/// The last entry that raft no longer needs; entries up to it may still exist as history.
pub(crate) const META_PURGED: &[u8] = b"purged";
/// First index (u64, big-endian) of the history. Entries below it are deleted or were never committed.
pub(crate) const META_HISTORY_FLOOR: &[u8] = b"history-floor";

/// The key of an entry.
pub(crate) fn log_key(index: u64) -> [u8; 8] {
    index.to_be_bytes()
}

/// The index in an entry's key; `None` if it is no such key.
pub(crate) fn log_index(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.try_into().ok()?))
}

/// Options of the log's keyspace. fjall keeps them from the creation of the keyspace, so a change has no
/// effect on an existing store.
///
/// Compression and filters are off: entries are small, are never looked up in vain, and are deleted before
/// they reach the lower levels.
pub(crate) fn log_options() -> KeyspaceCreateOptions {
    base_keyspace_options().max_memtable_size(TABLE_BYTES)
}

/// Options of the keyspace for single values.
pub(crate) fn meta_options() -> KeyspaceCreateOptions {
    base_keyspace_options().max_memtable_size(1024 * 1024)
}

fn base_keyspace_options() -> KeyspaceCreateOptions {
    KeyspaceCreateOptions::default()
        .data_block_compression_policy(CompressionPolicy::all(CompressionType::None))
        .index_block_compression_policy(CompressionPolicy::all(CompressionType::None))
        .data_block_size_policy(BlockSizePolicy::all(16 * 1024))
        .index_block_pinning_policy(PinningPolicy::all(false))
        .filter_block_pinning_policy(PinningPolicy::all(false))
        .filter_policy(FilterPolicy::disabled())
}
