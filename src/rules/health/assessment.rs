//! The one function that judges a cluster, and its result. Everything else only shows that result.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::broker_problems::BrokerProblems;
use super::controller_problems::ControllerProblems;
use super::diagnosis::Diagnosis;
use super::evidence::HealthEvidence;
use super::problem_kinds::ProblemKind;
use super::remedies::AdvisedRemedy;
use super::remedy_actions::RemedyAction;
use super::{
    ClusterHealth, HealthProblem, NodeReport, node_reports, operation_problems, refusals,
    voter_defaults,
};
use crate::ids::{ApiKey, Millis};
use crate::rules::ReadContext;
use crate::rules::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::text_escaping::escape_line;

/// A question about the health waits no longer than this for evidence that is due. Heartbeats are 2 s apart by default, and a
/// broker may first ask a follower.
pub(crate) const EVIDENCE_WAIT_MS_MAX: Millis = 5_000;

/// What "healthy" says. The first comment of `health.rs` has the evidence for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HealthClaim {
    ActiveLeader,
    VotersFollow,
    VotersHaveNoFault,
    BrokersWork,
    PartitionsAreInSync,
    OperationsWork,
}

/// What the evidence says about a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ClaimState {
    Confirmed,
    Refuted,
    #[serde(other)]
    Unknown,
}

/// A claim that a healthy cluster fulfils.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct JudgedClaim {
    /// Its stable name, such as `active_leader`.
    pub(crate) name: String,
    /// `confirmed`, `refuted` or `unknown`.
    #[schema(value_type = String)]
    pub(crate) state: ClaimState,
}

/// The health of a cluster, as nodes send it. Releases up to 0.4.0 send neither claims nor remedies.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct HealthAssessment {
    /// It has a problem exactly if a claim is not confirmed, so a program that reads only the problems gets the same verdict.
    #[serde(flatten)]
    pub(crate) health: ClusterHealth,
    #[serde(default)]
    pub(crate) claims: Vec<JudgedClaim>,
    /// In the order in which to try them: causes before their consequences, and all fallbacks last.
    #[serde(default)]
    pub(crate) remedies: Vec<AdvisedRemedy>,
    /// Sentences about what is no problem, but may be a mistake.
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    /// The number of the first notes that have values of settings.
    #[serde(default)]
    setting_note_count: Option<usize>,
    /// Evidence is missing that is due in a moment, so the sender should ask again. The leader does not wait for it, because a
    /// follower's forwarded requests would wait, too.
    #[serde(default)]
    pub(crate) is_provisional: bool,
}

/// Marks each claim as confirmed, refuted or unknown.
pub(crate) fn assess(evidence: &HealthEvidence<'_>) -> HealthAssessment {
    use HealthClaim::*;
    let (controllers, brokers) = (ControllerProblems::new(evidence), BrokerProblems::new(evidence));
    let mut diagnoses = diagnose(evidence, &controllers, &brokers);
    let view = &evidence.cluster.view;
    // Only the active leader has a current image, and gets heartbeats and reports.
    let is_active = view.quorum.active;
    let evidence_by_claim = [
        (ActiveLeader, "active_leader", Some(true)),
        (VotersFollow, "voters_follow", Some(controllers.do_all_follow())),
        (VotersHaveNoFault, "voters_have_no_fault", controllers.have_all_reported()),
        (BrokersWork, "brokers_work", Some(brokers.are_all_confirmed())),
        (PartitionsAreInSync, "partitions_are_in_sync", Some(true)),
        (OperationsWork, "operations_work", Some(true)),
    ];
    let judge = |(claim, name, has_evidence): (HealthClaim, &str, Option<bool>)| {
        let mut kinds = diagnoses.iter().map(|it| it.kind).filter(|it| it.row().claim == claim);
        let state = match kinds.clone().next() {
            None if has_evidence? && is_active => ClaimState::Confirmed,
            _ if kinds.all(ProblemKind::is_missing_evidence) => ClaimState::Unknown,
            _ => ClaimState::Refuted,
        };
        Some(JudgedClaim { name: name.to_owned(), state })
    };
    let claims: Vec<_> = evidence_by_claim.into_iter().filter_map(judge).collect();
    if diagnoses.is_empty() && claims.iter().any(|claim| claim.state != ClaimState::Confirmed) {
        let summary = "The state of the controllers is unknown: no active leader has reported it";
        let problem = ProblemKind::UnconfirmedControllers.of(1, []).advise(RemedyAction::AskAgain);
        diagnoses.push(problem.edit(|it| it.summary = summary.to_owned()));
    }
    let has = |kind| diagnoses.iter().any(|it| it.kind == kind);
    let is_provisional = has(ProblemKind::UnconfirmedBrokers)
        && evidence.cluster.leading_ms < EVIDENCE_WAIT_MS_MAX
        || has(ProblemKind::UnconfirmedControllers)
            && (!is_active || controllers.is_evidence_due());

    let mut notes = NodeReport::notes(evidence.reports);
    notes.extend(voter_defaults::describe_differences(view.quorum, evidence.reports));
    let setting_note_count = Some(notes.len());
    notes.extend(NodeReport::claims(evidence.reports, view.image, false));
    notes.extend(controllers.absent_joiner_note());
    let notes = notes.iter().map(|note| escape_line(note).into_owned()).collect();
    let (health, remedies) = summarize(evidence, diagnoses);
    HealthAssessment { health, claims, remedies, notes, setting_note_count, is_provisional }
}

