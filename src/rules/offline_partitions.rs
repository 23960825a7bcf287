//! Elections for partitions in which no replica of the ISR or ELR can lead.
//!
//! Kafka elects the last leader when it returns, even with an empty disk, and in an unclean election the first running
//! replica. All other replicas then truncate their logs to the leader's. Kafka's choice is the default here too. Another
//! replica leads only if its log [provably is better](Candidate::can_replace), and the election waits only for such logs:
//!
//! | the election waits for | until |
//! |---|---|
//! | the answers of running replicas | [`ANSWER_WAIT_MS`] after Kafka would elect |
//! | a replica that may have records which the last leader had not flushed | `yakt.log.comparison.wait.ms` |
//! | a replica that may have records, if Kafka's choice has lost its directory | it answers, or an operator elects |
//!
//! Two marks in Kafka's records carry over a failover what a registration has shown. A replica that was created again in
//! another directory has the directory [`directory::REPLACED`] until its partition has a leader. Without ELR, a partition
//! whose last replica in sync has shut down uncleanly is *recovering* before it has a leader.

mod candidates;
pub(crate) mod election_plan;
mod possible_loss;

use std::cmp::Reverse;

use kafka_protocol::error::ResponseError;

use self::candidates::Candidate;
pub(super) use self::candidates::Candidates;
use super::leader_eligibility::is_online;
use super::replica_logs::{ANSWER_WAIT_MS, ReplicaLog};
use super::{DecisionContext, ReadContext};
use crate::ids::{BrokerId, Uuid, directory};
use crate::image::{Partition, PartitionView};
use crate::refusal::Refusal;

/// An unclean election, and a new controller, wait this long for answers. A query takes up to 20 round trips.
const SHORT_ANSWER_WAIT_MS: i64 = 10_000;
/// A broker that loses power keeps the records that are older than this. Linux flushes them after 35 seconds.
const UNFLUSHED_MS_MAX: i64 = 60_000;

/// Who allows an election that can lose records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UncleanElection {
    Forbidden,
    /// `unclean.leader.election.enable`.
    Configured,
    /// An ElectLeaders request, or `yakt elect`.
    Requested,
}

/// The result of an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ElectionOutcome {
    Leader(BrokerId),
    /// It waits for these replicas until a time limit, so it must be decided again.
    LimitedWait(Vec<BrokerId>),
    /// It waits for these replicas, or for an operator.
    UnlimitedWait(Vec<BrokerId>),
}

