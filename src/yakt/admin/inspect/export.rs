//! Writes Kafka's own files from the store of a stopped node.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

use crate::admin::log_files::write_kafka_files::{SEGMENT_BYTES_MAX, write_log, write_snapshot};
use crate::admin::migration::to_kafka;
use crate::admin::recovery::stopped_node;
use crate::feed::snapshot_file::SnapshotHeader;
use crate::quorum::OfflineStore;
use crate::system::clock::SystemClock;
use yakt_core::settings::Settings;

/// Which of Kafka's files to write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Export {
    /// The metadata log, as far back as it is kept.
    Log,
    /// A snapshot of the committed state.
    Snapshot,
    /// A directory for each of these Apache controllers, `id@host:port,...`, with which they continue the
    /// cluster; and the metadata directories of the other voters, if there are any.
    Controllers(String, Vec<PathBuf>),
}

/// Writes Kafka's files from the store of a stopped node into `output`, and returns their paths. An existing file is an
/// error. `warn` gets the consequences that the operator may not expect. The directories of
/// controllers get marked partitions only with their code as `confirmed_marks`.
pub(crate) async fn export(
    settings: &Settings,
    kind: Export,
    output: &Path,
    confirmed_marks: Option<&str>,
    warn: &(dyn Fn(&str) + Sync),
) -> Result<Vec<PathBuf>> {
    if let Export::Controllers(controllers, from) = &kind {
        return to_kafka::write_directories(
            settings,
            from,
            controllers,
            output,
            confirmed_marks,
            warn,
        )
        .await;
    }
    let _lock = stopped_node::lock_directory(settings)?;
    let store = OfflineStore::open(settings, Arc::new(SystemClock::new())).await?;
    let published_state = store.published();
    ensure!(
        published_state.image.end_offset() > 0,
        "{} holds no committed records yet",
        settings.metadata_log_dir.display()
    );
    fs::create_dir_all(output).with_context(|| format!("cannot create {}", output.display()))?;
    let history = published_state.log.history();
    let write_result = if kind == Export::Log {
        let first_offset = history.map_or(0, |history| history.first_offset());
        write_log(published_state, first_offset, output, SEGMENT_BYTES_MAX)
    } else {
        write_snapshot(published_state, SnapshotHeader::of(&published_state.image), output)
            .map(|path| vec![path])
    };
    store.close();
    write_result
}
