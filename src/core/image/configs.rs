//! Dynamic configurations: the keys that are set on each resource. `rules` knows defaults and the meaning of
//! keys (`ConfigurationsImage`, 4.3.1).

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use imbl::OrdMap;

use crate::base::ids::{ConfigKind, ConfigResource, Offset, Stamp};
use crate::records::ConfigRecord;

/// All configurations.
#[derive(Clone, Default)]
pub(super) struct ConfigurationsImage {
    pub(super) resources: OrdMap<ConfigResource, ConfigurationImage>,
    /// Offset of the newest change of any of them.
    pub(super) last_change_offset: Offset,
}

/// The keys set on one resource, in order; at least one. `Debug` shows no values, because some are secrets,
/// and only `rules` knows which.
#[derive(Clone, PartialEq)]
pub struct ConfigurationImage {
    entries: Arc<Vec<(Box<str>, Box<str>)>>,
    stamp: Stamp,
}

impl fmt::Debug for ConfigurationImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter().map(|(key, _)| key)).finish()
    }
}

impl ConfigurationImage {
    /// The value of this key, if it is set.
    pub fn get(&self, key: &str) -> Option<&str> {
        let index = self.search_key(key).ok()?;
        Some(&self.entries[index].1)
    }
    /// Keys and values, ordered by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().map(|(key, value)| (&**key, &**value))
    }
    /// The keys that begin with this prefix, and their values, ordered by key.
    pub(crate) fn entries_with_prefix(
        &self,
        prefix: &str,
    ) -> impl Iterator<Item = (&str, &str)> + use<'_> {
        self.entries[self.prefix_range(prefix)].iter().map(|(key, value)| (&**key, &**value))
    }
    /// The other keys, and their values, ordered by key.
    pub(crate) fn entries_without_prefix(
        &self,
        prefix: &str,
    ) -> impl Iterator<Item = (&str, &str)> + use<'_> {
        let Range { start, end } = self.prefix_range(prefix);
        let other_entries = self.entries[..start].iter().chain(&self.entries[end..]);
        other_entries.map(|(key, value)| (&**key, &**value))
    }
    /// How many keys are set.
    pub fn len(&self) -> usize {
        self.entries.len()
    }
    /// Always false, because a configuration without keys is removed.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
    /// The last change of any of its keys.
    pub fn stamp(&self) -> Stamp {
        self.stamp
    }
    fn prefix_range(&self, prefix: &str) -> Range<usize> {
        let start = self.entries.partition_point(|(key, _)| **key < *prefix);
        start..start + self.entries[start..].partition_point(|(key, _)| key.starts_with(prefix))
    }
    fn search_key(&self, key: &str) -> Result<usize, usize> {
        self.entries.binary_search_by(|(entry_key, _)| (**entry_key).cmp(key))
    }
}

impl ConfigurationsImage {
    pub(super) fn get(&self, resource: &ConfigResource) -> Option<&ConfigurationImage> {
        self.resources.get(resource)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &ConfigurationImage)> {
        self.resources.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.resources.len()
    }

    pub(super) fn iter_of_kind(
        &self,
        kind: ConfigKind,
    ) -> impl Iterator<Item = (&ConfigResource, &ConfigurationImage)> {
        let resources = self.resources.range(ConfigResource { kind, name: String::new() }..);
        resources.take_while(move |(resource, _)| resource.kind == kind)
    }

    /// ConfigRecord: sets or deletes a key. Returns the resource if that was its last key. Skips loggers and
    /// unknown resource types.
    pub(super) fn apply(&mut self, record: &ConfigRecord, stamp: Stamp) -> Option<ConfigResource> {
        let kind = ConfigKind::from_code(record.resource_type)?;
        let resource = ConfigResource { kind, name: record.resource_name.clone() };
        self.last_change_offset = self.last_change_offset.max(stamp.offset);
        match &record.value {
            Some(value) => {
                let empty_config = || ConfigurationImage { entries: Arc::default(), stamp };
                let config = self.resources.entry(resource).or_insert_with(empty_config);
                config.stamp = config.stamp.max(stamp);
                let value = value.as_str().into();
                let position = config.search_key(&record.name);
                let entries = Arc::make_mut(&mut config.entries);
                match position {
                    Ok(index) => entries[index].1 = value,
                    Err(index) => entries.insert(index, (record.name.as_str().into(), value)),
                }
                None
            }
            None => {
                let config = self.resources.get_mut(&resource)?;
                let index = config.search_key(&record.name).ok()?;
                config.stamp = stamp;
                Arc::make_mut(&mut config.entries).remove(index);
                config.is_empty().then(|| {
                    self.resources.remove(&resource);
                    resource
                })
            }
        }
    }

    /// Removes the configuration of a removed topic.
    pub(super) fn remove_topic(&mut self, name: &str) -> Option<ConfigResource> {
        let resource = ConfigResource::topic(name);
        self.resources.remove(&resource).map(|_| resource)
    }
}
