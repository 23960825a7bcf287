//! Changes since a caller's last request: `/v1/deltas`, and `broker_mgmt` and `client_mgmt` of the original
//! YAKt endpoints.
//!
//! A response covers everything below an *end offset*: the position behind a record. A caller that sends the
//! [`cursor`] of a response back gets only later changes. Times work, too. They are taken one second earlier than
//! given, because the clocks of leaders differ: a repeated change is harmless, a missing one is not.
//!
//! If the cursor may come from another log or from other rights, or the tombstones of deleted objects do not reach back far
//! enough, a response is *full*: it has everything that the caller may see, and replaces what the caller had.

pub(in crate::http) mod cursor;
pub(in crate::http) mod delta_json;
pub(in crate::http) mod json_cache;
mod page;
pub(in crate::http) mod poll_scheduler;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;

use crate::feed::PublishedState;
use crate::http::NodeContext;
use crate::http::auth::reader_rights::{ChangeReader, ReaderRights};
use crate::http::connections::ShutdownSignal;
use crate::http::deferred_response;
use crate::http::extractors::CheckedExtractor;
use crate::http::history::node_lag::{self, NodeLag};
use crate::http::history::offset_or_time::UNIX_SECONDS;
use crate::http::history::state_at::RequestedState;
use crate::http::open_connections::ShortConnection;
use crate::http::query_parameters::query_parameters;
use crate::http::query_warnings::QueryWarnings;
use crate::http::read_confirmation::{ConfirmedRead, unconfirmed_error};
use crate::http::response;
use crate::http::response::HttpError;
use crate::http::unsupported_query_params::nearest_text;
use yakt_core::base::ids::{Millis, Offset};
use yakt_core::base::text::input_grammar::{parse_duration_ms, parse_time};
use yakt_core::image::{Image, ObjectChange, ObjectKinds};

use cursor::{ClientCursor, CursorWriter, DeltaPosition, set_cursor_header};
use delta_json::{DeltaJson, visible_delta};
use page::{DeltaPage, compute_delta_page};
use poll_scheduler::PollScheduler;

/// A given time counts as this much earlier.
const TIME_SLACK_MS: Millis = 1000;
/// A caller's clock may be this far ahead.
const CLOCK_SKEW_MAX_MS: Millis = 24 * 60 * 60 * 1000;
/// Largest value of `wait`.
const WAIT_SECONDS_MAX: u64 = 60;
/// A longer `wait` ends after this time.
const WAIT_TIME_MAX: Duration = Duration::from_secs(45);
/// The check of the leader after a wait ends this long after the request. Debian's HAProxy gives up after 50 seconds, and
/// other proxies after 60.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(48);
/// The warning for a poll that a stop ends, and the error for a later one.
const STOP_TEXT: &str = "This node is stopping. Use another node.";
/// Maximum number of changes in a response. Those of one record stay together, even beyond it.
const CHANGES_MAX: usize = 100_000;

/// The position from which a caller wants changes.
#[derive(Clone, Copy)]
pub(in crate::http) enum DeltaCursor {
    /// From this end offset on.
    Offset(Offset),
    /// The next page of a full state.
    Page(DeltaPosition),
    /// From this time on.
    Time(Millis),
}

/// Refuses times in micro- or nanoseconds, after which nothing would ever change.
///
/// A caller may send its own clock next time, and would never get what this node lacks now. So a node that may be behind
/// answers only with the full state, and with a warning.
pub(in crate::http) async fn cursor_from_time(
    context: &NodeContext,
    name: &str,
    time: Millis,
    warnings: &QueryWarnings,
) -> Result<DeltaCursor, HttpError> {
    let lag = node_lag::check_is_current(context).await.err();
    let state = context.current_state();
    node_lag::check_has_log(&state)?;
    // If a leader's clock was wrong, the log has times in the future, and callers send them back.
    let ahead_ms = time.saturating_sub(state.image.last_time().max(context.clock.now()));
    if ahead_ms > CLOCK_SKEW_MAX_MS && !state.image.is_ambiguous_time(time) {
        return Err(HttpError::bad_request(format!(
            "{name} is more than a day ahead of this node's clock; it must be a time since 1970 in {}milliseconds.",
            if name == "since" { "" } else { "seconds or " }
        )));
    }
    // A time in the future does not say what the caller has seen.
    let cursor =
        if ahead_ms > TIME_SLACK_MS { DeltaCursor::Offset(0) } else { DeltaCursor::Time(time) };
    match lag {
        Some(lag) if !Since::new(&state.image, cursor)?.is_full_state => return Err(lag.into()),
        Some(lag) => lag.warn(warnings),
        None => {}
    }
    Ok(cursor)
}

