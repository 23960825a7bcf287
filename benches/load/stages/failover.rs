//! Measures failover with three controllers, whose leader is killed or stopped gracefully, and then started again.
//! With LAN timeouts the quorum must first keep one leader under load.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use futures::future::{join_all, select_all};
use testkit::client::Client;
use testkit::cluster::{Cluster, Environment, Subject, quorum_state};

use super::load::Bench;
use super::topics::Allocate;
use crate::fake_brokers::{Broker, start};
use crate::plan::Workload;
use crate::results::Results;
use crate::stats::Samples;

const NODES: usize = 3;
const BROKERS: i32 = 1;
/// Between two questions to a node that does not lead.
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// A node that does not answer is given up, and asked anew.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// Until a write must have succeeded, and until a node that came back must have caught up.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(240);
/// The pause before a kill in a quorum at rest.
const REST_DELAY: Duration = Duration::from_secs(5);
/// The pauses between the catch-up of the restarted voter and an early kill.
const EARLY_DELAYS_MS: [u64; 5] = [0, 100, 300, 1_000, 2_000];
/// The pause before other failures.
const SETTLE_DELAY: Duration = Duration::from_secs(1);
/// Failures of each kind for Apache's controllers, whose restart takes seconds.
const APACHE_FAILOVERS_MAX: usize = 3;

/// What docs/operate.md recommends where the controllers are close to each other and their disks are quick.
/// Without crash detection a killed leader is replaced after the timeout, like one whose host has lost power.
const LAN_PROPERTIES: &str =
    "controller.quorum.election.timeout.ms=180\nyakt.crash.detection.enable=false\n";
/// Load is kept up for so long at a time.
const LOAD_DURATION: Duration = Duration::from_secs(4);

/// The default times of both.
pub(super) async fn measure_failover(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start(env, subject, NODES, "", BROKERS).await?;
    let broker = fake_brokers.broker(0);
    let (rounds, early_rounds) = match subject {
        Subject::Yakt => (workload.failover_count, 3 * workload.failover_count),
        _ => (workload.failover_count.min(APACHE_FAILOVERS_MAX), 0),
    };
    let mut record = |name: &str, samples: &Samples| {
        results.record(subject, &format!("failover.{name}.p50"), samples.quantile_ms(0.5));
        results.record(subject, &format!("failover.{name}.max"), samples.quantile_ms(1.0));
    };
    record("kill", &measure_leader_kills(&mut cluster, broker, &vec![REST_DELAY; rounds]).await?);
    if early_rounds > 0 {
        let delays = EARLY_DELAYS_MS.map(Duration::from_millis).into_iter().cycle();
        let delays: Vec<Duration> = delays.take(early_rounds).collect();
        record("early", &measure_leader_kills(&mut cluster, broker, &delays).await?);
    }
    let mut gaps = Samples::default();
    for _ in 0..rounds {
        gaps.push(measure_leader_stop(&mut cluster, broker).await.context("SIGTERM")?);
    }
    record("term", &gaps);
    Ok(())
}

/// YAKt with LAN timeouts.
pub(super) async fn measure_lan_failover(
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let subject = Subject::Yakt;
    let (mut cluster, fake_brokers) = start(env, subject, NODES, LAN_PROPERTIES, BROKERS).await?;
    let broker = fake_brokers.broker(0);
    let mut bench = Bench::new(&mut cluster, workload).await?;
    let start = Instant::now();
    while start.elapsed() < workload.steady_load_duration {
        // A leader that was voted out refuses. That is counted, and its successor has the load.
        if bench.run_load(64, 1, LOAD_DURATION, Allocate(broker)).await.is_err() {
            bench.reconnect_to_leader(&mut cluster).await?;
        }
    }
    let minutes = start.elapsed().as_secs_f64() / 60.0;
    results.record(subject, "failover.lan.load", minutes);
    results.record(subject, "failover.lan.elections", bench.election_count().await?);
    let delays = vec![SETTLE_DELAY; 2 * workload.failover_count];
    let latencies = measure_leader_kills(&mut cluster, broker, &delays).await?;
    results.record(subject, "failover.lan.p50", latencies.quantile_ms(0.5));
    results.record(subject, "failover.lan.max", latencies.quantile_ms(1.0));
    Ok(())
}

