//! Measures 1,000 programs that poll for changes while 200 topics are created each second.
//!
//! The latency of a response is that of its oldest change, from the time at which the CreateTopics request was sent.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::cluster::Subject;
use tokio::task::JoinSet;

use super::LargeCluster;
use crate::canary::{self, TimedRequest};
use crate::http_reader::HttpReader;
use crate::plan::Workload;
use crate::process;
use crate::results::Results;
use crate::stages::topics::NAME_PREFIX;
use crate::stats::Samples;

const CLIENTS: u32 = 1_000;
/// `broker_mgmt` does not wait for changes, so its clients poll at this interval.
const BROKER_MGMT_INTERVAL: Duration = Duration::from_secs(1);
/// The time in which the clients send their first polls, before the changes begin.
const START_DELAY: Duration = Duration::from_millis(300);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    Deltas,
    BrokerMgmt,
}

/// A response with changes.
struct Delivery {
    /// The number of its first topic.
    topic_number: u64,
    received_at: Instant,
}

pub(super) async fn measure_polls(
    node: &mut LargeCluster<'_>,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let changes = node.start_creating_topics().await;
    tokio::time::sleep(workload.load_duration).await;
    record_write_latencies("none", &changes.stop().await?, results);
    for _ in 0..workload.run_count {
        for (route, name) in [(Route::Deltas, "deltas"), (Route::BrokerMgmt, "broker_mgmt")] {
            let (changes, latencies) =
                run_polling_clients(node, route, workload.load_duration).await?;
            results.record(Subject::Yakt, &format!("polls.{name}.p50"), latencies.quantile_ms(0.5));
            results.record(
                Subject::Yakt,
                &format!("polls.{name}.p99"),
                latencies.quantile_ms(0.99),
            );
            results.record(Subject::Yakt, &format!("polls.{name}.count"), latencies.len() as f64);
            record_write_latencies(name, &changes, results);
            process::wait_until_idle(node.pid(), SETTLE_TIMEOUT).await;
        }
    }
    Ok(())
}

fn record_write_latencies(name: &str, changes: &[TimedRequest], results: &mut Results) {
    let latencies = canary::request_latencies(changes);
    results.record(Subject::Yakt, &format!("polls.{name}.write.p50"), latencies.quantile_ms(0.5));
    results.record(Subject::Yakt, &format!("polls.{name}.write.p99"), latencies.quantile_ms(0.99));
}

/// Returns the changes, and the latency of each response that had some. A node that cannot keep up with the changes
/// has latencies that grow with the duration.
async fn run_polling_clients(
    node: &mut LargeCluster<'_>,
    route: Route,
    duration: Duration,
) -> Result<(Vec<TimedRequest>, Samples)> {
    let offset = node.end_offset().await?;
    let mut readers = Vec::new();
    for _ in 0..CLIENTS {
        readers.push(HttpReader::connect(&node.http_address).await?);
    }
    let start = Instant::now();
    let deadline = start + START_DELAY + duration;
    let mut clients = JoinSet::new();
    for (index, reader) in (0..).zip(readers) {
        let first_due_at = match route {
            Route::Deltas => start,
            Route::BrokerMgmt => start + BROKER_MGMT_INTERVAL * index / CLIENTS,
        };
        clients.spawn(poll_until_deadline(deadline, first_due_at, reader, route, offset));
    }
    tokio::time::sleep(START_DELAY).await;
    let changes = node.start_creating_topics().await;
    tokio::time::sleep_until(deadline.into()).await;
    let changes = changes.stop().await?;
    let mut deliveries = Vec::new();
    while let Some(client_deliveries) = clients.join_next().await {
        deliveries.extend(client_deliveries??);
    }
    ensure!(!deliveries.is_empty(), "no poll returned a change");
    let latencies = deliveries.iter().map(|delivery| {
        let index = delivery.topic_number.checked_sub(node.canary_topic_number);
        let change = index.and_then(|index| changes.get(index as usize));
        Ok(delivery.received_at - change.context("a poll returned an earlier topic")?.sent_at)
    });
    let latencies = latencies.collect::<Result<_>>()?;
    Ok((changes, latencies))
}

async fn poll_until_deadline(
    deadline: Instant,
    mut due_at: Instant,
    mut reader: HttpReader,
    route: Route,
    mut offset: i64,
) -> Result<Vec<Delivery>> {
    let mut deliveries = Vec::new();
    while due_at < deadline {
        if due_at > Instant::now() {
            tokio::time::sleep_until(due_at.into()).await;
        }
        let response = match route {
            Route::Deltas => {
                reader.send("GET", &format!("/v1/deltas?after={offset}&wait=1"), "").await?
            }
            Route::BrokerMgmt => {
                reader.send("POST", "/broker_mgmt", &format!("{{\"offset\": {offset}}}")).await?
            }
        };
        let received_at = Instant::now();
        let response = response.require_ok()?;
        offset = response.offset.context("a response has no offset")?;
        let topic_number = response.number_after_text(NAME_PREFIX);
        deliveries.extend(topic_number.map(|topic_number| Delivery { topic_number, received_at }));
        due_at = match route {
            Route::Deltas => received_at,
            Route::BrokerMgmt => received_at.max(due_at + BROKER_MGMT_INTERVAL),
        };
    }
    Ok(deliveries)
}
