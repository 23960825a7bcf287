//! Snapshot files in Kafka's own format, `<end offset>-<epoch>.checkpoint`.
//!
//! A file consists of record batches with their own offsets from 0: a control batch that begins with
//! SnapshotHeader, data batches, and a control batch with SnapshotFooter. Brokers and other controllers get
//! these bytes unchanged, and the same id has the same bytes on every node: records have a fixed order, and
//! every batch carries the log time of the last batch that the snapshot contains.
//!
//! [`write()`] and [`read()`] handle the contents, [`Snapshot`] serves a finished file by position. `quorum`
//! decides when a snapshot is taken and which ones are kept.

mod block_checksums;

use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use anyhow::{Context, anyhow, bail, ensure};
use bytes::{Bytes, BytesMut};

pub(crate) use self::block_checksums::BLOCK_BYTES;
use self::block_checksums::BlockChecksums;
use super::deletable_file::DeletableFile;
use yakt_core::base::ids::{Epoch, Millis, Offset, Voter};
use yakt_core::base::time_and_random::Ticks;
use yakt_core::image::{Image, SnapshotLoader};
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, BatchBuilder, HEADER_BYTES};
use yakt_core::records::control::{ControlRecord, snapshot_head};

/// Most records in one batch of a snapshot. It limits the memory for reading and writing.
pub(crate) const RECORDS_PER_BATCH_MAX: usize = 1024;
/// The file is synced each time this many bytes are written, because one sync at the end would stall that of
/// the log.
const SYNC_INTERVAL_BYTES: usize = 1024 * 1024;
/// Most bytes of a file in an ordinary read, for the reason given at
/// [`FETCH_BYTES_MAX`](super::fetch::FETCH_BYTES_MAX).
pub(crate) const CHUNK_BYTES_MAX: usize = 1024 * 1024;
/// A download requests its next chunk well within this time; until then its file counts as in use.
pub(crate) const DOWNLOAD_IDLE_MS: i64 = 10_000;

const SUFFIX: &str = ".checkpoint";

/// The id of a snapshot. The greater id is the newer one. The epoch is compared first, as in Kafka.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// Epoch of the last batch in it.
    pub epoch: Epoch,
    /// The snapshot contains everything below this offset.
    pub end_offset: Offset,
}

impl SnapshotId {
    /// The file name: offset and epoch, padded with zeros.
    pub fn file_name(self) -> String {
        format!("{self}{SUFFIX}")
    }

    /// The id in a file name; `None` if the name is not that of a finished snapshot.
    pub fn parse(file_name: &str) -> Option<Self> {
        let (offset, epoch) = file_name.strip_suffix(SUFFIX)?.split_once('-')?;
        let digits =
            |text: &str, count| text.len() == count && text.bytes().all(|c| c.is_ascii_digit());
        if !digits(offset, 20) || !digits(epoch, 10) {
            return None;
        }
        Some(Self { epoch: epoch.parse().ok()?, end_offset: offset.parse().ok()? })
    }
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:010}", self.end_offset, self.epoch)
    }
}

/// The header of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotHeader {
    /// Log time of the last batch in it.
    pub last_contained_log_time: Millis,
    /// The finalized kraft.version.
    pub kraft_version: i16,
    /// The voter set at that offset; empty where unknown.
    pub voters: Vec<Voter>,
}

impl SnapshotHeader {
    /// The header for this image.
    pub fn of(image: &Image) -> Self {
        let features = image.features();
        Self {
            last_contained_log_time: image.last_time(),
            kraft_version: features.kraft_version(),
            voters: features.voters().to_vec(),
        }
    }

    /// The header as control records.
    pub fn records(&self) -> Vec<ControlRecord> {
        snapshot_head(self.last_contained_log_time, self.kraft_version, &self.voters)
    }
}

/// The result of [`write()`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileChecksum {
    /// The file's length.
    pub bytes: u64,
    /// CRC-32C of the whole file.
    pub crc: u32,
}

