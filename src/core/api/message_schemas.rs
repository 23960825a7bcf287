//! The schema of every request body, and a check of bodies before they are decoded.
//!
//! A decoded request can take hundreds of times the memory of its body, so one frame could end the process.
//! The check reads a body by its schema first: it allocates nothing, compares every
//! claimed length with the remaining bytes, and computes the memory that the decoded request may take. Only
//! bodies that pass are decoded.
//!
//! Kafka's own decoder refuses the same bodies: a length below -1 or beyond the body, null in a field that
//! may not be null, a string longer than 32,767 bytes, a tag that the version does not have. Bytes after the
//! last field are ignored, as in Kafka: librdkafka 2.16 sends three extra bytes when it requests all topics.
//! The schema limits the nesting; a body cannot increase it.

#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::arithmetic_side_effects))]

mod field_constructors;
mod response_bodies;
mod broker_responses;
mod request_bodies;
#[cfg(test)]
mod schema_test;
#[cfg(test)]
pub(super) mod tests;

use request_bodies::REQUEST_SCHEMAS;

pub use broker_responses::{
    CLUSTER_RESPONSE, COORDINATOR_RESPONSE, FETCH_RESPONSE, GROUPS_RESPONSE, LIST_OFFSETS_RESPONSE,
    QUORUM_RESPONSE, TRANSACTIONS_RESPONSE,
};
pub use broker_responses::{CONFIGS_RESPONSE, LOG_DIRS_RESPONSE};
pub use response_bodies::ANSWERS;

use crate::base::ids::varint::{self, VarintError};
use crate::base::ids::{ApiKey, STRING_BYTES_MAX};

/// Most memory of one decoded struct, without the memory that it points to.
const STRUCT_BYTES: usize = 192;
/// Memory of one decoded string in an array (its bytes stay in the frame).
const STRING_BYTES: usize = 32;
/// Memory of the response's element for one element of the request, such as a partition of ElectLeaders.
const RESPONSE_ELEMENT_BYTES: usize = 192;
/// Memory of one tagged field that the decoder does not know: at worst, the first node of a map.
const UNKNOWN_TAG_BYTES: usize = 512;

/// The schema of a request or response body, in all its versions.
pub struct MessageSchema {
    /// The API.
    pub key: ApiKey,
    /// First version with compact lengths and tagged fields.
    pub flexible_since: i16,
    /// In wire order.
    pub fields: &'static [SchemaField],
}

/// One field and the versions that have it.
#[derive(Clone, Copy)]
pub struct SchemaField {
    /// The name in Kafka's schema, in snake case.
    pub name: &'static str,
    /// Its type.
    pub kind: FieldType,
    min_version: i16,
    max_version: i16,
    nullable_since: i16,
    /// Its tag, if it is a tagged field.
    pub tag: Option<u32>,
    /// A list whose elements have no elements of their own in the response.
    has_no_response_elements: bool,
}

