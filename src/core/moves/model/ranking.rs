//! Finds the destination with the lowest load, without looking at all brokers.

use std::collections::BTreeSet;

use super::{ClusterModel, Measure};

/// The possible destinations in ascending order of one measure.
#[derive(Default)]
pub(super) struct Ranking {
    measure: Measure,
    /// Brokers with less space are left out.
    free_bytes_min: u64,
    /// The brokers of each rack.
    brokers_by_rack: Vec<BTreeSet<(u64, u32)>>,
    /// The first broker of each rack.
    first_rack_brokers: BTreeSet<(u64, u32)>,
}

impl ClusterModel<'_> {
    /// Orders the destinations with at least this space by a measure, for [`Self::least_loaded_broker`].
    pub(in super::super) fn rank_destinations(&mut self, measure: Measure, free_bytes_min: u64) {
        let brokers_by_rack = vec![BTreeSet::new(); self.brokers.len()];
        self.ranking = Ranking {
            measure,
            free_bytes_min,
            brokers_by_rack,
            first_rack_brokers: BTreeSet::new(),
        };
        (0..self.brokers.len() as u32).for_each(|broker| self.update_ranking(broker, true));
    }

    /// The racks with a ranked destination, each with its destinations and their loads. Both are in ascending order.
    pub(in super::super) fn ranked_racks(
        &self,
    ) -> impl Iterator<Item = (usize, &BTreeSet<(u64, u32)>)> {
        let racks =
            self.ranking.first_rack_brokers.iter().map(|(_, head)| self.broker(*head).rack_index);
        racks.map(|rack| (rack, &self.ranking.brokers_by_rack[rack]))
    }

    /// The racks with a ranked destination that lacks the partition.
    pub(in super::super) fn racks_without_replica(
        &self,
        partition: u32,
    ) -> impl Iterator<Item = usize> + '_ {
        let lacks = move |(_, broker): &(u64, u32)| !self.replicas(partition).contains(broker);
        let racks =
            self.ranking.first_rack_brokers.iter().map(|(_, head)| self.broker(*head).rack_index);
        racks.filter(move |rack| self.ranking.brokers_by_rack[*rack].iter().any(lacks))
    }

    /// The lowest load of a destination.
    pub(in super::super) fn lowest_load(&self) -> Option<u64> {
        self.ranking.first_rack_brokers.first().map(|(load, _)| *load)
    }

    /// The lowest load among the destinations that the replicas of this broker can reach.
    pub(in super::super) fn lowest_reachable_load(&self, from: u32) -> Option<u64> {
        match self.broker(from) {
            source if source.is_rack_bound => {
                self.ranking.brokers_by_rack[source.rack_index].first().map(|(load, _)| *load)
            }
            _ => self.lowest_load(),
        }
    }

    /// The destination with the lowest load below `limit` that lacks the partition, has the space, and passes both
    /// checks. At most `tries_max` brokers of each rack are tried.
    pub(in super::super) fn least_loaded_broker(
        &self,
        partition: u32,
        mut limit: u64,
        tries_max: usize,
        is_rack_allowed: impl Fn(usize) -> bool,
        is_broker_allowed: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        let mut best_candidate = None;
        for (lowest_load, head) in &self.ranking.first_rack_brokers {
            let rack = self.broker(*head).rack_index;
            if *lowest_load >= limit {
                break;
            }
            if !is_rack_allowed(rack) {
                continue;
            }
            let mut members = self.ranking.brokers_by_rack[rack]
                .iter()
                .take(tries_max)
                .take_while(|(load, _)| *load < limit);
            let candidate = members.find(|(_, broker)| {
                !self.replicas(partition).contains(broker)
                    && self.has_space(partition, *broker)
                    && is_broker_allowed(*broker)
            });
            if let Some((load, broker)) = candidate {
                (limit, best_candidate) = (*load, Some(*broker));
            }
        }
        best_candidate
    }

    /// Adds a broker to the ranking if it belongs there, or removes it.
    pub(super) fn update_ranking(&mut self, broker: u32, is_added: bool) {
        let state = &self.brokers[broker as usize];
        let ranking = &mut self.ranking;
        let Some(members) = ranking.brokers_by_rack.get_mut(state.rack_index) else { return };
        let entry = (state.loads[ranking.measure as usize], broker);
        let head = members.first().copied();
        if is_added
            && state.can_accept_replicas
            && state.free_space.in_all >= ranking.free_bytes_min
        {
            members.insert(entry);
        } else {
            members.remove(&entry);
        }
        if head != members.first().copied() {
            head.inspect(|head| _ = ranking.first_rack_brokers.remove(head));
            ranking.first_rack_brokers.extend(members.first());
        }
    }
}
