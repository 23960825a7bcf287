//! `yakt recover`: shows what is left when the majority of the controllers is lost, and continues with it
//! after a confirmation.

use std::path::PathBuf;

use clap::Args;

use super::{NodeFile, block_on, load_settings, print_line};
use crate::admin::log_files::{LogCopy, MissingTopic};
use crate::admin::recovery::{self, RecoveryPlan};
use crate::format::meta_properties::date;
use yakt_core::base::ids::base64;
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::base::text::phrases::{count_text, nodes_text};

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    #[command(flatten)]
    node: NodeFile,
    /// Another copy of the log: the data directory of another controller, or a broker's log directory. Brokers may run.
    #[arg(long, value_name = "DIR")]
    from: Vec<PathBuf>,
    /// Use this copy instead of the newest.
    #[arg(long, value_name = "DIR")]
    take: Option<PathBuf>,
    /// Carry out the plan that was shown: the code printed below it.
    #[arg(long, value_name = "CODE")]
    confirm: Option<String>,
}

/// Shows the copies and the plan, and carries it out if the code of exactly this plan is given.
pub(super) fn run_recover(args: &RecoverArgs) -> anyhow::Result<()> {
    let settings = load_settings(args.node.path(), &[])?;
    if recovery::finish_recovery(&settings)? {
        return print_line(
            "Interrupted recovery completed: this node is the only controller now. Start it.",
        );
    }
    block_on(async {
        let plan = RecoveryPlan::plan(settings, &args.from, args.take.as_deref()).await?;
        let Some(code) = &args.confirm else {
            return print_line(&format!(
                "{}\n{}",
                format_plan(&plan),
                format_confirmation_hint(args, &plan.code())
            ));
        };
        anyhow::ensure!(
            *code == plan.code(),
            "--confirm: the code does not match the current plan; run the command without --confirm to see it"
        );
        let message = format_recovery_result(&plan);
        let old_files = plan.execute().await?;
        let old_files =
            old_files.map(|old_files| format!(" Its old files are in {}.", old_files.display()));
        print_line(&format!("{message}{}", old_files.unwrap_or_default()))
    })?
}

fn format_plan(plan: &RecoveryPlan) -> String {
    let best_copy = plan.best();
    let mut lines = vec![format!(
        "Cluster {}. Copies of its metadata log, the newest first:",
        best_copy.owner.cluster_id
    )];
    for (index, copy) in plan.copies.iter().enumerate() {
        let selected_mark = if index == plan.chosen { "; selected" } else { "" };
        lines.push(format!("  {}{selected_mark}", format_copy(copy)));
        lines.extend(format_fallback(copy).iter().map(|line| format!("    {line}")));
    }
    lines.extend(plan.unusable.iter().map(|reason| format!("  Not usable: {reason}")));
    lines.extend(format_left_out_offsets(plan).map(|offsets| {
        format!(
            "The records at {offsets} would be lost, although they may have been acknowledged. Another copy may \
             have them in a log that applies: name it with --from."
        )
    }));
    lines.push(format_missing_records(plan));
    if !plan.unseen_brokers.is_empty() {
        lines.push(format!(
            "No copy of {} was given. Theirs may be newer: name their log directories with --from. With an older \
             copy, replicas that had fallen behind may become leaders, and records would be lost.",
            nodes_text("broker", &Vec::from_iter(plan.unseen_brokers.clone()))
        ));
    }
    for (index, missing_topics) in &plan.lacks {
        let other_copy = &plan.copies[*index];
        let directory = other_copy.directory.display();
        lines.push(format!(
            "The copy of {} has diverged from the selected one, which lacks these topics. Brokers would mark them \
             stray. To keep them: --take {directory}",
            other_copy.owner_name()
        ));
        lines.extend(missing_topics.iter().map(format_topic));
    }
    let counts = best_copy.image().counts();
    lines.push(format!(
        "This node would be the only controller, with {}, {} and {}, and start after epoch {}.",
        count_text(counts.topics, "topic"),
        count_text(counts.partitions, "partition"),
        count_text(best_copy.image().brokers().len(), "broker"),
        plan.epoch
    ));
    lines.join("\n")
}

