//! One simulated controller: the real `Core`, its applied state, and its incoming and outgoing messages.

use std::collections::VecDeque;
use std::sync::Arc;

use yakt::controller::quorum_controller::{
    ControllerEvent, QueuedRequest, QuorumController, SeenHeartbeat, StepTime,
};
use yakt::controller::{Proposal, QuorumEvent};
use yakt::feed::{PublishedState, QuorumContact};
use yakt::ids::{BrokerId, Endpoint, Epoch, QuorumView, Uuid, Voter};
use yakt::settings::Settings;
use yakt::time_and_random::{RandomSource, Ticks};

use super::log::{Applied, Process};

/// Controllers in the quorum.
pub(super) const NODES: usize = 3;

/// The Raft leadership state that a node knows.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct View {
    pub(super) term: u64,
    pub(super) leader: Option<usize>,
}

pub(super) struct Node {
    pub(super) process: Process,
    settings: Arc<Settings>,
    pub(super) controller: QuorumController,
    pub(super) applied_state: Applied,
    /// What it begins with when it crashes.
    pub(super) snapshot: Applied,
    pub(super) known_leadership: View,
    /// A newer leader was elected, and this node does not know it yet.
    pub(super) has_stale_term: bool,
    /// The term in which it was notified that it leads.
    pub(super) leader_term: Option<u64>,
    /// When a majority last acknowledged it.
    pub(super) quorum_contact: QuorumContact,
    /// A barrier that it waits for.
    pub(super) barrier_epoch: Option<Epoch>,
    /// Requests that it has not handled yet, and heartbeats seen by its listener.
    pub(super) queued_requests: Vec<QueuedRequest>,
    pub(super) heartbeats: Vec<SeenHeartbeat>,
    /// On their way into the log, in order, and until when they are held up.
    pub(super) proposals: VecDeque<Proposal>,
    pub(super) proposals_wait_until: Option<Ticks>,
    /// Its queued quorum events, in order, and until when they are delayed.
    pub(super) events: VecDeque<QuorumEvent>,
    pub(super) events_wait_until: Option<Ticks>,
    /// Until when its process is stopped.
    pub(super) resumes_at: Option<Ticks>,
    /// Since when it runs without a stop.
    pub(super) running_since: Ticks,
    /// How far its wall clock is off.
    pub(super) clock_skew_ms: i64,
}

impl Node {
    pub(super) fn new(index: usize, settings: &Settings, seed: u64) -> Self {
        let settings = Arc::new(Settings { node_id: voter_at_index(index).id, ..settings.clone() });
        let random = RandomSource::seeded(seed.wrapping_mul(31).wrapping_add(index as u64));
        Self {
            process: Process { node: index, restart_count: 0 },
            controller: new_controller(&settings, random),
            settings,
            applied_state: Applied::default(),
            snapshot: Applied::default(),
            known_leadership: View::default(),
            has_stale_term: false,
            leader_term: None,
            quorum_contact: QuorumContact::default(),
            barrier_epoch: None,
            queued_requests: Vec::new(),
            heartbeats: Vec::new(),
            proposals: VecDeque::new(),
            proposals_wait_until: None,
            events: VecDeque::new(),
            events_wait_until: None,
            resumes_at: None,
            running_since: Ticks(0),
            clock_skew_ms: 0,
        }
    }

    /// The process as it is after kill -9 and a restart: only its log, its vote and its snapshot are left.
    pub(super) fn after_restart(&self, random: RandomSource) -> Self {
        let Process { node: index, restart_count: restarts } = self.process;
        Self {
            process: Process { node: index, restart_count: restarts + 1 },
            settings: Arc::clone(&self.settings),
            controller: new_controller(&self.settings, random),
            applied_state: self.snapshot.clone(),
            snapshot: self.snapshot.clone(),
            known_leadership: View { leader: None, ..self.known_leadership },
            clock_skew_ms: self.clock_skew_ms,
            ..Self::new(index, &self.settings, 0)
        }
    }

    /// What it shows to observers (`quorum/publisher.rs`).
    pub(super) fn published_state(&self) -> PublishedState {
        let quorum = QuorumView {
            node_id: self.settings.node_id.0,
            epoch: self.known_leadership.term as Epoch,
            leader: self.known_leadership.leader.map(|leader| voter_at_index(leader).id),
            active: self.leader_term == Some(self.known_leadership.term),
            voters: Arc::new(all_voters()),
            ..QuorumView::default()
        };
        PublishedState {
            image: self.applied_state.image.clone(),
            quorum,
            log: self.applied_state.log_tail.clone(),
            contact: self.quorum_contact.clone(),
            ..PublishedState::default()
        }
    }

    /// What its process reads on its clocks.
    pub(super) fn local_time(&self, now: StepTime) -> StepTime {
        StepTime { millis: now.millis + self.clock_skew_ms, ..now }
    }
}

fn new_controller(settings: &Arc<Settings>, random: RandomSource) -> QuorumController {
    let mut controller =
        QuorumController::new(Arc::clone(settings), crate::bootstrap_records(), random);
    let now = StepTime { millis: 0, ticks: Ticks(0) };
    controller.step(ControllerEvent::Quorum(QuorumEvent::Voters(all_voters())), now);
    controller
}

fn all_voters() -> Vec<Voter> {
    (0..NODES).map(voter_at_index).collect()
}

/// A controller's identity.
pub(super) fn voter_at_index(index: usize) -> Voter {
    let id = BrokerId(FIRST_ID + index as i32);
    let endpoint =
        Endpoint { name: "CONTROLLER".to_owned(), host: "localhost".to_owned(), port: 9093 };
    Voter { id, directory_id: Uuid::from_u128(1000 + index as u128), endpoints: vec![endpoint] }
}

/// Whose identity this is.
pub(super) fn node_index(id: BrokerId) -> Option<usize> {
    usize::try_from(id.0 - FIRST_ID).ok().filter(|index| *index < NODES)
}

const FIRST_ID: i32 = 3000;