/// Kills the leader once for each delay, so long after all voters have caught up, and starts it again. Returns the
/// times from the kills to the next write.
pub(super) async fn measure_leader_kills(
    cluster: &mut Cluster<'_>,
    broker: Broker,
    delays: &[Duration],
) -> Result<Samples> {
    let mut latencies = Samples::default();
    for delay in delays {
        wait_for_catch_up(cluster).await?;
        tokio::time::sleep(*delay).await;
        let leader = cluster.wait_for_leader().await?;
        let mut survivors = connect_to_nodes(cluster).await;
        survivors.remove(leader);
        let start = Instant::now();
        cluster.nodes[leader].kill();
        let writes = survivors.iter_mut();
        let writes = writes.map(|(address, client)| Box::pin(retry_write(address, client, broker)));
        let first_write = tokio::time::timeout(FAILOVER_TIMEOUT, select_all(writes));
        first_write.await.context("no write succeeded after kill -9")?;
        latencies.push(start.elapsed());
        cluster.start_node(leader)?;
    }
    Ok(latencies)
}

/// Stops the leader while a client writes to all nodes, and starts it again. Returns the longest time between two
/// successful writes. The old leader serves for a while after the signal, and its writes count.
async fn measure_leader_stop(cluster: &mut Cluster<'_>, broker: Broker) -> Result<Duration> {
    wait_for_catch_up(cluster).await?;
    tokio::time::sleep(SETTLE_DELAY).await;
    let leader = cluster.wait_for_leader().await?;
    let mut nodes = connect_to_nodes(cluster).await;
    let write_times = RefCell::new(Vec::new());
    let writers = join_all(nodes.iter_mut().map(async |(address, client)| {
        loop {
            retry_write(address, client, broker).await;
            write_times.borrow_mut().push(Instant::now());
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }));
    // The first of two writes may have been in flight before.
    let wait_for_writes = async || {
        let count = write_times.borrow().len() + 2;
        let writes = async {
            while write_times.borrow().len() < count {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        tokio::time::timeout(FAILOVER_TIMEOUT, writes).await.context("no write succeeded")
    };
    let stop = async {
        wait_for_writes().await?;
        let last_write_before = write_times.borrow().len() - 1;
        cluster.nodes[leader].terminate()?;
        cluster.nodes[leader].wait_for_exit().await;
        wait_for_writes().await?;
        anyhow::Ok(last_write_before)
    };
    let last_write_before = tokio::select! {
        index = stop => index?,
        _ = writers => unreachable!("the writers do not end"),
    };
    cluster.start_node(leader)?;
    let write_times = write_times.into_inner();
    let gaps = write_times[last_write_before..].windows(2).map(|pair| pair[1] - pair[0]);
    gaps.max().context("no write succeeded")
}

/// The address of each node with a connection to it: the clients of a controller keep theirs.
async fn connect_to_nodes(cluster: &Cluster<'_>) -> Vec<(String, Option<Client>)> {
    let mut nodes = Vec::new();
    for node in &cluster.nodes {
        nodes.push((node.address.clone(), Client::connect(&node.address).await.ok()));
    }
    nodes
}

/// Asks one node again and again, until it has written.
async fn retry_write(address: &str, client: &mut Option<Client>, broker: Broker) {
    loop {
        if client.is_none() {
            *client = Client::connect(address).await.ok();
        }
        if let Some(connection) = client {
            let request = broker.producer_ids_request();
            match tokio::time::timeout(RESPONSE_TIMEOUT, connection.call_api(&request)).await {
                Ok(Ok(response)) if response.error_code == 0 => return,
                Ok(Ok(_)) => {}
                _ => *client = None,
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Waits until every node has the leader's log.
pub(super) async fn wait_for_catch_up(cluster: &mut Cluster<'_>) -> Result<()> {
    let start = Instant::now();
    while start.elapsed() < FAILOVER_TIMEOUT {
        let leader = cluster.wait_for_leader().await?;
        if let Ok(state) = quorum_state(&cluster.nodes[leader].address).await {
            let is_behind = |end: i64| end < state.high_watermark;
            let voters = &state.current_voters;
            if voters.len() == NODES && !voters.iter().any(|voter| is_behind(voter.log_end_offset))
            {
                return Ok(());
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    bail!("a node does not catch up")
}
