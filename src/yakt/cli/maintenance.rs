//! `yakt can-stop` and `yakt demote`.

use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgGroup, Args};

use super::backup::parse_bounded_duration;
use super::cluster_args::ClusterArgs;
use super::list_entries::{parse_name_entry, parse_number_entry};
use super::stdout_lines::{StdoutClosed, escape_strings};
use super::text_table::format_table;
use super::waiting::TimeLimit;
use super::{block_on, print_line, print_to_stderr};
use crate::admin::send_to_leader::send_operation;
use crate::controller::maintenance_command::{CanStop, Demote};
use crate::system::entropy::random_source;
use yakt_core::api::yakt_only::{MaintenanceAction, MaintenanceRequest};
use yakt_core::base::ids::BrokerId;
use yakt_core::base::text::phrases::{count_text, nodes_text};
use yakt_core::rules::maintenance::demotion_report::{BrokerDemotion, DemotionReport};
use yakt_core::rules::maintenance::demotions::DemotionState;
use yakt_core::rules::maintenance::stop_check::{AffectedPartition, StopEffect, StopReport};

/// Exit status for a no, and for a wait that has reached its limit; 1 means that no controller answered.
const EXIT_REFUSED: u8 = 2;
/// Most partitions that are listed without `--all`.
const LISTED_MAX: usize = 20;

/// The options of a check.
#[derive(Debug, Args)]
struct CheckArgs {
    /// Let these topics go offline or below min.insync.replicas. A stop that can lose their records is still refused.
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',', value_parser = parse_name_entry)]
    accept_outage: Vec<String>,
    /// With false, accept each outage that any single stop causes, as with one replica or one controller, and only warn of
    /// it. The default is true.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    strict: Option<bool>,
}

impl CheckArgs {
    fn request(&self, nodes: &[i32], action: MaintenanceAction) -> MaintenanceRequest {
        MaintenanceRequest::new(nodes.to_vec(), action)
            .with_check(self.strict, self.accept_outage.clone())
    }
}

