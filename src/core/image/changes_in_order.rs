//! The changes since an offset in the order of offsets, found while they are read: the first thousand of a
//! million changes cost little more than a thousand changes.
//!
//! Each kind of object is a sorted source, and the sources are merged. Topics and partitions are sorted by
//! [`persistent_vector`](super::persistent_vector), the objects in maps by [`stamp_index`](super::stamp_index),
//! and the few others for each search.

use std::iter;
use std::sync::Arc;

use crate::base::ids::{ConfigResource, Offset, Stamp, Uuid};
use crate::records::{AccessControlEntryRecord, DelegationTokenRecord, UserScramCredentialRecord};

use super::changes_since::{ChangedObject, ObjectChange, ObjectKinds, in_order};
use super::stamp_index::StampIndex;
use super::{
    ConfigurationImage, Image, PartitionView, QuotaEntity, Quotas, SelectedChanges, Stamped,
    TopicView,
};

/// Changes in the order of offsets.
type SortedChanges<'a> = Box<dyn Iterator<Item = ObjectChange<'a>> + Send + 'a>;

/// The indexes of the objects in maps.
#[derive(Default)]
pub(super) struct StampIndexes {
    configs: StampIndex<ConfigResource, ConfigurationImage>,
    quotas: StampIndex<QuotaEntity, Arc<Stamped<Quotas>>>,
    acls: StampIndex<Uuid, Arc<Stamped<AccessControlEntryRecord>>>,
    credentials: StampIndex<(i8, String), Arc<Stamped<UserScramCredentialRecord>>>,
    tokens: StampIndex<String, Arc<Stamped<DelegationTokenRecord>>>,
}

