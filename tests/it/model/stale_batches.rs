//! A batch is applied only to the state that it was decided on.
//!
//! Two controllers decide ahead of the log (`controller/quorum_controller.rs`), submit their proposals to the log in order
//! (`quorum/apply/proposer.rs`), and apply committed batches through the guard (`quorum/apply/state_machine.rs`). The
//! model uses the real guard, [`StaleBatchFence::pass`]. Events (outcomes, leadership changes, barriers) are queued and
//! may be read late. Raft consensus is not modelled: there is one log, and an election may truncate its uncommitted
//! entries. Every batch has one record, so that offsets coincide as often as possible.
//!
//! Node 0 starts as the leader of term 1; the choice of node makes no difference.

use std::collections::VecDeque;
use std::fmt;

use stateright::{Model, Property};
use yakt::internals::quorum::skip_stale_batches::{BatchBase, StaleBatchFence};

use super::{TitledModel, assert_holds, assert_violates, has_wide_bounds};

const NODES: usize = 2;
/// Proposals under way of one leader (`controller/quorum_controller.rs`, `PROPOSALS_IN_FLIGHT_MAX`).
const IN_FLIGHT_MAX: usize = 2;

/// A rule that can be disabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// `quorum/skip_stale_batches.rs`: a batch begins where the log ends.
    BaseOffset,
    /// `quorum/skip_stale_batches.rs`: a void batch breaks its run.
    Runs,
    /// `quorum/skip_stale_batches.rs`: a batch is of the term of its entry.
    GuardsTerm,
    /// `quorum/apply/proposer.rs`, `with_leader`: a batch is appended in its own term only.
    AppendsTerm,
    /// `quorum/snapshot.rs`: the guard is part of a snapshot.
    GuardInSnapshot,
    /// `quorum/apply/images_awaiting_commit.rs`: an image is found by term, run and offset, and given up with its proposal.
    ImagePosition,
    /// `quorum/openraft_config.rs`, `enable_leader_restore`: a leader that restarts is one no longer.
    NoLeaderRestore,
    /// `controller/quorum_controller/resync.rs`: a new run begins when everything under way has ended.
    ResyncWaits,
    /// `controller/quorum_controller/leadership_change.rs`, `drop_leader_state`: lost leadership drops `ahead`.
    DropsAhead,
    /// `controller/quorum_controller/deferred_responses.rs`: an answer waits for the outcome of its own proposal, not for an offset.
    OwnOutcome,
    /// openraft: what it appended ends as unknown only when it is cut off.
    UnknownIsTruncated,
}

struct StaleBatchModel {
    terms_max: u8,
    batches_max: u8,
    /// Refused proposals and restarts.
    faults_max: u8,
    disabled_rules: &'static [Rule],
}

impl StaleBatchModel {
    fn is_enabled(&self, rule: Rule) -> bool {
        !self.disabled_rules.contains(&rule)
    }

    /// The guard, or what is left of it.
    fn passes_fence(
        &self,
        fence: &mut StaleBatchFence,
        batch: &Batch,
        entry_term: u8,
        next_offset: usize,
    ) -> bool {
        let mut base = BatchBase {
            term: u64::from(batch.term),
            run: batch.run,
            base_offset: batch.base_image.len() as i64,
        };
        let (entry_term, next_offset) = (u64::from(entry_term), next_offset as i64);
        if !self.is_enabled(Rule::Runs) {
            return base.term == entry_term && base.base_offset == next_offset;
        }
        if !self.is_enabled(Rule::BaseOffset) {
            base.base_offset = next_offset;
        }
        if !self.is_enabled(Rule::GuardsTerm) {
            base.term = entry_term;
        }
        fence.pass(base, entry_term, next_offset)
    }
}

/// A state: the batches that led to it, by number.
type Image = Vec<u8>;

fn batches_to_bits(batches: &[u8]) -> u32 {
    batches.iter().fold(0, |bits, batch| bits | 1 << batch)
}

