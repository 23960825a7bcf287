//! TLS without a socket: Kafka's `ssl.*` keys become configurations of rustls, and a peer's certificate
//! becomes its principal. Changed files are loaded while the node runs, because certificates expire.

pub mod x509;
mod active_config;
pub mod fuzzing;
mod handshake_signature;
pub mod jks;
mod key_store;
mod pkcs12;
mod path;
pub mod pem;
mod store_reader;
mod trust_store;
mod store_reload;
mod certificate_errors;

use std::sync::{Arc, Mutex};

use anyhow::anyhow;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, ServerConfig};

use crate::ids::Millis;
use crate::locks::lock;
use crate::settings::tls::{ClientAuth, TlsKeys};
use active_config::ActiveTlsConfig;
pub use certificate_errors::describe_error;
use key_store::KeyStore;
use path::Purpose;
use store_reload::{StoreWatch, WatchedStore, reload_event};
use trust_store::{TrustStore, check_host_name};
use x509::CertificateInfo;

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
    need: TlsUse,
    current: Mutex<Arc<ActiveTlsConfig>>,
    /// Held while files are read. [`Self::current`] does not need it.
    watch: Mutex<StoreWatch>,
}

impl Tls {
    /// Reads the stores. The error names the configuration key, the file and the remedy.
    pub fn load(keys: &TlsKeys, need: TlsUse) -> anyhow::Result<Self> {
        let (current, watch) = load(keys, need).map_err(|why| anyhow!(why))?;
        let (current, watch) = (Mutex::new(Arc::new(current)), Mutex::new(watch));
        Ok(Self(Arc::new(TlsInner { need, current, watch })))
    }

