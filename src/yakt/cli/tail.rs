//! `yakt tail`: prints each change with its origin as it happens, one per line.

use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::block_on_multi_thread;
use super::cluster_args::ClusterArgs;
use super::history_filters::{FILTERS_HEADING, RequestFilterArgs, query_string};
use super::history_source::{ConsistencyArgs, HistorySource, print_warning};
use super::location::Location;
use super::log_start::LogStartCheck;
use super::stdout_lines::{Lines, wait_until_closed};
use super::time_option::TimeOption;
use crate::admin::inspect::observe::QuorumObserver;
use crate::admin::inspect::{ChangeQuery, ChangesEnd, MetadataSource, WatchEvent};
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::http_client::HttpClient;
use crate::http::{ChangeFilter, OffsetOrTime, audit_entries};
use yakt_core::base::time_and_random::utc;
use yakt_core::describe::ResourceNames;
use yakt_core::describe::resource_names::{ReplayedNames, UNKNOWN_NAMES_WARNING};
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;

/// An election of Apache's controllers takes less time, and causes no warning.
const SILENCE_WARNING_TIME: Duration = Duration::from_secs(5);

const LOCATION_HELP: &str = "An address or the directory of a running node or observer, which is followed; or a stopped \
    controller's directory or a .log file of Kafka's, which is printed to its end. A properties file without a filter means \
    -c FILE --until now. By default the node that the environment variables configure, or a node with default settings on \
    this machine";

#[derive(Clone, Debug, Args)]
#[command(mut_arg("at", |arg| arg.value_name("HOST:PORT,...|FILE|DIR").help(LOCATION_HELP)))]
pub(super) struct TailArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Start at a time like 10m, yesterday or '2026-11-24 08:10' (local time unless it has a zone), or at an offset of the log.
    #[arg(short, long, value_name = "WHEN", allow_hyphen_values = true, value_parser = TimeOption::parse)]
    since: Option<TimeOption>,
    /// End at this time or offset, at the latest at the present: --until now. Without --since, the whole history is
    /// printed up to there.
    #[arg(short, long, value_name = "WHEN", allow_hyphen_values = true, value_parser = TimeOption::parse)]
    until: Option<TimeOption>,
    /// Print JSON as /v1/audit returns it, one object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    consistency: ConsistencyArgs,
    #[command(flatten)]
    filter: FilterArgs,
}

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = FILTERS_HEADING)]
struct FilterArgs {
    /// Only changes of this topic.
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Only changes of the ACLs, quotas and passwords of this user.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only changes of the resource with this key, like broker:101.
    #[arg(long)]
    key: Option<String>,
    #[command(flatten)]
    requests: RequestFilterArgs,
    /// Include frequent changes made by brokers, for example of the ISR.
    #[arg(long)]
    routine: bool,
}

impl FilterArgs {
    /// The parameters of `/v1/audit`.
    fn parameters(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let Self { topic, user, key, requests, routine } = self;
        let objects = [("topic", topic), ("user", user), ("key", key)].into_iter();
        let objects = objects.filter_map(|(name, value)| Some((name, value.as_deref()?)));
        // All releases know this name.
        objects.chain(requests.parameters()).chain(routine.then_some(("routine", "true")))
    }

    fn query(&self) -> String {
        query_string(self.parameters())
    }
}

impl TailArgs {
    /// The beginning of a `yakt restore` for the same cluster. That command takes no directory.
    fn restore_command(&self) -> String {
        match self.cluster.location() {
            Location::Directory(_) => {
                format!("yakt restore -c FILE{}", self.cluster.connection_text())
            }
            _ => format!("yakt restore{}", self.cluster.arguments_text()),
        }
    }
}

/// Prints changes until it is stopped; those of a file or of a stopped node to their end.
pub(super) fn run_tail(args: &TailArgs) -> anyhow::Result<()> {
    let mut args = args.clone();
    // Scripts rely on the end of `yakt tail FILE`. No release has had both that end and filters.
    let location = args.cluster.location();
    if args.cluster.has_argument()
        && matches!(location, Location::PropertiesFile(_))
        && args.until.is_none()
        && args.filter.parameters().next().is_none()
    {
        args.until = Some(TimeOption::parse("now").map_err(anyhow::Error::msg)?);
    }
    let args = &args;
    args.since.iter().chain(&args.until).for_each(TimeOption::print_instant_of_local_time);
    let mut printer =
        Printer { stdout_lines: Lines::new(), is_json: args.json, undo: UndoHint::None };
    let source = HistorySource::open(&location, args.cluster.command_config(), args.consistency);
    match block_on_multi_thread(source)?? {
        HistorySource::Http(client) => {
            printer.undo = UndoHint::Unexplained(args.restore_command());
            tail_node(args, &client, &mut printer)
        }
        HistorySource::Apache(controllers) => tail_apache(args, &controllers, &mut printer),
        HistorySource::Log(source) => {
            let result = tail_log(args, &source, &mut printer);
            source.close();
            printer.stdout_lines.flush()?;
            result
        }
    }
}

