//! Tests that every record of the history is described with its name, and what that costs.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::*;
use crate::feed::PublishedState;
use crate::feed::metadata_log::tests::Store;
use crate::feed::metadata_log::{LogHistory, MetadataLog};
use crate::feed::record_origin::LoggedBatch;
use crate::feed::snapshot_file::{Snapshot, SnapshotHeader, SnapshotId};
use crate::http::history::change_filter::ChangeFilter;
use crate::http::history::group_by_origin::batch_audit_entries;
use crate::http::query_warnings::QueryWarnings;
use yakt_core::base::ids::{Millis, Uuid};
use yakt_core::describe::resource_names::ReplayedNames;
use yakt_core::image::Image;
use yakt_core::records::{
    AccessControlEntryRecord, FeatureLevelRecord, Record, RemoveAccessControlEntryRecord,
    RemoveTopicRecord, TopicRecord,
};

const METADATA_VERSION: i16 = 30;

fn topic(number: u128) -> Record {
    TopicRecord { name: format!("t{number}"), topic_id: Uuid::from_u128(number) }.into()
}

fn topic_removal(number: u128) -> Record {
    RemoveTopicRecord { topic_id: Uuid::from_u128(number) }.into()
}

fn acl(number: u128) -> Record {
    let entry = AccessControlEntryRecord {
        id: Uuid::from_u128(number),
        resource_type: 2,
        resource_name: format!("a{number}"),
        pattern_type: 3,
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
    };
    entry.into()
}

fn acl_removal(number: u128) -> Record {
    RemoveAccessControlEntryRecord { id: Uuid::from_u128(number) }.into()
}

/// A stored log with snapshots, which counts the searches that consult them.
#[derive(Debug)]
struct TestHistory {
    store: Store,
    snapshots: Vec<Arc<Snapshot>>,
    search_count: AtomicUsize,
}

impl LogHistory for TestHistory {
    fn read(&self, offset: Offset, bytes_max: usize) -> Result<Vec<Batch>> {
        self.store.read(offset, bytes_max)
    }
    fn logged(&self, offset: Offset, bytes_max: usize) -> Result<Vec<LoggedBatch>> {
        self.store.logged(offset, bytes_max)
    }
    fn back(&self, offset: Offset, bytes: u64) -> Offset {
        self.store.back(offset, bytes)
    }
    fn offset_for_time(&self, time: Millis) -> Result<Option<Offset>> {
        self.store.offset_for_time(time)
    }
    fn first_offset(&self) -> Offset {
        self.store.first_offset()
    }
    fn state(&self, after_offset: Offset, last_offset: Offset) -> Result<Option<Image>> {
        self.store.state(after_offset, last_offset)
    }
    fn oldest_state(&self) -> Offset {
        self.store.oldest_state()
    }
    fn snapshots(&self) -> Vec<Arc<Snapshot>> {
        self.search_count.fetch_add(1, Relaxed);
        self.snapshots.clone()
    }
}

/// Writes a log and its snapshots.
struct HistoryWriter {
    directory: tempfile::TempDir,
    image: Image,
    batches: Vec<Batch>,
    snapshots: Vec<Arc<Snapshot>>,
}

impl HistoryWriter {
    fn new() -> Self {
        let (image, batches, snapshots) = Default::default();
        let mut writer =
            Self { directory: tempfile::tempdir().unwrap(), image, batches, snapshots };
        let name = "metadata.version".to_owned();
        writer.write([FeatureLevelRecord { name, feature_level: METADATA_VERSION }.into()]);
        writer
    }

    fn write(&mut self, records: impl IntoIterator<Item = Record>) {
        let records = Vec::from_iter(records);
        let batch =
            Batch::build(self.image.end_offset(), 1, 0, METADATA_VERSION, &records).unwrap();
        self.image.apply_batch(&batch, &[]).unwrap();
        self.batches.push(batch);
    }

    fn take_snapshot(&mut self) -> &Path {
        let id = SnapshotId { epoch: 1, end_offset: self.image.end_offset() };
        let path = self.directory.path().join(id.file_name());
        let header = SnapshotHeader::of(&self.image);
        snapshot_file::write(&path, id, &header, METADATA_VERSION, self.image.snapshot_records())
            .unwrap();
        self.snapshots.push(Arc::new(Snapshot::open(self.directory.path(), id).unwrap()));
        self.snapshots.last().unwrap().path()
    }

    /// The log of a node whose image has no tombstones, as if it had deleted many more objects.
    fn finish(&mut self, names: DeletedNames) -> (CommittedLog, Arc<TestHistory>) {
        let id = SnapshotId { epoch: 1, end_offset: self.image.end_offset() };
        let image = snapshot_file::load(self.take_snapshot(), id, None).unwrap();
        let history = Arc::new(TestHistory {
            store: Store(self.batches.clone()),
            snapshots: self.snapshots.clone(),
            search_count: AtomicUsize::new(0),
        });
        let log = MetadataLog::new(id.end_offset, [], Arc::clone(&history) as _);
        let state = PublishedState { image, log, ..PublishedState::default() };
        (CommittedLog::from_state(&state).unwrap().with_names(names), history)
    }
}

fn deletions() -> ChangeFilter {
    ChangeFilter::from_query("action=topic.delete,acl.remove").unwrap()
}

