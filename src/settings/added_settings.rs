//! The values of keys that have no field in [`Settings`].
//!
//! Programs construct `Settings` with a literal, so it can get no further field, not even a private
//! one. Its map `given` has the text of every key, and the values here are derived from that.
//! The rows of `supported_keys.rs` check that text at the start.

use std::str::FromStr;

use super::Settings;

/// The key that turns off YAKt's rules for partitions without a complete replica.
pub(crate) const LOG_COMPARISON_KEY: &str = "yakt.log.comparison.enable";

/// Each new key gets a field here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AddedSettings {
    /// Whether elections consider lost directories and compare logs. If not, they are Kafka's.
    pub(crate) compares_logs: bool,
    /// How long a partition waits for a replica that is down; `None` if the wait has no limit. The
    /// default is the time limit of an unclean recovery in KIP-966.
    pub(crate) log_comparison_wait_ms: Option<i64>,
    /// Kafka counts its 25 ms from the first request, and YAKt from the last batch. At 100 requests
    /// a second that is 10 ms earlier, so the default is 10 ms longer.
    pub(crate) append_linger_ms: i64,
}

impl Settings {
    /// The reference of the manual takes the defaults from the calls in this function.
    pub(crate) fn added(&self) -> AddedSettings {
        let wait_ms = self.given_or("yakt.log.comparison.wait.ms", 300_000);
        AddedSettings {
            compares_logs: self.given_or("yakt.log.comparison.enable", true),
            log_comparison_wait_ms: (wait_ms >= 0).then_some(wait_ms),
            append_linger_ms: self.given_or("controller.quorum.append.linger.ms", 35),
        }
    }

    /// The value of a key that takes a number or a flag.
    fn given_or<T: FromStr>(&self, key: &str, default: T) -> T {
        let text = self.given.get(key).map(|text| text.trim().to_ascii_lowercase());
        text.and_then(|text| text.parse().ok()).unwrap_or(default)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn given_values_replace_the_defaults() {
        let given = [(LOG_COMPARISON_KEY, " FALSE "), ("yakt.log.comparison.wait.ms", "-1")];
        let given = given.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        assert_eq!(
            Settings { given, ..Settings::default() }.added(),
            AddedSettings {
                compares_logs: false,
                log_comparison_wait_ms: None,
                append_linger_ms: 35
            }
        );
    }
}
