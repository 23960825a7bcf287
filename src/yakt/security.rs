//! TLS and logins for sockets, on both sides of a connection.
//!
//! One listener serves brokers, clients and the other controllers. So this node uses the same settings to
//! connect to other controllers ([`ConnectionSecurity::connect`]).

pub(crate) mod tls;
pub(crate) mod sasl;

mod bearer_tokens;
mod peer_public_keys;
mod dial;
pub(crate) mod operator_token;
pub(crate) mod own_listener;
mod own_certificate;
mod own_logins;
pub(crate) mod http_exchange;
pub(crate) mod identity_provider;
mod login_token;
pub(crate) mod name_resolver;
mod source_address;
mod tcp_connect;
mod tls_errors;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio_rustls::TlsAcceptor;

use crate::security::sasl::SigningKeys;
use crate::security::tls::{StoreEvent, Tls, TlsUse};
use crate::system::environment::TcpStream;
use crate::system::sockets::ConnectionStream;
pub use bearer_tokens::TokenValidator;
pub(crate) use dial::{HandshakeRejection, HandshakeTimeout, RefusedCertificate, Unreachable};
pub(crate) use login_token::LoginTokenSource;
use name_resolver::NameResolver;
pub(crate) use peer_public_keys::ClientKey;
use peer_public_keys::PeerKeyCache;
pub(crate) use tls_errors::describe_tls_error;
use yakt_core::base::ids::{Endpoint, Millis};
use yakt_core::base::metrics::RaftChannelMetrics;
use yakt_core::observations::node_findings::NodeFindings;
use yakt_core::settings::per_listener_keys::PerListenerKeys;
use yakt_core::settings::sasl::oauth::OauthKeys;
use yakt_core::settings::sasl::{Mechanism, OutboundLogin, SaslKeys};
use yakt_core::settings::tls::TlsKeys;
use yakt_core::settings::{Settings, listener_security};

/// The security of all listeners of this node. Clones share it.
#[derive(Clone)]
pub struct ConnectionSecurity(Arc<ConnectionSecurityInner>);

struct ConnectionSecurityInner {
    listeners: BTreeMap<String, ListenerSecurity>,
    /// The certificates for HTTPS.
    https_tls: Option<Tls>,
    /// The listener whose settings are used to connect to others, unless theirs are known.
    default_listener: String,
    /// The host from which connections to others should come, if that matters.
    own_host: Option<String>,
    channel_metrics: Arc<RaftChannelMetrics>,
    findings: NodeFindings,
    name_resolver: NameResolver,
    /// The public keys of other controllers.
    peer_keys: PeerKeyCache,
}

/// Certificates and logins must not appear in logs.
impl fmt::Debug for ConnectionSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.listeners.keys()).finish()
    }
}

/// The security of one listener.
#[derive(Clone, Default)]
pub struct ListenerSecurity {
    /// Whether clients can authenticate here.
    pub authenticates: bool,
    /// Certificates, if it uses TLS.
    pub tls: Option<Tls>,
    /// SASL, if it requires a login.
    pub sasl: Option<Arc<SaslKeys>>,
    /// The keys of the identity provider, if it accepts tokens.
    pub signing_keys: Option<Arc<SigningKeys>>,
    /// This node's own token, if it logs in with one.
    pub tokens: Option<Arc<LoginTokenSource>>,
    /// Validates tokens of HTTP clients.
    pub token_validator: TokenValidator,
}

/// When the certificate of a listener ceases to be accepted.
pub(crate) struct CertificateExpiry<'a> {
    pub(crate) ends_at: Millis,
    pub(crate) listener: &'a str,
    /// The subject of the authority that expires then; `None`: the certificate itself does.
    pub(crate) authority: Option<String>,
}

/// An issuer whose tokens a listener accepts.
pub struct TokenIssuer {
    /// The rules for its tokens.
    pub rule: OauthKeys,
    /// Where its signing keys are stored.
    pub keys: Arc<SigningKeys>,
    /// This node's own token, if it has one for the same listener.
    pub own: Option<Arc<LoginTokenSource>>,
}

impl ConnectionSecurity {
    /// Reads the certificates of all listeners. Errors are messages for the operator.
    pub fn load(settings: &Settings) -> Result<Self> {
        let default_listener =
            settings.controller_listener_names.first().cloned().unwrap_or_default();
        let load = |(name, keys): (&String, &listener_security::ListenerSecurityKeys)| {
            let security =
                ListenerSecurity::load(keys, |tls| TlsUse::of(tls, *name == default_listener));
            Ok((name.clone(), security.with_context(|| format!("listener {name}"))?))
        };
        let listeners = settings.listener_security.iter().map(load).collect::<Result<_>>()?;
        let https = settings.yakt_http_tls.as_ref();
        let https = https
            .map(|keys| Tls::load(keys, TlsUse::of(keys, false)).context("yakt.http.listeners"));
        let own_host = source_address::own_host(settings);
        Ok(Self::new(listeners, https.transpose()?, default_listener, own_host))
    }