#[derive(Debug, Args)]
pub(super) struct CanStopArgs {
    /// The ids of brokers or controllers that are stopped together, separated by commas.
    #[arg(value_name = "ID,...", value_delimiter = ',', value_parser = parse_number_entry, num_args = 1, required = true, action = clap::ArgAction::Set)]
    nodes: Vec<i32>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    check: CheckArgs,
    /// Wait until they can be stopped, at most for this time, such as 10m. If waiting cannot help, the answer comes at once.
    #[arg(long, value_name = "TIME", value_parser = parse_bounded_duration)]
    wait: Option<Option<Duration>>,
    /// List up to 1,000 partitions instead of 20.
    #[arg(long)]
    all: bool,
    /// Print JSON, as GET /v1/brokers/{id}/can-stop returns it.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("change").multiple(true).args(["yes", "if_can_stop", "cancel"])))]
#[command(mut_group("CheckArgs", |group| group.requires("if_can_stop").conflicts_with("cancel")))]
pub(super) struct DemoteArgs {
    /// The ids of the brokers, separated by commas.
    #[arg(value_name = "ID,...", value_delimiter = ',', value_parser = parse_number_entry, num_args = 1, required = true, action = clap::ArgAction::Set)]
    brokers: Vec<i32>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Demote the brokers. Without this option or --if-can-stop, only the effect is shown.
    #[arg(short, long)]
    yes: bool,
    /// Demote the brokers only if none of them is demoted, and they can be stopped together with all demoted brokers.
    #[arg(long, conflicts_with = "cancel")]
    if_can_stop: bool,
    #[command(flatten)]
    check: CheckArgs,
    /// End the demotion. The brokers are elected where they are the preferred leaders, when they have caught up on all their replicas.
    #[arg(long)]
    cancel: bool,
    /// Wait until the leaders have moved, and with --if-can-stop first until the brokers can be stopped; at most for this
    /// time, such as 10m.
    #[arg(long, value_name = "TIME", value_parser = parse_bounded_duration, requires = "change")]
    wait: Option<Option<Duration>>,
    /// List up to 1,000 partitions that prevent a stop instead of 20.
    #[arg(long)]
    all: bool,
    /// Print JSON, as POST /v1/brokers/{id}/demote returns it.
    #[arg(long)]
    json: bool,
}

/// The exit status is 0 if the nodes can be stopped, 2 if not, and 1 if no controller answers.
pub(super) fn run_can_stop(args: &CanStopArgs) -> anyhow::Result<ExitCode> {
    let controllers = args.cluster.bootstrap_controllers()?;
    let operation = CanStop(args.check.request(&args.nodes, MaintenanceAction::CanStop));
    let check = async || send_operation(&controllers, &operation).await;
    let report = block_on(async {
        let first_report = check().await?;
        TimeLimit::of_wait(args.wait).repeat_request(Ok(first_report), check, reasons_to_wait).await
    })??;
    let text = if args.json {
        serde_json::to_string_pretty(&report)?
    } else {
        format_stop_report(&escape_strings(&report)?, args.all)
    };
    print_outcome(&text, report.can_stop)
}

/// The exit status is 2 if the brokers cannot be stopped, or if their leaders have not moved in time.
pub(super) fn run_demote(args: &DemoteArgs) -> anyhow::Result<ExitCode> {
    let controllers = args.cluster.bootstrap_controllers()?;
    let action = match (args.cancel, args.if_can_stop) {
        (true, _) => MaintenanceAction::Cancel,
        (_, true) => MaintenanceAction::DemoteIfCanStop(random_source().uuid()),
        _ => MaintenanceAction::Demote,
    };
    let is_dry_run = action == MaintenanceAction::Demote && !args.yes;
    let change =
        Demote(MaintenanceRequest { is_dry_run, ..args.check.request(&args.brokers, action) });
    let send = async || send_operation(&controllers, &change).await;
    let report = block_on(async {
        let limit = TimeLimit::of_wait(args.wait);
        let first_report = send().await?;
        let refusal = |report: &DemotionReport| reasons_to_wait(report.refusal()?);
        let change_report = limit.repeat_request(Ok(first_report), send, refusal).await?;
        if change_report.refusal().is_some() {
            return anyhow::Ok(change_report);
        }
        let (stop_check, first_warnings) =
            (change_report.stop_check.clone(), change_report.warnings.clone());
        let unsettled_reason = |report: &DemotionReport| {
            let mut sentences = vec!["The leaders have not moved yet"];
            sentences.extend(report.warnings.iter().filter(|_| args.cancel).map(String::as_str));
            (!report.is_settled()).then(|| sentences.join(". "))
        };
        let question =
            Demote(MaintenanceRequest::new(args.brokers.clone(), MaintenanceAction::Show));
        let show = async || send_operation(&controllers, &question).await;
        let last_report = limit.repeat_request(Ok(change_report), show, unsettled_reason).await?;
        // A warning of a demotion still matters once the leaders have moved. One of a cancellation only explains the wait.
        let warnings = if args.cancel { last_report.warnings } else { first_warnings };
        Ok(DemotionReport { stop_check, warnings, ..last_report })
    })??;
    report.warnings.iter().for_each(|warning| print_to_stderr(&format!("Warning: {warning}.")));
    let text = if args.json {
        serde_json::to_string_pretty(&report)?
    } else {
        format_demotion(&escape_strings(&report)?, is_dry_run, args.all)
    };
    // Another operator may have cancelled the demotion meanwhile, or demoted the brokers again.
    let is_as_requested =
        report.brokers.iter().all(|broker| (broker.state == DemotionState::Demoted) != args.cancel);
    let is_late = args.wait.is_some() && !report.is_settled();
    print_outcome(&text, report.refusal().is_none() && is_as_requested && !is_late)
}

/// The reasons of a no that can still become a yes.
pub(super) fn reasons_to_wait(report: &StopReport) -> Option<String> {
    (!report.can_stop && !report.is_permanent).then(|| report.reasons.join(". "))
}

/// A closed standard output does not change the exit status, because scripts stop a node after a 0.
pub(super) fn print_outcome(text: &str, is_success: bool) -> anyhow::Result<ExitCode> {
    match print_line(text) {
        Err(error) if !error.is::<StdoutClosed>() => Err(error),
        _ => Ok(if is_success { ExitCode::SUCCESS } else { ExitCode::from(EXIT_REFUSED) }),
    }
}

fn format_stop_report(report: &StopReport, lists_all: bool) -> String {
    let kinds = [("broker", &report.brokers), ("controller", &report.controllers)];
    let node_names = kinds.into_iter().filter(|(_, ids)| !ids.is_empty());
    let node_names: Vec<_> =
        node_names.map(|(noun, ids)| nodes_text(noun, &broker_ids(ids))).collect();
    let node_names = node_names.join(" and ");
    let mut lines = vec![if report.can_stop {
        format!("Yes: {node_names} can be stopped.")
    } else {
        format!("No: {node_names} cannot be stopped now.")
    }];
    lines.extend(report.reasons.iter().map(|reason| format!("  {reason}.")));
    lines.extend(report.warnings.iter().map(|warning| format!("  Warning: {warning}.")));
    let limit = if lists_all { usize::MAX } else { LISTED_MAX };
    let rows: Vec<_> = report.partitions.iter().take(limit).map(partition_row).collect();
    let omitted_count =
        (report.blocking_count + report.unavoidable_count).saturating_sub(rows.len());
    if rows.is_empty() {
        return lines.join("\n");
    }
    let has_more_listed = rows.len() < report.partitions.len();
    let header = ["Partition", "Replicas", "In sync", "Remaining", "Minimum", "Would be"];
    lines.push(String::new());
    lines.extend(format_table(header, rows));
    let hint = if has_more_listed { ": use --all" } else { "" };
    lines.extend((omitted_count > 0).then(|| format!("and {omitted_count} more{hint}")));
    lines.join("\n")
}

fn partition_row(partition: &AffectedPartition) -> [String; 6] {
    let list = |ids: &[i32]| match ids {
        [] => "-".to_owned(),
        ids => ids.iter().map(i32::to_string).collect::<Vec<_>>().join(","),
    };
    let effect = match partition.effect {
        StopEffect::Offline => "offline",
        StopEffect::UnderMinIsr => "below the minimum",
    };
    [
        format!("{}-{}", partition.topic, partition.partition),
        list(&partition.replicas),
        list(&partition.isr),
        list(&partition.isr_after),
        if partition.is_min_isr_unknown {
            "unknown".to_owned()
        } else {
            partition.min_isr.to_string()
        },
        format!("{effect}{}", if partition.is_blocking { "" } else { " (at any stop)" }),
    ]
}

fn format_demotion(report: &DemotionReport, is_dry_run: bool, lists_all: bool) -> String {
    if let Some(refusal) = report.refusal() {
        return format!("{}\n\nNothing was changed.", format_stop_report(refusal, lists_all));
    }
    let mut lines =
        Vec::from_iter(report.stop_check.iter().map(|check| format_stop_report(check, lists_all)));
    lines.extend(report.brokers.iter().map(|broker| format_broker(broker, is_dry_run)));
    let others =
        report.demoted.iter().filter(|id| report.brokers.iter().all(|broker| broker.id != **id));
    let others: Vec<_> = others.copied().map(BrokerId).collect();
    let others = (!others.is_empty()).then(|| nodes_text("broker", &others));
    lines.extend(others.map(|others| format!("Also demoted: {others}.")));
    // A follower stays in the ISR for replica.lag.time.max.ms after it has stopped to fetch.
    if is_dry_run && report.brokers.iter().any(|broker| broker.moving_count > 0) {
        lines
            .push("Records with acks=1 that a new leader has not copied would be lost.".to_owned());
    }
    lines.extend(is_dry_run.then(|| "Nothing was changed. With --yes, this begins.".to_owned()));
    lines.join("\n")
}

fn format_broker(broker: &BrokerDemotion, is_dry_run: bool) -> String {
    let BrokerDemotion {
        id,
        state,
        leaders,
        moving_count,
        waiting_count,
        waiting: waiting_partitions,
    } = broker;
    let led_partitions = count_text(*leaders, "partition");
    let moving_text = count_text(*moving_count, "leader");
    let (mut text, cause) = match state {
        DemotionState::None => {
            (format!("Broker {id} is not demoted, and leads {led_partitions}."), "")
        }
        DemotionState::Demoted => {
            let summary = match (is_dry_run, moving_count) {
                (true, _) => {
                    format!("Broker {id} leads {led_partitions}; {moving_text} would move.")
                }
                (false, 0) => format!("Broker {id} is demoted, and leads {led_partitions}."),
                (false, _) => format!("Broker {id} is demoted; {moving_text} will move."),
            };
            (summary, "It remains the leader where no other replica is in sync")
        }
        DemotionState::Returning => {
            let returning_text = count_text(moving_count + waiting_count, "leader");
            let summary =
                format!("Broker {id} is not demoted; {returning_text} will return to it.");
            (summary, "It is not in sync yet")
        }
    };
    if *waiting_count > 0 {
        text += &format!("\n  {cause}: {}", count_text(*waiting_count, "partition"));
        let ellipsis = if waiting_partitions.len() < *waiting_count { ", …" } else { "" };
        if !waiting_partitions.is_empty() {
            text += &format!(" ({}{ellipsis})", waiting_partitions.join(", "));
        }
    }
    text
}

fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}
