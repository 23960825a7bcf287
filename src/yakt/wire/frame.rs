//! Frames and their headers.
//!
//! A frame is a length of four bytes, a header and a body. No memory is reserved for bytes that have not
//! arrived, whatever length the frame claims.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use yakt_core::base::ids::header::PREFIX_BYTES;
pub use yakt_core::base::ids::header::RequestFrameHeader;
pub(crate) use yakt_core::base::ids::header::{PEER_KEY_MIN, ResponseFrameHeader};
use yakt_core::base::metrics::CloseReason;

use super::memory_budget::SMALL_BYTES_MAX;

/// Longest accepted frame. `socket.request.max.bytes` can only lower this limit.
pub const FRAME_BYTES_MAX: usize = 100 * 1024 * 1024;
/// Controllers send each other frames up to this size (2 MiB of log, or the largest batch), independent of
/// the configuration. If one were refused, the sender would repeat it forever.
pub(crate) const PEER_FRAME_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Received bytes that are not complete requests yet.
#[derive(Debug, Default)]
pub struct FrameBuffer {
    bytes: BytesMut,
}

impl FrameBuffer {
    /// Adds received bytes.
    pub fn extend(&mut self, received_bytes: &[u8]) {
        self.bytes.extend_from_slice(received_bytes);
    }

    /// The number of bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether the buffer is empty.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The API key of the next frame, as soon as it has arrived.
    pub fn key(&self) -> Option<i16> {
        let key = self.bytes.get(PREFIX_BYTES..)?.first_chunk()?;
        Some(i16::from_be_bytes(*key))
    }

    /// The version of the next frame's request, as soon as it has arrived.
    pub(super) fn version(&self) -> Option<i16> {
        let [_, _, version @ ..] = *self.bytes.get(PREFIX_BYTES..)?.first_chunk::<4>()?;
        Some(i16::from_be_bytes(version))
    }

    /// The client id of the next frame, as soon as it has arrived. It follows the key, the version and the correlation id.
    pub(super) fn client_id(&self) -> Option<&[u8]> {
        let (length, rest) = self.bytes.get(PREFIX_BYTES..)?.get(8..)?.split_first_chunk()?;
        rest.get(..usize::try_from(i16::from_be_bytes(*length)).ok()?)
    }

    /// Whether the next frame has arrived completely.
    pub(super) fn has_frame(&self) -> bool {
        self.complete_frame_len().is_some()
    }

    /// The length that the next frame announces.
    pub(super) fn announced_frame_len(&self) -> Option<usize> {
        usize::try_from(i32::from_be_bytes(*self.bytes.first_chunk()?)).ok()
    }

    /// The length of the next frame, if it has arrived completely.
    pub(super) fn complete_frame_len(&self) -> Option<usize> {
        self.announced_frame_len()
            .filter(|length| *length <= self.bytes.len().saturating_sub(PREFIX_BYTES))
    }

    /// Whether the received bytes begin a TLS connection: a handshake record, of any version.
    pub(super) fn is_tls(&self) -> bool {
        matches!(*self.bytes, [22, 3, 0..=4, ..])
    }

    /// The next complete frame without its length, of at most `size_limit` bytes; `None` until all of it has
    /// arrived.
    pub fn next_frame(&mut self, size_limit: usize) -> Result<Option<Bytes>, CloseReason> {
        let Some(prefix) = self.bytes.first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };
        let length =
            usize::try_from(i32::from_be_bytes(*prefix)).map_err(|_| CloseReason::FrameLength)?;
        if length > size_limit.min(FRAME_BYTES_MAX) {
            return Err(CloseReason::FrameLength);
        }
        if self.bytes.len().saturating_sub(PREFIX_BYTES) < length {
            return Ok(None);
        }
        self.bytes.advance(PREFIX_BYTES);
        let frame = self.bytes.split_to(length).freeze();
        if self.bytes.is_empty() || length > SMALL_BYTES_MAX {
            // The frame owns the old buffer now. Copying the rest keeps a few following bytes from holding
            // all of it.
            self.bytes = BytesMut::from(&*self.bytes);
        }
        Ok(Some(frame))
    }
}

