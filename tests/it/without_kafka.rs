//! A cluster without Kafka brokers, as programs use it for their tests.

use std::path::Path;

use kafka_protocol::messages::{DescribeClusterRequest, MetadataRequest};
use serde_json::{Value, json};
use testkit::node::{Node, three_voter_configs};

use crate::binary::{YAKT, start_standalone, temp_directory, yakt_command};
use crate::remedies::wait_until;
use crate::requests::create_topic_request;

#[track_caller]
fn register_broker(node: &Node, fields: &Value) {
    let body = json!({"name": "RegisterBrokerRecord", "fields": fields}).to_string();
    let response = node.http_request("POST", "/register_broker", &body);
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

fn register_stand_in(node: &Node, id: i32) {
    let port: u16 = node.kafka_address().rsplit_once(':').unwrap().1.parse().unwrap();
    register_broker(node, &json!({"brokerId": id, "brokerHost": "127.0.0.1", "brokerPort": port}));
}

/// The nodes in Metadata as `id@host:port`, and the controller. DescribeCluster must agree.
fn listed_nodes(node: &Node) -> (Vec<String>, i32) {
    let metadata = node.send_request(&MetadataRequest::default(), 12);
    let cluster = node.send_request(&DescribeClusterRequest::default(), 1);
    assert_eq!(
        (cluster.brokers.len(), cluster.controller_id),
        (metadata.brokers.len(), metadata.controller_id)
    );
    let nodes =
        metadata.brokers.iter().map(|it| format!("{}@{}:{}", it.node_id.0, it.host, it.port));
    (nodes.collect(), metadata.controller_id.0)
}

#[test]
fn one_stand_in_is_listed_as_one_broker() {
    let directory = temp_directory();
    let node = start_standalone(directory.path(), "info", "");
    register_stand_in(&node, 1);
    let (nodes, controller) = listed_nodes(&node);
    assert_eq!((&nodes[..], controller), (&[format!("1@{}", node.kafka_address())][..], 1));
    let request = create_topic_request("orders", 1, nodes.len() as i16);
    assert_eq!(node.send_request(&request, 7).topics[0].error_code, 0);
}

#[test]
fn new_client_reaches_the_stand_in_after_a_failover() {
    let (directories, (configs, _)) = ([(); 3].map(|()| temp_directory()), three_voter_configs());
    let spawn = |(directory, config): (&tempfile::TempDir, &String)| {
        Node::spawn(Path::new(YAKT), directory.path(), "info", config)
    };
    let mut nodes: Vec<Node> = directories.iter().zip(&configs).map(spawn).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    let leader = nodes[0].get_json("/v1/quorum")["leader"].as_u64().unwrap();
    let old_leader = nodes.remove(leader as usize - 1);
    register_stand_in(&old_leader, 101);
    old_leader.kill();
    for (index, node) in nodes.iter().enumerate() {
        node.wait_until_ready();
        // The new leader counts the old one as running for a moment.
        let expected = (vec![format!("101@{}", node.kafka_address())], 101);
        wait_until(|| listed_nodes(node) == expected);
        let request = create_topic_request(&format!("orders-{index}"), 1, 1);
        assert_eq!(node.send_request(&request, 7).topics[0].error_code, 0);
    }
}

#[test]
fn status_counts_brokers_without_an_address() {
    let directory = temp_directory();
    let node = start_standalone(directory.path(), "info", "");
    (0..2).for_each(|id| register_broker(&node, &json!({"brokerId": id})));
    let output = yakt_command(directory.path(), &["status", node.kafka_address()]).output();
    let status = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(status.contains("Brokers     2 of 2 are alive"), "{status}");
    assert_eq!(listed_nodes(&node), (vec![format!("3000@{}", node.kafka_address())], 3000));
}

#[test]
fn first_write_after_the_banner_of_a_single_controller_succeeds() {
    let address = testkit::ports::free_address();
    for quorum in [
        "listeners=CONTROLLER://127.0.0.1:0".to_owned(),
        format!("listeners=CONTROLLER://{address}\ncontroller.quorum.voters=3000@{address}"),
    ] {
        let directory = temp_directory();
        let config = format!("process.roles=controller\nnode.id=3000\n{quorum}\n");
        // The first start forms the cluster, and the others follow a crash.
        for id in 0..3 {
            let node = Node::spawn(Path::new(YAKT), directory.path(), "info", &config);
            register_broker(&node, &json!({"brokerId": id}));
        }
    }
}
