//! Voters that restart without their data directory, on an older copy of it, or at another address.

use super::*;
use crate::real_nodes_sim::hosts::PORT;

/// The line with which a node begins a quorum alone.
fn only_voter(host: Host) -> String {
    format!("controller.quorum.voters={}@{}:{PORT}", host.id(), host.name())
}

/// Waits until all nodes are voters, and checks that they have all writes, also a new one.
async fn assert_all_vote_and_converge(cluster: &Cluster) {
    cluster.wait_for_voters(&cluster.hosts()).await;
    cluster.write(cluster.wait_for_leader().await.0, 1).await;
    check_final_states(cluster).await;
}

#[test]
fn wiped_voter_rejoins_with_new_directory_id() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let wiped = cluster.others(leader)[0];
        let old_id = cluster.directory_id(wiped);
        cluster.kill_nodes(&[wiped]).await;
        cluster.wipe_disk(wiped);
        cluster.start_nodes(&[wiped]).await;
        assert_ne!(cluster.directory_id(wiped), old_id);
        within_ms(1_500, assert_all_vote_and_converge(cluster)).await;
        cluster.assert_leads(leader, epoch);
    });
}

/// Copies the disk of a voter, which then acknowledges further writes.
async fn outdated_copy(cluster: &Cluster, leader: Host, voter: Host) -> std::path::PathBuf {
    cluster.kill_nodes(&[voter]).await;
    let copy = cluster.copy_disk(voter);
    cluster.start_nodes(&[voter]).await;
    cluster.write(leader, 3).await;
    check_final_states(cluster).await;
    copy
}

/// A cloned disk, or one from a backup, lacks what its voter has acknowledged. With its vote, the others could elect a leader
/// that lacks committed data.
#[test]
fn stale_voter_copy_is_rejected() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let (original, clone) = (cluster.others(leader)[0], Host(4));
        cluster.clone_node(original, clone, outdated_copy(cluster, leader, original).await);
        let error = within_ms(100, cluster.start_until_error(clone)).await;
        assert!(error.starts_with("this directory is an older copy: node"), "{error}");
        cluster.write(leader, 3).await;
        check_final_states(cluster).await;
        cluster.assert_leads(leader, epoch);
    });
}

#[test]
fn copy_of_a_voter_is_rejected_under_another_node_id() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, _) = cluster.form_quorum().await;
        let (original, clone) = (cluster.others(leader)[0], Host(4));
        cluster.add_node(clone, &cluster.bootstrap_servers());
        cluster.replace_disk(clone, outdated_copy(cluster, leader, original).await);
        cluster.edit_meta_properties(clone, |meta| meta.node_id = BrokerId(clone.id()));
        let error = within_ms(100, cluster.start_until_error(clone)).await;
        let owner = format!("is a copy of controller {}'s directory", original.id());
        assert!(error.contains(&owner), "{error}");
    });
}

/// No node has received a message from another since its start.
#[test]
fn stale_voter_copy_is_rejected_after_full_restart() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, _) = cluster.form_quorum().await;
        let restored = cluster.others(leader)[0];
        let copy = outdated_copy(cluster, leader, restored).await;
        for host in cluster.hosts() {
            cluster.stop_node(host).await;
        }
        cluster.replace_disk(restored, copy);
        cluster.others(restored).into_iter().for_each(|host| cluster.start(host));
        let error = within_ms(100, cluster.start_until_error(restored)).await;
        assert!(error.starts_with("this directory is an older copy: node"), "{error}");
    });
}

/// The same happens if a leader fails after it has removed the old directory, and before it has added the new one.
#[test]
fn wiped_and_removed_voter_rejoins() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let wiped = cluster.others(leader)[0];
        cluster.kill_nodes(&[wiped]).await;
        assert_eq!(cluster.remove_voter(leader, wiped).await, 0);
        cluster.wait_for_voters(&cluster.others(wiped)).await;
        cluster.wipe_disk(wiped);
        cluster.start_nodes(&[wiped]).await;
        within_ms(1_500, assert_all_vote_and_converge(cluster)).await;
        cluster.assert_leads(leader, epoch);
    });
}

/// Nothing listens at its old address, and it knows no leader to which it could report the new one.
#[test]
fn former_leader_rejoins_at_new_address() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        cluster.kill_nodes(&[leader]).await;
        cluster.wait_for_leader_after(epoch).await;
        cluster.move_node(leader, Host(4));
        cluster.start_nodes(&[Host(4)]).await;
        within_ms(1_500, assert_all_vote_and_converge(cluster)).await;
    });
}

