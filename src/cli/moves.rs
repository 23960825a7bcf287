//! `yakt decommission`, `yakt rebalance` and `yakt moves`.

use anyhow::bail;
use clap::Args;

use super::cluster_args::ClusterArgs;
use super::{print_line, wait_for};
use crate::api::yakt_only::{MovesAction, MovesRequest};
use crate::node;
use crate::rules::moves::report::{
    BrokerMoves, MoveState, MovesReport, PartitionMove, count_text, parse_throttle, size_text,
};

/// Most partitions that are listed without `--all`.
const LISTED_MAX: usize = 20;

#[derive(Debug, Args)]
pub(super) struct DecommissionArgs {
    /// The ids of the brokers, separated by commas.
    #[arg(value_name = "ID,...", value_delimiter = ',', num_args = 1, required = true, action = clap::ArgAction::Set)]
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
    #[arg(long)]
    yes: bool,
    /// End the decommission: running moves are taken back, and the brokers get new partitions again.
    #[arg(long, conflicts_with_all = ["to", "allow_fewer_racks", "force", "throttle"])]
    cancel: bool,
}

#[derive(Debug, Args)]
pub(super) struct RebalanceArgs {
    #[command(flatten)]
    shared: SharedMoveArgs,
    /// Rebalance only these topics.
    #[arg(long = "topic", value_name = "NAME,...", value_delimiter = ',')]
    topics: Vec<String>,
    /// Begin. Without this option, only the plan is shown.
    #[arg(long)]
    yes: bool,
    /// End the rebalance: running moves are taken back.
    #[arg(long, conflicts_with_all = ["topics", "throttle"])]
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
}

#[derive(Debug, Args)]
struct SharedMoveArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Bytes per second that each broker may send and receive for moves, such as 80MB. An operation begins with 50MB.
    #[arg(long, value_name = "RATE", value_parser = parse_throttle)]
    throttle: Option<u64>,
    /// List up to 1,000 partitions instead of 20.
    #[arg(long)]
    all: bool,
    /// Print JSON, as GET /v1/moves returns it.
    #[arg(long)]
    json: bool,
}

pub(super) fn decommission(args: &DecommissionArgs) -> anyhow::Result<()> {
    let DecommissionArgs { to, allow_fewer_racks, force, .. } = *args;
    let brokers = args.brokers.clone();
    let action = match args.cancel {
        true => MovesAction::CancelDecommission(brokers),
        false => MovesAction::Decommission {
            brokers,
            to,
            allows_fewer_racks: allow_fewer_racks,
            is_forced: force,
        },
    };
    send(&args.shared, action, !args.yes && !args.cancel)
}

pub(super) fn rebalance(args: &RebalanceArgs) -> anyhow::Result<()> {
    let action = match args.cancel {
        true => MovesAction::CancelRebalance,
        false => MovesAction::Rebalance(args.topics.clone()),
    };
    send(&args.shared, action, !args.yes && !args.cancel)
}

pub(super) fn moves(args: &MovesArgs) -> anyhow::Result<()> {
    let action = match (args.pause, args.resume) {
        (true, _) => MovesAction::Pause,
        (_, true) => MovesAction::Resume,
        _ => MovesAction::Show,
    };
    send(&args.shared, action, false)
}

fn send(args: &SharedMoveArgs, action: MovesAction, is_dry_run: bool) -> anyhow::Result<()> {
    let controllers = args.cluster.bootstrap_controllers()?;
    let request = MovesRequest {
        action: action.clone(),
        throttle: args.throttle,
        is_dry_run,
        is_command: true,
    };
    let (report, refusal) = wait_for(node::change_moves(&controllers, request))??;
    if args.json {
        print_line(&serde_json::to_string_pretty(&report)?)?;
    } else {
        let report = super::stdout_lines::escape_strings(&report)?;
        let listed = if args.all { usize::MAX } else { LISTED_MAX };
        print_line(&format_response(&action, &report, is_dry_run || refusal.is_some(), listed))?;
    }
    match refusal {
        Some(why) if args.json => bail!("{why}"),
        Some(_) => {
            bail!("some replicas cannot move, so nothing was changed; --force moves the others")
        }
        None if is_dry_run && !args.json => {
            print_line("Nothing was changed. With --yes, this begins.")
        }
        None => Ok(()),
    }
}

