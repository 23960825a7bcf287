//! Checks the snapshots at a start: complete pairs, damaged pairs, and unfinished files.
//!
//! A damaged pair counts as missing. The node starts from an older one if the log still reaches back to it
//! (`log/open_store.rs`). Until that is certain no snapshot is removed. Damaged files are never removed: they get the suffix
//! `.damaged`.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context, Result, bail};

use super::raft_state_file::{RAFT_STATE_SUFFIX, SnapshotSummary, read_summary};
use crate::feed::snapshot_file;
use crate::feed::snapshot_file::SnapshotId;
use crate::quorum::encoding::log_format_version::NewerFormatError;
use crate::quorum::fs_util::file_crc;
use yakt_core::base::files::{TEMP_SUFFIX, rename_file, sync_directory};

/// Suffix of damaged files.
const DAMAGED: &str = ".damaged";

/// The snapshots in a metadata directory.
#[derive(Debug, Default)]
pub(super) struct SnapshotScan {
    /// Complete snapshots, oldest first. The newest one was read completely. Of the others only the length
    /// was checked; their checksums are compared when they are loaded or sent.
    pub(super) valid_snapshots: Vec<SnapshotSummary>,
    /// A message for each damaged snapshot: the file, the position and the problem.
    pub(super) damage_messages: Vec<String>,
}

/// Checks the snapshots and deletes unfinished files. Blocks.
pub(super) fn scan_snapshots(directory: &Path) -> Result<SnapshotScan> {
    let mut state_files = Vec::new();
    for name in file_names(directory)? {
        if name.ends_with(&format!("{RAFT_STATE_SUFFIX}{TEMP_SUFFIX}"))
            || name.ends_with(&format!(".checkpoint{TEMP_SUFFIX}"))
        {
            fs::remove_file(directory.join(name)).ok();
        } else if name.ends_with(RAFT_STATE_SUFFIX) {
            state_files.push(name);
        }
    }
    // The names are indexes, padded with zeros, so the newest one is last.
    state_files.sort_unstable();
    let mut scan = SnapshotScan::default();
    for name in state_files.iter().rev() {
        match check_snapshot(directory, name, scan.valid_snapshots.is_empty()) {
            Ok(summary) => scan.valid_snapshots.push(summary),
            // Not damaged, but this release cannot read it.
            Err(error) if error.is::<NewerFormatError>() => {
                return Err(error.context(directory.join(name).display().to_string()));
            }
            Err(error) => scan.damage_messages.push(format!("a snapshot is damaged: {error:#}")),
        }
    }
    scan.valid_snapshots.reverse();
    Ok(scan)
}

/// Checks a snapshot; `verify_checksum`: up to its last byte.
fn check_snapshot(
    directory: &Path,
    state_file_name: &str,
    verify_checksum: bool,
) -> Result<SnapshotSummary> {
    let summary = read_summary(&directory.join(state_file_name))?;
    let path = directory.join(summary.id.file_name());
    let length =
        fs::metadata(&path).with_context(|| format!("cannot read {}", path.display()))?.len();
    let expected = summary.checkpoint_checksum.bytes;
    if length != expected {
        bail!(
            "{} has {length} bytes instead of {expected}; the difference begins at byte {}",
            path.display(),
            length.min(expected)
        );
    }
    let checksum = || File::open(&path).and_then(|file| file_crc(&file));
    if verify_checksum
        && checksum().with_context(|| format!("cannot read {}", path.display()))?
            != summary.checkpoint_checksum.crc
    {
        // This error names the position, if one of its batches is damaged.
        snapshot_file::check(&path)?;
        bail!("{} has a wrong checksum", path.display());
    }
    Ok(summary)
}

/// Renames damaged snapshots and deletes checkpoints that a crash left behind. Called once the node is
/// certain to start from `sound`.
pub(super) fn clean_up_files(directory: &Path, scan: &SnapshotScan) -> Result<()> {
    let is_valid = |name: &str| {
        scan.valid_snapshots.iter().any(|summary| {
            summary.raft_state_file_name() == name || SnapshotId::parse(name) == Some(summary.id)
        })
    };
    let mut has_renamed = false;
    for name in file_names(directory)? {
        let is_snapshot_file =
            name.ends_with(RAFT_STATE_SUFFIX) || SnapshotId::parse(&name).is_some();
        if !is_snapshot_file || is_valid(&name) {
            continue;
        }
        let path = directory.join(&name);
        if scan.damage_messages.is_empty() {
            fs::remove_file(&path).ok();
        } else {
            rename_file(&path, &directory.join(format!("{name}{DAMAGED}")))?;
            has_renamed = true;
        }
    }
    if has_renamed {
        tracing::warn!("renamed damaged snapshot files to {}/*{DAMAGED}", directory.display());
        sync_directory(directory)?;
    }
    Ok(())
}

fn file_names(directory: &Path) -> Result<Vec<String>> {
    let listing = fs::read_dir(directory);
    let listing = listing.with_context(|| format!("cannot list {}", directory.display()))?;
    let mut names = Vec::new();
    for entry in listing {
        let entry = entry.with_context(|| format!("cannot list {}", directory.display()))?;
        names.extend(entry.file_name().into_string());
    }
    Ok(names)
}
