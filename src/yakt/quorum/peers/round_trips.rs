//! The measured round trips to the other controllers, from which time limits are derived.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use yakt_core::base::locks::lock;

/// A round trip is measured every two seconds. One that is older than this says nothing about the link.
const ROUND_TRIP_AGE_MAX: Duration = Duration::from_secs(10);

/// The last round trip to each member, and when it ended.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(Mutex<BTreeMap<u64, (Duration, Instant)>>);

impl RoundTrips {
    /// Notes how long a node took to answer a request that needs no disk.
    pub(crate) fn record(&self, node: u64, round_trip: Duration) {
        let mut round_trips = lock(&self.0);
        round_trips.retain(|_, (_, ended_at)| ended_at.elapsed() <= ROUND_TRIP_AGE_MAX);
        round_trips.insert(node, (round_trip, Instant::now()));
    }

    /// The time since this node last answered a request that needs no disk.
    pub(crate) fn last_answer_age(&self, node: u64) -> Option<Duration> {
        lock(&self.0).get(&node).map(|(_, ended_at)| ended_at.elapsed())
    }

    /// The last round trip to each node that has answered recently.
    pub(crate) fn recent(&self) -> BTreeMap<u64, Duration> {
        let round_trips = lock(&self.0);
        let fresh_round_trips = round_trips
            .iter()
            .filter(|(_, (_, ended_at))| ended_at.elapsed() <= ROUND_TRIP_AGE_MAX);
        fresh_round_trips.map(|(node, (round_trip, _))| (*node, *round_trip)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fresh_round_trips_are_reported() {
        let round_trips = RoundTrips::default();
        let round_trip = Duration::from_millis(300);
        round_trips.record(2, 2 * round_trip);
        round_trips.record(2, round_trip);
        let long_ago = Instant::now() - 2 * ROUND_TRIP_AGE_MAX;
        lock(&round_trips.0).insert(3, (round_trip, long_ago));
        assert_eq!(round_trips.recent(), BTreeMap::from([(2, round_trip)]));
    }
}
