//! Read functions of the image. All are O(1) or O(log n), plus the size of what they iterate over.

use std::sync::Arc;

use imbl::OrdMap;

use crate::base::ids::{
    BrokerId, ConfigKind, ConfigResource, Epoch, Millis, Offset, PartitionIndex, Stamp, TopicId,
    Uuid,
};
use crate::records::{AccessControlEntryRecord, DelegationTokenRecord, UserScramCredentialRecord};

use super::Image;
use super::cluster::{BrokerRegistration, ControllerRegistration};
use super::configs::ConfigurationImage;
use super::extra_state::{BrokerStatus, Incarnation, ProducerBlock};
use super::features_and_voters::FeaturesImage;
use super::stamped_map::{QuotaEntity, Quotas, Stamped};
use super::topics::TopicCounts;
use super::views::{PartitionCursor, PartitionView, TopicView};

/// The position in the log.
impl Image {
    /// The next offset: the image contains all records before it.
    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }
    /// Epoch of the last batch; 0 before the first.
    pub fn last_epoch(&self) -> Epoch {
        self.last_epoch
    }
    /// Log time of the last batch; 0 before the first.
    pub fn last_time(&self) -> Millis {
        self.last_timestamp
    }
    /// Whether the log time is so much later than this time that a batch with this time sets it back.
    pub fn is_log_time_far_after(&self, time: Millis) -> bool {
        self.last_timestamp.saturating_sub(time) > super::offset_times::TIME_CORRECTION_MIN_MS
    }
    /// The name of the open metadata transaction (empty if it has none). Such an image must be neither
    /// published nor written as a snapshot; [`visible`](Self::visible) may be published.
    pub fn open_transaction(&self) -> Option<&str> {
        self.transaction.as_ref().map(|transaction| transaction.name.as_deref().unwrap_or_default())
    }
    /// The image for readers: without the changes of an open transaction.
    pub fn visible(&self) -> &Self {
        self.transaction.as_ref().map_or(self, |transaction| &transaction.image_before)
    }
    /// An offset for [`changed_since`](Self::changed_since) that misses no change with a log time of at least
    /// `time`. -1 if `time` is older than the known log times.
    pub fn offset_before(&self, time: Millis) -> Offset {
        self.offset_times.offset_before(time, self.end_offset).unwrap_or(-1)
    }
    /// The stamp with this offset. Its log time is exact for the newest offsets, and may be too old for
    /// others.
    pub(super) fn stamp_at_offset(&self, offset: Offset) -> Stamp {
        Stamp { offset, time: self.offset_times.time_at(offset) }
    }
}

/// Features, brokers, controllers.
impl Image {
    /// Finalized features, kraft.version and voters.
    pub fn features(&self) -> &FeaturesImage {
        &self.features
    }
    /// The broker registered under this id.
    pub fn broker(&self, id: BrokerId) -> Option<&BrokerRegistration> {
        self.cluster.brokers.get(&id).map(|broker| &**broker)
    }
    /// All registered brokers, in the order of ids.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &BrokerRegistration> {
        self.cluster.brokers.values().map(|broker| &**broker)
    }
    /// Whether this image shares its registrations of brokers with that one, so that none differs. It takes constant time.
    pub fn shares_brokers_with(&self, other: &Self) -> bool {
        self.cluster.brokers.ptr_eq(&other.cluster.brokers)
    }
    /// The controller registered under this id.
    pub fn controller(&self, id: BrokerId) -> Option<&ControllerRegistration> {
        self.cluster.controllers.get(&id).map(|controller| &**controller)
    }
    /// All registered controllers, in the order of ids.
    pub fn controllers(&self) -> impl Iterator<Item = &ControllerRegistration> {
        self.cluster.controllers.values().map(|controller| &**controller)
    }
}

