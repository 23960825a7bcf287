//! Evens out the replicas of each topic in the model.
//!
//! The broker with the most replicas of a topic gives one to the broker with the fewest, while they differ by more than
//! [`TopicSpread::max_allowed_gap`]. Among equal brokers, the sums of all topics decide.

use std::collections::BinaryHeap;

use super::balance::candidate_sort_key;
use super::model::{ClusterModel, Measure};

/// From this number on, one replica or leader is so small a part of its topic that a difference of two is accepted.
const LARGE_TOPIC_MIN: u32 = 200;
/// A difference of the mean divided by this is accepted.
const GAP_DIVISOR: u32 = 10;

/// The replicas or the preferred leaders of one topic on each broker. Counting a topic takes time for its partitions
/// only, not for all brokers.
pub(super) struct TopicSpread {
    /// By broker.
    broker_counts: Vec<u32>,
    /// The brokers whose count is or was above zero.
    counted_brokers: Vec<u32>,
    /// By rack: no ranked destination there has a lower count.
    rack_min_counts: Vec<u32>,
    /// The racks whose floor is or was above zero.
    nonzero_min_racks: Vec<usize>,
    total_count: u32,
    destination_count: u32,
}

impl TopicSpread {
    pub(super) fn new(model: &ClusterModel<'_>) -> Self {
        Self {
            broker_counts: vec![0; model.brokers.len()],
            counted_brokers: Vec::new(),
            rack_min_counts: vec![0; model.brokers.len()],
            nonzero_min_racks: Vec::new(),
            total_count: 0,
            destination_count: model.destinations().count() as u32,
        }
    }

    /// Begins again with this topic.
    pub(super) fn recount_topic(&mut self, model: &ClusterModel<'_>, topic: u32, measure: Measure) {
        self.counted_brokers.drain(..).for_each(|broker| self.broker_counts[broker as usize] = 0);
        self.nonzero_min_racks.drain(..).for_each(|rack| self.rack_min_counts[rack] = 0);
        self.total_count = 0;
        let depth = if measure == Measure::Leaders { 1 } else { usize::MAX };
        for partition in model.topics[topic as usize].partition_range.clone() {
            model
                .replicas(partition)
                .iter()
                .take(depth)
                .for_each(|broker| self.increment_count(*broker));
        }
    }

    pub(super) fn count_on_broker(&self, broker: u32) -> u32 {
        self.broker_counts[broker as usize]
    }

    pub(super) fn increment_count(&mut self, broker: u32) {
        if self.count_on_broker(broker) == 0 {
            self.counted_brokers.push(broker);
        }
        self.broker_counts[broker as usize] += 1;
        self.total_count += 1;
    }

    pub(super) fn decrement_count(&mut self, model: &ClusterModel<'_>, broker: u32) {
        self.broker_counts[broker as usize] -= 1;
        self.total_count -= 1;
        let floor = &mut self.rack_min_counts[model.broker(broker).rack_index];
        *floor = self.broker_counts[broker as usize].min(*floor);
    }

    /// The largest difference between two brokers at which the topic counts as even.
    pub(super) fn max_allowed_gap(&self) -> u32 {
        (1 + u32::from(self.total_count >= LARGE_TOPIC_MIN))
            .max(self.total_count / self.destination_count.max(1) / GAP_DIVISOR)
    }

    /// The destinations that have too many, compared with the one that has the fewest. Call it right after [`Self::recount_topic`].
    pub(super) fn overloaded_brokers(&self, model: &ClusterModel<'_>) -> Vec<u32> {
        let brokers = || {
            self.counted_brokers
                .iter()
                .copied()
                .filter(|broker| model.broker(*broker).can_accept_replicas)
        };
        let is_on_all = self.counted_brokers.len() >= self.destination_count as usize
            && brokers().count() == self.destination_count as usize;
        let min_count = if is_on_all {
            brokers().map(|broker| self.count_on_broker(broker)).min().unwrap_or(0)
        } else {
            0
        };
        let count_max = min_count + self.max_allowed_gap();
        let overloaded_brokers = self
            .counted_brokers
            .iter()
            .copied()
            .filter(|broker| self.count_on_broker(*broker) > count_max);
        overloaded_brokers.filter(|broker| model.broker(*broker).can_accept_replicas).collect()
    }

