//! Topic policies on running nodes: the command, HTTP, the log, the metric, failover and backups.

use std::path::Path;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, TopicName};
use serde_json::{Value, json};
use testkit::node::{CLUSTER, Node, three_voter_configs};
use yakt::internals::controller::forwarded_request_codec::{CHANGE_KEY, encode_change};
use yakt::internals::security::ConnectionSecurity;
use yakt_core::api::yakt_only::{PolicyAction, PolicyRequest};
use yakt_core::rules::Caller;
use yakt_core::settings::Settings;

use crate::binary::{YAKT, start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::requests::{self, ALLOW, TOPIC};

const RULES: &str = "all.replication.factor=2..\nprod.topics=prod[.].*\nprod.protect=true\n";
const POLICY_VIOLATION: i16 = 44;

/// The status and the body of a response.
fn http_request(node: &Node, method: &str, path: &str, body: &str) -> (u16, Value) {
    let response = node.http_request(method, path, body);
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap())
}

fn post_record(node: &Node, path: &str, name: &str, fields: Value) -> (u16, Value) {
    http_request(node, "POST", path, &json!({"name": name, "fields": fields}).to_string())
}

fn register_brokers(node: &Node) {
    for id in [101, 102] {
        assert_eq!(
            post_record(node, "/register_broker", "RegisterBrokerRecord", json!({"brokerId": id}))
                .0,
            200
        );
    }
}

fn start_node(root: &Path, extra_config: &str) -> Node {
    let node = start_standalone(root, "info", extra_config);
    register_brokers(&node);
    node
}

fn create_topic(node: &Node, name: &str, partitions: i32, replicas: i16) -> i16 {
    node.send_request(&requests::create_topic_request(name, partitions, replicas), 7).topics[0]
        .error_code
}

fn delete_topic(node: &Node, name: &str) -> i16 {
    node.send_request(&requests::delete_topic_request(name), 6).responses[0].error_code
}

fn run_yakt(root: &Path, node: &Node, command: &str, args: &[&str]) -> String {
    successful_stdout(
        yakt_command(root, &[command, node.kafka_address()]).args(args).output().unwrap(),
    )
}

#[test]
fn policy_change_is_previewed_applied_and_audited() {
    let root = temp_directory();
    let node = start_node(root.path(), "");
    let policy = |args: &[&str]| run_yakt(root.path(), &node, "policy", args);
    assert_eq!((create_topic(&node, "old", 1, 1), create_topic(&node, "prod.a", 1, 2)), (0, 0));
    let entry_count = || node.get_json("/v1/audit")["entries"].as_array().unwrap().len();
    let count_before = entry_count();

    std::fs::write(root.path().join("bad"), format!("{RULES}all.partition=3\n")).unwrap();
    let output =
        yakt_command(root.path(), &["policy", node.kafka_address(), "--file", "bad", "--yes"])
            .output()
            .unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && error.contains("\nline 4: all.partition=3: "), "{error}");
    let (status, error) = http_request(&node, "PUT", "/v1/policy", &format!("{RULES}all.name=(\n"));
    assert!(status == 400 && error["error"].as_str().unwrap().starts_with("line 4: "), "{error}");
    assert_eq!(http_request(&node, "PUT", "/v1/policy", "").0, 400);
    // `curl -d @FILE` removes the line ends.
    for first_line in ["teams.name=[a-z.]+", "# A comment."] {
        let joined_lines = format!("{first_line}prod.topics=prod[.].*prod.protect=true");
        assert_eq!(http_request(&node, "PUT", "/v1/policy", &joined_lines).0, 400);
    }

    std::fs::write(root.path().join("rules"), format!("\u{feff}{}", RULES.replace('\n', "\r\n")))
        .unwrap();
    let plan = policy(&["--file", "rules"]);
    assert!(plan.contains("+ prod.protect=true\n"), "{plan}");
    assert!(
        plan.contains("Rule all: replication.factor of old is 1, and must be at least 2. (new)"),
        "{plan}"
    );
    let over_http = http_request(&node, "PUT", "/v1/policy?dry_run=true", RULES).1;
    assert_eq!(
        over_http,
        serde_json::from_str::<Value>(&policy(&["--file", "rules", "--json"])).unwrap()
    );
    assert_eq!(entry_count(), count_before, "nothing was written");

    policy(&["--file", "rules", "--yes"]);
    assert_eq!(entry_count(), count_before + 1);
    let entry = &node.get_json("/v1/audit?action=config&order=desc")["entries"][0];
    assert_eq!(entry["changes"][0]["values"]["yakt.policy.prod.topics"], "prod[.].*", "{entry}");
    assert_eq!(
        policy(&["--export"]),
        "all.replication.factor=2..\nprod.protect=true\nprod.topics=prod[.].*\n"
    );

    assert_eq!(policy(&["--protect", "old"]), "Topic old is protected.\n");
    let topics = node.get_json("/v1/topics");
    assert_eq!(
        (&topics["topics"][0]["protected"], &topics["topics"][1]["protected"]),
        (&json!(true), &json!(true))
    );
    assert!(policy(&["--unprotect", "old"]).contains("Nothing was changed"));
    assert_eq!(
        http_request(&node, "DELETE", "/v1/topics/old/protection?dry_run=true", "").1["unprotected"],
        json!(["old"])
    );
    assert_eq!(delete_topic(&node, "old"), POLICY_VIOLATION);
    policy(&["--unprotect", "old", "--yes"]);
    let entry = &node.get_json("/v1/audit?action=topic.unprotect&topic=old")["entries"][0];
    assert_eq!(entry["changes"][0]["text"], "ended the protection by name of old", "{entry}");
    assert_eq!(delete_topic(&node, "old"), 0);
    assert_eq!(http_request(&node, "DELETE", "/v1/policy", "").1["unprotected"], json!(["prod.a"]));
    assert_eq!(delete_topic(&node, "prod.a"), 0);
}

