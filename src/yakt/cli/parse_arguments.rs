//! The rules of the command line that hold for several commands: `--timeout`, the optional time of `--wait`, and hints for
//! usage errors.

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgMatches, Command, CommandFactory};

use super::CommandLine;
use super::backup::parse_bounded_duration;
use super::command_examples::with_examples;
use super::command_groups::with_grouped_help;
use super::guessed_commands::with_tip;
use super::list_entries::{hint_for_usage_error, is_like_entry};
use yakt_core::base::text::escaping::quote_shell_argument;

const TIMEOUT: &str = "timeout";

/// All commands with their options.
pub(super) fn command_line_parser() -> Command {
    CommandLine::command().mut_subcommands(with_examples).mut_subcommands(|command| {
        let has_option = |id: &str| command.get_arguments().any(|option| option.get_id() == id);
        // An observer is a server.
        if !has_option("command_config") || command.get_name() == "observe" {
            return command;
        }
        let during_wait = if has_option("wait") { ", also during --wait" } else { "" };
        let timeout = Arg::new(TIMEOUT)
            .long(TIMEOUT)
            .value_name("TIME")
            .value_parser(parse_bounded_duration)
            .conflicts_with_all(has_option("every").then_some("every"))
            .help_heading(None)
            .help(format!("Fail after this time, such as 5s{during_wait}. A change that was sent can still take effect"));
        command.arg(timeout)
    })
}

/// Parses the arguments of the process. The word after `--wait` is its time if it is one, and otherwise an argument of the
/// command, as in `yakt decommission --wait 1 c1:9093`.
pub(super) fn parse_arguments(mut args: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    let parse =
        |args: &[OsString]| with_grouped_help(command_line_parser()).try_get_matches_from(args);
    let error = match parse(&args) {
        Err(error) if error.kind() == ErrorKind::ValueValidation => error,
        result => return result.map_err(with_tip),
    };
    let is_about_wait =
        context(&error, ContextKind::InvalidArg).is_some_and(|name| name.starts_with("--wait"));
    let position = args.iter().position(|arg| arg == "--wait").filter(|_| is_about_wait);
    let Some(position) = position else { return Err(error) };
    let option = args.remove(position);
    args.insert(args.iter().position(|arg| arg == "--").unwrap_or(args.len()), option);
    // A time with a mistake, such as 600, is not a file either.
    let is_mistyped_time = |matches: &ArgMatches| {
        option_value::<String>(matches, "at").is_some_and(|location| {
            context(&error, ContextKind::InvalidValue).as_ref() == Some(location)
                && is_like_entry(location)
                && !location.contains(':')
                && !Path::new(location).exists()
        })
    };
    parse(&args).ok().filter(|matches| !is_mistyped_time(matches)).ok_or(error)
}

/// The value of `--timeout`.
pub(super) fn timeout(matches: &ArgMatches) -> Option<Duration> {
    option_value(matches, TIMEOUT).copied()
}

/// What to write instead, where clap does not know it.
pub(super) fn usage_hint(error: &clap::Error, args: &[OsString]) -> Option<String> {
    let name = args.get(1)?;
    if error.kind() == ErrorKind::InvalidSubcommand && Path::new(name).exists() {
        let file = quote_shell_argument(name.to_str()?);
        return Some(format!("To start a node from a file: yakt run {file}"));
    }
    let takes_code = CommandLine::command()
        .find_subcommand(name)
        .is_some_and(|command| command.get_arguments().any(|option| option.get_id() == "confirm"));
    let option = context(error, ContextKind::InvalidArg);
    if takes_code && matches!(option.as_deref(), Some("--yes" | "-y")) {
        return Some(
            "This command takes --confirm CODE. Run it without an option to see its plan and the code."
                .to_owned(),
        );
    }
    hint_for_usage_error(error)
}

fn context(error: &clap::Error, kind: ContextKind) -> Option<String> {
    error.get(kind).map(ToString::to_string)
}

