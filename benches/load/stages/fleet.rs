//! Measures failures in a very large cluster: three controllers, and 2,000 brokers in three racks that follow the log.
//!
//! The leader is killed, a voter gets an empty disk, one broker goes silent, and then a whole rack. Timeouts are the defaults.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use testkit::cluster::{Cluster, Environment, Subject, quorum_state};
use tokio::time::timeout;
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, CutTail};

use super::failover::{measure_leader_kills, wait_for_catch_up};
use super::fencing::{SESSION_TIMEOUT, signed_delay_ms};
use super::scale::create_partitions;
use super::topics::Allocate;
use crate::background_command::BackgroundCommand;
use crate::broker_fleet::BrokerFleet;
use crate::canary::{Canary, request_latencies};
use crate::fake_brokers::{Broker, FakeBrokers, HEARTBEAT_INTERVAL};
use crate::observer::Observer;
use crate::plan::Workload;
use crate::process;
use crate::results::Results;

const NODES: usize = 3;
const RACKS: i32 = 3;
/// The size for both subjects. Three of Apache's controllers with this heap fit into 24 GB.
const COMPARED_PARTITIONS: usize = 2_000_000;
const APACHE_HEAP: &str = "-Xmx5G";
/// The size for YAKt alone, with `--ten-million`.
const LARGEST_PARTITIONS: usize = 10_000_000;
/// Before each failure, so that all brokers have found the leader.
const REST_DELAY: Duration = Duration::from_secs(10);
/// The longest wait for the fencing of the silent brokers.
const FENCING_TIMEOUT: Duration = Duration::from_secs(300);
/// Between the requests of the client whose latency is measured. Each of them wakes all brokers.
const CANARY_PAUSE: Duration = Duration::from_millis(200);
/// The replica id of the observer that reads every record.
const OBSERVER_ID: i32 = 5_000;
/// How often it looks for a new leader. An overloaded quorum can hold elections while it fences brokers.
const OBSERVER_FAILURES_MAX: u32 = 10;

/// For Apache's controller this is a result, and for YAKt a failure of the stage.
#[derive(Debug, thiserror::Error)]
#[error("the fencing of {broker_count} silent brokers could not be measured")]
struct FencingFailed {
    broker_count: usize,
}

/// Overload does not explain this, so it fails the stage for both subjects.
#[derive(Debug, thiserror::Error)]
#[error("the observer has not read valid records with new leaders")]
struct UnexpectedRecords;

pub(super) async fn measure_fleet(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let env = env.with_heap(APACHE_HEAP);
    let mut sizes = vec![(COMPARED_PARTITIONS.min(workload.partitions_max), "2m")];
    if subject == Subject::Yakt && workload.partitions_max >= LARGEST_PARTITIONS {
        sizes.push((LARGEST_PARTITIONS, "10m"));
    }
    if workload.partitions_max < COMPARED_PARTITIONS {
        let Workload { fleet_size, partitions_max, .. } = workload;
        results.add_remark(format!(
            "It had only {fleet_size} brokers and {partitions_max} partitions."
        ));
    }
    for (partitions, size) in sizes {
        let mut record =
            |name: &str, value| results.record(subject, &format!("fleet.{size}.{name}"), value);
        match measure_size(subject, &env, workload.fleet_size, partitions, &mut record).await {
            Err(error) if error.is::<UnexpectedRecords>() => return Err(error),
            Err(error) if subject != Subject::Yakt && error.is::<FencingFailed>() => {
                results.add_remark_about(subject, format!("With Apache's controllers, {error:#}."));
            }
            outcome => outcome?,
        }
    }
    Ok(())
}

async fn measure_size(
    subject: Subject,
    env: &Environment,
    broker_count: i32,
    partitions: usize,
    record: &mut impl FnMut(&str, f64),
) -> Result<()> {
    let mut cluster = Cluster::start(env, subject, NODES, "").await?;
    let registered = FakeBrokers::register_in_racks(&mut cluster, 1..=broker_count, RACKS).await?;
    let brokers = registered.brokers().to_vec();
    let mut fleet = BrokerFleet::start(&mut cluster, &brokers).await?;
    tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    drop(registered);
    let first_epoch = leader_epoch(&mut cluster).await?;
    record("took", create_partitions(&mut cluster, partitions).await?.as_secs_f64());
    fleet.follow_log(&mut cluster).await?;
    wait_for_catch_up(&mut cluster).await?;
    tokio::time::sleep(REST_DELAY).await;
    record("rss", highest(&cluster, process::resident_mb));
    if subject == Subject::Yakt {
        record("status", time_status(env, &cluster, "Cluster is healthy").await?);
    }

    let writer = brokers[0];
    let failovers = measure_leader_kills(&mut cluster, writer, &[Duration::ZERO]).await?;
    record("failover", failovers.quantile_ms(1.0));
    wait_for_catch_up(&mut cluster).await?;
    tokio::time::sleep(REST_DELAY).await;
    record("voter", time_empty_voter(&mut cluster).await?.as_secs_f64());

    let one_broker = BTreeSet::from([brokers[1].id.0]);
    let rack = (1..=broker_count).filter(|id| id % RACKS == 0).collect();
    for (name, ids) in [("broker", one_broker), ("rack", rack)] {
        tokio::time::sleep(REST_DELAY).await;
        let failure = FencingFailed { broker_count: ids.len() };
        let fencing = time_fencing(&mut cluster, &fleet, writer, ids);
        let result = timeout(FENCING_TIMEOUT, fencing).await;
        let result =
            result.unwrap_or_else(|_| bail!("it took over {} s", FENCING_TIMEOUT.as_secs()));
        let (delay_ms, write_ms) = result.context(failure)?;
        record(name, delay_ms);
        if let Some(write_ms) = write_ms {
            record(&format!("{name}.write"), write_ms);
        }
    }
    if subject == Subject::Yakt {
        record("rack.status", time_status(env, &cluster, "fenced").await?);
    }
    tokio::time::sleep(REST_DELAY).await;
    record("peak", highest(&cluster, process::peak_resident_mb));
    record("fenced", fleet.fenced_count() as f64);
    record("elections", f64::from(leader_epoch(&mut cluster).await? - first_epoch - 1));
    Ok(())
}