/// The topics of the deletions in these batches.
fn deleted_topics<'a>(log: &CommittedLog, batches: impl Iterator<Item = &'a Batch>) -> Vec<String> {
    let entries =
        |batch: &Batch| log.matching_entries(&batch.clone().into(), &deletions()).unwrap();
    let changes = batches.flat_map(entries).flat_map(|entry| entry.changes);
    changes.map(|change| change.topic.unwrap_or_default()).collect()
}

fn has_warning(log: &CommittedLog) -> bool {
    let warnings = QueryWarnings::default();
    log.warn_of_unknown_names(&warnings);
    let response = warnings.add_to_response(axum::response::Response::default(), true);
    response.headers().contains_key("yakt-warning")
}

#[test]
fn names_come_from_the_batch_the_log_or_a_snapshot() {
    let mut writer = HistoryWriter::new();
    writer.write([topic(1), acl(1)]);
    writer.take_snapshot();
    writer.batches.clear();
    writer.write([topic(2), acl(2)]);
    writer.write([topic(3), acl(3), topic_removal(3), acl_removal(3)]);
    writer.write([topic_removal(2), acl_removal(2)]);
    writer.write([topic_removal(1), acl_removal(1)]);
    let (log, history) = writer.finish(DeletedNames::default());
    assert_eq!(deleted_topics(&log, writer.batches.iter()), ["t3", "a3", "t2", "a2", "t1", "a1"]);
    assert_eq!((history.search_count.load(Relaxed), has_warning(&log)), (1, false));
}

#[test]
fn unreadable_snapshot_is_replaced_by_the_one_before_it() {
    let mut writer = HistoryWriter::new();
    writer.write([topic(1)]);
    writer.take_snapshot();
    writer.batches.clear();
    writer.write([topic(2)]);
    std::fs::remove_file(writer.take_snapshot()).unwrap();
    // The deletions are not near the snapshot.
    let large_acl = |number| match acl(number) {
        Record::AccessControlEntry(entry) => {
            AccessControlEntryRecord { host: "h".repeat(30_000), ..entry }.into()
        }
        record => record,
    };
    writer.write((10..30).map(large_acl));
    writer.write([topic_removal(1), topic_removal(2)]);
    let (log, _) = writer.finish(DeletedNames::default());
    assert_eq!(deleted_topics(&log, writer.batches.iter()), ["t1", "t2"]);
}

#[test]
fn name_before_the_history_causes_a_warning_and_one_search() {
    let mut writer = HistoryWriter::new();
    writer.write([topic(1)]);
    writer.batches.clear();
    writer.write([topic_removal(1)]);
    let (log, history) = writer.finish(DeletedNames::default());
    for _ in 0..2 {
        assert_eq!(deleted_topics(&log, writer.batches.iter()), ["AAAAAAAAAAAAAAAAAAAAAQ"]);
    }
    assert_eq!((history.search_count.load(Relaxed), has_warning(&log)), (1, true));
}

#[test]
fn more_deletions_than_the_cache_holds_keep_their_names() {
    const BYTES_MAX: usize = 20 * ENTRY_BYTES;
    let mut writer = HistoryWriter::new();
    writer.write((1..=100).map(topic));
    writer.take_snapshot();
    writer.batches.clear();
    for first in [1, 51] {
        writer.write((first..first + 50).map(topic_removal));
    }
    let names = DeletedNames::with_limit(BYTES_MAX);
    let (log, _) = writer.finish(names.clone());
    let expected: Vec<_> = (1..=100).map(|number| format!("t{number}")).collect();
    assert_eq!(deleted_topics(&log, writer.batches.iter()), expected);
    assert!((1..=20).contains(&lock(&names.0).names.len()));
}

#[test]
fn one_search_serves_the_batches_nearby_in_both_directions() {
    let mut writer = HistoryWriter::new();
    // Other deleted objects take the spare room of the cache first.
    writer.write((1_000..2_000).map(topic));
    writer.write((1..=100).map(acl));
    writer.take_snapshot();
    writer.write((1_000..2_000).map(topic_removal));
    writer.batches.clear();
    (1..=100).for_each(|number| writer.write([acl_removal(number)]));
    writer.take_snapshot();
    writer.write([topic(1)]);
    let (log, history) = writer.finish(DeletedNames::with_limit(1_000 * ENTRY_BYTES));
    let (older, newer) = writer.batches.split_at(50);
    let topics = deleted_topics(&log, older.iter().rev().chain(newer));
    assert!(topics.len() == 100 && topics.iter().all(|topic| topic.starts_with('a')), "{topics:?}");
    assert_eq!(history.search_count.load(Relaxed), 1);
}

#[test]
fn reader_of_files_remembers_creations_until_their_deletion() {
    let mut writer = HistoryWriter::new();
    writer.write([topic(1), topic(2)]);
    writer.batches.clear();
    writer.write([topic(3), acl(3), topic_removal(1)]);
    let oldest_image = writer.image.clone();
    writer.write([topic(4), acl(4)]);
    writer.write([topic_removal(2), topic_removal(4), acl_removal(4)]);
    let mut names = ReplayedNames::new(oldest_image, Image::default());
    let mut topics = Vec::new();
    for batch in &writer.batches {
        let entries = batch_audit_entries(&batch.clone().into(), &names, &deletions(), None);
        let changes = entries.unwrap().into_iter().flat_map(|entry| entry.changes);
        topics.extend(changes.filter_map(|change| change.topic));
        names.note_batch(batch);
    }
    assert_eq!(topics, ["AAAAAAAAAAAAAAAAAAAAAQ", "t2", "t4", "a4"]);
    assert!(names.has_unknown_names());
}
