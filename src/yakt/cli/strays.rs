//! `yakt strays`: lists the stray replicas of a stopped broker, and restores them after a confirmation.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;

use super::list_entries::parse_name_entry;
use super::{block_on, print_line};
use crate::admin::recovery::{FoundStray, StrayOptions, StrayReplicas, StrayState};
use crate::admin::replica_dirs::replica_dir_on_disk::end_offset;
use crate::format::meta_properties::date;
use yakt_core::base::ids::{base64, listed};
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::base::text::phrases::count_text;

#[derive(Debug, Args)]
pub(super) struct StraysArgs {
    /// The broker's properties file.
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
    /// Restore the replicas where possible: the code printed below the list.
    #[arg(long, value_name = "CODE")]
    confirm: Option<String>,
    /// Restore the replicas that have no place under their own name as well, each as a partition of a new topic
    /// NAME-stray-BROKER. They keep their partition ids, and the missing lower ids become empty partitions.
    #[arg(long)]
    separate: bool,
    /// List and restore only the replicas of this topic. Can be repeated. Give the topic id if several deleted topics
    /// had the name.
    #[arg(long, value_name = "NAME|ID,...", value_delimiter = ',', value_parser = parse_name_entry)]
    topic: Vec<String>,
    /// Restore replicas that may lack records, although other brokers may have more.
    #[arg(long)]
    unclean: bool,
}

/// Lists the stray replicas, and restores them if the code of exactly this list is given.
pub(super) fn run_strays(args: &StraysArgs) -> anyhow::Result<()> {
    block_on(async {
        let options = StrayOptions {
            topics: args.topic.iter().cloned().collect(),
            should_restore_separately: args.separate,
            is_unclean_accepted: args.unclean,
        };
        let strays = StrayReplicas::find(&args.config, &options).await?;
        let Some(code) = &args.confirm else {
            return print_line(&format_strays(&strays, args));
        };
        anyhow::ensure!(
            *code == strays.code(),
            "--confirm: the code does not match the current list; run the command without --confirm to see it"
        );
        let problems = strays.restore().await?;
        anyhow::ensure!(
            problems.is_empty(),
            "some replicas were not restored: {}. Run the command again before you start the broker",
            problems.join("; ")
        );
        print_line(&format_restore_result(&strays))
    })?
}

fn format_strays(strays: &StrayReplicas, args: &StraysArgs) -> String {
    let broker = strays.owner.node_id.0;
    let file = quote_shell_argument(args.config.display());
    if strays.found.is_empty() {
        let topic_suffix = if args.topic.is_empty() {
            String::new()
        } else {
            format!(" of {}", args.topic.join(", "))
        };
        return format!("Broker {broker} has no stray replicas{topic_suffix}.");
    }
    let mut lines = vec![format!("Stray replicas of broker {broker}:")];
    lines.extend(strays.found.iter().map(format_stray));
    let unrestored_strays = || strays.found.iter().filter(|stray| !stray.is_restored());
    let remedies: BTreeSet<_> =
        unrestored_strays().filter_map(|stray| next_step_hint(&stray.state)).collect();
    lines.extend(remedies.into_iter().map(str::to_owned));
    if unrestored_strays().next().is_some() {
        lines.push(
            "To restore the others as well, as topics of their own, add --separate.".to_owned(),
        );
    }
    let names: BTreeSet<_> = strays.found.iter().map(|stray| &stray.replica.name).collect();
    if args.topic.is_empty() && names.len() > 1 {
        lines.push("To restore only some of these topics, add --topic NAME.".to_owned());
    }
    if strays.found.iter().any(|stray| stray.state == StrayState::Gone && !stray.has_known_deletion)
    {
        lines.push(
            "Other brokers may have newer records of the same partitions: check them first."
                .to_owned(),
        );
    }
    let action = match (
        strays.found.iter().any(FoundStray::is_restored),
        strays.found.iter().any(FoundStray::is_only_renamed),
    ) {
        (true, false) => "restore the replicas where possible",
        (true, true) => {
            "restore the replicas where possible, and keep the broker from deleting the others"
        }
        (false, true) => "keep the broker from deleting these replicas after its start",
        (false, false) => return lines.join("\n"),
    };
    let mut options: String = args
        .topic
        .iter()
        .map(|topic| format!(" --topic {}", quote_shell_argument(topic)))
        .collect();
    options.extend(args.separate.then_some(" --separate"));
    options.extend(args.unclean.then_some(" --unclean"));
    lines.push(format!(
        "Nothing has changed yet. Do not start the broker yet. To {action}:\n  yakt strays -c {file}{options} --confirm {}",
        strays.code()
    ));
    lines.join("\n")
}

/// The next step for a replica that cannot be restored yet.
fn next_step_hint(state: &StrayState) -> Option<&'static str> {
    Some(match state {
        StrayState::Incomplete { .. } => {
            "Stop a broker that may have more records, and run this command there. If none has a higher end offset, \
             add --unclean here."
        }
        StrayState::Ambiguous => "Select the topic by its id: --topic ID.",
        StrayState::Replaced(_) => {
            "If a client has created the topic again, stop the client, delete the new topic, and run this command again."
        }
        _ => return None,
    })
}

/// What was done, and what is left to do.
fn format_restore_result(strays: &StrayReplicas) -> String {
    let count =
        |test: fn(&FoundStray) -> bool| strays.found.iter().filter(|stray| test(stray)).count();
    let restored_count = count(FoundStray::is_restored);
    let kept_count = count(FoundStray::is_only_renamed);
    let mut lines = Vec::new();
    if restored_count > 0 {
        lines.push(
            "Replicas restored. Start the broker. Topics that had been deleted have retention.ms=-1 (unlimited): set \
             their retention."
                .to_owned(),
        );
    }
    if kept_count > 0 {
        lines.push(format!(
            "Not restored: {}. The directories end in -stray, and stay until you remove them.",
            count_text(kept_count, "replica")
        ));
    }
    lines.extend(strays.next_steps.iter().cloned());
    if lines.is_empty() { "Nothing was restored.".to_owned() } else { lines.join("\n") }
}

fn format_stray(FoundStray { replica: stray, state, new_topic, .. }: &FoundStray) -> String {
    let state = match state {
        StrayState::Known => "can be restored: this broker leads the partition".to_owned(),
        StrayState::Gone => "can be restored: the topic or partition was deleted".to_owned(),
        StrayState::Elsewhere(brokers) => {
            format!("the partition is now on broker {}", listed(brokers.iter().copied()))
        }
        StrayState::Replaced(id) => {
            format!("another topic has this name now, id {}", base64(*id))
        }
        StrayState::Superseded => {
            format!("{} or a newer stray replica exists", stray.original_path().display())
        }
        StrayState::Ambiguous => "several deleted topics had this name".to_owned(),
        StrayState::Incomplete { reason, others } => {
            let end = end_offset(&stray.directory);
            let end =
                end.map_or_else(|error| format!("unknown ({error})"), |offset| offset.to_string());
            let others = listed(others.iter().copied());
            format!("{reason}; its end offset is {end}, and broker {others} may have more records")
        }
        StrayState::Nameless => "its directory does not identify the topic".to_owned(),
    };
    let state = match new_topic {
        Some(name) => format!("can be restored as topic {name}: {state}"),
        None if state.starts_with("can be restored") => state,
        None => format!("cannot be restored: {state}"),
    };
    format!(
        "  {}-{}  id {}  bytes {}  epoch {}  last written {}: {state}",
        stray.name,
        stray.index,
        base64(stray.topic_id),
        stray.bytes,
        stray.leader_epoch,
        date(stray.written)
    )
}
