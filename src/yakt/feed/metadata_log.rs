//! The committed log as this node serves it: the newest batches from memory, older ones from disk.

use std::fmt;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use imbl::Vector;

use super::record_origin::LoggedBatch;
use super::snapshot_file::{Snapshot, SnapshotId};
use yakt_core::base::ids::{Epoch, Millis, Offset};
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;

/// Most bytes of batches in memory. The newest batch is always in memory, because every broker is about to
/// fetch it.
pub(crate) const TAIL_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The memory that a batch takes beside its bytes.
const BATCH_OVERHEAD_BYTES: usize = 96;

/// The stored log, for older batches. Its methods block on the disk.
pub trait LogHistory: fmt::Debug + Send + Sync {
    /// Whole committed batches from the one that contains `offset` on: at least one, and otherwise up to
    /// `bytes_max`. Fails if `offset` is deleted or not committed.
    fn read(&self, offset: Offset, bytes_max: usize) -> anyhow::Result<Vec<Batch>>;
    /// Works like `read`, but with the origins and sessionless brokers of each batch.
    fn logged(&self, offset: Offset, bytes_max: usize) -> anyhow::Result<Vec<LoggedBatch>>;
    /// The base offset of a batch about this many bytes before `offset`, or the first stored offset if there
    /// are fewer.
    fn back(&self, offset: Offset, bytes: u64) -> Offset;
    /// The base offset of the first stored batch with a log time of at least `time`; `None` if all are older.
    fn offset_for_time(&self, time: Millis) -> anyhow::Result<Option<Offset>>;
    /// The first stored offset; the end of the log if nothing is stored.
    fn first_offset(&self) -> Offset;
    /// The newest stored state whose end offset is above `after_offset` and at most `last_offset`. The log contains the
    /// entries after it. Blocks.
    fn state(&self, after_offset: Offset, last_offset: Offset) -> anyhow::Result<Option<Image>>;
    /// The end offset of the oldest state that can be rebuilt.
    fn oldest_state(&self) -> Offset;
    /// The stored snapshots after which the log has no gap, oldest first. Does not block.
    fn snapshots(&self) -> Vec<Arc<Snapshot>> {
        Vec::new()
    }
}

/// An epoch and the offset of its first record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochStart {
    /// The epoch.
    pub epoch: Epoch,
    /// The base offset of its first batch.
    pub offset: Offset,
}

/// An epoch and the offset after its last record, for Kafka's comparison of logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The epoch.
    pub epoch: Epoch,
    /// The offset after its last record.
    pub offset: Offset,
}

/// The committed log. Clones take constant time.
#[derive(Clone, Debug, Default)]
pub struct MetadataLog {
    end_offset: Offset,
    epoch_starts: Vector<EpochStart>,
    batches: Vector<Batch>,
    memory_bytes: usize,
    history: Option<Arc<dyn LogHistory>>,
}

impl MetadataLog {
    /// A log that ends at `end_offset`, without batches in memory. `epochs` are in ascending order and begin with
    /// the epoch at the log start offset, which the snapshot contains.
    pub fn new(
        end_offset: Offset,
        epochs: impl IntoIterator<Item = EpochStart>,
        history: Arc<dyn LogHistory>,
    ) -> Self {
        let epoch_starts = epochs.into_iter().collect();
        Self { end_offset, epoch_starts, history: Some(history), ..Self::default() }
    }

    /// A log of which only the end and the epochs are known.
    pub fn without_records(
        end_offset: Offset,
        epochs: impl IntoIterator<Item = EpochStart>,
    ) -> Self {
        Self { end_offset, epoch_starts: epochs.into_iter().collect(), ..Self::default() }
    }

    /// The offset after the last committed record: the high watermark.
    pub fn end(&self) -> Offset {
        self.end_offset
    }

    /// The start of every known epoch, oldest first.
    pub fn epochs(&self) -> &Vector<EpochStart> {
        &self.epoch_starts
    }

    /// The epoch of the newest record; 0 if there is none.
    pub fn last_epoch(&self) -> Epoch {
        self.epoch_starts.last().map_or(0, |newest_epoch| newest_epoch.epoch)
    }

    /// The stored log, which also has the entries before the log start offset.
    pub fn history(&self) -> Option<&Arc<dyn LogHistory>> {
        self.history.as_ref()
    }

