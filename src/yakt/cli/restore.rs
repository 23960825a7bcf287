//! `yakt restore`: returns topics, configurations, ACLs and users to an earlier moment or to a backup.

mod older_backups;
mod plan_text;

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::{ArgGroup, Args};

use super::backup::check_local_directory;
use super::cluster_args::ClusterArgs;
use super::list_entries::parse_name_entry;
use super::time_option::TimeOption;
use super::{block_on, load_settings, print_line};
use crate::admin::backup::backup_directory::Backup;
use crate::admin::backup::comparison::{Comparison, HistoryMoment};
use crate::admin::backup::fetch_cluster_state::ClusterState;
use crate::admin::backup::restore::{PlanCode, RestoreOutcome, read_node_files};
use crate::admin::backup::{DeletedTopics, RestorePlan, RestoreSelection};
use crate::client::kafka_client::BootstrapControllers;
use crate::format::meta_properties::date;
use crate::http::OffsetOrTime;
use crate::system::clock::SystemClock;
use older_backups::{OlderObjects, find_older_objects, newest_backup_with_topics};
use plan_text::{format_plan, format_records_to_save};
use yakt_core::base::ids::Millis;
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::base::time_and_random::{Clock, utc};
use yakt_core::image::Image;
use yakt_core::rules::policy::record_loss::NodeFiles;

/// The log can have times that are this far ahead of this machine's clock.
const CLOCK_SKEW_MAX_MS: Millis = 60_000;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").args(["moment", "from"]))]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    cluster_options: ClusterArgs,
    /// Return to a moment of the history: a time like 10m or '2026-11-24 08:10' (local time unless it has a zone), or an
    /// offset.
    #[arg(long = "at", value_name = "WHEN", allow_hyphen_values = true, value_parser = TimeOption::parse,
        required_unless_present_any = ["from", "topic"])]
    moment: Option<TimeOption>,
    /// Return to a backup, or to the newest one in a directory, and for --topic to the newest that has the topic. Not a
    /// URL.
    #[arg(long, value_name = "DIR")]
    from: Option<PathBuf>,
    /// Restore this topic with its configuration and topic id, and limit --acls and --configs to it. Can be repeated.
    /// Without --at and --from, the topic returns as it was at its deletion, and this can be its id.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = parse_name_entry)]
    topic: Vec<String>,
    /// Restore all deleted topics.
    #[arg(long, conflicts_with = "topic")]
    topics: bool,
    /// Restore deleted ACLs.
    #[arg(long, requires = "source")]
    acls: bool,
    /// Like --acls, and remove the ACLs that were added since, except those that brokers, controllers or this command
    /// may need.
    #[arg(long, requires = "source")]
    remove_acls: bool,
    /// Restore deleted and changed configurations, and remove the keys that were added since.
    #[arg(long, requires = "source")]
    configs: bool,
    /// Restore deleted and changed SCRAM credentials and quotas, and remove the quotas that were added since.
    #[arg(long, requires = "source")]
    users: bool,
    /// Restore topics without records, even if brokers may still have some.
    #[arg(long)]
    empty: bool,
    /// Restore the selected objects, except for steps that need --confirm. Without either option, they are only shown.
    #[arg(short, long)]
    yes: bool,
    /// Also take the steps that can lose records, revive a replaced password or remove an ACL: the code printed below
    /// the plan.
    #[arg(long, value_name = "CODE", requires = "source")]
    confirm: Option<PlanCode>,
}

impl RestoreArgs {
    fn has_selection(&self) -> bool {
        !self.topic.is_empty()
            || self.topics
            || self.acls
            || self.remove_acls
            || self.configs
            || self.users
    }

    fn is_preview(&self) -> bool {
        !self.yes && self.confirm.is_none()
    }

    /// A preview without any option shows all kinds of objects.
    fn selection(&self) -> RestoreSelection {
        let is_all = !self.has_selection();
        RestoreSelection {
            topics: (!is_all && !self.topics).then(|| self.topic.iter().cloned().collect()),
            acls: self.acls || self.remove_acls || is_all,
            removes_acls: self.remove_acls,
            configs: self.configs || is_all,
            users: self.users || is_all,
            is_empty_accepted: self.empty,
        }
    }

    /// This command with an exact source, and without --yes and --confirm.
    fn command_text(&self, source_option: &str) -> String {
        let RestoreSelection { topics, acls, removes_acls, configs, users, is_empty_accepted } =
            self.selection();
        let mut text =
            format!("yakt restore{}{source_option}", self.cluster_options.arguments_text());
        for topic in topics.iter().flatten() {
            text += &format!(" --topic={}", quote_shell_argument(topic));
        }
        let options = [
            (topics.is_none(), " --topics"),
            (acls && !removes_acls, " --acls"),
            (removes_acls, " --remove-acls"),
            (configs, " --configs"),
            (users, " --users"),
            (is_empty_accepted, " --empty"),
        ];
        text.extend(options.into_iter().filter(|(is_set, _)| *is_set).map(|(_, option)| option));
        text
    }

