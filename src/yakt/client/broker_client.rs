//! Connections from a controller to brokers, over their client listeners.
//!
//! A controller uses the login in `yakt.moves.client.config`. Without that file it uses a PLAINTEXT listener, and at a broker
//! without one its own login (`security/own_logins.rs`). A registration only says which listeners have the protocol of a login,
//! so a broker cannot make the controller log in without TLS.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::ApiVersionsRequest;
use tokio::time::Instant;

use super::kafka_client::KafkaClient;
use super::login_backoff::{LoginBackoff, RefusedOwnLogin};
use super::properties_file::{client_security, hide_joined_secrets, read_properties};
use crate::security::{ConnectionSecurity, HandshakeRejection, RefusedCertificate};
use crate::system::environment::spawn_blocking;
use yakt_core::base::ids::security_protocol;
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::BrokerRegistration;
use yakt_core::observations::NodeObservations;
use yakt_core::records::BrokerEndpoint;
use yakt_core::settings::Settings;

/// The client configuration and its certificates are read again after this time.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);
/// Most listeners of one broker at which the controller tries its own login.
const OWN_LOGIN_LISTENERS_MAX: usize = 4;

/// Why there is no [`BrokerConnector`].
pub(crate) const NO_CONNECTIONS: &str = "yakt.moves.sizes is false";

/// Opens connections to brokers. Clones share the client configuration and the refusals, so a node has only one.
#[derive(Clone)]
pub struct BrokerConnector {
    settings: Arc<Settings>,
    /// For connections without a client configuration. They share its look-ups of names.
    plain_security: ConnectionSecurity,
    cached_security: Arc<Mutex<Option<(Instant, ConnectionSecurity)>>>,
    /// Empty with a client configuration.
    own_logins: Arc<[ConnectionSecurity]>,
    backoff: Arc<Mutex<LoginBackoff>>,
    /// Whether a listener that has refused the own login is tried again only after its pause.
    obeys_backoff: bool,
    /// Where `query_log_dirs` notes the faults that it sees.
    pub(super) observations: Option<(Arc<NodeObservations>, Arc<dyn Clock>)>,
}

/// A listener of a broker, and how the controller connects to it.
pub(crate) struct BrokerRoute<'a> {
    pub(crate) listener: &'a BrokerEndpoint,
    pub(crate) security: &'a ConnectionSecurity,
    pub(crate) is_own_login: bool,
}

impl BrokerConnector {
    /// `quorum_security` is that of the connections to other controllers. `None` if `yakt.moves.sizes` is false: then a
    /// controller connects to no broker.
    pub(crate) fn new(
        settings: &Arc<Settings>,
        quorum_security: &ConnectionSecurity,
    ) -> Option<Self> {
        let has_file = settings.yakt_moves_client_config.is_some();
        settings.yakt_moves_sizes.then(|| Self {
            settings: Arc::clone(settings),
            plain_security: ConnectionSecurity::none(),
            cached_security: Arc::default(),
            own_logins: if has_file { Arc::default() } else { quorum_security.own_logins().into() },
            backoff: Arc::default(),
            obeys_backoff: true,
            observations: None,
        })
    }

    /// For a command that asks the brokers as the node with these settings does. It has no own login if it cannot read the
    /// node's certificates.
    pub fn from_settings(settings: &Arc<Settings>) -> Option<Self> {
        let security = ConnectionSecurity::load(settings);
        Self::new(settings, &security.unwrap_or_else(|_| ConnectionSecurity::none()))
    }

    /// For requests on which records depend.
    pub(crate) fn without_backoff(self) -> Self {
        Self { obeys_backoff: false, ..self }
    }

