//! What a damaged disk may do to the store: it is refused, or nothing is missing. Never anything
//! between. And a random walk against a model that does not know a disk.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage, RaftSnapshotBuilder};
use openraft::type_config::TypeConfigExt;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::applied_state::AppliedState;
use super::encoding::log_format_version;
use super::log::quorum_state::{self, QuorumState};
use super::log::raft_log_storage;
use super::openraft_types::{
    BatchEntry, EntryPayload, LogEntry, LogId, Member, Membership, Vote, log_id,
};
use super::snapshot::SnapshotStore;
use super::*;
use crate::feed::PublishedState;
use yakt_core::base::time_and_random::ManualClock;
use yakt_core::image::Image;
use yakt_core::rules::test_cluster::TestCluster;
use yakt_core::settings::NodeIdentity;

const ENTRIES: u64 = 60;

fn log_entry(term: u64, index: u64) -> LogEntry {
    let change = BatchEntry {
        format: log_format_version::OLDEST,
        run: 1,
        origins: Bytes::new(),
        sessionless: Bytes::new(),
        batch: Bytes::from(vec![index as u8 ^ 0x5a; 3_000]),
    };
    LogEntry { log_id: log_id(term, index), payload: EntryPayload::Normal(change) }
}

/// `purged_id`: what is gone is in a snapshot.
fn open_store(
    directory: &Path,
    cache_bytes_max: usize,
    purged_id: Option<LogId>,
) -> Result<LogStore> {
    LogStore::open(
        directory,
        purged_id,
        log_format_version::OLDEST,
        cache_bytes_max,
        FaultHandler::new(),
    )
}

async fn append_entries(log: &mut raft_log_storage::RaftLog, entries: Vec<LogEntry>) {
    let (flush_sender, durable) = TypeConfig::oneshot();
    log.append(entries, IOFlushed::signal(flush_sender)).await.unwrap();
    durable.await.unwrap().unwrap();
}

/// A store with [`ENTRIES`] entries, each synced and committed, closed in good order.
async fn intact_store() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let mut log = store.log.clone();
    log.save_vote(&Vote::new_committed(3, 1)).await.unwrap();
    for index in 0..ENTRIES {
        append_entries(&mut log, vec![log_entry(3, index)]).await;
        log.save_committed(Some(log_id(3, index))).await.unwrap();
    }
    drop(log);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    directory
}

fn journal_path(directory: &Path) -> PathBuf {
    let files = fs::read_dir(directory.join(STORE_DIR)).unwrap();
    let is_journal = |path: &PathBuf| path.extension().is_some_and(|name| name == "jnl");
    files.map(|file| file.unwrap().path()).find(is_journal).unwrap()
}

/// Where the bytes of an entry's batch begin in the journal.
fn entry_position(journal: &[u8], index: u64) -> usize {
    let pattern = vec![index as u8 ^ 0x5a; 3_000];
    journal.windows(pattern.len()).position(|window| window == pattern).unwrap()
}

/// Damages a sound store, and expects a refusal that says what is lost, also when it is tried again.
async fn assert_damage_rejected(case: &str, damage: impl FnOnce(&Path, &[u8])) {
    let directory = intact_store().await;
    let journal = journal_path(directory.path());
    let bytes = fs::read(&journal).unwrap();
    damage(&journal, &bytes);
    for _ in 0..2 {
        let reopen_result = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None);
        let Err(error) = reopen_result else {
            panic!("{case}: the store opens as if nothing were")
        };
        let message = format!("{error:#}");
        assert!(message.contains(directory.path().to_str().unwrap()), "{case}: {message}");
        assert!(message.contains("To let this node rejoin"), "{case}: {message}");
    }
}

fn zero_range(journal: &Path, from: usize, length: usize) {
    let file = File::options().write(true).open(journal).unwrap();
    file.write_all_at(&vec![0; length], from as u64).unwrap();
}

