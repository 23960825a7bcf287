//! The table of configuration keys: name, allowed values, description, and field in [`Settings`].
//!
//! Parsing, the names of environment variables and the list of keys in `yakt run --help` use the same rows. A
//! key that is not here either belongs to Kafka and has no effect (it is logged once at start; some rules for
//! topics and groups still read it), or is a mistake (an unknown `yakt.` key stops the start).

use std::ops::RangeInclusive;
use std::path::PathBuf;

use super::{Settings, listeners, validate_log_filter};
use crate::base::ids::BrokerId;
use crate::base::text::normalization::distinct_list;

/// Longest name of a cluster.
const CLUSTER_NAME_CHARS_MAX: usize = 60;

/// A key that YAKt uses.
pub struct SupportedKey {
    /// The name in a properties file.
    pub name: &'static str,
    /// The allowed values, and the setter.
    pub kind: ValueKind,
    /// A description in one line.
    pub about: &'static str,
}

/// Hints about common mistakes in the file format, if this value shows one.
fn format_hint(value: &str) -> &'static str {
    if value.starts_with(['"', '\'']) {
        ", without quotes"
    } else if value.contains(" #") {
        ", and a comment needs a line of its own"
    } else {
        ""
    }
}

/// The type of a value, with the function that stores it.
pub enum ValueKind {
    /// A whole number in this range.
    Number(RangeInclusive<i64>, fn(&mut Settings, i64)),
    /// `true` or `false`.
    Flag(fn(&mut Settings, bool)),
    /// Any text that the function accepts. Its error describes what is allowed.
    Text(fn(&mut Settings, &str) -> Result<(), String>),
}

impl SupportedKey {
    const fn number_key(
        name: &'static str,
        range: RangeInclusive<i64>,
        set: fn(&mut Settings, i64),
        description: &'static str,
    ) -> Self {
        Self { name, kind: ValueKind::Number(range, set), about: description }
    }

    const fn flag_key(
        name: &'static str,
        set: fn(&mut Settings, bool),
        description: &'static str,
    ) -> Self {
        Self { name, kind: ValueKind::Flag(set), about: description }
    }

    const fn text_key(
        name: &'static str,
        set: fn(&mut Settings, &str) -> Result<(), String>,
        description: &'static str,
    ) -> Self {
        Self { name, kind: ValueKind::Text(set), about: description }
    }

    /// Parses and stores the value. The error names the key, the value and what is allowed.
    pub(crate) fn set(&self, settings: &mut Settings, value: &str) -> Result<(), String> {
        let value = value.trim();
        let result = self.try_set(settings, value);
        result.map_err(|constraint| {
            format!("{}={value}: {constraint}{}", self.name, format_hint(value))
        })
    }

    fn try_set(&self, settings: &mut Settings, value: &str) -> Result<(), String> {
        match &self.kind {
            ValueKind::Number(range, setter) => {
                let number = value.parse().ok().filter(|number| range.contains(number));
                setter(settings, number.ok_or_else(|| self.allowed())?);
            }
            ValueKind::Flag(setter) => match value.to_ascii_lowercase().as_str() {
                "true" => setter(settings, true),
                "false" => setter(settings, false),
                _ => return Err(self.allowed()),
            },
            ValueKind::Text(setter) => setter(settings, value)?,
        }
        Ok(())
    }

    /// The allowed values, as a sentence.
    pub fn allowed(&self) -> String {
        match &self.kind {
            ValueKind::Number(range, _) => match (*range.start(), *range.end()) {
                (min_value, LONG_MAX) => {
                    format!("it must be a whole number of at least {min_value}")
                }
                (min_value, max_value) => {
                    format!("it must be a whole number from {min_value} to {max_value}")
                }
            },
            ValueKind::Flag(_) => "it must be true or false".to_owned(),
            ValueKind::Text(_) => "it must be text of the form that Kafka documents".to_owned(),
        }
    }

    /// The environment variable for this key: see [`environment_name`].
    pub fn environment_name(&self) -> String {
        environment_name(self.name)
    }
}

