//! Reads what `yakt restore` compares: a moment, a backup or the deletions of topics, and the chosen requests.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::arguments::RestoreArgs;
use super::older_backups::{find_older_objects, newest_backup_with_topics};
use crate::admin::backup::DeletedTopics;
use crate::admin::backup::backup_directory::Backup;
use crate::admin::backup::comparison::{Comparison, HistoryMoment};
use crate::admin::backup::fetch_cluster_state::ClusterState;
use crate::admin::backup::restore::ChosenRequests;
use crate::admin::inspect::{ChangeQuery, ChangesEnd, WatchEvent};
use crate::cli::backup::check_local_directory;
use crate::cli::block_on;
use crate::cli::history_filters::query_string;
use crate::cli::history_source::{find_http_client, node_http_client};
use crate::cli::time_option::TimeOption;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::cluster_address::check_cluster_id;
use crate::client::http_client::HttpClient;
use crate::format::meta_properties::date;
use crate::http::OffsetOrTime;
use crate::system::clock::SystemClock;
use yakt_core::base::ids::Millis;
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::base::time_and_random::{Clock, utc};
use yakt_core::image::Image;
use yakt_core::settings::Settings;

/// The log can have times that are this far ahead of this machine's clock.
const CLOCK_SKEW_MAX_MS: Millis = 60_000;

/// The earlier state, and how the output names it.
pub(super) struct RestoreSource {
    pub(super) comparison: Comparison,
    pub(super) requests: Option<ChosenRequests>,
    /// `None`: topics return as they were at their deletion.
    pub(super) heading: Option<String>,
    /// The options that name exactly this source.
    pub(super) options: String,
    /// The option that names the earlier state, without the choice of requests.
    pub(super) state_option: String,
    /// Lines about other backups.
    pub(super) notes: Vec<String>,
}

impl RestoreSource {
    /// `node` has the file of a controller, if the command has one.
    pub(super) fn read(
        args: &RestoreArgs,
        controllers: &BootstrapControllers,
        node: Option<&Settings>,
    ) -> Result<Self> {
        let has_moment = !args.request.is_empty() || args.since.is_some() || args.moment.is_some();
        ensure!(
            has_moment || !args.chooses_requests(),
            "only the history knows the requests and their authors: add --since, or name none of them"
        );
        match &args.from {
            Some(from) => Self::of_backups(args, controllers, from),
            None if has_moment => Self::of_history(args, controllers, node),
            None => Self::of_deletions(args, controllers),
        }
    }

    fn new(comparison: Comparison, heading: Option<String>, option: String) -> Self {
        let (options, state_option) = (option.clone(), option);
        Self { comparison, requests: None, heading, options, state_option, notes: Vec::new() }
    }

    fn of_deletions(args: &RestoreArgs, controllers: &BootstrapControllers) -> Result<Self> {
        ensure!(args.names_topics(), "a pattern in --topic needs --since, --at or --from");
        let names = &args.objects.topic;
        let has_all = |_: &Image, deleted_topics: &DeletedTopics| {
            names.iter().all(|name| !deleted_topics.find(name).is_empty())
        };
        let (state, deleted_topics) =
            block_on(DeletedTopics::read(controllers, names.iter().cloned().collect(), has_all))??;
        Ok(Self::new(Comparison::of_deletions(state, deleted_topics), None, String::new()))
    }

    fn of_backups(
        args: &RestoreArgs,
        controllers: &BootstrapControllers,
        from: &Path,
    ) -> Result<Self> {
        check_local_directory("--from", from)?;
        let (backups, unusable) = Backup::find_all(from)?;
        let mut notes: Vec<_> = unusable.iter().map(|note| format!("Warning: {note}.")).collect();
        let plan_offset = args.confirm.as_ref().map(|code| code.offset);
        let compare = |backup: &Backup| {
            block_on(Comparison::with_backup(controllers, &backup.state()?, plan_offset))?
        };
        let mut backup = backups.first().with_context(|| {
            let causes: String = unusable.iter().map(|note| format!("; {note}")).collect();
            format!("{} holds no backup{causes}", from.display())
        })?;
        let mut comparison = compare(backup)?;
        let topics = &args.objects.topic;
        if topics.is_empty() {
            notes.extend(find_older_objects(&backups, &comparison));
        } else if let Some(older_backup) = newest_backup_with_topics(topics, &backups, &comparison)
        {
            (backup, comparison) = (older_backup, compare(older_backup)?);
        }
        let directory = backup.directory.display();
        let heading =
            format!("Current metadata compared with {directory}, taken {}:", date(backup.taken));
        let option = format!(" --from {}", quote_shell_argument(&directory));
        Ok(Self { notes, ..Self::new(comparison, Some(heading), option) })
    }