fn truncate_journal(journal: &Path, position: usize) {
    File::options().write(true).open(journal).unwrap().set_len(position as u64).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn intact_store_opens() {
    let directory = intact_store().await;
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    assert_eq!(store.log.last_log_id(), Some(log_id(3, ENTRIES - 1)));
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
}

/// A power loss at the very first start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unfinished_store_is_recreated() {
    let directory = tempfile::tempdir().unwrap();
    let unfinished_dir = directory.path().join("raft.tmp");
    fs::create_dir_all(unfinished_dir.join("keyspaces/1")).unwrap();
    fs::write(unfinished_dir.join("0.jnl"), [0; 10]).unwrap();
    fs::write(directory.path().join("quorum-state.tmp"), "").unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    let files = fs::read_dir(directory.path()).unwrap();
    let mut files: Vec<_> = files.map(|entry| entry.unwrap().file_name()).collect();
    files.sort();
    assert_eq!(files, ["quorum-state", "raft"]);
}

#[test]
fn store_without_format_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    drop(fjall::Database::builder(directory.path().join(STORE_DIR)).open().unwrap());
    let error =
        open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).err().unwrap();
    assert!(format!("{error:#}").contains("has no format version"), "{error:#}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_loss_of_synced_entries_is_refused() {
    let last_index = ENTRIES - 1;
    assert_damage_rejected("the end of the last batch is cut off", |journal, bytes| {
        truncate_journal(journal, entry_position(bytes, last_index) + 3_000);
    })
    .await;
    assert_damage_rejected("the last batch is torn", |journal, bytes| {
        truncate_journal(journal, entry_position(bytes, last_index) + 100)
    })
    .await;
    assert_damage_rejected("a hole in the last batch", |journal, bytes| {
        zero_range(journal, entry_position(bytes, last_index) + 100, 512);
    })
    .await;
    assert_damage_rejected("the last batch but one is zeroed", |journal, bytes| {
        let (from, to) = (entry_position(bytes, last_index - 1), entry_position(bytes, last_index));
        zero_range(journal, from - 60, to - from - 20);
    })
    .await;
    assert_damage_rejected("one bit in the middle", |journal, bytes| {
        let position = entry_position(bytes, ENTRIES / 2) + 1_000;
        let file = File::options().write(true).open(journal).unwrap();
        file.write_all_at(&[bytes[position] ^ 1], position as u64).unwrap();
    })
    .await;
    assert_damage_rejected("a page in the middle is zeroed", |journal, bytes| {
        zero_range(journal, entry_position(bytes, ENTRIES / 2) / 4096 * 4096, 4096);
    })
    .await;
    assert_damage_rejected("the head of a batch in the middle is zeroed", |journal, bytes| {
        zero_range(journal, entry_position(bytes, ENTRIES / 2) - 40, 30);
    })
    .await;
    assert_damage_rejected("the journal is cut in the middle", |journal, bytes| {
        truncate_journal(journal, entry_position(bytes, ENTRIES / 2));
    })
    .await;
    assert_damage_rejected("the journal is missing", |journal, _| {
        fs::remove_file(journal).unwrap()
    })
    .await;
    assert_damage_rejected("the whole database is missing", |journal, _| {
        fs::remove_dir_all(journal.parent().unwrap()).unwrap();
    })
    .await;
    assert_damage_rejected("a given vote is missing", |journal, _| {
        let directory = journal.parent().and_then(Path::parent).unwrap();
        fs::remove_file(directory.join(quorum_state::FILE)).unwrap();
    })
    .await;
}

