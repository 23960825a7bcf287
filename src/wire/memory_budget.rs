//! The memory budget for requests and large responses, shared by all connections, so that many of them
//! together cannot exhaust the memory of the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::api::{self, SupportedApi};
use crate::ids::header::PEER_KEY_MIN;

/// The budget of all connections together: requests in flight, their decoded form, and large responses until
/// they are sent.
pub const BIG_BYTES_MAX: usize = 512 * 1024 * 1024;
/// A connection with at most this much memory is not counted.
pub const SMALL_BYTES_MAX: usize = 64 * 1024;

/// This fraction (one part in four) is reserved for brokers and controllers, so that clients that send or
/// read slowly cannot stop the replication of the log.
const NODE_RESERVE_DIVISOR: usize = 4;

/// The kind of sender that needs memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequesterKind {
    /// Any client.
    Client,
    /// A broker or a controller, determined by the API.
    Node,
}

impl RequesterKind {
    /// The kind of sender for this API key. Nothing else is known, because even the first request of a
    /// connection can be large.
    pub(super) fn from_api_key(key: i16) -> Self {
        if key >= PEER_KEY_MIN || api::find(key).is_some_and(SupportedApi::is_from_nodes) {
            Self::Node
        } else {
            Self::Client
        }
    }
}

/// The remaining budget.
#[derive(Debug)]
pub struct MemoryBudget {
    available_bytes: AtomicUsize,
    /// With at most this much left, clients get nothing.
    node_reserve_bytes: usize,
}

impl MemoryBudget {
    /// With so many bytes for all connections together.
    pub fn of(bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            available_bytes: AtomicUsize::new(bytes),
            node_reserve_bytes: bytes / NODE_RESERVE_DIVISOR,
        })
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
    pub fn none(budget: &Arc<MemoryBudget>) -> Self {
        Self { budget: Arc::clone(budget), used_bytes: 0, charged_bytes: 0 }
    }

    /// Takes this many more bytes, unless less is left for this kind of sender.
    #[must_use]
    pub fn take(&mut self, bytes: usize, requester: RequesterKind) -> bool {
        let used_bytes = self.used_bytes.saturating_add(bytes);
        if used_bytes > SMALL_BYTES_MAX {
            let additional = used_bytes.saturating_sub(self.charged_bytes);
            let reserved_bytes =
                if requester == RequesterKind::Client { self.budget.node_reserve_bytes } else { 0 };
            let take = |available_bytes: usize| {
                available_bytes
                    .checked_sub(additional)
                    .filter(|available_bytes| *available_bytes >= reserved_bytes)
            };
            let available_bytes = &self.budget.available_bytes;
            if available_bytes.fetch_update(Ordering::AcqRel, Ordering::Acquire, take).is_err() {
                return false;
            }
            self.charged_bytes = used_bytes;
        }
        self.used_bytes = used_bytes;
        true
    }

    /// Releases this many bytes.
    pub fn release_bytes(&mut self, bytes: usize) {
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
}
