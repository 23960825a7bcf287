//! The spread of each topic and of leaders, the options of a rebalance, failed log directories, and what is reported.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::intent::{Decommission, MoveIntent, RebalanceLimits};
use super::planner::{self, MovePlan};
use super::report::MoveState;
use super::scheduler::MoveScheduler;
use super::summary::MoveSummary;
use super::tests::{MB, Operation, reported_sizes};
use super::{MoveContext, has_operation, removal_records};
use crate::api::yakt_only::MovesAction;
use crate::ids::{BrokerId, ConfigResource, Uuid};
use crate::records::{BrokerRegistrationChangeRecord, PartitionChangeRecord};
use crate::rules::broker_changes::change_of;
use crate::rules::test_cluster::{TestCluster, directory_id, raw_ids, topic_id};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Brokers 1 and up with their racks, and topics with the replicas and the size of each partition.
#[derive(Clone, Debug)]
struct TopicLayouts {
    racks: Vec<&'static str>,
    topics: Vec<Vec<(Vec<i32>, u64)>>,
}

impl TopicLayouts {
    fn apply_plan(&self, intent: &MoveIntent) -> (Self, MovePlan) {
        let mut cluster = TestCluster::new().racks(&self.racks);
        for (name, partitions) in NAMES.iter().zip(&self.topics) {
            cluster = cluster.topic(
                name,
                &partitions.iter().map(|(replicas, _)| &replicas[..]).collect::<Vec<_>>(),
            );
        }
        let position = |name: &str| NAMES.iter().position(|other| *other == name).unwrap();
        let size = |name: &str, index: i32| self.topics[position(name)][index as usize].1;
        let sizes = reported_sizes(&cluster, size, |_| vec![1 << 50]);
        let ctx =
            MoveContext { view: cluster.ctx(0).view, intent, sizes: &sizes, now: cluster.now };
        let (mut after, plan) = (self.clone(), planner::plan(&ctx, &BTreeSet::new()));
        for planned in &plan.moves {
            let topic = position(cluster.image.topic(planned.partition.0).unwrap().name());
            after.topics[topic][planned.partition.1 as usize].0 = raw_ids(&planned.to);
        }
        (after, plan)
    }

    /// For each broker, how often it is among the first `depth` replicas of a partition of these topics.
    fn counts(&self, topics: std::ops::Range<usize>, depth: usize) -> Vec<usize> {
        let replicas = self.topics[topics]
            .iter()
            .flatten()
            .flat_map(|(replicas, _)| replicas.iter().take(depth));
        (1..=self.racks.len() as i32)
            .map(|id| replicas.clone().filter(|replica| **replica == id).count())
            .collect()
    }

    fn replicas(&self, topic: usize) -> Vec<usize> {
        self.counts(topic..topic + 1, usize::MAX)
    }

    fn leaders(&self, topic: usize) -> Vec<usize> {
        self.counts(topic..topic + 1, 1)
    }

    fn all_leaders(&self) -> Vec<usize> {
        self.counts(0..self.topics.len(), 1)
    }
}

fn gap(counts: &[usize]) -> usize {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

/// Topics with one replication factor each on the first `used` brokers.
fn layouts(used: i32, racks: &'static [&'static str]) -> impl Strategy<Value = TopicLayouts> {
    let topic = (1..=3usize).prop_flat_map(move |factor| {
        let replicas =
            prop::sample::subsequence((1..=used).collect::<Vec<_>>(), factor).prop_shuffle();
        prop::collection::vec((replicas, (0..40u64).prop_map(|size| size * size * MB)), 1..25)
    });
    prop::collection::vec(topic, 1..=NAMES.len())
        .prop_map(|topics| TopicLayouts { racks: racks.to_vec(), topics })
}

/// An assignment that is as even as Kafka's own.
fn striped(brokers: i32, partitions: i32, factor: i32, bytes: u64) -> Vec<(Vec<i32>, u64)> {
    let shift = |index: i32, position: i32| {
        if position == 0 { 0 } else { 1 + (index / brokers + position - 1) % (brokers - 1) }
    };
    let replicas = |index| {
        (0..factor).map(|position| 1 + (index + shift(index, position)) % brokers).collect()
    };
    (0..partitions).map(|index| (replicas(index), bytes)).collect()
}

