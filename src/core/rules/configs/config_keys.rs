//! The configuration keys of Kafka 4.4.0: one row for each key, from Kafka's own definitions (`LogConfig`,
//! `AbstractKafkaConfig`, `GroupConfig`, `ClientMetricsConfigs`).
//!
//! Broker keys have no [`ConfigValidator`]: Kafka's controller stores their values unchecked, because the
//! broker that forwards the request has validated them.

mod broker;
mod topic_3_9;

pub use broker::BROKER;
pub(crate) use topic_3_9::{TOPIC_3_9, is_message_format};

use crate::base::ids::{ConfigKind, ConfigResource};
use crate::rules::stored_state::StoredFeature;

/// The type of a value, with the number that DescribeConfigs uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigType {
    /// `true` or `false`, in any case.
    Boolean = 1,
    /// Any text, trimmed.
    String = 2,
    /// 32 bits.
    Int = 3,
    /// 16 bits.
    Short = 4,
    /// 64 bits.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// Comma-separated texts.
    List = 7,
    /// Name of a Java class.
    Class = 8,
    /// Never returned to clients.
    Password = 9,
}

/// Restrictions of a value beyond its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigValidator {
    /// None.
    Any,
    /// A number of at least this size.
    AtLeast(i64),
    /// A number in this range, both ends included.
    Between(i64, i64),
    /// From 1 to 9, or -1 for the default.
    GzipLevel,
    /// One of these texts.
    OneOf(&'static [&'static str]),
    /// A list of these texts, in which a repeated one counts once.
    EachOf(&'static [&'static str]),
    /// A list of these texts, which keeps its repetitions.
    AnyOf(&'static [&'static str]),
    /// A version of Kafka up to 3.9.
    MessageFormat,
    /// A list without empty elements, in which a repeated one counts once.
    NoneEmpty,
    /// A list of tags, of which none is empty or repeated.
    DistinctTags,
    /// `*`, or a list of `partition:broker`.
    Replicas,
    /// `latest`, `earliest`, or `by_duration:` and an ISO 8601 duration.
    OffsetReset,
}

/// Whether a broker key can be changed while the broker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// Only by a restart.
    ReadOnly,
    /// Dynamically, for a single broker.
    PerBroker,
    /// Dynamically, for a single broker or as a cluster-wide default.
    ClusterWide,
}

/// A broker key that provides the default of a topic or group key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfigSynonym {
    /// Its name.
    pub name: &'static str,
    /// The factor for its value, for example from hours to milliseconds.
    pub factor: i64,
}

/// One configuration key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfigKey {
    /// Its name.
    pub name: &'static str,
    /// Type of its values.
    pub kind: ConfigType,
    /// The default as text; `None` if there is none.
    pub default: Option<&'static str>,
    /// Restrictions of the values.
    pub check: ConfigValidator,
    /// Returned only where it is set.
    pub internal: bool,
    /// Whether it can change without a restart; for broker keys.
    pub update: UpdateMode,
    /// The broker keys that provide the default for topics or groups, in descending precedence.
    pub behind: &'static [ConfigSynonym],
}

impl ConfigKey {
    /// Whether its values are never returned.
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }
}

/// The keys of a type of resource.
pub fn of(kind: ConfigKind) -> &'static [ConfigKey] {
    match kind {
        ConfigKind::Topic => TOPIC,
        ConfigKind::Broker => BROKER,
        ConfigKind::ClientMetrics => CLIENT_METRICS,
        ConfigKind::Group => GROUP,
    }
}

/// The names of the topic keys in all supported releases of Kafka. Most occur twice.
pub fn all_topic_key_names() -> impl Iterator<Item = &'static str> {
    TOPIC.iter().chain(TOPIC_3_9.iter()).map(|key| key.name)
}

