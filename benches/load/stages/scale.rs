//! Measures clusters of several sizes: creation, memory, catch-up of an observer, and restart after `kill -9`.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use testkit::client::Client;
use testkit::cluster::{Cluster, Environment, Subject};

use super::BROKERS;
use super::load::Bench;
use super::topics::{CREATE_ONE_TOPIC, Create};
use crate::catch_up::{FIRST_REPLICA, fetch_whole_log};
use crate::closed_loop::{LoadConfig, run_load};
use crate::fake_brokers::start;
use crate::observer::MAX_BYTES;
use crate::plan::Workload;
use crate::process;
use crate::results::Results;

/// Ten topics of a hundred partitions.
pub(super) const BATCH: Create = Create { topic_count: 10, partition_count: 100 };
pub(super) const BATCH_PARTITIONS: usize = 1_000;
/// Requests under way.
const DEPTH: usize = 4;
/// Creating all of them must not take longer.
pub(super) const CREATE_TIMEOUT: Duration = Duration::from_secs(480);
/// Before memory is read: what a snapshot needed for a moment is not what is held.
const SETTLE_DELAY: Duration = Duration::from_secs(3);
/// Answers of this size are asked for, too: the network's share is smaller then.
const BIG_BYTES: i32 = 8 * MAX_BYTES;
/// That of a distant broker.
const ROUND_TRIP: Duration = Duration::from_millis(50);
/// So many brokers download the metadata together.
const DOWNLOAD_COUNT: u32 = 1_000;
/// They begin one after the other, so that they are at different positions and share few buffers.
const DOWNLOAD_START_INTERVAL: Duration = Duration::from_millis(2);
/// The memory is read so many times during their downloads, once in each round trip.
const MEMORY_SAMPLES_MAX: u32 = 120;

/// For those who only want them filled: a machine that is busy with it keeps heartbeats waiting.
pub(super) const LONG_SESSION_TIMEOUT: &str = "broker.session.timeout.ms=60000\n";

/// The numbers of partitions, with their names in the keys of figures.
pub(crate) const SIZES: [(usize, &str); 5] =
    [(10_000, "10k"), (100_000, "100k"), (1_000_000, "1m"), (2_000_000, "2m"), (10_000_000, "10m")];
/// The size of the main figures. Apache's controller has only this one and the next.
const MAIN_PARTITIONS: usize = 1_000_000;
/// At this size a new observer reads the log; at the main size, a snapshot.
const LOG_PARTITIONS: usize = 100_000;

pub(super) async fn measure_scaling(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let main_partitions = MAIN_PARTITIONS.min(workload.partitions_max);
    for (partitions, size) in SIZES {
        let runs = match subject {
            Subject::Yakt if partitions == main_partitions => workload.run_count,
            Subject::Yakt if partitions <= workload.partitions_max => workload.minor_run_count,
            _ => u32::from([LOG_PARTITIONS, main_partitions].contains(&partitions)),
        };
        for _ in 0..runs {
            measure_cluster_size(partitions, size, subject, env, workload, results).await?;
        }
    }
    Ok(())
}

async fn measure_cluster_size(
    partitions: usize,
    size: &str,
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let key = |name: &str| format!("scale.{size}.{name}");
    let (mut cluster, fake_brokers) = start(env, subject, 1, LONG_SESSION_TIMEOUT, BROKERS).await?;
    let creation_time = create_partitions(&mut cluster, partitions).await?;
    results.record(subject, &key("took"), creation_time.as_secs_f64());
    tokio::time::sleep(SETTLE_DELAY).await;
    results.record(subject, &key("rss"), process::resident_mb(cluster.nodes[0].pid()));
    results.record(subject, &key("disk"), process::disk_mb(&cluster.nodes[0].data_dir()));
    measure_catch_up(partitions, subject, &cluster, results).await?;

    let request = fake_brokers.broker(0).producer_ids_request();
    drop(fake_brokers);
    cluster.nodes[0].kill();
    let start = Instant::now();
    cluster.start_node(0)?;
    let mut client = cluster.nodes[0].wait_until_serving().await?;
    client.retry_id_allocation(&request).await?;
    results.record(subject, &key("restart"), start.elapsed().as_secs_f64());
    tokio::time::sleep(SETTLE_DELAY).await;
    results.record(subject, &key("rss.again"), process::resident_mb(cluster.nodes[0].pid()));
    // A JVM is cold at this point, so its rate would not be comparable.
    if subject == Subject::Yakt {
        let bench = Bench::new(&mut cluster, workload).await?;
        let measurement =
            bench.run_load(64, 1, workload.load_duration / 2, CREATE_ONE_TOPIC).await?;
        results.record(subject, &key("create"), measurement.result.requests_per_second);
    }
    Ok(())
}

