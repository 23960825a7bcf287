//! The trust store. As in Java, it accepts certificates that one of its authorities signed, and those that it
//! contains (`sun.security.validator.PKIXValidator`, 17).

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use super::handshake_signature::{verify_tls12_signature, verify_tls13_signature};
use super::path::{self, Purpose, Signer};
use super::store_reader;
use super::store_reload::ReloadableStore;
use super::x509::CertificateInfo;
use yakt_core::settings::tls::StoreKeys;

/// Maximum number of authorities in one log line.
const NAMES_MAX: usize = 5;

/// The certificates of a trust store.
#[derive(Debug)]
pub(super) struct TrustStore {
    certificates: Vec<CertificateDer<'static>>,
    /// These certificates as possible issuers.
    signers: Vec<Signer>,
    /// The authorities that the server names, so that clients can choose a certificate.
    issuer_hints: Vec<DistinguishedName>,
}

impl Default for TrustStore {
    /// An empty trust store accepts no certificate.
    fn default() -> Self {
        Self::new(Vec::new())
    }
}

impl TrustStore {
    /// Reads a trust store. The error names the configuration key and the file.
    pub(super) fn load(store: &StoreKeys) -> Result<Self, String> {
        let trust = Self::new(store_reader::read_store(store)?.trusted_certificates);
        if trust.issuer_hints.is_empty() {
            return Err(store_reader::store_error(store, "it has no trusted certificate"));
        }
        Ok(trust)
    }

    /// A trust store with these certificates. One that belongs to no authority is accepted only itself.
    pub(super) fn new(members: Vec<CertificateDer<'static>>) -> Self {
        let issuer_hints = trust_anchors(members.iter()).subjects();
        let signers = members.iter().filter_map(Signer::new).collect();
        Self { certificates: members, signers, issuer_hints }
    }

    /// Whether the store contains this certificate.
    pub(super) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.certificates.iter().any(|member| member == certificate)
    }

    /// Of the authorities in this store on which this certificate depends, the one that expires first.
    pub(super) fn first_expiring_authority(
        &self,
        certificate: &CertificateDer<'_>,
    ) -> Option<CertificateInfo> {
        let newest_issuer = |certificate: &CertificateDer<'_>| {
            let issuers = path::issuers_of(certificate, &self.signers).into_iter();
            let issuers = issuers.filter_map(|der| Some((der, CertificateInfo::read(der)?)));
            issuers.max_by_key(|(_, info)| info.ends_at)
        };
        let authorities = std::iter::successors(newest_issuer(certificate), |(der, _)| {
            newest_issuer(der).filter(|(issuer, _)| issuer != der)
        });
        authorities.take(path::INTERMEDIATES_MAX).map(|(_, info)| info).min_by_key(|it| it.ends_at)
    }

    /// Checks a certificate for this purpose, with the others that the peer sent. A certificate in the store
    /// is accepted in any case.
    pub(super) fn check_certificate(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
        provider: &Arc<CryptoProvider>,
    ) -> Result<(), Error> {
        path::check_key(certificate)?;
        if self.contains(certificate) {
            return Ok(());
        }
        let path = path::check_chain(certificate, intermediates, &self.signers, purpose, now)?;
        if !path.has_name_constraints {
            return Ok(());
        }
        // Name constraints are rare, and rustls checks them.
        let authorities =
            trust_anchors(self.signers.iter().filter_map(Signer::authority_certificate));
        match purpose {
            Purpose::Server => verify_server_cert_signed_by_trust_anchor(
                &ParsedCertificate::try_from(certificate)?,
                &authorities,
                intermediates,
                now,
                provider.signature_verification_algorithms.all,
            ),
            Purpose::Client => {
                let verifier = WebPkiClientVerifier::builder_with_provider(
                    authorities.into(),
                    Arc::clone(provider),
                );
                let verifier =
                    verifier.build().map_err(|error| path::certificate_error(error.to_string()))?;
                verifier.verify_client_cert(certificate, intermediates, now).map(drop)
            }
        }
    }
}

