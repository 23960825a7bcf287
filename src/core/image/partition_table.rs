//! Partitions by position: packed rows, a separate map of wide partitions, and an index of the positions for
//! each broker. [`topics`](super::topics) maps topic and partition index to the position.

use std::ops::Range;

use imbl::OrdMap;
use triomphe::Arc;

use crate::base::ids::{BrokerId, Offset, TopicId, Uuid};
use crate::records::PartitionChangeRecord;

use super::broker_and_dir_numbers::{BrokerNumber, Interner};
use super::error::ApplyError;
use super::packed_rows;
use super::packed_rows::{PartitionRow, RECOVERING, ReplicaPositions};
use super::partition::{
    NO_LEADER_CHANGE, Partition, PartitionRef, optional_leader, parse_recovery_state,
};
use super::partitions_by_broker::{BrokerPartitions, PartitionsByBroker};
use super::persistent_vector::PersistentVector;

/// All partitions. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct PartitionTable {
    rows: PersistentVector<PartitionRow>,
    /// Wide partitions, whose lists do not fit into a row, by position.
    wide_partitions: OrdMap<u32, Arc<Partition>>,
    by_broker: PartitionsByBroker,
    interner: Arc<Interner>,
    partition_count: u32,
    leaderless_count: u32,
    non_preferred_count: u32,
    under_replicated_count: u32,
}

/// The properties of a partition that are counted.
struct PartitionHealth {
    has_leader: bool,
    has_preferred_leader: bool,
    is_under_replicated: bool,
}

impl PartitionHealth {
    /// For a partition that is not wide.
    fn from_row(row: &PartitionRow) -> Self {
        Self {
            has_leader: row.leader != BrokerNumber::NONE,
            has_preferred_leader: row.has_preferred_leader(),
            is_under_replicated: row.isr.iter().count() < row.replica_numbers().len(),
        }
    }
}

/// Changes.
impl PartitionTable {
    /// Adds a partition of the topic at this position, and returns its own position.
    pub(super) fn push(&mut self, topic: u32, value: &PartitionRef<'_>, stamp: Offset) -> u32 {
        let row = self.pack_row(topic, value, stamp);
        let slot = self.rows.push(row);
        if row.is_wide() {
            self.wide_partitions.insert(slot, Arc::new(value.to_partition()));
        }
        self.partition_count += 1;
        self.update_counts(slot, 1);
        slot
    }

    /// Replaces a partition.
    pub(super) fn replace_partition(&mut self, slot: u32, value: &PartitionRef<'_>, stamp: Offset) {
        let Some(topic) = self.rows.get(slot).map(|row| row.topic_slot) else {
            return;
        };
        let row = self.pack_row(topic, value, stamp);
        self.update_counts(slot, -1);
        if row.is_wide() {
            self.wide_partitions.insert(slot, Arc::new(value.to_partition()));
        } else {
            self.wide_partitions.remove(&slot);
        }
        self.write_row(slot, row);
        self.update_counts(slot, 1);
    }

    /// Applies a change to a partition: see [`Partition::merge`].
    pub(super) fn apply_change(
        &mut self,
        slot: u32,
        topic_id: TopicId,
        record: &PartitionChangeRecord,
        stamp: Offset,
    ) -> Result<(), ApplyError> {
        if let Some((row_before, row_after)) = self.try_change_row(slot, record, stamp)? {
            self.update_leader_counts(&row_before, &row_after);
            self.write_row(slot, row_after);
            return Ok(());
        }
        let unknown_partition_error = ApplyError::UnknownPartition(topic_id, record.partition_id);
        let merged_partition =
            self.unpack(slot, topic_id).ok_or(unknown_partition_error)?.merge(record)?;
        self.replace_partition(slot, &merged_partition.borrow(), stamp);
        Ok(())
    }

    /// Clears both ELRs of a partition and increases its epoch, unless both are empty.
    pub(super) fn clear_elr(&mut self, slot: u32, topic_id: TopicId, stamp: Offset) {
        let has_elr = self.get(slot).is_some_and(|row| match self.wide_partition(slot) {
            Some(wide) => !wide.elr.is_empty() || !wide.last_known_elr.is_empty(),
            None => {
                row.elr != ReplicaPositions::EMPTY || row.last_known_elr != ReplicaPositions::EMPTY
            }
        });
        if has_elr && let Some(mut partition) = self.unpack(slot, topic_id) {
            partition.elr.clear();
            partition.last_known_elr.clear();
            partition.partition_epoch += 1;
            self.replace_partition(slot, &partition.borrow(), stamp);
        }
    }

