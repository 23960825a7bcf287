//! Partitions by position: packed rows, a separate map of wide partitions, and an index of the positions for
//! each broker. [`topics`](super::topics) maps topic and partition index to the position.

use imbl::OrdMap;
use triomphe::Arc;

use crate::ids::{BrokerId, Offset, TopicId, Uuid};
use crate::records::PartitionChangeRecord;

use super::broker_and_dir_numbers::{BrokerNumber, Interner};
use super::error::ApplyError;
use super::packed_rows;
use super::packed_rows::{PartitionRow, RECOVERING, ReplicaPositions};
use super::partition::{NO_LEADER_CHANGE, Partition, PartitionRef, leader, recovering};
use super::partitions_by_broker::{BrokerPartitions, PartitionsByBroker};
use super::persistent_vector::PersistentVector;

/// All partitions. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct PartitionTable {
    rows: PersistentVector<PartitionRow>,
    /// Wide partitions, whose lists do not fit into a row, by position.
    wide: OrdMap<u32, Arc<Partition>>,
    by_broker: PartitionsByBroker,
    interner: Arc<Interner>,
    count: u32,
    leaderless: u32,
    not_preferred: u32,
    under_replicated: u32,
}

/// The properties of a partition that are counted.
struct PartitionHealth {
    has_leader: bool,
    is_preferred: bool,
    is_under_replicated: bool,
}

impl PartitionHealth {
    /// For a partition that is not wide.
    fn of(row: &PartitionRow) -> Self {
        Self {
            has_leader: row.leader != BrokerNumber::NONE,
            is_preferred: row.is_led_by_first(),
            is_under_replicated: row.isr.iter().count() < row.replica_numbers().len(),
        }
    }
}

/// Changes.
impl PartitionTable {
    /// Adds a partition of the topic at this position, and returns its own position.
    pub(super) fn push(&mut self, topic: u32, value: &PartitionRef<'_>, stamp: Offset) -> u32 {
        let row = self.row(topic, value, stamp);
        let slot = self.rows.push(row);
        if row.is_wide() {
            self.wide.insert(slot, Arc::new(value.to_partition()));
        }
        self.count += 1;
        self.account(slot, 1);
        slot
    }

    /// Replaces a partition.
    pub(super) fn put(&mut self, slot: u32, value: &PartitionRef<'_>, stamp: Offset) {
        let Some(topic) = self.rows.get(slot).map(|row| row.topic) else {
            return;
        };
        let row = self.row(topic, value, stamp);
        self.account(slot, -1);
        if row.is_wide() {
            self.wide.insert(slot, Arc::new(value.to_partition()));
        } else {
            self.wide.remove(&slot);
        }
        self.write(slot, row);
        self.account(slot, 1);
    }

    /// Applies a change to a partition: see [`Partition::merge`].
    pub(super) fn change(
        &mut self,
        slot: u32,
        topic_id: TopicId,
        record: &PartitionChangeRecord,
        stamp: Offset,
    ) -> Result<(), ApplyError> {
        if let Some((before, after)) = self.changed_in_place(slot, record, stamp)? {
            self.move_leader(&before, &after);
            self.write(slot, after);
            return Ok(());
        }
        let unknown = ApplyError::UnknownPartition(topic_id, record.partition_id);
        let after = self.unpack(slot, topic_id).ok_or(unknown)?.merge(record)?;
        self.put(slot, &after.borrow(), stamp);
        Ok(())
    }

    /// Clears both ELRs of a partition and increases its epoch, unless both are empty.
    pub(super) fn clear_elr(&mut self, slot: u32, topic_id: TopicId, stamp: Offset) {
        let has_elr = self.get(slot).is_some_and(|row| match self.wide(slot) {
            Some(wide) => !wide.elr.is_empty() || !wide.last_known_elr.is_empty(),
            None => {
                row.elr != ReplicaPositions::EMPTY || row.last_known_elr != ReplicaPositions::EMPTY
            }
        });
        if has_elr && let Some(mut partition) = self.unpack(slot, topic_id) {
            partition.elr.clear();
            partition.last_known_elr.clear();
            partition.partition_epoch += 1;
            self.put(slot, &partition.borrow(), stamp);
        }
    }

