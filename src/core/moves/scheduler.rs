//! Turns a plan into rounds: which moves start next, when to plan again, and when an operation has ended.
//!
//! The scheduler is soft state of the leader. A new one finds the running moves by their marks in the throttle lists, and
//! plans the rest again. It keeps a plan as long as the plan is valid, so that the moves that a command has shown are the
//! moves that happen.

use std::collections::{BTreeMap, BTreeSet};

use super::planned_move::PlannedMove;
use super::planner::{self, MovePlan};
use super::progress::{MoveProgress, RoundState};
use super::rack_spread::{self, RackLoss};
use super::refused_copies::RefusedCopies;
use super::report::MovesReport;
use super::round::{MoveRound, MoveSlots, RunningTarget};
use super::stalled_copies::StalledCopies;
use super::summary::{OperationKind, OperationLog};
use super::unknown_disks::checking_operation;
use super::wait_reasons::{self, MoveDelay};
use super::{MoveContext, PartitionKey, partition_key};
use crate::base::ids::{BrokerId, Millis};
use crate::image::{Image, PartitionView};
use crate::rules::elections::leader_eligibility::is_online;
use crate::rules::maintenance::broker_reliability::{BrokerDoubt, BrokerDoubts};
use crate::rules::maintenance::min_isr_lookup::MinIsrLookup;
use crate::rules::stored_state::disk_checks::CheckedOperation;
use crate::rules::stored_state::move_intent::{MoveIntent, stored_epochs};
use crate::rules::stored_state::move_throttles;
use crate::rules::topics::new_partitions::has_uncordoned_dirs;
use crate::rules::topics::reassignment::target_replicas;

/// A plan that makes no progress is replaced after this time, plus a millisecond for every [`PARTITIONS_PER_MS`].
const REPLAN_INTERVAL_MS: Millis = 5_000;
const PARTITIONS_PER_MS: usize = 50;
/// Most changes in a round that copy nothing.
const ELECTIONS_MAX: usize = 100;
/// A copy can end this long after the round that saw it last.
const ROUND_MS_MAX: Millis = 2_000;

/// If no broker reports sizes, copies start by count or are blocked only after this time. The first login can fail on a busy broker.
const SIZES_TIMEOUT_MS: Millis = 15_000;

/// The state between two rounds.
#[derive(Clone, Default)]
pub struct MoveScheduler {
    /// The moves that have not started.
    plan: MovePlan,
    /// What the plan was made for, and when.
    plan_basis: Option<(PlanBasis, Millis)>,
    /// Whether a move of the plan has become impossible.
    is_plan_outdated: bool,
    /// Whether the plan was made while a rebalance waited for a broker. It shows what happens without that broker.
    is_plan_provisional: bool,
    /// Whether the copies of the rebalance are done.
    is_leaders_only: bool,
    /// The controller's running moves.
    running_moves: BTreeMap<PartitionKey, PlannedMove>,
    stalled_copies: StalledCopies,
    /// Copies of any tool that the newest sizes may not include yet, and when they were seen last.
    copy_seen_times: BTreeMap<(PartitionKey, BrokerId), Millis>,
    /// Partitions that other tools have moved during the operation.
    pinned_partitions: BTreeSet<PartitionKey>,
    /// Once brokers have reported their free space, no copy starts without it.
    had_sizes: bool,
    /// The first round in which a broker had failed to report.
    first_failure_at: Option<Millis>,
    /// For each operation with copies that need `--allow-unknown-disks`, the destination of the first one.
    unknown_disks: BTreeMap<CheckedOperation, BrokerId>,
    /// Whether the last round found nothing that belongs to the controller.
    is_clean: bool,
    /// Since when this leader has seen that all decommissioned brokers are gone.
    brokers_removed_at: Option<Millis>,
    /// The brokers that are silent or whose metadata stands still. Their moves take no slot, and show that reason.
    broker_doubts: BrokerDoubts,
    /// What the decision of the last round has found.
    pub refused_copies: RefusedCopies,
    progress: MoveProgress,
    operation_log: OperationLog,
}

