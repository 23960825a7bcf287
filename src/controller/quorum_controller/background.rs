//! The controller's own work: slices of multi-batch operations, and periodic tasks.

use super::requests::unless_it_panics;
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
        let Some(lead) = &mut self.lead else { return };
        if lead.pending_resync.is_some() {
            self.resign_if_stuck(now, effects);
            self.continue_resync(now, effects);
            return;
        }
        self.write_voters(now, effects);
        self.run_plans(now, effects);
        self.run_background_tasks(now, effects);
    }

    /// After a crash, writes the record that the other brokers must receive (`rules/crashed_brokers.rs`).
    pub(super) fn on_disconnected(
        &mut self,
        gone: &DisconnectedBroker,
        now: StepTime,
        effects: &mut StepEffects,
    ) {
        let Some(lead) = &mut self.lead else { return };
        let was_known = lead.live.has_crashed(gone.broker);
        lead.live.disconnect(gone);
        if was_known || !lead.live.has_crashed(gone.broker) {
            return;
        }
        lead.live.set_crash_offset(gone.broker, lead.ahead.end_offset());
        if lead.pending_resync.is_none() {
            self.run_periodic_task(DueTask::Idle, now, effects);
        }
    }

    /// Decides the next slice of the oldest multi-batch operation.
    pub(super) fn run_plans(&mut self, now: StepTime, effects: &mut StepEffects) {
        let Some(lead) = &mut self.lead else { return };
        if !lead.may_begin_slice() {
            return;
        }
        let Some(mut active) = lead.plans.take() else {
            return;
        };
        let ctx = self.node.ctx(lead, &self.tasks, 0, now);
        let slice = unless_it_panics(active.origin.source, || active.slice(&ctx)).filter(|slice| {
            slice.records.is_empty()
                || self.propose(&slice.records, &[], &active.origin, now, effects).is_ok()
        });
        let Some(lead) = &mut self.lead else { return };
        let written = slice.is_some();
        if let Some(slice) = slice {
            if !slice.records.is_empty() {
                lead.mark_slice();
            }
            for change in slice.live {
                lead.live.apply(change);
            }
            if let Some(next) = slice.next {
                active.plan.from = next;
                lead.plans.push(active);
                return;
            }
        } else {
            lead.tasks_paused_until = now.ticks.plus_ms(FAILURE_BACKOFF_MS);
            // The operation may have begun when the broker's session expired. Without a new session the
            // broker would never be fenced.
            if let Some(broker) = lead.ahead.broker(active.plan.broker) {
                lead.live.touch(broker.id, broker.epoch, now.ticks);
            }
        }
        lead.live.apply(SoftStateChange::PlanOver { broker: active.plan.broker });
        match active.answer {
            Some((waiting, decided)) if written => self.defer(waiting, decided, effects),
            Some((waiting, _)) => effects.refuse(waiting, refusal::internal()),
            None => {}
        }
        for ask in active.held {
            self.on_request(ask, now, effects);
        }
    }

    /// Runs all background tasks that are due. After a failure they pause, because the next attempt would
    /// fail too.
    pub(super) fn run_background_tasks(&mut self, now: StepTime, effects: &mut StepEffects) {
        let expiry_ms = self.node.settings.broker_session_timeout_ms;
        while let Some(lead) = self
            .lead
            .as_mut()
            .filter(|it| it.pending_resync.is_none() && it.tasks_paused_until <= now.ticks)
        {
            let expiry = lead.next_fence(expiry_ms);
            let may_walk = lead.may_begin_slice();
            let Some(due) = lead.schedule.take_due(expiry, may_walk, now.ticks) else {
                return;
            };
            self.run_periodic_task(due, now, effects);
        }
    }

    /// Elects leaders among brokers that were unfenced in this step, also where only a changed configuration
    /// allows it.
    pub(super) fn elect_after_unfencing(&mut self, now: StepTime, effects: &mut StepEffects) {
        let Some(lead) = self.lead.as_mut().filter(|it| it.pending_resync.is_none()) else {
            return;
        };
        let may_walk = lead.may_begin_slice() && lead.tasks_paused_until <= now.ticks;
        if let Some(due) = lead.schedule.take_unfenced(may_walk, now.ticks) {
            self.run_periodic_task(due, now, effects);
        }
    }

    fn run_periodic_task(&mut self, due: DueTask, now: StepTime, effects: &mut StepEffects) {
        let task = match due {
            DueTask::Expiry
                if self.lead.as_ref().is_some_and(LeaderState::can_fence_crashed_broker) =>
            {
                BackgroundTask::CrashedBroker
            }
            _ => due.background_task(),
        };
        let decided = unless_it_panics(ChangeSource::BackgroundTask(task), || {
            self.decide_background_task(due, now)
        });
        let done = decided.flatten().is_some_and(|decision| {
            let is_slice = due.walks() && !decision.records.is_empty();
            let done = self.propose_decision(
                decision.map(|()| None),
                RecordOrigin::background_task(task),
                now,
                effects,
            );
            if let Some(lead) = self.lead.as_mut().filter(|_| is_slice && done) {
                lead.mark_slice();
            }
            done
        });
        if let Some(lead) = self.lead.as_mut().filter(|_| !done) {
            lead.tasks_paused_until = now.ticks.plus_ms(FAILURE_BACKOFF_MS);
        }
    }

    pub(super) fn decide_background_task(
        &mut self,
        due: DueTask,
        now: StepTime,
    ) -> Option<Decision<()>> {
        let lead = self.lead.as_mut()?;
        let ctx = self.node.ctx(lead, &self.tasks, 0, now);
        Some(match due {
            DueTask::Expiry => {
                crashed_brokers::fence(&ctx).or_else(|| periodic_tasks::fence_silent(&ctx))?
            }
            DueTask::Leaderless(from) => {
                let decision = periodic_tasks::elect_leaderless(&ctx, from);
                lead.schedule.elected_leaderless(decision.response, now.ticks);
                decision.map(drop)
            }
            DueTask::Balance(from) => {
                let decision = periodic_tasks::elect_preferred(&ctx, from);
                lead.schedule.balanced(decision.response, now.ticks);
                decision.map(drop)
            }
            DueTask::Unclean(from) => {
                let decision = periodic_tasks::elect_unclean(&ctx, from);
                lead.schedule.elected_unclean(decision.response, now.ticks);
                decision.map(drop)
            }
            DueTask::Demotions(from) => {
                let decision = transfer_leaders(&ctx, from);
                lead.schedule.transferred_leaders(decision.response, now.ticks);
                decision.map(drop)
            }
            DueTask::Tokens => {
                let decision = periodic_tasks::expire_tokens(&ctx);
                lead.schedule.expired_tokens(decision.response, now.ticks);
                decision.map(drop)
            }
            DueTask::InternalTopics => {
                internal_topics::complete(&ctx).unwrap_or_else(|| Decision::answer(()))
            }
            DueTask::Idle => periodic_tasks::no_op(),
        })
    }
}
