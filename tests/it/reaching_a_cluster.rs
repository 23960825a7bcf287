//! All commands that read a cluster find it in the same way, and fail alike.

use std::path::Path;
use std::process::{Child, Stdio};

use testkit::node::{Node, three_voter_configs};

use crate::binary::{YAKT, start_standalone, temp_directory, yakt_command};

/// Each takes the cluster with `-c`, and needs its leader.
const READING_COMMANDS: [&str; 9] = [
    "dump",
    "dump --log",
    "diff broker.properties",
    "backup --output backups",
    "restore --at now",
    "policy",
    "moves",
    "elect",
    "can-stop 3 --strict=false",
];
/// These ask any controller, or its HTTP listener.
const OTHER_COMMANDS: [&str; 4] =
    ["status", "remove-controller 7", "tail --until now", "diff --since now"];

fn write_broker_file(directory: &Path, servers: &[&str]) {
    let text = format!(
        "process.roles=broker\nnode.id=9\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.bootstrap.servers={}\n",
        servers.join(",")
    );
    std::fs::write(directory.join("broker.properties"), text).unwrap();
}

fn start_command(directory: &Path, command: &str) -> Child {
    let args: Vec<_> = command.split(' ').chain(["-c", "broker.properties"]).collect();
    let mut process = yakt_command(directory, &args);
    process.stdout(Stdio::piped()).stderr(Stdio::piped());
    process.spawn().unwrap()
}

/// Runs them all at once. Returns each with its error, or `None` if it has got an answer.
fn run_all<'a>(directory: &Path, commands: &[&'a str]) -> Vec<(&'a str, Option<String>)> {
    let processes: Vec<_> = commands.iter().map(|it| start_command(directory, it)).collect();
    let results = commands.iter().zip(processes).map(|(command, process)| {
        let output = process.wait_with_output().unwrap();
        let error_status = if command.starts_with("diff") { 2 } else { 1 };
        let error = String::from_utf8(output.stderr).unwrap();
        // That is the answer of the leader.
        let has_failed =
            output.status.code() == Some(error_status) && !error.contains("not a voter");
        (*command, has_failed.then_some(error))
    });
    results.collect()
}

#[track_caller]
fn assert_all_fail_with(results: Vec<(&str, Option<String>)>, expected: &str) {
    for (command, error) in results {
        assert!(error.as_ref().is_some_and(|it| it.contains(expected)), "{command}: {error:?}");
    }
}

/// Three voters, with the leader first, and a broker's file that names them in this order.
fn start_quorum(roots: &[tempfile::TempDir; 3], directory: &Path) -> Vec<Node> {
    let (configs, _) = three_voter_configs();
    let start = |(root, config): (&tempfile::TempDir, &String)| {
        Node::spawn(Path::new(YAKT), root.path(), "info", config)
    };
    let mut nodes: Vec<_> = roots.iter().zip(&configs).map(start).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    nodes.sort_by_cached_key(|node| node.get_json("/v1/quorum")["role"] != "leader");
    write_broker_file(directory, &nodes.iter().map(Node::kafka_address).collect::<Vec<_>>());
    nodes
}

#[test]
fn frozen_leader_at_the_first_address_stops_no_command() {
    let (roots, directory) = ([(); 3].map(|()| temp_directory()), temp_directory());
    let nodes = start_quorum(&roots, directory.path());
    nodes[0].freeze();
    // The first commands begin before the election.
    for commands in [&READING_COMMANDS[..], &OTHER_COMMANDS] {
        for (command, error) in run_all(directory.path(), commands) {
            assert_eq!(error, None, "{command}");
        }
    }
}

#[test]
#[ignore = "the commands wait for an election"]
fn leader_without_a_majority_confirms_nothing_and_all_commands_say_so() {
    let (roots, directory) = ([(); 3].map(|()| temp_directory()), temp_directory());
    let nodes = start_quorum(&roots, directory.path());
    write_broker_file(directory.path(), &[nodes[0].kafka_address()]);
    nodes[1..].iter().for_each(Node::freeze);
    let early_policy = start_command(directory.path(), "policy");
    nodes[0].wait_for_response_text("/v1/quorum", "\"leader\":null");
    assert_all_fail_with(run_all(directory.path(), &READING_COMMANDS), "no controller is active");
    assert_eq!(early_policy.wait_with_output().unwrap().status.code(), Some(1));
}

#[test]
fn wrong_port_and_missing_right_are_named() {
    let directory = temp_directory();
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let http = crate::ports::free_address();
    let keys = format!("{authorizer}\nyakt.http.listeners=http://{http}");
    let node = start_standalone(directory.path(), "info", &keys);
    let commands = [&READING_COMMANDS[..], &OTHER_COMMANDS].concat();

    write_broker_file(directory.path(), &[&http]);
    assert_all_fail_with(run_all(directory.path(), &commands), "this is an HTTP port");
    write_broker_file(directory.path(), &[node.kafka_address()]);
    assert_all_fail_with(run_all(directory.path(), &READING_COMMANDS), "on the cluster");
}

/// A file would remain after an interruption. Even for root, none can be created below another file.
#[test]
fn reading_the_metadata_needs_no_temporary_directory() {
    let directory = temp_directory();
    let node = start_standalone(directory.path(), "info", "");
    assert!(node.http_request("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 20"));
    let (kafka, http) = (node.kafka_address(), node.banner_value("HTTP"));
    for args in
        [&["dump", kafka][..], &["dump", "--log", kafka], &["dump", http], &["diff", kafka, kafka]]
    {
        let output =
            yakt_command(directory.path(), args).env("TMPDIR", "/dev/null/tmp").output().unwrap();
        assert!(output.status.success(), "{args:?}: {output:?}");
    }
}
