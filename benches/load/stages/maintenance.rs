//! Measures `can-stop` with 1,000 brokers and a million partitions, and writes beside it.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testkit::cluster::{Environment, Subject};
use testkit::http;

use super::load::Bench;
use super::scale;
use super::topics::CREATE_ONE_TOPIC;
use crate::fake_brokers::start;
use crate::plan::Workload;
use crate::results::Results;
use crate::stats::median;

const BROKERS: i32 = 1_000;
const PARTITIONS: usize = 1_000_000;
const REQUESTS: usize = 9;
/// Pause between two checks beside the writes.
const PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn measure_maintenance_checks(
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let subject = Subject::Yakt;
    let (mut cluster, _fake_brokers) =
        start(env, subject, 1, scale::LONG_SESSION_TIMEOUT, BROKERS).await?;
    scale::create_partitions(&mut cluster, PARTITIONS).await?;
    let http_address = cluster.nodes[0].http_address().await?;
    // Some partitions have all their replicas on the first third of the brokers.
    let broker_ids: Vec<_> = (1..=BROKERS / 3).map(|id| id.to_string()).collect();
    let broker_ids = broker_ids.join(",");
    let check = async |ids: &str, can_stop: bool| {
        let start = Instant::now();
        let response =
            http::http_get(&http_address, &format!("/v1/brokers/{ids}/can-stop")).await?;
        ensure!(
            response.body.contains(&format!("\"can_stop\":{can_stop},")),
            "the result is wrong"
        );
        Ok(start.elapsed().as_secs_f64() * 1e3)
    };
    for (key, ids, can_stop) in [("can_stop.1", "1", true), ("can_stop.333", &broker_ids, false)] {
        let mut times = Vec::new();
        for _ in 0..REQUESTS {
            times.push(check(ids, can_stop).await?);
        }
        results.record(subject, key, median(&times));
    }

    let bench = Bench::new(&mut cluster, workload).await?;
    let load = async |duration| {
        anyhow::Ok(bench.run_load(1, 1, duration, CREATE_ONE_TOPIC).await?.result.latencies)
    };
    load(workload.warm_up_duration).await?;
    let mut baseline = load(workload.load_duration / 2).await?;
    let checks = async {
        loop {
            check(&broker_ids, false).await?;
            tokio::time::sleep(PAUSE).await;
        }
    };
    let with_checks = tokio::select! {
        latencies = load(workload.load_duration) => latencies?,
        failure = checks => return failure,
    };
    // The last check continues in the node; this one waits for it.
    check("1", true).await?;
    baseline.append(load(workload.load_duration / 2).await?);
    results.record(
        subject,
        "can_stop.create.p50",
        with_checks.quantile_ms(0.5) / baseline.quantile_ms(0.5),
    );
    results.record(
        subject,
        "can_stop.create.p99",
        with_checks.quantile_ms(0.99) / baseline.quantile_ms(0.99),
    );
    Ok(())
}
