//! `bootstrap.checkpoint` and the snapshot at offset 0: the first records of a new cluster, as files in
//! Kafka's snapshot format.
//!
//! `bootstrap.checkpoint` holds the records that the first leader writes into the empty log (feature levels,
//! SCRAM users). Its only control records are header and footer, because Kafka's reader stops at others. The
//! snapshot at offset 0 holds only control records: kraft.version and the voters. Kafka 4.4 writes no
//! `bootstrap.checkpoint`; its records are in the snapshot, between the control records.

use std::io;
use std::path::Path;

use anyhow::{Context, bail};
use bytes::Bytes;

use yakt_core::base::files::read_bounded;
use yakt_core::base::ids::{Millis, Voter};
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, CutTail};
use yakt_core::records::control::ControlRecord;

/// Name of the file with the first records, in every log directory.
pub const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";
/// Directory of the metadata log, in the metadata directory.
pub(crate) const LOG_DIRECTORY: &str = "__cluster_metadata-0";
/// Name of the snapshot at offset 0, in the directory of the metadata log.
pub(crate) const VOTERS_FILE: &str = "00000000000000000000-0000000000.checkpoint";

/// The contents of a `bootstrap.checkpoint` with these records.
pub fn bootstrap(
    records: &[Record],
    metadata_version: i16,
    now: Millis,
) -> anyhow::Result<Vec<u8>> {
    let header = [ControlRecord::SnapshotHeader { last_contained_log_time: 0 }];
    let header = Batch::control(0, 0, now, &header)?;
    let body = Batch::build(header.next_offset(), 0, now, metadata_version, records)?;
    let footer = Batch::control(body.next_offset(), 0, now, &[ControlRecord::SnapshotFooter])?;
    Ok([header.0, body.0, footer.0].concat())
}

/// The contents of the snapshot at offset 0 with these voters.
pub(crate) fn voters(voters: &[Voter], now: Millis) -> anyhow::Result<Vec<u8>> {
    let header = [
        ControlRecord::SnapshotHeader { last_contained_log_time: now },
        ControlRecord::KRaftVersion(1),
        ControlRecord::KRaftVoters(voters.to_vec()),
    ];
    let header = Batch::control(0, 0, now, &header)?;
    let footer = Batch::control(header.next_offset(), 0, now, &[ControlRecord::SnapshotFooter])?;
    Ok([header.0, footer.0].concat())
}

/// The first records of the cluster, as read from a formatted directory.
#[derive(Debug, Default)]
pub struct BootstrapRecords {
    /// Feature levels and SCRAM users; `None` if neither file has any.
    pub records: Option<Vec<Record>>,
    /// The voters of the snapshot at offset 0; empty if it has none.
    pub voters: Vec<Voter>,
}

/// Reads both files. Records in the snapshot take precedence over those in `bootstrap.checkpoint`, as in
/// Kafka 4.4.
pub fn read_beginning(directory: &Path) -> anyhow::Result<BootstrapRecords> {
    let snapshot = directory.join(LOG_DIRECTORY).join(VOTERS_FILE);
    let (mut records, voters) = read_checkpoint(&snapshot)?.unwrap_or_default();
    if records.is_empty() {
        let (bootstrap_records, _) =
            read_checkpoint(&directory.join(BOOTSTRAP_FILE))?.unwrap_or_default();
        records = bootstrap_records;
    }
    Ok(BootstrapRecords { records: (!records.is_empty()).then_some(records), voters })
}

/// The records and the voters in one file; `None` if it does not exist.
fn read_checkpoint(path: &Path) -> anyhow::Result<Option<(Vec<Record>, Vec<Voter>)>> {
    let mut records = Vec::new();
    let mut voters = Vec::new();
    let exists = read_checkpoint_batches(path, |batch| {
        if !batch.is_control() {
            records.extend(batch.decode()?);
            return Ok(());
        }
        for record in batch.decode_control()? {
            if let ControlRecord::KRaftVoters(voter_set) = record {
                voters = voter_set;
            }
        }
        Ok(())
    })?;
    Ok(exists.then_some((records, voters)))
}

/// Most bytes of a checkpoint of `format`, which has only feature levels, voters and the first users.
const CHECKPOINT_BYTES_MAX: usize = 256 << 20;