/// Topics and partitions.
impl Image {
    /// The topic with this id.
    pub fn topic(&self, id: TopicId) -> Option<TopicView<'_>> {
        TopicView::from_slot(self, self.topics.find_by_id(id)?)
    }
    /// The topic with this name.
    pub fn topic_by_name(&self, name: &str) -> Option<TopicView<'_>> {
        TopicView::from_slot(self, self.topics.find_by_name(name)?)
    }
    /// All topics, in the order of names.
    pub fn topics(&self) -> impl Iterator<Item = TopicView<'_>> {
        self.topics_from("")
    }
    /// The number of topics without partitions, or with a gap in their indexes.
    pub(crate) fn incomplete_topic_count(&self) -> usize {
        self.topics.incomplete_count
    }
    /// These topics in the order of names. If there are any, it can read all topics.
    pub(crate) fn incomplete_topics(&self) -> impl Iterator<Item = TopicView<'_>> {
        let slots = self.topics.slots_from_name("").filter(|slot| self.topics.is_incomplete(*slot));
        slots
            .take(self.incomplete_topic_count())
            .filter_map(|slot| TopicView::from_slot(self, slot))
    }
    /// The topics named `name` or later, in the order of names.
    pub fn topics_from(&self, name: &str) -> impl Iterator<Item = TopicView<'_>> + use<'_> {
        self.topics.slots_from_name(name).filter_map(|slot| TopicView::from_slot(self, slot))
    }
    /// Number of topics named `name` or later. It takes one step for some 50 earlier topics.
    pub fn topic_count_from(&self, name: &str) -> usize {
        self.topics.count_from_name(name)
    }
    /// The partition with this index of the topic with this id.
    pub fn partition(&self, topic: TopicId, index: PartitionIndex) -> Option<PartitionView<'_>> {
        PartitionView::from_slot(
            self,
            self.topics.partition_slot(self.topics.find_by_id(topic)?, index)?,
        )
    }
    /// All partitions, in no defined order.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionView<'_>> {
        self.partitions_from(PartitionCursor::default())
    }
    /// Works like `partitions`, but from a cursor on. To iterate in slices, continue from [`PartitionView::next`] of the last
    /// partition; the image may change in between.
    pub fn partitions_from(
        &self,
        from: PartitionCursor,
    ) -> impl Iterator<Item = PartitionView<'_>> {
        self.topics
            .partitions
            .slots_from(from.0)
            .filter_map(|slot| PartitionView::from_slot(self, slot))
    }
    /// The partitions with a reassignment in progress, in no defined order.
    pub fn reassigning(&self) -> impl Iterator<Item = PartitionView<'_>> {
        let slots = self.topics.partitions.reassigning_slots();
        slots.filter_map(|slot| PartitionView::from_slot(self, slot))
    }
    /// Number of topics and partitions, and of partitions without a leader.
    pub fn counts(&self) -> TopicCounts {
        self.topics.counts()
    }
    /// The partitions that contain this broker in any list (replicas, ISR, ELRs) or as leader, from a cursor
    /// on as in [`partitions_from`](Self::partitions_from).
    pub fn partitions_on_broker(
        &self,
        broker: BrokerId,
        from: PartitionCursor,
    ) -> impl Iterator<Item = PartitionView<'_>> + use<'_> {
        self.topics
            .partitions
            .slots_with_broker(broker, from.0)
            .filter_map(|slot| PartitionView::from_slot(self, slot))
    }
    /// Number of replicas on this broker. O(1).
    pub fn replica_count(&self, broker: BrokerId) -> usize {
        self.topics.partitions.counts_on_broker(broker).0
    }
    /// Number of partitions that this broker leads. O(1).
    pub fn leader_count(&self, broker: BrokerId) -> usize {
        self.topics.partitions.counts_on_broker(broker).1
    }
}

