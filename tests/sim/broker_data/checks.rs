//! The invariants, and the causes for which Kafka loses acknowledged records too.
//!
//! The checks use what has really happened to each broker, and not what the controller knows of it.

use std::collections::{BTreeMap, BTreeSet};

use yakt_core::base::ids::{BrokerId, Epoch};
use yakt_core::image::{Image, Partition, PartitionView};
use yakt_core::records::Record;

use super::broker::Broker;
use super::cluster::{Cluster, HEARTBEAT_INTERVAL_MS, SESSION_TIMEOUT_MS};
use super::election_checks::{ElectionCounts, LossPattern};
use super::partition_log::{LogRecord, common_prefix_length};
use super::replication::{PartitionKey, partition_key};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invariant {
    /// A leader has all records that were acknowledged with `acks=all`, unless a [`LossCause`] applies.
    RecordsSurvive,
    /// A new leader has every acknowledged, undeleted record of the replica that Kafka would elect.
    KeepsKafkasRecords,
    /// A new leader has no record that is deleted on the replica that Kafka would elect.
    DeletedRecordsStayDeleted,
    /// A new leader is the replica that Kafka would elect, unless its log is longer.
    TieGoesToKafka,
    /// Once Kafka would elect, a partition stays offline no longer than `wait_checks.rs` allows.
    WaitIsLimited,
    /// No leader is elected that lacks acknowledged records of a replica whose log contains that of Kafka's choice, if that
    /// replica answers or must be awaited. A new directory never leads beside such records, except in an unclean election.
    IntactCopyIsKept,
    /// A partition gets a leader once all its replicas are back.
    PartitionsGetLeaders,
    /// A broker does not leave an ISR to brokers that all failed before it, unless it would in Kafka.
    FailureOrder,
    /// A living broker is not fenced or replaced before its session is over.
    LivingBrokerKeepsSession,
    /// A broker that was reported as empty has no replicas while it has the same disk.
    EmptyBrokerHoldsNothing,
    /// A new leader comes from the ISR, else from the ELR, if they have a member and no unclean election is allowed.
    ElectionIsSafe,
    /// A demoted broker is not elected beside another healthy replica in sync, and soon ceases to lead beside one.
    DemotedBrokerComesLast,
    /// A broker may stop only if its partitions keep their minimum without all demoted brokers.
    StopKeepsMinimum,
    /// After the faults all replicas get in sync, and all operations end.
    ClusterRecovers,
}

/// Why records are lost with Kafka's rules. In all but the first two, the last member of the ISR has lost its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LossCause {
    /// No replica has the records any more.
    AllCopiesLost,
    /// The topic allows an unclean election, or an operator has asked for one.
    UncleanElection,
    /// It was the last replica in sync to fail.
    LastReplicaToFail,
    /// Another member failed later, but within a heartbeat interval, and its session expired first.
    WithinHeartbeatInterval,
    /// Another member failed later, but a new controller began all sessions at the same time.
    Failover,
    /// Another member left in a controlled shutdown, a reassignment or with its directory, before the failure was noticed.
    OrderlyDeparture,
}

#[derive(Default)]
pub(super) struct Checks {
    pub(super) violations: Vec<(Invariant, String)>,
    pub(super) election_counts: ElectionCounts,
    pub(super) loss_patterns: BTreeSet<LossPattern>,
    pub(super) early_fence_count: u64,
    /// The longest time from the failure of a broker to its fence.
    pub(super) slowest_fence_ms: i64,
    /// Whether the current change is a leader's AlterPartition.
    pub(super) is_leader_changing_isr: bool,
    partitions: BTreeMap<PartitionKey, PartitionHistory>,
}

#[derive(Default)]
struct PartitionHistory {
    /// When the partition was created or restored.
    created_at_ms: i64,
    /// The acknowledged records that no leader has lost.
    acknowledged_log: Vec<LogRecord>,
    /// The last ISR that was not empty.
    last_isr: Vec<BrokerId>,
    /// Why the members of `last_isr` stayed. `None` if another replica should have stayed.
    loss_cause: Option<LossCause>,
    /// The leader epoch that the last unclean election began.
    unclean_epoch: Epoch,
    /// Whether an operator has allowed the election of an empty replica, and no leader has served since.
    is_log_given_up: bool,
    /// The number of acknowledged records that were lost, by cause.
    lost_record_counts: BTreeMap<LossCause, usize>,
}

