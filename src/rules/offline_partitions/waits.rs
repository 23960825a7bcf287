//! The replicas that an election waits for within a time limit.
//!
//! The times come from the metadata log, so a failover does not extend them. What the current decision changes counts as
//! changed now.

use super::{Candidate, Candidates, UncleanElection};
use crate::ids::{BrokerId, Millis, Stamp};
use crate::rules::replica_logs::ANSWER_WAIT_MS;

/// An unclean election, and a new controller, wait this long for answers. A query takes up to 20 round trips.
const SHORT_ANSWER_WAIT_MS: i64 = 10_000;
/// A broker that loses power keeps the records that are older than this. Linux flushes them after 35 seconds.
const UNFLUSHED_MS_MAX: i64 = 60_000;

/// A wait that ends after a time, or earlier with the answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LimitedWait {
    pub(crate) brokers: Vec<BrokerId>,
    /// `i64::MAX` if the configuration has removed the limit.
    pub(crate) remaining_ms: i64,
}

impl Candidates<'_> {
    /// What the election of Kafka's choice, or of a better replica, still waits for.
    pub(super) fn limited_wait(
        &self,
        choice: &Candidate<'_>,
        unclean: UncleanElection,
    ) -> Option<LimitedWait> {
        // Each variable that ends in `_left` is the remaining time of one reason to wait.
        let controller_ms = self.ctx.soft_state.leadership_ms(self.ctx.ticks);
        let is_automatic = unclean == UncleanElection::Forbidden;
        let running = self.iter().filter(|it| it.is_running);
        let queried_ms = running.map(|it| self.unchanged_ms(it)).fold(controller_ms, i64::min);
        let query_left = if is_automatic { ANSWER_WAIT_MS } else { SHORT_ANSWER_WAIT_MS }
            .saturating_sub(queried_ms);
        let comparison_left = match unclean {
            UncleanElection::Requested | UncleanElection::Command => i64::MAX,
            _ if choice.may_be_new() => i64::MAX,
            _ => (ANSWER_WAIT_MS - self.unchanged_ms(choice))
                .max(SHORT_ANSWER_WAIT_MS.saturating_sub(controller_ms)),
        };
        let recovery_left = match self.ctx.settings.log_comparison_wait_ms() {
            _ if !is_automatic || choice.may_be_new() => 0,
            _ if self.has_host_survived() && !self.iter().any(|it| it.is_complete) => 0,
            Some(limit_ms) => limit_ms.saturating_sub(self.waited_ms(choice)),
            None => i64::MAX,
        };
        // Nothing can be proven without the log of Kafka's choice.
        let choice_left = match choice.log {
            None if choice.is_answer_expected => query_left.min(comparison_left),
            None => 0,
            Some(_) => i64::MAX,
        };
        let has_other_log = self.iter().any(|it| it.log.is_some() && it.broker != choice.broker);
        let time_left = |it: &Candidate<'_>| {
            let is_recent = it.last_sync.ms_before_outage <= self.last_minute_ms();
            let saving_left = if is_recent || it.is_complete { recovery_left } else { 0 };
            let time_left = match it.is_answer_expected {
                true if it.broker != choice.broker => {
                    query_left.min(comparison_left.max(saving_left))
                }
                true if it.log.is_none() && has_other_log => choice_left,
                false if it.can_return && it.log.is_none() => saving_left,
                _ => 0,
            };
            time_left.min(choice_left)
        };
        let remaining_ms = self.iter().map(time_left).max().filter(|ms| *ms > 0)?;
        Some(LimitedWait { brokers: self.brokers(|it| time_left(it) > 0), remaining_ms })
    }

    /// A broker leaves the ISR up to a session timeout after it has lost power.
    pub(super) fn last_minute_ms(&self) -> i64 {
        UNFLUSHED_MS_MAX.saturating_add(self.ctx.settings.broker_session_timeout_ms)
    }

    /// The time since the last change of the partition or of this broker.
    fn unchanged_ms(&self, candidate: &Candidate<'_>) -> i64 {
        self.last_change(candidate).map_or(0, |stamp| self.elapsed_ms(stamp.time, candidate))
    }

    /// The time since Kafka's choice was first electable, so that its restarts do not extend a wait.
    fn waited_ms(&self, choice: &Candidate<'_>) -> i64 {
        let first_electable_at = self.last_change(choice).and_then(|stamp| {
            self.history()?.first_electable_at(self.partition, choice.broker, stamp.offset)
        });
        first_electable_at
            .map_or_else(|| self.unchanged_ms(choice), |it| self.elapsed_ms(it, choice))
    }

    /// The last change of the partition or of this broker; `None` if the current decision makes one.
    fn last_change(&self, candidate: &Candidate<'_>) -> Option<Stamp> {
        let (image, partition) = (self.ctx.image, self.partition);
        let stored = image.partition(partition.topic_id, partition.index).filter(|view| {
            view.leader().is_none()
                && *view.isr() == *partition.isr
                && *view.elr() == *partition.elr
                && view.recovering() == partition.recovering
        })?;
        let Some(broker) = image.broker(candidate.broker) else { return Some(stored.stamp()) };
        let stamps = [stored.stamp(), broker.stamp].into_iter();
        stamps.max_by_key(|it| it.offset).filter(|_| broker.is_active() || !candidate.is_running)
    }

    fn elapsed_ms(&self, time: Millis, candidate: &Candidate<'_>) -> i64 {
        match self.answer(candidate.broker) {
            // A wrong clock has left log times in the future.
            Some(answer) if time > self.ctx.now => self.ctx.ticks.ms_since(answer.first_result_at),
            _ => self.ctx.now - time,
        }
    }
}
