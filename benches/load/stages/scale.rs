//! Measures 10,000, 100,000, one million and two million partitions: creation, memory, observer catch-up, and reload
//! after `kill -9`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use kafka_protocol::messages::AllocateProducerIdsRequest;
use testkit::client::Client;
use testkit::cluster::{Cluster, Environment, Subject};

use super::BROKERS;
use super::load::Bench;
use super::topics::{CREATE_ONE_TOPIC, Create};
use crate::catch_up::{CatchUpStats, catch_up};
use crate::closed_loop::{LoadConfig, run_load};
use crate::fake_brokers::start_with_brokers;
use crate::observer::MAX_BYTES;
use crate::plan::Workload;
use crate::process;
use crate::report::Results;

/// Ten topics of a hundred partitions.
pub(super) const BATCH: Create = Create { topics: 10, partitions: 100 };
pub(super) const BATCH_PARTITIONS: usize = 1_000;
const BATCH_RECORDS: usize = BATCH_PARTITIONS + 10;
/// Requests under way.
const DEPTH: usize = 4;
/// Creating all of them must not take longer.
pub(super) const CREATE_TIMEOUT: Duration = Duration::from_secs(180);
/// Before memory is read: what a snapshot needed for a moment is not what is held.
const SETTLE_DELAY: Duration = Duration::from_secs(3);
/// Answers of this size are asked for, too: the network's share is smaller then.
const BIG_BYTES: i32 = 8 * MAX_BYTES;

/// For those who only want them filled: a machine that is busy with it keeps heartbeats waiting.
pub(super) const LONG_SESSION_TIMEOUT: &str = "broker.session.timeout.ms=60000\n";

/// The figures of one number of partitions.
struct Case {
    partitions: usize,
    rate: &'static str,
    duration: &'static str,
    resident: &'static str,
    disk: &'static str,
    per_record: &'static str,
    restart: &'static str,
    resident_again: &'static str,
    create: &'static str,
    create_cpu: &'static str,
}

macro_rules! case {
    ($partitions:literal, $name:literal) => {
        Case {
            partitions: $partitions,
            rate: concat!("scale.", $name, ".rate"),
            duration: concat!("scale.", $name, ".took"),
            resident: concat!("scale.", $name, ".rss"),
            disk: concat!("scale.", $name, ".disk"),
            per_record: concat!("scale.", $name, ".record"),
            restart: concat!("scale.", $name, ".restart"),
            resident_again: concat!("scale.", $name, ".rss.again"),
            create: concat!("scale.", $name, ".create"),
            create_cpu: concat!("scale.", $name, ".create.cpu"),
        }
    };
}

const CASES: [Case; 4] =
    [case!(10_000, "10k"), case!(100_000, "100k"), case!(1_000_000, "1m"), case!(2_000_000, "2m")];

pub(super) async fn measure(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let partitions_max = match subject {
        Subject::Yakt => usize::MAX,
        _ => workload.apache_partitions_max,
    };
    for case in &CASES {
        if case.partitions > partitions_max {
            let partitions = case.partitions;
            results.add_remark(format!(
                "{} was not asked for {partitions} partitions.",
                subject.name()
            ));
        } else {
            measure_case(case, subject, env, workload, results).await?;
        }
    }
    Ok(())
}

async fn measure_case(
    case: &Case,
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, fake_brokers) = start_with_brokers(env, subject, 1, "", BROKERS).await?;
    measure_creation(case, subject, &mut cluster, results).await?;
    let address = cluster.nodes[0].address.clone();
    let small = catch_up(&address, &cluster.id, MAX_BYTES).await?;
    let big = catch_up(&address, &cluster.id, BIG_BYTES).await?;
    record_catch_up(subject, case, small, big, results);
    let request = fake_brokers.broker(0).producer_ids_request();
    drop(fake_brokers);
    measure_restart(case, subject, &mut cluster, &request, results).await?;
    let bench = Bench::new(&mut cluster, workload).await?;
    let measurement = bench.run_load(64, 1, workload.duration / 2, CREATE_ONE_TOPIC).await?;
    results.record(subject, case.create, measurement.result.per_second);
    results.record(subject, case.create_cpu, measurement.cpu_seconds);
    Ok(())
}

/// Creates so many partitions: how long it took.
pub(super) async fn create_partitions(
    cluster: &mut Cluster<'_>,
    partitions: usize,
) -> Result<Duration> {
    let config = LoadConfig {
        connections: 1,
        depth: DEPTH,
        duration: CREATE_TIMEOUT,
        requests_max: (partitions / BATCH_PARTITIONS) as u64,
    };
    let leader = cluster.leader().await?;
    let address = &cluster.nodes[leader].address;
    let client = Client::connect(address).await?;
    let start = Instant::now();
    run_load(address, client.versions(), config, BATCH, &Arc::default()).await?;
    Ok(start.elapsed())
}

async fn measure_creation(
    case: &Case,
    subject: Subject,
    cluster: &mut Cluster<'_>,
    results: &mut Results,
) -> Result<()> {
    let seconds = create_partitions(cluster, case.partitions).await?.as_secs_f64();
    results.record(subject, case.rate, case.partitions as f64 / seconds);
    results.record(subject, case.duration, seconds);
    tokio::time::sleep(SETTLE_DELAY).await;
    let node = &cluster.nodes[0];
    results.record(subject, case.resident, process::resident_mb(node.pid()));
    let records = case.partitions / BATCH_PARTITIONS * BATCH_RECORDS;
    results.record(subject, case.disk, process::disk_mb(&node.data_dir()));
    let per_record = process::disk_mb(&node.data_dir()) * 1e6 / records as f64;
    results.record(subject, case.per_record, per_record);
    Ok(())
}

async fn measure_restart(
    case: &Case,
    subject: Subject,
    cluster: &mut Cluster<'_>,
    request: &AllocateProducerIdsRequest,
    results: &mut Results,
) -> Result<()> {
    cluster.nodes[0].kill();
    let start = Instant::now();
    cluster.start_node(0)?;
    let mut client = cluster.nodes[0].wait_until_serving().await?;
    client.retry_until_allocated(request).await?;
    results.record(subject, case.restart, start.elapsed().as_secs_f64());
    tokio::time::sleep(SETTLE_DELAY).await;
    let resident = process::resident_mb(cluster.nodes[0].pid());
    results.record(subject, case.resident_again, resident);
    Ok(())
}

/// A controller with few partitions has no snapshot yet; with many there is little log behind it.
fn record_catch_up(
    subject: Subject,
    case: &Case,
    small: CatchUpStats,
    big: CatchUpStats,
    results: &mut Results,
) {
    match case.partitions {
        10_000 => results.record(subject, "catch_up.log.10k", small.log.mb_per_second()),
        100_000 => {
            results.record(subject, "catch_up.log", small.log.mb_per_second());
            results.record(subject, "catch_up.log.big", big.log.mb_per_second());
        }
        1_000_000 => {
            results.record(subject, "catch_up.snapshot", small.snapshot.mb_per_second());
            results.record(subject, "catch_up.snapshot.big", big.snapshot.mb_per_second());
        }
        2_000_000 => {
            let rate = small.snapshot.mb_per_second();
            results.record(subject, "catch_up.snapshot.2m", rate);
        }
        _ => {}
    }
}