/// The environment variable for a key, with the names of Kafka's container image: `KAFKA_NODE_ID` for
/// `node.id`, `YAKT_HTTP_LISTENERS` for `yakt.http.listeners`.
pub fn environment_name(key: &str) -> String {
    let mut name = String::new();
    if !key.starts_with("yakt.") {
        name.push_str("KAFKA_");
    }
    for ch in key.chars() {
        match ch {
            '.' => name.push('_'),
            '_' => name.push_str("__"),
            '-' => name.push_str("___"),
            other => name.push(other.to_ascii_uppercase()),
        }
    }
    name
}

/// The key for a variable name without `KAFKA_`: the reverse of [`environment_name`], except that upper case
/// is lost.
pub(crate) fn name_in_environment(variable: &str) -> String {
    let name = variable.to_lowercase().replace("___", "-").replace("__", "\0");
    name.replace('_', ".").replace('\0', "_")
}

/// Whether this is one of YAKt's own keys.
pub(super) fn is_yakt_key(key: &str) -> bool {
    key.starts_with("yakt.")
}

/// The row of this key, if YAKt uses it.
pub fn find(name: &str) -> Option<&'static SupportedKey> {
    TABLE.iter().find(|key| key.name == name)
}

const INT_MAX: i64 = i32::MAX as i64;
const SHORT_MAX: i64 = i16::MAX as i64;
const LONG_MAX: i64 = i64::MAX;
/// Kafka's own authorizer, the only one that stores its ACLs in the metadata log.
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// The shortest election timeout from which whole milliseconds can be derived for Raft.
const ELECTION_TIMEOUT_MS_MIN: i64 = 60;

/// Policy classes are refused, because ignoring them would silently disable the operator's restrictions.
fn reject_policy_class(class: &str) -> Result<(), String> {
    match class {
        "" => Ok(()),
        _ => Err("it must be empty, since YAKt cannot run Java classes. Rules of yakt policy replace it: see \"Replace a \
                  policy class\" in docs/policy.md".to_owned()),
    }
}

fn store_parsed_value<T>(field: &mut T, parse_result: Result<T, String>) -> Result<(), String> {
    *field = parse_result?;
    Ok(())
}

