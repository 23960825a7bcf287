//! Tests leader failover and handover: the new leader continues where the old one stopped.

use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep, timeout};
use yakt::controller::RaftClient;

use super::cluster::{Cluster, HELLO, names, pause, with_long_election_timeout};
use super::node::{Decider, TIMEOUT};

#[test]
fn killed_leader_is_replaced_and_rejoins() {
    let mut cluster = Cluster::start_all(3);
    let (first, epoch, image) = cluster.leader_after(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit(first, &mut decider, &names("a", 50));
    cluster.kill(first);

    let (second, epoch, image) = cluster.leader_after(epoch);
    assert_ne!(second, first);
    assert_eq!(image.end_offset(), 50, "everything acknowledged is there when leading begins");
    let mut decider = Decider::new(epoch, image);
    cluster.commit(second, &mut decider, &names("b", 50));

    cluster.start(first);
    cluster.assert_converged(100);
}

#[test]
fn shutdown_transfers_leadership_without_loss() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (first, epoch, image) = cluster.leader_after(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit(first, &mut decider, &names("a", 50));
    let start = Instant::now();
    cluster.stop(first);
    let (second, epoch, image) = cluster.leader_after(epoch);
    // Without a hand-over the others wait for at least the shortest election timeout, ten seconds.
    assert!(start.elapsed() < Duration::from_secs(9), "{:?}", start.elapsed());
    assert_eq!(image.end_offset(), 50);
    assert_ne!(second, first);
    let mut decider = Decider::new(epoch, image);
    cluster.commit(second, &mut decider, &names("b", 10));
    cluster.start(first);
    cluster.assert_converged(60);
}

/// A leader that resigned accepts nothing more in that term. The others must not depend on it, even if the only node
/// that returns has a shorter log.
#[test]
fn election_succeeds_after_resignation_with_lagging_voter() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.leader_after(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit(leader, &mut decider, &names("a", 5));
    let [lagging, offline] = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.kill(lagging);
    cluster.kill(offline);
    let (runtime, node) = cluster.node(leader);
    for name in names("only-here", 3) {
        node.quorum.propose(decider.topic(&name));
    }
    let guard = runtime.enter();
    // Again and again, as the controller does: once is what counts.
    for _ in 0..50 {
        pause();
        node.quorum.resign(epoch);
    }
    drop(guard);
    cluster.start(lagging);
    let (second, new_epoch, image) = cluster.leader_after(epoch);
    let mut decider = Decider::new(new_epoch, image);
    cluster.commit(second, &mut decider, &names("b", 5));
    cluster.start(offline);
    cluster.assert_converged(10);
}

/// Else a founder that comes back without its directory would found a second quorum.
#[test]
fn resigned_leader_keeps_contacting_peers() {
    let mut cluster = Cluster::start_all(2);
    let (leader, epoch, image) = cluster.leader_after(0);
    cluster.commit(leader, &mut Decider::new(epoch, image), &names("a", 5));
    let offline = 1 - leader;
    cluster.kill(offline);
    let port = cluster.nodes[offline].settings.listeners[0].port;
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
    let (leader, epoch, image) = cluster.leader_after(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit(leader, &mut decider, &names("a", 5));
    let [first, second] = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.kill(first);
    cluster.kill(second);
    cluster.stop(leader);
    cluster.start(first);
    cluster.start(second);
    let (next, epoch, image) = cluster.leader_after(epoch);
    let mut decider = Decider::new(epoch, image);
    cluster.commit(next, &mut decider, &names("b", 5));
    cluster.start(leader);
    cluster.assert_converged(10);
}
