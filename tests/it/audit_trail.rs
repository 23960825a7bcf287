//! The audit trail on the command line and in the log: old values, filters, times, and all forms of addresses.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Output, Stdio};

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, TopicName};
use serde_json::json;
use testkit::node::{CLUSTER, Node};

use crate::binary::{YAKT, start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::ports;
use crate::requests::{self, TOPIC};

/// A node on fixed ports with the brokers 101, 102 and 103, and the address of its HTTP listener.
pub(super) fn start_node_with_brokers(root: &Path, rack: &str) -> (Node, String) {
    let [kafka, http] = [(); 2].map(|()| ports::free_address());
    let lines = format!(
        "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://{kafka}\n\
         controller.quorum.bootstrap.servers={kafka}\nyakt.http.listeners=http://{http}\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS\n"
    );
    let node = Node::spawn(Path::new(YAKT), root, "info", &lines);
    node.wait_until_ready();
    for id in 101..=103 {
        let fields = json!({"brokerId": id, "brokerHost": "127.0.0.1", "brokerPort": ports::allocate_port(), "rackId": format!("{id}{rack}")});
        let body = json!({"name": "RegisterBrokerRecord", "fields": fields}).to_string();
        let response = node.http_request("POST", "/register_broker", &body);
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }
    (node, http)
}

pub(super) fn run_yakt(root: &Path, args: &[&str]) -> Output {
    yakt_command(root, args).env("TMPDIR", root).output().unwrap()
}

fn set_retention(node: &Node, ms: &str) {
    let response =
        node.send_request(&requests::set_config_request(TOPIC, "orders", "retention.ms", ms), 1);
    assert_eq!(response.responses[0].error_code, 0);
}

/// The lines of `yakt tail` without time and author.
fn change_lines(output: Output) -> Vec<String> {
    let text = |line: &str| {
        let change = line.split_once("): ").map_or(line, |(_, text)| text);
        change.rsplit_once("  [--request ").map_or(change, |(text, _)| text).to_owned()
    };
    successful_stdout(output).lines().map(text).collect()
}

fn stderr_text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn cli_output_and_server_log_show_previous_values() {
    let directory = temp_directory();
    let root = directory.path();
    let (node, http) = start_node_with_brokers(root, "");
    assert_eq!(
        node.send_request(&requests::create_topic_request("orders", 1, 1), 7).topics[0].error_code,
        0
    );
    let first_replica =
        node.get_json("/v1/topics/orders")["partitions"][0]["replicas"][0].as_i64().unwrap() as i32;
    let other_broker = if first_replica == 101 { 102 } else { 101 };
    set_retention(&node, "5");
    let start_offset =
        (node.get_json("/v1/audit?topic=orders")["entries"][0]["offset"].as_i64().unwrap() + 1)
            .to_string();

    let mut follow = yakt_command(
        root,
        &["tail", &http, "--since", "10 min ago", "--action", "config", "--topic", "orders"],
    );
    let mut follow = follow.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(follow.stdout.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().contains("retention.ms = 5 (was not set)  [--request "));
    set_retention(&node, "7");
    assert!(lines.next().unwrap().unwrap().contains("retention.ms = 7 (was 5)  [--request "));
    drop(lines);
    follow.wait().unwrap();

    let partition = ReassignablePartition::default()
        .with_replicas(Some(vec![BrokerId(first_replica), BrokerId(other_broker)]));
    let topic = ReassignableTopic::default()
        .with_name(TopicName("orders".into()))
        .with_partitions(vec![partition]);
    let response = node
        .send_request(&AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]), 0);
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
    let expected = [
        "orders: retention.ms = 7 (was 5)".to_owned(),
        format!(
            "orders-0: reassigning, replicas {first_replica},{other_broker} (was {first_replica})"
        ),
    ];
    let check = |address: &str| {
        let tail =
            |args: &[&str]| run_yakt(root, &[&["tail", address, "--until", "now"], args].concat());
        assert_eq!(
            change_lines(tail(&["--since", &start_offset, "--topic", "orders"]))[..2],
            expected,
            "{address}"
        );
        assert_eq!(
            change_lines(tail(&["--by", "people", "-q", "= 7"])),
            expected[..1],
            "{address}"
        );
        let cluster_changes = successful_stdout(tail(&["--by", "cluster"]));
        assert!(
            cluster_changes.contains("became the active") && !cluster_changes.contains("retention"),
            "{cluster_changes}"
        );
        assert!(
            stderr_text(&tail(&["--action", "topic.deleted"])).contains("There is no action"),
            "{address}"
        );
        let unix_time = tail(&["--since", "1700000000", "--action", "topic.create"]);
        assert!(stderr_text(&unix_time).contains("is read as the Unix time"), "{unix_time:?}");
        assert_eq!(change_lines(unix_time).len(), 1);
        assert!(
            stderr_text(&tail(&["--since", "2020-01-01 06:14"]))
                .contains("is read as local time, which is ")
        );
        assert_eq!(successful_stdout(run_yakt(root, &["tail", address, "--until", "-1h"])), "");

        let diff = run_yakt(root, &["diff", address, "--since", &start_offset]);
        let text = String::from_utf8_lossy(&diff.stdout);
        assert!(
            diff.status.code() == Some(1) && text.lines().any(|line| line == expected[0]),
            "{diff:?}"
        );
        assert_eq!(
            successful_stdout(run_yakt(root, &["diff", address, "--since", "2h", "--until", "1h"])),
            ""
        );
    };
    check(&http);
    let log = node.stop();
    check("data");
    let author = "by IncrementalAlterConfigs of User:ANONYMOUS (broker)";
    assert!(
        log.contains(&format!("{author}: {}", expected[0])) && log.contains(&expected[1]),
        "{log}"
    );
}

