//! A client that sends one request at a fixed interval beside another load. It has a thread of its own, so that its
//! latencies do not include the generator's work for that load.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testkit::client::{Client, REQUEST_TIMEOUT};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::task::JoinHandle;
use tokio::time::MissedTickBehavior;

use crate::closed_loop::Job;
use crate::stats::Samples;

/// A running client. Dropping it stops the client.
pub(crate) struct Canary {
    thread: JoinHandle<Result<Vec<TimedRequest>>>,
    stop_sender: oneshot::Sender<()>,
}

/// One request of a canary.
#[derive(Clone, Copy)]
pub(crate) struct TimedRequest {
    pub(crate) sent_at: Instant,
    pub(crate) latency: Duration,
}

impl Canary {
    /// Returns when the client is connected. Its requests are numbered from `first_number`.
    pub(crate) async fn start<J: Job>(
        address: &str,
        job: J,
        interval: Duration,
        first_number: u64,
    ) -> Self {
        let address = address.to_owned();
        let (ready_sender, ready_receiver) = oneshot::channel();
        let (stop_sender, stop_receiver) = oneshot::channel();
        let thread = tokio::task::spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async {
                let client = Client::connect(&address).await?;
                ready_sender.send(()).ok();
                send_requests(client, job, interval, first_number, stop_receiver).await
            })
        });
        // If the client could not connect, `stop` returns its error.
        ready_receiver.await.ok();
        Self { thread, stop_sender }
    }

    /// Waits for the request in flight, and returns all requests in their order: at least one.
    pub(crate) async fn stop(self) -> Result<Vec<TimedRequest>> {
        drop(self.stop_sender);
        self.thread.await?.context("a request beside the load failed")
    }
}

async fn send_requests<J: Job>(
    mut client: Client,
    job: J,
    interval: Duration,
    first_number: u64,
    mut stop_receiver: oneshot::Receiver<()>,
) -> Result<Vec<TimedRequest>> {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut requests = Vec::new();
    while requests.is_empty() || stop_receiver.try_recv() == Err(TryRecvError::Empty) {
        ticks.tick().await;
        client.enqueue_request(&job.build_request(first_number + requests.len() as u64))?;
        let sent_at = Instant::now();
        client.send_enqueued_requests().await?;
        let response = tokio::time::timeout(REQUEST_TIMEOUT, client.receive_body::<J::Request>());
        let (body, version) = response.await.context("no response")??;
        requests.push(TimedRequest { sent_at, latency: sent_at.elapsed() });
        job.check_body(body, version)?;
    }
    Ok(requests)
}

/// The latencies of these requests.
pub(crate) fn request_latencies(requests: &[TimedRequest]) -> Samples {
    requests.iter().map(|request| request.latency).collect()
}
