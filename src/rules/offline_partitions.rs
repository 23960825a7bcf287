//! Elections for partitions in which no replica of the ISR or ELR can lead.
//!
//! Kafka elects the last leader when it returns, even with an empty disk, and in an unclean election the first running
//! replica. All other replicas then truncate their logs to the leader's. Here the logs are compared first:
//!
//! | case | leader |
//! |---|---|
//! | a replica of the ISR or ELR is complete, but down | none until it returns |
//! | no replica is known to be complete, and all have answered | the best log |
//! | the same, but a replica is down or has not answered yet | none |
//! | the same, but brokers cannot be queried | the last leader, unless it has a new directory |
//! | an unclean election | the best log among the running replicas |
//!
//! The best log has the highest leader epoch, and then the highest end offset (KIP-966). It has every acknowledged record
//! that any replica has: a leader begins its epoch with all of them, and a log loses records only at its end.
//!
//! Two marks in Kafka's records carry over a failover what a registration has shown. A replica that was created again in
//! another directory has the directory [`directory::REPLACED`] until its partition has a leader. Without ELR, a partition
//! whose last replica in sync has shut down uncleanly is *recovering* before it has a leader.

pub(crate) mod election_plan;

use std::cmp::Reverse;

use kafka_protocol::error::ResponseError;

use super::leader_eligibility::{LeaderEligibility, is_online};
use super::replica_logs::{LogStatus, ReplicaLogEnd};
use super::{DecisionContext, ReadContext};
use crate::ids::{BrokerId, Millis, Uuid, directory};
use crate::image::{Partition, PartitionView};
use crate::records::PartitionChangeRecord;
use crate::refusal::Refusal;

/// A partition without a leader, with all that an election depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OfflinePartition {
    /// All replicas, in the order of the assignment.
    pub(crate) candidates: Vec<Candidate>,
    /// The running replica that an unclean election takes.
    pub(crate) best: Option<BrokerId>,
    /// Whether no other replica can have acknowledged records that `best` lacks.
    pub(crate) is_certain: bool,
    /// Whether the answer of a running replica is expected soon.
    pub(crate) is_pending: bool,
    /// The brokers that an automatic election waits for: any of them if they are complete, otherwise all.
    pub(crate) waits_for: Vec<BrokerId>,
}

/// A replica of a partition without a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) broker: BrokerId,
    /// Whether its broker is active and its directory online.
    pub(crate) is_running: bool,
    /// Whether it was created again in another directory since the partition lost its leader.
    pub(crate) has_new_directory: bool,
    /// Whether it is known to have all acknowledged records.
    pub(crate) is_complete: bool,
    pub(crate) is_last_leader: bool,
    /// The end of its log, if it runs and has answered.
    pub(crate) end: Option<ReplicaLogEnd>,
    /// Why it has not answered although it runs.
    pub(crate) failure: Option<String>,
    /// The latest time at which it can have left the ISR.
    pub(crate) left_isr_at: Option<Millis>,
    /// `None` if it does not run.
    status: Option<LogStatus>,
}

/// What the election of a replica can delete from the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PossibleLoss {
    /// The most offsets by which a better log is longer.
    pub(crate) records: i64,
    /// The replicas that have answered with a better log.
    pub(crate) better_replicas: Vec<BrokerId>,
    /// The replicas that may have a better log.
    pub(crate) unknown_replicas: Vec<BrokerId>,
}

/// Who allows an election that can lose records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UncleanElection {
    Forbidden,
    /// `unclean.leader.election.enable`.
    Configured,
    /// An ElectLeaders request.
    Requested,
}

impl OfflinePartition {
    /// The current state of a partition without a leader.
    pub(crate) fn of(ctx: &DecisionContext<'_>, view: PartitionView<'_>) -> Self {
        let partition = view.to_owned();
        let candidates = Candidates::of(ctx, &LeaderEligibility::of(ctx), &partition);
        let best = candidates.best_running(true).map(|candidate| candidate.broker);
        let has_complete_replica = candidates.any(|it| it.is_complete);
        let is_awaited = |it: &&Candidate| match it.status {
            _ if has_complete_replica => it.is_complete && !it.is_running,
            Some(LogStatus::Known(_) | LogStatus::Unavailable) => false,
            None | Some(LogStatus::Pending | LogStatus::Late) => true,
        };
        let mut offline_partition = Self {
            best,
            is_certain: false,
            is_pending: candidates.has_status(LogStatus::Pending),
            waits_for: candidates.0.iter().filter(is_awaited).map(|it| it.broker).collect(),
            candidates: candidates.0,
        };
        offline_partition.is_certain =
            best.is_some_and(|best| offline_partition.loss(best) == PossibleLoss::default());
        if let Some(logs) = &ctx.soft_state.replica_logs {
            for candidate in &mut offline_partition.candidates {
                let (_, reason) = logs.status(ctx.image, candidate.broker, &partition);
                candidate.failure = reason.filter(|_| candidate.is_running).map(str::to_owned);
            }
        }
        offline_partition
    }

