//! The spread of each topic and of leaders, the options of a rebalance, failed log directories, and what is reported.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::planner::{self, MovePlan};
use super::report::MoveState;
use super::scheduler::MoveScheduler;
use super::summary::MoveSummary;
use super::tests::{MB, Operation, reported_sizes};
use super::{MoveContext, removal_records};
use crate::api::yakt_only::MovesAction;
use crate::base::ids::{BrokerId, ConfigResource, Uuid};
use crate::records::{BrokerRegistrationChangeRecord, PartitionChangeRecord};
use crate::rules::brokers::broker_changes::change_of;
use crate::rules::stored_state::move_intent::{Decommission, MoveIntent, RebalanceLimits};
use crate::rules::stored_state::move_removal::has_operation;
use crate::rules::test_cluster::{TestCluster, directory_id, raw_ids, topic_id};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Brokers 1 and up with their racks, and topics with the replicas and the size of each partition.
#[derive(Clone, Debug)]
struct TopicLayouts {
    broker_racks: Vec<&'static str>,
    topics: Vec<Vec<(Vec<i32>, u64)>>,
}

impl TopicLayouts {
    fn apply_plan(&self, intent: &MoveIntent) -> (Self, MovePlan) {
        let mut cluster = TestCluster::new().with_racks(&self.broker_racks);
        for (name, partitions) in NAMES.iter().zip(&self.topics) {
            cluster = cluster.with_topic(
                name,
                &partitions.iter().map(|(replicas, _)| &replicas[..]).collect::<Vec<_>>(),
            );
        }
        let position =
            |name: &str| NAMES.iter().position(|other_name| *other_name == name).unwrap();
        let size = |name: &str, index: i32| self.topics[position(name)][index as usize].1;
        let sizes = reported_sizes(&cluster, size, |_| vec![1 << 50]);
        let ctx = MoveContext {
            view: cluster.decision_context(0).view,
            intent,
            sizes: &sizes,
            now: cluster.now,
        };
        let (mut layout_after, plan) = (self.clone(), planner::plan(&ctx, &BTreeSet::new()));
        for planned_move in &plan.moves {
            let topic = position(cluster.image.topic(planned_move.partition.0).unwrap().name());
            layout_after.topics[topic][planned_move.partition.1 as usize].0 =
                raw_ids(&planned_move.to);
        }
        (layout_after, plan)
    }

    /// For each broker, how often it is among the first `depth` replicas of a partition of these topics.
    fn replica_counts(&self, topics: std::ops::Range<usize>, depth: usize) -> Vec<usize> {
        let replicas = self.topics[topics]
            .iter()
            .flatten()
            .flat_map(|(replicas, _)| replicas.iter().take(depth));
        (1..=self.broker_racks.len() as i32)
            .map(|id| replicas.clone().filter(|replica| **replica == id).count())
            .collect()
    }

    fn topic_replica_counts(&self, topic: usize) -> Vec<usize> {
        self.replica_counts(topic..topic + 1, usize::MAX)
    }

    fn topic_leader_counts(&self, topic: usize) -> Vec<usize> {
        self.replica_counts(topic..topic + 1, 1)
    }

    fn total_leader_counts(&self) -> Vec<usize> {
        self.replica_counts(0..self.topics.len(), 1)
    }
}

fn max_difference(counts: &[usize]) -> usize {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

/// Topics with one replication factor each on the first `used_brokers` brokers.
fn any_layouts(
    used_brokers: i32,
    racks: &'static [&'static str],
) -> impl Strategy<Value = TopicLayouts> {
    let topic = (1..=3usize).prop_flat_map(move |factor| {
        let replicas = prop::sample::subsequence((1..=used_brokers).collect::<Vec<_>>(), factor)
            .prop_shuffle();
        prop::collection::vec((replicas, (0..40u64).prop_map(|size| size * size * MB)), 1..25)
    });
    prop::collection::vec(topic, 1..=NAMES.len())
        .prop_map(|topics| TopicLayouts { broker_racks: racks.to_vec(), topics })
}

/// An assignment that is as even as Kafka's own.
fn striped_assignment(
    brokers: i32,
    partitions: i32,
    factor: i32,
    bytes: u64,
) -> Vec<(Vec<i32>, u64)> {
    let shift = |index: i32, position: i32| {
        if position == 0 { 0 } else { 1 + (index / brokers + position - 1) % (brokers - 1) }
    };
    let replicas = |index| {
        (0..factor).map(|position| 1 + (index + shift(index, position)) % brokers).collect()
    };
    (0..partitions).map(|index| (replicas(index), bytes)).collect()
}

