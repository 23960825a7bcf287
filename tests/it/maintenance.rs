//! `yakt can-stop` and `yakt demote` on running nodes: commands, HTTP, failover, backups and upgrades.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use testkit::broker::heartbeat_request;
use testkit::node::{Node, three_voter_configs};

use crate::binary::{YAKT, start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::requests;

const BROKER_RESOURCE: i8 = 4;

/// The status and the body of a response.
fn http_request(node: &Node, method: &str, path: &str, body: &str) -> (u16, Value) {
    let response = node.http_request(method, path, body);
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap())
}

/// Brokers 101 to 103, each the leader of one partition of `orders`, which needs two replicas in sync.
fn populate_cluster(node: &Node) {
    let post = |path, name, fields| {
        let (status, body) =
            http_request(node, "POST", path, &json!({"name": name, "fields": fields}).to_string());
        assert_eq!(status, 200, "{body}");
        body
    };
    for id in 101..=103 {
        post("/register_broker", "RegisterBrokerRecord", json!({"brokerId": id}));
    }
    let id = post("/create_topic", "TopicRecord", json!({"name": "orders"}))["topicUUID"].clone();
    for (index, replicas) in [[101, 102, 103], [102, 103, 101], [103, 101, 102]].iter().enumerate()
    {
        let fields = json!({"topicUUID": id, "partitionId": index, "replicas": replicas});
        post("/create_partition", "PartitionRecord", fields);
    }
    let request =
        requests::set_config_request(requests::TOPIC, "orders", "min.insync.replicas", "2");
    assert_eq!(node.send_request(&request, 1).responses[0].error_code, 0);
}

