//! Elections for partitions in which no replica of the ISR or ELR can lead.
//!
//! Kafka elects the last leader when it returns, even with an empty disk, and in an unclean election the first running
//! replica. All other replicas then truncate their logs to the leader's. Kafka's choice is the default here too. Another
//! replica leads only if it is complete, or if the reported logs of both [prove it better](Candidates::can_replace).
//!
//! | the election waits for | until |
//! |---|---|
//! | the answers of running replicas | 25 seconds after Kafka would elect; 10 in an unclean election |
//! | a replica that may have records which Kafka's choice has lost | `yakt.log.comparison.wait.ms` |
//! | replicas that were killed, or are starting, together with a last leader that was only killed | 10 seconds |
//! | a replica that may have records, if Kafka's choice has changed its directory and has reported no record | Kafka's choice and each such replica answer, or an operator elects |
//!
//! Two marks in Kafka's records carry over a failover what a registration has shown. A replica whose directory has changed
//! has the directory `directory::REPLACED`. Its log may be empty or complete, so the mark delays elections and decides
//! none. Without ELR, a partition whose last replica in sync has shut down uncleanly is *recovering* before it has a leader.

mod candidates;
pub mod election_plan;
pub mod pending_election;
mod possible_loss;
pub mod unclean_setting;
mod waits;

use std::cmp::Reverse;

use kafka_protocol::error::ResponseError;

use self::candidates::Candidate;
pub(crate) use self::candidates::{Candidates, replica_answers};
use self::unclean_setting::UncleanSince;
use self::waits::LimitedWait;
use super::leader_eligibility::is_online;
use super::partition_change::last_known_leader;
use super::replica_logs::ReplicaLog;
use crate::base::ids::{BrokerId, Offset, Uuid};
use crate::base::refusal::Refusal;
use crate::image::partition_marks::{LastKnownElr, contains_replaced_directory};
use crate::image::{Partition, PartitionView};
use crate::rules::DecisionContext;

/// Who allows an election that can lose records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UncleanElection {
    Forbidden,
    /// `unclean.leader.election.enable`.
    Configured,
    /// An ElectLeaders request, which gives up the replicas that are down.
    Requested,
    /// `yakt elect`.
    Command,
}

/// The result of an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ElectionOutcome {
    Leader(BrokerId),
    LimitedWait(LimitedWait),
    /// It waits for these replicas, or for an operator.
    UnlimitedWait(Vec<BrokerId>),
}

