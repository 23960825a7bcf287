//! A voter whose system clock is wrong.

use super::*;
use crate::system::clock::SystemClock;
use yakt_core::base::time_and_random::Clock;

const YEAR_MS: i64 = 365 * 86_400_000;

/// How far the time that a node uses is from the right one.
fn clock_error_ms(cluster: &Cluster, host: Host) -> i64 {
    let right_time = on_host(Host::CLIENTS, || SystemClock::new().now());
    (on_host(host, || cluster.quorum(host).clock().now()) - right_time).abs()
}

/// Waits until the leader's status reports a wrong clock, or none, and returns what it says.
async fn wait_for_status(cluster: &Cluster, leader: Host, is_reported: bool) -> String {
    for _ in 0..60 {
        let health = cluster.clients.status(leader).await.unwrap().flatten();
        let problem = health.map(|it| it.problems.into_iter().find(|it| it.name == "wrong_clocks"));
        if let Some(problem) = problem.filter(|problem| problem.is_some() == is_reported) {
            return format!("{problem:?}");
        }
        sleep_ms(250).await;
    }
    panic!("the status does not change");
}

#[test]
fn wrong_clock_is_reported_and_corrected_by_the_other_voters() {
    simulate(Setup::voters(3), async |cluster| {
        let (wrong, epoch) = cluster.form_quorum().await;
        let assert_reported = async |leader| {
            let problem = within_ms(1_500, wait_for_status(cluster, leader, true)).await;
            assert!(problem.contains("the clock is 3153"), "{problem}");
            assert!(problem.contains("s ahead of those of a majority of the voters"), "{problem}");
        };
        cluster.stop_node(wrong).await;
        let (leader, epoch) = cluster.wait_for_leader_after(epoch).await;
        let step = cluster.begin(ClockStep { ms: YEAR_MS }.at(node(wrong)));
        cluster.start_nodes(&[wrong]).await;
        // It can be elected, and has corrected its time by then.
        sleep_ms(500).await;
        on_host(leader, || cluster.quorum(leader).resign_for_brokers(&[BrokerId(wrong.id())]));
        let (leader, _) = within_ms(100, cluster.wait_for_leader_after(epoch)).await;
        assert_eq!(leader, wrong);
        assert!(clock_error_ms(cluster, wrong) < 10);
        assert_reported(leader).await;

        cluster.end(step);
        within_ms(1_500, wait_for_status(cluster, leader, false)).await;
        cluster.begin(ClockStep { ms: YEAR_MS }.at(node(wrong)));
        assert!(cluster.hosts().into_iter().all(|host| clock_error_ms(cluster, host) < 10));
        assert_reported(leader).await;
    });
}
