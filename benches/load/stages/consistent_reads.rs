//! Measures small reads at a follower of three nodes: confirmed by the leader, unconfirmed, and at a follower of etcd.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::try_join_all;
use testkit::cluster::{Environment, Subject};

use super::BROKERS;
use super::scale::LONG_SESSION_TIMEOUT;
use crate::etcd::{self, EtcdCluster, EtcdReader};
use crate::fake_brokers::start;
use crate::http_reader::HttpReader;
use crate::plan::Workload;
use crate::results::Results;
use crate::stats::Samples;

const CONNECTIONS: usize = 64;
const DURATION: Duration = Duration::from_secs(4);

/// What is read, and at which address.
#[derive(Clone, Copy)]
enum Target<'a> {
    Yakt(&'a str, &'a str),
    Etcd(&'a str),
}

pub(super) async fn measure_consistent_reads(
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, _brokers) =
        start(env, Subject::Yakt, 3, LONG_SESSION_TIMEOUT, BROKERS).await?;
    let follower = (cluster.wait_for_leader().await? + 1) % cluster.nodes.len();
    let address = cluster.nodes[follower].http_address().await?;
    let mut writer = HttpReader::connect(&address).await?;
    writer.send("POST", "/v1/topics", r#"{"name":"a"}"#).await?.require_ok()?;
    let mut targets = vec![
        ("confirmed", Target::Yakt(&address, "/v1/topics/a")),
        ("unconfirmed", Target::Yakt(&address, "/v1/topics/a?consistent=false")),
    ];
    let directory = tempfile::tempdir_in(env.work_dir())?;
    let etcd_cluster;
    if let Some(version) = etcd::version() {
        etcd_cluster = EtcdCluster::start(directory.path()).await?;
        targets.push(("etcd", Target::Etcd(&etcd_cluster.follower_address)));
        results.add_remark(version);
    } else {
        results.add_remark("etcd is not installed, so it was not measured".to_owned());
    }
    for _ in 0..workload.run_count {
        for (name, target) in &targets {
            let rate = run_reads(*target, CONNECTIONS).await?.len() as f64 / DURATION.as_secs_f64();
            results.record(Subject::Yakt, &format!("follower.{name}.64"), rate);
            let latency = run_reads(*target, 1).await?.quantile_ms(0.5);
            results.record(Subject::Yakt, &format!("follower.{name}.1"), latency);
        }
    }
    Ok(())
}

async fn run_reads(target: Target<'_>, connection_count: usize) -> Result<Samples> {
    let deadline = Instant::now() + DURATION;
    let run_connection = async || match target {
        Target::Yakt(address, path) => {
            let mut reader = HttpReader::connect(address).await?;
            repeat_until(deadline, async || {
                reader.send("GET", path, "").await?.require_ok().map(drop)
            })
            .await
        }
        Target::Etcd(address) => {
            let reader = EtcdReader::connect(address).await?;
            repeat_until(deadline, async || reader.read().await).await
        }
    };
    let mut latencies = Samples::default();
    for samples in try_join_all((0..connection_count).map(|_| run_connection())).await? {
        latencies.append(samples);
    }
    Ok(latencies)
}

async fn repeat_until(
    deadline: Instant,
    mut read: impl AsyncFnMut() -> Result<()>,
) -> Result<Samples> {
    let mut latencies = Samples::default();
    while let sent_at = Instant::now()
        && sent_at < deadline
    {
        read().await?;
        latencies.push(sent_at.elapsed());
    }
    Ok(latencies)
}