/// The row with this name, in a table ordered by name.
pub fn find(table: &'static [ConfigKey], name: &str) -> Option<&'static ConfigKey> {
    let index = table.binary_search_by(|key| key.name.cmp(name)).ok()?;
    Some(&table[index])
}

/// Whether the value of a key is secret. Unknown broker keys count as secret, except YAKt's own.
pub fn is_secret(kind: ConfigKind, key: &str) -> bool {
    kind == ConfigKind::Broker
        && !key.starts_with("yakt.")
        && find(BROKER, key).is_none_or(ConfigKey::is_sensitive)
}

/// [`is_secret`] as a broker judges it: the key of one listener has the type of the key without that prefix.
pub fn is_secret_at_broker(kind: ConfigKind, key: &str) -> bool {
    let of_listener = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    match of_listener.filter(|_| kind == ConfigKind::Broker) {
        Some((_, base_key)) => find(BROKER, base_key).is_none_or(ConfigKey::is_sensitive),
        None => is_secret(kind, key),
    }
}

/// Whether this is a key of brokers for listeners, TLS, SASL or log directories. Their values name files, secrets and
/// hosts that the metadata does not have, so an earlier value may no longer work, or may have been withdrawn.
pub fn is_broker_access_key(kind: ConfigKind, key: &str) -> bool {
    const PREFIXES: [&str; 10] = [
        "advertised.listeners",
        "config.providers",
        "cordoned.log.dirs",
        "inter.broker.",
        "listener",
        "log.dir",
        "principal.builder.",
        "sasl.",
        "security.",
        "ssl.",
    ];
    kind == ConfigKind::Broker && PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// The broker key that dynamically sets the default of this topic key.
pub fn broker_key_behind(topic_key: &str) -> Option<&'static str> {
    Some(find(TOPIC, topic_key)?.behind.first()?.name)
}

/// The broker keys that dynamically set a default of topics.
pub fn topic_default_keys() -> impl Iterator<Item = &'static str> {
    TOPIC.iter().filter_map(|key| Some(key.behind.first()?.name))
}

/// The beginnings of the keys that hold the rules for topics, and the topics that are protected by name.
pub(crate) const POLICY_PREFIXES: [&str; 2] = ["yakt.policy.", "yakt.protected."];

/// Whether this key belongs to the topic policy, so that configuration requests can neither change nor delete it.
pub(crate) fn is_policy_key(resource: &ConfigResource, key: &str) -> bool {
    StoredFeature::of(resource, key) == Some(StoredFeature::Policy)
}

const COMPRESSION: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
const LONG_MAX: &str = "9223372036854775807";

