//! Tests voters that restart without their data directory, at another address, or both.

use std::sync::Arc;

use tokio::time::timeout;
use yakt::controller::RaftClient;
use yakt::ids::{BrokerId, Endpoint, Uuid, Voter};
use yakt::quorum::Quorum;
use yakt::security::ConnectionSecurity;
use yakt::settings::Settings;
use yakt::time_and_random::SystemClock;

use super::cluster::{Change, Cluster, topic_names, with_long_election_timeout};
use super::node::{Decider, TIMEOUT};

/// Waits until a node knows a voter with this directory at this port.
fn wait_for_voter(cluster: &mut Cluster, index: usize, directory_id: Uuid, port: u16) {
    let (runtime, node) = cluster.node(index);
    runtime.block_on(node.wait_until(|state| {
        let mut voters = state.quorum.voters.iter();
        voters.any(|voter| voter.directory_id == directory_id && voter.endpoints[0].port == port)
    }));
}

#[test]
fn wiped_voter_rejoins_with_new_directory_id() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 50));
    let wiped_node = (leader + 1) % 3;
    cluster.kill_node(wiped_node);
    let new_id = cluster.wipe_directory(wiped_node);
    cluster.start_node(wiped_node);
    let voter = BrokerId(wiped_node as i32 + 1);
    let (runtime, node) = cluster.node(leader);
    let published_state = runtime.block_on(node.wait_until(|state| {
        let voters = state.quorum.voters.iter();
        voters.len() == 3
            && voters.clone().any(|member| member.id == voter && member.directory_id == new_id)
    }));
    assert!(published_state.quorum.active, "the leader stays the leader");
    cluster.commit_topics(leader, &mut decider, &topic_names("b", 10));
    cluster.assert_converged(60);
}

/// As a cloned disk, or one out of a backup: it has forgotten what it acknowledged, and the others could elect a leader
/// with it that lacks committed data.
#[test]
fn stale_voter_copy_is_rejected() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 10));
    cluster.assert_converged(10);
    let cloned_node = (leader + 1) % 3;
    cluster.kill_node(cloned_node);
    let [copy, foreign_copy] = [(); 2].map(|()| cluster.copy_node(cloned_node));
    cluster.start_node(cloned_node);
    cluster.commit_topics(leader, &mut decider, &topic_names("b", 10));
    cluster.assert_converged(20);

    // The original lives on, at its address.
    let original = std::mem::replace(&mut cluster.nodes[cloned_node], copy);
    cluster.change_port(cloned_node);
    cluster.start_node(cloned_node);
    let (runtime, node) = cluster.node(cloned_node);
    let message = runtime.block_on(async { timeout(TIMEOUT, node.quorum.fault().raised()).await });
    let message = message.expect("it takes part");
    assert!(message.starts_with("this directory is an older copy: node"), "{message}");
    cluster.kill_node(cloned_node);
    cluster.nodes[cloned_node] = original;
    cluster.commit_topics(leader, &mut decider, &topic_names("c", 10));
    cluster.assert_converged(30);

    let settings = Arc::new(Settings { node_id: BrokerId(4), ..foreign_copy.settings.clone() });
    let startup =
        Quorum::start(settings, ConnectionSecurity::none(), Arc::new(SystemClock::new()), vec![]);
    let error = cluster.node(leader).0.block_on(startup).err().expect("it starts").to_string();
    let owner = format!("is a copy of controller {}'s directory", foreign_copy.settings.node_id.0);
    assert!(error.contains(&owner), "{error}");
}

/// No node has received a message from another since then.
#[test]
fn stale_voter_copy_is_rejected_after_full_restart() {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 10));
    cluster.assert_converged(10);
    let restored_node = (leader + 1) % 3;
    cluster.kill_node(restored_node);
    let copy = cluster.copy_node(restored_node);
    cluster.start_node(restored_node);
    cluster.commit_topics(leader, &mut decider, &topic_names("b", 10));
    cluster.assert_converged(20);
    for index in 0..3 {
        let (runtime, node) = cluster.node(index);
        runtime.block_on(node.quorum.stop()).unwrap();
        cluster.kill_node(index);
    }
    cluster.nodes[restored_node] = copy;
    // It knows best what the other two had promised, and these must not decide without it.
    cluster.start_node(leader);
    (1..3).for_each(|distance| cluster.start_node((leader + distance) % 3));
    let (runtime, node) = cluster.node(restored_node);
    let message = runtime.block_on(async { timeout(TIMEOUT, node.quorum.fault().raised()).await });
    let message = message.expect("it takes part");
    assert!(message.starts_with("this directory is an older copy: node"), "{message}");
}