/// Everything that contradicts a claim, or that it still lacks.
pub(super) fn diagnose(
    evidence: &HealthEvidence<'_>,
    controllers: &ControllerProblems<'_>,
    brokers: &BrokerProblems<'_>,
) -> Vec<Diagnosis> {
    let groups = [
        controllers.diagnose(),
        node_reports::diagnose(evidence, brokers.do_all_run()),
        brokers.diagnose(),
        refusals::diagnose(evidence),
        operation_problems::diagnose(evidence),
    ];
    groups.into_iter().flatten().flatten().collect()
}

/// The problems in the order of their kinds, and their remedies in the order in which to try them.
pub(super) fn summarize(
    evidence: &HealthEvidence<'_>,
    mut diagnoses: Vec<Diagnosis>,
) -> (ClusterHealth, Vec<AdvisedRemedy>) {
    diagnoses.sort_by_key(|diagnosis| diagnosis.kind);
    let (mut problems, mut remedies) = (Vec::new(), Vec::new());
    for diagnosis in diagnoses {
        let level = diagnosis.kind.row().level;
        let (problem, advice) = diagnosis.finish();
        problems.push(problem);
        remedies.extend(advice.into_iter().map(|remedy| (level, remedy)));
    }
    remedies.sort_by_key(|(level, remedy)| (remedy.is_fallback, *level));
    let quorum = evidence.cluster.view.quorum;
    let health = ClusterHealth {
        node_id: quorum.node_id,
        is_complete: quorum.active,
        problems,
        moves: evidence
            .moves
            .and_then(|(report, operations)| operation_problems::moves_line(report, operations)),
        failed_dirs: evidence.partitions.failed_dirs.clone(),
    };
    (health, remedies.into_iter().map(|(_, remedy)| remedy).collect())
}

/// These problems with the causes first. Without remedies they keep their order.
pub(crate) fn causes_first<'a>(
    problems: &'a [HealthProblem],
    remedies: &[AdvisedRemedy],
) -> Vec<&'a HealthProblem> {
    let mut problems: Vec<_> = problems.iter().collect();
    problems.sort_by_key(|problem| remedies.iter().position(|it| it.problem == problem.name));
    problems
}

impl HealthAssessment {
    /// Removes what this caller could not get from Kafka: names of topics, and values of settings.
    pub(crate) fn hide_from(&mut self, caller: &ReadContext<'_>) {
        self.health.hide_topics(caller);
        let name = ProblemKind::IneffectiveSettings.name();
        let note_count = self.setting_note_count.unwrap_or(usize::MAX).min(self.notes.len());
        let problem = self.health.problems.iter_mut().find(|it| it.name == name);
        let authorizer = RequestAuthorizer::of(caller, ApiKey::DescribeConfigs);
        if problem.is_none() && note_count == 0
            || authorizer.may_also(AclOperation::DescribeConfigs, AclResource::Cluster)
        {
            return;
        }
        let details =
            "The details need DescribeConfigs on the cluster, or `yakt doctor` on the controller.";
        if let Some(problem) = problem {
            let text = format!(
                "A stored setting is less safe than the controller's file, or the file of yakt.moves.client.config cannot be used. {details}"
            );
            self.remedies
                .iter_mut()
                .filter(|it| it.problem == name)
                .for_each(|it| (it.text, it.command) = (text.clone(), None));
            self.remedies.dedup();
            problem.hint = text.into();
        }
        if note_count > 0 {
            let note = format!(
                "A setting of a controller has no effect, or differs from those of the others. {details}"
            );
            self.notes.splice(..note_count, [note]);
            self.setting_note_count = Some(1);
        }
    }
}
