//! The state machine that decides when this node follows, campaigns, leads and resigns. Raft's safety does not depend on it.
//!
//! 1. A node that hears its leader elects no other ([`Lease`]). Without one it asks for pre-votes in its turn ([`Campaign`]).
//! 2. A leader sends heartbeats only while it makes progress ([`TermProgress::failure`]). Without progress it resigns, also if it
//!    knows no successor: the others may reach each other.
//! 3. A leader that makes progress resigns only on request, and only for a successor that can be elected.
//! 4. A node that has failed as the leader campaigns after all others for a while. It declines to be a successor, unless it has
//!    resigned for brokers: they may reach the next leader even less.
//! 5. A node that resigns again for the same reason waits longer, because the last change has not helped.
//!
//! openraft cannot cancel a resignation: the leader accepts no more entries in its term. If nobody else is elected, it ends that term
//! itself and campaigns again, since it may be the only voter that can win.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::campaign::{Campaign, Turns};
use super::lease::{Lease, LeaseEnd};
use super::progress::{QuorumProgress, TermProgress};
use super::time_limits::TimeLimits;
use crate::quorum::openraft_config::REMOVED_LEADER_DELAY;
use crate::quorum::openraft_types::Vote;
use yakt_core::base::time_and_random::RandomSource;

/// The longest time between two steps.
const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// A leader that shuts down looks for a successor at this interval.
const SHUTDOWN_STEP_INTERVAL: Duration = Duration::from_millis(2);
/// So many resignations are remembered.
const RESIGNATIONS_MAX: usize = 16;
/// A node leads for so many broker sessions before it resigns for brokers, by the number of times that it has lately done so. Each
/// election restarts the sessions, so only a leader that stays fences dead brokers.
const SESSIONS_BEFORE_RESIGNATION: [u32; 4] = [0, 0, 2, 4];
/// Those resignations count for so many sessions.
const REMEMBERED_SESSIONS: u32 = 32;

/// What happens between two steps.
#[derive(Clone, Debug)]
pub(crate) enum LeadershipEvent {
    /// A request of the leader with this vote has arrived.
    LeaderRequest(Vote),
    LeaseEnded(Vote, LeaseEnd),
    /// Another part of the node asks this leader to resign, and repeats that for as long as its reason holds.
    Resign(ResignReason),
}

/// Why a leader resigns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ResignReason {
    // The leader makes no progress.
    NoMajority,
    SlowDisk,
    StuckEntries,
    // These are requests.
    /// Brokers reach these voters, and not the leader.
    UnreachedByBrokers(Vec<u64>),
    UnreachedByVoters,
    DifferentState,
    ControllerStuck,
    Shutdown,
}

/// The node at the time of a step.
#[derive(Clone, Debug)]
pub(super) struct NodeSituation {
    /// openraft's vote. It is on the disk.
    pub(super) vote: Vote,
    /// The newest vote, also while it is being written.
    pub(super) newest_vote: Option<Vote>,
    /// Whether the membership, the hard state and the state hash allow this node to lead.
    pub(super) may_campaign: bool,
    pub(super) other_voters: Vec<u64>,
    /// Present while this node is openraft's leader.
    pub(super) quorum: Option<QuorumProgress>,
    pub(super) limits: TimeLimits,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LeadershipAction {
    AskForPreVotes,
    /// The only voter needs no pre-vote.
    ElectSelf,
    SendHeartbeats,
    /// Sends Hello to all members. That shows whether voters with slow disks live. And an initial voter that returns without its
    /// directory, and that no node calls, would create a second quorum.
    GreetMembers,
    /// Brokers get answers until [`TimeLimits::contact`] after this time.
    NoteContact(Instant),
    /// Waiting requests fail, and no more are proposed in this term.
    ReportLostMajority,
    Resign {
        reason: ResignReason,
        successor: u64,
    },
    EndOwnTerm,
    /// A leader that has removed itself has named its successor by now.
    LeaveQuorum,
}

#[derive(Debug)]
pub(super) enum Role {
    /// It has a leader, or must not lead.
    Follower,
    Candidate(Campaign),
    Leader(Box<LeaderTerm>),
}

#[derive(Debug)]
pub(super) struct LeaderTerm {
    vote: Vote,
    elected_at: Instant,
    pub(super) progress: TermProgress,
    next_heartbeat_at: Instant,
    /// The request to resign, and when it was made.
    request: Option<(ResignReason, Instant)>,
    pub(super) resigned_at: Option<Instant>,
    removed_at: Option<Instant>,
    has_reported_lost_majority: bool,
}

#[derive(Debug)]
pub(super) struct LeadershipMachine {
    local_id: u64,
    pub(super) role: Role,
    pub(super) lease: Lease,
    /// Those of the last step.
    pub(super) limits: TimeLimits,
    /// The newest first.
    resignations: VecDeque<(ResignReason, Instant)>,
    /// The newest vote and the leader at the last step.
    last_votes: (Option<Vote>, Option<Vote>),
    random: RandomSource,
}

impl ResignReason {
    /// The end of a sentence about the leader.
    pub(crate) fn text(&self) -> &'static str {
        match self {
            Self::NoMajority => "no majority of the voters responds",
            Self::SlowDisk => "its disk is much slower than those of the other voters",
            Self::StuckEntries => "its entries do not reach a majority of the voters",
            Self::UnreachedByBrokers(_) => "most brokers reach other controllers, but not this one",
            Self::UnreachedByVoters => "no other controller can connect to it",
            Self::DifferentState => "its state differs from that of the other voters",
            Self::ControllerStuck => "it cannot confirm its leadership",
            Self::Shutdown => "it shuts down",
        }
    }

