//! The metadata directory of one controller or broker.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::kafka_log::KafkaLog;
use super::kafka_quorum_state;
use super::kafka_quorum_state::KafkaQuorumState;
use crate::admin::backup::backup_directory::Backup;
use crate::feed::snapshot_file::SnapshotId;
use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use crate::format::directory_locks::UnusedDirectory;
use crate::format::meta_properties;
use crate::format::meta_properties::MetaProperties;
use yakt_core::base::files::read_small_file;
use yakt_core::base::ids::{NO_BROKER, Uuid};
use yakt_core::image::Image;

/// A copy of the metadata log.
#[derive(Debug)]
pub(crate) struct KafkaMetadataDir {
    /// Its metadata directory.
    pub directory: PathBuf,
    /// The node that it belongs to; a backup has none.
    pub owner: MetaProperties,
    /// Its `quorum-state`. A broker's has the latest epoch that the broker knows.
    pub quorum_state: KafkaQuorumState,
    /// The epoch of the last batch, and the offset behind it.
    pub end: SnapshotId,
    /// The log itself.
    pub log: KafkaLog,
    /// Prevents the start of its owner; `None`: the owner is running.
    pub unused: Option<UnusedDirectory>,
}

impl KafkaMetadataDir {
    /// Reads a directory with `meta.properties` and `__cluster_metadata-0`, including its whole log; or a
    /// backup, the newest of several. Blocks.
    pub(crate) fn read(directory: &Path) -> Result<Self> {
        if !directory.join(meta_properties::FILE).exists()
            && let Some(backup) = Backup::find(directory)?
        {
            return Self::from_backup(backup);
        }
        let folder = directory.join(LOG_DIRECTORY);
        let path_text = directory.display();
        let owner = MetaProperties::read(directory)?;
        let owner =
            owner.with_context(|| format!("{path_text} has no {}", meta_properties::FILE))?;
        ensure!(folder.is_dir(), "{path_text} holds no {LOG_DIRECTORY}: name the metadata.log.dir");
        let unused_directory = UnusedDirectory::check(directory)?;
        let path = folder.join(kafka_quorum_state::FILE);
        let quorum_state_file = match read_small_file(&path) {
            // Strimzi's start script deletes the file, and Kafka may not have written it again.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(KafkaQuorumState::default())
            }
            text => text.map_err(Into::into).and_then(|text| KafkaQuorumState::parse(&text)),
        };
        let quorum_state_file =
            quorum_state_file.with_context(|| format!("cannot read {}", path.display()))?;
        let mut log = KafkaLog::find(&folder)?;
        let end = log.end()?;
        Ok(Self {
            directory: directory.to_owned(),
            owner,
            quorum_state: quorum_state_file,
            end,
            log,
            unused: unused_directory,
        })
    }

    fn from_backup(backup: Backup) -> Result<Self> {
        // Some damage shows only when the whole snapshot is read.
        backup.state()?;
        let Backup { directory, cluster_id, epoch, sessionless_brokers, .. } = backup;
        let unused_directory = UnusedDirectory::check(&directory)?;
        let mut log = KafkaLog::find(&directory)?;
        log.sessionless_brokers = sessionless_brokers;
        let end = log.end()?;
        let owner = MetaProperties::new(cluster_id, NO_BROKER, Uuid::nil());
        let quorum_state_file = KafkaQuorumState { epoch, voters: Vec::new() };
        Ok(Self {
            directory,
            owner,
            quorum_state: quorum_state_file,
            end,
            log,
            unused: unused_directory,
        })
    }

    /// The state at the end of the log. Blocks.
    pub(crate) fn image(&self) -> Result<Image> {
        let mut image = self.log.first_state()?.unwrap_or_default();
        for batch in self.log.batches() {
            let batch = batch?;
            let apply_result = image.apply_batch(&batch, &[]);
            apply_result.with_context(|| format!("the batch at offset {}", batch.base_offset()))?;
        }
        let actual = (image.last_epoch(), image.end_offset());
        let is_same = actual == (self.end.epoch, self.end.end_offset);
        ensure!(is_same || self.unused.is_none(), "the log changes while it is read");
        Ok(image)
    }
}