    /// Has the client configuration read again, and a new token requested.
    pub(crate) fn discard_client_config(&self) {
        *lock(&self.cached_security) = None;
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

    /// Connects over the first of the [`routes`](Self::routes) that works. The error is the first refusal of the own
    /// login, or else that of the first route.
    pub(crate) async fn connect(
        &self,
        broker: &BrokerRegistration,
        security: &ConnectionSecurity,
    ) -> Result<KafkaClient> {
        let mut errors = Vec::new();
        for route in self.routes(&broker.end_points, security)? {
            let result = match route.is_own_login {
                true => self.try_own_login(broker, &route).await,
                false => route.connect().await,
            };
            match result {
                Ok(client) => return Ok(client),
                Err(error) => errors.push(error),
            }
        }
        let refusals = errors.iter().filter_map(|error| error.downcast_ref::<RefusedOwnLogin>());
        let is_final = refusals.clone().filter(|refusal| refusal.is_final).count() == errors.len();
        let refusal = refusals.cloned().map(|it| RefusedOwnLogin { is_final, ..it }).next();
        Err(refusal.map_or_else(|| errors.swap_remove(0), Into::into))
    }

    async fn try_own_login(
        &self,
        broker: &BrokerRegistration,
        route: &BrokerRoute<'_>,
    ) -> Result<KafkaClient> {
        let listener = (broker.id, route.listener.port);
        let refusal = lock(&self.backoff).standing_refusal(listener, broker.epoch, Instant::now());
        if let Some(refusal) = refusal.filter(|_| self.obeys_backoff) {
            return Err(refusal.into());
        }
        let cause = match route.connect().await {
            // With TLS 1.3, a client learns only at its first read that its certificate is refused.
            Ok(mut client) => {
                match client.send_without_decoding(0, &ApiVersionsRequest::default()).await {
                    Ok(_) => {
                        lock(&self.backoff).note_success(listener);
                        return Ok(client);
                    }
                    Err(error) if error.is::<io::Error>() => {
                        format!("{} refuses this node: {}", client.address, error.root_cause())
                    }
                    Err(error) => return Err(error),
                }
            }
            // An expired certificate is a fault of the broker, and the health must see its renewal soon.
            Err(error) if RefusedCertificate::is_expiry(&error) => return Err(error),
            Err(error) if error.is::<HandshakeRejection>() => format!("{error:#}"),
            Err(error) => return Err(error),
        };
        Err(lock(&self.backoff).note_refusal(listener, broker.epoch, cause, Instant::now()).into())
    }

    /// The ways to a broker with these listeners, in the order in which they are tried. There is at least one.
    pub(crate) fn routes<'a>(
        &'a self,
        listeners: &'a [BrokerEndpoint],
        security: &'a ConnectionSecurity,
    ) -> Result<Vec<BrokerRoute<'a>>> {
        if let Some(listener) = self.find_listeners(listeners, security).first() {
            return Ok(vec![BrokerRoute { listener, security, is_own_login: false }]);
        }
        let own_routes = self.own_logins.iter().flat_map(|security| {
            // Only the network protects a login without TLS, and a further listener is often on a public one.
            let count = if security.at("").tls.is_some() { usize::MAX } else { 1 };
            let listeners = self.find_listeners(listeners, security).into_iter().take(count);
            listeners.map(move |listener| BrokerRoute { listener, security, is_own_login: true })
        });
        let routes: Vec<_> = own_routes.take(OWN_LOGIN_LISTENERS_MAX).collect();
        ensure!(!routes.is_empty(), self.describe_missing_listener(security));
        Ok(routes)
    }

    /// The listeners with the protocol of this login: only the configured one, if there is one. That of
    /// `inter.broker.listener.name` comes first, if this node's configuration has the key.
    fn find_listeners<'a>(
        &self,
        listeners: &'a [BrokerEndpoint],
        security: &ConnectionSecurity,
    ) -> Vec<&'a BrokerEndpoint> {
        let (name, protocol) =
            (self.settings.yakt_moves_listener_name.as_deref(), protocol(security));
        let matching_listeners = listeners.iter().filter(|listener| {
            security_protocol(listener.security_protocol) == Some(protocol)
                && name.is_none_or(|name| listener.name.eq_ignore_ascii_case(name))
        });
        let mut matching_listeners: Vec<_> = matching_listeners.collect();
        let inter_broker_name = self.settings.given.get("inter.broker.listener.name");
        matching_listeners.sort_by_key(|listener| {
            !inter_broker_name.is_some_and(|name| listener.name.eq_ignore_ascii_case(name.trim()))
        });
        matching_listeners
    }

    fn describe_missing_listener(&self, security: &ConnectionSecurity) -> String {
        let logins = [security].into_iter().chain(&*self.own_logins);
        let protocols = Vec::from_iter(logins.map(protocol)).join(" or ");
        let name = self.settings.yakt_moves_listener_name.as_ref();
        let name_suffix = name.map(|name| format!(" named {name}")).unwrap_or_default();
        format!(
            "it has no {protocols} listener{name_suffix}; name a client configuration in yakt.moves.client.config"
        )
    }
}

impl BrokerRoute<'_> {
    async fn connect(&self) -> Result<KafkaClient> {
        KafkaClient::connect(self.security, &(self.listener.host.clone(), self.listener.port)).await
    }
}

fn protocol(security: &ConnectionSecurity) -> &'static str {
    let listener = security.at("");
    match (listener.sasl.is_some(), listener.tls.is_some()) {
        (false, false) => "PLAINTEXT",
        (false, true) => "SSL",
        (true, false) => "SASL_PLAINTEXT",
        (true, true) => "SASL_SSL",
    }
}

#[cfg(test)]
mod tests;
