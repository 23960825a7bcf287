//! The basic types of Kafka's flexible messages: integers, strings, arrays and structs as bytes.
//!
//! Decoding checks every length against the remaining bytes before it reserves memory. Encoding cannot fail,
//! because [`FieldCodec::check_encodable`] runs first.

use std::fmt;

use bytes::{BufMut, BytesMut};

use super::display_value::FieldValue;
use super::record_macros::Schema;
use crate::base::ids::varint::{self, VarintError};
use crate::base::ids::{BrokerId, STRING_BYTES_MAX, Secret, Uuid};

/// Kafka's readers from 4.3.2 on refuse longer arrays, and a record that a broker cannot read ends its
/// process.
const ARRAY_LENGTH_MAX: usize = 1_000_000;

/// Why bytes cannot be decoded: a message that names the field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(String);

impl DecodeError {
    pub(crate) fn unknown_record(key: i64) -> Self {
        Self(format!("no metadata record has the number {key}"))
    }
    pub(super) fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
    /// This error with the name of the outer field in front.
    pub(super) fn with_field_context(self, context: impl fmt::Display) -> Self {
        Self(format!("{context}: {}", self.0))
    }
}

/// Why a value cannot be encoded: a message that names the field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct EncodeError(String);

impl EncodeError {
    pub(super) fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
    /// This error with the name of the outer field in front.
    pub(super) fn with_field_context(self, context: impl fmt::Display) -> Self {
        Self(format!("{context}: {}", self.0))
    }
}

/// A type that a field of a flexible message can have.
pub(super) trait FieldCodec: Sized {
    /// The fewest bytes that a value takes; limits the memory that an array may reserve.
    const SIZE_MIN: usize;
    /// The type's name in Kafka's schema files, for example `[]int32`.
    fn type_name() -> String;
    /// Checks whether Kafka could decode this value.
    fn check_encodable(&self, version: i16) -> Result<(), EncodeError>;
    /// How many bytes [`FieldCodec::write`] appends.
    fn encoded_size(&self, version: i16) -> usize;
    fn write(&self, version: i16, out: &mut BytesMut);
    fn read(input: &mut RecordReader<'_>, version: i16) -> Result<Self, DecodeError>;
    /// The value for display.
    fn display_value(&self, version: i16) -> FieldValue;
}

/// A struct: a record's body, or an element of an array. Implemented by `schema::message!`.
pub(super) trait MessageCodec: Default {
    /// The schema of the struct.
    const SCHEMA: Schema;
    /// Refuses strings that are too long, and fields that are set but do not exist in `version`.
    fn check_encodable(&self, version: i16) -> Result<(), EncodeError>;
    fn encoded_size(&self, version: i16) -> usize;
    fn write(&self, version: i16, out: &mut BytesMut);
    /// Decodes into a default message, because a message returned by value would be copied several times.
    /// Accepts any version: newer versions than the newest known one are tried with its layout, as Kafka does
    /// for records.
    fn read_in_place(
        &mut self,
        input: &mut RecordReader<'_>,
        version: i16,
    ) -> Result<(), DecodeError>;
    /// The fields of this version, by name.
    fn display_fields(&self, version: i16) -> Vec<(&'static str, FieldValue)>;
    /// Decodes a new message, returned by value.
    fn read(input: &mut RecordReader<'_>, version: i16) -> Result<Self, DecodeError> {
        let mut message = Self::default();
        message.read_in_place(input, version)?;
        Ok(message)
    }
}

impl<M: MessageCodec> FieldCodec for M {
    const SIZE_MIN: usize = 1;

