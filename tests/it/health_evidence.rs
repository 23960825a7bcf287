//! A cluster is healthy only with evidence, and the remedies of its problems work.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use kafka_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::fetch_request::ReplicaState;
use kafka_protocol::messages::{
    AssignReplicasToDirsRequest, BrokerHeartbeatRequest, BrokerId, DeleteAclsRequest, FetchRequest,
};
use serde_json::{Value, json};
use testkit::node::{CLUSTER, Node, encode_request, three_voter_configs};
use testkit::ports;
use yakt_core::base::ids::Uuid;

use crate::binary::{YAKT, start_standalone, temp_directory, yakt_command};
use crate::health::{start_quorum, wait_for_problem};
use crate::remedies::wait_for_remedy;
use crate::requests;

/// No broker of these tests is fenced for silence.
const LONG_SESSIONS: &str = "broker.session.timeout.ms=600000\nyakt.crash.detection.enable=false\n";
const HEALTHY: &str = r#""status":"healthy""#;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Enough for a minute.
const RETRIES_MAX: usize = 600;

/// Registers broker 1, and returns its heartbeat, with which it was unfenced.
fn start_broker(node: &Node) -> BrokerHeartbeatRequest {
    let registration = requests::broker_registration(1, CLUSTER, Uuid::from_u128(1));
    node.start_broker(&registration)
}

/// The exit status and the output of `yakt status`.
fn status(addresses: &str) -> (Option<i32>, String) {
    let output = yakt_command(Path::new("/"), &["status", addresses]).output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

fn hint(problem: &Value) -> &str {
    problem["hint"].as_str().unwrap()
}

#[test]
fn broker_is_unconfirmed_until_its_first_heartbeat_to_a_restarted_controller() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", LONG_SESSIONS);
    let heartbeat = start_broker(&node);
    node.kill();
    let node = start_standalone(root.path(), "info", LONG_SESSIONS);
    let (code, text) = status(node.kafka_address());
    assert!(code == Some(2) && text.contains("0 of 1 are alive; 1 unconfirmed\n"), "{text}");
    assert_eq!(wait_for_problem(&node, "unconfirmed_brokers")["objects"], json!(["1"]));
    node.send_request(&heartbeat, 1);
    assert_eq!(status(node.kafka_address()).0, Some(0));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the heartbeat must come after the questions")]
fn question_to_a_new_leader_waits_for_the_heartbeats() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", LONG_SESSIONS);
    let heartbeat = start_broker(&node);
    node.kill();
    let node = start_standalone(root.path(), "info", LONG_SESSIONS);
    std::thread::scope(|scope| {
        let over_kafka = scope.spawn(|| status(node.kafka_address()));
        let over_http = scope.spawn(|| node.get_json("/v1/health"));
        std::thread::sleep(Duration::from_millis(500));
        node.send_request(&heartbeat, 1);
        assert_eq!(over_kafka.join().unwrap().0, Some(0));
        assert_eq!(over_http.join().unwrap()["problems"], json!([]));
    });
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a broker repeats its request at intervals")]
fn repeatedly_refused_internal_topic_is_a_problem_until_it_exists() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", LONG_SESSIONS);
    start_broker(&node);
    let create = |replicas| {
        let request = requests::create_topic_request("__consumer_offsets", 1, replicas);
        node.send_request(&request, 7).topics[0].error_code
    };
    let is_reported = || node.http_get("/v1/health").contains("refused_internal_topics");
    assert_eq!((create(3), is_reported()), (38, false));
    assert!((0..RETRIES_MAX).any(|_| {
        std::thread::sleep(RETRY_PAUSE);
        create(3) == 38 && is_reported()
    }));
    let problem = wait_for_problem(&node, "refused_internal_topics");
    assert_eq!(problem["objects"], json!(["__consumer_offsets"]));
    assert!(hint(&problem).contains("lower offsets.topic.replication.factor in"), "{problem}");
    node.wait_for_log("cannot be created. Consumer groups cannot work without __consumer_offsets");
    wait_for_remedy(&node, "allow_internal_topic", &[]);
    assert_eq!((create(1), is_reported()), (0, false));
}

