//! What a command or an observer builds from the records of running controllers.
//!
//! A node reads a record of a later version with the newest layout that it knows, as Kafka does, since its own quorum writes
//! none. The controllers can be newer than a command, so here such a record is an error.

use std::fs::File;
use std::io::Seek;
use std::path::Path;

use anyhow::{Context, Result};

use super::log_fetcher::{LeaderConnection, download_snapshot};
use super::quorum_follower::cannot_apply;
use crate::feed::snapshot_file::{self, SnapshotId};
use yakt_core::base::ids::Millis;
use yakt_core::image::{ApplyError, Image, SnapshotLoader};
use yakt_core::records::Record;
use yakt_core::records::batch::Batch;

/// An image, with what it does not keep.
#[derive(Clone, Default)]
pub(crate) struct FollowedState {
    /// It includes an open metadata transaction.
    pub(crate) image: Image,
    /// The state of a migration from ZooKeeper.
    pub(crate) zookeeper_state: Option<i8>,
    /// The log time at which the last epoch began, if that is after the snapshot.
    pub(crate) epoch_start_time: Option<Millis>,
}

impl FollowedState {
    /// Reads a snapshot file. A record that cannot be applied is an [`ApplyError`]. Blocks.
    pub(crate) fn load(path: &Path, id: SnapshotId) -> Result<Self> {
        let contents = snapshot_file::read(path)?;
        let mut loader = SnapshotLoader::new(id.end_offset, id.epoch, None)?;
        contents.head.records().iter().for_each(|record| loader.control(record));
        let mut state = Self::default();
        for batch in contents {
            for record in known_records(&batch?) {
                let record = record?;
                state.note_record(&record);
                loader.load_record(&record)?;
            }
        }
        Ok(Self { image: loader.finish()?, ..state })
    }

    pub(crate) fn end(&self) -> SnapshotId {
        SnapshotId { epoch: self.image.last_epoch(), end_offset: self.image.end_offset() }
    }

    /// Writes a snapshot of the leader into this empty file, and reads it. `path` opens that file.
    pub(crate) async fn download(
        leader: &mut LeaderConnection,
        id: SnapshotId,
        (file, path): (&mut File, &Path),
    ) -> Result<Self> {
        let download = download_snapshot(&mut leader.connection, leader.epoch, id, file).await;
        download.context("the leader's snapshot")?;
        file.rewind()?;
        Self::load(path, id).map_err(|error| {
            if error.is::<ApplyError>() { cannot_apply(id.end_offset, &error) } else { error }
        })
    }

    /// After an error the state is inconsistent, and must be dropped.
    pub(crate) fn apply_batch(&mut self, batch: &Batch) -> Result<()> {
        if batch.epoch() > self.image.last_epoch() {
            self.epoch_start_time = Some(batch.time());
        }
        if batch.is_control() {
            return Ok(self.image.apply_batch(batch, &[])?);
        }
        let records = known_records(batch).collect::<Result<Vec<_>, _>>()?;
        records.iter().for_each(|record| self.note_record(record));
        Ok(self.image.apply_decoded(
            batch.base_offset(),
            batch.epoch(),
            batch.time(),
            records.iter().map(Ok),
            &[],
        )?)
    }

    fn note_record(&mut self, record: &Record) {
        if let Record::ZkMigrationState(record) = record {
            self.zookeeper_state = Some(record.zk_migration_state);
        }
    }
}

fn known_records(batch: &Batch) -> impl Iterator<Item = Result<Record, ApplyError>> {
    batch.raw_records().map(|raw_record| {
        let value = raw_record?.value;
        let (record, version) = (Record::decode(value)?, Record::version_of(value)?);
        if version > record.version_max() {
            return Err(ApplyError::Unreadable(format!(
                "{} has the unknown version {version}",
                record.name()
            )));
        }
        Ok(record)
    })
}
