//! The two files of a snapshot: written, taken over from a peer, read, deleted.
//!
//! Two renames are not atomic. So the checkpoint is synced and renamed first, and the rename of the Raft
//! state file commits the pair. A checkpoint without one is deleted at start (`startup_check.rs`). Two
//! snapshots without records in between share a checkpoint. A deletion has the opposite order.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};

use super::raft_state_file::{RaftStateFile, SnapshotSummary};
use super::transfer::SnapshotFiles;
use crate::feed::snapshot_file as feed;
use crate::feed::snapshot_file::{SnapshotHeader, SnapshotId};
use crate::quorum::applied_state::AppliedState;
use crate::quorum::fs_util::copy_open_file;
use yakt_core::base::files::{rename_file, sync_directory, temp_path, write_durably};

/// A kept snapshot, with its checkpoint open for brokers.
#[derive(Clone)]
pub(super) struct SnapshotFilePair {
    pub(super) summary: SnapshotSummary,
    pub(super) checkpoint: Arc<feed::Snapshot>,
    /// Size of the side file. With many deleted topics it is longer than the checkpoint.
    raft_state_bytes: u64,
}

impl SnapshotFilePair {
    /// Opens a snapshot in this directory.
    pub(super) fn open(directory: &Path, summary: SnapshotSummary) -> Result<Self> {
        let checkpoint = feed::Snapshot::open(directory, summary.id)?;
        let checkpoint = Arc::new(checkpoint.with_written_checksum(summary.checkpoint_checksum));
        let state_file = directory.join(summary.raft_state_file_name());
        let state_file = fs::metadata(&state_file)
            .with_context(|| format!("cannot read {}", state_file.display()))?;
        Ok(Self { summary, checkpoint, raft_state_bytes: state_file.len() })
    }

    /// Whether a read has found one of its files damaged.
    pub(super) fn is_damaged(&self) -> bool {
        self.checkpoint.damage().is_some()
    }

    /// Size of both files.
    pub(super) fn size_bytes(&self) -> u64 {
        self.summary.checkpoint_checksum.bytes + self.raft_state_bytes
    }

    /// Index of the first entry after it.
    pub(super) fn next_index(&self) -> u64 {
        self.summary.last_id.map_or(0, |last_id| last_id.index + 1)
    }

    /// Writes this state. `existing_pairs` are the intact snapshots in this directory. Blocks.
    pub(super) fn write(
        directory: &Path,
        state: &AppliedState,
        existing_pairs: &[Self],
    ) -> Result<Self> {
        let image = &state.image;
        let id = SnapshotId { epoch: image.last_epoch(), end_offset: image.end_offset() };
        let same_id = existing_pairs.iter().find(|pair| pair.summary.id == id);
        let (checkpoint_checksum, block_checksums) = match same_id {
            Some(same_id) => (same_id.summary.checkpoint_checksum, None),
            None => {
                let path = directory.join(id.file_name());
                let temporary = temp_path(&path);
                fs::remove_file(&temporary).ok();
                let version = image.features().metadata_version().unwrap_or_default();
                let checksums = feed::write(
                    &temporary,
                    id,
                    &SnapshotHeader::of(image),
                    version,
                    image.snapshot_records(),
                )?;
                rename_file(&temporary, &path)?;
                (checksums.whole_file, Some(checksums))
            }
        };
        let summary = SnapshotSummary {
            last_id: state.last_applied_id,
            membership: state.membership.clone(),
            id,
            time: image.last_time(),
            checkpoint_checksum,
        };
        let fence = state.stale_batch_fence;
        let offset_index = state.offset_index.clone();
        let raft_state =
            RaftStateFile { summary, fence, offset_index, extra_state: image.side_bytes().into() };
        let pair = Self::commit(directory, raft_state, same_id)?;
        if let Some(checksums) = block_checksums {
            pair.checkpoint.set_block_checksums(checksums);
        }
        Ok(pair)
    }

    /// Gives received files their final names. `existing_pairs` are the intact snapshots in this directory. Blocks.
    pub(super) fn from_received(
        directory: &Path,
        files: &SnapshotFiles,
        mut raft_state: RaftStateFile,
        existing_pairs: &[Self],
    ) -> Result<Self> {
        let path = directory.join(raft_state.summary.id.file_name());
        let same_id = existing_pairs.iter().find(|pair| pair.summary.id == raft_state.summary.id);
        match (same_id.map(|same_id| same_id.summary.checkpoint_checksum), files.checkpoint()) {
            (Some(local_checksum), _) => {
                // The bytes of a checkpoint never change, since brokers may be reading them.
                if local_checksum != raft_state.summary.checkpoint_checksum {
                    tracing::error!("{} differs from the snapshot of the leader", path.display());
                    raft_state.summary.checkpoint_checksum = local_checksum;
                }
            }
            (None, (_, received_path)) if files.is_received() => rename_file(received_path, &path)?,
            // openraft's tests pass the snapshot of another store.
            (None, (file, _)) => copy_open_file(file, &path)?,
        }
        Self::commit(directory, raft_state, same_id)
    }

