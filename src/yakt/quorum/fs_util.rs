//! Operations on the whole of an open file.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use anyhow::{Context, Result};
use bytes::Bytes;

use yakt_core::base::files::read_to_limit;

/// Reads a whole file from its beginning, or fails if it has more than `bytes_max`.
pub(super) fn read_whole_file(mut file: &File, bytes_max: usize) -> Result<Bytes> {
    file.seek(SeekFrom::Start(0))?;
    Ok(read_to_limit(file, bytes_max)?.into())
}

/// Copies an open file to `path` and syncs it.
pub(super) fn copy_open_file(mut file: &File, path: &Path) -> Result<()> {
    let mut copy = || -> io::Result<()> {
        file.seek(SeekFrom::Start(0))?;
        let mut out = File::create(path)?;
        io::copy(&mut file, &mut out)?;
        out.sync_all()
    };
    copy().with_context(|| format!("cannot copy a snapshot to {}", path.display()))
}

/// CRC-32C of a whole file.
pub(super) fn file_crc(mut file: &File) -> io::Result<u32> {
    file.seek(SeekFrom::Start(0))?;
    let mut buffer = vec![0; 256 * 1024];
    let mut crc = 0;
    loop {
        let bytes_read = file.read(&mut buffer)?;
        if bytes_read == 0 {
            return Ok(crc);
        }
        crc = crc32c::crc32c_append(crc, &buffer[..bytes_read]);
    }
}
