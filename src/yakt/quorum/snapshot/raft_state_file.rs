//! The second file of a snapshot, `<index>.yakt`: the state that Kafka's checkpoint cannot hold, and the length and
//! checksum of the checkpoint. Its rename commits the pair.
//!
//! ```text
//! magic "YAKT", format u8 = 1, body, crc32c u32 of all before it
//! body: last log id, membership (encoding), end offset i64, epoch i32, log time i64, fence, offset index,
//!       checkpoint length u64 and crc32c u32, extra state u32 length and bytes
//! ```

use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut, Bytes};

use crate::feed::snapshot_file::{FileChecksum, SnapshotId};
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::log_format_version::NewerFormatError;
use crate::quorum::encoding::raft_values;
use crate::quorum::log::offset_index::OffsetIndex;
use crate::quorum::openraft_types::{LogId, SnapshotMeta, StoredMembership};
use crate::quorum::skip_stale_batches::StaleBatchFence;
use yakt_core::base::files::read_bounded;
use yakt_core::base::ids::Millis;

/// Suffix of these files.
pub(super) const RAFT_STATE_SUFFIX: &str = ".yakt";
/// Most bytes of the file that are read. It holds no metadata, so it is far smaller.
pub(super) const RAFT_STATE_BYTES_MAX: usize = 1 << 30;

const MAGIC: &[u8; 4] = b"YAKT";
const FORMAT: u8 = 1;

/// The summary of a kept snapshot, without the parts that only a restart needs.
#[derive(Clone, Debug)]
pub(super) struct SnapshotSummary {
    /// The last entry in it; `None` if it was taken before the first entry.
    pub(super) last_id: Option<LogId>,
    pub(super) membership: StoredMembership,
    pub(super) id: SnapshotId,
    pub(super) time: Millis,
    pub(super) checkpoint_checksum: FileChecksum,
}

impl SnapshotSummary {
    pub(super) fn snapshot_meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last_id, last_membership: self.membership.clone() }
    }

    /// Index of the last entry in it.
    pub(super) fn last_index(&self) -> u64 {
        self.last_id.map_or(0, |last_id| last_id.index)
    }

    pub(super) fn raft_state_file_name(&self) -> String {
        raft_state_file_name(self.last_index())
    }
}

fn raft_state_file_name(index: u64) -> String {
    format!("{index:020}{RAFT_STATE_SUFFIX}")
}

/// The whole content of the file.
pub(crate) struct RaftStateFile {
    pub(super) summary: SnapshotSummary,
    pub(super) fence: StaleBatchFence,
    pub(super) offset_index: OffsetIndex,
    /// The extra state (`image/extra_state_file.rs`).
    pub(super) extra_state: Bytes,
}

