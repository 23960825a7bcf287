//! Elections for partitions in which no replica of the ISR or ELR can lead.
//!
//! Kafka elects the last leader when it returns, even with an empty disk, and in an unclean election the first running
//! replica. All other replicas then truncate their logs to the leader's. Kafka's choice is the default here too. Another
//! replica leads only if its log [is provably better](Candidate::is_better_than), and the election waits only for such logs:
//!
//! | the election waits for | until |
//! |---|---|
//! | the answers of running replicas | 25 seconds after Kafka would elect |
//! | a replica that may have records which the last leader had not flushed | `yakt.log.comparison.wait.ms` |
//! | a replica that may have records, if Kafka's choice has lost its directory | it answers, or an operator elects |
//!
//! Two marks in Kafka's records carry over a failover what a registration has shown. A replica that was created again in
//! another directory has the directory [`directory::REPLACED`] until its partition has a leader. Without ELR, a partition
//! whose last replica in sync has shut down uncleanly is *recovering* before it has a leader.

mod candidates;
pub(crate) mod election_plan;
mod possible_loss;
mod waits;

use std::cmp::Reverse;

use kafka_protocol::error::ResponseError;

use self::candidates::Candidate;
pub(super) use self::candidates::Candidates;
use self::waits::LimitedWait;
use super::leader_eligibility::is_online;
use super::replica_logs::ReplicaLog;
use super::replica_logs::isr_history::LastSync;
use super::{DecisionContext, ReadContext};
use crate::ids::{BrokerId, Uuid, directory};
use crate::image::{Partition, PartitionView};
use crate::refusal::Refusal;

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
    LimitedWait(LimitedWait),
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
        // Kafka would have elected a last leader that has run, whatever has happened during the wait.
        let earlier_choice = || {
            let has_run = |it: &&Candidate<'_>| it.is_running || it.log.is_some();
            self.last_leader().filter(has_run).filter(|_| !self.iter().any(|it| it.is_complete))
        };
        let Some(choice) = kafkas_choice.and_then(|id| self.find(id)).or_else(earlier_choice)
        else {
            return self.elect_without_kafkas_choice();
        };
        let best = self.best_replica(choice, unclean);
        let may_erase_records = match unclean {
            UncleanElection::Forbidden => choice.has_lost_directory(),
            UncleanElection::Configured => self.have_all_lost_their_directories(),
            UncleanElection::Requested => false,
        };
        let missing = self.brokers(|it| may_erase_records && self.may_have_more(it, best));
        match self.limited_wait(choice, unclean) {
            Some(wait) => ElectionOutcome::LimitedWait(wait),
            None if !missing.is_empty() => ElectionOutcome::UnlimitedWait(missing),
            None if !best.is_running => ElectionOutcome::UnlimitedWait(vec![best.broker]),
            None => ElectionOutcome::Leader(best.broker),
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
        let awaited = awaited.into_iter().find(|brokers| !brokers.is_empty());
        let contains_all = |it: &&Candidate<'_>| {
            self.iter().all(|other| it.contains(other) && self.keeps_deletions(it, other))
        };
        match best_log(self.iter().filter(contains_all)).filter(|_| awaited.is_none()) {
            Some(best) => ElectionOutcome::Leader(best.broker),
            None => ElectionOutcome::UnlimitedWait(awaited.unwrap_or_default()),
        }
    }

    /// Kafka's choice, or the best of the running replicas that can replace it.
    fn best_replica<'c>(
        &'c self,
        choice: &'c Candidate<'c>,
        unclean: UncleanElection,
    ) -> &'c Candidate<'c> {
        let running = || self.iter().filter(|it| it.is_running);
        // If the topic allows unclean elections, Kafka would have elected this replica before the last leader returned.
        let earlier_choice = running()
            .find(|it| {
                unclean == UncleanElection::Configured && self.has_started_before(it, choice)
            })
            .filter(|_| choice.is_last_leader);
        let proven = best_log(running().filter(|it| {
            let is_earlier_choice = earlier_choice.is_some_and(|first| first.broker == it.broker);
            it.is_better_than(choice) && (is_earlier_choice || self.keeps_deletions(it, choice))
        }));
        if unclean == UncleanElection::Forbidden || proven.is_some() || !choice.is_blank() {
            return proven.unwrap_or(choice);
        }
        // An unclean election prefers any log that may have records to a blank one, also without an answer.
        let others = || running().filter(|it| !it.is_blank());
        best_log(others())
            .or_else(|| others().min_by_key(|it| it.last_sync.ms_before_outage))
            .unwrap_or(choice)
    }

    /// Whether all running replicas have lost their directories. An empty log in an old one shows that the partition may
    /// never have had records.
    fn have_all_lost_their_directories(&self) -> bool {
        self.iter().filter(|it| it.is_running).all(Candidate::has_lost_directory)
    }

    /// Whether this replica has no record that was deleted from the other one on request.
    ///
    /// Each broker applies retention on its own, so the starts of logs differ. But DeleteRecords waits for all unfenced
    /// replicas. So a replica has every such deletion if it was fenced together with a last leader that had been silent for
    /// a whole session, unless it has forgotten the start of its log.
    fn keeps_deletions(&self, candidate: &Candidate<'_>, other: &Candidate<'_>) -> bool {
        let LastSync { was_fenced, ms_before_outage, .. } = candidate.last_sync;
        let has_failed_together = was_fenced
            && ms_before_outage < self.ctx.settings.broker_session_timeout_ms / 2
            && !self.has_host_survived();
        candidate.log.zip(other.log).is_some_and(|(log, other_log)| {
            log.start_offset >= other_log.start_offset
                || (has_failed_together && log.has_epoch_at_start)
        })
    }

    /// Whether a replica may have acknowledged records that `best` lacks, although no comparison shows it.
    fn may_have_more(&self, candidate: &Candidate<'_>, best: &Candidate<'_>) -> bool {
        let flushed_ms = best.last_sync.ms_before_outage.saturating_add(self.last_minute_ms());
        let is_recent = candidate.last_sync.ms_before_outage <= flushed_ms;
        !candidate.is_blank() && (best.is_blank() || (candidate.log.is_none() && is_recent))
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
