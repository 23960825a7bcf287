//! `/v1/elect`: elections for partitions without a leader. The leader answers it.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use axum::http::{Method, Uri};
use serde::Deserialize;

use super::dry_run::DryRun;
use super::moves::EmptyBody;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::query_parameters::{Parameter, ParameterKind};
use crate::http::response::{HttpError, JsonReply};
use yakt_core::api::yakt_only::required_acls::ELECT_LEADERS;
use yakt_core::base::text::normalization::list;
use yakt_core::rules::elections::offline_partitions::election_plan::{ElectReport, ElectRequest};

/// The parameters of both routes.
pub(crate) const SELECTION: &[Parameter] = &[
    Parameter {
        name: "topics",
        description: "Only these topics, separated by commas.",
        kind: ParameterKind::Text,
    },
    Parameter {
        name: "partitions",
        description: "Only these partitions of the one topic, separated by commas.",
        kind: ParameterKind::Text,
    },
    Parameter {
        name: "broker",
        description: "The broker to elect instead of the best running replica.",
        kind: ParameterKind::Range(0, i32::MAX as i64),
    },
];

#[derive(Deserialize)]
struct ElectQuery {
    topics: Option<String>,
    partitions: Option<String>,
    broker: Option<i32>,
}

/// `GET /v1/elect` plans, and `POST /v1/elect` elects.
pub(crate) async fn elect_leaders(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Extension<Arc<HttpCaller>>,
    method: Method,
    uri: Uri,
    body: Result<EmptyBody, HttpError>,
) -> Result<JsonReply<ElectReport>, HttpError> {
    let is_post = method == Method::POST;
    if is_post {
        context.authorize_change(&client, ELECT_LEADERS)?;
        body?;
    }
    let to_bad_request = |rejection| HttpError::bad_request(format!("{rejection}."));
    let Query(query) = Query::<ElectQuery>::try_from_uri(&uri).map_err(to_bad_request)?;
    let is_dry_run = Query::<DryRun>::try_from_uri(&uri).map_err(to_bad_request)?.is_requested()?;
    let request = ElectRequest {
        topics: parse_list(query.topics, "topics must have names, separated by commas.")?,
        partitions: parse_list(
            query.partitions,
            "partitions must have numbers, separated by commas.",
        )?,
        broker: query.broker,
        elects: is_post && !is_dry_run,
    };
    context.send_operation(request, &client).await
}

/// An empty list is refused: it may be an empty variable, and would select everything.
fn parse_list<T: FromStr + Ord>(
    text: Option<String>,
    error: &'static str,
) -> Result<BTreeSet<T>, HttpError> {
    let Some(text) = text else { return Ok(BTreeSet::new()) };
    let items: Option<BTreeSet<T>> = list(&text).map(|item| item.parse().ok()).collect();
    items.filter(|items| !items.is_empty()).ok_or_else(|| HttpError::bad_request(error))
}