fn partition_leaders(node: &Node) -> Vec<i64> {
    let topic = node.get_json("/v1/topics/orders?consistent=true");
    topic["partitions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|partition| partition["leader"].as_i64().unwrap())
        .collect()
}

/// The exit status and the output of a command. The address follows the first two words.
fn run_yakt(root: &Path, node: &Node, line: &str) -> (i32, String) {
    let args: Vec<_> = line.split(' ').collect();
    let output =
        yakt_command(root, &args[..2]).arg(node.kafka_address()).args(&args[2..]).output().unwrap();
    let text = if output.stdout.is_empty() { output.stderr } else { output.stdout };
    (output.status.code().unwrap(), String::from_utf8(text).unwrap())
}

#[test]
fn cli_checks_broker_stop_demotes_and_cancels_demotion() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "");
    populate_cluster(&node);
    let run_command = |line| run_yakt(root.path(), &node, line);
    assert_eq!(run_command("can-stop 101"), (0, "Yes: broker 101 can be stopped.\n".to_owned()));
    let (status, text) = run_command("can-stop 101,102 --strict=false --wait 1s");
    assert_eq!(status, 2);
    expect_test::expect![[r#"
        No: brokers 101, 102 cannot be stopped now.
          3 partitions would be below min.insync.replicas.

        Partition  Replicas     In sync      Remaining  Minimum  Would be
        orders-0   101,102,103  101,102,103  103        2        below the minimum
        orders-1   102,103,101  102,103,101  103        2        below the minimum
        orders-2   103,101,102  103,101,102  103        2        below the minimum
    "#]]
    .assert_eq(&text);
    let as_json: Value = run_command("can-stop 101,102 --json").1.parse().unwrap();
    assert_eq!(as_json, node.get_json("/v1/brokers/101,102/can-stop"));
    assert_eq!((run_command("can-stop 9").0, run_command("demote 101 --wait").0), (1, 1));

    let plan = "Broker 101 leads 1 partition; 1 leader would move.\nRecords with acks=1 that a new leader has not copied would be lost.\n\
                Nothing was changed. With --yes, this begins.\n";
    assert_eq!(run_command("demote 101"), (0, plan.to_owned()));
    assert_eq!(node.get_json("/v1/health")["problems"], json!([]));
    let expected =
        "Yes: broker 101 can be stopped.\nBroker 101 is demoted, and leads 0 partitions.\n";
    assert_eq!(run_command("demote 101 --if-can-stop --wait"), (0, expected.to_owned()));
    assert_eq!(partition_leaders(&node), [102, 102, 103]);
    assert_eq!(
        (run_command("demote 101 --if-can-stop").0, run_command("demote 102 --if-can-stop").0),
        (2, 2)
    );
    let status = yakt_command(root.path(), &["status", node.kafka_address()]).output().unwrap();
    assert!(String::from_utf8(status.stdout).unwrap().contains("1 broker is demoted: 101"));
    assert_eq!(node.get_json("/v1/brokers")["brokers"][0]["demoted"], true);
    let entry = &node.get_json("/v1/audit?action=broker.demote")["entries"][0];
    assert_eq!(entry["changes"][0]["text"], "demoted broker 101", "{entry}");
    for key in ["yakt.demoted.101", "yakt.demoted.102"] {
        let response = node
            .send_request(&requests::set_config_request(BROKER_RESOURCE, "", key, "returning"), 1);
        assert!(response.responses[0].error_message.as_ref().unwrap().contains("use yakt demote"));
    }
    let mut migrate_to_kafka =
        yakt_command(root.path(), &["hand-back", node.kafka_address(), "--to", "4001"]);
    let stderr = String::from_utf8(migrate_to_kafka.output().unwrap().stderr).unwrap();
    assert!(stderr.contains("the migration ends all demotions"), "{stderr}");

    let expected = "Broker 101 is not demoted, and leads 1 partition.\n";
    assert_eq!(run_command("demote 101 --cancel --wait 1m"), (0, expected.to_owned()));
    assert_eq!(partition_leaders(&node), [101, 102, 103]);
    assert_eq!(run_command("demote 101 --cancel").0, 0, "it can be repeated");
}

/// A stop of broker 101 takes `single` offline, and `pair` below its minimum.
fn start_with_fragile_topics(root: &Path) -> Node {
    let node = start_standalone(root, "info", "");
    populate_cluster(&node);
    for (name, replicas) in [("single", &[101][..]), ("pair", &[101, 102])] {
        let body = json!({"name": "TopicRecord", "fields": {"name": name}}).to_string();
        let id = &http_request(&node, "POST", "/create_topic", &body).1["topicUUID"];
        let fields = json!({"topicUUID": id, "partitionId": 0, "replicas": replicas});
        let body = json!({"name": "PartitionRecord", "fields": fields}).to_string();
        assert_eq!(http_request(&node, "POST", "/create_partition", &body).0, 200);
    }
    let request = requests::set_config_request(requests::TOPIC, "pair", "min.insync.replicas", "2");
    assert_eq!(node.send_request(&request, 1).responses[0].error_code, 0);
    node
}

#[test]
fn commands_approve_only_an_outage_that_is_accepted() {
    let root = temp_directory();
    let node = start_with_fragile_topics(root.path());
    let remedy = "--accept-outage pair,single";
    // A command that waited would end with the status 1.
    for (line, expected_status, expected_text) in [
        ("can-stop 101", 2, remedy),
        ("can-stop 101 --strict", 2, remedy),
        ("can-stop 101 --strict=true --wait --timeout 1m", 2, remedy),
        ("demote 101 --if-can-stop", 2, remedy),
        ("demote 101 --if-can-stop --wait --timeout 1m", 2, remedy),
        ("can-stop 101 --accept-outage single", 2, "`--accept-outage pair`"),
        ("can-stop 101,102 --accept-outage single,pair", 2, "`--accept-outage orders`"),
        ("can-stop 3000 --wait --timeout 1m", 2, "--strict=false"),
        ("can-stop 3000 --strict=false", 0, "Warning: Metadata writes would be unavailable"),
        ("can-stop 101 --strict=false", 0, "Warning: 1 partition would be offline"),
        ("can-stop 101 --accept-outage single --accept-outage pair", 0, "Yes"),
        ("can-stop 101 --accept-outage *", 1, "Topic name is invalid"),
        ("can-stop 101 --strict=no", 1, "invalid value"),
        ("demote 101 --yes --strict", 1, "--if-can-stop"),
        ("demote 101 --yes --accept-outage pair", 1, "--if-can-stop"),
        ("demote 101 --cancel --accept-outage pair", 1, "--cancel"),
        ("demote 101 --if-can-stop --accept-outage pair,single --wait", 0, "is demoted"),
        ("demote 101 --cancel --wait", 0, "is not demoted"),
        ("demote 101 --if-can-stop --strict=false", 0, "is demoted"),
    ] {
        let (status, text) = run_yakt(root.path(), &node, line);
        assert!(status == expected_status && text.contains(expected_text), "{line}: {text}");
    }
}

#[test]
fn routes_approve_only_an_outage_that_is_accepted() {
    let root = temp_directory();
    let node = start_with_fragile_topics(root.path());
    for (query, can_stop) in [
        ("", false),
        ("strict=true", false),
        ("accept_outage=", false),
        ("accept_outage=pair", false),
        ("accept_outage=pair,single", true),
        ("strict=false", true),
    ] {
        let report = node.get_json(&format!("/v1/brokers/101/can-stop?{query}"));
        assert_eq!(
            [&report["can_stop"], &report["is_permanent"]],
            [can_stop, !can_stop],
            "{query}"
        );
    }
    for (method, path, expected) in [
        ("GET", "can-stop?strict=1", 400),
        ("GET", "can-stop?accept_outage=a*", 400),
        ("POST", "demote?strict=true", 400),
        ("POST", "demote?accept_outage=pair", 400),
        ("POST", "demote?if_can_stop=true", 409),
        ("POST", "demote?if_can_stop=true&accept_outage=pair", 409),
        ("POST", "demote?if_can_stop=true&accept_outage=pair,single", 200),
        ("DELETE", "demote", 200),
        ("POST", "demote?if_can_stop=true&strict=false", 200),
    ] {
        let (status, body) = http_request(&node, method, &format!("/v1/brokers/101/{path}"), "");
        assert_eq!(status, expected, "{path}: {body}");
        assert!(status != 409 || body.to_string().contains("single`"), "{body}");
    }
}

#[test]
fn host_that_has_just_failed_gets_no_yes_and_no_protected_partition() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "broker.session.timeout.ms=600000\n");
    let cluster_id = node.get_json("/v1/cluster")["cluster_id"].as_str().unwrap().to_owned();
    let heartbeats = [101, 102].map(|id| {
        let registration = requests::broker_registration(
            id,
            &cluster_id,
            yakt_core::base::ids::Uuid::from_u128(id as u128),
        );
        heartbeat_request(id, node.send_request(&registration, 4).broker_epoch)
    });
    // Runs a command while the first `count` brokers send heartbeats.
    let run_with_brokers = |count: usize, line: &str| {
        let is_done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    heartbeats[..count]
                        .iter()
                        .for_each(|heartbeat| _ = node.send_request(heartbeat, 1));
                    #[expect(
                        clippy::disallowed_methods,
                        reason = "the interval of the heartbeats"
                    )]
                    std::thread::sleep(Duration::from_millis(50));
                }
            });
            let result = run_yakt(root.path(), &node, line);
            is_done.store(true, Ordering::Relaxed);
            result
        })
    };
    heartbeats.iter().for_each(|heartbeat| assert!(!node.send_request(heartbeat, 1).is_fenced));
    let topic = &node.send_request(&requests::create_topic_request("orders", 1, 2), 7).topics[0];
    assert_eq!(topic.error_code, 0);
    let mut protect =
        yakt_command(root.path(), &["policy", node.kafka_address(), "--protect", "orders"]);
    successful_stdout(protect.output().unwrap());
    assert_eq!(run_with_brokers(2, "can-stop 101 --wait 1m").0, 0);

    let fields = json!({"partitionId": 0, "removingReplicas": [101]});
    let body = json!({"name": "PartitionRecord", "fields": fields}).to_string();
    assert_eq!(http_request(&node, "POST", "/remove_replica", &body).0, 200);
    let (status, text) = run_with_brokers(1, "demote 101 --if-can-stop");
    assert!(status == 2 && text.contains("since the request): broker 102"), "{text}");
    assert_eq!(node.get_json("/v1/topics/orders")["partitions"][0]["replicas"], json!([102, 101]));
    node.send_request(&heartbeats[1], 1);
    node.wait_for_response_text("/v1/topics/orders", "\"replicas\":[102]");
}

