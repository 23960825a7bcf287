//! `yakt restore`: restores what was deleted or changed since a backup, and keeps all later changes.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Args;

use super::cluster_args::ClusterArgs;
use super::{print_line, wait_for};
use crate::backup::backup_directory::Backup;
use crate::backup::fetch_cluster_state::ClusterState;
use crate::describe::{ChangeDescription, diff_states};
use crate::format::meta_properties::date;
use crate::ids::BrokerId;
use crate::image::{Image, TopicView};
use crate::node::{BootstrapControllers, RecordHolder, RestorePlan, RestoreSelection};

/// Maximum number of objects of one kind to list.
const SHOWN_MAX: usize = 50;
/// The changes that delete an object.
const REMOVALS: [&str; 4] = ["topic.delete", "acl.remove", "quota.unset", "credential.remove"];

#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    cluster_options: ClusterArgs,
    /// A backup, or a directory with several. The newest is used, and for --topic the newest that has the topic.
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// Restore this topic with its configuration and topic id. Can be repeated.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// Restore all deleted topics.
    #[arg(long, conflicts_with = "topic")]
    topics: bool,
    /// Restore deleted ACLs.
    #[arg(long)]
    acls: bool,
    /// Restore deleted and changed configurations.
    #[arg(long)]
    configs: bool,
    /// Restore deleted and changed SCRAM credentials and quotas.
    #[arg(long)]
    users: bool,
    /// Restore topics without records, even if a broker that was offline still has some.
    #[arg(long)]
    empty: bool,
    /// Restore the selected objects. Without this option, they are only shown.
    #[arg(long)]
    yes: bool,
}

/// Shows the differences between the backups and the current state, and restores what is selected.
pub(super) fn restore(args: &RestoreArgs) -> anyhow::Result<()> {
    let is_any = !args.topic.is_empty() || args.topics || args.acls || args.configs || args.users;
    ensure!(
        is_any || !args.yes,
        "--yes requires --topic NAME, --topics, --acls, --configs or --users"
    );
    let controllers = args.cluster_options.bootstrap_controllers()?;
    let (backups, unusable) = Backup::find_all(&args.from)?;
    for note in unusable {
        print_line(&format!("Warning: {note}."))?;
    }
    let newest = backups.first();
    let newest = newest.with_context(|| format!("{} holds no backup", args.from.display()))?;
    let wanted = RestoreSelection {
        topics: (is_any && !args.topics).then(|| args.topic.iter().cloned().collect()),
        acls: args.acls || !is_any,
        configs: args.configs || !is_any,
        users: args.users || !is_any,
        is_empty_accepted: args.empty,
    };
    let mut comparison = Comparison::of(&controllers, newest)?;
    let mut older = Vec::new();
    if args.topic.is_empty() {
        older = older_objects(&backups, &comparison)?;
    } else if let Some(backup) = newest_with(&args.topic, &backups, &comparison) {
        ensure!(
            !(args.acls || args.configs || args.users),
            "{} was deleted before the newest backup: restore it alone, or name one backup by --from",
            args.topic.join(", ")
        );
        comparison = Comparison::of(&controllers, backup)?;
    }
    let Comparison { backup, then, now } = &comparison;
    let plan = RestorePlan::plan(&then.image, &now.image, &wanted)?;
    let (directory, taken) = (backup.directory.display(), date(backup.taken));
    print_line(&format!("Current metadata compared with {directory}, taken {taken}:"))?;
    let shown = format_plan(&then.image, &now.image, &wanted, &plan);
    if !shown.is_empty() {
        print_line(&shown)?;
    }
    for it in &older {
        print_line(&it.text())?;
    }
    if plan.is_empty() {
        ensure!(plan.obstacles.is_empty(), "{}", plan.obstacles.join("; "));
        return print_line("Nothing to restore.");
    }
    if !args.yes {
        return print_line(
            "Nothing has changed yet. To restore, select objects by option and add --yes.",
        );
    }
    let restored = wait_for(plan.execute(&controllers, &now.cluster_id))?;
    restored.context("not everything was restored; run the command again to continue")?;
    print_line("Done.")
}

/// A backup beside the current metadata.
struct Comparison<'a> {
    backup: &'a Backup,
    then: ClusterState,
    now: ClusterState,
}

impl<'a> Comparison<'a> {
    fn of(controllers: &BootstrapControllers, backup: &'a Backup) -> anyhow::Result<Self> {
        let then = backup.state()?;
        // Only later changes are fetched. They also tell which brokers were offline at a deletion.
        let now =
            ClusterState::read(&controllers.security, &controllers.servers, Some(then.clone()));
        let now = wait_for(now)?.context("cannot read the cluster metadata")?;
        Ok(Self { backup, then, now })
    }
}

/// The newest backup that has all these topics, if that is an older one, and the topics were deleted since.
fn newest_with<'a>(
    topics: &[String],
    backups: &'a [Backup],
    Comparison { then, now, .. }: &Comparison<'_>,
) -> Option<&'a Backup> {
    let has_deleted = |then: &Image| {
        let ids = topics.iter().map(|name| then.topic_by_name(name).map(TopicView::id));
        { ids }.all(|id| id.is_some_and(|id| now.image.topic(id).is_none()))
    };
    let is_in_newest = |name: &String| then.image.topic_by_name(name).is_some();
    if topics.iter().all(is_in_newest) {
        return None;
    }
    // A damaged backup has none.
    backups.iter().skip(1).find(|it| it.state().is_ok_and(|then| has_deleted(&then.image)))
}

/// What only an older backup has.
struct OlderObjects<'a> {
    backup: &'a Backup,
    topics: BTreeSet<String>,
    /// Everything in words.
    texts: Vec<String>,
}

