//! Reads the records for Fetch and FetchSnapshot, within limits that hold for any number of brokers.
//!
//! * Requests for the same chunk of a snapshot, or for the same offset, share one buffer while any of them holds it.
//! * All buffers together take [`BUFFER_BYTES_MAX`]. If these are in use, a request gets [`SMALL_READ_BYTES`] instead
//!   of a wait, so slow readers cannot stop the others. Only a larger batch from the disk waits, since it cannot be split.
//! * [`DISK_READS_MAX`] blocking threads read the disk.
//! * Large responses begin a few at a time, so that Raft's tasks do not queue behind a thousand of them.
//!
//! These responses have at most 1 MiB, and none is read before it is requested. With a thousand downloads most such reads are
//! wasted. `large_responses.rs` has two further buffers for brokers that ask for more.
//!
//! Controllers get their snapshots and entries another way, and need nothing of these limits.

pub(super) mod large_responses;
mod repeated_downloads;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use anyhow::{Context, Result};
use bytes::{Bytes, BytesMut};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use self::large_responses::{DownloadSource, LARGE_RESPONSE_BYTES_MAX, LargeResponses};
use self::repeated_downloads::RepeatedDownloads;
use super::fetch::FETCH_BYTES_MAX;
use super::metadata_log::{self, MetadataLog};
use super::snapshot_file::{BLOCK_BYTES, CHUNK_BYTES_MAX, Snapshot};
use crate::system::environment::allocator::reclaim_freed_memory;
use crate::system::environment::spawn_blocking;
use yakt_core::base::ids::{BrokerId, Offset};
use yakt_core::base::locks::lock;
use yakt_core::records::batch::{BATCH_BYTES_MAX, Batch};

/// Most bytes in buffers for responses that are not sent yet.
const BUFFER_BYTES_MAX: usize = 2 * BATCH_BYTES_MAX;
/// A read of at most this size is not counted. A connection holds about one.
pub(crate) const SMALL_READ_BYTES: usize = BLOCK_BYTES;
/// Most reads of the disk at a time.
const DISK_READS_MAX: usize = 4;
/// Most large responses that begin before the other tasks of the thread have run.
const SEND_TURNS_MAX: usize = 8;

/// The reader of one node. Clones share its limits.
#[derive(Clone)]
pub(super) struct FetchReader {
    /// One permit for each byte.
    buffer_bytes: Arc<Semaphore>,
    disk_reads: Arc<Semaphore>,
    send_turns: Arc<Semaphore>,
    buffers: Arc<Mutex<BTreeMap<BufferKey, Weak<CountedBuffer>>>>,
    new_buffer: Arc<Notify>,
    large_responses: Arc<LargeResponses>,
    repeated_downloads: Arc<RepeatedDownloads>,
}

/// Consecutive whole batches.
pub(super) struct JoinedBatches {
    pub(super) bytes: Bytes,
    /// The offset after them; `None` if there are none.
    pub(super) next_offset: Option<Offset>,
}

/// What a buffer holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum BufferKey {
    /// The chunk at this position of the open file with this number, up to this size.
    Chunk { file_number: u64, position: u64, bytes_max: usize },
    /// The batches for a request with this offset and limit.
    Batches { offset: Offset, bytes_max: usize },
}

/// A buffer that counts against [`BUFFER_BYTES_MAX`] until its last reference is dropped.
struct CountedBuffer {
    bytes: Bytes,
    next_offset: Option<Offset>,
    _permit: OwnedSemaphorePermit,
}

/// A reference that [`Bytes`] can own.
struct SharedBuffer(Arc<CountedBuffer>);

impl AsRef<[u8]> for SharedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.0.bytes
    }
}

impl From<SharedBuffer> for JoinedBatches {
    fn from(buffer: SharedBuffer) -> Self {
        Self { next_offset: buffer.0.next_offset, bytes: Bytes::from_owner(buffer) }
    }
}

impl JoinedBatches {
    fn of(batches: &[Batch]) -> Self {
        Self {
            bytes: metadata_log::join(batches),
            next_offset: batches.last().map(Batch::next_offset),
        }
    }
}

