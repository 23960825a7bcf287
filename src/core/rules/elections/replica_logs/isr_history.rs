//! What the newest part of the metadata log shows of the partitions without a leader: when each replica was last in sync,
//! and since when an election has been possible. Every controller finds the same, so a failover does not extend a wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::partition_map::PartitionMap;
use crate::base::ids::{
    BrokerEpoch, BrokerId, ConfigKind, ConfigResource, Epoch, Millis, NO_BROKER, Offset, Stamp,
};
use crate::image::partition::NO_LEADER_CHANGE;
use crate::image::partition_marks::LastKnownElr;
use crate::image::{BrokerRegistration, Image, Partition};
use crate::records::batch::Batch;
use crate::records::{ConfigRecord, PartitionChangeRecord, Record};
use crate::rules::brokers::broker_changes::RECORDS_PER_SLICE_MAX;
use crate::rules::configs::UNCLEAN_LEADER_ELECTION_ENABLE;

/// A batch with a slice of a large fence takes at most this long. Such fences run one after the other, so their time would
/// separate brokers that have failed together.
const SLICE_MS_MAX: i64 = 2_000;

/// The history of the partitions that have no leader in one image. Its size is bounded by the records that it is given.
#[derive(Clone, Debug, Default)]
pub struct IsrHistory {
    partitions: PartitionMap<PartitionHistory>,
    /// The times of the batches, sorted by their first offsets. The partitions store only offsets.
    times: Arc<Vec<(Offset, BatchTime)>>,
    /// The records that fence (`false`) and unfence (`true`) each broker.
    fence_changes: BTreeMap<BrokerId, Vec<(Stamp, bool)>>,
    /// The records that unfence any broker.
    unfencings: Vec<Stamp>,
    /// The last value of `unclean.leader.election.enable` of each resource, and since when it has had it.
    unclean_settings: Arc<BTreeMap<ConfigResource, (Option<String>, Offset)>>,
    /// The processes of brokers that the records name, each with the offset from which it is registered.
    processes: BTreeMap<(BrokerId, BrokerEpoch), Offset>,
    /// The processes that crash detection has seen end on a running host.
    ended_processes: BTreeSet<(BrokerId, BrokerEpoch)>,
    /// The end of the image whose offline partitions these are.
    image_end_offset: Offset,
    end_offset: Offset,
    /// The controller epoch and the time of the last batch.
    last_batch: Option<(Epoch, Millis)>,
    /// The time since the first batch, without the gaps between controllers. After a power loss of all nodes, brokers
    /// leave the ISRs only when the controllers are back.
    active_ms: i64,
}

/// The history of one partition without a leader.
pub struct OutageHistory<'a> {
    cluster: &'a IsrHistory,
    partition: &'a Partition,
    own: PartitionHistory,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct PartitionHistory {
    leader_epoch: Epoch,
    /// The number of records so far that have raised the leader epoch.
    epoch_count: Epoch,
    /// That number after the last unclean election.
    unclean_epoch_count: Epoch,
    /// By broker id.
    replicas: Vec<(i32, IsrMembership)>,
    leader_loss: Option<Offset>,
    /// The last change of the replicas that can lead without an unclean election.
    last_isr_change: Option<Offset>,
    /// The last known leader and the ELR, as the changes of the partition have left them. A ClearElrRecord erases both.
    last_known_leader: Option<i32>,
    is_elr_empty: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum IsrMembership {
    /// No record so far has an ISR.
    Unknown,
    InSync,
    Left {
        offset: Offset,
        epoch_count: Epoch,
    },
    /// The first record with an ISR lacks the replica.
    LeftAtOrBefore(Offset),
    /// It has not been in sync since it was added.
    Never,
}

#[derive(Clone, Copy, Debug, Default)]
struct BatchTime {
    time: Millis,
    /// [`IsrHistory::active_ms`] at this batch.
    active_ms: i64,
}

/// When a replica was last in sync. The default stands for a replica of which nothing is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LastSync {
    /// It left the ISR at least this long before the partition lost its leader.
    pub(crate) ms_before_outage: i64,
    /// The last leader epoch in which it was in sync.
    pub epoch: Option<Epoch>,
    /// The latest time at which it can have left the ISR.
    pub(crate) left_at: Option<Millis>,
    /// Whether its broker was unfenced at that time, and was fenced afterwards.
    pub was_fenced: bool,
}

