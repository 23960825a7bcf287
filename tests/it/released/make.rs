//! Generates the archives: runs every kind of workload on a released binary, and kills it during the workload.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopicConfig,
};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, BrokerId, CreateDelegationTokenRequest, UnregisterBrokerRequest,
};

use super::{
    LONG_SESSION_TIMEOUT, Node, STATE_REQUESTS, archives_dir, export_files, parse_json_body, ports,
    run_tar,
};
use crate::bad_brokers::registration_request;
use crate::requests::{self, ALLOW, READ, TOPIC};

/// Names the released program; without it nothing is made.
const PROGRAM: &str = "YAKT_RELEASED";
/// Names its commit, and so the folder of its archives.
const COMMIT: &str = "YAKT_RELEASED_COMMIT";
/// Names its newest log format. A leader writes that format only after it has asked the other nodes.
const FORMAT: &str = "YAKT_RELEASED_FORMAT";
/// Without these there are neither tokens nor ACLs.
const SECURITY: &str = "delegation.token.secret.key=the-secret-key-of-tokens\n\
     authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
     super.users=User:ANONYMOUS";
/// Registered by a frame, with a session.
const BROKER: i32 = 9;

#[test]
#[ignore = "it writes test data; see tests/data/released/README.md"]
fn generate_release_archives() {
    let program = std::env::var_os(PROGRAM).map(PathBuf::from).expect(PROGRAM);
    make_single_node_archive(&program);
    make_quorum_archive(&program);
}

fn make_single_node_archive(program: &Path) {
    let directory = tempfile::tempdir().unwrap();
    let node_dir = directory.path().join("3000");
    fs::create_dir(&node_dir).unwrap();
    let lines = format!(
        "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://127.0.0.1:0\n\
         {SECURITY}\n{LONG_SESSION_TIMEOUT}\n"
    );
    let node = Node::spawn(program, &node_dir, "info", &lines);
    node.wait_until_ready();
    write_all_record_types(&node);
    take_snapshot(&node);
    create_topics(&node, "later", 20);
    take_snapshot(&node);
    create_topics(&node, "last", 20);
    pack_archive(program, directory.path(), "one.tar.gz", vec![(node_dir, node)]);
}

/// The third node dies first, so that it is behind when all are killed.
fn make_quorum_archive(program: &Path) {
    let directory = tempfile::tempdir().unwrap();
    let voters =
        voter_configs(&[ports::allocate_port(), ports::allocate_port(), ports::allocate_port()]);
    let mut nodes = BTreeMap::new();
    for (id, lines) in &voters {
        let node_dir = directory.path().join(id.to_string());
        fs::create_dir(&node_dir).unwrap();
        nodes.insert(*id, (node_dir.clone(), Node::spawn(program, &node_dir, "info", lines)));
    }
    nodes.values().for_each(|(_, node)| node.wait_until_ready());
    let leader = reported_leader(&nodes[&1].1);
    write_all_record_types(&nodes[&leader].1);
    let lagging_node = if leader == 3 { 2 } else { 3 };
    let (node_dir, node) = nodes.remove(&lagging_node).unwrap();
    node.kill();
    create_topics(&nodes[&leader].1, "later", 20);
    take_snapshot(&nodes[&leader].1);
    create_topics(&nodes[&leader].1, "last", 20);
    export_expected_files(program, &node_dir);
    let leader_entry = nodes.remove(&leader).unwrap();
    let nodes = std::iter::once(leader_entry).chain(nodes.into_values()).collect();
    pack_archive(program, directory.path(), "three.tar.gz", nodes);
}

/// The files of three nodes, by their ids.
pub(super) fn voter_configs(ports: &[u16; 3]) -> [(i32, String); 3] {
    let [port_1, port_2, port_3] = ports;
    let host = "127.0.0.1";
    let voters = format!("1@{host}:{port_1},2@{host}:{port_2},3@{host}:{port_3}");
    let lines = |id: i32, port| {
        let node_lines = format!(
            "process.roles=controller\nnode.id={id}\nlisteners=CONTROLLER://{host}:{port}\n"
        );
        (
            id,
            format!(
                "{node_lines}controller.quorum.voters={voters}\n{SECURITY}\n{LONG_SESSION_TIMEOUT}\n"
            ),
        )
    };
    [lines(1, port_1), lines(2, port_2), lines(3, port_3)]
}

/// The leader according to this node.
fn reported_leader(node: &Node) -> i32 {
    // An election may have begun since it was ready.
    let leader_id = (0..100).find_map(|_| {
        node.wait_until_ready();
        parse_json_body(&node.http_get("/v1/quorum"))["leader"].as_i64()
    });
    leader_id.expect("somebody leads") as i32
}

fn take_snapshot(node: &Node) {
    parse_json_body(&node.http_request("POST", "/v1/snapshots", ""));
}

/// Creates topics through any leader.
pub(super) fn create_topics(node: &Node, name: &str, count: usize) {
    for number in 0..count {
        create_assigned_topic(node, &format!("{name}-{number}"), &[&[BROKER]]);
    }
}

