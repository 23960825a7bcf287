//! Changes of all partitions of a broker when the broker is fenced, unfenced, restarted, shut down or
//! unregistered.
//!
//! A broker may lead 100,000 partitions. The changes are a [`BrokerChangePlan`]. If it fits into one slice,
//! it is part of the decision, with the records in Kafka's order. Otherwise the controller decides slice by
//! slice, with other requests in between, and writes the record that completes the change (fenced, unfenced,
//! unregistered, …) last. If the leader fails in between, the broker's registration is unchanged, and the
//! next leader begins again (`ReplicationControlManager.handleBrokerFenced` and similar methods, 4.3.1).
//!
//! The order in which brokers leave an ISR decides whose log survives: the last one stays eligible, and is the
//! last known leader. So plans that remove brokers run one after the other, with the same result as Kafka's
//! single events.
//!
//! In a large cluster the partitions of one broker are far apart in the image, and each change copies its own part of it. So
//! a plan that fences a broker also makes those changes of the next such plans that do not depend on the order: in each
//! partition, the first of these brokers leaves an ISR that has other members. The later plans still run in their turn.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use kafka_protocol::error::ResponseError;

use crate::base::ids::{BrokerEpoch, BrokerId, Uuid, directory};
use crate::base::refusal::{self, Refusal};
use crate::image::{
    BrokerRegistration, Image, Partition, PartitionCursor, PartitionView, TopicView,
};
use crate::records::{
    BrokerRegistrationChangeRecord, PartitionChangeRecord, Record, RegisterBrokerRecord,
    UnregisterBrokerRecord,
};
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::elections::partition_change::Election;
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::{BrokerChangePlan, Decision, DecisionContext, PlanKind, SoftStateChange};

/// Most records of one slice. They take one or two milliseconds, so that other requests can be decided in
/// between.
pub const RECORDS_PER_SLICE_MAX: usize = 1_000;
/// Most partitions that one slice checks, because most of them may need no record.
pub(crate) const PARTITIONS_PER_SLICE_MAX: usize = 50_000;

/// The progress of a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlanCursor {
    /// The partitions where the broker is in the ELR follow those where it is in the ISR.
    is_elr_phase: bool,
    position: PartitionCursor,
}

/// The next slice of a plan.
#[derive(Clone, Debug, PartialEq)]
pub struct PlanSlice {
    /// The records, written in one batch.
    pub records: Vec<Record>,
    /// The accompanying changes of soft state.
    pub live: Vec<SoftStateChange>,
    /// Where the next slice begins; `None` if this was the last one.
    pub next: Option<PlanCursor>,
}

/// Adds this plan to the decision: completely if it fits into one slice, otherwise with its first slice.
/// If it has to wait for an earlier plan, the decision gets no slice.
pub fn add_plan<R>(
    mut decision: Decision<R>,
    ctx: &DecisionContext<'_>,
    mut plan: BrokerChangePlan,
) -> Decision<R> {
    let slice = if plan.waits_for_earlier_plan(ctx) {
        PlanSlice { records: Vec::new(), live: Vec::new(), next: Some(plan.from) }
    } else {
        slice(ctx, &plan, plan.from, RECORDS_PER_SLICE_MAX)
    };
    decision.records.extend(slice.records);
    match slice.next {
        None => decision.soft_state_changes.extend(slice.live),
        Some(next_cursor) => {
            plan.from = next_cursor;
            let broker = plan.broker;
            let kind = plan.kind;
            let directories = plan.directories.clone();
            decision.soft_state_changes.push(SoftStateChange::PlanBegun {
                broker,
                kind,
                directories,
            });
            decision.plan = Some(plan);
        }
    }
    decision
}

/// Decides the next slice on the current image. The last slice contains [`BrokerChangePlan::last`] and the
/// plan's changes of soft state.
pub fn slice(
    ctx: &DecisionContext<'_>,
    plan: &BrokerChangePlan,
    from: PlanCursor,
    records_max: usize,
) -> PlanSlice {
    shared_slice(ctx, plan, &[], from, records_max)
}

