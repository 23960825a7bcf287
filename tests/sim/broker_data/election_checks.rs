//! Compares each election from outside the ISR with Kafka's. The checks read the real logs, not what brokers have reported.

use std::fmt::Write;

use yakt_core::base::ids::BrokerId;
use yakt_core::image::{Image, Partition, PartitionView};
use yakt_core::rules::maintenance::demotions::Demotions;

use super::checks::{Invariant, partition_name};
use super::cluster::{Cluster, SESSION_TIMEOUT_MS};
use super::kafka_election::{KafkaRule, is_acceptable, kafka_choice};
use super::oracle::{KafkaLeader, Outage};
use super::partition_log::{LogRecord, PartitionLog, common_prefix_length};
use super::replication::{PartitionKey, partition_key};
use super::requested_elections::ElectionRequest;
use super::unclean_setting::SettingState;

/// How often YAKt's elections differ from Kafka's.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ElectionCounts {
    pub(super) compared: usize,
    /// YAKt elects another replica than Kafka.
    pub(super) other_leader: usize,
    /// That replica has acknowledged records that Kafka's choice lacks.
    pub(super) saves_records: usize,
    /// YAKt elects a replica where Kafka elects none.
    pub(super) without_kafka_choice: usize,
    /// YAKt has waited longer than it may for running replicas.
    pub(super) long_waits: usize,
}

/// The ways in which "highest epoch, then highest offset" loses records in an automatic election, which Kafka keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LossPattern {
    /// The records were acknowledged in an epoch without writes, and the new leader has an epoch before that one.
    EpochWithoutRecords,
    /// The new leader has an empty log without an epoch, which ends at a higher offset.
    ExpiredLog,
}

/// An election from outside the ISR.
pub(super) struct Election<'a> {
    /// The state before it.
    pub(super) image: &'a Image,
    pub(super) partition: &'a Partition,
    pub(super) outage: &'a Outage,
    pub(super) leader: BrokerId,
    pub(super) kafka_leader: Option<KafkaLeader>,
    /// Whether the topic or a request allows an unclean election.
    pub(super) allows_unclean: bool,
}

impl ElectionCounts {
    pub(super) fn add(&mut self, other: Self) {
        self.compared += other.compared;
        self.other_leader += other.other_leader;
        self.saves_records += other.saves_records;
        self.without_kafka_choice += other.without_kafka_choice;
        self.long_waits += other.long_waits;
    }
}

impl Election<'_> {
    fn key(&self) -> PartitionKey {
        (self.partition.topic_id, self.partition.index)
    }
}

