//! Evens out preferred leaders in the model: those of each topic, then the sums, without making a topic less even. Only the
//! order of replicas changes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::balance::{LoadBand, PASSES_MAX, for_each_candidate};
use super::balance_topics::TopicSpread;
use super::model::{ClusterModel, Measure};

/// The search for chains examines at most this many partitions for each partition of the topic.
const CHAIN_STEPS_MAX: usize = 64;

pub(super) fn balance_leaders(model: &mut ClusterModel<'_>) {
    let band = LoadBand::new(model, Measure::Leaders);
    model.rank_destinations(Measure::Leaders, 0);
    let mut counts = TopicSpread::new(model);
    for topic in 0..model.topics.len() as u32 {
        balance_topic_leaders(model, &mut counts, topic);
    }
    let mut index = TopicPartitionIndex::default();
    for _ in 0..PASSES_MAX {
        let mut pass = |allow_relay| balance_total_leaders(model, &mut index, band, allow_relay);
        if !pass(false) && !pass(true) {
            break;
        }
    }
}

fn balance_topic_leaders(model: &mut ClusterModel<'_>, counts: &mut TopicSpread, topic: u32) {
    let partitions = model.topics[topic as usize].partition_range.clone();
    if !partitions.clone().any(|partition| model.partition(partition).is_movable) {
        return;
    }
    let mut has_changed = true;
    for _ in 0..PASSES_MAX {
        counts.recount_topic(model, topic, Measure::Leaders);
        let overloaded_brokers = counts.overloaded_brokers(model);
        if overloaded_brokers.is_empty() {
            return;
        }
        if !std::mem::take(&mut has_changed) {
            return shift_along_chains(model, counts, topic, overloaded_brokers);
        }
        let gap_max = counts.max_allowed_gap();
        for partition in partitions.clone() {
            let Some(&from) = model.replicas(partition).first() else { continue };
            let limit = counts.count_on_broker(from).saturating_sub(gap_max);
            if limit == 0 {
                continue;
            }
            let candidates = eligible_followers(model, partition, from)
                .filter(|broker| counts.count_on_broker(*broker) < limit);
            if let Some(to) = candidates.min_by_key(|broker| {
                (counts.count_on_broker(*broker), model.broker_load(*broker, Measure::Leaders))
            }) {
                move_leader(model, counts, partition, to);
                has_changed = true;
            }
        }
    }
}

/// A broker whose followers all lead enough of the topic passes a partition to one that passes another one on, and so
/// forth, until the chain reaches a broker that leads too few.
fn shift_along_chains(
    model: &mut ClusterModel<'_>,
    counts: &mut TopicSpread,
    topic: u32,
    overloaded_brokers: Vec<u32>,
) {
    let partitions = model.topics[topic as usize].partition_range.clone();
    let mut steps_left = partitions.len() * CHAIN_STEPS_MAX;
    let leader_and_partition =
        |partition: u32| Some((*model.replicas(partition).first()?, partition));
    let mut leaderships: BTreeSet<(u32, u32)> =
        partitions.filter_map(leader_and_partition).collect();
    // No chain from these brokers reaches one with fewer, so none from a broker with a lower count needs them.
    let mut exhausted_brokers = BTreeSet::new();
    let mut sources: BTreeSet<_> = overloaded_brokers
        .into_iter()
        .map(|broker| (Reverse(counts.count_on_broker(broker)), broker))
        .collect();
    while let Some((_, from)) = sources.pop_first().filter(|_| steps_left > 0) {
        let limit = counts.count_on_broker(from).saturating_sub(counts.max_allowed_gap());
        // Each broker that the search has reached, with the partition that it would take.
        let mut visited_brokers = BTreeMap::<u32, u32>::new();
        let mut queue = VecDeque::from([from]);
        let mut end = None;
        while let Some(leader) = queue.pop_front().filter(|_| end.is_none() && limit > 0) {
            for (_, partition) in leaderships.range((leader, 0)..=(leader, u32::MAX)) {
                steps_left = steps_left.saturating_sub(1);
                for next_broker in eligible_followers(model, *partition, leader) {
                    if next_broker != from
                        && !exhausted_brokers.contains(&next_broker)
                        && !visited_brokers.contains_key(&next_broker)
                    {
                        visited_brokers.insert(next_broker, *partition);
                        queue.push_back(next_broker);
                        end = end.or_else(|| {
                            (counts.count_on_broker(next_broker) < limit).then_some(next_broker)
                        });
                    }
                }
                if end.is_some() {
                    break;
                }
            }
        }
        let Some(mut to) = end else {
            exhausted_brokers.extend(visited_brokers.into_keys().chain([from]));
            continue;
        };
        while let Some(&partition) = visited_brokers.get(&to) {
            let leader = model.replicas(partition)[0];
            move_leader(model, counts, partition, to);
            leaderships.remove(&(leader, partition));
            leaderships.insert((to, partition));
            to = leader;
        }
        sources.insert((Reverse(counts.count_on_broker(from)), from));
    }
}

fn move_leader(model: &mut ClusterModel<'_>, counts: &mut TopicSpread, partition: u32, to: u32) {
    counts.decrement_count(model, model.replicas(partition)[0]);
    counts.increment_count(to);
    model.set_preferred_leader(partition, to);
}

