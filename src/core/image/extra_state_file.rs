//! The image's part of the file beside a snapshot: what records cannot hold.
//!
//! ```text
//! version 1, or 2 and the last leader before a migration | end offset, epoch, time, feature epoch
//! | complete since | times | tombstones
//! | incarnations | ended ones in order | producer blocks | one stamp per record of the snapshot
//! ```
//!
//! Objects that were records are written as records, in their newest version. Stamps are in the order of the
//! snapshot's records, so they need no keys.
//!
//! Two lists have entries that releases before 0.3.0 read without effect. The times end with those of
//! `changes_timeline.rs`. The producer blocks begin with the replaced ones, which each later block of a broker overwrites.

use std::sync::Arc;

use bytes::Bytes;

use crate::base::ids::{BrokerId, ConfigKind, ConfigResource, Offset, Stamp};
use crate::records::Record;

use super::Image;
use super::changes_since::DeletedObject;
use super::cluster::{BrokerRegistration, ClusterImage};
use super::error::ApplyError;
use super::extra_state::{Incarnation, ProducerBlock};
use super::extra_state_primitives::{ExtraStateReader, ExtraStateWriter, invalid_file_error};
use super::partition::Partition;
use super::snapshot_records::SnapshotItem;
use super::stamped_map::QuotaEntity;

/// Version of the format; other versions are refused.
const VERSION: u8 = 1;
/// The format after a migration to Kafka. It has its own version, because releases that do not support
/// migrations must not lead such a quorum.
const VERSION_MIGRATED_TO_KAFKA: u8 = 2;

impl Image {
    /// The image's part of the file beside its snapshot, for
    /// [`SnapshotLoader::new`](super::snapshot_records::SnapshotLoader::new).
    pub fn side_bytes(&self) -> Vec<u8> {
        let mut out = ExtraStateWriter(Vec::new());
        match self.features.migrated_to_kafka_by {
            None => out.0.push(VERSION),
            Some(BrokerId(leader)) => {
                out.0.push(VERSION_MIGRATED_TO_KAFKA);
                out.write_signed(i64::from(leader));
            }
        }
        out.write_signed(self.end_offset);
        out.write_signed(i64::from(self.last_epoch));
        out.write_signed(self.last_timestamp);
        out.write_signed(self.features.epoch().unwrap_or(-1));
        out.write_signed(self.complete_since());
        let times = self.offset_times.iter().chain(self.timeline_breaks.to_time_entries());
        out.write_list(times, |out, (offset, time)| out.write_stamp(Stamp { offset, time }));
        out.write_list(self.tombstones.iter(), |out, (stamp, deleted_object)| {
            out.write_stamp(*stamp);
            out.write_deleted_object(deleted_object);
        });
        out.write_list(self.extra_state.incarnations.values(), |out, incarnation| {
            out.write_incarnation(incarnation)
        });
        out.write_list(self.extra_state.closed_incarnations.iter(), |out, id| out.write_uuid(*id));
        let replaced_blocks = self.extra_state.replaced_blocks.iter().map(|(_, block)| block);
        let blocks = replaced_blocks.chain(self.extra_state.producer_id_blocks.values());
        out.write_list(blocks, |out, block| out.write_producer_block(block));
        for item in self.snapshot_items() {
            self.write_stamp(&mut out, &item);
        }
        out.0
    }

    fn write_stamp(&self, out: &mut ExtraStateWriter, item: &SnapshotItem<'_>) {
        let stamp = item.stamp();
        out.write_signed(self.end_offset - stamp.offset);
        if !matches!(item, SnapshotItem::Topic(_) | SnapshotItem::Partition(_)) {
            out.write_signed(self.last_timestamp - stamp.time);
        }
        if let SnapshotItem::Broker(broker) = item {
            out.write_signed(self.end_offset - broker.registered_at);
        }
    }
}