    /// Removes a partition and returns its last state.
    pub(super) fn remove(&mut self, slot: u32, topic_id: TopicId) -> Option<Partition> {
        let partition = self.unpack(slot, topic_id)?;
        self.account(slot, -1);
        self.count -= 1;
        self.wide.remove(&slot);
        self.rows.vacate(slot, PartitionRow::VACANT);
        Some(partition)
    }
}

/// Reads.
impl PartitionTable {
    /// The row at this position.
    pub(super) fn get(&self, slot: u32) -> Option<&PartitionRow> {
        self.rows.get(slot)
    }

    /// Positions of all partitions, from `from` on.
    pub(super) fn from(&self, from: u32) -> impl Iterator<Item = u32> + use<'_> {
        self.rows.from(from).map(|(slot, _)| slot)
    }

    /// Positions of all partitions that changed after this offset; all positions for the lowest offset.
    pub(super) fn since(&self, after: Offset) -> impl Iterator<Item = u32> + use<'_> {
        self.rows.since(after).map(|(slot, _)| slot)
    }

    /// The lists of a wide partition.
    pub(super) fn wide(&self, slot: u32) -> Option<&Partition> {
        self.wide.get(&slot).map(|wide| &**wide)
    }

    /// Positions of the partitions with a reassignment in progress.
    pub(super) fn reassigning(&self) -> impl Iterator<Item = u32> + use<'_> {
        let wide = self.wide.iter().filter(|(_, it)| it.is_reassigning());
        wide.map(|(slot, _)| *slot)
    }

    /// The partition at this position, with all its lists. `topic_id` is the id of its topic.
    pub(super) fn unpack(&self, slot: u32, topic_id: TopicId) -> Option<Partition> {
        let mut partition = Partition::default();
        self.unpack_into(&mut partition, slot, topic_id)?;
        Some(partition)
    }

    /// [`unpack`](Self::unpack) into an existing value, so that a loop over many partitions allocates only
    /// once. If it returns `None`, `into` is unchanged.
    pub(super) fn unpack_into(
        &self,
        into: &mut Partition,
        slot: u32,
        topic_id: TopicId,
    ) -> Option<()> {
        let row = self.rows.get(slot)?;
        if row.is_wide() {
            into.clone_from(self.wide(slot)?);
            return Some(());
        }
        refill(&mut into.replicas, self.replicas(row));
        refill(&mut into.directories, self.directories(row));
        let replicas = &into.replicas;
        let list = |at: ReplicaPositions| at.iter().map(|at| replicas[usize::from(at)]);
        refill(&mut into.isr, list(row.isr));
        refill(&mut into.elr, list(row.elr));
        refill(&mut into.last_known_elr, list(row.last_known_elr));
        into.adding.clear();
        into.removing.clear();
        into.topic_id = topic_id;
        into.index = row.index;
        into.leader = self.leader(row);
        into.leader_epoch = row.leader_epoch;
        into.partition_epoch = row.partition_epoch;
        into.recovering = row.flags & RECOVERING != 0;
        Some(())
    }

    /// The replicas in a packed row.
    pub(super) fn replicas<'a>(&'a self, row: &'a PartitionRow) -> impl Iterator<Item = BrokerId> {
        row.replica_numbers().iter().map(|number| self.interner.broker(*number))
    }

    /// The directory of each replica in a packed row.
    pub(super) fn directories<'a>(&'a self, row: &'a PartitionRow) -> impl Iterator<Item = Uuid> {
        let numbers = row.replica_numbers().iter().zip(row.directories);
        numbers.map(|(broker, directory)| self.interner.directory(*broker, directory))
    }

    /// The leader in a packed row.
    pub(super) fn leader(&self, row: &PartitionRow) -> Option<BrokerId> {
        (row.leader != BrokerNumber::NONE).then(|| self.interner.broker(row.leader))
    }

    /// The number of this broker in rows.
    pub(super) fn number(&self, broker: BrokerId) -> Option<BrokerNumber> {
        self.interner.find(broker)
    }

    /// Number of partitions; of those without a leader, of those not led by the preferred leader, and of
    /// those with replicas out of sync.
    pub(super) fn counts(&self) -> [u32; 4] {
        [self.count, self.leaderless, self.not_preferred, self.under_replicated]
    }

    /// Number of replicas on this broker, and number of partitions that it leads.
    pub(super) fn on_broker(&self, broker: BrokerId) -> (usize, usize) {
        let on = self.indexed(broker);
        on.map_or((0, 0), |on| (on.replicas as usize, on.leaders as usize))
    }

    /// Positions of the partitions that contain this broker in any list, from `from` on.
    pub(super) fn naming(
        &self,
        broker: BrokerId,
        from: u32,
    ) -> impl Iterator<Item = u32> + use<'_> {
        let indexed = self.indexed(broker);
        let unnumbered = self.may_lack_number(broker).then(|| self.wide.range(from..));
        let named =
            move |(_, it): &(&u32, &Arc<Partition>)| it.borrow().members().contains(&broker);
        let unnumbered = unnumbered.into_iter().flatten().filter(named);
        let indexed = indexed.into_iter().flat_map(move |on| on.slots(from));
        indexed.chain(unnumbered.map(|(slot, _)| *slot))
    }

    /// Whether partitions may contain this broker although it has no number, which happens only if all
    /// numbers are used. Such brokers are rare, so their partitions are found by a linear search.
    fn may_lack_number(&self, broker: BrokerId) -> bool {
        self.interner.is_full() && self.number(broker).is_none()
    }

    fn indexed(&self, broker: BrokerId) -> Option<&BrokerPartitions> {
        self.by_broker.get(self.number(broker)?)
    }
}

