//! A controller that keeps away from the addresses in its log (`quorum/peers/former_addresses.rs`).
//!
//! Only that controller knows the cause. Its leader sees a voter that is down, so a command that has asked both corrects the
//! leader's advice.

use std::collections::BTreeMap;

use super::HealthProblem;
use super::diagnosis::Diagnosis;
use super::problem_kinds::ProblemKind;
use super::remedies::{AdvisedRemedy, fill_template};
use super::remedy_actions::RemedyAction;
use crate::base::ids::BrokerId;
use crate::base::text::phrases::first_few;

/// Adds the cause and the remedy for controller `id`, whose log has other voters at these former addresses.
pub(super) fn explain(
    problem: Diagnosis,
    id: BrokerId,
    former_addresses: &BTreeMap<BrokerId, String>,
) -> Diagnosis {
    if former_addresses.is_empty() {
        return problem;
    }
    let entries = former_addresses.iter().map(|(id, address)| format!("{}@{address}", id.0));
    let remedy = RemedyAction::CorrectMovedController.with_detail([id], &first_few(entries));
    problem.state([cause(id)]).advise(remedy)
}

fn cause(id: BrokerId) -> String {
    let template = "{Controller} runs, but keeps away from the addresses in its metadata log, because its file has none of them.";
    fill_template(template, &[id])
}

/// Replaces what a leader advises for a voter that has given these `own_remedies`, if that voter has moved.
pub fn correct_advice_for_moved_controller(
    own_remedies: &[AdvisedRemedy],
    problems: &mut [HealthProblem],
    remedies: &mut Vec<AdvisedRemedy>,
    causes: &mut BTreeMap<String, String>,
) {
    let (name, action) =
        (ProblemKind::OfflineControllers.name(), RemedyAction::CorrectMovedController.name());
    let Some(own_remedy) = own_remedies.iter().find(|it| it.action == action) else { return };
    let [id] = own_remedy.targets[..] else { return };
    let is_outdated = |it: &AdvisedRemedy| it.problem == name && it.targets.contains(&id);
    let Some(problem) = problems.iter_mut().find(|it| it.name == name) else { return };
    let Some(place) = remedies.iter().position(is_outdated) else { return };

    let for_other_voters = |remedy: AdvisedRemedy| {
        if !is_outdated(&remedy) {
            return Some(remedy);
        }
        let others = remedy.targets.iter().filter(|it| **it != id).map(|it| BrokerId(*it));
        Some(RemedyAction::from_name(&remedy.action)?.at(others)?.to_advice(name))
    };
    *remedies = remedies.drain(..).filter_map(for_other_voters).collect();
    remedies.insert(place, AdvisedRemedy { problem: name.to_owned(), ..own_remedy.clone() });

    let cause = cause(BrokerId(id));
    let texts = remedies.iter().filter(|it| it.problem == name).map(|it| it.text.as_str());
    problem.hint = texts.fold(cause.clone(), |hint, text| hint + " " + text).into();
    causes.insert(name.to_owned(), cause);
}
