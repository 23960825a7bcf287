//! `yakt decommission`, `yakt rebalance`, `yakt replication-factor` and `yakt moves`.

mod report_text;
mod wait;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;

use super::backup::parse_bounded_duration;
use super::cluster_args::ClusterArgs;
use super::history_source::print_warning;
use super::list_entries::{parse_name_entry, parse_number_entry};
use super::waiting::TimeLimit;
use super::{block_on, print_line, print_to_stderr};
use crate::admin::maintenance;
use yakt_core::api::yakt_only::{MovesAction, MovesRequest};
use yakt_core::base::text::input_grammar::rate_warning;
use yakt_core::base::text::normalization::trim;
use yakt_core::moves::report::{MoveState, MovesReport, parse_throttle};
use yakt_core::moves::summary::OperationKind;
use yakt_core::moves::unknown_disks;

/// Most partitions that are listed without `--all`.
const LISTED_MAX: usize = 20;

#[derive(Debug, Args)]
pub(super) struct DecommissionArgs {
    /// The ids of the brokers, separated by commas.
    #[arg(value_name = "ID,...", value_delimiter = ',', value_parser = parse_number_entry, num_args = 1, required = true, action = clap::ArgAction::Set)]
    brokers: Vec<i32>,
    #[command(flatten)]
    shared: SharedMoveArgs,
    /// Move the replicas to this broker, unless it has the partition already.
    #[arg(long, value_name = "ID")]
    to: Option<i32>,
    /// Move replicas also if their partitions end up in fewer racks, or with more replicas in one rack.
    #[arg(long)]
    allow_fewer_racks: bool,
    /// Begin although some replicas cannot move yet.
    #[arg(long)]
    force: bool,
    /// Begin. Without this option, only the plan is shown.
    #[arg(short, long)]
    yes: bool,
    /// End the decommission: running moves are taken back, and the brokers get new partitions again.
    #[arg(long, conflicts_with_all = ["to", "allow_fewer_racks", "force", "throttle", "wait"])]
    cancel: bool,
}

#[derive(Debug, Args)]
pub(super) struct RebalanceArgs {
    #[command(flatten)]
    shared: SharedMoveArgs,
    /// Rebalance only these topics.
    #[arg(long = "topic", value_name = "NAME,...", value_delimiter = ',', value_parser = parse_name_entry)]
    topics: Vec<String>,
    /// Leave these topics as they are.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = parse_name_entry)]
    exclude: Vec<String>,
    /// Change only leaders, and copy nothing.
    #[arg(long)]
    leaders_only: bool,
    /// Begin. Without this option, only the plan is shown.
    #[arg(short, long)]
    yes: bool,
    /// End the rebalance: running moves are taken back.
    #[arg(long, conflicts_with_all = ["topics", "exclude", "leaders_only", "throttle", "wait"])]
    cancel: bool,
}

#[derive(Debug, Args)]
pub(super) struct ReplicationFactorArgs {
    /// The number of replicas that each partition is to have. --cancel needs none.
    #[arg(value_name = "FACTOR", required_unless_present = "cancel")]
    factor: Option<String>,
    #[command(flatten)]
    shared: SharedMoveArgs,
    /// The topics.
    #[arg(
        long = "topic",
        value_name = "NAME,...",
        value_delimiter = ',',
        value_parser = parse_name_entry,
        required_unless_present = "cancel"
    )]
    topics: Vec<String>,
    /// Add a replica to a rack that has one, although the brokers of another rack are only down, cordoned or full.
    #[arg(long)]
    allow_fewer_racks: bool,
    /// Begin although some partitions cannot get the factor yet.
    #[arg(long)]
    force: bool,
    /// Begin. Without this option, only the plan is shown.
    #[arg(short, long)]
    yes: bool,
    /// End the change of these topics, or without --topic of all, whatever their factor: running copies are taken back.
    #[arg(long, conflicts_with_all = ["allow_fewer_racks", "force", "throttle", "wait"])]
    cancel: bool,
}

#[derive(Debug, Args)]
pub(super) struct MovesArgs {
    #[command(flatten)]
    shared: SharedMoveArgs,
    /// Start no further moves. Running ones continue.
    #[arg(long, conflicts_with = "resume")]
    pause: bool,
    /// End a pause.
    #[arg(long)]
    resume: bool,
    /// End all decommissions, rebalances and changes of replication factors: running moves are taken back. A broker that
    /// is empty already stays decommissioned.
    #[arg(long, conflicts_with_all = ["pause", "resume", "throttle", "wait"])]
    cancel: bool,
}

