//! `GET /v1/diff`: the differences between two states. Objects that were created and deleted between them are
//! only in `/v1/audit`.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::change_filter::ActionFilter;
use super::committed_log::CommittedLog;
use super::history_gap::GapCheck;
use super::offset_or_time::{MomentJson, OffsetOrTime, PositionParser, is_now};
use super::state_at::{PastStates, build_past_state};
use super::state_builder::StateBuilder;
use crate::http::NodeContext;
use crate::http::auth::reader_rights::ChangeReader;
use crate::http::extractors::{CheckedExtractor, require_field};
use crate::http::query_parameters::query_parameters;
use crate::http::response::{HttpError, JsonReply, end_stamp};
use yakt_core::describe;
use yakt_core::describe::ChangeDescription;

/// Default number of changes in a response.
const DEFAULT_LIMIT: usize = 1_000;
/// Maximum number of changes in a response.
const CHANGES_MAX: usize = 10_000;

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct DiffQuery {
        /// First state: an end offset, a cursor, a time, or how long ago, like -2h.
        from: Option<String> = Position,
        /// Second state; default: now.
        to: Option<String> = Position,
        /// Leave out this many changes, for the next page. It needs the offsets of the first response as from and to.
        skip: Option<String> = Unsigned,
        /// Maximum number of changes.
        limit: Option<String> = Limit(CHANGES_MAX),
        #[serde(flatten)]
        what: ActionFilter,
    }
}

/// What is different between two states.
#[derive(Serialize, ToSchema)]
pub(crate) struct DiffJson {
    /// The first state.
    from: MomentJson,
    /// The second one.
    to: MomentJson,
    /// What makes the second of the first: features, nodes, topics by name, configurations, quotas, rights.
    changes: Vec<ChangeDescription>,
    /// How many more there are.
    more: usize,
}

/// `GET /v1/diff`.
pub(crate) async fn get_diff(
    State(context): State<Arc<NodeContext>>,
    Extension(states): Extension<PastStates>,
    reader: ChangeReader,
    positions: PositionParser,
    gap_check: GapCheck,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<DiffQuery>>,
) -> Result<Response, HttpError> {
    let DiffQuery { from, to, skip, limit, what: filter } = query;
    let state = context.current_state();
    let rights = reader.rights(&state)?;
    rights.check_sees_history()?;
    filter.validate()?;
    let limit = match limit.as_deref().map(str::parse) {
        None => DEFAULT_LIMIT,
        Some(Ok(limit)) if (1..=CHANGES_MAX).contains(&limit) => limit,
        Some(_) => {
            return Err(HttpError::bad_request(format!("limit must be from 1 to {CHANGES_MAX}.")));
        }
    };
    let skip: usize = skip
        .as_deref()
        .map_or(Ok(0), str::parse)
        .map_err(|_| HttpError::bad_request("skip must be a number."))?;
    let (from, to) = (
        positions.parse("from", &require_field("from", from)?)?,
        positions.parse_optional("to", to.filter(|text| !is_now(text)))?,
    );
    if skip > 0 && !matches!((from, to), (OffsetOrTime::Offset(_), Some(OffsetOrTime::Offset(_)))) {
        return Err(HttpError::bad_request(
            "skip needs the offsets of the first response as from and to.",
        ));
    }
    let log = CommittedLog::from_state(&state)?;
    log.wait_until_written().await;
    let compare = move |builder: &StateBuilder| {
        let from_state = match build_past_state(builder, &log, from)? {
            Ok(from_state) => from_state,
            Err(error) => return Ok(Err(error)),
        };
        let to_state =
            match to.map(|to| build_past_state(builder, &log, to)).transpose()?.transpose() {
                Ok(to_state) => to_state,
                Err(error) => return Ok(Err(error)),
            };
        let (from, to) =
            (&from_state.image, to_state.as_ref().map_or(&log.image, |past| &past.image));
        let page = skip..skip.saturating_add(limit);
        let (mut changes, mut match_count) = (Vec::new(), 0);
        let mut add_if_on_page = |change: ChangeDescription| {
            // A new object or key shows nothing of the first state.
            let is_new = change.before.is_empty()
                && matches!(
                    change.action,
                    "topic.create" | "topic.protect" | "config.set" | "token.set"
                );
            let shown_end = to.end_offset().min(if is_new { to } else { from }.end_offset());
            let part = rights.visible_part(&change, shown_end - 1);
            if let Some(part) = part.filter(|part| filter.matches_change_and_text(part)) {
                changes.extend(page.contains(&match_count).then(|| part.into_owned()));
                match_count += 1;
            }
        };
        describe::for_each_difference(
            from,
            to,
            &|action| filter.may_match_action(action, &rights),
            &mut add_if_on_page,
        );
        let more = match_count.saturating_sub(page.end);
        let body =
            DiffJson { from: end_stamp(from).into(), to: end_stamp(to).into(), changes, more };
        Ok(Ok(JsonReply::at_image_end(to, body).into_response()))
    };
    gap_check.check_past_state(&state, states.run_with_builder(compare).await?).await
}
