//! The active controller as one synchronous function: an event in, effects out. It uses no task, clock or
//! socket.
//!
//! ```text
//!   Requests ────►┌───────────────────────────────────┐──► proposals   (in log order)
//!   Leading ─────►│ ahead = committed + proposed      │
//!   Outcome ─────►│ soft state: heartbeats, quotas    │──► replies     (each released by the outcome
//!   Barrier ─────►│ deferred responses                │                 of its own proposal)
//!   Tick ────────►│ multi-batch operations            │──► barrier, resign
//!                 └───────────────────────────────────┘
//! ```
//!
//! Requests are decided on `ahead`, one after another, without waiting for the disk. The decisions of one
//! step become one proposal. A response waits for the proposal with its records. A response without records
//! waits for the newest proposal that its decision was based on. If a proposal is not applied, `ahead` may
//! hold a state that will never exist. Then the leader resyncs: it stops deciding, waits for the proposals in
//! flight, asks for a barrier and begins a new run on the committed image.
//!
//! A step first applies a change of leadership and then checks once whether this node leads. If so, an
//! [`ActiveController`] handles the event. Otherwise requests are refused and all other events are ignored.
//!
//! A request passes through `requests`, `proposing` and `deferred_responses`. `multi_batch_operations` handles
//! work that is too long for one batch, `background` periodic tasks, `leadership_change` the begin and end of
//! leadership, and `resync` lost proposals.

mod deferred_responses;
mod background;
mod directory_owners;
mod events_and_effects;
mod multi_batch_operations;
mod proposing;
mod requests;
mod resync;
mod leadership_change;
mod log_time_correction;

use std::collections::VecDeque;
use std::sync::Arc;

use self::deferred_responses::{DeferredResponses, WaitingRequest};
use self::directory_owners::DirectoryOwners;
pub(crate) use self::events_and_effects::ReplyCallback;
pub use self::events_and_effects::{
    ControllerEvent, QueuedRequest, RequestResult, RequestTimes, SeenHeartbeat, StepEffects,
    StepTime,
};
use self::multi_batch_operations::{MultiBatchOperations, SLICES_IN_FLIGHT_MAX};
use self::requests::AWAITING_REQUESTS_MAX;
use self::resync::Resync;
use crate::controller::batch_accumulator::BatchAccumulator;
use crate::controller::refusal_log::RefusalLog;
use crate::controller::task_schedule::TaskSchedule;
use crate::controller::{QuorumEvent, RecordOrigin};
use crate::system::entropy::random_source;
use yakt_core::base::ids::{BrokerId, Epoch, QuorumView};
use yakt_core::base::refusal;
use yakt_core::base::time_and_random::{RandomSource, Ticks};
use yakt_core::image::Image;
use yakt_core::observations::broker_files::BrokerFileReports;
use yakt_core::records::Record;
use yakt_core::rules::brokers::crashed_brokers;
use yakt_core::rules::elections::replica_logs::ReplicaLogs;
use yakt_core::rules::{Caller, DecisionContext, LeaderSoftState, ReadContext};
use yakt_core::settings::Settings;

/// With this many proposals in flight, requests stay in the mailbox. One proposal is synced and one waits;
/// meanwhile new requests collect and share a log entry, which makes each of them cheaper.
pub(crate) const PROPOSALS_IN_FLIGHT_MAX: usize = 4;
/// With this many proposals in flight, silent brokers are not fenced yet: each proposal holds a copy of what
/// it changed, and many brokers can fail at once. The limit is above that of requests, so that requests alone
/// never delay a fence.
const PROPOSALS_BEFORE_FENCES_MAX: usize = 2 * PROPOSALS_IN_FLIGHT_MAX;

/// The controller's state on one node, leader or not.
pub struct QuorumController {
    node: LocalNode,
    leader: Option<LeaderState>,
}

/// The state that does not depend on leadership.
struct LocalNode {
    settings: Arc<Settings>,
    quorum: QuorumView,
    random: RandomSource,
    bootstrap_records: Vec<Record>,
    /// The caller of background work.
    task_caller: Caller,
    next_proposal_id: u64,
    /// `None` if nothing asks brokers about their logs.
    replica_logs: Option<Arc<ReplicaLogs>>,
    broker_files: BrokerFileReports,
}

/// The controller during a step in which this node leads.
struct ActiveController<'a> {
    leader: &'a mut LeaderState,
    node: &'a mut LocalNode,
    effects: &'a mut StepEffects,
    now: StepTime,
}

