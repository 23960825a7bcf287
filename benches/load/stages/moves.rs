//! Measures writes and heartbeats while a broker of a cluster with 100,000 partitions is decommissioned.
//!
//! The brokers replicate nothing, so the whole plan stays pending and every round processes it.

use anyhow::{Result, ensure};
use testkit::cluster::{self, Environment, Subject};

use super::BROKERS;
use super::load::Bench;
use super::scale;
use super::topics::{CREATE_ONE_TOPIC, Heartbeat};
use crate::fake_brokers::start;
use crate::plan::Workload;
use crate::results::Results;

const PARTITIONS: usize = 100_000;

pub(super) async fn measure_partition_moves(
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let subject = Subject::Yakt;
    let properties = format!("{}yakt.moves.sizes=false\n", scale::LONG_SESSION_TIMEOUT);
    let (mut cluster, fake_brokers) = start(env, subject, 1, &properties, BROKERS).await?;
    scale::create_partitions(&mut cluster, PARTITIONS).await?;
    let bench = Bench::new(&mut cluster, workload).await?;
    let latencies = async || {
        let creation_latencies =
            bench.run_load(1, 1, workload.load_duration, CREATE_ONE_TOPIC).await?.result.latencies;
        let heartbeats = bench
            .run_load(1, 1, workload.load_duration, Heartbeat(fake_brokers.broker(1)))
            .await?
            .result
            .latencies;
        anyhow::Ok([
            creation_latencies.quantile_ms(0.5),
            creation_latencies.quantile_ms(0.99),
            heartbeats.quantile_ms(0.5),
            heartbeats.quantile_ms(0.99),
        ])
    };
    bench.run_load(1, 1, workload.warm_up_duration, CREATE_ONE_TOPIC).await?;
    let baseline_latencies = latencies().await?;
    let address = &cluster.nodes[0].address;
    cluster::command_output(env.yakt_command().args([
        "decommission",
        "1",
        address,
        "--allow-unknown-disks",
        "--yes",
    ]))?;
    let move_latencies = latencies().await?;
    let report = cluster::command_output(env.yakt_command().args(["moves", address, "--json"]))?;
    let report: serde_json::Value = report.parse()?;
    ensure!(report["partitions_moving"].as_u64() > Some(0), "no partition moves");
    let keys =
        ["moves.create.p50", "moves.create.p99", "moves.heartbeat.p50", "moves.heartbeat.p99"];
    for ((key, baseline_latency), move_latency) in
        keys.into_iter().zip(baseline_latencies).zip(move_latencies)
    {
        results.record(subject, key, move_latency / baseline_latency);
    }
    Ok(())
}
