//! TLS without a socket: Kafka's `ssl.*` keys become configurations of rustls, and a peer's certificate
//! becomes its principal. Changed files are loaded while the node runs, because certificates expire.

pub(crate) mod x509;
mod active_config;
pub(crate) mod fuzzing;
mod handshake_signature;
pub(crate) mod jks;
mod key_store;
mod pkcs12;
mod path;
pub(crate) mod pem;
mod store_reader;
mod trust_store;
mod store_reload;
mod certificate_errors;

use std::sync::{Arc, Mutex};

use anyhow::anyhow;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ServerConfig};

use active_config::ActiveTlsConfig;
pub(crate) use certificate_errors::describe_error;
use key_store::KeyStore;
use path::Purpose;
use store_reload::{StoreWatch, WatchedStore, reload_event};
use trust_store::{TrustStore, check_host_name};
use x509::CertificateInfo;
use yakt_core::base::ids::Millis;
use yakt_core::base::locks::lock;
use yakt_core::settings::tls::{ClientAuth, TlsKeys};

/// What a listener needs its stores for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TlsUse {
    /// It accepts connections, so it needs a certificate.
    pub serves: bool,
    /// It requests client certificates, so it needs a trust store.
    pub asks: bool,
    /// It connects to others, so it needs a trust store.
    pub dials: bool,
}

impl TlsUse {
    /// The use of a listener with these keys; `dials`: this node also uses them to connect to others.
    pub fn of(keys: &TlsKeys, dials: bool) -> Self {
        Self { serves: true, asks: keys.client_auth != ClientAuth::None, dials }
    }
}

/// A change of a store while the node runs, with its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreEvent {
    /// The new content is in use.
    Loaded(String),
    /// The new content is invalid, and the old one stays in use.
    Kept(String),
}

/// TLS of one listener: its certificate, its trust store, and the principals of its peers. Clones share
/// everything.
#[derive(Clone, Debug)]
pub struct Tls(Arc<TlsInner>);

#[derive(Debug)]
struct TlsInner {
    usage: TlsUse,
    active_config: Mutex<Arc<ActiveTlsConfig>>,
    /// Held while files are read. [`Self::active_config`] does not need it.
    store_watch: Mutex<StoreWatch>,
}

impl Tls {
    /// Reads the stores. The error names the configuration key, the file and the remedy.
    pub fn load(keys: &TlsKeys, usage: TlsUse) -> anyhow::Result<Self> {
        let (active_config, watch) =
            load_active_config(keys, usage).map_err(|reason| anyhow!(reason))?;
        let active_config = Mutex::new(Arc::new(active_config));
        let store_watch = Mutex::new(watch);
        Ok(Self(Arc::new(TlsInner { usage, active_config, store_watch })))
    }

