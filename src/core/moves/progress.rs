//! Measures the progress of moves, and writes the report with a reason for everything that waits.

use std::collections::{BTreeMap, VecDeque};

use super::notes::build_report_notes;
use super::planned_move::PlannedMove;
use super::planner::MovePlan;
use super::report::{BrokerMoves, MoveState, MovesReport, PartitionMove, size_text};
use super::stalled_copies::{STALL_TIMEOUT_MS, StalledCopies};
use super::summary::{OperationKind, OperationLog};
use super::wait_reasons::MoveDelay;
use super::{MoveContext, PartitionKey, partition_key, partition_name};
use crate::base::ids::{BrokerId, Millis};
use crate::base::text::phrases::count_text;
use crate::image::PartitionView;
use crate::rules::elections::leader_eligibility::offline_replicas;
use crate::rules::stored_state::move_throttles;

/// Most moves in a report.
const LISTED_MAX: usize = 1_000;
/// Most reasons in a report.
const REASONS_MAX: usize = 10;
/// The rate is measured over this time.
const RATE_WINDOW_MS: Millis = 60_000;
/// No time is estimated if the bytes that are left have not decreased for this long.
const BACKLOG_WINDOW_MS: Millis = 10_000;

/// What the scheduler knows in a round.
pub(super) struct RoundState<'a> {
    pub(super) plan: &'a MovePlan,
    pub(super) running_moves: &'a BTreeMap<PartitionKey, PlannedMove>,
    pub(super) stalled_copies: &'a StalledCopies,
    /// By position in the plan.
    pub(super) delays: &'a BTreeMap<usize, MoveDelay>,
    pub(super) operation_log: &'a OperationLog,
    /// The broker that the rebalance waits for.
    pub(super) down_broker: Option<BrokerId>,
}

/// The progress of an operation under this leader.
#[derive(Clone, Default)]
pub(super) struct MoveProgress {
    /// Times of measurements, each with the bytes that were copied and that were left then.
    samples: VecDeque<(Millis, u64, u64)>,
    blocked_since: Option<Millis>,
    /// Whether the last report had a planned move that only the limits held back.
    has_ready_moves: bool,
}

/// A report while it is written.
struct ReportBuilder<'a> {
    ctx: &'a MoveContext<'a>,
    report: MovesReport,
    brokers: BTreeMap<BrokerId, BrokerMoves>,
    /// The bytes that each broker still has to receive (true) and to send (false).
    remaining_traffic_bytes: BTreeMap<(BrokerId, bool), u64>,
    bytes_copied: u64,
    bytes_left: u64,
    /// The moves that copy a partition, and those of them whose size no broker has reported.
    copy_count: usize,
    unmeasured_copy_count: usize,
    /// The first reason of each kind, with its state and the number of its partitions.
    reasons: BTreeMap<ReasonKind, (MoveState, String, usize)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ReasonKind {
    Obstacle(usize),
    Stalled(BrokerId),
    NotStarted(BrokerId),
    Delay(MoveDelay),
    OtherTool,
}

impl MoveProgress {
    /// Measures the rate anew, because the work has changed.
    pub(super) fn reset_rate(&mut self) {
        self.samples.clear();
    }

    /// Whether every planned move had a reason to wait in the last report.
    pub(super) fn is_delayed_or_done(&self) -> bool {
        !self.has_ready_moves
    }

