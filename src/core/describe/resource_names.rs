//! Names the topics and ACLs that records identify by id.
//!
//! An image knows what exists, and what was deleted as long as it has the tombstone. The name of an object that was
//! deleted earlier is only in the record that created it, or in a snapshot. A [`NameSource`] finds it there.

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::{Arc, OnceLock};

use anyhow::Result;
use rustc_hash::{FxHashMap, FxHashSet};

use super::resource_name_format::id;
use crate::base::ids::{Offset, TopicId, Uuid};
use crate::image::{ChangedObject, DeletedObject, Image, ObjectKinds};
use crate::records::batch::Batch;
use crate::records::{
    AccessControlEntryRecord, Record, RemoveAccessControlEntryRecord, RemoveTopicRecord,
    TopicRecord,
};

/// The warning for a reader of records whose names are in no source.
pub const UNKNOWN_NAMES_WARNING: &str = "Some changes show the id of a deleted topic or ACL, because its name is older than the available history. A filter by name does not find them.";

/// An object that records identify by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ObjectId {
    Topic(TopicId),
    Acl(Uuid),
}

impl ObjectId {
    /// The object whose name the description of this record needs.
    pub fn referenced_by(record: &Record) -> Option<Self> {
        match record {
            Record::Partition(partition) => Some(Self::Topic(partition.topic_id)),
            Record::PartitionChange(change) => Some(Self::Topic(change.topic_id)),
            Record::RemoveTopic(removal) => Some(Self::Topic(removal.topic_id)),
            Record::RemoveAccessControlEntry(removal) => Some(Self::Acl(removal.id)),
            _ => None,
        }
    }
}

/// The name of a topic, or all of an ACL.
#[derive(Clone, Debug)]
pub enum ObjectName {
    Topic(Arc<str>),
    Acl(Arc<AccessControlEntryRecord>),
}

impl ObjectName {
    /// The objects that a batch of the log or of a snapshot creates. Its other records are not decoded.
    pub fn created_in(batch: &Batch) -> Result<Vec<(ObjectId, Self)>> {
        let records = batch.decode_types(&[TopicRecord::KEY, AccessControlEntryRecord::KEY])?;
        let creation = |record| match record {
            Record::Topic(topic) => {
                Some((ObjectId::Topic(topic.topic_id), Self::Topic(topic.name.into())))
            }
            Record::AccessControlEntry(entry) => {
                Some((ObjectId::Acl(entry.id), Self::Acl(entry.into())))
            }
            _ => None,
        };
        Ok(records.into_iter().filter_map(creation).collect())
    }

    fn in_image(image: &Image, object: ObjectId) -> Option<Self> {
        Some(match object {
            ObjectId::Topic(topic) => Self::Topic(image.topic(topic)?.name().into()),
            ObjectId::Acl(entry) => Self::Acl(image.acl(entry)?.value.clone().into()),
        })
    }

    /// The memory that it takes beside itself.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Topic(name) => name.len(),
            Self::Acl(entry) => {
                let texts = [&entry.resource_name, &entry.principal, &entry.host];
                size_of::<AccessControlEntryRecord>() + texts.map(String::len).iter().sum::<usize>()
            }
        }
    }
}

type NamesById = FxHashMap<ObjectId, ObjectName>;

/// Names of the objects that records identify by id.
#[derive(Clone)]
pub struct ResourceNames {
    image: Image,
    tombstone_names: Arc<OnceLock<NamesById>>,
    /// What a [`NameSource`] has found for one batch.
    found_names: NamesById,
}

impl ResourceNames {
    /// The names that this image knows, including those of deleted objects.
    pub fn new(image: Image) -> Self {
        Self { image, tombstone_names: Arc::default(), found_names: NamesById::default() }
    }

    /// Whether the image names all objects of the records from this offset to its end: they exist, or have a tombstone.
    pub fn is_complete_from(&self, offset: Offset) -> bool {
        self.image.complete_since() < offset && offset < self.image.end_offset()
    }

    /// Whether it has the name of this object.
    pub fn knows(&self, object: ObjectId) -> bool {
        let exists = match object {
            ObjectId::Topic(topic) => self.image.topic(topic).is_some(),
            ObjectId::Acl(entry) => self.image.acl(entry).is_some(),
        };
        exists || self.deleted_name(object).is_some()
    }

    fn deleted_name(&self, object: ObjectId) -> Option<&ObjectName> {
        let read_tombstones = || {
            let tombstones = self.image.deleted_since(-1, ObjectKinds::TOPIC | ObjectKinds::ACL);
            let names = tombstones.filter_map(|change| match change.what {
                ChangedObject::Deleted(DeletedObject::Topic { id, name }) => {
                    Some((ObjectId::Topic(*id), ObjectName::Topic(name.as_str().into())))
                }
                ChangedObject::Deleted(DeletedObject::Acl(entry)) => {
                    Some((ObjectId::Acl(entry.id), ObjectName::Acl(entry.clone().into())))
                }
                _ => None,
            });
            names.collect()
        };
        let found_name = self.found_names.get(&object);
        found_name.or_else(|| self.tombstone_names.get_or_init(read_tombstones).get(&object))
    }