/// As one whose leader died when it had taken the old identity out, and not yet let the new one in.
#[test]
fn wiped_and_removed_voter_rejoins() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 50));
    let wiped_node = (leader + 1) % 3;
    cluster.kill_node(wiped_node);
    let old_id = cluster.nodes[wiped_node].settings.directory_id;
    cluster.change_voters(leader, 2, &Change::Remove(BrokerId(wiped_node as i32 + 1), old_id));
    cluster.wipe_directory(wiped_node);
    cluster.start_node(wiped_node);
    let (runtime, node) = cluster.node(leader);
    runtime.block_on(node.wait_until(|state| state.quorum.voters.len() == 3));
    cluster.assert_converged(50);
}

/// Nothing listens at its old address, and there is no leader to which it could report the new one.
#[test]
fn former_leader_rejoins_at_new_address() {
    let mut cluster = Cluster::start_all(3);
    let (first_leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(first_leader, &mut Decider::new(epoch, image), &topic_names("a", 10));
    cluster.kill_node(first_leader);
    let (second_leader, epoch, image) = cluster.wait_for_newer_leader(epoch);
    let port = cluster.change_port(first_leader);
    cluster.start_node(first_leader);
    cluster.commit_topics(second_leader, &mut Decider::new(epoch, image), &topic_names("b", 10));
    cluster.assert_converged(20);
    let (runtime, node) = cluster.node(second_leader);
    runtime.block_on(node.wait_until(|state| {
        let mut endpoints = state.quorum.voters.iter().flat_map(|voter| &voter.endpoints);
        endpoints.any(|endpoint| endpoint.port == port)
    }));
}

/// As Kafka does with `controller.quorum.voters`: the log knows the old addresses only.
#[test]
fn moved_quorum_reconnects_by_configured_voters() {
    move_all_voters(|_| {});
}

/// This happens when containers are recreated, each under another host name.
#[test]
fn moved_quorum_reconnects_by_bootstrap_servers() {
    move_all_voters(|settings| {
        let voters = std::mem::take(&mut settings.controller_quorum_voters);
        let servers = voters.into_iter().map(|(_, host, port)| (host, port));
        settings.controller_quorum_bootstrap_servers = servers.collect();
    });
}

fn move_all_voters(configure: fn(&mut Settings)) {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 10));
    (0..3).for_each(|index| cluster.kill_node(index));
    for moved_node in 0..3 {
        let port = cluster.change_port(moved_node);
        cluster.nodes.iter_mut().for_each(|slot| {
            slot.settings.controller_quorum_voters[moved_node].2 = port;
        });
    }
    cluster.nodes.iter_mut().for_each(|slot| configure(&mut slot.settings));
    let mut cluster = cluster.start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(epoch);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("b", 10));
    cluster.assert_converged(20);
}

#[test]
fn replaced_voter_rejoins() {
    replace_by_another_machine(false);
}

#[test]
fn replaced_voter_rejoins_when_old_address_is_taken() {
    replace_by_another_machine(true);
}

/// The log knows its old directory and its old address; another controller may be there by now.
fn replace_by_another_machine(address_is_taken: bool) {
    let mut cluster = Cluster::start_all(3);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 10));
    cluster.assert_converged(10);
    (0..3).for_each(|index| cluster.kill_node(index));
    let new_id = cluster.wipe_directory(0);
    let old_port = cluster.nodes[0].settings.listeners[0].port;
    let port = cluster.change_port(0);
    if address_is_taken {
        cluster.nodes[1].settings.listeners[0].port = old_port;
    }
    let ports = [0, 1].map(|index| cluster.nodes[index].settings.listeners[0].port);
    for slot in &mut cluster.nodes {
        for (voter, port) in slot.settings.controller_quorum_voters.iter_mut().zip(ports) {
            voter.2 = port;
        }
    }
    let mut cluster = cluster.start_nodes();
    cluster.wait_for_newer_leader(epoch);
    wait_for_voter(&mut cluster, 0, new_id, port);
    cluster.assert_converged(10);
}