impl RaftStateFile {
    /// An error if the extra state is too long.
    pub(super) fn encode(&self) -> Result<Vec<u8>> {
        let summary = &self.summary;
        let length = u32::try_from(self.extra_state.len())
            .context("the extra state is larger than 4 GiB")?;
        let mut out = Vec::new();
        out.put_slice(MAGIC);
        out.put_u8(FORMAT);
        raft_values::write_log_id(&mut out, summary.last_id.as_ref());
        raft_values::write_stored_membership(&mut out, &summary.membership);
        out.put_i64(summary.id.end_offset);
        out.put_i32(summary.id.epoch);
        out.put_i64(summary.time);
        self.fence.encode(&mut out);
        self.offset_index.encode(&mut out);
        out.put_u64(summary.checkpoint_checksum.bytes);
        out.put_u32(summary.checkpoint_checksum.crc);
        out.put_u32(length);
        out.put_slice(&self.extra_state);
        let crc = crc32c::crc32c(&out);
        out.put_u32(crc);
        Ok(out)
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self> {
        ensure!(bytes.len() > 9, "a Raft state file of {} bytes", bytes.len());
        let crc = bytes.split_off(bytes.len() - 4).get_u32();
        ensure!(crc == crc32c::crc32c(&bytes), "the Raft state file has a wrong checksum");
        let mut input = ByteReader(bytes);
        ensure!(*input.read_bytes(4)? == *MAGIC, "not a Raft state file");
        let format = input.read_u8()?;
        NewerFormatError::check_format("a Raft state file", format, FORMAT)?;
        ensure!(format == FORMAT, "a Raft state file without a format");
        let last_id = input.read_log_id()?;
        let membership = input.read_stored_membership()?;
        let id = SnapshotId { end_offset: input.read_i64()?, epoch: input.read_u32()? as i32 };
        let time = input.read_i64()?;
        let fence = StaleBatchFence::decode(&mut input)?;
        let offset_index = OffsetIndex::decode(&mut input)?;
        let checkpoint_checksum = FileChecksum { bytes: input.read_u64()?, crc: input.read_u32()? };
        let extra_state = input.read_u32()? as usize;
        let extra_state = input.read_bytes(extra_state)?;
        input.expect_end()?;
        let summary = SnapshotSummary { last_id, membership, id, time, checkpoint_checksum };
        Ok(Self { summary, fence, offset_index, extra_state })
    }
}

/// Reads the summary from the file at `path`.
pub(super) fn read_summary(path: &Path) -> Result<SnapshotSummary> {
    let bytes = read_bounded(path, RAFT_STATE_BYTES_MAX)
        .with_context(|| format!("cannot read {}", path.display()))?;
    let summary = RaftStateFile::decode(bytes.into())?.summary;
    let name = path.file_name().and_then(|name| name.to_str());
    ensure!(
        name == Some(&summary.raft_state_file_name()),
        "it is the Raft state file of {:?}",
        summary.last_id
    );
    Ok(summary)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::log::offset_index::IndexedBatch;
    use crate::quorum::openraft_types::log_id;
    use crate::quorum::skip_stale_batches::BatchBase;

    fn sample_file() -> RaftStateFile {
        let mut fence = StaleBatchFence::default();
        fence.pass(BatchBase { term: 5, run: 2, base_offset: 0 }, 5, 0);
        let mut index = OffsetIndex::default();
        index.push(IndexedBatch { offset: 0, timestamp: 1_000, entry_index: 3 }, 5, 70);
        index.push_void_batch(4);
        let summary = SnapshotSummary {
            last_id: Some(log_id(5, 9)),
            membership: StoredMembership::default(),
            id: SnapshotId { epoch: 5, end_offset: 7 },
            time: 1_000,
            checkpoint_checksum: FileChecksum { bytes: 100, crc: 0xabcd },
        };
        RaftStateFile {
            summary,
            fence,
            offset_index: index,
            extra_state: Bytes::from_static(b"side"),
        }
    }

    #[test]
    fn raft_state_file_encoding_is_stable() {
        let bytes = sample_file().encode().unwrap();
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let golden = concat!(
            "59414b5401",
            "0100000000000000050000000000000009",
            "00000000",
            "00000000000000070000000500000000000003e8",
            "00000000000000050000000200",
            "00000001000000000000000000000000000003e80000000000000003",
            "000000010000000000000004",
            "00000001000000050000000000000000",
            "0000000000000046",
            "00000000000000640000abcd",
            "0000000473696465",
        );
        assert_eq!(hex[..hex.len() - 8], *golden);
        let decoded_file = RaftStateFile::decode(bytes.clone().into()).unwrap();
        assert_eq!(decoded_file.encode().unwrap(), bytes);
        assert_eq!(decoded_file.summary.raft_state_file_name(), "00000000000000000009.yakt");
        for position in 0..bytes.len() {
            let mut damaged_bytes = bytes.clone();
            damaged_bytes[position] ^= 1;
            assert!(
                RaftStateFile::decode(damaged_bytes.into()).is_err(),
                "damage at byte {position} is not seen"
            );
            assert!(RaftStateFile::decode(bytes[..position].to_vec().into()).is_err());
        }
    }
}
