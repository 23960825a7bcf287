//! A majority of the controllers has lost its directories, and the one with the real log is down or returns. A second log is never
//! created by accident. If an administrator has created one, the two are never mixed.

use super::waiting::wait_for_line;
use super::*;
use crate::format::{FormatOptions, format};
use crate::real_nodes_sim::cluster::CLUSTER_ID;
use crate::system::entropy::random_source;
use yakt_core::health::ProblemKind;

const WIPED: [Host; 2] = [Host(1), Host(2)];
const KEPT: Host = Host(3);
/// The writes of `form_quorum`.
const OLD_WRITE_COUNT: usize = 3;

/// Forms a quorum, kills it, and gives two of its voters empty disks. Returns their old directory ids.
async fn lose_two_disks(cluster: &Cluster) -> [Uuid; 2] {
    cluster.form_quorum().await;
    // A node stores what is committed with its next entry.
    sleep_ms(600).await;
    cluster.kill_nodes(&cluster.hosts()).await;
    // Logs differ by their epochs, and a new one begins with the epoch of the clock. Elections can take an epoch past the clock.
    sleep_ms(10_000).await;
    let old_ids = WIPED.map(|host| cluster.directory_id(host));
    WIPED.into_iter().for_each(|host| cluster.wipe_disk(host));
    old_ids
}