/// Keys of topics, by name.
pub const TOPIC: &[ConfigKey] = &[
    list_key("cleanup.policy", "delete")
        .with_validator(ConfigValidator::EachOf(&["compact", "delete"]))
        .with_synonyms(&[plain_synonym("log.cleanup.policy")]),
    int_key("compression.gzip.level", "-1")
        .with_validator(ConfigValidator::GzipLevel)
        .with_synonyms(&[plain_synonym("compression.gzip.level")]),
    int_key("compression.lz4.level", "9")
        .between(1, 17)
        .with_synonyms(&[plain_synonym("compression.lz4.level")]),
    string_key("compression.type", "producer")
        .with_validator(ConfigValidator::OneOf(COMPRESSION))
        .with_synonyms(&[plain_synonym("compression.type")]),
    int_key("compression.zstd.level", "3")
        .between(-131_072, 22)
        .with_synonyms(&[plain_synonym("compression.zstd.level")]),
    long_key("delete.retention.ms", "86400000")
        .at_least(0)
        .with_synonyms(&[plain_synonym("log.cleaner.delete.retention.ms")]),
    boolean_key("errors.deadletterqueue.group.enable", "false"),
    long_key("file.delete.delay.ms", "60000")
        .at_least(0)
        .with_synonyms(&[plain_synonym("log.segment.delete.delay.ms")]),
    long_key("flush.messages", LONG_MAX)
        .at_least(1)
        .with_synonyms(&[plain_synonym("log.flush.interval.messages")]),
    long_key("flush.ms", LONG_MAX).at_least(0).with_synonyms(&[
        plain_synonym("log.flush.interval.ms"),
        plain_synonym("log.flush.scheduler.interval.ms"),
    ]),
    list_key("follower.replication.throttled.replicas", "")
        .with_validator(ConfigValidator::Replicas),
    int_key("index.interval.bytes", "4096")
        .at_least(0)
        .with_synonyms(&[plain_synonym("log.index.interval.bytes")]),
    key_without_default(ConfigType::Int, "internal.segment.bytes").as_internal(),
    list_key("leader.replication.throttled.replicas", "").with_validator(ConfigValidator::Replicas),
    long_key("local.retention.bytes", "-2")
        .at_least(-2)
        .with_synonyms(&[plain_synonym("log.local.retention.bytes")]),
    long_key("local.retention.ms", "-2")
        .at_least(-2)
        .with_synonyms(&[plain_synonym("log.local.retention.ms")]),
    long_key("max.compaction.lag.ms", LONG_MAX)
        .at_least(1)
        .with_synonyms(&[plain_synonym("log.cleaner.max.compaction.lag.ms")]),
    int_key("max.decompressed.message.bytes", "2147483639")
        .between(1, 2_147_483_639)
        .with_synonyms(&[plain_synonym("max.decompressed.message.bytes")]),
    int_key("max.message.bytes", "1048588")
        .at_least(0)
        .with_synonyms(&[plain_synonym("message.max.bytes")]),
    long_key("message.timestamp.after.max.ms", "3600000")
        .at_least(0)
        .with_synonyms(&[plain_synonym("log.message.timestamp.after.max.ms")]),
    long_key("message.timestamp.before.max.ms", LONG_MAX)
        .at_least(0)
        .with_synonyms(&[plain_synonym("log.message.timestamp.before.max.ms")]),
    string_key("message.timestamp.type", "CreateTime")
        .with_validator(ConfigValidator::OneOf(&["CreateTime", "LogAppendTime"]))
        .with_synonyms(&[plain_synonym("log.message.timestamp.type")]),
    double_key("min.cleanable.dirty.ratio", "0.5")
        .between(0, 1)
        .with_synonyms(&[plain_synonym("log.cleaner.min.cleanable.ratio")]),
    long_key("min.compaction.lag.ms", "0")
        .at_least(0)
        .with_synonyms(&[plain_synonym("log.cleaner.min.compaction.lag.ms")]),
    int_key("min.insync.replicas", "1")
        .at_least(1)
        .with_synonyms(&[plain_synonym("min.insync.replicas")]),
    boolean_key("preallocate", "false").with_synonyms(&[plain_synonym("log.preallocate")]),
    long_key("remote.copy.lag.bytes", "-1")
        .at_least(-1)
        .with_synonyms(&[plain_synonym("log.remote.copy.lag.bytes")]),
    long_key("remote.copy.lag.ms", "0")
        .at_least(-1)
        .with_synonyms(&[plain_synonym("log.remote.copy.lag.ms")]),
    boolean_key("remote.log.copy.disable", "false"),
    boolean_key("remote.log.delete.on.disable", "false"),
    boolean_key("remote.storage.enable", "false"),
    long_key("retention.bytes", "-1").with_synonyms(&[plain_synonym("log.retention.bytes")]),
    long_key("retention.ms", "604800000").at_least(-1).with_synonyms(&[
        plain_synonym("log.retention.ms"),
        minutes_synonym("log.retention.minutes"),
        hours_synonym("log.retention.hours"),
    ]),
    int_key("segment.bytes", "1073741824")
        .at_least(1_048_576)
        .with_synonyms(&[plain_synonym("log.segment.bytes")]),
    int_key("segment.index.bytes", "10485760")
        .at_least(4)
        .with_synonyms(&[plain_synonym("log.index.size.max.bytes")]),
    long_key("segment.jitter.ms", "0").at_least(0).with_synonyms(&[
        plain_synonym("log.roll.jitter.ms"),
        hours_synonym("log.roll.jitter.hours"),
    ]),
    long_key("segment.ms", "604800000")
        .at_least(1)
        .with_synonyms(&[plain_synonym("log.roll.ms"), hours_synonym("log.roll.hours")]),
    boolean_key("unclean.leader.election.enable", "false")
        .with_synonyms(&[plain_synonym("unclean.leader.election.enable")]),
];

