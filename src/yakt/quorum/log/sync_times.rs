//! How long the syncs of the log take. Elections, time limits and the health of the node depend on it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::system::environment;
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::quorum_metrics::QuorumMetrics;

/// A disk is slow only if so many syncs in a row were, because healthy disks have single slow ones.
const RECENT_SYNCS: usize = 3;
/// Syncs that ended longer ago than this say nothing about the disk.
const AGE_MAX: Duration = Duration::from_secs(60);

/// Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct SyncTimes {
    state: Arc<Mutex<SyncState>>,
    metrics: Arc<QuorumMetrics>,
}

#[derive(Debug, Default)]
struct SyncState {
    /// The start of the sync that is running.
    running_since: Option<Instant>,
    last_ended_at: Option<Instant>,
    /// The newest first.
    recent_durations: [Duration; RECENT_SYNCS],
}

impl SyncTimes {
    /// Runs a write that ends with one sync, and records its duration.
    pub(crate) async fn measure<T>(&self, sync: impl FnOnce() -> T) -> T {
        let started_at = Instant::now();
        lock(&self.state).running_since = Some(started_at);
        environment::wait_for_disk().await;
        let result = sync();
        self.record(started_at, Instant::now());
        result
    }

    fn record(&self, started_at: Instant, ended_at: Instant) {
        let duration = ended_at - started_at;
        self.metrics.sync_time.note_us(duration.as_micros() as i64);
        let mut state = lock(&self.state);
        (state.running_since, state.last_ended_at) = (None, Some(ended_at));
        state.recent_durations.rotate_right(1);
        state.recent_durations[0] = duration;
    }

    /// For how long the current sync has been running; zero if there is none.
    pub(crate) fn running_time(&self) -> Duration {
        lock(&self.state).running_since.map_or(Duration::ZERO, |start| start.elapsed())
    }

    /// The time that the next sync is expected to take: that of the running one, or what the last two took at least.
    pub(crate) fn expected_time(&self) -> Duration {
        let [last, previous, ..] = self.recent_durations();
        last.min(previous).max(self.running_time())
    }

    /// The time that each of the last few syncs took at least.
    pub(crate) fn sustained_time(&self) -> Duration {
        self.recent_durations().into_iter().min().unwrap_or_default()
    }

    /// The metrics in which the durations are counted.
    pub(crate) fn metrics(&self) -> &Arc<QuorumMetrics> {
        &self.metrics
    }

    fn recent_durations(&self) -> [Duration; RECENT_SYNCS] {
        let state = lock(&self.state);
        let is_recent = state.last_ended_at.is_some_and(|end| end.elapsed() <= AGE_MAX);
        if is_recent { state.recent_durations } else { Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn single_slow_sync_is_not_expected_again() {
        let times = SyncTimes::default();
        let now = Instant::now();
        let sync = |ms| {
            times.record(now, now + Duration::from_millis(ms));
            (times.expected_time().as_millis(), times.sustained_time().as_millis())
        };
        let results = [1, 900, 700, 800, 2].map(sync);
        assert_eq!(results, [(0, 0), (1, 0), (700, 1), (700, 700), (2, 2)]);
        assert_eq!(times.metrics().sync_time.count(), 5);
    }

    #[test]
    fn running_sync_counts_before_it_returns() {
        let times = SyncTimes::default();
        lock(&times.state).running_since = Instant::now().checked_sub(Duration::from_secs(3));
        assert!(times.expected_time() >= Duration::from_secs(3));
        times.measure(|| {}).now_or_never().unwrap();
        assert_eq!(times.running_time(), Duration::ZERO);
    }
}
