//! Applies records to the image.

use std::borrow::Borrow;
use std::sync::Arc;

use crate::base::ids::{BrokerId, Epoch, Millis, Offset, Stamp, TopicId, Uuid};
use crate::records::DecodeError;
use crate::records::batch::Batch;
use crate::records::control::ControlRecord;
use crate::records::special_meanings::QuorumTransfer;
use crate::records::{ProducerIdsRecord, Record};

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
        sessionless_brokers: &[BrokerId],
    ) -> Result<(), ApplyError> {
        let (base, epoch, time) = (batch.base_offset(), batch.epoch(), batch.time());
        if batch.is_control() {
            return self.apply_control(base, epoch, time, &batch.decode_control()?);
        }
        self.apply_decoded(base, epoch, time, batch.raw_records().decoded(), sessionless_brokers)
    }

    /// [`apply_batch`](Self::apply_batch) for decoded records.
    pub fn apply_records(
        &mut self,
        base_offset: Offset,
        epoch: Epoch,
        time: Millis,
        records: &[Record],
        sessionless_brokers: &[BrokerId],
    ) -> Result<(), ApplyError> {
        self.apply_decoded(base_offset, epoch, time, records.iter().map(Ok), sessionless_brokers)
    }

    /// [`apply_batch`](Self::apply_batch) for records that are decoded one by one.
    pub fn apply_decoded(
        &mut self,
        base_offset: Offset,
        epoch: Epoch,
        time: Millis,
        records: impl IntoIterator<Item = Result<impl Borrow<Record>, DecodeError>>,
        sessionless_brokers: &[BrokerId],
    ) -> Result<(), ApplyError> {
        self.check_next_offset(base_offset)?;
        self.follow_time_correction(time);
        let features_before = self.features.epoch();
        for (offset, record) in (base_offset..).zip(records) {
            self.apply(record?.borrow(), Stamp { offset, time })?;
        }
        let stamp = Stamp { offset: self.end_offset - 1, time };
        for id in sessionless_brokers {
            self.mark_sessionless(*id, stamp)?;
        }
        if self.features.epoch() != features_before {
            self.features.last_change_offset = Some(stamp.offset);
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
        self.check_next_offset(base_offset)?;
        self.follow_time_correction(time);
        for (offset, record) in (base_offset..).zip(records) {
            self.advance_end_offset(Stamp { offset, time });
            self.apply_control_record(record, Some(Stamp { offset, time }));
        }
        if let Some(transfer) = QuorumTransfer::of(records) {
            self.features.migrated_to_kafka_by =
                transfer.old_voters.first().map(|leader| leader.id);
        } else if let [ControlRecord::LeaderChange { .. }, ..] = records {
            self.features.migrated_to_kafka_by = None;
        }
        self.last_epoch = epoch;
        Ok(())
    }

    /// Applies one record. After an error the image is inconsistent and must be dropped.
    pub fn apply(&mut self, record: &Record, stamp: Stamp) -> Result<(), ApplyError> {
        self.advance_end_offset(stamp);
        let ends_recovery = matches!(record, Record::ProducerIds(ids) if ids.is_without_broker());
        if ends_recovery {
            self.timeline_breaks.on_recovery(stamp);
        }
        self.apply_change(record, stamp)
    }

    /// Applies one record. Whatever is an error in Kafka's controller is one here; Kafka's metadata loader
    /// ignores some of them.
    #[deny(clippy::wildcard_enum_match_arm, reason = "a new record must say what it does")]
    pub(super) fn apply_change(&mut self, record: &Record, stamp: Stamp) -> Result<(), ApplyError> {
        match record {
            Record::RegisterBroker(registration) => {
                let previous_registration = self.cluster.register_broker(registration, stamp)?;
                let current_registration =
                    self.cluster.brokers.get(&registration.broker_id).cloned();
                current_registration.iter().for_each(|current_registration| {
                    self.extra_state
                        .on_broker_registered(current_registration, previous_registration.as_ref())
                });
            }
            Record::UnregisterBroker(record) => {
                let broker = self.cluster.unregister_broker(record)?;
                self.extra_state.on_incarnation_closed(&broker, stamp);
                let (id, epoch, incarnation_id) = (broker.id, broker.epoch, broker.incarnation_id);
                self.tombstones.push(stamp, DeletedObject::Broker { id, epoch, incarnation_id });
            }
            Record::FenceBroker(record) => {
                self.cluster.set_fenced(record.id, record.epoch, true, stamp)?;
                self.on_broker_changed(record.id);
            }
            Record::UnfenceBroker(record) => {
                self.cluster.set_fenced(record.id, record.epoch, false, stamp)?;
                self.on_broker_changed(record.id);
            }
            Record::BrokerRegistrationChange(record) => {
                self.cluster.change_registration(record, stamp)?;
                self.on_broker_changed(record.broker_id);
            }
            Record::RegisterController(record) => {
                self.cluster.register_controller(record, stamp)?
            }
            Record::UnregisterController(record) => {
                self.cluster.unregister_controller(record)?;
                self.tombstones.push(stamp, DeletedObject::Controller(record.controller_id));
            }
            Record::Topic(record) => self.topics.create(record, stamp.offset)?,
            Record::Partition(record) => self.topics.set_partition(record, stamp.offset)?,
            Record::PartitionChange(record) => {
                self.topics.change_partition(record, stamp.offset)?
            }
            Record::RemoveTopic(record) => {
                let removed_topic = self.topics.remove(record)?;
                self.record_topic_removal(record.topic_id, removed_topic, stamp);
            }
            Record::ClearElr(record) => self.topics.clear_elr(record, stamp.offset)?,
            Record::Config(record) => {
                let removed_resource = self.configs.apply(record, stamp);
                self.add_tombstone(stamp, removed_resource.map(DeletedObject::Config));
            }
            Record::ClientQuota(record) => {
                let removed_entity = stamped_map::apply_quota(&mut self.quotas, record, stamp);
                self.add_tombstone(stamp, removed_entity.map(DeletedObject::Quota));
            }
            Record::ProducerIds(record) => self.apply_producer_ids(record, stamp)?,
            Record::AccessControlEntry(record) => self.acls.put(record.clone(), stamp),
            Record::RemoveAccessControlEntry(record) => {
                let removed_acl =
                    self.acls.remove(record.id).ok_or(ApplyError::UnknownAcl(record.id))?;
                self.tombstones.push(stamp, DeletedObject::Acl(removed_acl.value.clone()));
            }
            Record::UserScramCredential(record) => {
                self.scram_credentials.put(
                    (record.mechanism, record.name.clone()),
                    record.clone(),
                    stamp,
                );
            }
            Record::RemoveUserScramCredential(record) => {
                let removed_credential =
                    self.scram_credentials.remove(&(record.mechanism, record.name.clone()));
                let unknown_credential_error =
                    || ApplyError::UnknownCredential(record.name.clone(), record.mechanism);
                let removed_credential = removed_credential.ok_or_else(unknown_credential_error)?;
                self.tombstones
                    .push(stamp, DeletedObject::credential(removed_credential.value.clone()));
            }
            Record::DelegationToken(record) => {
                self.delegation_tokens.put(record.token_id.clone(), record.clone(), stamp)
            }
            Record::RemoveDelegationToken(record) => {
                let removed_token = self.delegation_tokens.remove(&record.token_id);
                self.add_tombstone(
                    stamp,
                    removed_token
                        .map(|removed_token| DeletedObject::Token(removed_token.value.clone())),
                );
            }
            Record::FeatureLevel(record) => {
                let was_finalized = self.features.get(&record.name).is_some();
                self.features.set_level(record, stamp)?;
                let is_removed = was_finalized && record.feature_level == 0;
                self.add_tombstone(
                    stamp,
                    is_removed.then(|| DeletedObject::Feature(record.name.clone())),
                );
            }
            Record::NoOp(_) | Record::ZkMigrationState(_) => {}
            Record::BeginTransaction(record) => self.begin_transaction(record.name.clone())?,
            Record::EndTransaction(_) => {
                let transaction = self.transaction.take();
                transaction.ok_or(ApplyError::TransactionOrder("EndTransactionRecord"))?;
            }
            Record::AbortTransaction(_) => self.abort_transaction()?,
        }
        Ok(())
    }

    /// Applies one control record. Those of a snapshot have no stamp.
    pub(super) fn apply_control_record(&mut self, record: &ControlRecord, stamp: Option<Stamp>) {
        match record {
            ControlRecord::KRaftVersion(level) => self.features.set_kraft_version(*level),
            ControlRecord::KRaftVoters(voters) => self.features.set_voters(voters.clone(), stamp),
            ControlRecord::LeaderChange { .. }
            | ControlRecord::SnapshotHeader { .. }
            | ControlRecord::SnapshotFooter => {}
        }
    }

    fn mark_sessionless(&mut self, id: BrokerId, stamp: Stamp) -> Result<(), ApplyError> {
        let broker = self.cluster.brokers.get(&id).ok_or(ApplyError::UnknownBroker(id))?;
        let broker = Arc::new(BrokerRegistration { stamp, ..BrokerRegistration::clone(broker) });
        self.extra_state.mark_sessionless(&broker);
        self.cluster.brokers.insert(id, broker);
        Ok(())
    }

    /// Marks the registered brokers with these incarnation ids as sessionless, in an image that was made from Kafka's
    /// records alone.
    pub fn restore_sessionless_marks(&mut self, incarnation_ids: &[Uuid]) {
        let brokers = self.cluster.brokers.values();
        for broker in brokers.filter(|broker| incarnation_ids.contains(&broker.incarnation_id)) {
            self.extra_state.mark_sessionless(broker);
        }
    }

    /// The incarnation ids of the sessionless brokers.
    pub fn sessionless_incarnations(&self) -> Vec<Uuid> {
        let brokers = self.brokers().filter(|broker| self.is_sessionless(broker.id));
        brokers.map(|broker| broker.incarnation_id).collect()
    }

    fn check_next_offset(&self, actual: Offset) -> Result<(), ApplyError> {
        let expected = self.end_offset;
        if actual == expected {
            Ok(())
        } else {
            Err(ApplyError::NotNext { expected, found: actual })
        }
    }

    /// A batch that is much older than its predecessor shows that the times before it came from a wrong clock.
    fn follow_time_correction(&mut self, batch_time: Millis) {
        if self.is_log_time_far_after(batch_time) {
            self.last_timestamp = batch_time;
            let log_times = self.offset_times.iter().map(|(_, time)| time);
            self.timeline_breaks.on_time_corrected(batch_time, log_times);
            self.offset_times.lower_times_to(batch_time);
        }
    }

    fn advance_end_offset(&mut self, stamp: Stamp) {
        self.end_offset = self.end_offset.max(stamp.offset + 1);
        self.last_timestamp = self.last_timestamp.max(stamp.time);
        self.offset_times.add_batch_time(stamp.offset, stamp.time);
    }

    fn on_broker_changed(&mut self, id: BrokerId) {
        if let Some(broker) = self.cluster.brokers.get(&id) {
            self.extra_state.on_broker_changed(broker);
        }
    }

    fn record_topic_removal(
        &mut self,
        id: TopicId,
        removed_topic: topics::RemovedTopic,
        stamp: Stamp,
    ) {
        for partition in removed_topic.partitions {
            self.tombstones.push(
                stamp,
                DeletedObject::Partition { topic: removed_topic.name.clone(), partition },
            );
        }
        let config = self.configs.remove_topic(&removed_topic.name);
        self.add_tombstone(stamp, config.map(DeletedObject::Config));
        self.tombstones.push(stamp, DeletedObject::Topic { id, name: removed_topic.name });
    }

    fn add_tombstone(&mut self, stamp: Stamp, deleted_object: Option<DeletedObject>) {
        if let Some(deleted_object) = deleted_object {
            self.tombstones.push(stamp, deleted_object);
        }
    }

    fn apply_producer_ids(
        &mut self,
        record: &ProducerIdsRecord,
        stamp: Stamp,
    ) -> Result<(), ApplyError> {
        let previous_id = self.next_producer_id();
        if let Some(previous_id) = previous_id
            && record.next_producer_id <= previous_id
        {
            let record_id = record.next_producer_id;
            return Err(ApplyError::ProducerIdNotRising {
                expected_above: previous_id,
                found: record_id,
            });
        }
        let incarnation = self.broker(record.broker_id).map(|broker| broker.incarnation_id);
        self.extra_state.on_block_allocated(record, incarnation, previous_id, stamp);
        self.next_producer_id = Some(Stamped { value: record.next_producer_id, stamp });
        Ok(())
    }

    fn begin_transaction(&mut self, name: Option<String>) -> Result<(), ApplyError> {
        if self.transaction.is_some() {
            return Err(ApplyError::TransactionOrder("BeginTransactionRecord"));
        }
        self.transaction = Some(Arc::new(Transaction { name, image_before: self.clone() }));
        Ok(())
    }

    /// Discards all changes since the transaction began; the offsets stay used.
    fn abort_transaction(&mut self) -> Result<(), ApplyError> {
        let transaction = self.transaction.take();
        let transaction =
            transaction.ok_or(ApplyError::TransactionOrder("AbortTransactionRecord"))?;
        let aborted_image = std::mem::replace(self, transaction.image_before.clone());
        self.end_offset = aborted_image.end_offset;
        self.last_timestamp = aborted_image.last_timestamp;
        self.offset_times = aborted_image.offset_times;
        self.timeline_breaks = aborted_image.timeline_breaks;
        Ok(())
    }
}
