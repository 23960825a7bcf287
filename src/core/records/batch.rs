//! Kafka record batch v2: the format in which records are written, replicated and sent to brokers.
//!
//! ```text
//! base offset 8 | length 4 | epoch 4 | magic 1 | crc 4 | attributes 2 | last offset delta 4
//! | base time 8 | max time 8 | producer id 8 | epoch 2 | sequence 4 | count 4 | records
//! ```
//!
//! The checksum (CRC-32C) covers the bytes from the attributes on, so base offset and epoch can be set later.
//! In the metadata log, all records of a batch have the same time and no keys, and there are no headers, no
//! producer and no compression. A batch holds either control records or data records. Kafka's Raft reader
//! ends the process on anything else.

mod builder;

use bytes::{Bytes, BytesMut};

use super::control::ControlRecord;
use super::field_codec::{DecodeError, EncodeError, RecordReader};
use super::record_table::Record;
use crate::base::ids::{Epoch, Millis, Offset};

pub use builder::BatchBuilder;

/// Largest whole batch that Kafka's Raft layer accepts (`KafkaRaftClient.MAX_BATCH_SIZE_BYTES`).
pub const BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Bytes before the first record.
pub const HEADER_BYTES: usize = 61;
/// Bytes up to and including the length field, which counts the bytes after it.
pub(crate) const LENGTH_PREFIX_BYTES: usize = 12;

/// Memory is reserved for at most this many records before they are read, because the count may be wrong.
const RESERVED_MAX: usize = 1_024;
const MAGIC: u8 = 2;
const CONTROL: i16 = 0x20;
const COMPRESSION: i16 = 0x07;

const EPOCH_OFFSET: usize = 12;
const CRC_OFFSET: usize = 17;
const ATTRIBUTES_OFFSET: usize = 21;

/// A whole record batch, including its header. Clone is O(1).
///
/// The getters never fail: if the bytes are too short for a batch, they return 0. Check untrusted bytes with
/// [`Batch::split`] or [`Batch::verify`] first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch(pub Bytes);

/// How to treat a truncated batch at the end of the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutTail {
    /// Ignore it: this is normal at the end of a Fetch response, or of a log that was being written.
    Ignore,
    /// Return an error.
    Refuse,
}

/// One record of a batch, not decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RawRecord<'a> {
    /// Its offset.
    pub offset: Offset,
    /// Its key; data records have none.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: &'a [u8],
}

impl RawRecord<'_> {
    fn decode_value(&self) -> Result<Record, DecodeError> {
        Record::decode(self.value)
            .map_err(|error| error.with_field_context(format_args!("offset {}", self.offset)))
    }
}

impl Batch {
    /// A batch of data records that begins at `base_offset`, with exactly the bytes that Kafka would write.
    /// Errors: no records, a record that cannot be encoded (see [`Record::encode`]), or more than
    /// [`BATCH_BYTES_MAX`].
    pub fn build(
        base_offset: Offset,
        epoch: Epoch,
        time: Millis,
        metadata_version: i16,
        records: &[Record],
    ) -> Result<Self, EncodeError> {
        let mut builder = BatchBuilder::new(base_offset, epoch, time);
        for record in records {
            builder.push(record, metadata_version)?;
        }
        builder.finish()
    }

    /// A batch of control records; errors as [`Batch::build`].
    pub fn control(
        base_offset: Offset,
        epoch: Epoch,
        time: Millis,
        records: &[ControlRecord],
    ) -> Result<Self, EncodeError> {
        let mut builder = BatchBuilder::new_control_batch(base_offset, epoch, time);
        for record in records {
            builder.push_control(record)?;
        }
        builder.finish()
    }

    /// Splits the bytes of a file or a Fetch response into batches without copying. Checks lengths and magic
    /// only; [`Batch::verify`] checks the rest.
    pub fn split(mut bytes: Bytes, cut_tail: CutTail) -> Result<Vec<Self>, DecodeError> {
        let mut batches = Vec::new();
        while !bytes.is_empty() {
            match Self::size_at_start(&bytes)? {
                Some(size) if size <= bytes.len() => batches.push(Self(bytes.split_to(size))),
                _ if cut_tail == CutTail::Ignore => break,
                _ => {
                    return Err(DecodeError::new(format!("{} bytes of a cut batch", bytes.len())));
                }
            }
        }
        Ok(batches)
    }

