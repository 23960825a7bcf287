//! A map by partition for millions of small values, whose clones share what has not changed.
//!
//! Elections read one version of the answers and of the history while the next one is built. A
//! persistent map with an entry for each partition would take more memory than the values. So
//! consecutive partitions of a topic share one entry, and a change copies only that group.

use std::sync::Arc;

use imbl::OrdMap;

use super::PartitionKey;
use crate::ids::PartitionIndex;

const GROUP_SIZE: PartitionIndex = u32::BITS as PartitionIndex;

#[derive(Clone, Debug)]
pub(super) struct PartitionMap<T> {
    /// By the first partition that can be in the group. No group is empty.
    groups: OrdMap<PartitionKey, Arc<Group<T>>>,
}

#[derive(Clone, Debug)]
struct Group<T> {
    /// One bit for each partition that has a value.
    present: u32,
    /// In the order of the partitions.
    values: Vec<T>,
}

impl<T> Default for PartitionMap<T> {
    fn default() -> Self {
        Self { groups: OrdMap::new() }
    }
}

impl<T: Clone> PartitionMap<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn get(&self, key: PartitionKey) -> Option<&T> {
        let (group_key, bit) = locate(key);
        let group = self.groups.get(&group_key)?;
        group.values.get(group.position(bit).ok()?)
    }

    pub(super) fn get_mut(&mut self, key: PartitionKey) -> Option<&mut T> {
        let (group_key, bit) = locate(key);
        let group = self.groups.get_mut(&group_key)?;
        let position = group.position(bit).ok()?;
        Arc::make_mut(group).values.get_mut(position)
    }

    pub(super) fn get_or_insert_with(
        &mut self,
        key: PartitionKey,
        new: impl FnOnce() -> T,
    ) -> &mut T {
        let (group_key, bit) = locate(key);
        // Many topics have one partition, for which a vector would reserve four values.
        let new_group = || Arc::new(Group { present: 0, values: Vec::with_capacity(1) });
        let group = Arc::make_mut(self.groups.entry(group_key).or_insert_with(new_group));
        let position = group.position(bit).unwrap_or_else(|position| {
            group.present |= bit;
            group.values.insert(position, new());
            position
        });
        &mut group.values[position]
    }

    pub(super) fn remove(&mut self, key: PartitionKey) {
        let (group_key, bit) = locate(key);
        let Some(group) = self.groups.get_mut(&group_key) else { return };
        if group.present == bit {
            self.groups.remove(&group_key);
        } else if let Ok(position) = group.position(bit) {
            let group = Arc::make_mut(group);
            group.present &= !bit;
            group.values.remove(position);
        }
    }

    /// All entries, in the order of their keys.
    pub(super) fn iter(&self) -> impl Iterator<Item = (PartitionKey, &T)> {
        self.groups.iter().flat_map(|(&(topic_id, first_index), group)| {
            let places = (0..GROUP_SIZE).filter(|place| group.present & (1 << place) != 0);
            places.map(move |place| (topic_id, first_index + place)).zip(&group.values)
        })
    }
}

impl<T> Group<T> {
    /// The position of the value with this bit. The error has the position for a new one.
    fn position(&self, bit: u32) -> Result<usize, usize> {
        let position = (self.present & (bit - 1)).count_ones() as usize;
        if self.present & bit == 0 { Err(position) } else { Ok(position) }
    }
}

/// The key of the group of a partition, and its bit in that group.
fn locate((topic_id, index): PartitionKey) -> (PartitionKey, u32) {
    let place = index.rem_euclid(GROUP_SIZE);
    ((topic_id, index - place), 1 << place)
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
            match step % 5 {
                0 | 1 => {
                    *map.get_or_insert_with(key, || step) += 1;
                    *expected.entry(key).or_insert(step) += 1;
                }
                2 => {
                    map.remove(key);
                    expected.remove(&key);
                }
                _ => map
                    .get_mut(key)
                    .into_iter()
                    .chain(expected.get_mut(&key))
                    .for_each(|it| *it += 7),
            }
            assert_eq!(map.get(key), expected.get(&key));
            versions.push((map.clone(), expected.clone()));
        }
        for (map, expected) in versions {
            assert!(map.iter().map(|(key, value)| (key, *value)).eq(expected));
        }
        expected.into_keys().for_each(|key| map.remove(key));
        assert!(map.is_empty());
    }
}
