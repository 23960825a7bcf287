//! Tests of the records of plans, and of their order.

use super::*;
use crate::base::features::ELR_VERSION;
use crate::base::ids::ConfigResource;
use crate::base::time_and_random::RandomSource;
use crate::rules::configs::{MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION_ENABLE};
use crate::rules::test_cluster::TestCluster;

/// Carries out this plan for broker 1 and returns the written records.
fn run_plan(
    fixture: &mut TestCluster,
    plan: fn(&BrokerRegistration) -> BrokerChangePlan,
) -> Vec<String> {
    let broker = fixture.image.broker(BrokerId(1)).expect("the fixture has it");
    let decision = add_plan(Decision::answer(()), &fixture.decision_context(0), plan(broker));
    fixture.apply_decision(decision);
    fixture.take_records()
}

#[track_caller]
fn assert_plan_records(
    mut fixture: TestCluster,
    plan: fn(&BrokerRegistration) -> BrokerChangePlan,
    expected: &[&str],
) {
    assert_eq!(run_plan(&mut fixture, plan), expected);
}

fn three_broker_cluster() -> TestCluster {
    TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2, 3], &[2, 3], &[2, 1]])
}

#[test]
fn registration_record_order_matches_kafka() {
    assert_plan_records(
        three_broker_cluster().clear_records(),
        BrokerChangePlan::fence,
        &["a-0 isr=[2, 3] leader=2", "a-2 isr=[2]", "broker 1 fenced=1"],
    );
    assert_plan_records(
        three_broker_cluster().clear_records(),
        BrokerChangePlan::shut_down,
        &["broker 1 stopping", "a-0 isr=[2, 3] leader=2", "a-2 isr=[2]"],
    );
    assert_plan_records(
        three_broker_cluster().clear_records(),
        BrokerChangePlan::unregister,
        &["a-0 isr=[2, 3] leader=2", "a-2 isr=[2]", "unregister 1"],
    );
    let cluster = three_broker_cluster()
        .with_fenced_brokers(&[1, 2])
        .with_partition_state("a", 0, &[], -1, &[1, 2])
        .with_partition_state("a", 2, &[], -1, &[2]);
    assert_plan_records(
        cluster.clear_records(),
        BrokerChangePlan::unfence,
        &["broker 1 fenced=-1", "a-0 isr=[1] leader=1 elr=[2]"],
    );
}

#[test]
fn unregistered_broker_is_removed_from_elr() {
    let elr_cluster = three_broker_cluster().with_fenced_brokers(&[1]).with_partition_state(
        "a",
        0,
        &[2],
        2,
        &[1],
    );
    assert_plan_records(
        elr_cluster
            .with_config(ConfigResource::cluster(), "min.insync.replicas", "2")
            .clear_records(),
        BrokerChangePlan::unregister,
        &["a-2 isr=[2]", "a-0 elr=[]", "unregister 1"],
    );
}

#[test]
fn failed_directory_removes_its_replicas_from_isr() {
    fn offline_directory_plan(broker: &BrokerRegistration) -> BrokerChangePlan {
        BrokerChangePlan::directories_offline(
            broker,
            &[crate::rules::test_cluster::directory_id(1)],
        )
        .expect("it was online")
    }
    assert_plan_records(
        three_broker_cluster().clear_records(),
        offline_directory_plan,
        &["a-0 isr=[2, 3] leader=2", "a-2 isr=[2]", "broker 1"],
    );
}

fn plan_begun_change(broker: i32, kind: PlanKind, directories: &[Uuid]) -> SoftStateChange {
    let directories = directories.to_vec();
    SoftStateChange::PlanBegun { broker: BrokerId(broker), kind, directories }
}

/// With more partitions than one slice takes, the fence is written last.
#[test]
fn fencing_broker_with_many_partitions_spans_several_batches() {
    let replicas: Vec<&[i32]> = vec![&[1, 2]; 2 * RECORDS_PER_SLICE_MAX + 5];
    let mut fixture = TestCluster::new().with_brokers(2).with_topic("a", &replicas).clear_records();
    let broker = fixture.image.broker(BrokerId(1)).expect("the fixture has it");
    let decision = add_plan(
        Decision::answer(()),
        &fixture.decision_context(0),
        BrokerChangePlan::fence(broker),
    );
    assert_eq!(decision.records.len(), RECORDS_PER_SLICE_MAX);
    assert_eq!(decision.soft_state_changes, [plan_begun_change(1, PlanKind::Fence, &[])]);
    fixture.apply_decision(decision);
    let written_records = fixture.take_records();
    assert_eq!(written_records.len(), replicas.len() + 1);
    assert_eq!(written_records.last().map(String::as_str), Some("broker 1 fenced=1"));
    assert_eq!(fixture.image.leader_count(BrokerId(1)), 0);
    assert!(!fixture.soft_state.is_busy(BrokerId(1)));
}

/// The leader of `a-0` after a decision that is not a plan has removed broker 1 from its ISR.
fn next_leader(fixture: &TestCluster) -> i32 {
    let ctx = fixture.decision_context(0);
    let topic = fixture.image.topic_by_name("a").unwrap();
    let partition = topic.partition(0).unwrap().to_owned();
    let record = LeaderEligibility::of(&ctx)
        .change(topic, &partition, |change| change.leave_isr(BrokerId(1)));
    record.unwrap().leader
}

#[test]
fn leadership_does_not_move_to_a_broker_that_is_being_fenced() {
    let mut fixture = three_broker_cluster().clear_records();
    fixture.soft_state.apply(plan_begun_change(2, PlanKind::Fence, &[]));
    assert_eq!(next_leader(&fixture), 3);
}

