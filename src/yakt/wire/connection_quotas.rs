//! Kafka's connection quotas, from the file and from the dynamic configuration (`ConnectionQuotas`, 4.4.0).
//!
//! Unlike in Kafka, they apply only to clients, so that a default that is meant for brokers can neither refuse nor delay
//! brokers or controllers. `connection_admission.rs` decides when a connection is a client's. At a limit for the node or a
//! listener the longest idle client is closed; at the limit for an address the new connection is.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::{self, Instant};

use super::connection_limits::{
    ConnectionLimits, ConnectionOrigin, ConnectionPermit, ConnectionRegistry,
};
use super::context::WireContext;
use crate::controller::BoxedFuture;
use crate::controller::read_context::view;
use crate::security::name_resolver::NameResolver;
use yakt_core::api::describe_configs::effective_layers;
use yakt_core::base::locks::lock;
use yakt_core::rules::Caller;
use yakt_core::rules::configs::ConfigLayers;
use yakt_core::rules::configs::config_keys::TOPIC;
use yakt_core::settings::listeners::parse_connection_overrides;

/// A change of the configuration applies within this time.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The window of `max.connection.creation.rate`.
const RATE_WINDOW: Duration = Duration::from_secs(1);
/// Longest wait for one host name of `max.connections.per.ip.overrides`. A resolver waits 5 s for each name server that is
/// down.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// A name that did not resolve is looked up again after this time.
const LOOKUP_RETRY_DELAY: Duration = Duration::from_secs(10);
/// Most quotas that are remembered as logged.
const LOGGED_QUOTAS_MAX: usize = 1_000;

const MAX_CONNECTIONS: &str = "max.connections";
const CREATION_RATE: &str = "max.connection.creation.rate";
const PER_ADDRESS: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";

/// The quotas in effect. `None`: no limit.
#[derive(Debug, Default)]
struct ConnectionQuotas {
    /// A dynamic `max.connections`, or the clients' part of that in the file, whichever is less.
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

    /// New connections per second on this listener.
    fn creation_rate(&self, listener: &str) -> Option<usize> {
        self.listener_quotas(listener).max_creation_rate
    }

    fn listener_quotas(&self, name: &str) -> ListenerQuotas {
        self.listeners.get(name).copied().unwrap_or_default()
    }
}

/// A quota that is reached: its key, without the prefix of a listener, and its value.
pub(super) type ReachedQuota = (&'static str, usize);

/// Applies the quotas to the clients of all listeners.
pub(super) struct QuotaEnforcer {
    registry: Arc<ConnectionRegistry>,
    /// Locked while a client is counted, so that two cannot take the last place.
    quotas: Mutex<ConnectionQuotas>,
    /// By listener. Clients wait for the lock in the order of their arrival.
    rate_limiters: BTreeMap<Arc<str>, tokio::sync::Mutex<CreationRateLimiter>>,
    logged_quotas: Mutex<BTreeSet<ReachedQuota>>,
}

impl QuotaEnforcer {
    /// No quota applies until [`refresh_quotas`] runs.
    pub(super) fn new(
        registry: Arc<ConnectionRegistry>,
        listeners: impl Iterator<Item = Arc<str>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            registry,
            quotas: Mutex::default(),
            rate_limiters: listeners.map(|name| (name, tokio::sync::Mutex::default())).collect(),
            logged_quotas: Mutex::default(),
        })
    }

    /// Counts a connection as a client's, and closes the clients that are in its way. Fails at the limit for its address.
    pub(super) fn count_client(
        &self,
        origin: &ConnectionOrigin,
        permit: &ConnectionPermit,
    ) -> Result<(), ReachedQuota> {
        let quotas = lock(&self.quotas);
        let per_address = match quotas.address_overrides.get(&origin.address) {
            Some(limit) => Some((OVERRIDES, *limit)),
            None => quotas.max_per_address.map(|limit| (PER_ADDRESS, limit)),
        };
        if let Some((key, limit)) = per_address
            && self.registry.count_clients(|other| other.address == origin.address) >= limit
        {
            return Err((key, limit));
        }
        let evict_if_full =
            |limit: Option<usize>, is_counted: &dyn Fn(&ConnectionOrigin) -> bool| {
                if let Some(limit) = limit
                    && self.registry.count_clients(is_counted) >= limit
                {
                    self.registry.evict_client(is_counted);
                    self.log_once(
                        (MAX_CONNECTIONS, limit),
                        origin,
                        "replaces the longest idle one",
                    );
                }
            };
        evict_if_full(quotas.listener_quotas(&origin.listener).max_connections, &|other| {
            other.listener == origin.listener
        });
        evict_if_full(quotas.max_connections, &|_| true);
        permit.set_origin(origin.clone());
        Ok(())
    }

    /// What a new client has to wait for, if its listener has a creation rate.
    pub(super) fn wait_for_creation_rate(
        self: &Arc<Self>,
        origin: &ConnectionOrigin,
    ) -> Option<BoxedFuture<()>> {
        lock(&self.quotas).creation_rate(&origin.listener)?;
        let (enforcer, origin) = (Arc::clone(self), origin.clone());
        Some(Box::pin(async move {
            let Some(limiter) = enforcer.rate_limiters.get(&origin.listener) else { return };
            let mut limiter = limiter.lock().await;
            // The rate may have changed meanwhile.
            let Some(rate) = lock(&enforcer.quotas).creation_rate(&origin.listener) else { return };
            if limiter.delay(rate).is_some() {
                enforcer.log_once((CREATION_RATE, rate), &origin, "is delayed");
            }
            limiter.acquire(rate).await;
        }))
    }

    /// Logs the first client that a quota with this value affects.
    pub(super) fn log_once(&self, quota: ReachedQuota, origin: &ConnectionOrigin, effect: &str) {
        let mut logged_quotas = lock(&self.logged_quotas);
        if logged_quotas.len() >= LOGGED_QUOTAS_MAX {
            logged_quotas.clear();
        }
        if logged_quotas.insert(quota) {
            let ((key, limit), ConnectionOrigin { listener, address }) = (quota, origin);
            tracing::warn!(
                "a client at {address} by listener {listener} {effect}, because the connection quota {key} \
                 allows {limit}. Further clients at this quota are not logged"
            );
        }
    }
}