/// The state of a leader.
struct LeaderState {
    epoch: Epoch,
    run_number: u32,
    ahead_image: Image,
    /// The batch of this step. It is already applied to `ahead`; its responses are the last of `deferred_responses`.
    batch: Option<BatchAccumulator>,
    soft_state: LeaderSoftState,
    deferred_responses: VecDeque<DeferredResponses>,
    operations: MultiBatchOperations,
    /// How long the last commit outside of multi-batch operations has taken.
    commit_ms: i64,
    schedule: TaskSchedule,
    pending_resync: Option<Resync>,
    last_step_at: Ticks,
    /// After a background task failed, none is started until then.
    tasks_paused_until: Ticks,
    refusal_log: RefusalLog<BrokerId>,
    directory_owners: DirectoryOwners,
    /// Until then, no further topic is logged that is refused because there is no broker.
    no_broker_warning_at: Ticks,
    /// Requests for unclean elections that wait for the answers of brokers.
    requests_awaiting_logs: Vec<QueuedRequest>,
    /// When they are decided again.
    retry_awaiting_at: Ticks,
    /// Who has asked for the voters that are not written yet.
    voter_change_origin: Option<RecordOrigin>,
}

impl QuorumController {
    /// Handles one event and returns its effects.
    pub fn step(&mut self, event: ControllerEvent, now: StepTime) -> StepEffects {
        self.step_until(event, now, &|| false)
    }

    /// Works like `step`, but a leader decides no further request once `is_time_up`. It decides at least one.
    pub fn step_until(
        &mut self,
        event: ControllerEvent,
        now: StepTime,
        is_time_up: &dyn Fn() -> bool,
    ) -> StepEffects {
        let mut effects = StepEffects::default();
        self.extend_sessions_after_pause(now);
        self.update_leadership(&event, now, &mut effects);
        if let Some(leader) = &mut self.leader {
            ActiveController { leader, node: &mut self.node, effects: &mut effects, now }
                .step(event, is_time_up);
        } else if let ControllerEvent::Requests(requests) = event {
            for queued_request in requests {
                effects.refuse_request(
                    queued_request.into(),
                    refusal::not_controller(self.node.quorum.leader),
                );
            }
        }
        effects
    }

    /// Extends all broker sessions if the controller was paused (a stopped process, a starved machine, a long
    /// step), because it could not receive heartbeats meanwhile. [`QuorumController::wake_at`] ensures that a
    /// leader with sessions never goes that long between two steps otherwise.
    fn extend_sessions_after_pause(&mut self, now: StepTime) {
        // Only a leader has sessions.
        let Some(leader) = &mut self.leader else { return };
        let timeout_ms = self.node.settings.broker_session_timeout_ms;
        let pause_ms = now.ticks.ms_since(leader.last_step_at);
        leader.last_step_at = now.ticks;
        if pause_ms > timeout_ms / 8 && leader.soft_state.next_expiry(timeout_ms).is_some() {
            tracing::warn!(
                away_ms = pause_ms,
                "controller paused; broker sessions are extended by the same time"
            );
            leader.soft_state.extend_sessions(pause_ms);
        }
    }

    /// A controller that does not lead yet. `bootstrap_records`: the bootstrap records from formatting, which the first
    /// leader of an empty log writes.
    pub fn new(
        settings: Arc<Settings>,
        bootstrap_records: Vec<Record>,
        random: RandomSource,
    ) -> Self {
        let quorum = QuorumView { node_id: settings.node_id.0, ..QuorumView::default() };
        let task_caller = Caller::internal();
        let node = LocalNode {
            settings,
            quorum,
            random,
            bootstrap_records,
            task_caller,
            next_proposal_id: 1,
            replica_logs: None,
            broker_files: BrokerFileReports::default(),
        };
        Self { node, leader: None }
    }

    pub(super) fn set_voter_change_origin(&mut self, origin: RecordOrigin) {
        if let Some(leader) = &mut self.leader {
            leader.voter_change_origin = Some(origin);
        }
    }

    /// Lets decisions see what brokers have reported of their files.
    pub(crate) fn with_broker_files(mut self, files: BrokerFileReports) -> Self {
        self.node.broker_files = files;
        self
    }

    /// Sets what brokers have answered about the logs of offline partitions. From the first call on, elections without a
    /// complete replica wait for such answers. The elections follow with the next [`ControllerEvent::Tick`].
    pub fn set_replica_logs(&mut self, logs: Arc<ReplicaLogs>, now: Ticks) {
        if let Some(leader) = &mut self.leader {
            leader.soft_state.replica_logs = Some(Arc::clone(&logs));
            leader.schedule.request_leaderless_elections(now);
            leader.retry_awaiting_at = now;
        }
        self.node.replica_logs = Some(logs);
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.node.settings
    }

