//! Evens out racks, replicas, bytes and preferred leaders in the model, with few moves.
//!
//! The goals have a fixed order, and no move worsens an earlier goal, so replicas never move back and forth: racks, then
//! bytes, then the number of replicas, then leaders. For each measure, the broker with the highest load gives a replica
//! to the one with the lowest, while one of the two is more than 5% from the mean. A broker offers its replicas in an order
//! that alternates between topics, so a new broker gets a share of each.

use std::collections::{BTreeSet, BinaryHeap};

use super::model::{ClusterModel, Measure};

/// A load may differ from the mean by the mean divided by this.
const TOLERANCE_PART: u64 = 20;
/// A smaller difference of bytes is no reason to move.
const TOLERANCE_BYTES_MIN: u64 = 1_000_000;
/// Most passes over all measures. A pass without a move ends the plan earlier.
const PASSES_MAX: usize = 16;
/// Most brokers of a rack that are tried for one replica. A partition that is too large for them would otherwise be
/// offered to all.
const TRIES_MAX: usize = 8;
/// 2^32 divided by the golden ratio. Its multiples are spread evenly over the range of `u32`.
const GOLDEN: u32 = 0x9E37_79B9;

/// The loads that need no correction.
#[derive(Clone, Copy)]
struct LoadBand {
    low: u64,
    high: u64,
    /// Two loads that differ by at most this much count as equal.
    tolerance: u64,
}

impl LoadBand {
    fn of(model: &ClusterModel<'_>, measure: Measure) -> Self {
        let sum =
            model.destinations().map(|it| model.load(it, measure)).fold(0, u64::saturating_add);
        let count = model.destinations().count().max(1) as u64;
        let least = if measure == Measure::Bytes { TOLERANCE_BYTES_MIN } else { 0 };
        let tolerance = (sum / count / TOLERANCE_PART).max(least);
        let high = sum.div_ceil(count).saturating_add(tolerance);
        Self { low: (sum / count).saturating_sub(tolerance), high, tolerance }
    }

    /// The load below which a broker should take `weight` from one with this load. The two come closer by at least a
    /// quarter of the weight.
    fn limit(self, load: u64, weight: u64) -> u64 {
        let closer = load.saturating_sub(self.tolerance.max(weight + weight / 8));
        if load > self.high { closer } else { closer.min(self.low) }
    }

    /// Whether moving `weight` between two loads takes neither further out of the band than the other was.
    fn allows(self, from: u64, to: u64, weight: u64) -> bool {
        let after = (from.saturating_sub(weight), to.saturating_add(weight));
        weight == 0 || after.1 <= from || (after.0 >= self.low && after.1 <= self.high)
    }
}

/// Plans a whole rebalance.
pub(super) fn balance(model: &mut ClusterModel<'_>) {
    spread_over_racks(model);
    // A full broker keeps the lowest load, and would be tried for every replica.
    let space_min = model.mean_bytes().max(1);
    for _ in 0..PASSES_MAX {
        // Replicas first: taken from all topics, they bring most of the bytes along. Brokers below the band come
        // first, because a move from above the band to one of them corrects two brokers.
        let steps =
            [Measure::Replicas, Measure::Bytes].map(|measure| [(measure, true), (measure, false)]);
        let has_moved = steps
            .as_flattened()
            .iter()
            .map(|(measure, fills)| even_out_replicas(model, *measure, *fills, space_min));
        if has_moved.filter(|it| *it).count() == 0 {
            break;
        }
    }
    balance_leaders(model);
}

/// Changes only the order of replicas.
pub(super) fn balance_leaders(model: &mut ClusterModel<'_>) {
    let band = LoadBand::of(model, Measure::Leaders);
    model.rank_by(Measure::Leaders, 0);
    for _ in 0..PASSES_MAX {
        if !even_out_leaders(model, band, false) && !even_out_leaders(model, band, true) {
            break;
        }
    }
}

/// One pass for preferred leaders. With `relays`, a follower that leads enough takes a partition if it can pass another
/// one on. Returns whether anything changed.
fn even_out_leaders(model: &mut ClusterModel<'_>, band: LoadBand, relays: bool) -> bool {
    let (mut has_changed, mut cannot_relay) = (false, BTreeSet::new());
    each_offer(model, Measure::Leaders, band, |model, partition, from| {
        let limit = band.limit(model.load(from, Measure::Leaders), 1);
        let Some(to) = lightest_follower(model, partition, from) else { return false };
        if model.load(to, Measure::Leaders) >= limit {
            if !relays || cannot_relay.contains(&to) {
                return false;
            }
            let relay = model.broker(to).partitions.iter().find_map(|other| {
                let next = lightest_follower(model, *other, to)?;
                (model.load(next, Measure::Leaders) < limit).then_some((*other, next))
            });
            let Some((other, next)) = relay else {
                cannot_relay.insert(to);
                return false;
            };
            model.prefer(other, next);
        }
        model.prefer(partition, to);
        has_changed = true;
        true
    });
    has_changed
}