/// What a plan depends on, apart from its partitions.
#[derive(Clone, PartialEq)]
struct PlanBasis {
    intent: MoveIntent,
    is_emptying: bool,
    has_sizes: bool,
    /// The possible destinations with their racks. A restart in the same rack does not change the plan.
    brokers: Vec<(BrokerId, Option<String>)>,
}

impl MoveScheduler {
    /// Whether there is nothing to do, without reading more than one configuration.
    pub fn is_idle(&self, image: &Image) -> bool {
        self.is_clean
            && MoveIntent::of(image).is_idle()
            && stored_epochs(image).is_empty()
            && !move_throttles::has_rates(image)
    }

    /// The replicas that the plan cannot move.
    pub fn obstacles(&self) -> &[planner::MoveObstacle] {
        &self.plan.obstacles
    }

    /// The partitions that cannot get their replication factor: the topic, and the cause with its remedy.
    pub fn factor_obstacles(&self) -> &[(String, String)] {
        &self.plan.factor_obstacles
    }

    /// A broker to which this operation would copy although its free space is unknown.
    pub fn unknown_disk(&self, operation: CheckedOperation) -> Option<BrokerId> {
        self.unknown_disks.get(&operation).copied()
    }

    /// Notes which brokers cannot be counted on. A missing report is not kept: the next heartbeat brings it.
    pub fn set_broker_doubts(&mut self, mut doubts: BrokerDoubts) {
        doubts
            .retain(|_, doubt| matches!(doubt, BrokerDoubt::Silent | BrokerDoubt::MetadataStalled));
        self.broker_doubts = doubts;
    }

    /// Discards the plan, so that the next round makes a new one.
    pub fn discard_plan(&mut self) {
        self.plan_basis = None;
    }

    /// The next round, and the state before it. It takes seconds if it plans for millions of partitions.
    pub fn next_round(&mut self, ctx: &MoveContext<'_>) -> (MoveRound, MovesReport) {
        let image = ctx.view.image;
        let intent = ctx.intent;
        self.had_sizes |= ctx.sizes.is_known();
        self.first_failure_at =
            self.first_failure_at.or_else(|| ctx.sizes.failures().next().map(|_| ctx.now));
        self.remove_started_moves(ctx);
        let ended_moves = self.update_running_moves(ctx);
        self.operation_log.update(ctx, &self.plan.notes);
        let running_targets: Vec<_> = self
            .running_moves
            .values()
            .filter_map(|planned_move| check_running_move(ctx, planned_move))
            .collect();
        self.is_plan_outdated |= running_targets.iter().any(|target| !target.abandoned.is_empty());
        let views =
            self.running_moves.keys().filter_map(|(topic, index)| image.partition(*topic, *index));
        self.stalled_copies.update(ctx, views);
        let stalled_partitions = self.stalled_copies.moves_without_slot(ctx);
        let down_broker = awaited_broker(ctx);
        if down_broker.is_none() && std::mem::take(&mut self.is_plan_provisional) {
            self.discard_plan();
        }
        let may_plan = down_broker.is_none() || self.plan_basis.is_none();
        self.is_plan_provisional |= down_broker.is_some() && may_plan;
        let ends_rebalance = may_plan && self.update_plan(ctx);
        let ends_factor_change = intent.are_factors_reached(image);
        let ending_operation = if ends_factor_change {
            Some(OperationKind::ReplicationFactor)
        } else {
            ends_rebalance.then_some(OperationKind::Rebalance)
        };
        let summary = self.operation_log.next_summary(ctx, ending_operation, &self.plan.notes);
        let may_start = down_broker.is_none() && intent.paused.is_none();
        let (start, delays) = self.select_moves(ctx, may_start, &stalled_partitions);
        let state = RoundState {
            plan: &self.plan,
            running_moves: &self.running_moves,
            stalled_copies: &self.stalled_copies,
            delays: &delays,
            operation_log: &self.operation_log,
            down_broker,
        };
        let mut report = self.progress.build_report(ctx, &state);
        report.notes.extend(self.refused_copies.first_text());
        self.unknown_disks = self.find_unknown_disks(ctx);
        report.has_unknown_disks = !self.unknown_disks.is_empty();
        let is_quiet = self.plan.moves.iter().enumerate().all(|(position, planned_move)| {
            !planned_move.copies() || delays.get(&position).is_some_and(|delay| delay.is_blocking())
        }) || intent.paused.is_some();
        let should_free_broker_ids = self.has_removal_timeout_elapsed(ctx);
        if intent.is_idle() && running_targets.is_empty() {
            let brokers_removed_at = self.brokers_removed_at;
            let operations = std::mem::take(&mut self.operation_log);
            let is_clean = ended_moves.is_empty() && operations.is_settled();
            *self =
                Self { is_clean, brokers_removed_at, operation_log: operations, ..Self::default() };
        } else {
            self.is_clean = false;
        }
        let intent = intent.clone();
        let round = MoveRound {
            intent,
            start,
            running: running_targets,
            stalled_partitions,
            ended: ended_moves,
            is_quiet,
            ends_rebalance,
            should_end_factor_change: ends_factor_change,
            summary,
            should_free_broker_ids,
        };
        (round, report)
    }

