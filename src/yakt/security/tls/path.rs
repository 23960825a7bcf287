//! Checks whether a certificate chain leads to a trusted authority and is valid for its purpose, as Java does
//! (`sun.security.validator.PKIXValidator` and `EndEntityChecker`, 17).
//!
//! rustls' own verifier does not check authorities in the trust store, and refuses certificates that many
//! Kafka clients have: X.509 version 1, SHA-1, `CA:TRUE` in a client's certificate.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA224, SHA256, SHA384, SHA512};
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{
    self, EcdsaCurve, EcdsaSignatureFormat, EcdsaVerificationAlgorithm, RsaParameters,
    RsaSignaturePadding, UnparsedPublicKey, VerificationAlgorithm,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error, OtherError};
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;
use x509_parser::signature_algorithm::RsaSsaPssParams;
use x509_parser::x509::{AlgorithmIdentifier, SubjectPublicKeyInfo};

use super::x509::format_subject;

/// Maximum number of authorities between a certificate and the trust store.
pub(super) const INTERMEDIATES_MAX: usize = 8;
/// Maximum number of signatures that are checked for one chain.
const SIGNATURES_MAX: usize = 32;
/// Extensions that are checked here, or that have no effect without a required policy: key usage, alternative
/// names, basic constraints, name constraints, policies, extended key usage.
const SUPPORTED_EXTENSIONS: [&str; 6] =
    ["2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.30", "2.5.29.32", "2.5.29.37"];

/// What a certificate is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It identifies a server.
    Server,
    /// It identifies a client.
    Client,
}

/// Why a certificate is refused, if rustls has no suitable error.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Reason(String);

pub(super) fn certificate_error(reason: impl Into<String>) -> Error {
    CertificateError::Other(OtherError(Arc::new(Reason(reason.into())))).into()
}

/// A certificate of the trust store that can be the issuer of others.
#[derive(Debug)]
pub(super) struct Signer {
    subject: String,
    der: CertificateDer<'static>,
}

impl Signer {
    /// `None` if it cannot be read.
    pub(super) fn new(der: &CertificateDer<'static>) -> Option<Self> {
        let subject = canonical_name(parse_certificate(der).ok()?.subject());
        Some(Self { subject, der: der.clone() })
    }

    /// The certificate, if it belongs to an authority.
    pub(super) fn authority_certificate(&self) -> Option<&CertificateDer<'static>> {
        check_can_sign(&parse_certificate(&self.der).ok()?).ok()?;
        Some(&self.der)
    }
}

/// The form in which issuer and subject are compared (`X500Name.canonicalize`). The signature shows whether
/// it is the right issuer.
fn canonical_name(name: &x509_parser::x509::X509Name<'_>) -> String {
    let text = format_subject(name).to_lowercase();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn parse_certificate<'a>(der: &'a [u8]) -> Result<X509Certificate<'a>, Error> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(CertificateError::BadEncoding.into()),
    }
}

/// Whether a certificate belongs to an authority. Version 1 cannot express that, so such a certificate counts
/// if it is in the trust store.
fn check_can_sign(certificate: &X509Certificate<'_>) -> Result<(), Error> {
    if certificate.version() != X509Version::V3 {
        return Ok(());
    }
    let subject_name = format_subject(certificate.subject());
    if !certificate.is_ca() {
        return Err(certificate_error(format!(
            "its issuer {subject_name} is not an authority (CA:TRUE)"
        )));
    }
    match certificate.key_usage() {
        Ok(usage) if usage.as_ref().is_none_or(|usage| usage.value.key_cert_sign()) => Ok(()),
        _ => Err(certificate_error(format!(
            "the keyUsage of its issuer {subject_name} does not allow that (keyCertSign)"
        ))),
    }
}

/// A valid chain.
pub(super) struct Path {
    /// An authority in it may only sign for some names, which is not checked here.
    pub(super) has_name_constraints: bool,
}

/// Checks a certificate with the other certificates of the peer.
pub(super) fn check_chain(
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    signers: &[Signer],
    purpose: Purpose,
    now: UnixTime,
) -> Result<Path, Error> {
    let mut chain = vec![parse_certificate(certificate)?];
    // Unreadable certificates are skipped, because the chain may be complete without them.
    chain.extend(intermediates.iter().filter_map(|der| parse_certificate(der).ok()));
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    check_certificate(&chain[0], now)?;
    let mut search =
        PathSearch { chain: &chain, signers, now_seconds: now, signatures_left: SIGNATURES_MAX };
    let path = search.extend_path(&mut vec![0])?;
    check_purpose(&chain[0], purpose)?;
    Ok(path)
}

/// The certificates among `signers` that have signed this one. A renewed authority has several.
pub(super) fn issuers_of<'a>(
    certificate: &CertificateDer<'_>,
    signers: &'a [Signer],
) -> Vec<&'a CertificateDer<'static>> {
    let Ok(certificate) = parse_certificate(certificate) else { return Vec::new() };
    let issuer = canonical_name(certificate.issuer());
    let mut search =
        PathSearch { chain: &[], signers, now_seconds: 0, signatures_left: SIGNATURES_MAX };
    let has_signed = |signer: &&Signer| {
        signer.subject == issuer
            && parse_certificate(&signer.der)
                .is_ok_and(|authority| search.check_signature(&certificate, &authority).is_ok())
    };
    signers.iter().filter(has_signed).map(|signer| &signer.der).collect()
}

