//! The current TLS configuration: the stores as last read, and rustls' configurations for both directions.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::ResolvesServerCertUsingSni;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};

use super::key_store::KeyStore;
use super::trust_store::{ClientVerifier, ServerVerifier, TrustStore};
use yakt_core::settings::tls::{ClientAuth, TlsKeys};

/// Everything that connections need.
#[derive(Debug)]
pub(super) struct ActiveTlsConfig {
    pub(super) tls_settings: TlsKeys,
    pub(super) key_store: Option<Arc<KeyStore>>,
    pub(super) trust_store: Option<Arc<TrustStore>>,
    pub(super) server_config: Arc<ServerConfig>,
    pub(super) client_config: Arc<ClientConfig>,
}

impl ActiveTlsConfig {
    /// Builds both directions, even if only one is needed. Without a certificate no client can connect, and
    /// without a trust store no peer is trusted.
    pub(super) fn new(
        keys: &TlsKeys,
        key_store: Option<Arc<KeyStore>>,
        trust: Option<Arc<TrustStore>>,
    ) -> Result<Self, String> {
        let provider = crypto_provider(keys);
        let versions = [(keys.speaks_tls_13, &TLS13), (keys.speaks_tls_12, &TLS12)];
        let versions =
            versions.into_iter().filter_map(|(is_enabled, version)| is_enabled.then_some(version));
        let versions: Vec<&SupportedProtocolVersion> = versions.collect();
        let text = |error: rustls::Error| error.to_string();

        let server = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let server = server.with_protocol_versions(&versions).map_err(text)?;
        // If no certificate can be checked, no client must be accepted.
        let can_verify_clients = keys.client_auth == ClientAuth::None || trust.is_some();
        let server = match &trust {
            Some(trust) if keys.client_auth != ClientAuth::None => {
                let is_certificate_required = keys.client_auth == ClientAuth::Required;
                let trust_store = Arc::clone(trust);
                let provider = Arc::clone(&provider);
                let client_verifier =
                    ClientVerifier { trust_store, is_certificate_required, provider };
                server.with_client_cert_verifier(Arc::new(client_verifier))
            }
            _ => server.with_no_client_auth(),
        };
        let server = match key_store.as_ref().filter(|_| can_verify_clients) {
            Some(key_store) => server.with_cert_resolver(key_store.resolver.clone()),
            None => server.with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new())),
        };

        let client = ClientConfig::builder_with_provider(Arc::clone(&provider));
        let client = client.with_protocol_versions(&versions).map_err(text)?;
        let server_verifier = ServerVerifier {
            trust_store: trust.clone().unwrap_or_default(),
            should_verify_host: keys.checks_host_name,
            provider,
        };
        let client = client.dangerous().with_custom_certificate_verifier(Arc::new(server_verifier));
        let client = match &key_store {
            Some(key_store) => client.with_client_cert_resolver(key_store.resolver.clone()),
            None => client.with_no_client_auth(),
        };
        Ok(Self {
            tls_settings: keys.clone(),
            key_store,
            trust_store: trust,
            server_config: Arc::new(server),
            client_config: Arc::new(client),
        })
    }
}

/// The algorithms that these keys allow.
pub(super) fn crypto_provider(keys: &TlsKeys) -> Arc<CryptoProvider> {
    let mut provider = aws_lc_rs::default_provider();
    provider
        .cipher_suites
        .retain(|suite| keys.cipher_suites.contains(&iana_suite_name(suite).as_str()));
    Arc::new(provider)
}

/// The name in the IANA registry; rustls uses another prefix for TLS 1.3.
pub(super) fn iana_suite_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}
