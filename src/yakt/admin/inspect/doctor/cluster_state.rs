//! What the running controllers say of their quorum. A correct file does not show that.

use super::Findings;
use crate::admin::inspect::status::status_from_yakt;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::security::ConnectionSecurity;
use crate::system::build_info::{TOO_OLD, is_too_old};
use yakt_core::base::ids::BrokerId;
use yakt_core::health::{HealthProblem, NoteKind, ProblemKind, ProblemSeverity};

const CATEGORY: &str = "quorum";

/// `servers` are the controllers that answer. Other checks report the errors of their connections.
/// `running_node` is the node of the file, if it runs. Returns whether they are known to have no
/// leader.
pub(super) async fn check_cluster(
    findings: &mut Findings,
    security: &ConnectionSecurity,
    servers: &[(String, u16)],
    running_node: Option<BrokerId>,
) -> bool {
    let controllers = BootstrapControllers::new(servers.to_vec(), security.clone());
    let Ok(Some(status)) = status_from_yakt(&controllers).await else { return false };
    // The oldest controllers report no releases.
    if status.versions.is_empty() || status.versions.values().any(|it| is_too_old(it)) {
        findings.add_error(CATEGORY, format!("A controller {TOO_OLD}"));
    }
    let lacks_leader = status.health.problem(ProblemKind::NoLeader).is_some();
    // Such a node serves its metadata to no command, so only its status shows the ACLs.
    let (omissions, problems): (Vec<_>, Vec<_>) = (status.health.problems.into_iter())
        .partition(|it| it.name == ProblemKind::OmittedAuthorizer.name());
    for HealthProblem { summary, hint, .. } in omissions {
        findings.add_error(CATEGORY, format!("{summary}. {hint}").trim_end_matches('.'));
    }
    let is_missed = |it: &HealthProblem| {
        it.name == ProblemKind::OfflineControllers.name()
            && running_node.is_some_and(|id| it.objects.contains(&id.0.to_string()))
    };
    let problems = problems.into_iter().filter(|it| {
        is_missed(it) || it.object_type == "controller" && it.severity == ProblemSeverity::Critical
    });
    let notes = status.health.notes.iter().filter(|note| {
        matches!(note.kind, NoteKind::DifferentDefaults | NoteKind::ControllerWithoutVote)
    });
    let notes = notes.map(|note| note.full_text());
    for text in problems.map(|it| format!("{}. {}", it.summary, it.hint)).chain(notes) {
        findings.add_warning(CATEGORY, text.trim_end_matches('.'));
    }
    lacks_leader
}
