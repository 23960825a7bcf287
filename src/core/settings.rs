//! Configuration: Kafka's keys in Kafka's file format, and YAKt's own keys, which begin with `yakt.`.
//!
//! Everything is parsed and checked once at start; other modules only use [`Settings`]. The fields have the
//! names of Kafka's keys in snake case, times are in milliseconds and sizes in bytes, as in Kafka.
//!
//! Precedence, ascending: the file, the environment, overrides ([`Settings::load`]).
//! [`supported_keys::TABLE`] lists the keys.

pub mod split_combined_mode;
mod formation_checks;
pub mod jaas;
pub mod jaas_file;
pub mod listener_security;
mod https;
mod login_requirement;
pub mod image_variables;
pub mod supported_keys;
pub mod security_keys;
pub mod listeners;
mod node_identity;
mod validate_log_filter;
pub mod suggestions;
mod startup_notes;
mod system_properties;
pub(crate) mod java_regex;
mod principal_builder;
pub mod properties;
pub mod config_providers;
pub mod sasl;
pub mod per_listener_keys;
mod sources;
pub mod tls;
mod parse_and_validate;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use crate::base::ids::{BrokerId, Endpoint, Secret};
use crate::base::metrics::AuthorizerMetrics;
use listener_security::ListenerSecurityKeys;
use listeners::{HttpListener, ProtocolMap, join};
pub use node_identity::NodeIdentity;
pub use properties::parse_properties;
pub use sources::describe_controller;
pub use sources::read_unresolved;
use tls::TlsKeys;

/// The key that turns off YAKt's rules for partitions without a complete replica.
pub const LOG_COMPARISON_KEY: &str = "yakt.log.comparison.enable";

