//! One round of moves: the decision that starts and abandons reassignments, sets and removes their throttles, and
//! unregisters empty brokers.
//!
//! The scheduler made the round from an older image, possibly under another leader. So everything is checked again, and
//! what no longer applies is skipped.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::planned_move::PlannedMove;
use super::rack_spread::ReplicaLocation;
use super::summary::MoveSummary;
use super::{PartitionKey, partition_key, planner, wait_reasons};
use crate::base::ids::BrokerId;
use crate::image::{BrokerRegistration, PartitionView};
use crate::records::{PartitionChangeRecord, Record};
use crate::rules::brokers::broker_changes;
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::elections::partition_change::{Election, PartitionChange};
use crate::rules::maintenance::broker_reliability::{RequestMark, check_broker};
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::maintenance::min_isr_lookup::MinIsrLookup;
use crate::rules::policy::guard::PolicyGuard;
use crate::rules::stored_state::StoredState;
use crate::rules::stored_state::move_intent::{MoveIntent, is_removed};
use crate::rules::stored_state::move_throttles::{self, ThrottleLists};
use crate::rules::topics::reassignment::target_replicas;
use crate::rules::{BrokerChangePlan, Decision, DecisionContext};
use crate::settings::Settings;

/// What the scheduler wants to be done.
#[derive(Clone, Debug, Default)]
pub struct MoveRound {
    /// The intent that it is for.
    pub intent: MoveIntent,
    /// Moves to start.
    pub start: Vec<PlannedMove>,
    /// The controller's running moves.
    pub running: Vec<RunningTarget>,
    /// Running moves that make no progress, and take no slot.
    pub stalled_partitions: BTreeSet<PartitionKey>,
    /// Partitions whose move has ended.
    pub ended: Vec<PartitionKey>,
    /// Whether no further move is expected soon, so that the rates can be removed.
    pub is_quiet: bool,
    /// Whether the rebalance is complete.
    pub ends_rebalance: bool,
    /// Whether all partitions have their requested replication factors.
    pub should_end_factor_change: bool,
    /// The result of an operation that this round ends, or that has ended.
    pub summary: Option<MoveSummary>,
    /// Whether the decommissioned brokers have been gone for so long that their ids are free for ordinary brokers.
    pub should_free_broker_ids: bool,
}

/// A running move.
#[derive(Clone, Debug)]
pub struct RunningTarget {
    /// The partition.
    pub partition: PartitionKey,
    /// Its replicas before the move.
    pub from: Vec<BrokerId>,
    /// Its target.
    pub to: Vec<BrokerId>,
    /// New replicas that are no longer wanted.
    pub abandoned: Vec<BrokerId>,
}

/// The number of running copies, against `yakt.moves.max` and `yakt.moves.max.per.broker`. Moves of other tools do not
/// count, nor do moves without a leader or without progress, so that one that is stuck does not stop a decommission.
#[derive(Default)]
pub(super) struct MoveSlots {
    move_count: usize,
    incoming_counts: BTreeMap<BrokerId, usize>,
    outgoing_counts: BTreeMap<BrokerId, usize>,
}

impl MoveSlots {
    /// Counts a move. New replicas copy from the leader.
    pub(super) fn acquire(
        &mut self,
        leader: Option<BrokerId>,
        adding: impl Iterator<Item = BrokerId>,
    ) {
        let Some(leader) = leader else { return };
        self.move_count += 1;
        *self.outgoing_counts.entry(leader).or_default() += 1;
        adding.for_each(|id| *self.incoming_counts.entry(id).or_default() += 1);
    }

    /// Whether this move may start.
    pub(super) fn has_free_slot(
        &self,
        settings: &Settings,
        leader: Option<BrokerId>,
        planned_move: &PlannedMove,
    ) -> bool {
        let has_slot = |counts: &BTreeMap<BrokerId, usize>, broker| {
            counts.get(&broker).is_none_or(|count| *count < settings.yakt_moves_max_per_broker)
        };
        self.move_count < settings.yakt_moves_max
            && leader.is_some_and(|leader| has_slot(&self.outgoing_counts, leader))
            && planned_move.adding().all(|broker| has_slot(&self.incoming_counts, broker))
    }
}

