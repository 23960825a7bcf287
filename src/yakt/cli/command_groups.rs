//! The list of commands in `yakt --help`, grouped by task. clap has headings for options only.

use std::fmt::Write as _;

use clap::Command;

/// The headings, with their commands in the order of the list.
const GROUPS: &[(&str, &[&str])] = &[
    ("Set up and start", &["run", "doctor", "format", "random-uuid", "info", "token"]),
    ("Health and history", &["status", "observe", "tail", "diff", "dump", "grafana", "report"]),
    ("Topic policies", &["policy"]),
    ("Broker maintenance", &["can-stop", "demote"]),
    ("Voters", &["add-controller", "remove-controller"]),
    ("Partition moves", &["decommission", "rebalance", "replication-factor", "moves"]),
    (
        "Backup and recovery",
        &["backup", "restore", "elect", "strays", "recover", "let-go", "accept-loss"],
    ),
    (
        "Migration",
        &["take-over", "hand-back", "migrate-in-place", "split", "broker-only", "export"],
    ),
    ("Other", &["completions", "manual", "licenses", "version"]),
];

const TEMPLATE: &str =
    "{about-with-newline}\n{usage-heading} {usage}{after-help}\n\nOptions:\n{options}";

/// Makes the grouped list the help of this parser.
pub(super) fn with_grouped_help(command: Command) -> Command {
    let list = format_command_list(&command);
    command.help_template(TEMPLATE).after_help(list)
}

fn format_command_list(root: &Command) -> String {
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut text = String::new();
    for (heading, names) in GROUPS {
        let commands: Vec<_> = names.iter().filter_map(|name| root.find_subcommand(name)).collect();
        if commands.is_empty() {
            continue;
        }
        writeln!(text, "{heading}:").expect("a String takes everything");
        for command in commands {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            writeln!(text, "  {:width$}  {about}", command.get_name())
                .expect("a String takes everything");
        }
        text.push('\n');
    }
    text + "yakt COMMAND --help describes a command and its options."
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::parse_arguments::command_line_parser;

    #[test]
    fn each_command_is_in_one_group() {
        let help = with_grouped_help(command_line_parser()).render_long_help().to_string();
        for command in command_line_parser().get_subcommands() {
            let name = command.get_name();
            let lines = help.lines().filter(|line| line.starts_with(&format!("  {name} ")));
            assert_eq!(lines.count(), 1, "{name} must be in GROUPS once:\n{help}");
        }
        assert!(help.contains("\n\nSet up and start:\n  run "), "{help}");
        assert!(help.contains("--version"), "{help}");
    }
}
