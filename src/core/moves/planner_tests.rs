//! Properties of plans for generated clusters, against lower bounds and brute force.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::MoveContext;
use super::planner::{self, MovePlan};
use super::tests::{MB, reported_sizes};
use crate::base::ids::BrokerId;
use crate::rules::stored_state::move_intent::{Decommission, MoveIntent};
use crate::rules::test_cluster::{TestCluster, raw_ids};

/// Brokers 1 and up with their racks, and the partitions of one topic with their sizes.
#[derive(Clone, Debug)]
struct Layout {
    broker_racks: Vec<&'static str>,
    partitions: Vec<(Vec<i32>, u64)>,
    /// The size of each broker's disk; `None`: sizes are unknown.
    disk_bytes: Option<u64>,
}

const LARGE_DISK: Option<u64> = Some(1 << 50);

impl Layout {
    fn plan(&self, intent: &MoveIntent) -> MovePlan {
        let replicas: Vec<&[i32]> =
            self.partitions.iter().map(|(replicas, _)| &replicas[..]).collect();
        let cluster = TestCluster::new().with_racks(&self.broker_racks).with_topic("a", &replicas);
        let size = |_: &str, index: i32| self.partitions[index as usize].1;
        let sizes = self
            .disk_bytes
            .map(|disk| reported_sizes(&cluster, size, |_| vec![disk]))
            .unwrap_or_default();
        let ctx = MoveContext {
            view: cluster.decision_context(0).view,
            intent,
            sizes: &sizes,
            now: cluster.now,
        };
        planner::plan(&ctx, &BTreeSet::new())
    }

    /// The layout after the plan. Checks what holds for every plan.
    fn apply_plan(&self, intent: &MoveIntent) -> (Self, MovePlan) {
        let (mut layout_after, plan) = (self.clone(), self.plan(intent));
        assert_eq!(plan, self.plan(intent), "the same input gives the same plan");
        let mut incoming_bytes = BTreeMap::<i32, u64>::new();
        for planned_move in &plan.moves {
            let (replicas, bytes) = &mut layout_after.partitions[planned_move.partition.1 as usize];
            assert_eq!(*replicas, raw_ids(&planned_move.from), "each partition moves once");
            *replicas = raw_ids(&planned_move.to);
            assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), planned_move.from.len());
            assert!(
                self.rack_count(replicas) >= self.rack_count(&raw_ids(&planned_move.from)),
                "{planned_move:?}"
            );
            assert!(
                self.max_replicas_per_rack(replicas)
                    <= self.max_replicas_per_rack(&raw_ids(&planned_move.from)),
                "{planned_move:?}"
            );
            assert!(!planned_move.adding().any(|broker| intent.is_leaving(broker)));
            planned_move
                .adding()
                .for_each(|broker| *incoming_bytes.entry(broker.0).or_default() += *bytes);
        }
        for (broker, bytes) in incoming_bytes.into_iter().filter(|_| self.disk_bytes.is_some()) {
            let (used_bytes, disk) =
                (self.loads(|bytes| bytes)[broker as usize - 1], self.disk_bytes.unwrap());
            assert!(used_bytes + bytes <= disk - disk / 100 * 20, "broker {broker} is too full");
        }
        (layout_after, plan)
    }

    fn rack_count(&self, replicas: &[i32]) -> usize {
        replicas.iter().map(|id| self.broker_racks[*id as usize - 1]).collect::<BTreeSet<_>>().len()
    }

    fn max_replicas_per_rack(&self, replicas: &[i32]) -> usize {
        let rack = |broker: &i32| self.broker_racks[*broker as usize - 1];
        let in_rack =
            |id| replicas.iter().filter(|other_replica| rack(other_replica) == rack(id)).count();
        replicas.iter().map(in_rack).max().unwrap()
    }

    fn loads(&self, weight: fn(u64) -> u64) -> Vec<u64> {
        let mut loads = vec![0; self.broker_racks.len()];
        for (replicas, bytes) in &self.partitions {
            replicas.iter().for_each(|id| loads[*id as usize - 1] += weight(*bytes));
        }
        loads
    }

    fn max_load(&self, weight: fn(u64) -> u64) -> u64 {
        self.loads(weight).into_iter().max().unwrap()
    }

    /// The lowest possible highest load after broker 1 is emptied, by trying every assignment.
    fn optimal_max_load(&self, weight: fn(u64) -> u64) -> u64 {
        let Some(index) = self.partitions.iter().position(|(replicas, _)| replicas.contains(&1))
        else {
            return self.max_load(weight);
        };
        let free_brokers = (2..=self.broker_racks.len() as i32)
            .filter(|id| !self.partitions[index].0.contains(id));
        let best_load = |to| {
            let mut next_layout = self.clone();
            next_layout.partitions[index]
                .0
                .iter_mut()
                .filter(|id| **id == 1)
                .for_each(|id| *id = to);
            next_layout.optimal_max_load(weight)
        };
        free_brokers.map(best_load).min().unwrap()
    }
}