/// A batch on its way, and what it was decided on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Batch {
    number: u8,
    term: u8,
    run: u32,
    base_image: Image,
    /// The process that proposed it: node and how often it had been restarted.
    proposer: (usize, u8),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Entry {
    term: u8,
    /// None: the first entry of a term.
    batch: Option<Batch>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Outcome {
    Applied,
    /// Void, or not appended: the answer is NOT_CONTROLLER, and it may be tried again.
    Refused,
    Unknown,
}

/// An event from the quorum to the controller (`controller.rs`, `QuorumEvent`).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Event {
    Leading(u8, Image),
    Following,
    Outcome(u8, Outcome),
    Barrier(u8, Option<Image>),
}

/// `controller/quorum_controller.rs`, `LeaderState`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct LeaderState {
    term: u8,
    run: u32,
    ahead_image: Image,
    /// Proposals whose answers wait, and whether each has ended.
    deferred_responses: VecDeque<(u8, bool)>,
    is_resyncing: bool,
    is_barrier_requested: bool,
}

impl LeaderState {
    fn new(term: u8, ahead_image: Image) -> Self {
        let deferred_responses = VecDeque::new();
        Self {
            term,
            run: 1,
            ahead_image,
            deferred_responses,
            is_resyncing: false,
            is_barrier_requested: false,
        }
    }
}

/// What is the same on every node at one entry (`quorum/apply/state_machine.rs`, `State`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    applied_count: usize,
    image: Image,
    fence: StaleBatchFence,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Node {
    restart_count: u8,
    /// The newest term that it knows of.
    term: u8,
    leader_state: Option<LeaderState>,
    /// The image that a deposed leader has kept; set only when the rule is disabled.
    stale_image: Option<Image>,
    /// Handed over, not appended yet.
    proposals: VecDeque<Batch>,
    /// Images of what it proposed (`quorum/apply/images_awaiting_commit.rs`): batch, term, run, and the image after it.
    pending_images: Vec<(u8, u8, u32, Image)>,
    events: VecDeque<Event>,
    state: State,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    nodes: [Node; NODES],
    log: Vec<Entry>,
    committed_count: usize,
    term: u8,
    leader: Option<usize>,
    batch_count: u8,
    fault_count: u8,
    /// The responses to clients, one bit per batch.
    acknowledged_batch_bits: u32,
    refused_batch_bits: u32,
    /// A batch has met another state than the one it was decided on.
    stale_batch: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    /// openraft's election; so many entries that were not committed survive it.
    Elect { node: usize, retained_count: usize },
    /// `quorum/apply/leader_barrier.rs`, `changed`: a node learns the newest term.
    Learn { node: usize },
    /// `controller/quorum_controller/proposing.rs`: a leader decides on `ahead`.
    Decide { node: usize },
    /// `quorum/apply/proposer.rs`: its oldest proposal reaches the log; appended, if it still leads that term.
    Append { node: usize },
    /// openraft, `ensure_writable_leader_handler`: the lease is over, for this one.
    Refuse { node: usize },
    /// openraft's commitment.
    Commit,
    /// `quorum/apply/state_machine.rs`, `apply_entry`.
    Apply { node: usize },
    /// `controller/quorum_controller.rs`, `step`: the controller handles its oldest event.
    HandleEvent { node: usize },
    /// `quorum.rs`, `barrier`.
    Barrier { node: usize },
    /// `quorum.rs`, `start`: only the log and a snapshot of so many entries are left.
    Restart { node: usize, snapshot_entry_count: usize },
    /// Without the rule: the log gives an entry up for lost that it still holds.
    Forget { node: usize },
}

const APPLIED_TO_BASE: &str = "a batch is applied to the state it was decided on";
const STATE_MATCHES_LOG: &str = "a node holds what its log leads to";
const ACKNOWLEDGED_IN_LOG: &str = "what was acknowledged is in the log";
const REFUSED_NOT_APPLIED: &str = "what was refused never happens";
const IDLE_LEADER_IN_SYNC: &str = "when nothing is under way, ahead is what is committed";

