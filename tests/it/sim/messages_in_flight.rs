//! Simulates messages in flight: requests to a controller, its responses, proposals to the log, and quorum events. All
//! of them may be delayed, and some may be lost.

use std::sync::Arc;

use yakt::controller::quorum_controller::{ControllerEvent, QueuedRequest, SeenHeartbeat};
use yakt::controller::{ChangeSource, ProposalOutcome, QuorumEvent};
use yakt::refusal;
use yakt::rules::Caller;
use yakt::time_and_random::Ticks;

use super::brokers::SimRequest;
use super::node::NODES;
use super::world::World;

/// The longest delay of proposals or events.
const DELAY_MS_MAX: usize = 250;
/// One message in so many is lost: a request, an answer, a proposal.
const LOST_ONE_IN: usize = 40;
/// One proposal in so many is refused by a leader that takes the next (a lease that ran out).
const REFUSED_ONE_IN: usize = 30;

impl World {
    /// Sends a request to a node, as a client or broker that considers it the leader.
    pub(super) fn send_request(&mut self, index: usize, sim_request: SimRequest) {
        if self.should_drop_message("requests lost on their way") {
            return;
        }
        let id = self.history.next_id();
        let (request, version) = sim_request.to_write_request();
        let arrived_at = self.now.ticks;
        if let Some((broker, epoch)) = request.heartbeat() {
            self.nodes[index].heartbeats.push(SeenHeartbeat { broker, epoch, at: arrived_at });
        }
        self.history.on_request_sent(id, sim_request, index, arrived_at);
        let responses = Arc::clone(&self.responses);
        let reply = Box::new(move |request_result| {
            let mut responses = responses.lock().expect("no answer panics");
            responses.push((id, request_result));
        });
        self.nodes[index].queued_requests.push(QueuedRequest {
            request,
            caller: Caller::internal().into(),
            source: ChangeSource::Http,
            version,
            arrived: arrived_at,
            reply,
        });
    }

    /// Every node that is able to handles its queued requests. Requests that arrived while it was busy or paused are
    /// handled together.
    pub(super) fn process_mailboxes(&mut self, force: bool) {
        for index in 0..NODES {
            let node = &mut self.nodes[index];
            let is_ready = node.resumes_at.is_none() && node.controller.takes_requests();
            if !is_ready || node.queued_requests.is_empty() || !(force || self.random.below(2) == 0)
            {
                continue;
            }
            let requests = std::mem::take(&mut node.queued_requests);
            if requests.len() > 1 {
                self.event_counts
                    .add_events("requests taken together with others", requests.len() as u64);
            }
            self.deliver_heartbeats(index);
            self.step_node(index, ControllerEvent::Requests(requests));
        }
    }

    pub(super) fn deliver_heartbeats(&mut self, index: usize) {
        let heartbeats = std::mem::take(&mut self.nodes[index].heartbeats);
        if !heartbeats.is_empty() {
            self.step_node(index, ControllerEvent::Heartbeats(heartbeats));
        }
    }

    /// Delivers the responses.
    pub(super) fn deliver_responses(&mut self) {
        let responses = std::mem::take(&mut *self.responses.lock().expect("no answer panics"));
        for (id, request_result) in responses {
            let is_outcome_unknown = match &request_result.result {
                Ok(_) => false,
                Err((refusal, _)) => refusal.text == refusal::outcome_unknown().text,
            };
            let index = self.history.request_targets.get(&id).map(|(index, _)| *index);
            if is_outcome_unknown && index.is_some_and(|index| self.is_isolated(index)) {
                self.event_counts
                    .count_event("answers: outcome unknown, of a leader that was cut off");
            }
            self.event_counts.count_event(match (&request_result.result, is_outcome_unknown) {
                (Ok(_), _) => "answers: done",
                (Err(_), true) => "answers: outcome unknown",
                (Err(_), false) => "answers: refused",
            });
            if self.should_drop_message("answers that were lost on their way") {
                self.history.abandon_request(id);
            } else {
                self.history.on_response(id, request_result);
            }
        }
    }

    /// Queues a quorum event for a node. Events arrive in order.
    pub(super) fn queue_event(&mut self, index: usize, event: QuorumEvent) {
        self.nodes[index].events.push_back(event);
    }

    pub(super) fn queue_outcome(&mut self, index: usize, ticket: u64, outcome: ProposalOutcome) {
        self.queue_event(index, QuorumEvent::Outcome { ticket, outcome });
    }

    /// Delivers events to the nodes, unless they are delayed.
    pub(super) fn deliver_events(&mut self, force: bool) {
        for index in 0..NODES {
            let node = &self.nodes[index];
            if node.resumes_at.is_some() || node.events.is_empty() {
                continue;
            }
            let deadline = self.nodes[index].events_wait_until;
            if !force && self.is_delayed(deadline, "news that came late") {
                let deadline = deadline.unwrap_or_else(|| self.delay_deadline());
                self.nodes[index].events_wait_until = Some(deadline);
                continue;
            }
            self.nodes[index].events_wait_until = None;
            while let Some(event) = self.nodes[index].events.pop_front() {
                self.step_node(index, ControllerEvent::Quorum(event));
            }
        }
    }

    /// Proposals reach the log, unless they are held up.
    pub(super) fn deliver_proposals(&mut self, force: bool) {
        for index in 0..NODES {
            let node = &self.nodes[index];
            if node.resumes_at.is_some() || node.proposals.is_empty() {
                continue;
            }
            let deadline = self.nodes[index].proposals_wait_until;
            if !force && self.is_delayed(deadline, "proposals that came late") {
                let deadline = deadline.unwrap_or_else(|| self.delay_deadline());
                self.nodes[index].proposals_wait_until = Some(deadline);
                continue;
            }
            self.nodes[index].proposals_wait_until = None;
            while let Some(proposal) = self.nodes[index].proposals.pop_front() {
                let (ticket, proposer) = (proposal.ticket, self.nodes[index].process);
                if self.is_isolated(index) {
                    self.event_counts.count_event("leaders cut off that went on deciding");
                    self.propose_while_isolated(ticket);
                } else if self.should_drop_message("proposals lost") {
                    self.queue_outcome(index, ticket, ProposalOutcome::Unknown);
                } else if self.should_refuse_proposal() || !self.log.append(proposer, proposal) {
                    self.queue_outcome(index, ticket, ProposalOutcome::NotAppended);
                }
            }
        }
    }

    /// A leader whose lease ran out refuses a single proposal now and then and takes the next: that is what
    /// the guard is for.
    fn should_refuse_proposal(&mut self) -> bool {
        let is_refusal_drawn = self.should_inject_faults && self.random.below(REFUSED_ONE_IN) == 0;
        if is_refusal_drawn {
            self.event_counts.count_event("proposals refused");
        }
        is_refusal_drawn
    }

    fn should_drop_message(&mut self, event: &'static str) -> bool {
        let is_loss_drawn = self.should_inject_faults && self.random.below(LOST_ONE_IN) == 0;
        if is_loss_drawn {
            self.event_counts.count_event(event);
        }
        is_loss_drawn
    }

    fn is_delayed(&mut self, deadline: Option<Ticks>, event: &'static str) -> bool {
        match deadline {
            Some(deadline) => deadline > self.now.ticks,
            None => {
                let should_delay = self.should_inject_faults && self.random.below(4) == 0;
                if should_delay {
                    self.event_counts.count_event(event);
                }
                should_delay
            }
        }
    }

    fn delay_deadline(&self) -> Ticks {
        self.now.ticks.plus_ms(1 + self.random.below(DELAY_MS_MAX) as i64)
    }
}
