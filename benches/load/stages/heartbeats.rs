//! Measures the cost of brokers that only send heartbeats, each over its own connection.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::{Result, bail};
use testkit::client::{Client, check_error_code};
use testkit::cluster::{Cluster, Environment, Subject};
use tokio::task::JoinSet;

use crate::fake_brokers::{Broker, FakeBrokers, HEARTBEAT_INTERVAL};
use crate::plan::Workload;
use crate::process;
use crate::results::Results;
use crate::stats::Samples;

const BROKERS: i32 = 1_000;

type SharedLatencies = Arc<Mutex<Samples>>;

pub(super) async fn measure_heartbeats(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let cost = measure_heartbeat_cost(subject, env, workload, "").await?;
    results.record(subject, "beats.1k.cpu", cost.cpu_percent);
    results.record(subject, "beats.1k.p99", cost.latencies.quantile_ms(0.99));
    Ok(())
}

/// What heartbeats cost.
pub(super) struct Cost {
    /// The controller's share of one core, in percent.
    pub(super) cpu_percent: f64,
    /// The latency of each heartbeat.
    latencies: Samples,
}

/// Starts a controller with these further properties, and measures the heartbeats of its brokers.
pub(super) async fn measure_heartbeat_cost(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    extra_properties: &str,
) -> Result<Cost> {
    let mut cluster = Cluster::start(env, subject, 1, extra_properties).await?;
    let (address, pid) = (cluster.nodes[0].address.clone(), cluster.nodes[0].pid());
    let versions = Arc::clone(cluster.connect().await?.versions());
    let fake_brokers = FakeBrokers::register(&mut cluster, 1..=BROKERS).await?;
    let latencies = SharedLatencies::default();
    let mut tasks = JoinSet::new();
    for (index, broker) in (0..).zip(fake_brokers.brokers()) {
        let client = Client::connect_with_versions(&address, &versions).await?;
        let first_due_at = Instant::now() + HEARTBEAT_INTERVAL * index / BROKERS as u32;
        tasks.spawn(send_heartbeats(client, *broker, first_due_at, Arc::clone(&latencies)));
    }
    drop(fake_brokers);
    tokio::time::sleep(2 * HEARTBEAT_INTERVAL).await;
    take_latencies(&latencies);
    let cpu_before = process::cpu_seconds(pid);
    tokio::time::sleep(workload.heartbeat_duration).await;
    let cpu_seconds = process::cpu_seconds(pid) - cpu_before;
    if let Some(result) = tasks.try_join_next() {
        result??;
        bail!("a broker has stopped its heartbeats");
    }
    Ok(Cost {
        cpu_percent: cpu_seconds / workload.heartbeat_duration.as_secs_f64() * 100.0,
        latencies: take_latencies(&latencies),
    })
}

/// Sends heartbeats until one is not answered well.
async fn send_heartbeats(
    mut client: Client,
    broker: Broker,
    first_due_at: Instant,
    latencies: SharedLatencies,
) -> Result<()> {
    let mut interval = tokio::time::interval_at(first_due_at.into(), HEARTBEAT_INTERVAL);
    loop {
        interval.tick().await;
        let sent_at = Instant::now();
        check_error_code(client.call_api(&broker.heartbeat_request()).await?.error_code)?;
        lock_latencies(&latencies).push(sent_at.elapsed());
    }
}

fn take_latencies(latencies: &SharedLatencies) -> Samples {
    std::mem::take(&mut lock_latencies(latencies))
}

fn lock_latencies(latencies: &SharedLatencies) -> MutexGuard<'_, Samples> {
    latencies.lock().unwrap_or_else(PoisonError::into_inner)
}
