//! Tests the loss of the directories of a majority of the controllers, while the one with the real log is down or
//! returns. A second log is never created by accident, and if an administrator has created one, the two are never
//! mixed.

use std::net::TcpListener;
use std::time::Duration;

use tokio::time::timeout;
use yakt::ids::BrokerId;

use super::cluster::{Cluster, sleep_briefly, topic_names, with_long_election_timeout};
use super::epoch_from_clock;
use super::node::Decider;

/// Voters that may begin a log do so well within this time.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(3);

/// Three controllers with the topics a0 to a9, all killed; the first two then have new directories, under the ids that
/// they had if `keep_ids` says so, as a script gives them.
fn cluster_with_two_lost_disks(keep_ids: bool, is_formatted: bool) -> Cluster {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 10));
    cluster.assert_converged(10);
    let last_epoch = (0..3)
        .map(|index| cluster.node(index).1.state_receiver.borrow().quorum.epoch)
        .max()
        .unwrap();
    (0..3).for_each(|index| cluster.kill_node(index));
    // Logs differ by their epochs, and a new one begins with the epoch of the clock. The first log is only a moment old,
    // so its elections may have taken it past the clock.
    while epoch_from_clock() <= i64::from(last_epoch) {
        sleep_briefly();
    }
    for index in 0..2 {
        let id = cluster.nodes[index].settings.directory_id;
        cluster.wipe_directory(index);
        let settings = &mut cluster.nodes[index].settings;
        settings.is_formatted_by_administrator = is_formatted;
        if keep_ids {
            settings.directory_id = id;
        }
    }
    cluster
}

/// There is no leader, and the nodes that had the topics still have them.
fn assert_no_bootstrap(cluster: &mut Cluster, running_nodes: &[usize]) {
    let (runtime, node) = cluster.node(running_nodes[0]);
    let leader_elected = node.state_receiver.wait_for(|state| state.quorum.leader.is_some());
    let has_leader =
        runtime.block_on(async { timeout(BOOTSTRAP_TIMEOUT, leader_elected).await.is_ok() });
    assert!(!has_leader, "a second log begins");
    for index in running_nodes {
        let expected = if *index == 2 { 10 } else { 0 };
        assert_eq!(cluster.node(*index).1.end_offset(), expected, "node {index}");
    }
}

#[test]
fn auto_formatted_voters_wait_for_missing_voter() {
    let mut cluster = cluster_with_two_lost_disks(false, false);
    cluster.start_node(0);
    cluster.start_node(1);
    assert_no_bootstrap(&mut cluster, &[0, 1]);
    cluster.start_node(2);
    assert_no_bootstrap(&mut cluster, &[0, 1, 2]);
}

#[test]
fn existing_log_prevents_bootstrap() {
    for first_node in [0, 1] {
        let mut cluster = cluster_with_two_lost_disks(false, true);
        cluster.start_node(first_node);
        cluster.start_node(2);
        cluster.start_node(1 - first_node);
        assert_no_bootstrap(&mut cluster, &[first_node, 2, 1 - first_node]);
    }
}

#[test]
fn old_and_new_log_are_not_mixed() {
    assert_logs_not_mixed(false);
}

#[test]
fn logs_with_same_directory_ids_are_not_mixed() {
    assert_logs_not_mixed(true);
}

fn assert_logs_not_mixed(keep_ids: bool) {
    let mut cluster = cluster_with_two_lost_disks(keep_ids, true);
    cluster.start_node(0);
    cluster.start_node(1);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("b", 3));
    cluster.start_node(2);
    for (index, other) in
        [(leader, "controller 3"), (1 - leader, "controller 3"), (2, "controller 1")]
    {
        let (runtime, node) = cluster.node(index);
        let published_state = runtime.block_on(node.wait_until(|state| state.divergence.is_some()));
        let message = published_state.divergence.clone().unwrap();
        assert!(message.contains(other) && message.contains("yakt recover"), "{message}");
    }
    cluster.commit_topics(leader, &mut decider, &topic_names("c", 20));
    let has_topic = |cluster: &mut Cluster, index, name: &str| {
        cluster.node(index).1.state_receiver.borrow().image.topic_by_name(name).is_some()
    };
    assert!(has_topic(&mut cluster, leader, "c19") && !has_topic(&mut cluster, leader, "a0"));
    assert!(
        has_topic(&mut cluster, 2, "a9")
            && !has_topic(&mut cluster, 2, "b0")
            && !has_topic(&mut cluster, 2, "c0")
    );

    cluster.kill_node(2);
    let (runtime, node) = cluster.node(leader);
    runtime.block_on(node.wait_until(|state| state.divergence.is_none()));
    // On an empty directory it is one of them.
    let new_id = cluster.wipe_directory(2);
    cluster.start_node(2);
    let (runtime, node) = cluster.node(leader);
    runtime.block_on(
        node.wait_until(|state| {
            state.quorum.voters.iter().any(|voter| voter.directory_id == new_id)
        }),
    );
    cluster.assert_converged(23);
}

#[test]
fn formatted_majority_bootstraps_without_missing_voter() {
    for missing_node in 0..3 {
        let mut cluster =
            Cluster::with_settings(3, |settings| settings.is_formatted_by_administrator = true);
        (0..3).filter(|index| *index != missing_node).for_each(|index| cluster.start_node(index));
        let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
        cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 5));
        cluster.start_node(missing_node);
        cluster.assert_converged(5);
    }
}

#[test]
fn voter_joins_quorum_that_began_while_it_waited_for_a_response() {
    let mut cluster =
        Cluster::with_settings(3, |settings| settings.is_formatted_by_administrator = true);
    // The second voter finds the third one empty, and still waits for the first one when that begins the log.
    let port = cluster.nodes[0].settings.listeners[0].port;
    let silent_listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
    cluster.start_node(2);
    cluster.start_node(1);
    (0..30).for_each(|_| sleep_briefly());
    silent_listener.set_nonblocking(true).unwrap();
    let unanswered: Vec<_> = silent_listener.incoming().map_while(Result::ok).collect();
    drop(silent_listener);
    cluster.start_node(0);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 5));
    cluster.assert_converged(5);

    drop(unanswered);
    let (runtime, node) = cluster.node(1);
    let fault = async { timeout(BOOTSTRAP_TIMEOUT, node.quorum.fault().raised()).await };
    assert_eq!(runtime.block_on(fault).ok(), None);
}

#[test]
fn foreign_node_does_not_block_bootstrap() {
    for foreign_node in [0, 2] {
        let mut cluster = Cluster::with_settings(3, with_long_election_timeout);
        cluster.nodes[foreign_node].settings.cluster_id = "another".to_owned();
        cluster.start_node(foreign_node);
        (0..3).filter(|index| *index != foreign_node).for_each(|index| cluster.start_node(index));
        let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
        assert_ne!(leader, foreign_node);
        cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 5));
        let known_leader = cluster.node(foreign_node).1.state_receiver.borrow().quorum.leader;
        assert_eq!(known_leader, None::<BrokerId>);
    }
}
