//! The result of the last operation.
//!
//! The leader counts what each operation does, and a round stores the result as `yakt.moves.last`: the fields with `;`
//! between them, then the operation and the notes, each after a `|`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::MoveContext;
use super::notes::{format_names, unusable_broker_notes};
use super::planned_move::PlannedMove;
use crate::base::ids::Millis;
use crate::base::text::phrases::first_ids;
use crate::image::Image;
use crate::records::Record;
use crate::rules::stored_state::StoredState;
use crate::rules::stored_state::move_intent::{LAST_OPERATION, MoveIntent};

const COMPLETE: &str = "complete";
const CANCELLED: &str = "cancelled";
const PARTIAL: &str = "partial";

/// An operation that has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct MoveSummary {
    /// What was requested, such as `decommission of broker 3`.
    pub operation: String,
    /// Whether it was cancelled. Its completed moves stay.
    pub is_cancelled: bool,
    /// When it ended, in milliseconds since 1970.
    pub ended_ms: Millis,
    /// How long it took.
    pub seconds: u64,
    /// The partitions that got other replicas.
    pub partitions_moved: usize,
    /// The partitions that only got another leader.
    pub leader_changes: usize,
    /// The bytes that were copied; null without sizes.
    pub bytes_copied: Option<u64>,
    /// Whether the active controller changed meanwhile. The figures count from the last change.
    pub is_partial: bool,
    /// What stayed uneven or was left out, and why.
    pub notes: Vec<String>,
}

/// The kinds of operations. One of each can be requested at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OperationKind {
    /// `yakt replication-factor`.
    ReplicationFactor,
    /// `yakt decommission`, while its brokers have replicas.
    Decommission,
    /// `yakt rebalance`.
    Rebalance,
}

/// What this leader has seen of the operations.
#[derive(Clone, Default)]
pub(super) struct OperationLog {
    /// Those that run, each with the time at which this leader saw it first.
    open_operations: BTreeMap<OperationKind, (Millis, MoveSummary)>,
    /// The intent of the last round.
    intent: Option<MoveIntent>,
    /// The operation that the last round was to end.
    ending_operation: Option<OperationKind>,
    /// A result that the image does not have yet.
    unsaved_summary: Option<MoveSummary>,
}

impl OperationKind {
    /// The operations that have work left.
    pub fn requested_operations(intent: &MoveIntent, image: &Image) -> Vec<Self> {
        let kinds = [
            (!intent.factors.is_empty()).then_some(Self::ReplicationFactor),
            intent.is_emptying(image).then_some(Self::Decommission),
            intent.rebalance.is_some().then_some(Self::Rebalance),
        ];
        kinds.into_iter().flatten().collect()
    }

    /// Its name without topics, for callers who may not see them.
    pub fn generic_name(self) -> &'static str {
        match self {
            Self::ReplicationFactor => "change of the replication factor",
            Self::Decommission => "decommission",
            Self::Rebalance => "rebalance",
        }
    }

    /// Its name with its brokers or topics.
    pub fn describe(self, intent: &MoveIntent) -> String {
        match self {
            Self::ReplicationFactor => {
                let changes = intent
                    .factors
                    .iter()
                    .map(|(topic, change)| format!("{topic} to {}", change.factor));
                format!("{} of {}", self.generic_name(), format_names(changes))
            }
            Self::Decommission => {
                let plural = if intent.decommissions.len() == 1 { "" } else { "s" };
                format!(
                    "decommission of broker{plural} {}",
                    first_ids(intent.decommissions.keys().copied())
                )
            }
            Self::Rebalance => {
                let limits = &intent.rebalance_limits;
                let part = |prefix: &str, topics: &BTreeSet<String>| {
                    (!topics.is_empty())
                        .then(|| format!("{prefix} {}", format_names(topics.iter().cloned())))
                };
                let parts = [
                    Some(self.generic_name().to_owned()),
                    limits.is_leaders_only.then(|| "of leaders".to_owned()),
                    intent.rebalance.as_ref().and_then(|topics| part("of", topics)),
                    part("except", &limits.excluded_topics),
                ];
                parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
            }
        }
    }
}

impl MoveSummary {
    /// The stored summary.
    pub fn of(image: &Image) -> Option<Self> {
        Self::parse(StoredState::of(image).get(LAST_OPERATION)?)
    }

    /// The summary that this stored value stands for.
    pub fn parse(text: &str) -> Option<Self> {
        let mut texts = text.split('|');
        let mut fields = texts.next()?.split(';');
        Some(Self {
            is_cancelled: fields.next()? == CANCELLED,
            ended_ms: fields.next()?.parse().ok()?,
            seconds: fields.next()?.parse().ok()?,
            partitions_moved: fields.next()?.parse().ok()?,
            leader_changes: fields.next()?.parse().ok()?,
            bytes_copied: fields.next()?.parse().ok(),
            is_partial: fields.next() == Some(PARTIAL),
            operation: texts.next()?.to_owned(),
            notes: texts.map(str::to_owned).collect(),
        })
    }

