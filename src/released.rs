//! The items that exist for programs which were written against a released version.
//!
//! They forward to the present code, and must not change. Other modules name this one only to re-export an item at its
//! released path. `health.rs` is declared in `rules/health.rs`.

pub(crate) mod functions;
pub(crate) mod log_answers;
pub(crate) mod paths;
pub mod records;
pub(crate) mod record_functions;
pub(crate) mod request_functions;
pub(crate) mod rule_functions;
