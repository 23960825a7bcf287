//! Responses that wait for the outcome of a proposal.

use super::{ActiveController, QueuedRequest, ReplyCallback, RequestResult, RequestTimes};
use crate::controller::ProposalOutcome;
use yakt_core::api::{AnyResponse, AnyWriteRequest};
use yakt_core::base::ids::Offset;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::time_and_random::Ticks;

/// The responses that wait for one proposal.
pub(super) struct DeferredResponses {
    pub(super) proposal_id: u64,
    proposed_at: Ticks,
    pub(super) has_outcome: bool,
    pub(super) end_offset: Offset,
    /// Whether the proposal contains a slice of a multi-batch operation.
    pub(super) has_operation_slice: bool,
    pub(super) responses: Vec<(WaitingRequest, DecisionResult)>,
}

/// The result of a request, sent when its proposal is committed. A refusal waits too, because it can depend
/// on uncommitted records.
pub(in crate::controller) type DecisionResult = Result<Box<dyn AnyResponse>, Refusal>;

/// The callback for the response, and the request, which can create an error response.
pub(in crate::controller) struct WaitingRequest {
    pub(in crate::controller) request: Box<dyn AnyWriteRequest>,
    pub(in crate::controller) reply_callback: ReplyCallback,
}

impl From<QueuedRequest> for WaitingRequest {
    fn from(queued_request: QueuedRequest) -> Self {
        Self { request: queued_request.request, reply_callback: queued_request.reply }
    }
}

impl WaitingRequest {
    pub(super) fn into_reply(
        self,
        result: DecisionResult,
        offset: Offset,
    ) -> (ReplyCallback, RequestResult) {
        match result {
            Ok(response) => (
                self.reply_callback,
                RequestResult { result: Ok(response), offset, times: RequestTimes::default() },
            ),
            Err(refusal) => self.refuse(refusal),
        }
    }

    pub(super) fn refuse(self, refusal: Refusal) -> (ReplyCallback, RequestResult) {
        (self.reply_callback, RequestResult::refused(&*self.request, refusal))
    }
}

impl ActiveController<'_> {
    /// Defers a response. One without records waits for all proposals that its decision was based on.
    pub(super) fn defer_response(
        &mut self,
        waiting_request: WaitingRequest,
        result: DecisionResult,
    ) {
        match self.leader.deferred_responses.back_mut() {
            Some(deferred_responses) => {
                deferred_responses.responses.push((waiting_request, result))
            }
            None => self
                .effects
                .replies
                .push(waiting_request.into_reply(result, self.leader.ahead_image.end_offset())),
        }
    }

    /// Creates the list of responses that will wait for the next proposal.
    pub(super) fn push_deferred_responses(&mut self) {
        self.leader.deferred_responses.push_back(DeferredResponses {
            proposal_id: self.node.next_proposal_id,
            proposed_at: self.now.ticks,
            has_outcome: false,
            end_offset: self.leader.ahead_image.end_offset(),
            has_operation_slice: false,
            responses: Vec::new(),
        });
        self.node.next_proposal_id += 1;
    }

    pub(super) fn on_proposal_outcome(&mut self, ticket: u64, outcome: ProposalOutcome) {
        // Tickets have no gaps, so the index follows from the first one. A missing ticket is of an earlier
        // leadership of this node, whose responses are already sent.
        let first_ticket = self
            .leader
            .deferred_responses
            .front()
            .map_or(ticket, |deferred_responses| deferred_responses.proposal_id);
        let index = ticket.checked_sub(first_ticket).and_then(|index| usize::try_from(index).ok());
        let Some(deferred_responses) =
            index.and_then(|index| self.leader.deferred_responses.get_mut(index))
        else {
            return;
        };
        assert!(!deferred_responses.has_outcome, "proposal {ticket} has two outcomes");
        deferred_responses.has_outcome = true;
        if self.leader.operations.is_empty() && !deferred_responses.has_operation_slice {
            self.leader.commit_ms = self.now.ticks.ms_since(deferred_responses.proposed_at);
        }
        let end_offset = deferred_responses.end_offset;
        for (waiting_request, result) in std::mem::take(&mut deferred_responses.responses) {
            self.effects.replies.push(match outcome {
                ProposalOutcome::Applied => waiting_request.into_reply(result, end_offset),
                ProposalOutcome::Void | ProposalOutcome::NotAppended => {
                    waiting_request.refuse(refusal::not_controller(None))
                }
                ProposalOutcome::Unknown => waiting_request.refuse(refusal::outcome_unknown()),
            });
        }
        while self
            .leader
            .deferred_responses
            .front()
            .is_some_and(|deferred_responses| deferred_responses.has_outcome)
        {
            self.leader.deferred_responses.pop_front();
        }
        if outcome != ProposalOutcome::Applied {
            self.begin_resync();
        }
        self.continue_resync();
    }
}
