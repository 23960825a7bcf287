//! Real and apparent crashes of the leader's process.

use super::*;

/// An election by timeout takes ten times as long.
const FAILOVER_MS_MAX: u64 = 100;

/// Kills the leader, and returns the next one, which has all acknowledged writes when it begins to lead.
async fn fail_over(cluster: &Cluster, (leader, epoch): (Host, Epoch)) -> (Host, Epoch) {
    cluster.kill(leader);
    let next = within_ms(FAILOVER_MS_MAX, cluster.wait_for_leader_after(epoch)).await;
    let acknowledged_count = cluster.observed().acknowledged_writes.len();
    assert_eq!(cluster.write_count(next.0), acknowledged_count);
    next
}

/// Commits a write that this follower does not get, nor any entry after it. It still gets heartbeats and requests for votes.
async fn leave_behind(cluster: &Cluster, leader: Host, follower: Host) {
    cluster.begin(LargePacketsDropped.at(link(leader, follower)));
    assert_eq!(cluster.try_write(leader, LARGE_PACKET_BYTES).await, Some(0));
    sleep_ms(100).await;
    assert_eq!(cluster.write_count(follower), cluster.write_count(leader) - 1);
}

#[test]
#[ignore = "it is a long simulation"]
fn crashed_leader_is_replaced_before_election_timeout() {
    simulate(Setup::voters(5), async |cluster| {
        let mut leader = cluster.form_quorum().await;
        for _ in 0..2 {
            leader = fail_over(cluster, leader).await;
            cluster.write(leader.0, 3).await;
            check_final_states(cluster).await;
        }
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn up_to_date_voter_wins_after_crash() {
    for index in 0..2 {
        simulate(Setup::voters(3), async |cluster| {
            let (leader, epoch) = cluster.form_quorum().await;
            let followers = cluster.others(leader);
            leave_behind(cluster, leader, followers[index]).await;
            assert_eq!(fail_over(cluster, (leader, epoch)).await.0, followers[1 - index]);
        });
    }
}

/// The membership has no directory id for a voter that was absent when the quorum was created, until a leader adds it.
#[test]
fn voter_that_started_late_grants_vote_after_crash() {
    simulate(Setup::voters(3), async |cluster| {
        for host in cluster.hosts() {
            cluster.format(host, InitialControllers::Configured);
        }
        let late = Host(3);
        cluster.start_nodes(&cluster.others(late)).await;
        let (leader, epoch) = cluster.wait_for_leader().await;
        cluster.write(leader, 1).await;
        // The leader adds no directory id while it waits for a new voter that does not answer.
        cluster.begin(Cut.at(link(leader, Host(4))));
        cluster.clients.add_voter(leader, Host(4), Uuid::from_u128(4));
        sleep_ms(50).await;
        cluster.start_nodes(&[late]).await;
        check_final_states(cluster).await;
        leave_behind(cluster, leader, late).await;
        assert!(cluster.read(late, |state| state.quorum.voters[2].directory_id.is_nil()));
        assert_ne!(fail_over(cluster, (leader, epoch)).await.0, late);
    });
}

#[test]
fn restarted_leader_rejoins_and_detects_crash_of_its_successor() {
    simulate(Setup::voters(3), async |cluster| {
        let mut leader = cluster.form_quorum().await;
        for _ in 0..3 {
            let crashed = leader.0;
            leader = fail_over(cluster, leader).await;
            cluster.write(leader.0, 3).await;
            cluster.start_nodes(&[crashed]).await;
            within_ms(200, check_final_states(cluster)).await;
            cluster.assert_leads(leader.0, leader.1);
        }
    });
}

#[test]
fn minority_detecting_crash_starts_no_election() {
    simulate(Setup::voters(5), async |cluster| {
        for host in [Host(4), Host(5)] {
            cluster.configure(host, "yakt.crash.detection.enable=false");
        }
        let (leader, epoch) = cluster.form_quorum().await;
        assert!(leader < Host(4), "two of the four followers detect its crash");
        cluster.kill(leader);
        // The others elect no leader for half an election timeout after the last heartbeat.
        sleep_ms(400).await;
        assert_eq!(world::logged_lines("refuses new ones").len(), 2);
        for host in cluster.others(leader) {
            assert_eq!(cluster.read(host, |state| state.quorum.epoch), epoch);
        }
        within_ms(1_000, cluster.wait_for_leader_after(epoch)).await;
    });
}

#[test]
fn closed_connections_alone_start_no_election() {
    simulate(Setup::voters(3), async |cluster| {
        let proxy_of = cluster.add_proxies();
        let (leader, epoch) = cluster.form_quorum().await;
        for _ in 0..2 {
            proxy_of(leader).close_connections();
            sleep_ms(1_200).await;
            cluster.assert_leads(leader, epoch);
        }
        // The followers still watch the leader.
        proxy_of(leader).end();
        fail_over(cluster, (leader, epoch)).await;
    });
}
