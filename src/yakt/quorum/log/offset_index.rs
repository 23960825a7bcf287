//! Finds Raft entries by offset and by time.
//!
//! Raft numbers entries, Kafka numbers records, and a void batch has offsets that are used again. So the log
//! itself cannot be searched by offset. This index is built when entries are applied. It has one position for
//! every [`INDEX_INTERVAL_BYTES`] of entries, and the indexes of all void entries, which a reader must skip. A large
//! entry adds several equal positions, so their number is a measure of the log's size. Snapshots contain the
//! index, and later entries are added again when they are applied.

use std::cmp::Ordering;

use anyhow::{Result, ensure};
use bytes::BufMut;
use imbl::{OrdSet, Vector};

use crate::feed::metadata_log::EpochStart;
use crate::quorum::encoding::byte_reader::ByteReader;
use yakt_core::base::ids::{Epoch, Millis, Offset};

/// Distance of two positions in bytes of entries.
pub(crate) const INDEX_INTERVAL_BYTES: u64 = 16 * 1024;

/// A position from which the log can be read: an applied batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexedBatch {
    /// Offset of its first record.
    pub(crate) offset: Offset,
    /// Its time.
    pub(crate) timestamp: Millis,
    /// Index of its entry.
    pub(crate) entry_index: u64,
}

/// The index. A clone is O(1).
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct OffsetIndex {
    index_entries: Vector<IndexedBatch>,
    void_entry_indexes: OrdSet<u64>,
    epochs: Vector<EpochStart>,
    bytes_since_indexed: u64,
}

impl OffsetIndex {
    /// Adds an applied batch whose entry has this size.
    pub(crate) fn push(&mut self, indexed_batch: IndexedBatch, epoch: Epoch, bytes: usize) {
        let intervals = self.bytes_since_indexed / INDEX_INTERVAL_BYTES;
        let count = if self.index_entries.is_empty() { 1 } else { intervals as usize };
        self.index_entries.extend(std::iter::repeat_n(indexed_batch, count));
        self.bytes_since_indexed = self.bytes_since_indexed % INDEX_INTERVAL_BYTES + bytes as u64;
        if self.epochs.last().is_none_or(|last_start| last_start.epoch < epoch) {
            self.epochs.push_back(EpochStart { epoch, offset: indexed_batch.offset });
        }
    }

    /// Adds the entry of a void batch.
    pub(crate) fn push_void_batch(&mut self, index: u64) {
        self.void_entry_indexes.insert(index);
    }

    /// Whether the batch of this entry was void.
    pub(crate) fn is_void_batch(&self, index: u64) -> bool {
        self.void_entry_indexes.contains(&index)
    }

    /// The last position at or before this offset.
    pub(crate) fn indexed_batch_for_offset(&self, offset: Offset) -> Option<IndexedBatch> {
        let next_position =
            partition_point(&self.index_entries, |indexed_batch| indexed_batch.offset <= offset);
        self.index_entries.get(next_position.checked_sub(1)?).copied()
    }

    /// The last position before this time, so that the first batch at or after that time follows it; the
    /// first position if none is before. The search is linear, because times decrease where a leader has corrected them.
    pub(crate) fn indexed_batch_for_time(&self, time: Millis) -> Option<IndexedBatch> {
        let mut newest_first = self.index_entries.iter().rev().copied();
        newest_first
            .find(|indexed_batch| indexed_batch.timestamp < time)
            .or_else(|| self.first_indexed_batch())
    }

    /// The last position that is this number of bytes of entries before this offset, or the first one.
    pub(crate) fn indexed_batch_before(&self, offset: Offset, bytes: u64) -> Option<IndexedBatch> {
        let earlier_count =
            partition_point(&self.index_entries, |indexed_batch| indexed_batch.offset < offset);
        let intervals = usize::try_from(bytes / INDEX_INTERVAL_BYTES).unwrap_or(usize::MAX);
        self.index_entries.get(earlier_count.saturating_sub(intervals.saturating_add(1))).copied()
    }

    /// The first position, where history begins.
    pub(crate) fn first_indexed_batch(&self) -> Option<IndexedBatch> {
        self.index_entries.front().copied()
    }

    /// The last position at or before this entry.
    pub(crate) fn indexed_batch_at_index(&self, index: u64) -> Option<IndexedBatch> {
        let next_position = partition_point(&self.index_entries, |indexed_batch| {
            indexed_batch.entry_index <= index
        });
        self.index_entries.get(next_position.checked_sub(1)?).copied()
    }

