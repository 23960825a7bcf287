//! `yakt policy`: shows and changes the rules for topics, and protects topics by name.

use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};
use clap::Args;

use super::cluster_args::ClusterArgs;
use super::stdout_lines::{MultilineError, escape_strings};
use super::{block_on, print_line, print_to_stderr};
use crate::admin::maintenance;
use yakt_core::api::yakt_only::{PolicyAction, PolicyRequest};
use yakt_core::base::files::read_bounded;
use yakt_core::base::text::normalization::trim;
use yakt_core::base::text::phrases::count_text;
use yakt_core::rules::policy::report::{LISTED_MAX, PolicyListing, PolicyReport, ProtectedTopic};
use yakt_core::rules::policy::{PolicyMode, file};

/// Most violations and topics that are listed without `--all`.
const SHOWN_MAX: usize = 20;

#[derive(Debug, Args)]
pub(super) struct PolicyArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    choice: PolicyChoice,
    /// Make the change. Without this option, --file, --clear and --unprotect only show it.
    #[arg(short, long)]
    yes: bool,
    /// List up to 10,000 violations and topics instead of 20.
    #[arg(long)]
    all: bool,
    /// Print JSON, as GET /v1/policy returns it.
    #[arg(long, conflicts_with = "export")]
    json: bool,
}

#[derive(Debug, Args)]
#[group(multiple = false)]
struct PolicyChoice {
    /// Replace all rules by those of this properties file.
    #[arg(long, value_name = "RULES")]
    file: Option<PathBuf>,
    /// Delete all rules. Topics that are protected by name stay protected.
    #[arg(long)]
    clear: bool,
    /// Print the rules as a file for --file.
    #[arg(long)]
    export: bool,
    /// Protect these topics by name, at once: their deletion and a lower retention are refused.
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',')]
    protect: Vec<String>,
    /// End the protection by name of these topics.
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',')]
    unprotect: Vec<String>,
}

pub(super) fn run_policy(args: &PolicyArgs) -> anyhow::Result<()> {
    let names = |topics: &[String]| topics.iter().map(|topic| trim(topic).to_owned()).collect();
    let action = match &args.choice {
        PolicyChoice { file: Some(path), .. } => PolicyAction::Replace(read_policy_file(path)?),
        PolicyChoice { clear: true, .. } => PolicyAction::Clear,
        PolicyChoice { protect, .. } if !protect.is_empty() => {
            PolicyAction::Protect(names(protect))
        }
        PolicyChoice { unprotect, .. } if !unprotect.is_empty() => {
            PolicyAction::Unprotect(names(unprotect))
        }
        PolicyChoice { .. } => PolicyAction::Show,
    };
    ensure!(
        !args.yes || action != PolicyAction::Show,
        "--yes requires --file, --clear or --unprotect"
    );
    let is_dry_run = !args.yes && !matches!(action, PolicyAction::Protect(_));
    // Whether a rule still protects an unprotected topic is read from the list of protected topics.
    let is_long = args.all || args.json || matches!(action, PolicyAction::Unprotect(_));
    let listing = PolicyListing {
        limit: if is_long { LISTED_MAX } else { SHOWN_MAX },
        ..PolicyListing::default()
    };
    let request = PolicyRequest { action: action.clone(), is_dry_run, listing: Some(listing) };
    let report =
        block_on(maintenance::change_policy(&args.cluster.bootstrap_controllers()?, request))??;
    if args.json {
        return print_line(&serde_json::to_string_pretty(&report)?);
    }
    let file = report.file.trim_end();
    let report = escape_strings(&report)?;
    let text = match &action {
        PolicyAction::Show if args.choice.export => file.to_owned(),
        PolicyAction::Protect(topics) => topics
            .iter()
            .map(|topic| format!("Topic {topic} is protected."))
            .collect::<Vec<_>>()
            .join("\n"),
        PolicyAction::Unprotect(topics) => format_unprotected(topics, &report, is_dry_run),
        PolicyAction::Replace(_) | PolicyAction::Clear => format_change(&report, is_dry_run),
        PolicyAction::Show | PolicyAction::Restore(_) => format_state(&report),
    };
    if !text.is_empty() {
        print_line(&text)?;
    }
    report.warnings.iter().for_each(|warning| print_to_stderr(&format!("Warning: {warning}")));
    Ok(())
}