impl Cluster {
    pub(super) fn check_against_kafka(
        &mut self,
        image: &Image,
        partition: &Partition,
        elected: PartitionView<'_>,
        outage: &Outage,
    ) {
        let leader = elected.leader().expect("the record elects a leader");
        let request = self.requested_elections.active_request();
        // Kafka's leader fails again. If the topic allows it, Kafka then elects another replica at once.
        let is_fenced =
            |it: KafkaLeader| self.oracle.brokers_being_fenced.contains(&it.choice.broker);
        let successor = (outage.successor(image, partition, &self.oracle.unfenced_at))
            .filter(|_| self.allows_unclean(elected) && outage.kafka_leader.is_some_and(is_fenced));
        let is_setting_read = outage.setting != SettingState::Unread || successor.is_some();
        let is_configured = self.allows_unclean(elected) && is_setting_read;
        let allows_unclean = request.is_some() || is_configured;
        let current_choice = successor.or_else(|| kafka_choice(image, partition, allows_unclean));
        let kafka_leader = (outage.kafka_leader)
            .filter(|it| successor.is_none() && is_acceptable(image, partition, it.choice.broker))
            .or_else(|| current_choice.map(|choice| KafkaLeader::new(choice, self.now_ms)));
        let choice = kafka_leader.map(|it| it.choice);
        // A request that waits for answers is decided again, with the replicas that run by then.
        let current_choice =
            if request.is_some() && !is_configured { current_choice } else { choice };
        let is_named = request == Some(ElectionRequest::NamedBroker);
        let is_unclean = is_named || choice.is_some_and(|it| it.rule == KafkaRule::Unclean);
        self.checks.note_election(elected, is_unclean);
        // A leader that has failed unnoticed never serves. A demotion changes the order among complete replicas.
        let is_demotion = choice.is_some_and(|it| {
            it.rule == KafkaRule::Elr
                && partition.elr.contains(&leader)
                && Demotions::of(image).is_demoted(it.broker)
        });
        let key = partition_key(elected);
        if allows_unclean && self.log_of(leader, key).end_offset() == 0 {
            self.checks.give_up_log(key);
        }
        let is_clean = partition.elr.contains(&leader)
            || partition.isr.contains(&leader) && !partition.recovering;
        let is_complete = is_clean && !self.has_new_directory(leader, key);
        let replaces_new_directory =
            is_complete && choice.is_some_and(|it| self.has_new_directory(it.broker, key));
        if is_named
            || is_demotion
            || replaces_new_directory
            || !self.is_registered_process_alive(leader)
        {
            return;
        }
        let election = Election { image, partition, outage, leader, kafka_leader, allows_unclean };
        self.count_election(&election);
        let mut findings = Vec::new();
        // While YAKt waits, a broker can return that Kafka would now prefer. A tie goes to either.
        if !is_complete
            && choice.is_some_and(|it| it.broker != leader)
            && let Some(choice) = current_choice.filter(|it| it.broker != leader)
            && self.is_tie(&election, choice.broker)
        {
            findings.push((
                Invariant::TieGoesToKafka,
                format!("its log is no better than that of broker {}", choice.broker.0),
            ));
        }
        match choice {
            Some(choice) if choice.broker == leader => {}
            // Kafka's rule now gives another replica, because the last leader has returned during the comparison.
            Some(choice)
                if is_complete || current_choice.is_some_and(|it| it.broker != choice.broker) =>
            {
                findings.extend(self.find_lost_record(&election, choice.broker));
                let other = current_choice.filter(|it| it.broker != leader && !is_complete);
                findings.extend(other.and_then(|it| self.compare_logs(&election, it.broker)));
            }
            Some(choice) => findings.extend(self.compare_logs(&election, choice.broker)),
            // Kafka would elect one of these when it returns.
            None => {
                let awaited = [&partition.isr, &partition.elr, &partition.last_known_elr];
                for id in awaited.into_iter().flatten().filter(|id| **id != leader) {
                    findings.extend(self.compare_logs(&election, *id));
                }
            }
        }
        if let Some(id) = outage.moved_leader.filter(|_| request.is_none() && !is_complete)
            && outage.reported_logs[id.0 as usize].is_none()
        {
            findings.extend(self.find_lost_record(&election, id));
        }
        // The first election of a process has decided which copies are erased, even if it has not served since.
        if image.broker(leader).is_some_and(|it| it.epoch != outage.last_leader_epoch) {
            findings.extend(
                self.find_erased_copy(&election, current_choice.map_or(leader, |it| it.broker)),
            );
        }
        // A failure shows the first finding, and a lost record matters more than a tie.
        findings.sort_by_key(|(invariant, _)| *invariant == Invariant::TieGoesToKafka);
        for (invariant, finding) in findings {
            let text = self.describe_election(&election, elected, &finding);
            self.checks.violations.push((invariant, text));
        }
    }

    fn count_election(&mut self, election: &Election<'_>) {
        let choice = election.kafka_leader.map(|it| it.choice.broker);
        let saves_records = choice.is_some_and(|choice| {
            let [log, kafka_log] =
                [election.leader, choice].map(|id| self.log_of(id, election.key()));
            log.records_missing_in(&kafka_log).any(|record| self.clients.must_keep(record))
        });
        let counts = &mut self.checks.election_counts;
        counts.compared += 1;
        counts.other_leader += usize::from(choice.is_some_and(|id| id != election.leader));
        counts.saves_records += usize::from(saves_records);
        counts.without_kafka_choice += usize::from(choice.is_none());
        counts.long_waits +=
            usize::from(election.kafka_leader.is_some_and(|it| it.has_waited_long(self.now_ms)));
    }