impl MoveRound {
    /// The records of the round.
    pub fn decide(&self, ctx: &DecisionContext<'_>) -> Decision<()> {
        let image = ctx.view.image;
        let mut intent = MoveIntent::of(image);
        // While a broker's log has diverged, the assignment that it knows may be the true one.
        let is_current = intent == self.intent && ctx.soft_state.is_followed(image);
        let eligibility = LeaderEligibility::of(ctx);
        let min_isrs = MinIsrLookup::of(ctx);
        let mut lists = ThrottleLists::new(image);
        let mut changes: Vec<PartitionChangeRecord> = Vec::new();
        let find = |(topic, index): PartitionKey| image.partition(topic, index);
        for partition in self
            .ended
            .iter()
            .filter_map(|partition| find(*partition))
            .filter(|partition| !partition.is_reassigning())
        {
            lists.release(partition.topic_name(), partition.index());
            // A decommission evens out leaders through the order of the targets, and has no later step that elects them.
            let starts_again = self
                .start
                .iter()
                .any(|planned_move| planned_move.partition == partition_key(partition));
            if is_current
                && !intent.decommissions.is_empty()
                && !starts_again
                && planner::needs_election(partition)
                && partition
                    .preferred_leader()
                    .is_some_and(|id| check_broker(ctx, id, RequestMark::NONE).is_ok())
            {
                let elect =
                    |change: &mut PartitionChange<'_>| change.election = Election::Preferred;
                changes.extend(eligibility.change(partition.topic(), &partition.to_owned(), elect));
            }
        }
        for running_move in &self.running {
            let is_same = |partition: &PartitionView<'_>| {
                partition.is_reassigning() && target_replicas(*partition) == running_move.to
            };
            let Some(partition) = find(running_move.partition).filter(is_same) else { continue };
            lists.throttle(partition.topic_name(), &partition.to_owned());
            if is_current && !running_move.abandoned.is_empty() {
                changes.extend(abandon_copies(
                    ctx,
                    &eligibility,
                    &min_isrs,
                    partition,
                    running_move,
                ));
            }
        }
        let mut slots = occupied_slots(ctx, &self.stalled_partitions, &mut lists);
        if is_current && intent.paused.is_none() {
            let mut guard = PolicyGuard::of(ctx);
            let is_allowed = |PlannedMove { partition, from, to }: &&PlannedMove| {
                find(*partition).is_some_and(|view| {
                    guard.check_new_replicas(view.topic_name(), from, to).is_ok()
                })
            };
            for planned_move in self.start.iter().filter(is_allowed) {
                changes.extend(start_move(
                    ctx,
                    &intent,
                    &eligibility,
                    &min_isrs,
                    planned_move,
                    &mut slots,
                    &mut lists,
                ));
            }
        }
        let mut records = match slots.move_count + self.running.len() {
            0 if self.is_quiet => move_throttles::restore_rate_records(image),
            0 => Vec::new(),
            _ => move_throttles::missing_rate_records(image, &intent),
        };
        records.extend(lists.records());
        records.extend(changes.into_iter().map(Record::from));
        if !is_current {
            return Decision::write(records, ());
        }
        if self.ends_rebalance {
            intent.rebalance = None;
        }
        // A partition may have been added since.
        let ends_factor_change = self.should_end_factor_change && intent.are_factors_reached(image);
        if ends_factor_change {
            intent.factors.clear();
        }
        let summary =
            self.summary.as_ref().filter(|_| ends_factor_change == self.should_end_factor_change);
        records.extend(summary.and_then(|summary| summary.to_record(image)));
        if self.should_free_broker_ids {
            intent.removed_brokers.clear();
        }
        let leaving_brokers = self.intent.decommissions.keys();
        leaving_brokers
            .filter(|id| is_removed(image, **id))
            .for_each(|id| intent.mark_removed(*id));
        let stopped_broker = find_stopped_empty_broker(ctx, &intent);
        stopped_broker.inspect(|broker| intent.mark_removed(broker.id));
        records.extend(intent.records(image));
        let decision = Decision::write(records, ());
        match stopped_broker {
            Some(broker) => {
                broker_changes::add_plan(decision, ctx, BrokerChangePlan::unregister(broker))
            }
            None => decision,
        }
    }
}

fn occupied_slots<'a>(
    ctx: &DecisionContext<'a>,
    stalled_partitions: &BTreeSet<PartitionKey>,
    lists: &mut ThrottleLists<'a>,
) -> MoveSlots {
    let mut slots = MoveSlots::default();
    // Without the rates no move of the controller runs, however many of other tools do.
    if move_throttles::has_rates(ctx.image) {
        let moving_partitions = ctx
            .view
            .image
            .reassigning()
            .filter(|partition| !stalled_partitions.contains(&partition_key(*partition)));
        for partition in
            moving_partitions.filter(|partition| lists.has_mark(*partition) == Some(true))
        {
            slots.acquire(partition.leader(), partition.adding().iter().copied());
        }
    }
    slots
}

