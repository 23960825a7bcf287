//! Constant functions for the rows of `request_bodies.rs` and `response_bodies.rs`.
//!
//! `string("rack").nullable().since(4)` is a field of version 4 and later that may be null; `.until(5)` is a
//! field up to version 5; `.tag(0)` is a tagged field; `.one()` is a list whose elements have no elements of
//! their own in the response, which matters for requests with very many of them.

use super::{ElementType, FieldType, MessageSchema, SchemaField};
use crate::base::ids::ApiKey;

/// No version is flexible.
pub(super) const NEVER: i16 = i16::MAX;
pub(super) const INT8: ElementType = ElementType::Fixed(1);
pub(super) const INT32: ElementType = ElementType::Fixed(4);
pub(super) const INT64: ElementType = ElementType::Fixed(8);
pub(super) const UUID: ElementType = ElementType::Fixed(16);
pub(super) const STRING: ElementType = ElementType::String;

impl MessageSchema {
    pub(super) const fn of(
        key: ApiKey,
        flexible_since: i16,
        fields: &'static [SchemaField],
    ) -> Self {
        Self { key, flexible_since, fields }
    }
}

impl SchemaField {
    const fn new(name: &'static str, kind: FieldType) -> Self {
        Self {
            name,
            kind,
            min_version: 0,
            max_version: i16::MAX,
            nullable_since: i16::MAX,
            tag: None,
            has_no_response_elements: false,
        }
    }
    pub(super) const fn since(self, min_version: i16) -> Self {
        Self { min_version, ..self }
    }
    pub(super) const fn until(self, max_version: i16) -> Self {
        Self { max_version, ..self }
    }
    pub(super) const fn between(self, min_version: i16, max_version: i16) -> Self {
        Self { min_version, max_version, ..self }
    }
    pub(super) const fn nullable(self) -> Self {
        self.nullable_since(0)
    }
    pub(super) const fn nullable_since(self, nullable_since: i16) -> Self {
        Self { nullable_since, ..self }
    }
    pub(super) const fn tag(self, tag: u32) -> Self {
        Self { tag: Some(tag), ..self }
    }
    pub(super) const fn one(self) -> Self {
        Self { has_no_response_elements: true, ..self }
    }
}

pub(super) const fn boolean(name: &'static str) -> SchemaField {
    SchemaField::new(name, FieldType::Bool)
}
pub(super) const fn int8(name: &'static str) -> SchemaField {
    SchemaField::new(name, FieldType::Fixed(1))
}
pub(super) const fn int16(name: &'static str) -> SchemaField {
    SchemaField::new(name, FieldType::Fixed(2))
}
pub(super) const fn int32(name: &'static str) -> SchemaField {
    SchemaField::new(name, FieldType::Fixed(4))
}
pub(super) const fn int64(name: &'static str) -> SchemaField {
    SchemaField::new(name, FieldType::Fixed(8))
}
pub(super) const fn float64(name: &'static str) -> SchemaField {
    SchemaField::new(name, FieldType::Float)
}
pub(super) const fn uuid(name: &'static str) -> SchemaField {
    SchemaField::new(name, FieldType::Fixed(16))
}
pub(super) const fn string(name: &'static str) -> SchemaField {
    SchemaField::new(name, FieldType::String)
}
pub(super) const fn bytes(name: &'static str) -> SchemaField {
    SchemaField::new(name, FieldType::Bytes)
}
pub(super) const fn structure(name: &'static str, fields: &'static [SchemaField]) -> SchemaField {
    SchemaField::new(name, FieldType::Struct(fields))
}
pub(super) const fn array(name: &'static str, item: ElementType) -> SchemaField {
    SchemaField::new(name, FieldType::Array(item))
}
pub(super) const fn structs(name: &'static str, fields: &'static [SchemaField]) -> SchemaField {
    SchemaField::new(name, FieldType::Array(ElementType::Struct(fields)))
}
