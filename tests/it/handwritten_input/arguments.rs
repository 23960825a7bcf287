//! Tests arguments as people type them, against a running node.

use std::path::Path;

use testkit::node::Node;

use crate::audit_trail::{run_yakt, start_node_with_brokers};
use crate::binary::temp_directory;
use crate::requests;

/// A node with the brokers 101 to 103, and the topics `a` and `b`.
fn start_cluster(root: &Path) -> Node {
    let (node, _) = start_node_with_brokers(root, "");
    for name in ["a", "b"] {
        let response = node.send_request(&requests::create_topic_request(name, 3, 1), 7);
        assert_eq!(response.topics[0].error_code, 0);
    }
    node
}

/// Runs a command, and returns its output. `|` separates the arguments, and `@` is the node's address.
#[track_caller]
fn check_command(root: &Path, node: &Node, line: &str, status: i32, expected: &str) -> String {
    let line = line.replace('@', node.kafka_address());
    let output = run_yakt(root, &line.split('|').collect::<Vec<_>>());
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(status), "{line}: {text}");
    assert!(text.contains(expected), "{line}: {text}");
    text
}

#[test]
fn arguments_are_accepted_or_the_cause_is_named() {
    let directory = temp_directory();
    let root = directory.path();
    let node = start_cluster(root);
    let hint = "Write a list with commas and without spaces";
    std::fs::write(root.join("upper"), "process.roles=CONTROLLER\n").unwrap();
    std::fs::write(root.join("rules"), "all.config.retention.ms=1h30m..1w\n").unwrap();
    for (line, status, expected) in [
        ("can-stop|101, 102|@|--accept-outage|a, b|--json", 0, "101,\n    102\n"),
        ("demote| 101 ,102|@|--json", 0, "\"id\": 102"),
        ("rebalance|@|--topic|a, b|--json", 0, "rebalance of a, b"),
        ("rebalance|@|--exclude|a, b|--json", 0, "rebalance except a, b"),
        ("rebalance|@|--topic|", 1, "the name is empty"),
        ("can-stop|101|102", 1, hint),
        ("can-stop|101,|102", 1, hint),
        ("can-stop|101|102|@", 1, hint),
        ("rebalance|--topic|a|b", 1, hint),
        ("replication-factor|0|@|--topic|a", 1, "FACTOR is 0: it must be a number from 1"),
        ("replication-factor|@|--topic|a", 1, "it must be a number from 1"),
        ("diff|@|--since|nonsense", 2, "it must be a time"),
        ("diff|--nonsense", 2, "unexpected argument"),
        ("diff", 2, "required"),
        ("diff|--help", 0, "Exit status"),
        ("status|--nonsense", 1, "unexpected argument"),
        ("tail|@|--since|last week|--until|now|--topic|b", 0, "created b"),
        ("tail|@|--since|20261226|--until|now", 1, "; for the date, write 2026-12-26"),
        ("tail|@|--until|20261226", 1, "20261226 is read as an offset, and the log ends at"),
        ("rebalance|@|--throttle|50", 0, "read as 50 bytes per second. For megabytes, write 50MB"),
        ("doctor|upper", 1, "it must be controller, in lower case"),
        ("policy|@|--file|rules|--yes", 0, "retention.ms"),
        ("policy|@|--export", 0, "all.config.retention.ms=90m..7d"),
    ] {
        check_command(root, &node, line, status, expected);
    }
    for line in ["rebalance|@|--throttle|50B", "tail|@|--since|0|--until|1000000000"] {
        assert!(!check_command(root, &node, line, 0, "").contains("is read as"), "{line}");
    }
    let response = node.http_request("POST", "/v1/rebalance?throttle=50&dry_run=true", "");
    assert!(response.contains("yakt-warning: The throttle 50 has no unit"), "{response}");
    assert!(response.contains(r#""throttle":50,"#), "{response}");
    node.stop();
    let output = run_yakt(root, &["tail", "data", "--since", "5000000"]);
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.contains("5000000 is read as an offset, and the log ends at"), "{error}");
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn cancellation_needs_neither_the_factor_nor_the_operation() {
    let directory = temp_directory();
    let root = directory.path();
    let node = start_cluster(root);
    let check = |line, status, expected| check_command(root, &node, line, status, expected);
    let operations = || node.get_json("/v1/moves")["operations"].as_array().unwrap().len();
    // No broker copies anything, so these operations do not end.
    let change_factor = "replication-factor|2|@|--topic|a, b|--yes|--force";
    for line in [
        "replication-factor|--cancel|@",
        "replication-factor|--cancel|-c|node.properties",
        "replication-factor|2|@|--cancel",
    ] {
        check(change_factor, 0, "replication factor of a to 2, b to 2");
        check(line, 0, "Cancelled.");
        assert_eq!(operations(), 0, "{line}");
    }
    check("moves|@|--cancel", 1, "has work left");

    let body = r#"{"name": "RegisterBrokerRecord", "fields": {"brokerId": 104}}"#;
    assert!(node.http_request("POST", "/register_broker", body).starts_with("HTTP/1.1 200"));
    check("decommission|101, 104|@|--yes|--force", 0, "decommission of brokers 101, 104");
    check(change_factor, 0, "");
    check("rebalance|@|--yes", 0, "");
    assert_eq!(operations(), 3);
    let text = check("moves|@|--cancel", 0, "Broker 104 is empty and stays decommissioned");
    assert_eq!((text.matches("Cancelled.").count(), operations()), (3, 0), "{text}");
    check("decommission|101|@|--cancel", 1, "Broker 101 is not being decommissioned");
    check("decommission|104|@|--cancel", 0, "Cancelled.");
}
