//! The replicas that an election waits for within a time limit.
//!
//! The times come from the metadata log, so a failover does not extend them. What the current decision changes counts as
//! changed now.

use super::unclean_setting::UncleanSince;
use super::{Candidate, Candidates, UncleanElection, is_clean};
use crate::base::ids::{BrokerId, Millis, Stamp};
use crate::rules::elections::replica_logs::ANSWER_WAIT_MS;

/// An unclean election, and a new controller, wait this long for answers. A query takes up to 20 round trips.
const SHORT_ANSWER_WAIT_MS: i64 = 10_000;
/// A broker that loses power keeps the records that are older than this. Linux flushes them after 35 seconds.
const UNFLUSHED_MS_MAX: i64 = 60_000;

/// A wait that ends after a time, or earlier with the answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LimitedWait {
    pub brokers: Vec<BrokerId>,
    /// `i64::MAX` if the configuration has removed the limit.
    pub remaining_ms: i64,
}

impl Candidates<'_> {
    /// What the election of Kafka's choice, or of a better replica, still waits for.
    pub(super) fn limited_wait(
        &self,
        choice: &Candidate<'_>,
        unclean: UncleanElection,
    ) -> Option<LimitedWait> {
        // Each variable that ends in `_left` is the remaining time of one reason to wait. It is 0 or
        // less if the reason does not apply, and `i64::MAX` if it sets no limit.
        let query_left = self.query_time_left(unclean);
        let comparison_left = self.comparison_time_left(choice, unclean);
        let recovery_left = self.recovery_time_left(choice, unclean);
        let confirmation_left = self.confirmation_time_left(choice, unclean);

        // Nothing can be proven without the log of Kafka's choice, so no wait outlasts that for it.
        let choice_left = match choice.log {
            None if choice.is_answer_expected => query_left.min(comparison_left),
            None => 0,
            Some(_) => i64::MAX,
        };
        let has_other_log = self.iter().any(|it| it.log.is_some() && it.broker != choice.broker);

        let time_left = |replica: &Candidate<'_>| {
            // A broker gets time to return only if it can have records that Kafka's choice had not
            // flushed yet.
            let is_recent = replica.last_sync.ms_before_outage <= self.last_minute_ms();
            let return_left = if is_recent || replica.is_complete { recovery_left } else { 0 };
            let is_choice = replica.broker == choice.broker;
            let time_left = if !replica.is_answer_expected {
                // A replica can have answered before its broker went down. Unless it is Kafka's
                // choice, that ends the wait only if the choice has all its records.
                let adds_nothing = replica.log.is_some() && (is_choice || choice.contains(replica));
                let may_bring_records = replica.can_return && !adds_nothing;
                if may_bring_records { return_left.max(confirmation_left) } else { 0 }
            } else if !is_choice {
                // A replica that has returned within its limit gets the time for its answer.
                query_left.min(comparison_left.max(return_left))
            } else if replica.log.is_none() && has_other_log {
                // The log of Kafka's choice matters only if there is another one to compare.
                choice_left
            } else {
                0
            };
            time_left.min(choice_left)
        };
        let remaining_ms = self.iter().map(time_left).max().filter(|ms| *ms > 0)?;
        Some(LimitedWait { brokers: self.brokers(|it| time_left(it) > 0), remaining_ms })
    }

    /// The time for answers, which counts from the moment when the last replica could be asked.
    pub(super) fn query_time_left(&self, unclean: UncleanElection) -> i64 {
        let controller_ms = self.ctx.soft_state.leadership_ms(self.ctx.ticks);
        let running = self.iter().filter(|replica| replica.is_running);
        let queried_ms = running.map(|it| self.unchanged_ms(it)).fold(controller_ms, i64::min);
        let avoids_loss = unclean == UncleanElection::Forbidden;
        if avoids_loss { ANSWER_WAIT_MS } else { SHORT_ANSWER_WAIT_MS }.saturating_sub(queried_ms)
    }

    /// The time for the whole comparison, which counts from the moment when Kafka would elect. So
    /// replicas that start one after the other do not extend it.
    fn comparison_time_left(&self, choice: &Candidate<'_>, unclean: UncleanElection) -> i64 {
        // A request has its own timeout, and a directory that may be empty needs proof.
        let is_request = matches!(unclean, UncleanElection::Requested | UncleanElection::Command);
        if is_request || choice.may_be_new() {
            return i64::MAX;
        }
        let allowed_ms = match self.unclean_since.filter(|_| !choice.is_eligible) {
            None | Some(UncleanSince::LeaderLoss) => i64::MAX,
            Some(UncleanSince::Check(check)) => self.elapsed_ms(check.time, choice),
            Some(UncleanSince::NextCheck) => 0,
        };
        let electable_ms = self.unchanged_ms(choice).min(allowed_ms);
        // A new controller has no answers, and must ask again.
        let controller_ms = self.ctx.soft_state.leadership_ms(self.ctx.ticks);
        (ANSWER_WAIT_MS - electable_ms).max(SHORT_ANSWER_WAIT_MS.saturating_sub(controller_ms))
    }

    /// The time for brokers that are down, and may have records that Kafka's choice has lost.
    fn recovery_time_left(&self, choice: &Candidate<'_>, unclean: UncleanElection) -> i64 {
        // Kafka's choice is a moved replica that has crashed, so it may lack records of the last leader.
        let awaits_last_leader = !choice.is_last_leader
            && !is_clean(self.partition, choice.broker)
            && self.iter().any(|it| it.is_last_leader && it.is_silent());
        let awaits_all_records = awaits_last_leader || self.iter().any(|it| it.is_complete);
        match self.wait_limit_ms {
            // An unclean election gives up the replicas that are down.
            _ if unclean != UncleanElection::Forbidden => 0,
            // The wait without a limit applies instead.
            _ if choice.may_be_new() => 0,
            // The last leader has kept its page cache.
            _ if self.has_host_survived() && !awaits_all_records => 0,
            Some(limit_ms) => limit_ms.saturating_sub(self.waited_ms(choice)),
            None => i64::MAX,
        }
    }

    /// The time for brokers that start together with a last leader whose host has survived. Their
    /// answers can confirm that it is [intact](Self::is_intact), but only if none of them is missing.
    fn confirmation_time_left(&self, choice: &Candidate<'_>, unclean: UncleanElection) -> i64 {
        // Brokers that are started at the same moment register some seconds apart.
        let is_expected_soon = |replica: &Candidate<'_>| {
            replica.is_running || self.is_starting(replica) || self.was_killed_with_leader(replica)
        };
        let can_be_confirmed = unclean == UncleanElection::Forbidden
            && self.has_kept_host_and_directory(choice)
            && self.iter().all(is_expected_soon);
        if !can_be_confirmed {
            return 0;
        }
        let limit_ms = self.wait_limit_ms.unwrap_or(i64::MAX);
        limit_ms.min(SHORT_ANSWER_WAIT_MS).saturating_sub(self.waited_ms(choice))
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
            self.history.as_ref()?.first_electable_at(choice.broker, stamp.offset)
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
        let is_being_unfenced = candidate.is_running && !broker.is_active();
        // The time of a partition's change takes a search, so the offsets are compared first.
        let is_broker_newer = broker.stamp.offset >= stored.last_change_offset();
        (!is_being_unfenced).then(|| if is_broker_newer { broker.stamp } else { stored.stamp() })
    }

    fn elapsed_ms(&self, time: Millis, candidate: &Candidate<'_>) -> i64 {
        match candidate.first_result_at {
            // A wrong clock has left log times in the future.
            Some(answered_at) if time > self.ctx.now => self.ctx.ticks.ms_since(answered_at),
            _ => self.ctx.now - time,
        }
    }
}