    /// What the other replicas can lose if this one is elected.
    pub(crate) fn loss(&self, chosen: BrokerId) -> PossibleLoss {
        let mut loss = PossibleLoss::default();
        let chosen_replica = self.candidates.iter().find(|it| it.broker == chosen);
        if chosen_replica.is_some_and(|it| it.is_complete) {
            return loss;
        }
        let chosen_end = chosen_replica.and_then(|it| it.end);
        for other in self.candidates.iter().filter(|it| it.broker != chosen) {
            match other.end.zip(chosen_end) {
                Some((end, chosen_end)) if is_better(end, chosen_end) => {
                    loss.records = loss.records.max(end.offset - chosen_end.offset);
                    loss.better_replicas.push(other.broker);
                }
                Some(_) => {}
                None if other.end.is_some_and(|end| end.offset == 0) => {}
                None => loss.unknown_replicas.push(other.broker),
            }
        }
        loss
    }
}

/// The record that elects this replica. `None` if the partition has a leader, or if the replica does not run.
pub(crate) fn elect_replica(
    ctx: &DecisionContext<'_>,
    view: PartitionView<'_>,
    broker: BrokerId,
) -> Option<PartitionChangeRecord> {
    if view.leader().is_some() || !view.replicas().contains(&broker) {
        return None;
    }
    let eligibility = LeaderEligibility::of(ctx).only(broker);
    let record = eligibility.change(view.topic(), &view.to_owned(), |_| {});
    record.filter(|record| record.leader == broker.0)
}

