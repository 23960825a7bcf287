//! All counters, gauges and timers. Code that counts gets an `Arc<Metrics>`; there are no globals. Numbers
//! that the published state has anyway (brokers, topics, offsets, leader) are not counted again: the metrics
//! page reads them there. No decision reads a metric: its evidence is in `observations`.

pub mod quorum_metrics;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

pub use crate::base::ids::close_reason::CloseReason;
use crate::base::locks::lock;
use crate::base::time_and_random::Ticks;
use quorum_metrics::QuorumMetrics;

/// APIs with numbers from 0 up to this one have their own metrics; all others share one entry.
const API_KEY_MAX: usize = 127;

/// Most counters of violated rules: more than a topic policy has rules. Beyond it, all begin again at 0.
const POLICY_COUNTERS_MAX: usize = 5_000;

/// The violations of topic policies, by rule and mode.
pub(crate) type PolicyViolationCounts = BTreeMap<(Arc<str>, &'static str), u64>;

/// All metrics of one node.
#[derive(Debug, Default)]
pub struct Metrics {
    api_metrics: Apis,
    policy_violations: Mutex<PolicyViolationCounts>,
    /// Sync times and round trips.
    pub quorum: Arc<QuorumMetrics>,
    /// The programs at the HTTP listeners.
    pub http: HttpMetrics,

    /// Kafka connections accepted.
    pub connections_accepted: Counter,
    /// Kafka connections open now.
    pub connections: Gauge,
    /// Kafka connections closed because of invalid input from the client.
    pub connections_faulted: Counter,
    /// Kafka connections refused or closed because the connection limit was reached.
    pub connections_refused: Counter,
    connections_closed: [Counter; CloseReason::ALL.len()],
    /// Successful logins, including re-authentications.
    pub logins: Counter,
    logins_failed: [Counter; LoginFailure::ALL.len()],

    /// Requests and background tasks that the controller started (`EventQueueOperationsStartedCount`).
    pub operations_started: Counter,
    /// Requests whose deadline passed in the queue (`EventQueueOperationsTimedOutCount`).
    pub operations_timed_out: Counter,
    /// Heartbeats among those (`TimedOutBrokerHeartbeatCount`).
    pub heartbeats_timed_out: Counter,
    /// Time in the queue (`EventQueueTimeMs`).
    pub queue_time: Timer,
    /// Time from the start of a write's processing to its commit (`EventQueueProcessingTimeMs`).
    pub processing_time: Timer,
    /// Time that the controller's event loop was busy, in microseconds.
    pub busy_us: Counter,
    /// Unexpected errors of this node (`MetadataErrorCount`).
    pub faults: Counter,
    /// Number of times that this node learned of a new leader (`NewActiveControllersCount`).
    pub leaders_seen: Counter,
    /// Partitions whose leader was elected from outside the ISR (`UncleanLeaderElectionsPerSec`).
    pub unclean_elections: Counter,
    /// Partitions whose leader was elected from the eligible leader replicas.
    pub eligible_elections: Counter,
    /// Brokers fenced because their sessions expired.
    pub fenced_session_timeout: Counter,
    /// Brokers fenced because their processes ended.
    pub fenced_process_ended: Counter,

    /// Traffic on the connections to other controllers.
    pub channel: Arc<RaftChannelMetrics>,
    /// From proposing a batch to its commit, on the leader.
    pub commit_latency: Timer,
    /// Time from the loss of a leader until the next one is known.
    pub election_latency: Timer,
}

/// The programs at the HTTP listeners.
#[derive(Debug, Default)]
pub struct HttpMetrics {
    /// Open connections.
    pub connections: Arc<Gauge>,
    /// Polls of `/v1/deltas` that wait for changes.
    pub polls: Arc<Gauge>,
    /// Streams of `/v1/watch`.
    pub streams: Arc<Gauge>,
}

/// Traffic on the connections that this node opened to other controllers.
#[derive(Debug, Default)]
pub struct RaftChannelMetrics {
    /// Requests sent.
    pub requests: Counter,
    /// Responses received.
    pub responses: Counter,
    /// Bytes of the requests.
    pub outgoing_bytes: Counter,
    /// Bytes of the responses.
    pub incoming_bytes: Counter,
}

impl Metrics {
    /// New metrics that share the existing counters of `channel`.
    pub fn with_channel(channel: Arc<RaftChannelMetrics>) -> Self {
        Self { channel, ..Self::default() }
    }
    /// A copy of these metrics, with those that the quorum has measured since its start.
    pub fn with_quorum(self, quorum: Arc<QuorumMetrics>) -> Self {
        Self { quorum, ..self }
    }
    /// The metrics of one API.
    pub fn api(&self, key: i16) -> &ApiMetrics {
        let last_index = self.api_metrics.0.len() - 1;
        &self.api_metrics.0[usize::try_from(key).unwrap_or(last_index).min(last_index)]
    }
    /// Counts a closed Kafka connection.
    pub fn connection_closed(&self, reason: CloseReason) {
        self.connections.add(-1);
        self.connections_closed[reason as usize].inc();
        match reason {
            CloseReason::Evicted => self.connections_refused.inc(),
            _ if reason.is_fault() => self.connections_faulted.inc(),
            _ => {}
        }
    }
    /// Number of Kafka connections closed for this reason.
    pub fn connections_closed(&self, reason: CloseReason) -> u64 {
        self.connections_closed[reason as usize].get()
    }
    /// Counts a failed authentication.
    pub fn login_failed(&self, reason: LoginFailure) {
        self.logins_failed[reason as usize].inc();
    }
    /// Number of failed authentications for this reason.
    pub fn logins_failed(&self, reason: LoginFailure) -> u64 {
        self.logins_failed[reason as usize].get()
    }
    /// Counts violations of a rule for topics.
    pub fn add_policy_violations(&self, rule: &Arc<str>, mode: &'static str, count: u64) {
        let mut counts = lock(&self.policy_violations);
        if counts.len() >= POLICY_COUNTERS_MAX {
            counts.clear();
        }
        *counts.entry((Arc::clone(rule), mode)).or_default() += count;
    }
    /// The violations of rules for topics.
    pub fn policy_violations(&self) -> PolicyViolationCounts {
        lock(&self.policy_violations).clone()
    }
}

/// The authorizer's results on this node.
#[derive(Debug, Default)]
pub struct AuthorizerMetrics {
    /// Allowed operations.
    pub allowed: Counter,
    /// Denied operations, including those that were only left out of a response.
    pub denied: Counter,
}

/// Why an authentication failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginFailure {
    /// The client sent another request first: it does not try to authenticate.
    NotTried,
    /// The client sent an invalid SASL message, or not the expected one.
    Malformed,
    /// The client chose a mechanism that is not enabled.
    Mechanism,
    /// User name, password or token are wrong.
    Credentials,
    /// The client re-authenticated as another principal.
    Changed,
    /// The client did not re-authenticate in time.
    Overdue,
}