#[derive(Debug, Args)]
struct SharedMoveArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Bytes per second that each broker may send and receive for moves, such as 80MB. An operation begins with 50MB.
    #[arg(long, value_name = "RATE", value_parser = ThrottleOption::parse)]
    throttle: Option<ThrottleOption>,
    /// Copy also to brokers whose free space is unknown. A full disk stops its broker.
    #[arg(long, conflicts_with = "cancel")]
    allow_unknown_disks: bool,
    /// Show the progress until the moves end, at most for this time, such as 10m; then the result. The exit status is 2 if
    /// the time is over, or if the moves are cancelled, blocked or paused.
    #[arg(long, value_name = "TIME", value_parser = parse_bounded_duration)]
    wait: Option<Option<Duration>>,
    /// List up to 1,000 partitions instead of 20.
    #[arg(long)]
    all: bool,
    /// Print JSON, as GET /v1/moves returns it.
    #[arg(long)]
    json: bool,
}

/// The value of `--throttle`.
#[derive(Clone, Debug)]
struct ThrottleOption {
    bytes_per_second: u64,
    warning: Option<String>,
}

impl ThrottleOption {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Self { bytes_per_second: parse_throttle(text)?, warning: rate_warning(text) })
    }
}

pub(super) fn run_decommission(args: &DecommissionArgs) -> anyhow::Result<ExitCode> {
    let DecommissionArgs { to, allow_fewer_racks, force, .. } = *args;
    let brokers = args.brokers.clone();
    let action = if args.cancel {
        MovesAction::CancelDecommission(brokers)
    } else {
        MovesAction::Decommission {
            brokers,
            to,
            allows_fewer_racks: allow_fewer_racks,
            is_forced: force,
        }
    };
    send_moves_request(&args.shared, action, !args.yes && !args.cancel)
}

pub(super) fn run_rebalance(args: &RebalanceArgs) -> anyhow::Result<ExitCode> {
    let action = if args.cancel {
        MovesAction::CancelRebalance
    } else {
        MovesAction::rebalance(args.topics.clone(), args.exclude.clone(), args.leaders_only)
    };
    send_moves_request(&args.shared, action, !args.yes && !args.cancel)
}

pub(super) fn run_replication_factor(mut args: ReplicationFactorArgs) -> anyhow::Result<ExitCode> {
    let topics = args.topics.clone();
    let text = args.factor.take();
    let factor = text.as_deref().and_then(|text| trim(text).parse::<i16>().ok());
    let action = if args.cancel {
        if let Some(location) = text.filter(|_| factor.is_none()) {
            args.shared.cluster.set_location(location)?;
        }
        MovesAction::CancelReplicationFactor(topics)
    } else {
        let Some(factor) = factor.filter(|factor| *factor >= 1) else {
            bail!(
                "FACTOR is {}: it must be a number from 1 to {}",
                text.unwrap_or_default(),
                i16::MAX
            );
        };
        MovesAction::ChangeReplicationFactor {
            topics,
            factor,
            allows_fewer_racks: args.allow_fewer_racks,
            is_forced: args.force,
        }
    };
    send_moves_request(&args.shared, action, !args.yes && !args.cancel)
}

pub(super) fn run_moves(args: &MovesArgs) -> anyhow::Result<ExitCode> {
    if args.cancel {
        return cancel_all_operations(&args.shared);
    }
    let action = match (args.pause, args.resume) {
        (true, _) => MovesAction::Pause,
        (_, true) => MovesAction::Resume,
        _ => MovesAction::Show,
    };
    send_moves_request(&args.shared, action, false)
}

