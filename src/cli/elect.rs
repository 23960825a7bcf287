//! `yakt elect`.

use std::process::ExitCode;

use clap::Args;

use super::block_on;
use super::cluster_args::ClusterArgs;
use super::list_entries::{parse_name_entry, parse_number_entry};
use super::maintenance::print_outcome;
use super::stdout_lines::escape_strings;
use super::text_table::format_table;
use crate::admin::send_to_leader::send_operation;
use crate::describe::many;
use crate::ids::BrokerId;
use crate::rules::maintenance::stop_check::nodes_text;
use crate::rules::offline_partitions::election_plan::{
    ElectReport, ElectRequest, ElectionCandidate, PartitionElection,
};
use crate::time_and_random::utc;

/// Most partitions that are listed without `--all`.
const LISTED_MAX: usize = 20;

#[derive(Debug, Args)]
pub(super) struct ElectArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Only these topics.
    #[arg(long = "topic", value_name = "NAME,...", value_delimiter = ',', value_parser = parse_name_entry)]
    topics: Vec<String>,
    /// Only these partitions of the one topic.
    #[arg(long = "partition", value_name = "N,...", value_delimiter = ',', value_parser = parse_number_entry, requires = "topics")]
    partitions: Vec<i32>,
    /// Elect the replica on this broker instead of the best running one.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Elect the leaders. Without this option, only the plan is shown.
    #[arg(short, long)]
    yes: bool,
    /// List up to 1,000 partitions instead of 20.
    #[arg(long)]
    all: bool,
    /// Print JSON, as /v1/elect returns it.
    #[arg(long)]
    json: bool,
}

/// The exit status is 2 if a selected partition stays offline after `--yes`.
pub(super) fn run_elect(args: &ElectArgs) -> anyhow::Result<ExitCode> {
    let controllers = args.cluster.bootstrap_controllers()?;
    let request = ElectRequest {
        topics: args.topics.iter().cloned().collect(),
        partitions: args.partitions.iter().copied().collect(),
        broker: args.broker,
        elects: args.yes,
    };
    let report = block_on(send_operation(&controllers, &request))??;
    let text = if args.json {
        serde_json::to_string_pretty(&report)?
    } else {
        format_report(&escape_strings(&report)?, args.all)
    };
    print_outcome(&text, !args.yes || report.leader_count == report.offline_count)
}

fn format_report(report: &ElectReport, lists_all: bool) -> String {
    let &ElectReport { is_elected, offline_count, leader_count, at_risk_count, .. } = report;
    if offline_count == 0 {
        return "None of the selected partitions is offline.".to_owned();
    }
    let listed = report.partitions.iter().take(if lists_all { usize::MAX } else { LISTED_MAX });
    let mut blocks: Vec<_> = listed.map(|it| format_partition(it, is_elected)).collect();
    if blocks.len() < offline_count {
        let hint = if blocks.len() < report.partitions.len() { ": use --all" } else { "" };
        blocks.push(format!("and {} more{hint}", offline_count - blocks.len()));
    }
    let verb = if is_elected { "got" } else { "would get" };
    let offline_text = many(offline_count, "offline partition");
    let mut summary = format!("{leader_count} of {offline_text} {verb} a leader.");
    if at_risk_count > 0 {
        summary += &format!(" Acknowledged records can be lost in {at_risk_count} of them.");
    }
    if !is_elected && leader_count > 0 {
        summary += "\nNothing was changed. With --yes, the leaders are elected.";
    }
    blocks.push(summary);
    blocks.join("\n\n")
}

fn format_partition(election: &PartitionElection, is_elected: bool) -> String {
    let PartitionElection { topic, partition, candidates, waits_for, leader, text, .. } = election;
    let brokers: Vec<_> = waits_for.iter().copied().map(BrokerId).collect();
    // If only answers are missing, the name of a broker would read as advice to elect it.
    let is_any_down = candidates.iter().any(|it| !it.is_running && waits_for.contains(&it.broker));
    let wait_text = match is_any_down {
        true => format!("waits for {}", nodes_text("broker", &brokers)),
        false => "has no leader".to_owned(),
    };
    let heading = match leader {
        Some(id) if is_elected => format!("{topic}-{partition} is now led by broker {id}."),
        Some(id) => format!("{topic}-{partition} {wait_text}. Broker {id} would be elected."),
        None => format!("{topic}-{partition} {wait_text}, and stays offline."),
    };
    let header = ["Broker", "State", "Start offset", "End offset", "Epoch", "Left the ISR", "Note"];
    let table = format_table(header, candidates.iter().map(candidate_row));
    let next_step = match &candidates[..] {
        [only] if !only.is_running => Some(format!(
            "Start broker {}. If its disk is lost, so are the records: give it an empty disk, or delete the topic.",
            only.broker
        )),
        _ => None,
    };
    let lines = table.into_iter().chain([format!("{text}.")]).chain(next_step);
    lines.fold(heading, |text, line| text + "\n  " + &line)
}

fn candidate_row(candidate: &ElectionCandidate) -> [String; 7] {
    let cell = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let notes = [
        candidate.is_last_leader.then_some("last leader"),
        candidate.is_complete.then_some("has all acknowledged records"),
        candidate.has_new_directory.then_some("new log directory"),
        candidate.error.as_deref(),
    ];
    [
        candidate.broker.to_string(),
        if candidate.is_running { "running" } else { "down" }.to_owned(),
        cell(candidate.start_offset.map(|offset| offset.to_string())),
        cell(candidate.end_offset.map(|offset| offset.to_string())),
        cell(candidate.last_epoch.map(|epoch| epoch.to_string())),
        cell(candidate.left_isr_ms.map(utc)),
        notes.into_iter().flatten().collect::<Vec<_>>().join("; "),
    ]
}
