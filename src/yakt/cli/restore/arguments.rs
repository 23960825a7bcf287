//! The options of `yakt restore`, and the command that a plan prints.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use crate::admin::backup::restore::{ObjectKindOptions, PlanCode};
use crate::cli::cluster_args::ClusterArgs;
use crate::cli::history_filters::{FILTERS_HEADING, RequestFilterArgs};
use crate::cli::list_entries::parse_name_entry;
use crate::cli::time_option::TimeOption;
use yakt_core::base::ids::Offset;
use yakt_core::base::text::escaping::quote_shell_argument;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").args(["request", "since", "moment", "from"]))]
pub(in crate::cli) struct RestoreArgs {
    #[command(flatten)]
    pub(super) cluster_options: ClusterArgs,
    /// Undo the request at this offset of the history, as yakt tail prints it. Can be repeated.
    #[arg(long, value_name = "OFFSET,...", value_delimiter = ',', value_parser = clap::value_parser!(Offset).range(0..Offset::MAX))]
    pub(super) request: Vec<Offset>,
    /// Undo the changes that yakt tail prints with this option and the same filters: a time like 10m or
    /// '2026-11-24 08:10' (local time unless it has a zone), or an offset.
    #[arg(short, long, value_name = "WHEN", allow_hyphen_values = true, value_parser = TimeOption::parse)]
    pub(super) since: Option<TimeOption>,
    /// Undo only the changes before this time or offset, as yakt tail prints them.
    #[arg(short, long, value_name = "WHEN", allow_hyphen_values = true, value_parser = TimeOption::parse,
        requires = "source", conflicts_with = "from")]
    pub(super) until: Option<TimeOption>,
    /// Return to this time or offset. Unlike --since, it keeps the users and brokers that were created since.
    #[arg(long = "at", value_name = "WHEN", allow_hyphen_values = true, value_parser = TimeOption::parse,
        required_unless_present_any = ["request", "since", "from", "topic"])]
    pub(super) moment: Option<TimeOption>,
    /// Return to a backup, or to the newest one in a directory, and for --topic to the newest that has the topic. Not a
    /// URL.
    #[arg(long, value_name = "DIR")]
    pub(super) from: Option<PathBuf>,
    /// Carry out the plan that has printed this code. Without it, the plan is only shown.
    #[arg(long, value_name = "CODE")]
    pub(super) confirm: Option<PlanCode>,
    /// Restore the deleted topics that --topic names, without a code. It takes no other step.
    #[arg(short, long)]
    pub(super) yes: bool,
    /// Restore topics without records, even if brokers may still have some.
    #[arg(long)]
    pub(super) empty: bool,
    /// Print the plan, its code and the result as JSON.
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) objects: ObjectFilterArgs,
    #[command(flatten)]
    pub(super) requests: RequestFilterArgs,
    #[command(flatten)]
    kinds: KindArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = FILTERS_HEADING)]
pub(super) struct ObjectFilterArgs {
    /// Only these topics, with their configurations and ACLs. Can be repeated. Alone, it restores a deleted topic as it
    /// was at its deletion, and can be its id.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = parse_name_entry)]
    pub(super) topic: Vec<String>,
    /// Only the ACLs, quotas and passwords of this user. Can be repeated.
    #[arg(long, value_name = "NAME", value_parser = parse_name_entry, requires = "source")]
    pub(super) user: Vec<String>,
    /// Only the resource with this key, like broker:101.
    #[arg(long, requires = "source")]
    pub(super) key: Option<String>,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Kinds of objects (without any: all)")]
struct KindArgs {
    /// Deleted topics.
    #[arg(long, conflicts_with = "topic")]
    topics: bool,
    /// Configurations, and rules for topics.
    #[arg(long, requires = "source")]
    configs: bool,
    /// SCRAM credentials and quotas.
    #[arg(long, requires = "source")]
    users: bool,
    /// ACLs. With only --at or --from, those that were added since stay.
    #[arg(long, requires = "source")]
    acls: bool,
    /// ACLs, also those that were added since.
    #[arg(long, requires = "source")]
    remove_acls: bool,
}

impl RestoreArgs {
    pub(super) fn kinds(&self) -> ObjectKindOptions {
        let KindArgs { topics, configs, users, acls, remove_acls } = self.kinds;
        ObjectKindOptions { topics, acls, remove_acls, configs, users }
    }

    /// Whether the history must say which changes are chosen.
    pub(super) fn chooses_requests(&self) -> bool {
        !self.request.is_empty()
            || self.since.is_some()
            || self.until.is_some()
            || self.requests.parameters().next().is_some()
    }

    /// Whether there is a `--topic`, and none is a pattern.
    pub(super) fn names_topics(&self) -> bool {
        let topics = &self.objects.topic;
        !topics.is_empty() && topics.iter().all(|name| !name.contains('*'))
    }

    pub(super) fn is_preview(&self) -> bool {
        !self.yes && self.confirm.is_none()
    }

    /// This command with a source that does not move with the time, and without --yes and --confirm.
    pub(super) fn command_text(&self, source_options: &str) -> String {
        let mut text =
            format!("yakt restore{}{source_options}", self.cluster_options.arguments_text());
        let ObjectFilterArgs { topic, user, key } = &self.objects;
        for (option, values) in [("topic", &topic[..]), ("user", user), ("key", key.as_slice())] {
            text.extend(
                values.iter().map(|it| format!(" --{option}={}", quote_shell_argument(it))),
            );
        }
        text += &self.requests.arguments_text();
        let KindArgs { topics, configs, users, acls, remove_acls } = self.kinds;
        let options = [
            (topics, " --topics"),
            (acls, " --acls"),
            (remove_acls, " --remove-acls"),
            (configs, " --configs"),
            (users, " --users"),
            (self.empty, " --empty"),
            (self.json, " --json"),
        ];
        text.extend(options.into_iter().filter(|(is_set, _)| *is_set).map(|(_, option)| option));
        text
    }
}
