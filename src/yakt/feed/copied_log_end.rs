//! The end of the log that `yakt take-over --follow` has copied, in a file of the metadata directory.
//!
//! Apache's last leader goes on writing after its followers have stopped, and brokers can get records that the copy lacks. None of
//! them was committed. A broker whose Fetch has a high watermark shows that itself (`fetch.rs`); the others need this file. Only
//! the first controller has it, which is the only one when the brokers connect.

use std::path::Path;

use anyhow::Result;

use super::metadata_log::EpochEnd;
use yakt_core::base::files::{read_small_text, write_durably};

/// It holds the epoch of the last copied record, and the offset after it.
const FILE_NAME: &str = "copied-log-end";

/// Stores the end of a copy that has all records that were ever committed.
pub(crate) fn write(directory: &Path, end: EpochEnd) -> Result<()> {
    write_durably(&directory.join(FILE_NAME), format!("{} {}\n", end.epoch, end.offset).as_bytes())
}

/// `None` also if the file is damaged. A broker with more records is then refused, which loses nothing.
pub(crate) fn read(directory: &Path) -> Option<EpochEnd> {
    let text = read_small_text(directory.join(FILE_NAME)).ok()?;
    let (epoch, offset) = text.strip_suffix('\n')?.split_once(' ')?;
    Some(EpochEnd { epoch: epoch.parse().ok()?, offset: offset.parse().ok()? })
}
