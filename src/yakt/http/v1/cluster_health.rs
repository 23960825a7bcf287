//! `/v1/health`: the problems of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::NodeContext;
use crate::http::auth::authorization::HttpCaller;
use crate::http::response::JsonReply;
use yakt_core::health::{
    AdvisedRemedy, HealthAssessment, HealthNote, HealthProblem, JudgedClaim, RepairStep, next_steps,
};

/// The health of the cluster.
#[derive(Serialize, ToSchema)]
pub(crate) struct ClusterHealthJson {
    /// `healthy`, or the severity of the worst problem: `warning` or `critical`.
    status: &'static str,
    /// The node whose view this is: the leader, or this node if no leader answers.
    node_id: i32,
    /// Whether it is the leader's view. Other nodes do not know the state of the controllers.
    is_complete: bool,
    /// The problems, the most urgent ones first.
    problems: Vec<ProblemJson>,
    /// The claims of "healthy", which needs all confirmed.
    claims: Vec<JudgedClaim>,
    /// What to do, in this order: causes before their consequences, and all fallbacks last.
    remedies: Vec<AdvisedRemedy>,
    /// The remedies in short, each once, as `yakt status` lists them.
    steps: Vec<RepairStep>,
    /// What the evidence shows, in about one line, by the name of the problem. Not every problem has an entry.
    causes: BTreeMap<String, String>,
    /// Sentences about what is not a problem, but may be a mistake; absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
    /// The state of a decommission, rebalance or change of replication factors in one line; absent if none is requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    moves: Option<String>,
}

/// A problem of the cluster.
#[derive(Serialize, ToSchema)]
struct ProblemJson {
    /// Its stable name, such as `offline_partitions`.
    name: String,
    /// `critical`: clients fail, or data is at risk; else `warning`.
    severity: &'static str,
    /// Number of objects concerned.
    count: usize,
    /// What is wrong, without a full stop.
    summary: String,
    /// What to do.
    hint: String,
    /// What the objects are: `partition`, `topic`, `broker`, `rack`, `controller`, `operation` or `rule`.
    object_type: String,
    /// The first few of them: `topic-0` for a partition, else an id or a name. Topics that the caller may not describe are left out.
    objects: Vec<String>,
}

impl From<HealthAssessment> for ClusterHealthJson {
    fn from(assessment: HealthAssessment) -> Self {
        let notes = assessment.notes.iter().map(HealthNote::full_text).collect();
        let status = assessment.status();
        let HealthAssessment {
            node_id,
            is_complete,
            problems,
            claims,
            remedies,
            causes,
            moves,
            ..
        } = assessment;
        Self {
            status,
            node_id,
            is_complete,
            problems: problems.into_iter().map(ProblemJson::from).collect(),
            claims,
            steps: next_steps(&remedies),
            remedies,
            causes,
            notes,
            moves,
        }
    }
}

impl From<HealthProblem> for ProblemJson {
    fn from(problem: HealthProblem) -> Self {
        Self {
            name: problem.name.into(),
            severity: problem.severity.name(),
            count: problem.count,
            summary: problem.summary,
            hint: problem.hint.into(),
            object_type: problem.object_type.into(),
            objects: problem.objects,
        }
    }
}

/// `GET /v1/health`.
pub(crate) async fn get_health(
    State(context): State<Arc<NodeContext>>,
    Extension(http_caller): Extension<Arc<HttpCaller>>,
) -> JsonReply<ClusterHealthJson> {
    let mut health = context.health.assess(&context.leader).await;
    let state = context.current_state();
    health.hide_from(&http_caller.read_context(&state, &context.settings));
    JsonReply::at_image_end(&state.image, ClusterHealthJson::from(health))
}
