//! Applies the whole log of a stopped node, or as much of it as can be applied.
//!
//! A record may not fit because the newest snapshot has wrong content under right checksums. Then an older snapshot, or
//! the start of the log, leads to the whole state. If none does, the one that gets furthest is used.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, ensure};
use futures::stream;
use heck::ToShoutySnakeCase;
use openraft::storage::RaftStateMachine;
use tokio::sync::mpsc;

use super::unapplied_log;
use crate::feed::PublishedState;
use crate::quorum::apply::committed_log_reader::StoredLogHistory;
use crate::quorum::apply::images_awaiting_commit::ProposedImages;
use crate::quorum::apply::leader_barrier::Leadership;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::fault_handler::{APPLY_ADVICE, FaultHandler};
use crate::quorum::log::open_store::LogStoreContents;
use crate::quorum::log::quorum_state::REJOIN_ADVICE;
use crate::quorum::log::{store_layout, unreadable_entries};
use crate::quorum::openraft_types::LogId;
use crate::quorum::publisher::Publisher;
use crate::quorum::snapshot::SnapshotStore;
use yakt_core::base::ids::Offset;
use yakt_core::base::time_and_random::Clock;
use yakt_core::records::Record;

/// Number of entries that are applied at once.
const ENTRIES_MAX: usize = 4_096;

/// An applied log.
pub(super) struct ReplayedLog {
    pub(super) publisher: Publisher,
    /// The snapshots without the skipped ones.
    pub(super) snapshots: SnapshotStore,
    /// The last applied entry.
    pub(super) last_id: Option<LogId>,
    pub(super) fallback: Option<ReplayFallback>,
}

impl ReplayedLog {
    fn with_fallback(
        self,
        cause: String,
        skipped_snapshots: Vec<PathBuf>,
        left_out: Option<LeftOutRecords>,
    ) -> Result<Self> {
        let end_offset = self.snapshots.newest_log_position()?.2.offset;
        let used_snapshot_end = self.snapshots.last_log_id().map(|_| end_offset);
        let fallback = ReplayFallback { cause, skipped_snapshots, used_snapshot_end, left_out };
        Ok(Self { fallback: Some(fallback), ..self })
    }
}

/// What was done because the log cannot be applied to its newest snapshot.
#[derive(Debug)]
pub(crate) struct ReplayFallback {
    /// Why it cannot.
    pub(crate) cause: String,
    /// The newer snapshots than the one that was used.
    pub(crate) skipped_snapshots: Vec<PathBuf>,
    /// The end offset of the snapshot that was used; `None`: the log was applied from its first entry.
    pub(crate) used_snapshot_end: Option<Offset>,
    /// The end of the log, if it applies to no snapshot.
    pub(crate) left_out: Option<LeftOutRecords>,
}

/// The records from the first batch that cannot be applied to the end of the log.
#[derive(Debug)]
pub(crate) struct LeftOutRecords {
    pub(crate) first_offset: Offset,
    /// The offset after the last one.
    pub(crate) end_offset: Offset,
    /// Why the first batch cannot be applied.
    pub(crate) cause: String,
    /// Their number by type, as `yakt dump` names it.
    pub(crate) counts: BTreeMap<String, usize>,
}

/// A replay that has ended early.
pub(super) struct ReplayFailure {
    pub(super) error: anyhow::Error,
    /// The last entry that was applied or loaded.
    last_id: Option<LogId>,
}

/// Replays the log of one store.
pub(super) struct LogReplay<'a> {
    pub(super) directory: &'a Path,
    pub(super) contents: &'a LogStoreContents,
    pub(super) clock: Arc<dyn Clock>,
}

