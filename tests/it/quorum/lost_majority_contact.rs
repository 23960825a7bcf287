//! Tests leaders whose messages reach a majority late or not at all.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use yakt::controller::{ProposalOutcome, QuorumEvent, RaftClient};
use yakt::feed::PublishedState;
use yakt::ids::BrokerId;
use yakt::settings::Settings;

use super::acknowledged::Told;
use super::cluster::{Cluster, Seat, names, pause, steady};
use super::node::Decider;

#[test]
fn a_leader_without_its_quorum_is_not_in_charge() {
    let impatient = |settings: &mut Settings| {
        steady(settings);
        settings.controller_quorum_fetch_timeout_ms = 400;
    };
    let mut cluster = Cluster::with(3, impatient).start_every();
    let (leader, epoch, image) = cluster.leader_after(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit(leader, &mut decider, &names("a", 5));
    // The leader stays active as long as a majority acknowledges it, not only because of the barrier. On a slow machine
    // the acknowledgements may be late.
    for _ in 0..100 {
        pause();
    }
    cluster.until_in_charge(leader);

    // The leader must get an event about the lost contact without writing anything.
    (0..3).filter(|at| *at != leader).for_each(|at| cluster.kill(at));
    let begun = Instant::now();
    let (runtime, node) = cluster.node(leader);
    while !matches!(runtime.block_on(node.event()), QuorumEvent::OutOfContact { epoch: of } if of == epoch)
    {
    }
    while cluster.node(leader).1.leads_with_quorum() {
        assert!(begun.elapsed() < Duration::from_secs(60), "it believes to be in charge for ever");
        pause();
    }
    let (runtime, node) = cluster.node(leader);
    assert!(runtime.block_on(node.try_barrier(epoch)).is_none(), "a barrier without a quorum");
    node.quorum.propose(decider.topic("never"));
    let outcomes = runtime.block_on(node.outcomes(1));
    assert!(matches!(outcomes[..], [(_, ProposalOutcome::NotAppended)]), "{outcomes:?}");

    (0..3).filter(|at| *at != leader).for_each(|at| cluster.start(at));
    let (leader, ..) = cluster.anybody_leading();
    cluster.until_in_charge(leader);
}

/// It shall not look like a follower of a quorum that works.
#[test]
fn a_lone_survivor_names_no_leader() {
    let mut cluster = Cluster::with(3, steady).start_every();
    let (leader, ..) = cluster.leader_after(0);
    let survivor = (leader + 1) % 3;
    let (runtime, node) = cluster.node(survivor);
    runtime.block_on(node.until(|now| now.quorum.leader.is_some()));
    (0..3).filter(|at| *at != survivor).for_each(|at| cluster.kill(at));
    let (runtime, node) = cluster.node(survivor);
    runtime.block_on(node.until(|now| now.quorum.leader.is_none()));
}

#[test]
fn an_idle_leader_stays_in_contact_with_distant_voters() {
    let far = |settings: &mut Settings| {
        steady(settings);
        settings.raft_heartbeat_ms = 380;
        settings.controller_quorum_fetch_timeout_ms = 3_000;
    };
    let mut cluster = Cluster::with(3, far);
    // A heartbeat's time is enough for an answer, but not for a connection as well.
    let round_trip = Some(Duration::from_millis(200));
    cluster.seats.iter_mut().for_each(|seat| seat.way.round_trip = round_trip);
    let mut cluster = cluster.start_every();
    let (leader, ..) = cluster.leader_after(0);
    let (runtime, node) = cluster.node(leader);
    let lost = async { while !matches!(node.event().await, QuorumEvent::OutOfContact { .. }) {} };
    let lost = runtime.block_on(async { timeout(Duration::from_secs(6), lost).await });
    assert!(lost.is_err(), "no heartbeat is acknowledged");
}

/// One of five voters is down. The next leader reaches only one other voter, so it commits nothing, and no other node
/// can be elected without that voter.
#[test]
fn an_elected_leader_that_commits_nothing_makes_way() {
    let impatient = |settings: &mut Settings| settings.controller_quorum_fetch_timeout_ms = 1_000;
    let mut cluster = Cluster::with(5, impatient).start_every();
    let (dead, epoch, image) = cluster.leader_after(0);
    cluster.commit(dead, &mut Decider::new(epoch, image), &names("a", 5));
    cluster.agree_on(5);
    let hears = (dead + 1) % 5;
    for (at, seat) in cluster.seats.iter().enumerate() {
        seat.way.no_appends.store(at != hears, Ordering::Relaxed);
    }
    cluster.kill(dead);

    let (runtime, node) = cluster.node(hears);
    let own = BrokerId(hears as i32 + 1);
    let follows = |now: &Arc<PublishedState>| now.quorum.leader.is_some_and(|leader| leader != own);
    let stuck = runtime.block_on(node.until(|now| now.quorum.epoch > epoch && follows(now)));
    runtime.block_on(node.until(|now| now.quorum.epoch > stuck.quorum.epoch));

    let hear = |seat: &Seat| seat.way.no_appends.store(false, Ordering::Relaxed);
    cluster.seats.iter().for_each(hear);
    let (names, mut told) = (names("b", 5), Told::default());
    while told.applied.len() < names.len() {
        told.attempt(&mut cluster, &names, None);
    }
    cluster.agree_on(10);
}

/// As one whose certificate is for another host: it reaches the others, and neither they nor brokers reach it.
#[test]
fn a_leader_to_which_no_other_voter_can_connect_resigns() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.leader_after(0);
    cluster.commit(leader, &mut Decider::new(epoch, image), &names("a", 5));
    cluster.seats[leader].way.is_closed.store(true, Ordering::Relaxed);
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
    cluster.seats[leader].way.is_closed.store(true, Ordering::Relaxed);
    // The follower reports the third failure, after six seconds, and the leader hears of it within two more.
    for round in 0..24 {
        cluster.commit(leader, &mut decider, &names(&format!("b{round}-"), 1));
        (0..50).for_each(|_| pause());
    }
}