impl IsrHistory {
    /// An empty history of the offline partitions of this image, which takes the batches from this offset on.
    pub fn new(image: &Image, start_offset: Offset) -> Self {
        let offline_partitions = image.partitions().filter(|view| view.leader().is_none());
        let mut history = Self {
            image_end_offset: image.end_offset(),
            end_offset: start_offset,
            ..Self::default()
        };
        for broker in image.brokers().filter(|it| it.fenced && it.stamp.offset < start_offset) {
            history
                .set_time(broker.stamp.offset, BatchTime { time: broker.stamp.time, active_ms: 0 });
        }
        let initial_state = |id: BrokerId| match image.broker(id) {
            Some(broker) if broker.fenced && broker.stamp.offset < start_offset => {
                IsrMembership::LeftAtOrBefore(broker.stamp.offset)
            }
            _ => IsrMembership::Unknown,
        };
        for view in offline_partitions.take(image.counts().leaderless) {
            let partition = PartitionHistory {
                leader_epoch: view.leader_epoch(),
                epoch_count: 0,
                unclean_epoch_count: 0,
                replicas: view.replicas().iter().map(|id| (id.0, initial_state(*id))).collect(),
                leader_loss: None,
                last_isr_change: None,
                last_known_leader: None,
                is_elr_empty: false,
            };
            history.partitions.insert((view.topic_id(), view.index()), &partition);
        }
        history
    }