/// A cursor from another node may be ahead of this one, so it is judged after this node has caught up. One that may come
/// from another log, or names other rights, leads to the full state.
pub(in crate::http) async fn cursor_from_offset(
    context: &NodeContext,
    reader: &ChangeReader,
    cursor: ClientCursor,
    warnings: &QueryWarnings,
) -> Result<DeltaCursor, HttpError> {
    node_lag::reach_offset(context, cursor.required_offset()).await?;
    let lag = node_lag::check_is_current(context).await.err();
    let state = context.current_state();
    node_lag::check_has_log(&state)?;
    if let Some(lag) = lag {
        lag.warn(warnings);
    }
    let DeltaPosition { offset, read_start } = cursor.position;
    // Without a recovery, an offset beyond the end is the caller's mistake, which `Since::new` reports.
    let is_trusted = cursor.is_trusted_offset(&state);
    let is_usable =
        (is_trusted || cursor.is_from_log(&state)) && cursor.fits_rights(&reader.rights(&state)?);
    Ok(if !is_usable {
        DeltaCursor::Offset(0)
    } else if offset < read_start {
        DeltaCursor::Page(cursor.position)
    } else {
        DeltaCursor::Offset(offset)
    })
}

/// The record after which changes begin, and whether differences are enough for the response.
#[derive(Clone, Copy)]
pub(in crate::http) struct Since {
    /// The last offset that the caller has seen; -1: none.
    pub(in crate::http) after_offset: Offset,
    /// The caller needs the deletions after this offset. It is later than `after_offset` between the pages of a full state.
    pub(in crate::http) deleted_after: Offset,
    pub(in crate::http) is_full_state: bool,
}

impl Since {
    /// The full state.
    pub(in crate::http) const FULL: Self =
        Self { after_offset: -1, deleted_after: -1, is_full_state: true };

    pub(in crate::http) fn new(image: &Image, cursor: DeltaCursor) -> Result<Self, HttpError> {
        let DeltaPosition { offset, read_start } = match cursor {
            DeltaCursor::Offset(offset) => DeltaPosition::at_offset(offset.max(0)),
            DeltaCursor::Page(position) => position,
            DeltaCursor::Time(time) if image.is_ambiguous_time(time) => return Ok(Self::FULL),
            DeltaCursor::Time(time) => DeltaPosition::at_offset(
                image.offset_before(time.saturating_sub(TIME_SLACK_MS)) + 1,
            ),
        };
        let (required_offset, end) = (offset.max(read_start), image.end_offset());
        if required_offset > end {
            return Err(HttpError::bad_request(format!(
                "Offset {required_offset} is beyond the end, {end}. Begin again with offset 0."
            )));
        }
        let (after_offset, deleted_after) = (offset - 1, required_offset - 1);
        let is_full_state = after_offset < 0 || deleted_after < image.complete_since();
        Ok(if is_full_state {
            Self::FULL
        } else {
            Self { after_offset, deleted_after, is_full_state }
        })
    }

    /// This start, or the full state if the rights have changed since.
    pub(in crate::http) fn for_reader(self, image: &Image, rights: &ReaderRights) -> Self {
        let has_changed = || rights.last_change_after(image, self.deleted_after).is_some();
        if self.is_full_state || has_changed() { Self::FULL } else { self }
    }

    pub(in crate::http) fn changes(
        self,
        image: &Image,
        kinds: ObjectKinds,
    ) -> impl Iterator<Item = ObjectChange<'_>> {
        image.changed_since(self.after_offset, kinds).chain(self.deleted_objects(image, kinds))
    }

    /// Deleted objects. There are none in a full response, because it replaces what the caller had.
    pub(in crate::http) fn deleted_objects(
        self,
        image: &Image,
        kinds: ObjectKinds,
    ) -> impl Iterator<Item = ObjectChange<'_>> {
        (!self.is_full_state)
            .then(|| image.deleted_since(self.deleted_after, kinds))
            .into_iter()
            .flatten()
    }
}

