//! The tombstones of ACLs and delegation tokens by name. They decide who may see the past.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;

use super::Image;
use super::acls::{LITERAL, PREFIXED, WILDCARD, existing_prefixes};
use super::changes_since::DeletedObject;
use crate::base::ids::{Offset, Stamp};
use crate::records::DelegationTokenRecord;

type Tombstone = Arc<(Stamp, DeletedObject)>;
/// The newest tombstone of each name.
type TombstonesByName = OrdMap<String, Tombstone>;

/// What the name of a tombstone stands for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NameKind {
    /// The resource type and the pattern type.
    Acl(i8, i8),
    Token,
}

/// An index of the tombstones that an image keeps. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct DeletedAccess(OrdMap<NameKind, TombstonesByName>);

impl DeletedAccess {
    pub(super) fn insert(&mut self, tombstone: &Tombstone) {
        if let Some((kind, name)) = name_of(&tombstone.1) {
            self.0.entry(kind).or_default().insert(name.to_owned(), Arc::clone(tombstone));
        }
    }

    /// Removes the oldest tombstone, unless a newer one has its name.
    pub(super) fn evict(&mut self, tombstone: &Tombstone) {
        if let Some((kind, name)) = name_of(&tombstone.1)
            && let Some(tombstones) = self.0.get_mut(&kind)
            && tombstones.get(name).is_some_and(|newest| Arc::ptr_eq(newest, tombstone))
        {
            tombstones.remove(name);
        }
    }
}

fn name_of(object: &DeletedObject) -> Option<(NameKind, &str)> {
    match object {
        DeletedObject::Acl(acl) => {
            Some((NameKind::Acl(acl.resource_type, acl.pattern_type), &acl.resource_name))
        }
        DeletedObject::Token(token) => Some((NameKind::Token, &token.token_id)),
        _ => None,
    }
}

impl Image {
    /// Whether an ACL that applied to this resource was deleted after this offset, or the tombstones do not tell.
    pub(crate) fn may_have_lost_acl(&self, resource_type: i8, name: &str, offset: Offset) -> bool {
        let names = |pattern_type| {
            self.tombstones.access.0.get(&NameKind::Acl(resource_type, pattern_type))
        };
        let is_later = |names: &TombstonesByName, name: &str| {
            names.get(name).is_some_and(|tombstone| tombstone.0.offset > offset)
        };
        self.tombstones.complete_since.is_some_and(|complete_since| offset < complete_since)
            || names(LITERAL).is_some_and(|it| is_later(it, name) || is_later(it, WILDCARD))
            || names(PREFIXED).is_some_and(|names| {
                let floor = |text: &str| {
                    let range = (Bound::Unbounded, Bound::Included(text));
                    names.range::<_, str>(range).next_back().map(|(prefix, _)| prefix.as_str())
                };
                existing_prefixes(name, floor).any(|prefix| is_later(names, prefix))
            })
    }

    /// The deleted token with this id, if its tombstone is kept.
    pub fn deleted_token(&self, id: &str) -> Option<&DelegationTokenRecord> {
        self.tombstones.access.0.get(&NameKind::Token)?.get(id).and_then(token_of)
    }

    /// All deleted tokens whose tombstones are kept.
    pub fn deleted_tokens(&self) -> impl Iterator<Item = &DelegationTokenRecord> {
        let tombstones = self.tombstones.access.0.get(&NameKind::Token);
        tombstones.into_iter().flat_map(OrdMap::values).filter_map(token_of)
    }
}

fn token_of(tombstone: &Tombstone) -> Option<&DelegationTokenRecord> {
    if let DeletedObject::Token(token) = &tombstone.1 { Some(token) } else { None }
}

#[cfg(test)]
mod tests {
    use super::super::changes_since::TOMBSTONES_MAX;
    use super::*;
    use crate::records::AccessControlEntryRecord;
    use crate::rules::access::acls::{GROUP, TOPIC};

    fn delete(image: &mut Image, offset: Offset, object: DeletedObject) {
        image.tombstones.push(Stamp { offset, time: 0 }, object);
    }

    fn acl(resource_type: i8, pattern_type: i8, name: &str) -> DeletedObject {
        let (resource_name, entry) = (name.to_owned(), AccessControlEntryRecord::default());
        DeletedObject::Acl(AccessControlEntryRecord {
            resource_type,
            pattern_type,
            resource_name,
            ..entry
        })
    }

    #[test]
    fn resource_has_lost_the_acls_that_were_deleted_later_or_are_unknown() {
        let mut image = Image::default();
        delete(&mut image, 10, acl(GROUP, LITERAL, WILDCARD));
        delete(&mut image, 20, acl(TOPIC, LITERAL, "a"));
        delete(&mut image, 30, acl(TOPIC, PREFIXED, "b"));
        delete(&mut image, 31, acl(TOPIC, PREFIXED, "b1"));
        delete(&mut image, 40, acl(TOPIC, LITERAL, "a"));
        let token = DelegationTokenRecord { token_id: "t".to_owned(), ..Default::default() };
        delete(&mut image, 41, DeletedObject::Token(token.clone()));
        // The first offset from which the past of this resource is public.
        let public_from = |image: &Image, resource_type, name| {
            (0..).find(|offset| !image.may_have_lost_acl(resource_type, name, *offset))
        };
        let cases = [
            (GROUP, "a", 10),
            (TOPIC, "a", 40),
            (TOPIC, "a1", 0),
            (TOPIC, "b2", 30),
            (TOPIC, "b1", 31),
        ];
        for (resource_type, name, offset) in cases {
            assert_eq!(public_from(&image, resource_type, name), Some(offset), "{name}");
        }
        for _ in 0..TOMBSTONES_MAX - 4 {
            delete(&mut image, 50, DeletedObject::Feature(String::new()));
        }
        assert_eq!(
            [public_from(&image, TOPIC, "a"), public_from(&image, TOPIC, "a1")],
            [Some(40), Some(20)]
        );
        assert_eq!(image.deleted_token("t"), Some(&token));
        for _ in 0..4 {
            delete(&mut image, 60, DeletedObject::Feature(String::new()));
        }
        assert!(image.tombstones.access.0.values().all(OrdMap::is_empty));
    }
}
