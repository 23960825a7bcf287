//! Tests quorums whose links are long or half broken, with the default times.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use yakt::controller::{QuorumEvent, RaftClient};
use yakt::ids::{Endpoint, Voter};

use super::cluster::{Cluster, topic_names, with_long_election_timeout};
use super::node::Decider;

#[test]
fn distant_quorum_elects_confirms_its_leader_and_fails_over() {
    let mut cluster = Cluster::new(3);
    for node in &mut cluster.nodes {
        node.link.round_trip_time = Some(Duration::from_millis(300));
    }
    let mut cluster = cluster.start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    // Only the response to a heartbeat passes a barrier, and it takes five heartbeat intervals.
    let (runtime, node) = cluster.node(leader);
    runtime.block_on(node.wait_for_barrier(epoch));
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 2));
    cluster.kill_node(leader);
    let (_, _, image) = cluster.wait_for_newer_leader(epoch);
    assert_eq!(image.end_offset(), 2);
}

#[test]
fn distant_voter_is_added_and_removed_without_a_timeout() {
    let mut cluster = Cluster::with_settings(2, with_long_election_timeout);
    let (id, host, port) = cluster.nodes[0].settings.controller_quorum_voters.pop().unwrap();
    cluster.nodes[1].settings.controller_quorum_voters.clear();
    cluster.nodes[1].link.round_trip_time = Some(Duration::from_millis(300));
    let directory_id = cluster.nodes[1].settings.directory_id;
    let mut cluster = cluster.start_nodes();
    let (leader, ..) = cluster.wait_for_newer_leader(0);
    let endpoints = vec![Endpoint { name: "CONTROLLER".to_owned(), host, port }];
    let (runtime, node) = cluster.node(leader);
    runtime.block_on(async {
        node.quorum.add_voter(Voter { id, directory_id, endpoints }).await.unwrap();
        node.wait_until(|state| state.quorum.voters.len() == 2).await;
        node.quorum.remove_voter(id, directory_id).await.unwrap();
    });
}

#[test]
fn leader_whose_large_requests_are_dropped_is_replaced() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 1));
    cluster.assert_converged(1);
    for node in &cluster.nodes {
        node.link.request_bytes_max.store(1_400, Ordering::Relaxed);
    }
    cluster.node(leader).1.quorum.propose(decider.topic_proposal(&"b".repeat(2_000)));
    let (next_leader, next_epoch, image) = cluster.wait_for_newer_leader(epoch);
    assert_ne!(next_leader, leader);
    cluster.commit_topics(next_leader, &mut Decider::new(next_epoch, image), &topic_names("c", 1));
    cluster.assert_converged(2);
}

#[test]
fn forgotten_connections_are_replaced_without_an_election() {
    let mut cluster = Cluster::with_settings(3, |settings| {
        with_long_election_timeout(settings);
        settings.controller_quorum_fetch_timeout_ms = 60_000;
    });
    cluster = cluster.start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 1));
    cluster.assert_converged(1);
    cluster.nodes.iter().for_each(|node| node.link.silence_signal.notify_waiters());
    cluster.commit_topics(leader, &mut decider, &topic_names("b", 1));
    cluster.assert_converged(2);
    assert_eq!(cluster.wait_for_leader(), (leader, epoch));
}

/// Its log is the longest, and no entry reaches the only other voter that runs.
#[test]
fn resigned_leader_can_be_elected_again() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 1));
    cluster.assert_converged(1);
    let follower = (leader + 1) % 3;
    let blocks_appends = Arc::clone(&cluster.nodes[follower].link.should_block_appends);
    blocks_appends.store(true, Ordering::Relaxed);
    cluster.kill_node((leader + 2) % 3);
    let (runtime, node) = cluster.node(leader);
    node.quorum.propose(decider.topic_proposal("b"));
    runtime.block_on(async {
        while !matches!(node.next_event().await, QuorumEvent::OutOfContact { .. }) {}
        node.quorum.resign(epoch);
        node.wait_until(|state| state.quorum.epoch > epoch && state.quorum.leads()).await;
    });
    blocks_appends.store(false, Ordering::Relaxed);
    let (_, _, image) = cluster.wait_for_newer_leader(epoch);
    assert_eq!(image.end_offset(), 2);
}
