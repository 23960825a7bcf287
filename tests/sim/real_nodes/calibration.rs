//! Holds the simulated times to those that `scripts/suites/gray-failures` has measured with real processes and the real kernel.
//! The measurements are read from the table in docs/reliability.md, and each case repeats the method of its row.
//! That of a killed leader without another fault is read from benches/RESULTS.md.

use std::time::Duration;

use tokio::time::sleep;

use super::clients::LARGE_PACKET_BYTES;
use super::cluster::{self, Cluster, Setup};
use super::faults::FaultKind::{self, *};
use super::faults::{Role, Scope};
use super::hosts::Host;
use super::world;

const LEADER: Scope = Scope::Node(Role::Leader);
/// A simulated time may differ from the measured range by this part of it, and by this time: a simulated packet takes a millisecond.
const TOLERANCE: (f64, f64) = (0.15, 0.015);

/// The row of the benchmark, without the name of its statistic.
const KILLED_LEADER: &str = "Three nodes, kill -9 of the leader to the next write";

/// The benchmark's time for a killed leader, in seconds.
fn benchmark_seconds(statistic: &str) -> f64 {
    let start = format!("| {KILLED_LEADER}: {statistic}, ms | ");
    let mut lines = include_str!("../../../benches/RESULTS.md").lines();
    let cells = lines.find_map(|line| line.strip_prefix(&start)).expect(&start);
    cells.split(' ').next().unwrap().parse::<f64>().unwrap() / 1_000.0
}

/// The shortest and the longest time in YAKt's column of this row, in seconds.
fn measured_range(row: &str) -> (f64, f64) {
    if row == KILLED_LEADER {
        return (benchmark_seconds("p50"), benchmark_seconds("maximum"));
    }
    let page = include_str!("../../../docs/reliability.md");
    let line = page.lines().find(|line| line.starts_with(&format!("| {row} |"))).expect(row);
    let cell = line.split('|').nth(3).unwrap();
    let (from, to) =
        cell.split(['(', ')']).nth(1).and_then(|it| it.split_once(" to ")).expect(cell);
    let seconds = |text: &str| match text.split_once(' ').expect(cell) {
        (number, "ms") => number.parse::<f64>().unwrap() / 1_000.0,
        (number, _) => number.parse().unwrap(),
    };
    (seconds(from), seconds(to))
}

impl Cluster {
    /// The time until a write succeeds that begins from now on, at one of these nodes.
    pub(super) async fn time_until_write(&self, nodes: &[Host], bytes: usize) -> Duration {
        let began_at = world::elapsed();
        let mut next_write_at = began_at;
        cluster::wait_for("a write succeeds", || {
            let now = world::elapsed();
            if now >= next_write_at {
                nodes.iter().for_each(|node| drop(self.clients.write(*node, bytes)));
                next_write_at = now + (now - began_at) / 30;
            }
            let (write_began_at, acknowledged_at) = self.observed().last_write;
            (write_began_at >= began_at).then(|| acknowledged_at - began_at)
        })
        .await
    }

    pub(super) fn followers(&self) -> Vec<Host> {
        self.hosts().into_iter().filter(|host| *host != self.last_leader()).collect()
    }
}

/// Compares the median of three runs with the table. `condition` hits all nodes some seconds before `fault` hits the leader.
#[track_caller]
fn assert_time_matches(row: &str, condition: Option<FaultKind>, fault: FaultKind) {
    let mut times = [1, 2, 3].map(|seed| {
        let outcome = cluster::run(seed, Setup::voters(3), async |cluster| {
            cluster.start_all().await;
            sleep(Duration::from_secs(4)).await;
            condition.map(|condition| cluster.begin(condition.at(Scope::All)));
            sleep(Duration::from_millis(4_000 + 170 * seed)).await;
            let followers = cluster.followers();
            cluster.begin(fault.at(LEADER));
            match fault {
                LargePacketsDropped => {
                    cluster.time_until_write(&cluster.hosts(), LARGE_PACKET_BYTES).await
                }
                HangingSyncs => {
                    // The followers can commit without the leader's disk, so this row waits for another leader.
                    let (began_at, leader) = (world::elapsed(), cluster.last_leader());
                    cluster.time_until_write(&cluster.hosts(), 0).await;
                    cluster::wait_for("another leader", || {
                        (cluster.last_leader() != leader).then_some(())
                    })
                    .await;
                    cluster.time_until_write(&[cluster.last_leader()], 0).await;
                    world::elapsed() - began_at
                }
                _ => cluster.time_until_write(&followers, 0).await,
            }
        });
        outcome
            .result
            .unwrap_or_else(|it| panic!("{}\n{}", outcome.timeline, it.text))
            .as_secs_f64()
    });
    times.sort_by(f64::total_cmp);
    let (from, to) = measured_range(row);
    let allowed = from * (1.0 - TOLERANCE.0) - TOLERANCE.1..=to * (1.0 + TOLERANCE.0) + TOLERANCE.1;
    println!("{row}: simulated {times:.3?} s, measured {from} to {to} s");
    assert!(allowed.contains(&times[1]), "{row}: simulated {times:?} s, measured {from} to {to} s");
}

#[test]
#[ignore = "it is a long simulation"]
fn killed_leader() {
    assert_time_matches(KILLED_LEADER, None, Kill);
}

#[test]
#[ignore = "it is a long simulation"]
fn silent_host() {
    assert_time_matches("the leader's host is silent", None, SilentHost);
}

#[test]
#[ignore = "it is a long simulation"]
fn slow_and_failing_dns() {
    assert_time_matches("DNS takes 300 ms; the leader ends", Some(SlowLookups { ms: 300 }), Kill);
    assert_time_matches("DNS is down; the leader ends", Some(FailingLookups), Kill);
}

#[test]
#[ignore = "it is a long simulation"]
fn long_round_trips() {
    assert_time_matches("round trip of 300 ms; the leader ends", Some(Slow { ms: 149 }), Kill);
}

#[test]
#[ignore = "it is a long simulation"]
fn slow_syncs() {
    assert_time_matches("syncs take 150 ms; the leader ends", Some(SlowSyncs { ms: 150 }), Kill);
    assert_time_matches("syncs take 1 s; the leader ends", Some(SlowSyncs { ms: 1_000 }), Kill);
}

#[test]
#[ignore = "it is a long simulation"]
fn dropped_large_packets() {
    assert_time_matches("the leader's large packets are dropped", None, LargePacketsDropped);
}

#[test]
#[ignore = "it is a long simulation"]
fn hanging_disk() {
    assert_time_matches("the leader's disk hangs", None, HangingSyncs);
}
