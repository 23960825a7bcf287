//! The features that keep state in the metadata log, and the place of that state.
//!
//! Kafka's records have no room for it, so it is the configuration of broker 2147483647, which does not exist. Brokers
//! neither apply nor describe that resource. Backups and Apache's controllers keep it without knowing it.
//!
//! Releases before 0.3.0 stored the same keys among the defaults for all brokers, and Apache's controllers let an operator
//! set them only there. So [`StoredState`] reads both places, and the active controller moves each key to its own. A key
//! that is in both has the value of the defaults, which is the later one.

pub mod disk_checks;
pub mod move_intent;
pub mod move_removal;
pub mod move_throttles;
pub mod undersized_topics;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::maintenance::demotions;
use crate::base::ids::{BrokerId, ConfigResource, Offset};
use crate::image::{ConfigurationImage, Image};
use crate::records::{ConfigRecord, Record};
use crate::rules::configs::config_keys::POLICY_PREFIXES;

/// The beginning of all keys.
const KEY_PREFIX: &str = "yakt.";
/// The features that each controller lists in its registration. They are never finalized. Leaders up to 0.7.0 take a voter
/// without them for a release that knows neither this state nor its place.
pub const CONTROLLER_FEATURES: [&str; 3] =
    ["yakt.demotion.version", "yakt.policy.version", "yakt.storage.version"];
/// Most bytes that one batch moves. Each key also counts [`RECORD_PAIR_BYTES`], which limits the number of records.
const RELOCATION_BYTES_MAX: usize = 1024 * 1024;
const RECORD_PAIR_BYTES: usize = 256;

/// The place of the state.
pub static OWN_RESOURCE: LazyLock<ConfigResource> =
    LazyLock::new(|| ConfigResource::broker(BrokerId(i32::MAX)));
static DEFAULTS: LazyLock<ConfigResource> = LazyLock::new(ConfigResource::cluster);

/// A feature with stored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredFeature {
    /// Decommissions, rebalances and changes of the replication factor.
    Moves,
    /// Rules for topics, and the topics that are protected by name.
    Policy,
    /// Demoted brokers.
    Demotions,
    /// Internal topics that are to get more replicas.
    UndersizedTopics,
}

/// How the state of a feature is treated.
pub struct StoredFeatureRow {
    /// Whether this key belongs to it.
    has_key: fn(&str) -> bool,
    /// The commands that change it. Configuration requests cannot: they need only AlterConfigs, and Kafka requires more
    /// for what these keys do.
    pub commands: &'static str,
    /// Whether controllers describe its keys among the defaults for all brokers, as they do for what an operator has requested.
    pub is_described: bool,
    /// Whether its keys or values can name topics. Only a user who may describe all topics sees them.
    names_topics: bool,
    /// Whether `yakt restore` brings it back. An operation belongs to its time.
    pub is_restored: bool,
    /// Whether `yakt hand-back` deletes it. Apache's controllers ignore it, and it would take effect again after a later
    /// migration to YAKt.
    pub(crate) ends_with_migration: bool,
}

impl StoredFeature {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Moves, Self::Policy, Self::Demotions, Self::UndersizedTopics];

    /// The table.
    pub fn row(self) -> StoredFeatureRow {
        match self {
            Self::Moves => StoredFeatureRow {
                has_key: |key| move_intent::KEYS.contains(&key),
                commands: "yakt decommission, yakt rebalance, yakt replication-factor or yakt moves",
                is_described: true,
                names_topics: true,
                is_restored: false,
                ends_with_migration: true,
            },
            Self::Policy => StoredFeatureRow {
                has_key: |key| POLICY_PREFIXES.iter().any(|prefix| key.starts_with(prefix)),
                commands: "yakt policy",
                is_described: true,
                names_topics: true,
                is_restored: true,
                ends_with_migration: false,
            },
            Self::Demotions => StoredFeatureRow {
                has_key: |key| demotions::parse_key(key).is_some(),
                commands: "yakt demote",
                is_described: true,
                names_topics: false,
                is_restored: false,
                ends_with_migration: true,
            },
            Self::UndersizedTopics => StoredFeatureRow {
                has_key: |key| undersized_topics::parse_key(key).is_some(),
                commands: "yakt replication-factor",
                is_described: false,
                names_topics: true,
                is_restored: false,
                ends_with_migration: true,
            },
        }
    }

    /// The feature whose state this key is, in either place.
    pub fn of(resource: &ConfigResource, key: &str) -> Option<Self> {
        Self::of_key(key).filter(|_| *resource == *DEFAULTS || *resource == *OWN_RESOURCE)
    }

    /// The feature that has this key.
    pub fn of_key(key: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|feature| (feature.row().has_key)(key))
    }
}

/// Whether this key of a broker's configuration is state that can name topics.
pub fn can_name_topics(key: &str) -> bool {
    key.starts_with(KEY_PREFIX)
        && StoredFeature::of_key(key).is_some_and(|it| it.row().names_topics)
}

