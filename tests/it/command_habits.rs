//! The options that users of other tools expect: `--wait`, `--timeout`, `--bootstrap-controller` and a variable for the login.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;

use serde_json::Value;
use testkit::node::{CLUSTER, Node, three_voter_configs};
use testkit::process::Process;

use crate::binary::{YAKT, successful_stdout, temp_directory, yakt_command};
use crate::ports::free_address;

const POLLS_MAX: usize = 600;

fn run(directory: &Path, line: &str) -> Output {
    yakt_command(directory, &line.split(' ').collect::<Vec<_>>()).output().unwrap()
}

/// The exit status, and standard output followed by standard error.
fn run_for_text(directory: &Path, line: &str) -> (Option<i32>, String) {
    let output = run(directory, line);
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// A quorum of one.
fn start_voter(root: &Path, address: &str) -> Node {
    let lines = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://{address}\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{address}\n"
    );
    Node::spawn(Path::new(YAKT), root, "info", &lines)
}

/// The ready voters 1 to 3. Their files have the ports of their HTTP listeners.
fn start_quorum(roots: &[tempfile::TempDir; 3]) -> Vec<Node> {
    let start = |(root, lines): (&tempfile::TempDir, String)| {
        let lines = format!("{lines}yakt.http.listeners=http://{}\n", free_address());
        Node::spawn(Path::new(YAKT), root.path(), "info", &lines)
    };
    let nodes: Vec<_> = roots.iter().zip(three_voter_configs().0).map(start).collect();
    let command = format!("status {} --wait 2m", nodes[0].kafka_address());
    successful_stdout(run(roots[0].path(), &command));
    nodes
}

/// Waits until a leader has these voters, and returns its id.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "the test samples the status at intervals")]
fn wait_for_voters(address: &str, expected: &[i64]) -> i64 {
    let mut quorum = Value::Null;
    for _ in 0..POLLS_MAX {
        let output = run(Path::new("/"), &format!("status {address} --json"));
        quorum =
            serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default()["quorum"].take();
        let voters = quorum["voters"].as_array().into_iter().flatten();
        if voters.filter_map(|voter| voter["id"].as_i64()).eq(expected.iter().copied()) {
            return quorum["leader"].as_i64().unwrap();
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    panic!("the voters are not {expected:?}: {quorum}");
}

#[test]
fn status_waits_for_a_controller_that_starts_later() {
    let (root, address) = (temp_directory(), free_address());
    let mut command = yakt_command(root.path(), &["status", "--wait", &address, "--timeout", "2m"]);
    let mut status = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped())).unwrap();
    let mut messages = BufReader::new(status.child.stderr.take().unwrap()).lines();
    let message = messages.next().unwrap().unwrap();
    assert!(message.starts_with(&format!("Waiting: {address} cannot be reached")), "{message}");
    let _node = start_voter(root.path(), &address);
    let text = std::io::read_to_string(status.child.stdout.take().unwrap()).unwrap();
    assert!(text.ends_with("Cluster is healthy.\n"), "{text}");
    assert!(status.child.wait().unwrap().success());
}

#[test]
fn status_does_not_wait_for_an_invalid_file() {
    let root = temp_directory();
    let (code, text) = run_for_text(root.path(), "status --wait missing.properties");
    assert!(code == Some(1) && text.starts_with("yakt: cannot read missing.properties"), "{text}");
}

#[test]
fn commands_name_a_silent_controller_and_end_at_their_timeout() {
    let root = temp_directory();
    let silent_listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent_listener.local_addr().unwrap();
    let expired = format!("has expired while waiting for a response from {address}\n");
    for (command, expected) in [("can-stop 1", 1), ("tail", 1), ("dump", 1), ("diff --since 1m", 2)]
    {
        let line = format!("{command} --bootstrap-controller {address} --timeout 1s");
        let (code, text) = run_for_text(root.path(), &line);
        assert!(code == Some(expected) && text.ends_with(&expired), "{command}: {code:?} {text}");
    }
    let (code, text) = run_for_text(root.path(), &format!("status {address} --timeout 8s"));
    assert_eq!(code, Some(1));
    assert_eq!(
        text,
        format!("Waiting for a response from {address}.\nyakt: --timeout 8s {expired}")
    );
    let (code, text) = run_for_text(root.path(), &format!("report {address} -o - --timeout 1s"));
    assert!(
        code == Some(0) && text.contains("== Versions ==") && text.contains(&expired),
        "{text}"
    );
}

#[test]
fn commands_take_the_bootstrap_controller_option() {
    let root = temp_directory();
    let node = start_voter(root.path(), &free_address());
    for command in ["status --wait 2m", "moves --wait 1m", "dump", "tail --until now", "elect -y"] {
        let line = format!("{command} --bootstrap-controller {}", node.kafka_address());
        successful_stdout(run(root.path(), &line));
    }
    assert_eq!(run(root.path(), "version").stdout, run(root.path(), "--version").stdout);
}

