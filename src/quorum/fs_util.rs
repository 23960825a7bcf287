//! File operations whose errors name the path.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use bytes::Bytes;

/// Suffix of unfinished files. They are deleted at start.
pub(super) const TEMP_SUFFIX: &str = ".tmp";

/// The temporary name for `path` until the file is complete.
pub(super) fn temp_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(TEMP_SUFFIX);
    name.into()
}

/// Renames a file.
pub(super) fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to)
        .with_context(|| format!("cannot rename {} to {}", from.display(), to.display()))
}

/// Writes a file atomically: after a crash it is complete or missing.
pub(super) fn write_durably(path: &Path, bytes: &[u8]) -> Result<()> {
    let temp = temp_path(path);
    let write = || -> io::Result<()> {
        let mut file = File::create(&temp)?;
        file.write_all(bytes)?;
        file.sync_all()
    };
    write().with_context(|| format!("cannot write {}", temp.display()))?;
    rename(&temp, path)?;
    path.parent().map_or(Ok(()), sync_directory)
}

/// Syncs a directory, so that the names in it are durable.
pub(super) fn sync_directory(directory: &Path) -> Result<()> {
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .with_context(|| format!("cannot sync {}", directory.display()))
}

/// Syncs everything in a directory, but not the directory's own name.
pub(super) fn sync_tree(directory: &Path) -> Result<()> {
    let sync = || -> Result<()> {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                sync_tree(&entry.path())?;
            } else {
                File::open(entry.path())?.sync_all()?;
            }
        }
        Ok(())
    };
    sync().with_context(|| format!("cannot sync {}", directory.display()))?;
    sync_directory(directory)
}

/// Reads a whole file from its beginning.
pub(super) fn read_all(mut file: &File) -> Result<Bytes> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(0))?;
    file.read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

/// Copies an open file to `path` and syncs it.
pub(super) fn copy_from(mut file: &File, path: &Path) -> Result<()> {
    let mut copy = || -> io::Result<()> {
        file.seek(SeekFrom::Start(0))?;
        let mut out = File::create(path)?;
        io::copy(&mut file, &mut out)?;
        out.sync_all()
    };
    copy().with_context(|| format!("cannot copy a snapshot to {}", path.display()))
}

/// CRC-32C of a whole file.
pub(super) fn crc_of(mut file: &File) -> io::Result<u32> {
    file.seek(SeekFrom::Start(0))?;
    let mut buffer = vec![0; 256 * 1024];
    let mut crc = 0;
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok(crc);
        }
        crc = crc32c::crc32c_append(crc, &buffer[..read]);
    }
}
