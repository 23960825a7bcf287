//! Adds decisions to the batch of the step, and proposes it.

use super::{QuorumController, StepEffects, StepTime};
use crate::controller::batch_accumulator::{AccumulatedBatch, BatchAccumulator, Rejected};
use crate::controller::{Proposal, RecordOrigin, operator_log};
use crate::ids::BrokerId;
use crate::records::Record;
use crate::refusal::{self, Refusal};
use crate::rules::maintenance::demotions::is_demotion_record;

impl QuorumController {
    /// Adds these records to the batch of this step and applies them to `ahead`.
    pub(super) fn propose(
        &mut self,
        records: &[Record],
        sessionless: &[BrokerId],
        origin: &RecordOrigin,
        now: StepTime,
        effects: &mut StepEffects,
    ) -> Result<(), Refusal> {
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.pending_resync.is_none())
        else {
            return Err(refusal::not_controller(None));
        };
        let mut elections = effects.elections;
        records.iter().for_each(|record| elections.count(&leader.ahead, record));
        let open_batch = leader.batch.take();
        let mut batch = open_batch
            .unwrap_or_else(|| BatchAccumulator::begin(&leader.ahead, leader.epoch, now.millis));
        let is_first = batch.is_empty();
        match batch.add(records, sessionless, origin, &mut leader.ahead) {
            Ok(()) => {
                operator_log::log_broker_changes(records, origin.source);
                records.iter().for_each(|record| effects.fences.count(record, origin.source));
                operator_log::warn_outdated_passwords(records, &self.node.settings);
                if records.iter().any(is_demotion_record) {
                    leader.schedule.restart_demotions(&leader.ahead, now.ticks);
                }
                if records.iter().any(is_unfence_record) {
                    leader.schedule.note_unfenced(now.ticks);
                }
            }
            Err(Rejected::Unencodable(error)) if is_first => {
                return Err(unencodable(&error));
            }
            Err(Rejected::Unencodable(_)) => {
                // The decision may fit into a batch of its own.
                leader.batch = Some(batch);
                self.submit_batch(now, effects);
                return self.propose(records, sessionless, origin, now, effects);
            }
            Err(Rejected::BatchAborted(error)) => {
                self.abort_batch(!is_first, &error, now, effects);
                return Err(refusal::internal());
            }
        }
        let is_complete = batch.is_complete();
        leader.batch = Some(batch);
        if is_first {
            self.push_deferred_responses();
        }
        effects.elections = elections;
        if is_complete {
            self.submit_batch(now, effects);
        }
        Ok(())
    }

    /// Proposes the batch of this step.
    pub(super) fn submit_batch(&mut self, now: StepTime, effects: &mut StepEffects) {
        let Some(leader) = &mut self.leader else { return };
        let Some(batch) = leader.batch.take() else {
            return;
        };
        match batch.finish() {
            Ok(accumulated) => self.submit(accumulated, now, effects),
            Err(error) => self.abort_batch(true, &error, now, effects),
        }
    }

    /// Proposes a batch that is already applied to `ahead`. Its responses are the last of `deferred`.
    pub(super) fn submit(
        &mut self,
        accumulated: AccumulatedBatch,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        let Some(leader) = &mut self.leader else { return };
        let Some(deferred) = leader.deferred.back_mut() else {
            return;
        };
        deferred.end_offset = leader.ahead.end_offset();
        leader.schedule.note_write(now.ticks);
        effects.proposals.push(Proposal {
            ticket: deferred.ticket,
            epoch: leader.epoch,
            run: leader.run,
            batch: accumulated.batch,
            sessionless: accumulated.sessionless,
            origins: accumulated.origins,
            after: leader.ahead.clone(),
        });
    }

    /// Discards the batch after a decision was encoded that cannot be decoded or applied, which is a bug.
    /// `ahead` then holds a state that will never exist. All requests with records in the batch
    /// (`has_responses`) fail.
    pub(super) fn abort_batch(
        &mut self,
        has_responses: bool,
        error: &str,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        let Some(leader) = &mut self.leader else { return };
        tracing::error!(%error, "a request produced records that cannot be applied; they are dropped");
        if has_responses && let Some(deferred) = leader.deferred.pop_back() {
            // It was not proposed, so its ticket can be used again.
            self.next_ticket = deferred.ticket;
            for (waiting, _) in deferred.responses {
                effects.refuse(waiting, refusal::internal());
            }
        }
        self.begin_resync(now);
    }
}

fn is_unfence_record(record: &Record) -> bool {
    matches!(record, Record::BrokerRegistrationChange(change) if change.fenced == -1)
}

/// The request needs a record that brokers could not read (a string longer than 32,767 bytes, or a batch over
/// 8 MiB).
fn unencodable(reason: &str) -> Refusal {
    refusal::invalid_request(format!("The change cannot be written: {reason}."))
}