fn rebalance_intent(is_leaders_only: bool, excluded_topics: &[&str]) -> MoveIntent {
    let excluded_topics = excluded_topics.iter().map(|topic| (*topic).to_owned()).collect();
    let rebalance_limits = RebalanceLimits { is_leaders_only, excluded_topics };
    MoveIntent { rebalance: Some(BTreeSet::new()), rebalance_limits, ..MoveIntent::default() }
}

fn has_note(plan: &MovePlan, start: &str) -> bool {
    plan.notes.iter().any(|note| note.starts_with(start))
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

    #[test]
    fn rebalance_evens_replicas_and_leaders_per_topic(layout in any_layouts(4, &["a"; 6])) {
        let (layout_after, plan) = layout.apply_plan(&rebalance_intent(false, &[]));
        for topic in 0..layout.topics.len() {
            prop_assert!(max_difference(&layout_after.topic_replica_counts(topic)) <= 1, "{:?}", layout_after.topic_replica_counts(topic));
            prop_assert!(max_difference(&layout_after.topic_leader_counts(topic)) <= 1, "{:?}", layout_after.topic_leader_counts(topic));
        }
        prop_assert!(max_difference(&layout_after.total_leader_counts()) <= 1 || has_note(&plan, "Leaders stay uneven"), "{:?}", layout_after.total_leader_counts());
        prop_assert!(max_difference(&layout_after.total_leader_counts()) <= 3, "{:?}", layout_after.total_leader_counts());
        prop_assert_eq!(layout_after.apply_plan(&rebalance_intent(false, &[])).1.moves, vec![]);
    }

    #[test]
    fn rebalance_never_makes_topic_less_even(layout in any_layouts(5, &["a", "b", "c", "a", "a", "b"])) {
        // Racks come before topics, so the rebalance starts from partitions that are spread.
        let (mut spread, _) = layout.apply_plan(&rebalance_intent(false, &[]));
        spread.broker_racks.push("c");
        let sizes = spread.topics.iter_mut().flatten().map(|(_, bytes)| bytes);
        sizes.enumerate().for_each(|(index, bytes)| *bytes *= index as u64 % 5);
        let (layout_after, plan) = spread.apply_plan(&rebalance_intent(false, &[]));
        let squares = |counts: Vec<usize>| counts.iter().map(|count| count * count).sum::<usize>();
        for topic in 0..layout.topics.len() {
            prop_assert!(squares(layout_after.topic_replica_counts(topic)) <= squares(spread.topic_replica_counts(topic)));
            prop_assert!(max_difference(&layout_after.topic_replica_counts(topic)) <= max_difference(&spread.topic_replica_counts(topic)));
            prop_assert!(max_difference(&layout_after.topic_leader_counts(topic)) <= max_difference(&spread.topic_leader_counts(topic)).max(1));
            prop_assert!(max_difference(&layout_after.topic_replica_counts(topic)) <= 1 || has_note(&plan, "Replicas of"), "{:?}", plan.notes);
        }
    }

    #[test]
    fn leader_rebalance_copies_nothing_and_skips_excluded(layout in any_layouts(4, &["a"; 4])) {
        let (layout_after, plan) = layout.apply_plan(&rebalance_intent(true, &["a"]));
        prop_assert!(plan.moves.iter().all(|planned_move| planned_move.is_leader_change()));
        prop_assert_eq!(&layout_after.topics[0], &layout.topics[0]);
        prop_assert_eq!(&layout.apply_plan(&rebalance_intent(false, &["a"])).0.topics[0], &layout.topics[0]);
        for topic in 1..layout.topics.len() {
            prop_assert!(max_difference(&layout_after.topic_leader_counts(topic)) <= max_difference(&layout.topic_leader_counts(topic)));
            prop_assert!(max_difference(&layout_after.topic_leader_counts(topic)) <= 1 || has_note(&plan, "Leaders of"));
        }
    }

    #[test]
    fn decommission_keeps_leaders_balanced(
        brokers in 4..8i32,
        topics in prop::collection::vec((1..5i32, 2..=3i32, 1..50u64), 1..5),
    ) {
        let topic = |(rounds, factor, size)| striped_assignment(brokers, rounds * brokers, factor, size * MB);
        let layout = TopicLayouts { broker_racks: vec!["a"; brokers as usize], topics: topics.into_iter().map(topic).collect() };
        let decommissions = [(BrokerId(1), Decommission::default())].into();
        let (layout_after, plan) = layout.apply_plan(&MoveIntent { decommissions, ..MoveIntent::default() });
        prop_assert!(plan.moves.iter().all(|planned_move| planned_move.from.contains(&BrokerId(1))));
        let leaders = layout_after.total_leader_counts().split_off(1);
        prop_assert!(max_difference(&leaders) <= 2, "{leaders:?}");
    }
}

