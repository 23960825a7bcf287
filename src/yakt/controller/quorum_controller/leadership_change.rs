//! The begin and the end of leadership: the first records of a term, and what is discarded when it ends.
//!
//! If the leader finds at its barrier that the cluster was migrated to Kafka's controllers
//! (`api/yakt_only/migrate_to_kafka.rs`), it decides nothing.

use std::collections::VecDeque;
use std::sync::Arc;

use super::directory_owners::DirectoryOwners;
use super::multi_batch_operations::MultiBatchOperations;
use super::{
    ActiveController, ControllerEvent, LeaderState, QuorumController, StepEffects, StepTime,
};
use crate::controller::batch_accumulator;
use crate::controller::batch_accumulator::Rejected;
use crate::controller::operator_log;
use crate::controller::refusal_log::RefusalLog;
use crate::controller::task_schedule::TaskSchedule;
use crate::controller::{BackgroundTask, QuorumEvent, RecordOrigin};
use yakt_core::base::ids::{BrokerId, Epoch, Voter};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::image::Image;
use yakt_core::records::control::ControlRecord;
use yakt_core::records::special_meanings::QuorumTransfer;
use yakt_core::rules::{LeaderSoftState, activation_records};

impl QuorumController {
    /// Applies what an event says about the leader and the voters. Leadership begins and ends only here.
    pub(super) fn update_leadership(
        &mut self,
        event: &ControllerEvent,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        // Only the quorum knows who leads.
        let ControllerEvent::Quorum(event) = event else { return };
        match event {
            QuorumEvent::Leading { epoch, image } => {
                self.on_became_leader(*epoch, image.clone(), now, effects)
            }
            QuorumEvent::Following { epoch, leader } => {
                self.on_became_follower(*epoch, *leader, effects)
            }
            QuorumEvent::Barrier { epoch, image: Some(image) }
                if is_migrated_to_kafka(image)
                    && self
                        .leader
                        .as_ref()
                        .is_some_and(|leader| leader.is_awaiting_barrier(*epoch)) =>
            {
                self.drop_leader_state(effects);
                self.stop_after_migration();
            }
            QuorumEvent::Voters(voters) => self.node.quorum.voters = Arc::new(voters.clone()),
            QuorumEvent::Barrier { .. }
            | QuorumEvent::Outcome { .. }
            | QuorumEvent::OutOfContact { .. } => {}
        }
    }

    fn on_became_leader(
        &mut self,
        epoch: Epoch,
        image: Image,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        self.drop_leader_state(effects);
        if is_migrated_to_kafka(&image) {
            return self.stop_after_migration();
        }
        operator_log::log_became_leader(epoch, image.last_time().saturating_sub(now.millis));
        self.node.quorum.epoch = epoch;
        self.node.quorum.leader = Some(self.node.settings.node_id);
        self.node.quorum.active = true;
        let soft_state = LeaderSoftState::begin(&image, now.ticks);
        self.leader = Some(LeaderState {
            epoch,
            run_number: 1,
            ahead_image: image,
            batch: None,
            soft_state,
            deferred_responses: VecDeque::new(),
            operations: MultiBatchOperations::default(),
            commit_ms: 0,
            schedule: TaskSchedule::new(&self.node.settings, now.ticks),
            pending_resync: None,
            last_step_at: now.ticks,
            tasks_paused_until: now.ticks,
            directory_owners: DirectoryOwners::default(),
            refusal_log: RefusalLog::default(),
            no_broker_warning_at: now.ticks,
            requests_awaiting_logs: Vec::new(),
            voter_change_origin: None,
            retry_awaiting_at: now.ticks,
        });
    }

    fn on_became_follower(
        &mut self,
        epoch: Epoch,
        leader: Option<BrokerId>,
        effects: &mut StepEffects,
    ) {
        self.drop_leader_state(effects);
        if leader != Some(self.node.settings.node_id) {
            operator_log::log_became_follower(epoch, leader);
        }
        self.node.quorum.epoch = epoch;
        self.node.quorum.leader = leader;
        self.node.quorum.active = false;
    }

    /// Discards `ahead` and all waiting requests. Their proposals may still be committed.
    fn drop_leader_state(&mut self, effects: &mut StepEffects) {
        let Some(mut leader) = self.leader.take() else {
            // This node did not lead.
            return;
        };
        for waiting_request in leader.take_waiting_requests() {
            effects.refuse_request(waiting_request, refusal::outcome_unknown());
        }
    }

    /// Stops deciding, because the new Kafka controllers have taken over.
    fn stop_after_migration(&mut self) {
        tracing::warn!(
            "controllers migrated to Kafka: this node only redirects brokers and can be stopped"
        );
        self.node.quorum.leader = None;
        self.node.quorum.active = false;
    }
}