    /// The report of this round.
    pub(super) fn build_report(
        &mut self,
        ctx: &MoveContext<'_>,
        state: &RoundState<'_>,
    ) -> MovesReport {
        let image = ctx.view.image;
        let throttle = move_throttles::rate(image, ctx.intent);
        let last_summary = state.operation_log.last_summary(image);
        if ctx.intent.is_idle() && state.running_moves.is_empty() {
            let notes = build_report_notes(ctx, MoveState::Idle);
            return MovesReport { throttle, notes, last: last_summary, ..MovesReport::default() };
        }
        let mut builder = ReportBuilder::new(ctx, throttle);
        let find = |key: &PartitionKey| image.partition(key.0, key.1);
        for (key, running_move) in state.running_moves {
            let Some(partition) = find(key) else { continue };
            builder.add_move(
                partition,
                running_move,
                true,
                running_wait_reason(ctx, state.stalled_copies, partition),
            );
        }
        for (position, planned_move) in state.plan.moves.iter().enumerate() {
            let Some(partition) = find(&planned_move.partition) else { continue };
            let delay =
                state.delays.get(&position).filter(|delay| **delay != MoveDelay::AfterRunningMove);
            builder.add_move(partition, planned_move, false, delay.copied().map(ReasonKind::Delay));
        }
        self.has_ready_moves = state.delays.len() < state.plan.moves.len();
        builder.add_obstacles(state);
        let (partitions_done, bytes_completed) = state.operation_log.completed_totals();
        self.update_copy_rate(&mut builder, bytes_completed);
        let mut report = MovesReport {
            partitions_done,
            last: last_summary,
            ..builder.finish(state.down_broker, self.has_ready_moves)
        };
        report.notes.extend(state.plan.notes.iter().cloned());
        let is_blocked = report.state == MoveState::Blocked;
        self.blocked_since = is_blocked.then(|| self.blocked_since.unwrap_or(ctx.now));
        let blocked_ms = self.blocked_since.map_or(0, |block_start| ctx.now - block_start);
        report.seconds_blocked = u64::try_from(blocked_ms / 1000).unwrap_or(0);
        report
    }

    fn update_copy_rate(&mut self, builder: &mut ReportBuilder<'_>, bytes_completed: u64) {
        let sizes = builder.ctx.sizes;
        let report = &mut builder.report;
        if !sizes.is_known() {
            return;
        }
        if builder.unmeasured_copy_count > 0 {
            report.notes.push(format!(
                "No broker has reported the size of {} to copy, so the sums of bytes are incomplete",
                count_text(builder.unmeasured_copy_count, "partition")
            ));
            if builder.unmeasured_copy_count == builder.copy_count {
                return;
            }
        }
        let measured_at = sizes.measured_at;
        let done_bytes = bytes_completed.saturating_add(builder.bytes_copied);
        if self.samples.back().is_none_or(|(last_time, ..)| *last_time != measured_at) {
            self.samples.push_back((measured_at, done_bytes, builder.bytes_left));
        }
        while self.samples.len() > 2
            && self
                .samples
                .front()
                .is_some_and(|sample| (measured_at - sample.0).abs() > RATE_WINDOW_MS)
        {
            self.samples.pop_front();
        }
        let window = self
            .samples
            .front()
            .zip(self.samples.back())
            .filter(|(first_sample, last_sample)| first_sample.0 < last_sample.0);
        let rate = window.map(|(first_sample, last_sample)| {
            last_sample.1.saturating_sub(first_sample.1).saturating_mul(1000)
                / (last_sample.0 - first_sample.0).unsigned_abs()
        });
        let seconds = |((broker, receives), bytes): (&(BrokerId, bool), &u64)| {
            let broker_rate =
                move_throttles::broker_throttle_rate(builder.ctx.view.image, *broker, *receives);
            bytes.div_ceil(broker_rate.unwrap_or(report.throttle).max(1))
        };
        let at_throttle = builder.remaining_traffic_bytes.iter().map(seconds).max().unwrap_or(0);
        let measured_seconds =
            rate.filter(|rate| *rate > 0).map(|rate| builder.bytes_left.div_ceil(rate));
        report.bytes_per_second = rate.filter(|_| report.partitions_moving > 0);
        let is_stalled = report.partitions_moving > 0
            && window.is_some_and(|(first_sample, last_sample)| {
                last_sample.0 - first_sample.0 >= BACKLOG_WINDOW_MS
                    && last_sample.2 >= first_sample.2
            });
        report.seconds_left = (!is_stalled).then(|| measured_seconds.unwrap_or(0).max(at_throttle));
        (report.bytes_done, report.bytes_left) = (Some(done_bytes), Some(builder.bytes_left));
    }
}