impl Checks {
    /// The leader of this partition has acknowledged these records.
    pub(super) fn acknowledge_records(&mut self, partition: &Partition, log: &[LogRecord]) {
        let key = (partition.topic_id, partition.index);
        let history = self.partitions.entry(key).or_default();
        // A leader that is alone in its ISR continues until it learns of an unclean election, in Kafka too.
        if partition.leader_epoch < history.unclean_epoch {
            return;
        }
        let acknowledged_log = &mut history.acknowledged_log;
        if common_prefix_length(acknowledged_log, log) < acknowledged_log.len().min(log.len()) {
            let text = format!("a former leader of {key:?} acknowledges other records");
            return self.violations.push((Invariant::RecordsSurvive, text));
        }
        acknowledged_log.extend_from_slice(log.get(acknowledged_log.len()..).unwrap_or_default());
    }

    /// Whether the record is acknowledged, and no leader has lost it.
    pub(super) fn is_still_acknowledged(&self, key: PartitionKey, record: &LogRecord) -> bool {
        let log = self.partitions.get(&key).map(|history| &history.acknowledged_log);
        log.is_some_and(|log| log.binary_search_by_key(&record.id, |it| it.id).is_ok())
    }

    /// Notes an election from outside the ISR. `election_checks.rs` shows that the leader lacks no more than Kafka's choice, so
    /// the cause of a loss stays the same.
    pub(super) fn note_election(&mut self, partition: PartitionView<'_>, is_unclean: bool) {
        let history = self.partitions.entry(partition_key(partition)).or_default();
        history.last_isr = partition.isr().to_vec();
        if is_unclean {
            history.loss_cause = Some(LossCause::UncleanElection);
            history.unclean_epoch = partition.leader_epoch();
        }
    }

    /// An election that may lose records has given the partition to a replica without any.
    pub(super) fn give_up_log(&mut self, key: PartitionKey) {
        self.partitions.entry(key).or_default().is_log_given_up = true;
    }

    pub(super) fn is_log_given_up(&self, key: PartitionKey) -> bool {
        self.partitions.get(&key).is_some_and(|history| history.is_log_given_up)
    }

    pub(super) fn acknowledged_count(&self) -> usize {
        self.partitions.values().map(|partition| partition.acknowledged_log.len()).sum()
    }

    /// The causes of losses in partitions that lost fewer records in the other run.
    pub(super) fn additional_loss_causes(&self, other_checks: &Self) -> BTreeSet<LossCause> {
        let lost_count =
            |partition: &PartitionHistory| partition.lost_record_counts.values().sum::<usize>();
        let worse = self.partitions.iter().filter(|(key, partition)| {
            lost_count(partition) > other_checks.partitions.get(key).map_or(0, lost_count)
        });
        worse.flat_map(|(_, partition)| partition.lost_record_counts.keys().copied()).collect()
    }
}

impl Cluster {
    /// Checks the log of the current leader, before any follower truncates to it.
    pub(super) fn check_leader(&mut self, leader: usize, key: PartitionKey) {
        let history = self.checks.partitions.entry(key).or_default();
        let count_retained = |broker: &Broker| {
            broker
                .disk
                .logs
                .get(&key)
                .map_or(0, |log| common_prefix_length(&history.acknowledged_log, &log.records))
        };
        let retained_count = count_retained(&self.brokers[leader]);
        let lost_count = history.acknowledged_log.len() - retained_count;
        let partition = self.image.partition(key.0, key.1).expect("the leader is current");
        if lost_count > 0 {
            let mut replicas =
                self.brokers.iter().filter(|broker| partition.replicas().contains(&broker.id));
            let cause = if replicas.all(|broker| count_retained(broker) <= retained_count) {
                Some(LossCause::AllCopiesLost)
            } else {
                history.loss_cause.filter(|_| history.last_isr == [self.brokers[leader].id])
            };
            if cause.is_none() {
                let text = format!(
                    "at {} ms {} loses {lost_count} records under broker {leader}",
                    self.now_ms,
                    partition_name(partition)
                );
                self.checks.violations.push((Invariant::RecordsSurvive, text));
            }
            cause.into_iter().for_each(|cause| {
                *history.lost_record_counts.entry(cause).or_default() += lost_count
            });
            history.acknowledged_log.truncate(retained_count);
        }
        history.last_isr = partition.isr().to_vec();
        history.is_log_given_up = false;
        if self.brokers[leader].failed_at_ms.is_none() {
            history.loss_cause = Some(LossCause::LastReplicaToFail);
        }
    }

