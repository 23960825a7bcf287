//! Converts an image into records, in Kafka's order, and such records into an image.
//!
//! What records cannot hold (stamps, tombstones, log times, extra state) is written into a file beside them:
//! see `extra_state_file.rs`. With both, the loaded image is identical.

use bytes::Bytes;

use crate::base::ids::{ConfigResource, Epoch, Offset, Stamp};
use crate::records::batch::Batch;
use crate::records::control::ControlRecord;
use crate::records::{
    AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord, DelegationTokenRecord,
    FeatureLevelRecord, PartitionRecord, ProducerIdsRecord, Record, RegisterBrokerRecord,
    TopicRecord, UserScramCredentialRecord,
};

use super::Image;
use super::cluster::{BrokerRegistration, ControllerRegistration};
use super::error::ApplyError;
use super::extra_state_file;
use super::extra_state_file::Stamps;
use super::stamped_map::{QuotaEntity, Stamped};
use super::views::{PartitionView, TopicView};
use crate::base::features::{METADATA_VERSION, gate};

/// An object that has a record in a snapshot.
#[derive(Clone, Copy)]
pub(super) enum SnapshotItem<'a> {
    Feature(&'a str, i16, Stamp),
    Broker(&'a BrokerRegistration),
    Controller(&'a ControllerRegistration),
    Topic(TopicView<'a>),
    Partition(PartitionView<'a>),
    Config(&'a ConfigResource, &'a str, &'a str, Stamp),
    Quota(&'a QuotaEntity, &'a str, f64, Stamp),
    ProducerIds(i64, Stamp),
    Acl(&'a Stamped<AccessControlEntryRecord>),
    Credential(&'a Stamped<UserScramCredentialRecord>),
    Token(&'a Stamped<DelegationTokenRecord>),
}

/// Writing.
impl Image {
    /// The records of a snapshot between header and footer, always in the same order (`MetadataImage.write`,
    /// 4.3.1, whose order within a group is random). Written at the image's own metadata.version, no record
    /// has a field that its version lacks.
    pub fn snapshot_records(&self) -> impl Iterator<Item = Record> + '_ {
        let metadata_version = self.features.metadata_version().unwrap_or_default();
        self.snapshot_items().map(move |item| item.build_record(metadata_version))
    }

    /// All objects that have a record in a snapshot, in the order of records.
    pub(super) fn snapshot_items(&self) -> impl Iterator<Item = SnapshotItem<'_>> {
        let feature = |(name, level, stamp)| SnapshotItem::Feature(name, level, stamp);
        let is_first =
            |item: &SnapshotItem<'_>| matches!(item, SnapshotItem::Feature(METADATA_VERSION, ..));
        let first_features = self.features.iter().map(feature).filter(is_first);
        let other_features = self.features.iter().map(feature).filter(move |item| !is_first(item));
        let topics = self.topics().flat_map(|topic| {
            std::iter::once(SnapshotItem::Topic(topic))
                .chain(topic.partitions().map(SnapshotItem::Partition))
        });
        let configs = self.configs().flat_map(|(resource, config)| {
            let stamp = config.stamp();
            config.iter().map(move |(key, value)| SnapshotItem::Config(resource, key, value, stamp))
        });
        let quotas = self.quotas().flat_map(|(entity, quotas)| {
            let keys = quotas.value.iter();
            keys.map(move |(key, value)| SnapshotItem::Quota(entity, key, *value, quotas.stamp))
        });
        let next_id = self.next_producer_id.iter();
        first_features
            .chain(other_features)
            .chain(self.brokers().map(SnapshotItem::Broker))
            .chain(self.controllers().map(SnapshotItem::Controller))
            .chain(topics)
            .chain(configs)
            .chain(quotas)
            .chain(next_id.map(|next_id| SnapshotItem::ProducerIds(next_id.value, next_id.stamp)))
            .chain(self.acls().map(SnapshotItem::Acl))
            .chain(self.scram_credentials().map(SnapshotItem::Credential))
            .chain(self.delegation_tokens().map(SnapshotItem::Token))
    }
}

impl SnapshotItem<'_> {
    fn build_record(&self, metadata_version: i16) -> Record {
        match *self {
            Self::Feature(name, feature_level, _) => {
                FeatureLevelRecord { name: name.to_owned(), feature_level }.into()
            }
            Self::Broker(broker) => registration_record(broker, metadata_version).into(),
            Self::Controller(controller) => controller.to_record().into(),
            Self::Topic(topic) => {
                TopicRecord { name: topic.name().to_owned(), topic_id: topic.id() }.into()
            }
            Self::Partition(partition) => partition_record(partition, metadata_version).into(),
            Self::Config(resource, key, value, _) => ConfigRecord {
                resource_type: resource.kind as i8,
                resource_name: resource.name.clone(),
                name: key.to_owned(),
                value: Some(value.to_owned()),
            }
            .into(),
            Self::Quota(entity, key, value, _) => ClientQuotaRecord {
                entity: entity.to_data(),
                key: key.to_owned(),
                value,
                remove: false,
            }
            .into(),
            // The owner of the last block is not part of the state; Kafka writes no broker either.
            Self::ProducerIds(next_producer_id, _) => {
                ProducerIdsRecord::without_broker(next_producer_id).into()
            }
            Self::Acl(acl) => acl.value.clone().into(),
            Self::Credential(credential) => credential.value.clone().into(),
            Self::Token(token) => token.value.clone().into(),
        }
    }

    /// The stamp of its last change. Topics and partitions have no time in it, because the offset determines
    /// it.
    pub(super) fn stamp(&self) -> Stamp {
        match *self {
            Self::Feature(.., stamp)
            | Self::Config(.., stamp)
            | Self::Quota(.., stamp)
            | Self::ProducerIds(_, stamp) => stamp,
            Self::Broker(broker) => broker.stamp,
            Self::Controller(controller) => controller.stamp,
            Self::Topic(topic) => Stamp { offset: topic.last_change_offset(), time: 0 },
            Self::Partition(partition) => Stamp { offset: partition.last_change_offset(), time: 0 },
            Self::Acl(acl) => acl.stamp,
            Self::Credential(credential) => credential.stamp,
            Self::Token(token) => token.stamp,
        }
    }
}

/// The registration without fields that this metadata.version lacks.
fn registration_record(broker: &BrokerRegistration, metadata_version: i16) -> RegisterBrokerRecord {
    let mut record = broker.to_record();
    if metadata_version < gate::ZOOKEEPER_MIGRATION {
        record.is_migrating_zk_broker = false;
    }
    if metadata_version < gate::DIRECTORIES {
        record.log_dirs.clear();
    }
    if metadata_version < gate::CORDONED_DIRECTORIES {
        record.cordoned_log_dirs = None;
    }
    record
}

/// The partition without fields that this metadata.version lacks.
fn partition_record(partition: PartitionView<'_>, metadata_version: i16) -> PartitionRecord {
    let mut record = partition.to_owned().to_record();
    if metadata_version < gate::DIRECTORIES {
        record.directories.clear();
    }
    if metadata_version < gate::ELR {
        record.eligible_leader_replicas = None;
        record.last_known_elr = None;
    }
    record
}

/// Creates an image from the records of a snapshot.
pub struct SnapshotLoader {
    image: Image,
    stamps: Option<Stamps>,
    /// The stamp of all objects if there is no file beside the snapshot.
    end_stamp: Stamp,
}

impl SnapshotLoader {
    /// Begins an image with this end offset and epoch. With the bytes of [`Image::side_bytes`] the result is
    /// identical to the original image. Without them, as for a snapshot of Apache's, all objects get a stamp
    /// at the end offset.
    pub fn new(
        end_offset: Offset,
        epoch: Epoch,
        extra_state: Option<Bytes>,
    ) -> Result<Self, ApplyError> {
        let mut image = Image { end_offset, last_epoch: epoch, ..Image::default() };
        let end_stamp = Stamp { offset: end_offset - 1, time: 0 };
        image.tombstones.complete_since = Some(end_stamp.offset);
        let stamps = extra_state
            .map(|bytes| extra_state_file::read_extra_state(bytes, &mut image))
            .transpose()?;
        if image.end_offset != end_offset {
            return Err(ApplyError::NotNext { expected: end_offset, found: image.end_offset });
        }
        Ok(Self { image, stamps, end_stamp })
    }

    /// Applies the next batch of the snapshot, control batches included.
    pub fn batch(&mut self, batch: &Batch) -> Result<(), ApplyError> {
        for record in batch.decode_control()? {
            self.control(&record);
        }
        batch.decode()?.iter().try_for_each(|record| self.load_record(record))
    }

    /// Applies the next record of the snapshot.
    pub fn load_record(&mut self, record: &Record) -> Result<(), ApplyError> {
        use Record::{AbortTransaction, BeginTransaction, EndTransaction};
        if matches!(record, BeginTransaction(_) | EndTransaction(_) | AbortTransaction(_)) {
            return Err(ApplyError::NotInSnapshots(record.name()));
        }
        let Some(stamps) = &mut self.stamps else {
            return self.image.apply_change(record, self.end_stamp);
        };
        let stamp = stamps.next_stamp(record)?;
        match record {
            // The extra state was read from the file.
            Record::RegisterBroker(registration) => {
                self.image.cluster.register_broker(registration, stamp)?;
                let registration_offset = stamps.read_registration_offset()?;
                self.image
                    .cluster
                    .set_registration_offset(registration.broker_id, registration_offset);
                Ok(())
            }
            record => self.image.apply_change(record, stamp),
        }
    }

    /// Applies a control record from the snapshot's header.
    pub fn control(&mut self, record: &ControlRecord) {
        if let ControlRecord::SnapshotHeader { last_contained_log_time } = record
            && self.stamps.is_none()
        {
            self.end_stamp.time = *last_contained_log_time;
            self.image.last_timestamp = *last_contained_log_time;
            self.image.offset_times.add_batch_time(self.end_stamp.offset, *last_contained_log_time);
        }
        self.image.apply_control_record(record, None);
    }

    /// The image after all records were applied.
    pub fn finish(mut self) -> Result<Image, ApplyError> {
        self.stamps.take().map_or(Ok(()), Stamps::finish)?;
        Ok(self.image)
    }
}

/// Two images are equal if all their objects are, whatever their internal storage.
impl PartialEq for Image {
    fn eq(&self, other: &Self) -> bool {
        self.features.kraft_version() == other.features.kraft_version()
            && self.features.voters() == other.features.voters()
            && self.open_transaction() == other.open_transaction()
            && self.snapshot_records().eq(other.snapshot_records())
            && self.side_bytes() == other.side_bytes()
    }
}
