//! Writes the log of another quorum as the first log of this node.
//!
//! Each batch becomes an entry, byte for byte, with its epoch as the term. So brokers find what they have at the same
//! offset and in the same epoch, and fetch only what they lack. If the log does not begin at offset 0, a snapshot comes
//! before it. The node is the only member; others are added as usual.
//!
//! The same cluster may have had a quorum of YAKt nodes before, and one of these may return with its old log. Raft
//! takes entries with the same term and index for the same entry. So after a snapshot the indexes begin above all that
//! an earlier quorum can have used: they are derived from the epoch that the node begins after.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::feed::record_origin::LoggedBatch;
use crate::quorum::applied_state::AppliedState;
use crate::quorum::encoding::log_format_version;
use crate::quorum::encoding::raft_values;
use crate::quorum::log::open_store::LogStoreContents;
use crate::quorum::log::quorum_state::{HardState, QuorumState};
use crate::quorum::log::store_layout;
use crate::quorum::log::writer::commit_batch;
use crate::quorum::openraft_types::{
    BatchEntry, EntryPayload, LogEntry, LogId, Member, Membership, Vote, log_id, log_term,
    raft_node_id,
};
use crate::quorum::peers::configured_addresses::local_member;
use crate::quorum::snapshot;
use yakt_core::base::ids::Epoch;
use yakt_core::image::Image;
use yakt_core::settings::Settings;

/// Number of bytes of entries that are written at once.
const GROUP_BYTES_MAX: usize = 4 * 1024 * 1024;
/// All batches count as one uninterrupted run of the leader in each term.
const RUN: u32 = 1;
/// No cluster ever has 2 to the power of this many entries, and each import begins in a later epoch.
const INDEX_BITS: u32 = 32;

/// Writes a log of these batches, after this image, into a metadata directory without a log. The node starts
/// in a later epoch than `epoch`. Blocks.
pub(crate) fn import_log<L: Into<LoggedBatch>>(
    settings: &Settings,
    initial_image: Option<&Image>,
    batches: impl IntoIterator<Item = Result<L>>,
    epoch: Epoch,
) -> Result<()> {
    let directory = &settings.metadata_log_dir;
    let term = u64::try_from(epoch).context("a negative epoch")?;
    // If it listens at any free port, no other node has to find it.
    let own_member = local_member(settings, None).unwrap_or_else(|| Member {
        directory_id: settings.identity.directory_id,
        endpoints: vec![settings.controller_endpoint().clone()],
    });
    let local_id = raft_node_id(settings.node_id);
    let membership = Membership::new(
        vec![BTreeSet::from([local_id])],
        BTreeMap::from([(local_id, own_member)]),
    )?;
    let snapshot = initial_image
        .map(|image| write_first_snapshot(directory, image, term << INDEX_BITS))
        .transpose()?;
    let contents = LogStoreContents::open(directory, snapshot, settings.log_format)?;
    ensure!(contents.log_state.last_id.is_none(), "{} already contains a log", directory.display());

    let first_id = match &snapshot {
        Some(last_id) => log_id(log_term(last_id), last_id.index + 1),
        None => log_id(0, 0),
    };
    let membership = LogEntry { log_id: first_id, payload: EntryPayload::Membership(membership) };
    let mut newest_format = log_format_version::OLDEST;
    let entries = batches.into_iter().zip(first_id.index + 1..).map(|(logged_batch, index)| {
        let LoggedBatch { batch, sessionless: sessionless_brokers, origins } = logged_batch?.into();
        let term = u64::try_from(batch.epoch()).context("a batch of a negative epoch")?;
        // The node writes its newest format as soon as it leads, since no other node reads its log.
        let format =
            if origins.is_empty() { log_format_version::OLDEST } else { settings.log_format };
        newest_format = newest_format.max(format);
        let change = BatchEntry {
            format,
            run: RUN,
            origins: raft_values::encode_origins(format, &origins),
            sessionless: raft_values::encode_sessionless_brokers(&sessionless_brokers),
            batch: batch.0,
        };
        Ok(LogEntry { log_id: log_id(term, index), payload: EntryPayload::Normal(change) })
    });
    let last_id = write_entries(&contents, std::iter::once(Ok(membership)).chain(entries))?;

    let vote = Vote::new(term, local_id);
    let mut batch = contents.database.batch();
    batch.insert(&contents.meta_keyspace, store_layout::META_FORMAT, [newest_format]);
    batch.insert(&contents.meta_keyspace, store_layout::META_VOTE, raft_values::encode_vote(&vote));
    batch.insert(
        &contents.meta_keyspace,
        store_layout::META_COMMITTED,
        raft_values::encode_log_id(Some(&last_id)),
    );
    if snapshot.is_some() {
        batch.insert(
            &contents.meta_keyspace,
            store_layout::META_PURGED,
            raft_values::encode_log_id(snapshot.as_ref()),
        );
        batch.insert(
            &contents.meta_keyspace,
            store_layout::META_HISTORY_FLOOR,
            store_layout::log_key(first_id.index),
        );
    }
    commit_batch(batch).context("cannot write to the store")?;
    QuorumState::create(directory, HardState { vote: Some(vote), committed_id: Some(last_id) })
        .map(drop)
}

/// Writes the snapshot before the log. Returns the id of its last entry, which gets this index.
fn write_first_snapshot(directory: &Path, image: &Image, index: u64) -> Result<LogId> {
    let epoch = image.last_epoch();
    let last_id = log_id(u64::try_from(epoch).context("a snapshot of a negative epoch")?, index);
    let state = AppliedState {
        last_applied_id: Some(last_id),
        image: image.clone(),
        ..AppliedState::default()
    };
    snapshot::write_first_snapshot(directory, &state)?;
    Ok(last_id)
}

/// Writes all entries and returns the id of the last one.
fn write_entries(
    contents: &LogStoreContents,
    entries: impl Iterator<Item = Result<LogEntry>>,
) -> Result<LogId> {
    let mut group = contents.database.batch();
    let mut bytes = 0;
    let mut last_id = log_id(0, 0);
    for entry in entries {
        let entry = entry?;
        let encoded_entry = raft_values::encode_entry(&entry);
        (bytes, last_id) = (bytes + encoded_entry.len(), entry.log_id);
        group.insert(
            &contents.entries_keyspace,
            store_layout::log_key(last_id.index),
            encoded_entry,
        );
        if bytes >= GROUP_BYTES_MAX {
            commit_batch(group).context("cannot write to the store")?;
            (group, bytes) = (contents.database.batch(), 0);
        }
    }
    commit_batch(group).context("cannot write to the store")?;
    Ok(last_id)
}