    /// Asks the nodes for their files. At brokers it uses the login of the controller whose file it has, or else its own.
    fn read_files(
        &self,
        controllers: &BootstrapControllers,
        image: &Image,
    ) -> anyhow::Result<NodeFiles> {
        let mut settings =
            load_settings(self.cluster_options.file().as_deref(), &[]).unwrap_or_default();
        if settings.yakt_moves_client_config.is_none() {
            settings.yakt_moves_client_config =
                self.cluster_options.command_config().map(Path::to_owned);
        }
        block_on(read_node_files(controllers, settings, image))
    }
}

/// A plan with all that the command prints.
struct DescribedPlan {
    plan: RestorePlan,
    cluster_id: String,
    current_image: Image,
    lines: Vec<String>,
    /// The command that carries out the whole plan.
    command: String,
    is_confirmed: bool,
}

/// Shows the plan, and carries it out on request.
pub(super) fn run_restore(args: &RestoreArgs) -> anyhow::Result<()> {
    ensure!(
        args.has_selection() || args.is_preview(),
        "{} requires --topic NAME, --topics, --acls, --configs or --users",
        if args.yes { "--yes" } else { "--confirm" }
    );
    if let Some(from) = &args.from {
        check_local_directory("--from", from)?;
    }
    let controllers = args.cluster_options.bootstrap_controllers()?;
    let DescribedPlan { plan, cluster_id, current_image, lines, command, is_confirmed } =
        match (&args.from, &args.moment) {
            (Some(from), _) => plan_from_backups(args, &controllers, from)?,
            (None, Some(moment)) => plan_from_moment(args, &controllers, moment)?,
            (None, None) => plan_from_deletions(args, &controllers)?,
        };
    let lines = [format_records_to_save(&plan.records_to_save), lines].concat();
    if !lines.is_empty() {
        print_line(&lines.join("\n"))?;
    }
    let refusals: Vec<_> = plan.refusals().collect();
    let lacks_topics = !plan.obstacles.is_empty() || !plan.records_to_save.is_empty();
    if !plan.has_steps(true) {
        let errors: Vec<_> = plan.obstacles.iter().map(String::as_str).chain(refusals).collect();
        ensure!(errors.is_empty(), "{}", errors.join("; "));
        ensure!(
            args.is_preview() || !lacks_topics,
            "nothing was restored, because brokers may still have records: save them as shown above, or add --empty"
        );
        let differs = lacks_topics || plan.entries.iter().any(|entry| entry.is_selected);
        return print_line(if differs { "Nothing has changed." } else { "Nothing to restore." });
    }
    if args.is_preview() || (args.confirm.is_some() && !is_confirmed) {
        print_line(&format!("Nothing has changed yet. To carry out this plan:\n  {command}"))?;
        ensure!(
            args.is_preview(),
            "--confirm: the code is not that of the current plan, which is shown above"
        );
        return Ok(());
    }
    let result = block_on(plan.execute(&controllers, &current_image, &cluster_id, is_confirmed))?;
    result.context("not everything was restored; run the command again to continue")?;
    if plan.needs_code() && !is_confirmed {
        let state = if plan.has_steps(false) {
            "The other steps are done"
        } else {
            "Nothing has changed yet"
        };
        print_line(&format!("{state}. To take the steps that need the code:\n  {command}"))?;
        let count = plan
            .entries
            .iter()
            .filter(|entry| matches!(entry.outcome, RestoreOutcome::NeedsCode(_)))
            .count();
        bail!("not everything was restored: {count} of the steps can do harm, and need --confirm");
    }
    ensure!(refusals.is_empty(), "not everything was restored: {}", refusals.join("; "));
    print_line(if lacks_topics {
        "Done, except for the topics that are not restored: see above."
    } else {
        "Done."
    })
}

/// The plan for topics as they were at their deletion.
fn plan_from_deletions(
    args: &RestoreArgs,
    controllers: &BootstrapControllers,
) -> anyhow::Result<DescribedPlan> {
    let selection = args.selection();
    let names = selection.topics.clone().unwrap_or_default();
    let has_all = |_: &Image, deleted_topics: &DeletedTopics| {
        names.iter().all(|name| !deleted_topics.find(name).is_empty())
    };
    let (ClusterState { cluster_id, image: current_image, .. }, mut history) =
        block_on(DeletedTopics::read(controllers, names.clone(), has_all))??;
    let make_plan = |history: &DeletedTopics| {
        RestorePlan::of_deleted_topics(
            &current_image,
            history,
            &selection,
            SystemClock::new().now(),
        )
    };
    let mut plan = make_plan(&history)?;
    // The brokers are asked only when Kafka's default delay is over, because until then each second counts.
    if !plan.brokers_with_unknown_delay.is_empty() {
        history.note_files(&args.read_files(controllers, &current_image)?);
        plan = make_plan(&history)?;
    }
    let lines = format_plan(&plan, &current_image, &selection);
    let command = args.command_text("") + " --yes";
    Ok(DescribedPlan { plan, cluster_id, current_image, lines, command, is_confirmed: false })
}

