//! A checksum for each block of a snapshot file, so that every read can be verified without reading the whole file.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};

use super::{CHUNK_BYTES_MAX, FileChecksum};

/// The smallest part of a file that can be verified. The checksums of 100 MiB take 25 KiB.
pub(crate) const BLOCK_BYTES: usize = 16 * 1024;

/// The CRC-32C of each block, and the checksum of the file that these blocks form.
#[derive(Debug)]
pub(super) struct BlockChecksums {
    block_crcs: Vec<u32>,
    pub(super) whole_file: FileChecksum,
}

impl BlockChecksums {
    /// Reads a file of this length. Blocks.
    pub(super) fn of_file(file: &File, bytes: u64) -> Result<Self> {
        let mut block_crcs = Vec::new();
        let mut crc = 0;
        for position in (0..bytes).step_by(CHUNK_BYTES_MAX) {
            let chunk = read_range(file, position..bytes.min(position + CHUNK_BYTES_MAX as u64))?;
            crc = crc32c::crc32c_append(crc, &chunk);
            block_crcs.extend(chunk.chunks(BLOCK_BYTES).map(crc32c::crc32c));
        }
        Ok(Self { block_crcs, whole_file: FileChecksum { bytes, crc } })
    }

    /// Reads a range within the file, and verifies the blocks that it touches. Blocks.
    pub(super) fn read_verified(&self, file: &File, range: Range<u64>) -> Result<Bytes> {
        let block_bytes = BLOCK_BYTES as u64;
        let first_block = range.start / block_bytes;
        let start = first_block * block_bytes;
        let end = range.end.next_multiple_of(block_bytes).min(self.whole_file.bytes);
        let blocks = read_range(file, start..end)?;
        for (number, block) in (first_block..).zip(blocks.chunks(BLOCK_BYTES)) {
            ensure!(
                self.block_crcs.get(number as usize) == Some(&crc32c::crc32c(block)),
                "the block at byte {} has a wrong checksum",
                number * block_bytes
            );
        }
        Ok(blocks.slice((range.start - start) as usize..(range.end - start) as usize))
    }
}

fn read_range(file: &File, range: Range<u64>) -> Result<Bytes> {
    let mut bytes = BytesMut::zeroed((range.end - range.start) as usize);
    file.read_exact_at(&mut bytes, range.start)
        .with_context(|| format!("it cannot be read at byte {}", range.start))?;
    Ok(bytes.freeze())
}
