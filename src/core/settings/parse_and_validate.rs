//! Converts the configured keys to [`Settings`]: parses each one, derives further values, and checks that
//! they are consistent.

use std::collections::BTreeMap;

use anyhow::{bail, ensure};

use super::listeners::HttpListener;
use super::listeners::join;
use super::suggestions::KafkaKeys;
use super::supported_keys::is_yakt_key;
use super::{Settings, formation_checks, https, listener_security, supported_keys};
use crate::base::ids::Endpoint;
use crate::base::text::input_grammar::parse_duration_ms;

/// With fewer heartbeats in a fetch timeout, a leader could lose its quorum by chance.
const HEARTBEATS_PER_FETCH_TIMEOUT: u64 = 3;

impl Settings {
    /// Parses and checks these keys, and derives further values.
    pub fn from_given(properties: BTreeMap<String, String>) -> anyhow::Result<Self> {
        let mut settings = Self::parse(properties)?;
        settings.check_consistency(true)?;
        settings.add_startup_notes(KafkaKeys::default());
        Ok(settings)
    }

    /// Parses each key, and derives further values.
    pub(super) fn parse(mut properties: BTreeMap<String, String>) -> anyhow::Result<Self> {
        // Java never reads YAKt's own keys, so their values can be UTF-8.
        for (_, value) in properties.iter_mut().filter(|(key, _)| is_yakt_key(key)) {
            if let Some(decoded_value) = formation_checks::redecode_as_utf_8(value) {
                *value = decoded_value;
            }
        }
        // For the same reason their times can have a unit.
        let is_own_time = |key: &str| is_yakt_key(key) && key.ends_with(".ms");
        for (_, value) in properties.iter_mut().filter(|(key, _)| is_own_time(key)) {
            if let Ok(ms) = parse_duration_ms(value) {
                *value = ms.to_string();
            }
        }
        let mut settings = Self { given: properties, ..Self::default() };
        let properties = settings.given.clone();
        if let Some(unknown_key) =
            properties.keys().find(|key| is_yakt_key(key) && supported_keys::find(key).is_none())
        {
            let known_keys: Vec<&str> = supported_keys::TABLE
                .iter()
                .map(|key| key.name)
                .filter(|key| is_yakt_key(key))
                .collect();
            let value = &properties[unknown_key];
            bail!(
                "{unknown_key}={value}: there is no such key; known are {}",
                known_keys.join(", ")
            );
        }
        if properties.contains_key("log.dirs") || properties.contains_key("log.dir") {
            settings.log_dirs.clear();
        }
        for key in supported_keys::TABLE {
            if let Some(value) = properties.get(key.name) {
                key.set(&mut settings, value).map_err(anyhow::Error::msg)?;
            }
        }
        settings.derive_defaults();
        Ok(settings)
    }

    /// Checks that the keys are consistent. Certificates and logins may be missing where the node does not connect.
    pub(super) fn check_consistency(&mut self, needs_security: bool) -> anyhow::Result<()> {
        self.check_node_id()?;
        self.check_listeners()?;
        self.remove_advertised_listeners_without_host()?;
        self.read_listener_security()
            .or_else(|error| if needs_security { Err(error) } else { Ok(()) })?;
        self.check_quorum()
    }

    /// Reads the security configuration of each listener.
    pub(super) fn read_listener_security(&mut self) -> anyhow::Result<()> {
        self.listener_security =
            listener_security::read_all_listeners(self).map_err(anyhow::Error::msg)?;
        self.yakt_http_tls = https::read_tls_keys(self).map_err(anyhow::Error::msg)?;
        self.http_mechanisms = https::read_mechanisms(self).map_err(anyhow::Error::msg)?;
        Ok(())
    }

    /// Derives values that are not set.
    fn derive_defaults(&mut self) {
        if !self.given.contains_key("metadata.log.dir") {
            self.metadata_log_dir.clone_from(&self.log_dirs[0]);
        }
        if !self.given.contains_key("yakt.http.writes") {
            let mut listeners = self.yakt_http_listeners.iter();
            self.yakt_http_writes =
                listeners.all(|listener| listener.is_tls || listener.is_loopback());
        }
        // A long election timeout allows a long heartbeat interval, but several heartbeats must fit into a
        // fetch timeout.
        let heartbeat_ms_max =
            self.controller_quorum_fetch_timeout_ms as u64 / HEARTBEATS_PER_FETCH_TIMEOUT;
        let heartbeat_ms_max = heartbeat_ms_max.max(Self::default().raft_heartbeat_ms);
        self.raft_heartbeat_ms = self.raft_heartbeat_ms.min(heartbeat_ms_max);
    }