/// Counts the clients that a listener has admitted within a second.
#[derive(Default)]
struct CreationRateLimiter {
    window_start: Option<Instant>,
    accepted_count: usize,
}

impl CreationRateLimiter {
    /// The time until the next window, if this one is full.
    fn delay(&self, rate: usize) -> Option<Duration> {
        self.remaining_time().filter(|_| self.accepted_count >= rate)
    }

    fn remaining_time(&self) -> Option<Duration> {
        RATE_WINDOW.checked_sub(self.window_start?.elapsed())
    }

    /// Counts a connection. If it exceeds the rate, waits for the next window: at most a second, as in Kafka.
    async fn acquire(&mut self, rate: usize) {
        let delay = self.delay(rate);
        if let Some(delay) = delay {
            time::sleep(delay).await;
        }
        if delay.is_some() || self.remaining_time().is_none() {
            *self = Self { window_start: Some(Instant::now()), accepted_count: 0 };
        }
        self.accepted_count = self.accepted_count.saturating_add(1);
    }
}

/// Keeps the quotas current until the node stops, and logs the dynamic keys of this node that have no effect.
pub(super) async fn refresh_quotas(context: WireContext, enforcer: Arc<QuotaEnforcer>) {
    let settings = &context.settings;
    let caller = Caller::internal();
    let max_clients_in_file = usize::try_from(settings.max_connections)
        .ok()
        .filter(|_| settings.max_connections < i32::MAX)
        .map(|total| ConnectionLimits::within(total).clients);
    let mut overrides = AddressOverrides::default();
    let mut logged_keys = String::new();
    loop {
        let (quotas, overrides_text, ignored_key_list) = {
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
        overrides.update(overrides_text).await;
        *lock(&enforcer.quotas) = ConnectionQuotas {
            max_connections: quotas.max_connections.into_iter().chain(max_clients_in_file).min(),
            address_overrides: overrides.limits.clone(),
            ..quotas
        };
        if ignored_key_list != logged_keys && !ignored_key_list.is_empty() {
            tracing::warn!(
                "dynamic configuration that has no effect on this controller: {ignored_key_list}"
            );
        }
        logged_keys = ignored_key_list;
        time::sleep(REFRESH_INTERVAL).await;
    }
}

/// A host of `max.connections.per.ip.overrides`, and its limit.
type HostLimit = (String, usize);
/// The limits of the hosts that were resolved, by address, and the other hosts.
type ResolvedHosts = (BTreeMap<IpAddr, usize>, Vec<HostLimit>);

/// The limits of `max.connections.per.ip.overrides` by address. A name keeps its first addresses, as in Kafka.
#[derive(Default)]
struct AddressOverrides {
    text: String,
    limits: BTreeMap<IpAddr, usize>,
    resolver: NameResolver,
    /// The next attempt for the names that did not resolve. It is aborted when it is dropped.
    retry: JoinSet<ResolvedHosts>,
}

impl AddressOverrides {
    /// Resolves a new value. For an unchanged one, takes what the last attempt has resolved.
    async fn update(&mut self, text: String) {
        let (limits, unresolved_hosts) = if text == self.text {
            let Some(Ok(resolved_hosts)) = self.retry.try_join_next() else { return };
            resolved_hosts
        } else {
            let entries = parse_connection_overrides(&text).unwrap_or_else(|reason| {
                tracing::warn!("{OVERRIDES} is ignored: {reason}");
                Vec::new()
            });
            let hosts = entries.into_iter().map(|(host, limit)| (host.to_owned(), limit)).collect();
            let (limits, unresolved_hosts) = resolve_hosts(&self.resolver, hosts).await;
            for (host, _) in &unresolved_hosts {
                tracing::warn!("{OVERRIDES} is ignored for {host}: the name does not resolve");
            }
            *self = Self { text, resolver: self.resolver.clone(), ..Self::default() };
            (limits, unresolved_hosts)
        };
        self.limits.extend(limits);
        if !unresolved_hosts.is_empty() {
            let resolver = self.resolver.clone();
            self.retry.spawn(async move {
                time::sleep(LOOKUP_RETRY_DELAY).await;
                resolve_hosts(&resolver, unresolved_hosts).await
            });
        }
    }
}

async fn resolve_hosts(resolver: &NameResolver, hosts: Vec<HostLimit>) -> ResolvedHosts {
    let mut lookups = Vec::new();
    for (host, _) in &hosts {
        lookups.push(resolver.resolve(host, 0, LOOKUP_TIMEOUT));
    }
    let (mut limits, mut unresolved_hosts) = ResolvedHosts::default();
    for (result, (host, limit)) in join_all(lookups).await.into_iter().zip(hosts) {
        match result {
            Ok(addresses) => {
                limits.extend(addresses.iter().map(|address| (address.ip().to_canonical(), limit)))
            }
            Err(_) => unresolved_hosts.push((host, limit)),
        }
    }
    (limits, unresolved_hosts)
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
            limiter.acquire(2).await;
        }
        assert!(start.elapsed() >= RATE_WINDOW);
    }
}
