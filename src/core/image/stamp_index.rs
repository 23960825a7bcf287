//! The keys of a map in the order of their last changes. Readers maintain the index, so it costs writes
//! nothing, and takes no memory until the first search.
//!
//! The index describes one version of the map. A search first applies the differences to its own version.
//! The two versions share their unchanged nodes, so that costs as much as what differs.

use std::iter;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Mutex;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};

use crate::base::ids::Offset;
use crate::base::locks::lock;

/// Its bound is one version of the map: it keeps that version, and one entry for each key.
pub(super) struct StampIndex<K, V>(Mutex<IndexedVersion<K, V>>);

struct IndexedVersion<K, V> {
    map: OrdMap<K, V>,
    /// Offset of the newest change in `map`.
    last_change_offset: Offset,
    /// All entries have a key. `None` sorts before the keys of an offset, so a search begins there.
    entries: OrdSet<(Offset, Option<K>)>,
}

impl<K, V> Default for StampIndex<K, V> {
    fn default() -> Self {
        let (map, entries) = (OrdMap::new(), OrdSet::new());
        Self(Mutex::new(IndexedVersion { map, last_change_offset: 0, entries }))
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> StampIndex<K, V> {
    /// The entries of `map` that changed after this offset, ordered by offset, then by key.
    pub(super) fn entries_changed_since<'a>(
        &self,
        map: &'a OrdMap<K, V>,
        last_change_offset: Offset,
        offset_of: fn(&V) -> Offset,
        after_offset: Offset,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let entries = lock(&self.0).update(map, last_change_offset, offset_of);
        let mut previous_entry = (after_offset + 1, None);
        iter::from_fn(move || {
            #[cfg(debug_assertions)]
            super::visit_counter::count_visit();
            let next_entry = entries
                .range::<_, (Offset, Option<K>)>((Excluded(&previous_entry), Unbounded))
                .next()?;
            previous_entry.clone_from(next_entry);
            map.get_key_value(previous_entry.1.as_ref()?)
        })
    }

    /// Whether a search can begin at once in the version whose newest change has this offset: no other
    /// search is updating the index, and the indexed version is at most `records_max` records away.
    pub(super) fn is_near_indexed_version(
        &self,
        last_change_offset: Offset,
        records_max: usize,
    ) -> bool {
        self.0.try_lock().is_ok_and(|indexed_version| {
            indexed_version.last_change_offset.abs_diff(last_change_offset) <= records_max as u64
        })
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> IndexedVersion<K, V> {
    /// Makes `map` the indexed version, and returns its entries.
    fn update(
        &mut self,
        map: &OrdMap<K, V>,
        last_change_offset: Offset,
        offset_of: fn(&V) -> Offset,
    ) -> OrdSet<(Offset, Option<K>)> {
        let entry = |(key, value): (&K, &V)| (offset_of(value), Some(key.clone()));
        for difference in self.map.diff(map) {
            #[cfg(debug_assertions)]
            super::visit_counter::count_visit();
            let (removed_entry, added_entry) = match difference {
                DiffItem::Add(key, value) => (None, Some((key, value))),
                DiffItem::Update { old, new } => (Some(old), Some(new)),
                DiffItem::Remove(key, value) => (Some((key, value)), None),
            };
            if let Some(removed_entry) = removed_entry {
                self.entries.remove(&entry(removed_entry));
            }
            self.entries.extend(added_entry.map(entry));
        }
        self.map.clone_from(map);
        self.last_change_offset = last_change_offset;
        self.entries.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local! {
        static COMPARISONS: Cell<usize> = const { Cell::new(0) };
    }

    /// An offset that counts its comparisons.
    #[derive(Clone)]
    struct Value(Offset);

    impl PartialEq for Value {
        fn eq(&self, other: &Self) -> bool {
            COMPARISONS.set(COMPARISONS.get() + 1);
            self.0 == other.0
        }
    }

    #[test]
    fn change_lookup_in_another_map_version_avoids_full_scan() {
        let index = StampIndex::default();
        let keys = |map: &OrdMap<i64, Value>, last_change_offset| -> Vec<i64> {
            let entries =
                index.entries_changed_since(map, last_change_offset, |value| value.0, 19_998);
            entries.map(|(key, _)| *key).collect()
        };
        let older_map: OrdMap<i64, Value> =
            (0..20_000).map(|key| (key, Value(20_000 - key))).collect();
        assert!(!index.is_near_indexed_version(20_000, 100));
        assert_eq!(keys(&older_map, 20_000), [1, 0]);

        let mut newer_map = older_map.clone();
        newer_map.remove(&0);
        newer_map.insert(30_000, Value(20_001));
        newer_map.insert(7_000, Value(20_001));
        assert!(index.is_near_indexed_version(20_001, 100));
        assert_eq!(keys(&newer_map, 20_001), [1, 7_000, 30_000]);
        assert_eq!(keys(&older_map, 20_000), [1, 0]);
        assert!(COMPARISONS.get() < 500, "{} comparisons", COMPARISONS.get());
    }
}