    /// The ranked destination with the lowest count below `limit` that is not among the `replicas`, and has the space
    /// for the partition. Among equal ones, that with the lowest load.
    pub(super) fn find_destination(
        &mut self,
        model: &ClusterModel<'_>,
        partition: u32,
        replicas: &[u32],
        limit: u32,
        is_rack_allowed: impl Fn(usize) -> bool,
    ) -> Option<u32> {
        let mut best_score = (limit, 0);
        let mut destination = None;
        for (rack, members) in model.ranked_racks() {
            let floor = self.rack_min_counts[rack];
            let head = members.first().map_or(0, |(load, _)| *load);
            if (0, head) >= best_score {
                break;
            }
            if (floor, head) >= best_score || !is_rack_allowed(rack) {
                continue;
            }
            let mut min_count = u32::MAX;
            for (load, broker) in members {
                if (floor, *load) >= best_score {
                    min_count = floor;
                    break;
                }
                let count = self.count_on_broker(*broker);
                min_count = min_count.min(count);
                if (count, *load) < best_score
                    && !replicas.contains(broker)
                    && model.has_space(partition, *broker)
                {
                    (best_score, destination) = ((count, *load), Some(*broker));
                }
            }
            if floor == 0 && min_count > 0 {
                self.nonzero_min_racks.push(rack);
            }
            self.rack_min_counts[rack] = min_count;
        }
        destination
    }
}

/// One pass over all topics. Returns whether anything moved.
pub(super) fn balance_topics(model: &mut ClusterModel<'_>) -> bool {
    model.rank_destinations(Measure::Replicas, 1);
    let mut counts = TopicSpread::new(model);
    let topics = 0..model.topics.len() as u32;
    topics.filter(|topic| balance_topic(model, &mut counts, *topic)).count() > 0
}

/// Each replica of a crowded broker is offered once.
fn balance_topic(model: &mut ClusterModel<'_>, counts: &mut TopicSpread, topic: u32) -> bool {
    counts.recount_topic(model, topic, Measure::Replicas);
    let overloaded_brokers = counts.overloaded_brokers(model);
    let gap_max = counts.max_allowed_gap();
    let Some(min_overloaded_count) =
        overloaded_brokers.iter().map(|broker| counts.count_on_broker(*broker)).min()
    else {
        return false;
    };
    let mut candidates = Vec::new();
    let partitions = model.topics[topic as usize].partition_range.clone();
    for partition in partitions.filter(|partition| model.partition(*partition).is_movable) {
        let brokers = model
            .replicas(partition)
            .iter()
            .filter(|broker| counts.count_on_broker(**broker) >= min_overloaded_count);
        candidates.extend(
            brokers.map(|broker| (*broker, candidate_sort_key(*broker, partition), partition)),
        );
    }
    candidates.sort_unstable();
    let source = |broker: u32| {
        let first_index = candidates.partition_point(|(other_broker, ..)| *other_broker < broker);
        (
            counts.count_on_broker(broker),
            model.broker_load(broker, Measure::Replicas),
            broker,
            first_index,
        )
    };
    let mut sources: BinaryHeap<_> = overloaded_brokers.into_iter().map(source).collect();
    let mut has_moved = false;
    while let Some((count, _, from, mut next_index)) = sources.pop() {
        let limit = count.saturating_sub(gap_max);
        while let Some(&(.., partition)) =
            candidates.get(next_index).filter(|candidate| candidate.0 == from && limit > 0)
        {
            next_index += 1;
            let keeps_spread = |rack| model.keeps_rack_spread(partition, from, rack);
            if let Some(to) = counts.find_destination(
                model,
                partition,
                model.replicas(partition),
                limit,
                keeps_spread,
            ) {
                model.move_replica(partition, from, to);
                counts.decrement_count(model, from);
                counts.increment_count(to);
                sources.push((
                    count - 1,
                    model.broker_load(from, Measure::Replicas),
                    from,
                    next_index,
                ));
                has_moved = true;
                break;
            }
        }
    }
    has_moved
}