    /// Whether this has all offline partitions of the image in their leader epochs, so that it only needs newer batches.
    pub fn covers(&self, image: &Image) -> bool {
        let offline_partitions = image.partitions().filter(|view| view.leader().is_none());
        offline_partitions.take(image.counts().leaderless).all(|view| {
            self.partitions.get((view.topic_id(), view.index())).is_some_and(|history| {
                history.leader_epoch == view.leader_epoch()
                    && view.replicas().iter().all(|id| history.state(*id).is_some())
            })
        })
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The offset of the next batch.
    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    /// Adds the next batch of the log. Returns whether it concerns an election. A batch that cannot be decoded adds nothing.
    pub fn add_batch(&mut self, batch: &Batch) -> bool {
        if let Some((_, time)) = self.last_batch.filter(|(epoch, _)| *epoch == batch.epoch()) {
            let is_slice = batch.record_count() as usize >= RECORDS_PER_SLICE_MAX;
            let slice_ms = if is_slice { SLICE_MS_MAX } else { 0 };
            self.active_ms += (batch.time() - time - slice_ms).max(0);
        }
        self.last_batch = Some((batch.epoch(), batch.time()));
        self.end_offset = batch.next_offset();
        let records = if batch.is_control() { None } else { batch.decode().ok() };
        let mut is_relevant = false;
        for (offset, record) in (batch.base_offset()..).zip(records.iter().flatten()) {
            is_relevant |= self.add_record(record, Stamp { offset, time: batch.time() });
        }
        if is_relevant {
            let time = BatchTime { time: batch.time(), active_ms: self.active_ms };
            self.set_time(batch.base_offset(), time);
        }
        is_relevant
    }

    /// Sets the processes that crash detection has seen end on a running host. Returns whether they have changed.
    pub fn set_ended_processes(&mut self, ended: BTreeSet<(BrokerId, BrokerEpoch)>) -> bool {
        std::mem::replace(&mut self.ended_processes, ended) != self.ended_processes
    }

    /// The history of this partition; `None` unless it is known in its present leader epoch.
    pub fn outage<'a>(&'a self, partition: &'a Partition) -> Option<OutageHistory<'a>> {
        let own = self.partitions.get((partition.topic_id, partition.index))?;
        let is_current = own.leader_epoch == partition.leader_epoch;
        is_current.then_some(OutageHistory { cluster: self, partition, own })
    }

    /// Whether this process has registered within the history or after it, and was never unfenced.
    pub(crate) fn is_starting(&self, broker: BrokerId, epoch: BrokerEpoch) -> bool {
        let is_recent = epoch >= self.end_offset || self.processes.contains_key(&(broker, epoch));
        let last_change = self.fence_changes.get(&broker).and_then(|changes| changes.last());
        is_recent && last_change.is_none_or(|(stamp, _)| stamp.offset < epoch)
    }

    /// The offset of the last change of `unclean.leader.election.enable` in this resource.
    pub(crate) fn unclean_setting_changed_at(&self, resource: &ConfigResource) -> Option<Offset> {
        self.unclean_settings.get(resource).map(|(_, offset)| *offset)
    }

    /// The first known record from this offset on with which Kafka would have tried an election.
    pub(crate) fn first_check_since(&self, partition: &Partition, offset: Offset) -> Option<Stamp> {
        let earlier_count = self.unfencings.partition_point(|stamp| stamp.offset < offset);
        let unfencing = self.unfencings.get(earlier_count).copied();
        let isr_change = self.outage(partition).and_then(|outage| outage.last_isr_change());
        let isr_change = isr_change.filter(|stamp| stamp.offset >= offset);
        unfencing.into_iter().chain(isr_change).min()
    }

    fn add_config(&mut self, record: &ConfigRecord, offset: Offset) {
        let kind = ConfigKind::from_code(record.resource_type);
        let Some(kind) = kind.filter(|_| record.name == UNCLEAN_LEADER_ELECTION_ENABLE) else {
            return;
        };
        let resource = ConfigResource { kind, name: record.resource_name.clone() };
        // The configuration of brokers gets a record also if its value stays the same.
        if self.unclean_settings.get(&resource).is_none_or(|(value, _)| *value != record.value) {
            Arc::make_mut(&mut self.unclean_settings)
                .insert(resource, (record.value.clone(), offset));
        }
    }

    fn next_fence_change(&self, broker: BrokerId, after: Offset) -> Option<(Stamp, bool)> {
        let changes = self.fence_changes.get(&broker)?;
        changes.get(changes.partition_point(|(stamp, _)| stamp.offset < after)).copied()
    }

    fn set_time(&mut self, offset: Offset, time: BatchTime) {
        let times = Arc::make_mut(&mut self.times);
        times.insert(times.partition_point(|(start, _)| *start <= offset), (offset, time));
    }

    /// The time of an offset that a partition stores.
    fn time_at(&self, offset: Offset) -> BatchTime {
        let batch = self.times[..self.times.partition_point(|(start, _)| *start <= offset)].last();
        debug_assert!(batch.is_some(), "the history has the time of offset {offset}");
        batch.map_or_else(BatchTime::default, |(_, time)| *time)
    }

    fn add_record(&mut self, record: &Record, stamp: Stamp) -> bool {
        match record {
            Record::Partition(created) => {
                let key = (created.topic_id, created.partition_id);
                let Some(mut history) = self.partitions.get(key) else { return false };
                for (replica, state) in &mut history.replicas {
                    let is_in_sync = created.isr.contains(&BrokerId(*replica));
                    *state = if is_in_sync { IsrMembership::InSync } else { IsrMembership::Never };
                }
                self.partitions.insert(key, &history);
            }
            Record::PartitionChange(change) => {
                let key = (change.topic_id, change.partition_id);
                let Some(mut history) = self.partitions.get(key) else { return false };
                if change.leader != NO_LEADER_CHANGE && stamp.offset >= self.image_end_offset {
                    // The leader epoch of this history has ended, so no election reads it again.
                    self.partitions.remove(key);
                } else {
                    history.add_change(change, stamp.offset);
                    self.partitions.insert(key, &history);
                }
            }
            Record::RegisterBroker(it) => {
                self.processes.entry((it.broker_id, it.broker_epoch)).or_insert(stamp.offset);
            }
            Record::BrokerRegistrationChange(it) => {
                self.processes.entry((it.broker_id, it.broker_epoch)).or_insert(it.broker_epoch);
                let change = (it.fenced != 0).then_some((stamp, it.fenced < 0));
                self.fence_changes.entry(it.broker_id).or_default().extend(change);
                self.unfencings.extend((it.fenced < 0).then_some(stamp));
            }
            Record::Config(config) => self.add_config(config, stamp.offset),
            Record::UnregisterBroker(_) => {}
            _ => return false,
        }
        true
    }
}

impl OutageHistory<'_> {
    /// When this replica was last in sync.
    pub(crate) fn last_sync(&self, broker: BrokerId) -> LastSync {
        let history = &self.own;
        let outage_ms =
            history.leader_loss.map_or(0, |offset| self.cluster.time_at(offset).active_ms);
        let left = |offset: Offset| {
            let BatchTime { time, active_ms } = self.cluster.time_at(offset);
            LastSync {
                ms_before_outage: (outage_ms - active_ms).max(0),
                epoch: None,
                left_at: Some(time),
                was_fenced: matches!(
                    self.cluster.next_fence_change(broker, offset),
                    Some((_, false))
                ),
            }
        };
        match history.state(broker) {
            // Without ELR the last leader stays in the ISR.
            _ if self.partition.isr.contains(&broker) => LastSync::default(),
            None | Some(IsrMembership::InSync) => LastSync::default(),
            Some(IsrMembership::Left { offset, epoch_count }) => {
                let epoch = history.leader_epoch - (history.epoch_count - epoch_count);
                LastSync { epoch: Some(epoch), ..left(offset) }
            }
            Some(IsrMembership::LeftAtOrBefore(offset)) => left(offset),
            Some(IsrMembership::Unknown) => {
                LastSync { ms_before_outage: outage_ms, ..LastSync::default() }
            }
            Some(IsrMembership::Never) => {
                LastSync { ms_before_outage: i64::MAX, ..LastSync::default() }
            }
        }
    }

