//! Collects what the image, the answers of brokers and the history show of the replicas of a partition without a leader.

use super::unclean_setting::UncleanSince;
use super::{is_clean, is_eligible, is_marked, kafkas_last_leader, last_leader};
use crate::base::ids::{BrokerId, Offset};
use crate::base::time_and_random::Ticks;
use crate::image::Partition;
use crate::rules::DecisionContext;
use crate::rules::elections::leader_eligibility::{LeaderEligibility, is_online};
use crate::rules::elections::replica_logs::isr_history::{LastSync, OutageHistory};
use crate::rules::elections::replica_logs::{ReplicaAnswer, ReplicaLog};

/// The replicas of a partition without a leader, in the order of the assignment.
pub(crate) struct Candidates<'a> {
    pub(super) ctx: &'a DecisionContext<'a>,
    /// The partition as it is if the current decision elects no leader.
    pub(super) partition: &'a Partition,
    /// `None` unless `unclean.leader.election.enable` is true.
    pub(super) unclean_since: Option<UncleanSince>,
    /// `None` until the metadata log has been searched for this partition.
    pub(super) history: Option<OutageHistory<'a>>,
    /// `yakt.log.comparison.wait.ms`; `None` if the wait has no limit.
    pub(super) wait_limit_ms: Option<i64>,
    replicas: Vec<Candidate<'a>>,
}

/// A replica of a partition without a leader.
pub(super) struct Candidate<'a> {
    pub(super) broker: BrokerId,
    /// Whether its broker is active and its directory online.
    pub(super) is_running: bool,
    /// Whether its broker is down or still starting, and is registered with the directory of the replica.
    pub(super) can_return: bool,
    /// Whether its directory has changed, so that its log was moved or created again.
    pub(super) has_new_directory: bool,
    /// See [`is_eligible`].
    pub(super) is_eligible: bool,
    /// Whether it is known to have all acknowledged records.
    pub(super) is_complete: bool,
    pub(super) is_last_leader: bool,
    /// Whether its log is the beginning of the last leader's log: it was that leader, or has copied a record of its epoch.
    pub(super) follows_last_leader: bool,
    /// Whether all elections since its last record were clean, so that the last leader had all its acknowledged records.
    has_only_clean_successors: bool,
    /// Its log, if it runs and has answered. The last answer of a replica that Kafka may have elected also holds while it is down.
    pub(super) log: Option<&'a ReplicaLog>,
    /// Whether it runs and can be queried, and a comparison lacks one of its answers.
    pub(super) is_answer_expected: bool,
    /// Why it has not answered although it runs.
    pub(super) failure: Option<&'a str>,
    /// When the first query to its broker has ended.
    pub(super) first_result_at: Option<Ticks>,
    pub(super) last_sync: LastSync,
}

/// What the replicas have answered, in the order of the assignment.
pub(crate) fn replica_answers(
    ctx: &DecisionContext<'_>,
    partition: &Partition,
) -> Vec<ReplicaAnswer> {
    let key = (partition.topic_id, partition.index);
    let answer = |broker: &BrokerId| match &ctx.soft_state.replica_logs {
        Some(logs) => logs.answer(ctx.image, *broker, key, partition.leader_epoch),
        None => ReplicaAnswer::default(),
    };
    partition.replicas.iter().map(answer).collect()
}

