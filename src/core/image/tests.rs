//! Tests of the image as a whole; tests of a single file are at its end.

mod each_record;
mod histories;

use super::*;
use crate::base::ids::*;
use crate::records::control::snapshot_head;
use crate::records::*;

/// An image under construction: each record is a separate batch, one second after the previous one.
#[derive(Default)]
pub(super) struct ImageBuilder {
    pub(super) image: Image,
}

impl ImageBuilder {
    /// Applies the record at the next offset.
    #[track_caller]
    pub(super) fn apply_record(&mut self, record: impl Into<Record>) -> Offset {
        self.try_apply_record(record).expect("the record fits")
    }

    /// Works like `apply_record`, but for a record that may be invalid; then the image stays unchanged.
    pub(super) fn try_apply_record(
        &mut self,
        record: impl Into<Record>,
    ) -> Result<Offset, ApplyError> {
        self.try_apply_sessionless_record(record, &[])
    }

    pub(super) fn try_apply_sessionless_record(
        &mut self,
        record: impl Into<Record>,
        sessionless_brokers: &[BrokerId],
    ) -> Result<Offset, ApplyError> {
        let offset = self.image.end_offset();
        let mut image_after = self.image.clone();
        let time = 1_000_000 + offset * 1000;
        image_after.apply_records(offset, 1, time, &[record.into()], sessionless_brokers)?;
        self.image = image_after;
        Ok(offset)
    }
}

impl Image {
    /// Changed and deleted objects, in the order of offsets.
    fn changes(&self, after_offset: Offset, kinds: ObjectKinds) -> Vec<ObjectChange<'_>> {
        changes_since::in_order(
            self.changed_since(after_offset, kinds).chain(self.deleted_since(after_offset, kinds)),
        )
    }
}

pub(super) fn broker_ids(list: &[i32]) -> Vec<BrokerId> {
    list.iter().map(|id| BrokerId(*id)).collect()
}

pub(super) fn topic_id(number: u32) -> Uuid {
    Uuid::from_u128(0x7000 + u128::from(number))
}

pub(super) fn metadata_version_record(level: i16) -> FeatureLevelRecord {
    FeatureLevelRecord {
        name: crate::base::features::METADATA_VERSION.to_owned(),
        feature_level: level,
    }
}

pub(super) fn registration_record(id: i32, epoch: i64) -> RegisterBrokerRecord {
    RegisterBrokerRecord {
        broker_id: BrokerId(id),
        incarnation_id: Uuid::from_u128(0xb000 + id as u128 * 1000 + epoch as u128),
        broker_epoch: epoch,
        end_points: vec![BrokerEndpoint {
            name: "PLAINTEXT".to_owned(),
            host: format!("broker-{id}"),
            port: 9092,
            security_protocol: 0,
        }],
        rack: None,
        log_dirs: vec![Uuid::from_u128(0xd000 + id as u128)],
        ..RegisterBrokerRecord::default()
    }
}

pub(super) fn partition_record(topic: u32, index: i32, replicas: &[i32]) -> PartitionRecord {
    let replicas = broker_ids(replicas);
    PartitionRecord {
        partition_id: index,
        topic_id: topic_id(topic),
        isr: replicas.clone(),
        leader: replicas.first().copied().unwrap_or(BrokerId(-1)),
        leader_epoch: 0,
        partition_epoch: 0,
        directories: replicas.iter().map(|id| Uuid::from_u128(0xd000 + id.0 as u128)).collect(),
        replicas,
        ..PartitionRecord::default()
    }
}

/// The image after writing and loading a snapshot, with or without the file beside it.
pub(super) fn reload_image(image: &Image, with_extra_state: bool) -> Image {
    let extra_state = with_extra_state.then(|| image.side_bytes().into());
    let mut loader =
        SnapshotLoader::new(image.end_offset(), image.last_epoch(), extra_state).expect("it reads");
    let features = image.features();
    let header = snapshot_head(image.last_timestamp, features.kraft_version(), features.voters());
    header.iter().for_each(|record| loader.control(record));
    for record in image.snapshot_records() {
        loader.load_record(&record).expect("a snapshot's records fit each other");
    }
    loader.finish().expect("nothing is left over")
}

#[test]
fn topic_count_from_start_name_matches_iteration() {
    let mut builder = ImageBuilder::default();
    assert_eq!(builder.image.topic_count_from("t"), 0);
    for topic_number in 0..500 {
        builder.apply_record(TopicRecord {
            name: format!("t{:03}", topic_number * 7 % 500),
            topic_id: topic_id(topic_number),
        });
    }
    for topic_number in (0..500).step_by(3) {
        builder.apply_record(RemoveTopicRecord { topic_id: topic_id(topic_number) });
    }
    let image = &builder.image;
    for name in (0..=500)
        .map(|topic_number| format!("t{topic_number:03}"))
        .chain(["", "t25", "u"].map(str::to_owned))
    {
        assert_eq!(image.topic_count_from(&name), image.topics_from(&name).count(), "{name}");
    }
}

#[test]
fn partition_iteration_starts_at_given_index() {
    for indexes in [&[0, 1, 2, 3][..], &[5, 6, 0, 1, 9], &[]] {
        let mut builder = ImageBuilder::default();
        builder.apply_record(TopicRecord { name: "orders".to_owned(), topic_id: topic_id(1) });
        indexes
            .iter()
            .for_each(|index| _ = builder.apply_record(partition_record(1, *index, &[1])));
        let topic = builder.image.topic(topic_id(1)).unwrap();
        for from in (-1..=10).chain([i32::MIN, i32::MAX]) {
            let expected =
                topic.partitions().map(PartitionView::index).filter(|index| *index >= from);
            assert!(topic.partitions_from(from).map(PartitionView::index).eq(expected), "{from}");
        }
    }
}