    /// How the log of the new leader is worse than that of Kafka's choice.
    fn compare_logs(
        &mut self,
        election: &Election<'_>,
        choice: BrokerId,
    ) -> Option<(Invariant, String)> {
        let [log, kafka_log] = [election.leader, choice].map(|id| self.log_of(id, election.key()));
        let lost = self.lost_records(election, choice);
        if let Some(record) = lost.last() {
            let acknowledged_in = self.clients.acknowledged_in(record);
            let is_automatic = election.kafka_leader.is_some_and(|it| it.is_last_leader());
            if is_automatic
                && kafka_log.latest_epoch() < log.latest_epoch()
                && log.latest_epoch() < acknowledged_in
            {
                self.checks.loss_patterns.insert(LossPattern::EpochWithoutRecords);
            } else if is_automatic
                && log.is_empty()
                && log.latest_epoch().is_none()
                && log.end_offset() > kafka_log.end_offset()
            {
                self.checks.loss_patterns.insert(LossPattern::ExpiredLog);
            }
            let is_dropped =
                !lost.iter().any(|it| self.checks.is_still_acknowledged(election.key(), it));
            let remark = if is_dropped { ", which an earlier leader lacked too" } else { "" };
            let text = format!(
                "it lacks {} acknowledged records of broker {}{remark}",
                lost.len(),
                choice.0
            );
            return Some((Invariant::KeepsKafkasRecords, text));
        }
        // The heartbeat that reports the failed directory of Kafka's choice can cause the election, before its record says so.
        let disk = &self.brokers[choice.0 as usize].disk;
        if is_acceptable(election.image, election.partition, choice)
            && disk.failed_directories().contains(&kafka_log.directory)
        {
            return None;
        }
        let deleted_end = (kafka_log.start_offset)
            .min(election.outage.start_offsets[choice.0 as usize])
            .min(common_prefix_length(&log.records, &kafka_log.records));
        // Each broker applies retention on its own. So a replica that was in sync until the outage may keep records that it
        // has never deleted, unless a DeleteRecords for them has succeeded.
        let out_of_sync_ms = election.outage.out_of_sync_ms[election.leader.0 as usize];
        let was_in_sync = out_of_sync_ms.is_some_and(|ms| ms <= SESSION_TIMEOUT_MS);
        let is_returning = |offset: &usize| {
            !was_in_sync
                || log.first_offset_with_epoch().is_none_or(|first| *offset < first)
                || self.clients.is_purged(&log.records[*offset])
        };
        let returned_count = (log.start_offset..deleted_end)
            .filter(|it| self.clients.is_deleted(&log.records[*it]))
            .filter(is_returning)
            .count();
        let text = format!("it has {returned_count} records that broker {} has deleted", choice.0);
        (returned_count > 0).then_some((Invariant::DeletedRecordsStayDeleted, text))
    }

    /// The acknowledged records of Kafka's choice that the new leader lacks. Those that were deleted by hand from the start of its
    /// log do not count if that choice has failed again, is a last leader that may have lost power, or can lead only uncleanly.
    fn lost_records(&self, election: &Election<'_>, choice: BrokerId) -> Vec<LogRecord> {
        let Election { image, partition, outage, .. } = *election;
        let [mut log, kafka_log] =
            [election.leader, choice].map(|id| self.log_of(id, election.key()));
        let is_last_leader = partition.isr == [choice] || partition.last_known_elr == [choice];
        let is_stale = !is_last_leader && !partition.elr.contains(&choice);
        if !is_acceptable(image, partition, choice)
            || is_stale && !kafka_log.continues(&log)
            || is_last_leader
                && !partition.elr.contains(&choice)
                && !self.has_seen_host(outage, choice)
        {
            log.start_offset = 0;
        }
        kafka_log
            .records_missing_in(&log)
            .filter(|it| self.clients.must_keep(it))
            .copied()
            .collect()
    }

    /// A record of an earlier choice that the new leader lacks, and that no unclean election has dropped before.
    fn find_lost_record(
        &self,
        election: &Election<'_>,
        choice: BrokerId,
    ) -> Option<(Invariant, String)> {
        let is_lost = (self.lost_records(election, choice).iter())
            .any(|record| self.checks.is_still_acknowledged(election.key(), record));
        let text =
            format!("it lacks acknowledged records of broker {}, an earlier choice", choice.0);
        is_lost.then_some((Invariant::KeepsKafkasRecords, text))
    }

    /// Whether the new leader has no record and no offset that Kafka's choice lacks. A choice that has failed unnoticed does not
    /// count, nor does one whose directory has.
    fn is_tie(&self, election: &Election<'_>, choice: BrokerId) -> bool {
        let [log, kafka_log] = [election.leader, choice].map(|id| self.log_of(id, election.key()));
        let is_online = self.brokers[choice.0 as usize].disk.online_log(election.key()).is_some();
        kafka_log.continues(&log) && self.is_registered_process_alive(choice) && is_online
    }

