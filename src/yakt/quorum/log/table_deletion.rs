//! Deletes the tables that hold only old log entries.
//!
//! The newest table always stays, because it tells fjall how much of the journal is in tables. Without it, a restart reads the
//! whole journal into memory, with the deleted entries, and fjall removes no old journal.

use anyhow::{Context, Result};
use fjall::{AbstractTree, Keyspace};

use super::store_layout;

/// Drops the tables whose entries are all below `floor`, except for the newest table. Blocks.
pub(crate) fn drop_tables_below(entries: &Keyspace, floor: u64) -> Result<()> {
    let version = entries.tree.current_version();
    let newest_table = version.iter_tables().max_by_key(|table| table.get_highest_seqno());
    let last_index =
        newest_table.and_then(|table| store_layout::log_index(table.metadata.key_range.max()));
    let end_key = store_layout::log_key(last_index.map_or(0, |index| index.min(floor)));
    entries.tree.drop_range(..end_key).context("the store cannot drop old entries")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::encoding::log_format_version;
    use crate::quorum::log::open_store::open_database;
    use crate::quorum::log::writer::commit_batch;

    /// Three tables have the entries 0 to 29, and the entries 30 to 34 are only in the journal.
    #[test]
    fn restart_reads_only_the_entries_that_no_table_has_had() {
        for (floor, first_index) in [(0, 0), (9, 0), (10, 10), (29, 20), (30, 20), (34, 20)] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join(store_layout::STORE_DIR);
            let (database, entries, meta) =
                open_database(&path, log_format_version::OLDEST).unwrap();
            for index in 0..35 {
                let mut batch = database.batch();
                batch.insert(&entries, store_layout::log_key(index), [0; 100]);
                commit_batch(batch).unwrap();
                if index % 10 == 9 {
                    entries.rotate_memtable_and_wait().unwrap();
                }
            }
            drop_tables_below(&entries, floor).unwrap();
            drop((entries, meta, database));

            let (_database, entries, _) = open_database(&path, log_format_version::OLDEST).unwrap();
            let keys = entries.iter().map(|entry| entry.key().unwrap());
            let indexes: Vec<_> = keys.filter_map(|key| store_layout::log_index(&key)).collect();
            assert_eq!(indexes, Vec::from_iter(first_index..35), "floor {floor}");
            assert_eq!(entries.tree.active_memtable().len(), 5, "floor {floor}");
        }
    }
}
