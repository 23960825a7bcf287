//! Asks for pre-votes while this node has no leader.
//!
//! Simultaneous candidates split the vote, so the voters ask in turns, in the order of their ids. A turn is as long as a candidate
//! needs to reach the voters on this disk and this network, and it doubles with each election that has no winner. A pre-vote changes
//! nothing, and openraft begins the election itself when a majority has granted it.

use std::time::Duration;

use anyhow::Result;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use openraft::{Raft, ServerState};
use tokio::time::{Instant, timeout_at};

use super::leader_lease::{LeaderLease, LeaseEnd};
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::latencies::Latencies;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::membership::skip_used_terms;
use crate::quorum::openraft_types::{TypeConfig, Vote};
use crate::quorum::peers::identity_check::PeerIdentities;
use crate::time_and_random::RandomSource;

/// How often the timer looks at the vote and the measured times while it waits.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// So many of the shortest turns fit into a heartbeat interval.
const TURNS_PER_HEARTBEAT: u32 = 4;
/// A voter asks so many times without a pause. The others may notice a crash a moment later than it does.
const QUICK_ATTEMPTS_MAX: u32 = 12;
/// The pause between later attempts, unless a round of turns is longer.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The longest pause between two attempts. The sync that made a turn long may have been the last slow one.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(4);
/// A leader that has resigned leaves the election to the others for this long.
const SUCCESSION_TIME: Duration = Duration::from_secs(5);
/// A turn doubles at most so many times.
const DOUBLINGS_MAX: u32 = 7;
/// Doubling makes no turn longer than this.
const DOUBLED_TURN_MAX: Duration = Duration::from_secs(8);

/// Begins the elections of this node.
pub(crate) struct ElectionTimer {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) identities: PeerIdentities,
    pub(crate) log: RaftLog,
    /// The vote with which this node has started.
    pub(crate) initial_vote: Option<Vote>,
    pub(crate) lease: LeaderLease,
    pub(crate) latencies: Latencies,
    /// The interval of the leader's heartbeats.
    pub(crate) heartbeat_interval: Duration,
    /// The shortest time that an election gets, unless the leader has crashed.
    pub(crate) election_time_min: Duration,
}

/// The place of this node among the voters that can replace the leader.
#[derive(Clone, Copy, Debug)]
struct Turns {
    /// The number of voters before it.
    rank: u32,
    voter_count: u32,
    /// The length of a turn without any latency.
    base_length: Duration,
    /// [`Latencies::round_time`].
    round_time: Duration,
    /// [`Latencies::election_time`].
    election_time: Duration,
}

/// What has happened since this node last had a leader.
#[derive(Debug, Default)]
struct Campaign {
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

impl ElectionTimer {
    /// Runs until the node stops.
    pub(crate) async fn run(self) {
        // `raft_role.rs` reports that raft has stopped.
        self.begin_elections().await.ok();
    }

    async fn begin_elections(&self) -> Result<()> {
        let random = RandomSource::from_entropy();
        let (mut campaign, mut last_vote) = (Campaign::default(), self.initial_vote);
        let mut unused_vote = self.initial_vote;
        let mut last_leader = self.lease.leader_vote();
        loop {
            let now = Instant::now();
            // The log has a vote as soon as it is being written; openraft's metrics have it only when it is on the disk.
            let vote = self.log.vote();
            let leader = self.lease.leader_vote();
            let (start, lease_end) = self.lease.election_start(&self.latencies);
            let has_leader = start > now && campaign.election_began_at.is_none();
            if std::mem::replace(&mut last_leader, leader) != leader || has_leader {
                campaign = Campaign::default();
            }
            if std::mem::replace(&mut last_vote, vote) != vote && vote > leader {
                campaign.note_election(now, random.below(100) as u32);
            }
            let mut wake_at = now + CHECK_INTERVAL;
            let is_leader =
                self.raft.server_metrics().borrow_watched().state == ServerState::Leader;
            if !self.identities.can_become_candidate() {
                // There is nothing to do.
            } else if is_leader {
                let has_resigned = lease_end.is_some() && vote == leader;
                if has_resigned && now > start + SUCCESSION_TIME + self.latencies.round_time() {
                    self.end_own_term(vote).await?;
                }
            } else if self.identities.other_voters().is_empty() {
                self.elect_single_voter(unused_vote.take()).await?;
            } else {
                let time_min = match lease_end {
                    Some(LeaseEnd::Crash) => Duration::ZERO,
                    _ => self.election_time_min,
                };
                let attempt_at = campaign.next_attempt(start, self.turns(leader), time_min);
                if attempt_at <= now {
                    self.ask_for_pre_votes(vote).await?;
                    campaign.note_attempt(now);
                    continue;
                }
                wake_at = wake_at.min(attempt_at);
            }
            timeout_at(wake_at, self.lease.changed()).await.ok();
        }
    }

    fn turns(&self, leader: Option<Vote>) -> Turns {
        let local_id = self.identities.local_key().node_id;
        let mut other_voters = self.identities.other_voters();
        other_voters.retain(|id| leader.is_none_or(|leader| leader.leader_id.voted_for != *id));
        Turns {
            rank: other_voters.iter().filter(|id| **id < local_id).count() as u32,
            voter_count: other_voters.len() as u32 + 1,
            base_length: self.heartbeat_interval / TURNS_PER_HEARTBEAT,
            round_time: self.latencies.round_time(),
            election_time: self.latencies.election_time(),
        }
    }