/// Finds the partitions that a broker has of one topic. A search of the whole topic for each broker would take time for
/// brokers times partitions. The index stays valid, because no replica moves while leaders are balanced.
#[derive(Default)]
struct TopicPartitionIndex {
    /// The partitions of each broker that was looked up, in ascending order.
    partitions_by_broker: BTreeMap<u32, Vec<u32>>,
}

impl TopicPartitionIndex {
    /// Like the broker's own list, the result can include partitions that the plan has moved away.
    fn partitions(&mut self, model: &ClusterModel<'_>, broker: u32, topic: u32) -> &[u32] {
        let partitions = self.partitions_by_broker.entry(broker).or_insert_with(|| {
            let mut partitions = model.broker(broker).partitions.clone();
            partitions.sort_unstable();
            partitions
        });
        let range = &model.topics[topic as usize].partition_range;
        let position = |limit: u32| partitions.partition_point(|partition| *partition < limit);
        &partitions[position(range.start)..position(range.end)]
    }
}

/// One pass for the sums. With `allow_relay`, a follower that leads enough takes a partition if it can pass another one on.
/// Returns whether anything changed.
fn balance_total_leaders(
    model: &mut ClusterModel<'_>,
    index: &mut TopicPartitionIndex,
    band: LoadBand,
    allow_relay: bool,
) -> bool {
    let mut has_changed = false;
    let mut cannot_relay = BTreeSet::new();
    for_each_candidate(model, Measure::Leaders, band, |model, partition, from| {
        let limit = band.destination_limit(model.broker_load(from, Measure::Leaders), 1);
        let mut step = find_new_leader(model, partition, from, from, limit).map(|to| (to, None));
        let topic = model.partition(partition).topic_index;
        for to in eligible_followers(model, partition, from).filter(|_| allow_relay) {
            if step.is_some() {
                break;
            }
            if cannot_relay.contains(&(to, None)) {
                continue;
            }
            // A follower that has enough of this topic must pass on a partition of the same topic.
            let only_topic = (model.topic_leader_count(topic, to)
                >= model.topic_leader_count(topic, from))
            .then_some(topic);
            if cannot_relay.contains(&(to, only_topic)) {
                continue;
            }
            let relay = |other_partition: u32| {
                let source =
                    if model.partition(other_partition).topic_index == topic { from } else { to };
                Some((other_partition, find_new_leader(model, other_partition, to, source, limit)?))
            };
            let candidates = match only_topic {
                Some(topic) => index.partitions(model, to, topic),
                None => &model.broker(to).partitions,
            };
            let relay_move = candidates.iter().copied().find_map(relay);
            match relay_move {
                Some(_) => step = Some((to, relay_move)),
                None => _ = cannot_relay.insert((to, only_topic)),
            }
        }
        let Some((to, relay)) = step else { return false };
        relay.inspect(|(other_partition, next_broker)| {
            model.set_preferred_leader(*other_partition, *next_broker)
        });
        model.set_preferred_leader(partition, to);
        has_changed = true;
        true
    });
    has_changed
}

/// The follower with the lowest sum below `limit` that leads less of the topic than `source`, which ends with one fewer.
fn find_new_leader(
    model: &ClusterModel<'_>,
    partition: u32,
    leader: u32,
    source: u32,
    limit: u64,
) -> Option<u32> {
    let sum = |broker: &u32| model.broker_load(*broker, Measure::Leaders);
    let topic_leaders =
        |broker| model.topic_leader_count(model.partition(partition).topic_index, broker);
    let candidates =
        eligible_followers(model, partition, leader).filter(|broker| sum(broker) < limit);
    candidates.filter(|broker| topic_leaders(*broker) < topic_leaders(source)).min_by_key(sum)
}

/// The followers that can become the preferred leader of this partition, if `leader` is that now.
fn eligible_followers<'a>(
    model: &'a ClusterModel<'_>,
    partition: u32,
    leader: u32,
) -> impl Iterator<Item = u32> + 'a {
    let followers = match model.replicas(partition) {
        [first, others @ ..]
            if *first == leader
                && model.partition(partition).is_movable
                && model.broker(leader).can_accept_replicas =>
        {
            others
        }
        _ => &[],
    };
    let brokers = &model.brokers;
    followers.iter().copied().filter(move |broker| brokers[*broker as usize].can_accept_replicas)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::moves::MoveContext;
    use crate::moves::sizes::ReplicaSizes;
    use crate::rules::stored_state::move_intent::MoveIntent;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn index_has_the_planned_partitions_of_one_topic_in_ascending_order() {
        let partitions: &[&[i32]] = &[&[2], &[1], &[2], &[2, 1]];
        let cluster = TestCluster::new()
            .with_brokers(2)
            .with_topic("a", partitions)
            .with_topic("b", partitions);
        let ctx = MoveContext {
            view: cluster.decision_context(0).view,
            intent: &MoveIntent::default(),
            sizes: &ReplicaSizes::default(),
            now: cluster.now,
        };
        let mut model = ClusterModel::new(&ctx, cluster.image.topics(), |_| true);
        let [first_broker, second_broker] = [0, 1];
        model.move_replica(0, second_broker, first_broker);
        let mut index = TopicPartitionIndex::default();
        assert_eq!(index.partitions(&model, first_broker, 0), [0, 1, 3]);
        assert_eq!(index.partitions(&model, first_broker, 1), [5, 7]);
    }
}
