//! A file without `authorizer.class.name` never opens a cluster that has ACLs.

use std::path::Path;

use bytes::BytesMut;
use kafka_protocol::messages::controller_registration_request::{Feature, Listener};
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, ControllerRegistrationRequest, DescribeConfigsResponse,
    MetadataRequest,
};
use kafka_protocol::protocol::Encodable;
use testkit::node::{CLUSTER, Node, three_voter_configs};
use tokio::runtime::Runtime;
use yakt_core::base::features::FEATURES;
use yakt_core::base::ids::Uuid;

use crate::binary::{YAKT, temp_directory, yakt_command};
use crate::clones::fetch;
use crate::http::broker_configs::{FILE, serve_bodies};
use crate::recover::standalone_config;
use crate::remedies::{wait_for_remedy, wait_until};
use crate::requests::{
    ALLOW, READ, TOPIC, broker_registration, create_acl_request, create_topic_request,
    delete_topic_request, str_bytes,
};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    super.users=User:ANONYMOUS\n";
const LONG_SESSIONS: &str = "broker.session.timeout.ms=600000\nyakt.crash.detection.enable=false\n";
const CAUSE: &str = "the metadata has ACLs, but authorizer.class.name is not set";
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;

fn start(root: &Path, lines: &str) -> Node {
    let node = Node::spawn(Path::new(YAKT), root, "info", lines);
    node.wait_until_ready();
    node
}

fn add_acl(node: &Node) {
    let request = create_acl_request((TOPIC, "orders"), "User:shop", READ, ALLOW);
    assert_eq!(node.send_request(&request, 3).results[0].error_code, 0);
}

/// Leaves a stopped node with a broker, the topic `orders` and an ACL. Returns its lines without the authorizer.
fn prepare_cluster(root: &Path) -> String {
    let lines = standalone_config() + LONG_SESSIONS;
    let node = start(root, &format!("{lines}{AUTHORIZER}"));
    node.start_broker(&broker_registration(1, CLUSTER, Uuid::from_u128(1)));
    assert_eq!(node.send_request(&create_topic_request("orders", 1, 1), 7).topics[0].error_code, 0);
    add_acl(&node);
    node.kill();
    lines
}