#[test]
#[ignore = "it takes long"]
fn every_command_takes_every_form_of_address() {
    let directory = temp_directory();
    let root = directory.path();
    let (node, http) = start_node_with_brokers(root, "");
    assert_eq!(
        node.send_request(&requests::create_topic_request("orders", 1, 1), 7).topics[0].error_code,
        0
    );
    // The log that the controller listener provides begins here.
    assert!(node.http_request("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 200"));
    let kafka = node.kafka_address();
    let broker =
        format!("process.roles=broker\nnode.id=1\ncontroller.quorum.bootstrap.servers={kafka}\n");
    fs::write(root.join("broker.properties"), broker).unwrap();
    let addresses = [
        kafka.to_owned(),
        http.clone(),
        format!("http://{http}/#/topics"),
        format!("http://{kafka}"),
        format!("CONTROLLER://{kafka}"),
        format!("3000@{kafka}"),
        format!("127.0.0.1:{},{http}", ports::allocate_port()),
        "node.properties".to_owned(),
        "broker.properties".to_owned(),
    ];
    for address in &addresses {
        for (args, expected) in [
            (&["status"][..], CLUSTER),
            (&["dump"], "orders"),
            (&["moves"], "No decommission"),
            (&["backup", "-o", "backups"], CLUSTER),
            (&["tail", "--since", "-1h", "--until", "now"], "User:ANONYMOUS (broker"),
            (&["diff", "--since", "-1h"], "created orders"),
        ] {
            let output = run_yakt(root, &[args, &[address]].concat());
            let is_printed = String::from_utf8_lossy(&output.stdout).contains(expected);
            assert!(is_printed && output.stderr.is_empty(), "{args:?} {address}: {output:?}");
        }
        let log = run_yakt(root, &["dump", "--log", address]);
        let has_warning = log.stderr.starts_with(b"yakt: this log has no changes before offset ");
        assert!(log.status.success() && has_warning, "{address}: {log:?}");
    }

    // No other file stands for a node with default settings.
    fs::write(root.join("saved.jsonl"), successful_stdout(run_yakt(root, &["dump", kafka])))
        .unwrap();
    fs::write(root.join("notes.txt"), "topics: orders\n").unwrap();
    for (args, cause) in [
        (&["diff", "saved.jsonl", kafka][..], "saved.jsonl is JSON"),
        (&["tail", "saved.jsonl"], "saved.jsonl is JSON"),
        (&["dump", "notes.txt"], "not the properties file"),
        (&["diff", "yesterday", kafka], "use --since yesterday"),
        (&["tail", kafka, "--since", "05/12/2026"], "is ambiguous"),
        (&["moves", kafka, "--throttle", "50Mb/s"], "is ambiguous"),
    ] {
        let output = run_yakt(root, args);
        assert!(
            !output.status.success() && stderr_text(&output).contains(cause),
            "{args:?}: {output:?}"
        );
    }
}

#[test]
fn tail_without_http_warns_about_missing_authors_and_history() {
    let directory = temp_directory();
    let root = directory.path();
    // The node does not name an HTTP port that the system has chosen.
    let kafka = ports::free_address();
    let node = start_standalone(
        root,
        "info",
        &format!("listeners=CONTROLLER://{kafka}\ncontroller.quorum.bootstrap.servers={kafka}"),
    );
    let create = |name: &str| {
        let body = json!({"name": "TopicRecord", "fields": {"name": name}}).to_string();
        assert!(node.http_request("POST", "/create_topic", &body).starts_with("HTTP/1.1 200"));
    };
    create("old");
    assert!(node.http_request("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 200"));
    create("new");
    let output = run_yakt(root, &["tail", node.kafka_address(), "--since", "-1h"]);
    let warnings = stderr_text(&output);
    assert!(
        warnings.contains("without their authors") && warnings.contains("no changes before offset"),
        "{output:?}"
    );
    assert!(successful_stdout(output).ends_with("Z  created new\n"));
}
