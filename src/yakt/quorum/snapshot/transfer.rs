//! The transfer of a snapshot between controllers, in steps, each a request of its own.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt, TryStreamExt};
use openraft::type_config::alias::SnapshotOf;

use super::raft_state_file::{RAFT_STATE_BYTES_MAX, RaftStateFile, SnapshotSummary};
use crate::feed::deletable_file::DeletableFile;
use crate::feed::metadata_log::MetadataLog;
use crate::feed::snapshot_file::{self, CHUNK_BYTES_MAX, SnapshotId};
use crate::quorum::divergence::{LogOutline, LogPosition};
use crate::quorum::encoding::peer_messages::SnapshotStep;
use crate::quorum::fs_util::{file_crc, read_whole_file};
use crate::quorum::openraft_types::{SnapshotMeta, TypeConfig, Vote};
use crate::system::environment::spawn_blocking;
use yakt_core::base::files::TEMP_SUFFIX;

/// A snapshot with its metadata for openraft.
pub(crate) type RaftSnapshot = SnapshotOf<TypeConfig, SnapshotFiles>;

/// Number of bytes in one step.
const CHUNK_BYTES: usize = CHUNK_BYTES_MAX;

/// Both files of a snapshot, opened, so that they stay readable after they were replaced. Clones share the
/// files.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFiles(Arc<SnapshotFilesInner>);

/// The Raft state file, then the checkpoint.
#[derive(Debug)]
struct SnapshotFilesInner {
    files: [DeletableFile; 2],
    paths: [PathBuf; 2],
    /// They were received from a peer, and do not have their final names yet.
    are_temporary: bool,
    /// The checkpoint with verified reads, if these files may be sent to a peer.
    verified_checkpoint: Option<Arc<snapshot_file::Snapshot>>,
}

impl Drop for SnapshotFilesInner {
    fn drop(&mut self) {
        if self.are_temporary {
            // They have their final names, or are not needed.
            self.paths.iter().for_each(|path| drop(fs::remove_file(path)));
        }
    }
}

impl SnapshotFiles {
    /// Opens a snapshot in this directory.
    pub(super) fn open(directory: &Path, summary: &SnapshotSummary) -> Result<Self> {
        Self::open_with(directory, summary, None)
    }

    /// Works like `open`. With `verified_checkpoint` it can be sent to a peer.
    pub(super) fn open_with(
        directory: &Path,
        summary: &SnapshotSummary,
        verified_checkpoint: Option<Arc<snapshot_file::Snapshot>>,
    ) -> Result<Self> {
        let paths = [summary.raft_state_file_name(), summary.id.file_name()]
            .map(|name| directory.join(name));
        let open_file = |path: &Path| {
            File::open(path).with_context(|| format!("cannot open {}", path.display()))
        };
        let files = [open_file(&paths[0])?, open_file(&paths[1])?].map(DeletableFile::from);
        Ok(Self(Arc::new(SnapshotFilesInner {
            files,
            paths,
            are_temporary: false,
            verified_checkpoint,
        })))
    }

    /// Creates files for a snapshot from a peer. Each transfer has its own, since openraft may still be
    /// installing the previous one.
    fn create(directory: &Path, transfer: u64) -> Result<Self> {
        let paths = ["yakt", "checkpoint"].map(|extension| {
            directory.join(format!("received-{transfer}.{extension}{TEMP_SUFFIX}"))
        });
        let create = |path: &Path| {
            let file =
                File::options().read(true).write(true).create(true).truncate(true).open(path);
            file.with_context(|| format!("cannot create {}", path.display()))
        };
        let files = [create(&paths[0])?, create(&paths[1])?].map(DeletableFile::from);
        Ok(Self(Arc::new(SnapshotFilesInner {
            files,
            paths,
            are_temporary: true,
            verified_checkpoint: None,
        })))
    }

    /// Reads the Raft state file. Blocks.
    pub(super) fn read_raft_state(&self) -> Result<RaftStateFile> {
        RaftStateFile::decode(
            read_whole_file(&self.0.files[0], RAFT_STATE_BYTES_MAX)
                .context("cannot read the Raft state file")?,
        )
    }

    /// Where the log of this snapshot ends, with its epochs. Blocks.
    pub(in crate::quorum) fn log_outline(&self) -> Result<LogOutline> {
        let raft_state = self.read_raft_state()?;
        let SnapshotId { end_offset, epoch } = raft_state.summary.id;
        let metadata_log =
            MetadataLog::without_records(end_offset, raft_state.offset_index.epochs());
        Ok(LogOutline { position: LogPosition { end_offset, epoch }, metadata_log })
    }

    /// The checkpoint and its path.
    pub(super) fn checkpoint(&self) -> (&File, &Path) {
        (&self.0.files[1], &self.0.paths[1])
    }

    /// Whether its files need their final names.
    pub(super) fn is_received(&self) -> bool {
        self.0.are_temporary
    }