fn running_wait_reason(
    ctx: &MoveContext<'_>,
    stalled_copies: &StalledCopies,
    partition: PartitionView<'_>,
) -> Option<ReasonKind> {
    if partition.leader().is_none() {
        return Some(ReasonKind::Delay(MoveDelay::NoLeader));
    }
    partition.adding().iter().filter(|id| !partition.is_in_sync(**id)).find_map(|broker| {
        if !ctx.view.image.broker(*broker).is_some_and(|broker| broker.is_active()) {
            return Some(ReasonKind::Delay(MoveDelay::DestinationUnavailable(*broker)));
        }
        let key = partition_key(partition);
        let has_data = ctx.sizes.bytes_to_copy(key, *broker) < ctx.sizes.bytes(key);
        let kind = if has_data { ReasonKind::Stalled } else { ReasonKind::NotStarted };
        stalled_copies.contains(key, *broker).then(|| kind(*broker))
    })
}

impl<'a> ReportBuilder<'a> {
    fn new(ctx: &'a MoveContext<'a>, throttle: u64) -> Self {
        let image = ctx.view.image;
        let ids =
            image.brokers().map(|broker| broker.id).chain(ctx.intent.decommissions.keys().copied());
        let broker = |id: BrokerId| {
            let replicas = image.replica_count(id);
            let leaders = image.leader_count(id);
            let bytes = ctx.sizes.broker_bytes(id);
            let state = if replicas == 0 { MoveState::Empty } else { MoveState::Waiting };
            BrokerMoves {
                id: id.0,
                rack: image.broker(id).and_then(|broker| broker.rack.clone()),
                decommission: ctx.intent.is_leaving(id).then_some(state),
                reason: None,
                replicas,
                replicas_after: replicas,
                leaders,
                leaders_after: leaders,
                bytes,
                bytes_after: bytes,
            }
        };
        Self {
            ctx,
            report: MovesReport {
                throttle,
                operations: OperationKind::requested_operations(ctx.intent, image)
                    .iter()
                    .map(|kind| kind.describe(ctx.intent))
                    .collect(),
                is_rebalancing: ctx.intent.rebalance.is_some(),
                ..Default::default()
            },
            brokers: ids.map(|id| (id, broker(id))).collect(),
            remaining_traffic_bytes: BTreeMap::new(),
            bytes_copied: 0,
            bytes_left: 0,
            copy_count: 0,
            unmeasured_copy_count: 0,
            reasons: BTreeMap::new(),
        }
    }

