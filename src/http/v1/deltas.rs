//! Changes since a caller's last request: `/v1/deltas`, and `broker_mgmt` and `client_mgmt` of the original
//! YAKt endpoints.
//!
//! A cursor is an *end offset*: the position behind a record. A response covers everything below its end
//! offset (`YAKt-Offset`, `next`), and each change has an end offset as well. A caller that sends one of them
//! back gets only later changes. Times work, too. They are taken one second earlier than given, because the
//! clocks of leaders differ: a repeated change is harmless, a missing one is not.
//!
//! If the tombstones of deleted objects do not reach back far enough, a response is *full*: it has everything
//! that exists, and replaces what the caller had.

mod delta_json;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, Query, State};
use axum::response::Response;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use utoipa::ToSchema;

use crate::feed::PublishedState;
use crate::http::HttpContext;
use crate::http::connections::ShortConnection;
use crate::http::extractors::CheckedExtractor;
use crate::http::history::offset_or_time::UNIX_SECONDS;
use crate::http::history::state_at::RequestedState;
use crate::http::openapi::Parameter;
use crate::http::response;
use crate::http::response::{HttpError, end_of};
use crate::ids::{Millis, Offset, Stamp};
use crate::image::changes_since::in_order;
use crate::image::{ChangedObject, Image, ObjectChange, ObjectKinds};
use crate::input_grammar::{parse_duration_ms, parse_time};

use delta_json::{DeltaJson, delta};

/// A given time counts as this much earlier.
const TIME_SLACK_MS: Millis = 1000;
/// A caller's clock may be this far ahead.
const AHEAD_MAX_MS: Millis = 24 * 60 * 60 * 1000;
/// Longest wait until this node reaches a given offset, in addition to the wait for a change.
const LAG_WAIT_MAX: Duration = Duration::from_secs(1);
/// Longest wait for a change.
const WAIT_SECONDS_MAX: u64 = 60;
/// Maximum number of changes in a response. Those of one record stay together, even beyond it.
const CHANGES_MAX: usize = 100_000;
/// After more deletions between two pages, a reader of the full state has to start again.
const DELETIONS_BETWEEN_PAGES: usize = 1_000;

/// The position from which a caller wants changes.
#[derive(Clone, Copy)]
pub(in crate::http) enum DeltaCursor {
    /// From this end offset on.
    Offset(Offset),
    /// From this time on.
    Time(Millis),
}

/// Refuses times in micro- or nanoseconds, after which nothing would ever change.
pub(in crate::http) fn by_time(
    context: &HttpContext,
    name: &str,
    time: Millis,
) -> Result<DeltaCursor, HttpError> {
    // If a leader's clock was wrong, the log has times in the future, and callers send them back.
    let newest = end_of(&context.now().image).time.max(context.clock.now());
    if time.saturating_sub(newest) > AHEAD_MAX_MS {
        return Err(HttpError::bad(format!(
            "{name} is more than a day ahead of this node's clock; it must be a time since 1970 in {}milliseconds.",
            if name == "since" { "" } else { "seconds or " }
        )));
    }
    Ok(DeltaCursor::Time(time))
}

/// An offset from another node may be ahead of this one. Only when this node has caught up can it tell
/// whether the offset exists.
pub(in crate::http) async fn by_offset(
    context: &HttpContext,
    offset: Offset,
) -> Result<DeltaCursor, HttpError> {
    if context.wait_for_offset(offset, LAG_WAIT_MAX).await.is_none() {
        context.catch_up().await?;
    }
    Ok(DeltaCursor::Offset(offset))
}

/// The record after which changes begin, and whether differences are enough for the response.
#[derive(Clone, Copy)]
pub(in crate::http) struct Since {
    /// The last offset that the caller has seen; -1: none.
    pub(in crate::http) after: Offset,
    pub(in crate::http) full: bool,
}

impl Since {
    /// The full state.
    pub(in crate::http) const EVER: Self = Self { after: -1, full: true };

    pub(in crate::http) fn of(image: &Image, cursor: DeltaCursor) -> Result<Self, HttpError> {
        let after = match cursor {
            DeltaCursor::Offset(offset) if offset > image.end_offset() => {
                let end = image.end_offset();
                return Err(HttpError::bad(format!("Offset {offset} is beyond the end, {end}.")));
            }
            DeltaCursor::Offset(offset) => offset.max(0) - 1,
            DeltaCursor::Time(time) => image.offset_before(time.saturating_sub(TIME_SLACK_MS)),
        };
        let full = after < 0 || after < image.complete_since();
        Ok(if full { Self::EVER } else { Self { after, full } })
    }

