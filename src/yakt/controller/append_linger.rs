//! Collects a lasting stream of requests into fewer batches, because every broker builds a new metadata image for each response
//! to its Fetch.
//!
//! Requests wait before they are decided, as if their network were slower. So a broker still gets a change when the client gets
//! its response, and nothing that the controller does on its own waits.
//!
//! Kafka's linger delays every write, which limits a client that waits for each response to some 35 writes a second. Here the
//! rate of a stream is measured without a linger, and requests are collected only while the stream keeps that rate. The first
//! request of an API after a pause is not part of a stream, and ends the wait for all.
//!
//! The stream must keep its rate in requests and in records. Only the first shows a slowed client that writes nothing, and only
//! the second shows one that writes much in few requests. Requests without records begin no collection, because they cost brokers nothing.
//!
//! A client that waits for each response, and that starts during another stream, can be limited to one request in each
//! `controller.quorum.append.linger.ms` for 30 seconds. It stays limited while it loses less than a quarter of the requests and
//! records of all clients.

use std::collections::BTreeMap;

use super::ChangeSource;
use super::quorum_controller::QueuedRequest;
use yakt_core::base::ids::ApiKey;
use yakt_core::base::time_and_random::Ticks;

/// The rate of a stream is measured for this long. It is also the longest linger.
const WINDOW_MS: i64 = 250;
/// A shorter stream is not collected.
const STREAM_AGE_MS_MIN: i64 = 2_000;
/// The rate is measured again after this time, because a client that waits for each response may have joined.
const COLLECTION_MS_MAX: i64 = 30_000;
/// A collected stream must keep this share of its rate.
const RATE_PERCENT_MIN: i64 = 75;
/// The longest gap that a stream can make up for with earlier requests or records.
const CREDIT_MS_MAX: i64 = 300;
/// The longest pause after collections that have slowed their stream.
const BACKOFF_MS_MAX: i64 = 16_000;
/// So many requests fill a batch.
const WAITING_MAX: usize = 256;

/// The waiting requests, in the order of their arrival.
pub(super) struct AppendLinger {
    stream: WriteStream,
    waiting_requests: Vec<QueuedRequest>,
    /// By the key of the API.
    last_arrivals: BTreeMap<i16, Ticks>,
}

impl AppendLinger {
    pub(super) fn new(linger_ms: i64) -> Self {
        let stream = WriteStream {
            linger_ms: linger_ms.min(WINDOW_MS),
            // No stream is older than the process, whose start is not a pause between two batches.
            next_collection_at: Ticks(0).plus_ms(STREAM_AGE_MS_MIN),
            ..WriteStream::default()
        };
        Self { stream, waiting_requests: Vec::new(), last_arrivals: BTreeMap::new() }
    }

    /// Adds the requests that have arrived, and returns those to decide now.
    pub(super) fn admit(
        &mut self,
        mut requests: Vec<QueuedRequest>,
        now: Ticks,
    ) -> Vec<QueuedRequest> {
        let mut has_urgent_request = false;
        for queued in requests.iter().filter(|queued| is_write(queued)) {
            has_urgent_request |= !self.note_arrival(queued, now);
        }
        let is_batch_due = self.stream.next_batch_at().is_none_or(|time| time <= now);
        let is_batch_full = self.waiting_requests.len() + requests.len() >= WAITING_MAX;

        // An urgent request takes all waiting ones along, so that their order stays.
        let may_wait = !is_batch_due && !is_batch_full && !has_urgent_request;
        if may_wait {
            self.waiting_requests.extend(requests.extract_if(.., |it| is_write(it)));
        } else {
            requests.splice(..0, self.waiting_requests.drain(..));
            self.stream.new_request_count +=
                requests.iter().filter(|it| is_write(it)).count() as i64;
        }
        debug_assert!(self.waiting_requests.len() < WAITING_MAX);
        requests
    }

    /// When [`Self::admit`] returns the waiting requests; `None` without any.
    pub(super) fn deadline(&self) -> Option<Ticks> {
        let oldest_request = self.waiting_requests.first()?;
        Some(self.stream.next_batch_at().unwrap_or(oldest_request.arrived))
    }

    /// Notes what the admitted requests have written.
    pub(super) fn note_records(&mut self, record_count: i64, now: Ticks) {
        // Otherwise a heartbeat has passed the waiting requests, which must not postpone the deadline.
        if record_count > 0 && self.waiting_requests.is_empty() {
            self.stream.note_batch(record_count, now);
        }
    }