    fn type_name() -> String {
        M::SCHEMA.name.to_owned()
    }
    fn check_encodable(&self, version: i16) -> Result<(), EncodeError> {
        MessageCodec::check_encodable(self, version)
            .map_err(|error| error.with_field_context(M::SCHEMA.name))
    }
    fn encoded_size(&self, version: i16) -> usize {
        MessageCodec::encoded_size(self, version)
    }
    fn write(&self, version: i16, out: &mut BytesMut) {
        MessageCodec::write(self, version, out);
    }
    /// Unlike a record, an array element with a version that is too high is refused ("Can't read version" in
    /// Kafka's generated classes).
    fn read(input: &mut RecordReader<'_>, version: i16) -> Result<Self, DecodeError> {
        if version > M::SCHEMA.version_max {
            return Err(DecodeError::new(format!(
                "can't read version {version} of {}",
                M::SCHEMA.name
            )));
        }
        MessageCodec::read(input, version).map_err(|error| error.with_field_context(M::SCHEMA.name))
    }
    fn display_value(&self, version: i16) -> FieldValue {
        FieldValue::Fields(MessageCodec::display_fields(self, version))
    }
}

/// Fixed-width values, big-endian.
macro_rules! fixed_width {
    ($($ty:ty, $name:literal, $bytes:literal, $put:ident, |$raw:ident| $get:expr, |$value:ident| $give:expr;)*) => {$(
        impl FieldCodec for $ty {
            const SIZE_MIN: usize = $bytes;
            fn type_name() -> String {
                $name.to_owned()
            }
            fn check_encodable(&self, _: i16) -> Result<(), EncodeError> {
                Ok(())
            }
            fn encoded_size(&self, _: i16) -> usize {
                $bytes
            }
            fn write(&self, _: i16, out: &mut BytesMut) {
                let $value = *self;
                out.$put($give);
            }
            fn read(input: &mut RecordReader<'_>, _: i16) -> Result<Self, DecodeError> {
                let $raw = input.read_array::<$bytes>()?;
                Ok($get)
            }
            fn display_value(&self, _: i16) -> FieldValue {
                FieldValue::from(*self)
            }
        }
    )*};
}

fixed_width! {
    bool, "bool", 1, put_u8, |raw| raw != [0], |value| u8::from(value);
    i8, "int8", 1, put_i8, |raw| i8::from_be_bytes(raw), |value| value;
    i16, "int16", 2, put_i16, |raw| i16::from_be_bytes(raw), |value| value;
    u16, "uint16", 2, put_u16, |raw| u16::from_be_bytes(raw), |value| value;
    i32, "int32", 4, put_i32, |raw| i32::from_be_bytes(raw), |value| value;
    i64, "int64", 8, put_i64, |raw| i64::from_be_bytes(raw), |value| value;
    f64, "float64", 8, put_f64, |raw| f64::from_be_bytes(raw), |value| value;
    BrokerId, "int32", 4, put_i32, |raw| BrokerId(i32::from_be_bytes(raw)), |value| value.0;
    Uuid, "uuid", 16, put_u128, |raw| Uuid::from_bytes(raw), |value| value.as_u128();
}

/// Types whose encoding begins with "length + 1", so that zero means null.
pub(super) trait LengthPrefixed: FieldCodec {}

impl LengthPrefixed for String {}

impl FieldCodec for String {
    const SIZE_MIN: usize = 1;

    fn type_name() -> String {
        "string".to_owned()
    }
    fn check_encodable(&self, _: i16) -> Result<(), EncodeError> {
        if self.len() <= STRING_BYTES_MAX {
            return Ok(());
        }
        let length = self.len();
        Err(EncodeError::new(format!("a string of {length} bytes is over {STRING_BYTES_MAX}")))
    }
    fn encoded_size(&self, _: i16) -> usize {
        compact_length_size(self.len()) + self.len()
    }
    fn write(&self, _: i16, out: &mut BytesMut) {
        put_compact_length(out, self.len());
        out.put_slice(self.as_bytes());
    }
    fn read(input: &mut RecordReader<'_>, _: i16) -> Result<Self, DecodeError> {
        let length = input.read_compact_length()?;
        if length > STRING_BYTES_MAX {
            return Err(DecodeError::new(format!("a string of {length} bytes")));
        }
        let text = std::str::from_utf8(input.take_bytes(length)?);
        text.map(str::to_owned).map_err(|error| DecodeError::new(format!("a string: {error}")))
    }
    fn display_value(&self, _: i16) -> FieldValue {
        FieldValue::Text(self.clone())
    }
}

impl LengthPrefixed for Vec<u8> {}

impl FieldCodec for Vec<u8> {
    const SIZE_MIN: usize = 1;

    fn type_name() -> String {
        "bytes".to_owned()
    }
    fn check_encodable(&self, _: i16) -> Result<(), EncodeError> {
        Ok(())
    }
    fn encoded_size(&self, _: i16) -> usize {
        compact_length_size(self.len()) + self.len()
    }
    fn write(&self, _: i16, out: &mut BytesMut) {
        put_compact_length(out, self.len());
        out.put_slice(self);
    }
    fn read(input: &mut RecordReader<'_>, _: i16) -> Result<Self, DecodeError> {
        let length = input.read_compact_length()?;
        Ok(input.take_bytes(length)?.to_vec())
    }
    /// Bytes in records are always secrets.
    fn display_value(&self, _: i16) -> FieldValue {
        FieldValue::Nothing
    }
}

impl FieldCodec for Secret {
    const SIZE_MIN: usize = 1;

