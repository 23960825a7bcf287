//! The topic keys of Kafka 3.9, as differences from those of 4.4 (`LogConfig`, 3.9.2).

use std::sync::LazyLock;

use super::{
    ConfigKey, ConfigValidator, LONG_MAX, TOPIC, boolean_key, int_key, list_key, long_key,
    plain_synonym, string_key,
};
use crate::base::features::METADATA_VERSIONS;
use crate::base::features::gate::KAFKA_3_9;

/// Keys of topics in Kafka 3.9, by name.
pub(crate) static TOPIC_3_9: LazyLock<Vec<ConfigKey>> = LazyLock::new(|| {
    let is_same = |key: &&ConfigKey| {
        !ADDED_LATER.contains(&key.name)
            && CHANGED_KEYS.iter().all(|changed_key| changed_key.name != key.name)
    };
    let mut keys: Vec<_> = TOPIC.iter().filter(is_same).chain(CHANGED_KEYS).copied().collect();
    keys.sort_unstable_by_key(|key| key.name);
    keys
});

const ADDED_LATER: &[&str] = &[
    "errors.deadletterqueue.group.enable",
    "internal.segment.bytes",
    "max.decompressed.message.bytes",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
];

/// Keys that later releases have removed or changed.
const CHANGED_KEYS: &[ConfigKey] = &[
    list_key("cleanup.policy", "delete")
        .with_validator(ConfigValidator::AnyOf(&["compact", "delete"]))
        .with_synonyms(&[plain_synonym("log.cleanup.policy")]),
    boolean_key("message.downconversion.enable", "true")
        .with_synonyms(&[plain_synonym("log.message.downconversion.enable")]),
    string_key("message.format.version", "3.0-IV1")
        .with_validator(ConfigValidator::MessageFormat)
        .with_synonyms(&[plain_synonym("log.message.format.version")]),
    long_key("message.timestamp.after.max.ms", LONG_MAX)
        .at_least(0)
        .with_synonyms(&[plain_synonym("log.message.timestamp.after.max.ms")]),
    long_key("message.timestamp.difference.max.ms", LONG_MAX)
        .at_least(0)
        .with_synonyms(&[plain_synonym("log.message.timestamp.difference.max.ms")]),
    int_key("segment.bytes", "1073741824")
        .at_least(14)
        .with_synonyms(&[plain_synonym("log.segment.bytes")]),
];

/// The releases up to the first supported `metadata.version`, each with its number of `-IVn` versions.
#[rustfmt::skip]
const EARLY_RELEASES: &[(&str, u8)] = &[
    ("0.8.0", 0), ("0.8.1", 0), ("0.8.2", 0), ("0.9.0", 0), ("0.10.0", 2), ("0.10.1", 3), ("0.10.2", 1), ("0.11.0", 3),
    ("1.0", 1), ("1.1", 1), ("2.0", 2), ("2.1", 3), ("2.2", 2), ("2.3", 2), ("2.4", 2), ("2.5", 1), ("2.6", 1),
    ("2.7", 3), ("2.8", 2), ("3.0", 2), ("3.1", 1), ("3.2", 1), ("3.3", 3),
];

/// Whether Kafka 3.9 reads this text as a `message.format.version`: a release, with a patch number or with `-IVn`
/// (`MetadataVersion.fromVersionString`, 3.9.2). A broker does not start with any other text.
pub(crate) fn is_message_format(text: &str) -> bool {
    let parts = if text.starts_with("0.") { 3 } else { 2 };
    let patch = text.trim_end_matches('.').match_indices('.').nth(parts - 1);
    let name = patch.map_or(text, |(index, _)| &text[..index]);
    let is_named = |release: &str, iv: u8| name == release || name == format!("{release}-IV{iv}");
    let mut versions = METADATA_VERSIONS.iter().filter(|version| version.level <= KAFKA_3_9);
    versions.any(|version| is_named(version.release, version.iv))
        || EARLY_RELEASES
            .iter()
            .any(|(release, ivs)| name == *release || (0..*ivs).any(|iv| is_named(release, iv)))
}
