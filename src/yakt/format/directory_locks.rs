//! Locks on directories.

use std::fs::{File, Permissions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use anyhow::{Context, bail};
use rustix::fs::{FlockOperation, fcntl_lock};

use yakt_core::base::files::{create_directory, read_small_text};

/// Name of the file whose lock shows that a process uses the directory, as in Kafka.
pub(crate) const LOCK_FILE: &str = ".lock";

/// A directory that only this process uses, until this is dropped.
#[derive(Debug)]
pub(crate) struct LockedDirectory {
    _lock: File,
}

impl LockedDirectory {
    /// Locks the directory, and creates it if it is missing. The error names both processes.
    pub(crate) fn take(directory: &Path) -> anyhow::Result<Self> {
        create_directory(directory)?;
        let path = directory.join(LOCK_FILE);
        let options =
            File::options().read(true).write(true).create(true).truncate(false).open(&path);
        let mut lock = options.with_context(|| format!("cannot open {}", path.display()))?;
        lock_exclusively(&mut lock, directory)?;
        lock.set_len(0)
            .and_then(|()| lock.rewind())
            .and_then(|()| write!(lock, "{}", std::process::id()))
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Self { _lock: lock })
    }

    /// [`Self::take`] for a directory that several users write to. Each can read the lock file, which is enough to lock it.
    pub(crate) fn take_as_any_user(directory: &Path) -> anyhow::Result<Self> {
        let path = directory.join(LOCK_FILE);
        if let Ok(file) = File::create_new(&path) {
            // Some file systems have no permissions.
            file.set_permissions(Permissions::from_mode(0o644)).ok();
        }
        let write_error = File::options().write(true).open(&path).err().map(|error| error.kind());
        if write_error == Some(io::ErrorKind::PermissionDenied)
            && let Ok(mut lock) = File::open(&path)
        {
            lock_exclusively(&mut lock, directory)?;
            return Ok(Self { _lock: lock });
        }
        Self::take(directory)
    }
}

fn lock_exclusively(lock: &mut File, directory: &Path) -> anyhow::Result<()> {
    match lock.try_lock() {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => bail!(
            "{} is in use by process {}; this process ({}) cannot share it",
            directory.display(),
            read_holder_pid(lock),
            std::process::id()
        ),
        Err(TryLockError::Error(error)) => Err(error)
            .with_context(|| format!("cannot lock {}", directory.join(LOCK_FILE).display())),
    }
}

/// The process that uses this directory. On Linux, this cannot make a concurrent start fail, unlike an attempt to
/// lock it.
pub(crate) fn lock_owner(directory: &Path) -> Option<u32> {
    let path = directory.join(LOCK_FILE);
    let inode = format!(":{}", std::fs::metadata(&path).ok()?.ino());
    let process = read_small_text(&path).ok()?;
    // 1: FLOCK  ADVISORY  WRITE 4711 fe:00:131 0 EOF
    let Ok(locks) = std::fs::read_to_string("/proc/locks") else {
        return if refuses_shared_lock(&path) { process.trim().parse().ok() } else { None };
    };
    let mut locks = locks.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let is_held = locks.any(|fields| {
        fields.contains(&process.trim()) && fields.iter().any(|field| field.ends_with(&inode))
    });
    process.trim().parse().ok().filter(|_| is_held)
}

/// Whether a process holds the lock of this file, on a system that does not list its locks. A node that starts at that very
/// moment fails, and must be started again.
fn refuses_shared_lock(path: &Path) -> bool {
    File::open(path)
        .is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// A directory that no Kafka process uses or can start to use until this is dropped.
#[derive(Debug)]
pub(crate) struct UnusedDirectory {
    _lock: Option<File>,
}

impl UnusedDirectory {
    /// `None` if a Kafka process uses the directory. Java takes a POSIX lock, which the standard library does
    /// not support, and deletes the file on a clean shutdown.
    pub(crate) fn check(directory: &Path) -> anyhow::Result<Option<Self>> {
        let path = directory.join(LOCK_FILE);
        let (lock, operation) = match File::options().read(true).write(true).open(&path) {
            // An exclusive lock needs a file that is open for writing. A shared one conflicts with Kafka's as well.
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
                (File::open(&path), FlockOperation::NonBlockingLockShared)
            }
            lock => (lock, FlockOperation::NonBlockingLockExclusive),
        };
        let lock = match lock {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Some(Self { _lock: None }));
            }
            lock => lock.with_context(|| format!("cannot open {}", path.display()))?,
        };
        match fcntl_lock(&lock, operation) {
            Ok(()) => Ok(Some(Self { _lock: Some(lock) })),
            Err(error)
                if [io::ErrorKind::WouldBlock, io::ErrorKind::PermissionDenied]
                    .contains(&error.kind()) =>
            {
                Ok(None)
            }
            Err(error) => Err(error).with_context(|| format!("cannot lock {}", path.display())),
        }
    }
}

/// The process id in the lock file. Kafka writes none.
fn read_holder_pid(lock: &mut File) -> String {
    const PID_BYTES_MAX: u64 = 32;
    let mut text = String::new();
    match lock.take(PID_BYTES_MAX).read_to_string(&mut text) {
        Ok(_) if !text.trim().is_empty() => text.trim().to_owned(),
        _ => "unknown".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_lock_is_exclusive() {
        let directory = tempfile::tempdir().expect("a directory");
        let first_lock = LockedDirectory::take(directory.path()).expect("free");
        let error = LockedDirectory::take(directory.path()).expect_err("taken");
        let expected = format!("in use by process {}", std::process::id());
        assert!(error.to_string().contains(&expected), "{error}");
        let lock_file = directory.path().join(LOCK_FILE);
        assert_eq!(lock_owner(directory.path()), Some(std::process::id()));
        assert!(refuses_shared_lock(&lock_file));
        drop(first_lock);
        assert_eq!(lock_owner(directory.path()), None);
        assert!(!refuses_shared_lock(&lock_file));
        LockedDirectory::take(directory.path()).expect("free again");
    }
}
