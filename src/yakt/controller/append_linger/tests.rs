//! Streams of requests on a clock of milliseconds.

use kafka_protocol::messages::{BrokerHeartbeatRequest, CreateAclsRequest, CreateTopicsRequest};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use yakt_core::api::erase;
use yakt_core::api::yakt_only::YaktRequest;
use yakt_core::rules::Caller;

const LINGER_MS: i64 = 35;
/// The version marks the requests of the client that waits for each response.
const OF_WAITING_CLIENT: i16 = 1;

struct Trial {
    linger: AppendLinger,
    now: Ticks,
    random: SmallRng,
    /// What a request of the independent clients writes, and one of the waiting client.
    record_counts: [i64; 2],
}

#[derive(Debug, Default)]
struct Counts {
    batches: i64,
    of_waiting_client: i64,
    longest_wait_ms: i64,
}

impl Trial {
    fn new(linger_ms: i64, seed: u64) -> Self {
        Self {
            linger: AppendLinger::new(linger_ms),
            now: Ticks(0).plus_ms(60_000),
            random: SmallRng::seed_from_u64(seed),
            record_counts: [1, 1],
        }
    }

    fn request(&self, api: ApiKey, version: i16) -> QueuedRequest {
        let request = match api {
            ApiKey::BrokerHeartbeat => erase(BrokerHeartbeatRequest::default()),
            ApiKey::CreateTopics => erase(
                CreateTopicsRequest::default()
                    .with_topics(vec![Default::default()])
                    .with_timeout_ms(30),
            ),
            _ => erase(CreateAclsRequest::default()),
        };
        let (caller, source) = (Caller::internal().into(), ChangeSource::Kafka(api));
        QueuedRequest { request, caller, source, version, arrived: self.now, reply: Box::new(drop) }
    }

    /// Independent clients send `rate` requests a second at random times. Another one sends `pause_ms` after each response.
    fn run(&mut self, seconds: i64, rate: u32, pause_ms: Option<i64>) -> Counts {
        let (mut counts, mut next_request_at) = (Counts::default(), pause_ms.map(|_| self.now));
        for _ in 0..seconds * 1_000 {
            self.now = self.now.plus_ms(1);
            let versions = [
                self.random.random_ratio(rate, 1_000).then_some(0),
                next_request_at.take_if(|time| *time <= self.now).map(|_| OF_WAITING_CLIENT),
            ];
            let requests: Vec<_> = versions
                .into_iter()
                .flatten()
                .map(|it| self.request(ApiKey::CreateAcls, it))
                .collect();
            if requests.is_empty() && self.linger.deadline().is_none_or(|time| self.now < time) {
                continue;
            }
            let batch = self.linger.admit(requests, self.now);
            let record_count = batch.iter().map(|it| self.record_counts[it.version as usize]).sum();
            self.linger.note_records(record_count, self.now);
            let Some(oldest) = batch.first() else { continue };
            assert!(batch.is_sorted_by_key(|it| it.arrived));
            counts.batches += 1;
            counts.longest_wait_ms = counts.longest_wait_ms.max(self.now.ms_since(oldest.arrived));
            if batch.iter().any(|it| it.version == OF_WAITING_CLIENT) {
                counts.of_waiting_client += 1;
                next_request_at = pause_ms.map(|ms| self.now.plus_ms(ms));
            }
        }
        counts
    }

    /// Returns the number of requests that are decided now.
    fn send(&mut self, api: ApiKey) -> usize {
        let count = self.linger.admit(vec![self.request(api, 0)], self.now).len();
        self.linger.note_records(count as i64, self.now);
        count
    }
}

#[test]
fn lasting_stream_takes_few_batches_and_waits_at_most_the_linger() {
    for (seed, rate) in (0..10).zip([100, 500].into_iter().cycle()) {
        let mut trial = Trial::new(LINGER_MS, seed);
        assert_eq!(trial.run(2, rate, None).longest_wait_ms, 0, "the stream is new");
        let counts = trial.run(100, rate, None);
        assert!(
            counts.batches < 100 * 45 && counts.longest_wait_ms <= LINGER_MS,
            "{rate}: {counts:?}"
        );
    }
}

#[test]
fn nothing_waits_without_a_linger_or_in_a_slow_stream() {
    assert_eq!(Trial::new(0, 0).run(30, 500, None).longest_wait_ms, 0);
    assert_eq!(Trial::new(LINGER_MS, 0).run(30, 0, Some(40)).longest_wait_ms, 0);
}

