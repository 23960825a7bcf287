//! The state machine: applies committed entries to the image.
//!
//! ```text
//! committed entries ──▶ fence ──▶ the proposal's own image (leader), or apply (all others)
//!                                     │ index: offset -> entry
//!                                     ▼
//!                        publish, once per run of entries ──▶ leader barrier ──▶ outcomes
//! ```
//!
//! The order matters: a client that gets a response must find its write in the published image, and a new leader
//! must not be announced before all committed entries are applied.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use futures::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};

use super::committed_log_reader::StoredLogHistory;
use super::images_awaiting_commit::{ProposalPosition, ProposedImages};
use super::leader_barrier::Leadership;
use crate::feed::metadata_log::MetadataLog;
use crate::quorum::applied_state::AppliedState;
use crate::quorum::comparison::image_capture::ImageCapture;
use crate::quorum::encoding::raft_values;
use crate::quorum::fault_handler::{APPLY_ADVICE, FaultHandler};
use crate::quorum::log::offset_index::IndexedBatch;
use crate::quorum::openraft_types::{
    ApplyResult, BatchEntry, EntryPayload, LogEntry, LogId, SnapshotMeta, StoredMembership,
    TypeConfig, log_term, term_to_epoch, uniform_voters,
};
use crate::quorum::publisher::Publisher;
use crate::quorum::skip_stale_batches::BatchBase;
use crate::quorum::snapshot::{RaftSnapshot, SnapshotBuilder, SnapshotFiles, SnapshotStore};
use yakt_core::image::ApplyError;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;

/// During a long run of entries the image is published after this many.
const PUBLISH_INTERVAL_ENTRIES: usize = 4_096;

/// Debug builds compare images up to this number of partitions completely.
const COMPARED_PARTITIONS_MAX: usize = 1_000;

/// The state machine of one node.
pub(crate) struct StateMachine {
    state: AppliedState,
    log: MetadataLog,
    /// The membership that was published last.
    published_membership_id: Option<LogId>,
    proposed_images: ProposedImages,
    publisher: Publisher,
    leadership: Leadership,
    snapshots: SnapshotStore,
    history: StoredLogHistory,
    fault_handler: FaultHandler,
    image_capture: ImageCapture,
}

impl StateMachine {
    pub(crate) fn new(
        proposed_images: ProposedImages,
        publisher: Publisher,
        leadership: Leadership,
        snapshots: SnapshotStore,
        history: StoredLogHistory,
        fault_handler: FaultHandler,
    ) -> Self {
        let state = AppliedState::default();
        let log = new_metadata_log(&state, &history);
        Self {
            state,
            log,
            published_membership_id: None,
            proposed_images,
            publisher,
            leadership,
            snapshots,
            history,
            fault_handler,
            image_capture: ImageCapture::default(),
        }
    }

    /// Sets who gets the images that are compared with those of other nodes.
    pub(crate) fn with_image_capture(self, image_capture: ImageCapture) -> Self {
        Self { image_capture, ..self }
    }

    fn apply_entry(&mut self, entry: LogEntry) -> Result<ApplyResult> {
        let id = entry.log_id;
        let result = match entry.payload {
            EntryPayload::Blank => ApplyResult::Done,
            EntryPayload::Membership(membership) => {
                self.state.membership = StoredMembership::new(Some(id), membership);
                ApplyResult::Done
            }
            EntryPayload::Normal(change) => {
                self.apply_batch_entry(id, &change).with_context(|| format!("entry {id}"))?
            }
        };
        self.state.last_applied_id = Some(id);
        Ok(result)
    }

    fn apply_batch_entry(&mut self, id: LogId, change: &BatchEntry) -> Result<ApplyResult> {
        let batch = Batch(change.batch.clone());
        let position = ProposalPosition {
            epoch: batch.epoch(),
            run_number: change.run,
            base_offset: batch.base_offset(),
        };
        let proposed_image = self.proposed_images.take(position);
        let base = BatchBase {
            term: u64::try_from(position.epoch).context("a batch of a negative epoch")?,
            run: position.run_number,
            base_offset: position.base_offset,
        };
        if !self.state.stale_batch_fence.pass(base, log_term(&id), self.state.end_offset()) {
            tracing::warn!(
                "entry {id}: skipped the batch at offset {} of run {}, which depends on an uncommitted one",
                position.base_offset,
                position.run_number
            );
            self.state.offset_index.push_void_batch(id.index);
            return Ok(ApplyResult::Void);
        }
        if self.state.image.is_log_time_far_after(batch.time()) {
            // A search by time must be able to begin after the batches with wrong times.
            self.state.offset_index.index_next_batch();
        }
        let image_before =
            (cfg!(debug_assertions) && proposed_image.is_some()).then(|| self.state.image.clone());
        match proposed_image {
            Some(image_after) => self.state.image = image_after,
            None => apply_batch(&mut self.state.image, &batch, change)?,
        }
        if let Some(mut image) = image_before {
            apply_batch(&mut image, &batch, change)?;
            check_images_equal(&image, &self.state.image)?;
        }
        let end = self.state.end_offset();
        if end != batch.next_offset() {
            bail!("the batch ends at offset {}, the image after it at {end}", batch.next_offset());
        }
        let indexed_batch = IndexedBatch {
            offset: position.base_offset,
            timestamp: batch.time(),
            entry_index: id.index,
        };
        self.state.offset_index.push(
            indexed_batch,
            term_to_epoch(log_term(&id)),
            change.size_hint(),
        );
        self.snapshots.add_applied_bytes(batch.len() as u64);
        self.log.push(batch);
        self.image_capture.offer(&self.state.image);
        Ok(ApplyResult::Done)
    }

