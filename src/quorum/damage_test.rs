//! What a damaged disk may do to the store: it is refused, or nothing is missing. Never anything
//! between. And a random walk against a model that does not know a disk.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage, RaftSnapshotBuilder};
use openraft::type_config::TypeConfigExt;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::applied_state::AppliedState;
use super::encoding::log_format_version;
use super::log::quorum_state::{self, QuorumState};
use super::log::{raft_log_storage, store_layout};
use super::openraft_types::{
    BatchEntry, EntryPayload, LogEntry, LogId, Member, Membership, Vote, log_id,
};
use super::snapshot::SnapshotStore;
use super::*;
use crate::feed::PublishedState;
use crate::image::Image;
use crate::rules::test_cluster::TestCluster;
use crate::time_and_random::ManualClock;

const ENTRIES: u64 = 60;

fn entry(term: u64, index: u64) -> LogEntry {
    let change = BatchEntry {
        format: log_format_version::OLDEST,
        run: 1,
        origins: Bytes::new(),
        sessionless: Bytes::new(),
        batch: Bytes::from(vec![index as u8 ^ 0x5a; 3_000]),
    };
    LogEntry { log_id: log_id(term, index), payload: EntryPayload::Normal(change) }
}

/// `purged`: what is gone is in a snapshot.
fn open_store(directory: &Path, cache_bytes_max: usize, purged: Option<LogId>) -> Result<LogStore> {
    LogStore::open(
        directory,
        purged,
        log_format_version::OLDEST,
        cache_bytes_max,
        FaultHandler::new(),
    )
}

async fn append(log: &mut raft_log_storage::RaftLog, entries: Vec<LogEntry>) {
    let (done, durable) = TypeConfig::oneshot();
    log.append(entries, IOFlushed::signal(done)).await.unwrap();
    durable.await.unwrap().unwrap();
}

/// A store with [`ENTRIES`] entries, each synced and committed, closed in good order.
async fn sound_store() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let mut log = store.log.clone();
    log.save_vote(&Vote::new_committed(3, 1)).await.unwrap();
    for index in 0..ENTRIES {
        append(&mut log, vec![entry(3, index)]).await;
        log.save_committed(Some(log_id(3, index))).await.unwrap();
    }
    drop(log);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    directory
}

fn journal(directory: &Path) -> PathBuf {
    let files = fs::read_dir(directory.join(store_layout::STORE_DIR)).unwrap();
    let is_journal = |path: &PathBuf| path.extension().is_some_and(|name| name == "jnl");
    files.map(|file| file.unwrap().path()).find(is_journal).unwrap()
}

/// Where the bytes of an entry's batch begin in the journal.
fn place_of(journal: &[u8], index: u64) -> usize {
    let pattern = vec![index as u8 ^ 0x5a; 3_000];
    journal.windows(pattern.len()).position(|window| window == pattern).unwrap()
}

/// Damages a sound store, and expects a refusal that says what is lost, also when it is tried again.
async fn check(what: &str, damage: impl FnOnce(&Path, &[u8])) {
    let directory = sound_store().await;
    let journal = journal(directory.path());
    let bytes = fs::read(&journal).unwrap();
    damage(&journal, &bytes);
    for _ in 0..2 {
        let reopened = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None);
        let Err(error) = reopened else { panic!("{what}: the store opens as if nothing were") };
        let sentence = format!("{error:#}");
        assert!(sentence.contains(directory.path().to_str().unwrap()), "{what}: {sentence}");
        assert!(sentence.contains("To let this node rejoin"), "{what}: {sentence}");
    }
}

fn zero(journal: &Path, from: usize, length: usize) {
    let file = File::options().write(true).open(journal).unwrap();
    file.write_all_at(&vec![0; length], from as u64).unwrap();
}

fn cut(journal: &Path, at: usize) {
    File::options().write(true).open(journal).unwrap().set_len(at as u64).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sound_store_opens() {
    let directory = sound_store().await;
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    assert_eq!(store.log.last(), Some(log_id(3, ENTRIES - 1)));
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
}

/// A power loss at the very first start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_was_never_finished_is_made_anew() {
    let directory = tempfile::tempdir().unwrap();
    let half = directory.path().join("raft.tmp");
    fs::create_dir_all(half.join("keyspaces/1")).unwrap();
    fs::write(half.join("0.jnl"), [0; 10]).unwrap();
    fs::write(directory.path().join("quorum-state.tmp"), "").unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    let left = fs::read_dir(directory.path()).unwrap();
    let mut left: Vec<_> = left.map(|entry| entry.unwrap().file_name()).collect();
    left.sort();
    assert_eq!(left, ["quorum-state", "raft"]);
}