/// Configurations, quotas, producer ids, ACLs, credentials and tokens.
impl Image {
    /// The configuration of this resource, if any key is set on it.
    pub fn config(&self, resource: &ConfigResource) -> Option<&ConfigurationImage> {
        self.configs.get(resource)
    }
    /// The value of a key, if it is set on this resource.
    pub fn config_value(&self, resource: &ConfigResource, key: &str) -> Option<&str> {
        self.config(resource)?.get(key)
    }
    /// All configurations, in the order of resources.
    pub fn configs(&self) -> impl Iterator<Item = (&ConfigResource, &ConfigurationImage)> {
        self.configs.iter()
    }
    /// The configurations of the resources of this kind, in the order of names.
    pub(crate) fn configs_of_kind(
        &self,
        kind: ConfigKind,
    ) -> impl Iterator<Item = (&ConfigResource, &ConfigurationImage)> {
        self.configs.iter_of_kind(kind)
    }
    /// The quotas of this entity.
    pub fn quota(&self, entity: &QuotaEntity) -> Option<&Stamped<Quotas>> {
        self.quotas.get(entity)
    }
    /// All client quotas, in the order of entities.
    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaEntity, &Stamped<Quotas>)> {
        self.quotas.iter()
    }
    /// The first producer id that is not allocated yet; `None` before the first block.
    pub fn next_producer_id(&self) -> Option<i64> {
        self.next_producer_id.as_ref().map(|next_id| next_id.value)
    }
    /// The access control entry with this id.
    pub fn acl(&self, id: Uuid) -> Option<&Stamped<AccessControlEntryRecord>> {
        self.acls.get(id)
    }
    /// All access control entries, in the order of ids.
    pub fn acls(&self) -> impl Iterator<Item = &Stamped<AccessControlEntryRecord>> {
        self.acls.iter()
    }
    /// The access control entries of this resource and all later ones, ordered by resource (type, name,
    /// pattern type).
    pub fn acls_from(
        &self,
        resource_type: i8,
        name: &str,
    ) -> impl Iterator<Item = &Stamped<AccessControlEntryRecord>> + use<'_> {
        self.acls.iter_from_resource(resource_type, name)
    }
    /// Works like `acls_from`, but from this entry on, which need not exist. Those of one resource are ordered by principal, then by host.
    pub(crate) fn acls_from_entry(
        &self,
        start_key: AccessControlEntryRecord,
    ) -> impl Iterator<Item = &Stamped<AccessControlEntryRecord>> + use<'_> {
        self.acls.iter_from_entry(start_key)
    }
    /// The entries of this principal that apply to a resource of this type and name: literal, wildcard and
    /// prefixed ones. With an `address`, only those for it. The time hardly depends on the number of other entries.
    pub(crate) fn acls_about<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
        principal: &'a str,
        address: Option<std::net::IpAddr>,
    ) -> impl Iterator<Item = &'a AccessControlEntryRecord> {
        self.acls.matching_entries(resource_type, name, principal, address)
    }
    /// All entries of this principal for this resource type.
    pub(crate) fn all_acls_about<'a>(
        &'a self,
        resource_type: i8,
        principal: &'a str,
    ) -> impl Iterator<Item = &'a AccessControlEntryRecord> {
        self.acls.principal_entries(resource_type, principal)
    }
    /// Whether any entry applies to a resource of this type and name, for any principal.
    pub(crate) fn has_acl_on(&self, resource_type: i8, name: &str) -> bool {
        self.acls.has_matching_entry(resource_type, name)
    }
    /// Whether there is an entry with the same content, whatever its id. O(log n).
    pub fn has_acl(&self, entry: &AccessControlEntryRecord) -> bool {
        self.equal_acl(entry).is_some()
    }
    /// The id of such an entry.
    pub fn equal_acl(&self, entry: &AccessControlEntryRecord) -> Option<Uuid> {
        self.acls.equal_entry(entry)
    }
    /// Number of access control entries.
    pub fn acl_count(&self) -> usize {
        self.acls.len()
    }
    /// The offset of the newest access control entry, and their number. Each change of the entries changes one of these.
    pub fn acl_version(&self) -> (Offset, usize) {
        (self.acls.last_change_offset, self.acls.len())
    }
    /// Number of entities with quotas.
    pub(crate) fn quota_count(&self) -> usize {
        self.quotas.len()
    }
    /// Number of delegation tokens.
    pub(crate) fn token_count(&self) -> usize {
        self.delegation_tokens.len()
    }
    /// Number of SCRAM credentials.
    pub(crate) fn credential_count(&self) -> usize {
        self.scram_credentials.len()
    }
    /// The user's credential of this mechanism (1: SHA-256, 2: SHA-512).
    pub fn scram_credential(
        &self,
        mechanism: i8,
        user: &str,
    ) -> Option<&Stamped<UserScramCredentialRecord>> {
        self.scram_credentials.get(&(mechanism, user.to_owned()))
    }
    /// All SCRAM credentials, in the order of mechanisms, then users.
    pub fn scram_credentials(&self) -> impl Iterator<Item = &Stamped<UserScramCredentialRecord>> {
        self.scram_credentials.iter().map(|(_, credential)| credential)
    }
    /// The delegation token with this id.
    pub fn delegation_token(&self, id: &str) -> Option<&Stamped<DelegationTokenRecord>> {
        self.delegation_tokens.get(&id.to_owned())
    }
    /// All delegation tokens, in the order of ids.
    pub fn delegation_tokens(&self) -> impl Iterator<Item = &Stamped<DelegationTokenRecord>> {
        self.delegation_tokens.iter().map(|(_, token)| token)
    }
}