#[test]
#[ignore = "it takes long"]
fn voters_are_added_and_removed() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    let mut nodes = start_quorum(&roots);
    let addresses: Vec<_> = nodes.iter().map(|node| node.kafka_address().to_owned()).collect();
    let (new_root, new_address) = (temp_directory(), free_address());
    let root = new_root.path();
    let lines = format!(
        "process.roles=controller\nnode.id=4\nlisteners=CONTROLLER://{new_address}\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers={}\n",
        addresses.join(",")
    );
    std::fs::write(root.join("node.properties"), format!("log.dirs=data\n{lines}")).unwrap();
    let (code, text) = run_for_text(root, "add-controller node.properties -y");
    assert!(code == Some(1) && text.contains("data is not formatted"), "{text}");
    successful_stdout(run(root, &format!("format node.properties -t {CLUSTER} -N")));
    let _new_node = Node::spawn(Path::new(YAKT), root, "info", &lines);

    // Kafka's form of the command, at the observer's own address.
    wait_for_voters(&new_address, &[1, 2, 3]);
    let options = format!("--bootstrap-controller {new_address} --command-config node.properties");
    let plan = successful_stdout(run(root, &format!("add-controller {options}")));
    assert!(plan.starts_with(&format!("Controller 4 would be added, at {new_address}.")), "{plan}");
    wait_for_voters(&addresses[0], &[1, 2, 3]);
    for expected in ["Controller 4 is added.", "Controller 4 is a voter already."] {
        let text = successful_stdout(run(root, "add-controller node.properties --yes"));
        assert!(text.starts_with(expected), "{text}");
    }
    let leader = wait_for_voters(&new_address, &[1, 2, 3, 4]).min(3);

    let (code, text) = run_for_text(root, "remove-controller 9 node.properties --yes");
    assert_eq!(
        (code, &*text),
        (Some(1), "yakt: node 9 is not a voter; the voters are 1, 2, 3, 4\n")
    );
    successful_stdout(run(root, &format!("remove-controller {leader} {new_address}")));
    wait_for_voters(&new_address, &[1, 2, 3, 4]);
    let own_address = &addresses[leader as usize - 1];
    successful_stdout(run(root, &format!("remove-controller {leader} {own_address} --yes")));
    let others: Vec<_> = (1..=3).filter(|id| *id != leader).collect();
    nodes.remove(leader as usize - 1).kill();
    let leader = wait_for_voters(&new_address, &[others[0], others[1], 4]);

    // With one of three voters down, only that one can be removed.
    let index = usize::from(others[0] == leader);
    let (dead_id, running_id) = (others[index], others[1 - index]);
    nodes.remove(index).kill();
    let (code, text) =
        run_for_text(root, &format!("remove-controller {running_id} {new_address} -y"));
    assert!(code == Some(2) && text.contains(&format!("controller {dead_id}.")), "{text}");
    let text = successful_stdout(run(root, "add-controller node.properties"));
    assert!(text.contains(&format!("With {dead_id} down, as now, it tolerates 0")), "{text}");
    successful_stdout(run(root, &format!("remove-controller {dead_id} {new_address} -y")));
    wait_for_voters(&new_address, &[running_id, 4]);
}

#[test]
#[ignore = "it takes long"]
fn stopped_controller_is_removed_and_unregistered() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    for (root, lines) in roots.iter().zip(three_voter_configs().0) {
        std::fs::write(root.path().join("a.properties"), format!("log.dirs=data\n{lines}"))
            .unwrap();
        successful_stdout(run(
            root.path(),
            &format!("format a.properties -t {CLUSTER} -r 4.4-IV2"),
        ));
    }
    let mut nodes = start_quorum(&roots);
    nodes[0].wait_for_response_text("/v1/audit?action=controller", "controller 3 started");
    nodes.pop().unwrap().kill();
    nodes[0].wait_for_response_text("/v1/health", "offline_controllers");
    let command = "remove-controller 3 node.properties --unregister --yes";
    for _ in 0..2 {
        let text = successful_stdout(run(roots[0].path(), command));
        assert!(text.ends_with("Controller 3 is not registered any more.\n"), "{text}");
    }
    wait_for_voters(nodes[0].kafka_address(), &[1, 2]);
    let log = successful_stdout(run(
        roots[0].path(),
        &format!("dump {} --log", nodes[0].kafka_address()),
    ));
    assert_eq!(
        log.to_lowercase().replace('_', "").matches("unregistercontroller").count(),
        1,
        "{log}"
    );
}

#[test]
#[ignore = "it takes long"]
fn report_of_a_dead_controller_names_the_node_that_it_describes() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    let mut nodes = start_quorum(&roots);
    nodes.pop().unwrap().kill();
    let (code, text) = run_for_text(roots[2].path(), "report node.properties -o -");
    assert_eq!(code, Some(0));
    for expected in [
        "== Configuration ==\nSource: node.properties and the environment",
        "== Metrics ==\nSource: node 1 at http://127.0.0.1:",
        "yakt: node 3 does not answer over HTTP, so parts of the report describe node 1;",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    nodes[0].wait_for_response_text("/v1/health", "offline_controllers");
    let command = format!("status {} --wait 2s", nodes[0].kafka_address());
    let (code, text) = run_for_text(roots[0].path(), &command);
    assert!(code == Some(2) && text.contains("\nProblems\n"), "{text}");
}