/// Up to `partitions` partitions on the first `used_brokers` brokers, and `empty_brokers` more brokers.
fn any_layouts(
    used_brokers: usize,
    empty_brokers: usize,
    racks: usize,
    partitions: usize,
) -> impl Strategy<Value = Layout> {
    let brokers: Vec<i32> = (1..=used_brokers as i32).collect();
    let replicas = prop::sample::subsequence(brokers, 1..=3.min(used_brokers - 1)).prop_shuffle();
    let partitions = prop::collection::vec(
        (replicas, (0..100u64).prop_map(|size| size * size * MB)),
        1..=partitions,
    );
    let racks = prop::collection::vec(
        prop::sample::select(&["a", "b", "c"][..racks]),
        used_brokers + empty_brokers,
    );
    (racks, partitions).prop_map(|(broker_racks, partitions)| Layout {
        broker_racks,
        partitions,
        disk_bytes: LARGE_DISK,
    })
}

fn decommission_intent(brokers: &[i32]) -> MoveIntent {
    let decommissions = brokers.iter().map(|id| (BrokerId(*id), Decommission::default())).collect();
    MoveIntent { decommissions, ..MoveIntent::default() }
}

fn rebalance_intent() -> MoveIntent {
    MoveIntent { rebalance: Some(BTreeSet::new()), ..MoveIntent::default() }
}

fn copy_count(plan: &MovePlan) -> u64 {
    plan.moves.iter().map(|planned_move| planned_move.adding().count() as u64).sum()
}

proptest! {
    // The distances from the optimum are measured, not proved, so the clusters are always the same.
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(128) })]

    #[test]
    fn decommission_moves_only_its_brokers_replicas(
        layout in any_layouts(6, 0, 3, 40),
        disk_bytes in prop::option::of(20_000 * MB..200_000 * MB),
    ) {
        let (layout, intent) = (Layout { disk_bytes, ..layout }, decommission_intent(&[1, 2]));
        let (layout_after, plan) = layout.apply_plan(&intent);
        let leaving_replica_count = |layout: &Layout| layout.loads(|_| 1)[..2].iter().sum::<u64>();
        prop_assert_eq!(copy_count(&plan), leaving_replica_count(&layout) - leaving_replica_count(&layout_after));
        prop_assert_eq!(plan.obstacles.is_empty(), leaving_replica_count(&layout_after) == 0);
    }

    #[test]
    fn decommission_never_worsens_rack_spread(
        broker_racks in prop::collection::vec(prop::sample::select(&["a", "b", "c"][..]), 8),
        replicas in prop::collection::vec(prop::sample::subsequence((1..=8).collect::<Vec<i32>>(), 4..=6), 1..10),
    ) {
        let partitions = replicas.into_iter().map(|replicas| (replicas, 0)).collect();
        let (layout_after, plan) = Layout { broker_racks, partitions, disk_bytes: None }.apply_plan(&decommission_intent(&[1, 2]));
        prop_assert_eq!(plan.obstacles.is_empty(), layout_after.loads(|_| 1)[..2] == [0, 0]);
    }

    #[test]
    fn decommission_is_near_optimal(layout in any_layouts(4, 0, 1, 6)) {
        let (layout_after, _) = layout.apply_plan(&decommission_intent(&[1]));
        let best_load = layout.optimal_max_load(|bytes| bytes);
        let moved_partitions = layout.partitions.iter().filter(|(replicas, _)| replicas.contains(&1));
        let largest_bytes = moved_partitions.map(|(_, bytes)| *bytes).max().unwrap_or(0);
        prop_assert!(layout_after.max_load(|bytes| bytes) <= best_load + best_load / 5 + largest_bytes, "{layout_after:?} against {best_load}");
        let (by_count, _) = Layout { disk_bytes: None, ..layout.clone() }.apply_plan(&decommission_intent(&[1]));
        prop_assert!(by_count.max_load(|_| 1) <= layout.optimal_max_load(|_| 1) + 1);
    }

    #[test]
    fn rebalance_by_count_uses_fewest_copies(layout in any_layouts(4, 2, 1, 120)) {
        let layout = Layout { disk_bytes: None, ..layout };
        let (layout_after, plan) = layout.apply_plan(&rebalance_intent());
        let sum: u64 = layout.loads(|_| 1).iter().sum();
        let (min_load, max_load) = (sum / 6 - sum / 6 / 20, sum.div_ceil(6) + sum / 6 / 20);
        prop_assert!(layout_after.loads(|_| 1).iter().all(|load| (min_load..=max_load).contains(load)), "{:?}", layout_after.loads(|_| 1));
        let excess_load: u64 = layout.loads(|_| 1).iter().map(|load| load.saturating_sub(max_load)).sum();
        let missing_load: u64 = layout.loads(|_| 1).iter().map(|load| min_load.saturating_sub(*load)).sum();
        let fewest = excess_load.max(missing_load);
        prop_assert!((fewest..=fewest + fewest.div_ceil(20)).contains(&copy_count(&plan)), "{} for {fewest}", copy_count(&plan));
    }

    #[test]
    fn rebalanced_cluster_needs_no_further_move(layout in any_layouts(5, 1, 3, 60)) {
        let (layout_after, _) = layout.apply_plan(&rebalance_intent());
        prop_assert_eq!(layout_after.plan(&rebalance_intent()).moves, vec![]);
        let racks = layout.rack_count(&[1, 2, 3, 4, 5, 6]);
        for (replicas, _) in &layout_after.partitions {
            prop_assert_eq!(layout_after.rack_count(replicas), racks.min(replicas.len()));
        }
    }

    #[test]
    fn rebalance_respects_peak_load_and_disk_limit(
        layout in any_layouts(4, 2, 1, 60),
        disk in 20_000 * MB..200_000 * MB,
    ) {
        let (layout_after, _) = Layout { disk_bytes: Some(disk), ..layout.clone() }.apply_plan(&rebalance_intent());
        let mean = layout.loads(|bytes| bytes).iter().sum::<u64>() / 6;
        prop_assert!(layout_after.max_load(|bytes| bytes) <= layout.max_load(|bytes| bytes).max(mean + mean / 20 + MB + 1));
    }
}

