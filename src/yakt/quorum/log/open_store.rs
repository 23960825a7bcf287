//! Opens the store: hard state, database, and all checks that come before the first vote.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use fjall::{Database, Keyspace};

use super::group_commit::StoreOperation;
use super::journal_repair;
use super::quorum_state::{self, QuorumState};
use super::raft_log_storage::{RaftLog, StoredLogState};
use super::store_layout;
use super::writer::{LogWriter, commit_batch};
use crate::quorum::encoding::log_format_version;
use crate::quorum::encoding::log_format_version::{LogFormatVersion, NewerFormatError};
use crate::quorum::encoding::raft_values;
use crate::quorum::fault_handler::FaultHandler;
use crate::quorum::openraft_types::{EntryPayload, LogId, Membership, Vote};
use crate::system::environment::ThreadHandle;
use crate::system::sockets::open_files::OpenFileBudget;
use yakt_core::base::files::{rename_file, sync_directory, sync_tree, temp_path};

/// Block cache of the database. It allocates memory only as needed.
const BLOCK_CACHE_BYTES: u64 = 8 * 1024 * 1024;
/// Maximum size of the journal, which a restart has to replay.
const JOURNAL_BYTES_MAX: u64 = 128 * 1024 * 1024;
/// fjall can hang with a single worker thread (its issue 257). The first one passes compactions to the others
/// through their common queue. If there is only one other thread and it is busy, the first one spins.
const WORKER_THREADS: usize = 3;

/// The content of a store. It is consistent, but not yet compared with the hard state.
pub(crate) struct LogStoreContents {
    pub(crate) database: Database,
    pub(crate) entries_keyspace: Keyspace,
    pub(crate) meta_keyspace: Keyspace,
    pub(crate) log_state: StoredLogState,
    /// History begins at this entry, according to the store.
    history_floor: u64,
    /// The newest membership after the snapshot.
    pub(crate) membership: Option<Membership>,
}

impl LogStoreContents {
    /// Opens or creates the store in `directory`. Entries after `snapshot` (the last entry in the newest
    /// valid snapshot) are read and checked one by one. An entry of a format above `newest_format` is an error.
    pub(crate) fn open(
        directory: &Path,
        snapshot: Option<LogId>,
        newest_format: u8,
    ) -> Result<Self> {
        let path = directory.join(store_layout::STORE_DIR);
        let (database, entries, meta) = open_database(&path, newest_format)?;
        let history_floor = read_history_floor(&meta)?;
        let mut log_state = read_state(&entries, &meta)?;
        let membership = extend_log_into_history(&mut log_state, snapshot, history_floor)
            .and_then(|()| verify_entries(&entries, &log_state, snapshot))
            .with_context(|| path.display().to_string())?;
        Ok(Self {
            database,
            entries_keyspace: entries,
            meta_keyspace: meta,
            log_state,
            history_floor,
            membership,
        })
    }

    /// Writes the vote of a node that is not running.
    pub(crate) fn save_vote(&self, vote: Vote) -> Result<()> {
        let mut batch = self.database.batch();
        batch.insert(&self.meta_keyspace, store_layout::META_VOTE, raft_values::encode_vote(&vote));
        commit_batch(batch).context("cannot write to the store")
    }

    /// Where history begins. It is later than stored if the newest snapshot survived a crash that unsynced
    /// entries before it did not survive.
    pub(crate) fn history_floor(&self, snapshot: Option<LogId>) -> Result<u64> {
        let Some(last_id) = snapshot.filter(|last_id| self.history_floor <= last_id.index) else {
            return Ok(self.history_floor);
        };
        let has_entry = self.entries_keyspace.contains_key(store_layout::log_key(last_id.index));
        let has_entry = has_entry.context("cannot read the log")?;
        Ok(if has_entry { self.history_floor } else { last_id.index + 1 })
    }

    /// Stores where history begins, before newer entries can hide a gap. Durable when this returns.
    fn raise_history_floor(&self, floor: u64) -> Result<()> {
        if floor > self.history_floor {
            tracing::warn!("entries before {floor} are missing in the log: history begins there");
            let mut batch = self.database.batch();
            batch.insert(
                &self.meta_keyspace,
                store_layout::META_HISTORY_FLOOR,
                store_layout::log_key(floor),
            );
            commit_batch(batch).context("cannot write to the store")?;
        }
        Ok(())
    }
}

/// The open store. No other process can open it until [`LogStore::close`].
pub(crate) struct LogStore {
    pub(crate) log: RaftLog,
    pub(crate) entries_keyspace: Keyspace,
    pub(crate) meta_keyspace: Keyspace,
    pub(crate) history_floor: u64,
    writer_thread: ThreadHandle,
}

