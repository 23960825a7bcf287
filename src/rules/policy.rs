//! Topic policies: rules for names, sizes and configurations of topics, and protection against deletion. They do the
//! work of Kafka's `CreateTopicPolicy` and `AlterConfigPolicy` classes.
//!
//! Rules are stored as cluster-wide broker configurations, which brokers, Apache's controllers, backups and older releases
//! keep without knowing them. Topic configurations are no place for them: Kafka drops unknown topic keys.
//!
//! | key | value |
//! |---|---|
//! | `yakt.policy.RULE.FIELD` | one line of the file of rules |
//! | `yakt.protected.TOPIC` | `true`; the topic is protected by name, and no file of rules changes that |
//!
//! | file | contents |
//! |---|---|
//! | [`file`](mod@file) | the properties file |
//! | `rule` `values` | a rule and its fields; ranges, allowed values and units |
//! | `violations` | the one function that compares a topic with the rules |
//! | `protection` | whether a change can make a broker delete records, by the values that each broker applies |
//! | [`guard`] | what a decision calls before it changes a topic |
//! | [`report`] | rules, violating topics and protected topics, for commands and HTTP |

pub mod file;
pub mod guard;
mod protection;
pub mod report;
mod rule;
mod values;
mod violations;

use std::collections::BTreeMap;
use std::sync::Arc;

use regex::bytes::RegexSet;

use super::ReadContext;
use super::cached_value::CachedValue;
use super::config_keys::POLICY_PREFIXES;
use super::configs::{Overrides, cluster_defaults};
use crate::features::gate;
use crate::ids::{BrokerId, ConfigResource};
use crate::image::{ConfigurationImage, Image};
use rule::PolicyRule;
use values::TopicDefaultValues;

pub use rule::PolicyMode;

/// The beginning of the keys of rules.
pub const RULE_PREFIX: &str = POLICY_PREFIXES[0];
/// The beginning of the keys of topics that are protected by name.
pub const PROTECTED_PREFIX: &str = POLICY_PREFIXES[1];
/// The name of the protection by name in metrics and in the log. No rule can have it.
pub const PROTECTED_BY_NAME: &str = "(protected)";
/// Controllers that enforce rules list this feature in their registration. It is never finalized.
pub const SUPPORT_FEATURE: &str = "yakt.policy.version";

/// The warning for a migration to Apache's controllers.
pub const MIGRATION_WARNING: &str = "this cluster has topic policies or protected topics. Kafka's controllers keep \
    them in the metadata, but do not enforce them: protected topics can be deleted";

/// The lines of a file of rules: `RULE.FIELD` and its value.
pub type PolicyEntries = BTreeMap<String, String>;

/// The compiled rules, kept until the cluster-wide configuration changes.
pub type PolicyCache = CachedValue<ConfigurationImage, TopicPolicy>;

/// The stored rules, compiled.
#[derive(Debug)]
pub struct TopicPolicy {
    rules: Vec<PolicyRule>,
    /// The expressions of all rules, so that one pass over a name finds all matches.
    patterns: RegexSet,
    defaults: TopicDefaultValues,
    /// The cluster-wide configuration, which has the names of the protected topics.
    cluster_config: Option<ConfigurationImage>,
    /// Stored entries that this release cannot read, each with the reason. They are not enforced.
    pub unreadable: Vec<(String, String)>,
}

impl TopicPolicy {
    /// Compiles the rules of this image.
    pub fn of(view: &ReadContext<'_>) -> Self {
        let entries = stored_entries(view.image);
        let rule::CompiledRules { rules, patterns, errors } = rule::compile_rules(&entries);
        Self {
            rules,
            patterns,
            defaults: TopicDefaultValues::new(
                view,
                &Overrides::new(),
                &cluster_defaults(view.image),
            ),
            cluster_config: view.image.config(&ConfigResource::cluster()).cloned(),
            unreadable: errors,
        }
    }

    /// The same from a cache. `None` if there is neither a rule nor a protected topic.
    pub fn from_cache(view: &ReadContext<'_>, cache: &PolicyCache) -> Option<Arc<Self>> {
        let cluster_config = view
            .image
            .config(&ConfigResource::cluster())
            .filter(|config| has_policy_keys(config))?;
        Some(cache.get(cluster_config.clone(), || Self::of(view)))
    }