fn plan_from_moment(
    args: &RestoreArgs,
    controllers: &BootstrapControllers,
    option: &TimeOption,
) -> anyhow::Result<DescribedPlan> {
    option.print_instant_of_local_time();
    let position = match option.position_in_any_log() {
        Some(position) => position,
        None => {
            let state =
                block_on(ClusterState::read(&controllers.security, &controllers.servers, None))??;
            option.log_position(state.image.end_offset())?
        }
    };
    let moment = match position {
        OffsetOrTime::Offset(offset) => HistoryMoment::Offset(offset),
        OffsetOrTime::Time(time) => {
            ensure!(
                time <= SystemClock::new().now() + CLOCK_SKEW_MAX_MS,
                "--at: {} is in the future",
                utc(time)
            );
            HistoryMoment::Time(time)
        }
    };
    let plan_offset = args.confirm.as_ref().map(|code| code.offset);
    let comparison = block_on(Comparison::with_moment(controllers, moment, plan_offset))??;
    let (offset, time) = (comparison.earlier.end_offset(), utc(comparison.earlier.last_time()));
    let source = EarlierSource {
        name: "that moment",
        heading: format!("the state at offset {offset}, of {time}"),
        option: format!(" --at {offset}"),
    };
    plan_from_comparison(args, controllers, comparison, &source)
}

fn plan_from_backups(
    args: &RestoreArgs,
    controllers: &BootstrapControllers,
    from: &Path,
) -> anyhow::Result<DescribedPlan> {
    let (backups, unusable) = Backup::find_all(from)?;
    for note in unusable {
        print_line(&format!("Warning: {note}."))?;
    }
    let plan_offset = args.confirm.as_ref().map(|code| code.offset);
    let compare = |backup: &Backup| {
        block_on(Comparison::with_backup(controllers, &backup.state()?, plan_offset))?
    };
    let mut backup =
        backups.first().with_context(|| format!("{} holds no backup", from.display()))?;
    let mut comparison = compare(backup)?;
    let mut older_backups = Vec::new();
    if args.topic.is_empty() {
        older_backups = find_older_objects(&backups, &comparison)?;
    } else if let Some(older_backup) = newest_backup_with_topics(&args.topic, &backups, &comparison)
    {
        (backup, comparison) = (older_backup, compare(older_backup)?);
    }
    let directory = backup.directory.display();
    let source = EarlierSource {
        name: "the backup",
        heading: format!("{directory}, taken {}", date(backup.taken)),
        option: format!(" --from {}", quote_shell_argument(&directory)),
    };
    let mut described_plan = plan_from_comparison(args, controllers, comparison, &source)?;
    described_plan.lines.extend(older_backups.iter().map(OlderObjects::format_listing));
    Ok(described_plan)
}

/// The earlier state in the output.
struct EarlierSource {
    name: &'static str,
    heading: String,
    /// The option that names exactly this state.
    option: String,
}

fn plan_from_comparison(
    args: &RestoreArgs,
    controllers: &BootstrapControllers,
    mut comparison: Comparison,
    source: &EarlierSource,
) -> anyhow::Result<DescribedPlan> {
    let earlier = &comparison.earlier;
    if let Some(name) = args.topic.iter().find(|name| earlier.topic_by_name(name).is_none()) {
        bail!("{} has no topic {name}", source.name);
    }
    let selection = args.selection();
    let now = SystemClock::new().now();
    let mut plan = RestorePlan::of_comparison(&comparison, &selection, now);
    let mut files = None;
    if !plan.brokers_with_unknown_delay.is_empty() {
        let files = files.insert(args.read_files(controllers, &comparison.current)?);
        comparison.deleted_topics.note_files(files);
        plan = RestorePlan::of_comparison(&comparison, &selection, now);
    }
    let current = &comparison.current;
    block_on(plan.mark_refused_configs(controllers))??;
    // The steps that were done before an interruption may have depended on the files.
    let needs_files = args.confirm.is_some() || plan.depends_on_files();
    let files = match files {
        Some(files) => files,
        None if needs_files => args.read_files(controllers, current)?,
        None => NodeFiles::default(),
    };
    plan.judge_configs(current, files);
    let is_confirmed = args
        .confirm
        .as_ref()
        .is_some_and(|code| plan.is_confirmed_by(code, &comparison, &selection));
    let mut command = args.command_text(&source.option);
    command += &match plan.needs_code() {
        true => format!(" --confirm {}", plan.code(&comparison, &selection, current.end_offset())),
        false => " --yes".to_owned(),
    };
    let mut lines = vec![format!("Current metadata compared with {}:", source.heading)];
    lines.extend(format_plan(&plan, current, &selection));
    let Comparison { cluster_id, current: current_image, .. } = comparison;
    Ok(DescribedPlan { plan, cluster_id, current_image, lines, command, is_confirmed })
}
