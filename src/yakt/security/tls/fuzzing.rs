//! The validation of certificate chains on any bytes. Only tests and fuzzing call it.

use core::time::Duration;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::path::Purpose;
use super::trust_store::TrustStore;

/// Whether a trust store with the certificate `trusted_certificate` accepts a peer with this chain, its own certificate first, at
/// this time in seconds since 1970.
pub fn is_trusted(
    trusted_certificate: &[u8],
    chain: &[&[u8]],
    is_server: bool,
    seconds: u64,
) -> bool {
    let chain: Vec<_> = chain.iter().copied().map(CertificateDer::from).collect();
    let Some((certificate, intermediates)) = chain.split_first() else { return false };
    let purpose = if is_server { Purpose::Server } else { Purpose::Client };
    let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    let provider = Arc::new(aws_lc_rs::default_provider());
    let store = TrustStore::new(vec![trusted_certificate.to_vec().into()]);
    store.check_certificate(certificate, intermediates, purpose, now, &provider).is_ok()
}
