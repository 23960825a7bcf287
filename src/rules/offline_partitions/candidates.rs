//! Collects what the image, the answers of brokers and the history show of the replicas of a partition without a leader.

use super::{is_complete, last_leader};
use crate::ids::{BrokerId, directory};
use crate::image::Partition;
use crate::rules::DecisionContext;
use crate::rules::leader_eligibility::{LeaderEligibility, is_online};
use crate::rules::replica_logs::isr_history::{IsrHistory, LastSync};
use crate::rules::replica_logs::{ReplicaLog, StoredAnswer};

/// The replicas of a partition without a leader, in the order of the assignment.
pub(crate) struct Candidates<'a> {
    pub(super) ctx: &'a DecisionContext<'a>,
    /// The partition as it is if the current decision elects no leader.
    pub(super) partition: &'a Partition,
    replicas: Vec<Candidate<'a>>,
}

/// A replica of a partition without a leader.
pub(super) struct Candidate<'a> {
    pub(super) broker: BrokerId,
    /// Whether its broker is active and its directory online.
    pub(super) is_running: bool,
    /// Whether its broker is down or still starting, and is registered with the directory of the replica.
    pub(super) can_return: bool,
    /// Whether it was created again in another directory since the partition lost its leader.
    pub(super) has_new_directory: bool,
    /// Whether it is known to have all acknowledged records.
    pub(super) is_complete: bool,
    pub(super) is_last_leader: bool,
    /// Whether its log is the beginning of the last leader's log: it was that leader, or has copied a record of its epoch.
    follows_last_leader: bool,
    /// Whether all elections since its last record were clean, so that the last leader had all its acknowledged records.
    has_only_clean_successors: bool,
    /// Its log, if it runs and has answered. The answer of the last leader also holds while it is down.
    pub(super) log: Option<&'a ReplicaLog>,
    /// Whether it runs and can be queried, and a comparison lacks one of its answers.
    pub(super) is_answer_expected: bool,
    /// Why it has not answered although it runs.
    pub(super) failure: Option<&'a str>,
    pub(super) last_sync: LastSync,
}

impl<'a> Candidates<'a> {
    pub(crate) fn of(
        ctx: &'a DecisionContext<'a>,
        eligibility: &LeaderEligibility<'_>,
        partition: &'a Partition,
    ) -> Self {
        let mut candidates = Self { ctx, partition, replicas: Vec::new() };
        // A sessionless broker has no process that could answer.
        let can_query = ctx.soft_state.replica_logs.is_some()
            && partition.replicas.len() > 1
            && !partition.replicas.iter().any(|id| ctx.image.is_sessionless(*id));
        let is_running = |broker: BrokerId| eligibility.is_running(broker, partition);
        let last_leader =
            last_leader(partition).or_else(|| candidates.history()?.last_leader(partition));
        let answer = |broker| {
            let is_valid = can_query && (is_running(broker) || last_leader == Some(broker));
            candidates.answer(broker).filter(|_| is_valid)
        };
        let logs = || partition.replicas.iter().filter_map(|id| answer(*id)?.log.as_ref());
        let candidate = |&broker: &BrokerId| {
            let (answer, is_running) = (answer(broker), is_running(broker));
            let log = answer.and_then(|it| it.log.as_ref());
            let is_last_leader = last_leader == Some(broker);
            let has_new_directory = partition.directory(broker) == Some(directory::REPLACED);
            Candidate {
                broker,
                is_running,
                can_return: ctx.image.broker(broker).is_some_and(|it| {
                    !it.is_active()
                        && partition.directory(broker).is_none_or(|dir| is_online(it, dir))
                }),
                has_new_directory,
                is_complete: is_complete(partition, broker),
                is_last_leader,
                follows_last_leader: (is_last_leader && !has_new_directory)
                    || log.is_some_and(|it| it.last_epoch == Some(partition.leader_epoch - 1)),
                has_only_clean_successors: (candidates.history())
                    .zip(log.and_then(|it| it.last_epoch))
                    .is_some_and(|(history, epoch)| history.is_clean_after(partition, epoch)),
                log,
                is_answer_expected: can_query
                    && is_running
                    && !answer.is_some_and(|it| it.is_unavailable(ctx.ticks))
                    && log.is_none_or(|log| logs().any(|it| log.epoch_to_query(it).is_some())),
                failure: answer.and_then(|it| Some(&*it.failure.as_ref()?.0.reason)),
                last_sync: candidates
                    .history()
                    .map_or_else(LastSync::default, |it| it.last_sync(partition, broker)),
            }
        };
        candidates.replicas = partition.replicas.iter().map(candidate).collect();
        candidates
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Candidate<'_>> {
        self.replicas.iter()
    }

