//! The released functions that take or return a [`Record`]. Each converts it, and calls its form for the type of the log.
//!
//! Those that return records omit what Kafka has added since 4.4.0, so YAKt itself must not call them. The tidy test checks that.

use std::borrow::Borrow;
use std::path::Path;

use super::records::Record;
use crate::api::yakt_only::DryRunResult;
use crate::describe::{self, ChangeAuthor, ChangeDescription, PreviousState, ResourceNames};
use crate::feed::snapshot_file::{self, FileChecksum, SnapshotHeader, SnapshotId};
use crate::ids::{BrokerId, Epoch, Millis, Offset, Stamp};
use crate::image::{ApplyError, Image, SnapshotLoader};
use crate::records::batch::{Batch, BatchBuilder, BatchMark, RawRecords};
use crate::records::current::MetadataRecord;
use crate::records::{DecodeError, EncodeError};
use crate::rules::epoch_jump::raise_epochs;

fn to_current(records: &[Record]) -> Vec<MetadataRecord> {
    records.iter().map(Record::to_current).collect()
}

/// Omits the types of records that [`Record`] lacks.
fn released_types(records: impl Iterator<Item = MetadataRecord>) -> impl Iterator<Item = Record> {
    records.filter_map(|record| Record::from_current(record).ok())
}

impl Batch {
    /// A batch of data records that begins at `base_offset`, with exactly the bytes that Kafka would write. Errors: no records,
    /// a record that cannot be encoded, or more than [`BATCH_BYTES_MAX`](crate::records::batch::BATCH_BYTES_MAX).
    pub fn build(
        base_offset: Offset,
        epoch: Epoch,
        time: Millis,
        metadata_version: i16,
        records: &[Record],
    ) -> Result<Self, EncodeError> {
        Self::from_records(base_offset, epoch, time, metadata_version, &to_current(records))
    }

    /// The data records; empty for a control batch. Does not check the checksum, see [`Batch::verify`].
    pub fn decode(&self) -> Result<Vec<Record>, DecodeError> {
        self.decode_records()?.into_iter().map(Record::from_current).collect()
    }
}

impl<'a> RawRecords<'a> {
    /// The decoded data records.
    pub fn decoded(self) -> impl Iterator<Item = Result<Record, DecodeError>> {
        self.decode_each().map(|record| Record::from_current(record?))
    }
}

impl BatchBuilder {
    /// Appends a record in the version for `metadata_version`. On an error the batch stays unchanged.
    pub fn push(&mut self, record: &Record, metadata_version: i16) -> Result<(), EncodeError> {
        self.push_record(&record.to_current(), metadata_version)
    }

    /// The data records after the mark, decoded from the written bytes.
    pub fn read_since(&self, mark: BatchMark) -> impl Iterator<Item = Result<Record, DecodeError>> {
        self.decode_since(mark).map(|record| Record::from_current(record?))
    }
}

impl Image {
    /// [`apply_batch`](Self::apply_batch) for decoded records.
    pub fn apply_records(
        &mut self,
        base_offset: Offset,
        epoch: Epoch,
        time: Millis,
        records: &[Record],
        sessionless_brokers: &[BrokerId],
    ) -> Result<(), ApplyError> {
        self.apply_read(base_offset, epoch, time, records.iter().map(Ok), sessionless_brokers)
    }

    /// [`apply_batch`](Self::apply_batch) for records that are decoded one by one.
    pub fn apply_read(
        &mut self,
        base_offset: Offset,
        epoch: Epoch,
        time: Millis,
        records: impl IntoIterator<Item = Result<impl Borrow<Record>, DecodeError>>,
        sessionless_brokers: &[BrokerId],
    ) -> Result<(), ApplyError> {
        let records = records.into_iter().map(|record| Ok(record?.borrow().to_current()));
        self.apply_decoded(base_offset, epoch, time, records, sessionless_brokers)
    }

    /// Applies one record. After an error the image is inconsistent and must be dropped.
    pub fn apply(&mut self, record: &Record, stamp: Stamp) -> Result<(), ApplyError> {
        self.apply_record(&record.to_current(), stamp)
    }

    /// The records of a snapshot between header and footer, always in the same order.
    pub fn records(&self) -> impl Iterator<Item = Record> + '_ {
        released_types(self.snapshot_records())
    }
}

impl SnapshotLoader {
    /// Applies the next record of the snapshot.
    pub fn record(&mut self, record: &Record) -> Result<(), ApplyError> {
        self.load_record(&record.to_current())
    }
}

impl DryRunResult {
    /// The records that would be written.
    pub fn records(&self) -> anyhow::Result<Vec<Record>> {
        Ok(released_types(self.metadata_records()?.into_iter()).collect())
    }
}

/// The records that raise all epochs and the next producer id.
pub fn epoch_jump_records(image: &Image) -> impl Iterator<Item = Record> + '_ {
    released_types(raise_epochs(image))
}

/// Describes these records, in the order in which the changes begin. A broker whose epoch is older than
/// `since_offset` was registered before.
pub fn describe_records(
    since_offset: Offset,
    records: &[Record],
    names: &ResourceNames,
) -> Vec<ChangeDescription> {
    describe_changes(since_offset, records, names, None)
}

/// Works like `describe_records`, but with the old values, if the state before the records is known. It must get all records of
/// its batch, in order.
pub fn describe_changes(
    since_offset: Offset,
    records: &[Record],
    names: &ResourceNames,
    previous_state: Option<&mut PreviousState<'_>>,
) -> Vec<ChangeDescription> {
    let records = to_current(records);
    describe::describe_changes_by(
        ChangeAuthor::Other,
        since_offset,
        &records,
        names,
        previous_state,
    )
}

/// Writes a snapshot file and syncs it. `path` is usually a temporary name; the caller renames the file and
/// syncs its directory. Blocks. An existing file is an error.
pub fn write_snapshot(
    path: &Path,
    id: SnapshotId,
    header: &SnapshotHeader,
    metadata_version: i16,
    records: impl IntoIterator<Item = Record>,
) -> anyhow::Result<FileChecksum> {
    let records = records.into_iter().map(MetadataRecord::from);
    Ok(snapshot_file::write_with_checksums(path, id, header, metadata_version, records)?.whole_file)
}
