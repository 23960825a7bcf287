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
const KEPT_FOR_NODES: usize = 4;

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
    pub(super) fn of(key: i16) -> Self {
        match key >= PEER_KEY_MIN || api::find(key).is_some_and(SupportedApi::is_from_nodes) {
            true => Self::Node,
            false => Self::Client,
        }
    }
}

/// The remaining budget.
#[derive(Debug)]
pub struct MemoryBudget {
    left: AtomicUsize,
    /// With at most this much left, clients get nothing.
    kept_for_nodes: usize,
}

impl MemoryBudget {
    /// With so many bytes for all connections together.
    pub fn of(bytes: usize) -> Arc<Self> {
        Arc::new(Self { left: AtomicUsize::new(bytes), kept_for_nodes: bytes / KEPT_FOR_NODES })
    }
}

/// The share of one connection, released when dropped.
#[derive(Debug)]
pub struct MemoryReservation {
    budget: Arc<MemoryBudget>,
    /// The memory of the connection.
    held: usize,
    /// The part of it that is taken from the budget.
    counted: usize,
}

impl MemoryReservation {
    /// An empty share.
    pub fn none(budget: &Arc<MemoryBudget>) -> Self {
        Self { budget: Arc::clone(budget), held: 0, counted: 0 }
    }

    /// Takes this many more bytes, unless less is left for this kind of sender.
    #[must_use]
    pub fn take(&mut self, bytes: usize, asker: RequesterKind) -> bool {
        let held = self.held.saturating_add(bytes);
        if held > SMALL_BYTES_MAX {
            let more = held.saturating_sub(self.counted);
            let kept = if asker == RequesterKind::Client { self.budget.kept_for_nodes } else { 0 };
            let take = |left: usize| left.checked_sub(more).filter(|left| *left >= kept);
            let left = &self.budget.left;
            if left.fetch_update(Ordering::AcqRel, Ordering::Acquire, take).is_err() {
                return false;
            }
            self.counted = held;
        }
        self.held = held;
        true
    }

    /// Releases this many bytes.
    pub fn release_bytes(&mut self, bytes: usize) {
        self.held = self.held.saturating_sub(bytes);
        let counted = if self.held > SMALL_BYTES_MAX { self.held } else { 0 };
        let less = self.counted.saturating_sub(counted);
        if less > 0 {
            self.budget.left.fetch_add(less, Ordering::AcqRel);
            self.counted = counted;
        }
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.release_bytes(self.held);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_that_hold_much_share_what_there_is_and_give_it_back() {
        let budget = MemoryBudget::of(300_000);
        let left = || budget.left.load(Ordering::Relaxed);
        let (mut one, mut two) =
            (MemoryReservation::none(&budget), MemoryReservation::none(&budget));
        let take = |share: &mut MemoryReservation, bytes| share.take(bytes, RequesterKind::Node);
        assert!(take(&mut one, SMALL_BYTES_MAX) && left() == 300_000, "little is free");
        assert!(
            take(&mut one, 1) && left() == 300_000 - SMALL_BYTES_MAX - 1,
            "much counts as a whole"
        );
        assert!(take(&mut one, 200_000 - SMALL_BYTES_MAX - 1) && left() == 100_000);
        assert!(!take(&mut two, 100_001) && left() == 100_000);
        assert!(take(&mut two, 100_000) && left() == 0);
        one.release_bytes(130_000);
        assert_eq!(left(), 130_000);
        drop(two);
        one.release_bytes(10_000);
        assert_eq!(left(), 300_000);
        assert!(take(&mut one, 240_000));
        drop(one);
        assert_eq!(left(), 300_000);
    }

    #[test]
    fn clients_leave_a_part_to_nodes() {
        let budget = MemoryBudget::of(400_000);
        let [mut client, mut other, mut node] = [(); 3].map(|()| MemoryReservation::none(&budget));
        assert!(!client.take(300_001, RequesterKind::Client));
        assert!(client.take(300_000, RequesterKind::Client));
        assert!(!other.take(SMALL_BYTES_MAX + 1, RequesterKind::Client));
        assert!(other.take(SMALL_BYTES_MAX, RequesterKind::Client), "little is free");
        assert!(node.take(100_000, RequesterKind::Node));
    }
}
