//! `GET /v1/moves/plan`: the dry run of a decommission or a rebalance, for clients that send only reads.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use serde::Deserialize;

use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::extractors::CheckedExtractor;
use crate::http::query_parameters::query_parameters;
use crate::http::response::{HttpError, JsonReply};
use yakt_core::api::yakt_only::required_acls::{CHANGE_MOVES, check_cluster_permissions};
use yakt_core::api::yakt_only::{MovesAction, MovesRequest};
use yakt_core::moves::report::MovesReport;

query_parameters! {
    #[derive(Deserialize)]
    pub(crate) struct PlanQuery {
        /// The broker to empty; default: none, the plan is that of a rebalance.
        decommission: Option<String> = Range(0, i32::MAX.into()),
    }
}

/// `GET /v1/moves/plan`. It needs the same ACLs as the dry runs, but no listener that takes writes.
pub(crate) async fn get_move_plan(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Extension<Arc<HttpCaller>>,
    CheckedExtractor(Query(query)): CheckedExtractor<Query<PlanQuery>>,
) -> Result<JsonReply<MovesReport>, HttpError> {
    check_cluster_permissions(
        &client.read_context(&context.current_state(), &context.settings),
        CHANGE_MOVES,
    )?;
    let action = match query.decommission.map(|id| id.parse()) {
        None => MovesAction::Rebalance(Vec::new()),
        Some(Ok(id)) => MovesAction::Decommission {
            brokers: vec![id],
            to: None,
            allows_fewer_racks: false,
            is_forced: false,
        },
        Some(Err(_)) => {
            return Err(HttpError::bad_request("decommission must be the id of a broker."));
        }
    };
    let request = MovesRequest { is_dry_run: true, is_command: false, ..MovesRequest::new(action) };
    let JsonReply { body, stamp } = context.send_operation(request, &client).await?;
    let report = MovesReport { needs_force: body.refusal.is_some(), ..body.report };
    Ok(JsonReply { body: report, stamp })
}
