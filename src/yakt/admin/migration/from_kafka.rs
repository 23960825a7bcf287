//! `yakt take-over`: makes a data directory for this node from the log of Apache's controllers.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::unfinished::{TAKE_OVER_MARKER, check_no_unfinished_migration};
use crate::admin::log_files::import::{
    ImportedLog, replaced_controller_addresses, write_imported_log,
};
use crate::admin::log_files::kafka_quorum_copies::KafkaQuorumCopies;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::detect_yakt_leader::find_yakt_leader;
use crate::feed::copied_log_end;
use crate::feed::metadata_log::EpochEnd;
use crate::format::directory_locks::{LockedDirectory, lock_owner};
use crate::format::meta_properties::MetaProperties;
use crate::format::{self, kafka_start_guard};
use crate::quorum::{self, Quorum};
use crate::security::ConnectionSecurity;
use crate::system::clock::SystemClock;
use yakt_core::base::files::write_durably;
use yakt_core::base::time_and_random::Clock;
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::join;

/// Fails if the data directories of these settings cannot be created for this cluster. Changes nothing.
pub(crate) fn check_migration_target(settings: &Settings, cluster_id: &str) -> Result<()> {
    let directory = &settings.metadata_log_dir;
    check_no_unfinished_migration(directory)?;
    // A node that was started too early has an empty store.
    let has_log = Quorum::has_log(directory) && !quorum::has_empty_hard_state(directory);
    ensure!(!has_log, "{} holds a log already", directory.display());
    kafka_start_guard::refuse_kafka_log(directory)?;
    ensure!(
        settings.controller_endpoint().port != 0,
        "listeners: a fixed port is required, so that brokers find this node"
    );
    format::check_can_format(settings, cluster_id)
}

/// Fails if a configured server has a leader of this cluster under YAKt, or if this node runs.
pub(crate) async fn check_no_yakt_controller(
    settings: &Settings,
    copies: &KafkaQuorumCopies,
) -> Result<()> {
    let cluster_id = &copies.best().owner.cluster_id;
    // The migration waits until the quorum that it follows has stopped, whatever its controllers are.
    let followed_epoch = copies.is_complete.then(|| copies.best().end.epoch);
    let voters = settings.controller_quorum_voters.iter();
    let mut servers: Vec<_> = voters.map(|(_, host, port)| (host.clone(), *port)).collect();
    servers.extend(settings.controller_quorum_bootstrap_servers.iter().cloned());
    // The directories can be migrated before the keys of this node are in place.
    if let Ok(security) = ConnectionSecurity::load(settings)
        && let Some(((host, port), quorum)) =
            find_yakt_leader(&BootstrapControllers::new(servers, security), cluster_id).await
        && Some(quorum.epoch) != followed_epoch
    {
        bail!(
            "YAKt's controller at {} has cluster {cluster_id} already, with node {} as its leader. yakt take-over runs on one node \
             only: start this node with that cluster id, and it joins. If that quorum lacks your topics, stop it first",
            join(&host, port),
            quorum.leader.0
        );
    }
    let directory = &settings.metadata_log_dir;
    match lock_owner(directory).filter(|pid| *pid != std::process::id()) {
        Some(pid) => bail!("process {pid} runs on {}: stop it first", directory.display()),
        None => Ok(()),
    }
}

/// Creates the data directories of these settings from the copies that were found. They must not hold a log
/// yet. The node that starts on them continues where the old quorum ended.
pub(crate) async fn migrate_from_kafka(
    mut settings: Settings,
    copies: &KafkaQuorumCopies,
) -> Result<()> {
    let directory = settings.metadata_log_dir.clone();
    let best_copy = copies.best();
    let _lock = LockedDirectory::take(&directory)?;
    check_migration_target(&settings, &best_copy.owner.cluster_id)?;
    let marker = directory.join(TAKE_OVER_MARKER);
    write_durably(&marker, b"")?;
    let imported_log = ImportedLog {
        cluster_id: best_copy.owner.cluster_id.clone(),
        start_state: best_copy.log.first_state()?,
        log: best_copy.log.batches(),
        image: &copies.image,
        epoch: copies.next_epoch(),
        is_possibly_outdated: false,
    };
    Box::pin(write_imported_log(&mut settings, imported_log)).await?;
    let mut meta = MetaProperties::read(&directory)?.context("it was just written")?;
    meta.earlier_controllers =
        replaced_controller_addresses(copies.controllers.iter().cloned(), &settings);
    meta.write(&directory, SystemClock::new().now())?;
    fs::remove_file(&marker).with_context(|| format!("cannot remove {}", marker.display()))
}

/// Lets brokers truncate what they have after a copy that was followed to its last commit. Directories are no such proof,
/// because they can be outdated.
pub(crate) fn note_followed_copy(directory: &Path, copies: &KafkaQuorumCopies) -> Result<()> {
    let end = copies.best().end;
    copied_log_end::write(directory, EpochEnd { epoch: end.epoch, offset: end.end_offset })
}