impl LogReplay<'_> {
    /// Applies the entries up to `last_index` to the newest of these snapshots.
    pub(super) async fn apply(
        &self,
        snapshots: &SnapshotStore,
        last_index: u64,
    ) -> Result<ReplayedLog, ReplayFailure> {
        let publisher = Publisher::new(PublishedState::default());
        let (events, _receiver) = mpsc::unbounded_channel();
        let keyspace = self.contents.entries_keyspace.clone();
        let mut state_machine = StateMachine::new(
            ProposedImages::default(),
            publisher.clone(),
            Leadership::new(0, Arc::clone(&self.clock), publisher.clone(), events),
            snapshots.clone(),
            StoredLogHistory::new(keyspace, snapshots.retained_states()),
            FaultHandler::new(),
        );
        let result = self.apply_entries(&mut state_machine, snapshots, last_index).await;
        let last_id = state_machine.applied_state().await.ok().and_then(|(last_id, _)| last_id);
        match result {
            Ok(()) => {
                Ok(ReplayedLog { publisher, snapshots: snapshots.clone(), last_id, fallback: None })
            }
            Err(error) => Err(ReplayFailure { error, last_id }),
        }
    }

    /// Applies as much of the log as possible, to any of these snapshots or from its start.
    pub(super) async fn apply_with_fallback(
        &self,
        snapshots: SnapshotStore,
    ) -> Result<ReplayedLog> {
        let mut furthest = match self.apply(&snapshots, u64::MAX).await {
            Ok(replayed_log) => return Ok(replayed_log),
            Err(failure) => failure,
        };
        let cause = message_without_advice(&furthest.error);
        let mut skipped_snapshots = Vec::new();
        let mut furthest_skipped_count = 0;
        while let Some(path) = snapshots.skip_newest() {
            skipped_snapshots.push(path);
            match self.apply(&snapshots, u64::MAX).await {
                Ok(replayed_log) => {
                    return replayed_log.with_fallback(cause, skipped_snapshots, None);
                }
                Err(failure) if failure.last_id > furthest.last_id => {
                    (furthest, furthest_skipped_count) = (failure, skipped_snapshots.len());
                }
                Err(_) => {}
            }
        }
        let Some(last_id) = furthest.last_id else { return Err(furthest.error) };
        // A failed replay leaves no usable image, so the furthest one is repeated up to its last entry.
        let history_floor = snapshots.history_floor();
        let snapshots =
            SnapshotStore::open(self.directory, Arc::clone(&self.clock), FaultHandler::new())?;
        snapshots.set_history_floor(history_floor);
        let skipped_snapshots =
            (0..furthest_skipped_count).filter_map(|_| snapshots.skip_newest()).collect();
        let replayed_log =
            self.apply(&snapshots, last_id.index).await.map_err(|failure| failure.error)?;
        let first_offset = replayed_log.publisher.committed_image().end_offset();
        let left_out = self.count_records(&snapshots, first_offset, &furthest.error)?;
        replayed_log.with_fallback(cause, skipped_snapshots, Some(left_out))
    }

    async fn apply_entries(
        &self,
        state_machine: &mut StateMachine,
        snapshots: &SnapshotStore,
        last_index: u64,
    ) -> Result<()> {
        let mut next_index = 0;
        if let Some(newest_snapshot) = snapshots.open_newest()? {
            next_index = newest_snapshot.meta.last_log_id.map_or(0, |last_id| last_id.index + 1);
            state_machine.install_snapshot(&newest_snapshot.meta, newest_snapshot.snapshot).await?;
        }
        let keyspace = &self.contents.entries_keyspace;
        let items = keyspace.range(store_layout::log_key(next_index)..);
        let mut entries = (next_index..=last_index).zip(items).map(|(index, item)| {
            let (entry, _) = unreadable_entries::decode_item(keyspace, index, item)?;
            ensure!(entry.log_id.index == index, "entry {index} is missing in the log");
            Ok(entry)
        });
        loop {
            let group = entries.by_ref().take(ENTRIES_MAX).collect::<Result<Vec<_>>>()?;
            if group.is_empty() {
                return Ok(());
            }
            let group = group.into_iter().map(|entry| Ok((entry, None)));
            state_machine.apply(stream::iter(group)).await?;
        }
    }

    /// Counts the records from this offset on. Blocks.
    fn count_records(
        &self,
        snapshots: &SnapshotStore,
        first_offset: Offset,
        cause: &anyhow::Error,
    ) -> Result<LeftOutRecords> {
        let mut end_offset = first_offset;
        let mut counts = BTreeMap::new();
        let last_id = self.contents.log_state.last_id;
        unapplied_log::scan_batches(self.contents, snapshots, last_id, &mut |batch| {
            if batch.base_offset() < first_offset {
                return Ok(());
            }
            end_offset = batch.next_offset();
            let mut count = |name: String, records| *counts.entry(name).or_default() += records;
            let record_count = usize::try_from(batch.record_count()).unwrap_or(0);
            if batch.is_control() {
                count("control".to_owned(), record_count);
            } else if let Ok(records) = batch.decode() {
                records
                    .iter()
                    .map(Record::name)
                    .for_each(|name| count(name.to_shouty_snake_case(), 1));
            } else {
                count("unreadable".to_owned(), record_count);
            }
            Ok(())
        })?;
        Ok(LeftOutRecords {
            first_offset,
            end_offset,
            cause: message_without_advice(cause),
            counts,
        })
    }
}

/// The message for a caller that decides itself what to do with the node.
pub(super) fn message_without_advice(error: &anyhow::Error) -> String {
    let message = format!("{error:#}").replace(REJOIN_ADVICE, "").replace(APPLY_ADVICE, "");
    message.trim_end_matches(['.', ' ']).to_owned()
}
