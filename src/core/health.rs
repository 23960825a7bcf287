//! The health of a cluster. One value has the evidence (`evidence.rs`), and one function judges it (`assessment.rs`).
//! `GET /v1/health`, `yakt status`, `/readyz`, the metrics, the alerts and the web console all show its result.
//!
//! "Healthy" needs all of these claims confirmed. A claim is refuted by a problem (`problem_kinds.rs`), and unknown without its evidence:
//!
//! | claim | evidence |
//! |---|---|
//! | `active_leader` | This node leads, and a majority has responded within the fetch timeout. All other claims need that, too. |
//! | `voters_follow` | Each voter has lately had the whole log of this leader. |
//! | `voters_have_no_fault` | Each voter has lately sent its report. |
//! | `brokers_work` | Each unfenced broker has lately sent a heartbeat to this node. |
//! | `partitions_are_in_sync`, `operations_work` | The image of the leader. |
//!
//! Each problem has remedies (`remedies.rs`), which follow from the evidence. The first one loses nothing. If the evidence leaves
//! several causes, it is the check that tells them apart. `next_steps.rs` makes one list of them.
//! What can be intended is only a note (`notes.rs`).
//!
//! The names are stable, because scripts and alerts use them: [`known_problems`] gives those of all problems.

mod assessment;
mod broker_faults;
mod broker_notes;
mod broker_problems;
mod controller_problems;
mod diagnosis;
mod duplicate_brokers;
mod election_waits;
mod evidence;
mod moved_controller;
mod next_steps;
mod node_reports;
mod notes;
mod operation_problems;
mod partition_ids;
mod partition_problems;
mod problem_kinds;
mod recent_events;
mod refusals;
mod remedies;
mod remedy_actions;
mod throttled_replicas;
mod voter_defaults;

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::base::ids::ApiKey;
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};

pub use assessment::HealthAssessment;
pub use assessment::{EVIDENCE_WAIT_MS_MAX, JudgedClaim, assess, causes_first};
pub use broker_faults::BrokerEvidence;
pub use controller_problems::{FIRST_RESPONSE_WAIT_MS_MAX, REPORT_AGE_MS_MAX, is_unresponsive};
pub use evidence::HealthEvidence;
pub use evidence::max_items_evaluated;
pub use moved_controller::correct_advice_for_moved_controller;
pub use next_steps::{RepairStep, next_steps};
pub use node_reports::low_disk_bytes;
pub use node_reports::{NodeHistory, NodeReport, unreported_voters};
pub use notes::{HealthNote, NoteKind};
pub use partition_ids::PartitionIds;
pub use partition_problems::FailedLogDirs;
pub use partition_problems::PartitionProblems;
pub use problem_kinds::ProblemKind;
pub use problem_kinds::known_problems;
pub use recent_events::RecentEvents;
pub use remedies::AdvisedRemedy;
pub use remedy_actions::RemedyAction;
pub use voter_defaults::protective_defaults;

/// Most objects that a problem names.
pub const NAMED_MAX: usize = crate::base::text::phrases::NAMED_MAX;

/// How bad a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProblemSeverity {
    /// Clients do not notice it yet.
    Warning,
    /// Clients fail, or data is at risk.
    Critical,
}

impl ProblemSeverity {
    /// As JSON and metrics name it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// A problem of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthProblem {
    /// Its stable name, such as `offline_partitions`.
    pub name: Cow<'static, str>,
    /// How bad it is.
    pub severity: ProblemSeverity,
    /// Number of objects concerned; at least 1.
    pub count: usize,
    /// What is wrong, as a sentence without its full stop.
    pub summary: String,
    /// What to do, in a few sentences.
    pub hint: Cow<'static, str>,
    /// What the objects are: `partition`, `topic`, `broker`, `rack`, `controller`, `operation` or `rule`.
    pub object_type: Cow<'static, str>,
    /// The first few of them: `topic-0` for a partition, else an id or a name.
    pub objects: Vec<String>,
}

impl HealthAssessment {
    /// `healthy`, or the severity of the worst problem: `warning` or `critical`.
    pub fn status(&self) -> &'static str {
        let worst_severity = self.problems.iter().map(|problem| problem.severity).max();
        worst_severity.map_or("healthy", ProblemSeverity::name)
    }

    pub fn problem(&self, kind: ProblemKind) -> Option<&HealthProblem> {
        self.problems.iter().find(|problem| problem.name == kind.name())
    }

    /// The number of objects with the problem of this name; `None` if there may be some, and none is known.
    pub fn problem_count(&self, name: &str) -> Option<usize> {
        let count = self.problems.iter().find(|problem| problem.name == name).map(|it| it.count);
        let is_unknown = name == ProblemKind::UnderMinIsrPartitions.name()
            && self.notes.iter().any(|note| note.kind == NoteKind::UnknownMinIsr);
        count.or_else(|| (!is_unknown).then_some(0))
    }

    /// Removes the names of topics that this caller may not describe. The counts remain.
    pub(crate) fn hide_topics(&mut self, caller: &ReadContext<'_>) {
        let authorizer = RequestAuthorizer::of(caller, ApiKey::Metadata);
        let can_describe =
            |topic: &str| authorizer.may_also(AclOperation::Describe, AclResource::Topic(topic));
        for problem in self.problems.iter_mut().filter(|problem| problem.object_type == "partition")
        {
            problem.objects.retain(|object| {
                object.rsplit_once('-').is_some_and(|parts| can_describe(parts.0))
            });
        }
        for problem in self.problems.iter_mut().filter(|problem| problem.object_type == "topic") {
            problem.objects.retain(|topic| can_describe(topic));
        }
    }
}

#[cfg(test)]
mod advice_tests;
#[cfg(test)]
pub(crate) mod assessment_tests;
#[cfg(test)]
mod broker_tests;
#[cfg(test)]
mod cause_tests;
#[cfg(test)]
mod tests;
