//! Whether this node has a living leader. While it has one, it votes for no other node and does not become a candidate.
//!
//! openraft derives its lease, its election timeout and the time limit of a vote from the same two fixed numbers. A limit that is
//! long enough for slow disks would make every failover slow. So openraft gets long times (`openraft_config.rs`), and this lease
//! replaces openraft's. Nothing but the time of an election depends on a lease: barriers ask a majority, and do not read the clock.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::{Raft, ServerState};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::locks::lock;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::latencies::Latencies;
use crate::quorum::openraft_types::{TypeConfig, Vote};
use crate::settings::Settings;

/// Requests that arrive within this time after the end of a lease were on their way already, and do not renew it.
const IN_FLIGHT_TIME_MAX: Duration = Duration::from_millis(500);
/// After a long pause of a living leader, the election timeout is twice that pause for this time.
const PAUSE_MEMORY: Duration = Duration::from_secs(60);
/// Pauses of more than so many election timeouts are outages, and do not lengthen the timeout.
const PAUSE_TIMEOUTS_MAX: u32 = 2;
/// The times of so many lost leaders are kept.
const LOSSES_MAX: usize = 100;

/// Why a lease has ended before its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseEnd {
    /// The process of the leader has ended.
    Crash,
    /// The leader has named a successor.
    Transfer,
}

/// Clones share one state.
#[derive(Clone, Debug)]
pub(crate) struct LeaderLease(Arc<LeaseInner>);

#[derive(Debug)]
struct LeaseInner {
    state: Mutex<LeaseState>,
    /// Wakes the election timer.
    change_signal: Notify,
}

#[derive(Debug)]
struct LeaseState {
    /// For how long a request of the leader prevents votes for others.
    lease_time: Duration,
    election_timeout: Duration,
    /// The vote of the newest known leader, which may be this node.
    leader_vote: Option<Vote>,
    /// When its last request arrived; at first, when this node started.
    heard_at: Instant,
    end: Option<(LeaseEnd, Instant)>,
    /// The longest recent pause between two requests of one leader, and when it ended.
    long_pause: Option<(Duration, Instant)>,
    /// When leaders were replaced that had neither crashed nor named a successor.
    loss_times: VecDeque<Instant>,
}

impl LeaderLease {
    pub(crate) fn new(settings: &Settings) -> Self {
        let state = Mutex::new(LeaseState::new(settings, Instant::now()));
        Self(Arc::new(LeaseInner { state, change_signal: Notify::new() }))
    }

    /// Notes a request of the leader with this vote.
    pub(crate) fn renew(&self, vote: Vote) {
        lock(&self.0.state).renew(vote, Instant::now());
    }

    /// Notes that this node leads with this vote.
    pub(crate) fn begin_own_term(&self, vote: Vote) {
        let mut state = lock(&self.0.state);
        if state.leader_vote != Some(vote) {
            state.renew(vote, Instant::now());
        }
    }

    /// Ends the lease of the leader with this vote. Later requests of that leader renew it.
    pub(crate) fn end(&self, vote: Vote, reason: LeaseEnd) {
        lock(&self.0.state).end(vote, reason, Instant::now());
        self.wake_election_timer();
    }

    /// The vote of the newest known leader.
    pub(crate) fn leader_vote(&self) -> Option<Vote> {
        lock(&self.0.state).leader_vote
    }

    /// From when this node may ask for votes, unless it hears the leader before; and why the lease ended early.
    pub(crate) fn election_start(&self, latencies: &Latencies) -> (Instant, Option<LeaseEnd>) {
        let (round_trip, round_time) = (latencies.round_trip(), latencies.round_time());
        let state = lock(&self.0.state);
        (state.election_start(round_trip, round_time), state.end.map(|(reason, _)| reason))
    }

    /// How many leaders were replaced within this time, because they had become silent.
    pub(crate) fn lost_leader_count(&self, period: Duration) -> usize {
        lock(&self.0.state).loss_times.iter().filter(|time| time.elapsed() <= period).count()
    }

    /// Makes the election timer look at the state of this node again.
    pub(crate) fn wake_election_timer(&self) {
        self.0.change_signal.notify_one();
    }

    /// Waits for [`Self::wake_election_timer`]. Only one task may wait.
    pub(super) async fn changed(&self) {
        self.0.change_signal.notified().await;
    }

    /// Answers a request for a vote or a pre-vote by this lease instead of openraft's. An error means that raft has stopped.
    pub(crate) async fn answer_vote_request(
        &self,
        raft: &Raft<TypeConfig, StateMachine>,
        mut request: VoteRequest<TypeConfig>,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>> {
        if is_pre_vote || !request.leadership_transfer {
            let stored_vote = raft.server_metrics().borrow_watched().vote;
            // This changes nothing, and returns the vote and the last entry once earlier votes are on the disk.
            let mut response = raft.pre_vote(request.clone()).await.context("raft has stopped")?;
            // A pre-vote that has waited for the sync of a vote would end the election that this vote is about to decide.
            let is_outdated = is_pre_vote && response.vote.leader_id != stored_vote.leader_id;
            response.vote_granted = !is_outdated
                && !self.has_leader(raft, response.vote)
                && request.last_log_id >= response.last_log_id
                && request.vote >= response.vote;
            if is_pre_vote || !response.vote_granted {
                return Ok(response);
            }
        }
        // With this flag openraft ignores its own lease.
        request.leadership_transfer = true;
        raft.vote(request).await.context("raft has stopped")
    }

    /// Whether this node, whose vote is `vote`, has a living leader. A leader counts itself until it resigns.
    fn has_leader(&self, raft: &Raft<TypeConfig, StateMachine>, vote: Vote) -> bool {
        let (local_id, has_stopped_leading) = {
            let metrics = raft.server_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.id, metrics.vote == vote && metrics.state != ServerState::Leader)
        };
        let state = lock(&self.0.state);
        if vote.committed && vote.leader_id.voted_for == local_id {
            let has_resigned = state.leader_vote == Some(vote) && state.end.is_some();
            return !has_resigned && !has_stopped_leading;
        }
        vote.committed && state.leader_vote >= Some(vote) && state.is_valid(Instant::now())
    }
}

