//! Transfers leadership to another voter, and resigns.
//!
//! openraft cannot cancel a transfer within its term: the leader accepts no more entries, whether the chosen voter
//! takes over or not. So leadership goes only to a voter that can win: it answers now, its log has the leader's last
//! entry, and a majority answers to elect it. If there is none, a leader that wants to resign waits for the others to
//! catch up. Only if nothing is committed meanwhile does it stop sending, once in a term, so that they elect another
//! leader.

use std::sync::Mutex;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant, Raft};

use super::leader_lease::{LeaderLease, LeaseEnd};
use crate::locks::lock;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::latencies::Latencies;
use crate::quorum::openraft_types::TypeConfig;
use crate::quorum::peers::link_progress::PeerLinks;

/// How long a leader that shuts down waits for an up-to-date voter, beside the measured time of a round.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(300);
/// How long it waits for the new leader, beside the measured time of a round.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);
/// The measured time adds no more than this to either wait, so that a slow disk does not delay a shutdown for long.
const ROUND_TIME_MAX: Duration = Duration::from_secs(4);
/// How often it checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);
/// A voter that acknowledged within this many heartbeats and two of its response times is reachable.
const FRESH_HEARTBEATS: u32 = 4;

/// Transfers leadership away from this node.
pub(crate) struct LeadershipTransfer {
    raft: Raft<TypeConfig, StateMachine>,
    lease: LeaderLease,
    links: PeerLinks,
    latencies: Latencies,
    /// A voter that acknowledged within this time is reachable, if it responds quickly.
    ack_timeout: Duration,
    last_attempt: Mutex<ResignAttempt>,
}

/// The voters that must be able to elect a successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Electorate {
    /// This node can store a vote and send entries.
    All,
    /// This node is of no use to its successor.
    Others,
}

