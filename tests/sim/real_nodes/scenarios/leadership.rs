//! Combinations of faults that have stopped writes although a majority worked, or caused needless elections and alarms.

use std::time::Duration;

use tokio::time::sleep;

use crate::real_nodes_sim::availability;
use crate::real_nodes_sim::clients::LARGE_PACKET_BYTES;
use crate::real_nodes_sim::cluster::{Cluster, Setup, simulate, wait_for};
use crate::real_nodes_sim::faults::FaultKind::*;
use crate::real_nodes_sim::faults::{Fault, Role, Scope};
use crate::real_nodes_sim::hosts::Host;
use crate::real_nodes_sim::world;

const LEADER: Scope = Scope::Node(Role::Leader);
const FIRST_LINK: Scope = Scope::Link(Role::Leader, Role::Follower(0));

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Runs a scenario on a cluster that has formed, while clients write and the checks of availability apply.
#[track_caller]
fn simulate_with_checks<T: Send>(
    setup: Setup,
    scenario: impl AsyncFnOnce(&Cluster) -> T + Send,
) -> T {
    simulate(setup, async |cluster| {
        cluster.start_all().await;
        let scenario = async {
            sleep(seconds(3)).await;
            scenario(cluster).await
        };
        tokio::select! {
            biased;
            () = availability::watch(cluster) => unreachable!(),
            value = scenario => value,
        }
    })
}

impl Cluster {
    /// The longest time without an acknowledged write within the next so many seconds, and the number of new leaders.
    async fn gap_and_elections(&self, time: u64) -> (Duration, usize) {
        let (began_at, leader_count) = (world::elapsed(), self.observed().leaders.len());
        let mut gap = Duration::ZERO;
        while world::elapsed() - began_at < seconds(time) {
            sleep(Duration::from_millis(100)).await;
            gap = gap.max(world::elapsed() - self.observed().last_write.1.max(began_at));
        }
        (gap, self.observed().leaders.len() - leader_count)
    }

    async fn problem_names(&self) -> Vec<String> {
        let health = self.clients.status(self.last_leader()).await.unwrap().flatten().unwrap();
        health.problems.iter().map(|problem| problem.name.to_string()).collect()
    }
}

