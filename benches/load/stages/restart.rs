//! Measures the time from `exec` to the first responses, with only broker registrations in the log.

use std::time::Instant;

use anyhow::Result;
use testkit::cluster::{Environment, Subject};

use super::BROKERS;
use crate::fake_brokers::start_with_brokers;
use crate::plan::Workload;
use crate::report::Results;
use crate::stats::Samples;

pub(super) async fn measure(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start_with_brokers(env, subject, 1, "", BROKERS).await?;
    let request = fake_brokers.broker(0).producer_ids_request();
    drop(fake_brokers);
    let (mut responses, mut writes) = (Samples::default(), Samples::default());
    for _ in 0..workload.restarts {
        cluster.nodes[0].kill();
        let start = Instant::now();
        cluster.start_node(0)?;
        let mut client = cluster.nodes[0].wait_until_serving().await?;
        responses.push(start.elapsed());
        client.retry_until_allocated(&request).await?;
        writes.push(start.elapsed());
    }
    results.record(subject, "start.answer", responses.quantile_ms(0.5));
    results.record(subject, "start.write", writes.quantile_ms(0.5));
    Ok(())
}
