//! A problem while it is derived: its kind, what the evidence shows, and its remedies.

use super::problem_kinds::ProblemKind;
use super::remedies::{AdvisedRemedy, Remedy};
use super::remedy_actions::RemedyAction;
use super::{HealthProblem, NAMED_MAX};
use crate::base::ids::BrokerId;
use crate::base::text::escaping::escape_line;

/// A cause gets a further fact only while it fits on one line of the status, in 80 columns.
const CAUSE_BYTES_MAX: usize = 68;

pub(super) struct Diagnosis {
    pub(super) kind: ProblemKind,
    /// Its hint has only the facts so far.
    problem: HealthProblem,
    /// The facts that the short status can show, the most important one first.
    main_facts: Vec<String>,
    remedies: Vec<Remedy>,
}

/// The text with the singular or the plural of each `{singular|plural}`.
fn inflect(text: &str, count: usize) -> String {
    let parts = text.split(['{', '}']).map(|part| match part.split_once('|') {
        Some((singular, _)) if count == 1 => singular,
        Some((_, plural)) => plural,
        None => part,
    });
    parts.collect()
}

impl ProblemKind {
    /// A problem of so many objects, of which these are the first. It is not a problem if the count is 0.
    pub(super) fn of(self, count: usize, objects: impl IntoIterator<Item = String>) -> Diagnosis {
        let row = self.row();
        let subject = match count {
            1 => format!("1 {} is", row.object_type),
            _ => format!("{count} {}s are", row.object_type),
        };
        let problem = HealthProblem {
            name: row.name.into(),
            severity: row.severity,
            count,
            summary: inflect(&row.summary.replace("{n}", &subject), count),
            hint: inflect(row.effect, count).into(),
            object_type: row.object_type.into(),
            objects: objects.into_iter().take(NAMED_MAX).collect(),
        };
        Diagnosis { kind: self, problem, main_facts: Vec::new(), remedies: Vec::new() }
    }

    /// A problem of the whole cluster; `None` unless it exists.
    pub(super) fn when(self, exists: bool) -> Option<Diagnosis> {
        exists.then(|| self.of(1, []))
    }

    /// `None` without names.
    pub(super) fn of_names(
        self,
        names: impl IntoIterator<Item = impl ToString>,
    ) -> Option<Diagnosis> {
        let names: Vec<_> = names.into_iter().map(|name| name.to_string()).collect();
        (!names.is_empty()).then(|| self.of(names.len(), names))
    }

    pub(super) fn of_nodes(self, ids: impl IntoIterator<Item = BrokerId>) -> Option<Diagnosis> {
        self.of_names(ids.into_iter().map(|id| id.0))
    }

    /// Works like `of_names`, with these actions at all of the nodes.
    pub(super) fn with_actions_at(
        self,
        ids: &[BrokerId],
        actions: &[RemedyAction],
    ) -> Option<Diagnosis> {
        let remedies = actions.iter().filter_map(|action| action.at(ids.to_vec()));
        Some(self.of_nodes(ids.to_vec())?.advise_all(remedies))
    }
}

impl Diagnosis {
    /// Adds sentences about the evidence. They are escaped here, because any of them can quote a client.
    pub(super) fn state(mut self, facts: impl IntoIterator<Item = String>) -> Self {
        let facts = Vec::from_iter(facts);
        self.main_facts.extend(facts.iter().map(|fact| escape_line(fact).into_owned()));
        self.state_details(facts)
    }

    /// Adds sentences that only the hint has.
    pub(super) fn state_details(mut self, facts: impl IntoIterator<Item = String>) -> Self {
        for fact in facts {
            let hint = self.problem.hint.to_mut();
            hint.extend((!hint.is_empty()).then_some(' '));
            hint.push_str(&escape_line(&fact));
        }
        self
    }

    pub(super) fn advise(self, remedy: impl Into<Option<Remedy>>) -> Self {
        self.advise_all(remedy.into())
    }

    pub(super) fn advise_all(mut self, remedies: impl IntoIterator<Item = Remedy>) -> Self {
        self.remedies.extend(remedies);
        self
    }

    /// Changes the name or the summary, where the evidence has a more exact one.
    pub(super) fn edit(mut self, edit: impl FnOnce(&mut HealthProblem)) -> Self {
        edit(&mut self.problem);
        self
    }

    /// The name of the problem and its first facts; `None` without any.
    pub(super) fn name_and_cause(&self) -> Option<(String, String)> {
        let (first_fact, other_facts) = self.main_facts.split_first()?;
        let mut cause = first_fact.clone();
        for fact in other_facts {
            if cause.len() + fact.len() >= CAUSE_BYTES_MAX {
                break;
            }
            cause = format!("{cause} {fact}");
        }
        Some((self.problem.name.to_string(), cause))
    }

    /// The problem with its whole hint, and its remedies. Fallbacks come last.
    pub(super) fn finish(self) -> (HealthProblem, Vec<AdvisedRemedy>) {
        let mut remedies: Vec<_> =
            self.remedies.iter().map(|it| it.to_advice(&self.problem.name)).collect();
        remedies.sort_by_key(|remedy| remedy.is_fallback);
        debug_assert!(
            remedies.first().is_some_and(|it| !it.is_fallback && it.can_lose.is_none()),
            "{:?} needs a harmless remedy",
            self.kind
        );
        (self.state_details(remedies.iter().map(|remedy| remedy.text.clone())).problem, remedies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verbs_and_pronouns_agree_with_the_count() {
        let text = |count| {
            let problem = ProblemKind::BrokersWithoutMetadata.of(count, []).problem;
            format!("{}. {}", problem.summary, problem.hint)
        };
        assert_eq!(
            [text(1), text(3)],
            [
                "1 broker is alive, but does not read the metadata log. \
                 It serves outdated metadata, and does not know new topics or leaders.",
                "3 brokers are alive, but do not read the metadata log. \
                 They serve outdated metadata, and do not know new topics or leaders."
            ]
        );
    }
}