    fn type_name() -> String {
        Vec::<u8>::type_name()
    }
    fn check_encodable(&self, version: i16) -> Result<(), EncodeError> {
        self.0.check_encodable(version)
    }
    fn encoded_size(&self, version: i16) -> usize {
        self.0.encoded_size(version)
    }
    fn write(&self, version: i16, out: &mut BytesMut) {
        self.0.write(version, out);
    }
    fn read(input: &mut RecordReader<'_>, version: i16) -> Result<Self, DecodeError> {
        Vec::read(input, version).map(Self)
    }
    fn display_value(&self, _: i16) -> FieldValue {
        FieldValue::Nothing
    }
}

impl<T: FieldCodec> LengthPrefixed for Vec<T> {}

impl<T: FieldCodec> FieldCodec for Vec<T> {
    const SIZE_MIN: usize = 1;

    fn type_name() -> String {
        format!("[]{}", T::type_name())
    }
    fn check_encodable(&self, version: i16) -> Result<(), EncodeError> {
        if self.len() > ARRAY_LENGTH_MAX {
            let length = self.len();
            return Err(EncodeError::new(format!("{length} elements are over {ARRAY_LENGTH_MAX}")));
        }
        self.iter().try_for_each(|element| element.check_encodable(version))
    }
    fn encoded_size(&self, version: i16) -> usize {
        let elements = self.iter().map(|element| element.encoded_size(version)).sum::<usize>();
        compact_length_size(self.len()) + elements
    }
    fn write(&self, version: i16, out: &mut BytesMut) {
        put_compact_length(out, self.len());
        for element in self {
            element.write(version, out);
        }
    }
    fn read(input: &mut RecordReader<'_>, version: i16) -> Result<Self, DecodeError> {
        let count = input.read_compact_length()?;
        if count > input.remaining_len() / T::SIZE_MIN {
            let remaining_bytes = input.remaining_len();
            return Err(DecodeError::new(format!(
                "{count} elements, but {remaining_bytes} bytes are left"
            )));
        }
        let mut elements = Self::with_capacity(count);
        for _ in 0..count {
            elements.push(T::read(input, version)?);
        }
        Ok(elements)
    }
    fn display_value(&self, version: i16) -> FieldValue {
        FieldValue::List(self.iter().map(|element| element.display_value(version)).collect())
    }
}

impl<T: LengthPrefixed> FieldCodec for Option<T> {
    const SIZE_MIN: usize = 1;

    fn type_name() -> String {
        T::type_name()
    }
    fn check_encodable(&self, version: i16) -> Result<(), EncodeError> {
        self.as_ref().map_or(Ok(()), |value| value.check_encodable(version))
    }
    fn encoded_size(&self, version: i16) -> usize {
        self.as_ref().map_or(1, |value| value.encoded_size(version))
    }
    fn write(&self, version: i16, out: &mut BytesMut) {
        match self {
            Some(value) => value.write(version, out),
            None => out.put_u8(0),
        }
    }
    fn read(input: &mut RecordReader<'_>, version: i16) -> Result<Self, DecodeError> {
        if input.skip_null() { Ok(None) } else { T::read(input, version).map(Some) }
    }
    fn display_value(&self, version: i16) -> FieldValue {
        self.as_ref().map_or(FieldValue::Nothing, |value| value.display_value(version))
    }
}

/// Appends one tagged field: tag, size, value.
pub(super) fn put_tagged_field<T: FieldCodec>(
    out: &mut BytesMut,
    tag: u32,
    value: &T,
    version: i16,
) {
    put_unsigned_varint(out, tag);
    put_unsigned_varint(out, value.encoded_size(version) as u32);
    value.write(version, out);
}

/// How many bytes [`put_tagged_field`] appends.
pub(super) fn tagged_field_size<T: FieldCodec>(tag: u32, value: &T, version: i16) -> usize {
    let size = value.encoded_size(version);
    unsigned_varint_size(tag) + unsigned_varint_size(size as u32) + size
}

/// The bytes to be decoded. Every method checks the remaining length first.
#[derive(Debug)]
pub(super) struct RecordReader<'a> {
    bytes: &'a [u8],
}

impl<'a> RecordReader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }
    pub(super) fn remaining_len(&self) -> usize {
        self.bytes.len()
    }
    pub(super) fn take_bytes(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        let Some((chunk, tail)) = self.bytes.split_at_checked(count) else {
            return Err(self.too_short_error(count));
        };
        self.bytes = tail;
        Ok(chunk)
    }
    pub(super) fn read_array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let Some((chunk, tail)) = self.bytes.split_first_chunk::<N>() else {
            return Err(self.too_short_error(N));
        };
        self.bytes = tail;
        Ok(*chunk)
    }
    /// A length or count, which is stored plus one; null is refused.
    pub(super) fn read_compact_length(&mut self) -> Result<usize, DecodeError> {
        let stored_length = self.read_unsigned_varint()?;
        let count =
            stored_length.checked_sub(1).ok_or_else(|| DecodeError::new("must not be null"))?;
        Ok(count as usize)
    }
    /// Skips a zero length, which means null, if it comes next.
    fn skip_null(&mut self) -> bool {
        let null = self.bytes.first() == Some(&0);
        if null {
            self.bytes = self.bytes.get(1..).unwrap_or_default();
        }
        null
    }
    /// Fails if any bytes are left.
    pub(super) fn expect_end(&self) -> Result<(), DecodeError> {
        match self.remaining_len() {
            0 => Ok(()),
            remaining => Err(DecodeError::new(format!("{remaining} bytes too many"))),
        }
    }
    /// An unsigned varint: seven bits per byte, the lowest first.
    pub(super) fn read_unsigned_varint(&mut self) -> Result<u32, DecodeError> {
        let value = self.read_varint(5)?;
        u32::try_from(value).map_err(|_| DecodeError::new("a varint over 32 bits"))
    }
    /// A zig-zag varint, as used for lengths and deltas of records in a batch.
    pub(super) fn read_zigzag(&mut self) -> Result<i32, DecodeError> {
        let value = self.read_unsigned_varint()?;
        Ok((value >> 1) as i32 ^ -((value & 1) as i32))
    }
    /// A zig-zag varint of 64 bits.
    pub(super) fn read_zigzag_long(&mut self) -> Result<i64, DecodeError> {
        let value = self.read_varint(10)?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }
    #[inline]
    fn read_varint(&mut self, bytes_max: u32) -> Result<u64, DecodeError> {
        // Fast path: nearly every varint is a single byte.
        if let [byte @ ..0x80, tail @ ..] = self.bytes {
            self.bytes = tail;
            return Ok(u64::from(*byte));
        }
        self.read_multi_byte_varint(bytes_max)
    }
    #[cold]
    fn read_multi_byte_varint(&mut self, bytes_max: u32) -> Result<u64, DecodeError> {
        varint::take(&mut self.bytes, bytes_max).map_err(|error| match error {
            VarintError::CutShort => self.too_short_error(1),
            VarintError::TooLong => {
                DecodeError::new(format!("a varint of more than {bytes_max} bytes"))
            }
        })
    }
    fn too_short_error(&self, needed_bytes: usize) -> DecodeError {
        DecodeError::new(format!("{needed_bytes} bytes wanted, but {} are left", self.bytes.len()))
    }
}

