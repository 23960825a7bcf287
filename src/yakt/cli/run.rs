//! `yakt` and `yakt run`: one node, in the foreground.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use tokio::runtime::Runtime;
use tracing_subscriber::EnvFilter;

use super::nonblocking_stderr::StderrLog;
use super::startup_banner::{bootstrap_servers, format_banner};
use super::{load_settings, local_broker, parse_format_options, print_line, worker_threads};
use crate::admin::recovery::stopped_node;
use crate::format::meta_properties::MetaProperties;
use crate::node::{ProcessHooks, ServiceManager, StartedNode};
use crate::quorum::Quorum;
use crate::system::clock::SystemClock;
use crate::system::entropy::random_source;
use crate::{format, node};
use yakt_core::base::ids::Millis;
use yakt_core::base::text::normalization;
use yakt_core::base::time_and_random::{Clock, RandomSource};
use yakt_core::settings::image_variables::{BITNAMI_CLUSTER_IDS, BITNAMI_PREFIX};
use yakt_core::settings::security_keys::SECURITY_KEYS;
use yakt_core::settings::{Settings, describe_controller, supported_keys};

/// The default log filter: YAKt's own messages, and warnings of the libraries. openraft warns at every
/// heartbeat that a peer misses; `quorum/peers/peer_client.rs` logs that once. openraft also logs an
/// error for each request during its shutdown, although the caller gets an error response.
/// lsm-tree warns on hosts with many cores that its cache may not hold filter blocks, and the store has none.
const LOG_FILTER: &str = "warn,lsm_tree::tree=error,yakt=info,kafka.authorizer.logger=info,openraft=error,openraft::raft=off,openraft::core::heartbeat=off";

/// The variable of Apache's container image for options of `kafka-storage format`.
const FORMAT_OPTIONS: &str = "STORAGE_FORMAT_ARGS";
/// The keys that name the metadata directory.
const DIRECTORY_KEYS: [&str; 3] = ["log.dirs", "log.dir", "metadata.log.dir"];
/// The cluster id in Apache's container image if CLUSTER_ID is not set.
const APACHE_IMAGE_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
/// Time for blocking threads to end after the node. One may wait for a name server that does not answer.
const THREAD_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Default, Args)]
pub(super) struct RunArgs {
    /// The node's properties file; the embedded defaults without one.
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// The node's properties file, instead of the argument FILE.
    #[arg(short, long, value_name = "FILE", conflicts_with = "file")]
    config: Option<PathBuf>,
    /// For container images: a folder whose server.properties or controller.properties is used, if present.
    #[arg(long, value_name = "FOLDER", conflicts_with_all = ["file", "config"])]
    mounted: Option<PathBuf>,
    /// The file to use if that folder has none and no environment variable identifies this controller; other
    /// variables are added to it.
    #[arg(long, value_name = "FILE", requires = "mounted")]
    otherwise: Option<PathBuf>,
    /// Set a key; takes precedence over the file and the environment.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// The cluster id: the directories are formatted with it at the first start, and must match it later; by default
    /// CLUSTER_ID from the environment.
    #[arg(long)]
    cluster_id: Option<String>,
    /// The release whose feature levels a new cluster starts with, for example 4.4, which excludes older brokers;
    /// upgrade existing clusters with kafka-features.
    #[arg(long, value_name = "VERSION")]
    release_version: Option<String>,
}

impl RunArgs {
    /// The properties file to use. Apache's container image looks for one in the same order. Variables that
    /// only set single keys do not replace the default file: without it, the node would form a new cluster of
    /// its own.
    fn properties_file(&self, variables: impl Iterator<Item = OsString>) -> Option<PathBuf> {
        let Some(folder) = &self.mounted else {
            return self.file.clone().or_else(|| self.config.clone());
        };
        let names = ["server.properties", "controller.properties"];
        let mounted_file =
            names.map(|name| folder.join(name)).into_iter().find(|file| file.exists());
        let variables: Vec<String> = variables.filter_map(|name| name.into_string().ok()).collect();
        let is_described = describe_controller(variables.iter().map(String::as_str));
        mounted_file.or_else(|| self.otherwise.clone().filter(|_| !is_described))
    }
}