impl LoginFailure {
    /// All reasons, in the order of their numbers.
    pub const ALL: [Self; 6] = [
        Self::NotTried,
        Self::Malformed,
        Self::Mechanism,
        Self::Credentials,
        Self::Changed,
        Self::Overdue,
    ];
}

/// The metrics of one API (`kafka.network:type=RequestMetrics`).
#[derive(Debug, Default)]
pub struct ApiMetrics {
    /// Requests answered.
    pub requests: Counter,
    /// Requests refused as a whole, and those redirected to the leader. Kafka's `ErrorsPerSec` counts each
    /// error code in a response instead; errors of single topics and the like are not included here.
    pub errors: Counter,
    /// Time from the arrival of the whole frame to its response (`TotalTimeMs`): the sum of the next three.
    pub time: Timer,
    /// Time in the controller's queue (`RequestQueueTimeMs`); zero for requests that do not need the
    /// controller.
    pub queue_time: Timer,
    /// Time waiting for a commit, for another node, or for new data in a Fetch (`RemoteTimeMs`).
    pub remote_time: Timer,
    /// The remaining time, which is this node's own work (`LocalTimeMs`).
    pub local_time: Timer,
}

#[derive(Debug)]
struct Apis(Vec<ApiMetrics>);

impl Default for Apis {
    fn default() -> Self {
        Self(std::iter::repeat_with(ApiMetrics::default).take(API_KEY_MAX + 1).collect())
    }
}

/// A number that only increases.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds one.
    pub fn inc(&self) {
        self.add(1);
    }
    /// Adds `count`.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }
    /// The current count.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A number that can increase and decrease.
#[derive(Debug, Default)]
pub struct Gauge(AtomicI64);

impl Gauge {
    /// Sets the value.
    pub fn set(&self, value: i64) {
        self.0.store(value, Ordering::Relaxed);
    }
    /// Adds `change`, which may be negative.
    pub fn add(&self, change: i64) {
        self.0.fetch_add(change, Ordering::Relaxed);
    }
    /// The current value.
    pub fn get(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }
    /// Adds 1 for as long as the result exists.
    pub fn count_until_dropped(self: &Arc<Self>) -> GaugeGuard {
        self.add(1);
        GaugeGuard(Arc::clone(self))
    }
}

/// See [`Gauge::count_until_dropped`].
pub struct GaugeGuard(Arc<Gauge>);

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.add(-1);
    }
}