impl LogStore {
    /// Opens or creates the store in `directory`, as [`LogStoreContents::open`] does, and compares it with
    /// the hard state. Blocks. Errors are messages for the operator.
    pub(crate) fn open(
        directory: &Path,
        snapshot: Option<LogId>,
        newest_format: u8,
        cache_bytes_max: usize,
        fault: FaultHandler,
    ) -> Result<Self> {
        fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        let path = directory.join(store_layout::STORE_DIR);
        let had_quorum_state = directory.join(quorum_state::FILE).exists();
        let contents = LogStoreContents::open(directory, snapshot, newest_format)?;
        let log_state = contents.log_state.clone();
        ensure!(
            had_quorum_state || (log_state.vote.is_none() && log_state.last_id.is_none()),
            "{} holds a log, but {} beside it, which holds the vote of this node, is missing. {}",
            path.display(),
            quorum_state::FILE,
            quorum_state::REJOIN_ADVICE
        );
        // The file is created only now, so that a second start is refused like the first one.
        let state = QuorumState::open(directory)?;
        quorum_state::check_store_is_current(
            &state.hard_state(),
            log_state.vote,
            log_state.last_id,
        )
        .with_context(|| path.display().to_string())?;
        let history_floor = contents.history_floor(snapshot)?;
        contents.raise_history_floor(history_floor)?;
        let LogStoreContents { database, entries_keyspace: entries, meta_keyspace: meta, .. } =
            contents;
        let (writer, thread) = LogWriter::start(
            database,
            entries.clone(),
            meta.clone(),
            state,
            log_state.committed_id,
            fault,
        )?;
        let log_format = LogFormatVersion::new(newest_format, log_state.format_version);
        let log = RaftLog::new(entries.clone(), writer, log_state, log_format, cache_bytes_max);
        Ok(Self {
            log,
            entries_keyspace: entries,
            meta_keyspace: meta,
            history_floor,
            writer_thread: thread,
        })
    }

    /// Syncs everything and ends the thread. Blocks.
    pub(crate) fn close(self) {
        self.log.writer().send(StoreOperation::Stop);
        if self.writer_thread.join().is_err() {
            tracing::error!("the thread that writes the log panicked");
        }
    }
}

fn open_fjall(path: &Path) -> fjall::Result<(Database, Keyspace, Keyspace)> {
    let database = Database::builder(path)
        .cache_size(BLOCK_CACHE_BYTES)
        .max_journaling_size(JOURNAL_BYTES_MAX)
        .max_cached_files(Some(OpenFileBudget::of_process().store_tables))
        .worker_threads(WORKER_THREADS)
        .open()?;
    let entries = database.keyspace(store_layout::LOG, store_layout::log_options)?;
    let meta = database.keyspace(store_layout::META, store_layout::meta_options)?;
    Ok((database, entries, meta))
}

/// Creates an empty store. fjall needs many steps for that and cannot open a store if it crashed between two
/// of them. So the store gets its name when it is complete on the disk.
fn create_database(path: &Path) -> Result<()> {
    let temp = temp_path(path);
    let create = || -> Result<()> {
        if temp.exists() {
            fs::remove_dir_all(&temp)?;
        }
        let (database, _entries, meta) = open_fjall(&temp)?;
        let mut batch = database.batch();
        batch.insert(&meta, store_layout::META_FORMAT, [log_format_version::OLDEST]);
        batch.commit()?;
        Ok(())
    };
    create().with_context(|| format!("cannot create the store {}", temp.display()))?;
    sync_tree(&temp)?;
    rename_file(&temp, path)?;
    sync_directory(path.parent().unwrap_or(path))
}

pub(super) fn open_database(
    path: &Path,
    newest_format: u8,
) -> Result<(Database, Keyspace, Keyspace)> {
    if !path.exists() {
        create_database(path)?;
    }
    let try_open = || open_fjall(path);
    let result = match try_open() {
        Err(fjall::Error::JournalRecovery(_)) if journal_repair::truncate_torn_tail(path)? => {
            try_open()
        }
        result => result,
    };
    let (database, entries, meta) = match result {
        Ok(handles) => handles,
        Err(fjall::Error::Locked) => {
            bail!("the store {} is in use by another process", path.display())
        }
        Err(error) => bail!(
            "cannot open the store {}: {error}. If its disk lost or damaged data: {}",
            path.display(),
            quorum_state::REJOIN_ADVICE
        ),
    };
    let format = meta.get(store_layout::META_FORMAT).context("cannot read the store")?;
    match format.as_deref() {
        Some([format @ log_format_version::OLDEST..=u8::MAX]) => {
            NewerFormatError::check_format(
                format!("the store {}", path.display()),
                *format,
                newest_format,
            )?;
        }
        None => {
            bail!(
                "the store {} has no format version. {}",
                path.display(),
                quorum_state::REJOIN_ADVICE
            )
        }
        Some(invalid_version) => bail!(
            "the store {} has an invalid format version, {invalid_version:?}. {}",
            path.display(),
            quorum_state::REJOIN_ADVICE
        ),
    }
    Ok((database, entries, meta))
}