/// Starts a node and returns when it has stopped. A directory that is not formatted yet is formatted.
pub(super) fn run_node(args: &RunArgs, log: &StderrLog) -> anyhow::Result<()> {
    let file = args.properties_file(std::env::vars_os().map(|(name, _)| name));
    let file = file.as_deref();
    let mut settings = load_settings(file, &args.overrides)?;
    // Before the directory is formatted, so that an invalid number of workers changes nothing.
    let runtime = worker_threads::start_node_workers()?;
    node::state_log::survive_sigquit(&runtime)?;
    let change_filter = start_logging(&settings, log.clone());
    let cluster_id = cluster_id(args, file, &settings)?;
    let cluster_id = cluster_id.as_deref();
    let now = SystemClock::new().now();
    let random = random_source();
    stopped_node::check_log_is_owned(&settings)?;
    if args.mounted.is_some() && MetaProperties::read(&settings.metadata_log_dir)?.is_none() {
        let options = std::env::var(FORMAT_OPTIONS).unwrap_or_default();
        format_storage_with_options(&settings, cluster_id, &options, now, &random)?;
    }
    let names_directory = DIRECTORY_KEYS.iter().any(|key| settings.given.contains_key(*key));
    if args.mounted.is_some() && !names_directory {
        let directory = std::path::absolute(&settings.metadata_log_dir)?;
        settings.notes.push(format!(
            "log.dirs is not set, so the metadata is in {}. If the volume is elsewhere, it is lost with the container",
            directory.display()
        ));
    }
    let opened_directory =
        node::open_directory(&mut settings, cluster_id, args.release_version.as_deref())?;
    opened_directory.lines.iter().for_each(|line| print_or_warn(line));
    let reload = || match load_settings(file, &args.overrides) {
        Ok(settings) => {
            change_filter(&settings);
            tracing::info!(
                "SIGHUP: reloading yakt.log and certificates; other keys take effect after a restart"
            );
        }
        Err(error) => tracing::error!("SIGHUP: configuration not reloaded: {error:#}"),
    };
    // In a terminal SIGHUP ends the node, because it means that the terminal was closed.
    let is_service = !io::IsTerminal::is_terminal(&io::stdin());
    let process_hooks = ProcessHooks {
        manager: ServiceManager::of_environment(|name| std::env::var(name).ok()),
        reload: is_service.then_some(&reload),
    };
    let is_new_cluster = may_begin_cluster(&settings, &opened_directory);
    let has_defaults = file.is_none() && args.mounted.is_none();
    run_and_shut_down(
        runtime,
        node::run(settings, opened_directory, process_hooks, |started_node| {
            print_banner(started_node, has_defaults, is_new_cluster)
        }),
    )
}

/// Whether this start can be the first of a cluster: the node has no log, and was not formatted to join a quorum.
fn may_begin_cluster(settings: &Settings, directory: &format::OpenedDirectory) -> bool {
    let is_formatted_now = !directory.lines.is_empty();
    let is_initial_voter = if settings.controller_quorum_voters.is_empty() {
        !directory.voters.is_empty()
    } else {
        is_formatted_now || settings.identity.is_formatted_by_administrator
    };
    is_initial_voter && !Quorum::has_log(&settings.metadata_log_dir)
}

/// Prints the banner. A node without a properties file first prepares the configuration of a broker.
fn print_banner(started_node: &StartedNode<'_>, has_defaults: bool, is_new_cluster: bool) {
    let mut broker = None;
    if has_defaults
        && started_node.voters.len() <= 1
        && local_broker::supports_local_broker(started_node.settings)
    {
        let folder = Path::new(local_broker::FOLDER);
        match local_broker::prepare_broker_config(
            folder,
            started_node.settings,
            &bootstrap_servers(started_node),
        ) {
            Ok(local_broker) => broker = Some(local_broker),
            Err(error) => tracing::warn!("no broker configuration was written: {error:#}"),
        }
    }
    print_or_warn(&format_banner(started_node, broker.as_ref(), is_new_cluster));
}