    /// Publishes what was applied, then completes the waiting requests.
    fn publish_applied_state(
        &mut self,
        responders: &mut Vec<(ApplyResponder<TypeConfig>, ApplyResult)>,
    ) {
        self.state.offset_index.remove_below_index(self.snapshots.history_floor());
        self.history.set_applied_state(&self.state);
        self.publisher.publish_commit(&self.state.image, &self.log);
        // Before the leader barrier, because a leader starts with the voters of its log.
        let membership = &self.state.membership;
        if self.published_membership_id != *membership.log_id() {
            self.published_membership_id = *membership.log_id();
            if let Some(voters) = uniform_voters(membership.membership()) {
                self.leadership.on_voters_changed(voters);
            }
        }
        if let Some(last_id) = &self.state.last_applied_id {
            self.leadership.on_entry_applied(log_term(last_id));
        }
        for (responder, result) in responders.drain(..) {
            responder.send(result);
        }
    }

    /// Replaces the whole state by that of a snapshot.
    pub(crate) fn replace_state(&mut self, state: AppliedState) {
        self.log = new_metadata_log(&state, &self.history);
        self.state = state;
        self.publish_applied_state(&mut Vec::new());
        self.publisher.edit_state(|published_state| published_state.snapshots_loaded += 1);
    }

    /// A snapshot of the current state. The next record after it is in the log.
    fn snapshot_builder(&mut self) -> SnapshotBuilder {
        self.state.offset_index.index_next_batch();
        self.snapshots.snapshot_builder(self.state.clone())
    }

    fn fatal_error(&self, error: &anyhow::Error) -> io::Error {
        let advice =
            if error.is::<ApplyError>() { format!(". {APPLY_ADVICE}") } else { String::new() };
        self.fault_handler.raise_fault(format!("cannot apply the log: {error:#}{advice}"));
        self.fault_handler.to_io_error()
    }
}

/// The metadata log for this state, without batches in memory.
fn new_metadata_log(state: &AppliedState, history: &StoredLogHistory) -> MetadataLog {
    let history = Arc::new(history.clone());
    MetadataLog::new(state.end_offset(), state.offset_index.epochs(), history)
}

/// Applies a batch to an image, as followers and replay do.
fn apply_batch(image: &mut Image, batch: &Batch, change: &BatchEntry) -> Result<()> {
    batch.verify().context("the batch is damaged")?;
    let sessionless_brokers = raft_values::decode_sessionless_brokers(&change.sessionless)?;
    image.apply_batch(batch, &sessionless_brokers).context("the records cannot be applied")?;
    Ok(())
}

/// Debug builds apply each proposal a second time and compare: the leader must publish the same state as all
/// others.
fn check_images_equal(applied_image: &Image, proposed_image: &Image) -> Result<()> {
    let image_position =
        |image: &Image| (image.end_offset(), image.last_epoch(), image.last_time());
    let is_small = applied_image.counts().partitions <= COMPARED_PARTITIONS_MAX;
    if image_position(applied_image) != image_position(proposed_image)
        || (is_small && applied_image != proposed_image)
    {
        bail!(
            "the proposal's image at {:?} differs from its records",
            image_position(proposed_image)
        );
    }
    Ok(())
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFiles;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.state.last_applied_id, self.state.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut entries = pin!(entries);
        let mut responders = Vec::new();
        let mut unpublished_count = 0;
        while let Some(item) = entries.next().await {
            let (entry, responder) = item.map_err(|error| self.fatal_error(&error.into()))?;
            let result = self.apply_entry(entry).map_err(|error| self.fatal_error(&error))?;
            responders.extend(responder.map(|responder| (responder, result)));
            unpublished_count += 1;
            if unpublished_count == PUBLISH_INTERVAL_ENTRIES {
                self.publish_applied_state(&mut responders);
                unpublished_count = 0;
            }
        }
        self.publish_applied_state(&mut responders);
        Ok(())
    }

    /// A snapshot cannot represent an open metadata transaction.
    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<SnapshotBuilder> {
        let is_open = self.state.image.open_transaction().is_some();
        (!is_open).then(|| self.snapshot_builder())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.snapshot_builder()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        files: SnapshotFiles,
    ) -> io::Result<()> {
        let state = self.snapshots.install_snapshot(meta, files).await;
        let state = state.map_err(|error| {
            self.fault_handler.raise_fault(format!("cannot install a snapshot: {error:#}"));
            self.fault_handler.to_io_error()
        })?;
        self.replace_state(state);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        self.snapshots.open_newest().map_err(|error| self.fatal_error(&error))
    }
}
