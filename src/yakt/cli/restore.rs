//! `yakt restore`: restores a deleted topic, or what was deleted or changed since a backup, and keeps all later changes.

mod plan_text;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Args;

use super::backup::check_local_directory;
use super::cluster_args::ClusterArgs;
use super::list_entries::parse_name_entry;
use super::{block_on, print_line};
use crate::admin::backup::backup_directory::Backup;
use crate::admin::backup::fetch_cluster_state::ClusterState;
use crate::admin::backup::{DeletedTopics, RestorePlan, RestoreSelection};
use crate::client::kafka_client::BootstrapControllers;
use crate::format::meta_properties::date;
use crate::system::clock::SystemClock;
use plan_text::{format_list, format_plan, format_records_to_save};
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::base::time_and_random::Clock;
use yakt_core::describe::{ChangeDescription, diff_states};
use yakt_core::image::{Image, TopicView};

/// The changes that delete an object.
const REMOVALS: [&str; 4] = ["topic.delete", "acl.remove", "quota.unset", "credential.remove"];

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    cluster_options: ClusterArgs,
    /// A backup, or a directory with several. The newest is used, and for --topic the newest that has the topic. Not a
    /// URL. By default, topics are restored from the history of the controllers.
    #[arg(long, value_name = "DIR", required_unless_present = "topic")]
    from: Option<PathBuf>,
    /// Restore this topic with its configuration and topic id, and limit --acls and --configs to it. Can be repeated.
    /// Without --from, it can be the id of a topic.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = parse_name_entry)]
    topic: Vec<String>,
    /// Restore all deleted topics.
    #[arg(long, conflicts_with = "topic")]
    topics: bool,
    /// Restore deleted ACLs.
    #[arg(long, requires = "from")]
    acls: bool,
    /// Restore deleted and changed configurations.
    #[arg(long, requires = "from")]
    configs: bool,
    /// Restore deleted and changed SCRAM credentials and quotas.
    #[arg(long, requires = "from")]
    users: bool,
    /// Restore topics without records, even if brokers may still have some.
    #[arg(long)]
    empty: bool,
    /// Restore the selected objects. Without this option, they are only shown.
    #[arg(short, long)]
    yes: bool,
}

/// Shows what can be restored, and restores what is selected.
pub(super) fn run_restore(args: &RestoreArgs) -> anyhow::Result<()> {
    let has_selection =
        !args.topic.is_empty() || args.topics || args.acls || args.configs || args.users;
    ensure!(
        has_selection || !args.yes,
        "--yes requires --topic NAME, --topics, --acls, --configs or --users"
    );
    if let Some(from) = &args.from {
        check_local_directory("--from", from)?;
    }
    let controllers = args.cluster_options.bootstrap_controllers()?;
    let selection = RestoreSelection {
        topics: (has_selection && !args.topics).then(|| args.topic.iter().cloned().collect()),
        acls: args.acls || !has_selection,
        configs: args.configs || !has_selection,
        users: args.users || !has_selection,
        is_empty_accepted: args.empty,
    };
    let DescribedPlan { plan, cluster_id, description_lines: lines } = match &args.from {
        Some(from) => plan_from_backups(&controllers, from, args, &selection)?,
        None => plan_from_history(&controllers, &selection)?,
    };
    for line in format_records_to_save(&plan.records_to_save).iter().chain(&lines) {
        print_line(line)?;
    }
    let is_partial = !plan.obstacles.is_empty() || !plan.records_to_save.is_empty();
    if plan.is_empty() {
        ensure!(plan.obstacles.is_empty(), "{}", plan.obstacles.join("; "));
        ensure!(
            !(args.yes && is_partial),
            "nothing was restored, because brokers may still have records: save them as shown above, or add --empty"
        );
        return print_line(if is_partial { "Nothing has changed." } else { "Nothing to restore." });
    }
    if !args.yes {
        return print_line(if has_selection {
            "Nothing has changed yet. To restore, add --yes."
        } else {
            "Nothing has changed yet. To restore, select objects by option and add --yes."
        });
    }
    let restore_result = block_on(plan.execute(&controllers, &cluster_id))?;
    restore_result.context("not everything was restored; run the command again to continue")?;
    print_line(if is_partial {
        "Done, except for the topics that are not restored: see above."
    } else {
        "Done."
    })
}

/// A plan with its description.
struct DescribedPlan {
    plan: RestorePlan,
    cluster_id: String,
    description_lines: Vec<String>,
}

fn plan_from_history(
    controllers: &BootstrapControllers,
    selection: &RestoreSelection,
) -> anyhow::Result<DescribedPlan> {
    let names = selection.topics.clone().unwrap_or_default();
    let has_all = |_: &Image, deleted_topics: &DeletedTopics| {
        names.iter().all(|name| !deleted_topics.find(name).is_empty())
    };
    let (current_state, history) =
        block_on(DeletedTopics::read(controllers, names.clone(), has_all))??;
    let plan = RestorePlan::from_history(
        &current_state.image,
        &history,
        selection,
        SystemClock::new().now(),
    )?;
    let description_lines = format_plan(None, &current_state.image, selection, &plan);
    Ok(DescribedPlan { plan, cluster_id: current_state.cluster_id, description_lines })
}