/// Keys of client-metrics subscriptions, by name.
pub const CLIENT_METRICS: &[ConfigKey] = &[
    int_key("interval.ms", "300000"),
    list_key("match", "").with_validator(ConfigValidator::NoneEmpty),
    list_key("metrics", "").with_validator(ConfigValidator::NoneEmpty),
];

/// A group key whose default is the broker key with `group.` before its name.
macro_rules! with_brokers {
    ($kind:ident, $name:literal, $default:literal) => {
        $kind($name, $default).with_synonyms(&[plain_synonym(concat!("group.", $name))])
    };
}

/// Keys of groups, by name.
pub const GROUP: &[ConfigKey] = &[
    with_brokers!(int_key, "consumer.assignment.interval.ms", "1000").at_least(0),
    with_brokers!(boolean_key, "consumer.assignor.offload.enable", "true").as_internal(),
    with_brokers!(int_key, "consumer.heartbeat.interval.ms", "5000").at_least(1),
    with_brokers!(int_key, "consumer.session.timeout.ms", "45000").at_least(1),
    boolean_key("errors.deadletterqueue.copy.record.enable", "false"),
    string_key("errors.deadletterqueue.topic.name", ""),
    with_brokers!(int_key, "share.assignment.interval.ms", "1000").at_least(0),
    with_brokers!(boolean_key, "share.assignor.offload.enable", "true").as_internal(),
    string_key("share.auto.offset.reset", "latest").with_validator(ConfigValidator::OffsetReset),
    with_brokers!(int_key, "share.delivery.count.limit", "5").at_least(2),
    with_brokers!(int_key, "share.heartbeat.interval.ms", "5000").at_least(1),
    string_key("share.isolation.level", "read_uncommitted")
        .with_validator(ConfigValidator::OneOf(&["read_committed", "read_uncommitted"])),
    with_brokers!(int_key, "share.partition.max.record.locks", "2000").at_least(100),
    with_brokers!(int_key, "share.record.lock.duration.ms", "30000").at_least(1000),
    boolean_key("share.renew.acknowledge.enable", "true"),
    with_brokers!(int_key, "share.session.timeout.ms", "45000").at_least(1),
    with_brokers!(long_key, "streams.acceptable.recovery.lag", "10000").at_least(0).as_internal(),
    with_brokers!(int_key, "streams.assignment.interval.ms", "1000").at_least(0),
    string_key("streams.assignor.name", "sticky")
        .with_synonyms(&[plain_synonym("group.streams.assignors")]),
    with_brokers!(boolean_key, "streams.assignor.offload.enable", "true").as_internal(),
    with_brokers!(int_key, "streams.heartbeat.interval.ms", "5000").at_least(1),
    with_brokers!(int_key, "streams.initial.rebalance.delay.ms", "3000").at_least(0),
    with_brokers!(int_key, "streams.num.standby.replicas", "0").at_least(0),
    with_brokers!(int_key, "streams.num.warmup.replicas", "2").at_least(0).as_internal(),
    with_brokers!(list_key, "streams.rack.aware.assignment.tags", "")
        .with_validator(ConfigValidator::DistinctTags),
    with_brokers!(int_key, "streams.session.timeout.ms", "45000").at_least(1),
    with_brokers!(int_key, "streams.task.offset.interval.ms", "60000").at_least(1).as_internal(),
];

