//! Compares the values that a running broker applies with those that the metadata stores for it.
//!
//! A broker that rejects one dynamic key keeps its old values for all of them, and only logs that. DescribeConfigs
//! then has the stored value among the synonyms, and the applied one as the value (`DynamicBrokerConfig`, 4.4.0).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use super::ConfigSource;
use super::config_keys::{
    self, BROKER, ConfigType, UpdateMode, is_broker_access_key, is_secret_at_broker,
};
use super::values::canonical;
use crate::base::ids::{BrokerId, ConfigKind, ConfigResource};
use crate::base::text::normalization::list;
use crate::image::Image;

/// All releases report each key with this beginning that they apply.
const LISTENER_PREFIX: &str = "listener.name.";
/// A broker replaces a variable of a config provider in a value.
const VARIABLE_START: &str = "${";

/// The response of one broker to DescribeConfigs, with all keys and their synonyms.
#[derive(Clone, Debug)]
pub struct AppliedConfigs {
    broker: BrokerId,
    keys: BTreeMap<String, ReportedKey>,
}

#[derive(Clone, Debug)]
struct ReportedKey {
    value: Option<String>,
    /// The value of the broker's file, or else its default.
    static_value: Option<String>,
    is_sensitive: bool,
    is_read_only: bool,
}

/// Whether a broker applies the value that is stored for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyCheck {
    Applied,
    Unapplied(UnappliedKey),
    /// The broker hides the value, or its release lacks the key or cannot change it.
    Unknown,
}

/// A key for which a broker applies another value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnappliedKey {
    pub broker: BrokerId,
    pub key: String,
    expected: Option<String>,
    applied: Option<String>,
}

/// A sentence without a full stop, and without secrets.
impl fmt::Display for UnappliedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { broker: BrokerId(id), key, expected, applied } = self;
        if is_secret_at_broker(ConfigKind::Broker, key) {
            return write!(f, "Broker {id} does not apply the stored {key}");
        }
        let [expected, applied] = [expected, applied].map(|it| it.as_deref().unwrap_or("no value"));
        write!(f, "Broker {id} applies {applied} for {key}, and should apply {expected}")
    }
}

/// The dynamic value that this broker must apply: its own, or else that of all brokers.
pub fn stored_value<'a>(image: &'a Image, broker: BrokerId, key: &str) -> Option<&'a str> {
    let own_value = image.config_value(&ConfigResource::broker(broker), key);
    own_value.or_else(|| image.config_value(&ConfigResource::cluster(), key))
}

impl AppliedConfigs {
    pub fn new(broker: BrokerId, configs: &[DescribeConfigsResourceResult]) -> Self {
        let entry = |config: &DescribeConfigsResourceResult| {
            let static_sources = [ConfigSource::StaticBroker as i8, ConfigSource::Default as i8];
            let mut synonyms = config.synonyms.iter().filter(|it| it.name == config.name);
            let static_synonym = synonyms.find(|it| static_sources.contains(&it.source));
            let key = ReportedKey {
                value: config.value.as_deref().map(str::to_owned),
                static_value: static_synonym.and_then(|it| it.value.as_deref().map(str::to_owned)),
                is_sensitive: config.is_sensitive,
                is_read_only: config.read_only,
            };
            (config.name.to_string(), key)
        };
        Self { broker, keys: configs.iter().map(entry).collect() }
    }

    /// The result holds only if the broker has read the metadata log up to the end of `image`.
    pub fn check(&self, image: &Image, key: &str) -> KeyCheck {
        let stored = stored_value(image, self.broker, key);
        let unapplied = |expected: Option<&str>, applied: Option<&str>| {
            let [expected, applied] = [expected, applied].map(|it| it.map(str::to_owned));
            KeyCheck::Unapplied(UnappliedKey {
                broker: self.broker,
                key: key.to_owned(),
                expected,
                applied,
            })
        };
        let Some(reported) = self.keys.get(key) else {
            return match stored {
                None => KeyCheck::Applied,
                Some(_) if key.starts_with(LISTENER_PREFIX) => unapplied(stored, None),
                Some(_) => KeyCheck::Unknown,
            };
        };
        let (expected, applied) =
            (stored.or(reported.static_value.as_deref()), reported.value.as_deref());
        let is_hidden =
            reported.is_sensitive || expected.is_some_and(|it| it.contains(VARIABLE_START));
        // Only a later release changes this key while it runs.
        let needs_later_release = reported.is_read_only && is_dynamic(key);
        match is_same_value(key, expected, applied) {
            _ if is_hidden => KeyCheck::Unknown,
            true => KeyCheck::Applied,
            false if needs_later_release => KeyCheck::Unknown,
            // A dynamic key hides its synonyms in the file, such as `log.retention.hours`.
            false if stored.is_none() && reported.is_read_only => KeyCheck::Unknown,
            false => unapplied(expected, applied),
        }
    }

