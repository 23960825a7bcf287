//! Whether a cursor was issued under other rights. Its client may then lack objects, or have some that it may not see.
//!
//! A change of the ACLs is found by its offset, so that works for numbers and times as well. An exact cursor also has a
//! tag, which shows what is not in the log: another user, another address, or another configuration of the authorizer.

use xxhash_rust::xxh3::xxh3_64;

use super::reader_rights::{AclRights, ReaderRights};
use yakt_core::base::ids::Offset;
use yakt_core::image::acls::{LITERAL, WILDCARD};
use yakt_core::image::{ChangedObject, DeletedObject, Image, ObjectChange, ObjectKinds};
use yakt_core::records::AccessControlEntryRecord;
use yakt_core::rules::ReadContext;
use yakt_core::rules::access::acls::{CLUSTER, DELEGATION_TOKEN, GROUP, TOPIC, USER};
use yakt_core::rules::access::authorize::AclOperation::{
    self, Alter, Describe, DescribeConfigs, DescribeTokens,
};
use yakt_core::rules::access::authorize::RequestAuthorizer;

/// Resource types, each with the operations that show something.
type Permissions = &'static [(i8, &'static [AclOperation])];

/// What decides whether a reader sees everything.
const FULL_VIEW: Permissions = &[(CLUSTER, &[Alter])];
/// What decides the view of the other readers.
const LIMITED_VIEW: Permissions = &[
    (CLUSTER, &[Alter, Describe, DescribeConfigs]),
    (TOPIC, &[Describe, DescribeConfigs]),
    (GROUP, &[DescribeConfigs]),
    (DELEGATION_TOKEN, &[Describe]),
    (USER, &[DescribeTokens]),
];

/// A release that shows other objects under the same ACLs raises it, so that mirrors read the full state again.
const VIEW_VERSION: u8 = 1;

/// A hash of what decides the view of a reader with limits. It is the same on all nodes, and is not negative.
pub(super) fn rights_tag(view: &ReadContext<'_>, authorizer: &RequestAuthorizer<'_>) -> i64 {
    let mut bytes = view.caller.principal.as_bytes().to_vec();
    bytes.extend([VIEW_VERSION, view.settings.allow_everyone_if_no_acl_found.into()]);
    for (resource_type, operations) in LIMITED_VIEW {
        let entries = authorizer.own_entries(*resource_type);
        for entry in entries.filter(|entry| applies(authorizer, entry, operations)) {
            bytes.extend(entry.id.as_bytes());
        }
    }
    (xxh3_64(&bytes) >> 1).cast_signed()
}

fn applies(
    authorizer: &RequestAuthorizer<'_>,
    entry: &AccessControlEntryRecord,
    operations: &[AclOperation],
) -> bool {
    operations.iter().any(|operation| authorizer.is_subject_of(entry, *operation))
}

impl ReaderRights {
    /// Whether ACLs apply to the reader, so that [`Self::last_change_after`] searches their changes.
    pub(in crate::http) fn depends_on_acls(&self) -> bool {
        self.0.is_some()
    }

    /// The offset of the newest record of this image, after the given one, that has changed what the reader sees. Deletions
    /// are known only from [`Image::complete_since`] on.
    pub(in crate::http) fn last_change_after(
        &self,
        image: &Image,
        after_offset: Offset,
    ) -> Option<Offset> {
        let rights = self.0.as_ref()?;
        let authorizer = rights.authorizer();
        let (newest_entry_offset, _) = image.acl_version();
        let additions = (newest_entry_offset > after_offset)
            .then(|| image.changes_in_order(after_offset, ObjectKinds::ACL, None));
        let changes = additions
            .into_iter()
            .flatten()
            .chain(image.deleted_since(after_offset, ObjectKinds::ACL));
        let is_relevant = |change: &ObjectChange<'_>| match change.what {
            ChangedObject::Acl(entry) | ChangedObject::Deleted(DeletedObject::Acl(entry)) => {
                rights.depend_on(&authorizer, entry, || was_covered(image, entry, after_offset))
            }
            _ => false,
        };
        changes.filter(is_relevant).map(|change| change.stamp.offset).max()
    }

    /// Whether the rights are unchanged since a state with this end offset and tag, as far as the log tells.
    pub(in crate::http) fn are_unchanged_since(
        &self,
        end_offset: Offset,
        tag: Option<i64>,
    ) -> bool {
        let has_changed = |rights: &AclRights| {
            self.last_change_after(rights.view().image, end_offset - 1).is_some()
        };
        self.tag() == tag && !self.0.as_ref().is_some_and(has_changed)
    }
}

impl AclRights {
    /// Whether the addition or the deletion of this entry can change what the reader sees. With
    /// `allow.everyone.if.no.acl.found`, the first and the last entry of a resource do so for all users.
    fn depend_on(
        &self,
        authorizer: &RequestAuthorizer<'_>,
        entry: &AccessControlEntryRecord,
        has_other_entry: impl Fn() -> bool,
    ) -> bool {
        let permissions = if self.limits.alters_cluster { FULL_VIEW } else { LIMITED_VIEW };
        let mut permissions = permissions.iter();
        permissions.find(|(resource_type, _)| *resource_type == entry.resource_type).is_some_and(
            |(_, operations)| {
                applies(authorizer, entry, operations)
                    || (self.view().settings.allow_everyone_if_no_acl_found && !has_other_entry())
            },
        )
    }
}

/// Whether all resources of this entry have had another one at this offset, and still have it.
fn was_covered(image: &Image, entry: &AccessControlEntryRecord, offset: Offset) -> bool {
    let (resource_type, name) = (entry.resource_type, &*entry.resource_name);
    let is_literal = entry.pattern_type == LITERAL;
    let covers = |other: &AccessControlEntryRecord| match other.pattern_type {
        LITERAL => other.resource_name == WILDCARD || (is_literal && other.resource_name == name),
        _ => name.starts_with(&other.resource_name) && !(is_literal && name == WILDCARD),
    };
    let prefixes = name.char_indices().map(|(index, last)| &name[..index + last.len_utf8()]);
    prefixes.chain([WILDCARD]).any(|other_name| {
        image
            .acls_from(resource_type, other_name)
            .take_while(|other| {
                other.resource_type == resource_type && other.resource_name == other_name
            })
            .any(|other| other.stamp.offset <= offset && covers(other))
    })
}
