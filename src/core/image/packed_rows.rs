//! The in-memory form of a partition and a topic: fixed-size rows without pointers. So copying a tree leaf is
//! a single copy of bytes, and dropping it frees a single block.

use crate::base::ids::{BrokerId, Epoch, Offset, PartitionIndex, TopicId, Uuid};

use super::broker_and_dir_numbers::{BrokerNumber, Interner};
use super::partition::PartitionRef;
use super::persistent_vector::VectorRow;

/// Most replicas of a packed row. A partition with more is wide.
pub(super) const PACKED_MAX: usize = 4;

/// The partition is wide: its lists do not fit into the row and are in a separate map.
const WIDE: u8 = 1;
/// The leader was elected uncleanly.
pub(super) const RECOVERING: u8 = 2;
const VACANT: u8 = 4;

/// One partition in 48 bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionRow {
    pub(super) last_change_offset: Offset,
    /// Position of its topic's row.
    pub(super) topic_slot: u32,
    pub(super) index: PartitionIndex,
    pub(super) leader_epoch: Epoch,
    pub(super) partition_epoch: i32,
    pub(super) replicas: [BrokerNumber; PACKED_MAX],
    /// Number of each replica's directory on its broker.
    pub(super) directory_numbers: [u8; PACKED_MAX],
    pub(super) leader: BrokerNumber,
    pub(super) isr: ReplicaPositions,
    pub(super) elr: ReplicaPositions,
    pub(super) last_known_elr: ReplicaPositions,
    pub(super) flags: u8,
}

impl VectorRow for PartitionRow {
    fn last_change_offset(&self) -> Offset {
        #[cfg(debug_assertions)]
        super::visit_counter::count_visit();
        self.last_change_offset
    }
    fn is_vacant(&self) -> bool {
        self.flags & VACANT != 0
    }
}

impl PartitionRow {
    pub(super) const VACANT: Self = Self {
        last_change_offset: 0,
        topic_slot: 0,
        index: 0,
        leader_epoch: 0,
        partition_epoch: 0,
        replicas: [BrokerNumber::NONE; PACKED_MAX],
        directory_numbers: [0; PACKED_MAX],
        leader: BrokerNumber::NONE,
        isr: ReplicaPositions::EMPTY,
        elr: ReplicaPositions::EMPTY,
        last_known_elr: ReplicaPositions::EMPTY,
        flags: VACANT,
    };

    /// The partition as a packed row, or `None` if it does not fit or a broker or directory in it has no
    /// number. [`assign_numbers`] assigns them first.
    pub(super) fn pack(
        interner: &Interner,
        topic: u32,
        value: &PartitionRef<'_>,
        stamp: Offset,
    ) -> Option<Self> {
        let is_packable = value.replicas.len() <= PACKED_MAX
            && value.adding_replicas.is_empty()
            && value.removing_replicas.is_empty();
        if !is_packable {
            return None;
        }
        let mut row = Self::new_wide(topic, value, stamp);
        row.flags &= !WIDE;
        for (index, id) in value.replicas.iter().enumerate() {
            let number = interner.find_broker(*id)?;
            row.replicas[index] = number;
            row.directory_numbers[index] =
                interner.find_directory(number, value.directory(index))?;
        }
        if let Some(id) = value.leader {
            row.leader = interner.find_broker(id)?;
        }
        row.isr = ReplicaPositions::from_replicas(value.isr, value.replicas)?;
        row.elr = ReplicaPositions::from_replicas(value.elr, value.replicas)?;
        row.last_known_elr = ReplicaPositions::from_replicas(value.last_known_elr, value.replicas)?;
        Some(row)
    }

    /// The row of a wide partition, whose lists are in a separate map.
    pub(super) fn new_wide(
        topic_slot: u32,
        value: &PartitionRef<'_>,
        last_change_offset: Offset,
    ) -> Self {
        let mut row = Self {
            last_change_offset,
            topic_slot,
            index: value.index,
            leader_epoch: value.leader_epoch,
            partition_epoch: value.partition_epoch,
            flags: WIDE,
            ..Self::VACANT
        };
        row.set_recovering(value.is_recovering);
        row
    }

    #[inline]
    pub(super) fn is_wide(&self) -> bool {
        self.flags & WIDE != 0
    }

    pub(super) fn set_recovering(&mut self, is_recovering: bool) {
        self.flags = self.flags & !RECOVERING | if is_recovering { RECOVERING } else { 0 };
    }

    /// Whether the preferred leader leads.
    pub(super) fn has_preferred_leader(&self) -> bool {
        self.leader != BrokerNumber::NONE && self.leader == self.replicas[0]
    }

    /// The numbers of the replicas, in order. Empty if the row is wide.
    pub(super) fn replica_numbers(&self) -> &[BrokerNumber] {
        let count =
            self.replicas.iter().take_while(|replica| **replica != BrokerNumber::NONE).count();
        &self.replicas[..count]
    }

    /// Whether the leader, if there is one, is a replica. Only unusual records violate this.
    pub(super) fn is_leader_a_replica(&self) -> bool {
        self.leader == BrokerNumber::NONE || self.replica_position(self.leader).is_some()
    }