    /// For a process that only connects to controllers, with the name and the keys of their listener.
    pub fn to_dial(
        listener: String,
        keys: &listener_security::ListenerSecurityKeys,
    ) -> Result<Self> {
        let usage = TlsUse { dials: true, ..TlsUse::default() };
        let listeners =
            BTreeMap::from([(listener.clone(), ListenerSecurity::load(keys, |_| usage)?)]);
        Ok(Self::new(listeners, None, listener, None))
    }

    /// No listener has any security.
    pub fn none() -> Self {
        Self::new(BTreeMap::new(), None, String::new(), None)
    }

    fn new(
        listeners: BTreeMap<String, ListenerSecurity>,
        https_tls: Option<Tls>,
        default_listener: String,
        own_host: Option<String>,
    ) -> Self {
        let channel_metrics = Arc::default();
        let peer_keys = PeerKeyCache::default();
        let findings = NodeFindings::default();
        Self(Arc::new(ConnectionSecurityInner {
            listeners,
            https_tls,
            default_listener,
            own_host,
            channel_metrics,
            name_resolver: NameResolver::new(findings.clone()),
            findings,
            peer_keys,
        }))
    }

    /// The metrics of the traffic between controllers.
    pub fn channel(&self) -> &Arc<RaftChannelMetrics> {
        &self.0.channel_metrics
    }

    /// The findings of this node. They begin here, because every part that connects to others gets this value.
    pub(crate) fn findings(&self) -> &NodeFindings {
        &self.0.findings
    }

    /// Resolves the host names for all connections of this value.
    pub(crate) fn name_resolver(&self) -> &NameResolver {
        &self.0.name_resolver
    }

    /// The host from which connections to others should come, if they may identify this node by it.
    pub(crate) fn own_host(&self) -> Option<&str> {
        self.0.own_host.as_deref()
    }

    /// Whether a connection to others takes several round trips.
    pub(crate) fn needs_handshake(&self) -> bool {
        let default_security = self.at(&self.0.default_listener);
        default_security.tls.is_some() || default_security.sasl.is_some()
    }

    /// Whether a connection to others gives them a password or a token.
    pub(crate) fn sends_secret(&self) -> bool {
        let sasl = self.at(&self.0.default_listener).sasl;
        sasl.is_some_and(|keys| keys.outbound.is_some() && !keys.logs_in_by_scram())
    }

    /// Whether a connection to others has a login: SASL, or a certificate.
    pub(crate) fn logs_in(&self) -> bool {
        let default_security = self.at(&self.0.default_listener);
        default_security.sasl.is_some()
            || default_security
                .tls
                .is_some_and(|tls| tls.client().client_auth_cert_resolver.has_certs())
    }

    /// The user whose password a connection to others gives.
    pub(crate) fn password_user(&self) -> Option<String> {
        match self.at(&self.0.default_listener).sasl?.outbound.as_ref()? {
            OutboundLogin::Password(_, login) => Some(login.username.clone()),
            OutboundLogin::Token(_) => None,
        }
    }

    /// The mechanism with which a connection to others logs in, if it is SCRAM.
    pub(crate) fn scram_mechanism(&self) -> Option<Mechanism> {
        match self.at(&self.0.default_listener).sasl?.outbound {
            Some(OutboundLogin::Password(mechanism, _)) if mechanism.is_scram() => Some(mechanism),
            _ => None,
        }
    }

    /// The security of the listener with this name, or of the first one if the name is unknown.
    pub fn at(&self, listener: &str) -> ListenerSecurity {
        let ConnectionSecurityInner { listeners, default_listener, .. } = &*self.0;
        listeners
            .get(listener)
            .or_else(|| listeners.get(default_listener))
            .cloned()
            .unwrap_or_default()
    }

    /// The security of the HTTPS listeners.
    pub fn web(&self) -> ListenerSecurity {
        let issuers = self.issuers().map(|issuer| (issuer.rule, issuer.keys)).collect();
        ListenerSecurity {
            tls: self.0.https_tls.clone(),
            token_validator: TokenValidator(issuers),
            ..ListenerSecurity::default()
        }
    }

    /// Connects to a member of the quorum and authenticates. It uses the member's listener with the name of
    /// this node's first listener, if there is one.
    pub async fn connect(
        &self,
        endpoints: &[Endpoint],
        connect_timeout: Duration,
    ) -> Result<ConnectionStream> {
        let endpoint = self.endpoint(endpoints)?;
        self.connect_to_endpoint(endpoint, None, connect_timeout).await
    }

    /// Works like `connect`, at this address of the host name.
    pub(crate) async fn connect_at(
        &self,
        endpoints: &[Endpoint],
        address: SocketAddr,
        connect_timeout: Duration,
    ) -> Result<ConnectionStream> {
        let endpoint = self.endpoint(endpoints)?;
        self.connect_to_endpoint(endpoint, Some(address), connect_timeout).await
    }

    async fn connect_to_endpoint(
        &self,
        endpoint: &Endpoint,
        address: Option<SocketAddr>,
        connect_timeout: Duration,
    ) -> Result<ConnectionStream> {
        let stream = dial::connect_and_authenticate(
            &self.at(&endpoint.name),
            self.name_resolver(),
            self.own_host(),
            endpoint,
            address,
            connect_timeout,
        )
        .await?;
        self.0.peer_keys.record_key(endpoint, &stream);
        Ok(stream)
    }

