//! The functions of released versions that build a list of problems in steps. They use the diagnoses of `assessment.rs`.
//!
//! YAKt itself needs two of them, for controllers that are too old to judge these problems.

use std::collections::BTreeMap;

use super::assessment::{diagnose, summarize};
use super::broker_problems::BrokerProblems;
use super::controller_problems::{ControllerProblems, unreachable_leader};
use super::diagnosis::Diagnosis;
use super::operation_problems::{blocked_moves, moves_line, policy_problems};
use super::partition_problems::failed_log_dirs;
use super::problem_kinds::ProblemKind::*;
use super::remedy_actions::RemedyAction::*;
use super::{ClusterCondition, ClusterHealth, HealthEvidence, HealthProblem};
use crate::ids::BrokerId;
use crate::rules::ReadContext;
use crate::rules::moves::report::MovesReport;
use crate::rules::moves::summary::OperationKind;
use crate::rules::policy::TopicPolicy;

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

    /// Adds the problems of the topic policy, unless the list has them. A leader of an older release does not know them.
    pub fn add_policy_problems(&mut self, view: &ReadContext<'_>, policy: &TopicPolicy) {
        for diagnosis in policy_problems(view, policy).into_iter().flatten() {
            if self.problem(diagnosis.kind).is_none() {
                self.problems.push(to_problem(diagnosis));
            }
        }
    }

    /// What follows from the numbers that controllers of older releases report. `leader` is `None` if there is none.
    pub fn of_counts(
        leader: Option<BrokerId>,
        offline_partitions: usize,
        under_replicated_partitions: usize,
        fenced_brokers: Vec<BrokerId>,
        lagging_controllers: Vec<BrokerId>,
    ) -> Self {
        let problems = [
            NoLeader.when(leader.is_none()).map(|it| it.advise(CheckControllers)),
            Some(OfflinePartitions.of(offline_partitions, []).advise(CheckBrokers)),
            Some(
                UnderReplicatedPartitions.of(under_replicated_partitions, []).advise(CheckBrokers),
            ),
            FencedBrokers.with_actions_at(&fenced_brokers, &[CheckBrokers]),
            LaggingControllers.with_actions_at(&lagging_controllers, &[CheckControllers]),
        ];
        let problems = problems.into_iter().flatten().map(to_problem).filter(|it| it.count > 0);
        let node_id = leader.map_or(-1, |leader| leader.0);
        Self { node_id, problems: problems.collect(), ..Self::default() }
    }
}