#[track_caller]
fn assert_gap_and_elections(
    setup: Setup,
    faults: &[Fault],
    gap_seconds_max: u64,
    elections_max: usize,
) {
    simulate_with_checks(setup, async |cluster| {
        for fault in faults {
            cluster.begin(*fault);
        }
        cluster.clients.write(cluster.last_leader(), LARGE_PACKET_BYTES);
        let (gap, elections) = cluster.gap_and_elections(25).await;
        assert!(
            gap <= seconds(gap_seconds_max) && elections <= elections_max,
            "{gap:?}, {elections}"
        );
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn leader_with_a_cut_link_and_a_hanging_disk_is_replaced() {
    assert_gap_and_elections(
        Setup::voters(3),
        &[Cut.at(FIRST_LINK), HangingSyncs.at(LEADER)],
        3,
        1,
    );
}

#[test]
#[ignore = "it is a long simulation"]
fn leader_with_a_cut_link_whose_other_link_drops_large_packets_is_replaced() {
    assert_gap_and_elections(
        Setup::voters(3),
        &[Cut.at(FIRST_LINK), LargePacketsDropped.at(LEADER)],
        3,
        1,
    );
}

#[test]
#[ignore = "it is a long simulation"]
fn leadership_leaves_a_site_whose_tunnel_drops_large_packets() {
    let site = Scope::Site(Role::Leader, Role::Follower(0));
    assert_gap_and_elections(Setup::voters(5), &[LargePacketsDropped.at(site)], 3, 1);
}

#[test]
#[ignore = "it is a long simulation"]
fn requests_complete_if_commits_take_over_two_seconds() {
    let followers = Scope::Site(Role::Follower(0), Role::Follower(1));
    assert_gap_and_elections(Setup::voters(3), &[SlowSyncs { ms: 2_200 }.at(followers)], 5, 0);
    assert_gap_and_elections(Setup::voters(3), &[Slow { ms: 1_100 }.at(Scope::All)], 5, 0);
}

#[test]
#[ignore = "it is a long simulation"]
fn frequent_idle_records_starve_no_request() {
    let properties = vec!["metadata.max.idle.interval.ms=100".to_owned()];
    assert_gap_and_elections(
        Setup { properties, ..Setup::voters(3) },
        &[SlowSyncs { ms: 600 }.at(Scope::All)],
        2,
        0,
    );
}

#[test]
#[ignore = "it is a long simulation"]
fn equally_slow_disks_cause_no_election_and_no_offline_controller() {
    simulate_with_checks(Setup::voters(3), async |cluster| {
        cluster.begin(SlowSyncs { ms: 2_800 }.at(Scope::All));
        assert_eq!(cluster.gap_and_elections(10).await.1, 0);
        for _ in 0..10 {
            assert_eq!(cluster.gap_and_elections(3).await.1, 0);
            let problems = cluster.problem_names().await;
            assert!(problems.contains(&"slow_disks".to_owned()), "{problems:?}");
            assert!(!problems.contains(&"offline_controllers".to_owned()), "{problems:?}");
        }
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn voter_catches_up_on_a_thin_link_at_its_rate() {
    simulate_with_checks(Setup::voters(3), async |cluster| {
        let (leader, voter) = (cluster.last_leader(), cluster.followers()[0]);
        let outage = cluster.begin(Kill.at(Scope::Node(Role::Node(voter))));
        cluster.inject(Burst { megabytes: 6 }.at(LEADER), seconds(10)).await;
        cluster.begin(Thin { kbit_per_second: 1_000 }.at(Scope::Node(Role::Node(voter))));
        cluster.end(outage);
        let (began_at, end) = (world::elapsed(), cluster.state(leader).unwrap().image.end_offset());
        wait_for("it catches up", || {
            cluster.state(voter).filter(|it| it.image.end_offset() >= end)
        })
        .await;
        // The bytes take 48 s.
        assert!(world::elapsed() - began_at < seconds(55), "{:?}", world::elapsed() - began_at);
        assert_eq!(world::logged_lines("drops data"), [""; 0]);
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn leader_on_a_thin_link_hands_over_when_commits_stall() {
    simulate_with_checks(Setup::voters(3), async |cluster| {
        cluster.begin(Thin { kbit_per_second: 1_000 }.at(LEADER));
        cluster.clients.write_megabyte(cluster.last_leader());
        let (gap, elections) = cluster.gap_and_elections(20).await;
        assert!(gap <= seconds(6) && elections == 1, "{gap:?}, {elections}");
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn large_write_succeeds_if_all_links_are_thin() {
    simulate(Setup::voters(3), async |cluster| {
        cluster.start_all().await;
        cluster.begin(Thin { kbit_per_second: 1_000 }.at(Scope::All));
        for _ in 0..5 {
            if cluster.clients.write_megabyte(cluster.last_leader()).await.unwrap() == Some(0) {
                return;
            }
            cluster.time_until_write(&cluster.hosts(), LARGE_PACKET_BYTES).await;
        }
        panic!("each leader resigns");
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn leader_whose_large_responses_reach_no_broker_hands_over() {
    simulate_with_checks(Setup::voters(3), async |cluster| {
        cluster.begin(LargePacketsDropped.at(Scope::Brokers(Role::Leader, 3)));
        assert_eq!(cluster.gap_and_elections(20).await.1, 1);
        let end = cluster.state(cluster.last_leader()).unwrap().image.end_offset();
        assert!(cluster.observed().broker_offsets.values().all(|offset| end - offset < 5));
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn planned_restarts_raise_no_alarm_at_a_distant_voter() {
    simulate_with_checks(Setup::voters(3), async |cluster| {
        cluster.begin(Slow { ms: 150 }.at(Scope::Node(Role::Node(Host(3)))));
        for _ in 0..6 {
            sleep(seconds(4)).await;
            cluster.inject(Stop.at(LEADER), seconds(2)).await;
        }
        assert_eq!(world::logged_lines("elections are frequent"), [""; 0]);
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn leader_of_two_voters_removes_itself_without_a_timeout() {
    for (round_trip_ms, sync_ms) in [(2, 1), (2, 30), (150, 5)] {
        simulate(Setup { round_trip_ms, sync_ms, ..Setup::voters(2) }, async |cluster| {
            cluster.start_all().await;
            sleep(seconds(2)).await;
            let (leader, follower) = (cluster.last_leader(), cluster.followers()[0]);
            let directory_id = cluster.observed().directory_ids[&leader];
            let removal = cluster.clients.remove_voter(leader, leader, directory_id);
            assert_eq!(removal.await.unwrap(), Some(0));
            assert!(cluster.time_until_write(&[follower], 0).await < seconds(2));
        });
    }
}