fn tail_node(args: &TailArgs, client: &HttpClient, printer: &mut Printer) -> anyhow::Result<()> {
    let query = ChangeQuery {
        since: args.since.as_ref().map(TimeOption::query_value),
        until: match &args.until {
            None => ChangesEnd::Never,
            Some(until_option) if until_option.is_now() => ChangesEnd::Now,
            Some(until_option) => ChangesEnd::At(until_option.fixed_query_value()),
        },
        parameters: format!("before=true&{}", args.filter.query()),
    };
    let mut on_event = |event| match event {
        WatchEvent::Change(entry) => {
            printer.print_entry(&entry)?;
            printer.stdout_lines.flush()
        }
        WatchEvent::Warning(text) => {
            print_warning(&text);
            Ok(())
        }
    };
    block_on_multi_thread(async {
        tokio::select! {
            result = client.read_changes(&query, &mut on_event) => result,
            () = wait_until_closed() => Ok(()),
        }
    })?
}

/// Prints the past from a copy of the log, and then follows the leader.
fn tail_apache(
    args: &TailArgs,
    controllers: &BootstrapControllers,
    printer: &mut Printer,
) -> anyhow::Result<()> {
    let mut image = Image::default();
    if args.since.is_some() || args.until.is_some() {
        let source = block_on_multi_thread(MetadataSource::from_controllers(controllers, true))??;
        tail_log(args, &source, printer)?;
        printer.stdout_lines.flush()?;
        if args.until.is_some() {
            return Ok(());
        }
        image = source.image()?;
    }
    let filter = ChangeFilter::from_query(&args.filter.query())?;
    let follow = Box::pin(async {
        let mut follower = QuorumObserver::in_memory(controllers, image);
        if args.since.is_none() {
            follower.catch_up().await?;
        }
        print_warning(
            "following Apache Kafka's controllers, whose log does not say who made a change",
        );
        loop {
            let mut state = follower.image().clone();
            let batches = match follower.next_batches(Some(SILENCE_WARNING_TIME)).await {
                Err(error) if !follower.has_stopped() => {
                    print_warning(&format!(
                        "connection to the controllers lost ({error:#}): reconnecting"
                    ));
                    follower.next_batches(None).await?
                }
                batches => batches?,
            };
            if batches.is_empty() && follower.image().end_offset() > state.end_offset() {
                print_warning(
                    "changes made in between are no longer available: continuing with new ones",
                );
            }
            let names = ResourceNames::new(follower.image().clone());
            for batch in batches {
                let entries = audit_entries(&batch.clone().into(), &names, &filter, Some(&state))?;
                entries.iter().try_for_each(|entry| printer.print_entry(entry))?;
                state.apply_batch(&batch, &[])?;
            }
            printer.stdout_lines.flush()?;
        }
    });
    block_on_multi_thread(async {
        tokio::select! {
            result = follow => result,
            () = wait_until_closed() => Ok(()),
        }
    })?
}

fn tail_log(args: &TailArgs, source: &MetadataSource, printer: &mut Printer) -> anyhow::Result<()> {
    args.filter
        .parameters()
        .filter_map(|(name, value)| ChangeFilter::unknown_value_text(name, value))
        .for_each(|warning| print_warning(&warning));
    let filter = ChangeFilter::from_query(&args.filter.query())?;
    // Records identify topics by id. A file without the beginning of the log does not name all of them.
    let last_image = source.image().unwrap_or_default();
    let end_offset = last_image.end_offset();
    let start_position = args.since.as_ref().map(|it| it.start_position(end_offset)).transpose()?;
    let until = args.until.as_ref().filter(|option| !option.is_now());
    let end_position = until.map(|it| it.end_position(end_offset)).transpose()?;
    let mut state = source.first_state().ok();
    let mut names = ReplayedNames::new(state.clone().unwrap_or_default(), last_image);
    let mut log_start = LogStartCheck::new(start_position);
    source.batches(0, &mut |logged| {
        let batch = &logged.batch;
        log_start.note_batch(batch);
        let is_known =
            state.as_ref().is_some_and(|image| image.end_offset() == batch.base_offset());
        if start_position.is_none_or(|bound| !is_batch_before(batch, bound))
            && end_position.is_none_or(|bound| is_batch_before(batch, bound))
        {
            let image_before = state.as_ref().filter(|_| is_known);
            let entries = audit_entries(&logged, &names, &filter, image_before)?;
            entries.iter().try_for_each(|entry| printer.print_entry(entry))?;
        }
        if !is_known {
            names.note_batch(batch);
        }
        // Without a state, changes are printed without old values.
        state.take_if(|image| is_known && image.apply_batch(batch, &logged.sessionless).is_err());
        Ok(())
    })?;
    if names.has_unknown_names() {
        print_warning(UNKNOWN_NAMES_WARNING);
    }
    log_start.finish(source)
}