    /// The name of a topic, or else its id.
    pub(super) fn topic_name(&self, topic: TopicId) -> String {
        if let Some(topic) = self.image.topic(topic) {
            return topic.name().to_owned();
        }
        match self.deleted_name(ObjectId::Topic(topic)) {
            Some(ObjectName::Topic(name)) => name.as_ref().to_owned(),
            _ => id(topic),
        }
    }

    pub(super) fn acl_entry(&self, entry: Uuid) -> Option<&AccessControlEntryRecord> {
        if let Some(entry) = self.image.acl(entry) {
            return Some(&entry.value);
        }
        match self.deleted_name(ObjectId::Acl(entry))? {
            ObjectName::Acl(entry) => Some(entry),
            ObjectName::Topic(_) => None,
        }
    }
}

/// The search for the names of one batch.
pub struct NameSearch {
    /// The objects that have no name yet.
    pub missing: FxHashSet<ObjectId>,
    found: NamesById,
}

impl NameSearch {
    /// Takes a name, if it is missing.
    pub fn offer(&mut self, object: ObjectId, name: &ObjectName) {
        if self.missing.remove(&object) {
            self.found.insert(object, name.clone());
        }
    }

    /// Takes all missing names that `find` has.
    pub fn look_up(&mut self, find: impl Fn(ObjectId) -> Option<ObjectName>) {
        self.missing
            .retain(|object| find(*object).map(|name| self.found.insert(*object, name)).is_none());
    }
}

/// Where a reader of the log gets names.
pub trait NameSource {
    /// The names of its newest state.
    fn newest_names(&self) -> &ResourceNames;

    /// Looks for names that the batch at this offset needs, and that the newest state lacks. It may block.
    fn search(&self, offset: Offset, search: &mut NameSearch) -> Result<()>;

    /// The names for the `records` of a batch, and whether any is missing.
    fn names_for(
        &self,
        batch: &Batch,
        records: &[Record],
        image_before: Option<&Image>,
    ) -> Result<(Cow<'_, ResourceNames>, bool)> {
        let names = self.newest_names();
        let mut missing = FxHashSet::default();
        if !names.is_complete_from(batch.base_offset()) {
            missing.extend(records.iter().filter_map(ObjectId::referenced_by));
            missing.retain(|object| !names.knows(*object));
        }
        if missing.is_empty() {
            return Ok((Cow::Borrowed(names), false));
        }
        let mut search = NameSearch { missing, found: NamesById::default() };
        search.look_up(|object| ObjectName::in_image(image_before?, object));
        for (object, name) in ObjectName::created_in(batch)? {
            search.offer(object, &name);
        }
        if !search.missing.is_empty() {
            self.search(batch.base_offset(), &mut search)?;
        }
        let names = ResourceNames { found_names: search.found, ..names.clone() };
        Ok((Cow::Owned(names), !search.missing.is_empty()))
    }
}

impl NameSource for ResourceNames {
    fn newest_names(&self) -> &ResourceNames {
        self
    }

    fn search(&self, _offset: Offset, _search: &mut NameSearch) -> Result<()> {
        Ok(())
    }
}

/// The names for a reader of log files, which may begin before their oldest snapshot, or have none.
pub struct ReplayedNames {
    newest_names: ResourceNames,
    oldest_image: Image,
    /// The objects that the batches without a known state have created, and not yet deleted.
    created_names: NamesById,
    has_unknown_names: Cell<bool>,
}

impl ReplayedNames {
    pub fn new(oldest_image: Image, newest_image: Image) -> Self {
        Self {
            newest_names: ResourceNames::new(newest_image),
            oldest_image,
            created_names: NamesById::default(),
            has_unknown_names: Cell::new(false),
        }
    }

    /// Notes a batch that continues no known state, after its description.
    pub fn note_batch(&mut self, batch: &Batch) {
        // A batch that cannot be decoded is an error only where it is described.
        self.created_names.extend(ObjectName::created_in(batch).unwrap_or_default());
        let removals =
            batch.decode_types(&[RemoveTopicRecord::KEY, RemoveAccessControlEntryRecord::KEY]);
        for object in removals.iter().flatten().filter_map(ObjectId::referenced_by) {
            self.created_names.remove(&object);
        }
    }

    /// Whether a name was not found.
    pub fn has_unknown_names(&self) -> bool {
        self.has_unknown_names.get()
    }
}

impl NameSource for ReplayedNames {
    fn newest_names(&self) -> &ResourceNames {
        &self.newest_names
    }

    fn search(&self, _offset: Offset, search: &mut NameSearch) -> Result<()> {
        search.look_up(|object| self.created_names.get(&object).cloned());
        search.look_up(|object| ObjectName::in_image(&self.oldest_image, object));
        self.has_unknown_names.set(self.has_unknown_names() || !search.missing.is_empty());
        Ok(())
    }
}
