//! `yakt diff`: shows the differences between two states.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;
use serde_json::Value;

use super::block_on_multi_thread;
use super::cluster_args::ConnectionArgs;
use super::history_source::{ConsistencyArgs, HistorySource, print_warning};
use super::location::Location;
use super::nonblocking_stderr::StderrLog;
use super::stdout_lines::{Lines, StdoutClosed, error_text};
use super::time_option::TimeOption;
use crate::admin::inspect::MetadataSource;
use crate::client::http_client;
use crate::client::http_client::HttpClient;
use crate::http::OffsetOrTime;
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::base::time_and_random::utc;
use yakt_core::describe::diff_states;
use yakt_core::image::Image;

/// The status with which `diff` ends if it cannot compare.
pub(super) const EXIT_ERROR: u8 = 2;
/// The beginnings of the actions that `yakt restore` undoes.
const RESTORABLE_ACTIONS: [&str; 5] = ["config.", "acl.", "quota.", "credential.", "topic.delete"];

#[derive(Debug, Args)]
pub(super) struct DiffArgs {
    /// The older state: a .checkpoint or .log file of Kafka's, a controller's directory, a node's properties file, or
    /// addresses of running controllers. With --since: the cluster whose history is read; by default this machine's node.
    #[arg(value_name = "FROM", required_unless_present = "since")]
    from: Option<String>,
    /// The newer state; by default that of the node that the environment variables configure, or of a node with
    /// default settings on this machine.
    #[arg(value_name = "TO", conflicts_with_all = ["since", "bootstrap_controller", "config"])]
    to: Option<String>,
    /// The properties file of the cluster with the newer state; with --since, of the cluster whose history is read.
    #[arg(short, long, value_name = "FILE", conflicts_with = "bootstrap_controller")]
    config: Option<PathBuf>,
    /// Compare the state at a time like 10m, yesterday or '2026-11-24 08:10' (local time unless it has a zone), or at an offset,
    /// with the present one.
    #[arg(short, long, value_name = "WHEN", allow_hyphen_values = true, value_parser = TimeOption::parse)]
    since: Option<TimeOption>,
    /// With --since: the time or offset of the newer state.
    #[arg(short, long, value_name = "WHEN", allow_hyphen_values = true, value_parser = TimeOption::parse, requires = "since")]
    until: Option<TimeOption>,
    /// Include frequent changes made by brokers, for example of the ISR.
    #[arg(long)]
    routine: bool,
    /// Print JSON, one object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    consistency: ConsistencyArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Prints the differences. The exit status is that of `diff`: 0 if there are none, 1 if there are some, 2
/// after an error.
pub(super) fn run_diff(args: &DiffArgs, log: &StderrLog) -> anyhow::Result<ExitCode> {
    match compare_states(args) {
        Err(error) if !error.is::<StdoutClosed>() => {
            log.write_fatal_error(&error_text(&error));
            Ok(ExitCode::from(EXIT_ERROR))
        }
        Ok(true) => Ok(ExitCode::SUCCESS),
        Ok(false) | Err(_) => Ok(ExitCode::FAILURE),
    }
}

/// Returns whether the states are the same.
fn compare_states(args: &DiffArgs) -> anyhow::Result<bool> {
    let mut lines = Lines::new();
    let mut is_same = true;
    let mut can_be_undone = false;
    let mut print = |change: &Value| {
        is_same = false;
        let action = change["action"].as_str().unwrap_or_default();
        can_be_undone |= RESTORABLE_ACTIONS.iter().any(|prefix| action.starts_with(prefix));
        if args.json {
            lines.write_line(change)
        } else {
            lines.write_line(change["text"].as_str().unwrap_or_default())
        }
    };
    args.since.iter().chain(&args.until).for_each(TimeOption::print_instant_of_local_time);
    let until_option = args.until.as_ref().filter(|option| !option.is_now());
    let addresses = args.connection.bootstrap_controller.as_deref().map(Location::parse);
    let by_option = addresses.or_else(|| args.config.as_deref().map(Location::of_path));
    ensure!(
        args.since.is_none() || args.from.is_none() || by_option.is_none(),
        "with --since, name the cluster either as FROM, or with --bootstrap-controller or -c"
    );
    let location = |argument: &Option<String>| {
        let location = argument.as_deref().map(Location::parse).or_else(|| by_option.clone());
        location.unwrap_or(Location::LocalNode)
    };
    let (from, to) = (location(&args.from), location(&args.to));
    let mut moment = None;
    let states = match &args.since {
        None => Some((load_image(args, &from)?, load_image(args, &to)?)),
        Some(since_option) => match block_on_multi_thread(HistorySource::open(
            &from,
            args.connection.command_config(),
            args.consistency,
        ))?? {
            HistorySource::Http(client) => {
                moment = block_on_multi_thread(read_from_node(
                    &client,
                    since_option,
                    until_option,
                    args.routine,
                    &mut print,
                ))??;
                None
            }
            HistorySource::Apache(controllers) => {
                let source =
                    block_on_multi_thread(MetadataSource::from_controllers(&controllers, true))??;
                Some(load_images_from_log(&source, since_option, until_option)?)
            }
            HistorySource::Log(source) => {
                let states = load_images_from_log(&source, since_option, until_option);
                source.close();
                Some(states?)
            }
        },
    };
    let is_of_cluster = args.since.is_some() && !from.is_stored_log();
    let moment = moment
        .or_else(|| states.as_ref().map(|(from, _)| from.end_offset()))
        .filter(|_| is_of_cluster);
    for change in states.iter().flat_map(|(from, to)| diff_states(from, to)) {
        if args.routine || !change.is_routine() {
            print(&serde_json::to_value(change)?)?;
        }
    }
    lines.flush()?;
    // At the offset 0 the cluster did not exist.
    if let Some(offset) = moment.filter(|offset| *offset > 0 && can_be_undone && !args.json) {
        let argument = args.from.iter().map(|text| format!(" {}", quote_shell_argument(text)));
        let file =
            args.config.iter().map(|it| format!(" -c {}", quote_shell_argument(it.display())));
        let cluster: String = argument.chain(file).collect();
        print_warning(&format!(
            "to see how these changes can be undone, run: yakt restore{cluster}{} --at {offset}",
            args.connection.arguments_text()
        ));
    }
    Ok(is_same)
}

/// Passes on all pages of `/v1/diff`, and returns the offset of the older state.
async fn read_from_node(
    client: &HttpClient,
    since_option: &TimeOption,
    until_option: Option<&TimeOption>,
    routine: bool,
    print: &mut impl FnMut(&Value) -> anyhow::Result<()>,
) -> anyhow::Result<Option<i64>> {
    let mut older_offset = None;
    let mut query = vec![("from", since_option.query_value())];
    query.extend(until_option.map(|until_option| ("to", until_option.query_value())));
    let mut printed_count = 0;
    let mut remaining_count = u64::MAX;
    while remaining_count > 0 {
        let parameters =
            form_urlencoded::Serializer::new(String::new()).extend_pairs(&query).finish();
        let response =
            client.get(&format!("/v1/diff?limit=10000&routine={routine}&{parameters}")).await?;
        http_client::response_warnings(&response).iter().for_each(|warning| print_warning(warning));
        let page = http_client::read_json(response).await?;
        let more_count = page["more"].as_u64().unwrap_or_default();
        ensure!(
            more_count < remaining_count,
            "{remaining_count} differences are missing: the release of {client} returns only the first ones"
        );
        for change in page["changes"].as_array().into_iter().flatten() {
            print(change)?;
            printed_count += 1;
        }
        let offset = |state: &str| page[state]["offset"].to_string();
        query = vec![
            ("from", offset("from")),
            ("to", offset("to")),
            ("skip", format!("{printed_count}")),
        ];
        remaining_count = more_count;
        older_offset = page["from"]["offset"].as_i64();
    }
    Ok(older_offset)
}

fn load_images_from_log(
    source: &MetadataSource,
    since_option: &TimeOption,
    until_option: Option<&TimeOption>,
) -> anyhow::Result<(Image, Image)> {
    let last_image = source.image()?;
    let state_at = |option: &TimeOption| {
        let position = option.start_position(last_image.end_offset())?;
        let is_reached = |end_offset, time| match position {
            OffsetOrTime::Offset(target) => end_offset <= target,
            OffsetOrTime::Time(target) => time <= target,
        };
        let mut state = source.first_state()?;
        let first_offset = state.end_offset();
        let time = state.last_time();
        ensure!(
            is_reached(first_offset, time),
            "this log has no state before offset {first_offset} ({})",
            utc(time)
        );
        source.batches(first_offset, &mut |logged| {
            if is_reached(logged.batch.next_offset(), logged.batch.time()) {
                state.apply_batch(&logged.batch, &logged.sessionless)?;
            }
            Ok(())
        })?;
        Ok(state)
    };
    Ok((state_at(since_option)?, until_option.map_or_else(|| Ok(last_image.clone()), state_at)?))
}

fn load_image(args: &DiffArgs, location: &Location) -> anyhow::Result<Image> {
    let name = location.to_string();
    if !Path::new(&name).exists() && TimeOption::parse(&name).is_ok() {
        bail!(
            "there is no file {name}. To compare with that time, use --since {}",
            quote_shell_argument(&name)
        );
    }
    let source = block_on_multi_thread(location.open(args.connection.command_config(), false))?;
    let source = source.context(name)?;
    let image = source.image();
    source.close();
    image
}
