//! Writes a metadata log and its state as Kafka's segments and snapshot.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::feed::PublishedState;
use crate::feed::snapshot_file::{self, SnapshotHeader, SnapshotId};
use yakt_core::base::ids::Offset;

/// Maximum size of a segment, Kafka's `metadata.log.segment.bytes`.
pub(crate) const SEGMENT_BYTES_MAX: usize = 1 << 30;
/// How much of the log is read at once.
const READ_BYTES_MAX: usize = 1024 * 1024;

/// Writes the log from this offset on, in segments named by their first offset, as in `__cluster_metadata-0`.
pub(crate) fn write_log(
    published_state: &PublishedState,
    mut next_offset: Offset,
    output: &Path,
    segment_bytes: usize,
) -> Result<Vec<PathBuf>> {
    let log = &published_state.log;
    let mut segments: Vec<PathBuf> = Vec::new();
    let mut open_segment: Option<(File, usize)> = None;
    while next_offset < log.end() {
        for batch in log.slice(next_offset, READ_BYTES_MAX)? {
            let fits = |&(_, size): &(File, usize)| size + batch.len() <= segment_bytes;
            let (mut file, size) = match open_segment.take().filter(fits) {
                Some(open_segment) => open_segment,
                None => {
                    let path = output.join(format!("{:020}.log", batch.base_offset()));
                    let file = File::create_new(&path);
                    let file = file.with_context(|| format!("cannot create {}", path.display()))?;
                    segments.push(path);
                    (file, 0)
                }
            };
            file.write_all(&batch.0)
                .with_context(|| format!("cannot write to {}", output.display()))?;
            next_offset = batch.next_offset();
            open_segment = Some((file, size + batch.len()));
        }
    }
    Ok(segments)
}

/// Writes the state at the end of the log as a snapshot with this header.
pub(crate) fn write_snapshot(
    published_state: &PublishedState,
    header: SnapshotHeader,
    output: &Path,
) -> Result<PathBuf> {
    let image = &published_state.image;
    let metadata_version = image.features().metadata_version().context("the log is still empty")?;
    let id = SnapshotId { epoch: image.last_epoch(), end_offset: image.end_offset() };
    let path = output.join(id.file_name());
    snapshot_file::write(&path, id, &header, metadata_version, image.snapshot_records())?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::feed::metadata_log::MetadataLog;
    use yakt_core::records::batch::{Batch, CutTail};
    use yakt_core::records::{NoOpRecord, Record};

    #[test]
    fn log_is_split_into_segments() {
        let mut log = MetadataLog::default();
        let batch = |offset| {
            Batch::build(offset, 1, 0, 30, &[Record::from(NoOpRecord::default())]).expect("a batch")
        };
        let size = batch(0).len();
        for offset in 0..5 {
            log.push(batch(offset));
        }
        let published_state = PublishedState { log, ..PublishedState::default() };
        let output = tempfile::tempdir().expect("a directory");
        let segments =
            write_log(&published_state, 0, output.path(), 2 * size + 1).expect("written");
        let names: Vec<_> = segments.iter().map(|path| path.file_name().expect("a name")).collect();
        assert_eq!(
            names,
            ["00000000000000000000.log", "00000000000000000002.log", "00000000000000000004.log"]
        );
        let text: Vec<u8> =
            segments.iter().flat_map(|path| fs::read(path).expect("readable")).collect();
        let batches = Batch::split(text.into(), CutTail::Refuse).expect("whole");
        assert_eq!(batches, (0..5).map(batch).collect::<Vec<_>>());
        write_log(&published_state, 0, output.path(), size).expect_err("the files are there");
    }
}
