//! Topics, and the position of each of their partitions. This file applies the records; other modules read
//! through the [views](super::views).

use std::ops::Range;

use imbl::OrdMap;
use triomphe::Arc;

use crate::base::ids::{Offset, PartitionIndex, TopicId};
use crate::records::{
    ClearElrRecord, PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
};

use super::error::ApplyError;
use super::packed_rows::{Run, TopicRow};
use super::partition::{Partition, PartitionRef};
use super::partition_table::PartitionTable;
use super::persistent_vector::PersistentVector;
use super::topic_id_index::TopicIdIndex;
use super::topic_name_index::{NAME_BYTES_MAX, TopicNameIndex};

/// All topics and partitions. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct TopicsImage {
    rows: PersistentVector<TopicRow>,
    names: TopicNameIndex,
    by_id: TopicIdIndex,
    /// The runs of split topics, by the topic's position.
    split_runs: OrdMap<u32, Arc<Vec<Run>>>,
    pub(super) partitions: PartitionTable,
    topic_count: usize,
    /// The number of topics for which [`Self::is_incomplete`] holds.
    pub(super) incomplete_count: usize,
    /// The topic of the last record, which is tried first.
    last_topic_slot: u32,
}

/// Numbers of topics and partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicCounts {
    /// Topics.
    pub topics: usize,
    /// Partitions of all topics.
    pub partitions: usize,
    /// Partitions without a leader.
    pub leaderless: usize,
    /// Partitions that are not led by their preferred leader, including those without a leader.
    pub not_preferred: usize,
    /// Partitions with replicas out of sync; those that a reassignment is adding do not count.
    pub under_replicated: usize,
}

/// A removed topic in its last state.
pub(super) struct RemovedTopic {
    pub(super) name: String,
    pub(super) partitions: Vec<Partition>,
}

/// Records.
impl TopicsImage {
    /// TopicRecord: creates a topic without partitions.
    pub(super) fn create(
        &mut self,
        record: &TopicRecord,
        last_change_offset: Offset,
    ) -> Result<(), ApplyError> {
        if record.name.len() > NAME_BYTES_MAX {
            return Err(ApplyError::NameTooLong(record.topic_id));
        }
        let id = record.topic_id;
        let slot = self.rows.len();
        if self.find_by_id(id).is_some() || !self.names.insert(slot, &record.name) {
            return Err(ApplyError::TopicExists(record.name.clone()));
        }
        self.rows.push(TopicRow { id, last_change_offset, first_slot: 0, partition_count: 0 });
        self.by_id.insert(id, slot);
        self.topic_count += 1;
        self.incomplete_count += 1;
        self.last_topic_slot = slot;
        Ok(())
    }

    /// RemoveTopicRecord: removes the topic and all its partitions.
    pub(super) fn remove(
        &mut self,
        record: &RemoveTopicRecord,
    ) -> Result<RemovedTopic, ApplyError> {
        let id = record.topic_id;
        let topic = self.find_by_id(id).ok_or(ApplyError::UnknownTopic(id))?;
        let name = self.name(topic).to_owned();
        self.incomplete_count -= usize::from(self.is_incomplete(topic));
        let slots: Vec<u32> = self.partition_slots(topic).collect();
        let removed_partitions = slots.iter().filter_map(|slot| self.partitions.remove(*slot, id));
        let partitions = removed_partitions.collect();
        self.split_runs.remove(&topic);
        self.by_id.remove(id, topic);
        self.rows.vacate_slot(topic, TopicRow::VACANT);
        self.names.remove(topic);
        self.topic_count -= 1;
        Ok(RemovedTopic { name, partitions })
    }

    /// PartitionRecord: sets the whole partition, whether it existed or not.
    pub(super) fn set_partition(
        &mut self,
        record: &PartitionRecord,
        stamp: Offset,
    ) -> Result<(), ApplyError> {
        let unknown_topic_error = ApplyError::UnknownTopic(record.topic_id);
        let topic = self.find_by_id(record.topic_id).ok_or(unknown_topic_error)?;
        self.last_topic_slot = topic;
        let value = PartitionRef::from_record(record)?;
        match self.partition_slot(topic, value.index) {
            Some(slot) => self.partitions.replace_partition(slot, &value, stamp),
            None => {
                let slot = self.partitions.push(topic, &value, stamp);
                self.incomplete_count -= usize::from(self.is_incomplete(topic));
                self.add_partition_slot(topic, value.index, slot);
                self.incomplete_count += usize::from(self.is_incomplete(topic));
            }
        }
        Ok(())
    }

