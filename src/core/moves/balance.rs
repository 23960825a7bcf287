//! Evens out racks, topics, replicas, bytes and preferred leaders in the model, with few moves.
//!
//! The goals have a fixed order, and no move worsens an earlier goal, so replicas never move back and forth: racks, then
//! each topic, then bytes, then the number of replicas, then leaders. For the sums, the broker with the highest load gives
//! a replica to the one with the lowest, while one of the two is more than 5% from the mean. The destination must have
//! fewer replicas of that topic, or give a smaller one back.

use std::cell::OnceCell;
use std::collections::BinaryHeap;

use super::balance_leaders::balance_leaders;
use super::balance_topics::balance_topics;
use super::model::{ClusterModel, Measure};

/// A load may differ from the mean by the mean divided by this.
const TOLERANCE_DIVISOR: u64 = 20;
/// A smaller difference of bytes is no reason to move.
const TOLERANCE_BYTES_MIN: u64 = 1_000_000;
/// Most passes over all measures. A pass without a move ends the plan earlier.
pub(super) const PASSES_MAX: usize = 16;
/// Most brokers of a rack that are tried for one replica. A partition that is too large for them would otherwise be
/// offered to all.
const TRIES_MAX: usize = 8;
/// Most partitions of a topic that are examined for one exchange.
const EXCHANGES_MAX: usize = 128;
/// 2^32 divided by the golden ratio. Its multiples are spread evenly over the range of `u32`.
const GOLDEN_RATIO: u32 = 0x9E37_79B9;

/// The loads that need no correction.
#[derive(Clone, Copy)]
pub(super) struct LoadBand {
    min_load: u64,
    max_load: u64,
    /// Two loads that differ by at most this much count as equal.
    tolerance: u64,
}

impl LoadBand {
    pub(super) fn new(model: &ClusterModel<'_>, measure: Measure) -> Self {
        let sum = model
            .destinations()
            .map(|broker| model.broker_load(broker, measure))
            .fold(0, u64::saturating_add);
        let count = model.destinations().count().max(1) as u64;
        let tolerance_min = if measure == Measure::Bytes { TOLERANCE_BYTES_MIN } else { 0 };
        let tolerance = (sum / count / TOLERANCE_DIVISOR).max(tolerance_min);
        let max_load = sum.div_ceil(count).saturating_add(tolerance);
        Self { min_load: (sum / count).saturating_sub(tolerance), max_load, tolerance }
    }

    /// The load below which a broker should take `weight` from one with this load. The two come closer by at least a
    /// quarter of the weight.
    pub(super) fn destination_limit(self, load: u64, weight: u64) -> u64 {
        let threshold = load.saturating_sub(self.tolerance.max(weight + weight / 8));
        if load > self.max_load { threshold } else { threshold.min(self.min_load) }
    }

    /// Whether this load needs no correction.
    pub(super) fn contains(self, load: u64) -> bool {
        (self.min_load..=self.max_load).contains(&load)
    }

    /// Whether moving `weight` between two loads takes neither further out of the band than the other was.
    fn allows_move(self, from: u64, to: u64, weight: u64) -> bool {
        let loads_after = (from.saturating_sub(weight), to.saturating_add(weight));
        weight == 0
            || loads_after.1 <= from
            || (loads_after.0 >= self.min_load && loads_after.1 <= self.max_load)
    }
}

/// Plans a whole rebalance.
pub(super) fn balance_cluster(model: &mut ClusterModel<'_>) {
    spread_over_racks(model);
    // A full broker keeps the lowest load, and would be tried for every replica.
    let space_min = model.mean_partition_bytes().max(1);
    for _ in 0..PASSES_MAX {
        let has_balanced_topics = balance_topics(model);
        // Replicas first: taken from all topics, they bring most of the bytes along. Brokers below the band come
        // first, because a move from above the band to one of them corrects two brokers.
        let steps =
            [Measure::Replicas, Measure::Bytes].map(|measure| [(measure, true), (measure, false)]);
        let has_moved = steps
            .as_flattened()
            .iter()
            .map(|(measure, fill_only)| balance_replicas(model, *measure, *fill_only, space_min));
        if has_moved.filter(|is_moved| *is_moved).count() == 0 && !has_balanced_topics {
            break;
        }
    }
    balance_leaders(model);
}

