//! The one function that judges a cluster, and its result. Everything else only shows that result.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::broker_problems::BrokerProblems;
use super::controller_problems::ControllerProblems;
use super::diagnosis::Diagnosis;
use super::evidence::HealthEvidence;
use super::notes::{HealthNote, NoteKind, incomplete_topics};
use super::problem_kinds::HealthClaim;
use super::problem_kinds::ProblemKind;
use super::remedies::AdvisedRemedy;
use super::remedy_actions::RemedyAction;
use super::{
    HealthProblem, NodeReport, node_reports, operation_problems, refusals, voter_defaults,
};
use crate::base::ids::{ApiKey, BrokerId, Millis};
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};

/// A question about the health waits no longer than this for evidence that is due. Heartbeats are 2 s apart by default, and a
/// broker may first ask a follower.
pub const EVIDENCE_WAIT_MS_MAX: Millis = 5_000;

/// What the evidence says about a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClaimState {
    Confirmed,
    Refuted,
    #[serde(other)]
    Unknown,
}

/// A claim that a healthy cluster fulfils.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JudgedClaim {
    /// Its stable name, such as `active_leader`.
    pub name: String,
    /// `confirmed`, `refuted` or `unknown`.
    #[schema(value_type = String)]
    pub state: ClaimState,
}

/// The health of a cluster, as nodes send it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct HealthAssessment {
    /// The node that has judged it.
    pub node_id: i32,
    /// Whether that node leads. Other nodes do not know the state of the controllers.
    pub is_complete: bool,
    /// In the order of their kinds. There is one exactly if a claim is not confirmed, so a program that reads only the
    /// problems gets the same verdict.
    pub problems: Vec<HealthProblem>,
    /// The state of the controller's moves in one line, while an operation is requested. Only the leader knows it.
    #[serde(default)]
    pub moves: Option<String>,
    #[serde(default)]
    pub claims: Vec<JudgedClaim>,
    /// In the order in which to try them: causes before their consequences, and all fallbacks last.
    #[serde(default)]
    pub remedies: Vec<AdvisedRemedy>,
    /// What the evidence shows, in about one line, by the name of the problem. The hint has more.
    #[serde(default)]
    pub causes: BTreeMap<String, String>,
    /// What may be a mistake. `/v1/health` has only their texts, as `notes`.
    #[serde(default, rename = "typed_notes")]
    pub notes: Vec<HealthNote>,
    /// Evidence is missing that is due in a moment, so the sender should ask again. The leader does not wait for it, because a
    /// follower's forwarded requests would wait, too.
    #[serde(default)]
    pub is_provisional: bool,
}

/// Marks each claim as confirmed, refuted or unknown.
pub fn assess(evidence: &HealthEvidence<'_>) -> HealthAssessment {
    use HealthClaim::*;
    let (controllers, brokers) = (ControllerProblems::new(evidence), BrokerProblems::new(evidence));
    let mut diagnoses = diagnose(evidence, &controllers, &brokers);
    let view = &evidence.view;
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
        && evidence.leading_ms < EVIDENCE_WAIT_MS_MAX
        || has(ProblemKind::UnconfirmedControllers)
            && (!is_active || controllers.is_evidence_due());

    let causes = diagnoses.iter().filter_map(Diagnosis::name_and_cause).collect();
    let notes = collect_notes(evidence, &controllers, &brokers);
    HealthAssessment { claims, causes, notes, is_provisional, ..summarize(evidence, diagnoses) }
}

fn collect_notes(
    evidence: &HealthEvidence<'_>,
    controllers: &ControllerProblems<'_>,
    brokers: &BrokerProblems<'_>,
) -> Vec<HealthNote> {
    let (view, reports) = (&evidence.view, evidence.reports);
    let mut notes = Vec::new();
    for (kind, texts) in [
        (NoteKind::OverriddenSetting, NodeReport::notes(reports)),
        (NoteKind::DifferentDefaults, voter_defaults::describe_differences(view.quorum, reports)),
        (NoteKind::ClaimedBroker, NodeReport::claims(reports, view.image, false)),
    ] {
        notes.extend(texts.iter().map(|text| kind.with_text(text)));
    }
    notes.extend(controllers.absent_joiner_note());
    notes.extend(controllers.missing_vote_note());
    notes.extend(evidence.partitions.unknown_min_isr_note());
    notes.extend(brokers.notes());
    notes.extend(incomplete_topics(view.image));
    notes
}