impl ActiveController<'_> {
    /// Writes the first records of a term. Repeated after a resync, for those that were not committed.
    pub(super) fn begin_term(&mut self) {
        self.leader.soft_state.replica_logs.clone_from(&self.node.replica_logs);
        self.leader.schedule.reschedule_demotion_check(&self.leader.ahead_image, self.now.ticks);
        if self.leader.ahead_image.last_epoch() == self.leader.epoch {
            self.write_voters();
        } else {
            self.propose_leader_change();
        }
        self.propose_bootstrap();
    }

    /// Proposes the first batch of a term: LeaderChange, and the voter set if the log does not have it yet.
    fn propose_leader_change(&mut self) {
        let voters = self.node.quorum.voters.as_ref();
        let mut records = vec![ControlRecord::LeaderChange {
            leader: self.node.settings.node_id,
            voters: voters.iter().map(|voter| voter.id).collect(),
            // openraft does not tell which voters granted their vote, so the record names all of them.
            granting_voters: voters.iter().map(|voter| voter.id).collect(),
        }];
        records.extend(self.unwritten_voters());
        self.propose_control_records(&records);
    }

    /// The voter records that the log lacks. Brokers find the controllers' addresses only through them.
    fn unwritten_voters(&self) -> Vec<ControlRecord> {
        let features = self.leader.ahead_image.features();
        let voters = &self.node.quorum.voters;
        let is_written = features.kraft_version() >= 1 && features.voters() == voters;
        if is_written || voters.is_empty() {
            return Vec::new();
        }
        vec![ControlRecord::KRaftVersion(1), ControlRecord::KRaftVoters(voters.as_ref().clone())]
    }

    /// Proposes the last batch of this quorum: the old controllers, this leader first, and the new Kafka
    /// controllers. Nothing else is decided until a barrier has told whether it was committed.
    pub(super) fn propose_migration_to_kafka(
        &mut self,
        new_controllers: Vec<Voter>,
    ) -> Result<(), Refusal> {
        let mut old_voters = self.node.quorum.voters.to_vec();
        old_voters.sort_by_key(|voter| voter.id != self.node.settings.node_id);
        let transfer = QuorumTransfer { old_voters: &old_voters, new_voters: &new_controllers };
        self.propose_control_records(&transfer.to_records());
        let is_proposed = is_migrated_to_kafka(&self.leader.ahead_image);
        self.begin_resync();
        if is_proposed { Ok(()) } else { Err(refusal::internal()) }
    }

    /// Proposes control records. They never share a batch with other records.
    fn propose_control_records(&mut self, records: &[ControlRecord]) {
        self.submit_batch();
        if self.leader.is_resyncing() {
            // The end of the resync writes the records of the term that are missing.
            return;
        }
        match batch_accumulator::encode_control_batch(
            &mut self.leader.ahead_image,
            self.leader.epoch,
            self.now.millis,
            records,
        ) {
            Ok(mut accumulated_batch) => {
                if let Some(origin) = self.leader.voter_change_origin.take() {
                    accumulated_batch.origins = vec![(records.len() as u32, origin)];
                }
                self.push_deferred_responses();
                self.submit_proposal(accumulated_batch);
            }
            Err(Rejected::Unencodable(error)) => {
                tracing::error!(%error, "a control batch could not be written");
            }
            Err(Rejected::BatchAborted(error)) => self.abort_batch(false, &error),
        }
    }

    /// Proposes the first records of a log without metadata.version, and aborts a metadata transaction that a
    /// failed leader left open (`ActivationRecordsGenerator`, 4.3.1).
    fn propose_bootstrap(&mut self) {
        let records = activation_records::activation(
            &self.leader.ahead_image,
            &self.node.bootstrap_records,
            &self.node.settings,
        );
        if records.is_empty() {
            // An earlier leader has begun the log, and has left no transaction open.
            return;
        }
        if let Err(refusal) =
            self.propose_records(records, &[], &RecordOrigin::background_task(BackgroundTask::Term))
        {
            tracing::error!(%refusal, "the bootstrap records could not be written");
        }
    }

    /// Writes the committed voter set to the log if it changed.
    pub(super) fn write_voters(&mut self) {
        let records = self.unwritten_voters();
        if !self.leader.is_resyncing() && !records.is_empty() {
            self.propose_control_records(&records);
        }
    }
}

/// Whether Kafka's controllers have taken over in this image.
fn is_migrated_to_kafka(image: &Image) -> bool {
    image.features().handed_over_by().is_some()
}
