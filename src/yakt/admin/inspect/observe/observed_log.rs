//! The committed records that an observer has fetched, as segments and snapshots in Kafka's formats.
//!
//! Each snapshot ends where a segment begins. Appends are not synced, because lost records are fetched again: a start cuts
//! the log at the first batch that it cannot read.

use std::fs::{self, File};
use std::io::{BufReader, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};

use crate::admin::log_files::kafka_log::list_segments;
use crate::feed::metadata_log::{self, EpochStart, LogHistory};
use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file::{self, Snapshot, SnapshotHeader, SnapshotId};
use yakt_core::base::features::METADATA_VERSION_MIN;
use yakt_core::base::files::{create_directory, rename_file, sync_directory};
use yakt_core::base::ids::{Millis, Offset};
use yakt_core::base::locks::lock;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;
use yakt_core::records::{Record, ZkMigrationStateRecord};
use yakt_core::settings::Settings;

/// The index has a position for about each this many bytes.
const INDEX_INTERVAL_BYTES: u64 = 16 * 1024;
/// A snapshot while it is written.
const UNFINISHED_SNAPSHOT: &str = "snapshot.tmp";

/// The log in one folder. One task appends, and any thread reads. Its methods block.
#[derive(Debug)]
pub(super) struct ObservedLog {
    folder: PathBuf,
    index: Mutex<SegmentIndex>,
}

#[derive(Debug, Default)]
struct SegmentIndex {
    /// In the order of the log. Each segment has one at its beginning, so there is at least one.
    positions: Vec<SegmentPosition>,
    end: SegmentPosition,
    epoch_starts: Vec<EpochStart>,
    /// Oldest first.
    snapshots: Vec<Arc<Snapshot>>,
}

/// The place between two batches.
#[derive(Clone, Copy, Debug, Default)]
struct SegmentPosition {
    offset: Offset,
    /// The latest time of the batches before it.
    time: Millis,
    /// The first offset of its segment.
    segment: Offset,
    /// The bytes before it in that segment, and in the whole log.
    segment_bytes: u64,
    log_bytes: u64,
}

impl SegmentIndex {
    fn begin_segment(&mut self) {
        (self.end.segment, self.end.segment_bytes) = (self.end.offset, 0);
        self.positions.pop_if(|position| position.offset == self.end.offset);
        self.positions.push(self.end);
    }

    fn add_batch(&mut self, batch: &Batch) {
        if self.epoch_starts.last().is_none_or(|start| start.epoch < batch.epoch()) {
            self.epoch_starts
                .push(EpochStart { epoch: batch.epoch(), offset: batch.base_offset() });
        }
        let end = &mut self.end;
        (end.offset, end.time) = (batch.next_offset(), end.time.max(batch.time()));
        end.segment_bytes += batch.len() as u64;
        end.log_bytes += batch.len() as u64;
        if self.last_position(|_| true).log_bytes + INDEX_INTERVAL_BYTES <= self.end.log_bytes {
            self.positions.push(self.end);
        }
    }

    /// The last position that is early enough, or else the first one.
    fn last_position(&self, is_early: impl Fn(&SegmentPosition) -> bool) -> SegmentPosition {
        let index = self.positions.partition_point(is_early).saturating_sub(1);
        self.positions.get(index).copied().unwrap_or(self.end)
    }

    fn first_position(&self) -> SegmentPosition {
        self.last_position(|_| false)
    }
}

impl ObservedLog {
    /// Opens the log, and deletes what does not continue it. If no state can be built from the rest, the log is empty.
    pub(super) fn open(folder: &Path) -> Result<Self> {
        create_directory(folder)?;
        let segments = list_segments(folder)?;
        let first_offset = segments.first().map_or(0, |(offset, _)| *offset);
        let mut index = SegmentIndex::default();
        index.end.offset = first_offset;
        for (offset, path) in segments {
            if offset != index.end.offset {
                fs::remove_file(path)?;
                continue;
            }
            index.begin_segment();
            let file = File::options().read(true).write(true).open(path)?;
            let mut input = BufReader::new(&file);
            while let Ok(Some(batch)) = snapshot_file::next_batch(&mut input)
                && batch.base_offset() == index.end.offset
            {
                index.add_batch(&batch);
            }
            file.set_len(index.end.segment_bytes)?;
        }
        for id in snapshot_file::list(folder)?.into_iter().rev() {
            let path = folder.join(id.file_name());
            // The state is built from the newest one.
            if (first_offset..=index.end.offset).contains(&id.end_offset)
                && (!index.snapshots.is_empty() || snapshot_file::check(&path).is_ok())
            {
                index.snapshots.insert(0, Arc::new(Snapshot::open(folder, id)?));
            } else {
                fs::remove_file(path)?;
            }
        }
        if first_offset > 0 && index.snapshots.is_empty() {
            tracing::warn!(
                "{} has no readable snapshot: the history begins again",
                folder.display()
            );
            fs::remove_dir_all(folder)?;
            return Self::open(folder);
        }
        if index.positions.is_empty() {
            File::create(segment_path(folder, 0))?;
            index.begin_segment();
        }
        Ok(Self { folder: folder.to_owned(), index: Mutex::new(index) })
    }

