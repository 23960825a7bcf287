//! Finds what changed since an offset. Every object carries the stamp of its last change, so no deltas are
//! stored. Deleted objects leave tombstones, and the newest of them are kept.

use std::sync::Arc;

use imbl::Vector;

use crate::base::ids::{
    BrokerEpoch, BrokerId, ConfigResource, Offset, Secret, Stamp, TopicId, Uuid,
};
use crate::records::{AccessControlEntryRecord, DelegationTokenRecord, UserScramCredentialRecord};

use super::Image;
use super::cluster::{BrokerRegistration, ControllerRegistration};
use super::configs::ConfigurationImage;
use super::deleted_access::DeletedAccess;
use super::extra_state::{Incarnation, ProducerBlock, REPLACED_BLOCKS_MAX};
use super::partition::Partition;
use super::stamped_map::{QuotaEntity, Quotas};
use super::views::{PartitionView, TopicView};

/// Most tombstones kept.
pub const TOMBSTONES_MAX: usize = 20_000;
/// Most bytes of all strings in the tombstones, because requests may create very long ones.
pub(crate) const TOMBSTONES_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A deleted object in its last state.
#[derive(Clone, Debug, PartialEq)]
pub enum DeletedObject {
    /// A feature, by name.
    Feature(String),
    /// A broker's registration. Its [`Incarnation`] has the last state.
    Broker {
        /// Its id.
        id: BrokerId,
        /// Its epoch.
        epoch: BrokerEpoch,
        /// Its incarnation.
        incarnation_id: Uuid,
    },
    /// A controller's registration.
    Controller(BrokerId),
    /// A topic. Its partitions have their own tombstones, before this one.
    Topic {
        /// Its id.
        id: TopicId,
        /// Its name.
        name: String,
    },
    /// A partition.
    Partition {
        /// Name of its topic.
        topic: String,
        /// Its last state.
        partition: Partition,
    },
    /// A resource whose last configuration key was removed.
    Config(ConfigResource),
    /// An entity whose last quota was removed.
    Quota(QuotaEntity),
    /// An access control entry.
    Acl(AccessControlEntryRecord),
    /// A user's credential, without its secrets: see [`DeletedObject::credential`].
    Credential(UserScramCredentialRecord),
    /// A delegation token.
    Token(DelegationTokenRecord),
}