fn trust_anchors<'a>(members: impl Iterator<Item = &'a CertificateDer<'static>>) -> RootCertStore {
    let mut anchors = RootCertStore::empty();
    anchors.add_parsable_certificates(members.cloned());
    anchors
}

impl ReloadableStore for TrustStore {
    fn is_equivalent(&self, other_store: &Self) -> bool {
        self.certificates == other_store.certificates
    }

    fn loaded_message(&self) -> String {
        let names = self
            .certificates
            .iter()
            .filter_map(|der| CertificateInfo::read(der))
            .map(|der| der.subject);
        let mut names: Vec<String> = names.take(NAMES_MAX + 1).collect();
        if names.len() > NAMES_MAX {
            names[NAMES_MAX] = "others".to_owned();
        }
        format!("loaded the trusted certificates of {}", names.join("; "))
    }
}

/// Signatures are checked alike on both sides of a connection.
macro_rules! signatures_by_provider {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &self.provider.signature_verification_algorithms;
            verify_tls12_signature(message, certificate, signed, algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &self.provider.signature_verification_algorithms;
            verify_tls13_signature(message, certificate, signed, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.provider.signature_verification_algorithms.supported_schemes()
        }
    };
}

/// Checks the certificate of a server.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust_store: Arc<TrustStore>,
    pub(super) should_verify_host: bool,
    pub(super) provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Self { trust_store: trust, provider, .. } = self;
        trust.check_certificate(certificate, intermediates, Purpose::Server, now, provider)?;
        if self.should_verify_host {
            check_host_name(certificate, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signatures_by_provider!();
}

/// Checks whether a certificate is valid for a host name (`sun.security.util.HostnameChecker`, 17). Without a
/// host name among its alternative names the common name counts. An address must always be an alternative
/// name.
pub(super) fn check_host_name(
    certificate: &CertificateDer<'_>,
    server_name: &ServerName<'_>,
) -> Result<(), Error> {
    let info = CertificateInfo::read(certificate).ok_or(CertificateError::BadEncoding)?;
    let is_named = match server_name {
        ServerName::DnsName(host) => {
            let common_name = info.common_name.iter().filter(|_| !info.has_host_name);
            info.names.iter().chain(common_name).any(|name| matches_host(name, host.as_ref()))
        }
        ServerName::IpAddress(address) => {
            let address = std::net::IpAddr::from(*address).to_string();
            info.names.contains(&address)
        }
        _ => false,
    };
    if is_named {
        Ok(())
    } else {
        Err(CertificateError::NotValidForNameContext {
            expected: server_name.to_owned(),
            presented: info.names,
        }
        .into())
    }
}

/// A `*` stands for any characters of the first label, but not in the last two labels.
fn matches_host(name: &str, host: &str) -> bool {
    let Some((before_wildcard, after_wildcard)) = name.split_once('*') else {
        return name.eq_ignore_ascii_case(host);
    };
    let (Some((end, domain)), Some((first_label, host_domain))) =
        (after_wildcard.split_once('.'), host.split_once('.'))
    else {
        return false;
    };
    let first_label = first_label.to_ascii_lowercase();
    let before_wildcard = before_wildcard.to_ascii_lowercase();
    let end = end.to_ascii_lowercase();
    domain.contains('.')
        && !before_wildcard.contains('.')
        && domain.eq_ignore_ascii_case(host_domain)
        && first_label.len() >= before_wildcard.len() + end.len()
        && first_label.starts_with(&before_wildcard)
        && first_label.ends_with(&end)
}

/// Checks client certificates.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) trust_store: Arc<TrustStore>,
    /// Clients must have a certificate.
    pub(super) is_certificate_required: bool,
    pub(super) provider: Arc<CryptoProvider>,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_certificate_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust_store.issuer_hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let Self { trust_store: trust, provider, .. } = self;
        trust.check_certificate(certificate, intermediates, Purpose::Client, now, provider)?;
        Ok(ClientCertVerified::assertion())
    }

    signatures_by_provider!();
}
