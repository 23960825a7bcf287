//! Suggests the correct name for a misspelt key.

use super::supported_keys;

/// The name that was probably meant: equal except for one letter, upper and lower case, or the separators
/// between the words; or without its unit.
pub(crate) fn closest_name<'a>(
    input: &str,
    names: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let input = normalize_name(input);
    names.into_iter().find(|name| {
        let name = normalize_name(name);
        // One letter is added, missing or different, or two are swapped.
        let has_one_typo =
            input.len().abs_diff(name.len()) <= 1 && strsim::osa_distance(&input, &name) <= 1;
        has_one_typo || ["ms", "bytes"].iter().any(|unit| name.strip_suffix(unit) == Some(&input))
    })
}

/// The letters of a name, equal for `KAFKA_NODE_ID`, `Node-Id` and `node.id`.
fn normalize_name(name: &str) -> String {
    let letters: String = name.chars().filter(char::is_ascii_alphanumeric).collect();
    let letters = letters.to_ascii_lowercase();
    let unprefixed_name =
        letters.strip_prefix("kafkacfg").or_else(|| letters.strip_prefix("kafka"));
    unprefixed_name.unwrap_or(&letters).to_owned()
}

/// Prefixes of keys that contain a name chosen by the user.
pub(crate) const OPEN_ENDED: [&str; 2] = ["listener.name.", "config.providers."];

/// Kafka's keys that YAKt does not use itself. The others are in [`supported_keys::TABLE`].
#[derive(Clone, Copy, Debug, Default)]
pub struct KafkaKeys<'a>(pub &'a [&'a str]);

impl<'a> KafkaKeys<'a> {
    /// All known keys.
    pub fn all(self) -> impl Iterator<Item = &'a str> {
        let kafka_only = self.0.iter().copied().filter(|name| supported_keys::find(name).is_none());
        supported_keys::TABLE.iter().map(|key| key.name).chain(kafka_only)
    }

    /// Whether this key exists, including keys for a single listener or a config provider.
    pub fn contains(self, name: &str) -> bool {
        OPEN_ENDED.iter().any(|prefix| name.starts_with(prefix))
            || self.all().any(|known_key| known_key == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closest_name_tolerates_one_typo() {
        let names =
            ["listeners", "node.id", "controller.quorum.voters", "process.roles", "a.wait.ms"];
        for (input, expected) in [
            ("controller.quorum.voter", Some("controller.quorum.voters")),
            ("controler.quorum.voters", Some("controller.quorum.voters")),
            ("controller_quorum_voters", Some("controller.quorum.voters")),
            ("KAFKA_CONTROLLER_QUORUM_VOTERS", Some("controller.quorum.voters")),
            ("KAFKA_CFG_NODE_ID", Some("node.id")),
            ("Node.Id", Some("node.id")),
            ("ndoe.id", Some("node.id")),
            ("listener", Some("listeners")),
            ("process.role", Some("process.roles")),
            ("A_WAIT", Some("a.wait.ms")),
            ("listening", None),
            ("log4j.rootLogger", None),
            ("id", None),
            ("", None),
        ] {
            assert_eq!(closest_name(input, names), expected, "{input}");
        }
    }
}
