//! `/v1/brokers/{id}/can-stop`, `/v1/controllers/{id}/can-stop` and `/v1/brokers/{id}/demote`. The leader answers all of them.
//!
//! `if_can_stop` is listed apart from [`DemoteQuery`], because that struct also has the parameters of other types.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Query, State};
use axum::http::{Method, Uri};
use serde::Deserialize;

use super::dry_run::DryRun;
use super::moves::EmptyBody;
use crate::controller::maintenance_command::{CanStop, Demote};
use crate::http::HttpContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::CheckedExtractor;
use crate::http::query_parameters::{Parameter, ParameterKind};
use crate::http::response::{HttpError, JsonReply};
use crate::system::entropy::random_source;
use yakt_core::api::yakt_only::required_acls::CHANGE_DEMOTIONS;
use yakt_core::api::yakt_only::{MaintenanceAction, MaintenanceRequest};
use yakt_core::base::text::normalization::list;
use yakt_core::rules::maintenance::demotion_report::DemotionReport;
use yakt_core::rules::maintenance::stop_check::StopReport;

const STRICT: Parameter = Parameter {
    name: "strict",
    description: "true: a stop that has a warning is refused.",
    kind: ParameterKind::Flag,
};

/// The parameter of a check.
pub(crate) const CAN_STOP: &[Parameter] = &[STRICT];

/// The parameters of a demotion.
pub(crate) const IF_CAN_STOP: &[Parameter] = &[
    Parameter {
        name: "if_can_stop",
        description: "true: only if none of the brokers is demoted, and they can be stopped together with all demoted brokers.",
        kind: ParameterKind::Flag,
    },
    STRICT,
];

/// The query of a check.
#[derive(Deserialize)]
pub(crate) struct CanStopQuery {
    #[serde(default)]
    strict: bool,
}

/// The parameters of a change.
#[derive(Deserialize)]
struct DemoteQuery {
    if_can_stop: Option<bool>,
    #[serde(default)]
    strict: bool,
}

type Client = Extension<Arc<HttpCaller>>;
type DemotionReply = Result<JsonReply<DemotionReport>, HttpError>;

/// `GET /v1/brokers/{id}/can-stop` and `GET /v1/controllers/{id}/can-stop`.
pub(crate) async fn get_stop_report(
    State(context): State<Arc<HttpContext>>,
    Extension(client): Client,
    CheckedExtractor(Path(ids)): CheckedExtractor<Path<String>>,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<CanStopQuery>>,
) -> Result<JsonReply<StopReport>, HttpError> {
    let request = maintenance_request(parse_ids(&ids)?, MaintenanceAction::CanStop);
    context
        .send_operation(CanStop(MaintenanceRequest { is_strict: query.strict, ..request }), &client)
        .await
}

/// `GET /v1/brokers/{id}/demote`.
pub(crate) async fn get_demotion(
    State(context): State<Arc<HttpContext>>,
    Extension(client): Client,
    CheckedExtractor(Path(ids)): CheckedExtractor<Path<String>>,
) -> DemotionReply {
    let request = maintenance_request(parse_ids(&ids)?, MaintenanceAction::Show);
    context.send_operation(Demote(request), &client).await
}

/// `POST` and `DELETE /v1/brokers/{id}/demote`.
pub(crate) async fn change_demotion(
    State(context): State<Arc<HttpContext>>,
    Extension(client): Client,
    CheckedExtractor(Path(ids)): CheckedExtractor<Path<String>>,
    method: Method,
    uri: Uri,
    body: Result<EmptyBody, HttpError>,
) -> DemotionReply {
    context.authorize_change(&client, CHANGE_DEMOTIONS)?;
    body?;
    let to_bad_request = |rejection| HttpError::bad_request(format!("{rejection}."));
    let Query(query) = Query::<DemoteQuery>::try_from_uri(&uri).map_err(to_bad_request)?;
    let is_dry_run = Query::<DryRun>::try_from_uri(&uri).map_err(to_bad_request)?.is_requested()?;
    if query.strict && query.if_can_stop != Some(true) {
        return Err(HttpError::bad_request("strict requires if_can_stop=true."));
    }
    let action = match (method, query.if_can_stop) {
        (Method::DELETE, Some(_)) => {
            return Err(HttpError::bad_request("if_can_stop requires POST."));
        }
        (Method::DELETE, None) => MaintenanceAction::Cancel,
        (_, Some(true)) => MaintenanceAction::DemoteIfCanStop(random_source().uuid()),
        _ => MaintenanceAction::Demote,
    };
    let request =
        MaintenanceRequest { is_dry_run, ..maintenance_request(parse_ids(&ids)?, action) };
    context
        .send_operation(Demote(MaintenanceRequest { is_strict: query.strict, ..request }), &client)
        .await
}

fn maintenance_request(nodes: Vec<i32>, action: MaintenanceAction) -> MaintenanceRequest {
    MaintenanceRequest { nodes, action, is_dry_run: false, is_command: false, is_strict: false }
}

fn parse_ids(text: &str) -> Result<Vec<i32>, HttpError> {
    let ids = list(text).map(str::parse).collect::<Result<_, _>>();
    ids.map_err(|_| HttpError::bad_request("The path must have node ids, separated by commas."))
}