    /// Checks a record that was just applied.
    pub(super) fn check_record(&mut self, record: &Record, image_before: &Image) {
        if matches!(record, Record::RegisterBroker(_) | Record::UnregisterBroker(_)) {
            self.oracle.follow_registration();
        }
        if let Record::BrokerRegistrationChange(change) = record
            && change.fenced < 0
        {
            self.oracle.follow_unfencing(change.broker_id, image_before.end_offset());
        }
        let (topic_id, index) = match record {
            Record::Partition(partition) => (partition.topic_id, partition.partition_id),
            Record::PartitionChange(change) => (change.topic_id, change.partition_id),
            _ => return self.check_sessions(image_before),
        };
        let image = self.image.clone();
        let partition = image.partition(topic_id, index).expect("the record is applied");
        if let Some(old_partition) = image_before.partition(topic_id, index) {
            self.follow_partition_change(image_before, old_partition, partition);
            // If no replica is complete, the comparison with Kafka judges the choice by the logs.
            let is_in_doubt = |id: &BrokerId| {
                self.oracle.broker_leaving_elr == Some(*id)
                    || self.has_new_directory(*id, (topic_id, index))
            };
            let has_complete_replica = !old_partition.elr().iter().all(is_in_doubt)
                || (!old_partition.isr().iter().all(is_in_doubt)
                    && !old_partition.recovering()
                    && self.can_query);
            let allows_unclean = self.allows_unclean(partition)
                || self.requested_elections.active_request().is_some();
            if (old_partition.leader().is_some() || has_complete_replica) && !allows_unclean {
                self.check_election(old_partition, partition);
            }
        }
        self.check_isr_change(partition, matches!(record, Record::Partition(_)));
        self.check_lower_factor(partition, image_before);
        self.check_empty_brokers();
    }

    fn check_sessions(&mut self, image_before: &Image) {
        for old_broker in image_before.brokers() {
            let new_broker = self.image.broker(old_broker.id);
            if old_broker.fenced && new_broker.is_some_and(|new_broker| !new_broker.fenced) {
                self.log_event(format!("broker {} is unfenced", old_broker.id.0));
                continue;
            }
            let is_replaced =
                new_broker.is_none_or(|new_broker| new_broker.epoch != old_broker.epoch);
            if !is_replaced
                && (old_broker.fenced || new_broker.is_some_and(|new_broker| !new_broker.fenced))
            {
                continue;
            }
            self.log_event(format!(
                "broker {} is {}",
                old_broker.id.0,
                if is_replaced { "replaced" } else { "fenced" }
            ));
            let broker = &self.brokers[old_broker.id.0 as usize];
            let is_alive = broker
                .process
                .as_ref()
                .is_some_and(|process| process.epoch == Some(old_broker.epoch));
            if is_alive && !broker.is_stopping && self.has_session(broker) {
                let text =
                    format!("at {} ms broker {} loses its session", self.now_ms, old_broker.id.0);
                self.checks.violations.push((Invariant::LivingBrokerKeepsSession, text));
            }
            if let Some(failed_at_ms) = broker.failed_at_ms.filter(|_| !old_broker.fenced) {
                self.checks.slowest_fence_ms =
                    self.checks.slowest_fence_ms.max(self.now_ms - failed_at_ms);
            }
        }
    }

