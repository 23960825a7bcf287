//! Tests logs and snapshots that Kafka 4.3.1 and 4.4.0 wrote: every batch verifies, every record decodes and encodes to
//! the same bytes, and a batch rebuilt from its records equals the original.

use std::fs;
use std::path::PathBuf;

use bytes::BytesMut;
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, CutTail};

/// The metadata.version that was finalized all along.
const METADATA_VERSION_4_3: i16 = 30;
const METADATA_VERSION_4_4: i16 = 33;

fn list_data_files(name: &str) -> Vec<PathBuf> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(name);
    let mut files: Vec<_> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

/// Checks each file and says how many data and control records were in it.
fn check_golden_files(name: &str, metadata_version: i16) -> Vec<(usize, usize)> {
    list_data_files(name).iter().map(|file| check_golden_file(file, metadata_version)).collect()
}

fn check_golden_file(file: &PathBuf, metadata_version: i16) -> (usize, usize) {
    let bytes = fs::read(file).unwrap().into();
    let mut data = 0;
    let mut control = 0;
    for batch in Batch::split(bytes, CutTail::Refuse).unwrap() {
        let context = format!("{} at {}", file.display(), batch.base_offset());
        batch.verify().unwrap_or_else(|error| panic!("{context}: {error}"));
        let rebuilt = if batch.is_control() {
            let records =
                batch.decode_control().unwrap_or_else(|error| panic!("{context}: {error}"));
            control += records.len();
            Batch::control(batch.base_offset(), batch.epoch(), batch.time(), &records)
        } else {
            let records = batch.decode().unwrap_or_else(|error| panic!("{context}: {error}"));
            data += records.len();
            check_each_record(&batch, metadata_version, &context);
            let (base, epoch, time) = (batch.base_offset(), batch.epoch(), batch.time());
            Batch::build(base, epoch, time, metadata_version, &records)
        };
        assert_eq!(rebuilt, Ok(batch), "{context}");
    }
    (data, control)
}

fn check_each_record(batch: &Batch, metadata_version: i16, context: &str) {
    for raw_record in batch.raw_records() {
        let raw_record = raw_record.unwrap();
        let record = Record::decode(raw_record.value).unwrap();
        let version = Record::version_of(raw_record.value).unwrap();
        let mut encoded_record = BytesMut::new();
        record.encode_version(version, &mut encoded_record).unwrap();
        assert_eq!(encoded_record.as_ref(), raw_record.value, "{context}: {record:?}");
        let written_version = record.version_at(metadata_version);
        assert_eq!(written_version, Ok(version), "{context}: {record:?}");
    }
}

#[test]
fn recorded_logs_round_trip_exactly() {
    assert_eq!(check_golden_files("golden/log", METADATA_VERSION_4_3), [(3780, 6), (423, 1)]);
    assert_eq!(check_golden_files("golden/4.4/log", METADATA_VERSION_4_4), [(25, 3)]);
}

#[test]
fn recorded_snapshots_round_trip_exactly() {
    assert_eq!(
        check_golden_files("golden/snapshots", METADATA_VERSION_4_3),
        [(0, 4), (34, 4), (89, 4), (127, 4), (174, 4), (174, 4), (6, 2)]
    );
    assert_eq!(check_golden_files("golden/4.4/snapshots", METADATA_VERSION_4_4), [(18, 4)]);
}

#[test]
fn static_quorum_snapshot_contains_bootstrap_records() {
    let file = list_data_files("formatted/static-4.4").remove(0);
    assert_eq!(check_golden_file(&file, METADATA_VERSION_4_4), (6, 2));
}
