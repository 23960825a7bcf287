use rustls::pki_types::pem::PemObject;

use super::*;
use crate::security::tls::testing::run_openssl;

/// A certificate that openssl makes for this subject, in openssl's way to write one.
fn generate_certificate(subject: &str) -> CertificateInfo {
    let arguments =
        ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"];
    let arguments =
        [&arguments[..], &["-keyout", "/dev/null", "-utf8", "-multivalue-rdn", "-subj", subject]];
    let pem = run_openssl(&arguments.concat(), b"");
    CertificateInfo::read(&CertificateDer::from_pem_slice(&pem).unwrap()).unwrap()
}

/// Each as Java 17 writes it.
#[test]
#[ignore = "it needs openssl"]
fn subject_format_matches_java() {
    for (subject, expected) in [
        (
            "/C=DE/ST=Bayern/L=Ort/O=Acme/OU=ops/CN=kafka1",
            "CN=kafka1,OU=ops,O=Acme,L=Ort,ST=Bayern,C=DE",
        ),
        ("/DC=org/DC=acme/UID=u1/CN= lead", "CN=\\ lead,UID=u1,DC=acme,DC=org"),
        (
            "/O=Acme, Inc./CN=a/emailAddress=a@b.c",
            "1.2.840.113549.1.9.1=#16056140622e63,CN=a,O=Acme\\, Inc.",
        ),
        (
            "/O=Größe/serialNumber=123/title=Dr/street=Weg 1/CN=#hash",
            "CN=\\#hash,STREET=Weg 1,2.5.4.12=#0c024472,2.5.4.5=#1303313233,O=Größe",
        ),
        ("/O=Acme/OU=ops+CN=kafka1+UID=7", "OU=ops+CN=kafka1+UID=7,O=Acme"),
        ("/CN=a b  ", "CN=a b\\ \\ "),
        ("/CN=a\\+b\\\\c=d;e<f>\"g\"", "CN=a\\+b\\\\c\\=d\\;e\\<f\\>\\\"g\\\""),
    ] {
        assert_eq!(generate_certificate(subject).subject, expected, "{subject}");
    }
}