    /// Adds a running or planned move.
    fn add_move(
        &mut self,
        partition: PartitionView<'_>,
        planned_move: &PlannedMove,
        is_running: bool,
        reason: Option<ReasonKind>,
    ) {
        let sizes = self.ctx.sizes;
        let size = sizes.bytes(planned_move.partition);
        let is_measured =
            planned_move.from.iter().any(|broker| sizes.broker_bytes(*broker).is_some());
        self.copy_count += usize::from(planned_move.copies());
        self.unmeasured_copy_count += usize::from(planned_move.copies() && !is_measured);
        let mut bytes = 0;
        let mut remaining_bytes = 0;
        for broker in planned_move.adding() {
            let missing_bytes =
                if is_running { sizes.bytes_to_copy(planned_move.partition, broker) } else { size };
            (bytes, remaining_bytes) = (bytes + size, remaining_bytes + missing_bytes);
            for end in [(broker, true)].into_iter().chain(partition.leader().map(|id| (id, false)))
            {
                let traffic = self.remaining_traffic_bytes.entry(end).or_default();
                *traffic = traffic.saturating_add(missing_bytes);
            }
            self.update_broker(broker, |row| {
                // The image counts a replica from the start of its copy.
                row.replicas -= usize::from(is_running);
                row.replicas_after += usize::from(!is_running);
                row.bytes_after = row
                    .bytes_after
                    .filter(|_| is_measured)
                    .map(|bytes| bytes.saturating_add(missing_bytes));
            });
        }
        self.bytes_left = self.bytes_left.saturating_add(remaining_bytes);
        self.bytes_copied += bytes - remaining_bytes;
        // The second move of a partition begins with the leader that the first one leaves.
        let is_second = partition.is_reassigning() && !is_running;
        self.add_leader_change(
            if is_second { planned_move.from.first().copied() } else { partition.leader() },
            planned_move,
        );
        let state = match reason {
            Some(ReasonKind::Delay(delay)) if !delay.is_blocking() => MoveState::Waiting,
            Some(_) => MoveState::Blocked,
            None if is_running => MoveState::Moving,
            None => MoveState::Planned,
        };
        let text =
            reason.map(|kind| self.record_reason(kind, state, self.reason_text(kind, partition)));
        for broker in planned_move.removing() {
            // A broker does not report the replicas of a failed log directory.
            let is_offline =
                offline_replicas(self.ctx.view.image, partition).any(|(id, _)| id == broker);
            let size = if is_offline { 0 } else { size };
            self.update_broker(broker, |row| {
                row.replicas_after = row.replicas_after.saturating_sub(1);
                row.bytes_after = row.bytes_after.map(|bytes| bytes.saturating_sub(size));
            });
            self.update_broker_state(broker, state, text.as_deref());
        }
        self.report.partitions_left += 1;
        self.report.leader_changes_left += usize::from(planned_move.is_leader_change());
        self.report.removals_left +=
            usize::from(planned_move.changes_factor() && !planned_move.copies());
        self.report.partitions_moving += usize::from(is_running);
        self.report.state = self.report.state.max(state);
        if self.report.moves.len() < LISTED_MAX {
            let numbers = |list: &[BrokerId]| list.iter().map(|broker| broker.0).collect();
            self.report.moves.push(PartitionMove {
                topic: partition.topic_name().to_owned(),
                partition: partition.index(),
                from: numbers(&planned_move.from),
                to: numbers(&planned_move.to),
                state,
                reason: text,
                bytes: is_measured.then_some(bytes),
                bytes_left: is_measured.then_some(remaining_bytes),
            });
        }
    }

    fn add_leader_change(&mut self, leader: Option<BrokerId>, planned_move: &PlannedMove) {
        let is_replaced =
            |leader: &BrokerId| !planned_move.changes_factor() || !planned_move.to.contains(leader);
        if let Some((old_leader, new_leader)) =
            leader.filter(is_replaced).zip(planned_move.to.first())
        {
            self.update_broker(*new_leader, |row| row.leaders_after += 1);
            self.update_broker(old_leader, |row| {
                row.leaders_after = row.leaders_after.saturating_sub(1)
            });
        }
    }

    fn reason_text(&self, kind: ReasonKind, partition: PartitionView<'_>) -> String {
        match kind {
            ReasonKind::Delay(delay) => delay.reason_text(partition),
            ReasonKind::Stalled(broker) => format!(
                "{} has not come closer to its leader on broker {} for {} minutes: the throttle of {}/s is below \
                 what producers write, or that broker cannot fetch. Raise it with `yakt moves --throttle`",
                partition_name(partition),
                broker.0,
                STALL_TIMEOUT_MS / 60_000,
                size_text(self.report.throttle)
            ),
            ReasonKind::NotStarted(broker) => format!(
                "{} has no data on broker {} after {} minutes. The log of that broker may say why it cannot fetch",
                partition_name(partition),
                broker.0,
                STALL_TIMEOUT_MS / 60_000
            ),
            ReasonKind::Obstacle(_) | ReasonKind::OtherTool => {
                format!(
                    "{} waits for the end of a reassignment of another tool",
                    partition_name(partition)
                )
            }
        }
    }