struct PathSearch<'a> {
    chain: &'a [X509Certificate<'a>],
    signers: &'a [Signer],
    now_seconds: i64,
    signatures_left: usize,
}

impl PathSearch<'_> {
    /// Extends a path after its last certificate. Paths are indexes into `chain`.
    fn extend_path(&mut self, path: &mut Vec<usize>) -> Result<Path, Error> {
        let chain = self.chain;
        let signers = self.signers;
        let last_certificate =
            path.last().map_or(&chain[0], |last_certificate| &chain[*last_certificate]);
        let issuer = canonical_name(last_certificate.issuer());
        let mut last_error = Error::from(CertificateError::UnknownIssuer);
        for signer in signers.iter().filter(|signer| signer.subject == issuer) {
            let authority = parse_certificate(&signer.der)?;
            match self
                .check_signature(last_certificate, &authority)
                .and_then(|()| check_can_sign(&authority))
            {
                Ok(()) => {
                    let is_limited = |certificate: &X509Certificate<'_>| {
                        !matches!(certificate.name_constraints(), Ok(None))
                    };
                    let has_name_constraints = is_limited(&authority)
                        || path.iter().any(|index| is_limited(&chain[*index]));
                    return Ok(Path { has_name_constraints });
                }
                Err(error) => last_error = error,
            }
        }
        if path.len() > INTERMEDIATES_MAX {
            return Err(last_error);
        }
        for (index, next_certificate) in chain.iter().enumerate().skip(1) {
            if path.contains(&index) || canonical_name(next_certificate.subject()) != issuer {
                continue;
            }
            let check_result = self.check_authority(next_certificate, path);
            let check_result = check_result
                .and_then(|()| self.check_signature(last_certificate, next_certificate));
            path.push(index);
            let result = check_result.and_then(|()| self.extend_path(path));
            path.pop();
            match result {
                Ok(path) => return Ok(path),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Whether this authority, which the peer sent, may be the issuer of these certificates.
    fn check_authority(
        &self,
        certificate: &X509Certificate<'_>,
        issued_path: &[usize],
    ) -> Result<(), Error> {
        check_certificate(certificate, self.now_seconds)?;
        if certificate.version() != X509Version::V3 {
            return Err(certificate_error(
                "its issuer has an X.509 version 1 certificate and is not in the trust store",
            ));
        }
        check_can_sign(certificate)?;
        let intermediates = issued_path.iter().skip(1).map(|index| &self.chain[*index]);
        let intermediate_count = intermediates
            .filter(|certificate| certificate.subject() != certificate.issuer())
            .count();
        let path_len_max = certificate
            .basic_constraints()
            .ok()
            .flatten()
            .and_then(|constraints| constraints.value.path_len_constraint);
        if path_len_max.is_some_and(|path_len_max| intermediate_count > path_len_max as usize) {
            return Err(certificate_error(
                "its chain is longer than an authority in it allows (pathlen)",
            ));
        }
        Ok(())
    }

    fn check_signature(
        &mut self,
        signed_certificate: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
    ) -> Result<(), Error> {
        self.signatures_left = self.signatures_left.checked_sub(1).ok_or_else(|| {
            certificate_error(format!("its chain has more than {SIGNATURES_MAX} signatures"))
        })?;
        let algorithm = &signed_certificate.signature_algorithm;
        if *algorithm != signed_certificate.tbs_certificate.signature {
            return Err(CertificateError::BadEncoding.into());
        }
        let key = issuer.public_key();
        let method = verification_algorithm(algorithm, key).ok_or_else(|| {
            let algorithm = algorithm.algorithm.to_id_string();
            certificate_error(format!("its signature algorithm is not supported ({algorithm})"))
        })?;
        let key = UnparsedPublicKey::new(method, &*key.subject_public_key.data);
        let verify_result = key.verify(
            signed_certificate.tbs_certificate.as_ref(),
            &signed_certificate.signature_value.data,
        );
        verify_result.map_err(|_| CertificateError::BadSignature.into())
    }
}

/// The checks for every certificate that is not in the trust store.
fn check_certificate(certificate: &X509Certificate<'_>, now: i64) -> Result<(), Error> {
    let validity = certificate.validity();
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    let extensions = certificate.extensions();
    for (index, extension) in extensions.iter().enumerate() {
        let is_duplicate =
            extensions[..index].iter().any(|other_extension| other_extension.oid == extension.oid);
        let is_unparsable =
            matches!(extension.parsed_extension(), ParsedExtension::ParseError { .. });
        if is_duplicate || is_unparsable {
            return Err(CertificateError::BadEncoding.into());
        }
        if extension.critical
            && !SUPPORTED_EXTENSIONS.contains(&extension.oid.to_id_string().as_str())
        {
            return Err(CertificateError::UnhandledCriticalExtension.into());
        }
    }
    Ok(())
}

/// The key usage that the first certificate needs. All supported cipher suites need signatures.
fn check_purpose(certificate: &X509Certificate<'_>, purpose: Purpose) -> Result<(), Error> {
    let bad_encoding = |_| Error::from(CertificateError::BadEncoding);
    let usage = certificate.key_usage().map_err(bad_encoding)?;
    if usage.is_some_and(|usage| !usage.value.digital_signature()) {
        return Err(certificate_error("its keyUsage does not allow digitalSignature"));
    }
    let (usage_name, is_server) = match purpose {
        Purpose::Server => ("servers (serverAuth)", true),
        Purpose::Client => ("clients (clientAuth)", false),
    };
    let usage = certificate.extended_key_usage().map_err(bad_encoding)?;
    let is_allowed = usage.is_none_or(|usage| {
        usage.value.any || if is_server { usage.value.server_auth } else { usage.value.client_auth }
    });
    if !is_allowed {
        return Err(certificate_error(format!(
            "its extendedKeyUsage does not allow it for {usage_name}"
        )));
    }
    let netscape_type =
        certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::NSCertType(cert_type) => Some(cert_type),
            _ => None,
        });
    let is_allowed = netscape_type.is_none_or(|cert_type| {
        if is_server { cert_type.ssl_server() } else { cert_type.ssl_client() }
    });
    if is_allowed {
        Ok(())
    } else {
        Err(certificate_error(format!("its nsCertType does not allow it for {usage_name}")))
    }
}

