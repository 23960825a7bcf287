//! Applies records to the image.

use std::borrow::Borrow;
use std::sync::Arc;

use crate::ids::{BrokerId, Epoch, Millis, Offset, Stamp, TopicId};
use crate::records::batch::Batch;
use crate::records::control::ControlRecord;
use crate::records::{DecodeError, ProducerIdsRecord, Record};

use super::changes_since::DeletedObject;
use super::cluster::BrokerRegistration;
use super::error::ApplyError;
use super::stamped_map;
use super::stamped_map::Stamped;
use super::{Image, Transaction, topics};

/// Applying records.
impl Image {
    /// Applies a batch, and marks the brokers that are sessionless from then on
    /// ([`extra_state`](super::extra_state)). Each record gets its own offset and the batch's time. After an
    /// error the image is inconsistent and must be dropped.
    pub fn apply_batch(
        &mut self,
        batch: &Batch,
        sessionless: &[BrokerId],
    ) -> Result<(), ApplyError> {
        let (base, epoch, time) = (batch.base_offset(), batch.epoch(), batch.time());
        if batch.is_control() {
            return self.apply_control(base, epoch, time, &batch.decode_control()?);
        }
        self.apply_read(base, epoch, time, batch.raw_records().decoded(), sessionless)
    }

    /// [`apply_batch`](Self::apply_batch) for decoded records.
    pub fn apply_records(
        &mut self,
        base_offset: Offset,
        epoch: Epoch,
        time: Millis,
        records: &[Record],
        sessionless: &[BrokerId],
    ) -> Result<(), ApplyError> {
        self.apply_read(base_offset, epoch, time, records.iter().map(Ok), sessionless)
    }

    /// [`apply_batch`](Self::apply_batch) for records that are decoded one by one.
    pub fn apply_read(
        &mut self,
        base_offset: Offset,
        epoch: Epoch,
        time: Millis,
        records: impl IntoIterator<Item = Result<impl Borrow<Record>, DecodeError>>,
        sessionless: &[BrokerId],
    ) -> Result<(), ApplyError> {
        self.expect_next(base_offset)?;
        let features_before = self.features.epoch();
        for (offset, record) in (base_offset..).zip(records) {
            self.apply(record?.borrow(), Stamp { offset, time })?;
        }
        let stamp = Stamp { offset: self.end_offset - 1, time };
        for id in sessionless {
            self.sessionless(*id, stamp)?;
        }
        if self.features.epoch() != features_before {
            self.features.changed_in = Some(stamp.offset);
        }
        self.last_epoch = epoch;
        Ok(())
    }

    /// Applies control records: they also take offsets, and they define the voters.
    pub fn apply_control(
        &mut self,
        base_offset: Offset,
        epoch: Epoch,
        time: Millis,
        records: &[ControlRecord],
    ) -> Result<(), ApplyError> {
        self.expect_next(base_offset)?;
        for (offset, record) in (base_offset..).zip(records) {
            self.advance(Stamp { offset, time });
            self.control(record);
        }
        match records {
            // Only the last batch before a migration to Kafka has two voter sets: the old voters, the leader
            // first, and the new ones.
            [ControlRecord::KRaftVoters(old_voters), ControlRecord::KRaftVoters(_)] => {
                self.features.handed_over_by = old_voters.first().map(|leader| leader.id);
            }
            [ControlRecord::LeaderChange { .. }, ..] => self.features.handed_over_by = None,
            _ => {}
        }
        self.last_epoch = epoch;
        Ok(())
    }

    /// Applies one record. After an error the image is inconsistent and must be dropped.
    pub fn apply(&mut self, record: &Record, stamp: Stamp) -> Result<(), ApplyError> {
        self.advance(stamp);
        self.change(record, stamp)
    }

