//! `/v1/moves`, `/v1/brokers/{id}/decommission` and `/v1/rebalance`. The leader answers all of them.

use std::sync::Arc;

use axum::Extension;
use axum::body::HttpBody;
use axum::extract::{FromRequest, Path, Query, Request, State};
use axum::http::{Method, StatusCode, Uri};
use serde::Deserialize;

use super::dry_run::DryRun;
use crate::api::yakt_only::{MovesAction, MovesRequest, YaktRequest, YaktResponse};
use crate::http::HttpContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::CheckedExtractor;
use crate::http::legacy::endpoints::check_writes;
use crate::http::openapi::Parameter;
use crate::http::response::{HttpError, JsonReply};
use crate::refusal;
use crate::rules::moves::report::{MovesReport, parse_throttle};
use crate::text_normalization::list;

/// The permissions of all changes.
pub(crate) const PERMISSIONS: &str = "Alter and AlterConfigs on the cluster";

/// The parameter of the throttle.
pub(crate) const THROTTLE: &[Parameter] = &[Parameter {
    name: "throttle",
    about: "Bytes per second that each broker may send and receive for moves, such as 80000000 or 80MB.",
    kind: "string",
}];

/// The parameters of a decommission.
pub(crate) const DECOMMISSION: &[Parameter] = &[
    Parameter {
        name: "to",
        about: "The broker that gets the replicas, unless it has the partition.",
        kind: "integer",
    },
    Parameter {
        name: "allow_fewer_racks",
        about: "true: partitions may end up in fewer racks, or with more replicas in one rack.",
        kind: "boolean",
    },
    Parameter {
        name: "force",
        about: "true: begin although some replicas cannot move yet.",
        kind: "boolean",
    },
];

/// The parameters of a rebalance.
pub(crate) const REBALANCE: &[Parameter] = &[Parameter {
    name: "topics",
    about: "Only these topics, separated by commas.",
    kind: "string",
}];

/// The parameters of a pause.
pub(crate) const PAUSE: &[Parameter] = &[Parameter {
    name: "paused",
    about: "true: start no further moves; false: continue.",
    kind: "boolean",
}];

/// The parameters of all changes. An unknown one is refused: a misspelled `topics` would move every topic.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MovesQuery {
    throttle: Option<String>,
    to: Option<i32>,
    allow_fewer_racks: Option<bool>,
    force: Option<bool>,
    topics: Option<String>,
    paused: Option<bool>,
    #[serde(rename = "dry_run")]
    _dry_run: Option<String>,
    #[serde(rename = "consistent")]
    _consistent: Option<String>,
}

/// Refuses a body, because parameters in it, such as `dry_run`, would be ignored.
pub(crate) struct NoBody;

impl<S: Sync> FromRequest<S> for NoBody {
    type Rejection = HttpError;

    async fn from_request(request: Request, _state: &S) -> Result<Self, HttpError> {
        match request.body().size_hint().exact() {
            Some(0) => Ok(Self),
            _ => Err(HttpError::bad(
                "Nothing was done: this route takes its parameters in the query, and no body.",
            )),
        }
    }
}

type Client = Extension<Arc<HttpCaller>>;
type MovesReply = Result<JsonReply<MovesReport>, HttpError>;

/// `GET /v1/moves`.
pub(crate) async fn moves(
    State(context): State<HttpContext>,
    Extension(client): Client,
) -> MovesReply {
    let request = MovesRequest {
        action: MovesAction::Show,
        throttle: None,
        is_dry_run: false,
        is_command: false,
    };
    ask_leader(&context, &client, request).await
}

/// `POST /v1/moves`.
pub(crate) async fn change_moves(
    State(context): State<HttpContext>,
    Extension(client): Client,
    uri: Uri,
    _: NoBody,
) -> MovesReply {
    let action = |query: &MovesQuery| match (query.paused, &query.throttle) {
        (Some(true), _) => Ok(MovesAction::Pause),
        (Some(false), _) => Ok(MovesAction::Resume),
        (None, Some(_)) => Ok(MovesAction::Show),
        (None, None) => Err(HttpError::bad("The query must have paused or throttle.")),
    };
    change(&context, &client, &uri, action).await
}

