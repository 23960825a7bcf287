//! The command line. [`run`] starts a node. `format` and `info` use [`mod@format`]. [`export`] and
//! `accept-loss` are for a stopped node, [`admit_diverged_broker`] and [`strays`] for a stopped broker, [`take_over`] for
//! Apache's controllers, and [`recover`] for a quorum that lost its majority. [`mod@status`] and [`doctor`]
//! change nothing. No other module prints.

mod backup;
mod command_examples;
mod command_groups;
mod guessed_commands;
mod local_broker;
mod remove_controller_role;
mod startup_banner;
mod diff;
mod doctor;
mod dump;
mod export;
mod grafana;
mod hand_back;
mod maintenance;
mod history_filters;
mod history_source;
mod list_entries;
mod location;
mod log_start;
mod moves;
mod observe;
mod elect;
mod policy;
mod marks_confirmation;
mod migrate_in_place;
mod admit_diverged_broker;
mod nonblocking_stderr;
mod stdout_lines;
mod recover;
mod report;
mod restore;
mod run;
mod completions_and_man_pages;
mod split_combined_mode;
mod status;
mod worker_threads;
mod strays;
mod tail;
mod text_table;
mod take_over;
mod time_option;
mod token;
mod cluster_args;
mod parse_arguments;
pub(crate) mod voters;
mod waiting;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, FromArgMatches, Parser, Subcommand};
use rustix::fs::Mode;

use crate::admin::recovery::stopped_node;
use crate::client::read_kubernetes_secrets;
use crate::format::{self, FormatOptions, InitialControllers};
use crate::system::build_info::RELEASE_AND_COMMIT;
use crate::system::clock::SystemClock;
use crate::system::entropy::random_source;
use nonblocking_stderr::StderrLog;
use yakt_core::base::ids::base64;
use yakt_core::base::text::escaping::escape_lines;
use yakt_core::base::text::normalization;
use yakt_core::base::time_and_random::Clock;
use yakt_core::settings::Settings;
use yakt_core::settings::suggestions::KafkaKeys;

/// Written by `tests/it/licenses.rs`.
const LICENSES: &str = include_str!("../../THIRD-PARTY-LICENSES");

