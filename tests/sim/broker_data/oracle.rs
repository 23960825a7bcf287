//! Follows each partition without a leader, and notes which replica Kafka would have elected, and since when. `election_checks` and
//! `wait_checks` compare YAKt's decisions with that.

use std::collections::BTreeMap;

use yakt_core::base::ids::{BrokerEpoch, BrokerId, Offset, directory};
use yakt_core::image::{Image, Partition, PartitionView};
use yakt_core::records::Record;

use super::cluster::{BROKERS, Cluster};
use super::kafka_election::{KafkaChoice, KafkaRule, KafkaState, is_acceptable, kafka_choice};
use super::partition_log::PartitionLog;
use super::replication::{PartitionKey, partition_key};
use super::topics::TopicSpec;
use super::unclean_setting::SettingState;

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) outages: BTreeMap<PartitionKey, Outage>,
    pub(super) kafka_states: BTreeMap<PartitionKey, KafkaState>,
    /// When each replica last left the ISR, in the time during which a controller was active.
    isr_exits_ms: BTreeMap<(PartitionKey, BrokerId), i64>,
    /// The broker that the current request removes from ELRs, by an unclean registration or by unregistering it.
    pub(super) broker_leaving_elr: Option<BrokerId>,
    /// The broker that has sent the current registration or heartbeat.
    pub(super) sender: Option<BrokerId>,
    /// For each broker, the offset of the record that has last unfenced it.
    pub(super) unfenced_at: [Offset; BROKERS],
    /// The brokers that the current batch fences. The changes of their partitions come before those records.
    pub(super) brokers_being_fenced: Vec<BrokerId>,
    /// Whether an operator has allowed unclean elections for all topics.
    pub(super) is_unclean_switched_on: bool,
}

/// The time from the loss of a leader to the next election.
pub(super) struct Outage {
    pub(super) began_at_ms: i64,
    first_offset: Offset,
    /// The broker epoch of the last leader at that time.
    pub(super) last_leader_epoch: BrokerEpoch,
    /// For each broker, how long before that time it left the ISR. Time without a controller does not count.
    pub(super) out_of_sync_ms: [Option<i64>; BROKERS],
    /// For each broker, its log start offset at that time. Retention continues after it has reported its log.
    pub(super) start_offsets: [usize; BROKERS],
    /// For each broker, its log when it last answered a query, with its broker epoch.
    pub(super) reported_logs: [Option<(BrokerEpoch, PartitionLog)>; BROKERS],
    pub(super) kafka_leader: Option<KafkaLeader>,
    /// The first of these leaders whose directory has changed. Kafka's followers would have copied its log.
    pub(super) moved_leader: Option<BrokerId>,
    /// When Kafka would first have elected the last leader. Its later failures do not begin the wait for a replica again.
    pub(super) first_choice_at_ms: Option<i64>,
    /// Whether unclean elections were switched on during this outage.
    pub(super) has_changed_setting: bool,
    pub(super) setting: SettingState,
}

/// The leader that the partition would have in Kafka. It stays as long as it is acceptable.
#[derive(Clone, Copy)]
pub(super) struct KafkaLeader {
    pub(super) choice: KafkaChoice,
    pub(super) since_ms: i64,
    /// Whether only an ElectLeaders request allows its election.
    is_requested: bool,
}

impl Oracle {
    pub(super) fn begin_batch(&mut self, records: &[Record]) {
        let fenced_broker = |record: &Record| match record {
            Record::BrokerRegistrationChange(it) if it.fenced > 0 => Some(it.broker_id),
            _ => None,
        };
        self.brokers_being_fenced = records.iter().filter_map(fenced_broker).collect();
    }

    /// A registration is written or removed.
    pub(super) fn follow_registration(&mut self) {
        for state in self.kafka_states.values_mut() {
            state.elr.retain(|id| Some(*id) != self.broker_leaving_elr);
        }
    }

    /// The operator has got an error, and Kafka's controller might have failed before the election too.
    pub(super) fn forget_requested_elections(&mut self) {
        for outage in self.outages.values_mut() {
            outage.kafka_leader.take_if(|leader| leader.is_requested);
        }
    }
}

