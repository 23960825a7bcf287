//! Decides requests: each is refused at once, or becomes records and a deferred response.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::deferred_responses::{DecisionResult, WaitingRequest};
use super::multi_batch_operations::MultiBatchOperation;
use super::{ActiveController, QueuedRequest};
use crate::controller::{ChangeSource, RecordOrigin, request_origin};
use yakt_core::api::{AnyResponse, BrokerRequest, has_unplaced_topic};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::records::NoOpRecord;
use yakt_core::rules::elections::offline_partitions::is_awaiting_logs;
use yakt_core::rules::{Decision, SoftStateChange};

/// The shortest time between two warnings that no broker is registered.
const NO_BROKER_WARNING_INTERVAL_MS: i64 = 60_000;
/// Most requests that wait for the answers of brokers. Further ones fail with a retriable error.
pub(super) const AWAITING_REQUESTS_MAX: usize = 64;
/// They are decided again after new answers, and otherwise after this time, which also applies their timeouts.
const AWAITING_RETRY_MS: i64 = 500;

impl ActiveController<'_> {
    pub(super) fn on_request(&mut self, queued_request: QueuedRequest) {
        if let Err(refusal) = self.check_can_decide(&queued_request) {
            return self.effects.refuse_request(queued_request.into(), refusal);
        }
        match queued_request.request.broker() {
            Some(broker) if self.leader.soft_state.is_busy(broker) => {
                if let Some(queued_request) =
                    self.leader.operations.hold_request(broker, queued_request)
                {
                    self.effects.refuse_request(queued_request.into(), refusal::overloaded());
                }
            }
            _ => self.decide(queued_request),
        }
    }

    /// Decides the requests again that wait for the answers of brokers, if that is due.
    pub(super) fn retry_requests_awaiting_logs(&mut self) {
        if self.leader.retry_awaiting_at <= self.now.ticks {
            for queued_request in std::mem::take(&mut self.leader.requests_awaiting_logs) {
                self.on_request(queued_request);
            }
        }
    }

    /// Refuses a request during a resync, and one for which the client no longer waits.
    fn check_can_decide(&self, queued_request: &QueuedRequest) -> Result<(), Refusal> {
        if self.leader.is_resyncing() {
            return Err(refusal::not_controller(None));
        }
        match queued_request.request.timeout_ms() {
            Some(ms)
                if queued_request.arrived.plus_ms(i64::from(ms)) <= self.now.ticks
                    && queued_request.request.can_be_late() =>
            {
                Err(refusal::timed_out())
            }
            _ => Ok(()),
        }
    }

    fn decide(&mut self, queued_request: QueuedRequest) {
        let ctx = self.decision_context(&queued_request.caller, queued_request.version);
        let Some(mut result) =
            catch_panic(queued_request.source, || queued_request.request.decide(&ctx))
        else {
            // The decision has panicked, and has changed nothing.
            return self.effects.refuse_request(queued_request.into(), refusal::internal());
        };
        if let (Some(broker), ChangeSource::Kafka(api)) =
            (queued_request.request.broker(), queued_request.source)
        {
            if let Some(request) = queued_request.request.broker_request() {
                let (owners, image) = (&mut self.leader.directory_owners, &self.leader.ahead_image);
                let host = &queued_request.caller.host;
                owners.note_request(image, request, host, result.as_ref().err());
                if let BrokerRequest::Assignment(request) = request {
                    result = result.and_then(|it| owners.check(image, request, host).map(|()| it));
                }
            }
            match &result {
                Ok(_) => self.leader.refusal_log.forget(broker, api as i16),
                Err(refusal) => {
                    let requester =
                        format_args!("broker {} at {}", broker.0, queued_request.caller.host);
                    self.leader.refusal_log.note(broker, api as i16, requester, refusal);
                }
            }
        }
        match result {
            Err(refusal)
                if is_awaiting_logs(&refusal)
                    && self.leader.requests_awaiting_logs.len() < AWAITING_REQUESTS_MAX =>
            {
                self.leader.retry_awaiting_at = self.now.ticks.plus_ms(AWAITING_RETRY_MS);
                self.leader.requests_awaiting_logs.push(queued_request);
            }
            Err(refusal) => self.defer_response(queued_request.into(), Err(refusal)),
            Ok(decision) => {
                self.warn_if_topic_lacks_brokers(&*decision.response);
                let origin = request_origin(&queued_request.caller, queued_request.source);
                let waiting_request = WaitingRequest {
                    request: queued_request.request,
                    reply_callback: queued_request.reply,
                };
                let decision = decision.map(|response| Some((waiting_request, Ok(response))));
                self.propose_decision(decision, origin);
            }
        }
    }

    /// Many clients show only the error code, which blames the replication factor.
    fn warn_if_topic_lacks_brokers(&mut self, response: &dyn AnyResponse) {
        if has_unplaced_topic(response)
            && self.leader.ahead_image.brokers().next().is_none()
            && self.leader.no_broker_warning_at <= self.now.ticks
        {
            self.leader.no_broker_warning_at =
                self.now.ticks.plus_ms(NO_BROKER_WARNING_INTERVAL_MS);
            tracing::warn!(
                "a topic was refused, because no broker is registered. Start a Kafka broker (\"Connect brokers\" in \
                 docs/install.md). To try YAKt without Kafka, register a broker with POST /register_broker, and give it \
                 this controller's host and port (\"First steps\" in README.md)"
            );
        }
    }

    /// Proposes a decision and defers its response, or begins its multi-batch operation. Returns `false` if
    /// the records could not be encoded; then nothing has changed.
    pub(super) fn propose_decision(
        &mut self,
        decision: Decision<Option<(WaitingRequest, DecisionResult)>>,
        origin: RecordOrigin,
    ) -> bool {
        let Decision {
            mut records,
            sessionless,
            soft_state_changes,
            plan,
            new_controllers,
            mut response,
        } = decision;
        if records.is_empty() && !sessionless.is_empty() {
            // Sessionless brokers are extra state, which takes no metadata offset. The NoOp record takes one,
            // so that clients that poll by offset see the change.
            records.push(NoOpRecord {}.into());
        }
        if !records.is_empty()
            && let Err(refusal) = self.propose_records(records, &sessionless, &origin)
        {
            // The decision failed, so its changes of soft state are dropped too.
            if let Some((waiting_request, _)) = response {
                self.effects.refuse_request(waiting_request, refusal);
            }
            return false;
        }
        self.leader.soft_state.note_log_end(self.leader.ahead_image.end_offset());
        for change in soft_state_changes {
            match &change {
                SoftStateChange::Mutations { owner, bucket } => {
                    self.effects.mutations.push((owner.clone(), *bucket));
                }
                SoftStateChange::DivergedBrokerAdmitted { broker, directory_id } => {
                    self.effects.admitted_brokers.push((*broker, *directory_id));
                }
                SoftStateChange::PolicyViolated(violations) => {
                    let violations =
                        violations.iter().map(|violation| (origin.clone(), violation.clone()));
                    self.effects.policy_violations.extend(violations);
                }
                _ => {}
            }
            self.leader.soft_state.apply(change);
        }
        if let Some(plan) = plan {
            // The response is sent with the last slice.
            self.leader.operations.push(MultiBatchOperation::new(plan, origin, response.take()));
        }
        if !new_controllers.is_empty()
            && let Err(refusal) = self.propose_migration_to_kafka(new_controllers)
        {
            if let Some((waiting_request, _)) = response {
                self.effects.refuse_request(waiting_request, refusal);
            }
            return false;
        }
        if let Some((waiting_request, result)) = response {
            self.defer_response(waiting_request, result);
        }
        true
    }
}

/// Runs a decision and returns `None` if it panics. Decisions change nothing, so a panic fails only this
/// request and not the node.
pub(super) fn catch_panic<T>(source: ChangeSource, decide: impl FnOnce() -> T) -> Option<T> {
    let result = catch_unwind(AssertUnwindSafe(decide)).ok();
    if result.is_none() {
        tracing::error!(?source, "a request panicked; its changes are dropped");
    }
    result
}
