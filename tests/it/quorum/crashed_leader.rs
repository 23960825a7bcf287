//! Tests real and apparent crashes of the leader's process. All quorums here have election timeouts of ten seconds or more.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;
use yakt::ids::Epoch;
use yakt::settings::Settings;

use super::cluster::{Cluster, sleep_briefly, topic_names, with_long_election_timeout};
use super::node::{Decider, TIMEOUT};

/// An election by timeout takes longer.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(9);

/// Waits until so many followers have their idle connection to this node.
fn wait_for_idle_connections(cluster: &Cluster, leader: usize, followers: usize) {
    let start = Instant::now();
    while cluster.nodes[leader].link.hello_idle_count.load(Ordering::Relaxed) != followers {
        assert!(start.elapsed() < TIMEOUT, "the followers do not watch their leader");
        sleep_briefly();
    }
}

/// Asserts for a second that these nodes stay in this epoch.
#[track_caller]
fn assert_epoch_stays(cluster: &mut Cluster, nodes: &[usize], epoch: Epoch) {
    for _ in 0..100 {
        sleep_briefly();
        for index in nodes {
            assert_eq!(cluster.node(*index).1.state_receiver.borrow().quorum.epoch, epoch);
        }
    }
}

#[test]
fn crashed_leader_is_replaced_before_election_timeout() {
    let mut cluster = Cluster::with_settings(5, with_long_election_timeout).start_nodes();
    let (mut leader, mut epoch, mut image) = cluster.wait_for_newer_leader(0);
    for (round, followers) in [(1, 4), (2, 3)] {
        cluster.commit_topics(
            leader,
            &mut Decider::new(epoch, image),
            &topic_names(&format!("{round}-"), 5),
        );
        cluster.assert_converged(round * 5);
        wait_for_idle_connections(&cluster, leader, followers);
        cluster.kill_node(leader);
        let start = Instant::now();
        (leader, epoch, image) = cluster.wait_for_newer_leader(epoch);
        assert!(start.elapsed() < FAILOVER_TIME_MAX, "{:?}", start.elapsed());
        assert_eq!(image.end_offset(), round * 5);
    }
}

#[test]
fn up_to_date_voter_wins_after_crash() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let followers: Vec<_> = (0..3).filter(|index| *index != leader).collect();
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 1));
    cluster.assert_converged(1);
    wait_for_idle_connections(&cluster, leader, 2);
    cluster.nodes[followers[0]].link.should_block_appends.store(true, Ordering::Relaxed);
    cluster.commit_topics(leader, &mut decider, &topic_names("b", 5));
    cluster.kill_node(leader);
    cluster.nodes[followers[0]].link.should_block_appends.store(false, Ordering::Relaxed);
    let start = Instant::now();
    let (next_leader, _, image) = cluster.wait_for_newer_leader(epoch);
    assert!(start.elapsed() < FAILOVER_TIME_MAX, "{:?}", start.elapsed());
    assert_eq!((next_leader, image.end_offset()), (followers[1], 6));
}

/// The membership has no directory id for a voter that was absent when the quorum was created, until a leader adds it.
#[test]
fn voter_that_started_late_grants_vote_after_crash() {
    let mut cluster = Cluster::with_settings(3, |settings| {
        with_long_election_timeout(settings);
        settings.is_formatted_by_administrator = true;
    });
    (0..2).for_each(|index| cluster.start_node(index));
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 1));
    cluster.start_node(2);
    cluster.assert_converged(1);
    // It does not receive the entry with its directory id.
    cluster.nodes[2].link.should_block_appends.store(true, Ordering::Relaxed);
    cluster.commit_topics(leader, &mut decider, &topic_names("b", 1));
    wait_for_idle_connections(&cluster, leader, 2);
    cluster.kill_node(leader);
    cluster.nodes[2].link.should_block_appends.store(false, Ordering::Relaxed);
    let start = Instant::now();
    let (next_leader, _, image) = cluster.wait_for_newer_leader(epoch);
    assert!(start.elapsed() < FAILOVER_TIME_MAX, "{:?}", start.elapsed());
    assert_eq!((next_leader, image.end_offset()), (1 - leader, 2));
}

#[test]
fn restarted_leader_detects_crash_of_its_successor() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (mut leader, mut epoch, mut image) = cluster.wait_for_newer_leader(0);
    for round in 1..=3 {
        cluster.commit_topics(
            leader,
            &mut Decider::new(epoch, image),
            &topic_names(&format!("{round}-"), 1),
        );
        cluster.assert_converged(round);
        wait_for_idle_connections(&cluster, leader, 2);
        let crashed_leader = leader;
        cluster.kill_node(crashed_leader);
        let start = Instant::now();
        (leader, epoch, image) = cluster.wait_for_newer_leader(epoch);
        assert!(start.elapsed() < FAILOVER_TIME_MAX, "{:?}", start.elapsed());
        cluster.start_node(crashed_leader);
        cluster.assert_converged(round);
        assert_eq!(cluster.wait_for_leader(), (leader, epoch), "the restart causes no election");
    }
}

#[test]
fn minority_detecting_crash_starts_no_election() {
    let enable_on_two_nodes = |settings: &mut Settings| {
        with_long_election_timeout(settings);
        settings.yakt_crash_detection_enable = settings.node_id.0 <= 2;
    };
    let mut cluster = Cluster::with_settings(5, enable_on_two_nodes).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 1));
    cluster.assert_converged(1);
    wait_for_idle_connections(&cluster, leader, (0..2).filter(|index| *index != leader).count());
    cluster.kill_node(leader);
    let survivors: Vec<_> = (0..5).filter(|index| *index != leader).collect();
    assert_epoch_stays(&mut cluster, &survivors, epoch);
}

#[test]
fn closed_connections_alone_start_no_election() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 1));
    cluster.assert_converged(1);
    for _ in 0..2 {
        wait_for_idle_connections(&cluster, leader, 2);
        cluster.nodes[leader].link.close_signal.notify_waiters();
        assert_epoch_stays(&mut cluster, &[0, 1, 2], epoch);
    }
    wait_for_idle_connections(&cluster, leader, 2);
}
