//! `yakt status`, `/v1/health`, `/readyz` and `/metrics` of running nodes show the same problems.

use std::path::Path;

use serde_json::Value;
use testkit::node::{Node, three_voter_configs};
use yakt::ids::Uuid;

use crate::binary::{YAKT, start_standalone, temp_directory, yakt_command};
use crate::requests;

/// Waits until every interface of this node shows these problems and no others. The web console shows `/v1/health`.
pub(crate) fn assert_problems_reported(node: &Node, problems: &[&str]) {
    for name in problems {
        node.wait_for_response_text("/v1/health", &format!(r#""name":"{name}""#));
        node.wait_for_response_text("/readyz", &format!(r#""{name}""#));
    }
    let names = |health: &Value| -> Vec<String> {
        let problems = health["problems"].as_array().unwrap().iter();
        let is_complete =
            |problem: &&Value| problem["count"] == 1 && problem["hint"].as_str().is_some();
        problems
            .filter(is_complete)
            .map(|problem| problem["name"].as_str().unwrap().to_owned())
            .collect()
    };
    let health = node.get_json("/v1/health");
    assert_eq!(names(&health), problems);
    assert_eq!(node.get_json("/readyz")["problems"], Value::from(problems));

    let metrics = node.http_get("/metrics");
    let nonzero_lines = metrics.lines().filter(|line| !line.ends_with(" 0"));
    let raised_problems = nonzero_lines
        .filter_map(|line| line.strip_prefix("yakt_problems{name=\"")?.split('"').next());
    assert_eq!(raised_problems.collect::<Vec<_>>(), problems);

    let status = |extra_args: &[&str]| {
        let output = yakt_command(Path::new("/"), &["status", node.kafka_address()])
            .args(extra_args)
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let json: Value = serde_json::from_str(&status(&["--json"])).unwrap();
    assert_eq!((&json["problems"], &json["status"]), (&health["problems"], &health["status"]));
    let text = status(&[]);
    for problem in health["problems"].as_array().unwrap() {
        assert!(text.contains(problem["summary"].as_str().unwrap()), "{text}");
    }
}

#[test]
fn all_nodes_report_offline_controller() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    let start = |(root, lines): (&tempfile::TempDir, String)| {
        Node::spawn(Path::new(YAKT), root.path(), "info", &lines)
    };
    let mut nodes: Vec<_> = roots.iter().zip(three_voter_configs().0).map(start).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    nodes[1].wait_for_response_text("/metrics", "\nyakt_peer_round_trip_seconds{peer=\"");
    let metrics = nodes[1].http_get("/metrics");
    let syncs = metrics.lines().find_map(|line| line.strip_prefix("yakt_log_syncs_total "));
    assert!(syncs.is_some_and(|count| count != "0"), "{syncs:?}");
    nodes.remove(0).kill();
    nodes.iter().for_each(|node| assert_problems_reported(node, &["offline_controllers"]));
}

#[test]
fn refused_broker_is_reported_as_problem() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "");
    let registration = requests::broker_registration(1, "another-cluster", Uuid::from_u128(7));
    assert_ne!(node.send_request(&registration, 4).error_code, 0);
    assert_problems_reported(&node, &["refused_brokers"]);
}