impl LeaseState {
    fn new(settings: &Settings, now: Instant) -> Self {
        Self {
            lease_time: Duration::from_millis(settings.raft_election_min_ms),
            election_timeout: Duration::from_millis(settings.raft_election_max_ms),
            leader_vote: None,
            heard_at: now,
            end: None,
            long_pause: None,
            loss_times: VecDeque::new(),
        }
    }

    fn renew(&mut self, vote: Vote, now: Instant) {
        if self.leader_vote == Some(vote) {
            self.note_pause(now);
            self.end.take_if(|(_, ended_at)| now - *ended_at > IN_FLIGHT_TIME_MAX);
        } else if Some(vote) > self.leader_vote {
            if self.leader_vote.is_some() && self.end.is_none() {
                self.loss_times.push_front(now);
                self.loss_times.truncate(LOSSES_MAX);
            }
            (self.leader_vote, self.end) = (Some(vote), None);
        } else {
            return;
        }
        self.heard_at = now;
    }

    fn note_pause(&mut self, now: Instant) {
        self.long_pause.take_if(|(_, ended_at)| now - *ended_at > PAUSE_MEMORY);
        let pause = now - self.heard_at;
        if pause * 2 > self.timeout() && pause <= self.election_timeout * PAUSE_TIMEOUTS_MAX {
            self.long_pause = Some((pause, now));
        }
    }

    fn timeout(&self) -> Duration {
        self.long_pause.map_or(self.election_timeout, |(pause, _)| pause * 2)
    }

    fn end(&mut self, vote: Vote, reason: LeaseEnd, now: Instant) {
        if Some(vote) >= self.leader_vote {
            (self.leader_vote, self.end) = (Some(vote), Some((reason, now)));
        }
    }

    fn is_valid(&self, now: Instant) -> bool {
        self.leader_vote.is_some() && self.end.is_none() && now - self.heard_at <= self.lease_time
    }

    fn election_start(&self, round_trip: Duration, round_time: Duration) -> Instant {
        match self.end {
            Some((LeaseEnd::Crash, ended_at)) => ended_at,
            // The successor goes first.
            Some((LeaseEnd::Transfer, ended_at)) => ended_at + self.lease_time / 2 + round_time,
            // A node that has just started cannot disturb a leader, because the others refuse its pre-votes.
            None if self.leader_vote.is_none() => self.heard_at + self.lease_time / 2,
            None => self.heard_at + self.timeout() + round_trip,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(30);

    /// A lease with the default times, and times in milliseconds since its leader's last request.
    struct TestLease {
        state: LeaseState,
        start: Instant,
    }

    fn leader(term: u64) -> Vote {
        Vote::new_committed(term, term % 3)
    }

    impl TestLease {
        fn new() -> Self {
            let start = Instant::now();
            let mut lease = Self { state: LeaseState::new(&Settings::default(), start), start };
            lease.renew(5, 0);
            lease
        }

        fn at(&self, ms: u64) -> Instant {
            self.start + Duration::from_millis(ms)
        }

        fn renew(&mut self, term: u64, ms: u64) {
            self.state.renew(leader(term), self.at(ms));
        }

        fn end(&mut self, term: u64, reason: LeaseEnd, ms: u64) {
            self.state.end(leader(term), reason, self.at(ms));
        }

        fn election_start_ms(&self) -> u128 {
            (self.state.election_start(ROUND_TRIP, 4 * ROUND_TRIP) - self.start).as_millis()
        }
    }

    #[test]
    fn lease_ends_before_the_election_begins() {
        let mut lease = TestLease::new();
        lease.renew(5, 100);
        lease.renew(4, 400);
        assert_eq!([600, 601].map(|ms| lease.state.is_valid(lease.at(ms))), [true, false]);
        assert_eq!(lease.election_start_ms(), 1_130);
    }

    #[test]
    fn ended_lease_is_renewed_only_by_later_requests() {
        let mut lease = TestLease::new();
        lease.end(4, LeaseEnd::Crash, 5);
        assert!(lease.state.is_valid(lease.at(6)), "an earlier leader has crashed");
        lease.end(5, LeaseEnd::Crash, 10);
        lease.renew(5, 400);
        assert!(!lease.state.is_valid(lease.at(400)));
        assert_eq!(lease.election_start_ms(), 10);
        lease.renew(5, 600);
        assert!(lease.state.is_valid(lease.at(600)));
        lease.end(5, LeaseEnd::Transfer, 700);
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
        lease.end(5, LeaseEnd::Transfer, 1);
        lease.renew(6, 2);
        lease.end(6, LeaseEnd::Crash, 3);
        lease.renew(7, 4);
        lease.renew(8, 2_000);
        assert_eq!(lease.state.loss_times, [lease.at(2_000)]);
    }
}
