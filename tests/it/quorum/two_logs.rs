//! Tests the loss of the directories of a majority of the controllers, while the one with the real log is down or
//! returns. A second log is never created by accident, and if an administrator has created one, the two are never
//! mixed.

use std::time::Duration;

use tokio::time::timeout;
use yakt::ids::BrokerId;

use super::cluster::{Cluster, names, pause, steady};
use super::epoch_of_clock;
use super::node::Decider;

/// Voters that may begin a log do so well within this time.
const BEGUN_WITHIN: Duration = Duration::from_secs(3);

/// Three controllers with the topics a0 to a9, all killed; the first two then have new directories, under the ids that
/// they had if `keep_ids` says so, as a script gives them.
fn two_disks_lost(keep_ids: bool, is_formatted: bool) -> Cluster {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.leader_after(0);
    cluster.commit(leader, &mut Decider::new(epoch, image), &names("a", 10));
    cluster.agree_on(10);
    let last_epoch =
        (0..3).map(|at| cluster.node(at).1.published.borrow().quorum.epoch).max().unwrap();
    (0..3).for_each(|at| cluster.kill(at));
    // Logs differ by their epochs, and a new one begins with the epoch of the clock. The first log is only a moment old,
    // so its elections may have taken it past the clock.
    while epoch_of_clock() <= i64::from(last_epoch) {
        pause();
    }
    for at in 0..2 {
        let id = cluster.seats[at].settings.directory_id;
        cluster.wipe(at);
        let settings = &mut cluster.seats[at].settings;
        settings.is_formatted_by_administrator = is_formatted;
        if keep_ids {
            settings.directory_id = id;
        }
    }
    cluster
}

/// There is no leader, and the nodes that had the topics still have them.
fn nothing_begins(cluster: &mut Cluster, running: &[usize]) {
    let (runtime, node) = cluster.node(running[0]);
    let leading = node.published.wait_for(|now| now.quorum.leader.is_some());
    let begun = runtime.block_on(async { timeout(BEGUN_WITHIN, leading).await.is_ok() });
    assert!(!begun, "a second log begins");
    for at in running {
        let expected = if *at == 2 { 10 } else { 0 };
        assert_eq!(cluster.node(*at).1.end_offset(), expected, "node {at}");
    }
}

#[test]
fn voters_that_a_start_formatted_wait_for_the_one_that_may_have_the_log() {
    let mut cluster = two_disks_lost(false, false);
    cluster.start(0);
    cluster.start(1);
    nothing_begins(&mut cluster, &[0, 1]);
    cluster.start(2);
    nothing_begins(&mut cluster, &[0, 1, 2]);
}

#[test]
fn no_voter_begins_a_log_beside_one_that_is_there() {
    for first in [0, 1] {
        let mut cluster = two_disks_lost(false, true);
        cluster.start(first);
        cluster.start(2);
        cluster.start(1 - first);
        nothing_begins(&mut cluster, &[first, 2, 1 - first]);
    }
}

#[test]
fn a_log_that_comes_back_beside_a_new_one_is_not_mixed_with_it() {
    never_mixed(false);
}

#[test]
fn a_log_that_comes_back_beside_a_new_one_under_the_same_directory_ids_is_not_mixed_with_it() {
    never_mixed(true);
}

fn never_mixed(keep_ids: bool) {
    let mut cluster = two_disks_lost(keep_ids, true);
    cluster.start(0);
    cluster.start(1);
    let (leader, epoch, image) = cluster.leader_after(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit(leader, &mut decider, &names("b", 3));
    cluster.start(2);
    for (at, other) in [(leader, "controller 3"), (1 - leader, "controller 3"), (2, "controller 1")]
    {
        let (runtime, node) = cluster.node(at);
        let seen = runtime.block_on(node.until(|now| now.divergence.is_some()));
        let said = seen.divergence.clone().unwrap();
        assert!(said.contains(other) && said.contains("yakt recover"), "{said}");
    }
    cluster.commit(leader, &mut decider, &names("c", 20));
    let has = |cluster: &mut Cluster, at, name: &str| {
        cluster.node(at).1.published.borrow().image.topic_by_name(name).is_some()
    };
    assert!(has(&mut cluster, leader, "c19") && !has(&mut cluster, leader, "a0"));
    assert!(
        has(&mut cluster, 2, "a9") && !has(&mut cluster, 2, "b0") && !has(&mut cluster, 2, "c0")
    );

    cluster.kill(2);
    let (runtime, node) = cluster.node(leader);
    runtime.block_on(node.until(|now| now.divergence.is_none()));
    // On an empty directory it is one of them.
    let new_id = cluster.wipe(2);
    cluster.start(2);
    let (runtime, node) = cluster.node(leader);
    runtime
        .block_on(node.until(|now| now.quorum.voters.iter().any(|it| it.directory_id == new_id)));
    cluster.agree_on(23);
}

#[test]
fn a_formatted_majority_begins_whichever_voter_is_missing() {
    for missing in 0..3 {
        let mut cluster =
            Cluster::with(3, |settings| settings.is_formatted_by_administrator = true);
        (0..3).filter(|at| *at != missing).for_each(|at| cluster.start(at));
        let (leader, epoch, image) = cluster.leader_after(0);
        cluster.commit(leader, &mut Decider::new(epoch, image), &names("a", 5));
        cluster.start(missing);
        cluster.agree_on(5);
    }
}

#[test]
fn a_node_of_another_cluster_keeps_no_majority_from_beginning() {
    for stranger in [0, 2] {
        let mut cluster = Cluster::with(3, steady);
        cluster.seats[stranger].settings.cluster_id = "another".to_owned();
        cluster.start(stranger);
        (0..3).filter(|at| *at != stranger).for_each(|at| cluster.start(at));
        let (leader, epoch, image) = cluster.leader_after(0);
        assert_ne!(leader, stranger);
        cluster.commit(leader, &mut Decider::new(epoch, image), &names("a", 5));
        let known = cluster.node(stranger).1.published.borrow().quorum.leader;
        assert_eq!(known, None::<BrokerId>);
    }
}
