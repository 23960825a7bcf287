//! Read access to topics and partitions for other modules: small values that borrow the image and hide the
//! packed rows.
//!
//! The accessors are `#[inline]`, because loops of the other crate call them for each partition.

use std::fmt;
use std::ops::Deref;

use crate::base::ids::{BrokerId, Epoch, Offset, PartitionIndex, Stamp, TopicId, Uuid};

use super::Image;
use super::numbered_partitions::NumberedPartition;
use super::packed_rows::{PACKED_MAX, PartitionRow, RECOVERING, ReplicaPositions, TopicRow};
use super::partition::Partition;
use super::partition_table::PartitionTable;

/// A topic.
#[derive(Clone, Copy)]
pub struct TopicView<'a> {
    image: &'a Image,
    slot: u32,
    row: &'a TopicRow,
}

impl<'a> TopicView<'a> {
    #[inline]
    pub(super) fn from_slot(image: &'a Image, slot: u32) -> Option<Self> {
        Some(Self { image, slot, row: image.topics.get(slot)? })
    }
    pub(super) fn slot(self) -> u32 {
        self.slot
    }
    /// Its id.
    #[inline]
    pub fn id(self) -> TopicId {
        self.row.id
    }
    /// Its name.
    #[inline]
    pub fn name(self) -> &'a str {
        self.image.topics.name(self.slot)
    }
    /// When it was created. Its partitions have stamps of their own.
    #[inline]
    pub fn stamp(self) -> Stamp {
        self.image.stamp_at_offset(self.row.last_change_offset)
    }
    #[inline]
    pub(super) fn last_change_offset(self) -> Offset {
        self.row.last_change_offset
    }
    /// Number of partitions. Their indexes may have gaps.
    #[inline]
    pub fn partition_count(self) -> usize {
        self.row.partition_count as usize
    }
    /// The next index: the highest one plus one.
    #[inline]
    pub fn next_partition_index(self) -> PartitionIndex {
        self.image.topics.next_partition_index(self.slot)
    }
    /// The partition with this index.
    #[inline]
    pub fn partition(self, index: PartitionIndex) -> Option<PartitionView<'a>> {
        PartitionView::from_slot(self.image, self.image.topics.partition_slot(self.slot, index)?)
    }
    /// All partitions, in the order of their indexes.
    #[inline]
    pub fn partitions(self) -> impl Iterator<Item = PartitionView<'a>> + use<'a> {
        let image = self.image;
        image
            .topics
            .partition_slots(self.slot)
            .filter_map(move |slot| PartitionView::from_slot(image, slot))
    }
    /// Visits the same partitions until the first error. It is several times faster than the iterator.
    #[inline]
    pub(crate) fn try_for_each_partition<E>(
        self,
        mut visit: impl FnMut(PartitionView<'a>) -> Result<(), E>,
    ) -> Result<(), E> {
        let topics = &self.image.topics;
        for run in topics.partition_runs(self.slot) {
            let mut slot = run.start;
            for rows in topics.partitions.row_slices(run) {
                for row in rows {
                    visit(PartitionView::from_row(self.image, slot, row))?;
                    slot += 1;
                }
            }
        }
        Ok(())
    }
    /// Works like `partitions`, but from this index on, without reading the earlier ones.
    #[inline]
    pub fn partitions_from(
        self,
        index: PartitionIndex,
    ) -> impl Iterator<Item = PartitionView<'a>> + use<'a> {
        let slots = self.image.topics.slots_from_index(self.slot, index);
        slots.filter_map(move |slot| PartitionView::from_slot(self.image, slot))
    }
}

/// A position in an iteration over partitions, of the whole image or of one broker. It stays valid when the
/// image changes: partitions that are added later come after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionCursor(pub(super) u32);

/// A partition. Each call unpacks the lists again, so keep the result.
#[derive(Clone, Copy)]
pub struct PartitionView<'a> {
    image: &'a Image,
    slot: u32,
    row: &'a PartitionRow,
    wide_partition: Option<&'a Partition>,
}

