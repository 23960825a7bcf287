//! Measures failover with three controllers. The leader is killed or stopped gracefully, and writes are sent to the
//! others until one succeeds. With LAN timeouts the quorum must first keep one leader under load.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use testkit::client::Client;
use testkit::cluster::{Cluster, Environment, Subject, quorum_state};

use super::load::Bench;
use super::topics::Allocate;
use crate::fake_brokers::{Broker, start_with_brokers};
use crate::plan::Workload;
use crate::report::Results;
use crate::stats::Samples;

const NODES: usize = 3;
const BROKERS: i32 = 1;
/// Between two questions to a node that does not lead.
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// A node that does not answer is given up, and asked anew.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// Until a write must have succeeded, and until a node that came back must have caught up.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause between two failures, so that elections finish and timers are reset.
const SETTLE_DELAY: Duration = Duration::from_secs(1);

/// What docs/operate.md recommends where the controllers are close to each other and their disks are quick.
/// Without crash detection a killed leader is replaced after the timeout, like one whose host has lost power.
const LAN_PROPERTIES: &str =
    "controller.quorum.election.timeout.ms=180\nyakt.crash.detection.enable=false\n";
/// Load is kept up for so long at a time.
const LOAD_DURATION: Duration = Duration::from_secs(4);

/// The default times of both.
pub(super) async fn measure(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start_with_brokers(env, subject, NODES, "", BROKERS).await?;
    let broker = fake_brokers.broker(0);
    let (mut kill_latencies, mut stop_latencies) = (Samples::default(), Samples::default());
    // Others take three times as long for each.
    let rounds = match subject {
        Subject::Yakt => workload.failovers,
        _ => workload.failovers.div_ceil(4),
    };
    for _ in 0..rounds {
        kill_latencies.push(measure_failover(&mut cluster, broker, true).await.context("kill -9")?);
        stop_latencies
            .push(measure_failover(&mut cluster, broker, false).await.context("SIGTERM")?);
    }
    results.record(subject, "failover.kill.p50", kill_latencies.quantile_ms(0.5));
    results.record(subject, "failover.kill.p90", kill_latencies.quantile_ms(0.9));
    results.record(subject, "failover.kill.p99", kill_latencies.quantile_ms(0.99));
    results.record(subject, "failover.term.p50", stop_latencies.quantile_ms(0.5));
    results.record(subject, "failover.term.p90", stop_latencies.quantile_ms(0.9));
    Ok(())
}

/// YAKt with LAN timeouts.
pub(super) async fn measure_lan(
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let subject = Subject::Yakt;
    let (mut cluster, fake_brokers) =
        start_with_brokers(env, subject, NODES, LAN_PROPERTIES, BROKERS).await?;
    let broker = fake_brokers.broker(0);
    let mut bench = Bench::new(&mut cluster, workload).await?;
    let start = Instant::now();
    while start.elapsed() < workload.steady_duration {
        // A leader that was voted out refuses. That is counted, and its successor has the load.
        if bench.run_load(64, 1, LOAD_DURATION, Allocate(broker)).await.is_err() {
            bench.reconnect_to_leader(&mut cluster).await?;
        }
    }
    let minutes = start.elapsed().as_secs_f64() / 60.0;
    results.record(subject, "failover.lan.load", minutes);
    results.record(subject, "failover.lan.elections", bench.elections().await?);
    let mut kill_latencies = Samples::default();
    for _ in 0..workload.failovers {
        kill_latencies.push(measure_failover(&mut cluster, broker, true).await.context("kill -9")?);
    }
    results.record(subject, "failover.lan.p50", kill_latencies.quantile_ms(0.5));
    results.record(subject, "failover.lan.p90", kill_latencies.quantile_ms(0.9));
    results.record(subject, "failover.lan.p99", kill_latencies.quantile_ms(0.99));
    Ok(())
}

/// Takes the leader away; how long it took until a survivor had written. Brings it back afterwards.
async fn measure_failover(
    cluster: &mut Cluster<'_>,
    broker: Broker,
    kill: bool,
) -> Result<Duration> {
    wait_for_catch_up(cluster).await?;
    tokio::time::sleep(SETTLE_DELAY).await;
    let leader = cluster.leader().await?;
    let survivors: Vec<String> = (0..NODES)
        .filter(|node| *node != leader)
        .map(|node| cluster.nodes[node].address.clone())
        .collect();
    let [first, second] = survivors.as_slice() else {
        bail!("a quorum of three has two survivors");
    };
    // Connections are there before: clients of a controller keep theirs.
    let mut clients = (Client::connect(first).await.ok(), Client::connect(second).await.ok());
    let start = Instant::now();
    if kill {
        cluster.nodes[leader].kill();
    } else {
        cluster.nodes[leader].terminate()?;
    }
    let first_write = tokio::time::timeout(FAILOVER_TIMEOUT, async {
        tokio::select! {
            () = retry_write(first, &mut clients.0, broker) => {}
            () = retry_write(second, &mut clients.1, broker) => {}
        }
    });
    first_write.await.context("no write succeeded")?;
    let elapsed = start.elapsed();
    cluster.nodes[leader].wait().await;
    cluster.start_node(leader)?;
    Ok(elapsed)
}

/// Asks one node again and again, until it has written.
async fn retry_write(address: &str, client: &mut Option<Client>, broker: Broker) {
    loop {
        if client.is_none() {
            *client = Client::connect(address).await.ok();
        }
        if let Some(connection) = client {
            let request = broker.producer_ids_request();
            match tokio::time::timeout(RESPONSE_TIMEOUT, connection.call(&request)).await {
                Ok(Ok(response)) if response.error_code == 0 => return,
                Ok(Ok(_)) => {}
                _ => *client = None,
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Waits until every node has the leader's log.
async fn wait_for_catch_up(cluster: &mut Cluster<'_>) -> Result<()> {
    let start = Instant::now();
    while start.elapsed() < FAILOVER_TIMEOUT {
        let leader = cluster.leader().await?;
        if let Ok(state) = quorum_state(&cluster.nodes[leader].address).await {
            let is_behind = |end: i64| end < state.high_watermark;
            let voters = &state.current_voters;
            if voters.len() == NODES && !voters.iter().any(|voter| is_behind(voter.log_end_offset))
            {
                return Ok(());
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    bail!("a node does not catch up")
}