impl<'a> Candidates<'a> {
    /// `answers` are the [`replica_answers`] of this partition.
    pub(crate) fn of(
        ctx: &'a DecisionContext<'a>,
        eligibility: &LeaderEligibility<'_>,
        partition: &'a Partition,
        answers: &'a [ReplicaAnswer],
    ) -> Self {
        let topic = ctx.image.topic(partition.topic_id);
        let allows_unclean = topic.is_some_and(|topic| eligibility.topic(topic).unclean);
        let unclean_since = allows_unclean.then(|| UncleanSince::of(ctx, partition));
        let history =
            ctx.soft_state.replica_logs.as_ref().and_then(|logs| logs.history.outage(partition));
        // A sessionless broker has no process that could answer.
        let can_query = ctx.soft_state.replica_logs.is_some()
            && partition.replicas.len() > 1
            && !partition.replicas.iter().any(|id| ctx.image.is_sessionless(*id));
        let erased_leader = || history.as_ref()?.last_leader();
        let last_leader = last_leader(partition).or_else(erased_leader);
        let kafkas_last_leader = kafkas_last_leader(partition).or_else(erased_leader);

        let candidate = |(&broker, answer): (&BrokerId, &'a ReplicaAnswer)| {
            let is_running = eligibility.is_running(broker, partition);
            let is_asked = can_query && is_running;
            let is_last_leader = last_leader == Some(broker);
            let has_new_directory = is_marked(partition, broker);
            let log = if is_running {
                answer.log().filter(|_| can_query)
            } else {
                answer.last_log.as_ref().filter(|_| is_last_leader || has_new_directory)
            };
            Candidate {
                broker,
                is_running,
                can_return: ctx.image.broker(broker).is_some_and(|it| {
                    let is_online = |dir| has_new_directory || is_online(it, dir);
                    !it.is_active() && partition.directory(broker).is_none_or(is_online)
                }),
                has_new_directory,
                is_eligible: is_eligible(partition, kafkas_last_leader, broker),
                is_complete: is_clean(partition, broker) && !has_new_directory,
                is_last_leader,
                follows_last_leader: (is_last_leader && !has_new_directory)
                    || log.is_some_and(|it| it.last_epoch == Some(partition.leader_epoch - 1)),
                has_only_clean_successors: (history.as_ref())
                    .zip(log.and_then(|it| it.last_epoch))
                    .is_some_and(|(history, epoch)| history.is_clean_after(epoch)),
                log,
                is_answer_expected: is_asked && !answer.is_unavailable(ctx.ticks),
                failure: answer.failure.as_ref().filter(|_| is_asked).map(|it| &*it.0.reason),
                first_result_at: answer.first_result_at,
                last_sync: history.as_ref().map(|it| it.last_sync(broker)).unwrap_or_default(),
            }
        };
        let mut replicas: Vec<_> = partition.replicas.iter().zip(answers).map(candidate).collect();

        // A replica that has answered is asked again only for the earlier last epoch of another log.
        for place in 0..replicas.len() {
            if let Some(log) = replicas[place].log {
                let mut other_logs = replicas.iter().filter_map(|other| other.log);
                let needs_query = other_logs.any(|other| log.epoch_to_query(other).is_some());
                replicas[place].is_answer_expected &= needs_query;
            }
        }
        let wait_limit_ms = eligibility.log_comparison_wait_ms;
        Self { ctx, partition, unclean_since, history, wait_limit_ms, replicas }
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

    /// The offset from which this broker has been active in the outage; the highest one if that is unknown, or begins now.
    pub(super) fn runs_since(&self, candidate: &Candidate<'_>) -> Offset {
        let broker = self.ctx.image.broker(candidate.broker).filter(|it| it.is_active());
        let since = broker.zip(self.history.as_ref()).and_then(|(broker, history)| {
            Some(history.active_since(broker).max(history.leader_lost_at()?))
        });
        since.unwrap_or(Offset::MAX)
    }

    /// Whether a new process of this broker has registered, and has not been unfenced yet.
    pub(super) fn is_starting(&self, candidate: &Candidate<'_>) -> bool {
        let known =
            self.ctx.soft_state.replica_logs.as_ref().zip(self.ctx.image.broker(candidate.broker));
        candidate.can_return
            && known.is_some_and(|(logs, broker)| logs.history.is_starting(broker.id, broker.epoch))
    }

    /// Whether this broker has crashed together with the last leader, on a host that still ran.
    pub(super) fn was_killed_with_leader(&self, candidate: &Candidate<'_>) -> bool {
        let known = self.history.as_ref().zip(self.ctx.image.broker(candidate.broker));
        let was_killed = known.is_some_and(|(history, broker)| {
            !broker.in_controlled_shutdown && history.has_host_survived(broker.id)
        });
        was_killed && candidate.can_return && self.has_failed_with_leader(candidate)
    }

    /// Whether it left the ISR because its broker failed, at about the same time as the last leader.
    pub(super) fn has_failed_with_leader(&self, candidate: &Candidate<'_>) -> bool {
        let LastSync { was_fenced, ms_before_outage, .. } = candidate.last_sync;
        was_fenced && ms_before_outage < self.ctx.settings.broker_session_timeout_ms / 2
    }

    /// Whether this is the last leader, and only its process has failed.
    pub(super) fn has_kept_host_and_directory(&self, candidate: &Candidate<'_>) -> bool {
        candidate.is_last_leader && !candidate.has_new_directory && self.has_host_survived()
    }

    /// Whether crash detection saw the host of the last leader alive after its crash, so that its page cache was not lost.
    pub(super) fn has_host_survived(&self) -> bool {
        let known = self.history.as_ref().zip(self.iter().find(|it| it.is_last_leader));
        known.is_some_and(|(history, it)| history.has_host_survived(it.broker))
    }
}

impl Candidate<'_> {
    /// Whether it is down or has not answered.
    pub(super) fn is_silent(&self) -> bool {
        !self.is_running || self.log.is_none()
    }

    /// Whether it has reported a log that has never had a record.
    pub(super) fn is_blank(&self) -> bool {
        self.log.is_some_and(|log| log.end_offset == 0)
    }

    /// Whether its directory has changed, and no answer shows that its log was moved there.
    pub(super) fn may_be_new(&self) -> bool {
        self.has_new_directory && (self.log.is_none() || self.is_blank())
    }

    /// Whether the answers prove that this replica has all acknowledged records of the other one.
    pub(super) fn has_records_of(&self, other: &Candidate<'_>) -> bool {
        other.log.is_some_and(|other_log| {
            let has_start = self.log.is_some_and(|log| !log.lacks_start_of(other_log));
            !other_log.has_records()
                || has_start && (self.contains(other) || self.supersedes(other))
        })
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
            // A later epoch alone proves nothing: its records may never have been committed.
            let is_later_epoch_valid =
                self.follows_last_leader || log.has_committed_after(other_log);
            other.has_only_clean_successors
                && log.last_epoch > other_log.last_epoch
                && is_later_epoch_valid
        })
    }
}