/// The brokers that are down, and that a partition without a leader waits for. If it has complete replicas, one of them
/// suffices. It is empty if only an operator can end the outage, or if the logs are being compared.
pub(crate) fn awaited_brokers(ctx: &ReadContext<'_>, view: PartitionView<'_>) -> Vec<BrokerId> {
    let partition = view.to_owned();
    let is_down = |id: BrokerId| ctx.image.broker(id).is_none_or(|broker| !broker.is_active());
    let has_complete_replica = partition.replicas.iter().any(|id| is_complete(&partition, *id));
    let compares_logs = ctx.settings.compares_logs() && ctx.settings.yakt_moves_sizes;
    let is_needed = |id: BrokerId| match has_complete_replica {
        true => is_complete(&partition, id),
        false => compares_logs || last_leader(&partition) == Some(id),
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

/// The replicas of a partition without a leader.
pub(super) struct Candidates(Vec<Candidate>);

impl Candidates {
    pub(super) fn of(
        ctx: &DecisionContext<'_>,
        eligibility: &LeaderEligibility<'_>,
        partition: &Partition,
    ) -> Self {
        let all_logs = ctx.soft_state.replica_logs.as_ref();
        // A sessionless broker has no process that could answer.
        let logs = all_logs.filter(|_| {
            partition.replicas.len() > 1
                && !partition.replicas.iter().any(|id| ctx.image.is_sessionless(*id))
        });
        let candidate = |&broker: &BrokerId| {
            let status = eligibility.is_running(broker, partition).then(|| {
                logs.map_or(LogStatus::Unavailable, |logs| {
                    logs.status(ctx.image, broker, partition).0
                })
            });
            Candidate {
                broker,
                is_running: status.is_some(),
                has_new_directory: partition.directory(broker) == Some(directory::REPLACED),
                is_complete: is_complete(partition, broker),
                is_last_leader: last_leader(partition) == Some(broker),
                end: if let Some(LogStatus::Known(end)) = status { Some(end) } else { None },
                failure: None,
                left_isr_at: all_logs.and_then(|logs| logs.isr_exits.left_at(partition, broker)),
                status,
            }
        };
        Self(partition.replicas.iter().map(candidate).collect())
    }

    /// The new leader, if there can be one now.
    pub(super) fn choose_leader(&self, unclean: UncleanElection) -> Option<BrokerId> {
        let leader = match unclean {
            UncleanElection::Forbidden => self.safe_leader(),
            _ if self.awaits_answers() => None,
            UncleanElection::Configured => self.safe_leader().or_else(|| self.best_running(false)),
            UncleanElection::Requested => self.best_running(true),
        };
        leader.map(|candidate| candidate.broker)
    }

    /// Whether an unclean election has a choice, and answers are expected soon.
    pub(super) fn awaits_answers(&self) -> bool {
        self.has_status(LogStatus::Pending) && self.0.iter().filter(|it| it.is_running).count() > 1
    }

    /// The leader of an automatic election.
    fn safe_leader(&self) -> Option<&Candidate> {
        if self.any(|it| it.is_complete) {
            return None;
        }
        if !self.any(|it| it.end.is_none()) {
            return best_log(self.0.iter());
        }
        let is_expected = self.has_status(LogStatus::Pending) || self.has_status(LogStatus::Late);
        let can_ask_on_return = self.any(|it| !it.is_running) && self.any(|it| it.end.is_some());
        if is_expected || can_ask_on_return {
            return None;
        }
        // The logs cannot be compared, so Kafka's rule applies, improved by the answers that there are.
        let are_all_new = !self.any(|it| !it.has_new_directory);
        let has_lost_records = |it: &Candidate| it.has_new_directory && !are_all_new;
        match self.0.iter().find(|it| it.is_last_leader) {
            Some(leader) if !leader.is_running || has_lost_records(leader) => None,
            Some(leader) if leader.end.is_some() => best_log(self.0.iter()),
            Some(leader) => Some(leader),
            None => self.0.iter().find(|it| are_all_new && it.is_running),
        }
    }

    /// The best of the running replicas. Among those that have not answered, it is the last one to have left the ISR.
    /// `accepts_new_directory`: whether one with a new directory is taken although another replica may have records.
    fn best_running(&self, accepts_new_directory: bool) -> Option<&Candidate> {
        let running = || self.0.iter().filter(|it| it.is_running);
        let silent = || running().filter(|it| it.end.is_none() && !it.has_new_directory);
        let with_records = running().filter(|it| it.end.is_some_and(|end| end.offset > 0));
        let accepts_any = accepts_new_directory || !self.any(|it| !it.has_new_directory);
        running()
            .find(|it| it.is_complete)
            .or_else(|| silent().find(|it| it.is_last_leader))
            .or_else(|| best_log(with_records))
            .or_else(|| silent().min_by_key(|it| Reverse(it.left_isr_at)))
            .or_else(|| running().find(|it| !it.has_new_directory))
            .or_else(|| running().find(|_| accepts_any))
    }

    fn any(&self, condition: impl Fn(&Candidate) -> bool) -> bool {
        self.0.iter().any(condition)
    }

    fn has_status(&self, status: LogStatus) -> bool {
        self.any(|it| it.status == Some(status))
    }
}

/// The replica with the best log among those that have answered. Among equal logs it is one that has kept its directory,
/// then the last leader, then the first.
fn best_log<'a>(candidates: impl Iterator<Item = &'a Candidate>) -> Option<&'a Candidate> {
    let mut answered: Vec<(&Candidate, ReplicaLogEnd)> =
        candidates.filter_map(|it| Some((it, it.end?))).collect();
    answered.sort_by_key(|(it, end)| (Reverse(*end), it.has_new_directory, !it.is_last_leader));
    // Logs without an epoch come last in this order, the longest of them first.
    let best = answered.into_iter().reduce(|best, next| match is_better(next.1, best.1) {
        true => next,
        false => best,
    });
    best.map(|(candidate, _)| candidate)
}

/// Whether the first log may have acknowledged records or offsets that the second one lacks. A log whose records have all
/// been deleted can be without an epoch. Its offsets were committed, so only the end counts then.
fn is_better(first: ReplicaLogEnd, second: ReplicaLogEnd) -> bool {
    match first.epoch.zip(second.epoch) {
        Some(_) => first > second,
        None => first.offset > second.offset,
    }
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
mod tests;
