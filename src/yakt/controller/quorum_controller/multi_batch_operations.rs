//! Operations that are too long for one batch, decided in slices between other requests.
//!
//! For example, fencing a broker that leads 100,000 partitions must not delay other requests. Each slice is
//! decided on the current `ahead`. The last slice writes the record that completes the operation, here the
//! fence. Until then the broker is *leaving*: it is not chosen as a leader or for an ISR, and its
//! heartbeats and registrations are held back here. [`shared_slice`] decides the contents of a slice; this file
//! decides when. The operations run in the order in which they began, each to its end.

use std::collections::VecDeque;

use super::QueuedRequest;
use super::deferred_responses::{DecisionResult, WaitingRequest};
use crate::controller::RecordOrigin;
use yakt_core::base::ids::BrokerId;
use yakt_core::rules::brokers::broker_changes::{PlanSlice, RECORDS_PER_SLICE_MAX, shared_slice};
use yakt_core::rules::{
    BrokerChangePlan, DecisionContext, LeaderSoftState, RECORDS_PER_DECISION_MAX, SoftStateChange,
};

/// Most slices in flight, of multi-batch operations and of tasks that go through all partitions, so that
/// other requests are decided between them. Proposals of other requests do not count, because constant load
/// would block the operation forever.
pub(super) const SLICES_IN_FLIGHT_MAX: usize = 2;
/// On a slow quorum a slice has this many records for each millisecond of a commit. So an operation can change 100,000 partitions
/// a second with commits of up to 200 ms. With slower ones a slice has the most records of a decision, and the rate falls.
const RECORDS_PER_COMMIT_MS: usize = 50;
/// Most later operations that share the slices of one. More would save little, and delay the end of the first one.
const SHARING_OPERATIONS_MAX: usize = 31;
/// Most requests of a leaving broker that are held back. A broker sends one at a time.
const HELD_MAX: usize = 16;

/// The unfinished operations, oldest first.
#[derive(Default)]
pub(super) struct MultiBatchOperations(VecDeque<MultiBatchOperation>);

/// An operation that needs several batches, and the requests that wait for its end.
pub(super) struct MultiBatchOperation {
    pub(super) plan: BrokerChangePlan,
    pub(super) origin: RecordOrigin,
    /// The response, sent with the last slice.
    pub(super) response: Option<(WaitingRequest, DecisionResult)>,
    /// Requests of the broker that arrived meanwhile.
    pub(super) held_requests: Vec<QueuedRequest>,
    /// Whether it has been the oldest operation.
    is_running: bool,
    /// The plans of the next operations, which share the slices of this one.
    later_plans: Vec<BrokerChangePlan>,
    /// Whether it has shared the slices of an earlier operation, so that little of it is left.
    has_shared_slices: bool,
}

impl MultiBatchOperation {
    /// The rest of a plan whose decision was proposed.
    pub(super) fn new(
        plan: BrokerChangePlan,
        origin: RecordOrigin,
        response: Option<(WaitingRequest, DecisionResult)>,
    ) -> Self {
        Self {
            plan,
            origin,
            response,
            held_requests: Vec::new(),
            is_running: false,
            later_plans: Vec::new(),
            has_shared_slices: false,
        }
    }

    /// Decides the next slice for a quorum whose commits take this long.
    pub(super) fn decide_next_slice(&self, ctx: &DecisionContext<'_>, commit_ms: i64) -> PlanSlice {
        let records_max = (usize::try_from(commit_ms).unwrap_or(0))
            .saturating_mul(RECORDS_PER_COMMIT_MS)
            .clamp(RECORDS_PER_SLICE_MAX, RECORDS_PER_DECISION_MAX);
        shared_slice(ctx, &self.plan, &self.later_plans, self.plan.from, records_max)
    }

    fn can_share_slices(&self) -> bool {
        !self.is_running && !self.has_shared_slices && self.plan.can_share_slices()
    }
}

impl MultiBatchOperations {
    /// Puts a new operation at the end of the queue, and one that was taken back at its front.
    pub(super) fn push(&mut self, operation: MultiBatchOperation) {
        if operation.is_running {
            self.0.push_front(operation)
        } else {
            self.0.push_back(operation)
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = BrokerId> {
        self.0.iter().map(|operation| operation.plan.broker)
    }

    /// Removes the oldest operation, to decide its next slice.
    pub(super) fn take_oldest(&mut self) -> Option<MultiBatchOperation> {
        let mut oldest = self.0.pop_front()?;
        if oldest.can_share_slices() {
            // All records of a slice get one origin in the history.
            let later_operations = (self.0.iter_mut().take(SHARING_OPERATIONS_MAX))
                .take_while(|it| it.can_share_slices() && it.origin == oldest.origin);
            for operation in later_operations {
                operation.has_shared_slices = true;
                oldest.later_plans.push(operation.plan.clone());
            }
        }
        Some(MultiBatchOperation { is_running: true, ..oldest })
    }

    /// Holds back a request of a leaving broker until the operation ends. Returns it if too many are held.
    pub(super) fn hold_request(
        &mut self,
        broker: BrokerId,
        queued_request: QueuedRequest,
    ) -> Option<QueuedRequest> {
        match self.0.iter_mut().find(|operation| operation.plan.broker == broker) {
            Some(operation) if operation.held_requests.len() < HELD_MAX => {
                operation.held_requests.push(queued_request);
                None
            }
            _ => Some(queued_request),
        }
    }

    /// Drops all operations and returns the requests that waited for them.
    pub(super) fn cancel_all(&mut self, soft_state: &mut LeaderSoftState) -> Vec<WaitingRequest> {
        let mut waiting_requests = Vec::new();
        for operation in self.0.drain(..) {
            soft_state.apply(SoftStateChange::PlanOver { broker: operation.plan.broker });
            waiting_requests.extend(operation.response.map(|(waiting, _)| waiting));
            waiting_requests.extend(operation.held_requests.into_iter().map(WaitingRequest::from));
        }
        waiting_requests
    }
}
