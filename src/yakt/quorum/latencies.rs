//! What this node has measured of its disk and its network. Time limits between controllers grow with these times.

use std::time::Duration;

use super::log::sync_times::SyncTimes;
use super::peers::quorum_context::QuorumContext;

/// A vote takes two syncs, and may wait for an earlier one.
const SYNCS_PER_ROUND: u32 = 3;
/// A connection, a pre-vote and a vote take a round trip each, and one more is the margin.
const ROUND_TRIPS_PER_ROUND: u32 = 4;
/// From a vote until the winner's first request: two syncs of the voter, two of the winner, and one as the margin.
const SYNCS_PER_ELECTION: u32 = 5;
/// The vote and that request take a round trip each.
const ROUND_TRIPS_PER_ELECTION: u32 = 2;
/// A longer round trip is taken for a pause of a process. On a link that really is longer, failed elections lengthen the turns.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(400);
/// A disk that hangs extends no time limit by more than this.
const ROUND_TIME_MAX: Duration = Duration::from_secs(30);

/// Clones share their measurements.
#[derive(Clone, Debug)]
pub(crate) struct Latencies {
    pub(crate) sync_times: SyncTimes,
    pub(crate) context: QuorumContext,
}

/// The measurements at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MeasuredTimes {
    pub(crate) sync_time: Duration,
    /// The longest of the recent round trips to other controllers.
    pub(crate) round_trip: Duration,
}

impl Latencies {
    pub(crate) fn measured_times(&self) -> MeasuredTimes {
        let round_trip =
            self.context.round_trips().recent().into_values().max().unwrap_or_default();
        let sync_time = self.sync_times.expected_time();
        MeasuredTimes { sync_time, round_trip: round_trip.min(ROUND_TRIP_MAX) }
    }

    /// [`MeasuredTimes::round_time`] now.
    pub(crate) fn round_time(&self) -> Duration {
        self.measured_times().round_time()
    }
}

impl MeasuredTimes {
    /// The time for one round of the protocol: until a candidate's request reaches the voters, or a write is committed.
    pub(crate) fn round_time(self) -> Duration {
        self.time_for(SYNCS_PER_ROUND, ROUND_TRIPS_PER_ROUND)
    }

    /// The time after a vote within which this node hears the winner, if there is one.
    pub(crate) fn election_time(self) -> Duration {
        self.time_for(SYNCS_PER_ELECTION, ROUND_TRIPS_PER_ELECTION)
    }

    fn time_for(self, syncs: u32, round_trips: u32) -> Duration {
        (self.sync_time * syncs + self.round_trip * round_trips).min(ROUND_TIME_MAX)
    }
}