    /// The position of this broker in the replicas.
    pub(super) fn replica_position(&self, broker: BrokerNumber) -> Option<u8> {
        self.replica_numbers()
            .iter()
            .position(|replica| *replica == broker)
            .map(|index| index as u8)
    }
}

/// Assigns a number to every broker and directory of this partition that has none yet, while numbers are
/// left. This includes brokers that are not replicas: if one got its number later, the index would lack this
/// partition.
pub(super) fn assign_numbers(interner: &mut Interner, value: &PartitionRef<'_>) {
    for id in value.all_brokers() {
        let _ = interner.find_broker(id).or_else(|| interner.add_broker(id));
    }
    for (index, id) in value.replicas.iter().enumerate() {
        let directory = value.directory(index);
        if let Some(broker) = interner.find_broker(*id)
            && interner.find_directory(broker, directory).is_none()
        {
            interner.add_directory(broker, directory);
        }
    }
}

/// A list of up to four of a row's replicas, as positions of four bits each, in the list's order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReplicaPositions(u16);

impl ReplicaPositions {
    /// The empty list. Four set bits end a list.
    pub(super) const EMPTY: Self = Self(u16::MAX);

    /// The list as positions, if it is short enough and contains only `replicas`.
    pub(super) fn from_replicas(list: &[BrokerId], replicas: &[BrokerId]) -> Option<Self> {
        let position =
            |id| replicas.iter().position(|replica| *replica == id).map(|index| index as u8);
        Self::from_lookup(list, position)
    }

    /// Works like `from_replicas`; `position` returns the position of a broker in the replicas.
    pub(super) fn from_lookup(
        list: &[BrokerId],
        position: impl Fn(BrokerId) -> Option<u8>,
    ) -> Option<Self> {
        if list.len() > PACKED_MAX {
            return None;
        }
        let mut bits = Self::EMPTY.0;
        for (index, id) in list.iter().enumerate() {
            bits &= !(0xf << (4 * index)) | u16::from(position(*id)?) << (4 * index);
        }
        Some(Self(bits))
    }

    /// The positions, in order.
    #[inline]
    pub(super) fn iter(self) -> impl Iterator<Item = u8> {
        (0..PACKED_MAX)
            .map(move |index| (self.0 >> (4 * index) & 0xf) as u8)
            .take_while(|nibble| *nibble != 0xf)
    }

    pub(super) fn contains(self, position: u8) -> bool {
        self.iter().any(|other_position| other_position == position)
    }
}

/// One topic in 32 bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicRow {
    pub(super) id: TopicId,
    pub(super) last_change_offset: Offset,
    /// Partition `i` is at `first + i`, except for the constants below.
    pub(super) first_slot: u32,
    /// How many partitions it has.
    pub(super) partition_count: u32,
}

impl TopicRow {
    /// `first` of a topic whose partitions are not consecutive from index 0 on: it has runs.
    pub(super) const SPLIT: u32 = u32::MAX;
    const REMOVED: u32 = u32::MAX - 1;

    pub(super) const VACANT: Self = Self {
        id: Uuid::nil(),
        last_change_offset: 0,
        first_slot: Self::REMOVED,
        partition_count: 0,
    };
}

impl TopicRow {
    pub(super) fn is_split(&self) -> bool {
        self.first_slot == Self::SPLIT
    }
}

impl VectorRow for TopicRow {
    fn last_change_offset(&self) -> Offset {
        #[cfg(debug_assertions)]
        super::visit_counter::count_visit();
        self.last_change_offset
    }
    fn is_vacant(&self) -> bool {
        self.first_slot == Self::REMOVED
    }
}

/// Consecutive partitions of a topic: `index`, `index + 1`, … at `slot`, `slot + 1`, …
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) first_index: PartitionIndex,
    pub(super) first_slot: u32,
    pub(super) partition_count: u32,
}

impl Run {
    /// Whether a partition with this index and position continues the run.
    pub(super) fn is_next_partition(&self, index: PartitionIndex, slot: u32) -> bool {
        i64::from(self.first_index) + i64::from(self.partition_count) == i64::from(index)
            && self.first_slot + self.partition_count == slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_documented_sizes() {
        assert_eq!(size_of::<PartitionRow>(), 48);
        assert_eq!(size_of::<TopicRow>(), 32);
    }

    #[test]
    fn replica_indexes_preserve_order_and_reject_non_replicas() {
        let ids = |list: &[i32]| list.iter().map(|id| BrokerId(*id)).collect::<Vec<_>>();
        let replicas = ids(&[5, 6, 7, 8]);
        let check = |list: &[i32], expected: Option<&[u8]>| {
            let positions = ReplicaPositions::from_replicas(&ids(list), &replicas);
            let actual = positions.map(|positions| positions.iter().collect::<Vec<_>>());
            assert_eq!(actual.as_deref(), expected, "{list:?}");
        };
        check(&[], Some(&[]));
        check(&[8, 5], Some(&[3, 0]));
        check(&[5, 6, 7, 8], Some(&[0, 1, 2, 3]));
        check(&[9], None);
    }
}
