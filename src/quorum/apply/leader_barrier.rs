//! Which node leads, and the leader barrier.
//!
//! openraft reports a leader as soon as a majority has voted. The new leader may not have applied yet what its
//! predecessor showed to brokers. So leadership is announced only when the first entry of its own term has been
//! *applied*: then everything that was committed before has been applied, too. Both events are handled under one lock,
//! and the later one announces the leader.

use std::sync::{Arc, Mutex};

use tokio::sync::mpsc;

use crate::controller::QuorumEvent;
use crate::ids::{Epoch, Voter};
use crate::locks::lock;
use crate::quorum::openraft_types::{epoch_of, kafka_id};
use crate::quorum::publisher::Publisher;
use crate::time_and_random::Clock;

/// The channel for events to the controller. It has no bound of its own, but at most `PENDING_OUTCOMES_MAX`
/// (`proposer.rs`) proposals can have an outcome waiting, and there are only a few other events.
pub(crate) type QuorumEventSender = mpsc::UnboundedSender<QuorumEvent>;

/// Clones share one state.
#[derive(Clone)]
pub(crate) struct Leadership(Arc<LeadershipInner>);

struct LeadershipInner {
    node_id: u64,
    clock: Arc<dyn Clock>,
    publisher: Publisher,
    events: QuorumEventSender,
    inner: Mutex<LeadershipState>,
}

#[derive(Default)]
struct LeadershipState {
    role: RaftRole,
    /// Term of the newest applied entry.
    applied_term: u64,
    /// The term that was announced as led by this node.
    announced_term: Option<u64>,
    voters: Arc<Vec<Voter>>,
}

/// What openraft reports about this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RaftRole {
    /// The newest known term.
    pub(crate) term: u64,
    /// Its leader, if known.
    pub(crate) leader: Option<u64>,
    /// This node has been removed from the quorum.
    pub(crate) is_removed: bool,
}

impl Leadership {
    pub(crate) fn new(
        node_id: u64,
        clock: Arc<dyn Clock>,
        publisher: Publisher,
        events: QuorumEventSender,
    ) -> Self {
        let inner = Mutex::default();
        Self(Arc::new(LeadershipInner { node_id, clock, publisher, events, inner }))
    }

    /// Handles a change of openraft's state.
    pub(crate) fn on_role_change(&self, role: RaftRole) {
        self.with_state(|shared, inner| {
            if inner.role == role {
                return;
            }
            inner.role = role;
            if role.leader == Some(shared.node_id) {
                // A majority has just voted for this node, so the check of the quorum contact starts now.
                shared.publisher.current().contact.note_acknowledgement(shared.clock.ticks());
            }
            if inner
                .announced_term
                .is_some_and(|term| role.term != term || role.leader != Some(shared.node_id))
            {
                inner.announced_term = None;
            }
            if inner.announced_term.is_none() {
                shared.publish(inner);
                let leader = role.leader.map(kafka_id);
                shared.send_event(QuorumEvent::Following { epoch: epoch_of(role.term), leader });
            }
            shared.announce(inner);
        });
    }

    /// Handles an entry of this term that was applied and published.
    pub(crate) fn on_applied(&self, term: u64) {
        self.with_state(|shared, inner| {
            if inner.applied_term != term {
                inner.applied_term = term;
                shared.announce(inner);
            }
        });
    }

    /// Handles a new voter set that was applied.
    pub(crate) fn on_voters(&self, voters: Vec<Voter>) {
        self.with_state(|shared, inner| {
            if *inner.voters != voters {
                inner.voters = Arc::new(voters.clone());
                shared.publish(inner);
                shared.send_event(QuorumEvent::Voters(voters));
            }
        });
    }

    /// The voters as last applied.
    pub(crate) fn current_voters(&self) -> Arc<Vec<Voter>> {
        self.with_state(|_, inner| Arc::clone(&inner.voters))
    }

    /// Reports that this node leads the term but a majority no longer answers.
    pub(crate) fn report_out_of_contact(&self, epoch: Epoch) {
        self.with_state(|shared, inner| {
            if inner.announced_term.map(epoch_of) == Some(epoch) {
                shared.send_event(QuorumEvent::OutOfContact { epoch });
            }
        });
    }

    /// The term that was announced as led by this node.
    pub(crate) fn leader_term(&self) -> Option<u64> {
        self.with_state(|_, inner| inner.announced_term)
    }

