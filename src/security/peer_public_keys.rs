//! Recognises other controllers by the public key of their certificate: each controller uses the same
//! certificate as a server, which this node sees when it connects to it, and as a client. A name in a
//! certificate would not be sufficient, because services on one machine, and certificates from one script,
//! have common names.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use rustls::pki_types::CertificateDer;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep_until};

use super::{ConnectionSecurity, ListenerSecurity};
use crate::ids::Endpoint;
use crate::sockets::ConnectionStream;
use crate::tls::x509::CertificateInfo;

/// The controllers are asked at most this often, however many clients have unknown keys.
const ASKED_EVERY: Duration = Duration::from_secs(1);
/// Time limit for a connection to a controller.
const CONNECTED_WITHIN: Duration = Duration::from_secs(1);
/// A controller connects to others before it listens, so its key is waited for this long.
const WAITED_WITHIN: Duration = Duration::from_secs(3);
/// Maximum number of controllers that are asked.
const ASKED_MAX: usize = 32;
/// Maximum number of addresses whose keys are remembered. A quorum that moves leaves old ones behind.
const REMEMBERED_MAX: usize = 1_024;

/// The public key of a client's certificate.
#[derive(Clone)]
pub struct ClientKey(Vec<u8>);

impl ClientKey {
    /// `None` if the certificate cannot be read.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        Some(Self(CertificateInfo::read(certificate)?.public_key))
    }
}

impl ListenerSecurity {
    /// Whether it is the key of this node's own certificate.
    pub fn has_key(&self, key: &ClientKey) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_own_key(&key.0))
    }
}

/// Host and port.
type Address = (String, u16);

/// The last known public keys of servers, by address.
#[derive(Default)]
pub(super) struct ShownKeys {
    by_address: watch::Sender<BTreeMap<Address, Vec<u8>>>,
    /// Held by the task that asks all controllers.
    rounds: Mutex<Rounds>,
}

/// The last time that all controllers were asked.
#[derive(Default)]
struct Rounds {
    begun: Option<Instant>,
    /// When the last finished round began, and whether all controllers answered.
    finished: Option<(Instant, bool)>,
}

fn address(endpoint: &Endpoint) -> Address {
    (endpoint.host.clone(), endpoint.port)
}

impl ShownKeys {
    /// Stores the key of a server whose certificate was verified.
    pub(super) fn note(&self, endpoint: &Endpoint, stream: &ConnectionStream) {
        let leaf = stream.certificates().and_then(<[_]>::first);
        let Some(key) = leaf.and_then(|it| CertificateInfo::read(it)).map(|it| it.public_key)
        else {
            return;
        };
        self.by_address.send_if_modified(|keys| {
            let address = address(endpoint);
            if keys.get(&address) == Some(&key) {
                return false;
            }
            if keys.len() >= REMEMBERED_MAX {
                keys.clear();
            }
            keys.insert(address, key);
            true
        });
    }
}

fn holder<'a>(
    keys: &BTreeMap<Address, Vec<u8>>,
    key: &[u8],
    controllers: &'a [Vec<Endpoint>],
) -> Option<&'a Endpoint> {
    let mut endpoints = controllers.iter().flatten();
    endpoints.find(|it| keys.get(&address(it)).is_some_and(|shown| shown == key))
}

impl ConnectionSecurity {
    /// Which of these controllers had this public key at the last connection to it.
    pub fn holder_of<'a>(
        &self,
        key: &ClientKey,
        controllers: &'a [Vec<Endpoint>],
    ) -> Option<&'a Endpoint> {
        holder(&self.0.shown.by_address.borrow(), &key.0, controllers)
    }

    /// Connects to these controllers to find the one with this key. Ends as soon as it is found, when all
    /// have other keys, or after some seconds.
    pub async fn look_for_holder(self, key: ClientKey, controllers: Vec<Vec<Endpoint>>) {
        let mut keys = self.0.shown.by_address.subscribe();
        let found = async {
            let found = keys.wait_for(|keys| holder(keys, &key.0, &controllers).is_some());
            drop(found.await);
        };
        tokio::select! {
            () = found => {}
            () = self.wait_until_no_holder_found(&controllers) => {}
        }
    }

    async fn wait_until_no_holder_found(&self, controllers: &[Vec<Endpoint>]) {
        let came = Instant::now();
        if !self.ask_for_keys(came, controllers).await {
            sleep_until(came + WAITED_WITHIN).await;
        }
    }

    /// Whether all controllers answered in a round that began after this time. [`Self::connect`] stores each
    /// key.
    async fn ask_for_keys(&self, since: Instant, controllers: &[Vec<Endpoint>]) -> bool {
        let mut rounds = self.0.shown.rounds.lock().await;
        if let Some((_, all)) = rounds.finished.filter(|(begun, _)| *begun >= since) {
            return all;
        }
        if let Some(begun) = rounds.begun {
            sleep_until(begun + ASKED_EVERY).await;
        }
        let begun = Instant::now();
        rounds.begun = Some(begun);
        let asked = controllers.iter().take(ASKED_MAX);
        let asked = asked.map(|endpoints| self.connect(endpoints, CONNECTED_WITHIN));
        let all = join_all(asked).await.iter().all(Result::is_ok);
        rounds.finished = Some((begun, all));
        all
    }
}
