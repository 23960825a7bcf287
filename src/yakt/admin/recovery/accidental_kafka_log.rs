//! Sets aside the log that an Apache controller began by mistake on the directory of a YAKt node.
//!
//! Directories of earlier releases lack the guard that prevents this (`format/kafka_start_guard.rs`). Such a log is
//! moved away only if two things hold. It does not continue this cluster: it begins at offset 0, with a batch that is
//! younger than the last one of YAKt's log, whose times never decrease. It is not needed: it has no topics.
//! Otherwise the start is refused, because brokers may hold data of the cluster that the log describes.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

use crate::admin::log_files::kafka_metadata_dir::KafkaMetadataDir;
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::TruncatedBatch;
use crate::format::bootstrap_checkpoint::{LOG_DIRECTORY, VOTERS_FILE};
use crate::format::directory_locks::{LockedDirectory, UnusedDirectory};
use crate::format::{kafka_start_guard, meta_properties};
use crate::quorum::{OfflineLog, Quorum};
use crate::system::clock::SystemClock;
use yakt_core::base::ids::Millis;
use yakt_core::base::time_and_random::Clock;
use yakt_core::records::batch::Batch;
use yakt_core::settings::Settings;

/// The first segment of a log that begins at offset 0.
const FIRST_SEGMENT: &str = "00000000000000000000.log";
/// Prefix of the folder for the files; the time follows.
const ARCHIVE_PREFIX: &str = "kafka-log-";

/// Does so if there is such a log beside YAKt's own. Returns the folder that it was moved to. Blocks.
pub(super) fn set_aside_kafka_log(settings: &Settings) -> Result<Option<PathBuf>> {
    let directory = &settings.metadata_log_dir;
    let folder = directory.join(LOG_DIRECTORY);
    if !Quorum::has_log(directory) || !kafka_start_guard::holds_segments(&folder)? {
        return Ok(None);
    }
    let _lock = LockedDirectory::take(directory)?;
    let path = directory.display();
    let unused_directory = UnusedDirectory::check(directory)?;
    ensure!(unused_directory.is_some(), "{path} is in use by a Kafka process: stop it first");
    drop(unused_directory);
    let start_time = first_batch(&folder)?.map(|batch| batch.time());
    if let Some(start_time) = start_time {
        check_log_is_unrelated(settings, start_time).with_context(|| {
            format!(
                "{path} holds the log of YAKt, and in {LOG_DIRECTORY} one of an Apache Kafka controller that was \
                 started on it. If the cluster is Kafka's now, give YAKt another directory. If it is YAKt's, move \
                 {LOG_DIRECTORY} away"
            )
        })?;
    }
    let archive = directory
        .join(format!("{ARCHIVE_PREFIX}{}", meta_properties::compact(SystemClock::new().now())));
    move_log(&folder, &archive)?;
    kafka_start_guard::write(directory)?;
    tracing::warn!(
        "an Apache Kafka controller was started on {path} and began an empty metadata log there. It was moved to {}. \
         Prevent that controller from starting again. Brokers that were restarted meanwhile may have marked replicas as \
         stray: see yakt strays",
        archive.display()
    );
    Ok(Some(archive))
}

/// The batch at offset 0; `None` if the log is empty.
fn first_batch(folder: &Path) -> Result<Option<Batch>> {
    let path = folder.join(FIRST_SEGMENT);
    let read_first_batch =
        || match snapshot_file::next_batch(&mut BufReader::new(File::open(&path)?)) {
            Err(error) if error.is::<TruncatedBatch>() => Ok(None),
            read => read,
        };
    read_first_batch().with_context(|| format!("cannot read {}", path.display()))
}

/// Fails unless this log has no topics and begins after the last batch of YAKt's log.
fn check_log_is_unrelated(settings: &Settings, start_time: Millis) -> Result<()> {
    let directory = &settings.metadata_log_dir;
    let clock = Arc::new(SystemClock::new());
    let read_log = OfflineLog::read(directory, settings.log_format, clock);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let yakt_log = runtime.context("cannot start a worker thread")?.block_on(read_log)?;
    ensure!(yakt_log.image().end_offset() > 0, "YAKt's log is empty");
    ensure!(
        start_time > yakt_log.image().last_time(),
        "Kafka's log does not begin after the end of YAKt's, so it may continue it"
    );
    let topics = KafkaMetadataDir::read(directory)?.image()?.counts().topics;
    ensure!(topics == 0, "Kafka's log has {topics} topics");
    Ok(())
}

/// Moves the files of a log, the first segment last, so that an interrupted move is repeated. The snapshot with the
/// initial voters stays, because `yakt format` has written it.
fn move_log(folder: &Path, archive: &Path) -> Result<()> {
    let context = || format!("cannot move {} to {}", folder.display(), archive.display());
    let listing = fs::read_dir(folder).with_context(context)?;
    let names = listing.map(|entry| entry.map(|entry| entry.file_name()));
    let mut names = names.collect::<std::io::Result<Vec<_>>>().with_context(context)?;
    names.retain(|name| name != VOTERS_FILE);
    names.sort_by_key(|name| name == FIRST_SEGMENT);
    fs::create_dir_all(archive).with_context(context)?;
    let mut moves = names.iter().map(|name| fs::rename(folder.join(name), archive.join(name)));
    moves.try_for_each(|move_result| move_result).with_context(context)
}