    /// The term whose leader is in contact, and whether this node is that leader.
    pub(crate) fn term_with_leader(&self) -> Option<(u64, bool)> {
        self.with_state(|shared, inner| {
            let is_leader = inner.role.leader? == shared.node_id;
            (!is_leader || inner.announced_term.is_some()).then_some((inner.role.term, is_leader))
        })
    }

    fn with_state<T>(&self, work: impl FnOnce(&LeadershipInner, &mut LeadershipState) -> T) -> T {
        work(&self.0, &mut lock(&self.0.inner))
    }
}

impl LeadershipInner {
    /// Announces the leadership if both conditions hold and it was not announced yet.
    fn announce(&self, inner: &mut LeadershipState) {
        let RaftRole { term, leader, .. } = inner.role;
        let is_leader = leader == Some(self.node_id) && inner.applied_term == term && term > 0;
        if !is_leader || inner.announced_term.is_some() {
            return;
        }
        inner.announced_term = Some(term);
        self.publish(inner);
        self.publisher.current().contact.note_acknowledgement(self.clock.ticks());
        let image = self.publisher.committed();
        self.send_event(QuorumEvent::Leading { epoch: epoch_of(term), image });
    }

    fn publish(&self, inner: &LeadershipState) {
        let RaftRole { term, leader, is_removed } = inner.role;
        let active = inner.announced_term.is_some();
        let local_id = kafka_id(self.node_id);
        let voters = if is_removed {
            Arc::new(inner.voters.iter().filter(|voter| voter.id != local_id).cloned().collect())
        } else {
            Arc::clone(&inner.voters)
        };
        self.publisher.edit(|published| {
            let quorum = &mut published.quorum;
            quorum.epoch = epoch_of(term);
            quorum.leader = leader.map(kafka_id);
            quorum.active = active;
            if !active {
                quorum.replicas = Arc::default();
            }
            quorum.voters = voters;
        });
    }

    fn send_event(&self, event: QuorumEvent) {
        // The receiver is gone only while the node stops.
        self.events.send(event).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feed::PublishedState;
    use crate::time_and_random::ManualClock;

    enum Step {
        Role(u64, Option<u64>),
        Applied(u64),
    }
    use Step::{Applied, Role as Changed};

    #[track_caller]
    fn check(steps: &[Step], expected: &[&str]) {
        let (events, mut receiver) = mpsc::unbounded_channel();
        let clock = Arc::new(ManualClock::default());
        let publisher = Publisher::new(PublishedState::default());
        let leadership = Leadership::new(1, clock, publisher.clone(), events);
        for step in steps {
            match *step {
                Changed(term, leader) => {
                    leadership.on_role_change(RaftRole { term, leader, is_removed: false })
                }
                Applied(term) => leadership.on_applied(term),
            }
        }
        let mut actual = Vec::new();
        while let Ok(event) = receiver.try_recv() {
            actual.push(match event {
                QuorumEvent::Leading { epoch, .. } => format!("leading {epoch}"),
                QuorumEvent::Following { epoch, leader } => {
                    format!("following {epoch} {}", leader.map_or(-1, |leader| leader.0))
                }
                other => panic!("{other:?}"),
            });
        }
        assert_eq!(actual, expected);
        let is_leader = actual.last().is_some_and(|last| last.starts_with("leading"));
        assert_eq!(publisher.current().quorum.active, is_leader);
        assert_eq!(leadership.leader_term().is_some(), is_leader);
    }

    #[test]
    fn leadership_starts_when_own_term_is_applied() {
        check(&[Changed(2, Some(1)), Applied(1)], &["following 2 1"]);
        check(&[Changed(2, Some(1)), Applied(2)], &["following 2 1", "leading 2"]);
        check(&[Applied(2), Changed(2, Some(1))], &["following 2 1", "leading 2"]);
        check(&[Changed(2, Some(1)), Applied(2), Applied(2)], &["following 2 1", "leading 2"]);
    }

    #[test]
    fn leadership_ends_with_term() {
        check(
            &[Changed(2, Some(1)), Applied(2), Changed(3, None), Changed(3, Some(2)), Applied(3)],
            &["following 2 1", "leading 2", "following 3 -1", "following 3 2"],
        );
        check(
            &[Changed(2, Some(1)), Applied(2), Changed(4, Some(1)), Applied(4)],
            &["following 2 1", "leading 2", "following 4 1", "leading 4"],
        );
    }
}
