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

use std::sync::Arc;

use bytes::Bytes;

use crate::ids::{BrokerId, ConfigKind, ConfigResource, Offset, Stamp};
use crate::records::Record;

use super::Image;
use super::changes_since::DeletedObject;
use super::cluster::{BrokerRegistration, ClusterImage};
use super::error::ApplyError;
use super::extra_state::{Incarnation, ProducerBlock};
use super::extra_state_primitives::{ExtraStateReader, ExtraStateWriter, invalid_file};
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
                out.signed(i64::from(leader));
            }
        }
        out.signed(self.end_offset);
        out.signed(i64::from(self.last_epoch));
        out.signed(self.last_time);
        out.signed(self.features.epoch().unwrap_or(-1));
        out.signed(self.complete_since());
        out.list(self.times.iter(), |out, (offset, time)| out.stamp(Stamp { offset, time }));
        out.list(self.tombstones.iter(), |out, (stamp, deleted)| {
            out.stamp(*stamp);
            out.deleted_object(deleted);
        });
        out.list(self.extra_state.incarnations.values(), |out, incarnation| {
            out.incarnation(incarnation)
        });
        out.list(self.extra_state.closed.iter(), |out, id| out.uuid(*id));
        out.list(self.extra_state.blocks.values(), |out, block| out.block(block));
        for item in self.items() {
            self.write_stamp(&mut out, &item);
        }
        out.0
    }

    fn write_stamp(&self, out: &mut ExtraStateWriter, item: &SnapshotItem<'_>) {
        let stamp = item.stamp();
        out.signed(self.end_offset - stamp.offset);
        if !matches!(item, SnapshotItem::Topic(_) | SnapshotItem::Partition(_)) {
            out.signed(self.last_time - stamp.time);
        }
        if let SnapshotItem::Broker(broker) = item {
            out.signed(self.end_offset - broker.registered_at);
        }
    }
}

/// Decodes everything except the stamps into `image`, and returns the stamps.
pub(super) fn read(bytes: Bytes, image: &mut Image) -> Result<Stamps, ApplyError> {
    let mut input = ExtraStateReader::new(bytes);
    image.features.migrated_to_kafka_by = match input.byte()? {
        VERSION => None,
        VERSION_MIGRATED_TO_KAFKA => Some(input.broker_id()?),
        _ => return Err(invalid_file("it has another version")),
    };
    image.end_offset = input.signed()?;
    image.last_epoch = input.number()?;
    image.last_time = input.signed()?;
    let feature_epoch = input.signed()?;
    image.features.last_change_offset = (feature_epoch >= 0).then_some(feature_epoch);
    let complete_since = input.signed()?;
    image.tombstones.complete_since = (complete_since >= 0).then_some(complete_since);
    for _ in 0..input.count()? {
        let Stamp { offset, time } = input.stamp()?;
        image.times.record(offset, time);
    }
    for _ in 0..input.count()? {
        let stamp = input.stamp()?;
        image.tombstones.push(stamp, input.deleted_object()?);
    }
    for _ in 0..input.count()? {
        let incarnation = input.incarnation()?;
        image.extra_state.incarnations.insert(incarnation.id, Arc::new(incarnation));
    }
    for _ in 0..input.count()? {
        image.extra_state.closed.push_back(input.uuid()?);
    }
    for _ in 0..input.count()? {
        let block = input.block()?;
        image.extra_state.blocks.insert(block.broker_id, Arc::new(block));
    }
    Ok(Stamps { input, end_offset: image.end_offset, last_time: image.last_time })
}

/// The stamps of a snapshot's records.
pub(super) struct Stamps {
    input: ExtraStateReader,
    end_offset: Offset,
    last_time: i64,
}

impl Stamps {
    /// The stamp of the next record.
    pub(super) fn next(&mut self, record: &Record) -> Result<Stamp, ApplyError> {
        let offset = self.end_offset.saturating_sub(self.input.signed()?);
        let is_row = matches!(record, Record::Topic(_) | Record::Partition(_));
        let time = if is_row { 0 } else { self.last_time.saturating_sub(self.input.signed()?) };
        Ok(Stamp { offset, time })
    }
    /// Where a broker registered; follows the broker's stamp.
    pub(super) fn registered_at(&mut self) -> Result<Offset, ApplyError> {
        Ok(self.end_offset.saturating_sub(self.input.signed()?))
    }
    /// Checks that no bytes are left after the last record.
    pub(super) fn finish(self) -> Result<(), ApplyError> {
        if self.input.is_empty() {
            Ok(())
        } else {
            Err(invalid_file("it has more stamps than records"))
        }
    }
}

