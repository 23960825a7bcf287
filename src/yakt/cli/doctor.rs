//! `yakt doctor`: finds configuration errors before the start.

use std::process::ExitCode;

use super::{NodeFile, block_on, environment_variables, load_settings, print_line};
use crate::admin::inspect::{self, Finding, Severity};
use yakt_core::settings::describe_controller;

/// Prints the findings, errors first. The exit status is 1 if there are errors.
pub(super) fn run_doctor(file: &NodeFile) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(
        file.path().is_some()
            || environment_variables().any(|(name, _)| describe_controller([&*name])),
        "no environment variable configures a controller: name its properties file"
    );
    let settings = load_settings(file.path(), &[])?;
    let (text, is_valid) = format_findings(block_on(inspect::examine(&settings, file.path()))?);
    print_line(&text)?;
    Ok(if is_valid { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn format_findings(mut findings: Vec<Finding>) -> (String, bool) {
    let rank = |finding: &Finding| match finding.severity {
        Severity::Error => 0,
        Severity::Warning => 1,
        Severity::Passed => 2,
    };
    let label = |severity| match severity {
        Severity::Error => "ERROR",
        Severity::Warning => "WARN ",
        Severity::Passed => "OK   ",
    };
    findings.sort_by_key(rank);
    let line = |finding: &Finding| {
        format!("{}  {}: {}\n", label(finding.severity), finding.about, finding.text)
    };
    let text: String = findings.iter().map(line).collect();
    let count = |severity| findings.iter().filter(|finding| finding.severity == severity).count();
    let error_count = count(Severity::Error);
    let warning_count = count(Severity::Warning);
    let summary = match (error_count, warning_count) {
        (0, 0) => "Configuration OK.".to_owned(),
        (0, warning_count) => format!("Configuration OK. Warnings: {warning_count}."),
        (error_count, _) => format!("Configuration errors: {error_count}."),
    };
    let has_quorum_warning = findings.iter().any(|finding| finding.about == "quorum");
    let reminder = if has_quorum_warning { " The running quorum needs attention." } else { "" };
    (text + &summary + reminder, error_count == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_listed_first() {
        let finding =
            |severity, text: &str| Finding { severity, about: "port", text: text.to_owned() };
        let mut findings = vec![finding(Severity::Passed, "a"), finding(Severity::Warning, "b")];
        let (text, is_valid) = format_findings(findings.clone());
        assert!(
            is_valid
                && text
                    .starts_with("WARN   port: b\nOK     port: a\nConfiguration OK. Warnings: 1."),
            "{text}"
        );
        findings.push(finding(Severity::Error, "c"));
        let (text, is_valid) = format_findings(findings);
        assert!(!is_valid && text.starts_with("ERROR  port: c\n"), "{text}");
        assert!(format_findings(Vec::new()).1);
    }
}
