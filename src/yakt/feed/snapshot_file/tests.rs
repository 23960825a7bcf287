//! Writes, reads, damages, serves and deletes snapshot files, and compares them with Kafka's.

use super::*;
use yakt_core::base::ids::{BrokerId, Endpoint, Uuid};
use yakt_core::records::{ConfigRecord, FeatureLevelRecord, Record, TopicRecord};

const ID: SnapshotId = SnapshotId { epoch: 3, end_offset: 1234 };

fn snapshot_header() -> SnapshotHeader {
    let endpoint = Endpoint { name: "CONTROLLER".into(), host: "h".into(), port: 9093 };
    let directory_id = Uuid::from_u128(7);
    let voters = vec![Voter { id: BrokerId(1), directory_id, endpoints: vec![endpoint] }];
    SnapshotHeader { last_contained_log_time: 1_000, kraft_version: 1, voters }
}

fn topic_records(count: u128) -> Vec<Record> {
    let feature = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 30 };
    let topic = |topic_number| {
        TopicRecord { name: format!("t{topic_number}"), topic_id: Uuid::from_u128(topic_number) }
            .into()
    };
    std::iter::once(feature.into()).chain((1..count).map(topic)).collect()
}

fn read_snapshot(path: &Path) -> anyhow::Result<(SnapshotHeader, Vec<Record>)> {
    let contents = read(path)?;
    let header = contents.head.clone();
    let mut records = Vec::new();
    for batch in contents {
        records.extend(batch?.decode()?);
    }
    Ok((header, records))
}

#[test]
fn file_names_match_kafka() {
    assert_eq!(ID.file_name(), "00000000000000001234-0000000003.checkpoint");
    assert_eq!(SnapshotId::parse(&ID.file_name()), Some(ID));
    for invalid_name in [
        "00000000000000001234-0000000003.checkpoint.part",
        "1234-3.checkpoint",
        "+0000000000000001234-0000000003.checkpoint",
        "00000000000000001234-9999999999.checkpoint",
        "00000000000000001234.log",
    ] {
        assert_eq!(SnapshotId::parse(invalid_name), None, "{invalid_name}");
    }
    assert!(ID < SnapshotId { epoch: 4, end_offset: 0 });
}

#[test]
fn snapshot_round_trips_and_is_deterministic() {
    let dir = tempfile::tempdir().unwrap();
    for count in [1, 1024, 1025, 3000] {
        let path = dir.path().join(count.to_string());
        let checksum =
            write(&path, ID, &snapshot_header(), 30, topic_records(count)).unwrap().whole_file;
        assert_eq!(read_snapshot(&path).unwrap(), (snapshot_header(), topic_records(count)));
        let bytes = fs::read(&path).unwrap();
        assert_eq!(
            checksum,
            FileChecksum { bytes: bytes.len() as u64, crc: crc32c::crc32c(&bytes) }
        );
        let second_path = dir.path().join("again");
        assert_eq!(
            write(&second_path, ID, &snapshot_header(), 30, topic_records(count))
                .unwrap()
                .whole_file,
            checksum
        );
        fs::remove_file(second_path).unwrap();
    }
}

#[test]
fn large_records_are_split_across_batches() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("large");
    let value = Some("x".repeat(30_000));
    let config = ConfigRecord { resource_type: 2, value, ..Default::default() };
    let large_records = vec![Record::from(config); 600];
    write(&path, ID, &snapshot_header(), 30, large_records.clone()).unwrap();
    assert_eq!(read_snapshot(&path).unwrap().1, large_records);
    assert_eq!(read(&path).unwrap().count(), 3);

    let name = "x".repeat(40_000);
    let oversized_record = Record::from(TopicRecord { name, topic_id: Uuid::nil() });
    let other_path = dir.path().join("poison");
    let error = write(
        &other_path,
        ID,
        &snapshot_header(),
        30,
        [topic_records(1), vec![oversized_record]].concat(),
    )
    .unwrap_err();
    assert!(format!("{error:#}").contains("over 32767"), "{error:#}");
}