/// Moves replicas out of racks that have two more of a partition than another rack.
fn spread_over_racks(model: &mut ClusterModel<'_>) {
    model.rank_destinations(Measure::Replicas, 0);
    for partition in 0..model.partitions.len() as u32 {
        // Each move improves the spread, so the number of replicas limits them.
        for _ in 0..model.replicas(partition).len() {
            let Some((from, to)) = find_rack_move(model, partition) else { break };
            model.move_replica(partition, from, to);
        }
    }
}

fn find_rack_move(model: &ClusterModel<'_>, partition: u32) -> Option<(u32, u32)> {
    let same_rack_count = |broker: u32| {
        model.count_other_rack_replicas(partition, broker, model.broker(broker).rack_index)
    };
    let with_rack =
        model.replicas(partition).iter().copied().filter(|broker| model.broker(*broker).has_rack);
    let sharing_rack = with_rack.filter(|broker| same_rack_count(*broker) > 0);
    let from = sharing_rack.max_by_key(|broker| {
        (same_rack_count(*broker), model.broker_load(*broker, Measure::Replicas))
    })?;
    let mut levels =
        0..if model.partition(partition).is_movable { same_rack_count(from) } else { 0 };
    let to = levels.find_map(|level| {
        let is_allowed = |rack| model.count_other_rack_replicas(partition, from, rack) == level;
        model.least_loaded_broker(partition, u64::MAX, usize::MAX, is_allowed, |broker| {
            model.broker(broker).has_rack
        })
    });
    Some((from, to?))
}

/// One pass for the number of replicas or for bytes. With `fill_only`, only brokers below the band get
/// replicas. Returns whether anything moved.
fn balance_replicas(
    model: &mut ClusterModel<'_>,
    measure: Measure,
    fill_only: bool,
    space_min: u64,
) -> bool {
    let band = LoadBand::new(model, measure);
    let bytes_band = LoadBand::new(model, Measure::Bytes);
    let band = if fill_only { LoadBand { max_load: u64::MAX, ..band } } else { band };
    model.rank_destinations(measure, space_min);
    let mut has_moved = false;
    for_each_candidate(model, measure, band, |model, partition, from| {
        let bytes = model.partition(partition).size_bytes;
        let topic = model.partition(partition).topic_index;
        let weight = if measure == Measure::Bytes { bytes } else { 1 };
        let limit = if weight == 0 {
            0
        } else {
            band.destination_limit(model.broker_load(from, measure), weight)
        };
        let source_count = OnceCell::new();
        let is_allowed = |to| {
            let load = |broker| model.broker_load(broker, Measure::Bytes);
            let source_count =
                || *source_count.get_or_init(|| model.topic_replica_count(topic, from));
            (measure == Measure::Bytes || bytes_band.allows_move(load(from), load(to), bytes))
                && model.topic_replica_count(topic, to) < source_count()
        };
        let keeps_spread = |rack| model.keeps_rack_spread(partition, from, rack);
        let target = match model.least_loaded_broker(
            partition,
            limit,
            TRIES_MAX,
            keeps_spread,
            is_allowed,
        ) {
            Some(to) => Some((to, None)),
            None if measure == Measure::Bytes => find_replica_swap(model, band, partition, from)
                .map(|(to, other_partition)| (to, Some(other_partition))),
            None => None,
        };
        let Some((to, other_partition)) = target else { return false };
        model.move_replica(partition, from, to);
        other_partition.inspect(|other_partition| model.move_replica(*other_partition, to, from));
        has_moved = true;
        true
    });
    has_moved
}

