//! Checks the snapshots at a start: complete pairs, damaged pairs, and unfinished files.
//!
//! A damaged pair counts as missing. The node starts from an older one if the log still reaches back to it
//! (`log/open_store.rs`). Until that is certain no snapshot is removed. Damaged files are never removed: they get the suffix
//! `.damaged`.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context, Result, bail};

use super::raft_state_file::{SIDE, SnapshotSummary, read_side};
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::SnapshotId;
use crate::quorum::encoding::log_format_version::NewerFormatError;
use crate::quorum::fs_util::{TEMPORARY, crc_of, rename, sync_directory};

/// Suffix of damaged files.
const DAMAGED: &str = ".damaged";

/// The snapshots in a metadata directory.
#[derive(Debug, Default)]
pub(super) struct FoundSnapshots {
    /// Complete snapshots, oldest first. The newest one was read completely. Of the others only the length
    /// was checked; their checksums are compared when they are loaded or sent.
    pub(super) sound: Vec<SnapshotSummary>,
    /// A message for each damaged snapshot: the file, the position and the problem.
    pub(super) damaged: Vec<String>,
}

/// Checks the snapshots and deletes unfinished files. Blocks.
pub(super) fn inspect(directory: &Path) -> Result<FoundSnapshots> {
    let mut sides = Vec::new();
    for name in names(directory)? {
        if name.ends_with(&format!("{SIDE}{TEMPORARY}"))
            || name.ends_with(&format!(".checkpoint{TEMPORARY}"))
        {
            fs::remove_file(directory.join(name)).ok();
        } else if name.ends_with(SIDE) {
            sides.push(name);
        }
    }
    // The names are indexes, padded with zeros, so the newest one is last.
    sides.sort_unstable();
    let mut found = FoundSnapshots::default();
    for name in sides.iter().rev() {
        match check(directory, name, found.sound.is_empty()) {
            Ok(kept) => found.sound.push(kept),
            // Not damaged, but this release cannot read it.
            Err(error) if error.is::<NewerFormatError>() => {
                return Err(error.context(directory.join(name).display().to_string()));
            }
            Err(error) => found.damaged.push(format!("a snapshot is damaged: {error:#}")),
        }
    }
    found.sound.reverse();
    Ok(found)
}

/// Checks a snapshot; `in_full`: up to its last byte.
fn check(directory: &Path, side_name: &str, in_full: bool) -> Result<SnapshotSummary> {
    let kept = read_side(&directory.join(side_name))?;
    let path = directory.join(kept.id.file_name());
    let length =
        fs::metadata(&path).with_context(|| format!("cannot read {}", path.display()))?.len();
    let expected = kept.checkpoint.bytes;
    if length != expected {
        bail!(
            "{} has {length} bytes instead of {expected}; the difference begins at byte {}",
            path.display(),
            length.min(expected)
        );
    }
    let checksum = || File::open(&path).and_then(|file| crc_of(&file));
    if in_full
        && checksum().with_context(|| format!("cannot read {}", path.display()))?
            != kept.checkpoint.crc
    {
        // This error names the position, if one of its batches is damaged.
        snapshot_file::check(&path)?;
        bail!("{} has a wrong checksum", path.display());
    }
    Ok(kept)
}

/// Renames damaged snapshots and deletes checkpoints that a crash left behind. Called once the node is
/// certain to start from `sound`.
pub(super) fn clean_up_files(directory: &Path, found: &FoundSnapshots) -> Result<()> {
    let is_sound = |name: &str| {
        found
            .sound
            .iter()
            .any(|kept| kept.side_name() == name || SnapshotId::parse(name) == Some(kept.id))
    };
    let mut moved = false;
    for name in names(directory)? {
        let of_a_pair = name.ends_with(SIDE) || SnapshotId::parse(&name).is_some();
        if !of_a_pair || is_sound(&name) {
            continue;
        }
        let path = directory.join(&name);
        if found.damaged.is_empty() {
            fs::remove_file(&path).ok();
        } else {
            rename(&path, &directory.join(format!("{name}{DAMAGED}")))?;
            moved = true;
        }
    }
    if moved {
        tracing::warn!("renamed damaged snapshot files to {}/*{DAMAGED}", directory.display());
        sync_directory(directory)?;
    }
    Ok(())
}

fn names(directory: &Path) -> Result<Vec<String>> {
    let listing = fs::read_dir(directory);
    let listing = listing.with_context(|| format!("cannot list {}", directory.display()))?;
    let mut names = Vec::new();
    for entry in listing {
        let entry = entry.with_context(|| format!("cannot list {}", directory.display()))?;
        names.extend(entry.file_name().into_string());
    }
    Ok(names)
}
