//! Reads the whole log of a stopped node, committed or not, and its hard state. Operators use it to choose
//! between several copies.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, anyhow, bail};

use super::replay::{LogReplay, ReplayFallback, ReplayedLog, message_without_advice};
use super::unapplied_log::open_contents;
use crate::feed::PublishedState;
use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file::SnapshotId;
use crate::quorum::log::open_store::LogStoreContents;
use crate::quorum::log::quorum_state;
use crate::quorum::log::quorum_state::REJOIN_ADVICE;
use crate::quorum::log::store_layout;
use crate::quorum::openraft_types::{LogId, log_term, term_to_epoch};
use crate::quorum::snapshot::SnapshotStore;
use yakt_core::base::ids::{Epoch, Offset};
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;

/// Number of bytes that are read at once.
const READ_BYTES_MAX: usize = 1024 * 1024;

/// An open store. No other process can open it until this is dropped.
pub(crate) struct OfflineLog {
    /// The latest epoch in which the node voted.
    pub epoch: Epoch,
    /// Where the log ends. Its last entry may have no record, and a later epoch than the last record.
    pub end: SnapshotId,
    /// Why the node itself would refuse to start with this log.
    pub startup_error: Option<String>,
    fallback: Option<ReplayFallback>,
    image: Image,
    published_state: Arc<PublishedState>,
    snapshots: SnapshotStore,
    _contents: LogStoreContents,
}

impl OfflineLog {
    /// Reads the metadata directory of a node that is not running, with entries of formats up to `newest_format`.
    /// The error says what is damaged.
    pub(crate) async fn read(
        directory: &Path,
        newest_format: u8,
        clock: Arc<dyn Clock>,
    ) -> Result<Self> {
        Self::read_with(directory, newest_format, clock, false).await
    }

    /// Works like `read`. With `may_fall_back`, a log that cannot be applied to its newest snapshot is read from an older one,
    /// or only up to the batch that fails. The caller must show [`Self::fallback`] to the operator.
    pub(crate) async fn read_with(
        directory: &Path,
        newest_format: u8,
        clock: Arc<dyn Clock>,
        may_fall_back: bool,
    ) -> Result<Self> {
        let result = read_offline_log(directory, newest_format, clock, may_fall_back).await;
        result.map_err(|error| anyhow!("{}", message_without_advice(&error)))
    }

    /// Returns the end offset of the log and its state if a node can start with it. The error has the cause and the remedy.
    pub(crate) async fn check(
        directory: &Path,
        newest_format: u8,
        clock: Arc<dyn Clock>,
    ) -> Result<(Offset, Arc<PublishedState>)> {
        let log = read_offline_log(directory, newest_format, clock, false).await?;
        // An empty store needs no file with a vote.
        if let Some(startup_error) = log.startup_error.filter(|_| log.epoch > 0) {
            bail!("{startup_error}. {REJOIN_ADVICE}");
        }
        Ok((log.end.end_offset, Arc::clone(&log.published_state)))
    }

    /// The user who owns the store in this metadata directory. Opening a store can create files in it.
    pub(crate) fn store_owner(directory: &Path) -> Option<u32> {
        directory.join(store_layout::STORE_DIR).metadata().ok().map(|metadata| metadata.uid())
    }

    /// What was skipped or left out because the log cannot be applied.
    pub(crate) fn fallback(&self) -> Option<&ReplayFallback> {
        self.fallback.as_ref()
    }

    /// The state after all records, including an open metadata transaction.
    pub(crate) fn image(&self) -> &Image {
        &self.image
    }

    /// The log and the voters.
    pub(crate) fn published(&self) -> &PublishedState {
        &self.published_state
    }

    /// The state before the log's first record; `None` if the log begins at offset 0. Blocks.
    pub(crate) fn first_state(&self) -> Result<Option<Image>> {
        self.snapshots.oldest_image()
    }

    /// The batches from this offset on, with their origins. Blocks.
    pub(crate) fn log(
        &self,
        mut next_offset: Offset,
    ) -> impl Iterator<Item = Result<LoggedBatch>> + '_ {
        let log = &self.published_state.log;
        let read_next_batches = move || {
            let history = log.history().filter(|_| next_offset < log.end())?;
            let result = history.logged(next_offset, READ_BYTES_MAX);
            next_offset = match result.as_deref().map(<[LoggedBatch]>::last) {
                Ok(Some(last_batch)) => last_batch.batch.next_offset(),
                _ => Offset::MAX,
            };
            Some(result)
        };
        std::iter::from_fn(read_next_batches).flat_map(|result| match result {
            Ok(batches) => batches.into_iter().map(Ok).collect::<Vec<_>>(),
            Err(error) => vec![Err(error)],
        })
    }
}

async fn read_offline_log(
    directory: &Path,
    newest_format: u8,
    clock: Arc<dyn Clock>,
    may_fall_back: bool,
) -> Result<OfflineLog> {
    let (contents, snapshots) = open_contents(directory, newest_format, Arc::clone(&clock))?;
    let replay = LogReplay { directory, contents: &contents, clock };
    let ReplayedLog { publisher, snapshots, last_id: applied_id, fallback } = if may_fall_back {
        Box::pin(replay.apply_with_fallback(snapshots)).await?
    } else {
        Box::pin(replay.apply(&snapshots, u64::MAX)).await.map_err(|failure| failure.error)?
    };

    if fallback.is_some() {
        // The log may not lead from an older snapshot to the one that was used.
        snapshots.set_history_floor(snapshots.last_log_id().map_or(0, |id| id.index + 1));
    }

    let hard_state = quorum_state::read_hard_state(directory);
    let vote = quorum_state::latest_vote(directory, contents.log_state.vote);
    let last_id = contents.log_state.last_id;
    let startup_error = match &hard_state {
        None => Some("the vote that the node gave is missing".to_owned()),
        Some(hard_state) => {
            quorum_state::check_store_is_current(hard_state, contents.log_state.vote, last_id)
                .err()
                .map(|error| message_without_advice(&error))
        }
    };
    let startup_error =
        startup_error.or_else(|| fallback.as_ref().map(|fallback| fallback.cause.clone()));
    let published_state = publisher.current_state();
    let image = publisher.committed_image();
    let end_offset = image.end_offset();
    let epoch_of = |id: Option<LogId>| id.map_or(0, |id| term_to_epoch(log_term(&id)));
    let is_cut = fallback.as_ref().is_some_and(|fallback| fallback.left_out.is_some());
    let end = SnapshotId { epoch: epoch_of(if is_cut { applied_id } else { last_id }), end_offset };
    let epoch = vote.map_or(0, |vote| term_to_epoch(vote.leader_id.term)).max(epoch_of(last_id));
    Ok(OfflineLog {
        epoch,
        end,
        startup_error,
        fallback,
        image,
        published_state,
        snapshots,
        _contents: contents,
    })
}
