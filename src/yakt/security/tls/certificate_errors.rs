//! Explains why a certificate is refused.

use rustls::{CertificateError, Error};

/// The reason, as the rest of a sentence about the certificate.
pub(crate) fn describe_error(error: &Error) -> String {
    let Error::InvalidCertificate(error) = error else { return error.to_string() };
    match error {
        CertificateError::UnknownIssuer => {
            "neither it nor its issuer is in the trust store, or an intermediate certificate is \
             missing in its key store"
                .to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "it or the certificate of an authority in its chain has expired".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it or the certificate of an authority in its chain is not valid yet".to_owned()
        }
        CertificateError::BadSignature => "its signature is not that of its issuer".to_owned(),
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "it is not valid for {}, but for {}",
            expected.to_str(),
            if presented.is_empty() { "no host".to_owned() } else { presented.join(", ") }
        ),
        CertificateError::Other(reason) => reason.to_string(),
        other => format!("{other:?}"),
    }
}