#[test]
fn policy_applies_to_dry_runs_and_unversioned_http_routes() {
    let root = temp_directory();
    let node = start_node(root.path(), "");
    assert_eq!(
        http_request(
            &node,
            "PUT",
            "/v1/policy",
            "a.name=[a-z]+\na.replication.factor=2..\na.partitions=..1"
        )
        .0,
        200
    );
    let plan = json!({"api": "CreateTopics", "request": {"topics": [{"name": "t", "numPartitions": 1, "replicationFactor": 1}]}});
    let plan = http_request(&node, "POST", "/v1/plan", &plan.to_string()).1.to_string();
    assert!(
        plan.contains("Rule a: replication.factor of t is 1, and must be at least 2."),
        "{plan}"
    );

    let assert_refused = |(status, body): (u16, Value), part: &str| {
        assert!(status == 400 && body["error"].as_str().unwrap().contains(part), "{body}");
    };
    assert_refused(
        post_record(&node, "/create_topic", "TopicRecord", json!({"name": "T"})),
        "the name T must match",
    );
    let id =
        post_record(&node, "/create_topic", "TopicRecord", json!({"name": "t"})).1["topicUUID"]
            .clone();
    let partition = |index: i32, replicas: &[i32]| {
        let fields = json!({"topicUUID": id, "partitionId": index, "replicas": replicas});
        post_record(&node, "/create_partition", "PartitionRecord", fields)
    };
    assert_refused(partition(0, &[101]), "replication.factor of t is 1");
    assert_eq!(partition(0, &[101, 102]).0, 200);
    assert_refused(partition(1, &[101, 102]), "partitions of t is 2");
    let fields = json!({"topicUUID": id, "partitionId": 0, "removingReplicas": [102]});
    assert_refused(
        post_record(&node, "/remove_replica", "PartitionRecord", fields),
        "replication.factor of t is 1",
    );
    let metrics = node.http_get("/metrics");
    assert!(
        metrics.contains("yakt_policy_violations_total{rule=\"a\",mode=\"enforce\"} 4\n"),
        "the dry run is not counted"
    );
}

#[test]
fn automatic_creation_applies_the_rules() {
    let root = temp_directory();
    let node = start_node(root.path(), "auto.create.topics.enable=true");
    assert_eq!(http_request(&node, "PUT", "/v1/policy", "a.name=[a-z]+").0, 200);
    let topic = |name: &'static str| {
        MetadataRequestTopic::default().with_name(Some(TopicName(name.into())))
    };
    let request = MetadataRequest::default().with_topics(Some(vec![topic("Bad"), topic("good")]));
    node.send_request(&request.with_allow_auto_topic_creation(true), 12);
    node.wait_for_response_text("/v1/topics", "\"good\"");
    assert_eq!(node.get_json("/v1/topics")["total"], 1);
}

#[test]
fn concurrent_topic_creations_never_exceed_cluster_partition_limit() {
    let root = temp_directory();
    let node = start_node(root.path(), "");
    assert_eq!(http_request(&node, "PUT", "/v1/policy", "c.total.partitions=..100").0, 200);
    let codes: Vec<i16> = std::thread::scope(|scope| {
        let node = &node;
        let clients: Vec<_> = (0..64)
            .map(|index| scope.spawn(move || create_topic(node, &format!("t{index}"), 4, 1)))
            .collect();
        clients.into_iter().map(|client| client.join().unwrap()).collect()
    });
    let count = |code| codes.iter().filter(|actual| **actual == code).count();
    assert_eq!((count(0), count(POLICY_VIOLATION)), (25, 39));
    assert_eq!(create_topic(&node, "__consumer_offsets", 50, 1), 0);
}

