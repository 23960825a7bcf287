//! `/v1/moves`, `/v1/brokers/{id}/decommission`, `/v1/rebalance` and `/v1/replication-factor`. The leader answers all of them.
//!
//! The parameters are listed apart from [`MovesQuery`], because each route takes a part of them and describes it in its own way.

use std::sync::Arc;

use axum::Extension;
use axum::body::HttpBody;
use axum::extract::{FromRequest, Path, Query, Request, State};
use axum::http::{Method, Uri};
use serde::Deserialize;

use super::dry_run::DryRun;
use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::CheckedExtractor;
use crate::http::query_parameters::{Parameter, ParameterKind};
use crate::http::response::{HttpError, JsonReply};
use yakt_core::api::yakt_only::required_acls::CHANGE_MOVES;
use yakt_core::api::yakt_only::{MovesAction, MovesRequest};
use yakt_core::base::text::normalization::list;
use yakt_core::moves::report::{MovesReport, parse_throttle};

/// The permissions of all changes.
pub(crate) const PERMISSIONS: &str = "Alter and AlterConfigs on the cluster";

/// The parameters of all routes that begin or change an operation.
pub(crate) const LIMITS: &[Parameter] = &[
    Parameter {
        name: "throttle",
        description: "Bytes per second that each broker may send and receive for moves, such as 80000000 or 80MB.",
        kind: ParameterKind::Text,
    },
    Parameter {
        name: "allow_unknown_disks",
        description: "true: copy also to brokers whose free space is unknown. A full disk stops its broker.",
        kind: ParameterKind::Flag,
    },
];

/// The parameters of a decommission.
pub(crate) const DECOMMISSION: &[Parameter] = &[
    Parameter {
        name: "to",
        description: "The broker that gets the replicas, unless it has the partition.",
        kind: ParameterKind::Integer,
    },
    Parameter {
        name: "allow_fewer_racks",
        description: "true: partitions may end up in fewer racks, or with more replicas in one rack.",
        kind: ParameterKind::Flag,
    },
    Parameter {
        name: "force",
        description: "true: begin although some replicas cannot move yet.",
        kind: ParameterKind::Flag,
    },
];

/// The parameters of a rebalance.
pub(crate) const REBALANCE: &[Parameter] = &[
    Parameter {
        name: "topics",
        description: "Only these topics, separated by commas.",
        kind: ParameterKind::Text,
    },
    Parameter {
        name: "exclude",
        description: "Topics that stay as they are, separated by commas.",
        kind: ParameterKind::Text,
    },
    Parameter {
        name: "leaders_only",
        description: "true: change only leaders, and copy nothing.",
        kind: ParameterKind::Flag,
    },
];

/// The parameters of a change of the replication factor.
pub(crate) const REPLICATION_FACTOR: &[Parameter] = &[
    Parameter {
        name: "factor",
        description: "The number of replicas of each partition. Required.",
        kind: ParameterKind::Integer,
    },
    Parameter {
        name: "allow_fewer_racks",
        description: "true: a new replica may share a rack although the brokers of another rack are only unavailable.",
        kind: ParameterKind::Flag,
    },
    Parameter {
        name: "force",
        description: "true: begin although some partitions cannot get the factor yet.",
        kind: ParameterKind::Flag,
    },
];

/// The topics of a change of the replication factor.
pub(crate) const FACTOR_TOPICS: &[Parameter] = &[
    Parameter {
        name: "topics",
        description: "The topics, separated by commas. A cancellation without them is for all.",
        kind: ParameterKind::Text,
    },
    Parameter { name: "topic", description: "Another name of topics.", kind: ParameterKind::Text },
];

/// The parameters of a pause.
pub(crate) const PAUSE: &[Parameter] = &[Parameter {
    name: "paused",
    description: "true: start no further moves; false: continue.",
    kind: ParameterKind::Flag,
}];

/// The parameters of all changes.
#[derive(Deserialize)]
pub(crate) struct MovesQuery {
    throttle: Option<String>,
    to: Option<i32>,
    allow_fewer_racks: Option<bool>,
    allow_unknown_disks: Option<bool>,
    force: Option<bool>,
    topics: Option<String>,
    topic: Option<String>,
    exclude: Option<String>,
    leaders_only: Option<bool>,
    factor: Option<i16>,
    paused: Option<bool>,
}

impl MovesQuery {
    /// Refuses the parameters that only other routes have.
    fn check_parameter_names(&self, action: &MovesAction) -> Result<(), HttpError> {
        let is_limited =
            matches!(action, MovesAction::Rebalance(_) | MovesAction::LimitedRebalance { .. });
        let is_factor = matches!(
            action,
            MovesAction::ChangeReplicationFactor { .. } | MovesAction::CancelReplicationFactor(_)
        );
        let is_cancellation = matches!(
            action,
            MovesAction::CancelDecommission(_)
                | MovesAction::CancelRebalance
                | MovesAction::CancelReplicationFactor(_)
        );
        let misplaced_parameters = [
            ("exclude", self.exclude.is_some() && !is_limited),
            ("leaders_only", self.leaders_only.is_some() && !is_limited),
            ("factor", self.factor.is_some() && !is_factor),
            ("topic", self.topic.is_some() && !is_factor),
            ("allow_unknown_disks", self.allow_unknown_disks.is_some() && is_cancellation),
            ("to", self.to.is_some() && is_factor),
            ("paused", self.paused.is_some() && is_factor),
        ];
        match misplaced_parameters.into_iter().find(|(_, is_misplaced)| *is_misplaced) {
            Some((name, _)) => {
                Err(HttpError::bad_request(format!("The query has the unknown field `{name}`.")))
            }
            None => Ok(()),
        }
    }
}