// Functions that create rows.

/// A key without a default.
const fn key_without_default(kind: ConfigType, name: &'static str) -> ConfigKey {
    let check = ConfigValidator::Any;
    let update = UpdateMode::ReadOnly;
    ConfigKey { name, kind, default: None, check, internal: false, update, behind: &[] }
}

const fn config_key(name: &'static str, kind: ConfigType, default: &'static str) -> ConfigKey {
    ConfigKey { default: Some(default), ..key_without_default(kind, name) }
}

macro_rules! written_as {
    ($($function:ident: $kind:ident),*) => { $(
        const fn $function(name: &'static str, default: &'static str) -> ConfigKey {
            config_key(name, ConfigType::$kind, default)
        }
    )* };
}

written_as!(boolean_key: Boolean, string_key: String, short_key: Short, int_key: Int, long_key: Long, double_key: Double, list_key: List,
    class_key: Class);

const fn password_key(name: &'static str) -> ConfigKey {
    key_without_default(ConfigType::Password, name)
}

const fn plain_synonym(name: &'static str) -> ConfigSynonym {
    ConfigSynonym { name, factor: 1 }
}

const fn minutes_synonym(name: &'static str) -> ConfigSynonym {
    ConfigSynonym { name, factor: 60_000 }
}

const fn hours_synonym(name: &'static str) -> ConfigSynonym {
    ConfigSynonym { name, factor: 3_600_000 }
}

impl ConfigKey {
    const fn with_validator(self, check: ConfigValidator) -> Self {
        Self { check, ..self }
    }
    const fn at_least(self, min_value: i64) -> Self {
        self.with_validator(ConfigValidator::AtLeast(min_value))
    }
    const fn between(self, min_value: i64, max_value: i64) -> Self {
        self.with_validator(ConfigValidator::Between(min_value, max_value))
    }
    const fn with_synonyms(self, synonyms: &'static [ConfigSynonym]) -> Self {
        Self { behind: synonyms, ..self }
    }
    const fn as_internal(self) -> Self {
        Self { internal: true, ..self }
    }
    const fn updatable_per_broker(self) -> Self {
        Self { update: UpdateMode::PerBroker, ..self }
    }
    const fn updatable_cluster_wide(self) -> Self {
        Self { update: UpdateMode::ClusterWide, ..self }
    }
}

/// The names of all keys that a file of Kafka can have.
pub fn broker_key_names() -> Vec<&'static str> {
    BROKER.iter().map(|key| key.name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_tables_are_sorted_by_name() {
        for table in [TOPIC, TOPIC_3_9.as_slice(), BROKER, GROUP, CLIENT_METRICS] {
            assert!(table.is_sorted_by(|previous_key, next_key| previous_key.name < next_key.name));
            for row in table {
                assert_eq!(find(table, row.name), Some(row));
            }
            assert_eq!(find(table, "no.such.key"), None);
        }
    }

    #[test]
    fn every_synonym_is_a_broker_key() {
        for key in TOPIC.iter().chain(GROUP) {
            for (index, synonym) in key.behind.iter().enumerate() {
                let row = find(BROKER, synonym.name).expect(synonym.name);
                // The first synonym has the same unit; the others can have larger ones.
                assert!(index > 0 || synonym.factor == 1, "{}", key.name);
                if key.behind.len() == 1 && row.kind == key.kind {
                    assert_eq!(row.default, key.default, "{}", key.name);
                }
            }
        }
    }

    #[test]
    fn key_counts_match_kafka_4_4_0() {
        let count_public_keys =
            |table: &[ConfigKey]| table.iter().filter(|key| !key.internal).count();
        assert_eq!(count_public_keys(TOPIC), 37);
        assert_eq!(count_public_keys(BROKER), 350);
        assert_eq!(count_public_keys(GROUP), 21);
        assert_eq!(count_public_keys(CLIENT_METRICS), 3);
    }
}
