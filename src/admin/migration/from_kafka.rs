//! `yakt take-over`: makes a data directory for this node from the log of Apache's controllers.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::unfinished::{TAKE_OVER_MARKER, check_no_unfinished_migration};
use crate::admin::log_files::import::{
    ImportedLog, replaced_controller_addresses, write_imported_log,
};
use crate::admin::log_files::kafka_quorum_copies::KafkaQuorumCopies;
use crate::feed::copied_log_end;
use crate::feed::metadata_log::EpochEnd;
use crate::files::write_durably;
use crate::format::directory_locks::LockedDirectory;
use crate::format::meta_properties::MetaProperties;
use crate::format::{self, kafka_start_guard};
use crate::quorum::Quorum;
use crate::settings::Settings;
use crate::time_and_random::{Clock, SystemClock};

/// Fails if the data directories of these settings cannot be created for this cluster. Changes nothing.
pub fn check_migration_target(settings: &Settings, cluster_id: &str) -> Result<()> {
    let directory = &settings.metadata_log_dir;
    check_no_unfinished_migration(directory)?;
    ensure!(!Quorum::has_log(directory), "{} holds a log already", directory.display());
    kafka_start_guard::refuse_kafka_log(directory)?;
    ensure!(
        settings.controller_endpoint().port != 0,
        "listeners: a fixed port is required, so that brokers find this node"
    );
    format::check_can_format(settings, cluster_id)
}

/// Creates the data directories of these settings from the copies that were found. They must not hold a log
/// yet. The node that starts on them continues where the old quorum ended.
pub async fn migrate_from_kafka(mut settings: Settings, copies: &KafkaQuorumCopies) -> Result<()> {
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