    /// The record that stores it. Its texts name a limited number of brokers and topics, so it fits into a value.
    pub(super) fn to_record(&self, image: &Image) -> Option<Record> {
        let Self { ended_ms, seconds, partitions_moved, leader_changes, operation, .. } = self;
        let result = if self.is_cancelled { CANCELLED } else { COMPLETE };
        let bytes = self.bytes_copied.map(|bytes| bytes.to_string()).unwrap_or_default();
        let partial = if self.is_partial { PARTIAL } else { "" };
        let head = format!(
            "{result};{ended_ms};{seconds};{partitions_moved};{leader_changes};{bytes};{partial}|{operation}"
        );
        let value = self.notes.iter().fold(head, |text, note| text + "|" + note);
        StoredState::of(image).change(LAST_OPERATION, Some(value))
    }
}

impl OperationLog {
    /// Counts a move that has reached its target.
    pub(super) fn count_move(&mut self, ctx: &MoveContext<'_>, completed_move: &PlannedMove) {
        let matches_kind = |kind: OperationKind| {
            (kind == OperationKind::ReplicationFactor) == completed_move.changes_factor()
        };
        let Some((_, (_, summary))) =
            self.open_operations.iter_mut().find(|(kind, _)| matches_kind(**kind))
        else {
            return;
        };
        summary.leader_changes += usize::from(completed_move.is_leader_change());
        summary.partitions_moved += usize::from(!completed_move.is_leader_change());
        if ctx.sizes.is_known() {
            summary.bytes_copied = Some(
                summary
                    .bytes_copied
                    .unwrap_or(0)
                    .saturating_add(completed_move.bytes_to_copy(ctx.sizes)),
            );
        }
    }

    /// Opens the operations that have begun, and closes those that have ended. `notes` are those of the last plan.
    pub(super) fn update(&mut self, ctx: &MoveContext<'_>, notes: &[String]) {
        let image = ctx.view.image;
        let intent = ctx.intent;
        self.unsaved_summary.take_if(|summary| summary.to_record(image).is_none());
        let requested_kinds = OperationKind::requested_operations(intent, image);
        let ending_operation = self.ending_operation.take();
        let previous_intent = self.intent.replace(intent.clone());
        for kind in self
            .open_operations
            .keys()
            .copied()
            .filter(|kind| !requested_kinds.contains(kind))
            .collect::<Vec<_>>()
        {
            let mut brokers = previous_intent.iter().flat_map(|intent| intent.decommissions.keys());
            let is_emptied = kind == OperationKind::Decommission
                && brokers.all(|id| image.replica_count(*id) == 0);
            // The round that ends an operation stores its summary too.
            if ending_operation != Some(kind) {
                self.unsaved_summary = self.build_summary(ctx, kind, !is_emptied, notes);
            }
            self.open_operations.remove(&kind);
        }
        for kind in requested_kinds {
            let is_partial = || {
                previous_intent.is_none()
                    && OperationKind::requested_operations(&MoveIntent::of(image), image)
                        .contains(&kind)
            };
            let new_entry =
                || (ctx.now, MoveSummary { is_partial: is_partial(), ..MoveSummary::default() });
            self.open_operations.entry(kind).or_insert_with(new_entry).1.operation =
                kind.describe(intent);
        }
    }

    /// The summary for the next round to store, if any. That round may be `ending_operation` an operation.
    pub(super) fn next_summary(
        &mut self,
        ctx: &MoveContext<'_>,
        ending_operation: Option<OperationKind>,
        notes: &[String],
    ) -> Option<MoveSummary> {
        self.ending_operation = ending_operation;
        let Some(kind) = ending_operation else { return self.unsaved_summary.clone() };
        self.unsaved_summary = None;
        self.build_summary(ctx, kind, false, notes)
    }

    /// The newest result.
    pub(super) fn last_summary(&self, image: &Image) -> Option<MoveSummary> {
        self.unsaved_summary.clone().or_else(|| MoveSummary::of(image))
    }

    /// Whether no operation runs, and the last result is stored.
    pub(super) fn is_settled(&self) -> bool {
        self.open_operations.is_empty() && self.unsaved_summary.is_none()
    }

    /// The moves that the running operations have completed, and their bytes.
    pub(super) fn completed_totals(&self) -> (usize, u64) {
        self.open_operations.values().fold((0, 0), |(moves, bytes), (_, summary)| {
            (
                moves + summary.partitions_moved + summary.leader_changes,
                bytes.saturating_add(summary.bytes_copied.unwrap_or(0)),
            )
        })
    }

    fn build_summary(
        &self,
        ctx: &MoveContext<'_>,
        kind: OperationKind,
        is_cancelled: bool,
        notes: &[String],
    ) -> Option<MoveSummary> {
        let (start_ms, summary) = self.open_operations.get(&kind)?;
        let notes = match kind {
            _ if is_cancelled => Vec::new(),
            OperationKind::ReplicationFactor => Vec::new(),
            OperationKind::Decommission => notes.to_vec(),
            OperationKind::Rebalance => [&unusable_broker_notes(ctx), notes].concat(),
        };
        let seconds = u64::try_from((ctx.now - start_ms) / 1_000).unwrap_or(0);
        Some(MoveSummary { is_cancelled, ended_ms: ctx.now, seconds, notes, ..summary.clone() })
    }
}
