//! The copy that a follower writes: a controller's directory, which
//! [`KafkaMetadataDir::read`](crate::admin::log_files::kafka_metadata_dir::KafkaMetadataDir::read) can read.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::admin::log_files::kafka_quorum_state;
use crate::client::kafka_client::KafkaClient;
use crate::client::log_fetcher;
use crate::client::log_fetcher::FetchedNext;
use crate::feed::snapshot_file::SnapshotId;
use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use crate::format::directory_locks::LockedDirectory;
use crate::format::meta_properties::MetaProperties;
use yakt_core::base::ids::{BrokerId, Epoch, Offset, Uuid};
use yakt_core::records::batch::Batch;

/// The result of one Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchProgress {
    /// Something new arrived.
    Advanced,
    /// The leader has no more.
    CaughtUp,
}

/// A growing copy. It is removed on drop.
#[derive(Debug)]
pub(crate) struct LogCopyWriter {
    /// Refuses a second process that would write the same copy.
    _lock: LockedDirectory,
    directory: PathBuf,
    /// The epoch of the last batch, and the offset behind it.
    log_end: SnapshotId,
    /// As of the last response.
    high_watermark: Offset,
    segment: Option<File>,
    /// The parent folder, if it was created for the copy.
    created_parent_dir: Option<PathBuf>,
}

impl Drop for LogCopyWriter {
    fn drop(&mut self) {
        // The copy has no further use.
        fs::remove_dir_all(&self.directory).ok();
        // This fails if the folder has other contents by now.
        self.created_parent_dir.as_ref().map(fs::remove_dir);
    }
}

impl LogCopyWriter {
    /// Begins an empty copy in this directory, and replaces any other one that no process writes.
    pub(crate) fn begin(directory: &Path) -> Result<Self> {
        let parent = directory.parent().filter(|parent| !parent.exists());
        let writer = Self {
            _lock: LockedDirectory::take(directory)?,
            directory: directory.to_owned(),
            log_end: SnapshotId::default(),
            high_watermark: -1,
            segment: None,
            created_parent_dir: parent.map(Path::to_owned),
        };
        writer.clear()?;
        Ok(writer)
    }

    /// The epoch of the last batch, and the offset behind it.
    pub(super) fn log_end(&self) -> SnapshotId {
        self.log_end
    }

    /// All records before this offset were committed at the time of the last response.
    pub(super) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Whether the copy reaches the high watermark. A new leader does not know it yet, and sends -1.
    pub(super) fn has_committed_records(&self) -> bool {
        (1..=self.log_end.end_offset).contains(&self.high_watermark)
    }

    fn log_path(&self) -> PathBuf {
        self.directory.join(LOG_DIRECTORY)
    }

    fn clear(&self) -> Result<()> {
        let log = self.log_path();
        if log.exists() {
            fs::remove_dir_all(&log).with_context(|| format!("cannot remove {}", log.display()))?;
        }
        fs::create_dir_all(&log).with_context(|| format!("cannot create {}", log.display()))
    }

    /// Writes `meta.properties`, which names the owner of the log.
    pub(super) fn write_meta_properties(
        &self,
        cluster_id: String,
        node_id: BrokerId,
    ) -> Result<()> {
        MetaProperties::new(cluster_id, node_id, Uuid::nil()).write(&self.directory, 0)
    }

    /// Writes `quorum-state`, with the epoch of the controllers and the voters.
    pub(super) fn write_quorum_state(
        &self,
        epoch: Epoch,
        voters: impl Iterator<Item = BrokerId>,
    ) -> Result<()> {
        let path = self.log_path().join(kafka_quorum_state::FILE);
        let write_result = fs::write(&path, kafka_quorum_state::text_with(epoch, voters));
        write_result.with_context(|| format!("cannot write {}", path.display()))
    }

    /// Fetches what comes next from the leader of this epoch, and stores it.
    pub(super) async fn fetch_and_append(
        &mut self,
        leader: &mut KafkaClient,
        epoch: Epoch,
    ) -> Result<FetchProgress> {
        let response = log_fetcher::fetch_log(leader, epoch, self.log_end).await?;
        self.high_watermark = response.high_watermark;
        match response.outcome {
            FetchedNext::Batches(batches) if batches.is_empty() => {
                return Ok(FetchProgress::CaughtUp);
            }
            FetchedNext::Batches(batches) => {
                batches.iter().try_for_each(|batch| self.append(batch))?
            }
            // Reading the log again takes little time.
            FetchedNext::Diverging => self.reset_to_snapshot(SnapshotId::default())?,
            FetchedNext::Snapshot(id) => {
                self.reset_to_snapshot(id)?;
                let path = self.log_path().join(id.file_name());
                let context = || path.display().to_string();
                let mut file = File::create(&path).with_context(context)?;
                log_fetcher::download_snapshot(leader, epoch, id, &mut file)
                    .await
                    .with_context(context)?;
            }
        }
        Ok(FetchProgress::Advanced)
    }

    fn append(&mut self, batch: &Batch) -> Result<()> {
        let path = self.log_path().join(format!("{:020}.log", self.log_end.end_offset));
        let mut segment = match self.segment.take() {
            Some(segment) => segment,
            None => {
                File::create(&path).with_context(|| format!("cannot create {}", path.display()))?
            }
        };
        let write_result = segment.write_all(&batch.0);
        write_result.with_context(|| format!("cannot write to {}", self.directory.display()))?;
        self.segment = Some(segment);
        self.log_end = SnapshotId { epoch: batch.epoch(), end_offset: batch.next_offset() };
        Ok(())
    }

    /// Discards everything, and continues after this snapshot.
    fn reset_to_snapshot(&mut self, snapshot: SnapshotId) -> Result<()> {
        (self.segment, self.log_end) = (None, snapshot);
        self.clear()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_writer_is_rejected() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("node/followed");
        let first_writer = LogCopyWriter::begin(&directory).unwrap();
        let error = LogCopyWriter::begin(&directory).unwrap_err().to_string();
        assert!(error.contains("in use by process"), "{error}");
        drop(first_writer);
        assert!(!root.path().join("node").exists());
        LogCopyWriter::begin(&directory).unwrap();
    }
}