/// Works like `slice`, but with changes of the plans that directly follow this one. If there are any, all plans must
/// [share slices](BrokerChangePlan::can_share_slices).
pub fn shared_slice(
    ctx: &DecisionContext<'_>,
    plan: &BrokerChangePlan,
    later_plans: &[BrokerChangePlan],
    from: PlanCursor,
    records_max: usize,
) -> PlanSlice {
    let plans: Vec<_> = [plan].into_iter().chain(later_plans).collect();
    let mut eligibility = plan.leader_eligibility(ctx);
    let mut records = Vec::with_capacity(records_max.min(ctx.image.replica_count(plan.broker)));
    let mut scanned_count = 0;
    let mut cursor = from;
    let mut partition = Partition::default();
    loop {
        for (index, view) in partitions_of_plans(ctx.image, &plans, cursor.position) {
            if records.len() >= records_max || scanned_count >= PARTITIONS_PER_SLICE_MAX {
                return PlanSlice { records, live: Vec::new(), next: Some(cursor) };
            }
            scanned_count += 1;
            cursor.position = view.next();
            let first_plan = plans[index];
            if first_plan.affects_partition(view, cursor.is_elr_phase)
                && (index == 0 || view.isr_count() > 1)
            {
                if !later_plans.is_empty() {
                    eligibility = eligibility.without(first_plan.broker);
                }
                view.copy_to(&mut partition);
                if let Some(change) =
                    first_plan.partition_change(ctx, &eligibility, view.topic(), &partition)
                {
                    records.push(change.into());
                }
            }
        }
        if cursor.is_elr_phase || !plan.kind.leaves_elr() {
            break;
        }
        cursor = PlanCursor { is_elr_phase: true, position: PartitionCursor::default() };
    }
    plan.last_slice(ctx, records)
}

