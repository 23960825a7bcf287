//! Quorums whose links are long or half broken.

use super::*;

fn distant_voters(voter_count: usize) -> Setup {
    Setup { round_trip_ms: 300, ..Setup::voters(voter_count) }
}

/// The response to a heartbeat takes five heartbeat intervals.
#[test]
#[ignore = "it is a long simulation"]
fn distant_quorum_elects_keeps_its_idle_leader_and_fails_over() {
    simulate(distant_voters(3).with(NO_IDLE_RECORDS), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        assert_eq!(cluster.observed().leaders.len(), 1);
        // That is twice the time after which a leader without contact resigns.
        sleep_ms(6_000).await;
        within_ms(400, cluster.write(leader, 1)).await;
        cluster.assert_leads(leader, epoch);
        cluster.kill(leader);
        within_ms(3_000, cluster.wait_for_leader_after(epoch)).await;
        check_final_states(cluster).await;
    });
}

#[test]
fn distant_voter_is_added_and_removed_without_a_timeout() {
    simulate(distant_voters(1), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        cluster.add_spare_node(Host(2));
        cluster.start_nodes(&[Host(2)]).await;
        cluster.add_voter(leader, Host(2)).await.unwrap();
        within_ms(500, cluster.wait_for_voters(&cluster.hosts())).await;
        assert_eq!(cluster.remove_voter(leader, Host(2)).await, 0);
        within_ms(100, cluster.wait_for_voters(&[leader])).await;
        cluster.assert_leads(leader, epoch);
    });
}

#[test]
fn leader_whose_large_packets_are_dropped_is_replaced() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let fault = cluster.begin(LargePacketsDropped.at(node(leader)));
        drop(cluster.clients.write(leader, LARGE_PACKET_BYTES));
        let (next_leader, _) = within_ms(3_000, cluster.wait_for_leader_after(epoch)).await;
        assert_ne!(next_leader, leader);
        cluster.write(next_leader, 1).await;
        cluster.end(fault);
        check_final_states(cluster).await;
        assert_eq!(cluster.write_count(leader), 4);
    });
}

#[test]
fn forgotten_connections_are_replaced_without_an_election() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        cluster.begin(ForgottenConnections.at(Scope::All));
        within_ms(1_200, cluster.write(leader, 1)).await;
        check_final_states(cluster).await;
        sleep_ms(2_000).await;
        cluster.assert_leads(leader, epoch);
    });
}

#[test]
fn follower_replaces_a_forgotten_connection_to_its_leader() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let follower = cluster.hosts().into_iter().find(|host| *host != leader).unwrap();
        cluster.write(follower, 1).await;
        cluster.begin(ForgottenConnections.at(Scope::All));
        assert_ne!(within_ms(2_500, cluster.try_write(follower, 0)).await, Some(0));
        within_ms(100, cluster.write(follower, 1)).await;
        cluster.assert_leads(leader, epoch);
    });
}