    /// Adds a committed batch, which begins at the end of the log.
    pub fn push(&mut self, batch: Batch) {
        debug_assert_eq!(
            batch.base_offset(),
            self.end_offset,
            "a batch that leaves a gap in the log"
        );
        self.end_offset = batch.next_offset();
        if self.epoch_starts.last().is_none_or(|last_start| last_start.epoch < batch.epoch()) {
            self.epoch_starts
                .push_back(EpochStart { epoch: batch.epoch(), offset: batch.base_offset() });
        }
        self.memory_bytes += batch.len() + BATCH_OVERHEAD_BYTES;
        self.batches.push_back(batch);
        while self.memory_bytes > TAIL_BYTES_MAX && self.batches.len() > 1 {
            let oldest_batch_bytes = self.batches.pop_front().map_or(0, |batch| batch.len());
            self.memory_bytes -= oldest_batch_bytes + BATCH_OVERHEAD_BYTES;
        }
    }

    /// Whether [`MetadataLog::slice`] from this offset reads no disk.
    pub(crate) fn is_in_memory(&self, offset: Offset) -> bool {
        let first_offset = self.batches.front().map_or(self.end_offset, Batch::base_offset);
        (first_offset..=self.end_offset).contains(&offset)
    }

    /// Whole batches from the one that contains `offset` on: at least one, and otherwise up to `bytes_max`;
    /// none at or after the end. Reads the disk unless [`MetadataLog::is_in_memory`].
    pub fn slice(&self, offset: Offset, bytes_max: usize) -> anyhow::Result<Vec<Batch>> {
        if offset >= self.end_offset {
            return Ok(Vec::new());
        }
        if !self.is_in_memory(offset) {
            let history = self.history.as_ref();
            let history =
                history.ok_or_else(|| anyhow::anyhow!("offset {offset} is not available"))?;
            let mut batches = history.read(offset, bytes_max)?;
            // The stored log may be ahead of this published state, whose end is the high watermark.
            batches.retain(|batch| batch.next_offset() <= self.end_offset);
            return Ok(batches);
        }
        let position = self.batches.binary_search_by_key(&offset, Batch::base_offset);
        let first_index = position.unwrap_or_else(|index| index.saturating_sub(1));
        let mut batches = Vec::new();
        let mut bytes = 0;
        // `skip` would visit every element before the first one, and most requests are for the newest batch.
        for batch in self.batches.focus().narrow(first_index..) {
            bytes += batch.len();
            if bytes > bytes_max && !batches.is_empty() {
                break;
            }
            batches.push(batch.clone());
        }
        Ok(batches)
    }

    /// Whether this log contains the record before `offset`, written in `epoch`. Records older than all known
    /// epochs are assumed to match.
    pub fn holds(&self, offset: Offset, epoch: Epoch) -> bool {
        let position = self.epoch_starts.binary_search_by_key(&offset, |start| start.offset);
        let started_epochs = position.unwrap_or_else(|index| index);
        let record_epoch =
            started_epochs.checked_sub(1).and_then(|last_index| self.epoch_starts.get(last_index));
        offset <= self.end_offset
            && match (record_epoch, self.epoch_starts.front()) {
                (Some(record_epoch), _) => record_epoch.epoch == epoch,
                (None, Some(first_start)) => epoch <= first_start.epoch,
                (None, None) => true,
            }
    }

    /// The end of `epoch` in this log, determined as in Kafka (`KafkaRaftLog.endOffsetForEpoch`,
    /// `LeaderEpochFileCache.endOffsetFor`, 4.3.1). If the returned epoch is a lower one, the replica's log
    /// has diverged.
    pub(crate) fn end_of_epoch(
        &self,
        epoch: Epoch,
        earliest_snapshot: Option<SnapshotId>,
    ) -> EpochEnd {
        let snapshot_epoch = earliest_snapshot.map_or(0, |id| id.epoch);
        let newest_epoch =
            self.epoch_starts.last().map_or(snapshot_epoch, |newest_epoch| newest_epoch.epoch);
        if epoch >= newest_epoch {
            return EpochEnd { epoch: newest_epoch, offset: self.end_offset };
        }
        let higher_epoch_start = self.epoch_starts.iter().find(|start| start.epoch > epoch);
        let offset = higher_epoch_start.map_or(self.end_offset, |start| start.offset);
        match self.epoch_starts.iter().rfind(|start| start.epoch <= epoch) {
            Some(start) => EpochEnd { epoch: start.epoch, offset },
            None => match earliest_snapshot {
                Some(id) if id.end_offset == offset => EpochEnd { epoch: id.epoch, offset },
                _ => EpochEnd { epoch, offset },
            },
        }
    }
}