    /// Whether this topic cannot be deleted.
    pub fn is_protected(&self, topic: &str) -> bool {
        self.is_protected_by_name(topic) || self.protecting_rules(topic).next().is_some()
    }

    /// The names of the enforced rules that protect this topic.
    pub fn protecting_rules<'a>(&'a self, topic: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let matches = self.patterns.matches(topic.as_bytes());
        let enforced_rules =
            self.rules.iter().filter(|rule| rule.is_protecting && rule.mode == PolicyMode::Enforce);
        enforced_rules.filter(move |rule| rule.applies_to_topic(&matches)).map(|rule| &*rule.name)
    }

    /// Whether a rule in the mode `warn` has `protect` for this topic.
    fn warns_of_deletion(&self, topic: &str) -> bool {
        let matches = self.patterns.matches(topic.as_bytes());
        self.rules.iter().any(|rule| {
            rule.is_protecting && rule.mode == PolicyMode::Warn && rule.applies_to_topic(&matches)
        })
    }

    /// Whether this topic is protected by name.
    pub fn is_protected_by_name(&self, topic: &str) -> bool {
        self.cluster_config
            .as_ref()
            .is_some_and(|config| config.get(&protection_key(topic)).is_some())
    }
}

/// Whether the image has a rule or a protected topic.
pub fn has_policy(image: &Image) -> bool {
    image.config(&ConfigResource::cluster()).is_some_and(has_policy_keys)
}

/// Whether a topic is protected by name, or a rule has the field `protect`.
pub(crate) fn may_protect_topics(image: &Image) -> bool {
    let is_protect =
        |key: &str| key.split_once('.').is_some_and(|(_, field)| field == rule::PROTECT);
    topics_protected_by_name(image).next().is_some()
        || entries_with_prefix(image, RULE_PREFIX).any(|(key, _)| is_protect(key))
}

fn has_policy_keys(config: &ConfigurationImage) -> bool {
    config
        .entries_with_prefix(RULE_PREFIX)
        .chain(config.entries_with_prefix(PROTECTED_PREFIX))
        .next()
        .is_some()
}

/// The key that protects this topic by name.
pub fn protection_key(topic: &str) -> String {
    [PROTECTED_PREFIX, topic].concat()
}

/// The stored lines of the file of rules.
pub fn stored_entries(image: &Image) -> PolicyEntries {
    entries_with_prefix(image, RULE_PREFIX)
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

/// The topics that are protected by name, in order.
pub fn topics_protected_by_name(image: &Image) -> impl Iterator<Item = &str> {
    entries_with_prefix(image, PROTECTED_PREFIX).map(|(topic, _)| topic)
}

/// The name and the mode of each stored rule, without compiling it.
pub fn stored_modes(image: &Image) -> BTreeMap<&str, PolicyMode> {
    let mut modes = BTreeMap::new();
    for (key, value) in entries_with_prefix(image, RULE_PREFIX) {
        let (rule, field) = key.split_once('.').unwrap_or((key, ""));
        let mode = modes.entry(rule).or_default();
        if field == rule::MODE {
            *mode = PolicyMode::parse(value).unwrap_or_default();
        }
    }
    modes
}

/// The voters whose release does not enforce rules. `None` if the metadata.version has no registrations of controllers,
/// so that their releases are unknown.
pub fn outdated_voters(view: &ReadContext<'_>) -> Option<Vec<BrokerId>> {
    voters_without_feature(view, SUPPORT_FEATURE)
}

/// The same for any of the features that only YAKt's controllers list.
pub fn voters_without_feature(view: &ReadContext<'_>, feature: &str) -> Option<Vec<BrokerId>> {
    let has_registrations =
        view.image.features().metadata_version() >= Some(gate::CONTROLLER_REGISTRATION);
    let enforces = |id: &BrokerId| {
        *id == view.settings.node_id
            || view
                .image
                .controller(*id)
                .is_some_and(|controller| controller.supports(feature).is_some())
    };
    let voters = view.quorum.voters.iter().map(|voter| voter.id);
    has_registrations.then(|| voters.filter(|id| !enforces(id)).collect())
}

/// The cluster-wide keys with this prefix, without it.
fn entries_with_prefix<'a>(
    image: &'a Image,
    prefix: &'static str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let config = image.config(&ConfigResource::cluster());
    let entries = config.into_iter().flat_map(move |config| config.entries_with_prefix(prefix));
    entries.map(move |(key, value)| (&key[prefix.len()..], value))
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod file_tests;
