//! The directory of one replica on a broker's disk.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use yakt_core::base::files::{read_small_file, write_durably};
use yakt_core::base::ids::{Offset, PartitionIndex, TopicId, Uuid, base64, parse_base64};
use yakt_core::settings::parse_properties;

/// The file with the id of a replica's topic.
const PARTITION_FILE: &str = "partition.metadata";

/// Bytes of a record batch up to the end of its length, and up to the end of its last offset delta.
const LENGTH_END: usize = 12;
const LAST_DELTA_END: usize = 27;

/// Topic and partition of a replica's directory; `None` for all others, including those that end in
/// `-delete`, `-stray` or `-future`.
pub(crate) fn parse_replica_dir_name(directory: &str) -> Option<(&str, PartitionIndex)> {
    let (topic, index) = directory.rsplit_once('-')?;
    let is_replica = !topic.is_empty() && directory != LOG_DIRECTORY;
    let index =
        Some(index).filter(|text| is_replica && text.bytes().all(|digit| digit.is_ascii_digit()));
    Some((topic, index?.parse().ok()?))
}

/// The id of the topic that a replica belongs to; zero if it is unknown.
pub(crate) fn read_topic_id(replica: &Path) -> Result<TopicId> {
    let path = replica.join(PARTITION_FILE);
    let text = match read_small_file(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Uuid::nil()),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    let id = parse_properties(&text)
        .ok()
        .and_then(|properties| parse_base64(properties.get("topic_id")?));
    id.with_context(|| format!("{} has no topic id", path.display()))
}

/// Gives the replica another topic id, in the format of `PartitionMetadataFile` (4.3.1).
pub(crate) fn write_topic_id(replica: &Path, topic_id: TopicId) -> Result<()> {
    let text = format!("version: 0\ntopic_id: {}", base64(topic_id));
    write_durably(&replica.join(PARTITION_FILE), text.as_bytes())
}

/// Bytes of all records. Indexes do not count, because Kafka allocates them in advance.
pub(crate) fn log_size_bytes(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "log") {
            bytes += entry.metadata()?.len();
        }
    }
    Ok(bytes)
}

/// The segments of a replica by their base offsets.
pub(crate) fn list_segments(directory: &Path) -> io::Result<BTreeMap<Offset, PathBuf>> {
    let mut segments = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".log"));
        if let Some(base_offset) = name.and_then(|name| name.parse().ok()) {
            segments.insert(base_offset, path);
        }
    }
    Ok(segments)
}

/// The offset after the last whole batch of a replica. It reads the batch headers of the last segment.
pub(crate) fn end_offset(directory: &Path) -> io::Result<Offset> {
    let Some((mut end, path)) = list_segments(directory)?.pop_last() else { return Ok(0) };
    let file = fs::File::open(path)?;
    let mut remaining_bytes = i64::try_from(file.metadata()?.len()).unwrap_or(i64::MAX);
    let mut file = BufReader::new(file);
    let mut header = [0; LAST_DELTA_END];
    while remaining_bytes >= LAST_DELTA_END as i64 {
        file.read_exact(&mut header)?;
        let number = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | i64::from(*byte));
        let size = LENGTH_END as i64 + number(&header[8..LENGTH_END]);
        // After a power loss, a segment can end in zeros or in a part of a batch.
        if !(LAST_DELTA_END as i64..=remaining_bytes).contains(&size) {
            break;
        }
        end = number(&header[..8]).saturating_add(number(&header[LAST_DELTA_END - 4..]) + 1);
        file.seek_relative(size - LAST_DELTA_END as i64)?;
        remaining_bytes -= size;
    }
    Ok(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_offset_follows_last_complete_batch() {
        let root = tempfile::tempdir().expect("a directory");
        let batch = |base_offset: i64, count: i32| {
            let length = 49_i32.to_be_bytes();
            let last_delta = (count - 1).to_be_bytes();
            [&base_offset.to_be_bytes()[..], &length, &[0; 11], &last_delta, &[0; 34]].concat()
        };
        fs::write(root.path().join("00000000000000000000.log"), batch(0, 10)).expect("written");
        let complete = [batch(10, 5), batch(15, 3)].concat();
        for (last_segment, expected) in [
            (Vec::new(), 10),
            (complete.clone(), 18),
            (complete[..complete.len() - 1].to_vec(), 15),
            ([&complete[..], &[0; 100]].concat(), 18),
        ] {
            fs::write(root.path().join("00000000000000000010.log"), last_segment).expect("written");
            assert_eq!(end_offset(root.path()).expect("readable"), expected);
        }
    }

    #[test]
    fn only_replica_directory_names_are_parsed() {
        for (name, expected) in [
            ("a-0", Some(("a", 0))),
            ("a-b.c-12", Some(("a-b.c", 12))),
            ("__cluster_metadata-0", None),
            ("a-0.0123456789abcdef0123456789abcdef-stray", None),
            ("a-0.0123456789abcdef0123456789abcdef-delete", None),
            ("a", None),
            ("-1", None),
            ("a-", None),
            ("a-+1", None),
        ] {
            assert_eq!(parse_replica_dir_name(name), expected, "{name}");
        }
    }
}
