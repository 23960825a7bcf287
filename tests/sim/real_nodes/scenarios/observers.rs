//! Controllers that copy the log without a vote.

use super::waiting::wait_for_line;
use super::*;

const NEW: Host = Host(4);

fn listed_end_offset(cluster: &Cluster, leader: Host) -> Option<i64> {
    let rows = on_host(leader, || cluster.quorum(leader).replicas());
    rows.iter().find(|row| row.directory_id == cluster.directory_id(NEW)).map(|row| row.end_offset)
}

#[test]
#[ignore = "it is a long simulation"]
fn observer_gets_a_snapshot_follows_failovers_and_votes_only_on_request() {
    simulate(Setup::voters(3).with(MANY_SNAPSHOTS).with(NO_IDLE_RECORDS), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        cluster.write(leader, 100).await;
        cluster.take_snapshot(leader).await;
        sleep_ms(2_000).await;
        cluster.add_spare_node(NEW);
        cluster.configure_bootstrap_servers(NEW, &cluster.others(leader)[..1]);
        cluster.start_nodes(&[NEW]).await;
        within_ms(500, wait_for_line("Kafka Server started: controller 4 is an observer")).await;
        assert_eq!(cluster.write_count(NEW), 103);
        assert_eq!(cluster.read(NEW, |state| state.snapshots_loaded), 1);
        let end_offset = cluster.read(leader, |state| state.image.end_offset());
        assert_eq!(listed_end_offset(cluster, leader), Some(end_offset));

        cluster.kill_nodes(&[leader]).await;
        let (leader, _) = cluster.wait_for_leader_after(epoch).await;
        cluster.write(leader, 1).await;
        within_ms(1_500, check_final_states(cluster)).await;
        sleep_ms(5_000).await;
        within_ms(0, cluster.wait_for_voters(&cluster.others(NEW))).await;
        assert!(cluster.read(leader, |state| state.image.controller(BrokerId(4)).is_none()));
        cluster.add_voter(leader, NEW).await.unwrap();
        within_ms(50, cluster.wait_for_voters(&cluster.hosts())).await;
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn observer_that_goes_away_leaves_nothing() {
    simulate(Setup::voters(1).with(NO_IDLE_RECORDS), async |cluster| {
        let (leader, _) = cluster.form_quorum().await;
        cluster.add_spare_node(NEW);
        cluster.start_nodes(&[NEW]).await;
        wait_for_line("controller 4 is an observer").await;
        cluster.kill_nodes(&[NEW]).await;
        sleep_ms(10_000).await;
        cluster.write(leader, 1).await;
        assert_eq!(cluster.clients.status(leader).await.unwrap().flatten().unwrap().problems, []);
        assert!(listed_end_offset(cluster, leader).is_some());
        sleep_ms(300_000).await;
        assert_eq!(listed_end_offset(cluster, leader), None);
    });
}

#[test]
fn observer_needs_cluster_action() {
    for is_allowed in [false, true] {
        let setup = Setup::voters(1)
            .with("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .with(&format!("allow.everyone.if.no.acl.found={is_allowed}"));
        simulate(setup, async |cluster| {
            cluster.add_spare_node(NEW);
            cluster.start_nodes(&cluster.hosts()).await;
            sleep_ms(6_000).await;
            assert_eq!(listed_end_offset(cluster, Host(1)).is_some(), is_allowed);
            assert_eq!(cluster.read(NEW, |state| state.image.end_offset() > 0), is_allowed);
        });
    }
}