fn is_batch_before(batch: &Batch, position: OffsetOrTime) -> bool {
    match position {
        OffsetOrTime::Offset(offset) => batch.next_offset() <= offset,
        OffsetOrTime::Time(time) => batch.time() < time,
    }
}

struct Printer {
    stdout_lines: Lines,
    is_json: bool,
    undo: UndoHint,
}

/// How the lines lead to `yakt restore`.
enum UndoHint {
    /// The log is not that of a running quorum of YAKt.
    None,
    /// The beginning of the command, which is printed once.
    Unexplained(String),
    Explained,
}

impl Printer {
    /// Prints what one request changed, or the controller's own work.
    fn print_entry(&mut self, entry: &Value) -> anyhow::Result<()> {
        if self.is_json {
            return self.stdout_lines.write_line(entry);
        }
        let time = utc(entry["time"].as_i64().unwrap_or_default());
        let author = format_author(entry);
        let undo = self.undo_suffix(entry)?;
        for change in entry["changes"].as_array().into_iter().flatten() {
            let text = change["text"].as_str().unwrap_or_default();
            self.stdout_lines.write_line(format_args!("{time}  {author}{text}{undo}"))?;
        }
        Ok(())
    }

    fn undo_suffix(&mut self, entry: &Value) -> anyhow::Result<String> {
        if entry["can_be_undone"] != true || matches!(self.undo, UndoHint::None) {
            return Ok(String::new());
        }
        let option = format!("--request {}", entry["offset"]);
        if let UndoHint::Unexplained(command) =
            std::mem::replace(&mut self.undo, UndoHint::Explained)
        {
            self.stdout_lines.flush()?;
            print_warning(&format!(
                "to see how a request can be undone, name it as in: {command} {option}"
            ));
        }
        Ok(format!("  [{option}]"))
    }
}

/// `User:alice (kafka-topics, 10.0.0.9): `, or the reason of a change by the controller; empty if the log
/// does not say.
fn format_author(entry: &Value) -> String {
    let field = |name: &str| entry[name].as_str().filter(|text| !text.is_empty());
    if let Some(reason) = field("because") {
        return format!("({reason}) ");
    }
    let client: Vec<&str> = ["client_id", "host"].into_iter().filter_map(field).collect();
    match (field("principal"), client.is_empty()) {
        (None, _) => String::new(),
        // YAKt's controllers register over their own connections, without a user.
        (Some("User:ANONYMOUS"), _) if field("api") == Some("ControllerRegistration") => {
            "controller: ".to_owned()
        }
        (Some(principal), true) => format!("{principal}: "),
        (Some(principal), false) => format!("{principal} ({}): ", client.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn author_is_formatted_from_known_fields() {
        let entry = |principal: &str, client: &str, host: &str| json!({"principal": principal, "client_id": client, "host": host, "because": null});
        for (entry, expected) in [
            (entry("User:a", "kafka-topics", "::1"), "User:a (kafka-topics, ::1): "),
            (entry("User:a", "", ""), "User:a: "),
            (json!({"principal": null}), ""),
            (
                json!({"principal": "User:ANONYMOUS", "api": "ControllerRegistration"}),
                "controller: ",
            ),
            (json!({"principal": "User:ANONYMOUS", "api": "CreateTopics"}), "User:ANONYMOUS: "),
            (json!({"because": "leaders are balanced"}), "(leaders are balanced) "),
        ] {
            assert_eq!(format_author(&entry), expected);
        }
        assert_eq!(utc(1_700_000_000_123), "2023-11-14T22:13:20Z");
    }
}