impl Candidates<'_> {
    /// The election in a partition in which Kafka would now elect `kafkas_choice`.
    pub(crate) fn elect(
        &self,
        kafkas_choice: Option<BrokerId>,
        unclean: UncleanElection,
    ) -> ElectionOutcome {
        let Some(choice) = self.first_choice(kafkas_choice, unclean) else {
            return self.elect_without_kafkas_choice();
        };
        match self.limited_wait(choice, unclean) {
            Some(wait) => ElectionOutcome::LimitedWait(wait),
            None => self.elect_after_wait(choice, unclean),
        }
    }

    /// The election when all waits with a time limit have ended.
    fn elect_after_wait(
        &self,
        choice: &Candidate<'_>,
        unclean: UncleanElection,
    ) -> ElectionOutcome {
        let best = self.best_replacement(choice).unwrap_or(choice);
        debug_assert!(
            best.broker == choice.broker || (best.log.is_some() && choice.log.is_some()),
            "only the logs of both can overrule Kafka's choice"
        );
        let awaited = self.brokers(|replica| {
            if replica.broker == best.broker {
                // Kafka's choice has failed again, and no running replica can replace it.
                return !replica.is_running;
            }
            let is_given_up = unclean == UncleanElection::Requested && !replica.is_running;
            !is_given_up && self.is_endangered(replica, choice, best, unclean)
        });
        if awaited.is_empty() {
            debug_assert!(best.is_running, "a leader runs");
            ElectionOutcome::Leader(best.broker)
        } else {
            ElectionOutcome::UnlimitedWait(awaited)
        }
    }

    /// Whether the election of this replica is known to lose nothing, as after `kill -9` of all
    /// brokers. A surviving host is not enough, because it can lose power or files afterwards. So
    /// every other replica must confirm that it has no newer record.
    pub(crate) fn is_intact(&self, broker: BrokerId) -> bool {
        self.find(broker).is_some_and(|leader| {
            self.has_kept_host_and_directory(leader)
                && self.iter().all(|other| leader.contains(other))
        })
    }

    /// Kafka's choice: the first replica that Kafka would have elected, whatever has happened while
    /// YAKt waited. Kafka would elect `current_choice` if the partition lost its leader now.
    fn first_choice(
        &self,
        current_choice: Option<BrokerId>,
        unclean: UncleanElection,
    ) -> Option<&Candidate<'_>> {
        let unclean_since = self.unclean_since.filter(|_| unclean != UncleanElection::Forbidden);
        let electable = self.iter().filter(|replica| {
            if replica.is_running {
                replica.is_eligible
                    || unclean_since.is_some()
                    || Some(replica.broker) == current_choice
            } else {
                // Its answer shows that it has run during the outage, and has failed again.
                replica.is_eligible && !replica.is_complete && replica.log.is_some()
            }
        });
        // Among replicas that became electable together, the first of the assignment wins.
        electable.min_by_key(|replica| {
            let since = self.electable_since(replica, unclean_since);
            (!replica.is_running, since, !replica.is_eligible)
        })
    }

    /// The offset from which Kafka could elect this replica. The highest one stands for now.
    fn electable_since(
        &self,
        replica: &Candidate<'_>,
        unclean_since: Option<UncleanSince>,
    ) -> Offset {
        let allowed_since = match unclean_since {
            _ if replica.is_eligible => Offset::MIN,
            None | Some(UncleanSince::LeaderLoss) => Offset::MIN,
            Some(UncleanSince::Check(check)) => check.offset,
            Some(UncleanSince::NextCheck) => Offset::MAX,
        };
        self.runs_since(replica).max(allowed_since)
    }

    /// Kafka waits for an eligible replica, and so does YAKt. If there is none, Kafka waits for an operator and all logs
    /// stay as they are. Then only a log that contains all others can lead.
    fn elect_without_kafkas_choice(&self) -> ElectionOutcome {
        let awaited = self.awaited_without_kafkas_choice();
        if !awaited.is_empty() {
            return ElectionOutcome::UnlimitedWait(awaited);
        }
        let contains_all = |it: &&Candidate<'_>| {
            self.iter().all(|other| it.contains(other) && self.has_acceptable_start(it, other))
        };
        match best_log(self.iter().filter(contains_all)) {
            Some(best) => ElectionOutcome::Leader(best.broker),
            // All have answered, and no log contains the others. An operator must choose.
            None => ElectionOutcome::UnlimitedWait(Vec::new()),
        }
    }

    fn awaited_without_kafkas_choice(&self) -> Vec<BrokerId> {
        let has_eligible = self.iter().any(|it| it.is_eligible);
        self.brokers(|it| if has_eligible { it.is_eligible } else { it.is_silent() })
    }

    /// The best log that can replace Kafka's choice. Among equal ones, that which keeps the oldest records of the choice.
    fn best_replacement(&self, choice: &Candidate<'_>) -> Option<&Candidate<'_>> {
        let replacements = || self.iter().filter(|replica| self.can_replace(replica, choice));
        let best = best_log(replacements())?;
        let loses_nothing =
            |replica: &&Candidate<'_>| replica.contains(best) && replica.has_records_of(choice);
        best_log(replacements().filter(loses_nothing)).or(Some(best))
    }

    /// Whether this replica has all records of Kafka's choice that may have been acknowledged, and more. Equal logs
    /// suffice if Kafka's choice has failed again.
    fn can_replace(&self, candidate: &Candidate<'_>, choice: &Candidate<'_>) -> bool {
        let [end, choice_end] = [candidate, choice].map(|it| it.log.map(|log| log.end_offset));
        let has_more = if candidate.contains(choice) {
            end > choice_end || (end == choice_end && !choice.is_running)
        } else {
            candidate.supersedes(choice)
        };

        // A stale replica that was down has missed the retention that the others have applied. Its
        // oldest records are given up for newer ones, even if they were in fact deleted by hand.
        let is_choice_stale = !choice.is_eligible && !choice.is_last_leader;
        let begins_later = (candidate.log.zip(choice.log))
            .is_some_and(|(log, choice_log)| log.has_records() && log.lacks_start_of(choice_log));
        let is_start_accepted =
            (is_choice_stale && begins_later) || self.has_acceptable_start(candidate, choice);
        candidate.is_running && has_more && is_start_accepted
    }

    /// Whether this log can take the place of the other one, judged by where they begin. Each broker applies retention on its
    /// own, so starts differ. But no answer tells retention from DeleteRecords, or from segments that were deleted by hand.
    fn has_acceptable_start(&self, candidate: &Candidate<'_>, other: &Candidate<'_>) -> bool {
        let Some((log, other_log)) = candidate.log.zip(other.log) else { return false };
        let has_failed_together = self.has_failed_with_leader(candidate);

        // An earlier start could bring back records that DeleteRecords has removed. That request
        // waits for all unfenced replicas, and a last leader without power was silent for a whole
        // session. So a replica that has failed together with it has missed no such deletion.
        if log.start_offset < other_log.start_offset {
            let has_seen_all_deletions = has_failed_together && !self.has_host_survived();
            return has_seen_all_deletions && log.has_epoch_at_start;
        }
        if !log.lacks_start_of(other_log) {
            return true;
        }

        // A later start gives up the oldest records. That is accepted for the newest ones, which a
        // power loss has taken from the last leader, and if the other replica cannot lead at all.
        let may_have_lost_power = other.is_last_leader
            && !is_clean(self.partition, other.broker)
            && !self.has_host_survived();
        let shows_lost_end =
            candidate.follows_last_leader || log.high_watermark > other_log.end_offset;
        let saves_newest_records = may_have_lost_power && (has_failed_together || shows_lost_end);
        saves_newest_records || !other.is_running
    }

    /// Whether a changed directory forbids the election of `best`, because it could erase records
    /// of this replica. Without a changed directory, no replica is endangered.
    fn is_endangered(
        &self,
        candidate: &Candidate<'_>,
        choice: &Candidate<'_>,
        best: &Candidate<'_>,
        unclean: UncleanElection,
    ) -> bool {
        // The directory of this replica has changed. Kafka may have elected it earlier, and its
        // log may only have moved. So it must answer, unless `best` is known to have its records.
        let is_deferred =
            is_deferred(self.partition, candidate.broker, self.unclean_since.is_some());
        let is_unproven = candidate.broker != choice.broker && !best.has_records_of(candidate);
        if is_deferred && candidate.is_silent() && is_unproven {
            return true;
        }

        // The remaining rules protect records against a choice of Kafka that may be a new disk.
        if !choice.may_be_new() || candidate.is_blank() {
            return false;
        }
        if unclean == UncleanElection::Forbidden {
            // A replica that left the ISR much earlier than `best` has only what `best` has flushed.
            let flushed_ms = best.last_sync.ms_before_outage.saturating_add(self.last_minute_ms());
            let may_have_more = candidate.last_sync.ms_before_outage <= flushed_ms;
            best.may_be_new() || (candidate.is_silent() && may_have_more)
        } else {
            // An unclean election accepts the loss of some records, but not of the whole log.
            let has_old_log = self.iter().any(|other| !other.is_silent() && !other.may_be_new());
            choice.log.is_none() || !has_old_log
        }
    }
}

