//! Programs that follow the metadata over HTTP notice a recovery that has lost what they had seen.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use testkit::http::{HttpResponse, send_request};
use testkit::node::Node;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::binary::{YAKT, successful_stdout, temp_directory, yakt_command};
use crate::{ports, requests};

async fn send(node: &Node, method: &str, path: &str, body: &Value) -> HttpResponse {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = send_request(node.banner_value("HTTP"), method, path, &[], &body).await.unwrap();
    assert_eq!(response.status, 200, "{response:?}");
    response
}

fn create_topic(node: &Node, name: &str, partitions: i32) {
    let response = node.send_request(&requests::create_topic_request(name, partitions, 1), 7);
    assert_eq!(response.topics[0].error_code, 0);
}

/// The names of the topics, as a program knows them that sends one kind of cursor back.
struct TopicMirror {
    /// The parameter or the field for the cursor, and the header that it comes from.
    cursor_names: (&'static str, &'static str),
    cursor: String,
    topics: BTreeSet<String>,
}

impl TopicMirror {
    /// Returns whether the response was full.
    async fn poll(&mut self, node: &Node) -> bool {
        let (name, header) = self.cursor_names;
        let response = if name == "after" {
            let path = format!("/v1/deltas?kinds=topic&after={}", self.cursor);
            send(node, "GET", &path, &Value::Null).await
        } else {
            send(node, "POST", "/client_mgmt", &json!({name: self.cursor})).await
        };
        let is_full = response.header("YAKt-Full") == Some("true");
        self.topics.retain(|_| !is_full);
        self.cursor = response.header(header).unwrap().to_owned();
        let body = response.json();
        let deltas = body["changes"].as_array().into_iter().flatten();
        let deltas =
            deltas.map(|change| (change["key"].as_str().unwrap(), change["op"] == "delete"));
        let records = body.as_object().unwrap().iter().filter_map(|(key, record)| {
            Some((key.strip_prefix("TopicRecord:")?, record["deleted"] == true))
        });
        for (topic, is_deleted) in deltas.chain(records) {
            if is_deleted {
                self.topics.remove(topic);
            } else {
                self.topics.insert(topic.to_owned());
            }
        }
        is_full
    }
}

/// The name and the id of the first change or reset that a watch of the topic `new` gets after this id.
async fn first_watch_event(node: &Node, query: &str) -> (String, String) {
    let mut stream = TcpStream::connect(node.banner_value("HTTP")).await.unwrap();
    let request = format!("GET /v1/watch?topic=new&{query} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut lines = BufReader::new(stream).lines();
    let mut next_line = async || {
        timeout(testkit::http::TIMEOUT, lines.next_line()).await.unwrap().unwrap().unwrap()
    };
    loop {
        let line = next_line().await;
        if let Some(name @ ("change" | "reset")) = line.strip_prefix("event: ") {
            return (name.to_owned(), next_line().await.replace("id: ", ""));
        }
    }
}

#[tokio::test]
async fn mirrors_and_http_brokers_are_right_after_a_start_from_a_backup() {
    let root = temp_directory();
    let run_yakt =
        |args: &[&str]| successful_stdout(yakt_command(root.path(), args).output().unwrap());
    let address = ports::free_address();
    let lines = format!(
        "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://{address}\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=3000@{address}\n"
    );
    let start = || {
        let node = Node::spawn(Path::new(YAKT), root.path(), "info", &lines);
        node.wait_until_ready();
        node
    };
    let node = start();
    let record = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": 1}});
    let broker =
        send(&node, "POST", "/register_broker", &record).await.json()["internalUUID"].clone();
    create_topic(&node, "returns", 1);
    let before_backup = send(&node, "GET", "/v1/cluster", &Value::Null).await.metadata_offset();
    run_yakt(&["backup", node.kafka_address(), "-o", "kept"]);
    create_topic(&node, "lost", 20);
    node.send_request(&requests::delete_topic_request("returns"), 6);

    let cursor_names = [
        ("after", "YAKt-Offset"),
        ("after", "YAKt-Cursor"),
        ("offset", "YAKt-Offset"),
        ("offset", "YAKt-Cursor"),
        ("timestamp", "YAKt-Time"),
    ];
    let mut mirrors = cursor_names.map(|cursor_names| TopicMirror {
        cursor_names,
        cursor: "0".to_owned(),
        topics: BTreeSet::new(),
    });
    for mirror in &mut mirrors {
        mirror.poll(&node).await;
        assert!(mirror.topics.iter().eq(["lost"]));
    }
    let lost_ids = [mirrors[0].cursor.clone(), mirrors[1].cursor.clone()];
    assert!(lost_ids[0].parse::<i64>().unwrap() > before_backup, "a number is an offset");

    node.kill();
    fs::remove_dir_all(root.path().join("data")).unwrap();
    let recover = ["recover", "-c", "node.properties", "--from", "kept"];
    let plan = run_yakt(&recover);
    run_yakt(&[&recover[..], &["--confirm", plan.split_whitespace().last().unwrap()]].concat());
    // What the node knows about the recovery and about the broker is on its disk.
    start().kill();
    let node = start();
    create_topic(&node, "new", 100);

    for mirror in &mut mirrors {
        assert!(mirror.poll(&node).await, "{:?}", mirror.cursor_names);
        assert!(mirror.topics.iter().eq(["new", "returns"]), "{:?}", mirror.topics);
    }
    for id in lost_ids {
        assert_eq!(first_watch_event(&node, &format!("after={id}")).await.0, "reset", "{id}");
    }

    // The cursors of the new log lead to differences again, but an offset can still be one of the lost log.
    let [offset, cursor] = [mirrors[0].cursor.clone(), mirrors[1].cursor.clone()];
    node.send_request(&requests::delete_topic_request("new"), 6);
    for mirror in &mut mirrors {
        let is_full = mirror.poll(&node).await;
        let (_, header) = mirror.cursor_names;
        assert!(
            is_full == (header == "YAKt-Offset") || header == "YAKt-Time",
            "{:?}",
            mirror.cursor_names
        );
        assert!(mirror.topics.iter().eq(["returns"]), "{:?}", mirror.topics);
    }
    // No bare number counts in a recovered log, also none beyond its end.
    for number in [offset.as_str(), "1000100000000020"] {
        assert_eq!(
            first_watch_event(&node, &format!("after={number}")).await.0,
            "reset",
            "{number}"
        );
        let response =
            send(&node, "GET", &format!("/v1/deltas?after={number}"), &Value::Null).await;
        assert_eq!(response.json()["full"], true, "{number}");
    }
    let (name, id) = first_watch_event(&node, &format!("after={cursor}")).await;
    assert_eq!(name, "change");
    create_topic(&node, "new", 1);
    let (name, next_id) = first_watch_event(&node, &format!("after={id}")).await;
    assert!(name == "change" && next_id != id);

    assert_eq!(node.get_json("/v1/brokers")["brokers"][0]["sessionless"], true);
    let fields = json!({"brokerId": broker, "brokerStatus": "FENCED"});
    let record = json!({"name": "RegistrationChangeBrokerRecord", "fields": fields});
    send(&node, "POST", "/register_broker_change", &record).await;
}