fn plan_from_backups(
    controllers: &BootstrapControllers,
    from: &Path,
    args: &RestoreArgs,
    selection: &RestoreSelection,
) -> anyhow::Result<DescribedPlan> {
    let (backups, unusable) = Backup::find_all(from)?;
    for note in unusable {
        print_line(&format!("Warning: {note}."))?;
    }
    let newest_backup =
        backups.first().with_context(|| format!("{} holds no backup", from.display()))?;
    let mut comparison = Comparison::new(controllers, newest_backup)?;
    let mut older_backups = Vec::new();
    if args.topic.is_empty() {
        older_backups = find_older_objects(&backups, &comparison)?;
    } else if let Some(backup) = newest_backup_with_topics(&args.topic, &backups, &comparison) {
        comparison = Comparison::new(controllers, backup)?;
    }
    let Comparison { backup, backup_state, current_state, deleted_topics: history } = comparison;
    let time = SystemClock::new().now();
    let mut plan = RestorePlan::from_backup(
        &backup_state.image,
        &current_state.image,
        &history,
        selection,
        time,
    )?;
    block_on(plan.skip_refused_configs(controllers))??;
    let directory = backup.directory.display();
    let creation_date = date(backup.taken);
    let mut lines =
        vec![format!("Current metadata compared with {directory}, taken {creation_date}:")];
    lines.extend(format_plan(Some(&backup_state.image), &current_state.image, selection, &plan));
    lines.extend(older_backups.iter().map(OlderObjects::format_listing));
    Ok(DescribedPlan { plan, cluster_id: current_state.cluster_id, description_lines: lines })
}

/// A backup beside the current metadata.
struct Comparison<'a> {
    backup: &'a Backup,
    backup_state: ClusterState,
    current_state: ClusterState,
    deleted_topics: DeletedTopics,
}

impl<'a> Comparison<'a> {
    fn new(controllers: &BootstrapControllers, backup: &'a Backup) -> anyhow::Result<Self> {
        let backup_state = backup.state()?;
        // Only later changes are fetched. They also tell which brokers were offline at a deletion.
        let (current_state, deleted_topics) =
            block_on(DeletedTopics::read_since_backup(controllers, &backup_state))??;
        Ok(Self { backup, backup_state, current_state, deleted_topics })
    }
}

/// The newest backup that has all these topics, if that is an older one, and the topics were deleted since.
fn newest_backup_with_topics<'a>(
    topics: &[String],
    backups: &'a [Backup],
    Comparison { backup_state: backed_up, current_state: current, .. }: &Comparison<'_>,
) -> Option<&'a Backup> {
    let has_deleted = |backup_image: &Image| {
        let ids = topics.iter().map(|name| backup_image.topic_by_name(name).map(TopicView::id));
        { ids }.all(|id| id.is_some_and(|id| current.image.topic(id).is_none()))
    };
    let is_in_newest = |name: &String| backed_up.image.topic_by_name(name).is_some();
    if topics.iter().all(is_in_newest) {
        return None;
    }
    // A damaged backup has none.
    backups
        .iter()
        .skip(1)
        .find(|backup| backup.state().is_ok_and(|backup_state| has_deleted(&backup_state.image)))
}

/// What only an older backup has.
struct OlderObjects<'a> {
    backup: &'a Backup,
    topics: BTreeSet<String>,
    /// Everything in words.
    descriptions: Vec<String>,
}

impl OlderObjects<'_> {
    fn format_listing(&self) -> String {
        let directory = self.backup.directory.display();
        let creation_date = date(self.backup.taken);
        let title = format!("Deleted earlier, and still in {directory}, taken {creation_date}:");
        let directory = quote_shell_argument(directory);
        let hint = match self.topics.first() {
            Some(topic) => format!(
                "  To restore them: --topic {topic}, or all of a kind with --from {directory}"
            ),
            None => format!("  To restore them: --from {directory}"),
        };
        let mut lines = format_list(&title, &self.descriptions);
        lines.push(hint);
        lines.join("\n")
    }
}

/// What the backups before the newest have, and neither a newer one nor the cluster, the newest backup first.
fn find_older_objects<'a>(
    backups: &'a [Backup],
    comparison: &Comparison<'_>,
) -> anyhow::Result<Vec<OlderObjects<'a>>> {
    let mut known_objects = BTreeSet::new();
    let mut older_backups = Vec::new();
    let mut newer_image = comparison.backup_state.image.clone();
    for pair in backups.windows(2) {
        let backup = &pair[1];
        if pair[0].lacks_deleted == Some(false) {
            continue;
        }
        let backup_image = match backup.state() {
            Ok(state) => state.image,
            Err(error) => {
                print_line(&format!("Warning: skipped a backup: {error:#}."))?;
                continue;
            }
        };
        let mut topics = BTreeSet::new();
        let mut texts = Vec::new();
        let removals = diff_states(&backup_image, &newer_image)
            .into_iter()
            .map(|change| (change.action, change.key));
        let removals: BTreeSet<_> =
            removals.filter(|(action, _)| REMOVALS.contains(action)).collect();
        for ChangeDescription { action, key, text, .. } in
            diff_states(&backup_image, &comparison.current_state.image)
        {
            let change = (action, key);
            if !removals.contains(&change) || !known_objects.insert(change.clone()) {
                continue;
            }
            if action == "topic.delete" {
                topics.insert(change.1);
            }
            let acl = text.strip_prefix("deleted ACL: ");
            texts.push(acl.or_else(|| text.strip_prefix("deleted ")).unwrap_or(&text).to_owned());
        }
        if !texts.is_empty() {
            older_backups.push(OlderObjects { backup, topics, descriptions: texts });
        }
        newer_image = backup_image;
    }
    Ok(older_backups)
}