/// The batches as contiguous bytes, without a copy if there is only one.
pub fn join(batches: &[Batch]) -> Bytes {
    match batches {
        [] => Bytes::new(),
        [batch] => batch.0.clone(),
        _ => {
            let mut buffer = BytesMut::with_capacity(batches.iter().map(Batch::len).sum());
            batches.iter().for_each(|batch| buffer.extend_from_slice(&batch.0));
            buffer.freeze()
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::feed::record_origin::{BackgroundTask, RecordOrigin};
    use yakt_core::records::NoOpRecord;

    pub(crate) fn test_batch(offset: Offset, epoch: Epoch, records: usize) -> Batch {
        let records = vec![NoOpRecord {}.into(); records];
        Batch::build(offset, epoch, offset, 30, &records).unwrap()
    }

    /// A stored log in memory.
    #[derive(Debug)]
    pub(crate) struct Store(pub Vec<Batch>);

    impl LogHistory for Store {
        fn read(&self, offset: Offset, bytes_max: usize) -> anyhow::Result<Vec<Batch>> {
            let mut bytes = 0;
            let later_batches = self.0.iter().filter(|batch| batch.next_offset() > offset);
            let fits = |batch: &&Batch| {
                bytes += batch.len();
                bytes == batch.len() || bytes <= bytes_max
            };
            Ok(later_batches.take_while(fits).cloned().collect())
        }
        fn logged(&self, offset: Offset, bytes_max: usize) -> anyhow::Result<Vec<LoggedBatch>> {
            let batches = self.read(offset, bytes_max)?.into_iter();
            let logged_batch = |batch: Batch| {
                let records = u32::try_from(batch.record_count()).unwrap();
                let origins =
                    vec![(records, RecordOrigin::background_task(BackgroundTask::Unknown))];
                LoggedBatch { batch, sessionless: Vec::new(), origins }
            };
            Ok(batches.map(logged_batch).collect())
        }
        fn back(&self, offset: Offset, bytes: u64) -> Offset {
            let mut remaining_bytes = bytes;
            let earlier_batches = self.0.iter().rev().filter(|batch| batch.next_offset() <= offset);
            let start_batch = earlier_batches.clone().find(|batch| {
                remaining_bytes = remaining_bytes.saturating_sub(batch.len() as u64);
                remaining_bytes == 0
            });
            start_batch.map_or_else(|| self.first_offset(), Batch::base_offset)
        }
        fn offset_for_time(&self, time: Millis) -> anyhow::Result<Option<Offset>> {
            Ok(self.0.iter().find(|batch| batch.time() >= time).map(Batch::base_offset))
        }
        fn first_offset(&self) -> Offset {
            self.0.first().map_or(0, Batch::base_offset)
        }
        fn state(&self, after_offset: Offset, _last: Offset) -> anyhow::Result<Option<Image>> {
            Ok((after_offset < 0).then(Image::default))
        }
        fn oldest_state(&self) -> Offset {
            0
        }
    }

    fn base_offsets(batches: Vec<Batch>) -> Vec<Offset> {
        batches.iter().map(Batch::base_offset).collect()
    }

    #[test]
    fn log_read_returns_whole_batches_and_at_least_one() {
        let mut log = MetadataLog::default();
        for batch_index in 0..10 {
            log.push(test_batch(batch_index * 2, 1, 2));
        }
        let size = test_batch(0, 1, 2).len();
        let slice = |offset, bytes_max| base_offsets(log.slice(offset, bytes_max).unwrap());
        assert_eq!(slice(0, usize::MAX).len(), 10);
        assert_eq!(slice(4, 3 * size), [4, 6, 8]);
        assert_eq!(slice(5, 2 * size), [4, 6], "the batch that contains the offset");
        assert_eq!(slice(4, 0), [4]);
        assert_eq!(slice(18, 1), [18]);
        assert!(slice(20, 1).is_empty());
        assert!(slice(99, 1).is_empty());
        assert_eq!(join(&log.slice(0, 2 * size).unwrap()).len(), 2 * size);
    }

    #[test]
    fn evicted_batches_are_read_from_history() {
        let per_batch = 20_000;
        let size = test_batch(0, 1, per_batch).len() + BATCH_OVERHEAD_BYTES;
        let count = TAIL_BYTES_MAX / size + 3;
        let stored_batches: Vec<_> = (0..count)
            .map(|batch_index| test_batch((batch_index * per_batch) as i64, 1, per_batch))
            .collect();
        let mut log = MetadataLog::new(0, [], Arc::new(Store(stored_batches.clone())));
        stored_batches.iter().for_each(|batch| log.push(batch.clone()));
        assert!(log.memory_bytes <= TAIL_BYTES_MAX);
        assert_eq!(log.batches.len(), count - 3);
        assert!(!log.is_in_memory(0));
        assert!(log.is_in_memory((3 * per_batch) as i64));
        assert!(log.is_in_memory(log.end()));
        assert_eq!(log.slice(0, 1).unwrap(), stored_batches[..1]);
        assert_eq!(log.slice((3 * per_batch) as i64, 1).unwrap(), stored_batches[3..4]);

        let earlier_log =
            MetadataLog::new(per_batch as i64, [], Arc::new(Store(stored_batches.clone())));
        assert_eq!(
            earlier_log.slice(0, usize::MAX).unwrap(),
            stored_batches[..1],
            "not beyond its own end"
        );
    }

    #[test]
    fn log_prefix_check_compares_offset_and_epoch() {
        let epochs = [(2, 5), (4, 10), (7, 25)];
        let epochs = epochs.map(|(epoch, offset)| EpochStart { epoch, offset });
        let log = MetadataLog::new(40, epochs, Arc::new(Store(Vec::new())));
        for (offset, epoch) in [(3, 1), (5, 2), (6, 2), (10, 2), (11, 4), (25, 4), (26, 7), (40, 7)]
        {
            assert!(log.holds(offset, epoch), "{offset} in epoch {epoch}");
        }
        for (offset, epoch) in
            [(3, 3), (6, 1), (11, 2), (11, 3), (25, 7), (26, 4), (41, 7), (40, 8)]
        {
            assert!(!log.holds(offset, epoch), "{offset} in epoch {epoch}");
        }
        let log_without_epochs = MetadataLog::new(40, [], Arc::new(Store(Vec::new())));
        assert!(log_without_epochs.holds(40, 9) && !log_without_epochs.holds(41, 9));
    }

    #[test]
    fn epoch_end_offsets_match_kafka() {
        let epochs = [(2, 0), (4, 10), (7, 25)];
        let epochs = epochs.map(|(epoch, offset)| EpochStart { epoch, offset });
        let log = MetadataLog::new(40, epochs, Arc::new(Store(Vec::new())));
        let check = |epoch, snapshot: Option<(Epoch, Offset)>, expected: (Epoch, Offset)| {
            let snapshot = snapshot.map(|(epoch, end_offset)| SnapshotId { epoch, end_offset });
            let actual = log.end_of_epoch(epoch, snapshot);
            assert_eq!((actual.epoch, actual.offset), expected, "epoch {epoch}");
        };
        check(7, None, (7, 40)); // the newest
        check(9, None, (7, 40)); // above all known epochs
        check(4, None, (4, 25));
        check(5, None, (4, 25)); // no such epoch: the largest below
        check(2, None, (2, 10));
        check(1, None, (1, 0)); // below all known epochs
        check(1, Some((2, 0)), (2, 0)); // replaced by the id of the earliest snapshot
        check(1, Some((2, 5)), (1, 0));
        let empty_log = MetadataLog::new(100, [], Arc::new(Store(Vec::new())));
        let snapshot = Some(SnapshotId { epoch: 3, end_offset: 100 });
        assert_eq!(empty_log.end_of_epoch(3, snapshot), EpochEnd { epoch: 3, offset: 100 });
        assert_eq!(empty_log.end_of_epoch(3, None), EpochEnd { epoch: 0, offset: 100 });
    }
}
