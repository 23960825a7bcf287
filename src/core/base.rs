//! What all other modules may use: ids, feature levels, errors, time, counters and text.
//!
//! Only `files` touches the disk. It is here because `settings` reads the files of a configuration.

pub mod ids;
pub mod features;
pub mod refusal;
pub mod time_and_random;
pub mod locks;
pub mod files;
pub mod metrics;
pub mod text;
