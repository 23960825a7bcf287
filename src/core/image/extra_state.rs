//! Extra state: replicated state that Kafka's records cannot hold. Raft log entries carry it, and the file
//! beside a snapshot. It takes no metadata offset, so brokers never see it.
//!
//! Most of it is derived when records are applied: the state of each incarnation of a broker, and the newest
//! block of producer ids of each broker. Only one thing is replicated beside the records: which brokers are
//! *sessionless*. Such a broker was registered over HTTP; it sends no heartbeats, is never fenced for
//! silence, and is changed only over HTTP. The mark accompanies each RegisterBrokerRecord of the broker. A
//! RegisterBrokerRecord without it comes from a BrokerRegistration request and removes the mark.

use std::sync::Arc;

use imbl::{OrdMap, Vector};

use crate::base::ids::{BrokerEpoch, BrokerId, Offset, Stamp, Uuid};
use crate::records::ProducerIdsRecord;

use super::cluster::BrokerRegistration;

/// Most ended incarnations that are kept; the oldest are removed first.
pub(crate) const CLOSED_MAX: usize = 1_000;
/// Most brokers whose newest block of producer ids is kept.
pub(crate) const PRODUCER_BLOCKS_MAX: usize = 10_000;
/// Most replaced blocks of producer ids that are kept; the oldest are removed first.
pub(super) const REPLACED_BLOCKS_MAX: usize = 2_000;
/// How many producer ids a block has (`ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`, 4.3.1).
pub(crate) const PRODUCER_BLOCK_SIZE: i64 = 1_000;

/// The status of a broker in the HTTP API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BrokerStatus {
    /// Registered with a BrokerRegistration request, and not unfenced by a heartbeat yet.
    Init,
    /// Fenced.
    Fenced,
    /// Unfenced.
    Alive,
    /// Unregistered, or replaced by a later start of the same broker.
    Closed,
}

/// One incarnation of a broker, from its registration until it is unregistered or replaced.
#[derive(Clone, Debug, PartialEq)]
pub struct Incarnation {
    /// Its incarnation id: `internalUUID` in the original YAKt endpoints.
    pub id: Uuid,
    /// The id of the broker.
    pub broker_id: BrokerId,
    /// It was registered over HTTP and sends no heartbeats.
    pub sessionless: bool,
    /// Number of changes since its registration.
    pub changes: u32,
    /// When it registered.
    pub registered: Stamp,
    /// Its last change, if any.
    pub changed: Option<Stamp>,
    /// Whether a heartbeat has unfenced it at least once.
    pub was_unfenced: bool,
    /// Its last registration, if it ended; otherwise the image has it under the broker id.
    pub closed: Option<Arc<BrokerRegistration>>,
}

impl Incarnation {
    /// The time of its registration, last change or end, whichever is latest.
    pub fn stamp(&self) -> Stamp {
        self.changed.unwrap_or(self.registered)
    }
}

/// A block of producer ids, the newest that a broker got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerBlock {
    /// Its owner: a broker, or a YAKt node for InitProducerId.
    pub broker_id: BrokerId,
    /// The broker epoch in the request.
    pub broker_epoch: BrokerEpoch,
    /// The incarnation of the broker at that time, if it was registered.
    pub incarnation_id: Option<Uuid>,
    /// Its first id.
    pub first: i64,
    /// The first id after the block.
    pub next: i64,
    /// When it was allocated.
    pub stamp: Stamp,
}

/// All extra state. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct ExtraState {
    pub(super) incarnations: OrdMap<Uuid, Arc<Incarnation>>,
    /// Ended incarnations, the oldest first.
    pub(super) closed_incarnations: Vector<Uuid>,
    /// The newest end of an incarnation that is no longer kept.
    pub(super) last_evicted_offset: Option<Offset>,
    pub(super) producer_id_blocks: OrdMap<BrokerId, Arc<ProducerBlock>>,
    /// Earlier blocks with the stamp of the broker's next block, in the order of these stamps.
    pub(super) replaced_blocks: Vector<(Stamp, Arc<ProducerBlock>)>,
}

