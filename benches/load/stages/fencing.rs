//! Measures fencing of a broker that leads many partitions and stops sending heartbeats: the time from session expiry
//! until an observer has seen every new leader, and the latency of other requests meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use testkit::client::REQUEST_TIMEOUT;
use testkit::cluster::{Environment, Subject};
use yakt_core::base::ids::BrokerId;
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, CutTail};

use super::BROKERS;
use super::topics::{Allocate, Assigned};
use crate::canary::Canary;
use crate::closed_loop::{LoadConfig, run_load};
use crate::fake_brokers::{Broker, start};
use crate::observer::Observer;
use crate::results::Results;

/// `broker.session.timeout.ms` of both.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_millis(9_000);
/// Before the session ends everybody is ready.
const SETUP_MARGIN: Duration = Duration::from_millis(500);
/// Interval between requests of the client whose latency is measured.
const CANARY_PAUSE: Duration = Duration::from_millis(1);
/// So long is collected before it is looked at, and then twice as long each time: decoding takes a core
/// from those that are measured.
const WINDOW: Duration = Duration::from_millis(1_000);
const WINDOWS_MAX: u32 = 6;
/// Brokers that hold the other replicas. The last broker stops.
const SURVIVORS: i32 = BROKERS - 1;
/// Partitions that the broker leads.
const PARTITIONS: usize = 100_000;

pub(super) async fn measure_fencing(
    subject: Subject,
    env: &Environment,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start(env, subject, 1, "", BROKERS).await?;
    let client = cluster.connect().await?;
    let address = cluster.nodes[0].address.clone();
    let stopped_broker = fake_brokers.broker(SURVIVORS as usize);
    let other_broker = fake_brokers.broker(0);
    let job = Assigned { leader: stopped_broker.id.0, follower_count: SURVIVORS };
    let config = LoadConfig {
        connection_count: 1,
        pipeline_depth: 4,
        duration: REQUEST_TIMEOUT,
        requests_max: (PARTITIONS / Assigned::PARTITIONS) as u64,
    };
    run_load(&address, client.versions(), config, job, &Arc::default()).await?;
    let observer = Observer::follow_log(&address, &cluster.id, other_broker.id.0).await?;
    let session_end =
        fake_brokers.stop_heartbeats(stopped_broker, &address).await? + SESSION_TIMEOUT;
    tokio::time::sleep_until((session_end - SETUP_MARGIN).into()).await;
    let canary = Canary::start(&address, Allocate(other_broker), CANARY_PAUSE, 0).await;
    let fenced_at = wait_for_fencing(observer, stopped_broker, PARTITIONS, session_end).await?;
    let requests = canary.stop().await?;
    let requests_during_fencing = requests.iter().filter(|request| request.sent_at <= fenced_at);
    let max_latency = requests_during_fencing.map(|request| request.latency).max();
    let max_latency = max_latency.context("no other request was sent")?;
    results.record(subject, "fence.100k", signed_delay_ms(session_end, fenced_at));
    results.record(subject, "fence.100k.others", max_latency.as_secs_f64() * 1e3);
    Ok(())
}

/// Milliseconds, or a negative number of them.
pub(super) fn signed_delay_ms(session_end: Instant, fenced_at: Instant) -> f64 {
    let seconds_late = fenced_at.saturating_duration_since(session_end).as_secs_f64();
    let seconds_early = session_end.saturating_duration_since(fenced_at).as_secs_f64();
    (seconds_late - seconds_early) * 1e3
}

/// When the last of so many partitions has a new leader, and the broker is known to be fenced.
async fn wait_for_fencing(
    mut observer: Observer,
    stopped_broker: Broker,
    partitions: usize,
    session_end: Instant,
) -> Result<Instant> {
    let mut progress = FencingProgress { changed_partitions: BTreeSet::new(), is_fenced: false };
    let mut window_end = session_end + WINDOW;
    for window in 1..=WINDOWS_MAX {
        let mut received_batches = Vec::new();
        while Instant::now() < window_end {
            let batches = observer.receive_committed_batches().await?;
            received_batches.push((Instant::now(), batches));
            observer.send_fetch().await?;
        }
        for (arrived_at, batches) in received_batches {
            for batch in batches {
                progress.apply_batch(batch, stopped_broker)?;
            }
            if progress.is_fenced && progress.changed_partitions.len() >= partitions {
                return Ok(arrived_at);
            }
        }
        window_end = Instant::now() + WINDOW * 2_u32.pow(window);
    }
    let moved_count = progress.changed_partitions.len();
    anyhow::bail!(
        "{moved_count} of {partitions} partitions have a new leader, and nothing more comes"
    )
}

/// The state that the stopped broker leaves behind.
struct FencingProgress {
    changed_partitions: BTreeSet<(uuid::Uuid, i32)>,
    is_fenced: bool,
}

impl FencingProgress {
    fn apply_batch(&mut self, bytes: Bytes, stopped_broker: Broker) -> Result<()> {
        for batch in Batch::split(bytes, CutTail::Refuse)? {
            if batch.is_control() {
                continue;
            }
            for record in batch.decode().context("a record of the log")? {
                match record {
                    Record::PartitionChange(change) if change.leader >= 0 => {
                        ensure!(change.leader != stopped_broker.id.0, "a dead broker is elected");
                        self.changed_partitions.insert((change.topic_id, change.partition_id));
                    }
                    Record::BrokerRegistrationChange(change)
                        if change.broker_id == BrokerId(stopped_broker.id.0)
                            && change.fenced == 1 =>
                    {
                        self.is_fenced = true;
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