/// A changed object in its current state.
#[derive(Clone, Debug)]
pub enum ChangedObject<'a> {
    /// A feature's level.
    Feature(&'a str, i16),
    /// A registered broker with its incarnation.
    Broker(&'a BrokerRegistration, Option<&'a Incarnation>),
    /// An ended incarnation of a broker, with its last registration.
    Closed(&'a Incarnation, &'a BrokerRegistration),
    /// A registered controller.
    Controller(&'a ControllerRegistration),
    /// A topic was created.
    Topic(TopicView<'a>),
    /// A partition.
    Partition(PartitionView<'a>),
    /// The configuration of a resource.
    Config(&'a ConfigResource, &'a ConfigurationImage),
    /// The quotas of an entity.
    Quota(&'a QuotaEntity, &'a Quotas),
    /// The newest block of producer ids of a broker.
    ProducerBlock(&'a ProducerBlock),
    /// An access control entry.
    Acl(&'a AccessControlEntryRecord),
    /// A user's credential.
    Credential(&'a UserScramCredentialRecord),
    /// A delegation token.
    Token(&'a DelegationTokenRecord),
    /// An object was deleted.
    Deleted(&'a DeletedObject),
}

/// A change and when it happened.
#[derive(Clone, Debug)]
pub struct ObjectChange<'a> {
    /// When.
    pub stamp: Stamp,
    /// What.
    pub what: ChangedObject<'a>,
}

/// A set of object kinds; combine with `|`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectKinds(u16);

impl ObjectKinds {
    /// Features.
    pub const FEATURE: Self = Self(1);
    /// Brokers, ended incarnations included.
    pub const BROKER: Self = Self(1 << 1);
    /// Controllers.
    pub const CONTROLLER: Self = Self(1 << 2);
    /// Topics.
    pub const TOPIC: Self = Self(1 << 3);
    /// Partitions.
    pub const PARTITION: Self = Self(1 << 4);
    /// Configurations.
    pub const CONFIG: Self = Self(1 << 5);
    /// Client quotas.
    pub const QUOTA: Self = Self(1 << 6);
    /// Blocks of producer ids.
    pub const PRODUCER_IDS: Self = Self(1 << 7);
    /// Access control entries.
    pub const ACL: Self = Self(1 << 8);
    /// SCRAM credentials.
    pub const CREDENTIAL: Self = Self(1 << 9);
    /// Delegation tokens.
    pub const TOKEN: Self = Self(1 << 10);
    /// Everything.
    pub const ALL: Self = Self((1 << 11) - 1);

    /// Whether this includes all kinds of `other`.
    pub fn has(self, other_kinds: Self) -> bool {
        self.0 & other_kinds.0 == other_kinds.0
    }

    /// The kinds that are in `other` as well.
    pub fn intersection(self, other_kinds: Self) -> Self {
        Self(self.0 & other_kinds.0)
    }

    /// The kinds that are not in `other`.
    pub fn without(self, other_kinds: Self) -> Self {
        Self(self.0 & !other_kinds.0)
    }
}

impl std::ops::BitOr for ObjectKinds {
    type Output = Self;
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl DeletedObject {
    /// The tombstone of a credential, without its secrets.
    pub fn credential(record: UserScramCredentialRecord) -> Self {
        let empty_secret = Secret::default;
        Self::Credential(UserScramCredentialRecord {
            salt: empty_secret(),
            stored_key: empty_secret(),
            server_key: empty_secret(),
            ..record
        })
    }

    /// The size of its strings.
    fn size_bytes(&self) -> usize {
        let total_len = |texts: &[&str]| texts.iter().map(|text| text.len()).sum::<usize>();
        match self {
            Self::Feature(name) | Self::Topic { name, .. } => name.len(),
            Self::Broker { .. } | Self::Controller(_) => 0,
            Self::Partition { topic, .. } => topic.len(),
            Self::Config(resource) => resource.name.len(),
            Self::Quota(QuotaEntity(parts)) => {
                let part = |(kind, name): &(String, Option<String>)| {
                    total_len(&[kind, name.as_deref().unwrap_or_default()])
                };
                parts.iter().map(part).sum()
            }
            Self::Acl(record) => {
                total_len(&[&record.resource_name, &record.principal, &record.host])
            }
            Self::Credential(record) => record.name.len(),
            Self::Token(record) => {
                let renewers: usize = record.renewers.iter().map(String::len).sum();
                renewers + total_len(&[&record.owner, &record.requester, &record.token_id])
            }
        }
    }

    /// Its kind.
    pub fn kind(&self) -> ObjectKinds {
        match self {
            Self::Feature(_) => ObjectKinds::FEATURE,
            Self::Broker { .. } => ObjectKinds::BROKER,
            Self::Controller(_) => ObjectKinds::CONTROLLER,
            Self::Topic { .. } => ObjectKinds::TOPIC,
            Self::Partition { .. } => ObjectKinds::PARTITION,
            Self::Config(_) => ObjectKinds::CONFIG,
            Self::Quota(_) => ObjectKinds::QUOTA,
            Self::Acl(_) => ObjectKinds::ACL,
            Self::Credential(_) => ObjectKinds::CREDENTIAL,
            Self::Token(_) => ObjectKinds::TOKEN,
        }
    }
}

/// The newest tombstones, oldest first. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct Tombstones {
    entries: Vector<Arc<(Stamp, DeletedObject)>>,
    pub(super) access: DeletedAccess,
    /// The size of all their strings.
    string_bytes: usize,
    /// All tombstones with a later offset than this one are still kept.
    pub(super) complete_since: Option<Offset>,
}

impl Tombstones {
    pub(super) fn push(&mut self, stamp: Stamp, deleted_object: DeletedObject) {
        self.string_bytes += deleted_object.size_bytes();
        let tombstone = Arc::new((stamp, deleted_object));
        self.access.insert(&tombstone);
        self.entries.push_back(tombstone);
        while self.entries.len() > TOMBSTONES_MAX || self.string_bytes > TOMBSTONES_BYTES_MAX {
            let Some(evicted_tombstone) = self.entries.pop_front() else {
                return;
            };
            self.access.evict(&evicted_tombstone);
            self.string_bytes -= evicted_tombstone.1.size_bytes();
            self.complete_since = self.complete_since.max(Some(evicted_tombstone.0.offset));
        }
    }

    /// Tombstones with a stamp above `after_offset`, in order.
    fn iter_after_offset(
        &self,
        after_offset: Offset,
    ) -> impl Iterator<Item = &(Stamp, DeletedObject)> {
        let (mut low_index, mut high_index) = (0, self.entries.len());
        while low_index < high_index {
            let middle = low_index + (high_index - low_index) / 2;
            if self.entries.get(middle).is_some_and(|tombstone| tombstone.0.offset <= after_offset)
            {
                low_index = middle + 1;
            } else {
                high_index = middle;
            }
        }
        let newer_tombstones = self.entries.focus().narrow(low_index..);
        newer_tombstones.into_iter().map(|tombstone| &**tombstone)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(Stamp, DeletedObject)> {
        self.entries.iter().map(|tombstone| &**tombstone)
    }
}

impl Image {
    /// The lowest offset for which [`changed_since`](Self::changed_since) and
    /// [`deleted_since`](Self::deleted_since) are complete: older tombstones were removed. -1 if none was
    /// removed.
    pub fn complete_since(&self) -> Offset {
        self.tombstones.complete_since.max(self.extra_state.last_evicted_offset).unwrap_or(-1)
    }

    /// Existing objects of these kinds that changed after this offset, in no defined order. With -1, all of
    /// them.
    pub fn changed_since(
        &self,
        after_offset: Offset,
        kinds: ObjectKinds,
    ) -> impl Iterator<Item = ObjectChange<'_>> {
        let change = |stamp, changed_object| ObjectChange { stamp, what: changed_object };
        let features = self.features.iter();
        let features = features
            .map(move |(name, level, stamp)| change(stamp, ChangedObject::Feature(name, level)));
        let brokers = self.brokers().filter(move |broker| broker.stamp.offset > after_offset);
        let brokers = brokers.map(move |broker| {
            change(
                broker.stamp,
                ChangedObject::Broker(broker, self.incarnation(broker.incarnation_id)),
            )
        });
        // This scan is much cheaper than the lookup of each ended incarnation.
        let has_closed = kinds.has(ObjectKinds::BROKER)
            && self.incarnations().any(|incarnation| incarnation.stamp().offset > after_offset);
        let closed_brokers = include_if(has_closed, self.closed_brokers());
        let closed_brokers = closed_brokers.map(move |(incarnation, broker)| {
            change(incarnation.stamp(), ChangedObject::Closed(incarnation, broker))
        });
        let controllers = self
            .controllers()
            .map(move |controller| change(controller.stamp, ChangedObject::Controller(controller)));
        let topics = self.topics.slots_created_since(after_offset);
        let topics = topics.filter_map(|slot| TopicView::from_slot(self, slot));
        let topics = topics.map(move |topic| change(topic.stamp(), ChangedObject::Topic(topic)));
        let partitions = self.topics.partitions.slots_changed_since(after_offset);
        let partitions = partitions.filter_map(|slot| PartitionView::from_slot(self, slot));
        let partitions = partitions
            .map(move |partition| change(partition.stamp(), ChangedObject::Partition(partition)));
        let configs = self.configs();
        let configs = configs.map(move |(resource, config)| {
            change(config.stamp(), ChangedObject::Config(resource, config))
        });
        let quotas = self.quotas();
        let quotas = quotas
            .map(move |(entity, quota)| change(quota.stamp, ChangedObject::Quota(entity, quota)));
        let blocks = self.producer_blocks();
        let blocks =
            blocks.map(move |block| change(block.stamp, ChangedObject::ProducerBlock(block)));
        let acls = self.acls().map(move |acl| change(acl.stamp, ChangedObject::Acl(acl)));
        let credentials = self.scram_credentials();
        let credentials = credentials
            .map(move |credential| change(credential.stamp, ChangedObject::Credential(credential)));
        let tokens = self.delegation_tokens();
        let tokens = tokens.map(move |token| change(token.stamp, ChangedObject::Token(token)));

        include_if(kinds.has(ObjectKinds::FEATURE), features)
            .chain(include_if(kinds.has(ObjectKinds::BROKER), brokers.chain(closed_brokers)))
            .chain(include_if(kinds.has(ObjectKinds::CONTROLLER), controllers))
            .chain(include_if(kinds.has(ObjectKinds::TOPIC), topics))
            .chain(include_if(kinds.has(ObjectKinds::PARTITION), partitions))
            .chain(include_if(
                kinds.has(ObjectKinds::CONFIG) && self.configs.last_change_offset > after_offset,
                configs,
            ))
            .chain(include_if(
                kinds.has(ObjectKinds::QUOTA) && self.quotas.last_change_offset > after_offset,
                quotas,
            ))
            .chain(include_if(kinds.has(ObjectKinds::PRODUCER_IDS), blocks))
            .chain(include_if(
                kinds.has(ObjectKinds::ACL) && self.acls.last_change_offset > after_offset,
                acls,
            ))
            .chain(include_if(
                kinds.has(ObjectKinds::CREDENTIAL)
                    && self.scram_credentials.last_change_offset > after_offset,
                credentials,
            ))
            .chain(include_if(
                kinds.has(ObjectKinds::TOKEN)
                    && self.delegation_tokens.last_change_offset > after_offset,
                tokens,
            ))
            .filter(move |object| object.stamp.offset > after_offset)
    }

    /// The blocks of producer ids that a later block of their broker has replaced after this offset, each with the stamp
    /// of that block. `None`: not all of them are kept.
    pub fn producer_blocks_replaced_since(
        &self,
        after_offset: Offset,
    ) -> Option<impl Iterator<Item = (Stamp, &ProducerBlock)>> {
        let blocks = &self.extra_state.replaced_blocks;
        let is_complete = blocks.len() < REPLACED_BLOCKS_MAX
            || blocks.front().is_some_and(|(stamp, _)| stamp.offset <= after_offset);
        let newer_blocks =
            blocks.iter().rev().take_while(move |(stamp, _)| stamp.offset > after_offset);
        is_complete.then(|| newer_blocks.map(|(stamp, block)| (*stamp, &**block)))
    }

    /// Objects of these kinds that were deleted after this offset, in the order of deletion. Complete only
    /// from [`complete_since`](Self::complete_since) on; for an earlier offset, read all objects again.
    pub fn deleted_since(
        &self,
        after_offset: Offset,
        kinds: ObjectKinds,
    ) -> impl Iterator<Item = ObjectChange<'_>> {
        let newer_tombstones = self
            .tombstones
            .iter_after_offset(after_offset)
            .filter(move |(_, deleted_object)| kinds.has(deleted_object.kind()));
        newer_tombstones.map(|(stamp, deleted_object)| ObjectChange {
            stamp: *stamp,
            what: ChangedObject::Deleted(deleted_object),
        })
    }
}

/// The items if `condition`, otherwise none.
fn include_if<I: Iterator>(condition: bool, items: I) -> impl Iterator<Item = I::Item> {
    condition.then_some(items).into_iter().flatten()
}

/// Changes in the order of offsets. Those with the same offset keep their order.
pub fn in_order<'a>(changes: impl Iterator<Item = ObjectChange<'a>>) -> Vec<ObjectChange<'a>> {
    let mut changes: Vec<_> = changes.collect();
    changes.sort_by_key(|change| change.stamp.offset);
    changes
}
