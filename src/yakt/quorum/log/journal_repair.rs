//! Removes an incomplete batch from the end of fjall's journal after a power loss.
//!
//! fjall writes a batch and syncs it. If the power fails in between, the disk may hold any of the batch's sectors, for
//! example the end without the middle. fjall takes that for damage and does not open the journal, although no entry of
//! that batch was acknowledged. So an incomplete batch is cut off if it is the last thing in the newest journal
//! (`writer.rs` syncs each batch before the next one) and no longer than one sync can be. If the batch had been synced
//! after all, the hard state beside the store reveals it (`quorum_state.rs`).
//!
//! ```text
//! batch: 1, items u32, seqno u64; items; 3, xxh3 u64 of the items, "FJL" 3
//! item:  2, type u8, compression u8 = 0, keyspace u64, key length u16, value length u32 twice, key, value
//!        4, keyspace u64
//! all numbers are little-endian; zeros follow the last batch
//! ```
//!
//! This file is unnecessary with a release of fjall that discards a last batch with missing sectors or a wrong checksum
//! when it opens the journal, and still refuses damage in earlier batches.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use bytes::Buf;
use xxhash_rust::xxh3::xxh3_64;
use yakt_core::base::files::read_bounded;

/// More than this is never written between two syncs: a group of entries with the largest proposal at its
/// end, and a truncation.
const TORN_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Most bytes of one journal. The store begins a new one long before.
const JOURNAL_FILE_BYTES_MAX: usize = 1 << 30;

const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const CLEAR: u8 = 4;
const TRAILER: &[u8] = b"FJL\x03";

/// Removes an incomplete batch from the end of the newest journal of a closed store. Returns whether there
/// was one; `false` also if it cannot be the result of a power loss.
pub(crate) fn truncate_torn_tail(store: &Path) -> Result<bool> {
    let Some(path) = newest_journal(store)? else {
        // A new store has no journal yet.
        return Ok(false);
    };
    let bytes = read_bounded(&path, JOURNAL_FILE_BYTES_MAX)
        .with_context(|| format!("cannot read {}", path.display()))?;
    let Some(end) = torn_tail_start(&bytes) else {
        // The journal is complete, or has damage that no power loss causes.
        return Ok(false);
    };
    let truncate = || -> std::io::Result<()> {
        let file = File::options().write(true).open(&path)?;
        file.set_len(end as u64)?;
        file.sync_all()
    };
    truncate().with_context(|| format!("cannot cut {}", path.display()))?;
    tracing::warn!(
        "{} ends with an incomplete batch after a power loss; truncated to {end} bytes",
        path.display()
    );
    Ok(true)
}

pub(crate) fn newest_journal(store: &Path) -> Result<Option<PathBuf>> {
    let mut newest_file = None;
    let listing =
        fs::read_dir(store).with_context(|| format!("cannot list {}", store.display()))?;
    for entry in listing {
        let path = entry.context("cannot list the store")?.path();
        let is_journal = path.extension().is_some_and(|extension| extension == "jnl");
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
        if let Some(number) = number.filter(|_| is_journal) {
            newest_file = newest_file.max(Some((number, path)));
        }
    }
    Ok(newest_file.map(|(_, path)| path))
}

/// Where the complete batches of a journal end, if the rest is one incomplete batch.
fn torn_tail_start(journal: &[u8]) -> Option<usize> {
    let mut end = 0;
    while let Some(length) = complete_batch_len(&journal[end..]) {
        end += length;
    }
    let tail = &journal[end..];
    let torn_len = tail.iter().rposition(|byte| *byte != 0)? + 1;
    let is_complete = |position: usize| complete_batch_len(&tail[position..]).is_some();
    let is_torn = torn_len <= TORN_BYTES_MAX && !(1..torn_len).any(is_complete);
    is_torn.then_some(end)
}