    pub(super) fn is_about_brokers(&self) -> bool {
        matches!(self, Self::UnreachedByBrokers(_))
    }
}

impl LeadershipAction {
    fn begins_election(&self) -> bool {
        matches!(self, Self::AskForPreVotes | Self::ElectSelf | Self::EndOwnTerm)
    }
}

impl LeadershipMachine {
    /// `vote` is the one with which the node has started.
    pub(super) fn new(
        local_id: u64,
        vote: Option<Vote>,
        limits: TimeLimits,
        random: RandomSource,
        now: Instant,
    ) -> Self {
        let (role, lease, resignations) = (Role::Follower, Lease::new(now), VecDeque::new());
        Self { local_id, role, lease, limits, resignations, last_votes: (vote, None), random }
    }

    pub(super) fn handle_event(&mut self, event: LeadershipEvent, now: Instant) {
        match (event, &mut self.role) {
            (LeadershipEvent::LeaderRequest(vote), _) => self.lease.renew(vote, &self.limits, now),
            (LeadershipEvent::LeaseEnded(vote, reason), _) => self.lease.end(vote, reason, now),
            (LeadershipEvent::Resign(reason), Role::Leader(term)) => {
                // A shutdown is requested only once, so no later request may replace it.
                if !term.is_shutting_down() {
                    term.request = Some((reason, now));
                }
            }
            (LeadershipEvent::Resign(_), _) => {}
        }
    }

    /// Returns what to do, and the time of the next step unless an event or a change of openraft's role comes before.
    pub(super) fn step(
        &mut self,
        node: &NodeSituation,
        now: Instant,
    ) -> (Vec<LeadershipAction>, Instant) {
        self.limits = node.limits;
        let mut actions = Vec::new();
        // A leader whose disk hangs cannot store the vote for its successor, and remains openraft's leader.
        let knows_no_successor = self.lease.leader_vote <= Some(node.vote);
        let wake_at = match node.quorum.as_ref().filter(|_| knows_no_successor) {
            Some(quorum) => self.lead(node, quorum, now, &mut actions),
            None => self.follow_or_campaign(node, now, &mut actions),
        };
        debug_assert!(
            node.may_campaign || !actions.iter().any(LeadershipAction::begins_election),
            "a node that must not lead begins no election"
        );
        self.last_votes = (node.newest_vote, self.lease.leader_vote);
        (actions, wake_at.unwrap_or(now + STEP_INTERVAL).min(now + STEP_INTERVAL))
    }

    /// Whether this node, whose vote is `vote`, has a living leader. A leader counts itself until it resigns.
    pub(super) fn has_leader(&self, vote: Vote, now: Instant) -> bool {
        let is_elected = vote.committed && vote.leader_id.voted_for == self.local_id;
        if !is_elected {
            let is_known = vote.committed && self.lease.leader_vote >= Some(vote);
            return is_known && self.lease.is_valid(&self.limits, now);
        }
        match &self.role {
            Role::Leader(term) if term.vote == vote => term.resigned_at.is_none(),
            // It has won since the last step, unless it has led with this vote before.
            _ => self.lease.leader_vote < Some(vote),
        }
    }

    /// Whether this node campaigns when a leader names it as its successor (rule 4).
    pub(super) fn accepts_succession(&self, now: Instant) -> bool {
        self.recent_resignations(self.limits.stand_back, now).all(ResignReason::is_about_brokers)
    }

    /// The reasons for which this node has resigned within this time, the newest first.
    pub(super) fn recent_resignations(
        &self,
        time: Duration,
        now: Instant,
    ) -> impl Iterator<Item = &ResignReason> {
        self.resignations.iter().filter(move |(_, at)| now - *at <= time).map(|(reason, _)| reason)
    }