    pub(super) fn node_id(&self) -> BrokerId {
        self.node.settings.node_id
    }

    /// Whether to take requests from the mailbox. During a resync or with too many proposals in flight, the
    /// leader leaves them there. A node that does not lead, or that has resigned, takes them to refuse them.
    pub(crate) fn takes_requests(&self) -> bool {
        self.leader.as_ref().is_none_or(|leader| match &leader.pending_resync {
            Some(pending_resync) => pending_resync.has_timed_out,
            None => leader.deferred_responses.len() < PROPOSALS_IN_FLIGHT_MAX,
        })
    }

    /// The image with all proposed batches, while this node leads.
    pub fn ahead(&self) -> Option<&Image> {
        self.leader.as_ref().map(|leader| &leader.ahead_image)
    }

    /// The sessions of the brokers; `None` if this node does not lead.
    pub(crate) fn leader_soft_state(&self) -> Option<&LeaderSoftState> {
        self.leader.as_ref().map(|leader| &leader.soft_state)
    }

    /// When the next [`ControllerEvent::Tick`] is due: an exact deadline, not a polling interval.
    pub fn wake_at(&self) -> Option<Ticks> {
        let leader = self.leader.as_ref()?;
        if let Some(pending_resync) = &leader.pending_resync {
            let retry = (!pending_resync.is_barrier_requested
                && leader.deferred_responses.is_empty())
            .then_some(pending_resync.retry_at);
            return retry.into_iter().chain([pending_resync.resign_at]).min();
        }
        let timeout_ms = self.node.settings.broker_session_timeout_ms;
        let expiry = leader.soft_state.next_expiry(timeout_ms);
        // While there are sessions, regular steps make a pause of the controller distinguishable from silent
        // brokers.
        let step_deadline = expiry.map(|_| leader.last_step_at.plus_ms((timeout_ms / 16).max(1)));
        let fence = leader.next_fence_time(timeout_ms);
        let task =
            fence.into_iter().chain(leader.schedule.next_due_time(leader.may_begin_slice())).min();
        let task = task.map(|deadline| deadline.max(leader.tasks_paused_until));
        let retry = (!leader.requests_awaiting_logs.is_empty()).then_some(leader.retry_awaiting_at);
        task.into_iter().chain(step_deadline).chain(retry).min()
    }

    /// Whether the next slice of a multi-batch operation can be decided now, so that a
    /// [`ControllerEvent::Tick`] should follow at once.
    pub fn busy(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| {
            !leader.is_resyncing() && !leader.operations.is_empty() && leader.may_begin_slice()
        })
    }
}