#[test]
fn new_broker_gets_even_share_of_load() {
    let partition = |index: i32| {
        let replicas = (0..3).map(|position| 1 + (index + position) % 4).collect();
        (replicas, if index < 100 { 900 * MB } else { (index as u64 % 7) * MB })
    };
    let layout = Layout {
        broker_racks: vec!["a"; 5],
        partitions: (0..400).map(partition).collect(),
        disk_bytes: LARGE_DISK,
    };
    let (layout_after, plan) = layout.apply_plan(&rebalance_intent());
    let leaders = (1..=5).map(|id| {
        layout_after.partitions.iter().filter(|(replicas, _)| replicas[0] == id).count() as u64
    });
    for loads in [layout_after.loads(|_| 1), layout_after.loads(|bytes| bytes), leaders.collect()] {
        let mean = loads.iter().sum::<u64>() / 5;
        assert!(loads.iter().all(|load| load.abs_diff(mean) <= mean / 20 + 1), "{loads:?}");
    }
    let needed_load = 1200 / 5 * 95 / 100;
    assert!(copy_count(&plan) <= needed_load * 105 / 100, "{} copies", copy_count(&plan));
}

#[test]
fn unmovable_replica_messages_include_counts_and_cause() {
    let layout = |racks: &[&'static str], replicas: &[i32], disk_bytes| Layout {
        broker_racks: racks.to_vec(),
        partitions: vec![(replicas.to_vec(), 900 * MB); 4],
        disk_bytes,
    };
    let text = |layout: Layout| layout.plan(&decommission_intent(&[1])).obstacles.remove(0).text;
    let prefix = "4 replicas of broker 1 cannot move (a-0, a-1, a-2, …): ";
    let too_few_brokers = text(layout(&["a"; 3], &[1, 2, 3], None));
    assert!(
        too_few_brokers
            .starts_with(&format!("{prefix}the replication factor is 3, and 2 brokers can")),
        "{too_few_brokers}"
    );
    let lone_rack = layout(&["c", "a", "b", "a"], &[1, 2, 3], None);
    assert!(
        text(lone_rack.clone())
            .starts_with(&format!("{prefix}they would be in fewer racks without rack c"))
    );
    let full_disk_text = text(layout(&["a"; 2], &[1], Some(3_000 * MB)));
    assert!(full_disk_text.starts_with(
        "2 replicas of broker 1 cannot move (a-2, a-3): no suitable broker has space for 1.8 GB"
    ));

    let mut intent = decommission_intent(&[1]);
    intent.decommissions.insert(BrokerId(1), Decommission { to: None, allows_fewer_racks: true });
    let plan = lone_rack.plan(&intent);
    assert_eq!((plan.obstacles.len(), copy_count(&plan)), (0, 4));
}

#[test]
fn replacement_broker_gets_all_missing_replicas() {
    let partitions = vec![(vec![1, 2], 0), (vec![2, 1], 0), (vec![1, 4], 0), (vec![4, 2], 0)];
    let mut intent = decommission_intent(&[1]);
    intent
        .decommissions
        .insert(BrokerId(1), Decommission { to: Some(BrokerId(4)), allows_fewer_racks: false });
    let (layout_after, _) =
        Layout { broker_racks: vec!["a"; 4], partitions, disk_bytes: None }.apply_plan(&intent);
    let replicas: Vec<_> =
        layout_after.partitions.into_iter().map(|(replicas, _)| replicas).collect();
    assert_eq!(replicas, [[4, 2], [2, 4], [3, 4], [4, 2]]);
}