    /// Whether all decommissioned brokers have been gone for `yakt.moves.broker.timeout.ms`. Each leader counts from zero,
    /// because no broker can register while there is none.
    fn has_removal_timeout_elapsed(&mut self, ctx: &MoveContext<'_>) -> bool {
        let are_brokers_removed =
            ctx.intent.decommissions.is_empty() && !ctx.intent.removed_brokers.is_empty();
        self.brokers_removed_at =
            are_brokers_removed.then(|| self.brokers_removed_at.unwrap_or(ctx.now));
        let timeout_ms = ctx.view.settings.yakt_moves_broker_timeout_ms;
        self.brokers_removed_at.is_some_and(|removal_time| ctx.now - removal_time >= timeout_ms)
    }

    /// Removes the moves from the plan that have started, or whose partition has changed otherwise.
    fn remove_started_moves(&mut self, ctx: &MoveContext<'_>) {
        let Self {
            plan,
            running_moves,
            copy_seen_times: copies,
            is_plan_outdated: is_outdated,
            operation_log: operations,
            ..
        } = self;
        plan.moves.retain(|planned_move| {
            let (topic, index) = planned_move.partition;
            let Some(partition) = ctx.view.image.partition(topic, index) else { return false };
            let is_unchanged = if partition.is_reassigning() {
                running_moves.get(&planned_move.partition).is_some_and(|current_move| {
                    current_move.to == planned_move.from
                        && *current_move.to == *target_replicas(partition)
                })
            } else {
                *partition.replicas() == *planned_move.from
            };
            if is_unchanged
                && (planned_move.from != planned_move.to || planner::needs_election(partition))
            {
                return true;
            }
            if *target_replicas(partition) != *planned_move.to {
                *is_outdated = true;
            } else if planned_move.copies() {
                running_moves.insert(planned_move.partition, planned_move.clone());
                copies.extend(
                    planned_move.adding().map(|broker| ((planned_move.partition, broker), ctx.now)),
                );
            } else {
                operations.count_move(ctx, planned_move);
            }
            false
        });
    }

    /// Updates the running moves from the image, and returns those that have ended. A move stays the controller's if
    /// another tool overwrites the throttle lists, so that its mark is written again.
    fn update_running_moves(&mut self, ctx: &MoveContext<'_>) -> Vec<PartitionKey> {
        let image = ctx.view.image;
        let mut ended_moves = BTreeSet::new();
        self.running_moves.retain(|key, running_move| {
            let Some(partition) = image.partition(key.0, key.1) else { return false };
            let is_same = *target_replicas(partition) == *running_move.to;
            if !partition.is_reassigning() {
                ended_moves.insert(*key);
                if is_same && running_move.copies() {
                    self.operation_log.count_move(ctx, running_move);
                }
            }
            self.is_plan_outdated |= !is_same;
            is_same && partition.is_reassigning()
        });
        let marked_partitions = move_throttles::marked_partitions(image).into_iter();
        for partition in marked_partitions
            .filter_map(|(topic, index)| image.topic_by_name(topic)?.partition(index))
        {
            if partition.is_reassigning() {
                self.running_moves
                    .entry(partition_key(partition))
                    .or_insert_with(|| PlannedMove::from_reassignment(partition));
            } else {
                ended_moves.insert(partition_key(partition));
            }
        }
        self.copy_seen_times.retain(|_, last_seen_at| {
            *last_seen_at + ROUND_MS_MAX >= ctx.sizes.measured_at && ctx.sizes.is_known()
        });
        for partition in image.reassigning() {
            let key = partition_key(partition);
            self.copy_seen_times
                .extend(partition.adding().iter().map(|broker| ((key, *broker), ctx.now)));
            if !self.running_moves.contains_key(&key) {
                self.pinned_partitions.insert(key);
            }
        }
        ended_moves.into_iter().collect()
    }

