//! The free space on the disk of the log, and the reserve with which a node starts again on a full disk.
//!
//! Deleting history needs an open store, and opening the store writes to it. So a file beside the journal occupies some
//! space, and is deleted when a node starts on a full disk, or must replace a damaged snapshot on it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::process::geteuid;

use super::store_layout::{RESERVE_FILE, STORE_DIR};
use crate::system::environment;

/// The size of the reserve, or a tenth of the disk if that is less. A start writes the tables that are in the journal only.
const RESERVE_BYTES_MAX: u64 = 64 << 20;
const RESERVE_DIVISOR: u64 = 10;
/// With more free space than this a disk needs no reserve yet.
const AMPLE_BYTES: u64 = 8 << 30;
/// With less free space than one table a start uses the reserve.
const START_BYTES_MIN: u64 = 8 << 20;

/// The space on a disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskSpace {
    /// Bytes that an ordinary user can still write. Root may have more, but the disk does not say how many: ext4 reports blocks
    /// as free that it gives to no file, and root of a user namespace is an ordinary user.
    pub(crate) free_bytes: u64,
    pub(crate) total_bytes: u64,
}

impl DiskSpace {
    /// Of the disk with this directory; `None`: unknown.
    pub(crate) fn from_directory(directory: &Path) -> Option<Self> {
        let disk = environment::file_system_usage(directory).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Some(Self { free_bytes: bytes(disk.f_bavail), total_bytes: bytes(disk.f_blocks) })
    }

    /// Most bytes that this user may still be able to write on the disk with this directory; `None`: unknown.
    pub(crate) fn writable_bytes_max(directory: &Path) -> Option<u64> {
        let disk = environment::file_system_usage(directory).ok()?;
        let blocks = if geteuid().is_root() { disk.f_bfree } else { disk.f_bavail };
        Some(blocks.saturating_mul(disk.f_frsize))
    }

    /// The size of the reserve, if one is needed and leaves more space than it takes.
    fn wanted_reserve_bytes(self) -> Option<u64> {
        let bytes = RESERVE_BYTES_MAX.min(self.total_bytes / RESERVE_DIVISOR);
        (2 * (bytes + START_BYTES_MIN)..AMPLE_BYTES).contains(&self.free_bytes).then_some(bytes)
    }
}

/// The reserve of one metadata directory. All methods block.
pub(crate) struct DiskReserve {
    directory: PathBuf,
    path: PathBuf,
}

impl DiskReserve {
    pub(crate) fn of(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), path: directory.join(STORE_DIR).join(RESERVE_FILE) }
    }

    /// The space that it occupies.
    pub(crate) fn bytes(&self) -> u64 {
        fs::metadata(&self.path).map_or(0, |metadata| metadata.blocks() * 512)
    }

    /// Creates it if it is missing and this space allows it. Some file systems cannot reserve space.
    pub(crate) fn create_if_missing(&self, space: DiskSpace) -> io::Result<()> {
        let is_present = |bytes: &u64| self.bytes() >= *bytes;
        let Some(bytes) = space.wanted_reserve_bytes().filter(|bytes| !is_present(bytes)) else {
            // The reserve exists, or the disk is too full for one.
            return Ok(());
        };
        Ok(fallocate(File::create(&self.path)?, FallocateFlags::empty(), 0, bytes)?)
    }

    /// Deletes it if the disk is full. Returns the number of bytes that this has freed.
    pub(crate) fn release_if_full(&self) -> io::Result<u64> {
        let space = DiskSpace::from_directory(&self.directory);
        let bytes = self.bytes();
        if bytes == 0 || space.is_none_or(|space| space.free_bytes >= START_BYTES_MIN) {
            return Ok(0);
        }
        fs::remove_file(&self.path)?;
        // Some file systems free the blocks only with their next commit.
        File::open(self.directory.join(STORE_DIR))?.sync_all()?;
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_is_wanted_unless_space_is_ample_or_nearly_gone() {
        let reserve_mib = |free_mib: u64, total_mib: u64| {
            let space = DiskSpace { free_bytes: free_mib << 20, total_bytes: total_mib << 20 };
            space.wanted_reserve_bytes().map(|bytes| bytes >> 20)
        };
        assert_eq!(
            [reserve_mib(250, 250), reserve_mib(66, 250), reserve_mib(65, 250)],
            [Some(25), Some(25), None]
        );
        assert_eq!([reserve_mib(8_000, 100_000), reserve_mib(9_000, 100_000)], [Some(64), None]);
        assert_eq!(reserve_mib(0, 0), None);
    }
}
