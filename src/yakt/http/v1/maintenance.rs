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
use crate::http::NodeContext;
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
    description: "false: an outage that any single stop causes, as with one replica or one controller, is only a warning. The default is true.",
    kind: ParameterKind::Flag,
};
const ACCEPT_OUTAGE: Parameter = Parameter {
    name: "accept_outage",
    description: "Topics, separated by commas, that may go offline or below min.insync.replicas. A stop that can lose their records is still refused.",
    kind: ParameterKind::Text,
};

/// The parameters of a check.
pub(crate) const CAN_STOP: &[Parameter] = &[STRICT, ACCEPT_OUTAGE];

/// The parameters of a demotion.
pub(crate) const IF_CAN_STOP: &[Parameter] = &[
    Parameter {
        name: "if_can_stop",
        description: "true: only if none of the brokers is demoted, and they can be stopped together with all demoted brokers.",
        kind: ParameterKind::Flag,
    },
    STRICT,
    ACCEPT_OUTAGE,
];

/// The query of a check.
#[derive(Deserialize)]
pub(crate) struct CanStopQuery {
    strict: Option<bool>,
    accept_outage: Option<String>,
}

impl CanStopQuery {
    fn request(
        self,
        ids: &str,
        action: MaintenanceAction,
    ) -> Result<MaintenanceRequest, HttpError> {
        let topics = list(self.accept_outage.as_deref().unwrap_or_default()).map(str::to_owned);
        Ok(maintenance_request(ids, action)?.with_check(self.strict, topics.collect()))
    }
}

/// The parameters of a change.
#[derive(Deserialize)]
struct DemoteQuery {
    if_can_stop: Option<bool>,
}

type Client = Extension<Arc<HttpCaller>>;
type DemotionReply = Result<JsonReply<DemotionReport>, HttpError>;

/// `GET /v1/brokers/{id}/can-stop` and `GET /v1/controllers/{id}/can-stop`.
pub(crate) async fn get_stop_report(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
    CheckedExtractor(Path(ids)): CheckedExtractor<Path<String>>,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<CanStopQuery>>,
) -> Result<JsonReply<StopReport>, HttpError> {
    context.send_operation(CanStop(query.request(&ids, MaintenanceAction::CanStop)?), &client).await
}

/// `GET /v1/brokers/{id}/demote`.
pub(crate) async fn get_demotion(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Client,
    CheckedExtractor(Path(ids)): CheckedExtractor<Path<String>>,
) -> DemotionReply {
    let request = maintenance_request(&ids, MaintenanceAction::Show)?;
    context.send_operation(Demote(request), &client).await
}

/// `POST` and `DELETE /v1/brokers/{id}/demote`.
pub(crate) async fn change_demotion(
    State(context): State<Arc<NodeContext>>,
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
    let Query(check) = Query::<CanStopQuery>::try_from_uri(&uri).map_err(to_bad_request)?;
    let asks_for_check = check.strict == Some(true) || check.accept_outage.is_some();
    if asks_for_check && query.if_can_stop != Some(true) {
        return Err(HttpError::bad_request("strict and accept_outage require if_can_stop=true."));
    }
    let action = match (method, query.if_can_stop) {
        (Method::DELETE, Some(_)) => {
            return Err(HttpError::bad_request("if_can_stop requires POST."));
        }
        (Method::DELETE, None) => MaintenanceAction::Cancel,
        (_, Some(true)) => MaintenanceAction::DemoteIfCanStop(random_source().uuid()),
        _ => MaintenanceAction::Demote,
    };
    let request = MaintenanceRequest { is_dry_run, ..check.request(&ids, action)? };
    context.send_operation(Demote(request), &client).await
}

fn maintenance_request(
    ids: &str,
    action: MaintenanceAction,
) -> Result<MaintenanceRequest, HttpError> {
    Ok(MaintenanceRequest { is_command: false, ..MaintenanceRequest::new(parse_ids(ids)?, action) })
}

fn parse_ids(text: &str) -> Result<Vec<i32>, HttpError> {
    let ids = list(text).map(str::parse).collect::<Result<_, _>>();
    ids.map_err(|_| HttpError::bad_request("The path must have node ids, separated by commas."))
}