/// Appends an unsigned varint.
pub(super) fn put_unsigned_varint(out: &mut BytesMut, value: u32) {
    varint::put(out, value.into());
}

/// How many bytes [`put_unsigned_varint`] appends.
pub(super) fn unsigned_varint_size(value: u32) -> usize {
    let bits = 32 - (value | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

/// Appends a zig-zag varint.
pub(super) fn write_zigzag(out: &mut BytesMut, value: i32) {
    put_unsigned_varint(out, zigzag_encode(value));
}

/// How many bytes [`write_zigzag`] appends.
pub(super) fn zigzag_size(value: i32) -> usize {
    unsigned_varint_size(zigzag_encode(value))
}

fn zigzag_encode(value: i32) -> u32 {
    (value << 1 ^ value >> 31) as u32
}

fn put_compact_length(out: &mut BytesMut, count: usize) {
    put_unsigned_varint(out, count as u32 + 1);
}

fn compact_length_size(count: usize) -> usize {
    unsigned_varint_size(count as u32 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_round_trip_with_predicted_size() {
        for value in [0, 1, 0x7f, 0x80, 0x3fff, 0x4000, 0x1f_ffff, 0x20_0000, u32::MAX] {
            let mut out = BytesMut::new();
            put_unsigned_varint(&mut out, value);
            assert_eq!(out.len(), unsigned_varint_size(value), "{value}");
            assert_eq!(RecordReader::new(&out).read_unsigned_varint(), Ok(value));
        }
        for value in [0, -1, 1, 63, -64, 64, i32::MAX, i32::MIN] {
            let mut out = BytesMut::new();
            write_zigzag(&mut out, value);
            assert_eq!(out.len(), zigzag_size(value), "{value}");
            assert_eq!(RecordReader::new(&out).read_zigzag(), Ok(value));
        }
    }

    #[test]
    fn oversized_length_is_rejected_before_allocation() {
        let four_billion = [0xff, 0xff, 0xff, 0xff, 0x0f, 1, 2, 3];
        assert!(Vec::<Uuid>::read(&mut RecordReader::new(&four_billion), 0).is_err());
        assert!(Vec::<u8>::read(&mut RecordReader::new(&four_billion), 0).is_err());
        assert!(String::read(&mut RecordReader::new(&four_billion), 0).is_err());
        let six_bytes_for_one_varint = [0x80, 0x80, 0x80, 0x80, 0x80, 0x00];
        assert!(RecordReader::new(&six_bytes_for_one_varint).read_unsigned_varint().is_err());
    }
}