/// Formats the directories with the options that Apache's container image takes for that. Without options,
/// the start formats them.
fn format_storage_with_options(
    settings: &Settings,
    cluster_id: Option<&str>,
    options: &str,
    now: Millis,
    random: &RandomSource,
) -> anyhow::Result<()> {
    if normalization::trim(options).is_empty() {
        return Ok(());
    }
    let cluster_id = cluster_id.with_context(|| {
        format!("{FORMAT_OPTIONS} is set: CLUSTER_ID must be set, too, the same for all nodes")
    })?;
    let parsed_options = parse_format_options(cluster_id, options);
    // The errors omit the value, which can have the passwords of --add-scram.
    let mut parsed_options = parsed_options.context(FORMAT_OPTIONS)?;
    // A container does this at each start, also on a volume that was lost.
    parsed_options.is_unattended = true;
    // Any other node can join a quorum, and begins no log beside its own.
    if parsed_options.controllers == format::InitialControllers::Standalone {
        format::check_no_log_nearby(settings, Some(cluster_id))?;
    }
    format::format(settings, &parsed_options, now, random)?
        .iter()
        .for_each(|line| print_or_warn(line));
    Ok(())
}

/// The cluster id for this start. Bitnami's variables count at the first start only, as in its image.
fn cluster_id(
    args: &RunArgs,
    file: Option<&Path>,
    settings: &Settings,
) -> anyhow::Result<Option<String>> {
    let non_empty = |id: &str| Some(normalization::trim(id).to_owned()).filter(|id| !id.is_empty());
    let variable = |name: &str| non_empty(&std::env::var(name).ok()?);
    let explicit_id = args.cluster_id.as_deref().map_or_else(|| variable("CLUSTER_ID"), non_empty);
    if explicit_id.is_some() {
        return Ok(explicit_id);
    }
    let bitnami_id = BITNAMI_CLUSTER_IDS.into_iter().find_map(|name| Some((name, variable(name)?)));
    if let Some(MetaProperties { cluster_id, .. }) =
        MetaProperties::read(&settings.metadata_log_dir)?
    {
        if let Some((name, id)) = bitnami_id.filter(|(_, id)| *id != cluster_id) {
            tracing::warn!(
                "{name}={id} has no effect: the directory belongs to cluster {cluster_id}"
            );
        }
        return Ok(None);
    }
    if let Some((_, id)) = bitnami_id {
        return Ok(Some(id));
    }
    // Brokers in Apache's image use its default, too. Bitnami's image has none.
    let is_bitnami =
        std::env::vars_os().any(|(name, _)| name.to_string_lossy().starts_with(BITNAMI_PREFIX));
    let uses_own_file = file.is_some() && file == args.otherwise.as_deref();
    if args.mounted.is_none() || uses_own_file || is_bitnami {
        return Ok(None);
    }
    // Unlike an id that is given, this one does not show that a new cluster is intended.
    format::check_no_log_nearby(settings, None)?;
    Ok(Some(APACHE_IMAGE_CLUSTER_ID.to_owned()))
}

/// Runs the node to its end, and abandons threads that do not end. The node has closed its store by then, and
/// other writes of these threads can be interrupted at any moment.
pub(super) fn run_and_shut_down<T>(runtime: Runtime, node: impl Future<Output = T>) -> T {
    let result = runtime.block_on(node);
    runtime.shutdown_timeout(THREAD_SHUTDOWN_TIMEOUT);
    result
}

/// A full disk behind standard output, or a closed one, does not stop the node.
pub(super) fn print_or_warn(text: &str) {
    if let Err(error) = print_line(text) {
        tracing::warn!("{error:#}");
    }
}

/// Sends logs to standard error. The returned function applies a changed log level.
pub(super) fn start_logging(settings: &Settings, log: StderrLog) -> Box<dyn Fn(&Settings)> {
    let on_terminal = io::IsTerminal::is_terminal(&io::stderr());
    log.set_json(settings.yakt_log_is_json);
    let subscriber =
        tracing_subscriber::fmt().with_env_filter(log_filter(settings)).with_writer(log.clone());
    // A reload fails only if the subscriber is gone.
    let change_filter: Box<dyn Fn(&Settings)> = if settings.yakt_log_is_json {
        let subscriber = subscriber.json().flatten_event(true).with_filter_reloading();
        let handle = subscriber.reload_handle();
        subscriber.init();
        Box::new(move |settings| handle.reload(log_filter(settings)).unwrap_or_default())
    } else {
        let subscriber = subscriber.with_ansi(on_terminal).with_filter_reloading();
        let handle = subscriber.reload_handle();
        subscriber.init();
        Box::new(move |settings| handle.reload(log_filter(settings)).unwrap_or_default())
    };
    // A start that is refused prints only its reason.
    log.defer(|| tracing::info!("YAKt {} starts", crate::system::build_info::RELEASE_AND_COMMIT));
    change_filter
}