#[test]
fn only_one_concurrent_demotion_succeeds() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "");
    populate_cluster(&node);
    for (path, status) in [
        ("101/demote?if_can_stop=true&dry_run=true", 200),
        ("101/demote?ifCanStop=true", 400),
        ("101,x/demote", 400),
        ("101,9/demote", 404),
    ] {
        assert_eq!(
            http_request(&node, "POST", &format!("/v1/brokers/{path}"), "").0,
            status,
            "{path}"
        );
    }
    assert_eq!(node.get_json("/v1/brokers/101/demote")["demoted"], json!([]));
    let mut statuses: Vec<u16> = std::thread::scope(|scope| {
        let node = &node;
        let path = |index| format!("/v1/brokers/{}/demote?if_can_stop=true", 101 + index % 3);
        let clients: Vec<_> = (0..24)
            .map(|index| scope.spawn(move || http_request(node, "POST", &path(index), "").0))
            .collect();
        clients.into_iter().map(|client| client.join().unwrap()).collect()
    });
    statuses.sort_unstable();
    assert_eq!((statuses[0], &statuses[1..]), (200, &[409; 23][..]));
    assert_eq!(node.get_json("/v1/brokers/101/demote")["demoted"].as_array().unwrap().len(), 1);
    assert_eq!(
        http_request(&node, "DELETE", "/v1/brokers/101,102,103/demote", "").1["demoted"],
        json!([])
    );
}

