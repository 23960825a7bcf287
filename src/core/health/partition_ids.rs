//! A set of partitions that is cheap to clone. After a power loss it has all partitions of the cluster, so consecutive
//! partitions of a topic share one entry, with a bit for each.

use imbl::OrdMap;

use crate::base::ids::{PartitionIndex, TopicId};

const GROUP_SIZE: PartitionIndex = u64::BITS as PartitionIndex;

/// The set.
#[derive(Clone, Default)]
pub struct PartitionIds {
    groups: OrdMap<(TopicId, PartitionIndex), u64>,
    count: usize,
}

impl PartitionIds {
    pub fn count(&self) -> usize {
        self.count
    }

    pub fn contains(&self, topic_id: TopicId, index: PartitionIndex) -> bool {
        let (group, bit) = locate(index);
        self.groups.get(&(topic_id, group)).is_some_and(|bits| bits & bit != 0)
    }

    /// Returns whether the partition is new.
    pub(super) fn insert(&mut self, topic_id: TopicId, index: PartitionIndex) -> bool {
        let (group, bit) = locate(index);
        let bits = self.groups.entry((topic_id, group)).or_default();
        let is_new = *bits & bit == 0;
        *bits |= bit;
        self.count += usize::from(is_new);
        is_new
    }
}

/// The number of the group of a partition, and its bit there.
fn locate(index: PartitionIndex) -> (PartitionIndex, u64) {
    (index.div_euclid(GROUP_SIZE), 1 << index.rem_euclid(GROUP_SIZE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_has_each_inserted_partition_once() {
        let [topic, other_topic] = [1, 2].map(TopicId::from_u128);
        let mut ids = PartitionIds::default();
        let are_new = [0, 63, 65, 63, i32::MAX].map(|index| ids.insert(topic, index));
        assert_eq!((are_new, ids.count()), ([true, true, true, false, true], 4));
        assert!((0..200).filter(|index| ids.contains(topic, *index)).eq([0, 63, 65]));
        assert!(ids.contains(topic, i32::MAX) && !ids.contains(other_topic, 0));
    }
}
