//! The log of one replica, with its leader epoch cache and its checkpoints (`UnifiedLog`, `LeaderEpochFileCache`, `LogLoader`).
//!
//! Deleted records stay in the list below the log start offset, so that the checks can tell which ones they were.

use std::fmt;

use yakt_core::base::ids::{Epoch, Uuid};

/// The operating system has written a record to the disk after this time.
pub(crate) const FLUSH_MS_MAX: i64 = 35_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct LogRecord {
    pub(crate) epoch: Epoch,
    /// A number that no other record has.
    pub(crate) id: usize,
    /// When this replica has appended it.
    pub(crate) appended_at_ms: i64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionLog {
    pub(crate) directory: Uuid,
    /// Whether it replaces a log that was lost with its directory, and has not led or fetched yet.
    pub(crate) is_replacement: bool,
    /// Whether an operator has moved it to another directory, and it has not led or fetched yet.
    pub(crate) is_moved: bool,
    /// The record of each offset.
    pub(crate) records: Vec<LogRecord>,
    pub(crate) start_offset: usize,
    pub(crate) high_watermark: usize,
    /// The base offset of the first segment. The records before it are no longer on the disk.
    first_segment_offset: usize,
    /// Leader epochs with their start offsets. Both ascend.
    epochs: Vec<(Epoch, usize)>,
    checkpointed_start_offset: usize,
    checkpointed_high_watermark: usize,
}

/// The number of records at the start of both lists.
pub(crate) fn common_prefix_length(first: &[LogRecord], second: &[LogRecord]) -> usize {
    // Logs that have the same record at one offset have the same records before it.
    (0..first.len().min(second.len()))
        .rfind(|offset| first[*offset].id == second[*offset].id)
        .map_or(0, |offset| offset + 1)
}

impl PartitionLog {
    pub(crate) fn new(directory: Uuid, is_replacement: bool) -> Self {
        Self { directory, is_replacement, ..Self::default() }
    }

    pub(crate) fn has_new_directory(&self) -> bool {
        self.is_replacement || self.is_moved
    }

    pub(crate) fn end_offset(&self) -> usize {
        self.records.len()
    }

    /// Whether a consumer finds no record in it.
    pub(crate) fn is_empty(&self) -> bool {
        self.start_offset == self.end_offset()
    }

    /// The records that a consumer can read from this log, and not from the other one.
    pub(crate) fn records_missing_in<'a>(
        &'a self,
        other: &Self,
    ) -> impl Iterator<Item = &'a LogRecord> + use<'a> {
        let shared = other.start_offset..common_prefix_length(&self.records, &other.records);
        let offsets = self.start_offset..self.end_offset();
        offsets.filter(move |offset| !shared.contains(offset)).map(|offset| &self.records[offset])
    }

    /// Whether it has or had all records of the other log.
    pub(crate) fn continues(&self, other: &Self) -> bool {
        common_prefix_length(&self.records, &other.records) == other.end_offset()
    }

    pub(crate) fn latest_epoch(&self) -> Option<Epoch> {
        self.epochs.last().map(|(epoch, _)| *epoch)
    }

    /// Where the cache begins. After a crash, the log can begin before that.
    pub(crate) fn first_offset_with_epoch(&self) -> Option<usize> {
        self.epochs.first().map(|(_, start)| *start)
    }

    /// The epoch that ListOffsets returns with the log start offset.
    pub(crate) fn epoch_at_start(&self) -> Option<Epoch> {
        self.epochs
            .first()
            .filter(|(_, start)| *start <= self.start_offset)
            .map(|(epoch, _)| *epoch)
    }

    /// The highest epoch of the cache up to this one, and where it ends (`LeaderEpochFileCache.endOffsetFor`). `None` if the
    /// cache has neither this epoch nor a later one.
    pub(crate) fn end_offset_for(&self, epoch: Epoch) -> Option<(Epoch, usize)> {
        if self.latest_epoch() == Some(epoch) {
            return Some((epoch, self.end_offset()));
        }
        let next = self.epochs.iter().position(|(cached, _)| *cached > epoch)?;
        let found_epoch = self.epochs[..next].last().map_or(epoch, |(cached, _)| *cached);
        Some((found_epoch, self.epochs[next].1))
    }

    /// Begins an epoch at the end of the log. It replaces an epoch without records.
    pub(crate) fn assign_epoch(&mut self, epoch: Epoch) {
        if self.latest_epoch() != Some(epoch) {
            let offset = self.end_offset();
            self.epochs.retain(|(cached, start)| *cached < epoch && *start < offset);
            self.epochs.push((epoch, offset));
        }
    }

    pub(crate) fn append(&mut self, record: LogRecord) {
        self.assign_epoch(record.epoch);
        self.records.push(record);
    }

    /// One Fetch of a follower. It gets the records that the leader has appended up to `visible_until_ms`.
    pub(crate) fn fetch_from(&mut self, leader: &Self, visible_until_ms: i64, now_ms: i64) {
        (self.is_replacement, self.is_moved) = (false, false);
        let common_length = common_prefix_length(&self.records, &leader.records);
        let has_unknown_epoch = self.latest_epoch().is_some_and(|epoch| {
            leader.end_offset_for(epoch).is_some_and(|(found, _)| found < epoch)
        });
        if common_length < self.end_offset() || has_unknown_epoch {
            self.truncate_to(common_length);
        }
        if self.end_offset() < leader.start_offset {
            self.records = leader.records[..leader.start_offset].to_vec();
            self.epochs.clear();
            self.start_offset = leader.start_offset;
            self.first_segment_offset = leader.start_offset;
        }
        for record in &leader.records[self.end_offset()..] {
            if record.appended_at_ms > visible_until_ms {
                break;
            }
            self.append(LogRecord { appended_at_ms: now_ms, ..*record });
        }
        self.high_watermark = leader.high_watermark.clamp(self.start_offset, self.end_offset());
        self.advance_start_offset(leader.start_offset);
    }

    /// Deletes the records below this offset, but none above the high watermark. Their segment stays on the disk.
    pub(crate) fn advance_start_offset(&mut self, offset: usize) {
        let offset = offset.min(self.high_watermark);
        if offset > self.start_offset {
            self.start_offset = offset;
            self.truncate_epochs_from_start();
        }
    }

    /// Deletes the segments below this offset, but none above the high watermark.
    pub(crate) fn delete_segments(&mut self, offset: usize) {
        self.advance_start_offset(offset);
        self.first_segment_offset = self.first_segment_offset.max(offset.min(self.start_offset));
    }

    pub(crate) fn checkpoint_start_offset(&mut self) {
        self.checkpointed_start_offset = self.start_offset;
    }

    pub(crate) fn checkpoint_high_watermark(&mut self) {
        self.checkpointed_high_watermark = self.high_watermark;
    }

    /// Loses this share of the records that may be unflushed.
    pub(crate) fn lose_unflushed_records(&mut self, percent: usize, now_ms: i64) {
        let is_young = |record: &&LogRecord| now_ms - record.appended_at_ms < FLUSH_MS_MAX;
        let on_disk = &self.records[self.durable_start_offset()..];
        let lost_count =
            (on_disk.iter().rev().take_while(is_young).count() * percent).div_ceil(100);
        self.records.truncate(self.end_offset() - lost_count);
        self.reload();
    }

    /// Keeps only what the next process finds: the checkpoints, and the epochs that have records.
    pub(crate) fn reload(&mut self) {
        let end_offset = self.end_offset();
        self.epochs.retain(|(_, start)| *start < end_offset);
        self.start_offset = self.durable_start_offset();
        self.truncate_epochs_from_start();
        self.high_watermark = self.checkpointed_high_watermark.clamp(self.start_offset, end_offset);
    }

    fn durable_start_offset(&self) -> usize {
        self.checkpointed_start_offset.max(self.first_segment_offset)
    }

    fn truncate_to(&mut self, offset: usize) {
        self.records.truncate(offset);
        self.epochs.retain(|(_, start)| *start < offset);
        for position in [
            &mut self.start_offset,
            &mut self.high_watermark,
            &mut self.first_segment_offset,
            &mut self.checkpointed_start_offset,
            &mut self.checkpointed_high_watermark,
        ] {
            *position = offset.min(*position);
        }
    }

    /// The last epoch that begins at or before the log start offset stays, and begins there.
    fn truncate_epochs_from_start(&mut self) {
        let count = self.epochs.iter().filter(|(_, start)| *start <= self.start_offset).count();
        if let Some(last) = count.checked_sub(1) {
            self.epochs.drain(..last);
            self.epochs[0].1 = self.start_offset;
        }
    }
}

