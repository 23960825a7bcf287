//! Connections from a controller to brokers, over their client listeners.
//!
//! The security settings come from `yakt.moves.client.config`, never from a registration, so a broker cannot make the
//! controller log in without TLS.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::Instant;

use super::kafka_client::{KafkaClient, client_security, hide_joined_secrets, read_properties};
use crate::security::ConnectionSecurity;
use crate::system::environment::spawn_blocking;
use yakt_core::base::ids::security_protocol;
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Clock;
use yakt_core::observations::NodeObservations;
use yakt_core::records::BrokerEndpoint;
use yakt_core::settings::Settings;

/// The client configuration and its certificates are read again after this time.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);

/// Why there is no [`BrokerConnector`].
pub(crate) const NO_CONNECTIONS: &str = "yakt.moves.sizes is false";

/// Opens connections to brokers. Clones share the client configuration.
#[derive(Clone)]
pub(crate) struct BrokerConnector {
    settings: Arc<Settings>,
    /// For connections without a client configuration. They share its look-ups of names.
    plain_security: ConnectionSecurity,
    cached_security: Arc<Mutex<Option<(Instant, ConnectionSecurity)>>>,
    /// Where `query_log_dirs` notes the faults that it sees.
    pub(super) observations: Option<(Arc<NodeObservations>, Arc<dyn Clock>)>,
}

impl BrokerConnector {
    /// `None` if `yakt.moves.sizes` is false: then a controller connects to no broker.
    pub(crate) fn from_settings(settings: &Arc<Settings>) -> Option<Self> {
        let connector = Self {
            settings: Arc::clone(settings),
            plain_security: ConnectionSecurity::none(),
            cached_security: Arc::default(),
            observations: None,
        };
        settings.yakt_moves_sizes.then_some(connector)
    }

    /// Lets the health know what the requests for sizes show.
    pub(crate) fn with_observations(
        self,
        observations: &Arc<NodeObservations>,
        clock: &Arc<dyn Clock>,
    ) -> Self {
        Self { observations: Some((Arc::clone(observations), Arc::clone(clock))), ..self }
    }

    /// [`Self::security`] with an error that any client may read.
    pub(crate) async fn security_with_public_error(&self) -> Result<ConnectionSecurity> {
        self.security().await.ok().context(
            "the file of yakt.moves.client.config is missing or invalid; `yakt doctor` on the controller shows the reason",
        )
    }

    /// The security settings of the client configuration. The error can quote that file, so it is only for the log and `yakt doctor`.
    pub(crate) async fn security(&self) -> Result<ConnectionSecurity> {
        let Some(file) = self.settings.yakt_moves_client_config.clone() else {
            return Ok(self.plain_security.clone());
        };
        if let Some((_, cached_security)) =
            lock(&self.cached_security).clone().filter(|entry| entry.0.elapsed() < RELOAD_INTERVAL)
        {
            return Ok(cached_security);
        }
        let task = spawn_blocking(move || {
            let properties = read_properties(&file)?;
            let (listener, keys) = client_security(&properties)?;
            ConnectionSecurity::to_dial(listener, &keys)
                .map_err(|error| hide_joined_secrets(&properties, error))
        });
        let security = task.await?.context("yakt.moves.client.config")?;
        *lock(&self.cached_security) = Some((Instant::now(), security.clone()));
        Ok(security)
    }

    /// Connects to the listener of [`find_listener`](Self::find_listener).
    pub(crate) async fn connect(
        &self,
        listeners: &[BrokerEndpoint],
        security: &ConnectionSecurity,
    ) -> Result<KafkaClient> {
        let endpoint = self.find_listener(listeners, security)?;
        KafkaClient::connect(security, &(endpoint.host.clone(), endpoint.port)).await
    }

    /// The configured listener. Otherwise it is one with the protocol of the client configuration: that of
    /// `inter.broker.listener.name` if this node's configuration has the key, or else the first.
    pub(crate) fn find_listener<'a>(
        &self,
        listeners: &'a [BrokerEndpoint],
        security: &ConnectionSecurity,
    ) -> Result<&'a BrokerEndpoint> {
        let listener_security = security.at("");
        let protocol = match (listener_security.sasl.is_some(), listener_security.tls.is_some()) {
            (false, false) => "PLAINTEXT",
            (false, true) => "SSL",
            (true, false) => "SASL_PLAINTEXT",
            (true, true) => "SASL_SSL",
        };
        let name = self.settings.yakt_moves_listener_name.as_deref();
        let matching_listeners = listeners.iter().filter(|listener| {
            security_protocol(listener.security_protocol) == Some(protocol)
                && name.is_none_or(|name| listener.name.eq_ignore_ascii_case(name))
        });
        let inter_broker_name = self.settings.given.get("inter.broker.listener.name");
        let listener = matching_listeners.min_by_key(|listener| {
            !inter_broker_name.is_some_and(|name| listener.name.eq_ignore_ascii_case(name.trim()))
        });
        listener.with_context(|| {
            let name_suffix = name.map(|name| format!(" named {name}")).unwrap_or_default();
            format!("it has no {protocol} listener{name_suffix}; name a client configuration in yakt.moves.client.config")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inter_broker_listener_is_preferred_unless_one_is_configured() {
        let listeners = ["EXTERNAL", "INTERNAL", "ADMIN"].map(|name| BrokerEndpoint {
            name: name.into(),
            host: "broker".into(),
            port: 9092,
            security_protocol: 0,
        });
        for (inter_broker_name, configured_name, expected) in [
            (None, None, "EXTERNAL"),
            (Some("internal"), None, "INTERNAL"),
            (Some("INTERNAL"), Some("admin"), "ADMIN"),
        ] {
            let key = "inter.broker.listener.name".to_owned();
            let settings = Settings {
                given: inter_broker_name.map(|name| (key, name.to_owned())).into_iter().collect(),
                yakt_moves_listener_name: configured_name.map(str::to_owned),
                ..Settings::default()
            };
            let connector = BrokerConnector::from_settings(&Arc::new(settings)).unwrap();
            let listener = connector.find_listener(&listeners, &ConnectionSecurity::none());
            assert_eq!(listener.unwrap().name, expected);
        }
    }
}
