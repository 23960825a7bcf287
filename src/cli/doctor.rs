//! `yakt doctor`: finds configuration errors before the start.

use std::process::ExitCode;

use super::{NodeFile, load, print_line, wait_for};
use crate::node::{self, Finding, Severity};

/// Prints the findings, errors first. The exit status is 1 if there are errors.
pub(super) fn doctor(file: &NodeFile) -> anyhow::Result<ExitCode> {
    let settings = load(file.path(), &[])?;
    let (text, works) = format_findings(wait_for(node::examine(&settings, file.path()))?);
    print_line(&text)?;
    Ok(if works { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn format_findings(mut findings: Vec<Finding>) -> (String, bool) {
    let (rank, word) = (
        |it: &Finding| match it.severity {
            Severity::Error => 0,
            Severity::Warning => 1,
            Severity::Passed => 2,
        },
        |severity| match severity {
            Severity::Error => "ERROR",
            Severity::Warning => "WARN ",
            Severity::Passed => "OK   ",
        },
    );
    findings.sort_by_key(rank);
    let line = |it: &Finding| format!("{}  {}: {}\n", word(it.severity), it.about, it.text);
    let text: String = findings.iter().map(line).collect();
    let count = |wanted| findings.iter().filter(|it| it.severity == wanted).count();
    let (wrong, warning_count) = (count(Severity::Error), count(Severity::Warning));
    let sum = match (wrong, warning_count) {
        (0, 0) => "Configuration OK.".to_owned(),
        (0, warning_count) => format!("Configuration OK. Warnings: {warning_count}."),
        (wrong, _) => format!("Configuration errors: {wrong}."),
    };
    (text + &sum, wrong == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_will_not_work_comes_first() {
        let finding =
            |severity, text: &str| Finding { severity, about: "port", text: text.to_owned() };
        let mut findings = vec![finding(Severity::Passed, "a"), finding(Severity::Warning, "b")];
        let (text, works) = format_findings(findings.clone());
        assert!(
            works
                && text
                    .starts_with("WARN   port: b\nOK     port: a\nConfiguration OK. Warnings: 1."),
            "{text}"
        );
        findings.push(finding(Severity::Error, "c"));
        let (text, works) = format_findings(findings);
        assert!(!works && text.starts_with("ERROR  port: c\n"), "{text}");
        assert!(format_findings(Vec::new()).1);
    }
}
