//! The wait of the periodic election. `maintenance/tests.rs` has that after a demotion.

use kafka_protocol::messages::ElectLeadersRequest;

use super::*;
use crate::base::ids::directory;
use crate::records::PartitionRecord;
use crate::rules::LeaderSoftState;
use crate::rules::periodic_tasks::elect_preferred;
use crate::rules::test_cluster::{TestCluster, broker_ids, topic_id};

const NONE: [&str; 0] = [];
const ELECTED: [&str; 1] = ["a-0 leader=1"];

/// Broker 1 is in sync where it is preferred, and is behind in both partitions of `b`.
fn cluster_with_lagging_broker() -> TestCluster {
    TestCluster::new()
        .with_brokers(3)
        .with_topic("a", &[&[1, 2]])
        .with_topic("b", &[&[3, 1], &[3, 1]])
        .with_partition_state("a", 0, &[2, 1], 2, &[])
        .with_partition_state("b", 0, &[3], 3, &[])
        .with_partition_state("b", 1, &[3], 3, &[])
}

fn run_election(cluster: &mut TestCluster) -> Vec<String> {
    cluster.take_records();
    let mut next_cursor = Some(PartitionCursor::default());
    while let Some(from) = next_cursor {
        let decision = elect_preferred(&cluster.decision_context(0), from);
        next_cursor = cluster.apply_decision(decision);
    }
    cluster.take_records()
}

fn run_election_after(cluster: &mut TestCluster, ms: i64) -> Vec<String> {
    cluster.advance_clocks(ms);
    (1..=3).for_each(|id| cluster.receive_heartbeat(id));
    run_election(cluster)
}

fn edit_partition(cluster: &mut TestCluster, index: i32, edit: impl FnOnce(&mut PartitionRecord)) {
    let mut record = cluster.image.partition(topic_id("b"), index).unwrap().to_owned().to_record();
    edit(&mut record);
    cluster.write_records([record]);
}

fn set_isr(cluster: &mut TestCluster, index: i32, isr: &[i32]) {
    edit_partition(cluster, index, |record| record.isr = broker_ids(isr));
}

#[test]
fn election_waits_for_all_replicas_of_the_broker() {
    let cluster = cluster_with_lagging_broker().with_topic("c", &[&[2, 3]]);
    let mut cluster = cluster.with_partition_state("c", 0, &[3, 2], 3, &[]);
    assert_eq!(run_election(&mut cluster), ["c-0 leader=2"], "broker 2 does not wait");
    assert!(cluster.soft_state.catch_up_waits.take_has_postponed());
    set_isr(&mut cluster, 0, &[3, 1]);
    assert_eq!(run_election(&mut cluster), NONE);
    assert!(cluster.soft_state.catch_up_waits.take_has_postponed());
    set_isr(&mut cluster, 1, &[3, 1]);
    assert_eq!(run_election(&mut cluster), ELECTED);
    assert!(!cluster.soft_state.catch_up_waits.take_has_postponed());
}

#[test]
fn replicas_that_cannot_catch_up_are_not_awaited() {
    let edits: [fn(&mut PartitionRecord); 3] = [
        |record| (record.leader, record.isr) = (BrokerId(-1), Vec::new()),
        |record| record.directories[1] = directory::LOST,
        |record| record.adding_replicas = broker_ids(&[1]),
    ];
    for edit in edits {
        let cluster = cluster_with_lagging_broker().with_topic("c", &[&[2, 3]]);
        let mut cluster = cluster.with_partition_state("c", 0, &[2], 2, &[]);
        (0..2).for_each(|index| edit_partition(&mut cluster, index, edit));
        assert_eq!(run_election(&mut cluster), ELECTED);
    }
}

/// Broker 2 leads the partition of the election, and broker 3 those in which broker 1 is behind.
#[test]
fn election_does_not_wait_beside_a_silent_leader() {
    for running_broker in [2, 3] {
        let mut cluster = cluster_with_lagging_broker();
        assert_eq!(run_election(&mut cluster), NONE);
        cluster.advance_clocks(4_501);
        [1, running_broker].into_iter().for_each(|id| cluster.receive_heartbeat(id));
        assert_eq!(run_election(&mut cluster), ELECTED);
    }
}

#[test]
fn offline_partition_and_requested_election_do_not_wait() {
    let mut cluster = cluster_with_lagging_broker().with_partition_state("a", 0, &[1], -1, &[]);
    assert_eq!(run_election(&mut cluster), ELECTED);
    let mut cluster = cluster_with_lagging_broker().clear_records();
    cluster.send_request(&ElectLeadersRequest::default().with_topic_partitions(None), 2);
    assert_eq!(cluster.take_records(), ELECTED);
}

#[test]
fn failover_does_not_extend_the_wait() {
    let mut cluster = cluster_with_lagging_broker();
    assert_eq!(run_election(&mut cluster), NONE);
    cluster.advance_clocks(200_000);
    cluster.soft_state = LeaderSoftState::begin(&cluster.image, cluster.ticks);
    assert_eq!(run_election(&mut cluster), NONE, "no leader has reported yet");
    assert_eq!(run_election_after(&mut cluster, 99_999), NONE);
    assert_eq!(run_election_after(&mut cluster, 1), ELECTED);
}

#[test]
fn flapping_follower_does_not_extend_the_wait() {
    let mut cluster = cluster_with_lagging_broker();
    for ms in [0, 100_000, 100_000, 99_999] {
        assert_eq!(run_election_after(&mut cluster, ms), NONE);
        for isr in [&[3, 1][..], &[3]] {
            (0..2).for_each(|index| set_isr(&mut cluster, index, isr));
        }
    }
    assert_eq!(run_election_after(&mut cluster, 1), ELECTED);
}

#[test]
fn old_broker_waits_again_after_a_restart_or_a_new_lag() {
    let events: [fn(&mut TestCluster); 2] =
        [|cluster| cluster.add_broker(1, None), |cluster| set_isr(cluster, 0, &[3])];
    for event in events {
        let mut cluster = cluster_with_lagging_broker();
        assert_eq!(run_election_after(&mut cluster, CATCH_UP_WAIT_MS_MAX), ELECTED);
        cluster.advance_clocks(ENDED_WAIT_KEPT_MS_MAX + 1);
        let mut cluster = cluster.with_partition_state("a", 0, &[2, 1], 2, &[]);
        event(&mut cluster);
        assert_eq!(run_election_after(&mut cluster, 0), NONE);
    }
}

#[test]
fn one_decision_reads_a_limited_number_of_replicas() {
    let replicas: Vec<&[i32]> = vec![&[3, 1]; PARTITIONS_PER_SLICE_MAX];
    let mut cluster = TestCluster::new()
        .with_brokers(3)
        .with_topic("a", &[&[1, 2], &[2, 3]])
        .with_topic("b", &replicas)
        .with_partition_state("a", 0, &[2, 1], 2, &[])
        .with_partition_state("a", 1, &[2], 2, &[])
        .clear_records();
    assert_eq!(run_election(&mut cluster), NONE);
    assert_eq!(run_election(&mut cluster), ELECTED);
}