impl Model for StaleBatchModel {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        let state = State { applied_count: 1, ..State::default() };
        let node = Node { term: 1, state, ..Node::default() };
        let mut nodes = [node.clone(), node];
        nodes[0].leader_state = Some(LeaderState::new(1, Image::new()));
        vec![World {
            nodes,
            log: vec![Entry { term: 1, batch: None }],
            committed_count: 1,
            term: 1,
            leader: Some(0),
            batch_count: 0,
            fault_count: 0,
            acknowledged_batch_bits: 0,
            refused_batch_bits: 0,
            stale_batch: None,
        }]
    }

    fn actions(&self, model_state: &World, actions: &mut Vec<Action>) {
        actions.push(Action::Commit);
        for node in 0..NODES {
            let uncommitted_count = model_state.log.len() - model_state.committed_count;
            actions.extend(
                (0..=uncommitted_count)
                    .map(|retained_count| Action::Elect { node, retained_count }),
            );
            actions.extend([
                Action::Learn { node },
                Action::Decide { node },
                Action::Append { node },
                Action::Refuse { node },
                Action::Apply { node },
                Action::HandleEvent { node },
                Action::Barrier { node },
                Action::Forget { node },
            ]);
            let snapshots = 1..=model_state.nodes[node].state.applied_count;
            actions.extend(
                snapshots
                    .map(|snapshot_entry_count| Action::Restart { node, snapshot_entry_count }),
            );
        }
    }

    fn next_state(&self, state_before: &World, action: Action) -> Option<World> {
        if state_before.stale_batch.is_some() {
            return None;
        }
        let mut model_state = state_before.clone();
        let is_enabled = match action {
            Action::Elect { node, retained_count: retained } => {
                model_state.elect_leader(self, node, retained)
            }
            Action::Learn { node } => model_state.learn_term(node),
            Action::Decide { node } => model_state.decide(self, node),
            Action::Append { node } => model_state.append_proposal(self, node),
            Action::Refuse { node } => model_state.refuse_proposal(self, node),
            Action::Commit => model_state.commit_entry(),
            Action::Apply { node } => model_state.apply_entry(self, node),
            Action::HandleEvent { node } => model_state.handle_event(self, node),
            Action::Barrier { node } => model_state.complete_barrier(self, node),
            Action::Restart { node, snapshot_entry_count: snapshot } => {
                model_state.restart_node(self, node, snapshot)
            }
            Action::Forget { node } => model_state.report_unknown_outcome(self, node),
        };
        is_enabled.then_some(model_state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(APPLIED_TO_BASE, |_, model_state: &World| {
                model_state.stale_batch.is_none()
            }),
            Property::always(STATE_MATCHES_LOG, |model, model_state: &World| {
                let agrees = |node: &Node| {
                    node.state == model_state.replay_log(model, node.state.applied_count)
                };
                model_state.nodes.iter().all(agrees)
            }),
            Property::always(ACKNOWLEDGED_IN_LOG, |model, model_state: &World| {
                let State { image, .. } =
                    model_state.replay_log(model, model_state.committed_count);
                model_state.acknowledged_batch_bits & !batches_to_bits(&image) == 0
            }),
            Property::always(REFUSED_NOT_APPLIED, |model, model_state: &World| {
                let State { image, .. } =
                    model_state.replay_log(model, model_state.committed_count);
                model_state.refused_batch_bits & batches_to_bits(&image) == 0
            }),
            Property::always(IDLE_LEADER_IN_SYNC, |_, model_state: &World| {
                model_state.diverged_idle_leader().is_none()
            }),
            Property::sometimes("a batch is void", |model, model_state: &World| {
                let batches = model_state.log[..model_state.committed_count].iter();
                let batches = batches.filter(|entry| entry.batch.is_some());
                batches.count()
                    > model_state.replay_log(model, model_state.committed_count).image.len()
            }),
            Property::sometimes(
                "a leader decides again in a second run",
                |_, model_state: &World| {
                    let is_second_run = |node: &Node| {
                        node.leader_state
                            .as_ref()
                            .is_some_and(|is_second_run| is_second_run.run > 1)
                    };
                    model_state
                        .nodes
                        .iter()
                        .any(|node| is_second_run(node) && node.state.image.len() > 1)
                },
            ),
            Property::sometimes("a node leads once more", |_, model_state: &World| {
                let leader_state = model_state.nodes[0].leader_state.as_ref();
                leader_state.is_some_and(|leader_state| {
                    leader_state.term > 1 && leader_state.term == model_state.term
                })
            }),
            Property::sometimes("two nodes decide at once", |_, model_state: &World| {
                model_state.nodes.iter().all(|node| node.leader_state.is_some())
            }),
        ]
    }
}

