//! `yakt status`, `/v1/health`, `/readyz` and `/metrics` of running nodes show the same problems.

use std::path::Path;

use kafka_protocol::messages::alter_partition_request::{PartitionData, TopicData};
use kafka_protocol::messages::fetch_request::ReplicaState;
use kafka_protocol::messages::{AlterPartitionRequest, BrokerId, FetchRequest, MetadataRequest};
use serde_json::{Value, json};
use testkit::broker::heartbeat_request;
use testkit::node::{CLUSTER, Node, three_voter_configs};
use yakt_core::base::ids::Uuid;

use crate::binary::{YAKT, start_standalone, temp_directory, yakt_command};
use crate::requests;

/// More questions about the health than an election and the timeout of a voter leave time for.
const QUESTIONS_MAX: usize = 2_000;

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

/// Three ready voters, the leader first.
pub(crate) fn start_quorum(roots: &[tempfile::TempDir; 3]) -> Vec<Node> {
    let start = |(root, lines): (&tempfile::TempDir, String)| {
        Node::spawn(Path::new(YAKT), root.path(), "info", &lines)
    };
    let mut nodes: Vec<_> = roots.iter().zip(three_voter_configs().0).map(start).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    nodes[0].wait_for_response_text("/v1/health", r#""status":"healthy""#);
    let leader = nodes[0].get_json("/v1/quorum")["leader"].as_u64().unwrap();
    nodes.swap(0, leader as usize - 1);
    nodes
}

/// Waits for the problem with this name.
pub(crate) fn wait_for_problem(node: &Node, name: &str) -> Value {
    loop {
        node.wait_for_response_text("/v1/health", &format!(r#""name":"{name}""#));
        let health = node.get_json("/v1/health");
        let mut problems = health["problems"].as_array().unwrap().iter();
        if let Some(problem) = problems.find(|problem| problem["name"] == name) {
            return problem.clone();
        }
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test samples the status at intervals")]
#[ignore = "it takes long"]
fn all_nodes_report_offline_controller() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    let mut nodes = start_quorum(&roots);
    nodes[1].wait_for_response_text("/metrics", "\nyakt_peer_round_trip_seconds{peer=\"");
    let metrics = nodes[1].http_get("/metrics");
    let syncs = metrics.lines().find_map(|line| line.strip_prefix("yakt_log_syncs_total "));
    assert!(syncs.is_some_and(|count| count != "0"), "{syncs:?}");
    nodes.remove(0).kill();
    // Neither before the election nor after it is there a moment at which the cluster is healthy.
    for node in nodes.iter().cycle().take(QUESTIONS_MAX) {
        let health = node.get_json("/v1/health");
        assert_ne!(health["status"], "healthy");
        if health["problems"].to_string().contains("offline_controllers") {
            break;
        }
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    nodes.iter().for_each(|node| assert_problems_reported(node, &["offline_controllers"]));
}

#[test]
fn status_without_a_leader_says_which_voters_answer() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    let mut nodes = start_quorum(&roots);
    let node = nodes.pop().unwrap();
    nodes.into_iter().for_each(Node::kill);
    node.wait_for_response_text("/v1/quorum", r#""leader":null"#);
    node.wait_for_response_text("/v1/health", "recover_quorum");
    let http = format!("http://{}", node.banner_value("HTTP").trim_start_matches("http://"));
    for address in [node.kafka_address(), &http] {
        let status = |extra_args: &[&str]| {
            let mut command = yakt_command(Path::new("/"), &["status", address]);
            let output = command.args(extra_args).output().unwrap();
            assert_eq!(output.status.code(), Some(2), "{output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let text = status(&[]);
        assert!(text.contains("no leader; 1 of 3 voters answer"), "{text}");
        assert!(text.contains(&format!("  {}  answers\n", node.kafka_address())), "{text}");
        assert!(
            text.matches("  no answer: ").count() == 2
                && text.contains("Fallbacks   recover quorum (can lose data"),
            "{text}"
        );
        assert!(
            !text.contains("yakt recover") && status(&["--verbose"]).contains("`yakt recover`")
        );
        let json: Value = serde_json::from_str(&status(&["--json"])).unwrap();
        let voters = json["probed_voters"].as_array().unwrap();
        let failed_count = voters.iter().filter(|voter| voter["error"].is_string()).count();
        assert_eq!((&json["quorum"], voters.len(), failed_count), (&Value::Null, 3, 2));
    }
}

#[test]
fn refused_broker_is_reported_as_problem() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "");
    let registration = requests::broker_registration(1, "another-cluster", Uuid::from_u128(7));
    assert_ne!(node.send_request(&registration, 4).error_code, 0);
    assert_problems_reported(&node, &["refused_brokers"]);
}

#[test]
fn new_leader_names_the_isolated_leader_and_the_broker_of_another_cluster() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    let mut nodes = start_quorum(&roots);
    let post = |path: &str, name: &str, fields: Value| -> Value {
        let body = json!({"name": name, "fields": fields}).to_string();
        let response = nodes[0].http_request("POST", path, &body);
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        response.split_once("\r\n\r\n").unwrap().1.parse().unwrap()
    };
    for id in 101..=103 {
        post("/register_broker", "RegisterBrokerRecord", json!({"brokerId": id}));
    }
    let id = post("/create_topic", "TopicRecord", json!({"name": "t"}))["topicUUID"].clone();
    let fields = json!({"topicUUID": id, "partitionId": 0, "replicas": [101, 102, 103]});
    post("/create_partition", "PartitionRecord", fields);
    let metadata = nodes[0].send_request(&MetadataRequest::default().with_topics(None), 12);
    let state = &nodes[0].get_json("/v1/topics/t")["partitions"][0];
    let epoch = |name: &str| state[name].as_i64().unwrap() as i32;
    let partition = PartitionData::default()
        .with_leader_epoch(epoch("leader_epoch"))
        .with_partition_epoch(epoch("partition_epoch"))
        .with_new_isr(vec![BrokerId(101)]);
    let topic = TopicData::default()
        .with_topic_id(metadata.topics[0].topic_id)
        .with_partitions(vec![partition]);
    let request = AlterPartitionRequest::default()
        .with_broker_id(BrokerId(101))
        .with_broker_epoch(
            nodes[0].get_json("/v1/brokers")["brokers"][0]["epoch"].as_i64().unwrap(),
        )
        .with_topics(vec![topic]);
    assert_eq!(nodes[0].send_request(&request, 2).topics[0].partitions[0].error_code, 0);

    // Such a broker never learns who leads.
    let fetch = FetchRequest::default()
        .with_cluster_id(Some("another\ncluster".into()))
        .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(7)));
    assert_ne!(nodes[1].send_request(&fetch, 17).error_code, 0);
    let problem = wait_for_problem(&nodes[0], "refused_brokers");
    let expected =
        r"Broker 7: It has the cluster id another\ncluster, but this cluster has the-cluster.";
    assert!(problem["hint"].as_str().unwrap().starts_with(expected), "{problem}");

    nodes.remove(0).kill();
    assert_eq!(wait_for_problem(&nodes[0], "isolated_leaders")["objects"], json!(["101"]));
    let hint = wait_for_problem(&nodes[0], "under_replicated_partitions")["hint"].clone();
    assert!(hint.as_str().unwrap().contains("Broker 101 has a problem of its own"), "{hint}");
    let series = r#"yakt_broker_problems{broker="101",name="isolated_leaders"} 1"#;
    nodes[1].wait_for_response_text("/metrics", series);
}

#[test]
fn only_fencings_without_a_request_make_a_broker_flap() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "broker.session.timeout.ms=500\n");
    let epochs = [1, 2].map(|id| {
        let registration = requests::broker_registration(id, CLUSTER, Uuid::from_u128(id as u128));
        node.send_request(&registration, 4).broker_epoch
    });
    let send_heartbeat = |id: i32, want_fence| {
        let request = heartbeat_request(id, epochs[id as usize - 1]).with_want_fence(want_fence);
        assert_eq!(node.send_request(&request, 1).is_fenced, want_fence);
    };
    for _ in 0..3 {
        send_heartbeat(2, false);
        send_heartbeat(2, true);
        send_heartbeat(1, false);
        node.wait_for_response_text("/v1/cluster", r#""live_brokers":0"#);
    }
    assert_eq!(wait_for_problem(&node, "flapping_brokers")["objects"], json!(["1"]));
}
