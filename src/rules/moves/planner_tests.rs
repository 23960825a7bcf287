//! Properties of plans for generated clusters, against lower bounds and brute force.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::MoveContext;
use super::intent::{Decommission, MoveIntent};
use super::planner::{self, MovePlan};
use super::tests::{MB, measure};
use crate::ids::BrokerId;
use crate::rules::test_cluster::{TestCluster, numbers};

/// Brokers 1 and up with their racks, and the partitions of one topic with their sizes.
#[derive(Clone, Debug)]
struct Layout {
    racks: Vec<&'static str>,
    partitions: Vec<(Vec<i32>, u64)>,
    /// The size of each broker's disk; `None`: sizes are unknown.
    disk: Option<u64>,
}

const LARGE_DISK: Option<u64> = Some(1 << 50);

impl Layout {
    fn plan(&self, intent: &MoveIntent) -> MovePlan {
        let replicas: Vec<&[i32]> = self.partitions.iter().map(|(it, _)| &it[..]).collect();
        let cluster = TestCluster::new().racks(&self.racks).topic("a", &replicas);
        let size = |_: &str, index: i32| self.partitions[index as usize].1;
        let sizes =
            self.disk.map(|disk| measure(&cluster, size, |_| vec![disk])).unwrap_or_default();
        let ctx =
            MoveContext { view: cluster.ctx(0).view, intent, sizes: &sizes, now: cluster.now };
        planner::plan(&ctx, &BTreeSet::new())
    }

    /// The layout after the plan. Checks what holds for every plan.
    fn after(&self, intent: &MoveIntent) -> (Self, MovePlan) {
        let (mut after, plan) = (self.clone(), self.plan(intent));
        assert_eq!(plan, self.plan(intent), "the same input gives the same plan");
        let mut arriving = BTreeMap::<i32, u64>::new();
        for it in &plan.moves {
            let (replicas, bytes) = &mut after.partitions[it.partition.1 as usize];
            assert_eq!(*replicas, numbers(&it.from), "each partition moves once");
            *replicas = numbers(&it.to);
            assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), it.from.len());
            assert!(self.rack_count(replicas) >= self.rack_count(&numbers(&it.from)), "{it:?}");
            assert!(
                self.most_in_one_rack(replicas) <= self.most_in_one_rack(&numbers(&it.from)),
                "{it:?}"
            );
            assert!(!it.adding().any(|broker| intent.is_leaving(broker)));
            it.adding().for_each(|broker| *arriving.entry(broker.0).or_default() += *bytes);
        }
        for (broker, bytes) in arriving.into_iter().filter(|_| self.disk.is_some()) {
            let (used, disk) = (self.loads(|bytes| bytes)[broker as usize - 1], self.disk.unwrap());
            assert!(used + bytes <= disk - disk / 100 * 20, "broker {broker} is too full");
        }
        (after, plan)
    }

    fn rack_count(&self, replicas: &[i32]) -> usize {
        replicas.iter().map(|it| self.racks[*it as usize - 1]).collect::<BTreeSet<_>>().len()
    }

    fn most_in_one_rack(&self, replicas: &[i32]) -> usize {
        let rack = |broker: &i32| self.racks[*broker as usize - 1];
        let in_rack = |it| replicas.iter().filter(|other| rack(other) == rack(it)).count();
        replicas.iter().map(in_rack).max().unwrap()
    }

    fn loads(&self, weight: fn(u64) -> u64) -> Vec<u64> {
        let mut loads = vec![0; self.racks.len()];
        for (replicas, bytes) in &self.partitions {
            replicas.iter().for_each(|it| loads[*it as usize - 1] += weight(*bytes));
        }
        loads
    }

    fn highest(&self, weight: fn(u64) -> u64) -> u64 {
        self.loads(weight).into_iter().max().unwrap()
    }

    /// The lowest possible highest load after broker 1 is emptied, by trying every assignment.
    fn best_without_first(&self, weight: fn(u64) -> u64) -> u64 {
        let Some(at) = self.partitions.iter().position(|(it, _)| it.contains(&1)) else {
            return self.highest(weight);
        };
        let free = (2..=self.racks.len() as i32).filter(|it| !self.partitions[at].0.contains(it));
        let best = |to| {
            let mut next = self.clone();
            next.partitions[at].0.iter_mut().filter(|it| **it == 1).for_each(|it| *it = to);
            next.best_without_first(weight)
        };
        free.map(best).min().unwrap()
    }
}