fn rebalance(is_leaders_only: bool, excluded: &[&str]) -> MoveIntent {
    let excluded = excluded.iter().map(|topic| (*topic).to_owned()).collect();
    let rebalance_limits = RebalanceLimits { is_leaders_only, excluded };
    MoveIntent { rebalance: Some(BTreeSet::new()), rebalance_limits, ..MoveIntent::default() }
}

fn has_note(plan: &MovePlan, start: &str) -> bool {
    plan.notes.iter().any(|note| note.starts_with(start))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

    #[test]
    fn rebalance_evens_replicas_and_leaders_per_topic(layout in layouts(4, &["a"; 6])) {
        let (after, plan) = layout.apply_plan(&rebalance(false, &[]));
        for topic in 0..layout.topics.len() {
            prop_assert!(gap(&after.replicas(topic)) <= 1, "{:?}", after.replicas(topic));
            prop_assert!(gap(&after.leaders(topic)) <= 1, "{:?}", after.leaders(topic));
        }
        prop_assert!(gap(&after.all_leaders()) <= 1 || has_note(&plan, "Leaders stay uneven"), "{:?}", after.all_leaders());
        prop_assert!(gap(&after.all_leaders()) <= 3, "{:?}", after.all_leaders());
        prop_assert_eq!(after.apply_plan(&rebalance(false, &[])).1.moves, vec![]);
    }

    #[test]
    fn rebalance_never_makes_topic_less_even(layout in layouts(5, &["a", "b", "c", "a", "a", "b"])) {
        // Racks come before topics, so the rebalance starts from partitions that are spread.
        let (mut spread, _) = layout.apply_plan(&rebalance(false, &[]));
        spread.racks.push("c");
        let sizes = spread.topics.iter_mut().flatten().map(|(_, bytes)| bytes);
        sizes.enumerate().for_each(|(index, bytes)| *bytes *= index as u64 % 5);
        let (after, plan) = spread.apply_plan(&rebalance(false, &[]));
        let squares = |counts: Vec<usize>| counts.iter().map(|count| count * count).sum::<usize>();
        for topic in 0..layout.topics.len() {
            prop_assert!(squares(after.replicas(topic)) <= squares(spread.replicas(topic)));
            prop_assert!(gap(&after.replicas(topic)) <= gap(&spread.replicas(topic)));
            prop_assert!(gap(&after.leaders(topic)) <= gap(&spread.leaders(topic)).max(1));
            prop_assert!(gap(&after.replicas(topic)) <= 1 || has_note(&plan, "Replicas of"), "{:?}", plan.notes);
        }
    }

    #[test]
    fn leader_rebalance_copies_nothing_and_skips_excluded(layout in layouts(4, &["a"; 4])) {
        let (after, plan) = layout.apply_plan(&rebalance(true, &["a"]));
        prop_assert!(plan.moves.iter().all(|planned| planned.is_leader_change()));
        prop_assert_eq!(&after.topics[0], &layout.topics[0]);
        prop_assert_eq!(&layout.apply_plan(&rebalance(false, &["a"])).0.topics[0], &layout.topics[0]);
        for topic in 1..layout.topics.len() {
            prop_assert!(gap(&after.leaders(topic)) <= gap(&layout.leaders(topic)));
            prop_assert!(gap(&after.leaders(topic)) <= 1 || has_note(&plan, "Leaders of"));
        }
    }

    #[test]
    fn decommission_keeps_leaders_balanced(
        brokers in 4..8i32,
        topics in prop::collection::vec((1..5i32, 2..=3i32, 1..50u64), 1..5),
    ) {
        let topic = |(rounds, factor, size)| striped(brokers, rounds * brokers, factor, size * MB);
        let layout = TopicLayouts { racks: vec!["a"; brokers as usize], topics: topics.into_iter().map(topic).collect() };
        let decommissions = [(BrokerId(1), Decommission::default())].into();
        let (after, plan) = layout.apply_plan(&MoveIntent { decommissions, ..MoveIntent::default() });
        prop_assert!(plan.moves.iter().all(|planned| planned.from.contains(&BrokerId(1))));
        let leaders = after.all_leaders().split_off(1);
        prop_assert!(gap(&leaders) <= 2, "{leaders:?}");
    }
}

