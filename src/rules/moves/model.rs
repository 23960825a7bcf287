//! The assignment of all replicas while a plan is made, in a compact form: 50 bytes for a partition with three replicas.
//!
//! The model begins with the state after all running reassignments. Brokers, racks and partitions are positions in its
//! lists.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::HashMap;
use rustc_hash::FxBuildHasher;

use super::rack_spread::{self, RackLoss, ReplicaLocation};
use super::sizes::FreeSpace;
use super::{MoveContext, PartitionKey, key_of};
use crate::ids::{BrokerId, PartitionIndex};
use crate::image::{PartitionView, TopicView};
use crate::rules::new_partitions::has_uncordoned_dirs;

/// What is spread over the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Measure {
    Replicas,
    Bytes,
    /// Preferred leaders.
    Leaders,
}

pub(super) struct ModelBroker {
    pub(super) id: BrokerId,
    pub(super) rack: usize,
    pub(super) has_rack: bool,
    /// Whether it can get replicas.
    pub(super) accepts: bool,
    /// What is left after all planned copies. Replicas that leave free nothing, because brokers delete them later.
    pub(super) space: FreeSpace,
    /// Whether each of its partitions has one replica in every rack, so that none can move to another rack.
    is_rack_bound: bool,
    loads: [u64; 3],
    /// The partitions that it has or has had in this model.
    pub(super) partitions: Vec<u32>,
}

pub(super) struct ModelPartition {
    pub(super) bytes: u64,
    pub(super) topic: u32,
    pub(super) index: PartitionIndex,
    /// The position of its first replica.
    first: u32,
    count: u16,
    /// Whether the plan may change it.
    pub(super) is_movable: bool,
    is_changed: bool,
}

pub(super) struct ClusterModel<'a> {
    pub(super) brokers: Vec<ModelBroker>,
    pub(super) partitions: Vec<ModelPartition>,
    topics: Vec<TopicView<'a>>,
    /// By broker.
    locations: Vec<ReplicaLocation<'a>>,
    replicas: Vec<u32>,
    positions: HashMap<BrokerId, u32, FxBuildHasher>,
    /// The number of racks with a destination.
    rack_count: usize,
    ranking: Ranking,
}

/// The possible destinations in ascending order of one measure.
struct Ranking {
    measure: Measure,
    /// Brokers with less space are left out.
    space_min: u64,
    /// The brokers of each rack.
    racks: Vec<BTreeSet<(u64, u32)>>,
    /// The first broker of each rack.
    heads: BTreeSet<(u64, u32)>,
}