/// Writes a snapshot file and syncs it. `path` is usually a temporary name; the caller renames the file and
/// syncs its directory. Blocks. An existing file is an error.
/// Returns the checksums for [`Snapshot::set_block_checksums`].
pub fn write(
    path: &Path,
    id: SnapshotId,
    header: &SnapshotHeader,
    metadata_version: i16,
    records: impl IntoIterator<Item = Record>,
) -> anyhow::Result<BlockChecksums> {
    let context = || format!("writing the snapshot {}", path.display());
    let file = File::create_new(path).with_context(context)?;
    let mut writer = SnapshotWriter {
        file,
        id,
        header,
        metadata_version,
        next_offset: 0,
        unsynced_bytes: 0,
        checksums: BlockChecksums::EMPTY,
    };
    writer.write_records(records).with_context(context)?;
    writer.file.sync_all().with_context(context)?;
    Ok(writer.checksums)
}

/// Opens a snapshot file and reads its header. The data batches follow one by one, verified. Errors name the
/// file and the position of the unreadable batch.
pub(crate) fn read(path: &Path) -> anyhow::Result<SnapshotReader> {
    let context = || read_error_context(path, 0);
    let file = File::open(path).with_context(context)?;
    let mut input = BufReader::with_capacity(SYNC_INTERVAL_BYTES, file);
    let (header, position) = read_header(&mut input).with_context(context)?;
    Ok(SnapshotReader { head: header, path: path.to_owned(), input, position, is_done: false })
}

/// Loads the image from a snapshot file, with the extra state if its bytes are given. Errors are as with
/// [`read()`].
pub fn load(path: &Path, id: SnapshotId, extra_state: Option<Bytes>) -> anyhow::Result<Image> {
    let contents = read(path)?;
    let mut loader =
        SnapshotLoader::new(id.end_offset, id.epoch, extra_state).context("the extra state")?;
    for record in contents.head.records() {
        loader.control(&record);
    }
    for batch in contents {
        loader.batch(&batch?)?;
    }
    let image = loader.finish()?;
    let actual = (image.end_offset(), image.last_epoch());
    ensure!(actual == (id.end_offset, id.epoch), "it holds the image at {actual:?}");
    Ok(image)
}

/// Whether a snapshot file can be read to its end; errors as with [`read()`].
pub(crate) fn check(path: &Path) -> anyhow::Result<()> {
    read(path)?.try_for_each(|batch| batch.map(drop))
}

fn read_error_context(path: &Path, position: u64) -> String {
    format!("reading the snapshot {} at byte {position}", path.display())
}

/// The ids of all finished snapshot files in a directory, oldest first.
pub fn list(dir: &Path) -> io::Result<Vec<SnapshotId>> {
    let mut ids = Vec::new();
    for entry in fs::read_dir(dir)? {
        ids.extend(entry?.file_name().to_str().and_then(SnapshotId::parse));
    }
    ids.sort_unstable();
    Ok(ids)
}

/// A finished snapshot file, open for reads by position. In an `Arc`, so that downloads can finish after the
/// file was deleted.
///
/// Every read is verified. After the first failure the snapshot is damaged, and no read succeeds any more.
#[derive(Debug)]
pub struct Snapshot {
    id: SnapshotId,
    path: PathBuf,
    file: DeletableFile,
    size_bytes: u64,
    last_read_time: AtomicI64,
    file_number: u64,
    /// The checksum with which the file was written, if it is known.
    written_checksum: Option<FileChecksum>,
    /// From the writer of the file, or else computed before the first read.
    block_checksums: OnceLock<anyhow::Result<BlockChecksums>>,
    damage: OnceLock<String>,
}

impl Snapshot {
    /// Opens the file of this id in a directory.
    pub fn open(dir: &Path, id: SnapshotId) -> anyhow::Result<Self> {
        static OPENED_FILES: AtomicU64 = AtomicU64::new(0);
        let path = dir.join(id.file_name());
        let file = File::open(&path).with_context(|| format!("opening {}", path.display()))?;
        let size_bytes = file.metadata()?.len();
        Ok(Self {
            id,
            path,
            file: file.into(),
            size_bytes,
            last_read_time: AtomicI64::new(i64::MIN),
            file_number: OPENED_FILES.fetch_add(1, Ordering::Relaxed),
            written_checksum: None,
            block_checksums: OnceLock::new(),
            damage: OnceLock::new(),
        })
    }

    /// Sets the checksum with which the file was written. The first read compares the whole file with it.
    pub(crate) fn with_written_checksum(self, checksum: FileChecksum) -> Self {
        Self { size_bytes: checksum.bytes, written_checksum: Some(checksum), ..self }
    }

    /// Spares the first download a pass over the whole file. Each read is still verified.
    pub(crate) fn set_block_checksums(&self, checksums: BlockChecksums) {
        self.block_checksums.get_or_init(|| Ok(checksums));
    }