    /// Removes a partition and returns its last state.
    pub(super) fn remove(&mut self, slot: u32, topic_id: TopicId) -> Option<Partition> {
        let partition = self.unpack(slot, topic_id)?;
        self.update_counts(slot, -1);
        self.partition_count -= 1;
        self.wide_partitions.remove(&slot);
        self.rows.vacate_slot(slot, PartitionRow::VACANT);
        Some(partition)
    }
}

/// Reads.
impl PartitionTable {
    /// The row at this position.
    pub(super) fn get(&self, slot: u32) -> Option<&PartitionRow> {
        self.rows.get(slot)
    }

    /// The rows at these positions, in slices that are consecutive in memory. Each must have a partition.
    pub(super) fn row_slices(&self, slots: Range<u32>) -> impl Iterator<Item = &[PartitionRow]> {
        self.rows.slices(slots)
    }

    /// The numbers that the rows use.
    pub(super) fn interner(&self) -> &Interner {
        &self.interner
    }

    /// Positions of all partitions, from `from` on.
    pub(super) fn slots_from(&self, from: u32) -> impl Iterator<Item = u32> + use<'_> {
        self.rows.iter_from(from).map(|(slot, _)| slot)
    }

    /// Positions of all partitions that changed after this offset; all positions for the lowest offset.
    pub(super) fn slots_changed_since(
        &self,
        after_offset: Offset,
    ) -> impl Iterator<Item = u32> + use<'_> {
        self.rows.rows_changed_since(after_offset).map(|(slot, _)| slot)
    }

    /// Number of wide partitions.
    pub(super) fn wide_partition_count(&self) -> usize {
        self.wide_partitions.len()
    }

    /// The offsets of their last changes and their positions, in that order.
    pub(super) fn sorted_changes_since(
        &self,
        after_offset: Offset,
    ) -> impl Iterator<Item = (Offset, u32)> {
        self.rows.sorted_changes_since(after_offset)
    }

    /// The lists of a wide partition.
    pub(super) fn wide_partition(&self, slot: u32) -> Option<&Partition> {
        self.wide_partitions.get(&slot).map(|wide| &**wide)
    }

    /// Positions of the partitions with a reassignment in progress.
    pub(super) fn reassigning_slots(&self) -> impl Iterator<Item = u32> + use<'_> {
        let wide = self.wide_partitions.iter().filter(|(_, partition)| partition.is_reassigning());
        wide.map(|(slot, _)| *slot)
    }

    /// The partition at this position, with all its lists. `topic_id` is the id of its topic.
    pub(super) fn unpack(&self, slot: u32, topic_id: TopicId) -> Option<Partition> {
        let mut partition = Partition::default();
        self.unpack_into(&mut partition, slot, topic_id)?;
        Some(partition)
    }

    /// [`unpack`](Self::unpack) into an existing value, so that a loop over many partitions allocates only
    /// once. If it returns `None`, `target` is unchanged.
    pub(super) fn unpack_into(
        &self,
        target: &mut Partition,
        slot: u32,
        topic_id: TopicId,
    ) -> Option<()> {
        let row = self.rows.get(slot)?;
        if row.is_wide() {
            target.clone_from(self.wide_partition(slot)?);
            return Some(());
        }
        refill_list(&mut target.replicas, self.replicas(row));
        refill_list(&mut target.directories, self.directories(row));
        let replicas = &target.replicas;
        let list = |positions: ReplicaPositions| {
            positions.iter().map(|positions| replicas[usize::from(positions)])
        };
        refill_list(&mut target.isr, list(row.isr));
        refill_list(&mut target.elr, list(row.elr));
        refill_list(&mut target.last_known_elr, list(row.last_known_elr));
        target.adding.clear();
        target.removing.clear();
        target.topic_id = topic_id;
        target.index = row.index;
        target.leader = self.leader(row);
        target.leader_epoch = row.leader_epoch;
        target.partition_epoch = row.partition_epoch;
        target.recovering = row.flags & RECOVERING != 0;
        Some(())
    }

    /// The replicas in a packed row.
    pub(super) fn replicas<'a>(&'a self, row: &'a PartitionRow) -> impl Iterator<Item = BrokerId> {
        row.replica_numbers().iter().map(|number| self.interner.broker(*number))
    }

    /// The directory of each replica in a packed row.
    pub(super) fn directories<'a>(&'a self, row: &'a PartitionRow) -> impl Iterator<Item = Uuid> {
        let numbers = row.replica_numbers().iter().zip(row.directory_numbers);
        numbers.map(|(broker, directory)| self.interner.directory(*broker, directory))
    }

    /// The leader in a packed row.
    pub(super) fn leader(&self, row: &PartitionRow) -> Option<BrokerId> {
        (row.leader != BrokerNumber::NONE).then(|| self.interner.broker(row.leader))
    }

    /// The number of this broker in rows.
    pub(super) fn number_of_broker(&self, broker: BrokerId) -> Option<BrokerNumber> {
        self.interner.find_broker(broker)
    }

    /// Number of partitions; of those without a leader, of those not led by the preferred leader, and of
    /// those with replicas out of sync.
    pub(super) fn partition_counts(&self) -> [u32; 4] {
        [
            self.partition_count,
            self.leaderless_count,
            self.non_preferred_count,
            self.under_replicated_count,
        ]
    }

    /// Number of replicas on this broker, and number of partitions that it leads.
    pub(super) fn counts_on_broker(&self, broker: BrokerId) -> (usize, usize) {
        let partitions = self.broker_partitions(broker);
        partitions.map_or((0, 0), |partitions| {
            (partitions.replica_count as usize, partitions.leader_count as usize)
        })
    }

    /// Positions of the partitions that contain this broker in any list, from `from` on.
    pub(super) fn slots_with_broker(
        &self,
        broker: BrokerId,
        from: u32,
    ) -> impl Iterator<Item = u32> + use<'_> {
        let indexed_slots = self.broker_partitions(broker);
        let scanned_partitions =
            self.may_lack_number(broker).then(|| self.wide_partitions.range(from..));
        let has_broker = move |(_, partition): &(&u32, &Arc<Partition>)| {
            partition.borrow().all_brokers().contains(&broker)
        };
        let scanned_partitions = scanned_partitions.into_iter().flatten().filter(has_broker);
        let indexed_slots =
            indexed_slots.into_iter().flat_map(move |partitions| partitions.slots(from));
        indexed_slots.chain(scanned_partitions.map(|(slot, _)| *slot))
    }

    /// Whether partitions may contain this broker although it has no number, which happens only if all
    /// numbers are used. Such brokers are rare, so their partitions are found by a linear search.
    fn may_lack_number(&self, broker: BrokerId) -> bool {
        self.interner.is_full() && self.number_of_broker(broker).is_none()
    }

    fn broker_partitions(&self, broker: BrokerId) -> Option<&BrokerPartitions> {
        self.by_broker.get(self.number_of_broker(broker)?)
    }
}