    /// The stored keys that the broker does not apply, and the deleted ones that it still applies.
    pub fn unapplied_keys(&self, image: &Image) -> Vec<UnappliedKey> {
        let resources = [ConfigResource::broker(self.broker), ConfigResource::cluster()];
        let configs = resources.iter().filter_map(|resource| image.config(resource));
        let mut keys: BTreeSet<_> = configs.flat_map(|it| it.iter()).map(|(key, _)| key).collect();
        // A broker derives some keys for listeners and directories from others.
        let dynamic_keys = self.keys.keys().map(String::as_str).filter(|key| is_dynamic(key));
        keys.extend(dynamic_keys.filter(|key| !is_broker_access_key(ConfigKind::Broker, key)));
        let unapplied = |key| match self.check(image, key) {
            KeyCheck::Unapplied(unapplied) => Some(unapplied),
            KeyCheck::Applied | KeyCheck::Unknown => None,
        };
        keys.into_iter().filter_map(unapplied).collect()
    }
}

fn is_dynamic(key: &str) -> bool {
    config_keys::find(BROKER, key).is_some_and(|row| row.update != UpdateMode::ReadOnly)
}

/// A broker prints a value after it has parsed it, and drops the repeated elements of a list.
fn is_same_value(key: &str, left: Option<&str>, right: Option<&str>) -> bool {
    let (left, right) = (left.unwrap_or_default(), right.unwrap_or_default());
    match config_keys::find(BROKER, key) {
        Some(row) if row.kind != ConfigType::List => canonical(row, left) == canonical(row, right),
        _ => BTreeSet::from_iter(list(left)) == BTreeSet::from_iter(list(right)),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::describe_configs_response::DescribeConfigsSynonym;
    use kafka_protocol::protocol::StrBytes;

    use super::*;
    use crate::rules::test_cluster::TestCluster;

    const STORE: &str = "listener.name.ssl.ssl.keystore.location";

    /// `reported`: the applied value, the value of the file, and `ro` or `secret`, separated by `|`.
    fn findings(
        key: &'static str,
        stored: &[(&str, &str)],
        reported: Option<&'static str>,
    ) -> String {
        let mut cluster = TestCluster::new().with_brokers(2);
        for (name, value) in stored {
            let resource = ConfigResource { kind: ConfigKind::Broker, name: (*name).to_owned() };
            cluster = cluster.with_config(resource, key, value);
        }
        let config = reported.map(|text| {
            let fields: Vec<_> = text.split('|').collect();
            let value = |index: usize| {
                Some(StrBytes::from(fields[index])).filter(|value| !value.is_empty())
            };
            let synonym = DescribeConfigsSynonym::default()
                .with_name(key.into())
                .with_value(value(1))
                .with_source(ConfigSource::StaticBroker as i8);
            DescribeConfigsResourceResult::default()
                .with_name(key.into())
                .with_value(value(0))
                .with_synonyms(vec![synonym])
                .with_read_only(fields[2] == "ro")
                .with_is_sensitive(fields[2] == "secret")
        });
        let applied = AppliedConfigs::new(BrokerId(1), config.as_slice());
        applied.unapplied_keys(&cluster.image).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn rejected_values_and_rejected_deletions_are_found() {
        for (key, stored, reported, expected) in [
            (
                "num.io.threads",
                &[("", "64")][..],
                Some("8|8|"),
                "applies 8 for num.io.threads, and should apply 64",
            ),
            ("num.io.threads", &[("", "8"), ("1", "64")], Some("8|8|"), "should apply 64"),
            (
                "num.replica.fetchers",
                &[],
                Some("4|1|"),
                "applies 4 for num.replica.fetchers, and should apply 1",
            ),
            ("log.retention.ms", &[], Some("60000||"), "should apply no value"),
            ("log.retention.ms", &[("", "7d")], Some("||"), "applies no value"),
            ("num.partitions", &[("", "3")], Some("1|1|ro"), "should apply 3"),
            (STORE, &[("1", "/new")], None, "and should apply /new"),
            (STORE, &[("1", "/new")], Some("/old||ro"), "applies /old for"),
            (
                "listener.name.ssl.ssl.key.password",
                &[("1", "leak")],
                None,
                "does not apply the stored",
            ),
        ] {
            let text = findings(key, stored, reported);
            assert!(text.contains(expected) && !text.contains("leak"), "{key}: {text}");
        }
    }

    #[test]
    fn other_spellings_secrets_and_other_releases_are_no_findings() {
        for (key, stored, reported) in [
            ("num.io.threads", &[("", " 016")][..], Some("16|8|")),
            ("num.io.threads", &[("", "64"), ("1", "16")], Some("16|8|")),
            ("num.io.threads", &[("2", "64")], Some("8|8|")),
            ("log.preallocate", &[("", "TRUE")], Some("true|false|")),
            ("log.cleaner.io.max.bytes.per.second", &[("", "1e7")], Some("1.0E7||")),
            ("log.cleanup.policy", &[("", "delete, compact,delete")], Some("delete,compact||")),
            ("log.retention.ms", &[("", "${env:RETENTION}")], Some("5||")),
            ("log.retention.hours", &[], Some("168|24|ro")),
            ("sasl.jaas.config", &[("1", "x")], Some("||secret")),
            ("log.remote.copy.lag.ms", &[("", "5")], None),
            ("producer.id.expiration.ms", &[("", "5")], Some("9|9|ro")),
        ] {
            assert_eq!(findings(key, stored, reported), "", "{key}");
        }
    }
}