impl Cluster {
    /// Follows a change of a partition, and checks it if it is an election from outside the ISR.
    pub(super) fn follow_partition_change(
        &mut self,
        image_before: &Image,
        old_view: PartitionView<'_>,
        new_view: PartitionView<'_>,
    ) {
        let key = partition_key(old_view);
        for id in old_view.isr().iter().filter(|id| !new_view.is_in_sync(**id)) {
            self.oracle
                .isr_exits_ms
                .insert((key, *id), self.now_ms - self.time_without_controller_ms);
        }
        let state = self.oracle.kafka_states.entry(key).or_default();
        state.elr.retain(|id| Some(*id) != self.oracle.broker_leaving_elr);
        let old_partition = state.partition(old_view);
        if image_before.features().elr_enabled() {
            state.follow(&old_partition, &new_view.to_owned(), TopicSpec::of(old_view).min_isr);
        }
        let has_successor = new_view.leader().is_some_and(|id| old_view.is_in_sync(id))
            || self.checks.is_leader_changing_isr;
        if old_view.leader().is_some() && has_successor {
            return;
        }
        let outage = self.oracle.outages.remove(&key);
        let mut outage = outage.unwrap_or_else(|| self.begin_outage(image_before, &old_partition));
        let is_member = |id| old_view.is_in_sync(id) || old_view.elr().contains(&id);
        // Kafka handles the assignment of a replica to an unknown directory like a failed disk.
        let new_partition = new_view.to_owned();
        let gets_unknown_directory = |id: &BrokerId| {
            let assigned = new_partition.directory(*id).filter(|dir| *dir != directory::REPLACED);
            let known = image_before.broker(*id).zip(assigned);
            assigned != old_partition.directory(*id)
                && known.is_some_and(|(broker, dir)| !broker.log_dirs.contains(&dir))
        };
        let reports_failed_directory = |id: &BrokerId| {
            let failed = self.brokers[id.0 as usize].disk.failed_directories();
            (is_acceptable(image_before, &old_partition, *id) || self.oracle.sender == Some(*id))
                && old_partition.directory(*id).is_some_and(|dir| failed.contains(&dir))
        };
        // A registration after a clean shutdown is handled like a fence, also if the broker is already fenced
        // (`ReplicationControlManager.handleBrokerShutdown`).
        if self.oracle.broker_leaving_elr.is_some_and(is_member)
            || self.oracle.sender.is_some_and(|id| old_view.is_in_sync(id))
            || old_partition.replicas.iter().any(reports_failed_directory)
            || new_view.leader().is_none()
                && new_partition.replicas.iter().any(gets_unknown_directory)
        {
            outage.setting = SettingState::Read;
        }
        if new_view.leader().is_none() {
            self.oracle.outages.insert(key, outage);
        } else {
            self.check_against_kafka(image_before, &old_partition, new_view, &outage);
        }
    }

    /// Notes which replica Kafka would elect now. `is_requested`: an unclean ElectLeaders has arrived.
    pub(super) fn note_kafka_choices(&mut self, is_requested: bool) {
        self.note_new_directories();
        let (image, since_ms) = (&self.image, self.now_ms);
        self.oracle.outages.retain(|key, outage| {
            let Some(view) = image.partition(key.0, key.1) else { return false };
            let state = self.oracle.kafka_states.entry(*key).or_default();
            let partition = state.partition(view);
            let is_unclean = TopicSpec::of(view).is_unclean
                || self.oracle.is_unclean_switched_on && outage.setting != SettingState::Unread;
            let elect = |allows_unclean, is_requested| {
                let choice = kafka_choice(image, &partition, allows_unclean)?;
                Some(KafkaLeader { choice, since_ms, is_requested })
            };
            let successor = || {
                let choice = outage.successor(image, &partition, &self.oracle.unfenced_at)?;
                is_unclean.then(|| KafkaLeader::new(choice, since_ms))
            };
            outage.kafka_leader = (outage.kafka_leader)
                .filter(|leader| is_acceptable(image, &partition, leader.choice.broker))
                .or_else(successor)
                .or_else(|| elect(is_unclean, false))
                .or_else(|| elect(is_requested, true));
            if let Some(choice) =
                outage.kafka_leader.filter(|it| !it.is_requested).map(|it| it.choice)
            {
                if choice.rule == KafkaRule::Elr {
                    state.last_leader = Some(choice.broker);
                }
                if state.new_directories.contains(&choice.broker) {
                    outage.moved_leader.get_or_insert(choice.broker);
                }
            }
            if outage.kafka_leader.is_some_and(|leader| leader.choice.rule != KafkaRule::Unclean) {
                outage.first_choice_at_ms.get_or_insert(since_ms);
            }
            true
        });
    }

