//! The examples with which the help of each command that changes something ends.

use clap::Command;

/// The command, what its example does, and the arguments.
#[rustfmt::skip]
const EXAMPLES: &[(&str, &str, &str)] = &[
    ("run", "Start a controller from its file", "/etc/yakt/controller.properties"),
    ("format", "Prepare a controller that is the whole quorum", "-c /etc/yakt/controller.properties -t MkU3OEVBNTcwNTJENDM2Qk --standalone"),
    ("observe", "Follow the cluster that this file of Kafka belongs to", "server.properties"),
    ("report", "Write a report on the host of a controller", "/etc/yakt/controller.properties"),
    ("policy", "Show what new rules would change", "c1:9093 --file rules.properties"),
    ("policy", "Store them", "c1:9093 --file rules.properties --yes"),
    ("demote", "Move leadership off broker 3 before its restart", "3 c1:9093 --yes --wait 10m"),
    ("demote", "Give it back afterwards", "3 c1:9093 --cancel --wait 10m"),
    ("add-controller", "Make the controller on this host a voter", "/etc/yakt/controller.properties --yes"),
    ("remove-controller", "Remove controller 4, and its registration", "4 c1:9093 --unregister --yes"),
    ("decommission", "Show what must move before broker 3 can be removed", "3 c1:9093"),
    ("decommission", "Move it, and wait for the end", "3 c1:9093 --yes --wait"),
    ("rebalance", "Show what would move", "c1:9093"),
    ("rebalance", "Move it, and wait for the end", "c1:9093 --yes --wait"),
    ("replication-factor", "Give the topic orders three replicas", "3 c1:9093 --topic orders --yes --wait"),
    ("moves", "Show the progress", "c1:9093"),
    ("moves", "Limit the traffic of the moves", "c1:9093 --throttle 20MB"),
    ("backup", "Write a backup, and keep the newest 48", "c1:9093 -o /var/backups/yakt --keep 48"),
    ("restore", "Show the plan that undoes one request of yakt tail", "c1:9093 --request 4711"),
    ("restore", "Show the plan that undoes what alice has changed in the last hour", "c1:9093 --since 1h --principal User:alice"),
    ("restore", "Show how the deleted topic orders can be restored", "c1:9093 --topic orders"),
    ("restore", "Show the plan that restores the ACLs of the newest backup", "c1:9093 --from /var/backups/yakt --acls"),
    ("elect", "Show the candidates for the topic orders, and what could be lost", "c1:9093 --topic orders"),
    ("elect", "Elect them, and accept that loss", "c1:9093 --topic orders --yes"),
    ("strays", "List the stray replicas of a stopped broker, with the command that restores them", "-c /etc/kafka/broker.properties"),
    ("recover", "Compare this node with a copy of another one, and show the plan", "-c /etc/yakt/controller.properties --from copies/c2"),
    ("let-go", "List what a stopped broker would lose, with the command that admits it", "-c /etc/kafka/broker.properties"),
    ("accept-loss", "Give up the missing entries of a single controller", "/etc/yakt/controller.properties"),
    ("take-over", "Check the migration while Kafka's controllers run", "-c /etc/yakt/controller.properties --follow c1:9093,c2:9093,c3:9093 --check"),
    ("take-over", "Migrate from copies of their metadata directories", "-c /etc/yakt/controller.properties --from copies/c1 --from copies/c2"),
    ("hand-back", "Show whether these Kafka controllers can become the quorum", "c1:9093 --to 4001,4002,4003"),
    ("hand-back", "Make them the quorum", "c1:9093 --to 4001,4002,4003 --yes"),
    ("migrate-in-place", "Migrate this controller's directory before YAKt starts on it", "controller.properties --to yakt --cluster-id MkU3OEVBNTcwNTJENDM2Qk"),
    ("split", "Write server-controller.properties and server-broker.properties", "server.properties"),
    ("broker-only", "Make a broker of the stopped combined server", "-c server-broker.properties --yes"),
    ("export", "Write the newest snapshot of a stopped node into the folder exported", "-c /etc/yakt/controller.properties --snapshot -o exported"),
    ("manual", "Install the manual pages", "/usr/local/share/man/man1"),
];

/// Ends the short and the long help of this command with its examples, if it has any.
pub(super) fn with_examples(command: Command) -> Command {
    let examples: Vec<_> = EXAMPLES
        .iter()
        .filter(|(name, ..)| *name == command.get_name())
        .map(|(name, purpose, arguments)| format!("  # {purpose}\n  yakt {name} {arguments}"))
        .collect();
    let text = match &examples[..] {
        [] => return command,
        [example] => format!("Example:\n{example}"),
        _ => format!("Examples:\n{}", examples.join("\n\n")),
    };
    let long_text = match command.get_after_long_help() {
        Some(details) => format!("{details}\n\n{text}"),
        None => text.clone(),
    };
    command.after_help(text).after_long_help(long_text)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::FromArgMatches;

    use crate::cli::CommandLine;
    use crate::cli::parse_arguments::{command_line_parser, parse_arguments};

    /// The commands that change neither a cluster nor a file.
    const ONLY_READ: &str = "doctor random-uuid info token status tail diff dump grafana can-stop completions licenses version";

    #[test]
    fn help_of_each_command_that_changes_something_ends_with_a_valid_example() {
        for command in command_line_parser().get_subcommands_mut() {
            let name = command.get_name().to_owned();
            let start = format!("  yakt {name} ");
            for help in [command.render_help(), command.render_long_help()] {
                let help = help.to_string();
                let ends_with_example = help.lines().last().unwrap().starts_with(&start);
                assert_eq!(ends_with_example, !ONLY_READ.split(' ').any(|it| it == name), "{help}");
                for example in help.lines().filter(|line| line.starts_with(&start)) {
                    let arguments = example.split_whitespace().map(OsString::from).collect();
                    let matches = parse_arguments(arguments).expect(example);
                    CommandLine::from_arg_matches(&matches).expect(example);
                }
            }
        }
    }
}
