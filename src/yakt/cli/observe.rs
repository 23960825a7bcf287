//! `yakt observe`: the console, health, metrics and history of a cluster whose controllers are Apache's.

use std::sync::Arc;

use anyhow::{Context, Result};
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use super::cluster_args::ClusterArgs;
use super::nonblocking_stderr::StderrLog;
use super::run::{print_or_warn, run_and_shut_down, start_logging};
use super::startup_banner::console_url;
use super::status::format_observer_report;
use super::worker_threads;
use crate::admin::inspect::observe::{
    ObserverDirectory, QuorumObserver, UNKNOWN_CLUSTER_ID, for_apache_controllers, inherited_keys,
};
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::read_kubernetes_secrets;
use crate::node::observer::start_observer_http;
use crate::node::{StartedNode, state_log};
use yakt_core::base::text::phrases::count_text;
use yakt_core::settings::Settings;
use yakt_core::settings::suggestions::KafkaKeys;

/// With an authorizer, the ACLs of the cluster apply to HTTP callers from other machines.
const DEFAULTS: [&str; 2] = [
    "log.dirs=yakt-observer",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
];

#[derive(Debug, Args)]
pub(super) struct ObserveArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Set a key of the observer, such as yakt.http.listeners, or metadata.log.dir instead of ./yakt-observer.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// The cluster id. Without it the first start asks the controllers, which needs Alter on the cluster.
    #[arg(long)]
    cluster_id: Option<String>,
}

/// Runs until SIGTERM or SIGINT.
pub(super) fn run_observe(args: &ObserveArgs, log: &StderrLog) -> Result<()> {
    let controllers = args.cluster.bootstrap_controllers()?;
    let observer_logs_in = controllers.security.logs_in();
    let settings = Settings { observer_logs_in, ..observer_settings(args, &controllers)? };
    let runtime = worker_threads::start_node_workers()?;
    state_log::survive_sigquit(&runtime)?;
    drop(start_logging(&settings, log.clone()));
    run_and_shut_down(runtime, async {
        let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
        let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
        tokio::select! {
            result = Box::pin(observe(&controllers, settings, args.cluster_id.clone())) => result,
            _ = terminate.recv() => Ok(()),
            _ = interrupt.recv() => Ok(()),
        }
    })
}

/// The environment has no effect: on the host of a broker, its variables name the broker's directories.
fn observer_settings(args: &ObserveArgs, controllers: &BootstrapControllers) -> Result<Settings> {
    let inherited =
        inherited_keys(controllers)?.into_iter().map(|(key, value)| format!("{key}={value}"));
    // The observer has no listener. Its own login shows a mechanism that the controllers have enabled.
    let mechanism = (controllers.security.scram_mechanism())
        .map(|it| format!("listener.name.https.sasl.enabled.mechanisms={}", it.name()));
    let defaults = DEFAULTS.map(str::to_owned).into_iter().chain(mechanism);
    let keys = defaults.chain(inherited).chain(args.overrides.clone());
    let settings = Settings::load(
        None,
        [],
        &keys.collect::<Vec<_>>(),
        KafkaKeys(&yakt_core::rules::configs::config_keys::broker_key_names()),
        &read_kubernetes_secrets::read_object,
    )?;
    Ok(for_apache_controllers(settings))
}

async fn observe(
    controllers: &BootstrapControllers,
    mut settings: Settings,
    mut cluster_id: Option<String>,
) -> Result<()> {
    // An observer that has a history serves it also while no controller answers.
    let is_new = !ObserverDirectory::exists(&settings.metadata_log_dir);
    if is_new {
        controllers.are_apache().await?;
        if cluster_id.is_none() {
            cluster_id = controllers.cluster_id_if_allowed().await?;
        }
    } else {
        tracing::info!("loading the history in {}", settings.metadata_log_dir.display());
    }
    let directory = ObserverDirectory::open(Arc::new(settings.clone()), cluster_id)?;
    directory
        .cluster_id()
        .unwrap_or(UNKNOWN_CLUSTER_ID)
        .clone_into(&mut settings.identity.cluster_id);
    let settings = Arc::new(settings);
    let mut follower =
        QuorumObserver::with_directory(controllers, directory).with_context(|| {
            format!("cannot read the history in {}", settings.metadata_log_dir.display())
        })?;
    let publisher = follower.publisher().clone();
    let (published, clock, observations) =
        (publisher.subscribe(), publisher.clock(), publisher.observations());
    let (mut quit, state) = (state_log::listen_for_sigquit()?, published.clone());
    tokio::spawn(async move { state_log::log_state_at_signals(&mut quit, state).await });
    let mut http =
        start_observer_http(published, Arc::clone(&settings), clock, observations).await?;
    http.publish_token(&settings.metadata_log_dir);
    let age_watcher = publisher.clone();
    tokio::spawn(async move { age_watcher.watch_age().await });
    let started =
        StartedNode { settings: &settings, kafka: &[], http: http.addresses(), voters: &[] };
    print_or_warn(&format!(
        "YAKt observes cluster {}, and changes nothing in it.\n  Console  {}\n  History  {}",
        settings.identity.cluster_id,
        console_url(&started).as_deref().unwrap_or("off"),
        settings.metadata_log_dir.display()
    ));
    while publisher.report().confirmed_at.is_none() {
        follower.next_batches(None).await?;
    }
    let counts = follower.image().counts();
    print_or_warn(&format!(
        "{}Ready: {}, {}, {}.",
        format_observer_report(&publisher.report()),
        count_text(follower.image().brokers().len(), "broker"),
        count_text(counts.topics, "topic"),
        count_text(counts.partitions, "partition")
    ));
    let error = follower.follow().await;
    tracing::error!(
        "{error:#}. The observer serves its last state and its history until it is stopped"
    );
    std::future::pending().await
}
