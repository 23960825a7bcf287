//! The controller's own work: slices of multi-batch operations, and periodic tasks.

use super::requests::catch_panic;
use super::{LeaderState, QuorumController, StepEffects, StepTime};
use crate::api::internal_topics;
use crate::controller::task_schedule::DueTask;
use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin};
use crate::refusal;
use crate::rules::maintenance::leader_transfer::transfer_leaders;
use crate::rules::{
    Decision, DisconnectedBroker, SoftStateChange, crashed_brokers, periodic_tasks,
};

/// Pause of all background tasks after one failed.
const FAILURE_BACKOFF_MS: i64 = 1_000;

impl QuorumController {
    pub(super) fn on_tick(&mut self, now: StepTime, effects: &mut StepEffects) {
        let Some(leader) = &mut self.leader else { return };
        if leader.pending_resync.is_some() {
            self.resign_if_stuck(now, effects);
            self.continue_resync(now, effects);
            return;
        }
        self.write_voters(now, effects);
        self.run_next_slice(now, effects);
        self.run_background_tasks(now, effects);
    }

    /// After a crash, writes the record that the other brokers must receive (`rules/crashed_brokers.rs`).
    pub(super) fn on_disconnected(
        &mut self,
        disconnected: &DisconnectedBroker,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        let Some(leader) = &mut self.leader else { return };
        let was_known = leader.soft_state.has_crashed(disconnected.broker);
        leader.soft_state.disconnect(disconnected);
        if was_known || !leader.soft_state.has_crashed(disconnected.broker) {
            return;
        }
        leader.soft_state.set_crash_offset(disconnected.broker, leader.ahead.end_offset());
        if leader.pending_resync.is_none() {
            self.run_periodic_task(DueTask::Idle, now, effects);
        }
    }

    /// Decides the next slice of the oldest multi-batch operation.
    pub(super) fn run_next_slice(&mut self, now: StepTime, effects: &mut StepEffects) {
        let Some(leader) = &mut self.leader else { return };
        if !leader.may_begin_slice() {
            return;
        }
        let Some(mut operation) = leader.operations.take() else {
            return;
        };
        let ctx = self.node.ctx(leader, &self.task_caller, 0, now);
        let slice =
            catch_panic(operation.origin.source, || operation.slice(&ctx)).filter(|slice| {
                slice.records.is_empty()
                    || self.propose(&slice.records, &[], &operation.origin, now, effects).is_ok()
            });
        let Some(leader) = &mut self.leader else { return };
        let is_proposed = slice.is_some();
        if let Some(slice) = slice {
            if !slice.records.is_empty() {
                leader.mark_slice();
            }
            for change in slice.live {
                leader.soft_state.apply(change);
            }
            if let Some(next) = slice.next {
                operation.plan.from = next;
                leader.operations.push(operation);
                return;
            }
        } else {
            leader.tasks_paused_until = now.ticks.plus_ms(FAILURE_BACKOFF_MS);
            // The operation may have begun when the broker's session expired. Without a new session the
            // broker would never be fenced.
            if let Some(broker) = leader.ahead.broker(operation.plan.broker) {
                leader.soft_state.touch(broker.id, broker.epoch, now.ticks);
            }
        }
        leader.soft_state.apply(SoftStateChange::PlanOver { broker: operation.plan.broker });
        match operation.response {
            Some((waiting, result)) if is_proposed => self.defer(waiting, result, effects),
            Some((waiting, _)) => effects.refuse(waiting, refusal::internal()),
            None => {}
        }
        for queued in operation.held_requests {
            self.on_request(queued, now, effects);
        }
    }

    /// Runs all background tasks that are due. After a failure they pause, because the next attempt would
    /// fail too.
    pub(super) fn run_background_tasks(&mut self, now: StepTime, effects: &mut StepEffects) {
        let expiry_ms = self.node.settings.broker_session_timeout_ms;
        while let Some(leader) = self.leader.as_mut().filter(|leader| {
            leader.pending_resync.is_none() && leader.tasks_paused_until <= now.ticks
        }) {
            let expiry = leader.next_fence(expiry_ms);
            let may_scan = leader.may_begin_slice();
            let Some(due) = leader.schedule.take_due(expiry, may_scan, now.ticks) else {
                return;
            };
            self.run_periodic_task(due, now, effects);
        }
    }

    /// Elects leaders among brokers that were unfenced in this step, also where only a changed configuration
    /// allows it.
    pub(super) fn elect_after_unfencing(&mut self, now: StepTime, effects: &mut StepEffects) {
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.pending_resync.is_none())
        else {
            return;
        };
        let may_scan = leader.may_begin_slice() && leader.tasks_paused_until <= now.ticks;
        if let Some(due) = leader.schedule.take_unfenced(may_scan, now.ticks) {
            self.run_periodic_task(due, now, effects);
        }
    }

    fn run_periodic_task(&mut self, due: DueTask, now: StepTime, effects: &mut StepEffects) {
        let task = match due {
            DueTask::Expiry
                if self.leader.as_ref().is_some_and(LeaderState::can_fence_crashed_broker) =>
            {
                BackgroundTask::CrashedBroker
            }
            _ => due.background_task(),
        };
        let result = catch_panic(ChangeSource::BackgroundTask(task), || {
            self.decide_background_task(due, now)
        });
        let is_proposed = result.flatten().is_some_and(|decision| {
            let is_slice = due.scans_partitions() && !decision.records.is_empty();
            let is_proposed = self.propose_decision(
                decision.map(|()| None),
                RecordOrigin::background_task(task),
                now,
                effects,
            );
            if let Some(leader) = self.leader.as_mut().filter(|_| is_slice && is_proposed) {
                leader.mark_slice();
            }
            is_proposed
        });
        if let Some(leader) = self.leader.as_mut().filter(|_| !is_proposed) {
            leader.tasks_paused_until = now.ticks.plus_ms(FAILURE_BACKOFF_MS);
        }
    }

    pub(super) fn decide_background_task(
        &mut self,
        due: DueTask,
        now: StepTime,
    ) -> Option<Decision<()>> {
        let leader = self.leader.as_mut()?;
        let ctx = self.node.ctx(leader, &self.task_caller, 0, now);
        Some(match due {
            DueTask::Expiry => {
                crashed_brokers::fence(&ctx).or_else(|| periodic_tasks::fence_silent(&ctx))?
            }
            DueTask::Leaderless(from) => {
                let decision = periodic_tasks::elect_leaderless(&ctx, from);
                leader.schedule.note_leaderless_elections(decision.response, now.ticks);
                decision.map(drop)
            }
            DueTask::Balance(from) => {
                let decision = periodic_tasks::elect_preferred(&ctx, from);
                leader.schedule.note_preferred_elections(decision.response, now.ticks);
                decision.map(drop)
            }
            DueTask::Unclean(from) => {
                let decision = periodic_tasks::elect_unclean(&ctx, from);
                leader.schedule.note_unclean_elections(decision.response, now.ticks);
                decision.map(drop)
            }
            DueTask::Demotions(from) => {
                let decision = transfer_leaders(&ctx, from);
                leader.schedule.note_leader_transfers(decision.response, now.ticks);
                decision.map(drop)
            }
            DueTask::Tokens => {
                let decision = periodic_tasks::expire_tokens(&ctx);
                leader.schedule.note_expired_tokens(decision.response, now.ticks);
                decision.map(drop)
            }
            DueTask::InternalTopics => {
                internal_topics::complete(&ctx).unwrap_or_else(|| Decision::answer(()))
            }
            DueTask::Idle => periodic_tasks::no_op(),
        })
    }
}
