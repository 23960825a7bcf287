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
const READY_WITHIN: Duration = Duration::from_millis(300);
/// How long it waits for the new leader.
const TAKEN_WITHIN: Duration = Duration::from_millis(500);
/// How often it checks.
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// A voter that acknowledged within this many heartbeats is reachable.
const FRESH_HEARTBEATS: u32 = 4;

/// Transfers leadership away from this node.
pub(crate) struct LeadershipTransfer {
    raft: Raft<TypeConfig, StateMachine>,
    /// A voter that acknowledged within this time is reachable.
    fresh: Duration,
    last: Mutex<Attempt>,
}

impl LeadershipTransfer {
    pub(crate) fn new(raft: Raft<TypeConfig, StateMachine>, heartbeat: Duration) -> Self {
        let fresh = heartbeat * FRESH_HEARTBEATS;
        Self { raft, fresh, last: Mutex::default() }
    }

    /// Transfers leadership to a voter that can win, and waits for one if necessary. Returns whether it was
    /// transferred; `false` also if this node does not lead.
    pub(crate) async fn transfer_leadership(&self) -> bool {
        if self.raft.voter_ids().count() < 2 {
            return false;
        }
        let ready = tokio::time::timeout(READY_WITHIN, async {
            loop {
                let progress = self.quorum_progress()?;
                if let Some(voter) = progress.ready() {
                    return Some(voter);
                }
                tokio::time::sleep(LOOK_EVERY).await;
            }
        });
        match ready.await {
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
        let Some(now) = self.quorum_progress() else { return };
        let (choice, first) = {
            let mut last = lock(&self.last);
            let first = last.term != now.term;
            let choice = choose(&now, &last);
            *last = Attempt {
                term: now.term,
                committed: now.committed,
                given_up: !matches!(choice, Choice::Wait),
            };
            (choice, first)
        };
        match choice {
            Choice::Done => {}
            Choice::Wait if first => tracing::warn!(
                "waiting to resign leadership of epoch {}: no follower is up to date",
                now.term
            ),
            Choice::Wait => {}
            Choice::HandTo(voter) => {
                tracing::warn!(
                    "resigned leadership of epoch {} in favour of node {voter}",
                    now.term
                );
                self.transfer(voter).await;
            }
            Choice::FallSilent(voter) => {
                tracing::warn!("resigned leadership of epoch {}", now.term);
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
            let reached = matched.get(&id).and_then(Option::as_ref);
            VoterProgress {
                id,
                answers: id == metrics.id || acked.is_some_and(|at| at.elapsed() <= self.fresh),
                reached: reached.map(|reached| reached.index),
            }
        };
        let sets = membership.get_joint_config().iter();
        Some(QuorumProgress {
            me: metrics.id,
            term: metrics.current_term,
            last: metrics.last_log_index,
            committed: metrics.local_committed.map(|committed| committed.index),
            sets: sets.map(|set| set.iter().map(|id| voter(*id)).collect()).collect(),
        })
    }

    async fn transfer(&self, voter: u64) -> bool {
        let mut metrics = self.raft.server_metrics();
        let term = metrics.borrow_watched().vote.leader_id.term;
        if self.raft.trigger().transfer_leader(voter).await.is_err() {
            return false;
        }
        let taken = tokio::time::timeout(TAKEN_WITHIN, async {
            while metrics.borrow_and_update().vote.leader_id.term == term {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        });
        taken.await.is_ok()
    }
}

/// What a leader knows about the voters.
#[derive(Debug)]
struct QuorumProgress {
    me: u64,
    term: u64,
    /// Index of the last entry of the leader's log.
    last: Option<u64>,
    committed: Option<u64>,
    /// The voters; two sets during a change of the voters.
    sets: Vec<Vec<VoterProgress>>,
}

#[derive(Clone, Copy, Debug)]
struct VoterProgress {
    id: u64,
    answers: bool,
    /// Index up to which its log is known to match the leader's.
    reached: Option<u64>,
}

impl QuorumProgress {
    /// A voter that would win an election now.
    fn ready(&self) -> Option<u64> {
        let has_all = |voter: &&VoterProgress| voter.answers && voter.reached >= self.last;
        let ready = self.others().find(has_all)?;
        self.sets.iter().all(|set| is_majority(set)).then_some(ready.id)
    }

    /// The voter that needs the fewest entries to win an election.
    fn best(&self) -> Option<u64> {
        let best = self.others().max_by_key(|it| (it.answers, it.reached));
        best.map(|voter| voter.id)
    }

    fn others(&self) -> impl Iterator<Item = &VoterProgress> {
        self.sets.iter().flatten().filter(|it| it.id != self.me)
    }
}

fn is_majority(set: &[VoterProgress]) -> bool {
    2 * set.iter().filter(|voter| voter.answers).count() > set.len()
}

/// The last attempt of this node to resign.
#[derive(Debug, Default)]
struct Attempt {
    term: u64,
    committed: Option<u64>,
    given_up: bool,
}

#[derive(Debug, PartialEq)]
enum Choice {
    HandTo(u64),
    /// The other voters are catching up.
    Wait,
    /// The leader stops sending, so that the others elect one; the number is the likeliest candidate.
    FallSilent(u64),
    /// The leader has resigned already, or is the only voter.
    Done,
}

fn choose(now: &QuorumProgress, before: &Attempt) -> Choice {
    if before.term == now.term && before.given_up {
        return Choice::Done;
    }
    if let Some(voter) = now.ready() {
        return Choice::HandTo(voter);
    }
    let Some(best) = now.best() else {
        return Choice::Done;
    };
    let heard = now.sets.iter().all(|set| is_majority(set));
    let moves = before.term != now.term || before.committed < now.committed;
    if heard && moves { Choice::Wait } else { Choice::FallSilent(best) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Voter 1 leads with a log up to entry 9. `others`: how far each voter has replicated, and whether it
    /// answers.
    fn progress(others: &[(Option<u64>, bool)]) -> QuorumProgress {
        let own = VoterProgress { id: 1, answers: true, reached: Some(9) };
        let others = (2..).zip(others).map(|(id, (reached, answers))| VoterProgress {
            id,
            answers: *answers,
            reached: *reached,
        });
        QuorumProgress {
            me: 1,
            term: 4,
            last: Some(9),
            committed: Some(5),
            sets: vec![std::iter::once(own).chain(others).collect()],
        }
    }

    fn attempt(term: u64, committed: u64, given_up: bool) -> Attempt {
        Attempt { term, committed: Some(committed), given_up }
    }

    #[track_caller]
    fn check(others: &[(Option<u64>, bool)], before: &Attempt, expected: Choice) {
        assert_eq!(choose(&progress(others), before), expected);
    }

    #[test]
    fn leadership_goes_to_who_can_win() {
        let never = Attempt::default();
        check(&[(Some(8), true), (Some(9), true)], &never, Choice::HandTo(3));
        check(&[(Some(9), false), (Some(9), true)], &never, Choice::HandTo(3));
        // It is up to date and answers, but no majority answers to elect it.
        let few = [(Some(9), true), (None, false), (None, false), (None, false)];
        assert_eq!(progress(&few).ready(), None);
        check(&few, &never, Choice::FallSilent(2));
    }

    #[test]
    fn a_lagging_follower_is_waited_for_as_long_as_the_log_moves() {
        let lag = [(Some(7), true), (Some(8), true)];
        check(&lag, &Attempt::default(), Choice::Wait);
        check(&lag, &attempt(3, 5, true), Choice::Wait);
        check(&lag, &attempt(4, 4, false), Choice::Wait);
        check(&lag, &attempt(4, 5, false), Choice::FallSilent(3));
    }

    #[test]
    fn a_leader_without_responsive_followers_resigns_once() {
        let gone = [(Some(7), false), (Some(6), false)];
        check(&gone, &Attempt::default(), Choice::FallSilent(2));
        check(&gone, &attempt(4, 5, true), Choice::Done);
        check(&[], &Attempt::default(), Choice::Done);
    }

    #[test]
    fn while_voters_change_both_sets_must_answer() {
        let mut now = progress(&[(Some(9), true), (Some(9), true)]);
        let mut old = now.sets[0].clone();
        old.iter_mut().for_each(|voter| voter.answers &= voter.id == 1);
        now.sets.push(old);
        assert_eq!(now.ready(), None);
    }
}