fn read_state(entries: &Keyspace, meta: &Keyspace) -> Result<StoredLogState> {
    let read_meta = |key| meta.get(key).context("cannot read the store");
    let vote = read_meta(store_layout::META_VOTE)?
        .map(|bytes| raft_values::decode_vote(&bytes))
        .transpose()?;
    let log_id = |key| -> Result<Option<LogId>> {
        Ok(read_meta(key)?.map(|bytes| raft_values::decode_log_id(&bytes)).transpose()?.flatten())
    };
    let format = read_meta(store_layout::META_FORMAT)?.and_then(|format| format.first().copied());
    let committed_id = log_id(store_layout::META_COMMITTED)?;
    let purged_id = log_id(store_layout::META_PURGED)?;
    let last_stored_id = match entries.last_key_value() {
        None => None,
        Some(item) => {
            let (key, value) = item.into_inner().context("cannot read the end of the log")?;
            let index = store_layout::log_index(&key).context("the log has an invalid key")?;
            Some(raft_values::peek_log_id(index, &value)?)
        }
    };
    // Below the purge mark there may be a tail that was never committed.
    let last_id = last_stored_id
        .filter(|last_id| purged_id.is_none_or(|purged_id| last_id.index > purged_id.index));
    let format_version = format.unwrap_or_default();
    let last_id = last_id.or(purged_id);
    Ok(StoredLogState { vote, committed_id, purged_id, last_id, format_version })
}

/// Raft's purge mark is below the newest snapshot. If that snapshot is damaged or missing, raft starts from
/// an older one, or from the first entry, as long as the entries still exist as history.
fn extend_log_into_history(
    log_state: &mut StoredLogState,
    snapshot: Option<LogId>,
    history_floor: u64,
) -> Result<()> {
    if log_state.purged_id <= snapshot {
        // The log begins at or before the end of the snapshot, as it must.
        return Ok(());
    }
    let first_needed_index = snapshot.map_or(0, |last_id| last_id.index + 1);
    ensure!(
        history_floor <= first_needed_index,
        "no valid snapshot is left that the log continues: entries from {first_needed_index} on are needed, \
         but the log begins at {history_floor}. {}",
        quorum_state::REJOIN_ADVICE
    );
    tracing::warn!(
        "applying the log again from entry {first_needed_index} on, because no newer snapshot is valid"
    );
    log_state.purged_id = snapshot;
    Ok(())
}

fn read_history_floor(meta: &Keyspace) -> Result<u64> {
    let floor = meta.get(store_layout::META_HISTORY_FLOOR).context("cannot read the store")?;
    match floor {
        None => Ok(0),
        Some(bytes) => store_layout::log_index(&bytes).context("the history floor is invalid"),
    }
}

/// Reads every entry after the newest snapshot. None may be missing or damaged. Returns the last membership
/// in them.
fn verify_entries(
    entries: &Keyspace,
    log_state: &StoredLogState,
    snapshot: Option<LogId>,
) -> Result<Option<Membership>> {
    let Some(last_id) = log_state.last_id else {
        // The log is empty.
        return Ok(None);
    };
    let mut membership = None;
    let start = log_state.purged_id.max(snapshot).map_or(0, |id| id.index + 1);
    let mut next_index = start;
    let mut term = 0;
    for item in entries.range(store_layout::log_key(start)..) {
        let (key, value) = item
            .into_inner()
            .with_context(|| format!("cannot read the log. {}", quorum_state::REJOIN_ADVICE))?;
        let index = store_layout::log_index(&key).context("the log has an invalid key")?;
        ensure!(
            index == next_index,
            "entry {next_index} is missing before {index} in the log. {}",
            quorum_state::REJOIN_ADVICE
        );
        let entry = raft_values::decode_entry(index, Bytes::copy_from_slice(&value))
            .with_context(|| format!("the log is damaged. {}", quorum_state::REJOIN_ADVICE))?;
        let entry_term = super::super::openraft_types::log_term(&entry.log_id);
        ensure!(entry_term >= term, "the log is damaged: the term decreases at entry {index}");
        (next_index, term) = (index + 1, entry_term);
        if let EntryPayload::Membership(newer_membership) = entry.payload {
            membership = Some(newer_membership);
        }
    }
    ensure!(
        next_index > last_id.index,
        "entries {next_index} to {} are missing in the log. {}",
        last_id.index,
        quorum_state::REJOIN_ADVICE
    );
    Ok(membership)
}
