//! Simulated faults: spurious elections, clock jumps, an isolated leader that still acts as leader, process pauses and
//! crashes.

use yakt::controller::quorum_controller::ControllerEvent;
use yakt::controller::{ProposalOutcome, QuorumEvent};
use yakt::ids::Epoch;
use yakt::rules::DisconnectedBroker;
use yakt::time_and_random::{RandomSource, Ticks};

use super::brokers::{BROKERS, broker_id};
use super::node::{NODES, View, voter_at_index};
use super::world::World;

/// A leader that is cut off notices the end of its lease after so long: from then on it appends nothing.
const LEASE_MS: i64 = 350;
/// The time until a leader is notified that it has lost contact: one and a half fetch timeouts.
pub(super) const CONTACT_MS: i64 = 3_000;
/// Longest isolation, and longest stop of a process.
const ISOLATED_MS_MAX: usize = 12_000;
const STOPPED_MS_MAX: usize = 6_000;
/// Widest jump of a wall clock, either way.
const JUMP_MS_MAX: usize = 20_000;

/// A leader that is isolated from the other voters. Only clients, brokers and observers reach it.
pub(super) struct Isolated {
    pub(super) node_index: usize,
    pub(super) isolated_at: Ticks,
    ends_at: Ticks,
    /// Entries that had reached others before; what was appended later is lost.
    replicated_count: usize,
    /// Whether the others have not elected a leader yet.
    is_sole_leader: bool,
    is_notified: bool,
    /// Its proposals that will never be replicated.
    lost_proposal_ids: Vec<u64>,
}

impl Isolated {
    /// Nothing is committed while the only leader is cut off.
    pub(super) fn is_sole_leader(&self) -> bool {
        self.is_sole_leader
    }
}

impl World {
    pub(super) fn elect_leader(&mut self) {
        if self.unmounted_disks.is_some() {
            return;
        }
        let isolated_node = self.isolation.as_ref().map(|isolation| isolation.node_index);
        let node = self.random.below(NODES);
        if isolated_node == Some(node) || self.nodes[node].resumes_at.is_some() {
            return;
        }
        let replicated_count = match &mut self.isolation {
            Some(isolation) if isolation.is_sole_leader => {
                isolation.is_sole_leader = false;
                isolation.replicated_count
            }
            _ => self.log.entries.len(),
        };
        let retained_count = self.random.below(replicated_count - self.log.committed_count + 1);
        let lost_proposals = self.log.elect_leader(node, retained_count);
        self.event_counts.count_event("elections");
        self.event_counts
            .add_events("entries that an election cut off", lost_proposals.len() as u64);
        let term = self.log.term;
        self.log_event(format!(
            "node {node} elected in term {term}, {} entries lost",
            lost_proposals.len()
        ));
        for index in (0..NODES).filter(|index| isolated_node != Some(*index)) {
            self.nodes[index].has_stale_term = true;
        }
        self.learn_term(node);
        for (proposer, ticket) in lost_proposals {
            match &mut self.isolation {
                Some(isolation) if isolation.node_index == proposer.node => {
                    isolation.lost_proposal_ids.push(ticket)
                }
                _ if self.nodes[proposer.node].process == proposer => {
                    self.queue_outcome(proposer.node, ticket, ProposalOutcome::Unknown);
                }
                _ => {}
            }
        }
    }

    /// A node learns the newest term (`Leadership::changed`).
    pub(super) fn learn_term(&mut self, index: usize) {
        let (term, leader) = (self.log.term, self.log.leader);
        let node = &mut self.nodes[index];
        if !std::mem::take(&mut node.has_stale_term) {
            return;
        }
        (node.known_leadership, node.leader_term) = (View { term, leader }, None);
        let leader = leader.map(|leader| voter_at_index(leader).id);
        let epoch = term as Epoch;
        self.queue_event(index, QuorumEvent::Following { epoch, leader });
    }

    /// Notifies a controller that a broker has closed its connections, and usually that its process has ended. The
    /// notification may be wrong, or concern an earlier process.
    pub(super) fn disconnect_broker(&mut self) {
        let (broker, index) = (self.random.below(BROKERS), self.presumed_leader());
        let epochs = self.history.broker_epochs.get(&broker);
        let Some(epochs) = epochs.filter(|epochs| !epochs.is_empty()) else { return };
        let age = if self.random.below(4) == 0 { self.random.below(epochs.len()) } else { 0 };
        let epoch = epochs[epochs.len() - 1 - age];
        if self.nodes[index].resumes_at.is_some() {
            return;
        }
        let refuses = self.random.below(3) != 0;
        let disconnect =
            DisconnectedBroker { broker: broker_id(broker), epoch, at: self.now.ticks, refuses };
        self.log_event(format!("node {index} is told that broker {broker} has disconnected"));
        self.deliver_heartbeats(index);
        self.step_node(index, ControllerEvent::Disconnected(disconnect));
    }

    /// The wall clock of a node jumps.
    pub(super) fn jump_clock(&mut self) {
        let index = self.random.below(NODES);
        let jump_ms = self.random.below(2 * JUMP_MS_MAX) as i64 - JUMP_MS_MAX as i64;
        self.event_counts.count_event("clock jumps");
        self.log_event(format!("the wall clock of node {index} jumps by {jump_ms} ms"));
        self.nodes[index].clock_skew_ms += jump_ms;
    }