/// The partitions of the brokers of these plans from a cursor on, each once, with the index of its first plan.
fn partitions_of_plans<'a>(
    image: &'a Image,
    plans: &[&BrokerChangePlan],
    from: PartitionCursor,
) -> impl Iterator<Item = (usize, PartitionView<'a>)> + use<'a> {
    let partitions = plans.iter().map(|plan| image.partitions_on_broker(plan.broker, from));
    let mut partitions: Vec<_> = partitions.map(Iterator::peekable).collect();
    let mut next_positions: BinaryHeap<_> = (partitions.iter_mut().enumerate())
        .filter_map(|(index, views)| Some(Reverse((views.peek()?.next(), index))))
        .collect();
    let mut last_position = from;
    std::iter::from_fn(move || {
        loop {
            let Reverse((position, index)) = next_positions.pop()?;
            let view = partitions[index].next()?;
            next_positions.extend(partitions[index].peek().map(|it| Reverse((it.next(), index))));
            if std::mem::replace(&mut last_position, position) != position {
                return Some((index, view));
            }
        }
    })
}

impl BrokerChangePlan {
    fn new(broker: BrokerId, kind: PlanKind, last_record: impl Into<Record>) -> Self {
        Self {
            broker,
            kind,
            directories: Vec::new(),
            last: vec![last_record.into()],
            live: Vec::new(),
            from: PlanCursor::default(),
        }
    }

    /// Fences a broker: removes it from ISRs and leaderships.
    pub fn fence(broker: &BrokerRegistration) -> Self {
        let record = BrokerRegistrationChangeRecord { fenced: 1, ..change_of(broker) };
        let mut plan = Self::new(broker.id, PlanKind::Fence, record);
        plan.live.push(SoftStateChange::Fenced { broker: broker.id });
        plan
    }

    /// Unfences a broker: elects it for partitions without a leader where possible.
    pub fn unfence(broker: &BrokerRegistration) -> Self {
        let record = BrokerRegistrationChangeRecord { fenced: -1, ..change_of(broker) };
        Self::new(broker.id, PlanKind::Unfence, record)
    }

    /// Begins the controlled shutdown of a broker: removes it from ISRs and leaderships, but does not fence
    /// it yet.
    pub fn shut_down(broker: &BrokerRegistration) -> Self {
        let record =
            BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change_of(broker) };
        let mut plan = Self::new(broker.id, PlanKind::Shutdown, record);
        if broker.in_controlled_shutdown {
            plan.last.clear();
        }
        plan
    }

    /// Unregisters a broker.
    pub fn unregister(broker: &BrokerRegistration) -> Self {
        let record = UnregisterBrokerRecord { broker_id: broker.id, broker_epoch: broker.epoch };
        let mut plan = Self::new(broker.id, PlanKind::Unregister, record);
        plan.live.push(SoftStateChange::Forgotten { broker: broker.id });
        plan
    }

    /// Registers a restarted broker. `is_clean`: its shutdown was clean, so it lost no records.
    pub fn restart(
        ctx: &DecisionContext<'_>,
        record: RegisterBrokerRecord,
        is_clean: bool,
    ) -> Self {
        let (broker, epoch) = (record.broker_id, record.broker_epoch);
        let tracks_shutdowns = ctx.image.features().elr_enabled() || ctx.settings.compares_logs;
        let previous = ctx.image.broker(broker).filter(|_| ctx.settings.compares_logs);
        let directories = previous
            .map_or_else(Vec::new, |it| replaced_directories(&it.log_dirs, &record.log_dirs));
        let is_unclean = tracks_shutdowns && !is_clean;
        let kind = if is_unclean { PlanKind::UncleanRestart } else { PlanKind::Fence };
        let mut plan = Self::new(broker, kind, record);
        plan.directories = directories;
        plan.live.push(SoftStateChange::Registered { broker, epoch });
        plan
    }

    /// Handles failed directories of a broker; `None` if none of them was online. If no directory remains
    /// online, the record changes nothing, because such a broker shuts itself down.
    pub fn directories_offline(broker: &BrokerRegistration, offline_dirs: &[Uuid]) -> Option<Self> {
        let (failed_dirs, remaining_dirs): (Vec<Uuid>, Vec<Uuid>) =
            broker.log_dirs.iter().partition(|id| offline_dirs.contains(id));
        if failed_dirs.is_empty() {
            return None;
        }
        let record =
            BrokerRegistrationChangeRecord { log_dirs: remaining_dirs, ..change_of(broker) };
        let mut plan = Self::new(broker.id, PlanKind::DirectoriesOffline, record);
        plan.directories = failed_dirs;
        Some(plan)
    }

    /// Whether this plan only removes its broker from ISRs and leaderships.
    pub fn can_share_slices(&self) -> bool {
        self.kind == PlanKind::Fence && self.directories.is_empty()
    }

    /// Whether this plan and an unfinished one both remove brokers from ISRs.
    fn waits_for_earlier_plan(&self, ctx: &DecisionContext<'_>) -> bool {
        let soft_state = ctx.soft_state;
        let mut brokers =
            ctx.image.brokers().map(|broker| broker.id).chain(soft_state.leaving_brokers());
        self.kind != PlanKind::Unfence
            && ctx.image.replica_count(self.broker) > 0
            && brokers.any(|broker| soft_state.is_busy(broker) && !soft_state.is_unfencing(broker))
    }

    fn leader_eligibility<'a>(&self, ctx: &'a DecisionContext<'a>) -> LeaderEligibility<'a> {
        match self.kind {
            PlanKind::Unfence => LeaderEligibility::of(ctx).with(self.broker),
            _ => LeaderEligibility::of(ctx).without(self.broker).before_other_plans(),
        }
    }

    /// Whether this plan may change this partition. It reads only the packed row, because a broker can have
    /// very many partitions.
    fn affects_partition(&self, partition: PartitionView<'_>, is_elr_phase: bool) -> bool {
        match self.kind {
            PlanKind::Unfence => {
                partition.leader().is_none()
                    || !partition.is_in_sync(self.broker)
                        && self.is_return_of_sessionless_broker(partition.image())
            }
            PlanKind::DirectoriesOffline => self.has_replica_in_directories(partition),
            _ if is_elr_phase => partition.elr().contains(&self.broker),
            _ if partition.is_in_sync(self.broker) => true,
            // A member of the ELR gets its record in the next phase.
            _ => {
                !self.directories.is_empty()
                    && partition.leader().is_none()
                    && self.has_replica_in_directories(partition)
                    && !(self.kind.leaves_elr() && partition.elr().contains(&self.broker))
            }
        }
    }

    /// Whether a sessionless broker was down before this plan. A plan without a last record follows a
    /// registration, which has unfenced the broker already.
    fn is_return_of_sessionless_broker(&self, image: &Image) -> bool {
        self.kind == PlanKind::Unfence
            && image.is_sessionless(self.broker)
            && (self.last.is_empty() || image.broker(self.broker).is_some_and(|it| it.fenced))
    }

    fn has_replica_in_directories(&self, partition: PartitionView<'_>) -> bool {
        let replicas = partition.replicas();
        let directories = partition.directories();
        let mut assignments = replicas.iter().zip(&*directories);
        assignments
            .any(|(id, directory)| *id == self.broker && self.directories.contains(directory))
    }

    fn partition_change(
        &self,
        ctx: &DecisionContext<'_>,
        eligibility: &LeaderEligibility<'_>,
        topic: TopicView<'_>,
        partition: &Partition,
    ) -> Option<PartitionChangeRecord> {
        eligibility.change(topic, partition, |change| {
            if self.kind != PlanKind::Unfence {
                change.leave_isr(self.broker);
            } else if self.is_return_of_sessionless_broker(ctx.image) {
                eligibility.extend_isr_if_empty(topic, change, &[self.broker]);
            }
            if self.kind.leaves_elr() {
                change.unclean_shutdown = Some(self.broker);
            }
            if self.kind == PlanKind::DirectoriesOffline || partition.replicas.len() == 1 {
                return;
            }
            let dir = partition.directory(self.broker);
            if (change.isr.is_empty() || partition.leader.is_none())
                && dir.is_some_and(|dir| self.directories.contains(&dir))
            {
                change.replace_directory(self.broker);
            }
            if !change.isr.is_empty() || ctx.image.features().elr_enabled() {
                return;
            }
            // Without ELR the broker stays in the ISR, so only this state shows that its log may be incomplete.
            if self.kind == PlanKind::UncleanRestart {
                change.recovering = true;
            } else if partition.leader == Some(self.broker)
                && change.election != Election::Unclean
                && eligibility.compares_logs
            {
                // A leader is complete, but it reports the end of its recovery only when a follower joins its ISR.
                change.recovering = false;
            }
        })
    }

    /// The last slice, with the completing record at the position where Kafka writes it.
    fn last_slice(&self, ctx: &DecisionContext<'_>, changes: Vec<Record>) -> PlanSlice {
        let record_first = matches!(self.kind, PlanKind::Unfence | PlanKind::Shutdown);
        let (records_before, records_after) =
            if record_first { (&self.last[..], &[][..]) } else { (&[][..], &self.last[..]) };
        let mut records = records_before.to_vec();
        records.extend(changes);
        records.extend_from_slice(records_after);
        if self.kind == PlanKind::Unregister {
            records.extend(Demotions::of(ctx.image).remove(self.broker));
        }

        let mut soft_state_changes = self.live.clone();
        let broker = self.broker;
        if self.kind == PlanKind::Shutdown {
            let offset = ctx.image.end_offset() + records.len() as i64 - 1;
            soft_state_changes.push(SoftStateChange::ShuttingDown { broker, offset });
        }
        if ctx.soft_state.is_busy(broker) {
            soft_state_changes.push(SoftStateChange::PlanOver { broker });
        }
        PlanSlice { records, live: soft_state_changes, next: None }
    }
}