/// The type of a field.
#[derive(Clone, Copy)]
pub enum FieldType {
    /// A boolean of one byte.
    Bool,
    /// An integer of this many bytes, or the 16 bytes of a UUID.
    Fixed(usize),
    /// A floating-point number of 8 bytes.
    Float,
    /// A length and UTF-8.
    String,
    /// A length and bytes; also for records, whose content is not checked.
    Bytes,
    /// The fields of a struct; if it may be null, a byte before them tells whether it is.
    Struct(&'static [SchemaField]),
    /// A count and elements.
    Array(ElementType),
}

/// The type of an array's elements.
#[derive(Clone, Copy)]
pub enum ElementType {
    /// Integers of this many bytes, or UUIDs.
    Fixed(usize),
    /// Strings.
    String,
    /// Structs with these fields.
    Struct(&'static [SchemaField]),
}

impl SchemaField {
    /// Whether this version has the field.
    pub fn is_in(&self, version: i16) -> bool {
        self.min_version <= version && version <= self.max_version
    }
    /// Whether the field may be null in this version.
    pub fn may_be_null(&self, version: i16) -> bool {
        self.nullable_since <= version
    }
}

/// The body is not a valid request of its API and version: where the check stopped, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}: field {field} at byte {offset} of the body")]
pub struct MalformedBody {
    /// The name of the field in Kafka's schema, in snake case.
    pub field: &'static str,
    /// The position in the body, in bytes.
    pub offset: usize,
    /// The reason.
    pub what: SchemaViolation,
}

/// The reasons why a body is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaViolation {
    /// The body ends inside the field, or a length is beyond the end.
    #[error("the length exceeds the received bytes")]
    TooShort,
    /// A length below -1.
    #[error("the length is negative")]
    NegativeLength,
    /// A varint does not fit 32 bits.
    #[error("the number does not fit 32 bits")]
    BadVarint,
    /// A string longer than Kafka allows.
    #[error("the string is longer than 32767 bytes")]
    LongString,
    /// Null in a field that may not be null.
    #[error("null is not allowed")]
    Null,
    /// The content of a tagged field is longer or shorter than its size.
    #[error("the tagged field does not have its declared length")]
    TagLength,
    /// A known tag in a version that does not have it.
    #[error("the version does not have this tag")]
    Tag,
    /// The API has no schema.
    #[error("the API has no known shape")]
    UnknownApi,
}

/// Checks a request body. Returns the maximum memory of the decoded request and its response, in bytes beyond
/// the frame itself. Responses with more elements than the request are not fully counted.
pub fn check_body(key: ApiKey, version: i16, body: &[u8]) -> Result<usize, MalformedBody> {
    check_and_measure_body(key, version, body).map(|(decoded_bytes, _)| decoded_bytes)
}

/// Works like `check_body`, with the size of all fields in bytes.
fn check_and_measure_body(
    key: ApiKey,
    version: i16,
    body: &[u8],
) -> Result<(usize, usize), MalformedBody> {
    let unknown_api =
        MalformedBody { field: "request", offset: 0, what: SchemaViolation::UnknownApi };
    scan_body(find(key).ok_or(unknown_api)?, version, body)
}

/// Checks the body of a broker's response in the same way.
pub fn check_response(
    schema: &MessageSchema,
    version: i16,
    body: &[u8],
) -> Result<usize, MalformedBody> {
    scan_body(schema, version, body).map(|(decoded_bytes, _)| decoded_bytes)
}

fn scan_body(
    schema: &MessageSchema,
    version: i16,
    body: &[u8],
) -> Result<(usize, usize), MalformedBody> {
    let is_flexible = version >= schema.flexible_since;
    let mut walker = Walker {
        remaining_bytes: body,
        field_name: "request",
        version,
        is_flexible,
        decoded_bytes: STRUCT_BYTES,
    };
    let result = walker.check_fields(schema.fields);
    let offset = body.len().saturating_sub(walker.remaining_bytes.len());
    result.map(|()| (walker.decoded_bytes, offset)).map_err(|violation| MalformedBody {
        field: walker.field_name,
        offset,
        what: violation,
    })
}

/// The schema of this API's requests.
pub fn find(key: ApiKey) -> Option<&'static MessageSchema> {
    let index =
        REQUEST_SCHEMAS.binary_search_by_key(&(key as i16), |schema| schema.key as i16).ok()?;
    REQUEST_SCHEMAS.get(index)
}

struct Walker<'a> {
    remaining_bytes: &'a [u8],
    field_name: &'static str,
    version: i16,
    is_flexible: bool,
    decoded_bytes: usize,
}