    /// PartitionChangeRecord: see [`Partition::merge`].
    pub(super) fn change_partition(
        &mut self,
        record: &PartitionChangeRecord,
        stamp: Offset,
    ) -> Result<(), ApplyError> {
        let id = record.topic_id;
        let topic = self.find_by_id(id).ok_or(ApplyError::UnknownTopic(id))?;
        self.last_topic_slot = topic;
        let unknown_partition_error = ApplyError::UnknownPartition(id, record.partition_id);
        let slot =
            self.partition_slot(topic, record.partition_id).ok_or(unknown_partition_error)?;
        self.partitions.apply_change(slot, id, record, stamp)
    }

    /// ClearElrRecord: clears the eligible leader replicas of partitions that have any, and increases their
    /// partition epochs. An empty name means all topics.
    pub(super) fn clear_elr(
        &mut self,
        record: &ClearElrRecord,
        stamp: Offset,
    ) -> Result<(), ApplyError> {
        let topics: Vec<u32> = if record.topic_name.is_empty() {
            self.rows.iter().map(|(topic, _)| topic).collect()
        } else {
            let unknown_topic_error = || ApplyError::UnknownTopicName(record.topic_name.clone());
            vec![self.find_by_name(&record.topic_name).ok_or_else(unknown_topic_error)?]
        };
        for topic in topics {
            let Some(id) = self.get(topic).map(|row| row.id) else {
                continue;
            };
            let slots: Vec<u32> = self.partition_slots(topic).collect();
            slots.iter().for_each(|slot| self.partitions.clear_elr(*slot, id, stamp));
        }
        Ok(())
    }
}

/// Lookups.
impl TopicsImage {
    /// The row at this position.
    pub(super) fn get(&self, topic: u32) -> Option<&TopicRow> {
        self.rows.get(topic)
    }

    /// Positions of all topics created after this offset.
    pub(super) fn slots_created_since(
        &self,
        after_offset: Offset,
    ) -> impl Iterator<Item = u32> + use<'_> {
        self.rows.rows_changed_since(after_offset).map(|(topic, _)| topic)
    }

    /// The offsets of their creation and their positions, in that order.
    pub(super) fn sorted_creations_since(
        &self,
        after_offset: Offset,
    ) -> impl Iterator<Item = (Offset, u32)> {
        self.rows.sorted_changes_since(after_offset)
    }

    /// Position of the topic with this id.
    pub(super) fn find_by_id(&self, id: TopicId) -> Option<u32> {
        let is_match = |topic| self.rows.get(topic).is_some_and(|row| row.id == id);
        // Consecutive records about partitions are mostly about the same topic.
        Some(self.last_topic_slot)
            .filter(|topic| is_match(*topic))
            .or_else(|| self.by_id.find(id, is_match))
    }

    /// Position of the topic with this name.
    pub(super) fn find_by_name(&self, name: &str) -> Option<u32> {
        self.names.find(name)
    }

    /// The name of an existing topic.
    pub(super) fn name(&self, topic: u32) -> &str {
        self.names.name(topic)
    }

    /// Positions of the topics named `from` or later, in the order of names.
    pub(super) fn slots_from_name(&self, from: &str) -> impl Iterator<Item = u32> + use<'_> {
        self.names.slots_from(from)
    }

    /// Number of topics named `from` or later.
    pub(super) fn count_from_name(&self, from: &str) -> usize {
        self.topic_count - self.names.count_names_before(from)
    }

    pub(super) fn counts(&self) -> TopicCounts {
        let [partitions, leaderless_count, non_preferred_count, under_replicated_count] =
            self.partitions.partition_counts().map(|count| count as usize);
        TopicCounts {
            topics: self.topic_count,
            partitions,
            leaderless: leaderless_count,
            not_preferred: non_preferred_count,
            under_replicated: under_replicated_count,
        }
    }
}