impl World {
    /// What the first so many entries of the log lead to.
    fn replay_log(&self, model: &StaleBatchModel, entries: usize) -> State {
        let mut state = State { applied_count: entries, ..State::default() };
        for entry in &self.log[..entries] {
            let end = state.image.len();
            let passes =
                |batch: &&Batch| model.passes_fence(&mut state.fence, batch, entry.term, end);
            if let Some(batch) = entry.batch.as_ref().filter(passes) {
                state.image.push(batch.number);
            }
        }
        state
    }

    /// The leader, if nothing is under way and it would decide on something else than what is committed.
    fn diverged_idle_leader(&self) -> Option<usize> {
        let leader = self.leader?;
        let node = &self.nodes[leader];
        let leader_state = node
            .leader_state
            .as_ref()
            .filter(|leader_state| leader_state.term == self.term && !leader_state.is_resyncing)?;
        let has_applied_all = node.state.applied_count == self.log.len();
        let is_idle = leader_state.deferred_responses.is_empty()
            && node.proposals.is_empty()
            && node.events.is_empty();
        (has_applied_all && is_idle && leader_state.ahead_image != node.state.image)
            .then_some(leader)
    }

    /// Reports a proposal's outcome to the process that proposed it, if it still runs.
    fn report_outcome(
        &mut self,
        (node, restarts): (usize, u8),
        batch: u8,
        outcome: Outcome,
        model: &StaleBatchModel,
    ) {
        let node = &mut self.nodes[node];
        if node.restart_count != restarts {
            return;
        }
        if outcome != Outcome::Applied && model.is_enabled(Rule::ImagePosition) {
            node.pending_images.retain(|(number, ..)| *number != batch);
        }
        if node.accepts_events() {
            node.events.push_back(Event::Outcome(batch, outcome));
        }
    }

    fn elect_leader(
        &mut self,
        model: &StaleBatchModel,
        node: usize,
        retained_count: usize,
    ) -> bool {
        if self.term == model.terms_max {
            return false;
        }
        self.term += 1;
        self.leader = Some(node);
        for entry in self.log.split_off(self.committed_count + retained_count) {
            if let Some(batch) = entry.batch {
                self.report_outcome(batch.proposer, batch.number, Outcome::Unknown, model);
            }
        }
        self.log.push(Entry { term: self.term, batch: None });
        for index in 0..NODES {
            // Delaying an event makes no difference to a controller that does not lead.
            if index == node || !self.nodes[index].accepts_events() {
                self.learn_term(index);
            }
        }
        true
    }

    fn learn_term(&mut self, node: usize) -> bool {
        let node = &mut self.nodes[node];
        if node.term == self.term {
            return false;
        }
        node.term = self.term;
        if node.accepts_events() {
            node.events.push_back(Event::Following);
        }
        true
    }

    fn decide(&mut self, model: &StaleBatchModel, index: usize) -> bool {
        let node = &mut self.nodes[index];
        let Some(leader_state) =
            node.leader_state.as_mut().filter(|leader_state| !leader_state.is_resyncing)
        else {
            return false;
        };
        if leader_state.deferred_responses.len() == IN_FLIGHT_MAX
            || self.batch_count == model.batches_max
        {
            return false;
        }
        self.batch_count += 1;
        let number = self.batch_count;
        let batch = Batch {
            number,
            term: leader_state.term,
            run: leader_state.run,
            base_image: leader_state.ahead_image.clone(),
            proposer: (index, node.restart_count),
        };
        leader_state.ahead_image.push(number);
        leader_state.deferred_responses.push_back((number, false));
        node.pending_images.push((
            number,
            leader_state.term,
            leader_state.run,
            leader_state.ahead_image.clone(),
        ));
        node.proposals.push_back(batch);
        true
    }

    fn append_proposal(&mut self, model: &StaleBatchModel, node: usize) -> bool {
        let Some(batch) = self.nodes[node].proposals.pop_front() else {
            return false;
        };
        let is_current_term = batch.term == self.term || !model.is_enabled(Rule::AppendsTerm);
        if self.leader == Some(node) && is_current_term {
            self.log.push(Entry { term: self.term, batch: Some(batch) });
        } else {
            self.report_outcome(batch.proposer, batch.number, Outcome::Refused, model);
        }
        true
    }

