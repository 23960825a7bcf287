//! `yakt status`, `/v1/health`, `/readyz` and `/metrics` of running nodes show the same problems.

use std::path::Path;

use serde_json::Value;
use testkit::node::{Node, three_voters};
use yakt::ids::Uuid;

use crate::binary::{YAKT, directory, start_standalone, yakt};
use crate::requests;

/// Waits until every interface of this node shows these problems and no others. The web console shows `/v1/health`.
pub(crate) fn assert_problems_reported(node: &Node, problems: &[&str]) {
    for name in problems {
        node.wait_for("/v1/health", &format!(r#""name":"{name}""#));
        node.wait_for("/readyz", &format!(r#""{name}""#));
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
    let health = node.json("/v1/health");
    assert_eq!(names(&health), problems);
    assert_eq!(node.json("/readyz")["problems"], Value::from(problems));

    let metrics = node.get("/metrics");
    let raised = metrics.lines().filter(|line| !line.ends_with(" 0"));
    let raised =
        raised.filter_map(|line| line.strip_prefix("yakt_problems{name=\"")?.split('"').next());
    assert_eq!(raised.collect::<Vec<_>>(), problems);

    let status = |extra_args: &[&str]| {
        let output =
            yakt(Path::new("/"), &["status", node.kafka()]).args(extra_args).output().unwrap();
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
    let roots = [directory(), directory(), directory()];
    let start = |(root, lines): (&tempfile::TempDir, String)| {
        Node::spawn(Path::new(YAKT), root.path(), "info", &lines)
    };
    let mut nodes: Vec<_> = roots.iter().zip(three_voters().0).map(start).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    nodes.remove(0).kill();
    nodes.iter().for_each(|node| assert_problems_reported(node, &["offline_controllers"]));
}

#[test]
fn refused_broker_is_reported_as_problem() {
    let root = directory();
    let node = start_standalone(root.path(), "info", "");
    let registration = requests::registration(1, "another-cluster", Uuid::from_u128(7));
    assert_ne!(node.request(&registration, 4).error_code, 0);
    assert_problems_reported(&node, &["refused_brokers"]);
}