    /// Tells this file from all others, also from its replacement with the same id.
    pub(super) fn file_number(&self) -> u64 {
        self.file_number
    }

    /// The id.
    pub fn id(&self) -> SnapshotId {
        self.id
    }
    /// The file's length.
    pub fn bytes(&self) -> u64 {
        self.size_bytes
    }
    /// The path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// At most `bytes_max` bytes from `position` on, up to the end of the file. Blocks.
    pub fn read_at(&self, position: u64, bytes_max: usize) -> io::Result<Bytes> {
        self.read_range(position, bytes_max.min(CHUNK_BYTES_MAX), BytesMut::new())
    }

    /// Works like `read_at`, but in this buffer, and without the limit of a chunk.
    pub(super) fn read_range(
        &self,
        position: u64,
        bytes_max: usize,
        buffer: BytesMut,
    ) -> io::Result<Bytes> {
        let start = position.min(self.size_bytes);
        let end = self.size_bytes.min(start + bytes_max as u64);
        let chunk = self.verify().and_then(|checksums| {
            checksums
                .read_verified(&self.file, start..end, buffer)
                .map_err(|error| self.withdraw(&error))
        });
        chunk.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Reads the whole file at the first call. Fails if the snapshot is damaged. Blocks.
    fn verify(&self) -> anyhow::Result<&BlockChecksums> {
        if let Some(damage) = self.damage() {
            bail!("{damage}");
        }
        let checksums = self.block_checksums.get_or_init(|| {
            let checksums = BlockChecksums::of_file(&self.file, self.size_bytes)?;
            let is_intact = self.written_checksum.is_none_or(|sum| sum == checksums.whole_file);
            ensure!(is_intact, "it has a wrong checksum");
            Ok(checksums)
        });
        checksums.as_ref().map_err(|error| self.withdraw(error))
    }

    /// Marks the snapshot as damaged, and logs the first cause. Returns the error for the reader.
    pub(crate) fn withdraw(&self, cause: &anyhow::Error) -> anyhow::Error {
        let damage = format!("the snapshot {} is damaged: {cause:#}", self.path.display());
        if self.damage.set(damage.clone()).is_ok() {
            tracing::error!(
                "{damage}. It is withdrawn, and replaced by a new snapshot from memory. Check this disk"
            );
        }
        anyhow!(damage)
    }

    /// The file and what is wrong with it, if a read has found it damaged.
    pub(crate) fn damage(&self) -> Option<&str> {
        self.damage.get().map(String::as_str)
    }

    /// Reads the header. Blocks.
    pub fn head(&self) -> anyhow::Result<SnapshotHeader> {
        let context = || read_error_context(&self.path, 0);
        let start = self.read_at(0, CHUNK_BYTES_MAX).with_context(context)?;
        Ok(read_header(&mut &*start).with_context(context)?.0)
    }

    /// Notes that a download has requested a chunk.
    pub fn touch(&self, now: Ticks) {
        self.last_read_time.fetch_max(now.0, Ordering::Relaxed);
    }

    /// Whether a download is in progress. Between two chunks this is an estimate.
    pub(crate) fn is_being_downloaded(&self, now: Ticks) -> bool {
        let last_read_time = Ticks(self.last_read_time.load(Ordering::Relaxed));
        last_read_time.0 != i64::MIN && now.ms_since(last_read_time) < DOWNLOAD_IDLE_MS
    }

    /// Deletes the file. Blocks.
    pub(crate) fn retire(&self) {
        if let Err(error) = fs::remove_file(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "could not delete an old snapshot");
        }
    }
}

struct SnapshotWriter<'a> {
    file: File,
    id: SnapshotId,
    header: &'a SnapshotHeader,
    metadata_version: i16,
    next_offset: Offset,
    unsynced_bytes: usize,
    checksums: BlockChecksums,
}

