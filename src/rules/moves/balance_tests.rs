//! The spread of each topic and of leaders, the options of a rebalance, failed log directories, and what is reported.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::intent::{Decommission, MoveIntent, RebalanceLimits};
use super::planner::{self, MovePlan};
use super::report::MoveState;
use super::scheduler::MoveScheduler;
use super::summary::MoveSummary;
use super::tests::{MB, Operation, measure};
use super::{MoveContext, has_operation, removal_records};
use crate::api::yakt_only::MovesAction;
use crate::ids::{BrokerId, ConfigResource, Uuid};
use crate::records::{BrokerRegistrationChangeRecord, PartitionChangeRecord};
use crate::rules::broker_changes::change_of;
use crate::rules::test_cluster::{TestCluster, directory_id, numbers, topic_id};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Brokers 1 and up with their racks, and topics with the replicas and the size of each partition.
#[derive(Clone, Debug)]
struct TopicLayouts {
    racks: Vec<&'static str>,
    topics: Vec<Vec<(Vec<i32>, u64)>>,
}

impl TopicLayouts {
    fn after(&self, intent: &MoveIntent) -> (Self, MovePlan) {
        let mut cluster = TestCluster::new().racks(&self.racks);
        for (name, partitions) in NAMES.iter().zip(&self.topics) {
            cluster =
                cluster.topic(name, &partitions.iter().map(|(it, _)| &it[..]).collect::<Vec<_>>());
        }
        let position = |name: &str| NAMES.iter().position(|it| *it == name).unwrap();
        let size = |name: &str, index: i32| self.topics[position(name)][index as usize].1;
        let sizes = measure(&cluster, size, |_| vec![1 << 50]);
        let ctx =
            MoveContext { view: cluster.ctx(0).view, intent, sizes: &sizes, now: cluster.now };
        let (mut after, plan) = (self.clone(), planner::plan(&ctx, &BTreeSet::new()));
        for it in &plan.moves {
            let topic = position(cluster.image.topic(it.partition.0).unwrap().name());
            after.topics[topic][it.partition.1 as usize].0 = numbers(&it.to);
        }
        (after, plan)
    }

    /// For each broker, how often it is among the first `places` replicas of a partition of these topics.
    fn counts(&self, topics: std::ops::Range<usize>, places: usize) -> Vec<usize> {
        let replicas =
            self.topics[topics].iter().flatten().flat_map(|(it, _)| it.iter().take(places));
        (1..=self.racks.len() as i32)
            .map(|id| replicas.clone().filter(|it| **it == id).count())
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
        prop::collection::vec((replicas, (0..40u64).prop_map(|it| it * it * MB)), 1..25)
    });
    prop::collection::vec(topic, 1..=NAMES.len())
        .prop_map(|topics| TopicLayouts { racks: racks.to_vec(), topics })
}

/// An assignment that is as even as Kafka's own.
fn striped(brokers: i32, partitions: i32, factor: i32, bytes: u64) -> Vec<(Vec<i32>, u64)> {
    let shift = |index: i32, place: i32| {
        if place == 0 { 0 } else { 1 + (index / brokers + place - 1) % (brokers - 1) }
    };
    let replicas =
        |index| (0..factor).map(|place| 1 + (index + shift(index, place)) % brokers).collect();
    (0..partitions).map(|index| (replicas(index), bytes)).collect()
}

fn rebalance(is_leaders_only: bool, excluded: &[&str]) -> MoveIntent {
    let excluded = excluded.iter().map(|it| (*it).to_owned()).collect();
    let rebalance_limits = RebalanceLimits { is_leaders_only, excluded };
    MoveIntent { rebalance: Some(BTreeSet::new()), rebalance_limits, ..MoveIntent::default() }
}

