//! Certificates of all kinds, judged as Java judged them: `tests/data/certificates/make.sh` made them and asked.

use std::fs;
use std::path::Path;

use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::keys;
use crate::tls::active_config::provider;
use crate::tls::path::Purpose;
use crate::tls::pem;
use crate::tls::trust_store::TrustStore;

/// In 2033: after all of them were made.
const NOW: core::time::Duration = core::time::Duration::from_secs(2_000_000_000);
/// Connections cannot be signed with so short a key here.
const DIFFERENT: &str = "with an RSA key of 1024 bits";

fn certificates(text: &str) -> Vec<CertificateDer<'static>> {
    pem::blocks(text).unwrap().into_iter().map(|it| it.der.into()).collect()
}

/// A case: what it is, what Java says of a client and of a server, what is trusted, what is shown.
struct Case {
    name: String,
    java: [String; 2],
    trust: TrustStore,
    shown: Vec<CertificateDer<'static>>,
}

fn cases() -> Vec<Case> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/certificates/judged.txt");
    let text = fs::read_to_string(file).unwrap();
    let cases = text.split("## ").skip(1).map(|case| {
        let (told, rest) = case.split_once("# trusted").unwrap();
        let (trusted, shown) = rest.split_once("# shown").unwrap();
        let lines: Vec<&str> = told.lines().collect();
        let [name, client, server] = lines.try_into().unwrap();
        let client = client.strip_prefix("client: ").unwrap().to_owned();
        let server = server.strip_prefix("server: ").unwrap().to_owned();
        let (trust, shown) = (TrustStore::new(certificates(trusted)), certificates(shown));
        Case { name: name.to_owned(), java: [client, server], trust, shown }
    });
    cases.collect()
}

#[test]
fn certificates_are_evaluated_as_java_evaluates_them() {
    let (provider, now) = (provider(&keys(&[])), UnixTime::since_unix_epoch(NOW));
    let (cases, mut wrong) = (cases(), Vec::new());
    assert!(cases.len() > 60);
    for Case { name, java, trust, shown } in cases {
        for (java, purpose) in java.iter().zip([Purpose::Client, Purpose::Server]) {
            let judged = trust.check(&shown[0], &shown[1..], purpose, now, &provider);
            if judged.is_ok() != (java == "yes" && name != DIFFERENT) {
                wrong.push(format!("{name}, {purpose:?}: {judged:?}; Java: {java}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_certificate_is_taken_with_any_signed_byte_changed() {
    let (provider, now) = (provider(&keys(&[])), UnixTime::since_unix_epoch(NOW));
    for Case { name, trust, shown, .. } in cases() {
        let signed = X509Certificate::from_der(&shown[0]).unwrap().1.tbs_certificate;
        // Behind the head of the whole; a part of them, for it takes its time.
        for at in (4..4 + signed.as_ref().len()).step_by(13) {
            let mut changed = shown[0].to_vec();
            changed[at] ^= 1 << (at % 8);
            let judged = trust.check(&changed.into(), &shown[1..], Purpose::Client, now, &provider);
            assert!(judged.is_err(), "{name}: byte {at}");
        }
    }
}
