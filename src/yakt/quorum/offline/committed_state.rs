//! The store of a stopped node: what it knows to be committed, without Raft and without a vote.
//!
//! `accept_loss` lets the only member of a quorum continue although acknowledged entries are missing. With several
//! members the others add the node again instead.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use futures::stream;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use tokio::sync::mpsc;

use crate::feed::PublishedState;
use crate::quorum::apply::committed_log_reader::StoredLogHistory;
use crate::quorum::apply::images_awaiting_commit::ProposedImages;
use crate::quorum::apply::leader_barrier::Leadership;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::log::open_store::{LogStore, LogStoreContents};
use crate::quorum::log::quorum_state;
use crate::quorum::log::quorum_state::{HardState, QuorumState};
use crate::quorum::openraft_types::{LogId, Membership, Vote, raft_node_id};
use crate::quorum::publisher::Publisher;
use crate::quorum::snapshot;
use crate::quorum::start::open_store;
use yakt_core::base::ids::Uuid;
use yakt_core::base::time_and_random::Clock;
use yakt_core::settings::Settings;

/// Maximum number of elections that a copy is assumed to lack.
const TERMS_TO_SKIP: u64 = 1_000;
/// Number of entries that are applied at once.
const ENTRIES_MAX: u64 = 4_096;

/// An open store. No other process can open it until [`OfflineStore::close`].
pub(crate) struct OfflineStore {
    published_state: Arc<PublishedState>,
    state_machine: StateMachine,
    store: LogStore,
}

impl OfflineStore {
    /// Opens the store of the metadata directory and applies all entries that are known to be committed.
    /// Errors are messages for the operator, as in [`super::super::Quorum::start`].
    pub(crate) async fn open(settings: &Settings, clock: Arc<dyn Clock>) -> Result<Self> {
        let fault = FaultHandler::new();
        let publisher = Publisher::new(PublishedState::default());
        let (events, _receiver) = mpsc::unbounded_channel();
        let node_id = raft_node_id(settings.node_id);
        let leadership = Leadership::new(node_id, Arc::clone(&clock), publisher.clone(), events);
        let (store, snapshots) = open_store(settings, &clock, &publisher, &fault).await?;
        let newest_snapshot = snapshots.open_newest()?;
        let history =
            StoredLogHistory::new(store.entries_keyspace.clone(), snapshots.retained_states());
        let proposed_images = ProposedImages::default();
        let mut state_machine = StateMachine::new(
            proposed_images,
            publisher.clone(),
            leadership,
            snapshots,
            history,
            fault,
        );
        let mut next_index = 0;
        if let Some(newest_snapshot) = newest_snapshot {
            next_index = newest_snapshot.meta.last_log_id.map_or(0, |last_id| last_id.index + 1);
            state_machine.install_snapshot(&newest_snapshot.meta, newest_snapshot.snapshot).await?;
        }
        let committed_id = store.log.clone().read_committed().await?;
        apply_entries(&mut state_machine, &store, next_index, committed_id).await?;
        Ok(Self { published_state: publisher.current_state(), state_machine, store })
    }

    /// Takes a snapshot, so that the next start has no entries to apply; not while a metadata transaction is
    /// open.
    pub(crate) async fn take_snapshot(&mut self) -> Result<()> {
        if let Some(mut builder) = self.state_machine.try_create_snapshot_builder(true).await {
            builder.build_snapshot().await?;
        }
        Ok(())
    }

    /// The committed image, log and snapshots.
    pub(crate) fn published(&self) -> &PublishedState {
        &self.published_state
    }

    /// Closes the store, so that others can open it. Blocks.
    pub(crate) fn close(self) {
        drop((self.published_state, self.state_machine));
        self.store.close();
    }
}

/// Lets this node continue with its store although its hard state is ahead, and resets the hard state.
/// Allowed only for the only member of a quorum; with several members the others add the node again. Damaged
/// data is still refused. Blocks, and returns a message for the operator.
pub(crate) fn accept_loss(settings: &Settings) -> Result<String> {
    let directory = &settings.metadata_log_dir;
    let node = settings.node_id.0;
    let (contents, membership) = read_store(settings)?;
    let own_member = membership.get_node(&raft_node_id(settings.node_id));
    let is_only_member = membership.nodes().count() == 1;
    ensure!(
        is_only_member
            && own_member.is_some_and(
                |own_member| own_member.matches_directory(settings.identity.directory_id)
            ),
        "{} does not show that node {node} is the only controller, so it must not continue without \
         its votes and entries. {}",
        directory.display(),
        quorum_state::REJOIN_ADVICE
    );
    // No term may be used twice, since brokers identify records by it. A copy may lack some terms.
    let vote = quorum_state::latest_vote(directory, contents.log_state.vote);
    let vote =
        vote.map(|vote| Vote::new(vote.leader_id.term + TERMS_TO_SKIP, vote.leader_id.voted_for));
    if let Some(vote) = vote {
        contents.save_vote(vote)?;
    }
    QuorumState::create(directory, HardState { vote, committed_id: None })?;
    let end = contents.log_state.last_id.map_or(0, |last_id| last_id.index);
    Ok(format!(
        "Node {node} continues with its log, which ends at entry {end}. Start the node. Brokers \
         with later records cannot register, and keep their data: stop each and run `yakt \
         let-go` on its host."
    ))
}

/// Whether this node has neither voted nor received an entry. Blocks.
pub(crate) fn is_empty(settings: &Settings) -> Result<bool> {
    let (contents, _) = read_store(settings)?;
    let hard_state = quorum_state::latest_vote(&settings.metadata_log_dir, contents.log_state.vote);
    Ok(hard_state.is_none_or(|vote| vote.leader_id.term == 0)
        && contents.log_state.last_id.is_none())
}

/// The directory id of this node in the membership, if its log can be read and contains it. Blocks.
pub(crate) fn known_directory(settings: &Settings) -> Option<Uuid> {
    let (_, membership) = read_store(settings).ok()?;
    let own_member = membership.get_node(&raft_node_id(settings.node_id))?;
    Some(own_member.directory_id).filter(|id| !id.is_nil())
}

/// The store and its newest membership.
fn read_store(settings: &Settings) -> Result<(LogStoreContents, Membership)> {
    let directory = &settings.metadata_log_dir;
    let snapshot = snapshot::newest_snapshot_meta(directory)?.unwrap_or_default();
    let contents = LogStoreContents::open(directory, snapshot.last_log_id, settings.log_format)?;
    let snapshot_membership = snapshot.last_membership.membership();
    let membership = contents.membership.clone().unwrap_or_else(|| snapshot_membership.clone());
    Ok((contents, membership))
}

/// Applies the entries from this one up to `last`.
async fn apply_entries(
    state_machine: &mut StateMachine,
    store: &LogStore,
    mut next_index: u64,
    last_id: Option<LogId>,
) -> Result<()> {
    let mut log = store.log.clone();
    let end = last_id.map_or(0, |last_id| last_id.index + 1);
    while next_index < end {
        let chunk_end = end.min(next_index + ENTRIES_MAX);
        let entries = log.try_get_log_entries(next_index..chunk_end).await?;
        let last_index = entries.last().context("a committed entry is missing")?.log_id.index;
        let entries = entries.into_iter().map(|entry| Ok((entry, None)));
        state_machine.apply(stream::iter(entries)).await?;
        next_index = last_index + 1;
    }
    Ok(())
}
