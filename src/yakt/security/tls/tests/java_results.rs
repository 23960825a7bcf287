//! Certificates of all kinds get the result that Java gave them. `tests/data/certificates/make.sh` recorded both.

use std::fs;
use std::path::Path;

use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::tls_keys;
use crate::security::tls::active_config::crypto_provider;
use crate::security::tls::path::Purpose;
use crate::security::tls::pem;
use crate::security::tls::trust_store::TrustStore;

/// In 2033: after all of them were made.
const NOW: core::time::Duration = core::time::Duration::from_secs(2_000_000_000);
/// Connections cannot be signed with so short a key here.
const KNOWN_DIFFERENCE: &str = "with an RSA key of 1024 bits";

fn parse_certificates(text: &str) -> Vec<CertificateDer<'static>> {
    pem::blocks(text).unwrap().into_iter().map(|block| block.der.into()).collect()
}

/// A case: what it is, what Java says of a client and of a server, what is trusted, what is shown.
struct Case {
    name: String,
    java_results: [String; 2],
    trust_store: TrustStore,
    chain: Vec<CertificateDer<'static>>,
}

fn recorded_cases() -> Vec<Case> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/certificates/judged.txt");
    let text = fs::read_to_string(file).unwrap();
    let cases = text.split("## ").skip(1).map(|case| {
        let (header, remaining_text) = case.split_once("# trusted").unwrap();
        let (trusted_pem, chain) = remaining_text.split_once("# shown").unwrap();
        let lines: Vec<&str> = header.lines().collect();
        let [name, client, server] = lines.try_into().unwrap();
        let client = client.strip_prefix("client: ").unwrap().to_owned();
        let server = server.strip_prefix("server: ").unwrap().to_owned();
        let trust_store = TrustStore::new(parse_certificates(trusted_pem));
        let chain = parse_certificates(chain);
        Case { name: name.to_owned(), java_results: [client, server], trust_store, chain }
    });
    cases.collect()
}

#[test]
fn certificate_validation_matches_java() {
    let provider = crypto_provider(&tls_keys(&[]));
    let now = UnixTime::since_unix_epoch(NOW);
    let cases = recorded_cases();
    let mut mismatches = Vec::new();
    assert!(cases.len() > 60);
    for Case { name, java_results: java, trust_store: trust, chain } in cases {
        for (java, purpose) in java.iter().zip([Purpose::Client, Purpose::Server]) {
            let result = trust.check_certificate(&chain[0], &chain[1..], purpose, now, &provider);
            if result.is_ok() != (java == "yes" && name != KNOWN_DIFFERENCE) {
                mismatches.push(format!("{name}, {purpose:?}: {result:?}; Java: {java}"));
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
#[ignore = "it takes long"]
fn tampered_certificate_is_rejected() {
    let provider = crypto_provider(&tls_keys(&[]));
    let now = UnixTime::since_unix_epoch(NOW);
    for Case { name, trust_store: trust, chain, .. } in recorded_cases() {
        let signed_part = X509Certificate::from_der(&chain[0]).unwrap().1.tbs_certificate;
        // Behind the head of the whole; a part of them, for it takes its time.
        for index in (4..4 + signed_part.as_ref().len()).step_by(13) {
            let mut tampered_certificate = chain[0].to_vec();
            tampered_certificate[index] ^= 1 << (index % 8);
            let result = trust.check_certificate(
                &tampered_certificate.into(),
                &chain[1..],
                Purpose::Client,
                now,
                &provider,
            );
            assert!(result.is_err(), "{name}: byte {index}");
        }
    }
}
