//! `yakt elect` and `/v1/elect` on running nodes. The brokers have no processes, so their logs are unknown;
//! `compat/cases/lost-broker` compares the logs of stock brokers.

use serde_json::{Value, json};
use testkit::node::{Node, three_voter_configs};

use crate::binary::{YAKT, temp_directory, yakt_command};

/// The status and the body of a response.
fn send(node: &Node, method: &str, path: &str, body: &str) -> (u16, Value) {
    let response = node.http_request(method, path, body);
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap())
}

/// Only broker 103 is in sync, and it is down. `orders` also has replicas on 101 and 102, which run; `single` has none.
fn take_partitions_offline(node: &Node) {
    let post = |path, name, fields| {
        let (status, body) =
            send(node, "POST", path, &json!({"name": name, "fields": fields}).to_string());
        assert_eq!(status, 200, "{body}");
        body
    };
    for id in 101..=103 {
        post("/register_broker", "RegisterBrokerRecord", json!({"brokerId": id}));
    }
    for (name, count, replicas) in [("orders", 3, &[103, 101, 102][..]), ("single", 1, &[103])] {
        let id = post("/create_topic", "TopicRecord", json!({"name": name}))["topicUUID"].clone();
        for index in 0..count {
            let fields =
                json!({"topicUUID": id, "partitionId": index, "replicas": replicas, "ISR": [103]});
            post("/create_partition", "PartitionRecord", fields);
        }
    }
    let broker = node.get_json("/v1/brokers")["brokers"][2]["incarnation_id"].clone();
    let fields = json!({"brokerId": broker, "brokerStatus": "FENCED"});
    post("/register_broker_change", "RegistrationChangeBrokerRecord", fields);
}

#[test]
fn offline_partitions_are_planned_and_elected_through_a_follower() {
    let (roots, lines) = ([(); 3].map(|()| temp_directory()), three_voter_configs().0);
    let start =
        |index: usize| Node::spawn(YAKT.as_ref(), roots[index].path(), "info", &lines[index]);
    let nodes = [0, 1, 2].map(start);
    nodes.iter().for_each(Node::wait_until_ready);
    // The ids of the voters begin at 1, so this is the node after the leader.
    let leader = nodes[0].get_json("/v1/cluster?consistent=true")["controller"].as_u64().unwrap();
    let node = &nodes[leader as usize % nodes.len()];
    let elect = |options: &str| {
        let mut command = yakt_command(roots[0].path(), &["elect", node.kafka_address()]);
        let output = command.args(options.split_whitespace()).output().unwrap();
        let text = if output.stdout.is_empty() { output.stderr } else { output.stdout };
        (output.status.code().unwrap(), String::from_utf8(text).unwrap())
    };
    let leaders = || {
        let topic = node.get_json("/v1/topics/orders?consistent=true");
        Value::from_iter(
            topic["partitions"].as_array().unwrap().iter().map(|it| it["leader"].clone()),
        )
    };
    assert_eq!(elect("--yes"), (0, "None of the selected partitions is offline.\n".to_owned()));
    take_partitions_offline(node);
    let no_leaders = leaders();

    let plan = node.get_json("/v1/elect");
    let counts = |report: &Value| {
        ["offline_count", "leader_count", "at_risk_count"].map(|it| report[it].clone())
    };
    assert_eq!(counts(&plan), [4, 3, 3], "{plan}");
    assert_eq!(
        (&plan["partitions"][0]["waits_for"], &plan["partitions"][0]["leader"]),
        (&json!([103]), &json!(101))
    );
    let wait = ["wait", "wait_ms"].map(|field| plan["partitions"][0][field].clone());
    assert_eq!(wait, [json!("brokers"), Value::Null]);
    let wait_text = "4 partitions wait for broker 103, or for your decision, without a time limit.";
    node.wait_for_response_text("/v1/health", wait_text);
    nodes[leader as usize - 1]
        .wait_for_log(&format!("partitions are offline: {wait_text} This concerns "));
    assert_eq!(plan["partitions"][3]["text"], "No replica is running");
    assert_eq!(counts(&elect("--json").1.parse().unwrap()), counts(&plan));
    assert_eq!(counts(&send(node, "POST", "/v1/elect?dry_run=true", "").1), counts(&plan));
    let (status, text) = elect("--topic orders --partition 1");
    assert!(
        status == 0
            && text.starts_with("orders-1 waits for broker 103. Broker 101 would be elected."),
        "{text}"
    );
    assert!(text.contains("Acknowledged records can be lost in 1 of them."), "{text}");
    let text = elect("").1;
    assert!(text.contains("Start broker 103. If its disk is lost, so are the records"), "{text}");

    // A mistake must not select everything.
    for (query, status) in [
        ("topic=orders", 400),
        ("topics=", 400),
        ("topics=order", 404),
        ("partitions=0", 400),
        ("topics=orders&partitions=3", 404),
        ("broker=7", 404),
        ("dry_run=yes", 400),
    ] {
        assert_eq!(send(node, "POST", &format!("/v1/elect?{query}"), "").0, status, "{query}");
    }
    assert_eq!(send(node, "POST", "/v1/elect", r#"{"dry_run": true}"#).0, 400);
    let (status, text) = elect("--topic orders --broker 103 --yes");
    assert!(status == 2 && text.contains("The replica on broker 103 is down."), "{text}");
    assert_eq!(leaders(), no_leaders);

    let (status, report) =
        send(node, "POST", "/v1/elect?topics=orders&partitions=2&broker=102", "");
    assert_eq!((status, &report["is_elected"]), (200, &json!(true)), "{report}");
    assert_eq!(leaders(), json!([no_leaders[0], no_leaders[1], 102]));
    let (status, text) = elect("--yes");
    assert!(status == 2 && text.contains("2 of 3 offline partitions got a leader."), "{text}");
    assert_eq!(leaders(), json!([101, 101, 102]));
    let audit = node.get_json("/v1/audit?action=partition.leader&topic=orders");
    let entry = |index: usize| {
        (&audit["entries"][index]["api"], &audit["entries"][index]["changes"][0]["text"])
    };
    let text = "orders-2 is led by broker 102 (unclean election: records may be lost)";
    assert_eq!((entry(0).0, entry(1)), (&json!("yakt"), (&json!("HTTP"), &json!(text))), "{audit}");
}