/// A copy of the log that was taken earlier than the one of `quorum-state`; then the loss of that file alone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accept_loss_is_allowed_only_in_single_node_quorum() {
    for (members, is_allowed) in [(1..=1, true), (1..=2, false)] {
        let directory = tempfile::tempdir().unwrap();
        let member = Member { directory_id: Uuid::from_u128(7), endpoints: Vec::new() };
        let settings = Settings {
            identity: NodeIdentity { directory_id: member.directory_id, ..NodeIdentity::default() },
            node_id: BrokerId(1),
            metadata_log_dir: directory.path().to_owned(),
            ..Settings::default()
        };
        let members: BTreeMap<_, _> = members.map(|id| (id, member.clone())).collect();
        let membership = Membership::new(vec![BTreeSet::from([1])], members).unwrap();
        let payload = EntryPayload::Membership(membership);
        let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
        let mut log = store.log.clone();
        log.save_vote(&Vote::new_committed(3, 1)).await.unwrap();
        append_entries(&mut log, vec![LogEntry { log_id: log_id(3, 0), payload }, log_entry(3, 1)])
            .await;
        drop(log);
        tokio::task::spawn_blocking(|| store.close()).await.unwrap();
        let mut hard_state = QuorumState::open(directory.path()).unwrap();
        hard_state.save_vote(Vote::new(9, 1)).unwrap();
        hard_state.raise_watermark(log_id(3, 5)).unwrap();

        for is_lost in [false, true] {
            if is_lost {
                fs::remove_file(directory.path().join(quorum_state::FILE)).unwrap();
            }
            let error = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None)
                .err()
                .unwrap();
            assert!(format!("{error:#}").contains("yakt accept-loss"), "{error:#}");
            assert_eq!(accept_loss(&settings).is_ok(), is_allowed);
            let result = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None);
            assert_eq!(result.is_ok(), is_allowed);
            if let Ok(store) = result {
                let vote = store.log.clone().read_vote().await.unwrap();
                assert!(vote > Some(Vote::new(9, 1)), "a term may come a second time");
                tokio::task::spawn_blocking(|| store.close()).await.unwrap();
            }
        }
    }
}

/// Entries that were written out of the journal into a table, of which a bit is flipped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_table_is_rejected() {
    let directory = intact_store().await;
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let flush = move || {
        store.entries_keyspace.rotate_memtable_and_wait().unwrap();
        store.close();
    };
    tokio::task::spawn_blocking(flush).await.unwrap();
    let tables = files_below(&directory.path().join(STORE_DIR).join("keyspaces"));
    let pattern = vec![(ENTRIES / 2) as u8 ^ 0x5a; 3_000];
    let location = tables.iter().find_map(|path| {
        let bytes = fs::read(path).unwrap();
        let position = bytes.windows(3_000).position(|window| window == pattern)?;
        Some((path, position))
    });
    let (table, position) = location.expect("the entries are in a table");
    let file = File::options().write(true).open(table).unwrap();
    file.write_all_at(&[pattern[0] ^ 1], position as u64 + 1_000).unwrap();
    let error = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).err();
    let message = format!("{:#}", error.expect("the store opens as if nothing were"));
    for part in [directory.path().to_str().unwrap(), "To let this node rejoin"] {
        assert!(message.contains(part), "{message}");
    }
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let files = paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] });
    files.collect()
}

/// A group whose sync the power loss overtook, with a sector missing in its middle: nobody was promised
/// anything of it, and the node goes on without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn torn_unsynced_batch_is_truncated() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let mut log = store.log.clone();
    log.save_vote(&Vote::new_committed(3, 1)).await.unwrap();
    for index in 0..ENTRIES {
        append_entries(&mut log, vec![log_entry(3, index)]).await;
        // The last one is not known to be committed.
        let committed_id = log_id(3, index.min(ENTRIES - 2));
        log.save_committed(Some(committed_id)).await.unwrap();
    }
    drop(log);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    let journal = journal_path(directory.path());
    let bytes = fs::read(&journal).unwrap();
    zero_range(&journal, entry_position(&bytes, ENTRIES - 1) + 1_000, 512);

    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    assert_eq!(store.log.last_log_id(), Some(log_id(3, ENTRIES - 2)));
    // What comes behind it stays.
    let mut log = store.log.clone();
    append_entries(&mut log, vec![log_entry(4, ENTRIES - 1)]).await;
    drop(log);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    assert_eq!(store.log.last_log_id(), Some(log_id(4, ENTRIES - 1)));
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
}

/// Upkeep may have begun with an older snapshot than the one that is installed meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_of_retained_history_never_decreases() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let clock = Arc::new(ManualClock::default());
    let snapshots = SnapshotStore::open(directory.path(), clock, FaultHandler::new()).unwrap();
    let publisher = Publisher::new(PublishedState::default());
    snapshots.attach_log(store.log.clone(), store.history_floor, publisher).unwrap();
    for floor in [10, 5] {
        snapshots.raise_history_floor(floor).await.unwrap();
        assert_eq!(snapshots.history_floor(), 10);
    }
    drop(snapshots);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    assert_eq!(store.history_floor, 10);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
}