async fn measure_catch_up(
    partitions: usize,
    subject: Subject,
    cluster: &Cluster<'_>,
    results: &mut Results,
) -> Result<()> {
    let source = match partitions {
        LOG_PARTITIONS => "log",
        MAIN_PARTITIONS => "snapshot",
        _ => return Ok(()),
    };
    let before_mb = process::resident_mb(cluster.nodes[0].pid());
    let readers =
        [("", MAX_BYTES, None), (".big", BIG_BYTES, None), (".far", BIG_BYTES, Some(ROUND_TRIP))];
    // Each download has its own id, because a broker that begins again gets small responses.
    let ids = FIRST_REPLICA + DOWNLOAD_COUNT.cast_signed()..;
    for ((suffix, bytes_max, round_trip), id) in readers.repeat(3).into_iter().zip(ids) {
        let stats =
            fetch_whole_log(&cluster.nodes[0].address, &cluster.id, id, bytes_max, round_trip)
                .await?;
        let transfer =
            if partitions == LOG_PARTITIONS { stats.log_transfer } else { stats.snapshot_transfer };
        results.record(subject, &format!("catch_up.{source}{suffix}"), transfer.mb_per_second());
    }
    // The resident memory of a JVM shows the size of its heap, and not what is in use.
    if subject == Subject::Yakt {
        let growth_mb = measure_memory_of_downloads(cluster).await? - before_mb;
        results.record(subject, &format!("catch_up.{source}.rss"), growth_mb);
    }
    Ok(())
}

/// The peak of resident memory in MB, while many distant brokers ask for large responses.
async fn measure_memory_of_downloads(cluster: &Cluster<'_>) -> Result<f64> {
    let node = &cluster.nodes[0];
    let downloads = (0..DOWNLOAD_COUNT).zip(FIRST_REPLICA..).map(|(index, id)| async move {
        tokio::time::sleep(DOWNLOAD_START_INTERVAL * index).await;
        fetch_whole_log(&node.address, &cluster.id, id, BIG_BYTES, Some(ROUND_TRIP)).await
    });
    let (mut downloads, mut peak_mb) = (try_join_all(downloads), f64::NAN);
    for _ in 0..MEMORY_SAMPLES_MAX {
        let outcome = tokio::time::timeout(ROUND_TRIP, &mut downloads).await;
        peak_mb = peak_mb.max(process::resident_mb(node.pid()));
        if outcome.ok().transpose()?.is_some() {
            break;
        }
    }
    Ok(peak_mb)
}

/// Creates so many partitions in an empty cluster, and returns how long that took.
pub(super) async fn create_partitions(
    cluster: &mut Cluster<'_>,
    partitions: usize,
) -> Result<Duration> {
    add_partitions(cluster, 0..partitions).await
}

/// Raises the number of partitions from the start of the range to its end, and returns how long that took.
pub(super) async fn add_partitions(
    cluster: &mut Cluster<'_>,
    partitions: Range<usize>,
) -> Result<Duration> {
    let requests = partitions.len() / BATCH_PARTITIONS;
    let config = LoadConfig {
        connection_count: 1,
        pipeline_depth: DEPTH,
        duration: CREATE_TIMEOUT,
        requests_max: requests as u64,
    };
    let leader = cluster.wait_for_leader().await?;
    let address = &cluster.nodes[leader].address;
    let client = Client::connect(address).await?;
    let sequence = Arc::new(((partitions.start / BATCH_PARTITIONS) as u64).into());
    let start = Instant::now();
    let result = run_load(address, client.versions(), config, BATCH, &sequence).await?;
    ensure!(result.latencies.len() == requests, "the creation takes more than {CREATE_TIMEOUT:?}");
    Ok(start.elapsed())
}
