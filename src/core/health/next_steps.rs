//! The remedies of all problems as one short list, which `yakt status` and the console show.
//!
//! The list follows from the remedies alone, so it also exists for a leader of another release.

use std::collections::BTreeSet;

use serde::Serialize;
use utoipa::ToSchema;

use super::remedies::AdvisedRemedy;
use super::remedy_actions::RemedyAction;
use crate::base::ids::BrokerId;

/// One step of the repair.
#[derive(Debug, Serialize, ToSchema)]
pub struct RepairStep {
    /// The names of the problems that need it.
    pub problems: Vec<String>,
    /// What to do. A fallback has only its name here.
    pub text: String,
    /// The command in the text, if it has one.
    pub command: Option<String>,
    /// Whether it applies only under the condition in the text of its remedy.
    pub is_fallback: bool,
    /// What it can lose; null if it loses nothing.
    pub can_lose: Option<String>,
}

/// Each step once, in the order of the remedies.
pub fn next_steps(remedies: &[AdvisedRemedy]) -> Vec<RepairStep> {
    let mut groups: Vec<Vec<&AdvisedRemedy>> = Vec::new();
    let is_needed = |remedy: &&AdvisedRemedy| {
        let only_refers_to_other_step = remedy.action == RemedyAction::RepairCause.name();
        // One problem can have as a step what another one allows only as a last resort.
        let is_fallback_elsewhere = !remedy.is_fallback
            && remedies.iter().any(|other| {
                other.is_fallback
                    && other.action == remedy.action
                    && other.targets == remedy.targets
            });
        !only_refers_to_other_step && !is_fallback_elsewhere
    };
    for remedy in remedies.iter().filter(is_needed) {
        match groups.iter_mut().find(|group| is_same_step(group[0], remedy)) {
            Some(group) => group.push(remedy),
            None => groups.push(vec![remedy]),
        }
    }
    groups.iter().map(|group| merge_remedies(group)).collect()
}

fn is_same_step(first: &AdvisedRemedy, second: &AdvisedRemedy) -> bool {
    (&first.action, first.is_fallback) == (&second.action, second.is_fallback)
        && (first.is_fallback
            || action_with_known_text(first).is_some()
            || first.text == second.text)
}

/// The action of a remedy whose text depends only on its targets.
fn action_with_known_text(remedy: &AdvisedRemedy) -> Option<RemedyAction> {
    RemedyAction::from_name(&remedy.action).filter(|action| !action.row().text.contains("{detail}"))
}

fn merge_remedies(group: &[&AdvisedRemedy]) -> RepairStep {
    let first = group[0];
    let merged = if first.is_fallback {
        AdvisedRemedy { text: first.action.replace('_', " "), command: None, ..first.clone() }
    } else if let Some(action) = action_with_known_text(first) {
        let row = action.row();
        let remedy = action.with_detail(merge_targets(group), "");
        remedy.to_advice_with_text(&first.problem, row.step.unwrap_or(row.text))
    } else {
        first.clone()
    };
    let AdvisedRemedy { text, command, is_fallback, can_lose, .. } = merged;
    let problems = group.iter().map(|remedy| remedy.problem.clone()).collect();
    RepairStep { problems, text, command, is_fallback, can_lose }
}

/// A remedy without targets concerns all nodes, so it includes the others.
fn merge_targets(group: &[&AdvisedRemedy]) -> BTreeSet<BrokerId> {
    if group.iter().any(|remedy| remedy.targets.is_empty()) {
        return BTreeSet::new();
    }
    group.iter().flat_map(|remedy| &remedy.targets).copied().map(BrokerId).collect()
}
