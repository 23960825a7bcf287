//! Apache's `__cluster_metadata-0`: a snapshot, and the segments of the log behind it.
//!
//! Kafka reads all segments at each start, and truncates the log at the first batch that it cannot read. This
//! module leaves out only an incomplete last batch; any other damage is an error.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::feed::metadata_log::EpochStart;
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::{SnapshotId, TruncatedBatch};
use yakt_core::base::ids::{Epoch, Offset, Uuid};
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;

/// A log is read from the last snapshot but one, so that brokers that are a little behind do not need a
/// snapshot.
const SNAPSHOTS_MAX: usize = 2;
/// How much of a segment is read at once.
const READ_BYTES: usize = 256 * 1024;

/// The log of one controller, as far back as it is needed. It is read from disk on request.
#[derive(Debug)]
pub(crate) struct KafkaLog {
    directory: PathBuf,
    /// The snapshot before its first batch; `None`: it begins at offset 0.
    start_snapshot: Option<SnapshotId>,
    /// The newest complete snapshot.
    newest_snapshot: Option<SnapshotId>,
    /// Sorted by the offset of their first record.
    segments: Vec<(Offset, PathBuf)>,
    /// The start of each epoch after `start_snapshot`, once the whole log was read.
    epoch_starts: Vec<EpochStart>,
    /// Of a backup: the incarnation ids of the sessionless brokers in its snapshot.
    pub(super) sessionless_brokers: Vec<Uuid>,
}

impl KafkaLog {
    /// Finds the snapshots and segments in a folder. Incomplete snapshots are skipped if the log reaches back
    /// to an older one.
    pub(crate) fn find(folder: &Path) -> Result<Self> {
        let segments = list_segments(folder)?;
        let start = segments.first().map(|(start, _)| *start);
        let mut complete = Vec::new();
        for id in snapshot_file::list(folder)?.into_iter().rev() {
            // A snapshot at offset 0 holds the bootstrap records of a new quorum, which the log has as well.
            let is_reached = id.end_offset > 0 && start.is_none_or(|start| start <= id.end_offset);
            if complete.len() < SNAPSHOTS_MAX && is_reached {
                match snapshot_file::check(&folder.join(id.file_name())) {
                    Ok(()) => complete.push(id),
                    Err(error) => {
                        tracing::warn!("skipped an unreadable snapshot: {error:#}");
                    }
                }
            }
        }
        let newest_snapshot = complete.first().copied();
        let starts_at_zero = complete.len() < SNAPSHOTS_MAX && start == Some(0);
        let start_snapshot = complete.pop().filter(|_| !starts_at_zero);
        ensure!(
            starts_at_zero || start_snapshot.is_some(),
            "{} holds neither a log from offset 0 nor a complete snapshot followed by its log",
            folder.display()
        );
        Ok(Self {
            directory: folder.to_owned(),
            start_snapshot,
            newest_snapshot,
            segments,
            epoch_starts: Vec::new(),
            sessionless_brokers: Vec::new(),
        })
    }

    /// Reads the whole log and returns its end. A snapshot beyond the end of the segments replaces them, as
    /// in Kafka.
    pub(crate) fn end(&mut self) -> Result<SnapshotId> {
        let mut end = self.start_snapshot.unwrap_or_default();
        let mut epochs: Vec<EpochStart> = Vec::new();
        for batch in self.batches() {
            let batch = batch?;
            if epochs.last().is_none_or(|last_epoch| last_epoch.epoch < batch.epoch()) {
                epochs.push(EpochStart { epoch: batch.epoch(), offset: batch.base_offset() });
            }
            end = SnapshotId { epoch: batch.epoch(), end_offset: batch.next_offset() };
        }
        if let Some(newest_snapshot) =
            self.newest_snapshot.filter(|newest_snapshot| *newest_snapshot > end)
        {
            self.start_snapshot = Some(newest_snapshot);
            self.segments.clear();
            epochs.clear();
            end = newest_snapshot;
        }
        self.epoch_starts = epochs;
        Ok(end)
    }

    /// The start of each epoch, as far back as the log goes. It is empty until [`KafkaLog::end`] was called.
    pub(crate) fn epochs(&self) -> &[EpochStart] {
        &self.epoch_starts
    }

    /// The state where the log begins; `None`: it begins empty.
    pub(crate) fn first_state(&self) -> Result<Option<Image>> {
        let load = |id: SnapshotId| {
            let mut image = snapshot_file::load(&self.directory.join(id.file_name()), id, None)?;
            image.restore_sessionless_marks(&self.sessionless_brokers);
            Ok(image)
        };
        self.start_snapshot.map(load).transpose()
    }