/// Whether the key of this certificate can sign connections. RSA keys need more bits for that than for
/// certificates.
pub(super) fn check_key(certificate: &CertificateDer<'_>) -> Result<(), Error> {
    const BITS_MIN: usize = 2_048;
    match parse_certificate(certificate)?.public_key().parsed() {
        Ok(PublicKey::RSA(key)) if key.key_size() < BITS_MIN => Err(certificate_error(format!(
            "its RSA key has {} bits; it needs at least {BITS_MIN}",
            key.key_size()
        ))),
        _ => Ok(()),
    }
}

/// How this signature is checked, if Java 17 allows it (`jdk.certpath.disabledAlgorithms`: no MD5, RSA from
/// 1024 bits on) and it is supported.
fn verification_algorithm(
    algorithm: &AlgorithmIdentifier<'_>,
    key: &SubjectPublicKeyInfo<'_>,
) -> Option<&'static dyn VerificationAlgorithm> {
    let id = |identifier: &AlgorithmIdentifier<'_>| identifier.algorithm.to_id_string();
    let signature_algorithm_id = id(algorithm);
    let rsa = |padding, hash| {
        let method = RsaParameters::get(padding, hash, KeySize::Rsa2048)?;
        Some(method as &dyn VerificationAlgorithm)
    };
    match id(&key.algorithm).as_str() {
        "1.2.840.113549.1.1.1" => match signature_algorithm_id
            .strip_prefix("1.2.840.113549.1.1.")?
        {
            "5" => Some(&signature::RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY),
            "11" => Some(&signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY),
            "12" => rsa(RsaSignaturePadding::PKCS1, &SHA384),
            "13" => Some(&signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY),
            "14" => rsa(RsaSignaturePadding::PKCS1, &SHA224),
            "10" => {
                let parameters = RsaSsaPssParams::try_from(algorithm.parameters.as_ref()?).ok()?;
                let hash = parameters.hash_algorithm_oid().to_id_string();
                let hash = match hash.strip_prefix("2.16.840.1.101.3.4.2.")? {
                    "1" => &SHA256,
                    "2" => &SHA384,
                    "3" => &SHA512,
                    _ => return None,
                };
                rsa(RsaSignaturePadding::PSS, hash)
            }
            _ => None,
        },
        "1.2.840.10045.2.1" => {
            let curve = key.algorithm.parameters.as_ref()?.as_oid().ok()?.to_id_string();
            let curve = match curve.as_str() {
                "1.2.840.10045.3.1.7" => EcdsaCurve::P256,
                "1.3.132.0.34" => EcdsaCurve::P384,
                "1.3.132.0.35" => EcdsaCurve::P521,
                _ => return None,
            };
            let hash = match (signature_algorithm_id.strip_prefix("1.2.840.10045.4.")?, curve) {
                ("1", EcdsaCurve::P256) => return Some(&signature::ECDSA_P256_SHA1_ASN1),
                ("1", EcdsaCurve::P521) => return Some(&signature::ECDSA_P521_SHA1_ASN1),
                ("3.1", _) => &SHA224,
                ("3.2", _) => &SHA256,
                ("3.3", _) => &SHA384,
                ("3.4", _) => &SHA512,
                _ => return None,
            };
            let method = EcdsaVerificationAlgorithm::get(curve, hash, EcdsaSignatureFormat::ASN1)?;
            Some(method)
        }
        "1.3.101.112" if signature_algorithm_id == "1.3.101.112" => Some(&signature::ED25519),
        _ => None,
    }
}