#[test]
fn new_broker_gets_share_of_each_topic() {
    let topics = vec![
        striped_assignment(3, 12, 3, 8_000 * MB),
        striped_assignment(3, 12, 2, 16_000 * MB),
        striped_assignment(3, 3, 1, MB),
    ];
    let (layout_after, plan) = TopicLayouts { broker_racks: vec!["a"; 4], topics }
        .apply_plan(&rebalance_intent(false, &[]));
    assert_eq!(
        (layout_after.topic_replica_counts(0), layout_after.topic_leader_counts(0)),
        (vec![9; 4], vec![3; 4])
    );
    assert_eq!(
        (layout_after.topic_replica_counts(1), layout_after.topic_leader_counts(1)),
        (vec![6; 4], vec![3; 4])
    );
    assert_eq!((max_difference(&layout_after.topic_replica_counts(2)), plan.notes), (1, vec![]));
}

#[test]
fn topic_leaders_are_balanced_despite_even_totals() {
    let topics = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
        .map(|replicas| vec![(replicas.to_vec(), MB); 50])
        .to_vec();
    let (layout_after, _) = TopicLayouts { broker_racks: vec!["a"; 3], topics }
        .apply_plan(&rebalance_intent(false, &[]));
    assert_eq!(
        [0, 1, 2].map(|topic| max_difference(&layout_after.topic_leader_counts(topic))),
        [1; 3]
    );
    assert!(
        max_difference(&layout_after.total_leader_counts()) <= 2,
        "{:?}",
        layout_after.total_leader_counts()
    );
}