/// The positions of a topic's partitions are mostly consecutive from index 0 on. If partitions were added out
/// of order, later, or with gaps, the topic is split into runs.
impl TopicsImage {
    /// Position of the topic's partition with this index.
    pub(super) fn partition_slot(&self, topic: u32, index: PartitionIndex) -> Option<u32> {
        let row = self.rows.get(topic)?;
        if !row.is_split() {
            let position =
                u32::try_from(index).ok().filter(|position| *position < row.partition_count)?;
            return Some(row.first_slot + position);
        }
        let runs = self.split_runs.get(&topic)?;
        let next_run = runs.partition_point(|run| run.first_index <= index);
        let run = &runs[next_run.checked_sub(1)?];
        let position = (index - run.first_index) as u32;
        (position < run.partition_count).then_some(run.first_slot + position)
    }

    /// Positions of the topic's partitions, in the order of their indexes.
    pub(super) fn partition_slots(&self, topic: u32) -> impl Iterator<Item = u32> + use<'_> {
        self.partition_runs(topic).flatten()
    }

    /// The same positions, as ranges.
    pub(super) fn partition_runs(&self, topic: u32) -> impl Iterator<Item = Range<u32>> + use<'_> {
        let contiguous_row = self.rows.get(topic).filter(|row| !row.is_split());
        let contiguous_slots =
            contiguous_row.map(|row| row.first_slot..row.first_slot + row.partition_count);
        let split_runs = if contiguous_row.is_some() { None } else { self.split_runs.get(&topic) };
        let runs = split_runs.map_or(&[][..], |runs| runs).iter();
        contiguous_slots
            .into_iter()
            .chain(runs.map(|run| run.first_slot..run.first_slot + run.partition_count))
    }

    /// Works like `partition_slots`, but from the partition with this index on.
    pub(super) fn slots_from_index(
        &self,
        topic: u32,
        from: PartitionIndex,
    ) -> impl Iterator<Item = u32> + use<'_> {
        let contiguous_row = self.rows.get(topic).filter(|row| !row.is_split());
        let contiguous_run = contiguous_row.map(|row| Run {
            first_index: 0,
            first_slot: row.first_slot,
            partition_count: row.partition_count,
        });
        let runs = self.split_runs.get(&topic).into_iter().flat_map(|runs| runs.iter().copied());
        contiguous_run.into_iter().chain(runs).flat_map(move |run| {
            let skip_count = from.saturating_sub(run.first_index).max(0) as u32;
            run.first_slot + skip_count.min(run.partition_count)
                ..run.first_slot + run.partition_count
        })
    }

    /// The highest partition index plus one, at most `i32::MAX`.
    pub(super) fn next_partition_index(&self, topic: u32) -> PartitionIndex {
        match self.split_runs.get(&topic).and_then(|runs| runs.last()) {
            Some(run) => run.first_index.saturating_add(run.partition_count as i32),
            None => self.rows.get(topic).map_or(0, |row| row.partition_count as i32),
        }
    }

    /// Whether the topic has no partitions, or a gap in their indexes.
    pub(super) fn is_incomplete(&self, topic: u32) -> bool {
        self.rows.get(topic).is_some_and(|row| {
            let count = row.partition_count as i32;
            count == 0 || row.is_split() && self.next_partition_index(topic) != count
        })
    }

    /// Adds the position of a new partition.
    fn add_partition_slot(&mut self, topic: u32, index: PartitionIndex, slot: u32) {
        // The stamp of the topic stays: partitions have their own.
        let Some(row) = self.rows.row_mut(topic, Offset::MIN) else {
            return;
        };
        let row_before = *row;
        row.partition_count += 1;
        let is_contiguous = !row_before.is_split()
            && index as u32 == row_before.partition_count
            && (row_before.partition_count == 0
                || row_before.first_slot + row_before.partition_count == slot);
        if is_contiguous {
            row.first_slot = slot - row_before.partition_count;
            return;
        }
        row.first_slot = TopicRow::SPLIT;
        let runs = Arc::make_mut(self.split_runs.entry(topic).or_default());
        if !row_before.is_split() && row_before.partition_count > 0 {
            runs.push(Run {
                first_index: 0,
                first_slot: row_before.first_slot,
                partition_count: row_before.partition_count,
            });
        }
        let position = runs.partition_point(|run| run.first_index < index);
        match position.checked_sub(1).map(|position| &mut runs[position]) {
            Some(run) if run.is_next_partition(index, slot) => run.partition_count += 1,
            _ => runs
                .insert(position, Run { first_index: index, first_slot: slot, partition_count: 1 }),
        }
    }
}
