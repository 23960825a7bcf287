//! `GET /v1/audit`: changes and their origins, by default the newest first.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::audit_entry::EntryJson;
use super::change_filter::ChangeFilter;
use super::committed_log::CommittedLog;
use super::deleted_names::DeletedNames;
use super::history_gap::GapCheck;
use super::log_index::{LogIndex, PART_BYTES, ReadBudget};
use super::offset_or_time::{OffsetOrTime, PositionParser};
use super::previous_values::PreviousValues;
use super::state_at::PastStates;
use super::work_queue::WorkQueue;
use crate::http::NodeContext;
use crate::http::auth::reader_rights::ChangeReader;
use crate::http::csv_format::{AUDIT, CsvRequested};
use crate::http::extractors::{CheckedExtractor, parse_flag};
use crate::http::query_parameters::query_parameters;
use crate::http::query_warnings::QueryWarnings;
use crate::http::response::{HttpError, JsonReply, end_stamp, set_state_headers};
use crate::http::v1::deltas::cursor::{CursorWriter, DeltaPosition, set_cursor_header};
use crate::system::environment::spawn_blocking;
use yakt_core::base::ids::Offset;
use yakt_core::base::refusal;
use yakt_core::base::time_and_random::utc;
use yakt_core::describe::ChangeDescription;

/// Default number of entries in a response.
const DEFAULT_LIMIT: usize = 100;
/// Maximum number of entries in a response. Those of one batch stay together, even beyond it.
const ENTRIES_MAX: usize = 1_000;
/// A page ends with the batch that brings it to this size, counted in changes and their values.
const PAGE_SIZE_MAX: usize = 50_000;
/// Bytes at the end of the log that are searched without the index.
const NEWEST_BYTES: u64 = 64 * 1024;

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct AuditQuery {
        /// Start: an offset, a cursor, a time, or how long ago, like -2h.
        from: Option<String> = Position,
        /// End, in the same forms.
        to: Option<String> = Position,
        /// desc: newest first; asc: oldest first.
        order: Option<String> = OneOf(&["desc", "asc"]),
        /// true: add the old values of configurations, quotas, replicas and leaders.
        before: Option<String> = Flag,
        /// true: at most 20 changes in an entry, and one entry for an event that took several batches, like the fencing
        /// of a broker with many partitions. Only with the newest first.
        fold: Option<String> = Flag,
        /// Approximate maximum number of entries; default: 100 in JSON, all in CSV.
        limit: Option<String> = Limit(ENTRIES_MAX),
        #[serde(flatten)]
        filter: ChangeFilter,
    }
}

/// Who changed what.
#[derive(Serialize, ToSchema)]
pub(crate) struct AuditJson {
    entries: Vec<EntryJson>,
    /// Ask with this as `to`, or as `from` where the oldest come first, for more; null: that was all.
    next: Option<i64>,
    /// The first offset that this node still has.
    oldest: i64,
}

#[derive(Clone, Copy)]
struct AuditRange {
    start_offset: Offset,
    end_offset: Offset,
    limit: usize,
    is_ascending: bool,
    should_fold_entries: bool,
}

/// The queue for searches in the log, and for long pages.
#[derive(Clone)]
pub(crate) struct SearchQueue(WorkQueue);

impl Default for SearchQueue {
    fn default() -> Self {
        Self(WorkQueue::new("http-audit"))
    }
}

