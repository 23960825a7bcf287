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
use crate::report::Results;
use crate::stats::Samples;

/// Brokers; the controller's share of a core; how long a heartbeat waits.
const CASES: [(i32, &str, &str); 3] = [
    (10, "beats.10.cpu", "beats.10.p99"),
    (100, "beats.100.cpu", "beats.100.p99"),
    (1_000, "beats.1k.cpu", "beats.1k.p99"),
];

type SharedLatencies = Arc<Mutex<Samples>>;

pub(super) async fn measure(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let mut cluster = Cluster::start(env, subject, 1, "").await?;
    let mut brokers = Brokers::default();
    for (count, cpu_key, p99) in CASES {
        let cost = brokers.scale_and_measure(count, &mut cluster, workload).await?;
        results.record(subject, cpu_key, cost.cpu_percent);
        results.record(subject, p99, cost.latencies.quantile_ms(0.99));
    }
    Ok(())
}

/// Brokers of one cluster that send heartbeats.
#[derive(Default)]
pub(super) struct Brokers {
    registered: i32,
    tasks: JoinSet<Result<()>>,
    latencies: SharedLatencies,
}

/// What heartbeats cost.
pub(super) struct Cost {
    /// The controller's share of one core, in percent.
    pub(super) cpu_percent: f64,
    /// How long each waited.
    pub(super) latencies: Samples,
}

impl Brokers {
    /// Lets further ones come until there are so many, and looks on for a while.
    pub(super) async fn scale_and_measure(
        &mut self,
        count: i32,
        cluster: &mut Cluster<'_>,
        workload: &Workload,
    ) -> Result<Cost> {
        process::raise_open_file_limit();
        let (address, pid) = (cluster.nodes[0].address.clone(), cluster.nodes[0].pid());
        let versions = Arc::clone(cluster.connect().await?.versions());
        let new_brokers = FakeBrokers::register(cluster, self.registered + 1..=count).await?;
        self.registered = count;
        let new_count = new_brokers.brokers().len() as u32;
        for (index, broker) in (0..).zip(new_brokers.brokers()) {
            let client = Client::connect_with_versions(&address, &versions).await?;
            let first_due = Instant::now() + HEARTBEAT_INTERVAL * index / new_count;
            self.tasks.spawn(send_heartbeats(
                client,
                *broker,
                first_due,
                Arc::clone(&self.latencies),
            ));
        }
        drop(new_brokers);
        tokio::time::sleep(2 * HEARTBEAT_INTERVAL).await;
        take_latencies(&self.latencies);
        let before = process::cpu_seconds(pid);
        tokio::time::sleep(workload.heartbeat_duration).await;
        let cpu_seconds = process::cpu_seconds(pid) - before;
        if let Some(result) = self.tasks.try_join_next() {
            result??;
            bail!("a broker has fallen silent");
        }
        Ok(Cost {
            cpu_percent: cpu_seconds / workload.heartbeat_duration.as_secs_f64() * 100.0,
            latencies: take_latencies(&self.latencies),
        })
    }
}

/// Sends heartbeats until one is not answered well.
async fn send_heartbeats(
    mut client: Client,
    broker: Broker,
    first_due: Instant,
    latencies: SharedLatencies,
) -> Result<()> {
    let mut interval = tokio::time::interval_at(first_due.into(), HEARTBEAT_INTERVAL);
    loop {
        interval.tick().await;
        let sent_at = Instant::now();
        check_error_code(client.call(&broker.heartbeat()).await?.error_code)?;
        lock(&latencies).push(sent_at.elapsed());
    }
}

fn take_latencies(latencies: &SharedLatencies) -> Samples {
    std::mem::take(&mut lock(latencies))
}

fn lock(latencies: &SharedLatencies) -> MutexGuard<'_, Samples> {
    latencies.lock().unwrap_or_else(PoisonError::into_inner)
}
