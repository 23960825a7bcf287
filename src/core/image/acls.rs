//! Access control entries in three orders: by id, as records need them; by resource, as requests need them
//! (`AclControlManager.idToAcl` and `existingAcls`, 4.3.1); and by principal, for authorization.

/// Implements equality and order of a type by its `sort_key()`.
macro_rules! order_by_sort_key {
    ($type:ty) => {
        impl Ord for $type {
            fn cmp(&self, other: &Self) -> Ordering {
                self.sort_key().cmp(&other.sort_key())
            }
        }
        impl PartialOrd for $type {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }
        impl PartialEq for $type {
            fn eq(&self, other: &Self) -> bool {
                self.cmp(other) == Ordering::Equal
            }
        }
        impl Eq for $type {}
    };
}

mod by_principal;

use std::cmp::Ordering;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::base::ids::{Offset, Stamp, Uuid};
use crate::records::AccessControlEntryRecord;

use self::by_principal::AclsByPrincipal;
pub(super) use self::by_principal::existing_prefixes;
use super::stamped_map::Stamped;

/// Pattern type: exactly this name, or [`WILDCARD`].
pub const LITERAL: i8 = 3;
/// Pattern type: all names with this prefix.
pub const PREFIXED: i8 = 4;
/// The literal name that matches every resource of its type.
pub const WILDCARD: &str = "*";

/// All access control entries. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct AclsImage {
    pub(super) by_id: OrdMap<Uuid, Arc<Stamped<AccessControlEntryRecord>>>,
    by_resource: OrdSet<AclByResource>,
    by_principal: AclsByPrincipal,
    /// Offset of the newest change.
    pub(super) last_change_offset: Offset,
}

/// An entry ordered by resource, then by principal, host and operation. The id is part of the order, because
/// an imported log may have two entries with the same content.
#[derive(Clone)]
struct AclByResource(Arc<Stamped<AccessControlEntryRecord>>);

impl AclsImage {
    pub(super) fn get(&self, id: Uuid) -> Option<&Stamped<AccessControlEntryRecord>> {
        self.by_id.get(&id).map(|acl| &**acl)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Stamped<AccessControlEntryRecord>> {
        self.by_id.values().map(|acl| &**acl)
    }

    pub(super) fn iter_from_resource(
        &self,
        resource_type: i8,
        name: &str,
    ) -> impl Iterator<Item = &Stamped<AccessControlEntryRecord>> + use<'_> {
        self.iter_from_entry(AccessControlEntryRecord {
            resource_type,
            resource_name: name.to_owned(),
            pattern_type: i8::MIN,
            ..AccessControlEntryRecord::default()
        })
    }

    pub(super) fn iter_from_entry(
        &self,
        start_key: AccessControlEntryRecord,
    ) -> impl Iterator<Item = &Stamped<AccessControlEntryRecord>> + use<'_> {
        self.by_resource.range(AclByResource::new(start_key, Stamp::default())..).map(|acl| &*acl.0)
    }

    pub(super) fn matching_entries<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
        principal: &'a str,
        address: Option<std::net::IpAddr>,
    ) -> impl Iterator<Item = &'a AccessControlEntryRecord> {
        self.by_principal.matching_entries(resource_type, name, principal, address)
    }

    pub(super) fn principal_entries<'a>(
        &'a self,
        resource_type: i8,
        principal: &'a str,
    ) -> impl Iterator<Item = &'a AccessControlEntryRecord> {
        self.by_principal.principal_entries(resource_type, principal)
    }

    /// Whether any entry applies to a resource of this name, for any principal.
    pub(super) fn has_matching_entry(&self, resource_type: i8, name: &str) -> bool {
        let search_key = |name: &str, pattern_type| {
            let resource_name = name.to_owned();
            let defaults = AccessControlEntryRecord::default();
            let record =
                AccessControlEntryRecord { resource_type, resource_name, pattern_type, ..defaults };
            AclByResource::new(record, Stamp::default())
        };
        let has_entry = |name: &str, pattern_type| {
            let next_entry = self.by_resource.get_next(&search_key(name, pattern_type));
            next_entry.is_some_and(|AclByResource(acl)| {
                (acl.resource_type, &*acl.resource_name, acl.pattern_type)
                    == (resource_type, name, pattern_type)
            })
        };
        let floor_name = |name: &str| {
            let AclByResource(entry) = self.by_resource.get_prev(&search_key(name, i8::MAX))?;
            (entry.resource_type == resource_type).then_some(&*entry.resource_name)
        };
        has_entry(name, LITERAL)
            || has_entry(WILDCARD, LITERAL)
            || existing_prefixes(name, floor_name).any(|prefix| has_entry(prefix, PREFIXED))
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// The id of an entry with the same content.
    pub(super) fn equal_entry(&self, entry: &AccessControlEntryRecord) -> Option<Uuid> {
        let start_key = AccessControlEntryRecord { id: Uuid::nil(), ..entry.clone() };
        let candidate =
            self.by_resource.range(AclByResource::new(start_key, Stamp::default())..).next();
        candidate
            .filter(|acl| content_sort_key(&acl.0) == content_sort_key(entry))
            .map(|acl| acl.0.id)
    }

    pub(super) fn put(&mut self, entry: AccessControlEntryRecord, stamp: Stamp) {
        self.remove(entry.id);
        self.last_change_offset = self.last_change_offset.max(stamp.offset);
        let entry = AclByResource::new(entry, stamp);
        self.by_id.insert(entry.0.id, entry.0.clone());
        self.by_principal.insert(Arc::clone(&entry.0));
        self.by_resource.insert(entry);
    }

    pub(super) fn remove(&mut self, id: Uuid) -> Option<Arc<Stamped<AccessControlEntryRecord>>> {
        let entry = self.by_id.remove(&id)?;
        self.by_resource.remove(&AclByResource(entry.clone()));
        self.by_principal.remove(&entry);
        Some(entry)
    }
}

impl AclByResource {
    fn new(value: AccessControlEntryRecord, stamp: Stamp) -> Self {
        Self(Arc::new(Stamped { value, stamp }))
    }
    fn sort_key(&self) -> impl Ord + use<'_> {
        (content_sort_key(&self.0), self.0.id)
    }
}

order_by_sort_key!(AclByResource);

/// The whole content of an entry, its resource first.
fn content_sort_key(acl: &AccessControlEntryRecord) -> impl Ord + use<'_> {
    let resource = (acl.resource_type, &acl.resource_name, acl.pattern_type);
    let access = (&acl.principal, &acl.host, acl.operation, acl.permission_type);
    (resource, access)
}