#[test]
fn plan_reports_remaining_imbalance() {
    let notes = |racks: &[&'static str], partitions| {
        TopicLayouts { broker_racks: racks.to_vec(), topics: vec![partitions] }
            .apply_plan(&rebalance_intent(false, &[]))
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
fn rebalance_with_failed_dir(brokers: i32, offline_count: i32) -> Operation {
    let mut cluster =
        TestCluster::new().with_brokers(brokers).with_topic("a", &[&[1, 2, 3][..]; 8]);
    let change = change_of(cluster.image.broker(BrokerId(3)).unwrap());
    cluster.write_records([BrokerRegistrationChangeRecord {
        log_dirs: vec![directory_id(3)],
        ..change
    }]);
    for partition_id in 0..offline_count {
        cluster = cluster.with_partition_state("a", partition_id, &[1, 2], 1, &[]);
        let directories = Some(vec![directory_id(1), directory_id(2), Uuid::from_u128(777)]);
        cluster.write_records([PartitionChangeRecord {
            topic_id: topic_id("a"),
            partition_id,
            directories,
            ..Default::default()
        }]);
    }
    let mut op = Operation::new(cluster);
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    op
}

#[test]
fn rebalance_replaces_replicas_in_failed_log_dir() {
    let mut op = rebalance_with_failed_dir(4, 3);
    let notes = op.run_round().notes;
    assert!(
        notes.iter().any(|note| note.ends_with("3. The plan replaces 3 of 3 replicas there")),
        "{notes:?}"
    );
    assert_eq!(
        (op.run_until_done().state, op.cluster.image.counts().under_replicated),
        (MoveState::Idle, 0)
    );
    assert!((0..3).all(|index| !op.replicas(index).contains(&3)));

    let last_summary = rebalance_with_failed_dir(3, 2).run_until_done().last.unwrap();
    assert!(
        last_summary
            .notes
            .iter()
            .any(|note| note
                .starts_with("Replicas stay offline in a failed log directory (a-0, a-1)")),
        "{last_summary:?}"
    );
}

#[test]
fn filtered_rebalance_uses_config_key_unknown_to_older_releases() {
    let cluster = TestCluster::new()
        .with_brokers(3)
        .with_topic("a", &[&[1, 2][..]; 4])
        .with_topic("b", &[&[1, 2][..]; 4]);
    let mut op = Operation::new(cluster);
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    op.run_round();
    assert!(op.moving_count() > 0);
    op.send_request(MovesAction::rebalance(Vec::new(), vec!["a".to_owned()], true), None);
    assert!(
        op.move_configs().contains(&"yakt.rebalance.limited=*;leaders-only;exclude=a".to_owned())
    );
    assert_eq!(op.cluster.image.config_value(&ConfigResource::cluster(), "yakt.rebalance"), None);
    assert_eq!(op.run_round().operations, ["rebalance of leaders except a"]);
    assert_eq!((op.run_until_done().state, op.move_configs()), (MoveState::Idle, vec![]));
    let image = &op.cluster.image;
    assert_eq!((op.replicas(0), image.replica_count(BrokerId(3))), (vec![1, 2], 0));
    let topic_b = image.topic_by_name("b").unwrap().partitions();
    assert_eq!(topic_b.filter(|partition| partition.leader() == Some(BrokerId(2))).count(), 2);
}

#[test]
fn decommission_elects_planned_leaders_after_failover() {
    let replicas = striped_assignment(4, 12, 3, 0);
    let cluster = TestCluster::new()
        .with_brokers(4)
        .with_topic("a", &replicas.iter().map(|(replicas, _)| &replicas[..]).collect::<Vec<_>>());
    let mut op = Operation::new(cluster).decommission(&[2]);
    let planned_leaders: Vec<_> =
        op.run_round().brokers.iter().map(|broker| broker.leaders_after).collect();
    op.scheduler = MoveScheduler::default();
    let report = op.run_until_done();
    let leaders: Vec<_> = report.brokers.iter().map(|broker| broker.leaders).collect();
    assert_eq!((planned_leaders, leaders), (vec![4, 0, 4, 4], vec![4, 0, 4, 4]));
    assert!(report.last.unwrap().is_partial);
}

#[test]
fn second_plan_includes_running_moves() {
    let cluster = TestCluster::new().with_brokers(5).with_topic("a", &[&[1, 2, 3][..]; 4]);
    let mut op = Operation::new(cluster).decommission(&[1]);
    op.run_round();
    assert!(
        op.run_round().moves.iter().all(|planned_move| planned_move.state == MoveState::Moving
            && planned_move.from == [1, 2, 3])
    );
    let mut op = op.decommission(&[2]);
    let report = op.run_round();
    let replicas_after: Vec<_> =
        report.brokers.iter().map(|broker| broker.replicas_after).collect();
    assert_eq!((replicas_after, report.reasons), (vec![0, 0, 4, 4, 4], vec![]));
    assert_eq!(report.brokers.iter().map(|broker| broker.leaders_after).sum::<usize>(), 4);
    assert_eq!(op.run_until_done().state, MoveState::Empty);
}

#[test]
fn no_time_estimate_without_copy_progress() {
    let mut op = Operation::start_decommission(1);
    op.broker_volumes = Some(|_| vec![10_000 * MB]);
    op.run_round();
    assert_eq!(op.run_round().seconds_left, Some(2));
    op.cluster.advance_clocks(10_000);
    assert_eq!(op.run_round().seconds_left, None);
}

#[test]
fn last_operation_summary_survives_failover_but_not_kafka_migration() {
    let mut op = Operation::new(TestCluster::new().with_brokers(2).with_topic("a", &[&[1][..]; 4]));
    op.broker_volumes = Some(|_| vec![10_000 * MB]);
    op.run_round();
    op.send_request(MovesAction::Rebalance(Vec::new()), None);
    let last_summary = op.run_until_done().last.unwrap();
    let expected = MoveSummary {
        operation: "rebalance".to_owned(),
        partitions_moved: 2,
        bytes_copied: Some(200 * MB),
        ended_ms: last_summary.ended_ms,
        seconds: 1,
        ..MoveSummary::default()
    };
    assert!(op.scheduler.is_idle(&op.cluster.image));
    op.scheduler = MoveScheduler::default();
    assert_eq!(op.run_round().last, Some(expected));

    let mut op = op.decommission(&[2]);
    assert_eq!(op.run_round().bytes_done, Some(0), "the bytes of the rebalance do not count");
    op.send_request(MovesAction::CancelDecommission(vec![2]), None);
    op.run_until_done();
    let last_summary = MoveSummary::of(&op.cluster.image).unwrap();
    assert_eq!(
        (&*last_summary.operation, last_summary.is_cancelled),
        ("decommission of broker 2", true)
    );
    assert!(!has_operation(&op.cluster.image));
    op.cluster.write_records(removal_records(&op.cluster.image));
    assert_eq!(MoveSummary::of(&op.cluster.image), None);
}