/// The JSON schema of a parameter that takes a number or an exact cursor.
pub(in crate::http) const CURSOR_SCHEMA: &str =
    r#"{"anyOf": [{"type": "integer"}, {"type": "string", "pattern": "^[0-9]+(-[0-9]+){3,4}$"}]}"#;

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct DeltasQuery {
        /// The cursor of the last response; 0: the full state. An end offset works too, unless the log was recovered.
        after: Option<String> = Schema(CURSOR_SCHEMA),
        /// A time in place of an offset: milliseconds since 1970, RFC 3339, or how long ago, like -2h.
        since: Option<String> = Schema(r#"{"anyOf": [{"type": "integer"}, {"type": "string"}]}"#),
        /// Seconds to wait for a change if there is none. It may be 60, but the wait ends after 45.
        wait: Option<String> = Range(0, WAIT_SECONDS_MAX as i64),
        /// Only these, separated by commas: feature, broker, controller, topic, partition, config, quota, producer_ids,
        /// acl, credential, token.
        kinds: Option<String> = Schema(r#"{"type": "string", "pattern": "^(feature|broker|controller|topic|partition|config|quota|producer_ids|acl|credential|token|,)*$"}"#),
        /// Approximate maximum number of changes; continue with next.
        limit: Option<String> = Limit(CHANGES_MAX),
    }
}

/// Changes in the order of offsets.
// They come last: `stream_page` adds them one by one.
#[derive(Serialize, ToSchema)]
pub(crate) struct Deltas {
    /// Send this as after of the next request. It also names the log, so a lost change leads to a full state.
    cursor: String,
    /// The same text as cursor.
    next: String,
    /// Log time of the last record below it.
    time: i64,
    /// true: drop your copy first. This response and its further pages have everything that you may see.
    full: bool,
    /// true: further pages follow. Until the last one, your copy is not a state that the cluster has had.
    more: bool,
    /// What changed, each thing as it is now.
    changes: Vec<DeltaJson>,
}

/// `GET /v1/deltas`.
pub(crate) async fn get_deltas(
    State(context): State<Arc<NodeContext>>,
    Extension(scheduler): Extension<PollScheduler>,
    Extension(warnings): Extension<QueryWarnings>,
    short_connection: Option<Extension<ShortConnection>>,
    shutdown: Option<Extension<ShutdownSignal>>,
    confirmed_read: Option<Extension<ConfirmedRead>>,
    reader: ChangeReader,
    requested_state: RequestedState,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<DeltasQuery>>,
) -> Result<Response, HttpError> {
    let started_at = Instant::now();
    let cursor = match (&query.after, &query.since) {
        (Some(_), Some(_)) => return Err(HttpError::bad_request("Give after or since, not both.")),
        (Some(after_text), None) => {
            let cursor = ClientCursor::parse(after_text).ok_or_else(|| {
                HttpError::bad_request("after must be a whole number, or the cursor of a response.")
            })?;
            cursor_from_offset(&context, &reader, cursor, &warnings).await?
        }
        (None, Some(since_text)) => {
            let millis = since_text.parse().ok().filter(|number| !UNIX_SECONDS.contains(number));
            let time = millis.map_or_else(
                || {
                    parse_time(since_text, context.clock.now(), &TimeZone::UTC)
                        .map(|parsed_time| parsed_time.time)
                },
                Ok,
            );
            let time = time.map_err(|reason| {
                HttpError::bad_request(format!("since={since_text}: {reason}."))
            })?;
            cursor_from_time(&context, "since", time, &warnings).await?
        }
        (None, None) => {
            cursor_from_offset(&context, &reader, ClientCursor::from_number(0), &warnings).await?
        }
    };
    let kinds = query.kinds.as_deref().map_or(Ok(ObjectKinds::ALL), parse_kinds)?;
    let limit =
        query.limit.as_deref().map_or(Ok(CHANGES_MAX), |text| parse_number("limit", text))?;
    if !(1..=CHANGES_MAX).contains(&limit) {
        return Err(HttpError::bad_request(format!("limit must be from 1 to {CHANGES_MAX}.")));
    }
    let seconds = |text: &str| match parse_duration_ms(text) {
        Ok(ms) => Ok(ms.unsigned_abs().div_ceil(1_000)),
        Err(_) => parse_number("wait", text),
    };
    let wait: u64 = query.wait.as_deref().map_or(Ok(0), seconds)?;
    if wait > WAIT_SECONDS_MAX {
        return Err(HttpError::bad_request(format!(
            "wait must be from 0 to {WAIT_SECONDS_MAX} seconds."
        )));
    }

    if let Some(past) = requested_state.past_state() {
        // A past state does not change.
        scheduler.turns().wait_for_turn().await;
        let rights = reader.rights(&requested_state.latest_state)?;
        let (image, page) =
            compute_delta_page(&scheduler, past.image.clone(), rights, cursor, kinds, limit)
                .await?;
        return Ok(past.keep_until_sent(stream_page(&context, &scheduler, image, page)));
    }
    let shutdown = shutdown.map(|Extension(signal)| signal);
    let wait_refusal = match short_connection {
        _ if wait == 0 => None,
        _ if is_stopping(&context, shutdown.as_ref()) => Some(STOP_TEXT.to_owned()),
        connection => connection.and_then(|connection| connection.keep().err()),
    };
    let wait = Duration::from_secs(if wait_refusal.is_some() { 0 } else { wait });
    let wait = wait.min(WAIT_TIME_MAX.saturating_sub(started_at.elapsed()));
    Ok(deferred_response::defer(async move {
        let _counted = (!wait.is_zero()).then(|| context.metrics.http.polls.count_until_dropped());
        let (reader, scheduler) = (&reader, &scheduler);
        let compute_page = |state: Arc<PublishedState>, cursor| async move {
            let rights = reader.rights(&state)?;
            compute_delta_page(scheduler, state.image.clone(), rights, cursor, kinds, limit).await
        };
        let (published, kinds) = (&context.published, reader.with_security_kinds(kinds));
        let (is_empty, response) = wait_for_changes(
            scheduler,
            published,
            shutdown.as_ref(),
            kinds,
            wait,
            cursor,
            compute_page,
        )
        .await
        .map(|(image, page)| (page.is_empty(), stream_page(&context, scheduler, image, page)))?;
        // After an empty page, the program would ask again at once.
        if let Some(reason) = wait_refusal.filter(|_| is_empty) {
            return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, reason));
        }
        if is_empty && !wait.is_zero() {
            if is_stopping(&context, shutdown.as_ref()) {
                warnings.add(STOP_TEXT.to_owned());
            } else {
                // The node may have lost its leader during the wait.
                let check = node_lag::check_is_current(&context);
                let result = Box::pin(timeout_at(started_at + RESPONSE_TIME_MAX, check)).await;
                match result.unwrap_or(Err(NodeLag::Behind)) {
                    Err(lag) if confirmed_read.is_some() => {
                        return Err(unconfirmed_error(lag.text()));
                    }
                    Err(lag) => lag.warn(&warnings),
                    Ok(()) => {}
                }
            }
        }
        // The connection of a waiting poll reads its next request in turn.
        let queue = (!wait.is_zero()).then(|| Extension(scheduler.turns().clone()));
        Ok((queue, response))
    }))
}

