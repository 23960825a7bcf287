//! `yakt restore`: undoes chosen changes of topics, configurations, ACLs and users.

mod arguments;
mod older_backups;
mod plan_json;
mod plan_text;
mod sources;

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

pub(super) use self::arguments::RestoreArgs;
use self::plan_json::plan_json;
use self::plan_text::{format_plan, format_records_to_save, format_result};
use self::sources::RestoreSource;
use super::{block_on, print_line};
use crate::admin::backup::restore::{
    BrokerConfigClients, ClusterLogins, KeepReason, ObjectKindOptions, PlanCode, RestoreOutcome,
    read_node_files,
};
use crate::admin::backup::{RestorePlan, RestoreSelection};
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::system::clock::SystemClock;
use yakt_core::base::text::phrases::count_text;
use yakt_core::base::time_and_random::Clock;
use yakt_core::rules::policy::record_loss::NodeFiles;
use yakt_core::settings::Settings;

/// One run of the command.
struct RestoreRun<'a> {
    args: &'a RestoreArgs,
    controllers: BootstrapControllers,
    /// The settings of the controller whose file or environment the command has.
    node: Option<Settings>,
    source: RestoreSource,
    selection: RestoreSelection,
    /// `None` until the nodes have been asked.
    files: Option<NodeFiles>,
}

/// Shows the plan, and carries it out if it is confirmed.
pub(super) fn run_restore(args: &RestoreArgs) -> Result<()> {
    let mut run = RestoreRun::read(args)?;
    let node = run.node.clone().unwrap_or_default();
    let mut brokers = BrokerConfigClients::new(&node, args.cluster_options.command_config());
    let mut plan = run.make_plan(&mut brokers)?;
    let comparison = &run.source.comparison;
    let code = plan.code(&comparison.cluster_id, &run.selection, comparison.current.end_offset());
    let command = format!("{} --confirm {code}", args.command_text(&run.source.options));
    let next_command = plan.has_steps().then_some((&code, &*command));
    let is_confirmed = match &args.confirm {
        Some(code) => run.is_confirmed_by(code, &plan),
        None => args.yes && args.names_topics() && !plan.changes_settings(),
    };
    if !args.json {
        let lines =
            [format_records_to_save(&plan), format_plan(&plan, &run.source, &run.selection)];
        lines.concat().iter().try_for_each(|line| print_line(line))?;
    }
    if !plan.has_steps() || !is_confirmed {
        print_line(&match next_command {
            _ if args.json => plan_json(&plan, &run, next_command, false).to_string(),
            Some(_) => format!("Nothing has changed yet. To carry out this plan:\n  {command}"),
            None if run.finds_differences(&plan) => "Nothing has changed.".to_owned(),
            None => "Nothing to restore.".to_owned(),
        })?;
        return run.check_unchanged(&plan, is_confirmed);
    }
    let shown_left: Vec<_> = plan.entries.iter().map(|entry| !entry.is_step()).collect();
    let result = block_on(plan.execute(&run.controllers, &mut brokers, comparison))?;
    // The controller may have refused every step.
    let has_written = result.is_ok() && plan.has_steps();
    if args.json {
        let next_command = next_command.filter(|_| plan.has_steps());
        print_line(&plan_json(&plan, &run, next_command, has_written).to_string())?;
    } else {
        format_result(&plan, &shown_left).iter().try_for_each(|line| print_line(line))?;
    }
    result.context("not everything was restored; run the command again to continue")?;
    let completion = check_complete(&plan);
    if !args.json {
        print_line(match completion {
            Ok(()) => "Done.",
            Err(_) if has_written => "The other steps are written.",
            Err(_) => "Nothing has changed.",
        })?;
    }
    completion
}

/// Fails if a chosen object stays as it is, in the metadata or at a broker.
fn check_complete(plan: &RestorePlan) -> Result<()> {
    let count = plan.left_count();
    ensure!(
        count == 0,
        "not everything is restored: the output has the reasons for {}",
        count_text(count, "chosen object")
    );
    ensure!(
        plan.unapplied.is_empty(),
        "not everything is restored: a broker applies another value, and its log has the cause"
    );
    Ok(())
}

impl<'a> RestoreRun<'a> {
    fn read(args: &'a RestoreArgs) -> Result<Self> {
        let controllers = args.cluster_options.bootstrap_controllers()?;
        let node = args.cluster_options.location().node_settings().ok().flatten();
        let mut source = RestoreSource::read(args, &controllers, node.as_ref())?;
        let patterns = |names: &[String]| names.iter().cloned().map(Into::into).collect();
        let selection = RestoreSelection {
            // The history has applied this filter to the id that an ACL had at each change.
            key: args.objects.key.clone().filter(|_| source.requests.is_none()).map(Into::into),
            requests: source.requests.take(),
            topics: patterns(&args.objects.topic),
            users: patterns(&args.objects.user),
            kinds: args.kinds(),
            is_empty_accepted: args.empty,
        };
        Ok(Self { args, controllers, node, source, selection, files: None })
    }

