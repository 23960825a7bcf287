//! Tests leaders whose messages reach a majority late or not at all.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use yakt::controller::{ProposalOutcome, QuorumEvent, RaftClient};
use yakt::feed::PublishedState;
use yakt::ids::BrokerId;
use yakt::settings::Settings;

use super::acknowledged::WriteClient;
use super::cluster::{Cluster, NodeSlot, sleep_briefly, topic_names, with_long_election_timeout};
use super::node::Decider;

#[test]
fn leader_without_majority_rejects_writes() {
    let short_fetch_timeout = |settings: &mut Settings| {
        with_long_election_timeout(settings);
        settings.controller_quorum_fetch_timeout_ms = 400;
    };
    let mut cluster = Cluster::with_settings(3, short_fetch_timeout).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 5));
    // The leader stays active as long as a majority acknowledges it, not only because of the barrier. On a slow machine
    // the acknowledgements may be late.
    for _ in 0..100 {
        sleep_briefly();
    }
    cluster.wait_for_majority_contact(leader);

    // The leader must get an event about the lost contact without writing anything.
    (0..3).filter(|index| *index != leader).for_each(|index| cluster.kill_node(index));
    let start = Instant::now();
    let (runtime, node) = cluster.node(leader);
    while !matches!(runtime.block_on(node.next_event()), QuorumEvent::OutOfContact { epoch: lost_epoch } if lost_epoch == epoch)
    {
    }
    while cluster.node(leader).1.is_leader_with_quorum() {
        assert!(start.elapsed() < Duration::from_secs(60), "it believes to be in charge for ever");
        sleep_briefly();
    }
    let (runtime, node) = cluster.node(leader);
    assert!(runtime.block_on(node.try_barrier(epoch)).is_none(), "a barrier without a quorum");
    node.quorum.propose(decider.topic_proposal("never"));
    let outcomes = runtime.block_on(node.wait_for_outcomes(1));
    assert!(matches!(outcomes[..], [(_, ProposalOutcome::NotAppended)]), "{outcomes:?}");

    (0..3).filter(|index| *index != leader).for_each(|index| cluster.start_node(index));
    let (leader, ..) = cluster.wait_for_leader();
    cluster.wait_for_majority_contact(leader);
}

/// It shall not look like a follower of a quorum that works.
#[test]
fn only_remaining_voter_reports_no_leader() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, ..) = cluster.wait_for_newer_leader(0);
    let survivor = (leader + 1) % 3;
    let (runtime, node) = cluster.node(survivor);
    runtime.block_on(node.wait_until(|state| state.quorum.leader.is_some()));
    (0..3).filter(|index| *index != survivor).for_each(|index| cluster.kill_node(index));
    let (runtime, node) = cluster.node(survivor);
    runtime.block_on(node.wait_until(|state| state.quorum.leader.is_none()));
}

#[test]
fn idle_leader_keeps_contact_with_distant_voters() {
    let wan_settings = |settings: &mut Settings| {
        with_long_election_timeout(settings);
        settings.raft_heartbeat_ms = 380;
        settings.controller_quorum_fetch_timeout_ms = 3_000;
    };
    let mut cluster = Cluster::with_settings(3, wan_settings);
    // A heartbeat's time is enough for an answer, but not for a connection as well.
    let round_trip = Some(Duration::from_millis(200));
    cluster.nodes.iter_mut().for_each(|slot| slot.link.round_trip_time = round_trip);
    let mut cluster = cluster.start_nodes();
    let (leader, ..) = cluster.wait_for_newer_leader(0);
    let (runtime, node) = cluster.node(leader);
    let contact_lost =
        async { while !matches!(node.next_event().await, QuorumEvent::OutOfContact { .. }) {} };
    let contact_lost =
        runtime.block_on(async { timeout(Duration::from_secs(6), contact_lost).await });
    assert!(contact_lost.is_err(), "no heartbeat is acknowledged");
}

/// One of five voters is down. The next leader reaches only one other voter, so it commits nothing, and no other node
/// can be elected without that voter.
#[test]
fn leader_that_cannot_commit_is_replaced() {
    let short_fetch_timeout =
        |settings: &mut Settings| settings.controller_quorum_fetch_timeout_ms = 1_000;
    let mut cluster = Cluster::with_settings(5, short_fetch_timeout).start_nodes();
    let (old_leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(old_leader, &mut Decider::new(epoch, image), &topic_names("a", 5));
    cluster.assert_converged(5);
    let reachable_node = (old_leader + 1) % 5;
    for (index, slot) in cluster.nodes.iter().enumerate() {
        slot.link.should_block_appends.store(index != reachable_node, Ordering::Relaxed);
    }
    cluster.kill_node(old_leader);

    let (runtime, node) = cluster.node(reachable_node);
    let reachable_id = BrokerId(reachable_node as i32 + 1);
    let follows = |state: &Arc<PublishedState>| {
        state.quorum.leader.is_some_and(|leader| leader != reachable_id)
    };
    let stuck =
        runtime.block_on(node.wait_until(|state| state.quorum.epoch > epoch && follows(state)));
    runtime.block_on(node.wait_until(|state| state.quorum.epoch > stuck.quorum.epoch));

    let allow_appends =
        |slot: &NodeSlot| slot.link.should_block_appends.store(false, Ordering::Relaxed);
    cluster.nodes.iter().for_each(allow_appends);
    let (names, mut client) = (topic_names("b", 5), WriteClient::default());
    while client.applied_topics.len() < names.len() {
        client.propose_pending_topics(&mut cluster, &names, None);
    }
    cluster.assert_converged(10);
}

/// As one whose certificate is for another host: it reaches the others, and neither they nor brokers reach it.
#[test]
fn unreachable_leader_resigns() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 5));
    cluster.nodes[leader].link.is_closed.store(true, Ordering::Relaxed);
    let (next_leader, epoch, image) = cluster.wait_for_newer_leader(epoch);
    assert_ne!(next_leader, leader);
    cluster.commit_topics(next_leader, &mut Decider::new(epoch, image), &topic_names("b", 5));
}

#[test]
fn leader_does_not_resign_when_only_minority_cannot_connect() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 5));
    cluster.kill_node((leader + 1) % 3);
    cluster.nodes[leader].link.is_closed.store(true, Ordering::Relaxed);
    // The follower reports the third failure, after six seconds, and the leader hears of it within two more.
    for round in 0..24 {
        cluster.commit_topics(leader, &mut decider, &topic_names(&format!("b{round}-"), 1));
        (0..50).for_each(|_| sleep_briefly());
    }
}
