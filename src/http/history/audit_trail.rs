//! `GET /v1/audit`: changes and their origins, by default the newest first.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::audit_entry::EntryJson;
use super::change_filter::ChangeFilter;
use super::committed_log::CommittedLog;
use super::log_index::{LogIndex, PART_BYTES, ReadBudget};
use super::offset_or_time::OffsetOrTime;
use super::previous_values::PreviousValues;
use super::state_at::{PastStates, parse_offset_or_time_parameter};
use crate::http::HttpContext;
use crate::http::extractors::{CheckedExtractor, KnownHost};
use crate::http::openapi::{MOMENT, Parameter};
use crate::http::response::{HttpError, JsonReply};
use crate::ids::{Offset, Stamp};
use crate::refusal;

/// Default number of entries in a response.
const ENTRIES: usize = 100;
/// Maximum number of entries in a response. Those of one batch stay together, even beyond it.
const ENTRIES_MAX: usize = 1_000;
/// Bytes at the end of the log that are searched without the index.
const NEWEST_BYTES: u64 = 64 * 1024;

/// The parameters, besides those of the filter.
pub(crate) const PARAMETERS: &[Parameter] = &[
    Parameter {
        name: "from",
        about: "Start: an offset, a time, or how long ago, like -2h.",
        kind: MOMENT,
    },
    Parameter { name: "to", about: "End, in the same forms.", kind: MOMENT },
    Parameter {
        name: "order",
        about: "desc: newest first; asc: oldest first.",
        kind: r#"{"type": "string", "enum": ["desc", "asc"]}"#,
    },
    Parameter {
        name: "before",
        about: "true: add the previous values of changed configurations and quotas.",
        kind: "boolean",
    },
    Parameter {
        name: "fold",
        about: "true: one entry for an event that took several batches, like the fencing of a broker with many \
                partitions. Only with the newest first.",
        kind: "boolean",
    },
    Parameter {
        name: "limit",
        about: "Approximate maximum number of entries.",
        kind: r#"{"type": "integer", "minimum": 1, "maximum": 1000}"#,
    },
];

#[derive(Deserialize)]
pub(crate) struct AuditQuery {
    from: Option<String>,
    to: Option<String>,
    order: Option<String>,
    limit: Option<String>,
    before: Option<String>,
    fold: Option<String>,
    #[serde(flatten)]
    filter: ChangeFilter,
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

struct AuditRange {
    from: Offset,
    to: Offset,
    limit: usize,
    is_ascending: bool,
    folds: bool,
}

/// `GET /v1/audit`.
pub(crate) async fn audit(
    State(context): State<HttpContext>,
    Extension(states): Extension<PastStates>,
    Extension(index): Extension<LogIndex>,
    _: KnownHost,
    CheckedExtractor(Query(asked)): CheckedExtractor<Query<AuditQuery>>,
) -> Result<JsonReply<AuditJson>, HttpError> {
    let AuditQuery { from, to, order, limit, before, fold, filter } = asked;
    filter.check()?;
    let flag = |name: &str, text: Option<String>| match text.as_deref() {
        None | Some("false") => Ok(false),
        Some("true") => Ok(true),
        Some(_) => Err(HttpError::bad(format!("{name} must be true or false."))),
    };
    let (has_before, folds) = (flag("before", before)?, flag("fold", fold)?);
    let now = context.clock.now();
    let read = |name, text: Option<String>| {
        text.map(|text| parse_offset_or_time_parameter(name, &text, now)).transpose()
    };
    let (from, to) = (read("from", from)?, read("to", to)?);
    let is_ascending = match order.as_deref() {
        None | Some("desc") => false,
        Some("asc") => true,
        Some(_) => return Err(HttpError::bad("order must be asc or desc.")),
    };
    if folds && is_ascending {
        return Err(HttpError::bad("fold works only with order=desc."));
    }
    let limit = match limit.as_deref().map(str::parse) {
        None => ENTRIES,
        Some(Ok(limit)) if (1..=ENTRIES_MAX).contains(&limit) => limit,
        Some(_) => return Err(HttpError::bad(format!("limit must be from 1 to {ENTRIES_MAX}."))),
    };
    let published = context.now();
    let log = CommittedLog::of(&published)?;
    log.until_written().await;
    let look = move || {
        let from = log.offset_of(from.unwrap_or_else(|| OffsetOrTime::Offset(log.first())))?;
        let to = log.offset_of(to.unwrap_or_else(|| OffsetOrTime::Offset(log.end())))?;
        let found =
            search_log(&log, &index, AuditRange { from, to, limit, is_ascending, folds }, &filter);
        anyhow::Ok((found?, log))
    };
    let answer = tokio::task::spawn_blocking(look).await.map_err(anyhow::Error::from).flatten();
    let (mut answer, log) = answer.map_err(|error| {
        tracing::error!("the log cannot be read: {error:#}");
        refusal::internal()
    })?;
    if has_before {
        let (past, now, context) = (states.clone(), Arc::clone(&published), context.clone());
        let add = move || {
            let (clock, settings) = (&*context.clock, &*context.settings);
            let values = PreviousValues { states: &past, log: &log, clock, settings, now: &now };
            values.add_to(&mut answer.entries)?;
            Ok(answer)
        };
        answer = states.turns.run(add).await?;
    }
    let at = Stamp { offset: published.image.end_offset(), time: published.image.last_time() };
    Ok(JsonReply { body: answer, at })
}

fn search_log(
    log: &CommittedLog,
    index: &LogIndex,
    span: AuditRange,
    filter: &ChangeFilter,
) -> anyhow::Result<AuditJson> {
    let AuditRange { mut from, mut to, limit, is_ascending, folds } = span;
    let (mut entries, oldest) = (Vec::<EntryJson>::new(), log.first());
    let (mut budget, newest) = (ReadBudget::default(), to);
    'search: while from < to && budget.is_left() {
        let batches = if is_ascending {
            if let Some(part) = index.known_part(log, from).filter(|it| !it.may_match(filter)) {
                from = part.to;
                continue;
            }
            log.read_on(from, to)?
        } else {
            // Most requests end in the newest entries, and need not wait for the index. Nor does an open event.
            let begun = if to == newest {
                log.back(to, NEWEST_BYTES)
            } else if entries.len() >= limit {
                log.back(to, PART_BYTES)
            } else {
                let part = index.part_before(log, to, &mut budget)?;
                if !part.may_match(filter) {
                    to = part.from;
                    continue;
                }
                part.from
            };
            log.read(begun.max(from), to)?.into_iter().rev().collect()
        };
        if batches.is_empty() {
            break;
        }
        budget.spend_search();
        for logged in &batches {
            let is_full = entries.len() >= limit;
            let is_open = |last: &EntryJson| folds && last.may_fold_batch_at(logged.batch.time());
            if is_full && !entries.last().is_some_and(is_open) {
                break 'search;
            }
            let mut found = log.entries(logged, filter)?;
            if !is_ascending {
                found.reverse();
            }
            for (nth, entry) in found.into_iter().enumerate() {
                let rest = match entries.last_mut().filter(|_| folds) {
                    Some(newer) => newer.fold(entry),
                    None => Some(entry),
                };
                if rest.is_some() && is_full && nth == 0 {
                    break 'search;
                }
                entries.extend(rest);
            }
            if is_ascending {
                from = logged.batch.next_offset()
            } else {
                to = logged.batch.base_offset()
            }
        }
    }
    let next = (from < to).then_some(if is_ascending { from } else { to });
    Ok(AuditJson { entries, next, oldest })
}
