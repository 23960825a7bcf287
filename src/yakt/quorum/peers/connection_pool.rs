//! Keeps unused connections to other nodes open.
//!
//! openraft creates a client for each vote that it requests. A connection takes a round trip, and TLS and a login take several
//! more. So a connection is kept for the next client: from the pre-vote to the vote, and from there to the first entries.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use super::peer_connection::PeerConnection;
use yakt_core::base::locks::lock;

/// Number of connections that are kept for each node: one for votes, one for replication.
const IDLE_CONNECTIONS_MAX: usize = 2;
/// An older connection is not used: a NAT may have forgotten it, or the node may have moved.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);

/// Clones share one state.
#[derive(Clone, Default)]
pub(crate) struct ConnectionPool(Arc<Mutex<BTreeMap<u64, Vec<IdleConnection>>>>);

struct IdleConnection {
    connection: PeerConnection,
    idle_since: Instant,
}

impl ConnectionPool {
    /// Puts a connection back, unless enough are kept or responses are outstanding.
    pub(crate) fn put_back(&self, node: u64, connection: PeerConnection) {
        let mut pool = lock(&self.0);
        let idle_connections = pool.entry(node).or_default();
        idle_connections.retain(|idle| idle.idle_since.elapsed() <= IDLE_TIME_MAX);
        if idle_connections.len() < IDLE_CONNECTIONS_MAX && connection.is_idle() {
            idle_connections.push(IdleConnection { connection, idle_since: Instant::now() });
        }
    }

    /// Closes the connections to this node, after another connection to it has failed. A NAT or a firewall that has forgotten one
    /// connection has probably forgotten these too, and each of them would take a time limit to fail.
    pub(super) fn close_connections(&self, node: u64) {
        lock(&self.0).remove(&node);
    }

    /// A connection that can still be used.
    pub(crate) fn take(&self, node: u64) -> Option<PeerConnection> {
        loop {
            let IdleConnection { mut connection, idle_since } =
                lock(&self.0).get_mut(&node)?.pop()?;
            if idle_since.elapsed() <= IDLE_TIME_MAX && connection.is_open() {
                return Some(connection);
            }
        }
    }
}
