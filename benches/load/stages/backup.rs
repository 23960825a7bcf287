//! Measures backup and restore: a million partitions are backed up while the leader is under load, changed and
//! returned to an earlier moment, and deleted and restored.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result};
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use testkit::client::{Client, check_error_code};
use testkit::cluster::{Environment, Subject};

use super::BROKERS;
use super::load::Bench;
use super::scale;
use super::topics::{CREATE_ONE_TOPIC, Delete, TOPIC_RESOURCE, config_change, topic_name};
use crate::background_command::BackgroundCommand;
use crate::closed_loop::{LoadConfig, run_load};
use crate::fake_brokers::start;
use crate::plan::Workload;
use crate::process;
use crate::results::Results;

const PARTITIONS: usize = 1_000_000;
/// The load that is felt, or not.
const CONNECTIONS: usize = 64;

pub(super) async fn measure_backup(
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    let subject = Subject::Yakt;
    let (mut cluster, _fake_brokers) =
        start(env, subject, 1, scale::LONG_SESSION_TIMEOUT, BROKERS).await?;
    scale::create_partitions(&mut cluster, PARTITIONS).await?;
    let (address, pid) = (cluster.nodes[0].address.clone(), cluster.nodes[0].pid());
    let work_dir = tempfile::tempdir_in(env.work_dir())?;
    let backup = |path: &Path| {
        let mut command = env.yakt_command();
        command.args(["backup", &address, "-o"]).arg(path);
        BackgroundCommand::start(&mut command, &work_dir.path().join("log"))
    };

    let first_backup_path = work_dir.path().join("first");
    let cpu_before = process::cpu_seconds(pid);
    results.record(
        subject,
        "backup.took",
        backup(&first_backup_path)?.wait_for_exit().await?.as_secs_f64(),
    );
    results.record(subject, "backup.cpu", process::cpu_seconds(pid) - cpu_before);

    results.record(
        subject,
        "restore.moment",
        restore_moment(env, &address, work_dir.path()).await?,
    );

    let bench = Bench::new(&mut cluster, workload).await?;
    bench.run_load(CONNECTIONS, 1, workload.warm_up_duration, CREATE_ONE_TOPIC).await?;
    let baseline = bench.run_load(CONNECTIONS, 1, workload.load_duration, CREATE_ONE_TOPIC).await?;
    let mut running_backup = backup(&work_dir.path().join("second"))?;
    let load_during_backup =
        bench.run_load(CONNECTIONS, 1, workload.load_duration / 2, CREATE_ONE_TOPIC).await?;
    // A command that ended early affected only part of the measured time.
    if running_backup.has_exited()? {
        results.add_remark("A backup was over before the load beside it.".to_owned());
    }
    running_backup.wait_for_exit().await?;
    results.record(
        subject,
        "backup.share",
        load_during_backup.result.requests_per_second / baseline.result.requests_per_second,
    );

    let requests_max = (PARTITIONS / scale::BATCH_PARTITIONS) as u64;
    let config = LoadConfig {
        connection_count: 1,
        pipeline_depth: 1,
        duration: scale::CREATE_TIMEOUT,
        requests_max,
    };
    let client = cluster.connect().await?;
    let job = Delete { topic_count: scale::BATCH.topic_count };
    run_load(&address, client.versions(), config, job, &Arc::default()).await?;
    let mut plan_command = env.yakt_command();
    plan_command
        .args(["restore", &address, "--topics", "--empty", "--from"])
        .arg(&first_backup_path);
    let seconds = carry_out_plan(env, &mut plan_command, work_dir.path()).await?;
    results.record(subject, "restore.took", seconds);
    Ok(())
}

/// Changes the retention of every topic, and returns the seconds of the command that undoes this, with its confirmation code.
async fn restore_moment(env: &Environment, address: &str, work_dir: &Path) -> Result<f64> {
    let moment = jiff::Timestamp::now().as_millisecond().to_string();
    let mut client = Client::connect(address).await?;
    for number in 0..(PARTITIONS / scale::BATCH_PARTITIONS) as u64 {
        let resources = (0..scale::BATCH.topic_count).map(|topic| {
            let name = topic_name(number, topic).into();
            config_change(TOPIC_RESOURCE, name, "retention.ms", "60000".into())
        });
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
        client
            .call_api(&request)
            .await?
            .responses
            .iter()
            .try_for_each(|it| check_error_code(it.error_code))?;
    }
    let mut plan_command = env.yakt_command();
    plan_command.args(["restore", address, "--configs", "--at", &moment]);
    carry_out_plan(env, &mut plan_command, work_dir).await
}

/// Returns the seconds of the command that the plan prints.
async fn carry_out_plan(
    env: &Environment,
    plan_command: &mut Command,
    work_dir: &Path,
) -> Result<f64> {
    let plan = String::from_utf8(plan_command.output()?.stdout)?;
    let printed_command =
        plan.lines().next_back().and_then(|line| line.trim().strip_prefix("yakt "));
    let mut command = env.yakt_command();
    command.args(printed_command.context("the plan has no command")?.split(' '));
    Ok(BackgroundCommand::start(&mut command, &work_dir.join("log"))?
        .wait_for_exit()
        .await?
        .as_secs_f64())
}
