//! Copies of a cluster on the network of the original, and changes of addresses that must not be taken for such a copy.

use axum::http::{Method, StatusCode};

use super::waiting::wait_for_line;
use super::*;
use crate::real_nodes_sim::clones::Clones;
use crate::real_nodes_sim::hosts::PORT;

const CLONE_HOSTS: [Host; 3] = [Host(4), Host(5), Host(6)];

async fn wait_for_quorum_of(clones: &Clones) {
    wait_for("the clones have a quorum", || clones.have_own_quorum().then_some(())).await;
}

#[test]
#[ignore = "it is a long simulation"]
fn clones_form_their_own_quorum_and_never_call_the_original() {
    for (head_start_ms, started_count) in [(0, 3), (5_000, 3), (5_000, 2)] {
        simulate(Setup::voters(3), async |cluster| {
            let (_, epoch) = cluster.form_quorum().await;
            cluster.kill_nodes(&cluster.hosts()).await;
            let voters = cluster.hosts().into_iter().map(|host| (host.0 as u64, host)).collect();
            let mut clones = Clones::copy(cluster, &voters, &CLONE_HOSTS);
            cluster.hosts().into_iter().for_each(|host| cluster.start(host));
            sleep_ms(head_start_ms).await;
            // After the first start, only the clone that does not run has its former address in their log.
            for _ in 0..2 {
                CLONE_HOSTS[..started_count].iter().for_each(|host| clones.start(*host));
                wait_for_quorum_of(&clones).await;
                sleep_ms(5_000).await;
                clones.kill();
                sleep_ms(1).await;
            }
            clones.check_isolation();
            cluster.write(cluster.wait_for_leader_after(epoch).await.0, 1).await;
            cluster.wait_for_voters(&cluster.hosts()).await;
            check_final_states(cluster).await;
        });
    }
}

/// Only the file of the moving node is changed. That of the last one still has the former address of node 2.
#[test]
#[ignore = "it is a long simulation"]
fn voters_move_in_turn_while_one_address_in_the_file_is_current() {
    simulate(Setup::voters(3), async |cluster| {
        cluster.form_quorum().await;
        for id in 1..=3 {
            let (old_host, new_host) = (Host(id), Host(id + 3));
            cluster.stop_node(old_host).await;
            cluster.move_node(old_host, new_host);
            if id == 3 {
                let list = format!("1@host4.test:{PORT},2@host2.test:{PORT},3@host6.test:{PORT}");
                cluster.configure(new_host, &format!("controller.quorum.voters={list}"));
            }
            cluster.start_nodes(&[new_host]).await;
            within_ms(3_000, cluster.wait_for_voters(&cluster.hosts())).await;
            cluster.write(cluster.wait_for_leader().await.0, 1).await;
        }
        check_final_states(cluster).await;
    });
}

/// The new file has no address of the log, and the voters restart in turn.
#[test]
fn hosts_get_other_names_in_turn() {
    simulate(Setup::voters(3), async |cluster| {
        cluster.form_quorum().await;
        let voters = cluster.initial_voters().map(|it| format!("{}@{}", it.0, it.address()));
        let voters = format!("controller.quorum.voters={}", voters.collect::<Vec<_>>().join(","));
        for host in cluster.hosts() {
            cluster.stop_node(host).await;
            cluster.configure(host, &voters);
            cluster
                .configure(host, &format!("advertised.listeners=CONTROLLER://{}", host.address()));
            cluster.start_nodes(&[host]).await;
            let new_name = host.address().ip().to_string();
            let renamed = cluster.wait_until(host, "the log has the new name", |state| {
                state.quorum.voters.iter().any(|it| it.endpoints[0].host == new_name)
            });
            within_ms(3_000, renamed).await;
            cluster.write(host, 1).await;
        }
        check_final_states(cluster).await;
    });
}

/// A backup is restored on a spare host, for a drill. That node has the id of a voter, and another log.
#[test]
#[ignore = "it is a long simulation"]
fn other_log_on_a_spare_host_is_named_and_leaves_the_voters_ready() {
    simulate(Setup::voters(3), async |cluster| {
        cluster.form_quorum().await;
        cluster.observed().has_several_logs = true;
        sleep_ms(10_000).await;
        let spare = Host(4);
        cluster.add_node(spare, &format!("controller.quorum.voters=1@{}:{PORT}", spare.name()));
        cluster.configure(spare, "node.id=1");
        cluster.start_nodes(&[spare]).await;
        cluster.wait_until(spare, "it leads", |state| state.quorum.active).await;
        cluster.stop_node(spare).await;
        cluster.configure(spare, &cluster.bootstrap_servers());
        cluster.start_nodes(&[spare]).await;
        wait_for_line("with a leader at host4.test:9093 have different metadata logs").await;
        cluster.stop_node(Host(1)).await;
        sleep_ms(15_000).await;
        for host in [Host(2), Host(3)] {
            let alarm = cluster.read(host, |state| state.divergence.clone()).unwrap();
            assert!(alarm.contains("with a leader at host4.test:9093"), "{alarm}");
            let (status, body) = cluster.send_http(host, Method::GET, "/readyz").await.unwrap();
            assert_eq!(status, StatusCode::OK, "{body}");
        }
    });
}