fn highest(cluster: &Cluster<'_>, value: fn(u32) -> f64) -> f64 {
    cluster.nodes.iter().map(|node| value(node.pid())).fold(0.0, f64::max)
}

async fn leader_epoch(cluster: &mut Cluster<'_>) -> Result<i32> {
    let leader = cluster.wait_for_leader().await?;
    Ok(quorum_state(&cluster.nodes[leader].address).await?.leader_epoch)
}

/// The milliseconds until `yakt status` has printed these words.
async fn time_status(env: &Environment, cluster: &Cluster<'_>, expected: &str) -> Result<f64> {
    let node = &cluster.nodes[0];
    let log = node.properties_path().with_file_name("status");
    let started_at = Instant::now();
    let mut status =
        BackgroundCommand::start(env.yakt_command().args(["status", &node.address]), &log)?;
    status.wait_for_output(expected).await?;
    Ok(started_at.elapsed().as_secs_f64() * 1e3)
}

/// The time from the start of a follower with an empty disk until it has the leader's log.
async fn time_empty_voter(cluster: &mut Cluster<'_>) -> Result<Duration> {
    let follower = (cluster.wait_for_leader().await? + 1) % NODES;
    cluster.replace_disk(follower)?;
    // The log grows meanwhile, so that the last position of the old disk does not count.
    tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    let started_at = Instant::now();
    cluster.start_node(follower)?;
    wait_for_catch_up(cluster).await?;
    Ok(started_at.elapsed())
}

/// Silences these brokers. Returns the milliseconds from the end of the last session until an observer has seen all of them
/// fenced, and those of the longest write meanwhile, unless the leader has changed. Both subjects write the new leaders before
/// that record.
async fn time_fencing(
    cluster: &mut Cluster<'_>,
    fleet: &BrokerFleet,
    writer: Broker,
    ids: BTreeSet<i32>,
) -> Result<(f64, Option<f64>)> {
    let leader = cluster.wait_for_leader().await?;
    let address = &cluster.nodes[leader].address;
    let mut observer = Observer::follow_log(address, &cluster.id, OBSERVER_ID).await?;
    let canary = Canary::start(address, Allocate(writer), CANARY_PAUSE, 0).await;
    let session_end = fleet.silence(&ids) + SESSION_TIMEOUT;
    let (mut unfenced, mut new_leader_count) = (ids, 0);
    let mut arrived_at = Instant::now();
    let mut position = (observer.fetch_offset, observer.last_epoch);
    let mut failure_count = 0;
    while !unfenced.is_empty() {
        let batches = match observer.receive_committed_batches().await {
            Ok(batches) => batches,
            Err(_) if failure_count < OBSERVER_FAILURES_MAX => {
                failure_count += 1;
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                let leader = cluster.wait_for_leader().await?;
                observer.resume(&cluster.nodes[leader].address, position).await?;
                continue;
            }
            Err(error) => return Err(error.context("the observer")),
        };
        arrived_at = Instant::now();
        observer.send_fetch().await?;
        for bytes in batches {
            for batch in Batch::split(bytes, CutTail::Refuse).context(UnexpectedRecords)? {
                position = (batch.next_offset(), batch.epoch());
                if batch.is_control() {
                    continue;
                }
                for record in batch.decode().context(UnexpectedRecords)? {
                    match record {
                        Record::PartitionChange(change) if change.leader >= 0 => {
                            new_leader_count += 1;
                        }
                        Record::BrokerRegistrationChange(change) if change.fenced == 1 => {
                            unfenced.remove(&change.broker_id.0);
                        }
                        _ => {}
                    }
                }
            }
        }
    }
    ensure!(new_leader_count > 0, UnexpectedRecords);
    let writes = if failure_count == 0 { Some(canary.stop().await?) } else { None };
    let longest_write_ms = writes.map(|writes| request_latencies(&writes).quantile_ms(1.0));
    Ok((signed_delay_ms(session_end, arrived_at), longest_write_ms))
}