fn format_copy(copy: &LogCopy) -> String {
    let defect = copy.flaw.as_ref().map(|defect| format!("; it would not start: {defect}"));
    format!(
        "{} in {}: up to offset {}, epoch {}, written {}{}",
        copy.owner_name(),
        copy.directory.display(),
        copy.end.end_offset,
        copy.end.epoch,
        date(copy.image().last_time()),
        defect.unwrap_or_default()
    )
}

/// How a copy that cannot be applied was read.
fn format_fallback(copy: &LogCopy) -> Vec<String> {
    let Some(fallback) = copy.fallback() else { return Vec::new() };
    let skipped_line = |path: &PathBuf| {
        format!("The snapshot {} is not used: the log does not apply to it.", path.display())
    };
    let mut lines: Vec<_> = fallback.skipped_snapshots.iter().map(skipped_line).collect();
    let used_snapshot = fallback.used_snapshot_end.map(|offset| {
        format!("The snapshot at offset {offset} is used. The history before it stays in the old files only.")
    });
    lines.extend(used_snapshot);
    let Some(records) = &fallback.left_out else {
        lines.push("The whole log applies to an older state. No record is left out.".to_owned());
        return lines;
    };
    let counts: Vec<_> =
        records.counts.iter().map(|(name, count)| format!("{count} {name}")).collect();
    lines.push(format!(
        "Offsets {} to {} are left out: {}.",
        records.first_offset,
        records.end_offset - 1,
        counts.join(", ")
    ));
    lines.push(format!("The first of them applies to no snapshot: {}.", records.cause));
    lines.push(format!(
        "To see them: yakt dump --log {}",
        quote_shell_argument(copy.directory.display())
    ));
    lines
}

/// The offsets that the recovered log lacks because they cannot be applied.
fn format_left_out_offsets(plan: &RecoveryPlan) -> Option<String> {
    let last_offset = plan.left_out()?.end_offset - 1;
    Some(format!("offsets {} to {last_offset}", plan.best().end.end_offset))
}

fn format_topic(topic: &MissingTopic) -> String {
    let name = &topic.name;
    let id = base64(topic.topic_id);
    format!("  {name}  id {id}  partitions {}", topic.partitions)
}

/// A majority of the voters has all acknowledged records.
fn format_missing_records(plan: &RecoveryPlan) -> String {
    let voter_ids: Vec<_> = plan.found_voters().map(|voter| voter.id).collect();
    if !plan.lacks.is_empty() {
        return "The copies are of different logs. The records of those that are not selected would be lost.".to_owned();
    }
    if voter_ids.len() > plan.voters.len() / 2 {
        let other = if plan.left_out().is_some() { "other " } else { "" };
        return format!(
            "Copies of a majority of the controllers were found. If none of them is a backup, no {other}acknowledged \
             records are missing."
        );
    }
    let missing_voters =
        plan.voters.iter().map(|voter| voter.id).filter(|id| !voter_ids.contains(id));
    format!(
        "No copy of {} was found. Records that they had acknowledged may be missing.",
        nodes_text("controller", &Vec::from_iter(missing_voters))
    )
}

fn format_confirmation_hint(args: &RecoverArgs, code: &str) -> String {
    let mut options = String::new();
    if let Some(file) = args.node.path() {
        options += &format!(" -c {}", quote_shell_argument(file.display()));
    }
    for from in &args.from {
        options += &format!(" --from {}", quote_shell_argument(from.display()));
    }
    if let Some(take) = &args.take {
        options += &format!(" --take {}", quote_shell_argument(take.display()));
    }
    format!(
        "Nothing has changed yet. To carry out this plan:\n  yakt recover{options} --confirm {code}"
    )
}

fn format_recovery_result(plan: &RecoveryPlan) -> String {
    let cluster = &plan.best().owner.cluster_id;
    let others: Vec<_> = plan.others().map(|voter| voter.id).collect();
    let others = if others.is_empty() {
        String::new()
    } else {
        format!(
            " Never start {} on the old directories again: they can join with empty ones, formatted with -t {cluster} --no-initial-controllers.",
            nodes_text("controller", &Vec::from_iter(others))
        )
    };
    let left_out = format_left_out_offsets(plan)
        .map(|offsets| format!(" The records at {offsets} were left out."))
        .unwrap_or_default();
    format!(
        "This node is the only controller now. Start it.{left_out}{others}\n\
        Programs that follow the metadata over HTTP get the full state, or the event reset."
    )
}