/// The exit status and all output.
fn run(root: &Path, words: &str) -> (i32, String) {
    let output = yakt_command(root, &words.split(' ').collect::<Vec<_>>()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[test]
fn node_serves_brokers_and_the_status_and_nothing_else() {
    let root = temp_directory();
    let root = root.path();
    let lines = prepare_cluster(root);
    let node = start(root, &lines);

    let deletion = delete_topic_request("orders");
    for response in [node.send_request(&deletion, 6), node.forward_request(&deletion, 6, "alice")] {
        assert_eq!(response.responses[0].error_code, CLUSTER_AUTHORIZATION_FAILED);
    }
    let response = node.forward_request(&create_topic_request("a", 1, 1), 7, "alice");
    assert!(response.topics[0].error_message.as_ref().unwrap().contains(CAUSE));
    assert_eq!(node.send_request(&MetadataRequest::default().with_topics(None), 12).topics, []);
    for (method, path) in [
        ("GET", "/v1/topics"),
        ("GET", "/v1/topics/orders?consistent=false"),
        ("GET", "/v1/acls"),
        ("GET", "/v1/deltas"),
        ("GET", "/v1/audit"),
        ("POST", "/v1/snapshots"),
        ("DELETE", "/unregister_broker?brokerId=1"),
    ] {
        let response = node.http_request(method, path, "");
        assert!(response.starts_with("HTTP/1.1 503") && response.contains(CAUSE), "{response}");
    }
    let address = node.kafka_address().to_owned();
    for command in [
        "demote 1 --yes",
        "policy --protect orders",
        "hand-back --to 4001",
        "can-stop 1 --accept-outage orders",
        "backup -o copy",
        "dump",
    ] {
        let (status, output) = run(root, &format!("{command} {address}"));
        assert!(status == 1 && !output.contains("User:shop"), "{command}: {output}");
        assert!(output.contains("authorizer.class.name"), "{command}: {output}");
    }

    let heartbeat = node.start_broker(&broker_registration(2, CLUSTER, Uuid::from_u128(2)));
    let producer_ids = AllocateProducerIdsRequest::default()
        .with_broker_id(heartbeat.broker_id)
        .with_broker_epoch(heartbeat.broker_epoch);
    assert_eq!(node.send_request(&producer_ids, 0).error_code, 0);
    let epoch = node.get_json("/v1/quorum")["term"].as_i64().unwrap() as i32;
    let partition = fetch(&node, epoch).unwrap().responses.remove(0).partitions.remove(0);
    assert!(partition.error_code == 0 && partition.high_watermark > 0, "{partition:?}");

    node.wait_for_log(&format!("this node refuses admin requests and HTTP data: {CAUSE}"));
    let (status, output) = run(root, &format!("status {address}"));
    assert!(status == 2 && output.contains("authorizer.class.name is missing"), "{output}");
    assert!(output.contains("in 1 topic") && !output.contains("orders"), "{output}");
    let (status, output) = run(root, &format!("can-stop 1 {address}"));
    assert!(status == 2 && output.contains("1 partition would be offline"), "{output}");
    assert!(!output.contains("orders"), "{output}");
    let (status, output) = run(root, "doctor node.properties");
    assert!(status != 0 && output.contains(CAUSE), "{output}");
    let remedy = wait_for_remedy(&node, "correct_setting", &[3000]);
    let node = node.with_token(root);
    assert!(node.http_get("/v1/topics").contains("orders"), "the operator's token works");
    node.kill();

    let setting = remedy["text"].as_str().unwrap().split(' ').find(|it| it.contains('=')).unwrap();
    for (line, error_code) in [(setting, 29), ("authorizer.class.name=", 0)] {
        let node = start(root, &format!("{lines}{line}\n"));
        assert_eq!(node.send_request(&deletion, 6).responses[0].error_code, error_code, "{line}");
        assert!(!node.with_token(root).http_get("/v1/health").contains("omitted_authorizer"));
    }
}

#[test]
fn follower_that_learns_of_acls_refuses_and_still_votes() {
    let (roots, (configs, _)) = ([(); 3].map(|()| temp_directory()), three_voter_configs());
    let spawn = |index: usize, lines: &str| {
        let lines = format!("{}\n{lines}", configs[index]);
        Node::spawn(Path::new(YAKT), roots[index].path(), "info", &lines)
    };
    let [first, second, forgetful] = [spawn(0, AUTHORIZER), spawn(1, AUTHORIZER), spawn(2, "")];
    [&first, &second, &forgetful].into_iter().for_each(Node::wait_until_ready);
    // Only a controller with an authorizer creates ACLs.
    let forgetful = if forgetful.get_json("/v1/quorum")["role"] == "leader" {
        forgetful.stop();
        wait_until(|| first.get_json("/v1/quorum")["leader"].as_i64().is_some_and(|id| id != 3));
        spawn(2, "")
    } else {
        forgetful
    };
    [&first, &forgetful].into_iter().for_each(Node::wait_until_ready);
    forgetful.http_get("/v1/topics");
    add_acl(&first);

    assert!(forgetful.http_request("GET", "/v1/acls", "").contains(CAUSE));
    let response = forgetful.send_request(&delete_topic_request("orders"), 6);
    assert_eq!(response.responses[0].error_code, CLUSTER_AUTHORIZATION_FAILED);
    wait_for_remedy(&first, "correct_setting", &[3]);
    second.kill();
    first.wait_until_ready();
}

#[test]
fn recovery_and_doctor_report_the_omission_before_the_start() {
    let root = temp_directory();
    let root = root.path();
    prepare_cluster(root);
    let file = std::fs::read_to_string(root.join("node.properties")).unwrap();
    for (lines, is_reported) in [("", true), ("authorizer.class.name=", false), (AUTHORIZER, false)]
    {
        std::fs::write(root.join("new.properties"), file.replace(AUTHORIZER, lines)).unwrap();
        let (status, output) = run(root, "recover -c new.properties");
        assert_eq!(
            (status, output.contains(CAUSE)),
            (i32::from(is_reported), is_reported),
            "{output}"
        );
        let (_, output) = run(root, "doctor new.properties");
        assert_eq!(output.contains(CAUSE), is_reported, "{output}");
    }
}

/// Registers a controller whose file has these keys.
fn register_successor(node: &Node, runtime: &Runtime, id: i32, keys: &[(&str, &str)]) {
    let config = |(name, value): &(&str, &str)| {
        let config = DescribeConfigsResourceResult::default().with_name(str_bytes(name));
        config.with_value(Some(str_bytes(value))).with_config_source(FILE)
    };
    let result = DescribeConfigsResult::default().with_configs(keys.iter().map(config).collect());
    let mut body = BytesMut::new();
    DescribeConfigsResponse::default().with_results(vec![result]).encode(&mut body, 4).unwrap();
    let (port, _) = runtime.block_on(serve_bodies(vec![body.to_vec()]));
    let listener = Listener::default().with_name("CONTROLLER".into()).with_host("127.0.0.1".into());
    let features = FEATURES.iter().map(|it| {
        let feature = Feature::default().with_name(it.name.into());
        feature.with_min_supported_version(it.min).with_max_supported_version(it.max)
    });
    let request = ControllerRegistrationRequest::default()
        .with_controller_id(id)
        .with_incarnation_id(Uuid::from_u128(port.into()))
        .with_listeners(vec![listener.with_port(port)])
        .with_features(features.collect());
    assert_eq!(node.send_request(&request, 0).error_code, 0);
}

#[test]
fn hand_back_refuses_files_that_open_the_cluster_or_cannot_elect() {
    let (root, runtime) = (temp_directory(), Runtime::new().unwrap());
    let node = start(root.path(), &(standalone_config() + AUTHORIZER));
    let stated = ("authorizer.class.name", "");
    let scram = ("sasl.mechanism.controller.protocol", "SCRAM-SHA-512");
    let sasl = ("listener.security.protocol.map", "CONTROLLER:SASL_SSL");
    register_successor(&node, &runtime, 4001, &[]);
    register_successor(&node, &runtime, 4002, &[stated, scram, sasl]);
    register_successor(&node, &runtime, 4003, &[stated, scram]);
    for (successors, expected) in [
        ("4001", &["controller 4001 lacks authorizer.class.name"][..]),
        ("4002", &[]),
        ("4002,4003", &["controller 4002 logs in to other controllers with SCRAM"]),
    ] {
        let command = format!("hand-back {} --yes --to {successors}", node.kafka_address());
        let (_, output) = run(root.path(), &command);
        let obstacles = output.split("; ").filter(|it| !it.contains("does not follow"));
        let obstacles: Vec<_> = obstacles.filter_map(|it| it.split(',').next()).collect();
        assert_eq!(obstacles, expected, "{output}");
    }
}