/// Calls `on_batch` with every checked batch of the file; `false` if it does not exist.
fn read_checkpoint_batches(
    path: &Path,
    on_batch: impl FnMut(&Batch) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    let bytes = match read_bounded(path, CHECKPOINT_BYTES_MAX) {
        Ok(bytes) => Bytes::from(bytes),
        // An administrator may have put a file in the place of the folder, to keep Kafka out.
        Err(error)
            if [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory].contains(&error.kind()) =>
        {
            return Ok(false);
        }
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    read_batches(bytes, on_batch).with_context(|| format!("{} is damaged", path.display()))?;
    Ok(true)
}

fn read_batches(
    bytes: Bytes,
    mut on_batch: impl FnMut(&Batch) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let batches = Batch::split(bytes, CutTail::Refuse)?;
    let first_batch = batches.first().context("it is empty")?;
    first_batch.verify()?;
    if !first_batch.is_control() {
        bail!("it does not begin with a snapshot header");
    }
    for batch in &batches {
        batch.verify()?;
        on_batch(batch)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::initial_feature_levels::InitialFeatureLevels;
    use yakt_core::base::ids::{BrokerId, Endpoint, parse_base64};

    const BOOTSTRAP: &[u8] =
        include_bytes!("../../../tests/data/formatted/controller/bootstrap.checkpoint");
    const VOTERS: &[u8] = include_bytes!(
        "../../../tests/data/formatted/controller/00000000000000000000-0000000000.checkpoint"
    );

    const SNAPSHOT_4_4: &[u8] = include_bytes!(
        "../../../tests/data/formatted/controller-4.4/00000000000000000000-0000000000.checkpoint"
    );

    /// Kafka reads its clock for each batch, YAKt once. With the same times the bytes are equal.
    fn with_expected_times(actual: &[u8], expected: &[u8]) -> Vec<u8> {
        let split_batches = |bytes: &[u8]| {
            Batch::split(Bytes::copy_from_slice(bytes), CutTail::Refuse).expect("whole")
        };
        let (actual, expected) = (split_batches(actual), split_batches(expected));
        assert_eq!(actual.len(), expected.len());
        let rebuild = |(actual, expected): (&Batch, &Batch)| {
            let base = actual.base_offset();
            let epoch = actual.epoch();
            let time = expected.time();
            let batch = if actual.is_control() {
                Batch::control(base, epoch, time, &actual.decode_control().expect("control"))
            } else {
                Batch::build(base, epoch, time, 30, &actual.decode().expect("data"))
            };
            batch.expect("valid").0
        };
        actual.iter().zip(&expected).map(rebuild).collect::<Vec<_>>().concat()
    }

    #[test]
    fn files_match_kafka_bytes() {
        let records = InitialFeatureLevels::choose(None, &[], 1).expect("defaults").records();
        let actual = bootstrap(&records, 30, 0).expect("valid");
        assert_eq!(with_expected_times(&actual, BOOTSTRAP), BOOTSTRAP);

        let voter = Voter {
            id: BrokerId(3000),
            directory_id: parse_base64("2Qw-k9fZRgOOLIEHUcMsnQ").expect("a uuid"),
            endpoints: vec![Endpoint {
                name: "CONTROLLER".to_owned(),
                host: "127.0.0.1".to_owned(),
                port: 21193,
            }],
        };
        // The header record has a time field of its own.
        let actual = voters(&[voter], 1_795_396_874_654).expect("valid");
        assert_eq!(with_expected_times(&actual, VOTERS), VOTERS);
    }

    #[test]
    fn error_names_damaged_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(BOOTSTRAP_FILE);
        let assert_read_error = |bytes: &[u8]| {
            std::fs::write(&path, bytes).expect("written");
            let error = read_beginning(directory.path()).expect_err("damaged");
            assert_eq!(error.to_string(), format!("{} is damaged", path.display()));
        };
        assert_read_error(b"");
        assert_read_error(&BOOTSTRAP[..BOOTSTRAP.len() - 1]);
        let mut corrupted_bytes = BOOTSTRAP.to_vec();
        corrupted_bytes[200] ^= 1;
        assert_read_error(&corrupted_bytes);
        std::fs::write(&path, BOOTSTRAP).expect("written");
        let bootstrap = read_beginning(directory.path()).expect("whole");
        assert_eq!(bootstrap.records.expect("there").len(), 6);
        assert_eq!(bootstrap.voters, []);
    }

    #[test]
    fn kafka_4_4_snapshot_has_bootstrap_records() {
        let directory = tempfile::tempdir().expect("a directory");
        let log = directory.path().join(LOG_DIRECTORY);
        std::fs::create_dir(&log).expect("created");
        std::fs::write(log.join(VOTERS_FILE), SNAPSHOT_4_4).expect("written");
        // The records in the snapshot take precedence over these.
        std::fs::write(directory.path().join(BOOTSTRAP_FILE), BOOTSTRAP).expect("written");
        let bootstrap = read_beginning(directory.path()).expect("whole");
        let describe = |record: &Record| match record {
            Record::FeatureLevel(level) => format!("{}={}", level.name, level.feature_level),
            Record::UserScramCredential(credential) => format!("user {}", credential.name),
            other => other.name().to_owned(),
        };
        assert_eq!(
            bootstrap.records.expect("there").iter().map(describe).collect::<Vec<_>>(),
            [
                "metadata.version=33",
                "eligible.leader.replicas.version=1",
                "share.version=2",
                "streams.version=1",
                "transaction.version=2",
                "user alice",
            ]
        );
        assert_eq!(bootstrap.voters.iter().map(|voter| voter.id.0).collect::<Vec<_>>(), [3000]);
    }
}
