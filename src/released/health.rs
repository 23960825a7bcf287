//! The functions of released versions that build a list of problems in steps. They use the private diagnoses of the
//! health, so `rules/health.rs` declares this module.

use std::collections::BTreeMap;

use super::assessment::{diagnose, summarize};
use super::broker_problems::BrokerProblems;
use super::controller_problems::{ControllerProblems, unreachable_leader};
use super::diagnosis::Diagnosis;
use super::operation_problems::{blocked_moves, moves_line};
use super::partition_problems::failed_log_dirs;
use super::problem_kinds::ProblemKind::*;
use super::{ClusterCondition, ClusterHealth, HealthEvidence, HealthProblem};
use crate::ids::BrokerId;
use crate::rules::moves::report::MovesReport;
use crate::rules::moves::summary::OperationKind;

/// The problems that this condition shows. It has no heartbeats and no reports, so an empty list does not prove health.
pub fn evaluate(cluster: &ClusterCondition<'_>) -> ClusterHealth {
    list_problems(&HealthEvidence::of(cluster, None))
}

pub(super) fn list_problems(evidence: &HealthEvidence<'_>) -> ClusterHealth {
    let diagnoses =
        diagnose(evidence, &ControllerProblems::new(evidence), &BrokerProblems::new(evidence));
    summarize(evidence, diagnoses).0
}

fn to_problem(diagnosis: Diagnosis) -> HealthProblem {
    diagnosis.finish().0
}

impl ClusterHealth {
    /// Adds the problem that this node cannot reach the leader.
    pub fn add_unreachable_leader(&mut self) {
        self.problems.retain(|problem| problem.name != UnconfirmedControllers.name());
        self.problems.insert(0, to_problem(unreachable_leader(None)));
    }

    /// Names failed log directories by these paths.
    pub fn add_log_dir_paths(&mut self, paths: &BTreeMap<BrokerId, Vec<String>>) {
        let listed = self.problems.iter_mut().find(|it| it.name == FailedLogDirs.name());
        if let Some((listed, diagnosis)) = listed.zip(failed_log_dirs(&self.failed_dirs, paths)) {
            listed.hint = to_problem(diagnosis).hint;
        }
    }

    /// Adds the state of the controller's moves. It names no topic, because not every caller may see them.
    pub fn add_move_problems(&mut self, report: &MovesReport, operations: &[OperationKind]) {
        self.moves = moves_line(report, operations);
        self.problems.extend(blocked_moves(report, operations).map(to_problem));
    }
}
