//! Tests leader failover and handover: the new leader continues where the old one stopped.

use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep, timeout};
use yakt::controller::RaftClient;

use super::cluster::{Cluster, HELLO, sleep_briefly, topic_names, with_long_election_timeout};
use super::node::{Decider, TIMEOUT};

#[test]
fn killed_leader_is_replaced_and_rejoins() {
    let mut cluster = Cluster::start_all(3);
    let (first_leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(first_leader, &mut decider, &topic_names("a", 50));
    cluster.kill_node(first_leader);

    let (second_leader, epoch, image) = cluster.wait_for_newer_leader(epoch);
    assert_ne!(second_leader, first_leader);
    assert_eq!(image.end_offset(), 50, "everything acknowledged is there when leading begins");
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(second_leader, &mut decider, &topic_names("b", 50));

    cluster.start_node(first_leader);
    cluster.assert_converged(100);
}

#[test]
fn shutdown_transfers_leadership_without_loss() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (first_leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(first_leader, &mut decider, &topic_names("a", 50));
    let start = Instant::now();
    cluster.stop_node(first_leader);
    let (second_leader, epoch, image) = cluster.wait_for_newer_leader(epoch);
    // Without a hand-over the others wait for at least the shortest election timeout, ten seconds.
    assert!(start.elapsed() < Duration::from_secs(9), "{:?}", start.elapsed());
    assert_eq!(image.end_offset(), 50);
    assert_ne!(second_leader, first_leader);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(second_leader, &mut decider, &topic_names("b", 10));
    cluster.start_node(first_leader);
    cluster.assert_converged(60);
}

/// A leader that resigned accepts nothing more in that term. The others must not depend on it, even if the only node
/// that returns has a shorter log.
#[test]
fn election_succeeds_after_resignation_with_lagging_voter() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 5));
    let [lagging_node, offline_node] = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.kill_node(lagging_node);
    cluster.kill_node(offline_node);
    let (runtime, node) = cluster.node(leader);
    for name in topic_names("only-here", 3) {
        node.quorum.propose(decider.topic_proposal(&name));
    }
    let guard = runtime.enter();
    // Again and again, as the controller does: once is what counts.
    for _ in 0..50 {
        sleep_briefly();
        node.quorum.resign(epoch);
    }
    drop(guard);
    cluster.start_node(lagging_node);
    let (second_leader, new_epoch, image) = cluster.wait_for_newer_leader(epoch);
    let mut decider = Decider::new(new_epoch, image);
    cluster.commit_topics(second_leader, &mut decider, &topic_names("b", 5));
    cluster.start_node(offline_node);
    cluster.assert_converged(10);
}

/// Else a founder that comes back without its directory would found a second quorum.
#[test]
fn resigned_leader_keeps_contacting_peers() {
    let mut cluster = Cluster::start_all(2);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 5));
    let offline_node = 1 - leader;
    cluster.kill_node(offline_node);
    let port = cluster.nodes[offline_node].settings.listeners[0].port;
    let (runtime, node) = cluster.node(leader);
    let hello_received = async {
        for _ in 0..50 {
            node.quorum.resign(epoch);
            sleep(Duration::from_millis(10)).await;
        }
        let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            // A connection that was given up brings nothing.
            if stream.read_i32().await.is_ok() && stream.read_i16().await.unwrap() == HELLO {
                return;
            }
        }
    };
    runtime
        .block_on(async { timeout(TIMEOUT, hello_received).await })
        .expect("it says nothing any more");
}

/// A leader without an up-to-date successor still stops, without a handover.
#[test]
fn leader_stops_without_ready_successor() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 5));
    let [first_follower, second_follower] = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.kill_node(first_follower);
    cluster.kill_node(second_follower);
    cluster.stop_node(leader);
    cluster.start_node(first_follower);
    cluster.start_node(second_follower);
    let (next_leader, epoch, image) = cluster.wait_for_newer_leader(epoch);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(next_leader, &mut decider, &topic_names("b", 5));
    cluster.start_node(leader);
    cluster.assert_converged(10);
}
