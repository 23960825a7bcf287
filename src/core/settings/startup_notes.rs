//! Notes for the log at start: unused keys, derived timeouts, and probable mistakes.

use super::listener_security::{self, ListenerSecurityKeys};
use super::per_listener_keys::PerListenerKeys;
use super::sasl::{JAAS, LoginCredentials, Mechanism, OutboundLogin, SaslKeys};
use super::suggestions::KafkaKeys;
use super::{ANONYMOUS, Settings, formation_checks, supported_keys};

impl Settings {
    pub(super) fn add_startup_notes(&mut self, kafka_keys: KafkaKeys<'_>) {
        if let Some(timeout) = self.given.get("controller.quorum.election.timeout.ms") {
            self.notes.push(format!(
                "controller.quorum.election.timeout.ms={timeout}: the leader sends a heartbeat \
                 every {} ms, and an election begins after {} ms without one",
                self.raft_heartbeat_ms, self.raft_election_max_ms
            ));
        } else if let Some(timeout) = self.given.get("controller.quorum.fetch.timeout.ms") {
            self.notes.push(format!(
                "controller.quorum.fetch.timeout.ms={timeout}: unlike in Kafka it does not delay \
                 elections, which begin after {} ms without a heartbeat; see \
                 controller.quorum.election.timeout.ms",
                self.raft_election_max_ms
            ));
        }
        if self.broker_heartbeat_interval_ms > self.broker_session_timeout_ms / 2 {
            self.notes.push(format!(
                "broker.heartbeat.interval.ms={} should be at most half of broker.session.timeout.ms={}",
                self.broker_heartbeat_interval_ms, self.broker_session_timeout_ms
            ));
        }
        if let (Some(log_dir), Some(log_dirs)) =
            (self.given.get("log.dir"), self.given.get("log.dirs"))
            && log_dir.trim() != log_dirs.trim()
        {
            self.notes.push(format!(
                "log.dir={log_dir} has no effect, because log.dirs={log_dirs} takes precedence"
            ));
        }
        self.notes.extend(self.notes_on_authorization());
        self.notes.extend(self.note_on_encoding());
        self.notes.extend(self.note_on_quota_callback());
        let uppercase_notes: Vec<String> = self.notes_on_uppercase_listeners().collect();
        self.notes.extend(uppercase_notes);
        let unused_keys =
            self.given.keys().map(String::as_str).filter(|key| kafka_keys.contains(key));
        let is_used = |key: &&str| {
            supported_keys::find(key).is_some()
                || listener_security::is_key_used(&self.listener_security, key)
                || self.is_https_key(key)
        };
        let unused_keys: Vec<&str> = unused_keys.filter(|key| !is_used(key)).collect();
        if !unused_keys.is_empty() {
            self.notes.push(format!(
                "ignored, except when configurations are described or checked: {}",
                unused_keys.join(", ")
            ));
        }
        self.notes
            .extend(self.listener_security.values().flat_map(ListenerSecurityKeys::notes).cloned());
        let https_notes = self.yakt_http_tls.iter().flat_map(|tls| &tls.notes);
        let new_notes = https_notes.filter(|note| !self.notes.contains(note)).cloned();
        self.notes.extend(new_notes.collect::<Vec<_>>());
        self.notes.extend(formation_checks::unknown_keys_message(&self.given, kafka_keys));
    }

    fn note_on_quota_callback(&self) -> Option<String> {
        match self.given.get("client.quota.callback.class")?.trim() {
            // Strimzi writes its plug-in to the files of controllers, too. It limits only requests to brokers.
            "" | "io.strimzi.kafka.quotas.StaticQuotaCallback" => None,
            class => Some(format!(
                "client.quota.callback.class={class} is ignored, since YAKt cannot run Java classes. Brokers can keep it. \
                 Controllers apply the controller_mutation_rate that kafka-configs has set"
            )),
        }
    }

    /// Names the keys whose values look like UTF-8. The values may be secret.
    fn note_on_encoding(&self) -> Option<String> {
        let misdecoded_keys = self
            .given
            .iter()
            .filter(|(_, value)| formation_checks::redecode_as_utf_8(value).is_some());
        let keys: Vec<&str> = misdecoded_keys.map(|(key, _)| key.as_str()).collect();
        (!keys.is_empty()).then(|| {
            format!(
                "saved as UTF-8, but read as ISO-8859-1, as by Kafka: {}. Write a character such as ü as \\u00fc",
                keys.join(", ")
            )
        })
    }