    /// The size of the batch at the start of these bytes, from its header; `None` if even the header is
    /// incomplete. An error if this is not a batch: wrong magic, or an invalid size.
    pub fn size_at_start(bytes: &[u8]) -> Result<Option<usize>, DecodeError> {
        let Some(header) = bytes.first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let size =
            i64::from(i32::from_be_bytes(read_array(header, 8))) + LENGTH_PREFIX_BYTES as i64;
        if size < HEADER_BYTES as i64 || size > BATCH_BYTES_MAX as i64 {
            return Err(DecodeError::new(format!("a batch of {size} bytes")));
        }
        let [magic] = read_array(header, 16);
        if magic != MAGIC {
            return Err(DecodeError::new(format!("a batch of magic {magic}")));
        }
        Ok(Some(size as usize))
    }

    /// Offset of the first record.
    pub fn base_offset(&self) -> Offset {
        i64::from_be_bytes(read_array(&self.0, 0))
    }
    /// Offset after the last record.
    pub fn next_offset(&self) -> Offset {
        self.base_offset().saturating_add(i64::from(self.last_offset_delta())).saturating_add(1)
    }
    /// Epoch of the leader that wrote it.
    pub fn epoch(&self) -> Epoch {
        i32::from_be_bytes(read_array(&self.0, EPOCH_OFFSET))
    }
    /// Log time of all its records.
    pub fn time(&self) -> Millis {
        i64::from_be_bytes(read_array(&self.0, 27))
    }
    /// The number of records that the header claims.
    pub fn record_count(&self) -> i32 {
        i32::from_be_bytes(read_array(&self.0, 57))
    }
    /// Whether its records are control records.
    pub fn is_control(&self) -> bool {
        self.attributes() & CONTROL != 0
    }
    /// Size in bytes, header included.
    pub fn len(&self) -> usize {
        self.0.len()
    }
    /// Whether there are no bytes; a valid batch is never empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks everything that Kafka's Raft reader checks before it decodes the records: size, magic,
    /// checksum, no compression, counts, and the structure of each record.
    pub fn verify(&self) -> Result<(), DecodeError> {
        match Self::size_at_start(&self.0)? {
            Some(size) if size == self.len() => {}
            _ => {
                return Err(DecodeError::new(format!("{} bytes are not a batch", self.len())));
            }
        }
        let stored_crc = u32::from_be_bytes(read_array(&self.0, CRC_OFFSET));
        let computed_crc = crc32c::crc32c(self.0.get(ATTRIBUTES_OFFSET..).unwrap_or_default());
        if stored_crc != computed_crc {
            return Err(DecodeError::new(format!(
                "checksum {computed_crc:08x}, but {stored_crc:08x} is written"
            )));
        }
        if self.attributes() & COMPRESSION != 0 {
            return Err(DecodeError::new("compressed batches are not supported"));
        }
        let count = self.record_count();
        if count < 1 || self.last_offset_delta() != count - 1 {
            let delta = self.last_offset_delta();
            return Err(DecodeError::new(format!("{count} records, last offset delta {delta}")));
        }
        self.raw_records().try_for_each(|record| record.map(drop))
    }

    /// The records as bytes, without copying. The iterator ends after an error.
    pub fn raw_records(&self) -> RawRecords<'_> {
        RawRecords {
            input: RecordReader::new(self.0.get(HEADER_BYTES..).unwrap_or_default()),
            offset: self.base_offset(),
            remaining_count: self.record_count(),
            is_control: self.is_control(),
        }
    }

    /// The data records; empty for a control batch. Does not check the checksum, see [`Batch::verify`].
    pub fn decode(&self) -> Result<Vec<Record>, DecodeError> {
        if self.is_control() {
            return Ok(Vec::new());
        }
        // Reserves memory for the claimed number of records, up to a limit.
        let declared_count = usize::try_from(self.record_count()).unwrap_or(0);
        let mut records = Vec::with_capacity(declared_count.min(RESERVED_MAX));
        for record in self.raw_records().decoded() {
            records.push(record?);
        }
        Ok(records)
    }

    /// Works like `decode`, but only for the records of these types. It passes over the others.
    pub(crate) fn decode_types(&self, keys: &[i16]) -> Result<Vec<Record>, DecodeError> {
        let mut records = Vec::new();
        for raw_record in self.raw_records().take_while(|_| !self.is_control()) {
            let raw_record = raw_record?;
            let (key, _) =
                super::record_values::read_header(&mut RecordReader::new(raw_record.value))?;
            if i16::try_from(key).is_ok_and(|key| keys.contains(&key)) {
                records.push(raw_record.decode_value()?);
            }
        }
        Ok(records)
    }

    /// The control records; empty for a data batch.
    pub fn decode_control(&self) -> Result<Vec<ControlRecord>, DecodeError> {
        if !self.is_control() {
            return Ok(Vec::new());
        }
        let decode_record = |raw_record: Result<RawRecord<'_>, DecodeError>| {
            let raw_record = raw_record?;
            let record =
                ControlRecord::decode(raw_record.key.unwrap_or_default(), raw_record.value);
            record.map_err(|error| {
                error.with_field_context(format_args!("offset {}", raw_record.offset))
            })
        };
        self.raw_records().map(decode_record).collect()
    }

    fn attributes(&self) -> i16 {
        i16::from_be_bytes(read_array(&self.0, ATTRIBUTES_OFFSET))
    }
    fn last_offset_delta(&self) -> i32 {
        i32::from_be_bytes(read_array(&self.0, 23))
    }
}