/// The slices that are already written may have skipped the partition.
#[test]
fn broker_being_unfenced_is_electable_while_another_is_fenced() {
    let mut fixture = three_broker_cluster()
        .with_fenced_brokers(&[2, 3])
        .with_partition_state("a", 0, &[1], 1, &[2, 3])
        .clear_records();
    fixture.soft_state.apply(plan_begun_change(2, PlanKind::Unfence, &[]));
    let written_records = run_plan(&mut fixture, BrokerChangePlan::fence);
    assert_eq!(written_records[0], "a-0 isr=[2] leader=2 elr=[1, 3]");
}

#[test]
fn leadership_does_not_move_into_a_failing_directory() {
    let mut fixture =
        three_broker_cluster().with_partition_state("a", 0, &[1, 2, 3], 1, &[]).clear_records();
    let directory = crate::rules::test_cluster::directory_id(2);
    fixture.soft_state.apply(plan_begun_change(2, PlanKind::DirectoriesOffline, &[directory]));
    assert_eq!(next_leader(&fixture), 3);
}

#[test]
fn each_fencing_batch_resumes_after_the_previous_one() {
    let replicas: Vec<&[i32]> = vec![&[1, 2, 3]; 20_000];
    let fixture = TestCluster::new().with_brokers(3).with_topic("a", &replicas);
    let plan =
        BrokerChangePlan::fence(fixture.image.broker(BrokerId(1)).expect("the fixture has it"));
    let mut next_cursor = Some(PlanCursor::default());
    let mut slices = 0;
    let mut records = 0;
    while let Some(from) = next_cursor {
        let slice = slice(&fixture.decision_context(0), &plan, from, RECORDS_PER_SLICE_MAX);
        (slices, records) = (slices + 1, records + slice.records.len());
        next_cursor = slice.next;
    }
    assert_eq!((slices, records), (20, 20_001));
}

/// A cluster with random replicas, ISRs and configurations, and some of its brokers in a random order.
fn random_outage(seed: u64) -> (TestCluster, Vec<BrokerChangePlan>) {
    let random = RandomSource::seeded(seed);
    let some_of = |ids: &[i32], count: usize| {
        let mut ids = ids.to_vec();
        (0..count).map(|_| ids.swap_remove(random.below(ids.len()))).collect::<Vec<_>>()
    };
    let ids: Vec<i32> = (1..=8).collect();
    let mut fixture =
        TestCluster::new().with_feature(ELR_VERSION, random.below(2) as i16).with_brokers(8);
    for name in ["a", "b", "c"] {
        // Partitions with many replicas are stored in another way.
        let replicas: Vec<_> = (0..12).map(|_| some_of(&ids, 1 + random.below(7))).collect();
        let (min_isr, is_unclean) = (1 + random.below(3), random.below(3) == 0);
        fixture = fixture
            .with_topic(name, &replicas.iter().map(Vec::as_slice).collect::<Vec<_>>())
            .with_config(ConfigResource::topic(name), MIN_INSYNC_REPLICAS, &min_isr.to_string())
            .with_config(
                ConfigResource::topic(name),
                UNCLEAN_LEADER_ELECTION_ENABLE,
                &is_unclean.to_string(),
            );
        for (index, replicas) in (0..).zip(&replicas) {
            let isr = some_of(replicas, 1 + random.below(replicas.len()));
            fixture = fixture.with_partition_state(name, index, &isr, isr[0], &[]);
        }
    }
    let plan = |id| BrokerChangePlan::fence(fixture.image.broker(BrokerId(id)).unwrap());
    let plans = some_of(&ids, 2 + random.below(7)).into_iter().map(plan).collect();
    (fixture.clear_records(), plans)
}

/// For each partition, its changes and the fencings of its replicas, in the order of the log.
fn events_by_partition(fixture: &mut TestCluster) -> Vec<Vec<String>> {
    let records = fixture.take_raw_records();
    let events = |partition: PartitionView<'_>| {
        let records = records.iter().filter(|record| match record {
            Record::PartitionChange(it) => {
                (it.topic_id, it.partition_id) == (partition.topic_id(), partition.index())
            }
            Record::BrokerRegistrationChange(it) => partition.replicas().contains(&it.broker_id),
            _ => panic!("{record:?}"),
        });
        records.map(|record| fixture.record_text(record)).collect()
    };
    fixture.image.partitions().map(events).collect()
}

/// The oracle fences one broker after the other, each in one decision, as Kafka does.
#[test]
#[ignore = "it takes long"]
fn shared_slices_change_each_partition_as_single_fences_do() {
    for seed in 0..300 {
        let (mut oracle, plans) = random_outage(seed);
        for plan in plans {
            let decision = add_plan(Decision::answer(()), &oracle.decision_context(0), plan);
            oracle.apply_decision(decision);
        }

        let (mut fixture, plans) = random_outage(seed);
        for plan in &plans {
            fixture.soft_state.apply(plan_begun_change(plan.broker.0, PlanKind::Fence, &[]));
        }
        let random = RandomSource::seeded(seed);
        for group in plans.chunks(2 + random.below(7)) {
            for (index, plan) in group.iter().enumerate() {
                let later_plans = if index == 0 { &group[1..] } else { &[] };
                let mut next_cursor = Some(plan.from);
                while let Some(from) = next_cursor {
                    let (ctx, records_max) = (fixture.decision_context(0), 1 + random.below(9));
                    let slice = shared_slice(&ctx, plan, later_plans, from, records_max);
                    slice.live.into_iter().for_each(|change| fixture.soft_state.apply(change));
                    fixture.write_records(slice.records);
                    next_cursor = slice.next;
                }
            }
        }
        assert_eq!(events_by_partition(&mut fixture), events_by_partition(&mut oracle), "{seed}");
    }
}