/// The directory ids that show a replica to be new after this change of a broker's directories. A replica with the id of a
/// former directory is offline until the broker assigns it again, and is marked then (`is_directory_replaced`).
fn replaced_directories(previous_dirs: &[Uuid], dirs: &[Uuid]) -> Vec<Uuid> {
    let kept_count = previous_dirs.iter().filter(|id| dirs.contains(id)).count();
    if kept_count == previous_dirs.len() {
        return Vec::new();
    }
    // A process that waits for the session of its predecessor already assigns its replicas, with that one's epoch.
    let mut ids: Vec<Uuid> =
        dirs.iter().copied().filter(|id| !previous_dirs.contains(id)).collect();
    if kept_count == 0 {
        ids.extend([directory::UNASSIGNED, directory::MIGRATING]);
    }
    ids
}

impl PlanKind {
    /// Whether the broker is also removed from the ELR.
    fn leaves_elr(self) -> bool {
        matches!(self, Self::UncleanRestart | Self::Unregister)
    }
}

/// The registration of a broker that sends requests with this epoch
/// (`ClusterControlManager.checkBrokerEpoch`, 4.3.1).
pub fn registered<'a>(
    ctx: &DecisionContext<'a>,
    broker: BrokerId,
    epoch: BrokerEpoch,
) -> Result<&'a BrokerRegistration, Refusal> {
    let registration =
        ctx.view.image.broker(broker).ok_or_else(|| refusal::no_registration(broker))?;
    if registration.epoch != epoch {
        let current_epoch = registration.epoch;
        let text = format!("Expected broker epoch {current_epoch}, but got broker epoch {epoch}");
        return Err(Refusal::new(ResponseError::StaleBrokerEpoch, text));
    }
    Ok(registration)
}

/// A change record for this registration that does not change anything yet.
pub fn change_of(broker: &BrokerRegistration) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        ..BrokerRegistrationChangeRecord::default()
    }
}

#[cfg(test)]
mod tests;