/// Extra state.
impl Image {
    /// The incarnation of a broker with this id; ended ones are kept for a while.
    pub fn incarnation(&self, id: Uuid) -> Option<&Incarnation> {
        self.extra_state.incarnations.get(&id).map(|incarnation| &**incarnation)
    }
    /// All known incarnations of brokers, ordered by incarnation id.
    pub fn incarnations(&self) -> impl Iterator<Item = &Incarnation> {
        self.extra_state.incarnations.values().map(|incarnation| &**incarnation)
    }
    /// The ended incarnations, each with its last registration, oldest first.
    pub fn closed_brokers(&self) -> impl Iterator<Item = (&Incarnation, &BrokerRegistration)> {
        let incarnations =
            self.extra_state.closed_incarnations.iter().filter_map(|id| self.incarnation(*id));
        incarnations.filter_map(|incarnation| Some((incarnation, &**incarnation.closed.as_ref()?)))
    }
    /// The current registration of this incarnation, or its last one.
    pub fn broker_of(&self, incarnation: &Incarnation) -> Option<&BrokerRegistration> {
        match self.incarnation(incarnation.id)?.closed.as_ref() {
            Some(broker) => Some(broker),
            None => self.broker(incarnation.broker_id),
        }
    }
    /// The status of this incarnation in the HTTP API.
    pub fn status(&self, incarnation: &Incarnation) -> BrokerStatus {
        match self.broker(incarnation.broker_id).filter(|_| incarnation.closed.is_none()) {
            None => BrokerStatus::Closed,
            Some(broker) if !broker.fenced => BrokerStatus::Alive,
            Some(_) if incarnation.sessionless || incarnation.was_unfenced => BrokerStatus::Fenced,
            Some(_) => BrokerStatus::Init,
        }
    }
    /// Whether this broker was registered over HTTP and sends no heartbeats.
    pub fn is_sessionless(&self, broker: BrokerId) -> bool {
        let incarnation =
            self.broker(broker).and_then(|broker| self.incarnation(broker.incarnation_id));
        incarnation.is_some_and(|incarnation| incarnation.sessionless)
    }
    /// The current state of [`Self::brokers`] and [`Self::is_sessionless`], for a later comparison.
    pub fn registrations(&self) -> Registrations {
        Registrations {
            brokers: self.cluster.brokers.clone(),
            incarnations: self.extra_state.incarnations.clone(),
        }
    }
    /// The newest block of producer ids of each broker, in the order of broker ids.
    pub(crate) fn producer_blocks(&self) -> impl Iterator<Item = &ProducerBlock> {
        self.extra_state.producer_id_blocks.values().map(|block| &**block)
    }
}

/// The registered brokers at one time. Two values are equal only if no broker changed in between.
pub struct Registrations {
    brokers: OrdMap<BrokerId, Arc<BrokerRegistration>>,
    incarnations: OrdMap<Uuid, Arc<Incarnation>>,
}

impl PartialEq for Registrations {
    fn eq(&self, other: &Self) -> bool {
        self.brokers.ptr_eq(&other.brokers) && self.incarnations.ptr_eq(&other.incarnations)
    }
}