    /// Returns whether the request may wait.
    fn note_arrival(&mut self, queued: &QueuedRequest, now: Ticks) -> bool {
        // Only Kafka's clients and brokers send streams of writes.
        let ChangeSource::Kafka(api) = queued.source else { return false };
        let last_arrival = self.last_arrivals.insert(api as i16, now);
        let continues_stream = last_arrival.is_some_and(|time| now.ms_since(time) < WINDOW_MS);
        // Partitions without a leader may be waiting for these requests.
        let changes_leaders = matches!(
            api,
            ApiKey::ElectLeaders | ApiKey::BrokerRegistration | ApiKey::UnregisterBroker
        );
        let could_time_out =
            queued.request.timeout_ms().is_some_and(|ms| i64::from(ms) <= 2 * WINDOW_MS);
        continues_stream && !changes_leaders && !could_time_out
    }
}

/// Heartbeats and the confirmations of reads pass the waiting requests, or a cluster with many brokers or one mirror would never
/// collect any. A read need not see those requests, because none of them has a response yet.
fn is_write(queued: &QueuedRequest) -> bool {
    queued.request.heartbeat().is_none() && !queued.request.needs_confirmation()
}

/// Decides from the recent batches whether requests are collected.
#[derive(Default)]
struct WriteStream {
    linger_ms: i64,
    last_batch_at: Ticks,
    /// The begin of the measurement, or of the collection.
    started_at: Ticks,
    batch_count: i64,
    /// The requests that were decided since the last batch, without heartbeats.
    new_request_count: i64,
    requests: StreamRate,
    records: StreamRate,
    is_collecting: bool,
    next_collection_at: Ticks,
    backoff_ms: i64,
}

/// The rate of the requests of a stream, or of its records.
#[derive(Default)]
struct StreamRate {
    /// Since the begin of the measurement.
    count: i64,
    /// During a collection: the number in a second that the stream must keep.
    required_rate: i64,
    /// How far the stream is ahead of that rate.
    credit_ms: i64,
}

impl WriteStream {
    fn next_batch_at(&self) -> Option<Ticks> {
        self.is_collecting.then(|| self.last_batch_at.plus_ms(self.linger_ms))
    }

    fn note_batch(&mut self, record_count: i64, now: Ticks) {
        let gap_ms = now.ms_since(std::mem::replace(&mut self.last_batch_at, now));
        let age_ms = now.ms_since(self.started_at);
        let request_count = std::mem::take(&mut self.new_request_count);
        self.batch_count += 1;
        self.requests.count += request_count;
        self.records.count += record_count;

        let is_new_stream = gap_ms > STREAM_AGE_MS_MIN;
        if is_new_stream {
            (self.next_collection_at, self.backoff_ms) = (now.plus_ms(STREAM_AGE_MS_MIN), 0);
            self.restart(false);
        } else if self.is_collecting {
            self.requests.update_credit(request_count, gap_ms);
            self.records.update_credit(record_count, gap_ms);
            let is_slowed = self.requests.credit_ms < 0 || self.records.credit_ms < 0;
            if is_slowed || age_ms >= COLLECTION_MS_MAX {
                self.end_collection(age_ms, now);
            }
        } else if age_ms >= WINDOW_MS {
            self.end_measurement(age_ms, now);
        }
    }

    /// A stream that slows down at once has clients that wait for each response, so the next
    /// attempt comes ever later. After a longer collection, the stream itself has changed.
    fn end_collection(&mut self, age_ms: i64, now: Ticks) {
        let has_slowed_clients = age_ms < STREAM_AGE_MS_MIN;
        self.backoff_ms = if has_slowed_clients {
            (4 * self.backoff_ms).clamp(WINDOW_MS, BACKOFF_MS_MAX)
        } else {
            0
        };
        self.next_collection_at = now.plus_ms(self.backoff_ms);
        self.restart(false);
    }

    /// Begins a collection if batches have come more often than once in the time of the linger.
    fn end_measurement(&mut self, age_ms: i64, now: Ticks) {
        for rate in [&mut self.requests, &mut self.records] {
            rate.required_rate = (rate.count * 1_000 * RATE_PERCENT_MIN / 100 / age_ms).max(1);
            // The first collected batch of an irregular stream can be small by chance.
            rate.credit_ms = rate.credit_ms.max(self.linger_ms * 3 / 4);
        }
        let saves_batches = self.batch_count * self.linger_ms > age_ms;
        debug_assert!(self.linger_ms > 0 || !saves_batches, "a linger of 0 collects nothing");
        self.restart(saves_batches && now >= self.next_collection_at);
    }

    /// Begins a collection, or else a measurement.
    fn restart(&mut self, is_collecting: bool) {
        (self.started_at, self.is_collecting) = (self.last_batch_at, is_collecting);
        (self.batch_count, self.requests.count, self.records.count) = (0, 0, 0);
    }
}

impl StreamRate {
    /// Notes a batch of a collection, which has come `gap_ms` after the one before.
    fn update_credit(&mut self, count: i64, gap_ms: i64) {
        self.credit_ms =
            (self.credit_ms + count * 1_000 / self.required_rate - gap_ms).min(CREDIT_MS_MAX);
    }
}

#[cfg(test)]
mod tests;
