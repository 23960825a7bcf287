//! The encoding of numbers, strings and records in the file beside a snapshot: LEB128 varints, zig-zag if
//! signed; lists and strings with their length first. Decoding accepts any bytes without a panic.

use bytes::{Buf, Bytes, BytesMut};

use crate::base::ids::varint::{self, VarintError};
use crate::base::ids::{BrokerId, Stamp, Uuid};
use crate::records::Record;

use super::error::ApplyError;

/// Encodes values into a growing buffer.
#[derive(Default)]
pub(super) struct ExtraStateWriter(pub(super) Vec<u8>);

impl ExtraStateWriter {
    pub(super) fn write_unsigned(&mut self, value: u64) {
        varint::put(&mut self.0, value);
    }
    pub(super) fn write_signed(&mut self, value: i64) {
        self.write_unsigned((value << 1 ^ value >> 63) as u64);
    }
    pub(super) fn write_bool(&mut self, value: bool) {
        self.0.push(u8::from(value));
    }
    pub(super) fn write_uuid(&mut self, id: Uuid) {
        self.0.extend(id.as_bytes());
    }
    pub(super) fn write_bytes(&mut self, bytes: &[u8]) {
        self.write_unsigned(bytes.len() as u64);
        self.0.extend(bytes);
    }
    pub(super) fn write_option<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        self.write_bool(value.is_some());
        if let Some(value) = value {
            write(self, value);
        }
    }
    pub(super) fn write_list<T>(
        &mut self,
        items: impl Iterator<Item = T>,
        write: impl Fn(&mut Self, T),
    ) {
        let items: Vec<T> = items.collect();
        self.write_unsigned(items.len() as u64);
        items.into_iter().for_each(|item| write(self, item));
    }
    pub(super) fn write_stamp(&mut self, stamp: Stamp) {
        self.write_signed(stamp.offset);
        self.write_signed(stamp.time);
    }
    pub(super) fn write_record(&mut self, record: impl Into<Record>) {
        let record = record.into();
        let mut value = BytesMut::new();
        let encode_result = record.encode_version(record.version_max(), &mut value);
        encode_result.expect("the newest version says all that a record brought");
        self.write_bytes(&value);
    }
}

/// The bytes to be decoded.
pub(super) struct ExtraStateReader(Bytes);

impl ExtraStateReader {
    pub(super) fn new(bytes: Bytes) -> Self {
        Self(bytes)
    }
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
    pub(super) fn read_byte(&mut self) -> Result<u8, ApplyError> {
        self.0.try_get_u8().map_err(|_| invalid_file_error("it is cut short"))
    }
    pub(super) fn read_unsigned(&mut self) -> Result<u64, ApplyError> {
        varint::take(&mut self.0, 10).map_err(|reason| match reason {
            VarintError::CutShort => invalid_file_error("it is cut short"),
            VarintError::TooLong => invalid_file_error("a number is too long"),
        })
    }
    pub(super) fn read_signed(&mut self) -> Result<i64, ApplyError> {
        let value = self.read_unsigned()?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }
    pub(super) fn read_number<T: TryFrom<i64>>(&mut self) -> Result<T, ApplyError> {
        T::try_from(self.read_signed()?).map_err(|_| invalid_file_error("a number is too large"))
    }
    pub(super) fn read_count(&mut self) -> Result<u64, ApplyError> {
        let count = self.read_unsigned()?;
        // Each element takes at least one byte.
        if count > self.0.len() as u64 {
            Err(invalid_file_error("it is cut short"))
        } else {
            Ok(count)
        }
    }
    pub(super) fn read_bool(&mut self) -> Result<bool, ApplyError> {
        Ok(self.read_byte()? != 0)
    }
    pub(super) fn read_bytes(&mut self) -> Result<Bytes, ApplyError> {
        let count = self.read_count()? as usize;
        Ok(self.0.split_to(count))
    }
    pub(super) fn read_string(&mut self) -> Result<String, ApplyError> {
        String::from_utf8(self.read_bytes()?.to_vec())
            .map_err(|_| invalid_file_error("a text is not UTF-8"))
    }
    pub(super) fn read_uuid(&mut self) -> Result<Uuid, ApplyError> {
        self.0
            .try_get_u128()
            .map(Uuid::from_u128)
            .map_err(|_| invalid_file_error("it is cut short"))
    }
    pub(super) fn read_option<T>(
        &mut self,
        read_value: impl FnOnce(&mut Self) -> Result<T, ApplyError>,
    ) -> Result<Option<T>, ApplyError> {
        if self.read_bool()? { read_value(self).map(Some) } else { Ok(None) }
    }
    pub(super) fn read_stamp(&mut self) -> Result<Stamp, ApplyError> {
        Ok(Stamp { offset: self.read_signed()?, time: self.read_signed()? })
    }
    pub(super) fn read_broker_id(&mut self) -> Result<BrokerId, ApplyError> {
        self.read_number().map(BrokerId)
    }
    pub(super) fn read_record(&mut self) -> Result<Record, ApplyError> {
        Ok(Record::decode(&self.read_bytes()?)?)
    }
}

pub(super) fn invalid_file_error(reason: &str) -> ApplyError {
    ApplyError::Unreadable(format!("the file beside the snapshot: {reason}"))
}
