//! Finds the filters that can match an ACL, so that one pass over all ACLs serves any number of filters.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use super::{ANY, AclFilter, MATCH};
use crate::image::acls::{LITERAL, PREFIXED, WILDCARD};
use crate::records::AccessControlEntryRecord;

/// Filters by the values that they require.
pub(crate) struct FilterIndex<'a> {
    positions: FxHashMap<RequiredValues<'a>, Vec<usize>>,
    /// One of the keys for each combination of required fields, of which there are at most 32.
    examples: Vec<RequiredValues<'a>>,
}

/// The values that an entry must have. `None` allows any.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct RequiredValues<'a> {
    resource_type: Option<i8>,
    pattern_type: Option<i8>,
    resource_name: Option<&'a str>,
    principal: Option<&'a str>,
    host: Option<&'a str>,
}

impl<'a> FilterIndex<'a> {
    /// Takes each filter with the position by which the caller knows it.
    pub(crate) fn new(filters: impl Iterator<Item = (usize, AclFilter<'a>)>) -> Self {
        let mut index = Self { positions: FxHashMap::default(), examples: Vec::new() };
        let mut combinations = BTreeSet::new();
        for (position, filter) in filters {
            for values in RequiredValues::alternatives_of(&filter) {
                if combinations.insert(values.required_fields()) {
                    index.examples.push(values);
                }
                index.positions.entry(values).or_default().push(position);
            }
        }
        index
    }

    /// The positions of the filters that can match this entry, each once.
    pub(crate) fn candidates(
        &self,
        entry: &'a AccessControlEntryRecord,
    ) -> impl Iterator<Item = usize> {
        let keys = self.examples.iter().map(|example| example.same_fields_of(entry));
        keys.filter_map(|key| self.positions.get(&key)).flatten().copied()
    }
}

impl<'a> RequiredValues<'a> {
    /// Each entry that the filter matches has exactly one of these.
    fn alternatives_of(filter: &AclFilter<'a>) -> Vec<Self> {
        let with_pattern = |pattern_type, resource_name| Self {
            resource_type: Some(filter.resource_type).filter(|kind| *kind != ANY),
            pattern_type,
            resource_name,
            principal: filter.principal,
            host: filter.host,
        };
        match (filter.pattern_type, filter.resource_name) {
            (MATCH, Some(name)) => {
                let mut alternatives = vec![
                    with_pattern(Some(LITERAL), Some(name)),
                    with_pattern(Some(LITERAL), Some(WILDCARD)),
                    with_pattern(Some(PREFIXED), None),
                ];
                alternatives.dedup();
                alternatives
            }
            (ANY | MATCH, name) => vec![with_pattern(None, name)],
            (pattern_type, name) => vec![with_pattern(Some(pattern_type), name)],
        }
    }

    fn required_fields(&self) -> [bool; 5] {
        [
            self.resource_type.is_some(),
            self.pattern_type.is_some(),
            self.resource_name.is_some(),
            self.principal.is_some(),
            self.host.is_some(),
        ]
    }

    fn same_fields_of(&self, entry: &'a AccessControlEntryRecord) -> Self {
        Self {
            resource_type: self.resource_type.and(Some(entry.resource_type)),
            pattern_type: self.pattern_type.and(Some(entry.pattern_type)),
            resource_name: self.resource_name.and(Some(&entry.resource_name)),
            principal: self.principal.and(Some(&entry.principal)),
            host: self.host.and(Some(&entry.host)),
        }
    }
}