    /// The current configuration for accepted connections.
    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.active_config().server_config)
    }

    /// The current configuration for connections to others.
    pub fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.active_config().client_config)
    }

    /// Loads changed files if their content is valid. This reads files, so it may take some time, but blocks
    /// no connection.
    pub fn refresh(&self) -> Vec<StoreEvent> {
        let mut watch = lock(&self.0.store_watch);
        let active_config = self.active_config();
        let keys = &active_config.tls_settings;
        let trust = watch.trust_store.reload_if_changed(
            keys.trust_store.as_ref(),
            active_config.trust_store.as_ref(),
            TrustStore::load,
        );
        let key_store = watch.key_store.reload_if_changed(
            keys.key_store.as_ref(),
            active_config.key_store.as_ref(),
            |store| {
                let key_store = KeyStore::load(store, keys)?;
                key_store.check_replacement(active_config.key_store.as_deref(), store, keys)?;
                Ok(key_store)
            },
        );
        if trust.is_some() || key_store.is_some() {
            let key_store = key_store.or_else(|| active_config.key_store.clone());
            let trust = trust.or_else(|| active_config.trust_store.clone());
            match ActiveTlsConfig::new(keys, key_store, trust) {
                Ok(new_config) => *lock(&self.0.active_config) = Arc::new(new_config),
                Err(reason) => return vec![StoreEvent::Kept(reason)],
            }
        }
        watch.take_events()
    }

    /// Uses other keys, as Kafka's tools set them while a node runs. After an error nothing has changed.
    pub fn replace(&self, keys: &TlsKeys) -> Result<Vec<StoreEvent>, String> {
        let mut watch = lock(&self.0.store_watch);
        let config_before = self.active_config();
        let (new_config, new_watch) = load_active_config(keys, self.0.usage)?;
        if let (Some(key_store), Some(store)) = (&new_config.key_store, &keys.key_store) {
            key_store.check_replacement(config_before.key_store.as_deref(), store, keys)?;
        }
        let mut events = watch.take_events();
        events.extend(reload_event(
            keys.trust_store.as_ref(),
            config_before.trust_store.as_ref(),
            new_config.trust_store.as_ref(),
        ));
        events.extend(reload_event(
            keys.key_store.as_ref(),
            config_before.key_store.as_ref(),
            new_config.key_store.as_ref(),
        ));
        *watch = new_watch;
        *lock(&self.0.active_config) = Arc::new(new_config);
        Ok(events)
    }

    /// When the first certificate of this node's chain expires; `None` without a chain.
    pub(crate) fn ends_at(&self) -> Option<Millis> {
        self.active_config().key_store.as_ref().map(|key_store| key_store.expires_at)
    }

    /// Of the authorities in the trust store on which this node's chain depends, the one that expires first. YAKt, like Java,
    /// accepts an expired one, but clients with OpenSSL do not.
    pub(crate) fn first_expiring_authority(&self) -> Option<CertificateInfo> {
        let active_config = self.active_config();
        let last_certificate = active_config.key_store.as_ref()?.chain.last()?;
        active_config.trust_store.as_ref()?.first_expiring_authority(last_certificate)
    }

    /// When this node's certificate becomes valid.
    pub(crate) fn begins_at(&self) -> Option<Millis> {
        self.active_config().key_store.as_ref().map(|key_store| key_store.valid_from)
    }

    /// The principal that this node's certificate has by its own mapping rules.
    pub(crate) fn own_principal(&self) -> Option<String> {
        let active_config = self.active_config();
        self.principal(Some(&active_config.key_store.as_ref()?.chain)).ok()
    }

    /// The principal of a peer with these certificates, as `User:name`. The error is a message for the log:
    /// no rule of `ssl.principal.mapping.rules` matches, so the peer must be refused.
    pub fn principal(&self, peer: Option<&[CertificateDer<'_>]>) -> Result<String, String> {
        let Some(leaf) = peer.and_then(<[_]>::first) else {
            return Ok("User:ANONYMOUS".to_owned());
        };
        let subject = CertificateInfo::read(leaf).ok_or("its certificate cannot be read")?.subject;
        let name = self.active_config().tls_settings.rules.name_of(&subject);
        name.map(|name| format!("User:{name}")).ok_or_else(|| {
            format!(
                "no rule of ssl.principal.mapping.rules matches {subject}; add DEFAULT at the end"
            )
        })
    }

    /// Whether a server must have a certificate for its host name.
    pub(crate) fn checks_host_name(&self) -> bool {
        self.active_config().tls_settings.checks_host_name
    }

    /// Whether this is the public key of this node's certificate.
    pub(crate) fn is_own_key(&self, public_key: &[u8]) -> bool {
        self.active_config().key_store.as_ref().is_some_and(|key_store| {
            key_store.public_keys.iter().any(|key_store| key_store == public_key)
        })
    }

    /// Why a peer with the same trust store refuses this node's certificate: as a server under this host
    /// name, and as a client.
    pub(crate) fn objections(
        &self,
        host: Option<&str>,
        connects: bool,
        now: UnixTime,
    ) -> Vec<String> {
        let active_config = self.active_config();
        let (Some(key_store), Some(trust)) = (&active_config.key_store, &active_config.trust_store)
        else {
            return Vec::new();
        };
        let Some((leaf, intermediates)) = key_store.chain.split_first() else { return Vec::new() };
        let provider = active_config::crypto_provider(&active_config.tls_settings);
        let verify =
            |purpose| trust.check_certificate(leaf, intermediates, purpose, now, &provider);
        let mut errors = vec![verify(Purpose::Server)];
        if connects {
            errors.push(verify(Purpose::Client));
        }
        if let Some(host) = host.filter(|_| active_config.tls_settings.checks_host_name) {
            let name = ServerName::try_from(host)
                .map_err(|error| path::certificate_error(error.to_string()));
            errors.push(name.and_then(|name| check_host_name(leaf, &name)));
        }
        let mut reasons = Vec::new();
        for error in errors.into_iter().filter_map(Result::err) {
            let reason = describe_error(&error);
            if !reasons.contains(&reason) {
                reasons.push(reason);
            }
        }
        reasons
    }

    fn active_config(&self) -> Arc<ActiveTlsConfig> {
        Arc::clone(&lock(&self.0.active_config))
    }
}

fn load_active_config(
    keys: &TlsKeys,
    usage: TlsUse,
) -> Result<(ActiveTlsConfig, StoreWatch), String> {
    let checks_clients = usage.asks || usage.serves && keys.client_auth != ClientAuth::None;
    if usage.serves && keys.key_store.is_none() {
        return Err(
            "ssl.keystore.location: it must be set, since TLS needs a certificate".to_owned()
        );
    }
    if (checks_clients || usage.dials) && keys.trust_store.is_none() {
        let reason = if checks_clients {
            "client certificates are checked with it"
        } else {
            "the certificates of other controllers \
             are checked with it"
        };
        return Err(format!("ssl.truststore.location: it must be set, since {reason}"));
    }
    let key_store = keys.key_store.as_ref();
    let trust = keys.trust_store.as_ref();
    let mut watch = StoreWatch {
        key_store: WatchedStore::new(key_store),
        trust_store: WatchedStore::new(trust),
    };
    let trust = trust.map(TrustStore::load).transpose()?.map(Arc::new);
    let key_store = key_store.map(|store| KeyStore::load(store, keys)).transpose()?.map(Arc::new);
    if key_store.as_ref().is_some_and(|key_store| !key_store.selection_note.is_empty()) {
        watch.key_store.add_event(reload_event(keys.key_store.as_ref(), None, key_store.as_ref()));
    }
    Ok((ActiveTlsConfig::new(keys, key_store, trust)?, watch))
}

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