/// Rows, and the counters and indexes derived from them.
impl PartitionTable {
    /// The value as a packed row, or as a wide row if it does not fit.
    fn pack_row(&mut self, topic: u32, value: &PartitionRef<'_>, stamp: Offset) -> PartitionRow {
        if let Some(row) = PartitionRow::pack(&self.interner, topic, value, stamp) {
            return row;
        }
        packed_rows::assign_numbers(Arc::make_mut(&mut self.interner), value);
        PartitionRow::pack(&self.interner, topic, value, stamp)
            .unwrap_or_else(|| PartitionRow::new_wide(topic, value, stamp))
    }

    fn write_row(&mut self, slot: u32, row: PartitionRow) {
        if let Some(target) = self.rows.row_mut(slot, row.last_change_offset) {
            *target = row;
        }
    }

    /// The row before and after a change that keeps replicas and directories, as nearly all changes do;
    /// `None` if the change needs the partition's full lists.
    fn try_change_row(
        &self,
        slot: u32,
        record: &PartitionChangeRecord,
        stamp: Offset,
    ) -> Result<Option<(PartitionRow, PartitionRow)>, ApplyError> {
        let is_empty = |list: &Option<Vec<BrokerId>>| list.as_ref().is_none_or(Vec::is_empty);
        let keeps_replicas = record.replicas.is_none()
            && record.directories.is_none()
            && is_empty(&record.adding_replicas)
            && is_empty(&record.removing_replicas);
        let Some(row_before) = self.rows.get(slot).filter(|row| keeps_replicas && !row.is_wide())
        else {
            return Ok(None);
        };
        let mut row_after = *row_before;
        row_after.last_change_offset = stamp;
        row_after.partition_epoch += 1;
        if record.leader_recovery_state != -1 {
            row_after.set_recovering(parse_recovery_state(record.leader_recovery_state)?);
        }
        if record.leader != NO_LEADER_CHANGE {
            let number =
                optional_leader(BrokerId(record.leader)).map(|id| self.number_of_broker(id));
            let Some(number) = number.unwrap_or(Some(BrokerNumber::NONE)) else {
                return Ok(None);
            };
            row_after.leader = number;
            row_after.leader_epoch += 1;
        }
        let position = |id| row_before.replica_position(self.number_of_broker(id)?);
        for (list, target) in [
            (&record.isr, &mut row_after.isr),
            (&record.eligible_leader_replicas, &mut row_after.elr),
            (&record.last_known_elr, &mut row_after.last_known_elr),
        ] {
            if let Some(list) = list {
                let Some(positions) = ReplicaPositions::from_lookup(list, position) else {
                    return Ok(None);
                };
                *target = positions;
            }
        }
        let leaders_are_replicas =
            row_before.is_leader_a_replica() && row_after.is_leader_a_replica();
        Ok(leaders_are_replicas.then_some((*row_before, row_after)))
    }