/// A struct with a default value beside the type of each field.
macro_rules! with_defaults {
    ($(#[$about:meta])* pub struct $name:ident {
        $($(#[$doc:meta])* pub $field:ident: $type:ty = $default:expr,)*
    }) => {
        $(#[$about])*
        pub struct $name {
            $($(#[$doc])* pub $field: $type,)*
        }
        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $default,)* }
            }
        }
    };
}

with_defaults! {
    /// The configuration, with Kafka's defaults.
    #[derive(Clone)]
    pub struct Settings {
        /// `node.id`.
        pub node_id: BrokerId = BrokerId(3000),
        /// What the data directory says about this node.
        pub identity: NodeIdentity = NodeIdentity::default(),
        /// `metadata.log.dir`, otherwise the first of `log.dirs`.
        pub metadata_log_dir: PathBuf = PathBuf::from("yakt-data"),
        /// `log.dirs`: all directories that `format` prepares. YAKt itself keeps its data in
        /// [`Self::metadata_log_dir`].
        pub log_dirs: Vec<PathBuf> = vec![PathBuf::from("yakt-data")],
        /// `listeners`: the addresses to bind, by listener name. An empty host means all interfaces.
        pub listeners: Vec<Endpoint> = vec![Endpoint { name: "CONTROLLER".to_owned(), host: "127.0.0.1".to_owned(), port: 9093 }],
        /// `advertised.listeners`, if set: the addresses for other nodes.
        pub advertised_listeners: Vec<Endpoint> = Vec::new(),
        /// `listener.security.protocol.map`, if set, by listener name.
        pub listener_security_protocol_map: Option<ProtocolMap> = None,
        /// `ssl.*` and `sasl.*` of each listener, by its name.
        pub listener_security: BTreeMap<String, ListenerSecurityKeys> = BTreeMap::new(),
        /// `controller.listener.names`, in upper case. Brokers use the first one.
        pub controller_listener_names: Vec<String> = vec!["CONTROLLER".to_owned()],
        /// `controller.quorum.voters`: ids and addresses. Empty if the quorum is found through bootstrap
        /// servers.
        pub controller_quorum_voters: Vec<(BrokerId, String, u16)> = Vec::new(),
        /// `controller.quorum.bootstrap.servers`.
        pub controller_quorum_bootstrap_servers: Vec<(String, u16)> = Vec::new(),
        /// `controller.quorum.fetch.timeout.ms`: also the base of the check-quorum timeout.
        pub controller_quorum_fetch_timeout_ms: i64 = 2_000,
        /// `controller.quorum.request.timeout.ms`: how long adding or removing a voter may take.
        pub controller_quorum_request_timeout_ms: i64 = 2_000,
        /// `controller.quorum.auto.join.enable`: a controller that is not a voter yet adds itself.
        pub controller_quorum_auto_join_enable: bool = false,
        /// Raft heartbeat interval; derived from `controller.quorum.election.timeout.ms` if that is set.
        pub raft_heartbeat_ms: u64 = 60,
        /// For how long after a request of its leader a voter votes for no other node.
        pub raft_election_min_ms: u64 = 500,
        /// The election timeout: after this time without a request of its leader a voter asks for votes.
        pub raft_election_max_ms: u64 = 1_000,
        /// The newest log format that this node reads, and writes if all nodes read it. No key sets it; tests
        /// do, to simulate another release.
        pub log_format: u8 = 3,
        /// `controller.quota.window.num`: the mutation quota of this many windows can be used at once.
        pub controller_quota_window_num: i64 = 11,
        /// `controller.quota.window.size.seconds`.
        pub controller_quota_window_size_seconds: i64 = 1,
        /// `broker.session.timeout.ms`.
        pub broker_session_timeout_ms: i64 = 9_000,
        /// `broker.heartbeat.interval.ms`.
        pub broker_heartbeat_interval_ms: i64 = 2_000,
        /// `num.partitions`.
        pub num_partitions: i32 = 1,
        /// `default.replication.factor`.
        pub default_replication_factor: i16 = 1,
        /// `auto.create.topics.enable`.
        pub auto_create_topics_enable: bool = true,
        /// `min.insync.replicas`.
        pub min_insync_replicas: i32 = 1,
        /// `unclean.leader.election.enable`.
        pub unclean_leader_election_enable: bool = false,
        /// `unclean.leader.election.interval.ms`.
        pub unclean_leader_election_interval_ms: i64 = 300_000,
        /// `auto.leader.rebalance.enable`.
        pub auto_leader_rebalance_enable: bool = true,
        /// `leader.imbalance.check.interval.seconds`.
        pub leader_imbalance_check_interval_seconds: i64 = 300,
        /// `delete.topic.enable`.
        pub delete_topic_enable: bool = true,
        /// `offsets.topic.replication.factor`. This key and the next four apply only to topics that are marked as undersized.
        pub offsets_topic_replication_factor: Option<i16> = None,
        /// `transaction.state.log.replication.factor`.
        pub transaction_state_log_replication_factor: Option<i16> = None,
        /// `transaction.state.log.min.isr` if set; otherwise min(2, replicas).
        pub transaction_state_log_min_isr: Option<i32> = None,
        /// `share.coordinator.state.topic.replication.factor`.
        pub share_coordinator_state_topic_replication_factor: Option<i16> = None,
        /// `share.coordinator.state.topic.min.isr` if set; otherwise min(2, replicas).
        pub share_coordinator_state_topic_min_isr: Option<i32> = None,
        /// `metadata.max.idle.interval.ms`: a NoOp record is written after this time without a record; 0:
        /// never.
        pub metadata_max_idle_interval_ms: i64 = 500,
        /// `metadata.log.max.record.bytes.between.snapshots`.
        pub metadata_log_max_record_bytes_between_snapshots: u64 = 20 * 1024 * 1024,
        /// `metadata.log.max.snapshot.interval.ms`; 0: no limit.
        pub metadata_log_max_snapshot_interval_ms: i64 = 3_600_000,
        /// `authorizer.class.name`: whether there is an authorizer. Without one there are no ACLs.
        pub authorizer_is_set: bool = false,
        /// Whether that key is empty on purpose, and not just missing.
        pub authorizer_is_declined: bool = false,
        /// `super.users`: principals as `Type:name` that are allowed everything.
        pub super_users: BTreeSet<String> = BTreeSet::new(),
        /// `allow.everyone.if.no.acl.found`: resources without ACLs are accessible to everyone.
        pub allow_everyone_if_no_acl_found: bool = false,
        /// Metrics of the authorizer. They are not configuration, but the settings are available wherever it
        /// is used.
        pub authorizations: Arc<AuthorizerMetrics> = Arc::default(),
        /// `delegation.token.secret.key`: signs delegation tokens. Without it there are none.
        pub delegation_token_secret_key: Option<Secret> = None,
        /// `delegation.token.max.lifetime.ms`: the limit for renewals of a token.
        pub delegation_token_max_lifetime_ms: i64 = 7 * 24 * 3_600_000,
        /// `delegation.token.expiry.time.ms`: the lifetime of a token without renewal.
        pub delegation_token_expiry_time_ms: i64 = 24 * 3_600_000,
        /// `delegation.token.expiry.check.interval.ms`.
        pub delegation_token_expiry_check_interval_ms: i64 = 3_600_000,
        /// `socket.request.max.bytes`: a longer frame closes its connection.
        pub socket_request_max_bytes: i32 = 100 * 1024 * 1024,
        /// `connections.max.idle.ms`; -1: never.
        pub connections_max_idle_ms: i64 = 600_000,
        /// `max.connections` of the Kafka listener.
        pub max_connections: i32 = i32::MAX,
        /// `yakt.history.retention.ms`; -1: unlimited, 0: only what the second newest snapshot needs.
        pub yakt_history_retention_ms: i64 = 7 * 24 * 3_600_000,
        /// `yakt.history.retention.bytes`; -1: unlimited.
        pub yakt_history_retention_bytes: i64 = 1 << 30,
        /// `yakt.history.memory.bytes`.
        pub yakt_history_memory_bytes: i64 = 256 << 20,
        /// `yakt.http.listeners`. Empty: no HTTP.
        pub yakt_http_listeners: Vec<HttpListener> = vec![HttpListener::plain("127.0.0.1", 5012)],
        /// `yakt.http.metrics.listeners`: HTTP listeners that serve metrics and health only.
        pub yakt_http_metrics_listeners: Vec<HttpListener> = Vec::new(),
        /// `ssl.*` of the `https://` listeners, if there are any.
        pub yakt_http_tls: Option<TlsKeys> = None,
        /// The mechanisms whose logins HTTP accepts.
        pub http_mechanisms: BTreeSet<sasl::Mechanism> = BTreeSet::new(),
        /// `yakt.http.writes`: whether HTTP accepts writes; by default only plain HTTP on loopback. See
        /// [`Self::takes_writes`].
        pub yakt_http_writes: bool = true,
        /// Whether this process is `yakt observe`, and logs in at the controllers that it reads.
        pub observer_logs_in: bool = false,
        /// `yakt.http.console`: whether the web console is enabled.
        pub yakt_http_console: bool = true,
        /// `yakt.cluster.name`: what people call this cluster.
        pub yakt_cluster_name: Option<String> = None,
        /// Whether a broker or leader whose process has ended is replaced without waiting for a timeout.
        pub yakt_crash_detection_enable: bool = true,
        /// Whether elections consider lost directories and compare logs. If not, they are Kafka's.
        pub compares_logs: bool = true,
        /// How long a partition waits for a replica that is down; -1: without a limit. The default is the
        /// time limit of an unclean recovery in KIP-966.
        pub log_comparison_wait_ms: i64 = 300_000,
        /// `controller.quorum.append.linger.ms`. Kafka counts its 25 ms from the first request, and YAKt from
        /// the last batch. At 100 requests a second that is 10 ms earlier, so the default is 10 ms longer.
        pub append_linger_ms: i64 = 35,
        /// Most partitions that a decommission or a rebalance moves at one time.
        pub yakt_moves_max: usize = 50,
        /// The limit of moves at one time for the copies to one broker, and for those from one broker.
        pub yakt_moves_max_per_broker: usize = 5,
        /// Moves fill a broker's disks to at most this percentage.
        pub yakt_moves_disk_max_percent: u64 = 80,
        /// Moves wait this long for a broker that is down.
        pub yakt_moves_broker_timeout_ms: i64 = 600_000,
        /// Whether brokers are asked for the sizes of their replicas.
        pub yakt_moves_sizes: bool = true,
        /// The client properties for these requests; `None`: PLAINTEXT.
        pub yakt_moves_client_config: Option<PathBuf> = None,
        /// The brokers' listener for these requests; `None`: the first one with the client's protocol.
        pub yakt_moves_listener_name: Option<String> = None,
        /// `yakt.log`: the log filter, in the format of `RUST_LOG`; `None` for the default.
        pub yakt_log: Option<String> = None,
        /// `yakt.log.format`: whether each line of the log is JSON.
        pub yakt_log_is_json: bool = false,
        /// Every key of the file, the environment and the overrides with its value. DescribeConfigs returns
        /// them, and some are defaults or limits for topics and groups.
        pub given: BTreeMap<String, String> = BTreeMap::new(),
        /// Messages about this configuration that are logged once at start: keys without effect, derived
        /// timeouts.
        pub notes: Vec<String> = Vec::new(),
        /// Reasons against creating a cluster with this configuration, as sentences without a period. An
        /// existing directory continues.
        pub formation_errors: Vec<String> = Vec::new(),
    }
}

/// Shows only a few fields, because `given` can contain passwords.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("node_id", &self.node_id)
            .field("given", &self.given.keys())
            .finish_non_exhaustive()
    }
}

