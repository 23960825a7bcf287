//! Finds the brokers that ask for the same part of a download again, and so must get no large responses.
//!
//! A broker gives up on a response after two seconds. The controller cannot always see that a transfer is too slow, because
//! the buffers of a socket or of a proxy take the bytes at once. The broker then repeats its position, or begins its snapshot again.
//!
//! Only requests that could get a large response are noted, so an idle broker at the end of the log repeats nothing.

use std::collections::BTreeMap;
use std::sync::Mutex;

use tokio::time::Instant;

use super::BufferKey;
use super::large_responses::PAUSE;
use yakt_core::base::ids::BrokerId;
use yakt_core::base::locks::lock;

/// Most downloads that are remembered. Further brokers get no large responses.
const DOWNLOADS_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct RepeatedDownloads(Mutex<BTreeMap<BrokerId, Download>>);

/// The requests of one broker for a snapshot and for the log, until it sends none for [`PAUSE`].
struct Download {
    last_request: BufferKey,
    last_request_at: Instant,
    is_repeated: bool,
}

impl RepeatedDownloads {
    /// Notes a request for a large response, and returns whether this broker may get one.
    pub(super) fn note_request(&self, broker: BrokerId, request: BufferKey, now: Instant) -> bool {
        // Consumers share their ids, and do not have the time limit of brokers.
        if broker.0 < 0 {
            return true;
        }
        let is_current = |download: &Download| now < download.last_request_at + PAUSE;
        let mut downloads = lock(&self.0);
        let download = downloads.remove(&broker).filter(is_current);
        if download.is_none() {
            downloads.retain(|_, download| is_current(download));
        }
        if downloads.len() >= DOWNLOADS_MAX {
            // Without an entry a repetition would go unnoticed.
            return false;
        }
        let is_repeated =
            download.is_some_and(|it| it.is_repeated || is_repetition(it.last_request, request));
        downloads
            .insert(broker, Download { last_request: request, last_request_at: now, is_repeated });
        !is_repeated
    }
}

/// Whether the next request has not advanced in the same snapshot, or in the log.
fn is_repetition(last_request: BufferKey, next_request: BufferKey) -> bool {
    use BufferKey::{Batches, Chunk};
    match (last_request, next_request) {
        (
            Chunk { file_number: last_file_number, position: last_position, .. },
            Chunk { file_number, position, .. },
        ) => file_number == last_file_number && position <= last_position,
        (Batches { offset: last_offset, .. }, Batches { offset, .. }) => offset <= last_offset,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_beyond_the_limit_get_no_large_responses_until_downloads_end() {
        let (downloads, start) = (RepeatedDownloads::default(), Instant::now());
        let request = |offset| BufferKey::Batches { offset, bytes_max: 0 };
        let download = |id| {
            let (last_request, last_request_at) = (request(0), start);
            (BrokerId(id), Download { last_request, last_request_at, is_repeated: false })
        };
        lock(&downloads.0).extend((1..=DOWNLOADS_MAX as i32).map(download));
        assert!(!downloads.note_request(BrokerId(0), request(0), start));
        assert!(downloads.note_request(BrokerId(1), request(1), start));
        assert!(downloads.note_request(BrokerId(0), request(0), start + PAUSE));
        assert_eq!(lock(&downloads.0).len(), 1);
    }
}
