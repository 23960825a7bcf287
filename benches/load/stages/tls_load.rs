//! Measures the same load with and without TLS and authentication, back to back, to get their ratio.

use anyhow::Result;
use testkit::client::set_connector;
use testkit::cluster::{Environment, Subject};

use super::BROKERS;
use super::heartbeats;
use super::load::Bench;
use super::topics::CREATE_ONE_TOPIC;
use crate::fake_brokers::start;
use crate::plan::Workload;
use crate::results::Results;
use crate::tls_and_login::SecuredSetup;

pub(super) async fn measure_tls_load(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let secured_setup = SecuredSetup::create(env.work_dir())?;
    let plain_rate = measure_creation_rate(subject, env, workload, "").await?;
    set_connector(Some(secured_setup.connector));
    let rate = measure_creation_rate(subject, env, workload, &secured_setup.properties).await;
    let cost =
        heartbeats::measure_heartbeat_cost(subject, env, workload, &secured_setup.properties).await;
    set_connector(None);
    let rate = rate?;
    results.record(subject, "locked.64", rate);
    results.record(subject, "locked.64.share", rate / plain_rate);
    results.record(subject, "locked.beats.1k.cpu", cost?.cpu_percent);
    Ok(())
}

/// Topics created in a second by 64 connections.
async fn measure_creation_rate(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    extra_properties: &str,
) -> Result<f64> {
    let (mut cluster, _fake_brokers) = start(env, subject, 1, extra_properties, BROKERS).await?;
    let bench = Bench::new(&mut cluster, workload).await?;
    bench.run_load(64, 1, workload.warm_up_duration, CREATE_ONE_TOPIC).await?;
    Ok(bench
        .run_load(64, 1, workload.load_duration, CREATE_ONE_TOPIC)
        .await?
        .result
        .requests_per_second)
}
