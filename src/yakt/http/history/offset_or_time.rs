//! Positions in the log, in queries and responses: offsets, cursors, and times in the forms of
//! [`yakt_core::base::text::input_grammar`].

use std::convert::Infallible;
use std::ops::Range;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Query, State};
use axum::http::request::Parts;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::node_lag;
use crate::feed::PublishedState;
use crate::http::NodeContext;
use crate::http::extractors::CheckedExtractor;
use crate::http::query_parameters::query_parameters;
use crate::http::query_warnings::QueryWarnings;
use crate::http::response::{HttpError, JsonReply};
use crate::http::v1::deltas::cursor::ClientCursor;
use yakt_core::base::ids::{Millis, Offset, Stamp};
use yakt_core::base::text::input_grammar::{parse_time, parse_zone};
use yakt_core::base::text::normalization::trim;
use yakt_core::base::time_and_random::utc;

/// No log is this long. Larger numbers are times in milliseconds.
pub(crate) const OFFSET_MAX: Offset = 100_000_000_000;
/// The Unix times from 2001 to 2286, which can be offsets as well.
pub(crate) const UNIX_SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;
/// No KRaft cluster is older than this Unix time, in 2020.
const FIRST_CLUSTER_SECONDS: i64 = 1_600_000_000;
/// An offset that is this close to the present as a Unix time causes a warning.
const AMBIGUITY_WINDOW_MS: Millis = 30 * 86_400_000;

/// A position in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetOrTime {
    /// An offset.
    Offset(Offset),
    /// Milliseconds since 1970.
    Time(Millis),
}

/// A position in the log.
#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
pub(crate) struct MomentJson {
    /// An offset; of a state, its end offset.
    offset: i64,
    /// Log time, milliseconds since 1970; of a state, that of its last change.
    pub(super) time: i64,
}

impl From<Stamp> for MomentJson {
    fn from(Stamp { offset, time }: Stamp) -> Self {
        Self { offset, time }
    }
}

/// Whether the text names the current state. As a time it could name an earlier one, because the log has the leader's times.
pub(super) fn is_now(text: &str) -> bool {
    trim(text).eq_ignore_ascii_case("now")
}

impl OffsetOrTime {
    /// Parses an offset or a time, which is in UTC unless it has a zone. A number is an offset, unless it is a Unix time
    /// far beyond `log_end`. A number that could be either comes with a warning that says how it was read.
    pub(crate) fn parse(
        text: &str,
        now: Millis,
        log_end: Offset,
    ) -> Result<(Self, Option<String>), String> {
        let number =
            trim(text).parse::<Offset>().ok().filter(|number| (0..OFFSET_MAX).contains(number));
        let Some(number) = number else {
            return Ok((Self::Time(parse_time(text, now, &TimeZone::UTC)?.time), None));
        };
        let time = number * 1_000;
        if UNIX_SECONDS.contains(&number) && log_end < number / 2 {
            let warning = format!(
                "{number} is read as the Unix time {}, because the log has no such offset",
                utc(time)
            );
            return Ok((Self::Time(time), Some(warning)));
        }
        let warning = ((now - time).abs() < AMBIGUITY_WINDOW_MS && UNIX_SECONDS.contains(&number))
            .then(|| format!("{number} is read as an offset; for a Unix time, write @{number}"));
        Ok((Self::Offset(number), warning))
    }

    /// A sentence if this is an offset beyond `log_end`. It can be a date without hyphens.
    pub(crate) fn beyond_end_text(self, log_end: Offset) -> Option<String> {
        let Self::Offset(offset) = self else { return None };
        let hint = self.as_date().map(|date| format!("; for the date, write {date}"));
        (offset > log_end).then(|| {
            format!(
                "{offset} is read as an offset, and the log ends at {log_end}{}",
                hint.unwrap_or_default()
            )
        })
    }

    /// `2026-12-26` for the offset 20261226.
    pub(crate) fn as_date(self) -> Option<String> {
        let Self::Offset(offset) = self else { return None };
        let (year, month, day) = (offset / 10_000, offset / 100 % 100, offset % 100);
        ((2_000..2_100).contains(&year) && (1..=12).contains(&month) && (1..=31).contains(&day))
            .then(|| format!("{year}-{month:02}-{day:02}"))
    }

    /// [`Self::parse`] for the end of a range. A number that is a Unix time before any cluster began stays an offset:
    /// programs send 1000000000 for the end of the log.
    pub(crate) fn parse_end(
        text: &str,
        now: Millis,
        log_end: Offset,
    ) -> Result<(Self, Option<String>), String> {
        match trim(text).parse::<Offset>() {
            Ok(offset @ 0..FIRST_CLUSTER_SECONDS) => Ok((Self::Offset(offset), None)),
            _ => Self::parse(text, now, log_end),
        }
    }
}

/// Parses the parameters of one request that are offsets or times.
pub(crate) struct PositionParser {
    now: Millis,
    state: Arc<PublishedState>,
    pub(super) warnings: QueryWarnings,
}

impl FromRequestParts<Arc<NodeContext>> for PositionParser {
    type Rejection = Infallible;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &Arc<NodeContext>,
    ) -> Result<Self, Infallible> {
        let warnings = parts.extensions.get::<QueryWarnings>().cloned().unwrap_or_default();
        Ok(Self { now: context.clock.now(), state: context.current_state(), warnings })
    }
}

