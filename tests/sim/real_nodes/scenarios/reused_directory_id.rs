//! A new disk gets the format command of the installation, and with it the directory id of the lost one.

use axum::http::{Method, StatusCode};

use super::*;
use crate::admin::recovery::RecoveryPlan;
use crate::real_nodes_sim::hosts::PORT;
use yakt_core::base::ids::base64;

fn own_directory_id(host: Host) -> Uuid {
    Uuid::from_u128(1_000 + host.0 as u128)
}

/// Gives a host a new disk, and formats it with `--initial-controllers`.
fn format_new_disk(cluster: &Cluster, host: Host, directory_id: fn(Host) -> Uuid) {
    let voter = |it: Host| format!("{}@{}:{PORT}:{}", it.0, it.name(), base64(directory_id(it)));
    let voters: Vec<_> = cluster.initial_voters().map(voter).collect();
    cluster.configure_bootstrap_servers(host, &cluster.initial_voters().collect::<Vec<_>>());
    cluster.wipe_disk(host);
    cluster.format(host, InitialControllers::Initial(voters.join(",")));
}

fn install(cluster: &Cluster, directory_id: fn(Host) -> Uuid) {
    cluster.hosts().into_iter().for_each(|host| format_new_disk(cluster, host, directory_id));
}

async fn replace_disk(cluster: &Cluster, host: Host) {
    cluster.kill_nodes(&[host]).await;
    format_new_disk(cluster, host, own_directory_id);
    cluster.start_nodes(&[host]).await;
}

/// Waits until this node has another id than it was formatted with, and votes under it.
async fn assert_rejoins_with_new_id(cluster: &Cluster, host: Host) {
    let has_new_id = || cluster.observed().directory_ids[&host] != own_directory_id(host);
    wait_for("the directory has a new id", || has_new_id().then_some(())).await;
    cluster.wait_for_voters(&cluster.hosts()).await;
    check_final_states(cluster).await;
    assert_eq!(cluster.directory_id(host), cluster.observed().directory_ids[&host]);
    let (status, body) = cluster.send_http(host, Method::GET, "/readyz").await.unwrap();
    assert_eq!(status, StatusCode::OK, "{body}");
}

#[test]
#[ignore = "it is a long simulation"]
fn each_voter_rejoins_without_a_restart() {
    for round_trip_ms in [2, 300] {
        simulate(Setup { round_trip_ms, ..Setup::voters(3) }, async |cluster| {
            install(cluster, own_directory_id);
            cluster.form_quorum().await;
            sleep_ms(3_000).await;
            for host in cluster.hosts() {
                replace_disk(cluster, host).await;
                assert_rejoins_with_new_id(cluster, host).await;
                cluster.write(cluster.wait_for_leader().await.0, 1).await;
            }
            check_final_states(cluster).await;
        });
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn empty_voter_does_not_elect_one_that_lacks_acknowledged_writes() {
    simulate(Setup::voters(3), async |cluster| {
        install(cluster, own_directory_id);
        let (leader, epoch) = cluster.form_quorum().await;
        let [replaced, lagging] = cluster.others(leader)[..] else { panic!("three voters") };
        sleep_ms(2_500).await;
        cluster.kill_nodes(&[lagging]).await;
        cluster.write(leader, 20).await;
        cluster.kill_nodes(&[leader]).await;
        replace_disk(cluster, replaced).await;
        cluster.start_nodes(&[lagging]).await;
        sleep_ms(15_000).await;
        assert_eq!(cluster.last_leader(), leader, "no other node has led");
        cluster.start_nodes(&[leader]).await;
        cluster.wait_for_leader_after(epoch).await;
        assert_rejoins_with_new_id(cluster, replaced).await;
        assert_eq!(cluster.write_count(lagging), 23);
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn voter_that_starts_late_for_the_first_time_votes() {
    simulate(Setup::voters(3), async |cluster| {
        install(cluster, own_directory_id);
        cluster.start_nodes(&[Host(1), Host(2)]).await;
        let (leader, epoch) = cluster.wait_for_leader().await;
        cluster.write(leader, 3).await;
        sleep_ms(6_000).await;
        cluster.kill_nodes(&[leader]).await;
        cluster.start_nodes(&[Host(3)]).await;
        let (next_leader, _) = within_ms(4_000, cluster.wait_for_leader_after(epoch)).await;
        cluster.write(next_leader, 1).await;
        check_final_states(cluster).await;
        assert_eq!(cluster.directory_id(Host(3)), own_directory_id(Host(3)));
    });
}

/// It could not be added again, and the other voter has all that was committed.
#[test]
fn one_of_two_voters_keeps_its_id() {
    simulate(Setup::voters(2), async |cluster| {
        install(cluster, own_directory_id);
        let (leader, _) = cluster.form_quorum().await;
        let replaced = cluster.others(leader)[0];
        sleep_ms(3_000).await;
        replace_disk(cluster, replaced).await;
        check_final_states(cluster).await;
        cluster.write(cluster.wait_for_leader().await.0, 1).await;
        assert_eq!(cluster.directory_id(replaced), own_directory_id(replaced));
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn id_that_a_recovery_has_excluded_is_replaced() {
    simulate(Setup::voters(3), async |cluster| {
        install(cluster, own_directory_id);
        let (survivor, epoch) = cluster.form_quorum().await;
        sleep_ms(600).await;
        cluster.kill_nodes(&cluster.hosts()).await;
        run_on_host(survivor, async || {
            let plan = RecoveryPlan::plan(cluster.settings(survivor), &[], None).await;
            plan.unwrap().execute().await.unwrap();
        })
        .await;
        sleep_ms(10).await;
        cluster.start_nodes(&[survivor]).await;
        cluster.wait_for_leader_after(epoch).await;
        for host in cluster.others(survivor) {
            replace_disk(cluster, host).await;
        }
        for host in cluster.others(survivor) {
            assert_rejoins_with_new_id(cluster, host).await;
        }
    });
}

/// Some operators derive the ids from the node ids, in bits that the text of an id loses.
#[test]
#[ignore = "it is a long simulation"]
fn voters_with_the_same_directory_id_are_removed_and_added_again() {
    simulate(Setup::voters(3), async |cluster| {
        install(cluster, |_| Uuid::from_u128(1_000));
        let (leader, epoch) = cluster.form_quorum().await;
        for removed in cluster.others(leader) {
            assert_eq!(cluster.remove_voter(leader, removed).await, 0);
            cluster.write(leader, 1).await;
            // It observes, and learns of its removal.
            check_final_states(cluster).await;
            cluster.stop_node(removed).await;
            cluster.start_nodes(&[removed]).await;
            cluster.write(leader, 1).await;
            check_final_states(cluster).await;
            cluster.add_voter(leader, removed).await.unwrap();
            cluster.wait_for_voters(&cluster.hosts()).await;
        }
        cluster.assert_leads(leader, epoch);
    });
}
