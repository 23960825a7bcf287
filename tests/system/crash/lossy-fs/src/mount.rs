//! A [`Disk`] where programs find it: a FUSE file system, served from this process.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use fuser::{
    BackgroundSession, Config, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags,
    Generation, INodeNo, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate,
    ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyStatfs, ReplyWrite, Request,
    SecurityContext, SetAttr, WriteFlags,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::disk::{Disk, Ino, Trouble};

/// How long the kernel may rely on an answer. All changes go through it.
const TTL: Duration = Duration::from_secs(1);
/// A sync takes up to so long, so that the power has time to go in the middle of it.
const SYNC_US_MAX: u64 = 1_500;
/// Sizes that the file system pretends to have, in blocks.
const BLOCKS: u64 = 1 << 24;
const BLOCK_BYTES: u32 = 4096;

/// A disk that is mounted. Dropping it takes it off.
pub(crate) struct Mounted(Option<BackgroundSession>);

impl Mounted {
    /// Mounts a disk on a directory.
    pub(crate) fn new(disk: &Arc<Mutex<Disk>>, at: &Path) -> io::Result<Self> {
        let served =
            Served { disk: Arc::clone(disk), random: Mutex::new(SmallRng::seed_from_u64(1)) };
        let session = fuser::spawn_mount(served, at, &Config::default())?;
        Ok(Self(Some(session)))
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        if let Some(session) = self.0.take()
            && let Err(error) = session.umount_and_join()
        {
            eprintln!("a disk stays mounted: {error}");
        }
    }
}

pub(crate) fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Served {
    disk: Arc<Mutex<Disk>>,
    random: Mutex<SmallRng>,
}

impl Served {
    fn disk(&self) -> MutexGuard<'_, Disk> {
        lock(&self.disk)
    }

    /// What the kernel wants to know of a file or directory.
    fn attributes(&self, ino: Ino) -> Result<FileAttr, Errno> {
        let length = self.disk().file_length(ino).map_err(errno)?;
        let (kind, perm) = match length {
            Some(_) => (FileType::RegularFile, 0o644),
            None => (FileType::Directory, 0o755),
        };
        let (size, time) = (length.unwrap_or(0), UNIX_EPOCH);
        Ok(FileAttr {
            ino: INodeNo(ino),
            size,
            blocks: size.div_ceil(512),
            atime: time,
            mtime: time,
            ctime: time,
            crtime: time,
            kind,
            perm,
            nlink: 1,
            uid: rustix::process::geteuid().as_raw(),
            gid: rustix::process::getegid().as_raw(),
            rdev: 0,
            blksize: BLOCK_BYTES,
            flags: 0,
        })
    }

    fn entry(&self, made: Result<Ino, Trouble>, reply: ReplyEntry) {
        match made.map_err(errno).and_then(|ino| self.attributes(ino)) {
            Ok(attributes) => reply.entry(&TTL, &attributes, Generation(0)),
            Err(error) => reply.error(error),
        }
    }

    /// Waits as a disk does, and then it is safe, if there is still power.
    #[expect(
        clippy::disallowed_methods,
        reason = "a disk takes its time, and tells nobody when it is done"
    )]
    fn sync(&self, ino: Ino, reply: ReplyEmpty) {
        let wait = lock(&self.random).random_range(0..SYNC_US_MAX);
        std::thread::sleep(Duration::from_micros(wait));
        done(self.disk().sync_inode(ino), reply);
    }
}

fn errno(trouble: Trouble) -> Errno {
    match trouble {
        Trouble::Missing => Errno::ENOENT,
        Trouble::Exists => Errno::EEXIST,
        Trouble::NotADirectory => Errno::ENOTDIR,
        Trouble::IsADirectory => Errno::EISDIR,
        Trouble::NotEmpty => Errno::ENOTEMPTY,
        Trouble::Dead => Errno::EIO,
    }
}

fn done(result: Result<(), Trouble>, reply: ReplyEmpty) {
    match result {
        Ok(()) => reply.ok(),
        Err(trouble) => reply.error(errno(trouble)),
    }
}

/// YAKt creates only file names in UTF-8, so any other name becomes `?`.
fn text(name: &OsStr) -> &str {
    name.to_str().unwrap_or("?")
}

impl Filesystem for Served {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let found = self.disk().lookup_name(parent.0, text(name));
        self.entry(found, reply);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.attributes(ino.0) {
            Ok(attributes) => reply.attr(&TTL, &attributes),
            Err(error) => reply.error(error),
        }
    }

    fn setattr(
        &self,
        _: &Request,
        ino: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let resized = changes.size.map_or(Ok(()), |size| self.disk().resize_file(ino.0, size));
        match resized.map_err(errno).and_then(|()| self.attributes(ino.0)) {
            Ok(attributes) => reply.attr(&TTL, &attributes),
            Err(error) => reply.error(error),
        }
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _mode: Mode,
        _umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let made = self.disk().make_directory(parent.0, text(name));
        self.entry(made, reply);
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _mode: Mode,
        _umask: Mode,
        _: OpenFlags,
        _kill_suid_gid: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let made = self.disk().make_file(parent.0, text(name));
        match made.map_err(errno).and_then(|ino| self.attributes(ino)) {
            Ok(attributes) => {
                reply.created(&TTL, &attributes, Generation(0), FileHandle(0), FopenFlags::empty())
            }
            Err(error) => reply.error(error),
        }
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        done(self.disk().remove_entry(parent.0, text(name)), reply);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        done(self.disk().remove_entry(parent.0, text(name)), reply);
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let replace = !flags.contains(RenameFlags::RENAME_NOREPLACE);
        let (from, to) = ((parent.0, text(name)), (new_parent.0, text(new_name)));
        done(self.disk().rename_entry(from, to, replace), reply);
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.disk().read_file(ino.0, offset, size as usize) {
            Ok(bytes) => reply.data(&bytes),
            Err(trouble) => reply.error(errno(trouble)),
        }
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self.disk().write_file(ino.0, offset, data) {
            Ok(()) => reply.written(data.len() as u32),
            Err(trouble) => reply.error(errno(trouble)),
        }
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn fsync(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(ino.0, reply);
    }

    fn fsyncdir(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.sync(ino.0, reply);
    }

    fn readdir(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let disk = self.disk();
        let names = match disk.directory_entries(ino.0) {
            Ok(names) => names,
            Err(trouble) => return reply.error(errno(trouble)),
        };
        let entries = names.iter().skip(offset as usize).zip(offset + 1..);
        for ((name, ino), next) in entries {
            let kind = match disk.file_length(*ino) {
                Ok(Some(_)) => FileType::RegularFile,
                _ => FileType::Directory,
            };
            if reply.add(INodeNo(*ino), next, kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        reply.statfs(BLOCKS, BLOCKS, BLOCKS, BLOCKS, BLOCKS, BLOCK_BYTES, 255, BLOCK_BYTES);
    }
}
