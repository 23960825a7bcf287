//! The controller's own work: slices of multi-batch operations, and periodic tasks.

use super::ActiveController;
use super::requests::catch_panic;
use crate::controller::task_schedule::DueTask;
use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin};
use yakt_core::api::internal_topics;
use yakt_core::base::refusal;
use yakt_core::rules::brokers::crashed_brokers;
use yakt_core::rules::elections::leader_eligibility::LeaderEligibility;
use yakt_core::rules::maintenance::leader_transfer::transfer_leaders;
use yakt_core::rules::stored_state::StoredState;
use yakt_core::rules::{Decision, DisconnectedBroker, SoftStateChange, periodic_tasks};

/// Pause of all background tasks after one failed.
const FAILURE_BACKOFF_MS: i64 = 1_000;

impl ActiveController<'_> {
    pub(super) fn on_tick(&mut self) {
        if self.leader.is_resyncing() {
            self.resign_if_stuck();
            self.continue_resync();
            // Nothing is decided on a wrong `ahead`.
            return;
        }
        self.write_voters();
        self.retry_requests_awaiting_logs();
        self.relocate_stored_state();
        self.run_next_slice();
        self.run_background_tasks();
    }

    /// Moves the state of moves, policies and demotions to the place that all voters read.
    fn relocate_stored_state(&mut self) {
        let records = StoredState::of(&self.leader.ahead_image).relocation_records();
        let origin = RecordOrigin::background_task(BackgroundTask::Unknown);
        if !records.is_empty()
            && self.leader.tasks_paused_until <= self.now.ticks
            && self.propose_records(records, &[], &origin).is_err()
        {
            self.leader.tasks_paused_until = self.now.ticks.plus_ms(FAILURE_BACKOFF_MS);
        }
    }

    /// After a crash, writes the record that the other brokers must receive (`rules/brokers/crashed_brokers.rs`).
    pub(super) fn on_disconnected(&mut self, disconnected_broker: &DisconnectedBroker) {
        let was_known = self.leader.soft_state.has_crashed(disconnected_broker.broker);
        self.leader.soft_state.disconnect(disconnected_broker);
        if was_known || !self.leader.soft_state.has_crashed(disconnected_broker.broker) {
            // The record is written already, or the closed connections show no crash.
            return;
        }
        self.leader
            .soft_state
            .set_crash_offset(disconnected_broker.broker, self.leader.ahead_image.end_offset());
        if !self.leader.is_resyncing() {
            self.run_periodic_task(DueTask::Idle);
        }
    }

    /// Decides the next slice of the oldest multi-batch operation.
    pub(super) fn run_next_slice(&mut self) {
        if !self.leader.may_begin_slice() {
            // The outcome of a slice in flight is followed by the next tick.
            return;
        }
        let Some(mut operation) = self.leader.operations.take_oldest() else {
            // The tick is for a periodic task.
            return;
        };
        let ctx = self.decision_context(&self.node.task_caller, 0);
        let decide = || operation.decide_next_slice(&ctx, self.leader.commit_ms);
        let mut slice = catch_panic(operation.origin.source, decide);
        let records = slice.as_mut().map(|slice| std::mem::take(&mut slice.records));
        if let Some(records) = records.filter(|records| !records.is_empty()) {
            match self.propose_records(records, &[], &operation.origin) {
                Ok(()) => self.leader.mark_proposal_as_slice(),
                Err(_) => slice = None,
            }
        }
        let is_proposed = slice.is_some();
        if let Some(slice) = slice {
            for change in slice.live {
                self.leader.soft_state.apply(change);
            }
            if let Some(next_cursor) = slice.next {
                operation.plan.from = next_cursor;
                self.leader.operations.push(operation);
                // Its response and the held requests wait for the last slice.
                return;
            }
        } else {
            self.leader.tasks_paused_until = self.now.ticks.plus_ms(FAILURE_BACKOFF_MS);
            // The operation may have begun when the broker's session expired. Without a new session the
            // broker would never be fenced.
            if let Some(broker) = self.leader.ahead_image.broker(operation.plan.broker) {
                self.leader.soft_state.touch(broker.id, broker.epoch, self.now.ticks);
            }
        }
        self.leader.soft_state.apply(SoftStateChange::PlanOver { broker: operation.plan.broker });
        match operation.response {
            Some((waiting_request, result)) if is_proposed => {
                self.defer_response(waiting_request, result)
            }
            Some((waiting_request, _)) => {
                self.effects.refuse_request(waiting_request, refusal::internal())
            }
            None => {}
        }
        for queued_request in operation.held_requests {
            self.on_request(queued_request);
        }
    }

    /// Runs all background tasks that are due. After a failure they pause, because the next attempt would
    /// fail too.
    pub(super) fn run_background_tasks(&mut self) {
        let expiry_ms = self.node.settings.broker_session_timeout_ms;
        while !self.leader.is_resyncing() && self.leader.tasks_paused_until <= self.now.ticks {
            let expiry = self.leader.next_fence_time(expiry_ms);
            let may_scan = self.leader.may_begin_slice();
            let Some(due_task) =
                self.leader.schedule.take_due_task(expiry, may_scan, self.now.ticks)
            else {
                // `wake_at` names the time of the next task.
                return;
            };
            // Idle records would fill the limit of proposals on a slow quorum, and no request would be taken.
            if !matches!(due_task, DueTask::Idle) || self.leader.deferred_responses.is_empty() {
                self.run_periodic_task(due_task);
            }
        }
    }

    /// Elects leaders among brokers that were unfenced in this step, also where only a changed configuration
    /// allows it.
    pub(super) fn elect_after_unfencing(&mut self) {
        if self.leader.is_resyncing() {
            // The end of the resync looks at all partitions without a leader.
            return;
        }
        let may_scan =
            self.leader.may_begin_slice() && self.leader.tasks_paused_until <= self.now.ticks;
        if let Some(due_task) =
            self.leader.schedule.take_task_after_unfencing(may_scan, self.now.ticks)
        {
            self.run_periodic_task(due_task);
        }
    }

    /// Notes that Kafka would now read `unclean.leader.election.enable` for all offline partitions.
    pub(super) fn note_unclean_check(&mut self) {
        self.leader.soft_state.unclean_checks.note(&self.leader.ahead_image, self.now.millis);
    }

    fn run_periodic_task(&mut self, due_task: DueTask) {
        let task = match due_task {
            DueTask::Expiry if self.leader.can_fence_crashed_broker() => {
                BackgroundTask::CrashedBroker
            }
            _ => due_task.background_task(),
        };
        let result = catch_panic(ChangeSource::BackgroundTask(task), || {
            self.decide_background_task(due_task)
        });
        let is_proposed = result.flatten().is_some_and(|decision| {
            let is_slice = due_task.scans_partitions() && !decision.records.is_empty();
            let is_proposed =
                self.propose_decision(decision.map(|()| None), RecordOrigin::background_task(task));
            if is_slice && is_proposed {
                self.leader.mark_proposal_as_slice();
            }
            is_proposed
        });
        if !is_proposed {
            self.leader.tasks_paused_until = self.now.ticks.plus_ms(FAILURE_BACKOFF_MS);
        }
    }

    pub(super) fn decide_background_task(&mut self, due_task: DueTask) -> Option<Decision<()>> {
        let ctx = self.decision_context(&self.node.task_caller, 0);
        Some(match due_task {
            DueTask::Expiry => {
                crashed_brokers::fence(&ctx).or_else(|| periodic_tasks::fence_silent(&ctx))?
            }
            DueTask::Leaderless(from) => {
                let eligibility = LeaderEligibility::of(&ctx);
                let decision = periodic_tasks::elect_leaderless(&ctx, &eligibility, from);
                if let Some(remaining_ms) = eligibility.remaining_wait_ms() {
                    self.leader.schedule.note_limited_wait(remaining_ms, self.now.ticks);
                }
                self.leader.schedule.note_leaderless_elections(decision.response, self.now.ticks);
                decision.map(drop)
            }
            DueTask::Balance(from) => {
                let decision = periodic_tasks::elect_preferred(&ctx, from);
                self.leader.schedule.note_preferred_elections(decision.response, self.now.ticks);
                if decision.response.is_none()
                    && self.leader.soft_state.catch_up_waits.take_has_postponed()
                {
                    self.leader.schedule.note_postponed_elections(self.now.ticks);
                }
                decision.map(drop)
            }
            DueTask::Unclean(from) => {
                let eligibility = LeaderEligibility::of(&ctx);
                let decision = periodic_tasks::elect_unclean(&ctx, &eligibility, from);
                let remaining_wait_ms = eligibility.remaining_wait_ms();
                self.leader.schedule.note_unclean_elections(decision.response, self.now.ticks);
                if let Some(remaining_ms) = remaining_wait_ms {
                    self.leader.schedule.note_limited_wait(remaining_ms, self.now.ticks);
                }
                self.note_unclean_check();
                decision.map(drop)
            }
            DueTask::Demotions(from) => {
                let decision = transfer_leaders(&ctx, from);
                self.leader.schedule.note_leader_transfers(decision.response, self.now.ticks);
                decision.map(drop)
            }
            DueTask::Tokens => {
                let decision = periodic_tasks::expire_tokens(&ctx);
                self.leader.schedule.note_expired_tokens(decision.response, self.now.ticks);
                decision.map(drop)
            }
            DueTask::InternalTopics => {
                internal_topics::complete(&ctx).unwrap_or_else(|| Decision::answer(()))
            }
            DueTask::Idle => periodic_tasks::no_op(),
        })
    }
}
