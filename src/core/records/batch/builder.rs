//! Builds a batch in one pass: records are encoded directly into its bytes.

use bytes::{BufMut, BytesMut};

use super::{
    ATTRIBUTES_OFFSET, BATCH_BYTES_MAX, Batch, CONTROL, CRC_OFFSET, HEADER_BYTES,
    LENGTH_PREFIX_BYTES, MAGIC, RawRecords, overwrite_bytes,
};
use crate::base::ids::{Epoch, Millis, Offset};
use crate::records::Record;
use crate::records::control::{ControlRecord, KEY_BYTES};
use crate::records::field_codec::{self, DecodeError, EncodeError, RecordReader};

/// A position in a growing batch, to which [`BatchBuilder::undo`] can return.
#[derive(Clone, Copy, Debug)]
pub struct BatchMark {
    size_bytes: usize,
    record_count: i32,
}

/// A batch that grows record by record; the header is written at the end.
#[derive(Debug)]
pub struct BatchBuilder {
    bytes: BytesMut,
    base_offset: Offset,
    epoch: Epoch,
    timestamp: Millis,
    attributes: i16,
    record_count: i32,
}

impl BatchBuilder {
    /// An empty data batch.
    pub fn new(base_offset: Offset, epoch: Epoch, timestamp: Millis) -> Self {
        let bytes = BytesMut::zeroed(HEADER_BYTES);
        Self { bytes, base_offset, epoch, timestamp, attributes: 0, record_count: 0 }
    }

    /// An empty control batch.
    pub(super) fn new_control_batch(base_offset: Offset, epoch: Epoch, time: Millis) -> Self {
        Self { attributes: CONTROL, ..Self::new(base_offset, epoch, time) }
    }

    /// Appends a record in the version for `metadata_version`. On an error (see [`Record::encode`], or
    /// [`BATCH_BYTES_MAX`]) the batch stays unchanged.
    pub fn push(&mut self, record: &Record, metadata_version: i16) -> Result<(), EncodeError> {
        let version = record.version_at(metadata_version)?;
        record.check_encodable(version)?;
        let value_size = record.value_size(version);
        self.begin_record(None, value_size)?;
        record.write_value(version, &mut self.bytes);
        self.end_record();
        Ok(())
    }

    /// The current position.
    pub fn mark(&self) -> BatchMark {
        BatchMark { size_bytes: self.bytes.len(), record_count: self.record_count }
    }

    /// Removes everything after the mark.
    pub fn undo(&mut self, mark: BatchMark) {
        self.bytes.truncate(mark.size_bytes);
        self.record_count = mark.record_count;
    }

    /// The data records after the mark, decoded from the written bytes.
    pub fn read_since(&self, mark: BatchMark) -> impl Iterator<Item = Result<Record, DecodeError>> {
        let raw_records = RawRecords {
            input: RecordReader::new(self.bytes.get(mark.size_bytes..).unwrap_or_default()),
            offset: self.base_offset + i64::from(mark.record_count),
            remaining_count: self.record_count - mark.record_count,
            is_control: false,
        };
        raw_records.decoded()
    }

    /// Epoch of the leader that writes it.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Log time of all its records.
    pub fn time(&self) -> Millis {
        self.timestamp
    }

    /// How many records are in it.
    pub fn record_count(&self) -> usize {
        self.record_count as usize
    }

    /// Size in bytes so far, header included.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether it has no records.
    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// The finished batch. An error if it has no records: Kafka's metadata log has no empty batches.
    pub fn finish(mut self) -> Result<Batch, EncodeError> {
        if self.is_empty() {
            return Err(EncodeError::new("a batch without records"));
        }
        let mut header = BytesMut::with_capacity(HEADER_BYTES);
        header.put_i64(self.base_offset);
        header.put_i32((self.bytes.len() - LENGTH_PREFIX_BYTES) as i32);
        header.put_i32(self.epoch);
        header.put_u8(MAGIC);
        header.put_u32(0);
        header.put_i16(self.attributes);
        header.put_i32(self.record_count - 1);
        header.put_i64(self.timestamp);
        header.put_i64(self.timestamp);
        header.put_i64(-1);
        header.put_i16(-1);
        header.put_i32(-1);
        header.put_i32(self.record_count);
        for (to, from) in self.bytes.iter_mut().zip(&header) {
            *to = *from;
        }
        let crc = crc32c::crc32c(self.bytes.get(ATTRIBUTES_OFFSET..).unwrap_or_default());
        overwrite_bytes(&mut self.bytes, CRC_OFFSET, crc.to_be_bytes());
        // Caches count a batch by its length. The buffer can be twice as large, and after an undo many times.
        let is_oversized = self.bytes.capacity() > self.bytes.len() + self.bytes.len() / 8;
        Ok(Batch(if is_oversized { self.bytes.to_vec().into() } else { self.bytes.freeze() }))
    }

    /// Appends a control record; errors as [`BatchBuilder::push`].
    pub(super) fn push_control(&mut self, record: &ControlRecord) -> Result<(), EncodeError> {
        let value = record.encode_value()?;
        self.begin_record(Some(record), value.len())?;
        self.bytes.put_slice(&value);
        self.end_record();
        Ok(())
    }

    /// Writes the part of a record before a value of this size.
    fn begin_record(
        &mut self,
        key: Option<&ControlRecord>,
        value_size: usize,
    ) -> Result<(), EncodeError> {
        let too_large_error =
            || EncodeError::new(format!("a batch of more than {BATCH_BYTES_MAX} bytes"));
        let value_length = i32::try_from(value_size).map_err(|_| too_large_error())?;
        let key_size = key.map_or(1, |_| 1 + KEY_BYTES);
        // Attributes, time delta and header count take one byte each: all three are zero.
        let size = 3
            + field_codec::zigzag_size(self.record_count)
            + key_size
            + field_codec::zigzag_size(value_length)
            + value_size;
        let total_size = field_codec::zigzag_size(size as i32) + size;
        if self.bytes.len() + total_size > BATCH_BYTES_MAX {
            return Err(too_large_error());
        }
        self.bytes.reserve(total_size);
        field_codec::write_zigzag(&mut self.bytes, size as i32);
        self.bytes.put_u8(0);
        field_codec::write_zigzag(&mut self.bytes, 0);
        field_codec::write_zigzag(&mut self.bytes, self.record_count);
        match key {
            Some(record) => {
                field_codec::write_zigzag(&mut self.bytes, KEY_BYTES as i32);
                record.write_key(&mut self.bytes);
            }
            None => field_codec::write_zigzag(&mut self.bytes, -1),
        }
        field_codec::write_zigzag(&mut self.bytes, value_length);
        Ok(())
    }

    fn end_record(&mut self) {
        field_codec::write_zigzag(&mut self.bytes, 0);
        self.record_count += 1;
    }
}
