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
//! A request passes through `requests`, `proposing` and `deferred_answers`. `multi_batch_operations` handles
//! work that is too long for one batch, `background` periodic tasks, `leadership_change` the begin and end of
//! leadership, and `resync` lost proposals.

mod deferred_answers;
mod background;
mod events_and_effects;
mod multi_batch_operations;
mod proposing;
mod requests;
mod resync;
mod leadership_change;

use std::collections::VecDeque;
use std::sync::Arc;

use self::deferred_answers::{DeferredAnswers, WaitingRequest};
pub use self::events_and_effects::{
    ControllerEvent, ElectionCounts, FenceCounts, QueuedRequest, ReplyCallback, RequestResult,
    RequestTimes, SeenHeartbeat, StepEffects, StepTime,
};
use self::multi_batch_operations::{MultiBatchOperations, SLICES_IN_FLIGHT_MAX};
use self::resync::Resync;
use crate::controller::QuorumEvent;
use crate::controller::batch_accumulator::BatchAccumulator;
use crate::controller::refusal_log::RefusalLog;
use crate::controller::task_schedule::TaskSchedule;
use crate::ids::{BrokerId, Epoch, QuorumView};
use crate::image::Image;
use crate::records::Record;
use crate::rules::{Caller, DecisionContext, LeaderSoftState, ReadContext, crashed_brokers};
use crate::settings::Settings;
use crate::time_and_random::{RandomSource, Ticks};

/// With this many proposals in flight, requests stay in the mailbox. One proposal is synced and one waits;
/// meanwhile new requests collect and share a log entry, which makes each of them cheaper.
pub const PROPOSALS_IN_FLIGHT_MAX: usize = 4;
/// With this many proposals in flight, silent brokers are not fenced yet: each proposal holds a copy of what
/// it changed, and many brokers can fail at once. The limit is above that of requests, so that requests alone
/// never delay a fence.
const PROPOSALS_BEFORE_FENCES_MAX: usize = 2 * PROPOSALS_IN_FLIGHT_MAX;

/// The controller's state on one node, leader or not.
pub struct QuorumController {
    node: LocalNode,
    seeds: Vec<Record>,
    /// The caller of background work.
    tasks: Caller,
    next_ticket: u64,
    lead: Option<LeaderState>,
}

/// The context of decisions that does not depend on leadership.
struct LocalNode {
    settings: Arc<Settings>,
    quorum: QuorumView,
    random: RandomSource,
}

/// The state of a leader.
struct LeaderState {
    epoch: Epoch,
    run: u32,
    ahead: Image,
    /// The batch of this step. It is already applied to `ahead`; its responses are the last of `parked`.
    draft: Option<BatchAccumulator>,
    live: LeaderSoftState,
    parked: VecDeque<DeferredAnswers>,
    plans: MultiBatchOperations,
    schedule: TaskSchedule,
    pending_resync: Option<Resync>,
    last_step: Ticks,
    /// After a background task failed, none is started until then.
    tasks_paused_until: Ticks,
    refused: RefusalLog<BrokerId>,
}

impl QuorumController {
    /// Handles one event and returns its effects.
    pub fn step(&mut self, event: ControllerEvent, now: StepTime) -> StepEffects {
        let mut effects = StepEffects::default();
        self.extend_sessions_after_pause(now);
        match event {
            ControllerEvent::Requests(asks) => {
                asks.into_iter().for_each(|ask| self.on_request(ask, now, &mut effects))
            }
            ControllerEvent::Heartbeats(touches) => self.on_touches(&touches),
            ControllerEvent::Disconnected(gone) => self.on_disconnected(&gone, now, &mut effects),
            ControllerEvent::Fetches(fetches) => {
                if let Some(lead) = &mut self.lead {
                    fetches.iter().for_each(|fetch| lead.live.note_fetch(fetch));
                }
            }
            ControllerEvent::BrokerLogs(heard) => {
                if let Some(lead) = &mut self.lead {
                    lead.live.broker_logs = heard;
                }
            }
            ControllerEvent::Quorum(QuorumEvent::Leading { epoch, image }) => {
                self.on_leading(epoch, image, now, &mut effects);
            }
            ControllerEvent::Quorum(QuorumEvent::Following { epoch, leader }) => {
                self.on_following(epoch, leader, &mut effects);
            }
            ControllerEvent::Quorum(QuorumEvent::Outcome { ticket, outcome }) => {
                self.on_outcome(ticket, outcome, now, &mut effects);
            }
            ControllerEvent::Quorum(QuorumEvent::Barrier { epoch, image }) => {
                self.on_barrier(epoch, image, now, &mut effects);
            }
            ControllerEvent::Quorum(QuorumEvent::OutOfContact { epoch }) => {
                self.on_out_of_contact(epoch, now, &mut effects);
            }
            ControllerEvent::Quorum(QuorumEvent::Voters(voters)) => {
                self.on_voters(voters, now, &mut effects)
            }
            ControllerEvent::Tick => self.on_tick(now, &mut effects),
        }
        self.elect_after_unfencing(now, &mut effects);
        self.submit_batch(now, &mut effects);
        effects
    }