    /// The endpoint of a member that this node connects to.
    pub fn endpoint<'a>(&self, endpoints: &'a [Endpoint]) -> Result<&'a Endpoint> {
        let preferred_endpoint =
            endpoints.iter().find(|endpoint| endpoint.name == self.0.default_listener);
        preferred_endpoint.or_else(|| endpoints.first()).context("the peer has no address")
    }

    /// Loads changed certificate files. This reads files.
    pub fn refresh(&self) -> Vec<StoreEvent> {
        self.certificates().flat_map(|(_, tls)| tls.refresh()).collect()
    }

    /// Uses the certificates in these keys if they are valid, and keeps the old ones otherwise. This reads
    /// files.
    pub fn replace(&self, properties: &BTreeMap<String, String>) -> Vec<StoreEvent> {
        let replace = |(name, security): (&String, &ListenerSecurity)| {
            let tls = security.tls.as_ref()?;
            let keys =
                TlsKeys::read(&PerListenerKeys::new(properties, name), security.sasl.is_some());
            let replace_result = keys.and_then(|keys| tls.replace(&keys));
            Some(replace_result.unwrap_or_else(|reason| vec![StoreEvent::Kept(reason)]))
        };
        let https_events = self.0.https_tls.iter().flat_map(|tls| {
            let settings =
                Settings::from_given(properties.clone()).map_err(|error| error.to_string());
            let replace_result = settings.and_then(|settings| match settings.yakt_http_tls {
                Some(keys) => tls.replace(&keys),
                None => Ok(Vec::new()),
            });
            replace_result.unwrap_or_else(|reason| vec![StoreEvent::Kept(reason)])
        });
        self.0.listeners.iter().filter_map(replace).flatten().chain(https_events).collect()
    }

    /// The issuers whose tokens are accepted.
    pub fn issuers(&self) -> impl Iterator<Item = TokenIssuer> {
        self.0.listeners.values().filter_map(|security| {
            let rule = security.sasl.as_ref()?.oauth()?.clone();
            Some(TokenIssuer {
                rule,
                keys: security.signing_keys.clone()?,
                own: security.tokens.clone(),
            })
        })
    }

    /// When the first of this node's certificates expires, and its listener.
    pub(crate) fn ends_at(&self) -> Option<(Millis, &str)> {
        self.certificates().filter_map(|(name, tls)| Some((tls.ends_at()?, name))).min()
    }

    /// Works like `ends_at`, including the authorities of these certificates.
    pub(crate) fn first_expiry(&self) -> Option<CertificateExpiry<'_>> {
        let own_expiry = self.ends_at().map(|(ends_at, listener)| CertificateExpiry {
            ends_at,
            listener,
            authority: None,
        });
        let authority_expiries = self.certificates().filter_map(|(listener, tls)| {
            let info = tls.first_expiring_authority()?;
            Some(CertificateExpiry {
                ends_at: info.ends_at,
                listener,
                authority: Some(info.subject),
            })
        });
        // A chain can contain its authority. Then a new certificate alone does not help.
        authority_expiries.chain(own_expiry).min_by_key(|expiry| expiry.ends_at)
    }

    /// The certificates of each TLS listener, with its name.
    fn certificates(&self) -> impl Iterator<Item = (&str, &Tls)> {
        let listeners = self.0.listeners.iter();
        let kafka_listeners =
            listeners.filter_map(|(name, security)| Some((name.as_str(), security.tls.as_ref()?)));
        kafka_listeners.chain(self.0.https_tls.iter().map(|tls| ("https", tls)))
    }
}

impl ListenerSecurity {
    fn load(
        keys: &listener_security::ListenerSecurityKeys,
        usage: impl FnOnce(&TlsKeys) -> TlsUse,
    ) -> Result<Self> {
        let tls = keys.tls.as_ref().map(|tls| Tls::load(tls, usage(tls))).transpose()?;
        let sasl = keys.sasl.clone().map(Arc::new);
        let accepts_tokens = sasl.as_ref().is_some_and(|sasl| sasl.oauth().is_some());
        let signing_keys = accepts_tokens.then(Arc::<SigningKeys>::default);
        let tokens = match sasl.as_ref().and_then(|sasl| sasl.outbound.as_ref()) {
            Some(OutboundLogin::Token(keys)) => {
                Some(Arc::new(LoginTokenSource::new(keys.as_ref().clone(), signing_keys.clone())?))
            }
            _ => None,
        };
        let authenticates = keys.authenticates();
        let validator = TokenValidator::default();
        Ok(Self { authenticates, tls, sasl, signing_keys, tokens, token_validator: validator })
    }

    /// Wraps an accepted connection. The TLS handshake happens while it is read.
    pub fn accept(&self, socket: TcpStream) -> ConnectionStream {
        match &self.tls {
            None => ConnectionStream::Plain(socket),
            Some(tls) => ConnectionStream::Handshaking(Box::new(
                TlsAcceptor::from(tls.server()).accept(socket),
            )),
        }
    }
}