fn format_response(
    action: &MovesAction,
    report: &MovesReport,
    is_plan: bool,
    listed: usize,
) -> String {
    let mut lines = Vec::new();
    match action {
        MovesAction::CancelDecommission(_) | MovesAction::CancelRebalance => {
            return "Cancelled. Running moves are taken back; completed moves stay.".to_owned();
        }
        _ if report.state == MoveState::Idle => {
            lines.push("No decommission or rebalance is in progress.".to_owned());
            lines.extend(report.notes.iter().map(|text| format!("  {text}.")));
            return lines.join("\n");
        }
        _ if is_plan => lines.push(format!("Plan: {}", format_totals(report))),
        _ => lines.push(format!("State: {}; {}", report.state.name(), format_totals(report))),
    }
    lines.extend(report.reasons.iter().chain(&report.notes).map(|text| format!("  {text}.")));
    lines.push(String::new());
    let head = ["Broker", "Rack", "Replicas", "Leaders", "Size", "Decommission"];
    lines.extend(format_table(head, report.brokers.iter().map(|it| broker_row(it, is_plan))));
    if !report.moves.is_empty() {
        lines.push(String::new());
        let rows = report.moves.iter().take(listed).map(partition_row);
        lines.extend(format_table(["Partition", "From", "To", "Size", "Left", "State"], rows));
        let more = report.partitions_left.saturating_sub(report.moves.len().min(listed));
        lines.extend((more > 0).then(|| format!("and {more} more")));
    }
    let empty =
        report.brokers.iter().filter(|it| !is_plan && it.decommission == Some(MoveState::Empty));
    lines.extend(empty.map(|it| {
        format!(
            "\nBroker {} is empty and can be stopped. It is unregistered when it has stopped.",
            it.id
        )
    }));
    lines.join("\n") + if is_plan { "\n" } else { "" }
}

fn format_totals(report: &MovesReport) -> String {
    let mut parts = vec![format!("{} to move", count_text(report.partitions_left, "partition"))];
    if report.partitions_left > 0 {
        parts.extend(report.bytes_left.map(|bytes| format!("{} to copy", size_text(bytes))));
        parts.extend(
            report.bytes_done.filter(|it| *it > 0).map(|it| format!("{} done", size_text(it))),
        );
        parts.extend(report.bytes_per_second.map(|rate| format!("{}/s", size_text(rate))));
        parts.extend(report.seconds_left.map(|seconds| match seconds {
            ..120 => format!("about {seconds} s"),
            120..7_200 => format!("about {} min", seconds.div_ceil(60)),
            _ => format!("about {:.1} h", seconds as f64 / 3_600.0),
        }));
        parts.push(format!("throttle {}/s for each broker", size_text(report.throttle)));
    }
    parts.join(", ")
}

fn broker_row(it: &BrokerMoves, is_plan: bool) -> [String; 6] {
    let change =
        |now: String, after: String| if now == after { now } else { format!("{now} -> {after}") };
    let state = it.decommission.map(|state| match state {
        MoveState::Moving if is_plan => MoveState::Planned.name(),
        state => state.name(),
    });
    [
        it.id.to_string(),
        it.rack.clone().unwrap_or_else(|| "-".to_owned()),
        change(it.replicas.to_string(), it.replicas_after.to_string()),
        change(it.leaders.to_string(), it.leaders_after.to_string()),
        change(optional_size(it.bytes), optional_size(it.bytes_after)),
        state.unwrap_or_default().to_owned(),
    ]
}

fn partition_row(it: &PartitionMove) -> [String; 6] {
    let ids = |list: &[i32]| list.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let copies = it.to.iter().any(|broker| !it.from.contains(broker));
    let size = |bytes| if copies { optional_size(bytes) } else { "-".to_owned() };
    let state = format!("{}{}", it.state.name(), if copies { "" } else { " (leader only)" });
    [
        format!("{}-{}", it.topic, it.partition),
        ids(&it.from),
        ids(&it.to),
        size(it.bytes),
        size(it.bytes_left),
        state,
    ]
}

fn optional_size(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "unknown".to_owned(), size_text)
}

fn format_table<const N: usize>(
    head: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> Vec<String> {
    let rows: Vec<_> = [head.map(str::to_owned)].into_iter().chain(rows).collect();
    let width =
        |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: [usize; N] = std::array::from_fn(width);
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}