    /// Plans again if that is necessary. Returns whether the rebalance is complete.
    fn update_plan(&mut self, ctx: &MoveContext<'_>) -> bool {
        let basis = PlanBasis::from_context(ctx);
        let is_rebalancing = ctx.intent.is_rebalance_due(ctx.view.image);
        let planned_at = self
            .plan_basis
            .as_ref()
            .filter(|(old_basis, _)| *old_basis == basis)
            .map(|(_, time)| *time);
        let is_done = self.plan.moves.is_empty() && self.running_moves.is_empty();
        match planned_at {
            None => {
                self.is_leaders_only = false;
                self.progress.reset_rate();
            }
            Some(_) if is_rebalancing && is_done && !self.is_plan_outdated => {
                // Sizes change all the time, so a new plan of copies would never be empty.
                if std::mem::replace(&mut self.is_leaders_only, true) {
                    return true;
                }
            }
            Some(time) => {
                let is_copying = self
                    .moving_partitions(ctx.view.image)
                    .any(|partition| partition.leader().is_some());
                let is_stuck = !is_copying && self.progress.is_delayed_or_done();
                let is_possibly_stale =
                    is_stuck || self.is_plan_outdated || self.plan.has_obstacles();
                let partitions = ctx.view.image.counts().partitions;
                let is_due = (ctx.now - time).abs()
                    >= REPLAN_INTERVAL_MS + (partitions / PARTITIONS_PER_MS) as Millis;
                if !is_possibly_stale || !is_due {
                    return false;
                }
            }
        }
        // The old plan is freed first.
        let notes = std::mem::take(&mut self.plan).notes;
        let plan = if self.is_leaders_only { planner::plan_leaders } else { planner::plan };
        self.plan = plan(ctx, &self.pinned_partitions);
        if self.is_leaders_only {
            // The plan of the copies knew why it left something as it is.
            self.plan.notes = notes;
        }
        (self.plan_basis, self.is_plan_outdated) = (Some((basis, ctx.now)), false);
        false
    }

    /// The moves to start now, and why others wait, by their position in the plan.
    fn select_moves(
        &self,
        ctx: &MoveContext<'_>,
        may_start: bool,
        stalled_partitions: &BTreeSet<PartitionKey>,
    ) -> (Vec<PlannedMove>, BTreeMap<usize, MoveDelay>) {
        let image = ctx.view.image;
        let settings = ctx.view.settings;
        let mut slots = MoveSlots::default();
        self.moving_partitions(image)
            .filter(|partition| !stalled_partitions.contains(&partition_key(*partition)))
            .for_each(|partition| {
                slots.acquire(partition.leader(), partition.adding().iter().copied())
            });
        let mut reserved_bytes = BTreeMap::<BrokerId, u64>::new();
        for (key, broker) in self.copy_seen_times.keys() {
            *reserved_bytes.entry(*broker).or_default() += ctx.sizes.bytes_to_copy(*key, *broker);
        }
        let mut start = Vec::new();
        let mut delays = BTreeMap::new();
        let mut elections = 0;
        let min_isrs = MinIsrLookup::of(&ctx.view);
        let last_topics = self.stalled_copies.stalled_topics();
        let moves = self.plan.moves.iter().enumerate();
        let is_last = |(_, planned_move): &(usize, &PlannedMove)| {
            last_topics.contains(&planned_move.partition.0)
        };
        for (position, planned) in
            moves.clone().filter(|entry| !is_last(entry)).chain(moves.filter(is_last))
        {
            let Some(partition) = image.partition(planned.partition.0, planned.partition.1) else {
                continue;
            };
            let check_result =
                wait_reasons::check_move_start(image, ctx.intent, &min_isrs, partition, planned);
            match check_result
                .and_then(|()| self.check_brokers(partition, planned))
                .and_then(|()| self.check_space(ctx, partition, planned, &reserved_bytes))
            {
                Err(delay) => _ = delays.insert(position, delay),
                Ok(()) if !may_start => {}
                Ok(()) if !planned.copies() => {
                    start.extend((elections < ELECTIONS_MAX).then(|| planned.clone()));
                    elections += 1;
                }
                Ok(()) if slots.has_free_slot(settings, partition.leader(), planned) => {
                    slots.acquire(partition.leader(), planned.adding());
                    let bytes = ctx.sizes.bytes(planned.partition);
                    planned.adding().for_each(|id| *reserved_bytes.entry(id).or_default() += bytes);
                    start.push(planned.clone());
                }
                Ok(()) => {}
            }
        }
        (start, delays)
    }