    /// Updates the counters after a change of leader or ISR with the same replicas.
    fn update_leader_counts(&mut self, row_before: &PartitionRow, row_after: &PartitionRow) {
        for (row, delta) in [(row_before, -1), (row_after, 1)] {
            if row.leader != BrokerNumber::NONE && row_before.leader != row_after.leader {
                adjust_count(&mut self.by_broker.get_or_insert(row.leader).leader_count, delta);
            }
            self.update_health_counts(&PartitionHealth::from_row(row), delta);
        }
    }

    /// Adds (1) or removes (-1) the partition at this position in the counters and indexes of all its
    /// brokers.
    fn update_counts(&mut self, slot: u32, delta: i32) {
        let Some(row) = self.rows.get(slot) else {
            return;
        };
        let by_broker = &mut self.by_broker;
        let mut update_broker = |number: BrokerNumber, is_replica: bool, is_leader: bool| {
            let partitions = by_broker.get_or_insert(number);
            adjust_count(&mut partitions.replica_count, delta * i32::from(is_replica));
            adjust_count(&mut partitions.leader_count, delta * i32::from(is_leader));
            if delta > 0 { partitions.insert(slot) } else { partitions.remove(slot) }
        };
        if let Some(wide) = self.wide_partitions.get(&slot) {
            let with_number = |id: BrokerId| Some((id, self.interner.find_broker(id)?));
            for (id, number) in wide.borrow().all_brokers().into_iter().filter_map(with_number) {
                update_broker(number, wide.replicas.contains(&id), wide.leader == Some(id));
            }
            // Replicas that are being added need not be in sync yet (`Partition.isUnderReplicated`, 4.3.1).
            let expected_isr = wide.replicas.len().saturating_sub(wide.adding.len());
            let health = PartitionHealth {
                has_leader: wide.leader.is_some(),
                has_preferred_leader: wide.leader.is_some()
                    && wide.leader == wide.preferred_leader(),
                is_under_replicated: wide.isr.len() < expected_isr,
            };
            return self.update_health_counts(&health, delta);
        }
        let row = *row;
        for (index, number) in row.replica_numbers().iter().enumerate() {
            // Counts each broker once, even if a record lists a replica twice.
            if row.replica_position(*number) == Some(index as u8) {
                update_broker(*number, true, row.leader == *number);
            }
        }
        if !row.is_leader_a_replica() {
            update_broker(row.leader, false, true);
        }
        self.update_health_counts(&PartitionHealth::from_row(&row), delta);
    }

    fn update_health_counts(&mut self, health: &PartitionHealth, delta: i32) {
        adjust_count(&mut self.leaderless_count, delta * i32::from(!health.has_leader));
        adjust_count(
            &mut self.non_preferred_count,
            delta * i32::from(!health.has_preferred_leader),
        );
        adjust_count(
            &mut self.under_replicated_count,
            delta * i32::from(health.is_under_replicated),
        );
    }
}

fn refill_list<T>(list: &mut Vec<T>, items: impl Iterator<Item = T>) {
    list.clear();
    list.extend(items);
}

/// Changes a counter, which never becomes negative.
fn adjust_count(count: &mut u32, delta: i32) {
    *count = count.wrapping_add_signed(delta);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_found_by_scan_when_broker_interner_is_full() {
        let mut partitions = PartitionTable::default();
        let unnumbered_broker = BrokerId(70_000);
        let unregistered_broker = BrokerId(70_001);
        assert!(!partitions.may_lack_number(unnumbered_broker), "there are numbers left");
        let interner = Arc::make_mut(&mut partitions.interner);
        (0..).map(BrokerId).take_while(|id| interner.add_broker(*id).is_some()).for_each(drop);
        let value = Partition {
            replicas: vec![unnumbered_broker],
            leader: Some(unnumbered_broker),
            ..Partition::default()
        };
        let slot = partitions.push(0, &value.borrow(), 1);
        assert!(partitions.slots_with_broker(unnumbered_broker, 0).eq([slot]));
        assert_eq!(partitions.slots_with_broker(unregistered_broker, 0).count(), 0);
    }
}
