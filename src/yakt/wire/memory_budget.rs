//! The memory budget for requests, and for the responses to writes. All connections share it, so that many of them together
//! cannot exhaust the memory of the node.
//!
//! A request that gets no memory closes its connection. Clients leave a reserve for brokers, and both leave one for Raft. The
//! responses to reads wait for their memory ([`ResponseMemory`]), and count towards the part of the clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::controller::forwarded_request_codec::CALL_KEY;
use crate::system::response_memory::ResponseMemory;
use yakt_core::api::{self, SupportedApi};
use yakt_core::base::ids::header::PEER_KEY_MIN;

use super::connection_limits::ConnectionClass;

/// The budget of all connections together: requests in flight, their decoded form, and large responses until
/// they are sent.
pub const BIG_BYTES_MAX: usize = 512 * 1024 * 1024;
/// A connection with at most this much memory is not counted.
pub(crate) const SMALL_BYTES_MAX: usize = 64 * 1024;

/// This fraction (one part in four) is reserved for brokers and controllers, so that clients that send or
/// read slowly cannot stop the replication of the log.
const NODE_RESERVE_DIVISOR: usize = 4;
/// What the connections of clients can take together.
pub(super) const CLIENT_BYTES_MAX: usize = BIG_BYTES_MAX - BIG_BYTES_MAX / NODE_RESERVE_DIVISOR;
/// This fraction of that reserve (a half) is for Raft's requests alone: four frames of the largest size.
const RAFT_RESERVE_DIVISOR: usize = 2;

/// The kind of sender that needs memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequesterKind {
    /// Any client.
    Client,
    /// A broker or a controller, determined by the API.
    Node,
}

impl RequesterKind {
    /// The kind of sender that uses this API key.
    pub(super) fn from_api_key(key: i16) -> Self {
        if key >= PEER_KEY_MIN || api::find(key).is_some_and(SupportedApi::is_from_nodes) {
            Self::Node
        } else {
            Self::Client
        }
    }
}

/// The class whose memory a request with this API key may use on a connection of this class. A key alone gives no right,
/// and what a follower forwards for its clients does not use the reserve of Raft.
pub(super) fn memory_class(key: i16, connection_class: ConnectionClass) -> ConnectionClass {
    if connection_class == ConnectionClass::Client {
        return connection_class;
    }
    let request_class = match RequesterKind::from_api_key(key) {
        RequesterKind::Client => ConnectionClass::Client,
        RequesterKind::Node if (PEER_KEY_MIN..CALL_KEY).contains(&key) => {
            ConnectionClass::Controller
        }
        RequesterKind::Node => ConnectionClass::Broker,
    };
    request_class.min(connection_class)
}

/// The remaining budget.
#[derive(Debug)]
pub struct MemoryBudget {
    available_bytes: AtomicUsize,
    /// With at most this much left, clients get nothing.
    node_reserve_bytes: usize,
    pub(super) responses: Arc<ResponseMemory>,
}

impl MemoryBudget {
    /// The budget of a node, whose HTTP listeners share the memory for responses.
    pub(super) fn of_node() -> Arc<Self> {
        Self::new(BIG_BYTES_MAX, Arc::clone(ResponseMemory::of_process()))
    }

    /// With so many bytes for all connections together, of which large responses can take half.
    pub fn of(bytes: usize) -> Arc<Self> {
        Self::new(bytes, ResponseMemory::new(bytes / 2))
    }

    fn new(bytes: usize, responses: Arc<ResponseMemory>) -> Arc<Self> {
        let node_reserve_bytes = bytes / NODE_RESERVE_DIVISOR;
        Arc::new(Self { available_bytes: AtomicUsize::new(bytes), node_reserve_bytes, responses })
    }
}

/// The share of one connection, released when dropped.
#[derive(Debug)]
pub struct MemoryReservation {
    budget: Arc<MemoryBudget>,
    /// The memory of the connection.
    used_bytes: usize,
    /// The part of it that is taken from the budget.
    charged_bytes: usize,
}

impl MemoryReservation {
    /// An empty share.
    pub(crate) fn none(budget: &Arc<MemoryBudget>) -> Self {
        Self { budget: Arc::clone(budget), used_bytes: 0, charged_bytes: 0 }
    }

    /// Takes this many more bytes, unless less is left for this kind of sender.
    #[must_use]
    pub(crate) fn take(&mut self, bytes: usize, requester: RequesterKind) -> bool {
        let class = match requester {
            RequesterKind::Client => ConnectionClass::Client,
            RequesterKind::Node => ConnectionClass::Controller,
        };
        self.take_for_class(bytes, class)
    }