    pub(in crate::http) fn changes(
        self,
        image: &Image,
        kinds: ObjectKinds,
    ) -> impl Iterator<Item = ObjectChange<'_>> {
        image.changed_since(self.after, kinds).chain(self.deleted(image, kinds))
    }

    /// Deleted objects. There are none in a full response, because it replaces what the caller had.
    pub(in crate::http) fn deleted(
        self,
        image: &Image,
        kinds: ObjectKinds,
    ) -> impl Iterator<Item = ObjectChange<'_>> {
        (!self.full).then(|| image.deleted_since(self.after, kinds)).into_iter().flatten()
    }
}

/// The parameters of `/v1/deltas`.
pub(crate) const PARAMETERS: &[Parameter] = &[
    Parameter {
        name: "after",
        about: "An end offset: the next of an answer, its YAKt-Offset, or the offset of a change.",
        kind: "integer",
    },
    Parameter {
        name: "since",
        about: "A time in place of an offset: milliseconds since 1970, RFC 3339, or how long ago, like -2h.",
        kind: r#"{"anyOf": [{"type": "integer"}, {"type": "string"}]}"#,
    },
    Parameter {
        name: "wait",
        about: "Seconds to wait for a change if there is none, up to 60.",
        kind: r#"{"type": "integer", "minimum": 0, "maximum": 60}"#,
    },
    Parameter {
        name: "kinds",
        about: "Only these, separated by commas: feature, broker, controller, topic, partition, \
            config, quota, producer_ids, acl, credential, token.",
        kind: r#"{"type": "string", "pattern": "^(feature|broker|controller|topic|partition|config|quota|producer_ids|acl|credential|token|,)*$"}"#,
    },
    Parameter {
        name: "limit",
        about: "Approximate maximum number of changes; continue with next.",
        kind: r#"{"type": "integer", "minimum": 1, "maximum": 100000}"#,
    },
];

#[derive(Deserialize)]
pub(crate) struct DeltasQuery {
    after: Option<String>,
    since: Option<String>,
    wait: Option<String>,
    kinds: Option<String>,
    limit: Option<String>,
}

/// Changes in the order of offsets. They come last: [`answer`] adds them one by one.
#[derive(Serialize, ToSchema)]
pub(crate) struct Deltas {
    /// Ask with this next.
    next: i64,
    /// Log time of the last record below it.
    time: i64,
    /// Replace what you have: what is not named is gone.
    full: bool,
    /// What changed, each thing as it is now.
    changes: Vec<DeltaJson>,
}

/// `GET /v1/deltas`.
pub(crate) async fn since(
    State(context): State<HttpContext>,
    brief: Option<Extension<ShortConnection>>,
    seen: RequestedState,
    CheckedExtractor(Query(asked)): CheckedExtractor<Query<DeltasQuery>>,
) -> Result<Response, HttpError> {
    let cursor = match (&asked.after, &asked.since) {
        (Some(_), Some(_)) => return Err(HttpError::bad("Give after or since, not both.")),
        (Some(after), None) => by_offset(&context, number("after", after)?).await?,
        (None, Some(since)) => {
            let millis = since.parse().ok().filter(|number| !UNIX_SECONDS.contains(number));
            let time = millis
                .map_or_else(|| parse_time(since, context.clock.now(), 0).map(|it| it.time), Ok);
            let time =
                time.map_err(|reason| HttpError::bad(format!("since={since}: {reason}.")))?;
            by_time(&context, "since", time)?
        }
        (None, None) => DeltaCursor::Offset(0),
    };
    let kinds = asked.kinds.as_deref().map_or(Ok(ObjectKinds::ALL), kinds)?;
    let limit = asked.limit.as_deref().map_or(Ok(CHANGES_MAX), |text| number("limit", text))?;
    if !(1..=CHANGES_MAX).contains(&limit) {
        return Err(HttpError::bad(format!("limit must be from 1 to {CHANGES_MAX}.")));
    }
    let seconds = |text: &str| match parse_duration_ms(text) {
        Ok(ms) => Ok(ms.unsigned_abs().div_ceil(1_000)),
        Err(_) => number("wait", text),
    };
    let wait: u64 = asked.wait.as_deref().map_or(Ok(0), seconds)?;
    if wait > WAIT_SECONDS_MAX {
        return Err(HttpError::bad(format!("wait must be from 0 to {WAIT_SECONDS_MAX} seconds.")));
    }

    let look = |image: Image| {
        let span = DeltaPage::of(&image, cursor, kinds, limit)?;
        Ok((image, span))
    };
    if let Some(past) = seen.past() {
        // A past state does not change.
        let (image, span) = look(past.image.clone())?;
        return Ok(answer(image, span));
    }
    let wait = if brief.is_some() { 0 } else { wait };
    let news = wait_for_changes(context.published.clone(), look);
    let found = tokio::time::timeout(Duration::from_secs(wait), news).await;
    let (image, span) = found.unwrap_or_else(|_| look(context.now().image.clone()))?;
    Ok(answer(image, span))
}