    fn refuse_proposal(&mut self, model: &StaleBatchModel, node: usize) -> bool {
        let front = self.nodes[node].proposals.pop_front();
        let Some(batch) = front.filter(|_| self.leader == Some(node)) else {
            return false;
        };
        self.fault_count += 1;
        self.report_outcome(batch.proposer, batch.number, Outcome::Refused, model);
        self.fault_count <= model.faults_max
    }

    fn commit_entry(&mut self) -> bool {
        self.committed_count += 1;
        self.committed_count <= self.log.len()
    }

    fn apply_entry(&mut self, model: &StaleBatchModel, index: usize) -> bool {
        let node = &mut self.nodes[index];
        let next_index = node.state.applied_count;
        let entry = self.log[..self.committed_count].get(next_index);
        let Some(entry) = entry.filter(|entry| entry.term <= node.term).cloned() else {
            return false;
        };
        node.state.applied_count += 1;
        let Some(batch) = entry.batch else {
            if self.leader == Some(index) && entry.term == node.term && node.term == self.term {
                let image = node.state.image.clone();
                node.events.push_back(Event::Leading(entry.term, image));
            }
            return true;
        };
        let end = node.state.image.len();
        let pending_image = node.take_pending_image(model, &batch);
        if !model.passes_fence(&mut node.state.fence, &batch, entry.term, end) {
            if batch.proposer.0 == index {
                self.report_outcome(batch.proposer, batch.number, Outcome::Refused, model);
            }
            return true;
        }
        if node.state.image != batch.base_image {
            self.stale_batch = Some(batch.number);
        }
        node.state.image.push(batch.number);
        if let Some(image_after) = pending_image {
            node.state.image = image_after;
        }
        if batch.proposer.0 == index {
            self.report_outcome(batch.proposer, batch.number, Outcome::Applied, model);
        }
        if !model.is_enabled(Rule::OwnOutcome) {
            let end = self.nodes[index].state.image.len();
            let leader_state = self.nodes[index].leader_state.as_ref();
            let released_batches = leader_state.into_iter().flat_map(|leader_state| {
                let from = leader_state.ahead_image.len() - leader_state.deferred_responses.len();
                leader_state
                    .deferred_responses
                    .iter()
                    .take(end.saturating_sub(from))
                    .map(|(number, _)| *number)
            });
            let released_batches: Image = released_batches.collect();
            self.acknowledged_batch_bits |= batches_to_bits(&released_batches);
        }
        true
    }

    fn handle_event(&mut self, model: &StaleBatchModel, index: usize) -> bool {
        let node = &mut self.nodes[index];
        let Some(event) = node.events.pop_front() else {
            return false;
        };
        match event {
            Event::Leading(term, image) => {
                let stale_image = node.stale_image.take();
                node.leader_state = Some(LeaderState::new(term, stale_image.unwrap_or(image)));
            }
            Event::Following => {
                let lost_state =
                    node.leader_state.take().filter(|_| !model.is_enabled(Rule::DropsAhead));
                node.stale_image = lost_state
                    .map(|leader_state| leader_state.ahead_image)
                    .or_else(|| node.stale_image.take());
            }
            Event::Outcome(batch, outcome) => {
                let is_awaited = node
                    .leader_state
                    .as_mut()
                    .is_some_and(|leader_state| leader_state.complete_proposal(batch, outcome));
                match outcome {
                    Outcome::Applied if is_awaited => {
                        self.acknowledged_batch_bits |= batches_to_bits(&[batch])
                    }
                    Outcome::Refused if is_awaited => {
                        self.refused_batch_bits |= batches_to_bits(&[batch])
                    }
                    _ => {}
                }
            }
            Event::Barrier(term, image) => {
                if let Some(leader_state) = node
                    .leader_state
                    .as_mut()
                    .filter(|leader| leader.term == term && leader.is_resyncing)
                {
                    leader_state.is_barrier_requested = false;
                    if let Some(image) = image {
                        (leader_state.is_resyncing, leader_state.ahead_image) = (false, image);
                        leader_state.run += 1;
                    }
                }
            }
        }
        true
    }

