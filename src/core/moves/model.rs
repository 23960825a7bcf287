//! The assignment of all replicas while a plan is made, in a compact form: 50 bytes for a partition with three replicas.
//!
//! The model begins with the state after all running reassignments. Brokers, racks and partitions are positions in its
//! lists.

mod ranking;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use hashbrown::HashMap;
use rustc_hash::FxBuildHasher;

use super::rack_spread::{self, RackLoss, ReplicaLocation};
use super::sizes::FreeSpace;
use super::{MoveContext, PartitionKey, partition_key};
use crate::base::ids::{BrokerId, PartitionIndex};
use crate::image::{PartitionView, TopicView};
use crate::rules::topics::new_partitions::has_uncordoned_dirs;
use ranking::Ranking;

/// A place in the list of replicas that is kept free for a higher replication factor.
const FREE_SLOT: u32 = u32::MAX;
/// A topic with this many replicas for each broker has a table of its counts. Smaller ones are counted when needed, so
/// the tables take less memory than the replicas.
const TABLE_REPLICAS_MIN: usize = 2;

/// What is spread over the brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Measure {
    #[default]
    Replicas,
    Bytes,
    /// Preferred leaders.
    Leaders,
}

pub(super) struct ModelBroker {
    pub(super) id: BrokerId,
    pub(super) rack_index: usize,
    pub(super) has_rack: bool,
    /// Whether it can get replicas.
    pub(super) can_accept_replicas: bool,
    /// What is left after all planned copies. Replicas that leave free nothing, because brokers delete them later.
    pub(super) free_space: FreeSpace,
    /// Whether each of its partitions has one replica in every rack, so that none can move to another rack.
    is_rack_bound: bool,
    loads: [u64; 3],
    /// The partitions that it has or has had in this model.
    pub(super) partitions: Vec<u32>,
}

pub(super) struct ModelPartition {
    pub(super) size_bytes: u64,
    pub(super) topic_index: u32,
    pub(super) index: PartitionIndex,
    /// The position of its first replica.
    first_replica_index: u32,
    replica_count: u16,
    /// Whether the plan may change it.
    pub(super) is_movable: bool,
    is_changed: bool,
}

pub(super) struct ModelTopic<'a> {
    pub(super) topic_view: TopicView<'a>,
    pub(super) partition_range: Range<u32>,
    /// The size of its smallest partition.
    pub(super) partition_bytes_min: u64,
    /// The places of its replicas.
    replica_range: Range<usize>,
    /// The replicas and preferred leaders of each broker; empty for a small topic.
    broker_counts: Vec<[u32; 2]>,
}

pub(super) struct ClusterModel<'a> {
    pub(super) brokers: Vec<ModelBroker>,
    pub(super) partitions: Vec<ModelPartition>,
    pub(super) topics: Vec<ModelTopic<'a>>,
    /// By broker.
    locations: Vec<ReplicaLocation<'a>>,
    replicas: Vec<u32>,
    broker_indexes: HashMap<BrokerId, u32, FxBuildHasher>,
    /// The number of racks with a destination.
    pub(super) rack_count: usize,
    /// The number of destinations when the model was created.
    destination_count: usize,
    ranking: Ranking,
}

