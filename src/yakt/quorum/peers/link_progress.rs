//! How quickly each other voter responds, and whether entries reach it.
//!
//! A follower responds to a heartbeat only when it has synced all entries that it received before. So if it responds to a heartbeat
//! that was sent after some entries, and not to those entries, they are still in the network, whatever its disk and the round trip.
//! That happens when large packets are dropped, or when a NAT has forgotten the connection. Large requests get time for their bytes,
//! unless the kernel reports that none of them are acknowledged.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use yakt_core::base::locks::lock;

/// Entries that are overdue for this long are sent again on a new connection. The time doubles with each new connection.
const RECONNECT_AFTER: Duration = Duration::from_secs(1);
/// The kernel ends a connection whose data is not acknowledged for this long. The time doubles with each new connection.
const UNACKNOWLEDGED_TIME_MAX: Duration = Duration::from_millis(750);
/// Both times double at most so many times.
const DOUBLINGS_MAX: u32 = 4;
/// After so many connections that the kernel has ended, the size of a request does not explain its delay.
const DEAD_CONNECTIONS_MAX: u32 = 2;
/// The slowest link on which entries are not overdue: 256 kbit/s.
const BYTES_PER_SECOND_MIN: usize = 32_000;
/// A follower that has not responded for longer than this was away, and its entries are not overdue for that time.
const HEARTBEAT_GAP_MAX: Duration = Duration::from_secs(1);

/// Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerLinks(Arc<Mutex<BTreeMap<u64, Link>>>);

/// The link to one voter.
#[derive(Debug, Default)]
pub(crate) struct Link {
    response_time: Duration,
    /// When the first and the last of the heartbeats were sent that it has answered without a gap.
    answered_heartbeats: Option<(Instant, Instant)>,
    awaited_entries: Option<AwaitedEntries>,
    /// The bytes of the current snapshot transfer that it has acknowledged; 0 if there is none.
    pub(crate) snapshot_bytes: u64,
    /// Whether its last request has failed.
    pub(super) is_unreachable: bool,
    /// Whether the log was purged beyond an unreadable entry since the current stream of appends began.
    pub(super) is_log_purged: bool,
}

/// The oldest request with entries that has no response. It outlives its connection.
#[derive(Debug)]
struct AwaitedEntries {
    first_index: u64,
    size_bytes: usize,
    sent_at: Instant,
    reconnect_count: u32,
    dead_connection_count: u32,
}

/// The entries of one request.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentEntries {
    pub(super) first_index: u64,
    pub(super) size_bytes: usize,
}

impl PeerLinks {
    /// Gives access to the link to this node.
    pub(crate) fn with_link<T>(&self, node: u64, access: impl FnOnce(&mut Link) -> T) -> T {
        access(lock(&self.0).entry(node).or_default())
    }

    /// Ends all streams of appends. openraft chooses between entries and a snapshot only when a stream begins, so one that has
    /// reached an unreadable entry would send empty requests for ever.
    pub(crate) fn note_purged_log(&self) {
        lock(&self.0).values_mut().for_each(|link| link.is_log_purged = true);
    }
}

impl Link {
    /// How long its recent responses to heartbeats and votes took, with the syncs that they waited for.
    pub(crate) fn response_time(&self) -> Duration {
        self.response_time
    }

    /// Notes the time of a response. A long time is forgotten gradually, since not every heartbeat waits for a sync.
    pub(super) fn note_response_time(&mut self, time: Duration) {
        self.response_time = time.max(self.response_time * 31 / 32);
    }

    /// Notes the response to a heartbeat that was sent at this time.
    pub(super) fn note_heartbeat_response(&mut self, sent_at: Instant) {
        let series =
            self.answered_heartbeats.filter(|(_, last)| sent_at - *last <= HEARTBEAT_GAP_MAX);
        self.answered_heartbeats = Some((series.map_or(sent_at, |(first, _)| first), sent_at));
    }

    /// Notes that these entries wait for a response, unless earlier ones do.
    pub(super) fn await_entries(&mut self, entries: SentEntries, now: Instant) {
        let awaited_entries = self.awaited_entries.get_or_insert(AwaitedEntries {
            first_index: entries.first_index,
            size_bytes: 0,
            sent_at: now,
            reconnect_count: 0,
            dead_connection_count: 0,
        });
        // A repeated request may have more entries.
        if entries.first_index <= awaited_entries.first_index {
            awaited_entries.size_bytes = entries.size_bytes;
        }
    }

    /// Notes the response to a request without entries, which follows the entry with this index.
    pub(super) fn note_empty_request_response(&mut self, previous_index: Option<u64>) {
        self.awaited_entries.take_if(|entries| previous_index >= Some(entries.first_index));
    }

    /// Notes that no entries wait: they have a response, or are no longer sent.
    pub(super) fn forget_entries(&mut self) {
        self.awaited_entries = None;
    }