    /// A step of a node that does not lead (rule 1). Returns when it asks for pre-votes next.
    fn follow_or_campaign(
        &mut self,
        node: &NodeSituation,
        now: Instant,
        actions: &mut Vec<LeadershipAction>,
    ) -> Option<Instant> {
        // It has heard a leader lately, has just started, or gives a named successor its time.
        let awaits_leader = self.lease.election_start(&self.limits) > now;
        let mut campaign = self.take_campaign(node, awaits_leader, now);
        let is_only_voter = node.other_voters.is_empty();
        // openraft would ask only after the sync, and so end the election that this vote decides.
        let is_syncing_vote = node.newest_vote > Some(node.vote);

        let mut attempt_at = None;
        if node.may_campaign && is_only_voter {
            // A leader that has removed itself has to commit that first.
            let leader = self.lease.leader_vote.map(|vote| vote.leader_id.voted_for);
            let follows_another = awaits_leader && leader.is_some_and(|id| id != self.local_id);
            if !follows_another {
                actions.push(LeadershipAction::ElectSelf);
            }
        } else if node.may_campaign && !is_syncing_vote {
            let turns = self.turns(node, now);
            if campaign.next_attempt(turns, &self.limits) <= now {
                debug_assert!(!awaits_leader, "rule 1");
                actions.push(LeadershipAction::AskForPreVotes);
                campaign.note_attempt(now);
            }
            attempt_at = Some(campaign.next_attempt(turns, &self.limits));
        }

        // A node that must not lead counts the elections too, for the time when it may.
        if !awaits_leader || campaign.is_election_running() {
            self.role = Role::Candidate(campaign);
        }
        attempt_at
    }

    /// Makes this node a follower, and returns its campaign with what has happened since the last
    /// step. A campaign ends with a new leader, or if the old one is heard before any election.
    fn take_campaign(
        &mut self,
        node: &NodeSituation,
        awaits_leader: bool,
        now: Instant,
    ) -> Campaign {
        let (last_vote, last_leader) = self.last_votes;
        let leader = self.lease.leader_vote;
        let goes_on = |campaign: &Campaign| {
            leader == last_leader && (!awaits_leader || campaign.is_election_running())
        };
        let mut campaign = match std::mem::replace(&mut self.role, Role::Follower) {
            Role::Candidate(campaign) if goes_on(&campaign) => campaign,
            _ => Campaign::default(),
        };
        let has_election_begun = node.newest_vote != last_vote && node.newest_vote > leader;
        if has_election_begun {
            campaign.note_election(now, self.random.below(100) as u32);
        }
        campaign
    }

    /// The place of this node among the voters that can replace the last leader.
    fn turns(&self, node: &NodeSituation, now: Instant) -> Turns {
        let last_leader = self.lease.leader_vote.map(|vote| vote.leader_id.voted_for);
        let rivals = || node.other_voters.iter().filter(|id| Some(**id) != last_leader);
        let lease_end = self.lease.end.map(|(reason, _)| reason);
        // A named successor that lacks entries of the leader needs an ordinary election, and has the first turn.
        let order = |id: u64| (lease_end != Some(LeaseEnd::Transfer(id)), id);
        let has_crashed = lease_end == Some(LeaseEnd::Crash);
        let mut turns = Turns {
            rank: rivals().filter(|id| order(**id) < order(self.local_id)).count() as u32,
            voter_count: rivals().count() as u32 + 1,
            start: self.lease.election_start(&self.limits),
            election_time_min: if has_crashed { Duration::ZERO } else { self.limits.lease / 2 },
        };

        // Rule 4: its fault may last, so all other voters get their turns first.
        let has_resigned = self.recent_resignations(self.limits.stand_back, now).next().is_some();
        if has_resigned {
            turns.start += self.limits.lease + self.limits.turn * turns.voter_count;
        }
        turns
    }