impl OlderObjects<'_> {
    fn text(&self) -> String {
        let (directory, taken) = (self.backup.directory.display(), date(self.backup.taken));
        let title = format!("Deleted earlier, and still in {directory}, taken {taken}:");
        let how = match self.topics.first() {
            Some(topic) => format!(
                "  To restore them: --topic {topic}, or all of a kind with --from {directory}"
            ),
            None => format!("  To restore them: --from {directory}"),
        };
        let mut lines = listed(&title, &self.texts);
        lines.push(how);
        lines.join("\n")
    }
}

/// What the backups before the newest have, and neither a newer one nor the cluster, the newest backup first.
fn older_objects<'a>(
    backups: &'a [Backup],
    comparison: &Comparison<'_>,
) -> anyhow::Result<Vec<OlderObjects<'a>>> {
    let (mut known, mut older) = (BTreeSet::new(), Vec::new());
    let mut newer = comparison.then.image.clone();
    for pair in backups.windows(2) {
        let backup = &pair[1];
        if pair[0].lacks_deleted == Some(false) {
            continue;
        }
        let then = match backup.state() {
            Ok(state) => state.image,
            Err(error) => {
                print_line(&format!("Warning: skipped a backup: {error:#}."))?;
                continue;
            }
        };
        let (mut topics, mut texts) = (BTreeSet::new(), Vec::new());
        let gone = diff_states(&then, &newer).into_iter().map(|it| (it.action, it.key));
        let gone: BTreeSet<_> = gone.filter(|(action, _)| REMOVALS.contains(action)).collect();
        for ChangeDescription { action, key, text, .. } in diff_states(&then, &comparison.now.image)
        {
            let change = (action, key);
            if !gone.contains(&change) || !known.insert(change.clone()) {
                continue;
            }
            if action == "topic.delete" {
                topics.insert(change.1);
            }
            let acl = text.strip_prefix("deleted ACL: ");
            texts.push(acl.or_else(|| text.strip_prefix("deleted ")).unwrap_or(&text).to_owned());
        }
        if !texts.is_empty() {
            older.push(OlderObjects { backup, topics, texts });
        }
        newer = then;
    }
    Ok(older)
}

/// Which brokers must start before restored topics have leaders.
fn holders(plan: &RestorePlan) -> Vec<String> {
    let line = |(broker, holder): (&BrokerId, &RecordHolder)| {
        let topics: Vec<_> = holder.topics.iter().take(SHOWN_MAX).map(String::as_str).collect();
        let before = match holder.has_strays {
            true => " Before you start it, run `yakt strays` on its host.",
            false => "",
        };
        format!(
            "Broker {} may still have records of {}: restored partitions have no leader until it starts.{before}",
            broker.0,
            topics.join(", ")
        )
    };
    let mut lines: Vec<_> = plan.holders.iter().map(line).collect();
    if !lines.is_empty() {
        lines.push(
            "These topics get retention.ms=-1 (unlimited), so that no old records are deleted, and no tiered storage: \
             set both later."
                .to_owned(),
        );
    }
    lines
}

fn format_plan(then: &Image, now: &Image, wanted: &RestoreSelection, plan: &RestorePlan) -> String {
    let (mut back, mut other, mut new) = (Vec::new(), Vec::new(), Vec::new());
    for ChangeDescription { action, key, text, .. } in diff_states(now, then) {
        let text = text.strip_prefix("created ").unwrap_or(&text);
        let (text, is_restored) = match action {
            "topic.create" => (text, plan.topics.iter().any(|topic| topic.name == key)),
            "acl.add" => (text, wanted.acls),
            "config.set" => (text, wanted.configs),
            "quota.set" | "credential.set" => (text, wanted.users),
            "topic.delete" => {
                new.push(text.strip_prefix("deleted ").unwrap_or(text).to_owned());
                continue;
            }
            "acl.remove" => {
                new.push(text.strip_prefix("deleted ACL: ").unwrap_or(text).to_owned());
                continue;
            }
            _ => continue,
        };
        if is_restored { &mut back } else { &mut other }.push(text.to_owned());
    }
    for topic in plan.topics.iter().filter(|it| now.topic(it.topic_id).is_some()) {
        let count = topic.partitions.len();
        back.push(format!(
            "{}: {count} partitions that an interrupted restore left out",
            topic.name
        ));
    }
    let obstacles = plan.obstacles.iter().map(|why| format!("not possible: {why}"));
    other.extend(obstacles);
    let mut lines = Vec::new();
    for (title, things) in [
        ("To be restored:", back),
        ("Different from the backup, and not restored:", other),
        ("Created since the backup, and kept:", new),
    ] {
        if !things.is_empty() {
            lines.extend(listed(title, &things));
        }
    }
    let is_held = |topic: &str| plan.holders.values().any(|it| it.topics.contains(topic));
    if plan.topics.iter().any(|it| !is_held(&it.name)) {
        lines.push(
            "Restored topics are empty: brokers deleted their records with the topic.".to_owned(),
        );
    }
    lines.extend(holders(plan));
    if plan.may_delete_records() {
        lines.push(
            "Brokers may delete records at once because retention or cleanup.policy changes."
                .to_owned(),
        );
    }
    lines.join("\n")
}

/// A title and the first of these lines below it.
fn listed(title: &str, things: &[String]) -> Vec<String> {
    let mut lines = vec![title.to_owned()];
    lines.extend(things.iter().take(SHOWN_MAX).map(|thing| format!("  {thing}")));
    if things.len() > SHOWN_MAX {
        lines.push(format!("  and {} more", things.len() - SHOWN_MAX));
    }
    lines
}