/// As Kafka does with `controller.quorum.voters`: the log has only the old addresses.
#[test]
fn moved_quorum_reconnects_by_configured_voters() {
    move_all_voters(|_, _| {});
}

/// This happens when containers are recreated, each under another host name.
#[test]
fn moved_quorum_reconnects_by_bootstrap_servers() {
    move_all_voters(|cluster, host| cluster.configure_bootstrap_servers(host, &cluster.hosts()));
}

fn move_all_voters(configure: fn(&Cluster, Host)) {
    simulate(Setup::voters(3), async |cluster| {
        let (_, epoch) = cluster.form_quorum().await;
        cluster.kill_nodes(&cluster.hosts()).await;
        (1..=3).for_each(|id| cluster.move_node_and_tell_all(Host(id), Host(id + 3)));
        cluster.hosts().into_iter().for_each(|host| configure(cluster, host));
        cluster.start_nodes(&cluster.hosts()).await;
        let (leader, _) = within_ms(3_000, cluster.wait_for_leader_after(epoch)).await;
        cluster.write(leader, 3).await;
        within_ms(200, check_final_states(cluster)).await;
    });
}

/// The log has its old directory and its old address. Another controller may be there by now.
#[test]
#[ignore = "it is a long simulation"]
fn voter_is_replaced_by_another_machine() {
    for is_address_taken in [false, true] {
        simulate(Setup::voters(3), async |cluster| {
            let (_, epoch) = cluster.form_quorum().await;
            cluster.kill_nodes(&cluster.hosts()).await;
            cluster.wipe_disk(Host(1));
            cluster.move_node_and_tell_all(Host(1), Host(4));
            if is_address_taken {
                cluster.move_node_and_tell_all(Host(2), Host(1));
            }
            cluster.start_nodes(&cluster.hosts()).await;
            within_ms(3_000, cluster.wait_for_leader_after(epoch)).await;
            within_ms(1_500, assert_all_vote_and_converge(cluster)).await;
        });
    }
}

/// This happens when a container is recreated without its volume, and no node is configured with its new address.
#[test]
#[ignore = "it is a long simulation"]
fn wiped_and_moved_voter_rejoins_with_auto_join() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let (lost, new) = (cluster.others(leader)[0], Host(4));
        cluster.kill_nodes(&[lost]).await;
        cluster.wipe_disk(lost);
        cluster.move_node(lost, new);
        cluster.configure_bootstrap_servers(new, &cluster.others(new));
        cluster.configure(new, AUTO_JOIN);
        cluster.start_nodes(&[new]).await;
        // The old voter must be silent for 15 s.
        within_ms(17_000, assert_all_vote_and_converge(cluster)).await;
        cluster.assert_leads(leader, epoch);
    });
}

/// Its log has the same entry ids, and other entries.
#[test]
fn node_with_a_quorum_of_its_own_is_not_added() {
    simulate(Setup::voters(1), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        cluster.add_node(Host(2), &only_voter(Host(2)));
        cluster.start_nodes(&[Host(2)]).await;
        cluster.wait_for_leader_after(epoch).await;
        let (_, message) = cluster.add_voter(leader, Host(2)).await.unwrap_err();
        assert!(message.contains("a quorum of its own"), "{message}");
    });
}

/// It is started as it was the first time, and the quorum has grown since.
#[test]
fn wiped_initial_voter_forms_no_second_quorum() {
    simulate(Setup::voters(1), async |cluster| {
        let (initial_voter, epoch) = cluster.form_quorum().await;
        for host in [Host(2), Host(3)] {
            cluster.add_spare_node(host);
            cluster.start_nodes(&[host]).await;
            cluster.add_voter(initial_voter, host).await.unwrap();
            cluster.wait_for_voters(&cluster.hosts()).await;
        }
        cluster.stop_node(initial_voter).await;
        let (leader, epoch) = cluster.wait_for_leader_after(epoch).await;
        cluster.wipe_disk(initial_voter);
        cluster.start_nodes(&[initial_voter]).await;
        within_ms(1_500, assert_all_vote_and_converge(cluster)).await;
        cluster.assert_leads(leader, epoch);
    });
}

/// This happens to a node whose directory is empty, and to whose address no peer connects any more.
#[test]
fn initial_voter_joins_quorum_of_bootstrap_server() {
    simulate(Setup::voters(1), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        cluster.add_node(Host(2), &only_voter(Host(2)));
        cluster.configure(Host(2), &cluster.bootstrap_servers());
        cluster.start_nodes(&[Host(2)]).await;
        within_ms(1_500, assert_all_vote_and_converge(cluster)).await;
        cluster.assert_leads(leader, epoch);
    });
}