#[test]
fn damaged_or_truncated_file_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("whole");
    write(&path, ID, &snapshot_header(), 30, topic_records(10)).unwrap();
    let bytes = fs::read(&path).unwrap();
    let damaged_path = dir.path().join("damaged");
    for length in 0..bytes.len() {
        fs::write(&damaged_path, &bytes[..length]).unwrap();
        assert!(read_snapshot(&damaged_path).is_err(), "cut to {length}");
    }
    fs::write(&damaged_path, [&bytes[..], &bytes[..]].concat()).unwrap();
    assert!(read_snapshot(&damaged_path).is_err());
    let footer = Batch::control(0, 3, 0, &[ControlRecord::SnapshotFooter]).unwrap();
    fs::write(&damaged_path, footer.0).unwrap();
    assert!(read_snapshot(&damaged_path).is_err());
}

#[test]
fn kafkas_own_snapshots_are_read() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/golden/snapshots");
    let ids = list(&dir).unwrap();
    assert_eq!(ids.len(), 6, "bootstrap.checkpoint is none");
    assert!(ids.is_sorted());
    let target = tempfile::tempdir().unwrap();
    for id in ids {
        let (header, records) = read_snapshot(&dir.join(id.file_name())).unwrap();
        assert_eq!(header.kraft_version, 1);
        let path = target.path().join(id.file_name());
        let checksum = write(&path, id, &header, 30, records.clone()).unwrap().whole_file;
        assert_eq!(read_snapshot(&path).unwrap(), (header, records));
        // Only times differ: Kafka's batches contain the time of writing.
        assert_eq!(checksum.bytes, fs::metadata(dir.join(id.file_name())).unwrap().len());
    }
}

#[test]
fn deleted_snapshot_stays_readable_while_open() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(ID.file_name());
    write(&path, ID, &snapshot_header(), 30, topic_records(3)).unwrap();
    let snapshot = Snapshot::open(dir.path(), ID).unwrap();
    let all_bytes = snapshot.read_at(0, usize::MAX).unwrap();
    assert_eq!(all_bytes.len() as u64, snapshot.bytes());
    assert_eq!(snapshot.read_at(10, 5).unwrap(), all_bytes.slice(10..15));
    assert!(snapshot.read_at(snapshot.bytes(), 5).unwrap().is_empty());

    assert!(!snapshot.is_being_downloaded(Ticks(0)));
    snapshot.touch(Ticks(0));
    assert!(snapshot.is_being_downloaded(Ticks(0).plus_ms(DOWNLOAD_IDLE_MS - 1)));
    assert!(!snapshot.is_being_downloaded(Ticks(0).plus_ms(DOWNLOAD_IDLE_MS)));

    snapshot.retire();
    assert!(!path.exists());
    assert_eq!(snapshot.read_at(0, usize::MAX).unwrap(), all_bytes);
}

#[test]
fn damaged_bytes_are_never_read() {
    use std::os::unix::fs::FileExt;

    for (was_verified, is_truncated) in [(false, false), (true, false), (false, true), (true, true)]
    {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(ID.file_name());
        let checksum =
            write(&path, ID, &snapshot_header(), 30, topic_records(2_000)).unwrap().whole_file;
        let content = fs::read(&path).unwrap();
        let snapshot = Snapshot::open(dir.path(), ID).unwrap().with_written_checksum(checksum);
        let position = 2 * BLOCK_BYTES + 5;
        if was_verified {
            let across_blocks = snapshot.read_at(position as u64 - 10, 20).unwrap();
            assert_eq!(across_blocks, content[position - 10..position + 10]);
        }
        let file = File::options().write(true).open(&path).unwrap();
        if is_truncated {
            file.set_len(position as u64).unwrap();
        } else {
            file.write_all_at(&[content[position] ^ 1], position as u64).unwrap();
        }
        assert_eq!(snapshot.read_at(0, 10).is_ok(), was_verified, "the first read checks it all");
        assert!(snapshot.read_at(position as u64, 1).is_err());
        assert!(snapshot.damage().unwrap().contains(path.to_str().unwrap()));
        assert!(snapshot.read_at(0, 10).is_err(), "it is withdrawn as a whole");
    }
}