/// The table, grouped by topic.
#[rustfmt::skip]
pub static TABLE: &[SupportedKey] = &[
    SupportedKey::text_key("process.roles", |_, value| match value {
        _ if value.split(',').all(|role| role.trim() == "controller") => Ok(()),
        _ if value.eq_ignore_ascii_case("controller") => Err("it must be controller, in lower case".to_owned()),
        _ => Err("YAKt is a controller; it must be controller, and brokers run beside it".to_owned()),
    }, "always controller"),
    SupportedKey::text_key("config.providers", |_, _| Ok(()),
        "providers that resolve ${provider:path:key} in values: Kafka's for files, directories and the environment, and Strimzi's for Kubernetes"),
    SupportedKey::number_key("broker.id", 0..=INT_MAX, |settings, value| settings.node_id = BrokerId(value as i32),
        "the old name of node.id"),
    SupportedKey::number_key("node.id", 0..=INT_MAX, |settings, value| settings.node_id = BrokerId(value as i32),
        "this node's id; brokers may not use it"),
    SupportedKey::text_key("controller.quorum.voters", |settings, value| store_parsed_value(&mut settings.controller_quorum_voters, listeners::parse_voters(value)),
        "all voters as id@host:port,..."),
    SupportedKey::text_key("controller.quorum.bootstrap.servers", |settings, value| store_parsed_value(&mut settings.controller_quorum_bootstrap_servers, listeners::parse_servers(value)),
        "where other controllers are found, as host:port,..."),
    SupportedKey::text_key("controller.listener.names", |settings, value| store_parsed_value(&mut settings.controller_listener_names, listeners::parse_names(value)),
        "names of the controller listeners; brokers use the first"),
    SupportedKey::text_key("listeners", |settings, value| store_parsed_value(&mut settings.listeners, listeners::parse_listeners(value)),
        "where the Kafka listener binds, as NAME://host:port; no host: all interfaces"),
    SupportedKey::text_key("advertised.listeners", |settings, value| store_parsed_value(&mut settings.advertised_listeners, listeners::parse_advertised(value)),
        "how brokers, clients and the other controllers reach this node"),
    SupportedKey::text_key("listener.security.protocol.map", |settings, value| store_parsed_value(&mut settings.listener_security_protocol_map, listeners::parse_protocols(value).map(Some)),
        "protocol of each listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"),
    SupportedKey::text_key("log.dirs", |settings, value| {
        settings.log_dirs = distinct_list(value).map(PathBuf::from).collect();
        if settings.log_dirs.is_empty() { Err("it must name at least one directory".to_owned()) } else { Ok(()) }
    }, "data directories; the metadata goes into the first"),
    SupportedKey::text_key("log.dir", |settings, value| {
        if settings.log_dirs.is_empty() { settings.log_dirs = distinct_list(value).map(PathBuf::from).collect(); }
        // An empty value means the working directory.
        if settings.log_dirs.is_empty() { settings.log_dirs = vec![PathBuf::from(value)]; }
        Ok(())
    }, "data directories where log.dirs is not set"),
    SupportedKey::text_key("metadata.log.dir", |settings, value| {
        settings.metadata_log_dir = PathBuf::from(value);
        if value.is_empty() { Err("it must name a directory".to_owned()) } else { Ok(()) }
    }, "directory of the metadata, if not the first of log.dirs"),

    SupportedKey::number_key("controller.quorum.election.timeout.ms", ELECTION_TIMEOUT_MS_MIN..=INT_MAX, |settings, value| {
        settings.raft_heartbeat_ms = value as u64 / 6;
        settings.raft_election_min_ms = value as u64 / 2;
        settings.raft_election_max_ms = value as u64;
    }, "time without a heartbeat of the leader before an election begins; round trips and slow syncs are added to it"),
    SupportedKey::number_key("controller.quorum.fetch.timeout.ms", 1..=INT_MAX, |settings, value| settings.controller_quorum_fetch_timeout_ms = value,
        "a leader resigns if no majority has answered for 1.5 times this long"),
    SupportedKey::number_key("controller.quorum.append.linger.ms", 0..=INT_MAX, |settings, value| settings.append_linger_ms = value,
        "a lasting stream of requests is committed once in this time, at most 250 ms, which saves CPU time on brokers; 0: never wait"),
    SupportedKey::number_key("controller.quorum.request.timeout.ms", 1..=INT_MAX, |settings, value| settings.controller_quorum_request_timeout_ms = value,
        "how long adding or removing a voter may take"),
    SupportedKey::flag_key("controller.quorum.auto.join.enable", |settings, value| settings.controller_quorum_auto_join_enable = value,
        "whether a controller that is not a voter adds itself to the quorum"),

    SupportedKey::number_key("controller.quota.window.num", 1..=INT_MAX, |settings, value| settings.controller_quota_window_num = value,
        "number of quota windows; a client may use the mutation quota of all of them in one burst"),
    SupportedKey::number_key("controller.quota.window.size.seconds", 1..=INT_MAX, |settings, value| settings.controller_quota_window_size_seconds = value,
        "length of one controller quota window"),
    SupportedKey::number_key("broker.session.timeout.ms", 1..=INT_MAX, |settings, value| settings.broker_session_timeout_ms = value,
        "a broker is fenced after this long without a heartbeat"),
    SupportedKey::number_key("broker.heartbeat.interval.ms", 1..=INT_MAX, |settings, value| settings.broker_heartbeat_interval_ms = value,
        "how often brokers send heartbeats"),
    SupportedKey::number_key("num.partitions", 1..=INT_MAX, |settings, value| settings.num_partitions = value as i32,
        "default number of partitions of a new topic"),
    SupportedKey::number_key("default.replication.factor", 1..=SHORT_MAX, |settings, value| settings.default_replication_factor = value as i16,
        "default replication factor of a new topic"),
    SupportedKey::flag_key("auto.create.topics.enable", |settings, value| settings.auto_create_topics_enable = value,
        "whether this node creates a missing topic that a client asks for; without this key, that of the brokers decides"),
    SupportedKey::number_key("min.insync.replicas", 1..=INT_MAX, |settings, value| settings.min_insync_replicas = value as i32,
        "default of the topic configuration of that name"),
    SupportedKey::flag_key("unclean.leader.election.enable", |settings, value| settings.unclean_leader_election_enable = value,
        "whether a replica outside the ISR may become the leader, unless the topic sets this"),
    SupportedKey::number_key("unclean.leader.election.interval.ms", 1..=LONG_MAX, |settings, value| settings.unclean_leader_election_interval_ms = value,
        "how often offline partitions are checked for an unclean election"),
    SupportedKey::flag_key("auto.leader.rebalance.enable", |settings, value| settings.auto_leader_rebalance_enable = value,
        "whether leadership returns to preferred replicas automatically"),
    SupportedKey::number_key("leader.imbalance.check.interval.seconds", 1..=INT_MAX, |settings, value| settings.leader_imbalance_check_interval_seconds = value,
        "how often leader imbalance is checked"),
    SupportedKey::flag_key("delete.topic.enable", |settings, value| settings.delete_topic_enable = value,
        "whether topics may be deleted"),
    // The rules read it from `Settings::given`.
    SupportedKey::flag_key("remote.log.storage.system.enable", |_, _| {},
        "whether topics may keep older segments in a remote store; the brokers must have one"),
    SupportedKey::number_key("offsets.topic.replication.factor", 1..=SHORT_MAX, |settings, value| settings.offsets_topic_replication_factor = Some(value as i16),
        "replicas to which __consumer_offsets grows if it is marked as undersized; unset: three"),
    SupportedKey::number_key("transaction.state.log.replication.factor", 1..=SHORT_MAX, |settings, value| settings.transaction_state_log_replication_factor = Some(value as i16),
        "replicas to which __transaction_state grows if it is marked as undersized; unset: three"),
    SupportedKey::number_key("transaction.state.log.min.isr", 1..=INT_MAX, |settings, value| settings.transaction_state_log_min_isr = Some(value as i32),
        "min.insync.replicas that __transaction_state gets when it has grown; unset: two"),
    SupportedKey::number_key("share.coordinator.state.topic.replication.factor", 1..=SHORT_MAX, |settings, value| settings.share_coordinator_state_topic_replication_factor = Some(value as i16),
        "replicas to which __share_group_state grows if it is marked as undersized; unset: three"),
    SupportedKey::number_key("share.coordinator.state.topic.min.isr", 1..=INT_MAX, |settings, value| settings.share_coordinator_state_topic_min_isr = Some(value as i32),
        "min.insync.replicas that __share_group_state gets when it has grown; unset: two"),

    SupportedKey::number_key("metadata.max.idle.interval.ms", 0..=INT_MAX, |settings, value| settings.metadata_max_idle_interval_ms = value,
        "a NoOp record is written after this long without a record; 0: never"),
    SupportedKey::number_key("metadata.log.max.record.bytes.between.snapshots", 1..=LONG_MAX, |settings, value| settings.metadata_log_max_record_bytes_between_snapshots = value as u64,
        "a snapshot is made after this many bytes of records"),
    SupportedKey::number_key("metadata.log.max.snapshot.interval.ms", 0..=LONG_MAX, |settings, value| settings.metadata_log_max_snapshot_interval_ms = value,
        "a snapshot is made after this long, if anything changed; 0: only by size"),

    SupportedKey::text_key("authorizer.class.name", |settings, value| {
        settings.authorizer_is_set = !value.is_empty();
        settings.authorizer_is_declined = value.is_empty();
        match value {
            "" | STANDARD_AUTHORIZER => Ok(()),
            _ => Err(format!("it must be {STANDARD_AUTHORIZER}, or empty")),
        }
    }, "enables ACLs: Kafka's StandardAuthorizer; empty: none, even if ACLs are stored"),
    SupportedKey::text_key("super.users", |settings, value| {
        let users = value.split(';').map(str::trim).filter(|user| !user.is_empty());
        settings.super_users = users.map(str::to_owned).collect();
        Ok(())
    }, "principals with full access, as User:name;User:name;...: brokers, controllers and administrators"),
    SupportedKey::flag_key("allow.everyone.if.no.acl.found", |settings, value| settings.allow_everyone_if_no_acl_found = value,
        "whether all users may access a resource that has no ACL"),
    SupportedKey::text_key("create.topic.policy.class.name", |_, value| reject_policy_class(value),
        "must be empty: YAKt cannot run a Java class that decides which topics are created; use yakt policy"),
    SupportedKey::text_key("alter.config.policy.class.name", |_, value| reject_policy_class(value),
        "must be empty: YAKt cannot run a Java class that decides which configurations are altered; use yakt policy"),
    SupportedKey::text_key("client.quota.callback.class", |_, _| Ok(()),
        "ignored with a warning, since YAKt cannot run Java classes; controllers apply controller_mutation_rate"),
    SupportedKey::text_key("delegation.token.secret.key", |settings, value| {
        settings.delegation_token_secret_key = Some(value.as_bytes().to_vec().into());
        if value.is_empty() { Err("it must not be empty".to_owned()) } else { Ok(()) }
    }, "secret that signs delegation tokens, the same on all nodes; unset: no tokens"),
    SupportedKey::number_key("delegation.token.max.lifetime.ms", 1..=LONG_MAX, |settings, value| settings.delegation_token_max_lifetime_ms = value,
        "how long a delegation token can be renewed"),
    SupportedKey::number_key("delegation.token.expiry.time.ms", 1..=LONG_MAX, |settings, value| settings.delegation_token_expiry_time_ms = value,
        "how long a delegation token lives unless it is renewed"),
    SupportedKey::number_key("delegation.token.expiry.check.interval.ms", 1..=LONG_MAX, |settings, value| settings.delegation_token_expiry_check_interval_ms = value,
        "how often expired delegation tokens are removed"),

    SupportedKey::number_key("socket.request.max.bytes", 1..=INT_MAX, |settings, value| settings.socket_request_max_bytes = value as i32,
        "a larger request closes its connection; values below 16 MiB count as 16 MiB, which requests between controllers need"),
    SupportedKey::number_key("connections.max.idle.ms", -1..=LONG_MAX, |settings, value| settings.connections_max_idle_ms = value,
        "a connection is closed after being idle for this long; -1: never"),
    SupportedKey::number_key("max.connections", 0..=INT_MAX, |settings, value| settings.max_connections = value as i32,
        "maximum number of connections to the Kafka listeners; a dynamic value limits those of clients"),
    // The listeners read these three keys together with their dynamic values.
    SupportedKey::number_key("max.connections.per.ip", 0..=INT_MAX, |_, _| (),
        "maximum number of client connections from one address"),
    SupportedKey::text_key("max.connections.per.ip.overrides", |_, value| listeners::parse_connection_overrides(value).map(drop),
        "other limits for single hosts, as host:count,..."),
    SupportedKey::number_key("max.connection.creation.rate", 0..=INT_MAX, |_, _| (),
        "maximum number of new client connections per second on each Kafka listener"),

    SupportedKey::text_key("yakt.http.listeners", |settings, value| store_parsed_value(&mut settings.yakt_http_listeners, listeners::parse_http(value)),
        "where HTTP binds, as http://host:port or https://host:port,...; empty: no HTTP"),
    SupportedKey::text_key("yakt.http.metrics.listeners", |settings, value| store_parsed_value(&mut settings.yakt_http_metrics_listeners, listeners::parse_plain_http(value)),
        "where HTTP serves only /metrics, /healthz and /readyz, as http://host:port,...; for monitoring networks"),
    SupportedKey::flag_key("yakt.http.writes", |settings, value| settings.yakt_http_writes = value,
        "whether HTTP accepts writes; unset: with the operator's token, over https with credentials, and over http only if it listens on loopback only"),
    SupportedKey::flag_key("yakt.http.console", |settings, value| settings.yakt_http_console = value,
        "whether the web console is served at /"),
    SupportedKey::text_key("yakt.cluster.name", |settings, value| {
        settings.yakt_cluster_name = Some(value.to_owned()).filter(|value| !value.is_empty());
        if value.chars().count() <= CLUSTER_NAME_CHARS_MAX { Ok(()) } else { Err("it must have at most 60 characters".to_owned()) }
    }, "name of the cluster in the web console, such as production; unset: the cluster id"),
    SupportedKey::flag_key("yakt.crash.detection.enable", |settings, value| settings.yakt_crash_detection_enable = value,
        "whether a broker is fenced, and a leader is replaced, as soon as its process has ended, and not after a timeout"),
    SupportedKey::flag_key("yakt.log.comparison.enable", |settings, value| settings.compares_logs = value,
        "whether logs are compared before a replica that may lack records is elected, and one with a new directory waits; false: elect as Kafka does"),
    SupportedKey::number_key("yakt.log.comparison.wait.ms", -1..=LONG_MAX, |settings, value| settings.log_comparison_wait_ms = value,
        "longest wait of an offline partition for a replica that is down and may have records which the last leader has lost; -1: no limit"),
    SupportedKey::number_key("yakt.moves.max", 1..=200, |settings, value| settings.yakt_moves_max = value as usize,
        "most partitions that a decommission or a rebalance moves at one time"),
    SupportedKey::number_key("yakt.moves.max.per.broker", 1..=200, |settings, value| settings.yakt_moves_max_per_broker = value as usize,
        "most partitions that are copied to one broker, and from one broker, at one time"),
    SupportedKey::number_key("yakt.moves.disk.max.percent", 1..=100, |settings, value| settings.yakt_moves_disk_max_percent = value as u64,
        "moves fill the disks of a broker to at most this percentage"),
    SupportedKey::number_key("yakt.moves.broker.timeout.ms", 1_000..=LONG_MAX, |settings, value| settings.yakt_moves_broker_timeout_ms = value,
        "how long moves wait for a broker that is down, before they are planned without it; how long the id of a decommissioned broker stays reserved"),
    SupportedKey::flag_key("yakt.moves.sizes", |settings, value| settings.yakt_moves_sizes = value,
        "ask brokers for the sizes of replicas and for free space, for their configuration files, and for the logs of offline partitions; false: send none of these requests, so that moves cannot check free space"),
    SupportedKey::text_key("yakt.moves.client.config", |settings, value| {
        settings.yakt_moves_client_config = (!value.is_empty()).then(|| PathBuf::from(value));
        Ok(())
    }, "client properties file with the security settings for these requests, in the format of Kafka's admin clients; unset: a PLAINTEXT listener, else the controller's own SCRAM login or certificate"),
    SupportedKey::text_key("yakt.moves.listener.name", |settings, value| {
        settings.yakt_moves_listener_name = (!value.is_empty()).then(|| value.to_owned());
        Ok(())
    }, "listener of the brokers for these requests; unset: the one that inter.broker.listener.name names, else the first one with the client's security protocol"),
    SupportedKey::text_key("yakt.log", |settings, value| {
        settings.yakt_log = Some(value.to_owned()).filter(|value| !value.is_empty());
        validate_log_filter::check_log_filter(value)
    }, "how much is logged, for example debug, or warn,yakt=info; read again at SIGHUP"),
    SupportedKey::text_key("yakt.log.format", |settings, value| match value {
        "text" | "json" => { settings.yakt_log_is_json = value == "json"; Ok(()) }
        _ => Err("it must be text or json".to_owned()),
    }, "format of the log: text, or json with one object per line"),
    SupportedKey::number_key("yakt.history.retention.ms", -1..=LONG_MAX, |settings, value| settings.yakt_history_retention_ms = value,
        "how long the history of metadata is kept; 0: only the log since the second newest snapshot, -1: no limit"),
    SupportedKey::number_key("yakt.history.retention.bytes", -1..=LONG_MAX, |settings, value| settings.yakt_history_retention_bytes = value,
        "how many bytes of the history of metadata are kept; -1: no limit"),
    SupportedKey::number_key("yakt.history.memory.bytes", 0..=LONG_MAX, |settings, value| settings.yakt_history_memory_bytes = value,
        "memory for all past states that HTTP requests use; a request that runs alone can take more"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_names_are_unique_and_match_kafka() {
        let names: std::collections::BTreeSet<String> =
            TABLE.iter().map(SupportedKey::environment_name).collect();
        assert_eq!(names.len(), TABLE.len());
        assert!(names.contains("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS"));
        assert!(names.contains("YAKT_HTTP_LISTENERS"));
    }

    #[test]
    fn every_key_is_described_and_validated() {
        for key in TABLE {
            assert!(!key.about.is_empty(), "{}", key.name);
            if matches!(key.kind, ValueKind::Number(..) | ValueKind::Flag(_)) {
                let error = key.set(&mut Settings::default(), "soon").expect_err(key.name);
                assert_eq!(error, format!("{}=soon: {}", key.name, key.allowed()));
            }
        }
    }
}
