//! Reads of whole files with a size limit, and durable file operations, whose errors name the path.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Suffix of unfinished files. The quorum deletes its own at start.
pub const TEMP_SUFFIX: &str = ".tmp";

/// Most bytes of a configuration, a key store, or another file that is not a log or a snapshot.
const SMALL_FILE_BYTES_MAX: usize = 16 << 20;

/// Reads a whole file, or fails if it has more than `bytes_max`. The limit also holds for pipes and devices. Like the
/// errors of the system, that error does not name the path.
pub fn read_bounded(path: impl AsRef<Path>, bytes_max: usize) -> io::Result<Vec<u8>> {
    read_to_limit(&File::open(path)?, bytes_max)
}

/// [`read_bounded`] for the rest of an open file.
pub fn read_to_limit(file: &File, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        let text = format!("it is larger than {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}

/// [`read_bounded`] with [`SMALL_FILE_BYTES_MAX`].
pub fn read_small_file(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_bounded(path, SMALL_FILE_BYTES_MAX)
}

/// Works like `read_small_file`, but for a file in UTF-8.
pub fn read_small_text(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read_small_file(path)?)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not valid UTF-8"))
}

/// The temporary name for `path` until the file is complete.
pub fn temp_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(TEMP_SUFFIX);
    name.into()
}

/// A file for secrets, which is only in memory, and a path that opens it while the file is open. Rewind the file first.
#[cfg(target_os = "linux")]
pub fn create_anonymous_file() -> io::Result<(File, PathBuf)> {
    let file = File::from(rustix::fs::memfd_create("yakt", rustix::fs::MemfdFlags::CLOEXEC)?);
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok((file, path.into()))
}

/// Other systems have no such files, so this is a private file that is deleted at once. A file that is opened by the path has the
/// same position.
#[cfg(not(target_os = "linux"))]
pub fn create_anonymous_file() -> io::Result<(File, PathBuf)> {
    use std::os::unix::fs::OpenOptionsExt;

    let name = std::env::temp_dir().join(format!("yakt-{}", uuid::Uuid::new_v4()));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&name)?;
    fs::remove_file(name)?;
    let path = format!("/dev/fd/{}", file.as_raw_fd());
    Ok((file, path.into()))
}

/// Renames a file.
pub fn rename_file(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to)
        .with_context(|| format!("cannot rename {} to {}", from.display(), to.display()))
}

/// Renames a file or a directory, and syncs the parents of both names.
pub fn rename_durably(from: &Path, to: &Path) -> Result<()> {
    let rename = || -> io::Result<()> {
        fs::rename(from, to)?;
        sync_parent(to)?;
        if from.parent() != to.parent() {
            sync_parent(from)?;
        }
        Ok(())
    };
    rename().with_context(|| format!("cannot rename {} to {}", from.display(), to.display()))
}

/// Writes a file atomically and durably: after a crash it is complete or missing.
pub fn write_durably(path: &Path, bytes: &[u8]) -> Result<()> {
    let write = || -> io::Result<()> {
        let temp = temp_path(path);
        let mut file = File::create(&temp)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temp, path)?;
        sync_parent(path)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// Creates the directory and its missing parents, and syncs their parents. Otherwise a power loss could
/// remove the directory with all its files, even if those were synced.
pub fn create_directory(directory: &Path) -> Result<()> {
    let create = || -> io::Result<()> {
        let missing_dirs = directory.ancestors().take_while(|ancestor| !ancestor.exists());
        let missing_dirs: Vec<_> =
            missing_dirs.filter(|ancestor| !ancestor.as_os_str().is_empty()).collect();
        fs::create_dir_all(directory)?;
        if !missing_dirs.is_empty() {
            return missing_dirs.into_iter().try_for_each(sync_parent);
        }
        // The process that created it may have stopped before the sync. If this user may not open the parent,
        // or it cannot be synced, its owner is responsible.
        let is_fatal = |error: &io::Error| {
            !matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput)
        };
        sync_parent(directory).or_else(|error| if is_fatal(&error) { Err(error) } else { Ok(()) })
    };
    create().with_context(|| format!("cannot create {}", directory.display()))
}

/// Syncs a directory, so that the names in it are durable.
pub fn sync_directory(directory: &Path) -> Result<()> {
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .with_context(|| format!("cannot sync {}", directory.display()))
}

/// Syncs everything in a directory, but not the directory's own name.
pub fn sync_tree(directory: &Path) -> Result<()> {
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

/// Syncs the parent directory, so that the name of the file or directory survives a power loss.
fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or_else(|| Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_error_names_the_path() {
        let error =
            write_durably(Path::new("/proc/none/file"), b"x").expect_err("no such directory");
        assert!(error.to_string().contains("/proc/none/file"), "{error}");
    }

    #[test]
    fn read_ends_at_the_limit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "abc").unwrap();
        assert_eq!(read_bounded(&file, 3).unwrap(), b"abc");
        for path in [file.path(), Path::new("/dev/zero")] {
            assert_eq!(read_bounded(path, 2).unwrap_err().to_string(), "it is larger than 2 bytes");
        }
    }
}