/// The state of all features in one image. Nothing else reads or writes their keys.
#[derive(Clone, Copy)]
pub struct StoredState<'a> {
    image: &'a Image,
    defaults: Option<&'a ConfigurationImage>,
    own_config: Option<&'a ConfigurationImage>,
}

impl<'a> StoredState<'a> {
    /// That of this image.
    pub fn of(image: &'a Image) -> Self {
        Self { image, defaults: image.config(&DEFAULTS), own_config: image.config(&OWN_RESOURCE) }
    }

    /// The value of a key.
    pub fn get(self, key: &str) -> Option<&'a str> {
        self.configs().into_iter().flatten().find_map(|config| config.get(key))
    }

    /// Whether a key begins with this prefix.
    pub fn has_prefix(self, prefix: &str) -> bool {
        let mut configs = self.configs().into_iter().flatten();
        configs.any(|config| config.entries_with_prefix(prefix).next().is_some())
    }

    /// The keys that begin with this prefix, and their values.
    pub fn entries(self, prefix: &str) -> BTreeMap<&'a str, &'a str> {
        let mut entries = BTreeMap::new();
        for config in self.configs().into_iter().rev().flatten() {
            entries.extend(config.entries_with_prefix(prefix));
        }
        entries.retain(|key, _| StoredFeature::of_key(key).is_some());
        entries
    }

    /// A broker that has read this offset has read the whole state.
    pub fn offset(self) -> Option<Offset> {
        self.configs().into_iter().flatten().map(|config| config.stamp().offset).max()
    }

    /// The configurations of both places, in descending precedence.
    pub fn configs(self) -> [Option<&'a ConfigurationImage>; 2] {
        [self.defaults, self.own_config]
    }

    /// The record that sets or deletes a key, unless the key has this value already.
    pub fn change(self, key: &str, value: Option<String>) -> Option<Record> {
        // A key among the defaults would hide the change until it is moved.
        let is_misplaced = self.defaults.is_some_and(|config| config.get(key).is_some());
        let resource = if is_misplaced { &*DEFAULTS } else { &*OWN_RESOURCE };
        (self.get(key) != value.as_deref()).then(|| config_record(resource, key, value))
    }

    /// The records that move keys from the defaults to their own place. What exceeds one batch is left for the next call.
    pub fn relocation_records(self) -> Vec<Record> {
        let entries =
            self.defaults.into_iter().flat_map(|config| config.entries_with_prefix(KEY_PREFIX));
        let (mut records, mut bytes) = (Vec::new(), 0);
        for (key, _) in entries.filter(|(key, _)| StoredFeature::of_key(key).is_some()) {
            let value = self.get(key);
            bytes += RECORD_PAIR_BYTES + 2 * key.len() + value.map_or(0, str::len);
            if bytes > RELOCATION_BYTES_MAX {
                break;
            }
            records.push(config_record(&OWN_RESOURCE, key, value.map(str::to_owned)));
            records.push(config_record(&DEFAULTS, key, None));
        }
        records
    }

    /// The records that a migration to Apache's controllers writes. These complete running reassignments, but would never
    /// remove their throttles.
    pub fn migration_records(self) -> Vec<Record> {
        let ends = |key: &&str| {
            StoredFeature::of_key(key).is_some_and(|feature| feature.row().ends_with_migration)
        };
        let keys = self.entries(KEY_PREFIX).into_keys().filter(ends);
        let mut records: Vec<_> = keys.filter_map(|key| self.change(key, None)).collect();
        let mut throttle_records = move_removal::removal_records(self.image);
        throttle_records.retain(|record| !records.contains(record));
        records.append(&mut throttle_records);
        records
    }
}

/// Whether these records only move keys from one place to the other, which changes no state.
pub fn is_relocation(records: &[Record]) -> bool {
    let is_move = |pair: &[Record]| match pair {
        [Record::Config(set), Record::Config(deletion)] => {
            set.name == deletion.name
                && set.value.is_some()
                && deletion.value.is_none()
                && [set, deletion].iter().any(|record| record.resource_name == OWN_RESOURCE.name)
                && [set, deletion].iter().any(|record| record.resource_name.is_empty())
        }
        _ => false,
    };
    !records.is_empty() && records.chunks(2).all(is_move)
}

/// The record that sets or deletes a key of a resource.
pub fn config_record(resource: &ConfigResource, key: &str, value: Option<String>) -> Record {
    let (resource_type, resource_name) = (resource.kind as i8, resource.name.clone());
    ConfigRecord { resource_type, resource_name, name: key.to_owned(), value }.into()
}

/// The record that sets or deletes a key, unless the key has this value already.
pub(crate) fn config_change(
    image: &Image,
    resource: &ConfigResource,
    key: &str,
    value: Option<String>,
) -> Option<Record> {
    (image.config_value(resource, key) != value.as_deref())
        .then(|| config_record(resource, key, value))
}