/// Creates a topic with these replicas for each partition.
fn create_assigned_topic(node: &Node, name: &str, partitions: &[&[i32]]) {
    let retention = CreatableTopicConfig::default()
        .with_name("retention.ms".into())
        .with_value(Some("60000".into()));
    let assignment = |(index, replicas): (i32, &&[i32])| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(replicas.iter().copied().map(BrokerId).collect())
    };
    let mut request = requests::create_topic_request(name, -1, -1);
    request.topics[0].assignments = (0..).zip(partitions).map(assignment).collect();
    request.topics[0].configs = vec![retention];
    // Retry while there is no leader, as clients do; the topic may exist by then.
    let mut is_retry = false;
    let is_created = (0..100).any(|_| {
        node.wait_until_ready();
        match ResponseError::try_from_code(node.send_request(&request, 7).topics[0].error_code) {
            None => true,
            Some(ResponseError::TopicAlreadyExists) if is_retry => true,
            Some(ResponseError::NotController) => {
                is_retry = true;
                false
            }
            Some(other_error) => panic!("{name}: {other_error:?}"),
        }
    });
    assert!(is_created, "{name}: nobody leads");
}

/// Gives the leader something of every kind to remember.
fn write_all_record_types(node: &Node) {
    for broker in [7, 8] {
        let fields = format!(r#"{{"brokerId": {broker}, "brokerHost": "b", "brokerPort": 9092}}"#);
        let body = format!(
            r#"{{"type": "metadata", "name": "RegisterBrokerRecord", "fields": {fields}}}"#
        );
        assert!(node.http_request("POST", "/register_broker", &body).contains("internalUUID"));
    }
    let unregister = UnregisterBrokerRequest::default().with_broker_id(BrokerId(8));
    assert_eq!(node.send_request(&unregister, 0).error_code, 0);

    let epoch = node.start_broker(&registration_request(BROKER)).broker_epoch;
    let ids = AllocateProducerIdsRequest::default()
        .with_broker_id(BrokerId(BROKER))
        .with_broker_epoch(epoch);
    assert_eq!(node.send_request(&ids, 0).error_code, 0);

    create_assigned_topic(node, "orders", &[&[BROKER, 7], &[7, BROKER]]);
    create_assigned_topic(node, "deleted", &[&[BROKER]]);
    assert_eq!(
        node.send_request(&requests::delete_topic_request("deleted"), 6).responses[0].error_code,
        0
    );
    let format = std::env::var(FORMAT).expect(FORMAT);
    if format != "1" {
        node.wait_for_log(&format!("format {format}"));
    }
    write_security_records(node);
}

/// Writes permissions and quotas.
fn write_security_records(node: &Node) {
    let request =
        requests::set_config_request(requests::BROKER, "9", "ssl.keystore.password", "changeit");
    assert_eq!(node.send_request(&request, 1).responses[0].error_code, 0);
    let request = requests::create_acl_request((TOPIC, "orders"), "User:alice", READ, ALLOW);
    assert_eq!(node.send_request(&request, 3).results[0].error_code, 0);
    let request = requests::set_quota_request(Some("alice"), "producer_byte_rate", 1024.0);
    assert_eq!(node.send_request(&request, 1).entries[0].error_code, 0);
    let request = requests::set_password_request(
        "alice",
        b"the-salt-of-alice",
        b"the-salted-password-of-alice",
    );
    assert_eq!(node.send_request(&request, 0).results[0].error_code, 0);
    let token = node.forward_request(&CreateDelegationTokenRequest::default(), 3, "carol");
    assert_eq!(token.error_code, 0);
}

/// Asks the first node, which leads, what it knows, kills all, and packs what they leave.
fn pack_archive(program: &Path, directory: &Path, archive: &str, nodes: Vec<(PathBuf, Node)>) {
    let (node_dir, leader) = &nodes[0];
    fs::create_dir(node_dir.join("told")).unwrap();
    for (method, path, body, file) in STATE_REQUESTS {
        let response = parse_json_body(&leader.http_request(method, path, body));
        fs::write(node_dir.join("told").join(file), response.to_string()).unwrap();
    }
    let (node_dirs, nodes): (Vec<_>, Vec<_>) = nodes.into_iter().unzip();
    nodes.into_iter().for_each(Node::kill);
    node_dirs.iter().for_each(|node_dir| export_expected_files(program, node_dir));
    let release_dir = archives_dir().join(std::env::var(COMMIT).expect(COMMIT));
    fs::create_dir_all(&release_dir).unwrap();
    let archive = release_dir.join(archive);
    let owner = ["--owner=0", "--group=0", "--numeric-owner"];
    run_tar(&[&["-czf", archive.to_str().unwrap()], &owner[..], &["."]].concat(), directory);
}

/// Writes Kafka's own files of a killed node, from a copy of what it left, and leaves nothing else beside them.
fn export_expected_files(program: &Path, node: &Path) {
    let copy = tempfile::tempdir().unwrap();
    let archive = copy.path().join("all.tar");
    run_tar(&["-cf", archive.to_str().unwrap(), "data", "node.properties"], node);
    run_tar(&["-xf", "all.tar"], copy.path());
    export_files(program, copy.path(), node.join("told/kafka").to_str().unwrap());
    fs::remove_file(node.join("log")).unwrap();
}
