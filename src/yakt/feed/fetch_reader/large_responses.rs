//! Responses of up to 8 MiB, which save a distant broker most of its round trips.
//!
//! The next one is read while this one is sent. They are not shared, so that many brokers cannot fill the network with them.
//! A broker gives up on a response after two seconds, so a slow transfer ends all large ones until the downloads are over.
//! `repeated_downloads.rs` ends them for one broker whose slow transfer the controller cannot see.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use anyhow::Result;
use bytes::{Bytes, BytesMut};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::{BufferKey, FetchReader, SMALL_READ_BYTES};
use crate::system::environment::spawn;
use yakt_core::base::ids::BrokerId;
use yakt_core::base::locks::lock;

/// Brokers before Kafka 4.3 ask for this much.
pub(in crate::feed) const LARGE_RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Most buffers of that size, also those that are read ahead.
pub(super) const LARGE_BUFFERS_MAX: usize = 2;
/// A transfer that takes longer is slow. A buffer that was read ahead is dropped after the same time.
pub(super) const TRANSFER_TIME_MAX: Duration = Duration::from_secs(1);
/// The downloads are over when no large response was requested for this long.
pub(super) const PAUSE: Duration = Duration::from_secs(60);
/// The memory of a buffer is used again for at most this time. New memory takes longer than the read itself.
pub(super) const REUSE_TIME_MAX: Duration = Duration::from_secs(10);
/// A read of a snapshot includes the whole blocks at both ends.
const BUFFER_CAPACITY: usize = LARGE_RESPONSE_BYTES_MAX + 2 * SMALL_READ_BYTES;

/// A snapshot or the log, with the size limit of a request.
pub(super) trait DownloadSource: Send + Sync {
    fn key(&self, position: i64) -> BufferKey;
    /// The bytes from this position on, which replace those in this buffer, and the position after them. Blocks.
    fn read(&self, position: i64, buffer: BytesMut) -> Result<(Bytes, i64)>;
    fn end(&self) -> i64;
}

type LargeBuffer = (Bytes, i64, OwnedSemaphorePermit);
/// Asks a task that reads ahead for its buffer.
type BufferClaim = oneshot::Sender<oneshot::Sender<LargeBuffer>>;

pub(super) struct LargeResponses {
    pub(super) permits: Arc<Semaphore>,
    reads_ahead: Mutex<BTreeMap<BufferKey, BufferClaim>>,
    paused_until: Mutex<Option<Instant>>,
    /// The buffers that were sent. A task owns them for [`REUSE_TIME_MAX`].
    spare_buffers: Mutex<Weak<Mutex<Vec<BytesMut>>>>,
}

impl Default for LargeResponses {
    fn default() -> Self {
        Self {
            permits: Semaphore::new(LARGE_BUFFERS_MAX).into(),
            reads_ahead: Mutex::default(),
            paused_until: Mutex::default(),
            spare_buffers: Mutex::default(),
        }
    }
}

impl LargeResponses {
    /// A buffer for the holder of a permit. It is new only if none is spare, so there are no more buffers than permits. A spare
    /// one keeps its old bytes, because a read from a file would otherwise have to fill it with zeros first.
    fn take_buffer(&self) -> BytesMut {
        let mut spare_buffers = lock(&self.spare_buffers);
        let buffers = spare_buffers.upgrade().unwrap_or_else(|| {
            let buffers = Arc::default();
            *spare_buffers = Arc::downgrade(&buffers);
            let kept_buffers = Arc::clone(&buffers);
            spawn(async move {
                sleep(REUSE_TIME_MAX).await;
                drop(kept_buffers);
            });
            buffers
        });
        let mut buffer = lock(&buffers).pop().unwrap_or_default();
        if buffer.capacity() < BUFFER_CAPACITY {
            // A buffer that was sent from its middle gets its start back without a copy only if it is empty.
            buffer.clear();
            buffer.reserve(BUFFER_CAPACITY);
        }
        buffer
    }

    pub(super) fn spare_buffers(&self) -> Option<Arc<Mutex<Vec<BytesMut>>>> {
        lock(&self.spare_buffers).upgrade()
    }

    fn pause_if_slow(&self, started_at: Instant) {
        if started_at.elapsed() > TRANSFER_TIME_MAX {
            *lock(&self.paused_until) = Some(Instant::now() + PAUSE);
        }
    }
}

/// A buffer until it is sent, or its connection is closed.
struct Transfer {
    bytes: Bytes,
    started_at: Instant,
    responses: Arc<LargeResponses>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Transfer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.responses.pause_if_slow(self.started_at);
        if let Some(buffers) = self.responses.spare_buffers() {
            lock(&buffers).extend(std::mem::take(&mut self.bytes).try_into_mut());
        }
    }
}

impl FetchReader {
    /// The bytes and the position after them. With `None` the request gets an ordinary read, which also reports any error.
    pub(super) async fn read_large(
        &self,
        broker: BrokerId,
        source: Arc<dyn DownloadSource>,
        position: i64,
    ) -> Option<(Bytes, i64)> {
        // A slow disk counts too, because the broker's time limit includes it.
        let (responses, started_at) = (Arc::clone(&self.large_responses), Instant::now());
        if let Some(end) = lock(&responses.paused_until).as_mut().filter(|end| started_at < **end) {
            *end = started_at + PAUSE;
            // A large response has lately been too slow, and each download meanwhile prolongs the pause.
            return None;
        }
        if !self.repeated_downloads.note_request(broker, source.key(position), started_at) {
            // This broker has asked for the same bytes before, so a large response may not have reached it.
            return None;
        }
        let claim = lock(&responses.reads_ahead).remove(&source.key(position));
        let (sender, receiver) = oneshot::channel();
        let claim = claim
            .filter(|it| !it.is_closed())
            .or_else(|| self.begin_read(Arc::clone(&source), position))?;
        claim.send(sender).ok()?;
        // The buffer can be of a later state of the log than this request has seen.
        let (bytes, end, permit) = receiver.await.ok().filter(|it| it.1 <= source.end())?;
        if end < source.end() {
            let mut reads_ahead = lock(&responses.reads_ahead);
            reads_ahead.retain(|_, claim| !claim.is_closed());
            reads_ahead.extend(Some(source.key(end)).zip(self.begin_read(source, end)));
        }
        Some((Bytes::from_owner(Transfer { bytes, started_at, responses, _permit: permit }), end))
    }

    /// `None` if all buffers are in use.
    fn begin_read(&self, source: Arc<dyn DownloadSource>, position: i64) -> Option<BufferClaim> {
        let permit = Arc::clone(&self.large_responses.permits).try_acquire_owned().ok()?;
        let (reader, started_at) = (self.clone(), Instant::now());
        let (claim, claim_receiver): (BufferClaim, _) = oneshot::channel();
        spawn(async move {
            let buffer = reader.large_responses.take_buffer();
            let read = reader.read_disk(move |_| source.read(position, buffer));
            let (bytes, end) = read.await.ok()?;
            reader.large_responses.pause_if_slow(started_at);
            let request = timeout(TRANSFER_TIME_MAX, claim_receiver).await.ok()?.ok()?;
            request.send((bytes, end, permit)).ok()
        });
        Some(claim)
    }
}