impl<'a> ClusterModel<'a> {
    /// The model of these topics.
    pub(super) fn new(
        ctx: &MoveContext<'a>,
        topics: impl Iterator<Item = TopicView<'a>>,
        mut is_movable: impl FnMut(PartitionView<'a>) -> bool,
    ) -> Self {
        let mut model = Self::without_topics(ctx);
        topics.for_each(|topic| model.add_topic(ctx, topic, &mut is_movable));
        for partition in ctx.view.image.reassigning() {
            for broker in partition.adding() {
                let position = model.broker_position(*broker);
                model.reserve_space(
                    position,
                    ctx.sizes.bytes_to_copy(partition_key(partition), *broker),
                );
            }
        }
        model
    }

    fn without_topics(ctx: &MoveContext<'a>) -> Self {
        let image = ctx.view.image;
        let mut model = Self {
            brokers: Vec::new(),
            partitions: Vec::with_capacity(image.counts().partitions),
            topics: Vec::new(),
            locations: Vec::new(),
            replicas: Vec::with_capacity(
                image.brokers().map(|broker| image.replica_count(broker.id)).sum(),
            ),
            broker_indexes: HashMap::default(),
            rack_count: 0,
            destination_count: 0,
            ranking: Ranking::default(),
        };
        let mut racks = BTreeMap::new();
        for registration in image.brokers() {
            let id = registration.id;
            let percent = ctx.view.settings.yakt_moves_disk_max_percent;
            let position = model.broker_position(id) as usize;
            model.locations[position] = ReplicaLocation::new(image, id);
            let broker = &mut model.brokers[position];
            // Brokers without a rack share one, as in Kafka's placement.
            broker.rack_index = *racks.entry(registration.rack.as_deref()).or_insert(position);
            broker.has_rack = registration.rack.is_some();
            broker.can_accept_replicas = registration.is_active()
                && has_uncordoned_dirs(registration)
                && !image.is_sessionless(id)
                && !ctx.intent.is_leaving(id);
            broker.free_space = ctx.sizes.free_space(id, percent).unwrap_or(broker.free_space);
            broker.partitions.reserve(image.replica_count(id));
        }
        let racks: BTreeSet<_> =
            model.destinations().map(|broker| model.broker(broker).rack_index).collect();
        model.rack_count = racks.len();
        model.destination_count = model.destinations().count();
        model
    }

    fn add_topic(
        &mut self,
        ctx: &MoveContext<'a>,
        view: TopicView<'a>,
        is_movable: &mut impl FnMut(PartitionView<'a>) -> bool,
    ) {
        let first_partition = self.partitions.len() as u32;
        let first_slot = self.replicas.len();
        let bytes = ctx.sizes.of_topic(view.id());
        let mut bytes_min = u64::MAX;
        let factor = ctx.intent.requested_factor(view).map_or(0, |change| change.factor);
        for partition in view.partitions() {
            let size = bytes(partition.index());
            let end = self.replicas.len() + factor;
            self.add_partition(partition, size, is_movable(partition));
            let needs_free_slots = end > self.replicas.len()
                && factor <= self.reachable_factor(self.partitions.len() as u32 - 1);
            if needs_free_slots {
                self.replicas.resize(end, FREE_SLOT);
            }
            bytes_min = bytes_min.min(size);
        }
        let partitions = first_partition..self.partitions.len() as u32;
        let slots = first_slot..self.replicas.len();
        let has_table = slots.len() >= TABLE_REPLICAS_MIN * self.brokers.len();
        let broker_counts = vec![[0; 2]; if has_table { self.brokers.len() } else { 0 }];
        self.topics.push(ModelTopic {
            topic_view: view,
            partition_range: partitions.clone(),
            partition_bytes_min: bytes_min,
            replica_range: slots,
            broker_counts,
        });
        partitions
            .filter(|_| has_table)
            .for_each(|partition| self.update_topic_counts(partition, 1));
    }

    fn add_partition(&mut self, view: PartitionView<'a>, bytes: u64, is_movable: bool) {
        let partition = self.partitions.len() as u32;
        let first_replica = self.replicas.len();
        for id in view.replicas().iter().filter(|id| !view.removing().contains(id)) {
            let position = self.broker_position(*id);
            let broker = &mut self.brokers[position as usize];
            broker.partitions.push(partition);
            broker.add_loads([1, bytes, u64::from(self.replicas.len() == first_replica)]);
            self.replicas.push(position);
        }
        self.partitions.push(ModelPartition {
            size_bytes: bytes,
            topic_index: self.topics.len() as u32,
            index: view.index(),
            first_replica_index: first_replica as u32,
            replica_count: (self.replicas.len() - first_replica) as u16,
            is_movable,
            is_changed: false,
        });
        if !self.has_one_replica_per_rack(partition) {
            for broker in &self.replicas[first_replica..] {
                self.brokers[*broker as usize].is_rack_bound = false;
            }
        }
    }

    fn has_one_replica_per_rack(&self, partition: u32) -> bool {
        let is_only_in_rack = |replica: &u32| {
            let broker = self.broker(*replica);
            broker.can_accept_replicas
                && self.count_other_rack_replicas(partition, *replica, broker.rack_index) == 0
        };
        let replicas = self.replicas(partition);
        replicas.len() == self.rack_count && replicas.iter().all(is_only_in_rack)
    }

    /// Keeps all partitions where they are that have a replica on one of these brokers.
    pub(super) fn pin_broker_partitions(&mut self, is_pinned: impl Fn(BrokerId) -> bool) {
        let pinned_brokers = self.brokers.iter().filter(|broker| is_pinned(broker.id));
        for partition in pinned_brokers.flat_map(|broker| &broker.partitions) {
            self.partitions[*partition as usize].is_movable = false;
        }
    }

    /// Keeps all partitions as they are that the plan has not touched so far.
    pub(super) fn pin_unchanged_partitions(&mut self) {
        self.partitions
            .iter_mut()
            .for_each(|partition| partition.is_movable &= partition.is_changed);
        // Later passes over the brokers then take time only for the others.
        self.brokers.iter_mut().for_each(|broker| broker.partitions.clear());
        for partition in self.changed_partitions().collect::<Vec<_>>() {
            for slot in 0..self.replicas(partition).len() {
                let broker = self.replicas(partition)[slot];
                self.brokers[broker as usize].partitions.push(partition);
            }
        }
    }

    /// Makes these brokers the last choice in their racks.
    pub(super) fn deprioritize_brokers(&mut self, is_avoided: impl Fn(BrokerId) -> bool) {
        let avoided_brokers = self.brokers.iter_mut().filter(|broker| is_avoided(broker.id));
        avoided_brokers.for_each(|broker| broker.add_loads([u64::MAX / 2, u64::MAX / 2, 0]));
    }

    /// The position of a broker. One that is not registered is added, in a rack of its own.
    pub(super) fn broker_position(&mut self, id: BrokerId) -> u32 {
        *self.broker_indexes.entry(id).or_insert_with(|| {
            let unregistered_location =
                ReplicaLocation { rack: None, is_registered: false, is_active: false };
            self.locations.push(unregistered_location);
            self.brokers.push(ModelBroker {
                id,
                rack_index: self.brokers.len(),
                has_rack: false,
                can_accept_replicas: false,
                free_space: FreeSpace { at_once: u64::MAX, in_all: u64::MAX },
                is_rack_bound: true,
                loads: [0; 3],
                partitions: Vec::new(),
            });
            self.brokers.len() as u32 - 1
        })
    }

    pub(super) fn broker(&self, broker: u32) -> &ModelBroker {
        &self.brokers[broker as usize]
    }

    pub(super) fn partition(&self, partition: u32) -> &ModelPartition {
        &self.partitions[partition as usize]
    }

    pub(super) fn partition_view(&self, partition: u32) -> PartitionView<'a> {
        let ModelPartition { topic_index: topic, index, .. } = *self.partition(partition);
        self.topics[topic as usize]
            .topic_view
            .partition(index)
            .expect("the model is made from this topic")
    }

    pub(super) fn partition_key(&self, partition: u32) -> PartitionKey {
        let ModelPartition { topic_index: topic, index, .. } = *self.partition(partition);
        (self.topics[topic as usize].topic_view.id(), index)
    }

    /// The replicas, the preferred leader first.
    pub(super) fn replicas(&self, partition: u32) -> &[u32] {
        let ModelPartition { first_replica_index: first_replica, replica_count: count, .. } =
            *self.partition(partition);
        &self.replicas[first_replica as usize..][..usize::from(count)]
    }

    pub(super) fn broker_load(&self, broker: u32, measure: Measure) -> u64 {
        self.broker(broker).loads[measure as usize]
    }

    /// The replicas that a broker has of a topic.
    pub(super) fn topic_replica_count(&self, topic: u32, broker: u32) -> u32 {
        let topic = &self.topics[topic as usize];
        let count = || {
            self.replicas[topic.replica_range.clone()]
                .iter()
                .map(|replica| u32::from(*replica == broker))
                .sum()
        };
        topic.broker_counts.get(broker as usize).map_or_else(count, |counts| counts[0])
    }

    /// The partitions of a topic that prefer a broker as their leader.
    pub(super) fn topic_leader_count(&self, topic: u32, broker: u32) -> u32 {
        let topic = &self.topics[topic as usize];
        let leads = |partition: &u32| self.replicas(*partition).first() == Some(&broker);
        let count = || topic.partition_range.clone().filter(leads).count() as u32;
        topic.broker_counts.get(broker as usize).map_or_else(count, |counts| counts[1])
    }

    /// The brokers that can get replicas.
    pub(super) fn destinations(&self) -> impl Iterator<Item = u32> + '_ {
        (0..self.brokers.len() as u32).filter(|broker| self.broker(*broker).can_accept_replicas)
    }

