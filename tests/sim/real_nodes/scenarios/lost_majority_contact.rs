//! Leaders that do not reach a majority, and leaders that the others do not reach.

use axum::http::{Method, StatusCode};

use super::waiting::wait_for_line;
use super::*;

const CONFIRMED_READS: [&str; 2] = ["/v1/acls", "/readyz"];

#[test]
#[ignore = "it is a long simulation"]
fn leader_without_majority_rejects_writes() {
    simulate(Setup::voters(3).with(NO_IDLE_RECORDS), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        // Heartbeats alone keep it in charge for longer than one and a half fetch timeouts.
        sleep_ms(3_500).await;
        cluster.assert_leads(leader, epoch);
        cluster.write(leader, 1).await;

        // It notices the loss without a write.
        cluster.kill_nodes(&cluster.others(leader)).await;
        sleep_ms(3_300).await;
        let code = within_ms(20, cluster.try_write(leader, 0)).await;
        assert_eq!(code, Some(ResponseError::NotController.code()));

        cluster.start_nodes(&cluster.others(leader)).await;
        within_ms(1_000, cluster.time_until_write(&cluster.hosts(), 0)).await;
        check_final_states(cluster).await;
    });
}

/// The leader and one follower are cut off, and know nothing of the next leader. No proposal is in flight.
#[test]
#[ignore = "it is a long simulation"]
fn replaced_leader_allows_no_consistent_read() {
    for path in CONFIRMED_READS {
        check_replaced_leader_refuses(path);
    }
}

fn check_replaced_leader_refuses(path: &str) {
    simulate(Setup::voters(5).with(NO_IDLE_RECORDS), async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let mut majority = cluster.others(leader);
        let follower = majority.remove(0);
        let read = async |host| {
            let response = cluster.send_http(host, Method::GET, path).await;
            response.is_some_and(|(status, _)| status == StatusCode::OK)
        };
        sleep_ms(5_000).await;
        assert_eq!(tokio::join!(read(leader), read(follower)), (true, true));
        for host in majority {
            cluster.begin(Cut.at(link(leader, host)));
            cluster.begin(Cut.at(link(follower, host)));
        }
        let (successor, _) = cluster.wait_for_leader_after(epoch).await;
        cluster.write(successor, 1).await;
        assert!(cluster.read(leader, |state| state.quorum.active));
        assert_eq!(tokio::join!(read(leader), read(follower)), (false, false), "{path}");
        assert!(read(successor).await);
    });
}

/// The disks and the links are as slow as the guarantee for writes allows, and a write is sent before each read.
#[test]
#[ignore = "it is a long simulation"]
fn slow_majority_confirms_reads() {
    simulate(Setup { round_trip_ms: 400, sync_ms: 1_000, ..Setup::voters(3) }, async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        for path in CONFIRMED_READS {
            for host in cluster.hosts() {
                drop(cluster.clients.write(leader, 1));
                let response = within_ms(5_000, cluster.send_http(host, Method::GET, path)).await;
                assert_eq!(response.map(|(status, _)| status), Some(StatusCode::OK), "{path}");
            }
        }
        cluster.assert_leads(leader, epoch);
    });
}

/// It must not look like a follower of a quorum that works.
#[test]
fn only_remaining_voter_reports_no_leader() {
    simulate(Setup::voters(3), async |cluster| {
        let (leader, _) = cluster.form_quorum().await;
        let survivor = cluster.others(leader)[0];
        assert!(cluster.read(survivor, |state| state.quorum.leader.is_some()));
        cluster.kill_nodes(&cluster.others(survivor)).await;
        let has_none = cluster.wait_until(survivor, "no leader", |it| it.quorum.leader.is_none());
        within_ms(2_500, has_none).await;
    });
}

/// One of five voters is down. The next leader reaches only one other voter, so it commits nothing, and no other node can be
/// elected without that voter.
#[test]
#[ignore = "it is a long simulation"]
fn leader_that_cannot_commit_is_replaced() {
    simulate(Setup { round_trip_ms: 40, ..Setup::voters(5) }, async |cluster| {
        let (first_leader, _) = cluster.form_quorum().await;
        cluster.kill_nodes(&[first_leader]).await;
        let mut survivors = cluster.others(first_leader);
        let leads = |host: &Host| cluster.read(*host, |state| state.quorum.leads());
        while !survivors.iter().any(leads) {
            sleep_ms(1).await;
        }
        let stuck = survivors.remove(survivors.iter().position(leads).unwrap());
        let stuck_epoch = cluster.read(stuck, |state| state.quorum.epoch);
        for host in &survivors[1..] {
            cluster.begin(Cut.at(link(stuck, *host)));
        }
        let follows = cluster.wait_until(survivors[0], "it follows", |state| {
            state.quorum.leader == Some(BrokerId(stuck.id()))
        });
        follows.await;

        let (leader, _) = within_ms(4_500, cluster.wait_for_leader_after(stuck_epoch)).await;
        assert!(!cluster.observed().leaders.contains_key(&stuck_epoch), "it was never active");
        cluster.write(leader, 3).await;
        cluster.kill_nodes(&[stuck]).await;
        check_final_states(cluster).await;
    });
}

/// Its certificate may be for another host: it reaches the others, and neither they nor brokers reach it.
#[test]
#[ignore = "it is a long simulation"]
fn unreachable_leader_resigns() {
    simulate(Setup::voters(3), async |cluster| {
        let proxy_of = cluster.add_proxies();
        let (leader, epoch) = cluster.form_quorum().await;
        proxy_of(leader).close_at(|_, _| true);
        let (next_leader, _) = within_ms(10_000, cluster.wait_for_leader_after(epoch)).await;
        assert_ne!(next_leader, leader);
        assert_eq!(world::logged_lines("no other controller can connect to this one").len(), 1);
        cluster.write(next_leader, 3).await;
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn leader_does_not_resign_when_only_minority_cannot_connect() {
    simulate(Setup::voters(3), async |cluster| {
        let proxy_of = cluster.add_proxies();
        let (leader, epoch) = cluster.form_quorum().await;
        cluster.kill_nodes(&cluster.others(leader)[..1]).await;
        proxy_of(leader).close_at(|_, key| key >= proxy::APPEND);
        wait_for_line("cannot connect to the leader").await;
        // The leader hears of it within two seconds.
        sleep_ms(4_000).await;
        cluster.write(leader, 1).await;
        cluster.assert_leads(leader, epoch);
    });
}