/// Sends the cancellation of each operation, since those are the requests that all releases know.
fn cancel_all_operations(args: &SharedMoveArgs) -> anyhow::Result<ExitCode> {
    let controllers = args.cluster.bootstrap_controllers()?;
    let send = |action| {
        let request = MovesRequest::new(action);
        anyhow::Ok(block_on(maintenance::change_moves(&controllers, request))??.0)
    };
    let mut report = send(MovesAction::Show)?;
    let empty_note = |id: &i32| {
        format!(
            "Broker {id} is empty and stays decommissioned. To use it again: yakt decommission {id} --cancel"
        )
    };
    let empty_notes: Vec<_> =
        decommissioned_brokers(&report, true).iter().map(empty_note).collect();
    let cancellations = cancellations_for(&report);
    if cancellations.is_empty() {
        empty_notes.iter().for_each(|note| print_to_stderr(note));
        bail!("no decommission, rebalance or change of a replication factor has work left");
    }
    for (kind, action) in cancellations {
        report = send(action.clone())
            .with_context(|| format!("the {} was not cancelled", kind.generic_name()))?;
        if !args.json {
            let text = report_text::format_response(&action, &report, false, 0);
            print_line(&format!("The {}: {text}", kind.generic_name()))?;
        }
    }
    empty_notes.iter().for_each(|note| print_to_stderr(note));
    if args.json {
        print_report(args, &MovesAction::Show, &report, false)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The requests that end the operations of this report. Those that wait for others come first, so that none begins to copy.
fn cancellations_for(report: &MovesReport) -> Vec<(OperationKind, MovesAction)> {
    use OperationKind::{Decommission, Rebalance, ReplicationFactor};
    let brokers = decommissioned_brokers(report, false);
    let changes_factors =
        report.operations.iter().any(|name| name.starts_with(ReplicationFactor.generic_name()));
    let cancellations = [
        report.is_rebalancing.then_some((Rebalance, MovesAction::CancelRebalance)),
        (!brokers.is_empty()).then_some((Decommission, MovesAction::CancelDecommission(brokers))),
        changes_factors
            .then_some((ReplicationFactor, MovesAction::CancelReplicationFactor(Vec::new()))),
    ];
    cancellations.into_iter().flatten().collect()
}

/// Those that are empty, or those that are not.
fn decommissioned_brokers(report: &MovesReport, is_empty: bool) -> Vec<i32> {
    let is_selected = |state| (state == MoveState::Empty) == is_empty;
    let brokers = report.brokers.iter().filter(|it| it.decommission.is_some_and(is_selected));
    brokers.map(|broker| broker.id).collect()
}

fn send_moves_request(
    args: &SharedMoveArgs,
    action: MovesAction,
    is_dry_run: bool,
) -> anyhow::Result<ExitCode> {
    if args.wait.is_some() && is_dry_run {
        bail!("--wait needs --yes, because a plan alone moves nothing");
    }
    if let Some(ThrottleOption { warning: Some(warning), .. }) = &args.throttle {
        print_warning(&format!("--throttle {warning}"));
    }
    let controllers = args.cluster.bootstrap_controllers()?;
    let request = MovesRequest {
        action: action.clone(),
        throttle: args.throttle.as_ref().map(|throttle| throttle.bytes_per_second),
        allows_unknown_disks: args.allow_unknown_disks,
        is_dry_run,
        is_command: true,
    };
    let (report, refusal) = block_on(maintenance::change_moves(&controllers, request))??;
    if args.wait.is_some() && refusal.is_none() {
        let (report, code) = block_on(wait::wait_for_completion(
            &controllers,
            report,
            &TimeLimit::of_wait(args.wait),
        ))??;
        print_report(args, &MovesAction::Show, &report, false)?;
        return Ok(code);
    }
    print_report(args, &action, &report, is_dry_run || refusal.is_some())?;
    match refusal {
        Some(reason) if args.json => bail!("{reason}"),
        Some(reason) if unknown_disks::is_refusal(&reason) => {
            bail!("nothing was changed. {reason}")
        }
        Some(_) if matches!(action, MovesAction::ChangeReplicationFactor { .. }) => {
            bail!(
                "some partitions cannot get the factor, so nothing was changed; --force changes the others"
            )
        }
        Some(_) => {
            bail!("some replicas cannot move, so nothing was changed; --force moves the others")
        }
        None if is_dry_run && !args.json => {
            let option = if report.has_unknown_disks { " --allow-unknown-disks" } else { "" };
            print_line(&format!("Nothing was changed. With --yes{option}, this begins."))?
        }
        None => {}
    }
    Ok(ExitCode::SUCCESS)
}

fn print_report(
    args: &SharedMoveArgs,
    action: &MovesAction,
    report: &MovesReport,
    is_plan: bool,
) -> anyhow::Result<()> {
    if args.json {
        return print_line(&serde_json::to_string_pretty(report)?);
    }
    let limit = if args.all { usize::MAX } else { LISTED_MAX };
    let report = super::stdout_lines::escape_strings(report)?;
    print_line(&report_text::format_response(action, &report, is_plan, limit))
}