#[test]
fn policy_warning_is_logged_counted_and_listed() {
    let root = temp_directory();
    let node = start_node(root.path(), "");
    assert_eq!(
        http_request(&node, "PUT", "/v1/policy", "w.replication.factor=2..\nw.mode=warn").0,
        200
    );
    let counter =
        |count| format!("yakt_policy_violations_total{{rule=\"w\",mode=\"warn\"}} {count}\n");
    assert!(node.http_get("/metrics").contains(&counter(0)));
    assert_eq!(
        node.forward_request(&requests::create_topic_request("t", 1, 1), 7, "alice").topics[0]
            .error_code,
        0
    );
    assert!(node.http_get("/metrics").contains(&counter(1)));
    let message = "Rule w: replication.factor of t is 1, and must be at least 2.";
    assert!(run_yakt(root.path(), &node, "policy", &[]).contains(&format!("{message} (warn)")));
    let log = node.stop();
    let line =
        format!("topic policy would refuse a request of User:alice (broker, 127.0.0.1): {message}");
    assert!(log.contains(&line), "{log}");
}

#[test]
fn policy_change_needs_alter_and_alter_configs() {
    const CLUSTER_RESOURCE: (i8, &str) = (4, "kafka-cluster");
    let (alter, alter_configs) = (7, 11);
    let root = temp_directory();
    let node = start_standalone(
        root.path(),
        "info",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS",
    );
    let is_allowed = |principal: &str| {
        let caller = Caller {
            principal: principal.into(),
            listener: Caller::WEB.to_owned(),
            ..Caller::internal()
        };
        let request =
            PolicyRequest { action: PolicyAction::Clear, is_dry_run: false, listing: None };
        let body =
            encode_change(CLUSTER, &caller, &serde_json::json!({"Policy": request})).unwrap();
        let (host, port) = node.kafka_address().rsplit_once(':').unwrap();
        let (security, server) = (
            ConnectionSecurity::load(&Settings::default()).unwrap(),
            (host.to_owned(), port.parse().unwrap()),
        );
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let response = runtime
            .block_on(yakt::internals::quorum::send_versioned_request(
                &security, &server, CHANGE_KEY, 0, &body,
            ))
            .unwrap();
        serde_json::from_slice::<Value>(&response).unwrap()["done"]["Policy"].is_object()
    };
    for (principal, operation) in [
        ("User:a", alter),
        ("User:c", alter_configs),
        ("User:both", alter),
        ("User:both", alter_configs),
    ] {
        let request = requests::create_acl_request(CLUSTER_RESOURCE, principal, operation, ALLOW);
        assert_eq!(node.send_request(&request, 3).results[0].error_code, 0);
    }
    assert_eq!(["User:a", "User:c", "User:both"].map(is_allowed), [false, false, true]);
}

#[test]
fn rules_survive_a_failover() {
    let roots = [temp_directory(), temp_directory(), temp_directory()];
    let start = |(root, lines): (&tempfile::TempDir, String)| {
        Node::spawn(Path::new(YAKT), root.path(), "info", &lines)
    };
    let mut nodes: Vec<_> = roots.iter().zip(three_voter_configs().0).map(start).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    let leader = nodes[0].get_json("/v1/cluster")["controller"].as_u64().unwrap() as usize - 1;
    let follower = &nodes[(leader + 1) % 3];
    register_brokers(follower);
    assert_eq!(http_request(follower, "PUT", "/v1/policy", RULES).0, 200);
    // A rule that protects no topic has a warning.
    assert_eq!(["named", "prod.a"].map(|topic| create_topic(follower, topic, 1, 2)), [0, 0]);
    assert_eq!(http_request(follower, "PUT", "/v1/topics/named/protection", "").0, 200);
    follower.wait_for_response_text("/v1/policy", "\"warnings\":[]");
    nodes.remove(leader).kill();
    for node in &nodes {
        node.wait_for_response_text("/v1/policy?consistent=true", "HTTP/1.1 200");
        assert_eq!(
            (create_topic(node, "t", 1, 1), delete_topic(node, "named")),
            (POLICY_VIOLATION, POLICY_VIOLATION)
        );
    }
}

