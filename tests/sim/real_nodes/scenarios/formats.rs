//! A rolling upgrade of a quorum to a release that supports another log format.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::proxy::{FORMATS, HELLO};
use super::waiting::wait_for_line;
use super::*;
use yakt_core::settings::Settings;

const OLD: fn(&mut Settings) = |settings| settings.log_format = 3;
const NEW: fn(&mut Settings) = |settings| settings.log_format = 4;
/// A leader asks all members for their formats every two seconds. The first request after a restart meets a closed connection.
const NEGOTIATION_MS: u64 = 4_200;

/// Stops a node, and installs a release.
async fn install(cluster: &Cluster, host: Host, release: fn(&mut Settings)) {
    cluster.stop_node(host).await;
    cluster.edit_node(host, |node| node.adjust = release);
}

async fn write_to_all(cluster: &Cluster) {
    cluster.write(cluster.wait_for_leader().await.0, 1).await;
    check_final_states(cluster).await;
}

async fn restart_as(cluster: &Cluster, host: Host, release: fn(&mut Settings)) {
    install(cluster, host, release).await;
    cluster.start_nodes(&[host]).await;
    within_ms(3_000, write_to_all(cluster)).await;
}

#[test]
#[ignore = "it is a long simulation"]
fn log_format_upgrades_once_all_nodes_support_it() {
    simulate(Setup::voters(3), async |cluster| {
        cluster.form_quorum().await;
        for (id, release) in [(1, NEW), (2, NEW), (1, OLD), (1, NEW)] {
            restart_as(cluster, Host(id), release).await;
        }
        // One node of the old release is enough for the others to go back.
        sleep_ms(NEGOTIATION_MS).await;
        write_to_all(cluster).await;
        for (id, release) in [(1, OLD), (1, NEW), (3, NEW)] {
            restart_as(cluster, Host(id), release).await;
        }

        sleep_ms(NEGOTIATION_MS).await;
        write_to_all(cluster).await;
        install(cluster, Host(1), OLD).await;
        let error = within_ms(100, cluster.start_until_error(Host(1))).await;
        assert!(error.contains("is of format 4, and this YAKt reads formats up to 3"), "{error}");
        assert!(error.contains("start the release that wrote it, or a newer one"), "{error}");
        restart_as(cluster, Host(1), NEW).await;
    });
}

/// A leader does the same with a node that has a new directory.
#[test]
#[ignore = "it is a long simulation"]
fn node_of_the_old_release_is_removed_and_added_again() {
    simulate(Setup::voters(3), async |cluster| {
        for id in [1, 2] {
            cluster.edit_node(Host(id), |node| node.adjust = NEW);
        }
        cluster.form_quorum().await;
        let remove_old_node = async || {
            assert_eq!(cluster.remove_voter(cluster.wait_for_leader().await.0, Host(3)).await, 0);
            cluster.wait_for_voters(&[Host(1), Host(2)]).await;
        };
        let is_new_format_written = async |pause_ms| {
            sleep_ms(pause_ms).await;
            cluster.write(cluster.wait_for_leader().await.0, 1).await;
            !world::logged_lines("is the first with log format 4").is_empty()
        };
        sleep_ms(NEGOTIATION_MS).await;
        remove_old_node().await;
        assert!(!is_new_format_written(2 * NEGOTIATION_MS).await);
        cluster.add_voter(cluster.wait_for_leader().await.0, Host(3)).await.unwrap();
        write_to_all(cluster).await;

        remove_old_node().await;
        assert!(is_new_format_written(60_000 + 2 * NEGOTIATION_MS).await);
    });
}

/// Forms a quorum that writes the new format.
async fn form_upgraded_quorum(cluster: &Cluster) -> (Host, Epoch) {
    for host in cluster.hosts() {
        cluster.edit_node(host, |node| node.adjust = NEW);
    }
    cluster.form_quorum().await
}

/// A node of the first release closes each connection at the request for its formats. A node that stops does so once.
#[test]
#[ignore = "it is a long simulation"]
fn node_that_closes_a_new_connection_once_is_not_taken_for_the_first_release() {
    simulate(Setup::voters(3), async |cluster| {
        let proxy_of = cluster.add_proxies();
        let (leader, _) = form_upgraded_quorum(cluster).await;
        let [follower, other] = cluster.others(leader)[..] else { unreachable!() };
        // Only the leader asks the follower.
        cluster.begin(Cut.at(link(follower, other)));
        let has_closed = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&has_closed);
        proxy_of(follower).close_at(move |previous_key, key| {
            (previous_key, key) == (Some(HELLO), FORMATS) && !flag.swap(true, Ordering::Relaxed)
        });
        proxy_of(follower).close_connections();
        wait_for("it has closed one", || has_closed.load(Ordering::Relaxed).then_some(())).await;
        sleep_ms(NEGOTIATION_MS).await;
        write_to_all(cluster).await;
        assert_eq!(world::logged_lines("cannot read the log"), [""; 0]);
    });
}

#[test]
fn wiped_node_of_the_old_release_is_reported_and_rejoins_after_its_upgrade() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, _) = form_upgraded_quorum(cluster).await;
        let wiped = cluster.others(leader)[1];
        install(cluster, wiped, OLD).await;
        cluster.wipe_disk(wiped);
        cluster.start_nodes(&[wiped]).await;
        let reason = format!("{wiped} cannot read the log: it supports log formats 1 to 3");
        let refusal = format!("{wiped} has a new directory and cannot rejoin");
        let line = within_ms(1_500, wait_for_line(&refusal)).await;
        assert!(line.contains(&reason), "{line}");
        // The node reports it, too.
        within_ms(100, wait_for_line(&format!("{:9} {reason}", wiped.to_string()))).await;

        install(cluster, wiped, NEW).await;
        cluster.start_nodes(&[wiped]).await;
        within_ms(1_500, cluster.wait_for_voters(&cluster.hosts())).await;
        write_to_all(cluster).await;
    });
}