/// The Kafka control plane as one small binary. Without a command it starts one controller, with its data in
/// ./yakt-data, and prints the commands that start a broker.
#[derive(Debug, Parser)]
#[command(name = "yakt", version = RELEASE_AND_COMMIT)]
struct CommandLine {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a node, from an Apache controller.properties file if one is named.
    #[command(after_long_help = run::config_keys_help())]
    Run(run::RunArgs),
    /// Show whether quorum, brokers and partitions are healthy.
    ///
    /// Exit status: 0 healthy, 2 problems, 1 no response.
    Status(status::StatusArgs),
    /// Check a configuration: directories, ports, host names, certificates, the other controllers and the access to the brokers.
    ///
    /// Without a file, it checks the controller that the environment variables configure.
    #[command(mut_group("NodeFile", |group| group.required(false)))]
    Doctor {
        #[command(flatten)]
        node: NodeFile,
    },
    /// Write versions, the configuration without secrets, the status and the metrics to one file, to report a fault.
    ///
    /// Run it on the host of a controller, with its properties file. A part that is not available is left out with a
    /// warning, so the command also works while the node is down. The file has no logs.
    Report(report::ReportArgs),
    /// Show whether brokers or controllers can be stopped now.
    ///
    /// They cannot if a partition would be offline or below min.insync.replicas, or if the quorum would lose its majority.
    /// That includes topics with one replica, unless --accept-outage names them.
    /// Exit status: 0 yes, 2 no, 1 no answer.
    CanStop(maintenance::CanStopArgs),
    /// Move leadership off brokers without moving data, and keep it off until --cancel.
    ///
    /// A demoted broker stays in sync, and leads only where no other replica is in sync. Exit status: 0 done, 2 the brokers
    /// cannot be stopped or the time of --wait is over, 1 error.
    Demote(maintenance::DemoteArgs),
    /// Make a running controller a voter.
    ///
    /// Run it on the host of the new controller, with its properties file. With --yes, it waits up to a minute until the
    /// controller has caught up.
    AddController(voters::AddControllerArgs),
    /// Remove a controller from the voters.
    ///
    /// Exit status: 0 done, 2 too few of the others run, 1 error.
    RemoveController(voters::RemoveControllerArgs),
    /// Show the candidates of partitions without a leader, and elect the best one. That can lose records.
    ///
    /// Use it when a broker that partitions wait for does not return. Without --yes, it shows the end of each replica's log
    /// and what could be lost. Exit status: 0 done, 2 a partition stays offline after --yes, 1 error.
    Elect(elect::ElectArgs),
    /// Move all replicas off brokers, so that they can be removed.
    ///
    /// Shows what would move, how long it takes and what prevents it. With --yes, the active controller carries it
    /// out, places no new partitions on these brokers, and unregisters each when it is empty and has stopped.
    Decommission(moves::DecommissionArgs),
    /// Spread replicas, bytes and leaders evenly over brokers and racks, for example after a broker was added.
    ///
    /// Shows what would move and how long it takes. With --yes, the active controller carries it out.
    Rebalance(moves::RebalanceArgs),
    /// Raise or lower the replication factor of topics.
    ///
    /// Shows which replicas would be added or removed, and what prevents it. With --yes, the active controller carries it
    /// out.
    ReplicationFactor(moves::ReplicationFactorArgs),
    /// Show the progress of partition moves, or the last result; pause, resume or cancel them, or change their throttle.
    Moves(moves::MovesArgs),
    /// Show or change the rules for topics, and protect topics against deletion.
    ///
    /// Without options, shows the rules, the topics that violate them, and the protected topics. The active controller
    /// refuses requests that violate a rule with POLICY_VIOLATION, also those of super users.
    Policy(policy::PolicyArgs),
    /// Serve the console, health, metrics and history of a cluster whose controllers are Apache Kafka's.
    ///
    /// Follows their metadata log, and changes nothing in the cluster. It needs ClusterAction and Describe on the cluster.
    /// The history is kept in ./yakt-observer, and contains credentials.
    Observe(observe::ObserveArgs),
    /// Print the token that gives full access to the HTTP listeners of a running node or observer.
    ///
    /// Run it on the host of the node, as its user. Send the token as a Bearer token, or as the password of any user
    /// name. It is valid at that node only, and until the node stops.
    Token(token::TokenArgs),
    /// Print metadata changes as they happen, with the user who made them.
    Tail(tail::TailArgs),
    /// Print the metadata state or log as JSON, one record per line, without secrets.
    Dump(dump::DumpArgs),
    /// Show the differences between two metadata states.
    ///
    /// Exit status: 0 none, 1 some, 2 error.
    Diff(diff::DiffArgs),
    /// Print a Grafana dashboard for /metrics, or Prometheus' alerting rules or scrape configuration.
    Grafana(grafana::GrafanaArgs),
    /// Split a file with process.roles=broker,controller into one for YAKt and one for the broker.
    Split(split_combined_mode::SplitArgs),
    /// Prepare the data directories of a node, as kafka-storage format does.
    Format(FormatArgs),
    /// Print a random uuid, for a cluster id.
    RandomUuid,
    /// Show what the data directories hold, as kafka-storage info does.
    Info {
        #[command(flatten)]
        node: NodeFile,
    },
    /// Migrate from Kafka controllers; brokers keep running.
    ///
    /// Reads the metadata directories of the Kafka controllers, prints what it found, and creates this node's data
    /// directory from them. The old directories are not changed. With --check, nothing is written, and the
    /// controllers may run.
    TakeOver(take_over::TakeOverArgs),
    /// Make a broker of a stopped combined server, after yakt split and yakt take-over.
    ///
    /// The metadata log of a server with process.roles=broker,controller names it as a voter, which keeps it from working
    /// as a broker. Shows what changes in its metadata directory, and changes it with --yes.
    BrokerOnly(remove_controller_role::BrokerOnlyArgs),
    /// Migrate back to Kafka controllers; brokers keep running.
    ///
    /// The Kafka controllers must already replicate the metadata log: see the manual. Shows their lag and what
    /// prevents the migration. With --yes, they become the quorum, permanently.
    HandBack(hand_back::HandBackArgs),
    /// Migrate a static quorum to YAKt or back to Kafka in its own directories; brokers keep running.
    ///
    /// For start scripts, such as that of the image for Strimzi. Run it on every controller instead of the old one, and
    /// start the new one when it succeeds. It waits for all of controller.quorum.voters, and can be interrupted and
    /// repeated at any moment. On a directory that is migrated already, it succeeds at once.
    ///
    /// Exit status: 0 migrated, 2 not migrated because of marked partitions, so start YAKt again, 1 error.
    MigrateInPlace(migrate_in_place::MigrateInPlaceArgs),
    /// Recover from the permanent loss of a majority of the controllers: this node becomes the only one.
    ///
    /// For a stopped node. Compares its directory with those given by --from, shows what is left, what is missing
    /// and the plan, and carries it out after confirmation. The old files are kept in a folder beside the new ones.
    /// If a majority of the controllers is left, no recovery is needed: start them.
    Recover(recover::RecoverArgs),
    /// Back up all metadata of a running cluster: topics, configurations, ACLs, users, tokens.
    ///
    /// Works with YAKt's and Kafka's controllers. Each backup contains a snapshot in Kafka's format, and is verified
    /// after it is written. It contains SCRAM credentials, so protect it like the controllers' disks.
    Backup(backup::BackupArgs),
    /// Undo changes of topics, configurations, ACLs, quotas and users.
    ///
    /// It shows the plan for one request, for the changes since a moment, or for a backup, and prints the command that
    /// carries it out. It exits with 1 if a chosen object is left. If all controllers are lost, create a new one from a
    /// backup with yakt recover.
    ///
    /// --topic alone restores a deleted topic while the history has the deletion. If brokers may still have the records,
    /// the command says how to save them, and does not restore the topic.
    Restore(restore::RestoreArgs),
    /// Export the metadata of a stopped node in Kafka's file formats.
    Export(export::ExportArgs),
    /// For a broker that is ahead of the controllers: list the replicas that it would lose, and allow it to register.
    ///
    /// For a broker whose registration is blocked because its metadata log is ahead of the controllers: they lost
    /// their disks, or were restored from a copy. Stop the broker, and run this on its host. If it would lose
    /// nothing, it may register at once.
    LetGo(admit_diverged_broker::LetGoArgs),
    /// List stray replicas of a stopped broker, and restore them.
    ///
    /// Brokers rename the directories of partitions that the metadata does not assign to them to ...-stray, and
    /// those of deleted topics to ...-delete. A deleted topic is restored with the records in them.
    Strays(strays::StraysArgs),
    /// For a single controller: let it start although acknowledged log entries are missing.
    ///
    /// For a node that refuses to start because its log lacks entries that it had acknowledged, or its last vote;
    /// and for one whose directory was restored from a copy, before it is started. The missing entries are lost
    /// permanently. Brokers whose metadata log is ahead cannot register afterwards: see let-go. Never do this if
    /// other controllers have joined since the copy was taken. The command shows no plan, and acts at once.
    AcceptLoss {
        /// The node's properties file, if it has one.
        #[arg(value_name = "FILE")]
        file: Option<PathBuf>,
        /// The node's properties file, instead of the argument FILE.
        #[arg(short, long, value_name = "FILE", conflicts_with = "file")]
        config: Option<PathBuf>,
    },
    /// Print the script that completes this command line in a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write the manual pages into a folder.
    Manual {
        /// The output folder.
        folder: PathBuf,
    },
    /// Print the licences of YAKt and of the libraries linked into it.
    Licenses,
    /// Print the version.
    Version,
}