impl ActiveController<'_> {
    /// Handles the event, and proposes the batch of this step.
    fn step(mut self, event: ControllerEvent, is_time_up: &dyn Fn() -> bool) {
        match event {
            ControllerEvent::Requests(mut requests) => {
                while let Some(queued_request) = requests.pop_front() {
                    self.on_request(queued_request);
                    if is_time_up() {
                        break;
                    }
                }
                self.effects.undecided_requests = requests;
            }
            ControllerEvent::Heartbeats(heartbeats) => {
                for SeenHeartbeat { broker, epoch, at: heartbeat_time } in heartbeats {
                    self.leader.soft_state.touch(broker, epoch, heartbeat_time);
                }
            }
            ControllerEvent::Disconnected(disconnected_broker) => {
                self.on_disconnected(&disconnected_broker)
            }
            ControllerEvent::Fetches(fetches) => {
                fetches.iter().for_each(|fetch| self.leader.soft_state.note_fetch(fetch))
            }
            ControllerEvent::BrokerLogs(positions) => {
                self.leader.soft_state.broker_logs = positions
            }
            ControllerEvent::Quorum(event) => self.on_quorum_event(event),
            ControllerEvent::Tick => self.on_tick(),
        }
        self.elect_after_unfencing();
        self.leader.soft_state.unclean_checks.next_at = self.leader.schedule.next_unclean_check();
        self.submit_batch();
        self.assert_invariants();
    }

    /// What holds between two steps, whatever their events were. A leader that violates it could answer a request that is
    /// not committed, or never answer it.
    fn assert_invariants(&self) {
        let LeaderState { batch, deferred_responses, operations, soft_state, .. } = &*self.leader;
        assert!(batch.is_none(), "a step proposes all that it has applied to `ahead`");
        if let Some((oldest, newest)) = deferred_responses.front().zip(deferred_responses.back()) {
            // Outcomes find their responses by subtracting tickets.
            assert_eq!(newest.proposal_id + 1, self.node.next_proposal_id);
            assert_eq!(
                newest.proposal_id - oldest.proposal_id + 1,
                deferred_responses.len() as u64
            );
            assert!(!oldest.has_outcome, "the responses of a finished proposal are sent");
            // A response without records waits for the newest proposal, so that one must hold all that it has seen.
            assert!(
                self.leader.is_resyncing()
                    || newest.end_offset == self.leader.ahead_image.end_offset()
            );
        }
        assert!(self.leader.requests_awaiting_logs.len() <= AWAITING_REQUESTS_MAX);
        // This one visits every operation.
        debug_assert!(
            operations.brokers().all(|broker| soft_state.is_busy(broker)),
            "the requests of a broker wait for its operation"
        );
    }

    fn on_quorum_event(&mut self, event: QuorumEvent) {
        match event {
            QuorumEvent::Leading { .. } => self.begin_term(),
            QuorumEvent::Following { .. } => unreachable!("it ends the leadership"),
            QuorumEvent::Outcome { ticket, outcome } => self.on_proposal_outcome(ticket, outcome),
            QuorumEvent::Barrier { epoch, image } => self.on_barrier(epoch, image),
            QuorumEvent::OutOfContact { epoch } => self.on_majority_unreachable(epoch),
            QuorumEvent::Voters(_) => self.write_voters(),
        }
    }

    /// The context of a decision.
    fn decision_context<'a>(&'a self, caller: &'a Caller, version: i16) -> DecisionContext<'a> {
        let view = ReadContext {
            image: &self.leader.ahead_image,
            quorum: &self.node.quorum,
            caller,
            settings: &self.node.settings,
            broker_files: &self.node.broker_files,
            version,
            past_offset: None,
            random: random_source,
        };
        DecisionContext {
            view,
            soft_state: &self.leader.soft_state,
            now: self.now.millis,
            ticks: self.now.ticks,
            random: &self.node.random,
        }
    }
}

impl LeaderState {
    fn is_resyncing(&self) -> bool {
        self.pending_resync.is_some()
    }

    /// Whether the result of a barrier in this term ends a resync.
    fn is_awaiting_barrier(&self, epoch: Epoch) -> bool {
        self.epoch == epoch && self.is_resyncing()
    }

    /// Whether the limit of slices in flight allows another one.
    fn may_begin_slice(&self) -> bool {
        let slices = self.deferred_responses.iter().filter(|deferred_responses| {
            deferred_responses.has_operation_slice && !deferred_responses.has_outcome
        });
        slices.count() < SLICES_IN_FLIGHT_MAX
    }

    /// When the next crashed or silent broker is due to be fenced, unless too many proposals are in flight.
    fn next_fence_time(&self, timeout_ms: i64) -> Option<Ticks> {
        if self.deferred_responses.len() >= PROPOSALS_BEFORE_FENCES_MAX {
            None
        } else if self.can_fence_crashed_broker() {
            Some(self.last_step_at)
        } else {
            self.soft_state.next_expiry(timeout_ms)
        }
    }

    fn can_fence_crashed_broker(&self) -> bool {
        crashed_brokers::next_broker_to_fence(&self.ahead_image, &self.soft_state).is_some()
    }

    /// Marks the newest proposal as a slice.
    fn mark_proposal_as_slice(&mut self) {
        let newest = self.deferred_responses.back_mut();
        newest.expect("the records of the slice were just proposed").has_operation_slice = true;
    }

    /// Removes and returns all requests that wait for a proposal or a multi-batch operation.
    fn take_waiting_requests(&mut self) -> Vec<WaitingRequest> {
        let deferred_responses = self.deferred_responses.iter_mut();
        let responses = deferred_responses
            .flat_map(|deferred_responses| std::mem::take(&mut deferred_responses.responses));
        let mut waiting_requests: Vec<WaitingRequest> =
            responses.map(|(waiting_requests, _)| waiting_requests).collect();
        waiting_requests.extend(self.operations.cancel_all(&mut self.soft_state));
        waiting_requests.extend(self.requests_awaiting_logs.drain(..).map(WaitingRequest::from));
        waiting_requests
    }
}

#[cfg(test)]
mod tests;
