//! Gives what root creates in a directory of backups to the owner of that directory, so that the owner's backups keep working.
//!
//! The owner can replace any entry meanwhile. So only open files change their owner, and no link is followed. A file system that
//! refuses the change keeps the files as root's, which does not make the backup invalid.

use std::fs::{self, File, Metadata};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use anyhow::Result;
use rustix::fs::{CWD, Mode, OFlags, openat};

use yakt_core::base::files::create_directory;

/// Creates a directory and its missing parents, for the owner of the nearest parent that exists.
pub(super) fn create_for_parent_owner(directory: &Path) -> Result<()> {
    let missing: Vec<_> = directory.ancestors().take_while(|path| !path.exists()).collect();
    create_directory(directory)?;
    for path in missing.into_iter().rev() {
        give_to_parent_owner(path, &[]);
    }
    Ok(())
}

/// Gives a file of root, or a directory with these files, to the owner of its parent. Does nothing unless this process is root's.
pub(super) fn give_to_parent_owner(path: &Path, file_names: &[&str]) {
    let Some(parent) = path.parent().filter(|_| rustix::process::geteuid().is_root()) else {
        return;
    };
    let owner = fs::metadata(Path::new(".").join(parent)).ok().filter(|parent| parent.uid() != 0);
    let (Some(owner), Some(entry)) = (owner, open_if_roots(CWD, path)) else { return };
    let files = file_names.iter().filter_map(|name| open_if_roots(&entry, Path::new(name)));
    files.for_each(|file| change_owner(&file, &owner));
    change_owner(&entry, &owner);
}

fn open_if_roots(directory: impl AsFd, path: &Path) -> Option<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(openat(directory, path, flags, Mode::empty()).ok()?);
    let metadata = file.metadata().ok()?;
    (metadata.uid() == 0 && (metadata.is_dir() || metadata.nlink() == 1)).then_some(file)
}

fn change_owner(file: &File, owner: &Metadata) {
    fchown(file, Some(owner.uid()), Some(owner.gid())).ok();
}
