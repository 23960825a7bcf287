//! `yakt elect`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::process::ExitCode;

use clap::Args;

use super::block_on;
use super::cluster_args::ClusterArgs;
use super::list_entries::{parse_name_entry, parse_number_entry};
use super::maintenance::print_outcome;
use super::stdout_lines::escape_strings;
use super::text_table::format_table;
use crate::admin::send_to_leader::send_operation;
use yakt_core::base::ids::BrokerId;
use yakt_core::base::text::phrases::{count_text, nodes_text};
use yakt_core::base::time_and_random::utc;
use yakt_core::rules::elections::offline_partitions::election_plan::{
    CHANGED_DIRECTORY_TEXT, ElectReport, ElectRequest, ElectionCandidate, PartitionElection,
};
use yakt_core::rules::elections::offline_partitions::pending_election::WaitKind;

/// Most partitions that are listed without `--all`.
const LISTED_MAX: usize = 20;
const NAMING_TEXT: &str =
    "Name that broker with --broker ID, and select its partitions with --topic and --partition.";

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
    let mut first_names = BTreeMap::new();
    let format = |election| format_partition(election, is_elected, &mut first_names);
    let mut blocks: Vec<_> = listed.clone().map(format).collect();
    if blocks.len() < offline_count {
        let hint = if blocks.len() < report.partitions.len() { ": use --all" } else { "" };
        blocks.push(format!("and {} more{hint}", offline_count - blocks.len()));
    }
    if listed.into_iter().any(|it| it.needs_broker) {
        blocks.push(format!("{CHANGED_DIRECTORY_TEXT} {NAMING_TEXT}"));
    }
    let verb = if is_elected { "got" } else { "would get" };
    let offline_text = count_text(offline_count, "offline partition");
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

/// `first_names` has the first partition with each explanation, to which the later ones refer.
fn format_partition(
    election: &PartitionElection,
    is_elected: bool,
    first_names: &mut BTreeMap<Vec<String>, String>,
) -> String {
    let PartitionElection { topic, partition, candidates, waits_for, leader, .. } = election;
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
    let explanation = match first_names.entry(explanation(election, is_elected)) {
        Entry::Occupied(first) => vec![format!("The notes of {} apply here, too.", first.get())],
        Entry::Vacant(entry) => {
            let lines = entry.key().clone();
            entry.insert(format!("{topic}-{partition}"));
            lines
        }
    };
    table.into_iter().chain(explanation).fold(heading, |text, line| text + "\n  " + &line)
}

/// The lines below the table of a partition: its wait, what can be lost, and the next step.
fn explanation(election: &PartitionElection, is_elected: bool) -> Vec<String> {
    let PartitionElection { candidates, leader, text, wait_text, .. } = election;
    let is_offline = !is_elected || leader.is_none();
    // The report has that paragraph once, at its end.
    let shorten = || text.replace(CHANGED_DIRECTORY_TEXT, "Find out which broker has the records.");
    let text = if election.needs_broker { shorten() } else { text.clone() };
    let next_step = match &candidates[..] {
        // The broker of a failed directory runs.
        [only] if !only.is_running && election.wait != WaitKind::Directory.name() => Some(format!(
            "Start broker {}. If its disk is lost, so are the records: give it an empty disk, or delete the topic.",
            only.broker
        )),
        _ => None,
    };
    let lines = [is_offline.then(|| wait_text.clone()), Some(format!("{text}.")), next_step];
    lines.into_iter().flatten().collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_of_many_partitions_has_each_explanation_once() {
        let election = |partition: i32| PartitionElection {
            topic: "t".to_owned(),
            partition,
            candidates: Vec::new(),
            waits_for: vec![1, 2],
            wait: "decision".to_owned(),
            wait_ms: None,
            wait_text: "It waits for your decision.".to_owned(),
            leader: None,
            is_at_risk: false,
            offsets_lost: 0,
            needs_broker: true,
            text: format!(
                "{CHANGED_DIRECTORY_TEXT} Then you must name that broker. Broker {} was the last leader",
                1 + partition % 2
            ),
        };
        let partitions: Vec<_> = (0..51).map(election).collect();
        let report = ElectReport { offline_count: 51, partitions, ..ElectReport::default() };
        let text = format_report(&report, false);
        for (part, count) in [
            (CHANGED_DIRECTORY_TEXT, 1),
            ("--broker ID", 1),
            ("records. Then you must name that broker. Broker 1 was the last leader.", 1),
            ("Broker 2 was the last leader.", 1),
            ("It waits for your decision.", 2),
            ("The notes of t-0 apply here, too.", 9),
            ("The notes of t-1 apply here, too.", 9),
            ("and 31 more: use --all", 1),
        ] {
            assert_eq!(text.matches(part).count(), count, "{part} in {text}");
        }
    }
}
