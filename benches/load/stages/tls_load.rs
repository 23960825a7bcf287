//! Measures the same load with and without TLS and authentication, back to back, to get their ratio.

use anyhow::Result;
use testkit::client::set_connector;
use testkit::cluster::{Cluster, Environment, Subject};

use super::BROKERS;
use super::heartbeats::Brokers;
use super::load::Bench;
use super::topics::CREATE_ONE_TOPIC;
use crate::fake_brokers::start_with_brokers;
use crate::plan::Workload;
use crate::report::Results;
use crate::tls_and_login::SecuredSetup;

/// Brokers whose heartbeats are compared.
const HEARTBEAT_BROKERS: i32 = 1_000;

pub(super) async fn measure(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let secured = SecuredSetup::create(env.work_dir())?;
    let (plain_rate, plain_cpu) = measure_rate_and_cpu(subject, env, workload, "").await?;
    set_connector(Some(secured.connector));
    let result = measure_rate_and_cpu(subject, env, workload, &secured.properties).await;
    set_connector(None);
    let (rate, cpu) = result?;
    results.record(subject, "locked.64", rate);
    results.record(subject, "locked.64.share", rate / plain_rate);
    results.record(subject, "locked.beats.1k.cpu", cpu);
    results.record(subject, "locked.beats.1k.times", cpu / plain_cpu);
    Ok(())
}

/// Topics created in a second by 64 connections, and the share of a core that heartbeats take.
async fn measure_rate_and_cpu(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    extra_properties: &str,
) -> Result<(f64, f64)> {
    let (mut cluster, fake_brokers) =
        start_with_brokers(env, subject, 1, extra_properties, BROKERS).await?;
    let bench = Bench::new(&mut cluster, workload).await?;
    bench.run_load(64, 1, workload.warm_up, CREATE_ONE_TOPIC).await?;
    let rate = bench.run_load(64, 1, workload.duration, CREATE_ONE_TOPIC).await?.result.per_second;
    drop((bench, fake_brokers, cluster));
    let mut cluster = Cluster::start(env, subject, 1, extra_properties).await?;
    let cost =
        Brokers::default().scale_and_measure(HEARTBEAT_BROKERS, &mut cluster, workload).await?;
    Ok((rate, cost.cpu_percent))
}