impl Candidates<'_> {
    /// The election in a partition in which Kafka would now elect `kafkas_choice`.
    pub(super) fn elect(
        &self,
        kafkas_choice: Option<BrokerId>,
        unclean: UncleanElection,
    ) -> ElectionOutcome {
        let Some(choice) = kafkas_choice.and_then(|broker| self.find(broker)) else {
            return self.elect_without_kafkas_choice();
        };
        let best = self.best_replica(choice, unclean);
        let may_erase_records = match unclean {
            UncleanElection::Forbidden => choice.has_lost_directory(),
            UncleanElection::Configured => best.has_lost_directory(),
            UncleanElection::Requested => false,
        };
        let awaited = self.awaited_replicas(choice, unclean);
        let missing = self.brokers(|it| may_erase_records && self.may_have_more(it, best));
        match (awaited.is_empty(), missing.is_empty()) {
            (true, true) => ElectionOutcome::Leader(best.broker),
            (true, false) => ElectionOutcome::UnlimitedWait(missing),
            (false, _) => ElectionOutcome::LimitedWait(
                self.brokers(|it| awaited.contains(&it.broker) || missing.contains(&it.broker)),
            ),
        }
    }

    /// Kafka waits for a complete replica or the last leader, and so does YAKt. If there is neither, Kafka waits for an
    /// operator and all logs stay as they are. Then only a log that contains all others can lead.
    fn elect_without_kafkas_choice(&self) -> ElectionOutcome {
        let awaited = [
            self.brokers(|it| it.is_complete),
            self.brokers(|it| it.is_last_leader),
            self.brokers(|it| it.log.is_none()),
        ];
        if let Some(brokers) = awaited.into_iter().find(|brokers| !brokers.is_empty()) {
            return ElectionOutcome::UnlimitedWait(brokers);
        }
        let logs = || self.iter().filter_map(|it| it.log);
        let contains_all =
            |it: &&Candidate<'_>| it.log.is_some_and(|log| logs().all(|other| log.contains(other)));
        best_log(self.iter().filter(contains_all))
            .map_or(ElectionOutcome::UnlimitedWait(Vec::new()), |it| {
                ElectionOutcome::Leader(it.broker)
            })
    }

    /// Kafka's choice, or the best of the running replicas that can replace it.
    fn best_replica<'c>(
        &'c self,
        choice: &'c Candidate<'c>,
        unclean: UncleanElection,
    ) -> &'c Candidate<'c> {
        let proven = best_log(self.iter().filter(|it| it.can_replace(choice)));
        if unclean == UncleanElection::Forbidden || proven.is_some() || !choice.is_blank() {
            return proven.unwrap_or(choice);
        }
        // Any log contains a blank one, also if its broker does not answer. An empty log is preferred to a new directory
        // only because it shows that the partition had no records.
        let has_lost_records =
            choice.has_new_directory && self.iter().any(|it| self.may_have_more(it, choice));
        let others = self.iter().filter(|it| {
            it.is_running && !it.has_new_directory && (it.log.is_none() || has_lost_records)
        });
        others.min_by_key(|it| (it.log.is_some(), it.last_sync.ms_before_outage)).unwrap_or(choice)
    }

    /// The replicas that the election waits for within a time limit.
    fn awaited_replicas(&self, choice: &Candidate<'_>, unclean: UncleanElection) -> Vec<BrokerId> {
        let times = self.wait_times(choice);
        let is_automatic = unclean == UncleanElection::Forbidden;
        let answer_wait_ms = if is_automatic { ANSWER_WAIT_MS } else { SHORT_ANSWER_WAIT_MS };
        let is_comparing = unclean == UncleanElection::Requested
            || times.electable_ms < ANSWER_WAIT_MS
            || times.controller_ms < SHORT_ANSWER_WAIT_MS;
        let may_answer = |it: &Candidate<'_>| {
            it.is_answer_expected && times.since_last_start_ms < answer_wait_ms
        };
        let awaits_choice = choice.log.is_none() && may_answer(choice) && is_comparing;
        if choice.log.is_none() && !awaits_choice && !choice.has_new_directory {
            // Nothing can be proven without the log of Kafka's choice.
            return Vec::new();
        }
        let wait_limit_ms = self.ctx.settings.log_comparison_wait_ms();
        let may_wait = is_automatic
            && wait_limit_ms.is_none_or(|limit_ms| times.waited_ms < limit_ms)
            && !self.has_host_survived(choice);
        let may_save_records = |it: &Candidate<'_>| {
            may_wait
                && !it.has_new_directory
                && it.last_sync.ms_before_outage <= self.last_minute_ms()
        };
        let has_other_log = self.iter().any(|it| it.log.is_some() && it.broker != choice.broker);
        self.brokers(|it| match it.is_running {
            true if it.broker == choice.broker => awaits_choice && has_other_log,
            true => {
                may_answer(it)
                    && (is_comparing || choice.has_lost_directory() || may_save_records(it))
            }
            false => it.can_return && may_save_records(it) && !choice.has_lost_directory(),
        })
    }

    /// Whether a replica that has not answered may have acknowledged records that `best` lacks.
    fn may_have_more(&self, candidate: &Candidate<'_>, best: &Candidate<'_>) -> bool {
        let flushed_ms = best.last_sync.ms_before_outage.saturating_add(self.last_minute_ms());
        candidate.log.is_none()
            && !candidate.has_new_directory
            && (best.is_blank() || candidate.last_sync.ms_before_outage <= flushed_ms)
    }

    /// A broker leaves the ISR up to a session timeout after it has lost power.
    fn last_minute_ms(&self) -> i64 {
        UNFLUSHED_MS_MAX.saturating_add(self.ctx.settings.broker_session_timeout_ms)
    }
}

impl Candidate<'_> {
    /// Whether this replica has more than Kafka's choice, has all of its records that can still be acknowledged ones, and
    /// has none that it has deleted.
    fn can_replace(&self, choice: &Self) -> bool {
        let blank_log = ReplicaLog::default();
        let choice_log = choice.log.or_else(|| choice.has_new_directory.then_some(&blank_log));
        self.log.zip(choice_log).is_some_and(|(log, choice_log)| {
            let is_better = match log.contains(choice_log) {
                true => log.end_offset > choice_log.end_offset,
                false => self.supersedes(choice),
            };
            is_better && log.start_offset >= choice_log.start_offset
        })
    }
}

