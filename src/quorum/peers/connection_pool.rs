//! Keeps unused connections to other nodes open.
//!
//! openraft creates a client for each vote that it requests, and an election has little time. TLS and a login
//! take several round trips, which can be more than that time between distant nodes or on a busy machine. So
//! a connection is kept for the next client.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::peer_connection::PeerConnection;
use crate::locks::lock;

/// Number of connections that are kept for each node: one for votes, one for replication.
const IDLE_CONNECTIONS_MAX: usize = 2;

/// Clones share one state.
#[derive(Clone, Default)]
pub(crate) struct ConnectionPool(Arc<Mutex<BTreeMap<u64, Vec<PeerConnection>>>>);

impl ConnectionPool {
    /// Puts a connection back, unless enough are kept or responses are outstanding.
    pub(crate) fn put_back(&self, node: u64, connection: PeerConnection) {
        let mut pool = lock(&self.0);
        let idle_connections = pool.entry(node).or_default();
        if idle_connections.len() < IDLE_CONNECTIONS_MAX && connection.is_idle() {
            idle_connections.push(connection);
        }
    }

    /// A connection that can still be used.
    pub(crate) fn take(&self, node: u64) -> Option<PeerConnection> {
        loop {
            let mut connection = lock(&self.0).get_mut(&node)?.pop()?;
            if connection.is_open() {
                return Some(connection);
            }
        }
    }
}