    fn note_new_directories(&mut self) {
        for (key, state) in &mut self.oracle.kafka_states {
            let is_offline = self.oracle.outages.contains_key(key);
            let is_at_issue = |id: &BrokerId| is_offline || state.elr.contains(id);
            state.new_directories.retain(is_at_issue);
            for broker in &mut self.brokers {
                let log = broker.disk.logs.get_mut(key).filter(|it| it.has_new_directory());
                let Some(log) = log.filter(|_| !state.new_directories.contains(&broker.id)) else {
                    continue;
                };
                let assigned = self
                    .image
                    .partition(key.0, key.1)
                    .and_then(|it| it.to_owned().directory(broker.id));
                let is_registered = (self.image.broker(broker.id))
                    .is_some_and(|it| it.log_dirs.contains(&log.directory));
                if is_at_issue(&broker.id) {
                    state.new_directories.push(broker.id);
                } else if is_registered
                    && assigned
                        .is_some_and(|it| [log.directory, directory::UNASSIGNED].contains(&it))
                {
                    (log.is_replacement, log.is_moved) = (false, false);
                }
            }
        }
    }

    /// See [`KafkaState::new_directories`].
    pub(super) fn has_new_directory(&self, id: BrokerId, key: PartitionKey) -> bool {
        self.oracle.kafka_states.get(&key).is_some_and(|it| it.new_directories.contains(&id))
    }

    /// Notes that this broker has answered a query for its log.
    pub(super) fn note_reported_log(&mut self, id: BrokerId, key: PartitionKey) {
        let log = self.brokers[id.0 as usize].disk.logs.get(&key).cloned();
        if let Some(outage) = self.oracle.outages.get_mut(&key) {
            outage.reported_logs[id.0 as usize] = self.image.broker(id).map(|it| it.epoch).zip(log);
        }
    }

    fn begin_outage(&self, image: &Image, partition: &Partition) -> Outage {
        let key = (partition.topic_id, partition.index);
        let out_of_sync_ms = |index: usize| {
            let id = BrokerId(index as i32);
            let exit_ms = self.oracle.isr_exits_ms.get(&(key, id));
            let ms = exit_ms.map(|exit_ms| self.now_ms - self.time_without_controller_ms - exit_ms);
            if partition.isr.contains(&id) { Some(0) } else { ms }
        };
        let start_offset = |index: usize| {
            self.brokers[index].disk.logs.get(&key).map_or(0, |log| log.start_offset)
        };
        let last_leader = partition.leader.and_then(|id| image.broker(id));
        Outage {
            began_at_ms: self.now_ms,
            first_offset: image.end_offset(),
            last_leader_epoch: last_leader.map_or(-1, |broker| broker.epoch),
            out_of_sync_ms: std::array::from_fn(out_of_sync_ms),
            start_offsets: std::array::from_fn(start_offset),
            reported_logs: Default::default(),
            kafka_leader: None,
            moved_leader: None,
            first_choice_at_ms: None,
            has_changed_setting: false,
            setting: SettingState::Read,
        }
    }
}

impl Outage {
    /// If Kafka's leader fails, the follower that has run for the longest time is the first to have joined its ISR.
    pub(super) fn successor(
        &self,
        image: &Image,
        partition: &Partition,
        unfenced_at: &[Offset],
    ) -> Option<KafkaChoice> {
        let failed = self.kafka_leader?.choice.broker;
        let replicas = partition.replicas.iter().copied();
        let running = replicas.filter(|id| *id != failed && is_acceptable(image, partition, *id));
        let broker = running.min_by_key(|id| unfenced_at[id.0 as usize].max(self.first_offset))?;
        Some(KafkaChoice { broker, rule: KafkaRule::Unclean })
    }
}

impl KafkaLeader {
    /// Whether Kafka elects it because it was the last leader.
    pub(super) fn is_last_leader(&self) -> bool {
        matches!(self.choice.rule, KafkaRule::Isr | KafkaRule::LastKnownLeader)
    }

    /// A choice that Kafka makes at this moment.
    pub(super) fn new(choice: KafkaChoice, now_ms: i64) -> Self {
        Self { choice, since_ms: now_ms, is_requested: false }
    }
}