#[test]
fn new_broker_gets_share_of_each_topic() {
    let topics =
        vec![striped(3, 12, 3, 8_000 * MB), striped(3, 12, 2, 16_000 * MB), striped(3, 3, 1, MB)];
    let (after, plan) =
        TopicLayouts { racks: vec!["a"; 4], topics }.apply_plan(&rebalance(false, &[]));
    assert_eq!((after.replicas(0), after.leaders(0)), (vec![9; 4], vec![3; 4]));
    assert_eq!((after.replicas(1), after.leaders(1)), (vec![6; 4], vec![3; 4]));
    assert_eq!((gap(&after.replicas(2)), plan.notes), (1, vec![]));
}

#[test]
fn topic_leaders_are_balanced_despite_even_totals() {
    let topics = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
        .map(|replicas| vec![(replicas.to_vec(), MB); 50])
        .to_vec();
    let (after, _) =
        TopicLayouts { racks: vec!["a"; 3], topics }.apply_plan(&rebalance(false, &[]));
    assert_eq!([0, 1, 2].map(|topic| gap(&after.leaders(topic))), [1; 3]);
    assert!(gap(&after.all_leaders()) <= 2, "{:?}", after.all_leaders());
}

#[test]
fn plan_reports_remaining_imbalance() {
    let notes = |racks: &[&'static str], partitions| {
        TopicLayouts { racks: racks.to_vec(), topics: vec![partitions] }
            .apply_plan(&rebalance(false, &[]))
            .1
            .notes
    };
    let racks = notes(&["a", "b", "b"], vec![(vec![1, 2], 0); 12]);
    assert!(
        racks[0].starts_with(
            "Replicas stay uneven, from 6 on broker 2 to 12 on broker 1: the racks have different"
        ),
        "{racks:?}"
    );
    assert!(racks[1].starts_with("Replicas of 1 topic stay uneven (a): the racks"), "{racks:?}");
    assert_eq!(
        notes(&["a", "a"], vec![(vec![1], 900 * MB), (vec![2], MB)]),
        [
            "Bytes stay uneven, from 1.0 MB on broker 2 to 900.0 MB on broker 1: partitions are too large to be divided more evenly"
        ]
    );
}

/// A second log directory of broker 3 has failed with its replicas of the first partitions of topic `a`.
fn with_failed_directory(brokers: i32, offline: i32) -> Operation {
    let mut cluster = TestCluster::new().brokers(brokers).topic("a", &[&[1, 2, 3][..]; 8]);
    let change = change_of(cluster.image.broker(BrokerId(3)).unwrap());
    cluster.write([BrokerRegistrationChangeRecord { log_dirs: vec![directory_id(3)], ..change }]);
    for partition_id in 0..offline {
        cluster = cluster.partition("a", partition_id, &[1, 2], 1, &[]);
        let directories = Some(vec![directory_id(1), directory_id(2), Uuid::from_u128(777)]);
        cluster.write([PartitionChangeRecord {
            topic_id: topic_id("a"),
            partition_id,
            directories,
            ..Default::default()
        }]);
    }
    let mut op = Operation::new(cluster);
    op.request(MovesAction::Rebalance(Vec::new()), None);
    op
}

#[test]
fn rebalance_replaces_replicas_in_failed_log_dir() {
    let mut op = with_failed_directory(4, 3);
    let notes = op.round().notes;
    assert!(
        notes.iter().any(|note| note.ends_with("3. The plan replaces 3 of 3 replicas there")),
        "{notes:?}"
    );
    assert_eq!(
        (op.finish().state, op.cluster.image.counts().under_replicated),
        (MoveState::Idle, 0)
    );
    assert!((0..3).all(|index| !op.replicas(index).contains(&3)));

    let last = with_failed_directory(3, 2).finish().last.unwrap();
    assert!(
        last.notes
            .iter()
            .any(|note| note
                .starts_with("Replicas stay offline in a failed log directory (a-0, a-1)")),
        "{last:?}"
    );
}