    /// A replica that YAKt had to consider, and that has acknowledged records which the new leader lacks.
    fn find_erased_copy(
        &self,
        election: &Election<'_>,
        choice: BrokerId,
    ) -> Option<(Invariant, String)> {
        let key = election.key();
        // `lost_records` judges the records before the start of the log.
        let mut log = self.log_of(election.leader, key);
        log.start_offset = 0;
        // Retention continues after an answer, so a proof can use only the log of that time.
        let reported_log = |id: BrokerId| match &election.outage.reported_logs[id.0 as usize] {
            Some((epoch, log))
                if election.image.broker(id).is_some_and(|it| it.epoch == *epoch) =>
            {
                log.clone()
            }
            _ => self.log_of(id, key),
        };
        let [reported_leader_log, kafka_log] = [election.leader, choice].map(reported_log);
        let is_erased = |id: &&BrokerId| {
            let copy = self.log_of(**id, key);
            let has_more = copy.records_missing_in(&log).any(|record| {
                self.clients.must_keep(record) && self.checks.is_still_acknowledged(key, record)
            });
            // Only an operator may give a partition to a new directory while another replica may have records.
            let needs_operator =
                log.is_replacement && !election.allows_unclean && !self.checks.is_log_given_up(key);
            let (copy, log) = (reported_log(**id), &reported_leader_log);
            let is_newer = copy.records.last().map(|it| it.epoch)
                > log.latest_epoch().max(log.records.last().map(|it| it.epoch));
            // A later start is certain to be accepted only in place of a stale replica, or if both
            // brokers have lost power at once.
            let Partition { isr, elr, last_known_elr, .. } = election.partition;
            let is_stale = [isr, elr, last_known_elr].iter().all(|ids| !ids.contains(&choice));
            let is_power_loss = election.kafka_leader.is_some_and(|it| it.is_last_leader())
                && election.outage.out_of_sync_ms[id.0 as usize] == Some(0)
                && !self.has_new_directory(choice, key)
                && !self.has_seen_host(election.outage, choice);
            let is_provable = self.answers_queries(election.partition, choice)
                && (copy.start_offset == kafka_log.start_offset
                    || kafka_log.is_empty()
                    || is_stale && election.allows_unclean
                    || is_power_loss)
                && can_be_proved_better(&copy, &kafka_log)
                && (can_be_proved_better(&copy, log)
                    || is_newer && copy.start_offset >= log.start_offset);
            has_more && (needs_operator || is_provable && self.must_consider(election, **id))
        };
        let id = election.partition.replicas.iter().find(is_erased)?;
        Some((Invariant::IntactCopyIsKept, format!("it erases the copy of broker {}", id.0)))
    }

    /// A broker that has no log yet counts as one with an empty log.
    fn log_of(&self, id: BrokerId, key: PartitionKey) -> PartitionLog {
        self.brokers[id.0 as usize].disk.logs.get(&key).cloned().unwrap_or_default()
    }

    fn is_registered_process_alive(&self, id: BrokerId) -> bool {
        let epoch = self.brokers[id.0 as usize].process.as_ref().and_then(|process| process.epoch);
        epoch.is_some() && epoch == self.image.broker(id).map(|broker| broker.epoch)
    }

    fn describe_election(
        &self,
        election: &Election<'_>,
        elected: PartitionView<'_>,
        finding: &str,
    ) -> String {
        let mut text = format!(
            "at {} ms broker {} is elected for {}, and {finding}. Kafka's choice: {:?}",
            self.now_ms,
            election.leader.0,
            partition_name(elected),
            election.kafka_leader.map(|it| it.choice),
        );
        for id in &election.partition.replicas {
            write!(text, "\n  broker {}: {}", id.0, self.log_of(*id, partition_key(elected)))
                .unwrap();
        }
        text
    }
}

/// Whether offsets and epochs show that the first log has all records of the second one, and none that it has deleted.
fn can_be_proved_better(log: &PartitionLog, other: &PartitionLog) -> bool {
    let last_epoch = other.records.last().map(|record| record.epoch);
    let has_epoch = |log: &PartitionLog| {
        let found = last_epoch.and_then(|epoch| log.end_offset_for(epoch));
        log.first_offset_with_epoch().is_some_and(|offset| offset < other.end_offset())
            && found.is_some_and(|(epoch, _)| Some(epoch) == last_epoch)
    };
    log.continues(other)
        && log.start_offset >= other.start_offset
        && (other.is_empty() || has_epoch(log) && has_epoch(other))
}
