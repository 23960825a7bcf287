//! Measures how long a new topic takes to reach observers of the metadata log: one observer, and the last of fifty.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::try_join_all;
use testkit::client::{Client, REQUEST_TIMEOUT};
use testkit::cluster::{Environment, Subject};

use super::BROKERS;
use super::topics::{CREATE_ONE_TOPIC, topic_name};
use crate::closed_loop::{Job, LoadConfig, run_load};
use crate::fake_brokers::start;
use crate::observer::Observer;
use crate::plan::Workload;
use crate::results::Results;
use crate::stats::Samples;

const OBSERVERS: usize = 50;
/// Pause before each creation: everything is at rest then.
const PAUSE: Duration = Duration::from_millis(10);
/// The names of these topics begin above those of the warm-up.
const FIRST_NUMBER: u64 = 1 << 40;

pub(super) async fn measure_propagation(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, _fake_brokers) = start(env, subject, 1, "", BROKERS).await?;
    let mut client = cluster.connect().await?;
    let address = &cluster.nodes[0].address;
    let warm_up = LoadConfig {
        connection_count: 64,
        pipeline_depth: 1,
        duration: workload.warm_up_duration / 2,
        requests_max: workload.requests_max,
    };
    run_load(address, client.versions(), warm_up, CREATE_ONE_TOPIC, &Arc::default()).await?;

    let mut latencies = PropagationLatencies::default();
    let mut observers = vec![Observer::follow_log(address, &cluster.id, 1).await?];
    let mut numbers = FIRST_NUMBER..;
    for number in numbers.by_ref().take(workload.propagation_count) {
        latencies.measure_topic_creation(&mut client, &mut observers, number).await?;
    }
    results.record(subject, "observer.p50", latencies.since_request.quantile_ms(0.5));
    results.record(subject, "observer.p99", latencies.since_request.quantile_ms(0.99));

    let mut latencies = PropagationLatencies::default();
    for replica in 1..OBSERVERS {
        let observer = Observer::follow_log(address, &cluster.id, 1 + replica as i32);
        observers.push(observer.await?);
    }
    for number in numbers.take(workload.propagation_count) {
        latencies.measure_topic_creation(&mut client, &mut observers, number).await?;
    }
    results.record(subject, "observers.p50", latencies.since_request.quantile_ms(0.5));
    results.record(subject, "observers.p99", latencies.since_request.quantile_ms(0.99));
    Ok(())
}

/// From the request to the committed record at the last observer.
#[derive(Default)]
struct PropagationLatencies {
    since_request: Samples,
}

impl PropagationLatencies {
    /// Times one creation. A Fetch of each observer is under way before and after.
    async fn measure_topic_creation(
        &mut self,
        client: &mut Client,
        observers: &mut [Observer],
        number: u64,
    ) -> Result<()> {
        tokio::time::sleep(PAUSE).await;
        let request = CREATE_ONE_TOPIC.build_request(number);
        let name = topic_name(number, 0);
        let start = Instant::now();
        let response = async { CREATE_ONE_TOPIC.check_response(&client.call_api(&request).await?) };
        let arrivals = try_join_all(
            observers.iter_mut().map(|observer| observer.wait_for_record(name.as_bytes())),
        );
        let arrivals = async {
            let result = tokio::time::timeout(REQUEST_TIMEOUT, arrivals).await;
            result.context("an observer waits in vain")?
        };
        let ((), arrivals) = tokio::try_join!(response, arrivals)?;
        let last_arrival = arrivals.into_iter().max().context("there is no observer")?;
        self.since_request.push(last_arrival.duration_since(start));
        for observer in observers {
            observer.send_fetch().await?;
        }
        Ok(())
    }
}