#[test]
fn client_that_waits_for_each_response_keeps_its_rate() {
    for (rate, pause_ms) in [(0, 1), (0, 10), (100, 1), (500, 1)] {
        let mut trial = Trial::new(LINGER_MS, 0);
        trial.run(5, rate, None);
        trial.run(COLLECTION_MS_MAX / 1_000, rate, Some(pause_ms));
        let counts = trial.run(100, rate, Some(pause_ms));
        assert!(counts.of_waiting_client * pause_ms > 98_000, "{rate}, {pause_ms}: {counts:?}");
    }
}

#[test]
fn waiting_client_keeps_its_rate_with_requests_that_write_nothing_or_much() {
    for (rate, record_count) in [(50, 0), (100, 0), (500, 100)] {
        let mut trial = Trial { record_counts: [1, record_count], ..Trial::new(LINGER_MS, 0) };
        trial.run(5, rate, None);
        trial.run(COLLECTION_MS_MAX / 1_000, rate, Some(6));
        let counts = trial.run(100, rate, Some(6));
        assert!(counts.of_waiting_client * 6 > 95_000, "{rate}, {record_count}: {counts:?}");
    }
}

#[test]
fn stream_that_writes_nothing_never_waits() {
    let mut trial = Trial { record_counts: [0, 1], ..Trial::new(LINGER_MS, 0) };
    assert_eq!(trial.run(30, 500, Some(100)).longest_wait_ms, 0);
}

#[test]
fn confirmed_read_neither_waits_nor_ends_the_wait() {
    let mut trial = Trial::new(LINGER_MS, 0);
    trial.run(5, 500, None);
    assert_eq!(trial.send(ApiKey::CreateAcls), 0, "the stream is collected");
    for request in [YaktRequest::Nothing, YaktRequest::Ready] {
        let (request, source) = (Box::new(request), ChangeSource::Http);
        let read = QueuedRequest { request, source, ..trial.request(ApiKey::CreateAcls, 0) };
        let decided = trial.linger.admit(vec![read], trial.now);
        assert_eq!(Vec::from_iter(decided.iter().map(|it| it.source)), [ChangeSource::Http]);
    }
}

#[test]
fn heartbeats_do_not_hide_that_a_client_is_slowed() {
    let mut trial = Trial::new(LINGER_MS, 0);
    // Each millisecond has a heartbeat, and every twentieth a write. The script sends 5 ms after each response.
    let (mut next_request_at, mut script_count) = (Some(trial.now), 0);
    for ms in 0..60_000 {
        trial.now = trial.now.plus_ms(1);
        let versions = [
            (ms % 20 == 0).then_some(0),
            next_request_at.take_if(|time| *time <= trial.now).map(|_| OF_WAITING_CLIENT),
        ];
        let requests =
            versions.into_iter().flatten().map(|it| trial.request(ApiKey::CreateAcls, it));
        let requests = requests.chain([trial.request(ApiKey::BrokerHeartbeat, 0)]).collect();
        let mut batch = trial.linger.admit(requests, trial.now);
        batch.retain(|it| it.request.heartbeat().is_none());
        let record_count = batch.iter().filter(|it| it.version == 0).count();
        trial.linger.note_records(record_count as i64, trial.now);
        if record_count < batch.len() {
            (next_request_at, script_count) = (Some(trial.now.plus_ms(5)), script_count + 1);
        }
    }
    assert!(script_count * 5 > 57_000, "{script_count}");
}

#[test]
fn heartbeats_pass_a_stream_and_urgent_requests_end_its_wait() {
    use ApiKey::*;
    let mut trial = Trial::new(LINGER_MS, 0);
    trial.run(5, 1_000, None);
    assert!(trial.send(DeleteTopics) > 0, "it is the first of its API");
    for api in [ElectLeaders, BrokerRegistration, UnregisterBroker, CreateTopics].repeat(2) {
        assert_eq!(trial.send(CreateAcls), 0);
        let deadline = trial.linger.deadline();
        trial.now = trial.now.plus_ms(1);
        assert_eq!((trial.send(BrokerHeartbeat), trial.linger.deadline()), (1, deadline));
        assert_eq!(trial.send(api), 2, "{api:?}");
    }
    assert_eq!((0..WAITING_MAX).map(|_| trial.send(CreateAcls)).last(), Some(WAITING_MAX));
}