    /// Takes this many more bytes, unless less is left for this class.
    #[must_use]
    pub(super) fn take_for_class(&mut self, bytes: usize, class: ConnectionClass) -> bool {
        let used_bytes = self.used_bytes.saturating_add(bytes);
        if used_bytes > SMALL_BYTES_MAX {
            let additional = used_bytes.saturating_sub(self.charged_bytes);
            let reserved_bytes = match class {
                ConnectionClass::Client => self
                    .budget
                    .node_reserve_bytes
                    .saturating_add(self.budget.responses.used_bytes()),
                ConnectionClass::Broker => self.budget.node_reserve_bytes / RAFT_RESERVE_DIVISOR,
                ConnectionClass::Controller => 0,
            };
            let take = |available_bytes: usize| {
                available_bytes
                    .checked_sub(additional)
                    .filter(|available_bytes| *available_bytes >= reserved_bytes)
            };
            let available_bytes = &self.budget.available_bytes;
            if available_bytes.try_update(Ordering::AcqRel, Ordering::Acquire, take).is_err() {
                return false;
            }
            self.charged_bytes = used_bytes;
        }
        self.used_bytes = used_bytes;
        true
    }

    /// Releases this many bytes.
    pub(crate) fn release_bytes(&mut self, bytes: usize) {
        self.used_bytes = self.used_bytes.saturating_sub(bytes);
        let charged_bytes = if self.used_bytes > SMALL_BYTES_MAX { self.used_bytes } else { 0 };
        let released_bytes = self.charged_bytes.saturating_sub(charged_bytes);
        if released_bytes > 0 {
            self.budget.available_bytes.fetch_add(released_bytes, Ordering::AcqRel);
            self.charged_bytes = charged_bytes;
        }
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.release_bytes(self.used_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_reservations_share_and_release_budget() {
        let budget = MemoryBudget::of(300_000);
        let available_bytes = || budget.available_bytes.load(Ordering::Relaxed);
        let mut first_reservation = MemoryReservation::none(&budget);
        let mut second_reservation = MemoryReservation::none(&budget);
        let take = |reservation: &mut MemoryReservation, bytes| {
            reservation.take(bytes, RequesterKind::Node)
        };
        assert!(
            take(&mut first_reservation, SMALL_BYTES_MAX) && available_bytes() == 300_000,
            "little is free"
        );
        assert!(
            take(&mut first_reservation, 1) && available_bytes() == 300_000 - SMALL_BYTES_MAX - 1,
            "much counts as a whole"
        );
        assert!(
            take(&mut first_reservation, 200_000 - SMALL_BYTES_MAX - 1)
                && available_bytes() == 100_000
        );
        assert!(!take(&mut second_reservation, 100_001) && available_bytes() == 100_000);
        assert!(take(&mut second_reservation, 100_000) && available_bytes() == 0);
        first_reservation.release_bytes(130_000);
        assert_eq!(available_bytes(), 130_000);
        drop(second_reservation);
        first_reservation.release_bytes(10_000);
        assert_eq!(available_bytes(), 300_000);
        assert!(take(&mut first_reservation, 240_000));
        drop(first_reservation);
        assert_eq!(available_bytes(), 300_000);
    }

    #[test]
    fn clients_cannot_use_memory_reserved_for_brokers_and_controllers() {
        let budget = MemoryBudget::of(400_000);
        let [mut client, mut other_client, mut node] =
            [(); 3].map(|()| MemoryReservation::none(&budget));
        assert!(!client.take(300_001, RequesterKind::Client));
        assert!(client.take(300_000, RequesterKind::Client));
        assert!(!other_client.take(SMALL_BYTES_MAX + 1, RequesterKind::Client));
        assert!(other_client.take(SMALL_BYTES_MAX, RequesterKind::Client), "little is free");
        assert!(node.take(100_000, RequesterKind::Node));
    }

    #[test]
    fn only_raft_requests_of_controllers_use_the_last_memory() {
        use ConnectionClass::{Broker, Client, Controller};
        let heartbeat = yakt_core::base::ids::ApiKey::BrokerHeartbeat as i16;
        for (key, connection_class, bytes_max) in [
            (PEER_KEY_MIN, Controller, 800_000),
            (CALL_KEY, Controller, 700_000),
            (heartbeat, Broker, 700_000),
            (PEER_KEY_MIN, Broker, 700_000),
            (yakt_core::base::ids::ApiKey::Metadata as i16, Broker, 600_000),
            (heartbeat, Client, 600_000),
            (PEER_KEY_MIN, Client, 600_000),
        ] {
            let mut reservation = MemoryReservation::none(&MemoryBudget::of(800_000));
            let class = memory_class(key, connection_class);
            assert!(reservation.take_for_class(bytes_max, class), "{key} {connection_class:?}");
            assert!(!reservation.take_for_class(1, class), "{key} {connection_class:?}");
        }
    }
}