/// Writes one frame with the output of `content`. If `content` fails, `out` is unchanged.
pub(crate) fn put_frame<E>(
    out: &mut BytesMut,
    content: impl FnOnce(&mut BytesMut) -> Result<(), E>,
) -> Result<(), E> {
    let start = out.len();
    out.put_i32(0);
    if let Err(error) = content(out) {
        out.truncate(start);
        return Err(error);
    }
    set_frame_length(out, start, 0);
    Ok(())
}

/// Writes the length of the frame that begins at `start`, and ends `following_bytes` after the end of `out`.
pub(super) fn set_frame_length(out: &mut BytesMut, start: usize, following_bytes: usize) {
    let buffered_bytes = out.len().saturating_sub(start).saturating_sub(PREFIX_BYTES);
    let length = buffered_bytes.saturating_add(following_bytes) as i32;
    if let Some(prefix) = out.get_mut(start..).and_then(|frame| frame.first_chunk_mut()) {
        *prefix = length.to_be_bytes();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame_buffer(bytes: &[u8]) -> FrameBuffer {
        let mut inbox = FrameBuffer::default();
        inbox.extend(bytes);
        inbox
    }

    #[test]
    fn fragmented_frames_are_reassembled() {
        let sent_bytes = [&[0, 0, 0, 3][..], b"abc", &[0, 0, 0, 0], &[0, 0, 0, 1], b"d"].concat();
        for chunk_size in 1..sent_bytes.len() {
            let mut inbox = FrameBuffer::default();
            let mut frames = Vec::new();
            for chunk in sent_bytes.chunks(chunk_size) {
                inbox.extend(chunk);
                while let Some(frame) = inbox.next_frame(1000).unwrap() {
                    frames.push(frame);
                }
            }
            assert_eq!(frames, [&b"abc"[..], b"", b"d"]);
            assert!(inbox.is_empty());
        }
    }

    #[test]
    fn invalid_frame_length_is_rejected() {
        let length = |length: i32| frame_buffer(&length.to_be_bytes()).next_frame(usize::MAX);
        assert_eq!(length(-1), Err(CloseReason::FrameLength));
        assert_eq!(length(i32::MIN), Err(CloseReason::FrameLength));
        assert_eq!(length(FRAME_BYTES_MAX as i32 + 1), Err(CloseReason::FrameLength));
        assert_eq!(length(i32::MAX), Err(CloseReason::FrameLength));
        assert_eq!(length(FRAME_BYTES_MAX as i32), Ok(None));
        assert_eq!(frame_buffer(&[0, 0, 1, 1]).next_frame(256), Err(CloseReason::FrameLength));
    }

    #[test]
    fn buffer_shrinks_after_large_frame() {
        let length = 10 * SMALL_BYTES_MAX;
        let sent_bytes = [&(length as i32).to_be_bytes()[..], &vec![7; length], b"x"].concat();
        let mut inbox = frame_buffer(&sent_bytes);
        assert_eq!(inbox.next_frame(length).unwrap().unwrap().len(), length);
        assert_eq!(inbox.len(), 1);
        assert!(inbox.bytes.capacity() <= 64);
    }

    #[test]
    fn length_prefix_reserves_no_memory() {
        let buffer = frame_buffer(&(99_000_000_i32).to_be_bytes());
        assert!(buffer.bytes.capacity() <= 64);
    }

    #[test]
    fn response_frame_has_length_and_header() {
        let mut out = BytesMut::from(&b"before"[..]);
        let header = ResponseFrameHeader { correlation_id: 9, flexible: true };
        let write_result: Result<(), ()> = put_frame(&mut out, |out| {
            header.put(out);
            out.put_slice(b"xyz");
            Ok(())
        });
        assert_eq!(write_result, Ok(()));
        assert_eq!(&out[..], b"before\0\0\0\x08\0\0\0\x09\0xyz");
        let failed_result = put_frame(&mut out, |out| {
            out.put_slice(b"half an answer");
            Err("no")
        });
        assert_eq!(failed_result, Err("no"));
        assert_eq!(out.len(), 18);
    }
}
