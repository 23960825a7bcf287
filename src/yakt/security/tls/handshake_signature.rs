//! Checks the signature with which a peer proves that it has the private key of its certificate. rustls
//! cannot read X.509 version 1 certificates, so for these only the public key is used.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error};
use x509_parser::prelude::FromDer;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::x509::CertificateInfo;

/// The public key of a certificate that rustls cannot read.
fn version_1_public_key(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let certificate = CertificateInfo::read(certificate).filter(|info| info.is_version_1)?;
    Some(certificate.public_key)
}

pub(super) fn verify_tls13_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    match version_1_public_key(certificate) {
        Some(key) => {
            let key = SubjectPublicKeyInfoDer::from(key);
            verify_tls13_signature_with_raw_key(message, &key, signature, algorithms)
        }
        None => crypto::verify_tls13_signature(message, certificate, signature, algorithms),
    }
}

pub(super) fn verify_tls12_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let Some(key) = version_1_public_key(certificate) else {
        return crypto::verify_tls12_signature(message, certificate, signature, algorithms);
    };
    let bad_signature = || Error::from(CertificateError::BadSignature);
    let (_, key) = SubjectPublicKeyInfo::from_der(&key).map_err(|_| bad_signature())?;
    let scheme = algorithms.mapping.iter().find(|(scheme, _)| *scheme == signature.scheme);
    let (_, methods) = scheme.ok_or_else(bad_signature)?;
    let key = &*key.subject_public_key.data;
    // Algorithms of one scheme differ in the curve, and a key fits only one of them.
    let is_valid = methods
        .iter()
        .any(|method| method.verify_signature(key, message, signature.signature()).is_ok());
    if is_valid { Ok(HandshakeSignatureValid::assertion()) } else { Err(bad_signature()) }
}