impl<'a> PartitionView<'a> {
    #[inline]
    pub(super) fn from_slot(image: &'a Image, slot: u32) -> Option<Self> {
        Some(Self::from_row(image, slot, image.topics.partitions.get(slot)?))
    }
    #[inline]
    fn from_row(image: &'a Image, slot: u32, row: &'a PartitionRow) -> Self {
        let wide_partition =
            if row.is_wide() { image.topics.partitions.wide_partition(slot) } else { None };
        Self { image, slot, row, wide_partition }
    }
    /// The partition with the numbers of its brokers; `None` if its lists do not fit into a row.
    #[inline]
    pub fn numbered(self) -> Option<NumberedPartition<'a>> {
        (!self.row.is_wide()).then_some(NumberedPartition(self.row))
    }
    /// The image that it is part of.
    #[inline]
    pub fn image(self) -> &'a Image {
        self.image
    }
    /// Its topic.
    #[inline]
    pub fn topic(self) -> TopicView<'a> {
        TopicView::from_slot(self.image, self.row.topic_slot)
            .expect("a partition goes together with its topic")
    }
    /// Id of its topic.
    #[inline]
    pub fn topic_id(self) -> TopicId {
        self.topic().id()
    }
    /// Name of its topic.
    #[inline]
    pub fn topic_name(self) -> &'a str {
        self.image.topics.name(self.row.topic_slot)
    }
    /// Its number within the topic.
    #[inline]
    pub fn index(self) -> PartitionIndex {
        self.row.index
    }
    /// When it changed last.
    #[inline]
    pub fn stamp(self) -> Stamp {
        self.image.stamp_at_offset(self.row.last_change_offset)
    }
    pub(super) fn slot(self) -> u32 {
        self.slot
    }
    pub(crate) fn last_change_offset(self) -> Offset {
        self.row.last_change_offset
    }
    /// The cursor after this partition, to continue an iteration.
    #[inline]
    pub fn next(self) -> PartitionCursor {
        PartitionCursor(self.slot + 1)
    }
    /// Replicas, the preferred leader first.
    #[inline]
    pub fn replicas(self) -> Brokers<'a> {
        match self.wide_partition {
            Some(wide) => IdList::Wide(&wide.replicas),
            None => IdList::from_packed_items(self.partition_table().replicas(self.row)),
        }
    }
    /// The log directory of each replica, in the order of the replicas.
    #[inline]
    pub fn directories(self) -> Directories<'a> {
        match self.wide_partition {
            Some(wide) => IdList::Wide(&wide.directories),
            None => IdList::from_packed_items(self.partition_table().directories(self.row)),
        }
    }
    /// The in-sync replicas.
    #[inline]
    pub fn isr(self) -> Brokers<'a> {
        self.broker_list(self.row.isr, |wide| &wide.isr)
    }
    /// Whether this broker is in the ISR. Faster than unpacking the list.
    #[inline]
    pub fn is_in_sync(self, broker: BrokerId) -> bool {
        match self.wide_partition {
            Some(wide) => wide.isr.contains(&broker),
            None => self
                .replica_position(broker)
                .is_some_and(|position| self.row.isr.contains(position)),
        }
    }
    /// The eligible leader replicas: outside the ISR, but may be elected without data loss.
    #[inline]
    pub fn elr(self) -> Brokers<'a> {
        self.broker_list(self.row.elr, |wide| &wide.elr)
    }
    /// Former eligible leader replicas whose data may be incomplete, for example after an unclean shutdown.
    #[inline]
    pub fn last_known_elr(self) -> Brokers<'a> {
        self.broker_list(self.row.last_known_elr, |wide| &wide.last_known_elr)
    }
    /// Replicas that a reassignment adds.
    #[inline]
    pub fn adding(self) -> &'a [BrokerId] {
        self.wide_partition.map_or(&[], |wide| &wide.adding)
    }
    /// Replicas that a reassignment will remove.
    #[inline]
    pub fn removing(self) -> &'a [BrokerId] {
        self.wide_partition.map_or(&[], |wide| &wide.removing)
    }
    /// Whether replicas are out of sync that no reassignment adds (`Partition.isUnderReplicated`, 4.3.1).
    #[inline]
    pub fn is_under_replicated(self) -> bool {
        self.isr_count() < self.replica_count().saturating_sub(self.adding().len())
    }
    /// Number of replicas. Faster than unpacking the list.
    #[inline]
    pub fn replica_count(self) -> usize {
        self.wide_partition
            .map_or_else(|| self.row.replica_numbers().len(), |wide| wide.replicas.len())
    }
    /// Number of in-sync replicas. Faster than unpacking the list.
    #[inline]
    pub fn isr_count(self) -> usize {
        self.wide_partition.map_or_else(|| self.row.isr.iter().count(), |wide| wide.isr.len())
    }
    /// Whether a reassignment is in progress.
    #[inline]
    pub fn is_reassigning(self) -> bool {
        self.wide_partition.is_some_and(Partition::is_reassigning)
    }
    /// The leader, if any.
    #[inline]
    pub fn leader(self) -> Option<BrokerId> {
        match self.wide_partition {
            Some(wide) => wide.leader,
            None => self.partition_table().leader(self.row),
        }
    }
    /// The replica that should lead: the first one.
    #[inline]
    pub fn preferred_leader(self) -> Option<BrokerId> {
        self.replicas().first().copied()
    }
    /// Increases with each change of leader.
    #[inline]
    pub fn leader_epoch(self) -> Epoch {
        self.row.leader_epoch
    }
    /// Increases with each change of the partition.
    #[inline]
    pub fn partition_epoch(self) -> i32 {
        self.row.partition_epoch
    }
    /// The leader was elected uncleanly and has not finished its recovery yet.
    #[inline]
    pub fn recovering(self) -> bool {
        self.row.flags & RECOVERING != 0
    }
    /// The partition as a plain struct.
    pub fn to_owned(self) -> Partition {
        self.partition_table()
            .unpack(self.slot, self.topic_id())
            .expect("the view was made from a row that is there")
    }

    /// [`to_owned`](Self::to_owned) into an existing value, whose lists keep their memory.
    pub(crate) fn copy_to(self, target: &mut Partition) {
        let unpack_result = self.partition_table().unpack_into(target, self.slot, self.topic_id());
        unpack_result.expect("the view was made from a row that is there");
    }

    #[inline]
    fn replica_position(self, broker: BrokerId) -> Option<u8> {
        self.row.replica_position(self.partition_table().number_of_broker(broker)?)
    }

    #[inline]
    fn partition_table(self) -> &'a PartitionTable {
        &self.image.topics.partitions
    }

    #[inline]
    fn broker_list(
        self,
        packed_positions: ReplicaPositions,
        wide: impl Fn(&'a Partition) -> &'a Vec<BrokerId>,
    ) -> Brokers<'a> {
        match self.wide_partition {
            Some(partition) => IdList::Wide(wide(partition)),
            None => {
                let replicas = self.replicas();
                IdList::from_packed_items(
                    packed_positions.iter().map(|position| replicas[usize::from(position)]),
                )
            }
        }
    }
}

