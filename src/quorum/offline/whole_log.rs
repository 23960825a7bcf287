//! Reads the whole log of a stopped node, committed or not, and its hard state. Operators use it to choose
//! between several copies.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::stream;
use openraft::storage::RaftStateMachine;
use tokio::sync::mpsc;

use crate::feed::PublishedState;
use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file::SnapshotId;
use crate::ids::{Epoch, Offset};
use crate::image::Image;
use crate::quorum::apply::committed_log_reader::StoredLogHistory;
use crate::quorum::apply::images_awaiting_commit::ProposedImages;
use crate::quorum::apply::leader_barrier::Leadership;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::encoding::raft_values;
use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::log::open_store::LogStoreContents;
use crate::quorum::log::quorum_state;
use crate::quorum::log::quorum_state::REJOIN_ADVICE;
use crate::quorum::log::store_layout;
use crate::quorum::openraft_types::{log_term, term_to_epoch};
use crate::quorum::publisher::Publisher;
use crate::quorum::snapshot::SnapshotStore;
use crate::time_and_random::Clock;

/// Number of entries that are applied at once.
const ENTRIES_MAX: usize = 4_096;
/// Number of bytes that are read at once.
const READ_BYTES_MAX: usize = 1024 * 1024;

/// An open store. No other process can open it until this is dropped.
pub struct OfflineLog {
    /// The latest epoch in which the node voted.
    pub epoch: Epoch,
    /// Where the log ends. Its last entry may have no record, and a later epoch than the last record.
    pub end: SnapshotId,
    /// Why the node itself would refuse to start with this log.
    pub startup_error: Option<String>,
    image: Image,
    published_state: Arc<PublishedState>,
    snapshots: SnapshotStore,
    _contents: LogStoreContents,
}

impl OfflineLog {
    /// Reads the metadata directory of a node that is not running, with entries of formats up to `newest_format`.
    /// The error says what is damaged.
    pub async fn read(directory: &Path, newest_format: u8, clock: Arc<dyn Clock>) -> Result<Self> {
        let result = read_offline_log(directory, newest_format, clock).await;
        // The caller decides what to do with the node.
        result.map_err(|error| anyhow::anyhow!("{}", message_without_advice(&error)))
    }

    /// The state after all records, including an open metadata transaction.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The log and the voters.
    pub fn published(&self) -> &PublishedState {
        &self.published_state
    }

    /// The state before the log's first record; `None` if the log begins at offset 0. Blocks.
    pub fn first_state(&self) -> Result<Option<Image>> {
        self.snapshots.oldest_image()
    }

    /// The batches from this offset on, with their origins. Blocks.
    pub fn log(&self, mut next_offset: Offset) -> impl Iterator<Item = Result<LoggedBatch>> + '_ {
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

fn message_without_advice(error: &anyhow::Error) -> String {
    format!("{error:#}").replace(REJOIN_ADVICE, "").trim_end_matches(['.', ' ']).to_owned()
}

async fn read_offline_log(
    directory: &Path,
    newest_format: u8,
    clock: Arc<dyn Clock>,
) -> Result<OfflineLog> {
    let fault = FaultHandler::new();
    let snapshots = SnapshotStore::open(directory, Arc::clone(&clock), fault.clone())?;
    let contents = LogStoreContents::open(directory, snapshots.last_log_id(), newest_format)?;
    snapshots.set_history_floor(contents.history_floor(snapshots.last_log_id())?);

    let publisher = Publisher::new(PublishedState::default());
    let (events, _receiver) = mpsc::unbounded_channel();
    let leadership = Leadership::new(0, clock, publisher.clone(), events);
    let history =
        StoredLogHistory::new(contents.entries_keyspace.clone(), snapshots.retained_states());
    let mut state_machine = StateMachine::new(
        ProposedImages::default(),
        publisher.clone(),
        leadership,
        snapshots.clone(),
        history,
        fault,
    );
    let mut next_index = 0;
    if let Some(newest_snapshot) = snapshots.open_newest()? {
        next_index = newest_snapshot.meta.last_log_id.map_or(0, |last_id| last_id.index + 1);
        state_machine.install_snapshot(&newest_snapshot.meta, newest_snapshot.snapshot).await?;
    }
    let mut entries =
        contents.entries_keyspace.range(store_layout::log_key(next_index)..).map(|item| {
            let (key, value) = item.into_inner().context("cannot read the log")?;
            let index = store_layout::log_index(&key).context("the log has an invalid key")?;
            raft_values::decode_entry(index, Bytes::copy_from_slice(&value))
        });
    loop {
        let group = entries.by_ref().take(ENTRIES_MAX).collect::<Result<Vec<_>>>()?;
        if group.is_empty() {
            break;
        }
        state_machine.apply(stream::iter(group.into_iter().map(|entry| Ok((entry, None))))).await?;
    }
    drop(entries);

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
    let published_state = publisher.current_state();
    let image = publisher.committed_image();
    let end_offset = image.end_offset();
    let end = SnapshotId {
        epoch: last_id.map_or(0, |last_id| term_to_epoch(log_term(&last_id))),
        end_offset,
    };
    let epoch = vote.map_or(0, |vote| term_to_epoch(vote.leader_id.term)).max(end.epoch);
    Ok(OfflineLog {
        epoch,
        end,
        startup_error,
        image,
        published_state,
        snapshots,
        _contents: contents,
    })
}
