//! When a node without a leader asks for pre-votes.
//!
//! Simultaneous candidates split the vote, so the voters ask in turns, in the order of their ids. A turn is as long as a candidate
//! needs to reach the voters on this disk and this network, and it doubles with each election that has no winner. A pre-vote changes
//! nothing, and openraft begins the election itself when a majority has granted it.

use std::time::Duration;

use tokio::time::Instant;

use super::time_limits::TimeLimits;

/// A voter asks so many times without a pause. The others may notice a crash a moment later than it does.
const QUICK_ATTEMPTS_MAX: u32 = 12;
/// The shortest pause between later attempts, and the longest between any. The sync that made a turn long may have been the last slow one.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(4));
/// A turn doubles at most so many times, and not beyond this length.
const DOUBLINGS_MAX: (u32, Duration) = (7, Duration::from_secs(8));

/// The place of this node among the voters that can replace the leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turns {
    /// The number of turns before its own.
    pub(super) rank: u32,
    pub(super) voter_count: u32,
    /// When the first turn begins.
    pub(super) start: Instant,
    /// An election gets at least this time.
    pub(super) election_time_min: Duration,
}

/// What has happened since this node last had a leader.
#[derive(Debug, Default)]
pub(super) struct Campaign {
    /// The number of elections that it has seen.
    election_count: u32,
    /// When it saw the last one begin.
    election_began_at: Option<Instant>,
    /// How often it has asked for pre-votes.
    attempt_count: u32,
    /// When it last did so, unless an election has begun since.
    attempted_at: Option<Instant>,
    /// A part of a turn, in percent. It separates voters that disagree about their ranks.
    jitter_percent: u32,
}

impl Campaign {
    pub(super) fn is_election_running(&self) -> bool {
        self.election_began_at.is_some()
    }

    pub(super) fn note_election(&mut self, now: Instant, jitter_percent: u32) {
        self.election_count = self.election_count.saturating_add(1);
        (self.election_began_at, self.attempted_at) = (Some(now), None);
        self.jitter_percent = jitter_percent;
    }

    pub(super) fn note_attempt(&mut self, now: Instant) {
        self.attempt_count = self.attempt_count.saturating_add(1);
        self.attempted_at = Some(now);
    }

    /// When this node asks for pre-votes next.
    pub(super) fn next_attempt(&self, turns: Turns, limits: &TimeLimits) -> Instant {
        let doubled = |time: Duration, count: u32| {
            (time * (1 << count.min(DOUBLINGS_MAX.0))).min(DOUBLINGS_MAX.1).max(time)
        };
        // The first voter waits for a part of a turn, until the others have ended their leases.
        let first_turn = turns.start + limits.turn * turns.rank + limits.heartbeat / 16;
        let later_turn = match (self.attempted_at, self.election_began_at) {
            (Some(attempted_at), _) => {
                let is_quick = self.attempt_count < QUICK_ATTEMPTS_MAX;
                let pause_min = if is_quick { Duration::ZERO } else { RETRY_PAUSES.0 };
                attempted_at + (limits.turn * turns.voter_count).clamp(pause_min, RETRY_PAUSES.1)
            }
            (None, Some(began_at)) => {
                let turn = doubled(limits.turn, self.election_count);
                let election_time = doubled(limits.election, self.election_count.saturating_sub(1));
                let jitter = turn * self.jitter_percent / 800;
                began_at + election_time.max(turns.election_time_min) + turn * turns.rank + jitter
            }
            (None, None) => first_turn,
        };
        first_turn.max(later_turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The next attempt in milliseconds after `start`, for the first and the second of two voters.
    fn next_attempts(
        campaign: &Campaign,
        start: Instant,
        round_trip_ms: u64,
        min_ms: u64,
    ) -> [u128; 2] {
        [0, 1].map(|rank| {
            let election_time_min = Duration::from_millis(min_ms);
            let turns = Turns { rank, voter_count: 2, start, election_time_min };
            let limits = TimeLimits::with_round_trip(round_trip_ms);
            (campaign.next_attempt(turns, &limits) - start).as_millis()
        })
    }

    #[test]
    fn first_voter_asks_at_once_and_the_second_after_a_round() {
        let (campaign, start) = (Campaign::default(), Instant::now());
        assert_eq!(next_attempts(&campaign, start, 0, 0), [3, 18]);
        assert_eq!(next_attempts(&campaign, start, 300, 0), [3, 1_218]);
    }

    #[test]
    fn each_election_without_a_winner_doubles_the_turns() {
        let (mut campaign, start) = (Campaign::default(), Instant::now());
        campaign.note_election(start, 0);
        assert_eq!(next_attempts(&campaign, start, 0, 0), [60, 90]);
        assert_eq!(next_attempts(&campaign, start, 0, 250), [250, 280]);
        assert_eq!(next_attempts(&campaign, start, 100, 250), [260, 1_090]);
        campaign.note_election(start, 40);
        assert_eq!(next_attempts(&campaign, start, 0, 0), [123, 183]);
        (0..100).for_each(|_| campaign.note_election(start, 0));
        assert_eq!(next_attempts(&campaign, start, 100, 0), [8_000, 16_000]);
    }

    #[test]
    fn refused_pre_votes_are_repeated_quickly_at_first() {
        let (mut campaign, start) = (Campaign::default(), Instant::now());
        campaign.note_attempt(start);
        assert_eq!(next_attempts(&campaign, start, 0, 0), [30, 30]);
        (1..QUICK_ATTEMPTS_MAX).for_each(|_| campaign.note_attempt(start));
        assert_eq!(next_attempts(&campaign, start, 0, 0), [250, 250]);
        assert_eq!(next_attempts(&campaign, start, 750, 0), [4_000, 4_000]);
    }
}