/// Whether the listener stops, or the node publishes no further state. A leader ends that before its listeners.
fn is_stopping(context: &NodeContext, shutdown: Option<&ShutdownSignal>) -> bool {
    shutdown.is_some_and(ShutdownSignal::is_set) || context.published.has_changed().is_err()
}

/// The result of `compute_page` as soon as it has changes, or when the wait is over or the node stops. `compute_page` gets
/// a copy of the state, because it may take long, and no new state can be published while the current one is borrowed.
async fn wait_for_changes<F: Future<Output = Result<(Image, DeltaPage), HttpError>>>(
    scheduler: &PollScheduler,
    published: &watch::Receiver<Arc<PublishedState>>,
    shutdown: Option<&ShutdownSignal>,
    kinds: ObjectKinds,
    wait: Duration,
    mut cursor: DeltaCursor,
    compute_page: impl Fn(Arc<PublishedState>, DeltaCursor) -> F,
) -> Result<(Image, DeltaPage), HttpError> {
    let deadline = Instant::now() + wait;
    // `None`: the next page is the response, even if it is empty.
    let mut subscription = (!wait.is_zero()).then(|| scheduler.subscribe(published, kinds));
    scheduler.turns().wait_for_turn().await;
    loop {
        subscription.iter_mut().for_each(watch::Receiver::mark_unchanged);
        // A waiting poll keeps neither the copy of the image nor the memory of the search.
        let search = {
            let state = Arc::clone(&published.borrow());
            Box::pin(compute_page(state, cursor))
        };
        let changes = match (search.await?, &mut subscription) {
            ((_, page), Some(changes)) if page.is_empty() => {
                // The changes that the caller does not see are searched only once.
                cursor = DeltaCursor::Page(page.end_position());
                changes
            }
            (result, _) => return Ok(result),
        };
        let change = async {
            tokio::select! {
                result = timeout_at(deadline, changes.changed()) => matches!(result, Ok(Ok(()))),
                () = ShutdownSignal::wait(shutdown.cloned()) => false,
            }
        };
        let has_changed = scheduler.turns().resume_in_turn(pin!(change)).await;
        if !has_changed || Instant::now() >= deadline {
            subscription = None;
        }
    }
}

