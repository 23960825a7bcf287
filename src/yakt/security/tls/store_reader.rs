//! Reads a key store or a trust store in any format, which its first bytes identify. Files that keytool calls
//! JKS are mostly PKCS#12.

use std::path::Path;

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::x509::CertificateInfo;
use super::{jks, pem, pkcs12};
use yakt_core::base::files::read_small_file;
use yakt_core::base::ids::Secret;
use yakt_core::base::text::normalization;
use yakt_core::settings::tls::{StoreKeys, StoreLocation};

/// The first byte of a DER structure; no text begins with it.
const DER: u8 = 0x30;
/// The file with the private key in a folder that is a key store, as Kubernetes mounts a TLS Secret.
pub(super) const KEY_FILE: &str = "tls.key";
/// The file with its certificates.
pub(super) const CERTIFICATE_FILE: &str = "tls.crt";

/// The content of a store.
#[derive(Default)]
pub(super) struct StoreContents {
    /// Private keys with their certificates.
    pub(super) keys: Vec<KeyStoreEntry>,
    /// Trusted certificates.
    pub(super) trusted_certificates: Vec<CertificateDer<'static>>,
}

/// A private key.
pub(super) struct KeyStoreEntry {
    /// Its name in the store; PEM has no names.
    pub(super) alias: String,
    key: StoredPrivateKey,
    /// Its certificate and the issuers.
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// A private key in the form in which the store holds it.
enum StoredPrivateKey {
    Unencrypted(PrivateKeyDer<'static>),
    JksEncrypted(Vec<u8>),
    PemEncrypted(Vec<u8>),
    /// Encrypted as named in a PEM header.
    LegacyPemEncrypted,
}

/// Reads a store. The error names the configuration key and the file.
pub(super) fn read_store(store: &StoreKeys) -> Result<StoreContents, String> {
    let contents = match &store.content {
        StoreLocation::Text(text) => parse_contents(&text.0, store),
        StoreLocation::File(path) => {
            read_file(path).and_then(|bytes| parse_contents(&bytes, store))
        }
    };
    contents.map_err(|reason| store_error(store, &reason))
}

/// Works like `read_store`, but for a key store, which can also be a folder with two PEM files.
pub(super) fn read_key_store(store: &StoreKeys) -> Result<StoreContents, String> {
    let folder = match &store.content {
        StoreLocation::File(path) if path.is_dir() => path,
        _ => return read_store(store),
    };
    let read_part = |name: &str| {
        read_file(&folder.join(name))
            .map_err(|reason| store_error(store, &format!("{name} in this folder: {reason}")))
    };
    let bytes = [read_part(KEY_FILE)?, read_part(CERTIFICATE_FILE)?].join(&b'\n');
    parse_contents(&bytes, store).map_err(|reason| store_error(store, &reason))
}

/// `KEY=file: why`, or `KEY: why` if the configuration contains the store itself.
pub(super) fn store_error(store: &StoreKeys, reason: &str) -> String {
    match &store.content {
        StoreLocation::Text(_) => format!("{}: {reason}", store.key),
        StoreLocation::File(path) => format!("{}={}: {reason}", store.key, path.display()),
    }
}

fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let bytes = read_small_file(path).map_err(|error| format!("it cannot be read: {error}"))?;
    if bytes.is_empty() { Err("the file is empty".to_owned()) } else { Ok(bytes) }
}

fn parse_contents(bytes: &[u8], store: &StoreKeys) -> Result<StoreContents, String> {
    let explain = |reason: &str| match reason {
        jks::WRONG_PASSWORD => decryption_error(store.password.as_ref(), &store.password_key),
        _ => reason.to_owned(),
    };
    if bytes.starts_with(&jks::MAGIC) {
        return jks::read(bytes, store.password.as_ref()).map(contents_from_jks).map_err(explain);
    }
    if bytes.starts_with(&jks::MAGIC_OF_JCEKS) {
        return Err("its type JCEKS is not supported; convert it with keytool -importkeystore \
         -deststoretype PKCS12"
            .to_owned());
    }
    if bytes.first() == Some(&DER) {
        if let Some(certificate) = CertificateInfo::cut(bytes) {
            return Ok(StoreContents { keys: Vec::new(), trusted_certificates: vec![certificate] });
        }
        return pkcs12::read_store(bytes, store.password.as_ref())
            .map(contents_from_pkcs12)
            .map_err(explain);
    }
    // Invalid bytes do no harm around the blocks, and are not Base64 within them.
    let text = normalization::decode_lossily(bytes);
    if !text.contains("-----BEGIN ") {
        return Err("it is neither PEM nor PKCS12 nor JKS; convert it with keytool -importkeystore -deststoretype \
                    PKCS12"
            .to_owned());
    }
    contents_from_pem(&text)
}

/// Why a private key cannot be decrypted.
fn decryption_error(password: Option<&Secret>, key: &str) -> String {
    match password {
        None => format!("it is encrypted, and {key} is not set"),
        Some(_) => format!("{key} is wrong, or the file is damaged"),
    }
}

fn contents_from_jks(entries: Vec<jks::JksEntry>) -> StoreContents {
    let mut contents = StoreContents::default();
    for entry in entries {
        let chain: Vec<_> = entry.chain.into_iter().map(CertificateDer::from).collect();
        // As in Java, this node's own certificate is trusted, too.
        contents.trusted_certificates.extend(chain.first().cloned());
        if let Some(key) = entry.key {
            contents.keys.push(KeyStoreEntry {
                alias: entry.alias,
                key: StoredPrivateKey::JksEncrypted(key),
                chain,
            });
        }
    }
    contents
}

fn contents_from_pkcs12(
    (keys, trusted): (Vec<pkcs12::Pkcs12Entry>, Vec<CertificateDer<'static>>),
) -> StoreContents {
    let unencrypted_key =
        |key: Secret| StoredPrivateKey::Unencrypted(PrivatePkcs8KeyDer::from(key.0).into());
    let keys = keys.into_iter().map(|entry| KeyStoreEntry {
        alias: entry.alias,
        key: unencrypted_key(entry.key),
        chain: entry.chain,
    });
    StoreContents { keys: keys.collect(), trusted_certificates: trusted }
}

fn contents_from_pem(text: &str) -> Result<StoreContents, String> {
    let mut contents = StoreContents::default();
    for block in pem::blocks(text)? {
        let key = match block.label.as_str() {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => {
                let number = contents.trusted_certificates.len() + 1;
                let certificate = CertificateInfo::cut(&block.der);
                let certificate =
                    certificate.ok_or_else(|| format!("its certificate {number} is damaged"))?;
                contents.trusted_certificates.push(certificate);
                continue;
            }
            _ if block.is_encrypted_by_header => StoredPrivateKey::LegacyPemEncrypted,
            "PRIVATE KEY" => {
                StoredPrivateKey::Unencrypted(PrivatePkcs8KeyDer::from(block.der).into())
            }
            "RSA PRIVATE KEY" => {
                StoredPrivateKey::Unencrypted(PrivateKeyDer::Pkcs1(block.der.into()))
            }
            "EC PRIVATE KEY" => {
                StoredPrivateKey::Unencrypted(PrivateKeyDer::Sec1(block.der.into()))
            }
            "ENCRYPTED PRIVATE KEY" => StoredPrivateKey::PemEncrypted(block.der),
            _ => continue,
        };
        contents.keys.push(KeyStoreEntry { alias: String::new(), key, chain: Vec::new() });
    }
    for entry in &mut contents.keys {
        entry.chain.clone_from(&contents.trusted_certificates);
    }
    Ok(contents)
}

impl KeyStoreEntry {
    /// The decrypted key.
    pub(super) fn decrypt(&self, store: &StoreKeys) -> Result<PrivateKeyDer<'static>, String> {
        const UNSUPPORTED_ENCRYPTION: &str = "the encryption of its private key is not supported; convert it with \
         openssl pkcs8 -topk8";
        // In many files an empty password means that there is none.
        let key_password = store.key_password.as_ref().filter(|secret| !secret.0.is_empty());
        let (password, key) = match key_password {
            Some(password) => (Some(password), &store.key_password_key),
            None if store.password.is_some() => (store.password.as_ref(), &store.password_key),
            None => (None, &store.key_password_key),
        };
        let missing_password_error =
            || format!("its private key is encrypted, and {key} is not set");
        let plaintext = match &self.key {
            StoredPrivateKey::Unencrypted(key) => return Ok(key.clone_key()),
            StoredPrivateKey::LegacyPemEncrypted => return Err(UNSUPPORTED_ENCRYPTION.to_owned()),
            StoredPrivateKey::JksEncrypted(key) => {
                jks::unlock(key, password.ok_or_else(missing_password_error)?)
            }
            StoredPrivateKey::PemEncrypted(key) => {
                pkcs12::decrypt_key(key, password.ok_or_else(missing_password_error)?)
            }
        };
        let plaintext = plaintext.map_err(|reason| match reason {
            jks::WRONG_PASSWORD => format!("{key} is wrong for its private key"),
            _ => UNSUPPORTED_ENCRYPTION.to_owned(),
        })?;
        Ok(PrivatePkcs8KeyDer::from(plaintext).into())
    }
}
