//! Generates closed-loop load: a fixed number of connections, each with a fixed number of requests in flight.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use kafka_protocol::protocol::{Decodable, Request};
use testkit::client::{Client, REQUEST_TIMEOUT, Versions};

use crate::stats::Samples;

/// Concurrency and duration of a load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadConfig {
    pub(crate) connection_count: usize,
    pub(crate) pipeline_depth: usize,
    pub(crate) duration: Duration,
    pub(crate) requests_max: u64,
}

/// What came of it.
pub(crate) struct LoadResult {
    pub(crate) requests_per_second: f64,
    pub(crate) latencies: Samples,
}

/// A kind of request: made from its number, and its answer looked at.
pub(crate) trait Job: Copy + Send + Sync + 'static {
    type Request: Request + Send + Sync;
    fn build_request(self, number: u64) -> Self::Request;
    fn check_response(self, response: &<Self::Request as Request>::Response) -> Result<()>;
    /// The same before the answer is decoded, for those who know where to look: whatever the
    /// generator does is taken from the cores that it shares with the controller.
    fn check_body(self, mut body: Bytes, version: i16) -> Result<()> {
        self.check_response(&<Self::Request as Request>::Response::decode(&mut body, version)?)
    }
}

/// Runs the load against one controller. The first failed request ends it with an error.
pub(crate) async fn run_load<J>(
    address: &str,
    versions: &Arc<Versions>,
    config: LoadConfig,
    job: J,
    sequence: &Arc<AtomicU64>,
) -> Result<LoadResult>
where
    J: Job,
    <J::Request as Request>::Response: Send,
{
    let mut clients = Vec::new();
    for _ in 0..config.connection_count {
        clients.push(Client::connect_with_versions(address, versions).await?);
    }
    let sequence_end = sequence.load(Ordering::Relaxed) + config.requests_max;
    let start = Instant::now();
    let deadline = start + config.duration;
    let mut workers = tokio::task::JoinSet::new();
    for client in clients {
        let sequence = Arc::clone(sequence);
        workers.spawn(run_worker(
            client,
            config.pipeline_depth,
            deadline,
            sequence_end,
            job,
            sequence,
        ));
    }
    let mut latencies = Samples::default();
    let join_workers = async {
        while let Some(result) = workers.join_next().await {
            latencies.append(result??);
        }
        anyhow::Ok(())
    };
    let result = tokio::time::timeout(config.duration + REQUEST_TIMEOUT, join_workers).await;
    result.context("answers stay out")??;
    let requests_per_second = latencies.len() as f64 / start.elapsed().as_secs_f64();
    Ok(LoadResult { requests_per_second, latencies })
}

async fn run_worker<J: Job>(
    mut client: Client,
    depth: usize,
    deadline: Instant,
    sequence_end: u64,
    job: J,
    sequence: Arc<AtomicU64>,
) -> Result<Samples> {
    let mut latencies = Samples::default();
    let mut in_flight = VecDeque::with_capacity(depth);
    loop {
        let now = Instant::now();
        while in_flight.len() < depth && now < deadline {
            let number = sequence.fetch_add(1, Ordering::Relaxed);
            if number >= sequence_end {
                break;
            }
            client.enqueue_request(&job.build_request(number))?;
            in_flight.push_back(now);
        }
        client.send_enqueued_requests().await?;
        if in_flight.is_empty() {
            return Ok(latencies);
        }
        // Everything that has arrived is taken before more is sent, as a pipelining client would.
        while let Some(sent_at) = in_flight.pop_front() {
            let (body, version) = client.receive_body::<J::Request>().await?;
            latencies.push(sent_at.elapsed());
            job.check_body(body, version)?;
            if !client.has_response() {
                break;
            }
        }
    }
}