/// Reads and checks a file of rules, so that its errors are found without a cluster, and name the file.
fn read_policy_file(path: &Path) -> anyhow::Result<String> {
    let bytes = read_bounded(path, file::FILE_BYTES_MAX)
        .with_context(|| format!("cannot read {}", path.display()))?;
    let check_result = file::decode(&bytes).and_then(|text| file::parse(&text).map(|_| text));
    check_result.map_err(|errors| {
        anyhow!(MultilineError(format!(
            "{} is invalid, and nothing was changed:\n{errors}",
            path.display()
        )))
    })
}

fn format_state(report: &PolicyReport) -> String {
    let mut sections = vec![format_rules(report, true)];
    sections.extend((!report.rules.is_empty()).then(|| format_violations(report)));
    let protected_lines = report
        .protected
        .iter()
        .map(|topic| format!("{} ({})", topic.topic, format_protection_sources(topic)));
    sections.push(format_list("Protected topics", report.protected_count, protected_lines));
    sections.join("\n\n")
}

fn format_change(report: &PolicyReport, is_dry_run: bool) -> String {
    let mut lines = Vec::new();
    for change in &report.changes {
        lines.extend(change.before.as_ref().map(|value| format!("- {}={value}", change.key)));
        lines.extend(change.after.as_ref().map(|value| format!("+ {}={value}", change.key)));
    }
    let mut sections = Vec::from_iter((!lines.is_empty()).then(|| lines.join("\n")));
    sections.push(format_rules(report, false));
    sections.extend((!report.rules.is_empty()).then(|| format_violations(report)));
    if report.unprotected_count > 0 {
        let topics = report.unprotected.iter().cloned();
        sections.push(format_list(
            "Topics that lose their protection",
            report.unprotected_count,
            topics,
        ));
    }
    let result = match (report.changes.is_empty(), is_dry_run) {
        (true, _) => "The cluster has these rules already.",
        (false, true) => "Nothing was changed. With --yes, the rules are replaced.",
        (false, false) => "The rules are replaced.",
    };
    sections.push(result.to_owned());
    sections.join("\n\n")
}

fn format_unprotected(topics: &[String], report: &PolicyReport, is_dry_run: bool) -> String {
    let line = |topic: &String| match report
        .protected
        .iter()
        .find(|protected_topic| protected_topic.topic == *topic)
    {
        Some(protected_topic) => format!(
            "Topic {topic} stays protected ({}).",
            format_protection_sources(protected_topic)
        ),
        None if is_dry_run => format!("Topic {topic} would not be protected."),
        None => format!("Topic {topic} is not protected."),
    };
    let mut lines: Vec<_> = topics.iter().map(line).collect();
    lines.extend(
        is_dry_run
            .then(|| "Nothing was changed. With --yes, the protection by name ends.".to_owned()),
    );
    lines.join("\n")
}

fn format_rules(report: &PolicyReport, with_fields: bool) -> String {
    let mut lines = Vec::new();
    for rule in &report.rules {
        let topics = count_text(rule.topic_count, "topic");
        let violations = count_text(rule.violation_count, "violation");
        lines.push(format!("Rule {} ({}): {topics}, {violations}", rule.name, rule.mode.name()));
        let fields = rule.fields.iter().filter(|_| with_fields);
        lines.extend(fields.map(|(field, value)| format!("  {field}={value}")));
    }
    if lines.is_empty() { "Rules: none".to_owned() } else { lines.join("\n") }
}

fn format_violations(report: &PolicyReport) -> String {
    let lines = report.violations.iter().map(|violation| {
        let marks = [(violation.is_new, " (new)"), (violation.mode == PolicyMode::Warn, " (warn)")];
        let marks: String =
            marks.into_iter().filter_map(|(is_set, mark)| is_set.then_some(mark)).collect();
        format!("{}{marks}", violation.message)
    });
    format_list("Violations by existing topics", report.violation_count, lines)
}

fn format_list(
    title: &str,
    count: usize,
    entries: impl ExactSizeIterator<Item = String>,
) -> String {
    if count == 0 {
        return format!("{title}: none");
    }
    let omitted_note = match (count.saturating_sub(entries.len()), entries.len()) {
        (0, _) => None,
        (omitted_count, LISTED_MAX) => {
            Some(format!("and {omitted_count} more: GET /v1/policy lists them in pages"))
        }
        (omitted_count, _) => Some(format!("and {omitted_count} more: use --all")),
    };
    let lines: String = entries.chain(omitted_note).map(|line| format!("\n  {line}")).collect();
    format!("{title}: {count}{lines}")
}

fn format_protection_sources(topic: &ProtectedTopic) -> String {
    let by_name = topic.by_name.then(|| "by name".to_owned());
    let sources =
        by_name.into_iter().chain(topic.rules.iter().map(|rule| format!("by rule {rule}")));
    sources.collect::<Vec<_>>().join(", ")
}
