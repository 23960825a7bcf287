//! The JSON of the topics and partitions that changed last. Many polls get the same changes, and each is encoded once.

use std::sync::Mutex;

use yakt_core::base::ids::{PartitionIndex, Stamp, TopicId};
use yakt_core::base::locks::lock;
use yakt_core::image::{ChangedObject, Image, ObjectChange};

/// The cache has the changes of so many offsets, up to the end of the log. That is about 2 MB.
const CACHED_OFFSETS_MAX: usize = 4_096;

/// One version of a topic or a partition. Its JSON depends on nothing else.
#[derive(PartialEq, Eq)]
struct ObjectVersion {
    stamp: Stamp,
    topic_id: TopicId,
    /// `None`: the topic itself.
    partition: Option<PartitionIndex>,
}

/// The JSON of recent changes in one format. The position of a change follows from its offset.
#[derive(Default)]
pub(in crate::http) struct JsonCache(Mutex<Vec<Option<CachedJson>>>);

type CachedJson = (ObjectVersion, Box<[u8]>);

impl JsonCache {
    /// Appends what `encode` appends for this change, from this call or an earlier one.
    pub(in crate::http) fn write(
        &self,
        image: &Image,
        change: &ObjectChange<'_>,
        output: &mut Vec<u8>,
        encode: impl FnOnce(&mut Vec<u8>),
    ) {
        let stamp = change.stamp;
        // A reader of the whole state does not displace what polls need.
        let is_recent = image.end_offset() - stamp.offset <= CACHED_OFFSETS_MAX as i64;
        let (topic_id, partition) = match change.what {
            ChangedObject::Topic(topic) if is_recent => (topic.id(), None),
            ChangedObject::Partition(partition) if is_recent => {
                (partition.topic_id(), Some(partition.index()))
            }
            _ => return encode(output),
        };
        let version = ObjectVersion { stamp, topic_id, partition };
        let mut entries = lock(&self.0);
        entries.resize_with(CACHED_OFFSETS_MAX, || None);
        match &mut entries[stamp.offset.rem_euclid(CACHED_OFFSETS_MAX as i64) as usize] {
            Some((cached_version, json)) if *cached_version == version => {
                output.extend_from_slice(json)
            }
            entry => {
                let start = output.len();
                encode(output);
                *entry = Some((version, output[start..].into()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::http::v1::deltas::delta_json::change_to_json;
    use crate::http::v1::deltas::write_json;
    use yakt_core::image::ObjectKinds;
    use yakt_core::records::{ClearElrRecord, PartitionRecord};
    use yakt_core::rules::test_cluster::{TestCluster, broker_ids, topic_id};

    /// Reads all topics and partitions through the cache, compares their JSON, and returns how many were encoded.
    fn count_encoded_changes(cache: &JsonCache, image: &Image) -> usize {
        let count = Cell::new(0);
        for change in image.changed_since(-1, ObjectKinds::TOPIC | ObjectKinds::PARTITION) {
            let encode = |output: &mut _| write_json(&change_to_json(image, &change), output);
            let (mut json, mut expected) = (b"[".to_vec(), b"[".to_vec());
            cache.write(image, &change, &mut json, |output| {
                count.set(count.get() + 1);
                encode(output);
            });
            encode(&mut expected);
            assert_eq!(json, expected);
        }
        count.get()
    }

    #[test]
    fn each_version_of_a_partition_is_encoded_once() {
        let mut cluster = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2], &[2, 1]]);
        let (cache, earlier_image) = (JsonCache::default(), cluster.image.clone());
        assert_eq!(count_encoded_changes(&cache, &cluster.image), 3);
        assert_eq!(count_encoded_changes(&cache, &cluster.image), 0);

        for index in 0..2 {
            let mut partition = cluster.image.partition(topic_id("a"), index).unwrap().to_owned();
            (partition.isr, partition.elr) = (broker_ids(&[index + 1]), broker_ids(&[2 - index]));
            let record: PartitionRecord = partition.to_record();
            cluster.write_records([record]);
            assert_eq!(count_encoded_changes(&cache, &cluster.image), 1);
        }
        assert_eq!(count_encoded_changes(&cache, &earlier_image), 0);

        // One record changes both partitions, so they have the same position.
        cluster.write_records([ClearElrRecord { topic_name: "a".to_owned() }]);
        assert_eq!(count_encoded_changes(&cache, &cluster.image), 2);
    }

    #[test]
    fn old_changes_do_not_displace_recent_ones() {
        let assignments: Vec<&[i32]> = vec![&[1]; CACHED_OFFSETS_MAX + 99];
        let image = TestCluster::new().with_brokers(1).with_topic("a", &assignments).image;
        let cache = JsonCache::default();
        count_encoded_changes(&cache, &image);
        assert_eq!(count_encoded_changes(&cache, &image), 100);
    }
}