    fn lead(
        &mut self,
        node: &NodeSituation,
        quorum: &QuorumProgress,
        now: Instant,
        actions: &mut Vec<LeadershipAction>,
    ) -> Option<Instant> {
        let limits = self.limits;
        let mut term = match std::mem::replace(&mut self.role, Role::Follower) {
            Role::Leader(term) if term.vote == node.vote => term,
            _ => {
                self.lease.renew(node.vote, &limits, now);
                Box::new(LeaderTerm::new(node.vote, now))
            }
        };
        term.progress.update(quorum, term.elected_at, &limits, now);
        term.report_contact(&limits, now, actions);

        if let Some(resigned_at) = term.resigned_at {
            let is_successor_overdue = now - resigned_at > limits.succession;
            if is_successor_overdue && node.may_campaign {
                actions.push(LeadershipAction::EndOwnTerm);
            }
        } else if let Some((reason, successor)) = self.choose_resignation(&mut term, quorum, now) {
            debug_assert_ne!(successor, self.local_id, "a leader does not succeed itself");
            term.resigned_at = Some(now);
            self.lease.end(term.vote, LeaseEnd::Transfer(successor), now);
            // A shutdown is not a failure, so it does not count for rules 4 and 5.
            if reason != ResignReason::Shutdown {
                self.resignations.push_front((reason.clone(), now));
                self.resignations.truncate(RESIGNATIONS_MAX);
            }
            actions.push(LeadershipAction::Resign { reason, successor });
        } else if quorum.has_followers && now >= term.next_heartbeat_at {
            term.next_heartbeat_at = now + limits.heartbeat;
            actions.push(LeadershipAction::SendHeartbeats);
        }

        // A leader that has removed itself stays until openraft has named its successor.
        term.removed_at = quorum.is_removed.then(|| term.removed_at.unwrap_or(now));
        let hand_over_time = REMOVED_LEADER_DELAY + limits.heartbeat;
        if term.removed_at.is_some_and(|removed_at| now - removed_at > hand_over_time) {
            actions.push(LeadershipAction::LeaveQuorum);
        }

        let wake_at = if term.is_shutting_down() {
            now + SHUTDOWN_STEP_INTERVAL
        } else {
            term.next_heartbeat_at
        };
        self.role = Role::Leader(term);
        Some(wake_at).filter(|wake_at| *wake_at > now)
    }

    /// The reason to resign now, and the successor.
    fn choose_resignation(
        &self,
        term: &mut LeaderTerm,
        quorum: &QuorumProgress,
        now: Instant,
    ) -> Option<(ResignReason, u64)> {
        // Rule 2: without progress any other voter will do. The only voter never resigns.
        let limits = &self.limits;
        let reasons = self.recent_resignations(limits.memory, now);
        let stall_count =
            reasons.filter(|reason| **reason == ResignReason::StuckEntries).count() as u32;
        if let Some(reason) = term.progress.failure(quorum, stall_count, limits, now) {
            return Some((reason, quorum.likeliest_successor(limits)?));
        }

        // The reason of a request that is no longer repeated has ended.
        if !term.is_shutting_down() {
            term.request.take_if(|(_, requested_at)| now - *requested_at > limits.silence);
        }

        // Rule 3: a working leader must not be exchanged for a time without any.
        let (reason, _) = term.request.as_ref()?;
        let successor = match reason {
            // This node will not be there for a second election, so the successor needs all entries.
            ResignReason::Shutdown => quorum.electable_voter(quorum.last_index, |_| true),
            ResignReason::UnreachedByBrokers(_) if !self.may_resign_for_brokers(term, now) => None,
            ResignReason::UnreachedByBrokers(reached_voters) => {
                quorum.electable_voter(quorum.commit_index, |id| reached_voters.contains(&id))
            }
            _ => quorum.electable_voter(quorum.commit_index, |_| true),
        };
        Some((reason.clone(), successor?))
    }

    /// Whether this node has led for long enough after its earlier resignations (rule 5).
    fn may_resign_for_brokers(&self, term: &LeaderTerm, now: Instant) -> bool {
        let session = self.limits.session;
        let reasons = self.recent_resignations(session * REMEMBERED_SESSIONS, now);
        let count = reasons.filter(|reason| reason.is_about_brokers()).count();
        let last_row = SESSIONS_BEFORE_RESIGNATION.len() - 1;
        now - term.elected_at >= session * SESSIONS_BEFORE_RESIGNATION[count.min(last_row)]
    }
}

impl LeaderTerm {
    fn new(vote: Vote, now: Instant) -> Self {
        Self {
            vote,
            elected_at: now,
            progress: TermProgress::new(now),
            next_heartbeat_at: now,
            request: None,
            resigned_at: None,
            removed_at: None,
            has_reported_lost_majority: false,
        }
    }

    fn is_shutting_down(&self) -> bool {
        matches!(self.request, Some((ResignReason::Shutdown, _)))
    }

    fn report_contact(
        &mut self,
        limits: &TimeLimits,
        now: Instant,
        actions: &mut Vec<LeadershipAction>,
    ) {
        actions.push(LeadershipAction::NoteContact(self.progress.contact_at));
        if now - self.progress.contact_at > limits.lease {
            actions.push(LeadershipAction::GreetMembers);
        }
        if !self.progress.has_contact(limits, now) && !self.has_reported_lost_majority {
            self.has_reported_lost_majority = true;
            actions.push(LeadershipAction::ReportLostMajority);
        }
    }
}

#[cfg(test)]
mod tests;
