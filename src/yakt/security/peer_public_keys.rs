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
use crate::security::tls::x509::CertificateInfo;
use crate::system::sockets::ConnectionStream;
use yakt_core::base::ids::Endpoint;

/// The controllers are asked at most this often, however many clients have unknown keys.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Time limit for a connection to a controller.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A controller connects to others before it listens, so its key is waited for this long.
const KEY_WAIT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of controllers that are asked.
const PROBED_CONTROLLERS_MAX: usize = 32;
/// Maximum number of addresses whose keys are remembered. A quorum that moves leaves old ones behind.
const CACHED_KEYS_MAX: usize = 1_024;

/// The public key of a client's certificate.
#[derive(Clone)]
pub(crate) struct ClientKey(Vec<u8>);

impl ClientKey {
    /// `None` if the certificate cannot be read.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        Some(Self(CertificateInfo::read(certificate)?.public_key))
    }
}

impl ListenerSecurity {
    /// Whether it is the key of this node's own certificate.
    pub(crate) fn has_key(&self, key: &ClientKey) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_own_key(&key.0))
    }
}

/// Host and port.
type Address = (String, u16);

/// The last known public keys of servers, by address.
#[derive(Default)]
pub(super) struct PeerKeyCache {
    keys_by_address: watch::Sender<BTreeMap<Address, Vec<u8>>>,
    /// Held by the task that asks all controllers.
    probe_rounds: Mutex<ProbeRounds>,
}

/// The last time that all controllers were asked.
#[derive(Default)]
struct ProbeRounds {
    started_at: Option<Instant>,
    /// When the last finished round began, and whether all controllers answered.
    last_finished_round: Option<(Instant, bool)>,
}

fn endpoint_address(endpoint: &Endpoint) -> Address {
    (endpoint.host.clone(), endpoint.port)
}

impl PeerKeyCache {
    /// Stores the key of a server whose certificate was verified.
    pub(super) fn record_key(&self, endpoint: &Endpoint, stream: &ConnectionStream) {
        let leaf = stream.certificates().and_then(<[_]>::first);
        let Some(key) = leaf
            .and_then(|certificate| CertificateInfo::read(certificate))
            .map(|certificate| certificate.public_key)
        else {
            return;
        };
        self.keys_by_address.send_if_modified(|keys| {
            let address = endpoint_address(endpoint);
            if keys.get(&address) == Some(&key) {
                return false;
            }
            if keys.len() >= CACHED_KEYS_MAX {
                keys.clear();
            }
            keys.insert(address, key);
            true
        });
    }
}

fn find_key_holder<'a>(
    keys: &BTreeMap<Address, Vec<u8>>,
    key: &[u8],
    controllers: &'a [Vec<Endpoint>],
) -> Option<&'a Endpoint> {
    let mut endpoints = controllers.iter().flatten();
    endpoints.find(|endpoint| {
        keys.get(&endpoint_address(endpoint)).is_some_and(|cached_key| cached_key == key)
    })
}

impl ConnectionSecurity {
    /// Which of these controllers had this public key at the last connection to it.
    pub(crate) fn holder_of<'a>(
        &self,
        key: &ClientKey,
        controllers: &'a [Vec<Endpoint>],
    ) -> Option<&'a Endpoint> {
        find_key_holder(&self.0.peer_keys.keys_by_address.borrow(), &key.0, controllers)
    }

    /// Connects to these controllers to find the one with this key. Ends as soon as it is found, when all
    /// have other keys, or after some seconds.
    pub(crate) async fn look_for_holder(self, key: ClientKey, controllers: Vec<Vec<Endpoint>>) {
        let mut keys = self.0.peer_keys.keys_by_address.subscribe();
        let key_found = async {
            let key_found =
                keys.wait_for(|keys| find_key_holder(keys, &key.0, &controllers).is_some());
            drop(key_found.await);
        };
        tokio::select! {
            () = key_found => {}
            () = self.wait_until_no_holder_found(&controllers) => {}
        }
    }

    async fn wait_until_no_holder_found(&self, controllers: &[Vec<Endpoint>]) {
        let start = Instant::now();
        if !self.probe_controllers(start, controllers).await {
            sleep_until(start + KEY_WAIT_TIMEOUT).await;
        }
    }

    /// Whether all controllers answered in a round that began after this time. [`Self::connect`] stores each
    /// key.
    async fn probe_controllers(
        &self,
        earliest_start: Instant,
        controllers: &[Vec<Endpoint>],
    ) -> bool {
        let mut rounds = self.0.peer_keys.probe_rounds.lock().await;
        if let Some((_, have_all_responded)) =
            rounds.last_finished_round.filter(|(started_at, _)| *started_at >= earliest_start)
        {
            return have_all_responded;
        }
        if let Some(started_at) = rounds.started_at {
            sleep_until(started_at + PROBE_INTERVAL).await;
        }
        let started_at = Instant::now();
        rounds.started_at = Some(started_at);
        let probes = controllers.iter().take(PROBED_CONTROLLERS_MAX);
        let probes = probes.map(|endpoints| self.connect(endpoints, CONNECT_TIMEOUT));
        let have_all_responded = join_all(probes).await.iter().all(Result::is_ok);
        rounds.last_finished_round = Some((started_at, have_all_responded));
        have_all_responded
    }
}