#[test]
fn broker_that_a_follower_denies_is_reported_with_the_acl_until_that_is_removed() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                      super.users=User:admin\nallow.everyone.if.no.acl.found=true\n";
    let start = |(root, lines): (&tempfile::TempDir, String)| {
        Node::spawn(Path::new(YAKT), root.path(), "info", &(lines + authorizer))
    };
    let mut nodes: Vec<_> = roots.iter().zip(three_voter_configs().0).map(start).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    let leader = nodes[0].get_json("/v1/quorum")["leader"].as_u64().unwrap();
    nodes.swap(0, leader as usize - 1);
    nodes[0].send_request(&requests::broker_registration(7, CLUSTER, Uuid::from_u128(1)), 4);
    let (cluster, all, cluster_action, deny, allow) = ((4, "kafka-cluster"), 2, 9, 2, 3);
    for (operation, permission) in [(all, allow), (cluster_action, deny)] {
        let request = requests::create_acl_request(cluster, "User:*", operation, permission);
        assert_eq!(nodes[0].send_request(&request, 3).results[0].error_code, 0);
    }
    nodes[1].wait_until_ready();
    let fetch = FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(7)));
    // A listener without authentication sends no error once a broker is registered.
    nodes[1].assert_closes_on(&encode_request(&fetch, 17));
    let expected = format!(
        "Broker 7: The ACL \"Deny User:* CLUSTER_ACTION on cluster\" locks out its user User:ANONYMOUS. If it is a broker of \
         this cluster, run `kafka-acls.sh --bootstrap-controller {} --remove --force --deny-principal 'User:*' --deny-host '*' \
         --operation ClusterAction --cluster`, with the login of a super user as --command-config. Then start the broker.",
        nodes[1].kafka_address()
    );
    assert_eq!(hint(&wait_for_problem(&nodes[0], "refused_brokers")), expected);
    assert_eq!(
        wait_for_remedy(&nodes[0], "grant_cluster_action", &[7])["command"].as_str(),
        expected.split('`').nth(1)
    );
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(cluster.0)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(cluster_action)
        .with_permission_type(deny);
    nodes[0].send_request(&DeleteAclsRequest::default().with_filters(vec![filter]), 3);
    // The broker is still fenced.
    nodes[0].wait_for_response_text("/v1/health", r#""status":"warning""#);
}

#[test]
fn restarted_controller_prints_a_grant_only_for_the_user_of_a_broker() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                      super.users=User:admin\nallow.everyone.if.no.acl.found=true\n";
    let describe = requests::create_acl_request((4, "kafka-cluster"), "User:*", 8, requests::ALLOW);
    let fetch = FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(7)));
    for has_registered in [false, true] {
        let root = temp_directory();
        let node = start_standalone(root.path(), "info", authorizer);
        if has_registered {
            node.send_request(&requests::broker_registration(7, CLUSTER, Uuid::from_u128(1)), 4);
        }
        assert_eq!(node.send_request(&describe, 3).results[0].error_code, 0);
        node.stop();
        let node = start_standalone(root.path(), "info", authorizer);
        if has_registered {
            node.assert_closes_on(&encode_request(&fetch, 17));
            node.wait_for_response_text("/v1/health", "--add --allow-principal User:ANONYMOUS");
        } else {
            assert_eq!(node.send_request(&fetch, 17).error_code, 31);
            let (code, text) = status(node.kafka_address());
            assert!(code == Some(0) && !text.contains("kafka-acls"), "{text}");
            assert!(text.contains("A client at 127.0.0.1 claims the id of broker 7"), "{text}");
        }
    }
}

