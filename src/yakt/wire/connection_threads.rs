//! Decides on which threads a connection runs, so that no work for clients delays Raft, the controller or a broker.
//!
//! A connection begins on the threads for logins, and moves with its socket before each request that belongs elsewhere. That
//! takes a few system calls, and most connections move once. A client that sends short writes in a row runs beside the
//! controller, which decides them anyway: two changes of the thread would add a fifth to the time of each.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Mutex;

use tokio::runtime::Handle;

use crate::system::turn_queue::TurnQueue;
use yakt_core::api::{self, ApiHandler};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::locks::lock;

use super::connection_limits::{ConnectionClass, ConnectionLimits};

/// A longer request is checked and decoded only in its turn.
pub(super) const SHORT_REQUEST_BYTES_MAX: usize = 4 * 1024;
/// Brokers send these before they show who they are, and when they log in again.
const LOGIN_APIS: [ApiKey; 3] =
    [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];
/// Most addresses of brokers and controllers that are remembered.
const NODE_ADDRESSES_MAX: usize = 2 * ConnectionLimits::MOST.brokers;

/// The threads on which a connection runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ThreadGroup {
    /// They accept connections, and run TLS handshakes and logins.
    Logins,
    /// They run all reads, and the other requests of clients.
    Clients,
    /// They run Raft, the controller, and the requests of voters and brokers.
    Quorum,
}

/// What is known of a connection and of its next request.
pub(super) struct NextRequest {
    pub(super) key: i16,
    pub(super) is_short: bool,
    pub(super) class: ConnectionClass,
    /// Whether the connection has shown itself a client's. Until then it may be a broker's.
    pub(super) is_admitted_client: bool,
    pub(super) follows_write: bool,
}

impl NextRequest {
    /// `None`: it is answered where the connection is.
    pub(super) fn thread_group(&self) -> Option<ThreadGroup> {
        let is_short_write = self.is_short && is_write(self.key);
        let is_part_of_login = LOGIN_APIS.iter().any(|api| *api as i16 == self.key);
        let is_for_quorum = match self.class {
            ConnectionClass::Controller => true,
            _ if is_part_of_login && self.is_short && !self.is_admitted_client => {
                return None;
            }
            ConnectionClass::Broker => {
                is_short_write || api::find(self.key).is_some_and(|row| row.is_from_nodes())
            }
            ConnectionClass::Client => is_short_write && self.follows_write,
        };
        Some(if is_for_quorum { ThreadGroup::Quorum } else { ThreadGroup::Clients })
    }
}

/// An Envelope counts as a write. A read in it is passed to the threads for clients.
pub(super) fn is_write(key: i16) -> bool {
    api::find(key)
        .is_some_and(|row| matches!(row.kind, ApiHandler::Write(_)) || row.key == ApiKey::Envelope)
}

/// Whether the request is answered from the state of this node.
pub(super) fn is_read(key: i16) -> bool {
    api::find(key).is_some_and(|row| {
        matches!(row.kind, ApiHandler::Read(_)) || row.key == ApiKey::DescribeQuorum
    })
}

/// The threads of a node's connections, and the lines of their TLS handshakes.
pub(super) struct ConnectionThreads {
    logins: Handle,
    clients: Handle,
    quorum: Handle,
    node_addresses: Mutex<BTreeSet<IpAddr>>,
    node_handshakes: TurnQueue,
    other_handshakes: TurnQueue,
}

impl ConnectionThreads {
    /// The caller runs on the threads of the quorum.
    pub(super) fn new(logins: Handle, clients: Handle) -> Self {
        Self {
            logins,
            clients,
            quorum: Handle::current(),
            node_addresses: Mutex::default(),
            node_handshakes: TurnQueue::newest_first(),
            other_handshakes: TurnQueue::newest_first(),
        }
    }

    pub(super) fn handle(&self, group: ThreadGroup) -> &Handle {
        match group {
            ThreadGroup::Logins => &self.logins,
            ThreadGroup::Clients => &self.clients,
            ThreadGroup::Quorum => &self.quorum,
        }
    }

    /// A broker or a controller has connected from this address.
    pub(super) fn note_node_address(&self, address: IpAddr) {
        let mut addresses = lock(&self.node_addresses);
        if addresses.len() >= NODE_ADDRESSES_MAX {
            addresses.pop_first();
        }
        addresses.insert(address);
    }

    /// A handshake takes milliseconds, and does not say who has begun it. So known addresses have a line of their own, and a
    /// node with another address gets ahead of the clients that have connected before it.
    pub(super) fn handshake_line(&self, address: IpAddr) -> &TurnQueue {
        if lock(&self.node_addresses).contains(&address) {
            &self.node_handshakes
        } else {
            &self.other_handshakes
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ConnectionClass::{Broker, Client, Controller};
    use super::ThreadGroup::{Clients, Quorum};
    use super::*;

    #[test]
    fn only_nodes_and_streams_of_short_writes_run_beside_the_controller() {
        for (class, key, is_short, follows_write, expected) in [
            (Client, ApiKey::ApiVersions, true, false, None),
            (Client, ApiKey::ApiVersions, false, false, Some(Clients)),
            (Client, ApiKey::Metadata, true, true, Some(Clients)),
            (Client, ApiKey::Fetch, true, true, Some(Clients)),
            (Client, ApiKey::CreateTopics, true, false, Some(Clients)),
            (Client, ApiKey::CreateTopics, true, true, Some(Quorum)),
            (Client, ApiKey::CreateTopics, false, true, Some(Clients)),
            (Broker, ApiKey::SaslHandshake, true, false, None),
            (Broker, ApiKey::Fetch, true, false, Some(Quorum)),
            (Broker, ApiKey::AlterPartition, false, false, Some(Quorum)),
            (Broker, ApiKey::Envelope, true, false, Some(Quorum)),
            (Broker, ApiKey::Envelope, false, true, Some(Clients)),
            (Broker, ApiKey::Metadata, true, true, Some(Clients)),
            (Controller, ApiKey::DescribeQuorum, true, false, Some(Quorum)),
        ] {
            let request = NextRequest {
                key: key as i16,
                is_short,
                class,
                is_admitted_client: false,
                follows_write,
            };
            assert_eq!(
                request.thread_group(),
                expected,
                "{class:?} {key:?} {is_short} {follows_write}"
            );
        }
    }
}
