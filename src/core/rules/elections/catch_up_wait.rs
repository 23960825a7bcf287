//! The controller's own preferred elections wait until the broker has caught up on all its replicas, because a broker that
//! still copies records serves clients slowly. Kafka elects it in each partition as soon as that replica is in sync.
//!
//! The rule applies to the periodic election, and to the return of leadership after a demotion. It only postpones the
//! replacement of a leader that works. Elections that an operator requests, also through moves, do not use it.
//!
//! The wait of a broker ends as soon as one of these holds:
//!
//! - Each of its replicas that can catch up has been in sync once since the wait began. So a wait reads each replica once.
//! - This controller has waited for [`CATCH_UP_WAIT_MS_MAX`], however often the ISRs have changed.
//! - The log shows that the awaited replica has had that time to catch up, so a failover does not begin the wait again.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use crate::base::ids::{BrokerId, Millis, Offset};
use crate::base::time_and_random::Ticks;
use crate::image::{BrokerRegistration, PartitionCursor, PartitionView};
use crate::rules::DecisionContext;
use crate::rules::brokers::broker_changes::PARTITIONS_PER_SLICE_MAX;
use crate::rules::maintenance::broker_reliability::{BrokerDoubt, RequestMark, check_broker};
use crate::rules::maintenance::leader_transfer::has_online_directory;

/// The longest wait of an election.
pub(crate) const CATCH_UP_WAIT_MS_MAX: Millis = 300_000;
/// The end of a wait holds until no election has asked about the broker for this time. Its elections can take many decisions.
const ENDED_WAIT_KEPT_MS_MAX: i64 = 10_000;
/// How long an unused entry is kept for a wait that has not ended. It covers two periodic elections at Kafka's default interval.
const OPEN_WAIT_KEPT_MS_MAX: i64 = 2 * CATCH_UP_WAIT_MS_MAX;

/// How far the waits have come. It is soft state: without it, the replicas are read again, and only the log limits the wait.
#[derive(Clone, Debug, Default)]
pub struct CatchUpWaits {
    by_broker: RefCell<BTreeMap<BrokerId, BrokerWait>>,
    has_postponed: Cell<bool>,
}

#[derive(Clone, Copy, Debug)]
struct BrokerWait {
    /// The last change of the registration. A broker that is unfenced again begins a new wait.
    registration_offset: Offset,
    began_at: Ticks,
    asked_at: Ticks,
    /// The first replica that has not been in sync yet; `None` if the wait has ended.
    position: Option<PartitionCursor>,
}

/// The rule, for the elections of one decision.
pub(crate) struct CatchUpCheck<'a> {
    ctx: &'a DecisionContext<'a>,
    /// How many more replicas this decision may read. A broker whose replicas are not read yet waits for a later decision.
    remaining_reads: Cell<usize>,
    /// Whether each broker that this decision has asked about is catching up.
    results: RefCell<BTreeMap<BrokerId, bool>>,
}

impl CatchUpWaits {
    /// Whether an election was postponed since the last call.
    pub fn take_has_postponed(&self) -> bool {
        self.has_postponed.take()
    }
}

impl<'a> CatchUpCheck<'a> {
    pub(crate) fn of(ctx: &'a DecisionContext<'a>) -> Self {
        Self {
            ctx,
            remaining_reads: Cell::new(PARTITIONS_PER_SLICE_MAX),
            results: RefCell::default(),
        }
    }

    /// Whether the election of the preferred leader of this partition has to wait.
    pub(crate) fn postpones(&self, partition: PartitionView<'_>) -> bool {
        let image = self.ctx.image;
        let Some(broker) = partition.preferred_leader().and_then(|id| image.broker(id)) else {
            return false;
        };
        let must_wait = image.counts().under_replicated > 0
            && !image.is_sessionless(broker.id)
            && self.has_working_leader(partition)
            && *self
                .results
                .borrow_mut()
                .entry(broker.id)
                .or_insert_with(|| self.is_catching_up(broker));
        if must_wait {
            self.ctx.soft_state.catch_up_waits.has_postponed.set(true);
        }
        must_wait
    }

    fn is_catching_up(&self, broker: &BrokerRegistration) -> bool {
        let now = self.ctx.ticks;
        let mut waits = self.ctx.soft_state.catch_up_waits.by_broker.borrow_mut();
        let known_wait = waits.get(&broker.id).copied().filter(|wait| wait.is_valid(broker, now));
        let mut wait = known_wait.unwrap_or_else(|| {
            waits.retain(|id, _| self.ctx.image.broker(*id).is_some());
            BrokerWait {
                registration_offset: broker.stamp.offset,
                began_at: now,
                asked_at: now,
                position: Some(PartitionCursor::default()),
            }
        });
        let position = wait.position.filter(|_| now.ms_since(wait.began_at) < CATCH_UP_WAIT_MS_MAX);
        wait.position = position.and_then(|from| self.find_awaited_replica(broker, from));
        wait.asked_at = now;
        waits.insert(broker.id, wait);
        wait.position.is_some()
    }

    /// Where the wait continues, or `None` if it ends.
    fn find_awaited_replica(
        &self,
        broker: &BrokerRegistration,
        mut position: PartitionCursor,
    ) -> Option<PartitionCursor> {
        for partition in self.ctx.image.partitions_on_broker(broker.id, position) {
            let Some(remaining_reads) = self.remaining_reads.get().checked_sub(1) else {
                return Some(position);
            };
            if is_replica_behind(partition, broker.id) && self.has_working_leader(partition) {
                return has_time_left(partition, broker, self.ctx.now).then_some(position);
            }
            self.remaining_reads.set(remaining_reads);
            position = partition.next();
        }
        None
    }

    /// A leader that has not reported to a new controller yet counts as working.
    fn has_working_leader(&self, partition: PartitionView<'_>) -> bool {
        let check = |id| check_broker(self.ctx, id, RequestMark::NONE);
        matches!(partition.leader().map(check), Some(Ok(()) | Err(BrokerDoubt::NoReportYet)))
    }
}

impl BrokerWait {
    fn is_valid(&self, broker: &BrokerRegistration, now: Ticks) -> bool {
        let kept_ms =
            if self.position.is_some() { OPEN_WAIT_KEPT_MS_MAX } else { ENDED_WAIT_KEPT_MS_MAX };
        self.registration_offset == broker.stamp.offset && now.ms_since(self.asked_at) <= kept_ms
    }
}

/// Whether the image shows that this replica makes the elections of its broker wait. Reports use it, since they have no soft state.
pub(crate) fn is_replica_awaited(partition: PartitionView<'_>, broker: BrokerId) -> bool {
    let image = partition.image();
    is_replica_behind(partition, broker)
        && !image.is_sessionless(broker)
        && image.broker(broker).is_some_and(|it| has_time_left(partition, it, image.last_time()))
}

/// Whether this replica is out of sync, and can catch up. The new replicas of a reassignment do not count: they are throttled,
/// and a long series of moves would always have one.
fn is_replica_behind(partition: PartitionView<'_>, broker: BrokerId) -> bool {
    !partition.is_in_sync(broker)
        && partition.leader().is_some()
        && partition.replicas().contains(&broker)
        && !partition.adding().contains(&broker)
        && has_online_directory(partition.image(), partition, broker)
}

/// A replica has been able to catch up at least since the last change of its partition and of its broker.
fn has_time_left(partition: PartitionView<'_>, broker: &BrokerRegistration, now: Millis) -> bool {
    now.saturating_sub(partition.stamp().time.max(broker.stamp.time)) < CATCH_UP_WAIT_MS_MAX
}

#[cfg(test)]
mod tests;
