//! Evens out the replicas of each topic in the model.
//!
//! The broker with the most replicas of a topic gives one to the broker with the fewest, while they differ by more than
//! [`TopicSpread::gap_max`]. Among equal brokers, the sums of all topics decide.

use std::collections::BinaryHeap;

use super::balance::offer_order;
use super::model::{ClusterModel, Measure};

/// From this number on, one replica or leader is so small a part of its topic that a difference of two is accepted.
const LARGE_TOPIC_MIN: u32 = 200;
/// A difference of the mean divided by this is accepted.
const GAP_PART: u32 = 10;

/// The replicas or the preferred leaders of one topic on each broker. Counting a topic takes time for its partitions
/// only, not for all brokers.
pub(super) struct TopicSpread {
    /// By broker.
    counts: Vec<u32>,
    /// The brokers whose count is or was above zero.
    holders: Vec<u32>,
    /// By rack: no ranked destination there has a lower count.
    floors: Vec<u32>,
    /// The racks whose floor is or was above zero.
    raised_floors: Vec<usize>,
    sum: u32,
    destinations: u32,
}

impl TopicSpread {
    pub(super) fn new(model: &ClusterModel<'_>) -> Self {
        Self {
            counts: vec![0; model.brokers.len()],
            holders: Vec::new(),
            floors: vec![0; model.brokers.len()],
            raised_floors: Vec::new(),
            sum: 0,
            destinations: model.destinations().count() as u32,
        }
    }

    /// Begins again with this topic.
    pub(super) fn count(&mut self, model: &ClusterModel<'_>, topic: u32, measure: Measure) {
        self.holders.drain(..).for_each(|it| self.counts[it as usize] = 0);
        self.raised_floors.drain(..).for_each(|it| self.floors[it] = 0);
        self.sum = 0;
        let counted = if measure == Measure::Leaders { 1 } else { usize::MAX };
        for partition in model.topics[topic as usize].partitions.clone() {
            model.replicas(partition).iter().take(counted).for_each(|it| self.add(*it));
        }
    }

    pub(super) fn of(&self, broker: u32) -> u32 {
        self.counts[broker as usize]
    }

    pub(super) fn add(&mut self, broker: u32) {
        if self.of(broker) == 0 {
            self.holders.push(broker);
        }
        self.counts[broker as usize] += 1;
        self.sum += 1;
    }

    pub(super) fn remove(&mut self, model: &ClusterModel<'_>, broker: u32) {
        self.counts[broker as usize] -= 1;
        self.sum -= 1;
        let floor = &mut self.floors[model.broker(broker).rack];
        *floor = self.counts[broker as usize].min(*floor);
    }

    /// The largest difference between two brokers at which the topic counts as even.
    pub(super) fn gap_max(&self) -> u32 {
        (1 + u32::from(self.sum >= LARGE_TOPIC_MIN))
            .max(self.sum / self.destinations.max(1) / GAP_PART)
    }

    /// The destinations that have too many, compared with the one that has the fewest. Call it right after [`Self::count`].
    pub(super) fn crowded(&self, model: &ClusterModel<'_>) -> Vec<u32> {
        let holders = || self.holders.iter().copied().filter(|it| model.broker(*it).accepts);
        let is_on_all = self.holders.len() >= self.destinations as usize
            && holders().count() == self.destinations as usize;
        let fewest = if is_on_all { holders().map(|it| self.of(it)).min().unwrap_or(0) } else { 0 };
        let count_max = fewest + self.gap_max();
        let crowded = self.holders.iter().copied().filter(|it| self.of(*it) > count_max);
        crowded.filter(|it| model.broker(*it).accepts).collect()
    }

    /// The ranked destination with the lowest count below `limit` that is not among the `replicas`, and has the space
    /// for the partition. Among equal ones, that with the lowest load.
    pub(super) fn emptiest(
        &mut self,
        model: &ClusterModel<'_>,
        partition: u32,
        replicas: &[u32],
        limit: u32,
        is_rack_allowed: impl Fn(usize) -> bool,
    ) -> Option<u32> {
        let (mut best, mut found) = ((limit, 0), None);
        for (rack, members) in model.ranked_racks() {
            let (floor, head) = (self.floors[rack], members.first().map_or(0, |(load, _)| *load));
            if (0, head) >= best {
                break;
            }
            if (floor, head) >= best || !is_rack_allowed(rack) {
                continue;
            }
            let mut fewest = u32::MAX;
            for (load, broker) in members {
                if (floor, *load) >= best {
                    fewest = floor;
                    break;
                }
                let count = self.of(*broker);
                fewest = fewest.min(count);
                if (count, *load) < best
                    && !replicas.contains(broker)
                    && model.fits(partition, *broker)
                {
                    (best, found) = ((count, *load), Some(*broker));
                }
            }
            if floor == 0 && fewest > 0 {
                self.raised_floors.push(rack);
            }
            self.floors[rack] = fewest;
        }
        found
    }
}

/// One pass over all topics. Returns whether anything moved.
pub(super) fn even_out_topics(model: &mut ClusterModel<'_>) -> bool {
    model.rank_by(Measure::Replicas, 1);
    let mut counts = TopicSpread::new(model);
    let topics = 0..model.topics.len() as u32;
    topics.filter(|topic| even_out_topic(model, &mut counts, *topic)).count() > 0
}

/// Each replica of a crowded broker is offered once.
fn even_out_topic(model: &mut ClusterModel<'_>, counts: &mut TopicSpread, topic: u32) -> bool {
    counts.count(model, topic, Measure::Replicas);
    let (crowded, gap_max) = (counts.crowded(model), counts.gap_max());
    let Some(crowded_min) = crowded.iter().map(|it| counts.of(*it)).min() else { return false };
    let mut offers = Vec::new();
    let partitions = model.topics[topic as usize].partitions.clone();
    for partition in partitions.filter(|it| model.partition(*it).is_movable) {
        let brokers = model.replicas(partition).iter().filter(|it| counts.of(**it) >= crowded_min);
        offers.extend(brokers.map(|it| (*it, offer_order(*it, partition), partition)));
    }
    offers.sort_unstable();
    let source = |broker: u32| {
        let first = offers.partition_point(|(it, ..)| *it < broker);
        (counts.of(broker), model.load(broker, Measure::Replicas), broker, first)
    };
    let mut sources: BinaryHeap<_> = crowded.into_iter().map(source).collect();
    let mut has_moved = false;
    while let Some((count, _, from, mut next)) = sources.pop() {
        let limit = count.saturating_sub(gap_max);
        while let Some(&(.., partition)) = offers.get(next).filter(|it| it.0 == from && limit > 0) {
            next += 1;
            let keeps_spread = |rack| model.keeps_spread(partition, from, rack);
            if let Some(to) =
                counts.emptiest(model, partition, model.replicas(partition), limit, keeps_spread)
            {
                model.move_replica(partition, from, to);
                counts.remove(model, from);
                counts.add(to);
                sources.push((count - 1, model.load(from, Measure::Replicas), from, next));
                has_moved = true;
                break;
            }
        }
    }
    has_moved
}