    /// Applies one record. Whatever is an error in Kafka's controller is one here; Kafka's metadata loader
    /// ignores some of them.
    #[deny(clippy::wildcard_enum_match_arm, reason = "a new record must say what it does")]
    pub(super) fn change(&mut self, record: &Record, stamp: Stamp) -> Result<(), ApplyError> {
        match record {
            Record::RegisterBroker(it) => {
                let before = self.cluster.register(it, stamp)?;
                let now = self.cluster.brokers.get(&it.broker_id).cloned();
                now.iter().for_each(|now| self.side.registered(now, before.as_ref()));
            }
            Record::UnregisterBroker(it) => {
                let broker = self.cluster.unregister(it)?;
                self.side.closed(&broker, stamp);
                let (id, epoch, incarnation_id) = (broker.id, broker.epoch, broker.incarnation_id);
                self.tombstones.push(stamp, DeletedObject::Broker { id, epoch, incarnation_id });
            }
            Record::FenceBroker(it) => {
                self.cluster.set_fenced(it.id, it.epoch, true, stamp)?;
                self.broker_changed(it.id);
            }
            Record::UnfenceBroker(it) => {
                self.cluster.set_fenced(it.id, it.epoch, false, stamp)?;
                self.broker_changed(it.id);
            }
            Record::BrokerRegistrationChange(it) => {
                self.cluster.change(it, stamp)?;
                self.broker_changed(it.broker_id);
            }
            Record::RegisterController(it) => self.cluster.register_controller(it, stamp)?,
            Record::UnregisterController(it) => {
                self.cluster.unregister_controller(it)?;
                self.tombstones.push(stamp, DeletedObject::Controller(it.controller_id));
            }
            Record::Topic(it) => self.topics.create(it, stamp.offset)?,
            Record::Partition(it) => self.topics.set(it, stamp.offset)?,
            Record::PartitionChange(it) => self.topics.change(it, stamp.offset)?,
            Record::RemoveTopic(it) => {
                let gone = self.topics.remove(it)?;
                self.topic_gone(it.topic_id, gone, stamp);
            }
            Record::ClearElr(it) => self.topics.clear_elr(it, stamp.offset)?,
            Record::Config(it) => {
                let gone = self.configs.apply(it, stamp);
                self.add_tombstone(stamp, gone.map(DeletedObject::Config));
            }
            Record::ClientQuota(it) => {
                let gone = stamped_map::apply_quota(&mut self.quotas, it, stamp);
                self.add_tombstone(stamp, gone.map(DeletedObject::Quota));
            }
            Record::ProducerIds(it) => self.producer_ids(it, stamp)?,
            Record::AccessControlEntry(it) => self.acls.put(it.clone(), stamp),
            Record::RemoveAccessControlEntry(it) => {
                let gone = self.acls.remove(it.id).ok_or(ApplyError::UnknownAcl(it.id))?;
                self.tombstones.push(stamp, DeletedObject::Acl(gone.value.clone()));
            }
            Record::UserScramCredential(it) => {
                self.credentials.put((it.mechanism, it.name.clone()), it.clone(), stamp);
            }
            Record::RemoveUserScramCredential(it) => {
                let gone = self.credentials.remove(&(it.mechanism, it.name.clone()));
                let unknown = || ApplyError::UnknownCredential(it.name.clone(), it.mechanism);
                let gone = gone.ok_or_else(unknown)?;
                self.tombstones.push(stamp, DeletedObject::credential(gone.value.clone()));
            }
            Record::DelegationToken(it) => self.tokens.put(it.token_id.clone(), it.clone(), stamp),
            Record::RemoveDelegationToken(it) => {
                let gone = self.tokens.remove(&it.token_id);
                self.add_tombstone(
                    stamp,
                    gone.map(|gone| DeletedObject::Token(gone.value.clone())),
                );
            }
            Record::FeatureLevel(it) => {
                let was_there = self.features.get(&it.name).is_some();
                self.features.set(it, stamp)?;
                let gone = was_there && it.feature_level == 0;
                self.add_tombstone(stamp, gone.then(|| DeletedObject::Feature(it.name.clone())));
            }
            Record::NoOp(_) | Record::ZkMigrationState(_) => {}
            Record::BeginTransaction(it) => self.begin(it.name.clone())?,
            Record::EndTransaction(_) => {
                let open = self.transaction.take();
                open.ok_or(ApplyError::TransactionOrder("EndTransactionRecord"))?;
            }
            Record::AbortTransaction(_) => self.abort()?,
        }
        Ok(())
    }