/// Rows, and the counters and indexes derived from them.
impl PartitionTable {
    /// The value as a packed row, or as a wide row if it does not fit.
    fn row(&mut self, topic: u32, value: &PartitionRef<'_>, stamp: Offset) -> PartitionRow {
        if let Some(row) = PartitionRow::pack(&self.interner, topic, value, stamp) {
            return row;
        }
        packed_rows::number(Arc::make_mut(&mut self.interner), value);
        PartitionRow::pack(&self.interner, topic, value, stamp)
            .unwrap_or_else(|| PartitionRow::without_lists(topic, value, stamp))
    }

    fn write(&mut self, slot: u32, row: PartitionRow) {
        if let Some(place) = self.rows.edit(slot, row.stamp) {
            *place = row;
        }
    }

    /// The row before and after a change that keeps replicas and directories, as nearly all changes do;
    /// `None` if the change needs the partition's full lists.
    fn changed_in_place(
        &self,
        slot: u32,
        record: &PartitionChangeRecord,
        stamp: Offset,
    ) -> Result<Option<(PartitionRow, PartitionRow)>, ApplyError> {
        let none = |list: &Option<Vec<BrokerId>>| list.as_ref().is_none_or(Vec::is_empty);
        let simple = record.replicas.is_none()
            && record.directories.is_none()
            && none(&record.adding_replicas)
            && none(&record.removing_replicas);
        let Some(before) = self.rows.get(slot).filter(|row| simple && !row.is_wide()) else {
            return Ok(None);
        };
        let mut after = *before;
        after.stamp = stamp;
        after.partition_epoch += 1;
        if record.leader_recovery_state != -1 {
            after.set_recovering(recovering(record.leader_recovery_state)?);
        }
        if record.leader != NO_LEADER_CHANGE {
            let number = leader(BrokerId(record.leader)).map(|id| self.number(id));
            let Some(number) = number.unwrap_or(Some(BrokerNumber::NONE)) else {
                return Ok(None);
            };
            after.leader = number;
            after.leader_epoch += 1;
        }
        let position = |id| before.position(self.number(id)?);
        for (list, place) in [
            (&record.isr, &mut after.isr),
            (&record.eligible_leader_replicas, &mut after.elr),
            (&record.last_known_elr, &mut after.last_known_elr),
        ] {
            if let Some(list) = list {
                let Some(positions) = ReplicaPositions::by(list, position) else {
                    return Ok(None);
                };
                *place = positions;
            }
        }
        let ordinary = before.is_leader_a_replica() && after.is_leader_a_replica();
        Ok(ordinary.then_some((*before, after)))
    }