    /// Extends all broker sessions if the controller was paused (a stopped process, a starved machine, a long
    /// step), because it could not receive heartbeats meanwhile. [`QuorumController::wake_at`] ensures that a
    /// leader with sessions never goes that long between two steps otherwise.
    fn extend_sessions_after_pause(&mut self, now: StepTime) {
        let Some(lead) = &mut self.lead else { return };
        let timeout_ms = self.node.settings.broker_session_timeout_ms;
        let away_ms = now.ticks.ms_since(lead.last_step);
        lead.last_step = now.ticks;
        if away_ms > timeout_ms / 8 && lead.live.next_expiry(timeout_ms).is_some() {
            tracing::warn!(
                away_ms,
                "controller paused; broker sessions are extended by the same time"
            );
            lead.live.extend_sessions(away_ms);
        }
    }

    /// A controller that does not lead yet. `seeds`: the bootstrap records from formatting, which the first
    /// leader of an empty log writes.
    pub fn new(settings: Arc<Settings>, seeds: Vec<Record>, random: RandomSource) -> Self {
        let quorum = QuorumView { node_id: settings.node_id.0, ..QuorumView::default() };
        Self {
            node: LocalNode { settings, quorum, random },
            seeds,
            tasks: Caller::internal(),
            next_ticket: 1,
            lead: None,
        }
    }

    pub(super) fn node_id(&self) -> BrokerId {
        self.node.settings.node_id
    }

    /// Whether to take requests from the mailbox. During a resync or with too many proposals in flight, the
    /// leader leaves them there. A node that does not lead, or that has resigned, takes them to refuse them.
    pub fn takes_requests(&self) -> bool {
        self.lead.as_ref().is_none_or(|lead| match &lead.pending_resync {
            Some(pending_resync) => pending_resync.given_up,
            None => lead.parked.len() < PROPOSALS_IN_FLIGHT_MAX,
        })
    }

    /// The image with all proposed batches, while this node leads.
    pub fn ahead(&self) -> Option<&Image> {
        self.lead.as_ref().map(|lead| &lead.ahead)
    }

    /// When the next [`ControllerEvent::Tick`] is due: an exact deadline, not a polling interval.
    pub fn wake_at(&self) -> Option<Ticks> {
        let lead = self.lead.as_ref()?;
        if let Some(pending_resync) = &lead.pending_resync {
            let retry = (!pending_resync.barrier_asked && lead.parked.is_empty())
                .then_some(pending_resync.retry_at);
            return retry.into_iter().chain([pending_resync.resign_at]).min();
        }
        let timeout_ms = self.node.settings.broker_session_timeout_ms;
        let expiry = lead.live.next_expiry(timeout_ms);
        // While there are sessions, regular steps make a pause of the controller distinguishable from silent
        // brokers.
        let wake_up_by = expiry.map(|_| lead.last_step.plus_ms((timeout_ms / 16).max(1)));
        let fence = lead.next_fence(timeout_ms);
        let task = fence.into_iter().chain(lead.schedule.next_due(lead.may_begin_slice())).min();
        let task = task.map(|at| at.max(lead.tasks_paused_until));
        task.into_iter().chain(wake_up_by).min()
    }

    /// Whether the next slice of a multi-batch operation can be decided now, so that a
    /// [`ControllerEvent::Tick`] should follow at once.
    pub fn busy(&self) -> bool {
        self.lead.as_ref().is_some_and(|lead| {
            lead.pending_resync.is_none() && !lead.plans.is_empty() && lead.may_begin_slice()
        })
    }

    fn on_touches(&mut self, touches: &[SeenHeartbeat]) {
        let Some(lead) = &mut self.lead else { return };
        for touch in touches {
            lead.live.touch(touch.broker, touch.epoch, touch.at);
        }
    }
}

impl LocalNode {
    /// The context of a decision.
    fn ctx<'a>(
        &'a self,
        lead: &'a LeaderState,
        caller: &'a Caller,
        version: i16,
        now: StepTime,
    ) -> DecisionContext<'a> {
        let view = ReadContext {
            image: &lead.ahead,
            quorum: &self.quorum,
            caller,
            settings: &self.settings,
            version,
            random: RandomSource::from_entropy,
        };
        DecisionContext {
            view,
            soft_state: &lead.live,
            now: now.millis,
            ticks: now.ticks,
            random: &self.random,
        }
    }
}

impl LeaderState {
    /// Whether the limit of slices in flight allows another one.
    fn may_begin_slice(&self) -> bool {
        let slices = self.parked.iter().filter(|parked| parked.has_slice && !parked.ended);
        slices.count() < SLICES_IN_FLIGHT_MAX
    }

    /// When the next crashed or silent broker is due to be fenced, unless too many proposals are in flight.
    fn next_fence(&self, timeout_ms: i64) -> Option<Ticks> {
        if self.parked.len() >= PROPOSALS_BEFORE_FENCES_MAX {
            None
        } else if self.can_fence_crashed_broker() {
            Some(self.last_step)
        } else {
            self.live.next_expiry(timeout_ms)
        }
    }

    fn can_fence_crashed_broker(&self) -> bool {
        crashed_brokers::next_to_fence(&self.ahead, &self.live).is_some()
    }

    /// Marks the newest proposal as a slice.
    fn mark_slice(&mut self) {
        if let Some(parked) = self.parked.back_mut() {
            parked.has_slice = true;
        }
    }

    /// Removes and returns all requests that wait for a proposal or a multi-batch operation.
    fn take_waiting(&mut self) -> Vec<WaitingRequest> {
        let parked = self.parked.iter_mut();
        let answers = parked.flat_map(|parked| std::mem::take(&mut parked.answers));
        let mut waiting: Vec<WaitingRequest> = answers.map(|(waiting, _)| waiting).collect();
        waiting.extend(self.plans.cancel_all(&mut self.live));
        waiting
    }
}

#[cfg(test)]
mod tests;
