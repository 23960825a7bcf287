//! Kafka's connection quotas, from the file and from the dynamic configuration (`ConnectionQuotas`, 4.4.0).
//!
//! Unlike in Kafka, only connections of clients count, so that a default that is meant for brokers cannot disconnect
//! brokers or controllers. At a limit for the node or a listener the longest idle client is closed; at the limit for an
//! address the new connection is.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::sync::watch;
use tokio::time::{self, Instant};

use super::connection_limits::{ConnectionOrigin, ConnectionRegistry};
use super::context::WireContext;
use crate::api::describe_configs::effective_layers;
use crate::controller::read_context::view;
use crate::rules::Caller;
use crate::rules::config_keys::TOPIC;
use crate::rules::configs::ConfigLayers;
use crate::settings::listeners::parse_connection_overrides;

/// A change of the configuration applies within this time.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The window of `max.connection.creation.rate`.
const RATE_WINDOW: Duration = Duration::from_secs(1);
/// Longest wait for one host name of `max.connections.per.ip.overrides`.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

const MAX_CONNECTIONS: &str = "max.connections";
const CREATION_RATE: &str = "max.connection.creation.rate";
const PER_ADDRESS: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";

/// The quotas in effect. `None`: no limit.
#[derive(Debug, Default)]
pub(super) struct ConnectionQuotas {
    /// A dynamic `max.connections`. That of the file is divided among the classes at the start.
    max_connections: Option<usize>,
    max_per_address: Option<usize>,
    address_overrides: BTreeMap<IpAddr, usize>,
    listeners: BTreeMap<String, ListenerQuotas>,
}

#[derive(Clone, Copy, Debug, Default)]
struct ListenerQuotas {
    max_connections: Option<usize>,
    max_creation_rate: Option<usize>,
}

impl ConnectionQuotas {
    /// The quotas of these listeners, without the overrides.
    fn new<'a>(layers: &ConfigLayers<'_>, listeners: impl Iterator<Item = &'a str>) -> Self {
        let parse =
            |text: &str| text.trim().parse().ok().filter(|limit| *limit < i32::MAX as usize);
        let limit = |key: &str| parse(&layers.broker(key)?);
        let listener_quotas = |name: &str| {
            let listener_limit =
                |key| limit(&format!("listener.name.{}.{key}", name.to_lowercase()));
            let max_creation_rate =
                limit(CREATION_RATE).into_iter().chain(listener_limit(CREATION_RATE)).min();
            (
                name.to_owned(),
                ListenerQuotas {
                    max_connections: listener_limit(MAX_CONNECTIONS),
                    max_creation_rate,
                },
            )
        };
        let dynamic =
            layers.node.get(MAX_CONNECTIONS).or_else(|| layers.cluster.get(MAX_CONNECTIONS));
        Self {
            max_connections: dynamic.and_then(|text| parse(text)),
            max_per_address: limit(PER_ADDRESS),
            address_overrides: BTreeMap::new(),
            listeners: listeners.map(listener_quotas).collect(),
        }
    }

    /// Whether a new connection is accepted. If so, closes the clients that are in its way.
    pub(super) fn admit_connection(
        &self,
        origin: &ConnectionOrigin,
        registry: &ConnectionRegistry,
    ) -> bool {
        let per_address =
            self.address_overrides.get(&origin.address).copied().or(self.max_per_address);
        if per_address.is_some_and(|limit| {
            registry.count_clients(|other_origin| other_origin.address == origin.address) >= limit
        }) {
            return false;
        }
        let evict_if_full =
            |limit: Option<usize>, is_counted: &dyn Fn(&ConnectionOrigin) -> bool| {
                if limit.is_some_and(|limit| registry.count_clients(is_counted) >= limit) {
                    registry.evict_client(is_counted);
                }
            };
        evict_if_full(self.listener_quotas(&origin.listener).max_connections, &|other| {
            other.listener == origin.listener
        });
        evict_if_full(self.max_connections, &|_| true);
        true
    }

    /// New connections per second on this listener.
    pub(super) fn creation_rate(&self, listener: &str) -> Option<usize> {
        self.listener_quotas(listener).max_creation_rate
    }

    fn listener_quotas(&self, name: &str) -> ListenerQuotas {
        self.listeners.get(name).copied().unwrap_or_default()
    }
}

/// Counts the connections that a listener has accepted within a second.
#[derive(Default)]
pub(super) struct CreationRateLimiter {
    window_start: Option<Instant>,
    accepted_count: usize,
}

impl CreationRateLimiter {
    /// Counts a connection. If it exceeds the rate, waits for the next window: at most a second, as in Kafka.
    pub(super) async fn acquire(&mut self, rate: Option<usize>) {
        let Some(rate) = rate else { return };
        let remaining_time =
            self.window_start.and_then(|start| RATE_WINDOW.checked_sub(start.elapsed()));
        if remaining_time.is_none() || self.accepted_count >= rate {
            time::sleep(remaining_time.unwrap_or_default()).await;
            *self = Self { window_start: Some(Instant::now()), accepted_count: 0 };
        }
        self.accepted_count = self.accepted_count.saturating_add(1);
    }
}

