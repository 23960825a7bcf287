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
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.pending_resync.is_none()) else {
            return Err(refusal::not_controller(None));
        };
        let mut elections = effects.elections;
        records.iter().for_each(|record| elections.count(&lead.ahead, record));
        let begun = lead.draft.take();
        let mut draft =
            begun.unwrap_or_else(|| BatchAccumulator::begin(&lead.ahead, lead.epoch, now.millis));
        let is_first = draft.is_empty();
        match draft.add(records, sessionless, origin, &mut lead.ahead) {
            Ok(()) => {
                operator_log::brokers(records, origin.source);
                records.iter().for_each(|record| effects.fences.count(record, origin.source));
                operator_log::own_passwords(records, &self.node.settings);
                if records.iter().any(is_demotion_record) {
                    lead.schedule.restart_demotions(&lead.ahead, now.ticks);
                }
                if records.iter().any(unfences) {
                    lead.schedule.unfenced(now.ticks);
                }
            }
            Err(Rejected::Unencodable(error)) if is_first => {
                return Err(unencodable(&error));
            }
            Err(Rejected::Unencodable(_)) => {
                // The decision may fit into a batch of its own.
                lead.draft = Some(draft);
                self.submit_batch(now, effects);
                return self.propose(records, sessionless, origin, now, effects);
            }
            Err(Rejected::BatchAborted(error)) => {
                self.abort_batch(!is_first, &error, now, effects);
                return Err(refusal::internal());
            }
        }
        let is_complete = draft.is_complete();
        lead.draft = Some(draft);
        if is_first {
            self.park_answers_of_next();
        }
        effects.elections = elections;
        if is_complete {
            self.submit_batch(now, effects);
        }
        Ok(())
    }

    /// Proposes the batch of this step.
    pub(super) fn submit_batch(&mut self, now: StepTime, effects: &mut StepEffects) {
        let Some(lead) = &mut self.lead else { return };
        let Some(draft) = lead.draft.take() else {
            return;
        };
        match draft.finish() {
            Ok(written) => self.submit(written, now, effects),
            Err(error) => self.abort_batch(true, &error, now, effects),
        }
    }

    /// Proposes a batch that is already applied to `ahead`. Its responses are the last of `parked`.
    pub(super) fn submit(
        &mut self,
        written: AccumulatedBatch,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        let Some(lead) = &mut self.lead else { return };
        let Some(parked) = lead.parked.back_mut() else {
            return;
        };
        parked.end = lead.ahead.end_offset();
        lead.schedule.note_write(now.ticks);
        effects.proposals.push(Proposal {
            ticket: parked.ticket,
            epoch: lead.epoch,
            run: lead.run,
            batch: written.batch,
            sessionless: written.sessionless,
            origins: written.origins,
            after: lead.ahead.clone(),
        });
    }

    /// Discards the batch after a decision was encoded that cannot be decoded or applied, which is a bug.
    /// `ahead` then holds a state that will never exist. All requests with records in the batch
    /// (`has_answers`) fail.
    pub(super) fn abort_batch(
        &mut self,
        has_answers: bool,
        error: &str,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        let Some(lead) = &mut self.lead else { return };
        tracing::error!(%error, "a request produced records that cannot be applied; they are dropped");
        if has_answers && let Some(parked) = lead.parked.pop_back() {
            // It was not proposed, so its ticket can be used again.
            self.next_ticket = parked.ticket;
            for (waiting, _) in parked.answers {
                effects.refuse(waiting, refusal::internal());
            }
        }
        self.begin_resync(now);
    }
}

fn unfences(record: &Record) -> bool {
    matches!(record, Record::BrokerRegistrationChange(it) if it.fenced == -1)
}

/// The request needs a record that brokers could not read (a string longer than 32,767 bytes, or a batch over
/// 8 MiB).
fn unencodable(why: &str) -> Refusal {
    refusal::invalid_request(format!("The change cannot be written: {why}."))
}
