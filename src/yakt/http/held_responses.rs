//! Limits the memory of responses that clients have not read yet.
//!
//! Most responses are created in one piece, which stays in memory until the socket has taken its last byte. If these pieces
//! together exceed the limit, the connections with the oldest ones are closed. Refusing new responses instead would let clients
//! that never read lock out those that do.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::Notify;

use super::response::CHUNK_BYTES;
use yakt_core::base::locks::lock;

/// The limit for all listeners together. A single larger response is still sent.
const HELD_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Pieces up to this size are not counted. Most responses that are written as the client reads have no larger ones.
const UNCOUNTED_BYTES_MAX: usize = CHUNK_BYTES;

pub(super) static HELD_RESPONSES: HeldResponses = HeldResponses::new(HELD_BYTES_MAX);

/// The large pieces of responses that are in memory.
pub(super) struct HeldResponses {
    bytes_max: usize,
    pieces: Mutex<HeldPieces>,
}

struct HeldPieces {
    total_bytes: usize,
    next_number: u64,
    /// The size of each piece and the signal that closes its connection, oldest first. A connection has about one.
    by_number: BTreeMap<u64, (usize, Arc<Notify>)>,
}

impl HeldResponses {
    const fn new(bytes_max: usize) -> Self {
        let pieces = HeldPieces { total_bytes: 0, next_number: 0, by_number: BTreeMap::new() };
        Self { bytes_max, pieces: Mutex::new(pieces) }
    }

    /// Returns the same bytes, which count until they are dropped. `close` is notified if they must make room for newer ones.
    pub(super) fn hold(&'static self, bytes: Bytes, close: &Arc<Notify>) -> Bytes {
        if bytes.len() <= UNCOUNTED_BYTES_MAX {
            return bytes;
        }
        let pieces = &mut *lock(&self.pieces);
        pieces.total_bytes += bytes.len();
        while pieces.total_bytes > self.bytes_max
            && let Some((_, (oldest_bytes, close_oldest))) = pieces.by_number.pop_first()
        {
            pieces.total_bytes -= oldest_bytes;
            close_oldest.notify_one();
        }
        let number = pieces.next_number;
        pieces.next_number += 1;
        pieces.by_number.insert(number, (bytes.len(), Arc::clone(close)));
        Bytes::from_owner(HeldPiece { bytes, number, responses: self })
    }
}

struct HeldPiece {
    bytes: Bytes,
    number: u64,
    responses: &'static HeldResponses,
}

impl AsRef<[u8]> for HeldPiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for HeldPiece {
    fn drop(&mut self) {
        let mut pieces = lock(&self.responses.pieces);
        if let Some((bytes, _)) = pieces.by_number.remove(&self.number) {
            pieces.total_bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn oldest_unread_responses_make_room() {
        const PIECE: usize = UNCOUNTED_BYTES_MAX + 1;
        static RESPONSES: HeldResponses = HeldResponses::new(2 * PIECE);
        let connections: [Arc<Notify>; 6] = Default::default();
        let hold = |index: usize, size| RESPONSES.hold(vec![0; size].into(), &connections[index]);
        let newly_closed = || -> Vec<usize> {
            (0..6).filter(|index| connections[*index].notified().now_or_never().is_some()).collect()
        };
        let _small = hold(0, UNCOUNTED_BYTES_MAX);
        let oldest = hold(1, PIECE);
        drop(hold(2, PIECE));
        let _second = hold(3, PIECE);
        assert_eq!(newly_closed(), [0; 0]);
        let _third = hold(4, PIECE);
        assert_eq!(newly_closed(), [1]);
        drop(oldest);
        let _beyond_the_limit = hold(5, 3 * PIECE);
        assert_eq!(newly_closed(), [3, 4]);
        assert_eq!(lock(&RESPONSES.pieces).total_bytes, 3 * PIECE);
    }
}