#[test]
fn a_store_without_its_format_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    drop(fjall::Database::builder(directory.path().join(store_layout::STORE_DIR)).open().unwrap());
    let error =
        open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).err().unwrap();
    assert!(format!("{error:#}").contains("has no format version"), "{error:#}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_loss_of_synced_entries_is_refused() {
    let last = ENTRIES - 1;
    check("the end of the last batch is cut off", |journal, bytes| {
        cut(journal, place_of(bytes, last) + 3_000);
    })
    .await;
    check("the last batch is torn", |journal, bytes| cut(journal, place_of(bytes, last) + 100))
        .await;
    check("a hole in the last batch", |journal, bytes| {
        zero(journal, place_of(bytes, last) + 100, 512);
    })
    .await;
    check("the last batch but one is zeroed", |journal, bytes| {
        let (from, to) = (place_of(bytes, last - 1), place_of(bytes, last));
        zero(journal, from - 60, to - from - 20);
    })
    .await;
    check("one bit in the middle", |journal, bytes| {
        let at = place_of(bytes, ENTRIES / 2) + 1_000;
        let file = File::options().write(true).open(journal).unwrap();
        file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
    })
    .await;
    check("a page in the middle is zeroed", |journal, bytes| {
        zero(journal, place_of(bytes, ENTRIES / 2) / 4096 * 4096, 4096);
    })
    .await;
    check("the head of a batch in the middle is zeroed", |journal, bytes| {
        zero(journal, place_of(bytes, ENTRIES / 2) - 40, 30);
    })
    .await;
    check("the journal is cut in the middle", |journal, bytes| {
        cut(journal, place_of(bytes, ENTRIES / 2));
    })
    .await;
    check("the journal is missing", |journal, _| fs::remove_file(journal).unwrap()).await;
    check("the whole database is missing", |journal, _| {
        fs::remove_dir_all(journal.parent().unwrap()).unwrap();
    })
    .await;
    check("a given vote is missing", |journal, _| {
        let directory = journal.parent().and_then(Path::parent).unwrap();
        fs::remove_file(directory.join(quorum_state::FILE)).unwrap();
    })
    .await;
}

/// A copy of the log that was taken earlier than the one of `quorum-state`; then the loss of that file alone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_one_member_of_a_quorum_may_forget_what_it_promised() {
    for (members, may) in [(1..=1, true), (1..=2, false)] {
        let directory = tempfile::tempdir().unwrap();
        let me = Member { directory_id: Uuid::from_u128(7), endpoints: Vec::new() };
        let settings = Settings {
            node_id: BrokerId(1),
            directory_id: me.directory_id,
            metadata_log_dir: directory.path().to_owned(),
            ..Settings::default()
        };
        let members: BTreeMap<_, _> = members.map(|id| (id, me.clone())).collect();
        let membership = Membership::new(vec![BTreeSet::from([1])], members).unwrap();
        let payload = EntryPayload::Membership(membership);
        let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
        let mut log = store.log.clone();
        log.save_vote(&Vote::new_committed(3, 1)).await.unwrap();
        append(&mut log, vec![LogEntry { log_id: log_id(3, 0), payload }, entry(3, 1)]).await;
        drop(log);
        tokio::task::spawn_blocking(|| store.close()).await.unwrap();
        let mut hard_state = QuorumState::open(directory.path()).unwrap();
        hard_state.save_vote(Vote::new(9, 1)).unwrap();
        hard_state.raise_watermark(log_id(3, 5)).unwrap();

        for is_lost in [false, true] {
            if is_lost {
                fs::remove_file(directory.path().join(quorum_state::FILE)).unwrap();
            }
            let refused = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None)
                .err()
                .unwrap();
            assert!(format!("{refused:#}").contains("yakt accept-loss"), "{refused:#}");
            assert_eq!(accept_loss(&settings).is_ok(), may);
            let opened = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None);
            assert_eq!(opened.is_ok(), may);
            if let Ok(store) = opened {
                let vote = store.log.clone().read_vote().await.unwrap();
                assert!(vote > Some(Vote::new(9, 1)), "a term may come a second time");
                tokio::task::spawn_blocking(|| store.close()).await.unwrap();
            }
        }
    }
}