impl Default for FetchReader {
    fn default() -> Self {
        Self {
            buffer_bytes: Arc::new(Semaphore::new(BUFFER_BYTES_MAX)),
            disk_reads: Arc::new(Semaphore::new(DISK_READS_MAX)),
            send_turns: Arc::new(Semaphore::new(SEND_TURNS_MAX)),
            buffers: Arc::default(),
            new_buffer: Arc::default(),
            large_responses: Arc::default(),
            repeated_downloads: Arc::default(),
        }
    }
}

impl FetchReader {
    /// Verified bytes of a snapshot from `position` on, which is within the file: at most `bytes_max`.
    pub(super) async fn read_chunk(
        &self,
        broker: BrokerId,
        snapshot: Arc<Snapshot>,
        position: u64,
        bytes_max: usize,
    ) -> Result<Bytes> {
        if snapshot.bytes().saturating_sub(position).min(bytes_max as u64) > CHUNK_BYTES_MAX as u64
        {
            let source = SnapshotSource {
                snapshot: Arc::clone(&snapshot),
                bytes_max: bytes_max.min(LARGE_RESPONSE_BYTES_MAX),
            };
            if let Some((chunk, _)) =
                self.read_large(broker, Arc::new(source), position as i64).await
            {
                return Ok(chunk);
            }
        }
        let skipped_bytes = (position % CHUNK_BYTES_MAX as u64) as usize;
        let start = position - skipped_bytes as u64;
        let key = BufferKey::Chunk {
            file_number: snapshot.file_number(),
            position: start,
            bytes_max: CHUNK_BYTES_MAX,
        };
        let requested_part = move |buffer: SharedBuffer| {
            let mut part = Bytes::from_owner(buffer).slice(skipped_bytes..);
            part.truncate(bytes_max);
            part
        };
        let read = move |reader: &Self| -> Result<Bytes> {
            if let Some(buffer) = reader.find_buffer(key) {
                return Ok(requested_part(buffer));
            }
            let chunk_bytes = (snapshot.bytes() - start).min(CHUNK_BYTES_MAX as u64) as usize;
            let is_large = bytes_max.min(chunk_bytes) > SMALL_READ_BYTES;
            let Some(permit) = is_large.then(|| reader.try_reserve(chunk_bytes)).flatten() else {
                let rest_of_block = SMALL_READ_BYTES - skipped_bytes % SMALL_READ_BYTES;
                return Ok(snapshot.read_at(position, bytes_max.min(rest_of_block))?);
            };
            let chunk = snapshot.read_at(start, chunk_bytes)?;
            Ok(requested_part(reader.share_buffer(key, chunk, None, permit)))
        };
        let chunk = match self.find_buffer(key) {
            Some(buffer) => requested_part(buffer),
            None => self.read_disk(read).await?,
        };
        self.wait_for_send_turn(&chunk).await;
        Ok(chunk)
    }

    /// Whole batches from the one that contains `offset` on: at least one, and otherwise up to `bytes_max`.
    pub(super) async fn read_batches(
        &self,
        broker: BrokerId,
        log: &MetadataLog,
        offset: Offset,
        bytes_max: usize,
    ) -> Result<JoinedBatches> {
        if bytes_max > FETCH_BYTES_MAX && is_far_behind(log, offset) {
            let source = LogSource { log: log.clone(), bytes_max };
            if let Some((bytes, end)) = self.read_large(broker, Arc::new(source), offset).await {
                return Ok(JoinedBatches { bytes, next_offset: Some(end) });
            }
        }
        let bytes_max = bytes_max.min(FETCH_BYTES_MAX);
        let batches = if log.is_in_memory(offset) {
            self.join_from_memory(log, offset, bytes_max)
        } else {
            self.read_stored_batches(log, offset, bytes_max).await
        };
        let batches = batches.with_context(|| format!("reading the log at offset {offset}"))?;
        self.wait_for_send_turn(&batches.bytes).await;
        Ok(batches)
    }

