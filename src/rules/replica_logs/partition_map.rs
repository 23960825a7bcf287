//! A map by partition for millions of small values, whose clones share what has not changed.
//!
//! Elections read one version of the answers and of the history while the next one is built. A
//! persistent map with an entry for each partition would take more memory than the values. So
//! consecutive partitions of a topic share one entry, and a change copies only that group.
//!
//! The values consist of numbers and short lists. They are stored with varints, in a quarter of the
//! memory of their structs. These bytes never leave the process, so their format can change.

use std::marker::PhantomData;
use std::sync::Arc;

use imbl::OrdMap;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::PartitionKey;
use crate::ids::PartitionIndex;

const GROUP_SIZE: PartitionIndex = 16;
/// Enough for the value of a partition with three replicas, so that its buffer need not grow.
const USUAL_VALUE_BYTES: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct PartitionMap<T> {
    /// By the first partition that can be in the group. No group is empty.
    groups: OrdMap<PartitionKey, Arc<Group>>,
    value_type: PhantomData<T>,
}

#[derive(Clone, Debug, Default)]
struct Group {
    /// Where the value of each partition ends. A partition without a value has no bytes.
    ends: [u32; GROUP_SIZE as usize],
    bytes: Vec<u8>,
}

impl<T> Default for PartitionMap<T> {
    fn default() -> Self {
        Self { groups: OrdMap::new(), value_type: PhantomData }
    }
}

impl<T: Serialize + DeserializeOwned> PartitionMap<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn get(&self, key: PartitionKey) -> Option<T> {
        let (group_key, place) = locate(key);
        self.groups.get(&group_key)?.decode(place)
    }

    pub(super) fn insert(&mut self, key: PartitionKey, value: &T) {
        let (group_key, place) = locate(key);
        let bytes = postcard::to_extend(value, Vec::with_capacity(USUAL_VALUE_BYTES));
        let bytes = bytes.expect("numbers and lists can be encoded");
        debug_assert!(!bytes.is_empty(), "no bytes stand for no value");
        Arc::make_mut(self.groups.entry(group_key).or_default()).replace(place, &bytes);
    }

    pub(super) fn remove(&mut self, key: PartitionKey) {
        let (group_key, place) = locate(key);
        let Some(group) = self.groups.get_mut(&group_key) else { return };
        Arc::make_mut(group).replace(place, &[]);
        if group.bytes.is_empty() {
            self.groups.remove(&group_key);
        }
    }

    /// All entries, in the order of their keys.
    pub(super) fn iter(&self) -> impl Iterator<Item = (PartitionKey, T)> {
        self.groups.iter().flat_map(|(&(topic_id, first_index), group)| {
            (0..GROUP_SIZE).filter_map(move |place| {
                Some(((topic_id, first_index + place), group.decode(place as usize)?))
            })
        })
    }
}

impl Group {
    fn range(&self, place: usize) -> std::ops::Range<usize> {
        let start = place.checked_sub(1).map_or(0, |previous| self.ends[previous]);
        start as usize..self.ends[place] as usize
    }

    fn decode<T: DeserializeOwned>(&self, place: usize) -> Option<T> {
        let bytes = &self.bytes[self.range(place)];
        (!bytes.is_empty()).then(|| postcard::from_bytes(bytes).expect("this map has encoded it"))
    }

    fn replace(&mut self, place: usize, value: &[u8]) {
        let old = self.range(place);
        // A vector that grows in place would keep up to twice the memory.
        self.bytes = [&self.bytes[..old.start], value, &self.bytes[old.end..]].concat();
        for end in &mut self.ends[place..] {
            *end = *end - old.len() as u32 + value.len() as u32;
        }
    }
}

/// The key of the group of a partition, and its place in that group.
fn locate((topic_id, index): PartitionKey) -> (PartitionKey, usize) {
    let place = index.rem_euclid(GROUP_SIZE);
    ((topic_id, index - place), place as usize)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::ids::Uuid;

    #[test]
    fn map_equals_an_ordinary_one_and_leaves_its_clones_unchanged() {
        let indexes = [31, 0, i32::MAX, 33, 1, 32, -1, 30, 64, i32::MIN, 63];
        let (mut map, mut expected) = (PartitionMap::default(), BTreeMap::new());
        let mut versions = Vec::new();
        for step in 0..300 {
            let key = (Uuid::from_u128(step as u128 % 2), indexes[step % indexes.len()]);
            if step % 5 == 2 {
                map.remove(key);
                expected.remove(&key);
            } else {
                let value = vec![i64::MIN >> (step % 64); step % 7];
                map.insert(key, &value);
                expected.insert(key, value);
            }
            assert_eq!(map.get(key).as_ref(), expected.get(&key));
            versions.push((map.clone(), expected.clone()));
        }
        for (map, expected) in versions {
            assert!(map.iter().eq(expected));
        }
        expected.into_keys().for_each(|key| map.remove(key));
        assert!(map.is_empty());
    }

    #[test]
    fn change_copies_no_other_group() {
        let keys = [0, GROUP_SIZE].map(|index| (Uuid::nil(), index));
        let mut before = PartitionMap::default();
        keys.iter().for_each(|key| before.insert(*key, &1));
        let mut after = before.clone();
        after.insert(keys[0], &2);
        let is_shared = |key| Arc::ptr_eq(&before.groups[&key], &after.groups[&key]);
        assert_eq!(keys.map(is_shared), [false, true]);
    }
}
