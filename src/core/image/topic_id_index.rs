//! Maps topic ids to positions: a hash table in 4,096 shards, so that a change copies only one.
//!
//! An entry is a single number. So a lookup in a table that is much larger than the processor's caches waits
//! for memory once, not three times.
//!
//! `hashbrown::HashTable` keeps its control bytes apart from its entries, so a lookup in it reads two places in memory;
//! only a run of `benches/image` can show whether that is as fast.

use std::sync::LazyLock;

use triomphe::Arc;

use crate::base::ids::{Offset, TopicId};

use super::persistent_vector::{PersistentVector, VectorRow};

const SHARDS: u32 = 4096;
const EMPTY: u64 = 0;

/// What every index begins with. They share it, so that the first topic of an image copies one shard.
static EMPTY_SHARDS: LazyLock<PersistentVector<Shard>> = LazyLock::new(|| {
    let empty_shard = Shard::default();
    let mut shards = PersistentVector::default();
    for _ in 0..SHARDS {
        shards.push(empty_shard.clone());
    }
    shards
});

/// Finds the position of a topic by its id. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct TopicIdIndex(PersistentVector<Shard>);

#[derive(Clone, Default)]
struct Shard(Arc<Table>);

/// A hash table with open addressing: an entry is at the index of its hash, or after it before the next empty
/// entry. An entry holds 32 bits of the hash and the position plus one, so that growing the table does not
/// need the topic rows. The number of entries is zero or a power of two.
#[derive(Clone, Default)]
struct Table {
    entries: Vec<u64>,
    entry_count: usize,
}

impl VectorRow for Shard {
    fn last_change_offset(&self) -> Offset {
        Offset::MIN
    }
    fn is_vacant(&self) -> bool {
        false
    }
}

impl TopicIdIndex {
    /// Among the positions whose ids have this id's hash, the one for which `is_match` is true.
    pub(super) fn find(&self, id: TopicId, is_match: impl Fn(u32) -> bool) -> Option<u32> {
        let (shard, hash) = shard_and_hash(id);
        let table = &self.0.get(shard)?.0;
        let mut index = table.wrap_index(hash);
        while table.entries.get(index).is_some_and(|entry| *entry != EMPTY) {
            let (entry_hash, slot) = split_entry(table.entries[index]);
            if entry_hash == hash && is_match(slot) {
                return Some(slot);
            }
            index = table.wrap_index(index as u32 + 1);
        }
        None
    }

    /// Adds an id, which must be new.
    pub(super) fn insert(&mut self, id: TopicId, slot: u32) {
        if self.0.len() == 0 {
            self.0 = EMPTY_SHARDS.clone();
        }
        let (shard, hash) = shard_and_hash(id);
        self.shard_mut(shard).insert(u64::from(hash) << 32 | u64::from(slot + 1));
    }

    /// Removes an id.
    pub(super) fn remove(&mut self, id: TopicId, slot: u32) {
        if self.find(id, |other_slot| other_slot == slot).is_some() {
            let (shard, hash) = shard_and_hash(id);
            self.shard_mut(shard).remove(u64::from(hash) << 32 | u64::from(slot + 1));
        }
    }

    fn shard_mut(&mut self, shard: u32) -> &mut Table {
        let shard = self.0.row_mut(shard, Offset::MIN);
        Arc::make_mut(&mut shard.expect("all shards were made before the first id").0)
    }
}

impl Table {
    /// The table index for a hash, or for an index that may be beyond the end.
    fn wrap_index(&self, number: u32) -> usize {
        number as usize & self.entries.len().wrapping_sub(1)
    }

    fn insert(&mut self, entry: u64) {
        // The table is at most three quarters full, so every search ends at an empty entry.
        if 4 * (self.entry_count + 1) > 3 * self.entries.len() {
            let larger_table = vec![EMPTY; (2 * self.entries.len()).max(8)];
            let old_entries = std::mem::replace(&mut self.entries, larger_table);
            old_entries
                .into_iter()
                .filter(|entry| *entry != EMPTY)
                .for_each(|entry| self.store_entry(entry));
        }
        self.store_entry(entry);
        self.entry_count += 1;
    }

    fn store_entry(&mut self, entry: u64) {
        let mut index = self.wrap_index(split_entry(entry).0);
        while self.entries[index] != EMPTY {
            index = self.wrap_index(index as u32 + 1);
        }
        self.entries[index] = entry;
    }

    /// Removes an existing entry.
    fn remove(&mut self, entry: u64) {
        let mut index = self.wrap_index(split_entry(entry).0);
        while self.entries[index] != entry {
            index = self.wrap_index(index as u32 + 1);
        }
        self.entries[index] = EMPTY;
        self.entry_count -= 1;
        // Later entries may have been displaced by the removed one, so they are inserted again.
        loop {
            index = self.wrap_index(index as u32 + 1);
            match std::mem::replace(&mut self.entries[index], EMPTY) {
                EMPTY => return,
                displaced => self.store_entry(displaced),
            }
        }
    }
}

/// Hash and position of an entry.
fn split_entry(entry: u64) -> (u32, u32) {
    ((entry >> 32) as u32, (entry as u32).wrapping_sub(1))
}

/// The shard of an id, and 32 bits of hash that are independent of the shard.
fn shard_and_hash(id: TopicId) -> (u32, u32) {
    let (high_bits, low_bits) = id.as_u64_pair();
    let mixed_bits = (high_bits ^ low_bits.rotate_left(32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed_bits = mixed_bits ^ mixed_bits >> 29;
    ((mixed_bits >> 32) as u32 % SHARDS, mixed_bits as u32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::Uuid;

    #[test]
    fn ids_are_found_until_they_are_removed() {
        let id = |number: u32| Uuid::from_u128(u128::from(number) * 0x1_0000_0001);
        let mut shards = TopicIdIndex::default();
        assert_eq!(shards.find(id(1), |_| true), None);
        for number in 0..40_000 {
            shards.insert(id(number), number);
        }
        let shards_before = shards.clone();
        for number in (0..40_000).filter(|number| number % 3 != 0) {
            shards.remove(id(number), number);
            shards.remove(id(number), number);
        }
        for number in 0..40_000 {
            assert_eq!(shards_before.find(id(number), |slot| slot == number), Some(number));
            assert_eq!(
                shards.find(id(number), |slot| slot == number),
                (number % 3 == 0).then_some(number)
            );
        }
    }

    #[test]
    fn colliding_ids_stay_distinct() {
        let mut table = Table::default();
        let entry = |slot: u64| 6 << 32 | slot;
        (1..=5).for_each(|slot| table.insert(entry(slot)));
        table.insert(7 << 32 | 9);
        table.remove(entry(2));
        table.remove(entry(1));
        let mut remaining_entries = table.entries.clone();
        remaining_entries.retain(|entry| *entry != EMPTY);
        remaining_entries.sort();
        assert_eq!(
            (remaining_entries, table.entry_count),
            (vec![entry(3), entry(4), entry(5), 7 << 32 | 9], 4)
        );
        assert_eq!(table.entries[table.wrap_index(6)], entry(3), "nothing stands behind a gap");
    }
}
