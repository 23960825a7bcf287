//! The key store: this node's private keys and their certificates.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::active_config::crypto_provider;
use super::store_reader;
use super::store_reader::KeyStoreEntry;
use super::store_reload::ReloadableStore;
use super::x509::CertificateInfo;
use yakt_core::base::ids::Millis;
use yakt_core::settings::tls::{StoreKeys, TlsKeys};

/// All keys with their certificates. The fields describe the first certificate.
#[derive(Debug)]
pub(super) struct KeyStore {
    /// Selects the certificate for a peer.
    pub(super) resolver: Arc<KeyChoice>,
    /// The subject of the certificate.
    pub(super) subject: String,
    /// The public keys as DER structures.
    pub(super) public_keys: Vec<Vec<u8>>,
    /// The host names and addresses in the certificate.
    pub(super) host_names: BTreeSet<String>,
    /// When the certificate becomes valid.
    pub(super) valid_from: Millis,
    /// When the first certificate of the chain expires.
    pub(super) expires_at: Millis,
    /// Names the key if there are several; otherwise empty.
    pub(super) selection_note: String,
    /// The certificate and its issuers.
    pub(super) chain: Vec<CertificateDer<'static>>,
    expiry_text: String,
}

/// Selects the first key whose signatures the peer supports, as Java does.
#[derive(Debug)]
pub(super) struct KeyChoice(Vec<Arc<CertifiedKey>>);

impl KeyChoice {
    fn choose_key(&self, schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.0
            .iter()
            .find(|certified_key| certified_key.key.choose_scheme(schemes).is_some())
            .cloned()
    }
}

impl ResolvesServerCert for KeyChoice {
    fn resolve(&self, client: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // If none fits, rustls reports that.
        self.choose_key(client.signature_schemes()).or_else(|| self.0.first().cloned())
    }
}

impl ResolvesClientCert for KeyChoice {
    fn resolve(&self, _: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.choose_key(schemes)
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl KeyStore {
    /// Reads a key store. The error names the configuration key, the file and the remedy.
    pub(super) fn load(store: &StoreKeys, keys: &TlsKeys) -> Result<Self, String> {
        let entries = store_reader::read_key_store(store)?.keys;
        let loaded_entries =
            entries.iter().map(|entry| load_entry(entry, store, &crypto_provider(keys)));
        let mut usable = Vec::new();
        let mut last_error = "it has no private key".to_owned();
        for key_store in loaded_entries.rev() {
            match key_store {
                Ok(key_store) => usable.insert(0, key_store),
                Err(reason) => last_error = reason,
            }
        }
        let mut usable = usable.into_iter();
        let mut key_store =
            usable.next().ok_or_else(|| store_reader::store_error(store, &last_error))?;
        let mut certified_keys = key_store.resolver.0.clone();
        for other_store in usable {
            certified_keys.extend(other_store.resolver.0.iter().cloned());
            key_store.public_keys.extend(other_store.public_keys);
            key_store.expires_at = key_store.expires_at.min(other_store.expires_at);
        }
        if entries.len() > 1 {
            let names =
                entries.iter().map(|entry| entry.alias.as_str()).filter(|entry| !entry.is_empty());
            let names = names.collect::<Vec<_>>().join(", ");
            key_store.selection_note = format!(
                "; it has {} private keys, and each peer gets the first one that it supports{}{names}",
                entries.len(),
                if names.is_empty() { "" } else { ": " }
            );
        }
        key_store.resolver = Arc::new(KeyChoice(certified_keys));
        Ok(key_store)
    }

    /// Others may identify this node by its subject or host names, so a replacement must not change them by
    /// mistake (`SslFactory.CertificateEntries.ensureCompatible`, 4.3.1).
    pub(super) fn check_replacement(
        &self,
        old_store: Option<&Self>,
        store: &StoreKeys,
        keys: &TlsKeys,
    ) -> Result<(), String> {
        let check_result =
            old_store.map_or(Ok(()), |old_store| self.check_same_identity(old_store, keys));
        check_result.map_err(|reason| store_reader::store_error(store, &reason))
    }

    fn check_same_identity(&self, old_store: &Self, keys: &TlsKeys) -> Result<(), String> {
        if self.subject.to_lowercase() != old_store.subject.to_lowercase()
            && !keys.allows_dn_changes
        {
            return Err(format!(
                "its new certificate has the subject {}, the old one {}; restart the node, or set \
                 ssl.allow.dn.changes=true",
                self.subject, old_store.subject
            ));
        }
        let lost_names: Vec<&str> =
            old_store.host_names.difference(&self.host_names).map(String::as_str).collect();
        if !lost_names.is_empty() && !keys.allows_san_changes {
            return Err(format!(
                "its new certificate lacks the host names {} of the old one; restart the node, or \
                 set ssl.allow.san.changes=true",
                lost_names.join(", ")
            ));
        }
        Ok(())
    }
}

impl ReloadableStore for KeyStore {
    fn is_equivalent(&self, other_store: &Self) -> bool {
        self.chain.first() == other_store.chain.first()
            && self.public_keys == other_store.public_keys
    }

    fn loaded_message(&self) -> String {
        let Self { subject, expiry_text, .. } = self;
        format!(
            "loaded the certificate of {subject}, valid until {expiry_text}{}",
            self.selection_note
        )
    }
}

fn load_entry(
    entry: &KeyStoreEntry,
    store: &StoreKeys,
    provider: &CryptoProvider,
) -> Result<KeyStore, String> {
    let key = entry.decrypt(store)?;
    let key = provider.key_provider.load_private_key(key).map_err(|error| {
        format!("its private key cannot be used ({error}); it must be RSA with 2048 to 8192 bits, EC or Ed25519")
    })?;
    let read_certificate =
        |der: &_| CertificateInfo::read(der).ok_or("one of its certificates cannot be read");
    let mut chain = entry.chain.clone();
    let mut certificates =
        chain.iter().map(|der| read_certificate(der)).collect::<Result<Vec<_>, _>>()?;
    // The public key identifies this node's certificate, whatever its position.
    let public_key = key.public_key().ok_or("its private key has no public key")?;
    let leaf = certificates.iter().position(|info| info.public_key == public_key.as_ref());
    let leaf = match leaf {
        Some(leaf) => leaf,
        None if certificates.is_empty() => return Err("it has no certificate".to_owned()),
        None => return Err("its private key fits none of its certificates".to_owned()),
    };
    certificates[..=leaf].rotate_right(1);
    chain[..=leaf].rotate_right(1);
    let certificate = &certificates[0];
    Ok(KeyStore {
        subject: certificate.subject.clone(),
        public_keys: vec![certificate.public_key.clone()],
        host_names: certificate.names.iter().cloned().collect(),
        selection_note: String::new(),
        chain: chain.clone(),
        expiry_text: certificate.ends.clone(),
        valid_from: certificate.begins_at,
        expires_at: certificates.iter().map(|info| info.ends_at).min().unwrap_or(Millis::MAX),
        resolver: Arc::new(KeyChoice(vec![Arc::new(CertifiedKey::new(chain, key))])),
    })
}