    /// The current configuration for accepted connections.
    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().server)
    }

    /// The current configuration for connections to others.
    pub fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.current().client)
    }

    /// Loads changed files if their content is valid. This reads files, so it may take some time, but blocks
    /// no connection.
    pub fn refresh(&self) -> Vec<StoreEvent> {
        let mut watch = lock(&self.0.watch);
        let current = self.current();
        let keys = &current.keys;
        let trust = watch.trust.reload_if_changed(
            keys.trust_store.as_ref(),
            current.trust_store.as_ref(),
            TrustStore::load,
        );
        let own = watch.own.reload_if_changed(
            keys.key_store.as_ref(),
            current.key_store.as_ref(),
            |store| {
                let own = KeyStore::load(store, keys)?;
                own.check_successor_of(current.key_store.as_deref(), store, keys)?;
                Ok(own)
            },
        );
        if trust.is_some() || own.is_some() {
            let own = own.or_else(|| current.key_store.clone());
            let trust = trust.or_else(|| current.trust_store.clone());
            match ActiveTlsConfig::new(keys, own, trust) {
                Ok(next) => *lock(&self.0.current) = Arc::new(next),
                Err(why) => return vec![StoreEvent::Kept(why)],
            }
        }
        watch.events()
    }

    /// Uses other keys, as Kafka's tools set them while a node runs. After an error nothing has changed.
    pub fn replace(&self, keys: &TlsKeys) -> Result<Vec<StoreEvent>, String> {
        let mut watch = lock(&self.0.watch);
        let before = self.current();
        let (next, seen) = load(keys, self.0.need)?;
        if let (Some(own), Some(store)) = (&next.key_store, &keys.key_store) {
            own.check_successor_of(before.key_store.as_deref(), store, keys)?;
        }
        let mut events = watch.events();
        events.extend(reload_event(
            keys.trust_store.as_ref(),
            before.trust_store.as_ref(),
            next.trust_store.as_ref(),
        ));
        events.extend(reload_event(
            keys.key_store.as_ref(),
            before.key_store.as_ref(),
            next.key_store.as_ref(),
        ));
        *watch = seen;
        *lock(&self.0.current) = Arc::new(next);
        Ok(events)
    }

    /// When the first certificate of this node's chain expires; `None` without a chain.
    pub fn ends_at(&self) -> Option<Millis> {
        self.current().key_store.as_ref().map(|own| own.ends_at)
    }

    /// When this node's certificate becomes valid.
    pub fn begins_at(&self) -> Option<Millis> {
        self.current().key_store.as_ref().map(|own| own.begins_at)
    }

    /// The principal that this node's certificate has by its own mapping rules.
    pub fn own_principal(&self) -> Option<String> {
        let current = self.current();
        self.principal(Some(&current.key_store.as_ref()?.chain)).ok()
    }

    /// The principal of a peer with these certificates, as `User:name`. The error is a message for the log:
    /// no rule of `ssl.principal.mapping.rules` matches, so the peer must be refused.
    pub fn principal(&self, peer: Option<&[CertificateDer<'_>]>) -> Result<String, String> {
        let Some(leaf) = peer.and_then(<[_]>::first) else {
            return Ok("User:ANONYMOUS".to_owned());
        };
        let subject = CertificateInfo::read(leaf).ok_or("its certificate cannot be read")?.subject;
        let name = self.current().keys.rules.name_of(&subject);
        name.map(|name| format!("User:{name}")).ok_or_else(|| {
            format!(
                "no rule of ssl.principal.mapping.rules matches {subject}; add DEFAULT at the end"
            )
        })
    }

    /// Whether this is the public key of this node's certificate.
    pub fn is_own_key(&self, public_key: &[u8]) -> bool {
        self.current()
            .key_store
            .as_ref()
            .is_some_and(|own| own.public_keys.iter().any(|own| own == public_key))
    }

    /// Why a peer with the same trust store refuses this node's certificate: as a server under this host
    /// name, and as a client.
    pub fn objections(&self, host: Option<&str>, connects: bool, now: UnixTime) -> Vec<String> {
        let current = self.current();
        let (Some(own), Some(trust)) = (&current.key_store, &current.trust_store) else {
            return Vec::new();
        };
        let Some((leaf, others)) = own.chain.split_first() else { return Vec::new() };
        let provider = active_config::provider(&current.keys);
        let authorizer = |purpose| trust.check(leaf, others, purpose, now, &provider);
        let mut errors = vec![authorizer(Purpose::Server)];
        if connects {
            errors.push(authorizer(Purpose::Client));
        }
        if let Some(host) = host.filter(|_| current.keys.checks_host_name) {
            let name = ServerName::try_from(host).map_err(|error| path::refused(error.to_string()));
            errors.push(name.and_then(|name| check_host_name(leaf, &name)));
        }
        let mut told = Vec::new();
        for error in errors.into_iter().filter_map(Result::err) {
            let why = describe_error(&error);
            if !told.contains(&why) {
                told.push(why);
            }
        }
        told
    }

    fn current(&self) -> Arc<ActiveTlsConfig> {
        Arc::clone(&lock(&self.0.current))
    }
}

fn load(keys: &TlsKeys, need: TlsUse) -> Result<(ActiveTlsConfig, StoreWatch), String> {
    let asks = need.asks || need.serves && keys.client_auth != ClientAuth::None;
    if need.serves && keys.key_store.is_none() {
        return Err(
            "ssl.keystore.location: it must be set, since TLS needs a certificate".to_owned()
        );
    }
    if (asks || need.dials) && keys.trust_store.is_none() {
        let why = if asks {
            "client certificates are checked with it"
        } else {
            "the certificates of other controllers \
             are checked with it"
        };
        return Err(format!("ssl.truststore.location: it must be set, since {why}"));
    }
    let (own, trust) = (keys.key_store.as_ref(), keys.trust_store.as_ref());
    let mut watch = StoreWatch { own: WatchedStore::now(own), trust: WatchedStore::now(trust) };
    let trust = trust.map(TrustStore::load).transpose()?.map(Arc::new);
    let own = own.map(|store| KeyStore::load(store, keys)).transpose()?.map(Arc::new);
    if own.as_ref().is_some_and(|own| !own.which.is_empty()) {
        watch.own.add_event(reload_event(keys.key_store.as_ref(), None, own.as_ref()));
    }
    Ok((ActiveTlsConfig::new(keys, own, trust)?, watch))
}

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