    fn check_brokers(
        &self,
        partition: PartitionView<'_>,
        planned_move: &PlannedMove,
    ) -> Result<(), MoveDelay> {
        if let Some(id) = self.refused_copies.destination(planned_move) {
            return Err(MoveDelay::KeepsFewerRecords(id));
        }
        if self.broker_doubts.is_empty() {
            return Ok(());
        }
        let delay = |id| Some(MoveDelay::Unreliable(id, *self.broker_doubts.get(&id)?));
        wait_reasons::required_brokers(partition, planned_move)
            .into_iter()
            .find_map(delay)
            .map_or(Ok(()), Err)
    }

    /// Checks that the copies fit beside the running ones, even if all of them go to the fullest disk.
    fn check_space(
        &self,
        ctx: &MoveContext<'_>,
        partition: PartitionView<'_>,
        planned_move: &PlannedMove,
        reserved_bytes: &BTreeMap<BrokerId, u64>,
    ) -> Result<(), MoveDelay> {
        let bytes = ctx.sizes.bytes(planned_move.partition);
        let mut outcome = Ok(());
        let is_awaiting_sizes =
            self.first_failure_at.is_some_and(|time| (ctx.now - time).abs() < SIZES_TIMEOUT_MS);
        for broker in planned_move.adding() {
            if ctx.sizes.broker_bytes(broker).is_none() && (self.had_sizes || is_awaiting_sizes) {
                return Err(MoveDelay::SizesUnknown(broker));
            }
            let percent = ctx.view.settings.yakt_moves_disk_max_percent;
            let Some(space) = ctx.sizes.free_space(broker, percent) else {
                match checking_operation(ctx, partition, planned_move) {
                    Some(_) => return Err(MoveDelay::UnknownDisk(broker)),
                    None => continue,
                }
            };
            if bytes.max(1) > space.at_once {
                return Err(MoveDelay::NoSpace(broker));
            }
            if bytes + reserved_bytes.get(&broker).copied().unwrap_or(0) > space.at_once {
                outcome = Err(MoveDelay::SpaceReserved(broker));
            }
        }
        // A replica that is out of sync may be much smaller than the partition.
        let is_measured =
            |id: &BrokerId| partition.is_in_sync(*id) && ctx.sizes.broker_bytes(*id).is_some();
        match partition.leader() {
            Some(leader)
                if self.had_sizes
                    && planned_move.copies()
                    && !planned_move.from.iter().any(is_measured) =>
            {
                Err(MoveDelay::SizesUnknown(leader))
            }
            _ => outcome,
        }
    }

    /// Unlike the delays, this also has the moves that still wait for something else.
    fn find_unknown_disks(&self, ctx: &MoveContext<'_>) -> BTreeMap<CheckedOperation, BrokerId> {
        let percent = ctx.view.settings.yakt_moves_disk_max_percent;
        // While other brokers report, a copy waits for a silent one, with any option.
        let is_awaited = |id| self.had_sizes && ctx.sizes.broker_bytes(id).is_none();
        let is_unknown =
            |id: &BrokerId| ctx.sizes.free_space(*id, percent).is_none() && !is_awaited(*id);
        let entries = self.plan.moves.iter().rev().filter_map(|planned_move| {
            let broker = planned_move.adding().find(is_unknown)?;
            let (topic, index) = planned_move.partition;
            let partition = ctx.view.image.partition(topic, index)?;
            Some((checking_operation(ctx, partition, planned_move)?, broker))
        });
        let mut unknown_disks = BTreeMap::new();
        unknown_disks.extend(entries);
        unknown_disks
    }