/// Up to `partitions` partitions on the first `used` brokers, and `empty` more brokers.
fn layouts(
    used: usize,
    empty: usize,
    racks: usize,
    partitions: usize,
) -> impl Strategy<Value = Layout> {
    let brokers: Vec<i32> = (1..=used as i32).collect();
    let replicas = prop::sample::subsequence(brokers, 1..=3.min(used - 1)).prop_shuffle();
    let partitions =
        prop::collection::vec((replicas, (0..100u64).prop_map(|it| it * it * MB)), 1..=partitions);
    let racks =
        prop::collection::vec(prop::sample::select(&["a", "b", "c"][..racks]), used + empty);
    (racks, partitions).prop_map(|(racks, partitions)| Layout {
        racks,
        partitions,
        disk: LARGE_DISK,
    })
}

fn decommission(brokers: &[i32]) -> MoveIntent {
    let decommissions = brokers.iter().map(|it| (BrokerId(*it), Decommission::default())).collect();
    MoveIntent { decommissions, ..MoveIntent::default() }
}

fn rebalance() -> MoveIntent {
    MoveIntent { rebalance: Some(BTreeSet::new()), ..MoveIntent::default() }
}

fn copies(plan: &MovePlan) -> u64 {
    plan.moves.iter().map(|it| it.adding().count() as u64).sum()
}

proptest! {
    // The distances from the optimum are measured, not proved, so the clusters are always the same.
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(128) })]

    #[test]
    fn a_decommission_moves_the_replicas_of_its_brokers_and_no_others(
        layout in layouts(6, 0, 3, 40),
        disk in prop::option::of(20_000 * MB..200_000 * MB),
    ) {
        let (layout, intent) = (Layout { disk, ..layout }, decommission(&[1, 2]));
        let (after, plan) = layout.after(&intent);
        let on_leaving = |it: &Layout| it.loads(|_| 1)[..2].iter().sum::<u64>();
        prop_assert_eq!(copies(&plan), on_leaving(&layout) - on_leaving(&after));
        prop_assert_eq!(plan.obstacles.is_empty(), on_leaving(&after) == 0);
    }

    #[test]
    fn a_decommission_never_puts_more_replicas_into_one_rack(
        racks in prop::collection::vec(prop::sample::select(&["a", "b", "c"][..]), 8),
        replicas in prop::collection::vec(prop::sample::subsequence((1..=8).collect::<Vec<i32>>(), 4..=6), 1..10),
    ) {
        let partitions = replicas.into_iter().map(|it| (it, 0)).collect();
        let (after, plan) = Layout { racks, partitions, disk: None }.after(&decommission(&[1, 2]));
        prop_assert_eq!(plan.obstacles.is_empty(), after.loads(|_| 1)[..2] == [0, 0]);
    }

    #[test]
    fn a_decommission_is_close_to_the_best_assignment(layout in layouts(4, 0, 1, 6)) {
        let (after, _) = layout.after(&decommission(&[1]));
        let best = layout.best_without_first(|bytes| bytes);
        let moved = layout.partitions.iter().filter(|(it, _)| it.contains(&1));
        let largest = moved.map(|(_, bytes)| *bytes).max().unwrap_or(0);
        prop_assert!(after.highest(|bytes| bytes) <= best + best / 5 + largest, "{after:?} against {best}");
        let (by_count, _) = Layout { disk: None, ..layout.clone() }.after(&decommission(&[1]));
        prop_assert!(by_count.highest(|_| 1) <= layout.best_without_first(|_| 1) + 1);
    }

    #[test]
    fn a_rebalance_by_count_is_even_with_the_fewest_copies(layout in layouts(4, 2, 1, 120)) {
        let layout = Layout { disk: None, ..layout };
        let (after, plan) = layout.after(&rebalance());
        let sum: u64 = layout.loads(|_| 1).iter().sum();
        let (low, high) = (sum / 6 - sum / 6 / 20, sum.div_ceil(6) + sum / 6 / 20);
        prop_assert!(after.loads(|_| 1).iter().all(|it| (low..=high).contains(it)), "{:?}", after.loads(|_| 1));
        let above: u64 = layout.loads(|_| 1).iter().map(|it| it.saturating_sub(high)).sum();
        let below: u64 = layout.loads(|_| 1).iter().map(|it| low.saturating_sub(*it)).sum();
        let fewest = above.max(below);
        prop_assert!((fewest..=fewest + fewest.div_ceil(20)).contains(&copies(&plan)), "{} for {fewest}", copies(&plan));
    }

    #[test]
    fn a_rebalanced_cluster_needs_no_further_move(layout in layouts(5, 1, 3, 60)) {
        let (after, _) = layout.after(&rebalance());
        prop_assert_eq!(after.plan(&rebalance()).moves, vec![]);
        let racks = layout.rack_count(&[1, 2, 3, 4, 5, 6]);
        for (replicas, _) in &after.partitions {
            prop_assert_eq!(after.rack_count(replicas), racks.min(replicas.len()));
        }
    }

    #[test]
    fn a_rebalance_never_raises_the_most_bytes_or_overfills_a_disk(
        layout in layouts(4, 2, 1, 60),
        disk in 20_000 * MB..200_000 * MB,
    ) {
        let (after, _) = Layout { disk: Some(disk), ..layout.clone() }.after(&rebalance());
        let mean = layout.loads(|bytes| bytes).iter().sum::<u64>() / 6;
        prop_assert!(after.highest(|bytes| bytes) <= layout.highest(|bytes| bytes).max(mean + mean / 20 + MB + 1));
    }
}

