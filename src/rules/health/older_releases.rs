//! The problems that controllers of older releases cannot judge.

use super::ClusterHealth;
use super::operation_problems::policy_problems;
use super::problem_kinds::ProblemKind::*;
use super::remedy_actions::RemedyAction::*;
use crate::ids::BrokerId;
use crate::rules::ReadContext;
use crate::rules::policy::TopicPolicy;

impl ClusterHealth {
    /// Adds the problems of the topic policy, unless the list has them. A leader of an older release does not know them.
    pub fn add_policy_problems(&mut self, view: &ReadContext<'_>, policy: &TopicPolicy) {
        for diagnosis in policy_problems(view, policy).into_iter().flatten() {
            if self.problem(diagnosis.kind).is_none() {
                self.problems.push(diagnosis.finish().0);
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
        let problems =
            problems.into_iter().flatten().map(|it| it.finish().0).filter(|it| it.count > 0);
        let node_id = leader.map_or(-1, |leader| leader.0);
        Self { node_id, problems: problems.collect(), ..Self::default() }
    }
}
