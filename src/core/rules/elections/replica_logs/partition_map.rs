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
use crate::base::ids::PartitionIndex;

const GROUP_SIZE: PartitionIndex = 16;
/// Enough for the value of a partition with three replicas, so that its buffer need not grow.
const USUAL_VALUE_BYTES: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct PartitionMap<T> {
    /// By the first partition that can be in the group. No group is empty.
    groups: OrdMap<PartitionKey, Group>,
    value_type: PhantomData<T>,
}

/// The values of a group in one allocation, ordered by their places. Each follows its place and its length.
#[derive(Clone, Debug, Default)]
struct Group(Arc<[u8]>);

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
        let (_, value, _) = self.groups.get(&group_key)?.values().find(|it| it.0 == place)?;
        Some(decode(value))
    }

    pub(super) fn insert(&mut self, key: PartitionKey, value: &T) {
        let (group_key, place) = locate(key);
        let mut bytes = Vec::with_capacity(USUAL_VALUE_BYTES);
        postcard::to_extend(value, &mut bytes).expect("numbers and lists can be encoded");
        self.groups.entry(group_key).or_default().replace(place, Some(&bytes));
    }

    pub(super) fn remove(&mut self, key: PartitionKey) {
        let (group_key, place) = locate(key);
        let Some(group) = self.groups.get_mut(&group_key) else { return };
        group.replace(place, None);
        if group.0.is_empty() {
            self.groups.remove(&group_key);
        }
    }

    /// Removes the groups in which no value is needed. It decodes no value, and copies no group.
    pub(super) fn remove_unneeded_groups(&mut self, is_needed: impl Fn(PartitionKey) -> bool) {
        for (&(topic_id, first_index), group) in &self.groups.clone() {
            let mut indexes = group.values().map(|it| first_index + PartitionIndex::from(it.0));
            if !indexes.any(|index| is_needed((topic_id, index))) {
                self.groups.remove(&(topic_id, first_index));
            }
        }
    }

    /// All entries, in the order of their keys.
    pub(super) fn iter(&self) -> impl Iterator<Item = (PartitionKey, T)> {
        self.groups.iter().flat_map(|(&(topic_id, first_index), group)| {
            group.values().map(move |(place, value, _)| {
                ((topic_id, first_index + PartitionIndex::from(place)), decode(value))
            })
        })
    }
}

impl Group {
    /// The place of each value, its bytes, and the end of these in the group.
    fn values(&self) -> impl Iterator<Item = (u8, &[u8], usize)> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let (place, after_place) = rest.split_first()?;
            let value;
            (value, rest) =
                postcard::take_from_bytes(after_place).expect("this map has encoded it");
            Some((*place, value, self.0.len() - rest.len()))
        })
    }

    /// Replaces or removes the value at this place.
    fn replace(&mut self, place: u8, value: Option<&[u8]>) {
        let (mut start, mut end) = (0, 0);
        for (other_place, _, other_end) in self.values().take_while(|it| it.0 <= place) {
            end = other_end;
            if other_place < place {
                start = other_end;
            }
        }
        let mut bytes = Vec::with_capacity(self.0.len() + USUAL_VALUE_BYTES);
        bytes.extend_from_slice(&self.0[..start]);
        if let Some(value) = value {
            postcard::to_extend(&(place, value.len()), &mut bytes).expect("these are numbers");
            bytes.extend_from_slice(value);
        }
        bytes.extend_from_slice(&self.0[end..]);
        self.0 = bytes.into();
    }
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> T {
    postcard::from_bytes(value).expect("this map has encoded it")
}

/// The key of the group of a partition, and its place in that group.
fn locate((topic_id, index): PartitionKey) -> (PartitionKey, u8) {
    let place = index.rem_euclid(GROUP_SIZE);
    ((topic_id, index - place), place as u8)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::base::ids::Uuid;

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
                let value = vec![i64::MIN >> (step % 64); step % 7 * 5];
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
        let is_shared = |key| Arc::ptr_eq(&before.groups[&key].0, &after.groups[&key].0);
        assert_eq!(keys.map(is_shared), [false, true]);
    }
}