/// The node's properties file, named as Kafka's tools want it or as its servers do.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct NodeFile {
    /// The node's properties file.
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// The node's properties file, instead of the argument FILE.
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl NodeFile {
    fn path(&self) -> Option<&Path> {
        self.file.as_deref().or(self.config.as_deref())
    }
}

#[derive(Debug, Args)]
struct FormatArgs {
    #[command(flatten)]
    node: NodeFile,
    /// The cluster id, the same for all nodes: see yakt random-uuid.
    #[arg(short = 't', long)]
    cluster_id: String,
    /// This node alone is the quorum.
    #[arg(short, long, conflicts_with_all = ["initial_controllers", "no_initial_controllers"])]
    standalone: bool,
    /// The quorum's first voters; the same on all of them.
    #[arg(short = 'I', long, value_name = "ID@HOST:PORT:DIRECTORY_ID,...")]
    #[arg(conflicts_with = "no_initial_controllers")]
    initial_controllers: Option<String>,
    /// The node joins an existing quorum.
    #[arg(short = 'N', long)]
    no_initial_controllers: bool,
    /// The release whose feature levels the cluster starts with; by default 4.3, so that its brokers can join.
    #[arg(short, long, value_name = "VERSION")]
    release_version: Option<String>,
    /// The level of a single feature.
    #[arg(short, long = "feature", value_name = "FEATURE=LEVEL")]
    features: Vec<String>,
    /// A user that exists from the start, for example SCRAM-SHA-256=[name=alice,password=secret].
    #[arg(short = 'S', long = "add-scram", value_name = "SCRAM")]
    scram: Vec<String>,
    /// Skip directories that are already formatted, and format the others. For scripts that run at every start: voters that
    /// were formatted so create a cluster only if all of them are present.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
}

