//! Measures fencing of a broker that leads many partitions and stops sending heartbeats: the time from session expiry
//! until an observer has seen every new leader, and the latency of other requests meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use testkit::client::{Client, REQUEST_TIMEOUT, check_error_code};
use testkit::cluster::{Environment, Subject};
use tokio::task::JoinHandle;
use yakt::ids::BrokerId;
use yakt::records::Record;
use yakt::records::batch::{Batch, CutTail};

use super::BROKERS;
use super::topics::Assigned;
use crate::closed_loop::{LoadConfig, run_load};
use crate::fake_brokers::{Broker, start_with_brokers};
use crate::observer::Observer;
use crate::plan::Workload;
use crate::report::Results;

/// `broker.session.timeout.ms` of both.
const SESSION_TIMEOUT: Duration = Duration::from_millis(9_000);
/// Before the session ends everybody is ready.
const SETUP_MARGIN: Duration = Duration::from_millis(500);
/// Interval between requests of the client whose latency is measured.
const CANARY_PAUSE: Duration = Duration::from_millis(1);
/// So long is collected before it is looked at, and then twice as long each time: decoding takes a core
/// from those that are measured.
const WINDOW: Duration = Duration::from_millis(1_000);
const WINDOWS_MAX: u32 = 6;
/// Brokers that hold the other replicas; the three behind them die.
const SURVIVORS: i32 = BROKERS - 3;

/// Partitions that the broker leads, its id, and the figures.
const CASES: [(usize, i32, &str, &str); 3] = [
    (1_000, SURVIVORS + 1, "fence.1k", "fence.1k.others"),
    (10_000, SURVIVORS + 2, "fence.10k", "fence.10k.others"),
    (100_000, SURVIVORS + 3, "fence.100k", "fence.100k.others"),
];

pub(super) async fn measure(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start_with_brokers(env, subject, 1, "", BROKERS).await?;
    let client = cluster.connect().await?;
    let address = cluster.nodes[0].address.clone();
    let sequence = Arc::default();
    let cases = CASES.iter().filter(|case| case.0 <= workload.fenced_max);
    for (partitions, leader, fencing_key, latency_key) in cases {
        let job = Assigned { leader: *leader, follower_count: SURVIVORS };
        let config = LoadConfig {
            connections: 1,
            depth: 4,
            duration: REQUEST_TIMEOUT,
            requests_max: (partitions / Assigned::PARTITIONS) as u64,
        };
        run_load(&address, client.versions(), config, job, &sequence).await?;
        let stopped_broker = fake_brokers.broker(*leader as usize - 1);
        let other_broker = fake_brokers.broker(0);
        let observer = Observer::follow(&address, &cluster.id, other_broker.id.0).await?;
        let session_end =
            fake_brokers.stop_heartbeats(stopped_broker, &address).await? + SESSION_TIMEOUT;
        tokio::time::sleep_until((session_end - SETUP_MARGIN).into()).await;
        let canary = Canary::start(&address, other_broker).await?;
        let fenced_at = wait_for_fencing(observer, stopped_broker, *partitions, session_end).await;
        let samples = canary.stop().await?;
        let fenced_at = fenced_at?;
        let during_fencing = samples.into_iter().filter(|(sent_at, _)| *sent_at <= fenced_at);
        let longest = during_fencing.map(|(_, latency)| latency).max();
        let longest = longest.context("nobody else asked")?;
        results.record(subject, fencing_key, signed_delay_ms(session_end, fenced_at));
        results.record(subject, latency_key, longest.as_secs_f64() * 1e3);
    }
    Ok(())
}

/// Milliseconds, or a negative number of them.
fn signed_delay_ms(session_end: Instant, fenced_at: Instant) -> f64 {
    let late = fenced_at.saturating_duration_since(session_end).as_secs_f64();
    let early = session_end.saturating_duration_since(fenced_at).as_secs_f64();
    (late - early) * 1e3
}

/// When the last of so many partitions has a new leader, and the broker is known to be fenced.
async fn wait_for_fencing(
    mut observer: Observer,
    stopped_broker: Broker,
    partitions: usize,
    session_end: Instant,
) -> Result<Instant> {
    let mut progress = FencingProgress { partitions: BTreeSet::new(), fenced: false };
    let mut window_end = session_end + WINDOW;
    for window in 1..=WINDOWS_MAX {
        let mut collected = Vec::new();
        while Instant::now() < window_end {
            let batches = observer.receive_committed().await?;
            collected.push((Instant::now(), batches));
            observer.send_fetch().await?;
        }
        for (arrived_at, batches) in collected {
            for batch in batches {
                progress.apply(batch, stopped_broker)?;
            }
            if progress.fenced && progress.partitions.len() >= partitions {
                return Ok(arrived_at);
            }
        }
        window_end = Instant::now() + WINDOW * 2_u32.pow(window);
    }
    let moved_count = progress.partitions.len();
    anyhow::bail!(
        "{moved_count} of {partitions} partitions have a new leader, and nothing more comes"
    )
}

/// The state that the stopped broker leaves behind.
struct FencingProgress {
    partitions: BTreeSet<(uuid::Uuid, i32)>,
    fenced: bool,
}

impl FencingProgress {
    fn apply(&mut self, bytes: Bytes, stopped_broker: Broker) -> Result<()> {
        for batch in Batch::split(bytes, CutTail::Refuse)? {
            if batch.is_control() {
                continue;
            }
            for record in batch.decode().context("a record of the log")? {
                match record {
                    Record::PartitionChange(change) if change.leader >= 0 => {
                        ensure!(change.leader != stopped_broker.id.0, "a dead broker is elected");
                        self.partitions.insert((change.topic_id, change.partition_id));
                    }
                    Record::BrokerRegistrationChange(change)
                        if change.broker_id == BrokerId(stopped_broker.id.0)
                            && change.fenced == 1 =>
                    {
                        self.fenced = true;
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

/// A separate client that repeatedly requests a block of producer ids.
struct Canary {
    task: JoinHandle<Result<LatencySamples>>,
    stop_sender: tokio::sync::oneshot::Sender<()>,
}

/// When it asked, and how long it waited.
type LatencySamples = Vec<(Instant, Duration)>;

impl Canary {
    async fn start(address: &str, broker: Broker) -> Result<Self> {
        let mut client = Client::connect(address).await?;
        let (stop_sender, mut stop_receiver) = tokio::sync::oneshot::channel();
        let task = tokio::spawn(async move {
            let mut samples = LatencySamples::new();
            while stop_receiver.try_recv().is_err() {
                let sent_at = Instant::now();
                check_error_code(client.call(&broker.producer_ids_request()).await?.error_code)?;
                samples.push((sent_at, sent_at.elapsed()));
                tokio::time::sleep(CANARY_PAUSE).await;
            }
            Ok(samples)
        });
        Ok(Self { task, stop_sender })
    }

    async fn stop(self) -> Result<LatencySamples> {
        // Where it has failed already, its error follows.
        self.stop_sender.send(()).ok();
        self.task.await?.context("the concurrent request failed")
    }
}