/// `GET /v1/audit`.
pub(crate) async fn get_audit(
    State(context): State<Arc<NodeContext>>,
    Extension(past_states): Extension<PastStates>,
    Extension(index): Extension<LogIndex>,
    Extension(names): Extension<DeletedNames>,
    Extension(SearchQueue(queue)): Extension<SearchQueue>,
    csv: Option<Extension<CsvRequested>>,
    reader: ChangeReader,
    positions: PositionParser,
    gap_check: GapCheck,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<AuditQuery>>,
) -> Result<Response, HttpError> {
    let AuditQuery { from, to, order, limit, before: before_parameter, fold, filter } = query;
    filter.validate(&reader.current_rights()?.0)?;
    let has_before = parse_flag("before", before_parameter)?.unwrap_or(false);
    // A file has no field for the changes that are left out.
    let folds = parse_flag("fold", fold)?.unwrap_or(false) && csv.is_none();
    let is_ascending = match order.as_deref() {
        None | Some("desc") => false,
        Some("asc") => true,
        Some(_) => return Err(HttpError::bad_request("order must be asc or desc.")),
    };
    if folds && is_ascending {
        return Err(HttpError::bad_request("fold works only with order=desc."));
    }
    let is_streamed = csv.is_some() && limit.is_none();
    let limit = match limit.as_deref().map(str::parse) {
        None if is_streamed => ENTRIES_MAX,
        None => DEFAULT_LIMIT,
        Some(Ok(limit)) if (1..=ENTRIES_MAX).contains(&limit) => limit,
        Some(_) => {
            return Err(HttpError::bad_request(format!("limit must be from 1 to {ENTRIES_MAX}.")));
        }
    };
    let [from, to] = positions.parse_range(&context, from, to).await?;
    let published_state = context.current_state();
    let rights = reader.rights(&published_state)?;
    let cursors = CursorWriter::new(&published_state).with_rights_tag(rights.tag());
    let filter = filter.with_rights(rights);
    let log = Arc::new(CommittedLog::from_state(&published_state)?.with_names(names));
    log.wait_until_written().await;
    let warnings = positions.warnings;
    let resolve = {
        let log = Arc::clone(&log);
        move || {
            let warning = from.map(|from| deleted_history_warning(&log, from)).transpose()?;
            let from =
                from.map_or_else(|| Ok(log.first_offset()), |from| log.resolve_offset(from))?;
            let to = to.map_or_else(|| Ok(log.end_offset()), |to| log.resolve_offset(to))?;
            Ok((from, to, warning.flatten()))
        }
    };
    let (start_offset, end_offset, warning) = read_log(resolve).await?;
    let gap = match from.is_none() || warning.is_some() {
        true => gap_check.find_gap(&published_state).await,
        false => None,
    };
    // With the newest first and no start, the reader may need no more than this node has.
    let is_gap_in_later_page = from.is_none() && !is_ascending && !is_streamed;
    let gap = match gap {
        Some(gap) if !is_gap_in_later_page => return Err(gap),
        gap => gap,
    };
    warning.into_iter().for_each(|warning| warnings.add(warning));
    let previous_values = has_before.then(|| PreviousValues {
        context,
        past_states,
        published_image: None,
        last_built_offset: None,
        should_fold_entries: folds,
    });
    let remaining_range =
        AuditRange { start_offset, end_offset, limit, is_ascending, should_fold_entries: folds };
    let mut pages =
        AuditPages { log, index, queue, filter, remaining_range, previous_values, warnings };
    let mut first_page = pages.next_page().await?;
    if let Some(gap) = gap.filter(|_| first_page.next.is_none()) {
        if first_page.entries.is_empty() {
            return Err(gap);
        }
        first_page.next = Some(start_offset);
    }
    let stamp = end_stamp(&published_state.image);
    if !is_streamed {
        let mut response = JsonReply { body: first_page, stamp }.into_response();
        // With it, `/v1/watch` continues where this log ends.
        let position = DeltaPosition::at_offset(stamp.offset);
        let cursor = cursors.text(position, stamp.offset);
        set_cursor_header(&mut response, &cursor);
        return Ok(response);
    }
    let later_pages =
        stream::try_unfold(pages, async |mut pages| match pages.remaining_record_count() {
            0 => Ok(None),
            remaining => {
                let page = pages.next_page().await?;
                // A log that cannot be read on must not cause an endless response.
                if pages.remaining_record_count() < remaining {
                    Ok(Some((page, pages)))
                } else {
                    Err(HttpError::from(refusal::internal()))
                }
            }
        });
    let mut response = AUDIT.stream_pages(stream::iter([Ok(first_page)]).chain(later_pages));
    set_state_headers(response.headers_mut(), stamp);
    Ok(response)
}

/// A warning if this start is before the first entry of this node.
fn deleted_history_warning(
    log: &CommittedLog,
    from: OffsetOrTime,
) -> anyhow::Result<Option<String>> {
    if !log.begins_after(from)? {
        return Ok(None);
    }
    let (offset, time) = (log.first_offset(), utc(log.time_at_offset(log.first_offset())?));
    Ok(Some(format!("This node has no changes before offset {offset} ({time}).")))
}

async fn read_log<T: Send + 'static>(
    read: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> Result<T, HttpError> {
    let result = spawn_blocking(read).await.map_err(anyhow::Error::from).flatten();
    result.map_err(|error| {
        tracing::error!("the log cannot be read: {error:#}");
        refusal::internal().into()
    })
}

/// Reads a range of the log page by page.
struct AuditPages {
    log: Arc<CommittedLog>,
    index: LogIndex,
    queue: WorkQueue,
    filter: ChangeFilter,
    /// What is left to read.
    remaining_range: AuditRange,
    previous_values: Option<PreviousValues>,
    warnings: QueryWarnings,
}

