//! `yakt backup`: backs up all metadata of a running quorum, once or at intervals.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use rustix::process::setpriority_process;
use tokio::time::{MissedTickBehavior, interval};

use super::cluster_args::ClusterArgs;
use super::{block_on, print_line};
use crate::admin::backup::backup_directory::{Backup, BackupDirectory};
use crate::admin::backup::fetch_cluster_state::ClusterState;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::system::clock::SystemClock;
use yakt_core::base::ids::Millis;
use yakt_core::base::text::input_grammar::parse_duration_ms;
use yakt_core::base::text::phrases::count_text;
use yakt_core::base::time_and_random::Clock;

/// The lowest priority, so that brokers and controllers on the same machine come first.
const NICENESS: i32 = 19;
/// The longest value of an option.
const DURATION_MAX: Duration = Duration::from_secs(u32::MAX as u64 * 86_400);

#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    #[command(flatten)]
    cluster_options: ClusterArgs,
    /// Directory for the backups, each in a subdirectory; created if missing. Not a URL.
    #[arg(short, long, value_name = "DIR")]
    output: PathBuf,
    /// Maximum number of backups to keep; older ones are deleted. By default, all are kept.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// With --keep: how long to keep the last backup that has a deleted topic, ACL, configuration, quota or user.
    #[arg(long, value_name = "TIME", value_parser = parse_bounded_duration, default_value = "7d", requires = "keep")]
    keep_deleted: Duration,
    /// Keep running, and take a backup at this interval, for example 90s, 10m, 6h or 1d.
    #[arg(long, value_name = "TIME", value_parser = parse_bounded_duration)]
    every: Option<Duration>,
}

/// Takes backups, and prints a line for each.
pub(super) fn run_backup(args: &BackupArgs) -> anyhow::Result<()> {
    check_local_directory("--output", &args.output)?;
    // Threads that begin later inherit it. If it cannot be set, other processes are slower for a moment.
    setpriority_process(None, NICENESS).ok();
    let controllers = args.cluster_options.bootstrap_controllers()?;
    block_on(async {
        let mut known_state =
            take_backup(&controllers, args, newest_backup_state(&args.output)?).await?;
        let Some(period) = args.every else { return Ok(()) };
        let mut ticker = interval(period);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticker.tick().await; // the first tick is immediate
        loop {
            ticker.tick().await;
            match take_backup(&controllers, args, Some(known_state.clone())).await {
                Ok(state) => known_state = state,
                Err(error) => print_line(&format!("No backup was taken: {error:#}"))?,
            }
        }
    })?
}

/// The state of the newest backup, so that only later changes have to be fetched.
fn newest_backup_state(directory: &Path) -> anyhow::Result<Option<ClusterState>> {
    let backup = if directory.exists() { Backup::find(directory)? } else { None };
    match backup.map(|backup| backup.state()).transpose() {
        Ok(state) => Ok(state),
        Err(error) => print_line(&format!("Warning: {error:#}.")).map(|()| None),
    }
}

async fn take_backup(
    controllers: &BootstrapControllers,
    args: &BackupArgs,
    known_state: Option<ClusterState>,
) -> anyhow::Result<ClusterState> {
    let read_result = ClusterState::read(controllers, known_state.clone()).await;
    let state = read_result.context("cannot read the cluster metadata")?;
    let mut backup_dir = BackupDirectory::open(&args.output)?;
    for note in &backup_dir.notes {
        print_line(&format!("Warning: {note}."))?;
    }
    let now = SystemClock::new().now();
    let backup = backup_dir.add(&state, known_state.as_ref(), now)?;
    let counts = state.image.counts();
    print_line(&format!(
        "{} holds cluster {} up to offset {}: {} with {}.",
        backup.directory.display(),
        backup.cluster_id,
        backup.end.end_offset,
        count_text(counts.topics, "topic"),
        count_text(counts.partitions, "partition")
    ))?;
    if let Some(count) = args.keep {
        let deleted_ms = Millis::try_from(args.keep_deleted.as_millis()).unwrap_or(Millis::MAX);
        backup_dir.delete_older(count as usize, deleted_ms, now)?;
    }
    Ok(state)
}

/// Refuses a URL, which would be taken as a directory with a name like `s3:`.
pub(super) fn check_local_directory(option: &str, directory: &Path) -> anyhow::Result<()> {
    let text = directory.to_string_lossy();
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|first_char: char| first_char.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
    };
    anyhow::ensure!(
        !text.split_once(":/").is_some_and(|(scheme, _)| is_scheme(scheme)),
        "{option} {text}: it must be a local directory, not a URL. Copy backups to and from other places with a \
         tool such as rsync, rclone or aws s3 sync"
    );
    Ok(())
}

pub(super) fn parse_bounded_duration(text: &str) -> Result<Duration, String> {
    let duration = Duration::from_millis(parse_duration_ms(text)?.unsigned_abs());
    let is_in_range = (Duration::from_secs(1)..=DURATION_MAX).contains(&duration);
    is_in_range
        .then_some(duration)
        .ok_or_else(|| "it must be from 1 second to 4 billion days".to_owned())
}