fn has_note(plan: &MovePlan, start: &str) -> bool {
    plan.notes.iter().any(|it| it.starts_with(start))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

    #[test]
    fn a_rebalance_evens_out_replicas_and_leaders_of_every_topic(layout in layouts(4, &["a"; 6])) {
        let (after, plan) = layout.after(&rebalance(false, &[]));
        for topic in 0..layout.topics.len() {
            prop_assert!(gap(&after.replicas(topic)) <= 1, "{:?}", after.replicas(topic));
            prop_assert!(gap(&after.leaders(topic)) <= 1, "{:?}", after.leaders(topic));
        }
        prop_assert!(gap(&after.all_leaders()) <= 1 || has_note(&plan, "Leaders stay uneven"), "{:?}", after.all_leaders());
        prop_assert!(gap(&after.all_leaders()) <= 3, "{:?}", after.all_leaders());
        prop_assert_eq!(after.after(&rebalance(false, &[])).1.moves, vec![]);
    }

    #[test]
    fn a_rebalance_never_makes_a_topic_less_even(layout in layouts(5, &["a", "b", "c", "a", "a", "b"])) {
        // Racks come before topics, so the rebalance starts from partitions that are spread.
        let (mut spread, _) = layout.after(&rebalance(false, &[]));
        spread.racks.push("c");
        let sizes = spread.topics.iter_mut().flatten().map(|(_, bytes)| bytes);
        sizes.enumerate().for_each(|(at, bytes)| *bytes *= at as u64 % 5);
        let (after, plan) = spread.after(&rebalance(false, &[]));
        let squares = |counts: Vec<usize>| counts.iter().map(|it| it * it).sum::<usize>();
        for topic in 0..layout.topics.len() {
            prop_assert!(squares(after.replicas(topic)) <= squares(spread.replicas(topic)));
            prop_assert!(gap(&after.replicas(topic)) <= gap(&spread.replicas(topic)));
            prop_assert!(gap(&after.leaders(topic)) <= gap(&spread.leaders(topic)).max(1));
            prop_assert!(gap(&after.replicas(topic)) <= 1 || has_note(&plan, "Replicas of"), "{:?}", plan.notes);
        }
    }

    #[test]
    fn a_rebalance_of_leaders_copies_nothing_and_leaves_excluded_topics(layout in layouts(4, &["a"; 4])) {
        let (after, plan) = layout.after(&rebalance(true, &["a"]));
        prop_assert!(plan.moves.iter().all(|it| it.is_leader_change()));
        prop_assert_eq!(&after.topics[0], &layout.topics[0]);
        prop_assert_eq!(&layout.after(&rebalance(false, &["a"])).0.topics[0], &layout.topics[0]);
        for topic in 1..layout.topics.len() {
            prop_assert!(gap(&after.leaders(topic)) <= gap(&layout.leaders(topic)));
            prop_assert!(gap(&after.leaders(topic)) <= 1 || has_note(&plan, "Leaders of"));
        }
    }

    #[test]
    fn a_decommission_of_an_even_cluster_ends_with_even_leaders(
        brokers in 4..8i32,
        topics in prop::collection::vec((1..5i32, 2..=3i32, 1..50u64), 1..5),
    ) {
        let topic = |(rounds, factor, size)| striped(brokers, rounds * brokers, factor, size * MB);
        let layout = TopicLayouts { racks: vec!["a"; brokers as usize], topics: topics.into_iter().map(topic).collect() };
        let decommissions = [(BrokerId(1), Decommission::default())].into();
        let (after, plan) = layout.after(&MoveIntent { decommissions, ..MoveIntent::default() });
        prop_assert!(plan.moves.iter().all(|it| it.from.contains(&BrokerId(1))));
        let leaders = after.all_leaders().split_off(1);
        prop_assert!(gap(&leaders) <= 2, "{leaders:?}");
    }
}

#[test]
fn a_new_broker_gets_its_share_of_each_topic() {
    let topics =
        vec![striped(3, 12, 3, 8_000 * MB), striped(3, 12, 2, 16_000 * MB), striped(3, 3, 1, MB)];
    let (after, plan) = TopicLayouts { racks: vec!["a"; 4], topics }.after(&rebalance(false, &[]));
    assert_eq!((after.replicas(0), after.leaders(0)), (vec![9; 4], vec![3; 4]));
    assert_eq!((after.replicas(1), after.leaders(1)), (vec![6; 4], vec![3; 4]));
    assert_eq!((gap(&after.replicas(2)), plan.notes), (1, vec![]));
}

#[test]
fn leaders_of_each_topic_are_evened_out_although_the_sums_are_even() {
    let topics = [[1, 2, 3], [2, 3, 1], [3, 1, 2]].map(|it| vec![(it.to_vec(), MB); 50]).to_vec();
    let (after, _) = TopicLayouts { racks: vec!["a"; 3], topics }.after(&rebalance(false, &[]));
    assert_eq!([0, 1, 2].map(|topic| gap(&after.leaders(topic))), [1; 3]);
    assert!(gap(&after.all_leaders()) <= 2, "{:?}", after.all_leaders());
}

