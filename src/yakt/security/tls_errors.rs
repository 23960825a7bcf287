//! Explains errors of a TLS handshake.

use std::io;

use rustls::{AlertDescription as Alert, Error};

use crate::security::tls;

/// Why the TLS handshake failed, as the rest of a sentence about the other side.
pub(crate) fn describe_tls_error(error: &io::Error) -> String {
    let tls_error = error.get_ref().and_then(|inner_error| inner_error.downcast_ref::<Error>());
    match tls_error {
        Some(Error::InvalidMessage(_)) => {
            "it does not use TLS: its security.protocol, or listener.security.protocol.map, must \
             be the same as here".to_owned()
        }
        Some(Error::AlertReceived(Alert::UnknownCA | Alert::BadCertificate | Alert::CertificateUnknown)) => {
            "it refuses this node's certificate: its trust store must contain the issuer, and the \
             certificate must contain the host name that was used"
                .to_owned()
        }
        Some(Error::AlertReceived(Alert::CertificateRequired)) => {
            "it requires a client certificate: set ssl.keystore.location".to_owned()
        }
        Some(Error::NoCertificatesPresented) => {
            "it has no certificate, which ssl.client.auth=required requires: it needs ssl.keystore.location".to_owned()
        }
        Some(Error::PeerIncompatible(reason)) => {
            format!("it has no version or cipher suite of TLS in common with this node ({reason:?})")
        }
        Some(error @ Error::InvalidCertificate(_)) => {
            format!("its certificate is refused: {}", tls::describe_error(error))
        }
        Some(other_error) => other_error.to_string(),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            "it closed the connection during the TLS handshake; its log may have the reason".to_owned()
        }
        None => error.to_string(),
    }
}