/// Decodes everything except the stamps into `image`, and returns the stamps.
pub(super) fn read_extra_state(bytes: Bytes, image: &mut Image) -> Result<Stamps, ApplyError> {
    let mut input = ExtraStateReader::new(bytes);
    image.features.migrated_to_kafka_by = match input.read_byte()? {
        VERSION => None,
        VERSION_MIGRATED_TO_KAFKA => Some(input.read_broker_id()?),
        _ => return Err(invalid_file_error("it has another version")),
    };
    image.end_offset = input.read_signed()?;
    image.last_epoch = input.read_number()?;
    image.last_timestamp = input.read_signed()?;
    let feature_epoch = input.read_signed()?;
    image.features.last_change_offset = (feature_epoch >= 0).then_some(feature_epoch);
    let complete_since = input.read_signed()?;
    image.tombstones.complete_since = (complete_since >= 0).then_some(complete_since);
    for _ in 0..input.read_count()? {
        let Stamp { offset, time } = input.read_stamp()?;
        if offset < 0 && image.offset_times.iter().next().is_some() {
            image.timeline_breaks.add_time_entry(offset, time);
        } else {
            image.offset_times.add_batch_time(offset, time);
        }
    }
    for _ in 0..input.read_count()? {
        let stamp = input.read_stamp()?;
        image.tombstones.push(stamp, input.read_deleted_object()?);
    }
    for _ in 0..input.read_count()? {
        let incarnation = input.read_incarnation()?;
        image.extra_state.incarnations.insert(incarnation.id, Arc::new(incarnation));
    }
    for _ in 0..input.read_count()? {
        image.extra_state.closed_incarnations.push_back(input.read_uuid()?);
    }
    let mut replaced_blocks = Vec::new();
    for _ in 0..input.read_count()? {
        let block = Arc::new(input.read_producer_block()?);
        let stamp = block.stamp;
        let replaced_block = image.extra_state.producer_id_blocks.insert(block.broker_id, block);
        replaced_blocks.extend(replaced_block.map(|replaced_block| (stamp, replaced_block)));
    }
    replaced_blocks.sort_by_key(|(stamp, _)| stamp.offset);
    image.extra_state.replaced_blocks = replaced_blocks.into_iter().collect();
    Ok(Stamps { input, end_offset: image.end_offset, last_timestamp: image.last_timestamp })
}

/// The stamps of a snapshot's records.
pub(super) struct Stamps {
    input: ExtraStateReader,
    end_offset: Offset,
    last_timestamp: i64,
}

impl Stamps {
    /// The stamp of the next record.
    pub(super) fn next_stamp(&mut self, record: &Record) -> Result<Stamp, ApplyError> {
        let offset = self.end_offset.saturating_sub(self.input.read_signed()?);
        let is_row = matches!(record, Record::Topic(_) | Record::Partition(_));
        let time =
            if is_row { 0 } else { self.last_timestamp.saturating_sub(self.input.read_signed()?) };
        Ok(Stamp { offset, time })
    }
    /// Where a broker registered; follows the broker's stamp.
    pub(super) fn read_registration_offset(&mut self) -> Result<Offset, ApplyError> {
        Ok(self.end_offset.saturating_sub(self.input.read_signed()?))
    }
    /// Checks that no bytes are left after the last record.
    pub(super) fn finish(self) -> Result<(), ApplyError> {
        if self.input.is_empty() {
            Ok(())
        } else {
            Err(invalid_file_error("it has more stamps than records"))
        }
    }
}

impl ExtraStateWriter {
    fn write_incarnation(&mut self, incarnation: &Incarnation) {
        self.write_uuid(incarnation.id);
        self.write_signed(i64::from(incarnation.broker_id.0));
        self.write_bool(incarnation.sessionless);
        self.write_unsigned(u64::from(incarnation.changes));
        self.write_stamp(incarnation.registered);
        self.write_option(incarnation.changed, Self::write_stamp);
        self.write_bool(incarnation.was_unfenced);
        self.write_option(incarnation.closed.as_ref(), |out, broker| {
            out.write_record(broker.to_record());
            out.write_signed(broker.registered_at);
            out.write_stamp(broker.stamp);
        });
    }
    fn write_producer_block(&mut self, block: &ProducerBlock) {
        self.write_signed(i64::from(block.broker_id.0));
        self.write_signed(block.broker_epoch);
        self.write_option(block.incarnation_id, Self::write_uuid);
        self.write_signed(block.first);
        self.write_signed(block.next);
        self.write_stamp(block.stamp);
    }
    fn write_deleted_object(&mut self, deleted_object: &DeletedObject) {
        match deleted_object {
            DeletedObject::Feature(name) => {
                self.0.push(0);
                self.write_bytes(name.as_bytes());
            }
            DeletedObject::Broker { id, epoch, incarnation_id } => {
                self.0.push(1);
                self.write_signed(i64::from(id.0));
                self.write_signed(*epoch);
                self.write_uuid(*incarnation_id);
            }
            DeletedObject::Topic { id, name } => {
                self.0.push(2);
                self.write_uuid(*id);
                self.write_bytes(name.as_bytes());
            }
            DeletedObject::Partition { topic, partition } => {
                self.0.push(3);
                self.write_bytes(topic.as_bytes());
                self.write_record(partition.to_record());
            }
            DeletedObject::Config(resource) => {
                self.0.push(4);
                self.0.push(resource.kind as u8);
                self.write_bytes(resource.name.as_bytes());
            }
            DeletedObject::Quota(entity) => {
                self.0.push(5);
                self.write_list(entity.0.iter(), |out, (kind, name)| {
                    out.write_bytes(kind.as_bytes());
                    out.write_option(name.as_ref(), |out, name| out.write_bytes(name.as_bytes()));
                });
            }
            DeletedObject::Acl(record) => {
                self.0.push(6);
                self.write_record(record.clone());
            }
            DeletedObject::Credential(record) => {
                self.0.push(7);
                self.write_record(record.clone());
            }
            DeletedObject::Token(record) => {
                self.0.push(8);
                self.write_record(record.clone());
            }
            // Older releases cannot read this tombstone, nor the record that causes it: see
            // `gate::CONTROLLER_UNREGISTRATION`.
            DeletedObject::Controller(id) => {
                self.0.push(9);
                self.write_signed(i64::from(id.0));
            }
        }
    }
}

