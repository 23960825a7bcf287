//! Whether this node has a living leader. While it has one, it votes for no other node and does not become a candidate.
//!
//! openraft derives its lease, its election timeout and the time limit of a vote from the same two fixed numbers. A limit that is
//! long enough for slow disks would make every failover slow. So openraft gets long times (`openraft_config.rs`), and this lease
//! replaces openraft's. Nothing but the time of an election depends on a lease: barriers ask a majority, and do not read the clock.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::time_limits::TimeLimits;
use crate::quorum::openraft_types::Vote;

/// Pauses of more than so many election timeouts are outages, and do not lengthen the timeout.
const PAUSE_TIMEOUTS_MAX: u32 = 2;
/// So many lost leaders are remembered.
const LOSSES_MAX: usize = 100;

/// Why a lease has ended before its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseEnd {
    /// The process of the leader has ended.
    Crash,
    /// The leader has named this successor.
    Transfer(u64),
}

#[derive(Debug)]
pub(super) struct Lease {
    /// The vote of the newest known leader, which may be this node.
    pub(super) leader_vote: Option<Vote>,
    /// When its last request arrived; at first, when this node started.
    heard_at: Instant,
    pub(super) end: Option<(LeaseEnd, Instant)>,
    /// The longest recent pause between two requests of one leader, and when it ended.
    long_pause: Option<(Duration, Instant)>,
    /// The leaders that were replaced because they had become silent, and when; the newest first.
    losses: VecDeque<(Vote, Instant)>,
}

