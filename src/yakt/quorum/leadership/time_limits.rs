//! All time limits of leadership. Each is a configured time for a fast disk and a near peer, plus what this node has measured
//! (`latencies.rs`). So one configuration works on loopback, between regions and on slow disks.

use std::time::Duration;

use crate::quorum::latencies::MeasuredTimes;
use yakt_core::settings::Settings;

/// A shutdown waits for rounds of at most this length, so that a slow disk does not delay it for long.
const SHUTDOWN_ROUND_TIME_MAX: Duration = Duration::from_secs(4);

/// The comments give the times with the default settings, and without latencies.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeLimits {
    pub(super) measured: MeasuredTimes,
    /// 15 ms: voters ask for votes one after the other, in turns of this length.
    pub(super) turn: Duration,
    /// 60 ms: the interval of a leader's heartbeats.
    pub(super) heartbeat: Duration,
    /// 60 ms: a voter hears the winner of an election within this time after its vote.
    pub(super) election: Duration,
    /// 240 ms: a voter that has not responded for this long, and for two of its response times, is not a successor.
    pub(super) response: Duration,
    /// 250 ms: the others leave the election to a named successor.
    pub(super) successor: Duration,
    /// 300 ms: a leader that shuts down waits for a successor with its whole log.
    pub(super) shutdown: Duration,
    /// 500 ms: a voter that has heard its leader elects no other.
    pub(super) lease: Duration,
    /// 500 ms: a leader that shuts down waits for the election of its successor.
    pub(super) handover: Duration,
    /// 1 s: a voter that has not heard its leader asks for votes, a round trip later.
    pub(super) silence: Duration,
    /// 2 s: a leader resigns if its sync or its entries take this long, while the voters are faster.
    pub(super) stall: Duration,
    /// 3 s: a leader that no majority has acknowledged resigns, and brokers get no more answers from it.
    pub(super) contact: Duration,
    /// 3 s: a leader that has resigned leaves the election to the others.
    pub(super) succession: Duration,
    /// 8 s: a leader resigns if entries wait and no voter acknowledges anything, whatever the cause.
    pub(super) standstill: Duration,
    /// 9 s: a new leader fences the brokers that it has not heard.
    pub(super) session: Duration,
    /// 1 minute: a node that has failed as the leader asks for votes after all others.
    pub(super) stand_back: Duration,
    /// 5 minutes: a node remembers its resignations, and the leaders that it has lost.
    pub(super) memory: Duration,
}

impl TimeLimits {
    pub(super) fn derive(settings: &Settings, measured: MeasuredTimes) -> Self {
        let heartbeat = Duration::from_millis(settings.raft_heartbeat_ms);
        let lease = Duration::from_millis(settings.raft_election_min_ms);
        let silence = Duration::from_millis(settings.raft_election_max_ms);
        let fetch_timeout =
            Duration::from_millis(settings.controller_quorum_fetch_timeout_ms.unsigned_abs());
        let round = measured.round_time();
        let shutdown_round = round.min(SHUTDOWN_ROUND_TIME_MAX);
        Self {
            measured,
            turn: heartbeat / 4 + round,
            heartbeat,
            election: heartbeat + measured.election_time(),
            response: heartbeat * 4,
            successor: lease / 2 + round,
            shutdown: Duration::from_millis(300) + shutdown_round,
            lease,
            handover: Duration::from_millis(500) + shutdown_round,
            silence,
            stall: silence * 2,
            contact: fetch_timeout * 3 / 2,
            succession: silence * 3 + round * 2,
            standstill: silence * 8 + round,
            session: Duration::from_millis(settings.broker_session_timeout_ms.unsigned_abs()),
            stand_back: Duration::from_secs(60),
            memory: Duration::from_secs(300),
        }
    }

    /// With the default settings.
    #[cfg(test)]
    pub(super) fn with_round_trip(ms: u64) -> Self {
        let round_trip = Duration::from_millis(ms);
        Self::derive(&Settings::default(), MeasuredTimes { round_trip, sync_time: Duration::ZERO })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_of_a_failover_has_time_before_the_next() {
        for limits in [0, 30, 300].map(TimeLimits::with_round_trip) {
            let TimeLimits { heartbeat, response, lease, silence, stall, contact, .. } = limits;
            assert!([heartbeat, response, lease, silence, stall, contact].is_sorted());
            let TimeLimits { turn, successor, handover, succession, standstill, .. } = limits;
            assert!(
                [turn, successor, handover, succession, standstill, limits.stand_back].is_sorted()
            );
        }
    }
}