fn start_move<'a>(
    ctx: &DecisionContext<'a>,
    intent: &MoveIntent,
    eligibility: &LeaderEligibility<'_>,
    min_isrs: &MinIsrLookup<'_>,
    planned_move: &PlannedMove,
    slots: &mut MoveSlots,
    lists: &mut ThrottleLists<'a>,
) -> Option<PartitionChangeRecord> {
    let view = ctx.view.image.partition(planned_move.partition.0, planned_move.partition.1)?;
    let partition = view.to_owned();
    if view.is_reassigning() || *partition.replicas != *planned_move.from {
        return None;
    }
    wait_reasons::check_move_start(ctx.image, intent, min_isrs, view, planned_move).ok()?;
    let required_brokers = wait_reasons::required_brokers(view, planned_move);
    if !required_brokers.into_iter().all(|id| has_read_intent(ctx, id)) {
        return None;
    }
    if planned_move.to.len() < planned_move.from.len() {
        return eligibility.reassign(view.topic(), &partition, &planned_move.to);
    }
    if !planned_move.copies() {
        return eligibility.change(view.topic(), &partition, |change| {
            change.replicas = planned_move.to.to_vec().into();
            change.election = Election::Preferred;
        });
    }
    if !slots.has_free_slot(ctx.settings, view.leader(), planned_move) {
        return None;
    }
    let record = eligibility.reassign(view.topic(), &partition, &planned_move.to)?;
    let moving_partition = partition.merge(&record).ok()?;
    lists.save_entries(view.topic_name(), view.index());
    lists.throttle(view.topic_name(), &moving_partition);
    slots.acquire(view.leader(), planned_move.adding());
    Some(record)
}

/// Whether this broker can be counted on, with the operator's last request about moves as the request.
fn has_read_intent(ctx: &DecisionContext<'_>, broker: BrokerId) -> bool {
    let intent_offset = StoredState::of(ctx.image).offset();
    check_broker(ctx, broker, RequestMark::stored_at(intent_offset.unwrap_or(0))).is_ok()
}

/// Keeps an old replica for each abandoned one, unless the move only adds replicas. Unlike a cancellation, this preserves the order of the replicas and
/// new ones that are in sync already, and never needs an unclean election.
///
/// A broker deletes a replica that is given up. So nothing is given up unless a replica in sync stays whose broker can be
/// counted on: the copy may be all that is left. Nor is a replica in the ELR, which has all committed records.
fn abandon_copies(
    ctx: &DecisionContext<'_>,
    eligibility: &LeaderEligibility<'_>,
    min_isrs: &MinIsrLookup<'_>,
    view: PartitionView<'_>,
    RunningTarget { from, abandoned, .. }: &RunningTarget,
) -> Option<PartitionChangeRecord> {
    view.leader()?;
    let (image, demotions) = (ctx.view.image, Demotions::of(ctx.view.image));
    let partition = view.to_owned();
    let mut old_replicas: Vec<_> =
        partition.removing.iter().filter(|id| !partition.adding.contains(id)).collect();
    let is_abandoned = |id: &BrokerId| {
        abandoned.contains(id) && !partition.isr.contains(id) && !partition.elr.contains(id)
    };
    let rack = |id: &BrokerId| ReplicaLocation::new(image, *id).rack;
    let mut target = target_replicas(view);
    while let Some(index) = target.iter().position(is_abandoned) {
        let staying_replicas = || target.iter().filter(|id| !is_abandoned(id));
        // The old replica with the most records, and among those the one whose rack would lack a replica.
        old_replicas.sort_by_key(|old_replica| {
            let in_rack = staying_replicas().filter(|id| rack(id) == rack(old_replica)).count();
            (
                partition.isr.contains(old_replica),
                partition.elr.contains(old_replica),
                !demotions.has_stop_approval(**old_replica),
                Reverse(in_rack),
            )
        });
        match old_replicas.pop() {
            Some(old_replica) => target[index] = *old_replica,
            None => _ = target.remove(index),
        }
    }
    if target.len() == from.len() && from.iter().all(|id| target.contains(id)) {
        target.clone_from(from);
    }
    let min_isr = min_isrs.get(view.topic(), &target);
    // As for the start of a move, a value that is unknown does not keep a partition from regaining a replica.
    let min_isr = if view.is_under_replicated() { min_isr.known } else { min_isr.highest() };
    let is_safe = target.iter().any(|id| view.is_in_sync(*id) && has_read_intent(ctx, *id))
        && wait_reasons::needed_stoppable_broker(view, &target, min_isr).is_none();
    eligibility.reassign(view.topic(), &partition, &target).filter(|_| is_safe)
}

/// A decommissioned broker without replicas whose process has ended.
fn find_stopped_empty_broker<'a>(
    ctx: &DecisionContext<'a>,
    intent: &MoveIntent,
) -> Option<&'a BrokerRegistration> {
    let image = ctx.view.image;
    let timeout_ms = ctx.settings.broker_session_timeout_ms;
    intent.decommissions.keys().filter_map(|id| image.broker(*id)).find(|broker| {
        broker.fenced
            && image.partitions_on_broker(broker.id, Default::default()).next().is_none()
            && !ctx.soft_state.is_busy(broker.id)
            && !ctx.soft_state.has_session(broker.id, broker.epoch, ctx.ticks, timeout_ms)
    })
}
