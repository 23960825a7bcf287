//! Kafka's 27 metadata records and its record batches.
//!
//! This module does not use the metadata state, time, disk or network.

#![deny(clippy::indexing_slicing)]

pub mod batch;
pub mod control;
pub mod special_meanings;

mod field_codec;
mod record_macros;
mod record_table;
mod record_values;
mod display_value;

#[cfg(test)]
mod tests;

pub use display_value::FieldValue;
pub(crate) use field_codec::{DecodeError, EncodeError};
pub use record_macros::{FieldSchema, Schema};
pub use record_table::*;