    fn moving_partitions<'a>(&self, image: &'a Image) -> impl Iterator<Item = PartitionView<'a>> {
        self.running_moves.keys().filter_map(|(topic, index)| image.partition(*topic, *index))
    }
}

impl PlanBasis {
    fn from_context(ctx: &MoveContext<'_>) -> Self {
        let image = ctx.view.image;
        let brokers = image
            .brokers()
            .filter(|broker| has_uncordoned_dirs(broker) && !ctx.is_broker_lost(broker.id));
        Self {
            intent: MoveIntent {
                throttle: None,
                disk_checks: BTreeSet::new(),
                removed_brokers: BTreeSet::new(),
                ..ctx.intent.clone()
            },
            is_emptying: ctx.intent.is_emptying(image),
            has_sizes: ctx.sizes.is_known(),
            brokers: brokers.map(|broker| (broker.id, broker.rack.clone())).collect(),
        }
    }
}

/// A running move with the new replicas that should be given up: all if its operation was cancelled, or if a broker has
/// restarted in a rack that makes the move harmful.
fn check_running_move(ctx: &MoveContext<'_>, running_move: &PlannedMove) -> Option<RunningTarget> {
    let intent = ctx.intent;
    let partition = ctx.view.image.partition(running_move.partition.0, running_move.partition.1)?;
    let is_requested = if running_move.changes_factor() {
        intent
            .requested_factor(partition.topic())
            .is_some_and(|change| change.factor >= running_move.to.len())
    } else {
        let copies =
            intent.rebalances(partition.topic_name()) && !intent.rebalance_limits.is_leaders_only;
        copies || partition.removing().iter().any(|id| intent.is_leaving(*id))
    };
    let loss = rack_spread::forbidden_rack_loss(ctx.view.image, intent, running_move);
    // A broker that is down is no reason to discard a copy, or none would outlast a rolling restart.
    let should_continue =
        is_requested && loss.is_none_or(|loss| loss == RackLoss::WhileBrokerIsDown);
    let new_replicas = partition.adding().iter().copied().filter(|id| !partition.is_in_sync(*id));
    let abandoned_replicas = new_replicas
        .filter(|id| !should_continue || intent.is_leaving(*id) || ctx.is_broker_lost(*id));
    let mut abandoned_replicas: Vec<_> = abandoned_replicas.collect();
    // If some new replicas stay, some old ones leave, first those that are out of sync. One that is only restarting may be
    // the last of its rack.
    if abandoned_replicas.len() < partition.adding().len()
        && is_old_replica_returning(ctx, partition)
    {
        abandoned_replicas.clear();
    }
    let (from, to) = (running_move.from.to_vec(), running_move.to.to_vec());
    Some(RunningTarget {
        partition: running_move.partition,
        from,
        to,
        abandoned: abandoned_replicas,
    })
}

/// Whether a replica that the move removes is out of sync, and is expected to catch up.
fn is_old_replica_returning(ctx: &MoveContext<'_>, partition: PartitionView<'_>) -> bool {
    let image = ctx.view.image;
    let owned_partition = partition.to_owned();
    let mut old_replicas =
        owned_partition.removing.iter().filter(|id| !owned_partition.adding.contains(id));
    old_replicas.any(|id| {
        let has_disk = image
            .broker(*id)
            .zip(owned_partition.directory(*id))
            .is_some_and(|(broker, dir)| is_online(broker, dir));
        !owned_partition.isr.contains(id) && has_disk && !ctx.is_broker_lost(*id)
    })
}

/// A broker that a rebalance waits for. It may be restarting, and a plan without it would be uneven.
fn awaited_broker(ctx: &MoveContext<'_>) -> Option<BrokerId> {
    let image = ctx.view.image;
    if !ctx.intent.is_rebalance_due(image) {
        return None;
    }
    let mut down_brokers =
        image.brokers().filter(|broker| !broker.is_active()).map(|broker| broker.id);
    down_brokers.find(|id| !ctx.is_broker_lost(*id) && !ctx.intent.is_leaving(*id))
}
