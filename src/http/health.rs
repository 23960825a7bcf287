//! Liveness and readiness of this node.

use axum::extract::State;
use axum::http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::HttpContext;
use super::response::{HttpError, JsonReply};
use crate::refusal;

/// How a node is.
#[derive(Serialize, ToSchema)]
pub(super) struct Health {
    /// `ok` or `ready`.
    status: &'static str,
    /// The names of the cluster's problems, which do not keep this node from being ready; see `/v1/health`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<String>,
}

/// `GET /healthz`: the process lives and answers.
pub(super) async fn healthz(State(context): State<HttpContext>) -> JsonReply<Health> {
    JsonReply::at_end(&context.now().image, Health { status: "ok", problems: Vec::new() })
}

/// `GET /readyz`: a leader is known, and this node has everything that the leader had committed a moment ago,
/// which takes a round trip to the leader. A configured voter must be one. The leader must not block any diverged broker, and no other controller
/// may have a diverged log.
pub(super) async fn readyz(
    State(context): State<HttpContext>,
) -> Result<JsonReply<Health>, HttpError> {
    check(&context).await?;
    let problems = context.health.latest().problems;
    let problems = problems.into_iter().map(|problem| problem.name.into()).collect();
    Ok(JsonReply::at_end(&context.now().image, Health { status: "ready", problems }))
}

/// Whether `GET /readyz` would succeed.
pub async fn is_ready(context: &HttpContext) -> bool {
    check(context).await.is_ok()
}

async fn check(context: &HttpContext) -> Result<(), HttpError> {
    let unready = |text: String| HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text);
    let now = context.now();
    let quorum = &now.quorum;
    if now.is_transferred() {
        return Err(unready(refusal::quorum_handed_over().text.into_owned()));
    }
    if let Some(divergence) = &now.divergence {
        return Err(unready(format!("{divergence}.")));
    }
    if quorum.leader.is_none() {
        return Err(unready("No leader is known.".to_owned()));
    }
    let fetch_timeout_ms = context.settings.controller_quorum_fetch_timeout_ms;
    if quorum.leads() && !now.leads_with_quorum(context.clock.ticks(), fetch_timeout_ms) {
        return Err(unready(
            "This node leads, but a majority of the voters does not respond.".to_owned(),
        ));
    }
    context.check_ready().await?;
    // Only the state after catching up has the current voters. No other voter may stop while this one is missing.
    if is_missing_voter(context) {
        return Err(unready(
            "This node is not a voter, although controller.quorum.voters names it.".to_owned(),
        ));
    }
    Ok(())
}

/// Whether this node is a configured voter, but the voter set lacks it or has its lost directory.
fn is_missing_voter(context: &HttpContext) -> bool {
    let (id, own) = (context.settings.node_id, context.settings.directory_id);
    let now = context.now();
    let mut with_its_id = now.quorum.voters.iter().filter(|it| it.id == id);
    context.settings.controller_quorum_voters.iter().any(|it| it.0 == id)
        && !with_its_id.any(|it| it.directory_id.is_nil() || it.directory_id == own)
}