impl AuditPages {
    fn remaining_record_count(&self) -> Offset {
        (self.remaining_range.end_offset - self.remaining_range.start_offset).max(0)
    }

    async fn next_page(&mut self) -> Result<AuditJson, HttpError> {
        let log = Arc::clone(&self.log);
        let index = self.index.clone();
        let filter = self.filter.clone();
        let range = self.remaining_range;
        let is_small = filter == ChangeFilter::default() && range.limit <= DEFAULT_LIMIT;
        let search = move || search_log(&log, &index, range, &filter);
        let mut page = if is_small {
            read_log(search).await
        } else {
            self.queue.run_without_limit(search).await
        }?;
        self.log.warn_of_unknown_names(&self.warnings);
        match page.next {
            Some(next_offset) if range.is_ascending => {
                self.remaining_range.start_offset = next_offset
            }
            next_offset => {
                self.remaining_range.end_offset = next_offset.unwrap_or(range.start_offset)
            }
        }
        if let Some(previous_values) = &mut self.previous_values {
            let missing_count;
            (page.entries, missing_count) =
                previous_values.add_to_entries(page.entries, &self.log, &self.filter).await?;
            if missing_count > 0 {
                self.warnings.add(format!(
                    "Entries without old values: {missing_count}. This node has no state of that time, or could not build it in time or within yakt.history.memory.bytes."
                ));
            }
        }
        Ok(page)
    }
}

fn search_log(
    log: &CommittedLog,
    index: &LogIndex,
    range: AuditRange,
    filter: &ChangeFilter,
) -> anyhow::Result<AuditJson> {
    let AuditRange {
        start_offset: mut from,
        end_offset: mut to,
        limit,
        is_ascending,
        should_fold_entries: folds,
    } = range;
    let mut entries = Vec::<EntryJson>::new();
    let oldest_offset = log.first_offset();
    let mut budget = ReadBudget::default();
    let newest_offset = to;
    let mut size = 0;
    'search: while from < to && budget.has_budget_left() {
        let batches = if is_ascending {
            if let Some(part) = index.cached_part(log, from).filter(|part| !part.may_match(filter))
            {
                from = part.end_offset;
                continue;
            }
            log.read_chunk(from, to)?
        } else {
            // Most requests end in the newest entries, and need not wait for the index. Nor does an open event.
            let start = if to == newest_offset {
                log.offset_before(to, NEWEST_BYTES)
            } else if entries.len() >= limit {
                log.offset_before(to, PART_BYTES)
            } else {
                let part = index.part_before(log, to, &mut budget)?;
                if !part.may_match(filter) {
                    to = part.start_offset;
                    continue;
                }
                part.start_offset
            };
            log.read_batches(start.max(from), to)?.into_iter().rev().collect()
        };
        if batches.is_empty() {
            break;
        }
        budget.record_search();
        for logged_batch in &batches {
            let is_full = entries.len() >= limit || size >= PAGE_SIZE_MAX;
            let is_open = |last_entry: &EntryJson| {
                let batch = &logged_batch.batch;
                folds && last_entry.can_merge_batch(batch.time(), batch.record_count().into())
            };
            if is_full && !entries.last().is_some_and(is_open) {
                break 'search;
            }
            let mut batch_entries = log.matching_entries(logged_batch, filter)?;
            if !is_ascending {
                batch_entries.reverse();
            }
            for (position, entry) in batch_entries.into_iter().enumerate() {
                let unmerged_entry = match entries.last_mut().filter(|_| folds) {
                    Some(newer_entry) => newer_entry.merge_older_entry(entry),
                    None => Some(entry),
                };
                if unmerged_entry.is_some() && is_full && position == 0 {
                    break 'search;
                }
                let Some(mut entry) = unmerged_entry else { continue };
                if folds {
                    entry.truncate_changes();
                } else {
                    // The change of a partition can have a value for each record.
                    let has_values =
                        |change: &ChangeDescription| change.action.starts_with("partition.");
                    size += if entry.changes.iter().any(has_values) {
                        entry.records as usize
                    } else {
                        entry.changes.iter().map(|change| 1 + change.values.len()).sum()
                    };
                }
                entries.push(entry);
            }
            if is_ascending {
                from = logged_batch.batch.next_offset()
            } else {
                to = logged_batch.batch.base_offset()
            }
        }
    }
    let next_offset = (from < to).then_some(if is_ascending { from } else { to });
    Ok(AuditJson { entries, next: next_offset, oldest: oldest_offset })
}
