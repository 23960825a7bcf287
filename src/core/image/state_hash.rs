//! A hash of the metadata, with which controllers compare their states at one offset.
//!
//! It covers the records of a snapshot, encoded as for brokers, and nothing else. Stamps, tombstones and log times are left out,
//! because they depend on the snapshot that a node started from, and on the release that wrote it. The hashes of the records are
//! added, so their order does not matter.

use bytes::BytesMut;
use xxhash_rust::xxh3::xxh3_64;

use super::Image;
use crate::base::features::METADATA_VERSION_MIN;
use crate::records::EncodeError;
use crate::records::Record;

/// Only hashes of the same version are compared. Raise it when the same log leads to another hash: after a change of this file, of
/// the records of a snapshot, of their encoding, or of what a record does to the image.
pub const STATE_HASH_VERSION: u8 = 1;

impl Image {
    /// The hash of all metadata. It takes about as long as encoding a snapshot. An error if no snapshot could be written either.
    pub fn state_hash(&self) -> Result<u64, EncodeError> {
        let metadata_version = self.features.metadata_version().unwrap_or(METADATA_VERSION_MIN);
        let mut bytes = BytesMut::new();
        self.snapshot_records().try_fold(0u64, |sum, mut record| {
            sort_unordered_lists(&mut record);
            bytes.clear();
            record.encode(metadata_version, &mut bytes)?;
            Ok(sum.wrapping_add(xxh3_64(&bytes)))
        })
    }
}

/// Sorts the lists that are maps or sets in Kafka, whose snapshots have them in any order.
fn sort_unordered_lists(record: &mut Record) {
    match record {
        Record::RegisterBroker(broker) => {
            broker.end_points.sort_by(|a, b| a.name.cmp(&b.name));
            broker.features.sort_by(|a, b| a.name.cmp(&b.name));
            broker.cordoned_log_dirs.iter_mut().for_each(|directories| directories.sort());
        }
        Record::RegisterController(controller) => {
            controller.end_points.sort_by(|a, b| a.name.cmp(&b.name));
            controller.features.sort_by(|a, b| a.name.cmp(&b.name));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{BrokerId, Stamp};
    use crate::image::tests::{
        metadata_version_record, partition_record, registration_record, reload_image, topic_id,
    };
    use crate::records::{
        BrokerFeature, ConfigRecord, PartitionRecord, Record, RegisterBrokerRecord, TopicRecord,
    };

    fn broker(features: [&str; 2]) -> Record {
        let feature = |name: &str| BrokerFeature { name: name.to_owned(), ..Default::default() };
        RegisterBrokerRecord { features: features.map(feature).into(), ..registration_record(1, 1) }
            .into()
    }

    fn topic(name: &str) -> Record {
        TopicRecord { name: name.to_owned(), topic_id: topic_id(1) }.into()
    }

    fn config(value: &str) -> Record {
        let (resource_name, name) = ("orders".to_owned(), "retention.ms".to_owned());
        ConfigRecord { resource_type: 2, resource_name, name, value: Some(value.to_owned()) }.into()
    }

    fn sample_records() -> [Record; 6] {
        [
            metadata_version_record(25).into(),
            broker(["a", "b"]),
            topic("orders"),
            partition_record(1, 0, &[1, 2]).into(),
            partition_record(1, 1, &[2, 1]).into(),
            config("1000"),
        ]
    }

    fn image_of(records: &[Record], time: i64) -> Image {
        let mut image = Image::default();
        for (offset, record) in (0..).zip(records) {
            image.apply(record, Stamp { offset, time }).unwrap();
        }
        image
    }

    fn hash_of(records: &[Record]) -> u64 {
        image_of(records, 1_000).state_hash().unwrap()
    }

    /// If this fails, raise [`STATE_HASH_VERSION`].
    #[test]
    fn hash_of_this_version_is_stable() {
        assert_eq!(
            (STATE_HASH_VERSION, hash_of(&sample_records())),
            (1, 8_613_914_162_641_528_809)
        );
    }

    #[test]
    fn hash_does_not_depend_on_how_the_state_was_reached() {
        let expected = hash_of(&sample_records());
        let mut records = sample_records();
        records[1] = broker(["b", "a"]);
        records.swap(3, 4);
        let image = image_of(&records, 2_000);
        for image in [reload_image(&image, true), reload_image(&image, false), image] {
            assert_eq!(image.state_hash().unwrap(), expected);
        }
    }

    #[test]
    fn small_differences_change_the_hash() {
        let other_leader =
            PartitionRecord { leader: BrokerId(2), ..partition_record(1, 0, &[1, 2]) };
        let changes = [
            (1, broker(["a", "c"])),
            (2, topic("orderr")),
            (3, other_leader.into()),
            (4, partition_record(1, 2, &[2, 1]).into()),
            (5, config("1001")),
        ];
        for (index, record) in changes {
            let mut records = sample_records();
            records[index] = record;
            assert_ne!(hash_of(&records), hash_of(&sample_records()), "record {index}");
        }
    }
}