impl ExtraStateWriter {
    fn incarnation(&mut self, incarnation: &Incarnation) {
        self.uuid(incarnation.id);
        self.signed(i64::from(incarnation.broker_id.0));
        self.flag(incarnation.sessionless);
        self.unsigned(u64::from(incarnation.changes));
        self.stamp(incarnation.registered);
        self.option(incarnation.changed, Self::stamp);
        self.flag(incarnation.was_unfenced);
        self.option(incarnation.closed.as_ref(), |out, broker| {
            out.record(broker.to_record());
            out.signed(broker.registered_at);
            out.stamp(broker.stamp);
        });
    }
    fn block(&mut self, block: &ProducerBlock) {
        self.signed(i64::from(block.broker_id.0));
        self.signed(block.broker_epoch);
        self.option(block.incarnation_id, Self::uuid);
        self.signed(block.first);
        self.signed(block.next);
        self.stamp(block.stamp);
    }
    fn deleted_object(&mut self, deleted_object: &DeletedObject) {
        match deleted_object {
            DeletedObject::Feature(name) => {
                self.0.push(0);
                self.bytes(name.as_bytes());
            }
            DeletedObject::Broker { id, epoch, incarnation_id } => {
                self.0.push(1);
                self.signed(i64::from(id.0));
                self.signed(*epoch);
                self.uuid(*incarnation_id);
            }
            DeletedObject::Topic { id, name } => {
                self.0.push(2);
                self.uuid(*id);
                self.bytes(name.as_bytes());
            }
            DeletedObject::Partition { topic, partition } => {
                self.0.push(3);
                self.bytes(topic.as_bytes());
                self.record(partition.to_record());
            }
            DeletedObject::Config(resource) => {
                self.0.push(4);
                self.0.push(resource.kind as u8);
                self.bytes(resource.name.as_bytes());
            }
            DeletedObject::Quota(entity) => {
                self.0.push(5);
                self.list(entity.0.iter(), |out, (kind, name)| {
                    out.bytes(kind.as_bytes());
                    out.option(name.as_ref(), |out, name| out.bytes(name.as_bytes()));
                });
            }
            DeletedObject::Acl(record) => {
                self.0.push(6);
                self.record(record.clone());
            }
            DeletedObject::Credential(record) => {
                self.0.push(7);
                self.record(record.clone());
            }
            DeletedObject::Token(record) => {
                self.0.push(8);
                self.record(record.clone());
            }
            // Older releases cannot read this tombstone, nor the record that causes it: see
            // `gate::CONTROLLER_UNREGISTRATION`.
            DeletedObject::Controller(id) => {
                self.0.push(9);
                self.signed(i64::from(id.0));
            }
        }
    }
}

impl ExtraStateReader {
    fn incarnation(&mut self) -> Result<Incarnation, ApplyError> {
        Ok(Incarnation {
            id: self.uuid()?,
            broker_id: self.broker_id()?,
            sessionless: self.flag()?,
            changes: u32::try_from(self.unsigned()?)
                .map_err(|_| invalid_file("a count is too large"))?,
            registered: self.stamp()?,
            changed: self.option(Self::stamp)?,
            was_unfenced: self.flag()?,
            closed: self.option(Self::closed_registration)?,
        })
    }
    fn closed_registration(&mut self) -> Result<Arc<BrokerRegistration>, ApplyError> {
        let Record::RegisterBroker(record) = self.record()? else {
            return Err(invalid_file("a registration is something else"));
        };
        let registered_at = self.signed()?;
        let stamp = self.stamp()?;
        let mut cluster = ClusterImage::default();
        cluster.register(&record, stamp)?;
        cluster.set_registered_at(record.broker_id, registered_at);
        let broker = cluster.brokers.get(&record.broker_id).cloned();
        broker.ok_or(ApplyError::UnknownBroker(record.broker_id))
    }
    fn block(&mut self) -> Result<ProducerBlock, ApplyError> {
        Ok(ProducerBlock {
            broker_id: self.broker_id()?,
            broker_epoch: self.signed()?,
            incarnation_id: self.option(Self::uuid)?,
            first: self.signed()?,
            next: self.signed()?,
            stamp: self.stamp()?,
        })
    }
    fn deleted_object(&mut self) -> Result<DeletedObject, ApplyError> {
        Ok(match self.byte()? {
            0 => DeletedObject::Feature(self.text()?),
            1 => DeletedObject::Broker {
                id: self.broker_id()?,
                epoch: self.signed()?,
                incarnation_id: self.uuid()?,
            },
            2 => DeletedObject::Topic { id: self.uuid()?, name: self.text()? },
            3 => {
                let topic = self.text()?;
                match self.record()? {
                    Record::Partition(record) => DeletedObject::Partition {
                        topic,
                        partition: Partition::from_record(&record)?,
                    },
                    _ => return Err(invalid_file("a partition is something else")),
                }
            }
            4 => {
                let kind = ConfigKind::from_code(self.byte()? as i8);
                let kind = kind.ok_or_else(|| invalid_file("a resource has no such kind"))?;
                DeletedObject::Config(ConfigResource { kind, name: self.text()? })
            }
            5 => {
                let mut parts = Vec::new();
                for _ in 0..self.count()? {
                    parts.push((self.text()?, self.option(Self::text)?));
                }
                DeletedObject::Quota(QuotaEntity(parts))
            }
            6..=8 => match self.record()? {
                Record::AccessControlEntry(record) => DeletedObject::Acl(record),
                Record::UserScramCredential(record) => DeletedObject::credential(record),
                Record::DelegationToken(record) => DeletedObject::Token(record),
                _ => return Err(invalid_file("a tombstone is something else")),
            },
            9 => DeletedObject::Controller(self.broker_id()?),
            _ => return Err(invalid_file("a tombstone has no such kind")),
        })
    }
}