    /// Whether the log is complete from its first record on.
    pub(crate) fn starts_at_zero(&self) -> bool {
        self.first_indexed_batch().is_none_or(|indexed_batch| indexed_batch.offset == 0)
    }

    /// The approximate size of all entries before this one, in bytes.
    pub(crate) fn bytes_before(&self, index: u64) -> u64 {
        partition_point(&self.index_entries, |indexed_batch| indexed_batch.entry_index < index)
            as u64
            * INDEX_INTERVAL_BYTES
    }

    /// Adds the next applied batch as a position, whatever its distance.
    pub(crate) fn index_next_batch(&mut self) {
        self.bytes_since_indexed = self.bytes_since_indexed.max(INDEX_INTERVAL_BYTES);
    }

    /// The history floor if a reader must be able to continue after this entry, at this offset: no later than
    /// a position from which that can be read.
    pub(crate) fn floor_for_reader(&self, index: u64, offset: Offset) -> u64 {
        match self.indexed_batch_for_offset(offset) {
            Some(indexed_batch) if indexed_batch.offset == offset => index,
            _ => self
                .indexed_batch_at_index(index)
                .map_or(0, |indexed_batch| indexed_batch.entry_index),
        }
    }

    /// All positions, oldest first.
    pub(crate) fn indexed_batches(&self) -> impl Iterator<Item = IndexedBatch> + '_ {
        self.index_entries.iter().copied()
    }

    /// Removes positions below this entry; the epochs stay.
    pub(crate) fn remove_below_index(&mut self, index: u64) {
        // The last position before the new floor is removed as well, since a reader must not begin below the
        // floor.
        while self
            .index_entries
            .front()
            .is_some_and(|indexed_batch| indexed_batch.entry_index < index)
        {
            self.index_entries.pop_front();
        }
        while self.void_entry_indexes.get_min().is_some_and(|void| *void < index) {
            self.void_entry_indexes = self.void_entry_indexes.without_min().1;
        }
    }

    /// Where each epoch begins, oldest first.
    pub(crate) fn epochs(&self) -> impl Iterator<Item = EpochStart> + '_ {
        self.epochs.iter().copied()
    }

    /// The newest epoch with a record; 0 if there is none.
    pub(crate) fn last_epoch(&self) -> Epoch {
        self.epochs.last().map_or(0, |last_start| last_start.epoch)
    }

    /// Appends the index to the Raft state file of a snapshot.
    pub(crate) fn encode(&self, out: &mut impl BufMut) {
        out.put_u32(self.index_entries.len() as u32);
        for indexed_batch in &self.index_entries {
            out.put_i64(indexed_batch.offset);
            out.put_i64(indexed_batch.timestamp);
            out.put_u64(indexed_batch.entry_index);
        }
        out.put_u32(self.void_entry_indexes.len() as u32);
        for index in &self.void_entry_indexes {
            out.put_u64(*index);
        }
        out.put_u32(self.epochs.len() as u32);
        for start in &self.epochs {
            out.put_u32(start.epoch as u32);
            out.put_i64(start.offset);
        }
        out.put_u64(self.bytes_since_indexed);
    }

    /// The inverse of [`OffsetIndex::encode`].
    pub(crate) fn decode(input: &mut ByteReader) -> Result<Self> {
        let mut index = Self::default();
        for _ in 0..input.read_u32()? {
            index.index_entries.push_back(IndexedBatch {
                offset: input.read_i64()?,
                timestamp: input.read_i64()?,
                entry_index: input.read_u64()?,
            });
        }
        for _ in 0..input.read_u32()? {
            index.void_entry_indexes.insert(input.read_u64()?);
        }
        for _ in 0..input.read_u32()? {
            let start = EpochStart { epoch: input.read_u32()? as Epoch, offset: input.read_i64()? };
            ensure!(start.epoch > index.last_epoch(), "epoch starts are out of order");
            index.epochs.push_back(start);
        }
        index.bytes_since_indexed = input.read_u64()?;
        Ok(index)
    }
}

