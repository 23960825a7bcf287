//! A checksum for each block of a snapshot file, so that every read can be verified without reading the whole file.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};

use super::{CHUNK_BYTES_MAX, FileChecksum};

/// The smallest part of a file that can be verified. The checksums of 100 MiB take 25 KiB.
pub(crate) const BLOCK_BYTES: usize = 16 * 1024;

/// The CRC-32C of the file up to each block, and that of the whole file. So one pass gives both.
#[derive(Debug)]
pub struct BlockChecksums {
    block_crcs: Vec<u32>,
    pub(crate) whole_file: FileChecksum,
}

impl BlockChecksums {
    pub(super) const EMPTY: Self =
        Self { block_crcs: Vec::new(), whole_file: FileChecksum { bytes: 0, crc: 0 } };

    /// Reads a file of this length. Blocks.
    pub(super) fn of_file(file: &File, bytes: u64) -> Result<Self> {
        let mut checksums = Self::EMPTY;
        for position in (0..bytes).step_by(CHUNK_BYTES_MAX) {
            let range = position..bytes.min(position + CHUNK_BYTES_MAX as u64);
            checksums.append(&read_range(file, range, BytesMut::new())?);
        }
        Ok(checksums)
    }

    /// Adds the next bytes of the file.
    pub(super) fn append(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let used_bytes = (self.whole_file.bytes % BLOCK_BYTES as u64) as usize;
            let (part, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - used_bytes));
            self.block_crcs.extend((used_bytes == 0).then_some(self.whole_file.crc));
            self.whole_file.crc = crc32c::crc32c_append(self.whole_file.crc, part);
            self.whole_file.bytes += part.len() as u64;
            bytes = rest;
        }
    }

    fn crc_before(&self, block: u64) -> u32 {
        self.block_crcs.get(block as usize).copied().unwrap_or(self.whole_file.crc)
    }

    /// Reads a range within the file, and verifies the blocks that it touches. Blocks.
    pub(super) fn read_verified(
        &self,
        file: &File,
        range: Range<u64>,
        buffer: BytesMut,
    ) -> Result<Bytes> {
        let block_bytes = BLOCK_BYTES as u64;
        let first_block = range.start / block_bytes;
        let start = first_block * block_bytes;
        let end = range.end.next_multiple_of(block_bytes).min(self.whole_file.bytes);
        let blocks = read_range(file, start..end, buffer)?;
        for (number, block) in (first_block..).zip(blocks.chunks(BLOCK_BYTES)) {
            ensure!(
                crc32c::crc32c_append(self.crc_before(number), block)
                    == self.crc_before(number + 1),
                "the block at byte {} has a wrong checksum",
                number * block_bytes
            );
        }
        Ok(blocks.slice((range.start - start) as usize..(range.end - start) as usize))
    }
}

fn read_range(file: &File, range: Range<u64>, mut bytes: BytesMut) -> Result<Bytes> {
    bytes.resize((range.end - range.start) as usize, 0);
    file.read_exact_at(&mut bytes, range.start)
        .with_context(|| format!("it cannot be read at byte {}", range.start))?;
    Ok(bytes.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_read_verifies_every_block() {
        let contents: Vec<u8> = (0..35 * BLOCK_BYTES - 5).map(|it| (it % 251) as u8).collect();
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&contents, 0).unwrap();
        let checksums = BlockChecksums::of_file(&file, contents.len() as u64).unwrap();
        let (start, end) = (BLOCK_BYTES + 7, contents.len() - 1);
        let read = || checksums.read_verified(&file, start as u64..end as u64, BytesMut::new());
        assert!(read().unwrap() == contents[start..end]);

        for position in (BLOCK_BYTES..end).step_by(BLOCK_BYTES) {
            file.write_all_at(&[!contents[position]], position as u64).unwrap();
            let expected = format!("the block at byte {position} has a wrong checksum");
            assert_eq!(read().unwrap_err().to_string(), expected);
            file.write_all_at(&[contents[position]], position as u64).unwrap();
        }
    }
}