#[test]
fn a_new_broker_gets_its_share_of_bytes_leaders_and_every_range_of_partitions() {
    let partition = |index: i32| {
        let replicas = (0..3).map(|place| 1 + (index + place) % 4).collect();
        (replicas, if index < 100 { 900 * MB } else { (index as u64 % 7) * MB })
    };
    let layout = Layout {
        racks: vec!["a"; 5],
        partitions: (0..400).map(partition).collect(),
        disk: LARGE_DISK,
    };
    let (after, plan) = layout.after(&rebalance());
    let leaders =
        (1..=5).map(|id| after.partitions.iter().filter(|(it, _)| it[0] == id).count() as u64);
    for loads in [after.loads(|_| 1), after.loads(|bytes| bytes), leaders.collect()] {
        let mean = loads.iter().sum::<u64>() / 5;
        assert!(loads.iter().all(|it| it.abs_diff(mean) <= mean / 20 + 1), "{loads:?}");
    }
    let needed = 1200 / 5 * 95 / 100;
    assert!(copies(&plan) <= needed * 105 / 100, "{} copies", copies(&plan));
}

#[test]
fn obstacles_name_their_numbers() {
    let layout = |racks: &[&'static str], replicas: &[i32], disk| Layout {
        racks: racks.to_vec(),
        partitions: vec![(replicas.to_vec(), 900 * MB); 4],
        disk,
    };
    let text = |layout: Layout| layout.plan(&decommission(&[1])).obstacles.remove(0).text;
    let all = "4 replicas of broker 1 cannot move (a-0, a-1, a-2, …): ";
    let few = text(layout(&["a"; 3], &[1, 2, 3], None));
    assert!(
        few.starts_with(&format!("{all}the replication factor is 3, and 2 brokers can")),
        "{few}"
    );
    let lone_rack = layout(&["c", "a", "b", "a"], &[1, 2, 3], None);
    assert!(
        text(lone_rack.clone())
            .starts_with(&format!("{all}they would be in fewer racks without rack c"))
    );
    let full = text(layout(&["a"; 2], &[1], Some(3_000 * MB)));
    assert!(full.starts_with(
        "2 replicas of broker 1 cannot move (a-2, a-3): no suitable broker has space for 1.8 GB"
    ));

    let mut intent = decommission(&[1]);
    intent.decommissions.insert(BrokerId(1), Decommission { to: None, allows_fewer_racks: true });
    let plan = lone_rack.plan(&intent);
    assert_eq!((plan.obstacles.len(), copies(&plan)), (0, 4));
}

#[test]
fn a_replacement_gets_every_replica_that_it_lacks() {
    let partitions = vec![(vec![1, 2], 0), (vec![2, 1], 0), (vec![1, 4], 0), (vec![4, 2], 0)];
    let mut intent = decommission(&[1]);
    intent
        .decommissions
        .insert(BrokerId(1), Decommission { to: Some(BrokerId(4)), allows_fewer_racks: false });
    let (after, _) = Layout { racks: vec!["a"; 4], partitions, disk: None }.after(&intent);
    let replicas: Vec<_> = after.partitions.into_iter().map(|(it, _)| it).collect();
    assert_eq!(replicas, [[4, 2], [2, 4], [3, 4], [4, 2]]);
}
