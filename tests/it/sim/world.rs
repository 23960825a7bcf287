//! The events of the simulation and their probabilities. Faults are in `faults`, and messages in `messages_in_flight`.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use yakt::controller::quorum_controller::{ControllerEvent, RequestResult, StepEffects, StepTime};
use yakt::controller::{ProposalOutcome, QuorumEvent};
use yakt::ids::Epoch;
use yakt::settings::Settings;
use yakt::time_and_random::{RandomSource, Ticks};

use super::brokers::ClientHistory;
use super::fault_counts::EventCounts;
use super::faults::Isolated;
use super::log::{Effect, Log};
use super::node::{NODES, Node};
use super::observers::Observer;
use super::unmounted::{BootstrapRule, Unmounted, can_bootstrap};

/// Proposals that a step may commit.
const COMMITS_MAX: usize = 6;
/// Most requests of clients in one step.
const BURST_MAX: usize = 12;
/// Events that a failure shows.
const TRACE_LINES: usize = 60;

/// Everything.
pub(super) struct World {
    pub(super) random: RandomSource,
    pub(super) nodes: Vec<Node>,
    pub(super) log: Log,
    pub(super) history: ClientHistory,
    pub(super) observers: Vec<Observer>,
    pub(super) now: StepTime,
    pub(super) event_counts: EventCounts,
    /// A leader that is isolated from all other voters.
    pub(super) isolation: Option<Isolated>,
    /// A majority waits for its disks.
    pub(super) unmounted_disks: Option<Unmounted>,
    pub(super) bootstrap_rule: BootstrapRule,
    /// How many entries the node that is furthest has ever applied.
    pub(super) max_applied_index: usize,
    /// Whether some topics have so many partitions that brokers are fenced and unfenced in slices. That takes
    /// its time, so that few seeds are like this.
    pub(super) has_large_topics: bool,
    /// Whether things still go wrong.
    pub(super) should_inject_faults: bool,
    pub(super) responses: Arc<Mutex<Vec<(u64, RequestResult)>>>,
    trace: VecDeque<String>,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let settings = Settings {
            cluster_id: "sim".to_owned(),
            // Without no-op records, an idle leader cannot detect a network partition from a failed write.
            metadata_max_idle_interval_ms: if seed.is_multiple_of(2) { 500 } else { 0 },
            leader_imbalance_check_interval_seconds: 5,
            // A short time limit for a resync, so that schedules reach it often.
            raft_election_max_ms: 350,
            ..Settings::default()
        };
        Self {
            random: RandomSource::seeded(seed),
            nodes: (0..NODES).map(|index| Node::new(index, &settings, seed)).collect(),
            log: Log::default(),
            history: ClientHistory::default(),
            observers: Observer::all_observers(),
            now: StepTime { millis: 1_700_000_000_000, ticks: Ticks(1) },
            event_counts: EventCounts::default(),
            isolation: None,
            unmounted_disks: None,
            bootstrap_rule: can_bootstrap,
            max_applied_index: 0,
            has_large_topics: seed % 16 == 15,
            should_inject_faults: true,
            responses: Arc::default(),
            trace: VecDeque::new(),
        }
    }

    /// One thing happens, then time passes a little.
    pub(super) fn step(&mut self) {
        match self.random.below(100) {
            0 => self.elect_leader(),
            1 => self.jump_clock(),
            2 => match self.random.below(7) {
                0 | 1 => self.isolate_leader(),
                2 | 3 => self.pause_random_node(),
                4 | 5 => self.crash_random_node(),
                _ => self.unmount_disks(),
            },
            3..=33 => self.commit_entries(),
            34..=56 => self.apply_on_random_node(),
            57..=69 => self.send_client_requests(),
            70..=84 => self.step_random_broker(),
            85..=95 => self.step_observer(),
            96 => self.disconnect_broker(),
            97 => self.take_snapshot(),
            _ => self.stop_or_start_broker(),
        }
        self.try_bootstrap();
        if self.log.leader.is_none() {
            self.elect_leader();
        }
        self.advance_time(self.random.below(60) as i64);
        self.expire_faults();
        self.deliver_events(false);
        self.process_mailboxes(false);
        self.deliver_proposals(false);
        self.complete_barriers(false);
        self.deliver_responses();
    }

    /// Ends all faults: there is one leader, and everything commits and is applied everywhere.
    pub(super) fn quiesce(&mut self) {
        self.should_inject_faults = false;
        self.remount_disks();
        (0..NODES).for_each(|index| self.resume_node(index));
        self.end_isolation();
        while self.log.leader.is_none() {
            self.elect_leader();
        }
        for round in 0..220 {
            self.deliver_everything();
            // At the end nothing new is begun.
            if round < 200 {
                self.advance_time(20);
            }
        }
        for _ in 0..200 {
            self.step_observer();
        }
    }

    /// Commits and applies all proposals, and delivers all requests and responses.
    pub(super) fn deliver_everything(&mut self) {
        self.deliver_proposals(true);
        self.log.committed_count = self.log.entries.len();
        for index in 0..NODES {
            self.learn_term(index);
            while self.apply_next_entry(index) {}
        }
        self.deliver_events(true);
        self.process_mailboxes(true);
        self.complete_barriers(true);
        self.deliver_responses();
    }

    /// The last events, oldest first.
    pub(super) fn recent_events(&self) -> String {
        let lines = self.trace.iter();
        lines.map(|line| format!("    {line}\n")).collect()
    }

    pub(super) fn log_event(&mut self, line: String) {
        if self.trace.len() == TRACE_LINES {
            self.trace.pop_front();
        }
        self.trace.push_back(line);
    }

    fn commit_entries(&mut self) {
        if self.isolation.as_ref().is_some_and(Isolated::is_sole_leader)
            || self.unmounted_disks.is_some()
        {
            return;
        }
        let limit = self.log.entries.len() - self.log.committed_count;
        self.log.committed_count += limit.min(1 + self.random.below(COMMITS_MAX));
    }

    fn apply_on_random_node(&mut self) {
        let index = self.random.below(NODES);
        for _ in 0..=self.random.below(COMMITS_MAX) {
            if self.is_isolated(index) || self.nodes[index].resumes_at.is_some() {
                return;
            }
            self.apply_next_entry(index);
        }
    }

    /// Applies one committed entry on a node. `false`: there is none.
    pub(super) fn apply_next_entry(&mut self, index: usize) -> bool {
        let node = &mut self.nodes[index];
        if node.applied_state.entry_count >= self.log.committed_count {
            return false;
        }
        let entry = &self.log.entries[node.applied_state.entry_count];
        let (term, process) = (entry.term, node.process);
        let apply_result = node.applied_state.apply_entry(entry);
        self.max_applied_index = self.max_applied_index.max(node.applied_state.entry_count);
        // A node learns of a term before it receives entries of that term.
        if term > node.known_leadership.term {
            self.learn_term(index);
        }
        let effect = apply_result.unwrap_or_else(|violation| {
            panic!("node {index}: {violation}\n{}", self.recent_events())
        });
        match effect {
            Effect::Term => {
                let node = &mut self.nodes[index];
                if node.known_leadership.leader == Some(index) && node.known_leadership.term == term
                {
                    let (epoch, image) = (term as Epoch, node.applied_state.image.clone());
                    node.leader_term = Some(term);
                    node.quorum_contact.note_acknowledgement(self.now.ticks);
                    let offset = image.end_offset();
                    self.log_event(format!("node {index} leads at offset {offset}"));
                    self.queue_event(index, QuorumEvent::Leading { epoch, image });
                }
            }
            Effect::Passed { proposer, proposal_id: ticket } if proposer == process => {
                self.queue_outcome(index, ticket, ProposalOutcome::Applied);
            }
            Effect::Void { proposer, proposal_id: ticket } if proposer == process => {
                self.event_counts.count_event("batches that were void");
                self.log_event(format!("a batch of node {index} is void"));
                self.queue_outcome(index, ticket, ProposalOutcome::Void);
            }
            Effect::Passed { .. } | Effect::Void { .. } => {}
        }
        true
    }

    /// A node's core takes a step. The process runs.
    pub(super) fn step_node(&mut self, index: usize, event: ControllerEvent) {
        let node = &mut self.nodes[index];
        let is_resync =
            matches!(&event, ControllerEvent::Quorum(QuorumEvent::Barrier { image: Some(_), .. }));
        if is_resync {
            self.event_counts.count_event("leaders that began again after settling");
        }
        let now = node.local_time(self.now);
        let effects = node.controller.step(event, now);
        self.execute_effects(index, effects);
    }

    fn execute_effects(&mut self, index: usize, effects: StepEffects) {
        let StepEffects { proposals, replies, barrier, resign, fences, .. } = effects;
        self.event_counts
            .add_events("brokers fenced because their process had ended", fences.process_ended);
        self.nodes[index].proposals.extend(proposals);
        for (reply, request_result) in replies {
            reply(request_result);
        }
        if barrier.is_some() {
            self.nodes[index].barrier_epoch = barrier;
        }
        if resign.is_some() && self.log.leader == Some(index) && !self.is_isolated(index) {
            self.log_event(format!("node {index} resigns"));
            self.elect_leader();
        }
    }

    fn complete_barriers(&mut self, force: bool) {
        for index in 0..NODES {
            let Some(epoch) = self.nodes[index].barrier_epoch else {
                continue;
            };
            if !force && self.random.below(3) != 0 {
                continue;
            }
            self.nodes[index].barrier_epoch = None;
            let is_leader = self.log.leader == Some(index) && self.log.term == epoch as u64;
            let is_reachable = !self.is_isolated(index) && self.nodes[index].resumes_at.is_none();
            if !is_leader || !is_reachable {
                self.queue_event(index, QuorumEvent::Barrier { epoch, image: None });
                continue;
            }
            // Linearizable: everything that was committed by now is applied first.
            while self.apply_next_entry(index) {}
            let image = Some(self.nodes[index].applied_state.image.clone());
            self.queue_event(index, QuorumEvent::Barrier { epoch, image });
        }
    }

    /// Moves the clocks and lets every controller do what is due.
    pub(super) fn advance_time(&mut self, ms: i64) {
        self.now.millis += ms;
        self.now.ticks = self.now.ticks.plus_ms(ms);
        for index in 0..NODES {
            let is_isolated = self.is_isolated(index);
            let node = &self.nodes[index];
            if node.resumes_at.is_some() {
                continue;
            }
            if node.leader_term == Some(self.log.term) && !is_isolated {
                node.quorum_contact.note_acknowledgement(self.now.ticks);
            }
            // A bounded number of turns: a plan continues as soon as its slices are committed.
            for _ in 0..4 {
                let controller = &self.nodes[index].controller;
                let is_due =
                    controller.wake_at().is_some_and(|deadline| deadline <= self.now.ticks);
                if !is_due && !controller.busy() {
                    break;
                }
                self.deliver_heartbeats(index);
                self.step_node(index, ControllerEvent::Tick);
            }
        }
    }

    fn send_client_requests(&mut self) {
        let limit = if self.random.below(8) == 0 { BURST_MAX } else { 2 };
        for _ in 0..=self.random.below(limit) {
            self.send_client_request();
        }
    }

    fn take_snapshot(&mut self) {
        let node = &mut self.nodes[self.random.below(NODES)];
        node.snapshot = node.applied_state.clone();
    }

    /// The node that clients take for the leader; sometimes they are wrong, and some still take the one
    /// that is cut off for it.
    pub(super) fn presumed_leader(&self) -> usize {
        match (&self.isolation, self.log.leader) {
            (Some(isolation), _) if self.random.below(2) == 0 => isolation.node_index,
            (_, Some(leader)) if self.random.below(20) != 0 => leader,
            _ => self.random.below(NODES),
        }
    }
}