impl LeadershipTransfer {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        lease: LeaderLease,
        links: PeerLinks,
        latencies: Latencies,
        heartbeat: Duration,
    ) -> Self {
        let ack_timeout = heartbeat * FRESH_HEARTBEATS;
        Self { raft, lease, links, latencies, ack_timeout, last_attempt: Mutex::default() }
    }

    /// Transfers leadership to a voter that can win, and waits for one if necessary. Returns whether it was
    /// transferred; `false` also if this node does not lead.
    pub(crate) async fn transfer_leadership(&self) -> bool {
        if self.raft.voter_ids().count() < 2 {
            return false;
        }
        let find_target = tokio::time::timeout(CATCH_UP_TIMEOUT + self.round_time(), async {
            loop {
                let progress = self.quorum_progress()?;
                if let Some(voter) = progress.ready_voter() {
                    return Some(voter);
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        });
        match find_target.await {
            Ok(Some(voter)) => {
                tracing::info!("leadership is transferred to node {voter}");
                self.transfer_to_voter(voter).await
            }
            Ok(None) => false,
            Err(_) => {
                tracing::info!("no voter is up to date: the others will elect a leader");
                false
            }
        }
    }

    /// Resigns if that helps the quorum. It is called repeatedly while this node leads and cannot continue.
    pub(crate) async fn resign(&self) {
        let Some(current_progress) = self.quorum_progress() else { return };
        let (action, is_first) = {
            let mut last_attempt = lock(&self.last_attempt);
            let is_first = last_attempt.term != current_progress.term;
            let action = choose_action(&current_progress, &last_attempt);
            *last_attempt = ResignAttempt {
                term: current_progress.term,
                commit_index: current_progress.commit_index,
                has_resigned: !matches!(action, ResignAction::Wait),
            };
            (action, is_first)
        };
        match action {
            ResignAction::Done => {}
            ResignAction::Wait if is_first => tracing::warn!(
                "waiting to resign leadership of epoch {}: no follower is up to date",
                current_progress.term
            ),
            ResignAction::Wait => {}
            ResignAction::TransferTo(voter) => {
                tracing::warn!(
                    "resigned leadership of epoch {} in favour of node {voter}",
                    current_progress.term
                );
                self.transfer_to_voter(voter).await;
            }
            ResignAction::StepDown(voter) => {
                tracing::warn!("resigned leadership of epoch {}", current_progress.term);
                self.transfer_to_voter(voter).await;
            }
        }
    }

    /// Resigns for this reason, if a wanted voter has all committed entries and can be elected. Returns whether it did.
    pub(crate) async fn resign_for(
        &self,
        reason: &str,
        electorate: Electorate,
        is_wanted: impl Fn(u64) -> bool,
    ) -> bool {
        let Some(progress) = self.quorum_progress() else { return false };
        let Some(voter) = progress.successor(electorate, is_wanted) else { return false };
        let QuorumProgress { term, commit_index, .. } = progress;
        {
            let mut last_attempt = lock(&self.last_attempt);
            if last_attempt.term == term && last_attempt.has_resigned {
                return false;
            }
            *last_attempt = ResignAttempt { term, commit_index, has_resigned: true };
        }
        tracing::warn!(
            "this node resigns from epoch {term} in favour of node {voter}, because {reason}"
        );
        self.name_successor(voter).await
    }

    fn round_time(&self) -> Duration {
        self.latencies.round_time().min(ROUND_TIME_MAX)
    }

    /// The progress of the voters; `None` if this node does not lead.
    fn quorum_progress(&self) -> Option<QuorumProgress> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let heartbeats = metrics.heartbeat.as_ref()?;
        let match_ids = metrics.replication.as_ref()?;
        let membership = metrics.membership_config.membership();
        let voter = |id: u64| {
            let last_ack_time = heartbeats.get(&id).and_then(Option::as_ref);
            let match_index = match_ids.get(&id).and_then(Option::as_ref);
            let ack_timeout =
                self.ack_timeout + self.links.with_link(id, |link| link.response_time()) * 2;
            VoterProgress {
                id,
                is_responsive: id == metrics.id
                    || last_ack_time.is_some_and(|ack_time| ack_time.elapsed() <= ack_timeout),
                may_lead: self.latencies.identities.may_lead(id),
                match_index: match_index.map(|match_index| match_index.index),
            }
        };
        let voter_sets = membership.get_joint_config().iter();
        Some(QuorumProgress {
            local_id: metrics.id,
            term: metrics.current_term,
            last_index: metrics.last_log_index,
            commit_index: metrics.local_committed.map(|committed| committed.index),
            voter_sets: voter_sets
                .map(|voter_set| voter_set.iter().map(|id| voter(*id)).collect())
                .collect(),
        })
    }

    /// Stops leading, and tells the voters who should lead. Returns whether raft still runs.
    async fn name_successor(&self, voter: u64) -> bool {
        let vote = self.raft.server_metrics().borrow_watched().vote;
        if vote.leader_id.voted_for == self.latencies.identities.local_key().node_id {
            self.lease.end(vote, LeaseEnd::Transfer);
        }
        self.raft.trigger().transfer_leader(voter).await.is_ok()
    }

    /// The same, and waits for the next term. Returns whether it has begun.
    async fn transfer_to_voter(&self, voter: u64) -> bool {
        let mut metrics = self.raft.server_metrics();
        let term = metrics.borrow_watched().vote.leader_id.term;
        if !self.name_successor(voter).await {
            return false;
        }
        let term_change = tokio::time::timeout(TRANSFER_TIMEOUT + self.round_time(), async {
            while metrics.borrow_and_update().vote.leader_id.term == term {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        });
        term_change.await.is_ok()
    }
}

/// What a leader knows about the voters.
#[derive(Debug)]
struct QuorumProgress {
    local_id: u64,
    term: u64,
    /// Index of the last entry of the leader's log.
    last_index: Option<u64>,
    commit_index: Option<u64>,
    /// The voters; two sets during a change of the voters.
    voter_sets: Vec<Vec<VoterProgress>>,
}

#[derive(Clone, Copy, Debug)]
struct VoterProgress {
    id: u64,
    is_responsive: bool,
    /// Whether its state is not known to differ from that of the other voters.
    may_lead: bool,
    /// Index up to which its log is known to match the leader's.
    match_index: Option<u64>,
}

impl QuorumProgress {
    /// A voter that would win an election now.
    fn ready_voter(&self) -> Option<u64> {
        let is_caught_up =
            |voter: &&VoterProgress| voter.is_responsive && voter.match_index >= self.last_index;
        let target = self.other_voters().filter(|voter| voter.may_lead).find(is_caught_up)?;
        self.voter_sets.iter().all(|voter_set| is_majority(voter_set)).then_some(target.id)
    }

    /// The wanted voter with the longest log, if it has all committed entries and this electorate has a majority.
    fn successor(&self, electorate: Electorate, is_wanted: impl Fn(u64) -> bool) -> Option<u64> {
        let can_vote = |voter: &&VoterProgress| {
            voter.is_responsive && (electorate == Electorate::All || voter.id != self.local_id)
        };
        let has_majority = |voter_set: &Vec<VoterProgress>| {
            2 * voter_set.iter().filter(can_vote).count() > voter_set.len()
        };
        let candidates = self.other_voters().filter(|voter| {
            voter.is_responsive && voter.may_lead && voter.match_index >= self.commit_index
        });
        let candidate =
            candidates.filter(|voter| is_wanted(voter.id)).max_by_key(|voter| voter.match_index)?;
        self.voter_sets.iter().all(has_majority).then_some(candidate.id)
    }

    /// The voter that needs the fewest entries to win an election.
    fn best_candidate(&self) -> Option<u64> {
        let best_candidate = self
            .other_voters()
            .max_by_key(|voter| (voter.is_responsive, voter.may_lead, voter.match_index));
        best_candidate.map(|voter| voter.id)
    }

    fn other_voters(&self) -> impl Iterator<Item = &VoterProgress> {
        self.voter_sets.iter().flatten().filter(|voter| voter.id != self.local_id)
    }
}

fn is_majority(voter_set: &[VoterProgress]) -> bool {
    2 * voter_set.iter().filter(|voter| voter.is_responsive).count() > voter_set.len()
}

/// The last attempt of this node to resign.
#[derive(Debug, Default)]
struct ResignAttempt {
    term: u64,
    commit_index: Option<u64>,
    has_resigned: bool,
}

#[derive(Debug, PartialEq)]
enum ResignAction {
    TransferTo(u64),
    /// The other voters are catching up.
    Wait,
    /// The leader stops sending, so that the others elect one; the number is the likeliest candidate.
    StepDown(u64),
    /// The leader has resigned already, or is the only voter.
    Done,
}

fn choose_action(current_progress: &QuorumProgress, last_attempt: &ResignAttempt) -> ResignAction {
    if last_attempt.term == current_progress.term && last_attempt.has_resigned {
        return ResignAction::Done;
    }
    if let Some(voter) = current_progress.ready_voter() {
        return ResignAction::TransferTo(voter);
    }
    let Some(best_candidate) = current_progress.best_candidate() else {
        return ResignAction::Done;
    };
    let has_quorum = current_progress.voter_sets.iter().all(|voter_set| is_majority(voter_set));
    let is_progressing = last_attempt.term != current_progress.term
        || last_attempt.commit_index < current_progress.commit_index;
    if has_quorum && is_progressing {
        ResignAction::Wait
    } else {
        ResignAction::StepDown(best_candidate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Voter 1 leads with a log up to entry 9. `other_voters`: how far each voter has replicated, and whether it
    /// answers.
    fn sample_progress(other_voters: &[(Option<u64>, bool)]) -> QuorumProgress {
        let leader =
            VoterProgress { id: 1, may_lead: true, is_responsive: true, match_index: Some(9) };
        let other_voters =
            (2..).zip(other_voters).map(|(id, (match_index, is_responsive))| VoterProgress {
                id,
                may_lead: true,
                is_responsive: *is_responsive,
                match_index: *match_index,
            });
        QuorumProgress {
            local_id: 1,
            term: 4,
            last_index: Some(9),
            commit_index: Some(5),
            voter_sets: vec![std::iter::once(leader).chain(other_voters).collect()],
        }
    }

    fn resign_attempt(term: u64, commit_index: u64, has_resigned: bool) -> ResignAttempt {
        ResignAttempt { term, commit_index: Some(commit_index), has_resigned }
    }

    #[track_caller]
    fn assert_resign_action(
        other_voters: &[(Option<u64>, bool)],
        last_attempt: &ResignAttempt,
        expected: ResignAction,
    ) {
        assert_eq!(choose_action(&sample_progress(other_voters), last_attempt), expected);
    }

    #[test]
    fn successor_has_the_committed_entries_and_a_majority() {
        let successor = |voters: &[(Option<u64>, bool)], electorate| {
            sample_progress(voters).successor(electorate, |id| id != 4)
        };
        assert_eq!(successor(&[(Some(5), true), (Some(6), true)], Electorate::Others), Some(3));
        assert_eq!(successor(&[(Some(4), true), (Some(4), true)], Electorate::Others), None);
        let one_is_down = [(Some(9), true), (Some(9), false)];
        assert_eq!(successor(&one_is_down, Electorate::Others), None);
        assert_eq!(successor(&one_is_down, Electorate::All), Some(2));
        let unwanted_is_ahead = [(Some(6), true), (None, false), (Some(9), true), (Some(5), true)];
        assert_eq!(successor(&unwanted_is_ahead, Electorate::Others), Some(2));
        let mut progress = sample_progress(&[(Some(5), true), (Some(9), true)]);
        progress.voter_sets[0][2].may_lead = false;
        assert_eq!(progress.successor(Electorate::Others, |_| true), Some(2));
        assert_eq!(progress.ready_voter(), None);
    }

    #[test]
    fn transfer_target_must_be_electable() {
        let no_attempt = ResignAttempt::default();
        assert_resign_action(
            &[(Some(8), true), (Some(9), true)],
            &no_attempt,
            ResignAction::TransferTo(3),
        );
        assert_resign_action(
            &[(Some(9), false), (Some(9), true)],
            &no_attempt,
            ResignAction::TransferTo(3),
        );
        // It is up to date and answers, but no majority answers to elect it.
        let minority = [(Some(9), true), (None, false), (None, false), (None, false)];
        assert_eq!(sample_progress(&minority).ready_voter(), None);
        assert_resign_action(&minority, &no_attempt, ResignAction::StepDown(2));
    }

    #[test]
    fn leader_awaits_lagging_follower_while_commits_advance() {
        let lagging_voters = [(Some(7), true), (Some(8), true)];
        assert_resign_action(&lagging_voters, &ResignAttempt::default(), ResignAction::Wait);
        assert_resign_action(&lagging_voters, &resign_attempt(3, 5, true), ResignAction::Wait);
        assert_resign_action(&lagging_voters, &resign_attempt(4, 4, false), ResignAction::Wait);
        assert_resign_action(
            &lagging_voters,
            &resign_attempt(4, 5, false),
            ResignAction::StepDown(3),
        );
    }

    #[test]
    fn leader_without_responsive_followers_resigns_once() {
        let unresponsive_voters = [(Some(7), false), (Some(6), false)];
        assert_resign_action(
            &unresponsive_voters,
            &ResignAttempt::default(),
            ResignAction::StepDown(2),
        );
        assert_resign_action(&unresponsive_voters, &resign_attempt(4, 5, true), ResignAction::Done);
        assert_resign_action(&[], &ResignAttempt::default(), ResignAction::Done);
    }

    #[test]
    fn joint_config_needs_both_majorities() {
        let mut current_progress = sample_progress(&[(Some(9), true), (Some(9), true)]);
        let mut old_voters = current_progress.voter_sets[0].clone();
        old_voters.iter_mut().for_each(|voter| voter.is_responsive &= voter.id == 1);
        current_progress.voter_sets.push(old_voters);
        assert_eq!(current_progress.ready_voter(), None);
    }
}