impl<'a> ClusterModel<'a> {
    /// The model of these topics. `is_movable` is asked for partitions that are not being reassigned.
    pub(super) fn of(
        ctx: &MoveContext<'a>,
        topics: impl Iterator<Item = TopicView<'a>>,
        mut is_movable: impl FnMut(PartitionView<'a>) -> bool,
    ) -> Self {
        let mut model = Self::of_brokers(ctx);
        for topic in topics {
            model.topics.push(topic);
            let bytes = ctx.sizes.of_topic(topic.id());
            for partition in topic.partitions() {
                let is_movable = !partition.is_reassigning() && is_movable(partition);
                model.add_partition(partition, bytes(partition.index()), is_movable);
            }
        }
        for partition in ctx.view.image.reassigning() {
            for broker in partition.adding() {
                let position = model.position(*broker);
                model.reserve(position, ctx.sizes.bytes_to_copy(key_of(partition), *broker));
            }
        }
        model
    }

    fn of_brokers(ctx: &MoveContext<'a>) -> Self {
        let image = ctx.view.image;
        let ranking = Ranking {
            measure: Measure::Replicas,
            space_min: 0,
            racks: Vec::new(),
            heads: BTreeSet::new(),
        };
        let mut model = Self {
            brokers: Vec::new(),
            partitions: Vec::with_capacity(image.counts().partitions),
            topics: Vec::new(),
            locations: Vec::new(),
            replicas: Vec::with_capacity(
                image.brokers().map(|it| image.replica_count(it.id)).sum(),
            ),
            positions: HashMap::default(),
            rack_count: 0,
            ranking,
        };
        let mut racks = BTreeMap::new();
        for registration in image.brokers() {
            let (id, percent) = (registration.id, ctx.view.settings.yakt_moves_disk_max_percent);
            let position = model.position(id) as usize;
            model.locations[position] = ReplicaLocation::of(image, id);
            let broker = &mut model.brokers[position];
            // Brokers without a rack share one, as in Kafka's placement.
            broker.rack = *racks.entry(registration.rack.as_deref()).or_insert(position);
            broker.has_rack = registration.rack.is_some();
            broker.accepts = registration.is_active()
                && has_uncordoned_dirs(registration)
                && !image.is_sessionless(id)
                && !ctx.intent.is_leaving(id);
            broker.space = ctx.sizes.free_space(id, percent).unwrap_or(broker.space);
            broker.partitions.reserve(image.replica_count(id));
        }
        let racks: BTreeSet<_> = model.destinations().map(|it| model.broker(it).rack).collect();
        model.rack_count = racks.len();
        model
    }

    fn add_partition(&mut self, view: PartitionView<'a>, bytes: u64, is_movable: bool) {
        let (partition, first) = (self.partitions.len() as u32, self.replicas.len());
        for id in view.replicas().iter().filter(|id| !view.removing().contains(id)) {
            let position = self.position(*id);
            let broker = &mut self.brokers[position as usize];
            broker.partitions.push(partition);
            broker.add([1, bytes, u64::from(self.replicas.len() == first)]);
            self.replicas.push(position);
        }
        self.partitions.push(ModelPartition {
            bytes,
            topic: self.topics.len() as u32 - 1,
            index: view.index(),
            first: first as u32,
            count: (self.replicas.len() - first) as u16,
            is_movable,
            is_changed: false,
        });
        if !self.is_once_in_every_rack(partition) {
            for broker in &self.replicas[first..] {
                self.brokers[*broker as usize].is_rack_bound = false;
            }
        }
    }

    fn is_once_in_every_rack(&self, partition: u32) -> bool {
        let is_alone = |it: &u32| {
            let broker = self.broker(*it);
            broker.accepts && self.others_in_rack(partition, *it, broker.rack) == 0
        };
        let replicas = self.replicas(partition);
        replicas.len() == self.rack_count && replicas.iter().all(is_alone)
    }

    /// Keeps all partitions where they are that have a replica on one of these brokers.
    pub(super) fn pin_partitions_on(&mut self, is_pinned: impl Fn(BrokerId) -> bool) {
        let pinned = self.brokers.iter().filter(|it| is_pinned(it.id));
        for partition in pinned.flat_map(|it| &it.partitions) {
            self.partitions[*partition as usize].is_movable = false;
        }
    }

    /// Makes these brokers the last choice in their racks.
    pub(super) fn avoid(&mut self, is_avoided: impl Fn(BrokerId) -> bool) {
        let avoided = self.brokers.iter_mut().filter(|it| is_avoided(it.id));
        avoided.for_each(|it| it.add([u64::MAX / 2; 3]));
    }

    /// The position of a broker. One that is not registered is added, in a rack of its own.
    pub(super) fn position(&mut self, id: BrokerId) -> u32 {
        *self.positions.entry(id).or_insert_with(|| {
            let unregistered =
                ReplicaLocation { rack: None, is_registered: false, is_active: false };
            self.locations.push(unregistered);
            self.brokers.push(ModelBroker {
                id,
                rack: self.brokers.len(),
                has_rack: false,
                accepts: false,
                space: FreeSpace { at_once: u64::MAX, in_all: u64::MAX },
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

    pub(super) fn view(&self, partition: u32) -> PartitionView<'a> {
        let ModelPartition { topic, index, .. } = *self.partition(partition);
        self.topics[topic as usize].partition(index).expect("the model is made from this topic")
    }

    pub(super) fn key(&self, partition: u32) -> PartitionKey {
        let ModelPartition { topic, index, .. } = *self.partition(partition);
        (self.topics[topic as usize].id(), index)
    }

    /// The replicas, the preferred leader first.
    pub(super) fn replicas(&self, partition: u32) -> &[u32] {
        let ModelPartition { first, count, .. } = *self.partition(partition);
        &self.replicas[first as usize..][..usize::from(count)]
    }

    pub(super) fn load(&self, broker: u32, measure: Measure) -> u64 {
        self.broker(broker).loads[measure as usize]
    }

    /// The brokers that can get replicas.
    pub(super) fn destinations(&self) -> impl Iterator<Item = u32> + '_ {
        (0..self.brokers.len() as u32).filter(|broker| self.broker(*broker).accepts)
    }

    /// The mean size of a partition.
    pub(super) fn mean_bytes(&self) -> u64 {
        let sum = self.partitions.iter().fold(0u64, |sum, it| sum.saturating_add(it.bytes));
        sum / self.partitions.len().max(1) as u64
    }

    /// The partitions that the plan has touched. Some may be as before.
    pub(super) fn changed(&self) -> impl Iterator<Item = u32> + '_ {
        (0..self.partitions.len() as u32).filter(|it| self.partition(*it).is_changed)
    }

    /// The number of a partition's replicas in this rack, without the one on `except`.
    pub(super) fn others_in_rack(&self, partition: u32, except: u32, rack: usize) -> usize {
        let others = self.replicas(partition).iter().filter(|it| **it != except);
        others.filter(|it| self.broker(**it).rack == rack).count()
    }

    /// What the partition loses if its replica on `from` moves to an active broker of this rack.
    pub(super) fn rack_loss(&self, partition: u32, from: u32, rack: usize) -> Option<RackLoss> {
        // A rack has the position of its first broker.
        let to = ReplicaLocation { is_active: true, ..self.locations[rack] };
        let (replicas, locate) =
            (self.replicas(partition), |it: &u32| self.locations[*it as usize]);
        let after = replicas.iter().map(|it| if *it == from { to } else { locate(it) });
        rack_spread::loss(replicas.iter().map(locate), after)
    }

    /// The racks with a ranked destination that lacks the partition.
    pub(super) fn free_racks(&self, partition: u32) -> impl Iterator<Item = usize> + '_ {
        let lacks = move |(_, broker): &(u64, u32)| !self.replicas(partition).contains(broker);
        let racks = self.ranking.heads.iter().map(|(_, head)| self.broker(*head).rack);
        racks.filter(move |rack| self.ranking.racks[*rack].iter().any(lacks))
    }

    /// Whether this broker has the space for the partition.
    pub(super) fn fits(&self, partition: u32, broker: u32) -> bool {
        let FreeSpace { at_once, in_all } = self.broker(broker).space;
        in_all > 0 && self.partition(partition).bytes <= at_once.min(in_all)
    }

    /// Orders the destinations with at least this space by a measure, for [`Self::lightest`].
    pub(super) fn rank_by(&mut self, measure: Measure, space_min: u64) {
        let racks = vec![BTreeSet::new(); self.brokers.len()];
        self.ranking = Ranking { measure, space_min, racks, heads: BTreeSet::new() };
        (0..self.brokers.len() as u32).for_each(|broker| self.rank(broker, true));
    }

    /// The lowest load of a destination.
    pub(super) fn lowest_load(&self) -> Option<u64> {
        self.ranking.heads.first().map(|(load, _)| *load)
    }

    /// The lowest load among the destinations that the replicas of this broker can reach.
    pub(super) fn lowest_reachable_load(&self, from: u32) -> Option<u64> {
        match self.broker(from) {
            it if it.is_rack_bound => self.ranking.racks[it.rack].first().map(|(load, _)| *load),
            _ => self.lowest_load(),
        }
    }

    /// The destination with the lowest load below `limit` that lacks the partition, has the space, and passes both
    /// checks. At most `tries_max` brokers of each rack are tried.
    pub(super) fn lightest(
        &self,
        partition: u32,
        mut limit: u64,
        tries_max: usize,
        is_rack_allowed: impl Fn(usize) -> bool,
        is_broker_allowed: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        let mut best = None;
        for (lowest, head) in &self.ranking.heads {
            let rack = self.broker(*head).rack;
            if *lowest >= limit {
                break;
            }
            if !is_rack_allowed(rack) {
                continue;
            }
            let mut members = self.ranking.racks[rack]
                .iter()
                .take(tries_max)
                .take_while(|(load, _)| *load < limit);
            let found = members.find(|(_, broker)| {
                !self.replicas(partition).contains(broker)
                    && self.fits(partition, *broker)
                    && is_broker_allowed(*broker)
            });
            if let Some((load, broker)) = found {
                (limit, best) = (*load, Some(*broker));
            }
        }
        best
    }

    /// Moves a replica. The new one takes the place of the old one in the list.
    pub(super) fn move_replica(&mut self, partition: u32, from: u32, to: u32) {
        let Some(place) = self.place(partition, from) else { return };
        let it = &mut self.partitions[partition as usize];
        it.is_changed = true;
        let (bytes, is_first) = (it.bytes, place == it.first as usize);
        self.replicas[place] = to;
        let is_rack_bound = self.broker(from).is_rack_bound;
        self.brokers[to as usize].is_rack_bound &= is_rack_bound;
        self.brokers[to as usize].partitions.push(partition);
        self.reserve(to, bytes);
        self.shift_loads(from, to, [1, bytes, u64::from(is_first)]);
    }

    /// Makes this replica the preferred leader.
    pub(super) fn prefer(&mut self, partition: u32, broker: u32) {
        let Some(place) = self.place(partition, broker) else { return };
        let it = &mut self.partitions[partition as usize];
        it.is_changed = true;
        let first = it.first as usize;
        self.replicas.swap(first, place);
        self.shift_loads(self.replicas[place], broker, [0, 0, 1]);
    }

    fn place(&self, partition: u32, broker: u32) -> Option<usize> {
        let at = self.replicas(partition).iter().position(|it| *it == broker)?;
        Some(self.partition(partition).first as usize + at)
    }

    fn reserve(&mut self, broker: u32, bytes: u64) {
        let space = &mut self.brokers[broker as usize].space;
        space.in_all = space.in_all.saturating_sub(bytes);
    }

    fn shift_loads(&mut self, from: u32, to: u32, loads: [u64; 3]) {
        self.rank(from, false);
        self.rank(to, false);
        let source = self.brokers[from as usize].loads.iter_mut().zip(loads);
        source.for_each(|(load, less)| *load = load.saturating_sub(less));
        self.brokers[to as usize].add(loads);
        self.rank(from, true);
        self.rank(to, true);
    }

    /// Adds a broker to the ranking if it belongs there, or removes it.
    fn rank(&mut self, broker: u32, is_added: bool) {
        let (it, ranking) = (&self.brokers[broker as usize], &mut self.ranking);
        let Some(members) = ranking.racks.get_mut(it.rack) else { return };
        let (entry, head) =
            ((it.loads[ranking.measure as usize], broker), members.first().copied());
        if is_added && it.accepts && it.space.in_all >= ranking.space_min {
            members.insert(entry);
        } else {
            members.remove(&entry);
        }
        if head != members.first().copied() {
            head.inspect(|head| _ = ranking.heads.remove(head));
            ranking.heads.extend(members.first());
        }
    }
}

impl ModelBroker {
    fn add(&mut self, loads: [u64; 3]) {
        self.loads.iter_mut().zip(loads).for_each(|(load, more)| *load = load.saturating_add(more));
    }
}