async fn assert_no_bootstrap(cluster: &Cluster) {
    let leader_count = cluster.observed().leaders.len();
    // Voters that may begin a log do so well within this time.
    sleep_ms(3_000).await;
    assert_eq!(cluster.observed().leaders.len(), leader_count, "a second log begins");
    for host in WIPED {
        assert_eq!(cluster.read(host, |it| (it.quorum.leader, it.image.end_offset())), (None, 0));
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn auto_formatted_voters_wait_for_missing_voter() {
    simulate(Setup::voters(3), async |cluster| {
        lose_two_disks(cluster).await;
        cluster.start_nodes(&WIPED).await;
        assert_no_bootstrap(cluster).await;
        cluster.start_nodes(&[KEPT]).await;
        assert_no_bootstrap(cluster).await;
        assert_eq!(cluster.write_count(KEPT), OLD_WRITE_COUNT);
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn existing_log_prevents_bootstrap() {
    for order in [[WIPED[0], KEPT, WIPED[1]], [WIPED[1], KEPT, WIPED[0]]] {
        simulate(Setup::voters(3), async |cluster| {
            lose_two_disks(cluster).await;
            WIPED.into_iter().for_each(|it| cluster.format(it, InitialControllers::Configured));
            for host in order {
                cluster.start_nodes(&[host]).await;
            }
            assert_no_bootstrap(cluster).await;
            assert_eq!(cluster.write_count(KEPT), OLD_WRITE_COUNT);
            // They remember that log, and help no third empty voter either.
            cluster.kill_nodes(&cluster.hosts()).await;
            cluster.start_nodes(&WIPED).await;
            assert_no_bootstrap(cluster).await;
            cluster.kill_nodes(&WIPED[..1]).await;
            [WIPED[0], KEPT].into_iter().for_each(|host| cluster.wipe_disk(host));
            cluster.start_nodes(&cluster.hosts()).await;
            assert_no_bootstrap(cluster).await;
        });
    }
}

fn format_all_as_standalone(cluster: &Cluster) {
    for host in cluster.hosts() {
        cluster.configure_bootstrap_servers(host, &cluster.hosts());
        cluster.format(host, InitialControllers::Standalone);
    }
}

#[test]
fn standalone_nodes_that_know_each_other_form_one_quorum() {
    simulate(Setup::voters(3), async |cluster| {
        format_all_as_standalone(cluster);
        within_ms(3_000, cluster.form_quorum()).await;
    });
}

#[test]
fn logs_with_the_same_epoch_are_reported_and_keep_working() {
    simulate(Setup::voters(3), async |cluster| {
        format_all_as_standalone(cluster);
        cluster.observed().has_several_logs = true;
        let fault = cluster.begin(Refusing.at(Scope::All));
        cluster.start_nodes(&cluster.hosts()).await;
        sleep_ms(3_000).await;
        assert_eq!(cluster.observed().leaders.len(), 1, "all lead in one epoch");
        cluster.end(fault);
        sleep_ms(3_500).await;
        for host in cluster.hosts() {
            let health = cluster.clients.status(host).await.unwrap().flatten().unwrap();
            let summary =
                health.problem(ProblemKind::DivergedControllers).unwrap().summary.to_lowercase();
            assert!((1..=3).all(|id| summary.contains(&format!("controller {id}"))), "{summary}");
            cluster.write(host, 1).await;
        }
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn old_and_new_log_are_not_mixed() {
    assert_logs_are_not_mixed(false);
}

/// A script may give the new directories the ids of the old ones.
#[test]
#[ignore = "it is a long simulation"]
fn logs_with_same_directory_ids_are_not_mixed() {
    assert_logs_are_not_mixed(true);
}

fn assert_logs_are_not_mixed(keeps_ids: bool) {
    simulate(Setup::voters(3), async |cluster| {
        for (host, old_id) in WIPED.into_iter().zip(lose_two_disks(cluster).await) {
            cluster.format(host, InitialControllers::Configured);
            if keeps_ids {
                cluster.edit_meta_properties(host, |meta| meta.directory_id = old_id);
            }
        }
        cluster.observed().acknowledged_writes.clear();
        cluster.start_nodes(&WIPED).await;
        let (leader, epoch) = cluster.wait_for_leader().await;
        cluster.write(leader, 1).await;
        cluster.start_nodes(&[KEPT]).await;
        let old_image = cluster.read(KEPT, |state| state.image.clone());
        for (host, other) in [(WIPED[0], KEPT), (WIPED[1], KEPT), (KEPT, WIPED[0])] {
            let divergence = wait_for("a divergence", || cluster.state(host)?.divergence.clone());
            let message = within_ms(100, divergence).await;
            assert!(message.contains(&format!("controller {}", other.id())), "{message}");
            assert!(message.contains("yakt recover"), "{message}");
        }
        // The new log becomes the longer one.
        cluster.write(leader, 20).await;
        sleep_ms(500).await;
        assert_eq!([leader, KEPT].map(|host| cluster.write_count(host)), [21, OLD_WRITE_COUNT]);
        assert!(cluster.read(KEPT, |state| state.image == old_image));

        cluster.kill_nodes(&[KEPT]).await;
        let end = cluster.wait_until(leader, "no divergence", |state| state.divergence.is_none());
        within_ms(15_000, end).await;
        // On an empty directory it is one of them.
        cluster.wipe_disk(KEPT);
        cluster.start_nodes(&[KEPT]).await;
        within_ms(2_000, cluster.wait_for_voters(&cluster.hosts())).await;
        check_final_states(cluster).await;
        cluster.assert_leads(leader, epoch);
    });
}

/// Adds `metadata.log.dir` on a new disk, and formats it as a start script does. The old directory stays in `log.dirs`.
fn add_metadata_directory(cluster: &Cluster, host: Host) {
    cluster.configure(host, &format!("metadata.log.dir={}", cluster.new_disk().display()));
    let cluster_id = CLUSTER_ID.to_owned();
    let options = FormatOptions { cluster_id, ignore_formatted: true, ..FormatOptions::default() };
    on_host(host, || format(&cluster.settings(host), &options, 0, &random_source())).unwrap();
}

#[test]
#[ignore = "it is a long simulation"]
fn voters_whose_logs_are_in_another_directory_begin_none() {
    // One of them is enough, also if the others are really empty.
    for changed_hosts in [&[Host(1), Host(2), KEPT][..], &[KEPT]] {
        simulate(Setup::voters(3), async |cluster| {
            cluster.form_quorum().await;
            cluster.kill_nodes(&cluster.hosts()).await;
            for host in cluster.hosts() {
                match changed_hosts.contains(&host) {
                    true => add_metadata_directory(cluster, host),
                    false => cluster.wipe_disk(host),
                }
            }
            cluster.start_nodes(&cluster.hosts()).await;
            assert_no_bootstrap(cluster).await;
            let text = format!("{} holds the metadata of cluster", cluster.disk(KEPT).display());
            assert!(wait_for_line(&text).await.contains("To begin again"));
            let health = cluster.clients.status(KEPT).await.unwrap().unwrap().unwrap();
            assert!(health.problems[0].hint.contains(&text), "{health:?}");
        });
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn voter_whose_log_is_in_another_directory_joins() {
    simulate(Setup::voters(3), async |cluster| {
        cluster.form_quorum().await;
        for host in cluster.hosts() {
            cluster.stop_node(host).await;
            add_metadata_directory(cluster, host);
            cluster.start_nodes(&[host]).await;
            within_ms(1_500, cluster.wait_for_voters(&cluster.hosts())).await;
            check_final_states(cluster).await;
        }
    });
}

#[test]
fn sole_voter_whose_log_is_in_another_directory_exits() {
    simulate(Setup::voters(1), async |cluster| {
        let (host, epoch) = cluster.form_quorum().await;
        cluster.stop_node(host).await;
        add_metadata_directory(cluster, host);
        let remedy = format!("metadata.log.dir={}", cluster.disk(host).display());
        // The first start leaves an empty store.
        for _ in 0..2 {
            let error = cluster.start_until_error(host).await;
            assert!(error.contains(&format!("Otherwise set {remedy} ")), "{error}");
        }
        cluster.configure(host, &remedy);
        cluster.start_nodes(&[host]).await;
        cluster.wait_for_leader_after(epoch).await;
        assert_eq!(cluster.write_count(host), OLD_WRITE_COUNT);
    });
}

#[test]
fn emptied_voters_say_how_to_go_on() {
    simulate(Setup::voters(3), async |cluster| {
        lose_two_disks(cluster).await;
        cluster.start_nodes(&[KEPT, WIPED[0]]).await;
        let line = wait_for_line("If the cluster was emptied on purpose, begin again").await;
        assert!(line.ends_with("start them without waiting for that line"), "{line}");
        assert!(world::logged_lines("Kafka Server started: controller 1 has no").is_empty());
        cluster.drop_closed_connections(WIPED[0]).await;
        let health = cluster.clients.status(WIPED[0]).await.unwrap().unwrap().unwrap();
        assert!(health.problems[0].hint.contains("begin again"), "{health:?}");
    });
}
