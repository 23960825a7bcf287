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

use crate::locks::lock;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::openraft_types::TypeConfig;

/// How long a leader that shuts down waits for an up-to-date voter.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(300);
/// How long it waits for the new leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);
/// How often it checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);
/// A voter that acknowledged within this many heartbeats is reachable.
const FRESH_HEARTBEATS: u32 = 4;

/// Transfers leadership away from this node.
pub(crate) struct LeadershipTransfer {
    raft: Raft<TypeConfig, StateMachine>,
    /// A voter that acknowledged within this time is reachable.
    ack_timeout: Duration,
    last_attempt: Mutex<ResignAttempt>,
}

impl LeadershipTransfer {
    pub(crate) fn new(raft: Raft<TypeConfig, StateMachine>, heartbeat: Duration) -> Self {
        let ack_timeout = heartbeat * FRESH_HEARTBEATS;
        Self { raft, ack_timeout, last_attempt: Mutex::default() }
    }

    /// Transfers leadership to a voter that can win, and waits for one if necessary. Returns whether it was
    /// transferred; `false` also if this node does not lead.
    pub(crate) async fn transfer_leadership(&self) -> bool {
        if self.raft.voter_ids().count() < 2 {
            return false;
        }
        let find_target = tokio::time::timeout(CATCH_UP_TIMEOUT, async {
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
                self.transfer(voter).await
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
        let Some(current) = self.quorum_progress() else { return };
        let (action, is_first) = {
            let mut last_attempt = lock(&self.last_attempt);
            let is_first = last_attempt.term != current.term;
            let action = choose_action(&current, &last_attempt);
            *last_attempt = ResignAttempt {
                term: current.term,
                committed: current.committed,
                has_resigned: !matches!(action, ResignAction::Wait),
            };
            (action, is_first)
        };
        match action {
            ResignAction::Done => {}
            ResignAction::Wait if is_first => tracing::warn!(
                "waiting to resign leadership of epoch {}: no follower is up to date",
                current.term
            ),
            ResignAction::Wait => {}
            ResignAction::TransferTo(voter) => {
                tracing::warn!(
                    "resigned leadership of epoch {} in favour of node {voter}",
                    current.term
                );
                self.transfer(voter).await;
            }
            ResignAction::StepDown(voter) => {
                tracing::warn!("resigned leadership of epoch {}", current.term);
                self.transfer(voter).await;
            }
        }
    }

    /// The progress of the voters; `None` if this node does not lead.
    fn quorum_progress(&self) -> Option<QuorumProgress> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let heartbeats = metrics.heartbeat.as_ref()?;
        let matched = metrics.replication.as_ref()?;
        let membership = metrics.membership_config.membership();
        let voter = |id: u64| {
            let acked = heartbeats.get(&id).and_then(Option::as_ref);
            let match_index = matched.get(&id).and_then(Option::as_ref);
            VoterProgress {
                id,
                is_responsive: id == metrics.id
                    || acked.is_some_and(|at| at.elapsed() <= self.ack_timeout),
                match_index: match_index.map(|match_index| match_index.index),
            }
        };
        let voter_sets = membership.get_joint_config().iter();
        Some(QuorumProgress {
            local_id: metrics.id,
            term: metrics.current_term,
            last_index: metrics.last_log_index,
            committed: metrics.local_committed.map(|committed| committed.index),
            voter_sets: voter_sets.map(|set| set.iter().map(|id| voter(*id)).collect()).collect(),
        })
    }

    async fn transfer(&self, voter: u64) -> bool {
        let mut metrics = self.raft.server_metrics();
        let term = metrics.borrow_watched().vote.leader_id.term;
        if self.raft.trigger().transfer_leader(voter).await.is_err() {
            return false;
        }
        let term_change = tokio::time::timeout(TRANSFER_TIMEOUT, async {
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
    committed: Option<u64>,
    /// The voters; two sets during a change of the voters.
    voter_sets: Vec<Vec<VoterProgress>>,
}

#[derive(Clone, Copy, Debug)]
struct VoterProgress {
    id: u64,
    is_responsive: bool,
    /// Index up to which its log is known to match the leader's.
    match_index: Option<u64>,
}

impl QuorumProgress {
    /// A voter that would win an election now.
    fn ready_voter(&self) -> Option<u64> {
        let is_caught_up =
            |voter: &&VoterProgress| voter.is_responsive && voter.match_index >= self.last_index;
        let target = self.others().find(is_caught_up)?;
        self.voter_sets.iter().all(|set| is_majority(set)).then_some(target.id)
    }

    /// The voter that needs the fewest entries to win an election.
    fn best_candidate(&self) -> Option<u64> {
        let best_candidate =
            self.others().max_by_key(|voter| (voter.is_responsive, voter.match_index));
        best_candidate.map(|voter| voter.id)
    }

    fn others(&self) -> impl Iterator<Item = &VoterProgress> {
        self.voter_sets.iter().flatten().filter(|voter| voter.id != self.local_id)
    }
}

fn is_majority(set: &[VoterProgress]) -> bool {
    2 * set.iter().filter(|voter| voter.is_responsive).count() > set.len()
}

/// The last attempt of this node to resign.
#[derive(Debug, Default)]
struct ResignAttempt {
    term: u64,
    committed: Option<u64>,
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

fn choose_action(current: &QuorumProgress, before: &ResignAttempt) -> ResignAction {
    if before.term == current.term && before.has_resigned {
        return ResignAction::Done;
    }
    if let Some(voter) = current.ready_voter() {
        return ResignAction::TransferTo(voter);
    }
    let Some(best_candidate) = current.best_candidate() else {
        return ResignAction::Done;
    };
    let has_quorum = current.voter_sets.iter().all(|set| is_majority(set));
    let is_progressing = before.term != current.term || before.committed < current.committed;
    if has_quorum && is_progressing {
        ResignAction::Wait
    } else {
        ResignAction::StepDown(best_candidate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Voter 1 leads with a log up to entry 9. `others`: how far each voter has replicated, and whether it
    /// answers.
    fn progress(others: &[(Option<u64>, bool)]) -> QuorumProgress {
        let leader = VoterProgress { id: 1, is_responsive: true, match_index: Some(9) };
        let others = (2..).zip(others).map(|(id, (match_index, is_responsive))| VoterProgress {
            id,
            is_responsive: *is_responsive,
            match_index: *match_index,
        });
        QuorumProgress {
            local_id: 1,
            term: 4,
            last_index: Some(9),
            committed: Some(5),
            voter_sets: vec![std::iter::once(leader).chain(others).collect()],
        }
    }

    fn attempt(term: u64, committed: u64, has_resigned: bool) -> ResignAttempt {
        ResignAttempt { term, committed: Some(committed), has_resigned }
    }

    #[track_caller]
    fn check(others: &[(Option<u64>, bool)], before: &ResignAttempt, expected: ResignAction) {
        assert_eq!(choose_action(&progress(others), before), expected);
    }

    #[test]
    fn transfer_target_must_be_electable() {
        let no_attempt = ResignAttempt::default();
        check(&[(Some(8), true), (Some(9), true)], &no_attempt, ResignAction::TransferTo(3));
        check(&[(Some(9), false), (Some(9), true)], &no_attempt, ResignAction::TransferTo(3));
        // It is up to date and answers, but no majority answers to elect it.
        let minority = [(Some(9), true), (None, false), (None, false), (None, false)];
        assert_eq!(progress(&minority).ready_voter(), None);
        check(&minority, &no_attempt, ResignAction::StepDown(2));
    }

    #[test]
    fn leader_awaits_lagging_follower_while_commits_advance() {
        let lagging = [(Some(7), true), (Some(8), true)];
        check(&lagging, &ResignAttempt::default(), ResignAction::Wait);
        check(&lagging, &attempt(3, 5, true), ResignAction::Wait);
        check(&lagging, &attempt(4, 4, false), ResignAction::Wait);
        check(&lagging, &attempt(4, 5, false), ResignAction::StepDown(3));
    }

    #[test]
    fn leader_without_responsive_followers_resigns_once() {
        let unresponsive = [(Some(7), false), (Some(6), false)];
        check(&unresponsive, &ResignAttempt::default(), ResignAction::StepDown(2));
        check(&unresponsive, &attempt(4, 5, true), ResignAction::Done);
        check(&[], &ResignAttempt::default(), ResignAction::Done);
    }

    #[test]
    fn joint_config_needs_both_majorities() {
        let mut current = progress(&[(Some(9), true), (Some(9), true)]);
        let mut old = current.voter_sets[0].clone();
        old.iter_mut().for_each(|voter| voter.is_responsive &= voter.id == 1);
        current.voter_sets.push(old);
        assert_eq!(current.ready_voter(), None);
    }
}