/// Log retention raises the floor while a snapshot is written, whose offset index still begins at offset 0.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_snapshot_keeps_the_snapshot_at_the_history_floor() {
    for floor in [0, 10, 20] {
        let directory = tempfile::tempdir().unwrap();
        let clock = Arc::new(ManualClock::default());
        let snapshots = SnapshotStore::open(directory.path(), clock, FaultHandler::new()).unwrap();
        let mut end_offsets = Vec::new();
        for (brokers, index) in [(1, 9), (2, 19), (3, 29), (4, 39)] {
            let image = TestCluster::new().with_brokers(brokers).image;
            end_offsets.push(image.end_offset());
            let last_applied_id = Some(log_id(1, index));
            let state = AppliedState { last_applied_id, image, ..AppliedState::default() };
            let mut builder = snapshots.snapshot_builder(state);
            if index + 1 == floor + 20 {
                snapshots.raise_history_floor(floor).await.unwrap();
            }
            builder.build_snapshot().await.unwrap();
        }
        let first_kept = snapshots.retained_states().oldest_end_offset(0).unwrap();
        assert_eq!(first_kept, end_offsets[if floor == 0 { 2 } else { floor as usize / 10 - 1 }]);
    }
}

/// A node that died when it had installed a snapshot, and not yet removed its own older one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_before_log_gap_is_not_served() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let open_snapshots = |history_floor| {
        let clock = Arc::new(ManualClock::default());
        let snapshots = SnapshotStore::open(directory.path(), clock, FaultHandler::new()).unwrap();
        let publisher = Publisher::new(PublishedState::default());
        snapshots.attach_log(store.log.clone(), history_floor, publisher.clone()).unwrap();
        let published_state = publisher.current_state();
        let ends = published_state
            .snapshots
            .iter()
            .map(|snapshot| snapshot.id().end_offset)
            .collect::<Vec<_>>();
        (snapshots, ends)
    };
    let (snapshots, _) = open_snapshots(0);
    let images = [1, 2].map(|brokers| TestCluster::new().with_brokers(brokers).image);
    let [old_end, new_end] = images.each_ref().map(Image::end_offset);
    for (index, image) in [9, 99].into_iter().zip(images) {
        let state = AppliedState {
            last_applied_id: Some(log_id(1, index)),
            image,
            ..AppliedState::default()
        };
        snapshots.snapshot_builder(state).build_snapshot().await.unwrap();
    }
    assert_eq!(open_snapshots(10).1, [old_end, new_end]);
    assert_eq!(open_snapshots(100).1, [new_end]);
    assert_eq!(open_snapshots(0).1, [new_end], "its files are gone, too");
    drop(snapshots);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
}

/// Raft applies entries that are still on their way to the disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_waits_for_log_sync() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let clock = Arc::new(ManualClock::default());
    let snapshots = SnapshotStore::open(directory.path(), clock, FaultHandler::new()).unwrap();
    let publisher = Publisher::new(PublishedState::default());
    snapshots.attach_log(store.log.clone(), store.history_floor, publisher).unwrap();
    let take_snapshot = |index| {
        let image = TestCluster::new().with_brokers(1).image;
        let state = AppliedState {
            last_applied_id: Some(log_id(1, index)),
            image,
            ..AppliedState::default()
        };
        let mut builder = snapshots.snapshot_builder(state);
        async move { builder.build_snapshot().await.is_ok() }
    };
    assert!(take_snapshot(1).await);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    assert!(!take_snapshot(2).await, "nothing is written to the log any more");
    assert_eq!(snapshots.last_log_id(), Some(log_id(1, 1)));
}

/// A node that took a snapshot and died before the entries below it were synced.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_starts_after_log_gap() {
    let directory = intact_store().await;
    let [in_log, after_gap, newer_index] = [ENTRIES - 1, ENTRIES + 5, ENTRIES + 6];
    for (snapshot, floor) in [(in_log, 0), (after_gap, newer_index), (newer_index, newer_index)] {
        let snapshot = log_id(3, snapshot);
        let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, Some(snapshot))
            .unwrap();
        assert_eq!(store.history_floor, floor, "{snapshot}");
        if snapshot.index == after_gap {
            let mut log = store.log.clone();
            log.purge(snapshot).await.unwrap();
            append_entries(&mut log, vec![log_entry(3, newer_index)]).await;
        }
        tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    }
}