/// The log filter of `RUST_LOG`, else of `yakt.log`.
fn log_filter(settings: &Settings) -> EnvFilter {
    let directives = std::env::var("RUST_LOG").ok().or_else(|| settings.yakt_log.clone());
    EnvFilter::builder().parse_lossy(directives.as_deref().unwrap_or(LOG_FILTER))
}

/// The list of keys for `yakt run --help`.
pub(super) fn config_keys_help() -> String {
    let mut text = String::from(
        "A FILE that describes a controller has process.roles, node.id, listeners, and controller.quorum.voters or \
         controller.quorum.bootstrap.servers.\n\nKeys, with the environment variable that sets each; the prefix \
         KAFKA_CFG_ works like KAFKA_:\n",
    );
    for key in supported_keys::TABLE {
        write!(text, "\n  {} ({})\n      {}", key.name, key.environment_name(), key.about)
            .expect("a String takes everything");
        if matches!(key.kind, supported_keys::ValueKind::Number(..)) {
            write!(text, "; {}", key.allowed()).expect("a String takes everything");
        }
    }
    text.push_str(
        "\n\nTLS and authentication; listener.name.NAME. in front of a key sets it for one listener:\n",
    );
    for key in SECURITY_KEYS {
        write!(text, "\n  {}\n      {}", key.name, key.about).expect("a String takes everything");
        if !key.default.is_empty() {
            write!(text, "; default {}", key.default).expect("a String takes everything");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn container_uses_default_config_unless_environment_configures_node() {
        let folder = tempfile::tempdir().unwrap();
        let args = RunArgs {
            mounted: Some(folder.path().to_owned()),
            otherwise: Some("own".into()),
            ..RunArgs::default()
        };
        let config_file =
            |variables: &[&str]| args.properties_file(variables.iter().map(OsString::from));
        for variable in [
            "YAKT_LOG",
            "KAFKA_HEAP_OPTS",
            "KAFKA_NUM_PARTITIONS",
            "KAFKA_LOG_DIRS",
            "KAFKA_ADVERTISED_LISTENERS",
        ] {
            assert_eq!(config_file(&["PATH", variable]), Some("own".into()), "{variable}");
        }
        for variable in ["KAFKA_NODE_ID", "KAFKA_CFG_PROCESS_ROLES", "KAFKA_LISTENERS"] {
            assert_eq!(config_file(&["PATH", variable, "KAFKA_HEAP_OPTS"]), None, "{variable}");
        }
        let mounted_file = folder.path().join("server.properties");
        std::fs::write(&mounted_file, "").unwrap();
        assert_eq!(config_file(&["KAFKA_NODE_ID"]), Some(mounted_file));
    }

    #[test]
    fn container_is_formatted_with_storage_format_args() {
        let folder = tempfile::tempdir().unwrap();
        let log_dir = folder.path().join("data");
        let settings = Settings {
            log_dirs: vec![log_dir.clone()],
            metadata_log_dir: log_dir.clone(),
            ..Settings::default()
        };
        let format = |id, options| {
            let result = format_storage_with_options(&settings, id, options, 0, &random_source());
            result.map_err(|error| format!("{error:#}"))
        };
        assert_eq!(format(None, " "), Ok(()));
        assert!(format(None, "--standalone").unwrap_err().contains("CLUSTER_ID must be set"));
        let error = format(Some("x"), "--alone -S password=hunter2").unwrap_err();
        assert_eq!(error, "STORAGE_FORMAT_ARGS: unexpected argument '--alone' found");
        assert!(MetaProperties::read(&log_dir).unwrap().is_none());
        assert_eq!(format(Some("x"), "--no-initial-controllers"), Ok(()));
        assert_eq!(MetaProperties::read(&log_dir).unwrap().unwrap().cluster_id, "x");
    }

    #[test]
    fn hung_thread_does_not_block_exit() {
        let (started_tx, started_rx) = tokio::sync::oneshot::channel();
        let (_sender, receiver) = mpsc::channel::<()>();
        let blocking_task = move || {
            started_tx.send(()).ok();
            receiver.recv().ok();
        };
        let result = run_and_shut_down(Runtime::new().unwrap(), async {
            tokio::task::spawn_blocking(blocking_task);
            started_rx.await
        });
        assert_eq!(result, Ok(()));
    }
}