/// A broker with fewer bytes that takes this replica, and the smaller partition of the same topic that it gives back.
fn find_replica_swap(
    model: &ClusterModel<'_>,
    band: LoadBand,
    partition: u32,
    from: u32,
) -> Option<(u32, u32)> {
    let bytes = model.partition(partition).size_bytes;
    let load = model.broker_load(from, Measure::Bytes);
    let topic = &model.topics[model.partition(partition).topic_index as usize];
    // Two copies must be worth more than a small difference of sizes.
    let max_exchange_bytes = bytes - bytes / 4;
    if topic.partition_bytes_min >= max_exchange_bytes {
        return None;
    }
    let can_take = |partition, from, to| {
        !model.replicas(partition).contains(&to)
            && model.has_space(partition, to)
            && model.keeps_rack_spread(partition, from, model.broker(to).rack_index)
    };
    // The candidates are spread over the topic, and differ for each partition.
    let step = topic.partition_range.len().div_ceil(EXCHANGES_MAX);
    let other_partitions =
        topic.partition_range.clone().skip(partition as usize % step).step_by(step);
    let is_smaller = |other_partition: &u32| {
        model.partition(*other_partition).is_movable
            && model.partition(*other_partition).size_bytes < max_exchange_bytes
    };
    let replicas = other_partitions.filter(is_smaller).flat_map(|other_partition| {
        model.replicas(other_partition).iter().map(move |to| (*to, other_partition))
    });
    let improves = |(to, other_partition): &(u32, u32)| {
        model.broker(*to).can_accept_replicas
            && model.broker_load(*to, Measure::Bytes)
                < band.destination_limit(load, bytes - model.partition(*other_partition).size_bytes)
            && can_take(partition, from, *to)
            && can_take(*other_partition, *to, from)
    };
    replicas.filter(improves).min_by_key(|(to, other_partition)| {
        (model.broker_load(*to, Measure::Bytes), model.partition(*other_partition).size_bytes)
    })
}

/// Lets the broker with the highest load offer its replicas until `try_move` takes one, again and again. Each replica is
/// offered once.
pub(super) fn for_each_candidate(
    model: &mut ClusterModel<'_>,
    measure: Measure,
    band: LoadBand,
    mut try_move: impl FnMut(&mut ClusterModel<'_>, u32, u32) -> bool,
) {
    let mut sources: BinaryHeap<(u64, u32, usize)> = model
        .destinations()
        .map(|broker| (model.broker_load(broker, measure), broker, 0))
        .collect();
    while let Some((load, from, mut next_index)) = sources.pop() {
        let has_no_destination = |lowest_load: Option<u64>| {
            lowest_load.is_none_or(|lowest_load| lowest_load >= band.destination_limit(load, 1))
        };
        if has_no_destination(model.lowest_load()) {
            return;
        }
        if measure != Measure::Leaders && has_no_destination(model.lowest_reachable_load(from)) {
            continue;
        }
        if next_index == 0 {
            interleave_topics(model, from);
        }
        while let Some(&partition) = model.broker(from).partitions.get(next_index) {
            next_index += 1;
            if model.partition(partition).is_movable
                && model.replicas(partition).contains(&from)
                && try_move(model, partition, from)
            {
                sources.push((model.broker_load(from, measure), from, next_index));
                break;
            }
        }
    }
}

/// Orders the partitions of a broker so that each part of the list has an equal share of every topic.
fn interleave_topics(model: &mut ClusterModel<'_>, broker: u32) {
    let mut partitions = std::mem::take(&mut model.brokers[broker as usize].partitions);
    partitions.sort_unstable_by_key(|partition| candidate_sort_key(broker, *partition));
    model.brokers[broker as usize].partitions = partitions;
}

/// The key by which a broker offers its partitions. It separates consecutive ones, and each broker begins elsewhere.
pub(super) fn candidate_sort_key(broker: u32, partition: u32) -> u32 {
    partition
        .wrapping_mul(GOLDEN_RATIO)
        .wrapping_add(broker.wrapping_mul(GOLDEN_RATIO).rotate_left(16))
}
