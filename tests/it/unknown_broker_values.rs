//! What a controller says and does while it cannot ask the brokers: they have only a listener with a login.

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use tempfile::TempDir;
use testkit::node::{CLUSTER, Node};
use yakt_core::base::ids::{BrokerId, Uuid};

use crate::binary::{start_node, temp_directory, write_properties, yakt_command};
use crate::remedies::wait_until;
use crate::requests::{TOPIC, broker_registration, set_config_request};

const SASL_SSL: i16 = 3;
const METRIC: &str = "yakt_problems{name=\"under_min_isr_partitions\",severity=\"critical\"}";

/// Brokers 1 to 3 without eligible leader replicas, and the topic `orders` on brokers 1 and 2. The function fences a broker.
fn start_cluster(root: &TempDir) -> (Node, impl Fn(&Node, usize) + use<>) {
    write_properties(
        root.path(),
        "node.id=3000\nbroker.session.timeout.ms=600000\nyakt.crash.detection.enable=false",
    );
    let node = start_node(
        root.path(),
        &["run", "node.properties", "--cluster-id", CLUSTER, "--release-version", "4.0"],
    );
    node.wait_until_ready();
    let heartbeats = [1, 2, 3].map(|id| {
        let mut request = broker_registration(id, CLUSTER, Uuid::from_u128(id as u128));
        request.listeners[0].security_protocol = SASL_SSL;
        node.start_broker(&request)
    });
    let replicas =
        CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(1), BrokerId(2)]);
    let topic = CreatableTopic::default()
        .with_name(kafka_protocol::messages::TopicName("orders".into()))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![replicas]);
    let response = node.send_request(&CreateTopicsRequest::default().with_topics(vec![topic]), 7);
    assert_eq!(response.topics[0].error_code, 0);
    let fence = move |node: &Node, id: usize| {
        assert!(node.send_request(&heartbeats[id - 1].clone().with_want_fence(true), 1).is_fenced);
    };
    (node, fence)
}

#[test]
fn unknown_minimum_is_never_reported_as_fine() {
    let root = temp_directory();
    let (node, fence) = start_cluster(&root);
    let total = |path: &str| node.get_json(path)["total"].as_u64().unwrap();
    let totals =
        |state| ["partitions", "topics"].map(|list| total(&format!("/v1/{list}?state={state}")));
    assert_eq!((totals("under_min_isr"), totals("at_min_isr")), ([0, 0], [1, 1]));
    assert!(node.http_get("/metrics").contains(&format!("{METRIC} 0")));

    fence(&node, 2);
    node.wait_for_response_text("/v1/health", "1 partition may be below min.insync.replicas");
    let status = yakt_command(root.path(), &["status", node.kafka_address()]).output().unwrap();
    let status = String::from_utf8(status.stdout).unwrap();
    assert!(status.contains("may be below min.insync.replicas"), "{status}");
    assert_eq!(totals("under_min_isr"), [1, 1]);
    let table = node.http_get("/v1/partitions?state=under_min_isr&format=csv");
    assert!(table.contains("orders,0,1,1 2,1,,,under_replicated unknown_min_isr"), "{table}");
    wait_until(|| !node.http_get("/metrics").contains(METRIC));
    let check =
        yakt_command(root.path(), &["can-stop", "1", node.kafka_address()]).output().unwrap();
    let check = String::from_utf8(check.stdout).unwrap();
    let row = check.lines().find(|line| line.contains("orders-0"));
    assert!(row.is_some_and(|row| row.contains("unknown")), "{check}");

    for (value, count) in [("2", 1), ("1", 0)] {
        node.send_request(&set_config_request(TOPIC, "orders", "min.insync.replicas", value), 1);
        node.wait_for_response_text("/metrics", &format!("{METRIC} {count}"));
        assert_eq!((totals("under_min_isr"), totals("unknown_min_isr")), ([count; 2], [0, 0]));
        assert!(!node.http_get("/v1/health").contains("may be below"));
    }
}

#[test]
fn copies_to_unknown_disks_need_their_option_unless_a_replica_is_lost() {
    let root = temp_directory();
    let (node, fence) = start_cluster(&root);
    let run = |line: &str| {
        let line = line.replace('@', node.kafka_address());
        let output = yakt_command(root.path(), &Vec::from_iter(line.split(' '))).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code().unwrap(), text)
    };
    let (code, plan) = run("decommission 1 @");
    assert!(code == 0 && plan.contains("With --yes --allow-unknown-disks, this begins"), "{plan}");
    for line in ["decommission 1 @ --yes --force", "replication-factor 3 @ --topic orders --yes"] {
        let (code, text) = run(line);
        assert!(code == 1 && text.contains("The free space of broker 3 is unknown"), "{text}");
    }
    let response = node.http_request("POST", "/v1/brokers/1/decommission", "");
    assert!(
        response.contains(" 409 ") && response.contains("allow_unknown_disks=true"),
        "{response}"
    );
    assert_eq!(node.get_json("/v1/moves")["state"], "idle");
    assert_eq!(node.get_json("/v1/moves/plan?decommission=1")["has_unknown_disks"], true);

    let response =
        node.http_request("POST", "/v1/brokers/1/decommission?allow_unknown_disks=true", "");
    assert!(response.contains(r#""has_unknown_disks":false"#), "{response}");
    for line in [
        "decommission 1 @ --cancel",
        "replication-factor 3 @ --topic orders --yes --allow-unknown-disks",
        "moves @ --allow-unknown-disks",
        "moves @ --cancel",
    ] {
        assert_eq!(run(line).0, 0, "{line}");
    }
    fence(&node, 1);
    let (code, text) = run("decommission 1 @ --yes");
    assert_eq!(code, 0, "{text}");
}
