//! Measures streams of changes in a cluster with 100,000 partitions.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::{join_all, try_join_all};
use testkit::client::Client;
use testkit::cluster::{Environment, Subject};
use testkit::http::Watcher;

use super::BROKERS;
use super::scale::{LONG_SESSION_TIMEOUT, create_partitions};
use super::topics::{CREATE_ONE_TOPIC, topic_name};
use crate::closed_loop::Job;
use crate::fake_brokers::start;
use crate::plan::Workload;
use crate::results::Results;
use crate::stats::Samples;

const PARTITIONS: usize = 100_000;
const STREAMS: usize = 500;
/// Pause before each creation: with it some eighty a second.
const PAUSE: Duration = Duration::from_millis(10);
/// The names of these topics begin above those that are there.
const FIRST_NUMBER: u64 = 1 << 40;

pub(super) async fn measure_history(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, _fake_brokers) =
        start(env, subject, 1, LONG_SESSION_TIMEOUT, BROKERS).await?;
    create_partitions(&mut cluster, PARTITIONS).await?;
    let mut client = cluster.connect().await?;
    let http_address = cluster.nodes[0].http_address().await?;
    let mut numbers = FIRST_NUMBER..;

    let mut watcher = Watcher::connect(&http_address).await?;
    let mut watch_latencies = Samples::default();
    for number in numbers.by_ref().take(workload.propagation_count) {
        tokio::time::sleep(PAUSE).await;
        CREATE_ONE_TOPIC
            .check_response(&client.call_api(&CREATE_ONE_TOPIC.build_request(number)).await?)?;
        let committed_at = Instant::now();
        watcher.wait_for_bytes(topic_name(number, 0).as_bytes()).await?;
        watch_latencies.push(committed_at.elapsed());
    }
    results.record(subject, "history.news", watch_latencies.quantile_ms(0.5));
    results.record(subject, "history.news.p99", watch_latencies.quantile_ms(0.99));

    // Measured just before and just after, so that the node's background work affects both.
    let mut baseline = create_topics(&mut client, &mut numbers, workload.propagation_count).await?;
    let watchers = try_join_all((0..STREAMS).map(|_| Watcher::connect(&http_address))).await?;
    let tasks: Vec<_> = watchers.into_iter().map(|watcher| tokio::spawn(watcher.drain())).collect();
    let with_streams = create_topics(&mut client, &mut numbers, workload.propagation_count).await?;
    let ended_count = tasks.iter().filter(|task| task.is_finished()).count();
    tasks.iter().for_each(|task| task.abort());
    ensure!(ended_count == 0, "{ended_count} of {STREAMS} streams ended");
    drop(join_all(tasks).await);
    baseline.append(create_topics(&mut client, &mut numbers, workload.propagation_count).await?);
    results.record(
        subject,
        "history.streams",
        with_streams.quantile_ms(0.5) / baseline.quantile_ms(0.5),
    );
    Ok(())
}

/// Creates so many topics one after another, with a rest before each.
async fn create_topics(
    client: &mut Client,
    numbers: &mut impl Iterator<Item = u64>,
    count: usize,
) -> Result<Samples> {
    let mut latencies = Samples::default();
    for number in numbers.by_ref().take(count) {
        tokio::time::sleep(PAUSE).await;
        let start = Instant::now();
        CREATE_ONE_TOPIC
            .check_response(&client.call_api(&CREATE_ONE_TOPIC.build_request(number)).await?)?;
        latencies.push(start.elapsed());
    }
    Ok(latencies)
}