    /// Adds the requested changes that have no move.
    fn add_obstacles(&mut self, state: &RoundState<'_>) {
        for (position, obstacle) in state.plan.obstacles.iter().enumerate() {
            self.record_reason(
                ReasonKind::Obstacle(position),
                MoveState::Blocked,
                obstacle.text.clone(),
            );
            self.update_broker_state(obstacle.broker, MoveState::Blocked, Some(&obstacle.text));
        }
        for (position, (_, text)) in
            (state.plan.obstacles.len()..).zip(&state.plan.factor_obstacles)
        {
            self.record_reason(ReasonKind::Obstacle(position), MoveState::Blocked, text.clone());
        }
        let ctx = self.ctx;
        for partition in ctx
            .view
            .image
            .reassigning()
            .filter(|partition| !state.running_moves.contains_key(&partition_key(*partition)))
        {
            if ctx.intent.requested_factor(partition.topic()).is_some() {
                let text = self.reason_text(ReasonKind::OtherTool, partition);
                self.record_reason(ReasonKind::OtherTool, MoveState::Waiting, text);
            }
            for broker in partition.replicas().iter().filter(|id| ctx.intent.is_leaving(**id)) {
                let text = self.reason_text(ReasonKind::OtherTool, partition);
                let text = self.record_reason(ReasonKind::OtherTool, MoveState::Waiting, text);
                self.update_broker_state(*broker, MoveState::Waiting, Some(&text));
            }
        }
    }

    fn record_reason(&mut self, kind: ReasonKind, state: MoveState, text: String) -> String {
        self.reasons.entry(kind).or_insert_with(|| (state, text.clone(), 0)).2 += 1;
        text
    }

    /// A decommission has the most urgent state of its moves.
    fn update_broker_state(&mut self, broker: BrokerId, state: MoveState, reason: Option<&str>) {
        let state = if state == MoveState::Planned { MoveState::Moving } else { state };
        self.update_broker(broker, |row| {
            let Some(old_state) = row.decommission else { return };
            if reason.is_some() && (row.reason.is_none() || state > old_state) {
                row.reason = reason.map(str::to_owned);
            }
            row.decommission = Some(old_state.max(state));
        });
    }

    fn update_broker(&mut self, broker: BrokerId, edit: impl FnOnce(&mut BrokerMoves)) {
        if let Some(row) = self.brokers.get_mut(&broker) {
            edit(row);
        }
    }

    fn finish(self, down_broker: Option<BrokerId>, has_ready_moves: bool) -> MovesReport {
        let Self { ctx, mut report, mut brokers, reasons, .. } = self;
        let mut reasons: Vec<_> = reasons.into_values().collect();
        reasons.sort_by_key(|(state, ..)| *state != MoveState::Blocked);
        let is_empty = report.operations.is_empty();
        report.state = match report.state {
            _ if is_empty && report.partitions_left == 0 => MoveState::Empty,
            _ if ctx.intent.paused.is_some() => MoveState::Paused,
            _ if reasons.first().is_some_and(|(state, ..)| *state == MoveState::Blocked) => {
                MoveState::Blocked
            }
            MoveState::Moving => MoveState::Moving,
            _ if down_broker.is_some() || (!has_ready_moves && !reasons.is_empty()) => {
                MoveState::Waiting
            }
            _ => MoveState::Moving,
        };
        if let Some(reason) =
            ctx.intent.paused.as_ref().filter(|_| report.state == MoveState::Paused)
        {
            report
                .reasons
                .push(format!("Moves are paused: {reason}. `yakt moves --resume` continues them"));
            let emptying_brokers =
                brokers.values_mut().filter(|row| row.decommission > Some(MoveState::Empty));
            emptying_brokers.for_each(|row| row.decommission = Some(MoveState::Paused));
        }
        report.reasons.extend(
            down_broker.map(|id| format!("The rebalance waits for broker {}, which is down", id.0)),
        );
        report.reasons.extend(reasons.into_iter().take(REASONS_MAX).map(|(_, text, count)| {
            match count {
                1 => text,
                _ => format!("{text} (and {} more)", count - 1),
            }
        }));
        // Replicas differ slightly in size, so the sum of the moves is not exact.
        let emptied_brokers = brokers.values_mut().filter(|row| row.replicas_after == 0);
        emptied_brokers.for_each(|row| row.bytes_after = row.bytes_after.map(|_| 0));
        report.notes.splice(0..0, build_report_notes(ctx, report.state));
        MovesReport { brokers: brokers.into_values().collect(), ..report }
    }
}