impl fmt::Debug for TopicView<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} partitions)", self.name(), self.partition_count())
    }
}

impl fmt::Debug for PartitionView<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{} {:?}", self.topic_name(), self.index(), (*self).to_owned())
    }
}

/// Broker ids of a partition, as a slice.
pub type Brokers<'a> = IdList<'a, BrokerId>;
/// Directory ids of a partition, as a slice.
pub(crate) type Directories<'a> = IdList<'a, Uuid>;

/// A list unpacked from a row, or borrowed from a wide partition. Use it as a slice.
#[derive(Clone, Copy)]
pub enum IdList<'a, T> {
    /// The first elements of the array, and their number.
    Packed([T; PACKED_MAX], u8),
    /// All elements.
    Wide(&'a [T]),
}

impl<T: Copy + Default> IdList<'_, T> {
    fn from_packed_items(items: impl Iterator<Item = T>) -> Self {
        let mut list = [T::default(); PACKED_MAX];
        let mut count = 0;
        for (element, item) in list.iter_mut().zip(items) {
            *element = item;
            count += 1;
        }
        IdList::Packed(list, count)
    }
}

impl<T> Deref for IdList<'_, T> {
    type Target = [T];
    fn deref(&self) -> &[T] {
        match self {
            IdList::Packed(list, count) => &list[..usize::from(*count)],
            IdList::Wide(list) => list,
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for IdList<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl<T: PartialEq> PartialEq<[T]> for IdList<'_, T> {
    fn eq(&self, other: &[T]) -> bool {
        **self == *other
    }
}

impl<T: PartialEq> PartialEq<Vec<T>> for IdList<'_, T> {
    fn eq(&self, other: &Vec<T>) -> bool {
        **self == **other
    }
}