    fn make_plan(&mut self, brokers: &mut BrokerConfigClients) -> Result<RestorePlan> {
        let mut plan = self.plan_from_metadata()?;
        // With --yes, the name of a deleted topic chooses only that topic.
        let is_of_topics = self.args.yes && self.args.confirm.is_none() && self.args.names_topics();
        if is_of_topics && plan.has_missing_topics() && self.selection.kinds.has_all() {
            self.selection.kinds =
                ObjectKindOptions { topics: true, ..ObjectKindOptions::default() };
            plan = self.plan_from_metadata()?;
        }
        // The brokers are asked only when Kafka's default delay is over, because until then each second counts.
        if !plan.brokers_with_unknown_delay.is_empty() {
            let files = self.node_files()?;
            self.source.comparison.deleted_topics.note_files(&files);
            plan = self.plan_from_metadata()?;
        }
        if self.source.heading.is_none() {
            return Ok(plan);
        }
        self.check_topic_names(&plan)?;
        // The steps that were done before an interruption may have depended on the files.
        let needs_files =
            plan.depends_on_files() || (self.args.confirm.is_some() && plan.has_steps());
        let files = if needs_files { self.node_files()? } else { NodeFiles::default() };
        let Self { controllers, source: RestoreSource { comparison, .. }, node, .. } = &*self;
        if plan.changes_access() {
            let is_node_login =
                node.is_some() && self.args.cluster_options.command_config().is_none();
            let logins =
                ClusterLogins::read(controllers, &comparison.current, node.as_ref(), is_node_login);
            plan.leave_lockouts(comparison, &block_on(logins)?);
        }
        block_on(plan.validate_configs(controllers, brokers, comparison, files))??;
        plan.judge_steps(&comparison.current);
        Ok(plan)
    }

    fn plan_from_metadata(&self) -> Result<RestorePlan> {
        let (comparison, now) = (&self.source.comparison, SystemClock::new().now());
        if self.source.heading.is_some() {
            return Ok(RestorePlan::of_comparison(comparison, &self.selection, now));
        }
        RestorePlan::of_deleted_topics(
            &comparison.current,
            &comparison.deleted_topics,
            &self.selection,
            now,
        )
    }

    /// A name that matches nothing is more likely a mistake than a topic without changes.
    fn check_topic_names(&self, plan: &RestorePlan) -> Result<()> {
        let comparison = &self.source.comparison;
        for name in self.selection.topic_names() {
            let is_known = comparison.earlier.topic_by_name(name).is_some()
                || plan.entries.iter().any(|entry| entry.difference.setting.topic() == Some(name))
                || (self.selection.requests.is_some()
                    && (comparison.current.topic_by_name(name).is_some()
                        || !comparison.deleted_topics.find(name).is_empty()));
            let source = if self.args.from.is_some() { "the backup" } else { "that moment" };
            ensure!(is_known, "{source} has no topic {name}");
        }
        Ok(())
    }

    /// Asks the nodes for their files. At brokers it uses the login of the controller whose file it has, or else its own.
    fn node_files(&mut self) -> Result<NodeFiles> {
        if self.files.is_none() {
            let mut settings = self.node.clone().unwrap_or_default();
            if settings.yakt_moves_client_config.is_none() {
                settings.yakt_moves_client_config =
                    self.args.cluster_options.command_config().map(Path::to_owned);
            }
            let image = &self.source.comparison.current;
            self.files = Some(block_on(read_node_files(&self.controllers, settings, image))?);
        }
        Ok(self.files.clone().unwrap_or_default())
    }

    fn is_confirmed_by(&self, code: &PlanCode, plan: &RestorePlan) -> bool {
        let comparison = &self.source.comparison;
        match self.source.heading {
            Some(_) => plan.is_confirmed_by(code, comparison, &self.selection),
            // Such a plan also has the named topics that exist again.
            None => plan.code(&comparison.cluster_id, &self.selection, code.offset) == *code,
        }
    }

    /// Whether "Nothing to restore" would hide that something of the chosen objects differs.
    fn finds_differences(&self, plan: &RestorePlan) -> bool {
        let kept = plan.entries.iter().filter_map(|entry| match entry.outcome {
            RestoreOutcome::NotChosen(reason) => Some(reason),
            _ => None,
        });
        let mut kept = kept.chain(plan.other_differences.iter().map(|(reason, _)| *reason));
        let names_objects = !self.selection.topics.is_empty() || !self.args.request.is_empty();
        check_complete(plan).is_err()
            || (plan.has_nothing_to_undo && !self.args.request.is_empty())
            || kept.any(|reason| match reason {
                KeepReason::MissingOption("--remove-acls") => {
                    self.selection.kinds.acls || names_objects
                }
                _ => names_objects,
            })
    }

    /// The exit status of a run that has changed nothing.
    fn check_unchanged(&self, plan: &RestorePlan, is_confirmed: bool) -> Result<()> {
        let args = self.args;
        match &args.confirm {
            Some(_) if plan.has_steps() => {
                bail!("--confirm: the code is not that of the current plan, which the output has")
            }
            None if args.yes && !is_confirmed => bail!(
                "--yes restores only deleted topics that --topic names: pass the code of the plan with --confirm"
            ),
            _ => {}
        }
        let may_have_records =
            !plan.records_to_save.is_empty() || !plan.topics_with_unknown_delay.is_empty();
        // The advice on saving records is what a preview of a named topic asks for.
        let is_advice = args.names_topics() && may_have_records && plan.obstacles.is_empty();
        if args.is_preview() && (plan.has_steps() || is_advice) {
            return Ok(());
        }
        ensure!(plan.obstacles.is_empty(), "{}", plan.obstacles.join("; "));
        ensure!(
            !may_have_records,
            "nothing was restored, because brokers may still have records: save them as shown above, or add --empty"
        );
        ensure!(
            args.request.is_empty() || !plan.has_nothing_to_undo,
            "no restore undoes that request"
        );
        check_complete(plan)
    }
}