#[test]
fn refused_process_does_not_take_the_replicas_of_the_registered_one_offline() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", LONG_SESSIONS);
    let heartbeat = start_broker(&node);
    let topic = node.send_request(&requests::create_topic_request("t", 1, 1), 7).topics[0].topic_id;
    let directory = Uuid::from_u128(7_777);
    let topic =
        TopicData::default().with_topic_id(topic).with_partitions(vec![PartitionData::default()]);
    let assignment = AssignReplicasToDirsRequest::default()
        .with_broker_id(BrokerId(1))
        .with_broker_epoch(heartbeat.broker_epoch)
        .with_directories(vec![
            DirectoryData::default().with_id(directory).with_topics(vec![topic]),
        ]);
    let assign = |node: &Node| {
        let code = node.send_request(&assignment, 0).error_code;
        (code, node.get_json("/v1/topics/t")["partitions"][0]["leader"].as_i64())
    };
    let duplicate = requests::broker_registration(1, CLUSTER, Uuid::from_u128(2));
    assert_eq!(node.send_request(&duplicate.with_log_dirs(vec![directory]), 4).error_code, 101);
    assert_eq!(assign(&node), (77, Some(1)));
    node.kill();
    let node = start_standalone(root.path(), "info", LONG_SESSIONS);
    assert_eq!(assign(&node), (77, Some(1)));
    node.send_request(&heartbeat.with_offline_log_dirs(vec![directory]), 1);
    assert_eq!(assign(&node), (0, None), "the registered process reports a failure");
}

#[test]
fn status_fails_if_only_its_request_for_the_health_fails() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "");
    let responses = ["/v1/cluster", "/v1/quorum", "/v1/brokers"].map(|it| (it, node.http_get(it)));
    let response = |code| format!("HTTP/1.1 {code} X\r\nContent-Length: 2\r\n\r\n{{}}");
    for (health, code) in [
        (node.http_get("/v1/health"), 0),
        (response(503), 1),
        (response(404), 1),
        (response(200), 1),
        (String::new(), 1),
    ] {
        let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = proxy.local_addr().unwrap();
        let (actual_code, text) = std::thread::scope(|scope| {
            scope.spawn(|| {
                for mut stream in proxy.incoming().map_while(Result::ok) {
                    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                    let head: String = lines.take_while(|line| !line.is_empty()).collect();
                    if head == "stop" {
                        break;
                    }
                    let known = responses.iter().find(|(path, _)| head.contains(path));
                    stream.write_all(known.map_or(&health, |it| &it.1).as_bytes()).ok();
                }
            });
            let result = status(&format!("http://{address}"));
            TcpStream::connect(address).unwrap().write_all(b"stop").unwrap();
            result
        });
        assert_eq!(actual_code, Some(code), "{health}: {text}");
    }
}

#[test]
fn voter_at_an_unreachable_address_is_a_problem_until_the_address_is_corrected() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    let (configs, addresses) = three_voter_configs();
    let start = |index: usize, lines: &str| {
        Node::spawn(Path::new(YAKT), roots[index].path(), "info", &(configs[index].clone() + lines))
    };
    let advertise = |address: &str| format!("advertised.listeners=CONTROLLER://{address}\n");
    let nodes = [start(0, ""), start(1, "")];
    let mut third_node = start(2, "");
    nodes[0].wait_for_response_text("/v1/health", HEALTHY);
    let closed_address = ports::free_address();
    third_node.stop();
    third_node = start(2, &advertise(&closed_address));
    let problem = wait_for_problem(&nodes[0], "unreachable_addresses");
    let expected = format!("voter 3: {closed_address} cannot be reached");
    assert!(hint(&problem).contains(&expected), "{problem}");
    wait_for_remedy(&nodes[0], "correct_advertised_address", &[]);
    third_node.stop();
    let _third_node = start(2, &advertise(&addresses[2]));
    nodes[0].wait_for_response_text("/v1/health", HEALTHY);
}

#[test]
fn status_passes_over_a_node_that_knows_no_leader() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    let nodes = start_quorum(&roots);
    let root = temp_directory();
    let cut_off_node =
        Node::spawn(Path::new(YAKT), root.path(), "info", &three_voter_configs().0[0]);
    let (code, text) = status(cut_off_node.kafka_address());
    assert!(code == Some(2) && text.contains("No active controller"), "{text}");
    let (_, text) =
        status(&format!("{},{}", cut_off_node.kafka_address(), nodes[1].kafka_address()));
    assert!(text.contains(" leads in epoch ") && !text.contains("No active controller"), "{text}");
}
