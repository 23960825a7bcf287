//! Liveness and readiness of this node.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::NodeContext;
use super::response::{HttpError, JsonReply};
use yakt_core::base::locks::lock;
use yakt_core::base::refusal;

/// A node whose sync has been running for longer than this is not ready.
const SYNC_RUNNING_MS_MAX: i64 = 5_000;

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
pub(super) async fn get_healthz(State(context): State<Arc<NodeContext>>) -> JsonReply<Health> {
    JsonReply::at_image_end(
        &context.current_state().image,
        Health { status: "ok", problems: Vec::new() },
    )
}

/// `GET /readyz`: a majority confirms the leader, and this node has everything that the leader had committed a moment ago.
/// No sync of its log may hang. A configured voter must be one. The leader must not block any diverged broker, and no other member
/// may have a diverged log.
pub(super) async fn get_readyz(
    State(context): State<Arc<NodeContext>>,
) -> Result<JsonReply<Health>, HttpError> {
    check_readiness(&context).await?;
    let problems = context.health.latest_health_async().await.problems;
    let problems = problems.into_iter().map(|problem| problem.name.into()).collect();
    Ok(JsonReply::at_image_end(
        &context.current_state().image,
        Health { status: "ready", problems },
    ))
}

/// Whether `GET /readyz` would succeed.
pub(crate) async fn is_ready(context: &NodeContext) -> bool {
    check_readiness(context).await.is_ok()
}

/// Why `GET /readyz` would fail, as a sentence.
pub(crate) async fn unready_reason(context: &NodeContext) -> Option<String> {
    check_readiness(context).await.err().map(|error| error.to_string())
}

async fn check_readiness(context: &NodeContext) -> Result<(), HttpError> {
    let unready = |text: String| HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text);
    let state = context.current_state();
    let (quorum, observed) = (&state.quorum, &context.health.observations().quorum);
    if state.is_transferred() {
        return Err(unready(refusal::quorum_handed_over().text.into_owned()));
    }
    if let Some(divergence) = &state.divergence
        && !lock(observed).do_members_agree
    {
        return Err(unready(format!("{divergence}.")));
    }
    context.check_image()?;
    let sync_running_ms = lock(observed).sync_running_ms;
    if sync_running_ms > SYNC_RUNNING_MS_MAX {
        let seconds = sync_running_ms / 1_000;
        return Err(unready(format!(
            "A sync of the metadata log has not returned for {seconds} s."
        )));
    }
    if quorum.leader.is_none() {
        return Err(unready("No leader is known.".to_owned()));
    }
    let fetch_timeout_ms = context.settings.controller_quorum_fetch_timeout_ms;
    if quorum.leads() && !state.leads_with_quorum(context.clock.ticks(), fetch_timeout_ms) {
        return Err(unready(
            "This node leads, but a majority of the voters does not respond.".to_owned(),
        ));
    }
    context.check_ready().await?;
    // Only the state after catching up has the current voters. No other voter may stop while this one is missing.
    let lacks_vote = !context.voting_status().votes();
    let mut configured_voters = context.settings.controller_quorum_voters.iter();
    if configured_voters.any(|voter| voter.0 == context.settings.node_id) && lacks_vote {
        return Err(unready(
            "This node is not a voter, although controller.quorum.voters names it.".to_owned(),
        ));
    }
    let needs_vote = lock(observed).needs_vote;
    if needs_vote && lacks_vote {
        return Err(unready(
            "This node is not a voter: it is being added, or was removed.".to_owned(),
        ));
    }
    Ok(())
}