/// What the store must say, by a model that is a vector.
#[derive(Default)]
struct Model {
    entries: Vec<(u64, u64)>,
    purged_id: Option<LogId>,
    committed_id: Option<LogId>,
    vote: Option<Vote>,
}

impl Model {
    fn last_log_id(&self) -> Option<LogId> {
        self.entries.last().map(|(term, index)| log_id(*term, *index)).or(self.purged_id)
    }
    fn next_index(&self) -> u64 {
        self.last_log_id().map_or(0, |last_id| last_id.index + 1)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_operations_with_restarts_match_model() {
    for (seed, cache_bytes_max) in
        [(1, raft_log_storage::CACHE_BYTES_MAX), (2, 0), (3, 8_000), (4, 0)]
    {
        run_random_operations(seed, cache_bytes_max).await;
    }
}

async fn run_random_operations(seed: u64, cache_bytes_max: usize) {
    let directory = tempfile::tempdir().unwrap();
    let mut random = SmallRng::seed_from_u64(seed);
    let mut model = Model::default();
    let mut term = 1;
    let mut store = open_store(directory.path(), cache_bytes_max, None).unwrap();
    for step in 0..150 {
        let mut log = store.log.clone();
        match random.random_range(0..10) {
            0..5 => {
                let count = random.random_range(1..5);
                let entries: Vec<_> = (model.next_index()..)
                    .take(count)
                    .map(|index| log_entry(term, index))
                    .collect();
                model.entries.extend(entries.iter().map(|entry| (term, entry.log_id.index)));
                append_entries(&mut log, entries).await;
            }
            5 => {
                // Only what is not committed may be cut.
                let floor = model.committed_id.max(model.purged_id).map_or(0, |id| id.index + 1);
                let keep = random.random_range(floor..=model.next_index().max(floor));
                model.entries.retain(|(_, index)| *index < keep);
                log.truncate_after(model.last_log_id()).await.unwrap();
                term += 1;
            }
            6 => {
                model.committed_id = model.last_log_id().max(model.committed_id);
                log.save_committed(model.committed_id).await.unwrap();
            }
            7 => {
                if let Some(upto) = model.committed_id {
                    model.entries.retain(|(_, index)| *index > upto.index);
                    model.purged_id = model.purged_id.max(Some(upto));
                    log.purge(upto).await.unwrap();
                }
            }
            8 => {
                term += 1;
                model.vote = Some(Vote::new(term, seed));
                log.save_vote(&Vote::new(term, seed)).await.unwrap();
            }
            _ => {
                drop(log);
                tokio::task::spawn_blocking(|| store.close()).await.unwrap();
                store = open_store(directory.path(), cache_bytes_max, model.purged_id).unwrap();
            }
        }
        assert_matches_model(&mut store.log.clone(), &model, &format!("seed {seed}, step {step}"))
            .await;
    }
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
}

async fn assert_matches_model(log: &mut raft_log_storage::RaftLog, model: &Model, context: &str) {
    let state = log.get_log_state().await.unwrap();
    assert_eq!(state.last_log_id, model.last_log_id(), "{context}");
    assert_eq!(state.last_purged_log_id, model.purged_id, "{context}");
    assert_eq!(log.read_vote().await.unwrap(), model.vote, "{context}");
    assert_eq!(log.read_committed().await.unwrap(), model.committed_id, "{context}");
    let entries = log.try_get_log_entries(..).await.unwrap();
    let actual: Vec<_> = entries
        .iter()
        .map(|entry| (openraft_types::log_term(&entry.log_id), entry.log_id.index))
        .collect();
    assert_eq!(actual, model.entries, "{context}");
    assert!(entries.iter().all(|stored_entry| *stored_entry
        == log_entry(openraft_types::log_term(&stored_entry.log_id), stored_entry.log_id.index)));
}
