//! Measures every HTTP route, Kafka API and command that reads: its time, and the longest write beside it.

mod apis;
mod commands;
mod routes;

use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testkit::cluster::{Environment, Subject};
use testkit::http::Watcher;
use testkit::process::Process;

use super::LargeCluster;
use crate::canary::{self, Canary};
use crate::catch_up::{FIRST_REPLICA, fetch_whole_log};
use crate::http_reader::HttpReader;
use crate::kafka_reader::KafkaReader;
use crate::observer::MAX_BYTES;
use crate::results::{ReadResult, Results};
use crate::stages::topics::Allocate;
use crate::stats::Samples;

/// The writes beside a read are AllocateProducerIds, which do not change the size of the cluster.
const WRITE_INTERVAL: Duration = Duration::from_millis(2);
/// A read is repeated for so long, and at least [`REPEATS_MIN`] times.
const REPEAT_DURATION: Duration = Duration::from_millis(100);
const REPEATS_MIN: usize = 3;
/// A read is not repeated after this time.
const REPEAT_TIMEOUT: Duration = Duration::from_millis(700);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(90);
/// A read that takes longer is counted as slow.
const SLOW_MS: f64 = 100.0;

/// A read with its name in the table.
type NamedRead = (String, Read);

enum Read {
    /// The baseline: only the writes.
    Nothing,
    Http {
        method: &'static str,
        path: String,
        body: String,
    },
    /// Opens `/v1/watch`, whose response has no end.
    Watch,
    /// A request frame.
    Kafka(Vec<u8>),
    /// Fetch and FetchSnapshot of everything, as by a new broker.
    CatchUp,
    /// The arguments of `yakt`.
    Command(Vec<String>),
}

pub(super) async fn measure_reads(
    node: &LargeCluster<'_>,
    env: &Environment,
    results: &mut Results,
) -> Result<()> {
    let work_dir = tempfile::tempdir_in(env.work_dir())?;
    let mut reads = routes::list_route_reads(node, results).await?;
    reads.extend(apis::list_api_reads(node, results).await?);
    reads.extend(commands::list_command_reads(node, work_dir.path()));
    let baseline = measure_read("no read", &Read::Nothing, node, env, work_dir.path()).await?;
    results.record_read(baseline);
    let mut slow_count = 0;
    let mut longest_write_ms = 0.0_f64;
    for (name, read) in &reads {
        match measure_read(name, read, node, env, work_dir.path()).await {
            Ok(result) => {
                slow_count += usize::from(result.median_ms > SLOW_MS);
                longest_write_ms = longest_write_ms.max(result.longest_write_ms);
                results.record_read(result);
            }
            Err(error) => results.record_failure(Subject::Yakt, format!("`{name}`: {error:#}")),
        }
    }
    if node.is_large {
        results.record(Subject::Yakt, "reads.count", reads.len() as f64);
        results.record(Subject::Yakt, "reads.slow", slow_count as f64);
        results.record(Subject::Yakt, "reads.write.max", longest_write_ms);
    }
    Ok(())
}

async fn measure_read(
    name: &str,
    read: &Read,
    node: &LargeCluster<'_>,
    env: &Environment,
    work_dir: &Path,
) -> Result<ReadResult> {
    let mut http_reader = HttpReader::connect(&node.http_address).await?;
    let mut kafka_reader = KafkaReader::connect(&node.address).await?;
    // The writes beside earlier reads have moved the end of the log.
    let end_offset = node.end_offset().await?.to_string();
    let with_end = |text: &String| text.replace("{end}", &end_offset);
    let mut read_once = async || match read {
        Read::Nothing => {
            tokio::time::sleep(REPEAT_TIMEOUT).await;
            Ok(None)
        }
        Read::Http { method, path, body } => {
            let response = http_reader.send(method, &with_end(path), &with_end(body)).await?;
            Ok(Some(response.require_ok()?.body_bytes))
        }
        Read::Watch => Watcher::connect(&node.http_address).await.map(|_| None),
        Read::Kafka(frame) => kafka_reader.send(frame).await.map(Some),
        Read::CatchUp => {
            let stats =
                fetch_whole_log(&node.address, &node.cluster.id, FIRST_REPLICA, MAX_BYTES, None)
                    .await?;
            Ok(Some(stats.snapshot_transfer.size_bytes + stats.log_transfer.size_bytes))
        }
        Read::Command(arguments) => {
            let arguments: Vec<_> = arguments.iter().map(with_end).collect();
            run_command(env, &arguments, work_dir).await.map(|()| None)
        }
    };
    let allocate = Allocate(node.fake_brokers.broker(0));
    let writes = Canary::start(&node.address, allocate, WRITE_INTERVAL, 0).await;
    let start = Instant::now();
    let response_bytes = read_once().await?;
    let first_latency = start.elapsed();
    let mut times = Samples::from_iter([first_latency]);
    while start.elapsed() < if times.len() < REPEATS_MIN { REPEAT_TIMEOUT } else { REPEAT_DURATION }
    {
        let sent_at = Instant::now();
        read_once().await?;
        times.push(sent_at.elapsed());
    }
    Ok(ReadResult {
        name: name.to_owned(),
        partitions: node.partition_count,
        first_ms: first_latency.as_secs_f64() * 1e3,
        median_ms: times.quantile_ms(0.5),
        longest_write_ms: canary::request_latencies(&writes.stop().await?).quantile_ms(1.0),
        response_bytes,
    })
}

/// Runs a command, and discards its output.
async fn run_command(env: &Environment, arguments: &[String], work_dir: &Path) -> Result<()> {
    let log = work_dir.join("stderr");
    let mut command = env.yakt_command();
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log)?);
    let status = Process::spawn(&mut command)?.wait_for_exit(COMMAND_TIMEOUT).await?;
    // `yakt status` exits with 2 if it reports a problem of the cluster.
    let has_problems = arguments[0] == "status" && status.code() == Some(2);
    ensure!(status.success() || has_problems, "{status}: {}", std::fs::read_to_string(log)?);
    Ok(())
}
