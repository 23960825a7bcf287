//! Measures the time from `exec` to the first responses, with only broker registrations in the log, and the first load.

use std::time::Instant;

use anyhow::Result;
use testkit::cluster::{Environment, Subject};

use super::BROKERS;
use super::load::Bench;
use super::topics::CREATE_ONE_TOPIC;
use crate::fake_brokers::start;
use crate::plan::Workload;
use crate::results::Results;

pub(super) async fn measure_restart(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start(env, subject, 1, "", BROKERS).await?;
    let request = fake_brokers.broker(0).producer_ids_request();
    cluster.nodes[0].kill();
    let start = Instant::now();
    cluster.start_node(0)?;
    let mut client = cluster.nodes[0].wait_until_serving().await?;
    let first_response = start.elapsed();
    client.retry_id_allocation(&request).await?;
    let first_write = start.elapsed();
    results.record(subject, "start.answer", first_response.as_secs_f64() * 1e3);
    results.record(subject, "start.write", first_write.as_secs_f64() * 1e3);
    let bench = Bench::new(&mut cluster, workload).await?;
    let cold = bench.run_load(1, 1, workload.load_duration, CREATE_ONE_TOPIC).await?;
    results.record(subject, "create.1.cold", cold.result.latencies.quantile_ms(0.5));
    Ok(())
}