/// Length of the batch at the beginning of `bytes`, if it is complete.
fn complete_batch_len(bytes: &[u8]) -> Option<usize> {
    let mut remaining_bytes = bytes;
    if remaining_bytes.try_get_u8().ok()? != START {
        return None;
    }
    let items = remaining_bytes.try_get_u32_le().ok()?;
    remaining_bytes.try_get_u64_le().ok()?;
    let begin = remaining_bytes;
    for _ in 0..items {
        remaining_bytes = skip_journal_item(remaining_bytes)?;
    }
    let items = &begin[..begin.len() - remaining_bytes.len()];
    let is_end = remaining_bytes.try_get_u8().ok()? == END
        && remaining_bytes.try_get_u64_le().ok()? == xxh3_64(items)
        && remaining_bytes.starts_with(TRAILER);
    is_end.then(|| bytes.len() - remaining_bytes.len() + TRAILER.len())
}

fn skip_journal_item(mut remaining_bytes: &[u8]) -> Option<&[u8]> {
    match remaining_bytes.try_get_u8().ok()? {
        ITEM => {
            remaining_bytes = remaining_bytes.get(2 + 8..)?;
            let key = usize::from(remaining_bytes.try_get_u16_le().ok()?);
            remaining_bytes.try_get_u32_le().ok()?;
            let value = remaining_bytes.try_get_u32_le().ok()? as usize;
            remaining_bytes.get(key.checked_add(value)?..)
        }
        CLEAR => remaining_bytes.get(8..),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A journal as fjall writes it: three batches of some kilobytes.
    fn sample_journal() -> Vec<u8> {
        let directory = tempfile::tempdir().unwrap();
        let database = fjall::Database::builder(directory.path()).open().unwrap();
        let keyspace = database.keyspace("log", fjall::KeyspaceCreateOptions::default).unwrap();
        for batch in 0..3_u8 {
            let mut writes = database.batch();
            for item in 0..3_u8 {
                writes.insert(&keyspace, [batch, item], vec![7; 1_000]);
            }
            writes.commit().unwrap();
        }
        drop((keyspace, database));
        fs::read(newest_journal(directory.path()).unwrap().unwrap()).unwrap()
    }

    fn batch_ends(journal: &[u8]) -> Vec<usize> {
        let mut ends = vec![0];
        while let Some(length) = complete_batch_len(&journal[ends[ends.len() - 1]..]) {
            ends.push(ends[ends.len() - 1] + length);
        }
        ends
    }

    #[test]
    #[ignore = "it takes long"]
    fn only_torn_tail_is_truncated() {
        let journal = sample_journal();
        let ends = batch_ends(&journal);
        assert!(ends.len() >= 4, "fjall's format is another: {ends:?}");
        assert_eq!(torn_tail_start(&journal), None);
        assert_eq!(torn_tail_start(&journal[..ends[2]]), None);
        let [.., begin, end] = ends[..] else { unreachable!() };
        // Every sector of the last batch may be missing.
        for position in (begin..end).step_by(512) {
            let mut torn = journal.clone();
            torn[position..end.min(position + 512)].fill(0);
            assert_eq!(torn_tail_start(&torn), Some(begin), "{position}");
            let short_journal = &journal[..position + 1];
            assert_eq!(torn_tail_start(short_journal), Some(begin), "{position}");
        }
        // An earlier batch must be complete, because it was synced before the last one was written.
        let mut damaged_journal = journal.clone();
        damaged_journal[begin - 600] ^= 1;
        assert_eq!(torn_tail_start(&damaged_journal), None);
        // Nor may it be longer than one sync can be.
        let mut damaged_journal = journal;
        damaged_journal.resize(end + TORN_BYTES_MAX, 1);
        assert_eq!(torn_tail_start(&damaged_journal), None);
    }

    #[test]
    fn arbitrary_bytes_are_not_a_batch() {
        for bytes in [&[][..], &[0; 100], &[1; 100], &[1, 255, 255, 255, 255, 2, 0, 0]] {
            assert_eq!(complete_batch_len(bytes), None);
        }
    }
}