    /// Applies one control record.
    pub(super) fn control(&mut self, record: &ControlRecord) {
        match record {
            ControlRecord::KRaftVersion(level) => self.features.set_kraft_version(*level),
            ControlRecord::KRaftVoters(voters) => self.features.set_voters(voters.clone()),
            ControlRecord::LeaderChange { .. }
            | ControlRecord::SnapshotHeader { .. }
            | ControlRecord::SnapshotFooter => {}
        }
    }

    fn sessionless(&mut self, id: BrokerId, stamp: Stamp) -> Result<(), ApplyError> {
        let broker = self.cluster.brokers.get(&id).ok_or(ApplyError::UnknownBroker(id))?;
        let broker = Arc::new(BrokerRegistration { stamp, ..BrokerRegistration::clone(broker) });
        self.side.sessionless(&broker);
        self.cluster.brokers.insert(id, broker);
        Ok(())
    }

    fn expect_next(&self, found: Offset) -> Result<(), ApplyError> {
        let expected = self.end_offset;
        if found == expected { Ok(()) } else { Err(ApplyError::NotNext { expected, found }) }
    }

    fn advance(&mut self, stamp: Stamp) {
        self.end_offset = self.end_offset.max(stamp.offset + 1);
        self.last_time = self.last_time.max(stamp.time);
        self.times.note(stamp.offset, stamp.time);
    }

    fn broker_changed(&mut self, id: BrokerId) {
        if let Some(broker) = self.cluster.brokers.get(&id) {
            self.side.changed(broker);
        }
    }

    fn topic_gone(&mut self, id: TopicId, gone: topics::RemovedTopic, stamp: Stamp) {
        for partition in gone.partitions {
            self.tombstones
                .push(stamp, DeletedObject::Partition { topic: gone.name.clone(), partition });
        }
        let config = self.configs.remove_topic(&gone.name);
        self.add_tombstone(stamp, config.map(DeletedObject::Config));
        self.tombstones.push(stamp, DeletedObject::Topic { id, name: gone.name });
    }

    fn add_tombstone(&mut self, stamp: Stamp, gone: Option<DeletedObject>) {
        if let Some(gone) = gone {
            self.tombstones.push(stamp, gone);
        }
    }

    fn producer_ids(&mut self, it: &ProducerIdsRecord, stamp: Stamp) -> Result<(), ApplyError> {
        let before = self.next_producer_id();
        if let Some(before) = before
            && it.next_producer_id <= before
        {
            let found = it.next_producer_id;
            return Err(ApplyError::ProducerIdNotRising { expected_above: before, found });
        }
        let incarnation = self.broker(it.broker_id).map(|broker| broker.incarnation_id);
        self.side.block_given(it, incarnation, before, stamp);
        self.next_producer_id = Some(Stamped { value: it.next_producer_id, stamp });
        Ok(())
    }

    fn begin(&mut self, name: Option<String>) -> Result<(), ApplyError> {
        if self.transaction.is_some() {
            return Err(ApplyError::TransactionOrder("BeginTransactionRecord"));
        }
        self.transaction = Some(Arc::new(Transaction { name, before: self.clone() }));
        Ok(())
    }

    /// Discards all changes since the transaction began; the offsets stay used.
    fn abort(&mut self) -> Result<(), ApplyError> {
        let open = self.transaction.take();
        let open = open.ok_or(ApplyError::TransactionOrder("AbortTransactionRecord"))?;
        let now = std::mem::replace(self, open.before.clone());
        self.end_offset = now.end_offset;
        self.last_time = now.last_time;
        self.times = now.times;
        Ok(())
    }
}
