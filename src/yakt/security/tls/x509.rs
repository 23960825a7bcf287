//! Reads the parts of a certificate that YAKt needs: subject, names, validity, and what may make others
//! refuse it.

use std::fmt::Write;

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::{Tag, ToDer};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use yakt_core::base::ids::Millis;

/// The attribute types with a keyword in RFC 2253; all others are written as numbers.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// The parts of a certificate that YAKt needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// As `X500Principal.getName()` writes it.
    pub subject: String,
    /// The last common name.
    pub common_name: Option<String>,
    /// Host names and addresses among its alternative names.
    pub names: Vec<String>,
    /// Whether they contain a host name.
    pub has_host_name: bool,
    /// When it becomes valid.
    pub begins_at: Millis,
    /// When it expires.
    pub ends_at: Millis,
    /// The time of expiry as text.
    pub ends: String,
    /// It is an X.509 version 1 certificate, without extensions.
    pub is_version_1: bool,
    /// It may sign other certificates.
    pub is_authority: bool,
    /// Its public key as a DER structure.
    pub public_key: Vec<u8>,
}

impl CertificateInfo {
    /// Reads a certificate; `None` if it is invalid.
    pub fn read(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let alternatives = certificate.subject_alternative_name().ok().flatten();
        let alternatives = alternatives
            .map(|extension| extension.value.general_names.as_slice())
            .unwrap_or_default();
        let common_name = certificate.subject().iter_common_name().last();
        Some(Self {
            subject: format_subject(certificate.subject()),
            common_name: common_name
                .map(|attribute| String::from_utf8_lossy(attribute.as_slice()).into_owned()),
            names: alternatives.iter().filter_map(format_general_name).collect(),
            has_host_name: alternatives
                .iter()
                .any(|general_name| matches!(general_name, GeneralName::DNSName(_))),
            begins_at: certificate.validity().not_before.timestamp().saturating_mul(1_000),
            ends_at: certificate.validity().not_after.timestamp().saturating_mul(1_000),
            ends: certificate.validity().not_after.to_string(),
            is_version_1: certificate.version() == X509Version::V1,
            is_authority: certificate.is_ca(),
            public_key: certificate.public_key().raw.to_vec(),
        })
    }

    /// The certificate at the beginning of these bytes, without the bytes after it.
    pub fn cut(der: &[u8]) -> Option<CertificateDer<'static>> {
        let (trailing_bytes, _) = X509Certificate::from_der(der).ok()?;
        Some(der[..der.len() - trailing_bytes.len()].to_vec().into())
    }
}

fn format_general_name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => match bytes.len() {
            4 => <[u8; 4]>::try_from(*bytes)
                .ok()
                .map(|octets| std::net::IpAddr::from(octets).to_string()),
            _ => <[u8; 16]>::try_from(*bytes)
                .ok()
                .map(|octets| std::net::IpAddr::from(octets).to_string()),
        },
        _ => None,
    }
}

/// RFC 2253 as in Java (`sun.security.x509.AVA`, 17): the last part first.
pub(super) fn format_subject(name: &X509Name<'_>) -> String {
    let parts: Vec<String> = name
        .iter_rdn()
        .map(|part| part.iter().map(format_attribute).collect::<Vec<_>>().join("+"))
        .collect();
    parts.into_iter().rev().collect::<Vec<_>>().join(",")
}

fn format_attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let kind = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let is_text = matches!(
        value.tag(),
        Tag::PrintableString
            | Tag::TeletexString
            | Tag::Ia5String
            | Tag::GeneralString
            | Tag::BmpString
            | Tag::UniversalString
            | Tag::Utf8String
    );
    match KEYWORDS.iter().find(|(number, _)| *number == kind) {
        Some((_, keyword)) if is_text => {
            format!("{keyword}={}", escape_value(&String::from_utf8_lossy(value.as_bytes())))
        }
        known => {
            let mut text = format!("{}=#", known.map_or(kind.as_str(), |(_, keyword)| keyword));
            for byte in value.to_der_vec().unwrap_or_default() {
                write!(text, "{byte:02x}").expect("a String takes everything");
            }
            text
        }
    }
}

/// Adds backslashes where the name would otherwise be ambiguous.
fn escape_value(value: &str) -> String {
    let is_blank = |c: char| matches!(c, ' ' | '\r');
    let first_non_blank = value.find(|c| !is_blank(c)).unwrap_or(value.len());
    let last_non_blank = value.rfind(|c| !is_blank(c)).unwrap_or(0);
    let mut escaped_value = String::with_capacity(value.len());
    for (index, c) in value.char_indices() {
        match c {
            '\0' => escaped_value.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => escaped_value.extend(['\\', c]),
            _ if index < first_non_blank || index > last_non_blank => {
                escaped_value.extend(['\\', c])
            }
            _ => escaped_value.push(c),
        }
    }
    escaped_value
}

#[cfg(test)]
mod tests;