#[test]
fn a_plan_says_what_stays_uneven() {
    let notes = |racks: &[&'static str], partitions| {
        TopicLayouts { racks: racks.to_vec(), topics: vec![partitions] }
            .after(&rebalance(false, &[]))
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
    let mut it = Operation::of(cluster);
    it.ask(MovesAction::Rebalance(Vec::new()), None);
    it
}

#[test]
fn a_rebalance_replaces_the_replicas_of_a_failed_log_directory() {
    let mut it = with_failed_directory(4, 3);
    let notes = it.round().notes;
    assert!(
        notes.iter().any(|it| it.ends_with("3. The plan replaces 3 of 3 replicas there")),
        "{notes:?}"
    );
    assert_eq!(
        (it.finish().state, it.cluster.image.counts().under_replicated),
        (MoveState::Idle, 0)
    );
    assert!((0..3).all(|index| !it.replicas(index).contains(&3)));

    let last = with_failed_directory(3, 2).finish().last.unwrap();
    assert!(
        last.notes
            .iter()
            .any(|it| it.starts_with("Replicas stay offline in a failed log directory (a-0, a-1)")),
        "{last:?}"
    );
}

#[test]
fn an_older_release_does_not_see_a_rebalance_with_options() {
    let cluster =
        TestCluster::new().brokers(3).topic("a", &[&[1, 2][..]; 4]).topic("b", &[&[1, 2][..]; 4]);
    let mut it = Operation::of(cluster);
    it.ask(MovesAction::Rebalance(Vec::new()), None);
    it.round();
    assert!(it.moving() > 0);
    it.ask(MovesAction::rebalance(Vec::new(), vec!["a".to_owned()], true), None);
    assert!(it.configs().contains(&"yakt.rebalance.limited=*;leaders-only;exclude=a".to_owned()));
    assert_eq!(it.cluster.image.config_value(&ConfigResource::cluster(), "yakt.rebalance"), None);
    assert_eq!(it.round().operations, ["rebalance of leaders except a"]);
    assert_eq!((it.finish().state, it.configs()), (MoveState::Idle, vec![]));
    let image = &it.cluster.image;
    assert_eq!((it.replicas(0), image.replica_count(BrokerId(3))), (vec![1, 2], 0));
    let of_b = image.topic_by_name("b").unwrap().partitions();
    assert_eq!(of_b.filter(|it| it.leader() == Some(BrokerId(2))).count(), 2);
}

#[test]
fn a_decommission_elects_the_leaders_of_its_plan_also_under_another_controller() {
    let replicas = striped(4, 12, 3, 0);
    let cluster = TestCluster::new()
        .brokers(4)
        .topic("a", &replicas.iter().map(|(it, _)| &it[..]).collect::<Vec<_>>());
    let mut it = Operation::of(cluster).decommission(&[2]);
    let planned: Vec<_> = it.round().brokers.iter().map(|it| it.leaders_after).collect();
    it.scheduler = MoveScheduler::default();
    let report = it.finish();
    let leaders: Vec<_> = report.brokers.iter().map(|it| it.leaders).collect();
    assert_eq!((planned, leaders), (vec![4, 0, 4, 4], vec![4, 0, 4, 4]));
    assert!(report.last.unwrap().is_partial);
}

#[test]
fn a_running_move_is_shown_as_it_was_planned_and_a_second_plan_includes_it() {
    let cluster = TestCluster::new().brokers(5).topic("a", &[&[1, 2, 3][..]; 4]);
    let mut it = Operation::of(cluster).decommission(&[1]);
    it.round();
    assert!(
        it.round().moves.iter().all(|it| it.state == MoveState::Moving && it.from == [1, 2, 3])
    );
    let mut it = it.decommission(&[2]);
    let report = it.round();
    let after: Vec<_> = report.brokers.iter().map(|it| it.replicas_after).collect();
    assert_eq!((after, report.reasons), (vec![0, 0, 4, 4, 4], vec![]));
    assert_eq!(report.brokers.iter().map(|it| it.leaders_after).sum::<usize>(), 4);
    assert_eq!(it.finish().state, MoveState::Empty);
}

#[test]
fn no_time_is_estimated_while_the_copies_come_no_closer() {
    let mut it = Operation::emptying(1);
    it.volumes = Some(|_| vec![10_000 * MB]);
    it.round();
    assert_eq!(it.round().seconds_left, Some(2));
    it.cluster.advance_ms(10_000);
    assert_eq!(it.round().seconds_left, None);
}

#[test]
fn the_summary_is_stored_for_other_controllers_and_not_for_kafkas() {
    let mut it = Operation::of(TestCluster::new().brokers(2).topic("a", &[&[1][..]; 4]));
    it.volumes = Some(|_| vec![10_000 * MB]);
    it.round();
    it.ask(MovesAction::Rebalance(Vec::new()), None);
    let last = it.finish().last.unwrap();
    let expected = MoveSummary {
        operation: "rebalance".to_owned(),
        partitions_moved: 2,
        bytes_copied: Some(200 * MB),
        ended_ms: last.ended_ms,
        seconds: 1,
        ..MoveSummary::default()
    };
    assert!(it.scheduler.is_idle(&it.cluster.image));
    it.scheduler = MoveScheduler::default();
    assert_eq!(it.round().last, Some(expected));

    let mut it = it.decommission(&[2]);
    assert_eq!(it.round().bytes_done, Some(0), "the bytes of the rebalance do not count");
    it.ask(MovesAction::CancelDecommission(vec![2]), None);
    it.finish();
    let last = MoveSummary::of(&it.cluster.image).unwrap();
    assert_eq!((&*last.operation, last.is_cancelled), ("decommission of broker 2", true));
    assert!(!has_operation(&it.cluster.image));
    it.cluster.write(removal_records(&it.cluster.image));
    assert_eq!(MoveSummary::of(&it.cluster.image), None);
}