/// This happens when a container is recreated without its volume, and no node is configured with its new address.
#[test]
fn wiped_and_moved_voter_rejoins_with_auto_join() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("a", 10));
    let lost_node = (leader + 1) % 3;
    cluster.kill_node(lost_node);
    let new_id = cluster.wipe_directory(lost_node);
    let port = cluster.change_port(lost_node);
    let settings = &mut cluster.nodes[lost_node].settings;
    let voters = std::mem::take(&mut settings.controller_quorum_voters);
    let other_voters = voters.into_iter().filter(|(id, ..)| *id != settings.node_id);
    settings.controller_quorum_bootstrap_servers =
        other_voters.map(|(_, host, port)| (host, port)).collect();
    settings.controller_quorum_auto_join_enable = true;
    cluster.start_node(lost_node);
    wait_for_voter(&mut cluster, leader, new_id, port);
    cluster.assert_converged(10);
}

/// One that was started again as it was the first time, and the quorum has grown since.
#[test]
fn wiped_initial_voter_forms_no_second_quorum() {
    let mut cluster = Cluster::with_settings(3, with_long_election_timeout);
    let voters = cluster.nodes[0].settings.controller_quorum_voters.clone();
    for (index, slot) in cluster.nodes.iter_mut().enumerate() {
        slot.settings.controller_quorum_voters = voters[index..=index].to_vec();
        slot.settings.listeners[0].host = String::new();
    }
    let voter = |cluster: &Cluster, index: usize| {
        let (id, host, port) = voters[index].clone();
        let directory_id = cluster.nodes[index].settings.directory_id;
        let endpoints = vec![Endpoint { name: "CONTROLLER".to_owned(), host, port }];
        Voter { id, directory_id, endpoints }
    };
    cluster.start_node(0);
    let (_, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(0, &mut Decider::new(epoch, image), &topic_names("a", 10));

    // Its log has the same entry ids, and other entries.
    cluster.start_node(1);
    cluster.wait_for_newer_leader(0);
    let other_voter = voter(&cluster, 1);
    let (runtime, node) = cluster.node(0);
    let error = runtime.block_on(node.quorum.add_voter(other_voter)).unwrap_err();
    assert!(error.to_string().contains("a quorum of its own"), "{error}");

    cluster.kill_node(1);
    cluster.wipe_directory(1);
    for index in 1..3 {
        cluster.nodes[index].settings.controller_quorum_voters.clear();
        cluster.start_node(index);
        let add_change = Change::Add(voter(&cluster, index));
        cluster.change_voters(0, index + 1, &add_change);
    }
    cluster.assert_converged(10);
    cluster.stop_node(0);
    let (leader, epoch, image) = cluster.wait_for_newer_leader(epoch);
    cluster.wipe_directory(0);
    cluster.start_node(0);
    cluster.commit_topics(leader, &mut Decider::new(epoch, image), &topic_names("b", 10));
    cluster.assert_converged(20);
}

/// This happens to a node whose directory is empty, and to whose address no peer connects any more.
#[test]
fn initial_voter_joins_quorum_of_bootstrap_server() {
    let mut cluster = Cluster::new(2);
    let voters = cluster.nodes[0].settings.controller_quorum_voters.clone();
    for (index, slot) in cluster.nodes.iter_mut().enumerate() {
        slot.settings.controller_quorum_voters = voters[index..=index].to_vec();
    }
    cluster.start_node(0);
    let (_, epoch, image) = cluster.wait_for_newer_leader(0);
    cluster.commit_topics(0, &mut Decider::new(epoch, image), &topic_names("a", 10));

    let (_, host, port) = voters[0].clone();
    let initial_voter = &mut cluster.nodes[1].settings;
    initial_voter.controller_quorum_bootstrap_servers = vec![(host, port)];
    initial_voter.listeners[0].host = String::new();
    cluster.start_node(1);
    let (runtime, node) = cluster.node(0);
    runtime.block_on(node.wait_until(|state| state.quorum.voters.len() == 2));
    cluster.assert_converged(10);
}