    /// The number of replicas that a partition has if it keeps its own, and every destination has one.
    pub(super) fn reachable_factor(&self, partition: u32) -> usize {
        let replicas = self.replicas(partition).iter();
        self.destination_count
            + replicas.filter(|replica| !self.broker(**replica).can_accept_replicas).count()
    }

    /// The mean size of a partition.
    pub(super) fn mean_partition_bytes(&self) -> u64 {
        let sum = self
            .partitions
            .iter()
            .fold(0u64, |sum, partition| sum.saturating_add(partition.size_bytes));
        sum / self.partitions.len().max(1) as u64
    }

    /// The partitions that the plan has touched. Some may be as before.
    pub(super) fn changed_partitions(&self) -> impl Iterator<Item = u32> + '_ {
        (0..self.partitions.len() as u32).filter(|partition| self.partition(*partition).is_changed)
    }

    /// The number of a partition's replicas in this rack, without the one on `except`.
    pub(super) fn count_other_rack_replicas(
        &self,
        partition: u32,
        except: u32,
        rack: usize,
    ) -> usize {
        let other_replicas = self.replicas(partition).iter().filter(|replica| **replica != except);
        other_replicas.filter(|replica| self.broker(**replica).rack_index == rack).count()
    }

    /// What the partition loses if its replica on `from` moves to an active broker of this rack.
    pub(super) fn rack_loss(&self, partition: u32, from: u32, rack: usize) -> Option<RackLoss> {
        // A rack has the position of its first broker.
        let to = ReplicaLocation { is_active: true, ..self.locations[rack] };
        let replicas = self.replicas(partition);
        let locate = |replica: &u32| self.locations[*replica as usize];
        let locations_after =
            replicas.iter().map(|replica| if *replica == from { to } else { locate(replica) });
        rack_spread::rack_loss(replicas.iter().map(locate), locations_after)
    }

    /// Whether this broker has the space for the partition.
    pub(super) fn has_space(&self, partition: u32, broker: u32) -> bool {
        let FreeSpace { at_once, in_all } = self.broker(broker).free_space;
        in_all > 0 && self.partition(partition).size_bytes <= at_once.min(in_all)
    }

    /// Whether a replica may go from this broker to this rack without making the spread of its partition worse.
    pub(super) fn keeps_rack_spread(&self, partition: u32, from: u32, rack: usize) -> bool {
        let source = self.broker(from);
        // A broker without a rack may be in any rack.
        rack == source.rack_index
            || ((self.brokers[rack].has_rack || !source.has_rack)
                && self.count_other_rack_replicas(partition, from, rack)
                    <= self.count_other_rack_replicas(partition, from, source.rack_index))
    }

    /// Moves a replica. The new one takes the place of the old one in the list.
    pub(super) fn move_replica(&mut self, partition: u32, from: u32, to: u32) {
        let Some(slot) = self.replica_slot(partition, from) else { return };
        let entry = &mut self.partitions[partition as usize];
        entry.is_changed = true;
        let bytes = entry.size_bytes;
        let is_first = slot == entry.first_replica_index as usize;
        self.update_topic_counts(partition, -1);
        self.replicas[slot] = to;
        self.update_topic_counts(partition, 1);
        let is_rack_bound = self.broker(from).is_rack_bound;
        self.brokers[to as usize].is_rack_bound &= is_rack_bound;
        self.brokers[to as usize].partitions.push(partition);
        self.reserve_space(to, bytes);
        self.shift_loads(from, to, [1, bytes, u64::from(is_first)]);
    }

    /// Makes this replica the preferred leader.
    pub(super) fn set_preferred_leader(&mut self, partition: u32, broker: u32) {
        let Some(slot) = self.replica_slot(partition, broker) else { return };
        let entry = &mut self.partitions[partition as usize];
        entry.is_changed = true;
        let first_replica = entry.first_replica_index as usize;
        self.update_topic_counts(partition, -1);
        self.replicas.swap(first_replica, slot);
        self.update_topic_counts(partition, 1);
        self.shift_loads(self.replicas[slot], broker, [0, 0, 1]);
    }

    /// Gives a partition other replicas: fewer, or the requested replication factor of its topic if that is reachable.
    pub(super) fn set_replicas(&mut self, partition: u32, replicas: &[u32]) {
        let old_replicas = self.replicas(partition).to_vec();
        let bytes = self.partition(partition).size_bytes;
        self.update_topic_counts(partition, -1);
        let entry = &mut self.partitions[partition as usize];
        (entry.is_changed, entry.replica_count) = (true, replicas.len() as u16);
        let slots = &mut self.replicas[entry.first_replica_index as usize..];
        slots[..old_replicas.len()].fill(FREE_SLOT);
        slots[..replicas.len()].copy_from_slice(replicas);
        self.update_topic_counts(partition, 1);
        for (slot, broker) in old_replicas.iter().enumerate() {
            self.change_loads(*broker, [1, bytes, u64::from(slot == 0)], u64::saturating_sub);
        }
        for (slot, broker) in replicas.iter().enumerate() {
            if !old_replicas.contains(broker) {
                self.reserve_space(*broker, bytes);
            }
            self.change_loads(*broker, [1, bytes, u64::from(slot == 0)], u64::saturating_add);
        }
    }

    /// Adds the replicas of a partition to the table of its topic, or with -1 subtracts them.
    fn update_topic_counts(&mut self, partition: u32, sign: i32) {
        let ModelPartition {
            topic_index: topic,
            first_replica_index: first_replica,
            replica_count: count,
            ..
        } = *self.partition(partition);
        let replicas = &self.replicas[first_replica as usize..][..usize::from(count)];
        for (slot, broker) in replicas.iter().enumerate() {
            if let Some(counts) =
                self.topics[topic as usize].broker_counts.get_mut(*broker as usize)
            {
                let changed_counts = &mut counts[..if slot == 0 { 2 } else { 1 }];
                changed_counts
                    .iter_mut()
                    .for_each(|count| *count = count.saturating_add_signed(sign));
            }
        }
    }

    fn replica_slot(&self, partition: u32, broker: u32) -> Option<usize> {
        let index = self.replicas(partition).iter().position(|replica| *replica == broker)?;
        Some(self.partition(partition).first_replica_index as usize + index)
    }

    fn reserve_space(&mut self, broker: u32, bytes: u64) {
        let space = &mut self.brokers[broker as usize].free_space;
        space.in_all = space.in_all.saturating_sub(bytes);
    }

    fn shift_loads(&mut self, from: u32, to: u32, loads: [u64; 3]) {
        self.change_loads(from, loads, u64::saturating_sub);
        self.change_loads(to, loads, u64::saturating_add);
    }

    fn change_loads(&mut self, broker: u32, deltas: [u64; 3], change: impl Fn(u64, u64) -> u64) {
        self.update_ranking(broker, false);
        let loads = self.brokers[broker as usize].loads.iter_mut().zip(deltas);
        loads.for_each(|(load, delta)| *load = change(*load, delta));
        self.update_ranking(broker, true);
    }
}