/// The best of the logs that have been reported: the most recent one, unless another one extends it. Among logs with the
/// same end it is the one that begins last, so that no deleted record returns.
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
        let ((_, best_log), (_, next_log)) = (best, next);
        let extends_best = next_log.contains(best_log) && bounds(next_log) > bounds(best_log);
        if extends_best { next } else { best }
    });
    best.map(|(candidate, _)| candidate)
}

/// The result of a request that cannot be decided before brokers have answered. The controller holds the request, and
/// decides it again.
pub fn logs_are_awaited() -> Refusal {
    Refusal::new(ResponseError::RequestTimedOut, "The logs of the replicas are being compared.")
}

/// Whether a decision has ended with [`logs_are_awaited`]. A decision takes no time, so no other result has that code.
pub fn is_awaiting_logs(result: &Refusal) -> bool {
    result.code == ResponseError::RequestTimedOut
}

/// Whether no replica of this partition without a leader may be complete. It reads only the packed row.
pub(crate) fn may_need_comparison(view: PartitionView<'_>) -> bool {
    (view.isr_count() == 0 && view.elr().is_empty())
        || view.recovering()
        || contains_replaced_directory(&view.directories())
}

/// Whether a broker that assigns a replica to an online directory no longer has the directory that held it before.
pub(crate) fn is_directory_replaced(
    ctx: &DecisionContext<'_>,
    partition: &Partition,
    broker: BrokerId,
    new_dir: Uuid,
) -> bool {
    let registration = ctx.image.broker(broker).zip(partition.directory(broker));
    let is_old_directory_gone = registration
        .is_some_and(|(broker, old_dir)| is_online(broker, new_dir) && !is_online(broker, old_dir));
    // A running leader checks the log of each replica in its ISR.
    let is_checked_by_leader = partition.leader.is_some() && partition.isr.contains(&broker);
    let has_other_replicas = partition.replicas.len() > 1;
    ctx.settings.compares_logs
        && has_other_replicas
        && is_old_directory_gone
        && !is_checked_by_leader
}

