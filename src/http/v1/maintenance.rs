//! `/v1/brokers/{id}/can-stop`, `/v1/controllers/{id}/can-stop` and `/v1/brokers/{id}/demote`. The leader answers all of them.
//!
//! `if_can_stop` is listed apart from [`DemoteQuery`], because that struct also has the parameters of other types.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode, Uri};
use serde::Deserialize;

use super::dry_run::DryRun;
use super::moves::EmptyBody;
use crate::api::yakt_only::{MaintenanceAction, MaintenanceRequest, YaktRequest, YaktResponse};
use crate::http::HttpContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::CheckedExtractor;
use crate::http::legacy::endpoints::check_may_write;
use crate::http::query_parameters::{Parameter, ParameterKind};
use crate::http::response::{HttpError, JsonReply};
use crate::refusal;
use crate::rules::maintenance::demotion_report::DemotionReport;
use crate::rules::maintenance::stop_check::StopReport;
use crate::text_normalization::list;
use crate::time_and_random::RandomSource;

/// The parameter of a demotion.
pub(crate) const IF_CAN_STOP: &[Parameter] = &[Parameter {
    name: "if_can_stop",
    description: "true: only if none of the brokers is demoted, and they can be stopped together with all demoted brokers.",
    kind: ParameterKind::Flag,
}];

/// The parameters of a change. An unknown one is refused: a misspelled `if_can_stop` would look like a yes.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DemoteQuery {
    if_can_stop: Option<bool>,
    #[serde(rename = "dry_run")]
    _dry_run: Option<String>,
    #[serde(rename = "consistent")]
    _consistent: Option<String>,
}

type Client = Extension<Arc<HttpCaller>>;
type DemotionReply = Result<JsonReply<DemotionReport>, HttpError>;

/// `GET /v1/brokers/{id}/can-stop` and `GET /v1/controllers/{id}/can-stop`.
pub(crate) async fn get_stop_report(
    State(context): State<HttpContext>,
    Extension(client): Client,
    CheckedExtractor(Path(ids)): CheckedExtractor<Path<String>>,
) -> Result<JsonReply<StopReport>, HttpError> {
    let request =
        YaktRequest::Maintenance(maintenance_request(parse_ids(&ids)?, MaintenanceAction::CanStop));
    match context.read_at_leader(request, client.caller.clone()).await? {
        (YaktResponse::StopCheck(report), state) => {
            Ok(JsonReply::at_image_end(&state.image, *report))
        }
        _ => Err(refusal::internal().into()),
    }
}

/// `GET /v1/brokers/{id}/demote`.
pub(crate) async fn get_demotion(
    State(context): State<HttpContext>,
    Extension(client): Client,
    CheckedExtractor(Path(ids)): CheckedExtractor<Path<String>>,
) -> DemotionReply {
    send_demotion_request(
        &context,
        &client,
        maintenance_request(parse_ids(&ids)?, MaintenanceAction::Show),
    )
    .await
}

/// `POST` and `DELETE /v1/brokers/{id}/demote`.
pub(crate) async fn change_demotion(
    State(context): State<HttpContext>,
    Extension(client): Client,
    CheckedExtractor(Path(ids)): CheckedExtractor<Path<String>>,
    method: Method,
    uri: Uri,
    body: Result<EmptyBody, HttpError>,
) -> DemotionReply {
    check_may_write(&client)?;
    // All changes need the same permissions. They are checked before the parameters, as on other routes.
    let any_change =
        YaktRequest::Maintenance(maintenance_request(Vec::new(), MaintenanceAction::Demote));
    any_change.check(&client.read_context(&context.current_state(), &context.settings))?;
    body?;
    let to_bad_request = |rejection| HttpError::bad_request(format!("{rejection}."));
    let Query(query) = Query::<DemoteQuery>::try_from_uri(&uri).map_err(to_bad_request)?;
    let is_dry_run = Query::<DryRun>::try_from_uri(&uri).map_err(to_bad_request)?.is_requested()?;
    let action = match (method, query.if_can_stop) {
        (Method::DELETE, Some(_)) => {
            return Err(HttpError::bad_request("if_can_stop requires POST."));
        }
        (Method::DELETE, None) => MaintenanceAction::Cancel,
        (_, Some(true)) => MaintenanceAction::DemoteIfCanStop(RandomSource::from_entropy().uuid()),
        _ => MaintenanceAction::Demote,
    };
    let request =
        MaintenanceRequest { is_dry_run, ..maintenance_request(parse_ids(&ids)?, action) };
    send_demotion_request(&context, &client, request).await
}

async fn send_demotion_request(
    context: &HttpContext,
    client: &HttpCaller,
    request: MaintenanceRequest,
) -> DemotionReply {
    let writes = !request.is_dry_run && !request.is_read();
    let request = YaktRequest::Maintenance(request);
    let caller = client.caller.clone();
    let (response, state) = if writes {
        context.submit_write(request, caller).await?
    } else {
        context.read_at_leader(request, caller).await?
    };
    let YaktResponse::Demotion(report) = response else { return Err(refusal::internal().into()) };
    if let Some(refusal) = report.refusal().filter(|_| writes) {
        let text = format!("{}. Nothing was changed.", refusal.reasons.join(". "));
        return Err(HttpError::new(StatusCode::CONFLICT, text));
    }
    Ok(JsonReply::at_image_end(&state.image, *report))
}

fn maintenance_request(nodes: Vec<i32>, action: MaintenanceAction) -> MaintenanceRequest {
    MaintenanceRequest { nodes, action, is_dry_run: false, is_command: false }
}

fn parse_ids(text: &str) -> Result<Vec<i32>, HttpError> {
    let ids = list(text).map(str::parse).collect::<Result<_, _>>();
    ids.map_err(|_| HttpError::bad_request("The path must have node ids, separated by commas."))
}