impl fmt::Display for PartitionLog {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (start, end) = (self.start_offset, self.end_offset());
        let remark = if self.has_new_directory() { ", new directory" } else { "" };
        write!(out, "offsets {start}..{end}, epochs and their starts {:?}{remark}", self.epochs)
    }
}

/// A log with one committed record for each of these epochs, appended one second apart.
fn log_with_epochs(epochs: &[Epoch]) -> PartitionLog {
    let mut log = PartitionLog::default();
    for (id, epoch) in epochs.iter().enumerate() {
        log.append(LogRecord { epoch: *epoch, id, appended_at_ms: 1_000 * id as i64 });
    }
    log.high_watermark = log.end_offset();
    log
}

#[test]
fn epoch_without_records_is_replaced_by_the_next_and_forgotten_at_a_restart() {
    let mut log = log_with_epochs(&[1, 1, 3]);
    log.assign_epoch(4);
    log.assign_epoch(6);
    let ends = [0, 1, 2, 4, 6, 7].map(|epoch| log.end_offset_for(epoch));
    assert_eq!(ends, [Some((0, 0)), Some((1, 2)), Some((1, 2)), Some((3, 3)), Some((6, 3)), None]);
    log.reload();
    assert_eq!(log.latest_epoch(), Some(3));
}

#[test]
fn expired_log_has_no_epoch_after_a_restart() {
    let mut log = log_with_epochs(&[1, 2]);
    log.delete_segments(2);
    assert_eq!(log.epochs, [(2, 2)]);
    log.reload();
    assert_eq!((log.start_offset, log.end_offset(), log.latest_epoch()), (2, 2, None));
}

#[test]
fn deleted_records_return_after_a_crash_before_the_checkpoint() {
    let mut log = log_with_epochs(&[1, 2, 2]);
    log.advance_start_offset(1);
    log.checkpoint_start_offset();
    log.advance_start_offset(2);
    log.reload();
    assert_eq!((log.start_offset, &log.epochs[..]), (1, &[(2, 2)][..]));
}

#[test]
fn power_loss_keeps_old_records() {
    let mut log = log_with_epochs(&[1, 1, 2, 2]);
    log.lose_unflushed_records(100, FLUSH_MS_MAX + 1_000);
    assert_eq!((log.end_offset(), log.latest_epoch()), (2, Some(1)));
}