fn leader_index(node: &Node) -> usize {
    node.get_json("/v1/cluster?consistent=true")["controller"].as_u64().unwrap() as usize - 1
}

#[test]
fn demotion_survives_failover_and_can_stop_protects_majority() {
    let (roots, lines) =
        ([temp_directory(), temp_directory(), temp_directory()], three_voter_configs().0);
    let start =
        |index: usize| Node::spawn(Path::new(YAKT), roots[index].path(), "info", &lines[index]);
    let mut nodes: Vec<_> = (0..3).map(start).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    let leader = leader_index(&nodes[0]);
    let (follower_id, root) = ((leader + 1) % 3 + 1, roots[0].path());
    let follower = &nodes[follower_id - 1];
    populate_cluster(follower);
    assert_eq!(http_request(follower, "POST", "/v1/brokers/101/demote", "").0, 200);
    assert_eq!(run_yakt(root, follower, &format!("can-stop {} --wait 1m", leader + 1)).0, 0);

    nodes.remove(leader).kill();
    nodes[0].wait_for_response_text("/v1/brokers/101/demote", "\"leaders\":0");
    assert_eq!(
        nodes[0].send_request(&requests::create_topic_request("new", 6, 3), 7).topics[0].error_code,
        0
    );
    assert_eq!(nodes[0].get_json("/v1/brokers/101/demote")["brokers"][0]["leaders"], 0);
    let report = nodes[0].get_json(&format!("/v1/controllers/{follower_id}/can-stop"));
    assert_eq!(
        (&report["can_stop"], &report["controllers"]),
        (&json!(false), &json!([follower_id]))
    );
    let _restarted = start(leader);
    assert_eq!(run_yakt(root, &nodes[0], &format!("can-stop {follower_id} --wait 1m")).0, 0);
    assert_eq!(run_yakt(root, &nodes[0], "demote 101 --cancel --wait 1m").0, 0);
    assert_eq!(partition_leaders(&nodes[0]), [101, 102, 103]);
}

#[test]
fn demotion_in_backup_is_applied_by_recover_but_not_restore() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "");
    populate_cluster(&node);
    let command =
        |args: &[&str]| successful_stdout(yakt_command(root.path(), args).output().unwrap());
    command(&["demote", "101", node.kafka_address(), "--yes", "--wait"]);
    command(&["backup", node.kafka_address(), "-o", "kept"]);
    command(&["demote", "101", node.kafka_address(), "--cancel", "--wait"]);
    let plan = command(&["restore", node.kafka_address(), "--from", "kept", "--configs"]);
    assert!(plan.contains("tokens or operations:\n  ") && plan.contains("broker 101"), "{plan}");
    assert_eq!(node.get_json("/v1/brokers/101/demote")["demoted"], json!([]));

    node.stop();
    std::fs::remove_dir_all(root.path().join("data")).unwrap();
    let recover = ["recover", "-c", "node.properties", "--from", "kept"];
    let plan = command(&recover);
    command(&[&recover[..], &["--confirm", plan.split_whitespace().next_back().unwrap()]].concat());
    let node = start_standalone(root.path(), "info", "");
    assert_eq!(node.get_json("/v1/brokers/101/demote")["demoted"], json!([101]));
}