    fn complete_barrier(&mut self, model: &StaleBatchModel, index: usize) -> bool {
        let node = &mut self.nodes[index];
        let Some(leader_state) = node
            .leader_state
            .as_mut()
            .filter(|leader| leader.is_resyncing && !leader.is_barrier_requested)
        else {
            return false;
        };
        let in_flight =
            !leader_state.deferred_responses.is_empty() && model.is_enabled(Rule::ResyncWaits);
        let is_leader = self.leader == Some(index) && self.term == leader_state.term;
        if in_flight || !is_leader || node.state.applied_count < self.committed_count {
            return false;
        }
        leader_state.is_barrier_requested = true;
        let image = Some(node.state.image.clone());
        node.events.push_back(Event::Barrier(leader_state.term, image));
        true
    }

    fn restart_node(&mut self, model: &StaleBatchModel, index: usize, snapshot: usize) -> bool {
        let mut state = self.replay_log(model, snapshot);
        if !model.is_enabled(Rule::GuardInSnapshot) {
            state.fence = StaleBatchFence::default();
        }
        let Node { restart_count: restarts, term, .. } = self.nodes[index];
        let mut node = Node { restart_count: restarts + 1, term, state, ..Node::default() };
        if self.leader == Some(index) && model.is_enabled(Rule::NoLeaderRestore) {
            self.leader = None;
        } else if self.leader == Some(index) && self.log[snapshot - 1].term == term {
            let image = node.state.image.clone();
            node.events.push_back(Event::Leading(term, image));
        }
        self.nodes[index] = node;
        self.fault_count += 1;
        self.fault_count <= model.faults_max
    }

    fn report_unknown_outcome(&mut self, model: &StaleBatchModel, index: usize) -> bool {
        let uncommitted_entries = self.log[self.committed_count..].iter();
        let mut uncommitted_batches = uncommitted_entries.filter_map(|entry| entry.batch.as_ref());
        let Some(batch) = uncommitted_batches.find(|batch| batch.proposer.0 == index).cloned()
        else {
            return false;
        };
        self.fault_count += 1;
        self.report_outcome(batch.proposer, batch.number, Outcome::Unknown, model);
        self.fault_count <= model.faults_max && !model.is_enabled(Rule::UnknownIsTruncated)
    }
}

impl Node {
    /// Whether events affect its controller: it leads, or has queued events that may make it lead.
    fn accepts_events(&self) -> bool {
        self.leader_state.is_some() || !self.events.is_empty()
    }

    /// The image that came with a batch, if it was proposed here (`Pending::take`).
    fn take_pending_image(&mut self, model: &StaleBatchModel, batch: &Batch) -> Option<Image> {
        let position = (batch.term, batch.run, batch.base_image.len());
        let entry_position = |(_, term, run, image_after): &(u8, u8, u32, Image)| {
            (*term, *run, image_after.len() - 1)
        };
        let matching_index = if model.is_enabled(Rule::ImagePosition) {
            self.pending_images.retain(|pending_entry| entry_position(pending_entry) >= position);
            self.pending_images
                .iter()
                .position(|pending_entry| entry_position(pending_entry) == position)
        } else {
            self.pending_images
                .iter()
                .position(|pending_entry| entry_position(pending_entry).2 == position.2)
        };
        matching_index.map(|index| self.pending_images.remove(index).3)
    }
}

