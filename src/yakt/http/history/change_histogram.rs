//! `GET /v1/timeline`: the number of changes over time.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::change_filter::ChangeFilter;
use super::committed_log::CommittedLog;
use super::deleted_names::DeletedNames;
use super::history_gap::GapCheck;
use super::log_index::{ChangeCounts, LogIndex, ReadBudget};
use super::offset_or_time::{OffsetOrTime, PositionParser};
use super::work_queue::WorkQueue;
use crate::http::NodeContext;
use crate::http::auth::reader_rights::ChangeReader;
use crate::http::extractors::CheckedExtractor;
use crate::http::query_parameters::query_parameters;
use crate::http::response::{HttpError, JsonReply, end_stamp};
use yakt_core::base::ids::{Millis, Offset};

/// Default number of slots.
const DEFAULT_SLOTS: i64 = 240;
/// Maximum number of slots.
const SLOTS_MAX: i64 = 2_000;
/// Default length of the timeline.
const DEFAULT_RANGE_MS: Millis = 24 * 60 * 60 * 1_000;

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct TimelineQuery {
        /// Start: an offset, a time, or how long ago; default: one day ago.
        from: Option<String> = Position,
        /// End; default: now.
        to: Option<String> = Position,
        /// Number of time slots.
        slots: Option<String> = Range(1, SLOTS_MAX),
        #[serde(flatten)]
        filter: ChangeFilter,
    }
}

/// How much was changed when.
#[derive(Serialize, ToSchema)]
pub(crate) struct TimelineJson {
    /// When it begins, milliseconds since 1970.
    from: i64,
    /// When it ends.
    to: i64,
    /// How long a slot is.
    slot_ms: i64,
    /// What is older was not counted: this node's log begins there, or it was too much for one answer.
    counted_from: i64,
    /// Those in which something was changed, in order.
    slots: Vec<SlotJson>,
}

/// A part of the time.
#[derive(Serialize, ToSchema)]
struct SlotJson {
    /// When it begins.
    time: i64,
    /// By what was changed (topic, partition, config, broker, quorum, …), how many entries of `/v1/audit` it has.
    changes: BTreeMap<&'static str, u32>,
}

/// Counts the changes in the log. It has its own queue, so that requests for past states do not wait for it.
#[derive(Clone)]
pub(crate) struct TimelineCounter(WorkQueue);

impl Default for TimelineCounter {
    fn default() -> Self {
        Self(WorkQueue::new("http-timeline"))
    }
}

struct TimelineRange {
    start_ms: Millis,
    end_ms: Millis,
    slot_count: i64,
}

/// `GET /v1/timeline`.
pub(crate) async fn get_timeline(
    State(context): State<Arc<NodeContext>>,
    Extension(TimelineCounter(queue)): Extension<TimelineCounter>,
    Extension(index): Extension<LogIndex>,
    Extension(names): Extension<DeletedNames>,
    reader: ChangeReader,
    positions: PositionParser,
    gap_check: GapCheck,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<TimelineQuery>>,
) -> Result<JsonReply<TimelineJson>, HttpError> {
    let TimelineQuery { from, to, slots, filter } = query;
    let state = context.current_state();
    let rights = reader.rights(&state)?;
    filter.validate(&rights)?;
    let filter = filter.with_rights(rights);
    let slot_count = match slots.as_deref().map(str::parse) {
        None => DEFAULT_SLOTS,
        Some(Ok(slots)) if (1..=SLOTS_MAX).contains(&slots) => slots,
        Some(_) => {
            return Err(HttpError::bad_request(format!("slots must be from 1 to {SLOTS_MAX}.")));
        }
    };
    let now_ms = context.clock.now();
    let [from, to] = positions.parse_range(&context, from, to).await?;
    let stamp = end_stamp(&state.image);
    let log = CommittedLog::from_state(&state)?.with_names(names);
    log.wait_until_written().await;
    let count = move || {
        let time = |position| match position {
            OffsetOrTime::Offset(offset) => {
                log.time_at_offset(offset.clamp(log.first_offset(), log.end_offset()))
            }
            OffsetOrTime::Time(time) => Ok(time),
        };
        let to = to.map_or(Ok(now_ms), time)?;
        let start = from.unwrap_or(OffsetOrTime::Time(to - DEFAULT_RANGE_MS));
        let from = time(start)?;
        let timeline = count_changes(
            &log,
            &TimelineRange { start_ms: from, end_ms: to.max(from + 1), slot_count },
            &filter,
            &index,
        );
        // The counts without a filter do not depend on names.
        if filter != ChangeFilter::default() {
            log.warn_of_unknown_names(&positions.warnings);
        }
        Ok((timeline?, log.begins_after(start)?))
    };
    let (body, is_cut) = queue.run(count).await?;
    if is_cut && let Some(gap) = gap_check.find_gap(&state).await {
        return Err(gap);
    }
    Ok(JsonReply { body, stamp })
}

/// Counts the newest parts of the log first, up to the limit for one response.
fn count_changes(
    log: &CommittedLog,
    range: &TimelineRange,
    filter: &ChangeFilter,
    index: &LogIndex,
) -> anyhow::Result<TimelineJson> {
    let TimelineRange { start_ms: from, end_ms: to, slot_count: slots } = *range;
    let slot_ms = ((to - from) / slots).max(1);
    let first_offset: Offset = log.resolve_offset(OffsetOrTime::Time(from))?;
    let mut cursor = log.resolve_offset(OffsetOrTime::Time(to))?;
    let mut counts: BTreeMap<Millis, BTreeMap<&'static str, u32>> = BTreeMap::new();
    let mut budget = ReadBudget::default();
    while cursor > first_offset && budget.has_budget_left() {
        let part = index.part_before(log, cursor, &mut budget)?;
        let start = part.start_offset.max(first_offset);
        let mut filtered_counts = ChangeCounts::default();
        let is_filtered = *filter != ChangeFilter::default();
        if is_filtered && part.may_match(filter) {
            budget.record_search();
            for logged_batch in log.read_batches(start, cursor)? {
                let entries = log.matching_entries(&logged_batch, filter)?;
                entries
                    .iter()
                    .for_each(|entry| filtered_counts.add(entry.time, entry.changes.iter()));
            }
        }
        let part_counts = if is_filtered { &filtered_counts } else { &part.change_counts };
        for (time, kind, count) in part_counts.iter().filter(|(time, ..)| (from..to).contains(time))
        {
            let slot = from + (time - from) / slot_ms * slot_ms;
            *counts.entry(slot).or_default().entry(kind).or_default() += count;
        }
        cursor = start;
    }
    let is_complete =
        cursor <= first_offset && (first_offset > log.first_offset() || first_offset == 0);
    let counted_from = if is_complete { from } else { log.time_at_offset(cursor)?.max(from) };
    let slots = counts.into_iter().map(|(time, changes)| SlotJson { time, changes }).collect();
    Ok(TimelineJson { from, to, slot_ms, counted_from, slots })
}