    /// Updates the counters after a change of leader or ISR with the same replicas.
    fn move_leader(&mut self, before: &PartitionRow, after: &PartitionRow) {
        for (row, step) in [(before, -1), (after, 1)] {
            if row.leader != BrokerNumber::NONE && before.leader != after.leader {
                add(&mut self.by_broker.edit(row.leader).leaders, step);
            }
            self.tally(&PartitionHealth::of(row), step);
        }
    }

    /// Adds (1) or removes (-1) the partition at this position in the counters and indexes of all its
    /// brokers.
    fn account(&mut self, slot: u32, step: i32) {
        let Some(row) = self.rows.get(slot) else {
            return;
        };
        let by_broker = &mut self.by_broker;
        let mut role = |number: BrokerNumber, is_replica: bool, leads: bool| {
            let on = by_broker.edit(number);
            add(&mut on.replicas, step * i32::from(is_replica));
            add(&mut on.leaders, step * i32::from(leads));
            if step > 0 { on.insert(slot) } else { on.remove(slot) }
        };
        if let Some(wide) = self.wide.get(&slot) {
            let numbered = |id: BrokerId| Some((id, self.interner.find(id)?));
            for (id, number) in wide.borrow().members().into_iter().filter_map(numbered) {
                role(number, wide.replicas.contains(&id), wide.leader == Some(id));
            }
            // Replicas that are being added need not be in sync yet (`Partition.isUnderReplicated`, 4.3.1).
            let wanted = wide.replicas.len().saturating_sub(wide.adding.len());
            let health = PartitionHealth {
                has_leader: wide.leader.is_some(),
                is_preferred: wide.leader.is_some() && wide.leader == wide.preferred_leader(),
                is_under_replicated: wide.isr.len() < wanted,
            };
            return self.tally(&health, step);
        }
        let row = *row;
        for (at, number) in row.replica_numbers().iter().enumerate() {
            // Counts each broker once, even if a record lists a replica twice.
            if row.position(*number) == Some(at as u8) {
                role(*number, true, row.leader == *number);
            }
        }
        if !row.is_leader_a_replica() {
            role(row.leader, false, true);
        }
        self.tally(&PartitionHealth::of(&row), step);
    }

    fn tally(&mut self, health: &PartitionHealth, step: i32) {
        add(&mut self.leaderless, step * i32::from(!health.has_leader));
        add(&mut self.not_preferred, step * i32::from(!health.is_preferred));
        add(&mut self.under_replicated, step * i32::from(health.is_under_replicated));
    }
}

fn refill<T>(list: &mut Vec<T>, items: impl Iterator<Item = T>) {
    list.clear();
    list.extend(items);
}

/// Changes a counter, which never becomes negative.
fn add(count: &mut u32, step: i32) {
    *count = count.wrapping_add_signed(step);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_brokers_beyond_the_last_number_are_looked_for_one_by_one() {
        let mut partitions = PartitionTable::default();
        let (late, unregistered) = (BrokerId(70_000), BrokerId(70_001));
        assert!(!partitions.may_lack_number(late), "there are numbers left");
        let interner = Arc::make_mut(&mut partitions.interner);
        (0..).map(BrokerId).take_while(|id| interner.add(*id).is_some()).for_each(drop);
        let value = Partition { replicas: vec![late], leader: Some(late), ..Partition::default() };
        let slot = partitions.push(0, &value.borrow(), 1);
        assert!(partitions.naming(late, 0).eq([slot]));
        assert_eq!(partitions.naming(unregistered, 0).count(), 0);
    }
}
