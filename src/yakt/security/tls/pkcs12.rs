//! Reads PKCS#12 stores, and private keys with the same encryption.

use p12_keystore::error::Error;
use p12_keystore::{CertificateBag, Pkcs12Archive, PrivateKeyBag};
use rustls::pki_types::CertificateDer;

use yakt_core::base::ids::Secret;

/// A private key as PKCS#8, with its certificates.
pub(super) struct Pkcs12Entry {
    pub(super) alias: String,
    pub(super) key: Secret,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// All keys of a store, and its trusted certificates.
pub(super) fn read_store(
    bytes: &[u8],
    password: Option<&Secret>,
) -> Result<(Vec<Pkcs12Entry>, Vec<CertificateDer<'static>>), &'static str> {
    let archive = open_archive(bytes, password)?;
    let keys: Vec<Pkcs12Entry> =
        archive.keys.iter().map(|key| build_key_entry(key, &archive.certs)).collect();
    // As in Java: marked certificates and this node's own one are trusted. Only Java's tools mark
    // certificates.
    let marked_certificates = archive.certs.iter().filter(|bag| bag.trusted).map(certificate_der);
    let leaves = keys.iter().filter_map(|entry| entry.chain.first().cloned());
    let mut trusted_certificates: Vec<CertificateDer<'static>> =
        marked_certificates.chain(leaves).collect();
    if trusted_certificates.is_empty() {
        trusted_certificates = archive.certs.iter().map(certificate_der).collect();
    }
    Ok((keys, trusted_certificates))
}

fn open_archive(bytes: &[u8], password: Option<&Secret>) -> Result<Pkcs12Archive, &'static str> {
    let password = password.map(|secret| String::from_utf8_lossy(&secret.0)).unwrap_or_default();
    Pkcs12Archive::from_pkcs12(bytes, &password).map_err(|error| match error {
        Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm => {
            "its encryption is not supported"
        }
        Error::MacError(_)
        | Error::UnpadError
        | Error::Pkcs5Error(_)
        | Error::InvalidPrivateKey => super::jks::WRONG_PASSWORD,
        _ => "it is damaged",
    })
}

fn certificate_der(bag: &CertificateBag) -> CertificateDer<'static> {
    bag.cert.as_der().to_vec().into()
}

/// The key, its certificate, and the chain of issuers.
fn build_key_entry(key: &PrivateKeyBag, bags: &[CertificateBag]) -> Pkcs12Entry {
    let matches_key = |bag: &&CertificateBag| {
        let id = key.local_key_id.as_ref().map(AsRef::as_ref);
        id.is_some() && id == bag.local_key_id.as_deref()
    };
    let mut chain: Vec<&CertificateBag> = bags.iter().find(matches_key).into_iter().collect();
    while let Some(last_certificate) = chain.last().map(|bag| &bag.cert) {
        let is_next = |bag: &&CertificateBag| {
            bag.cert.subject() == last_certificate.issuer()
                && chain.iter().all(|link| link.cert != bag.cert)
        };
        let Some(issuer_bag) = bags.iter().find(is_next) else {
            break;
        };
        chain.push(issuer_bag);
    }
    if chain.is_empty() {
        // If nothing marks the key's certificate, it is found by its public key.
        chain = bags.iter().filter(|bag| !bag.trusted).collect();
    }
    Pkcs12Entry {
        alias: key.friendly_name.clone().unwrap_or_default(),
        key: Secret(key.key.as_der().to_vec()),
        chain: chain.into_iter().map(certificate_der).collect(),
    }
}

/// Decrypts the `EncryptedPrivateKeyInfo` of a PEM block to PKCS#8.
///
/// It is read as the only content of a store, because that supports both the old and the new kinds of
/// encryption.
pub(super) fn decrypt_key(key: &[u8], password: &Secret) -> Result<Vec<u8>, &'static str> {
    const SEQUENCE: u8 = 0x30;
    const OCTETS: u8 = 0x04;
    const EXPLICIT: u8 = 0xa0;
    const VERSION_3: &[u8] = &[0x02, 1, 3];
    /// 1.2.840.113549.1.7.1
    const DATA: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
    /// 1.2.840.113549.1.12.10.1.2
    const ENCRYPTED_KEY: &[u8] = &[0x06, 11, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 2];
    let content = |data: &[u8]| {
        encode_tlv(SEQUENCE, &[DATA, &encode_tlv(EXPLICIT, &[&encode_tlv(OCTETS, &[data])])])
    };
    let bag = encode_tlv(SEQUENCE, &[ENCRYPTED_KEY, &encode_tlv(EXPLICIT, &[key])]);
    let store = content(&encode_tlv(SEQUENCE, &[&content(&encode_tlv(SEQUENCE, &[&bag]))]));
    let archive = open_archive(&encode_tlv(SEQUENCE, &[VERSION_3, &store]), Some(password))?;
    let key = archive.keys.first().ok_or("it is damaged")?;
    Ok(key.key.as_der().to_vec())
}

/// A value in DER.
fn encode_tlv(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut value = vec![tag];
    let digits = length.to_be_bytes();
    let digits = &digits[length.leading_zeros() as usize / 8..];
    if length >= 0x80 {
        value.push(0x80 | digits.len() as u8);
    }
    value.extend(digits);
    parts.iter().for_each(|part| value.extend(*part));
    value
}