#[test]
fn restore_names_lost_protections_and_skips_refused_values() {
    let root = temp_directory();
    let node = start_node(root.path(), "");
    let set = |topic, key, value| {
        let response =
            node.send_request(&requests::set_config_request(TOPIC, topic, key, value), 1);
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    };
    let topics = ["named", "prod.a", "shop"];
    for topic in topics {
        assert_eq!(create_topic(&node, topic, 1, 2), 0);
        set(topic, "retention.ms", "86400000");
        set(topic, "flush.ms", "5");
    }
    assert_eq!(http_request(&node, "PUT", "/v1/policy", &format!("{RULES}prod.mode=warn")).0, 200);
    run_yakt(root.path(), &node, "backup", &["-o", "kept"]);
    assert_eq!(http_request(&node, "PUT", "/v1/policy", RULES).0, 200);
    run_yakt(root.path(), &node, "policy", &["--protect", "named"]);
    for topic in ["named", "shop"] {
        set(topic, "retention.ms", "-1");
        set(topic, "flush.ms", "6");
    }

    let plan = run_yakt(root.path(), &node, "restore", &["--from", "kept", "--configs"]);
    for expected in [
        "To be restored:\n",
        "  named: flush.ms now 6, becomes 5\n",
        "  shop: flush.ms now 6, becomes 5\n",
        "Steps that can lose records:\n  shop: retention.ms now -1, becomes 86400000: shop can lose records",
        "these topics lose their protection, and can be deleted: prod.a\n",
        "Chosen, but not restored:\n  named: retention.ms now -1, was 86400000: the controller refuses it: ",
    ] {
        assert!(plan.contains(expected), "{expected} in {plan}");
    }
    assert_eq!(delete_topic(&node, "prod.a"), POLICY_VIOLATION);

    // The second run has nothing left but the refused value.
    let code = plan.split_whitespace().next_back().unwrap();
    for _ in 0..2 {
        let args =
            ["restore", node.kafka_address(), "--from", "kept", "--configs", "--confirm", code];
        let output = yakt_command(root.path(), &args).output().unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(1), "{stdout}");
        assert!(stdout.contains("not restored:\n  named: retention.ms now -1"), "{stdout}");
        let values = |topic: &str| {
            let configs = node.get_json(&format!("/v1/topics/{topic}/configs"));
            ["flush.ms", "retention.ms"].map(|key| {
                let mut configs = configs["configs"].as_array().unwrap().iter();
                configs.find(|config| config["name"] == key).unwrap()["value"].clone()
            })
        };
        assert_eq!(values("named"), ["5", "-1"]);
        assert_eq!(values("shop"), ["5", "86400000"]);
    }
    assert_eq!(
        (delete_topic(&node, "prod.a"), delete_topic(&node, "named")),
        (0, POLICY_VIOLATION)
    );
}

#[test]
fn rules_are_restored_from_backup() {
    let root = temp_directory();
    let node = start_node(root.path(), "");
    assert_eq!(create_topic(&node, "named", 1, 1), 0);
    assert_eq!(http_request(&node, "PUT", "/v1/policy", RULES).0, 200);
    run_yakt(root.path(), &node, "policy", &["--protect", "named"]);
    let policy_before = node.get_json("/v1/policy");
    run_yakt(root.path(), &node, "backup", &["-o", "kept"]);

    run_yakt(root.path(), &node, "policy", &["--unprotect", "named", "--yes"]);
    assert_eq!(delete_topic(&node, "named"), 0);
    run_yakt(root.path(), &node, "restore", &["--from", "kept", "--topic", "named", "--yes"]);
    run_yakt(root.path(), &node, "policy", &["--clear", "--yes"]);
    assert_eq!(
        node.send_request(&requests::set_config_request(TOPIC, "named", "flush.ms", "5"), 1)
            .responses[0]
            .error_code,
        0
    );
    let restore = ["restore", node.kafka_address(), "--from", "kept", "--configs"];
    let plan = crate::restore_moment::confirm_plan(root.path(), &restore);
    assert!(plan.contains("protected named") && plan.contains("prod.protect = true"), "{plan}");
    assert_eq!(
        node.get_json("/v1/policy"),
        policy_before,
        "the restored topic violates a rule, and was not refused"
    );

    node.stop();
    std::fs::remove_dir_all(root.path().join("data")).unwrap();
    let recover = |extra_args: &[&str]| {
        let mut command =
            yakt_command(root.path(), &["recover", "-c", "node.properties", "--from", "kept"]);
        successful_stdout(command.args(extra_args).output().unwrap())
    };
    let plan = recover(&[]);
    recover(&["--confirm", plan.split_whitespace().next_back().unwrap()]);
    let node = start_standalone(root.path(), "info", "");
    assert_eq!(node.get_json("/v1/policy"), policy_before);
    assert_eq!(delete_topic(&node, "named"), POLICY_VIOLATION);
}
