//! Data that a released YAKt stored loads completely, and the node continues to run on it.
//!
//! `tests/data/released` has a folder for each release, with data directories of nodes that were killed while working,
//! and what that release itself reported about them. [`make`] generates them.

mod make;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;
use testkit::node::Node;

use super::ports;
use crate::binary::{YAKT, successful_stdout, yakt_command};

/// Brokers of long ago stay as they were left.
const LONG_SESSION_TIMEOUT: &str = "broker.session.timeout.ms=86400000";

/// The HTTP requests that compare two states. They cover everything but secrets, including the extra state.
const STATE_REQUESTS: [(&str, &str, &str, &str); 2] = [
    ("GET", "/v1/deltas?after=-1", "", "deltas.json"),
    ("POST", "/broker_mgmt", r#"{"timestamp": 0}"#, "records.json"),
];

#[test]
fn released_single_node_data_loads_and_runs() {
    for_each_release(assert_single_node_runs);
}

#[test]
#[ignore = "it takes long"]
fn released_quorum_data_loads_and_runs() {
    for_each_release(assert_quorum_runs);
}

#[test]
fn node_closes_the_secrets_that_a_release_left_readable() {
    let archive_dir = unpack_archive("13509a21", "one.tar.gz");
    let node_dir = archive_dir.path().join("3000");
    let mut paths = vec![node_dir.join("data/raft"), node_dir.join("data/__cluster_metadata-0")];
    let entries = fs::read_dir(node_dir.join("data")).unwrap().map(|entry| entry.unwrap().path());
    paths.extend(entries.filter(|path| path.extension().is_some_and(|it| it == "checkpoint")));
    assert!(paths.len() > 2, "{paths:?}");
    for path in &paths {
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let lines = fs::read_to_string(node_dir.join("node.properties")).unwrap();
    let node = Node::spawn(Path::new(YAKT), &node_dir, "info", &lines);
    node.wait_until_ready();
    // The node may have deleted an old snapshot.
    for metadata in paths.iter().filter_map(|path| path.metadata().ok()) {
        assert_eq!(metadata.permissions().mode() & 0o777, 0o750);
    }
}

fn for_each_release(check: fn(&str)) {
    let entries = fs::read_dir(archives_dir()).unwrap().map(Result::unwrap);
    let folders: Vec<_> = entries.filter(|entry| entry.path().is_dir()).collect();
    assert!(folders.len() >= 3, "each log format has a release: {folders:?}");
    for folder in folders {
        let release = folder.file_name().into_string().unwrap();
        eprintln!("release {release}");
        check(&release);
    }
}

fn assert_single_node_runs(release: &str) {
    let archive_dir = unpack_archive(release, "one.tar.gz");
    let node_dir = archive_dir.path().join("3000");
    assert_same_export(&node_dir);
    let archive_dir = unpack_archive(release, "one.tar.gz");
    let node_dir = archive_dir.path().join("3000");
    // The first release took everyone on a listener without authentication for a super user.
    let lines = fs::read_to_string(node_dir.join("node.properties")).unwrap()
        + "\nsuper.users=User:ANONYMOUS\n";
    let node = Node::spawn(Path::new(YAKT), &node_dir, "info", &lines);
    node.wait_until_ready();
    assert_same_responses(&node, &node_dir);
    make::create_topics(&node, "new", 3);
    node.stop();
    let node = Node::spawn(Path::new(YAKT), &node_dir, "info", &lines);
    node.wait_until_ready();
    node.http_get("/v1/topics/new-2");
}

fn assert_quorum_runs(release: &str) {
    let archive_dir = unpack_archive(release, "three.tar.gz");
    (1..=3).for_each(|id| assert_same_export(&archive_dir.path().join(id.to_string())));
    let archive_dir = unpack_archive(release, "three.tar.gz");
    let has_recording =
        |id: &i32| archive_dir.path().join(id.to_string()).join("told/deltas.json").exists();
    let recording_dir = archive_dir.path().join((1..=3).find(has_recording).unwrap().to_string());
    // Others may have the ports that they had.
    let voters = make::voter_configs(&[
        ports::allocate_port(),
        ports::allocate_port(),
        ports::allocate_port(),
    ]);
    let start = |(id, lines): &(i32, String)| {
        Node::spawn(Path::new(YAKT), &archive_dir.path().join(id.to_string()), "info", lines)
    };
    let nodes: Vec<_> = voters.iter().map(start).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    nodes.iter().for_each(|node| assert_same_responses(node, &recording_dir));
    make::create_topics(&nodes[0], "new", 3);
    nodes.into_iter().for_each(Node::kill);
    let nodes: Vec<_> = voters.iter().map(start).collect();
    for node in &nodes {
        node.wait_until_ready();
        node.http_get("/v1/topics/new-2");
    }
}

/// Two of three nodes know all that was committed, and one does not know that it does.
#[test]
fn export_to_kafka_needs_majority_of_logs() {
    let archive_dir = unpack_archive("cd7b911", "three.tar.gz");
    let node_dir = archive_dir.path().join("1");
    let export_to_kafka = |extra_args: &[&str]| {
        let args =
            ["export", "-c", "node.properties", "-o", "back", "--controllers", "41@a:1,42@b:1"];
        yakt_command(&node_dir, &[&args[..], extra_args].concat()).output().unwrap()
    };
    let stderr = String::from_utf8(export_to_kafka(&[]).stderr).unwrap();
    assert!(stderr.contains("1 of 3 controllers are not a majority"), "{stderr}");
    assert!(!node_dir.join("back").exists());
    assert_eq!(successful_stdout(export_to_kafka(&["--from", "../2/data"])), "back/41\nback/42\n");

    let lines = "process.roles=controller\nnode.id=900\nlisteners=CONTROLLER://127.0.0.1:9093\n\
                 controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:9093\n\
                 log.dirs=again\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
    fs::write(node_dir.join("again.properties"), lines).unwrap();
    let take_over =
        ["take-over", "-c", "again.properties", "--from", "back/41", "--from", "back/42"];
    let stdout = successful_stdout(
        yakt_command(&node_dir, &[&take_over[..], &["--check"]].concat()).output().unwrap(),
    );
    assert!(stdout.ends_with("No obstacles found.\n"), "{stdout}");
}

/// The committed log and the state, record by record, are what the release made of them.
fn assert_same_export(node_dir: &Path) {
    let expected = read_files(&node_dir.join("told/kafka"));
    assert!(expected.len() > 1);
    for ((expected_name, bytes), (name, actual_bytes)) in
        expected.iter().zip(export_files(Path::new(YAKT), node_dir, "now"))
    {
        assert_eq!((expected_name, bytes.len()), (&name, actual_bytes.len()));
        assert!(*bytes == actual_bytes, "{name} differs");
    }
}

/// Checks that a running node reports everything that the release reported.
fn assert_same_responses(node: &Node, node_dir: &Path) {
    for (method, path, body, file) in STATE_REQUESTS {
        let expected = fs::read_to_string(node_dir.join("told").join(file)).unwrap();
        let actual = parse_json_body(&node.http_request(method, path, body));
        assert_json_subset(
            &strip_controllers(serde_json::from_str(&expected).unwrap()),
            &strip_controllers(actual),
            path,
        );
    }
}

/// The part of the state that a node's start does not change: controllers register again.
fn strip_controllers(mut state: Value) -> Value {
    let Some(Value::Array(changes)) = state.get_mut("changes") else {
        return state;
    };
    changes.retain(|change| change["kind"] != "controller");
    Value::Array(std::mem::take(changes))
}

fn archives_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/released")
}

fn run_tar(args: &[&str], directory: &Path) {
    let result = Command::new("tar").args(args).current_dir(directory).output();
    let result = result.expect("tests need tar");
    assert!(result.status.success(), "{result:?}");
}

/// A copy of what an archive holds: for each node a folder with `data` and `told`.
fn unpack_archive(release: &str, archive: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let archive = archives_dir().join(release).join(archive);
    run_tar(&["-xzf", archive.to_str().unwrap()], directory.path());
    directory
}

/// Kafka's own files of a stopped node, by name.
fn export_files(program: &Path, node: &Path, output: &str) -> Vec<(String, Vec<u8>)> {
    for option in ["--log", "--snapshot"] {
        let result = Command::new(program)
            .args(["export", option, "-c", "node.properties", "-o", output])
            .current_dir(node)
            .output()
            .unwrap();
        assert!(result.status.success(), "{result:?}");
    }
    read_files(&node.join(output))
}

fn read_files(folder: &Path) -> Vec<(String, Vec<u8>)> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap());
    let actual_bytes = |entry: fs::DirEntry| {
        (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap())
    };
    let mut files: Vec<_> = entries.map(actual_bytes).collect();
    files.sort();
    files
}