    pub(super) fn find(&self, broker: BrokerId) -> Option<&Candidate<'_>> {
        self.iter().find(|it| it.broker == broker)
    }

    /// The brokers of the replicas that meet the condition.
    pub(super) fn brokers(&self, condition: impl Fn(&Candidate<'_>) -> bool) -> Vec<BrokerId> {
        self.iter().filter(|it| condition(it)).map(|it| it.broker).collect()
    }

    /// Whether the first broker has not changed since the other one was registered.
    pub(super) fn has_started_before(&self, first: &Candidate<'_>, other: &Candidate<'_>) -> bool {
        let [first, other] = [first, other].map(|it| self.ctx.image.broker(it.broker));
        first.zip(other).is_some_and(|(first, other)| first.stamp.offset < other.registered_at)
    }

    pub(super) fn last_leader(&self) -> Option<&Candidate<'_>> {
        self.iter().find(|it| it.is_last_leader)
    }

    /// Whether crash detection saw the host of the last leader alive after its crash, so that its page cache was not lost.
    pub(super) fn has_host_survived(&self) -> bool {
        let known = self.history().zip(self.last_leader());
        known.is_some_and(|(history, it)| history.has_host_survived(self.partition, it.broker))
    }

    pub(super) fn answer(&self, broker: BrokerId) -> Option<&'a StoredAnswer> {
        let Partition { topic_id, index, leader_epoch, .. } = *self.partition;
        let logs = self.ctx.soft_state.replica_logs.as_ref()?;
        logs.find(self.ctx.image, broker, (topic_id, index), leader_epoch)
    }

    pub(super) fn history(&self) -> Option<&'a IsrHistory> {
        Some(&self.ctx.soft_state.replica_logs.as_ref()?.history)
    }
}

impl Candidate<'_> {
    /// Whether it has never had a record in its present directory.
    pub(super) fn is_blank(&self) -> bool {
        self.log.map_or(self.has_new_directory, |log| log.end_offset == 0)
    }

    /// Whether it has a new directory, and its records were not copied there.
    pub(super) fn has_lost_directory(&self) -> bool {
        self.has_new_directory && self.is_blank()
    }

    /// Whether this replica has all records of Kafka's choice that may have been acknowledged, and more. Equal logs
    /// suffice if Kafka's choice has failed again.
    pub(super) fn is_better_than(&self, choice: &Candidate<'_>) -> bool {
        let is_longer = self.log.zip(choice.log).is_some_and(|(log, choice_log)| {
            log.end_offset > choice_log.end_offset
                || (log.end_offset == choice_log.end_offset && !choice.is_running)
        });
        if self.contains(choice) { is_longer } else { self.supersedes(choice) }
    }

    /// Whether both have answered, and this log contains the other one.
    pub(super) fn contains(&self, other: &Candidate<'_>) -> bool {
        self.log.zip(other.log).is_some_and(|(log, other_log)| log.contains(other_log))
    }

    /// Whether this replica has more of the last leader's log than the other one, and whatever else the other one has was
    /// never acknowledged. Every leader after a clean election has all committed records.
    pub(super) fn supersedes(&self, other: &Candidate<'_>) -> bool {
        self.log.zip(other.log).is_some_and(|(log, other_log)| {
            if self.follows_last_leader && other.follows_last_leader {
                return log.end_offset > other_log.end_offset;
            }
            other.has_only_clean_successors
                && log.last_epoch > other_log.last_epoch
                && (self.follows_last_leader || log.has_committed_after(other_log))
        })
    }
}