impl Walker<'_> {
    fn check_fields(&mut self, fields: &'static [SchemaField]) -> Result<(), SchemaViolation> {
        for field in fields {
            if field.tag.is_none() && field.is_in(self.version) {
                self.check_field(field)?;
            }
        }
        if self.is_flexible { self.check_tagged_fields(fields) } else { Ok(()) }
    }

    fn check_field(&mut self, field: &SchemaField) -> Result<(), SchemaViolation> {
        self.field_name = field.name;
        let nullable = field.may_be_null(self.version);
        match field.kind {
            FieldType::Bool => self.skip_bytes(1),
            FieldType::Fixed(width) => self.skip_bytes(width),
            FieldType::Float => self.skip_bytes(8),
            FieldType::String => {
                let length = self.read_length(2)?;
                self.check_string(length, nullable)
            }
            FieldType::Bytes => match self.read_length(4)? {
                Some(length) => self.skip_bytes(length),
                None => check_nullable(nullable),
            },
            FieldType::Struct(fields) if nullable => match self.read_byte()? {
                1 => self.check_fields(fields),
                0xff => Ok(()),
                _ => Err(SchemaViolation::NegativeLength),
            },
            FieldType::Struct(fields) => self.check_fields(fields),
            FieldType::Array(item) => match self.read_length(4)? {
                Some(count) => {
                    if !field.has_no_response_elements {
                        self.add_decoded_bytes(count, RESPONSE_ELEMENT_BYTES);
                    }
                    self.check_items(count, item)
                }
                None => check_nullable(nullable),
            },
        }
    }

    fn check_items(&mut self, count: usize, item: ElementType) -> Result<(), SchemaViolation> {
        // Every element takes at least one byte, so a false count is detected before any element is read.
        if count > self.remaining_bytes.len() {
            return Err(SchemaViolation::TooShort);
        }
        match item {
            ElementType::Fixed(width) => {
                self.add_decoded_bytes(count, width);
                self.skip_bytes(count.saturating_mul(width))
            }
            ElementType::String => {
                self.add_decoded_bytes(count, STRING_BYTES);
                (0..count).try_for_each(|_| {
                    let length = self.read_length(2)?;
                    self.check_string(length, false)
                })
            }
            ElementType::Struct(fields) => {
                self.add_decoded_bytes(count, STRUCT_BYTES);
                (0..count).try_for_each(|_| self.check_fields(fields))
            }
        }
    }

    fn check_tagged_fields(
        &mut self,
        fields: &'static [SchemaField],
    ) -> Result<(), SchemaViolation> {
        for _ in 0..self.read_varint()? {
            let tag = self.read_varint()?;
            let length = self.read_varint()? as usize;
            let known_field = fields.iter().find(|field| field.tag == Some(tag));
            match known_field {
                Some(field) if field.is_in(self.version) => self.check_known_tag(field, length)?,
                Some(field) => {
                    self.field_name = field.name;
                    return Err(SchemaViolation::Tag);
                }
                None => {
                    self.add_decoded_bytes(1, UNKNOWN_TAG_BYTES);
                    self.skip_bytes(length)?;
                }
            }
        }
        Ok(())
    }

    fn check_known_tag(
        &mut self,
        field: &SchemaField,
        length: usize,
    ) -> Result<(), SchemaViolation> {
        let length_before = self.remaining_bytes.len();
        self.check_field(field)?;
        if length_before.saturating_sub(self.remaining_bytes.len()) == length {
            Ok(())
        } else {
            Err(SchemaViolation::TagLength)
        }
    }

    fn check_string(
        &mut self,
        length: Option<usize>,
        nullable: bool,
    ) -> Result<(), SchemaViolation> {
        match length {
            Some(length) if length > STRING_BYTES_MAX => Err(SchemaViolation::LongString),
            Some(length) => self.skip_bytes(length),
            None => check_nullable(nullable),
        }
    }

    /// A length or count: compact, or an integer of `width` bytes. `None` means null.
    fn read_length(&mut self, width: usize) -> Result<Option<usize>, SchemaViolation> {
        if self.is_flexible {
            return Ok((self.read_varint()? as usize).checked_sub(1));
        }
        let length = match width {
            2 => i32::from(i16::from_be_bytes(self.read_array()?)),
            _ => i32::from_be_bytes(self.read_array()?),
        };
        match length {
            -1 => Ok(None),
            _ => usize::try_from(length).map(Some).map_err(|_| SchemaViolation::NegativeLength),
        }
    }

    fn read_varint(&mut self) -> Result<u32, SchemaViolation> {
        match varint::take(&mut self.remaining_bytes, 5) {
            Ok(value) => u32::try_from(value).map_err(|_| SchemaViolation::BadVarint),
            Err(VarintError::CutShort) => Err(SchemaViolation::TooShort),
            Err(VarintError::TooLong) => Err(SchemaViolation::BadVarint),
        }
    }

    fn read_byte(&mut self) -> Result<u8, SchemaViolation> {
        let (byte, remaining_bytes) =
            self.remaining_bytes.split_first().ok_or(SchemaViolation::TooShort)?;
        self.remaining_bytes = remaining_bytes;
        Ok(*byte)
    }

    fn read_array<const N: usize>(&mut self) -> Result<[u8; N], SchemaViolation> {
        let (bytes, remaining_bytes) =
            self.remaining_bytes.split_first_chunk().ok_or(SchemaViolation::TooShort)?;
        self.remaining_bytes = remaining_bytes;
        Ok(*bytes)
    }

    fn skip_bytes(&mut self, length: usize) -> Result<(), SchemaViolation> {
        self.remaining_bytes =
            self.remaining_bytes.get(length..).ok_or(SchemaViolation::TooShort)?;
        Ok(())
    }

    fn add_decoded_bytes(&mut self, count: usize, bytes_each: usize) {
        self.decoded_bytes = self.decoded_bytes.saturating_add(count.saturating_mul(bytes_each));
    }
}

fn check_nullable(is_nullable: bool) -> Result<(), SchemaViolation> {
    if is_nullable { Ok(()) } else { Err(SchemaViolation::Null) }
}