    /// All steps that a leader with this vote sends. They hold only verified bytes: a damaged file ends them with
    /// an error, and withdraws the snapshot.
    pub(crate) fn transfer_steps(
        self,
        vote: Vote,
        meta: SnapshotMeta,
    ) -> Result<impl Stream<Item = Result<SnapshotStep>>> {
        let checkpoint = self.0.verified_checkpoint.clone();
        let checkpoint = checkpoint.context("the snapshot is not open for a transfer")?;
        let steps = async move {
            let verified_checkpoint = Arc::clone(&checkpoint);
            let raft_state = spawn_blocking(move || self.verify_for_transfer(&verified_checkpoint));
            let raft_state = raft_state.await??;
            let file_sizes = [raft_state.len() as u64, checkpoint.bytes()];
            let raft_state_steps = (0..raft_state.len()).step_by(CHUNK_BYTES).map(move |start| {
                let bytes = raft_state.slice(start..raft_state.len().min(start + CHUNK_BYTES));
                Ok(SnapshotStep::Chunk { file_index: 0, position: start as u64, bytes })
            });
            let checkpoint_steps = stream::iter((0..checkpoint.bytes()).step_by(CHUNK_BYTES))
                .then(move |position| Self::read_chunk(Arc::clone(&checkpoint), position));
            anyhow::Ok(
                stream::iter([Ok(SnapshotStep::Begin { vote, meta, file_sizes })])
                    .chain(stream::iter(raft_state_steps))
                    .chain(checkpoint_steps)
                    .chain(stream::iter([Ok(SnapshotStep::End { vote })])),
            )
        };
        Ok(stream::once(steps).try_flatten())
    }

    /// Verifies both files, and returns the bytes of the Raft state file. Blocks.
    fn verify_for_transfer(&self, checkpoint: &snapshot_file::Snapshot) -> Result<Bytes> {
        checkpoint.read_at(0, 0)?;
        let raft_state = read_whole_file(&self.0.files[0], RAFT_STATE_BYTES_MAX)
            .and_then(|bytes| RaftStateFile::decode(bytes.clone()).map(|_| bytes));
        let raft_state = raft_state.with_context(|| self.0.paths[0].display().to_string());
        raft_state.map_err(|error| checkpoint.withdraw(&error))
    }

    async fn read_chunk(
        checkpoint: Arc<snapshot_file::Snapshot>,
        position: u64,
    ) -> Result<SnapshotStep> {
        let bytes = spawn_blocking(move || checkpoint.read_at(position, CHUNK_BYTES)).await??;
        Ok(SnapshotStep::Chunk { file_index: 1, position, bytes })
    }

    /// Checks both files against the length and the checksum. Blocks.
    fn verify(&self) -> Result<()> {
        let expected = self.read_raft_state()?.summary.checkpoint_checksum;
        let (checkpoint, _) = self.checkpoint();
        let length = checkpoint.metadata().context("cannot read the checkpoint")?.len();
        ensure!(length == expected.bytes, "{length} bytes instead of {}", expected.bytes);
        let crc = file_crc(checkpoint).context("cannot read the checkpoint")?;
        ensure!(crc == expected.crc, "the checkpoint has a wrong checksum");
        Ok(())
    }
}

/// A snapshot that is being received.
pub(crate) struct IncomingSnapshot {
    /// The vote of its sender.
    pub(crate) vote: Vote,
    meta: SnapshotMeta,
    files: SnapshotFiles,
    expected_bytes: [u64; 2],
    written_bytes: [u64; 2],
}

impl IncomingSnapshot {
    pub(crate) fn begin(
        directory: &Path,
        transfer: u64,
        (vote, meta): (Vote, SnapshotMeta),
        expected_bytes: [u64; 2],
    ) -> Result<Self> {
        let files = SnapshotFiles::create(directory, transfer)?;
        Ok(Self { vote, meta, files, expected_bytes, written_bytes: [0; 2] })
    }

    /// Writes a chunk and syncs it. One sync at the end would delay the syncs of the log.
    pub(crate) async fn write_chunk(
        &mut self,
        file: usize,
        position: u64,
        bytes: Bytes,
    ) -> Result<()> {
        let (written_bytes, expected) = self
            .written_bytes
            .get_mut(file)
            .zip(self.expected_bytes.get(file))
            .context("no such file")?;
        ensure!(
            position == *written_bytes,
            "a chunk at position {position} instead of {written_bytes}"
        );
        *written_bytes += bytes.len() as u64;
        ensure!(*written_bytes <= *expected, "more bytes than expected");
        let files = self.files.clone();
        let write = move || -> Result<()> {
            let file = files.0.files.get(file).context("there are two files")?;
            let result = file.write_all_at(&bytes, position).and_then(|()| file.sync_data());
            result.context("cannot write the snapshot")
        };
        spawn_blocking(write).await?
    }

    /// Checks the received files.
    pub(crate) async fn finish(self) -> Result<RaftSnapshot> {
        ensure!(self.written_bytes == self.expected_bytes, "the snapshot is incomplete");
        let Self { meta, files, .. } = self;
        let received_files = files.clone();
        spawn_blocking(move || received_files.verify()).await??;
        Ok(RaftSnapshot { meta, snapshot: files })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The leader's connection closed while this node installed the snapshot.
    #[tokio::test]
    async fn repeated_transfer_uses_separate_files() {
        let directory = tempfile::tempdir().unwrap();
        let begin = |transfer| {
            let header = (Vote::new(1, 1), SnapshotMeta::default());
            IncomingSnapshot::begin(directory.path(), transfer, header, [3, 0]).unwrap()
        };
        let mut first_transfer = begin(0);
        first_transfer.write_chunk(0, 0, Bytes::from_static(b"one")).await.unwrap();
        let mut second_transfer = begin(1);
        second_transfer.write_chunk(0, 0, Bytes::from_static(b"two")).await.unwrap();
        drop(second_transfer);
        assert_eq!(fs::read(&first_transfer.files.0.paths[0]).unwrap(), b"one");
    }
}
