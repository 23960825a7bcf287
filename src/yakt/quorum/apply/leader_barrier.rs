//! Which node leads, and the leader barrier.
//!
//! openraft reports a leader as soon as a majority has voted. The new leader may not have applied yet what its
//! predecessor showed to brokers. So leadership is announced only when the first entry of its own term has been
//! *applied*: then everything that was committed before has been applied, too. Both events are handled under one lock,
//! and the later one announces the leader.

use std::sync::{Arc, Mutex};

use tokio::sync::mpsc;

use crate::controller::QuorumEvent;
use crate::quorum::openraft_types::{kafka_node_id, term_to_epoch};
use crate::quorum::publisher::Publisher;
use yakt_core::base::ids::{Epoch, Voter};
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Clock;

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
    event_sender: QuorumEventSender,
    state: Mutex<LeadershipState>,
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
        event_sender: QuorumEventSender,
    ) -> Self {
        let state = Mutex::default();
        Self(Arc::new(LeadershipInner { node_id, clock, publisher, event_sender, state }))
    }

    /// Handles a change of openraft's state.
    pub(crate) fn on_role_change(&self, role: RaftRole) {
        self.with_state(|leadership, state| {
            if state.role == role {
                // openraft also reports changes of its log, which concern no role.
                return;
            }
            state.role = role;
            if role.leader == Some(leadership.node_id) {
                // A majority has just voted for this node, so the check of the quorum contact starts now.
                leadership
                    .publisher
                    .current_state()
                    .contact
                    .note_acknowledgement(leadership.clock.ticks());
            }
            if state
                .announced_term
                .is_some_and(|term| role.term != term || role.leader != Some(leadership.node_id))
            {
                state.announced_term = None;
            }
            if state.announced_term.is_none() {
                leadership.publish_quorum_state(state);
                let leader = role.leader.map(kafka_node_id);
                leadership
                    .send_event(QuorumEvent::Following { epoch: term_to_epoch(role.term), leader });
            }
            leadership.announce_leadership(state);
        });
    }

    /// Handles an entry of this term that was applied and published.
    pub(crate) fn on_entry_applied(&self, term: u64) {
        self.with_state(|leadership, state| {
            if state.applied_term != term {
                state.applied_term = term;
                leadership.announce_leadership(state);
            }
        });
    }

    /// Handles a new voter set that was applied.
    pub(crate) fn on_voters_changed(&self, voters: Vec<Voter>) {
        self.with_state(|leadership, state| {
            if *state.voters != voters {
                state.voters = Arc::new(voters.clone());
                leadership.publish_quorum_state(state);
                leadership.send_event(QuorumEvent::Voters(voters));
            }
        });
    }

    /// The voters as last applied.
    pub(crate) fn current_voters(&self) -> Arc<Vec<Voter>> {
        self.with_state(|_, state| Arc::clone(&state.voters))
    }

    /// Reports that this node leads the term but a majority no longer answers.
    pub(crate) fn report_out_of_contact(&self, epoch: Epoch) {
        self.with_state(|leadership, state| {
            if state.announced_term.map(term_to_epoch) == Some(epoch) {
                leadership.send_event(QuorumEvent::OutOfContact { epoch });
            }
        });
    }

    /// The term that was announced as led by this node.
    pub(crate) fn leader_term(&self) -> Option<u64> {
        self.with_state(|_, state| state.announced_term)
    }

    /// The term whose leader is in contact, and whether this node is that leader.
    pub(crate) fn term_with_leader(&self) -> Option<(u64, bool)> {
        self.with_state(|leadership, state| {
            let is_leader = state.role.leader? == leadership.node_id;
            (!is_leader || state.announced_term.is_some()).then_some((state.role.term, is_leader))
        })
    }

    fn with_state<T>(&self, work: impl FnOnce(&LeadershipInner, &mut LeadershipState) -> T) -> T {
        work(&self.0, &mut lock(&self.0.state))
    }
}

impl LeadershipInner {
    /// Announces the leadership if both conditions hold and it was not announced yet.
    fn announce_leadership(&self, state: &mut LeadershipState) {
        let RaftRole { term, leader, .. } = state.role;
        let is_leader = leader == Some(self.node_id) && state.applied_term == term && term > 0;
        if !is_leader || state.announced_term.is_some() {
            // This is called again when the role changes, and when an entry of a new term is applied.
            return;
        }
        state.announced_term = Some(term);
        self.publish_quorum_state(state);
        self.publisher.current_state().contact.note_acknowledgement(self.clock.ticks());
        let image = self.publisher.committed_image();
        self.send_event(QuorumEvent::Leading { epoch: term_to_epoch(term), image });
    }

    fn publish_quorum_state(&self, state: &LeadershipState) {
        let RaftRole { term, leader, is_removed } = state.role;
        let is_active = state.announced_term.is_some();
        let local_id = kafka_node_id(self.node_id);
        let voters = if is_removed {
            Arc::new(state.voters.iter().filter(|voter| voter.id != local_id).cloned().collect())
        } else {
            Arc::clone(&state.voters)
        };
        self.publisher.edit_state(|published_state| {
            let quorum = &mut published_state.quorum;
            quorum.epoch = term_to_epoch(term);
            quorum.leader = leader.map(kafka_node_id);
            quorum.active = is_active;
            if !is_active {
                quorum.replicas = Arc::default();
            }
            quorum.voters = voters;
        });
    }

    fn send_event(&self, event: QuorumEvent) {
        // The receiver is gone only while the node stops.
        self.event_sender.send(event).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feed::PublishedState;
    use yakt_core::base::time_and_random::ManualClock;

    enum Step {
        Role(u64, Option<u64>),
        Applied(u64),
    }
    use Step::{Applied, Role as Changed};

    #[track_caller]
    fn assert_leadership_events(steps: &[Step], expected: &[&str]) {
        let (events, mut receiver) = mpsc::unbounded_channel();
        let clock = Arc::new(ManualClock::default());
        let publisher = Publisher::new(PublishedState::default());
        let leadership = Leadership::new(1, clock, publisher.clone(), events);
        for step in steps {
            match *step {
                Changed(term, leader) => {
                    leadership.on_role_change(RaftRole { term, leader, is_removed: false })
                }
                Applied(term) => leadership.on_entry_applied(term),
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
        let is_leader = actual.last().is_some_and(|last_event| last_event.starts_with("leading"));
        assert_eq!(publisher.current_state().quorum.active, is_leader);
        assert_eq!(leadership.leader_term().is_some(), is_leader);
    }

    #[test]
    fn leadership_starts_when_own_term_is_applied() {
        assert_leadership_events(&[Changed(2, Some(1)), Applied(1)], &["following 2 1"]);
        assert_leadership_events(
            &[Changed(2, Some(1)), Applied(2)],
            &["following 2 1", "leading 2"],
        );
        assert_leadership_events(
            &[Applied(2), Changed(2, Some(1))],
            &["following 2 1", "leading 2"],
        );
        assert_leadership_events(
            &[Changed(2, Some(1)), Applied(2), Applied(2)],
            &["following 2 1", "leading 2"],
        );
    }

    #[test]
    fn leadership_ends_with_term() {
        assert_leadership_events(
            &[Changed(2, Some(1)), Applied(2), Changed(3, None), Changed(3, Some(2)), Applied(3)],
            &["following 2 1", "leading 2", "following 3 -1", "following 3 2"],
        );
        assert_leadership_events(
            &[Changed(2, Some(1)), Applied(2), Changed(4, Some(1)), Applied(4)],
            &["following 2 1", "leading 2", "following 4 1", "leading 4"],
        );
    }
}