    fn of_history(
        args: &RestoreArgs,
        controllers: &BootstrapControllers,
        node: Option<&Settings>,
    ) -> Result<Self> {
        let (option, moment) = match (args.request.iter().min(), &args.since, &args.moment) {
            (Some(offset), _, _) => ("--since", HistoryMoment::Offset(*offset)),
            (_, Some(since), _) => match find_moment("--since", since, controllers)? {
                HistoryMoment::Time(time) => ("--since", HistoryMoment::Before(time)),
                moment => ("--since", moment),
            },
            (_, _, Some(moment)) => ("--at", find_moment("--at", moment, controllers)?),
            (None, None, None) => unreachable!("the caller has found a moment"),
        };
        let plan_offset = args.confirm.as_ref().map(|code| code.offset);
        let comparison =
            block_on(Comparison::with_moment(controllers, moment, option, plan_offset))??;
        let (offset, time) = (comparison.earlier.end_offset(), utc(comparison.earlier.last_time()));
        let heading = match args.chooses_requests() {
            true => format!("The chosen changes since offset {offset}, of {time}:"),
            false => {
                format!("Current metadata compared with the state at offset {offset}, of {time}:")
            }
        };
        let mut source = Self::new(comparison, Some(heading), format!(" --at {offset}"));
        if !args.chooses_requests() {
            return Ok(source);
        }
        // An offset of --since can lie inside a batch, whose earlier requests are not chosen.
        let start = match moment {
            HistoryMoment::Offset(start) if args.since.is_some() => start,
            _ => offset,
        };
        source.options = match &args.request[..] {
            [] => format!(" --since {start}"),
            offsets => offsets.iter().map(|offset| format!(" --request {offset}")).collect(),
        };
        args.until.iter().for_each(TimeOption::print_instant_of_local_time);
        let until = args.until.as_ref().map(TimeOption::fixed_query_value);
        source.options.extend(until.iter().map(|until| format!(" --until {until}")));
        let last_request = args.request.iter().max().map(|offset| (offset + 1).to_string());
        let filters =
            args.requests.parameters().chain(args.objects.key.as_deref().map(|it| ("key", it)));
        let query = ChangeQuery {
            since: Some(start.to_string()),
            until: until.or(last_request).map_or(ChangesEnd::Now, ChangesEnd::At),
            parameters: query_string(filters),
        };
        let requests = block_on(async {
            let client = find_history(args, controllers, node).await?;
            check_cluster_id(&client, &source.comparison.cluster_id).await?;
            read_requests(&client, &query, args).await
        })??;
        source.requests = Some(requests);
        Ok(source)
    }
}

fn find_moment(
    name: &str,
    option: &TimeOption,
    controllers: &BootstrapControllers,
) -> Result<HistoryMoment> {
    option.print_instant_of_local_time();
    let position = match option.position_in_any_log() {
        Some(position) => position,
        None => {
            let state = block_on(ClusterState::read(controllers, None))??;
            option.start_position(state.image.end_offset())?
        }
    };
    match position {
        OffsetOrTime::Offset(offset) => Ok(HistoryMoment::Offset(offset)),
        OffsetOrTime::Time(time) if time > SystemClock::new().now() + CLOCK_SKEW_MAX_MS => {
            bail!("{name}: {} is in the future", utc(time))
        }
        OffsetOrTime::Time(time) => Ok(HistoryMoment::Time(time)),
    }
}

/// The HTTP listener that `yakt tail` would ask.
async fn find_history(
    args: &RestoreArgs,
    controllers: &BootstrapControllers,
    node: Option<&Settings>,
) -> Result<HttpClient> {
    let command_config = args.cluster_options.command_config();
    if let Some(settings) = node
        && let Some(client) = node_http_client(settings, command_config).await
    {
        return Ok(client);
    }
    if let Some(client) = args.cluster_options.http_client()? {
        return Ok(client);
    }
    let client = find_http_client(controllers, node, command_config).await;
    client.context(
        "only HTTP knows the requests of the history. Run the command on a controller with -c FILE, or use --at with \
         --topic, --user or --key",
    )
}

async fn read_requests(
    client: &HttpClient,
    query: &ChangeQuery,
    args: &RestoreArgs,
) -> Result<ChosenRequests> {
    let mut requests = ChosenRequests::default();
    let mut on_event = |event| match event {
        WatchEvent::Change(entry) => requests.add_entry(entry, &args.request),
        // A change that is missing here would count as a conflict, or stay without a word.
        WatchEvent::Warning(text) => {
            bail!("the history of {client} cannot say what is chosen: {text}")
        }
    };
    client.read_changes(query, &mut on_event).await?;
    if let Some(offset) = args.request.iter().find(|offset| !requests.has_offset(**offset)) {
        bail!(
            "the history has no matching request at offset {offset}: yakt tail prints those that can be undone"
        );
    }
    Ok(requests)
}