#[test]
fn limited_rebalance_is_hidden_from_older_releases() {
    let cluster =
        TestCluster::new().brokers(3).topic("a", &[&[1, 2][..]; 4]).topic("b", &[&[1, 2][..]; 4]);
    let mut op = Operation::new(cluster);
    op.request(MovesAction::Rebalance(Vec::new()), None);
    op.round();
    assert!(op.moving_count() > 0);
    op.request(MovesAction::rebalance(Vec::new(), vec!["a".to_owned()], true), None);
    assert!(op.configs().contains(&"yakt.rebalance.limited=*;leaders-only;exclude=a".to_owned()));
    assert_eq!(op.cluster.image.config_value(&ConfigResource::cluster(), "yakt.rebalance"), None);
    assert_eq!(op.round().operations, ["rebalance of leaders except a"]);
    assert_eq!((op.finish().state, op.configs()), (MoveState::Idle, vec![]));
    let image = &op.cluster.image;
    assert_eq!((op.replicas(0), image.replica_count(BrokerId(3))), (vec![1, 2], 0));
    let topic_b = image.topic_by_name("b").unwrap().partitions();
    assert_eq!(topic_b.filter(|partition| partition.leader() == Some(BrokerId(2))).count(), 2);
}

#[test]
fn decommission_elects_planned_leaders_after_failover() {
    let replicas = striped(4, 12, 3, 0);
    let cluster = TestCluster::new()
        .brokers(4)
        .topic("a", &replicas.iter().map(|(replicas, _)| &replicas[..]).collect::<Vec<_>>());
    let mut op = Operation::new(cluster).decommission(&[2]);
    let planned: Vec<_> = op.round().brokers.iter().map(|broker| broker.leaders_after).collect();
    op.scheduler = MoveScheduler::default();
    let report = op.finish();
    let leaders: Vec<_> = report.brokers.iter().map(|broker| broker.leaders).collect();
    assert_eq!((planned, leaders), (vec![4, 0, 4, 4], vec![4, 0, 4, 4]));
    assert!(report.last.unwrap().is_partial);
}

#[test]
fn second_plan_includes_running_moves() {
    let cluster = TestCluster::new().brokers(5).topic("a", &[&[1, 2, 3][..]; 4]);
    let mut op = Operation::new(cluster).decommission(&[1]);
    op.round();
    assert!(
        op.round()
            .moves
            .iter()
            .all(|planned| planned.state == MoveState::Moving && planned.from == [1, 2, 3])
    );
    let mut op = op.decommission(&[2]);
    let report = op.round();
    let after: Vec<_> = report.brokers.iter().map(|broker| broker.replicas_after).collect();
    assert_eq!((after, report.reasons), (vec![0, 0, 4, 4, 4], vec![]));
    assert_eq!(report.brokers.iter().map(|broker| broker.leaders_after).sum::<usize>(), 4);
    assert_eq!(op.finish().state, MoveState::Empty);
}

#[test]
fn no_time_estimate_without_copy_progress() {
    let mut op = Operation::decommissioning(1);
    op.volumes = Some(|_| vec![10_000 * MB]);
    op.round();
    assert_eq!(op.round().seconds_left, Some(2));
    op.cluster.advance_ms(10_000);
    assert_eq!(op.round().seconds_left, None);
}

#[test]
fn summary_survives_failover_but_not_kafka_migration() {
    let mut op = Operation::new(TestCluster::new().brokers(2).topic("a", &[&[1][..]; 4]));
    op.volumes = Some(|_| vec![10_000 * MB]);
    op.round();
    op.request(MovesAction::Rebalance(Vec::new()), None);
    let last = op.finish().last.unwrap();
    let expected = MoveSummary {
        operation: "rebalance".to_owned(),
        partitions_moved: 2,
        bytes_copied: Some(200 * MB),
        ended_ms: last.ended_ms,
        seconds: 1,
        ..MoveSummary::default()
    };
    assert!(op.scheduler.is_idle(&op.cluster.image));
    op.scheduler = MoveScheduler::default();
    assert_eq!(op.round().last, Some(expected));

    let mut op = op.decommission(&[2]);
    assert_eq!(op.round().bytes_done, Some(0), "the bytes of the rebalance do not count");
    op.request(MovesAction::CancelDecommission(vec![2]), None);
    op.finish();
    let last = MoveSummary::of(&op.cluster.image).unwrap();
    assert_eq!((&*last.operation, last.is_cancelled), ("decommission of broker 2", true));
    assert!(!has_operation(&op.cluster.image));
    op.cluster.write(removal_records(&op.cluster.image));
    assert_eq!(MoveSummary::of(&op.cluster.image), None);
}
