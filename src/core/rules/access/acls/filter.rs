//! Which access control entries a filter matches (`AclBindingFilter`, 4.3.1), and how it finds them in the image.

use std::cmp::Ordering;

use super::{
    ANY, GROUP, MATCH, OPERATIONS, PATTERN_TYPES, PERMISSION_TYPES, RESOURCE_TYPES, TOPIC,
    name_for_code,
};
use crate::base::ids::Uuid;
use crate::base::refusal::{self, Refusal};
use crate::image::acls::{LITERAL, PREFIXED, WILDCARD};
use crate::image::{Image, Stamped};
use crate::records::AccessControlEntryRecord;

/// A filter for entries. `None` matches any name, principal or host.
#[derive(Clone, Copy, Debug)]
pub struct AclFilter<'a> {
    /// The number of the resource type.
    pub resource_type: i8,
    /// Name of the resource.
    pub resource_name: Option<&'a str>,
    /// The pattern type of the name.
    pub pattern_type: i8,
    /// The principal of the entry.
    pub principal: Option<&'a str>,
    /// The host of the entry.
    pub host: Option<&'a str>,
    /// Number of the operation.
    pub operation: i8,
    /// Whether it is denied or allowed.
    pub permission_type: i8,
}

/// A filter reads so many entries of one resource before it searches for its next match. A search costs about as much.
const ENTRIES_BETWEEN_SEARCHES: usize = 32;

impl<'a> AclFilter<'a> {
    /// The entries that apply to the topic of this name, for any principal.
    pub fn applying_to_topic(name: &'a str) -> Self {
        Self::for_resource(TOPIC, name)
    }

    /// Works like `applying_to_topic`, but for a group.
    pub fn applying_to_group(name: &'a str) -> Self {
        Self::for_resource(GROUP, name)
    }

    fn for_resource(resource_type: i8, name: &'a str) -> Self {
        Self {
            resource_type,
            resource_name: Some(name),
            pattern_type: MATCH,
            principal: None,
            host: None,
            operation: ANY,
            permission_type: ANY,
        }
    }

    /// The entries that are meant, in the order of resources.
    pub fn find(
        &self,
        image: &'a Image,
    ) -> impl Iterator<Item = &'a AccessControlEntryRecord> + use<'_, 'a> {
        self.candidates(image).map(|entry| &entry.value).filter(|entry| self.matches(entry))
    }

    /// Refuses unknown numbers (`AclControlManager.validateFilter`, 4.3.1).
    pub fn check(&self) -> Result<(), Refusal> {
        let is_unknown = |code, names| name_for_code(code, names) == "UNKNOWN";
        if is_unknown(self.resource_type, &RESOURCE_TYPES)
            || is_unknown(self.pattern_type, &PATTERN_TYPES)
        {
            return Err(refusal::invalid_request("Unknown patternFilter."));
        }
        if is_unknown(self.operation, &OPERATIONS)
            || is_unknown(self.permission_type, &PERMISSION_TYPES)
        {
            return Err(refusal::invalid_request("Unknown entryFilter."));
        }
        Ok(())
    }

    /// The entries that the filter can match, ordered by resource: those with its type and name. If the name
    /// can match others, it does not narrow them down. In a resource with many entries, most of those with another principal or
    /// host are left out, because `kafka-acls.sh --remove` sends one filter for each entry.
    pub fn candidates(
        &self,
        image: &'a Image,
    ) -> impl Iterator<Item = &'a Stamped<AccessControlEntryRecord>> + use<'a> {
        let kind = Some(self.resource_type).filter(|kind| *kind != ANY);
        let name = self.resource_name.filter(|_| kind.is_some() && self.pattern_type != MATCH);
        let resource = (kind.unwrap_or(i8::MIN), name.unwrap_or_default(), i8::MIN);
        let mut entries = image.acls_from_entry(search_key(resource, "", ""));
        let (filter, mut last_resource, mut read_count) = (*self, resource, 0);
        std::iter::from_fn(move || {
            let entry = entries.next().filter(|entry| {
                kind.is_none_or(|kind| entry.resource_type == kind)
                    && name.is_none_or(|name| entry.resource_name == name)
            })?;
            let resource = resource_of(entry);
            read_count = if resource == last_resource { read_count + 1 } else { 1 };
            last_resource = resource;
            if read_count % ENTRIES_BETWEEN_SEARCHES == 0
                && let Some(key) = filter.next_possible_match(entry)
            {
                entries = image.acls_from_entry(key);
            }
            Some(entry)
        })
    }

    /// A key after this entry, such that nothing between them matches. `None` if the next entry can match.
    fn next_possible_match(
        &self,
        entry: &AccessControlEntryRecord,
    ) -> Option<AccessControlEntryRecord> {
        let resource @ (kind, name, pattern_type) = resource_of(entry);
        let next_resource = || Some(search_key((kind, name, pattern_type.checked_add(1)?), "", ""));
        if !self.matches_pattern(entry) {
            return next_resource();
        }
        let principal = self.principal?;
        let host_order = self.host.map_or(Ordering::Equal, |host| entry.host.as_str().cmp(host));
        match entry.principal.as_str().cmp(principal).then(host_order) {
            Ordering::Less => Some(search_key(resource, principal, self.host.unwrap_or_default())),
            Ordering::Equal => None,
            Ordering::Greater => next_resource(),
        }
    }

    /// Whether the filter matches this entry (`AclBindingFilter.matches`, 4.3.1).
    pub fn matches(&self, entry: &AccessControlEntryRecord) -> bool {
        let matches_text = |expected: Option<&str>, actual: &str| {
            expected.is_none_or(|expected| expected == actual)
        };
        let matches_code = |expected, actual| expected == ANY || expected == actual;
        matches_code(self.resource_type, entry.resource_type)
            && self.matches_pattern(entry)
            && matches_text(self.principal, &entry.principal)
            && matches_text(self.host, &entry.host)
            && matches_code(self.operation, entry.operation)
            && matches_code(self.permission_type, entry.permission_type)
    }

    fn matches_pattern(&self, entry: &AccessControlEntryRecord) -> bool {
        let is_same_type = self.pattern_type == entry.pattern_type;
        if !is_same_type && ![ANY, MATCH].contains(&self.pattern_type) {
            return false;
        }
        let (Some(expected), actual) = (self.resource_name, &entry.resource_name) else {
            return true;
        };
        match entry.pattern_type {
            _ if is_same_type || self.pattern_type == ANY => expected == actual,
            LITERAL => expected == actual || actual == WILDCARD,
            PREFIXED => expected.starts_with(actual),
            _ => false,
        }
    }
}

/// The type, the name and the pattern type of a resource.
type ResourcePattern<'a> = (i8, &'a str, i8);

fn resource_of(entry: &AccessControlEntryRecord) -> ResourcePattern<'_> {
    (entry.resource_type, &entry.resource_name, entry.pattern_type)
}

/// The least of all possible entries with this resource, principal and host.
fn search_key(
    (resource_type, name, pattern_type): ResourcePattern<'_>,
    principal: &str,
    host: &str,
) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id: Uuid::nil(),
        resource_type,
        resource_name: name.to_owned(),
        pattern_type,
        principal: principal.to_owned(),
        host: host.to_owned(),
        operation: i8::MIN,
        permission_type: i8::MIN,
    }
}