    /// Replaces the log in this folder by an empty one after the snapshot in `file`.
    pub(super) fn after_snapshot(folder: &Path, file: &Path, id: SnapshotId) -> Result<Self> {
        if folder.exists() {
            fs::remove_dir_all(folder)?;
        }
        create_directory(folder)?;
        rename_file(file, &folder.join(id.file_name()))?;
        File::create(segment_path(folder, id.end_offset))?;
        sync_directory(folder)?;
        let snapshots = vec![Arc::new(Snapshot::open(folder, id)?)];
        let mut index = SegmentIndex { snapshots, ..SegmentIndex::default() };
        index.end.offset = id.end_offset;
        index.begin_segment();
        Ok(Self { folder: folder.to_owned(), index: Mutex::new(index) })
    }

    pub(super) fn end_offset(&self) -> Offset {
        lock(&self.index).end.offset
    }

    pub(super) fn epoch_starts(&self) -> Vec<EpochStart> {
        lock(&self.index).epoch_starts.clone()
    }

    /// Whether the last segment is full with these batches. Snapshots take at most half of the space.
    pub(super) fn is_snapshot_due(&self, batches: &[Batch], settings: &Settings) -> bool {
        let index = lock(&self.index);
        let bytes = index.end.segment_bytes + batches.iter().map(Batch::len).sum::<usize>() as u64;
        bytes >= settings.metadata_log_max_record_bytes_between_snapshots
            && index.snapshots.last().is_none_or(|snapshot| bytes >= snapshot.bytes())
    }

    /// Appends all batches or none. `ends_segment`: a new segment begins after them.
    pub(super) fn append(&self, batches: &[Batch], ends_segment: bool) -> Result<()> {
        let Some(last_batch) = batches.last() else { return Ok(()) };
        let end = lock(&self.index).end;
        let path = segment_path(&self.folder, end.segment);
        let write = || {
            let bytes = metadata_log::join(batches);
            let file = File::options().write(true).open(&path)?;
            file.write_all_at(&bytes, end.segment_bytes)?;
            if ends_segment {
                // A failed append may have left more bytes.
                file.set_len(end.segment_bytes + bytes.len() as u64)?;
                file.sync_data()?;
                File::create(segment_path(&self.folder, last_batch.next_offset()))?;
            }
            anyhow::Ok(())
        };
        write().with_context(|| format!("cannot write {}", path.display()))?;
        let mut index = lock(&self.index);
        batches.iter().for_each(|batch| index.add_batch(batch));
        if ends_segment {
            index.begin_segment();
        }
        Ok(())
    }

    /// Stores the state at the beginning of a segment.
    pub(super) fn write_snapshot(&self, image: &Image, zookeeper_state: Option<i8>) -> Result<()> {
        let id = SnapshotId { epoch: image.last_epoch(), end_offset: image.end_offset() };
        let path = self.folder.join(UNFINISHED_SNAPSHOT);
        fs::remove_file(&path).ok(); // only an interrupted write leaves it
        let level = image.features().metadata_version().unwrap_or(METADATA_VERSION_MIN);
        let zookeeper_record = zookeeper_state
            .map(|zk_migration_state| Record::from(ZkMigrationStateRecord { zk_migration_state }));
        let records = image.snapshot_records().chain(zookeeper_record);
        snapshot_file::write(&path, id, &SnapshotHeader::of(image), level, records)?;
        rename_file(&path, &self.folder.join(id.file_name()))?;
        sync_directory(&self.folder)?;
        let snapshot = Arc::new(Snapshot::open(&self.folder, id)?);
        lock(&self.index).snapshots.push(snapshot);
        Ok(())
    }