impl Image {
    /// [`changed_since`](Self::changed_since), with `deleted_after` followed by
    /// [`deleted_since`](Self::deleted_since), as [`in_order`] would sort them.
    pub fn changes_in_order(
        &self,
        after_offset: Offset,
        kinds: ObjectKinds,
        deleted_after: Option<Offset>,
    ) -> SortedChanges<'_> {
        self.selected_changes_in_order(after_offset, kinds, deleted_after, None)
    }

    /// Works like `changes_in_order`, but a selection from this image and this offset replaces the search for topics,
    /// partitions and configurations.
    pub fn selected_changes_in_order<'a>(
        &'a self,
        after_offset: Offset,
        kinds: ObjectKinds,
        deleted_after: Option<Offset>,
        selection: Option<&'a SelectedChanges>,
    ) -> SortedChanges<'a> {
        let cluster_kinds = ObjectKinds::FEATURE | ObjectKinds::BROKER | ObjectKinds::CONTROLLER;
        let sorted_changes = |few_kinds| {
            in_order(self.changed_since(after_offset, kinds.intersection(few_kinds))).into_iter()
        };
        let mut sources: Vec<SortedChanges<'_>> = vec![Box::new(sorted_changes(cluster_kinds))];
        if kinds.has(ObjectKinds::TOPIC) {
            let view = move |slot| TopicView::from_slot(self, slot);
            let topic = move |slot| view(slot).map(ChangedObject::Topic);
            let row = move |slot: &u32| Some((view(*slot)?.stamp().offset, *slot));
            sources.push(match selection {
                Some(it) => self.row_changes(it.topic_slots.iter().filter_map(row), topic),
                None => self.row_changes(self.topics.sorted_creations_since(after_offset), topic),
            });
        }
        if kinds.has(ObjectKinds::PARTITION) {
            let view = move |slot| PartitionView::from_slot(self, slot);
            let partition = move |slot| view(slot).map(ChangedObject::Partition);
            let row = move |slot: &u32| Some((view(*slot)?.last_change_offset(), *slot));
            let table = &self.topics.partitions;
            sources.push(match selection {
                Some(it) => self.row_changes(it.partition_slots.iter().filter_map(row), partition),
                None => self.row_changes(table.sorted_changes_since(after_offset), partition),
            });
        }
        let map_changes = |kind| self.changes_in_map(after_offset, kinds, kind);
        match selection.filter(|_| kinds.has(ObjectKinds::CONFIG)) {
            Some(it) => sources.push(Box::new(it.configs.iter().filter_map(|resource| {
                let config = self.config(resource)?;
                let what = ChangedObject::Config(resource, config);
                Some(ObjectChange { stamp: config.stamp(), what })
            }))),
            None => sources.extend(map_changes(ObjectKinds::CONFIG)),
        }
        sources.extend(map_changes(ObjectKinds::QUOTA));
        sources.push(Box::new(sorted_changes(ObjectKinds::PRODUCER_IDS)));
        let security_kinds = [ObjectKinds::ACL, ObjectKinds::CREDENTIAL, ObjectKinds::TOKEN];
        sources.extend(security_kinds.into_iter().filter_map(map_changes));
        if let Some(deleted_after) = deleted_after {
            sources.push(Box::new(self.deleted_since(deleted_after, kinds)));
        }
        merge_by_offset(sources)
    }

    /// Whether reading all of [`changes_in_order`](Self::changes_in_order) is known to be short work: there
    /// are at most `count_max` changes and as many tombstones, and no index is further behind.
    pub fn has_few_changes_since(
        &self,
        after_offset: Offset,
        kinds: ObjectKinds,
        count_max: usize,
    ) -> bool {
        let indexes = &*self.stamp_indexes;
        let is_index_near = |(kind, last_change_offset)| match kind {
            ObjectKinds::CONFIG => {
                indexes.configs.is_near_indexed_version(last_change_offset, count_max)
            }
            ObjectKinds::QUOTA => {
                indexes.quotas.is_near_indexed_version(last_change_offset, count_max)
            }
            ObjectKinds::ACL => indexes.acls.is_near_indexed_version(last_change_offset, count_max),
            ObjectKinds::CREDENTIAL => {
                indexes.credentials.is_near_indexed_version(last_change_offset, count_max)
            }
            _ => indexes.tokens.is_near_indexed_version(last_change_offset, count_max),
        };
        let has_few_records = self.end_offset.abs_diff(after_offset + 1) <= count_max as u64;
        self.deleted_since(after_offset, ObjectKinds::ALL).nth(count_max).is_none()
            && self.changed_map_kinds(after_offset, kinds).all(is_index_near)
            && (has_few_records
                || self.changes_in_order(after_offset, kinds, None).nth(count_max).is_none())
    }

    /// False if no object of these kinds changed or was deleted after this offset. It searches no map.
    pub fn may_have_changed_since(&self, after_offset: Offset, kinds: ObjectKinds) -> bool {
        let other_kinds = ObjectKinds::FEATURE
            | ObjectKinds::BROKER
            | ObjectKinds::CONTROLLER
            | ObjectKinds::TOPIC
            | ObjectKinds::PARTITION
            | ObjectKinds::PRODUCER_IDS;
        self.changed_map_kinds(after_offset, kinds).next().is_some()
            || self.changed_since(after_offset, kinds.intersection(other_kinds)).next().is_some()
            || self.deleted_since(after_offset, kinds).next().is_some()
    }

    /// Those of `kinds` that are stored in a map with a change after this offset, and the offset of the map's
    /// newest change.
    fn changed_map_kinds(
        &self,
        after_offset: Offset,
        kinds: ObjectKinds,
    ) -> impl Iterator<Item = (ObjectKinds, Offset)> {
        let maps = [
            (ObjectKinds::CONFIG, self.configs.last_change_offset),
            (ObjectKinds::QUOTA, self.quotas.last_change_offset),
            (ObjectKinds::ACL, self.acls.last_change_offset),
            (ObjectKinds::CREDENTIAL, self.scram_credentials.last_change_offset),
            (ObjectKinds::TOKEN, self.delegation_tokens.last_change_offset),
        ];
        maps.into_iter().filter(move |(kind, offset)| kinds.has(*kind) && *offset > after_offset)
    }

    /// The changes in the map of this kind, if it is one of `kinds` and has any.
    fn changes_in_map(
        &self,
        after_offset: Offset,
        kinds: ObjectKinds,
        kind: ObjectKinds,
    ) -> Option<SortedChanges<'_>> {
        let (_, last_offset) =
            self.changed_map_kinds(after_offset, kinds.intersection(kind)).next()?;
        let indexes = &*self.stamp_indexes;
        let change = |stamp, changed_object| ObjectChange { stamp, what: changed_object };
        Some(match kind {
            ObjectKinds::CONFIG => {
                let config_offset = |config: &ConfigurationImage| config.stamp().offset;
                let configs = indexes.configs.entries_changed_since(
                    &self.configs.resources,
                    last_offset,
                    config_offset,
                    after_offset,
                );
                Box::new(configs.map(move |(resource, config)| {
                    change(config.stamp(), ChangedObject::Config(resource, config))
                }))
            }
            ObjectKinds::QUOTA => {
                let quotas = indexes.quotas.entries_changed_since(
                    &self.quotas.map,
                    last_offset,
                    stamp_offset,
                    after_offset,
                );
                Box::new(quotas.map(move |(entity, quota)| {
                    change(quota.stamp, ChangedObject::Quota(entity, quota))
                }))
            }
            ObjectKinds::ACL => {
                let acls = indexes.acls.entries_changed_since(
                    &self.acls.by_id,
                    last_offset,
                    stamp_offset,
                    after_offset,
                );
                Box::new(acls.map(move |(_, acl)| change(acl.stamp, ChangedObject::Acl(acl))))
            }
            ObjectKinds::CREDENTIAL => {
                let credentials = indexes.credentials.entries_changed_since(
                    &self.scram_credentials.map,
                    last_offset,
                    stamp_offset,
                    after_offset,
                );
                Box::new(credentials.map(move |(_, credential)| {
                    change(credential.stamp, ChangedObject::Credential(credential))
                }))
            }
            _ => {
                let tokens = indexes.tokens.entries_changed_since(
                    &self.delegation_tokens.map,
                    last_offset,
                    stamp_offset,
                    after_offset,
                );
                Box::new(
                    tokens.map(move |(_, token)| change(token.stamp, ChangedObject::Token(token))),
                )
            }
        })
    }

    /// The changes of the rows with these ascending offsets and these positions.
    fn row_changes<'a>(
        &'a self,
        rows: impl Iterator<Item = (Offset, u32)> + Send + 'a,
        object_at: impl Fn(u32) -> Option<ChangedObject<'a>> + Send + 'a,
    ) -> SortedChanges<'a> {
        let mut time_at = self.offset_times.ascending_time_lookup();
        Box::new(rows.filter_map(move |(offset, slot)| {
            let stamp = Stamp { offset, time: time_at(offset) };
            Some(ObjectChange { stamp, what: object_at(slot)? })
        }))
    }
}

fn stamp_offset<T>(value: &Arc<Stamped<T>>) -> Offset {
    value.stamp.offset
}

/// Of changes with the same offset, those of an earlier source come first.
fn merge_by_offset(sources: Vec<SortedChanges<'_>>) -> SortedChanges<'_> {
    let with_first_change = sources.into_iter().filter_map(|mut rest| Some((rest.next()?, rest)));
    let mut sources: Vec<_> = with_first_change.collect();
    Box::new(iter::from_fn(move || {
        let index = (0..sources.len()).min_by_key(|index| sources[*index].0.stamp.offset)?;
        let (change, remaining_changes) = &mut sources[index];
        Some(match remaining_changes.next() {
            Some(next_change) => std::mem::replace(change, next_change),
            None => sources.remove(index).0,
        })
    }))
}