/// The body of an answer.
fn parse_json_body(response: &str) -> Value {
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200"), "{response}");
    let text = if head.to_lowercase().contains("transfer-encoding: chunked") {
        let mut text = String::new();
        let mut remaining_body = body;
        while let Some((size, chunk)) = remaining_body.split_once("\r\n") {
            let size = usize::from_str_radix(size, 16).unwrap();
            text.push_str(&chunk[..size]);
            remaining_body = &chunk[size + 2..];
        }
        text
    } else {
        body.to_owned()
    };
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Checks that everything reported then is still reported; additions are allowed.
#[track_caller]
fn assert_json_subset(expected: &Value, actual: &Value, path: &str) {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(actual)) => {
            for (key, value) in expected {
                let actual_value =
                    actual.get(key).unwrap_or_else(|| panic!("{path}: {key} is gone"));
                assert_json_subset(value, actual_value, &format!("{path}/{key}"));
            }
        }
        (Value::Array(expected), Value::Array(actual)) => {
            assert_eq!(expected.len(), actual.len(), "{path}");
            for (index, (expected, actual)) in expected.iter().zip(actual).enumerate() {
                assert_json_subset(expected, actual, &format!("{path}/{index}"));
            }
        }
        _ => assert_eq!(expected, actual, "{path}"),
    }
}
