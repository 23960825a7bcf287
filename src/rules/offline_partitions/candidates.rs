//! Collects what the image, the answers of brokers and the history show of the replicas of a partition without a leader.

use super::{is_complete, last_leader};
use crate::ids::{BrokerId, Millis, directory};
use crate::image::Partition;
use crate::rules::DecisionContext;
use crate::rules::leader_eligibility::LeaderEligibility;
use crate::rules::replica_logs::isr_history::{IsrHistory, LastSync};
use crate::rules::replica_logs::{ReplicaLog, StoredAnswer};

/// The replicas of a partition without a leader, in the order of the assignment.
pub(crate) struct Candidates<'a> {
    pub(super) ctx: &'a DecisionContext<'a>,
    /// The partition as it is if the current decision elects no leader.
    partition: &'a Partition,
    replicas: Vec<Candidate<'a>>,
}

/// A replica of a partition without a leader.
pub(super) struct Candidate<'a> {
    pub(super) broker: BrokerId,
    /// Whether its broker is active and its directory online.
    pub(super) is_running: bool,
    /// Whether its broker is registered, and is down or still starting.
    pub(super) can_return: bool,
    /// Whether it was created again in another directory since the partition lost its leader.
    pub(super) has_new_directory: bool,
    /// Whether it is known to have all acknowledged records.
    pub(super) is_complete: bool,
    pub(super) is_last_leader: bool,
    /// Whether its log is the beginning of the last leader's log: it was that leader, or has copied a record of its epoch.
    follows_last_leader: bool,
    /// Its log, if it runs and has answered.
    pub(super) log: Option<&'a ReplicaLog>,
    /// Whether it runs and can be queried, and a comparison lacks one of its answers.
    pub(super) is_answer_expected: bool,
    /// Why it has not answered although it runs.
    pub(super) failure: Option<&'a str>,
    pub(super) last_sync: LastSync,
}

/// The times that limit the waits of an election.
pub(super) struct WaitTimes {
    /// Since Kafka's choice has been electable without an interruption.
    pub(super) electable_ms: i64,
    /// Since it was first electable, so that its restarts do not extend a wait.
    pub(super) waited_ms: i64,
    /// Since the partition, one of its running brokers or the active controller last changed, so that new queries began.
    pub(super) since_last_start_ms: i64,
    /// Since this controller became active.
    pub(super) controller_ms: i64,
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
        let answer = |broker| candidates.answer(broker).filter(|_| can_query && is_running(broker));
        let logs = || partition.replicas.iter().filter_map(|id| answer(*id)?.log.as_ref());
        let candidate = |&broker: &BrokerId| {
            let (answer, is_running) = (answer(broker), is_running(broker));
            let log = answer.and_then(|it| it.log.as_ref());
            let is_last_leader = last_leader(partition) == Some(broker);
            let has_new_directory = partition.directory(broker) == Some(directory::REPLACED);
            Candidate {
                broker,
                is_running,
                can_return: ctx.image.broker(broker).is_some_and(|it| !it.is_active()),
                has_new_directory,
                is_complete: is_complete(partition, broker),
                is_last_leader,
                follows_last_leader: (is_last_leader && !has_new_directory)
                    || log.is_some_and(|it| it.last_epoch == Some(partition.leader_epoch - 1)),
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

    /// Whether crash detection saw the host of this replica alive after the crash, so that its page cache was not lost.
    pub(super) fn has_host_survived(&self, candidate: &Candidate<'_>) -> bool {
        self.history().is_some_and(|it| it.has_host_survived(self.partition, candidate.broker))
    }

    /// The times come from the metadata log. What the current decision changes counts as changed now.
    pub(super) fn wait_times(&self, choice: &Candidate<'_>) -> WaitTimes {
        let Self { ctx, partition, .. } = *self;
        let stored = ctx.image.partition(partition.topic_id, partition.index).filter(|view| {
            view.leader().is_none()
                && *view.isr() == *partition.isr
                && *view.elr() == *partition.elr
                && view.recovering() == partition.recovering
        });
        let stamps = |broker: BrokerId| {
            let registration = ctx.image.broker(broker).filter(|it| it.is_active())?;
            Some([stored?.stamp(), registration.stamp])
        };
        let elapsed_ms = |time: Millis, broker: BrokerId| match self.answer(broker) {
            // A wrong clock has left log times in the future.
            Some(answer) if time > ctx.now => ctx.ticks.ms_since(answer.first_result_at),
            _ => ctx.now - time,
        };
        let unchanged_ms = |broker: BrokerId| {
            stamps(broker).map_or(0, |[a, b]| elapsed_ms(a.time.max(b.time), broker))
        };
        let first_electable_at = stamps(choice.broker).and_then(|[a, b]| {
            self.history()?.first_electable_at(partition, choice.broker, a.offset.max(b.offset))
        });
        let electable_ms = unchanged_ms(choice.broker);
        let controller_ms = ctx.soft_state.leadership_ms(ctx.ticks);
        let running = self.iter().filter(|it| it.is_running);
        WaitTimes {
            electable_ms,
            waited_ms: first_electable_at.map_or(electable_ms, |it| elapsed_ms(it, choice.broker)),
            since_last_start_ms: running
                .map(|it| unchanged_ms(it.broker))
                .fold(controller_ms, i64::min),
            controller_ms,
        }
    }

    fn answer(&self, broker: BrokerId) -> Option<&'a StoredAnswer> {
        let Partition { topic_id, index, leader_epoch, .. } = *self.partition;
        let logs = self.ctx.soft_state.replica_logs.as_ref()?;
        logs.find(self.ctx.image, broker, (topic_id, index), leader_epoch)
    }

    fn history(&self) -> Option<&'a IsrHistory> {
        Some(&self.ctx.soft_state.replica_logs.as_ref()?.history)
    }
}

impl Candidate<'_> {
    /// Whether it has never had a record in its present directory.
    pub(super) fn is_blank(&self) -> bool {
        self.log.map_or(self.has_new_directory, |log| log.end_offset == 0)
    }

    /// Whether it has a new directory, to which nobody has copied its records.
    pub(super) fn has_lost_directory(&self) -> bool {
        self.has_new_directory && self.is_blank()
    }

    /// Whether this replica has more of the last leader's log than the other one. Whatever else the other one has was not
    /// in that log, so the partition had dropped it.
    pub(super) fn supersedes(&self, other: &Self) -> bool {
        let logs = self.log.zip(other.log).filter(|_| self.follows_last_leader);
        logs.is_some_and(|(log, other_log)| match other.follows_last_leader {
            true => log.end_offset > other_log.end_offset,
            false => other_log.last_epoch.is_some() && log.last_epoch > other_log.last_epoch,
        })
    }
}