/// Durations since the process started: count, sum, maximum, and quantiles with an error of at most 10 %.
///
/// Eight buckets per power of two of microseconds, up to 71 minutes. They are allocated with the first
/// duration, so unused APIs take no memory.
#[derive(Debug, Default)]
pub struct Timer {
    buckets: std::sync::OnceLock<Vec<AtomicU64>>,
    count: Counter,
    sum_us: Counter,
    max_us: AtomicU64,
}

const BUCKETS: usize = 8 * 33;

impl Timer {
    /// Adds one duration.
    pub fn note_us(&self, us: i64) {
        let us = u64::try_from(us).unwrap_or(0).min(u64::from(u32::MAX));
        let buckets = self
            .buckets
            .get_or_init(|| std::iter::repeat_with(AtomicU64::default).take(BUCKETS).collect());
        buckets[bucket_index(us)].fetch_add(1, Ordering::Relaxed);
        self.count.inc();
        self.sum_us.add(us);
        self.max_us.fetch_max(us, Ordering::Relaxed);
    }
    /// Adds the time between two ticks.
    pub fn note(&self, from: Ticks, to: Ticks) {
        self.note_us(to.0.saturating_sub(from.0));
    }
    /// Number of durations.
    pub fn count(&self) -> u64 {
        self.count.get()
    }
    /// Their sum in milliseconds.
    pub fn sum_ms(&self) -> f64 {
        self.sum_us.get() as f64 / 1000.0
    }
    /// Their mean in milliseconds; 0 where none was noted.
    pub fn mean_ms(&self) -> f64 {
        self.sum_ms() / self.count().max(1) as f64
    }
    /// The longest in milliseconds.
    pub fn max_ms(&self) -> f64 {
        self.max_us.load(Ordering::Relaxed) as f64 / 1000.0
    }
    /// This quantile (0 to 1) in milliseconds.
    pub fn quantile_ms(&self, quantile: f64) -> f64 {
        let Some(buckets) = self.buckets.get() else {
            return 0.0;
        };
        let rank = (quantile * self.count() as f64).ceil() as u64;
        let mut cumulative = 0;
        for (index, bucket) in buckets.iter().enumerate() {
            cumulative += bucket.load(Ordering::Relaxed);
            if cumulative >= rank && cumulative > 0 {
                return (bucket_end_us(index) as f64 / 1000.0).min(self.max_ms());
            }
        }
        self.max_ms()
    }
}

/// The bucket of a duration: its power of two and the next three bits.
fn bucket_index(us: u64) -> usize {
    if us < 8 {
        return us as usize;
    }
    let power = us.ilog2() as usize;
    (power - 2) * 8 + ((us >> (power - 3)) & 7) as usize
}

/// The longest duration of a bucket.
fn bucket_end_us(index: usize) -> u64 {
    if index < 8 {
        return index as u64;
    }
    let (power, eighth) = (index / 8 + 2, index as u64 % 8);
    ((8 + eighth + 1) << (power - 3)) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_cover_all_durations_without_a_gap() {
        for us in (0..5000).chain([1 << 20, (1 << 31) + 7, u64::from(u32::MAX)]) {
            let index = bucket_index(us);
            assert!(index < BUCKETS && us <= bucket_end_us(index), "{us} in {index}");
            assert!(index == 0 || us > bucket_end_us(index - 1), "{us} in {index}");
        }
    }

    #[test]
    fn quantile_error_is_bounded() {
        let timer = Timer::default();
        assert_eq!(timer.quantile_ms(0.99), 0.0);
        (1..=1000).for_each(|ms| timer.note_us(ms * 1000));
        assert_eq!((timer.count(), timer.max_ms(), timer.mean_ms()), (1000, 1000.0, 500.5));
        for quantile in [0.5, 0.9, 0.99, 1.0] {
            let error = timer.quantile_ms(quantile) / (quantile * 1000.0) - 1.0;
            assert!((-0.01..0.13).contains(&error), "{quantile}: off by {error}");
        }
    }

    #[test]
    fn each_close_and_login_failure_reason_has_own_counter() {
        let metrics = Metrics::default();
        for (index, reason) in CloseReason::ALL.into_iter().enumerate() {
            assert_eq!(reason as usize, index);
            metrics.connection_closed(reason);
            assert_eq!(metrics.connections_closed(reason), 1);
        }
        for (index, reason) in LoginFailure::ALL.into_iter().enumerate() {
            assert_eq!(reason as usize, index);
            metrics.login_failed(reason);
            assert_eq!(metrics.logins_failed(reason), 1);
        }
        assert_eq!(metrics.connections_faulted.get(), 10);
        assert_eq!(metrics.connections_refused.get(), 1);
    }

    #[test]
    fn out_of_range_api_keys_share_one_entry() {
        let metrics = Metrics::default();
        for key in [0, 67, 127, 128, i16::MAX, -1] {
            metrics.api(key).requests.inc();
        }
        assert_eq!(metrics.api(1000).requests.get(), 4);
    }
}