/// Entries that were written out of the journal into a table, of which a bit is flipped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_table_is_refused() {
    let directory = sound_store().await;
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let flush = move || {
        store.entries.rotate_memtable_and_wait().unwrap();
        store.close();
    };
    tokio::task::spawn_blocking(flush).await.unwrap();
    let tables = files_below(&directory.path().join(store_layout::STORE_DIR).join("keyspaces"));
    let pattern = vec![(ENTRIES / 2) as u8 ^ 0x5a; 3_000];
    let found = tables.iter().find_map(|path| {
        let bytes = fs::read(path).unwrap();
        let at = bytes.windows(3_000).position(|it| it == pattern)?;
        Some((path, at))
    });
    let (table, at) = found.expect("the entries are in a table");
    let file = File::options().write(true).open(table).unwrap();
    file.write_all_at(&[pattern[0] ^ 1], at as u64 + 1_000).unwrap();
    let error = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).err();
    let sentence = format!("{:#}", error.expect("the store opens as if nothing were"));
    for part in [directory.path().to_str().unwrap(), "To let this node rejoin"] {
        assert!(sentence.contains(part), "{sentence}");
    }
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|it| it.unwrap().path());
    let below = paths.flat_map(|path| match path.is_dir() {
        true => files_below(&path),
        false => vec![path],
    });
    below.collect()
}

/// A group whose sync the power loss overtook, with a sector missing in its middle: nobody was promised
/// anything of it, and the node goes on without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_torn_before_its_sync_is_cut_off() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let mut log = store.log.clone();
    log.save_vote(&Vote::new_committed(3, 1)).await.unwrap();
    for index in 0..ENTRIES {
        append(&mut log, vec![entry(3, index)]).await;
        // The last one is not known to be committed.
        let committed = log_id(3, index.min(ENTRIES - 2));
        log.save_committed(Some(committed)).await.unwrap();
    }
    drop(log);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    let journal = journal(directory.path());
    let bytes = fs::read(&journal).unwrap();
    zero(&journal, place_of(&bytes, ENTRIES - 1) + 1_000, 512);

    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    assert_eq!(store.log.last(), Some(log_id(3, ENTRIES - 2)));
    // What comes behind it stays.
    let mut log = store.log.clone();
    append(&mut log, vec![entry(4, ENTRIES - 1)]).await;
    drop(log);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    assert_eq!(store.log.last(), Some(log_id(4, ENTRIES - 1)));
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
}

/// Upkeep may have begun with an older snapshot than the one that is installed meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_floor_of_history_never_falls() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let clock = Arc::new(ManualClock::default());
    let snapshots = SnapshotStore::open(directory.path(), clock, FaultHandler::new()).unwrap();
    let publisher = Publisher::new(PublishedState::default());
    snapshots.attach(store.log.clone(), store.history_floor, publisher).unwrap();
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

/// A node that died when it had installed a snapshot, and not yet removed its own older one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_before_a_gap_is_not_offered() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let ends = |history_floor| {
        let clock = Arc::new(ManualClock::default());
        let snapshots = SnapshotStore::open(directory.path(), clock, FaultHandler::new()).unwrap();
        let publisher = Publisher::new(PublishedState::default());
        snapshots.attach(store.log.clone(), history_floor, publisher.clone()).unwrap();
        let published = publisher.current();
        let ends = published.snapshots.iter().map(|it| it.id().end_offset).collect::<Vec<_>>();
        (snapshots, ends)
    };
    let (snapshots, _) = ends(0);
    let images = [1, 2].map(|brokers| TestCluster::new().brokers(brokers).image);
    let [old_end, new_end] = images.each_ref().map(Image::end_offset);
    for (index, image) in [9, 99].into_iter().zip(images) {
        let state = AppliedState { last: Some(log_id(1, index)), image, ..AppliedState::default() };
        snapshots.builder(state).build_snapshot().await.unwrap();
    }
    assert_eq!(ends(10).1, [old_end, new_end]);
    assert_eq!(ends(100).1, [new_end]);
    assert_eq!(ends(0).1, [new_end], "its files are gone, too");
    drop(snapshots);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
}

