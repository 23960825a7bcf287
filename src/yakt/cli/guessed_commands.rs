//! Tips for commands that other tools have and YAKt does not. clap would suggest a command with similar letters.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// The words that users try, and what to do instead.
const TIPS: &[(&[&str], &str)] = &[
    (&["start", "serve", "server", "up", "daemon"], "'yakt run' starts a controller"),
    (
        &["stop", "shutdown", "down", "restart"],
        "a controller stops with Ctrl-C or SIGTERM; 'yakt can-stop' shows whether a node can be stopped now",
    ),
    (
        &[
            "health",
            "ready",
            "ping",
            "cluster",
            "quorum",
            "leader",
            "brokers",
            "broker",
            "controllers",
            "members",
            "member",
            "nodes",
        ],
        "'yakt status' shows the controllers, the brokers and their health",
    ),
    (
        &["topics", "topic", "partitions", "create-topic", "create", "list", "ls", "describe"],
        "Kafka's tools manage topics: kafka-topics.sh or 'kcat -L'. Over HTTP, /v1/topics lists and creates them",
    ),
    (
        &["configs", "config", "acls", "acl", "users", "user", "quotas"],
        "Kafka's tools manage these: kafka-configs.sh and kafka-acls.sh. 'yakt dump' prints all metadata",
    ),
    (
        &["check", "validate", "verify"],
        "'yakt doctor' checks a configuration, and 'yakt status' a running cluster",
    ),
    (&["init", "setup", "bootstrap"], "'yakt format' prepares the data directory of a node"),
    (
        &["log", "logs", "watch", "history", "events", "audit"],
        "'yakt tail' prints the changes of the metadata",
    ),
    (&["snapshot"], "'yakt backup' saves the metadata of a running cluster"),
    (
        &["migrate", "import"],
        "'yakt take-over' migrates from Kafka's controllers, and 'yakt hand-back' to them",
    ),
    (
        &["drain"],
        "'yakt demote' moves leadership off a broker, and 'yakt decommission' its replicas",
    ),
];

/// Replaces the suggestions of this error if it is about a command that [`TIPS`] has.
pub(super) fn with_tip(mut error: clap::Error) -> clap::Error {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return error;
    }
    let guess =
        error.get(ContextKind::InvalidSubcommand).map(|word| word.to_string().to_lowercase());
    let guess = guess.unwrap_or_default();
    if let Some((_, tip)) = TIPS.iter().find(|(words, _)| words.contains(&guess.as_str())) {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::parse_arguments::{command_line_parser, parse_arguments};

    #[test]
    fn guess_gets_one_tip_that_names_what_was_meant() {
        for (guess, expected) in [
            ("topics", "kafka-topics.sh"),
            ("start", "'yakt run'"),
            ("Serve", "'yakt run'"),
            ("health", "'yakt status'"),
            ("stauts", "'status'"),
        ] {
            let error = parse_arguments(vec!["yakt".into(), guess.into(), "x".into()]).unwrap_err();
            let text = error.to_string();
            let tips: Vec<_> = text.lines().filter(|line| line.contains("tip: ")).collect();
            assert!(tips.len() == 1 && tips[0].contains(expected), "{text}");
        }
    }

    #[test]
    fn tips_are_for_missing_commands_and_name_existing_ones() {
        let parser = command_line_parser();
        for (words, tip) in TIPS {
            assert!(words.iter().all(|word| parser.find_subcommand(word).is_none()), "{tip}");
            for rest in tip.split("'yakt ").skip(1) {
                assert!(
                    parser.find_subcommand(rest.split('\'').next().unwrap()).is_some(),
                    "{tip}"
                );
            }
        }
    }
}