/// Runs the command that the process's arguments name. An error is one sentence on standard error, with
/// status 1.
pub fn main() -> ExitCode {
    // Where the system enables transparent huge pages for all processes, an idle node would take more than
    // twice the memory. The allocator has no option against them. An old kernel may not know this call.
    #[cfg(target_os = "linux")]
    rustix::thread::disable_transparent_huge_pages(true).ok();
    let args: Vec<_> = std::env::args_os().collect();
    let parsed = parse_arguments::parse_arguments(args.clone()).and_then(|matches| {
        Ok((CommandLine::from_arg_matches(&matches)?, parse_arguments::timeout(&matches)))
    });
    let (command_line, timeout) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => {
            let _ = error.print(); // help and version go to standard output
            if let Some(hint) = parse_arguments::usage_hint(&error, &args) {
                print_to_stderr(&format!("\n{hint}"));
            }
            return match args.get(1) {
                _ if !error.use_stderr() => ExitCode::SUCCESS,
                // Its status 1 means that there are differences.
                Some(command) if command == "diff" => ExitCode::from(diff::EXIT_ERROR),
                _ => ExitCode::FAILURE,
            };
        }
    };
    if let Some(timeout) = timeout {
        waiting::limit_command(timeout);
    }
    let log = match StderrLog::start() {
        Ok(log) => log,
        Err(error) => {
            print_to_stderr(&format!("yakt: cannot start a thread: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let code = run_command(command_line.command, &log).unwrap_or_else(|error| {
        if error.is::<stdout_lines::StdoutClosed>() {
            return ExitCode::SUCCESS;
        }
        log.write_fatal_error(&stdout_lines::error_text(&error));
        ExitCode::FAILURE
    });
    log.wait_until_flushed();
    code
}

/// The metadata and the configuration of a node have secrets, so only this user may read what a command creates. The
/// exceptions write for other users: pages, replicas of a broker, and a shared directory whose backups are each private.
fn make_new_files_private(command: Option<&Command>) {
    if !matches!(command, Some(Command::Manual { .. } | Command::Strays(_) | Command::Backup(_))) {
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
    }
}

fn run_command(command: Option<Command>, log: &StderrLog) -> anyhow::Result<ExitCode> {
    make_new_files_private(command.as_ref());
    match command {
        None => run::run_node(&run::RunArgs::default(), log)?,
        Some(Command::Run(args)) => run::run_node(&args, log)?,
        Some(Command::Status(args)) => return status::run_status(&args),
        Some(Command::Doctor { node }) => return doctor::run_doctor(&node),
        Some(Command::Report(args)) => report::run_report(&args)?,
        Some(Command::CanStop(args)) => return maintenance::run_can_stop(&args),
        Some(Command::AddController(args)) => return voters::run_add_controller(&args),
        Some(Command::RemoveController(args)) => return voters::run_remove_controller(&args),
        Some(Command::Elect(args)) => return elect::run_elect(&args),
        Some(Command::Demote(args)) => return maintenance::run_demote(&args),
        Some(Command::Decommission(args)) => return moves::run_decommission(&args),
        Some(Command::Rebalance(args)) => return moves::run_rebalance(&args),
        Some(Command::ReplicationFactor(args)) => return moves::run_replication_factor(args),
        Some(Command::Moves(args)) => return moves::run_moves(&args),
        Some(Command::Policy(args)) => policy::run_policy(&args)?,
        Some(Command::Observe(args)) => observe::run_observe(&args, log)?,
        Some(Command::Token(args)) => token::run_token(&args)?,
        Some(Command::Tail(args)) => tail::run_tail(&args)?,
        Some(Command::Dump(args)) => dump::run_dump(&args)?,
        Some(Command::Diff(args)) => return diff::run_diff(&args, log),
        Some(Command::Grafana(args)) => print_line(args.requested_file().trim_end())?,
        Some(Command::Format(args)) => print_line(&format_directories(args)?.join("\n"))?,
        Some(Command::RandomUuid) => print_line(&base64(random_source().uuid()).to_string())?,
        Some(Command::Export(args)) => export::run_export(&args)?,
        Some(Command::Backup(args)) => backup::run_backup(&args)?,
        Some(Command::Restore(args)) => restore::run_restore(&args)?,
        Some(Command::TakeOver(args)) => take_over::run_take_over(&args)?,
        Some(Command::BrokerOnly(args)) => remove_controller_role::run_broker_only(&args)?,
        Some(Command::HandBack(args)) => hand_back::migrate_to_kafka(&args)?,
        Some(Command::MigrateInPlace(args)) => return migrate_in_place::migrate_in_place(&args),
        Some(Command::LetGo(args)) => admit_diverged_broker::admit_broker(&args)?,
        Some(Command::Strays(args)) => strays::run_strays(&args)?,
        Some(Command::Recover(args)) => recover::run_recover(&args)?,
        Some(Command::Completions { shell }) => {
            print_line(&completions_and_man_pages::completion_script(shell))?
        }
        Some(Command::Manual { folder }) => completions_and_man_pages::write_man_pages(&folder)?,
        Some(Command::Licenses) => print_line(LICENSES.trim_end())?,
        Some(Command::Version) => print_line(&format!("yakt {RELEASE_AND_COMMIT}"))?,
        Some(Command::AcceptLoss { file, config }) => {
            let settings = load_settings(file.or(config).as_deref(), &[])?;
            print_line(&block_on(stopped_node::accept_loss(settings))??)?;
        }
        Some(Command::Split(args)) => print_line(&split_combined_mode::run_split(&args)?)?,
        Some(Command::Info { node }) => {
            let (text, is_ok) = format::info(&load_offline_settings(node.path())?);
            print_line(text.trim_end_matches('\n'))?;
            return Ok(if is_ok { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn format_directories(args: FormatArgs) -> anyhow::Result<Vec<String>> {
    let settings = load_offline_settings(args.node.path())?;
    let options: FormatOptions = args.into();
    stopped_node::check_log_is_owned(&settings)?;
    if !options.is_unattended
        && let Some(confirmation_line) =
            stopped_node::confirm_format(&settings, &options.cluster_id)?
    {
        let mut lines = vec![confirmation_line];
        if options.release_version.is_some()
            || !options.features.is_empty()
            || !options.scram.is_empty()
        {
            lines.push(
                "Warning: --release-version, --feature and --add-scram have no effect on a formatted directory. To apply them, \
                 empty the directory, and repeat the command."
                    .to_owned(),
            );
        }
        return Ok(lines);
    }
    format::format(&settings, &options, SystemClock::new().now(), &random_source())
}

/// Parses options of `yakt format`, as Apache's container image takes them from a variable.
fn parse_format_options(cluster_id: &str, options: &str) -> anyhow::Result<FormatOptions> {
    let leading_args = ["yakt", "format", "--config", "-", "--cluster-id", cluster_id];
    match CommandLine::try_parse_from(leading_args.into_iter().chain(options.split_whitespace())) {
        Ok(CommandLine { command: Some(Command::Format(args)), .. }) => Ok(args.into()),
        Ok(_) => anyhow::bail!("it must have options of yakt format"),
        Err(error) => {
            let error = error.to_string();
            let first_line = error.lines().next().unwrap_or_default();
            anyhow::bail!("{}", first_line.trim_start_matches("error: "))
        }
    }
}

impl From<FormatArgs> for FormatOptions {
    fn from(args: FormatArgs) -> Self {
        let controllers =
            match (args.standalone, args.initial_controllers, args.no_initial_controllers) {
                (true, ..) => InitialControllers::Standalone,
                (false, Some(list), _) => InitialControllers::Initial(list),
                (false, None, true) => InitialControllers::None,
                (false, None, false) => InitialControllers::Configured,
            };
        Self {
            cluster_id: normalization::trim(&args.cluster_id).to_owned(),
            controllers,
            release_version: args.release_version,
            features: args.features,
            scram: args.scram,
            ignore_formatted: args.ignore_formatted,
            // Scripts that run at every start say so; an administrator who formats a new cluster has no need to.
            is_unattended: args.ignore_formatted,
        }
    }
}

/// Settings from the file, the process's environment and the overrides.
fn load_settings(file: Option<&Path>, overrides: &[String]) -> anyhow::Result<Settings> {
    Settings::load(
        file,
        environment_variables(),
        overrides,
        KafkaKeys(&yakt_core::rules::configs::config_keys::broker_key_names()),
        &read_kubernetes_secrets::read_object,
    )
}

/// [`load_settings`] for what only works on directories, and needs no certificates and logins.
fn load_offline_settings(file: Option<&Path>) -> anyhow::Result<Settings> {
    Settings::load_offline(
        file,
        environment_variables(),
        KafkaKeys(&yakt_core::rules::configs::config_keys::broker_key_names()),
        &read_kubernetes_secrets::read_object,
    )
}

fn environment_variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(|(name, value)| {
        Some((name.into_string().ok()?, value.to_string_lossy().into()))
    })
}

/// Runs the requests of a command on this thread.
fn block_on<T>(future: impl Future<Output = T>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    waiting::run_requests(runtime.context("cannot start the worker threads")?, future)
}

/// Works like `block_on`, but on several threads, for commands that also work in parallel.
fn block_on_multi_thread<T>(future: impl Future<Output = T>) -> anyhow::Result<T> {
    waiting::run_requests(worker_threads::start_command_workers()?, future)
}

/// Prints a line, or several. Control characters are escaped, but line feeds are not: pass text from the cluster
/// through `escape_line` or `escape_strings` first.
fn print_line(text: &str) -> anyhow::Result<()> {
    stdout_lines::check_write_result(writeln!(io::stdout(), "{}", escape_lines(text)))
}

/// Prints a line to standard error. A write error is ignored.
fn print_to_stderr(text: &str) {
    writeln!(io::stderr(), "{}", escape_lines(text)).ok();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_line_is_consistent() {
        parse_arguments::command_line_parser().debug_assert();
    }

    #[test]
    fn config_file_is_positional_or_option() {
        for args in [
            "run a",
            "run -c a",
            "run --config a",
            "info a",
            "info -c a",
            "format a -t b",
            "format -t b --config a",
            "export a --log -o b",
            "export --log -o b -c a",
            "accept-loss a",
            "accept-loss -c a",
            "accept-loss",
            "let-go -c a --confirm b",
            "run",
        ] {
            let command_line = format!("yakt {args}");
            CommandLine::try_parse_from(command_line.split(' ')).expect(args);
        }
        for invalid_args in
            ["run a -c b", "info", "info a -c b", "format -t b", "export --log -o b"]
        {
            let command_line = format!("yakt {invalid_args}");
            CommandLine::try_parse_from(command_line.split(' ')).expect_err(invalid_args);
        }
    }

    #[test]
    fn kafka_storage_short_options_are_accepted() {
        let args = "yakt format -t abc -c a.properties -s -r 4.0 -f group.version=1 -S x -g";
        let command_line = CommandLine::try_parse_from(args.split(' ')).expect("valid");
        let Some(Command::Format(args)) = command_line.command else { panic!("{command_line:?}") };
        assert_eq!(args.node.path(), Some(Path::new("a.properties")));
        assert!(args.standalone && args.ignore_formatted);
        assert_eq!((args.features.len(), args.scram.len()), (1, 1));
        for invalid_args in ["-s -N", "-s -I 1@a:1:b", "-N -I 1@a:1:b", "-x"] {
            let args = format!("yakt format -t abc -c a.properties {invalid_args}");
            CommandLine::try_parse_from(args.split(' ')).expect_err(invalid_args);
        }
    }
}