    fn join_from_memory(
        &self,
        log: &MetadataLog,
        offset: Offset,
        bytes_max: usize,
    ) -> Result<JoinedBatches> {
        let batches = log.slice(offset, bytes_max)?;
        // A single batch is not copied.
        if batches.len() == 1 || total_bytes(&batches) <= SMALL_READ_BYTES {
            return Ok(JoinedBatches::of(&batches));
        }
        let key = BufferKey::Batches { offset, bytes_max };
        if let Some(shared_batches) = self.find_batches(key, log) {
            return Ok(shared_batches);
        }
        Ok(match self.try_reserve(total_bytes(&batches)) {
            Some(permit) => {
                // The last connection that sends a shared buffer frees it, on any worker thread.
                reclaim_freed_memory();
                self.share_batches(key, &batches, permit)
            }
            None => JoinedBatches::of(&log.slice(offset, SMALL_READ_BYTES)?),
        })
    }

    async fn read_stored_batches(
        &self,
        log: &MetadataLog,
        mut offset: Offset,
        bytes_max: usize,
    ) -> Result<JoinedBatches> {
        let mut key = BufferKey::Batches { offset, bytes_max };
        let mut permit = None;
        // The second round has a permit for the first batch, and is the last one.
        loop {
            if let Some(shared_batches) = self.find_batches(key, log) {
                return Ok(shared_batches);
            }
            let own_log = log.clone();
            let read = move |reader: &Self| reader.read_within(&own_log, offset, bytes_max, permit);
            match self.read_disk(read).await? {
                Ok(batches) => return Ok(batches),
                Err((base_offset, needed_bytes)) => {
                    // Requests for all offsets within that batch wait for one buffer.
                    offset = base_offset;
                    key = BufferKey::Batches { offset, bytes_max };
                    permit = Some(tokio::select! {
                        permit = self.reserve(needed_bytes) => permit?,
                        shared_batches = self.wait_for_batches(key, log) => return Ok(shared_batches),
                    });
                }
            }
        }
    }

    /// Waits until another request has read these batches. Then all that wait for them need no memory of their own.
    async fn wait_for_batches(&self, key: BufferKey, log: &MetadataLog) -> JoinedBatches {
        loop {
            let new_buffer = self.new_buffer.notified();
            if let Some(shared_batches) = self.find_batches(key, log) {
                return shared_batches;
            }
            new_buffer.await;
        }
    }

    /// Reads as many stored batches as there is memory for. The inner error is the base offset and the size of the
    /// first batch, if there is no memory for it and no `awaited_permit`. Blocks.
    fn read_within(
        &self,
        log: &MetadataLog,
        offset: Offset,
        bytes_max: usize,
        awaited_permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Result<JoinedBatches, (Offset, usize)>> {
        let key = BufferKey::Batches { offset, bytes_max };
        if let Some(shared_batches) = self.find_batches(key, log) {
            return Ok(Ok(shared_batches));
        }
        if let Some(permit) = awaited_permit {
            return Ok(Ok(self.share_batches(key, &log.slice(offset, 0)?, permit)));
        }
        let available_bytes = self.buffer_bytes.available_permits().max(SMALL_READ_BYTES);
        let batches = log.slice(offset, bytes_max.min(available_bytes))?;
        if total_bytes(&batches) <= SMALL_READ_BYTES {
            return Ok(Ok(JoinedBatches::of(&batches)));
        }
        let base_offset = batches.first().map_or(offset, Batch::base_offset);
        let key = BufferKey::Batches { offset: base_offset, bytes_max };
        if let Some(permit) = self.try_reserve(total_bytes(&batches)) {
            return Ok(Ok(self.share_batches(key, &batches, permit)));
        }
        let first_batch = batches.get(..1).unwrap_or_default();
        Ok(match total_bytes(first_batch) {
            ..=SMALL_READ_BYTES => Ok(JoinedBatches::of(first_batch)),
            needed_bytes => Err((base_offset, needed_bytes)),
        })
    }

    /// Runs `read` on a blocking thread when one is free. A read that has begun counts until it ends, even if its
    /// connection closes.
    async fn read_disk<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let permit = Arc::clone(&self.disk_reads).acquire_owned().await?;
        let reader = self.clone();
        let read_task = spawn_blocking(move || {
            let _permit = permit;
            read(&reader)
        });
        read_task.await?
    }

