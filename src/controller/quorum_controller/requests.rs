//! Decides requests: each is refused at once, or becomes records and a deferred response.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::deferred_answers::{Decided, WaitingRequest};
use super::multi_batch_operations::MultiBatchOperation;
use super::{LeaderState, QueuedRequest, QuorumController, StepEffects, StepTime};
use crate::controller::{ChangeSource, RecordOrigin};
use crate::records::NoOpRecord;
use crate::refusal::{self, Refusal};
use crate::rules::{Decision, SoftStateChange};

impl QuorumController {
    pub(super) fn on_request(
        &mut self,
        ask: QueuedRequest,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        let lead = match self.leader_state_for(&ask, now) {
            Ok(lead) => lead,
            Err(refusal) => return effects.refuse(ask.into(), refusal),
        };
        match ask.request.broker() {
            Some(broker) if lead.live.is_busy(broker) => {
                if let Some(ask) = lead.plans.hold_request(broker, ask) {
                    effects.refuse(ask.into(), refusal::overloaded());
                }
            }
            _ => self.decide(ask, now, effects),
        }
    }

    /// The leader's state, if this node can decide the request now and the client still waits for it.
    fn leader_state_for(
        &mut self,
        ask: &QueuedRequest,
        now: StepTime,
    ) -> Result<&mut LeaderState, Refusal> {
        let Some(lead) = &mut self.lead else {
            return Err(refusal::not_controller(self.node.quorum.leader));
        };
        if lead.pending_resync.is_some() {
            return Err(refusal::not_controller(None));
        }
        match ask.request.timeout_ms() {
            Some(ms)
                if ask.arrived.plus_ms(i64::from(ms)) <= now.ticks && ask.request.can_be_late() =>
            {
                Err(refusal::timed_out())
            }
            _ => Ok(lead),
        }
    }

    fn decide(&mut self, ask: QueuedRequest, now: StepTime, effects: &mut StepEffects) {
        let Some(lead) = &mut self.lead else { return };
        let ctx = self.node.ctx(lead, &ask.caller, ask.version, now);
        let Some(decided) = unless_it_panics(ask.source, || ask.request.decide(&ctx)) else {
            return effects.refuse(ask.into(), refusal::internal());
        };
        if let (Some(broker), ChangeSource::Kafka(api)) = (ask.request.broker(), ask.source) {
            match &decided {
                Ok(_) => lead.refused.forget(broker, api as i16),
                Err(refusal) => {
                    let shown = format_args!("broker {} at {}", broker.0, ask.caller.host);
                    lead.refused.note(broker, api as i16, shown, refusal);
                }
            }
        }
        match decided {
            Err(refusal) => self.defer(ask.into(), Err(refusal), effects),
            Ok(decision) => {
                let origin = RecordOrigin {
                    principal: ask.caller.principal.clone(),
                    client_id: ask.caller.client_id.clone().unwrap_or_default(),
                    host: ask.caller.host.as_str().into(),
                    source: ask.source,
                };
                let waiting = WaitingRequest { request: ask.request, reply: ask.reply };
                let decision = decision.map(|answer| Some((waiting, Ok(answer))));
                self.propose_decision(decision, origin, now, effects);
            }
        }
    }

    /// Proposes a decision and defers its response, or begins its multi-batch operation. Returns `false` if
    /// the records could not be encoded; then nothing has changed.
    pub(super) fn propose_decision(
        &mut self,
        decision: Decision<Option<(WaitingRequest, Decided)>>,
        origin: RecordOrigin,
        now: StepTime,
        effects: &mut StepEffects,
    ) -> bool {
        let Decision {
            mut records,
            sessionless,
            soft_state_changes: live,
            plan,
            new_controllers: successors,
            response: mut answer,
        } = decision;
        if records.is_empty() && !sessionless.is_empty() {
            // Sessionless brokers are extra state, which takes no metadata offset. The NoOp record takes one,
            // so that clients that poll by offset see the change.
            records.push(NoOpRecord {}.into());
        }
        if !records.is_empty()
            && let Err(refusal) = self.propose(&records, &sessionless, &origin, now, effects)
        {
            // The decision failed, so its changes of soft state are dropped too.
            if let Some((waiting, _)) = answer {
                effects.refuse(waiting, refusal);
            }
            return false;
        }
        let Some(lead) = &mut self.lead else {
            return false;
        };
        for change in live {
            match &change {
                SoftStateChange::Mutations { owner, bucket } => {
                    effects.mutations.push((owner.clone(), *bucket));
                }
                SoftStateChange::DivergedBrokerAdmitted { broker, directory_id } => {
                    effects.admitted_brokers.push((*broker, *directory_id));
                }
                SoftStateChange::PolicyViolated(violations) => {
                    let violations = violations.iter().map(|it| (origin.clone(), it.clone()));
                    effects.policy_violations.extend(violations);
                }
                _ => {}
            }
            lead.live.apply(change);
        }
        if let Some(plan) = plan {
            // The response is sent with the last slice.
            lead.plans.push(MultiBatchOperation::new(plan, origin, answer.take()));
        }
        if !successors.is_empty()
            && let Err(refusal) = self.transfer_quorum_to(successors, now, effects)
        {
            if let Some((waiting, _)) = answer {
                effects.refuse(waiting, refusal);
            }
            return false;
        }
        if let Some((waiting, decided)) = answer {
            self.defer(waiting, decided, effects);
        }
        true
    }
}

/// Runs a decision and returns `None` if it panics. Decisions change nothing, so a panic fails only this
/// request and not the node.
pub(super) fn unless_it_panics<T>(source: ChangeSource, decide: impl FnOnce() -> T) -> Option<T> {
    let decided = catch_unwind(AssertUnwindSafe(decide)).ok();
    if decided.is_none() {
        tracing::error!(?source, "a request panicked; its changes are dropped");
    }
    decided
}