    /// Notes that the kernel has ended the connection, because its data was not acknowledged.
    pub(super) fn note_dead_connection(&mut self) {
        if let Some(entries) = &mut self.awaited_entries {
            entries.dead_connection_count = entries.dead_connection_count.saturating_add(1);
            entries.reconnect_count = entries.reconnect_count.saturating_add(1);
        }
    }

    /// For how long the oldest entries have been in the network.
    pub(crate) fn entries_wait_time(&self) -> Duration {
        let times = self.awaited_entries.as_ref().zip(self.answered_heartbeats);
        times.map_or(Duration::ZERO, |(entries, (first, last))| last - entries.sent_at.max(first))
    }

    /// For how long the oldest entries have been in the network beyond the time for their bytes.
    pub(crate) fn overdue_time(&self) -> Duration {
        let entries = self.awaited_entries.as_ref();
        let moving_entries = entries.filter(|it| it.dead_connection_count < DEAD_CONNECTIONS_MAX);
        let excused_time = transfer_time(moving_entries.map_or(0, |entries| entries.size_bytes));
        self.entries_wait_time().saturating_sub(excused_time)
    }

    /// Whether the entries should be sent again on a new connection. It is counted as done.
    pub(super) fn take_reconnect(&mut self) -> bool {
        let wait_time = self.entries_wait_time();
        let Some(entries) = &mut self.awaited_entries else { return false };
        // Each connection gets the time for the bytes, or none would ever carry them on a thin link.
        let excused_time =
            transfer_time(entries.size_bytes) * entries.reconnect_count.saturating_add(1);
        let overdue_time = wait_time.saturating_sub(excused_time);
        let doublings = entries.reconnect_count.min(DOUBLINGS_MAX);
        let later_waits = (entries.reconnect_count - doublings).saturating_mul(1 << DOUBLINGS_MAX);
        let is_due =
            overdue_time > RECONNECT_AFTER * later_waits.saturating_add((2 << doublings) - 1);
        entries.reconnect_count += u32::from(is_due);
        is_due
    }

    /// How long the kernel waits for an acknowledgement on a new connection for entries.
    pub(super) fn unacknowledged_time_max(&self) -> Duration {
        let reconnects = self.awaited_entries.as_ref().map_or(0, |entries| entries.reconnect_count);
        let doublings = reconnects.saturating_sub(1).min(DOUBLINGS_MAX);
        UNACKNOWLEDGED_TIME_MAX * (1 << doublings) + self.response_time * 4
    }
}

/// The time for so many bytes on the slowest link.
pub(super) fn transfer_time(size_bytes: usize) -> Duration {
    Duration::from_millis((size_bytes * 1_000 / BYTES_PER_SECOND_MIN) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A link whose follower answers heartbeats, with entries of this size that are sent at the returned time.
    fn link_with_entries(size_bytes: usize) -> (Link, Instant) {
        let (mut link, start) = (Link::default(), Instant::now());
        link.note_heartbeat_response(start);
        link.await_entries(SentEntries { first_index: 7, size_bytes }, start);
        (link, start)
    }

    /// Answers a heartbeat every 100 ms of this range. Returns when the link asks for a new connection.
    fn answer_heartbeats(link: &mut Link, start: Instant, ms: std::ops::Range<u64>) -> Vec<u64> {
        let reconnects = ms.step_by(100).filter(|ms| {
            link.note_heartbeat_response(start + Duration::from_millis(*ms));
            link.take_reconnect()
        });
        reconnects.collect()
    }

    #[test]
    fn entries_are_sent_again_at_growing_intervals_while_heartbeats_pass_them() {
        let (mut link, start) = link_with_entries(0);
        let reconnects = answer_heartbeats(&mut link, start, 0..64_000);
        assert_eq!(reconnects, [1_100, 3_100, 7_100, 15_100, 31_100, 47_100, 63_100]);
        link.note_empty_request_response(Some(6));
        assert_eq!(link.overdue_time(), Duration::from_millis(63_900));
        link.note_empty_request_response(Some(7));
        assert_eq!(link.overdue_time(), Duration::ZERO);
    }

    #[test]
    fn entries_are_not_overdue_while_the_follower_is_away_or_syncs() {
        let (mut link, start) = link_with_entries(0);
        assert_eq!(answer_heartbeats(&mut link, start, 30_000..30_500), [0; 0]);
        assert_eq!(link.overdue_time(), Duration::from_millis(400));
    }

    #[test]
    fn large_request_gets_time_unless_its_connections_are_dead() {
        let (mut link, start) = link_with_entries(1_000_000);
        assert_eq!(answer_heartbeats(&mut link, start, 0..20_100), [0; 0]);
        link.note_dead_connection();
        assert_eq!(link.overdue_time(), Duration::ZERO);
        link.note_dead_connection();
        assert_eq!(link.overdue_time(), Duration::from_secs(20));
        assert!(!link.take_reconnect(), "the kernel ends the next connection if it is dead too");
    }
}
