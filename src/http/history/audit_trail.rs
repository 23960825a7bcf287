//! `GET /v1/audit`: changes and their origins, by default the newest first.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::audit_entry::EntryJson;
use super::change_filter::ChangeFilter;
use super::committed_log::CommittedLog;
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
/// The log is searched in parts of about this many bytes.
const SPAN_BYTES: u64 = 1024 * 1024;
/// Maximum number of parts to search for a response, which then says where to continue.
const SPANS_MAX: usize = 64;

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
    is_rising: bool,
}

/// `GET /v1/audit`.
pub(crate) async fn audit(
    State(context): State<HttpContext>,
    Extension(states): Extension<PastStates>,
    _: KnownHost,
    CheckedExtractor(Query(asked)): CheckedExtractor<Query<AuditQuery>>,
) -> Result<JsonReply<AuditJson>, HttpError> {
    let AuditQuery { from, to, order, limit, before, filter } = asked;
    filter.check()?;
    let has_before = match before.as_deref() {
        None | Some("false") => false,
        Some("true") => true,
        Some(_) => return Err(HttpError::bad("before must be true or false.")),
    };
    let now = context.clock.now();
    let read = |name, text: Option<String>| {
        text.map(|text| parse_offset_or_time_parameter(name, &text, now)).transpose()
    };
    let (from, to) = (read("from", from)?, read("to", to)?);
    let is_rising = match order.as_deref() {
        None | Some("desc") => false,
        Some("asc") => true,
        Some(_) => return Err(HttpError::bad("order must be asc or desc.")),
    };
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
        let found = look_through(&log, AuditRange { from, to, limit, is_rising }, &filter);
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

fn look_through(
    log: &CommittedLog,
    span: AuditRange,
    filter: &ChangeFilter,
) -> anyhow::Result<AuditJson> {
    let AuditRange { mut from, mut to, limit, is_rising } = span;
    let (mut entries, oldest) = (Vec::new(), log.first());
    for _ in 0..SPANS_MAX {
        if from >= to {
            break;
        }
        let mut batches = if is_rising {
            log.read_on(from, to)?
        } else {
            log.read(log.back(to, SPAN_BYTES).max(from), to)?
        };
        if !is_rising {
            batches.reverse();
        }
        let Some(last) = batches.last() else { break };
        let end = if is_rising { last.batch.next_offset() } else { last.batch.base_offset() };
        for logged in &batches {
            let mut found = log.entries(logged, filter)?;
            if !is_rising {
                found.reverse();
            }
            entries.extend(found);
            if entries.len() >= limit {
                let next =
                    if is_rising { logged.batch.next_offset() } else { logged.batch.base_offset() };
                let is_more = if is_rising { next < to } else { next > from };
                return Ok(AuditJson { entries, next: is_more.then_some(next), oldest });
            }
        }
        if is_rising { from = end } else { to = end }
    }
    let next = (from < to).then_some(if is_rising { from } else { to });
    Ok(AuditJson { entries, next, oldest })
}