    fn log_partition(&mut self, partition: PartitionView<'_>) {
        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect::<Vec<_>>();
        self.log_event(format!(
            "{} replicas {:?} isr {:?} elr {:?} leader {} epoch {}",
            partition_name(partition),
            ids(&partition.replicas()),
            ids(&partition.isr()),
            ids(&partition.elr()),
            partition.leader().map_or(-1, |leader| leader.0),
            partition.leader_epoch(),
        ));
    }

    fn check_isr_change(&mut self, partition: PartitionView<'_>, is_new: bool) {
        let isr = partition.isr().to_vec();
        self.log_partition(partition);
        let mut history =
            self.checks.partitions.remove(&partition_key(partition)).unwrap_or_default();
        if is_new {
            history.created_at_ms = self.now_ms;
        }
        if is_new || self.checks.is_leader_changing_isr {
            history.last_isr = isr;
            history.loss_cause = Some(LossCause::LastReplicaToFail);
        } else if !isr.is_empty() && isr.iter().all(|replica| history.last_isr.contains(replica)) {
            for departed_broker in history.last_isr.iter().filter(|replica| !isr.contains(replica))
            {
                let cause =
                    self.isr_removal_cause(*departed_broker, partition, history.created_at_ms);
                if cause.is_none() {
                    let text = format!(
                        "at {} ms broker {} leaves {} to {isr:?}",
                        self.now_ms,
                        departed_broker.0,
                        partition_name(partition)
                    );
                    self.checks.violations.push((Invariant::FailureOrder, text));
                }
                history.loss_cause = history
                    .loss_cause
                    .zip(cause)
                    .map(|(earlier_cause, cause)| earlier_cause.max(cause));
            }
            history.last_isr = isr;
        }
        self.checks.partitions.insert(partition_key(partition), history);
    }

    /// Why this broker may leave the ISR to the remaining members. `None` if it would not in Kafka.
    fn isr_removal_cause(
        &self,
        departed_broker: BrokerId,
        partition: PartitionView<'_>,
        created_at_ms: i64,
    ) -> Option<LossCause> {
        // A restore puts replicas with equal logs into the ISR, so their earlier failures have no order.
        let failed_at_ms = |id: &BrokerId| {
            self.brokers[id.0 as usize].failed_at_ms.unwrap_or(self.now_ms).max(created_at_ms)
        };
        let others_failed_at_ms = partition.isr().iter().map(failed_at_ms).max()?;
        let later_by_ms = failed_at_ms(&departed_broker) - others_failed_at_ms;
        let broker = &self.brokers[departed_broker.0 as usize];
        // Its next process has assigned the replica to a new directory before its registration.
        let directory = partition.to_owned().directory(departed_broker);
        let is_reassigned =
            (self.image.broker(departed_broker).zip(directory)).is_some_and(|(it, id)| {
                broker.disk.online_directories().contains(&id) && !it.log_dirs.contains(&id)
            });
        if later_by_ms <= 0 {
            Some(LossCause::LastReplicaToFail)
        } else if broker.is_stopping
            || broker.disk.has_failed_directory()
            || is_reassigned
            || !partition.replicas().contains(&departed_broker)
        {
            Some(LossCause::OrderlyDeparture)
        } else if self.has_session(broker) {
            None
        } else if self.elected_at_ms + HEARTBEAT_INTERVAL_MS >= others_failed_at_ms {
            Some(LossCause::Failover)
        } else {
            (later_by_ms <= HEARTBEAT_INTERVAL_MS).then_some(LossCause::WithinHeartbeatInterval)
        }
    }

    pub(super) fn check_empty_brokers(&mut self) {
        for (id, disk) in &self.operator.empty_brokers {
            let replicas = self.image.replica_count(*id);
            if replicas > 0 && self.brokers[id.0 as usize].disk.id() == *disk {
                let text = format!("at {} ms broker {} has {replicas} replicas", self.now_ms, id.0);
                self.checks.violations.push((Invariant::EmptyBrokerHoldsNothing, text));
            }
        }
    }

    fn has_session(&self, broker: &Broker) -> bool {
        self.now_ms - broker.last_heartbeat_ms <= SESSION_TIMEOUT_MS
    }
}

pub(super) fn partition_name(partition: PartitionView<'_>) -> String {
    format!("{}-{}", partition.topic().name(), partition.index())
}