    async fn wait_for_send_turn(&self, records: &Bytes) {
        if records.len() > SMALL_READ_BYTES {
            let _turn = self.send_turns.acquire().await;
            tokio::task::yield_now().await;
        }
    }

    async fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit> {
        let permits = bytes.min(BUFFER_BYTES_MAX) as u32;
        Ok(Arc::clone(&self.buffer_bytes).acquire_many_owned(permits).await?)
    }

    fn try_reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.buffer_bytes).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()
    }

    fn find_buffer(&self, key: BufferKey) -> Option<SharedBuffer> {
        lock(&self.buffers).get(&key)?.upgrade().map(SharedBuffer)
    }

    /// The shared batches, unless they end after the high watermark of this log.
    fn find_batches(&self, key: BufferKey, log: &MetadataLog) -> Option<JoinedBatches> {
        let is_visible = |buffer: &SharedBuffer| buffer.0.next_offset <= Some(log.end());
        self.find_buffer(key).filter(is_visible).map(JoinedBatches::from)
    }

    fn share_batches(
        &self,
        key: BufferKey,
        batches: &[Batch],
        permit: OwnedSemaphorePermit,
    ) -> JoinedBatches {
        let JoinedBatches { bytes, next_offset } = JoinedBatches::of(batches);
        self.share_buffer(key, bytes, next_offset, permit).into()
    }

    fn share_buffer(
        &self,
        key: BufferKey,
        bytes: Bytes,
        next_offset: Option<Offset>,
        permit: OwnedSemaphorePermit,
    ) -> SharedBuffer {
        let mut buffers = lock(&self.buffers);
        // Another thread may have read the same meanwhile.
        let earlier_buffer = buffers.get(&key).and_then(Weak::upgrade);
        if let Some(buffer) = earlier_buffer.filter(|buffer| buffer.next_offset <= next_offset) {
            return SharedBuffer(buffer);
        }
        let buffer = Arc::new(CountedBuffer { bytes, next_offset, _permit: permit });
        buffers.retain(|_, other_buffer| other_buffer.strong_count() > 0);
        buffers.insert(key, Arc::downgrade(&buffer));
        self.new_buffer.notify_waiters();
        SharedBuffer(buffer)
    }
}

struct SnapshotSource {
    snapshot: Arc<Snapshot>,
    bytes_max: usize,
}

impl DownloadSource for SnapshotSource {
    fn key(&self, position: i64) -> BufferKey {
        BufferKey::Chunk {
            file_number: self.snapshot.file_number(),
            position: position as u64,
            bytes_max: self.bytes_max,
        }
    }

    fn read(&self, position: i64, buffer: BytesMut) -> Result<(Bytes, i64)> {
        let chunk = self.snapshot.read_range(position as u64, self.bytes_max, buffer)?;
        let end = position + chunk.len() as i64;
        Ok((chunk, end))
    }

    fn end(&self) -> i64 {
        self.snapshot.bytes() as i64
    }
}

struct LogSource {
    log: MetadataLog,
    bytes_max: usize,
}

impl DownloadSource for LogSource {
    fn key(&self, offset: Offset) -> BufferKey {
        BufferKey::Batches { offset, bytes_max: self.bytes_max }
    }

    fn read(&self, offset: Offset, mut buffer: BytesMut) -> Result<(Bytes, Offset)> {
        let batches = self.log.slice(offset, self.bytes_max)?;
        buffer.clear();
        batches.iter().for_each(|batch| buffer.extend_from_slice(&batch.0));
        Ok((buffer.freeze(), batches.last().context("there are no batches")?.next_offset()))
    }

    fn end(&self) -> Offset {
        self.log.end()
    }
}

/// Whether an ordinary response may not reach the end of the log. Reads no disk.
fn is_far_behind(log: &MetadataLog, offset: Offset) -> bool {
    let ends_early =
        |batches: Vec<Batch>| batches.last().is_some_and(|it| it.next_offset() < log.end());
    !log.is_in_memory(offset) || log.slice(offset, FETCH_BYTES_MAX).is_ok_and(ends_early)
}

fn total_bytes(batches: &[Batch]) -> usize {
    batches.iter().map(Batch::len).sum()
}

#[cfg(test)]
mod tests;