impl ModelBroker {
    fn add_loads(&mut self, loads: [u64; 3]) {
        self.loads
            .iter_mut()
            .zip(loads)
            .for_each(|(load, delta)| *load = load.saturating_add(delta));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::moves::sizes::ReplicaSizes;
    use crate::rules::stored_state::move_intent::{FactorChange, MoveIntent};
    use crate::rules::test_cluster::{TestCluster, topic_id};

    #[test]
    fn only_partitions_that_can_reach_the_factor_get_free_slots() {
        let cluster = TestCluster::new()
            .with_brokers(4)
            .with_topic("a", &[&[1], &[4], &[2, 3]])
            .with_fenced_brokers(&[4]);
        let change = FactorChange { topic_id: topic_id("a"), factor: 4, allows_fewer_racks: false };
        let intent =
            MoveIntent { factors: [("a".to_owned(), change)].into(), ..MoveIntent::default() };
        let ctx = MoveContext {
            view: cluster.decision_context(0).view,
            intent: &intent,
            sizes: &ReplicaSizes::default(),
            now: cluster.now,
        };
        let model = ClusterModel::new(&ctx, cluster.image.topics(), |_| true);
        assert_eq!([0, 1, 2].map(|partition| model.reachable_factor(partition)), [3, 4, 3]);
        assert_eq!(model.replicas, [0, 3, FREE_SLOT, FREE_SLOT, FREE_SLOT, 1, 2]);
    }
}