/// The result of `look` as soon as it has changes. `look` gets a copy of the image, because it may take long,
/// and no new state can be published while the current one is borrowed.
async fn wait_for_changes(
    mut published: watch::Receiver<Arc<PublishedState>>,
    look: impl Fn(Image) -> Result<(Image, DeltaPage), HttpError>,
) -> Result<(Image, DeltaPage), HttpError> {
    let mut is_last = false;
    loop {
        let image = published.borrow_and_update().image.clone();
        let (image, span) = look(image)?;
        if is_last || span.count > 0 || span.since.full {
            return Ok((image, span));
        }
        // The copy is not kept while nothing changes.
        drop(image);
        // When the node stops, the response has what is known by then.
        is_last = published.changed().await.is_err();
    }
}

fn number<N: std::str::FromStr>(name: &str, text: &str) -> Result<N, HttpError> {
    text.parse().map_err(|_| HttpError::bad(format!("{name} must be a whole number.")))
}

fn kinds(list: &str) -> Result<ObjectKinds, HttpError> {
    let mut all = None;
    for name in list.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let known = KINDS.iter().find(|(known, _)| *known == name);
        let (_, kind) = known.ok_or_else(|| {
            let names: Vec<_> = KINDS.iter().map(|(name, _)| *name).collect();
            HttpError::bad(format!("There is no kind {name}: {}.", names.join(", ")))
        })?;
        all = Some(all.map_or(*kind, |all| all | *kind));
    }
    Ok(all.unwrap_or(ObjectKinds::ALL))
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

/// The changes in a response.
#[derive(Clone, Copy)]
struct DeltaPage {
    since: Since,
    kinds: ObjectKinds,
    /// Number of changes, in order.
    count: usize,
    /// The state that the response covers.
    end: Stamp,
}

impl DeltaPage {
    /// About `limit` changes. Those of one record stay together, and there are enough of them to continue
    /// with differences alone.
    fn of(
        image: &Image,
        cursor: DeltaCursor,
        kinds: ObjectKinds,
        limit: usize,
    ) -> Result<Self, HttpError> {
        let since = Since::of(image, cursor)?;
        let mut span = Self { since, kinds, count: 0, end: end_of(image) };
        let mut stamps: Vec<Stamp> = span.changes(image).map(|it| it.stamp).collect();
        let all = stamps.len();
        if all > limit {
            let (_, last, _) = stamps.select_nth_unstable(limit - 1);
            let complete_since = if since.full { complete_for_long(image) } else { since.after };
            // The response also has all remaining changes up to the offset where differences begin.
            let told = last.offset.max(complete_since);
            stamps.retain(|it| it.offset <= told);
            if let Some(last) = stamps.iter().max()
                && stamps.len() < all
            {
                span.end = Stamp { offset: told + 1, time: last.time };
            }
        }
        span.count = stamps.len();
        Ok(span)
    }

    fn changes(self, image: &Image) -> impl Iterator<Item = ObjectChange<'_>> {
        // The tombstone of a broker reports its end. A replaced incarnation is no change here.
        let changes = self.since.changes(image, self.kinds);
        changes.filter(|it| !matches!(it.what, ChangedObject::Closed(..)))
    }

    /// The changes in the response, without spare capacity, because a slow reader holds them for long.
    fn into_changes(self, image: &Image) -> Vec<ObjectChange<'_>> {
        let mut told = in_order(self.changes(image).filter(|it| it.stamp.offset < self.end.offset));
        told.shrink_to_fit();
        told
    }
}

/// The offset from which differences will still be complete after [`DELETIONS_BETWEEN_PAGES`] more deletions.
/// Each of them may displace the oldest tombstone.
fn complete_for_long(image: &Image) -> Offset {
    let complete_since = image.complete_since();
    if complete_since < 0 {
        return complete_since;
    }
    let oldest =
        image.deleted_since(complete_since, ObjectKinds::ALL).take(DELETIONS_BETWEEN_PAGES);
    oldest.last().map_or(complete_since, |it| it.stamp.offset)
}

fn answer(image: Image, span: DeltaPage) -> Response {
    let DeltaPage { since: Since { full, .. }, end, .. } = span;
    response::stream_json(full, end, async move |pieces| {
        let empty = Deltas { next: end.offset, time: end.time, full, changes: Vec::new() };
        let mut before = json(&empty);
        let behind = before.split_off(before.len() - "]}".len());
        let told = span.into_changes(&image);
        let changes = told.iter().map(|change| json(&delta(&image, change)));
        pieces.write(&before, changes, &behind).await;
    })
}

/// Serializes one of YAKt's own structs.
pub(in crate::http) fn json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).expect("keys are text and no value can fail")
}

#[cfg(test)]
mod tests;
