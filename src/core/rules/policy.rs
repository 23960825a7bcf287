//! Topic policies: rules for names, sizes and configurations of topics, and protection against deletion. They do the
//! work of Kafka's `CreateTopicPolicy` and `AlterConfigPolicy` classes.
//!
//! Rules are keys of the stored state (`rules/stored_state.rs`).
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
//! | `topic_values` | the effective configuration of a topic, with the defaults of the brokers |
//! | `violations` | the one function that compares a topic with the rules |
//! | `protection` | whether a change can make a broker delete records, by the values that each broker applies |
//! | [`record_loss`] | the same question for two states, which `yakt restore` asks about every topic |
//! | [`guard`] | what a decision calls before it changes a topic |
//! | [`report`] | rules, violating topics and protected topics, for commands and HTTP |

pub mod file;
pub mod guard;
mod protection;
pub mod record_loss;
pub mod report;
mod rule;
mod topic_values;
mod values;
mod violations;

use std::collections::BTreeMap;
use std::sync::Arc;

use regex::bytes::RegexSet;

use super::cached_value::CachedValue;
use super::stored_state::StoredState;
use crate::image::{ConfigurationImage, Image};
use crate::rules::configs::config_keys::POLICY_PREFIXES;
use rule::PolicyRule;

pub use rule::PolicyMode;
pub(crate) use topic_values::BrokerDefaultsCache;

/// The beginning of the keys of rules.
pub(crate) const RULE_PREFIX: &str = POLICY_PREFIXES[0];
/// The beginning of the keys of topics that are protected by name.
pub const PROTECTED_PREFIX: &str = POLICY_PREFIXES[1];
/// The name of the protection by name in metrics and in the log. No rule can have it.
pub const PROTECTED_BY_NAME: &str = "(protected)";
/// The warning for a migration to Apache's controllers.
pub const MIGRATION_WARNING: &str = "this cluster has topic policies or protected topics. Kafka's controllers keep \
    them in the metadata, but do not enforce them: protected topics can be deleted";

/// The lines of a file of rules: `RULE.FIELD` and its value.
pub(crate) type PolicyEntries = BTreeMap<String, String>;

/// The compiled rules, kept until the stored state changes.
pub type PolicyCache = CachedValue<ConfigurationImage, TopicPolicy>;

/// The stored rules, compiled.
#[derive(Debug)]
pub struct TopicPolicy {
    rules: Vec<PolicyRule>,
    /// The expressions of all rules, so that one pass over a name finds all matches.
    patterns: RegexSet,
    /// What it was compiled from. They have the names of the protected topics.
    configs: [Option<ConfigurationImage>; 2],
    /// Stored entries that this release cannot read, each with the reason. They are not enforced.
    pub unreadable: Vec<(String, String)>,
}

impl TopicPolicy {
    /// Compiles the rules of this image.
    pub fn of(image: &Image) -> Self {
        let entries = stored_entries(image);
        let rule::CompiledRules { rules, patterns, errors } = rule::compile_rules(&entries);
        Self {
            rules,
            patterns,
            configs: StoredState::of(image).configs().map(|config| config.cloned()),
            unreadable: errors,
        }
    }

    /// Works like `of`, but from a cache. `None` if there is neither a rule nor a protected topic.
    pub fn from_cache(image: &Image, cache: &PolicyCache) -> Option<Arc<Self>> {
        let configs = StoredState::of(image).configs();
        let key = configs.into_iter().flatten().next().filter(|_| has_policy(image))?;
        let cached_policy = || cache.get(key.clone(), || Self::of(image));
        // The key is only one of the two configurations.
        if cached_policy().configs.each_ref().map(Option::as_ref) != configs {
            cache.clear();
        }
        Some(cached_policy())
    }

    /// Whether this topic cannot be deleted.
    pub fn is_protected(&self, topic: &str) -> bool {
        self.is_protected_by_name(topic) || self.protecting_rules(topic).next().is_some()
    }

    /// The names of the enforced rules that protect this topic.
    pub(crate) fn protecting_rules<'a>(
        &'a self,
        topic: &str,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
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
    pub(crate) fn is_protected_by_name(&self, topic: &str) -> bool {
        let key = protection_key(topic);
        self.configs.iter().flatten().any(|config| config.get(&key).is_some())
    }
}

/// Whether the image has a rule or a protected topic.
pub fn has_policy(image: &Image) -> bool {
    POLICY_PREFIXES.iter().any(|prefix| StoredState::of(image).has_prefix(prefix))
}

/// The key that protects this topic by name.
pub(crate) fn protection_key(topic: &str) -> String {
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

/// The stored keys with this prefix, without it.
fn entries_with_prefix<'a>(
    image: &'a Image,
    prefix: &'static str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let entries = StoredState::of(image).entries(prefix).into_iter();
    entries.map(move |(key, value)| (&key[prefix.len()..], value))
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod file_tests;
