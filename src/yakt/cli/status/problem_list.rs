//! The lines of the status about its problems: short with one list of steps, or with all details.
//!
//! All text is escaped, because it can come from any release.

use yakt_core::base::text::escaping::escape_line;
use yakt_core::health::{HealthAssessment, HealthProblem, RepairStep, causes_first, next_steps};

/// The short form names further objects of a problem only within this length.
const NAMES_BYTES_MAX: usize = 28;
const MANUAL_LOCATION: &str = "The packages install docs/ in /usr/share/doc/yakt.";

pub(super) fn format_problems_and_steps(health: &HealthAssessment) -> Vec<String> {
    let mut lines = Vec::new();
    for problem in causes_first(&health.problems, &health.remedies) {
        lines.push(format_title(problem, &first_names(problem)));
        // A problem without a remedy has its advice in the hint.
        if health.remedies.iter().all(|remedy| remedy.problem != problem.name) {
            lines.push(format_detail(&problem.hint));
        }
        lines.extend(health.causes.get(&*problem.name).map(|cause| format_detail(cause)));
    }

    let (fallbacks, steps): (Vec<_>, Vec<_>) =
        next_steps(&health.remedies).into_iter().partition(|step| step.is_fallback);
    lines.extend((!steps.is_empty()).then(|| "Next steps".to_owned()));
    lines.extend(
        (1..).zip(&steps).map(|(number, step)| format!("{number:3}. {}", escape_line(&step.text))),
    );
    lines.extend(format_fallbacks(&fallbacks));
    with_manual_location(lines)
}

pub(super) fn format_problems_with_hints(health: &HealthAssessment) -> Vec<String> {
    let mut lines = Vec::new();
    for problem in causes_first(&health.problems, &health.remedies) {
        let mut names = problem.objects.join(", ");
        if (1..problem.count).contains(&problem.objects.len()) {
            names += &format!(" and {} more", problem.count - problem.objects.len());
        }
        lines.extend([format_title(problem, &names), format_detail(&problem.hint)]);
    }
    with_manual_location(lines)
}

fn format_title(problem: &HealthProblem, names: &str) -> String {
    let separator = if names.is_empty() { "" } else { ": " };
    let title = format!("  {:8}  {}{separator}{names}", problem.severity.name(), problem.summary);
    escape_line(&title).into_owned()
}

fn format_detail(text: &str) -> String {
    format!("            {}", escape_line(text))
}

/// The summary has the number of the objects.
fn first_names(HealthProblem { objects, count, .. }: &HealthProblem) -> String {
    let fits =
        |length: &usize| *length == 1 || objects[..*length].join(", ").len() <= NAMES_BYTES_MAX;
    match (1..=objects.len()).take_while(fits).last() {
        Some(length) if length < *count => objects[..length].join(", ") + "…",
        _ => objects.join(", "),
    }
}

fn format_fallbacks(fallbacks: &[RepairStep]) -> Option<String> {
    let names: Vec<_> = fallbacks.iter().map(|step| escape_line(&step.text)).collect();
    let can_lose = fallbacks.iter().any(|step| step.can_lose.is_some());
    let risk = if can_lose { "can lose data; " } else { "" };
    (!names.is_empty()).then(|| format!("Fallbacks   {} ({risk}see --verbose)", names.join(", ")))
}

fn with_manual_location(mut lines: Vec<String>) -> Vec<String> {
    if lines.iter().any(|line| line.contains(" docs/")) {
        lines.push(MANUAL_LOCATION.to_owned());
    }
    lines
}