impl LeaderState {
    /// A proposal has ended. Returns `false` if no request waits for it (`Core::on_proposal_outcome`).
    fn complete_proposal(&mut self, batch: u8, outcome: Outcome) -> bool {
        let deferred_response =
            self.deferred_responses.iter_mut().find(|(number, _)| *number == batch);
        let Some((_, is_complete)) = deferred_response else {
            return false;
        };
        *is_complete = true;
        while self.deferred_responses.front().is_some_and(|(_, is_complete)| *is_complete) {
            self.deferred_responses.pop_front();
        }
        self.is_resyncing |= outcome != Outcome::Applied;
        true
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "log[")?;
        for (index, entry) in self.log.iter().enumerate() {
            let end = if index + 1 == self.committed_count { "|" } else { " " };
            match &entry.batch {
                Some(batch) => {
                    write!(f, "{}.{}on{:?}{end}", entry.term, batch.number, batch.base_image)?
                }
                None => write!(f, "{}{end}", entry.term)?,
            }
        }
        write!(f, "]")?;
        for (index, node) in self.nodes.iter().enumerate() {
            write!(f, " {index}:{:?}", node.state.image)?;
            if let Some(leader_state) = &node.leader_state {
                let suffix = if leader_state.is_resyncing { " settling" } else { "" };
                write!(
                    f,
                    " t{}r{}ahead{:?}{suffix}",
                    leader_state.term, leader_state.run, leader_state.ahead_image
                )?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Elect { node, retained_count: retained } => {
                write!(f, "{node} is elected, {retained} open entries stay")
            }
            Self::Learn { node } => write!(f, "{node} hears of the new term"),
            Self::Decide { node } => write!(f, "{node} decides"),
            Self::Append { node } => write!(f, "{node}'s proposal reaches the log"),
            Self::Refuse { node } => write!(f, "{node}'s proposal is refused"),
            Self::Commit => write!(f, "an entry is committed"),
            Self::Apply { node } => write!(f, "{node} applies an entry"),
            Self::HandleEvent { node } => write!(f, "{node}'s controller hears news"),
            Self::Barrier { node } => write!(f, "{node} passes a barrier"),
            Self::Restart { node, snapshot_entry_count: snapshot } => {
                write!(f, "{node} restarts with {snapshot} entries")
            }
            Self::Forget { node } => write!(f, "{node}'s entry is given up too early"),
        }
    }
}

impl TitledModel for StaleBatchModel {
    fn title(&self) -> String {
        let suffix = match self.disabled_rules {
            [] => String::new(),
            rules => format!(" without {rules:?}"),
        };
        format!(
            "ahead meets{suffix} ({NODES} nodes, {} terms, {} batches, {} accidents)",
            self.terms_max, self.batches_max, self.faults_max
        )
    }
}

fn stale_batch_model(
    disabled_rules: &'static [Rule],
    [terms_max, batches_max, faults_max]: [u8; 3],
) -> StaleBatchModel {
    StaleBatchModel { terms_max, batches_max, faults_max, disabled_rules }
}

#[test]
#[ignore = "it explores many states"]
fn batch_applies_only_to_its_base_state() {
    assert_holds(stale_batch_model(&[], if has_wide_bounds() { [3, 3, 1] } else { [2, 3, 1] }));
}

/// Rules that guard the same thing twice: each may go, but not both.
#[test]
#[ignore = "it explores many states"]
fn redundant_safeguards_violate_invariant_only_when_both_are_disabled() {
    assert_holds(stale_batch_model(&[Rule::GuardsTerm], [2, 3, 1]));
    assert_holds(stale_batch_model(&[Rule::AppendsTerm], [2, 3, 1]));
    assert_violates(
        stale_batch_model(&[Rule::GuardsTerm, Rule::AppendsTerm], [2, 3, 1]),
        IDLE_LEADER_IN_SYNC,
    );
    assert_holds(stale_batch_model(&[Rule::Runs], [2, 3, 1]));
    assert_violates(
        stale_batch_model(&[Rule::Runs, Rule::ResyncWaits], [2, 4, 1]),
        APPLIED_TO_BASE,
    );
}

#[test]
#[ignore = "it explores many states"]
fn disabling_any_non_redundant_stale_batch_safeguard_violates_invariant() {
    for (rule, invariant) in [
        (&[Rule::BaseOffset] as &[Rule], APPLIED_TO_BASE),
        (&[Rule::GuardInSnapshot], STATE_MATCHES_LOG),
        (&[Rule::ImagePosition], STATE_MATCHES_LOG),
        (&[Rule::NoLeaderRestore], STATE_MATCHES_LOG),
        (&[Rule::ResyncWaits], IDLE_LEADER_IN_SYNC),
        (&[Rule::DropsAhead], IDLE_LEADER_IN_SYNC),
        (&[Rule::OwnOutcome], ACKNOWLEDGED_IN_LOG),
        (&[Rule::UnknownIsTruncated], IDLE_LEADER_IN_SYNC),
    ] {
        assert_violates(stale_batch_model(rule, [2, 3, 1]), invariant);
    }
}