    /// Deletes what is beyond `yakt.history.retention.*`, up to the second newest snapshot.
    pub(super) fn delete_old_history(&self, settings: &Settings, now: Millis) -> Result<()> {
        let mut index = lock(&self.index);
        let exceeds = |value: i64, limit: i64| limit >= 0 && value > limit;
        let mut first = index.first_position();
        for snapshot in index.snapshots.iter().take(index.snapshots.len().saturating_sub(1)) {
            let next = index.last_position(|position| position.offset <= snapshot.id().end_offset);
            let kept = index.snapshots.iter().filter(|kept| kept.id().end_offset >= first.offset);
            let bytes =
                index.end.log_bytes - first.log_bytes + kept.map(|kept| kept.bytes()).sum::<u64>();
            if exceeds(bytes as i64, settings.yakt_history_retention_bytes)
                || exceeds(now - next.time, settings.yakt_history_retention_ms)
            {
                first = next;
            }
        }
        index.positions.retain(|position| position.offset >= first.segment);
        let is_old = |snapshot: &mut Arc<Snapshot>| snapshot.id().end_offset < first.segment;
        let old_snapshots: Vec<_> = index.snapshots.extract_if(.., is_old).collect();
        drop(index);
        for (_, path) in
            list_segments(&self.folder)?.iter().filter(|(offset, _)| *offset < first.segment)
        {
            fs::remove_file(path).with_context(|| format!("cannot delete {}", path.display()))?;
        }
        old_snapshots.iter().for_each(|snapshot| snapshot.retire());
        Ok(())
    }

    /// Passes batches to `visit` until it returns false, from the last position that is early enough.
    fn scan(
        &self,
        is_early: impl Fn(&SegmentPosition) -> bool,
        mut visit: impl FnMut(Batch) -> bool,
    ) -> Result<()> {
        let index = lock(&self.index);
        let (start, end) = (index.last_position(is_early), index.end);
        drop(index);
        let open = |segment, position| {
            let path = segment_path(&self.folder, segment);
            let mut file =
                File::open(&path).with_context(|| format!("cannot open {}", path.display()))?;
            file.seek(SeekFrom::Start(position))?;
            anyhow::Ok(BufReader::new(file))
        };
        let mut input = open(start.segment, start.segment_bytes)?;
        let mut offset = start.offset;
        while offset < end.offset {
            let mut batch = snapshot_file::next_batch(&mut input)?;
            if batch.is_none() {
                input = open(offset, 0)?;
                batch = snapshot_file::next_batch(&mut input)?;
            }
            let batch =
                batch.with_context(|| format!("the segment at offset {offset} is empty"))?;
            offset = batch.next_offset();
            if !visit(batch) {
                break;
            }
        }
        Ok(())
    }
}

fn segment_path(folder: &Path, first_offset: Offset) -> PathBuf {
    folder.join(format!("{first_offset:020}.log"))
}

impl LogHistory for ObservedLog {
    fn read(&self, offset: Offset, bytes_max: usize) -> Result<Vec<Batch>> {
        ensure!(offset >= self.first_offset(), "offset {offset} is not in the history");
        let (mut batches, mut bytes) = (Vec::new(), 0);
        let collect = |batch: Batch| {
            if batch.next_offset() <= offset {
                return true;
            }
            bytes += batch.len();
            let fits = batches.is_empty() || bytes <= bytes_max;
            batches.extend(fits.then_some(batch));
            fits
        };
        self.scan(|position| position.offset <= offset, collect)?;
        let is_stored = batches.first().is_some_and(|batch| batch.base_offset() <= offset);
        ensure!(is_stored, "offset {offset} is not in the history");
        Ok(batches)
    }

    /// Kafka's log has no origins.
    fn logged(&self, offset: Offset, bytes_max: usize) -> Result<Vec<LoggedBatch>> {
        Ok(self.read(offset, bytes_max)?.into_iter().map(LoggedBatch::from).collect())
    }

    fn back(&self, offset: Offset, bytes: u64) -> Offset {
        let index = lock(&self.index);
        let start = index.last_position(|position| position.offset < offset);
        let log_bytes = start.log_bytes.saturating_sub(bytes);
        index.last_position(|position| position.log_bytes <= log_bytes).offset
    }

    fn offset_for_time(&self, time: Millis) -> Result<Option<Offset>> {
        let mut offset = None;
        let find = |batch: Batch| {
            offset = (batch.time() >= time).then(|| batch.base_offset());
            offset.is_none()
        };
        self.scan(|position| position.time < time, find)?;
        Ok(offset)
    }

    fn first_offset(&self) -> Offset {
        lock(&self.index).first_position().offset
    }

    fn state(&self, after_offset: Offset, last_offset: Offset) -> Result<Option<Image>> {
        let snapshots = self.snapshots();
        let range = after_offset + 1..=last_offset;
        match snapshots.iter().rfind(|snapshot| range.contains(&snapshot.id().end_offset)) {
            Some(snapshot) => snapshot_file::load(snapshot.path(), snapshot.id(), None).map(Some),
            None => Ok((after_offset < 0 && self.first_offset() == 0).then(Image::default)),
        }
    }

    fn oldest_state(&self) -> Offset {
        let index = lock(&self.index);
        let snapshot = index.snapshots.first().filter(|_| index.first_position().offset > 0);
        snapshot.map_or(0, |snapshot| snapshot.id().end_offset)
    }

    fn snapshots(&self) -> Vec<Arc<Snapshot>> {
        lock(&self.index).snapshots.clone()
    }
}