    /// Why this node refuses all brokers, if `super.users` contains none. An ACL could allow them, but ACLs
    /// are unknown before a leader is elected.
    pub fn refuses_all_brokers(&self) -> Option<String> {
        if !self.authorizer_is_set || self.authenticates() || self.super_users.contains(ANONYMOUS) {
            return None;
        }
        let names = &self.controller_listener_names;
        let users: Vec<&str> = self.super_users.iter().map(String::as_str).collect();
        Some(format!(
            "listener {} has no authentication, so that brokers and administrators who connect to it are {ANONYMOUS}, which \
             is not in super.users: they are refused, as by Apache Kafka. Set super.users={}, or authenticate them by SASL or \
             client certificates",
            names.first().map_or("CONTROLLER", String::as_str),
            [&users[..], &[ANONYMOUS]].concat().join(";")
        ))
    }

    pub(super) fn notes_on_authorization(&self) -> Vec<String> {
        if !self.authorizer_is_set {
            return Vec::new();
        }
        let mut notes: Vec<String> = self.refuses_all_brokers().into_iter().collect();
        let unauthenticated_listener =
            self.listener_security.iter().find(|(_, keys)| !keys.authenticates());
        match unauthenticated_listener {
            Some((unauthenticated_listener, _)) if self.super_users.contains(ANONYMOUS) => notes.push(format!(
                "listener {unauthenticated_listener} has no authentication, and {ANONYMOUS} is in super.users: anyone who reaches the port has full \
                 access. Restrict it by a firewall, or authenticate brokers and controllers by SASL or client certificates"
            )),
            Some((unauthenticated_listener, _)) if notes.is_empty() => notes.push(format!(
                "listener {unauthenticated_listener} has no authentication, and {ANONYMOUS} is not in super.users: brokers and controllers that \
                 still connect to it are refused. Add {ANONYMOUS} to super.users until none does"
            )),
            _ => {}
        }
        if let Some(LoginCredentials { username, .. }) = self.outbound_credentials()
            && !self.super_users.contains(&format!("User:{username}"))
        {
            notes.push(format!(
                "User:{username}, with which this node logs in to other controllers, is not in \
                 super.users: controllers accept it from each other, but `yakt` commands that \
                 log in with this configuration are refused. Add User:{username} to super.users"
            ));
        }
        let is_invalid = |user: &&String| !user.contains(':') || user.contains(",User:");
        notes.extend(self.super_users.iter().filter(is_invalid).map(|user| {
            format!("super.users has the invalid entry {user}: it must be User:name;User:name;...")
        }));
        notes
    }

    /// The user and password with which this node logs in to other controllers, if it uses one.
    fn outbound_credentials(&self) -> Option<&LoginCredentials> {
        let security = self.listener_security.get(self.controller_listener_names.first()?)?;
        match security.sasl.as_ref()?.outbound.as_ref()? {
            OutboundLogin::Password(_, login) => Some(login),
            OutboundLogin::Token(_) => None,
        }
    }

    /// Whether this node logs in to other controllers by a password that the cluster may have, too.
    pub fn logs_in_by_scram(&self) -> bool {
        let security = self
            .controller_listener_names
            .first()
            .and_then(|name| self.listener_security.get(name));
        security.and_then(|keys| keys.sasl.as_ref()).is_some_and(SaslKeys::logs_in_by_scram)
    }

    /// The `sasl.jaas.config` in which controllers log in to each other as this user, and its value.
    pub fn own_login_of(
        &self,
        user: &str,
        mechanism: Mechanism,
    ) -> Option<(String, &LoginCredentials)> {
        self.listener_security.iter().find_map(|(listener, keys)| {
            let credentials = keys.sasl.as_ref()?.of(mechanism)?.own.as_ref()?;
            let key = PerListenerKeys::new(&self.given, listener).name_of(mechanism.name(), JAAS);
            (credentials.username == user).then_some((key, credentials))
        })
    }

    /// Keys for one listener that name it in capitals: Kafka ignores them.
    fn notes_on_uppercase_listeners(&self) -> impl Iterator<Item = String> {
        self.given.keys().filter_map(|key| {
            let (name, key_suffix) = key.strip_prefix("listener.name.")?.split_once('.')?;
            let lowercase_name = name.to_lowercase();
            let is_ignored = name != lowercase_name && self.listener_security.contains_key(&name.to_uppercase());
            is_ignored.then(|| {
                format!("{key} has no effect: the listener must be in lower case, listener.name.{lowercase_name}.{key_suffix}")
            })
        })
    }
}