    /// Cuts the leader off.
    pub(super) fn isolate_leader(&mut self) {
        let Some(index) = self.log.leader else { return };
        if self.isolation.is_some() || self.nodes[index].leader_term != Some(self.log.term) {
            return;
        }
        self.event_counts.count_event("leaders cut off");
        self.log_event(format!("node {index} is cut off"));
        let duration_ms = self.random.below(ISOLATED_MS_MAX) as i64;
        self.isolation = Some(Isolated {
            node_index: index,
            isolated_at: self.now.ticks,
            ends_at: self.now.ticks.plus_ms(duration_ms),
            replicated_count: self.log.entries.len(),
            is_sole_leader: true,
            is_notified: false,
            lost_proposal_ids: Vec::new(),
        });
    }

    pub(super) fn is_isolated(&self, index: usize) -> bool {
        self.isolation.as_ref().is_some_and(|isolation| isolation.node_index == index)
    }

    /// The isolated leader proposes. It appends while its lease lasts, and learns the outcome when it reconnects.
    pub(super) fn propose_while_isolated(&mut self, ticket: u64) {
        let Some(isolation) = &mut self.isolation else {
            return;
        };
        let index = isolation.node_index;
        if self.now.ticks.ms_since(isolation.isolated_at) <= LEASE_MS {
            isolation.lost_proposal_ids.push(ticket);
        } else {
            self.queue_outcome(index, ticket, ProposalOutcome::NotAppended);
        }
    }

    /// Pauses a process for a while, as SIGSTOP does: its clocks have jumped when it resumes.
    pub(super) fn pause_random_node(&mut self) {
        let index = self.random.below(NODES);
        if self.nodes[index].resumes_at.is_some() || self.unmounted_disks.is_some() {
            return;
        }
        self.event_counts.count_event("processes stopped");
        if self.nodes[index].leader_term == Some(self.log.term) {
            self.event_counts.count_event("processes stopped while leading");
        }
        let duration_ms = self.random.below(STOPPED_MS_MAX) as i64;
        self.log_event(format!("node {index} is stopped for {duration_ms} ms"));
        self.nodes[index].resumes_at = Some(self.now.ticks.plus_ms(duration_ms));
    }

    pub(super) fn resume_node(&mut self, index: usize) {
        if self.nodes[index].resumes_at.take().is_some() {
            self.nodes[index].running_since = self.now.ticks;
            self.log_event(format!("node {index} goes on"));
        }
    }

    /// A process crashes and is restarted. Its pending requests get no response.
    pub(super) fn crash_random_node(&mut self) {
        let index = self.random.below(NODES);
        if !self.is_isolated(index) && self.unmounted_disks.is_none() {
            self.crash_node(index);
        }
    }

    pub(super) fn crash_node(&mut self, index: usize) {
        self.event_counts.count_event("processes that crashed");
        self.log_event(format!("node {index} crashes and starts again"));
        let random = RandomSource::seeded(self.random.below(usize::MAX) as u64);
        self.nodes[index] = self.nodes[index].after_restart(random);
        self.nodes[index].has_stale_term = self.nodes[index].known_leadership.term < self.log.term;
        self.history.on_node_crash(index);
        if self.log.leader == Some(index) {
            self.log.leader = None;
        }
    }

    /// Applies timeouts: an isolated leader detects its isolation, and every fault eventually ends.
    pub(super) fn expire_faults(&mut self) {
        for index in 0..NODES {
            let resumes_at = self.nodes[index].resumes_at;
            if resumes_at.is_some_and(|resumes_at| resumes_at <= self.now.ticks) {
                self.resume_node(index);
            }
            let is_reachable = self.nodes[index].resumes_at.is_none() && !self.is_isolated(index);
            if is_reachable && self.random.below(5) == 0 {
                self.learn_term(index);
            }
        }
        let Some(isolation) = &mut self.isolation else {
            return;
        };
        let (index, ends_at, is_sole_leader) =
            (isolation.node_index, isolation.ends_at, isolation.is_sole_leader);
        let lost_contact = self.now.ticks.ms_since(isolation.isolated_at) > CONTACT_MS;
        if lost_contact && !isolation.is_notified {
            isolation.is_notified = true;
            if let Some(epoch) = self.nodes[index].leader_term {
                let epoch = epoch as Epoch;
                self.queue_event(index, QuorumEvent::OutOfContact { epoch });
            }
        }
        if ends_at <= self.now.ticks {
            self.end_isolation();
        } else if is_sole_leader && self.random.below(8) == 0 {
            // The others often elect a leader soon; if they do not, there is no effective leader.
            self.elect_leader();
        }
    }

    /// The isolated leader reconnects, and learns the current state and the outcomes of its proposals.
    pub(super) fn end_isolation(&mut self) {
        let Some(isolation) = self.isolation.take() else {
            return;
        };
        let index = isolation.node_index;
        self.log_event(format!("node {index} is back"));
        self.nodes[index].has_stale_term = true;
        if isolation.is_sole_leader {
            // Its log has the same length as before; the entries that it could not replicate are still dropped.
            self.log.leader = None;
        }
        self.learn_term(index);
        for ticket in isolation.lost_proposal_ids {
            self.queue_outcome(index, ticket, ProposalOutcome::Unknown);
        }
    }
}