fn parse_number<N: std::str::FromStr>(name: &str, text: &str) -> Result<N, HttpError> {
    text.parse().map_err(|_| HttpError::bad_request(format!("{name} must be a whole number.")))
}

fn parse_kinds(list: &str) -> Result<ObjectKinds, HttpError> {
    let mut combined_kinds = None;
    for name in list.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let entry = KINDS.iter().find(|(entry, _)| *entry == name);
        let (_, kind) = entry.ok_or_else(|| {
            let names: Vec<_> = KINDS.iter().map(|(name, _)| *name).collect();
            HttpError::bad_request(format!(
                "There is no kind {name}: {}.{}",
                names.join(", "),
                nearest_text(name, names.clone())
            ))
        })?;
        combined_kinds =
            Some(combined_kinds.map_or(*kind, |combined_kinds| combined_kinds | *kind));
    }
    Ok(combined_kinds.unwrap_or(ObjectKinds::ALL))
}

const KINDS: &[(&str, ObjectKinds)] = &[
    ("feature", ObjectKinds::FEATURE),
    ("broker", ObjectKinds::BROKER),
    ("controller", ObjectKinds::CONTROLLER),
    ("topic", ObjectKinds::TOPIC),
    ("partition", ObjectKinds::PARTITION),
    ("config", ObjectKinds::CONFIG),
    ("quota", ObjectKinds::QUOTA),
    ("producer_ids", ObjectKinds::PRODUCER_IDS),
    ("acl", ObjectKinds::ACL),
    ("credential", ObjectKinds::CREDENTIAL),
    ("token", ObjectKinds::TOKEN),
];

fn stream_page(
    context: &NodeContext,
    scheduler: &PollScheduler,
    image: Image,
    page: DeltaPage,
) -> Response {
    let cursors = CursorWriter::new(&context.current_state()).with_rights_tag(page.rights.tag());
    let (position, end_offset) = (page.end_position(), image.end_offset());
    let cursor = cursors.text(position, end_offset);
    let header_cursor = cursor.clone();
    let cache = scheduler.deltas_cache();
    let (full, end) = (page.start.is_full_state, page.end_stamp);
    let mut response = response::stream_json(full, end, async move |body| {
        let empty_page = Deltas {
            next: cursor.clone(),
            cursor,
            time: end.time,
            full,
            more: end.offset < end_offset,
            changes: Vec::new(),
        };
        let mut prefix = Vec::new();
        write_json(&empty_page, &mut prefix);
        let suffix = prefix.split_off(prefix.len() - "]}".len());
        let write_change = |change: ObjectChange<'_>, chunk: &mut Vec<u8>| {
            cache.write(&image, &change, chunk, |chunk| {
                write_json(&visible_delta(&image, &change, &page.rights), chunk)
            });
        };
        body.write(&prefix, page.changes(&image), write_change, &suffix).await;
    });
    set_cursor_header(&mut response, &header_cursor);
    scheduler.throttle_response_body(response)
}

/// Appends one of YAKt's own structs.
pub(in crate::http) fn write_json<T: Serialize>(value: &T, output: &mut Vec<u8>) {
    serde_json::to_writer(output, value).expect("keys are text and no value can fail");
}

#[cfg(test)]
mod tests;