impl ExtraState {
    /// A broker registered. `previous_registration` is its previous registration, which ends if its incarnation differs.
    pub(super) fn on_broker_registered(
        &mut self,
        broker: &BrokerRegistration,
        previous_registration: Option<&Arc<BrokerRegistration>>,
    ) {
        if let Some(previous_registration) = previous_registration
            .filter(|registration| registration.incarnation_id != broker.incarnation_id)
        {
            self.on_incarnation_closed(previous_registration, broker.stamp);
        }
        let id = broker.incarnation_id;
        let previous_incarnation = self.incarnations.get(&id).cloned();
        if previous_incarnation
            .as_ref()
            .is_some_and(|previous_incarnation| previous_incarnation.closed.is_some())
        {
            self.closed_incarnations.retain(|closed_id| *closed_id != id);
        }
        let registration_stamp = previous_incarnation
            .as_ref()
            .map_or(broker.stamp, |previous_incarnation| previous_incarnation.registered);
        let incarnation = Incarnation {
            id,
            broker_id: broker.id,
            sessionless: false,
            changes: previous_incarnation
                .as_ref()
                .map_or(0, |previous_incarnation| previous_incarnation.changes + 1),
            registered: registration_stamp,
            changed: previous_incarnation.as_ref().map(|_| broker.stamp),
            was_unfenced: !broker.fenced
                || previous_incarnation
                    .is_some_and(|previous_incarnation| previous_incarnation.was_unfenced),
            closed: None,
        };
        self.incarnations.insert(id, Arc::new(incarnation));
    }

    /// The registration of a broker changed.
    pub(super) fn on_broker_changed(&mut self, broker: &BrokerRegistration) {
        self.edit_incarnation(broker.incarnation_id, |incarnation| {
            incarnation.changes += 1;
            incarnation.changed = Some(broker.stamp);
            incarnation.was_unfenced |= !broker.fenced;
        });
    }

    /// An incarnation of a broker ended.
    pub(super) fn on_incarnation_closed(&mut self, broker: &Arc<BrokerRegistration>, stamp: Stamp) {
        self.edit_incarnation(broker.incarnation_id, |incarnation| {
            incarnation.changes += 1;
            incarnation.changed = Some(stamp);
            incarnation.closed = Some(broker.clone());
        });
        self.closed_incarnations.push_back(broker.incarnation_id);
        while self.closed_incarnations.len() > CLOSED_MAX {
            if let Some(oldest_id) = self.closed_incarnations.pop_front() {
                let evicted_incarnation = self.incarnations.remove(&oldest_id);
                self.last_evicted_offset = self
                    .last_evicted_offset
                    .max(evicted_incarnation.map(|incarnation| incarnation.stamp().offset));
            }
        }
    }

    /// Marks this broker as sessionless.
    pub(super) fn mark_sessionless(&mut self, broker: &BrokerRegistration) {
        self.edit_incarnation(broker.incarnation_id, |incarnation| {
            incarnation.sessionless = true;
            if broker.stamp > incarnation.stamp() {
                incarnation.changed = Some(broker.stamp);
            }
        });
    }

    /// A block of producer ids was allocated; `previous_next_id` is the previous next id.
    pub(super) fn on_block_allocated(
        &mut self,
        record: &ProducerIdsRecord,
        incarnation_id: Option<Uuid>,
        previous_next_id: Option<i64>,
        stamp: Stamp,
    ) {
        // In snapshots the record has no broker.
        if record.is_without_broker() {
            return;
        }
        let next_id = record.next_producer_id;
        let block = ProducerBlock {
            broker_id: record.broker_id,
            broker_epoch: record.broker_epoch,
            incarnation_id,
            first: previous_next_id.unwrap_or_else(|| (next_id - PRODUCER_BLOCK_SIZE).max(0)),
            next: next_id,
            stamp,
        };
        if let Some(replaced_block) =
            self.producer_id_blocks.insert(record.broker_id, Arc::new(block))
        {
            self.replaced_blocks.push_back((stamp, replaced_block));
        }
        if self.replaced_blocks.len() > REPLACED_BLOCKS_MAX {
            self.replaced_blocks.pop_front();
        }
        if self.producer_id_blocks.len() > PRODUCER_BLOCKS_MAX {
            let oldest_block = self.producer_id_blocks.values().min_by_key(|block| block.stamp);
            if let Some(oldest_broker) = oldest_block.map(|block| block.broker_id) {
                self.producer_id_blocks.remove(&oldest_broker);
                self.replaced_blocks.retain(|(_, block)| block.broker_id != oldest_broker);
            }
        }
    }

    fn edit_incarnation(&mut self, id: Uuid, change: impl FnOnce(&mut Incarnation)) {
        if let Some(incarnation) = self.incarnations.get(&id) {
            let mut incarnation = Incarnation::clone(incarnation);
            change(&mut incarnation);
            self.incarnations.insert(id, Arc::new(incarnation));
        }
    }
}