    /// The batches of the snapshot with that state. They also hold the records that an image does not keep.
    pub(crate) fn first_state_batches(&self) -> Result<impl Iterator<Item = Result<Batch>>> {
        let read_snapshot =
            |id: SnapshotId| snapshot_file::read(&self.directory.join(id.file_name()));
        Ok(self.start_snapshot.map(read_snapshot).transpose()?.into_iter().flatten())
    }

    /// The batches after that state, verified. They end with the first error.
    pub(crate) fn batches(&self) -> KafkaLogBatches<'_> {
        let from = self.start_snapshot.unwrap_or_default();
        let older_segment_count =
            self.segments.partition_point(|(start, _)| *start <= from.end_offset);
        KafkaLogBatches {
            remaining_segments: self
                .segments
                .get(older_segment_count.saturating_sub(1)..)
                .unwrap_or_default(),
            open_segment: None,
            next_offset: from.end_offset,
            epoch: from.epoch,
        }
    }
}

/// The segments in a folder, oldest first. Those that Kafka is about to delete have another suffix.
pub(crate) fn list_segments(folder: &Path) -> Result<Vec<(Offset, PathBuf)>> {
    let mut segments = Vec::new();
    let listing = fs::read_dir(folder);
    for entry in listing.with_context(|| format!("cannot list {}", folder.display()))? {
        let path = entry.with_context(|| format!("cannot list {}", folder.display()))?.path();
        let is_segment = path.extension().is_some_and(|extension| extension == "log");
        let name = path.file_stem().and_then(|name| name.to_str()).filter(|_| is_segment);
        segments.extend(name.and_then(|name| name.parse().ok()).map(|start| (start, path.clone())));
    }
    segments.sort_unstable();
    Ok(segments)
}

/// The batches of a log, one after another.
#[derive(Debug)]
pub(crate) struct KafkaLogBatches<'a> {
    remaining_segments: &'a [(Offset, PathBuf)],
    open_segment: Option<OpenSegment<'a>>,
    /// The next offset.
    next_offset: Offset,
    /// The epoch of the last batch.
    epoch: Epoch,
}

#[derive(Debug)]
struct OpenSegment<'a> {
    path: &'a Path,
    input: BufReader<File>,
    /// Where the next batch begins.
    position: usize,
}

impl Iterator for KafkaLogBatches<'_> {
    type Item = Result<Batch>;

    fn next(&mut self) -> Option<Self::Item> {
        let batch = self.next_batch().transpose()?;
        if batch.is_err() {
            (self.remaining_segments, self.open_segment) = (&[], None);
        }
        Some(batch)
    }
}

impl KafkaLogBatches<'_> {
    fn next_batch(&mut self) -> Result<Option<Batch>> {
        loop {
            let Some(open_segment) = &mut self.open_segment else {
                let Some(((start, path), remaining_segments)) =
                    self.remaining_segments.split_first()
                else {
                    return Ok(None);
                };
                ensure!(
                    *start <= self.next_offset,
                    "the segment with offset {} is missing before {}",
                    self.next_offset,
                    path.display()
                );
                let file = File::open(path);
                let file = file.with_context(|| format!("cannot open {}", path.display()))?;
                let input = BufReader::with_capacity(READ_BYTES, file);
                (self.remaining_segments, self.open_segment) =
                    (remaining_segments, Some(OpenSegment { path, input, position: 0 }));
                continue;
            };
            let location =
                format!("{} at byte {}", open_segment.path.display(), open_segment.position);
            match snapshot_file::next_batch(&mut open_segment.input) {
                Ok(None) => self.open_segment = None,
                Ok(Some(batch)) => {
                    open_segment.position += batch.len();
                    if batch.next_offset() > self.next_offset {
                        return self.validate_next_batch(batch).context(location).map(Some);
                    }
                }
                Err(error)
                    if error.is::<TruncatedBatch>() && self.remaining_segments.is_empty() =>
                {
                    tracing::info!("{location}: skipped the last batch, which is incomplete");
                    return Ok(None);
                }
                Err(error) => return Err(error.context(location)),
            }
        }
    }

    fn validate_next_batch(&mut self, batch: Batch) -> Result<Batch> {
        let offset = batch.base_offset();
        let epoch = batch.epoch();
        ensure!(
            offset == self.next_offset,
            "a batch begins at offset {offset}, not at {}",
            self.next_offset
        );
        ensure!(epoch >= self.epoch, "the epoch falls from {} to {epoch}", self.epoch);
        (self.next_offset, self.epoch) = (batch.next_offset(), epoch);
        Ok(batch)
    }
}