impl Lease {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            leader_vote: None,
            heard_at: now,
            end: None,
            long_pause: None,
            losses: VecDeque::new(),
        }
    }

    /// Notes a request of the leader with this vote.
    pub(super) fn renew(&mut self, vote: Vote, limits: &TimeLimits, now: Instant) {
        let pause = now - self.heard_at;
        if self.leader_vote == Some(vote) {
            self.long_pause.take_if(|(_, ended_at)| now - *ended_at > limits.stand_back);
            // The leader has survived this pause, so a similar one should not cause an election.
            let is_near_timeout = pause * 2 > self.timeout(limits);
            let is_outage = pause > limits.silence * PAUSE_TIMEOUTS_MAX;
            if is_near_timeout && !is_outage {
                self.long_pause = Some((pause, now));
            }
            // Earlier requests were on their way already. A leader that has resigned may still repeat its last ones.
            self.end.take_if(|(reason, ended_at)| {
                *reason == LeaseEnd::Crash && now - *ended_at > limits.lease
            });
        } else if Some(vote) > self.leader_vote {
            let is_lost = |_: &Vote| self.end.is_none() && pause > limits.lease;
            if let Some(lost_leader) = self.leader_vote.filter(is_lost) {
                self.losses.push_front((lost_leader, now));
                self.losses.truncate(LOSSES_MAX);
            }
            (self.leader_vote, self.end) = (Some(vote), None);
        } else {
            return;
        }
        self.heard_at = now;
    }

    /// Ends the lease of the leader with this vote. After a crash, later requests of that leader renew it.
    pub(super) fn end(&mut self, vote: Vote, reason: LeaseEnd, now: Instant) {
        if Some(vote) >= self.leader_vote {
            (self.leader_vote, self.end) = (Some(vote), Some((reason, now)));
        }
        // A distant voter can hear the next leader first.
        self.losses.retain(|(lost_leader, _)| *lost_leader != vote);
    }

    pub(super) fn is_valid(&self, limits: &TimeLimits, now: Instant) -> bool {
        self.leader_vote.is_some() && self.end.is_none() && now - self.heard_at <= limits.lease
    }

    /// From when this node may ask for votes, unless it hears the leader before.
    pub(super) fn election_start(&self, limits: &TimeLimits) -> Instant {
        match self.end {
            Some((LeaseEnd::Crash, ended_at)) => ended_at,
            Some((LeaseEnd::Transfer(_), ended_at)) => ended_at + limits.successor,
            // A node that has just started cannot disturb a leader, because the others refuse its pre-votes.
            None if self.leader_vote.is_none() => self.heard_at + limits.lease / 2,
            None => self.heard_at + self.timeout(limits) + limits.measured.round_trip,
        }
    }

    /// How many leaders were replaced lately, because they had become silent.
    pub(super) fn lost_leader_count(&self, limits: &TimeLimits, now: Instant) -> usize {
        self.losses.iter().filter(|(_, time)| now - *time <= limits.memory).count()
    }

    /// After a long pause of a living leader, the election timeout is twice that pause for a while.
    fn timeout(&self, limits: &TimeLimits) -> Duration {
        self.long_pause.map_or(limits.silence, |(pause, _)| pause * 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A lease with a round trip of 30 ms, and times in milliseconds since its leader's last request.
    struct TestLease {
        lease: Lease,
        limits: TimeLimits,
        start: Instant,
    }

    fn leader(term: u64) -> Vote {
        Vote::new_committed(term, term % 3)
    }

    impl TestLease {
        fn new() -> Self {
            let (start, limits) = (Instant::now(), TimeLimits::with_round_trip(30));
            let mut lease = Self { lease: Lease::new(start), limits, start };
            lease.renew(5, 0);
            lease
        }

        fn at(&self, ms: u64) -> Instant {
            self.start + Duration::from_millis(ms)
        }

        fn renew(&mut self, term: u64, ms: u64) {
            self.lease.renew(leader(term), &self.limits, self.at(ms));
        }

        fn end(&mut self, term: u64, reason: LeaseEnd, ms: u64) {
            self.lease.end(leader(term), reason, self.at(ms));
        }

        fn is_valid(&self, ms: u64) -> bool {
            self.lease.is_valid(&self.limits, self.at(ms))
        }

        fn election_start_ms(&self) -> u128 {
            (self.lease.election_start(&self.limits) - self.start).as_millis()
        }
    }

    #[test]
    fn lease_ends_before_the_election_begins() {
        let mut lease = TestLease::new();
        lease.renew(5, 100);
        lease.renew(4, 400);
        assert_eq!([600, 601].map(|ms| lease.is_valid(ms)), [true, false]);
        assert_eq!(lease.election_start_ms(), 1_130);
    }

    #[test]
    fn ended_lease_is_renewed_only_by_later_requests_after_a_crash() {
        let mut lease = TestLease::new();
        lease.end(4, LeaseEnd::Crash, 5);
        assert!(lease.is_valid(6), "an earlier leader has crashed");
        lease.end(5, LeaseEnd::Crash, 10);
        lease.renew(5, 400);
        assert!(!lease.is_valid(400));
        assert_eq!(lease.election_start_ms(), 10);
        lease.renew(5, 600);
        assert!(lease.is_valid(600));
        lease.end(5, LeaseEnd::Transfer(1), 700);
        lease.renew(5, 2_000);
        assert_eq!(lease.election_start_ms(), 1_070);
    }

    #[test]
    fn timeout_grows_for_a_minute_after_a_pause_of_the_leader() {
        let mut lease = TestLease::new();
        lease.renew(5, 900);
        assert_eq!(lease.election_start_ms(), 900 + 1_800 + 30);
        // Neither an outage nor the wait for the next leader is such a pause.
        lease.renew(5, 9_000);
        lease.renew(6, 10_500);
        assert_eq!(lease.election_start_ms(), 10_500 + 1_800 + 30);
        lease.renew(6, 61_000);
        assert_eq!(lease.election_start_ms(), 61_000 + 1_000 + 30);
    }

    #[test]
    fn only_silent_leaders_count_as_lost() {
        let mut lease = TestLease::new();
        lease.end(5, LeaseEnd::Transfer(1), 1);
        lease.renew(6, 1_000);
        lease.end(6, LeaseEnd::Crash, 1_001);
        lease.renew(7, 2_000);
        lease.renew(8, 2_100);
        lease.renew(9, 3_000);
        lease.end(8, LeaseEnd::Transfer(1), 3_001);
        lease.renew(10, 5_000);
        assert_eq!(lease.lease.losses, [(leader(9), lease.at(5_000))]);
    }
}