/// `POST` and `DELETE /v1/brokers/{id}/decommission`.
pub(crate) async fn decommission(
    State(context): State<HttpContext>,
    Extension(client): Client,
    CheckedExtractor(Path(ids)): CheckedExtractor<Path<String>>,
    method: Method,
    uri: Uri,
    _: NoBody,
) -> MovesReply {
    let action = |query: &MovesQuery| {
        let brokers = list(&ids)
            .map(str::parse)
            .collect::<Result<Vec<i32>, _>>()
            .ok()
            .filter(|it| !it.is_empty());
        let brokers = brokers
            .ok_or_else(|| HttpError::bad("The path must have broker ids, separated by commas."))?;
        Ok(match method {
            Method::DELETE => MovesAction::CancelDecommission(brokers),
            _ => MovesAction::Decommission {
                brokers,
                to: query.to,
                allows_fewer_racks: query.allow_fewer_racks.unwrap_or(false),
                is_forced: query.force.unwrap_or(false),
            },
        })
    };
    change(&context, &client, &uri, action).await
}

/// `POST` and `DELETE /v1/rebalance`.
pub(crate) async fn rebalance(
    State(context): State<HttpContext>,
    Extension(client): Client,
    method: Method,
    uri: Uri,
    _: NoBody,
) -> MovesReply {
    let action = |query: &MovesQuery| {
        let topics: Option<Vec<_>> =
            query.topics.as_deref().map(|it| list(it).map(str::to_owned).collect());
        match (&method, topics) {
            (&Method::DELETE, _) => Ok(MovesAction::CancelRebalance),
            (_, Some(topics)) if topics.is_empty() => {
                Err(HttpError::bad("topics must name a topic, or be absent."))
            }
            (_, topics) => Ok(MovesAction::Rebalance(topics.unwrap_or_default())),
        }
    };
    change(&context, &client, &uri, action).await
}

async fn change(
    context: &HttpContext,
    client: &HttpCaller,
    uri: &Uri,
    action: impl FnOnce(&MovesQuery) -> Result<MovesAction, HttpError>,
) -> MovesReply {
    check_writes(client)?;
    // All changes need the same permissions. They are checked before the parameters, as on other routes.
    let mut request = MovesRequest {
        action: MovesAction::Pause,
        throttle: None,
        is_dry_run: false,
        is_command: false,
    };
    YaktRequest::Moves(request.clone()).check(&client.view(&context.now(), &context.settings))?;
    let invalid = |rejection| HttpError::bad(format!("{rejection}."));
    let Query(query) = Query::<MovesQuery>::try_from_uri(uri).map_err(invalid)?;
    request.is_dry_run = Query::<DryRun>::try_from_uri(uri).map_err(invalid)?.is_meant()?;
    let throttle = query.throttle.as_deref().map(parse_throttle).transpose();
    request.throttle = throttle.map_err(|why| HttpError::bad(format!("throttle: {why}.")))?;
    request.action = action(&query)?;
    ask_leader(context, client, request).await
}

pub(super) async fn ask_leader(
    context: &HttpContext,
    client: &HttpCaller,
    request: MovesRequest,
) -> MovesReply {
    let writes = !request.is_dry_run && !request.is_read();
    let (change, caller) = (YaktRequest::Moves(request), client.caller.clone());
    let (response, now) = match writes {
        true => context.write(change, caller).await?,
        false => context.read_at_leader(change, caller).await?,
    };
    match response {
        YaktResponse::Moves { refusal: Some(why), .. } if writes => Err(HttpError::new(
            StatusCode::CONFLICT,
            format!("{why}. Nothing was changed; force=true moves the others."),
        )),
        YaktResponse::Moves { report, .. } => Ok(JsonReply::at_end(&now.image, *report)),
        _ => Err(refusal::internal().into()),
    }
}
