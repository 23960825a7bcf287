//! A node refuses peers whose release is too old. These tests build such releases from git.

use std::path::Path;

use serde_json::json;
use testkit::node::{Node, three_voter_configs};

use crate::binary::{YAKT, released_binary, temp_directory, yakt_command};

const REMEDY: &str = "Upgrade all controllers to 0.7.0 first";

/// One voter gets this release, takes no entry, and can return to the old one.
fn assert_quorum_is_refused(old_program: &Path) {
    let (roots, (configs, _)) = ([(); 3].map(|()| temp_directory()), three_voter_configs());
    let start = |program: &Path, index: usize| {
        Node::spawn(program, roots[index].path(), "info", &configs[index])
    };
    let nodes = [0, 1, 2].map(|index| start(old_program, index));
    nodes.iter().for_each(Node::wait_until_ready);
    let [first, second, third] = nodes;
    third.stop();

    let upgraded = start(Path::new(YAKT), 2);
    for id in [1, 2] {
        upgraded.wait_for_log(&format!("refused controller {id}: it runs a release before 0.7.0"));
    }
    [&first, &second].into_iter().for_each(Node::wait_until_ready);
    let response = first.http_request(
        "POST",
        "/create_topic",
        &json!({"name": "TopicRecord", "fields": {"name": "later"}}).to_string(),
    );
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    second.wait_for_response_text("/v1/topics", "later");
    assert!(!upgraded.http_get("/v1/topics?consistent=false").contains("later"));
    for path in ["/v1/topics", "/readyz"] {
        let response = upgraded.http_request("GET", path, "");
        assert!(response.starts_with("HTTP/1.1 503"), "{path}: {response}");
    }
    assert!(upgraded.stop().contains(REMEDY));

    let doctor = yakt_command(roots[2].path(), &["doctor", "node.properties"]).output().unwrap();
    let findings = String::from_utf8_lossy(&doctor.stdout);
    assert!(!doctor.status.success() && findings.contains(REMEDY), "{findings}");
    start(old_program, 2).wait_for_response_text("/v1/topics", "later");
}

#[test]
#[ignore = "it needs an earlier release"]
fn quorum_of_0_2_0_is_refused() {
    assert_quorum_is_refused(&released_binary("YAKT_0_2_0", "54508c63"));
}

#[test]
#[ignore = "it needs an earlier release"]
fn quorum_of_0_6_0_is_refused() {
    assert_quorum_is_refused(&released_binary("YAKT_0_6_0", "67894654"));
}