/// The follower that is preferred least often, if `leader` is the preferred leader of this partition.
fn lightest_follower(model: &ClusterModel<'_>, partition: u32, leader: u32) -> Option<u32> {
    let (first, followers) = model.replicas(partition).split_first()?;
    if *first != leader || !model.partition(partition).is_movable {
        return None;
    }
    let followers = followers.iter().copied().filter(|it| model.broker(*it).accepts);
    followers.min_by_key(|it| model.load(*it, Measure::Leaders))
}

/// Moves replicas out of racks that have two more of a partition than another rack.
fn spread_over_racks(model: &mut ClusterModel<'_>) {
    model.rank_by(Measure::Replicas, 0);
    for partition in 0..model.partitions.len() as u32 {
        // Each move improves the spread, so the number of replicas limits them.
        for _ in 0..model.replicas(partition).len() {
            let Some((from, to)) = rack_repair(model, partition) else { break };
            model.move_replica(partition, from, to);
        }
    }
}

fn rack_repair(model: &ClusterModel<'_>, partition: u32) -> Option<(u32, u32)> {
    let crowding = |it: u32| model.others_in_rack(partition, it, model.broker(it).rack);
    let racked = model.replicas(partition).iter().copied().filter(|it| model.broker(*it).has_rack);
    let crowded = racked.filter(|it| crowding(*it) > 0);
    let from = crowded.max_by_key(|it| (crowding(*it), model.load(*it, Measure::Replicas)))?;
    let mut levels = 0..if model.partition(partition).is_movable { crowding(from) } else { 0 };
    let to = levels.find_map(|level| {
        let is_allowed = |rack| model.others_in_rack(partition, from, rack) == level;
        model.lightest(partition, u64::MAX, usize::MAX, is_allowed, |it| model.broker(it).has_rack)
    });
    Some((from, to?))
}

/// One pass for the number of replicas or for bytes. If it `fills`, only brokers below the band get
/// replicas. Returns whether anything moved.
fn even_out_replicas(
    model: &mut ClusterModel<'_>,
    measure: Measure,
    fills: bool,
    space_min: u64,
) -> bool {
    let (band, bytes_band) = (LoadBand::of(model, measure), LoadBand::of(model, Measure::Bytes));
    let band = if fills { LoadBand { high: u64::MAX, ..band } } else { band };
    model.rank_by(measure, space_min);
    let mut has_moved = false;
    each_offer(model, measure, band, |model, partition, from| {
        let bytes = model.partition(partition).bytes;
        let weight = if measure == Measure::Bytes { bytes } else { 1 };
        let crowding = model.others_in_rack(partition, from, model.broker(from).rack);
        let keeps_spread = |rack: usize| {
            // A broker without a rack may be in any rack.
            let is_known = model.brokers[rack].has_rack || !model.broker(from).has_rack;
            is_known && model.others_in_rack(partition, from, rack) <= crowding
        };
        let keeps_bytes = |to| {
            let load = |broker| model.load(broker, Measure::Bytes);
            measure == Measure::Bytes || bytes_band.allows(load(from), load(to), bytes)
        };
        let limit = if weight == 0 { 0 } else { band.limit(model.load(from, measure), weight) };
        let to = model.lightest(partition, limit, TRIES_MAX, keeps_spread, keeps_bytes);
        has_moved |= to.is_some();
        to.inspect(|to| model.move_replica(partition, from, *to)).is_some()
    });
    has_moved
}

/// Lets the broker with the highest load offer its replicas until `take` takes one, again and again. Each replica is
/// offered once.
fn each_offer(
    model: &mut ClusterModel<'_>,
    measure: Measure,
    band: LoadBand,
    mut take: impl FnMut(&mut ClusterModel<'_>, u32, u32) -> bool,
) {
    let mut sources: BinaryHeap<(u64, u32, usize)> =
        model.destinations().map(|it| (model.load(it, measure), it, 0)).collect();
    while let Some((load, from, mut next)) = sources.pop() {
        let takes_none = |lowest: Option<u64>| lowest.is_none_or(|it| it >= band.limit(load, 1));
        if takes_none(model.lowest_load()) {
            return;
        }
        if measure != Measure::Leaders && takes_none(model.lowest_reachable_load(from)) {
            continue;
        }
        if next == 0 {
            alternate_topics(model, from);
        }
        while let Some(&partition) = model.broker(from).partitions.get(next) {
            next += 1;
            if model.partition(partition).is_movable
                && model.replicas(partition).contains(&from)
                && take(model, partition, from)
            {
                sources.push((model.load(from, measure), from, next));
                break;
            }
        }
    }
}

/// Orders the partitions of a broker so that each part of the list has an equal share of every topic.
fn alternate_topics(model: &mut ClusterModel<'_>, broker: u32) {
    let mut partitions = std::mem::take(&mut model.brokers[broker as usize].partitions);
    // The partitions of a topic have consecutive positions. Each broker begins elsewhere.
    let start = broker.wrapping_mul(GOLDEN).rotate_left(16);
    partitions.sort_unstable_by_key(|it| it.wrapping_mul(GOLDEN).wrapping_add(start));
    model.brokers[broker as usize].partitions = partitions;
}