    /// The offset of the record that took the leader away.
    pub(crate) fn leader_lost_at(&self) -> Option<Offset> {
        self.own.leader_loss
    }

    /// The offset from which this active broker has been active, as far back as the history goes. A registration also
    /// changes if a directory fails or is cordoned, so its last change counts only until the history has that record.
    pub(crate) fn active_since(&self, broker: &BrokerRegistration) -> Offset {
        if broker.stamp.offset >= self.cluster.end_offset {
            return broker.stamp.offset;
        }
        let unfencing = self.cluster.fence_changes.get(&broker.id).and_then(|it| it.last());
        unfencing.map_or(broker.registered_at, |(stamp, _)| stamp.offset.max(broker.registered_at))
    }

    /// Whether the process that this broker had when the partition lost its leader was seen to end on a running host.
    pub(crate) fn has_host_survived(&self, broker: BrokerId) -> bool {
        let Some(lost_at) = self.leader_lost_at() else { return false };
        // The epoch of a broker is the first offset of its registration, which can itself take the leadership away.
        let earlier = (broker, BrokerEpoch::MIN)..(broker, lost_at);
        let has_led = |process: &&(BrokerId, BrokerEpoch)| {
            self.cluster.processes.get(process).is_none_or(|offset| *offset < lost_at)
        };
        let ended_process = self.cluster.ended_processes.range(earlier.clone()).rfind(has_led);
        let last_process =
            self.cluster.processes.range(earlier).map(|(process, _)| process).rfind(has_led);
        ended_process.is_some() && ended_process >= last_process
    }

    /// Whether the history shows the elections of all later leader epochs, and none of them was unclean.
    pub(crate) fn is_clean_after(&self, epoch: Epoch) -> bool {
        epoch >= self.own.leader_epoch - self.own.epoch_count + self.own.unclean_epoch_count
    }