/// The names in a parameter. One without any is refused: it may be an empty variable, and would mean all topics or none.
fn topic_names(parameter: &str, text: Option<&str>) -> Result<Vec<String>, HttpError> {
    let names: Vec<_> = list(text.unwrap_or_default()).map(str::to_owned).collect();
    if text.is_some() && names.is_empty() {
        Err(HttpError::bad_request(format!("{parameter} must name a topic, or be absent.")))
    } else {
        Ok(names)
    }
}

/// Refuses a body, because parameters in it, such as `dry_run`, would be ignored.
pub(crate) struct EmptyBody;

impl<S: Sync> FromRequest<S> for EmptyBody {
    type Rejection = HttpError;

    async fn from_request(request: Request, _state: &S) -> Result<Self, HttpError> {
        match request.body().size_hint().exact() {
            Some(0) => Ok(Self),
            _ => Err(HttpError::bad_request(
                "Nothing was done: this route takes its parameters in the query, and no body.",
            )),
        }
    }
}

type Client = Extension<Arc<HttpCaller>>;
type MovesReply = Result<JsonReply<MovesReport>, HttpError>;

/// `GET /v1/moves`.
pub(crate) async fn get_moves(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
) -> MovesReply {
    let request = MovesRequest { is_command: false, ..MovesRequest::new(MovesAction::Show) };
    send_to_leader(&context, &client, request).await
}

/// `POST /v1/moves`.
pub(crate) async fn change_moves(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
    uri: Uri,
    _: EmptyBody,
) -> MovesReply {
    let action = |query: &MovesQuery| match query.paused {
        Some(true) => Ok(MovesAction::Pause),
        Some(false) => Ok(MovesAction::Resume),
        None if query.throttle.is_some() || query.allow_unknown_disks == Some(true) => {
            Ok(MovesAction::Show)
        }
        None => Err(HttpError::bad_request(
            "The query must have paused, throttle or allow_unknown_disks=true.",
        )),
    };
    submit_moves_action(&context, &client, &uri, action).await
}

/// `POST` and `DELETE /v1/brokers/{id}/decommission`.
pub(crate) async fn change_decommission(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
    CheckedExtractor(Path(ids)): CheckedExtractor<Path<String>>,
    method: Method,
    uri: Uri,
    _: EmptyBody,
) -> MovesReply {
    let action = |query: &MovesQuery| {
        let brokers = list(&ids)
            .map(str::parse)
            .collect::<Result<Vec<i32>, _>>()
            .ok()
            .filter(|ids| !ids.is_empty());
        let brokers = brokers.ok_or_else(|| {
            HttpError::bad_request("The path must have broker ids, separated by commas.")
        })?;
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
    submit_moves_action(&context, &client, &uri, action).await
}

/// `POST` and `DELETE /v1/rebalance`.
pub(crate) async fn change_rebalance(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
    method: Method,
    uri: Uri,
    _: EmptyBody,
) -> MovesReply {
    let action = |query: &MovesQuery| match method {
        Method::DELETE => Ok(MovesAction::CancelRebalance),
        _ => Ok(MovesAction::rebalance(
            topic_names("topics", query.topics.as_deref())?,
            topic_names("exclude", query.exclude.as_deref())?,
            query.leaders_only.unwrap_or(false),
        )),
    };
    submit_moves_action(&context, &client, &uri, action).await
}

/// `POST` and `DELETE /v1/replication-factor`.
pub(crate) async fn change_replication_factor(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
    method: Method,
    uri: Uri,
    _: EmptyBody,
) -> MovesReply {
    let action = |query: &MovesQuery| {
        let mut topics = topic_names("topics", query.topics.as_deref())?;
        topics.extend(topic_names("topic", query.topic.as_deref())?);
        match query.factor {
            _ if method == Method::DELETE => Ok(MovesAction::CancelReplicationFactor(topics)),
            Some(factor) if !topics.is_empty() => Ok(MovesAction::ChangeReplicationFactor {
                topics,
                factor,
                allows_fewer_racks: query.allow_fewer_racks.unwrap_or(false),
                is_forced: query.force.unwrap_or(false),
            }),
            _ => Err(HttpError::bad_request("The query must have factor and topics.")),
        }
    };
    submit_moves_action(&context, &client, &uri, action).await
}

async fn submit_moves_action(
    context: &NodeContext,
    client: &HttpCaller,
    uri: &Uri,
    action: impl FnOnce(&MovesQuery) -> Result<MovesAction, HttpError>,
) -> MovesReply {
    context.authorize_change(client, CHANGE_MOVES)?;
    let to_bad_request = |rejection| HttpError::bad_request(format!("{rejection}."));
    let Query(query) = Query::<MovesQuery>::try_from_uri(uri).map_err(to_bad_request)?;
    let is_dry_run = Query::<DryRun>::try_from_uri(uri).map_err(to_bad_request)?.is_requested()?;
    let throttle = query.throttle.as_deref().map(parse_throttle).transpose();
    let throttle =
        throttle.map_err(|reason| HttpError::bad_request(format!("throttle: {reason}.")))?;
    let request = MovesRequest {
        action: action(&query)?,
        throttle,
        allows_unknown_disks: query.allow_unknown_disks.unwrap_or(false),
        is_dry_run,
        is_command: false,
    };
    query.check_parameter_names(&request.action)?;
    send_to_leader(context, client, request).await
}

async fn send_to_leader(
    context: &NodeContext,
    client: &HttpCaller,
    request: MovesRequest,
) -> MovesReply {
    let JsonReply { body, stamp } = context.send_operation(request, client).await?;
    Ok(JsonReply { body: body.report, stamp })
}