    /// `KafkaConfig.validateValues`, 4.3.1, for a node that is only a controller.
    fn check_listeners(&self) -> anyhow::Result<()> {
        let names = &self.controller_listener_names;
        let first_name = &names[0];
        ensure!(
            self.listeners.iter().any(|listener| listener.name == *first_name),
            "controller.listener.names={}: its first name must be one of listeners",
            names.join(",")
        );
        let bound_listeners = self.listeners.iter().map(|listener| ("listeners", listener));
        let advertised_listeners = self.advertised_listeners.iter();
        for (key, listener) in bound_listeners
            .chain(advertised_listeners.map(|listener| ("advertised.listeners", listener)))
        {
            ensure!(
                names.contains(&listener.name),
                "{key}={}: a controller may only have listeners that controller.listener.names names",
                listener.name
            );
        }
        self.check_ports()
    }

    /// Such an entry only repeats its listener, so the node advertises what it would without it.
    fn remove_advertised_listeners_without_host(&mut self) -> anyhow::Result<()> {
        for entry in self.advertised_listeners.extract_if(.., |it| it.host.is_empty()) {
            ensure!(
                self.listeners.iter().any(|it| (&it.name, it.port) == (&entry.name, entry.port)),
                "advertised.listeners={}://:{}: it needs a host, because listeners has another port",
                entry.name,
                entry.port
            );
        }
        Ok(())
    }

    /// The listeners of `yakt.http.listeners`, then those of `yakt.http.metrics.listeners`.
    pub fn all_http_listeners(&self) -> impl Iterator<Item = &HttpListener> {
        self.yakt_http_listeners.iter().chain(&self.yakt_http_metrics_listeners)
    }

    /// A Kafka listener and an HTTP listener cannot have the same port.
    fn check_ports(&self) -> anyhow::Result<()> {
        let is_wildcard = |host: &str| matches!(host, "" | "0.0.0.0" | "::");
        for http in self.all_http_listeners().filter(|listener| listener.port != 0) {
            let overlaps = |listener: &&Endpoint| {
                let is_same_host = listener.host.eq_ignore_ascii_case(&http.host);
                listener.port == http.port
                    && (is_same_host || is_wildcard(&listener.host) || is_wildcard(&http.host))
            };
            if let Some(kafka) = self.listeners.iter().find(overlaps) {
                bail!(
                    "yakt.http.listeners={http}: {}://{} in listeners has the same port; give each one of its own",
                    kafka.name,
                    join(&kafka.host, kafka.port)
                );
            }
        }
        Ok(())
    }

    /// `KafkaConfig.validateValues`, 4.3.1.
    fn check_node_id(&self) -> anyhow::Result<()> {
        if let (Some(broker_id), Some(node_id)) =
            (self.given.get("broker.id"), self.given.get("node.id"))
        {
            ensure!(
                broker_id.trim() == node_id.trim(),
                "broker.id={broker_id}: it must be the same as node.id={node_id}"
            );
        }
        Ok(())
    }

    fn check_quorum(&self) -> anyhow::Result<()> {
        let voters = &self.controller_quorum_voters;
        if !voters.is_empty() && !voters.iter().any(|(id, ..)| *id == self.node_id) {
            bail!(
                "node.id={}: it must be one of controller.quorum.voters={}",
                self.node_id.0,
                self.given.get("controller.quorum.voters").map_or("", String::as_str)
            );
        }
        let timeout_ms_min = (HEARTBEATS_PER_FETCH_TIMEOUT * self.raft_heartbeat_ms) as i64;
        ensure!(
            self.controller_quorum_fetch_timeout_ms >= timeout_ms_min,
            "controller.quorum.fetch.timeout.ms={}: it must be at least {timeout_ms_min}, three heartbeats of the quorum",
            self.controller_quorum_fetch_timeout_ms
        );
        Ok(())
    }
}