/// Whether Kafka may already have elected this replica, for which YAKt waits because its directory has changed.
pub(crate) fn is_deferred(partition: &Partition, broker: BrokerId, allows_unclean: bool) -> bool {
    is_marked(partition, broker)
        && (allows_unclean || is_eligible(partition, kafkas_last_leader(partition), broker))
}

/// Whether Kafka elects this replica when it runs, also without unclean elections.
fn is_eligible(partition: &Partition, last_leader: Option<BrokerId>, broker: BrokerId) -> bool {
    is_clean(partition, broker) || (partition.elr.is_empty() && last_leader == Some(broker))
}

/// Whether this replica had all acknowledged records, and has had no unclean shutdown since.
fn is_clean(partition: &Partition, broker: BrokerId) -> bool {
    (partition.isr.contains(&broker) && !partition.recovering) || partition.elr.contains(&broker)
}

fn is_marked(partition: &Partition, broker: BrokerId) -> bool {
    partition.has_replaced_directory(broker)
}

/// The replica that has led last. Without ELR it stays in the ISR.
fn last_leader(partition: &Partition) -> Option<BrokerId> {
    match partition.isr[..] {
        [leader] => Some(leader),
        [] => LastKnownElr::from_list(&partition.last_known_elr).map(|elr| elr.last_leader),
        _ => None,
    }
}

/// The last leader, or else the member of the ELR that Kafka would have elected since.
fn kafkas_last_leader(partition: &Partition) -> Option<BrokerId> {
    if partition.isr.is_empty() { last_known_leader(partition) } else { last_leader(partition) }
}

#[cfg(test)]
mod outage_fixture;
#[cfg(test)]
mod tests;
