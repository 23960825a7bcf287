//! `yakt take-over`: migrates a cluster from Apache's controllers to a YAKt node.

use std::path::{Path, PathBuf};
use std::slice;

use anyhow::{Context, ensure};
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use super::{NodeFile, block_on_multi_thread, load_settings, print_line};
use crate::admin::log_files::kafka_quorum_copies::KafkaQuorumCopies;
use crate::admin::migration;
use crate::admin::migration::checks::{MigrationFindings, check_migration};
use crate::admin::migration::log_copy_writer::LogCopyWriter;
use crate::admin::migration::log_follower::LogFollower;
use crate::node::broker_listener_check::{check_before_take_over, describe_requirement};
use crate::security::ConnectionSecurity;
use yakt_core::base::features;
use yakt_core::base::text::input_grammar::parse_addresses;
use yakt_core::rules::brokers::kafka_3_9;
use yakt_core::rules::policy;
use yakt_core::settings::Settings;

/// Name of the folder for a follower's copy, in the metadata directory.
const LOG_COPY_DIRECTORY: &str = "followed";

#[derive(Debug, Args)]
pub(super) struct TakeOverArgs {
    #[command(flatten)]
    node: NodeFile,
    /// The metadata directory of a stopped controller, or a copy of it; one for each of a majority of them. Those of
    /// brokers, which may run, can be named as well: the newest copy is used.
    #[arg(long, value_name = "DIR", required_unless_present = "follow")]
    from: Vec<PathBuf>,
    /// Replicate the log of the running controllers at these addresses, print when to stop each of them, and migrate
    /// then.
    #[arg(long, value_name = "HOST:PORT,...", conflicts_with = "from")]
    follow: Option<String>,
    /// Only print what was found, what prevents the migration, and which brokers would not start again; all controllers may run.
    #[arg(long)]
    check: bool,
}

/// Prints what was found, and creates the node's directory from it.
pub(super) fn run_take_over(args: &TakeOverArgs) -> anyhow::Result<()> {
    let settings = load_settings(args.node.path(), &[])?;
    block_on_multi_thread(async {
        match &args.follow {
            None => migrate_from_directories(settings, &args.from, args.check).await,
            Some(servers) => migrate_from_running_quorum(settings, servers, args.check).await,
        }
    })?
}

async fn migrate_from_directories(
    settings: Settings,
    from: &[PathBuf],
    check: bool,
) -> anyhow::Result<()> {
    let copies = KafkaQuorumCopies::read(from)?;
    let findings = check_and_print_findings(&copies, &settings, &[]).await?;
    if check {
        print_broker_warnings(&copies, &settings).await?;
        return print_line(match findings.running.as_slice() {
            [] => "No obstacles found.",
            _ => "No obstacles found; stop all controllers before the migration.",
        });
    }
    ensure!(findings.running.is_empty(), "{}: stop it first", findings.running.join(", "));
    finish_migration(settings, &copies).await
}

/// A signal ends it with an error, so that the copy of the log is deleted. That copy holds secrets.
async fn migrate_from_running_quorum(
    settings: Settings,
    servers: &str,
    check: bool,
) -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    tokio::select! {
        result = Box::pin(follow_and_migrate(settings, servers, check)) => result,
        _ = interrupt.recv() => anyhow::bail!("SIGINT: the migration is not finished"),
        _ = terminate.recv() => anyhow::bail!("SIGTERM: the migration is not finished"),
    }
}

async fn follow_and_migrate(settings: Settings, servers: &str, check: bool) -> anyhow::Result<()> {
    let servers = parse_addresses(servers).map_err(anyhow::Error::msg).context("--follow")?;
    let servers: Vec<_> = servers.into_iter().map(|address| (address.host, address.port)).collect();
    let security = ConnectionSecurity::load(&settings)?;
    let directory = settings.metadata_log_dir.join(LOG_COPY_DIRECTORY);
    let writer = LogCopyWriter::begin(&directory)?;
    let print_progress = |text: &str| {
        print_line(text).ok(); // a closed standard output does not stop the migration
    };
    let mut follower = LogFollower::begin(&security, &servers, writer, &print_progress).await?;
    let warnings = follower.check_voters().await?;
    follower.catch_up().await?;
    let copies = read_complete_copy(&directory, &follower)?;
    check_and_print_findings(&copies, &settings, &warnings).await?;
    if check {
        print_broker_warnings(&copies, &settings).await?;
        return print_line("No obstacles found.");
    }
    drop(copies);
    follower.follow_until_stopped().await?;
    finish_migration(settings, &read_complete_copy(&directory, &follower)?).await
}