    async fn ask_for_pre_votes(&self, vote: Option<Vote>) -> Result<()> {
        let local_id = self.identities.local_key().node_id;
        // openraft asks for none during its own lease. A transfer to another node only ends that lease.
        if let Some(vote) =
            vote.filter(|vote| vote.committed && vote.leader_id.voted_for != local_id)
        {
            let request = TransferLeaderRequest::new(vote, vote.leader_id.voted_for, None);
            self.raft.handle_transfer_leader(request).await?.ok();
        }
        self.raft.trigger().elect(true).await?;
        Ok(())
    }

    /// A leader that has resigned remains openraft's leader until it sees a later term, and so could never be elected again. It may be
    /// the only voter that can win. The vote in the next term names no node, and gives way to any leader of that term.
    async fn end_own_term(&self, vote: Option<Vote>) -> Result<()> {
        let (Some(vote), Some(last_log_id)) = (vote, self.log.last_log_id()) else { return Ok(()) };
        skip_used_terms::skip_past_term(&self.raft, vote.leader_id.term + 1, last_log_id).await
    }

    /// The only voter needs no turn. A vote for itself belongs to a running election, unless it is `initial_vote`.
    async fn elect_single_voter(&self, initial_vote: Option<Vote>) -> Result<()> {
        let local_id = self.identities.local_key().node_id;
        let needs_election = self.raft.with_raft_state(move |state| {
            let candidate = state.vote_ref().leader_id;
            let is_initial = initial_vote.is_some_and(|vote| vote.leader_id == candidate);
            state.membership_state.effective().voter_ids().eq([local_id])
                && (candidate.voted_for != local_id || is_initial)
        });
        if needs_election.await? {
            self.raft.trigger().elect(false).await?;
        }
        Ok(())
    }
}

impl Campaign {
    fn note_election(&mut self, now: Instant, jitter_percent: u32) {
        self.election_count = self.election_count.saturating_add(1);
        (self.election_began_at, self.attempted_at) = (Some(now), None);
        self.jitter_percent = jitter_percent;
    }

    fn note_attempt(&mut self, now: Instant) {
        self.attempt_count = self.attempt_count.saturating_add(1);
        self.attempted_at = Some(now);
    }

    /// When this node asks for pre-votes next, if it may do so from `start` on. An election gets at least `time_min`.
    fn next_attempt(&self, start: Instant, turns: Turns, time_min: Duration) -> Instant {
        let single_turn = turns.base_length + turns.round_time;
        let doubled = |time: Duration, count: u32| {
            (time * (1 << count.min(DOUBLINGS_MAX))).min(DOUBLED_TURN_MAX).max(time)
        };
        let turn = doubled(single_turn, self.election_count);
        // The first voter waits for a part of a turn, until the others have ended their leases.
        let first_turn = start + single_turn * turns.rank + turns.base_length / 4;
        let later_turn = match (self.attempted_at, self.election_began_at) {
            (Some(attempted_at), _) => {
                let is_quick = self.attempt_count < QUICK_ATTEMPTS_MAX;
                let pause_min = if is_quick { Duration::ZERO } else { RETRY_PAUSE };
                attempted_at + (single_turn * turns.voter_count).clamp(pause_min, RETRY_PAUSE_MAX)
            }
            (None, Some(began_at)) => {
                let first_time = turns.base_length * TURNS_PER_HEARTBEAT + turns.election_time;
                let election_time = doubled(first_time, self.election_count.saturating_sub(1));
                let jitter = turn * self.jitter_percent / 800;
                began_at + time_min.max(election_time) + turn * turns.rank + jitter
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
    fn next_attempts(campaign: &Campaign, start: Instant, round_ms: u64, min_ms: u64) -> [u128; 2] {
        [0, 1].map(|rank| {
            let turns = Turns {
                rank,
                voter_count: 2,
                base_length: Duration::from_millis(16),
                round_time: Duration::from_millis(round_ms),
                election_time: Duration::from_millis(round_ms),
            };
            (campaign.next_attempt(start, turns, Duration::from_millis(min_ms)) - start).as_millis()
        })
    }

    #[test]
    fn first_voter_asks_at_once_and_the_second_after_a_round() {
        let (campaign, start) = (Campaign::default(), Instant::now());
        assert_eq!(next_attempts(&campaign, start, 0, 0), [4, 20]);
        assert_eq!(next_attempts(&campaign, start, 3_000, 0), [4, 3_020]);
    }

    #[test]
    fn each_election_without_a_winner_doubles_the_turns() {
        let (mut campaign, start) = (Campaign::default(), Instant::now());
        campaign.note_election(start, 0);
        assert_eq!(next_attempts(&campaign, start, 0, 0), [64, 96]);
        assert_eq!(next_attempts(&campaign, start, 0, 500), [500, 532]);
        assert_eq!(next_attempts(&campaign, start, 484, 500), [548, 1_548]);
        campaign.note_election(start, 50);
        assert_eq!(next_attempts(&campaign, start, 0, 0), [132, 196]);
        (0..100).for_each(|_| campaign.note_election(start, 0));
        assert_eq!(next_attempts(&campaign, start, 484, 0), [8_000, 16_000]);
    }

    #[test]
    fn refused_pre_votes_are_repeated_quickly_at_first() {
        let (mut campaign, start) = (Campaign::default(), Instant::now());
        campaign.note_attempt(start);
        assert_eq!(next_attempts(&campaign, start, 0, 0), [32, 32]);
        (1..QUICK_ATTEMPTS_MAX).for_each(|_| campaign.note_attempt(start));
        assert_eq!(next_attempts(&campaign, start, 0, 0), [250, 250]);
        assert_eq!(next_attempts(&campaign, start, 3_000, 0), [4_000, 4_000]);
    }
}
