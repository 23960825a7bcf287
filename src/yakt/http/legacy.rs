//! The original YAKt endpoints, their records and their envelopes. Existing programs depend on them.

pub(super) mod changed_records;
pub(super) mod endpoints;
pub(super) mod record_json;
pub(super) mod alter_partition;
mod warnings;
pub(super) mod record_schemas;