fn partition_point(
    index_entries: &Vector<IndexedBatch>,
    is_before: impl Fn(&IndexedBatch) -> bool,
) -> usize {
    let compare = |indexed_batch: &IndexedBatch| {
        if is_before(indexed_batch) { Ordering::Less } else { Ordering::Greater }
    };
    index_entries.binary_search_by(compare).unwrap_or_else(|position| position)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_index() -> OffsetIndex {
        let mut index = OffsetIndex::default();
        for batch in 0..10 {
            let indexed_batch = IndexedBatch {
                offset: batch * 3,
                timestamp: 100 + batch / 2,
                entry_index: 5 + batch as u64,
            };
            index.push(
                indexed_batch,
                if batch < 4 { 1 } else { 7 },
                INDEX_INTERVAL_BYTES as usize / 2,
            );
        }
        index.push_void_batch(9);
        index
    }

    #[test]
    fn lookup_returns_position_at_or_before_target() {
        let index = sample_index();
        let offset = |offset| {
            index.indexed_batch_for_offset(offset).map(|indexed_batch| indexed_batch.offset)
        };
        assert_eq!(
            [offset(-1), offset(0), offset(5), offset(6), offset(999)],
            [None, Some(0), Some(0), Some(6), Some(24)]
        );
        let time =
            |time| index.indexed_batch_for_time(time).map(|indexed_batch| indexed_batch.offset);
        assert_eq!(
            [time(0), time(100), time(101), time(103), time(999)],
            [Some(0), Some(0), Some(0), Some(12), Some(24)]
        );
        let offset_before = |offset, bytes| {
            index.indexed_batch_before(offset, bytes).map(|indexed_batch| indexed_batch.offset)
        };
        assert_eq!(
            [
                offset_before(30, 0),
                offset_before(24, 0),
                offset_before(24, INDEX_INTERVAL_BYTES),
                offset_before(24, u64::MAX),
                offset_before(0, 0)
            ],
            [Some(24), Some(18), Some(12), Some(0), Some(0)]
        );
        assert!(index.is_void_batch(9) && !index.is_void_batch(8));
        let epochs: Vec<_> = index.epochs().map(|start| (start.epoch, start.offset)).collect();
        assert_eq!(epochs, [(1, 0), (7, 12)]);
    }

    #[test]
    fn large_entry_adds_several_index_entries() {
        let mut index = OffsetIndex::default();
        for (i, index_entries) in [(0, 5), (1, 0), (2, 2), (3, 0)] {
            let bytes =
                index_entries * INDEX_INTERVAL_BYTES as usize + INDEX_INTERVAL_BYTES as usize / 2;
            index.push(
                IndexedBatch { offset: i * 10, timestamp: i, entry_index: i as u64 },
                1,
                bytes,
            );
        }
        let indexes: Vec<_> =
            index.indexed_batches().map(|indexed_batch| indexed_batch.entry_index).collect();
        assert_eq!(indexes, [0, 1, 1, 1, 1, 1, 2, 3, 3]);
        // Equal positions are found like any others.
        let results = [
            index.indexed_batch_for_offset(15),
            index.indexed_batch_for_time(2),
            index.indexed_batch_at_index(1),
        ];
        assert_eq!(results.map(|indexed_batch| indexed_batch.unwrap().entry_index), [1; 3]);
        index.remove_below_index(2);
        assert_eq!(index.first_indexed_batch().unwrap().entry_index, 2);
    }

    #[test]
    fn index_prefix_truncation_keeps_leader_epochs() {
        let mut index = sample_index();
        index.remove_below_index(10);
        assert_eq!(
            index.indexed_batch_for_offset(999).map(|indexed_batch| indexed_batch.entry_index),
            Some(13)
        );
        assert_eq!(index.indexed_batch_for_offset(17), None);
        assert!(!index.is_void_batch(9));
        assert_eq!(index.epochs().count(), 2);
    }

    #[test]
    fn forced_index_entry_allows_exact_prefix_truncation() {
        let mut index = OffsetIndex::default();
        let indexed_batch =
            |i: i64| IndexedBatch { offset: i * 10, timestamp: i, entry_index: i as u64 * 2 };
        (0..3).for_each(|i| index.push(indexed_batch(i), 1, 5));
        assert_eq!(index.floor_for_reader(5, 30), 0, "it is read from the spot before it");
        index.index_next_batch();
        (3..5).for_each(|i| index.push(indexed_batch(i), 1, 5));
        assert_eq!(
            (index.floor_for_reader(5, 30), index.bytes_before(6)),
            (5, INDEX_INTERVAL_BYTES)
        );
        index.remove_below_index(5);
        assert_eq!(index.first_indexed_batch(), Some(indexed_batch(3)));
    }

    #[test]
    fn offset_index_round_trips() {
        let index = sample_index();
        let mut bytes = Vec::new();
        index.encode(&mut bytes);
        let mut input = ByteReader(bytes.into());
        assert_eq!(OffsetIndex::decode(&mut input).unwrap(), index);
        input.expect_end().unwrap();
    }
}
