//! The problems of what operators have requested: demotions, moves, topic policies, and configurations that block an upgrade.

use std::collections::BTreeSet;

use super::diagnosis::Diagnosis;
use super::evidence::HealthEvidence;
use super::problem_kinds::ProblemKind::*;
use super::remedy_actions::RemedyAction::*;
use crate::base::text::phrases::count_text;
use crate::moves::report::{MoveState, MovesReport};
use crate::moves::summary::OperationKind;
use crate::rules::ReadContext;
use crate::rules::brokers::kafka_3_9;
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::policy::TopicPolicy;

pub(super) fn diagnose(evidence: &HealthEvidence<'_>) -> Vec<Option<Diagnosis>> {
    let view = &evidence.view;
    let mut problems = vec![
        DemotedBrokers
            .with_actions_at(&Demotions::of(view.image).demoted_brokers(), &[EndDemotion]),
        evidence.moves.and_then(|(report, operations)| blocked_moves(report, operations)),
    ];
    if view.image.features().handed_over_by().is_none() {
        let topics = kafka_3_9::topics_blocking_upgrade(view.image);
        problems.push(TopicsBlockUpgrade.of_names(topics).map(|it| it.advise(RaiseSegmentBytes)));
    }
    problems.push(evidence.policy.and_then(|policy| unreadable_rules(view, policy)));
    problems
}

fn blocked_moves(report: &MovesReport, operations: &[OperationKind]) -> Option<Diagnosis> {
    let problem = BlockedMoves.of_names(operations.iter().map(|it| it.generic_name()))?;
    (report.state == MoveState::Blocked).then(|| problem.advise(ShowMoves))
}

/// The state of the moves. It names no topic, because not every caller may see them.
pub(super) fn moves_line(report: &MovesReport, operations: &[OperationKind]) -> Option<String> {
    let names: Vec<_> = operations.iter().map(|operation| operation.generic_name()).collect();
    match report.state {
        MoveState::Empty => {
            Some("the decommissioned brokers are empty, and can be stopped".to_owned())
        }
        MoveState::Idle => None,
        _ if names.is_empty() => None,
        state => Some(format!(
            "{}: {}, {} left",
            names.join(", "),
            state.name(),
            count_text(report.partitions_left, "partition")
        )),
    }
}

fn unreadable_rules(view: &ReadContext<'_>, policy: &TopicPolicy) -> Option<Diagnosis> {
    if view.image.features().handed_over_by().is_some() {
        return None;
    }
    let rules = policy.unreadable.iter().map(|(key, _)| key.split('.').next().unwrap_or_default());
    UnreadablePolicy.of_names(BTreeSet::from_iter(rules)).map(|it| it.advise(CorrectPolicy))
}