    /// The checkpoint has its final name. The rename of the Raft state file commits the snapshot.
    fn commit(directory: &Path, raft_state: RaftStateFile, same_id: Option<&Self>) -> Result<Self> {
        sync_directory(directory)?;
        let path = directory.join(raft_state.summary.raft_state_file_name());
        let bytes = raft_state.encode()?;
        write_durably(&path, &bytes)?;
        match same_id {
            Some(same_id) => Ok(Self {
                summary: raft_state.summary,
                checkpoint: Arc::clone(&same_id.checkpoint),
                raft_state_bytes: bytes.len() as u64,
            }),
            None => Self::open(directory, raft_state.summary),
        }
    }
}

/// Deletes the files of the `obsolete` pairs, except those that a `kept` pair shares. Blocks.
///
/// A Raft state file without its checkpoint counts as damage at the next start. So the checkpoints are deleted only when
/// the deletion of all Raft state files is durable. After an error, the next start deletes what is left.
pub(super) fn delete_pairs(
    directory: &Path,
    obsolete: &[SnapshotFilePair],
    kept: &[SnapshotFilePair],
) -> Result<()> {
    let state_file_names = |pairs: &[SnapshotFilePair]| -> BTreeSet<String> {
        pairs.iter().map(|pair| pair.summary.raft_state_file_name()).collect()
    };
    for name in state_file_names(obsolete).difference(&state_file_names(kept)) {
        let path = directory.join(name);
        if let Err(error) = fs::remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error).with_context(|| format!("cannot delete {}", path.display()));
        }
    }
    let is_shared = |id: SnapshotId| kept.iter().any(|pair| pair.summary.id == id);
    let mut checkpoints: Vec<_> =
        obsolete.iter().filter(|pair| !is_shared(pair.summary.id)).collect();
    checkpoints.sort_by_key(|pair| pair.summary.id);
    checkpoints.dedup_by_key(|pair| pair.summary.id);
    if !checkpoints.is_empty() {
        sync_directory(directory)?;
    }
    checkpoints.iter().for_each(|pair| pair.checkpoint.retire());
    Ok(())
}

/// The state in these files, whose Raft state was already read. Blocks.
pub(super) fn load_state(
    files: &SnapshotFiles,
    raft_state: &RaftStateFile,
) -> Result<AppliedState> {
    let (_, path) = files.checkpoint();
    let image = feed::load(path, raft_state.summary.id, Some(raft_state.extra_state.clone()));
    Ok(AppliedState {
        last_applied_id: raft_state.summary.last_id,
        membership: raft_state.summary.membership.clone(),
        image: image.with_context(|| format!("cannot load {}", path.display()))?,
        stale_batch_fence: raft_state.fence,
        offset_index: raft_state.offset_index.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::openraft_types::log_id;
    use crate::quorum::snapshot::startup_check::scan_snapshots;

    #[test]
    fn snapshot_size_includes_both_files() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let pair = SnapshotFilePair::write(directory, &AppliedState::default(), &[]).unwrap();
        let files = fs::read_dir(directory).unwrap();
        let sizes = files.map(|file| file.unwrap().metadata().unwrap().len());
        let reopened_pair = SnapshotFilePair::open(directory, pair.summary.clone()).unwrap();
        assert_eq!([pair.size_bytes(), reopened_pair.size_bytes()], [sizes.sum::<u64>(); 2]);
    }

    /// Snapshots of the empty image after these entries. They share their checkpoint.
    fn write_pairs(directory: &Path, indexes: &[Option<u64>]) -> Vec<SnapshotFilePair> {
        let mut pairs = Vec::new();
        for index in indexes {
            let last_applied_id = index.map(|index| log_id(1, index));
            let state = AppliedState { last_applied_id, ..AppliedState::default() };
            pairs.push(SnapshotFilePair::write(directory, &state, &pairs).unwrap());
        }
        pairs
    }

    #[test]
    fn shared_checkpoint_is_deleted_after_all_its_raft_state_files() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let pairs = write_pairs(directory, &[Some(0), Some(1)]);
        // A directory in the place of the second file interrupts the deletion there.
        let second_file = directory.join(pairs[1].summary.raft_state_file_name());
        let bytes = fs::read(&second_file).unwrap();
        fs::remove_file(&second_file).unwrap();
        fs::create_dir(&second_file).unwrap();
        assert!(delete_pairs(directory, &pairs, &[]).is_err());
        fs::remove_dir(&second_file).unwrap();
        fs::write(&second_file, bytes).unwrap();
        let scan = scan_snapshots(directory).unwrap();
        assert_eq!((scan.valid_snapshots.len(), scan.damage_messages), (1, Vec::new()));

        delete_pairs(directory, &pairs, &[]).unwrap();
        assert_eq!(fs::read_dir(directory).unwrap().count(), 0);
    }

    #[test]
    fn snapshot_before_the_first_entry_shares_both_files_with_the_next_one() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let pairs = write_pairs(directory, &[None, Some(0)]);
        delete_pairs(directory, &pairs[..1], &pairs[1..]).unwrap();
        let scan = scan_snapshots(directory).unwrap();
        assert_eq!((scan.valid_snapshots.len(), scan.damage_messages), (1, Vec::new()));
    }
}