impl ExtraStateReader {
    fn read_incarnation(&mut self) -> Result<Incarnation, ApplyError> {
        Ok(Incarnation {
            id: self.read_uuid()?,
            broker_id: self.read_broker_id()?,
            sessionless: self.read_bool()?,
            changes: u32::try_from(self.read_unsigned()?)
                .map_err(|_| invalid_file_error("a count is too large"))?,
            registered: self.read_stamp()?,
            changed: self.read_option(Self::read_stamp)?,
            was_unfenced: self.read_bool()?,
            closed: self.read_option(Self::read_closed_registration)?,
        })
    }
    fn read_closed_registration(&mut self) -> Result<Arc<BrokerRegistration>, ApplyError> {
        let Record::RegisterBroker(record) = self.read_record()? else {
            return Err(invalid_file_error("a registration is something else"));
        };
        let registration_offset = self.read_signed()?;
        let stamp = self.read_stamp()?;
        let mut cluster = ClusterImage::default();
        cluster.register_broker(&record, stamp)?;
        cluster.set_registration_offset(record.broker_id, registration_offset);
        let broker = cluster.brokers.get(&record.broker_id).cloned();
        broker.ok_or(ApplyError::UnknownBroker(record.broker_id))
    }
    fn read_producer_block(&mut self) -> Result<ProducerBlock, ApplyError> {
        Ok(ProducerBlock {
            broker_id: self.read_broker_id()?,
            broker_epoch: self.read_signed()?,
            incarnation_id: self.read_option(Self::read_uuid)?,
            first: self.read_signed()?,
            next: self.read_signed()?,
            stamp: self.read_stamp()?,
        })
    }
    fn read_deleted_object(&mut self) -> Result<DeletedObject, ApplyError> {
        Ok(match self.read_byte()? {
            0 => DeletedObject::Feature(self.read_string()?),
            1 => DeletedObject::Broker {
                id: self.read_broker_id()?,
                epoch: self.read_signed()?,
                incarnation_id: self.read_uuid()?,
            },
            2 => DeletedObject::Topic { id: self.read_uuid()?, name: self.read_string()? },
            3 => {
                let topic = self.read_string()?;
                match self.read_record()? {
                    Record::Partition(record) => DeletedObject::Partition {
                        topic,
                        partition: Partition::from_record(&record)?,
                    },
                    _ => return Err(invalid_file_error("a partition is something else")),
                }
            }
            4 => {
                let kind = ConfigKind::from_code(self.read_byte()? as i8);
                let kind = kind.ok_or_else(|| invalid_file_error("a resource has no such kind"))?;
                DeletedObject::Config(ConfigResource { kind, name: self.read_string()? })
            }
            5 => {
                let mut parts = Vec::new();
                for _ in 0..self.read_count()? {
                    parts.push((self.read_string()?, self.read_option(Self::read_string)?));
                }
                DeletedObject::Quota(QuotaEntity(parts))
            }
            6..=8 => match self.read_record()? {
                Record::AccessControlEntry(record) => DeletedObject::Acl(record),
                Record::UserScramCredential(record) => DeletedObject::credential(record),
                Record::DelegationToken(record) => DeletedObject::Token(record),
                _ => return Err(invalid_file_error("a tombstone is something else")),
            },
            9 => DeletedObject::Controller(self.read_broker_id()?),
            _ => return Err(invalid_file_error("a tombstone has no such kind")),
        })
    }
}
