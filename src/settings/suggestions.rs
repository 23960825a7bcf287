//! Suggests the correct name for a misspelt key.

use super::supported_keys;

/// The name that was probably meant: equal except for one letter, upper and lower case, or the separators
/// between the words; or without its unit.
pub fn closest_name<'a>(input: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let input = normalize_name(input);
    names.into_iter().find(|name| {
        let name = normalize_name(name);
        differ_by_one_typo(&input, &name)
            || [&b"ms"[..], b"bytes"]
                .iter()
                .any(|unit| name.strip_suffix(*unit) == Some(&input[..]))
    })
}

/// The letters of a name, equal for `KAFKA_NODE_ID`, `Node-Id` and `node.id`.
fn normalize_name(name: &str) -> Vec<u8> {
    let bytes: Vec<u8> = name.bytes().filter(u8::is_ascii_alphanumeric).collect();
    let bytes = bytes.to_ascii_lowercase();
    let unprefixed_name = bytes.strip_prefix(b"kafkacfg").or_else(|| bytes.strip_prefix(b"kafka"));
    unprefixed_name.map_or_else(|| bytes.clone(), <[u8]>::to_vec)
}

/// Whether one letter is added, missing or different, or two are swapped.
fn differ_by_one_typo(left_name: &[u8], right_name: &[u8]) -> bool {
    let prefix_len = left_name.iter().zip(right_name).take_while(|(a, b)| a == b).count();
    let (left_suffix, right_suffix) = (&left_name[prefix_len..], &right_name[prefix_len..]);
    let suffix_len =
        left_suffix.iter().rev().zip(right_suffix.iter().rev()).take_while(|(a, b)| a == b).count();
    match (
        &left_suffix[..left_suffix.len() - suffix_len],
        &right_suffix[..right_suffix.len() - suffix_len],
    ) {
        ([a, c], [b, d]) => a == d && b == c,
        (left_middle, right_middle) => left_middle.len() <= 1 && right_middle.len() <= 1,
    }
}

/// Prefixes of keys that contain a name chosen by the user.
pub const OPEN_ENDED: [&str; 2] = ["listener.name.", "config.providers."];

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