fn option_value<'a, T: Clone + Send + Sync + 'static>(
    matches: &'a ArgMatches,
    id: &str,
) -> Option<&'a T> {
    matches.subcommand()?.1.try_get_one(id).ok()?
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn parse(line: &str) -> Result<ArgMatches, clap::Error> {
        parse_arguments(format!("yakt {line}").split(' ').map(OsString::from).collect())
    }

    #[test]
    fn wait_takes_only_a_time() {
        for (line, seconds, location) in [
            ("status --wait", None, None),
            ("status --wait c1:9093", None, Some("c1:9093")),
            ("status --wait 90s c1:9093", Some(90), Some("c1:9093")),
            ("status --wait -- c1:9093", None, Some("c1:9093")),
            ("can-stop 1 --wait c1:9093 --strict", None, Some("c1:9093")),
            ("can-stop --wait 1 -- a.properties", None, Some("a.properties")),
            ("demote 1 -y --wait=1m", Some(60), None),
            ("moves --wait /etc/a", None, Some("/etc/a")),
            ("moves c1:9093 --wait 1h", Some(3_600), Some("c1:9093")),
            ("decommission --wait 1,2 c1:9093 --yes", None, Some("c1:9093")),
            ("replication-factor --wait 3 c1:9093 --topic a --yes", None, Some("c1:9093")),
        ] {
            let matches = parse(line).expect(line);
            assert!(matches.subcommand().unwrap().1.contains_id("wait"), "{line}");
            let time = option_value::<Duration>(&matches, "wait").map(Duration::as_secs);
            let at = option_value::<String>(&matches, "at").map(String::as_str);
            assert_eq!((time, at), (seconds, location), "{line}");
        }
        for line in ["status --wait 600", "moves c1:9093 --wait 1M", "can-stop 1 --wait=c1:9093"] {
            let error = parse(line).expect_err(line).to_string();
            assert!(error.contains("for '--wait [<TIME>]'"), "{line}: {error}");
        }
    }

    #[test]
    fn options_of_one_name_have_one_form() {
        let mut parser = command_line_parser();
        parser.build();
        let mut forms = BTreeMap::new();
        for command in parser.get_subcommands() {
            // `yakt format` has the short options of kafka-storage.
            for option in command.get_arguments().filter(|_| command.get_name() != "format") {
                let Some(name) = option.get_long() else { continue };
                let form = (option.get_short(), option.get_num_args());
                assert_eq!(*forms.entry(name).or_insert(form), form, "--{name} of {command}");
            }
        }
        assert_eq!(forms["yes"].0, Some('y'));
    }

    #[test]
    fn help_mentions_only_options_of_its_command() {
        let mut parser = command_line_parser();
        parser.build();
        // `yakt help` lists all commands.
        for command in parser.get_subcommands_mut().filter(|it| it.get_name() != "help") {
            let help = command.render_long_help().to_string();
            let words = help.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-');
            for name in words.filter_map(|word| word.strip_prefix("--")) {
                let exists = command.get_arguments().any(|option| option.get_long() == Some(name));
                assert!(exists, "the help of {command} mentions --{name}");
            }
        }
    }

    #[test]
    fn commands_for_a_cluster_take_its_options() {
        for command in ["status", "tail", "dump", "diff a", "report", "backup -o a", "elect"] {
            let line = format!("{command} --bootstrap-controller c1:9093 --timeout 5s");
            assert_eq!(timeout(&parse(&line).expect(&line)), Some(Duration::from_secs(5)));
        }
        for line in [
            "status c1:9093 --bootstrap-controller c2:9093",
            "status --bootstrap-controller a.properties",
            "backup -o a --every 1h --timeout 5s",
            "observe --timeout 5s",
        ] {
            parse(line).expect_err(line);
        }
    }

    #[test]
    fn usage_errors_name_what_was_meant() {
        for (line, expected) in [
            ("stauts", "'status'"),
            ("status --jsno", "'--json'"),
            ("status --bootstrap-server b1:9092", "'--bootstrap-controller'"),
        ] {
            let error = parse(line).expect_err(line).to_string();
            assert!(error.contains("tip: ") && error.contains(expected), "{error}");
        }
        let args = ["yakt", "recover", "a", "--yes"].map(OsString::from);
        let hint = usage_hint(&parse_arguments(args.to_vec()).unwrap_err(), &args);
        assert!(hint.is_some_and(|hint| hint.contains("--confirm CODE")));
    }
}