/// The principal of clients that are not authenticated.
pub const ANONYMOUS: &str = "User:ANONYMOUS";

impl Settings {
    /// Whether the first controller listener authenticates its clients. Where it does not, brokers and other controllers are
    /// [`ANONYMOUS`], and Kafka accepts none of them unless `super.users` has that.
    pub fn authenticates(&self) -> bool {
        let security = self
            .controller_listener_names
            .first()
            .and_then(|name| self.listener_security.get(name));
        security.is_some_and(ListenerSecurityKeys::authenticates)
    }

    /// The address of this node's controller listener for other nodes: `advertised.listeners`, otherwise
    /// `listeners`. An empty host stands for the address that they connected to.
    pub fn controller_endpoint(&self) -> &Endpoint {
        let name = &self.controller_listener_names[0];
        let endpoints = self.advertised_listeners.iter().chain(&self.listeners);
        endpoints
            .into_iter()
            .find(|listener| listener.name == *name)
            .expect("check_listeners found the first controller listener among listeners")
    }

    /// The value for `controller.quorum.bootstrap.servers` with which brokers find this node.
    pub fn bootstrap_server(&self) -> String {
        let endpoint = self.controller_endpoint();
        let host = if endpoint.is_wildcard() { "localhost" } else { &endpoint.host };
        join(host, endpoint.port)
    }
}

#[cfg(test)]
mod tests;