impl PositionParser {
    pub(crate) fn parse(&self, name: &str, text: &str) -> Result<OffsetOrTime, HttpError> {
        if let Some(cursor) = ClientCursor::parse(trim(text)).filter(|it| it.is_exact()) {
            // A confirmed read has all that any node has shown, so its log holds each cursor of the same log.
            return match cursor.is_from_log(&self.state) {
                true => Ok(OffsetOrTime::Offset(cursor.position.offset)),
                false => Err(HttpError::bad_request(format!(
                    "{name}={text}: this cursor is not from the log of this node, as after a recovery. Give a time."
                ))),
            };
        }
        let parse = if name == "to" { OffsetOrTime::parse_end } else { OffsetOrTime::parse };
        let parse_result = parse(text, self.now, self.state.image.end_offset());
        let (position, warning) = parse_result
            .map_err(|reason| HttpError::bad_request(format!("{name}={text}: {reason}.")))?;
        if let Some(warning) = warning {
            self.warnings.add(format!("{warning}."));
        }
        Ok(position)
    }

    /// The range of a search in the log. An offset beyond this node's end may come from another node, so the node catches
    /// up, and refuses it only if the leader lacks it too. It warns if it may lack the newest entries of the range.
    pub(super) async fn parse_range(
        &self,
        context: &NodeContext,
        from: Option<String>,
        to: Option<String>,
    ) -> Result<[Option<OffsetOrTime>; 2], HttpError> {
        let range = [self.parse_optional("from", from)?, self.parse_optional("to", to)?];
        let end = self.state.image.end_offset();
        let is_ahead =
            |position| matches!(position, Some(OffsetOrTime::Offset(offset)) if offset > end);
        let result = match range {
            [from, to] if is_ahead(from) || is_ahead(to) => node_lag::catch_up(context).await,
            [_, Some(OffsetOrTime::Offset(_))] => Ok(()),
            _ => node_lag::check_is_current(context).await,
        };
        if let Err(lag) = result {
            lag.warn(&self.warnings);
            return Ok(range);
        }
        // Programs send a large offset for "to the end", which leaves out no change.
        let [from, to] = range;
        let mut positions = from.into_iter().chain(to.filter(|to| to.as_date().is_some()));
        let end = context.current_state().image.end_offset();
        match positions.find_map(|position| position.beyond_end_text(end)) {
            Some(reason) => Err(HttpError::bad_request(format!("{reason}."))),
            None => Ok(range),
        }
    }

    pub(crate) fn parse_optional(
        &self,
        name: &str,
        text: Option<String>,
    ) -> Result<Option<OffsetOrTime>, HttpError> {
        text.map(|text| self.parse(name, &text)).transpose()
    }
}

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct TimeQuery {
        /// A time, such as -10m, yesterday or 2026-12-26 06:14; default: now.
        text: Option<String> = Text,
        /// The zone of a text without one, such as +01:00; default: UTC.
        zone: Option<String> = Text,
    }
}

/// A parsed time.
#[derive(Serialize, ToSchema)]
pub(crate) struct TimeJson {
    /// Milliseconds since 1970.
    time: i64,
    /// Whether the text is a distance from now, like -10m.
    is_relative: bool,
}

/// `GET /v1/time`, with which the console reads what users type.
pub(crate) async fn get_time(
    State(context): State<Arc<NodeContext>>,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<TimeQuery>>,
) -> Result<JsonReply<TimeJson>, HttpError> {
    let text = query.text.unwrap_or_else(|| "now".to_owned());
    let zone = parse_zone(query.zone.as_deref().unwrap_or_default());
    let zone = zone
        .ok_or_else(|| HttpError::bad_request("zone must be UTC or an offset such as +01:00."))?;
    let parse_result = parse_time(&text, context.clock.now(), &zone);
    let parsed_time = parse_result.map_err(|reason| {
        HttpError::bad_request(format!("{text} is not a valid time: {reason}."))
    })?;
    Ok(JsonReply::at_image_end(
        &context.current_state().image,
        TimeJson { time: parsed_time.time, is_relative: parsed_time.is_relative },
    ))
}

#[cfg(test)]
mod tests {
    use super::OffsetOrTime::{Offset, Time};
    use super::*;

    #[test]
    fn number_is_offset_unless_far_beyond_log_end() {
        let now = 1_700_000_000_000;
        for (text, log_end, expected, warning) in [
            ("0", 9, Offset(0), ""),
            ("4711", 9, Offset(4_711), ""),
            ("99999999999", 9, Offset(99_999_999_999), ""),
            ("1700000000000", 9, Time(now), ""),
            ("@1700000000", 1_800_000_000, Time(now), ""),
            ("1700000000", 9, Time(now), "read as the Unix time 2023-11-14T22:13:20Z"),
            ("1700000000", 1_699_999_990, Offset(1_700_000_000), "write @1700000000"),
            ("1200000000", 1_300_000_000, Offset(1_200_000_000), ""),
            ("-15m", 9, Time(now - 900_000), ""),
        ] {
            let (position, actual_warning) = OffsetOrTime::parse(text, now, log_end).expect(text);
            assert_eq!(
                (position, actual_warning.is_none()),
                (expected, warning.is_empty()),
                "{text}"
            );
            assert!(actual_warning.unwrap_or_default().contains(warning), "{text}");
        }
        assert!(OffsetOrTime::parse("-5", now, OFFSET_MAX).is_err());
    }
}