impl SnapshotWriter<'_> {
    fn write_records(&mut self, records: impl IntoIterator<Item = Record>) -> anyhow::Result<()> {
        self.write_control_records(&self.header.records())?;
        let mut batch = self.new_batch();
        for record in records {
            // The batch can reach its limit of bytes before that of records. An empty batch always takes one
            // record.
            if let Err(error) = batch.push(&record, self.metadata_version) {
                ensure!(!batch.is_empty(), error);
                self.write_batch(batch.finish()?)?;
                batch = self.new_batch();
                batch.push(&record, self.metadata_version)?;
            }
            if batch.record_count() == RECORDS_PER_BATCH_MAX {
                self.write_batch(batch.finish()?)?;
                batch = self.new_batch();
            }
        }
        if !batch.is_empty() {
            self.write_batch(batch.finish()?)?;
        }
        self.write_control_records(&[ControlRecord::SnapshotFooter])
    }

    fn new_batch(&self) -> BatchBuilder {
        BatchBuilder::new(self.next_offset, self.id.epoch, self.header.last_contained_log_time)
    }

    fn write_control_records(&mut self, records: &[ControlRecord]) -> anyhow::Result<()> {
        let time = self.header.last_contained_log_time;
        self.write_batch(Batch::control(self.next_offset, self.id.epoch, time, records)?)
    }

    fn write_batch(&mut self, batch: Batch) -> anyhow::Result<()> {
        self.file.write_all(&batch.0)?;
        self.checksums.append(&batch.0);
        self.next_offset = batch.next_offset();
        self.unsynced_bytes += batch.len();
        if self.unsynced_bytes >= SYNC_INTERVAL_BYTES {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }
}

/// Reads the header, and returns the position after it.
fn read_header(input: &mut impl Read) -> anyhow::Result<(SnapshotHeader, u64)> {
    let first_batch = next_batch(input)?.context("an empty file")?;
    Ok((decode_header(&first_batch)?, first_batch.len() as u64))
}

fn decode_header(batch: &Batch) -> anyhow::Result<SnapshotHeader> {
    let records = batch.decode_control()?;
    let Some(ControlRecord::SnapshotHeader { last_contained_log_time }) = records.first() else {
        bail!("it does not begin with a snapshot header");
    };
    let mut header = SnapshotHeader {
        last_contained_log_time: *last_contained_log_time,
        ..SnapshotHeader::default()
    };
    for record in records {
        match record {
            ControlRecord::KRaftVersion(level) => header.kraft_version = level,
            ControlRecord::KRaftVoters(voters) => header.voters = voters,
            _ => {}
        }
    }
    Ok(header)
}

/// Reads a snapshot: its header, then its data batches. The file must end with a footer, because a truncated
/// one would look like a cluster whose topics were deleted.
#[derive(Debug)]
pub(crate) struct SnapshotReader {
    /// The header.
    pub head: SnapshotHeader,
    path: PathBuf,
    input: BufReader<File>,
    /// The position of the next batch.
    position: u64,
    is_done: bool,
}

impl Iterator for SnapshotReader {
    type Item = anyhow::Result<Batch>;

    /// Ends after an error.
    fn next(&mut self) -> Option<Self::Item> {
        if self.is_done {
            return None;
        }
        let batch = self.next_data_batch();
        self.is_done = !matches!(batch, Ok(Some(_)));
        batch.with_context(|| read_error_context(&self.path, self.position)).transpose()
    }
}

impl SnapshotReader {
    fn next_data_batch(&mut self) -> anyhow::Result<Option<Batch>> {
        loop {
            let batch = next_batch(&mut self.input)?.context("it ends without a footer")?;
            let is_footer = batch.is_control()
                && batch.decode_control()?.contains(&ControlRecord::SnapshotFooter);
            self.position += batch.len() as u64;
            if !batch.is_control() {
                return Ok(Some(batch));
            }
            if is_footer {
                ensure!(next_batch(&mut self.input)?.is_none(), "there is data after the footer");
                return Ok(None);
            }
        }
    }
}

/// The input ends in the middle of a batch.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("a batch is truncated")]
pub(crate) struct TruncatedBatch;

/// The next batch, verified. `None` at the end of the input; a [`TruncatedBatch`] error if the input ends
/// within a batch.
pub fn next_batch(input: &mut impl Read) -> anyhow::Result<Option<Batch>> {
    let mut bytes = Vec::new();
    if input.by_ref().take(HEADER_BYTES as u64).read_to_end(&mut bytes)? == 0 {
        return Ok(None);
    }
    let size = Batch::size_at_start(&bytes)?.ok_or(TruncatedBatch)?;
    input.by_ref().take((size - HEADER_BYTES) as u64).read_to_end(&mut bytes)?;
    ensure!(bytes.len() == size, TruncatedBatch);
    let batch = Batch(bytes.into());
    batch.verify()?;
    Ok(Some(batch))
}

#[cfg(test)]
mod tests;
