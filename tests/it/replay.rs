//! Replaying the recorded log up to N gives the contents of Kafka's snapshot N, and so does an image loaded from that
//! snapshot.

use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use yakt_core::image::{Image, SnapshotLoader};
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, CutTail};
use yakt_core::records::control::{ControlRecord, snapshot_head};

/// Where logs and snapshots of Kafka 4.3.1 and 4.4.0 are.
const RELEASE_4_3: &str = ".";
const RELEASE_4_4: &str = "4.4";
/// Leader epochs of the snapshots that 4.3.1 wrote, by the offset they end at.
const SNAPSHOTS: [(i64, i32); 5] = [(265, 1), (1936, 1), (3400, 5), (4553, 8), (4962, 9)];

fn recorded_batches(release: &str, name: &str) -> Vec<Batch> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data/golden").join(release);
    let bytes: Bytes = fs::read(folder.join(name)).unwrap().into();
    Batch::split(bytes, CutTail::Refuse).unwrap()
}

fn recorded_snapshot(release: &str, end: i64, epoch: i32) -> Vec<Batch> {
    recorded_batches(release, &format!("snapshots/{end:020}-{epoch:010}.checkpoint"))
}

fn load_image(release: &str, end: i64, epoch: i32) -> Image {
    let mut loader = SnapshotLoader::new(end, epoch, None).unwrap();
    let batches = recorded_snapshot(release, end, epoch);
    batches.iter().for_each(|batch| loader.batch(batch).unwrap());
    loader.finish().unwrap()
}

/// Replays from `image` on and compares with each snapshot passed.
fn replay_and_compare(mut image: Image, release: &str, log: &str, expected: &[(i64, i32)]) {
    let mut expected = expected.iter();
    let mut next_snapshot = expected.next();
    for batch in recorded_batches(release, log) {
        if batch.base_offset() < image.end_offset() {
            continue;
        }
        image.apply_batch(&batch, &[]).unwrap_or_else(|error| panic!("{error} at {batch:?}"));
        if let Some((end, epoch)) = next_snapshot.filter(|(end, _)| *end == image.end_offset()) {
            assert_matches_snapshot(&image, release, *end, *epoch);
            next_snapshot = expected.next();
        }
    }
    assert_eq!(next_snapshot, None, "the log ends before it");
}

fn assert_matches_snapshot(image: &Image, release: &str, end: i64, epoch: i32) {
    let kafka_batches = recorded_snapshot(release, end, epoch);
    let expected: Vec<Record> =
        kafka_batches.iter().flat_map(|batch| batch.decode().unwrap()).collect();
    let actual: Vec<Record> = image.snapshot_records().collect();
    let restored_records = load_image(release, end, epoch).snapshot_records().collect();
    for records in [&expected, &actual, &restored_records] {
        assert!(records.iter().map(snapshot_section).is_sorted(), "groups stand in Kafka's order");
    }
    let expected = normalize_records(expected);
    assert_eq!(normalize_records(actual), expected, "snapshot {end}");
    assert_eq!(normalize_records(restored_records), expected, "snapshot {end}");
    let control: Vec<ControlRecord> =
        kafka_batches.iter().flat_map(|batch| batch.decode_control().unwrap()).collect();
    let features = image.features();
    let header = snapshot_head(image.last_time(), features.kraft_version(), features.voters());
    assert_eq!(header[..], control[..control.len() - 1], "snapshot {end}");
    assert_eq!(image.last_epoch(), epoch);
}

/// The records without the orders that Kafka leaves to its hash tables.
fn normalize_records(mut records: Vec<Record>) -> Vec<Record> {
    for record in &mut records {
        match record {
            Record::RegisterBroker(broker) => {
                broker.end_points.sort_by(|a, b| a.name.cmp(&b.name));
                broker.features.sort_by(|a, b| a.name.cmp(&b.name));
            }
            Record::RegisterController(controller) => {
                controller.end_points.sort_by(|a, b| a.name.cmp(&b.name));
                controller.features.sort_by(|a, b| a.name.cmp(&b.name));
            }
            Record::ClientQuota(quota) => {
                quota.entity.sort_by(|a, b| a.entity_type.cmp(&b.entity_type));
            }
            _ => {}
        }
    }
    records.sort_by_key(|record| format!("{record:?}"));
    records
}

/// Which part of a snapshot a record belongs to.
fn snapshot_section(record: &Record) -> usize {
    match record {
        Record::FeatureLevel(feature) if feature.name == "metadata.version" => 0,
        Record::FeatureLevel(_) => 1,
        Record::RegisterBroker(_) => 2,
        Record::RegisterController(_) => 3,
        Record::Topic(_) | Record::Partition(_) => 4,
        Record::Config(_) => 5,
        Record::ClientQuota(_) => 6,
        Record::ProducerIds(_) => 7,
        Record::AccessControlEntry(_) => 8,
        Record::UserScramCredential(_) => 9,
        Record::DelegationToken(_) => 10,
        other => panic!("{} in a snapshot", other.name()),
    }
}

#[test]
fn replayed_log_matches_recorded_snapshots() {
    replay_and_compare(
        Image::default(),
        RELEASE_4_3,
        "log/00000000000000000000.log",
        &SNAPSHOTS[..3],
    );
    replay_and_compare(Image::default(), RELEASE_4_4, "log/00000000000000000000.log", &[(26, 1)]);
}

#[test]
fn replay_continues_from_snapshot() {
    replay_and_compare(
        load_image(RELEASE_4_3, 4553, 8),
        RELEASE_4_3,
        "log/00000000000000004553.log",
        &SNAPSHOTS[4..],
    );
}
