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
use super::cluster::{Cluster, NodeSlot, names, pause, with_long_election_timeout};
use super::node::Decider;

#[test]
fn leader_without_majority_rejects_writes() {
    let short_fetch_timeout = |settings: &mut Settings| {
        with_long_election_timeout(settings);
        settings.controller_quorum_fetch_timeout_ms = 400;
    };
    let mut cluster = Cluster::with_settings(3, short_fetch_timeout).start_nodes();
    let (leader, epoch, image) = cluster.leader_after(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit(leader, &mut decider, &names("a", 5));
    // The leader stays active as long as a majority acknowledges it, not only because of the barrier. On a slow machine
    // the acknowledgements may be late.
    for _ in 0..100 {
        pause();
    }
    cluster.wait_for_majority_contact(leader);

    // The leader must get an event about the lost contact without writing anything.
    (0..3).filter(|index| *index != leader).for_each(|index| cluster.kill(index));
    let start = Instant::now();
    let (runtime, node) = cluster.node(leader);
    while !matches!(runtime.block_on(node.event()), QuorumEvent::OutOfContact { epoch: lost_epoch } if lost_epoch == epoch)
    {
    }
    while cluster.node(leader).1.leads_with_quorum() {
        assert!(start.elapsed() < Duration::from_secs(60), "it believes to be in charge for ever");
        pause();
    }
    let (runtime, node) = cluster.node(leader);
    assert!(runtime.block_on(node.try_barrier(epoch)).is_none(), "a barrier without a quorum");
    node.quorum.propose(decider.topic("never"));
    let outcomes = runtime.block_on(node.outcomes(1));
    assert!(matches!(outcomes[..], [(_, ProposalOutcome::NotAppended)]), "{outcomes:?}");

    (0..3).filter(|index| *index != leader).for_each(|index| cluster.start(index));
    let (leader, ..) = cluster.wait_for_leader();
    cluster.wait_for_majority_contact(leader);
}

/// It shall not look like a follower of a quorum that works.
#[test]
fn lone_survivor_reports_no_leader() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, ..) = cluster.leader_after(0);
    let survivor = (leader + 1) % 3;
    let (runtime, node) = cluster.node(survivor);
    runtime.block_on(node.wait_until(|state| state.quorum.leader.is_some()));
    (0..3).filter(|index| *index != survivor).for_each(|index| cluster.kill(index));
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
    cluster.nodes.iter_mut().for_each(|slot| slot.link.round_trip = round_trip);
    let mut cluster = cluster.start_nodes();
    let (leader, ..) = cluster.leader_after(0);
    let (runtime, node) = cluster.node(leader);
    let contact_lost =
        async { while !matches!(node.event().await, QuorumEvent::OutOfContact { .. }) {} };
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
    let (dead, epoch, image) = cluster.leader_after(0);
    cluster.commit(dead, &mut Decider::new(epoch, image), &names("a", 5));
    cluster.assert_converged(5);
    let reachable = (dead + 1) % 5;
    for (index, slot) in cluster.nodes.iter().enumerate() {
        slot.link.no_appends.store(index != reachable, Ordering::Relaxed);
    }
    cluster.kill(dead);

    let (runtime, node) = cluster.node(reachable);
    let reachable_id = BrokerId(reachable as i32 + 1);
    let follows = |state: &Arc<PublishedState>| {
        state.quorum.leader.is_some_and(|leader| leader != reachable_id)
    };
    let stuck =
        runtime.block_on(node.wait_until(|state| state.quorum.epoch > epoch && follows(state)));
    runtime.block_on(node.wait_until(|state| state.quorum.epoch > stuck.quorum.epoch));

    let allow_appends = |slot: &NodeSlot| slot.link.no_appends.store(false, Ordering::Relaxed);
    cluster.nodes.iter().for_each(allow_appends);
    let (names, mut client) = (names("b", 5), WriteClient::default());
    while client.applied.len() < names.len() {
        client.attempt(&mut cluster, &names, None);
    }
    cluster.assert_converged(10);
}

/// As one whose certificate is for another host: it reaches the others, and neither they nor brokers reach it.
#[test]
fn unreachable_leader_resigns() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.leader_after(0);
    cluster.commit(leader, &mut Decider::new(epoch, image), &names("a", 5));
    cluster.nodes[leader].link.is_closed.store(true, Ordering::Relaxed);
    let (next, epoch, image) = cluster.leader_after(epoch);
    assert_ne!(next, leader);
    cluster.commit(next, &mut Decider::new(epoch, image), &names("b", 5));
}

#[test]
fn leader_stays_if_the_voters_that_cannot_connect_are_no_majority() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.leader_after(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit(leader, &mut decider, &names("a", 5));
    cluster.kill((leader + 1) % 3);
    cluster.nodes[leader].link.is_closed.store(true, Ordering::Relaxed);
    // The follower reports the third failure, after six seconds, and the leader hears of it within two more.
    for round in 0..24 {
        cluster.commit(leader, &mut decider, &names(&format!("b{round}-"), 1));
        (0..50).for_each(|_| pause());
    }
}