/// The best of the logs that have been reported: the most recent one, unless another one extends it. Among equal logs it
/// is the one with the fewest deleted records.
fn best_log<'c>(candidates: impl Iterator<Item = &'c Candidate<'c>>) -> Option<&'c Candidate<'c>> {
    let mut answered: Vec<_> = candidates.filter_map(|it| Some((it, it.log?))).collect();
    answered.sort_by_key(|(it, log)| {
        // A replica can have been in sync in an epoch without records.
        let epoch = log.last_epoch.max(it.last_sync.epoch);
        let sync_age_ms = it.last_sync.ms_before_outage;
        (Reverse((epoch, log.last_epoch == epoch)), sync_age_ms, Reverse(log.end_offset))
    });
    let bounds = |log: &ReplicaLog| (log.end_offset, log.start_offset);
    let best = answered.into_iter().reduce(|best, next| {
        if next.1.contains(best.1) && bounds(next.1) > bounds(best.1) { next } else { best }
    });
    best.map(|(candidate, _)| candidate)
}

/// The brokers that are down, and that a partition without a leader may wait for. If it has complete replicas, one of them
/// suffices. It is empty if only an operator can end the outage, or if the logs are being compared.
pub(crate) fn awaited_brokers(ctx: &ReadContext<'_>, view: PartitionView<'_>) -> Vec<BrokerId> {
    let partition = view.to_owned();
    let is_down = |id: BrokerId| ctx.image.broker(id).is_none_or(|broker| !broker.is_active());
    let has_complete_replica = partition.replicas.iter().any(|id| is_complete(&partition, *id));
    let compares_logs = ctx.settings.compares_logs() && ctx.settings.yakt_moves_sizes;
    let is_needed = |id: BrokerId| match last_leader(&partition) {
        _ if has_complete_replica => is_complete(&partition, id),
        Some(leader) if partition.directory(leader) == Some(directory::REPLACED) => {
            compares_logs || id == leader
        }
        Some(leader) if is_down(leader) => id == leader,
        _ => compares_logs && ctx.image.broker(id).is_some(),
    };
    partition.replicas.iter().copied().filter(|id| is_needed(*id) && is_down(*id)).collect()
}

/// The result of a request that cannot be decided before brokers have answered. The controller holds the request, and
/// decides it again.
pub(crate) fn logs_are_awaited() -> Refusal {
    Refusal::new(ResponseError::RequestTimedOut, "The logs of the replicas are being compared.")
}

/// Whether no replica of this partition without a leader may be complete. It reads only the packed row.
pub(super) fn may_need_comparison(view: PartitionView<'_>) -> bool {
    (view.isr_count() == 0 && view.elr().is_empty())
        || view.recovering()
        || view.directories().contains(&directory::REPLACED)
}

/// Whether a broker that assigns a replica to an online directory has lost the directory that held it before.
pub(crate) fn is_directory_replaced(
    ctx: &DecisionContext<'_>,
    partition: &Partition,
    broker: BrokerId,
    new_dir: Uuid,
) -> bool {
    let registration = ctx.image.broker(broker).zip(partition.directory(broker));
    ctx.settings.compares_logs()
        && partition.replicas.len() > 1
        && !(partition.leader.is_some() && partition.isr.contains(&broker))
        && registration
            .is_some_and(|(it, old_dir)| is_online(it, new_dir) && !is_online(it, old_dir))
}

fn is_complete(partition: &Partition, broker: BrokerId) -> bool {
    let is_in_sync = partition.isr.contains(&broker) && !partition.recovering;
    (is_in_sync || partition.elr.contains(&broker))
        && partition.directory(broker) != Some(directory::REPLACED)
}

/// Without ELR the last leader stays in the ISR.
fn last_leader(partition: &Partition) -> Option<BrokerId> {
    match (&partition.isr[..], &partition.last_known_elr[..]) {
        ([leader], _) | ([], [leader]) => Some(*leader),
        _ => None,
    }
}

#[cfg(test)]
mod outage_fixture;
#[cfg(test)]
mod tests;