    /// The last leader that Kafka would elect if no change of `min.insync.replicas` had erased it.
    pub(crate) fn last_leader(&self) -> Option<BrokerId> {
        self.own.last_known_leader.filter(|_| self.own.is_elr_empty).map(BrokerId)
    }

    /// When this broker first ran after the last change of the partition's ISR or ELR. `None` unless the history includes
    /// the record at `known_offset`.
    pub(crate) fn first_electable_at(
        &self,
        broker: BrokerId,
        known_offset: Offset,
    ) -> Option<Millis> {
        let change = self.last_isr_change()?;
        let unfencing = self
            .cluster
            .next_fence_change(broker, change.offset)
            .filter(|(_, is_unfenced)| *is_unfenced);
        (known_offset < self.cluster.end_offset).then(|| unfencing.map_or(change, |it| it.0).time)
    }

    /// The last change of the replicas that can lead without an unclean election.
    fn last_isr_change(&self) -> Option<Stamp> {
        let offset = self.own.last_isr_change?;
        Some(Stamp { offset, time: self.cluster.time_at(offset).time })
    }
}

impl PartitionHistory {
    fn state(&self, broker: BrokerId) -> Option<IsrMembership> {
        self.replicas.iter().find(|(replica, _)| *replica == broker.0).map(|(_, state)| *state)
    }

    fn add_change(&mut self, change: &PartitionChangeRecord, offset: Offset) {
        let epoch_count = self.epoch_count;
        for (replica, state) in &mut self.replicas {
            let is_listed =
                |list: &Option<Vec<BrokerId>>| Some(list.as_ref()?.contains(&BrokerId(*replica)));
            *state = match (*state, is_listed(&change.isr)) {
                (_, Some(true)) => IsrMembership::InSync,
                (IsrMembership::InSync, Some(false)) => IsrMembership::Left { offset, epoch_count },
                (IsrMembership::Unknown, _) if is_listed(&change.adding_replicas) == Some(true) => {
                    IsrMembership::Never
                }
                (IsrMembership::Unknown, Some(false)) => IsrMembership::LeftAtOrBefore(offset),
                (state, _) => state,
            };
        }
        if let Some(last_known_elr) = &change.last_known_elr {
            self.last_known_leader =
                LastKnownElr::from_list(last_known_elr).map(|elr| elr.kafkas_last_leader().0);
        }
        if let Some(elr) = &change.eligible_leader_replicas {
            self.is_elr_empty = elr.is_empty();
        }
        if change.leader != NO_LEADER_CHANGE {
            self.epoch_count += 1;
            if change.leader_recovery_state == 1 {
                self.unclean_epoch_count = self.epoch_count;
            }
            let is_offline = change.leader == NO_BROKER.0;
            self.leader_loss = is_offline.then(|| self.leader_loss.unwrap_or(offset));
        }
        if change.leader != NO_LEADER_CHANGE
            || change.isr.is_some()
            || change.eligible_leader_replicas.is_some()
            || change.leader_recovery_state >= 0
        {
            self.last_isr_change = Some(offset);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::{TestCluster, topic_id};

    #[test]
    fn only_a_later_election_frees_the_history_of_a_partition() {
        let cluster = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]);
        let image = cluster.with_partition_state("a", 0, &[], -1, &[1]).image;
        let mut history = IsrHistory::new(&image, 0);
        let end = image.end_offset();
        let changes = [(end - 1, 1, true), (end, NO_LEADER_CHANGE, true), (end + 1, 1, false)];
        for (offset, leader, is_kept) in changes {
            let change = PartitionChangeRecord {
                topic_id: topic_id("a"),
                partition_id: 0,
                leader,
                ..Default::default()
            };
            history.add_record(&change.into(), Stamp { offset, time: 0 });
            assert_eq!(!history.is_empty(), is_kept, "at offset {offset}");
        }
    }
}
