//! Adds decisions to the batch of the step, and proposes it.

use super::ActiveController;
use crate::controller::batch_accumulator::{AccumulatedBatch, BatchAccumulator, Rejected};
use crate::controller::{Proposal, RecordOrigin, operator_log};
use yakt_core::base::ids::BrokerId;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::image::partition_marks::contains_replaced_directory;
use yakt_core::records::Record;
use yakt_core::rules::maintenance::demotions::is_demotion_record;

impl ActiveController<'_> {
    /// Adds these records to the batch of this step and applies them to `ahead`.
    pub(super) fn propose_records(
        &mut self,
        records: Vec<Record>,
        sessionless_brokers: &[BrokerId],
        origin: &RecordOrigin,
    ) -> Result<(), Refusal> {
        let has_demotion = records.iter().any(is_demotion_record);
        self.add_to_batch(&records, sessionless_brokers, origin)?;
        if has_demotion {
            self.leader
                .schedule
                .reschedule_demotion_check(&self.leader.ahead_image, self.now.ticks);
        }
        Ok(())
    }

    fn add_to_batch(
        &mut self,
        records: &[Record],
        sessionless_brokers: &[BrokerId],
        origin: &RecordOrigin,
    ) -> Result<(), Refusal> {
        if self.leader.is_resyncing() {
            // An earlier decision of this step was aborted, or a proposal was lost, so `ahead` is wrong.
            return Err(refusal::not_controller(None));
        }
        let mut elections = self.effects.elections;
        records
            .iter()
            .for_each(|record| elections.count_election(&self.leader.ahead_image, record));
        let open_batch = self.leader.batch.take();
        let mut batch = open_batch.unwrap_or_else(|| {
            BatchAccumulator::begin(&self.leader.ahead_image, self.leader.epoch, self.now.millis)
        });
        let is_first = batch.is_empty();
        match batch.add(records, sessionless_brokers, origin, &mut self.leader.ahead_image) {
            Ok(()) => {
                operator_log::log_broker_changes(records, origin.source);
                records
                    .iter()
                    .for_each(|record| self.effects.fences.count_fencing(record, origin.source));
                operator_log::warn_outdated_passwords(records, &self.node.settings);
                if records.iter().any(is_unfence_record) {
                    self.note_unclean_check();
                    self.leader.schedule.on_broker_unfenced(self.now.ticks);
                } else if records.iter().any(marks_replaced_directory) {
                    self.leader.schedule.request_leaderless_elections(self.now.ticks);
                }
            }
            Err(Rejected::Unencodable(error)) if is_first => {
                // It fits into no batch. The empty batch is dropped, and `ahead` is unchanged.
                return Err(unencodable_record_error(&error));
            }
            Err(Rejected::Unencodable(_)) => {
                // The decision may fit into a batch of its own.
                self.leader.batch = Some(batch);
                self.submit_batch();
                return self.add_to_batch(records, sessionless_brokers, origin);
            }
            Err(Rejected::BatchAborted(error)) => {
                self.abort_batch(!is_first, &error);
                return Err(refusal::internal());
            }
        }
        let is_complete = batch.is_complete();
        self.leader.batch = Some(batch);
        if is_first {
            self.push_deferred_responses();
        }
        self.effects.elections = elections;
        if is_complete {
            self.submit_batch();
        }
        Ok(())
    }

    /// Proposes the batch of this step.
    pub(super) fn submit_batch(&mut self) {
        let Some(batch) = self.leader.batch.take() else {
            // The step has written nothing since its last proposal.
            return;
        };
        match batch.finish() {
            Ok(accumulated_batch) => self.submit_proposal(accumulated_batch),
            Err(error) => self.abort_batch(true, &error),
        }
    }

    /// Proposes a batch that is already applied to `ahead`. Its responses are the last of `deferred_responses`.
    pub(super) fn submit_proposal(&mut self, accumulated_batch: AccumulatedBatch) {
        let deferred_responses = self.leader.deferred_responses.back_mut();
        let deferred_responses =
            deferred_responses.expect("the first record of a batch opens its responses");
        deferred_responses.end_offset = self.leader.ahead_image.end_offset();
        // The image travels with the batch, and is published in its place.
        assert_eq!(accumulated_batch.batch.next_offset(), deferred_responses.end_offset);
        assert_eq!(accumulated_batch.batch.epoch(), self.leader.epoch);
        self.leader.schedule.record_write(self.now.ticks);
        self.effects.proposals.push(Proposal {
            ticket: deferred_responses.proposal_id,
            epoch: self.leader.epoch,
            run: self.leader.run_number,
            batch: accumulated_batch.batch,
            sessionless: accumulated_batch.sessionless_brokers,
            origins: accumulated_batch.origins,
            after: self.leader.ahead_image.clone(),
        });
    }

    /// Discards the batch after a decision was encoded that cannot be decoded or applied, which is a bug.
    /// `ahead` then holds a state that will never exist. All requests with records in the batch
    /// (`has_responses`) fail.
    pub(super) fn abort_batch(&mut self, has_responses: bool, error: &str) {
        tracing::error!(%error, "a request produced records that cannot be applied; they are dropped");
        if has_responses {
            let deferred_responses = self.leader.deferred_responses.pop_back();
            let deferred_responses =
                deferred_responses.expect("the first record of a batch opens its responses");
            // It was not proposed, so its ticket can be used again.
            self.node.next_proposal_id = deferred_responses.proposal_id;
            for (waiting_request, _) in deferred_responses.responses {
                self.effects.refuse_request(waiting_request, refusal::internal());
            }
        }
        self.begin_resync();
    }
}

/// Whether the record makes a replica available again in a new directory.
fn marks_replaced_directory(record: &Record) -> bool {
    let Record::PartitionChange(change) = record else { return false };
    change.directories.as_deref().is_some_and(contains_replaced_directory)
}

fn is_unfence_record(record: &Record) -> bool {
    matches!(record, Record::BrokerRegistrationChange(change) if change.fenced == -1)
}

/// The request needs a record that brokers could not read (a string longer than 32,767 bytes, or a batch over
/// 8 MiB).
fn unencodable_record_error(reason: &str) -> Refusal {
    refusal::invalid_request(format!("The change cannot be written: {reason}."))
}