/// Publishes the quotas until the node stops, and logs the dynamic keys of this node that have no effect.
pub(super) async fn refresh_quotas(context: WireContext, sender: watch::Sender<ConnectionQuotas>) {
    let settings = &context.settings;
    let caller = Caller::internal();
    let mut resolved_overrides = (String::new(), BTreeMap::new());
    let mut logged_keys = String::new();
    loop {
        let (quotas, overrides, ignored_key_list) = {
            let published_state = Arc::clone(&context.published.borrow());
            let view = view(&published_state, settings, &caller, 0);
            let layers = effective_layers(&view);
            let listeners = settings.listeners.iter().map(|listener| listener.name.as_str());
            let overrides = layers.broker(OVERRIDES).unwrap_or_default().into_owned();
            (
                ConnectionQuotas::new(&layers, listeners),
                overrides,
                ignored_keys(&ConfigLayers::of(&view)),
            )
        };
        if overrides != resolved_overrides.0 {
            let addresses = resolve_overrides(&overrides).await;
            resolved_overrides = (overrides, addresses);
        }
        sender.send_replace(ConnectionQuotas {
            address_overrides: resolved_overrides.1.clone(),
            ..quotas
        });
        if ignored_key_list != logged_keys && !ignored_key_list.is_empty() {
            tracing::warn!(
                "dynamic configuration that has no effect on this controller: {ignored_key_list}"
            );
        }
        logged_keys = ignored_key_list;
        time::sleep(REFRESH_INTERVAL).await;
    }
}

/// The limits of `max.connections.per.ip.overrides` by address. Names are resolved once, as in Kafka.
async fn resolve_overrides(overrides: &str) -> BTreeMap<IpAddr, usize> {
    let mut by_address = BTreeMap::new();
    let entries = parse_connection_overrides(overrides).unwrap_or_else(|reason| {
        tracing::warn!("{OVERRIDES} is ignored: {reason}");
        Vec::new()
    });
    for (host, limit) in entries {
        match time::timeout(LOOKUP_TIMEOUT, lookup_host((host, 0))).await {
            Ok(Ok(addresses)) => {
                by_address.extend(addresses.map(|address| (address.ip().to_canonical(), limit)))
            }
            _ => tracing::warn!("{OVERRIDES} is ignored for {host}: the name does not resolve"),
        }
    }
    by_address
}

/// The keys in the dynamic configuration of this node that it does not apply. It applies connection quotas,
/// certificates, and defaults of topics.
fn ignored_keys(layers: &ConfigLayers<'_>) -> String {
    let is_applied = |key: &str| {
        let listener_key =
            key.strip_prefix("listener.name.").and_then(|key_suffix| key_suffix.split_once('.'));
        match listener_key {
            Some((_, key)) => {
                [MAX_CONNECTIONS, CREATION_RATE].contains(&key)
                    || key.starts_with("ssl.") && key != "ssl.client.auth"
            }
            None => {
                [MAX_CONNECTIONS, CREATION_RATE, PER_ADDRESS, OVERRIDES].contains(&key)
                    || TOPIC
                        .iter()
                        .flat_map(|config_key| config_key.behind)
                        .any(|synonym| synonym.name == key)
            }
        }
    };
    layers.node.keys().copied().filter(|key| !is_applied(key)).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dynamic_quotas_override_static_config() {
        let layers = ConfigLayers {
            node: [(PER_ADDRESS, "3"), ("listener.name.admin.max.connection.creation.rate", "5")]
                .into(),
            cluster: [(MAX_CONNECTIONS, "40"), (PER_ADDRESS, "30")].into(),
            given: [(CREATION_RATE, "9"), ("listener.name.admin.max.connections", "7")].into(),
            ..ConfigLayers::default()
        };
        let quotas = ConnectionQuotas::new(&layers, ["CONTROLLER", "ADMIN"].into_iter());
        assert_eq!((quotas.max_connections, quotas.max_per_address), (Some(40), Some(3)));
        assert_eq!(
            ["CONTROLLER", "ADMIN"].map(|listener| quotas.creation_rate(listener)),
            [Some(9), Some(5)]
        );
        assert_eq!(
            ["CONTROLLER", "ADMIN"]
                .map(|listener| quotas.listener_quotas(listener).max_connections),
            [None, Some(7)]
        );
        let defaults = ConnectionQuotas::new(&ConfigLayers::default(), ["ADMIN"].into_iter());
        assert_eq!(
            (defaults.max_connections, defaults.max_per_address, defaults.creation_rate("ADMIN")),
            (None, None, None)
        );
    }

    #[test]
    fn ignored_dynamic_keys_are_listed() {
        let keys = [
            "num.io.threads",
            "listener.name.a.ssl.client.auth",
            "listener.name.a.ssl.keystore.location",
            "listener.name.a.max.connections",
            "log.retention.ms",
            PER_ADDRESS,
        ];
        let layers = ConfigLayers { node: keys.map(|key| (key, "1")).into(), ..Default::default() };
        assert_eq!(ignored_keys(&layers), "listener.name.a.ssl.client.auth, num.io.threads");
    }

    #[tokio::test]
    async fn connection_beyond_the_rate_waits_for_the_next_window() {
        let mut limiter = CreationRateLimiter::default();
        let start = Instant::now();
        for _ in 0..3 {
            limiter.acquire(Some(2)).await;
        }
        assert!(start.elapsed() >= RATE_WINDOW);
    }
}