/// Everything that contradicts a claim, or that it still lacks.
fn diagnose(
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
fn summarize(evidence: &HealthEvidence<'_>, mut diagnoses: Vec<Diagnosis>) -> HealthAssessment {
    diagnoses.sort_by_key(|diagnosis| diagnosis.kind);
    let (mut problems, mut remedies) = (Vec::new(), Vec::new());
    for diagnosis in diagnoses {
        let level = diagnosis.kind.row().level;
        let (problem, advice) = diagnosis.finish();
        problems.push(problem);
        remedies.extend(advice.into_iter().map(|remedy| (level, remedy)));
    }
    remedies.sort_by_key(|(level, remedy)| (remedy.is_fallback, *level));
    let quorum = evidence.view.quorum;
    HealthAssessment {
        node_id: quorum.node_id,
        is_complete: quorum.active,
        problems,
        moves: evidence
            .moves
            .and_then(|(report, operations)| operation_problems::moves_line(report, operations)),
        remedies: remedies.into_iter().map(|(_, remedy)| remedy).collect(),
        ..HealthAssessment::default()
    }
}

/// These problems with the causes first. Without remedies they keep their order.
pub fn causes_first<'a>(
    problems: &'a [HealthProblem],
    remedies: &[AdvisedRemedy],
) -> Vec<&'a HealthProblem> {
    let mut problems: Vec<_> = problems.iter().collect();
    problems.sort_by_key(|problem| remedies.iter().position(|it| it.problem == problem.name));
    problems
}

impl HealthAssessment {
    /// The health of Apache's controllers without a leader, of which nothing else is known.
    pub fn without_leader() -> Self {
        let problem = ProblemKind::NoLeader.of(1, []).advise(RemedyAction::CheckControllers);
        Self { node_id: -1, problems: vec![problem.finish().0], ..Self::default() }
    }

    /// The health of a node whose evaluation has panicked. It has only that problem, and confirms no claim.
    pub fn after_failure(node_id: BrokerId) -> Self {
        let problem = ProblemKind::FailedTasks.of_nodes(vec![node_id]).expect("it has a node");
        let cause = "The evaluation of the health has panicked, so other problems are unknown.";
        let advice = RemedyAction::ReadControllerLogs.with_detail(vec![node_id], "");
        let (problem, remedies) = problem.state([cause.to_owned()]).advise_all([advice]).finish();
        let causes = [(problem.name.to_string(), cause.to_owned())].into();
        Self { node_id: node_id.0, problems: vec![problem], remedies, causes, ..Self::default() }
    }

    /// Removes what this caller could not get from Kafka: names of topics, and values of settings.
    pub fn hide_from(&mut self, caller: &ReadContext<'_>) {
        self.hide_topics(caller);
        let authorizer = RequestAuthorizer::of(caller, ApiKey::Metadata);
        for note in &mut self.notes {
            note.topics.retain(|name| {
                authorizer.may_also(AclOperation::Describe, AclResource::Topic(name))
            });
        }
        self.hide_settings_from(caller);
        self.hide_unapplied_keys_from(caller);
    }

    fn hide_unapplied_keys_from(&mut self, caller: &ReadContext<'_>) {
        let name = ProblemKind::UnappliedConfigs.name();
        let authorizer = RequestAuthorizer::of(caller, ApiKey::DescribeConfigs);
        if let Some(problem) = self.problems.iter_mut().find(|it| it.name == name)
            && !authorizer.may_also(AclOperation::DescribeConfigs, AclResource::Cluster)
        {
            let text = "The keys and their values need DescribeConfigs on the cluster.";
            problem.hint = text.into();
            self.causes.insert(name.to_owned(), text.to_owned());
        }
    }

    fn hide_settings_from(&mut self, caller: &ReadContext<'_>) {
        let name = ProblemKind::IneffectiveSettings.name();
        let (setting_notes, mut notes): (Vec<_>, Vec<_>) =
            self.notes.iter().cloned().partition(|note| note.kind.has_values_of_settings());
        let problem = self.problems.iter_mut().find(|it| it.name == name);
        let authorizer = RequestAuthorizer::of(caller, ApiKey::DescribeConfigs);
        if problem.is_none() && setting_notes.is_empty()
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
        if !setting_notes.is_empty() {
            let note = format!(
                "A setting of a controller or a broker has no effect, or differs from those of the others. {details}"
            );
            notes.insert(0, NoteKind::OverriddenSetting.with_text(note));
            self.notes = notes;
        }
    }
}
