//! Measures `yakt observe` on a million partitions: its start, its memory, and the delay of a change.

use std::time::{Duration, Instant};

use anyhow::Result;
use testkit::cluster::{Environment, Subject};
use testkit::http::Watcher;
use testkit::ports::free_address;

use super::BROKERS;
use super::scale;
use super::topics::{CREATE_ONE_TOPIC, topic_name};
use crate::background_command::BackgroundCommand;
use crate::closed_loop::Job;
use crate::fake_brokers::start;
use crate::plan::Workload;
use crate::process;
use crate::results::Results;
use crate::stats::Samples;

const PARTITIONS: usize = 1_000_000;
const CHANGES: u64 = 50;
/// Before each change, so that it meets a Fetch that waits.
const PAUSE: Duration = Duration::from_millis(37);

pub(super) async fn measure_observer(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let (mut cluster, _fake_brokers) =
        start(env, subject, 1, scale::LONG_SESSION_TIMEOUT, BROKERS).await?;
    scale::create_partitions(&mut cluster, PARTITIONS.min(workload.partitions_max)).await?;
    let (work_dir, http) = (tempfile::tempdir_in(env.work_dir())?, free_address());
    let mut command = env.yakt_command();
    command.args(["observe", &cluster.nodes[0].address, "--override"]);
    command.arg(format!("metadata.log.dir={}", work_dir.path().join("observer").display()));
    command.args(["--override", &format!("yakt.http.listeners=http://{http}")]);
    let mut client = cluster.connect().await?;
    let mut peak_mb = 0.0_f64;
    // The second start follows a kill.
    for (start_number, key) in (1..).zip(["observe.ready", "observe.resume"]) {
        let start = Instant::now();
        let mut observer = BackgroundCommand::start(&mut command, &work_dir.path().join("log"))?;
        observer.wait_for_output("Ready: ").await?;
        results.record(subject, key, start.elapsed().as_secs_f64());
        let mut watcher = Watcher::connect(&http).await?;
        let mut delays = Samples::default();
        for number in (0..CHANGES).map(|number| PARTITIONS as u64 * start_number + number) {
            tokio::time::sleep(PAUSE).await;
            let start = Instant::now();
            CREATE_ONE_TOPIC
                .check_response(&client.call_api(&CREATE_ONE_TOPIC.build_request(number)).await?)?;
            watcher.wait_for_bytes(topic_name(number, 0).as_bytes()).await?;
            delays.push(start.elapsed());
        }
        results.record(subject, "observe.change.max", delays.quantile_ms(1.0));
        peak_mb = peak_mb.max(process::peak_resident_mb(observer.pid()));
    }
    results.record(subject, "observe.rss", peak_mb);
    Ok(())
}
