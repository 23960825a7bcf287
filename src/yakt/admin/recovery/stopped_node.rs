//! The metadata directory of a node that does not run: its lock, and checks before the next start.
//!
//! A log without `meta.properties` is refused. A new `meta.properties` would have a new directory id, so the node would
//! not be the voter that the log names. If that voter is the only one, no leader could ever be elected. The error gives
//! the lines of the missing file as far as the log knows them.

use anyhow::{Context, Result, bail, ensure};

use super::accidental_kafka_log::set_aside_kafka_log;
use super::recover_quorum::RecoveryPlan;
use crate::admin::migration::unfinished::check_no_unfinished_migration;
use crate::format::check_owner;
use crate::format::directory_locks::LockedDirectory;
use crate::format::meta_properties;
use crate::format::meta_properties::MetaProperties;
use crate::quorum::{self, Quorum};
use crate::system::clock::SystemClock;
use yakt_core::base::ids::base64;
use yakt_core::base::time_and_random::Clock;
use yakt_core::settings::Settings;

/// Locks the metadata directory, which must belong to this node and hold a log.
pub(crate) fn lock_directory(settings: &Settings) -> Result<(LockedDirectory, MetaProperties)> {
    let directory = &settings.metadata_log_dir;
    let meta = MetaProperties::read(directory)?.filter(|meta| meta.node_id == settings.node_id);
    let meta = meta.with_context(|| {
        format!("{} is not formatted for node {}", directory.display(), settings.node_id.0)
    })?;
    let lock = LockedDirectory::take(directory)?;
    // Opening would create an empty log and hide the loss of the old one.
    ensure!(Quorum::has_log(directory), "{} holds no log", directory.display());
    Ok((lock, meta))
}

/// Refuses a log without `meta.properties`, and sets aside one that Kafka began beside YAKt's by mistake. It must be
/// called before anything is formatted. Blocks.
pub(crate) fn check_log_is_owned(settings: &Settings) -> Result<()> {
    let directory = &settings.metadata_log_dir;
    let node = settings.node_id.0;
    check_no_unfinished_migration(directory)?;
    set_aside_kafka_log(settings)?;
    if !Quorum::has_log(directory) || MetaProperties::read(directory)?.is_some() {
        return Ok(());
    }
    let _lock = LockedDirectory::take(directory)?;
    let lines = quorum::known_directory(settings).map_or_else(String::new, |id| {
        let id = base64(id);
        format!(
            ", or create it with the lines version=1, node.id={node}, directory.id={id} and \
             cluster.id= as on the brokers"
        )
    });
    bail!(
        "{} holds a log, but its {} is missing. Restore that file{lines}. Keep the directory, since it may hold the newest \
         copy of the log. If a majority of three or more controllers has a leader (yakt status), it re-adds this one on an \
         empty directory that is given their cluster id",
        directory.display(),
        meta_properties::FILE
    )
}

/// An administrator formats a directory that a start has formatted, and in which no log has begun: from now on a majority of
/// the voters is enough to begin it. Gives back a sentence about that; `None`: the directory is no such one.
pub(crate) fn confirm_format(settings: &Settings, cluster_id: &str) -> Result<Option<String>> {
    let directory = &settings.metadata_log_dir;
    let Some(mut meta) = MetaProperties::read(directory)?.filter(|meta| meta.is_unattended) else {
        return Ok(None);
    };
    let _lock = LockedDirectory::take(directory)?;
    if Quorum::has_log(directory) && !quorum::is_empty(settings)? {
        return Ok(None);
    }
    check_owner(directory, &meta, Some(cluster_id), settings.node_id)?;
    meta.is_unattended = false;
    meta.write(directory, SystemClock::new().now())?;
    Ok(Some(format!(
        "{} was formatted by a start and holds no log yet. A majority of the voters formatted by yakt format can begin one \
         now.",
        directory.display()
    )))
}

/// Lets the only controller of a quorum start without the entries that its disk has lost, and returns a
/// message about it. Brokers may have seen later records, so the log continues as after
/// [`RecoveryPlan::execute`].
pub(crate) async fn accept_loss(mut settings: Settings) -> Result<String> {
    let (lock, meta) = lock_directory(&settings)?;
    settings.identity.directory_id = meta.directory_id;
    let mut message = quorum::accept_loss(&settings)?;
    drop(lock);
    let plan = RecoveryPlan::plan(settings, &[], None).await?;
    if let Some(fallback) = plan.best().fallback() {
        bail!("{}. Run yakt recover, which shows what can be kept", fallback.cause);
    }
    if plan.best().image().features().metadata_version().is_some()
        && let Some(old_files) = plan.execute().await?
    {
        message += &format!(" Its old files are in {}.", old_files.display());
    }
    Ok(message)
}