/// Iterates over the records of a batch.
#[derive(Debug)]
pub struct RawRecords<'a> {
    input: RecordReader<'a>,
    offset: Offset,
    remaining_count: i32,
    is_control: bool,
}

impl<'a> Iterator for RawRecords<'a> {
    type Item = Result<RawRecord<'a>, DecodeError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.remaining_count <= 0 {
            let end_check = self.input.expect_end();
            self.input = RecordReader::new(&[]);
            return end_check.err().map(Err);
        }
        self.remaining_count -= 1;
        let record = self.read_record();
        if record.is_err() {
            self.remaining_count = 0;
            self.input = RecordReader::new(&[]);
        }
        Some(record)
    }
}

impl<'a> RawRecords<'a> {
    /// The decoded data records.
    pub(crate) fn decoded(self) -> impl Iterator<Item = Result<Record, DecodeError>> {
        self.map(|raw_record| raw_record?.decode_value())
    }

    /// Offsets must be consecutive and times equal to the batch's, as in Kafka's Raft reader
    /// (`RecordsIterator`, 4.3.1).
    fn read_record(&mut self) -> Result<RawRecord<'a>, DecodeError> {
        let offset = self.offset;
        self.offset = offset.saturating_add(1);
        let refuse = |text: &str| DecodeError::new(format!("offset {offset}: {text}"));
        let size = self.input.read_zigzag()?;
        let size = usize::try_from(size).map_err(|_| refuse("negative record size"))?;
        let mut input = RecordReader::new(self.input.take_bytes(size)?);
        let [_attributes] = input.read_array()?;
        if input.read_zigzag_long()? != 0 {
            return Err(refuse("a record with a time of its own"));
        }
        let _offset_delta = input.read_zigzag()?;
        let key = read_nullable_bytes(&mut input)?;
        let value = read_nullable_bytes(&mut input)?.filter(|value| !value.is_empty());
        let value = value.ok_or_else(|| refuse("a record without a value"))?;
        if input.read_zigzag()? != 0 {
            return Err(refuse("a record with headers"));
        }
        input.expect_end()?;
        if key.is_some_and(|key| !key.is_empty()) != self.is_control
            || (key.is_some() && !self.is_control)
        {
            return Err(refuse("control records have a key, data records have none"));
        }
        Ok(RawRecord { offset, key, value })
    }
}

fn read_nullable_bytes<'a>(input: &mut RecordReader<'a>) -> Result<Option<&'a [u8]>, DecodeError> {
    match input.read_zigzag()? {
        -1 => Ok(None),
        size => {
            let size = usize::try_from(size).map_err(|_| DecodeError::new("negative length"))?;
            input.take_bytes(size).map(Some)
        }
    }
}

/// The bytes at this position; zeros if there are too few.
fn read_array<const N: usize>(bytes: &[u8], position: usize) -> [u8; N] {
    bytes.get(position..).and_then(|tail| tail.first_chunk::<N>()).copied().unwrap_or([0; N])
}

/// Overwrites the bytes at an existing position.
fn overwrite_bytes<const N: usize>(bytes: &mut BytesMut, position: usize, value: [u8; N]) {
    if let Some(target) = bytes.get_mut(position..).and_then(|tail| tail.first_chunk_mut::<N>()) {
        *target = value;
    }
}

#[cfg(test)]
mod tests;