/// The copy of a follower, which has everything that its leader had.
fn read_complete_copy(
    directory: &Path,
    follower: &LogFollower<'_>,
) -> anyhow::Result<KafkaQuorumCopies> {
    let copies = KafkaQuorumCopies::read(slice::from_ref(&directory.to_owned()))?;
    Ok(KafkaQuorumCopies { is_complete: true, controllers: follower.controllers(), ..copies })
}

/// Prints what was found, with warnings. It fails if something prevents the migration.
async fn check_and_print_findings(
    copies: &KafkaQuorumCopies,
    settings: &Settings,
    warnings: &[String],
) -> anyhow::Result<MigrationFindings> {
    print_line(&format_copies(copies))?;
    let findings = check_migration(copies, settings);
    let upgrade = kafka_3_9::upgrade_warning(&copies.image);
    for warning in warnings.iter().chain(&findings.warnings).chain(&upgrade) {
        print_line(&format!("Warning: {warning}."))?;
    }
    ensure!(findings.obstacles.is_empty(), "{}", findings.obstacles.join("; "));
    migration::check_migration_target(settings, &copies.best().owner.cluster_id)?;
    migration::check_no_yakt_controller(settings, copies).await?;
    print_line(&format!("After the migration, {}.", describe_requirement(settings)))?;
    Ok(findings)
}

/// Only `--check` asks the brokers, because a silent one would prolong the time without a controller.
async fn print_broker_warnings(
    copies: &KafkaQuorumCopies,
    settings: &Settings,
) -> anyhow::Result<()> {
    let warnings = check_before_take_over(settings, &copies.image, &copies.voters()).await;
    warnings.iter().try_for_each(|warning| print_line(&format!("Warning: {warning}.")))
}

async fn finish_migration(settings: Settings, copies: &KafkaQuorumCopies) -> anyhow::Result<()> {
    let message = format!(
        "{} now has all metadata for node {}, which starts after epoch {}. Prevent the old controllers from starting \
         again, and start this node.",
        settings.metadata_log_dir.display(),
        settings.node_id.0,
        copies.next_epoch()
    );
    let directory = settings.metadata_log_dir.clone();
    migration::migrate_from_kafka(settings, copies).await?;
    if copies.is_complete {
        migration::note_followed_copy(&directory, copies)?;
    }
    print_line(&message)
}

fn format_copies(copies: &KafkaQuorumCopies) -> String {
    let best_copy = copies.best();
    let image = &copies.image;
    let level = image.features().metadata_version().and_then(features::metadata_version);
    let level = level.map_or_else(|| "none".to_owned(), |level| level.to_string());
    let counts = image.counts();
    let mut lines = vec![
        format!("Cluster {}, metadata.version {level}", best_copy.owner.cluster_id),
        format!(
            "  topics {}, partitions {}, brokers {}, ACLs {}, SCRAM users {}, delegation tokens {}",
            counts.topics,
            counts.partitions,
            image.brokers().count(),
            image.acl_count(),
            image.scram_credentials().count(),
            image.delegation_tokens().count()
        ),
    ];
    let rules = policy::stored_entries(image).into_iter();
    lines.extend(rules.map(|(key, value)| format!("  topic policy: {key}={value}")));
    let protected_count = policy::topics_protected_by_name(image).count();
    lines.extend(
        (protected_count > 0)
            .then(|| format!("  topics that are protected by name: {protected_count}")),
    );
    for (index, copy) in copies.copies.iter().enumerate() {
        let is_best = index == 0 && copies.copies.len() > 1;
        lines.push(format!(
            "  {}: ends at offset {}, epoch {}{}",
            copies.owner_name(copy),
            copy.end.end_offset,
            copy.end.epoch,
            if is_best { "; selected" } else { "" }
        ));
    }
    lines.join("\n")
}