/// Raft applies entries that are still on their way to the disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_waits_for_the_log_that_it_covers() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, None).unwrap();
    let clock = Arc::new(ManualClock::default());
    let snapshots = SnapshotStore::open(directory.path(), clock, FaultHandler::new()).unwrap();
    let publisher = Publisher::new(PublishedState::default());
    snapshots.attach(store.log.clone(), store.history_floor, publisher).unwrap();
    let take = |index| {
        let image = TestCluster::new().brokers(1).image;
        let state = AppliedState { last: Some(log_id(1, index)), image, ..AppliedState::default() };
        let mut builder = snapshots.builder(state);
        async move { builder.build_snapshot().await.is_ok() }
    };
    assert!(take(1).await);
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    assert!(!take(2).await, "nothing is written to the log any more");
    assert_eq!(snapshots.last(), Some(log_id(1, 1)));
}

/// A node that took a snapshot and died before the entries below it were synced.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_begins_behind_a_hole_in_the_log() {
    let directory = sound_store().await;
    let [in_log, behind_hole, newer] = [ENTRIES - 1, ENTRIES + 5, ENTRIES + 6];
    for (snapshot, floor) in [(in_log, 0), (behind_hole, newer), (newer, newer)] {
        let snapshot = log_id(3, snapshot);
        let store = open_store(directory.path(), raft_log_storage::CACHE_BYTES_MAX, Some(snapshot))
            .unwrap();
        assert_eq!(store.history_floor, floor, "{snapshot}");
        if snapshot.index == behind_hole {
            let mut log = store.log.clone();
            log.purge(snapshot).await.unwrap();
            append(&mut log, vec![entry(3, newer)]).await;
        }
        tokio::task::spawn_blocking(|| store.close()).await.unwrap();
    }
}

/// What the store must say, by a model that is a vector.
#[derive(Default)]
struct Model {
    entries: Vec<(u64, u64)>,
    purged: Option<LogId>,
    committed: Option<LogId>,
    vote: Option<Vote>,
}

impl Model {
    fn last(&self) -> Option<LogId> {
        self.entries.last().map(|(term, index)| log_id(*term, *index)).or(self.purged)
    }
    fn next(&self) -> u64 {
        self.last().map_or(0, |last| last.index + 1)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_random_walk_with_restarts_agrees_with_the_model() {
    for (seed, cache_bytes_max) in
        [(1, raft_log_storage::CACHE_BYTES_MAX), (2, 0), (3, 8_000), (4, 0)]
    {
        walk(seed, cache_bytes_max).await;
    }
}

async fn walk(seed: u64, cache_bytes_max: usize) {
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
                let new: Vec<_> = (model.next()..).take(count).map(|at| entry(term, at)).collect();
                model.entries.extend(new.iter().map(|entry| (term, entry.log_id.index)));
                append(&mut log, new).await;
            }
            5 => {
                // Only what is not committed may be cut.
                let floor = model.committed.max(model.purged).map_or(0, |id| id.index + 1);
                let keep = random.random_range(floor..=model.next().max(floor));
                model.entries.retain(|(_, index)| *index < keep);
                log.truncate_after(model.last()).await.unwrap();
                term += 1;
            }
            6 => {
                model.committed = model.last().max(model.committed);
                log.save_committed(model.committed).await.unwrap();
            }
            7 => {
                if let Some(upto) = model.committed {
                    model.entries.retain(|(_, index)| *index > upto.index);
                    model.purged = model.purged.max(Some(upto));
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
                store = open_store(directory.path(), cache_bytes_max, model.purged).unwrap();
            }
        }
        agree(&mut store.log.clone(), &model, &format!("seed {seed}, step {step}")).await;
    }
    tokio::task::spawn_blocking(|| store.close()).await.unwrap();
}

async fn agree(log: &mut raft_log_storage::RaftLog, model: &Model, at: &str) {
    let state = log.get_log_state().await.unwrap();
    assert_eq!(state.last_log_id, model.last(), "{at}");
    assert_eq!(state.last_purged_log_id, model.purged, "{at}");
    assert_eq!(log.read_vote().await.unwrap(), model.vote, "{at}");
    assert_eq!(log.read_committed().await.unwrap(), model.committed, "{at}");
    let entries = log.try_get_log_entries(..).await.unwrap();
    let found: Vec<_> = entries
        .iter()
        .map(|entry| (openraft_types::term_of(&entry.log_id), entry.log_id.index))
        .collect();
    assert_eq!(found, model.entries, "{at}");
    assert!(
        entries.iter().all(
            |found| *found == entry(openraft_types::term_of(&found.log_id), found.log_id.index)
        )
    );
}
