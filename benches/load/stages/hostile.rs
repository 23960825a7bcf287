//! Measures two cases: connections that announce a large frame and send nothing more, while a canary client keeps
//! working; and one client's latency beside many idle and hostile connections.

use std::time::{Duration, Instant};

use anyhow::Result;
use testkit::client::{Client, check_error_code};
use testkit::cluster::{Environment, Subject};

use super::BROKERS;
use super::load::Bench;
use super::topics::Allocate;
use crate::fake_brokers::{Broker, start};
use crate::idle_and_hostile_clients::{self, HostileClients};
use crate::plan::Workload;
use crate::process;
use crate::results::Results;
use crate::stats::Samples;

const CONNECTIONS: usize = 64;
/// Numbers of idle and hostile connections.
const IDLE: usize = 5_000;
const HOSTILE: u32 = 500;
/// Between two requests of the canary.
const CANARY_PAUSE: Duration = Duration::from_millis(20);
/// How long the canary waits for an answer.
const CANARY_TIMEOUT: Duration = Duration::from_millis(1_000);

pub(super) async fn measure_hostile_clients(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    measure_large_frames(subject, env, workload, results).await?;
    measure_many_connections(subject, env, workload, results).await
}

async fn measure_large_frames(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start(env, subject, 1, "", BROKERS).await?;
    let client = cluster.connect().await?;
    let node = &cluster.nodes[0];
    // What a few ordinary requests make grow is not the attack's.
    let mut canary = Canary::new(client, &node.address, fake_brokers.broker(0));
    canary.send_and_sample_memory(node.pid(), Duration::from_secs(1)).await;
    let resident_mb_before = process::resident_mb(node.pid());
    let (successes, errors) = (canary.latencies.len(), canary.error_count);

    let mut attackers = Vec::new();
    for _ in 0..CONNECTIONS {
        attackers.push(idle_and_hostile_clients::announce_large_frame(&node.address).await?);
    }
    let peak_mb = canary.send_and_sample_memory(node.pid(), workload.hostile_duration).await;
    drop(attackers);
    results.record(subject, "hostile.rss", peak_mb - resident_mb_before);
    results.record(subject, "hostile.errors", (canary.error_count - errors) as f64);
    results.record(subject, "hostile.answers", (canary.latencies.len() - successes) as f64);
    Ok(())
}

/// Thousands of idle connections and hundreds of hostile ones: what one client's requests take beside them,
/// compared with what they took before, and what the crowd costs.
async fn measure_many_connections(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start(env, subject, 1, "", BROKERS).await?;
    let bench = Bench::new(&mut cluster, workload).await?;
    let (address, pid) = (&cluster.nodes[0].address, cluster.nodes[0].pid());
    let allocate = Allocate(fake_brokers.broker(0));
    // Many, for a log that is worth fetching.
    bench.run_load(64, 1, workload.warm_up_duration, allocate).await?;
    let baseline =
        bench.run_load(1, 1, workload.hostile_duration, allocate).await?.result.latencies;
    let baseline_mb = process::resident_mb(pid);

    let mut idle_clients = idle_and_hostile_clients::connect_idle_clients(address, IDLE).await?;
    results.record(subject, "crowd.idle.rss", process::resident_mb(pid) - baseline_mb);
    let mut hostile = HostileClients::spawn(address, &cluster.id, HOSTILE);
    // They send most requests on connecting. The effect on other clients is a separate figure.
    let during_connect =
        bench.run_load(1, 1, 2 * workload.hostile_duration, allocate).await?.result.latencies;
    results.record(subject, "crowd.arrives", during_connect.quantile_ms(1.0));
    let under_load =
        bench.run_load(1, 1, workload.hostile_duration, allocate).await?.result.latencies;
    results.record(subject, "crowd.rss", process::resident_mb(pid) - baseline_mb);
    hostile.ensure_running()?;
    // At the connection limit, the connection that has been idle longest would have been closed.
    check_error_code(
        idle_clients[0].call_api(&fake_brokers.broker(0).heartbeat_request()).await?.error_code,
    )?;
    results.record(subject, "crowd.p50", under_load.quantile_ms(0.5) / baseline.quantile_ms(0.5));
    results.record(subject, "crowd.p99", under_load.quantile_ms(0.99) / baseline.quantile_ms(0.99));
    Ok(())
}

/// A well-behaved client that alternates between its existing connection and a new one.
struct Canary {
    client: Option<Client>,
    address: String,
    broker: Broker,
    latencies: Samples,
    error_count: usize,
}

impl Canary {
    fn new(client: Client, address: &str, broker: Broker) -> Self {
        Self {
            client: Some(client),
            address: address.to_owned(),
            broker,
            latencies: Samples::default(),
            error_count: 0,
        }
    }

    /// Asks for so long, and gives back the most resident memory seen, in MB.
    async fn send_and_sample_memory(&mut self, pid: u32, duration: Duration) -> f64 {
        let (start, mut peak_mb, mut reconnect) = (Instant::now(), 0.0_f64, false);
        while start.elapsed() < duration {
            if reconnect {
                self.client = None;
            }
            reconnect = !reconnect;
            let sent_at = Instant::now();
            match tokio::time::timeout(CANARY_TIMEOUT, self.send_request()).await {
                Ok(Ok(())) => self.latencies.push(sent_at.elapsed()),
                _ => {
                    self.error_count += 1;
                    self.client = None;
                }
            }
            peak_mb = peak_mb.max(process::resident_mb(pid));
            tokio::time::sleep(CANARY_PAUSE).await;
        }
        peak_mb
    }

    async fn send_request(&mut self) -> Result<()> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => Client::connect(&self.address).await?,
        };
        let response = client.call_api(&self.broker.producer_ids_request()).await?;
        self.client = Some(client);
        check_error_code(response.error_code)
    }
}
